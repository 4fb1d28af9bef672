/* Wraps the listener and the operations of each queue log, and the frames of each queue runtime. */
#include "tests/sim/queues/taps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/controller/controller.h"
#include "node/cluster/controller/replica_counts.h"
#include "node/cluster/metadata/changes.h"
#include "node/env/thresholds.h"
#include "node/queue/engine_probe.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/served_queue.h"
#include "node/queue/runtime_internal.h"
#include "node/queue/table/state_entry.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/level_checks.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { DIGEST_INTERVAL = 8 /* In entries. A difference stays in the state, so a later digest shows it. */ };

struct runtime_tap {
    struct queue_verifier *verifier;
    struct sim_node *node;
    struct queue_runtime *runtime;
    struct queue_engine_runtime services; /* The runtime's own. */
    struct queue_link_receiver receiver;  /* The runtime's own. */
    uint64_t checked_version;
};

struct log_tap {
    struct queue_log_ops ops;
    struct runtime_tap *runtime;
    struct log_model *model;
    struct queue_log *log;
    struct queue_engine *engine;
    const struct queue_log_ops *log_ops;
    const struct queue_log_listener *listener;
    uint64_t term; /* The term in which the replica leads, or 0. */
};

static bool is_checking(const struct log_tap *t)
{
    return !t->runtime->verifier->is_stopped;
}

static bool is_newest_leader(const struct log_tap *t)
{
    return is_checking(t) && t->term != 0 && t->term == t->model->term;
}

static void read_definitions(const struct runtime_tap *h)
{
    if (h->runtime->cluster != NULL)
        catalog_read_node(&h->verifier->catalog, h->node);
}

/* ---- replicas ---- */

static void compare_with_other_replicas(const struct log_tap *t, uint64_t index)
{
    struct bytes state = {0}, *all = &t->model->digests;
    t->listener->snapshot(t->engine, &state);
    uint32_t digest = crc32c(0, state.data, state.size) | 1, unknown = 0;
    bytes_close(&state);
    while (all->size <= index / DIGEST_INTERVAL * sizeof(digest))
        bytes_append(all, &unknown, sizeof(unknown));
    uint32_t *first = (uint32_t *)all->data + index / DIGEST_INTERVAL;
    if (*first != unknown && *first != digest)
        VERIFIER_FAIL(t->runtime->verifier, "log %s: node %u has a different queue state at index %" PRIu64,
                      t->model->name, t->runtime->node->id, index);
    verifier_count(t->runtime->verifier, "queue_states_compared", *first != unknown);
    *first = digest;
}

static uint32_t table_digest(const struct log_tap *t)
{
    return queue_table_digest(queue_engine_probe(t->engine).committed);
}

/* Checks the ready messages of a queue with `count-backlog`, as far as its leader has counted them. */
static void compare_backlog(const struct log_tap *t, const struct served_queue *served)
{
    struct queue_model *q = replay_queue(t->model, served->id);
    int64_t end = limits_counted_end(served);
    if (q == NULL || !served->settings.counts_backlog || (t->log->has_holes && !t->log->is_private) ||
        end > replay_end(t->model))
        return;
    const struct backlog_count *stored = &served->state->backlog;
    uint64_t ready = served->state->open.messages_in[MESSAGE_READY];
    int64_t below_stored = 0;
    for (int64_t offset = queue_state_lowest_cursor(served->state); offset < end;
         offset = replay_next(q->log, offset)) {
        /* Until a cursor reaches a record, it counts by its own due time, also under RULE_REAPPLIES_DELAY. */
        bool is_ready = replay_is_unsettled(q, offset) && replay_copy(q, offset)->fate == FATE_BACKLOG &&
                        replay_record(q->log, offset)->facts.due_ms == 0;
        ready += is_ready;
        below_stored += is_ready && offset < stored->end;
    }
    if (stored->end <= end && stored->messages != below_stored)
        replay_fail(q, stored->end, "follows %" PRId64 " messages, but the stored count is %" PRId64,
                    below_stored, stored->messages);
    verifier_count(t->runtime->verifier, "queue_backlogs_compared", ready > 0);
    if (limits_counted_ready(served) != ready)
        replay_fail(q, end, "follows %" PRIu64 " ready messages, but the leader counts %" PRIu64, ready,
                    limits_counted_ready(served));
}

static void compare_plan(const struct log_tap *t)
{
    struct queue_engine_probe probe = queue_engine_probe(t->engine);
    if (probe.ahead == NULL || !probe.is_at_rest)
        return;
    verifier_count(t->runtime->verifier, "queue_plans_compared", 1);
    if (queue_table_digest(probe.ahead) != queue_table_digest(probe.committed))
        VERIFIER_FAIL(t->runtime->verifier,
                      "log %s: the plan of node %u differs from the committed state at rest", t->model->name,
                      t->runtime->node->id);
    if (probe.applied_index == t->model->index)
        for (size_t i = 0; i < probe.served->count; i++)
            compare_backlog(t, probe.served->items[i]);
}

static void after_apply(const struct log_tap *t, uint64_t index)
{
    if (!is_checking(t) || index % DIGEST_INTERVAL != 0)
        return;
    compare_with_other_replicas(t, index);
    compare_plan(t);
}

/* ---- the listener. The model comes first, because the engine sends deliveries while it applies. ---- */

static int on_batch_applied(void *data, uint64_t index, const struct batch_header *header,
                            const struct slice *batch)
{
    const struct log_tap *t = data;
    read_definitions(t->runtime);
    if (is_checking(t))
        replay_apply_batch(t->model, index, batch);
    int status = t->listener->batch_applied(t->engine, index, header, batch);
    after_apply(t, index);
    return status;
}

static int on_state_applied(void *data, uint64_t index, const void *entry, size_t size)
{
    const struct log_tap *t = data;
    if (is_checking(t))
        replay_apply_state(t->model, index, entry, size);
    level_checks_state_entry(t->runtime->node, t->runtime->verifier->history, entry, size);
    struct state_entry decoded;
    bool is_tied = state_entry_decode(entry, size, &decoded) == 0 && decoded.is_tied;
    uint32_t before = is_tied ? table_digest(t) : 0;
    int status = t->listener->state_applied(t->engine, index, entry, size);
    /* An election rarely separates a tied entry from its batch, so the model alone would seldom notice. */
    if (is_tied && table_digest(t) != before)
        VERIFIER_FAIL(t->runtime->verifier,
                      "log %s: node %u applies the tied entry at index %" PRIu64 " before its batch",
                      t->model->name, t->runtime->node->id, index);
    if (status != 0 && is_checking(t))
        VERIFIER_FAIL(t->runtime->verifier, "log %s: node %u rejects the state entry at index %" PRIu64,
                      t->model->name, t->runtime->node->id, index);
    after_apply(t, index);
    return status;
}

static void on_snapshot(void *data, struct bytes *out)
{
    const struct log_tap *t = data;
    t->listener->snapshot(t->engine, out);
}

static int on_restore(void *data, const void *state, size_t size)
{
    const struct log_tap *t = data;
    int status = t->listener->restore(t->engine, state, size);
    if (status != 0)
        VERIFIER_FAIL(t->runtime->verifier, "log %s: node %u rejects a snapshot", t->model->name,
                      t->runtime->node->id);
    verifier_count(t->runtime->verifier, "queue_snapshots_restored", size > 0);
    return status;
}

static int64_t on_held_offset(void *data, int64_t overdue_offset)
{
    const struct log_tap *t = data;
    return t->listener->held_offset(t->engine, overdue_offset);
}

static int64_t on_settled_end(void *data)
{
    const struct log_tap *t = data;
    return t->listener->settled_end(t->engine);
}

static void on_release_below(void *data, int64_t offset)
{
    const struct log_tap *t = data;
    t->listener->release_below(t->engine, offset);
}

static void on_compacted(void *data)
{
    const struct log_tap *t = data;
    t->listener->compacted(t->engine);
}

static bool on_is_held(void *data, int64_t first, int64_t end)
{
    const struct log_tap *t = data;
    return t->listener->is_held(t->engine, first, end);
}

static void on_leading(void *data, bool leads, uint64_t term)
{
    struct log_tap *t = data;
    t->term = leads ? term : 0;
    if (leads && term > t->model->term) {
        t->model->term = term;
        times_reset_bounds(t->model);
        holders_model_detach(&t->model->holders, t->runtime->verifier, 0);
    }
    t->listener->leading(t->engine, leads, term);
    if (is_checking(t))
        compare_plan(t);
}

static int on_admit(void *data, struct produce_req *req, const struct batch_header *header,
                    const struct slice *batch)
{
    const struct log_tap *t = data;
    t->ops.time_ms(t->log); /* The table of recent ids expires by this time. */
    return t->listener->admit(t->engine, req, header, batch);
}

static int on_admit_key(void *data, struct produce_req *req, const struct batch_header *header,
                        const struct slice *batch)
{
    const struct log_tap *t = data;
    return t->listener->admit_key(t->engine, req, header, batch);
}

static void on_add_kept(void *data, struct kept_entries *kept)
{
    const struct log_tap *t = data;
    t->listener->add_kept(t->engine, kept);
}

static const struct bytes *on_tied_entry(void *data)
{
    const struct log_tap *t = data;
    return t->listener->tied_entry(t->engine);
}

static void on_batch_proposed(void *data, const struct batch_header *header, const struct slice *batch)
{
    const struct log_tap *t = data;
    t->listener->batch_proposed(t->engine, header, batch);
}

static int on_before_marker(void *data, const struct marker *marker)
{
    const struct log_tap *t = data;
    return t->listener->before_marker(t->engine, marker);
}

static void on_plan(void *data)
{
    const struct log_tap *t = data;
    t->listener->plan(t->engine);
}

static void on_removing(void *data, int64_t first, int64_t end)
{
    const struct log_tap *t = data;
    t->listener->removing(t->engine, first, end);
}

static void on_retention_changed(void *data)
{
    const struct log_tap *t = data;
    t->listener->retention_changed(t->engine);
}

static const struct queue_log_listener listener = {
    .removing = on_removing,
    .retention_changed = on_retention_changed,
    .batch_applied = on_batch_applied,
    .state_applied = on_state_applied,
    .snapshot = on_snapshot,
    .restore = on_restore,
    .held_offset = on_held_offset,
    .settled_end = on_settled_end,
    .release_below = on_release_below,
    .compacted = on_compacted,
    .is_held = on_is_held,
    .leading = on_leading,
    .admit = on_admit,
    .admit_key = on_admit_key,
    .add_kept = on_add_kept,
    .tied_entry = on_tied_entry,
    .before_marker = on_before_marker,
    .batch_proposed = on_batch_proposed,
    .plan = on_plan,
};

/* ---- the log's operations ---- */

static int op_propose(struct queue_log *log, const void *entry, size_t size)
{
    const struct log_tap *t = log->listener_data;
    read_definitions(t->runtime);
    int status = t->log_ops->propose(log, entry, size);
    if (status == 0 && is_newest_leader(t))
        deliveries_proposed(t->model, t->term, env_now_ns(log->env), entry, size);
    return status;
}

static int64_t op_start_offset(const struct queue_log *log)
{
    const struct log_tap *t = log->listener_data;
    int64_t offset = t->log_ops->start_offset(log);
    if (is_checking(t))
        replay_check_start(t->model, offset);
    return offset;
}

static int64_t op_time_ms(const struct queue_log *log)
{
    const struct log_tap *t = log->listener_data;
    int64_t now_ms = t->log_ops->time_ms(log);
    replay_note_clock(t->model, now_ms, t->log_ops->timestamp_of(log, now_ms));
    if (is_newest_leader(t))
        times_widen(&t->model->since_rest, now_ms);
    return now_ms;
}

static int64_t op_time_of(const struct queue_log *log, int64_t timestamp_ms)
{
    const struct log_tap *t = log->listener_data;
    const int64_t time_ms = t->log_ops->time_of(log, timestamp_ms);
    if (is_newest_leader(t))
        times_widen(&t->model->shifts, time_ms - timestamp_ms);
    return time_ms;
}

/* ---- frames ---- */

static struct log_tap *tap_of(const struct running_engine *e)
{
    return e != NULL && e->log->listener == &listener ? e->log->listener_data : NULL;
}

/* Gives some workers the options that the native client lacks. */
static void add_options(const Flotilla__QueueFrame *frame)
{
    frame->attach->ignores_delays |= frame->attach->is_failover && frame->holder % 3 != 0;
    if (frame->queue_id % 3 == 0)
        frame->attach->priority = (int32_t)(frame->holder % 5 % 3) - 1;
}

static void on_frame(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *payload)
{
    const struct runtime_tap *h = ((struct queue_runtime *)data)->probe.data;
    const struct log_tap *t = tap_of(runtime_find_engine(h->runtime, frame->log_id));
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_ATTACH && t != NULL &&
        catalog_find(&h->verifier->catalog, frame->queue_id) != NULL) /* A trial chooses its own options. */
        add_options(frame);
    if (t != NULL && is_newest_leader(t) && frame->term == t->term && frame->holder != 0) {
        holders_model_request(&t->model->holders, from, frame);
        if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_SETTLE)
            deliveries_settling(t->model, frame->queue_id, frame->settle->settlements,
                                frame->settle->n_settlements);
    }
    h->receiver.frame(data, from, frame, payload);
}

static void on_reset(void *data, uint32_t node_id)
{
    const struct runtime_tap *h = ((struct queue_runtime *)data)->probe.data;
    for (const struct running_engine *e = h->runtime->engines; e != NULL; e = e->hh.next)
        if (tap_of(e) != NULL && is_newest_leader(tap_of(e)))
            holders_model_detach(&tap_of(e)->model->holders, h->verifier, node_id);
    h->receiver.reset(data, node_id);
}

static void check_stats(const struct log_tap *t, const Flotilla__QueueFrame *frame)
{
    if (t == NULL || !is_newest_leader(t) || frame->term != t->term)
        return;
    struct queue_model *q = replay_queue(t->model, frame->queue_id);
    if (q != NULL)
        totals_check_published(q, frame->result->stats);
}

static void send_frame(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                       const struct slice *payload, unsigned payload_count)
{
    const struct runtime_tap *h = ((struct queue_runtime *)data)->probe.data;
    const struct log_tap *t =
        frame->holder != 0 ? tap_of(runtime_find_engine(h->runtime, frame->log_id)) : NULL;
    if (t != NULL && is_newest_leader(t) && frame->term == t->term)
        holders_model_response(&t->model->holders, h->verifier, to, frame);
    if (t != NULL && is_checking(t) && frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DELIVER)
        deliveries_sent(t->model, frame);
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_RESULT && frame->result->error == 0 &&
        frame->result->stats != NULL)
        check_stats(tap_of(runtime_find_engine(h->runtime, frame->log_id)), frame);
    h->services.send(data, to, frame, payload, payload_count);
}

/* ---- installing ---- */

static struct log_model *model_of(struct queue_verifier *v, const struct queue_log *log)
{
    char retained[16];
    struct log_model *m = replay_find(v, log->id);
    if (m != NULL)
        return m;
    history_topic_name(HISTORY_RETAINED, retained);
    m = memory_alloc(sizeof(*m));
    *m = (struct log_model){.verifier = v,
                            .id = log->id,
                            .partition = log->partition,
                            .is_private = log->is_private,
                            .has_size_limit = strncmp(log->name, retained, strlen(retained)) == 0,
                            .open_limit = env_threshold(log->env, THRESHOLD_OPEN_MESSAGES, UINT32_MAX,
                                                        open_messages_limit(log->env))};
    snprintf(m->name, sizeof(m->name), "%s", log->name);
    if (log->has_gaps)
        replay_begin_at(m, log->ops->start_offset(log));
    replay_add(v, m);
    return m;
}

static bool is_ignored(const struct runtime_tap *h, const struct queue_log *log)
{
    const struct metadata *m = cluster_metadata(h->node->node->cluster);
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log->id, &partition);
    const struct queue_meta *q = topic != NULL ? metadata_queue_by_id(m, topic->queue_id) : NULL;
    return q != NULL && catalog_ignores(q->name);
}

static void tap_engine(void *data, struct running_engine *e)
{
    struct runtime_tap *h = data;
    struct queue_log *log = e->log;
    /* The other topics have no queues, and some have a single replica that a fault may wipe. */
    bool may_have_queues =
        strncmp(log->name, "topic", strlen("topic")) == 0 && log->name[strlen("topic")] != '-';
    if (log->is_private ? is_ignored(h, log) : !may_have_queues)
        return;
    struct log_tap *t = memory_alloc(sizeof(*t));
    *t = (struct log_tap){*log->ops,     h, model_of(h->verifier, log), log, e->engine, log->ops,
                          log->listener, 0};
    t->ops.propose = op_propose;
    t->ops.start_offset = op_start_offset;
    t->ops.time_ms = op_time_ms;
    t->ops.time_of = op_time_of;
    log->ops = &t->ops;
    log->listener = &listener;
    log->listener_data = t;
}

void taps_install(struct queue_verifier *v, struct sim_node *n)
{
    struct queue_runtime *runtime = n->node->service.queue_runtime;
    struct runtime_tap *h = memory_alloc(sizeof(*h));
    *h = (struct runtime_tap){v, n, runtime, runtime->services, runtime->receiver, 0};
    runtime->probe.data = h;
    runtime->probe.engine_added = tap_engine;
    runtime->services.relocation =
        (struct relocation_limits){.min_bytes = 512, .wait_ms = 50}; /* To fit a short run. */
    runtime->services.send = send_frame;
    runtime->receiver.frame = on_frame;
    runtime->receiver.reset = on_reset;
    for (struct running_engine *e = runtime->engines; e != NULL; e = e->hh.next)
        tap_engine(h, e);
    read_definitions(h);
}

/* The log does not show at which offset a leader will have caught up. */
static void note_rest(const struct log_tap *t)
{
    const struct sorted_set *all = queue_engine_probe(t->engine).served;
    t->model->rest_ns = verifier_now_ns(t->runtime->verifier);
    for (size_t i = 0; all != NULL && i < all->count; i++) {
        const struct served_queue *served = all->items[i];
        struct queue_model *q = served->replay.is_active ? replay_queue(t->model, served->id) : NULL;
        if (q != NULL && q->pace.term != t->term)
            q->pace = (struct pace_model){.term = t->term, .end = served->replay.end};
    }
}

static void check_known_queue(void *data, const struct queue_meta *q)
{
    const struct runtime_tap *h = data;
    const struct known_queue *k = runtime_find_queue(h->runtime, q->id);
    if (q->storage != QUEUE_STREAM && (k == NULL || k->changed != q->changed))
        VERIFIER_FAIL(h->verifier, "node %u has missed a change of queue %s", h->node->id, q->name);
}

struct recount {
    uint32_t node_id;
    size_t replicas;
};

static void recount_topic(void *data, const struct topic_meta *topic)
{
    struct recount *r = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct node_set target = partition_target(&topic->partitions[i]);
        r->replicas += node_set_has(&target, r->node_id);
    }
}

/* Compares what the node has derived from the list of changes with a pass over the metadata. */
static void check_changes(struct runtime_tap *h)
{
    const struct metadata *m = runtime_metadata(h->runtime);
    const struct cluster *c = h->runtime->cluster;
    uint64_t cursor = 0;
    metadata_read_changes(m, &cursor, (struct change_visitor){0}, NULL);
    if (c == NULL || cursor != h->runtime->change_cursor || h->checked_version == metadata_version(m))
        return;
    h->checked_version = metadata_version(m);
    metadata_each_queue(m, check_known_queue, h);
    for (const struct known_queue *k = h->runtime->queues; k != NULL; k = k->hh.next)
        if (metadata_queue_by_id(m, k->id) == NULL)
            VERIFIER_FAIL(h->verifier, "node %u has missed the deletion of a queue", h->node->id);
    struct recount r = {.node_id = c->self.id};
    metadata_each_stored_topic(m, recount_topic, &r);
    replica_counts_update(controller_state_of(c)->replica_counts, m);
    if (replica_counts_of_node(controller_state_of(c)->replica_counts, r.node_id).replicas != r.replicas)
        VERIFIER_FAIL(h->verifier, "node %u miscounts its %zu replicas", r.node_id, r.replicas);
}

static void compare_times(const struct log_tap *t)
{
    for (size_t i = 0; i < t->model->queues.count; i++) {
        struct queue_model *q = t->model->queues.items[i];
        times_check(q, queue_engine_timings(t->engine, q->definition->id));
    }
    times_reset_bounds(t->model);
}

void taps_check_node(const struct sim_node *n)
{
    if (n->node->service.queue_runtime->probe.data != NULL)
        check_changes(n->node->service.queue_runtime->probe.data);
    for (const struct running_engine *e = n->node->service.queue_runtime->engines; e != NULL;
         e = e->hh.next) {
        const struct log_tap *t = tap_of(e);
        if (t == NULL || t->term == 0)
            continue;
        op_start_offset(t->log);
        op_time_ms(t->log);
        if (is_newest_leader(t) && queue_engine_probe(t->engine).is_at_rest) {
            note_rest(t);
            compare_times(t);
        }
    }
}
