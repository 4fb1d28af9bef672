/* Drives the engines with random publishes, settlements, elections, snapshots and failed proposals, and
 * compares what a router sees with a model of each message. The log is trimmed to the held offset after every
 * entry, and relocations are frequent. A message's id is the offset at which it was published. Some logs
 * have transactions, and lose random records to a compaction that ignores the held offset. */
#include "tests/unit/queue/helper_engine.h"

#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { MESSAGES_MAX = 4096, HOLDERS = 3, STEPS = 600, SEEDS = 40, SEEDS_WITH_HOLES = 60, KEYS = 5 };

struct message {
    int64_t due_ms;
    int key;                      /* -1 if the message is unordered. */
    bool is_excluded;             /* The filter excludes the record, or it is a copy, or it does not exist. */
    bool is_removed;              /* Compaction has removed the record, which may still be delivered. */
    int64_t offset;               /* That of the last delivery. */
    uint64_t holder;              /* The holder whose router has the lease, or 0. */
    uint32_t delivery;            /* The highest number seen. */
    enum message_outcome pending; /* A settlement without a result, or 0. */
    uint64_t pending_holder, request_id;
    uint32_t pending_delivery;
    bool is_ending; /* An acknowledgement or a discard was requested. */
    bool is_ended;  /* That request has succeeded. */
};

struct model {
    struct rig *rig;
    bool is_ordered, is_filtered, has_transactions, compacts;
    const char *violation;
    uint64_t relocated; /* Deliveries of copies. */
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

/* Deletes the messages that the log does not have. */
static void truncate_model(struct model *m)
{
    for (int64_t i = m->rig->end_offset; i < MESSAGES_MAX; i++)
        m->messages[i] = (struct message){.key = -1, .is_excluded = true};
}

static struct model *create_model(const char *settings, uint64_t seed)
{
    struct model *m = memory_zalloc(sizeof(*m));
    m->rig = rig_start_seeded(settings, seed);
    m->rig->data = m;
    m->rig->trims = true;
    m->rig->runtime.relocation = (struct relocation_limits){.min_bytes = 1, .wait_ms = 2};
    truncate_model(m);
    return m;
}

/* Returns true if the queue must deliver the message, unless it is discarded. */
static bool is_required(const struct model *m, int64_t id)
{
    return !m->messages[id].is_excluded && !m->messages[id].is_removed &&
           (!m->has_transactions || rig_fate_at(m->rig, id) != RIG_ABORTED);
}

static uint64_t count_messages(const struct model *m)
{
    uint64_t count = 0;
    for (int64_t i = 0; i < m->rig->end_offset; i++)
        count += is_required(m, i) || m->messages[i].is_ended;
    return count;
}

static void on_delivery(struct rig *r, const struct rig_delivery *d)
{
    struct model *m = r->data;
    if (d->attachment != r->attachments[d->holder])
        return;
    int64_t id = rig_id_at(r, d->offset);
    check(m, id >= 0 && id == d->id, "a delivery has a marker or the record of another offset");
    if (id < 0)
        return;
    check(m, rig_fate_at(r, d->offset) == RIG_VISIBLE, "an aborted or undecided record is delivered");
    struct message *message = &m->messages[id];
    message->offset = d->offset;
    m->relocated += d->offset != id || d->offset < r->start_offset;
    check(m, !message->is_excluded, "the filter excludes the message");
    check(m, !message->is_ended, "a settled message is delivered");
    check(m, message->holder == 0, "a message has two leases");
    check(m, d->delivery == message->delivery + 1, "the delivery number is not exact");
    check(m, message->due_ms <= rig_now_ms(r), "a message is delivered early");
    check(m, d->offset < r->leader->high_watermark, "an uncommitted message is delivered");
    for (int64_t i = 0; i < id && message->key >= 0; i++)
        check(m, m->messages[i].key != message->key || m->messages[i].is_ending || !is_required(m, i),
              "a key is out of order");
    message->holder = d->holder;
    message->delivery = d->delivery;
}

static void on_frame(struct rig *r, const Flotilla__QueueFrame *frame)
{
    struct model *m = r->data;
    if (frame->body_case != FLOTILLA__QUEUE_FRAME__BODY_RESULT || frame->result->error != 0)
        return;
    for (int64_t i = 0; i < r->end_offset; i++) {
        struct message *message = &m->messages[i];
        if (message->pending != 0 && message->request_id == frame->request_id) {
            message->is_ended |= message->pending == OUTCOME_DONE;
            message->pending = 0;
        }
    }
}

/* ---- actions ---- */

static void publish(struct model *m)
{
    static const char *const names[KEYS] = {"0", "1", "2", "3", "4"};
    struct rig *r = m->rig;
    for (int64_t i = r->end_offset, end = i + 1 + (int64_t)draw(m, 5); i < end; i++) {
        int key = (int)draw(m, KEYS);
        int64_t due_in_ms = draw(m, 3) == 0 ? (int64_t)draw(m, 200) - 20 : 0;
        due_in_ms *= draw(m, 10) == 0 ? 10 : 1;
        char id[24];
        snprintf(id, sizeof(id), "%" PRId64, i);
        bool is_red = draw(m, 3) != 0;
        m->messages[i] = (struct message){.due_ms = rig_now_ms(r) + due_in_ms,
                                          .key = m->is_ordered ? key : -1,
                                          .is_excluded = m->is_filtered && !is_red};
        rig_stage(r, MESSAGE(.id = id, .key = names[key], .priority = names[draw(m, KEYS)],
                             .due_in_ms = due_in_ms, .color = is_red ? "red" : "blue",
                             .body_size = draw(m, 4096)));
    }
    if (m->has_transactions && draw(m, 2) == 0)
        rig_produce_staged(r, (int64_t)draw(m, RIG_PRODUCERS));
    else
        rig_publish_staged(r);
    truncate_model(m); /* A relocation can take the offsets of a rejected batch. */
}

static void make_holes(struct model *m)
{
    struct rig *r = m->rig;
    if (m->has_transactions && draw(m, 6) == 0)
        rig_end_transaction(r, (int64_t)draw(m, RIG_PRODUCERS), draw(m, 3) != 0);
    int64_t stable = r->leader->log.ops->stable_offset(&r->leader->log);
    if (!m->compacts || stable <= r->start_offset || draw(m, 12) != 0)
        return;
    int64_t offset = r->start_offset + (int64_t)draw(m, (uint64_t)(stable - r->start_offset));
    for (uint64_t left = 1 + draw(m, 6); left > 0 && offset < stable; left--, offset++) {
        rig_compact(r, offset);
        m->messages[offset].is_removed = true;
    }
}

static void send_settlement(struct model *m, int64_t id)
{
    struct message *message = &m->messages[id];
    message->request_id = m->rig->request_id + 1;
    rig_settle_with(m->rig, message->pending_holder, LEASES(message->offset, 1, message->pending_delivery),
                    SETTLEMENT(.outcome = message->pending, .delay_ms = -1), draw(m, 2));
}

static void settle(struct model *m, int64_t id, enum message_outcome outcome)
{
    struct message *message = &m->messages[id];
    message->pending = outcome;
    message->pending_holder = message->holder;
    message->pending_delivery = message->delivery;
    message->is_ending |= outcome == OUTCOME_DONE;
    message->delivery -= outcome == OUTCOME_UNSENT;
    message->holder = 0;
    send_settlement(m, id);
}

static void settle_some(struct model *m)
{
    static const enum message_outcome outcomes[] = {OUTCOME_DONE, OUTCOME_DONE, OUTCOME_RETRY,
                                                    OUTCOME_RELEASE, OUTCOME_UNSENT};
    for (int64_t i = 0; i < m->rig->end_offset; i++)
        if (m->messages[i].holder != 0 && draw(m, 3) == 0)
            settle(m, i, outcomes[draw(m, 5)]);
}

static void discard_one(struct model *m)
{
    struct rig *r = m->rig;
    if (r->holds_commits || r->propose_error != 0 || r->leader->high_watermark == 0)
        return;
    int64_t offset = (int64_t)draw(m, (uint64_t)r->leader->high_watermark);
    struct message *message = &m->messages[r->leader->log.is_private ? rig_id_at(r, offset) : offset];
    bool was_ending = message->is_ending;
    message->is_ending = true;
    bool is_discarded =
        rig_scan(r, SCAN(DISCARD, .from_offset = offset, .end_offset = offset + 1))->count == 1;
    check(m, !is_discarded || (!message->is_excluded && rig_fate_at(r, offset) == RIG_VISIBLE),
          "a scan finds a record that is not a message");
    message->is_ending = was_ending || is_discarded;
    message->is_ended |= is_discarded;
}

/* Attaches as a router does, and repeats the settlements that have no result. */
static void attach(struct model *m, uint64_t holder)
{
    static Flotilla__LeaseRange ranges[MESSAGES_MAX], *held[MESSAGES_MAX];
    Flotilla__QueueAttach request = ATTACH(.is_consumer = true, .held = held);
    for (int64_t i = 0; i < m->rig->end_offset; i++) {
        const struct message *message = &m->messages[i];
        if (message->holder == holder)
            ranges[i] = LEASES(message->offset, 1, message->delivery);
        else if (message->pending != 0 && message->pending_holder == holder)
            ranges[i] = LEASES(message->offset, 1, message->pending_delivery);
        else
            continue;
        held[request.n_held++] = &ranges[i];
    }
    rig_attach(m->rig, holder, request);
    for (int64_t i = 0; i < m->rig->end_offset; i++)
        if (m->messages[i].pending != 0 && m->messages[i].pending_holder == holder)
            send_settlement(m, i);
}

static void attach_all(struct model *m)
{
    for (uint64_t holder = 1; holder <= HOLDERS; holder++)
        attach(m, holder);
}

static void change_leader(struct model *m)
{
    struct rig *r = m->rig;
    unsigned replica = (unsigned)draw(m, RIG_REPLICAS);
    if (&r->replicas[replica] != r->leader && draw(m, 2) == 0)
        rig_restart_from_snapshot(r, replica);
    rig_commit(r, draw(m, 3));
    rig_elect(r, replica);
    truncate_model(m);
    attach_all(m);
}

static void step(struct model *m)
{
    struct rig *r = m->rig;
    make_holes(m);
    uint64_t choice = draw(m, 100);
    if (choice < 25)
        publish(m);
    else if (choice < 45)
        rig_credit(r, 1 + draw(m, HOLDERS), 1 + (uint32_t)draw(m, 10));
    else if (choice < 65)
        settle_some(m);
    else if (choice < 70)
        r->holds_commits = draw(m, 3) == 0;
    else if (choice < 73)
        r->propose_error = draw(m, 4) == 0 ? ERR_NO_SPACE : 0;
    else if (choice < 77)
        change_leader(m);
    else if (choice < 79)
        attach(m, 1 + draw(m, HOLDERS));
    else if (choice < 84)
        discard_one(m);
    else
        rig_run(r, draw(m, 30));
    if (draw(m, 2) == 0)
        rig_run(r, draw(m, 2));
}

static bool is_drained(const struct model *m)
{
    for (int64_t i = 0; i < m->rig->end_offset; i++)
        if (!m->messages[i].is_ended && is_required(m, i))
            return false;
    return true;
}

static void drain(struct model *m)
{
    struct rig *r = m->rig;
    r->holds_commits = false;
    r->propose_error = 0;
    rig_credit(r, 1, 2 * MESSAGES_MAX);
    for (int64_t producer = 0; m->has_transactions && producer < RIG_PRODUCERS; producer++)
        rig_end_transaction(r, producer, draw(m, 2) == 0);
    for (int round = 0; round < 1000 && (!is_drained(m) || rig_held_offset(r, 0) < r->end_offset); round++) {
        for (int64_t i = 0; i < r->end_offset; i++)
            if (m->messages[i].holder != 0)
                settle(m, i, OUTCOME_DONE);
        rig_run(r, 5);
    }
    rig_run(r, 500);
    check(m, is_drained(m), "the queue does not drain");
    const Flotilla__QueueStats *s = rig_describe(r);
    check(m, s->acknowledged + s->purged == count_messages(m), "the totals differ from the messages");
    check(m, s->ready + s->in_flight + s->delayed + s->moving + s->lost == 0,
          "a drained queue counts messages");
    check(m, rig_held_offset(r, 0) == r->end_offset, "a drained queue holds the log");
}

/* Returns the first violated invariant, or NULL. `sabotage` is SABOTAGES for none. */
static const char *run_model(uint64_t seed, enum sabotage sabotage, uint64_t *relocated)
{
    static const char *const variants[] = {"", ";order=key", ";priorities=4", ";topic=t;filter=color = 'red'",
                                           ";priorities=3;max-bytes=1000000000;rate=2000"};
    static const char *const variants_with_holes[] = {
        ";topic=t", ";topic=t;order=key", ";topic=t;priorities=4", ";topic=t;filter=color = 'red'",
        ";topic=t;priorities=3;max-bytes=1000000000"};
    bool has_holes = seed >= SEEDS;
    const char *variant = (has_holes ? variants_with_holes : variants)[seed % 5];
    char settings[200];
    snprintf(settings, sizeof(settings), "max-attempts=none;backoff-min=10ms;backoff-max=50ms%s", variant);
    struct model *m = create_model(settings, seed);
    struct rig *r = m->rig;
    m->is_ordered = strstr(variant, "order") != NULL;
    m->is_filtered = strstr(variant, "filter") != NULL;
    m->has_transactions = has_holes && seed % 3 != 0;
    m->compacts = has_holes && seed % 3 != 1;
    r->on_delivery = on_delivery;
    r->on_frame = on_frame;
    if (sabotage != SABOTAGES)
        rig_sabotage(r, sabotage);
    attach_all(m);
    for (int i = 0; i < STEPS && m->violation == NULL; i++) {
        step(m);
        if (sabotage == SABOTAGES)
            rig_check_replicas(r);
    }
    if (m->violation == NULL)
        drain(m);
    const char *violation = m->violation;
    *relocated += m->relocated;
    rig_stop(r);
    free(m);
    return violation;
}

TEST(test_model_with_random_faults_keeps_the_invariants)
{
    uint64_t relocated = 0;
    for (uint64_t seed = 0; seed < SEEDS + SEEDS_WITH_HOLES; seed++) {
        const char *violation = run_model(seed, SABOTAGES, &relocated);
        if (violation != NULL)
            fail_msg("seed %" PRIu64 ": %s", seed, violation);
    }
    print_message("%" PRIu64 " deliveries of relocated messages\n", relocated);
    assert_true(relocated > 0);
}

TEST(test_model_with_a_sabotage_finds_a_violation)
{
    const enum sabotage sabotages[] = {SABOTAGE_LEASE_UNCOMMITTED, SABOTAGE_OPEN_RANGE_TRIMMED,
                                       SABOTAGE_KEY_FREED_ON_RETRY, SABOTAGE_DELIVERED_EARLY,
                                       SABOTAGE_ABORTED_QUEUED};
    for (size_t i = 0; i < sizeof(sabotages) / sizeof(sabotages[0]); i++) {
        uint64_t seed = 0, relocated = 0;
        while (seed < SEEDS + SEEDS_WITH_HOLES && run_model(seed, sabotages[i], &relocated) == NULL)
            seed++;
        if (seed == SEEDS + SEEDS_WITH_HOLES)
            fail_msg("sabotage %zu was not detected", i);
    }
}

/* ---- counts under changing limits ---- */

static void define_random_limits(struct model *m, const char *fixed)
{
    static const char *const limits[] = {"",
                                         ";ttl=40ms",
                                         ";max-length=6",
                                         ";max-bytes=9000",
                                         ";max-length=6;ttl=90ms",
                                         ";max-length=6;overflow=reject-publish-dlx"};
    char settings[200];
    snprintf(settings, sizeof(settings), "max-attempts=2;backoff-min=10ms;dead-letter=%s%s%s",
             draw(m, 2) ? "drop" : "queue", fixed, limits[draw(m, 6)]);
    rig_define(m->rig, 1, settings);
}

static void remember_lease(struct rig *r, const struct rig_delivery *d)
{
    struct message *message = &((struct model *)r->data)->messages[rig_id_at(r, d->offset)];
    message->offset = d->offset;
    message->holder = d->holder;
    message->delivery = d->delivery;
}

static uint64_t count_by_scan(struct rig *r)
{
    uint64_t count = 0;
    for (int64_t offset = 0; offset < r->end_offset; offset = r->result->result->next_offset)
        count += rig_scan(r, SCAN(COUNT, .from_offset = offset))->count;
    return count;
}

static void check_counts(struct model *m)
{
    struct rig *r = m->rig;
    Flotilla__QueueStats s = *rig_describe(r);
    uint64_t unsettled = s.ready + s.in_flight + s.delayed + s.moving;
    check(m, unsettled + s.acknowledged + s.dropped + s.purged == count_messages(m),
          "a message is not counted exactly once");
    check(m, s.published == count_messages(m), "the published messages are miscounted");
    check(m, s.lost == 0, "a held message is lost");
    uint64_t scanned = count_by_scan(r);
    Flotilla__QueueStats after = *rig_describe(r); /* A scan does not count the messages that are moving. */
    check(m,
          scanned <= unsettled - s.moving && scanned + after.moving + after.dropped - s.dropped >= unsettled,
          "a scan and the counts differ");
    rig_check_replicas(r);
}

static void step_with_limits(struct model *m, const char *fixed)
{
    struct rig *r = m->rig;
    uint64_t choice = draw(m, 100);
    if (choice < 35)
        publish(m);
    else if (choice < 45)
        rig_credit(r, 1 + draw(m, HOLDERS), 1 + (uint32_t)draw(m, 5));
    else if (choice < 60)
        settle_some(m);
    else if (choice < 65)
        define_random_limits(m, fixed);
    else if (choice < 66)
        rig_purge(r);
    else if (choice < 70)
        change_leader(m);
    else if (choice < 75)
        rig_scan(r, SCAN(DISCARD, .selector = (char *)"color = 'blue'", .max_messages = 3));
    else if (choice < 85)
        check_counts(m);
    rig_run(r, draw(m, 8));
}

TEST(test_counts_with_changing_limits_cover_every_message_once)
{
    static const char *const variants[] = {"", ";order=key", ";priorities=4"};
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct model *m = create_model(variants[seed % 3], seed);
        struct rig *r = m->rig;
        r->on_delivery = remember_lease;
        r->on_frame = on_frame;
        attach_all(m);
        for (int i = 0; i < STEPS && m->violation == NULL; i++)
            step_with_limits(m, variants[seed % 3]);
        if (m->violation != NULL)
            fail_msg("seed %" PRIu64 ": %s", seed, m->violation);
        rig_stop(r);
        free(m);
    }
}
