/* CreateTopics: the controller checks and places; the answer waits until the partitions have leaders. */
#include "node/frontend/kafka/admin/config_change.h"
#include "node/frontend/kafka/admin/config_view.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/lookup.h"
#include "proto/error.h"
#include <string.h>

enum { BY_DEFAULT = -1 }; /* of partitions or replicas, from version 4 on */

static const struct kafka_create_topics_request *message_of(const struct admin_call *call)
{
    return call->request->message;
}

/* ---- asking ---- */

static void check_numbers(struct admin_item *item, const struct kafka_create_topics_request_topic *asked)
{
    if (asked->assignments.count > 0)
        admin_refuse(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                     "the cluster places replicas by itself: give their number, and that of partitions");
    else if (asked->num_partitions != BY_DEFAULT && asked->num_partitions < 1)
        admin_refuse(item, KAFKA_ERR_INVALID_PARTITIONS, error_text(ERR_INVALID_PARTITIONS));
    else if (asked->replication_factor != BY_DEFAULT && asked->replication_factor < 1)
        admin_refuse(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR, error_text(ERR_INVALID_REPLICATION));
}

static void begin(struct admin_item *item, size_t index)
{
    struct admin_call *call = item->call;
    const struct kafka_create_topics_request *m = message_of(call);
    const struct kafka_create_topics_request_topic *asked = &m->topics.items[index];
    struct config_change c;
    bool fits = config_change_init(&c, item, (size_t)asked->configs.count);
    for (int32_t i = 0; i < asked->configs.count && fits; i++)
        fits = config_change_add(&c, asked->configs.items[i].name, TOPIC_CONFIG_SET,
                                 asked->configs.items[i].value);
    if (!fits)
        return;
    const struct topic_spec spec = {
        .name = item->name,
        .partitions = asked->num_partitions == BY_DEFAULT ? 0 : (uint32_t)asked->num_partitions,
        .replicas = asked->replication_factor == BY_DEFAULT ? 0 : (uint32_t)asked->replication_factor,
        .config = c.entries,
        .config_count = c.count};
    item->req.validate_only = m->validate_only;
    item->req.timeout_ms = admin_time_left_ms(call, m->timeout_ms);
    admin_create_topic(&call->session, &item->req, &spec, admin_item_done);
}

/* ---- answering ---- */

/* As the request has it: a topic that has only been checked cannot be asked. */
static const char *asked_value(struct request *r, const struct kafka_create_topics_request_topic *asked,
                               const struct topic_config_key *key, bool *is_own)
{
    for (int32_t i = asked->configs.count - 1; i >= 0; i--) /* the last value of a repeated setting applies */
        if (kafka_string_is(asked->configs.items[i].name, key->name)) {
            *is_own = true;
            return kafka_request_text(r, asked->configs.items[i].value);
        }
    *is_own = false;
    return key->default_value;
}

static bool fill_configs(struct request *r, const struct kafka_create_topics_request_topic *asked,
                         struct kafka_create_topics_response_topic *t)
{
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    t->configs.items = KAFKA_NEW(&r->arena, create_topics_response_config, count);
    if (t->configs.items == NULL)
        return false;
    t->configs.count = 0;
    for (size_t i = 0; i < count; i++) {
        bool is_own;
        const char *value = asked_value(r, asked, &keys[i], &is_own);
        if (!is_own && keys[i].support == TOPIC_CONFIG_UNLISTED)
            continue;
        struct kafka_create_topics_response_config *c = &t->configs.items[t->configs.count++];
        c->name = kafka_string_of(keys[i].name);
        c->value = kafka_string_of(value);
        c->config_source = is_own ? CONFIG_SOURCE_TOPIC : CONFIG_SOURCE_DEFAULT;
    }
    return true;
}

/* Applications create their topics at every start and ignore TOPIC_ALREADY_EXISTS. As in Kafka, that error
 * therefore takes precedence over the rejection of any parameter. */
static bool exists_with_other_parameters(const struct admin_item *item)
{
    switch (item->error) {
    case KAFKA_ERR_INVALID_TOPIC_EXCEPTION: /* an internal topic */
    case KAFKA_ERR_INVALID_PARTITIONS:
    case KAFKA_ERR_INVALID_REPLICATION_FACTOR:
    case KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT:
    case KAFKA_ERR_INVALID_CONFIG:
        return kafka_topic_by_name(item->call->request->server, item->key) != NULL;
    default:
        return false;
    }
}

static bool fill(const struct admin_item *item, const struct kafka_create_topics_request_topic *asked,
                 struct kafka_create_topics_response_topic *t)
{
    t->name = asked->name;
    if (exists_with_other_parameters(item)) {
        t->error_code = KAFKA_ERR_TOPIC_ALREADY_EXISTS;
        t->error_message = kafka_string_of(error_text(ERR_TOPIC_EXISTS));
        return true;
    }
    if (!item->req.created) {
        t->error_code = item->error;
        t->error_message = kafka_string_of(item->message);
        return true;
    }
    if (!item->req.validate_only)
        memcpy(t->topic_id.bytes, item->req.topic_id, sizeof(t->topic_id.bytes));
    t->num_partitions = (int32_t)item->req.partitions;
    t->replication_factor = (int16_t)item->req.replicas;
    return fill_configs(item->call->request, asked, t);
}

static void answer(struct admin_call *call)
{
    struct request *r = call->request;
    struct kafka_create_topics_response response = kafka_create_topics_response_default;
    response.topics.items = KAFKA_NEW(&r->arena, create_topics_response_topic, call->count);
    bool fits = response.topics.items != NULL;
    for (size_t i = 0; i < call->count && fits; i++)
        if (!call->items[i].is_repeat)
            fits = fill(&call->items[i], &message_of(call)->topics.items[i],
                        &response.topics.items[response.topics.count++]);
    if (fits)
        kafka_respond(r, &response);
    else
        kafka_refuse_too_large(r);
}

void kafka_create_topics(struct request *r)
{
    const struct kafka_create_topics_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->topics.count);
    if (call == NULL)
        return;
    for (size_t i = 0; i < call->count; i++) {
        admin_item_set_topic(&call->items[i], m->topics.items[i].name, KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
        if (call->items[i].error == KAFKA_ERR_NONE)
            check_numbers(&call->items[i], &m->topics.items[i]);
    }
    admin_refuse_duplicates(call);
    admin_call_run(call, begin, answer);
}
