/* Tests the calls that define queues and exchanges, and their rights, on one simulated node. */
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/access_node.h"
#include <string.h>

#define SETTINGS(...)                                                                                        \
    (const struct queue_setting[]){__VA_ARGS__},                                                             \
        sizeof((const struct queue_setting[]){__VA_ARGS__}) / sizeof(struct queue_setting)
#define QUEUE(...) (&(struct queue_declaration){.vhost = "/", .name = __VA_ARGS__})
#define WITH(...)                                                                                            \
    .settings = (const struct queue_setting[]){__VA_ARGS__},                                                 \
    .setting_count = sizeof((const struct queue_setting[]){__VA_ARGS__}) / sizeof(struct queue_setting)
#define A "\1xS\0\0\0\1a" /* Tables with one string. */
#define B "\1xS\0\0\0\1b"
#define DECLARATION(text)                                                                                    \
    {                                                                                                        \
        (const unsigned char *)text, sizeof(text) - 1                                                        \
    }
/* Runs a call to its end, and yields its status. */
#define RUN(function, session, ...) (function(&session, &call.req, __VA_ARGS__, on_done), await(&call))

struct call {
    struct definition_req req;
    bool is_done;
    int status;
    struct error error;
};

static struct access_node node;
static struct session admin, alice;
static struct call call;

static void on_done(struct definition_req *req, int status)
{
    struct call *c = (struct call *)req;
    c->is_done = true;
    c->status = status;
    error_copy(&c->error, req->error);
}

static bool is_done(void *data)
{
    return ((struct call *)data)->is_done;
}

static int await(struct call *c)
{
    assert_false(c->is_done);
    run_until(node.cluster.env, is_done, c, 20000);
    c->is_done = false;
    return c->status;
}

static int set_up(void **)
{
    access_node_open(&node, 1, NULL);
    admin = access_node_session(&node, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    alice = access_node_session(&node, "alice", "127.0.0.1:2");
    return 0;
}

static int tear_down(void **)
{
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void allow(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    access_node_add_rule(&node, alice_may(operation, resource, name));
}

static void allow_prefix(enum acl_operation operation, enum acl_resource resource, const char *prefix)
{
    struct acl rule = alice_may(operation, resource, prefix);
    rule.pattern = ACL_PREFIXED;
    access_node_add_rule(&node, rule);
}

static const struct metadata *metadata(void)
{
    return view_metadata(admin.service);
}

/* ---- declaring ---- */

TEST(test_declaring_again_compares_and_writes_nothing)
{
    assert_int_equal(
        RUN(queue_declare, admin, QUEUE("q", WITH({"ttl", "1s"}), .declaration = DECLARATION(A))), 0);
    assert_true(call.req.created);
    uint64_t version = metadata_queues_version(metadata()), id = call.req.queue_id;
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .declaration = DECLARATION(A))), 0);
    assert_true(!call.req.created && call.req.queue_id == id);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .declaration = DECLARATION(B))),
                     ERR_DEFINITION_DIFFERS);
    assert_int_equal(
        RUN(queue_declare, admin, QUEUE("q", WITH({"ttl", "1000ms"}, {"rate", "1"}), .compared_count = 1)),
        0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", WITH({"ttl", "2s"}), .compared_count = 1)),
                     ERR_DEFINITION_DIFFERS);
    assert_string_equal(call.error.message, "queue 'q' in vhost '/' already exists with another 'ttl': its "
                                            "value is '1s'; use that value, or another name");
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .must_be_new = true)), ERR_EXISTS);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .is_exclusive = true)), ERR_QUEUE_LOCKED);
    assert_int_equal(RUN(queue_alter, admin, "/", "q", SETTINGS({"ttl", "1s"}, {"rate", NULL})), 0);
    assert_int_equal(metadata_queues_version(metadata()), version);
}

TEST(test_racing_declarations_succeed_if_they_are_equivalent)
{
    const struct queue_declaration *same = QUEUE("q", .declaration = DECLARATION(A));
    const struct queue_declaration *other = QUEUE("q", .declaration = DECLARATION(B));
    struct call first = {0}, second = {0};
    queue_declare(&admin, &first.req, same, on_done);
    queue_declare(&admin, &second.req, same, on_done);
    assert_int_equal(RUN(queue_declare, admin, other), ERR_DEFINITION_DIFFERS);
    assert_true(first.status == 0 && first.req.created && second.status == 0 && !second.req.created);
    assert_int_equal(first.req.queue_id, second.req.queue_id);
}

TEST(test_invalid_definitions_are_rejected)
{
    uint8_t id[TOPIC_ID_SIZE];
    char long_name[QUEUE_NAME_MAX + 2] = "";
    const struct binding_meta bad_match = {
        "amq.headers", "q", false, "", &(struct record_header){"x-match", 7, NULL, 0}, 1};
    memset(long_name, 'n', QUEUE_NAME_MAX + 1);
    create_topic(&node.admin, "t", 1, 1, id);
    assert_int_equal(RUN(queue_declare, admin, QUEUE(long_name)), ERR_INVALID_ARGUMENT);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("amq.q")), ERR_RESERVED_NAME);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", WITH({"topic", "u"}))), ERR_UNKNOWN_TOPIC);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", WITH({"topic", "t"}, {"filter", "a ="}))),
                     ERR_INVALID_SELECTOR);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", WITH({"topic", "t"}), .is_transient = true)),
                     ERR_INVALID_CONFIG);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", WITH({"dead-letter-queue", "q"}))),
                     ERR_INVALID_CONFIG);
    assert_int_equal(RUN(queue_declare, admin, &((struct queue_declaration){.vhost = "v", .name = "q"})),
                     ERR_UNKNOWN_VHOST);
    assert_int_equal(RUN(binding_add, admin, "/", &bad_match), ERR_UNKNOWN_QUEUE);
    assert_string_equal(call.error.message, "no queue 'q' in vhost '/'");
    assert_int_equal(RUN(binding_remove, admin, "/", &bad_match), 0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q")), 0);
    assert_int_equal(RUN(binding_add, admin, "/", &bad_match), ERR_INVALID_ARGUMENT);
    assert_int_equal(RUN(binding_add, admin, "/", &((struct binding_meta){"", "q", .routing_key = ""})),
                     ERR_RESERVED_NAME);
    assert_int_equal(RUN(queue_alter, admin, "/", "q", SETTINGS({"order", "key"})), ERR_INVALID_CONFIG);
    assert_int_equal(
        RUN(exchange_declare, admin, &((struct exchange_meta){"/", "amq.topic", .type = EXCHANGE_TOPIC})), 0);
    assert_int_equal(
        RUN(exchange_declare, admin, &((struct exchange_meta){"/", "amq.topic", .type = EXCHANGE_DIRECT})),
        ERR_DEFINITION_DIFFERS);
    assert_int_equal(
        RUN(exchange_declare, admin, &((struct exchange_meta){"/", "amq.e", .type = EXCHANGE_DIRECT})),
        ERR_RESERVED_NAME);
    assert_int_equal(RUN(exchange_delete, admin, "/", "amq.topic", false), ERR_RESERVED_NAME);
    assert_int_equal(RUN(vhost_delete, admin, "/"), ERR_RESERVED_NAME);
}

TEST(test_private_topic_is_unknown_to_clients)
{
    const struct topic_meta *topic;
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q")), 0);
    const uint8_t *id = metadata_queue(metadata(), "/", "q")->topic_id;
    assert_int_equal(view_find_routable_topic(&admin, metadata_topic_by_id(metadata(), id)->name, &topic),
                     ERR_UNKNOWN_TOPIC);
    assert_null(view_visible_topic_by_id(&admin, id));
    assert_int_equal(produce(&node.admin, id, 0, "x", 1, -1, NULL), ERR_UNKNOWN_TOPIC);
}

/* ---- exclusive queues ---- */

TEST(test_exclusive_name_is_free_as_soon_as_its_session_ends)
{
    const struct queue_declaration *pending = QUEUE("pending", .is_exclusive = true);
    struct session other = access_node_session(&node, LOCAL_NODES_ADMIN, "127.0.0.1:3");
    struct call canceled = {0};
    assert_int_equal(RUN(queue_declare, other, QUEUE("q", .is_exclusive = true)), 0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .is_exclusive = true)), ERR_QUEUE_LOCKED);
    assert_int_equal(RUN(queue_delete, admin, "/", "q"), ERR_QUEUE_LOCKED);
    assert_int_equal(
        RUN(binding_add, admin, "/", &((struct binding_meta){"amq.direct", "q", .routing_key = ""})),
        ERR_QUEUE_LOCKED);
    queue_declare(&other, &canceled.req, pending, on_done);
    async_cancel(&canceled.req.async);
    queues_end_session(&other);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q", .is_exclusive = true)), 0);
    assert_true(call.req.created && canceled.is_done);
    assert_null(metadata_queue(metadata(), "/", "pending"));
}

TEST(test_generated_queue_is_usable_by_its_creator_only)
{
    char name[QUEUE_NAME_MAX + 1];
    struct session second = access_node_session(&node, "alice", "127.0.0.1:3");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("", .is_exclusive = true)), ERR_QUEUE_DENIED);
    allow_prefix(ACL_CREATE, ACL_QUEUE, "amq.gen-");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("", .is_exclusive = true)), 0);
    strcpy(name, call.req.name);
    assert_int_equal(RUN(queue_find, alice, "/", name, ACL_READ), 0);
    assert_int_equal(RUN(queue_find, second, "/", name, ACL_READ), ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_delete, alice, "/", name), 0);
    assert_int_equal(RUN(queue_declare, alice, QUEUE(name, .is_exclusive = true)), ERR_RESERVED_NAME);
}

/* ---- rights ---- */

static void count_queue(void *data, const struct queue_meta *q)
{
    (void)q;
    ++*(unsigned *)data;
}

TEST(test_each_operation_on_a_queue_needs_its_right)
{
    unsigned visible = 0;
    assert_int_equal(RUN(queue_declare, admin, QUEUE("q")), 0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("secret")), 0);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q")), ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_find, alice, "/", "missing", ACL_DESCRIBE), ERR_QUEUE_DENIED);
    allow(ACL_READ, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q")), 0);
    view_each_queue(&alice, "/", count_queue, &visible);
    assert_int_equal(visible, 1);
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"rate", "1"})), ERR_QUEUE_DENIED);
    allow(ACL_ALTER, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"rate", "1"})), 0);
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter-queue", "secret"})),
                     ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_delete, alice, "/", "q"), ERR_QUEUE_DENIED);
    allow(ACL_DELETE, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_delete, alice, "/", "q"), 0);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q")), ERR_QUEUE_DENIED);
}

TEST(test_indirect_targets_need_the_right_to_write)
{
    allow(ACL_CREATE, ACL_QUEUE, "*");
    allow(ACL_CREATE, ACL_EXCHANGE, "*");
    allow(ACL_READ, ACL_QUEUE, "*");
    allow(ACL_READ, ACL_EXCHANGE, "*");
    allow(ACL_WRITE, ACL_QUEUE, "mine");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("a", WITH({"dead-letter-queue", "a.dead"}))), 0);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("b", WITH({"dead-letter-queue", "theirs"}))),
                     ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("b", WITH({"dead-letter-exchange", "e"}))),
                     ERR_EXCHANGE_DENIED);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("mine", WITH({"dead-letter-exchange", ""}))),
                     ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_declare, alice,
                         QUEUE("b", WITH({"dead-letter-exchange", ""}, {"dead-letter-routing-key", "mine"}))),
                     0);
    assert_int_equal(
        RUN(exchange_declare, alice, &((struct exchange_meta){"/", "e", EXCHANGE_DIRECT, .alternate = "f"})),
        ERR_EXCHANGE_DENIED);
}

TEST(test_dead_letters_and_alternates_need_the_right_to_read_their_source)
{
    static const struct queue_setting flows[] = {{"dead-letter-queue", "mine"},
                                                 {"dead-letter-exchange", "e"},
                                                 {"ttl", "1h"},
                                                 {"max-length", "0"},
                                                 {"max-bytes", "0"},
                                                 {"max-attempts", "1"},
                                                 {"lease", "1s"},
                                                 {"consumer-timeout", "1s"}};
    const struct exchange_meta exchange = {"/", "source", EXCHANGE_DIRECT, .alternate = "e"};
    allow(ACL_CREATE, ACL_QUEUE, "*");
    allow(ACL_ALTER, ACL_QUEUE, "*");
    allow(ACL_WRITE, ACL_QUEUE, "*");
    allow(ACL_CREATE, ACL_EXCHANGE, "*");
    allow(ACL_WRITE, ACL_EXCHANGE, "*");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q")), 0);
    for (size_t i = 0; i < sizeof(flows) / sizeof(flows[0]); i++) {
        const char *name = flows[i].name, *value = flows[i].value;
        assert_int_equal(RUN(queue_declare, alice, QUEUE("new", WITH({name, value}))), ERR_QUEUE_DENIED);
        assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({name, value})), ERR_QUEUE_DENIED);
    }
    assert_int_equal(RUN(exchange_declare, alice, &exchange), ERR_EXCHANGE_DENIED);
    allow(ACL_READ, ACL_EXCHANGE, "source");
    assert_int_equal(RUN(exchange_declare, alice, &exchange), 0);

    /* These settings move no further message. */
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"max-attempts", "none"})), 0);
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter-on", "failed"}, {"ttl", "1s"})),
                     0);
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter-on", "all"})),
                     ERR_QUEUE_DENIED);
    assert_int_equal(
        RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter", "drop"}, {"max-attempts", "1"})), 0);
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter", "queue"})), ERR_QUEUE_DENIED);
    assert_int_equal(
        RUN(queue_declare, alice, QUEUE("r", WITH({"max-length", "5"}, {"overflow", "reject-publish"}))), 0);
    assert_int_equal(RUN(queue_alter, alice, "/", "r", SETTINGS({"overflow", "drop-head"})),
                     ERR_QUEUE_DENIED);

    allow(ACL_READ, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_alter, alice, "/", "q", SETTINGS({"dead-letter", "queue"})), 0);

    /* A pause lets messages expire. */
    assert_int_equal(RUN(queue_alter, alice, "/", "r", SETTINGS({"paused", "true"})), 0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("timed", WITH({"ttl", "1s"}))), 0);
    assert_int_equal(RUN(queue_alter, alice, "/", "timed", SETTINGS({"paused", "true"})), ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_alter, alice, "/", "timed", SETTINGS({"rate", "1"})), ERR_QUEUE_DENIED);
}

TEST(test_existing_queue_with_the_default_dead_letter_name_needs_the_right_to_write)
{
    assert_int_equal(RUN(queue_declare, admin, QUEUE("own.dead")), 0);
    assert_int_equal(RUN(queue_declare, admin, QUEUE("read.dead")), 0);
    allow(ACL_ALL, ACL_QUEUE, "own");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("own")), ERR_QUEUE_DENIED);
    allow(ACL_WRITE, ACL_QUEUE, "own.dead");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("own")), 0);

    /* A producer could send messages that expire. */
    assert_int_equal(RUN(queue_declare, admin, QUEUE("write.dead")), 0);
    allow(ACL_CREATE, ACL_QUEUE, "write");
    allow(ACL_WRITE, ACL_QUEUE, "write");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("write")), ERR_QUEUE_DENIED);

    /* A mere consumer cannot put its own messages there. */
    allow(ACL_CREATE, ACL_QUEUE, "read");
    allow(ACL_READ, ACL_QUEUE, "read");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("read", WITH({"ttl", "0"}))), ERR_QUEUE_DENIED);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("read")), 0);
}

TEST(test_generated_exclusive_queue_needs_no_rule_to_have_dead_letters)
{
    allow_prefix(ACL_CREATE, ACL_QUEUE, "amq.gen-");
    allow(ACL_WRITE, ACL_EXCHANGE, "e");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("", WITH({"dead-letter-exchange", "e"}))),
                     ERR_QUEUE_DENIED);
    assert_int_equal(
        RUN(queue_declare, alice, QUEUE("", WITH({"dead-letter-exchange", "e"}), .is_exclusive = true)), 0);
}

TEST(test_attaching_needs_a_right_on_the_topic_and_binding_does_not)
{
    const struct binding_meta binding = {"amq.direct", "q", .routing_key = "k"};
    uint8_t id[TOPIC_ID_SIZE];
    create_topic(&node.admin, "t", 1, 1, id);
    allow(ACL_CREATE, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q", WITH({"topic", "t"}))), ERR_TOPIC_DENIED);
    allow(ACL_READ, ACL_TOPIC, "t");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q", WITH({"topic", "t"}))), 0);
    assert_int_equal(RUN(binding_add, alice, "/", &binding), ERR_EXCHANGE_DENIED);
    allow(ACL_READ, ACL_EXCHANGE, "amq.direct");
    assert_int_equal(RUN(binding_add, alice, "/", &binding), ERR_QUEUE_DENIED);
    allow(ACL_WRITE, ACL_QUEUE, "q");
    assert_int_equal(RUN(binding_add, alice, "/", &binding), 0);
    assert_true(metadata_has_binding(metadata(), "/", &binding));
    assert_int_equal(RUN(binding_remove, alice, "/", &binding), 0);
    assert_false(metadata_has_binding(metadata(), "/", &binding));
}

TEST(test_default_exchange_as_a_target_needs_the_right_to_write_to_all_queues)
{
    const struct exchange_meta exchange = {"/", "e", EXCHANGE_DIRECT, .alternate = ""};
    allow_prefix(ACL_ALL, ACL_QUEUE, "q");
    allow(ACL_ALL, ACL_EXCHANGE, "*");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q", WITH({"dead-letter-exchange", ""}))),
                     ERR_QUEUE_DENIED);
    assert_int_equal(RUN(exchange_declare, alice, &exchange), ERR_QUEUE_DENIED);
    allow(ACL_WRITE, ACL_QUEUE, "*");
    assert_int_equal(RUN(queue_declare, alice, QUEUE("q", WITH({"dead-letter-exchange", ""}))), 0);
    assert_int_equal(RUN(exchange_declare, alice, &exchange), 0);
}

TEST(test_rule_for_one_virtual_host_does_not_reach_another)
{
    const struct queue_declaration in_shop = {.vhost = "shop", .name = "q"};
    assert_int_equal(RUN(vhost_find, alice, "shop"), ERR_UNKNOWN_VHOST);
    assert_int_equal(RUN(vhost_create, alice, "shop"), ERR_CLUSTER_DENIED);
    assert_int_equal(RUN(vhost_create, admin, "shop"), 0);
    allow_prefix(ACL_ALL, ACL_QUEUE, "q");
    assert_int_equal(RUN(queue_declare, alice, &in_shop), ERR_QUEUE_DENIED);
    allow_prefix(ACL_ALL, ACL_QUEUE, "@shop/");
    assert_int_equal(RUN(queue_declare, alice, &in_shop), 0);
    assert_int_equal(RUN(queue_declare, alice, QUEUE("@shop/q")), ERR_QUEUE_DENIED);
    assert_int_equal(RUN(vhost_delete, admin, "shop"), ERR_IN_USE);
    assert_int_equal(RUN(queue_delete, alice, "shop", "q"), 0);
    assert_int_equal(RUN(vhost_delete, admin, "shop"), 0);
}
