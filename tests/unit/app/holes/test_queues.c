/* Tests what queues do about entries that no replica can read. */
#include "node/service/queues/consume/leases.h"
#include "tests/unit/app/holes/fixture.h"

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

TEST_FIXTURE(NULL, print_last_scenario);

TEST(test_giving_up_any_entries_of_a_queue_removes_no_other_message)
{
    static const char *const queues[] = {"", "topic=t", "priorities=3 max-length=100"};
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

TEST(test_queue_delivers_the_other_messages_and_keeps_the_unreadable_ones)
{
    bool received[OFFSETS_MAX];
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

/* A setting gets the first of a few values that it allows, unless it is listed here. NULL omits one that does
 * not fit a single consumer of one log on one node. */
static const struct queue_setting samples[] = {
    {"topic", "topic=t"},   {"filter", "topic=t filter=TRUE"},
    {"delay", "delay=20s"}, {"paused", NULL},
    {"stream", NULL},       {"auto-delete", NULL},
    {"start-time", NULL},   {"partitions", NULL},
    {"replicas", NULL},     {"require-encryption", NULL},
};

/* Returns false if the key has no sample. */
static bool format_sample(const struct queue_setting_key *key, char *text, size_t size)
{
    static const char *const values[] = {"1h", "1000", "3", "true", "false", "key"};
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++)
        if (strcmp(samples[i].name, key->name) == 0)
            return samples[i].value != NULL && snprintf(text, size, "%s", samples[i].value) > 0;

    const bool is_free_text = key->default_value == NULL || key->default_value[0] == '\0';
    for (size_t i = 0; i < sizeof values / sizeof *values && !is_free_text; i++) {
        const struct queue_setting setting = {key->name, values[i]};
        struct queue_settings parsed;
        if (strcmp(values[i], key->default_value) != 0 &&
            queue_settings_parse(&parsed, &setting, 1, NULL) == 0)
            return snprintf(text, size, "%s=%s", key->name, values[i]) > 0;
    }
    return false;
}

/* Acknowledges the messages that arrive, and counts them by their number. Returns the receiver's error. */
static int count_deliveries(unsigned deliveries[MESSAGES])
{
    bool received[OFFSETS_MAX];
    drain(received);
    for (unsigned s = 0; s < 20 && receiver->end_status == 0; s++)
        router_fixture_run(&f, 1000);
    for (unsigned i = 0; i < receiver->count; i++)
        deliveries[receiver->messages[i].number]++;
    const int status = receiver->end_status;
    test_receiver_close(receiver);
    return status;
}

static bool reject_delivery(void *data, const struct delivery *delivery)
{
    (void)data;
    fail_msg("offset %" PRId64 " is delivered after the consumer has failed", delivery->ref.offset);
    return false;
}

static void on_received(void *outcome, int status)
{
    *(struct call_outcome *)outcome = (struct call_outcome){true, status};
}

static void expect_receive_to_fail(void)
{
    struct call_outcome outcome = {0};
    struct lease_receive req = {f.queue_id,
                                1,
                                4096,
                                .lease_ms = LEASE_FROM_SETTINGS,
                                .data = &outcome,
                                .deliver = reject_delivery,
                                .done = on_received};
    assert_int_equal(lease_receive(&f.at[0].session, &req), 0);
    assert_int_equal(await_call(cluster, &outcome), ERR_CORRUPT);
    assert_non_null(strstr(req.message, "flotilla cluster accept-loss"));
}

static void expect_scan_to_fail(void)
{
    struct scan scan = {.action = SCAN_COUNT};
    for (int status = 0; status != ERR_CORRUPT;) {
        struct call_outcome outcome = {0};
        struct inspect_req req = {.data = &outcome, .timeout_ms = 10000};
        queue_scan(&f.at[0].session, &req, f.queue_id, &scan, on_inspected);
        status = await_call(cluster, &outcome);
        assert_true(status == ERR_CORRUPT || (status == 0 && !req.is_complete));
        scan.cursor = req.cursor;
    }
}

/* Returns true if the queue has waited at the hole. */
static bool check_queue_at_hole(const char *settings)
{
    enum { LOST_ROUND = 2 };
    unsigned deliveries[MESSAGES] = {0}, delivered = 0;
    open_cluster(1, "");
    declare_queue(settings);
    for (unsigned round = 0; round < ROUNDS; round++) {
        if (strstr(settings, "topic=") != NULL)
            test_publish_to_topic(publisher, "t", ROUND_MESSAGES);
        else
            test_publish(publisher, "q", ROUND_MESSAGES);
        test_publisher_confirm(publisher);
    }
    list_entries();
    const uint64_t index = index_of(LOST_ROUND * ROUND_MESSAGES);
    corrupt(index, index + 1, APPLIED);
    strcat(strcat(scenario, ", "), settings);
    await_loss(index, index + 1);

    const int status = count_deliveries(deliveries);
    for (unsigned number = 0; number < MESSAGES; number++)
        delivered += deliveries[number];
    assert_int_equal(status, delivered == MESSAGES - ROUND_MESSAGES ? 0 : ERR_CORRUPT);
    if (status != 0)
        expect_receive_to_fail();
    expect_scan_to_fail();

    accept_loss(NULL);
    assert_int_equal(count_deliveries(deliveries), 0);
    for (unsigned number = 0; number < MESSAGES; number++)
        assert_int_equal(deliveries[number], number / ROUND_MESSAGES != LOST_ROUND);
    router_fixture_close(&f);
    return status != 0;
}

TEST(test_queue_with_any_setting_passes_a_hole_or_reports_it)
{
    const struct queue_setting_key *key;
    char settings[64];
    unsigned waiting = 0;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (format_sample(key, settings, sizeof settings))
            waiting += check_queue_at_hole(settings);
    assert_true(waiting >= 4); /* Priorities, order by key, a filter and a delay. */
}

TEST(test_consumer_keeps_its_other_partition_until_that_is_idle)
{
    unsigned expected = 0;
    open_cluster(1, "");
    declare_queue("partitions=2 priorities=3");
    for (unsigned i = 0; i < MESSAGES; i++) {
        test_publish(publisher, "q", 1);
        test_publisher_confirm(publisher);
        expected += publisher->partition[i] == 1;
    }
    list_entries();
    corrupt(index_of(0), index_of(0) + 1, APPLIED);
    await_loss(index_of(0), index_of(0) + 1);

    test_consume(receiver, &f.at[0], f.queue_id, 0);
    test_settle(receiver, receiver->count, OUTCOME_DONE);
    receiver->acknowledges = true;
    memset(publisher, 0, sizeof *publisher);
    test_publisher_open(publisher, &f.at[0], (struct publisher_options){0});
    for (unsigned i = 0, end = expected + 20; expected < end; i++) {
        test_publish(publisher, "q", 1);
        test_publisher_confirm(publisher);
        if (publisher->partition[i] == 1) {
            expected++;
            router_fixture_run(&f, 1000);
        }
    }
    assert_true(receiver->end_status == 0 && receiver->count == expected);
    AWAIT(receiver->end_status == ERR_CORRUPT);
    router_fixture_close(&f);
}
