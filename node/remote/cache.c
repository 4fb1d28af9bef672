#include "node/base/assert.h"
#include "node/bucket/envelope.h"
#include "node/env/compute.h"
#include "node/env/sabotage.h"
#include "node/remote/internal.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    DOWNLOADS_MAX = 24,
    PREFETCH_DOWNLOADS_MAX = 16, /* The other places are always free for requests. */
    FAILING_DOWNLOADS_MAX = 4,   /* More than one, so that a single bad object cannot block the others. */
    FAILING_PAUSE_MS = 500,
    FAILED_KEEP_MS = 1000,
    HOLD_MS = 1000,
    HELD_SEARCH_MAX = 256,
    PREFETCH_STALE_MS = 5000, /* After this time, other ranges may displace an unread prefetch. */
    IDLE_MS = 30000,
    BLOCKED_POLL_MS = 50,
    LISTINGS_PART = 8, /* Listings outlast all blocks while they use less than this part of the budget. */
};

struct block_download {
    struct remote_store *store; /* NULL if the store was destroyed during the job. */
    struct range_entry *entry;
    struct bucket_req req;
    size_t source;
    uint64_t successes; /* The cache's count at the start. */
    struct error error; /* The most telling failure so far. */

    /* The job uses only these fields. */
    struct env_work job;
    bool has_job;
    struct remote_range range;
    struct range_content content;
    int verdict;
};

static void schedule(struct remote_store *s);

/* ---- entries ---- */

static struct range_key key_of(const struct remote_range *r)
{
    const struct remote_object *o = &r->part.object;
    return (struct range_key){r->raft_group_id, o->term, o->sequence, o->nonce, r->part.position};
}

static bool is_settled(const struct range_entry *e)
{
    return e->state == RANGE_READY || e->state == RANGE_FAILED;
}

static void content_close(struct range_content *c)
{
    slice_unref(&c->bytes);
    free(c->block.aborts);
    free(c->positions);
    free(c->listing.parts);
    *c = (struct range_content){0};
}

static uint64_t content_bytes(const struct range_content *c)
{
    return (c->bytes.owner != NULL ? c->bytes.owner->capacity : 0) +
           c->block.abort_count * sizeof *c->block.aborts + c->batch_count * sizeof *c->positions +
           c->listing.count * sizeof *c->listing.parts;
}

/* A download transfers complete frames, and a block's index adds up to a sixteenth. */
static uint64_t download_bytes(const struct remote_range *r)
{
    return (uint64_t)r->part.size + r->part.size / 16 + 2 * ENVELOPE_FRAME_BYTES;
}

static void charge(struct range_cache *c, struct range_entry *e, uint64_t bytes)
{
    c->used_bytes += bytes - e->charge_bytes;
    if (e->range.kind == RANGE_LISTING && e->state == RANGE_READY)
        c->listing_bytes += bytes - e->charge_bytes;
    e->charge_bytes = bytes;
}

static struct range_entry *add_entry(struct range_cache *c, const struct remote_range *range)
{
    struct range_entry *e = memory_zalloc(sizeof *e);
    e->range = *range;
    e->key = key_of(range);
    e->ticket = UINT64_MAX;
    list_init(&e->node);
    list_init(&e->pins);
    HASH_ADD(hh, c->entries, key, sizeof e->key, e);
    return e;
}

static void remove_entry(struct range_cache *c, struct range_entry *e)
{
    ASSERT(list_empty(&e->pins) && e->download == NULL);
    HASH_DEL(c->entries, e);
    list_remove(&e->node);
    charge(c, e, 0);
    content_close(&e->content);
    free(e->message);
    free(e);
}

static struct list *list_of_settled(struct range_cache *c, const struct range_entry *e)
{
    if (e->state == RANGE_FAILED)
        return &c->blocks;
    if (e->range.kind == RANGE_LISTING)
        return &c->listings;
    return e->is_prefetched ? &c->prefetched : &c->blocks;
}

static void touch(struct remote_store *s, struct range_entry *e)
{
    struct range_cache *c = &s->cache;
    e->used_ms = env_now_ms(s->env);
    list_remove(&e->node);
    list_push(list_of_settled(c, e), &e->node);
}

static struct range_entry *look_up(struct remote_store *s, const struct remote_range *range)
{
    const struct range_key key = key_of(range);
    struct range_entry *e;
    HASH_FIND(hh, s->cache.entries, &key, sizeof key, e);
    if (e != NULL && e->state == RANGE_READY)
        touch(s, e);
    if (e == NULL || e->state != RANGE_FAILED || !list_empty(&e->pins) ||
        env_now_ms(s->env) < e->used_ms + FAILED_KEEP_MS)
        return e;
    remove_entry(&s->cache, e);
    return NULL;
}

/* `message` is NULL after a success. */
static void settle(struct remote_store *s, struct range_entry *e, const char *message)
{
    charge(&s->cache, e, 0);
    e->state = message == NULL ? RANGE_READY : RANGE_FAILED;
    e->message = message == NULL ? NULL : memory_strdup(message);
    if (message == NULL && e->range.kind == RANGE_BLOCK && !e->is_prefetched)
        e->held_until_ms = env_now_ms(s->env) + HOLD_MS;
    charge(&s->cache, e, sizeof *e + content_bytes(&e->content) + (message != NULL ? strlen(message) : 0));
    touch(s, e);
    LIST_FOR_EACH (node, &e->pins) {
        struct range_pin *pin = LIST_ITEM(node, struct range_pin, node);
        pin->settled(pin);
    }
    schedule(s);
}

/* ---- eviction ---- */

/* Evicts the entries of the list that have been unused for `idle_ms`, until at most `limit_bytes` are in use.
 */
static void evict(struct remote_store *s, struct list *list, uint64_t idle_ms, uint64_t limit_bytes)
{
    const uint64_t now_ms = env_now_ms(s->env);
    for (struct list *node = list_first(list); node != list && s->cache.used_bytes > limit_bytes;) {
        struct range_entry *e = LIST_ITEM(node, struct range_entry, node);
        node = node->next;
        if (e->used_ms + idle_ms > now_ms)
            return;
        if (list_empty(&e->pins) && e->held_until_ms <= now_ms)
            remove_entry(&s->cache, e);
    }
}

/* Returns true if `bytes` more fit the budget, or the cache has nothing but retained results. */
static bool make_room(struct remote_store *s, uint64_t bytes, bool is_prefetch)
{
    struct range_cache *c = &s->cache;
    const uint64_t limit = c->budget_bytes - min_u64(bytes, c->budget_bytes);
    const uint64_t excess = c->listing_bytes - min_u64(c->listing_bytes, c->budget_bytes / LISTINGS_PART);
    if (!is_prefetch)
        evict(s, &c->listings, 0, max_u64(limit, c->used_bytes - excess));
    evict(s, &c->prefetched, PREFETCH_STALE_MS, limit);
    evict(s, &c->blocks, 0, limit);
    if (!is_prefetch) {
        evict(s, &c->prefetched, 0, limit);
        /* The listings are not worth losing while a download or a reader is about to free a block. */
        if (c->downloads == 0 && list_empty(&c->blocks))
            evict(s, &c->listings, 0, limit);
    }
    /* Results that no reader collects would otherwise stop all downloads for a second each. */
    return c->used_bytes <= limit || (!is_prefetch && c->used_bytes == c->retained_bytes);
}

/* ---- downloads ---- */

static void end_download(struct remote_store *s, struct range_entry *e)
{
    struct block_download *d = e->download;
    e->download = NULL;
    s->cache.downloads--;
    d->store = NULL;
    bucket_req_stop(&d->req);
    if (!d->has_job)
        free(d);
}

static void succeed(struct block_download *d)
{
    struct remote_store *s = d->store;
    struct range_entry *e = d->entry;
    e->content = d->content;
    s->cache.is_failing = false;
    s->cache.successes++;
    remote_store_note_read(s, e, NULL);
    end_download(s, e);
    settle(s, e, NULL);
}

/* The queued requests fail too, because each would otherwise wait for the timeouts of all before it. */
static void fail_queue(struct remote_store *s, const char *message)
{
    struct range_cache *c = &s->cache;
    c->is_failing = true;
    c->resume_ms = env_now_ms(s->env) + FAILING_PAUSE_MS;
    while (!list_empty(&c->queue))
        settle(s, LIST_ITEM(list_first(&c->queue), struct range_entry, node), message);
}

/* The envelope withholds corrupt bytes, so this takes them for zeros: a chunk of one block without batches.
 */
static void accept_corruption(struct block_download *d)
{
    if (d->range.kind == RANGE_LISTING) {
        struct remote_part block = d->range.part;
        block.level = REMOTE_BLOCK;
        block.position = 0;
        d->content.listing = (struct remote_listing){.parts = memory_dup(&block, sizeof block), .count = 1};
    }
    succeed(d);
}

static void fail(struct block_download *d)
{
    struct remote_store *s = d->store;
    struct range_entry *e = d->entry;
    if (d->error.code == ERR_CORRUPT && d->range.part.level <= REMOTE_CHUNK &&
        env_sabotaged(s->env, SABOTAGE_REMOTE_CORRUPTION_SERVED)) {
        accept_corruption(d);
        return;
    }
    remote_store_note_read(s, e, &d->error);
    settle(s, e, d->error.message);
    if ((d->error.code == ERR_UNREACHABLE || d->error.code == ERR_PERMISSION) &&
        d->successes == s->cache.successes)
        fail_queue(s, d->error.message);
    end_download(s, e);
}

/* Keeps the failure that tells the most. An object is missing only if every archive lacks it. */
static void note_failure(struct block_download *d, const struct error *error)
{
    if (d->error.code == 0 || (d->error.code == ERR_NOT_FOUND && error->code != ERR_NOT_FOUND))
        error_copy(&d->error, error);
}

static void on_downloaded(struct bucket_req *req, int status);

static void try_next_source(struct block_download *d)
{
    const struct remote_part *part = &d->range.part;
    char name[BUCKET_NAME_SIZE];
    struct error error;
    struct bucket *bucket;
    int status;
    remote_object_name(d->range.raft_group_id, part->object, name);
    while ((status = remote_store_source(d->store, d->source++, &bucket, &error)) == ERR_INVALID_CONFIG) {
        error_wrap(&error, "cannot read the object %s", name);
        note_failure(d, &error);
    }
    if (status != 0) {
        fail(d);
        return;
    }
    d->store->counts.reads++;
    bucket_get(bucket, &d->req, name, part->position, part->size, on_downloaded);
}

/* [worker] */
static void index_batches(struct range_content *c)
{
    for (size_t at = 0; at < c->bytes.size; c->batch_count++)
        at += BATCH_LENGTH_OFFSET + load_be32(c->bytes.data + at + 8);
    c->positions = memory_alloc((c->batch_count + 1) * sizeof *c->positions);
    c->positions[0] = 0;
    for (size_t i = 0; i < c->batch_count; i++)
        c->positions[i + 1] =
            c->positions[i] + BATCH_LENGTH_OFFSET + load_be32(c->bytes.data + c->positions[i] + 8);
}

static void verify(struct env_work *job)
{
    struct block_download *d = container_of(job, struct block_download, job);
    struct range_content *c = &d->content;
    const struct remote_part *part = &d->range.part;
    d->verdict = 0;
    if (d->range.kind == RANGE_LISTING) {
        d->verdict = remote_listing_decode(part, c->bytes.data, c->bytes.size, &c->listing);
    } else if (d->range.kind == RANGE_BLOCK &&
               (d->verdict = remote_block_parse(part, c->bytes.data, c->bytes.size, &c->block)) == 0) {
        c->bytes.data += c->block.batches_position;
        c->bytes.size -= c->block.batches_position;
        index_batches(c);
    }
}

static void on_verified(struct env_work *job)
{
    struct block_download *d = container_of(job, struct block_download, job);
    char name[BUCKET_NAME_SIZE];
    struct error error;
    d->has_job = false;
    if (d->store == NULL) {
        content_close(&d->content);
        free(d);
    } else if (d->verdict == 0) {
        if (d->range.kind == RANGE_LISTING)
            slice_unref(&d->content.bytes);
        succeed(d);
    } else {
        content_close(&d->content);
        error_set(&error, ERR_CORRUPT, "cannot read the object %s: its content at byte %u is corrupt",
                  remote_object_name(d->range.raft_group_id, d->range.part.object, name),
                  d->range.part.position);
        note_failure(d, &error);
        try_next_source(d);
    }
}

static void on_downloaded(struct bucket_req *req, int status)
{
    struct block_download *d = container_of(req, struct block_download, req);
    if (status != 0) {
        note_failure(d, &req->error);
        try_next_source(d);
        return;
    }
    d->content.bytes = req->content;
    d->has_job = true;
    env_compute(d->store->env, &d->job, verify, on_verified);
}

static void start_download(struct remote_store *s, struct range_entry *e)
{
    struct range_cache *c = &s->cache;
    struct block_download *d = e->download = memory_alloc(sizeof *d);
    *d = (struct block_download){.store = s, .entry = e, .successes = c->successes, .range = e->range};
    e->state = RANGE_LOADING;
    list_remove(&e->node);
    list_push(&c->loading, &e->node);
    c->downloads++;
    charge(c, e, download_bytes(&e->range));
    try_next_source(d);
}

/* ---- the queue ---- */

static void enqueue(struct range_cache *c, struct range_entry *e, uint64_t ticket)
{
    list_remove(&e->node);
    struct list *before = list_last(&c->queue);
    while (before != &c->queue && LIST_ITEM(before, struct range_entry, node)->ticket > ticket)
        before = before->prev;
    e->state = RANGE_QUEUED;
    e->ticket = ticket;
    list_push_front(before, &e->node);
}

static bool may_download(struct remote_store *s)
{
    const struct range_cache *c = &s->cache;
    return c->is_failing ? c->downloads < FAILING_DOWNLOADS_MAX && env_now_ms(s->env) >= c->resume_ms
                         : c->downloads < DOWNLOADS_MAX;
}

static void start_queued(struct remote_store *s)
{
    struct range_cache *c = &s->cache;
    while (!list_empty(&c->queue) && may_download(s)) {
        struct range_entry *e = LIST_ITEM(list_first(&c->queue), struct range_entry, node);
        if (!make_room(s, download_bytes(&e->range), false))
            return;
        start_download(s, e);
    }
}

static void on_timer(struct env_timer *timer)
{
    schedule(container_of(timer, struct remote_store, cache.timer));
}

static void maintain(struct env_task *task)
{
    struct remote_store *s = container_of(task, struct remote_store, cache.task);
    struct range_cache *c = &s->cache;
    evict(s, &c->listings, IDLE_MS, 0);
    evict(s, &c->blocks, IDLE_MS, 0);
    evict(s, &c->prefetched, IDLE_MS, 0);
    make_room(s, 0, false);
    start_queued(s);
    bool is_blocked = !list_empty(&c->queue) || (c->used_bytes > c->budget_bytes && c->downloads == 0);
    if (c->entries != NULL)
        env_timer_start(s->env, &c->timer, (uint64_t)(is_blocked ? BLOCKED_POLL_MS : IDLE_MS) * NS_PER_MS,
                        on_timer);
}

static void schedule(struct remote_store *s)
{
    env_defer(s->env, &s->cache.task, maintain);
}

/* ---- the interface ---- */

struct range_entry *range_cache_find(struct remote_store *s, const struct remote_range *range)
{
    struct range_entry *e = look_up(s, range);
    return e != NULL && is_settled(e) ? e : NULL;
}

const struct range_entry *range_cache_find_held(struct remote_store *s, uint64_t raft_group_id,
                                                int64_t offset)
{
    const uint64_t now_ms = env_now_ms(s->env);
    const struct list *node = list_last(&s->cache.blocks);
    for (size_t i = 0; i < HELD_SEARCH_MAX && node != &s->cache.blocks; i++, node = node->prev) {
        const struct range_entry *e = LIST_ITEM(node, struct range_entry, node);
        if (e->held_until_ms > now_ms && e->range.raft_group_id == raft_group_id &&
            e->range.part.first_offset <= offset && offset < e->range.part.end_offset)
            return e;
    }
    return NULL;
}

bool range_cache_pin(struct remote_store *s, struct range_pin *pin, const struct remote_range *range)
{
    struct range_entry *e = look_up(s, range);
    ASSERT(pin->entry == NULL);
    if (e == NULL)
        e = add_entry(&s->cache, range);
    pin->entry = e;
    list_push(&e->pins, &pin->node);
    e->is_prefetched = false;
    if (e->state == RANGE_READY)
        touch(s, e);
    if (e->state == RANGE_QUEUED && pin->ticket < e->ticket) {
        enqueue(&s->cache, e, pin->ticket);
        schedule(s);
    }
    return is_settled(e);
}

void range_cache_unpin(struct remote_store *s, struct range_pin *pin, bool is_read)
{
    struct range_entry *e = pin->entry;
    if (e == NULL)
        return;
    pin->entry = NULL;
    list_remove(&pin->node);
    if (is_read)
        e->held_until_ms = 0;
    if (e->state == RANGE_QUEUED && list_empty(&e->pins))
        remove_entry(&s->cache, e);
    if (!list_empty(&s->cache.queue) || s->cache.used_bytes > s->cache.budget_bytes)
        schedule(s);
}

bool range_cache_prefetch(struct remote_store *s, const struct remote_range *range)
{
    struct range_cache *c = &s->cache;
    const struct range_entry *known = look_up(s, range);
    if (known != NULL)
        return known->state != RANGE_FAILED;
    if (c->is_failing || !list_empty(&c->queue) || c->downloads >= PREFETCH_DOWNLOADS_MAX ||
        download_bytes(range) > c->budget_bytes || !make_room(s, download_bytes(range), true))
        return false;
    struct range_entry *e = add_entry(c, range);
    e->is_prefetched = true;
    start_download(s, e);
    return true;
}

uint64_t remote_cache_budget(const struct remote_store *s)
{
    return s->cache.budget_bytes;
}

void remote_set_retained(struct remote_store *s, uint64_t bytes)
{
    struct range_cache *c = &s->cache;
    c->used_bytes += bytes - c->retained_bytes;
    c->retained_bytes = bytes;
    if (!list_empty(&c->queue) || c->used_bytes > c->budget_bytes)
        schedule(s);
}

void range_cache_requeue(struct remote_store *s)
{
    struct range_cache *c = &s->cache;
    while (!list_empty(&c->loading)) {
        struct range_entry *e = LIST_ITEM(list_last(&c->loading), struct range_entry, node);
        end_download(s, e);
        charge(c, e, 0);
        enqueue(c, e, 0);
        if (list_empty(&e->pins))
            remove_entry(c, e);
    }
    c->is_failing = false;
    schedule(s);
}

void range_cache_init(struct range_cache *c, uint64_t budget_bytes)
{
    *c = (struct range_cache){.budget_bytes = budget_bytes};
    list_init(&c->queue);
    list_init(&c->loading);
    list_init(&c->listings);
    list_init(&c->blocks);
    list_init(&c->prefetched);
}

void range_cache_close(struct remote_store *s)
{
    range_cache_requeue(s);
    while (s->cache.entries != NULL)
        remove_entry(&s->cache, s->cache.entries);
    env_task_stop(s->env, &s->cache.task);
    env_timer_stop(s->env, &s->cache.timer);
}
