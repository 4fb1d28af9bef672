#include "node/queue/engine.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/env/sabotage.h"
#include "node/partition/transactions.h"
#include "node/queue/engine_internal.h"
#include "node/queue/engine_probe.h"
#include "node/queue/history/event.h"
#include "node/queue/leader/fence.h"
#include "node/queue/leader/rate.h"
#include "node/queue/leader/relocation.h"
#include "node/queue/leader/timings.h"
#include "node/queue/log/time_search.h"
#include "node/queue/stream/stream_index.h"
#include "node/queue/table/state_entry.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* A router's request to prepare acknowledgements, while the coordinator adds the log to the transaction. */
struct preparation {
    struct transaction_join_req join;
    struct list node;
    struct queue_engine *engine; /* NULL after the engine was destroyed. */
    struct recipient from;
    Flotilla__QueuePrepare *request;
};

/* ---- the mover's calls ---- */

static struct leader *leader_of(void *engine)
{
    return ((struct queue_engine *)engine)->leader;
}

static bool next_departure(void *data, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    return leader_next_departure(leader_of(data), queue_id, offset, departure);
}

static bool find_departure(void *data, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    return leader_find_departure(leader_of(data), queue_id, offset, departure);
}

static void mark_waiting(void *data, uint64_t queue_id, int64_t offset)
{
    leader_mark_waiting(leader_of(data), queue_id, offset);
}

static void finish_move(void *data, uint64_t queue_id, int64_t offset, enum move_result result)
{
    leader_finish_move(leader_of(data), queue_id, offset, result);
}

static void record_move(void *data, const void *operations, size_t size)
{
    leader_record_move(leader_of(data), operations, size);
}

static int32_t count_fitting(void *data, const struct batch_header *header, const struct slice *batch,
                             bool breaks_cycle)
{
    return leader_count_fitting(leader_of(data), header, batch, breaks_cycle);
}

static bool awaits_moves(void *data)
{
    return leader_awaits_moves(leader_of(data));
}

static int record_tied(void *data, const void *operations, size_t size, const struct slice *batch)
{
    struct stream_index *index = ((struct queue_engine *)data)->replica.log->index;
    int status = index != NULL ? stream_index_admit_move(index, batch) : 0;
    return status != 0 ? status : leader_record_tied(leader_of(data), operations, size, batch);
}

static int reopen(void *data, uint64_t queue_id, int64_t offset, const struct record *letter,
                  bool only_checks)
{
    return leader_reopen(leader_of(data), queue_id, offset, letter, only_checks);
}

void engine_wake(void *data)
{
    if (leader_of(data) != NULL)
        leader_wake(leader_of(data));
}

static struct mover *mover_of(struct queue_engine *e)
{
    struct queue_replica *r = &e->replica;
    if (r->mover == NULL)
        r->mover = mover_create(r->log, r->runtime,
                                &(struct mover_engine){e, next_departure, find_departure, mark_waiting,
                                                       finish_move, record_move, count_fitting, awaits_moves,
                                                       record_tied, reopen, engine_wake});
    return r->mover;
}

/* ---- the side index ---- */

static void destroy_index(struct queue_replica *r)
{
    if (r->index != NULL)
        side_index_destroy(r->index);
    r->index = NULL;
}

/* Runs as a task, because the index reads the log, which a listener may not do while it applies an entry. */
static void update_index(struct env_task *task)
{
    struct queue_engine *e = container_of(task, struct queue_engine, index_task);
    struct queue_replica *r = &e->replica;
    int64_t start = INT64_MAX;
    for (size_t i = 0; i < r->committed.queues.count; i++) {
        const struct queue_state *q = r->committed.queues.items[i];
        if ((q->flags & QUEUE_UNINDEXED) == 0 && queue_state_backlog_offset(q) < start)
            start = queue_state_backlog_offset(q);
    }
    if (start == INT64_MAX) {
        destroy_index(r);
        return;
    }
    int64_t log_start = r->log->ops->start_offset(r->log);
    start = start > log_start ? start : log_start;
    if (r->index == NULL || start < r->index_start)
        engine_wake(e);
    if (r->index == NULL)
        r->index = side_index_create(r->log, r->runtime->logger, start, engine_wake, e);
    else
        side_index_set_start(r->index, start);
    r->index_start = start;
}

/* ---- duplicate detection ---- */

#define FOR_EACH_DEDUP(d, e)                                                                                 \
    for (struct dedup *const *d = (e)->dedup; d < (e)->dedup + ID_KINDS; d++)                                \
        if (*d != NULL)

static_assert((int)ID_KINDS == SNAPSHOT_ID_KINDS, "the snapshot has a section for each kind of id");

static int restore_ids(struct queue_engine *e, const struct engine_snapshot *s)
{
    for (enum id_kind kind = 0; kind < ID_KINDS; kind++)
        if ((s->ids[kind].size > 0 || e->dedup[kind] != NULL) &&
            dedup_restore(engine_dedup(e, kind), s->ids[kind].data, s->ids[kind].size) != 0)
            return ERR_CORRUPT;
    return 0;
}

static void on_add_kept(void *data, struct kept_entries *kept)
{
    FOR_EACH_DEDUP (d, (struct queue_engine *)data)
        dedup_add_kept(*d, kept);
}

/* ---- the replicated state ---- */

static void count_ranges(struct queue_replica *r)
{
    ASSERT(*r->runtime->ranges >= r->counted_ranges);
    *r->runtime->ranges -= r->counted_ranges;
    r->counted_ranges = queue_table_ranges(&r->committed);
    *r->runtime->ranges += r->counted_ranges;
}

struct entry_walk {
    struct queue_engine *engine;
    uint64_t events;
};

static void on_operation(void *data, const struct operation *op)
{
    struct entry_walk *walk = data;
    struct queue_engine *e = walk->engine;
    const struct queue_engine_runtime *runtime = e->replica.runtime;
    if (op->type == OPERATION_DROP)
        mover_queue_dropped(mover_of(e), op->queue_id);
    else if (runtime->record_event != NULL)
        runtime->record_event(runtime->data,
                              &(struct stored_event){e->replica.log->id, op->queue_id, e->applied_index,
                                                     walk->events++, op->event.data, op->event.size},
                              e->leads);
}

static int execute_entry(struct queue_engine *e, const struct state_entry *entry)
{
    struct queue_replica *r = &e->replica;
    int status = queue_table_apply(&r->committed, entry->table_operations, entry->table_size, on_operation,
                                   &(struct entry_walk){.engine = e});
    count_ranges(r);
    if (status == 0 && entry->mover_size > 0)
        status = (r->committed.doubt.is_raised ? mover_apply_arrivals : mover_apply)(
            mover_of(e), entry->mover_operations, entry->mover_size);
    if (status != 0)
        return status;
    env_defer(r->log->env, &e->index_task, update_index);
    if (e->leader != NULL)
        leader_entry_committed(e->leader);
    return 0;
}

/* An entry that was applied twice would settle or deliver its messages twice. */
static void note_applied(struct queue_engine *e, uint64_t index)
{
    ASSERT(index > e->applied_index);
    e->applied_index = index;
}

static void discard_tied(struct queue_engine *e)
{
    bytes_close(&e->tied);
    bytes_init(&e->tied);
    e->tied_index = 0;
}

static int on_state_applied(void *data, uint64_t index, const void *bytes, size_t size)
{
    struct queue_engine *e = data;
    struct queue_replica *r = &e->replica;
    if (size == 0) {
        discard_tied(e);
        queue_table_doubt(&r->committed, r->log->ops->high_watermark(r->log));
        return 0;
    }
    struct state_entry entry;
    enum id_kind kind = recent_ids_kind_of(bytes, size);
    bool has_ids = kind != ID_KINDS;
    int status = has_ids ? 0 : state_entry_decode(bytes, size, &entry);
    if (status != 0)
        return status;
    note_applied(e, index);
    discard_tied(e);
    if (has_ids) {
        /* A chunk does not fit after a lost one. Its ids stay in memory, and a leader seals them again. */
        status = dedup_apply_entry(engine_dedup(e, kind), index, bytes, size);
        if (id_kind_is_location(kind))
            locations_entry_applied(e);
        return status == ERR_CORRUPT && r->committed.doubt.is_raised ? 0 : status;
    }
    if (!entry.is_tied || env_sabotaged(e->replica.log->env, SABOTAGE_TIED_ENTRY_ALONE))
        return execute_entry(e, &entry);
    bytes_append(&e->tied, bytes, size);
    e->tied_index = index;
    return 0;
}

/* Another leader's barrier would have the index after a tied entry whose batch was lost. */
static int resolve_tied(struct queue_engine *e, uint64_t batch_index)
{
    struct state_entry entry;
    int status = state_entry_decode(e->tied.data, e->tied.size, &entry);
    if (status == 0 && batch_index == e->tied_index + 1)
        status = execute_entry(e, &entry);
    discard_tied(e);
    return status;
}

static int on_batch_applied(void *data, uint64_t index, const struct batch_header *header,
                            const struct slice *batch)
{
    struct queue_engine *e = data;
    note_applied(e, index);
    FOR_EACH_DEDUP (d, e)
        dedup_apply_batch(*d, index, header, batch->data);
    if (e->replica.index != NULL)
        side_index_apply(e->replica.index, header, batch);
    int status = e->tied.size > 0 ? resolve_tied(e, index) : 0;
    if (e->leader != NULL)
        leader_batch_committed(e->leader);
    return status;
}

static void on_snapshot(void *data, struct bytes *out)
{
    struct queue_engine *e = data;
    struct bytes table = {0}, mover = {0}, ids[ID_KINDS] = {0};
    queue_table_snapshot(&e->replica.committed, &table);
    if (e->replica.mover != NULL)
        mover_snapshot(e->replica.mover, &mover);
    struct engine_snapshot s = {table.data,
                                mover.data,
                                e->tied.data,
                                table.size,
                                mover.size,
                                e->tied.size,
                                .tied_index = e->tied_index};
    size_t size = table.size + mover.size + e->tied.size;
    for (enum id_kind kind = 0; kind < ID_KINDS; kind++) {
        if (e->dedup[kind] != NULL)
            dedup_snapshot(e->dedup[kind], &ids[kind]);
        s.ids[kind].data = ids[kind].data;
        size += s.ids[kind].size = ids[kind].size;
    }
    if (size > 0)
        engine_snapshot_encode(&s, out);
    bytes_close(&table);
    bytes_close(&mover);
    for (enum id_kind kind = 0; kind < ID_KINDS; kind++)
        bytes_close(&ids[kind]);
}

static int on_restore(void *data, const void *state, size_t size)
{
    struct queue_engine *e = data;
    struct queue_replica *r = &e->replica;
    queue_table_clear(&r->committed);
    count_ranges(r);
    destroy_index(r);
    discard_tied(e);
    e->applied_index = 0;
    struct engine_snapshot s = {0};
    int status = size > 0 ? engine_snapshot_decode(state, size, &s) : 0;
    if (status != 0)
        return status;
    if (restore_ids(e, &s) != 0)
        return ERR_CORRUPT;
    if (size == 0)
        return r->mover != NULL ? mover_restore(r->mover, NULL, 0) : 0;
    status = queue_table_apply(&r->committed, s.table, s.table_size, NULL, NULL);
    if (status != 0)
        return status;
    bytes_append(&e->tied, s.tied, s.tied_size);
    e->tied_index = s.tied_index;
    count_ranges(r);
    env_defer(r->log->env, &e->index_task, update_index);
    return mover_restore(mover_of(e), s.mover, s.mover_size);
}

static bool hold_yields(const struct queue_replica *r, uint64_t queue_id, bool delays_erasure)
{
    return !r->log->is_private && r->runtime->hold_yields != NULL &&
           r->runtime->hold_yields(r->runtime->data, r->log->id, queue_id, delays_erasure);
}

static uint64_t find_slowest_queue(const struct queue_engine *e, int64_t overdue_offset, int64_t *held)
{
    const struct queue_replica *r = &e->replica;
    uint64_t id = 0;
    *held = INT64_MAX;
    for (size_t i = 0; i < r->committed.queues.count; i++) {
        const struct queue_state *q = r->committed.queues.items[i];
        int64_t offset = env_sabotaged(r->log->env, SABOTAGE_OPEN_RANGE_TRIMMED)
                             ? queue_state_backlog_offset(q)
                             : queue_state_next_needed(q, 0);
        /* A redrive may have reopened a record that the committed state no longer holds. */
        const struct queue_state *ahead =
            e->leader != NULL ? queue_table_find(&e->leader->plan.ahead, q->id) : NULL;
        if (ahead != NULL && !r->log->is_private && queue_state_next_needed(ahead, 0) < offset)
            offset = queue_state_next_needed(ahead, 0);
        if ((q->flags & (QUEUE_HOLDS_LOG | QUEUE_UNSUBSCRIBED)) == QUEUE_HOLDS_LOG && offset < *held &&
            !hold_yields(r, q->id, offset < overdue_offset)) {
            *held = offset;
            id = q->id;
        }
    }
    return id;
}

uint64_t queue_engine_slowest_queue(const struct queue_engine *e, int64_t *held)
{
    return find_slowest_queue(e, 0, held);
}

static int64_t on_held_offset(void *data, int64_t overdue_offset)
{
    const struct queue_engine *e = data;
    int64_t held;
    find_slowest_queue(e, overdue_offset, &held);
    /* The records of a private log can be committed before the creation of its queue. */
    return e->replica.log->is_private && e->replica.committed.queues.count == 0 ? 0 : held;
}

static int64_t on_settled_end(void *data)
{
    const struct queue_replica *r = &((const struct queue_engine *)data)->replica;
    int64_t end = on_held_offset(data, 0);
    for (size_t i = 0; i < r->committed.queues.count; i++)
        end = max_i64(end, relocation_pinned_end(r->log, r->committed.queues.items[i]));
    return end;
}

static void on_release_below(void *data, int64_t offset)
{
    struct queue_engine *e = data;
    if (e->leader == NULL)
        return;
    e->leader->erasure_end = offset;
    leader_wake(e->leader);
}

static bool on_is_held(void *data, int64_t first, int64_t end)
{
    const struct queue_table *t = &((struct queue_engine *)data)->replica.committed;
    for (size_t i = 0; i < t->queues.count; i++) {
        const struct queue_state *q = t->queues.items[i];
        if (queue_state_next_needed(q, first) < end)
            return true;
    }
    return t->queues.count == 0;
}

/* A cached record would otherwise be delivered after its deletion, and even after that of its tombstone. */
static void on_compacted(void *data)
{
    struct queue_engine *e = data;
    if (e->leader != NULL)
        leader_compacted(e->leader);
}

/* ---- leadership ---- */

static void note_queue(void *has_queue, const struct queue_meta *q, uint32_t partitions)
{
    (void)q;
    (void)partitions;
    *(bool *)has_queue = true;
}

static bool has_queues(const struct queue_replica *r)
{
    bool has_queue = r->committed.queues.count > 0;
    if (!has_queue)
        r->runtime->each_queue(r->runtime->data, r->log->id, note_queue, &has_queue);
    return has_queue;
}

static void start_leader(struct queue_engine *e)
{
    struct queue_replica *r = &e->replica;
    e->leader = leader_create(r, e->term, e->kept_plan.queues.count > 0 ? &e->kept_plan : &r->committed);
    queue_table_clear(&e->kept_plan);
    mover_start(mover_of(e), e->term, e->leader->records);
}

static void stop_leader(struct queue_engine *e)
{
    appends_reject_held(e);
    locations_reject_all(e);
    FOR_EACH_DEDUP (d, e)
        dedup_set_leading(*d, false);
    if (e->leader == NULL)
        return;
    if (env_sabotaged(e->replica.log->env, SABOTAGE_PLAN_KEPT))
        queue_table_copy(&e->kept_plan, &e->leader->plan.ahead);
    mover_stop(e->replica.mover);
    leader_destroy(e->leader);
    e->leader = NULL;
}

void queue_engine_definitions_changed(struct queue_engine *e)
{
    if (e->leads && e->leader == NULL &&
        (e->replica.log->retention == TOPIC_RETAIN_INTEREST || e->replica.committed.topic_fence.number != 0 ||
         e->replica.committed.doubt.is_raised || has_queues(&e->replica)))
        start_leader(e);
    if (e->leader != NULL)
        leader_read_definitions(e->leader);
}

void queue_engine_queue_changed(struct queue_engine *e, const struct queue_meta *q, uint32_t partitions)
{
    if (e->leader != NULL)
        leader_define_queue(e->leader, q, partitions);
    else
        queue_engine_definitions_changed(e);
}

static void on_leading(void *data, bool leads, uint64_t term)
{
    struct queue_engine *e = data;
    ASSERT(leads != e->leads && (e->leads || e->leader == NULL));

    e->leads = leads;
    e->term = term;
    e->screened = NULL;
    if (leads) {
        FOR_EACH_DEDUP (d, e)
            dedup_set_leading(*d, true);
        e->replica.proposed_end = e->replica.undecided_end =
            e->replica.log->ops->stable_offset(e->replica.log);
        /* A follower's start offset is too high until it has applied the entries of the remote log. */
        if (e->replica.index != NULL)
            update_index(&e->index_task);
        queue_engine_definitions_changed(e);
    } else {
        stop_leader(e);
    }
}

static int on_before_marker(void *data, const struct marker *marker)
{
    return leader_of(data) != NULL ? leader_before_marker(leader_of(data), marker) : 0;
}

static void on_plan(void *data)
{
    if (leader_of(data) != NULL)
        leader_plan(leader_of(data));
}

static void on_removing(void *data, int64_t first, int64_t end)
{
    if (leader_of(data) != NULL)
        leader_removing(leader_of(data), first, end);
}

static void on_retention_changed(void *data)
{
    if (leader_of(data) != NULL)
        leader_retention_changed(leader_of(data));
    queue_engine_definitions_changed(data);
}

/* ---- the interface ---- */

static const struct queue_log_listener listener = {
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
    .admit = appends_admit,
    .admit_key = appends_admit_key,
    .add_kept = on_add_kept,
    .tied_entry = appends_tied_entry,
    .before_marker = on_before_marker,
    .batch_proposed = appends_batch_proposed,
    .plan = on_plan,
    .removing = on_removing,
    .retention_changed = on_retention_changed,
};

struct queue_engine *queue_engine_create(struct queue_log *log, const struct queue_engine_runtime *runtime)
{
    struct queue_engine *e = memory_zalloc(sizeof(*e));
    e->replica.log = log;
    e->replica.runtime = runtime;
    list_init(&e->held);
    list_init(&e->appends);
    list_init(&e->locatings);
    list_init(&e->preparations);
    log->listener = &listener;
    log->listener_data = e;
    return e;
}

void queue_engine_destroy(struct queue_engine *e)
{
    struct queue_replica *r = &e->replica;
    stop_leader(e);
    appends_stop(e);
    while (!list_empty(&e->preparations)) {
        struct preparation *p = LIST_ITEM(list_first(&e->preparations), struct preparation, node);
        list_remove(&p->node);
        p->engine = NULL;
    }
    env_task_stop(r->log->env, &e->index_task);
    destroy_index(r);
    if (r->mover != NULL)
        mover_destroy(r->mover);
    queue_table_clear(&r->committed);
    count_ranges(r);
    queue_table_clear(&e->kept_plan);
    FOR_EACH_DEDUP (d, e)
        dedup_destroy(*d);
    bytes_close(&e->tied);
    free(e);
}

void engine_send_result(struct queue_engine *e, const struct recipient *to, Flotilla__QueueResult *result)
{
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_RESULT;
    frame.result = result;
    recipient_send(to, e->replica.runtime, e->replica.log->id, &frame, NULL, 0);
}

/* Responds to a frame that this engine cannot execute, in the way that its sender expects. */
static void reject(struct queue_engine *e, struct queue_peer from, const Flotilla__QueueFrame *request,
                   int error)
{
    struct recipient to = recipient_of(from, request);
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    if (request->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE) {
        Flotilla__QueueMoved moved = FLOTILLA__QUEUE_MOVED__INIT;
        moved.target_log_id = e->replica.log->id;
        moved.error = error;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVED;
        frame.moved = &moved;
        recipient_send(&to, e->replica.runtime, request->move->source_log_id, &frame, NULL, 0);
    } else if (request->body_case == FLOTILLA__QUEUE_FRAME__BODY_CREDIT ||
               request->body_case == FLOTILLA__QUEUE_FRAME__BODY_WAIT) {
        Flotilla__QueueDetached detached = FLOTILLA__QUEUE_DETACHED__INIT;
        detached.error = error == ERR_UNKNOWN_QUEUE ? error : ERR_NOT_LEADER;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_DETACHED;
        frame.detached = &detached;
        recipient_send(&to, e->replica.runtime, e->replica.log->id, &frame, NULL, 0);
    } else {
        Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
        result.error = error;
        result.base_offset = -1;
        engine_send_result(e, &to, &result);
    }
}

static bool is_deleted(const struct queue_replica *r, uint64_t queue_id)
{
    return r->runtime->queue_was_deleted(r->runtime->data, queue_id) ||
           queue_table_has_deleted(&r->committed, queue_id);
}

struct start_check {
    const struct queue_replica *replica;
    uint64_t newest_id;
    bool knows_newest, must_wait;
};

static void check_start(void *data, const struct queue_meta *q, uint32_t partitions)
{
    struct start_check *c = data;
    (void)partitions;
    c->knows_newest |= q->id == c->newest_id;
    if (q->id <= c->newest_id && queue_table_find(&c->replica->committed, q->id) == NULL)
        c->must_wait |= q->settings.start_time_ms == QUEUE_NO_LIMIT ||
                        queue_settings_start_offset(&q->settings, c->replica->log->partition) >= 0;
}

/* Returns true if each queue up to `queue_id` has started, or searches for its `start-time`. A search can
 * take long, and also finds the records that arrive meanwhile, so it must not delay the writers. */
static bool only_searches_remain(const struct queue_replica *r, uint64_t queue_id)
{
    struct start_check check = {r, .newest_id = queue_id};
    r->runtime->each_queue(r->runtime->data, r->log->id, check_start, &check);
    return check.knows_newest && !check.must_wait;
}

/* Returns 0 if the log may store records for the queues up to `queue_id`. */
static int check_queues_started(const struct queue_engine *e, uint64_t queue_id)
{
    const struct queue_replica *r = &e->replica;
    if (!r->log->ops->clock_trusted(r->log)) /* Append times start TTLs and the windows for duplicates. */
        return ERR_QUEUE_LOADING;
    /* The queue of a private log may screen the records, so its settings must be known. */
    if (r->log->is_private)
        return e->leader != NULL && leader_has_queues(e->leader) ? 0 : ERR_QUEUE_LOADING;
    /* An attached queue starts where the log ends at its creation, and would miss an earlier record. */
    bool has_started =
        queue_id == 0 || queue_table_find(&r->committed, queue_id) != NULL || is_deleted(r, queue_id);
    return has_started || only_searches_remain(r, queue_id) ? 0 : ERR_QUEUE_LOADING;
}

/* Starts the leader of a log that may have no queue. */
static struct leader *require_leader(struct queue_engine *e)
{
    if (e->leader == NULL) {
        start_leader(e);
        leader_read_definitions(e->leader);
    }
    return e->leader;
}

static void receive_move(struct queue_engine *e, struct queue_peer from, const Flotilla__QueueFrame *frame,
                         const struct slice *batch)
{
    /* A topic receives the letters for its stream, and needs no queue for that. */
    bool is_topic = !e->replica.log->is_private;
    if (is_topic && e->leads)
        require_leader(e);
    if (e->leader != NULL && check_queues_started(e, 0) == 0)
        mover_receive(e->replica.mover, from, frame, batch);
    else
        reject(e, from, frame, e->leads ? ERR_QUEUE_LOADING : ERR_NOT_LEADER);
}

static bool checks_topic(const Flotilla__QueueFrame *frame)
{
    return frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_CHECK && frame->queue_id == 0;
}

/* Returns 0 if this engine can execute the router's frame. */
static int check_request(struct queue_engine *e, const Flotilla__QueueFrame *frame)
{
    if (!e->leads || frame->term != e->term)
        return ERR_NOT_LEADER;
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND ||
        frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_LOCATE)
        return check_queues_started(e, frame->queue_id);
    if (checks_topic(frame) || queue_engine_serves(e, frame->queue_id))
        return 0;
    if (is_deleted(&e->replica, frame->queue_id))
        return ERR_UNKNOWN_QUEUE;
    bool awaits_bucket = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE && e->leader != NULL &&
                         time_search_awaits_bucket(e->leader->start_search);
    return awaits_bucket ? ERR_REMOTE_UNAVAILABLE : ERR_QUEUE_LOADING;
}

/* The confirmation lasts only for this call. A later marker finds the leases in the leader's plan. */
static void on_joined(struct transaction_join_req *req, int status)
{
    struct preparation *p = container_of(req, struct preparation, join);
    struct queue_engine *e = p->engine;
    if (e != NULL) {
        if (status == 0 && (e->leader == NULL || !leader_serves(e->leader, p->from.queue_id)))
            status = ERR_QUEUE_LOADING;
        Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
        result.error = status;
        if (req->message != NULL)
            result.message = (char *)req->message;
        if (status == 0)
            leader_prepare(e->leader, &p->from, p->request);
        else
            engine_send_result(e, &p->from, &result);
    }
    list_remove(&p->node);
    flotilla__queue_prepare__free_unpacked(p->request, NULL);
    free(p);
}

static Flotilla__QueuePrepare *copy_request(const Flotilla__QueuePrepare *request)
{
    size_t size = flotilla__queue_prepare__get_packed_size(request);
    uint8_t *packed = memory_alloc(size);
    flotilla__queue_prepare__pack(request, packed);
    Flotilla__QueuePrepare *copy = flotilla__queue_prepare__unpack(NULL, size, packed);
    ASSERT(copy != NULL);
    free(packed);
    return copy;
}

static void prepare(struct queue_engine *e, struct queue_peer from, const Flotilla__QueueFrame *frame)
{
    const Flotilla__QueuePrepare *request = frame->settle->prepare;
    struct queue_log *log = e->replica.log;
    struct recipient sender = recipient_of(from, frame);
    if (request->transactional_id[0] == '\0') {
        leader_prepare(e->leader, &sender, request);
        return;
    }
    if (log->ops->join == NULL || request->producer_epoch != (int16_t)request->producer_epoch ||
        request->producer_id == INT64_MAX) {
        reject(e, from, frame, ERR_INVALID_ARGUMENT);
        return;
    }
    struct preparation *p = memory_alloc(sizeof *p);
    *p = (struct preparation){.engine = e, .from = sender, .request = copy_request(request)};
    p->join.claim = (struct transaction_claim){p->request->transactional_id, request->producer_id,
                                               (int16_t)request->producer_epoch, .adds_partition = true};
    list_push(&e->preparations, &p->node);
    log->ops->join(log, &p->join, on_joined);
}

void queue_engine_receive(struct queue_engine *e, struct queue_peer from, const Flotilla__QueueFrame *frame,
                          const struct slice *payload)
{
    struct slice no_payload = slice_none();
    if (payload == NULL)
        payload = &no_payload;
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE) {
        receive_move(e, from, frame, payload);
        return;
    }
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVED) {
        if (e->leader != NULL)
            mover_receive(e->replica.mover, from, frame, payload);
        return;
    }
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_TOKENS) {
        if (queue_engine_serves(e, frame->queue_id))
            rate_receive(leader_find_queue(e->leader, frame->queue_id), from, frame->tokens);
        return;
    }
    int status = check_request(e, frame);
    struct recipient sender = recipient_of(from, frame);
    if (status != 0)
        reject(e, from, frame, status);
    else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND)
        appends_receive(e, &sender, frame->append, payload);
    else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_LOCATE)
        locations_receive(e, &sender, frame->locate);
    else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_SETTLE && frame->settle->prepare != NULL)
        prepare(e, from, frame);
    else if (checks_topic(frame))
        fence_check_topic(require_leader(e), &sender, frame->check);
    else
        leader_receive(e->leader, from, frame);
}

void queue_engine_link_reset(struct queue_engine *e, uint32_t node_id)
{
    if (e->leader == NULL)
        return;
    leader_link_reset(e->leader, node_id);
    mover_link_reset(e->replica.mover, node_id);
}

void queue_engine_node_died(struct queue_engine *e, uint32_t node_id)
{
    if (e->leader != NULL)
        leader_node_died(e->leader, node_id);
}

bool queue_engine_serves(const struct queue_engine *e, uint64_t queue_id)
{
    return e->leader != NULL && leader_serves(e->leader, queue_id);
}

struct message_fate queue_engine_fate(const struct queue_engine *e, uint64_t queue_id,
                                      const struct record *record)
{
    return e->leader != NULL ? leader_fate(e->leader, queue_id, record) : (struct message_fate){0};
}

void queue_engine_each_stats(struct queue_engine *e,
                             void (*each)(void *data, uint64_t queue_id, const struct queue_stats *stats),
                             void *data)
{
    if (e->leader != NULL)
        leader_each_stats(e->leader, each, data);
}

const struct queue_timings *queue_engine_timings(const struct queue_engine *e, uint64_t queue_id)
{
    const struct served_queue *q = e->leader != NULL ? leader_find_queue(e->leader, queue_id) : NULL;
    return q != NULL ? timings_of_term(q) : NULL;
}

struct queue_engine_probe queue_engine_probe(const struct queue_engine *e)
{
    const struct queue_plan *plan = e->leader != NULL ? &e->leader->plan : NULL;
    return (struct queue_engine_probe){.applied_index = e->applied_index,
                                       .committed = &e->replica.committed,
                                       .ahead = plan != NULL ? &plan->ahead : NULL,
                                       .served = plan != NULL ? &e->leader->queues : NULL,
                                       .index = e->replica.index,
                                       .is_at_rest = plan == NULL || plan_position(plan) == plan->committed};
}

uint32_t queue_table_digest(const struct queue_table *t)
{
    struct bytes state = {0};
    queue_table_snapshot(t, &state);
    uint32_t digest = crc32c(0, state.data, state.size);
    bytes_close(&state);
    return digest;
}

uint64_t queue_engine_take_moved_keys(struct queue_engine *e)
{
    uint64_t count = e->replica.moved_keys;
    e->replica.moved_keys = 0;
    return count;
}
