#include "tests/sim/protocols/key_value_history.h"
#include <inttypes.h>

static bool is_of_key(const struct kv_history *h, uint64_t revision, unsigned key)
{
    return h->revisions[revision].is_known && h->revisions[revision].key == key;
}

uint64_t kv_history_first_kept(const struct kv_history *h, unsigned key)
{
    unsigned kept = 0;
    for (uint64_t revision = h->newest_of[key]; revision > 0; revision--)
        if (is_of_key(h, revision, key) &&
            (++kept == h->depth || h->operations[h->revisions[revision].write].is_purge))
            return revision;
    return 0;
}

unsigned kv_history_begin(struct kv_history *h, struct kv_operation operation)
{
    operation.floor = h->newest;
    operation.key_floor = h->newest_of[operation.key];
    operation.first_kept = kv_history_first_kept(h, operation.key);
    h->operations[++h->count] = operation;
    return h->count;
}

/* Checks the condition of the write at `revision` against the known revisions below it. */
static void check_condition(struct kv_history *h, uint64_t revision)
{
    const struct kv_revision *r = &h->revisions[revision];
    const struct kv_operation *w = &h->operations[r->write];
    if (!w->is_conditional)
        return;
    uint64_t previous = revision - 1;
    while (previous > 0 && !is_of_key(h, previous, r->key))
        previous--;
    if (previous != w->expected)
        history_fail(h->history,
                     "write %u of key %u expected revision %" PRIu64 ", but is stored as %" PRIu64
                     " after %" PRIu64,
                     r->write, r->key, w->expected, revision, previous);
}

/* Returns false after a violation. */
static bool add_revision(struct kv_history *h, unsigned key, uint64_t revision)
{
    if (revision == 0 || revision > h->count ||
        (h->revisions[revision].is_known && !is_of_key(h, revision, key))) {
        history_fail(h->history, "no write of key %u can have revision %" PRIu64, key, revision);
        return false;
    }
    if (h->revisions[revision].is_known)
        return true;
    h->revisions[revision] = (struct kv_revision){.is_known = true, .key = key};
    h->newest = revision > h->newest ? revision : h->newest;
    h->newest_of[key] = revision > h->newest_of[key] ? revision : h->newest_of[key];
    uint64_t next = revision + 1;
    while (next <= h->newest_of[key] && !is_of_key(h, next, key))
        next++;
    if (next <= h->newest_of[key])
        check_condition(h, next);
    return true;
}

void kv_history_stored(struct kv_history *h, unsigned write, uint64_t revision)
{
    if (write > h->count || !h->operations[write].is_write) {
        history_fail(h->history, "revision %" PRIu64 " has the value %u, which was never written", revision,
                     write);
        return;
    }
    struct kv_operation *w = &h->operations[write];
    if (!add_revision(h, w->key, revision))
        return;
    struct kv_revision *r = &h->revisions[revision];
    if (r->write != 0 && r->write != write)
        history_fail(h->history, "the writes %u and %u both have revision %" PRIu64, r->write, write,
                     revision);
    if (w->revision != 0 && w->revision != revision)
        history_fail(h->history, "write %u is stored twice, as %" PRIu64 " and %" PRIu64, write, w->revision,
                     revision);
    if (w->is_rejected)
        history_fail(h->history, "write %u was rejected, but has revision %" PRIu64, write, revision);
    if (revision <= w->floor)
        history_fail(h->history, "write %u has revision %" PRIu64 ", but began after %" PRIu64 " was known",
                     write, revision, w->floor);
    r->write = write;
    w->revision = revision;
    check_condition(h, revision);
}

static void check_fresh(struct kv_history *h, unsigned number, uint64_t revision)
{
    const struct kv_operation *o = &h->operations[number];
    if (revision < o->key_floor)
        history_fail(h->history,
                     "stale result: operation %u saw revision %" PRIu64 " of key %u, but began after %" PRIu64
                     " was known",
                     number, revision, o->key, o->key_floor);
}

/* Returns true if a write whose outcome is unknown can be the one at `revision`. */
static bool has_candidate(const struct kv_history *h, uint64_t revision)
{
    for (const struct kv_operation *w = &h->operations[h->count]; w > h->operations; w--)
        if (w->is_write && w->key == h->revisions[revision].key && w->revision == 0 && !w->is_rejected &&
            w->floor < revision)
            return true;
    return false;
}

void kv_history_rejected(struct kv_history *h, unsigned write, uint64_t actual_revision)
{
    struct kv_operation *w = &h->operations[write];
    w->is_rejected = true;
    if (w->revision != 0)
        history_fail(h->history, "write %u was rejected, but has revision %" PRIu64, write, w->revision);
    if (!w->is_conditional || w->expected == actual_revision)
        history_fail(h->history, "write %u was rejected although its condition held", write);
    check_fresh(h, write, actual_revision);
    if (actual_revision != 0 && add_revision(h, w->key, actual_revision) &&
        h->revisions[actual_revision].write == 0 && !has_candidate(h, actual_revision))
        history_fail(h->history, "no write of key %u can have revision %" PRIu64, w->key, actual_revision);
}

static void check_value(struct kv_history *h, unsigned read, uint64_t revision, unsigned value)
{
    if (add_revision(h, h->operations[read].key, revision))
        kv_history_stored(h, value, revision);
}

void kv_history_read(struct kv_history *h, unsigned read, uint64_t revision, unsigned value)
{
    check_fresh(h, read, revision);
    if (revision != 0)
        check_value(h, read, revision, value);
}

void kv_history_read_revision(struct kv_history *h, unsigned read, uint64_t revision, unsigned value)
{
    if (revision < h->operations[read].first_kept)
        history_fail(h->history, "read %u got revision %" PRIu64 ", which was known to be removed", read,
                     revision);
    check_value(h, read, revision, value);
}

void kv_history_roll_back(struct kv_history *h, uint64_t kept)
{
    while (h->newest > kept)
        h->revisions[h->newest--] = (struct kv_revision){0};
    for (unsigned key = 0; key < KV_KEYS; key++)
        while (h->newest_of[key] > 0 && !is_of_key(h, h->newest_of[key], key))
            h->newest_of[key]--;
}
