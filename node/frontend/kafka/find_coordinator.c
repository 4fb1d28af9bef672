/* Handles FindCoordinator. The coordinator of a group is the leader of its __consumer_offsets partition, and
 * that of a transactional id is the leader of its __transaction_state partition. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/metadata/cluster_view.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/frontend/kafka/transactions/transactions.h"
#include "node/service/discovery/discovery.h"
#include "node/service/groups/groups.h"
#include "proto/error.h"

enum {
    KEY_GROUP = 0,
    KEY_TRANSACTION = 1,
    OLDEST_WITH_BATCH = 4,
};

static int find_node(struct request *r, struct kafka_string key, int8_t key_type, uint32_t *node_id)
{
    const char *name = kafka_request_text(r, key);
    if (key_type == KEY_TRANSACTION)
        return transaction_find_coordinator(request_session(r), name, node_id);
    if (key_type != KEY_GROUP)
        return ERR_INVALID_ARGUMENT;
    return name != NULL ? group_find_coordinator(request_session(r), name, node_id) : ERR_INVALID_GROUP;
}

static const char *describe_error(int status, int8_t key_type)
{
    if (status == ERR_INVALID_ARGUMENT)
        return key_type == KEY_TRANSACTION ? "the transactional id is empty or too long" : "unknown key type";
    return NULL;
}

static void find(struct request *r, struct kafka_string key, int8_t key_type,
                 struct kafka_find_coordinator_response_coordinator *c)
{
    uint32_t node_id = 0;
    int status = find_node(r, key, key_type, &node_id);
    struct node_address address = kafka_node_address(r, node_id);
    c->key = key;
    c->node_id = c->port = -1;
    if (status != 0 || !kafka_lists_node(r, node_id)) {
        const char *message = describe_error(status, key_type);
        c->error_code = kafka_transaction_error(r, status != 0 ? status : ERR_LEADER_NOT_AVAILABLE);
        if (c->error_code == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE)
            kafka_end_if_isolated(r);
        if (message != NULL)
            c->error_message = kafka_string_of(message);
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
    if ((m->key_type != KEY_GROUP && m->key_type != KEY_TRANSACTION) || count > DISCOVERY_NAMES_MAX)
        count = 0;
    const char **names = arena_alloc(&r->arena, count * sizeof(*names));
    if (names == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < count; i++)
        names[i] = kafka_request_text(r, keys[i]);

    struct discovery *discovery = request_state(r, sizeof(*discovery));
    discovery->data = r;
    r->cancel = cancel_discovery;
    if (m->key_type == KEY_TRANSACTION)
        discovery_await_transaction_coordinators(request_session(r), discovery, names, count,
                                                 on_coordinators_known);
    else
        discovery_await_coordinators(request_session(r), discovery, names, count, on_coordinators_known);
}
