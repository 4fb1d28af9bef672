/* Implements text_search.h. */
#include "node/service/schemas/record_search.h"
#include "node/base/assert.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/service/service.h"
#include "proto/contract.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <sys/param.h>

enum {
    SCHEMAS_MAX = 64,
    SCHEMA_BYTES_MAX = 32 << 20, /* A search takes no further schema once its compiled ones have this size. */
    PASS_STEPS = 20 * 1000 * 1000,
    /* A key or value has its own limit, so that a small hostile one cannot use up the steps of a pass. */
    ITEM_STEPS = 100 * 1000,
    ITEM_STEPS_PER_BYTE = 100,
    STEP_COST = 100,
};

#define UNDECODED(reason) "some keys or values with a schema id were searched only as bytes, because " reason
#define UNDECODED_LIMIT   UNDECODED("decoding them would exceed a limit")

struct known_schema {
    int32_t id;
    const struct schema_format *format;
    struct schema_unit *unit;
    const char *warning; /* Without a unit: the reason, or NULL if the payloads are text. */
};

struct text_search {
    struct text_pattern pattern;
    struct known_schema schemas[SCHEMAS_MAX];
    size_t count, looked_up;
    size_t schema_bytes;
    int64_t steps_left;
    const char *warning;
};

struct text_search *text_search_create(const char *text)
{
    if (text == NULL)
        return NULL;
    struct text_search *s = memory_zalloc(sizeof(*s));
    bool is_valid = text_pattern_init(&s->pattern, text);
    ASSERT(is_valid);
    return s;
}

void text_search_destroy(struct text_search *s)
{
    for (size_t i = 0; s != NULL && i < s->count; i++)
        schema_unit_unref(s->schemas[i].unit);
    free(s);
}

/* ---- on the worker ---- */

bool text_search_begin(struct text_search *s, struct decode_job *job)
{
    size_t bytes = 0;
    if (s == NULL)
        return true;
    s->steps_left = PASS_STEPS;
    s->warning = NULL;
    for (size_t i = 0; i < s->count; i++)
        bytes += s->schemas[i].unit != NULL ? schema_unit_compile_memory(s->schemas[i].unit) : 0;
    return !decode_job_exceeded(job, bytes > job->max_bytes ? ERR_TOO_LARGE : 0);
}

/* Notes a new id. Returns NULL if there are too many. */
static const struct known_schema *find_schema(struct text_search *s, int32_t id)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->schemas[i].id == id)
            return &s->schemas[i];
    if (s->count == SCHEMAS_MAX)
        return NULL;
    s->schemas[s->count].id = id;
    return &s->schemas[s->count++];
}

/* Returns NULL, or the warning. `json` stays empty if there is nothing to decode yet. */
static const char *decode(struct text_search *s, const unsigned char *data, size_t size, struct bytes *json,
                          uint64_t *cost)
{
    const struct known_schema *known = find_schema(s, schema_prefix_id(data, size));
    if (known == NULL || s->steps_left <= 0)
        return UNDECODED_LIMIT;
    if (known->unit == NULL)
        return known->warning;
    int64_t steps = MIN(ITEM_STEPS + ITEM_STEPS_PER_BYTE * (int64_t)size, s->steps_left);
    struct schema_work work;
    schema_work_init(&work, steps);
    const void *schema = schema_unit_compile(known->unit, &work.problem);
    if (schema == NULL)
        return UNDECODED("their schema cannot be compiled");
    int status =
        known->format->to_json(schema, data + SCHEMA_PREFIX_SIZE, size - SCHEMA_PREFIX_SIZE, json, &work);
    steps -= MAX(work.steps_left, 0);
    s->steps_left -= steps;
    *cost += (uint64_t)steps * STEP_COST + json->size * TEXT_PATTERN_BYTE_COST;
    return status == 0               ? NULL
           : status == ERR_TOO_LARGE ? UNDECODED_LIMIT
                                     : UNDECODED("they do not match their schema");
}

static bool is_in_decoded(struct text_search *s, const unsigned char *data, size_t size, uint64_t *cost)
{
    struct bytes json;
    if (schema_prefix_id(data, size) == 0)
        return false;
    bytes_init(&json);
    const char *warning = decode(s, data, size, &json, cost);
    bool is_found = text_pattern_is_in(&s->pattern, json.data, json.size);
    bytes_close(&json);
    if (s->warning == NULL)
        s->warning = warning;
    return is_found;
}

bool text_search_matches(struct text_search *s, const struct record *r, uint64_t *cost)
{
    if (s == NULL)
        return true;
    *cost += TEXT_PATTERN_BYTE_COST *
             batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count);
    return text_pattern_is_in_record(&s->pattern, r) || is_in_decoded(s, r->value, r->value_size, cost) ||
           is_in_decoded(s, r->key, r->key_size, cost);
}

bool text_search_lacks_schemas(const struct text_search *s)
{
    return s != NULL && s->looked_up < s->count;
}

/* ---- on the event loop ---- */

/* Returns the value of `warning`. A match reveals a part of the schema, so it needs the right to read it. */
static const char *look_up(struct text_search *s, const struct session *session, struct known_schema *known)
{
    const struct metadata *m = view_metadata(session->service);
    const struct schema_meta *schema = metadata_schema(m, known->id);
    struct schema_use use;
    if (schema == NULL)
        return UNDECODED("the node has no schema with that id");
    if (schema->type == SCHEMA_JSON)
        return NULL;
    if (!schema_find_readable_use(session, known->id, NULL, &use))
        return UNDECODED("the user lacks the right to read a subject that has the schema");
    if (s->schema_bytes < SCHEMA_BYTES_MAX)
        known->unit = schema_compiler_get(session->service->schema_compiler, m, schema);
    if (known->unit == NULL)
        return UNDECODED_LIMIT;
    known->format = schema_format_of(schema->type);
    s->schema_bytes += schema_unit_memory(known->unit) + schema_unit_compile_memory(known->unit);
    return NULL;
}

bool text_search_look_up(struct text_search *s, const struct session *session)
{
    if (!text_search_lacks_schemas(s))
        return false;
    for (; s->looked_up < s->count; s->looked_up++)
        s->schemas[s->looked_up].warning = look_up(s, session, &s->schemas[s->looked_up]);
    return true;
}

const char *text_search_warning(const struct text_search *s)
{
    return s != NULL ? s->warning : NULL;
}
