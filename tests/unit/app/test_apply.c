/* Tests the operations on documents of definitions, called from inside simulated nodes. */
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/app/node_internal.h"
#include "node/service/access/authorize.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/router_clients.h"
#include "tests/unit/support/schemas/registry_client.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3, QUEUES = 12, BINDINGS = 600 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct session admin, bob;
static unsigned at, controller; /* The indexes of the node that gets the calls, and of the controller. */

struct pending {
    struct call_outcome outcome;
    json_t *body;
};
static struct pending last;

static void on_done(void *data, unsigned status, json_t *body)
{
    struct pending *p = data;
    *p = (struct pending){{true, status >= 400 ? problem_error(body) : 0}, json_incref(body)};
}

static struct api_call *start(struct pending *p, const struct session *session, const char *id,
                              json_t *arguments)
{
    char reason[SCHEMA_REASON_SIZE];
    json_decref(p->body);
    *p = (struct pending){0};
    assert_true(operation_accepts(operation_by_id(id), arguments, reason));
    return api_call_start(operation_by_id(id), session, arguments, 0, on_done, p);
}

static int call(const struct session *session, const char *id, json_t *arguments)
{
    start(&last, session, id, arguments);
    return await_call(cluster, &last.outcome);
}

static json_int_t number(const char *name)
{
    assert_non_null(json_object_get(last.body, name));
    return json_integer_value(json_object_get(last.body, name));
}

static bool result_has(const char *text)
{
    char *dump = json_dumps(last.body, JSON_COMPACT);
    bool has = strstr(dump, text) != NULL;
    free(dump);
    return has;
}

static json_t *document(const char *text, bool prunes)
{
    return json_pack("{ss sb}", "document", text, "prune", prunes);
}

static void apply(const struct session *session, const char *text, bool prunes)
{
    assert_int_equal(call(session, "applyDefinitions", document(text, prunes)), 0);
    if (number("remaining") != 0)
        fail_msg("%s", json_dumps(last.body, 0));
}

static const struct metadata *metadata(void)
{
    return cluster_metadata(nodes.nodes[at]->cluster);
}

static void allow_webhooks(struct node_config *config)
{
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "hook.example");
}

static int set_up(void **state)
{
    static const char *const users[] = {"bob", NULL};
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed() | 1, NODES, users, allow_webhooks);
    sim_run_for(cluster->sim, 3000 * NS_PER_MS);
    controller = cluster_controller(nodes.nodes[0]->cluster) - 1;
    at = (controller + 1) % NODES;
    session_init_delegated(&admin, &nodes.nodes[at]->service, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    session_init_delegated(&bob, &nodes.nodes[at]->service, "bob", "127.0.0.1:1");
    return 0;
}

static int tear_down(void **state)
{
    json_decref(last.body);
    last.body = NULL;
    return local_nodes_tear_down(state);
}

/* Returns a new document with several batches of bindings. */
static char *large_document(void)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs("topics: {t: {partitions: 1, replicas: 2}}\nqueues:\n", out);
    for (unsigned i = 0; i < QUEUES; i++)
        fprintf(out, "  q%u: {topic: t}\n", i);
    fputs("exchanges:\n  e:\n    bindings:\n", out);
    for (unsigned i = 0; i < BINDINGS; i++)
        fprintf(out, "    - {queue: q%u, routing-key: k%u}\n", i % QUEUES, i);
    fputs("acls: [{user: bob, topic: t, allow: [read, write]}]\n", out);
    fclose(out);
    return text;
}
enum { LARGE_STEPS = 1 + QUEUES + 1 + BINDINGS + 2 };

static void test_apply_completes_despite_controller_change_and_second_run_changes_nothing(void **state)
{
    (void)state;
    char *text = large_document();
    start(&last, &admin, "applyDefinitions", document(text, false));
    while (!last.outcome.is_done && metadata_definition_counts(metadata()).bindings == 0)
        sim_run_for(cluster->sim, NS_PER_MS / 20);
    assert_true(metadata_definition_counts(metadata()).bindings < BINDINGS);
    local_nodes_stop_node(cluster, controller, false);
    assert_int_equal(await_call(cluster, &last.outcome), 0);
    assert_int_equal(number("done"), LARGE_STEPS);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, BINDINGS);
    uint64_t version = metadata_queues_version(metadata());
    apply(&admin, text, true);
    assert_int_equal(number("unchanged"), LARGE_STEPS);
    assert_int_equal(number("done"), 0);
    assert_int_equal(metadata_queues_version(metadata()), version);
    free(text);
}

static void test_paused_apply_continues_with_its_digest_on_another_node(void **state)
{
    (void)state;
    char *text = large_document();
    struct session other;
    unsigned calls = 0;
    session_init_internal(&other, &nodes.nodes[controller]->service);
    assert_int_equal(call(&admin, "planDefinitions", document(text, true)), 0);
    for (; number("remaining") > 0; calls++) {
        assert_int_equal(call(calls % 2 == 0 ? &admin : &other, "applyDefinitions",
                              json_pack("{ss sb si sO}", "document", text, "prune", true, "pause_after_ms", 1,
                                        "digest", json_object_get(last.body, "digest"))),
                         0);
        assert_true(number("done") > 0);
    }
    assert_true(calls > 1);
    free(text);
}

static void test_canceled_apply_ends_and_can_be_repeated(void **state)
{
    (void)state;
    char *text = large_document();
    for (uint64_t delay_ms = 0; delay_ms < 200; delay_ms = 2 * delay_ms + 1) {
        struct api_call *running = start(&last, &admin, "applyDefinitions", document(text, false));
        sim_run_for(cluster->sim, delay_ms * NS_PER_MS);
        if (!last.outcome.is_done)
            api_cancel(running);
        int status = await_call(cluster, &last.outcome);
        assert_true(status == ERR_CANCELED || (status == 0 && delay_ms > 0));
    }
    apply(&admin, text, false);
    free(text);
}

static void test_apply_fails_if_the_plan_has_changed(void **state)
{
    (void)state;
    apply(&admin, "exchanges: {shown: }", false);
    assert_int_equal(call(&admin, "planDefinitions", document("exchanges: {}", true)), 0);
    json_t *confirmed = document("exchanges: {}", true);
    json_object_set(confirmed, "digest", json_object_get(last.body, "digest"));
    apply(&admin, "exchanges: {unseen: }", false);
    assert_int_equal(call(&admin, "applyDefinitions", confirmed), ERR_CONFLICT);
    assert_int_equal(metadata_definition_counts(metadata()).exchanges, 2);
}

static void test_pruning_spares_what_hidden_definitions_use(void **state)
{
    (void)state;
    apply(&admin,
          "topics: {used: , unused: }\nqueues: {hidden: {topic: used}}\n"
          "exchanges: {e: {bindings: [{queue: hidden}]}}\n"
          "acls: [{user: bob, topic: '*', allow: [all]}, {user: bob, exchange: '*', allow: [all]}]",
          false);
    apply(&bob, "{topics: {}, exchanges: {}, queues: {}}", true);
    assert_int_equal(number("delete"), 1);
    assert_int_equal(number("keep"), 2);
    assert_int_equal(call(&bob, "planDefinitions", document("{topics: {}, exchanges: {}}", true)), 0);
    assert_false(result_has("hidden"));
    assert_non_null(metadata_queue(metadata(), "/", "hidden"));
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 1);
    /* A step has only the caller's rights. */
    assert_int_equal(call(&bob, "applyDefinitions", document("queues: {mine: }", false)), 0);
    assert_true(result_has("\"failed\":true") && result_has("queue_denied"));
}

/* The calls start in either order, so the queue's creation falls into every phase of the pruning. */
static void test_pruning_never_deletes_a_queue_that_is_attached_meanwhile(void **state)
{
    (void)state;
    struct pending attachment = {0};
    for (uint64_t delay_us = 0; delay_us < 40000; delay_us += 50 + delay_us / 3) {
        apply(&admin, "{topics: {t: {partitions: 1}}, queues: {}}", true);
        start(&last, &admin, "applyDefinitions", document("topics: {}", true));
        sim_run_for(cluster->sim, delay_us * 1000);
        uint64_t newest = metadata_last_queue_id(metadata());
        start(&attachment, &admin, "putQueue",
              json_pack("{ss s{ss}}", "queue", "q", "settings", "topic", "t"));
        await_call(cluster, &attachment.outcome);
        if (await_call(cluster, &last.outcome) != 0)
            fail_msg("%s", json_dumps(last.body, 0));
        if (metadata_last_queue_id(metadata()) > newest)
            assert_non_null(metadata_queue(metadata(), "/", "q"));
    }
    json_decref(attachment.body);
}

static void on_defined(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void test_pruning_spares_transient_and_inexact_definitions(void **state)
{
    (void)state;
    const struct record_header binary = {"h", 1, (const unsigned char *)"a\0b", 3};
    const struct binding_meta bindings[] = {{"live", "transient", .routing_key = ""},
                                            {"odd", "q", false, "", &binary, 1}};
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    apply(&admin, "{exchanges: {live: , odd: , idle: }, queues: {q: , idle: }}", false);
    const struct queue_declaration transient = {.vhost = "/", .name = "transient", .is_transient = true};
    queue_declare(&admin, &req, &transient, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
    for (size_t i = 0; i < 2; i++) {
        outcome = (struct call_outcome){0};
        binding_add(&admin, &req, "/", &bindings[i], on_defined);
        assert_int_equal(await_call(cluster, &outcome), 0);
    }
    apply(&admin, "{exchanges: {}, queues: {}}", true);
    assert_int_equal(number("delete"), 2);
    assert_true(metadata_has_binding(metadata(), "/", &bindings[0]));
    assert_true(metadata_has_binding(metadata(), "/", &bindings[1]));
    assert_int_equal(call(&admin, "exportDefinitions", json_object()), 0);
    assert_true(result_has("is omitted") && !result_has("transient"));
}

static void test_json_with_surrogate_pairs_is_read(void **state)
{
    (void)state;
    apply(&admin, "{\n\t\"exchanges\": {\"a\\ud83d\\ude00\\\\ud83d\": {\"internal\": true}}}", false);
    assert_non_null(metadata_exchange(metadata(), "/", "a\xf0\x9f\x98\x80\\ud83d"));
}

static size_t count_mistakes(json_t *arguments)
{
    assert_int_equal(call(&admin, "planDefinitions", arguments), 0);
    return json_array_size(json_object_get(last.body, "mistakes"));
}

#define RECORD(name, type)                                                                                   \
    "schema: '{\"type\": \"record\", \"name\": \"" name                                                      \
    "\", \"fields\": [{\"name\": \"f\", \"type\": \"" type "\"}]}'"
#define BILL(type) "bill: {" RECORD("Bill", type) ", references: {Money: money}}"

static void test_plan_tests_schemas_with_their_future_levels_and_references(void **state)
{
    (void)state;
    assert_int_equal(
        count_mistakes(document("schemas: {money: {" RECORD("Money", "long") "}, " BILL("Mony") "}", false)),
        1);
    apply(&admin, "schemas: {money: {compatibility: none, " RECORD("Money", "long") "}, " BILL("Money") "}",
          false);
    assert_int_equal(count_mistakes(document("schemas: {money: {" RECORD("Money", "string") "}}", false)), 1);
    assert_int_equal(count_mistakes(document("schemas: {money: {compatibility: none, " RECORD(
                                                 "Money", "string") "}, " BILL("Money") "}",
                                             false)),
                     1);
    assert_true(result_has("bill") && result_has("incompatible"));
}

static void test_mistakes_hide_secrets_and_costly_documents_are_rejected(void **state)
{
    (void)state;
    static char deep[100000];
    assert_int_equal(
        count_mistakes(json_pack("{ss s{ss}}", "document", "queues: {q: {webhook-url: '${URL}'}}",
                                 "variables", "URL", "https://private.example/")),
        1);
    assert_true(result_has("webhook-hosts") && !result_has("private"));
    assert_int_equal(count_mistakes(document(memset(deep, '[', sizeof(deep) - 1), false)), 1);
    assert_true(result_has("nested too deeply"));
    assert_int_equal(call(&admin, "applyDefinitions", document("topic: {}", false)), ERR_INVALID_ARGUMENT);
    assert_int_equal(call(&admin, "planDefinitions", json_pack("{ss}", "document_gzip_base64", "AAAA")),
                     ERR_INVALID_ARGUMENT);
}

/* Returns the arguments for `head`, then `count` times `item` with its number, then `tail`. */
static json_t *repeated(const char *head, const char *item, unsigned count, const char *tail)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs(head, out);
    for (unsigned i = 0; i < count; i++) {
        const char *mark = strchr(item, '#');
        fprintf(out, "%.*s%u%s", (int)(mark - item), item, i, mark + 1);
    }
    fputs(tail, out);
    fclose(out);
    json_t *arguments = document(text, false);
    free(text);
    return arguments;
}

static void test_aliases_cannot_multiply_the_work_of_a_plan(void **state)
{
    (void)state;
    static char head[32000] = "exchanges:\n  a: &x {";
    for (char *end = head + strlen(head); end < head + 30000;)
        end = stpcpy(end, "bindings: ~, ");
    strcat(head, "}\n");
    assert_true(count_mistakes(repeated(head, "  e#: *x\n", 2000, "")) > 0);
    assert_true(result_has("split the file"));

    assert_int_equal(
        count_mistakes(repeated("schemas: {s: {schema: '\"int\"', references: {", "r#: s, ", 300, "}}}")), 1);
    assert_true(result_has("too many references"));
}

static void test_plan_rejects_a_filter_that_a_new_queue_cannot_get(void **state)
{
    (void)state;
    assert_int_equal(
        count_mistakes(document("{topics: {t: }, queues: {q: {topic: t, filter: order = A17}}}", false)), 1);
}

static void test_confirmed_pruning_changes_nothing_if_a_queue_has_messages(void **state)
{
    (void)state;
    const char *empty = "{exchanges: {}, queues: {}}";
    apply(&admin, "{exchanges: {e: {bindings: [{queue: q}]}}, queues: {q: }}", false);
    assert_int_equal(call(&admin, "planDefinitions", document(empty, true)), 0);
    json_t *confirmed = document(empty, true);
    json_object_set(confirmed, "digest", json_object_get(last.body, "digest"));
    assert_int_equal(call(&admin, "publishToQueue", json_pack("{ss ss}", "queue", "q", "value", "m")), 0);
    assert_int_equal(call(&admin, "applyDefinitions", confirmed), ERR_IN_USE);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 1);
}

static void test_plan_sees_the_replicas_of_every_partition(void **state)
{
    (void)state;
    const char *text = "topics: {t: {partitions: 2, replicas: 3}}";
    apply(&admin, text, false);
    assert_int_equal(call(&admin, "movePartition",
                          json_pack("{ss si s[ii]}", "topic", "t", "partition", 1, "replicas", 1, 2)),
                     0);
    assert_int_equal(call(&admin, "planDefinitions", document(text, false)), 0);
    assert_true(result_has("\"old\":\"2\""));
}

static void test_plan_reports_likely_slips(void **state)
{
    (void)state;
    assert_int_equal(call(&admin, "applyDefinitions", document("queues:\n", true)), ERR_INVALID_ARGUMENT);
    apply(&admin, "queues:\n", false);
    assert_int_equal(call(&admin, "planDefinitions", document("queues: {<<: {}}", false)), 0);
    assert_true(result_has("merge key"));
    apply(&admin, "queues: {q: {dead-letter-exchange: typo}}", false);
    assert_true(result_has("is neither in the file"));
    apply(&admin, "exchanges: {a: {alternate: b}, b: {alternate: amq.fanout}}", false);
    assert_false(result_has("is neither in the file"));
}

static void test_plan_follows_the_default_of_dead_letter(void **state)
{
    (void)state;
    apply(&admin, "queues: {plain: , explicit: {dead-letter: queue}}", false);
    apply(&admin, "queues: {explicit: {dead-letter-exchange: amq.fanout}}", false);
    assert_true(result_has("\"old\":\"queue\""));
    apply(&admin, "queues: {plain: {dead-letter-exchange: amq.fanout}}", false);
    assert_false(result_has("\"dead-letter\""));
}

/* ---- RabbitMQ's format ---- */

#define ZERO_HASH "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
#define RABBITMQ_FILE(read, queue)                                                                           \
    "{'vhosts': [{'name': 'shop', 'metadata': {'default_queue_type': 'quorum'}}],"                           \
    " 'users': [{'name': 'app', 'password_hash': '" ZERO_HASH "', 'tags': ''},"                              \
    "           {'name': 'admin', 'password_hash': '" ZERO_HASH "'}],"                                       \
    " 'permissions': [{'user': 'app', 'vhost': '/', 'configure': '', 'write': '.*', 'read': '" read "'}],"   \
    " 'topic_permissions': [{'user': 'app', 'vhost': '/', 'exchange': 'e', 'write': '^a', 'read': '.*'}],"   \
    " 'parameters': [{'component': 'shovel', 'name': 's', 'vhost': '/', 'value': {'uri': "                   \
    "'amqp://a:pw@h'}}],"                                                                                    \
    " 'policies': [{'name': 'p', 'pattern': '^q', 'definition': {'max-length': 9, 'federation-upstream': "   \
    "'u'}}],"                                                                                                \
    " 'exchanges': [{'name': 'e', 'type': 'topic'}, {'name': 'odd', 'type': 'x-random'}],"                   \
    " 'queues': [{'name': '" queue "', 'arguments': {'x-message-ttl': 5, 'x-queue-mode': 'lazy'}},"          \
    "            {'name': 'typed', 'vhost': 'shop', 'arguments': {'x-queue-type': 'quorum'}}],"              \
    " 'bindings': [{'source': 'e', 'destination': '" queue "', 'destination_type': 'queue'},"                \
    "              {'source': 'odd', 'destination': '" queue "', 'destination_type': 'queue'}]}"

/* Returns the text with double quotes. It is valid until the next call. */
static const char *quoted(const char *text)
{
    static char result[2048];
    for (size_t i = 0; i <= strlen(text); i++)
        result[i] = text[i] == '\'' ? '"' : text[i];
    return result;
}

static bool app_may(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    return authorize_permits_user(admin.service, "app", "10.0.0.1", operation, resource, name);
}

static int declare(const char *vhost, const char *queue, const char *amqp)
{
    return call(&admin, "putQueue",
                json_pack("{ss ss ss}", "vhost", vhost, "queue", queue, "amqp", quoted(amqp)));
}

static void apply_rabbitmq_policy(const char *default_type, const char *definition)
{
    char text[512];
    snprintf(text, sizeof(text),
             "{'vhosts': [{'name': 'shop', 'metadata': {'default_queue_type': '%s'}}],"
             " 'policies': [{'vhost': 'shop', 'name': 'p', 'pattern': '^q', 'definition': {%s}}]}",
             default_type, definition);
    apply(&admin, quoted(text), false);
}

static bool is_quorum(const char *vhost, const char *queue)
{
    assert_int_equal(call(&admin, "getQueue", json_pack("{ss ss}", "vhost", vhost, "queue", queue)), 0);
    return result_has("\"amqp-type\":\"quorum\"");
}

static int put_vhost(const char *vhost, const char *type)
{
    return call(&admin, "putVhost", json_pack("{ss ss*}", "vhost", vhost, "default_queue_type", type));
}

static void test_imported_default_queue_type_selects_policies_and_ends_with_its_vhost(void **state)
{
    (void)state;
    apply_rabbitmq_policy("quorum", "'dead-letter-exchange': 'amq.fanout', 'delivery-limit': 5");
    assert_false(result_has("differs"));
    assert_int_equal(put_vhost("shop", NULL), 0);
    assert_int_equal(put_vhost("shop", "lazy"), ERR_INVALID_ARGUMENT);
    assert_int_equal(declare("shop", "q", "{}"), 0);
    assert_true(is_quorum("shop", "q") && result_has("amq.fanout"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss ss}", "vhost", "shop", "queue", "q")), 0);
    assert_int_equal(call(&admin, "deleteVhost", json_pack("{ss}", "vhost", "shop")), 0);
    assert_int_equal(put_vhost("shop", NULL), 0);
    assert_int_equal(declare("shop", "q", "{}"), 0);
    assert_false(is_quorum("shop", "q"));
}

static bool has_default_types(const char *first, const char *second)
{
    const char *a, *b;
    assert_int_equal(call(&admin, "listVhosts", json_object()), 0);
    assert_int_equal(
        json_unpack(last.body, "{s[{ss} {ss}]}", "items", "default_queue_type", &a, "default_queue_type", &b),
        0);
    return strcmp(a, first) == 0 && strcmp(b, second) == 0;
}

static void test_default_queue_types_survive_both_exports_and_pruning(void **state)
{
    (void)state;
    apply(&admin, "{default-queue-type: quorum, vhosts: {shop: {default-queue-type: stream}}}", false);
    for (int rabbitmq = 0; rabbitmq < 2; rabbitmq++) {
        assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "rabbitmq", rabbitmq)), 0);
        char *exported = strdup(json_string_value(json_object_get(last.body, "document")));
        assert_int_equal(put_vhost("/", "classic"), 0);
        assert_int_equal(put_vhost("shop", "quorum"), 0);
        apply(&admin, exported, false);
        assert_true(has_default_types("quorum", "stream"));
        apply(&admin, exported, false);
        assert_int_equal(number("done"), 0);
        free(exported);
    }
    apply(&admin, "vhosts: {shop: {}}", true);
    assert_int_equal(number("done"), 0);
    assert_true(has_default_types("quorum", "stream"));
    for (int round = 0; round < 2; round++)
        apply(&admin, quoted("{'queues': [{'name': 'plain'}, {'name': 'brief', 'auto_delete': true}]}"),
              false);
    assert_true(is_quorum("/", "plain") && !is_quorum("/", "brief"));
    assert_int_not_equal(call(&admin, "applyDefinitions", document("default-queue-type: lazy", false)), 0);
}

static void test_rabbitmq_policy_with_five_replicas_keeps_its_other_keys(void **state)
{
    (void)state;
    apply_rabbitmq_policy("classic", "'target-group-size': 5, 'max-length': 4321");
    assert_true(result_has("without its number of replicas") && result_has("4321"));
    assert_false(result_has("lower priority"));
}

static void test_rabbitmq_file_is_equivalent_to_declarations_and_reports_the_rest(void **state)
{
    static const char *const findings[] = {"no shovels",    "x-random",     "x-queue-mode",
                                           "its source or", "routing keys", "keeps its password"};
    (void)state;
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    for (size_t i = 0; i < sizeof(findings) / sizeof(findings[0]); i++)
        assert_true(result_has(findings[i]));
    assert_false(result_has("a:pw") || result_has(ZERO_HASH));
    assert_int_equal(metadata_user(metadata(), "admin")->imported.algorithm, 0);
    assert_int_equal(declare("/", "q", "{'arguments': {'x-message-ttl': 5}}"), 0);
    assert_int_equal(declare("/", "q", "{}"), ERR_DEFINITION_DIFFERS);
    assert_int_equal(declare("shop", "typed", "{}"), 0);
    assert_int_equal(declare("shop", "typed", "{'arguments': {'x-queue-type': 'quorum'}}"), 0);
    assert_int_equal(declare("shop", "typed", "{'arguments': {'x-max-length': 1}}"), ERR_DEFINITION_DIFFERS);

    assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "rabbitmq", true)), 0);
    assert_true(result_has("max-length") && result_has("x-message-ttl") && result_has("^a") &&
                !result_has(ZERO_HASH));
    char *exported = strdup(json_string_value(json_object_get(last.body, "document")));
    apply(&admin, exported, false);
    free(exported);
    assert_int_equal(number("create"), 0);
    assert_int_equal(metadata_user(metadata(), "app")->imported.algorithm, PASSWORD_SHA_256);
    assert_int_equal(call(&admin, "applyDefinitions", document(quoted(RABBITMQ_FILE(".*", "q")), true)),
                     ERR_INVALID_ARGUMENT);
}

static void test_changed_rabbitmq_file_revokes_rights_and_keeps_manual_changes(void **state)
{
    (void)state;
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "other") && app_may(ACL_WRITE, ACL_EXCHANGE, "f"));
    assert_false(app_may(ACL_READ, ACL_QUEUE, "@shop/typed") || app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(call(&admin, "setPassword", json_pack("{ss ss}", "user", "app", "password", "new")), 0);
    assert_int_equal(
        call(&admin, "alterQueue", json_pack("{ss s{ss}}", "queue", "q", "settings", "ttl", "1h")), 0);
    apply(&admin, quoted(RABBITMQ_FILE("^q$", "q")), false);
    assert_int_equal(number("done"), 1);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q") && !app_may(ACL_READ, ACL_QUEUE, "other"));
    assert_int_not_equal(metadata_user(metadata(), "app")->verifiers[0].mechanism, 0);
    assert_int_equal(call(&admin, "deleteUser", json_pack("{ss}", "user", "app")), 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 0);
}

static void test_pruning_keeps_the_rules_of_permissions_and_an_import_restores_them(void **state)
{
    const struct acl deny = {ACL_EXCHANGE, ACL_LITERAL, "e", "User:app", "*", ACL_WRITE, ACL_DENY};
    (void)state;
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    size_t count = acl_table_count(metadata_acls(metadata()));
    apply(&admin, "acls: []", true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), count);
    sim_run_for(cluster->sim, 1000 * NS_PER_MS);
    for (unsigned i = 0; i < NODES; i++)
        assert_true(acl_table_remove(
            (struct acl_table *)metadata_acls(cluster_metadata(nodes.nodes[i]->cluster)), &deny));
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_int_equal(number("done"), 1);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
}

static void test_permission_leaves_an_identical_rule_that_existed_before(void **state)
{
    (void)state;
    apply(&admin, "acls: [{user: app, exchange: e, deny: [write]}]", false);
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    apply(&admin, "acls: []", true);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(call(&admin, "setPermission",
                          json_pack("{ss ss ss ss ss}", "user", "app", "vhost", "/", "exchange", "e", "write",
                                    ".*", "read", ".*")),
                     0);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(call(&admin, "deleteUser", json_pack("{ss}", "user", "app")), 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 1);
}

static void test_permission_leaves_an_identical_rule_that_was_created_after_it(void **state)
{
    (void)state;
    apply(&admin, quoted(RABBITMQ_FILE("^q$", "q")), false);
    apply(&admin, "acls: [{user: app, queue: q, allow: [read]}]", false);
    assert_true(result_has("ends with it"));
    assert_int_equal(call(&admin, "createAcls",
                          json_loads(quoted("{'rules': [{'resource': 'queue', 'name': 'q', 'principal': "
                                            "'User:app', 'operation': 'read'}]}"),
                                     0, NULL)),
                     0);
    apply(&admin, "acls: [{user: app, queue: q, allow: [read]}]", false);
    assert_false(result_has("ends with it"));
    apply(&admin, quoted(RABBITMQ_FILE("^(q|r)$", "q")), false);
    assert_int_equal(call(&admin, "deletePermission", json_pack("{ss ss}", "user", "app", "vhost", "/")), 0);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
    assert_false(app_may(ACL_READ, ACL_EXCHANGE, "q") || app_may(ACL_READ, ACL_QUEUE, "r"));
}

static void set_bobs_tags(const char *tag)
{
    assert_int_equal(call(&admin, "setPermission", json_pack("{ss s[s]}", "user", "bob", "tags", tag)), 0);
}

static void set_bobs_patterns(const char *vhost, const char *pattern)
{
    assert_int_equal(call(&admin, "setPermission",
                          json_pack("{ss ss ss ss ss}", "user", "bob", "vhost", vhost, "configure", pattern,
                                    "write", pattern, "read", pattern)),
                     0);
}

static bool bob_sees(const char *vhost)
{
    assert_int_equal(call(&bob, "listQueues", json_pack("{ss}", "vhost", vhost)), 0);
    return result_has("\"jobs\"");
}

/* These are the results of RabbitMQ 4.2. */
static void test_tag_monitoring_shows_only_the_vhosts_with_a_permission(void **state)
{
    (void)state;
    apply(&admin, "{queues: {jobs: }, vhosts: {a: {queues: {jobs: }}, a/%2F: {queues: {jobs: }}}}", false);
    set_bobs_tags("monitoring");
    assert_false(bob_sees("/") || bob_sees("a") || bob_sees("a/%2F"));
    set_bobs_patterns("a/%2F", "^$");
    assert_true(bob_sees("a/%2F") && !bob_sees("a") && !bob_sees("/"));
    set_bobs_patterns("/", "^$");
    assert_true(bob_sees("/") && !bob_sees("a") &&
                authorize_permits(&bob, ACL_DESCRIBE, ACL_EXCHANGE, "@/@e"));
    assert_false(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "jobs") ||
                 authorize_permits(&bob, ACL_DESCRIBE, ACL_TOPIC, "jobs"));
    apply(&admin, "acls: [{user: bob, queue: jobs, deny: [describe]}]", false);
    assert_false(bob_sees("/"));
    set_bobs_tags("other");
    assert_false(bob_sees("a/%2F"));
}

static int put_bobs_policy(const char *vhost, bool is_operator)
{
    return call(&bob, "putPolicy",
                json_pack("{ss ss sb ss s{ss}}", "vhost", vhost, "policy", "p", "operator", is_operator,
                          "pattern", "^q", "settings", "max-length", "5"));
}

static void test_tag_policymaker_allows_policies_where_the_user_has_all_rights(void **state)
{
    (void)state;
    apply(&admin, "{vhosts: {a: {}, b: {}, c: {}}, acls: [{user: other, queue: '@a/q', deny: [all]}]}",
          false);
    set_bobs_patterns("/", ".*");
    set_bobs_patterns("a", ".*");
    set_bobs_patterns("b", "^q");
    assert_int_equal(put_bobs_policy("a", false), ERR_CLUSTER_DENIED);
    set_bobs_tags("policymaker");
    assert_int_equal(put_bobs_policy("/", false), 0);
    assert_int_equal(put_bobs_policy("a", false), 0);
    assert_int_equal(call(&bob, "deletePolicy", json_pack("{ss ss}", "vhost", "a", "policy", "p")), 0);
    assert_int_equal(put_bobs_policy("a", true), ERR_CLUSTER_DENIED);
    assert_int_equal(put_bobs_policy("c", false), ERR_CLUSTER_DENIED);
    assert_int_equal(put_bobs_policy("b", false), ERR_CLUSTER_DENIED);
    assert_true(result_has("policymaker"));
    assert_false(authorize_permits(&bob, ACL_ALTER, ACL_QUEUE, "@a/q"));
    apply(&admin, "acls: [{user: bob, queue: '@a/q', deny: [alter]}]", false);
    assert_int_equal(put_bobs_policy("a", false), ERR_CLUSTER_DENIED);
}

/* Starts the calls on all nodes, `gap_us` apart, and returns how many have failed. `texts` alternate. */
static unsigned apply_concurrently(const char *const texts[2], bool prunes, uint64_t gap_us)
{
    enum { CALLS = 2 * NODES };
    struct session sessions[CALLS];
    struct pending calls[CALLS] = {0};
    unsigned failures = 0;
    for (unsigned i = 0; i < CALLS; i++) {
        session_init_delegated(&sessions[i], &nodes.nodes[i % NODES]->service, LOCAL_NODES_ADMIN,
                               "127.0.0.1:1");
        start(&calls[i], &sessions[i], "applyDefinitions", document(texts[i % 2], prunes));
        sim_run_for(cluster->sim, gap_us * 1000);
    }
    for (unsigned i = 0; i < CALLS; i++) {
        bool has_failed = await_call(cluster, &calls[i].outcome) != 0 ||
                          json_integer_value(json_object_get(calls[i].body, "remaining")) != 0;
        if (has_failed && texts[0] == texts[1])
            fail_msg("%s", json_dumps(calls[i].body, 0));
        failures += has_failed;
        json_decref(calls[i].body);
    }
    return failures;
}

static void test_concurrent_applies_of_one_document_all_succeed(void **state)
{
    static const char *const native =
        "{topics: {t: {partitions: 2, replicas: 2, retention.ms: 60000}}, queues: {q: {topic: t}, s: "
        "{stream: "
        "true}}, exchanges: {e: {bindings: [{queue: q}]}}, vhosts: {v: {default-queue-type: quorum}},"
        " policies: {p: {pattern: '^x', max-length: 5}}, schemas: {money: {" RECORD(
            "Money", "long") "}},"
                             " users: {u: {password-hash: 'sha256:" ZERO_HASH
                             "'}}, acls: [{user: u, topic: t, allow: [read]}]}";
    static const char *const empty =
        "{topics: {}, queues: {}, exchanges: {}, vhosts: {}, policies: {}, schemas: {}, users: {}, acls: []}";
    (void)state;
    for (uint64_t gap_us = 0; gap_us <= 5000; gap_us += 5000) {
        apply_concurrently((const char *[]){native, native}, false, gap_us);
        apply(&admin, native, false);
        assert_int_equal(number("done"), 0);
        apply_concurrently((const char *[]){empty, empty}, true, gap_us);
    }
    const char *file = quoted(RABBITMQ_FILE(".*", "q"));
    apply_concurrently((const char *[]){file, file}, false, 0);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
}

/* A call that plans after the creation changes the definition instead, so not every round has a conflict. */
static void test_concurrent_creation_with_other_values_fails(void **state)
{
    static const char *const rivals[][2] = {
        {"topics: {t: {retention.ms: 60000}}", "topics: {t: {retention.ms: 70000}}"},
        {"users: {u: {password-hash: 'sha256:" ZERO_HASH "'}}",
         "users: {u: {password-hash: 'md5:AAAAAAAAAAAAAAAAAAAAAAAAAAA='}}"}};
    (void)state;
    for (size_t i = 0; i < 2; i++) {
        for (unsigned round = 0; apply_concurrently(rivals[i], false, 0) == 0; round++) {
            assert_true(round < 10);
            apply(&admin, "{topics: {}, users: {}}", true);
        }
    }
}

static void test_deleting_a_vhost_deletes_its_permissions(void **state)
{
    (void)state;
    apply(&admin,
          quoted("{'vhosts': [{'name': 'a'}, {'name': 'a/b'}], 'permissions': ["
                 "{'user': 'bob', 'vhost': 'a', 'configure': '', 'write': '', 'read': '.*'},"
                 "{'user': 'bob', 'vhost': 'a/b', 'configure': '', 'write': '', 'read': '.*'}], "
                 "'topic_permissions': ["
                 "{'user': 'bob', 'vhost': 'a', 'exchange': 'gone', 'write': '', 'read': ''},"
                 "{'user': 'bob', 'vhost': 'a/b', 'exchange': 'kept', 'write': '', 'read': ''}]}"),
          false);
    size_t count = acl_table_count(metadata_acls(metadata()));
    assert_true(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "@a/q"));
    assert_int_equal(call(&admin, "deleteVhost", json_pack("{ss}", "vhost", "a")), 0);
    assert_false(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "@a/q"));
    assert_int_equal(acl_table_count(metadata_acls(metadata())), count / 2);
    assert_int_equal(call(&admin, "listPermissions", json_object()), 0);
    assert_int_equal(json_array_size(json_object_get(last.body, "items")), 2);
    assert_true(result_has("kept") && !result_has("gone"));
}

static void test_import_never_changes_the_password_of_a_super_user(void **state)
{
    (void)state;
    apply(&admin, "users: {admin: {password-hash: 'md5:AAAAAAAAAAAAAAAAAAAAAAAAAAA='}}", false);
    assert_int_equal(call(&admin, "setPassword", json_pack("{ss ss}", "user", "admin", "password", "new")),
                     0);
    assert_int_equal(metadata_user(metadata(), "admin")->imported.algorithm, PASSWORD_MD5);
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_true(result_has("keeps its password"));
    assert_int_not_equal(metadata_user(metadata(), "admin")->verifiers[0].mechanism, 0);
}

static void test_topic_permission_for_the_default_exchange_is_skipped(void **state)
{
    (void)state;
    apply(&admin,
          quoted("{'queues': [{'name': 'q'}], 'topic_permissions': ["
                 "{'user': 'bob', 'vhost': '/', 'exchange': '', 'write': '^a', 'read': '^a'}]}"),
          false);
    assert_true(result_has("no topic exchange"));
    assert_non_null(metadata_queue(metadata(), "/", "q"));
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 0);
}

static bool body_is_too_large(const char *request, int size)
{
    struct registry_client client = {.cluster = cluster};
    char *line;
    assert_true(asprintf(&line, "%s %*s", request, size, "{}") > 0);
    (void)registry_client_call(&client, line);
    free(line);
    return strstr(client.body, "2 MiB") != NULL;
}

static void test_only_a_document_may_be_a_large_body_of_the_management_api(void **state)
{
    (void)state;
    assert_false(body_is_too_large("PUT /api/queues/%2F/q", 2 << 20));
    assert_true(body_is_too_large("PUT /api/queues/%2F/q", (2 << 20) + 1));
    assert_false(body_is_too_large("POST /api/definitions", (2 << 20) + 1));
}

/* Restarts one node with a definitions-file, and lets it run for longer than the import takes. */
static void restart_with_file(unsigned index, const char *text)
{
    struct env *env = local_nodes_env(cluster, index);
    struct env_file *file;
    char *path = nodes.configs[index].definitions_file;
    strcpy(stpcpy(path, nodes.configs[index].data_dir), "/definitions.json");
    assert_int_equal(env_file_open(env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){quoted(text), strlen(text)}, 1, 0), 0);
    env_file_close(env, file);
    local_nodes_stop_node(cluster, index, true);
    local_nodes_start_node(cluster, index);
    sim_run_for(cluster->sim, 15000 * NS_PER_MS);
}

static void test_definitions_file_is_applied_once_for_each_content(void **state)
{
    (void)state;
    unsigned first = (at + 1) % NODES, second = (at + 2) % NODES;
    restart_with_file(first, RABBITMQ_FILE(".*", "q"));
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss}", "queue", "q")), 0);
    restart_with_file(second, RABBITMQ_FILE("^r", "r"));
    restart_with_file(first, RABBITMQ_FILE(".*", "q"));
    assert_non_null(metadata_queue(metadata(), "/", "r"));
    assert_null(metadata_queue(metadata(), "/", "q"));
    assert_false(app_may(ACL_READ, ACL_QUEUE, "q"));
}

static bool reports_failed_import(unsigned index)
{
    struct problem_list list;
    view_problems(&nodes.nodes[index]->service, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, "definitions_failed") == 0)
            return strstr(list.items[i].message, "x-message-ttl") != NULL;
    return false;
}

static void test_failed_definitions_file_is_a_problem_until_it_is_applied(void **state)
{
    (void)state;
    unsigned other = (at + 1) % NODES;
    assert_int_equal(declare("/", "q", "{}"), 0);
    restart_with_file(other, RABBITMQ_FILE(".*", "q"));
    sim_run_for(cluster->sim, 10000 * NS_PER_MS);
    assert_true(reports_failed_import(other));
    assert_int_equal(call(&admin, "listAlerts", json_object()), 0);
    assert_true(result_has("definitions_failed"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss}", "queue", "q")), 0);
    for (unsigned seconds = 0; reports_failed_import(other); seconds++) {
        assert_true(seconds < 70);
        sim_run_for(cluster->sim, 1000 * NS_PER_MS);
    }
    assert_int_equal(declare("/", "q", "{}"), ERR_DEFINITION_DIFFERS);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_apply_completes_despite_controller_change_and_second_run_changes_nothing),
        TEST(test_paused_apply_continues_with_its_digest_on_another_node),
        TEST(test_imported_default_queue_type_selects_policies_and_ends_with_its_vhost),
        TEST(test_default_queue_types_survive_both_exports_and_pruning),
        TEST(test_rabbitmq_policy_with_five_replicas_keeps_its_other_keys),
        TEST(test_rabbitmq_file_is_equivalent_to_declarations_and_reports_the_rest),
        TEST(test_changed_rabbitmq_file_revokes_rights_and_keeps_manual_changes),
        TEST(test_pruning_keeps_the_rules_of_permissions_and_an_import_restores_them),
        TEST(test_permission_leaves_an_identical_rule_that_existed_before),
        TEST(test_permission_leaves_an_identical_rule_that_was_created_after_it),
        TEST(test_tag_monitoring_shows_only_the_vhosts_with_a_permission),
        TEST(test_tag_policymaker_allows_policies_where_the_user_has_all_rights),
        TEST(test_concurrent_applies_of_one_document_all_succeed),
        TEST(test_concurrent_creation_with_other_values_fails),
        TEST(test_failed_definitions_file_is_a_problem_until_it_is_applied),
        TEST(test_deleting_a_vhost_deletes_its_permissions),
        TEST(test_import_never_changes_the_password_of_a_super_user),
        TEST(test_topic_permission_for_the_default_exchange_is_skipped),
        TEST(test_only_a_document_may_be_a_large_body_of_the_management_api),
        TEST(test_definitions_file_is_applied_once_for_each_content),
        TEST(test_canceled_apply_ends_and_can_be_repeated),
        TEST(test_apply_fails_if_the_plan_has_changed),
        TEST(test_pruning_spares_what_hidden_definitions_use),
        TEST(test_pruning_never_deletes_a_queue_that_is_attached_meanwhile),
        TEST(test_pruning_spares_transient_and_inexact_definitions),
        TEST(test_plan_sees_the_replicas_of_every_partition),
        TEST(test_plan_reports_likely_slips),
        TEST(test_plan_follows_the_default_of_dead_letter),
        TEST(test_json_with_surrogate_pairs_is_read),
        TEST(test_plan_tests_schemas_with_their_future_levels_and_references),
        TEST(test_mistakes_hide_secrets_and_costly_documents_are_rejected),
        TEST(test_aliases_cannot_multiply_the_work_of_a_plan),
        TEST(test_plan_rejects_a_filter_that_a_new_queue_cannot_get),
        TEST(test_confirmed_pruning_changes_nothing_if_a_queue_has_messages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
