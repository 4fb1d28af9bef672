/* The stages that run on a worker: from the call's arguments to a plan, and from a plan to the result. */
#include "node/api/definitions/check.h"
#include "node/api/definitions/file.h"
#include "node/api/definitions/job.h"
#include "node/api/definitions/policies.h"
#include "node/api/definitions/rabbitmq.h"
#include "node/api/definitions/schemas.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "proto/security/base64.h"
#include "proto/security/password_length.h"
#include "proto/util/memory.h"
#include <sodium.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

enum { CREATIONS_LISTED_MAX = 25000, SETTINGS_LISTED_MAX = 100000 };

/* ---- the document ---- */

static const char *find_variable(void *arguments, const char *name)
{
    return json_string_value(json_object_get(json_object_get(arguments, "variables"), name));
}

static const char *find_file(void *arguments, const char *path, const char **format)
{
    const json_t *file;
    for (size_t i = 0; (file = json_array_get(json_object_get(arguments, "files"), i)) != NULL; i++) {
        if (strcmp(member_text(file, "path"), path) != 0)
            continue;
        if (*format == NULL)
            *format = json_string_value(json_object_get(file, "format"));
        return member_text(file, "text");
    }
    return NULL;
}

/* Returns the size of the text, or -1 if the data is invalid or too large. `text` may be NULL. */
static ssize_t inflate_text(unsigned char *packed, size_t packed_size, char *text)
{
    enum { GZIP_OR_ZLIB = MAX_WBITS + 32 };
    unsigned char chunk[16 * 1024];
    z_stream z = {.next_in = packed, .avail_in = (uInt)packed_size};
    int rc = inflateInit2(&z, GZIP_OR_ZLIB);
    for (size_t at = 0; rc == Z_OK && at <= DOCUMENT_BYTES_MAX; at = z.total_out) {
        z.next_out = chunk;
        z.avail_out = sizeof(chunk);
        rc = inflate(&z, Z_NO_FLUSH);
        if (text != NULL)
            memcpy(text + at, chunk, z.total_out - at);
    }
    inflateEnd(&z);
    return rc == Z_STREAM_END && z.avail_in == 0 && z.total_out <= DOCUMENT_BYTES_MAX ? (ssize_t)z.total_out
                                                                                      : -1;
}

/* Returns new text, or NULL if the job has failed or its allowance has ended. */
static char *decompress(struct apply_job *job, const char *base64, size_t *size)
{
    const size_t length = strlen(base64);
    if (!allowance_take(&job->allowance, length))
        return NULL;
    unsigned char *packed = memory_alloc(length + 1);
    char *text = NULL;
    ssize_t packed_size = base64_decode(base64, length, packed, length);
    ssize_t text_size = packed_size > 0 ? inflate_text(packed, (size_t)packed_size, NULL) : -1;
    if (text_size < 0) {
        apply_job_fail(job, ERR_INVALID_ARGUMENT,
                       "document_gzip_base64 must be gzip in base64, of at most %d MiB of text",
                       DOCUMENT_BYTES_MAX >> 20);
    } else if (allowance_take(&job->allowance, (size_t)text_size)) {
        *size = (size_t)text_size;
        text = memory_alloc(*size);
        (void)inflate_text(packed, (size_t)packed_size, text);
    }
    free(packed);
    return text;
}

static void read_document(struct apply_job *job)
{
    const struct definition_sources sources = {find_variable, find_file, job->call->arguments};
    const char *text = api_string(job->call, "document", NULL),
               *packed = api_string(job->call, "document_gzip_base64", NULL);
    size_t size = text != NULL ? strlen(text) : 0;
    char *unpacked = NULL;
    if ((text == NULL) == (packed == NULL)) {
        apply_job_fail(job, ERR_INVALID_ARGUMENT, "give either document or document_gzip_base64");
    } else if (packed == NULL || (text = unpacked = decompress(job, packed, &size)) != NULL) {
        job->wanted.only_vhost = api_string(job->call, "vhost", NULL);
        definitions_read(&job->wanted, text, size, &sources, &job->mistakes);
        definitions_check(&job->wanted, &job->mistakes);
        apply_job_count_shared_rules(job);
        json_array_extend(job->warnings, job->wanted.findings);
        if (job->prunes && job->wanted.findings != NULL)
            mistake(&job->mistakes, 1,
                    "RabbitMQ's format cannot describe all definitions, so it cannot prune");
        /* A template that rendered nothing, or a file that was cut off, looks like this. */
        if (job->prunes && job->wanted.blank_section_line != 0)
            mistake(&job->mistakes, job->wanted.blank_section_line,
                    "this section has no value; to prune all of it, write {}, or [] for acls");
    }
    free(unpacked);
}

static void discard_document(struct apply_job *job)
{
    definitions_close(&job->wanted);
    definitions_init(&job->wanted);
    job->wanted.allowance = &job->allowance;
    job->mistakes.count = 0;
    json_array_clear(job->mistake_list);
    json_array_clear(job->warnings);
}

const struct apply_stage stage_read_document = {.compute = read_document, .undo = discard_document};

/* ---- upper estimates of a result's memory, as a JSON tree and as text ---- */

enum {
    LISTED_STEP_BYTES = 1536,
    LISTED_CHANGE_BYTES = 640,
    EXPORTED_BYTES = 1536,
    EXPORTED_PROPERTY_BYTES = 256
};

static size_t text_memory(const char *text)
{
    enum { COPIES = 4, ESCAPE_BYTES = 12 }; /* The latter also covers the indentation of a line. */
    size_t size = 0;
    for (; text != NULL && *text != 0; text++)
        size += *text == '"' || *text == '\\' ? 4 : *text >= ' ' && *text <= '~' ? 1 : ESCAPE_BYTES;
    return COPIES * size;
}

static bool is_omitted(const struct step *step, size_t listed_steps, size_t settings)
{
    return step->action == STEP_CREATE && step->error == 0 &&
           (listed_steps >= CREATIONS_LISTED_MAX || settings > SETTINGS_LISTED_MAX);
}

static size_t report_memory(const struct apply_plan *plan)
{
    char label[DEFINITION_TEXT_SIZE];
    size_t bytes = 0, listed = 0, settings = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->steps[i];
        settings += step->change_count;
        if (step->action == STEP_UNCHANGED || is_omitted(step, listed++, settings))
            continue;
        bytes += LISTED_STEP_BYTES + text_memory(step->definition->vhost) +
                 text_memory(definition_label(step->definition, label));
        for (size_t k = 0; k < step->change_count; k++) {
            const struct property_change *c = &step->changes[k];
            bytes += LISTED_CHANGE_BYTES + text_memory(c->name) + text_memory(c->old_value) +
                     text_memory(c->new_value);
        }
    }
    return bytes;
}

static size_t properties_memory(const struct property *list, size_t count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += EXPORTED_PROPERTY_BYTES + text_memory(list[i].name) + text_memory(list[i].value);
    return bytes;
}

static void measure_export(struct apply_job *job)
{
    char label[DEFINITION_TEXT_SIZE];
    for (size_t i = 0; i < job->current.count; i++) {
        const struct definition *d = job->current.items[i];
        size_t objects = 1 + (d->kind == KIND_USER ? d->property_count : 0);
        (void)allowance_take(&job->allowance,
                             objects * EXPORTED_BYTES + text_memory(d->vhost) +
                                 text_memory(definition_label(d, label)) + text_memory(d->schema.text) +
                                 properties_memory(d->properties, d->property_count) +
                                 properties_memory(d->schema.references, d->schema.reference_count));
    }
}

const struct apply_stage stage_measure_export = {.compute = measure_export};

/* ---- the plan ---- */

static void complete_current(struct apply_job *job)
{
    for (size_t i = 0; i < job->current.count; i++)
        job->current.items[i]->is_inexact |= !definition_is_text(job->current.items[i]);
    definitions_sort(&job->current);
    schemas_order(&job->current);
}

/* AMQP allows a setting to name an exchange that does not exist, so this is no mistake. */
static void warn_of_missing_exchange(struct apply_job *job, const struct step *step)
{
    const struct definition *d = step->definition;
    const char *setting =
        apply_step_changes(step, "dead-letter-exchange") ? "dead-letter-exchange" : "alternate";
    const struct definition key = {KIND_EXCHANGE, d->vhost, .name = definition_get(d, setting)};
    char title[DEFINITION_TEXT_SIZE];
    if (!apply_step_changes(step, setting) || key.name == NULL || key.name[0] == 0 ||
        definition_is_predefined(&key) || definitions_find(&job->wanted, &key) != NULL ||
        definitions_find(&job->current, &key) != NULL)
        return;
    apply_job_warn(job, definitions_format(&job->current,
                                           "%s: %s \"%s\" is neither in the file nor in the cluster",
                                           definition_title(d, title), setting, key.name));
}

/* The step itself would fail too, but only after the earlier ones have run. */
static void check_new_password(struct apply_job *job, const struct step *step)
{
    const struct definition *d = step->definition;
    unsigned minimum = job->call->service->config->security.min_password_length;
    char title[DEFINITION_TEXT_SIZE];
    if (d->kind == KIND_USER && apply_step_changes(step, "password") &&
        password_length(definition_get(d, "password")) < minimum)
        mistake(&job->mistakes, definition_line(d, "password"), "%s: " PASSWORD_TOO_SHORT_FORMAT,
                definition_title(d, title), minimum);
}

static void make_plan(struct apply_job *job)
{
    complete_current(job);
    apply_plan_make(&job->plan, &job->wanted, &job->current, &job->mistakes);
    apply_plan_check(&job->plan, job->node_count, job->call->service->config->webhook_hosts, &job->mistakes);
    for (size_t i = 0; i < job->plan.count; i++) {
        if (json_array_size(job->warnings) < APPLY_WARNINGS_MAX)
            warn_of_missing_exchange(job, &job->plan.steps[i]);
        check_new_password(job, &job->plan.steps[i]);
    }
    if (job->prunes)
        apply_plan_prune(&job->plan, &job->wanted, &job->current, &job->hidden);
    apply_job_plan_shared_rules(job);
    policy_steps_order(&job->plan);
    apply_plan_defer_own_password(&job->plan, job->session->user);
    (void)allowance_take(&job->allowance, job->mistakes.count == 0 ? report_memory(&job->plan) : 0);
}

const struct apply_stage stage_plan = {.compute = make_plan};

/* Returns the change with placeholders for its secrets. */
static struct property_change printable(const struct step *step, size_t index)
{
    struct property_change c = step->changes[index];
    if (c.is_secret && step->action == STEP_CHANGE)
        c.old_value = "(hidden)";
    if (c.is_secret && c.new_value != NULL)
        c.new_value = "(hidden)";
    return c;
}

static void hash_text(crypto_generichash_state *state, const char *text)
{
    const unsigned char is_present = text != NULL;
    crypto_generichash_update(state, &is_present, 1);
    if (text != NULL)
        crypto_generichash_update(state, (const unsigned char *)text, strlen(text) + 1);
}

static void hash_properties(crypto_generichash_state *state, const struct property *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        hash_text(state, list[i].name);
        hash_text(state, list[i].value);
    }
    hash_text(state, NULL);
}

/* Secrets are left out, because a digest ends up in logs, where it would allow guessing them. */
static void hash_step(crypto_generichash_state *state, const struct step *step)
{
    const struct definition *d = step->definition;
    const unsigned char numbers[] = {step->action,      d->kind,         d->destination.kind,
                                     d->rule.resource,  d->rule.pattern, d->rule.operation,
                                     d->rule.permission};
    const char *const texts[] = {
        d->vhost,          d->name,      d->destination.name, d->destination.routing_key,
        d->rule.principal, d->rule.host, d->schema.format,    d->schema.text,
        d->amqp.json};
    crypto_generichash_update(state, numbers, sizeof(numbers));
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        hash_text(state, texts[i]);
    hash_properties(state, d->properties, d->kind == KIND_BINDING ? d->property_count : 0);
    hash_properties(state, d->schema.references, step->action != STEP_DELETE ? d->schema.reference_count : 0);
    for (size_t i = 0; i < step->change_count; i++) {
        const struct property_change c = printable(step, i);
        hash_text(state, c.name);
        hash_text(state, c.old_value);
        hash_text(state, c.new_value);
    }
    hash_text(state, NULL);
}

/* Writes the digest of the steps that are due, and returns their number. */
static size_t digest_of(const struct apply_plan *plan, char digest[APPLY_DIGEST_SIZE])
{
    crypto_generichash_state state;
    unsigned char hash[APPLY_DIGEST_SIZE / 2];
    size_t count = 0;
    crypto_generichash_init(&state, NULL, 0, sizeof(hash));
    for (size_t i = 0; i < plan->count; i++) {
        if (apply_step_is_due(&plan->steps[i])) {
            hash_step(&state, &plan->steps[i]);
            count++;
        }
    }
    crypto_generichash_final(&state, hash, sizeof(hash));
    sodium_bin2hex(digest, APPLY_DIGEST_SIZE, hash, sizeof(hash));
    return count;
}

/* An empty plan passes, so that a call whose response was lost can be repeated. */
static void confirm(struct apply_job *job)
{
    char digest[APPLY_DIGEST_SIZE], title[DEFINITION_TEXT_SIZE];
    const char *confirmed = api_string(job->call, "digest", NULL);
    if (confirmed != NULL && digest_of(&job->plan, digest) > 0 && strcmp(digest, confirmed) != 0)
        apply_job_fail(job, ERR_CONFLICT,
                       "the plan has changed since it was shown, and was not executed; review the new plan");
    for (size_t i = 0; i < job->plan.count; i++) {
        const struct step *step = &job->plan.steps[i];
        if (step->contents != NULL)
            apply_job_fail(job, ERR_IN_USE,
                           "%s %s; add it to the document, or set delete_data; nothing was changed",
                           definition_title(step->definition, title), step->contents);
    }
}

const struct apply_stage stage_confirm = {.compute = confirm};

/* ---- the result ---- */

static const char *const action_names[STEP_ACTION_COUNT] = {"create", "change", "unchanged", "delete",
                                                            "keep"};

static json_t *optional_text(const char *text)
{
    return text != NULL ? value_of_text(text) : NULL;
}

static json_t *describe_step(const struct step *step)
{
    const struct definition *d = step->definition;
    char label[DEFINITION_TEXT_SIZE];
    json_t *changes = json_array();
    for (size_t i = 0; i < step->change_count; i++) {
        const struct property_change c = printable(step, i);
        json_array_append_new(changes,
                              json_pack("{so so* so*}", "setting", value_of_text(c.name), "old",
                                        optional_text(c.old_value), "new", optional_text(c.new_value)));
    }
    return json_pack(
        "{ss ss so* so sI so so* so* so* so*}", "action", action_names[step->action], "kind",
        definition_kind_name(d->kind), "vhost", optional_text(definition_has_vhost(d) ? d->vhost : NULL),
        "name", value_of_text(definition_label(d, label)), "line", (json_int_t)d->line, "changes", changes,
        "contents", optional_text(step->contents), "on_failure", optional_text(step->on_failure), "reason",
        optional_text(step->action == STEP_KEEP ? d->kept_because : NULL), "error",
        step->error != 0 ? problem_create(problem_status(step->error), step->error, step->error_detail)
                         : NULL);
}

static void reject_document(struct apply_job *job)
{
    const json_t *first = json_array_get(job->mistake_list, 0);
    apply_job_fail(job, ERR_INVALID_ARGUMENT,
                   "line %" JSON_INTEGER_FORMAT
                   ": %.800s; nothing was changed, and planDefinitions lists all mistakes",
                   json_integer_value(json_object_get(first, "line")), member_text(first, "text"));
}

static void report(struct apply_job *job)
{
    const struct apply_plan *plan = job->mistakes.count == 0 ? &job->plan : &(struct apply_plan){0};
    if (job->mistakes.count > 0 && !job->is_dry_run) {
        reject_document(job);
        return;
    }
    json_t *steps = json_array(), *result = json_object();
    size_t done = 0, omitted = 0, settings = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->steps[i];
        done += step->has_run && step->error == 0;
        if (job->is_dry_run ? step->action == STEP_UNCHANGED : !step->has_run)
            continue;
        settings += step->change_count;
        if (is_omitted(step, json_array_size(steps), settings))
            omitted++;
        else
            json_array_append_new(steps, describe_step(step));
    }
    char digest[APPLY_DIGEST_SIZE];
    size_t remaining = digest_of(plan, digest);
    for (size_t i = 0; i < STEP_ACTION_COUNT; i++)
        json_object_set_new(result, action_names[i], json_integer((json_int_t)plan->totals[i]));
    json_object_update_new(result,
                           json_pack("{sI sI ss so sI sO}", "done", (json_int_t)done, "remaining",
                                     (json_int_t)remaining, "digest", digest, "steps", steps, "omitted_steps",
                                     (json_int_t)omitted, "warnings", job->warnings));
    if (job->is_dry_run)
        json_object_set(result, "mistakes", job->mistake_list);
    else
        json_object_set_new(result, "failed", json_boolean(job->has_failed_step));
    job->result = result;
}

const struct apply_stage stage_report = {.compute = report};

int apply_check_response(unsigned status, const json_t *body, struct error *error)
{
    const json_t *step;
    for (size_t i = 0; (step = json_array_get(json_object_get(body, "steps"), i)) != NULL; i++) {
        const json_t *problem = json_object_get(step, "error");
        if (problem != NULL)
            return error_set(error, ERR_INVALID_ARGUMENT, "stopped at %s \"%s\": %s",
                             member_text(step, "kind"), member_text(step, "name"),
                             member_text(problem, "detail"));
    }

    if (status >= 400)
        return error_set(error, ERR_INVALID_ARGUMENT, "%s", member_text(body, "detail"));
    if (json_integer_value(json_object_get(body, "remaining")) > 0)
        return error_set(error, ERR_CANCELED, "it was interrupted");
    return 0;
}

static void write_export(struct apply_job *job)
{
    char title[DEFINITION_TEXT_SIZE], warning[DEFINITION_TEXT_SIZE + 128];
    complete_current(job);
    for (size_t i = 0; i < job->current.count; i++) {
        const struct definition *d = job->current.items[i];
        if (!d->is_inexact || d->is_temporary)
            continue;
        snprintf(warning, sizeof(warning),
                 "%s is omitted, because it has binary text or a repeated condition; replace it with one "
                 "that has neither",
                 definition_title(d, title));
        apply_job_omit(job, warning);
    }
    if (job->error.code != 0)
        return;
    char *text = api_boolean(job->call, "rabbitmq")
                     ? rabbitmq_write(&job->current, api_string(job->call, "vhost", NULL),
                                      job->call->service->config->cluster_id, job->warnings)
                     : definitions_write(&job->current, api_boolean(job->call, "json"));
    job->result = json_pack("{so sO sb}", "document", value_of_text(text), "warnings", job->warnings,
                            "complete", job->omissions == 0);
    free(text);
}

const struct apply_stage stage_export = {.compute = write_export};
