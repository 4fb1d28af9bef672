/* Tests the offsets that a log skips after a loss of records: readers pass them, and nothing counts them. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/coordinator/kafka_format.h"
#include "node/queue/log/batch_walk.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/kafka/errors.h"
#include "tests/unit/app/removal/fixture.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_node.h"

static void on_raised(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)data, (void)uncertain;
    assert_true(status == 0 && response->error == 0);
}

/* Records a loss in all logs, and returns their floor. */
static int64_t record_loss(void)
{
    struct cluster *c = cluster.nodes[leader()]->cluster;
    Flotilla__Loss loss = loss_describe(c, 0, end_offset());
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss));
    request_send(c, &request, WAIT_MS, on_raised, NULL);
    return offset_after_loss(loss.time_ms, loss.end_offset);
}

/* Makes all logs skip, and returns their new end. */
static int64_t raise_floor(void)
{
    const int64_t floor = record_loss();
    WAIT_UNTIL(end_offset() == floor);
    run(3000);
    return floor;
}

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

/* Reads to the end like a Kafka consumer, and returns the number of records. */
static int count_from(int64_t offset)
{
    int count = 0;
    while (offset < end_offset()) {
        int status = PENDING;
        struct fetch_req req = {.data = &status};
        partition_fetch(replica(leader()), &req, offset, 20000, NULL, on_fetched);
        WAIT_UNTIL(status != PENDING);
        assert_true(status == 0 && req.read.n > 0);
        struct batch_walk walk = {.slices = req.read.slices, .count = req.read.n};
        struct batch_header header;
        for (struct slice batch; batch_walk_next(&walk, &header, &batch); count += header.record_count) {
            assert_false(batch_is_skip(&header));
            offset = batch_next_offset(&header);
        }
        while (req.read.n > 0)
            slice_unref(&req.read.slices[--req.read.n]);
    }
    return count;
}

/* Returns a member of the first element of a list in the last result. */
static int64_t first_of(const char *list, const char *name)
{
    const json_t *value = json_object_get(json_array_get(json_object_get(result, list), 0), name);
    assert_non_null(value);
    return json_integer_value(value);
}

TEST(test_offset_after_loss_exceeds_a_lost_skip_with_any_clock)
{
    static const int64_t times_ms[] = {0, 1500000000000, 1800000000000, 4000000000000};
    static const int64_t ends[] = {0, 5000000000, 200000000000000};
    for (size_t t = 0; t < sizeof times_ms / sizeof *times_ms; t++)
        for (size_t e = 0; e < sizeof ends / sizeof *ends; e++) {
            int64_t first = offset_after_loss(times_ms[t], ends[e]);
            assert_in_range(first, ends[e] + UINT32_MAX, INBOX_FIRST_OFFSET / 2);
            assert_true(offset_after_loss(times_ms[t] + 1000, ends[e]) >= first + 1000000);
            assert_true(offset_after_loss(times_ms[t] + 1, first) >= first + 1000000);
        }
}

/* Each round loses the last loss of the round before. The first loss had a clock in 2040. */
TEST(test_later_loss_lands_higher_after_a_clock_was_ahead)
{
    int64_t lost_floor = 0;
    for (int64_t day = 1; day < 30; day++) {
        const int64_t times_ms[] = {2200000000000, 1800000000000, 1800000000000 + day * 86400000};
        struct metadata *m = metadata_create();
        for (size_t i = 0; i < sizeof times_ms / sizeof *times_ms; i++)
            loss_apply(m, &(Flotilla__Loss){.time_ms = times_ms[i]});
        assert_true(m->recovery.offset_floor > lost_floor + UINT32_MAX);
        lost_floor = m->recovery.offset_floor;
        metadata_destroy(m);
    }
}

TEST(test_fetch_inside_a_skip_continues_with_the_first_new_record)
{
    open_topic(1, SMALL_SEGMENTS);
    write_batches(1);
    const int64_t floor = raise_floor();
    assert_int_equal(count_from(0), 10);
    assert_int_equal(count_from(15), 0);
    write_batches(30);
    const unsigned wiped = (leader() + 1) % NODES;
    crash(wiped);
    restart(wiped, true);
    fail_over();
    assert_int_equal(end_offset(), floor + 300);
    assert_int_equal(count_from(0), 310);
    assert_int_equal(count_from(15), 300);
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(partition_skips(replica(node))->offsets, floor - 10);
    assert_int_equal((int64_t)local_nodes_metric(
                         &cluster, wiped, "flotilla_partition_skipped_offsets{topic=\"t\",partition=\"0\"}"),
                     floor - 10);
    close_cluster();
}

TEST(test_fetch_of_kafka_go_passes_removed_megabytes_and_a_skip)
{
    struct kafka_client c;
    open_topic(11, SMALL_SEGMENTS);
    value_size = LARGE_VALUE;
    write_batches(6);
    const int64_t floor = raise_floor();
    write_batches(1);
    remove_range(10, 60);
    run(100);
    kafka_client_open(&c, local_nodes_env(&cluster, leader()), node_kafka_port(cluster.nodes[leader()]));
    const struct kafka_fetch_response *r =
        kafka_client_call_text(&c, KAFKA_API_FETCH, 10, "topics.topic=t topics.partitions.fetch_offset=10");
    const struct kafka_bytes records = r->responses.items[0].partitions.items[0].records;
    assert_true(records.size > BATCH_HEADER_SIZE);
    assert_int_equal(load_be64(records.data), floor);
    kafka_client_close(&c);
    close_cluster();
}

TEST(test_reader_that_has_missed_nothing_outlasts_the_deletion_of_a_skip)
{
    open_topic(2, SMALL_SEGMENTS);
    attach("all", ALL);
    write_batches(1);
    const int64_t floor = raise_floor();
    CALL("trimTopic", "{'topic': 't', 'to': 'end'}");
    assert_int_equal(first_of("partitions", "records"), 10);
    run(3000);
    assert_int_equal(partition_start_offset(replica(leader())), floor);
    assert_int_equal(count_from(10), 0);
    write_batches(1);
    assert_int_equal(count_from(10), 10);
    assert_true(partition_has_overtaken(replica(leader()), 9));
    assert_int_equal(figure("all", "lost"), 10);
    assert_int_equal(figure("all", "published"), 20);
    close_cluster();
}

TEST(test_lag_shift_and_last_records_omit_a_skip)
{
    open_topic(3, SMALL_SEGMENTS);
    write_batches(1);
    CALL("resetGroup", "{'group': 'g', 'topic': 't', 'offset': 7}");
    const int64_t floor = raise_floor();
    write_batches(1);
    CALL("getGroup", "{'group': 'g'}");
    assert_int_equal(first_of("partitions", "lag"), 13);
    CALL("shiftGroup", "{'group': 'g', 'by': 5}");
    assert_int_equal(first_of("partitions", "after"), floor + 2);
    CALL("readRecords", "{'topic': 't', 'partition': 0, 'last': 12}");
    assert_int_equal(first_of("records", "offset"), 8);
    CALL("listTopics", "{'hide_internal': true, 'figures': true}");
    assert_int_equal(first_of("items", "records"), 20);
    close_cluster();
}

/* Connects to the coordinator of the group `g`, and returns its offset in a topic. */
static int64_t connect_and_fetch_offset(struct kafka_client *c, const char *topic)
{
    for (unsigned i = 0;; i++, run(100)) {
        assert_true(i < 300);
        if (cluster.nodes[i % NODES] == NULL)
            continue;
        kafka_client_open(c, local_nodes_env(&cluster, i % NODES), node_kafka_port(cluster.nodes[i % NODES]));
        const struct kafka_offset_fetch_response *r = kafka_client_call_text(
            c, KAFKA_API_OFFSET_FETCH, 5, "group_id=g topics.name=%s topics.partition_indexes=0", topic);
        if (r->error_code == KAFKA_ERR_NONE)
            return r->topics.items[0].partitions.items[0].committed_offset;
        kafka_client_close(c);
    }
}

static int64_t committed_offset(const char *topic)
{
    struct kafka_client c;
    int64_t offset = connect_and_fetch_offset(&c, topic);
    kafka_client_close(&c);
    return offset;
}

TEST(test_kafka_offset_of_a_group_passes_a_skip_only_after_all_earlier_records)
{
    open_topic(14, SMALL_SEGMENTS);
    write_batches(1);
    CALL("resetGroup", "{'group': 'g', 'topic': 't', 'offset': 9}");
    const int64_t floor = raise_floor();
    run(5000);
    assert_int_equal(committed_offset("t"), 9);
    CALL("resetGroup", "{'group': 'g', 'topic': 't', 'offset': 10}");
    assert_int_equal(committed_offset("t"), end_offset());
    write_batches(1);
    assert_int_equal(committed_offset("t"), floor);
    close_cluster();
}

/* The member owns partition 0 of the topics `t` and `u`. */
static void join_group(void)
{
    struct kafka_client c;
    struct kafka_sync_group_response synced;
    struct bytes assignment = {0};
    consumer_assignment_write(&assignment, (struct consumer_partition[]){{"t", 0}, {"u", 0}}, 2);
    (void)connect_and_fetch_offset(&c, "t");
    const struct kafka_join_group_response *joined =
        kafka_client_call_text(&c, KAFKA_API_JOIN_GROUP, 3,
                               "group_id=g session_timeout_ms=600000 rebalance_timeout_ms=9000 "
                               "protocol_type=consumer protocols.name=range");
    const struct text_variable variables[] = {{"$ID", joined->member_id.data, (size_t)joined->member_id.size},
                                              {"$ASSIGNMENT", assignment.data, assignment.size},
                                              {0}};
    const void *sync = kafka_request_from_text(&c.arena, KAFKA_API_SYNC_GROUP, 1,
                                               "group_id=g generation_id=1 member_id=$ID "
                                               "assignments.member_id=$ID assignments.assignment=$ASSIGNMENT",
                                               variables);
    kafka_client_call(&c, KAFKA_API_SYNC_GROUP, 1, sync, &synced);
    assert_int_equal(synced.error_code, 0);
    bytes_close(&assignment);
    kafka_client_close(&c);
}

TEST(test_group_without_a_commit_gets_the_start_only_of_an_empty_partition)
{
    enum { NEVER_WRITTEN, HAS_RECORDS, EXPIRED, EXPIRED_WITH_COMMIT, CASES };
    for (int kind = 0; kind < CASES; kind++) {
        open_topic(12, SMALL_SEGMENTS);
        if (kind != NEVER_WRITTEN)
            write_batches(1);
        if (kind == EXPIRED_WITH_COMMIT)
            CALL("resetGroup", "{'group': 'g', 'topic': 't', 'offset': 7}");
        if (kind >= EXPIRED)
            CALL("trimTopic", "{'topic': 't', 'to': 'end'}");
        join_group();
        (void)raise_floor();
        write_batches(2);
        const int64_t offset = committed_offset("t");
        if (kind == NEVER_WRITTEN || kind == EXPIRED)
            assert_true(offset >= 0 && count_from(offset) == 20);
        else
            assert_int_equal(offset, kind == HAS_RECORDS ? -1 : 7);
        close_cluster();
    }
}

/* The coordinator that takes over finds new records in `t`. */
TEST(test_group_gets_the_start_despite_a_partition_without_a_leader_and_a_restart)
{
    struct client c;
    uint8_t id[TOPIC_ID_SIZE];
    open_topic(13, SMALL_SEGMENTS);
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "u", 1, 1, SMALL_SEGMENTS, id);
    client_close(&c);
    join_group();
    const unsigned lost =
        metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "u")->partitions[0].replicas[0] - 1;
    crash(lost);
    run(3000);
    (void)raise_floor();
    write_batches(2);
    for (unsigned i = 1; i < NODES; i++) {
        crash((lost + i) % NODES);
        restart((lost + i) % NODES, false);
    }
    const int64_t offset = committed_offset("t");
    assert_true(offset >= 0 && count_from(offset) == 20);
    assert_int_equal(committed_offset("u"), -1);
    restart(lost, false);
    close_cluster();
}

TEST(test_offsets_topic_that_ends_with_a_skip_can_be_translated)
{
    unsigned char batch[BATCH_HEADER_SIZE];
    struct batch_header header;
    struct bytes out = {0};
    open_topic(8, SMALL_SEGMENTS);
    batch_empty_encode(batch, 5, INT64_C(1) << 46, 1);
    assert_int_equal(batch_header_decode(batch, sizeof batch, sizeof batch, &header), 0);
    const struct kafka_format format = {.partition = replica(leader())};
    assert_int_equal(kafka_format_translate(&format, batch, &header, &out), 0);
    assert_memory_equal(out.data, batch, sizeof batch);
    bytes_close(&out);
    close_cluster();
}

TEST(test_backward_reads_cross_a_skip_in_one_request)
{
    open_topic(9, SMALL_SEGMENTS);
    attach("all", ALL);
    write_batches(120); /* A window that reaches the start exceeds one step. */
    (void)raise_floor();
    CALL("browseQueue", "{'queue': 'all', 'order': 'newest'}");
    assert_int_equal(first_of("messages", "offset"), 1199);
    CALL("searchRecords", "{'topic': 't'}");
    assert_int_equal(first_of("records", "offset"), 1199);
    close_cluster();
}

TEST(test_attached_queues_count_exactly_across_skips)
{
    static const char *const policies[] = {SMALL_SEGMENTS, "'retention.policy': 'interest'",
                                           "'retention.policy': 'workqueue'", "'retention.messages': '20'"};
    for (size_t i = 0; i < sizeof policies / sizeof *policies; i++) {
        open_topic(4, policies[i]);
        attach("all", i % 2 == 0 ? ALL : "'count-backlog': 'true'");
        write_batches(1);
        const int64_t floor = raise_floor();
        write_batches(1);
        (void)raise_floor();
        for (int64_t n = 0; n < 20; n++) {
            assert_int_equal(figure("all", "ready"), 20 - n);
            assert_int_equal(figure("all", "published"), 20);
            consume("all", n < 10 ? n : floor + n - 10, "done");
        }
        assert_int_equal(receive("all"), -1);
        assert_int_equal(figure("all", "ready") + figure("all", "purged") + figure("all", "lost"), 0);
        assert_false(json_is_true(json_object_get(result, "totals_estimated")));
        close_cluster();
    }
}

TEST(test_removal_across_a_skip_counts_only_records)
{
    open_topic(5, SMALL_SEGMENTS);
    attach("all", ALL);
    write_batches(1);
    const int64_t floor = raise_floor();
    write_batches(1);
    assert_int_equal(partition_erase(replica(leader()), 8, floor + 3), 0);
    run(3000);
    fail_over();
    assert_int_equal(count_from(0), 15);
    assert_int_equal(figure("all", "ready"), 15);
    CALL("purgeQueue", "{'queue': 'all'}");
    assert_int_equal(figure("all", "purged"), 20);
    assert_int_equal(figure("all", "published"), 20);
    close_cluster();
}

TEST(test_length_limit_of_a_queue_with_one_replica_omits_a_skip)
{
    open_topic(6, SMALL_SEGMENTS);
    CALL("putQueue", "{'queue': 'q', 'settings': {'replicas': '1', 'max-length': '3', 'priorities': '3', "
                     "'overflow': 'reject-publish'}}");
    CALL("publishToQueue", "{'queue': 'q', 'value': 'a'}");
    const int64_t floor = raise_floor();
    CALL("publishToQueue", "{'queue': 'q', 'value': 'b'}");
    CALL("publishToQueue", "{'queue': 'q', 'value': 'c'}");
    assert_int_equal(figure("q", "ready"), 3);
    consume("q", 0, "done");
    consume("q", floor, "done");
    consume("q", floor + 1, "done");
    assert_int_equal(figure("q", "published"), 3);
    close_cluster();
}

TEST(test_later_topic_starts_at_the_floor_and_skips_again_on_a_lost_disk)
{
    struct client c;
    open_topic(7, SMALL_SEGMENTS);
    const int64_t floor = raise_floor();
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "later", 1, 1, SMALL_SEGMENTS, topic_id);
    client_close(&c);
    group_id =
        metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "later")->partitions[0].raft_group_id;
    write_batches(1);
    const unsigned node = leader();
    assert_int_equal(partition_first_offset(replica(node)), floor);
    crash(node);
    restart(node, true);
    const int64_t end = end_offset();
    assert_true(end > floor + 10);
    fail_over();
    assert_int_equal(end_offset(), end);
    close_cluster();
}

static void put(const char *key)
{
    CALL("produceRecord", "{'topic': 't', 'key': '%s', 'value': 'v'}", key);
}

static void move_to(unsigned node)
{
    CALL("movePartition", "{'topic': 't', 'partition': 0, 'replicas': [%u]}", node + 1);
    run(30000);
    assert_int_equal(leader(), node);
    assert_null(replica((node + 1) % NODES));
    assert_null(replica((node + 2) % NODES));
}

TEST(test_compaction_and_a_moved_replica_keep_the_skips)
{
    open_topic(10, "'cleanup.policy': 'compact', 'max.compaction.lag.ms': '1000'");
    move_to(0);
    put("kept");
    put("replaced");
    const int32_t epoch = (int32_t)partition_leader_term(replica(0));
    const int64_t floor = raise_floor();
    put("replaced");
    put("replaced");
    const int64_t end = raise_floor();
    WAIT_UNTIL(log_cleaning(raft_group_log(replica(0)->group)).cleaned_offset >= floor + 2);
    for (unsigned node = 0; node < NODES; node++) {
        move_to(node);
        assert_int_equal(end_offset(), end);
        assert_int_equal(count_from(0), 2);
        assert_int_equal(count_from(7), 1);
        assert_int_equal(partition_count_offsets(replica(node), 0, end), 4);
        assert_int_equal(partition_skip_after_epoch(replica(node), epoch), 2);
    }
    close_cluster();
}

/* The takeover carries the log's term beyond the floors of the next 68 minutes. */
TEST(test_each_loss_after_a_takeover_makes_one_small_jump)
{
    enum { JUMP = 1000 };
    open_topic(1, SMALL_SEGMENTS);
    for (unsigned node = 0; node < NODES; node++)
        cluster.nodes[node]->cluster->options.offset_jump = JUMP;
    (void)record_loss();
    run(5000);

    const unsigned survivor = (leader() + 1) % NODES;
    const uint32_t others[] = {(survivor + 1) % NODES + 1, (survivor + 2) % NODES + 1};
    struct raft_group *g = replica(survivor)->group;
    raft_group_freeze(g, WAIT_MS);
    run(100);
    const struct raft_group_takeover takeover = {
        .term = raft_group_term(g) + RAFT_GROUP_TAKEOVER_TERM_GAP, .learners = others, .learner_count = 2};
    assert_int_equal(raft_group_take_over(g, &takeover), 0);
    run(5000);
    assert_int_equal(end_offset(), 2 * JUMP);

    for (int64_t jumps = 3; jumps <= 4; jumps++) {
        (void)record_loss();
        run(5000);
        assert_int_equal(end_offset(), jumps * JUMP);
    }

    /* A replica that starts from a snapshot does not repeat the jump. */
    write_batches(300);
    const int64_t end = end_offset();
    CALL("trimTopic", "{'topic': 't', 'to': 'end'}");
    run(30000);
    for (unsigned node = 0; node < NODES; node++) {
        move_to(node);
        assert_int_equal(end_offset(), end);
    }
    close_cluster();
}
