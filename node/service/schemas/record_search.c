/* Implements record_search.h. */
#include "node/service/schemas/record_search.h"
#include "node/base/assert.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/schemas/decoding.h"
#include "node/selector/selector.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/service/service.h"
#include "proto/contract.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    SCHEMAS_MAX = 64,
    SCHEMA_BYTES_MAX = 32 << 20, /* A search takes no further schema once its compiled ones have this size. */
    PASS_STEPS = 40 * 1000 * 1000,
};

struct known_schema {
    int32_t id;
    struct found_schema found; /* CONTENT_PENDING until the lookup. */
};

struct record_search {
    struct service *service;
    uint8_t topic_id[TOPIC_ID_SIZE]; /* Zero if there is no topic. */
    struct selector *selector;       /* May be NULL. */
    bool has_text;
    struct text_pattern pattern;
    struct content_decoder decoder;

    int32_t last_id; /* Higher ids need no lookup, so binary data does not fill the table. */
    struct known_schema schemas[SCHEMAS_MAX];
    size_t count, looked_up;
    size_t schema_bytes;

    enum { CATCH_UP_UNNEEDED, CATCH_UP_NEEDED, CATCH_UP_DONE, CATCH_UP_FAILED } catch_up;
    struct cluster_op op;
    struct decode_job *job; /* These four fields resume the job after the catch-up. */
    uint32_t owner;
    void (*work)(struct decode_job *job);
    void (*done)(struct decode_job *job);

    int64_t steps_left; /* In this pass. */
    char warning[CONTENT_TEXT_SIZE];
};

/* ---- on the worker ---- */

bool record_search_begin(struct record_search *s, struct decode_job *job)
{
    size_t bytes = 0;
    if (s == NULL)
        return true;
    s->steps_left = PASS_STEPS;
    s->warning[0] = '\0';
    for (const struct known_schema *k = s->schemas; k < s->schemas + s->count; k++)
        bytes += k->found.unit != NULL ? schema_unit_compile_memory(k->found.unit) : 0;
    return !decode_job_exceeded(job, bytes > job->max_bytes ? ERR_TOO_LARGE : 0);
}

/* Notes a new id. */
static struct found_schema find_schema(struct record_search *s, int32_t id)
{
    if (id > s->last_id)
        return (struct found_schema){.fault = CONTENT_UNASSIGNED_ID};
    for (size_t i = 0; i < s->count; i++)
        if (s->schemas[i].id == id)
            return s->schemas[i].found;
    if (s->count == SCHEMAS_MAX)
        return (struct found_schema){.fault = CONTENT_TOO_LARGE};
    s->schemas[s->count] = (struct known_schema){id, .found.fault = CONTENT_PENDING};
    return s->schemas[s->count++].found;
}

static enum content_fault decode(struct record_search *s, const unsigned char *data, size_t size,
                                 struct bytes *json)
{
    const struct found_schema found = find_schema(s, schema_prefix_id(data, size));
    const int64_t steps = MIN(schema_decoding_steps(size), MAX(s->steps_left, 0));
    int64_t left = steps;
    const enum content_fault fault = found_schema_decode(&found, data, size, json, &left);
    s->steps_left -= steps - left;
    return fault;
}

static enum content_fault decode_for_filter(struct content_decoder *decoder, enum content_part part,
                                            const unsigned char *data, size_t size, struct bytes *json)
{
    struct record_search *s = container_of(decoder, struct record_search, decoder);
    const enum content_fault fault = decode(s, data, size, json);
    if (json->size > 0)
        s->steps_left -= (int64_t)(selector_part_cost(s->selector, part, json->size) / SCHEMA_STEP_COST);
    const bool is_missing = fault == CONTENT_UNASSIGNED_ID || fault == CONTENT_DELETED_SCHEMA;
    if (s->catch_up == CATCH_UP_FAILED && is_missing)
        return CONTENT_UNVERIFIED_ID;
    if (s->catch_up == CATCH_UP_UNNEEDED && (is_missing || fault == CONTENT_DENIED))
        s->catch_up = CATCH_UP_NEEDED;
    return fault;
}

static bool passes_filter(struct record_search *s, uint32_t partition, const struct record *r)
{
    const struct selector_verdict verdict = selector_judge(s->selector, r, NULL, &s->decoder);
    if (verdict.problem.fault != CONTENT_READABLE && s->warning[0] == '\0')
        content_warn(&verdict.problem, partition, r->offset, s->warning);
    return verdict.matches;
}

static bool is_in_decoded(struct record_search *s, const unsigned char *data, size_t size, uint64_t *cost)
{
    struct bytes json = {0};
    if (schema_prefix_id(data, size) == 0)
        return false;
    const enum content_fault fault = decode(s, data, size, &json);
    const bool is_found = text_pattern_is_in(&s->pattern, json.data, json.size);
    *cost += json.size * TEXT_PATTERN_BYTE_COST;
    bytes_close(&json);
    if (fault != CONTENT_READABLE && s->warning[0] == '\0')
        snprintf(s->warning, sizeof s->warning,
                 "some keys or values with a schema id were searched only as bytes, because %s",
                 content_fault_text(fault));
    return is_found;
}

static bool has_text(struct record_search *s, const struct record *r, uint64_t *cost)
{
    *cost += TEXT_PATTERN_BYTE_COST *
             batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count);
    return text_pattern_is_in_record(&s->pattern, r) || is_in_decoded(s, r->value, r->value_size, cost) ||
           is_in_decoded(s, r->key, r->key_size, cost);
}

uint64_t record_search_cost(const struct record_search *s, const struct record *r)
{
    return s != NULL && s->selector != NULL ? selector_cost(s->selector, record_sizes_of(r)) : 0;
}

bool record_search_matches(struct record_search *s, uint32_t partition, const struct record *r,
                           uint64_t *cost)
{
    if (s == NULL)
        return true;
    const int64_t steps = s->steps_left;
    const bool matches =
        (s->selector == NULL || passes_filter(s, partition, r)) && (!s->has_text || has_text(s, r, cost));
    *cost += (uint64_t)(steps - s->steps_left) * SCHEMA_STEP_COST;
    return matches;
}

bool record_search_lacks_schemas(const struct record_search *s)
{
    return s != NULL && (s->looked_up < s->count || s->catch_up == CATCH_UP_NEEDED);
}

/* ---- on the event loop ---- */

static void release_schemas(struct record_search *s)
{
    for (size_t i = 0; i < s->count; i++)
        schema_unit_unref(s->schemas[i].found.unit);
    s->count = s->looked_up = s->schema_bytes = 0;
}

static void read_metadata(struct record_search *s)
{
    const struct metadata *m = view_metadata(s->service);
    release_schemas(s);
    s->last_id = metadata_schema_last_id(m);
    s->decoder.promises = topic_promises(m, metadata_topic_by_id(m, s->topic_id));
}

int record_search_create(struct record_search **search, const struct session *session,
                         const struct topic_meta *topic, const char *filter, const char *text)
{
    struct selector *selector = NULL;
    const int status = filter[0] != '\0' ? selector_compile(filter, &selector, NULL) : 0;
    *search = NULL;
    if (status != 0 || (selector == NULL && text == NULL))
        return status;
    struct record_search *s = *search = memory_zalloc(sizeof(*s));
    s->service = session->service;
    if (topic != NULL)
        memcpy(s->topic_id, topic->id, TOPIC_ID_SIZE);
    s->selector = selector;
    s->decoder.decode = decode_for_filter;
    s->has_text = text != NULL && text_pattern_init(&s->pattern, text);
    ASSERT(s->has_text == (text != NULL));
    read_metadata(s);
    return 0;
}

void record_search_destroy(struct record_search *s)
{
    if (s == NULL)
        return;
    release_schemas(s);
    selector_destroy(s->selector);
    free(s);
}

static bool may_read(const void *session, int32_t id)
{
    return schema_find_readable_use(session, id, NULL, &(struct schema_use){0});
}

static struct found_schema look_up(struct record_search *s, const struct session *session, int32_t id)
{
    if (s->schema_bytes >= SCHEMA_BYTES_MAX)
        return (struct found_schema){.fault = CONTENT_TOO_LARGE};
    const struct found_schema found =
        schema_look_up(s->service->schema_compiler, view_metadata(s->service), id, may_read, session);
    if (found.unit != NULL)
        s->schema_bytes += schema_unit_memory(found.unit) + schema_unit_compile_memory(found.unit);
    return found;
}

static void on_caught_up(struct cluster_op *op)
{
    struct record_search *s = container_of(op, struct record_search, op);
    s->catch_up = op->status == 0 ? CATCH_UP_DONE : CATCH_UP_FAILED;
    if (op->status == 0)
        read_metadata(s);
    decode_job_start(s->service->env, s->job, s->owner, s->work, s->done);
}

bool record_search_repeat(struct record_search *s, const struct session *session, struct decode_job *job,
                          void (*work)(struct decode_job *job), void (*done)(struct decode_job *job))
{
    if (!record_search_lacks_schemas(s))
        return false;
    if (s->catch_up == CATCH_UP_NEEDED) {
        s->job = job;
        s->owner = turn_owner_of(session->account);
        s->work = work;
        s->done = done;
        cluster_catch_up(s->service->cluster, &s->op, on_caught_up);
        return true;
    }
    for (; s->looked_up < s->count; s->looked_up++)
        s->schemas[s->looked_up].found = look_up(s, session, s->schemas[s->looked_up].id);
    decode_job_continue(job, work, done);
    return true;
}

const char *record_search_warning(const struct record_search *s)
{
    return s != NULL ? s->warning : "";
}
