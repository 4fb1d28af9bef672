/* The client workload of a run. `struct workload` holds the client machines, each with a producer and a
 * consumer, and an admin client. The admin client creates the topics, queries end offsets, and makes the
 * changes that the nemesis requests. At the end, an audit reads every topic from its beginning. */
#ifndef SIM_CLIENTS_WORKLOAD_H
#define SIM_CLIENTS_WORKLOAD_H

#include "tests/sim/clients/consumer.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/cluster.h"
#include "tests/sim/kafka/producer.h"
#include "tests/sim/kafka/reader.h"

enum { WORKLOAD_MACHINES = 4, WORKLOAD_CHURN = 4 };

struct workload_machine {
    struct sim_host *host;
    struct sim_client *client; /* NULL while the machine is down. */
    struct sim_producer *producer;
    struct sim_consumer *consumer;
    struct model_producer *kafka_producer; /* NULL if the machine runs no Kafka producer. */
    struct model_reader *kafka_reader;     /* NULL if the machine runs no Kafka reader. */
    uint64_t restart_ns;
    bool stopped, slow; /* Both faults last until `thaw_ns`. */
    uint64_t thaw_ns;
};

struct workload {
    struct sim *sim;
    struct history *history;
    unsigned nodes; /* The number of bootstrap servers. It includes nodes that may join later. */
    unsigned replicas;
    /* If true, no topic is created with two replicas. If a disk is wiped before such a topic's first
     * election, the topic cannot recover. */
    bool avoids_two_replicas;
    bool avoids_small_topics; /* If true, every topic has `replicas` replicas. */
    bool delays_topics;       /* While true, the initial topics are not created. */
    bool recompresses;        /* If true, some topics get a compression.type. */
    bool kafka;               /* If true, the machines also run Kafka clients. */
    bool is_secure;           /* If true, every client logs in. */
    bool verbose;             /* If true, the Kafka clients trace their actions. */
    size_t value_bytes;       /* Maximum padding of a value. A rare record is larger. */
    unsigned machine_count;
    unsigned topics;
    unsigned partitions[HISTORY_TOPICS]; /* Number of partitions that are known to exist. */
    /* Upper bound on the partition count. It includes additions whose request got no response. */
    unsigned partitions_max[HISTORY_TOPICS];
    struct consumer_group groups[WORKLOAD_MACHINES];
    struct workload_machine machines[WORKLOAD_MACHINES];
    struct sim_host *admin_host;
    struct sim_client *admin;
    struct env_timer admin_timer;
    unsigned topics_created;
    bool creating_topic;
    bool growing[HISTORY_TOPICS];
    unsigned next_churn;
    char churn[WORKLOAD_CHURN][16]; /* Names of the temporary topics, or "" for a free slot. */
    bool churning[WORKLOAD_CHURN];
    bool started;
    bool ended;
    struct sim_client *audit_client;
    struct sim_consumer *auditors[HISTORY_TOPICS];
    /* End offsets reported during the audit, or -1 while pending. */
    int64_t ends[HISTORY_TOPICS][HISTORY_PARTITIONS];
    int64_t
        retained_starts[HISTORY_PARTITIONS]; /* Log start offsets of the retained topic, during the audit. */
};

/* Initializes the workload and starts the admin client, which creates the topics. */
void workload_init(struct workload *w, struct sim *sim, struct history *history, unsigned nodes,
                   bool is_secure);
bool workload_has_topics(const struct workload *w);
/* Starts all client machines. */
void workload_start(struct workload *w);
/* Restarts machines that are down and replaces failed producers. Call it between events. */
void workload_step(struct workload *w);
/* Stops producing records and querying end offsets. */
void workload_end(struct workload *w);
/* Returns true if every accepted record has a delivery report and no temporary topic is being created or
 * deleted. */
bool workload_is_idle(const struct workload *w);
/* Returns true if the Kafka clients have finished their work. Otherwise `why` describes one that has not. */
bool workload_kafka_is_idle(const struct workload *w, char *why, size_t why_size);
/* Creates a native client on `host`, which logs in as `account` if the run is secure. `options` is as for
 * client_create; NULL selects the workload's short timeouts. */
struct sim_client *workload_create_client(const struct workload *w, struct sim_host *host,
                                          const char *const *options, enum account account);
/* Returns the options of a Kafka client on `host`, which logs in as `account` if the run is secure. */
struct model_options workload_kafka_options(const struct workload *w, struct sim_host *host,
                                            enum account account);

/* ---- operations for the nemesis ---- */

void workload_kill_client(struct workload *w);
void workload_kill_machine(struct workload *w, unsigned machine);
/* Makes the admin client query the end offset of a partition. */
void workload_query_end_offset(struct workload *w, unsigned topic, unsigned partition);
void workload_freeze_client(struct workload *w);
void workload_slow_client(struct workload *w);
void workload_heal_clients(struct workload *w);
void workload_grow_topic(struct workload *w);
void workload_churn_topic(struct workload *w);
/* Sets or resets a cluster-wide default that the checked properties do not depend on. */
void workload_churn_defaults(struct workload *w);
void workload_drain(struct workload *w, uint32_t node, bool drain);

/* ---- the audit ---- */

/* Starts a new client that reads every topic from its beginning to its end. */
void workload_start_audit(struct workload *w);
bool workload_audit_is_complete(const struct workload *w);
/* Returns a number that grows whenever the audit advances in any partition. */
int64_t workload_audit_progress(const struct workload *w);
void workload_check_complete(struct workload *w);

#endif
