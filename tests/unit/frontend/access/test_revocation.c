/* Tests that a change of the ACLs reaches the streams and waiting requests that are already open.
 *
 * Lesson: brokers that check a right only when a consumer subscribes keep delivering after it is revoked. */
#include "node/app/node_internal.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/message_text.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { SETTLE_MS = 500, SOON_MS = 1000, ARENA_BYTES = 1 << 20 };

static struct access_node node;
static struct client alice;
static struct kafka_client kafka; /* Also logged in as alice. */
static struct arena arena;
static uint8_t orders[16], secret[16];
static const struct text_variable variables[] = {{"$ORDERS", orders, sizeof(orders)}, {NULL, NULL, 0}};

static uint64_t send_native(struct client *c, uint16_t type, const ProtobufCMessageDescriptor *descriptor,
                            const char *text)
{
    return client_send(c, type, native_message_from_text(&arena, descriptor, text, variables), NULL, 0);
}

static int32_t send_kafka(struct kafka_client *c, int16_t key, int16_t version, const char *text)
{
    return kafka_client_send(c, key, version, kafka_request_from_text(&arena, key, version, text, variables));
}

/* Unpacks the frame into the arena, frees it, and stores the size of its payload. */
static void *take(struct received *r, const ProtobufCMessageDescriptor *descriptor, size_t *payload_size)
{
    void *message =
        protobuf_c_message_unpack(descriptor, arena_allocator(&arena), r->head.header_length, r->header);
    assert_non_null(message);
    if (payload_size != NULL)
        *payload_size = r->payload.size;
    received_free(r);
    return message;
}

static int wait_status(struct client *c, uint64_t correlation)
{
    const Flotilla__PingResponse *m =
        take(client_wait(c, correlation), &flotilla__ping_response__descriptor, NULL);
    return m->status->error;
}

static void settle(void)
{
    sim_run_for(node.cluster.sim, SETTLE_MS * NS_PER_MS);
}

static void revoke_rule(struct acl rule)
{
    access_node_delete_rules(&node, &rule);
}

static void restart_node(void)
{
    client_close(&node.admin);
    local_nodes_stop_node(&node.cluster, 0, true);
    local_nodes_start_node(&node.cluster, 0);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    settle();
}

static void append_record(void)
{
    assert_int_equal(produce(&node.admin, orders, 0, "r", 1, -1, NULL), 0);
}

/* Revokes the right and returns the time after which a waiting request must not be pending any more. */
static uint64_t revoke_with_deadline(struct acl rule)
{
    revoke_rule(rule);
    return sim_now_ns(node.cluster.sim) + SOON_MS * NS_PER_MS;
}

/* ---- subscriptions ---- */

static void subscribe(void)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    assert_int_equal(
        wait_status(&alice, send_native(&alice, FRAME_SUBSCRIBE, &flotilla__subscribe_request__descriptor,
                                        "subscription=1 topic_id=$ORDERS credit_bytes=100000")),
        0);
}

static void expect_push(int error)
{
    size_t size;
    const Flotilla__Push *push =
        take(client_wait_type(&alice, FRAME_PUSH), &flotilla__push__descriptor, &size);
    assert_int_equal(push->status->error, error);
    assert_int_equal(size > 0, error == 0);
}

static void expect_no_further_push(void)
{
    append_record();
    settle();
    client_ping(&alice);
    assert_true(list_empty(&alice.received));
}

TEST(test_idle_subscription_ends_when_its_rule_is_deleted)
{
    subscribe();
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    expect_push(ERR_TOPIC_DENIED);
    expect_no_further_push();
}

TEST(test_subscription_ends_when_a_deny_rule_is_added)
{
    subscribe();
    access_node_add_rule(&node,
                         (struct acl){ACL_TOPIC, ACL_PREFIXED, "ord", "User:*", "*", ACL_ALL, ACL_DENY});
    expect_push(ERR_TOPIC_DENIED);
    expect_no_further_push();
}

TEST(test_subscription_continues_after_an_unrelated_change)
{
    subscribe();
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "secret"));
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "secret"));
    append_record();
    expect_push(0);
}

/* The observers are notified after the change is applied, and a record may be appended in between. */
TEST(test_streams_deliver_no_record_before_they_are_notified)
{
    struct list *observers = &node.cluster.nodes[0]->service.sessions.access_observers, held;
    size_t size;
    subscribe();
    uint64_t fetch = send_native(&alice, FRAME_FETCH, &flotilla__fetch_request__descriptor,
                                 "topic_id=$ORDERS max_bytes=1000 min_bytes=1 max_wait_ms=15000");
    settle();
    list_move(observers, &held);
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    settle();
    assert_true(list_empty(&alice.received));
    append_record();
    expect_push(ERR_TOPIC_DENIED);
    const Flotilla__FetchResponse *m =
        take(client_wait(&alice, fetch), &flotilla__fetch_response__descriptor, &size);
    assert_int_equal(m->status->error, ERR_TOPIC_DENIED);
    assert_int_equal(size, 0);
    while (!list_empty(&held)) {
        struct list *observer = list_first(&held);
        list_remove(observer);
        list_push(observers, observer);
    }
}

/* ---- long polling ---- */

TEST(test_waiting_fetches_end_when_the_right_is_revoked)
{
    struct kafka_fetch_response response;
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    uint64_t native = send_native(&alice, FRAME_FETCH, &flotilla__fetch_request__descriptor,
                                  "topic_id=$ORDERS max_bytes=1000 min_bytes=1 max_wait_ms=15000");
    int32_t correlation =
        send_kafka(&kafka, KAFKA_API_FETCH, 12,
                   "max_wait_ms=15000 min_bytes=1 topics.topic=orders topics.partitions.partition=0");
    settle();
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_fetch_waits_total"), 2);

    uint64_t deadline_ns = revoke_with_deadline(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    assert_int_equal(wait_status(&alice, native), ERR_TOPIC_DENIED);
    kafka_client_wait(&kafka, correlation, KAFKA_API_FETCH, 12, &response);
    assert_true(sim_now_ns(node.cluster.sim) < deadline_ns);
    const struct kafka_fetch_response_partition *p = response.responses.items[0].partitions.items;
    assert_int_equal(p->error_code, KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    assert_int_equal(p->high_watermark, -1);
}

TEST(test_fetch_drops_a_read_that_completes_after_the_revocation)
{
    size_t size;
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    append_record();
    /* This evicts the first record from the tail cache. */
    assert_int_equal(produce(&node.admin, orders, 0, "r", 10000, -1, NULL), 0);
    sim_disk_read_latency(node.cluster.hosts[0], 3 * NS_PER_S);
    uint64_t fetch = send_native(&alice, FRAME_FETCH, &flotilla__fetch_request__descriptor,
                                 "topic_id=$ORDERS max_bytes=1");
    settle();
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    assert_true(list_empty(&alice.received));
    const Flotilla__FetchResponse *m =
        take(client_wait(&alice, fetch), &flotilla__fetch_response__descriptor, &size);
    assert_int_equal(m->status->error, ERR_TOPIC_DENIED);
    assert_int_equal(size, 0);
    sim_disk_read_latency(node.cluster.hosts[0], 0);
}

/* ---- delayed requests ---- */

static uint64_t orders_raft_group(void)
{
    const struct metadata *metadata = view_metadata(&node.cluster.nodes[0]->service);
    return metadata_topic(metadata, "orders")->partitions[0].raft_group_id;
}

static void keep_waiting(struct waiter *blocker)
{
    wait_queue_add(&node.cluster.nodes[0]->service.waits, blocker, orders_raft_group());
}

TEST(test_delayed_produce_is_checked_again_when_it_resumes)
{
    struct waiter blocker;
    struct bytes batch;
    struct kafka_produce_response response;
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_TOPIC, "orders"));
    waiter_init(&node.cluster.nodes[0]->service.waits, &blocker, true, keep_waiting);
    keep_waiting(&blocker);
    bytes_init(&batch);
    make_batch(&batch, "r", 1, 0);
    int32_t correlation = kafka_client_send_batch(&kafka, 9, "orders", &batch, -1);
    bytes_close(&batch);
    settle();
    assert_int_equal(kafka.input.size, 0);

    revoke_rule(alice_may(ACL_WRITE, ACL_TOPIC, "orders"));
    wait_queue_remove(&blocker);
    kafka_client_wait(&kafka, correlation, KAFKA_API_PRODUCE, 9, &response);
    assert_int_equal(kafka_response_first_error(KAFKA_API_PRODUCE, &response),
                     KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    assert_int_equal(read_back(&node.admin, orders, 0, 0, "r"), 0);
}

/* ---- native groups ---- */

static void join(struct client *c, const char *text)
{
    assert_int_equal(
        wait_status(c, send_native(c, FRAME_JOIN_GROUP, &flotilla__join_group_request__descriptor, text)), 0);
}

static const Flotilla__GroupAssignment *next_assignment(struct client *c)
{
    return take(client_wait_type(c, FRAME_GROUP_ASSIGNMENT), &flotilla__group_assignment__descriptor, NULL);
}

static void expect_only_topic(Flotilla__GroupPartitions *const *assigned, size_t count, const uint8_t *id)
{
    assert_int_equal(count, 1);
    assert_memory_equal(assigned[0]->topic_id.data, id, sizeof(orders));
}

static void expect_assignment(struct client *c, const uint8_t *id)
{
    const Flotilla__GroupAssignment *m = next_assignment(c);
    assert_int_equal(m->status->error, 0);
    expect_only_topic(m->assigned, m->n_assigned, id);
}

/* Returns the members of the group, which are valid until the next call. */
static const json_t *members_seen_by(struct client *c)
{
    static json_t *group;
    json_decref(group);
    assert_int_equal(client_run(c, &group, "getGroup", "{'group': 'g'}"), 0);
    return json_object_get(group, "members");
}

static size_t count_of(const json_t *member, const char *list)
{
    assert_true(json_is_array(json_object_get(member, list)));
    return json_array_size(json_object_get(member, list));
}

static void allow_consuming(void)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_GROUP, "g"));
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
}

TEST(test_member_is_removed_when_it_loses_the_group)
{
    allow_consuming();
    join(&alice, "group=g member_id=a topics=orders");
    expect_assignment(&alice, orders);
    uint64_t deadline_ns = revoke_with_deadline(alice_may(ACL_READ, ACL_GROUP, "g"));
    const Flotilla__GroupAssignment *m = next_assignment(&alice);
    assert_true(sim_now_ns(node.cluster.sim) < deadline_ns);
    assert_int_equal(m->status->error, ERR_GROUP_DENIED);
    assert_int_equal(m->n_assigned, 0);
    assert_int_equal(json_array_size(members_seen_by(&node.admin)), 0);
}

TEST(test_pattern_follows_the_topics_that_the_member_may_describe)
{
    allow_consuming();
    join(&alice, "group=g member_id=a pattern=*");
    expect_assignment(&alice, orders);
    access_node_add_rule(&node, alice_may(ACL_DESCRIBE, ACL_TOPIC, "secret"));
    assert_int_equal(next_assignment(&alice)->n_assigned, 2);
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    expect_assignment(&alice, secret);
}

TEST(test_members_with_one_pattern_and_different_rights_get_different_topics)
{
    allow_consuming();
    join(&node.admin, "group=g member_id=first pattern=sec*");
    join(&alice, "group=g member_id=second pattern=sec*");
    settle();
    const json_t *members = members_seen_by(&node.admin), *m;
    assert_int_equal(json_array_size(members), 2);
    for (size_t i = 0; (m = json_array_get(members, i)) != NULL; i++)
        assert_int_equal(count_of(m, "target"),
                         strcmp(json_string_value(json_object_get(m, "id")), "first") == 0);
}

TEST(test_member_id_of_another_user_grants_none_of_its_topics)
{
    allow_consuming();
    join(&node.admin, "group=g member_id=m topics=secret");
    expect_assignment(&node.admin, secret);
    const json_t *m = json_array_get(members_seen_by(&alice), 0);
    assert_int_equal(count_of(m, "topics") + count_of(m, "assigned") + count_of(m, "target"), 0);

    join(&alice, "group=g member_id=m pattern=*");
    expect_assignment(&alice, orders);
}

TEST(test_new_coordinator_limits_a_member_that_has_not_reconnected)
{
    allow_consuming();
    join(&alice, "group=g member_id=a instance_id=static pattern=* session_timeout_ms=600000");
    expect_assignment(&alice, orders);
    restart_node();
    const json_t *members = members_seen_by(&node.admin);
    const char *topic;
    assert_int_equal(json_unpack((json_t *)(uintptr_t)members, "[{s[{ss}!]}!]", "target", "topic", &topic),
                     0);
    assert_string_equal(topic, "orders");
}

/* ---- classic groups ---- */

TEST(test_waiting_join_ends_when_the_right_is_revoked)
{
    struct kafka_join_group_response response;
    allow_consuming();
    int32_t correlation = send_kafka(&kafka, KAFKA_API_JOIN_GROUP, 3,
                                     "group_id=g session_timeout_ms=60000 rebalance_timeout_ms=60000 "
                                     "protocol_type=consumer protocols.name=range");
    settle();
    assert_int_equal(kafka.input.size, 0);
    uint64_t deadline_ns = revoke_with_deadline(alice_may(ACL_READ, ACL_GROUP, "g"));
    kafka_client_wait(&kafka, correlation, KAFKA_API_JOIN_GROUP, 3, &response);
    assert_true(sim_now_ns(node.cluster.sim) < deadline_ns);
    assert_int_equal(response.error_code, KAFKA_ERR_GROUP_AUTHORIZATION_FAILED);
    sim_run_for(node.cluster.sim, 20 * NS_PER_S); /* The rebalance completes without the request. */
}

TEST(test_waiting_sync_ends_when_the_right_is_revoked)
{
    static const char request[] = "group_id=g session_timeout_ms=60000 rebalance_timeout_ms=60000 "
                                  "protocol_type=consumer protocols.name=range";
    struct kafka_client leader;
    struct kafka_join_group_response joined;
    struct kafka_sync_group_response synced;
    char text[256];
    allow_consuming();
    access_node_connect_kafka(&node, &leader, LOCAL_NODES_ADMIN);
    send_kafka(&leader, KAFKA_API_JOIN_GROUP, 3, request);
    settle();
    int32_t correlation = send_kafka(&kafka, KAFKA_API_JOIN_GROUP, 3, request);
    sim_run_for(node.cluster.sim, 25 * NS_PER_S);
    kafka_client_wait(&kafka, correlation, KAFKA_API_JOIN_GROUP, 3, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_NONE);
    snprintf(text, sizeof(text), "group_id=g generation_id=%d member_id=%.*s", joined.generation_id,
             joined.member_id.size, joined.member_id.data);
    correlation = send_kafka(&kafka, KAFKA_API_SYNC_GROUP, 3, text);
    settle();
    assert_int_equal(kafka.input.size, 0);

    uint64_t deadline_ns = revoke_with_deadline(alice_may(ACL_READ, ACL_GROUP, "g"));
    kafka_client_wait(&kafka, correlation, KAFKA_API_SYNC_GROUP, 3, &synced);
    assert_true(sim_now_ns(node.cluster.sim) < deadline_ns);
    assert_int_equal(synced.error_code, KAFKA_ERR_GROUP_AUTHORIZATION_FAILED);
    kafka_client_close(&leader);
}

/* ---- several nodes ---- */

static void adjust(struct node_config *config)
{
    config->group_initial_delay_ms = 10000;
    config->cache_bytes = 64 * 1024;
}

/* The rules are changed through node 1. Alice uses another node, which leads partition 0 of `orders`. */
static int set_up_three_nodes(void **)
{
    static const char *const users[] = {"alice", NULL};
    arena_init(&arena, ARENA_BYTES);
    local_nodes_open_with_users(&node.cluster, unit_seed(), 3, users, adjust);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    assert_int_equal(client_run(&node.admin, NULL, "drainNode", "{'node': 1}"), 0);
    create_topic(&node.admin, "orders", 1, 3, orders);
    local_nodes_connect_as(&node.cluster, find_leader(&node.admin, "orders", 0, 1) - 1, &alice, "alice");
    access_node_connect_kafka(&node, &kafka, "alice");
    return 0;
}

static int tear_down(void **)
{
    client_close(&alice);
    kafka_client_close(&kafka);
    access_node_close(&node);
    arena_close(&arena);
    return 0;
}

TEST_WITH(test_subscription_ends_when_the_right_is_revoked_through_another_node, set_up_three_nodes,
          tear_down)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    settle();
    subscribe();
    uint64_t deadline_ns = revoke_with_deadline(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    expect_push(ERR_TOPIC_DENIED);
    assert_true(sim_now_ns(node.cluster.sim) < deadline_ns);
}

/* ---- cached metadata ---- */

TEST(test_known_view_changes_with_the_rules)
{
    allow_consuming();
    settle();
    Flotilla__MetadataResponse *before = client_metadata(&alice, "orders", 0);
    Flotilla__MetadataResponse *same = client_metadata(&alice, "orders", before->view);
    revoke_rule(alice_may(ACL_READ, ACL_TOPIC, "orders"));
    Flotilla__MetadataResponse *after = client_metadata(&alice, "orders", before->view);
    assert_true(same->unchanged);
    assert_false(after->unchanged);
    assert_int_equal(after->topics[0]->status->error, ERR_TOPIC_DENIED);
    flotilla__metadata_response__free_unpacked(before, NULL);
    flotilla__metadata_response__free_unpacked(same, NULL);
    flotilla__metadata_response__free_unpacked(after, NULL);
}

static int set_up(void **)
{
    arena_init(&arena, ARENA_BYTES);
    access_node_open(&node, unit_seed(), adjust);
    create_topic(&node.admin, "orders", 1, 1, orders);
    create_topic(&node.admin, "secret", 2, 1, secret);
    access_node_connect(&node, &alice, "alice");
    access_node_connect_kafka(&node, &kafka, "alice");
    return 0;
}

TEST_FIXTURE(set_up, tear_down);
