/* Metrics of the partition module, for the whole node and for each partition. */
#ifndef PARTITION_METRICS_H
#define PARTITION_METRICS_H

#include "node/base/metrics.h"
#include "node/env/loop_lag.h"

struct partition;
struct broker;

/* The stages of a produce request in this module. STAGE_STORE and STAGE_COMMIT both start at the proposal. */
enum produce_stage {
    /* From arrival until the proposal, including the wait for a worker, validation and recompression. */
    STAGE_VALIDATE,
    /* From the proposal until the batch is durable on the leader's disk, or committed if that is earlier. */
    STAGE_STORE,
    STAGE_REPLICATE, /* From the end of STAGE_STORE until the batch is committed and applied. */
    STAGE_COMMIT,    /* From the proposal until the batch is durable on a quorum and applied. */
    STAGE_ACK,       /* From arrival in this module until the response. */
    PRODUCE_STAGES
};

enum produce_durability { DURABILITY_ALL, DURABILITY_LEADER, DURABILITY_NONE, PRODUCE_DURABILITIES };

/* One counter per error code. A counter is exported only after its error has first occurred. */
enum { ERROR_KINDS = 128 };
struct error_counters {
    struct metrics *registry;
    const char *name;
    const char *help;
    uint64_t counts[ERROR_KINDS];
    struct metric metrics[ERROR_KINDS];
};
void error_counters_add(struct error_counters *e, int code);

enum verification_result {
    VERIFICATION_CONFIRMED,
    VERIFICATION_OUTDATED, /* Confirmed, but a marker came in between. */
    VERIFICATION_REJECTED,
    VERIFICATION_UNAVAILABLE,
    VERIFICATION_RESULTS
};

enum { BROKER_METRICS = PRODUCE_STAGES + PRODUCE_DURABILITIES + VERIFICATION_RESULTS + 11 };
struct broker_metrics {
    struct histogram stages[PRODUCE_STAGES];
    struct loop_lag loop_lag;
    /* Successful responses, by the durability that they guarantee. */
    uint64_t acks[PRODUCE_DURABILITIES];
    uint64_t verifications[VERIFICATION_RESULTS];
    uint64_t duplicates;
    uint64_t producers_expired;
    uint64_t headers_repaired;
    uint64_t recompressed;
    uint64_t fetches;
    struct traffic produced, fetched; /* The sums over all partitions, except internal ones. */
    struct error_counters produce_errors;
    struct error_counters fetch_errors;
    struct metric metrics[BROKER_METRICS]; /* Private registry entries. */
};
void broker_metrics_init(struct broker_metrics *m, struct broker *b, struct metrics *registry);
void broker_metrics_close(struct broker_metrics *m);
const struct broker_metrics *broker_metrics_of(const struct broker *b);

enum { PARTITION_METRICS = 14 };
struct partition_metrics {
    uint64_t records_in; /* Records committed for produce requests that this node received. */
    uint64_t bytes_in;
    uint64_t records_out;
    uint64_t bytes_out;
    char *labels;                             /* Shared by all of `metrics`. */
    struct metric metrics[PARTITION_METRICS]; /* Private registry entries. */
};
/* Registers the partition's metrics. The partition must keep running until partition_metrics_close, because
 * the gauges read its Raft group and log. */
void partition_metrics_init(struct partition_metrics *m, struct partition *p, struct metrics *registry);
void partition_metrics_close(struct partition_metrics *m);

#endif
