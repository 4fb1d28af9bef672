/* Tests storage quotas on three simulated nodes. The clients are anonymous, and the default user has the
 * quota. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/service/access/access_admin.h"
#include "node/service/storage_quota.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, BODY_BYTES = 4096, FITTING = 200, LIMIT_BYTES = FITTING * BODY_BYTES * NODES };

static struct router_fixture fixture, *const f = &fixture;
static struct local_nodes *const cluster = &fixture.cluster;
static unsigned opened_publishers;

static void on_done(struct admin_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static int set_up(void **state)
{
    struct call_outcome outcome = {0};
    struct admin_req req = {.data = &outcome};
    opened_publishers = 0;
    router_fixture_open(*state = f, unit_seed(), false);
    admin_alter_quota(&f->at[0].session, &req, &(struct quota_entity){.user_scope = QUOTA_DEFAULT},
                      &(struct quota_change){.changes_storage = true, .storage_bytes = LIMIT_BYTES}, on_done);
    return await_call(cluster, &outcome);
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static struct test_publisher *open_publisher(unsigned index)
{
    struct test_publisher *p = &f->publishers[opened_publishers++];
    test_publisher_open(p, &f->at[index], (struct publisher_options){0});
    p->padding = BODY_BYTES;
    return p;
}

static int64_t used_bytes(unsigned index)
{
    return storage_quota_used_bytes(&cluster->nodes[index]->service, SESSION_ANONYMOUS);
}

/* Publishes three times the quota through all nodes at once. Returns the number of confirmed messages, after
 * checking that the queue has exactly those, and that all others were rejected. */
static unsigned flood(const char *queue, uint64_t queue_id)
{
    struct test_publisher *publishers[NODES];
    unsigned confirmed = 0;
    for (unsigned i = 0; i < NODES; i++)
        publishers[i] = open_publisher(i);
    for (unsigned sent = 0; sent < FITTING; sent++) {
        for (unsigned i = 0; i < NODES; i++)
            test_publish(publishers[i], queue, 1);
        for (unsigned i = 0; i < NODES; i++) {
            int status = test_publisher_await(publishers[i]);
            assert_true(status == 0 || status == ERR_STORAGE_QUOTA_EXCEEDED);
            confirmed += status == 0;
        }
    }
    assert_int_equal(visitor_describe(&f->at[0], queue_id).ready, confirmed);
    return confirmed;
}

static bool is_near_quota(unsigned confirmed)
{
    return confirmed > FITTING * 8 / 10 && confirmed < FITTING * 12 / 10;
}

TEST(test_quota_holds_across_leaders_and_consuming_frees_it)
{
    uint64_t id = visitor_declare(&f->at[0], "q", "partitions=6");
    unsigned confirmed = flood("q", id);
    assert_true(is_near_quota(confirmed));
    test_consume(&f->receivers[0], &f->at[1], id, 6 * FITTING);
    AWAIT(f->receivers[0].count == confirmed);
    test_settle(&f->receivers[0], confirmed, OUTCOME_DONE);
    test_receiver_close(&f->receivers[0]);
    AWAIT(used_bytes(0) + used_bytes(1) + used_bytes(2) == 0);
    assert_true(is_near_quota(flood("other", visitor_declare(&f->at[0], "other", "partitions=3"))));
}

TEST(test_checker_detects_ignored_quota)
{
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->sabotage = SABOTAGE_STORAGE_QUOTA_IGNORED;
    assert_false(is_near_quota(flood("q", visitor_declare(&f->at[0], "q", "partitions=6"))));
}

TEST(test_usage_survives_elections_and_restarts)
{
    visitor_declare(&f->at[0], "empty", "partitions=3");
    flood("q", visitor_declare(&f->at[0], "q", "partitions=3"));
    router_fixture_run(f, 1000);
    int64_t before = used_bytes(0);
    local_nodes_kill_node(cluster, 2);
    for (unsigned ms = 0; ms < 6000; ms += 20) {
        if (ms == 2000) {
            sim_host_restart(cluster->hosts[2]);
            local_nodes_start_node(cluster, 2);
        }
        router_fixture_run(f, 20);
        assert_in_range(used_bytes(0), before, before + LIMIT_BYTES / 100);
    }
    AWAIT(used_bytes(2) == used_bytes(0));
    /* The fixture must not close the publisher of the killed process. */
    f->publishers[2] = (struct test_publisher){0};
}

static void change(const char *operation, const char *arguments)
{
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, operation, "%s", arguments), 0);
    client_close(&c);
    router_fixture_run(f, 2000);
}

static void assert_usage_of_bob(bool has_messages)
{
    for (unsigned i = 0; i < NODES; i++) {
        const int64_t bytes = storage_quota_used_bytes(&cluster->nodes[i]->service, "bob");
        assert_in_range(bytes, has_messages ? NODES * BODY_BYTES : 0, has_messages ? LIMIT_BYTES : 0);
    }
}

TEST(test_usage_follows_owners_quotas_and_deletions)
{
    visitor_declare(&f->at[0], "q", "");
    struct test_publisher *p = open_publisher(0);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), 0);
    change("assignOwner", "{'queue': 'q', 'user': 'bob'}");
    assert_usage_of_bob(true);
    assert_int_equal(used_bytes(1), 0);
    change("alterQuota", "{'user': 'carol', 'storage_bytes': 1}");
    change("alterQuota", "{'default_user': true, 'storage_bytes': 0}");
    assert_usage_of_bob(false);
    change("alterQuota", "{'user': 'bob', 'storage_bytes': 1000000}");
    assert_usage_of_bob(true);
    change("deleteQueue", "{'queue': 'q'}");
    assert_usage_of_bob(false);
}

TEST(test_dead_letters_move_at_the_limit_and_count_for_the_same_owner)
{
    const struct queue_meta *dead;
    uint64_t id = visitor_declare(&f->at[0], "q", "");
    unsigned confirmed = flood("q", id);
    test_consume(&f->receivers[0], &f->at[1], id, FITTING);
    AWAIT(f->receivers[0].count == confirmed);
    test_settle(&f->receivers[0], confirmed, OUTCOME_DEAD);
    AWAIT((dead = metadata_queue(cluster_metadata(cluster->nodes[0]->cluster), VHOST_DEFAULT, "q.dead")) !=
          NULL);
    uint64_t dead_id = dead->id;
    AWAIT(visitor_describe(&f->at[0], dead_id).ready == confirmed);
    router_fixture_run(f, 10000);
    assert_in_range(used_bytes(2), LIMIT_BYTES * 9 / 10, LIMIT_BYTES * 12 / 10);
}

TEST(test_transient_queue_counts_once_it_spills)
{
    local_nodes_stop_node(cluster, 0, true);
    cluster->configs[0].queue_transient_bytes = LIMIT_BYTES;
    local_nodes_start_node(cluster, 0);
    visitor_init(&f->at[0], cluster, 0, NULL);
    visitor_declare_exclusive(&f->at[0], "q");
    struct test_publisher *p = open_publisher(0);
    do
        test_publish(p, "q", 1);
    while (test_publisher_await(p) == 0 && p->sent < RECORDED_MAX);
    assert_int_equal(p->status[p->sent - 1], ERR_STORAGE_QUOTA_EXCEEDED);
    assert_in_range(p->sent * BODY_BYTES, LIMIT_BYTES, 2 * LIMIT_BYTES);
}

/* An exchange copies each dead letter into several queues. */
TEST(test_copied_dead_letters_wait_at_their_ceiling_and_none_is_lost)
{
    enum { QUEUES = 6 };
    uint64_t copies[QUEUES];
    for (unsigned i = 0; i < QUEUES; i++) {
        char name[16];
        snprintf(name, sizeof name, "copy%u", i);
        copies[i] = visitor_declare(&f->at[0], name, "");
        visitor_bind(&f->at[0], "amq.fanout", name, "");
    }
    uint64_t id = visitor_declare(&f->at[0], "q", "dead-letter-exchange=amq.fanout");
    unsigned confirmed = flood("q", id);
    test_consume(&f->receivers[0], &f->at[1], id, FITTING);
    AWAIT(f->receivers[0].count == confirmed);
    for (unsigned i = 0; i < confirmed; i++) {
        test_settle(&f->receivers[0], 1, OUTCOME_DEAD);
        router_fixture_run(f, 20);
    }
    router_fixture_run(f, 3000);
    assert_in_range(used_bytes(0), LIMIT_BYTES, 4 * LIMIT_BYTES);

    for (unsigned i = 0; i < QUEUES; i++) {
        struct test_receiver *r = &f->receivers[1];
        test_consume(r, &f->at[2], copies[i], FITTING);
        while (r->count < confirmed || r->settled < r->count) {
            AWAIT(r->count > r->settled);
            test_settle(r, r->count - r->settled, OUTCOME_DONE);
        }
        test_receiver_expect(r, confirmed);
        test_receiver_close(r);
    }
}

TEST(test_copies_of_one_dead_letter_for_empty_queues_stay_near_the_ceiling)
{
    enum { QUEUES = 24 };
    uint64_t copies[QUEUES];
    for (unsigned i = 0; i < QUEUES; i++) {
        char name[16];
        snprintf(name, sizeof name, "copy%u", i);
        copies[i] = visitor_declare(&f->at[0], name, "");
        visitor_bind(&f->at[0], "amq.fanout", name, "");
    }
    visitor_declare(&f->at[0], "q", "ttl=1ms dead-letter-exchange=amq.fanout");
    struct test_publisher *p = open_publisher(0);
    p->padding = LIMIT_BYTES / NODES / 2;
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), 0);
    router_fixture_run(f, 3000);
    /* Each node may take a copy while it does not know of the others', and one empty queue takes another. */
    assert_in_range(used_bytes(0), 2 * LIMIT_BYTES, 3 * LIMIT_BYTES + (NODES + 1) * LIMIT_BYTES / 2);

    for (unsigned received = 0, round = 0; received < QUEUES; round++) {
        const unsigned i = round % QUEUES;
        assert_true(round < 100 * QUEUES);
        router_fixture_run(f, 20);
        if (visitor_describe(&f->at[0], copies[i]).ready == 0)
            continue;
        test_consume(&f->receivers[0], &f->at[0], copies[i], 1);
        test_receiver_expect(&f->receivers[0], 1);
        test_settle(&f->receivers[0], 1, OUTCOME_DONE);
        test_receiver_close(&f->receivers[0]);
        received++;
    }
}

TEST(test_subscriber_keeps_or_counts_the_dead_letters_that_it_declines)
{
    uint64_t small = visitor_declare(&f->at[0], "small", "max-message-bytes=1024 dead-letter=drop"),
             kept = visitor_declare(&f->at[0], "keeping.dead", ""),
             other = visitor_declare(&f->at[0], "other", "");
    visitor_declare(&f->at[0], "keeping", "max-message-bytes=1024");
    visitor_bind(&f->at[0], "amq.fanout", "keeping", "");
    visitor_bind(&f->at[0], "amq.fanout", "small", "");
    visitor_bind(&f->at[0], "amq.fanout", "other", "");
    visitor_declare(&f->at[0], "q", "ttl=1ms dead-letter-exchange=amq.fanout");
    test_publish(open_publisher(0), "q", 20);
    AWAIT(visitor_describe(&f->at[0], other).ready == 20);
    router_fixture_run(f, 500);
    assert_int_equal(visitor_describe(&f->at[0], small).removed[QUEUE_RULE_DECLINED], 20);
    assert_int_equal(visitor_describe(&f->at[0], kept).ready, 20);
}

TEST(test_restarted_node_learns_size_of_log_without_leader)
{
    uint64_t id = visitor_declare(&f->at[0], "q", "replicas=1");
    unsigned lost = visitor_find_leader(&f->at[0], id), restarted = (lost + 1) % NODES;
    flood("q", id);
    router_fixture_run(f, 1000);
    int64_t before = used_bytes(restarted);
    assert_true(before > LIMIT_BYTES / 2);
    local_nodes_kill_node(cluster, lost);
    local_nodes_kill_node(cluster, restarted);
    f->publishers[lost] = f->publishers[restarted] = (struct test_publisher){0};
    sim_host_restart(cluster->hosts[restarted]);
    local_nodes_start_node(cluster, restarted);
    AWAIT(used_bytes(restarted) == before);
}

static void publish_with_id(struct test_publisher *p, const char *id)
{
    struct record_header h = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const void *)id, strlen(id)};
    test_publish_one(p,
                     (struct publication){.routing_key = "q", .record = {.headers = &h, .header_count = 1}});
}

TEST(test_duplicate_is_confirmed_at_the_limit)
{
    uint64_t id = visitor_declare(&f->at[0], "q", "dedup-window=1h");
    struct test_publisher *p = open_publisher(0);
    publish_with_id(p, "stored");
    do
        test_publish(p, "q", 1);
    while (test_publisher_await(p) == 0);
    unsigned first = p->sent;
    publish_with_id(p, "stored");
    assert_int_equal(test_publisher_await(p), 0);

    /* These share a batch. The repetition of a rejected message must not be confirmed. */
    publish_with_id(p, "new");
    publish_with_id(p, "stored");
    publish_with_id(p, "new");
    assert_int_equal(test_publisher_await(p), ERR_STORAGE_QUOTA_EXCEEDED);
    assert_int_equal(p->status[first + 1], ERR_STORAGE_QUOTA_EXCEEDED);
    assert_int_equal(p->status[first + 2], 0);
    assert_true(p->is_duplicate[first] && p->is_duplicate[first + 2]);
    assert_int_equal(visitor_describe(&f->at[0], id).ready, first - 1);
}
