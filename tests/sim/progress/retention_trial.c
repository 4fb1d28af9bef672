/* Trims a topic under two consumer groups; see retention_trial.h. */
#include "tests/sim/progress/retention_trial.h"
#include "client/core/consumer/consumers.h"
#include "client/core/consumer/inbox.h"
#include "node/partition/overtaking.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/corruption/calls.h"
#include "tests/sim/run/choices.h"
#include <inttypes.h>

#define TOPIC "overtaken"

enum {
    GROUPS = 2,
    ROUNDS = 4,
    RECORDS_PER_ROUND = 12,
    DOWN_MAX_MS = 7000, /* With the start of the process, it stays below INHERITED_DELETION_DELAY_MS. */
    DOUBT_MS = INHERITED_DELETION_DELAY_MS + 1000, /* The second is for the leader's report. */
    SETTLE_MS = 6000,
};

struct reader_group {
    const char *name;
    int64_t next, read; /* The offset after the last record that it has read, and the number of those. */
    int64_t reported;   /* The missed records that its consumers have reported to the application. */
    struct reading {
        int64_t first, end;
        uint64_t committed_ns;
    } readings[1 + ROUNDS];
    unsigned reading_count;
    int64_t doubtful; /* The records that it has read, and that a new leader may take for missed ones. */
};

struct trial {
    struct run *run;
    struct sim_client *client;
    struct reader_group groups[GROUPS];
    int64_t sent, start;
    int64_t first_epoch; /* The partition's leader epoch before the first trim. */
    bool is_committing;
    int commit_status;
};

static bool is_ok(const struct trial *t)
{
    return t->run->history.violation[0] == '\0';
}

static void pass_time(struct run *r, uint64_t duration_ms)
{
    FOR_STEPS (r, duration_ms)
        continue;
}

/* Returns an integer of the result, or -1. */
static int64_t call(struct trial *t, const char *operation, json_t *arguments, const char *member)
{
    json_t *body;
    const unsigned status = calls_run(t->run, operation, arguments, &body);
    const json_t *value = json_object_get(body, member);
    const int64_t result = json_is_integer(value) ? json_integer_value(value) : -1;
    /* A repeated creation or deletion finds its work done. */
    if (is_ok(t) && (status == 0 || (status >= 400 && status != 404 && status != 409)))
        history_fail(&t->run->history, "%s fails with %u in the trial of retention", operation, status);
    json_decref(body);
    return result;
}

/* A repeated request may store its record twice, so the last offset gives the number that were sent. */
static void send_records(struct trial *t, uint64_t count)
{
    for (; count > 0 && is_ok(t); count--)
        t->sent = 1 + call(t, "produceRecord", json_pack("{ss ss}", "topic", TOPIC, "value", "x"), "offset");
}

static int64_t leader_epoch(struct trial *t)
{
    json_t *body;
    json_int_t epoch = -1;
    calls_run(t->run, "listPartitions", json_pack("{ss}", "topic", TOPIC), &body);
    if (json_unpack(body, "{s[{sI}]}", "items", "leader_epoch", &epoch) != 0 && is_ok(t))
        history_fail(&t->run->history, "listPartitions fails in the trial of retention");
    json_decref(body);
    return epoch;
}

/* Only the leader knows whether a group has read the records of a commit that a trim closely follows. */
static void note_doubtful(struct trial *t, struct reader_group *g, int64_t offset)
{
    for (const struct reading *r = g->readings; r < g->readings + g->reading_count; r++)
        if (offset < r->end && sim_now_ns(t->run->sim) - r->committed_ns <= DOUBT_MS * NS_PER_MS)
            g->doubtful += max_i64(0, offset - max_i64(r->first, t->start));
}

static void trim(struct trial *t, int64_t offset)
{
    for (struct reader_group *g = t->groups; g < t->groups + GROUPS; g++)
        note_doubtful(t, g, offset);
    t->start = offset;
    call(t, "trimTopic", json_pack("{ss sI}", "topic", TOPIC, "offset", (json_int_t)offset), "");
}

static void may_kill_host(struct trial *t)
{
    struct run *r = t->run;
    struct sim_node *victim = &r->cluster.nodes[sim_random(r->sim, r->cluster.count)];
    if (sim_random(r->sim, 3) != 0 || !cluster_host_is_up(victim))
        return;
    const uint64_t down_ms = 1 + sim_random(r->sim, DOWN_MAX_MS);
    cluster_kill(victim, down_ms * NS_PER_MS);
    counters_add(r->counters, "retention_trial_kills", 1);
    pass_time(r, down_ms + SETTLE_MS);
}

/* ---- consumers ---- */

static void ignore_wake(void *data)
{
    (void)data; /* The few records need no further credit. */
}

static void on_committed(void *data, int status, const char *message)
{
    struct trial *t = data;
    (void)message;
    t->is_committing = false;
    t->commit_status = status;
}

static void take_batch(struct trial *t, struct reader_group *g, struct flotilla_batch *batch, int64_t end)
{
    const struct flotilla_record *record;
    if (batch->kind == INBOX_ERROR)
        history_fail(&t->run->history, "a consumer of %s fails: %s", g->name, batch->message);
    while (g->next < end && (record = flotilla_batch_next(batch)) != NULL) {
        g->next = record->offset + 1;
        g->read++;
    }
    flotilla_batch_release(batch);
}

static void commit(struct trial *t, struct core_consumer *consumer)
{
    t->commit_status = ERR_TIMED_OUT;
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        if (t->is_committing)
            continue;
        if (t->commit_status == 0)
            return;
        t->is_committing = true;
        client_advance(t->client);
        core_consumer_commit(
            consumer, &(struct core_commit){
                          .consumer = consumer, .timeout_ns = 5 * NS_PER_S, .cb = on_committed, .data = t});
        client_wake(t->client);
    }
    history_fail(&t->run->history, "no progress: a commit fails in the trial of retention");
}

/* Starts a consumer, which reads up to an offset, commits and ends. */
static void consume(struct trial *t, struct reader_group *g, int64_t end)
{
    const int64_t from = g->next;
    struct client_settings settings = t->client->settings;
    struct inbox *inbox = inbox_create(&(struct inbox_hooks){.wake = ignore_wake});
    snprintf(settings.group, sizeof(settings.group), "%s", g->name);
    client_advance(t->client);
    struct core_consumer *consumer = core_consumer_create(t->client->core, &settings, inbox);
    core_consumer_subscribe(consumer, TOPIC, 0, FLOTILLA_START_COMMITTED, 0);
    client_wake(t->client);
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        for (struct flotilla_batch *batch; g->next < end && (batch = inbox_poll(inbox, 0)) != NULL;)
            take_batch(t, g, batch, end);
        if (g->next >= end)
            break;
    }
    if (g->next < end)
        history_fail(&t->run->history, "no progress: %s does not reach offset %" PRId64, g->name, end);
    commit(t, consumer);
    g->readings[g->reading_count++] = (struct reading){max_i64(from, t->start), end, sim_now_ns(t->run->sim)};
    g->reported += inbox_missed(inbox);
    client_advance(t->client);
    core_consumer_destroy(consumer);
    client_wake(t->client);
    inbox_destroy(inbox);
}

/* ---- checks ---- */

static void check_count(struct trial *t, const struct reader_group *g)
{
    const int64_t expected = max_i64(g->next, t->start) - g->read;
    int64_t counted = -1;
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        if ((counted = call(t, "getGroup", json_pack("{ss sb}", "group", g->name, "skip_lag", true),
                            "missed")) >= expected)
            break;
        pass_time(t->run, 500);
    }
    const int64_t excess_max = counted > expected && leader_epoch(t) != t->first_epoch ? g->doubtful : 0;
    if (counted < expected || counted > expected + excess_max || g->reported != g->next - g->read)
        history_fail(&t->run->history,
                     "wrong missed count: %s has read %" PRId64 " of %" PRId64 " records and missed %" PRId64
                     ", but the cluster counts %" PRId64 " and its consumers have reported %" PRId64,
                     g->name, g->read, t->sent, expected, counted, g->reported);
    counters_add(t->run->counters, "missed_counts_checked", 1);
}

static void run_round(struct trial *t)
{
    struct sim *sim = t->run->sim;
    send_records(t, 2 + sim_random(sim, RECORDS_PER_ROUND));
    if (!is_ok(t))
        return;
    trim(t, t->start + (int64_t)sim_random(sim, (uint64_t)(t->sent - t->start)));
    may_kill_host(t);
    for (struct reader_group *g = t->groups; g < t->groups + GROUPS && is_ok(t); g++) {
        const int64_t first = max_i64(g->next, t->start);
        if (sim_random(sim, 3) != 0)
            consume(t, g, first + 1 + (int64_t)sim_random(sim, (uint64_t)(t->sent - first)));
    }
    if (t->run->cluster.founders >= 3)
        may_kill_host(t);
    for (const struct reader_group *g = t->groups; g < t->groups + GROUPS; g++)
        check_count(t, g);
}

void retention_trial_run(struct run *r)
{
    static const char *const options[] = {"commit.interval.ms", "0", "connect.timeout.ms", "300", NULL};
    if (!run_has_retention_trial(r))
        return;
    run_note(r, "try the groups behind retention");
    nemesis_calm(&r->nemesis);
    struct trial *t = memory_zalloc(sizeof(*t));
    *t = (struct trial){r, .groups = {{"behind1"}, {"behind2"}}};
    t->client = client_create(r->sim, sim_host_create(r->sim, "behind"), r->workload.nodes, options);
    call(t, "createTopic", json_pack("{ss si}", "name", TOPIC, "partitions", 1), "");
    send_records(t, 1);
    for (struct reader_group *g = t->groups; g < t->groups + GROUPS && is_ok(t); g++)
        consume(t, g, 1);
    t->first_epoch = leader_epoch(t);
    /* Below feature level 2, the cluster stores no count. */
    const bool counts = call(t, "getGroup", json_pack("{ss}", "group", t->groups[0].name), "missed") >= 0;
    for (unsigned i = 0; counts && i < ROUNDS && is_ok(t); i++)
        run_round(t);

    send_records(t, 1);
    trim(t, t->sent);
    pass_time(r, SETTLE_MS); /* A late or repeated count would show now. */
    for (const struct reader_group *g = t->groups; counts && g < t->groups + GROUPS; g++)
        check_count(t, g);
    calls_await_alert(r, "group_overtaken", NULL, true);
    for (const struct reader_group *g = t->groups; g < t->groups + GROUPS; g++)
        call(t, "deleteGroup", json_pack("{ss}", "group", g->name), "");
    sim_host_kill(t->client->host);
}
