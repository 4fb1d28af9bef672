#include "node/queue/dedup/dedup.h"

#include "node/base/assert.h"
#include "node/cluster/metadata/topic_config.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/records/original.h"
#include "node/security/fair_pool.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/schema/queue_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { TIME_SKEW_MS = 1000 /* An earlier leader's time may be ahead by this much. */ };
enum { SMALL_CHUNK_IDS = 4 };
enum { AWAITED_ORIGINALS_MAX = 16384 /* Originals that are rejected never arrive. */ };

struct dedup {
    struct queue_log *log;
    struct logger *logger;
    struct recent_ids ids;
    struct id_index *index; /* NULL until the first chunk. */

    bool leads;
    bool is_sealing; /* A new chunk is proposed, and not applied yet. */
    struct list held_keys;
    struct env_task task;
    struct id_ring proposed; /* The ids of this term's batches that are not applied yet. */
    struct id_ring admitted; /* The new ids of the last screened batch, with their positions in it. */
    struct bytes entry;      /* Their id entry, or empty. */
    /* The ids that a batch has repeated before they had an offset. The nonce counts the duplicates that are
     * not reported yet, and the offset is the position in the ring. */
    struct id_ring awaited;
    uint32_t awaited_count; /* Of the ids whose nonce is not 0. */
    struct env_timer sweep;
    struct dedup_owner owner;
    struct fair_hold share; /* See charge_owner. */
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
    bool is_crowded = id_ring_count(&d->ids.stored) >= limit_value(log->env, LIMIT_IDS_IN_MEMORY) / 2;
    struct window w = {.length_ms = length_ms, .now_ms = max_i64(log->ops->time_ms(log), 1)};
    w.paused_ms =
        is_crowded || log->ops->paused_ms == NULL ? w.now_ms : min_i64(w.now_ms, log->ops->paused_ms(log));
    if (log->ops->clock_trusted(log)) {
        w.expired_ms = max_i64(w.paused_ms - length_ms, 0);
    } else {
        w.length_ms = INT64_MAX;
        w.now_ms = max_i64(w.now_ms, d->ids.latest_ms);
    }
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
    if (id_ring_count(&d->ids.stored) + d->ids.chunks.size > 0 && !env_timer_running(&d->sweep))
        env_timer_start(d->log->env, &d->sweep, DEDUP_SWEEP_MS * NS_PER_MS, on_sweep);
}

/* An entry wakes an idle Raft group, so it must free a chunk or half of the ids, or correct their times. */
static void on_sweep(struct env_timer *timer)
{
    struct dedup *d = container_of(timer, struct dedup, sweep);
    struct window w = read_window(d, d->owner.window_ms(d->owner.data, d->ids.kind));
    int64_t latest_ms = latest_ms_of(d, &w);
    uint32_t half = (id_ring_count(&d->ids.stored) + 1) / 2;
    bool frees_half = half > 0 && id_ring_count_until(&d->ids.stored, w.expired_ms, half) == half;
    const struct id_chunk *oldest = recent_ids_chunk(&d->ids, d->ids.first_chunk);
    bool frees_chunk = oldest != NULL && oldest->latest_ms <= w.expired_ms;
    if (w.expired_ms > 0 && (frees_half || frees_chunk || d->ids.latest_ms > latest_ms)) {
        struct bytes entry = {0};
        recent_ids_encode_entry(d->ids.kind, w.expired_ms, latest_ms, &(struct id_ring){0}, &entry);
        (void)d->log->ops->propose(d->log, entry.data, entry.size); /* The next sweep tries again. */
        bytes_close(&entry);
    }
    sweep_later(d);
}

/* ---- sealing ---- */

/* Half a chunk stays in memory, so that the checks in flight stay valid. */
static void seal_if_due(struct dedup *d)
{
    struct env *env = d->log->env;
    uint32_t count = (uint32_t)env_threshold(env, THRESHOLD_ID_CHUNK, ID_CHUNK_IDS, SMALL_CHUNK_IDS);
    if (d->is_sealing || d->log->ops->read_entry == NULL ||
        recent_ids_count_decided(&d->ids) < count + count / 2)
        return;
    struct chunk_entry head = {d->ids.kind, false, recent_ids_next_chunk(&d->ids), d->ids.secret,
                               env_random(env)};
    struct bytes entry = {0};
    if (d->ids.chunks.size == 0)
        env_random_bytes(env, &head.secret, sizeof head.secret);
    chunk_entry_begin(&head, &entry);
    id_ring_encode(&d->ids.stored, count, &entry);
    d->is_sealing = d->log->ops->propose(d->log, entry.data, entry.size) == 0;
    env_threshold_exceeded(env, THRESHOLD_ID_CHUNK);
    bytes_close(&entry);
}

/* ---- checks ---- */

static struct recent_id unknown_id(const unsigned char *digest)
{
    struct recent_id id = {.offset = -1};
    memcpy(id.digest, digest, ID_DIGEST_SIZE);
    return id;
}

/* Searches the memory too, because its ids may be sealed before the batch is screened. Returns like
 * dedup_check_start. */
static bool start_search(struct dedup *d, struct dedup_check *check, void (*cb)(struct id_search *search))
{
    const struct id_ring *stored = &d->ids.stored;
    struct recent_id *ids = (struct recent_id *)check->search.ids.data;
    size_t count = check->search.ids.size / sizeof *ids;
    uint32_t decided = recent_ids_count_decided(&d->ids);
    check->end_offset =
        decided > 0 ? id_ring_at(stored, decided - 1)->offset + 1 : recent_ids_sealed_end(&d->ids);
    for (size_t i = 0; i < count; i++) {
        const struct recent_id *found = id_ring_find(stored, ids[i].digest);
        if (found != NULL)
            ids[i] = *found;
    }
    if (count == 0 || d->index == NULL || d->ids.chunks.size == 0)
        return true;
    id_index_search(d->index, &check->search, cb);
    return false;
}

bool dedup_check_start(struct dedup *d, struct dedup_check *check, const struct slice *batch,
                       const uint64_t *fingerprints, size_t fingerprint_count,
                       void (*cb)(struct id_search *search))
{
    struct batch_reader reader;
    if (batch_reader_init(&reader, batch->data, batch->size, 0) != 0)
        return true;
    for (struct record record; batch_reader_next(&reader, &record) == 1;) {
        const struct record_header *header = message_dedup_id(&record);
        const size_t position = check->has_id.size;
        bytes_put_u8(&check->has_id, header != NULL);
        if (header != NULL) {
            struct recent_id id = {.offset = -1};
            id_digest(header->value, header->value_size, id.digest);
            const uint64_t nonce = d->ids.kind != ID_OF_MESSAGE && position < fingerprint_count
                                       ? fingerprints[position]
                                       : message_id_nonce(&record);
            bytes_append(&check->search.ids, &id, sizeof id);
            bytes_append(&check->nonces, &nonce, sizeof nonce);
        }
    }
    batch_reader_close(&reader);
    return start_search(d, check, cb);
}

bool dedup_search_start(struct dedup *d, struct dedup_check *check, const unsigned char *digests,
                        size_t count, void (*cb)(struct id_search *search))
{
    for (size_t i = 0; i < count; i++) {
        const struct recent_id id = unknown_id(digests + i * ID_DIGEST_SIZE);
        bytes_append(&check->search.ids, &id, sizeof id);
    }
    return start_search(d, check, cb);
}

void dedup_check_close(struct dedup_check *check)
{
    if (check->search.cb != NULL)
        list_remove(&check->search.node);
    bytes_close(&check->search.ids);
    bytes_close(&check->has_id);
    bytes_close(&check->nonces);
}

/* ---- screening ---- */

/* The facts by which the records of one batch are judged. */
struct facts {
    const struct batch_header *header;
    struct window window;
    int64_t capacity;     /* For new ids. */
    int64_t searched_end; /* See struct dedup_check. */
    bool has_search_failed;
    bool compares_content;
};

static int64_t capacity_for(const struct dedup *d, const struct window *w, int32_t record_count)
{
    const struct id_ring *stored = &d->ids.stored;
    int64_t limit = (int64_t)min_u64(limit_value(d->log->env, LIMIT_IDS_IN_MEMORY), INT32_MAX);
    limit = min_i64(limit, id_ring_count(stored) + (int64_t)min_u64(fair_table_room(&d->share), INT32_MAX));
    int64_t capacity = limit - id_ring_count(stored) - id_ring_count(&d->proposed);
    if (capacity < record_count) /* The batch's own entry drops the expired ids. */
        capacity += id_ring_count_until(stored, w->expired_ms, (uint32_t)(record_count - capacity));
    return capacity;
}

static bool is_record_gone(const struct queue_log *log, int64_t offset)
{
    return offset < log->ops->start_offset(log) ||
           (log->has_removals && log->ops->skip_removed(log, offset) != offset);
}

/* Brings the result of a search up to date. Returns true if it is an original within the window. */
static bool find_original(const struct dedup *d, const struct facts *c, struct recent_id *id)
{
    const struct queue_log *log = d->log;
    const struct recent_id *stored = id_ring_find(&d->ids.stored, id->digest);
    const struct id_chunk *chunk = recent_ids_chunk_at(&d->ids, id->offset);
    if (stored != NULL)
        *id = *stored;
    else
        id->time_ms = chunk != NULL ? min_i64(id->time_ms, chunk->latest_ms) : 0;
    if (!is_in_window(&c->window, id))
        return false;
    if (id_kind_is_location(d->ids.kind))
        return true;
    if (env_sabotaged(log->env, SABOTAGE_ID_REMOVED_WITH_RECORD) && is_record_gone(log, id->offset))
        return false;
    /* An only replica may have lost the end of its log, and must then accept those messages again. */
    return log->ops->high_watermark == NULL || id->offset < log->ops->high_watermark(log);
}

/* A repetition shares the outcome of an open transaction only if it belongs to it. Another transaction may
 * wait for that outcome, because it has batches of its own. */
static int judge_repetition(const struct dedup *d, const struct facts *c, const struct recent_id *original)
{
    const struct undecided_ids *open = recent_ids_find_undecided(&d->ids, original->offset);
    if (open == NULL ||
        (open->producer_id == c->header->producer_id && open->producer_epoch == c->header->producer_epoch))
        return FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
    return batch_is_transactional(c->header) ? ERR_QUEUE_LOADING
                                             : FLOTILLA__APPEND_VERDICT__VERDICT_ID_UNDECIDED;
}

/* Brings the result of a search up to date. Returns like dedup_find. */
static int find(const struct dedup *d, const struct facts *c, struct recent_id *id)
{
    if (dedup_is_proposed(d, id->digest) || c->searched_end < recent_ids_sealed_end(&d->ids))
        return ERR_QUEUE_LOADING;
    return find_original(d, c, id);
}

/* Works like find for the ids of another kind that are in memory. Those are the newest, which is enough for
 * a race. */
static int find_recent(const struct dedup *d, enum id_kind kind, struct facts c, struct recent_id *id)
{
    c.searched_end = INT64_MAX;
    *id = unknown_id(id->digest);
    return d->owner.kinds[kind] != NULL ? find(d->owner.kinds[kind], &c, id) : 0;
}

/* The key of a job is an ordinary id for a router that is below FEATURE_LEVEL_1_1, so the two may have stored
 * it as different kinds. Returns like find, and sets `holder` to the detection that has the id. */
static int find_in_any_kind(const struct dedup *d, const struct facts *c, struct recent_id *id,
                            const struct dedup **holder)
{
    int status = find(*holder = d, c, id);
    for (enum id_kind kind = ID_OF_MESSAGE; kind <= ID_OF_JOB && status == 0; kind++) {
        if ((kind == ID_OF_JOB) != (d->ids.kind == ID_OF_JOB)) {
            *holder = d->owner.kinds[kind];
            status = find_recent(d, kind, *c, id);
        }
    }
    return status;
}

/* A repetition can overtake its original while the topic grows, and is then sent to another partition.
 * Returns like find. */
static int is_sent_elsewhere(const struct dedup *d, const struct facts *c, struct recent_id id,
                             uint64_t fingerprint)
{
    if (d->ids.kind == ID_OF_MESSAGE || env_sabotaged(d->log->env, SABOTAGE_LOCATION_IGNORED))
        return 0;
    int status = find_recent(d, id_kind_of_locations(d->ids.kind), *c, &id);
    return status == 1 ? location_has_content(id.nonce, fingerprint) : status;
}

static bool is_reused(const struct dedup *d, const struct facts *c, const struct recent_id *original,
                      uint64_t fingerprint)
{
    return c->compares_content && fingerprints_differ(original->nonce, fingerprint) &&
           !env_sabotaged(d->log->env, SABOTAGE_CONTENT_UNCOMPARED);
}

/* Judges the record at `position`, whose search had the result `id`. Returns an AppendVerdict or
 * ERR_QUEUE_LOADING. Sets `original` for a duplicate, with an offset as in original.h. */
static int judge(struct dedup *d, const struct facts *c, struct recent_id id, size_t position, uint64_t nonce,
                 struct recent_id *original)
{
    const struct dedup *holder;
    int status = find_in_any_kind(d, c, &id, &holder);
    if (status < 0)
        return status;
    if (status == 1) {
        *original = id;
        return is_reused(d, c, &id, nonce) ? FLOTILLA__APPEND_VERDICT__VERDICT_ID_REUSED
                                           : judge_repetition(holder, c, &id);
    }
    if (c->has_search_failed)
        return FLOTILLA__APPEND_VERDICT__VERDICT_ID_UNCHECKED;
    if ((status = is_sent_elsewhere(d, c, id, nonce)) != 0)
        return status < 0 ? status : FLOTILLA__APPEND_VERDICT__VERDICT_ID_ELSEWHERE;
    const struct recent_id *earlier = id_ring_find(&d->admitted, id.digest);
    if (earlier != NULL && is_reused(d, c, earlier, nonce))
        return FLOTILLA__APPEND_VERDICT__VERDICT_ID_REUSED;
    if (earlier != NULL) {
        *original = *earlier;
        original->offset = original_in_batch((uint64_t)earlier->offset);
        return FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
    }
    if (id_ring_count(&d->admitted) >= c->capacity) {
        limit_reached(d->log->env, LIMIT_IDS_IN_MEMORY);
        fair_hold_deny(&d->share);
        return FLOTILLA__APPEND_VERDICT__VERDICT_ID_LIMIT;
    }
    id.time_ms = c->window.now_ms;
    id.offset = (int64_t)position;
    id.nonce = nonce;
    id_ring_push(&d->admitted, id);
    return FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
}

/* Returns like dedup_admit, but leaves verdicts behind in every case. */
static int judge_records(struct dedup *d, const struct facts *c, const struct dedup_check *check,
                         struct screening *s)
{
    const struct recent_id *ids = (const struct recent_id *)check->search.ids.data;
    const uint64_t *nonces = (const uint64_t *)check->nonces.data;
    bool has_duplicates = false, has_rejections = false;
    for (size_t i = 0; i < check->has_id.size; i++) {
        struct recent_id original = {.offset = ORIGINAL_NONE};
        int verdict = check->has_id.data[i] ? judge(d, c, *ids++, i, *nonces++, &original)
                                            : FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
        if (verdict < 0)
            return verdict;
        has_duplicates |= verdict == FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
        has_rejections |= verdict > FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE;
        bytes_put_u8(&s->verdicts, (uint8_t)verdict);
        bytes_append(&s->originals, &original.offset, sizeof original.offset);
        bytes_append(&s->nonces, &original.nonce, sizeof original.nonce);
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

static struct facts begin_batch(struct dedup *d, int64_t window_ms, const struct batch_header *header,
                                int64_t searched_end, bool has_search_failed)
{
    struct window w = read_window(d, window_ms);
    discard_admitted(d);
    return (struct facts){header,
                          w,
                          capacity_for(d, &w, header->record_count),
                          searched_end,
                          has_search_failed,
                          .compares_content = d->ids.kind == ID_OF_REQUEST};
}

static void encode_admitted(struct dedup *d, const struct window *w)
{
    recent_ids_encode_entry(d->ids.kind, w->expired_ms, latest_ms_of(d, w), &d->admitted, &d->entry);
}

int dedup_admit(struct dedup *d, int64_t window_ms, const struct batch_header *header,
                const struct dedup_check *check, struct screening *s)
{
    const struct facts c = begin_batch(d, window_ms, header, check->end_offset, check->search.has_failed);
    if (check->has_id.size != (size_t)header->record_count)
        return ERR_INVALID_ARGUMENT;
    int status = judge_records(d, &c, check, s);
    if (status != ERR_QUEUE_FULL)
        screening_clear(s);
    if (status != 0)
        discard_admitted(d);
    else if (id_ring_count(&d->admitted) > 0)
        encode_admitted(d, &c.window);
    return d->entry.size <= QUEUE_STATE_ENTRY_MAX ? status : ERR_INVALID_ARGUMENT;
}

const struct bytes *dedup_entry(const struct dedup *d)
{
    return d->entry.size > 0 ? &d->entry : NULL;
}

bool dedup_is_proposed(const struct dedup *d, const unsigned char *digest)
{
    return id_ring_find(&d->proposed, digest) != NULL;
}

/* ---- reports of duplicates ---- */

static void report_dropped(struct dedup *d, struct bytes *originals)
{
    if (originals->size > 0)
        d->owner.dropped(d->owner.data, (const int64_t *)originals->data, originals->size / sizeof(int64_t));
    bytes_close(originals);
}

static void clear_awaited(struct dedup *d)
{
    id_ring_clear(&d->awaited);
    d->awaited_count = 0;
}

static struct recent_id *find_awaited(const struct dedup *d, const unsigned char *digest)
{
    const struct recent_id *found = id_ring_find(&d->awaited, digest);
    return found != NULL ? id_ring_at(&d->awaited, (uint32_t)found->offset) : NULL;
}

static void await_original(struct dedup *d, struct recent_id id)
{
    if (id_ring_count(&d->awaited) == AWAITED_ORIGINALS_MAX)
        clear_awaited(d);
    id.offset = id_ring_count(&d->awaited);
    id.nonce = 0;
    if (find_awaited(d, id.digest) == NULL)
        id_ring_push(&d->awaited, id);
    d->awaited_count += find_awaited(d, id.digest)->nonce++ == 0;
}

void dedup_note_verdicts(struct dedup *d, const struct dedup_check *check, const struct screening *s)
{
    const struct recent_id *ids = (const struct recent_id *)check->search.ids.data;
    const int64_t *originals = (const int64_t *)s->originals.data;
    struct bytes stored = {0};
    for (size_t i = 0; i < s->verdicts.size; ids += check->has_id.data[i++]) {
        if (s->verdicts.data[i] == FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED)
            break;
        if (s->verdicts.data[i] != FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE)
            continue;
        if (original_is_in_batch(originals[i]))
            await_original(d, *ids);
        else
            bytes_append(&stored, &originals[i], sizeof *originals);
    }
    report_dropped(d, &stored);
}

static void report_awaited(struct dedup *d, int64_t base_offset)
{
    struct bytes originals = {0};
    for (uint32_t i = 0; i < id_ring_count(&d->admitted) && d->awaited_count > 0; i++) {
        const struct recent_id *id = id_ring_at(&d->admitted, i);
        struct recent_id *awaited = find_awaited(d, id->digest);
        const int64_t offset = base_offset + id->offset;
        d->awaited_count -= awaited != NULL && awaited->nonce > 0;
        for (; awaited != NULL && awaited->nonce > 0; awaited->nonce--)
            bytes_append(&originals, &offset, sizeof offset);
    }
    if (d->awaited_count == 0)
        clear_awaited(d);
    report_dropped(d, &originals);
}

void dedup_proposed(struct dedup *d, int64_t base_offset)
{
    id_ring_push_batch(&d->proposed, &d->admitted, base_offset);
    if (d->awaited_count > 0)
        report_awaited(d, base_offset);
    discard_admitted(d);
}

/* ---- locations ---- */

int dedup_find(const struct dedup *d, int64_t window_ms, const struct dedup_check *check, size_t position,
               struct recent_id *id)
{
    const struct facts c = {.window = read_window(d, window_ms), .searched_end = check->end_offset};
    *id = ((const struct recent_id *)check->search.ids.data)[position];
    int status = find(d, &c, id);
    return status == 0 && check->search.has_failed ? ERR_QUEUE_LOADING : status;
}

int dedup_add_locations(struct dedup *d, int64_t window_ms, struct id_ring *locations)
{
    const struct window w = read_window(d, window_ms);
    const uint32_t count = id_ring_count(locations), proposed = id_ring_count(&d->proposed);
    if (capacity_for(d, &w, (int32_t)count) < count) {
        limit_reached(d->log->env, LIMIT_IDS_IN_MEMORY);
        fair_hold_deny(&d->share);
        return ERR_LIMIT_REACHED;
    }
    for (uint32_t i = 0; i < count; i++)
        id_ring_at(locations, i)->time_ms = w.now_ms;
    struct bytes entry = {0};
    recent_ids_encode_entry(d->ids.kind, w.expired_ms, latest_ms_of(d, &w), locations, &entry);
    int status = d->log->ops->propose(d->log, entry.data, entry.size);
    if (status == 0)
        id_ring_push_batch(&d->proposed, locations,
                           proposed > 0 ? id_ring_at(&d->proposed, proposed - 1)->offset + 1 : 0);
    bytes_close(&entry);
    return status;
}

/* ---- idempotency keys ---- */

/* A request that waits for its search, and then for the commit of an earlier request with its key. Keys have
 * no order, so it waits outside the partition's queue. */
struct held_key {
    struct list node;
    struct dedup *dedup;
    struct produce_req *req;
    struct slice batch;
    struct dedup_check check;
    bool is_searched;
};

static void release_key(struct held_key *k)
{
    const struct recent_id *id = (const struct recent_id *)k->check.search.ids.data;
    if (k->is_searched)
        k->req->key = (struct idempotency_search){id->offset, id->time_ms, id->nonce, k->check.end_offset,
                                                  k->check.search.has_failed};
    list_remove(&k->node);
    dedup_check_close(&k->check);
    k->dedup->log->ops->resume_append(k->dedup->log, k->req, &k->batch);
    slice_unref(&k->batch);
    free(k);
}

static bool may_release(const struct held_key *k)
{
    const struct recent_id *id = (const struct recent_id *)k->check.search.ids.data;
    bool is_proposed = false;
    for (enum id_kind kind = 0; kind < ID_KINDS; kind++) {
        const struct dedup *d = k->dedup->owner.kinds[kind];
        is_proposed |= d != NULL && dedup_is_proposed(d, id->digest);
    }
    return k->is_searched && !is_proposed;
}

static void on_key_searched(struct id_search *search)
{
    struct held_key *k = container_of(search, struct held_key, check.search);
    k->is_searched = true;
    if (may_release(k))
        release_key(k);
}

static void hold_key(struct dedup *d, struct produce_req *req, const struct slice *batch, struct recent_id id)
{
    struct held_key *k = memory_alloc(sizeof *k);
    *k = (struct held_key){.dedup = d, .req = req, .batch = slice_ref(*batch)};
    list_push(&d->held_keys, &k->node);
    bytes_append(&k->check.search.ids, &id, sizeof id);
    k->is_searched = start_search(d, &k->check, on_key_searched);
}

int dedup_admit_key(struct dedup *d, int64_t window_ms, bool compares_content, struct produce_req *req,
                    const struct batch_header *header, const struct slice *batch)
{
    struct facts c = begin_batch(d, window_ms, header, req->key.end_offset, req->key.has_failed);
    c.compares_content &= compares_content;
    struct recent_id found = {
        .time_ms = req->key.time_ms, .offset = req->key.offset, .nonce = req->key.nonce};
    id_digest_of_producer(header->producer_id, found.digest);
    switch (judge(d, &c, found, 0, req->fingerprint, &found)) {
    case FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED:
        encode_admitted(d, &c.window);
        return 0;
    case FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE:
        req->base_offset = found.offset;
        d->owner.dropped(d->owner.data, &found.offset, 1);
        return KEY_IS_STORED;
    case ERR_QUEUE_LOADING:
        hold_key(d, req, batch, unknown_id(found.digest));
        return KEY_IS_HELD;
    case FLOTILLA__APPEND_VERDICT__VERDICT_ID_REUSED:
        return produce_fail(req, ERR_ID_REUSED, ID_REUSED_TEXT(TOPIC_CONFIG_DEDUP_WINDOW));
    case FLOTILLA__APPEND_VERDICT__VERDICT_ID_ELSEWHERE:
        return produce_fail(req, ERR_QUEUE_LOADING, ID_ELSEWHERE_TEXT);
    case FLOTILLA__APPEND_VERDICT__VERDICT_ID_LIMIT:
        return produce_fail(req, ERR_LIMIT_REACHED, "%s", limit_message(d->log->env, LIMIT_IDS_IN_MEMORY));
    default:
        return produce_fail(req, ERR_QUEUE_LOADING,
                            "the partition's index of idempotency keys is incomplete; retry later");
    }
}

/* ---- the replica ---- */

/* Runs as a task, because a listener may not propose while it applies an entry. */
static void on_task(struct env_task *task)
{
    struct dedup *d = container_of(task, struct dedup, task);
    seal_if_due(d);
    for (struct list *node = list_first(&d->held_keys); node != &d->held_keys;) {
        struct held_key *k = LIST_ITEM(node, struct held_key, node);
        node = node->next;
        if (may_release(k))
            release_key(k);
    }
}

/* With shares, the limit also applies to the sum of the core's tables. A log with files counts only if it
 * cannot move its ids to them, and a small table never does. */
static void charge_owner(struct dedup *d)
{
    enum { SMALL_TABLE = 1024 };
    uint64_t count = id_ring_count(&d->ids.stored), limit = limit_value(d->log->env, LIMIT_IDS_IN_MEMORY);
    if (count <= SMALL_TABLE || (d->log->ops->read_entry != NULL && count <= limit / 4))
        fair_hold_close(&d->share);
    else if (d->share.account == NULL)
        fair_table_open(&d->share, d->log->env, LIMIT_IDS_IN_MEMORY, NULL, queue_log_owner(d->log));
    fair_hold_set(&d->share, count);
}

static void note_change(struct dedup *d, bool concerns_index)
{
    charge_owner(d);
    limit_report(d->log->env, LIMIT_IDS_IN_MEMORY, d, id_ring_count(&d->ids.stored));
    if (d->index == NULL && d->ids.chunks.size > 0 && d->log->ops->read_entry != NULL)
        d->index = id_index_create(d->log, &d->ids, d->logger);
    if (d->index != NULL && concerns_index)
        id_index_update(d->index, d->leads);
    if (!d->leads)
        return;
    sweep_later(d);
    env_defer(d->log->env, &d->task, on_task);
    for (enum id_kind kind = 0; kind < ID_KINDS; kind++) { /* A held key can wait for an id of any kind. */
        struct dedup *other = d->owner.kinds[kind];
        if (other != NULL && !list_empty(&other->held_keys))
            env_defer(d->log->env, &other->task, on_task);
    }
}

int dedup_apply_entry(struct dedup *d, uint64_t index, const void *entry, size_t size)
{
    struct chunk_entry head;
    bool is_chunk = chunk_entry_decode(entry, size, &head, NULL) == 0;
    if (d->ids.kind == ID_OF_REQUEST && !d->leads && env_sabotaged(d->log->env, SABOTAGE_KEY_NOT_REPLICATED))
        return 0;
    size_t chunks_size = d->ids.chunks.size;
    int status = recent_ids_apply_entry(&d->ids, index, entry, size);
    if (d->leads && !is_chunk && status == 0 && id_kind_is_location(d->ids.kind)) /* The entry is its own. */
        id_ring_drop_oldest(
            &d->proposed, id_ring_count(&d->ids.stored) -
                              id_ring_count_below(&d->ids.stored, (int64_t)index * LOCATIONS_PER_ENTRY_MAX));
    if (is_chunk && !head.is_copy)
        d->is_sealing = false;
    note_change(d, is_chunk || d->ids.chunks.size != chunks_size);
    return status;
}

void dedup_apply_batch(struct dedup *d, uint64_t index, const struct batch_header *header, const void *batch)
{
    if (id_kind_is_location(d->ids.kind))
        return;
    recent_ids_apply_batch(&d->ids, index, header, batch);
    id_ring_drop_oldest(&d->proposed, id_ring_count_below(&d->proposed, batch_next_offset(header)));
    note_change(d, false);
}

void dedup_snapshot(const struct dedup *d, struct bytes *out)
{
    recent_ids_snapshot(&d->ids, out);
}

int dedup_restore(struct dedup *d, const void *state, size_t size)
{
    int status = recent_ids_restore(&d->ids, state, size);
    note_change(d, true);
    return status;
}

void dedup_add_kept(const struct dedup *d, struct kept_entries *kept)
{
    if (d->index != NULL)
        id_index_add_kept(d->index, kept);
}

void dedup_set_leading(struct dedup *d, bool leads)
{
    d->leads = leads;
    d->is_sealing = false;
    env_timer_stop(d->log->env, &d->sweep);
    env_task_stop(d->log->env, &d->task);
    discard_admitted(d);
    id_ring_clear(&d->proposed);
    clear_awaited(d);
    while (!list_empty(&d->held_keys)) /* The partition rejects the requests of a past term. */
        release_key(LIST_ITEM(list_first(&d->held_keys), struct held_key, node));
    note_change(d, true);
}

struct dedup *dedup_create(struct queue_log *log, enum id_kind kind, struct logger *logger,
                           struct dedup_owner owner)
{
    struct dedup *d = memory_alloc(sizeof *d);
    *d = (struct dedup){.log = log, .logger = logger, .ids.kind = kind, .owner = owner};
    d->ids.stored.env = d->proposed.env = d->admitted.env = d->awaited.env = log->env;
    list_init(&d->held_keys);
    return d;
}

void dedup_destroy(struct dedup *d)
{
    ASSERT(!d->leads && list_empty(&d->held_keys));

    if (d->index != NULL)
        id_index_destroy(d->index);
    limit_report(d->log->env, LIMIT_IDS_IN_MEMORY, d, 0);
    fair_hold_close(&d->share);
    recent_ids_clear(&d->ids);
    free(d);
}
