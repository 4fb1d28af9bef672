/* Tries each row of the table of instructions over STOMP, and the other behaviour of ActiveMQ and Artemis
 * that needs no setting. */
#include "node/app/node_internal.h"
#include "node/frontend/common/destinations/instructions.h"
#include "node/rpc/rpc.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "tests/unit/support/protocols/stomp_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

static struct local_nodes cluster;
static struct stomp_client a, b, sender;
static char to[64]; /* The destination of the frames. */

#define expect(c, command) assert_string_equal(stomp_client_receive(c), command)
#define header(c, name)    stomp_header(&(c)->frame, name)
#define start(c, command, rest, ...)                                                                         \
    stomp_client_send(c, command "\nreceipt:r\ndestination:%s\n" rest, to, ##__VA_ARGS__)
#define call(c, ...)          (start(c, __VA_ARGS__), expect(c, "RECEIPT"))
#define publish(...)          call(&sender, "SEND", __VA_ARGS__)
#define subscribe(c, ...)     call(c, "SUBSCRIBE\nid:1\nack:client", __VA_ARGS__)
#define expect_error(c, text) (expect(c, "ERROR"), assert_non_null(strstr(header(c, "message"), text)))

/* Expects exactly one message for each character. */
static void expect_bodies(struct stomp_client *c, const char *bodies)
{
    for (; *bodies != '\0'; bodies++) {
        expect(c, "MESSAGE");
        assert_int_equal(c->frame.body[0], *bodies);
    }
    run_loop_for(cluster.env, 100);
    assert_in_range(c->input.size, 0, 1); /* The line end after the last frame. */
}

static void reconnect(struct stomp_client *c)
{
    stomp_client_close(c);
    run_loop_for(cluster.env, 50);
    stomp_client_open(c, &cluster, c == &a ? 1 : 0, c == &a ? "client-id:a\n" : "");
    expect(c, "CONNECTED");
}

static void begin_case(const char *kind)
{
    static unsigned count;
    snprintf(to, sizeof to, "/%s/d%u", kind, ++count);
    reconnect(&a);
    reconnect(&b);
    reconnect(&sender);
}

static struct service *service(void)
{
    return cluster.nodes[0]->server.service;
}

/* ---- the table ---- */

static void try_rejected(const struct instruction *row)
{
    const bool is_address = (row->places & (IN_ADDRESS | IN_NEW_SOURCE)) != 0;
    const char *name = is_address ? "plain" : row->name;
    strcpy(to, is_address ? row->name : "plain");
    if (row->places & (IN_SEND | IN_ADDRESS)) {
        reconnect(&b);
        start(&b, "SEND", "%s:1\n\n", name);
        expect_error(&b, row->text);
    }
    if (row->places & (IN_SUBSCRIBE | IN_ADDRESS | IN_NEW_SOURCE)) {
        reconnect(&b);
        start(&b, "SUBSCRIBE", "id:1\n%s:1\n\n", name);
        expect_error(&b, row->text);
    }
}

static void try_schedule(const struct instruction *row)
{
    long long now_ms = row->effect == EFFECT_DELAY ? 0 : cluster_time_ms(service()->cluster);
    publish("%s:%lld\n\n2", row->name, now_ms + 500);
    publish("\n1");
    expect_bodies(&a, "12");
}

static void try_stored(const struct instruction *row)
{
    static const char *const shown[][2] = {{HEADER_PRIORITY, "priority"}, {HEADER_CREATED, "timestamp"}};
    const char *name = row->text;
    for (size_t i = 0; i < sizeof shown / sizeof *shown; i++)
        name = strcmp(row->text, shown[i][0]) == 0 ? shown[i][1] : name;
    const bool expires = strstr(row->name, "xpir") != NULL;
    call(&a, "UNSUBSCRIBE", "id:1\n\n");
    publish("%s:7\n\n1", row->name);
    run_loop_for(cluster.env, 50);
    subscribe(&a, "\n");
    expect_bodies(&a, expires ? "" : "1");
    if (!expires)
        assert_string_equal(header(&a, name), "7");
}

static void try_group(const char *id, const char *sequence)
{
    publish("%s:g\n\n1", id);
    expect_bodies(&a, "1");
    subscribe(&b, "activemq.priority:5\n\n");
    call(&sender, "BEGIN", "transaction:t\n\n"); /* The messages become ready together. */
    for (int i = 2; i <= 5; i++)
        publish("transaction:t\n%s:g\n%s:%d\n\n%d", id, sequence, i == 3 ? -1 : i, i);
    call(&sender, "COMMIT", "transaction:t\n\n");
    expect_bodies(&a, "23");
    expect_bodies(&b, "45");
}

/* The messages are sent together, and only the header may make one a duplicate. */
static void try_duplicate_id(const char *name)
{
    for (int i = 1; i <= 4; i++)
        start(&sender, "SEND", "%s:same\n\n%d", i % 2 == 1 ? name : "message-id", i);
    for (int i = 1; i <= 4; i++)
        expect(&sender, "RECEIPT");
    expect_bodies(&a, "124");
    run_loop_for(cluster.env, 11000); /* The leader sweeps the ids. */
    publish("%s:same\n\n5", name);
    expect_bodies(&a, "");
}

static void try_on_message(const struct instruction *row)
{
    begin_case("queue");
    subscribe(&a, "\n");
    if (row->effect == EFFECT_GROUP)
        try_group(row->name, "JMSXGroupSeq");
    else if (row->effect == EFFECT_GROUP_SEQUENCE)
        try_group("JMSXGroupID", row->name);
    else if (row->effect == EFFECT_DUPLICATE_ID)
        try_duplicate_id(row->name);
    else if (row->effect == EFFECT_DELAY || strcmp(row->text, HEADER_DUE) == 0)
        try_schedule(row);
    else
        try_stored(row);
}

static void try_on_consumer(const struct instruction *row)
{
    static const struct trial {
        const char *kind, *value, *received; /* Of the messages 1 and 2. */
    } trials[] = {
        [EFFECT_HINT] = {"queue", "true", "12"},
        [EFFECT_SELECTOR] = {"queue", "n = 2", "2"},
        [EFFECT_BROWSER] = {"queue", "true", ""},
        [EFFECT_PREFETCH] = {"queue", "1", "1"},
        [EFFECT_WINDOW] = {"queue", "0", "1"},
        [EFFECT_PRIORITY] = {"queue", "1", "12"},
        [EFFECT_EXCLUSIVE] = {"queue", "true", "12"},
        [EFFECT_NO_LOCAL] = {"topic", "true", ""},
        [EFFECT_SUBSCRIPTION_NAME] = {"topic", "name", "12"},
        [EFFECT_DURABLE] = {"topic", "true", "12"},
    };
    assert_in_range(row->effect, 0, sizeof trials / sizeof *trials - 1);
    const struct trial *t = &trials[row->effect];
    const bool is_durable = row->effect == EFFECT_SUBSCRIPTION_NAME || row->effect == EFFECT_DURABLE;
    begin_case(t->kind);
    subscribe(&a, "%s:%s\n\n", row->name, t->value);
    if (row->effect == EFFECT_PRIORITY || row->effect == EFFECT_EXCLUSIVE)
        subscribe(&b, "%s:%s\n\n", row->name, row->effect == EFFECT_PRIORITY ? "0" : "true");
    if (row->effect == EFFECT_BROWSER)
        expect(&a, "MESSAGE"); /* Its end. */
    if (is_durable)
        reconnect(&a);
    for (int i = 1; i <= 2; i++)
        call(row->effect == EFFECT_NO_LOCAL ? &a : &sender, "SEND", "n:%d\n\n%d", i, i);
    if (is_durable)
        subscribe(&a, "%s:%s\n\n", row->name, t->value);
    expect_bodies(&a, t->received);
    call(&a, "UNSUBSCRIBE", "id:1\n%s:%s\n\n", row->name, t->value);
}

TEST(test_every_instruction_is_obeyed_or_rejected)
{
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        print_message("%s\n", row->name);
        if (row->effect == EFFECT_REJECTED || row->effect == EFFECT_REJECTED_IF_SET)
            try_rejected(row);
        else if (row->places & IN_SEND)
            try_on_message(row);
        else if (row->places & IN_SUBSCRIBE)
            try_on_consumer(row);
    }
}

TEST(test_every_instruction_is_in_the_reference)
{
    static char page[128 * 1024];
    char quoted[64];
    FILE *file = fopen(GOLDEN_DIR "/../../docs/reference/messages.md", "r");
    assert_true(fread(page, 1, sizeof page - 1, file) > 0);
    fclose(file);
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        snprintf(quoted, sizeof quoted, "`%s`", row->name + (row->name[0] == '*'));
        if (strstr(strstr(page, "## Instructions of other brokers"), quoted) == NULL)
            fail_msg("messages.md lacks %s", quoted);
    }
}

/* ---- other behaviour ---- */

TEST(test_topic_rejects_a_duplicate_id)
{
    begin_case("topic");
    subscribe(&a, "\n");
    start(&sender, "SEND", "_AMQ_DUPL_ID:x\n\n1");
    expect_error(&sender, "cannot check a duplicate id");
    expect_bodies(&a, "");
}

TEST(test_duplicate_id_is_selected_and_delivered)
{
    begin_case("queue");
    subscribe(&a, "selector:_AMQ_DUPL_ID = 'x'\n\n");
    publish("_AMQ_DUPL_ID:x\n\n1");
    expect(&a, "MESSAGE");
    assert_string_equal(header(&a, "_AMQ_DUPL_ID"), "x");
}

TEST(test_duplicate_id_fails_its_entire_transaction)
{
    begin_case("queue");
    subscribe(&a, "\n");
    for (int i = 0; i < 2; i++) {
        call(&sender, "BEGIN", "transaction:t\n\n");
        publish("transaction:t\n_AMQ_DUPL_ID:x\n\n1");
        publish("transaction:t\n\n2");
        start(&sender, "COMMIT", "transaction:t\n\n");
        expect(&sender, i == 0 ? "RECEIPT" : "ERROR");
    }
    expect_bodies(&a, "12");
}

static void on_declared(struct definition_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

static void declare(const char *name, const char *partitions)
{
    struct definition_req req = {0};
    struct session session;
    const struct queue_setting setting = {"partitions", partitions};
    session_init_internal(&session, &service()->sessions);
    session.is_internal = false;
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, name, &setting, .setting_count = 1},
                  on_declared);
    while (req.data == NULL)
        run_loop_for(cluster.env, 10);
}

static void on_purged(struct inspect_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

static void await_call(void **data)
{
    while (*data == NULL)
        run_loop_for(cluster.env, 10);
    *data = NULL;
}

TEST(test_purge_spares_x_delay_only_behind_a_delayed_exchange)
{
    struct definition_req req = {0};
    struct inspect_req purge = {0};
    struct session session;
    session_init_internal(&session, &service()->sessions);
    begin_case("queue");
    declare("reminders", "1");
    exchange_declare(&session, &req,
                     &(struct exchange_meta){VHOST_DEFAULT, "later", EXCHANGE_FANOUT, .is_delayed = true},
                     on_declared);
    await_call(&req.data);
    binding_add(&session, &req, VHOST_DEFAULT,
                &(struct binding_meta){"later", "reminders", .routing_key = ""}, on_declared);
    await_call(&req.data);
    strcpy(to, "/exchange/later/k");
    publish("x-delay:3000\n\n1");
    strcpy(to, "/queue/reminders");
    publish("x-delay:3000\n\n2");
    queue_purge(&session, &purge,
                metadata_queue(cluster_metadata(service()->cluster), VHOST_DEFAULT, "reminders")->id,
                on_purged);
    await_call(&purge.data);
    assert_true(purge.count == 1 && purge.purge.spared == 1);
    subscribe(&a, "\n");
    expect_bodies(&a, "");
    run_loop_for(cluster.env, 3000);
    assert_true(a.input.size > 1); /* The two delays do not add up. */
    expect_bodies(&a, "1");
}

TEST(test_queue_of_a_topic_subscribes_when_it_is_created)
{
    static const char *const queues[] = {"Consumer.A.VirtualTopic.t", "Consumer.B.VirtualTopic.t",
                                         "/topic/VirtualTopic.t\\c\\cC"};
    begin_case("queue");
    declare(queues[0], "1");
    for (int i = 0; i <= 3; i++) {
        strcpy(to, i < 3 ? queues[i] : "/topic/VirtualTopic.t");
        publish("\n%c", i < 3 ? 'q' : 't');
    }
    for (int i = 0; i < 3; i++) {
        strcpy(to, queues[i]);
        reconnect(&b);
        subscribe(&b, "\n");
        expect_bodies(&b, "qt");
    }
}

TEST(test_selector_sees_the_headers_that_a_browser_shows)
{
    begin_case("queue");
    declare(to + strlen("/queue/"), "4");
    for (int i = 0; i < 6; i++)
        publish("JMSXGroupID:%d\npriority:%d\n%s:m%d\n\n%d", i, 4 * i, i == 0 ? "message-id" : "x", i, i);
    subscribe(&a, "browser:true\n\n");
    for (int i = 0; i < 6; i++) {
        expect(&a, "MESSAGE");
        for (int browses = 1; browses >= 0; browses--) {
            reconnect(&b);
            subscribe(
                &b, "browser:%s\nselector:JMSMessageID = '%s' AND JMSPriority = %s AND JMSTimestamp = %s\n\n",
                browses ? "true" : "false", header(&a, "message-id"), header(&a, "priority"),
                header(&a, "timestamp"));
            expect(&b, "MESSAGE");
            assert_int_equal(b.frame.body[0], a.frame.body[0]);
        }
    }
}

TEST(test_selector_of_a_topic_sees_what_the_node_adds)
{
    begin_case("topic");
    subscribe(&a, "selector:JMSTimestamp > 0 AND JMSXGroupID = 'g' AND JMSMessageID IS NOT NULL\n\n");
    publish("flotilla-key:g\n\n1");
    expect_bodies(&a, "1");
}

TEST(test_frozen_subscriber_gets_an_error_and_delays_a_sender_briefly)
{
    for (uint64_t idle_ms = 0; idle_ms <= 4000; idle_ms += 4000) { /* The second time, the link has broken. */
        begin_case("topic");
        subscribe(&a, "\n");
        subscribe(&b, "\n");
        sim_host_freeze(cluster.hosts[1]);
        run_loop_for(cluster.env, idle_ms);
        start(&sender, "SEND", "\n1");
        run_loop_for(cluster.env, 2000);
        const size_t received = sender.input.size;
        sim_host_thaw(cluster.hosts[1]);
        assert_true(received > 1);
        expect(&sender, "RECEIPT");
        expect_bodies(&b, "1");
        while (strcmp(stomp_client_receive(&a), "MESSAGE") == 0)
            continue;
        assert_string_equal(a.frame.command, "ERROR");
        run_loop_for(cluster.env, 5000);
    }
}

TEST(test_subscriber_survives_a_short_stall)
{
    begin_case("topic");
    subscribe(&a, "\n");
    sim_host_freeze(cluster.hosts[1]);
    start(&sender, "SEND", "\n1");
    run_loop_for(cluster.env, 800);
    sim_host_thaw(cluster.hosts[1]);
    expect(&sender, "RECEIPT");
    publish("\n2");
    expect_bodies(&a, "12");
}

/* Opens a temporary queue for `a`, makes it the destination, and returns its id. */
static uint64_t begin_with_reply_queue(void)
{
    begin_case("queue");
    subscribe(&b, "\n");
    call(&a, "SEND", "reply-to:/temp-queue/r\n\n0");
    strcpy(to, "/temp-queue/r");
    subscribe(&a, "\n");
    expect(&b, "MESSAGE");
    strcpy(to, header(&b, "reply-to"));
    return metadata_queue(cluster_metadata(service()->cluster), VHOST_DEFAULT, strrchr(to, '/') + 1)->id;
}

/* The reports are those of a sender whose messages wait because of back-pressure. */
TEST(test_stalled_queue_survives_a_short_pause_of_its_node)
{
    const uint64_t id = begin_with_reply_queue();
    struct queue_router *r = service()->queue_router;
    bool was_silent = false;
    run_loop_for(cluster.env, 60000); /* Earlier pauses have raised the limit on silence. */
    for (int ms = 0; ms < 3000; ms += 50) {
        if (ms == 2200)
            sim_host_freeze(cluster.hosts[1]);
        run_loop_for(cluster.env, 50);
        r->stalled(r, id);
        was_silent |= rpc_peer_is_silent(service()->rpc, 2);
    }
    sim_host_thaw(cluster.hosts[1]);
    assert_true(was_silent);
    run_loop_for(cluster.env, 1000);
    publish("\n1");
    expect_bodies(&a, "1");
}

TEST(test_frozen_requester_gets_an_error_and_delays_its_reply_briefly)
{
    for (int is_transacted = 0; is_transacted <= 1; is_transacted++) {
        begin_with_reply_queue();
        call(&sender, "BEGIN", "transaction:t\n\n");
        publish("transaction:t\n\n1");
        sim_host_freeze(cluster.hosts[1]);
        if (is_transacted)
            start(&sender, "COMMIT", "transaction:t\n\n");
        else
            start(&sender, "SEND", "\n1");
        run_loop_for(cluster.env, 2500);
        const size_t received = sender.input.size;
        sim_host_thaw(cluster.hosts[1]);
        assert_true(received > 1);
        expect(&sender, "RECEIPT");
        while (strcmp(stomp_client_receive(&a), "MESSAGE") == 0)
            continue;
        assert_string_equal(a.frame.command, "ERROR");
        run_loop_for(cluster.env, 5000);
    }
}

TEST(test_temporary_queue_drops_the_duplicate_of_a_transaction)
{
    begin_with_reply_queue();
    for (int i = 0; i < 2; i++) {
        call(&sender, "BEGIN", "transaction:t\n\n");
        publish("transaction:t\n_AMQ_DUPL_ID:x\n\n1");
        call(&sender, "COMMIT", "transaction:t\n\n");
    }
    expect_bodies(&a, "1");
}

TEST(test_transaction_that_could_be_repeated_in_part_is_rejected)
{
    begin_with_reply_queue();
    call(&sender, "BEGIN", "transaction:t\n\n");
    publish("transaction:t\n_AMQ_DUPL_ID:x\n\n1");
    publish("transaction:t\n\n2");
    start(&sender, "COMMIT", "transaction:t\n\n");
    expect_error(&sender, "give each message");
    expect_bodies(&a, "");
}

TEST(test_queue_of_a_topic_never_exists_without_its_binding)
{
    static const char *const queues[] = {"Consumer.A.VirtualTopic.u", "/topic/u\\c\\cD"};
    begin_case("queue");
    const struct metadata *m = cluster_metadata(service()->cluster);
    for (int i = 0; i < 2; i++) {
        const size_t before = metadata_definition_counts(m).bindings;
        strcpy(to, queues[i]);
        start(&sender, "SEND", "\n1");
        while (metadata_queue(m, VHOST_DEFAULT, i == 0 ? to : "D") == NULL)
            sim_run_for(cluster.sim, 10000);
        assert_int_equal(metadata_definition_counts(m).bindings, before + 1);
        expect(&sender, "RECEIPT");
    }
}

static int set_up(void **state)
{
    local_nodes_open_simulated(*state = &cluster, 1, 3, stomp_enable);
    stomp_client_open(&a, &cluster, 0, NULL);
    stomp_client_open(&b, &cluster, 0, NULL);
    stomp_client_open(&sender, &cluster, 0, NULL);
    return 0;
}

static int tear_down(void **state)
{
    stomp_client_close(&a);
    stomp_client_close(&b);
    stomp_client_close(&sender);
    return local_nodes_tear_down(state);
}

GROUP_FIXTURE(set_up, tear_down);
