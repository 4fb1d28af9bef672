/* Runs and checks a trial of consumer groups; see group_trial.h. */
#include "tests/sim/progress/group_trial.h"
#include "node/base/assert.h"
#include "node/coordinator/offsets.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/kafka/member.h"
#include "tests/sim/kafka/share_member.h"
#include "tests/sim/progress/slow_consumer.h"
#include <inttypes.h>

enum { GROUPS = 4, APPLICATIONS = 3, PARTITIONS_MAX = 2, RECORDS_MAX = 512 };
enum {
    WORK_MS = 2000,         /* One application needs up to twice this time for all records. */
    COMMIT_DELAY_MS = 1500, /* The applications commit about every 100 ms. */
    PHASE_MS = 40000,
    CALL_MS = 8000,
    LAG_GAP_MS = 100,
    SESSION_MS = 3000, /* No session is longer, except that of a classic member, which is twice as long. */
};

enum group_protocol { STANDALONE, NATIVE, CLASSIC, POLLING, SHARE };

/* The applications of a group alternate between two protocols. Every trial has the first kind. */
static const struct kind {
    const char *name;
    enum group_protocol protocols[2];
    bool is_transactional;
} kinds[] = {
    {"native", {NATIVE, NATIVE}, false},      {"standalone", {STANDALONE, STANDALONE}, false},
    {"classic", {CLASSIC, CLASSIC}, false},   {"classic-txn", {CLASSIC, CLASSIC}, true},
    {"kip848", {POLLING, POLLING}, false},    {"share", {SHARE, SHARE}, false},
    {"mixed", {POLLING, NATIVE}, false},      {"kip848-txn", {POLLING, POLLING}, true},
    {"converted", {CLASSIC, POLLING}, false},
};
enum { KINDS = sizeof(kinds) / sizeof(kinds[0]) };

static const char *const topics[GROUP_TOPICS + 1] = {GROUP_TRIAL_PREFIX "0", GROUP_TRIAL_PREFIX "1", NULL};

/* clang-format off */
static const char *const consumer_options[] = {"connect.timeout.ms", "300",
                                               "commit.interval.ms", "100",
                                               "session.timeout.ms", "3000",
                                               "revocation.timeout.ms", "1000",
                                               "max.poll.interval.ms", "1500",
                                               NULL};
/* clang-format on */

struct application {
    struct sim_host *host;      /* NULL until it has started. */
    /* These times count from the start of the phase. UINT64_MAX means never. */
    uint64_t start_ms, stop_ms, freeze_ms, thaw_ms, kill_ms;
    bool is_stopped; /* It has left or been killed. */
    bool has_fault;  /* It has been frozen or killed. */
    struct slow_consumer *native;
    struct model_member *kafka;
    struct model_share_member *share;
};

struct trial_group {
    struct group_trial *trial;
    const struct kind *kind;
    bool is_static;
    bool has_fault; /* One of its applications has. */
    struct group_history history;
    struct application applications[APPLICATIONS];
    struct progress {
        int64_t committed; /* What the coordinator has stored, or a share group's start offset, or 0. */
        int64_t awaited;   /* What the group had processed at `awaited_ms`. */
        uint64_t awaited_ms;
        const struct application *processors[RECORDS_MAX]; /* The last one of each offset, or NULL. */
    } partitions[GROUP_TOPICS][PARTITIONS_MAX];
    uint64_t committed_ms; /* `committed` is at least as new as this. */
    int64_t processed;     /* The number of different records. */
    char repeat[128];      /* Describes a repeat that no fault of a member explains, or is empty. */
    uint64_t request_ms;
    /* A measurement of the lag is due at `measure_ms`, which is UINT64_MAX while one is in flight. */
    uint64_t measure_ms;
    int64_t lag_at_request;
    json_t *description; /* A response that is not checked yet, or NULL. */
};

enum phase { CREATING, FILLING, CONSUMING, ENDED };

struct leader_watch {
    bool is_known;    /* It has had a leader since the start of CONSUMING. */
    bool has_changed; /* It has lost that leader. */
    int32_t epoch;
};

struct group_trial {
    struct sim_cluster *cluster;
    struct history *run_history; /* Receives the violations. */
    unsigned nodes;
    bool verbose;
    struct history history; /* Of the trial's topics. */
    enum phase phase;
    uint64_t phase_ms; /* When the phase began. */
    struct sim_client *client;
    unsigned record_ms;
    unsigned created; /* First the topics, and then the queues of a share group. */
    bool has_share_group;
    bool is_calling; /* One of them is being created. */
    unsigned partition_counts[GROUP_TOPICS];
    struct sim_producer *producers[GROUP_TOPICS];
    int64_t ends[GROUP_TOPICS][PARTITIONS_MAX];
    struct leader_watch coordinator, transactions, leaders[GROUP_TOPICS][PARTITIONS_MAX];
    uint64_t transfer_ms; /* When the trial moves the leader of a topic, or UINT64_MAX. */
    bool has_moved_topic; /* The leader of a topic has changed, or is about to. */
    struct trial_group groups[GROUPS];
};

#define EACH_PARTITION(t, topic, index)                                                                      \
    for (unsigned topic = 0; topic < GROUP_TOPICS; topic++)                                                  \
        for (unsigned index = 0; index < (t)->partition_counts[topic]; index++)

static unsigned draw(const struct group_trial *t, unsigned limit)
{
    return (unsigned)sim_random(t->cluster->sim, limit);
}

static uint64_t elapsed_ms(const struct group_trial *t)
{
    return sim_now_ns(t->cluster->sim) / NS_PER_MS - t->phase_ms;
}

static void enter(struct group_trial *t, enum phase phase)
{
    t->phase = phase;
    t->phase_ms += elapsed_ms(t);
}

static bool is_share_group(const struct trial_group *g)
{
    return g->kind->protocols[0] == SHARE;
}

/* ---- the true offsets ---- */

/* Returns the ready leader of a partition, or NULL, and updates `watch`. */
static struct partition *find_leader(const struct group_trial *t, const struct topic_meta *topic,
                                     unsigned index, struct leader_watch *watch)
{
    struct partition *leader = NULL;
    int32_t newest = -1;
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        uint32_t id;
        int32_t epoch;
        struct partition *p = topic != NULL && cluster_node_is_up(n)
                                  ? broker_partition(n->node->broker, topic->partitions[index].raft_group_id)
                                  : NULL;
        if (p != NULL && partition_check_leader(p, &id, &epoch) == 0 && epoch > newest) {
            leader = p;
            newest = epoch;
        }
    }
    watch->has_changed |= watch->is_known && newest != watch->epoch;
    watch->is_known |= leader != NULL && t->phase == CONSUMING;
    watch->epoch = newest;
    return leader;
}

/* Reads the end offsets and the commits. Returns false if a leader is missing.
 * The simulator's internal topics have one partition. */
static bool read_offsets(struct group_trial *t)
{
    const struct metadata *metadata = cluster_newest_metadata(t->cluster);
    if (metadata == NULL) {
        t->coordinator.has_changed |= t->coordinator.is_known;
        return false;
    }
    struct partition *coordinator =
        find_leader(t, metadata_topic(metadata, OFFSETS_TOPIC), 0, &t->coordinator);
    bool is_complete = coordinator != NULL;
    (void)find_leader(t, metadata_topic(metadata, TRANSACTIONS_TOPIC), 0, &t->transactions);
    EACH_PARTITION (t, topic, index) {
        const struct topic_meta *meta = metadata_topic(metadata, topics[topic]);
        const struct partition *leader = find_leader(t, meta, index, &t->leaders[topic][index]);
        t->has_moved_topic |= t->leaders[topic][index].has_changed;
        is_complete &= leader != NULL;
        if (leader != NULL)
            t->ends[topic][index] = max_i64(t->ends[topic][index], partition_high_watermark(leader));
        for (struct trial_group *g = t->groups; g < t->groups + GROUPS; g++) {
            struct offset_commit commit;
            if (coordinator != NULL && meta != NULL &&
                offsets_find(coordinator, g->history.name, meta->id, index, &commit))
                g->partitions[topic][index].committed = commit.offset;
        }
    }
    return is_complete;
}

static int64_t count_records(const struct group_trial *t)
{
    int64_t count = 0;
    EACH_PARTITION (t, topic, index)
        count += t->ends[topic][index];
    return count;
}

static int64_t count_uncommitted(const struct trial_group *g)
{
    int64_t count = count_records(g->trial);
    EACH_PARTITION (g->trial, topic, index)
        count -= g->partitions[topic][index].committed;
    return count;
}

/* ---- faults ---- */

/* Returns true if a leader has changed that stores what the group commits or accepts. */
static bool has_lost_coordinator(const struct trial_group *g)
{
    const struct group_trial *t = g->trial;
    if (is_share_group(g))
        return t->has_moved_topic;
    return t->coordinator.has_changed || (g->kind->is_transactional && t->transactions.has_changed);
}

/* Returns true if any leader has changed that the group uses. */
static bool is_disturbed(const struct trial_group *g)
{
    return g->trial->has_moved_topic || g->trial->coordinator.has_changed || has_lost_coordinator(g);
}

/* A node closes the connections of some Kafka clients to make them find a new leader. */
static bool may_repeat(const struct trial_group *g, const struct application *a)
{
    return a->has_fault || (a->kafka != NULL && model_member_has_lost_request(a->kafka) && is_disturbed(g));
}

static void on_transferred(void *data, int status)
{
    (void)data, (void)status;
}

static void move_topic_leader(struct group_trial *t)
{
    const struct metadata *metadata = cluster_newest_metadata(t->cluster);
    unsigned topic = draw(t, GROUP_TOPICS), index = draw(t, t->partition_counts[topic]);
    struct partition *leader = metadata != NULL ? find_leader(t, metadata_topic(metadata, topics[topic]),
                                                              index, &t->leaders[topic][index])
                                                : NULL;
    t->transfer_ms = UINT64_MAX;
    if (leader != NULL && raft_group_transfer(partition_group(leader), 0, on_transferred, NULL) == 0)
        t->has_moved_topic = true;
}

/* ---- the checks ---- */

static void check_progress(struct trial_group *g, unsigned topic, unsigned index)
{
    struct group_trial *t = g->trial;
    struct progress *p = &g->partitions[topic][index];
    int64_t processed = group_history_prefix(&g->history, topic, index);
    if (p->committed > processed)
        history_fail(&t->history,
                     "group %s has committed offset %" PRId64 " of %s/%u, but processed %" PRId64,
                     g->history.name, p->committed, topics[topic], index, processed);
    if (p->committed >= p->awaited) {
        p->awaited = processed;
        p->awaited_ms = elapsed_ms(t);
    }
    bool is_late = !is_disturbed(g) && !g->has_fault && g->committed_ms > p->awaited_ms + COMMIT_DELAY_MS;
    if (is_late || (elapsed_ms(t) > PHASE_MS && p->committed < t->ends[topic][index]))
        history_fail(&t->history,
                     "stalled commit: after %" PRIu64 " ms, group %s has processed %" PRId64 " of %" PRId64
                     " records of %s/%u, and committed %" PRId64,
                     elapsed_ms(t), g->history.name, processed, t->ends[topic][index], topics[topic], index,
                     p->committed);
}

/* Both members can be the cause of a repeat: the first has not committed, or the second has missed that it
 * lost the partition. */
static void on_processed(struct group_history *history, const char *member, unsigned topic, unsigned index,
                         int64_t offset)
{
    struct trial_group *g = container_of(history, struct trial_group, history);
    const struct application *a = g->applications;
    while (a->host == NULL || strcmp(sim_host_name(a->host), member) != 0)
        a++;
    ASSERT(index < PARTITIONS_MAX && offset < RECORDS_MAX);
    const struct application *first = g->partitions[topic][index].processors[offset];
    g->partitions[topic][index].processors[offset] = a;
    g->processed += first == NULL;
    counters_add(g->trial->history.counters, "group_repeats", first != NULL);
    if (first != NULL && !may_repeat(g, first) && !may_repeat(g, a))
        snprintf(g->repeat, sizeof(g->repeat), "%s has processed offset %" PRId64 " of %s/%u after %s",
                 member, offset, topics[topic], index, sim_host_name(first->host));
}

/* A change of the coordinator is noticed between events, so this check waits until then. */
static void check_repeats(struct trial_group *g)
{
    if (g->repeat[0] != '\0' && !has_lost_coordinator(g))
        history_fail(&g->trial->history, "repeat without a fault: %s", g->repeat);
}

/* Returns the highest lag that is correct now. */
static int64_t highest_lag(const struct trial_group *g)
{
    if (!is_share_group(g))
        return count_uncommitted(g);
    int64_t lag = count_records(g->trial);
    for (const struct application *a = g->applications; a < g->applications + APPLICATIONS; a++)
        lag -= a->share != NULL ? model_share_member_accepted(a->share) : 0;
    return lag;
}

/* Returns the lowest one. Before the first commit, the lag counts from an offset that the owner has fetched.
 * After a fault, that can be the end of what it had prefetched. */
static int64_t lowest_lag(const struct trial_group *g)
{
    if (is_share_group(g))
        return count_records(g->trial) - g->processed;
    int64_t lag = count_uncommitted(g);
    EACH_PARTITION (g->trial, topic, index)
        if (g->partitions[topic][index].committed == 0)
            lag -=
                g->has_fault ? g->trial->ends[topic][index] : group_history_prefix(&g->history, topic, index);
    return lag;
}

static void check_lag(struct trial_group *g)
{
    struct group_trial *t = g->trial;
    const json_t *lag = json_object_get(g->description, "lag");
    /* A consumer that is no member subscribes to nothing, so only its commits name its partitions. Those of a
     * share group are named by its queues. */
    bool is_subscribed =
        (!is_share_group(g) && json_array_size(json_object_get(g->description, "members")) > 0) ||
        json_array_size(json_object_get(g->description, "partitions")) ==
            t->partition_counts[0] + t->partition_counts[1];
    if (is_disturbed(g) || !is_subscribed || lag == NULL)
        return;
    const char *state = json_string_value(json_object_get(g->description, "state"));
    counters_add(t->history.counters, "group_lags_checked", 1);
    if (json_integer_value(lag) < lowest_lag(g) || json_integer_value(lag) > g->lag_at_request)
        history_fail(&t->history,
                     "wrong lag: group %s (%s) reports %" PRId64 ", but the true lag went from %" PRId64
                     " to %" PRId64,
                     g->history.name, state, (int64_t)json_integer_value(lag), g->lag_at_request,
                     lowest_lag(g));
}

static void read_start_offsets(struct trial_group *g)
{
    const json_t *rows = json_object_get(g->description, "partitions"), *row;
    for (size_t i = 0; (row = json_array_get(rows, i)) != NULL; i++) {
        bool is_second = strcmp(json_string_value(json_object_get(row, "topic")), topics[1]) == 0;
        struct progress *p = &g->partitions[is_second][json_integer_value(json_object_get(row, "partition"))];
        p->committed = max_i64(p->committed, json_integer_value(json_object_get(row, "committed_offset")));
    }
    g->committed_ms = g->request_ms;
}

static void on_described(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct trial_group *g = data;
    (void)maybe_applied;
    g->description = status == 0 ? json_loadb((const char *)header, size, 0, NULL) : NULL;
    g->measure_ms = elapsed_ms(g->trial) + 1 + draw(g->trial, LAG_GAP_MS);
}

static void measure_lag(struct trial_group *g)
{
    if (!is_share_group(g))
        g->committed_ms = elapsed_ms(g->trial);
    else if (g->description != NULL)
        read_start_offsets(g);
    if (g->description != NULL)
        check_lag(g);
    json_decref(g->description);
    g->description = NULL;
    if (elapsed_ms(g->trial) < g->measure_ms)
        return;
    g->measure_ms = UINT64_MAX;
    g->request_ms = elapsed_ms(g->trial);
    g->lag_at_request = highest_lag(g);
    client_call_operation(g->trial->client, "getGroup", json_pack("{ss}", "group", g->history.name), CALL_MS,
                          on_described, g);
}

/* ---- the applications ---- */

static void start_application(struct trial_group *g, unsigned index)
{
    struct group_trial *t = g->trial;
    struct application *a = &g->applications[index];
    enum group_protocol protocol = g->kind->protocols[index % 2];
    char name[32];
    snprintf(name, sizeof(name), "%s%u", g->history.name, index + 1);
    if (a->host == NULL)
        a->host = sim_host_create(t->cluster->sim, name);
    if (protocol == STANDALONE || protocol == NATIVE) {
        const struct slow_consumer_options options = {&g->history, topics, t->record_ms, protocol == NATIVE,
                                                      g->is_static};
        a->native = slow_consumer_create(client_create(t->cluster->sim, a->host, t->nodes, consumer_options),
                                         &options);
        return;
    }
    const struct model_options options = {.sim = t->cluster->sim,
                                          .host = a->host,
                                          .history = &t->history,
                                          .nodes = t->nodes,
                                          .account = NO_ACCOUNT,
                                          .topics = topics,
                                          .verbose = t->verbose};
    if (protocol == SHARE) {
        a->share = model_share_member_create(&options, &g->history, t->record_ms);
        return;
    }
    unsigned first = protocol == POLLING ? MODEL_FIRST_POLLING_PROFILE : 0;
    a->kafka = model_member_create(&options, model_profile_at(first + draw(t, MODEL_PROFILES - first)),
                                   &g->history, g->is_static);
    if (protocol == POLLING)
        model_member_use_polling(a->kafka, false);
    if (g->kind->is_transactional)
        model_member_use_transactions(a->kafka);
    model_member_slow_down(a->kafka, t->record_ms);
}

/* Returns true once, when the time has come. */
static bool is_due(const struct trial_group *g, uint64_t *time_ms)
{
    if (elapsed_ms(g->trial) < *time_ms)
        return false;
    *time_ms = UINT64_MAX;
    return true;
}

static void begin_fault(struct trial_group *g, struct application *a, void (*fault)(struct sim_host *host))
{
    counters_add(g->trial->history.counters, "group_member_faults", 1);
    a->has_fault = g->has_fault = true;
    fault(a->host);
}

static void step_application(struct trial_group *g, unsigned index)
{
    struct application *a = &g->applications[index];
    if (is_due(g, &a->start_ms))
        start_application(g, index);
    if (is_due(g, &a->freeze_ms))
        begin_fault(g, a, sim_host_freeze);
    if (is_due(g, &a->thaw_ms))
        sim_host_thaw(a->host);
    if (is_due(g, &a->kill_ms)) {
        begin_fault(g, a, sim_host_kill);
        a->is_stopped = true;
    }
    /* A join that was repeated on a new coordinator can fence its own static member. */
    if (a->kafka != NULL && model_member_is_fenced(a->kafka) && has_lost_coordinator(g) && !a->is_stopped &&
        a->thaw_ms == UINT64_MAX) {
        sim_host_kill(a->host);
        sim_host_restart(a->host);
        start_application(g, index);
    }
    if (!is_due(g, &a->stop_ms))
        return;
    a->is_stopped = true;
    if (a->kafka != NULL)
        model_member_leave(a->kafka, false);
    else if (a->share != NULL)
        model_share_member_leave(a->share);
    else
        slow_consumer_leave(a->native);
}

/* The first member is frozen, mostly beyond its session. Any others leave when it returns, so the group
 * reaches the end only if it rejoins. */
static void plan_pause(struct group_trial *t, struct trial_group *g)
{
    struct application *a = g->applications;
    unsigned session_ms = g->kind->protocols[0] == CLASSIC ? 2 * SESSION_MS : SESSION_MS;
    bool is_alone = draw(t, 2) == 0;
    a[0].freeze_ms = draw(t, WORK_MS / 2);
    a[0].thaw_ms = a[0].freeze_ms + (draw(t, 4) == 0 ? draw(t, session_ms) : session_ms + 500);
    for (unsigned i = 1; i < APPLICATIONS; i++) {
        if (is_alone)
            a[i].start_ms = UINT64_MAX;
        if (a[i].start_ms != UINT64_MAX)
            a[i].stop_ms = max_u64(a[i].start_ms, a[0].thaw_ms);
    }
}

/* A second member joins the first, sometimes before the first commit. A third may follow. The first may
 * leave, pause or be killed. */
static void plan_group(struct group_trial *t, struct trial_group *g, const struct kind *kind)
{
    struct application *a = g->applications;
    g->trial = t;
    g->kind = kind;
    t->has_share_group |= is_share_group(g);
    group_history_init(&g->history, kind->name, &t->history);
    g->history.on_processed = on_processed;
    for (unsigned i = 0; i < APPLICATIONS; i++)
        a[i].start_ms = a[i].stop_ms = a[i].freeze_ms = a[i].thaw_ms = a[i].kill_ms = UINT64_MAX;
    a[0].start_ms = 0;
    if (kind->protocols[0] == STANDALONE)
        return;
    g->is_static = !is_share_group(g) && draw(t, 2) == 0;
    a[1].start_ms = draw(t, draw(t, 2) == 0 ? 200 : 1200);
    if (draw(t, 2) == 0)
        a[2].start_ms = draw(t, WORK_MS);
    unsigned fate = draw(t, 8);
    if (fate < 3) {
        a[0].stop_ms = a[1].start_ms + draw(t, WORK_MS / 2);
    } else if (fate < 5) {
        plan_pause(t, g);
    } else if (fate == 5) {
        a[0].kill_ms = draw(t, WORK_MS);
    }
}

/* ---- the phases ---- */

static void on_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct group_trial *t = data;
    (void)header, (void)size, (void)maybe_applied;
    t->created += status == 0 || status == ERR_TOPIC_EXISTS;
    t->is_calling = false;
}

static void create_next(struct group_trial *t)
{
    unsigned topic = t->created % GROUP_TOPICS;
    t->is_calling = true;
    if (t->created < GROUP_TOPICS) {
        json_t *arguments =
            json_pack("{ss si}", "name", topics[topic], "partitions", t->partition_counts[topic]);
        client_call_operation(t->client, "createTopic", arguments, CALL_MS, on_created, t);
        return;
    }
    /* A lock that an election orphans must end in time, and no number of faults may drop a record. */
    json_t *arguments =
        json_pack("{so s{ss ss ss ss ss ss}}", "queue", json_sprintf("share@%s", topics[topic]), "settings",
                  "topic", topics[topic], "start", "earliest", "lease", "15s", "hold", "false", "backoff-on",
                  "none", "max-attempts", "none");
    client_call_operation(t->client, "putQueue", arguments, CALL_MS, on_created, t);
}

static void start_filling(struct group_trial *t)
{
    for (unsigned topic = 0; topic < GROUP_TOPICS; topic++) {
        const struct sim_producer_options options = {.acks = -1,
                                                     .idempotent = true,
                                                     .pause_ns = 10 * NS_PER_MS,
                                                     .topic = topic,
                                                     .topic_name = topics[topic],
                                                     .partitions = t->partition_counts[topic],
                                                     .backlog =
                                                         (WORK_MS / 2 + draw(t, WORK_MS / 2)) / t->record_ms};
        t->producers[topic] = producer_create(t->client, &t->history, &options);
    }
    enter(t, FILLING);
}

/* Returns true once the end offsets are final. */
static bool is_filled(struct group_trial *t)
{
    for (unsigned topic = 0; topic < GROUP_TOPICS; topic++)
        if (!producer_is_paused(t->producers[topic]) || producer_pending(t->producers[topic]) > 0)
            return false;
    return read_offsets(t) && count_records(t) > 0;
}

static void start_consuming(struct group_trial *t)
{
    enter(t, CONSUMING);
    (void)read_offsets(t); /* The watches begin with these leaders. */
}

static void end_trial(struct group_trial *t)
{
    counters_add(t->history.counters, is_disturbed(&t->groups[0]) ? "group_trials_disturbed" : "group_trials",
                 1);
    counters_add(t->history.counters, "group_trial_ms", elapsed_ms(t));
    sim_host_kill(t->client->host);
    for (struct trial_group *g = t->groups; g < t->groups + GROUPS; g++)
        for (unsigned i = 0; i < APPLICATIONS; i++)
            if (g->applications[i].host != NULL)
                sim_host_kill(g->applications[i].host);
    enter(t, ENDED);
}

static void step_groups(struct group_trial *t)
{
    int64_t lag = 0;
    (void)read_offsets(t);
    if (elapsed_ms(t) >= t->transfer_ms)
        move_topic_leader(t);
    for (struct trial_group *g = t->groups; g < t->groups + GROUPS; g++) {
        for (unsigned i = 0; i < APPLICATIONS; i++)
            step_application(g, i);
        measure_lag(g);
        EACH_PARTITION (t, topic, index)
            check_progress(g, topic, index);
        check_repeats(g);
        lag += count_uncommitted(g);
    }
    if (lag == 0)
        end_trial(t);
}

bool group_trial_step(struct group_trial *t)
{
    if (t->phase == CONSUMING)
        step_groups(t);
    else if (elapsed_ms(t) > PHASE_MS)
        history_fail(&t->history, "no progress: the topics have no backlog after %d s", PHASE_MS / 1000);
    else if (t->phase == CREATING && t->created == GROUP_TOPICS * (t->has_share_group ? 2u : 1u))
        start_filling(t);
    else if (t->phase == CREATING && !t->is_calling)
        create_next(t);
    else if (t->phase == FILLING && is_filled(t))
        start_consuming(t);
    if (t->history.violation[0] != '\0')
        history_fail(t->run_history, "in the trial of groups, %s", t->history.violation);
    return t->phase != ENDED;
}

struct group_trial *group_trial_create(struct sim_cluster *cluster, struct history *history, unsigned nodes,
                                       bool verbose)
{
    static const char *const options[] = {"batch.bytes", "16384", "connect.timeout.ms", "300", NULL};
    struct group_trial *t = memory_zalloc(sizeof(*t));
    t->cluster = cluster;
    t->run_history = history;
    t->nodes = nodes;
    t->verbose = verbose;
    history_init(&t->history, history->counters);
    enter(t, CREATING);
    t->client = client_create(cluster->sim, sim_host_create(cluster->sim, "backlog"), nodes, options);
    t->record_ms = 4 + draw(t, 20);
    for (unsigned topic = 0; topic < GROUP_TOPICS; topic++)
        t->partition_counts[topic] = 1 + draw(t, PARTITIONS_MAX);
    t->transfer_ms = draw(t, 5) == 0 ? draw(t, WORK_MS) : UINT64_MAX;
    unsigned first = draw(t, KINDS - 1);
    for (unsigned i = 0; i < GROUPS; i++)
        plan_group(t, &t->groups[i], &kinds[i == 0 ? 0 : 1 + (first + i) % (KINDS - 1)]);
    return t;
}
