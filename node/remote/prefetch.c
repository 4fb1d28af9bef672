/* Recognizes sequential readers, and downloads the blocks that they are about to need.
 *
 * A reader's window doubles whenever it has to wait, so a slow reader holds little memory. The active readers
 * have equal shares of the cache. If there are too many of them for the table or the budget, they get no
 * prefetches, which would only displace each other. */
#include "node/remote/internal.h"
#include "proto/util/minmax.h"

enum { WINDOW_MIN_BLOCKS = 2, WINDOW_MAX_BLOCKS = 32, STREAM_ACTIVE_MS = 2000 };

struct lookahead {
    struct remote_store *store;
    uint64_t raft_group_id;
    int64_t offset;
    uint64_t max_blocks, max_bytes;
    uint64_t blocks, bytes; /* Passed so far, beginning with the reader's own block. */
};

/* Listings are read twice as far ahead as blocks, so that a chunk's border causes no pause. Returns false at
 * the end of that distance, or if the cache is busy. */
static bool look_ahead(struct lookahead *a, const struct remote_part *parts, size_t count)
{
    for (const struct remote_part *part = parts; part < parts + count; part++) {
        if (part->end_offset <= a->offset)
            continue;
        if (a->blocks > 2 * a->max_blocks)
            return false;
        const struct remote_range range = remote_range_of(a->raft_group_id, part);
        if (part->level == REMOTE_BLOCK) {
            a->bytes += part->size;
            /* The reader's own block is requested in the same way, or else the prefetches would precede it.
             */
            if (a->blocks++ <= a->max_blocks && a->bytes <= a->max_bytes &&
                !range_cache_prefetch(a->store, &range))
                return false;
            continue;
        }
        if (!range_cache_prefetch(a->store, &range))
            return false;
        const struct range_entry *e = range_cache_find(a->store, &range);
        if (e == NULL) {
            a->blocks += max_u64(1, (part->end_byte - part->first_byte) / REMOTE_BLOCK_BYTES);
            a->bytes += part->end_byte - part->first_byte;
        } else if (!look_ahead(a, e->content.listing.parts, e->content.listing.count)) {
            return false;
        }
    }
    return true;
}

static struct remote_stream *find_stream(struct remote_store *s, uint64_t raft_group_id, int64_t offset)
{
    for (struct remote_stream *t = s->streams; t < s->streams + REMOTE_STREAMS_MAX; t++)
        if (t->raft_group_id == raft_group_id && t->offset <= offset && offset <= t->next_offset)
            return t;
    return NULL;
}

/* Random reads replace each other before they replace an active stream. */
static uint64_t rank(const struct remote_stream *t)
{
    return t->used_ms + (t->window_blocks > 0 ? STREAM_ACTIVE_MS : 0);
}

static struct remote_stream *spare_stream(struct remote_store *s)
{
    struct remote_stream *spare = s->streams;
    for (struct remote_stream *t = s->streams; t < s->streams + REMOTE_STREAMS_MAX; t++)
        if (rank(t) < rank(spare))
            spare = t;
    return spare;
}

static uint64_t share_bytes(const struct remote_store *s, uint64_t now_ms)
{
    uint64_t active = 0;
    for (const struct remote_stream *t = s->streams; t < s->streams + REMOTE_STREAMS_MAX; t++)
        active += t->window_blocks > 0 && rank(t) > now_ms;
    /* The rest is for listings, random reads, and the margins of downloads. */
    return s->cache.budget_bytes / 5 * 4 / max_u64(active, 1);
}

void remote_stream_advance(struct remote_source source, int64_t offset, bool is_cached)
{
    struct remote_store *s = source.store;
    const uint64_t now_ms = env_now_ms(s->env);
    struct remote_stream *t = find_stream(s, source.raft_group_id, offset);
    if (t == NULL) {
        *spare_stream(s) = (struct remote_stream){source.raft_group_id, offset, offset, now_ms, 0};
        return;
    }
    if (offset > t->offset) {
        uint64_t wanted = (uint64_t)t->window_blocks * (is_cached ? 1 : 2);
        t->window_blocks = (unsigned)min_u64(max_u64(wanted, WINDOW_MIN_BLOCKS), WINDOW_MAX_BLOCKS);
    }
    t->offset = offset;
    t->used_ms = now_ms;
    if (t->window_blocks == 0)
        return;
    struct lookahead a = {s, source.raft_group_id, offset, t->window_blocks, share_bytes(s, now_ms), 0, 0};
    look_ahead(&a, source.log->parts, source.log->count);
}

void remote_stream_extend(struct remote_store *s, uint64_t raft_group_id, int64_t offset, int64_t next_offset)
{
    struct remote_stream *t = find_stream(s, raft_group_id, offset);
    if (t != NULL)
        t->next_offset = max_i64(t->next_offset, next_offset);
}
