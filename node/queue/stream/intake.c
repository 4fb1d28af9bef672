/* A batch is parsed when it is proposed or applied, and its records wait for their steps. A replica that is
 * behind, and a batch that is compressed or transactional, take the way through a log scan instead. */
#include "node/queue/stream/index_internal.h"

#include "node/env/thresholds.h"
#include "node/partition/transactions.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum {
    OFFER_RECORDS_MAX = 16384,
    OFFER_BYTES_MAX = 4 << 20,
    WAITING_BYTES_MAX = 2 << 20, /* Of one index. All together may have four times as much. */
    PREFETCHED_CHANGES = 32,
    FAR_BEHIND_CHANGES = 32768,
    FAR_BEHIND_BYTES = 16 << 20,
    PARSE_COST = 100, /* As in pace.h. */
    CLOCK_SKEW_MS = 1000,
    /* Dropping this many messages one by one takes as long as starting again. */
    CLEARING_MESSAGES_MIN = 4096,
    /* Work counts records, removals, and every 256 bytes of the log. */
    CHECKPOINT_WORK = 256 * 1024,
    SMALL_CHECKPOINT_WORK = 64,
    WORK_PER_DIRTY_PAGE = 8,
};

/* A checkpoint has this bit in its term. */
#define COUNTS_AS_MEMORY (UINT64_C(1) << 63)

struct waiting_record {
    int64_t offset, time_us;
    uint32_t size;
    uint16_t subject_size; /* With its terminator. 0 stands for the topic's name. */
    uint8_t rollup;
    char subject[];
};

static size_t waiting_size(size_t subject_size)
{
    return (sizeof(struct waiting_record) + subject_size + 7) / 8 * 8;
}

/* ---- records ---- */

/* Messages expire in the order of their offsets, so a producer's time in the future would keep all later
 * ones. */
static int64_t latest_time_us(const struct stream_index *x)
{
    return partition_clock_trusted(x->partition)
               ? (partition_timestamp_ms(x->partition) + CLOCK_SKEW_MS) * 1000
               : INT64_MAX;
}

static void take_record(struct stream_index *x, const struct record *record, int64_t latest_us)
{
    struct intake *in = &x->intake;
    struct stream_record derived;
    const char *topic = partition_topic(x->partition);
    stream_record_of(record, topic, &derived);
    size_t subject_size = strcmp(derived.subject, topic) != 0 ? derived.subject_size + 1 : 0;
    struct waiting_record *w = (void *)bytes_extend(&in->records.bytes, waiting_size(subject_size));
    *w = (struct waiting_record){record->offset, min_i64(record_time_us(record), latest_us),
                                 stream_record_size(&derived, in->counts_as_memory), (uint16_t)subject_size,
                                 (uint8_t)derived.rollup};
    memcpy(w->subject, derived.subject, subject_size);
    x->shared->intake_bytes += waiting_size(subject_size);

    const struct record_header *id = message_dedup_id(record);
    bytes_clear(&in->last_id);
    if (id != NULL)
        bytes_append(&in->last_id, id->value, id->value_size);
    in->last_time_us = record_time_us(record);
    republish_take(x, record);
    struct message_facts facts;
    message_facts_of(record, &facts);
    if (facts.due_ms != 0)
        in->delayed_end = record->offset + 1;
}

bool stream_index_may_be_delayed(const struct stream_index *x, int64_t offset)
{
    return offset < x->intake.delayed_end || offset >= x->intake.end_offset;
}

struct offset_run stream_index_unreadable(const struct stream_index *x, int64_t first, int64_t end)
{
    return offset_set_within(&x->intake.unreadable, first, end);
}

/* Only a thinned batch is numbered by its deltas; see log_scan.c. */
static void take_batch(struct stream_index *x, const struct batch_header *header, const struct slice *batch)
{
    struct intake *in = &x->intake;
    struct batch_reader thinned = {0};
    struct run_reader complete = {0};
    const struct record_run run = record_run_of_batch(header);
    const int64_t latest_us = latest_time_us(x);
    const bool is_thinned = batch_is_thinned(header);
    bool is_readable = batch_codec_of(header) == BATCH_NONE && header->record_count > 0;
    if (is_readable && is_thinned)
        is_readable = batch_reader_init(&thinned, batch->data, batch->size, batch->size) == 0;
    else if (is_readable)
        run_reader_start(&complete, &run, batch->data + BATCH_HEADER_SIZE, batch->size - BATCH_HEADER_SIZE);
    int64_t parsed = 0, parsed_end = max_i64(in->end_offset, header->base_offset);
    for (struct record record; is_readable && (is_thinned ? batch_reader_next(&thinned, &record)
                                                          : run_reader_next(&complete, &record)) == 1;
         parsed++)
        if (record.offset >= in->end_offset) {
            take_record(x, &record, latest_us);
            parsed_end = record.offset + 1;
        }
    if (parsed < header->record_count) {
        offset_set_remove(&in->unreadable, 0, partition_committed_start_offset(x->partition));
        offset_set_add(&in->unreadable, parsed_end, batch_next_offset(header));
    }
    batch_reader_close(&thinned);
    run_reader_close(&complete);
    in->end_offset = max_i64(in->end_offset, batch_next_offset(header));
    in->work += batch->size / 256;
    pace_charge(x->log->env, (uint64_t)header->record_count * PARSE_COST);
}

void intake_offer(struct stream_index *x, const struct batch_header *header, const struct slice *batch)
{
    const struct intake *in = &x->intake;
    if (header->base_offset == in->end_offset && batch_codec_of(header) == BATCH_NONE &&
        !batch_is_transactional(header) && header->record_count <= OFFER_RECORDS_MAX &&
        batch->size <= OFFER_BYTES_MAX && fifo_size(&in->records) < WAITING_BYTES_MAX &&
        x->shared->intake_bytes < 4 * WAITING_BYTES_MAX)
        take_batch(x, header, batch);
}

static void on_scanned_batch(struct log_scan *scan, const struct batch_header *header,
                             const struct slice *batch)
{
    take_batch(container_of(scan, struct stream_index, intake.scan), header, batch);
}

static void on_scanned(struct log_scan *scan)
{
    index_wake(container_of(scan, struct stream_index, intake.scan));
}

static void drop_records(struct stream_index *x, size_t size)
{
    x->shared->intake_bytes -= size;
    fifo_pop(&x->intake.records, size);
}

/* Returns false if the step must be repeated. */
static bool add_message(struct stream_index *x, const struct indexed_message *m)
{
    enum step step = index_remove_unless_wanted(x, m->offset, m->subject);
    if (step != STEP_IDLE)
        return step == STEP_TAKEN;
    uint64_t count = stream_catalog_add(&x->catalog, m);
    if (count > 0)
        enforcement_note_message(x, m, count);
    return count > 0;
}

enum step intake_add(struct stream_index *x)
{
    struct intake *in = &x->intake;
    const struct waiting_record *w = fifo_first(&in->records);
    if (w == NULL) {
        bool has_advanced = x->end_offset < in->end_offset;
        x->end_offset = in->end_offset;
        return has_advanced ? STEP_TAKEN : STEP_IDLE;
    }
    const char *subject = w->subject_size > 0 ? w->subject : partition_topic(x->partition);
    bool needs_large_pages =
        w->subject_size > SMALL_PAGE_SUBJECT_MAX + 1 && x->pager.page_size < PAGE_SIZE_LARGE;
    if (!needs_large_pages && !republish_link(x, w->offset, subject))
        return STEP_BLOCKED;
    if (w->offset >= x->floor && !partition_is_removed(x->partition, REMOVALS_COMMITTED, w->offset)) {
        if (needs_large_pages) {
            intake_rebuild(x, PAGE_SIZE_LARGE, NULL);
            return STEP_TAKEN;
        }
        const struct indexed_message m = {.offset = w->offset,
                                          .time_us = w->time_us,
                                          .size = w->size,
                                          .rollup = w->rollup,
                                          .subject = subject};
        if (!add_message(x, &m))
            return STEP_BLOCKED;
    }
    x->new_offset = max_i64(x->new_offset, w->offset + 1); /* A rebuild must not check it again. */
    x->end_offset = w->offset + 1;
    in->work++;
    drop_records(x, waiting_size(w->subject_size));
    return STEP_TAKEN;
}

/* ---- removals ---- */

static void drop_compared(struct intake *in)
{
    offset_set_remove(&in->removals, 0, in->compared_offset);
    in->compared_offset = 0;
}

void intake_note_removal(struct stream_index *x, int64_t first, int64_t end)
{
    drop_compared(&x->intake);
    offset_set_add(&x->intake.removals, first, min_i64(end, x->end_offset));
    x->enforcement.awaits_removal = false;
}

static void clear_catalog(struct stream_index *x, size_t page_size)
{
    pager_reset(&x->pager, page_size);
    stream_catalog_init(&x->catalog, &x->pager);
    x->intake.has_checkpoint = false;
    x->intake.work = CHECKPOINT_WORK;
}

static enum step drop_message(struct stream_index *x, int64_t offset)
{
    char subject[SUBJECT_MAX + 1];
    if (!stream_catalog_remove(&x->catalog, offset, subject))
        return STEP_BLOCKED;
    x->intake.work++;
    x->enforcement.awaits_removal = false;
    return STEP_TAKEN;
}

static enum step drop_prefix(struct stream_index *x)
{
    uint64_t remaining = (uint64_t)queue_log_distance(x->log, x->floor, x->end_offset);
    if (x->catalog.messages <= CLEARING_MESSAGES_MIN + 4 * remaining)
        return drop_message(x, x->catalog.first_offset);
    if (remaining == 0)
        clear_catalog(x, x->pager.page_size);
    else
        intake_rebuild(x, x->pager.page_size, NULL);
    return STEP_TAKEN;
}

enum step intake_remove(struct stream_index *x)
{
    enum lookup lookup = stream_catalog_find_first(&x->catalog);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (lookup == LOOKUP_FOUND && x->catalog.first_offset < x->floor)
        return drop_prefix(x);
    if (x->intake.removals.runs == 0)
        return STEP_IDLE;
    const struct offset_run run = offset_set_from(&x->intake.removals, x->intake.compared_offset);
    struct indexed_message m = {.offset = INT64_MAX};
    if (run.first < run.end &&
        stream_catalog_message_from(&x->catalog, max_i64(run.first, x->intake.compared_offset), &m) ==
            LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (m.offset < run.end && partition_is_removed(x->partition, REMOVALS_COMMITTED, m.offset) &&
        drop_message(x, m.offset) != STEP_TAKEN)
        return STEP_BLOCKED;
    x->intake.compared_offset = m.offset + (m.offset < run.end);
    if (m.offset == INT64_MAX)
        drop_compared(&x->intake);
    return STEP_TAKEN;
}

/* The pages stay until the blocked step ends, so a small cache takes fewer. */
void intake_prefetch(struct stream_index *x)
{
    const struct intake *in = &x->intake;
    const size_t count =
        min_size(PREFETCHED_CHANGES, 1 + x->shared->cache.limit_bytes / x->pager.page_size / 8);
    struct offset_run run = {.end = in->compared_offset};
    struct indexed_message m;
    for (size_t i = 0, at = in->records.head; i < count && pager_may_prefetch(&x->pager); i++) {
        if ((run = offset_set_from(&in->removals, run.end)).first < INT64_MAX) {
            if (stream_catalog_message_from(&x->catalog, run.first, &m) == LOOKUP_FOUND && m.offset < run.end)
                stream_catalog_prefetch(&x->catalog, m.subject);
        } else if (at < in->records.bytes.size) {
            const struct waiting_record *w = (const void *)(in->records.bytes.data + at);
            stream_catalog_prefetch(&x->catalog,
                                    w->subject_size > 0 ? w->subject : partition_topic(x->partition));
            at += waiting_size(w->subject_size);
        }
    }
}

bool intake_is_far_behind(const struct stream_index *x)
{
    const struct log *log = partition_storage(x->partition);
    if (!x->is_loaded || log == NULL)
        return true;
    const int64_t records =
        queue_log_distance(x->log, x->end_offset, partition_last_stable_offset(x->partition));
    return (uint64_t)records + x->intake.removals.runs >
               env_threshold(x->log->env, THRESHOLD_SIDE_RUN, FAR_BEHIND_CHANGES, 256) ||
           (x->intake.scan.is_running && log_bytes_from(log, x->end_offset) > FAR_BEHIND_BYTES);
}

/* ---- checkpoints ---- */

static void begin_checkpoint(struct stream_index *x)
{
    struct intake *in = &x->intake;
    struct bytes root = {0};
    if (x->catalog.first_offset <
        x->floor) /* Removals below it are not reported, and a restart can lower it. */
        intake_note_removal(x, 0, x->floor);
    stream_catalog_encode(&x->catalog, &root);
    bytes_put_u64(&root, (uint64_t)x->end_offset);
    bytes_put_u64(&root, raft_group_term(partition_group(x->partition)) |
                             (in->counts_as_memory ? COUNTS_AS_MEMORY : 0));
    bytes_put_u64(&root, (uint64_t)x->enforcement.checked_offset);
    bytes_put_u64(&root, (uint64_t)x->enforcement.checked_limit);
    bytes_put_u64(&root, (uint64_t)in->last_time_us);
    bytes_put_u64(&root, (uint64_t)in->delayed_end);
    offset_set_encode(&in->unreadable, &root);
    offset_set_encode(&in->removals, &root);
    offset_set_encode(partition_removed_offsets(x->partition), &root);
    bytes_append(&root, in->last_id.data, in->last_id.size);
    pager_begin_checkpoint(&x->pager, &root);
    in->has_checkpoint = true;
    in->checkpoint = index_version(x);
    in->work = 0;
    bytes_close(&root);
}

static void start_empty(struct stream_index *x)
{
    stream_catalog_init(&x->catalog, &x->pager);
    x->end_offset = x->enforcement.checked_offset = x->enforcement.enforced_offset = 0;
    x->enforcement.awaits_removal = false;
    x->rebuilt_removals = x->removals;
    if (!x->is_loaded)
        x->floor = 0;
    x->is_loaded = true;
}

void intake_load(struct stream_index *x)
{
    struct intake *in = &x->intake;
    struct reader r;
    start_empty(x);
    if (x->pager.root.size == 0)
        return;
    reader_init(&r, x->pager.root.data, x->pager.root.size);
    stream_catalog_decode(&x->catalog, &r);
    x->end_offset = in->end_offset = in->loaded_end_offset = (int64_t)reader_u64(&r);
    uint64_t term = reader_u64(&r);
    in->loaded_term = term & ~COUNTS_AS_MEMORY;
    in->counts_as_memory = (term & COUNTS_AS_MEMORY) != 0;
    x->enforcement.checked_offset = (int64_t)reader_u64(&r);
    x->enforcement.checked_limit = (int64_t)reader_u64(&r);
    in->last_time_us = (int64_t)reader_u64(&r);
    in->delayed_end = (int64_t)reader_u64(&r);
    offset_set_decode(&in->unreadable, &r);
    offset_set_decode(&in->removals, &r);
    offset_set_add_difference(&in->removals, partition_removed_offsets(x->partition), &r);
    bytes_append(&in->last_id, r.at, reader_left(&r));
    OFFSET_SET_FOR_EACH (run, partition_skips(x->partition), 0, x->end_offset)
        intake_note_removal(x, run.first, run.end);
}

void intake_rebuild(struct stream_index *x, size_t page_size, const char *reason)
{
    struct stream_indexes *s = x->shared;
    if (reason != NULL) {
        s->rebuilds++;
        LOG_LIMITED(&s->log_limit, env_now_ms(x->log->env), "", s->logger, LOG_WARN,
                    "rebuilding an index by subject from the log", "group=%s reason=\"%s\"", x->log->name,
                    reason);
    }
    intake_close(x);
    intake_init(x);
    clear_catalog(x, page_size);
    start_empty(x);
    index_wake(x);
}

void intake_continue(struct stream_index *x)
{
    struct intake *in = &x->intake;
    bool is_drained = fifo_size(&in->records) == 0 && x->end_offset == in->end_offset;
    /* A checkpoint lists all pages and writes the dirty ones, so a large index takes fewer. */
    size_t due =
        max_size(env_threshold(x->log->env, THRESHOLD_SIDE_RUN, CHECKPOINT_WORK, SMALL_CHECKPOINT_WORK),
                 max_size(pager_page_count(&x->pager), WORK_PER_DIRTY_PAGE * x->pager.dirty_pages));
    if (!in->has_checkpoint && is_drained && in->work >= due && !x->pager.is_damaged &&
        pager_prepare_checkpoint(&x->pager))
        begin_checkpoint(x);
    if (in->has_checkpoint && index_is_committed(x, in->checkpoint)) {
        in->has_checkpoint = false;
        pager_finish_checkpoint(&x->pager);
    }

    int64_t stable = partition_last_stable_offset(x->partition);
    if (!is_drained || in->scan.is_running || in->end_offset >= stable)
        return;
    in->end_offset = min_i64(partition_next_kept(x->partition, REMOVALS_COMMITTED, in->end_offset), stable);
    if (in->end_offset < stable)
        log_scan_step(&in->scan, in->end_offset, x->term == 0);
    else
        index_wake(x);
}

void intake_init(struct stream_index *x)
{
    x->intake = (struct intake){.scan = {.log = x->log, .batch = on_scanned_batch, .done = on_scanned},
                                .last_time_us = -1,
                                .counts_as_memory = x->config->counts_as_memory};
}

void intake_close(struct stream_index *x)
{
    struct intake *in = &x->intake;
    log_scan_stop(&in->scan);
    x->shared->intake_bytes -= fifo_size(&in->records);
    bytes_close(&in->records.bytes);
    offset_set_clear(&in->unreadable);
    offset_set_clear(&in->removals);
    bytes_close(&in->last_id);
}
