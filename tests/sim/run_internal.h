/* The state and the phases of a run, which run.c shares with run/ and backup/. */
#ifndef SIM_RUN_INTERNAL_H
#define SIM_RUN_INTERNAL_H

#include "tests/sim/backup/archive_workload.h"
#include "tests/sim/checkers/access_changes.h"
#include "tests/sim/checkers/alert_events.h"
#include "tests/sim/checkers/checks.h"
#include "tests/sim/checkers/metadata_checks.h"
#include "tests/sim/checkers/placement_checks.h"
#include "tests/sim/checkers/quiescent_groups.h"
#include "tests/sim/checkers/votes.h"
#include "tests/sim/clients/members.h"
#include "tests/sim/clocks/time_checks.h"
#include "tests/sim/compaction/erasure_audit.h"
#include "tests/sim/corruption/scattered.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/membership/cluster_operator.h"
#include "tests/sim/membership/host_checks.h"
#include "tests/sim/membership/stop_checks.h"
#include "tests/sim/run.h"
#include "tests/sim/security/access_workload.h"
#include "tests/sim/security/audit_trail.h"

enum { RUN_CONVERGE_MS = 40000 };

struct run {
    const struct run_options *options;
    struct counters *counters;
    struct sim *sim;
    struct sim_cluster cluster;
    struct history history;
    struct workload workload;
    struct members members;
    struct queue_workload *queues;          /* NULL if the run has no queues. */
    struct webhook_workload *webhooks;      /* NULL if the run has no webhooks. */
    struct checked_queues *checked_queues;  /* NULL if the run has none. */
    struct exchange_workload *exchanges;    /* NULL if the run has none. */
    struct subject_workload *subjects;      /* NULL if the run has no subjects. */
    struct schema_workload *schemas;        /* NULL if the run has no schemas. */
    struct migration_workload *migration;   /* NULL if the run has none. */
    struct txn_workload *transactions;      /* NULL if the run has no transactions. */
    struct compaction_workload *compaction; /* NULL if the run has no compacted topic. */
    struct api_workload *api;               /* NULL if the run does not use the HTTP API. */
    struct protocol_workload *protocols;    /* NULL if the run has none. */
    struct archive_workload *archive;       /* NULL if the run has no backup. */
    struct remote_workload *remote;         /* NULL if the run has no remote storage. */
    struct removal_workload *removals;      /* NULL if the run has none. */
    struct relay_workload *relay;           /* NULL if the run has none. */
    struct survivors *survivors;            /* NULL unless the run is a disaster. */
    struct scattered *scattered;            /* NULL unless the run corrupts all nodes. */
    struct audit_trail *audit_trail;        /* NULL if the audit log has no topic. */
    struct operator_plan plan;              /* All zero if the run has no cluster operator. */
    struct cluster_operator *cluster_operator;
    struct nemesis nemesis;
    uint64_t faults; /* The faults that both the options and the plan allow. */
    enum scenario_kind scenario;
    struct checks checks;
    struct metadata_checks metadata_checks;
    struct placement_checks placement_checks;
    struct host_checks host_checks;
    struct access_changes access_changes;
    bool changes_access;
    struct access_workload security;
    struct votes votes;
    struct alert_events events;
    struct erasure_samples erasure;
    struct quiescent_groups quiescent_groups;
    struct stop_checks stop_checks;
    struct time_checks time_checks;
    uint64_t next_metadata_command_ms;
    bool is_cut_short; /* The workloads lack definitions that a tiny limit rejects, so no phase follows. */
    unsigned pending_searches;
    uint64_t repeated_hash; /* Of the second simulation of a disaster, or 0. */
};

/* Creates the simulation, and starts the nodes. `options` must outlive the run. */
struct run *run_create(const struct run_options *options, struct counters *counters);
/* Completes the counters. No function of the run may follow. */
void run_close(struct run *r);

uint64_t run_now_ms(const struct run *r);
/* Prints an event of the timeline, if the run is verbose. */
void run_note(const struct run *r, const char *event);
/* Advances the simulation by up to 2 ms and runs the workloads and checkers. Returns false once there is a
 * violation, or once a repeated run has reached its target. */
bool run_step(struct run *r);
/* Steps until `done` returns true. Returns false after `limit_ms`, or when run_step does. */
bool run_step_until(struct run *r, uint64_t limit_ms, bool (*done)(const struct workload *w));
/* Steps until `done` returns true, or else reports that the events do not meet the expectation. */
void run_await_events(struct run *r, bool (*done)(struct alert_events *e), const char *expectation);
/* Runs a list of phases that ends with NULL, up to the first violation. */
void run_phases(struct run *r, void (*const *phases)(struct run *r));
/* These two reset and run the checkers that inspect the nodes. */
void run_init_node_checks(struct run *r);
void run_check_nodes(struct run *r);
/* Restarts the nodes that have failed replicas, as an operator would after fixing a disk. */
void run_restart_failed(struct run *r);

/* The phases, in their order. The first waits for the cluster and creates the topics. */
void run_start(struct run *r);
void run_fault_phase(struct run *r); /* The next two, or a single long fault. */
void run_start_faults(struct run *r);
bool run_inject_faults(struct run *r, uint64_t duration_ms); /* Returns like run_step. */
void run_settle(struct run *r); /* Heals the faults, awaits the convergence, and audits the topics. */
/* Raises the throttle of all nodes for the rest of the run, as an operator would. At the lowest limit
 * (cluster.c), a large backlog or a refill makes progress, but can miss the deadlines of the later phases. */
void run_lift_throttles(struct run *r);
/* Likewise for the caches of remote logs. The smallest ones (create.c) fit one download, so a node's readers
 * share about 40 KiB/s: each block of 1 KiB needs its listings again, one after another. */
void run_lift_remote_caches(struct run *r);
/* Checks the events of the faults, and then those of the failure of their writer or of the controller. */
void run_audit_events(struct run *r);
void event_trial_run(struct run *r);

#endif
