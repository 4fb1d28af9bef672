/* Registers the node-wide and per-partition metrics for produce, fetch and scrub. */
#include "node/partition/internal.h"

#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- errors ---- */

static void error_counters_init(struct error_counters *e, struct metrics *registry, const char *name,
                                const char *help)
{
    memset(e, 0, sizeof *e);
    e->registry = registry;
    e->name = name;
    e->help = help;
}

static void error_counters_close(struct error_counters *e)
{
    for (unsigned i = 0; i < ERROR_KINDS; i++)
        if (e->counts[i] > 0)
            metrics_remove(&e->metrics[i]);
}

void error_counters_add(struct error_counters *e, int code)
{
    unsigned kind = code < 0 && code > -ERROR_KINDS ? (unsigned)-code : (unsigned)-ERR_UNKNOWN;
    if (e->counts[kind]++ > 0)
        return;
    char labels[64];
    snprintf(labels, sizeof labels, "error=\"%s\"", error_name(-(int)kind));
    metrics_add_counter(e->registry, &e->metrics[kind], e->name, e->help, labels, &e->counts[kind]);
}

/* ---- node-wide metrics ---- */

static const char *const stage_labels[PRODUCE_STAGES] = {
    [STAGE_VALIDATE] = "stage=\"validate\"",
    [STAGE_STORE] = "stage=\"store\"",
    [STAGE_REPLICATE] = "stage=\"replicate\"",
    [STAGE_COMMIT] = "stage=\"commit\"",
    [STAGE_ACK] = "stage=\"ack\"",
};
static const char *const durability_labels[PRODUCE_DURABILITIES] = {
    [DURABILITY_ALL] = "durability=\"all\"",
    [DURABILITY_LEADER] = "durability=\"leader\"",
    [DURABILITY_NONE] = "durability=\"none\"",
};
static const char *const verification_labels[VERIFICATION_RESULTS] = {
    [VERIFICATION_CONFIRMED] = "result=\"confirmed\"",
    [VERIFICATION_OUTDATED] = "result=\"outdated\"",
    [VERIFICATION_REJECTED] = "result=\"rejected\"",
    [VERIFICATION_UNAVAILABLE] = "result=\"unavailable\"",
};

static double in_flight_bytes(void *data)
{
    return (double)((const struct broker *)data)->in_flight_bytes;
}

static double producer_state_bytes(void *data)
{
    const struct broker *b = data;
    return (double)(b->producer_count * PRODUCER_ENTRY_BYTES);
}

static double queued_bytes(void *data)
{
    return (double)((const struct broker *)data)->workers.queued_bytes;
}

void broker_metrics_init(struct broker_metrics *m, struct broker *b, struct metrics *registry)
{
    struct metric *next = m->metrics;
    for (unsigned i = 0; i < PRODUCE_STAGES; i++)
        metrics_add_histogram(registry, next++, "flotilla_produce_seconds",
                              "Time of a produce request by stage; store and commit count from the proposal",
                              stage_labels[i], &m->stages[i]);
    loop_lag_init(&m->loop_lag, b->env);
    metrics_add_histogram(
        registry, next++, "flotilla_event_loop_lag_seconds",
        "Time that an event waits for the event loop, sampled while the core accepts records", "",
        &m->loop_lag.lag_ns);
    for (unsigned i = 0; i < PRODUCE_DURABILITIES; i++)
        metrics_add_counter(registry, next++, "flotilla_produce_acks_total",
                            "Successful produce responses by the durability that they guarantee",
                            durability_labels[i], &m->acks[i]);
    for (unsigned i = 0; i < VERIFICATION_RESULTS; i++)
        metrics_add_counter(registry, next++, "flotilla_transaction_verifications_total",
                            "Checks with a coordinator before a transaction's first batch, by result",
                            verification_labels[i], &m->verifications[i]);
    metrics_add_counter(registry, next++, "flotilla_produce_duplicates_total",
                        "Retried batches that were already in the log", "", &m->duplicates);
    metrics_add_gauge(
        registry, next++, "flotilla_producer_state_bytes",
        "Memory for the sequences of clients' idempotent producers, in all replicas of this node", "",
        producer_state_bytes, b);
    metrics_add_counter(registry, next++, "flotilla_producers_expired_total",
                        "Idle idempotent producers that were removed from a replica of this node", "",
                        &m->producers_expired);
    metrics_add_counter(registry, next++, "flotilla_produce_headers_repaired_total",
                        "Batches whose maximum timestamp or attributes were corrected", "",
                        &m->headers_repaired);
    metrics_add_counter(registry, next++, "flotilla_produce_recompressed_total",
                        "Batches that were converted to another codec or framing", "", &m->recompressed);
    metrics_add_gauge(registry, next++, "flotilla_produce_queued_bytes",
                      "Produced bytes that wait for validation or are being validated", "", queued_bytes, b);
    metrics_add_counter(registry, next++, "flotilla_fetches_total", "Fetch requests", "", &m->fetches);
    metrics_add_gauge(registry, next++, "flotilla_produce_in_flight_bytes",
                      "Produced bytes that are proposed and not yet committed", "", in_flight_bytes, b);
    metrics_add_counter(registry, next++, "flotilla_scrub_bytes_total",
                        "Stored bytes that the scrubber read and found intact", "", &b->scrub.bytes);
    metrics_add_counter(registry, next++, "flotilla_scrub_passes_total",
                        "Completed scrub passes over all stored data", "", &b->scrub.passes);
    error_counters_init(&m->produce_errors, registry, "flotilla_produce_errors_total",
                        "Failed produce requests");
    error_counters_init(&m->fetch_errors, registry, "flotilla_fetch_errors_total", "Failed fetch requests");
}

void broker_metrics_close(struct broker_metrics *m)
{
    for (unsigned i = 0; i < BROKER_METRICS; i++)
        metrics_remove(&m->metrics[i]);
    loop_lag_close(&m->loop_lag);
    error_counters_close(&m->produce_errors);
    error_counters_close(&m->fetch_errors);
}

const struct broker_metrics *broker_metrics_of(const struct broker *b)
{
    return &b->metrics;
}

/* ---- per-partition metrics ---- */

static double high_watermark(void *data)
{
    return (double)partition_high_watermark(data);
}

static double start_offset(void *data)
{
    return (double)partition_start_offset(data);
}

static double end_offset(void *data)
{
    return (double)partition_end_offset(data);
}

static double skipped_offsets(void *data)
{
    int64_t first = partition_start_offset(data), end = partition_high_watermark(data);
    return first < end ? (double)(end - first - partition_count_offsets(data, first, end)) : 0;
}

static double is_leader(void *data)
{
    return raft_group_is_ready_leader(partition_group(data)) ? 1 : 0;
}

/* Returns 0 on a follower, because only the leader tracks which replicas are in sync. */
static double is_under_replicated(void *data)
{
    return raft_group_under_replicated(partition_group(data)) ? 1 : 0;
}

static double bytes_in_flight(void *data)
{
    return (double)partition_in_flight_bytes(data);
}

static double open_transactions(void *data)
{
    return (double)producer_table_open_count(((const struct partition *)data)->producers);
}

static double stable_offset_lag(void *data)
{
    return (double)partition_count_offsets(data, partition_last_stable_offset(data),
                                           partition_high_watermark(data));
}

static double oldest_transaction_seconds(void *data)
{
    const struct partition *p = data;
    return (double)producer_table_oldest_open_ns(p->producers, env_now_ns(p->broker->env)) / (double)NS_PER_S;
}

void partition_metrics_init(struct partition_metrics *m, struct partition *p, struct metrics *registry)
{
    const struct {
        const char *name, *help;
        const uint64_t *value;
    } counters[] = {
        {"flotilla_partition_records_in_total", "Records committed for producers of this node",
         &m->records_in},
        {"flotilla_partition_bytes_in_total", "Bytes committed for producers of this node", &m->bytes_in},
        {"flotilla_partition_records_out_total", "Records handed to readers", &m->records_out},
        {"flotilla_partition_bytes_out_total", "Bytes handed to readers", &m->bytes_out},
    };
    const struct {
        const char *name, *help;
        double (*read)(void *data);
    } gauges[] = {
        {"flotilla_partition_high_watermark", "Offset after the last committed record", high_watermark},
        {"flotilla_partition_start_offset", "Offset of the first record kept", start_offset},
        {"flotilla_partition_end_offset", "Offset after the last record, committed or not", end_offset},
        {"flotilla_partition_skipped_offsets",
         "Offsets above the start that were skipped after a loss of records", skipped_offsets},
        {"flotilla_partition_leader", "1 where this node leads the partition", is_leader},
        {"flotilla_partition_under_replicated", "1 on a leader with replicas out of sync",
         is_under_replicated},
        {"flotilla_partition_in_flight_bytes", "Bytes proposed and not yet committed", bytes_in_flight},
        {"flotilla_partition_open_transactions", "Transactions that have records and no marker",
         open_transactions},
        {"flotilla_partition_stable_offset_lag", "High watermark minus the last stable offset",
         stable_offset_lag},
        {"flotilla_partition_oldest_transaction_seconds", "Age of the oldest open transaction",
         oldest_transaction_seconds},
    };
    enum { COUNTERS = sizeof counters / sizeof counters[0], GAUGES = sizeof gauges / sizeof gauges[0] };
    _Static_assert(COUNTERS + GAUGES == PARTITION_METRICS, "one metric for each row");

    char labels[TOPIC_NAME_MAX + 40];
    snprintf(labels, sizeof labels, "topic=\"%s\",partition=\"%u\"", p->topic, p->index);
    struct metric *next = m->metrics;
    for (unsigned i = 0; i < COUNTERS; i++)
        metrics_add_counter(registry, next++, counters[i].name, counters[i].help, NULL, counters[i].value);
    for (unsigned i = 0; i < GAUGES; i++)
        metrics_add_gauge(registry, next++, gauges[i].name, gauges[i].help, NULL, gauges[i].read, p);
    m->labels = memory_strdup(labels);
    for (unsigned i = 0; i < PARTITION_METRICS; i++)
        metrics_borrow_labels(&m->metrics[i], m->labels);
}

void partition_metrics_close(struct partition_metrics *m)
{
    for (unsigned i = 0; i < PARTITION_METRICS; i++)
        metrics_remove(&m->metrics[i]);
    free(m->labels);
}
