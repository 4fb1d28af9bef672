/* Checks keys and values against the terms of a contract, and describes the violations. */
#include "node/service/schemas/inspection.h"
#include "node/cluster/schemas/compiler.h"
#include "proto/error.h"
#include "proto/record.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include "schema/json_text.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
    /* A pass obtains or compiles no further schema once it has this much, in estimated memory. */
    PASS_BYTES = 16 << 20,
    /* Beyond this many versions in use, only those of the last inspection count. */
    IN_USE_MAX = 8,
    /* Each payload adds to the steps that the records share. A large allowance for each would let a small
     * compressed batch occupy a thread for hours. */
    INITIAL_STEPS = 1000 * 1000,
    STEPS_PER_PAYLOAD = 1000,
    STEPS_PER_BYTE = 32,
    PARSED_BYTES_MIN = 1 << 20, /* What a parsed payload may always take beyond its text. */
    STEPS_MAX = 200 * 1000 * 1000,
    MESSAGE_SIZE = 1024, /* Holds a subject, a path and at least 256 bytes of a problem. */
};

struct schema_slot {
    enum {
        SLOT_IDLE,
        SLOT_WANTED,
        SLOT_LOADED, /* The slot has its unit, which may not be compiled yet. */
        SLOT_ACTIVE, /* This pass validates all records of the schema. */
        SLOT_DONE,
    } state;
    bool is_used;
    struct schema_unit *unit; /* While loaded or active. NULL if the schema exceeds a limit. */
};

/* A key or value that is not null. */
struct datum {
    uint32_t index;
    enum record_part part;
    const unsigned char *data;
    size_t size;
};

/* ---- violations ---- */

static bool is_beyond_errors(const struct inspection *in, uint32_t index)
{
    return in->error_count == in->errors_max && in->errors[in->error_count - 1].index <= index;
}

static void add_error(struct inspection *in, uint32_t index, int status, const char *message)
{
    size_t at = in->error_count;
    while (at > 0 && in->errors[at - 1].index > index)
        at--;
    if (at > 0 && in->errors[at - 1].index == index)
        return;
    if (in->error_count == in->errors_max)
        free(in->errors[--in->error_count].message);
    if (in->error_count == in->error_capacity) {
        in->error_capacity = 2 * in->error_capacity + 1;
        in->errors = memory_realloc(in->errors, in->error_capacity * sizeof *in->errors);
    }
    memmove(in->errors + at + 1, in->errors + at, (in->error_count++ - at) * sizeof *in->errors);
    in->errors[at] = (struct record_error){index, status, memory_strdup(message)};
}

__attribute__((format(printf, 4, 5))) static void reject(struct inspection *in, const struct datum *d,
                                                         int status, const char *format, ...)
{
    char message[MESSAGE_SIZE];
    char *rest = stpcpy(message, d->part == PART_KEY ? "the key " : "the value ");
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(rest, sizeof message - (size_t)(rest - message), format, arguments);
    va_end(arguments);

    message[utf8_span(message, strlen(message))] = '\0'; /* Truncation may have split a character. */
    add_error(in, d->index, status, message);
}

static void reject_without_schema(struct inspection *in, const struct datum *d, int32_t id)
{
    const struct contract_rule *rule = &in->terms->rules[d->part];
    int status = id == 0 && rule->level == CONTRACT_ID ? ERR_CONTRACT_VIOLATED : VIOLATION_PROVISIONAL;
    if (rule->latest == NULL)
        reject(in, d, status,
               "must match subject %s, which has no schema; run flotilla schema register %s -f FILE",
               rule->subject, rule->subject);
    else if (id == 0)
        reject(in, d, status, "does not start with a schema id; serialize it with a schema of subject %s",
               rule->subject);
    else
        reject(in, d, status, "has schema id %d, which is not a version of subject %s", id, rule->subject);
}

/* ---- records ---- */

static int validate(struct inspection *in, enum schema_type type, struct schema_unit *unit,
                    const void *payload, size_t size, struct schema_work *work)
{
    if (unit == NULL)
        return error_set(&work->problem.error, ERR_INVALID_SCHEMA,
                         "the schema's references exceed the limits");
    if (type == SCHEMA_JSON &&
        json_text_exceeds(payload, size, MAX(in->parsed_bytes_max, size + PARSED_BYTES_MIN))) {
        schema_problem_clear(&work->problem);
        return error_set(
            &work->problem.error, ERR_TOO_LARGE,
            "the JSON needs too much memory; send fewer values at a time, raise memory-bytes or lower cores");
    }

    const void *compiled = schema_unit_compile(unit, &work->problem);
    if (compiled == NULL)
        return ERR_INVALID_SCHEMA;
    int64_t steps = in->steps_left + STEPS_PER_PAYLOAD + STEPS_PER_BYTE * (int64_t)size;
    if (steps > STEPS_MAX - in->steps_spent)
        steps = STEPS_MAX - in->steps_spent;
    work->steps_left = steps;
    int status = schema_format_of(type)->validate(compiled, payload, size, work);
    in->steps_left = work->steps_left > 0 ? work->steps_left : 0;
    in->steps_spent += steps - in->steps_left;
    return status;
}

static void check_payload(struct inspection *in, const struct datum *d, const struct allowed_schema *allowed,
                          size_t prefix_size)
{
    const struct contract_rule *rule = &in->terms->rules[d->part];
    struct schema_slot *slot = &in->slots[d->part][allowed - rule->allowed];
    slot->is_used = true;
    if (slot->state == SLOT_IDLE)
        slot->state = SLOT_WANTED;

    struct schema_work work;
    schema_work_init(&work, 0);
    /* The size of a schema is known only after its compilation, so inspection_load may obtain too many. */
    if (slot->state == SLOT_LOADED && in->active_bytes < PASS_BYTES) {
        slot->state = SLOT_ACTIVE;
        if (slot->unit != NULL && schema_unit_compile(slot->unit, &work.problem) != NULL)
            in->active_bytes += schema_unit_memory(slot->unit);
    }
    if (slot->state != SLOT_ACTIVE)
        return;
    int status =
        validate(in, allowed->schema->type, slot->unit, d->data + prefix_size, d->size - prefix_size, &work);
    if (status != 0)
        reject(in, d, prefix_size > 0 ? ERR_CONTRACT_VIOLATED : VIOLATION_PROVISIONAL,
               "%s version %d of subject %s: %s: %s",
               status == ERR_INVALID_ARGUMENT ? "does not match" : "cannot be checked against",
               allowed->version, rule->subject, work.problem.path[0] != '\0' ? work.problem.path : "$",
               error_describe(&work.problem.error));
}

static void check_datum(struct inspection *in, const struct datum *d)
{
    const struct contract_rule *rule = &in->terms->rules[d->part];
    bool is_complete = !in->is_first_pass && !in->wants_schemas;
    if (is_complete || is_beyond_errors(in, d->index))
        return;
    int32_t id = schema_prefix_id(d->data, d->size);
    const struct allowed_schema *allowed = contract_rule_find(rule, id);
    if (allowed != NULL)
        check_payload(in, d, allowed, SCHEMA_PREFIX_SIZE);
    else if (id == 0 && rule->level == CONTRACT_PAYLOAD && rule->latest != NULL &&
             rule->latest->schema->type == SCHEMA_JSON)
        check_payload(in, d, rule->latest, 0);
    else if (in->is_first_pass)
        reject_without_schema(in, d, id);
}

void inspection_visit(struct inspection *in, uint32_t index, const struct record_fields *record)
{
    const struct contract_rule *rules = in->terms->rules;
    if (!contract_rule_accepts_now(&rules[PART_KEY], record->key, record->key_size))
        check_datum(in, &(struct datum){index, PART_KEY, record->key, record->key_size});
    if (!contract_rule_accepts_now(&rules[PART_VALUE], record->value, record->value_size))
        check_datum(in, &(struct datum){index, PART_VALUE, record->value, record->value_size});
}

/* ---- passes ---- */

static size_t slot_count(const struct inspection *in, enum record_part part)
{
    const struct contract_rule *rule = &in->terms->rules[part];
    return rule->level == CONTRACT_PAYLOAD ? rule->count : 0;
}

void inspection_init(struct inspection *in, struct contract_terms *terms, size_t errors_max)
{
    *in = (struct inspection){.terms = terms,
                              .errors_max = errors_max,
                              .parsed_bytes_max = SIZE_MAX,
                              .is_first_pass = true,
                              .steps_left = INITIAL_STEPS};
    in->wants_schemas = slot_count(in, PART_KEY) + slot_count(in, PART_VALUE) > 0;
}

bool inspection_load(struct inspection *in, struct schema_compiler *compiler, const struct metadata *m)
{
    size_t bytes = 0;
    for (enum record_part part = 0; part < RECORD_PARTS; part++) {
        size_t count = slot_count(in, part);
        if (count > 0 && in->slots[part] == NULL)
            in->slots[part] = memory_zalloc(count * sizeof(struct schema_slot));
        for (size_t i = 0; i < count && bytes < PASS_BYTES; i++) {
            const struct allowed_schema *allowed = &in->terms->rules[part].allowed[i];
            struct schema_slot *slot = &in->slots[part][i];
            if (slot->state != SLOT_WANTED &&
                !(in->is_first_pass && slot->state == SLOT_IDLE && allowed->is_in_use))
                continue;
            /* The id alone proves nothing, because an import can reuse that of a deleted schema. */
            if (metadata_schema(m, allowed->id) != allowed->schema)
                return false;
            slot->state = SLOT_LOADED;
            slot->unit = schema_compiler_get(compiler, m, allowed->schema);
            bytes += slot->unit != NULL ? schema_unit_memory(slot->unit) : PASS_BYTES;
            in->compile_bytes += slot->unit != NULL ? schema_unit_compile_memory(slot->unit) : 0;
        }
    }
    return true;
}

/* Adds the versions that these records use to those in use, and drops the others if there are too many. */
static void note_use(struct contract_rule *rule, const struct schema_slot *slots)
{
    size_t in_use = 0;
    for (size_t i = 0; i < rule->count; i++)
        in_use += rule->allowed[i].is_in_use |= slots[i].is_used;
    for (size_t i = 0; i < rule->count && in_use > IN_USE_MAX; i++)
        rule->allowed[i].is_in_use = slots[i].is_used;
}

static void unload(struct inspection *in, enum record_part part)
{
    for (size_t i = 0; in->slots[part] != NULL && i < slot_count(in, part); i++) {
        struct schema_slot *slot = &in->slots[part][i];
        if (slot->state == SLOT_LOADED || slot->state == SLOT_ACTIVE) {
            schema_unit_unref(slot->unit);
            slot->state = slot->state == SLOT_LOADED && slot->is_used ? SLOT_WANTED : SLOT_DONE;
        }
        in->wants_schemas |= slot->state == SLOT_WANTED;
    }
}

void inspection_end_pass(struct inspection *in)
{
    in->wants_schemas = false;
    in->active_bytes = in->compile_bytes = 0;
    for (enum record_part part = 0; part < RECORD_PARTS; part++) {
        if (in->is_first_pass && in->slots[part] != NULL)
            note_use(&in->terms->rules[part], in->slots[part]);
        unload(in, part);
    }
    /* A batch that waits for its commit should not hold the slots. */
    for (enum record_part part = 0; part < RECORD_PARTS && !in->wants_schemas; part++) {
        free(in->slots[part]);
        in->slots[part] = NULL;
    }
    in->is_first_pass = false;
}

void inspection_close(struct inspection *in)
{
    if (in->terms == NULL)
        return;
    for (enum record_part part = 0; part < RECORD_PARTS; part++) {
        unload(in, part);
        free(in->slots[part]);
    }
    for (size_t i = 0; i < in->error_count; i++)
        free(in->errors[i].message);
    free(in->errors);
    contract_terms_unref(in->terms);
    *in = (struct inspection){0};
}
