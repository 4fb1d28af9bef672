/* Tests that waiting messages are appended again, so that the start of a private log can be deleted. */
#include "tests/unit/queue/helper_engine.h"

enum { SETTLED = 400, BODY = 4096, HOUR_MS = 3600 * 1000, RELOCATION_MS = 25000 };

static struct rig *start(const char *settings)
{
    struct rig *r = rig_start(settings);
    r->trims = true;
    rig_consume(r, 1, 1000000);
    return r;
}

/* Publishes and acknowledges more than a relocation must free. */
static void add_settled(struct rig *r)
{
    int64_t first = r->end_offset;
    rig_publish(r, SETTLED, MESSAGE(.body_size = BODY));
    rig_run(r, 5);
    rig_settle(r, 1, OUTCOME_DONE, first, SETTLED, 1);
    rig_received(r, 1);
}

/* Publishes a message, whose first delivery fails with a back-off of an hour. */
static void add_backed_off(struct rig *r, struct rig_message message)
{
    rig_publish(r, 1, message);
    rig_run(r, 5);
    rig_settle_with(r, 1, LEASES(r->end_offset - 1, 1, 1),
                    SETTLEMENT(.outcome = OUTCOME_RETRY, .delay_ms = HOUR_MS), true);
}

static void assert_counts(struct rig *r, uint64_t ready, uint64_t delayed, uint64_t acknowledged)
{
    const Flotilla__QueueStats *s = rig_describe(r);
    assert_int_equal(s->ready, ready);
    assert_int_equal(s->delayed, delayed);
    assert_int_equal(s->acknowledged, acknowledged);
    assert_int_equal(s->lost + s->purged + s->dropped + s->expired, 0);
}

TEST(test_delayed_message_is_relocated_once_and_stays_due_at_its_time)
{
    struct rig *r = start("priorities=3");
    int64_t due_ms = rig_now_ms(r) + HOUR_MS;
    rig_publish(r, 1, MESSAGE(.id = "7", .due_in_ms = HOUR_MS, .priority = "2"));
    add_settled(r);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->start_offset, SETTLED + 1);
    assert_counts(r, 0, 1, SETTLED);
    assert_received_after(r, (uint64_t)(due_ms - rig_now_ms(r) - 2), 1, "");
    assert_received(r, 1, "0");
    assert_int_equal(rig_id_at(r, 401), 7);
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 0)->level, 2);
    rig_stop(r);
}

TEST(test_back_off_relocated_twice_keeps_counts_timestamp_and_headers)
{
    struct rig *r = start("");
    int64_t published_ms = rig_now_ms(r);
    add_backed_off(r, MESSAGE(.id = "7"));
    for (int i = 1; i <= 2; i++) {
        add_settled(r);
        rig_run(r, RELOCATION_MS);
        assert_int_equal(r->start_offset, i * (SETTLED + 1));
    }
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_consume(r, 1, 10);
    assert_counts(r, 0, 1, 2 * SETTLED);
    rig_run(r, HOUR_MS);
    const struct rig_delivery *d = (const struct rig_delivery *)r->deliveries.data;
    assert_int_equal(d->failures, 1);
    assert_int_equal(d->timestamp_ms, published_ms);
    assert_int_equal(d->header_count, 1);
    assert_received(r, 1, "0#2");
    rig_stop(r);
}

TEST(test_relocated_message_expires_by_its_original_timestamp)
{
    struct rig *r = start("dead-letter=drop");
    add_backed_off(r, MESSAGE(.ttl = "3599000"));
    add_settled(r);
    assert_received_after(r, HOUR_MS + 1000, 1, "");
    assert_int_equal(r->end_offset, SETTLED + 2);
    assert_int_equal(rig_describe(r)->expired, 1);
    rig_stop(r);
}

TEST(test_election_at_any_entry_of_a_relocation_leaves_each_message_live_once)
{
    for (size_t committed = 0; committed <= 3; committed++) {
        struct rig *r = start("");
        add_backed_off(r, MESSAGE(.id = "1"));
        rig_publish(r, 1, MESSAGE(.id = "2", .due_in_ms = 2 * HOUR_MS));
        add_settled(r);
        rig_run(r, 5);
        r->holds_commits = true;
        rig_run(r, RELOCATION_MS);
        assert_int_equal(r->end_offset, SETTLED + 4);
        rig_commit(r, committed);
        rig_restart_from_snapshot(r, 1);
        rig_elect(r, 1);
        r->holds_commits = false;
        rig_consume(r, 1, 10);
        assert_received_after(r, 2 * HOUR_MS, 1, "0#2 1");
        assert_counts(r, 0, 0, SETTLED);
        rig_stop(r);
    }
}

TEST(test_rejected_relocation_changes_nothing_and_is_repeated)
{
    struct rig *r = start("");
    add_backed_off(r, MESSAGE(0));
    add_settled(r);
    rig_run(r, 5);
    r->propose_error = ERR_READ_ONLY;
    rig_run(r, RELOCATION_MS);
    rig_check_replicas(r);
    assert_int_equal(r->start_offset, 0);
    r->propose_error = 0;
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->start_offset, SETTLED + 1);
    rig_stop(r);
}

TEST(test_relocation_of_many_messages_takes_several_steps)
{
    struct rig *r = start("");
    rig_publish(r, 3000, MESSAGE(.due_in_ms = HOUR_MS));
    for (int i = 0; i < 10; i++)
        add_settled(r);
    rig_run(r, RELOCATION_MS);
    assert_true(r->start_offset >= 3000 + SETTLED);
    assert_int_equal(r->end_offset, 2 * 3000 + 10 * SETTLED);
    assert_counts(r, 0, 3000, 10 * SETTLED);
    rig_run(r, HOUR_MS);
    assert_int_equal(r->deliveries.size / sizeof(struct rig_delivery), 3000);
    rig_stop(r);
}

TEST(test_prefix_with_a_quarter_of_waiting_bytes_is_not_relocated)
{
    struct rig *r = start("");
    rig_publish(r, SETTLED / 3 + 1, MESSAGE(.due_in_ms = HOUR_MS, .body_size = BODY));
    add_settled(r);
    rig_run(r, HOUR_MS / 2);
    assert_int_equal(r->start_offset, 0);
    add_settled(r);
    rig_run(r, RELOCATION_MS);
    assert_true(r->start_offset > SETTLED);
    rig_stop(r);
}

static void erase_below(struct rig *r, int64_t offset)
{
    r->leader->log.listener->release_below(r->leader->log.listener_data, offset);
}

/* The first erasure has no settled record to free, so its survey ends without a result. */
TEST(test_erasure_does_not_wait_for_the_pause_after_an_earlier_survey)
{
    enum { WATCH_MS = 2000 };
    struct rig *r = start("");
    add_backed_off(r, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(0));
    rig_run(r, 5);
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    erase_below(r, 1);
    rig_run(r, WATCH_MS + 500);
    assert_int_equal(r->start_offset, 0);

    erase_below(r, 2);
    rig_run(r, WATCH_MS + 500);
    assert_int_equal(r->start_offset, 2);
    assert_counts(r, 0, 1, 1);
    rig_stop(r);
}

/* Publishes and acknowledges as much as add_settled with the priority 1, while lower ones wait. */
static void add_urgent(struct rig *r)
{
    const int64_t first = r->end_offset;
    rig_publish(r, SETTLED, MESSAGE(.priority = "1", .body_size = BODY));
    rig_run(r, 5);
    rig_consume(r, 2, SETTLED);
    rig_run(r, 50);
    rig_settle(r, 2, OUTCOME_DONE, first, SETTLED, 1);
    rig_detach(r, 2);
    rig_run(r, 5);
    rig_received(r, 2);
}

static struct rig *start_idle(const char *settings)
{
    struct rig *r = rig_start(settings);
    r->trims = true;
    return r;
}

TEST(test_waiting_low_priority_frees_the_log_and_keeps_its_order)
{
    static const char *const settings[] = {"priorities=2", "priorities=32;max-length=5000;max-bytes=9000000",
                                           "priorities=2;count-backlog=true",
                                           "amqp-type=quorum;priorities=32"};
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        struct rig *r = start_idle(settings[i]);
        rig_publish(r, 1000, MESSAGE(.priority = "0"));
        add_urgent(r);
        rig_publish(r, 1, MESSAGE(.priority = "0"));
        rig_run(r, RELOCATION_MS);
        assert_int_equal(r->start_offset, 1000 + SETTLED);
        assert_counts(r, 1001, 0, SETTLED);
        add_urgent(r);
        rig_publish(r, 1, MESSAGE(.priority = "0"));
        rig_run(r, 5);
        rig_elect(r, 1);
        rig_run(r, RELOCATION_MS);
        assert_int_equal(r->start_offset, 2001 + 2 * SETTLED);
        assert_counts(r, 1002, 0, 2 * SETTLED);
        rig_consume(r, 1, 2000);
        assert_received_after(r, 100, 1, "0-999 1400 2801");
        rig_stop(r);
    }
}

TEST(test_relocated_backlog_keeps_its_keys_and_its_ttl)
{
    struct rig *r = start_idle("order=key;dead-letter=drop");
    rig_publish(r, 1, MESSAGE(.ttl = "60000"));
    rig_publish(r, 2, MESSAGE(.key = "k"));
    rig_publish(r, SETTLED, MESSAGE(.body_size = BODY));
    rig_run(r, 5);
    assert_int_equal(rig_scan(r, SCAN(DISCARD, .from_offset = 3, .max_messages = SETTLED))->count, SETTLED);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->start_offset, 3 + SETTLED);
    rig_run(r, 60000 - RELOCATION_MS);
    assert_int_equal(rig_describe(r)->expired, 1);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "1");
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    assert_received(r, 1, "2");
    rig_stop(r);
}

TEST(test_relocated_backlog_keeps_its_place_among_requeued_and_due_messages)
{
    struct rig *r = start_idle("amqp-type=quorum;priorities=32;max-attempts=none");
    rig_publish(r, 1, MESSAGE(.priority = "0", .due_in_ms = 1000));
    rig_publish(r, 3, MESSAGE(.priority = "0"));
    rig_consume(r, 1, 2);
    assert_received(r, 1, "1-2");
    for (int64_t offset = 1; offset <= 2; offset++) {
        rig_settle(r, 1, OUTCOME_RELEASE, offset, 1, 1);
        rig_publish(r, 1, MESSAGE(.priority = "0"));
        rig_run(r, 5);
    }
    add_urgent(r);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->start_offset, 6 + SETTLED);
    rig_credit(r, 1, 10);
    assert_received(r, 1, "0 3 1#2 4 2#2 5");
    rig_stop(r);
}

TEST(test_waiting_head_does_not_keep_the_messages_taken_behind_it)
{
    enum { DISCARDED, SELECTED, BLOCKED, WAYS };
    for (int way = 0; way < WAYS; way++) {
        struct rig *r = start_idle(way == BLOCKED ? "order=key" : "");
        rig_publish(r, 2, MESSAGE(.key = "k"));
        rig_publish(r, SETTLED, MESSAGE(.color = "red", .body_size = BODY));
        rig_run(r, 5);
        if (way == DISCARDED) {
            assert_int_equal(rig_scan(r, SCAN(DISCARD, .from_offset = 2, .max_messages = SETTLED))->count,
                             SETTLED);
        } else {
            rig_attach(r, 1, ATTACH(.is_consumer = true, .selector = way == SELECTED ? "color = 'red'" : ""));
            rig_credit(r, 1, 1000);
            rig_run(r, 50);
            rig_settle(r, 1, OUTCOME_DONE, 2, SETTLED, 1);
        }
        rig_run(r, RELOCATION_MS);
        assert_int_equal(r->start_offset, 2 + SETTLED);
        assert_int_equal(rig_describe(r)->ready, way == BLOCKED ? 1 : 2);
        rig_stop(r);
    }
}

TEST(test_relocation_opens_a_limited_part_of_the_backlog)
{
    struct rig *r = start_idle("priorities=2");
    for (int i = 0; i < 17; i++)
        rig_publish(r, 1000, MESSAGE(.priority = "0"));
    for (int i = 0; i < 3; i++)
        add_urgent(r);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(rig_committed_state(r)->open.messages, 0);
    assert_counts(r, 17000, 0, 3 * SETTLED);
    rig_stop(r);
}

TEST(test_shared_log_is_not_relocated)
{
    struct rig *r = start("topic=t");
    rig_publish(r, 1, MESSAGE(.due_in_ms = HOUR_MS));
    add_settled(r);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->end_offset, SETTLED + 1);
    rig_stop(r);
}

TEST(test_leased_messages_free_the_log_and_keep_their_leases)
{
    struct rig *r = start("backoff-on=none");
    rig_publish(r, 1, MESSAGE(.id = "7"));
    rig_publish(r, 1, MESSAGE(.id = "8"));
    for (int i = 1; i <= 2; i++) {
        add_settled(r);
        assert_received_after(r, 2500, 1, "");
        assert_int_equal(r->start_offset, i * (SETTLED + 2));
    }
    assert_int_equal(rig_scan(r, SCAN(COUNT))->count, 2);
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    rig_settle(r, 1, OUTCOME_RETRY, 1, 1, 1);
    rig_run(r, 5);
    assert_int_equal(((const struct rig_delivery *)r->deliveries.data)->id, 8);
    assert_received(r, 1, "1#2");
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 2);
    assert_counts(r, 0, 0, 2 * SETTLED + 2);
    assert_int_equal(r->start_offset, r->end_offset);
    rig_stop(r);
}

TEST(test_relocated_message_stays_ahead_of_a_follower_of_its_key)
{
    struct rig *r = start("order=key");
    add_backed_off(r, MESSAGE(.key = "a"));
    add_settled(r);
    rig_publish(r, 1, MESSAGE(.key = "a"));
    assert_received_after(r, HOUR_MS + 1000, 1, "0#2");
    assert_int_equal(r->start_offset, SETTLED + 1);
    rig_stop(r);
}

TEST(test_relocated_message_still_blocks_its_key)
{
    struct rig *r = start("order=key");
    add_backed_off(r, MESSAGE(.key = "a"));
    add_settled(r);
    rig_run(r, RELOCATION_MS);
    rig_publish(r, 1, MESSAGE(.key = "a"));
    assert_received_after(r, HOUR_MS, 1, "0#2");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 2);
    assert_received(r, 1, "402");
    rig_stop(r);
}

TEST(test_relocation_neither_shortens_nor_renews_the_window_of_duplicates)
{
    struct rig *r = start("dedup-window=60s");
    rig_run(r, 5);
    rig_publish(r, 1, MESSAGE(.id = "7", .due_in_ms = HOUR_MS));
    add_settled(r);
    rig_run(r, 50000);
    assert_int_equal(r->start_offset, SETTLED + 1);
    rig_publish(r, 1, MESSAGE(.id = "7"));
    assert_int_equal(rig_await(r)->error, ERR_QUEUE_FULL);
    rig_run(r, 10000);
    rig_publish(r, 1, MESSAGE(.id = "7"));
    assert_received(r, 1, "402");
    rig_stop(r);
}

TEST(test_relocated_message_does_not_count_towards_the_length)
{
    struct rig *r = start("max-length=1;overflow=reject-publish");
    rig_run(r, 5);
    add_backed_off(r, MESSAGE(0));
    add_settled(r);
    rig_cancel(r, 1);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(r->start_offset, SETTLED + 1);
    rig_publish(r, 1, MESSAGE(0));
    assert_int_equal(rig_await(r)->error, 0);
    rig_publish(r, 1, MESSAGE(0));
    assert_int_equal(rig_await(r)->error, ERR_QUEUE_FULL);
    assert_counts(r, 1, 1, SETTLED);
    rig_stop(r);
}

TEST(test_slow_browser_delays_no_relocation_and_sees_each_message_once)
{
    enum { DELAYED = 4 };
    struct rig *r = start("");
    rig_publish(r, DELAYED, MESSAGE(.due_in_ms = HOUR_MS));
    for (int64_t i = 0, from = 0, end = 0; i <= DELAYED; i++) {
        add_settled(r);
        int64_t settled_end = r->end_offset;
        const Flotilla__QueueResult *page =
            rig_scan(r, SCAN(LIST, .from_offset = from, .end_offset = end, .max_messages = 1));
        assert_int_equal(page->count, i < DELAYED);
        from = page->next_offset;
        end = page->end_offset;
        rig_run(r, 5000);
        assert_int_equal(r->start_offset, settled_end);
    }
    assert_int_equal(rig_scan(r, SCAN(DISCARD, .from_offset = 1, .end_offset = 2))->count, 1);
    assert_int_equal(rig_describe(r)->delayed, DELAYED - 1);
    assert_received_after(r, HOUR_MS, 1, "0 2-3");
    rig_stop(r);
}

static void assert_scans_delay_new_offsets(Flotilla__QueueScan scan, int limit_ms)
{
    enum { KEPT = 4096, DELAYED = KEPT + 200 };
    struct rig *r = start("");
    rig_publish(r, DELAYED, MESSAGE(.due_in_ms = HOUR_MS));
    for (int i = 0; i < 12; i++)
        add_settled(r);
    scan.from_offset = KEPT + 1;
    for (int elapsed_ms = 0; elapsed_ms <= limit_ms; elapsed_ms += 5000) {
        assert_true(r->start_offset <= KEPT);
        rig_scan(r, scan);
        rig_run(r, 5000);
    }
    assert_true(r->start_offset > DELAYED + SETTLED);
    uint64_t left =
        DELAYED - (scan.action == FLOTILLA__SCAN_ACTION__SCAN_LIST ? 0 : (uint64_t)limit_ms / 5000 + 1);
    assert_int_equal(rig_describe(r)->delayed, left);
    rig_run(r, HOUR_MS);
    assert_int_equal(r->deliveries.size / sizeof(struct rig_delivery), left);
    rig_stop(r);
}

TEST(test_scans_delay_new_offsets_for_a_limited_time)
{
    assert_scans_delay_new_offsets(SCAN(LIST, .max_messages = 1), 30000);
    assert_scans_delay_new_offsets(SCAN(DISCARD, .max_messages = 1), 600000);
}

TEST(test_scan_fails_instead_of_missing_renumbered_messages)
{
    enum { DELAYED = 4096 + 200 };
    struct rig *r = start("");
    rig_publish(r, DELAYED, MESSAGE(.due_in_ms = HOUR_MS));
    for (int i = 0; i < 12; i++)
        add_settled(r);
    int64_t end = rig_scan(r, SCAN(LIST, .max_messages = 1))->end_offset;
    Flotilla__QueueScan scan = SCAN(DISCARD, .from_offset = DELAYED - 1, .end_offset = end, .horizon = end);
    rig_run(r, RELOCATION_MS);
    assert_int_equal(rig_scan(r, scan)->error, ERR_CONFLICT);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    assert_int_equal(rig_scan(r, scan)->error, ERR_CONFLICT);
    scan.from_offset = DELAYED; /* This scan has passed them all. */
    assert_int_equal(rig_scan(r, scan)->error, 0);

    uint64_t count = 0;
    for (scan = SCAN(COUNT, .horizon = r->end_offset); scan.from_offset < scan.horizon;) {
        const Flotilla__QueueResult *page = rig_scan(r, scan);
        assert_int_equal(page->error, 0);
        count += page->count;
        scan.from_offset = page->next_offset;
    }
    assert_int_equal(count, DELAYED);
    rig_stop(r);
}

TEST(test_relocated_and_other_delayed_messages_stay_in_due_order)
{
    struct rig *r = start("");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 300000));
    rig_publish(r, 1, MESSAGE(.due_in_ms = 100000));
    add_settled(r);
    rig_cancel(r, 1);
    rig_run(r, RELOCATION_MS);
    rig_publish(r, 1, MESSAGE(.due_in_ms = 200000));
    rig_run(r, 300000);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "1 404 0");
    rig_stop(r);
}

/* Returns false if the leader has asked for the batch to be sent again. */
static bool append_in_transaction(struct rig *r, int64_t producer)
{
    struct batch_header header;
    rig_stage(r, MESSAGE(0));
    struct slice batch = rig_take_staged(r);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    header.attributes |= BATCH_TRANSACTIONAL;
    header.producer_id = producer;
    batch_seal(batch.data, &header);
    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    rig_send(r, 0, &FRAME(APPEND, append, &append), &batch);
    slice_unref(&batch);
    return rig_await(r)->error != ERR_QUEUE_LOADING;
}

TEST(test_overlapping_transactions_delay_a_relocation_for_a_limited_time)
{
    struct rig *r = start("");
    add_backed_off(r, MESSAGE(0));
    add_settled(r);
    unsigned held_back = 0;
    bool is_open = false;
    for (int64_t turn = 1; turn <= 60; turn++) {
        bool has_opened = append_in_transaction(r, turn % 2);
        if (is_open) {
            assert_true(append_in_transaction(r, (turn - 1) % 2));
            rig_end_transaction(r, (turn - 1) % 2, false);
        }
        is_open = has_opened;
        held_back += !has_opened;
        rig_run(r, 100);
    }
    assert_true(r->start_offset > SETTLED);
    assert_int_equal(held_back, 1);
    rig_stop(r);
}
