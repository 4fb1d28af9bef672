/* Tests three nodes in one process: replication, redirects from followers, leadership transfer, and leader
 * failure. */
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, WAIT_MS = 30000 };

static struct local_nodes cluster;

static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open(&cluster, NODES, NULL);
    return 0;
}

GROUP_FIXTURE(setup, local_nodes_tear_down);

static void connect_to(struct client *c, uint32_t node)
{
    local_nodes_connect(&cluster, node - 1, c);
}

static uint32_t other_than(uint32_t node)
{
    return node % NODES + 1;
}

/* Returns true if the metadata lists all nodes. The list may be incomplete until the node has contacted a
 * controller. */
static bool knows_all_nodes(void *data)
{
    struct client *c = data;
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    request.all_topics = true;
    Flotilla__MetadataResponse *m =
        client_call(c, FRAME_METADATA, &request.base, NULL, 0, &flotilla__metadata_response__descriptor);
    bool knows = m->n_nodes == NODES;
    for (size_t i = 0; i < m->n_nodes && knows; i++)
        assert_int_equal(m->nodes[i]->id, i + 1);
    flotilla__metadata_response__free_unpacked(m, NULL);
    return knows;
}

TEST(test_all_nodes_report_same_members_and_cluster_id)
{
    char cluster_id[64] = "";
    for (uint32_t node = 1; node <= NODES; node++) {
        struct client c;
        connect_to(&c, node);
        run_until(cluster.env, knows_all_nodes, &c, WAIT_MS);
        Flotilla__MetadataResponse *m = client_metadata(&c, "__consumer_offsets", 0);
        if (node == 1)
            snprintf(cluster_id, sizeof(cluster_id), "%s", m->cluster_id);
        assert_string_not_equal(m->cluster_id, "");
        assert_string_equal(m->cluster_id, cluster_id);
        flotilla__metadata_response__free_unpacked(m, NULL);
        client_close(&c);
    }
}

/* The state of a produce that is retried until it succeeds. Leadership may move at any time, for example back
 * to the preferred replica. */
struct attempt {
    struct client *leader; /* Connected to the leader after success. */
    const char *topic;
    const uint8_t *id;
    const char *prefix;
    unsigned count;
    uint32_t queried_node; /* Node to query for the leader. */
    uint32_t not_node;     /* A stopped node that must not be the leader, or 0. */
    uint32_t leader_id;    /* Output: the node id of the leader. */
};

static bool try_produce(void *data)
{
    struct attempt *a = data;
    struct client c;
    connect_to(&c, a->queried_node);
    a->leader_id = find_leader(&c, a->topic, 0, a->not_node);
    client_close(&c);
    connect_to(a->leader, a->leader_id);
    int error = produce(a->leader, a->id, 0, a->prefix, a->count, -1, NULL);
    if (error == 0)
        return true;
    assert_int_equal(error_class_of(error), ERROR_RETRIABLE);
    client_close(a->leader);
    return false;
}

static uint32_t produce_at_leader(struct attempt a)
{
    run_until(cluster.env, try_produce, &a, WAIT_MS);
    return a.leader_id;
}

static int list_end(struct client *c, const uint8_t *id, uint32_t *leader_id)
{
    Flotilla__ListOffsetRequest request = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.timestamp_ms = -1;
    Flotilla__ListOffsetResponse *response = client_call(c, FRAME_LIST_OFFSET, &request.base, NULL, 0,
                                                         &flotilla__list_offset_response__descriptor);
    int error = response->status->error;
    *leader_id = response->status->leader_id;
    flotilla__list_offset_response__free_unpacked(response, NULL);
    return error;
}

/* Any node forwards the request to the controller. */
TEST(test_any_node_creates_topics)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        struct client c;
        char name[32];
        uint8_t id[16];
        connect_to(&c, node);
        snprintf(name, sizeof(name), "made-by-%u", node);
        create_topic(&c, name, 3, 3, id);
        client_close(&c);
    }
}

TEST(test_follower_redirects_to_the_leader)
{
    struct client c, follower, leader;
    uint8_t id[16];
    uint32_t hint;
    connect_to(&c, 1);
    create_topic(&c, "hint", 1, 3, id);
    client_close(&c);
    uint32_t leader_id = produce_at_leader((struct attempt){&leader, "hint", id, "x", 10, 1, 0, 0});
    connect_to(&follower, other_than(leader_id));
    assert_int_equal(find_leader(&follower, "hint", 0, 0), leader_id);
    assert_int_equal(list_end(&follower, id, &hint), ERR_NOT_LEADER);
    assert_int_equal(hint, leader_id);
    assert_int_equal(produce(&follower, id, 0, "x", 1, -1, NULL), ERR_NOT_LEADER);
    assert_int_equal(list_end(&leader, id, &hint), 0);
    assert_int_equal(read_back(&leader, id, 0, 0, "x"), 10);
    client_close(&leader);
    client_close(&follower);
}

/* Waits for the push with an error that ends a subscription when its leader shuts down. */
static void wait_for_end_of_stream(struct client *c)
{
    for (bool ended = false; !ended;) {
        struct received *r = client_wait_type(c, FRAME_PUSH);
        Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
        ended = push->status->error != 0;
        if (ended && push->status->error != ERR_NOT_LEADER && push->status->error != ERR_LEADER_NOT_AVAILABLE)
            assert_int_equal(push->status->error, ERR_SHUTTING_DOWN);
        flotilla__push__free_unpacked(push, NULL);
        received_free(r);
    }
}

static void survive_stop_of_leader(const char *topic, bool planned)
{
    struct client c, leader;
    uint8_t id[16];
    connect_to(&c, 1);
    create_topic(&c, topic, 1, 3, id);
    client_close(&c);
    uint32_t first = produce_at_leader((struct attempt){&leader, topic, id, "first", 200, 1, 0, 0});
    Flotilla__SubscribeRequest subscribe = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    subscribe.topic_id = topic_id_field(id);
    subscribe.credit_bytes = 1 << 20;
    received_free(client_wait(&leader, client_send(&leader, FRAME_SUBSCRIBE, &subscribe.base, NULL, 0)));

    local_nodes_stop_node(&cluster, first - 1, planned);
    if (planned)
        wait_for_end_of_stream(&leader);
    client_wait_end(&leader);
    client_close(&leader);

    produce_at_leader((struct attempt){&leader, topic, id, "second", 50, other_than(first), first, 0});
    assert_int_equal(read_back(&leader, id, 0, 200, "second"), 50);
    client_close(&leader);
    local_nodes_start_node(&cluster, first - 1);
}

static void set_drain(struct client *c, uint32_t node, bool drain)
{
    assert_int_equal(client_run(c, NULL, drain ? "drainNode" : "undrainNode", "{'node': %u}", node), 0);
}

/* Waits for one produce response and returns true if the batch was stored. The batch must either follow the
 * previous one or be redirected to a new leader. */
static bool take_response(struct client *c, uint64_t correlation, uint32_t old_leader, int64_t *last_offset)
{
    struct received *r = client_wait(c, correlation);
    Flotilla__ProduceResponse *p = received_unpack(r, &flotilla__produce_response__descriptor);
    bool stored = p->status->error == 0;
    if (stored) {
        assert_true(p->base_offset > *last_offset);
        *last_offset = p->base_offset;
    } else {
        assert_int_equal(p->status->error, ERR_NOT_LEADER);
        assert_int_not_equal(p->status->leader_id, 0);
        assert_int_not_equal(p->status->leader_id, old_leader);
    }
    flotilla__produce_response__free_unpacked(p, NULL);
    received_free(r);
    return stored;
}

/* Returns the group's coordinator according to `node`: the node itself if it serves the request, otherwise
 * the node that it redirects to. */
static uint32_t coordinator_according_to(uint32_t node)
{
    struct client c;
    Flotilla__FetchOffsetsRequest fetch = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    fetch.group = (char *)(uintptr_t) "email";
    connect_to(&c, node);
    Flotilla__FetchOffsetsResponse *response = client_call(&c, FRAME_FETCH_OFFSETS, &fetch.base, NULL, 0,
                                                           &flotilla__fetch_offsets_response__descriptor);
    uint32_t coordinator = response->status->error == 0 ? node : response->status->leader_id;
    if (response->status->error != 0)
        assert_int_equal(response->status->error, ERR_NOT_LEADER);
    flotilla__fetch_offsets_response__free_unpacked(response, NULL);
    client_close(&c);
    return coordinator;
}

static bool all_agree_on_coordinator(void *data)
{
    (void)data;
    uint32_t coordinator = coordinator_according_to(1);
    bool agree = coordinator != 0 && coordinator_according_to(coordinator) == coordinator;
    for (uint32_t node = 2; node <= NODES; node++)
        agree = agree && coordinator_according_to(node) == coordinator;
    return agree;
}

/* Only the group's coordinator serves committed offsets. All other nodes redirect to it. */
TEST(test_all_nodes_agree_on_group_coordinator)
{
    run_until(cluster.env, all_agree_on_coordinator, NULL, WAIT_MS);
}

/* During a leadership transfer, requests wait until the new leader is known. Every rejection contains the new
 * leader, no batch is stored out of order, and the old leader stores nothing after its first redirect. */
TEST(test_batches_are_stored_in_order_or_redirected_during_leadership_transfer)
{
    enum { REQUESTS = 600, WINDOW = 50 };
    struct client leader, admin;
    uint8_t id[16];
    connect_to(&admin, 1);
    create_topic(&admin, "handed", 1, 3, id);
    uint32_t leader_id = produce_at_leader((struct attempt){&leader, "handed", id, "x", 1, 1, 0, 0});
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "h", 1, env_wall_ms(cluster.env));
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.acks = -1;
    uint64_t first = leader.correlation + 1, done = 0;
    int64_t last_offset = 0;
    bool all_stored = true;
    for (uint64_t sent = 0; sent < REQUESTS; sent++) {
        client_send(&leader, FRAME_PRODUCE, &request.base, batch.data, batch.size);
        if (sent == REQUESTS / 2)
            set_drain(&admin, leader_id, true);
        if (sent >= WINDOW) {
            bool stored = take_response(&leader, first + done++, leader_id, &last_offset);
            assert_true(all_stored || !stored);
            all_stored = stored;
        }
    }
    while (done < REQUESTS)
        take_response(&leader, first + done++, leader_id, &last_offset);
    assert_false(all_stored);
    set_drain(&admin, leader_id, false);
    bytes_close(&batch);
    client_close(&leader);
    client_close(&admin);
}

TEST(test_partition_survives_planned_leader_stop)
{
    survive_stop_of_leader("planned", true);
}

TEST(test_partition_survives_abrupt_leader_stop)
{
    survive_stop_of_leader("abrupt", false);
}

/* Checks that a node stops even though it has lost its majority and cannot complete its pending requests. */
static void stop_with_pending_requests(bool planned, const char *topic)
{
    struct client c, leader;
    uint8_t id[16];
    connect_to(&c, 1);
    create_topic(&c, topic, 1, 3, id);
    client_close(&c);
    uint32_t last = produce_at_leader((struct attempt){&leader, topic, id, "x", 1, 1, 0, 0});
    for (uint32_t node = 1; node <= NODES; node++)
        if (node != last)
            local_nodes_stop_node(&cluster, node - 1, false);
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "x", 1, env_wall_ms(cluster.env));
    Flotilla__ProduceRequest produce_request = FLOTILLA__PRODUCE_REQUEST__INIT;
    produce_request.topic_id = topic_id_field(id);
    produce_request.acks = -1;
    Flotilla__InitProducerRequest init = FLOTILLA__INIT_PRODUCER_REQUEST__INIT;
    Flotilla__FetchOffsetsRequest offsets = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    offsets.group = (char *)(uintptr_t) "email";
    Flotilla__ListOffsetRequest list = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    list.topic_id = produce_request.topic_id;
    list.timestamp_ms = -1;
    Flotilla__FetchRequest fetch = FLOTILLA__FETCH_REQUEST__INIT;
    fetch.topic_id = produce_request.topic_id;
    fetch.offset = 1;
    fetch.min_bytes = 1;
    fetch.max_wait_ms = 60000;
    client_send(&leader, FRAME_PRODUCE, &produce_request.base, batch.data, batch.size);
    client_send_operation(&leader, "createTopic", "{'name': 'never'}");
    client_send(&leader, FRAME_INIT_PRODUCER, &init.base, NULL, 0);
    client_send(&leader, FRAME_FETCH_OFFSETS, &offsets.base, NULL, 0);
    client_send(&leader, FRAME_LIST_OFFSET, &list.base, NULL, 0);
    client_send(&leader, FRAME_FETCH, &fetch.base, NULL, 0);
    client_send_operation(&leader, "drainNode", "{'node': %u}", last);
    client_ping(&leader);
    local_nodes_stop_node(&cluster, last - 1, planned);
    client_wait_end(&leader);
    client_close(&leader);
    bytes_close(&batch);
    for (uint32_t node = 1; node <= NODES; node++) {
        cluster.configs[node - 1].election_timeout_ms =
            200; /* No leader is left, so the nodes wait for it. */
        local_nodes_start_node(&cluster, node - 1);
    }
}

TEST(test_node_without_majority_stops_despite_pending_requests)
{
    stop_with_pending_requests(false, "pending-1");
    stop_with_pending_requests(true, "pending-2");
}
