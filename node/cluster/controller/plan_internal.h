/* What the plan_*.c files share. They convert the requests that create or alter topics into metadata
 * commands. A function that takes a request and returns an int returns 0, or rejects the request with a
 * descriptive message and returns the error. */
#ifndef CLUSTER_CONTROLLER_PLAN_INTERNAL_H
#define CLUSTER_CONTROLLER_PLAN_INTERNAL_H

#include "node/cluster/controller/candidates.h"

/* ---- plan_placement.c ---- */

/* The partitions that a request adds. */
struct new_partitions {
    uint32_t first_index;
    uint32_t count;
    uint32_t replicas;
    Flotilla__ReplicaList *const *assignment; /* The nodes of each, or NULL if the controller chooses. */
    bool wants_third;                         /* Two replicas become three if those fit (decision 19). */
    const struct topic_meta *topic;           /* NULL if the topic is new. */
};

/* Works like candidates_list for a client's request. In a new cluster, that request may precede the creation
 * of __consumer_offsets, so this reserves capacity for that topic. */
struct candidates plan_list_candidates(const struct cluster *c);
/* Records that two replicas were declared for the placed partitions (partition_has_spare). */
void plan_mark_spares(struct plan *plan, uint32_t count);
/* Places `count` partitions and fills in their records. Returns 0 or an error from placement_assign. */
int plan_place_partitions(struct candidates *candidates, struct plan *plan, uint32_t first_index,
                          uint32_t count, uint32_t replicas);
int plan_place_or_reject(struct controller_request *r, struct candidates *candidates, struct plan *plan,
                         const struct new_partitions *added);
uint32_t plan_topic_factor(const struct topic_meta *topic);
/* Reports the id and the size of the topic in the response. */
void plan_fill_reply(struct controller_request *r, const uint8_t id[TOPIC_ID_SIZE], uint32_t partitions,
                     uint32_t replicas);

/* ---- plan_fair_share.c ---- */

/* What the topics and queues of one user take. */
struct holdings {
    const char *owner;                    /* NULL stands for all topics without one. */
    unsigned replicas[CLUSTER_NODES_MAX]; /* For each candidate. */
    size_t partitions, bytes;
};

struct holdings plan_holdings_of(const struct candidates *candidates, const char *owner);
/* Returns true if the two owners have one share. Either may be NULL. */
bool plan_is_same_owner(const struct metadata *m, const char *a, const char *b);
/* Follows the rule of fair_share, but leaves less: one application often needs most of a cluster. */
size_t plan_owner_share(size_t capacity, size_t others);
/* Places the partitions as if each node ended at the owner's share. A share of the cluster's total would not
 * do, because one full node can block every new topic. `h` may be NULL, and is updated. */
int plan_place_within_share(struct controller_request *r, struct candidates *candidates, struct plan *plan,
                            const struct new_partitions *added, struct holdings *h);
/* Places the partitions of a client's request. Without new partitions, it only checks the owner's share. */
int plan_place_requested(struct controller_request *r, struct plan *plan, const struct new_partitions *added,
                         const char *owner);

/* ---- plan_checks.c ---- */

/* Applies the settings to `config` and checks the result. */
int plan_check_settings(struct controller_request *r, struct topic_config *config,
                        Flotilla__TopicConfigRecord *const *settings, size_t count);
/* Checks the labels, the subjects and the management that a topic has after a change, its stream and its
 * remote storage. Each setting by itself must be valid. `stored` is NULL for a new topic. */
int plan_check_topic(struct controller_request *r, const struct topic_meta *planned,
                     const struct management *stored, const Flotilla__Management *change,
                     Flotilla__TopicConfigRecord *const *set, size_t set_count, char *const *reset,
                     size_t reset_count);
/* Checks a topic that has `partitions` once the cluster has gained `added` ones. */
int plan_check_partition_count(struct controller_request *r, uint32_t partitions, uint32_t added);

/* ---- plan_remote.c ---- */

/* Checks the change from the topic's current settings, which a new topic lacks, to the configuration `after`.
 * Returns 0 or ERR_INVALID_CONFIG. */
int plan_check_remote(const struct cluster *c, const struct topic_meta *topic,
                      const struct topic_config *after, struct error *error);

/* ---- plan_create.c ---- */

/* Checks the name, the id and the settings of a new topic. */
int plan_check_create(struct controller_request *r, const Flotilla__CreateTopicPlan *request);

#endif
