#include "client/cli/schemas/codec.h"

#include "client/cli/base/cli.h"
#include "client/cli/base/library_error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "schema/format.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    CACHE_ENTRIES = 256,
    CACHE_TEXT_BYTES = 8 << 20,
    REFERENCES_MAX = 256,     /* The registry's limit on direct and indirect references. */
    STEPS = 50 * 1000 * 1000, /* For one compilation or conversion. */
    LABEL_SIZE = 280,
};

struct compiled {
    int32_t id;
    const struct schema_format *format;
    void *schema;           /* NULL after a failure. */
    size_t text_bytes;      /* Includes the references. */
    char label[LABEL_SIZE]; /* "SUBJECT version N" */
};

/* The outcome of reading one id. */
struct entry {
    struct compiled compiled;
    struct error error;
    uint64_t retry_ns; /* When a failure expires. */
};

struct codec {
    struct flotilla_client *client;
    int timeout_ms, retry_ms;
    struct entry *cache[CACHE_ENTRIES]; /* The most recently used entry is the first. */
    size_t count, text_bytes;
};

struct encoder {
    struct compiled compiled;
    char *type;
    struct bytes output;
};

/* ---- compiling ---- */

struct resolution {
    const char *names[REFERENCES_MAX]; /* Parallel to `versions`, in the order of reading. */
    const struct flotilla_schema_version *versions[REFERENCES_MAX];
    size_t count;
    struct schema_source sources[REFERENCES_MAX + 1]; /* Dependencies first. */
    size_t source_count, text_bytes;
};

static bool is_resolved(const struct resolution *r, const char *name)
{
    for (size_t i = 0; i < r->count; i++)
        if (strcmp(r->names[i], name) == 0)
            return true;
    return false;
}

/* Adds a schema after its references. As in the registry, the first reference with a name defines it. */
static int resolve(struct codec *c, struct resolution *r, const char *name,
                   const struct flotilla_schema *schema, struct error *error)
{
    for (size_t i = 0; i < schema->reference_count; i++) {
        const struct flotilla_schema_reference *reference = schema->references[i];
        if (is_resolved(r, reference->name))
            continue;
        if (r->count == REFERENCES_MAX) {
            return error_set(error, FLOTILLA_ERR_INVALID_SCHEMA, "the schema has more than %d references",
                             REFERENCES_MAX);
        }
        const struct flotilla_schema_version *target;
        int status =
            library_result(error, flotilla_schema_read(c->client, reference->subject, reference->version,
                                                       FLOTILLA_SCHEMA_DELETED, c->timeout_ms, &target,
                                                       LIBRARY_ERROR(error)));
        if (status != 0)
            return status;
        r->names[r->count] = reference->name;
        r->versions[r->count++] = target;
        status = resolve(c, r, reference->name, target->schema, error);
        if (status != 0)
            return status;
    }
    r->sources[r->source_count++] = (struct schema_source){name, schema->text, schema->size};
    r->text_bytes += schema->size;
    return 0;
}

static const struct schema_format *find_format(const char *name)
{
    static const struct schema_format *const formats[] = {&schema_avro, &schema_protobuf, &schema_json};
    for (size_t i = 0; i < CLI_COUNT(formats); i++)
        if (strcmp(formats[i]->name, name) == 0)
            return formats[i];
    return NULL;
}

static int compile(struct codec *c, const struct flotilla_schema_version *v, struct compiled *out,
                   struct error *error)
{
    struct resolution r = {0};
    struct schema_work work = {.steps_left = STEPS,
                               .problem.error = {ERR_INVALID_ARGUMENT, .message = "unknown format"}};
    *out = (struct compiled){.id = v->id, .format = find_format(v->schema->format)};
    snprintf(out->label, sizeof(out->label), "%s version %" PRId32, v->subject, v->version);
    int status = resolve(c, &r, "", v->schema, error);
    if (status == 0 &&
        (out->format == NULL || out->format->compile(r.sources, r.source_count, &out->schema, &work) != 0)) {
        status = error_set(error, FLOTILLA_ERR_INVALID_SCHEMA,
                           "cannot compile %s: %s; use a tool as new as the cluster", out->label,
                           error_describe(&work.problem.error));
    }
    out->text_bytes = status == 0 ? r.text_bytes : 0;
    for (size_t i = 0; i < r.count; i++)
        flotilla_result_free(r.versions[i]);
    return status;
}

static void compiled_close(struct compiled *compiled)
{
    if (compiled->schema != NULL)
        compiled->format->destroy(compiled->schema);
}

static int reject(const struct compiled *compiled, const struct schema_problem *problem, struct error *error)
{
    (void)error_set(error, CODEC_ERR_CONTENT, "%s: %s (%s)", problem->path, error_describe(&problem->error),
                    compiled->label);
    if (error != NULL)
        error->may_quote_message = true;
    return CODEC_ERR_CONTENT;
}

/* ---- the cache ---- */

static struct entry *entry_create(struct codec *c, int32_t id)
{
    struct entry *e = memory_checked(calloc(1, sizeof(*e)));
    const struct flotilla_schema_version *version;
    e->compiled.id = id;
    int status = flotilla_schema_read_id(c->client, id, c->timeout_ms, &version, LIBRARY_ERROR(&e->error));
    if (status == 0)
        (void)compile(c, version, &e->compiled, &e->error);
    else
        (void)library_result(&e->error, status == FLOTILLA_ERR_UNKNOWN_SCHEMA ? CODEC_ERR_CONTENT : status);

    e->retry_ns = cli_now_ns() + (uint64_t)c->retry_ms * NS_PER_MS;
    flotilla_result_free(version);
    return e;
}

static void entry_destroy(struct entry *e)
{
    compiled_close(&e->compiled);
    free(e);
}

static struct entry *cache_remove(struct codec *c, size_t index)
{
    struct entry *e = c->cache[index];
    c->count--;
    c->text_bytes -= e->compiled.text_bytes;
    memmove(c->cache + index, c->cache + index + 1, (c->count - index) * sizeof(*c->cache));
    return e;
}

static void cache_prepend(struct codec *c, struct entry *e)
{
    c->text_bytes += e->compiled.text_bytes;
    while (c->count == CACHE_ENTRIES || (c->count > 0 && c->text_bytes > CACHE_TEXT_BYTES))
        entry_destroy(cache_remove(c, c->count - 1));
    memmove(c->cache + 1, c->cache, c->count * sizeof(*c->cache));
    c->cache[0] = e;
    c->count++;
}

/* The result is valid until the next call. */
static const struct entry *cache_get(struct codec *c, int32_t id)
{
    struct entry *e = NULL;
    for (size_t i = 0; e == NULL && i < c->count; i++)
        if (c->cache[i]->compiled.id == id)
            e = cache_remove(c, i);
    if (e != NULL && e->error.code != 0 && cli_now_ns() >= e->retry_ns) {
        entry_destroy(e);
        e = NULL;
    }
    cache_prepend(c, e != NULL ? e : entry_create(c, id));
    return c->cache[0];
}

/* ---- decoding ---- */

struct codec *codec_create(struct flotilla_client *client, int timeout_ms, int retry_ms)
{
    struct codec *c = memory_checked(malloc(sizeof(*c)));
    *c = (struct codec){.client = client, .timeout_ms = timeout_ms, .retry_ms = retry_ms};
    return c;
}

void codec_destroy(struct codec *c)
{
    for (size_t i = 0; c != NULL && i < c->count; i++)
        entry_destroy(c->cache[i]);
    free(c);
}

int codec_decode(struct codec *c, const void *data, size_t size, struct bytes *json, struct error *error)
{
    const struct entry *e = cache_get(c, schema_prefix_id(data, size));
    if (e->error.code != 0)
        return error_set(error, e->error.code, "schema id %" PRId32 ": %s", e->compiled.id,
                         error_describe(&e->error));

    struct schema_work work = {.steps_left = STEPS};
    bytes_clear(json);
    if (e->compiled.format->to_json(e->compiled.schema, (const char *)data + SCHEMA_PREFIX_SIZE,
                                    size - SCHEMA_PREFIX_SIZE, json, &work) != 0)
        return reject(&e->compiled, &work.problem, error);
    return 0;
}

int codec_decode_binary(struct codec *c, const void *data, size_t size, struct bytes *json, bool *is_unknown,
                        struct error *error)
{
    const struct entry *e = cache_get(c, schema_prefix_id(data, size));
    *is_unknown = e->error.code == CODEC_ERR_CONTENT;
    return e->compiled.format == &schema_json ? 0 : codec_decode(c, data, size, json, error);
}

/* ---- encoding ---- */

/* Removes ":VERSION" or ":latest" from a name, and returns the version. Other colons belong to the subject.
 */
static int32_t cut_version(char *name)
{
    char *colon = strrchr(name, ':'), digits[10], rest;
    if (colon == NULL)
        return FLOTILLA_SCHEMA_LATEST;
    bool is_number = sscanf(colon, ":%9[0-9]%c", digits, &rest) == 1;
    if (is_number || strcmp(colon, ":latest") == 0)
        *colon = 0;
    return is_number ? (int32_t)strtol(digits, NULL, 10) : FLOTILLA_SCHEMA_LATEST;
}

/* Finds a wrong message type, which would otherwise make every message look invalid. */
static int check_type(struct encoder *e, struct error *error)
{
    /* Without steps, the conversion looks up the type and then ends with ERR_TOO_LARGE. */
    struct schema_work work = {
        .problem.error = {ERR_INVALID_ARGUMENT, .message = "only a Protobuf schema has message types"}};
    if (e->compiled.format == &schema_protobuf
            ? schema_protobuf.from_json(e->compiled.schema, e->type, "", 0, &e->output, &work) ==
                  FLOTILLA_ERR_TOO_LARGE
            : e->type == NULL)
        return 0;
    return error_set(error, FLOTILLA_ERR_INVALID_ARGUMENT, "%s: %s", e->compiled.label,
                     error_describe(&work.problem.error));
}

int encoder_create(struct encoder **out, struct codec *c, const char *name, const char *type,
                   struct error *error)
{
    struct encoder *e = memory_checked(calloc(1, sizeof(*e)));
    e->type = type != NULL ? memory_checked(strdup(type)) : NULL;
    char *subject = memory_checked(strdup(name));
    int32_t number = cut_version(subject);
    const struct flotilla_schema_version *version;
    int status = library_result(error, flotilla_schema_read(c->client, subject, number, 0, c->timeout_ms,
                                                            &version, LIBRARY_ERROR(error)));
    if (status == 0)
        status = compile(c, version, &e->compiled, error);
    if (status == 0)
        status = check_type(e, error);
    flotilla_result_free(version);
    free(subject);
    *out = status == 0 ? e : NULL;
    if (status != 0)
        encoder_destroy(e);
    return status;
}

void encoder_destroy(struct encoder *e)
{
    if (e == NULL)
        return;
    compiled_close(&e->compiled);
    bytes_close(&e->output);
    free(e->type);
    free(e);
}

int encoder_encode(struct encoder *e, const void **data, size_t *size, struct error *error)
{
    if (e == NULL || *data == NULL)
        return 0;
    struct schema_work work = {.steps_left = STEPS};
    bytes_clear(&e->output);
    schema_prefix_append(&e->output, e->compiled.id);
    if (e->compiled.format->from_json(e->compiled.schema, e->type, *data, *size, &e->output, &work) != 0)
        return reject(&e->compiled, &work.problem, error);
    *data = e->output.data;
    *size = e->output.size;
    return 0;
}
