/* Tests the queue log of a partition (node/queue/partition_log.h) on a fake Raft group. */
#include "node/partition/cleaner/cleaner.h"
#include "node/partition/internal.h"
#include "node/queue/partition_log.h"
#include "proto/util/memory.h"
#include "tests/unit/partition/helper_partition.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* These two replace the cleaner, which needs a real Raft group. These tests never compact the log. */
int64_t cleaner_target_offset(const struct partition *p)
{
    (void)p;
    return 0;
}

bool cleaner_may_delete(const struct partition *p, int64_t offset)
{
    (void)p;
    (void)offset;
    return false;
}

/* A listener that records its events as text. Its state is the last applied entry. */
struct world {
    struct fixture f;
    struct partition_log_owner owner;
    struct queue_log *log;
    char events[1024];
    char state[32];
    int admit_status;
    const char *planned; /* The entry that `plan` proposes, or NULL. */
    int64_t held_offset;
    int64_t proposed_timestamp_ms;
};

static void __attribute__((format(printf, 2, 3))) note(struct world *w, const char *format, ...)
{
    size_t used = strlen(w->events);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(w->events + used, sizeof w->events - used, format, arguments);
    va_end(arguments);
}

/* Asserts the events since the previous call. */
static void assert_events(struct world *w, const char *expected)
{
    assert_string_equal(w->events, expected);
    w->events[0] = '\0';
}

static int on_batch_applied(void *data, uint64_t index, const struct batch_header *header,
                            const struct slice *batch)
{
    struct world *w = data;
    (void)batch;
    assert_int_equal(w->log->ops->stable_offset(w->log), batch_next_offset(header));
    note(w, "batch@%" PRIu64 " ", index);
    return 0;
}

static int on_state_applied(void *data, uint64_t index, const void *entry, size_t size)
{
    struct world *w = data;
    snprintf(w->state, sizeof w->state, "%.*s", (int)size - 1, (const char *)entry + 1);
    note(w, "%s@%" PRIu64 " ", w->state, index);
    return strcmp(w->state, "bad") == 0 ? ERR_CORRUPT : 0;
}

static void on_snapshot(void *data, struct bytes *out)
{
    struct world *w = data;
    bytes_append(out, w->state, strlen(w->state));
}

static int on_restore(void *data, const void *state, size_t size)
{
    struct world *w = data;
    snprintf(w->state, sizeof w->state, "%.*s", (int)size, size > 0 ? (const char *)state : "");
    note(w, "restore(%s) ", w->state);
    return 0;
}

static int64_t on_held_offset(void *data, int64_t overdue_offset)
{
    (void)overdue_offset;
    return ((struct world *)data)->held_offset;
}

static void on_leading(void *data, bool leads, uint64_t term)
{
    note(data, "%s(%" PRIu64 ") ", leads ? "lead" : "stop", term);
}

static int on_admit(void *data, struct produce_req *req, const struct batch_header *header,
                    const struct slice *batch)
{
    struct world *w = data;
    (void)req, (void)header, (void)batch;
    note(w, "admit ");
    return w->admit_status;
}

static const struct bytes *no_tied_entry(void *data)
{
    (void)data;
    return NULL;
}

static void on_batch_proposed(void *data, const struct batch_header *header, const struct slice *batch)
{
    struct world *w = data;
    (void)batch;
    w->proposed_timestamp_ms = header->max_timestamp_ms;
    note(w, "proposed(%" PRId64 ") ", header->base_offset);
}

static int propose(struct world *w, const char *entry)
{
    char bytes[sizeof w->state] = {BATCH_STATE_QUEUE};
    return w->log->ops->propose(w->log, strcat(bytes, entry), 1 + strlen(entry));
}

static void on_plan(void *data)
{
    struct world *w = data;
    note(w, "plan ");
    if (w->planned != NULL)
        assert_int_equal(propose(w, w->planned), 0);
}

static const struct queue_log_listener listener = {
    .batch_applied = on_batch_applied,
    .state_applied = on_state_applied,
    .snapshot = on_snapshot,
    .restore = on_restore,
    .held_offset = on_held_offset,
    .leading = on_leading,
    .admit = on_admit,
    .tied_entry = no_tied_entry,
    .batch_proposed = on_batch_proposed,
    .plan = on_plan,
};

static void on_opened(void *data, struct queue_log *log)
{
    struct world *w = data;
    w->log = log;
    log->listener = &listener;
    log->listener_data = w;
}

static void on_closed(void *data, struct queue_log *log)
{
    (void)log;
    note(data, "closed ");
}

static void register_logs(struct fixture *f)
{
    partition_logs_register(f->broker, &container_of(f, struct world, f)->owner);
}

static struct world *world_create(uint64_t queue_id)
{
    struct world *w = memory_zalloc(sizeof *w);
    w->owner = (struct partition_log_owner){.opened = on_opened, .closed = on_closed, .data = w};
    w->held_offset = INT64_MAX;
    fixture_init(&w->f);
    w->f.topic.queue_id = queue_id;
    w->f.topic.config.log_append_time = queue_id != 0;
    w->f.broker_created = register_logs;
    fixture_start(&w->f);
    assert_events(w, "restore() lead(1) ");
    return w;
}

static int set_up(void **state)
{
    *state = world_create(0);
    return 0;
}

static int set_up_private(void **state)
{
    *state = world_create(7);
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    fixture_stop(&w->f);
    free(w);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int propose_tied(struct world *w, const char *entry)
{
    struct slice batch = plain_batch(2);
    char bytes[sizeof w->state] = {BATCH_STATE_TIED};
    int status = w->log->ops->propose_tied(w->log, strcat(bytes, entry), 1 + strlen(entry), &batch);
    slice_unref(&batch);
    return status;
}

/* ---- proposals ---- */

TEST_WITH(test_open_private_topic_describes_the_log, set_up_private, tear_down)
{
    const struct queue_log *log = ((struct world *)*state)->log;
    assert_true(log->is_private);
    assert_int_equal(log->id, 42);
    assert_int_equal(log->partition, 3);
    assert_string_equal(log->name, "orders/3");
    assert_string_equal(log->directory, "data/groups/42");
}

TEST(test_plan_after_batches_runs_once_before_the_append)
{
    struct world *w = *state;
    struct produce first, second;
    assert_false(w->log->is_private);
    w->planned = "lease";
    produce_plain(&w->f, &first, 3, ACKS_ALL);
    produce_plain(&w->f, &second, 1, ACKS_ALL);
    w->f.group->callbacks->before_append(w->f.group->data);
    w->f.group->callbacks->before_append(w->f.group->data);
    commit_all(&w->f);
    assert_events(w, "admit proposed(0) admit proposed(3) plan batch@1 batch@2 lease@3 ");
}

TEST(test_admit_rejection_keeps_the_sequence_and_skips_retries)
{
    struct world *w = *state;
    struct produce rejected, accepted, retry;
    const struct batch_spec spec = idempotent_batch(0, 2);
    w->admit_status = ERR_QUEUE_FULL;
    produce(&w->f, &rejected, &spec, ACKS_ALL);
    commit_all(&w->f);
    assert_response(&rejected, ERR_QUEUE_FULL, -1);
    w->admit_status = 0;
    produce(&w->f, &accepted, &spec, ACKS_ALL);
    commit_all(&w->f);
    assert_response(&accepted, 0, 0);
    assert_events(w, "admit admit proposed(0) batch@1 ");
    produce(&w->f, &retry, &spec, ACKS_ALL);
    commit_all(&w->f);
    assert_response(&retry, 0, 0);
    assert_events(w, "");
}

TEST_WITH(test_tied_batch_follows_its_entry_with_append_time, set_up_private, tear_down)
{
    struct world *w = *state;
    w->f.env.wall_ms += 5000;
    assert_int_equal(propose_tied(w, "move"), 0);
    commit_all(&w->f);
    assert_events(w, "proposed(0) move@1 batch@2 ");
    assert_int_equal(w->proposed_timestamp_ms, w->f.env.wall_ms);
}

TEST(test_tied_batch_when_overloaded_proposes_nothing)
{
    struct world *w = *state;
    w->f.group->propose_error = ERR_OVERLOADED;
    assert_int_equal(propose_tied(w, "move"), ERR_OVERLOADED);
    assert_int_equal(propose(w, "done"), 0);
    commit_all(&w->f);
    assert_events(w, "done@1 ");
}

/* ---- roles and state ---- */

TEST(test_apply_before_the_role_report_stops_the_leader_first)
{
    struct world *w = *state;
    struct fake_group *g = w->f.group;
    g->ready = false;
    g->term++;
    g->callbacks->state(g->data, 1, "\1other", 6);
    g->callbacks->role_changed(g->data, RAFT_GROUP_FOLLOWER, g->term, false);
    assert_events(w, "stop(1) other@1 ");
    assert_int_equal(propose(w, "done"), ERR_NOT_LEADER);
}

TEST(test_leading_in_a_new_term_reports_stop_and_start)
{
    struct world *w = *state;
    struct fake_group *g = w->f.group;
    g->term = 3;
    g->callbacks->role_changed(g->data, RAFT_GROUP_LEADER, 3, true);
    assert_events(w, "stop(1) lead(3) ");
    broker_replica_callbacks.stop(w->f.broker, 42, false);
    fixture_run(&w->f);
    assert_events(w, "stop(3) closed ");
}

TEST(test_snapshot_restores_the_listener_once)
{
    struct world *w = *state;
    struct fake_group *g = w->f.group;
    struct bytes snapshot;
    bytes_init(&snapshot);
    assert_int_equal(propose(w, "old"), 0);
    commit_all(&w->f);
    g->callbacks->snapshot(g->data, &snapshot);
    assert_int_equal(propose(w, "new"), 0);
    commit_all(&w->f);
    g->ready = false;
    assert_int_equal(g->callbacks->restore(g->data, snapshot.data, snapshot.size, 0), 0);
    assert_events(w, "old@1 new@2 stop(1) restore(old) ");
    bytes_close(&snapshot);
}

TEST(test_corrupt_entry_stops_the_replica)
{
    struct world *w = *state;
    assert_int_equal(propose(w, "bad"), 0);
    assert_int_equal(propose(w, "next"), 0);
    commit_all(&w->f);
    assert_int_equal(w->f.group->failed_status, ERR_CORRUPT);
    assert_events(w, "bad@1 stop(1) ");
}

/* ---- reads ---- */

struct reading {
    struct queue_read read;
    unsigned calls;
    int status;
    unsigned count;
};

static void on_read(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct reading *r = read->data;
    (void)slices;
    r->calls++;
    r->status = status;
    r->count = count;
}

static void start_read(struct world *w, struct reading *r, int64_t offset, bool is_background)
{
    *r = (struct reading){.read = {.data = r, .cb = on_read}};
    w->log->ops->read(w->log, &r->read, offset, 1 << 20, is_background);
    assert_int_equal(r->calls, 0);
}

TEST(test_read_on_a_follower_returns_committed_batches)
{
    struct world *w = *state;
    struct reading r;
    struct produce uncommitted;
    append_committed(&w->f, 2);
    append_committed(&w->f, 2);
    produce_plain(&w->f, &uncommitted, 1, ACKS_ALL);
    fake_group_lose(w->f.group, 2, 1);
    start_read(w, &r, 1, false);
    fixture_run(&w->f);
    assert_true(r.calls == 1 && r.status == 0 && r.count == 2);

    w->f.group->start_offset = 2;
    start_read(w, &r, 1, false);
    fixture_run(&w->f);
    assert_true(r.calls == 1 && r.status == ERR_OFFSET_OUT_OF_RANGE);
}

TEST(test_cold_read_is_throttled_only_in_the_background)
{
    struct world *w = *state;
    struct reading foreground, background;
    struct throttle_req debt = {0};
    append_committed(&w->f, 2);
    w->f.group->async_reads = w->f.group->is_cold = true;
    assert_true(throttle_acquire(&w->f.throttle, &debt, THROTTLE_NORMAL, 1 << 30, NULL));
    start_read(w, &background, 0, true);
    start_read(w, &foreground, 0, false);
    fixture_run(&w->f);
    assert_true(foreground.calls == 1 && foreground.count == 1);
    assert_int_equal(background.calls, 0);
    throttle_release(&w->f.throttle, &debt, 0);
    fake_env_advance(&w->f.env, 2000);
    fixture_run(&w->f);
    assert_true(background.calls == 1 && background.count == 1);
}

TEST(test_canceled_read_in_any_state_does_not_call_back)
{
    struct world *w = *state;
    struct reading reads[3];
    struct throttle_req debt = {0};
    append_committed(&w->f, 2);
    start_read(w, &reads[0], 0, false); /* Complete, with its callback pending. */
    w->f.group->async_reads = w->f.group->is_cold = true;
    start_read(w, &reads[1], 0, false); /* In the log. */
    assert_true(throttle_acquire(&w->f.throttle, &debt, THROTTLE_NORMAL, 1 << 30, NULL));
    start_read(w, &reads[2], 0, true); /* Throttled. */
    for (unsigned i = 0; i < 3; i++)
        w->log->ops->stop_read(w->log, &reads[i].read);
    throttle_release(&w->f.throttle, &debt, 0);
    fake_env_advance(&w->f.env, 2000);
    fixture_run(&w->f);
    assert_int_equal(reads[0].calls + reads[1].calls + reads[2].calls, 0);
}

/* ---- retention and the disk's reserve ---- */

/* Runs one timed check of a private partition, and commits its proposal. Returns the log start offset. */
static int64_t start_after_check(struct world *w)
{
    fake_env_advance(&w->f.env, 2000);
    fixture_run(&w->f);
    commit_all(&w->f);
    return w->log->ops->start_offset(w->log);
}

static void settle_below(struct world *w, int64_t offset)
{
    w->held_offset = offset;
    assert_int_equal(propose(w, "done"), 0);
    commit_all(&w->f);
}

TEST_WITH(test_private_log_is_trimmed_to_the_held_offset_only_for_a_gain, set_up_private, tear_down)
{
    struct world *w = *state;
    append_committed(&w->f, 10);
    w->f.group->sealed_bytes = (1 << 20) - 1;
    settle_below(w, 4);
    assert_int_equal(start_after_check(w), 0);
    w->f.group->sealed_bytes++;
    settle_below(w, 6);
    assert_int_equal(start_after_check(w), 6);
    assert_int_equal(w->f.group->start_offset, 6);
    settle_below(w, INT64_MAX);
    assert_int_equal(start_after_check(w), 10);
}

TEST_WITH(test_settled_active_segment_is_freed_when_idle, set_up_private, tear_down)
{
    struct world *w = *state;
    append_committed(&w->f, 10);
    w->f.group->active_bytes = 1 << 20;
    settle_below(w, 10);
    assert_int_equal(start_after_check(w), 0);
    assert_int_equal(start_after_check(w), 10);
}

TEST_WITH(test_small_active_segment_is_freed_when_space_is_low, set_up_private, tear_down)
{
    struct world *w = *state;
    append_committed(&w->f, 10);
    w->f.group->active_bytes = LOG_ROLL_MIN_BYTES;
    w->f.group->disk_space = DISK_SPACE_LOW;
    settle_below(w, 10);
    assert_int_equal(start_after_check(w), 10);
}

TEST_WITH(test_private_follower_on_a_full_disk_trims_itself_to_the_held_offset, set_up_private, tear_down)
{
    struct world *w = *state;
    append_committed(&w->f, 10);
    settle_below(w, 7);
    fake_group_lose(w->f.group, 2, 0);
    broker_retain(w->f.broker);
    assert_int_equal(w->f.group->start_offset, 0);
    w->f.group->disk_is_full = true;
    broker_retain(w->f.broker);
    assert_int_equal(w->f.group->start_offset, 7);
}

static int64_t start_after_retention(struct world *w)
{
    broker_replica_callbacks.configure(w->f.broker, &w->f.topic, &w->f.meta);
    broker_retain(w->f.broker);
    commit_all(&w->f);
    return w->log->ops->start_offset(w->log);
}

TEST(test_held_offset_stops_retention_by_age_but_no_other_deletion)
{
    struct world *w = *state;
    append_committed(&w->f, 10);
    w->f.group->retention_offset = 8;
    w->f.topic.config.retention_ms = 1;
    w->held_offset = 2;
    assert_int_equal(start_after_retention(w), 2);
    w->held_offset = 3;
    w->f.group->disk_is_full = true;
    assert_int_equal(start_after_retention(w), 3);
    w->f.meta.start_offset = 5;
    assert_int_equal(start_after_retention(w), 5);
    w->f.topic.config.retention_bytes = 1;
    assert_int_equal(start_after_retention(w), 8);
}

TEST_WITH(test_shrinking_reserve_stops_records_then_tied_batches_but_no_entries, set_up_private, tear_down)
{
    struct world *w = *state;
    struct produce rejected;
    w->f.group->disk_space = DISK_SPACE_LOW;
    produce_plain(&w->f, &rejected, 1, ACKS_ALL);
    assert_int_equal(propose_tied(w, "move"), 0);
    w->f.group->disk_space = DISK_SPACE_CRITICAL;
    assert_int_equal(propose_tied(w, "last"), 0);
    w->f.broker->critical_bytes = 2 << 20;
    broker_retain(w->f.broker);
    assert_int_equal(propose_tied(w, "move"), ERR_READ_ONLY);
    assert_int_equal(propose(w, "done"), 0);
    commit_all(&w->f);
    assert_response(&rejected, ERR_READ_ONLY, -1);
    assert_events(w, "proposed(0) proposed(2) move@1 batch@2 last@3 batch@4 done@5 ");
    w->f.group->disk_space = DISK_SPACE_OK;
    broker_retain(w->f.broker);
    assert_int_equal(w->f.broker->critical_bytes, 0);
}
