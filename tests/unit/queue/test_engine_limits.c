/* The ways in which messages and queues end without a consumer: expiry, limits, purges, scans and deletion.
 */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/queue/policy.h"
#include "tests/unit/queue/helper_engine.h"
#include <stdio.h>

static const struct rig_message PLAIN = {0};

enum { GRACE_MS = 1100 }; /* Exceeds a new leader's wait for the consumers. */

/* Compares the verdicts of the last append with letters: accepted, full, duplicate. */
static void assert_verdicts(struct rig *r, int error, const char *expected)
{
    const Flotilla__QueueResult *result = rig_await(r);
    char letters[16] = "";
    for (size_t i = 0; i < result->verdicts.len; i++)
        letters[i] = "afd"[result->verdicts.data[i]];
    assert_int_equal(result->error, error);
    assert_string_equal(letters, expected);
}

TEST(test_ttl_expires_on_time_behind_a_delayed_head)
{
    struct rig *r = rig_start("ttl=100ms;dead-letter=drop");
    rig_stage(r, MESSAGE(.due_in_ms = 5000));
    rig_stage(r, MESSAGE(.ttl = "50"));
    rig_stage(r, MESSAGE(.ttl = "900"));
    rig_publish_staged(r);
    rig_run(r, 49);
    assert_int_equal(rig_committed_state(r)->totals[TOTAL_EXPIRED], 0);
    rig_run(r, 2);
    assert_int_equal(rig_committed_state(r)->totals[TOTAL_EXPIRED], 1);
    rig_run(r, 50);
    assert_int_equal(rig_committed_state(r)->totals[TOTAL_EXPIRED], 2);
    rig_run(r, 4990);
    assert_int_equal(rig_describe(r)->ready, 1);
    rig_run(r, 20);
    assert_int_equal(rig_describe(r)->dropped, 3);
    rig_stop(r);
}

TEST(test_expired_message_behind_the_head_is_not_delivered)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, PLAIN);
    rig_publish(r, 1, MESSAGE(.ttl = "1"));
    rig_publish(r, 1, PLAIN);
    rig_run(r, 5);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0 2");
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 1)->reason, DEATH_EXPIRED);
    rig_stop(r);
}

TEST(test_ttl_of_zero_delivers_immediately_or_expires)
{
    struct rig *r = rig_start("ttl=0ms");
    rig_consume(r, 1, 1);
    rig_publish(r, 2, PLAIN);
    assert_received(r, 1, "0");
    rig_credit(r, 1, 5);
    rig_settle(r, 1, OUTCOME_RELEASE, 0, 1, 1);
    assert_received(r, 1, "");
    assert_int_equal(rig_describe(r)->expired, 2);
    rig_stop(r);
}

TEST(test_nothing_expires_while_the_clock_is_untrusted)
{
    struct rig *r = rig_start("ttl=10ms");
    rig_publish(r, 1, PLAIN);
    rig_run(r, 5);
    r->clock_is_untrusted = true;
    rig_elect(r, 1);
    rig_run(r, 3000);
    assert_int_equal(rig_committed_state(r)->totals[TOTAL_EXPIRED], 0);
    r->clock_is_untrusted = false;
    rig_run(r, 1100);
    assert_int_equal(rig_committed_state(r)->totals[TOTAL_EXPIRED], 1);
    rig_stop(r);
}

TEST(test_drop_head_counts_only_ready_messages)
{
    struct rig *r = rig_start("max-length=2;dead-letter=drop");
    rig_consume(r, 1, 1);
    rig_publish(r, 1, MESSAGE(.due_in_ms = 60000));
    rig_publish(r, 5, PLAIN);
    assert_received(r, 1, "1");
    assert_int_equal(rig_describe(r)->dropped, 2);
    rig_elect(r, 1);
    rig_publish(r, 1, PLAIN);
    assert_int_equal(rig_describe(r)->dropped, 2); /* The consumer may be about to return. */
    assert_int_equal(rig_describe(r)->consumers, 1);
    rig_run(r, GRACE_MS);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "5-6");
    rig_stop(r);
}

TEST(test_max_bytes_counts_bodies_of_returned_messages_too)
{
    struct rig *r = rig_start("max-bytes=250");
    rig_publish(r, 2, MESSAGE(.body_size = 100));
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_publish(r, 5, MESSAGE(.body_size = 30));
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_detach(r, 1);
    rig_run(r, GRACE_MS);
    assert_int_equal(rig_describe(r)->ready, 6);
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 0)->reason, DEATH_MAXLEN);
    rig_stop(r);
}

TEST(test_lowered_max_length_drops_a_cold_backlog)
{
    struct rig *r = rig_start("dead-letter=drop");
    rig_publish(r, 10000, PLAIN);
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_define(r, 1, "max-length=3;dead-letter=drop");
    assert_int_equal(rig_describe(r)->dropped, 9997);
    rig_stop(r);
}

TEST(test_max_length_of_a_filtered_queue_counts_matches)
{
    struct rig *r = rig_start("topic=t;filter=color = 'red';max-length=2;dead-letter=drop");
    for (int i = 0; i < 6; i++)
        rig_publish(r, 1, MESSAGE(.color = i % 2 == 0 ? "red" : "blue"));
    rig_run(r, 5);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "2 4");
    rig_stop(r);
}

TEST(test_reject_publish_gives_a_verdict_per_record)
{
    struct rig *r = rig_start("max-length=3;overflow=reject-publish");
    rig_publish(r, 2, PLAIN);
    rig_publish(r, 3, PLAIN);
    assert_verdicts(r, ERR_QUEUE_FULL, "aff");
    rig_publish(r, 1, PLAIN);
    assert_verdicts(r, 0, "");
    rig_consume(r, 1, 5);
    assert_received(r, 1, "0-2");
    rig_publish(r, 6, PLAIN);
    assert_verdicts(r, ERR_QUEUE_FULL, "aaaaaf");
    rig_stop(r);
}

TEST(test_reject_publish_accepts_batches_for_a_waiting_consumer)
{
    struct rig *r = rig_start("max-length=1;overflow=reject-publish");
    rig_consume(r, 1, 4);
    rig_publish(r, 2, PLAIN);
    rig_publish(r, 4, PLAIN);
    assert_verdicts(r, ERR_QUEUE_FULL, "aaaf");
    rig_stop(r);
}

TEST(test_reject_publish_dlx_dead_letters_the_rejected_records)
{
    struct rig *r = rig_start("max-length=1;overflow=reject-publish-dlx");
    rig_publish(r, 3, PLAIN);
    assert_verdicts(r, 0, "aff");
    assert_int_equal(rig_describe(r)->moving, 2);
    assert_int_equal(rig_describe(r)->ready, 1);
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 2)->reason, DEATH_MAXLEN);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0");
    assert_int_equal(rig_committed_state(r)->skipped.count, 0);
    rig_stop(r);
}

TEST(test_repetition_of_a_rejected_record_is_not_confirmed_with_it)
{
    struct rig *r = rig_start("dedup-window=1s;max-length=1;overflow=reject-publish");
    rig_run(r, 5);
    rig_publish(r, 1, MESSAGE(.id = "1"));
    rig_run(r, 5);
    /* The router keeps the repetition with the batch, so it shares the result of the second attempt. */
    rig_publish(r, 2, MESSAGE(.id = "2"));
    assert_verdicts(r, ERR_QUEUE_FULL, "ad");
    rig_publish(r, 1, MESSAGE(.id = "2"));
    assert_verdicts(r, ERR_QUEUE_FULL, "f");
    rig_stop(r);
}

TEST(test_purge_removes_all_but_leased_and_moving_messages)
{
    struct rig *r = rig_start("");
    rig_publish(r, 10, MESSAGE(.due_in_ms = 100));
    rig_publish(r, 1000, PLAIN);
    rig_consume(r, 1, 3);
    assert_received(r, 1, "10-12");
    rig_settle(r, 1, OUTCOME_RETRY, 10, 1, 1);
    rig_settle(r, 1, OUTCOME_DEAD, 11, 1, 1);
    assert_int_equal(rig_purge(r), 1008);
    rig_credit(r, 1, 100);
    rig_publish(r, 1, MESSAGE(.due_in_ms = 200));
    assert_int_equal(rig_describe(r)->delayed, 1);
    assert_received_after(r, 5000, 1, "1010");
    rig_stop(r);
}

TEST(test_retention_without_hold_counts_lost_messages)
{
    struct rig *r = rig_start("topic=t;hold=false");
    rig_publish(r, 2, MESSAGE(.due_in_ms = 100));
    rig_publish(r, 8, PLAIN);
    rig_consume(r, 1, 2);
    assert_received(r, 1, "2-3");
    rig_settle(r, 1, OUTCOME_RELEASE, 2, 1, 1);
    assert_int_equal(rig_held_offset(r, 1), INT64_MAX);
    r->start_offset = 7;
    rig_credit(r, 1, 10);
    assert_received_after(r, 200, 1, "7-9");
    assert_int_equal(rig_describe(r)->lost, 6);
    assert_int_equal(rig_describe(r)->ready, 0);
    rig_stop(r);
}

TEST(test_scan_lists_each_state_in_steps)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 1000));
    rig_publish(r, 5000, PLAIN);
    rig_consume(r, 1, 3);
    rig_run(r, 5);
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    rig_settle(r, 1, OUTCOME_DEAD, 2, 1, 1);
    const Flotilla__QueueResult *result = rig_scan(r, SCAN(LIST, .max_messages = 5));
    const uint32_t states[] = {MESSAGE_DELAYED, MESSAGE_MOVING, MESSAGE_LEASED, MESSAGE_READY};
    assert_int_equal(result->n_runs, 4);
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(result->runs[i]->state, states[i]);
    assert_int_equal(result->next_offset, 6);
    uint64_t count = 0, steps = 0;
    for (int64_t offset = 0; offset < 5001; offset = result->next_offset, steps++) {
        result = rig_scan(r, SCAN(COUNT, .from_offset = offset));
        count += result->count;
    }
    assert_int_equal(count, 4999); /* The moving message is not counted. */
    assert_true(steps > 1);
    rig_stop(r);
}

TEST(test_scan_discards_and_redrives_selected_messages_of_the_backlog)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, MESSAGE(.color = "red", .due_in_ms = 100));
    for (int i = 1; i <= 6; i++)
        rig_publish(r, 1, MESSAGE(.color = i % 2 == 0 ? "red" : "blue"));
    assert_int_equal(rig_scan(r, SCAN(DISCARD, .selector = (char *)"color = 'red'"))->count, 4);
    r->queues[2].state = RIG_DELETED; /* The scan would wait for an unknown target. */
    assert_int_equal(
        rig_scan(r, SCAN(REDRIVE, .from_offset = 3, .end_offset = 4, .target_queue_id = 2))->count, 1);
    assert_int_equal(rig_scan(r, SCAN(COUNT, .dead_queue = (char *)"other"))->count, 0);
    const Flotilla__QueueStats *stats = rig_describe(r);
    assert_int_equal(stats->ready, 2);
    assert_int_equal(stats->delayed, 0);
    assert_int_equal(stats->moving, 1);
    rig_consume(r, 1, 10);
    assert_received_after(r, 200, 1, "1 5");
    assert_int_equal(rig_committed_state(r)->skipped.count, 0);
    assert_int_equal(rig_describe(r)->lost, 0);
    rig_stop(r);
}

TEST(test_auto_delete_waits_for_a_consumer_and_for_the_grace)
{
    struct rig *r = rig_start("auto-delete=true");
    rig_run(r, 10000);
    rig_consume(r, 1, 1);
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_run(r, HOLDER_GRACE_MS - 100);
    rig_consume(r, 1, 1);
    rig_run(r, 1000);
    assert_int_equal(r->deletions, 0);
    rig_cancel(r, 1);
    rig_run(r, 5);
    assert_int_equal(r->deletions, 1);
    rig_stop(r);
}

static int redeclare(struct rig *r)
{
    Flotilla__QueueDescribe describe = FLOTILLA__QUEUE_DESCRIBE__INIT;
    describe.counts_as_use = describe.is_declaration = true;
    rig_send(r, 0, &FRAME(DESCRIBE, describe, &describe), NULL);
    return rig_await(r)->error;
}

TEST(test_declaration_does_not_revive_a_queue_whose_deletion_awaits_the_metadata)
{
    struct rig *r = rig_start("auto-delete=true");
    r->metadata->version = 1; /* The leader reserves 0 for a consumer that was lost. */
    rig_consume(r, 1, 1);
    rig_run(r, 5);
    r->metadata_is_stale = true;
    assert_int_equal(redeclare(r), 0);
    rig_cancel(r, 1);
    rig_run(r, 5);
    assert_int_equal(redeclare(r), ERR_QUEUE_LOADING);
    assert_int_equal(r->deletions, 0);
    r->metadata_is_stale = false;
    rig_run(r, 200);
    assert_int_equal(redeclare(r), ERR_UNKNOWN_QUEUE);
    assert_int_equal(r->deletions, 1);
    rig_stop(r);
}

TEST(test_auto_delete_after_an_election_waits_only_for_recorded_consumers)
{
    struct rig *r = rig_start("auto-delete=true");
    rig_consume(r, 1, 1);
    rig_consume(r, 2, 1);
    rig_run(r, 5);
    rig_elect(r, 1);
    for (uint64_t holder = 1; holder <= 2; holder++) {
        assert_int_equal(redeclare(r), 0);
        rig_consume(r, holder, 1);
        rig_cancel(r, holder);
        rig_run(r, 5);
    }
    assert_int_equal(redeclare(r), ERR_UNKNOWN_QUEUE);
    assert_int_equal(r->deletions, 1);
    rig_stop(r);
}

TEST(test_election_does_not_revive_a_queue_that_was_not_doomed_yet)
{
    struct rig *r = rig_start("auto-delete=true");
    rig_consume(r, 1, 1);
    r->metadata_is_stale = true;
    rig_cancel(r, 1);
    rig_run(r, 5);
    rig_elect(r, 1);
    assert_int_equal(redeclare(r), ERR_QUEUE_LOADING);
    r->metadata_is_stale = false;
    rig_run(r, 200);
    assert_int_equal(r->deletions, 1);
    rig_stop(r);
}

TEST(test_expires_restarts_with_each_use)
{
    struct rig *r = rig_start("expires=1s");
    rig_attach(r, 1, ATTACH());
    rig_run(r, 900);
    rig_poll(r, 1, 1, false);
    rig_run(r, 900);
    rig_describe(r);
    assert_int_equal(r->deletions, 0);
    rig_run(r, 110);
    assert_int_equal(r->deletions, 1);
    rig_stop(r);
}

TEST(test_deleted_queue_detaches_its_holders_and_releases_the_log)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 1);
    rig_run(r, 5);
    rig_delete(r, 1);
    rig_run(r, 5);
    assert_int_equal(r->detached_error, ERR_UNKNOWN_QUEUE);
    assert_int_equal(rig_held_offset(r, 1), INT64_MAX);
    assert_null(rig_committed_state(r));
    rig_stop(r);
}

TEST(test_log_without_queues_has_no_leader_state_and_no_snapshot)
{
    struct rig *r = rig_start(NULL);
    struct bytes snapshot = {0};
    r->leader->log.listener->snapshot(r->leader->log.listener_data, &snapshot);
    assert_int_equal(snapshot.size, 0);
    assert_null(queue_engine_probe(r->leader->engine).ahead);
    rig_stop(r);
}

TEST(test_outdated_settings_discard_nothing)
{
    static const char *const outdated[] = {"ttl=10ms", "max-length=0"};
    for (size_t i = 0; i < sizeof outdated / sizeof outdated[0]; i++) {
        char settings[64];
        snprintf(settings, sizeof settings, "dead-letter=drop;%s", outdated[i]);
        struct rig *r = rig_start(settings);
        r->metadata_is_stale = true;
        rig_publish(r, 3, PLAIN);
        rig_run(r, 2000);
        rig_define(r, 1, "dead-letter=drop");
        r->metadata_is_stale = false;
        rig_run(r, 2000);
        assert_int_equal(rig_describe(r)->ready, 3);
        rig_stop(r);
    }
}

/* Gives the queue a policy with this `ttl`, which may be "none". */
static void set_policy_ttl(struct rig *r, const char *ttl)
{
    static struct queue_setting setting;
    static const struct policy policy = {.settings = &setting, .setting_count = 1};
    char settings[64];
    setting = (struct queue_setting){"ttl", ttl};
    r->queues[1].meta.policy = &policy;
    snprintf(settings, sizeof settings, "dead-letter=drop;ttl=%s", ttl);
    rig_define(r, 1, settings);
}

/* The results are those of RabbitMQ 4.2, for classic and quorum queues. */
TEST(test_message_keeps_the_ttl_of_the_policy_at_its_arrival)
{
    static const char *const cases[][3] = {
        {"none", "1s", "0-1"}, {"1h", "1s", "0-1"}, {"1s", "1h", "2-3"}, {"1s", "none", "2-3"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct rig *r = rig_start("dead-letter=drop");
        for (size_t k = 0; k < 2; k++) {
            set_policy_ttl(r, cases[i][k]);
            rig_publish(r, 2, PLAIN);
            rig_run(r, 100);
        }
        rig_restart_from_snapshot(r, 1);
        rig_elect(r, 1);
        rig_run(r, 5000);
        rig_consume(r, 1, 10);
        assert_received(r, 1, cases[i][2]);
        assert_int_equal(rig_describe(r)->expired, 2);
        rig_stop(r);
    }
}

TEST(test_many_changes_of_a_policy_ttl_shorten_no_lifetime)
{
    struct rig *r = rig_start("dead-letter=drop");
    for (unsigned i = 0; i < 2 * PERIODS_MAX; i++) {
        set_policy_ttl(r, i % 2 == 0 ? "1h" : "1s");
        rig_publish(r, 1, PLAIN);
        rig_run(r, 5);
    }
    rig_restart_from_snapshot(r, 1);
    rig_run(r, 5000);
    rig_consume(r, 1, 1000);
    rig_run(r, 10);
    assert_in_range(rig_describe(r)->expired, PERIODS_MAX / 2 - 1, PERIODS_MAX / 2);
    rig_stop(r);
}

TEST(test_delayed_message_gets_the_policy_ttl_of_its_due_time)
{
    struct rig *r = rig_start("dead-letter=drop");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 500));
    rig_run(r, 100);
    set_policy_ttl(r, "1s");
    rig_run(r, 2000);
    assert_int_equal(rig_describe(r)->expired, 1);
    rig_stop(r);
}

TEST(test_outdated_policy_ttl_does_not_stay_with_new_messages)
{
    struct rig *r = rig_start("dead-letter=drop");
    set_policy_ttl(r, "10ms");
    r->metadata_is_stale = true;
    rig_elect(r, 1);
    rig_run(r, 100);
    rig_publish(r, 3, PLAIN);
    rig_run(r, 2000);
    set_policy_ttl(r, "none");
    r->metadata_is_stale = false;
    rig_run(r, 2000);
    assert_int_equal(rig_describe(r)->ready, 3);
    rig_stop(r);
}

TEST(test_count_of_backlog_survives_elections_and_other_settings)
{
    struct rig *r = rig_start("max-bytes=20000000;overflow=reject-publish");
    for (unsigned i = 0; i < 100; i++) {
        rig_publish(r, 2, MESSAGE(.body_size = 100000));
        rig_run(r, 2);
    }
    rig_consume(r, 1, 1);
    assert_received(r, 1, "0");
    rig_restart_from_snapshot(r, 1);
    rig_run(r, 1000);
    r->log_reads = 0;
    rig_elect(r, 1);
    rig_run(r, GRACE_MS);
    rig_define(r, 1, "max-bytes=20100000;overflow=reject-publish");
    rig_publish(r, 3, MESSAGE(.body_size = 100000));
    assert_verdicts(r, ERR_QUEUE_FULL, "aaf");
    assert_in_range(r->log_reads, 0, 4);
    rig_stop(r);
}
