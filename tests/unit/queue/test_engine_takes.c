/* Compares detached leases with an exact model, under random takes, late and repeated settlements, deadlines,
 * elections, snapshots and deaths of the router. The clock jumps by whole ticks, and leases end between them.
 */
#include "tests/unit/queue/helper_engine.h"

#include <inttypes.h>
#include <stdio.h>

enum { MESSAGES_MAX = 128, KEYS = 3, STEPS = 300, SEEDS = 12, TICK_MS = 3600 * 1000 };

#define TAKE(...)                                                                                            \
    PROTOBUF(Flotilla__QueueTake, flotilla__queue_take__descriptor, .bytes = UINT64_MAX, __VA_ARGS__)
#define DETACHED(...)                                                                                        \
    PROTOBUF(Flotilla__DetachedSettlement, flotilla__detached_settlement__descriptor, __VA_ARGS__)

static void send_take(struct rig *r, Flotilla__QueueTake take)
{
    rig_send(r, 0, &FRAME(TAKE, take, &take), NULL);
}

static void send_settlement(struct rig *r, Flotilla__DetachedSettlement settlement)
{
    Flotilla__QueueSettleDetached request = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
    request.n_settlements = 1;
    request.settlements = (Flotilla__DetachedSettlement *[]){&settlement};
    rig_send(r, 0, &FRAME(SETTLE_DETACHED, settle_detached, &request), NULL);
}

/* Returns false if the lease is lost. */
static bool settle(struct rig *r, Flotilla__DetachedSettlement settlement)
{
    send_settlement(r, settlement);
    assert_int_equal(rig_await(r)->verdicts.len, 1);
    return r->result->result->verdicts.data[0] == 0;
}

/* ---- the model ---- */

struct message {
    enum { READY, LEASED, GONE } state;
    uint64_t key, take, ticks_left;
    uint32_t deliveries, failures;
    uint64_t attempt; /* Of the lease, or 0. */
    /* The lease is a visibility timeout, or such a lease has failed. A lost take may have erased the latter.
     */
    bool is_visibility, is_uncertain;
};

struct model {
    struct rig *rig;
    bool is_ordered;
    const char *violation;
    size_t count;
    struct message messages[MESSAGES_MAX];
};

static void check(struct model *m, bool holds, const char *invariant)
{
    if (!holds && m->violation == NULL)
        m->violation = invariant;
}

static uint64_t draw(struct model *m, uint64_t limit)
{
    return sim_random(m->rig->sim, limit);
}

/* The leases of the take `own` block no key. A visibility timeout does not keep another from earlier
 * messages. */
static bool is_leasable(const struct model *m, const struct message *message, uint64_t own,
                        bool is_visibility)
{
    for (const struct message *other = m->messages; m->is_ordered && other < m->messages + m->count; other++)
        if (other->key == message->key &&
            (other->state == LEASED
                 ? other->take != own && (other < message || !is_visibility || !other->is_visibility)
                 : other->state == READY && other < message))
            return false;
    return message->state == READY;
}

static void publish(struct model *m)
{
    static const char *const keys[KEYS] = {"a", "b", "c"};
    m->messages[m->count].key = draw(m, KEYS);
    rig_publish(m->rig, 1, MESSAGE(.key = keys[m->messages[m->count++].key]));
}

/* Returns the attempt's first leased message from `offset` on, or the number of messages. */
static size_t next_of_attempt(const struct model *m, uint64_t attempt, size_t offset)
{
    while (offset < m->count &&
           (m->messages[offset].state != LEASED || m->messages[offset].attempt != attempt))
        offset++;
    return offset;
}

static void check_retry(struct model *m, const Flotilla__QueueResult *result, uint64_t attempt,
                        uint32_t wanted, uint32_t ticks)
{
    size_t next = next_of_attempt(m, attempt, 0);
    for (size_t i = 0; i < result->n_runs; i++) {
        const Flotilla__RecordRun *run = result->runs[i];
        for (uint32_t k = 0; k < run->count; k++, wanted--) {
            struct message *message = &m->messages[run->first + k];
            check(m, wanted > 0 && message == m->messages + next && run->deliveries == message->deliveries,
                  "a retry gets a lease that its attempt did not have");
            message->ticks_left = ticks;
            next = next_of_attempt(m, attempt, next + 1);
        }
    }
    check(m, wanted == 0 || next == m->count, "a retry misses a lease of its attempt");
}

static void take_some(struct model *m)
{
    uint32_t wanted = 1 + (uint32_t)draw(m, 6), ticks = 1 + (uint32_t)draw(m, 3), taken = 0;
    bool takes_runs = draw(m, 2), is_visibility = draw(m, 3) > 0;
    uint64_t attempt = draw(m, 2) ? 0 : 1 + draw(m, 2);
    send_take(m->rig, TAKE(.messages = wanted, .lease_ms = ticks * TICK_MS - TICK_MS / 2,
                           .takes_key_runs = takes_runs, .attempt = attempt, .is_visibility = is_visibility));
    const Flotilla__QueueResult *result = rig_await(m->rig);
    if (attempt != 0 && next_of_attempt(m, attempt, 0) < m->count) {
        check_retry(m, result, attempt, wanted, ticks);
        return;
    }
    uint64_t own = takes_runs ? m->rig->request_id : UINT64_MAX, ready = 0;
    for (size_t i = 0; i < result->n_runs; i++) {
        const Flotilla__RecordRun *run = result->runs[i];
        for (uint32_t k = 0; k < run->count; k++, taken++) {
            struct message *message = &m->messages[run->first + k];
            check(m, is_leasable(m, message, own, is_visibility),
                  "a message is leased, settled or blocked by its key");
            check(m, run->deliveries == message->deliveries + 1 && run->failures == message->failures,
                  "the counts of a delivery are wrong");
            *message = (struct message){LEASED,
                                        message->key,
                                        m->rig->request_id,
                                        ticks,
                                        run->deliveries,
                                        run->failures,
                                        attempt,
                                        .is_visibility = is_visibility};
        }
    }
    for (size_t i = 0; i < m->count; i++) {
        check(m, taken > 0 || !is_leasable(m, &m->messages[i], own, is_visibility),
              "an empty take leaves a message");
        ready += m->messages[i].state == READY;
    }
    check(m, taken <= wanted && result->count == ready, "the counts of a take are wrong");
    if (attempt != 0 && draw(m, 2)) /* This return must have no effect. */
        settle(m->rig, DETACHED(.outcome = OUTCOME_UNSENT, .take = m->rig->request_id));
}

/* The take may be pending, uncommitted or complete when the router loses its connection. */
static void lose_take(struct model *m)
{
    struct rig *r = m->rig;
    r->holds_commits = draw(m, 2);
    send_take(r, TAKE(.messages = 4, .lease_ms = TICK_MS, .takes_key_runs = true));
    uint64_t take = r->request_id;
    for (size_t i = 0; i < m->count; i++)
        m->messages[i].is_uncertain |= m->messages[i].state == READY;
    if (draw(m, 3) > 0)
        rig_run(r, 5);
    r->holds_commits = false;
    if (draw(m, 2))
        rig_elect(r, (unsigned)draw(m, RIG_REPLICAS));
    settle(r, DETACHED(.outcome = OUTCOME_UNSENT, .take = take));
    take_some(m);
    settle(r, DETACHED(.outcome = OUTCOME_UNSENT, .take = take));
}

static bool has_strict_lease(const struct model *m, uint64_t key)
{
    for (const struct message *other = m->messages; m->is_ordered && other < m->messages + m->count; other++)
        if (other->key == key && other->state == LEASED && !other->is_visibility)
            return true;
    return false;
}

static void settle_one(struct model *m)
{
    size_t offset = draw(m, m->count);
    for (int i = 0; i < 8 && m->messages[offset].state != LEASED && !m->messages[offset].is_visibility; i++)
        offset = draw(m, m->count);
    struct message *message = &m->messages[offset];
    if (message->deliveries == 0)
        return;
    uint32_t outcome = OUTCOME_DONE + (uint32_t)draw(m, OUTCOME_UNSENT);
    bool is_old = message->deliveries > 1 && draw(m, 4) == 0;
    bool is_foreign =
        outcome == OUTCOME_UNSENT && (message->take == 0 || message->attempt != 0 || draw(m, 2));
    bool covers_later = draw(m, 2);
    bool may_cover = outcome == OUTCOME_DONE || outcome == OUTCOME_EXTEND;
    bool is_void = is_old && (!covers_later || m->is_ordered || !may_cover);
    bool is_late = message->state == READY && message->is_visibility && covers_later && !is_void &&
                   outcome == OUTCOME_EXTEND && !has_strict_lease(m, message->key);
    bool counts = outcome == OUTCOME_DONE ? !is_void || message->state == GONE
                                          : !is_void && !is_foreign && message->state == LEASED;
    bool has_counted =
        settle(m->rig, DETACHED(.offset = (int64_t)offset, .delivery = message->deliveries - is_old,
                                .outcome = outcome, .take = message->take + is_foreign,
                                .covers_later_deliveries = covers_later,
                                .delay_ms = outcome == OUTCOME_EXTEND ? 4 * TICK_MS - TICK_MS / 2 : 0));
    check(m, has_counted == (counts || is_late) || (is_late && message->is_uncertain),
          "a settlement has the wrong verdict");
    if (is_late && has_counted)
        *message = (struct message){LEASED,
                                    message->key,
                                    .ticks_left = 4,
                                    message->deliveries,
                                    message->failures - 1,
                                    .is_visibility = true};
    if (!counts)
        return;
    message->take = message->attempt = 0;
    message->is_visibility &= outcome == OUTCOME_RETRY || outcome == OUTCOME_EXTEND;
    message->failures += outcome == OUTCOME_RETRY;
    message->deliveries -= outcome == OUTCOME_UNSENT;
    if (outcome == OUTCOME_EXTEND)
        message->ticks_left = 4;
    else
        message->state = outcome == OUTCOME_DONE || outcome == OUTCOME_DEAD ? GONE : READY;
}

static void tick(struct model *m)
{
    m->rig->clock_shift_ms += TICK_MS;
    rig_describe(m->rig);
    for (struct message *message = m->messages; message < m->messages + m->count; message++) {
        if (message->state == LEASED && --message->ticks_left == 0) {
            message->state = READY;
            message->failures++;
        }
    }
}

static void kill_nodes(struct model *m)
{
    struct rig *r = m->rig;
    unsigned replica = (unsigned)draw(m, RIG_REPLICAS);
    if (&r->replicas[replica] != r->leader)
        rig_restart_from_snapshot(r, replica);
    r->router_has_ended = true;
    rig_elect(r, replica);
    queue_engine_node_died(r->leader->engine, RIG_ROUTER_NODE);
}

/* Returns the first violated invariant, or NULL. `sabotage` is SABOTAGES for none. */
static const char *run_model(uint64_t seed, enum sabotage sabotage)
{
#define SETTINGS "max-attempts=none;dead-letter=drop;backoff-min=1ms;backoff-max=1ms"
    struct model m = {.is_ordered = seed % 3 != 0};
    m.rig = rig_start_seeded(m.is_ordered ? SETTINGS ";order=key" : SETTINGS, seed);
    if (sabotage != SABOTAGES)
        rig_sabotage(m.rig, sabotage);
    for (int i = 0; i < STEPS && m.violation == NULL; i++) {
        uint64_t choice = draw(&m, 100);
        if (m.count == 0 || (choice < 20 && m.count < MESSAGES_MAX))
            publish(&m);
        else if (choice < 40)
            take_some(&m);
        else if (choice < 85)
            settle_one(&m);
        else if (choice < 90)
            lose_take(&m);
        else if (choice < 96)
            tick(&m);
        else
            kill_nodes(&m);
        rig_run(m.rig, 10);
    }
    rig_stop(m.rig);
    return m.violation;
}

TEST(test_takes_with_random_faults_match_the_model)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        const char *violation = run_model(seed, SABOTAGES);
        if (violation != NULL)
            fail_msg("seed %" PRIu64 ": %s", seed, violation);
    }
    assert_non_null(run_model(0, SABOTAGE_DETACHED_LEASE_REVOKED));
}

/* ---- single cases ---- */

static uint32_t count_taken(struct rig *r, Flotilla__QueueTake take)
{
    send_take(r, take);
    const Flotilla__QueueResult *result = rig_await(r);
    uint32_t count = 0;
    for (size_t i = 0; i < result->n_runs; i++)
        count += result->runs[i]->count;
    return count;
}

TEST(test_key_run_blocks_its_key_until_the_last_lease_ends)
{
    struct rig *r = rig_start("order=key");
    const Flotilla__QueueTake take = TAKE(.messages = 3, .lease_ms = TICK_MS, .takes_key_runs = true);
    rig_publish(r, 5, MESSAGE(.key = "a"));
    rig_await(r);
    assert_int_equal(count_taken(r, take), 3);
    for (int64_t offset = 0; offset < 3; offset++) {
        assert_int_equal(count_taken(r, take), 0);
        assert_true(settle(r, DETACHED(.offset = offset, .delivery = 1, .outcome = OUTCOME_RELEASE)));
    }
    assert_int_equal(count_taken(r, take), 3);
    assert_int_equal(r->result->result->runs[0]->first, 0);
    rig_stop(r);
}

TEST(test_adjacent_acknowledgements_share_an_operation_and_keep_their_verdicts)
{
    enum { COUNT = 200, WRONG_DELIVERY = 50, RELEASED = 100, REPEATED = 150 };
    struct rig *r = rig_start("");
    rig_publish(r, COUNT, MESSAGE(.key = "a"));
    rig_await(r);
    assert_int_equal(count_taken(r, TAKE(.messages = COUNT - 1, .lease_ms = TICK_MS)), COUNT - 1);

    Flotilla__DetachedSettlement settlements[COUNT], *pointers[COUNT];
    for (int i = 0; i < COUNT; i++) {
        settlements[i] = DETACHED(.offset = i - (i == REPEATED), .delivery = i == WRONG_DELIVERY ? 2 : 1,
                                  .outcome = i == RELEASED ? OUTCOME_RELEASE : OUTCOME_DONE);
        pointers[i] = &settlements[i];
    }
    Flotilla__QueueSettleDetached request = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
    request.n_settlements = COUNT;
    request.settlements = pointers;
    size_t entries = r->entry_count;
    rig_send(r, 0, &FRAME(SETTLE_DETACHED, settle_detached, &request), NULL);
    const Flotilla__QueueResult *result = rig_await(r);
    assert_int_equal(result->verdicts.len, COUNT);
    for (int i = 0; i < COUNT; i++) /* The last message was never leased. */
        assert_int_equal(result->verdicts.data[i], i == WRONG_DELIVERY || i == COUNT - 1);

    const struct range_set *open = &rig_committed_state(r)->open;
    for (int i = 0; i < COUNT; i++)
        assert_int_equal(range_set_at(open, i) != NULL,
                         i == WRONG_DELIVERY || i == RELEASED || i == REPEATED);
    assert_int_equal(r->entry_count, entries + 1);
    assert_in_range(r->entries[entries].bytes.size, 1, COUNT);
    rig_stop(r);
}

TEST(test_empty_take_after_the_first_writes_nothing)
{
    struct rig *r = rig_start("");
    Flotilla__QueueTake take = TAKE(.messages = 1, .wait = FLOTILLA__QUEUE_TAKE__WAIT__IF_EMPTY);
    rig_send(r, 2, &FRAME(TAKE, take, &take), NULL);
    rig_run(r, 10);
    size_t entries = r->entry_count;
    rig_send(r, 1, &FRAME(TAKE, take, &take), NULL);
    assert_int_equal(rig_await(r)->room, 1);
    rig_run(r, 100);
    assert_int_equal(r->entry_count, entries);
    rig_delete(r, 1);
    rig_run(r, 10);
    assert_int_equal(r->detached_error, ERR_UNKNOWN_QUEUE);
    rig_stop(r);
}

/* A receipt can outlive a seek. Its settlement must not succeed while the message is in the backlog. */
TEST(test_done_for_message_in_backlog_is_lost)
{
    struct rig *r = rig_start("");
    const Flotilla__QueueTake take = TAKE(.messages = 1, .lease_ms = TICK_MS);
    const Flotilla__DetachedSettlement done = DETACHED(.delivery = 1, .outcome = OUTCOME_DONE);
    rig_publish(r, 1, MESSAGE(.key = "a"));
    rig_await(r);
    assert_false(settle(r, done));
    assert_int_equal(count_taken(r, take), 1);
    assert_true(settle(r, done));
    rig_stop(r);
}

/* A deposed leader sees a message in its backlog that its successor has leased. */
TEST(test_settlement_without_an_effect_waits_for_a_commit)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, MESSAGE(.key = "a"));
    rig_run(r, 10);
    r->holds_commits = true;
    send_settlement(r, DETACHED(.delivery = 1, .outcome = OUTCOME_DONE));
    rig_run(r, 100);
    assert_null(r->result);
    r->holds_commits = false;
    rig_elect(r, 1);
    assert_int_equal(rig_await(r)->error, ERR_OUTCOME_UNKNOWN);
    rig_stop(r);
}

/* The messages are further apart than one step reads, and each new leader must count again. */
TEST(test_take_with_counted_backlog_reports_zero_only_after_the_last_message)
{
    struct rig *r = rig_start("topic=t;filter=color = 'red';count-backlog=true");
    for (unsigned i = 0; i < 3; i++) {
        rig_publish(r, 1, MESSAGE(.color = "red"));
        rig_publish(r, 9000, MESSAGE(.color = "blue"));
        rig_await(r);
    }
    assert_int_equal(rig_describe(r)->ready, 3);
    assert_false(rig_describe(r)->is_estimate);
    for (unsigned i = 1; i <= 3; i++) {
        rig_elect(r, i % 3);
        assert_int_equal(count_taken(r, TAKE(.messages = 1, .lease_ms = TICK_MS)), 1);
        assert_in_range(r->result->result->count, i < 3, 3 - i);
    }
    rig_stop(r);
}

static void note_remaining(struct rig *r, const Flotilla__QueueFrame *frame)
{
    sprintf(r->text + strlen(r->text), "%" PRIu64 " ", frame->result->count);
}

TEST(test_take_counts_the_messages_of_later_takes_as_remaining)
{
    struct rig *r = rig_start("");
    rig_publish(r, 3, MESSAGE(.key = "a"));
    rig_await(r);
    r->text[0] = '\0';
    r->on_frame = note_remaining;
    send_take(r, TAKE(.messages = 1, .lease_ms = TICK_MS));
    send_take(r, TAKE(.messages = 2, .lease_ms = TICK_MS));
    rig_run(r, 10);
    assert_string_equal(r->text, "2 0 ");
    rig_stop(r);
}
