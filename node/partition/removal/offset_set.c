/* The chunks form a treap (Seidel and Aragon, "Randomized Search Trees", 1996). A change decodes the chunks
 * that it touches, and replaces them. */
#include "node/partition/removal/offset_set.h"

#include "proto/bytes.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { CHUNK_RUNS_MIN = 16, CHUNK_RUNS = 64, NIBBLE = 15, RUN_BYTES = 1 + 2 * VARINT_MAX_SIZE };

struct offset_chunk {
    struct offset_chunk *left, *right;
    int64_t end;
    uint64_t offsets, subtree_offsets;
    struct offset_run head; /* The first run. `tail` encodes the others. */
    uint32_t priority;
    uint16_t runs, tail_size;
    unsigned char tail[];
};

static const struct offset_run no_run = {INT64_MAX, INT64_MAX};

/* ---- runs ---- */

/* One byte has the distance from the previous run and the length. For a nibble of 0, a varint follows. */
static unsigned char *store_run(unsigned char *at, int64_t previous_end, struct offset_run run)
{
    const int64_t gap = run.first - previous_end, length = run.end - run.first;
    const int64_t high = gap > 0 && gap <= NIBBLE ? gap : 0, low = length <= NIBBLE ? length : 0;
    *at++ = (unsigned char)(high << 4 | low);
    at = high == 0 ? varint_store(at, gap) : at;
    return low == 0 ? varint_store(at, length) : at;
}

static struct reader tail_of(const struct offset_chunk *c)
{
    struct reader r;
    reader_init(&r, c->tail, c->tail_size);
    return r;
}

/* Replaces a run with its successor, which the chunk must have. */
static inline void load_run(struct reader *tail, struct offset_run *run)
{
    const int byte = *tail->at++;
    run->first = run->end + (byte > NIBBLE ? byte >> 4 : reader_varint(tail));
    run->end = run->first + ((byte & NIBBLE) != 0 ? byte & NIBBLE : reader_varint(tail));
}

/* ---- the tree ---- */

static uint64_t subtree_offsets(const struct offset_chunk *c)
{
    return c != NULL ? c->subtree_offsets : 0;
}

static struct offset_chunk *sum_up(struct offset_chunk *c)
{
    c->subtree_offsets = subtree_offsets(c->left) + c->offsets + subtree_offsets(c->right);
    return c;
}

static void split(struct offset_chunk *c, int64_t end, struct offset_chunk **left,
                  struct offset_chunk **right)
{
    if (c == NULL) {
        *left = *right = NULL;
    } else if (c->end < end) {
        split(c->right, end, &c->right, right);
        *left = sum_up(c);
    } else {
        split(c->left, end, left, &c->left);
        *right = sum_up(c);
    }
}

static struct offset_chunk *join(struct offset_chunk *left, struct offset_chunk *right)
{
    if (left == NULL || right == NULL)
        return left != NULL ? left : right;
    if (left->priority > right->priority) {
        left->right = join(left->right, right);
        return sum_up(left);
    }
    right->left = join(left, right->left);
    return sum_up(right);
}

/* Returns the first chunk that ends after `offset`, or NULL. */
static struct offset_chunk *find_chunk(const struct offset_set *s, int64_t offset)
{
    struct offset_chunk *found = NULL;
    for (struct offset_chunk *c = s->root; c != NULL; c = c->end > offset ? c->left : c->right)
        found = c->end > offset ? c : found;
    return found;
}

/* The runs must lie between two chunks, and touch neither. */
static void insert_chunk(struct offset_set *s, const struct offset_run *runs, size_t count)
{
    unsigned char tail[CHUNK_RUNS * RUN_BYTES], *at = tail;
    uint64_t offsets = (uint64_t)(runs[0].end - runs[0].first);
    for (size_t i = 1; i < count; i++) {
        at = store_run(at, runs[i - 1].end, runs[i]);
        offsets += (uint64_t)(runs[i].end - runs[i].first);
    }
    s->random = s->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407); /* Knuth's MMIX. */
    struct offset_chunk *c = memory_alloc(sizeof *c + (size_t)(at - tail)), **link = &s->root;
    c->end = runs[count - 1].end;
    c->offsets = offsets;
    c->head = runs[0];
    c->priority = (uint32_t)(s->random >> 32);
    c->runs = (uint16_t)count;
    c->tail_size = (uint16_t)(at - tail);
    memcpy(c->tail, tail, c->tail_size);
    for (; *link != NULL && (*link)->priority > c->priority;
         link = c->end < (*link)->end ? &(*link)->left : &(*link)->right)
        (*link)->subtree_offsets += offsets;
    split(*link, c->end, &c->left, &c->right);
    *link = sum_up(c);
    s->offsets += offsets;
    s->runs += count;
}

static void delete_chunk(struct offset_set *s, struct offset_chunk *c)
{
    struct offset_chunk **link = &s->root;
    for (; *link != c; link = c->end < (*link)->end ? &(*link)->left : &(*link)->right)
        (*link)->subtree_offsets -= c->offsets;
    *link = join(c->left, c->right);
    s->offsets -= c->offsets;
    s->runs -= c->runs;
    free(c);
}

/* ---- queries ---- */

struct offset_run offset_set_from(const struct offset_set *s, int64_t offset)
{
    const struct offset_chunk *c = find_chunk(s, offset);
    if (c == NULL)
        return no_run;
    struct offset_run run = c->head;
    for (struct reader tail = tail_of(c); run.end <= offset;)
        load_run(&tail, &run);
    return run;
}

struct offset_run offset_set_within(const struct offset_set *s, int64_t first, int64_t end)
{
    struct offset_run run = offset_set_from(s, first);
    return (struct offset_run){min_i64(max_i64(run.first, first), end), min_i64(run.end, end)};
}

int64_t offset_set_skip(const struct offset_set *s, int64_t offset)
{
    struct offset_run run = offset_set_from(s, offset);
    return run.first <= offset ? run.end : offset;
}

int64_t offset_set_end(const struct offset_set *s)
{
    int64_t end = 0;
    for (const struct offset_chunk *c = s->root; c != NULL; c = c->right)
        end = c->end;
    return end;
}

static uint64_t count_below(const struct offset_set *s, int64_t offset)
{
    uint64_t count = 0;
    const struct offset_chunk *c = s->root;
    for (; c != NULL; c = c->end > offset ? c->left : c->right)
        count += c->end > offset ? 0 : c->subtree_offsets - subtree_offsets(c->right);
    if ((c = find_chunk(s, offset)) == NULL)
        return count;
    struct offset_run run = c->head;
    for (struct reader tail = tail_of(c); run.end <= offset; load_run(&tail, &run))
        count += (uint64_t)(run.end - run.first);
    return count + (offset > run.first ? (uint64_t)(offset - run.first) : 0);
}

uint64_t offset_set_count(const struct offset_set *s, int64_t first, int64_t end)
{
    return first < end && s->root != NULL ? count_below(s, end) - count_below(s, first) : 0;
}

/* ---- changes ---- */

/* Turns runs, in the order of their starts, into chunks. */
struct chunk_writer {
    struct offset_set *set;
    size_t count;
    struct offset_run runs[CHUNK_RUNS];
};

static inline void write_run(struct chunk_writer *w, int64_t first, int64_t end)
{
    if (first >= end)
        return;
    if (w->count > 0 && first <= w->runs[w->count - 1].end) {
        w->runs[w->count - 1].end = max_i64(w->runs[w->count - 1].end, end);
        return;
    }
    if (w->count == CHUNK_RUNS) {
        insert_chunk(w->set, w->runs, CHUNK_RUNS - CHUNK_RUNS_MIN);
        w->count = CHUNK_RUNS_MIN;
        memcpy(w->runs, w->runs + CHUNK_RUNS - w->count, w->count * sizeof *w->runs);
    }
    w->runs[w->count].first = first;
    w->runs[w->count++].end = end;
}

static void finish_writing(struct chunk_writer *w)
{
    if (w->count > 0)
        insert_chunk(w->set, w->runs, w->count);
}

/* Moves the runs of a chunk to the writer, with or without the offsets of a range. */
static void rewrite_chunk(struct chunk_writer *w, struct offset_chunk *c, struct offset_run range, bool adds)
{
    struct offset_run runs[CHUNK_RUNS];
    struct reader tail = tail_of(c);
    const size_t count = c->head.first >= range.first && c->end <= range.end ? 0 : c->runs;
    runs[0] = c->head;
    for (size_t i = 1; i < count; i++) {
        runs[i].end = runs[i - 1].end;
        load_run(&tail, &runs[i]);
    }
    delete_chunk(w->set, c);
    for (size_t i = 0; i < count && runs[i].first < range.first; i++)
        write_run(w, runs[i].first, min_i64(runs[i].end, range.first));
    if (adds)
        write_run(w, range.first, range.end);
    for (size_t i = 0; i < count; i++)
        if (runs[i].end > range.end)
            write_run(w, max_i64(runs[i].first, range.end), runs[i].end);
}

static void change(struct offset_set *s, struct offset_run range, bool adds)
{
    struct chunk_writer w;
    w.set = s;
    w.count = 0;
    struct offset_chunk *c = find_chunk(s, min_i64(range.first, offset_set_end(s)) - 1);
    do { /* A small remainder joins the next chunk. */
        struct offset_chunk *next = find_chunk(s, c->end);
        rewrite_chunk(&w, c, range, adds);
        c = next;
    } while (c != NULL && (c->head.first <= range.end || w.count < CHUNK_RUNS_MIN));
    finish_writing(&w);
}

void offset_set_add(struct offset_set *s, int64_t first, int64_t end)
{
    const struct offset_run run = {first, end};
    if (first < end && s->root == NULL)
        insert_chunk(s, &run, 1);
    else if (first < end)
        change(s, run, true);
}

void offset_set_remove(struct offset_set *s, int64_t first, int64_t end)
{
    if (first < end && offset_set_from(s, first).first < end)
        change(s, (struct offset_run){first, end}, false);
}

/* ---- whole sets ---- */

static void free_tree(struct offset_chunk *c)
{
    if (c == NULL)
        return;
    free_tree(c->left);
    free_tree(c->right);
    free(c);
}

void offset_set_clear(struct offset_set *s)
{
    free_tree(s->root);
    *s = (struct offset_set){0};
}

static struct offset_chunk *copy_tree(const struct offset_chunk *c)
{
    if (c == NULL)
        return NULL;
    struct offset_chunk *copy = memory_dup(c, sizeof *c + c->tail_size);
    copy->left = copy_tree(c->left);
    copy->right = copy_tree(c->right);
    return copy;
}

void offset_set_copy(struct offset_set *to, const struct offset_set *from)
{
    free_tree(to->root);
    *to = *from;
    to->root = copy_tree(from->root);
}

void offset_set_move(struct offset_set *to, struct offset_set *from)
{
    if (from->runs > to->runs) {
        const struct offset_set smaller = *to;
        *to = *from;
        *from = smaller;
    }
    OFFSET_SET_FOR_EACH (run, from, 0, INT64_MAX)
        offset_set_add(to, run.first, run.end);
    offset_set_clear(from);
}

/* Returns the end of the last run that is encoded so far. */
static int64_t encode_tree(const struct offset_chunk *c, int64_t previous_end, struct bytes *out)
{
    unsigned char head[RUN_BYTES];
    if (c == NULL)
        return previous_end;
    previous_end = encode_tree(c->left, previous_end, out);
    bytes_append(out, head, (size_t)(store_run(head, previous_end, c->head) - head));
    bytes_append(out, c->tail, c->tail_size);
    return encode_tree(c->right, c->end, out);
}

void offset_set_encode(const struct offset_set *s, struct bytes *out)
{
    (void)encode_tree(s->root, 0, out);
    bytes_append(out, "\x10", 2); /* A run of the length 0. */
}

/* Works like load_run for unchecked bytes. Returns false, and gives `no_run`, at the end or after an error.
 */
static bool decode_run(struct reader *r, struct offset_run *run)
{
    const int byte = reader_u8(r);
    const int64_t gap = byte > NIBBLE ? byte >> 4 : reader_varint(r);
    const int64_t length = (byte & NIBBLE) != 0 ? byte & NIBBLE : reader_varint(r);
    r->failed |= gap < 0 || length < 0 || (length > 0 && length > INT64_MAX - run->end - gap);
    *run = r->failed || length == 0 ? no_run : (struct offset_run){run->end + gap, run->end + gap + length};
    return run->first < run->end;
}

void offset_set_decode(struct offset_set *to, struct reader *r)
{
    struct offset_set decoded = {0};
    struct chunk_writer w = {.set = &decoded};
    for (struct offset_run run = {0}; decode_run(r, &run);)
        write_run(&w, run.first, run.end);
    finish_writing(&w);
    offset_set_move(to, &decoded);
}

void offset_set_add_difference(struct offset_set *to, const struct offset_set *from, struct reader *r)
{
    struct offset_set difference = {0};
    struct chunk_writer w = {.set = &difference};
    struct offset_run known = {0};
    struct bytes encoded = {0};
    struct reader own;
    offset_set_encode(from, &encoded);
    reader_init(&own, encoded.data, encoded.size);
    for (struct offset_run run = {0}; decode_run(&own, &run);) {
        for (int64_t at = run.first; at < run.end; at = known.end) {
            while (known.end <= at)
                (void)decode_run(r, &known);
            write_run(&w, at, min_i64(run.end, known.first));
        }
    }
    while (known.first < INT64_MAX)
        (void)decode_run(r, &known);
    bytes_close(&encoded);
    finish_writing(&w);
    offset_set_move(to, &difference);
}
