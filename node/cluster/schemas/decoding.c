#include "node/cluster/schemas/decoding.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/contract.h"
#include "proto/util/minmax.h"
#include <stdio.h>

struct found_schema schema_look_up(struct schema_compiler *compiler, const struct metadata *m, int32_t id,
                                   bool (*may_read)(const void *data, int32_t id), const void *data)
{
    const struct schema_meta *schema = metadata_schema(m, id);
    if (schema == NULL)
        return (struct found_schema){.fault = id <= metadata_schema_last_id(m) ? CONTENT_DELETED_SCHEMA
                                                                               : CONTENT_UNASSIGNED_ID};
    if (schema->type == SCHEMA_JSON)
        return (struct found_schema){.fault = CONTENT_READABLE};
    if (!may_read(data, id))
        return (struct found_schema){.fault = CONTENT_DENIED};
    struct schema_unit *unit = schema_compiler_get(compiler, m, schema);
    return (struct found_schema){unit != NULL ? CONTENT_READABLE : CONTENT_BAD_SCHEMA,
                                 schema_format_of(schema->type), unit};
}

int64_t schema_decoding_steps(size_t size)
{
    enum { STEPS = 100 * 1000, STEPS_PER_BYTE = 100, STEPS_MAX = 10 * 1000 * 1000 };
    return min_i64(STEPS + STEPS_PER_BYTE * (int64_t)size, STEPS_MAX);
}

enum content_fault found_schema_decode(const struct found_schema *schema, const unsigned char *data,
                                       size_t size, struct bytes *json, int64_t *steps)
{
    if (schema->unit == NULL)
        return schema->fault;
    struct schema_work work;
    schema_work_init(&work, *steps);
    const void *compiled = schema_unit_compile(schema->unit, &work.problem);
    if (compiled == NULL)
        return CONTENT_BAD_SCHEMA;
    const int status =
        schema->format->to_json(compiled, data + SCHEMA_PREFIX_SIZE, size - SCHEMA_PREFIX_SIZE, json, &work);
    *steps = max_i64(work.steps_left, 0);
    return status == 0 ? CONTENT_READABLE : status == ERR_TOO_LARGE ? CONTENT_TOO_LARGE : CONTENT_MISMATCH;
}

void contract_subject(const char *name, const char *part, const char *chosen,
                      char subject[CONTRACT_SUBJECT_SIZE])
{
    if (chosen != NULL && chosen[0] != '\0')
        snprintf(subject, CONTRACT_SUBJECT_SIZE, "%s", chosen);
    else
        snprintf(subject, CONTRACT_SUBJECT_SIZE, "%s-%s", name, part);
}

static void add_promise(struct content_promises *p, const struct metadata *m, enum content_part part,
                        const char *owner, const char *chosen, bool has_contract)
{
    char name[CONTRACT_SUBJECT_SIZE];
    contract_subject(owner, part == CONTENT_KEY ? "key" : "value", chosen, name);
    const struct schema_version *latest = schema_subject_latest(metadata_schema_subject(m, name), true);
    p->has_schemas[part] = has_contract || latest != NULL;
    p->has_json_values |=
        part == CONTENT_VALUE && has_contract && latest != NULL && latest->schema->type == SCHEMA_JSON;
}

struct content_promises topic_promises(const struct metadata *m, const struct topic_meta *topic)
{
    struct content_promises p = {0};
    if (topic == NULL)
        return p;
    const struct topic_config *c = &topic->config;
    add_promise(&p, m, CONTENT_KEY, topic->name, settings_get(&topic->settings, "key.schema.subject"),
                c->key_validation != CONTRACT_NONE || c->checks_key_ids);
    add_promise(&p, m, CONTENT_VALUE, topic->name, settings_get(&topic->settings, "value.schema.subject"),
                c->value_validation != CONTRACT_NONE || c->checks_value_ids);
    return p;
}

struct content_promises queue_promises(const struct metadata *m, const struct queue_meta *queue)
{
    const struct topic_meta *topic = queue != NULL ? metadata_public_topic_by_id(m, queue->topic_id) : NULL;
    struct content_promises p = topic_promises(m, topic);
    if (queue != NULL && topic == NULL)
        add_promise(&p, m, CONTENT_VALUE, queue->name, queue->settings.schema_subject,
                    queue->settings.schema_validation != CONTRACT_NONE);
    return p;
}
