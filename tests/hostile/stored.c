/* Implements stored.h. */
#include "tests/hostile/stored.h"
#include "node/frontend/common/api/api.h"
#include "node/frontend/native/dispatch.h"
#include "proto/batch.h"
#include "proto/queue/message.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/hostile/arguments.h"
#include "tests/hostile/draw.h"
#include "tests/hostile/meter.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <inttypes.h>
#include <time.h>

#define MARKER "m4rker"
#define TEAM   "team" /* She has every right in this virtual host, and in the default one on her prefix. */

enum {
    ROUNDS = 4,
    DRAWS_PER_ROUND = 40,
    COPIES = 150, /* Of some definitions, so that a small cost of each adds up. */
    /* In units of the meter's reference. The costliest events take about 10, and mostly copy into fresh
     * memory: the snapshot of a full table of definitions, and one message for hundreds of queues. */
    EVENT_COST_MAX = 15,
    ROUTING_KEYS = 3000,
    PREVIEWED_POLICIES = 1000,
    ALERT_WAIT_S = 120,
    STORM_DELAY_MS = 2000,
    STORM_MIN_S = 4,
};

static struct {
    struct world *w;
    struct draw draw;
    struct client alice, steward; /* The second has the role admin, and is no super user. */
    json_t *queues, *topics;      /* The names of hers that exist. */
    uint64_t reference_ns, longest_ns;
    unsigned stored, sent;
    bool explains;
    /* Her dead letters multiply without an end, which slows her own calls down. The run then ends early. */
    bool has_storm;
} run;

/* ---- calls ---- */

static void check_meter(const char *operation)
{
    const uint64_t longest_ns = meter_take_longest_ns();
    run.longest_ns = max_u64(run.longest_ns, longest_ns);
    if (run.reference_ns != 0 && longest_ns > EVENT_COST_MAX * run.reference_ns)
        fail_msg("during %s, one event has held the loop for %" PRIu64 " ms of CPU time, allowed: %" PRIu64,
                 operation, longest_ns / NS_PER_MS, EVENT_COST_MAX * run.reference_ns / NS_PER_MS);
}

static void check_secrecy(const char *operation, const void *response, size_t size)
{
    const char *found = size > 0 ? memmem(response, size, MARKER, strlen(MARKER)) : NULL;
    if (found == NULL)
        return;
    const size_t before = min_size(200, (size_t)(found - (const char *)response));
    fail_msg("%s has revealed the marker: %.*s", operation, (int)(before + strlen(MARKER)), found - before);
}

/* Returns the status of the response to her request. `result` may be NULL. */
static int await(const char *request, uint64_t correlation, json_t **result)
{
    struct received *r = client_wait(&run.alice, correlation);
    check_meter(request);
    check_secrecy(request, r->header, r->head.header_length);
    check_secrecy(request, r->payload.data, r->payload.size);
    if (result != NULL)
        *result = json_loadb((const char *)r->payload.data, r->payload.size, 0, NULL);
    /* Every response begins with a status. */
    const Flotilla__PingResponse *response = received_unpack(r, &flotilla__ping_response__descriptor);
    const int status = response->status != NULL ? response->status->error : 0;
    if (run.explains)
        printf("    %s: %.200s\n", request, status != 0 ? response->status->message : "ok");
    received_free(r);
    return status;
}

static uint64_t send_call(const char *operation, const json_t *arguments)
{
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    m.operation = (char *)operation;
    m.arguments = json_dumps(arguments, JSON_COMPACT);
    if (run.explains)
        printf("%.200s\n", m.arguments);
    const uint64_t correlation = client_send(&run.alice, FRAME_CALL, &m.base, NULL, 0);
    free(m.arguments);
    return correlation;
}

static int call(const char *operation, const json_t *arguments, json_t **result)
{
    return await(operation, send_call(operation, arguments), result);
}

static bool has_response(void *client)
{
    return !list_empty(&((struct client *)client)->received);
}

/* Returns true if the call has succeeded. One that takes long is abandoned. */
static bool call_unless_stormy(const char *operation, const json_t *arguments)
{
    if (run.has_storm)
        return false;
    const uint64_t correlation = send_call(operation, arguments);
    run.has_storm =
        !sim_run_until(run.w->node.cluster.sim, STORM_DELAY_MS * NS_PER_MS, has_response, &run.alice);
    return !run.has_storm && await(operation, correlation, NULL) == 0;
}

#define MUST(client, result, operation, ...)                                                                 \
    do {                                                                                                     \
        int status_ = client_run(client, result, operation, __VA_ARGS__);                                    \
        if (status_ != 0)                                                                                    \
            fail_msg("another user's %s has failed: %s", operation, error_text(status_));                    \
        check_meter("another user's " operation);                                                            \
    } while (0)

static void wait_s(uint64_t seconds)
{
    sim_run_for(run.w->node.cluster.sim, seconds * NS_PER_S);
    check_meter("the background work");
}

/* ---- the other users ---- */

#define MARKED_MESSAGE                                                                                       \
    "'key': '" MARKER "', 'value': '{\\'" MARKER "-field\\': 1}', 'headers': {'h': '" MARKER "'}"

static void drop_marked_message(void)
{
    MUST(&run.w->bob, NULL, "publishToExchange",
         "{'exchange': 'bob-exchange', 'routing_key': '" MARKER "', 'allow_unroutable': true, " MARKED_MESSAGE
         "}");
}

static void settle_next(const char *outcome)
{
    json_t *received;
    MUST(&run.w->bob, &received, "receiveMessages", "{'queue': 'bob-retried', 'limit': 1, 'wait_ms': 5000}");
    const json_t *message = json_array_get(json_object_get(received, "messages"), 0);
    if (message == NULL)
        fail_msg("another user's message has not arrived");
    MUST(&run.w->bob, NULL, "settleMessage", "{'queue': 'bob-retried', 'receipt': '%s', %s}",
         json_string_value(json_object_get(message, "receipt")), outcome);
}

static void check_bob(void)
{
    static unsigned number;
    struct client *bob = &run.w->bob;
    world_exchange(run.w, 1);
    MUST(bob, NULL, "publishToExchange",
         "{'exchange': 'bob-exchange', 'routing_key': 'k', " MARKED_MESSAGE "}");
    settle_next("'outcome': 'retry', 'delay_ms': 1, 'error': '" MARKER "'");
    settle_next("'outcome': 'done'");
    drop_marked_message();
    MUST(bob, NULL, "listQueues", "{'figures': true}");
    MUST(bob, NULL, "putQueue", "{'queue': 'bob-%u', 'settings': {'label.l': '%0999d'}}", ++number, 0);
    MUST(bob, NULL, "putExchange", "{'exchange': 'bob-%u', 'type': 'fanout'}", number);
    MUST(bob, NULL, "bind", "{'exchange': 'bob-%u', 'destination': 'bob-%u'}", number, number);
    MUST(bob, NULL, "createTopic", "{'name': 'bob-%u', 'partitions': 1}", number);
}

/* A node of this size has no room for the export of a full table. */
static void check_export(void)
{
    json_t *export, *name;
    const char *vhost = run.draw.vhost;
    size_t i;
    MUST(&run.steward, &export, "exportDefinitions", "{}");
    const char *document = json_string_value(json_object_get(export, "document"));
    json_array_foreach(run.queues, i, name)
    {
        /* A queue may have expired. */
        if (strstr(document, json_string_value(name)) == NULL &&
            client_run(&run.w->node.admin, NULL, "getQueue", "{'vhost': '%s', 'queue': '%s'}", vhost,
                       json_string_value(name)) == 0)
            fail_msg("an administrator's export lacks queue %s", json_string_value(name));
    }
}

static void check_administrator(void)
{
    const char *vhost = run.draw.vhost;
    MUST(&run.steward, NULL, "listQueues", "{'vhost': '%s'}", vhost);
    MUST(&run.steward, NULL, "putPolicy",
         "{'vhost': '%s', 'policy': 'cap', 'operator': true, 'pattern': '^" HOSTILE_USER
         "', 'settings': {'max-length': '100000'}}",
         vhost);
    MUST(&run.steward, NULL, "deletePolicy", "{'vhost': '%s', 'policy': 'cap', 'operator': true}", vhost);
}

/* ---- her definitions ---- */

static int store(const char *operation, const json_t *arguments)
{
    const int status = call(operation, arguments, NULL);
    run.stored += status == 0;
    if (status == 0 && strcmp(operation, "putQueue") == 0)
        json_array_append(run.queues, json_object_get(arguments, "queue"));
    if (status == 0 && strcmp(operation, "createTopic") == 0)
        json_array_append(run.topics, json_object_get(arguments, "name"));
    return status;
}

/* Stores up to `count` copies, and returns the first error. The copies of a binding reach all her queues. */
static int store_copies(struct drawn_call c, unsigned count)
{
    static unsigned number;
    const char *name = json_string_value(json_incref(json_object_get(c.arguments, c.varied)));
    const bool varies_queue = strcmp(c.varied, "destination") == 0;
    int status = 0;
    for (unsigned i = 0; status == 0 && i < (varies_queue ? json_array_size(run.queues) : count); i++) {
        json_object_set_new(c.arguments, c.varied,
                            varies_queue ? json_incref(json_array_get(run.queues, i))
                                         : json_sprintf("%s-%u", name, ++number));
        status = store(c.operation, c.arguments);
    }
    return status;
}

static void store_definitions(void)
{
    for (unsigned i = 0; i < DRAWS_PER_ROUND; i++) {
        const struct drawn_call c = draw_definition(&run.draw);
        const int status = store(c.operation, c.arguments);
        if ((status == 0 || status == ERR_DEFINITION_DIFFERS) && c.varied != NULL)
            (void)store_copies(c, draw_below(&run.draw, 12) == 0 ? COPIES : 1);
    }
}

/* She goes on with smaller and smaller definitions, as each kind is rejected. */
static void fill_shares(uint64_t seed)
{
    (void)store("putExchange", json_pack("{ss ss ss}", "vhost", run.draw.vhost, "exchange",
                                         HOSTILE_USER "-hub", "type", "direct"));
    for (unsigned kind = 0; kind < 4; kind++)
        (void)store_copies(draw_filler(&run.draw, (unsigned)seed + kind), UINT_MAX);
    struct drawn_call small = draw_filler(&run.draw, 0);
    json_object_set_new(small.arguments, "settings",
                        json_pack("{so}", "label.l", arguments_text(500, false)));
    assert_int_equal(store_copies(small, UINT_MAX), ERR_TOO_LARGE);
}

/* ---- her messages and questions ---- */

static json_t *any_of(const json_t *names)
{
    return json_array_size(names) > 0
               ? json_array_get(names, draw_below(&run.draw, (unsigned)json_array_size(names)))
               : json_string("none");
}

/* `kind` is the argument that has the name. `reading`, which may be NULL, then reads the same object. */
static void send_to(const char *operation, const char *kind, json_t *name, const char *reading)
{
    json_t *object = json_pack("{sO}", kind, name), *arguments = draw_message(&run.draw);
    if (strcmp(kind, "topic") != 0)
        json_object_set_new(object, "vhost", json_string(run.draw.vhost));
    json_object_update(arguments, object);
    if (strcmp(kind, "exchange") == 0)
        json_object_set(arguments, "routing_key", any_of(run.queues));
    run.sent += call_unless_stormy(operation, arguments);
    if (reading != NULL)
        (void)call_unless_stormy(reading, object);
    json_decref(arguments);
}

/* One message names all her queues again and again. */
static void send_to_all(void)
{
    static struct record_header keys[ROUTING_KEYS];
    for (size_t i = 0; i < ROUTING_KEYS; i++) {
        const json_t *name = json_array_get(run.queues, i % json_array_size(run.queues));
        keys[i] =
            (struct record_header){HEADER_CC, strlen(HEADER_CC),
                                   (const unsigned char *)json_string_value(name), json_string_length(name)};
    }
    struct batch_builder builder;
    struct bytes batch = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, sim_wall_ms(run.w->node.cluster.sim), NULL, 0, "{}", 2, keys, ROUTING_KEYS);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, &batch), 0);
    const char *text = strcmp(run.draw.vhost, TEAM) == 0
                           ? "vhost=" TEAM " routes.count=1 routes.routing_key=" HOSTILE_USER
                           : "vhost=/ routes.count=1 routes.routing_key=" HOSTILE_USER;
    const ProtobufCMessage *request = native_message_from_text(
        &run.w->arena, dispatch_request_descriptor(FRAME_QUEUE_SEND), text, (struct text_variable[]){{0}});
    (void)await("QUEUE_SEND", client_send(&run.alice, FRAME_QUEUE_SEND, request, batch.data, batch.size),
                NULL);
}

/* Returns false if the node stays busy. */
static bool await_calm(void)
{
    for (unsigned waited_s = 0; waited_s < STORM_MIN_S; waited_s++) {
        const clock_t start = clock();
        wait_s(1);
        if (clock() - start < CLOCKS_PER_SEC / 2)
            return true;
    }
    return false;
}

static void send_messages(void)
{
    send_to_all();
    for (unsigned i = 0; i < 2 * DRAW_NAMES; i++) {
        send_to("publishToQueue", "queue", i % 2 == 0 ? draw_name(&run.draw, "queue") : any_of(run.queues),
                "browseQueue");
        send_to("publishToExchange", "exchange", draw_name(&run.draw, "exchange"), NULL);
        send_to("produceRecord", "topic", any_of(run.topics), NULL);
    }
    run.has_storm |= !await_calm();
}

static void ask_about(const char *queue)
{
    const char *const values[][2] = {{"queue", queue},
                                     {"topic", "bob-topic"},
                                     {"exchange", "bob-exchange"},
                                     {"source", "bob-exchange"},
                                     {"subject", "bob-value"}};
    const struct api_operation *o;
    for (unsigned i = 0; (o = api_v1.operation_at(i)) != NULL; i++) {
        json_t *arguments = arguments_plain(o);
        for (size_t k = 0; k < sizeof values / sizeof values[0]; k++)
            if (json_is_string(json_object_get(arguments, values[k][0])))
                json_object_set_new(arguments, values[k][0], json_string(values[k][1]));
        (void)call(o->id, arguments, NULL);
    }
}

/* A preview evaluates definitions that no limit has checked yet. */
static void preview_costly_policies(void)
{
    json_t *changes = json_array();
    for (unsigned i = 0; i < PREVIEWED_POLICIES; i++)
        json_array_append_new(changes,
                              json_pack("{ss ss ss so s{ss ss}}", "action", "create", "kind", "policy",
                                        "vhost", run.draw.vhost, "name", json_sprintf("p%u", i), "settings",
                                        "pattern", "(.?){200}(a|b)*a.{40}y", "max-length", "0"));
    for (; json_array_size(changes) > 0; json_array_remove(changes, 0))
        if (json_array_size(changes) == PREVIEWED_POLICIES || json_array_size(changes) == 4)
            (void)call("previewRemovals", json_pack("{sO}", "changes", changes), NULL);
}

/* The test must not pass because she has looked before there was anything to see. */
static void await_alert(void)
{
    for (unsigned waited_s = 0; waited_s < ALERT_WAIT_S; waited_s += 5) {
        json_t *alerts;
        drop_marked_message();
        assert_int_equal(call("listAlerts", json_object(), &alerts), 0);
        if (strstr(json_dumps(alerts, 0), "messages_unroutable") != NULL)
            return;
        wait_s(5);
    }
    fail_msg("the dropped messages have raised no alert");
}

/* ---- the interface ---- */

static void grant(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    struct acl rule = alice_may(operation, resource, name);
    rule.pattern = resource == ACL_CLUSTER || strcmp(name, ACL_WILDCARD) == 0 ? ACL_LITERAL : ACL_PREFIXED;
    access_node_add_rule(&run.w->node, rule);
}

static void plant_markers(void)
{
    struct client *bob = &run.w->bob;
    json_t *redrive;
    MUST(bob, NULL, "registerSchema",
         "{'subject': 'bob-value', 'format': 'JSON', 'schema': '{\\'required\\': [\\'" MARKER "\\']}'}");
    MUST(bob, NULL, "produceRecord", "{'topic': 'bob-topic', " MARKED_MESSAGE "}");
    MUST(bob, NULL, "putExchange", "{'exchange': 'bob-exchange', 'type': 'direct'}");
    MUST(bob, NULL, "putQueue", "{'queue': 'bob-retried'}");
    MUST(bob, NULL, "bind", "{'exchange': 'bob-exchange', 'destination': 'bob-retried', 'routing_key': 'k'}");
    MUST(bob, NULL, "putQueue", "{'queue': 'bob', 'settings': {'schema-validation': 'payload'}}");
    MUST(bob, NULL, "putQueue", "{'queue': 'bob-parked'}");
    MUST(bob, NULL, "publishToQueue", "{'queue': 'bob-parked', " MARKED_MESSAGE "}");
    MUST(bob, NULL, "startRedrive",
         "{'queue': 'bob-parked', 'id': '1', 'to': 'bob', 'filter': 'h <> \\u0027" MARKER "s\\u0027'}");
    wait_s(5);
    MUST(bob, &redrive, "getRedrive", "{'queue': 'bob-parked', 'id': '1'}");
    assert_non_null(strstr(json_string_value(json_object_get(redrive, "error")), MARKER));
}

void stored_prepare(struct world *w)
{
    static const enum acl_resource resources[] = {ACL_TOPIC, ACL_QUEUE, ACL_EXCHANGE, ACL_SCHEMA,
                                                  ACL_SUBJECT};
    struct client *admin = &w->node.admin;
    run.w = w;
    MUST(admin, NULL, "putVhost", "{'vhost': '" TEAM "'}");
    MUST(admin, NULL, "createUser", "{'name': 'steward', 'password': '%s'}", test_password("steward"));
    MUST(admin, NULL, "assignRole", "{'role': 'admin', 'user': 'steward'}");
    for (size_t i = 0; i < sizeof resources / sizeof resources[0]; i++) {
        grant(ACL_ALL, resources[i], HOSTILE_USER);
        if (resources[i] != ACL_SUBJECT)
            grant(ACL_DESCRIBE, resources[i], ACL_WILDCARD);
    }
    grant(ACL_ALL, ACL_QUEUE, "@" TEAM "/");
    grant(ACL_ALL, ACL_EXCHANGE, "@" TEAM "/");
    grant(ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    access_node_connect(&w->node, &run.alice, HOSTILE_USER);
    access_node_connect(&w->node, &run.steward, "steward");
    plant_markers();
    await_alert();
}

void stored_run(uint64_t seed, bool explains)
{
    run.draw = (struct draw){seed, seed % 3 == 0 ? "/" : TEAM};
    run.queues = json_pack("[s]", HOSTILE_USER "-none");
    run.topics = json_array();
    run.explains = explains;
    run.reference_ns = meter_start(local_nodes_env(&run.w->node.cluster, 0));
    for (unsigned round = 0; round < ROUNDS && !run.has_storm; round++) {
        store_definitions();
        send_messages();
        check_bob();
    }
    check_administrator();
    check_export();
    if (!run.has_storm) {
        preview_costly_policies();
        ask_about("bob-parked");
        ask_about("bob-retried");
        fill_shares(seed);
        check_bob();
        check_administrator();
    }
    printf("%8u %8u %8" PRIu64 " %8" PRIu64 "%s\n", run.stored, run.sent, run.longest_ns / NS_PER_MS,
           EVENT_COST_MAX * run.reference_ns / NS_PER_MS, run.has_storm ? "  storm of dead letters" : "");
    assert_true(run.sent > 0);
}
