/* Handles DeleteTopics, which identifies topics by name or, since version 6, by id. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"

enum { FIRST_WITH_IDS = 6 };

static void set_by_name(struct admin_item *item, struct kafka_string name)
{
    admin_item_set_topic(item, name, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

static void set_by_id(struct admin_item *item, const struct kafka_uuid *id)
{
    const struct topic_meta *topic;
    /* The response contains the topic's name, so resolving the id needs the right to describe it. */
    int16_t denial = kafka_topic_by_id(item->call->request, ACL_DESCRIBE, *id, &topic);
    if (topic != NULL) {
        set_by_name(item, kafka_string_of(topic->name));
        return;
    }
    item->key = (struct kafka_string){(const char *)id->bytes, sizeof(id->bytes)};
    if (denial != KAFKA_ERR_NONE)
        admin_reject(item, denial, error_text(ERR_TOPIC_DENIED));
    else
        admin_reject(item, kafka_unknown_topic_id(item->call->request->server),
                     "this node has no topic with this id");
}

static void set_by_name_or_id(struct admin_item *item,
                              const struct kafka_delete_topics_request_topic *requested)
{
    bool has_name = !kafka_string_is_null(requested->name), has_id = !kafka_uuid_is_zero(requested->topic_id);
    if (has_name == has_id)
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "give either the topic's name or its id");
    else if (has_name)
        set_by_name(item, requested->name);
    else
        set_by_id(item, &requested->topic_id);
}

static void set_topics(struct admin_call *call, const struct kafka_delete_topics_request *m)
{
    for (size_t i = 0; i < call->count; i++) {
        if (call->request->version < FIRST_WITH_IDS)
            set_by_name(&call->items[i], m->topic_names.items[i]);
        else
            set_by_name_or_id(&call->items[i], &m->topics.items[i]);
    }
}

static void begin(struct admin_item *item, size_t index)
{
    struct request *r = item->call->request;
    const struct kafka_delete_topics_request *m = r->message;
    (void)index;
    item->req.timeout_ms = admin_time_left_ms(item->call, m->timeout_ms);
    admin_delete_topic(&item->call->session, &item->req, item->name, admin_item_done);
}

static struct kafka_string requested_name(const struct admin_call *call, size_t index)
{
    const struct kafka_delete_topics_request *m = call->request->message;
    return call->request->version < FIRST_WITH_IDS ? m->topic_names.items[index]
                                                   : m->topics.items[index].name;
}

static void fill(const struct admin_call *call, size_t index, struct kafka_delete_topics_response_topic *t)
{
    const struct kafka_delete_topics_request *m = call->request->message;
    const struct admin_item *item = &call->items[index];
    t->error_code = item->error;
    t->error_message = kafka_string_of(item->message);
    t->name = item->name != NULL ? kafka_string_of(item->name) : requested_name(call, index);
    memcpy(t->topic_id.bytes, item->req.topic_id, sizeof(t->topic_id.bytes));
    if (call->request->version >= FIRST_WITH_IDS && !kafka_uuid_is_zero(m->topics.items[index].topic_id))
        t->topic_id = m->topics.items[index].topic_id;
}

static void respond(struct admin_call *call)
{
    struct request *r = call->request;
    struct kafka_delete_topics_response response = kafka_delete_topics_response_default;
    response.responses.items = KAFKA_NEW(&r->arena, delete_topics_response_topic, call->count);
    if (response.responses.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < call->count; i++)
        if (!call->items[i].is_repeat)
            fill(call, i, &response.responses.items[response.responses.count++]);
    kafka_respond(r, &response);
}

void kafka_delete_topics(struct request *r)
{
    const struct kafka_delete_topics_request *m = r->message;
    int32_t count = r->version < FIRST_WITH_IDS ? m->topic_names.count : m->topics.count;
    struct admin_call *call = admin_call_create(r, (size_t)count);
    if (call == NULL)
        return;
    set_topics(call, m);
    admin_reject_duplicates(call);
    admin_call_run(call, begin, respond);
}
