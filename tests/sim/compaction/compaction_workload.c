/* Creates the compacted topic and its clients, and leads them through the phases of a run. */
#include "tests/sim/compaction/compaction_workload.h"
#include "node/cluster/cluster.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/compaction/faults.h"
#include "tests/sim/compaction/scanner.h"
#include "tests/sim/compaction/tracer.h"
#include "tests/sim/compaction/writer.h"
#include <inttypes.h>

enum {
    CALL_MS = 8000,
    WARM_UP_MAX_MS = 2000,
    LONG_WARM_UP_MS = 4000,
    WARM_HORIZON_OFFSET = 100, /* The warm-up ends early at this horizon. */
    WRITERS = 2,               /* The second one is transactional. */
};

struct compaction_workload {
    struct sim_cluster *cluster;
    struct workload *workload;
    struct sim_host *host;
    struct key_history history;
    struct compacted_replicas replicas;
    struct compaction_faults faults;
    struct key_tracer tracer;
    struct key_writer *writers[WRITERS];
    struct key_scanner *scanner; /* NULL until the workload starts. */
    bool deletes_records;
    bool is_creating, has_topic;
    bool is_finishing;
    uint64_t warm_ns; /* The end of the warm-up. */
};

static uint64_t draw(const struct compaction_workload *w, uint64_t limit)
{
    return sim_random(w->cluster->sim, limit);
}

struct compaction_workload *compaction_workload_create(struct sim_cluster *cluster, struct workload *workload)
{
    struct compaction_workload *w = memory_zalloc(sizeof(*w));
    w->cluster = w->replicas.cluster = cluster;
    w->workload = workload;
    w->host = sim_host_create(cluster->sim, "keys");
    w->deletes_records = draw(w, 4) == 0;
    w->history.history = workload->history;
    w->tracer = (struct key_tracer){.workload = workload, .history = &w->history, .replicas = &w->replicas};
    /* The removal of a tombstone takes about 500 ms anyway, so only a longer retention has an effect. */
    w->history.delete_retention_ms = (draw(w, 3) == 0 ? 800 : 0) + (int64_t)draw(w, 400);
    w->history.min_lag_ms = draw(w, 3) == 0 ? 100 + (int64_t)draw(w, 400) : 0;
    return w;
}

/* ---- the topic ---- */

static void set_text(json_t *s, const char *name, const char *value)
{
    json_object_set_new(s, name, json_string(value));
}

static void set_number(json_t *s, const char *name, int64_t value)
{
    json_object_set_new(s, name, json_sprintf("%" PRId64, value));
}

/* A segment cannot be limited to less than 64 KiB, so most segments are rolled by their age. */
static void draw_settings(const struct compaction_workload *w, json_t *s)
{
    int64_t roll_ms = 30 + (int64_t)draw(w, 300);
    set_text(s, "cleanup.policy", w->deletes_records ? "compact,delete" : "compact");
    set_text(s, "compression.type", draw(w, 8) == 0 ? "snappy" : "producer");
    set_number(s, "delete.retention.ms", w->history.delete_retention_ms);
    set_number(s, "min.compaction.lag.ms", w->history.min_lag_ms);
    set_number(s, "segment.bytes", 65536);
    if (draw(w, 2) == 0) {
        set_number(s, "max.compaction.lag.ms", w->history.min_lag_ms + roll_ms);
    } else {
        set_number(s, "segment.ms", roll_ms);
        set_text(s, "min.cleanable.dirty.ratio", draw(w, 2) == 0 ? "0.01" : "0.5");
    }
}

static void on_topic_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct compaction_workload *w = data;
    (void)header, (void)size, (void)maybe_applied;
    w->is_creating = false;
    w->has_topic = status == 0 || status == ERR_TOPIC_EXISTS;
}

static void create_topic(struct compaction_workload *w)
{
    json_t *settings = json_object();
    draw_settings(w, settings);
    json_t *arguments = json_pack("{ss si si so}", "name", COMPACTED_TOPIC, "partitions", 1, "replicas",
                                  w->workload->replicas, "settings", settings);
    w->is_creating = true;
    client_call_operation(w->workload->admin, "createTopic", arguments, CALL_MS, on_topic_created, w);
}

/* ---- phases ---- */

static void start_clients(struct compaction_workload *w)
{
    static const char *const topics[] = {COMPACTED_TOPIC, NULL};
    struct model_options options = workload_kafka_options(w->workload, w->host, ACCOUNT_APPLICATION);
    options.topics = topics;
    /* Large values and a long warm-up put several catch-up chunks below the horizon. */
    bool is_large = draw(w, 4) == 0;
    int value_max = is_large ? KEY_VALUE_MAX : 64;
    for (unsigned i = 0; i < WRITERS; i++)
        w->writers[i] = key_writer_create(
            &options, &(struct key_writer_options){.history = &w->history,
                                                   .is_transactional = i == 1,
                                                   .deletes_records = i == 0 && w->deletes_records,
                                                   .value_max = value_max});
    w->scanner = key_scanner_create(&options, &w->history);
    w->warm_ns =
        sim_now_ns(w->cluster->sim) + (is_large ? LONG_WARM_UP_MS : draw(w, WARM_UP_MAX_MS)) * NS_PER_MS;
}

bool compaction_workload_set_up(struct compaction_workload *w)
{
    if (w == NULL)
        return true;
    if (!w->has_topic && !w->is_creating)
        create_topic(w);
    if (w->has_topic && w->scanner == NULL)
        start_clients(w);
    return w->scanner != NULL && (sim_now_ns(w->cluster->sim) >= w->warm_ns ||
                                  w->replicas.leader_horizon_offset >= WARM_HORIZON_OFFSET);
}

void compaction_workload_step(struct compaction_workload *w)
{
    if (w == NULL || w->scanner == NULL)
        return;
    compacted_replicas_step(&w->replicas);
    key_tracer_step(&w->tracer);
    w->history.ahead_ms = w->cluster->time_ahead_ms;
    w->history.behind_ms = w->cluster->time_behind_ms;
}

void compaction_workload_inject(struct compaction_workload *w, struct nemesis *nemesis)
{
    if (w != NULL)
        compaction_faults_step(&w->faults, &w->replicas, nemesis);
}

void compaction_workload_end(struct compaction_workload *w)
{
    if (w == NULL)
        return;
    w->tracer.is_stopped = true;
    for (unsigned i = 0; i < WRITERS; i++)
        key_writer_stop(w->writers[i]);
}

static unsigned nodes_with_replica(struct compaction_workload *w)
{
    unsigned nodes = 0;
    CLUSTER_FOR_EACH_NODE (n, w->cluster)
        if (compacted_replica_of(&w->replicas, n) != NULL)
            nodes |= cluster_node_bit(n);
    return nodes;
}

static int64_t highest_end_offset(struct compaction_workload *w)
{
    int64_t end_offset = w->history.end_offset;
    CLUSTER_FOR_EACH_NODE (n, w->cluster) {
        const struct partition *p = compacted_replica_of(&w->replicas, n);
        if (p != NULL && partition_end_offset(p) > end_offset) /* The log can end with markers. */
            end_offset = partition_end_offset(p);
    }
    return end_offset;
}

void compaction_workload_lose_site(struct compaction_workload *w, int64_t wall_ms)
{
    if (w != NULL)
        w->history.site_lost_ms = wall_ms;
}

void compaction_workload_restored(struct compaction_workload *w, int64_t producer_id)
{
    if (w == NULL)
        return;
    w->history.restored_producer_id = producer_id;
    w->history.restored_end_offset = highest_end_offset(w);
    for (unsigned i = 0; i < WRITERS; i++)
        key_writer_restored(w->writers[i]);
}

static void read_all_replicas(struct compaction_workload *w)
{
    counters_add(w->cluster->counters, "compaction_logs_completed", 1);
    key_scanner_finish(w->scanner, nodes_with_replica(w), highest_end_offset(w));
    w->is_finishing = true;
}

bool compaction_workload_is_settled(struct compaction_workload *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    for (unsigned i = 0; i < WRITERS; i++) {
        if (key_writer_has_stopped(w->writers[i]))
            continue;
        snprintf(why, why_size, "writer %u of %s has not finished", i, COMPACTED_TOPIC);
        return false;
    }
    if (!compacted_replicas_are_at_rest(&w->replicas, why, why_size))
        return false;
    if (!w->is_finishing)
        read_all_replicas(w);
    key_scanner_keep_nodes(w->scanner, nodes_with_replica(w));
    int32_t node = key_scanner_unfinished_node(w->scanner);
    if (node != 0)
        snprintf(why, why_size, "a reader has not reached the end of %s on node %d", COMPACTED_TOPIC, node);
    return node == 0;
}
