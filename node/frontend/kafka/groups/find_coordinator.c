/* Handles FindCoordinator. A group's coordinator is the leader of its __consumer_offsets partition. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/lookup.h"
#include "node/service/discovery.h"
#include "node/service/groups/groups.h"
#include "proto/error.h"

enum {
    KEY_GROUP = 0,
    KEY_TRANSACTION = 1,
    OLDEST_WITH_BATCH = 4,
};

static void find(struct request *r, struct kafka_string key, int8_t key_type,
                 struct kafka_find_coordinator_response_coordinator *c)
{
    const char *group = kafka_request_text(r, key);
    c->key = key;
    c->node_id = c->port = -1;
    if (key_type == KEY_TRANSACTION) {
        /* This is the only error that makes every client give up. librdkafka retries all other errors
         * indefinitely. */
        c->error_code = KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        c->error_message = kafka_string_of("transactions are not supported");
        return;
    }
    if (key_type != KEY_GROUP) {
        c->error_code = KAFKA_ERR_INVALID_REQUEST;
        c->error_message = kafka_string_of("unknown key type");
        return;
    }
    if (group == NULL) {
        c->error_code = KAFKA_ERR_INVALID_GROUP_ID;
        return;
    }
    uint32_t node_id;
    int status = group_find_coordinator(request_session(r), group, &node_id);
    struct node_address address = kafka_node_address(r, node_id);
    if (status != 0 || address.port == 0) {
        c->error_code = status == ERR_GROUP_DENIED ? KAFKA_ERR_GROUP_AUTHORIZATION_FAILED
                                                   : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
        return;
    }
    c->node_id = (int32_t)node_id;
    c->host = kafka_string_of(address.host);
    c->port = address.port;
}

static void respond_single(struct request *r, const struct kafka_find_coordinator_request *m)
{
    struct kafka_find_coordinator_response_coordinator c =
        kafka_find_coordinator_response_coordinator_default;
    struct kafka_find_coordinator_response response = kafka_find_coordinator_response_default;
    find(r, m->key, m->key_type, &c);
    response.error_code = c.error_code;
    response.error_message = c.error_message;
    response.node_id = c.node_id;
    response.host = c.host;
    response.port = c.port;
    kafka_respond(r, &response);
}

static void respond_batch(struct request *r, const struct kafka_find_coordinator_request *m)
{
    struct kafka_find_coordinator_response response = kafka_find_coordinator_response_default;
    response.coordinators.items =
        KAFKA_NEW(&r->arena, find_coordinator_response_coordinator, (size_t)m->coordinator_keys.count);
    if (response.coordinators.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    response.coordinators.count = m->coordinator_keys.count;
    for (int32_t i = 0; i < m->coordinator_keys.count; i++)
        find(r, m->coordinator_keys.items[i], m->key_type, &response.coordinators.items[i]);
    kafka_respond(r, &response);
}

static void respond(struct request *r)
{
    if (r->version < OLDEST_WITH_BATCH)
        respond_single(r, r->message);
    else
        respond_batch(r, r->message);
}

static void on_coordinators_known(struct discovery *discovery)
{
    struct request *r = discovery->data;
    r->cancel = NULL;
    respond(r);
}

static void cancel_discovery(struct request *r)
{
    discovery_stop(r->state);
    kafka_finish_silently(r);
}

void kafka_find_coordinator(struct request *r)
{
    const struct kafka_find_coordinator_request *m = r->message;
    bool is_batch = r->version >= OLDEST_WITH_BATCH;
    const struct kafka_string *keys = is_batch ? m->coordinator_keys.items : &m->key;
    size_t count = is_batch ? (size_t)m->coordinator_keys.count : 1;
    if (m->key_type != KEY_GROUP || count > DISCOVERY_NAMES_MAX)
        count = 0;
    const char **groups = arena_alloc(&r->arena, count * sizeof(*groups));
    if (groups == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < count; i++)
        groups[i] = kafka_request_text(r, keys[i]);

    struct discovery *discovery = request_state(r, sizeof(*discovery));
    discovery->data = r;
    r->cancel = cancel_discovery;
    discovery_await_coordinators(request_session(r), discovery, groups, count, on_coordinators_known);
}
