/* Handles CreateTopics. The controller validates each topic and places its replicas unless the request does.
 * The response is delayed until the partitions have leaders. */
#include "node/frontend/kafka/admin/config_change.h"
#include "node/frontend/kafka/admin/config_view.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"
#include <string.h>

enum { USE_DEFAULT = -1 }; /* A partition or replica count that selects the default (since version 4). */

static const struct kafka_create_topics_request *message_of(const struct admin_call *call)
{
    return call->request->message;
}

/* ---- the request ---- */

static void check_numbers(struct admin_item *item, const struct kafka_create_topics_request_topic *requested)
{
    if (requested->assignments.count > 0 &&
        (requested->num_partitions != USE_DEFAULT || requested->replication_factor != USE_DEFAULT))
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST,
                     "with a replica assignment, the partition count and the replication factor must be -1");
    else if (requested->num_partitions != USE_DEFAULT && requested->num_partitions < 1)
        admin_reject(item, KAFKA_ERR_INVALID_PARTITIONS, error_text(ERR_INVALID_PARTITIONS));
    else if (requested->replication_factor != USE_DEFAULT && requested->replication_factor < 1)
        admin_reject(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR, error_text(ERR_INVALID_REPLICATION));
}

/* Returns the assignment in partition order, or NULL after rejecting the item. */
static struct replica_list *decode_assignment(struct admin_item *item,
                                              const struct kafka_create_topics_request_topic *requested)
{
    int32_t count = requested->assignments.count;
    struct replica_list *lists = arena_alloc(&item->call->request->arena, (size_t)count * sizeof(*lists));
    if (lists == NULL) {
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "too many replica assignments in one request");
        return NULL;
    }
    memset(lists, 0, (size_t)count * sizeof(*lists));
    for (int32_t i = 0; i < count; i++) {
        const struct kafka_create_topics_request_assignment *a = &requested->assignments.items[i];
        if (a->partition_index < 0 || a->partition_index >= count || lists[a->partition_index].count > 0) {
            admin_reject(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                         "the assignment must name each partition once, from 0 on and without a gap");
            return NULL;
        }
        lists[a->partition_index] = admin_replica_list(a->broker_ids.items, a->broker_ids.count);
    }
    return lists;
}

static void begin(struct admin_item *item, size_t index)
{
    struct admin_call *call = item->call;
    const struct kafka_create_topics_request *m = message_of(call);
    const struct kafka_create_topics_request_topic *requested = &m->topics.items[index];
    struct config_change c;
    bool fits = config_change_init(&c, item, (size_t)requested->configs.count);
    for (int32_t i = 0; i < requested->configs.count && fits; i++)
        fits = config_change_add(&c, requested->configs.items[i].name, TOPIC_CONFIG_SET,
                                 requested->configs.items[i].value);
    const struct replica_list *assignment = fits ? decode_assignment(item, requested) : NULL;
    if (assignment == NULL)
        return;
    struct topic_spec spec = {
        .name = item->name,
        .partitions = requested->num_partitions == USE_DEFAULT ? view_num_partitions(call->session.service)
                                                               : (uint32_t)requested->num_partitions,
        .replicas =
            requested->replication_factor == USE_DEFAULT ? 0 : (uint32_t)requested->replication_factor,
        .assignment = assignment,
        .assignment_count = (size_t)requested->assignments.count,
        .config = c.entries,
        .config_count = c.count};
    /* On Kafka, two assigned replicas tolerate a failure, and the response has no field for a warning. */
    if (spec.assignment_count > 0 && assignment[0].count == 2)
        spec.replicas = 2;
    item->req.validate_only = m->validate_only;
    item->req.timeout_ms = admin_time_left_ms(call, m->timeout_ms);
    admin_create_topic(&call->session, &item->req, &spec, admin_item_assigned);
}

/* ---- the response ---- */

/* Returns the setting's value from the request, or its default, and sets `source` accordingly. The topic's
 * metadata cannot be used, because a topic that was only validated does not exist. */
static const char *requested_value(struct request *r,
                                   const struct kafka_create_topics_request_topic *requested,
                                   const struct topic_config_key *key, enum config_source *source)
{
    /* The last value of a repeated setting applies. */
    for (int32_t i = requested->configs.count - 1; i >= 0; i--)
        if (kafka_string_is(requested->configs.items[i].name, key->name)) {
            *source = CONFIG_SOURCE_TOPIC;
            return kafka_request_text(r, requested->configs.items[i].value);
        }
    const char *cluster_default = view_setting(r->server->service, NULL, key).cluster;
    *source = cluster_default != NULL ? CONFIG_SOURCE_CLUSTER : CONFIG_SOURCE_DEFAULT;
    return cluster_default != NULL ? cluster_default : key->default_value;
}

static bool fill_configs(struct request *r, const struct kafka_create_topics_request_topic *requested,
                         struct kafka_create_topics_response_topic *t)
{
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    t->configs.items = KAFKA_NEW(&r->arena, create_topics_response_config, count);
    if (t->configs.items == NULL)
        return false;
    t->configs.count = 0;
    for (size_t i = 0; i < count; i++) {
        enum config_source source;
        const char *value = requested_value(r, requested, &keys[i], &source);
        if (source != CONFIG_SOURCE_TOPIC && !topic_config_is_listed(&keys[i]))
            continue;
        struct kafka_create_topics_response_config *c = &t->configs.items[t->configs.count++];
        c->name = kafka_string_of(keys[i].name);
        c->value = kafka_string_of(value);
        c->config_source = (int8_t)source;
    }
    return true;
}

/* Returns true if the item was rejected for its parameters but the topic already exists. As in Kafka,
 * TOPIC_ALREADY_EXISTS then takes precedence, because applications create their topics at every start and
 * ignore that error. */
static bool exists_with_other_parameters(const struct admin_item *item)
{
    const struct topic_meta *topic;
    switch (item->error) {
    case KAFKA_ERR_INVALID_TOPIC_EXCEPTION: /* The name is that of an internal topic. */
    case KAFKA_ERR_INVALID_PARTITIONS:
    case KAFKA_ERR_INVALID_REPLICATION_FACTOR:
    case KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT:
    case KAFKA_ERR_INVALID_CONFIG:
        (void)kafka_topic_by_name(item->call->request, ACL_CREATE, item->key, &topic);
        return topic != NULL;
    default:
        return false;
    }
}

static bool fill(const struct admin_item *item, const struct kafka_create_topics_request_topic *requested,
                 struct kafka_create_topics_response_topic *t)
{
    t->name = requested->name;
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
    if (!authorize_permits(&item->call->session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC, item->name)) {
        t->topic_config_error_code = KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED;
        return true;
    }
    t->num_partitions = (int32_t)item->req.partitions;
    const bool has_spare =
        requested->replication_factor == 2 ||
        (requested->assignments.count > 0 && requested->assignments.items[0].broker_ids.count == 2);
    t->replication_factor = has_spare ? 2 : (int16_t)item->req.replicas;
    return fill_configs(item->call->request, requested, t);
}

static void respond(struct admin_call *call)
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
        kafka_reject_too_large(r);
}

void kafka_create_topics(struct request *r)
{
    const struct kafka_create_topics_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->topics.count);
    if (call == NULL)
        return;
    for (size_t i = 0; i < call->count; i++) {
        admin_item_set_topic(&call->items[i], m->topics.items[i].name, KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
        const struct topic_meta *existing;
        if (call->items[i].error == KAFKA_ERR_NONE &&
            admin_item_authorize(&call->items[i], ACL_CREATE, &existing))
            check_numbers(&call->items[i], &m->topics.items[i]);
    }
    admin_reject_duplicates(call);
    admin_call_run(call, begin, respond);
}
