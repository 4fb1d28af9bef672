/* Lists a queue's consumers, and names the holders of messages. The leaders report the leases by the ids of
 * their holders, and then every node reports the clients behind its ids. A *key* is such an id as text. A
 * lease whose key no node reports has an unknown client. */
#include "node/api/operations/browse/consumers.h"
#include "node/api/operations/browse/tail.h"
#include "node/api/operations/figures.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/consume/consumers.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KEY_SIZE = 64,
    LEADER_TIMEOUT_MS = 2000, /* Covers an election. */
    NODE_CONSUMERS_MAX = 5000,
};

static const char *key_of(char key[KEY_SIZE], uint64_t boot, uint64_t number)
{
    snprintf(key, KEY_SIZE, "%" PRIx64 "-%" PRIx64, boot, number);
    return key;
}

static const char *message_key_of(char out[KEY_SIZE], const char *key, int64_t offset)
{
    snprintf(out, KEY_SIZE, "%.40s@%" PRId64, key, offset);
    return out;
}

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

/* ---- on each node. The argument "keys" has keys or message keys, each followed by a space. The result has
 * the consumers with those keys, and the member "ages" of each has them as its names. ---- */

struct node_listing {
    struct api_call *call;
    json_t *consumers; /* By the text that tells them apart. */
    json_t *offsets;   /* By key: the offsets of its message keys. */
    bool includes_waiting;
    bool is_truncated;
};

static void set_text(json_t *item, const char *name, const char *text)
{
    if (text[0] != '\0')
        json_object_set_new(item, name, value_of_text(text));
}

static json_t *describe_client(const struct service *s, const struct consumer_view *v)
{
    static const char *const kinds[] = {[CONSUMER_SUBSCRIBED] = "consumer",
                                        [CONSUMER_POLLING] = "get",
                                        [CONSUMER_REQUEST] = "request",
                                        [CONSUMER_WEBHOOK] = "webhook"};
    json_t *item = json_pack("{ss sI sb s{}}", "kind", kinds[v->kind], "node",
                             (json_int_t)host_of_node(s->config->node_id), "receiving", false, "ages");
    if (v->prefetch != 0)
        row_set_integer(item, "prefetch", v->prefetch);
    if (v->kind == CONSUMER_WEBHOOK)
        return item;
    set_text(item, "protocol", v->protocol);
    if (v->affinity != KEY_AFFINITY_NONE)
        set_text(item, "key_affinity", v->affinity == KEY_AFFINITY_STICKY ? "sticky" : "balanced");
    if (v->is_hidden) {
        json_object_set_new(item, "hidden", json_true());
        return item;
    }
    set_text(item, "user", v->user);
    set_text(item, "peer", v->peer);
    set_text(item, "client_id", v->client_id);
    set_text(item, "name", v->name);
    set_text(item, "filter", v->selector != NULL ? v->selector : "");
    set_text(item, "connection", v->connection);
    return item;
}

/* The requests of one program come from many ports, so they count as one consumer for each host. Returns NULL
 * at the limit. */
static json_t *find_consumer(struct node_listing *l, const struct consumer_view *v)
{
    char identity[2 * SESSION_CLIENT_ID_SIZE + USER_NAME_MAX];
    const char *port = strrchr(v->peer, ':');
    snprintf(identity, sizeof(identity), "%d\n%" PRIu64 "\n%s\n%s\n%.*s\n%s\n%s", (int)v->kind,
             v->receiver_id, v->connection, v->protocol,
             port != NULL ? (int)(port - v->peer) : SESSION_PEER_SIZE, v->peer, v->user, v->client_id);
    json_t *item = json_object_get(l->consumers, identity);
    if (item == NULL && json_object_size(l->consumers) == NODE_CONSUMERS_MAX) {
        l->is_truncated = true;
        return NULL;
    }
    if (item == NULL)
        json_object_set_new_nocheck(l->consumers, identity, item = describe_client(l->call->service, v));
    return item;
}

static void add_local(void *data, const struct consumer_view *v)
{
    struct node_listing *l = data;
    char key[KEY_SIZE], message_key[KEY_SIZE];
    const json_t *offsets = json_object_get(l->offsets, key_of(key, v->boot, v->number));
    json_t *item = offsets != NULL || (v->is_waiting && l->includes_waiting) ? find_consumer(l, v) : NULL;
    if (item == NULL)
        return;
    json_t *ages = json_object_get(item, "ages");
    if (v->is_waiting)
        json_object_set_new(item, "receiving", json_true());
    if (v->is_active || (v->is_standby && json_object_get(item, "failover") == NULL))
        set_text(item, "failover", v->is_active ? "active" : "standby");
    if (offsets != NULL && json_array_size(offsets) == 0)
        row_set_integer(ages, key, consumer_age_ms(l->call->service, v));
    for (size_t i = 0; i < json_array_size(offsets); i++) {
        int64_t offset = json_integer_value(json_array_get(offsets, i));
        row_set_integer(ages, message_key_of(message_key, key, offset),
                        consumer_message_age_ms(l->call->service, v, offset));
    }
}

static void parse_keys(const char *text, json_t *offsets)
{
    for (const char *end; (end = strchr(text, ' ')) != NULL; text = end + 1) {
        size_t size = strcspn(text, "@ ");
        if (json_object_getn(offsets, text, size) == NULL)
            json_object_setn_new_nocheck(offsets, text, size, json_array());
        if (text[size] == '@')
            json_array_append_new(json_object_getn(offsets, text, size),
                                  json_integer(strtoll(text + size + 1, NULL, 10)));
    }
}

static int add_listed_keys(struct node_listing *l, uint64_t queue_id)
{
    int error = 0;
    for (void *at = json_object_iter(l->offsets); at != NULL && error == 0;
         at = json_object_iter_next(l->offsets, at)) {
        const char *dash = strchr(json_object_iter_key(at), '-');
        if (dash != NULL)
            error = consumers_find(l->call->session, queue_id, strtoull(dash + 1, NULL, 16), add_local, l);
    }
    return error;
}

static void list_local(struct api_call *call)
{
    struct node_listing l = {call, api_keep(call, json_object()), api_keep(call, json_object()),
                             .includes_waiting = api_boolean(call, "includes_waiting")};
    parse_keys(api_string(call, "keys", ""), l.offsets);
    uint64_t queue_id = (uint64_t)api_integer(call, "queue_id", 0);
    int error = l.includes_waiting ? consumers_each(call->session, queue_id, add_local, &l)
                                   : add_listed_keys(&l, queue_id);
    if (error != 0) {
        api_fail(call, error, NULL);
        return;
    }
    const char *identity;
    json_t *item, *items = json_array();
    json_object_foreach (l.consumers, identity, item)
        json_array_append(items, item);
    api_respond(call, json_pack("{sI so sb}", "node", (json_int_t)call->service->config->node_id, "consumers",
                                items, "truncated", l.is_truncated));
}

static const struct field local_body[] = {INTEGER("queue_id", REQUIRED, ""),
                                          STRING("keys", REQUIRED, ""),
                                          BOOLEAN("includes_waiting", REQUIRED, ""),
                                          {0}};

const struct api_operation consumer_node_operations[] = {
    {"listNodeConsumers", .body = local_body, .status = 200, .relay_timeout_ms = FIGURES_TIMEOUT_MS,
     .run = list_local},
    {0},
};

/* ---- joining the two ---- */

static void add_key(struct bytes *keys, const char *key)
{
    bytes_append(keys, key, strlen(key));
    bytes_append(keys, " ", 1);
}

/* Closes `keys`. */
static void ask_nodes(struct api_call *call, uint64_t queue_id, struct bytes *keys, bool includes_waiting,
                      rows_cb done)
{
    json_t *arguments = json_pack("{sI ss% sb}", "queue_id", (json_int_t)queue_id, "keys",
                                  keys->size > 0 ? (const char *)keys->data : "", keys->size,
                                  "includes_waiting", includes_waiting);
    bytes_close(keys);
    gather_from_live_nodes(call, consumer_node_operations, arguments, done);
}

/* Returns [consumer, age] by key, and removes "ages" from the consumers, which it appends to `all`. If a
 * client has repeated an attempt at another node, the later request counts. */
static json_t *index_consumers(struct api_call *call, const json_t *results, json_t *all)
{
    json_t *index = api_keep(call, json_object());
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *consumers = json_object_get(json_array_get(results, i), "consumers");
        for (size_t k = 0; k < json_array_size(consumers); k++) {
            json_t *consumer = json_array_get(consumers, k), *age;
            const char *key;
            json_object_foreach (json_object_get(consumer, "ages"), key, age) {
                const json_t *other = json_array_get(json_object_get(index, key), 1);
                if (other == NULL || json_integer_value(age) < json_integer_value(other))
                    json_object_set_new(index, key, json_pack("[OO]", consumer, age));
            }
            json_object_del(consumer, "ages");
            json_array_append(all, consumer);
        }
    }
    return index;
}

/* Describes a holder without the help of its node. */
static json_t *describe_hold(const struct queue_hold *hold)
{
    if (hold->is_moving)
        return json_pack("{ss}", "kind", hold->target_queue_id != 0 ? "redrive" : "dead_letter");
    return json_pack("{ss sb so*}", "kind", hold->node_id != 0 ? "consumer" : "request", "unknown", true,
                     "node", hold->node_id != 0 ? json_integer(host_of_node(hold->node_id)) : NULL);
}

static int64_t moving_age_ms(const struct api_call *call, const struct queue_hold *hold)
{
    int64_t now_ms = service_time_ms(call->service);
    return hold->time_ms >= 0 && hold->time_ms < now_ms ? now_ms - hold->time_ms : 0;
}

/* ---- the holders of messages ---- */

static void mark_message(const struct api_call *call, json_t *message, const struct queue_hold *hold)
{
    char key[KEY_SIZE];
    json_t *holder = describe_hold(hold);
    json_object_set_new(message, "holder", holder);
    if (hold->is_moving) {
        const struct queue_meta *target = view_queue(call->session, hold->target_queue_id);
        row_set_integer(holder, "age_ms", moving_age_ms(call, hold));
        set_text(holder, "to", target != NULL ? target->name : "");
        return;
    }
    set_text(holder, "key", key_of(key, hold->boot, hold->number));
    if (hold->time_ms != 0)
        row_set_integer(holder, "deadline_ms", hold->time_ms);
}

json_t *consumers_describe_message(const struct api_call *call, const struct scanned_message *m)
{
    json_t *message = scan_describe_message(m);
    if (m->hold.count > 0)
        mark_message(call, message, &m->hold);
    return message;
}

static void on_holders_named(struct api_call *call, json_t *results)
{
    const json_t *index = index_consumers(call, results, api_keep(call, json_array()));
    const json_t *messages = json_object_get(call->state, "messages");
    for (size_t i = 0; i < json_array_size(messages); i++) {
        char key[KEY_SIZE];
        json_t *message = json_array_get(messages, i), *holder = json_object_get(message, "holder");
        const json_t *found = json_object_get(
            index, message_key_of(key, text_of(holder, "key"), row_integer(message, "offset")));
        json_object_del(holder, "key");
        if (found == NULL)
            continue;
        json_object_del(holder, "unknown");
        json_object_update(holder, json_array_get(found, 0));
        json_object_del(holder, "receiving");
        if (json_integer_value(json_array_get(found, 1)) >= 0)
            json_object_set(holder, "age_ms", json_array_get(found, 1));
    }
    api_respond(call, call->state);
}

void consumers_respond_messages(struct api_call *call, uint64_t queue_id, json_t *result)
{
    const json_t *messages = json_object_get(result, "messages");
    struct bytes keys;
    bytes_init(&keys);
    for (size_t i = 0; i < json_array_size(messages); i++) {
        char message_key[KEY_SIZE];
        const json_t *message = json_array_get(messages, i);
        const char *key = text_of(json_object_get(message, "holder"), "key");
        if (key[0] != '\0')
            add_key(&keys, message_key_of(message_key, key, row_integer(message, "offset")));
    }
    call->state = result;
    if (keys.size == 0)
        api_respond(call, result);
    else
        ask_nodes(call, queue_id, &keys, false, on_holders_named);
}

/* ---- the list of consumers ---- */

struct listing {
    struct inspect_req req;
    uint64_t queue_id;
    struct bytes holds; /* An array of struct queue_hold. */
    struct bytes keys;
    bool has_counts;
};

static void count_hold(json_t *item, const struct queue_hold *hold, int64_t age_ms)
{
    int64_t count = json_integer_value(json_object_get(item, "unacknowledged"));
    if (count == 0 || age_ms > row_integer(item, "oldest_age_ms"))
        json_object_set_new(item, "message",
                            json_pack("{sI sI}", "partition", (json_int_t)hold->partition, "offset",
                                      (json_int_t)hold->offset));
    if (age_ms > row_integer(item, "oldest_age_ms"))
        row_set_integer(item, "oldest_age_ms", age_ms);
    row_set_integer(item, "unacknowledged", (int64_t)((uint64_t)count + hold->count));
}

/* Adds the holds to their consumers. The others get one new item for each kind and node. */
static void count_holds(struct api_call *call, const struct listing *l, const json_t *index, json_t *all)
{
    json_t *others = api_keep(call, json_object());
    for (size_t i = 0; i < l->holds.size / sizeof(struct queue_hold); i++) {
        const struct queue_hold *hold = (const struct queue_hold *)l->holds.data + i;
        char key[KEY_SIZE];
        const json_t *found =
            hold->is_moving ? NULL : json_object_get(index, key_of(key, hold->boot, hold->number));
        if (found != NULL) {
            count_hold(json_array_get(found, 0), hold, json_integer_value(json_array_get(found, 1)));
            continue;
        }
        key_of(key, host_of_node(hold->node_id), hold->is_moving ? 1u + (hold->target_queue_id != 0) : 0);
        if (json_object_get(others, key) == NULL) {
            json_object_set_new(others, key, describe_hold(hold));
            json_array_append(all, json_object_get(others, key));
        }
        count_hold(json_object_get(others, key), hold, hold->is_moving ? moving_age_ms(call, hold) : -1);
    }
}

struct ranked {
    json_t *item;
    int64_t age_ms, node;
    size_t position;
};

static int compare_ranked(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;
    if (x->age_ms != y->age_ms)
        return x->age_ms > y->age_ms ? -1 : 1;
    if (x->node != y->node)
        return x->node < y->node ? -1 : 1;
    return (x->position > y->position) - (x->position < y->position);
}

/* Selects the page, with the unknown holders and then the oldest messages first. */
static struct api_page select_page(struct api_call *call, const json_t *all, bool has_counts)
{
    struct ranked *ranked = api_allocate(call, (json_array_size(all) + 1) * sizeof(*ranked));
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *item = json_array_get(all, i);
        bool is_idle = json_object_get(item, "unacknowledged") == NULL;
        if (is_idle && !json_is_true(json_object_get(item, "receiving")))
            continue;
        if (is_idle && has_counts)
            row_set_integer(item, "unacknowledged", 0);
        int64_t age_ms =
            json_object_get(item, "unknown") != NULL ? INT64_MAX : row_integer(item, "oldest_age_ms");
        ranked[count++] = (struct ranked){item, age_ms, row_integer(item, "node"), i};
    }
    qsort(ranked, count, sizeof(*ranked), compare_ranked);
    struct api_page page = api_page_start(call);
    for (size_t i = 0; i < count; i++)
        if (api_page_includes_next(&page))
            json_array_append(page.items, ranked[i].item);
    return page;
}

static json_t *list_missing_nodes(struct api_call *call, const json_t *results)
{
    uint32_t *missing = api_allocate(call, view_max_nodes(call->service) * sizeof(*missing));
    size_t missing_count = 0;
    struct node_view *nodes = api_allocate(call, view_max_nodes(call->service) * sizeof(*nodes));
    for (size_t i = 0, count = view_nodes(call->service, nodes); i < count; i++) {
        size_t k = 0;
        while (k < json_array_size(results) && row_integer(json_array_get(results, k), "node") != nodes[i].id)
            k++;
        if (k == json_array_size(results))
            missing[missing_count++] = nodes[i].id;
    }
    return value_of_ids(missing, missing_count);
}

static void on_nodes_listed(struct api_call *call, json_t *results)
{
    struct listing *l = call->state;
    json_t *all = api_keep(call, json_array());
    const json_t *index = index_consumers(call, results, all);
    bool is_truncated = l->req.has_more_holds;
    for (size_t i = 0; i < json_array_size(results); i++)
        is_truncated |= json_is_true(json_object_get(json_array_get(results, i), "truncated"));
    if (l->has_counts)
        count_holds(call, l, index, all);
    bytes_close(&l->holds);
    struct api_page page = select_page(call, all, l->has_counts);
    api_respond(call, json_pack("{so sI so sb sb}", "items", page.items, "total", (json_int_t)page.total,
                                "missing_nodes", list_missing_nodes(call, results), "counted", l->has_counts,
                                "truncated", is_truncated));
}

static void on_hold(struct inspect_req *req, const struct queue_hold *hold)
{
    struct listing *l = container_of(req, struct listing, req);
    char key[KEY_SIZE];
    bytes_append(&l->holds, hold, sizeof(*hold));
    if (!hold->is_moving)
        add_key(&l->keys, key_of(key, hold->boot, hold->number));
}

/* The nodes are asked after the leaders, so that they already know each take that a leader has reported. */
static void on_holds_listed(struct inspect_req *req, int status)
{
    struct listing *l = container_of(req, struct listing, req);
    l->has_counts = status == 0;
    ask_nodes(req->data, l->queue_id, &l->keys, true, on_nodes_listed);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct listing *l = call->state = api_allocate(call, sizeof(*l));
    l->req.data = call;
    l->req.timeout_ms = call->timeout_ms < LEADER_TIMEOUT_MS ? call->timeout_ms : LEADER_TIMEOUT_MS;
    l->queue_id = req->queue_id;
    bytes_init(&l->holds);
    bytes_init(&l->keys);
    queue_list_holds(call->session, &l->req, l->queue_id, on_hold, on_holds_listed);
}

static void list_consumers(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE, on_queue_found);
}

#define CLIENT_FIELDS                                                                                        \
    STRING("kind", REQUIRED,                                                                                 \
           "consumer, get (basic.get), request (a detached lease), webhook, redrive or dead_letter."),       \
        BOOLEAN("unknown", OPTIONAL,                                                                         \
                "True if the client's node does not respond, or no longer knows the client."),               \
        BOOLEAN("hidden", OPTIONAL,                                                                          \
                "True for another user's client, unless the caller may describe the cluster."),              \
        INTEGER("node", OPTIONAL, "The node that serves the client."),                                       \
        STRING("protocol", OPTIONAL, "The client's protocol, such as native, kafka or amqp."),               \
        STRING("user", OPTIONAL, "The client's user."),                                                      \
        STRING("peer", OPTIONAL,                                                                             \
               "The client's host and port. For requests, the port is that of one of them."),                \
        STRING("client_id", OPTIONAL, "The name that the client has chosen."),                               \
        STRING("name", OPTIONAL, "The consumer tag, or the name of the link, subscription or consumer."),    \
        STRING("filter", OPTIONAL, "The consumer's own filter or selector."),                                \
        STRING("key_affinity", OPTIONAL, "sticky or balanced, if it has asked for one."),                    \
        STRING("failover", OPTIONAL, "active, or standby in all partitions, if it has asked for failover."), \
        STRING("connection", OPTIONAL,                                                                       \
               "The id for closeConnection, which returns the messages unless the kind is request."),        \
        INTEGER("prefetch", OPTIONAL, "The client's limit on its unacknowledged messages.")

const struct field message_holder_fields[] = {
    CLIENT_FIELDS,
    INTEGER("age_ms", OPTIONAL, "The time since the holder got the message."),
    INTEGER("deadline_ms", OPTIONAL | CLUSTER_TIME,
            "The time at which the lease ends, unless it is extended."),
    STRING("to", OPTIONAL, "The target of a redrive."),
    NAMED("MessageHolder"),
};
static const struct field position_fields[] = {
    INTEGER("partition", REQUIRED, "The queue's partition."),
    INTEGER("offset", REQUIRED, "The position in the partition."),
    NAMED("HeldMessage"),
};
static const struct field consumer_fields[] = {
    CLIENT_FIELDS,
    BOOLEAN("receiving", OPTIONAL, "False if the client asks for no further message, as after a cancel."),
    INTEGER("unacknowledged", OPTIONAL, "The number of messages that it holds."),
    INTEGER("oldest_age_ms", OPTIONAL, "The time since it got the oldest of them."),
    OBJECT("message", OPTIONAL, position_fields, "The first of them in the partition of the oldest."),
    NAMED("Consumer"),
};
static const struct field consumers_result[] = {
    PAGE_RESULT(consumer_fields),
    INTEGER("missing_nodes", REQUIRED | LIST, "The nodes that did not respond. Their clients are unknown."),
    BOOLEAN("counted", REQUIRED,
            "False if the messages are unknown, because a leader did not respond or the queue is exclusive."),
    BOOLEAN("truncated", REQUIRED, "True if there are too many holders to list and count all of them."),
    {0},
};

const struct api_operation consumer_operations[] = {
    {"listConsumers", "GET", "/v1/queues/{queue}/consumers",
     "List a queue's consumers and the other holders of its messages, with the oldest message first",
     "describe on the queue, and on the cluster to see the clients of other users",
     .parameters = (const struct field[]){QUEUE_PARAMETER, VHOST_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = consumers_result, .run = list_consumers},
    {0},
};
