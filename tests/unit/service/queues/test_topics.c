/* Tests reported offsets, publishes to topics and partition queries, on three simulated nodes. */
#include "node/service/admin/admin.h"
#include "node/service/data/partition_query.h"
#include "node/service/metadata_view.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 94, WINDOW_MS = 20000 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0], *const other = &f.publishers[1];
static struct call_outcome outcome;
static struct partition_query query;
static unsigned number_read;

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    query = (struct partition_query){.topic = "t"};
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

/* Creates the topic "t", and opens a publisher on each follower of its first partition. */
static void create(uint32_t partitions, const char *window_ms, const char *compression)
{
    const struct topic_config_entry config[] = {{.name = "dedup.window.ms", .value = window_ms},
                                                {.name = "compression.type", .value = compression},
                                                {.name = "segment.bytes", .value = "65536"}};
    const struct topic_spec spec = {
        .name = "t", .partitions = partitions, .replicas = 3, .config = config, .config_count = 3};
    const struct session *session = &f.at[0].session;
    struct admin_req req = {0};
    admin_create_topic(session, &req, &spec, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    f.leader = view_live_leader(session->service, view_visible_topic(session, "t", 1)->partitions) - 1;
    f.follower = (f.leader + 1) % LOCAL_NODES_MAX;
    f.other_follower = (f.leader + 2) % LOCAL_NODES_MAX;
    test_publisher_open(p, &f.at[f.follower], (struct publisher_options){0});
    test_publisher_open(other, &f.at[f.other_follower], (struct publisher_options){0});
}

static struct record_header header(const char *name, const char *value, size_t size)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value, size};
}

/* Sends a message for each character, which is its id. A space stands for no id. A destination without a name
 * selects the queue "q". */
static void publish_to(struct test_publisher *from, struct topic_destination to, const char *ids)
{
    for (; *ids != '\0'; ids++) {
        struct record_header id = header(HEADER_DEDUP_ID, ids, 1);
        test_publish_one(from, (struct publication){.routing_key = to.name != NULL ? "" : "q",
                                                    .record = {.headers = &id, .header_count = *ids != ' '},
                                                    .topic = to});
    }
}

static void publish(const char *ids)
{
    publish_to(p, (struct topic_destination){.name = "t"}, ids);
}

static void publish_at(int64_t offset, const char *ids)
{
    publish_to(p, (struct topic_destination){"t", 0, true, .expected_offset = offset}, ids);
}

/* Checks the offsets of the pending messages. A duplicate has the suffix "d", and a conflict "c". */
static void expect(const char *expected)
{
    char text[256] = "";
    unsigned first = p->completed;
    test_publisher_await(p);
    for (unsigned i = first; i < p->sent; i++) {
        const char *suffix = p->status[i] == ERR_CONFLICT ? "c" : p->status[i] != 0 ? "!" : "";
        snprintf(text + strlen(text), sizeof text - strlen(text), " %d%s", (int)p->offset[i],
                 p->is_duplicate[i] ? "d" : suffix);
    }
    assert_string_equal(text + 1, expected);
}

static void on_queried(struct partition_query *q, int status)
{
    (void)q;
    assert_false(outcome.is_done);
    outcome = (struct call_outcome){true, status};
}

static void on_read(struct partition_query *q, int status)
{
    if (status == 0)
        number_read = load_be32(q->record.value);
    on_queried(q, status);
}

static int read_at(unsigned node, int64_t offset)
{
    partition_query_read(&f.at[node].session, &query, offset, on_read);
    return await_call(cluster, &outcome);
}

static int describe(unsigned node)
{
    partition_query_describe(&f.at[node].session, &query, on_queried);
    return await_call(cluster, &outcome);
}

/* ---- queues ---- */

TEST(test_queue_reports_offset_of_original_across_an_election)
{
    const struct topic_destination queue = {0};
    router_fixture_declare(&f, "dedup-window=1m");
    publish_to(p, queue, "aab bc");
    expect("0 0d 1 2 1d 3");
    local_nodes_kill_node(cluster, f.leader);
    publish_to(p, queue, "cdad");
    expect("3d 4 0d 4d");

    struct record_header both[] = {header(HEADER_MESSAGE_ID, "a", 1), header(HEADER_DEDUP_ID, "e", 1)};
    for (size_t count = 1; count <= 2; count++)
        test_publish_one(
            p, (struct publication){.routing_key = "q", .record = {.headers = both, .header_count = count}});
    expect("0d 5");
}

TEST(test_reused_id_after_a_step_of_all_clocks_blocks_no_message)
{
    const struct topic_destination queue = {0};
    router_fixture_declare(&f, "dedup-window=2s");
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++)
        sim_host_step_wall_clock(cluster->hosts[node], 3600000);
    router_fixture_run(&f, 3000);
    publish_to(p, queue, "a");
    expect("0");
    router_fixture_run(&f, 3000);
    publish_to(p, queue, "a a");
    expect("1 2 1d");
}

TEST(test_offset_counts_dead_letters_and_is_unknown_for_two_logs)
{
    router_fixture_declare(&f, "max-length=1 overflow=reject-publish-dlx");
    test_publish(p, "q", 2);
    test_publish_one(p, (struct publication){.routing_key = "q", .delay_ms = 60000});
    expect("0 -1! 2");
    visitor_declare(&f.at[f.follower], "a", "");
    visitor_declare(&f.at[f.follower], "b", "");
    test_publish_one(p, (struct publication){
                            .routing_key = "a", .hidden_keys = (const char *[]){"b"}, .hidden_key_count = 1});
    expect("-1");
}

/* ---- topics ---- */

TEST(test_topic_keeps_order_and_offsets_when_batches_are_repeated)
{
    create(1, "0", "producer");
    for (unsigned i = 0; i < 400; i++) {
        publish("aa ");
        sim_run_for(cluster->sim, 250000);
        if (i == 200)
            sim_link_reset(cluster->hosts[f.leader], cluster->hosts[f.follower]);
        if (i == 300)
            local_nodes_kill_node(cluster, f.leader);
    }
    test_publisher_confirm(p);
    assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_publish_resends_total") > 0);
    for (unsigned i = 0; i < p->sent; i++)
        assert_int_equal(p->offset[i], i);
    assert_int_equal(describe(f.follower), 0);
    assert_int_equal(query.summary.end_offset, p->sent);
}

TEST(test_compressed_topic_drops_duplicates_across_an_election_within_the_window)
{
    create(1, "20000", "lz4");
    publish("aab bc");
    expect("0 0d 1 2 1d 3");
    publish("  ");
    expect("4 5");
    publish("bd");
    expect("1d 6");
    local_nodes_kill_node(cluster, f.leader);
    publish("deae");
    expect("6d 7 0d 7d");
    router_fixture_run(&f, WINDOW_MS);
    publish("a");
    expect("8");
}

TEST(test_two_nodes_with_the_same_ids_get_the_same_offsets)
{
    create(1, "20000", "producer");
    p->padding = other->padding = 10000; /* The ids span several segments. */
    for (char id = 'a'; id <= 'z'; id++) {
        const char ids[] = {id, id, 'a', '\0'};
        publish(ids);
        publish_to(other, (struct topic_destination){.name = "t"}, ids);
        router_fixture_run(&f, 5);
    }
    test_publisher_confirm(p);
    test_publisher_confirm(other);
    for (unsigned i = 0; i < p->sent; i++)
        assert_true(p->offset[i] == (i % 3 == 2 ? 0 : i / 3) && other->offset[i] == p->offset[i]);
    local_nodes_kill_node(cluster, f.leader);
    publish("az");
    expect("0d 25d");
}

TEST(test_unexpected_offset_fails_only_its_message)
{
    create(1, "20000", "producer");
    publish_at(1, " ");
    publish_at(0, "a");
    publish(" ");
    publish_at(2, "  ");
    publish(" ");
    publish_at(0, "ab");
    expect("0c 0 1 2 3c 3 0d 4c");
    local_nodes_kill_node(cluster, f.leader);
    publish_at(4, "b ");
    expect("4 5c");
}

TEST(test_publish_selects_partition_and_reaches_attached_queue)
{
    create(3, "20000", "producer");
    test_consume(&f.receivers[0], &f.at[0], visitor_declare(&f.at[0], "q", "topic=t"), 0);
    publish_to(p, (struct topic_destination){.name = "t", .partition = 2}, " ");
    publish_to(p, (struct topic_destination){.name = "t", .partition = PUBLISH_ANY_PARTITION}, "abcd");
    test_publisher_confirm(p);
    publish_to(p, (struct topic_destination){.name = "t", .partition = PUBLISH_ANY_PARTITION}, "abcd");
    test_publisher_confirm(p);
    test_receiver_expect(&f.receivers[0], 5);
    assert_int_equal(p->partition[0], 2);
    for (const struct recorded_delivery *d = f.receivers[0].messages; d < f.receivers[0].messages + 5; d++)
        assert_true(d->ref.partition == p->partition[d->number] && d->ref.offset == p->offset[d->number]);
}

TEST(test_publish_to_missing_or_deleted_topic_fails)
{
    struct admin_req req = {0};
    create(1, "0", "producer");
    publish_to(p, (struct topic_destination){.name = "missing"}, " ");
    assert_int_equal(test_publisher_await(p), ERR_UNKNOWN_TOPIC);
    publish_to(p, (struct topic_destination){.name = "t", .partition = 1}, " ");
    assert_int_equal(test_publisher_await(p), ERR_UNKNOWN_PARTITION);

    sim_host_isolate(cluster->hosts[f.follower]);
    publish(" ");
    admin_delete_topic(&f.at[f.leader].session, &req, "t", on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    sim_heal_all(cluster->sim);
    assert_int_equal(test_publisher_await(p), ERR_UNKNOWN_TOPIC);
    assert_int_equal(describe(f.follower), ERR_UNKNOWN_TOPIC);
}

/* ---- queries ---- */

TEST(test_queries_work_on_any_node_and_across_an_election)
{
    const struct partition_summary *s = &query.summary;
    create(1, "0", "zstd");
    assert_int_equal(describe(f.leader), 0);
    assert_true(s->end_offset == 0 && s->first_timestamp_ms == -1 && s->last_timestamp_ms == -1);
    publish("  ");
    router_fixture_run(&f, 1000);
    publish("   ");
    test_publisher_confirm(p);
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++) {
        assert_int_equal(describe(node), 0);
        assert_true(s->start_offset == 0 && s->end_offset == 5 && s->size_bytes > 0);
        assert_in_range(s->last_timestamp_ms - s->first_timestamp_ms, 900, 1100);
        assert_int_equal(read_at(node, 1 + node), 0);
        assert_int_equal(number_read, 1 + node);
        assert_int_equal(read_at(node, 5), ERR_NOT_FOUND);
    }
    sim_host_isolate(cluster->hosts[f.leader]);
    assert_int_equal(read_at(f.follower, 2), 0);
    assert_int_equal(describe(f.other_follower), 0);
    assert_true(s->start_offset == 0 && s->end_offset == 5);
    assert_int_equal(describe(f.leader), ERR_TIMED_OUT);
    sim_heal_all(cluster->sim);
}

TEST(test_query_ends_at_any_stage_when_canceled_or_stopped)
{
    create(1, "0", "producer");
    publish(" ");
    test_publisher_confirm(p);
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++) {
        for (uint64_t ns = 0; !outcome.is_done; ns += 10000) {
            partition_query_read(&f.at[node].session, &query, 0, on_read);
            sim_run_for(cluster->sim, ns);
            bool was_done = outcome.is_done;
            async_cancel(&query.async);
            assert_int_equal(outcome.is_done, was_done);
            if (!was_done)
                assert_int_equal(await_call(cluster, &outcome), ERR_CANCELED);
            router_fixture_run(&f, 10);
        }
        assert_int_equal(await_call(cluster, &outcome), 0);
    }
    sim_host_isolate(cluster->hosts[f.leader]);
    partition_query_describe(&f.at[f.leader].session, &query, on_queried);
    router_fixture_run(&f, 1);
    local_nodes_stop_node(cluster, f.leader, false);
    assert_int_equal(await_call(cluster, &outcome), ERR_SHUTTING_DOWN);
}
