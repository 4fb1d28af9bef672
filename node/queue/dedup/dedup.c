#include "node/queue/dedup/dedup.h"

#include "node/env/sabotage.h"
#include "node/queue/records/original.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/schema/queue_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <sodium/crypto_generichash_blake2b.h>
#include <stdlib.h>

enum { TIME_SKEW_MS = 1000 /* An earlier leader's time may be ahead by this much. */ };

struct dedup {
    struct queue_log *log;
    const struct recent_ids *ids;
    struct id_ring proposed; /* The ids of this term's batches that are not applied yet. */
    struct id_ring admitted; /* The new ids of the last screened batch, with their positions in it. */
    struct bytes entry;      /* Their id entry, or empty. */
    struct env_timer sweep;
    dedup_window_fn *window_ms;
    void *data;
};

/* ---- time ---- */

struct window {
    int64_t length_ms, now_ms;
    int64_t paused_ms;  /* The restore point while the cluster is paused, and otherwise `now_ms`. */
    int64_t expired_ms; /* The replicas may drop the ids up to this time. */
};

/* Ids outlast a pause, unless they crowd out new ones. */
static struct window read_window(const struct dedup *d, int64_t length_ms)
{
    const struct queue_log *log = d->log;
    bool is_crowded = id_ring_count(&d->ids->stored) >= DEDUP_IDS_MAX / 2;
    struct window w = {.length_ms = length_ms, .now_ms = max_i64(log->ops->time_ms(log), 1)};
    w.paused_ms =
        is_crowded || log->ops->paused_ms == NULL ? w.now_ms : min_i64(w.now_ms, log->ops->paused_ms(log));
    if (log->ops->clock_trusted(log))
        w.expired_ms = max_i64(w.paused_ms - length_ms, 0);
    return w;
}

/* An id that was added during a pause expires as usual, although the replicas keep it. */
static bool is_in_window(const struct window *w, const struct recent_id *id)
{
    int64_t end_ms = id->time_ms <= w->paused_ms ? w->paused_ms : w->now_ms;
    return id->time_ms > max_i64(end_ms - w->length_ms, 0);
}

/* Returns the latest time that an id can rightly have. */
static int64_t latest_ms_of(const struct dedup *d, const struct window *w)
{
    return d->log->ops->clock_trusted(d->log) ? w->now_ms + TIME_SKEW_MS : INT64_MAX;
}

static void on_sweep(struct env_timer *timer);

static void sweep_later(struct dedup *d)
{
    if (id_ring_count(&d->ids->stored) > 0 && !env_timer_running(&d->sweep))
        env_timer_start(d->log->env, &d->sweep, DEDUP_SWEEP_MS * NS_PER_MS, on_sweep);
}

/* An entry wakes an idle Raft group, so it must free at least half of the ids, or correct their times. */
static void on_sweep(struct env_timer *timer)
{
    struct dedup *d = container_of(timer, struct dedup, sweep);
    struct window w = read_window(d, d->window_ms(d->data));
    int64_t latest_ms = latest_ms_of(d, &w);
    uint32_t half = (id_ring_count(&d->ids->stored) + 1) / 2;
    bool frees_half = half > 0 && id_ring_count_until(&d->ids->stored, w.expired_ms, half) == half;
    if (w.expired_ms > 0 && (frees_half || d->ids->latest_ms > latest_ms)) {
        struct bytes entry = {0};
        recent_ids_encode_entry(w.expired_ms, latest_ms, &(struct id_ring){0}, &entry);
        (void)d->log->ops->propose(d->log, entry.data, entry.size); /* The next sweep tries again. */
        bytes_close(&entry);
    }
    sweep_later(d);
}

/* ---- screening ---- */

/* The facts by which the records of one batch are judged. */
struct check {
    const struct batch_header *header;
    struct window window;
    int64_t capacity; /* For new ids. */
};

static int64_t capacity_for(const struct dedup *d, const struct window *w, int32_t record_count)
{
    const struct id_ring *stored = &d->ids->stored;
    int64_t capacity = (int64_t)DEDUP_IDS_MAX - id_ring_count(stored) - id_ring_count(&d->proposed);
    if (capacity < record_count) /* The batch's own entry drops the expired ids. */
        capacity += id_ring_count_until(stored, w->expired_ms, (uint32_t)(record_count - capacity));
    return capacity;
}

static bool is_record_gone(const struct queue_log *log, int64_t offset)
{
    return offset < log->ops->start_offset(log) ||
           (log->has_removals && log->ops->skip_removed(log, offset) != offset);
}

static const struct recent_id *find_stored(const struct dedup *d, const struct check *c,
                                           const unsigned char *digest)
{
    const struct queue_log *log = d->log;
    const struct recent_id *id = id_ring_find(&d->ids->stored, digest);
    if (id == NULL || !is_in_window(&c->window, id))
        return NULL;
    if (env_sabotaged(log->env, SABOTAGE_ID_REMOVED_WITH_RECORD) && is_record_gone(log, id->offset))
        return NULL;
    /* An only replica may have lost the end of its log, and must then accept those messages again. */
    return log->ops->high_watermark == NULL || id->offset < log->ops->high_watermark(log) ? id : NULL;
}

/* A repetition shares the outcome of an open transaction only if it belongs to it. Another transaction may
 * wait for that outcome, because it has batches of its own. */
static int judge_repetition(const struct dedup *d, const struct check *c, const struct recent_id *original)
{
    const struct undecided_ids *open = recent_ids_find_undecided(d->ids, original->offset);
    if (open == NULL ||
        (open->producer_id == c->header->producer_id && open->producer_epoch == c->header->producer_epoch))
        return FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
    bool is_recent = llabs(c->window.now_ms - original->time_ms) < DEDUP_UNDECIDED_WAIT_MS;
    return is_recent || batch_is_transactional(c->header) ? ERR_QUEUE_LOADING
                                                          : FLOTILLA__APPEND_VERDICT__VERDICT_ID_UNDECIDED;
}

/* Returns an AppendVerdict or ERR_QUEUE_LOADING. Sets `original` for a duplicate. */
static int judge(struct dedup *d, const struct check *c, struct recent_id id, int64_t *original)
{
    if (id_ring_find(&d->proposed, id.digest) != NULL)
        return ERR_QUEUE_LOADING;
    const struct recent_id *found = find_stored(d, c, id.digest);
    if (found != NULL) {
        *original = found->offset;
        return judge_repetition(d, c, found);
    }
    if ((found = id_ring_find(&d->admitted, id.digest)) != NULL) {
        *original = original_in_batch((uint64_t)found->offset);
        return FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
    }
    if (id_ring_count(&d->admitted) >= c->capacity)
        return FLOTILLA__APPEND_VERDICT__VERDICT_ID_LIMIT;
    id_ring_push(&d->admitted, id);
    return FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
}

static struct recent_id id_of(const struct record_header *header, int64_t time_ms, size_t position)
{
    struct recent_id id = {.time_ms = time_ms, .offset = (int64_t)position};
    unsigned char hash[crypto_generichash_blake2b_BYTES_MIN];
    crypto_generichash_blake2b(hash, sizeof hash, header->value, header->value_size, NULL, 0);
    memcpy(id.digest, hash, ID_DIGEST_SIZE);
    return id;
}

/* Returns like dedup_admit, but leaves verdicts behind in every case. */
static int judge_records(struct dedup *d, const struct check *c, struct batch_reader *reader,
                         struct screening *s)
{
    bool has_duplicates = false, has_rejections = false;
    for (struct record record; batch_reader_next(reader, &record) == 1;) {
        const struct record_header *id = message_dedup_id(&record);
        int64_t original = ORIGINAL_NONE;
        int verdict = id != NULL ? judge(d, c, id_of(id, c->window.now_ms, s->verdicts.size), &original)
                                 : FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
        if (verdict < 0)
            return verdict;
        has_duplicates |= verdict == FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
        has_rejections |= verdict > FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
        bytes_put_u8(&s->verdicts, (uint8_t)verdict);
        bytes_append(&s->originals, &original, sizeof original);
    }
    if (has_rejections)
        screening_defer_repeated_ids(s);
    return has_duplicates || has_rejections ? ERR_QUEUE_FULL : 0;
}

static void discard_admitted(struct dedup *d)
{
    id_ring_clear(&d->admitted);
    bytes_close(&d->entry);
    bytes_init(&d->entry);
}

int dedup_admit(struct dedup *d, int64_t window_ms, const struct slice *batch, struct screening *s)
{
    struct batch_reader reader;
    discard_admitted(d);
    if (batch_reader_init(&reader, batch->data, batch->size, 0) != 0)
        return ERR_INVALID_ARGUMENT;
    struct check c = {.header = &reader.header, .window = read_window(d, window_ms)};
    c.capacity = capacity_for(d, &c.window, reader.header.record_count);
    int status = judge_records(d, &c, &reader, s);
    batch_reader_close(&reader);
    if (status != ERR_QUEUE_FULL)
        screening_clear(s);
    if (status != 0)
        discard_admitted(d);
    else if (id_ring_count(&d->admitted) > 0)
        recent_ids_encode_entry(c.window.expired_ms, latest_ms_of(d, &c.window), &d->admitted, &d->entry);
    return d->entry.size <= QUEUE_STATE_ENTRY_MAX ? status : ERR_INVALID_ARGUMENT;
}

const struct bytes *dedup_entry(const struct dedup *d)
{
    return d->entry.size > 0 ? &d->entry : NULL;
}

void dedup_proposed(struct dedup *d, int64_t base_offset)
{
    id_ring_push_batch(&d->proposed, &d->admitted, base_offset);
    discard_admitted(d);
}

void dedup_applied(struct dedup *d, int64_t end_offset)
{
    id_ring_drop_oldest(&d->proposed, id_ring_count_below(&d->proposed, end_offset));
    sweep_later(d);
}

/* ---- life cycle ---- */

struct dedup *dedup_create(struct queue_log *log, const struct recent_ids *ids, dedup_window_fn *window_ms,
                           void *data)
{
    struct dedup *d = memory_alloc(sizeof *d);
    *d = (struct dedup){.log = log, .ids = ids, .window_ms = window_ms, .data = data};
    d->proposed.env = d->admitted.env = log->env;
    sweep_later(d);
    return d;
}

void dedup_destroy(struct dedup *d)
{
    env_timer_stop(d->log->env, &d->sweep);
    discard_admitted(d);
    id_ring_clear(&d->proposed);
    free(d);
}
