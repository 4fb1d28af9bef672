/* Uses queues through libflotilla on three real nodes. The last tests kill and restart nodes. Set
 * ONLY_TEST=PATTERN in the environment to run only the matching tests. */
#include "client/cli/local/local.h"
#include "flotilla_queues.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, TIMEOUT_MS = 30000, IDLE_MS = 300 };

static struct local_cluster cluster;
static struct flotilla_client *client;
static struct flotilla_sender *sender;
static char error[1024];

#define ERROR           error, sizeof(error)
#define LIST(...)       ((const char *const[]){__VA_ARGS__, NULL})
#define TEXT(text, ...) (&FLOTILLA_OUTGOING(.body = (text), .body_size = strlen(text), __VA_ARGS__))

#define expect(status, call)                                                                                 \
    do {                                                                                                     \
        int actual = (call);                                                                                 \
        if (actual != (status))                                                                              \
            fail_msg("%s returned %s: %s", #call, flotilla_error_name(actual), error);                       \
    } while (0)

/* ---- helpers; lists are NULL, or NULL-terminated pairs of a name and a value ---- */

static size_t count_pairs(const char *const *list)
{
    size_t count = 0;
    while (list != NULL && list[2 * count] != NULL)
        count++;
    return count;
}

static struct flotilla_options *options_of(const char *const *list)
{
    struct flotilla_options *options = flotilla_options_create();
    /* A busy test machine must not look like a failed node. */
    expect(0, flotilla_options_set(options, "request.timeout.ms", "10000", ERROR));
    for (size_t i = 0; i < count_pairs(list); i++)
        expect(0, flotilla_options_set(options, list[2 * i], list[2 * i + 1], ERROR));
    return options;
}

/* The client's first sender or receiver uses this node until the connection fails. A later one may use any
 * node, because a client that has waited for its first connection also connects to the others. */
static struct flotilla_client *connect_to(unsigned node, const char *const *list)
{
    struct flotilla_options *options = options_of(list);
    struct flotilla_client *c;
    char address[32];
    snprintf(address, sizeof(address), "127.0.0.1:%u", cluster.nodes[node - 1].client_port);
    expect(0, flotilla_client_create(&c, address, options, ERROR));
    flotilla_options_destroy(options);
    return c;
}

static void create_queue(const char *name, const char *const *settings)
{
    expect(0, flotilla_queue_create(
                  client,
                  &FLOTILLA_QUEUE(.name = name, .settings = settings, .setting_count = count_pairs(settings)),
                  TIMEOUT_MS, NULL, ERROR));
}

static struct flotilla_receiver *open_receiver(struct flotilla_client *c, const char *queue,
                                               const char *const *list)
{
    struct flotilla_options *options = options_of(list);
    struct flotilla_receiver *receiver;
    expect(0, flotilla_receiver_create(&receiver, c, queue, options, TIMEOUT_MS, ERROR));
    flotilla_options_destroy(options);
    return receiver;
}

static void assert_bytes(const void *data, size_t size, const char *expected)
{
    assert_int_equal(size, strlen(expected));
    assert_memory_equal(data, expected, size);
}

static void assert_header(const struct flotilla_message *m, const char *name, const char *expected)
{
    const struct flotilla_header *h = flotilla_message_header(m, name);
    assert_non_null(h);
    assert_bytes(h->value, h->value_size, expected);
}

/* Returns the next message, which must have this body unless that is NULL. */
static const struct flotilla_message *receive(struct flotilla_receiver *receiver, const char *body)
{
    const struct flotilla_message *m;
    expect(0, flotilla_receive(receiver, TIMEOUT_MS, &m, ERROR));
    if (body != NULL)
        assert_bytes(m->body, m->body_size, body);
    return m;
}

static void assert_idle(struct flotilla_receiver *receiver)
{
    const struct flotilla_message *m;
    expect(FLOTILLA_ERR_TIMED_OUT, flotilla_receive(receiver, IDLE_MS, &m, ERROR));
}

/* Sends messages whose body and id are the decimal numbers from `first` up to `end`. */
static void send_numbers_async(struct flotilla_sender *s, const char *queue, int first, int end)
{
    for (int i = first; i < end; i++) {
        char text[16];
        snprintf(text, sizeof(text), "%d", i);
        expect(0, flotilla_send_async(s, queue, TEXT(text, .id = text), NULL, ERROR));
    }
}

static void send_numbers(const char *queue, int count)
{
    send_numbers_async(sender, queue, 0, count);
    expect(0, flotilla_sender_flush(sender, TIMEOUT_MS, ERROR));
}

static int number_of(const struct flotilla_message *m)
{
    char text[16];
    snprintf(text, sizeof(text), "%.*s", (int)m->body_size, (const char *)m->body);
    return atoi(text);
}

struct summary {
    struct flotilla_queue_stats stats;
    unsigned leader;
    int64_t dead_letters;
};

/* Waits until the queue has a leader. */
static struct summary describe(const char *queue)
{
    for (uint64_t end_ns = cli_now_ns() + TIMEOUT_MS * 1000000ull; cli_now_ns() < end_ns; cli_sleep_ms(10)) {
        const struct flotilla_queue_info *info;
        expect(0, flotilla_queue_describe(client, queue, TIMEOUT_MS, &info, ERROR));
        struct summary s = {.leader = info->leader_id, .dead_letters = info->dead_letters};
        if (info->stats != NULL)
            s.stats = *info->stats;
        flotilla_result_free(info);
        if (s.leader != 0)
            return s;
    }
    fail_msg("queue %s has no leader", queue);
    abort();
}

#define await(condition)                                                                                     \
    for (int waited_ms = 0; !(condition); waited_ms += 10) {                                                 \
        assert_true(waited_ms < TIMEOUT_MS);                                                                 \
        cli_sleep_ms(10);                                                                                    \
    }

/* Returns true if the operation's result contains `text`. */
static bool result_has(const char *operation, const char *arguments, const char *text)
{
    const char *result;
    expect(0, flotilla_call(client, operation, arguments, TIMEOUT_MS, &result, ERROR));
    bool is_found = strstr(result, text) != NULL;
    flotilla_result_free(result);
    return is_found;
}

/* ---- administration ---- */

static void assert_result_has(const char *operation, const char *arguments, const char *text)
{
    const char *result;
    expect(0, flotilla_call(client, operation, arguments, TIMEOUT_MS, &result, ERROR));
    if (strstr(result, text) == NULL)
        fail_msg("%s is not in %s", text, result);
    flotilla_result_free(result);
}

TEST(test_queue_administration_round_trip)
{
    const struct flotilla_queue_info *info;
    uint64_t purged;
    int created;
    expect(0, flotilla_queue_create(
                  client, &FLOTILLA_QUEUE(.name = "a", .settings = LIST("lease", "5s"), .setting_count = 1),
                  TIMEOUT_MS, &created, ERROR));
    assert_true(created);
    expect(0, flotilla_queue_create(
                  client, &FLOTILLA_QUEUE(.name = "a", .settings = LIST("lease", "5s"), .setting_count = 1),
                  TIMEOUT_MS, &created, ERROR));
    assert_false(created);
    expect(FLOTILLA_ERR_DEFINITION_DIFFERS,
           flotilla_queue_create(
               client, &FLOTILLA_QUEUE(.name = "a", .settings = LIST("lease", "6s"), .setting_count = 1),
               TIMEOUT_MS, NULL, ERROR));
    expect(FLOTILLA_ERR_INVALID_CONFIG,
           flotilla_queue_alter(
               client, &FLOTILLA_QUEUE(.name = "a", .settings = LIST("lease", "x"), .setting_count = 1),
               TIMEOUT_MS, ERROR));
    expect(0, flotilla_queue_alter(client,
                                   &FLOTILLA_QUEUE(.name = "a",
                                                   .settings = LIST("paused", "true", "lease", NULL),
                                                   .setting_count = 2),
                                   TIMEOUT_MS, ERROR));
    send_numbers("a", 3);

    expect(0, flotilla_queue_describe(client, "a", TIMEOUT_MS, &info, ERROR));
    assert_int_equal(info->storage, FLOTILLA_STORAGE_OWN);
    assert_string_equal(info->paused, "true");
    assert_string_equal(info->dead_letter_queue, "a.dead");
    assert_int_equal(info->dead_letters, 0);
    assert_int_equal(info->stats->ready, 3);
    size_t changed = 0;
    for (size_t i = 0; i < info->setting_count; i++)
        changed += !info->settings[i]->is_default && strcmp(info->settings[i]->name, "lease") == 0;
    assert_true(info->setting_count > 0 && changed == 0);
    flotilla_result_free(info);
    assert_result_has("listQueues", "{\"figures\": true}", "\"ready\":3,");

    expect(FLOTILLA_ERR_QUEUE_NOT_EMPTY,
           flotilla_queue_delete(client, "a", FLOTILLA_IF_EMPTY, TIMEOUT_MS, ERROR));
    expect(0, flotilla_queue_purge(client, "a", TIMEOUT_MS, &purged, ERROR));
    assert_int_equal(purged, 3);
    expect(0, flotilla_queue_delete(client, "a", FLOTILLA_IF_EMPTY, TIMEOUT_MS, ERROR));
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE, flotilla_queue_describe(client, "a", TIMEOUT_MS, &info, ERROR));
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE, flotilla_send(sender, "a", TEXT("x"), ERROR));
    assert_non_null(strstr(error, "there is no queue 'a'"));
}

TEST(test_virtual_host_is_a_separate_namespace)
{
    struct flotilla_client *other = connect_to(2, LIST("vhost", "test"));
    expect(FLOTILLA_ERR_UNKNOWN_VHOST,
           flotilla_queue_create(other, &FLOTILLA_QUEUE(.name = "hidden"), TIMEOUT_MS, NULL, ERROR));
    expect(0, flotilla_vhost_create(client, "test", TIMEOUT_MS, NULL, ERROR));
    expect(0, flotilla_vhost_create(client, "test", TIMEOUT_MS, NULL, ERROR));
    assert_result_has("listVhosts", NULL, "\"test\",\"default_queue_type\":\"classic\"}],\"total\":2");
    expect(0, flotilla_queue_create(other, &FLOTILLA_QUEUE(.name = "hidden"), TIMEOUT_MS, NULL, ERROR));
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE, flotilla_send(sender, "hidden", TEXT("x"), ERROR));
    expect(FLOTILLA_ERR_IN_USE, flotilla_vhost_delete(client, "test", TIMEOUT_MS, ERROR));
    expect(0, flotilla_queue_delete(other, "hidden", 0, TIMEOUT_MS, ERROR));
    expect(0, flotilla_vhost_delete(client, "test", TIMEOUT_MS, ERROR));
    flotilla_client_destroy(other);
}

TEST(test_exchange_routes_by_its_bindings)
{
    const struct flotilla_exchange exchange = FLOTILLA_EXCHANGE(.name = "events", .type = "topic");
    const struct flotilla_binding binding =
        FLOTILLA_BINDING(.exchange = "events", .destination = "mail", .routing_key = "user.*");
    create_queue("mail", NULL);
    expect(FLOTILLA_ERR_UNKNOWN_EXCHANGE, flotilla_publish(sender, "events", "user.new", TEXT("x"), ERROR));
    expect(0, flotilla_exchange_create(client, &exchange, TIMEOUT_MS, NULL, ERROR));
    expect(0, flotilla_bind(client, &binding, TIMEOUT_MS, ERROR));
    expect(0, flotilla_publish(sender, "events", "order.new",
                               TEXT("dropped", .mandatory = FLOTILLA_ALLOW_UNROUTABLE), ERROR));
    expect(FLOTILLA_ERR_NO_ROUTE, flotilla_publish(sender, "events", "order.new", TEXT("x"), ERROR));
    expect(FLOTILLA_ERR_NO_ROUTE,
           flotilla_publish(sender, "events", "order.new", TEXT("x", .mandatory = 1), ERROR));
    expect(0, flotilla_publish(sender, "events", "user.new", TEXT("routed"), ERROR));
    struct flotilla_receiver *receiver = open_receiver(client, "mail", NULL);
    assert_header(receive(receiver, "routed"), "flotilla-routing-key", "user.new");
    flotilla_receiver_destroy(receiver);

    assert_result_has("getExchange", "{\"exchange\": \"events\"}", "\"routing_key\":\"user.*\"");
    assert_result_has("getQueue", "{\"queue\": \"mail\"}",
                      "\"binding_count\":1,\"bindings\":[{\"source\":\"events\"");
    assert_result_has("listExchanges", "{\"search\": \"events\"}", "\"binding_count\":1}");
    assert_result_has("listExchanges", "{\"search\": \"amq.topic\"}", "\"binding_count\":0}");
    expect(FLOTILLA_ERR_IN_USE,
           flotilla_exchange_delete(client, "events", FLOTILLA_IF_UNUSED, TIMEOUT_MS, ERROR));
    expect(0, flotilla_unbind(client, &binding, TIMEOUT_MS, ERROR));
    expect(0, flotilla_exchange_delete(client, "events", FLOTILLA_IF_UNUSED, TIMEOUT_MS, ERROR));
}

TEST(test_attached_queue_gets_every_record_after_its_creation)
{
    struct flotilla_producer *producer;
    expect(0, flotilla_topic_create(client, &FLOTILLA_TOPIC(.name = "orders", .partitions = 3), TIMEOUT_MS,
                                    ERROR));
    expect(0, flotilla_producer_create(&producer, client, NULL, NULL, NULL, ERROR));
    expect(0, flotilla_produce_sync(producer, "orders", 0,
                                    &FLOTILLA_NEW_RECORD(.value = "old", .value_size = 3), NULL, ERROR));
    create_queue("attached", LIST("topic", "orders"));
    for (int partition = 0; partition < 3; partition++)
        expect(0, flotilla_produce_sync(producer, "orders", partition,
                                        &FLOTILLA_NEW_RECORD(.value = "new", .value_size = 3), NULL, ERROR));
    struct flotilla_receiver *receiver = open_receiver(client, "attached", NULL);
    for (int i = 0; i < 3; i++)
        expect(0, flotilla_ack(receive(receiver, "new"), NULL, 0));
    assert_idle(receiver);
    flotilla_receiver_destroy(receiver);
    flotilla_producer_destroy(producer);
}

/* ---- messages ---- */

TEST(test_message_keeps_its_fields_and_follows_priority_and_delay)
{
    const struct flotilla_header header = {"color", 5, "red", 3};
    create_queue("fields", LIST("priorities", "4"));
    expect(0, flotilla_send(sender, "fields", TEXT("late", .delay_ms = 3600000, .priority = 3), ERROR));
    expect(0, flotilla_send(sender, "fields", TEXT("low", .key = "k", .key_size = 1, .id = "7"), ERROR));
    expect(0, flotilla_send(sender, "fields",
                            TEXT("high", .priority = 2, .headers = &header, .header_count = 1), ERROR));
    struct flotilla_receiver *receiver = open_receiver(client, "fields", NULL);
    struct pollfd readable = {.fd = flotilla_receiver_fd(receiver, NULL, 0), .events = POLLIN};
    assert_int_equal(poll(&readable, 1, TIMEOUT_MS), 1);
    const struct flotilla_message *high = receive(receiver, "high"), *low = receive(receiver, "low");
    assert_header(high, "color", "red");
    assert_header(low, "message-id", "7");
    assert_bytes(low->key, low->key_size, "k");
    assert_string_equal(low->queue, "fields");
    assert_int_equal(low->lease_ms, 30000);
    assert_idle(receiver);
    assert_int_equal(poll(&readable, 1, 0), 0);
    assert_int_equal(describe("fields").stats.delayed, 1);
    flotilla_receiver_destroy(receiver);
}

TEST(test_largest_message_arrives_intact)
{
    enum { SIZE = 16 * 1024 * 1024 };
    char *body = calloc(1, SIZE + 1);
    body[SIZE - 1] = 'z';
    create_queue("large", NULL);
    expect(FLOTILLA_ERR_TOO_LARGE,
           flotilla_send(sender, "large", &FLOTILLA_OUTGOING(.body = body, .body_size = SIZE + 1), ERROR));
    expect(0, flotilla_send(sender, "large", &FLOTILLA_OUTGOING(.body = body, .body_size = SIZE), ERROR));
    assert_true(result_has("browseQueue", "{\"queue\": \"large\"}", "\"ready\""));
    struct flotilla_receiver *receiver = open_receiver(client, "large", NULL);
    const struct flotilla_message *m = receive(receiver, NULL);
    assert_true(m->body_size == SIZE && memcmp(m->body, body, SIZE) == 0);
    expect(0, flotilla_ack(m, NULL, 0));
    flotilla_receiver_destroy(receiver);
    free(body);
}

TEST(test_failed_message_is_retried_dead_lettered_and_redriven)
{
    create_queue("jobs", LIST("max-attempts", "2", "backoff-min", "10ms"));
    struct flotilla_receiver *receiver = open_receiver(client, "jobs", NULL);
    expect(0, flotilla_send(sender, "jobs", TEXT("poison"), ERROR));
    expect(0, flotilla_release(receive(receiver, "poison"), NULL, 0));
    expect(0, flotilla_retry(receive(receiver, "poison"), FLOTILLA_QUEUE_DEFAULT, "first", NULL, 0));
    const struct flotilla_message *m = receive(receiver, "poison");
    assert_true(m->deliveries == 3 && m->failures == 1);
    expect(0, flotilla_retry(m, 0, "second", NULL, 0));
    await(describe("jobs").dead_letters == 1);
    expect(0, flotilla_send(sender, "jobs", TEXT("invalid", .key = "bad", .key_size = 3), ERROR));
    expect(0, flotilla_reject(receive(receiver, "invalid"), "no address", NULL, 0));
    await(describe("jobs").dead_letters == 2);

#define DEAD_JOBS(members) "{\"queue\": \"jobs.dead\", " members "}"
    assert_true(result_has("browseQueue", DEAD_JOBS("\"partition\": 0, \"offset\": 0"), "\"second\""));
    assert_true(result_has("browseQueue", DEAD_JOBS("\"partition\": 0, \"offset\": 99"), "\"messages\":[]"));
    assert_true(result_has("countMessages", DEAD_JOBS("\"dead_from\": \"jobs\""), "\"count\":2"));
    assert_true(result_has("countMessages", DEAD_JOBS("\"dead_from\": \"x\""), "\"count\":0"));
    assert_true(result_has("discardMessages", DEAD_JOBS("\"filter\": \"key = 'bad'\""), "\"count\":1"));
    await(result_has("startRedrive", DEAD_JOBS("\"id\": \"1\""), "\"moved\":1"));
    expect(0, flotilla_ack(receive(receiver, "poison"), NULL, 0));
    expect(0, flotilla_receiver_flush(receiver, TIMEOUT_MS, ERROR));
    await(describe("jobs").dead_letters == 0);
    flotilla_receiver_destroy(receiver);
}

TEST(test_closed_receiver_returns_unseen_messages_uncounted)
{
    create_queue("unseen", LIST("backoff-on", "none"));
    send_numbers("unseen", 10);
    struct flotilla_receiver *receiver = open_receiver(client, "unseen", NULL);
    receive(receiver, "0");
    flotilla_receiver_destroy(receiver);
    receiver = open_receiver(client, "unseen", NULL);
    for (int i = 0; i < 10; i++) {
        const struct flotilla_message *m = receive(receiver, NULL);
        assert_int_equal(m->deliveries, number_of(m) == 0 ? 2 : 1);
        assert_int_equal(m->failures, number_of(m) == 0);
    }
    flotilla_receiver_destroy(receiver);
}

TEST(test_receiver_with_max_messages_leases_no_others)
{
    const struct flotilla_message *m;
    create_queue("limited", NULL);
    send_numbers("limited", 10);
    struct flotilla_receiver *receiver = open_receiver(client, "limited", LIST("max.messages", "3"));
    expect(0, flotilla_ack(receive(receiver, "0"), NULL, 0));
    expect(0, flotilla_ack(receive(receiver, "1"), NULL, 0));
    expect(0, flotilla_receiver_flush(receiver, TIMEOUT_MS, ERROR));
    assert_int_equal(describe("limited").stats.ready, 7);
    expect(0, flotilla_ack(receive(receiver, "2"), NULL, 0));
    expect(FLOTILLA_ERR_CLOSED, flotilla_receive(receiver, TIMEOUT_MS, &m, ERROR));
    flotilla_receiver_destroy(receiver);
    assert_int_equal(describe("limited").stats.acknowledged, 3);
}

TEST(test_busy_application_loses_only_the_lease_that_it_holds)
{
    create_queue("busy", LIST("lease", "6s", "backoff-min", "1h", "backoff-max", "1h"));
    send_numbers("busy", 3);
    struct flotilla_receiver *receiver = open_receiver(client, "busy", NULL);
    const struct flotilla_message *held = receive(receiver, "0");
    await(flotilla_receiver_flush(receiver, TIMEOUT_MS, ERROR) == FLOTILLA_ERR_LEASE_LOST);
    expect(FLOTILLA_ERR_LEASE_LOST, flotilla_extend(held, 60000, NULL, 0));
    expect(FLOTILLA_ERR_LEASE_LOST, flotilla_ack(held, NULL, 0));
    for (int i = 0; i < 2; i++) {
        const struct flotilla_message *m = receive(receiver, NULL);
        assert_true(number_of(m) > 0 && m->deliveries == 1 && m->failures == 0);
        expect(0, flotilla_ack(m, NULL, 0));
    }
    flotilla_receiver_destroy(receiver);
}

TEST(test_deleted_queue_ends_its_receiver)
{
    const struct flotilla_message *m;
    struct flotilla_receiver *missing;
    create_queue("doomed", NULL);
    struct flotilla_receiver *receiver = open_receiver(client, "doomed", NULL);
    expect(0, flotilla_queue_delete(client, "doomed", 0, TIMEOUT_MS, ERROR));
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE, flotilla_receive(receiver, TIMEOUT_MS, &m, ERROR));
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE,
           flotilla_receiver_create(&missing, client, "doomed", NULL, TIMEOUT_MS, ERROR));
    flotilla_receiver_destroy(receiver);
}

/* ---- threads ---- */

enum { WORKERS = 4, WORK = 20000, CALLS = 200 };

struct pool {
    struct flotilla_receiver *receiver;
    struct flotilla_sender *replies; /* NULL unless the workers respond to requests. */
    atomic_int seen[WORK];
    atomic_int done;
    pthread_t threads[WORKERS];
};

static void *work(void *data)
{
    struct pool *pool = data;
    const struct flotilla_message *m;
    while (flotilla_receive(pool->receiver, -1, &m, NULL, 0) == 0) {
        if (pool->replies != NULL)
            flotilla_reply(pool->replies, m, &FLOTILLA_OUTGOING(.body = m->body, .body_size = m->body_size),
                           NULL, 0);
        pool->seen[number_of(m)]++;
        flotilla_ack(m, NULL, 0);
        pool->done++;
    }
    return NULL;
}

static struct pool *pool_start(struct flotilla_client *c, const char *queue, struct flotilla_sender *replies)
{
    struct pool *pool = calloc(1, sizeof(*pool));
    pool->receiver = open_receiver(c, queue, LIST("prefetch.messages", "1000"));
    pool->replies = replies;
    for (int i = 0; i < WORKERS; i++)
        assert_int_equal(pthread_create(&pool->threads[i], NULL, work, pool), 0);
    return pool;
}

/* Checks that each of the first `count` numbers was processed exactly once. */
static void pool_finish(struct pool *pool, int count)
{
    await(pool->done >= count);
    flotilla_receiver_stop(pool->receiver);
    for (int i = 0; i < WORKERS; i++)
        pthread_join(pool->threads[i], NULL);
    expect(0, flotilla_receiver_flush(pool->receiver, TIMEOUT_MS, ERROR));
    for (int i = 0; i < count; i++)
        assert_int_equal(pool->seen[i], 1);
    flotilla_receiver_destroy(pool->receiver);
    free(pool);
}

static void on_reply(void *data, int status, const char *message, const struct flotilla_message *reply)
{
    (void)message;
    *(atomic_int *)data = status == 0 ? number_of(reply) + 1 : status;
}

TEST(test_concurrent_requests_get_their_own_replies)
{
    static atomic_int results[CALLS];
    struct flotilla_client *other = connect_to(3, NULL);
    struct flotilla_sender *replies;
    const struct flotilla_message *reply;
    create_queue("calls", NULL);
    expect(FLOTILLA_ERR_UNKNOWN_QUEUE,
           flotilla_request(sender, NULL, "none", TEXT("0"), TIMEOUT_MS, &reply, ERROR));
    expect(FLOTILLA_ERR_TIMED_OUT, flotilla_request(sender, NULL, "calls", TEXT("0"), 50, &reply, ERROR));
    expect(0, flotilla_sender_create(&replies, other, NULL, NULL, NULL, ERROR));
    struct pool *pool = pool_start(other, "calls", replies);
    for (int i = 2; i < CALLS; i++) {
        char text[16];
        snprintf(text, sizeof(text), "%d", i);
        expect(0, flotilla_request_async(sender, NULL, "calls", TEXT(text), TIMEOUT_MS, on_reply, &results[i],
                                         ERROR));
    }
    expect(0, flotilla_request(sender, NULL, "calls", TEXT("1"), TIMEOUT_MS, &reply, ERROR));
    assert_int_equal(number_of(reply), 1);
    flotilla_result_free(reply);
    for (int i = 2; i < CALLS; i++) {
        await(results[i] != 0);
        assert_int_equal(results[i], i + 1);
    }
    pool_finish(pool, CALLS);
    flotilla_sender_destroy(replies);
    flotilla_client_destroy(other);
}

/* ---- failures ---- */

static void kill_node(unsigned node)
{
    assert_true(local_signal(&cluster, node, SIGKILL) && local_wait_down(&cluster, node, TIMEOUT_MS));
}

static void restart_node(unsigned node)
{
    assert_true(local_start_node(&cluster, node) && local_wait_ready(&cluster, TIMEOUT_MS));
}

TEST(test_killed_leader_causes_no_error_and_no_redelivery)
{
    struct flotilla_sender *s;
    create_queue("failover", NULL);
    unsigned leader = describe("failover").leader;
    struct flotilla_client *sending = connect_to(leader % NODES + 1, NULL);
    struct flotilla_client *receiving = connect_to(leader % NODES + 1, NULL);
    expect(0, flotilla_sender_create(&s, sending, NULL, NULL, NULL, ERROR));
    send_numbers_async(s, "failover", 0, WORK / 2);
    struct pool *pool = pool_start(receiving, "failover", NULL);
    await(pool->done > 0);
    kill_node(leader);
    send_numbers_async(s, "failover", WORK / 2, WORK);
    expect(0, flotilla_sender_flush(s, TIMEOUT_MS, ERROR));
    pool_finish(pool, WORK);
    assert_int_equal(describe("failover").stats.acknowledged, WORK);
    flotilla_sender_destroy(s);
    flotilla_client_destroy(sending);
    flotilla_client_destroy(receiving);
    restart_node(leader);
}

TEST(test_killed_node_of_the_client_loses_leases_but_no_message)
{
    enum { COUNT = 5000 };
    static int seen[COUNT];
    struct flotilla_sender *s;
    create_queue("moved", LIST("dedup-window", "10m", "backoff-on", "none"));
    unsigned node = describe("moved").leader % NODES + 1;
    struct flotilla_client *sending = connect_to(node, NULL);
    struct flotilla_client *receiving = connect_to(node, NULL);
    expect(0, flotilla_sender_create(&s, sending, NULL, NULL, NULL, ERROR));
    send_numbers_async(s, "moved", 0, COUNT / 2);
    struct flotilla_receiver *receiver = open_receiver(receiving, "moved", NULL);
    const struct flotilla_message *held = receive(receiver, "0");
    send_numbers_async(s, "moved", COUNT / 2, COUNT);
    kill_node(node);
    expect(0, flotilla_sender_flush(s, TIMEOUT_MS, ERROR));
    await(flotilla_extend(held, FLOTILLA_QUEUE_DEFAULT, NULL, 0) == FLOTILLA_ERR_LEASE_LOST);
    expect(FLOTILLA_ERR_LEASE_LOST, flotilla_ack(held, NULL, 0));
    expect(FLOTILLA_ERR_LEASE_LOST, flotilla_receiver_flush(receiver, TIMEOUT_MS, ERROR));
    for (int i = 0; i < COUNT; i++) {
        const struct flotilla_message *m = receive(receiver, NULL);
        assert_int_equal(++seen[number_of(m)], 1);
        assert_int_equal(m->offset, number_of(m));
        expect(0, flotilla_ack(m, NULL, 0));
    }
    expect(0, flotilla_receiver_flush(receiver, TIMEOUT_MS, ERROR));
    assert_idle(receiver);
    flotilla_receiver_destroy(receiver);
    flotilla_sender_destroy(s);
    flotilla_client_destroy(sending);
    flotilla_client_destroy(receiving);
    restart_node(node);
}

TEST(test_stopped_node_of_the_client_duplicates_no_message)
{
    struct flotilla_sender *s;
    create_queue("drained", NULL);
    unsigned node = describe("drained").leader % NODES + 1;
    struct flotilla_client *c = connect_to(node, NULL);
    expect(0, flotilla_sender_create(&s, c, NULL, NULL, NULL, ERROR));
    int sent = 0;
    while (local_node_state(&cluster, node, NULL) != LOCAL_DOWN) {
        send_numbers_async(s, "drained", sent, sent + 50);
        sent += 50;
        if (sent == 1000) {
            expect(0, flotilla_sender_flush(s, TIMEOUT_MS, ERROR));
            assert_true(local_signal(&cluster, node, SIGTERM));
        }
        cli_sleep_ms(1);
    }
    expect(0, flotilla_sender_flush(s, TIMEOUT_MS, ERROR));
    assert_int_equal(describe("drained").stats.ready, sent);
    flotilla_sender_destroy(s);
    flotilla_client_destroy(c);
    restart_node(node);
}

TEST(test_stopped_node_of_the_client_counts_no_failure)
{
    enum { COUNT = 10 };
    create_queue("spared", LIST("backoff-on", "none"));
    send_numbers("spared", COUNT);
    unsigned node = describe("spared").leader % NODES + 1;
    struct flotilla_client *c = connect_to(node, NULL);
    struct flotilla_receiver *receiver = open_receiver(c, "spared", NULL);
    const struct flotilla_message *held = receive(receiver, "0");
    await(describe("spared").stats.in_flight == COUNT);
    assert_true(local_signal(&cluster, node, SIGTERM) && local_wait_down(&cluster, node, TIMEOUT_MS));
    restart_node(node);
    expect(FLOTILLA_ERR_LEASE_LOST, flotilla_ack(held, NULL, 0));
    for (int i = 0; i < COUNT; i++) {
        const struct flotilla_message *m = receive(receiver, NULL);
        assert_int_equal(m->deliveries, 2);
        assert_int_equal(m->failures, 0);
        expect(0, flotilla_ack(m, NULL, 0));
    }
    flotilla_receiver_destroy(receiver);
    flotilla_client_destroy(c);
}

static int open_cluster(void **)
{
    setenv("FLOTILLA_ELECTION_TIMEOUT", "3s", 1); /* A busy machine must cause no election. */
    if (!local_scratch(&cluster, NODES))
        return -1;
    client = connect_to(1, NULL);
    return flotilla_sender_create(&sender, client, NULL, NULL, NULL, ERROR);
}

static int close_cluster(void **)
{
    flotilla_sender_destroy(sender);
    flotilla_client_destroy(client);
    return local_destroy(&cluster) ? 0 : -1;
}

GROUP_FIXTURE(open_cluster, close_cluster);
