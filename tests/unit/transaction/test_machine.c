/* Tests the state machine of a transactional id with scripts, and with random events against a model of the
 * producers. */
#include "node/base/prng.h"
#include "node/transaction/machine.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { FIRST_ID = 7, NEXT_ID = 8, LAST = PRODUCER_EPOCH_LAST, WAITS = 1, NEEDS_ID = 2, SCRIPT_MAX = 12 };

static const uint64_t partition_1 = 1, partition_2 = 2;

static struct transaction_context ample_context(void)
{
    return (struct transaction_context){.now_ms = 1000,
                                        .clock_trusted = true,
                                        .unused_producer_id = NEXT_ID,
                                        .partitions_max = 100,
                                        .may_create = true,
                                        .may_begin = true,
                                        .may_grow = true};
}

static int status_of(struct transaction_result r)
{
    return r.progress == TRANSACTION_AWAIT_MARKERS       ? WAITS
           : r.progress == TRANSACTION_AWAIT_PRODUCER_ID ? NEEDS_ID
                                                         : r.status;
}

static struct transaction initialized(int16_t epoch)
{
    struct transaction t;
    transaction_reset(&t);
    t.producer = (struct producer_identity){FIRST_ID, epoch};
    t.timeout_ms = 100;
    return t;
}

/* ---- scripts ---- */

#define EVENT(name, id, epoch, ...)                                                                          \
    {                                                                                                        \
        .kind = TRANSACTION_EVENT_##name, .producer = {id, epoch}, __VA_ARGS__                               \
    }
#define INIT_NEW    EVENT(INIT, -1, -1, .timeout_ms = 100)
#define INIT(epoch) EVENT(INIT, FIRST_ID, epoch, .timeout_ms = 100)
#define ADD(epoch)  EVENT(ADD, FIRST_ID, epoch, .partitions = &partition_1, .partition_count = 1)
#define VERIFY(epoch, partition)                                                                             \
    EVENT(VERIFY, FIRST_ID, epoch, .partitions = &(partition), .partition_count = 1)
#define COMMIT_V1(epoch) EVENT(END, FIRST_ID, epoch, .commits = true)
#define ABORT_V1(epoch)  EVENT(END, FIRST_ID, epoch, .commits = false)
#define COMMIT_V2(epoch) EVENT(END, FIRST_ID, epoch, .commits = true, .raises_epoch = true)
#define ABORT_V2(epoch)  EVENT(END, FIRST_ID, epoch, .raises_epoch = true)
#define OWN(name)        EVENT(name, -1, -1, .commits = false)
#define MARKERS          OWN(MARKERS_WRITTEN)

struct line {
    struct transaction_event event;
    int status;
    const char *state; /* After the event. NULL ends the script. */
    int16_t epoch;
    int16_t marked_epoch; /* Only for a Prepare state. */
    bool has_next_id;
};
#define EXPECT(status_, state_, epoch_) .status = (status_), .state = (state_), .epoch = (epoch_)

static const struct script {
    const char *name;
    int16_t first_epoch;
    struct line lines[SCRIPT_MAX];
} scripts[] = {
    {"version 1 keeps the epoch, and an end may be repeated but not reversed",
     0,
     {{COMMIT_V1(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Empty", 0)},
      {ABORT_V1(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Empty", 0)},
      {ADD(0), EXPECT(0, "Ongoing", 0)},
      {COMMIT_V1(0), EXPECT(0, "PrepareCommit", 0)},
      {COMMIT_V1(0), EXPECT(0, "PrepareCommit", 0)},
      {ABORT_V1(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "PrepareCommit", 0)},
      {ADD(0), EXPECT(WAITS, "PrepareCommit", 0)},
      {MARKERS, EXPECT(0, "CompleteCommit", 0)},
      {COMMIT_V1(0), EXPECT(0, "CompleteCommit", 0)},
      {ABORT_V1(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "CompleteCommit", 0)}}},
    {"verification needs the partition in an ongoing transaction",
     1,
     {{VERIFY(1, partition_1), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Empty", 1)},
      {ADD(1), EXPECT(0, "Ongoing", 1)},
      {VERIFY(1, partition_1), EXPECT(0, "Ongoing", 1)},
      {VERIFY(1, partition_2), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Ongoing", 1)},
      {VERIFY(0, partition_1), EXPECT(ERR_FENCED_PRODUCER, "Ongoing", 1)},
      {VERIFY(2, partition_1), EXPECT(ERR_FENCED_PRODUCER, "Ongoing", 1)},
      {ABORT_V1(1), EXPECT(0, "PrepareAbort", 1), .marked_epoch = 1},
      {VERIFY(1, partition_1), EXPECT(WAITS, "PrepareAbort", 1), .marked_epoch = 1},
      {MARKERS, EXPECT(0, "CompleteAbort", 1)},
      {VERIFY(1, partition_1), EXPECT(ERR_INVALID_TRANSACTION_STATE, "CompleteAbort", 1)}}},
    {"version 2 raises the epoch, and the old epoch only retries",
     0,
     {{ADD(0), EXPECT(0, "Ongoing", 0)},
      {COMMIT_V2(0), EXPECT(0, "PrepareCommit", 1), .marked_epoch = 1},
      {COMMIT_V2(0), EXPECT(0, "PrepareCommit", 1), .marked_epoch = 1},
      {ABORT_V2(1), EXPECT(WAITS, "PrepareCommit", 1), .marked_epoch = 1},
      {MARKERS, EXPECT(0, "CompleteCommit", 1)},
      {ABORT_V2(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "CompleteCommit", 1)},
      {COMMIT_V2(1), EXPECT(ERR_TRANSACTION_ENDING, "CompleteCommit", 1)},
      {ADD(0), EXPECT(ERR_FENCED_PRODUCER, "CompleteCommit", 1)},
      {ADD(1), EXPECT(0, "Ongoing", 1)},
      {COMMIT_V2(0), EXPECT(ERR_FENCED_PRODUCER, "Ongoing", 1)}}},
    {"version 2 may abort nothing, and the id may then use version 1",
     0,
     {{COMMIT_V2(0), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Empty", 0)},
      {ABORT_V2(0), EXPECT(0, "PrepareAbort", 1), .marked_epoch = 1},
      {MARKERS, EXPECT(0, "CompleteAbort", 1)},
      {ABORT_V2(0), EXPECT(0, "CompleteAbort", 1)},
      {ADD(1), EXPECT(0, "Ongoing", 1)},
      {COMMIT_V1(1), EXPECT(0, "PrepareCommit", 1), .marked_epoch = 1}}},
    {"a new producer aborts the open transaction and fences its producer",
     0,
     {{ADD(0), EXPECT(0, "Ongoing", 0)},
      {INIT_NEW, EXPECT(WAITS, "PrepareAbort", 1), .marked_epoch = 1},
      {INIT(0), EXPECT(ERR_FENCED_PRODUCER, "PrepareAbort", 1), .marked_epoch = 1},
      {ABORT_V2(0), EXPECT(ERR_FENCED_PRODUCER, "PrepareAbort", 1), .marked_epoch = 1},
      {MARKERS, EXPECT(0, "CompleteAbort", 1)},
      {INIT_NEW, EXPECT(0, "Empty", 2)},
      {INIT(1), EXPECT(ERR_FENCED_PRODUCER, "Empty", 2)}}},
    {"a repeated init gets the same epoch",
     3,
     {{INIT(3), EXPECT(0, "Empty", 4)},
      {INIT(3), EXPECT(0, "Empty", 4)},
      {INIT(2), EXPECT(ERR_FENCED_PRODUCER, "Empty", 4)},
      {ABORT_V2(3), EXPECT(ERR_FENCED_PRODUCER, "Empty", 4)},
      {ADD(4), EXPECT(0, "Ongoing", 4)},
      {INIT(3), EXPECT(ERR_FENCED_PRODUCER, "Ongoing", 4)},
      {INIT(4), EXPECT(WAITS, "PrepareAbort", 5), .marked_epoch = 5},
      {MARKERS, EXPECT(0, "CompleteAbort", 5)},
      {INIT(4), EXPECT(0, "Empty", 5)}}},
    {"a producer recovers from a timeout until a new producer appears",
     0,
     {{OWN(TIMEOUT), EXPECT(0, "Empty", 0)},
      {ADD(0), EXPECT(0, "Ongoing", 0)},
      {OWN(TIMEOUT), EXPECT(0, "PrepareAbort", 1), .marked_epoch = 1},
      {MARKERS, EXPECT(0, "CompleteAbort", 1)},
      {COMMIT_V1(0), EXPECT(ERR_FENCED_PRODUCER, "CompleteAbort", 1)},
      {COMMIT_V2(0), EXPECT(ERR_FENCED_PRODUCER, "CompleteAbort", 1)},
      {ABORT_V2(0), EXPECT(0, "CompleteAbort", 1)},
      {INIT(0), EXPECT(0, "Empty", 1)},
      {INIT_NEW, EXPECT(0, "Empty", 2)},
      {INIT(0), EXPECT(ERR_FENCED_PRODUCER, "Empty", 2)}}},
    {"an init at the last epoch takes a new producer id",
     LAST - 1,
     {{INIT(LAST - 1), EXPECT(0, "Empty", LAST)},
      {INIT(LAST), EXPECT(0, "Empty", 0), .has_next_id = true},
      {INIT(LAST), EXPECT(0, "Empty", 0), .has_next_id = true},
      {ADD(0), EXPECT(ERR_UNKNOWN_PRODUCER, "Empty", 0), .has_next_id = true}}},
    {"an end at the last epoch marks the old producer id and returns a new one",
     LAST,
     {{ADD(LAST), EXPECT(0, "Ongoing", LAST)},
      {COMMIT_V2(LAST), EXPECT(0, "PrepareCommit", 0), .marked_epoch = INT16_MAX, .has_next_id = true},
      {MARKERS, EXPECT(0, "CompleteCommit", 0), .has_next_id = true},
      {COMMIT_V2(LAST), EXPECT(0, "CompleteCommit", 0), .has_next_id = true}}},
    {"a timeout at the last epoch leaves a usable identity",
     LAST,
     {{ADD(LAST), EXPECT(0, "Ongoing", LAST)},
      {OWN(TIMEOUT), EXPECT(0, "PrepareAbort", 0), .marked_epoch = INT16_MAX, .has_next_id = true},
      {MARKERS, EXPECT(0, "CompleteAbort", 0), .has_next_id = true},
      {INIT(LAST), EXPECT(0, "Empty", 0), .has_next_id = true}}},
    {"an unfinished transaction does not expire, and an operator aborts only an ongoing one",
     0,
     {{OWN(ABORT), EXPECT(ERR_INVALID_TRANSACTION_STATE, "Empty", 0)},
      {ADD(0), EXPECT(0, "Ongoing", 0)},
      {OWN(EXPIRE), EXPECT(0, "Ongoing", 0)},
      {OWN(ABORT), EXPECT(WAITS, "PrepareAbort", 1), .marked_epoch = 1},
      {OWN(EXPIRE), EXPECT(0, "PrepareAbort", 1), .marked_epoch = 1}}},
};

TEST(test_scripts_reach_the_expected_states)
{
    for (const struct script *s = scripts; s < scripts + sizeof(scripts) / sizeof(scripts[0]); s++) {
        struct transaction t = initialized(s->first_epoch);
        for (const struct line *l = s->lines; l->state != NULL; l++) {
            struct transaction_context context = ample_context();
            struct transaction_event event = l->event;
            int status = status_of(transaction_step(&t, &event, &context));
            bool marks_match =
                !transaction_is_ending(&t) || (t.marked.id == FIRST_ID && t.marked.epoch == l->marked_epoch);
            if (status != l->status || strcmp(transaction_state_name(t.state), l->state) != 0 ||
                t.producer.epoch != l->epoch || t.producer.id != (l->has_next_id ? NEXT_ID : FIRST_ID) ||
                !marks_match)
                fail_msg("%s, line %d: status %d, %s, epoch %d", s->name, (int)(l - s->lines) + 1, status,
                         transaction_state_name(t.state), t.producer.epoch);
        }
        transaction_close(&t);
    }
}

TEST(test_commit_ahead_of_its_batches_is_retriable_for_one_second)
{
    struct transaction t = initialized(0);
    struct transaction_context context = ample_context();
    struct transaction_event init = INIT(0), commit = COMMIT_V2(1), add = ADD(1);
    assert_int_equal(status_of(transaction_step(&t, &init, &context)), 0);
    context.now_ms += 999;
    assert_int_equal(status_of(transaction_step(&t, &commit, &context)), ERR_TRANSACTION_ENDING);
    context.now_ms += 1;
    assert_int_equal(status_of(transaction_step(&t, &commit, &context)), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), 0);
    assert_int_equal(status_of(transaction_step(&t, &commit, &context)), 0);
    transaction_close(&t);
}

TEST(test_init_of_unknown_id_needs_capacity_and_a_producer_id)
{
    struct transaction t;
    struct transaction_context context = {.unused_producer_id = -1};
    struct transaction_event init = INIT(5), add = ADD(5);
    transaction_reset(&t);
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), ERR_UNKNOWN_PRODUCER);
    assert_int_equal(status_of(transaction_step(&t, &init, &context)), ERR_TOO_MANY_TRANSACTIONS);
    context.may_create = true;
    assert_int_equal(status_of(transaction_step(&t, &init, &context)), NEEDS_ID);
    assert_false(transaction_exists(&t));
    context.unused_producer_id = NEXT_ID;
    for (int repetition = 0; repetition < 2; repetition++) {
        struct transaction_result r = transaction_step(&t, &init, &context);
        assert_true(status_of(r) == 0 && r.producer.id == NEXT_ID && r.producer.epoch == 0);
    }
    assert_int_equal(context.unused_producer_id, -1);
}

TEST(test_add_merges_partitions_within_the_limits)
{
    static const uint64_t first[] = {9, 3, 9, 5}, second[] = {1, 5, 10}, all[] = {1, 3, 5, 9, 10};
    struct transaction t = initialized(0);
    struct transaction_context context = ample_context();
    struct transaction_event add = EVENT(ADD, FIRST_ID, 0, .partitions = first, .partition_count = 4);
    context.may_begin = false;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), ERR_TOO_MANY_TRANSACTIONS);
    context.may_begin = true;
    assert_true(transaction_step(&t, &add, &context).changed);
    assert_false(transaction_step(&t, &add, &context).changed);

    add.partitions = second;
    add.partition_count = 3;
    context.may_begin = false;
    context.now_ms = 2000;
    context.partitions_max = 4;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), ERR_TOO_LARGE);
    assert_int_equal(t.partition_count, 3);
    context.partitions_max = 5;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), 0);
    assert_int_equal(t.partition_count, 5);
    assert_memory_equal(t.partitions, all, sizeof(all));
    assert_int_equal(t.start_time_ms, 1000); /* An addition does not extend the timeout. */
    transaction_close(&t);
}

/* ---- random events ---- */

enum { PRODUCERS = 3, STEPS = 400, SEEDS = 2000 };

/* The producers of one transactional id. They lose responses, and their old requests arrive late. */
struct world {
    struct prng prng;
    struct transaction t;
    int64_t next_producer_id;
    struct producer_identity held[PRODUCERS];
    int owner; /* The last producer that initialized without an identity. */
    struct transaction_event sent[STEPS];
    int sender[STEPS];
    unsigned sent_count;
    struct producer_identity fence; /* The highest identity that a version 2 or fencing marker has carried. */
    unsigned commits, new_ids;
};

static unsigned below(struct world *w, unsigned limit)
{
    return (unsigned)prng_below(&w->prng, limit);
}

static bool precedes(struct producer_identity a, struct producer_identity b)
{
    return a.id < b.id || (a.id == b.id && a.epoch < b.epoch);
}

static struct transaction_event random_event(struct world *w, int producer)
{
    static const struct transaction_event events[] = {
        INIT_NEW,     INIT(0),      ADD(0),      ADD(0),      ADD(0),       VERIFY(0, partition_1),
        COMMIT_V1(0), COMMIT_V2(0), ABORT_V1(0), ABORT_V2(0), OWN(TIMEOUT), OWN(ABORT),
        MARKERS,      MARKERS,      MARKERS};
    struct transaction_event event = events[below(w, sizeof(events) / sizeof(events[0]))];
    if (event.producer.id >= 0)
        event.producer = w->held[producer];
    return event;
}

static void check_step(struct world *w, const struct transaction *before, const struct transaction_event *e,
                       struct transaction_result r, int producer)
{
    const struct transaction *t = &w->t;
    assert_true(r.changed || (t->state == before->state && t->partition_count == before->partition_count &&
                              !precedes(before->producer, t->producer)));
    assert_false(r.changed && r.status != 0);
    assert_false(precedes(t->producer, before->producer));
    assert_in_range(t->producer.epoch, 0, LAST);
    if (transaction_is_ending(before)) /* A decision is final, and nothing passes its markers. */
        assert_int_equal(r.changed, e->kind == TRANSACTION_EVENT_MARKERS_WRITTEN);
    if (status_of(r) == 0 && (e->kind == TRANSACTION_EVENT_ADD || e->kind == TRANSACTION_EVENT_VERIFY)) {
        assert_int_equal(producer, w->owner);
        assert_false(precedes(e->producer, w->fence));
        assert_int_equal(t->state, TRANSACTION_ONGOING);
    }
    if (status_of(r) == 0 && e->kind == TRANSACTION_EVENT_END)
        assert_int_equal(e->commits,
                         t->state == TRANSACTION_PREPARE_COMMIT || t->state == TRANSACTION_COMPLETE_COMMIT);
    if (r.outcome != OUTCOME_UNDECIDED) {
        bool is_v1 = e->kind == TRANSACTION_EVENT_END && !e->raises_epoch;
        assert_int_equal(t->marked.id, before->producer.id);
        assert_int_equal(t->marked.epoch, before->producer.epoch + !is_v1);
        w->fence = t->marked;
    }
    w->commits += r.outcome == OUTCOME_COMMITTED;
}

static void step_randomly(struct world *w)
{
    bool is_late = w->sent_count > 0 && below(w, 4) == 0;
    unsigned at = is_late ? below(w, w->sent_count) : w->sent_count++;
    if (!is_late) {
        w->sender[at] = below(w, 4) == 0 ? (int)below(w, PRODUCERS) : w->owner;
        w->sent[at] = random_event(w, w->sender[at]);
    }
    struct transaction_event event = w->sent[at];
    struct transaction_context context = ample_context();
    struct transaction before = w->t;
    context.unused_producer_id = below(w, 2) == 0 ? w->next_producer_id++ : -1;
    struct transaction_result r = transaction_step(&w->t, &event, &context);
    check_step(w, &before, &event, r, w->sender[at]);
    w->new_ids += w->t.producer.id != before.producer.id;
    if (status_of(r) != 0 || (event.kind != TRANSACTION_EVENT_INIT && event.kind != TRANSACTION_EVENT_END))
        return;
    if (event.kind == TRANSACTION_EVENT_INIT && event.producer.id < 0)
        w->owner = w->sender[at];
    if (!is_late && below(w, 4) != 0)
        w->held[w->sender[at]] = r.producer;
}

TEST(test_random_events_admit_only_the_newest_producer)
{
    unsigned commits = 0, new_ids = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct world w = {.t = initialized(seed % 2 == 0 ? 0 : LAST - 10), .next_producer_id = NEXT_ID};
        prng_init(&w.prng, seed);
        for (int i = 0; i < PRODUCERS; i++)
            w.held[i] = i == 0 ? w.t.producer : NO_PRODUCER_IDENTITY;
        for (unsigned i = 0; i < STEPS; i++)
            step_randomly(&w);
        commits += w.commits;
        new_ids += w.new_ids;
        transaction_close(&w.t);
    }
    assert_true(commits > SEEDS && new_ids > SEEDS / 4);
}

TEST(test_add_short_of_memory_rejects_only_large_transaction)
{
    uint64_t partitions[17];
    for (uint64_t i = 0; i < 17; i++)
        partitions[i] = i + 1;
    struct transaction t = initialized(0);
    struct transaction_context context = ample_context();
    struct transaction_event add = EVENT(ADD, FIRST_ID, 0, .partitions = partitions, .partition_count = 16);
    context.is_short_of_memory = true;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), 0);
    add.partition_count = 17;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), ERR_TOO_MANY_TRANSACTIONS);
    context.is_short_of_memory = false;
    assert_int_equal(status_of(transaction_step(&t, &add, &context)), 0);
    transaction_close(&t);
}
