#include "node/queue/stream/catalog.h"

#include "node/base/assert.h"

/* The positions within the values. */
enum { TIMESTAMP = 0, PREVIOUS = 8, NEXT = 16, SIZE = 24, ROLLUP = 28, SUBJECT = 29 };
enum { COUNT = 0, FIRST = 8, LAST = 16, SUBJECT_VALUE_SIZE = 24 };

_Static_assert(SUBJECT_MAX + 64 < PAGE_SIZE_LARGE / 3, "a large page holds three entries");

static int64_t get(const unsigned char *value, size_t at)
{
    return (int64_t)load_le64(value + at);
}

static void set(unsigned char *value, size_t at, int64_t number)
{
    store_le64(value + at, (uint64_t)number);
}

static struct tree_key offset_key(unsigned char bytes[8], int64_t offset)
{
    store_be64(bytes, offset > 0 ? (uint64_t)offset : 0);
    return (struct tree_key){bytes, 8};
}

static struct tree_key name_key(const char *name)
{
    return (struct tree_key){name, strlen(name) + 1};
}

void stream_catalog_init(struct stream_catalog *c, struct pager *pager)
{
    *c = (struct stream_catalog){.by_offset = {.pager = pager, .root = NO_PAGE},
                                 .by_name = {.pager = pager, .root = NO_PAGE}};
}

void stream_catalog_encode(const struct stream_catalog *c, struct bytes *out)
{
    bytes_put_u32(out, c->by_offset.root);
    bytes_put_u32(out, c->by_name.root);
    bytes_put_u64(out, c->messages);
    bytes_put_u64(out, c->bytes);
    bytes_put_u64(out, c->subjects);
}

void stream_catalog_decode(struct stream_catalog *c, struct reader *r)
{
    c->by_offset.root = reader_u32(r);
    c->by_name.root = reader_u32(r);
    c->messages = reader_u64(r);
    c->bytes = reader_u64(r);
    c->subjects = reader_u64(r);
}

/* ---- searches ---- */

static enum lookup to_message(enum lookup lookup, const struct cell *cell, struct indexed_message *m)
{
    if (lookup == LOOKUP_FOUND)
        *m = (struct indexed_message){.offset = (int64_t)load_be64(cell->key.data),
                                      .time_us = get(cell->value, TIMESTAMP),
                                      .previous = get(cell->value, PREVIOUS),
                                      .next = get(cell->value, NEXT),
                                      .size = load_le32(cell->value + SIZE),
                                      .rollup = cell->value[ROLLUP],
                                      .subject = (const char *)cell->value + SUBJECT};
    return lookup;
}

static enum lookup to_subject(enum lookup lookup, const struct cell *cell, struct indexed_subject *s)
{
    if (lookup == LOOKUP_FOUND)
        *s = (struct indexed_subject){cell->key.data, (uint64_t)get(cell->value, COUNT),
                                      get(cell->value, FIRST), get(cell->value, LAST)};
    return lookup;
}

enum lookup stream_catalog_message_from(struct stream_catalog *c, int64_t offset, struct indexed_message *m)
{
    unsigned char key[8];
    struct cell cell;
    return to_message(btree_find_from(&c->by_offset, offset_key(key, offset), &cell), &cell, m);
}

enum lookup stream_catalog_message_before(struct stream_catalog *c, int64_t offset, struct indexed_message *m)
{
    unsigned char key[8];
    struct cell cell;
    return to_message(btree_find_before(&c->by_offset, offset_key(key, offset), &cell), &cell, m);
}

enum lookup stream_catalog_subject(struct stream_catalog *c, const char *name, struct indexed_subject *s)
{
    struct cell cell;
    return to_subject(btree_find(&c->by_name, name_key(name), &cell), &cell, s);
}

enum lookup stream_catalog_subject_from(struct stream_catalog *c, struct tree_key key,
                                        struct indexed_subject *s)
{
    struct cell cell;
    return to_subject(btree_find_from(&c->by_name, key, &cell), &cell, s);
}

enum lookup stream_catalog_find_first(struct stream_catalog *c)
{
    struct indexed_message m;
    if (c->knows_first)
        return LOOKUP_FOUND;
    enum lookup lookup = stream_catalog_message_from(c, c->first_offset, &m);
    if (lookup == LOOKUP_FOUND) {
        c->knows_first = true;
        c->first_offset = m.offset;
        c->first_time_us = m.time_us;
    }
    return lookup;
}

/* ---- changes ---- */

/* Finds a message that a link names, unless that is -1. Returns false if the step must be repeated. */
static bool find_linked(struct stream_catalog *c, int64_t offset, struct cell *cell)
{
    unsigned char key[8];
    enum lookup lookup =
        offset >= 0 ? btree_find(&c->by_offset, offset_key(key, offset), cell) : LOOKUP_FOUND;
    ASSERT(lookup != LOOKUP_NONE);
    return lookup == LOOKUP_FOUND;
}

void stream_catalog_prefetch(struct stream_catalog *c, const char *name)
{
    struct indexed_subject s = {.first = -1, .last = -1};
    struct cell cell;
    (void)stream_catalog_subject(c, name, &s);
    (void)find_linked(c, s.last, &cell);
    (void)find_linked(c, s.first, &cell);
}

uint64_t stream_catalog_add(struct stream_catalog *c, const struct indexed_message *m)
{
    unsigned char key[8], value[SUBJECT + SUBJECT_MAX + 1];
    const struct tree_key name = name_key(m->subject);
    struct cell subject, last, unused;
    struct indexed_subject s = {.last = -1};
    if (!pager_may_change(c->by_name.pager) ||
        to_subject(btree_find(&c->by_name, name, &subject), &subject, &s) == LOOKUP_PENDING ||
        !find_linked(c, s.last, &last) ||
        btree_find(&c->by_offset, offset_key(key, m->offset), &unused) == LOOKUP_PENDING)
        return 0;

    unsigned char *totals = s.count > 0 ? cell_change(&subject) : value;
    set(totals, COUNT, (int64_t)s.count + 1);
    set(totals, LAST, m->offset);
    if (s.count > 0) {
        set(cell_change(&last), NEXT, m->offset);
    } else {
        set(totals, FIRST, m->offset);
        btree_insert(&c->by_name, name, totals, SUBJECT_VALUE_SIZE);
        c->subjects++;
    }
    set(value, TIMESTAMP, m->time_us);
    set(value, PREVIOUS, s.last);
    set(value, NEXT, -1);
    store_le32(value + SIZE, m->size);
    value[ROLLUP] = (unsigned char)m->rollup;
    memcpy(value + SUBJECT, name.data, name.size);
    btree_insert(&c->by_offset, offset_key(key, m->offset), value, SUBJECT + name.size);
    c->messages++;
    c->bytes += m->size;
    return s.count + 1;
}

bool stream_catalog_remove(struct stream_catalog *c, int64_t offset, char name[SUBJECT_MAX + 1])
{
    unsigned char key[8];
    struct cell own, subject, previous, next;
    struct indexed_message m;
    if (!pager_may_change(c->by_name.pager) || !find_linked(c, offset, &own))
        return false;
    to_message(LOOKUP_FOUND, &own, &m);
    strcpy(name, m.subject);
    enum lookup lookup = btree_find(&c->by_name, name_key(name), &subject);
    ASSERT(lookup != LOOKUP_NONE);
    if (lookup == LOOKUP_PENDING || !find_linked(c, m.previous, &previous) || !find_linked(c, m.next, &next))
        return false;

    if (m.previous < 0 && m.next < 0) {
        btree_delete(&c->by_name, name_key(name));
        c->subjects--;
        c->has_remnants = true;
    } else {
        unsigned char *totals = cell_change(&subject);
        set(totals, COUNT, get(totals, COUNT) - 1);
        set(m.previous >= 0 ? cell_change(&previous) : totals, m.previous >= 0 ? NEXT : FIRST, m.next);
        set(m.next >= 0 ? cell_change(&next) : totals, m.next >= 0 ? PREVIOUS : LAST, m.previous);
    }
    btree_delete(&c->by_offset, offset_key(key, offset));
    c->messages--;
    c->bytes -= m.size;
    c->knows_first &= offset != c->first_offset;
    return true;
}
