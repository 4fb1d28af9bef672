/* Finds the end of a hole. Valid batches can also lie inside one: in a record's value, or in a sector that a
 * disk has written to the wrong place. A candidate therefore needs further evidence. */
#include "node/storage/pages.h"
#include "node/storage/recovery/hole.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { LONG_CHAIN_BYTES = 2 * FILE_PAGE_BYTES }; /* Exceeds a misdirected page. */

ssize_t hole_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    struct unreadable bad = {0};
    ssize_t n = pages_read(file, data, size, position, &bad);

    for (unsigned i = 0; n > 0 && i < bad.count; i++) {
        uint64_t from = max_u64(bad.pages[i], position);
        uint64_t end = min_u64(bad.pages[i] + FILE_PAGE_BYTES, position + (uint64_t)n);
        memset((char *)data + (from - position), 0xff, end - min_u64(from, end));
    }
    return n;
}

bool hole_is_readable(struct env_file *file, const struct log_position *at, uint64_t end,
                      size_t max_batch_bytes)
{
    struct batch_header header;
    struct walker w;

    env_file_drop_cache(file, at->position, max_batch_bytes);
    walker_init(&w, file, at, end, max_batch_bytes, true);
    int result = walker_next(&w, &header, NULL);
    walker_close(&w);
    return result == 1;
}

bool hole_has_healed(struct env_file *file, const struct hole_span *span, uint64_t end,
                     size_t max_batch_bytes)
{
    struct log_position last = span->from;
    struct batch_header header;
    bool is_spliced = false;
    struct walker w;

    if (!hole_is_readable(file, &span->from, end, max_batch_bytes))
        return false;
    walker_init(&w, file, &span->from, end, max_batch_bytes, true);
    for (struct log_position at = w.at; walker_next(&w, &header, NULL) == 1; at = w.at)
        last = at;
    walker_close(&w);

    /* Without a previous term, the walker accepts any. Only the batches after the hole contradict it. */
    if (span->proof_term != 0 && w.at.term > span->proof_term)
        return false;
    if (span->to.position != LOG_HOLE_UNKNOWN)
        return w.at.position == span->to.position && w.at.offset == span->to.offset &&
               (span->to.term == 0 || w.at.term == span->to.term);
    return recovery_tail_check_splice(file, &last, &w.at, max_batch_bytes, &is_spliced) == 0 &&
           (!is_spliced || last.position > span->from.position);
}

static bool read_header(const struct hole_search *s, uint64_t position, struct batch_header *header)
{
    unsigned char bytes[BATCH_HEADER_SIZE];

    return env_file_read(s->file, bytes, sizeof(bytes), position) == (ssize_t)sizeof(bytes) &&
           batch_header_decode(bytes, sizeof(bytes), s->max_batch_bytes, header) == 0;
}

bool hole_read_control(const struct hole_search *s, uint64_t position, struct batch_control *control)
{
    struct batch_header header;

    if (!read_header(s, position, &header) || !batch_is_control(&header))
        return false;
    unsigned char *bytes = memory_alloc(header.size);
    bool is_valid = env_file_read(s->file, bytes, header.size, position) == (ssize_t)header.size &&
                    batch_crc_ok(bytes, &header) && batch_control_decode(bytes, header.size, control) == 0;
    free(bytes);
    return is_valid;
}

/* A run of valid batches that continue each other. */
struct chain {
    struct log_position first; /* Its index is 0 if it is unknown. */
    struct log_position end;   /* While that is so, its index counts the batches. */
    uint64_t likely_index;     /* Of the first batch, by hole_search.known_index; or 0. */
    uint64_t copy_position;    /* Of the hole's first entry, if that precedes the first batch; or 0. */
    bool reaches_limit;
};

static void anchor_chain(struct chain *c, uint64_t end_index)
{
    if (c->first.index != 0 || end_index <= c->end.index)
        return;
    c->first.index = end_index - c->end.index;
    c->end.index = end_index;
}

static void walk_chain(const struct hole_search *s, struct chain *c, uint64_t *known_count)
{
    struct batch_header header;
    struct walker w;

    walker_init(&w, s->file, &c->end, s->limit.position, s->max_batch_bytes, true);
    while (walker_next(&w, &header, NULL) == 1)
        if (w.at.offset == s->known_offset && c->first.index == 0)
            *known_count = w.at.index;
    c->end = w.at;
    walker_close(&w);
}

static bool only_zeros_follow(const struct hole_search *s, uint64_t position)
{
    static const unsigned char zeros[BATCH_HEADER_SIZE];
    unsigned char bytes[BATCH_HEADER_SIZE];
    ssize_t n = env_file_read(s->file, bytes, sizeof(bytes), position);

    return n >= 0 && memcmp(bytes, zeros, (size_t)n) == 0;
}

static struct chain follow_chain(const struct hole_search *s, uint64_t position,
                                 const struct batch_header *first)
{
    struct chain c = {.first = {.position = position, .offset = first->base_offset, .max_timestamp_ms = -1}};
    struct batch_control control;
    uint64_t known_count = 0;

    c.end = c.first;
    walk_chain(s, &c, &known_count); /* A control batch stops it, because the index differs. */
    if (hole_read_control(s, c.end.position, &control) && control.next_offset == c.end.offset) {
        anchor_chain(&c, control.index);
        walk_chain(s, &c, &known_count);
    }
    if (s->limit.index == LOG_HOLE_UNKNOWN) {
        c.reaches_limit = only_zeros_follow(s, c.end.position);
    } else if (c.end.offset == s->limit.offset &&
               (c.end.position == s->limit.position || only_zeros_follow(s, c.end.position)) &&
               (c.end.position == s->limit.position || c.first.index != 0)) {
        anchor_chain(&c, s->limit.index);
        c.reaches_limit = c.end.index == s->limit.index;
    } else if (s->may_lack_index && c.end.offset == s->limit.offset) {
        c.reaches_limit = only_zeros_follow(s, c.end.position); /* The zeros may have been control batches. */
    }
    if (known_count != 0 && s->known_index > known_count)
        c.likely_index = s->known_index - known_count;
    return c;
}

/* Control batches take no offsets, so the known entry may also be a corrupt one right after the chain, or one
 * in the next segment. */
static bool is_likely_index_certain(const struct hole_search *s, const struct chain *c)
{
    struct batch_header next;

    if (c->likely_index == 0 || !s->may_lack_index)
        return false;

    bool is_last_known = s->limit.index == LOG_HOLE_UNKNOWN || s->limit.index == s->known_index;
    return c->end.offset > s->known_offset || (c->reaches_limit && is_last_known) ||
           (read_header(s, c->end.position, &next) && next.base_offset == c->end.offset &&
            next.record_count > 0 && !batch_is_control(&next));
}

/* Returns true if the invalid batch's size and offsets lead exactly to the chain, so that it is one entry. */
static bool follows_one_entry(const struct hole_search *s, const struct log_position *from,
                              const struct chain *c)
{
    struct batch_header bad;

    return read_header(s, from->position, &bad) && from->position + bad.size == c->first.position &&
           bad.last_offset_delta >= -1 && from->offset + batch_offset_count(&bad) == c->first.offset &&
           !recovery_may_be_gap(s->file, from->position, &bad);
}

static void end_at(const struct hole_search *s, struct hole_span *span, const struct chain *c,
                   const struct batch_header *first)
{
    struct batch_control control;
    bool may_begin_term = hole_read_control(s, c->first.position, &control) &&
                          (control.type == BATCH_CONTROL_BARRIER || control.type == BATCH_CONTROL_CHANGE);

    span->proof_term = (uint64_t)first->leader_epoch;
    span->to = c->first;
    span->to.term = may_begin_term && span->proof_term != span->from.term ? 0 : span->proof_term;
    if (c->first.index == 0) {
        span->to.index = LOG_HOLE_UNKNOWN;
        span->followers = c->end.index;
    }
}

static uint64_t chain_bytes(const struct chain *c)
{
    return c->end.position - c->first.position;
}

/* Returns true if the batch after the chain continues its offsets but not its term, and is more credible. */
static bool is_outvoted(const struct hole_search *s, const struct log_position *from, const struct chain *c)
{
    struct batch_header next;

    if (!read_header(s, c->end.position, &next) || next.base_offset != c->end.offset)
        return false;

    const struct chain rest = follow_chain(s, c->end.position, &next);
    const uint64_t term = (uint64_t)next.leader_epoch;
    if (batch_is_control(&next))
        return chain_bytes(&rest) > 0 && term < c->end.term;

    /* Terms are small numbers, so a flipped bit mostly raises one. */
    return (term >= from->term && term < c->end.term) ||
           (term != c->end.term && chain_bytes(&rest) > next.size);
}

/* No CRC covers the term of a data batch, so a neighbor must confirm that of a chain with only one. */
static bool has_wrong_term(const struct hole_search *s, const struct log_position *from,
                           const struct chain *c, const struct batch_header *first)
{
    struct batch_header bad;

    if (batch_is_control(first) || chain_bytes(c) > first->size || c->end.term == from->term)
        return false;
    if (c->end.position == s->limit.position && s->limit.term != 0)
        return c->end.term != s->limit.term;
    if ((s->limit.term != 0 && c->end.term > s->limit.term) || is_outvoted(s, from, c))
        return true;
    return from->term != 0 && follows_one_entry(s, from, c) && read_header(s, from->position, &bad) &&
           !batch_is_control(&bad);
}

/* Returns true if a further hole fits between the chain and `next`, whose index or offset may be unknown. */
static bool precedes(const struct chain *c, const struct log_position *next)
{
    return c->end.position < next->position && (next->index == 0 || c->end.index < next->index) &&
           (next->offset < 0 || c->end.offset <= next->offset);
}

/* The further hole has no bytes if the file was truncated right after the chain. */
static bool precedes_limit(const struct hole_search *s, const struct chain *c)
{
    struct log_position limit = s->limit;

    limit.position += !c->reaches_limit && c->end.position == limit.position;
    return precedes(c, &limit);
}

/* No CRC covers the base offset, so a second batch must confirm it. */
static bool confirms_itself(const struct chain *c, const struct batch_header *first)
{
    return chain_bytes(c) >= LONG_CHAIN_BYTES && chain_bytes(c) > first->size;
}

/* ---- islands ---- */

/* Returns true if the invalid batch at `from` contains the position, as the header after it confirms. */
static bool is_in_value(const struct hole_search *s, const struct log_position *from, uint64_t position)
{
    struct batch_header bad, next;

    return read_header(s, from->position, &bad) && position < from->position + bad.size &&
           read_header(s, from->position + bad.size, &next) &&
           next.base_offset == from->offset + batch_offset_count(&bad);
}

/* Appends a chain without an index to an array of them. Of two that are out of order, the longer stays. */
static void add_island(struct bytes *islands, const struct chain *c)
{
    for (; islands->size > 0; islands->size -= sizeof(*c)) {
        const struct chain *last = (const struct chain *)(islands->data + islands->size) - 1;
        if (last->end.offset <= c->first.offset && last->end.term <= c->end.term)
            break;
        if (chain_bytes(last) >= chain_bytes(c))
            return;
    }
    bytes_append(islands, c, sizeof(*c));
}

static bool lies_in(const struct hole_search *s, const struct chain *c, const struct hole_span *span)
{
    return (c->end.position < span->to.position || span->to.position == s->limit.position) &&
           (span->to.offset < 0 || c->end.offset <= span->to.offset) &&
           (span->proof_term == 0 || c->end.term <= span->proof_term);
}

/* Orders the chains without an index. One that cannot belong to the hole must not displace one that can. */
static void select_islands(const struct hole_search *s, const struct hole_span *span,
                           const struct bytes *chains, struct bytes *islands)
{
    for (size_t at = 0; at < chains->size; at += sizeof(struct chain)) {
        const struct chain *c = (const struct chain *)(chains->data + at);
        if (c->first.position >= span->to.position || lies_in(s, c, span))
            add_island(islands, c);
    }
}

/* Keeps the batches on their side of the known entry. */
static void narrow_island(const struct hole_search *s, const struct chain *c, struct log_island *island)
{
    if (c->likely_index >= island->least_index && c->likely_index <= island->most_index)
        island->least_index = island->most_index = c->likely_index;
    else if (s->known_offset <= c->first.offset)
        island->least_index =
            max_u64(island->least_index, s->known_index + (s->known_offset < c->first.offset));
    else if (s->known_index > c->end.index)
        island->most_index = min_u64(island->most_index, s->known_index - c->end.index - 1);
}

/* Chooses the first island for which the hole has enough indexes, with at least one on each side. */
static void choose_island(const struct hole_search *s, struct hole_span *span, const struct bytes *islands)
{
    const struct chain *chains = (const struct chain *)islands->data;
    const struct log_position *from = &span->from;
    uint64_t index = min_u64(span->to.index, s->limit.index), distance = 0;
    struct chain next = {.first = span->to};
    bool is_counted = true;

    for (size_t i = islands->size / sizeof(*chains); i > 0; i--) {
        const struct chain *c = &chains[i - 1];
        bool has_barrier_and_data =
            from->term != 0 && c->end.term != from->term && c->first.offset > from->offset;
        struct log_island island = {.position = c->first.position,
                                    .offset = c->first.offset,
                                    .end_offset = c->end.offset,
                                    .term = c->end.term,
                                    .least_index = from->index + 1 + has_barrier_and_data,
                                    .most_index = index - min_u64(index, c->end.index + 1)};
        struct batch_header first;
        island.is_confirmed = read_header(s, island.position, &first) && confirms_itself(c, &first);
        narrow_island(s, c, &island);
        if (c->first.position > span->to.position && span->to.index == LOG_HOLE_UNKNOWN)
            span->followers += c->end.index + 1;
        if (!lies_in(s, c, span) || island.least_index > island.most_index)
            continue;

        is_counted = is_counted && follows_one_entry(s, &c->end, &next);
        distance = is_counted ? distance + c->end.index + 1 : 0;
        if (is_counted && span->to.index != LOG_HOLE_UNKNOWN)
            island.least_index = island.most_index;
        span->island = island;
        span->island_distance = distance;
        next = *c;
        index = island.most_index;
    }
}

/* ---- the search ---- */

/* Removes the entries up to the hole's first from a chain that repeats them, because its later batches may be
 * the only copies. Returns false if none remains. Otherwise it updates `first`. */
static bool skip_repeated(const struct hole_search *s, const struct log_position *from, struct chain *c,
                          struct batch_header *first)
{
    struct walker w;

    walker_init(&w, s->file, &c->first, c->end.position, s->max_batch_bytes, true);
    bool is_found = walker_seek_index(&w, from->index) == 1;
    const struct log_position copy = w.at;
    is_found = is_found && walker_next(&w, first, NULL) == 1;
    c->first = (struct log_position){w.at.position, w.at.index, w.at.offset, .max_timestamp_ms = -1};
    walker_close(&w);

    c->copy_position = copy.index == from->index ? copy.position : 0;
    return is_found && (copy.index < from->index || copy.offset == from->offset) && chain_bytes(c) > 0 &&
           read_header(s, c->first.position, first);
}

/* Returns the longest of the chains that precedes `next`, or NULL. */
static const struct chain *longest_before(const struct bytes *chains, const struct chain *next)
{
    const struct chain *all = (const struct chain *)chains->data, *longest = NULL;

    for (size_t i = 0; i < chains->size / sizeof(*all); i++)
        if (precedes(&all[i], &next->first) &&
            (longest == NULL || chain_bytes(&all[i]) > chain_bytes(longest)))
            longest = &all[i];
    return longest;
}

/* A short chain before the next damage may have the last copy of its entries. It ends the hole if it knows
 * its index, and no longer chain shows that it is out of order. */
void hole_find_end(const struct hole_search *s, struct hole_span *span)
{
    const struct log_position *from = &span->from;
    uint64_t position = from->position;
    struct batch_header first, best_first = {0};
    struct chain best = {0};
    struct bytes indexed = {0}, unindexed = {0}, islands = {0};

    span->to = s->limit;
    span->island = (struct log_island){0};
    span->followers = span->island_distance = 0;
    span->proof_term = s->limit.term;
    for (bool is_first = true;
         recovery_tail_search(s->file, from, position + 1, s->limit.position, s->max_batch_bytes, &position);
         is_first = false) {
        if (!read_header(s, position, &first))
            continue;
        struct chain c = follow_chain(s, position, &first);
        if (c.first.index == 0 && is_first && follows_one_entry(s, from, &c))
            c.first.index = from->index + 1;
        if (is_likely_index_certain(s, &c))
            anchor_chain(&c, c.likely_index + c.end.index);
        if (c.first.index != 0 && c.first.index <= from->index && !skip_repeated(s, from, &c, &first))
            continue;
        bool is_next = is_first && c.first.index == from->index + 1 && follows_one_entry(s, from, &c);
        bool is_plausible =
            c.first.index == 0
                ? s->limit.index == LOG_HOLE_UNKNOWN || (s->may_lack_index && precedes_limit(s, &c))
                : c.first.index > from->index && c.first.index < s->limit.index;
        if (chain_bytes(&c) == 0 || has_wrong_term(s, from, &c, &first))
            continue;
        position = c.end.position - 1;
        if (c.first.index == 0 && c.first.position >= from->position + BATCH_HEADER_SIZE &&
            precedes_limit(s, &c) && !is_in_value(s, from, c.first.position))
            bytes_append(&unindexed, &c, sizeof(c));
        if (!is_plausible ||
            (confirms_itself(&best, &best_first) && best.first.index == 0 && !precedes(&best, &c.first)))
            continue;
        bool is_long = chain_bytes(&c) >= LONG_CHAIN_BYTES;
        bool is_confirmed = is_next || confirms_itself(&c, &first);
        bool is_certain = is_confirmed || c.reaches_limit;
        bool may_end = is_certain || ((c.first.index != 0 || is_long) && precedes_limit(s, &c));
        if (may_end && c.first.index != 0)
            bytes_append(&indexed, &c, sizeof(c));
        /* An estimate of a chain's index must leave room for all that follows, so it becomes an island. */
        if (precedes(&best, &c.first) ? best.first.index == 0 && may_end
                                      : is_certain || chain_bytes(&c) > chain_bytes(&best))
            best = (struct chain){0};
        if (chain_bytes(&best) == 0 && may_end) {
            best = c;
            best_first = first;
        }
        /* Zeros can also follow a misdirected copy of the last batches. */
        if ((is_confirmed && c.first.index != 0) || (c.reaches_limit && c.end.position == s->limit.position))
            break;
    }
    /* A chain may have lost against a longer one, which a later one has then refuted. */
    for (const struct chain *c;
         (c = longest_before(&indexed, &best)) != NULL && read_header(s, c->first.position, &first);) {
        best = *c;
        best_first = first;
    }
    /* Nothing shows how two holes share their indexes. An estimate that left too few to the second one would
     * make it omit the markers of its transactions, so the chain between them becomes an island. */
    if (best.first.index == 0 && s->limit.index != LOG_HOLE_UNKNOWN && !best.reaches_limit)
        best = (struct chain){0};
    if (chain_bytes(&best) > 0)
        end_at(s, span, &best, &best_first);
    span->copy_position = best.copy_position;
    select_islands(s, span, &unindexed, &islands);
    choose_island(s, span, &islands);
    bytes_close(&indexed);
    bytes_close(&unindexed);
    bytes_close(&islands);
}
