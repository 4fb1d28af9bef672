/* Implements merge.h. */
#include "node/api/operations/browse/merge.h"
#include "node/api/gather.h"
#include "proto/security/base64.h"
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* ---- sources ---- */

static int64_t rank_of(const struct merge *m, const json_t *object)
{
    int64_t time_ms = MAX(row_integer(object, "timestamp_ms"), 0);
    return m->is_backward ? -time_ms : time_ms;
}

static void update_rank(const struct merge *m, struct merge_source *source)
{
    source->next = json_array_get(source->matches, source->taken);
    source->rank = source->next != NULL ? rank_of(m, source->next) : source->step_rank;
}

static bool is_active(const struct merge_source *source)
{
    return source->state == SOURCE_OPEN || source->next != NULL;
}

static int compare_sources(const void *a, const void *b)
{
    const struct merge_source *x = *(struct merge_source *const *)a, *y = *(struct merge_source *const *)b;
    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    if ((x->next != NULL) != (y->next != NULL))
        return x->next != NULL ? -1 : 1;
    return (x > y) - (x < y);
}

void merge_sort(struct merge *m)
{
    m->active_count = 0;
    for (uint32_t i = 0; i < m->source_count; i++)
        if (is_active(&m->sources[i]))
            m->active[m->active_count++] = &m->sources[i];
    qsort(m->active, m->active_count, sizeof(*m->active), compare_sources);
}

void merge_init(struct merge *m)
{
    m->sources = api_allocate(m->call, m->source_count * sizeof(*m->sources));
    m->active = api_allocate(m->call, m->source_count * sizeof(*m->active));
    m->page = api_keep(m->call, json_array());
}

void merge_open_source(struct merge *m, uint32_t index, int64_t position)
{
    m->sources[index] = (struct merge_source){SOURCE_OPEN, position, .step_rank = MERGE_RANK_UNKNOWN,
                                              .rank = MERGE_RANK_UNKNOWN};
}

/* ---- cursors: the tag, and then some varints for each unfinished source, in base64 ---- */

#define BASE64_SIGNS "+/="
#define URL_SIGNS    "-_."

static void replace_signs(char *text, const char *from, const char *to)
{
    for (; (text = strpbrk(text, from)) != NULL; text++)
        *text = to[strchr(from, *text) - from];
}

static void put_varint(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

/* A rank is stored as its difference in bits from the previous one, which is small. */
json_t *merge_encode_cursor(const struct merge *m)
{
    struct bytes out;
    int64_t rank = 0;
    if (m->active_count == 0)
        return NULL;
    bytes_init(&out);
    bytes_put_u32(&out, m->tag ^ m->is_backward);
    for (uint32_t i = 0; i < m->source_count; i++) {
        const struct merge_source *source = &m->sources[i];
        if (source->state == SOURCE_COMPLETE && source->next == NULL)
            continue;
        put_varint(&out, i);
        put_varint(&out, source->next != NULL ? row_integer(source->next, "offset") + m->is_backward
                                              : source->position);
        put_varint(&out, source->window); /* A request may have time only to shrink it. */
        put_varint(&out, source->rank ^ rank);
        rank = source->rank;
        if (m->has_ranges) {
            put_varint(&out, source->start_offset);
            put_varint(&out, source->end_offset);
        }
    }
    char *text = api_allocate(m->call, BASE64_TEXT_SIZE(out.size));
    base64_encode(out.data, out.size, text);
    bytes_close(&out);
    replace_signs(text, BASE64_SIGNS, URL_SIGNS);
    return json_string(text);
}

bool merge_decode_cursor(struct merge *m, const char *cursor)
{
    struct reader r;
    size_t length = strlen(cursor);
    char *text = memcpy(api_allocate(m->call, length + 1), cursor, length);
    void *data = api_allocate(m->call, length);
    replace_signs(text, URL_SIGNS, BASE64_SIGNS);
    ssize_t size = base64_decode(text, length, data, length);
    reader_init(&r, data, (size_t)MAX(size, 0));
    if (reader_u32(&r) != (m->tag ^ m->is_backward))
        return false;
    for (int64_t rank = 0; !r.failed && reader_left(&r) > 0;) {
        struct merge_source source = {.state = SOURCE_OPEN};
        int64_t index = reader_varint(&r);
        source.position = reader_varint(&r);
        source.window = reader_varint(&r);
        source.rank = source.step_rank = rank ^= reader_varint(&r);
        source.start_offset = m->has_ranges ? reader_varint(&r) : 0;
        source.end_offset = m->has_ranges ? reader_varint(&r) : 0;
        if (index < 0 || index >= m->source_count || source.position < -1 || source.window < 0 ||
            source.start_offset < 0 || source.end_offset < 0)
            return false;
        m->sources[index] = source;
    }
    return !r.failed;
}

/* ---- merging ---- */

void merge_add_matches(struct merge *m, struct merge_source *source, json_t *matches, const json_t *last)
{
    if (json_object_get(last, "timestamp_ms") != NULL)
        source->step_rank = rank_of(m, last);
    source->matches = json_array_size(matches) > 0 ? api_keep(m->call, json_incref(matches)) : NULL;
    source->taken = 0;
    update_rank(m, source);
}

/* Returns the source with the lowest rank among the first `count`, or NULL. */
static struct merge_source *find_lowest(const struct merge *m, size_t count)
{
    struct merge_source *lowest = NULL;
    for (size_t i = 0; i < count; i++)
        if (is_active(m->active[i]) && (lowest == NULL || compare_sources(&m->active[i], &lowest) < 0))
            lowest = m->active[i];
    return lowest;
}

void merge_take(struct merge *m)
{
    struct merge_source *source;
    size_t count = 0;
    merge_sort(m);
    /* The first source without a match blocks all later ones. */
    while (count < m->active_count && m->active[count++]->next != NULL)
        ;
    for (; m->wanted > 0 && (source = find_lowest(m, count)) != NULL && source->next != NULL; m->wanted--) {
        json_array_append(m->page, json_array_get(source->matches, source->taken++));
        update_rank(m, source);
    }
}
