/* Creates the engines of a node, and passes frames and cluster events to them. */
#include "node/queue/runtime_internal.h"

#include "node/base/assert.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role/role.h"
#include "node/cluster/routing/routing_lease.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/queue/history/event_store.h"
#include "node/queue/history/span_tracker.h"
#include "node/queue/records/record_cache.h"
#include "node/queue/stream/stream_index.h"
#include "node/storage/disk_reserve.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

const struct metadata *runtime_metadata(const struct queue_runtime *runtime)
{
    return runtime->cluster != NULL ? cluster_metadata(runtime->cluster) : runtime->no_metadata;
}

/* ---- engines ---- */

struct running_engine *runtime_find_engine(const struct queue_runtime *runtime, uint64_t log_id)
{
    struct running_engine *h;
    HASH_FIND(hh, runtime->engines, &log_id, sizeof log_id, h);
    return h;
}

static void add_engine(void *data, struct queue_log *log)
{
    struct queue_runtime *runtime = data;
    struct running_engine *h = memory_zalloc(sizeof *h);
    ASSERT(runtime_find_engine(runtime, log->id) == NULL);
    h->log_id = log->id;
    h->log = log;
    list_init(&h->series);
    list_init(&h->refresh_node);
    HASH_ADD(hh, runtime->engines, log_id, sizeof h->log_id, h);
    h->engine = queue_engine_create(log, &runtime->services);
    if (runtime->probe.engine_added != NULL)
        runtime->probe.engine_added(runtime->probe.data, h);
}

static void remove_engine(void *data, struct queue_log *log)
{
    struct queue_runtime *runtime = data;
    struct running_engine *h = runtime_find_engine(runtime, log->id);
    HASH_DEL(runtime->engines, h);
    runtime_metrics_remove_engine(runtime, h);
    queue_engine_destroy(h->engine);
    free(h);
}

/* ---- transient queues ---- */

static bool is_own_transient_queue(const struct queue_runtime *runtime, const struct queue_meta *q)
{
    struct queue_peer self = queue_link_self(runtime->link);
    return q->storage == QUEUE_TRANSIENT && q->owner.node_id == self.node_id && q->owner.boot == self.boot;
}

static int64_t time_ms(void *data)
{
    return cluster_time_ms(((struct queue_runtime *)data)->cluster);
}

static int64_t time_of(void *data, int64_t timestamp_ms)
{
    return timestamp_to_time(((struct queue_runtime *)data)->cluster, timestamp_ms, STAMPED_BY_CLUSTER);
}

static int64_t timestamp_of(void *data, int64_t time_ms)
{
    return timestamp_of_time(((struct queue_runtime *)data)->cluster, time_ms);
}

static bool clock_trusted(void *data)
{
    return cluster_clock_trusted(((struct queue_runtime *)data)->cluster);
}

static void open_transient_log(struct queue_runtime *runtime, const struct queue_meta *q)
{
    char name[40];
    snprintf(name, sizeof name, "transient.%" PRIu64, q->id);
    const struct metadata *m = cluster_metadata(runtime->cluster);
    const int64_t first_offset = loss_floor_of_queue(m, q->vhost, q->name, q->created_ms);
    const struct memory_log_options options = {.env = runtime->options.env,
                                               .id = QUEUE_LOG_TRANSIENT | q->id,
                                               .name = name,
                                               .first_offset = first_offset,
                                               .budget = &runtime->transient_budget,
                                               .owner = q->user,
                                               .time_ms = time_ms,
                                               .clock_trusted = clock_trusted,
                                               .time_of = time_of,
                                               .timestamp_of = timestamp_of,
                                               .data = runtime};
    struct queue_log *log = memory_log_create(&options);
    add_engine(runtime, log);
    memory_log_start(log);
}

static void close_transient_log(struct queue_runtime *runtime, struct queue_log *log)
{
    memory_log_stop(log);
    remove_engine(runtime, log);
    memory_log_destroy(log);
}

/* ---- definitions ---- */

struct known_queue *runtime_find_queue(const struct queue_runtime *runtime, uint64_t queue_id)
{
    struct known_queue *k;
    HASH_FIND(hh, runtime->queues, &queue_id, sizeof queue_id, k);
    return k;
}

/* `q` is NULL if the queue has been deleted. */
static void notify_engines(const struct queue_runtime *runtime, const struct known_queue *k,
                           const struct queue_meta *q)
{
    for (uint32_t i = 0; i < k->log_count; i++) {
        struct running_engine *h = runtime_find_engine(runtime, k->log_ids[i]);
        if (h != NULL && q != NULL) {
            queue_engine_queue_changed(h->engine, q, k->log_count);
        } else if (h != NULL && h->read_generation != runtime->generation) {
            h->read_generation = runtime->generation;
            queue_engine_definitions_changed(h->engine);
        }
    }
}

static uint32_t count_logs(const struct metadata *m, const struct queue_meta *q)
{
    return queue_partition_count(m, q) + (q->inbox != NULL);
}

static void compare_queue(void *data, const struct queue_meta *q)
{
    struct queue_runtime *runtime = data;
    const struct metadata *m = runtime_metadata(runtime);
    struct known_queue *k = runtime_find_queue(runtime, q->id);
    if (q->storage == QUEUE_STREAM) /* It has no state. */
        return;
    if (k == NULL) {
        k = memory_zalloc(sizeof *k);
        k->id = q->id;
        HASH_ADD(hh, runtime->queues, id, sizeof k->id, k);
        if (is_own_transient_queue(runtime, q)) {
            k->session_id = q->owner.session_id;
            open_transient_log(runtime, q);
        }
    }
    /* Only an attached queue can gain logs. */
    if (k->log_count > 0 && k->changed == q->changed &&
        (q->storage != QUEUE_ATTACHED || k->log_count == count_logs(m, q)))
        return;
    k->changed = q->changed;
    runtime_metrics_follow_queue(runtime, k, q);
    k->log_count = count_logs(m, q);
    k->log_ids = memory_realloc(k->log_ids, (k->log_count + 1) * sizeof *k->log_ids);
    for (uint32_t i = 0, partitions = queue_partition_count(m, q); i < k->log_count; i++)
        k->log_ids[i] = i < partitions ? queue_log_id(m, q, i) : queue_input_log_id(m, q, 0);
    notify_engines(runtime, k, q);
}

static void remove_queue(struct queue_runtime *runtime, struct known_queue *k)
{
    const struct running_engine *transient = runtime_find_engine(runtime, QUEUE_LOG_TRANSIENT | k->id);
    if (transient != NULL)
        close_transient_log(runtime, transient->log);
    HASH_DEL(runtime->queues, k);
    runtime_metrics_follow_queue(runtime, k, NULL);
    free(k->log_ids);
    free(k);
}

/* Idle leaders have no timer, so they would not notice that they may continue. */
static void compare_role(struct queue_runtime *runtime)
{
    const struct archive_meta *archive = metadata_archive(runtime_metadata(runtime));
    if (archive->role == runtime->role && archive->is_paused == runtime->is_paused)
        return;
    runtime->role = archive->role;
    runtime->is_paused = archive->is_paused;
    for (const struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next)
        queue_engine_definitions_changed(h->engine);
}

static void follow_queue(void *data, uint64_t queue_id)
{
    struct queue_runtime *runtime = data;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), queue_id);
    struct known_queue *k = runtime_find_queue(runtime, queue_id);
    if (q != NULL)
        compare_queue(runtime, q);
    if (q != NULL || k == NULL)
        return;
    uint64_t surprised_session = k->is_ending || k->expects_deletion ? 0 : k->session_id;
    notify_engines(runtime, k, NULL);
    remove_queue(runtime, k);
    if (surprised_session != 0)
        runtime->options.exclusive_queue_lost(runtime->options.data, surprised_session);
}

void queue_runtime_definitions_changed(struct queue_runtime *runtime)
{
    struct known_queue *k, *next;
    if (runtime->cluster == NULL)
        return;
    runtime->generation++;
    const struct change_visitor visitor = {.queue = follow_queue};
    if (!metadata_read_changes(runtime_metadata(runtime), &runtime->change_cursor, visitor, runtime)) {
        metadata_each_queue(runtime_metadata(runtime), compare_queue, runtime);
        HASH_ITER (hh, runtime->queues, k, next)
            follow_queue(runtime, k->id);
    }
    compare_role(runtime);
}

void queue_runtime_end_queue(struct queue_runtime *runtime, uint64_t queue_id)
{
    struct known_queue *k = runtime_find_queue(runtime, queue_id);
    if (k != NULL && k->session_id != 0)
        k->is_ending = true;
}

static void each_of_session(const struct queue_runtime *runtime, uint64_t session_id,
                            void (*each)(void *data, const struct queue_meta *q), void *data)
{
    struct queue_peer self = queue_link_self(runtime->link);
    metadata_each_queue_of_session(runtime_metadata(runtime),
                                   (struct queue_owner){self.node_id, self.boot, session_id}, each, data);
}

static void end_queue(void *runtime, const struct queue_meta *q)
{
    queue_runtime_end_queue(runtime, q->id);
}

void queue_runtime_end_session(struct queue_runtime *runtime, uint64_t session_id)
{
    each_of_session(runtime, session_id, end_queue, runtime);
}

void queue_runtime_expect_deletion(struct queue_runtime *runtime, uint64_t queue_id, bool is_expected)
{
    struct known_queue *k = runtime_find_queue(runtime, queue_id);
    if (k != NULL)
        k->expects_deletion = is_expected;
}

void queue_runtime_note_in_use(struct queue_runtime *runtime, uint64_t queue_id, uint64_t reported_ns)
{
    struct known_queue *k = runtime_find_queue(runtime, queue_id);
    if (k != NULL)
        k->found_in_use_ns = reported_ns;
}

struct stats_visit {
    const struct queue_runtime *runtime;
    void (*each)(void *data, uint64_t queue_id, const struct queue_stats *stats);
    void *data;
};

static void visit_stats(void *data, const struct queue_meta *q)
{
    const struct stats_visit *visit = data;
    const struct running_engine *h = runtime_find_engine(visit->runtime, QUEUE_LOG_TRANSIENT | q->id);
    if (h != NULL)
        queue_engine_each_stats(h->engine, visit->each, visit->data);
}

void queue_runtime_each_of_session(const struct queue_runtime *runtime, uint64_t session_id,
                                   void (*each)(void *data, uint64_t queue_id,
                                                const struct queue_stats *stats),
                                   void *data)
{
    each_of_session(runtime, session_id, visit_stats, &(struct stats_visit){runtime, each, data});
}

void queue_runtime_drain(struct queue_runtime *runtime)
{
    runtime->is_draining = true;
}

/* ---- the engines' services ---- */

static const struct metadata *get_metadata(void *data)
{
    return runtime_metadata(data);
}

/* A stopping node has no queues left, and must not tell their clients that the cluster rejects writes. */
static enum cluster_role get_role(void *data)
{
    const struct queue_runtime *runtime = data;
    return runtime->cluster != NULL ? cluster_role(runtime->cluster) : ROLE_PRIMARY;
}

/* The guard of dead letters needs the ACLs. */
static bool may_route(void *data)
{
    const struct queue_runtime *runtime = data;
    return runtime->cluster != NULL && cluster_may_route(runtime->cluster) &&
           (runtime->services.guard.stops == NULL || cluster_access_ready(runtime->cluster));
}

static struct served_time served_time(void *data)
{
    const struct queue_runtime *runtime = data;
    return runtime->cluster != NULL ? cluster_served_time(runtime->cluster) : (struct served_time){0};
}

/* A replica whose metadata lacks the queue cannot charge its owner. The leader always knows it. */
static void record_event(void *data, const struct stored_event *event, bool leads)
{
    struct queue_runtime *runtime = data;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), event->queue_id);
    if (q != NULL && runtime->spans != NULL)
        span_tracker_apply(runtime->spans, q, event, leads);
    if (q != NULL && message_event_kind_of(event->data, event->size) != MESSAGE_SAMPLED)
        event_store_add(runtime->events, q->charged_to, event);
}

static int64_t trusted_time_ms(void *data)
{
    const struct cluster *c = ((const struct queue_runtime *)data)->cluster;
    return c != NULL && cluster_clock_trusted(c) ? cluster_time_ms(c) : 0;
}

struct queue_visit {
    void (*each)(void *data, const struct queue_meta *q, uint32_t partitions);
    void *data;
    const struct metadata *metadata;
};

static void visit_queue(void *data, const struct queue_meta *q)
{
    const struct queue_visit *visit = data;
    visit->each(visit->data, q, count_logs(visit->metadata, q));
}

static void each_queue(void *data, uint64_t log_id,
                       void (*each)(void *each_data, const struct queue_meta *q, uint32_t partitions),
                       void *each_data)
{
    const struct metadata *m = runtime_metadata(data);
    if (log_id & QUEUE_LOG_TRANSIENT) {
        const struct queue_meta *q = metadata_queue_by_id(m, log_id & ~QUEUE_LOG_TRANSIENT);
        if (q != NULL)
            each(each_data, q, 1);
        return;
    }
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log_id, &partition);
    if (topic != NULL)
        metadata_each_queue_of_topic(m, topic->id, visit_queue, &(struct queue_visit){each, each_data, m});
}

static bool queue_was_deleted(void *data, uint64_t queue_id)
{
    return metadata_queue_was_deleted(runtime_metadata(data), queue_id);
}

static int admit_move(void *data, uint64_t log_id, size_t size)
{
    const struct queue_runtime_options *o = &((struct queue_runtime *)data)->options;
    return o->admit != NULL ? o->admit(o->admit_data, log_id, BATCH_MOVES, size, NULL) : 0;
}

static void declined(void *data, uint64_t queue_id, const char *reason)
{
    const struct queue_runtime_options *o = &((struct queue_runtime *)data)->options;
    if (o->declined != NULL)
        o->declined(o->data, queue_id, reason);
}

static const struct record *notify(void *data, const struct subscription *s, const struct queue_meta *q,
                                   const struct record *letter, bool *has_envelope)
{
    const struct queue_runtime_options *o = &((struct queue_runtime *)data)->options;
    return o->notify != NULL ? o->notify(o->data, s, q, letter, has_envelope) : NULL;
}

static bool hold_yields(void *data, uint64_t log_id, uint64_t queue_id, bool delays_erasure)
{
    const struct queue_runtime_options *o = &((struct queue_runtime *)data)->options;
    return o->hold_yields != NULL && o->hold_yields(o->admit_data, log_id, queue_id, delays_erasure);
}

struct queue_log_leader queue_runtime_leader(const struct queue_runtime *runtime, uint64_t log_id)
{
    int32_t epoch;
    if (runtime->cluster == NULL)
        return (struct queue_log_leader){0};
    if (log_id & QUEUE_LOG_TRANSIENT) {
        const struct queue_meta *q =
            metadata_queue_by_id(runtime_metadata(runtime), log_id & ~QUEUE_LOG_TRANSIENT);
        return (struct queue_log_leader){q != NULL ? q->owner.node_id : 0, 1};
    }
    uint32_t node_id = cluster_leader(runtime->cluster, log_id, &epoch);
    return (struct queue_log_leader){node_id, (uint64_t)epoch};
}

struct message_fate queue_runtime_fate(const struct queue_runtime *runtime, uint64_t log_id,
                                       uint64_t queue_id, const struct record *record)
{
    const struct running_engine *running = runtime_find_engine(runtime, log_id);
    return running != NULL ? queue_engine_fate(running->engine, queue_id, record) : (struct message_fate){0};
}

struct queue_log *queue_runtime_transient_log(const struct queue_runtime *runtime, uint64_t log_id)
{
    const struct running_engine *running =
        log_id & QUEUE_LOG_TRANSIENT ? runtime_find_engine(runtime, log_id) : NULL;
    return running != NULL ? running->log : NULL;
}

static struct queue_log_leader get_leader(void *data, uint64_t log_id)
{
    return queue_runtime_leader(data, log_id);
}

/* This node need not have a replica of the log. */
static bool lacks_space(void *data, uint64_t log_id)
{
    const struct queue_runtime *runtime = data;
    const struct queue_runtime_options *o = &runtime->options;
    const struct partition_meta *partition;
    if (metadata_topic_by_group(runtime_metadata(runtime), log_id, &partition) == NULL)
        return false;

    const struct node_set voters = partition_voters(partition);
    unsigned running = 0, with_space = 0;
    for (unsigned i = 0; i < voters.count; i++) {
        if (voters.ids[i] == o->node_id) {
            running++;
            with_space += o->reserve == NULL || disk_reserve_space(o->reserve) == DISK_SPACE_OK;
        } else if (rpc_peer_is_up(o->rpc, voters.ids[i])) {
            running++;
            with_space += rpc_peer_status(o->rpc, voters.ids[i]).disk_space == DISK_SPACE_OK;
        }
    }
    return 2 * running > voters.count && 2 * with_space <= voters.count;
}

static bool is_current(void *data, struct queue_peer process)
{
    const struct rpc *rpc = ((struct queue_runtime *)data)->options.rpc;
    return process.boot == rpc_session(rpc) || process.boot == rpc_peer_session(rpc, process.node_id);
}

static bool has_ended(void *data, struct queue_peer process)
{
    return rpc_session_has_ended(((struct queue_runtime *)data)->options.rpc, process.node_id, process.boot);
}

static size_t backlog_bytes(void *data, uint32_t node_id)
{
    return queue_link_backlog_bytes(((struct queue_runtime *)data)->link, node_id);
}

static void send_frame(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                       const struct slice *payload, unsigned payload_count)
{
    queue_link_send(((struct queue_runtime *)data)->link, to, frame, payload, payload_count);
}

static void create_dead_letter_queue(void *data, uint64_t queue_id)
{
    runtime_request(data, REQUEST_DEAD_LETTER_QUEUE, queue_id);
}

static void create_keeper(void *data, uint64_t queue_id)
{
    runtime_request(data, REQUEST_KEEPER, queue_id);
}

static void create_inbox(void *data, uint64_t queue_id)
{
    runtime_request(data, REQUEST_INBOX, queue_id);
}

static void trip_breaker(void *data, uint64_t queue_id)
{
    runtime_request(data, REQUEST_BREAKER, queue_id);
}

static bool is_ending(void *data, uint64_t queue_id)
{
    const struct queue_runtime *runtime = data;
    const struct known_queue *k = runtime_find_queue(runtime, queue_id);
    return k != NULL &&
           (k->is_ending ||
            (runtime->is_draining && runtime_find_engine(runtime, QUEUE_LOG_TRANSIENT | queue_id) != NULL));
}

static void delete_unused(void *data, uint64_t queue_id, uint64_t cause_version)
{
    struct queue_runtime *runtime = data;
    queue_runtime_end_queue(runtime, queue_id); /* An exclusive queue has one log, so its end is certain. */
    runtime->options.queue_unused(runtime->options.data, queue_id, cause_version);
}

static uint64_t found_in_use_ns(void *data, uint64_t queue_id)
{
    const struct known_queue *k = runtime_find_queue(data, queue_id);
    return k != NULL ? k->found_in_use_ns : 0;
}

/* ---- frames and peers ---- */

/* Responds to a request for a log whose replica on this node is not ready yet, or is gone. */
static void reject(struct queue_runtime *runtime, struct queue_peer from, const Flotilla__QueueFrame *request)
{
    Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
    Flotilla__QueueFrame frame = *request;
    if (request->request_id == 0)
        return;
    result.error = queue_was_deleted(runtime, request->queue_id) ? ERR_UNKNOWN_QUEUE : ERR_NOT_LEADER;
    /* As at the fence before the deletion, this error tells the sender that the attempt had no effect. */
    if (request->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND && result.error == ERR_NOT_LEADER &&
        metadata_queue_log_was_deleted(runtime_metadata(runtime), request->log_id))
        result.error = ERR_OVERLOADED;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_RESULT;
    frame.result = &result;
    queue_link_send(runtime->link, from, &frame, NULL, 0);
}

static void note_attached(void *found, const struct queue_meta *q)
{
    *(bool *)found |= q->storage == QUEUE_ATTACHED;
}

/* Returns true if a node can know a queue of this log without knowing the log. Only an attached queue gains
 * logs, and it has had its topic's first partition from the start. */
static bool may_be_added_log(const struct metadata *m, uint64_t log_id)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log_id, &partition);
    bool found = false;
    if (topic != NULL && (topic->queue_id != 0 || partition->index > 0))
        metadata_each_queue_of_topic(m, topic->id, note_attached, &found);
    return found;
}

bool queue_runtime_takes_messages(struct queue_runtime *runtime, uint64_t log_id)
{
    struct running_engine *h = runtime_find_engine(runtime, log_id);
    if (h == NULL || h->takes_messages)
        return true;
    /* A log with a message has passed this check, possibly on another node. */
    h->takes_messages = !may_be_added_log(runtime_metadata(runtime), log_id) ||
                        h->log->ops->high_watermark(h->log) > 0 ||
                        cluster_definitions_are_complete(runtime->cluster);
    if (!h->takes_messages)
        runtime_request(runtime, REQUEST_LOG_COMPLETION, log_id);
    return h->takes_messages;
}

static void on_frame(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *payload)
{
    const struct running_engine *h = runtime_find_engine(data, frame->log_id);
    const bool adds = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND ||
                      frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    if (h != NULL && (!adds || queue_runtime_takes_messages(data, frame->log_id)))
        queue_engine_receive(h->engine, from, frame, payload);
    else
        reject(data, from, frame);
}

static void on_reset(void *data, uint32_t node_id)
{
    const struct queue_runtime *runtime = data;
    for (const struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next)
        queue_engine_link_reset(h->engine, node_id);
}

static void on_process_ended(void *data, uint32_t node_id)
{
    const struct queue_runtime *runtime = data;
    for (const struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next)
        queue_engine_node_died(h->engine, node_id);
}

/* ---- lifecycle ---- */

struct queue_runtime *queue_runtime_create(const struct queue_runtime_options *options)
{
    struct queue_runtime *runtime = memory_zalloc(sizeof *runtime);
    runtime->options = *options;
    runtime->no_metadata = metadata_create();
    snprintf(runtime->transient_directory, sizeof runtime->transient_directory, "%s/transient",
             options->data_dir);
    runtime->transient_budget = (struct memory_log_budget){.env = options->env,
                                                           .logger = options->logger,
                                                           .reserve = options->reserve,
                                                           .directory = runtime->transient_directory,
                                                           .limit_bytes = options->transient_bytes,
                                                           .admit = options->admit,
                                                           .admit_data = options->admit_data};
    memory_log_budget_init(&runtime->transient_budget);
    const size_t cache_bytes =
        env_threshold(options->env, THRESHOLD_SIDE_RUN, options->cache_bytes, 64 * 1024);
    (void)limit_configure(options->env, LIMIT_TRANSIT_BYTES, options->cache_bytes);
    runtime->services = (struct queue_engine_runtime){
        .data = runtime,
        .logger = options->logger,
        .records = record_budget_create(cache_bytes),
        .compiler = options->compiler,
        .transit = &runtime->transit,
        .ranges = &runtime->ranges,
        .duplicates = &runtime->metrics.duplicates,
        .relocation = RELOCATION_LIMITS_DEFAULT,
        .transaction_max_timeout_ms = options->transaction_max_timeout_ms,
        .guard = options->guard,
        .metadata = get_metadata,
        .role = get_role,
        .may_route = may_route,
        .has_caught_up = runtime_has_caught_up,
        .may_read_schema = runtime_may_read_schema,
        .undecodable = runtime_report_undecodable,
        .served_time = served_time,
        .each_queue = each_queue,
        .queue_was_deleted = queue_was_deleted,
        .leader = get_leader,
        .lacks_space = lacks_space,
        .has_ended = has_ended,
        .is_current = is_current,
        .admit_move = admit_move,
        .declined = declined,
        .notify = notify,
        .hold_yields = hold_yields,
        .backlog_bytes = backlog_bytes,
        .send = send_frame,
        .create_dead_letter_queue = create_dead_letter_queue,
        .create_keeper = create_keeper,
        .create_inbox = create_inbox,
        .trip_breaker = trip_breaker,
        .lift_fence = runtime_lift_fence,
        .delete_unused = delete_unused,
        .found_in_use_ns = found_in_use_ns,
        .is_ending = is_ending,
        .record_event = options->history_bytes > 0 || options->exporter != NULL ? record_event : NULL,
        .exports_spans = options->exporter != NULL,
        .stats_changed = runtime_metrics_note_activity,
        .removed = runtime_report_removed};
    runtime->events = event_store_open(&(struct event_store_options){
        options->env, options->metrics, options->reserve, options->data_dir, options->history_bytes,
        (int64_t)options->history_ms, trusted_time_ms, runtime});
    runtime->spans = options->exporter != NULL ? span_tracker_create(options->exporter) : NULL;
    runtime->link = queue_link_create(options->env, options->metrics, options->rpc, options->node_id);
    runtime->receiver = (struct queue_link_receiver){.data = runtime, .frame = on_frame, .reset = on_reset};
    queue_link_set_receiver(runtime->link, QUEUE_LINK_ENGINES, &runtime->receiver);
    runtime->observer = (struct rpc_observer){
        .data = runtime, .peer_dead = on_process_ended, .peer_restarted = on_process_ended};
    rpc_add_observer(options->rpc, &runtime->observer);
    runtime->log_owner =
        (struct partition_log_owner){.opened = add_engine, .closed = remove_engine, .data = runtime};
    runtime->log_owner.indexes =
        stream_indexes_create(options->env, options->logger, options->metrics, options->index_bytes,
                              options->republish, options->republish_data);
    partition_logs_register(options->broker, &runtime->log_owner);
    runtime_metrics_start(runtime);
    return runtime;
}

void queue_runtime_set_cluster(struct queue_runtime *runtime, struct cluster *cluster)
{
    runtime->cluster = cluster;
    queue_runtime_definitions_changed(runtime);
}

void queue_runtime_stop(struct queue_runtime *runtime)
{
    queue_link_stop(runtime->link);
    rpc_remove_observer(&runtime->observer);
    while (runtime->queues != NULL)
        remove_queue(runtime, runtime->queues);
    runtime->cluster = NULL;
    runtime_requests_stop(runtime);
    runtime_metrics_stop(runtime);
}

void queue_runtime_close(struct queue_runtime *runtime, void (*closed)(void *data), void *data)
{
    event_store_close(runtime->events, closed, data);
}

void queue_runtime_destroy(struct queue_runtime *runtime)
{
    ASSERT(runtime->engines == NULL && runtime->requests == NULL);
    stream_indexes_destroy(runtime->log_owner.indexes);
    if (runtime->spans != NULL)
        span_tracker_destroy(runtime->spans);
    queue_link_destroy(runtime->link);
    record_budget_destroy(runtime->services.records);
    metadata_destroy(runtime->no_metadata);
    free(runtime);
}

struct event_store *queue_runtime_events(struct queue_runtime *runtime)
{
    return runtime->events;
}

struct queue_link *queue_runtime_link(struct queue_runtime *runtime)
{
    return runtime->link;
}
