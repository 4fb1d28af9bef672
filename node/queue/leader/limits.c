#include "node/queue/leader/limits.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/listing.h"
#include "node/queue/leader/totals.h"
#include "node/queue/stream/stream_index.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    COUNTED_RUNS_MAX = 256 * 1024,
    UNSTORED_OFFSETS = 256, /* A successor counts at most about this much again. */
    UNSTORED_BYTES = 1 << 20,
    REJECTED_DEAD_LETTERS_MAX = 4096, /* Per batch. The operations for them must fit into one state entry. */
};

struct length {
    int64_t messages, bytes;
};

/* A batch that the queue cannot count yet, because it is in an open transaction or behind one. */
struct unstable_batch {
    int64_t end;
    struct length length;
};

struct limits {
    struct bytes unstable;  /* Of struct unstable_batch, oldest first. They hold their place in the queue. */
    struct length reserved; /* Their sum. */
    int64_t counted_end;    /* The backlog below this offset is counted. */
    struct length backlog;  /* Its records without a due time. */
    int64_t unpassed;       /* The queue's records below `counted_end` that their cursor has not passed. */
    int64_t recount_offset; /* A log with holes is counted again when the cursors have passed it. */
    uint64_t wait_end_ms;   /* See await_transactions; 0 if no message has waited for the open ones. */
    bool is_overfilled; /* A move has exceeded the limits to break a cycle, and they are still exceeded. */
    /* The offsets of the counted records that track() has kept, and some that were removed before. */
    struct offset_set counted;
    struct offset_run untracked; /* It contains the counted records that `counted` lacks. */
    struct offset_set omitted;   /* The offsets that the count has passed while no replica could read them. */
    uint32_t settings_hash;      /* Of those that the count depends on; 0 at first. */
    bool is_stored_stale;
    struct batch_header *tied_header; /* During limits_propose_move: receives the header with its offset. */
};

struct limits *limits_create(void)
{
    return memory_zalloc(sizeof(struct limits));
}

void limits_destroy(struct limits *limits)
{
    offset_set_clear(&limits->counted);
    offset_set_clear(&limits->omitted);
    bytes_close(&limits->unstable);
    free(limits);
}

bool limits_are_set(const struct served_queue *q)
{
    return q->settings.max_length != QUEUE_NO_LIMIT || q->settings.max_bytes != QUEUE_NO_LIMIT;
}

static void reserve(struct limits *limits, struct unstable_batch batch)
{
    bytes_append(&limits->unstable, &batch, sizeof batch);
    limits->reserved.messages += batch.length.messages;
    limits->reserved.bytes += batch.length.bytes;
}

static void release_stable(struct served_queue *q)
{
    struct limits *limits = q->limits;
    struct unstable_batch *batches = (struct unstable_batch *)limits->unstable.data;
    size_t count = 0;
    for (; count < limits->unstable.size / sizeof *batches && batches[count].end <= served_queue_end(q);
         count++) {
        limits->reserved.messages -= batches[count].length.messages;
        limits->reserved.bytes -= batches[count].length.bytes;
    }
    limits->unstable.size -= count * sizeof *batches;
    if (count > 0)
        memmove(batches, batches + count, limits->unstable.size);
}

void limits_note_markers(struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    release_stable(q);
    if (!log->is_private || !log->has_holes || (q->state->flags & QUEUE_HAS_MARKERS) != 0)
        return;
    served_queue_set_flag(q, QUEUE_HAS_MARKERS, true);
    q->settings.counts_backlog = true;
    limits_recount(q);
}

/* ---- the stored count ---- */

static uint32_t hash_number(uint32_t hash, int64_t number)
{
    const uint64_t bytes = htobe64((uint64_t)number);
    return crc32c(hash, &bytes, sizeof bytes);
}

static uint32_t hash_settings(const struct served_queue *q)
{
    const struct queue_settings *s = &q->settings;
    const int64_t values[] = {s->max_bytes != QUEUE_NO_LIMIT, s->default_priority, s->reads_uncommitted,
                              s->latest_before, q->state->marks.subjects_hash};
    uint32_t hash = 0;
    for (size_t i = 0; i < sizeof values / sizeof *values; i++)
        hash = hash_number(hash, values[i]);
    return hash | 1;
}

/* Returns the number of the backlog's offsets below `end` that are neither removed nor skipped by the log. */
static int64_t count_kept(const struct served_queue *q, int64_t end)
{
    const struct queue_log *log = q->leader->log;
    const int64_t first = queue_state_lowest_cursor(q->state);
    return queue_log_distance(log, first, end) -
           (log->has_removals ? (int64_t)log->ops->count_removed(log, first, end) : 0);
}

/* Returns true if a count has exactly the records that match `subjects`. */
static bool follows_subjects(const struct served_queue *q, int64_t messages, int64_t unpassed)
{
    return listing_covers_subjects(q) && !listing_is_for_latest(q) && filter_selector(q->filter) == NULL &&
           messages == unpassed && q->state->skipped.count == 0;
}

/* A removal can take any record out of the count, which is exact only if it is known to have been in it.
 * Under the other retention policies, the queues remove records without knowing their subjects. */
static bool is_resumable(const struct served_queue *q, const struct backlog_count *count)
{
    const struct queue_log *log = q->leader->log;
    return q->state->next[0] >= q->settings.latest_before &&
           (!log->has_removals || count->messages == count_kept(q, count->end) ||
            (log->retention == TOPIC_RETAIN_LIMITS && follows_subjects(q, count->messages, count->unpassed)));
}

void limits_store_count(struct served_queue *q)
{
    struct limits *limits = q->limits;
    const struct backlog_count *stored = &q->state->backlog;
    if (limits->is_stored_stale && stored->end > 0)
        PLAN(q, OPERATION_BACKLOG, .backlog = {0});
    limits->is_stored_stale = false;
    struct backlog_count count = {limits->counted_end, limits->backlog.messages,
                                  max_i64(limits->backlog.bytes, 0), limits->unpassed, 0};
    const int64_t offsets = count.end - max_i64(stored->end, queue_state_lowest_cursor(q->state));
    if (offsets <= 0 || count.messages < 0 || count.unpassed < 0 || limits_count_omits_records(q) ||
        ((size_t)offsets < env_threshold(q->leader->log->env, THRESHOLD_SIDE_RUN, UNSTORED_OFFSETS, 2) &&
         count.bytes - stored->bytes < UNSTORED_BYTES) ||
        !is_resumable(q, &count))
        return;
    count.premises = hash_number(limits->settings_hash, count_kept(q, count.end));
    count.messages += env_sabotaged(q->leader->log->env, SABOTAGE_STORED_COUNT_WRONG);
    PLAN(q, OPERATION_BACKLOG, .backlog = count);
}

static void resume_count(struct served_queue *q)
{
    struct limits *limits = q->limits;
    const struct backlog_count *stored = &q->state->backlog;
    const struct offset_run range = {queue_state_lowest_cursor(q->state), stored->end};
    if (range.end == 0 || range.end > served_queue_end(q) || q->leader->removed.runs > 0 ||
        !is_resumable(q, stored) ||
        stored->premises != hash_number(limits->settings_hash, count_kept(q, range.end)))
        return;
    limits->is_stored_stale = false;
    limits->counted_end = limits->recount_offset = range.end;
    limits->backlog = (struct length){stored->messages, stored->bytes};
    limits->unpassed = stored->unpassed;
    if (stored->messages == count_kept(q, range.end))
        offset_set_add(&limits->counted, range.first, range.end);
    else
        limits->untracked = range;
}

void limits_configure(struct served_queue *q)
{
    struct limits *limits = q->limits;
    struct queue_log *log = q->leader->log;
    const uint32_t previous_hash = limits->settings_hash;
    limits->settings_hash = hash_settings(q);
    if (limits->settings_hash != previous_hash)
        limits_recount(q);
    if (previous_hash == 0)
        resume_count(q);
    /* The sizes of the records that this leader has not screened are unknown, so only their offsets count. */
    int64_t end = leader_log_end(q->leader);
    if (log->is_private && limits->unstable.size == 0 && end > served_queue_end(q))
        reserve(limits, (struct unstable_batch){end, {(int64_t)served_queue_undecided(q), 0}});
}

/* ---- counting ---- */

static void add(struct length *length, const struct message_facts *facts, int sign)
{
    length->messages += sign;
    length->bytes += sign * (int64_t)facts->body_size;
}

void limits_recount(struct served_queue *q)
{
    q->limits->counted_end = q->limits->unpassed = 0;
    q->limits->is_stored_stale = true;
    q->limits->backlog = (struct length){0};
    offset_set_clear(&q->limits->counted);
    offset_set_clear(&q->limits->omitted);
    q->limits->untracked = (struct offset_run){0};
}

static void leave_untracked(struct served_queue *q, int64_t offset)
{
    if (q->limits->untracked.end <= q->state->next[0])
        q->limits->untracked.first = offset;
    q->limits->untracked.end = offset + 1;
}

/* Remembers that a record is counted, because it may not be readable after its removal. A queue without a
 * filter can wait for the log's first removal, because its totals follow from the removed offsets alone. */
static void track(struct served_queue *q, int64_t offset)
{
    struct limits *limits = q->limits;
    const struct queue_log *log = q->leader->log;
    if ((q->filter == NULL && !log->has_removals) || limits->counted.runs >= COUNTED_RUNS_MAX) {
        leave_untracked(q, offset);
        return;
    }
    /* A run can span the offsets whose removal will not be reported any more. */
    int64_t end = offset_set_end(&limits->counted);
    bool joins = log->has_removals && end < offset && q->leader->removed.runs == 0 &&
                 log->ops->skip_removed(log, end) == offset;
    offset_set_add(&limits->counted, joins ? end : offset, offset + 1);
}

/* Raises `count` by the removed records that were counted but not tracked. Returns false if some are unknown.
 */
static bool count_untracked(struct served_queue *q, const struct offset_set *removed,
                            const struct bytes *subjects, uint64_t *count)
{
    const struct limits *limits = q->limits;
    const int64_t first = max_i64(queue_state_lowest_cursor(q->state), limits->untracked.first);
    const int64_t end = max_i64(first, limits->untracked.end);
    uint64_t unknown = offset_set_count(removed, first, end);
    if (unknown == 0 || !follows_subjects(q, limits->backlog.messages, limits->unpassed))
        return unknown == 0;
    if (count_kept(q, limits->counted_end) == 0) {
        *count = (uint64_t)max_i64(limits->backlog.messages, 0);
        return true;
    }
    const struct queue_subjects *wanted = filter_subjects(q->filter);
    for (size_t at = 0; at < subjects->size;) {
        const int64_t offset = (int64_t)load_be64(subjects->data + at);
        const char *subject = (const char *)subjects->data + at + sizeof offset;
        at += sizeof offset + strlen(subject) + 1;
        if (offset < first || offset >= end)
            continue;
        unknown--;
        *count += !offset_set_has(&limits->counted, offset) && queue_subjects_match(wanted, subject);
        pace_charge(q->leader->log->env, wanted->size);
    }
    return unknown == 0;
}

uint64_t limits_note_removed(struct served_queue *q, const struct offset_set *removed,
                             const struct bytes *subjects)
{
    struct limits *limits = q->limits;
    const struct queue_state *s = q->state;
    const int64_t cursor = queue_state_lowest_cursor(s);
    if (offset_set_within(removed, cursor, limits->counted_end).first == limits->counted_end)
        return 0;
    limits->is_stored_stale = true;
    uint64_t count = 0;
    OFFSET_SET_FOR_EACH (run, removed, queue_state_highest_cursor(s), limits->counted_end)
        count += offset_set_count(&limits->counted, run.first, run.end);
    const bool is_known = count_untracked(q, removed, subjects, &count);
    limits->backlog.messages -= (int64_t)count;
    limits->unpassed -= (int64_t)count;
    if (q->filter != NULL && (!is_known || s->skipped.count > 0))
        totals_note_estimate(q);
    /* The set has no sizes, and does not show which records were taken up out of order. */
    if (!is_known || q->settings.max_bytes != QUEUE_NO_LIMIT || s->levels > 1 || s->skipped.count > 0)
        limits_recount(q);
    return count;
}

void limits_note_taken(struct served_queue *q, int64_t offset, const struct message_facts *facts)
{
    if (q->settings.counts_backlog && env_sabotaged(q->leader->log->env, SABOTAGE_TAKEN_STILL_COUNTED))
        return;
    if (offset < q->limits->counted_end && facts->due_ms == 0)
        add(&q->limits->backlog, facts, -1);
}

void limits_note_passed(struct served_queue *q, int64_t offset)
{
    q->limits->unpassed -= offset < q->limits->counted_end;
}

/* Counts the indexed backlog without reading it, if all its records count and their sizes do not matter. */
static void count_from_index(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    struct side_index *index = served_queue_index(q);
    uint64_t delayed;
    if (index == NULL || !q->leader->log->is_private || q->settings.max_bytes != QUEUE_NO_LIMIT ||
        (s->flags & QUEUE_HAS_MARKERS) != 0 || s->skipped.count > 0 ||
        side_index_end(index) < queue_state_highest_cursor(s) ||
        side_index_count_due(index, (struct due_position){0}, queue_state_lowest_cursor(s), &delayed) != 0 ||
        delayed > 0)
        return;
    q->limits->counted_end = side_index_end(index);
    q->limits->unpassed = q->limits->backlog.messages =
        q->limits->counted_end - s->passed - served_queue_skips_ahead(q, q->limits->counted_end);
}

static void count_record(struct served_queue *q, int64_t offset, const struct cached_record *record)
{
    const struct queue_state *s = q->state;
    if (offset < s->next[served_queue_level(q, record->facts.priority)] || !served_queue_matches(q, record))
        return;
    q->limits->unpassed++;
    if (record->facts.due_ms == 0 && range_set_at(&s->skipped, offset) == NULL) {
        add(&q->limits->backlog, &record->facts, 1);
        track(q, offset);
    } else {
        leave_untracked(q, offset);
    }
}

/* Counts a record without reading it, if its subject decides. Returns false otherwise. */
static bool count_listed(struct served_queue *q, int64_t offset)
{
    if (filter_selector(q->filter) != NULL || q->settings.max_bytes != QUEUE_NO_LIMIT ||
        q->state->skipped.count > 0 || !listing_has(q, offset) ||
        stream_index_may_be_delayed(q->leader->log->index, offset) || !served_queue_spend(q))
        return false;
    q->limits->unpassed++;
    q->limits->backlog.messages++;
    track(q, offset);
    return true;
}

bool limits_count_omits_records(const struct served_queue *q)
{
    return q->limits->omitted.runs > 0;
}

/* Returns true if an omitted record has healed, or has been given up. */
static bool omitted_records_have_changed(const struct served_queue *q)
{
    OFFSET_SET_FOR_EACH (run, &q->limits->omitted, 0, INT64_MAX)
        if (offset_set_skip(&queue_log_losses(q->leader->log)->unreadable, run.first) < run.end)
            return true;
    return false;
}

bool limits_count_backlog(struct served_queue *q)
{
    struct limits *limits = q->limits;
    if (omitted_records_have_changed(q))
        limits_recount(q);
    /* Compaction may remove counted records. One more count per turnover of the backlog corrects that. */
    const struct queue_log *log = q->leader->log;
    if (log->has_holes && !log->has_removals && !log->is_private &&
        queue_state_lowest_cursor(q->state) >= limits->recount_offset) {
        limits_recount(q);
        limits->recount_offset = served_queue_end(q);
    }
    if (limits->counted_end == 0)
        count_from_index(q);
    limits->counted_end = max_i64(limits->counted_end, queue_state_lowest_cursor(q->state));
    offset_set_remove(&limits->counted, 0, queue_state_lowest_cursor(q->state));
    while (limits->counted_end < served_queue_end(q)) {
        const int64_t readable = offset_set_skip(&queue_log_losses(log)->unreadable, limits->counted_end);
        if (readable > limits->counted_end) {
            offset_set_add(&limits->omitted, limits->counted_end, readable);
            limits->counted_end = readable;
            continue;
        }
        if (count_listed(q, limits->counted_end)) {
            limits->counted_end++;
            continue;
        }
        struct cached_record record;
        enum read_result result = served_queue_examine(q, limits->counted_end, NULL, &record);
        if (result == READ_LATER || result == READ_DELETED)
            return false;
        if (result == READ_DONE)
            count_record(q, limits->counted_end, &record);
        limits->counted_end = result == READ_HOLE ? record.hole_end : limits->counted_end + 1;
    }
    return true;
}

static struct length ready_length(const struct served_queue *q)
{
    const struct range_set *open = &q->state->open;
    return (struct length){q->limits->backlog.messages + (int64_t)open->messages_in[MESSAGE_READY],
                           q->limits->backlog.bytes + (int64_t)open->ready_bytes};
}

void limits_count(struct served_queue *q)
{
    if (q->settings.counts_backlog)
        q->is_waiting |= !limits_count_backlog(q);
}

int64_t limits_counted_end(const struct served_queue *q)
{
    return max_i64(q->limits->counted_end, queue_state_lowest_cursor(q->state));
}

uint64_t limits_counted_ready(const struct served_queue *q)
{
    return (uint64_t)(max_i64(q->limits->backlog.messages, 0) +
                      (int64_t)q->state->open.messages_in[MESSAGE_READY]);
}

uint64_t limits_counted_backlog(const struct served_queue *q)
{
    int64_t count = q->limits->unpassed + (int64_t)q->state->deferred - (int64_t)q->state->skipped.messages;
    return (uint64_t)max_i64(count, max_i64(q->limits->backlog.messages, 0));
}

static bool exceeds(const struct served_queue *q, struct length length)
{
    const struct queue_settings *s = &q->settings;
    return (s->max_length != QUEUE_NO_LIMIT && length.messages > s->max_length) ||
           (s->max_bytes != QUEUE_NO_LIMIT && length.bytes > s->max_bytes);
}

/* ---- enforcing ---- */

/* Leaves out the messages that are set aside for offers, with the average size. */
static struct length unclaimed_length(const struct served_queue *q)
{
    const struct length ready = ready_length(q);
    const int64_t rest = max_i64(ready.messages - (int64_t)q->line->set_aside, 0);
    return q->line->set_aside == 0
               ? ready
               : (struct length){rest, rest > 0 ? ready.bytes / ready.messages * rest : 0};
}

static void drop_head(struct served_queue *q)
{
    struct run run;
    while (exceeds(q, unclaimed_length(q)) && !line_is_in_grace(q) && leader_may_discard(q->leader) &&
           backlog_find_oldest(q, &run)) {
        struct length rest = unclaimed_length(q);
        do {
            rest.messages--;
            rest.bytes -= run.range.body_size;
            run_add(q, &run);
        } while (exceeds(q, rest) && run_find_more(q, &run));
        run_take(q, &run);
        leases_dead_letter(q, &run.range, DEATH_MAXLEN, NULL);
        leader_wake_in(q->leader, 0); /* The queue has a new head, which may expire. */
    }
}

/* A pass can combine several settlements and publishes, whose order is unknown. Only a message that would
 * overflow in every order is dropped. */
void limits_drop_requeued(struct served_queue *q)
{
    if (!q->profile.drops_returned || q->settings.overflow != OVERFLOW_DROP_HEAD || !limits_are_set(q) ||
        q->state->open.returned == 0)
        return;
    const int64_t demand = (int64_t)dispatch_demand(q);
    const int64_t others = demand - 1 + max_i64(0, limits_counted_end(q) - q->fresh_end);
    const struct length ready = unclaimed_length(q);
    struct run run;
    if (demand == 0 || !exceeds(q, (struct length){ready.messages - others, others == 0 ? ready.bytes : 0}) ||
        !leader_may_discard(q->leader) || !backlog_find_oldest(q, &run))
        return;
    run_add(q, &run);
    run_take(q, &run);
    leases_dead_letter(q, &run.range, DEATH_MAXLEN, NULL);
}

void limits_enforce(struct served_queue *q)
{
    if (!limits_are_set(q))
        return;
    unsigned reads = q->reads_left;
    bool is_counted = limits_count_backlog(q);
    q->limits->is_overfilled &= !is_counted || exceeds(q, ready_length(q));
    /* A partial count is too low, so it never drops too much. */
    if (q->settings.overflow == OVERFLOW_DROP_HEAD && !inactivity_ends_with_returned(q)) {
        served_queue_begin_step(q, reads);
        drop_head(q);
    }
    q->is_waiting |= !is_counted;
}

/* ---- publishes ---- */

static bool screens_length(const struct served_queue *q)
{
    return limits_are_set(q) && q->settings.overflow != OVERFLOW_DROP_HEAD;
}

/* Returns the facts of each record, which the caller frees, or NULL if the batch is compressed or malformed.
 */
static struct message_facts *facts_of_batch(const struct batch_header *header, const struct slice *batch)
{
    struct batch_reader reader;
    if (batch_codec_of(header) != BATCH_NONE || batch_reader_init(&reader, batch->data, batch->size, 0) != 0)
        return NULL;
    struct bytes facts = {0};
    struct record record;
    while (batch_reader_next(&reader, &record) == 1)
        message_facts_of(&record, (struct message_facts *)bytes_extend(&facts, sizeof(struct message_facts)));
    batch_reader_close(&reader);
    if (facts.size == (size_t)header->record_count * sizeof(struct message_facts))
        return (struct message_facts *)facts.data;
    bytes_close(&facts);
    return NULL;
}

/* Returns the waiting dead letters that count against the length. With another `overflow`, they would only
 * cause more dead letters. */
static struct length waiting_length(const struct served_queue *q)
{
    if (q->settings.overflow != OVERFLOW_REJECT_PUBLISH ||
        env_sabotaged(q->leader->log->env, SABOTAGE_WAITING_COPIES_UNLIMITED))
        return (struct length){0};
    return (struct length){(int64_t)q->state->open.waiting, (int64_t)q->state->open.waiting_bytes};
}

/* Marks the records that do not fit beside `waiting`, and returns their number or an error. */
static int64_t find_overflow(struct served_queue *q, const struct batch_header *header,
                             const struct slice *batch, struct length waiting, unsigned char *verdicts)
{
    if (q->limits->counted_end < served_queue_end(q))
        return ERR_QUEUE_LOADING;
    struct message_facts *facts = facts_of_batch(header, batch);
    if (facts == NULL)
        return ERR_INVALID_ARGUMENT;
    release_stable(q);
    struct length length = unclaimed_length(q);
    length.messages += q->limits->reserved.messages;
    length.bytes += q->limits->reserved.bytes;
    /* A message that a waiting consumer takes immediately is never ready. */
    int64_t demand =
        min_i64((int64_t)dispatch_demand(q), (int64_t)served_queue_capacity(q)) - length.messages;
    if (demand >= 0)
        length = (struct length){0};
    if (waiting.messages > 0 && exceeds(q, (struct length){waiting.messages + 1, waiting.bytes + 1}))
        demand = 0;
    int64_t count = 0;
    for (int32_t i = 0; i < header->record_count; i++) {
        if (verdicts[i] != FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED || facts[i].due_ms != 0)
            continue;
        if (demand > 0) {
            demand--;
            continue;
        }
        add(&length, &facts[i], 1);
        if (exceeds(q, (struct length){length.messages + waiting.messages, length.bytes + waiting.bytes})) {
            verdicts[i] = exceeds(q, length) ? FLOTILLA__APPEND_VERDICT__VERDICT_FULL
                                             : FLOTILLA__APPEND_VERDICT__VERDICT_WAITING_LENGTH;
            add(&length, &facts[i], -1);
            count++;
        }
    }
    free(facts);
    return count > 0 && line_is_in_grace(q) ? ERR_QUEUE_LOADING : count;
}

static bool dead_letters_overflow(const struct served_queue *q)
{
    return q->settings.overflow == OVERFLOW_REJECT_PUBLISH_DLX && q->settings.dead_letter != DEAD_LETTER_DROP;
}

static bool can_dead_letter(const struct served_queue *q, int64_t count)
{
    if (q->limits->is_overfilled) /* Rejected messages would otherwise feed the cycle without limit. */
        return false;
    return count <= REJECTED_DEAD_LETTERS_MAX && (uint64_t)count <= served_queue_capacity(q) &&
           q->state->skipped.count + (uint64_t)count <= skipped_ranges_limit(q);
}

static bool has_died_here(const struct served_queue *q, const struct record *letter)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    const struct queue_meta *own = metadata_queue_by_id(runtime->metadata(runtime->data), q->id);
    struct death death;
    for (const struct record_header *h = letter->headers; h < letter->headers + letter->header_count; h++)
        if (message_header_has_name(h, HEADER_DEATH) && death_decode(h->value, h->value_size, &death) &&
            (own == NULL || strcmp(death.queue, own->name) == 0))
            return true;
    return false;
}

/* Returns true if `overflow` acts on a moved record that does not fit, the `count`th of its batch. Otherwise
 * the record waits in its source. A redriven message always waits, because a redrive must remove nothing. So
 * does a dead letter that has come back, which would circulate or be dropped as a cycle. */
static bool may_overflow(const struct served_queue *q, const struct record *record, int64_t count)
{
    if (message_header(record, HEADER_DEAD_REASON) == NULL)
        return false;
    return q->settings.overflow == OVERFLOW_DROP_HEAD ||
           (dead_letters_overflow(q) && can_dead_letter(q, count) &&
            served_queue_end(q) >= leader_log_end(q->leader) && !has_died_here(q, record));
}

/* Returns how many of a move's first records the queue takes. Fills `verdicts`, which was empty. */
static int32_t screen_move(struct served_queue *q, const struct batch_header *header,
                           const struct slice *batch, struct bytes *verdicts)
{
    const size_t size = (size_t)header->record_count;
    unsigned char *each =
        memset(bytes_extend(verdicts, size), FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED, size);
    /* The consumers cannot remove waiting dead letters, so a retry must not wait for that. */
    const int64_t overflow = find_overflow(q, header, batch, (struct length){0}, each);
    struct batch_reader reader;
    if (overflow == 0)
        return header->record_count;
    if ((overflow < 0 && screens_length(q)) || batch_reader_init(&reader, batch->data, batch->size, 0) != 0)
        return 0;
    struct record record;
    int32_t count = 0;
    for (int64_t excess = 0; batch_reader_next(&reader, &record) == 1; count++)
        if ((overflow < 0 || each[count] != FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED) &&
            !may_overflow(q, &record, ++excess))
            break;
    batch_reader_close(&reader);
    return count;
}

int32_t limits_count_fitting(struct served_queue *q, const struct batch_header *header,
                             const struct slice *batch, bool breaks_cycle)
{
    q->limits->is_overfilled |= breaks_cycle;
    if (!breaks_cycle && served_queue_is_at_waiting_limit(q))
        return 0;
    if (!limits_are_set(q) || breaks_cycle)
        return header->record_count;
    struct bytes verdicts = {0};
    const int32_t count = screen_move(q, header, batch, &verdicts);
    const bool is_full = verdicts.data[0] != FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
    bytes_close(&verdicts);
    /* A message above `max-bytes` enters an empty queue. It would otherwise block the later moves forever. */
    if (count == 0 && is_full && !line_is_in_grace(q) && ready_length(q).messages == 0 &&
        !exceeds(q, (struct length){1, 1}))
        return 1;
    return count;
}

int limits_propose_move(struct served_queue *q, const struct state_entry *entry, const struct slice *batch)
{
    struct batch_header header;
    struct bytes verdicts = {0};
    const bool is_screened = limits_are_set(q) && dead_letters_overflow(q) &&
                             batch_validate(batch->data, batch->size, &header, NULL) == 0 &&
                             screen_move(q, &header, batch, &verdicts) == header.record_count;
    /* The dead letters belong in the entry after the tied one, so the batch is counted afterwards. */
    q->limits->tied_header = is_screened ? &header : NULL;
    const int status = leader_propose_tied(q->leader, entry, batch);
    const bool is_proposed = is_screened && q->limits->tied_header == NULL;
    q->limits->tied_header = NULL;
    if (status == 0 && is_proposed)
        limits_batch_proposed(q, &header, batch, &verdicts);
    bytes_close(&verdicts);
    return status;
}

/* A record cannot depart before it is stable. Its batch waits only for as long as an ordinary commit takes,
 * because it holds back the router's other publishers. */
static int await_transactions(struct served_queue *q, unsigned char *verdicts, size_t count)
{
    enum { WAIT_MS = 250 };
    uint64_t now_ms = env_now_ms(q->leader->log->env);
    if (q->limits->wait_end_ms == 0)
        q->limits->wait_end_ms = now_ms + WAIT_MS;
    if (now_ms < q->limits->wait_end_ms)
        return ERR_QUEUE_LOADING;
    for (size_t i = 0; i < count; i++)
        if (verdicts[i] == FLOTILLA__APPEND_VERDICT__VERDICT_FULL)
            verdicts[i] = FLOTILLA__APPEND_VERDICT__VERDICT_BEHIND_TRANSACTION;
    return ERR_QUEUE_FULL;
}

int limits_admit(struct served_queue *q, const struct batch_header *header, const struct slice *batch,
                 struct screening *screening)
{
    size_t size = (size_t)header->record_count;
    if (served_queue_is_at_waiting_limit(q)) {
        memset(bytes_extend(&screening->verdicts, size), FLOTILLA__APPEND_VERDICT__VERDICT_WAITING_LIMIT,
               size);
        return ERR_QUEUE_FULL;
    }
    if (!screens_length(q))
        return 0;
    if (batch_codec_of(header) != BATCH_NONE)
        return ERR_INVALID_ARGUMENT;
    unsigned char *each =
        memset(bytes_extend(&screening->verdicts, size), FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED, size);
    bool is_stable = served_queue_end(q) >= leader_log_end(q->leader);
    if (is_stable)
        q->limits->wait_end_ms = 0;
    int64_t overflow = find_overflow(q, header, batch, waiting_length(q), each);
    if (overflow <= 0) {
        screening_clear(screening);
        return (int)overflow;
    }
    if (!dead_letters_overflow(q) || batch_is_transactional(header) || !can_dead_letter(q, overflow))
        return ERR_QUEUE_FULL;
    return is_stable ? 0 : await_transactions(q, each, size);
}

void limits_batch_proposed(struct served_queue *q, const struct batch_header *header,
                           const struct slice *batch, const struct bytes *verdicts)
{
    struct limits *limits = q->limits;
    if (limits->tied_header != NULL) {
        *limits->tied_header = *header;
        limits->tied_header = NULL;
        return;
    }
    bool is_stable = served_queue_end(q) >= batch_next_offset(header);
    /* The next batch can be admitted before the next pass, so this one is counted here. */
    if (!screens_length(q) || (is_stable && limits->counted_end != header->base_offset))
        return;
    struct message_facts *facts = facts_of_batch(header, batch);
    if (!is_stable) {
        struct unstable_batch unstable = {.end = batch_next_offset(header)};
        for (int32_t i = 0; facts != NULL && i < header->record_count; i++)
            add(&unstable.length, &facts[i], facts[i].due_ms == 0);
        reserve(limits, unstable);
        free(facts);
        return;
    }
    for (int32_t i = 0; facts != NULL && i < header->record_count; i++) {
        int64_t offset = limits->counted_end;
        if (verdicts != NULL && verdicts->data[i] == FLOTILLA__APPEND_VERDICT__VERDICT_FULL) {
            struct range range = served_queue_new_range(q, offset, &facts[i]);
            backlog_skip(q, offset, &facts[i]);
            leases_dead_letter(q, &range, DEATH_MAXLEN, NULL);
            plan_checkpoint(&q->leader->plan);
        } else if (facts[i].due_ms == 0) {
            add(&limits->backlog, &facts[i], 1);
        }
        limits->unpassed++;
        limits->counted_end++;
    }
    free(facts);
}
