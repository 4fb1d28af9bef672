/* Draws the settings of remote storage, and leads its checks through the phases of a run. */
#include "tests/sim/remote/remote_workload.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/partition/internal.h"
#include "proto/error.h"
#include "proto/schema/remote.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/compaction/key_history.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/remote/fetches.h"
#include "tests/sim/run_internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { CALL_MS = 8000, ACTION_GAP_MAX_MS = 900, POLL_MS = 100, SAMPLES = 24 };

/* The first ones are those of the history, in its order. A run may lack the others. */
static const char *const topics[] = {"topic0",       "topic1", "topic2",     "topic-input",
                                     "topic-output", "api",    SHARED_TOPIC, DEDUP_TOPIC};
enum { TOPICS = sizeof(topics) / sizeof(topics[0]) };

struct remote_workload {
    struct run *run;
    struct tiered_replicas replicas;
    struct tiered_fetches fetches;
    struct cluster_observer next_observer;
    struct sim_host *reader_host;
    unsigned topics_set_up;
    unsigned pending_calls;
    int status; /* Of the last call. */
    bool is_running;
    uint64_t action_ms, poll_ms; /* The times of the next ones. */
    char lag[256];               /* The result of the last poll, or "". */
};

static uint64_t draw(const struct remote_workload *w, uint64_t limit)
{
    return sim_random(w->run->sim, limit);
}

static const struct topic_meta *find_topic(const struct remote_workload *w, const char *name)
{
    const struct metadata *m = cluster_newest_metadata(&w->run->cluster);
    return m != NULL ? metadata_topic(m, name) : NULL;
}

static void on_node_started(void *data, struct sim_node *n)
{
    struct remote_workload *w = data;
    if (w->next_observer.started != NULL)
        w->next_observer.started(w->next_observer.data, n);
}

static void on_node_stopping(void *data, struct sim_node *n)
{
    struct remote_workload *w = data;
    tiered_fetches_cancel(&w->fetches, n);
    if (w->next_observer.stopping != NULL)
        w->next_observer.stopping(w->next_observer.data, n);
}

struct remote_workload *remote_workload_create(struct run *r)
{
    struct remote_workload *w = memory_zalloc(sizeof(*w));
    w->run = r;
    tiered_replicas_init(&w->replicas, &r->cluster, &r->history);
    w->replicas.has_queues = r->queues != NULL;
    w->fetches.replicas = &w->replicas;
    w->reader_host = sim_host_create(r->sim, "rereader");
    w->next_observer = r->cluster.observer;
    r->cluster.observer = (struct cluster_observer){w, on_node_started, on_node_stopping};
    return w;
}

/* ---- the operator ---- */

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct remote_workload *w = data;
    (void)header, (void)size, (void)maybe_applied;
    if (--w->pending_calls == 0)
        w->replicas.may_turn_off = false;
    w->status = status;
}

static void call(struct remote_workload *w, const char *operation, json_t *arguments)
{
    if (w->run->options->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s %s\n", run_now_ms(w->run), operation, json_dumps(arguments, 0));
    w->pending_calls++;
    client_call_operation(w->run->workload.admin, operation, arguments, CALL_MS, on_response, w);
}

enum mode { BY_SIZE, BY_AGE, COPY_DISABLED, OFF };

/* A change has all of the settings, so it is valid whatever has become of the earlier ones. */
static json_t *draw_settings(struct remote_workload *w, enum mode mode)
{
    static const char *const names[] = {"remote_limits_by_size", "remote_limits_by_age",
                                        "remote_copies_disabled", "remote_storage_turned_off"};
    static const int sizes[] = {1, 2048, 8192, 16384, HISTORY_RETENTION_BYTES};
    int bytes = mode == BY_SIZE ? sizes[draw(w, sizeof(sizes) / sizeof(sizes[0]))] : -2;
    int age_ms = mode == BY_AGE ? 1 + (int)draw(w, 600) : -2;
    counters_add(w->run->counters, names[mode], 1);
    w->replicas.may_turn_off |= mode == OFF;
    return json_pack("{ss ss ss so so}", "remote.storage.enable", mode == OFF ? "false" : "true",
                     "remote.log.copy.disable", mode == COPY_DISABLED ? "true" : "false",
                     "remote.log.delete.on.disable", mode == OFF ? "true" : "false", "local.retention.bytes",
                     json_sprintf("%d", bytes), "local.retention.ms", json_sprintf("%d", age_ms));
}

static void alter(struct remote_workload *w, const char *topic, json_t *settings)
{
    call(w, "alterTopic", json_pack("{ss so}", "topic", topic, "settings", settings));
}

static void on_deleted(struct cluster_op *op)
{
    free(op);
}

static void delete_records(struct remote_workload *w)
{
    const struct topic_meta *topic = find_topic(w, topics[HISTORY_RETAINED]);
    struct sim_node *n = cluster_controller_node(&w->run->cluster);
    uint32_t index = topic != NULL ? (uint32_t)draw(w, topic->partition_count) : 0;
    for (unsigned i = 0; topic != NULL && n != NULL && i < w->replicas.count; i++) {
        struct tiered_partition *k = &w->replicas.partitions[i];
        int64_t end = history_end(&w->run->history, HISTORY_RETAINED, index);
        if (k->evicted_offset > k->start_offset + 1)
            end = min_i64(end, k->evicted_offset - 1); /* The new start is then inside the remote log. */
        if (k->raft_group_id != topic->partitions[index].raft_group_id || end <= k->start_offset)
            continue;
        const struct cluster_partition_start start = {
            index, end - (int64_t)draw(w, (uint64_t)(end - k->start_offset))};
        k->released_offset = max_i64(k->released_offset, start.offset);
        counters_add(w->run->counters, "remote_records_deleted", start.offset < k->evicted_offset);
        struct cluster_op *op = memory_zalloc(sizeof(*op));
        op->timeout_ms = CALL_MS;
        cluster_delete_records(n->node->cluster, op, topic->id, &start, 1, on_deleted);
    }
}

/* Only the retained topic may lose records. */
static void act(struct remote_workload *w)
{
    static const enum mode modes[] = {BY_SIZE, BY_SIZE, BY_SIZE, BY_AGE, BY_AGE, COPY_DISABLED};
    const char *topic = topics[draw(w, TOPICS)];
    uint64_t action = draw(w, 12);
    if (action < 3)
        delete_records(w);
    else if (action == 3)
        alter(w, topics[HISTORY_RETAINED], draw_settings(w, OFF));
    else if (action == 4)
        alter(w, topics[HISTORY_RETAINED], draw_settings(w, BY_SIZE));
    else if (find_topic(w, topic) != NULL)
        alter(w, topic, draw_settings(w, modes[draw(w, sizeof(modes) / sizeof(modes[0]))]));
}

/* The readers of the other workloads stay near the end, unless they are killed. */
static void restart_reader(struct remote_workload *w)
{
    struct workload *clients = &w->run->workload;
    sim_host_kill(w->reader_host);
    sim_host_restart(w->reader_host);
    if (clients->kafka && draw(w, 2) == 0) {
        const struct model_options options = workload_kafka_options(clients, w->reader_host, ACCOUNT_READER);
        model_reader_create(&options, model_profile_at((unsigned)draw(w, MODEL_PROFILES)));
        return;
    }
    struct sim_consumer_options options = {.name = "the rereader",
                                           .topic = (unsigned)draw(w, HISTORY_TOPICS),
                                           .start = FLOTILLA_START_BEGINNING};
    if (draw(w, 2) == 0) {
        options.start = FLOTILLA_START_TIME;
        options.start_value = sim_wall_ms(w->run->sim) - (int64_t)draw(w, 3000);
    }
    consumer_create(workload_create_client(clients, w->reader_host, NULL, ACCOUNT_READER), clients->history,
                    &options);
}

/* ---- phases ---- */

static void add_partitions(struct remote_workload *w)
{
    for (unsigned i = 0; i < TOPICS; i++) {
        const struct topic_meta *topic = find_topic(w, topics[i]);
        if (topic != NULL)
            tiered_replicas_add(&w->replicas, topic);
    }
}

bool remote_workload_set_up(struct remote_workload *w)
{
    if (w == NULL || w->pending_calls > 0)
        return w == NULL;
    w->topics_set_up -= w->status != 0;
    w->status = 0;
    while (w->topics_set_up < TOPICS && find_topic(w, topics[w->topics_set_up]) == NULL)
        w->topics_set_up++;
    add_partitions(w);
    if (w->topics_set_up == TOPICS)
        return true;
    alter(w, topics[w->topics_set_up++], draw_settings(w, draw(w, 3) == 0 ? BY_AGE : BY_SIZE));
    return false;
}

void remote_workload_start(struct remote_workload *w)
{
    if (w == NULL)
        return;
    w->is_running = true;
    w->action_ms = run_now_ms(w->run) + draw(w, ACTION_GAP_MAX_MS);
}

void remote_workload_step(struct remote_workload *w)
{
    if (w == NULL)
        return;
    tiered_fetches_step(&w->fetches, w->is_running);
    if (!w->is_running || run_now_ms(w->run) < w->action_ms)
        return;
    w->action_ms = run_now_ms(w->run) + draw(w, ACTION_GAP_MAX_MS);
    add_partitions(w);
    act(w);
    if (w->run->history.pauses == NULL)
        restart_reader(w);
}

void remote_workload_check_nodes(struct remote_workload *w)
{
    if (w != NULL)
        tiered_replicas_step(&w->replicas);
}

void remote_workload_note_loss(struct remote_workload *w, const char *name)
{
    if (w != NULL)
        remote_objects_note_loss(&w->replicas.objects, name);
}

void remote_workload_end(struct remote_workload *w)
{
    if (w == NULL)
        return;
    w->is_running = false;
    sim_host_kill(w->reader_host);
}

static bool inherits_objects(const struct remote_workload *w)
{
    const struct archive_meta *archive = metadata_archive(cluster_newest_metadata(&w->run->cluster));
    Flotilla__Remote__Location *location =
        flotilla__remote__location__unpack(NULL, archive->remote.len, archive->remote.data);
    bool inherits = location != NULL && location->n_inherited_urls > 0;
    flotilla__remote__location__free_unpacked(location, NULL);
    return inherits;
}

static bool poll_settled(struct remote_workload *w)
{
    add_partitions(w);
    if (w->pending_calls > 0 || inherits_objects(w)) {
        snprintf(w->lag, sizeof(w->lag), "%s",
                 w->pending_calls > 0 ? "a change of the settings has no response"
                                      : "the inherited remote objects have not been copied");
        return false;
    }
    tiered_replicas_check_independent(&w->replicas);
    return tiered_replicas_are_settled(&w->replicas, w->lag, sizeof(w->lag));
}

bool remote_workload_is_settled(struct remote_workload *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    if (run_now_ms(w->run) >= w->poll_ms) {
        w->poll_ms = run_now_ms(w->run) + POLL_MS;
        if (poll_settled(w))
            w->lag[0] = '\0';
    }
    snprintf(why, why_size, "%s", w->lag);
    return w->lag[0] == '\0';
}

/* ---- the compacted topic ---- */

/* Returns false after a violation. `what` describes the condition that is still unmet at `end_ms`. */
static bool step_before(struct run *r, uint64_t end_ms, const char *what)
{
    if (run_now_ms(r) >= end_ms)
        history_fail(&r->history, "no progress with the formerly compacted topic: %s", what);
    return run_step(r);
}

static bool call_until_done(struct remote_workload *w, const char *operation, json_t *arguments)
{
    uint64_t end_ms = run_now_ms(w->run) + RUN_CONVERGE_MS;
    do {
        call(w, operation, json_incref(arguments));
        while (w->pending_calls > 0)
            if (!step_before(w->run, end_ms, operation))
                return false;
    } while (w->status != 0 && w->status != ERR_UNKNOWN_TOPIC);
    return true;
}

/* Returns the checksum of the first records at or above the offset, or 0 if there are none. */
static uint32_t read_from(struct remote_workload *w, struct tiered_partition *k, int64_t offset)
{
    uint64_t end_ms = run_now_ms(w->run) + RUN_CONVERGE_MS;
    char what[64];
    uint32_t crc = 0;
    snprintf(what, sizeof(what), "offset %" PRId64 " cannot be read", offset);
    tiered_fetches_read(&w->fetches, k, offset);
    while (step_before(w->run, end_ms, what) && !tiered_fetches_has_read(&w->fetches, &crc))
        ;
    return crc;
}

static bool convert(struct remote_workload *w, json_t *settings)
{
    return call_until_done(w, "alterTopic",
                           json_pack("{ss so}", "topic", COMPACTED_TOPIC, "settings", settings));
}

static const struct partition *any_replica(struct run *r, const struct tiered_partition *k)
{
    CLUSTER_FOR_EACH_NODE (n, &r->cluster)
        if (tiered_replica_on(k, n) != NULL)
            return tiered_replica_on(k, n);
    return NULL;
}

void remote_convert_compacted(struct run *r)
{
    struct remote_workload *w = r->remote;
    const struct topic_meta *topic = w != NULL ? find_topic(w, COMPACTED_TOPIC) : NULL;
    char why[256] = "";
    if (topic == NULL)
        return;
    run_note(r, "move the compacted topic to the bucket");
    add_partitions(w);
    tiered_replicas_add(&w->replicas, topic);
    struct tiered_partition *k = &w->replicas.partitions[w->replicas.count - 1];
    k->is_compacted = true;
    if (!convert(w, json_pack("{ss}", "cleanup.policy", "delete")) || any_replica(r, k) == NULL)
        return;
    int64_t start = partition_start_offset(any_replica(r, k)), end = any_replica(r, k)->high_watermark;
    int64_t offsets[SAMPLES];
    uint32_t crcs[SAMPLES];
    unsigned count = start < end ? SAMPLES : 0;
    for (unsigned i = 0; i < count; i++)
        crcs[i] = read_from(w, k, offsets[i] = start + (int64_t)draw(w, (uint64_t)(end - start)));
    if (!convert(w, draw_settings(w, BY_AGE)))
        return;
    for (uint64_t end_ms = run_now_ms(r) + RUN_CONVERGE_MS;
         (count > 0 && k->evicted_offset < end) || !remote_workload_is_settled(w, why, sizeof(why));)
        if (!step_before(r, end_ms, why[0] != '\0' ? why : "it is not evicted"))
            return;
    for (unsigned i = 0; i < count; i++)
        if (read_from(w, k, offsets[i]) != crcs[i])
            history_fail(&r->history,
                         "the bucket has other records from offset %" PRId64 " of %s than the disks had",
                         offsets[i], k->name);
    counters_add(r->counters, "remote_compacted_reads", count);
    if (r->history.violation[0] != '\0' || draw(w, 2) == 0)
        return;
    w->replicas.count--;
    counters_add(r->counters, "remote_topics_deleted", 1);
    call_until_done(w, "deleteTopic", json_pack("{ss}", "topic", COMPACTED_TOPIC));
}
