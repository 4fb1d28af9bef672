/* Tests duplicate detection by message id, on engines whose commits and elections the test controls. */
#include "node/env/limit_usage.h"
#include "node/queue/dedup/dedup.h"
#include "node/queue/table/state_entry.h"
#include "tests/unit/queue/helper_engine.h"

enum { WINDOW_MS = 60000, NO_TRANSACTION = -1 };

static struct rig *r;

static int set_up(void **)
{
    r = rig_start("dedup-window=60s");
    r->trims = true;
    rig_run(r, 5);
    return 0;
}

static int tear_down(void **)
{
    rig_stop(r);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Sends one record for each character, which is its id. A space stands for no id. */
static void send_ids(int64_t producer, const char *ids)
{
    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    struct batch_header header;
    for (; *ids != '\0'; ids++)
        rig_stage(r, MESSAGE(.id = *ids != ' ' ? (char[]){*ids, '\0'} : NULL));
    struct slice batch = rig_take_staged(r);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    header.producer_id = producer;
    header.attributes = producer != NO_TRANSACTION ? BATCH_TRANSACTIONAL : 0;
    batch_seal(batch.data, &header);
    rig_send(r, 0, &FRAME(APPEND, append, &append), &batch);
    slice_unref(&batch);
}

/* Returns "stored", "wait", or a character for each verdict: a dot if the record is accepted, and otherwise
 * the initial of duplicate, undecided or limit. */
static const char *publish_in(int64_t producer, const char *ids)
{
    send_ids(producer, ids);
    const Flotilla__QueueResult *result = rig_await(r);
    if (result->error != ERR_QUEUE_FULL)
        return result->error == 0 ? "stored" : result->error == ERR_QUEUE_LOADING ? "wait" : "error";
    for (size_t i = 0; i < result->verdicts.len; i++)
        r->text[i] = ".?d????????ul"[result->verdicts.data[i]];
    r->text[result->verdicts.len] = '\0';
    return r->text;
}

#define assert_publish(ids, expected) assert_string_equal(publish_in(NO_TRANSACTION, ids), expected)

static void elect_from_snapshot(unsigned replica)
{
    rig_restart_from_snapshot(r, replica);
    rig_elect(r, replica);
    rig_run(r, 5);
}

/* The result points into `out`. */
static struct engine_snapshot snapshot_of(unsigned replica, struct bytes *out)
{
    const struct queue_log *log = &r->replicas[replica].log;
    struct engine_snapshot s;
    bytes_clear(out);
    log->listener->snapshot(log->listener_data, out);
    assert_int_equal(engine_snapshot_decode(out->data, out->size, &s), 0);
    return s;
}

TEST(test_id_lasts_for_its_window_without_its_record)
{
    assert_publish("ab a ", "...d.");
    assert_publish("ab", "stored");
    assert_int_equal(rig_purge(r), 2);
    rig_run(r, WINDOW_MS - 100);
    assert_int_equal(r->start_offset, 2);
    elect_from_snapshot(1);
    assert_publish("cb", ".d");
    assert_int_equal(r->result->result->originals[1], 1);
    rig_run(r, 100);
    assert_publish("cb", "stored");
    assert_publish("ab", ".d");
}

TEST(test_id_counts_only_if_its_batch_commits)
{
    r->holds_commits = true;
    send_ids(NO_TRANSACTION, "a");
    send_ids(NO_TRANSACTION, "b");
    assert_publish("b", "wait");
    rig_commit(r, 1);
    rig_restart_from_snapshot(r, 1); /* It lies between an id entry and its batch. */
    rig_commit(r, 2);
    rig_elect(r, 1);
    r->holds_commits = false;
    rig_run(r, 5);
    assert_publish(" ", "stored");
    assert_publish("ab", "d.");
}

TEST(test_open_transaction_holds_up_only_repetitions_of_its_ids)
{
    assert_string_equal(publish_in(0, "a"), "stored");
    assert_string_equal(publish_in(1, "b"), "stored");
    elect_from_snapshot(1);
    assert_publish("c", "stored");
    assert_publish("c", "d");
    assert_publish("a cd", "u.d.");
    assert_string_equal(publish_in(0, "a"), "d");
    assert_string_equal(publish_in(0, "b"), "wait");
    rig_end_transaction(r, 0, false);
    rig_end_transaction(r, 1, true);
    rig_run(r, 5);
    elect_from_snapshot(2);
    assert_publish("ab", ".d");
}

TEST(test_idle_log_frees_expired_ids_once_its_metadata_is_current)
{
    struct bytes bytes = {0};
    assert_publish("ab", "stored");
    r->metadata_is_stale = true;
    rig_run(r, WINDOW_MS + DEDUP_SWEEP_MS);
    rig_define(r, 1, "dedup-window=1h");
    r->metadata_is_stale = false;
    rig_run(r, DEDUP_SWEEP_MS);
    assert_publish("a", "d");
    rig_define(r, 1, ""); /* The implied window applies. */
    rig_run(r, DEDUP_SWEEP_MS + 5);
    assert_int_not_equal(snapshot_of(2, &bytes).ids[ID_OF_MESSAGE].size, 0);
    bytes_clear(&bytes);
    rig_define(r, 1, "dedup-window=1s");
    rig_run(r, DEDUP_SWEEP_MS + 5);
    assert_int_equal(snapshot_of(2, &bytes).ids[ID_OF_MESSAGE].size, 0);
    bytes_close(&bytes);
}

TEST(test_id_from_the_future_lasts_for_one_more_window)
{
    struct bytes bytes = {0};
    r->clock_shift_ms = 1000 * WINDOW_MS;
    assert_publish("a", "stored");
    r->clock_shift_ms = 0;
    elect_from_snapshot(1);
    rig_run(r, WINDOW_MS);
    assert_publish("a", "d");
    rig_run(r, 2 * DEDUP_SWEEP_MS);
    assert_int_equal(snapshot_of(2, &bytes).ids[ID_OF_MESSAGE].size, 0);
    bytes_close(&bytes);
}

TEST(test_truncated_snapshot_is_corrupt)
{
    struct bytes bytes = {0};
    struct recent_ids ids = {0};
    assert_publish("a b", "stored");
    struct engine_snapshot s = snapshot_of(1, &bytes);
    for (size_t size = 1; size <= s.ids[ID_OF_MESSAGE].size; size++)
        assert_int_equal(recent_ids_restore(&ids, s.ids[ID_OF_MESSAGE].data, size),
                         size < s.ids[ID_OF_MESSAGE].size ? ERR_CORRUPT : 0);
    assert_int_equal(id_ring_at(&ids.stored, 1)->offset, 2);
    recent_ids_clear(&ids);
    bytes_close(&bytes);
}

TEST(test_full_table_rejects_only_new_ids_until_some_expire)
{
    limit_override(r->leader->log.env, LIMIT_IDS_IN_MEMORY, 3);
    assert_publish("ab", "stored");
    assert_publish("cd a", ".l.d");
    rig_run(r, WINDOW_MS);
    assert_publish("cd a", "stored");
}
