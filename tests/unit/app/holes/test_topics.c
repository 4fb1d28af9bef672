/* Tests what the readers and coordinators of a partition do about entries that no replica can read. */
#include "node/queue/stream/stream_call.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/kafka/errors.h"
#include "tests/unit/app/holes/fixture.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/transaction_producer.h"

/* ---- reading ---- */

static void on_fetched(struct fetch_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

/* Follows the Java client, which keeps a set of the producers whose transaction is aborted. */
static void filter_as_client(const struct fetch_req *req, bool *received)
{
    int64_t hidden[8];
    size_t hidden_count = 0, next = 0;
    struct batch_header h;
    for (const struct slice *s = req->read.slices; s < req->read.slices + req->read.n; s++) {
        for (size_t at = 0; batch_header_decode(s->data + at, s->size - at, s->size, &h) == 0; at += h.size) {
            struct marker marker;
            while (next < req->aborted->count &&
                   req->aborted->items[next].first_offset < batch_next_offset(&h))
                hidden[hidden_count++] = req->aborted->items[next++].producer_id;
            const bool ends = marker_decode(s->data + at, h.size, &marker) == 0 && !marker.commits;
            bool is_hidden = batch_is_marker(&h);
            for (size_t i = 0; i < hidden_count; i++) {
                is_hidden |= hidden[i] == h.producer_id && batch_is_transactional(&h);
                hidden[i] = ends && hidden[i] == h.producer_id ? -2 : hidden[i];
            }
            for (int32_t i = 0; i < h.record_count && !is_hidden; i++)
                received[h.base_offset + i] = true;
        }
    }
}

/* Reads the committed records from `offset` to the last stable offset. Returns the first error. */
static int read_committed(int64_t offset, bool received[OFFSETS_MAX])
{
    int status = 0;
    memset(received, 0, OFFSETS_MAX);
    while (status == 0 && offset < partition_last_stable_offset(leading())) {
        struct call_outcome outcome = {0};
        struct aborted_list aborted = {0};
        struct fetch_req req = {.data = &outcome, .isolation.read_committed = true, .aborted = &aborted};
        partition_fetch(leading(), &req, offset, 1 << 20, NULL, on_fetched);
        status = await_call(cluster, &outcome);
        offset = req.read.next_offset;
        aborted_list_finish(&aborted, offset);
        filter_as_client(&req, received);
        for (unsigned i = 0; i < req.read.n; i++)
            slice_unref(&req.read.slices[i]);
        free(aborted.items);
    }
    return status;
}

static void check_received(const bool *received, const bool *expected, int64_t from, int64_t first,
                           int64_t end)
{
    for (int64_t offset = from; offset < OFFSETS_MAX; offset++)
        if (received[offset] != (expected[offset] && (offset < first || offset >= end)))
            fail_msg("offset %" PRId64 " is %s", offset, received[offset] ? "exposed" : "missing");
}

/* ---- topics ---- */

static void write_ten_batches(unsigned nodes, const char *settings, bool written[OFFSETS_MAX])
{
    open_cluster(nodes, settings);
    for (unsigned i = 0; i < 10; i++)
        write_batch(4);
    for (int64_t offset = 0; offset < OFFSETS_MAX; offset++)
        written[offset] = offset < 40;
    list_entries();
}

TEST_FIXTURE(NULL, print_last_scenario);

TEST(test_hole_stays_an_error_until_it_is_accepted_and_costs_one_batch)
{
    bool written[OFFSETS_MAX], received[OFFSETS_MAX];
    for (unsigned nodes = 1; nodes <= LOCAL_NODES_MAX; nodes += 2) {
        for (enum finding finding = 0; finding < FINDINGS; finding++) {
            write_ten_batches(nodes, "", written);
            const uint64_t index = index_of(8);
            corrupt(index, index + 1, finding);
            await_loss(index, index + 1);
            stop_all();
            start_all();
            router_fixture_run(&f, 5000);
            assert_true(loss() != NULL && loss()->state == LOSS_OPEN);
            assert_true(loss()->effects == (finding == APPLIED ? 0 : LOSS_STOPS_PARTITION));
            if (finding == APPLIED) {
                assert_true(read_committed(0, received) == ERR_CORRUPT);
                check_received(received, written, 0, 8, OFFSETS_MAX);
                assert_true(read_committed(12, received) == 0);
                check_received(received, written, 0, 0, 12);
            }
            accept_loss(NULL);
            assert_true(read_committed(0, received) == 0);
            check_received(received, written, 0, 8, 12);
            for (unsigned i = 0; i < nodes; i++)
                assert_true(partition_count_offsets(replica(i), 0, 40) == 36);
            write_batch(1);
            router_fixture_close(&f);
        }
    }
}

TEST(test_hole_that_heals_withdraws_its_loss)
{
    bool written[OFFSETS_MAX], received[OFFSETS_MAX];
    write_ten_batches(1, "", written);
    const uint64_t index = index_of(8);
    corrupt(index, index + 1, APPLIED);
    await_loss(index, index + 1);
    heal(index);
    AWAIT(loss() == NULL);
    assert_true(read_committed(0, received) == 0);
    check_received(received, written, 0, 0, 0);
    router_fixture_close(&f);
}

TEST(test_scrubber_continues_after_a_hole)
{
    bool written[OFFSETS_MAX];
    write_ten_batches(1, "", written);
    corrupt(index_of(8), index_of(8) + 1, APPLIED);
    await_loss(index_of(8), index_of(8) + 1);
    corrupt(index_of(24), index_of(24) + 1, APPLIED);
    AWAIT(loss()->first_offset == 24);
    router_fixture_close(&f);
}

static int16_t fetch_as_kafka_client(unsigned node, int offset)
{
    struct kafka_client c;
    kafka_client_open(&c, local_nodes_env(cluster, node), node_kafka_port(cluster->nodes[node]));
    const struct kafka_fetch_response *response = kafka_client_call_text(
        &c, KAFKA_API_FETCH, 11,
        "topics.topic=t topics.partitions.fetch_offset=%d topics.partitions.partition_max_bytes=4096",
        offset);
    const int16_t error = response->responses.items[0].partitions.items[0].error_code;
    kafka_client_close(&c);
    return error;
}

TEST(test_kafka_fetch_at_a_hole_gets_an_error_that_clients_report)
{
    bool written[OFFSETS_MAX];
    write_ten_batches(1, "", written);
    corrupt(index_of(8), index_of(8) + 1, APPLIED);
    await_loss(index_of(8), index_of(8) + 1);
    assert_int_equal(fetch_as_kafka_client(0, 9), KAFKA_ERR_CORRUPT_MESSAGE);
    router_fixture_close(&f);
}

/* Each batch has one key. The third one deletes the key of the first. */
static void write_keys(void)
{
    struct kafka_client c;
    open_cluster(1, "'cleanup.policy': 'compact', 'segment.ms': '1000'");
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    for (const char *key = "abacd"; *key != '\0'; key++) {
        struct kafka_produce_response response;
        struct batch_builder builder;
        struct bytes batch = {0};
        const bool deletes = key[1] == 'c';
        batch_builder_init(&builder);
        batch_builder_add(&builder, env_wall_ms(cluster->env), key, 1, deletes ? NULL : "v", !deletes, NULL,
                          0);
        assert_int_equal(
            batch_builder_finish(
                &builder,
                &(struct batch_options){.producer_id = -1, .producer_epoch = -1, .base_sequence = -1},
                &batch),
            0);
        kafka_client_wait(&c, kafka_client_send_batch(&c, 9, "t", &batch, -1), KAFKA_API_PRODUCE, 9,
                          &response);
        assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code, 0);
        batch_builder_close(&builder);
        bytes_close(&batch);
    }
    kafka_client_close(&c);
    list_entries();
}

TEST(test_lost_tombstone_is_announced_and_compaction_continues)
{
    enum { TOMBSTONE = 2, END = 5 };
    static const bool expected[OFFSETS_MAX] = {true, true, false, true, true};
    bool received[OFFSETS_MAX];
    for (enum finding finding = 0; finding < FINDINGS; finding++) {
        write_keys();
        const uint64_t index = index_of(TOMBSTONE);
        corrupt(index, index + 1, finding);
        await_loss(index, index + 1);
        assert_true((loss()->effects & LOSS_REVIVES_KEY) != 0);

        accept_loss(NULL);
        for (unsigned s = 0; log_cleaning(partition_storage(leading())).cleaned_offset < END; s++) {
            assert_true(s < 120);
            router_fixture_run(&f, 1000);
        }
        assert_int_equal(read_committed(0, received), 0);
        check_received(received, expected, 0, 0, 0);
        router_fixture_close(&f);
    }
}

static uint64_t stream_messages;

static void on_stream_called(struct stream_call *call, int status, const struct stream_result *result)
{
    *(struct call_outcome *)call->data = (struct call_outcome){true, status};
    stream_messages = result->state.messages;
}

static int get_from_stream(int64_t offset)
{
    struct call_outcome outcome = {0};
    struct stream_call call = {.data = &outcome};
    const struct stream_request request = {STREAM_GET, .offset = offset};
    assert_int_equal(stream_call_start(leading(), &call, &request, on_stream_called), 0);
    return await_call(cluster, &outcome);
}

TEST(test_stream_fails_at_a_hole_and_counts_without_it_afterwards)
{
    bool written[OFFSETS_MAX];
    write_ten_batches(1, "'retention.messages': '1000'", written);
    corrupt(index_of(8), index_of(8) + 1, APPLIED);
    await_loss(index_of(8), index_of(8) + 1);
    assert_int_equal(get_from_stream(9), ERR_CORRUPT);
    accept_loss(NULL);
    assert_int_equal(get_from_stream(9), ERR_NOT_FOUND);
    assert_int_equal(get_from_stream(12), 0);
    assert_int_equal(stream_messages, 36);
    router_fixture_close(&f);
}

TEST(test_read_at_a_hole_that_waits_for_a_peer_gets_a_retriable_error)
{
    enum { ABSENT = 2 };
    bool written[OFFSETS_MAX], received[OFFSETS_MAX];
    write_ten_batches(3, "", written);
    stop_and_corrupt(ABSENT, index_of(8), index_of(8) + 1, APPLIED);
    for (unsigned i = 0; i < ABSENT; i++)
        local_nodes_start_node(cluster, i);
    router_fixture_run(&f, 3 * SCRUB_MS);

    assert_int_equal(error_class_of(read_committed(8, received)), ERROR_RETRIABLE);
    assert_int_equal(fetch_as_kafka_client(cluster_self(leading()->broker->cluster) - 1, 9),
                     KAFKA_ERR_KAFKA_STORAGE_ERROR);

    local_nodes_start_node(cluster, ABSENT);
    AWAIT(read_committed(0, received) == 0);
    check_received(received, written, 0, 0, 0);
    assert_null(loss());
    router_fixture_close(&f);
}

/* ---- transactions ---- */

/* Two producers alternate between commits and aborts. `commits` has the records that a reader may get. */
static void write_transactions(bool commits[OFFSETS_MAX])
{
    static const char history[] = "a b aA b aA aX B aA bY aX b . aX B bY .";
    static struct test_producer producers[2];
    int64_t open[2][8];
    unsigned counts[2] = {0};
    open_cluster(1, "");
    memset(commits, 0, OFFSETS_MAX);
    for (unsigned i = 0; i < 2; i++) {
        test_producer_open(&producers[i], cluster, i == 0 ? "a" : "b", TRANSACTION_V2);
        assert_int_equal(test_producer_init(&producers[i], 600000), 0);
    }
    for (const char *step = history; *step != '\0'; step++) {
        const unsigned i = strchr("bBY", *step) != NULL;
        const int64_t offset = partition_high_watermark(leading());
        if (*step == '.') {
            write_batch(1);
            commits[offset] = true;
        } else if (*step == 'a' || *step == 'b') {
            assert_int_equal(test_producer_send(&producers[i], "t", 0), 0);
            open[i][counts[i]++] = offset;
        } else if (*step != ' ') {
            const bool is_commit = *step == 'A' || *step == 'B';
            assert_int_equal(test_producer_end(&producers[i], is_commit), 0);
            AWAIT(partition_high_watermark(leading()) > offset);
            while (counts[i] > 0)
                commits[open[i][--counts[i]]] = is_commit;
        }
    }
    list_entries();
}

TEST(test_giving_up_any_batches_exposes_no_aborted_record_and_hides_no_other)
{
    bool commits[OFFSETS_MAX], received[OFFSETS_MAX];
    for (int64_t offset = 0; offset < 22; offset++) {
        for (unsigned variant = 0; variant < 2 * FINDINGS; variant++) {
            const int64_t end_offset = offset + (variant < FINDINGS ? 1 : 3);
            write_transactions(commits);
            const uint64_t first = index_of(offset), end = index_of(end_offset - 1) + 1;
            corrupt(first, end, variant % FINDINGS);
            await_loss(first, end);
            accept_loss(commits);
            assert_true(partition_last_stable_offset(leading()) == partition_high_watermark(leading()));
            for (int64_t from = 0; from <= end_offset; from = from < offset ? offset : from + 1) {
                assert_true(read_committed(from, received) == 0);
                check_received(received, commits, from, offset, end_offset);
            }
            router_fixture_close(&f);
        }
    }
}

TEST(test_operator_chooses_the_outcome_of_a_lost_marker)
{
    enum { MARKER = 3 }; /* It commits the offsets 0 and 2. */
    bool commits[OFFSETS_MAX], received[OFFSETS_MAX];
    write_transactions(commits);
    corrupt(index_of(MARKER), index_of(MARKER) + 1, UNAPPLIED);
    await_loss(index_of(MARKER), index_of(MARKER) + 1);
    assert_true(loss()->n_transactions == 1 && loss()->transactions[0]->outcome == LOSS_UNDECIDED);
    commits[0] = commits[2] = false;
    accept_loss(commits);
    assert_true(read_committed(0, received) == 0);
    check_received(received, commits, 0, 0, 0);
    router_fixture_close(&f);
}

/* ---- internal topics ---- */

/* Selects the partition that has records. */
static void select_internal_topic(const char *name)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(cluster->nodes[0]->cluster), name);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        group_id = topic->partitions[i].raft_group_id;
        if (partition_high_watermark(leading()) > 0)
            break;
    }
    list_entries();
}

/* The snapshot has all that a coordinator needs, so only an entry after it is a loss. */
static void lose_internal_entry(uint64_t index, enum finding finding, enum loss_effect effect)
{
    corrupt(index, index + 1, finding);
    router_fixture_run(&f, 3 * SCRUB_MS);
    assert_true((loss() != NULL) == (finding == UNAPPLIED));
    if (loss() != NULL) {
        assert_true((loss()->effects & effect) != 0);
        accept_loss(NULL);
    }
    assert_int_equal(partition_hole_from(leading(), -1).first, INT64_MAX);
}

/* Commits the offset unless it is -1. Returns the committed one, or -2 after an error. */
static int64_t use_group(const char *topic, int offset)
{
    struct kafka_client c;
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    (void)kafka_client_call_text(&c, KAFKA_API_FIND_COORDINATOR, 2, "key=g");
    if (offset >= 0)
        (void)kafka_client_call_text(
            &c, KAFKA_API_OFFSET_COMMIT, 8,
            "group_id=g generation_id=-1 topics.name=%s topics.partitions.committed_offset=%d", topic,
            offset);
    const struct kafka_offset_fetch_response *r = kafka_client_call_text(
        &c, KAFKA_API_OFFSET_FETCH, 5, "group_id=g topics.name=%s topics.partition_indexes=0", topic);
    const int64_t committed =
        r->error_code == 0 ? r->topics.items[0].partitions.items[0].committed_offset : -2;
    kafka_client_close(&c);
    return committed;
}

TEST(test_lost_commit_only_sets_its_offset_back)
{
    for (enum finding finding = 0; finding < FINDINGS; finding++) {
        struct kafka_client c;
        open_cluster(1, "");
        kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
        kafka_client_create_topic(&c, "u", 1, 1);
        kafka_client_close(&c);
        AWAIT(use_group("t", 1) == 1);
        assert_int_equal(use_group("t", 2), 2);
        select_internal_topic(OFFSETS_TOPIC);
        const uint64_t index = end_index - 1;
        assert_int_equal(use_group("u", 3), 3);
        list_entries();

        lose_internal_entry(index, finding, LOSS_DROPS_OFFSETS);
        assert_int_equal(use_group("t", -1), finding == UNAPPLIED ? 1 : 2);
        assert_int_equal(use_group("u", -1), 3);
        assert_int_equal(use_group("t", 4), 4);
        router_fixture_close(&f);
    }
}

TEST(test_transactions_continue_after_any_entry_of_their_coordinator_is_lost)
{
    static struct test_producer producer;
    bool received[OFFSETS_MAX];
    for (enum finding finding = 0; finding < FINDINGS; finding++) {
        end_index = ENTRIES_MAX;
        for (uint64_t index = FIRST_OWN_INDEX; index + 1 < end_index; index++) {
            open_cluster(1, "");
            const uint64_t topic_group_id = group_id;
            test_producer_open(&producer, cluster, "a", TRANSACTION_V2);
            assert_int_equal(test_producer_init(&producer, 600000), 0);
            for (unsigned i = 0; i < 3; i++) { /* A commit, an abort, and one that stays open. */
                assert_int_equal(test_producer_send(&producer, "t", 0), 0);
                assert_true(i == 2 || test_producer_end(&producer, i == 0) == 0);
            }
            select_internal_topic(TRANSACTIONS_TOPIC);

            lose_internal_entry(index, finding, LOSS_DROPS_TRANSACTIONS);
            group_id = topic_group_id;
            test_producer_open(&producer, cluster, "a", TRANSACTION_V2);
            assert_int_equal(test_producer_init(&producer, 600000), 0);
            assert_int_equal(test_producer_send(&producer, "t", 0), 0);
            assert_int_equal(test_producer_end(&producer, true), 0);
            AWAIT(partition_last_stable_offset(leading()) == 8);
            assert_int_equal(read_committed(0, received), 0);
            check_received(received, (const bool[OFFSETS_MAX]){[0] = true, [6] = true}, 0, 0, 0);
            router_fixture_close(&f);
        }
    }
}
