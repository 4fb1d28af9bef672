#include "tests/unit/queue/helper_engine.h"

#include "node/cluster/metadata/log/state_machine.h"
#include "node/env/env_ops.h"
#include "node/queue/log/batch_walk.h"
#include "node/queue/log/holes.h"
#include "node/queue/records/record_cache.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "tests/unit/new_metadata.h"
#include <stdio.h>
#include <stdlib.h>

enum { COMMIT_NS = 100000, READ_NS = 50000, CACHE_BYTES = 1024 * 1024 };

#define FOR_EACH_REPLICA(r, replica)                                                                         \
    for (struct rig_replica *replica = (r)->replicas; replica < (r)->replicas + RIG_REPLICAS; replica++)
#define REPORT(replica, event, ...)                                                                          \
    (replica)->log.listener->event((replica)->log.listener_data, ##__VA_ARGS__)

static struct rig *rig_of(const struct queue_log *log)
{
    return container_of(log, struct rig_replica, log)->rig;
}

static struct rig_entry *entry_at(struct rig *r, int64_t offset)
{
    struct rig_entry *entry = r->entries;
    while (entry->kind != RIG_BATCH || batch_next_offset(&entry->header) <= offset)
        entry++;
    return entry;
}

/* ---- commits ---- */

static void track_transaction(struct rig_replica *replica, const struct batch_header *header)
{
    int64_t *first = &replica->open_since[header->producer_id];
    if (batch_is_marker(header))
        *first = INT64_MAX;
    else if (*first == INT64_MAX)
        *first = header->base_offset;
    replica->log.has_holes = true;
}

static void apply(struct rig_replica *replica, size_t position, const struct rig_entry *entry)
{
    if (entry->kind == RIG_STATE)
        assert_int_equal(REPORT(replica, state_applied, position + 1, entry->bytes.data, entry->bytes.size),
                         0);
    if (entry->kind == RIG_BATCH) {
        if (batch_is_transactional(&entry->header))
            track_transaction(replica, &entry->header);
        replica->high_watermark = batch_next_offset(&entry->header);
        assert_int_equal(REPORT(replica, batch_applied, position + 1, &entry->header, &entry->bytes), 0);
    }
}

void rig_commit(struct rig *r, size_t count)
{
    for (; count > 0 && r->committed < r->entry_count; count--) {
        struct rig_entry entry = r->entries[r->committed++];
        FOR_EACH_REPLICA(r, replica)
        apply(replica, r->committed - 1, &entry);
        if (entry.req != NULL)
            entry.req->cb(entry.req, 0);
        int64_t held = REPORT(r->leader, held_offset, 0);
        if (r->trims && held > r->start_offset)
            r->start_offset = held < r->leader->high_watermark ? held : r->leader->high_watermark;
    }
}

static void complete_rejected(struct rig *r)
{
    while (!list_empty(&r->rejected)) {
        struct produce_req *req = LIST_ITEM(list_first(&r->rejected), struct produce_req, node);
        list_remove(&req->node);
        req->cb(req, req->status);
    }
}

static void on_commit_timer(struct env_timer *timer)
{
    struct rig *r = container_of(timer, struct rig, commit_timer);
    complete_rejected(r);
    if (!r->holds_commits)
        rig_commit(r, SIZE_MAX);
}

static void schedule_commit(struct rig *r)
{
    if (!env_timer_running(&r->commit_timer))
        env_timer_start(r->env, &r->commit_timer, COMMIT_NS, on_commit_timer);
}

static void push_entry(struct rig *r, struct rig_entry entry)
{
    if (r->entry_count == r->entry_capacity)
        r->entries =
            memory_realloc(r->entries, (r->entry_capacity = 2 * r->entry_count + 16) * sizeof(*r->entries));
    r->entries[r->entry_count++] = entry;
    schedule_commit(r);
}

static void on_plan(struct env_task *task)
{
    REPORT(container_of(task, struct rig, plan_task)->leader, plan);
}

/* ---- the log's operations ---- */

static int op_propose(struct queue_log *log, const void *entry, size_t size)
{
    struct rig *r = rig_of(log);
    assert_ptr_equal(log, &r->leader->log);
    assert_true(size <= QUEUE_STATE_ENTRY_MAX);
    if (r->propose_error == 0)
        push_entry(r, (struct rig_entry){.kind = RIG_STATE, .bytes = slice_copy(entry, size)});
    return r->propose_error;
}

static void push_batch(struct rig *r, const struct slice *batch, struct produce_req *req)
{
    struct rig_entry entry = {.kind = RIG_BATCH, .bytes = slice_copy(batch->data, batch->size), .req = req};
    batch_set_log_append_time(entry.bytes.data, entry.bytes.size, rig_now_ms(r));
    batch_stamp(entry.bytes.data, r->end_offset, (int32_t)r->term);
    assert_int_equal(batch_header_decode(entry.bytes.data, batch->size, batch->size, &entry.header), 0);
    r->end_offset = batch_next_offset(&entry.header);
    push_entry(r, entry);
    REPORT(r->leader, batch_proposed, &entry.header, &entry.bytes);
    env_defer(r->env, &r->plan_task, on_plan);
}

static int op_propose_tied(struct queue_log *log, const void *entry, size_t size, const struct slice *batch)
{
    int status = op_propose(log, entry, size);
    if (status == 0)
        push_batch(rig_of(log), batch, NULL);
    return status;
}

static void op_append(struct queue_log *log, struct produce_req *req, const struct slice *batch,
                      void (*cb)(struct produce_req *req, int status))
{
    struct rig *r = rig_of(log);
    struct batch_header header;
    req->cb = cb;
    req->status = batch_header_decode(batch->data, batch->size, batch->size, &header);
    if (req->status == 0)
        req->status = REPORT(r->leader, admit, req, &header, batch);
    req->base_offset = req->status == 0 ? r->end_offset : -1;
    const struct bytes *tied = req->status == 0 ? REPORT(r->leader, tied_entry) : NULL;
    if (tied != NULL)
        push_entry(r, (struct rig_entry){.kind = RIG_STATE, .bytes = slice_copy(tied->data, tied->size)});
    if (req->status == 0)
        push_batch(r, batch, req);
    else
        list_push(&r->rejected, &req->node);
    schedule_commit(r);
}

/* ---- transactions and compaction ---- */

void rig_produce_staged(struct rig *r, int64_t producer)
{
    struct slice batch = rig_take_staged(r);
    struct batch_header header;
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    header.attributes |= BATCH_TRANSACTIONAL;
    header.producer_id = producer;
    batch_seal(batch.data, &header);
    push_batch(r, &batch, NULL);
    slice_unref(&batch);
}

void rig_end_transaction(struct rig *r, int64_t producer, bool commits)
{
    struct bytes marker = {0};
    marker_encode(&marker, &(struct marker){.producer_id = producer, .commits = commits});
    push_batch(r, &(struct slice){NULL, marker.data, marker.size}, NULL);
    r->entries[r->entry_count - 1].commits = commits;
    bytes_close(&marker);
}

enum rig_fate rig_fate_at(struct rig *r, int64_t offset)
{
    const struct rig_entry *entry = entry_at(r, offset);
    if (!batch_is_transactional(&entry->header))
        return RIG_VISIBLE;
    for (const struct rig_entry *e = entry; e < r->entries + r->committed; e++)
        if (batch_is_marker(&e->header) && e->header.producer_id == entry->header.producer_id)
            return e->commits ? RIG_VISIBLE : RIG_ABORTED;
    return RIG_UNDECIDED;
}

static struct slice stored_bytes(const struct rig_entry *entry)
{
    return entry->thinned.size > 0 ? entry->thinned : entry->bytes;
}

void rig_compact(struct rig *r, int64_t offset)
{
    struct rig_entry *entry = entry_at(r, offset);
    struct slice old = stored_bytes(entry);
    struct batch_header header = entry->header;
    struct bytes kept = {0};
    struct reader records;
    bytes_extend(&kept, BATCH_HEADER_SIZE);
    reader_init(&records, old.data + BATCH_HEADER_SIZE, old.size - BATCH_HEADER_SIZE);
    for (header.record_count = 0; reader_left(&records) > 0;) {
        const unsigned char *record = records.at;
        if (header.base_offset + next_offset_delta(&records) != offset) {
            bytes_append(&kept, record, (size_t)(records.at - record));
            header.record_count++;
        }
    }
    header.size = (uint32_t)kept.size;
    batch_seal(kept.data, &header);
    if (offset >= r->compacted_end)
        r->compacted_end = offset + 1;
    slice_unref(&entry->thinned);
    entry->thinned = slice_copy(kept.data, kept.size);
    bytes_close(&kept);
    FOR_EACH_REPLICA(r, replica)
    replica->log.has_holes = replica->log.is_compacted = true;
}

static bool is_aborted(void *r, const struct batch_header *header)
{
    return rig_fate_at(r, header->base_offset) == RIG_ABORTED &&
           !env_sabotaged(((struct rig *)r)->env, SABOTAGE_ABORTED_QUEUED);
}

/* ---- reads ---- */

struct rig_read {
    struct env_timer timer;
    struct rig *rig;
    struct queue_read *read;
    int64_t offset, end;
    size_t max_bytes;
};

static int64_t op_compacted_end(const struct queue_log *log)
{
    return container_of(log, struct rig_replica, log)->rig->compacted_end;
}

static int64_t op_high_watermark(const struct queue_log *log)
{
    return container_of(log, struct rig_replica, log)->high_watermark;
}

static bool is_never_aborted(void *data, const struct batch_header *header)
{
    (void)data;
    (void)header;
    return false;
}

static void on_read(struct env_timer *timer)
{
    struct rig_read job = *container_of(timer, struct rig_read, timer);
    struct rig *r = job.rig;
    free(job.read->private_);
    struct slice slices[64];
    unsigned count = 0;
    for (size_t i = 0, size = 0; i < r->committed && count < 64 && (count == 0 || size < job.max_bytes);
         i++) {
        const struct rig_entry *entry = &r->entries[i];
        int64_t end = batch_next_offset(&entry->header);
        bool is_gap = entry->thinned.size == BATCH_HEADER_SIZE && end < job.end;
        if (entry->kind == RIG_BATCH && end > job.offset && end <= job.end && !is_gap) {
            slices[count] = stored_bytes(entry);
            size += slices[count++].size;
        }
    }
    struct slice *filled =
        holes_fill(&(struct stable_read){job.offset, slices, count,
                                         job.read->is_uncommitted ? is_never_aborted : is_aborted, r,
                                         &(struct offset_set){0}, 0},
                   &count);
    bool is_deleted = job.offset < r->start_offset;
    job.read->cb(job.read, is_deleted ? ERR_OFFSET_OUT_OF_RANGE : 0, filled, is_deleted ? 0 : count);
    while (count > 0)
        slice_unref(&filled[--count]);
    free(filled);
}

static void op_read(struct queue_log *log, struct queue_read *read, int64_t offset, size_t max_bytes,
                    bool is_background)
{
    container_of(log, struct rig_replica, log)->rig->log_reads += !is_background;
    rig_of(log)->background_reads += is_background;
    int64_t end = (read->is_uncommitted ? log->ops->high_watermark : log->ops->stable_offset)(log);
    assert_true(offset < end);
    struct rig_read *job = read->private_ = memory_alloc(sizeof(*job));
    *job = (struct rig_read){
        .rig = rig_of(log), .read = read, .offset = offset, .end = end, .max_bytes = max_bytes};
    env_timer_start(log->env, &job->timer, READ_NS, on_read);
}

static void op_stop_read(struct queue_log *log, struct queue_read *read)
{
    env_timer_stop(log->env, &((struct rig_read *)read->private_)->timer);
    free(read->private_);
}

struct rig_search {
    struct env_timer timer;
    struct queue_search *search;
    int status;
    int64_t offset;
};

static void on_searched(struct env_timer *timer)
{
    struct rig_search job = *container_of(timer, struct rig_search, timer);
    free(job.search->private_);
    job.search->cb(job.search, job.status, job.offset);
}

/* The records of a batch have the same timestamp. */
static void op_search(struct queue_log *log, struct queue_search *search, int64_t time_ms)
{
    const struct rig *r = rig_of(log);
    struct rig_search *job = search->private_ = memory_alloc(sizeof(*job));
    *job = (struct rig_search){
        .search = search, .status = r->search_error, .offset = log->ops->stable_offset(log)};
    for (size_t i = 0; i < r->committed; i++) {
        const struct batch_header *header = &r->entries[i].header;
        if (r->entries[i].kind == RIG_BATCH && header->max_timestamp_ms >= time_ms &&
            header->base_offset < job->offset)
            job->offset = header->base_offset;
    }
    env_timer_start(log->env, &job->timer, READ_NS, on_searched);
}

static void op_stop_search(struct queue_log *log, struct queue_search *search)
{
    env_timer_stop(log->env, &((struct rig_search *)search->private_)->timer);
    free(search->private_);
}

static int64_t op_start_offset(const struct queue_log *log)
{
    return rig_of(log)->start_offset;
}

static int64_t op_stable_offset(const struct queue_log *log)
{
    const struct rig_replica *replica = container_of(log, struct rig_replica, log);
    int64_t stable = replica->high_watermark;
    for (unsigned i = 0; i < RIG_PRODUCERS; i++)
        stable = replica->open_since[i] < stable ? replica->open_since[i] : stable;
    return stable > replica->rig->start_offset || stable == replica->high_watermark
               ? stable
               : replica->rig->start_offset;
}

int64_t rig_now_ms(struct rig *r)
{
    return INT64_C(1700000000000) + (int64_t)(sim_now_ns(r->sim) / 1000000) + r->clock_shift_ms;
}

static int64_t op_same_time(const struct queue_log *log, int64_t ms)
{
    (void)log;
    return ms;
}

static int64_t op_time_ms(const struct queue_log *log)
{
    return rig_now_ms(rig_of(log));
}

static bool op_clock_trusted(const struct queue_log *log)
{
    return !rig_of(log)->clock_is_untrusted;
}

static const struct queue_log_ops ops = {
    .propose = op_propose,
    .propose_tied = op_propose_tied,
    .append = op_append,
    .read = op_read,
    .stop_read = op_stop_read,
    .start_offset = op_start_offset,
    .stable_offset = op_stable_offset,
    .compacted_end = op_compacted_end,
    .high_watermark = op_high_watermark,
    .time_of = op_same_time,
    .timestamp_of = op_same_time,
    .time_ms = op_time_ms,
    .clock_trusted = op_clock_trusted,
    .search = op_search,
    .stop_search = op_stop_search,
};

/* ---- the host ---- */

static const struct metadata *runtime_metadata(void *data)
{
    return ((struct rig *)data)->metadata;
}

static void runtime_each_queue(void *data, uint64_t log_id,
                               void (*each)(void *each_data, const struct queue_meta *q, uint32_t partitions),
                               void *each_data)
{
    struct rig *r = data;
    (void)log_id;
    for (size_t id = 1; id < RIG_QUEUES; id++)
        if (r->queues[id].state == RIG_DEFINED)
            each(each_data, &r->queues[id].meta, r->partitions);
}

static bool runtime_queue_was_deleted(void *data, uint64_t id)
{
    return id < RIG_QUEUES && ((struct rig *)data)->queues[id].state == RIG_DELETED;
}

static struct queue_log_leader runtime_leader(void *data, uint64_t log_id)
{
    (void)log_id;
    return (struct queue_log_leader){1, ((struct rig *)data)->term};
}

static bool host_has_ended(void *data, struct queue_peer process)
{
    return ((struct rig *)data)->router_has_ended && process.node_id == RIG_ROUTER_NODE &&
           process.boot == RIG_ROUTER_BOOT;
}

static void runtime_trip_breaker(void *data, uint64_t queue_id)
{
    (void)queue_id;
    ((struct rig *)data)->breaker_trips++;
}

static enum cluster_role runtime_role(void *data)
{
    return metadata_archive(runtime_metadata(data))->role;
}

static bool runtime_has_caught_up(void *data, uint64_t *ticket)
{
    (void)data, (void)ticket;
    return true;
}

static bool runtime_may_route(void *data)
{
    return !((struct rig *)data)->metadata_is_stale;
}

static struct served_time runtime_served_time(void *data)
{
    uint64_t now_ms = env_now_ms(((struct rig *)data)->env);
    return (struct served_time){now_ms, now_ms};
}

static void runtime_delete_unused(void *data, uint64_t queue_id, uint64_t cause_version)
{
    (void)queue_id, (void)cause_version;
    ((struct rig *)data)->deletions = 1; /* The host ignores repetitions. */
}

static bool host_is_ending(void *data, uint64_t queue_id)
{
    (void)data, (void)queue_id;
    return false;
}

static bool runtime_removed(void *data, const struct queue_log *log, uint64_t queue_id, enum queue_rule rule,
                            uint64_t count, uint64_t total)
{
    (void)log, (void)queue_id, (void)total;
    ((struct rig *)data)->reported[rule] += count;
    return true;
}

static void report_definitions(struct rig *r)
{
    FOR_EACH_REPLICA(r, replica)
    queue_engine_definitions_changed(replica->engine);
}

void rig_define(struct rig *r, uint64_t queue_id, const char *settings)
{
    struct rig_queue *q = &r->queues[queue_id];
    struct queue_setting set[16];
    size_t count = 0;
    char *rest;
    struct error error;
    snprintf(q->text, sizeof(q->text), "%s", settings);
    for (char *item = strtok_r(q->text, ";", &rest); item != NULL; item = strtok_r(NULL, ";", &rest)) {
        char *value = strchr(item, '=');
        *value = '\0';
        if (strcmp(item, "rules") == 0)
            assert_true(rules_parse(value + 1, &q->meta.management.rules));
        else if (strcmp(item, "manager") == 0)
            q->meta.management.manager = value + 1;
        else
            set[count++] = (struct queue_setting){item, value + 1};
    }
    if (queue_settings_parse(&q->meta.settings, set, count, &error) != 0)
        fail_msg("%s", error.message);
    q->state = RIG_DEFINED;
    q->meta.id = queue_id;
    q->meta.changed++;
    report_definitions(r);
}

void rig_delete(struct rig *r, uint64_t queue_id)
{
    r->queues[queue_id].state = RIG_DELETED;
    report_definitions(r);
}

/* ---- the cluster ---- */

static void depose(struct rig *r)
{
    env_task_stop(r->env, &r->plan_task);
    if (r->leader != NULL)
        REPORT(r->leader, leading, false, r->term);
    complete_rejected(r);
    for (size_t i = r->committed; i < r->entry_count; i++) {
        if (r->entries[i].req != NULL)
            r->entries[i].req->cb(r->entries[i].req, ERR_OUTCOME_UNKNOWN);
        slice_unref(&r->entries[i].bytes);
    }
    r->entry_count = r->committed;
}

void rig_elect(struct rig *r, unsigned replica)
{
    depose(r);
    r->leader = &r->replicas[replica];
    r->end_offset = r->leader->high_watermark;
    push_entry(r, (struct rig_entry){.kind = RIG_BARRIER});
    r->committed++;
    REPORT(r->leader, leading, true, ++r->term);
}

void rig_restart_from_snapshot(struct rig *r, unsigned index)
{
    struct rig_replica *replica = &r->replicas[index];
    assert_ptr_not_equal(replica, r->leader);
    struct bytes state = {0};
    REPORT(replica, snapshot, &state);
    queue_engine_destroy(replica->engine);
    replica->engine = queue_engine_create(&replica->log, &r->runtime);
    assert_int_equal(REPORT(replica, restore, state.data, state.size), 0);
    bytes_close(&state);
}

struct rig *rig_start_seeded(const char *settings, uint64_t seed)
{
    struct rig *r = memory_zalloc(sizeof(*r));
    r->sim = sim_create(seed);
    r->env = sim_host_env(sim_host_create(r->sim, "node"));
    r->metadata = new_metadata();
    r->runtime = (struct queue_engine_runtime){.data = r,
                                               .records = record_budget_create(CACHE_BYTES),
                                               .transit = &r->transit,
                                               .ranges = &r->ranges,
                                               .relocation = RELOCATION_LIMITS_DEFAULT,
                                               .metadata = runtime_metadata,
                                               .each_queue = runtime_each_queue,
                                               .queue_was_deleted = runtime_queue_was_deleted,
                                               .leader = runtime_leader,
                                               .has_ended = host_has_ended,
                                               .send = rig_record_frame,
                                               .may_route = runtime_may_route,
                                               .has_caught_up = runtime_has_caught_up,
                                               .role = runtime_role,
                                               .served_time = runtime_served_time,
                                               .trip_breaker = runtime_trip_breaker,
                                               .delete_unused = runtime_delete_unused,
                                               .is_ending = host_is_ending,
                                               .removed = runtime_removed};
    r->partitions = 1;
    r->queue_id = 1;
    list_init(&r->rejected);
    batch_builder_init(&r->builder);
    bool is_private = settings != NULL && strstr(settings, "topic=") == NULL;
    FOR_EACH_REPLICA(r, replica)
    {
        replica->rig = r;
        for (unsigned i = 0; i < RIG_PRODUCERS; i++)
            replica->open_since[i] = INT64_MAX;
        replica->log =
            (struct queue_log){.ops = &ops, .env = r->env, .id = 5, .name = "test", .is_private = is_private};
        replica->engine = queue_engine_create(&replica->log, &r->runtime);
    }
    rig_elect(r, 0);
    if (settings != NULL)
        rig_define(r, 1, settings);
    rig_run(r, 1);
    return r;
}

struct rig *rig_start(const char *settings)
{
    return rig_start_seeded(settings, 1);
}

void rig_check_replicas(struct rig *r)
{
    struct queue_engine_probe leader = queue_engine_probe(r->leader->engine);
    uint32_t digest = queue_table_digest(leader.committed);
    FOR_EACH_REPLICA(r, replica)
    assert_int_equal(queue_table_digest(queue_engine_probe(replica->engine).committed), digest);
    if (leader.ahead != NULL && leader.is_at_rest)
        assert_int_equal(queue_table_digest(leader.ahead), digest);
}

void rig_stop(struct rig *r)
{
    if (r->env->sabotage == SABOTAGE_NONE)
        rig_check_replicas(r);
    r->on_delivery = NULL;
    r->on_frame = NULL;
    depose(r);
    FOR_EACH_REPLICA(r, replica)
    queue_engine_destroy(replica->engine);
    env_timer_stop(r->env, &r->commit_timer);
    sim_run_for(r->sim, 1000000000); /* Lets the jobs of the workers finish. */
    for (size_t i = 0; i < r->entry_count; i++) {
        slice_unref(&r->entries[i].bytes);
        slice_unref(&r->entries[i].thinned);
    }
    if (r->result != NULL)
        flotilla__queue_frame__free_unpacked(r->result, NULL);
    free(r->entries);
    bytes_close(&r->deliveries);
    batch_builder_close(&r->builder);
    record_budget_destroy(r->runtime.records);
    metadata_destroy(r->metadata);
    sim_destroy(r->sim);
    free(r);
}

void rig_sabotage(struct rig *r, enum sabotage sabotage)
{
    r->env->sabotage = sabotage;
}

void rig_run(struct rig *r, uint64_t duration_ms)
{
    schedule_commit(r); /* This also starts a loop iteration, which runs the deferred tasks. */
    sim_run_for(r->sim, duration_ms * 1000000);
}

int64_t rig_held_offset(struct rig *r, unsigned replica)
{
    return REPORT(&r->replicas[replica], held_offset, 0);
}

int64_t rig_id_at(struct rig *r, int64_t offset)
{
    const struct rig_entry *entry = entry_at(r, offset);
    struct record_run run = record_run_of_batch(&entry->header);
    struct run_reader reader = {0};
    struct record record;
    run_reader_start(&reader, &run, entry->bytes.data + BATCH_HEADER_SIZE,
                     entry->bytes.size - BATCH_HEADER_SIZE);
    assert_int_equal(run_reader_skip(&reader, (uint32_t)(offset - run.first_offset)), 0);
    assert_int_equal(run_reader_next(&reader, &record), 1);
    int64_t id = -1;
    message_header_number(message_header(&record, HEADER_MESSAGE_ID), &id);
    run_reader_close(&reader);
    return id;
}

const struct queue_state *rig_committed_state(struct rig *r)
{
    return queue_table_find(queue_engine_probe(r->leader->engine).committed, r->queue_id);
}
