/* The consumer group coordinators of one node.
 *
 * A node has one struct group_coordinator for each partition of __consumer_offsets that it leads, and one
 * struct groups that they all share. A coordinator drives the partition's two group state machines
 * (native/engine.h and classic/classic.h) with the node's clock, appends their records to the partition's
 * log, and delivers their responses.
 *
 * The folders below it have no I/O: group/ has the types that all share, native/ and classic/ the state
 * machines, and offsets/ the tables of offsets.
 *
 * A coordinator exists for one leader term only. Everything that must outlive it is in the replicated state
 * (state.h). All functions run on the event loop thread. */
#ifndef COORDINATOR_COORDINATOR_H
#define COORDINATOR_COORDINATOR_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/coordinator/classic_coordinator.h"
#include "node/coordinator/group/subscriptions.h"
#include "node/coordinator/native/engine.h"
#include "node/coordinator/offsets.h"

struct groups;
struct group_coordinator;

/* What node/cluster/role/role.h reports. A zeroed struct stands for a primary that has never been restored.
 */
struct groups_role {
    bool rejects_writes;
    bool suspends_expiry;
    int64_t history; /* cluster_restored_producer_id. */
};

typedef void (*empty_start_cb)(void *data, int status, int64_t offset);

struct groups_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct engine_settings engine;
    uint64_t offsets_retention_ms; /* Offset retention for empty groups and unsubscribed topics. */
    uint64_t expiry_check_ms;      /* Interval between expiry passes; 0 disables them. */
    /* Returns the cluster's topics, or NULL while they are unknown. The result is valid until the next call.
     * `version` changes whenever the topics change. */
    const struct engine_topics *(*topics)(void *data, uint64_t *version);
    bool (*topic_exists)(void *data, const uint8_t topic_id[TOPIC_ID_SIZE]);
    struct groups_role (*role)(void *data); /* May be NULL. */
    /* Reports the start of a partition that has no records from before `history` began, and otherwise -1,
     * with a status of partition_query.h. Returns false if the node is starting or stopping. Otherwise `cb`
     * runs once, after the call. Needed only with `role`. */
    bool (*find_empty_start)(void *data, const struct topic_partition *p, empty_start_cb cb, void *cb_data);
    /* Works like cluster_age_for_served. If it is NULL, all time counts. */
    int64_t (*age_for_served)(void *data, uint64_t served_ms);
    /* Returns the topic's name, or NULL if this node does not know the topic. The result is valid until the
     * cluster metadata changes. */
    const char *(*topic_name)(void *data, const uint8_t topic_id[TOPIC_ID_SIZE]);
    bool (*push)(void *data, struct engine_connection *c, const struct engine_push *push);
    void (*respond)(void *data, void *request, int status, const char *message, int64_t epoch);
    void (*polled)(void *data, struct engine_poll *poll, int status, const char *message);
    struct classic_options classic;
    void *data;
};

struct groups_stats {
    uint64_t joined, returned, left, replaced, died;
    uint64_t steps;
    uint64_t expired_offsets;
};

struct groups *groups_create(const struct groups_options *options);
/* All partitions that use the state machine must be closed first. */
void groups_destroy(struct groups *g);
/* Returns the state machine to register for OFFSETS_TOPIC. */
const struct partition_state_machine *groups_state_machine(const struct groups *g);
const struct groups_stats *groups_stats(const struct groups *g);
/* Sets or, with NULL, removes the observer of the completed rebalances of all kinds of groups. `duration_ms`
 * is 0 if it is unknown. The observer must not call a coordinator. */
typedef void (*rebalance_observer)(void *data, const char *group, size_t members, uint64_t duration_ms);
void groups_observe_rebalances(struct groups *g, rebalance_observer observer, void *data);

/* Returns the partition's coordinator, or NULL if this replica is not a leader that is ready to serve. */
struct group_coordinator *coordinator_of(struct partition *p);
/* Returns the part of the coordinator that manages Kafka (classic) groups. */
struct classic_coordinator *coordinator_classic(struct group_coordinator *c);
struct engine_time coordinator_time(const struct group_coordinator *c);

/* These functions call their counterparts in engine.h. */
void coordinator_join(struct group_coordinator *c, struct engine_join *join);
int coordinator_heartbeat(struct group_coordinator *c, const char *group, const char *member_id,
                          int64_t epoch, struct partition_set *owned);
void coordinator_leave(struct group_coordinator *c, const char *group, const char *member_id,
                       const char *instance_id, void *request);
void coordinator_poll(struct group_coordinator *c, const char *group, struct engine_poll *poll);
int coordinator_check_poller(const struct group_coordinator *c, const char *group, const char *member_id,
                             int64_t epoch);
bool coordinator_has_classic_member(const struct group_coordinator *c, const char *group,
                                    const char *member_id);
/* Returns true while the group changes between Kafka's protocols. Its requests must wait until then. */
bool coordinator_is_converting(const struct group_coordinator *c, const char *group);
/* Marks all members that used the connection as disconnected, which starts their grace period. */
void groups_connection_lost(struct groups *g, struct engine_connection *connection);

/* A request to delete an empty group (`offsets` is NULL) or selected offsets of a group. No member may
 * subscribe to the topics of the selected offsets.
 *
 * The callback runs exactly once, never from inside the call. Its status is 0 once the deletion is committed,
 * ERR_GROUP_NOT_EMPTY, ERR_UNKNOWN_GROUP or a replication error. A large deletion takes several batches and
 * removes the group itself last, so some offsets may be gone after an error. `group` and `offsets` are
 * copied. */
struct coordinator_delete_req {
    void *data;
    void (*cb)(struct coordinator_delete_req *req, int status);

    /* The remaining fields are private. */
    struct outbox_req outbox;
    struct env_task task;
    int status;
    struct group_coordinator *coordinator; /* NULL after the coordinator has stopped. */
    struct list node;                      /* Link in coordinator->deletions. */
    char *group;
    struct partition_set offsets;
    bool entire_group;
    bool complete; /* True if the batch in flight is the last one. */
};
void coordinator_delete(struct group_coordinator *c, const char *group, const struct partition_set *offsets,
                        struct coordinator_delete_req *req,
                        void (*cb)(struct coordinator_delete_req *req, int status));

/* ---- queries; the caller must have confirmed leadership ---- */

enum { GROUP_STATE_EMPTY, GROUP_STATE_RECONCILING, GROUP_STATE_STABLE };
struct group_info {
    const char *name;
    int state;
    const char *protocol, *assignor; /* Empty if the group has only committed offsets. */
    int64_t epoch;
    size_t members;
    const struct consumer_group *group; /* The native group with its members, or NULL. */
};
/* Visits each group for which coordinator_knows_group is true, exactly once. */
void coordinator_each_group(const struct group_coordinator *c, void (*each)(void *data, const char *name),
                            void *data);
/* Fills `info`. Returns false if the group has neither native state nor offsets. */
bool coordinator_find_group(const struct group_coordinator *c, const char *name, struct group_info *info);
/* Returns the fraction of the limit on the coordinator's groups that is in use. */
double coordinator_fullness(const struct group_coordinator *c);
/* Returns true if the group exists, or has classic members that are still joining. */
bool coordinator_knows_group(const struct group_coordinator *c, const char *name);
/* Returns true if the group exists, and its current or last members were the engine's. */
bool coordinator_is_native(const struct group_coordinator *c, const char *name);
/* The subscriptions of a group's members, which decide whether an offset may be deleted. */
struct group_subscriptions {
    struct subscriptions topics; /* Empty if the group has no members or does not exist. */
    bool stable;                 /* True if the group has members and is not rebalancing. */
    bool not_consumers;          /* True if the protocol type is not "consumer", so `topics` is unknown. */
};
/* Collects the group's subscriptions. The caller must close `out->topics` before the group changes. */
void coordinator_subscriptions(const struct group_coordinator *c, const char *group,
                               struct group_subscriptions *out);
uint64_t coordinator_heartbeat_age_ms(const struct group_coordinator *c, const char *group,
                                      const char *member_id);

/* Appends the offsets and the classic groups to the log again, in the background, unless the log still has
 * all of them from `offset` on. A Kafka client expects that as of a compacted topic, if a trim or an erasure
 * has taken the records below that offset from it. */
void coordinator_repeat_state(struct group_coordinator *c, int64_t offset);

/* Runs an expiry pass immediately, in addition to the periodic ones. */
void coordinator_expire(struct group_coordinator *c);

#endif
