/* Tests what a partition and its queues do about entries that no replica can read. Most tests write a short
 * history, and repeat it for each run of entries that could be corrupt and each way to find the hole. */
#include "node/app/node_internal.h"
#include "node/cluster/internal.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/consensus/raft_group_internal.h"
#include "node/partition/internal.h"
#include "node/queue/stream/stream_call.h"
#include "node/storage/format.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/router_fixture.h"
#include "tests/unit/support/transaction_producer.h"
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { SCRUB_MS = 2000, FIRST_OWN_INDEX = 3, ENTRIES_MAX = 128, OFFSETS_MAX = 64 };

enum finding {
    APPLIED,   /* The snapshot covers the hole, and the scrubber finds it. */
    UNAPPLIED, /* The replica needs the entries to start. */
    BLOCKED,   /* The snapshot covers the hole, but the index file is lost too. */
    FINDINGS
};

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const publisher = &f.publishers[0];
static struct test_receiver *const receiver = &f.receivers[0];
static uint64_t group_id;
static uint8_t topic_id[16];
static char scenario[96];

/* The log before the corruption, by index. */
static struct entry {
    uint64_t position;
    int64_t offset;
} entries[ENTRIES_MAX];
static uint64_t end_index;

/* ---- the cluster ---- */

static void adjust(struct node_config *config)
{
    config->scrub_interval_ms = SCRUB_MS;
    config->cache_bytes = 1;
}

static void open_cluster(unsigned nodes, const char *settings)
{
    struct client c;
    memset(&f, 0, sizeof f);
    local_nodes_open_simulated(cluster, unit_seed(), nodes, adjust);
    visitor_init(&f.at[0], cluster, 0, NULL);
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(&c, "t", 1, nodes, settings, topic_id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster->nodes[0]->cluster), "t")->partitions[0].raft_group_id;
}

static struct partition *replica(unsigned node)
{
    return broker_partition(cluster->nodes[node]->broker, group_id);
}

static struct partition *find_leader_replica(void)
{
    for (unsigned i = 0; i < cluster->count; i++)
        if (replica(i) != NULL && partition_leader_term(replica(i)) != 0)
            return replica(i);
    return NULL;
}

static struct partition *leading(void)
{
    AWAIT(find_leader_replica() != NULL);
    return find_leader_replica();
}

static void write_batch(unsigned records)
{
    struct client c;
    local_nodes_connect(cluster, cluster_self(leading()->broker->cluster) - 1, &c);
    assert_int_equal(produce(&c, topic_id, 0, "r", records, -1, NULL), 0);
    client_close(&c);
}

static void stop_all(void)
{
    if (publisher->publisher != NULL)
        publisher_destroy(publisher->publisher);
    if (receiver->receiver != NULL)
        receiver_close(receiver->receiver, NULL, NULL);
    publisher->publisher = NULL;
    receiver->receiver = NULL;
    for (unsigned i = 0; i < cluster->count; i++)
        local_nodes_stop_node(cluster, i, false);
}

static void start_all(void)
{
    for (unsigned i = 0; i < cluster->count; i++)
        local_nodes_start_node(cluster, i);
    visitor_init(&f.at[0], cluster, 0, NULL);
}

/* ---- corruption ---- */

static int note_entry(void *data, const struct log_entry *entry)
{
    struct entry next = entries[entry->index];
    struct slice bytes = entry->bytes;
    struct batch_header header;
    (void)data;
    next.position += bytes.size + (entry->kind == LOG_DATA ? 0 : BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE);
    if (entry->kind == LOG_DATA && batch_header_decode(bytes.data, bytes.size, bytes.size, &header) == 0)
        next.offset = batch_next_offset(&header);
    assert_true(entry->index + 1 < ENTRIES_MAX);
    entries[end_index = entry->index + 1] = next;
    slice_unref(&bytes);
    return 0;
}

static void list_entries(void)
{
    struct log *log = partition_storage(leading());
    router_fixture_run(&f, 200);
    assert_int_equal(log_load(log, 1, log_last_index(log), note_entry, NULL), 0);
}

static uint64_t index_of(int64_t offset)
{
    uint64_t index = 1;
    while (entries[index + 1].offset <= offset)
        index++;
    return index;
}

static void segment_path(unsigned node, const char *suffix, char path[FORMAT_PATH_MAX])
{
    format_segment_path(path, replica(node)->group->life.directory, 1, suffix);
}

/* Flips a bit in each of the entries on all nodes, which are stopped meanwhile. */
static void corrupt(uint64_t first, uint64_t end, enum finding finding)
{
    char logs[LOCAL_NODES_MAX][FORMAT_PATH_MAX], indexes[LOCAL_NODES_MAX][FORMAT_PATH_MAX];
    snprintf(scenario, sizeof scenario, "entries %" PRIu64 " to %" PRIu64 ", finding %d", first, end - 1,
             finding);
    for (unsigned i = 0; i < cluster->count; i++) {
        segment_path(i, ".log", logs[i]);
        segment_path(i, ".idx", indexes[i]);
        AWAIT(finding == UNAPPLIED || raft_group_secure_snapshot(replica(i)->group, end_index - 1));
        assert_true(finding != UNAPPLIED || raft_group_snapshot_index(replica(i)->group) < first);
    }
    stop_all();
    for (unsigned i = 0; i < cluster->count; i++) {
        for (uint64_t index = first; index < end; index++)
            assert_int_equal(sim_disk_flip(cluster->hosts[i], logs[i], entries[index + 1].position - 1), 0);
        if (finding == BLOCKED)
            assert_int_equal(sim_disk_lose_file(cluster->hosts[i], indexes[i]), 0);
    }
    start_all();
}

/* The last byte of a batch is the number of its last record's headers. */
static void heal(uint64_t index)
{
    char path[FORMAT_PATH_MAX];
    segment_path(0, ".log", path);
    assert_int_equal(sim_disk_overwrite(cluster->hosts[0], path, entries[index + 1].position - 1, 1, NULL, 0),
                     0);
}

/* Returns the newest loss, or NULL. */
static const Flotilla__KnownLoss *loss(void)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(cluster->nodes[0]->cluster), &count);
    return count > 0 ? losses[count - 1] : NULL;
}

static void await_loss(uint64_t first, uint64_t end)
{
    AWAIT(loss() != NULL);
    assert_true(loss()->state == LOSS_OPEN && loss()->first_offset == entries[first].offset &&
                loss()->end_offset == entries[end].offset);
}

static void ignore_response(void *data, int status, const Flotilla__ControllerResponse *response,
                            bool uncertain)
{
    (void)data;
    (void)status;
    (void)response;
    (void)uncertain;
}

/* `commits` decides each undecided transaction by its first offset, and may be NULL if there is none. */
static void accept_loss(const bool *commits)
{
    int64_t ids[2][4];
    size_t counts[2] = {0};
    for (size_t i = 0; i < loss()->n_transactions; i++) {
        const Flotilla__LostTransaction *t = loss()->transactions[i];
        if (t->outcome == LOSS_UNDECIDED)
            ids[commits[t->first_offset]][counts[commits[t->first_offset]]++] = t->producer_id;
    }
    Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
    body.id = loss()->id;
    body.revision = loss()->revision;
    body.aborts = ids[false];
    body.n_aborts = counts[false];
    body.commits = ids[true];
    body.n_commits = counts[true];
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body));
    request_send(cluster->nodes[0]->cluster, &request, AWAIT_MS, ignore_response, NULL);
    AWAIT(loss()->state == LOSS_DONE);
    router_fixture_run(&f, 1500);
}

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

static void test_hole_stays_an_error_until_it_is_accepted_and_costs_one_batch(void **state)
{
    bool written[OFFSETS_MAX], received[OFFSETS_MAX];
    (void)state;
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

static void test_hole_that_heals_withdraws_its_loss(void **state)
{
    bool written[OFFSETS_MAX], received[OFFSETS_MAX];
    (void)state;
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

static void test_scrubber_continues_after_a_hole(void **state)
{
    bool written[OFFSETS_MAX];
    (void)state;
    write_ten_batches(1, "", written);
    corrupt(index_of(8), index_of(8) + 1, APPLIED);
    await_loss(index_of(8), index_of(8) + 1);
    corrupt(index_of(24), index_of(24) + 1, APPLIED);
    AWAIT(loss()->first_offset == 24);
    router_fixture_close(&f);
}

static void test_kafka_fetch_at_a_hole_gets_an_error_that_clients_report(void **state)
{
    bool written[OFFSETS_MAX];
    struct kafka_client c;
    (void)state;
    write_ten_batches(1, "", written);
    corrupt(index_of(8), index_of(8) + 1, APPLIED);
    await_loss(index_of(8), index_of(8) + 1);
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    const struct kafka_fetch_response *response = kafka_client_call_text(
        &c, KAFKA_API_FETCH, 11,
        "topics.topic=t topics.partitions.fetch_offset=9 topics.partitions.partition_max_bytes=4096");
    assert_int_equal(response->responses.items[0].partitions.items[0].error_code, KAFKA_ERR_CORRUPT_MESSAGE);
    kafka_client_close(&c);
    router_fixture_close(&f);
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

static void test_stream_fails_at_a_hole_and_counts_without_it_afterwards(void **state)
{
    bool written[OFFSETS_MAX];
    (void)state;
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

static void test_giving_up_any_batches_exposes_no_aborted_record_and_hides_no_other(void **state)
{
    bool commits[OFFSETS_MAX], received[OFFSETS_MAX];
    (void)state;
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

static void test_operator_chooses_the_outcome_of_a_lost_marker(void **state)
{
    enum { MARKER = 3 }; /* It commits the offsets 0 and 2. */
    bool commits[OFFSETS_MAX], received[OFFSETS_MAX];
    (void)state;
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

/* ---- queues ---- */

enum { ROUNDS = 5, ROUND_MESSAGES = 4, MESSAGES = ROUNDS * ROUND_MESSAGES, WAITING_ROUNDS = 2 };

static void declare_queue(const char *settings)
{
    f.queue_id = visitor_declare(&f.at[0], "q", settings);
    const struct metadata *m = cluster_metadata(cluster->nodes[0]->cluster);
    const struct topic_meta *topic = metadata_topic_by_id(m, metadata_queue_by_id(m, f.queue_id)->topic_id);
    group_id = topic->partitions[0].raft_group_id;
    test_publisher_open(publisher, &f.at[0], (struct publisher_options){0});
}

static bool is_acknowledged(unsigned number)
{
    return number % 2 == 0 && number < MESSAGES - WAITING_ROUNDS * ROUND_MESSAGES;
}

/* A consumer acknowledges half of the first messages, keeps the others, and does not get the last ones. */
static void write_jobs(const char *settings)
{
    open_cluster(1, "");
    declare_queue(settings);
    test_consume(receiver, &f.at[0], f.queue_id, 0);
    for (unsigned round = 0; round < ROUNDS; round++) {
        if (round == ROUNDS - WAITING_ROUNDS)
            test_receiver_close(receiver);
        if (strstr(settings, "topic=") != NULL)
            test_publish_to_topic(publisher, "t", ROUND_MESSAGES);
        else
            test_publish(publisher, "q", ROUND_MESSAGES);
        test_publisher_confirm(publisher);
        router_fixture_run(&f, 50);
        for (unsigned i = round * ROUND_MESSAGES; i < receiver->count; i++)
            if (is_acknowledged(receiver->messages[i].number))
                assert_int_equal(
                    receiver_settle(receiver->receiver, receiver->messages[i].ref, OUTCOME_DONE, 0, NULL), 0);
        router_fixture_run(&f, 50);
    }
    list_entries();
}

static void drain(bool received[OFFSETS_MAX])
{
    memset(receiver, 0, sizeof *receiver);
    memset(received, 0, OFFSETS_MAX);
    test_consume(receiver, &f.at[0], f.queue_id, 0);
    test_settle(receiver, receiver->count, OUTCOME_DONE);
    receiver->acknowledges = true;
    router_fixture_run(&f, 8000);
    for (unsigned i = 0; i < receiver->count; i++)
        received[receiver->messages[i].number] = true;
}

static void check_queue_after_loss(const char *settings, uint64_t first, uint64_t end, enum finding finding)
{
    bool received[OFFSETS_MAX];
    const int64_t first_offset = entries[first].offset, end_offset = entries[end].offset;
    corrupt(first, end, finding);
    strcat(strcat(scenario, ", "), settings);
    router_fixture_run(&f, 3 * SCRUB_MS);
    const bool may_repeat = loss() != NULL && (loss()->effects & LOSS_REPEATS_JOB) != 0;
    assert_true(finding != APPLIED || first_offset < end_offset || loss() == NULL);
    if (loss() != NULL)
        accept_loss(NULL);
    drain(received);
    unsigned lost = 0, repeated = 0;
    for (unsigned number = 0; number < MESSAGES; number++) {
        const bool is_lost = number >= first_offset && number < end_offset;
        assert_true(received[number] != is_lost || (is_acknowledged(number) && !is_lost));
        lost += is_lost && !is_acknowledged(number);
        repeated += received[number] && is_acknowledged(number);
    }
    /* The later acknowledgements are kept, unless the creation of their queue is lost. */
    const uint64_t repeatable = first == FIRST_OWN_INDEX ? MESSAGES : ROUND_MESSAGES / 2 * (end - first);
    assert_true(repeated <= (may_repeat ? repeatable : 0));
    const struct queue_stats stats = visitor_describe(&f.at[0], f.queue_id);
    assert_true(stats.ready + stats.in_flight + stats.delayed == 0);
    assert_true(may_repeat || (stats.removed[QUEUE_RULE_UNREADABLE] == lost && stats.published == MESSAGES));
}

static void test_giving_up_any_entries_of_a_queue_removes_no_other_message(void **state)
{
    static const char *const queues[] = {"", "topic=t", "priorities=3 max-length=100"};
    (void)state;
    for (unsigned variant = 0; variant < 12; variant++) {
        const uint64_t length = variant & 1 ? 3 : 1;
        end_index = ENTRIES_MAX;
        for (uint64_t first = FIRST_OWN_INDEX; first + length < end_index; first++) {
            write_jobs(queues[variant / 4]);
            check_queue_after_loss(queues[variant / 4], first, first + length,
                                   variant & 2 ? UNAPPLIED : APPLIED);
            router_fixture_close(&f);
        }
    }
}

static void test_queue_delivers_the_other_messages_and_keeps_the_unreadable_ones(void **state)
{
    bool received[OFFSETS_MAX];
    (void)state;
    for (int64_t offset = 4; offset <= 12; offset += 8) { /* Open messages, and the backlog. */
        write_jobs("max-attempts=3");
        const uint64_t index = index_of(offset);
        corrupt(index, index + 1, APPLIED);
        await_loss(index, index + 1);
        drain(received);
        for (unsigned number = 0; number < MESSAGES; number++)
            assert_true(received[number] ==
                        (!is_acknowledged(number) && number / ROUND_MESSAGES != offset / 4));
        const struct queue_stats stats = visitor_describe(&f.at[0], f.queue_id);
        const unsigned count = receiver->count;
        assert_true(stats.delayed + stats.ready == (offset == 4 ? 2 : 4) && stats.lost + stats.dropped == 0);

        heal(index);
        AWAIT(receiver->count == count + stats.delayed + stats.ready);
        router_fixture_close(&f);
    }
}

static int print_last_scenario(void **state)
{
    (void)state;
    print_message("the last scenario: %s\n", scenario);
    return 0;
}

#define TEST(name) cmocka_unit_test_teardown(name, print_last_scenario)

int main(int argc, char **argv)
{
    cmocka_set_test_filter(argc > 1 ? argv[1] : NULL);
    const struct CMUnitTest tests[] = {
        TEST(test_hole_stays_an_error_until_it_is_accepted_and_costs_one_batch),
        TEST(test_hole_that_heals_withdraws_its_loss),
        TEST(test_scrubber_continues_after_a_hole),
        TEST(test_kafka_fetch_at_a_hole_gets_an_error_that_clients_report),
        TEST(test_stream_fails_at_a_hole_and_counts_without_it_afterwards),
        TEST(test_giving_up_any_batches_exposes_no_aborted_record_and_hides_no_other),
        TEST(test_operator_chooses_the_outcome_of_a_lost_marker),
        TEST(test_giving_up_any_entries_of_a_queue_removes_no_other_message),
        TEST(test_queue_delivers_the_other_messages_and_keeps_the_unreadable_ones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
