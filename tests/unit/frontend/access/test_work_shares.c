/* Tests the shares of queues and of work in flight, and that a reader cannot fill a storage quota. */
#include "node/base/id_map.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/frontend/common/connection.h"
#include "node/partition/internal.h"
#include "node/security/user_tag.h"
#include "node/service/data/fetch_origins.h"
#include "node/service/data/partition_query.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_router/reply.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "tests/unit/frontend/access/share_fixture.h"
#include "tests/unit/support/router_clients.h"

static struct visitor visitors[2]; /* Alice and bob. */

static void prepare_queues(enum limit_id limit, uint64_t value)
{
    allow_all(ACL_QUEUE);
    limit_override(node.cluster.nodes[0]->env, limit, value);
    visitor_init(&visitors[0], &node.cluster, 0, "alice");
    visitor_init(&visitors[1], &node.cluster, 0, "bob");
}

static bool consumers_of_a_queue_leave_room(void)
{
    enum { MOST = 4 };
    static struct test_receiver receivers[MOST + 1];
    prepare_queues(LIMIT_QUEUE_CONSUMERS, MOST);
    const struct receiver_options options = {.queue_id = visitor_declare(&visitors[1], "q", ""),
                                             .is_consumer = true};
    for (unsigned i = 0; i <= MOST; i++)
        test_receiver_open(&receivers[i], &visitors[i == MOST], options);
    bool holds = receivers[MOST].end_status == 0;
    for (unsigned i = 0; i <= MOST; i++)
        receiver_close(receivers[i].receiver, NULL, NULL);
    return holds;
}

/* Returns how many messages with different ids a new transient queue accepts. */
static unsigned store_ids(struct visitor *v, const char *queue, unsigned count)
{
    static struct test_publisher p;
    unsigned stored = 0;
    int status = 1;
    struct definition_req req = {.data = &status};
    queue_declare(&v->session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, queue,
                                              &(struct queue_setting){"dedup-window", "1h"},
                                              .setting_count = 1, .is_exclusive = true},
                  on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    test_publisher_open(&p, v, (struct publisher_options){0});
    for (unsigned i = 0; i < count; i++) {
        char id[16];
        const struct record_header header = {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID),
                                             (unsigned char *)id, (size_t)sprintf(id, "%u", i)};
        test_publish_one(&p, (struct publication){.routing_key = queue,
                                                  .record = {.headers = &header, .header_count = 1}});
        if (i % 100 == 99)
            stored += test_publisher_await(&p) == 0 ? 100 : 0;
    }
    publisher_destroy(p.publisher);
    return stored;
}

static bool ids_of_many_queues_are_limited_together(void)
{
    prepare_queues(LIMIT_IDS_IN_MEMORY, 8000);
    assert_int_equal(store_ids(&visitors[0], "a", 4000), 4000);
    return store_ids(&visitors[0], "b", 2500) < 2000 && store_ids(&visitors[1], "c", 1400) == 1400;
}

TEST(test_user_cannot_take_all_consumers_of_a_queue_or_ids)
{
    assert_shared(LIMIT_QUEUE_CONSUMERS, consumers_of_a_queue_leave_room);
    assert_shared(LIMIT_IDS_IN_MEMORY, ids_of_many_queues_are_limited_together);
}

/* ---- work that ends too soon to fill a table ----
 *
 * The test holds alice's share itself. Her next request must then meet the limit, and bob's must pass. Each
 * user owns a topic with its name. */

static struct client clients[2];
static struct test_publisher publishers[2];
static struct test_receiver consumers[2];

static const char *name_of(unsigned who)
{
    return visitors[who].session.user;
}

static const struct topic_meta *topic_of(unsigned who)
{
    return metadata_topic(view_metadata(visitors[who].session.service), name_of(who));
}

static bool is_confirmed(struct test_publisher *p)
{
    run_loop_for(node.cluster.env, SOON_MS);
    return p->completed == p->sent && p->status[p->sent - 1] == 0;
}

static bool publish(unsigned who)
{
    test_publish_to_topic(&publishers[who], name_of(who), 1);
    return is_confirmed(&publishers[who]);
}

static bool publish_transient(unsigned who)
{
    visitor_declare_exclusive(&visitors[who], who == 0 ? "a" : "b");
    test_publish(&publishers[who], who == 0 ? "a" : "b", 1);
    return is_confirmed(&publishers[who]);
}

static bool republish(unsigned who)
{
    assert_int_equal(
        client_run(&node.admin, NULL, "alterTopic",
                   "{'topic': '%s', 'settings': {'subjects': '%s', 'subjects.republish': '%s copy'}}",
                   name_of(who), name_of(who), name_of(who)),
        0);
    run_loop_for(node.cluster.env, SOON_MS);
    return publish(who);
}

/* Sends one batch with the Kafka protocol. */
static bool send_batch(unsigned who, unsigned records)
{
    struct kafka_client c;
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    struct kafka_produce_response r;
    for (unsigned i = 0; i < records; i++)
        batch_builder_add(&builder, env_wall_ms(node.cluster.env), NULL, 0, "x", 1, NULL, 0);
    batch_builder_finish_into(
        &builder, &(struct batch_options){.producer_id = -1, .producer_epoch = -1, .base_sequence = -1},
        &batch);
    access_node_connect_kafka(&node, &c, name_of(who));
    kafka_client_wait(&c, kafka_client_send_batch(&c, 8, name_of(who), &batch, -1), KAFKA_API_PRODUCE, 8, &r);
    bool is_stored = r.responses.items[0].partition_responses.items[0].error_code == KAFKA_ERR_NONE;
    kafka_client_close(&c);
    batch_builder_close(&builder);
    bytes_close(&batch);
    return is_stored;
}

static bool publish_behind_gaps(unsigned who)
{
    enum { RECORDS = 33000 }; /* A smaller set of gaps has no share. */
    assert_int_equal(client_run(&node.admin, NULL, "alterTopic",
                                "{'topic': '%s', 'settings': {'retention.messages': '99999'}}", name_of(who)),
                     0);
    assert_true(send_batch(who, RECORDS));
    struct partition *p =
        broker_partition(node.cluster.nodes[0]->broker, topic_of(who)->partitions[0].raft_group_id);
    for (int64_t offset = 1; offset < RECORDS; offset += 2)
        assert_int_equal(partition_remove(p, offset, offset + 1), 0);
    run_loop_for(node.cluster.env, SOON_MS);
    return publish(who);
}

static void on_committed(void *data, int status, const char *message)
{
    (void)message;
    *(int *)data = status;
}

static bool commit(unsigned who)
{
    int status = 1;
    struct queue_transaction *t = queue_transaction_create(
        &visitors[who].session,
        &(struct queue_transaction_options){VHOST_DEFAULT, &status, .committed = on_committed});
    for (unsigned i = 0; i < 2; i++) {
        visitor_declare(&visitors[1], i == 0 ? "a" : "b", "");
        assert_int_equal(
            queue_transaction_send(t, &(struct publication){"", .routing_key = i == 0 ? "a" : "b"}), 0);
    }
    queue_transaction_commit(t);
    run_loop_for(node.cluster.env, SOON_MS);
    queue_transaction_destroy(t);
    return status == 0;
}

static bool commit_offset(unsigned who)
{
    struct kafka_client c;
    access_node_connect_kafka(&node, &c, name_of(who));
    bool is_stored = commit_in_transaction(&c, who);
    kafka_client_close(&c);
    return is_stored;
}

static bool fetch(unsigned who)
{
    struct partition_id id = {0};
    memcpy(id.topic, topic_of(who)->id, TOPIC_ID_SIZE);
    fetch_origins_note_fetch(&visitors[who].session, &id, 0);
    fetch_origins_remove(&visitors[who].session);
    return true;
}

static void on_queried(struct partition_query *query, int status)
{
    *(struct call_outcome *)query->data = (struct call_outcome){true, status};
}

static bool query(unsigned who)
{
    struct call_outcome outcome = {0};
    struct partition_query q = {.data = &outcome, .topic = name_of(who)};
    partition_query_describe(&visitors[who].session, &q, on_queried);
    return await_call(&node.cluster, &outcome) == 0;
}

static bool trace(unsigned who)
{
    return client_run(&clients[who], NULL, "getTrace", "{'id': 'x'}") == 0;
}

static bool define(unsigned who)
{
    return client_run(&clients[who], NULL, "putExchange", "{'exchange': 'e%u', 'type': 'direct'}", who) == 0;
}

/* These two conditions shrink a connection's buffers, reads and waits. */
static bool is_unrestricted(unsigned who)
{
    LIST_FOR_EACH (link, &node.cluster.nodes[0]->server.connections) {
        const struct connection *c = LIST_ITEM(link, struct connection, node);
        if (strcmp(c->session.user, name_of(who)) == 0 && (connection_is_busy(c) || connection_is_full(c)))
            return false;
    }
    return true;
}

static void on_reply(void *count, const struct record *record)
{
    (void)record;
    ++*(unsigned *)count;
}

static bool replies_leave_room(void)
{
    unsigned counts[2] = {0};
    struct reply_address *addresses[2];
    prepare_queues(LIMIT_REPLY_BYTES, 1024);
    for (unsigned who = 0; who < 2; who++) {
        addresses[who] = reply_address_open(&visitors[who].session, on_reply, &counts[who]);
        for (unsigned i = 0; i < 50; i++)
            replies_send(visitors[who].session.service->queue_router, name_of(who),
                         reply_address_name(addresses[who]), &(struct record){0});
    }
    run_loop_for(node.cluster.env, SOON_MS);
    reply_address_close(addresses[0]);
    reply_address_close(addresses[1]);
    return counts[1] > 0;
}

/* Gives a new queue a chart and an alert. */
static bool make_dead_letter(unsigned who)
{
    uint64_t id = visitor_declare(&visitors[who], name_of(who), "");
    test_consume(&consumers[who], &visitors[who], id, 1);
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    test_publish(&publishers[who], name_of(who), 1);
    test_receiver_expect(&consumers[who], 1);
    test_settle(&consumers[who], 1, OUTCOME_DEAD);
    test_receiver_close(&consumers[who]);
    run_loop_for(node.cluster.env, 20 * SOON_MS);
    return limit_used(node.cluster.nodes[0]->env, LIMIT_OBJECT_ALERTS) > 0;
}

static const struct work {
    enum limit_id limit;
    bool (*run)(unsigned who); /* Returns true on success. */
    bool is_by_tag;
} * work;

/* Returns the `table` under which fair_table_open finds the limit's pool, or NULL if it has none yet. */
static const void *only_pool(enum limit_id limit)
{
    size_t cursor = 0;
    const struct fair_pool *pool = id_map_next(limit_pools(node.cluster.nodes[0]->env, limit), &cursor);
    return pool != NULL && pool->table != NULL ? pool->table : pool;
}

static bool held_share_stops_only_its_user(void)
{
    struct env *env = node.cluster.nodes[0]->env;
    struct fair_hold share = {0};
    char tag[USER_TAG_TEXT_SIZE];
    create_shared_topic();
    prepare_queues(work->limit, 0);
    for (unsigned who = 0; who < 2; who++) {
        access_node_connect(&node, &clients[who], name_of(who));
        test_publisher_open(&publishers[who], &visitors[who], (struct publisher_options){0});
    }
    const void *pool = only_pool(work->limit);
    fair_table_open(&share, env, work->limit, pool,
                    work->is_by_tag ? user_tag_format(user_tag("alice"), tag) : "alice");
    bool holds = true;
    for (unsigned who = 2; who-- > 0;) {
        assert_int_equal(
            client_run(&clients[who], NULL, "createTopic", "{'name': '%s', 'partitions': 1}", name_of(who)),
            0);
        run_loop_for(node.cluster.env, SOON_MS);
        fair_hold_set(&share,
                      limit_value(env, work->limit) / 4 * 3 + (limit_value(env, work->limit) > 1024 ? 4 : 0));
        uint64_t hits = *limit_hits(env, work->limit);
        hits += work->limit == LIMIT_COMMIT_BYTES; /* Every commit passes the queue of waiters. */
        bool passes = work->run(who) && *limit_hits(env, work->limit) == hits;
        holds &= passes == (who == 1);
        fair_hold_set(&share, 0);
    }
    fair_hold_close(&share);
    for (unsigned who = 0; who < 2; who++) {
        publisher_destroy(publishers[who].publisher);
        client_close(&clients[who]);
    }
    return holds;
}

LONG_TEST(test_user_at_its_share_of_work_stops_alone)
{
    static const struct work cases[] = {
        {LIMIT_PRODUCE_BYTES, publish, false},
        {LIMIT_TRANSIENT_BYTES, publish_transient, false},
        {LIMIT_REPUBLISH_BYTES, republish, false},
        {LIMIT_REMOVED_RUNS, publish_behind_gaps, false},
        {LIMIT_QUEUE_COMMITS, commit, false},
        {LIMIT_COMMIT_BYTES, commit, false},
        {LIMIT_VERIFICATIONS, commit_offset, false},
        {LIMIT_FETCH_ORIGINS, fetch, false},
        {LIMIT_QUERY_EXECUTIONS, query, false},
        {LIMIT_TRACE_SEARCHES, trace, false},
        {LIMIT_DEFINITION_BYTES, define, false},
        {LIMIT_REQUEST_BYTES, is_unrestricted, false},
        {LIMIT_OUTPUT_BYTES, is_unrestricted, false},
        {LIMIT_OBJECT_ALERTS, make_dead_letter, true},
        {LIMIT_REPORTED_CONDITIONS, make_dead_letter, true},
        {LIMIT_HISTORY_REPORT_BYTES, make_dead_letter, true},
    };
    for (work = cases; work < cases + sizeof(cases) / sizeof(cases[0]); work++)
        assert_shared(work->limit, held_share_stops_only_its_user);
    assert_shared(LIMIT_REPLY_BYTES, replies_leave_room);
}

static enum limit_id range_limit;

/* The ranges of a user's other queues restrict only that user's queue to the assured messages. */
static bool ranges_count_for_their_owner(void)
{
    enum { MESSAGES = 1100 };
    struct env *env = node.cluster.nodes[0]->env;
    struct fair_hold others = {0};
    create_shared_topic();
    prepare_queues(range_limit, 0);
    const uint64_t ids[] = {visitor_declare(&visitors[0], "a", "topic=t"),
                            visitor_declare(&visitors[1], "b", "topic=t")};
    fair_table_open(&others, env, range_limit, only_pool(range_limit), "alice");
    fair_hold_set(&others, 8 * limit_value(env, range_limit));
    test_publisher_open(&publishers[1], &visitors[1], (struct publisher_options){0});
    test_publish_to_topic(&publishers[1], "t", MESSAGES);
    for (unsigned who = 0; who < 2; who++)
        test_consume(&consumers[who], &visitors[who], ids[who], MESSAGES);
    run_loop_for(node.cluster.env, SOON_MS);
    bool holds = consumers[0].count < MESSAGES && consumers[1].count == MESSAGES;
    for (unsigned who = 0; who < 2; who++)
        test_receiver_close(&consumers[who]);
    publisher_destroy(publishers[1].publisher);
    fair_pools_report_users(env, range_limit);
    fair_hold_close(&others);
    return holds;
}

TEST(test_user_with_many_ranges_stops_alone)
{
    range_limit = LIMIT_OPEN_RANGES;
    assert_shared(LIMIT_OPEN_RANGES, ranges_count_for_their_owner);
    range_limit = LIMIT_PARTITION_RANGES;
    assert_shared(LIMIT_PARTITION_RANGES, ranges_count_for_their_owner);
}

/* ---- storage quotas ---- */

static void check_retention_often(struct node_config *config)
{
    config->retention_check_ms = 100;
}

TEST(test_hold_yields_to_a_later_quota_unless_its_user_may_write)
{
    enum { BATCHES = 60, RECORDS = 1000 };
    for (unsigned may_write = 0; may_write < 2; may_write++) {
        access_node_open(&node, seed, check_retention_often);
        prepare_queues(LIMIT_QUEUES, 0);
        access_node_add_rule(&node, alice_may(may_write ? ACL_ALL : ACL_READ, ACL_TOPIC, "bob"));
        access_node_add_rule(
            &node, (struct acl){ACL_TOPIC, ACL_LITERAL, "bob", "User:bob", ACL_WILDCARD, ACL_ALL, ACL_ALLOW});
        assert_int_equal(client_run(&node.admin, NULL, "createTopic",
                                    "{'name': 'bob', 'partitions': 1, 'settings': {'retention.ms': '1000', "
                                    "'segment.ms': '1000'}}"),
                         0);
        uint64_t id = visitor_declare(&visitors[0], "early", "topic=bob");
        assert_int_equal(client_run(&node.admin, NULL, "alterQuota",
                                    "{'user': '%s', 'storage_bytes': 400000}", LOCAL_NODES_ADMIN),
                         0);
        visitor_declare(&visitors[0], "late", "topic=bob");
        unsigned stored = 0;
        while (stored < BATCHES && send_batch(1, RECORDS)) {
            run_loop_for(node.cluster.env, SOON_MS);
            if (++stored == BATCHES / 2)
                assert_int_equal(visitor_describe(&visitors[0], id).lost, 0);
        }
        const struct queue_stats stats = visitor_describe(&visitors[0], id);
        assert_int_equal(stored < BATCHES, may_write);
        assert_int_equal(stats.lost == 0, may_write);
        assert_int_equal(stats.lost + stats.ready, stored * RECORDS);
        access_node_close(&node);
    }
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
