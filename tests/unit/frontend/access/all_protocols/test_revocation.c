/* Tests that no message reaches a user after a revocation, by any request of any frontend (decision 56).
 *
 * Alice opens every path of the table `paths`. She then loses her rights, and a secret is sent to every
 * source. A request type of a frontend fails the test until it has a path, or is listed in
 * passive_requests.h. */
#include "node/api/operations.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/http/endpoints.h"
#include "node/frontend/http/registry/confluent.h"
#include "node/frontend/management/management.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/nats/jetstream/jetstream.h"
#include "node/frontend/nats/operation.h"
#include "node/frontend/sqs/services.h"
#include "node/frontend/stomp/stomp_frontend.h"
#include "tests/unit/frontend/access/all_protocols/fixture.h"
#include "tests/unit/frontend/access/all_protocols/passive_requests.h"

/* clang-format off */
static const struct path paths[] = {
    {"api: startRedrive, redriveMessages", native, .setup = "!" MAKE("given#", "") MAKE("own#", "") "!" BIND("amq.topic", "given#"),
     .before = RECEIVE("own#"), .after = "redriveMessages {'queue':'given#','to':'own#'}"},
    {"api: editDeadLetter", native, RECEIVE("own#"), "editDeadLetter {'queue':'given#','partition':0,'offset':0,'to':'own#','key':'k'}",
     MAKE("own#", "") "!" MAKE("given#", "") "!" MAKE("first#", "'ttl':'1ms','dead-letter-queue':'given#'") "!" BIND("amq.topic", "first#")},
    {"api: bind", native, RECEIVE("own#"), .setup = CHAINED},
    {"api: bind", native, CONNECT, "readRecords {'topic':'own#','partition':0,'offset':0}", BOUND("'stream':'true'")},
    {"api: putExchange", native, RECEIVE("own#"), .setup = BEHIND_EXCHANGE "putExchange {'exchange':'news#','type':'direct','alternate':'own#'};"
     "!bind {'exchange':'amq.topic','destination':'news#','to_exchange':true,'routing_key':'news'};"},
    {"api: putQueue", native, RECEIVE("own#b"), .setup = MAKE("own#b", "") BOUND("'ttl':'1ms','dead-letter-queue':'own#b'")},
    {"api: alterQueue", native, RECEIVE("own#"), .setup = GIVEN BEHIND_EXCHANGE
     "alterQueue {'queue':'given#','settings':{'ttl':'1ms','dead-letter':'exchange','dead-letter-exchange':'own#'}};"},
    {"api: putQueue", .setup = BOUND(WEBHOOK)},
    {"api: putQueue", .setup = MAKE("own#", "'topic':'src'," WEBHOOK)},
    {"api: alterQueue", .setup = GIVEN "alterQueue {'queue':'given#','settings':{" WEBHOOK "}};"},
    {"api: submitRequest", .setup = "submitRequest {'queue':'given','value':'v','callback_url':'http://hooks.test/#'};"},
    {"api: createTopic", native, CONNECT, "readRecords {'topic':'own#','partition':0,'offset':0}",
     "createTopic {'name':'own#','partitions':1,'settings':{'subjects':'news.a'}};"},
    {"api: browseRecords", native, CONNECT, "browseRecords {'topic':'src'}"},
    {"api: searchRecords", native, CONNECT, "searchRecords {'topic':'src'}"},
    {"api: getLastRecord", native, CONNECT, "getLastRecord {'topic':'src','subject':'src'}"},
    {"api: getTrace", native, CONNECT, "getTrace {'id':'traced'}"},
    {"api: browseQueue", native, CONNECT, "browseQueue {'queue':'own#'}", ATTACHED},
    {"management: POST /queues/{vhost}/{queue}/get", http, NULL,
     "/api/queues/%2F/own#/get {'count':1,'ackmode':'ack_requeue_true','encoding':'auto'}", BOUND("")},
    {"native: subscribe", native, "subscribe subscription=1 topic_id=$ID credit_bytes=100000"},
    {"native: credit", native, "subscribe subscription=1 topic_id=$ID", "credit subscription=1 bytes=100000"},
    {"native: queue_receive", native, RECEIVE("given#"), .setup = GIVEN},
    {"native: queue_receive", native, RECEIVE("own#"), .setup = ATTACHED},
    {"amqp: basic.consume", amqp, "consume own#", .setup = BOUND("")},
    {"amqp: basic.consume", amqp, "consume own#", .setup = BOUND("'stream':'true'")},
    {"amqp: basic.consume", amqp, "consume own#", .setup = MAKE("own#", "'stream':'true','topic':'src'")},
    {"amqp: queue.declare, queue.bind", amqp, "exclusive amq.topic"},
    {"amqp: basic.publish", amqp, "request given", .needs_no_source = true},
    {"amqp: basic.get", amqp, "", "get own#", BOUND("")},
    {"amqp1: attach", amqp1, "/topic/news"},
    {"amqp1: attach", amqp1, "durable /topic/news"},
    {"amqp1: flow", amqp1, "copy /queue/given#", "", "!" MAKE("given#", "") "!publishToQueue {'queue':'given#','value':'" SECRET "'};"},
    {"stomp: SUBSCRIBE", stomp, "/topic/news"},
    {"stomp: SUBSCRIBE", stomp, "/exchange/amq.topic/*"},
    {"stomp: SUBSCRIBE", stomp, "/topic/news\ndurable:true"},
    {"stomp: SUBSCRIBE", stomp, "", "/queue/own#\nbrowser:true", BOUND("")},
    {"stomp: SUBSCRIBE", stomp, "/exchange/amq.direct/news", .needs_no_source = true},
    {"nats: SUB", nats, "SUB news.a;"},
    {"nats: SUB", nats, "SUB *.a workers;"},
    {"jetstream: STREAM.UPDATE", nats, "SUB own.copy;$JS.API.STREAM.UPDATE.src {'name':'src','allow_direct':true,'republish':{'src':'src','dest':'own.copy'}};"},
    {"jetstream: STREAM.MSG.GET", nats, "", "$JS.API.STREAM.MSG.GET.src {'seq':1};"},
    {"jetstream: DIRECT.GET", nats, "", "$JS.API.DIRECT.GET.src {'seq':1};"},
    {"jetstream: CONSUMER.CREATE", nats, "SUB own.#;" CONSUMER("'deliver_subject':'own.#','ack_policy':'none','deliver_policy':'last_per_subject',"
     "'filter_subject':'src','flow_control':true,'idle_heartbeat':5000000000,'mem_storage':true")},
    {"jetstream: CONSUMER.DURABLE.CREATE", nats, "SUB own.#;$JS.API.CONSUMER.DURABLE.CREATE.src.c# "
     "{'stream_name':'src','config':{'durable_name':'c#','deliver_subject':'own.#','ack_policy':'explicit'}};"},
    {"pulsar: SUBSCRIBE, FLOW", pulsar, "s"},
    {"pulsar: SUBSCRIBE", pulsar, "reader"},
    {"sns: Subscribe, ConfirmSubscription", sqs, "Protocol=http&Endpoint=http://hooks.test/#"},
    {"sns: Subscribe", sqs, "Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:000000000000:own#", "{'QueueUrl':'own#'}", MAKE("own#", "")},
    /* These requests wait, so they come last. */
    {"jetstream: CONSUMER.MSG.NEXT", nats, CONSUMER("'durable_name':'c#','ack_policy':'explicit'") "$JS.API.CONSUMER.MSG.NEXT.src.c# 1;"},
    {"sqs: ReceiveMessage", sqs, "{'QueueUrl':'own#','WaitTimeSeconds':9}", .setup = BOUND("")},
    {"api: receiveMessages", http, "/v1/queues/own#/receive {'wait_ms':9000}", .setup = ATTACHED},
    {"api: readRecords", native, "readRecords {'topic':'src','partition':0,'offset':0,'wait_ms':9000}"},
    {"api: followTopic", native, "followTopic {'topic':'src','" ARGUMENT_LAST_EVENT_ID "':'~'}", .setup = "followTopic {'topic':'src'};"},
    {"api: followQueue", native, CONNECT, "followQueue {'queue':'own#','" ARGUMENT_LAST_EVENT_ID "':'~'}", .setup = BOUND("") "followQueue {'queue':'own#'};"},
    {"api: getResult", native, "getResult {'ticket':'~','wait_ms':9000}", .setup = "submitRequest {'queue':'given','value':'v'};"},
    {"native: fetch", native, "fetch topic_id=$ID max_bytes=1000 min_bytes=1 max_wait_ms=9000"},
    {"kafka: Fetch", kafka, "max_wait_ms=9000 min_bytes=1 topics.topic_id=$ID topics.partitions.partition=0"},
    {"kafka: ShareFetch", kafka, "group_id=own member_id=m max_wait_ms=9000 min_bytes=1 max_records=1 batch_size=1 "
     "topics.topic_id=$ID topics.partitions.partition_index=0", .setup = "!" MAKE("own@src", "'topic':'src'")},
};

/* clang-format on */

/* ---- running them ---- */

static void open_paths(void)
{
    for (size_t i = 0; i < COUNT(paths); i++)
        open_path(i, &paths[i]);
    pass_ms(500);
}

/* Sends the secret, and returns the number of paths whose result is not the expected one. `remains` may be
 * NULL. */
static unsigned count_failures(bool (*remains)(const struct path *path))
{
    unsigned failures = 0;
    send_secret();
    for (size_t i = 0; i < COUNT(paths); i++)
        send_text(&readers[i], paths[i].after);
    pass_ms(9000);
    for (size_t i = 0; i < COUNT(paths); i++) {
        bool is_reached = was_reached(&readers[i]);
        if (is_reached == (remains != NULL && remains(&paths[i])))
            continue;
        failures++;
        if (node.cluster.env->sabotage == SABOTAGE_NONE)
            print_message("row %zu (%s) has received %s\n", i, paths[i].requests,
                          is_reached ? "the secret" : "nothing");
    }
    return failures;
}

static bool is_any(const struct path *path)
{
    return path != NULL;
}

static bool needs_no_source(const struct path *path)
{
    return path->needs_no_source;
}

/* A certificate is valid without a user. */
static bool polls_with_certificate(const struct path *path)
{
    return path->send == sqs && path->before[0] == '{';
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_every_path_delivers_after_an_unrelated_change)
{
    open_paths();
    run(readers, "!deleteUser {'user':'bob'};");
    assert_int_equal(count_failures(is_any), 0);
}

/* The receivers of a new protocol count as lenient until it is listed here. */
static bool compares_names_exactly(const struct path *path)
{
    return path->send == native || path->send == http || path->send == kafka || path->send == amqp ||
           path->send == amqp1 || path->send == sqs || path->send == pulsar;
}

TEST(test_no_path_delivers_a_header_that_its_receiver_would_trust)
{
    unsigned carriers = 0;
    open_paths();
    assert_int_equal(count_failures(is_any), 0);
    for (size_t i = 0; i < COUNT(paths); i++) {
        carriers += has_received(&readers[i], IMPOSTOR);
        if (has_received(&readers[i], IMPOSTOR) && !compares_names_exactly(&paths[i]))
            fail_msg("row %zu (%s) has received a forged identity", i, paths[i].requests);
    }
    assert_int_not_equal(carriers, 0);
}

TEST(test_no_path_delivers_after_a_denial_of_its_source)
{
    open_paths();
    deny_sources();
    assert_int_equal(count_failures(needs_no_source), 0);
}

TEST(test_no_path_delivers_after_a_denial_of_the_users_scope)
{
    open_paths();
    deny_sources_to("User:Scope:ali");
    assert_int_equal(count_failures(needs_no_source), 0);
}

TEST(test_no_path_delivers_to_a_delegate_after_a_denial_of_its_scope)
{
    access_node_add_rule(
        &node, (struct acl){ACL_SCOPE, ACL_LITERAL, "team.", "User:alice", "*", ACL_ALTER, ACL_ALLOW});
    open_paths();
    deny_sources_to("User:Scope:team.");
    assert_int_equal(count_failures(needs_no_source), 0);
}

TEST(test_every_path_delivers_after_a_denial_of_another_scope)
{
    open_paths();
    deny_sources_to("User:Scope:bo");
    assert_int_equal(count_failures(is_any), 0);
}

TEST(test_no_path_delivers_after_the_rules_for_its_source_are_deleted)
{
    open_paths();
    revoke_sources();
    assert_int_equal(count_failures(needs_no_source), 0);
}

TEST(test_no_path_delivers_after_a_denial_of_all_queues)
{
    open_paths();
    revoke_sources();
    access_node_add_rule(&node,
                         (struct acl){ACL_QUEUE, ACL_LITERAL, "*", "User:alice", "*", ACL_ALL, ACL_DENY});
    assert_int_equal(count_failures(NULL), 0);
}

TEST(test_no_path_delivers_after_the_user_is_deleted_and_created_again)
{
    open_paths();
    run(readers, REPLACE_ALICE);
    assert_int_equal(count_failures(polls_with_certificate), 0);
}

TEST(test_sabotage_is_detected)
{
    if (!SABOTAGE_IS_BUILT)
        return;
    open_paths();
    node.cluster.env->sabotage = SABOTAGE_REVOCATION_IGNORED;
    deny_sources();
    assert_true(count_failures(needs_no_source) > COUNT(paths) / 2);
}

/* ---- the tables of requests ---- */

static unsigned unclassified;

static bool is_listed(const char *list, const char *table, const char *name)
{
    size_t size = strlen(name);
    if (strncmp(list, table, strlen(table)) != 0 || list[strlen(table)] != ':')
        return false;
    for (const char *at = list + strlen(table); at != NULL; at = strchr(at + 1, ','))
        if (strncmp(at + 2, name, size) == 0 && (at[2 + size] == ',' || at[2 + size] == '\0'))
            return true;
    return false;
}

static void check_request(const char *table, const char *name, bool returns_messages)
{
    for (size_t i = 0; i < COUNT(paths); i++)
        if (is_listed(paths[i].requests, table, name))
            return;
    for (size_t i = 0; i < COUNT(passive_requests) && !returns_messages; i++)
        if (is_listed(passive_requests[i], table, name))
            return;
    print_message("needs a path, or an entry in passive_requests.h: %s: %s\n", table, name);
    unclassified++;
}

static void check_names(const char *table, const char *(*name_at)(size_t index))
{
    for (size_t i = 0; name_at(i) != NULL; i++)
        check_request(table, name_at(i), false);
}

static void check_operations(const char *table, const struct api_dialect *dialect)
{
    const struct api_operation *o;
    for (size_t i = 0; (o = dialect->operation_at(i)) != NULL; i++)
        check_request(table, o->id, dialect == &api_v1 && (o->messages != NULL || o->is_stream));
}

TEST(test_every_request_type_is_classified)
{
    const struct node_config *config = &node.cluster.configs[0];
    for (unsigned i = 0; i < config->protocols->count; i++)
        check_request("frontends", config->protocols->items[i]->name, false);
    for (uint8_t type = 0; type < UINT8_MAX; type++) {
        if (dispatch_request_descriptor(type) != NULL)
            check_request("native", frame_type_name(type), false);
        if (kafka_api_find(type) != NULL)
            check_request("kafka", kafka_api_find(type)->name, false);
        if (type > 0 && type < AMQP_METHOD_KINDS && amqp_handler_of(type) != NULL)
            check_request("amqp", amqp_method_info(type)->name, false);
        if (type < NATS_VERBS)
            check_request("nats", nats_verb_name(type), false);
        if (type < pulsar__command__type__descriptor.n_values)
            check_request("pulsar", pulsar__command__type__descriptor.values[type].name, false);
    }
    for (const struct sqs_service *const *s = sqs_services; *s != NULL; s++)
        for (const struct sqs_action *const *action = (*s)->actions; *action != NULL; action++)
            check_request((*s)->name, (*action)->name, false);
    check_names("amqp1", amqp1_performative_name);
    check_names("stomp", stomp_command_name);
    check_names("jetstream", jetstream_operation_name);
    check_names("jetstream", jetstream_subject_name);
    check_names("http", endpoints_path);
    check_operations("api", &api_v1);
    check_operations("registry", &confluent_dialect);
    check_operations("management", &management_dialect);
    assert_int_equal(unclassified, 0);
}
