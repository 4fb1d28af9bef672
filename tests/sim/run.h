/* A single simulator run: a cluster, its workload, the nemesis and all checkers, determined by one seed and
 * `struct run_options`. */
#ifndef SIM_RUN_H
#define SIM_RUN_H

#include "node/env/sabotage.h"
#include "tests/sim/counters.h"
#include <stdbool.h>
#include <stdint.h>

enum run_security { RUN_SECURITY_OF_SEED, RUN_SECURITY_ON, RUN_SECURITY_OFF };
enum run_kafka { RUN_KAFKA_OF_SEED, RUN_KAFKA_ON, RUN_KAFKA_OFF };
enum run_queues { RUN_QUEUES_OF_SEED, RUN_QUEUES_ON, RUN_QUEUES_OFF };
enum run_transactions { RUN_TRANSACTIONS_OF_SEED, RUN_TRANSACTIONS_ON, RUN_TRANSACTIONS_OFF };
enum run_membership { RUN_MEMBERSHIP_OF_SEED, RUN_MEMBERSHIP_ON, RUN_MEMBERSHIP_OFF };
enum run_protocols { RUN_PROTOCOLS_OF_SEED, RUN_PROTOCOLS_ON, RUN_PROTOCOLS_OFF };
enum run_compaction { RUN_COMPACTION_OF_SEED, RUN_COMPACTION_ON, RUN_COMPACTION_OFF };
enum run_backup { RUN_BACKUP_OF_SEED, RUN_BACKUP_ON, RUN_BACKUP_OFF };
enum run_remote { RUN_REMOTE_OF_SEED, RUN_REMOTE_ON, RUN_REMOTE_OFF };
enum run_recovery { RUN_RECOVERY_RESTORE, RUN_RECOVERY_PROMOTION, RUN_RECOVERY_SWITCHOVER };

struct run_options {
    uint64_t seed;
    unsigned nodes;      /* Number of hosts, or 0 to derive it from the seed. */
    unsigned cores;      /* Number of cores with which each host starts, or 0 to derive it from the seed. */
    uint32_t level;      /* The feature level before any upgrade, or 0 to derive it from the seed. */
    uint64_t faults;     /* The allowed faults, as a mask of 1 << enum fault. */
    unsigned guards_off; /* The guards to disable, as a mask of enum consensus_guard. */
    enum sabotage sabotage; /* The deliberate bug to enable. */
    unsigned clients;       /* Number of client machines, or 0 for the maximum. */
    /* 0 derives the number of native group members from the seed. N selects N - 1 members. */
    unsigned members;
    enum run_kafka kafka;               /* Selects whether Kafka clients take part. */
    enum run_queues queues;             /* Selects whether the run has a queue workload. */
    enum run_protocols protocols;       /* Selects whether AMQP, NATS, SQS and HTTP clients take part. */
    enum run_transactions transactions; /* Selects whether the run has a transaction workload. */
    enum run_compaction compaction;     /* Selects whether the run has a compacted topic. */
    enum run_membership membership;     /* Selects whether an operator changes the nodes and replicas. */
    enum run_security security;         /* Selects whether access control is enforced. */
    enum run_backup backup;             /* Selects whether the run has a backup, and loses its site. */
    enum run_remote remote;             /* Selects whether the topics have remote storage. */
    enum run_recovery recovery;         /* How it gets a new site. run_seed derives this from the seed. */
    /* 0 derives the nemesis profile from the seed. N selects the profile with index N - 1. */
    unsigned profile;
    unsigned scenario;    /* A value of enum scenario_kind. */
    uint64_t duration_ms; /* Duration of the fault phase, or 0 to derive it from the seed. */
    /* If true, the clients of a disaster do not return to the restore point. Otherwise the seed decides. */
    bool has_clients_ahead;
    bool has_only_exchanges; /* If true, the exchange workload replaces those that the seed would select. */
    bool has_only_groups;    /* Likewise for the trial of consumer groups. */
    bool has_corruption;     /* If true, the run corrupts all nodes, or ends with a trial of a loss. */
    bool has_tiny_limits;    /* See faults/tiny_limits.h. */
    bool judges_pauses; /* If true, every kind of client runs under one long fault (faults/single_fault.h). */
    bool verbose;       /* If true, a timeline of faults and log messages is written to stderr. */
};

/* The result of a run. It contains no pointers, so it can be shared with a parent process. */
struct run_result {
    bool complete; /* False if the process died before the run ended. */
    char violation[400];
    uint64_t hash;
    uint64_t simulated_ms;
    unsigned nodes;
    struct counters counters;
};

/* Executes one run. It frees no memory, so call it in a child process and use heap_begin to reclaim the
 * memory. */
void run_seed(const struct run_options *options, struct run_result *result);

#endif
