/* Serves the members that use Kafka's classic protocol in a group of the engine; see engine_classic.h. */
#include "node/coordinator/group/subscriptions.h"
#include "node/coordinator/native/engine_internal.h"
#include "proto/error.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- subscriptions and assignments ---- */

static char *text(const char *s)
{
    return (char *)(uintptr_t)s;
}

static bool add_subscribed(void *data, const struct consumer_topic *topic)
{
    Flotilla__MemberValue *value = data;
    char name[TOPIC_NAME_MAX + 1];
    size_t count = value->n_topics;
    if (!classic_copy_topic_name(topic->name, name))
        return true;
    if ((count & (count + 1)) == 0)
        value->topics = memory_realloc(value->topics, 2 * (count + 1) * sizeof(value->topics[0]));
    value->topics[value->n_topics++] = memory_strdup(name);
    return count < SUBSCRIPTIONS_TOPICS_MAX;
}

static bool skip_topic(void *data, const struct consumer_topic *topic)
{
    (void)data, (void)topic;
    return true;
}

Flotilla__MemberValue *classic_member_value(const struct classic_join *join)
{
    const struct classic_bytes bytes = join->protocols[0].metadata;
    Flotilla__MemberValue value = FLOTILLA__MEMBER_VALUE__INIT;
    Flotilla__ClassicSupport classic = FLOTILLA__CLASSIC_SUPPORT__INIT;
    char *protocols[CLASSIC_PROTOCOLS_MAX], client_id[128], rack_name[256];
    struct kafka_string rack = {"", 0};
    bool is_valid = consumer_subscription_read(bytes.data, bytes.size, add_subscribed, &value) &&
                    consumer_subscription_read_owned(bytes.data, bytes.size, skip_topic, NULL, &rack);
    for (; classic.n_protocols < join->protocol_count; classic.n_protocols++)
        protocols[classic.n_protocols] = text(join->protocols[classic.n_protocols].name);
    snprintf(client_id, sizeof(client_id), "%s", join->client_id);
    snprintf(rack_name, sizeof(rack_name), "%.*s", (int)rack.size, rack.data);
    classic.protocols = protocols;
    value.classic = &classic;
    value.polls = true;
    value.instance_id = text(join->instance_id != NULL ? join->instance_id : "");
    value.client_id = client_id;
    value.host = text(join->client_host + (join->client_host[0] == '/'));
    value.user = text(join->user != NULL ? join->user : "");
    value.roles = text(join->roles != NULL ? join->roles : "");
    value.rack = rack_name;
    value.session_timeout_ms = (uint32_t)join->session_timeout_ms;
    value.revocation_timeout_ms =
        (uint32_t)(join->rebalance_timeout_ms > 0 ? join->rebalance_timeout_ms : join->session_timeout_ms);
    Flotilla__MemberValue *copy = is_valid ? member_value_copy(&value) : NULL;
    for (size_t i = 0; i < value.n_topics; i++)
        free(value.topics[i]);
    free(value.topics);
    return copy;
}

bool classic_write_assignment(const struct engine *e, const struct partition_set *set, struct bytes *out)
{
    struct consumer_partition *partitions = memory_alloc((set->count + 1) * sizeof(*partitions));
    size_t count = 0;
    for (size_t i = 0; i < set->count; i++) {
        const char *name = e->effects.topic_name(e->data, set->items[i].topic_id);
        if (name != NULL)
            partitions[count++] = (struct consumer_partition){name, set->items[i].partition};
    }
    consumer_assignment_write(out, partitions, count);
    free(partitions);
    return count == set->count;
}

bool classic_supports(const Flotilla__MemberValue *value, const char *protocol)
{
    for (size_t i = 0; i < value->classic->n_protocols; i++)
        if (strcmp(value->classic->protocols[i], protocol) == 0)
            return true;
    return false;
}

/* ---- JoinGroup ---- */

static void reject_join(const struct engine *e, void *request, int16_t error, const char *member_id)
{
    const struct classic_joined response = {
        .error = error, .generation = -1, .protocol = "", .leader = "", .member_id = member_id};
    e->effects.joined(e->data, request, &response);
}

static int16_t check_join(const struct classic_join *join)
{
    if (join->protocol_count == 0 || strcmp(join->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0)
        return KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL;
    if (join->protocol_count > CLASSIC_PROTOCOLS_MAX)
        return KAFKA_ERR_INVALID_REQUEST;
    return strlen(join->member_id) > GROUP_CLASSIC_ID_MAX ? KAFKA_ERR_UNKNOWN_MEMBER_ID : KAFKA_ERR_NONE;
}

void engine_classic_join(struct engine *e, const struct classic_join *join, const char *new_id,
                         struct engine_time time)
{
    bool has_new_id = join->member_id[0] == '\0';
    int16_t error = check_join(join);
    Flotilla__MemberValue *value = error == KAFKA_ERR_NONE ? classic_member_value(join) : NULL;
    if (value == NULL) {
        reject_join(e, join->request, error != KAFKA_ERR_NONE ? error : KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL,
                    join->member_id);
        return;
    }
    if (has_new_id && join->instance_id == NULL && join->needs_member_id) {
        flotilla__member_value__free_unpacked(value, NULL);
        reject_join(e, join->request, KAFKA_ERR_MEMBER_ID_REQUIRED, new_id);
        return;
    }
    struct event *event = engine_add_event(e, join->group, EVENT_JOIN, has_new_id ? new_id : join->member_id,
                                           time.now_ms + ENGINE_BATCH_MS);
    event->request = join->request;
    event->value = value;
    event->has_new_id = has_new_id;
    bytes_append(&event->subscription, join->protocols[0].metadata.data, join->protocols[0].metadata.size);
}

static int16_t join_error(int status)
{
    switch (status) {
    case ERR_UNKNOWN_MEMBER:
    case ERR_INVALID_ARGUMENT: /* The id belongs to a member of another protocol. */
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    case ERR_FENCED_MEMBER:
        return KAFKA_ERR_FENCED_INSTANCE_ID;
    case ERR_MIXED_PROTOCOLS:
        return KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL;
    case ERR_GROUP_FULL:
        return KAFKA_ERR_GROUP_MAX_SIZE_REACHED;
    case ERR_NOT_LEADER:
        return KAFKA_ERR_NOT_COORDINATOR;
    default:
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
}

void classic_join_complete(const struct engine *e, const struct event *event, int status)
{
    const Flotilla__ClassicSupport *classic = event->value->classic;
    if (event->request == NULL)
        return;
    if (status != 0) {
        reject_join(e, event->request, join_error(status), event->has_new_id ? "" : event->member_id);
        return;
    }
    const struct classic_joined response = {.generation = (int32_t)classic->generation,
                                            .protocol_type = CONSUMER_PROTOCOL_TYPE,
                                            .protocol = classic->protocols[0],
                                            .leader = "",
                                            .member_id = event->member_id};
    e->effects.joined(e->data, event->request, &response);
}

static void stop_join_wait(struct list *events, const void *request)
{
    LIST_FOR_EACH (node, events) {
        struct event *event = LIST_ITEM(node, struct event, node);
        if (event->request == request && event_is_classic(event))
            event->request = NULL;
    }
}

void engine_classic_stop_wait(struct engine *e, const char *group, const void *request)
{
    struct engine_group *g = engine_group_find(e, group);
    if (g != NULL)
        stop_join_wait(&g->events, request);
    if (g != NULL && g->transition != NULL)
        stop_join_wait(&g->transition->events, request);
}

/* ---- the other requests ---- */

bool engine_has_classic_member(const struct engine *e, const char *group, const char *member_id)
{
    const struct consumer_member *m = engine_find_member(e, group, member_id);
    return m != NULL && m->value->classic != NULL;
}

static bool has_instance(const struct consumer_group *g, const char *instance_id)
{
    for (const struct consumer_member *m = g != NULL ? g->members : NULL; m != NULL; m = m->hh.next)
        if (instance_id[0] != '\0' && strcmp(m->value->instance_id, instance_id) == 0)
            return true;
    return false;
}

int16_t engine_classic_check(const struct engine *e, const char *group, const char *member_id,
                             const char *instance_id, int32_t generation)
{
    const struct consumer_member *m = engine_find_member(e, group, member_id);
    if (instance_id != NULL && (m == NULL || strcmp(m->value->instance_id, instance_id) != 0))
        return has_instance(group_table_find(e->table, group), instance_id) ? KAFKA_ERR_FENCED_INSTANCE_ID
                                                                            : KAFKA_ERR_UNKNOWN_MEMBER_ID;
    if (m == NULL || m->value->classic == NULL)
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    return poller_has_epoch(m->value, &m->share, generation) ? KAFKA_ERR_NONE : KAFKA_ERR_ILLEGAL_GENERATION;
}

/* Renews the session of a valid member. Returns REBALANCE_IN_PROGRESS if its generation is out of date. */
static int16_t renew(struct engine *e, const char *group, const struct consumer_member *m, int32_t generation,
                     uint64_t now_ms)
{
    const struct engine_group *g = engine_group_find(e, group);
    struct member_session *s = g != NULL ? session_find(g, m->id) : NULL;
    if (s != NULL)
        s->last_seen_ms = now_ms;
    return generation == m->value->classic->generation && generation == m->share.epoch
               ? KAFKA_ERR_NONE
               : KAFKA_ERR_REBALANCE_IN_PROGRESS;
}

int16_t engine_classic_heartbeat(struct engine *e, const char *group, const char *member_id,
                                 const char *instance_id, int32_t generation, struct engine_time time)
{
    int16_t error = engine_classic_check(e, group, member_id, instance_id, generation);
    if (error != KAFKA_ERR_NONE)
        return error;
    const struct consumer_member *m = engine_find_member(e, group, member_id);
    error = renew(e, group, m, generation, time.now_ms);
    return m->share.revoking.count > 0 ? KAFKA_ERR_REBALANCE_IN_PROGRESS : error;
}

/* Returns true if a transition in flight has a join of the member, which may release the committed
 * assignment. */
static bool is_joining(const struct engine *e, const char *group, const char *member_id)
{
    const struct engine_group *g = engine_group_find(e, group);
    if (g == NULL || g->transition == NULL)
        return false;
    LIST_FOR_EACH (node, &g->transition->events)
        if (strcmp(LIST_ITEM(node, struct event, node)->member_id, member_id) == 0)
            return true;
    return false;
}

void engine_classic_sync(struct engine *e, const struct classic_sync *sync, struct engine_time time)
{
    const struct consumer_member *m = engine_find_member(e, sync->group, sync->member_id);
    struct classic_synced response = {
        .error = engine_classic_check(e, sync->group, sync->member_id, sync->instance_id, sync->generation)};
    struct bytes assignment;
    bytes_init(&assignment);
    if (response.error == KAFKA_ERR_NONE)
        response.error = renew(e, sync->group, m, sync->generation, time.now_ms);
    if (response.error == KAFKA_ERR_NONE &&
        ((sync->protocol_type != NULL && strcmp(sync->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0) ||
         (sync->protocol != NULL && strcmp(sync->protocol, m->value->classic->protocols[0]) != 0)))
        response.error = KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL;
    if (response.error == KAFKA_ERR_NONE &&
        (is_joining(e, sync->group, m->id) || !classic_write_assignment(e, &m->share.assigned, &assignment)))
        response.error = KAFKA_ERR_REBALANCE_IN_PROGRESS;
    if (response.error == KAFKA_ERR_NONE) {
        response.protocol_type = CONSUMER_PROTOCOL_TYPE;
        response.protocol = m->value->classic->protocols[0];
        response.assignment = (struct classic_bytes){assignment.data, assignment.size};
    }
    e->effects.synced(e->data, sync->request, &response);
    bytes_close(&assignment);
}
