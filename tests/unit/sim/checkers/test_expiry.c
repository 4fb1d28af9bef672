/* Tests that the model of a queue compares a record's timestamp, which is a wall time, with the leader's
 * cluster time only after converting it. */
#include "proto/queue/death.h"
#include "tests/sim/queues/replay.h"

#include "tests/runner/c_test.h"

enum { TIMESTAMP_MS = 1000000, DURATION_MS = 1000, LAG_MS = 400 };

static struct counters counters;
static struct history history;
static struct queue_verifier verifier = {.history = &history};
static struct tracked_message message;
static struct definition definition;
static struct log_model model;
static struct queue_model queue;

/* Starts a queue with one message, which has the age `age_ms` on a leader whose cluster time lags. */
static void begin(int64_t age_ms, int64_t lag_ms)
{
    const struct record_model record = {.message = &message,
                                        .facts = {.timestamp_ms = TIMESTAMP_MS, .ttl_ms = MESSAGE_NO_TTL}};
    history_init(&history, &counters);
    definition = (struct definition){.name = "q", .settings = {.ttl_ms = DURATION_MS}};
    model = (struct log_model){.verifier = &verifier, .is_private = true};
    queue = (struct queue_model){.log = &model, .definition = &definition};
    bytes_append(&model.records, &record, sizeof record);
    replay_note_clock(&model, TIMESTAMP_MS + age_ms - lag_ms, TIMESTAMP_MS + age_ms);
}

static bool may_expire(int64_t age_ms, int64_t lag_ms)
{
    begin(age_ms, lag_ms);
    fates_open(&queue, 0, &(struct range){.end = 1, .state = MESSAGE_MOVING, .reason = DEATH_EXPIRED});
    return history.violation[0] == '\0';
}

static bool is_due(int64_t age_ms, int64_t lag_ms)
{
    begin(age_ms, lag_ms);
    definition.rules = RULE_REAPPLIES_DELAY;
    definition.settings.delay_ms = DURATION_MS;
    return replay_due_ms(&queue, 0) <= model.latest_ms;
}

TEST(test_message_may_expire_exactly_at_its_ttl_whatever_the_lag)
{
    for (int64_t lag_ms = 0; lag_ms <= LAG_MS; lag_ms += LAG_MS) {
        assert_false(may_expire(DURATION_MS - 1, lag_ms));
        assert_true(may_expire(DURATION_MS, lag_ms));
    }
}

TEST(test_message_is_due_exactly_after_its_delay_whatever_the_lag)
{
    for (int64_t lag_ms = 0; lag_ms <= LAG_MS; lag_ms += LAG_MS) {
        assert_false(is_due(DURATION_MS - 1, lag_ms));
        assert_true(is_due(DURATION_MS, lag_ms));
    }
}
