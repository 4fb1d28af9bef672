/* Runs and checks a trial of consumer groups; see group_trial.h. */
#include "tests/sim/progress/group_trial.h"
#include "node/coordinator/offsets/offsets.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/kafka/member.h"
#include "tests/sim/progress/slow_consumer.h"
#include <inttypes.h>

enum { GROUPS = 3, APPLICATIONS = 3, PARTITIONS_MAX = 2 };
enum {
    WORK_MS = 2000,         /* One application needs up to twice this time for all records. */
    COMMIT_DELAY_MS = 1500, /* The applications commit about every 100 ms. */
    PHASE_MS = 40000,
    CALL_MS = 8000,
    LAG_GAP_MS = 100,
};

enum group_protocol { STANDALONE, NATIVE, CLASSIC, POLLING };

/* The applications of a group alternate between two protocols. Every trial has the first kind. */
static const struct kind {
    const char *name;
    enum group_protocol protocols[2];
} kinds[] = {
    {"native", {NATIVE, NATIVE}},    {"standalone", {STANDALONE, STANDALONE}},
    {"classic", {CLASSIC, CLASSIC}}, {"kip848", {POLLING, POLLING}},
    {"mixed", {POLLING, NATIVE}},    {"converted", {CLASSIC, POLLING}},
};
enum { KINDS = sizeof(kinds) / sizeof(kinds[0]) };

static const char *const topics[GROUP_TOPICS + 1] = {"backlog0", "backlog1", NULL};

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
    uint64_t start_ms, stop_ms; /* Since the start of the phase, or UINT64_MAX for never. */
    struct slow_consumer *native;
    struct model_member *kafka;
};

struct trial_group {
    struct group_trial *trial;
    const struct kind *kind;
    struct group_history history;
    struct application applications[APPLICATIONS];
    struct progress {
        int64_t committed; /* What the coordinator has stored, or 0. */
        int64_t awaited;   /* What the group had processed at `awaited_ms`. */
        uint64_t awaited_ms;
    } partitions[GROUP_TOPICS][PARTITIONS_MAX];
    /* A measurement of the lag is due at `measure_ms`, which is UINT64_MAX while one is in flight. */
    uint64_t measure_ms;
    int64_t lag_at_request;
    json_t *description; /* A response that is not checked yet, or NULL. */
};

enum phase { CREATING, FILLING, CONSUMING, ENDED };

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
    unsigned topics_created;
    bool is_calling; /* A topic is being created. */
    unsigned partition_counts[GROUP_TOPICS];
    struct sim_producer *producers[GROUP_TOPICS];
    int64_t ends[GROUP_TOPICS][PARTITIONS_MAX];
    int64_t leader_epochs; /* Their sum at the start of CONSUMING. */
    bool is_disturbed;     /* A leader has changed since then. */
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

/* ---- the true offsets ---- */

/* Returns the ready leader of a partition and adds its epoch to `epochs`. Returns NULL if there is none. */
static struct partition *find_leader(const struct group_trial *t, const struct topic_meta *topic,
                                     unsigned index, int64_t *epochs)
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
    *epochs += newest;
    return leader;
}

/* Reads the end offsets and the commits. Returns the sum of the leader epochs, or -1 if a leader is missing.
 * The simulator's offsets topic has one partition. */
static int64_t read_offsets(struct group_trial *t)
{
    const struct metadata *metadata = cluster_newest_metadata(t->cluster);
    int64_t epochs = 0;
    struct partition *coordinator =
        metadata != NULL ? find_leader(t, metadata_topic(metadata, OFFSETS_TOPIC), 0, &epochs) : NULL;
    if (coordinator == NULL)
        return -1;
    EACH_PARTITION (t, topic, index) {
        const struct topic_meta *meta = metadata_topic(metadata, topics[topic]);
        const struct partition *leader = find_leader(t, meta, index, &epochs);
        if (leader == NULL)
            return -1;
        t->ends[topic][index] = max_i64(t->ends[topic][index], partition_high_watermark(leader));
        for (struct trial_group *g = t->groups; g < t->groups + GROUPS; g++) {
            struct offset_commit commit;
            if (offsets_find(coordinator, g->history.name, meta->id, index, &commit))
                g->partitions[topic][index].committed = commit.offset;
        }
    }
    return epochs;
}

static int64_t true_lag(const struct trial_group *g)
{
    int64_t lag = 0;
    EACH_PARTITION (g->trial, topic, index)
        lag += g->trial->ends[topic][index] - g->partitions[topic][index].committed;
    return lag;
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
    bool is_late = !t->is_disturbed && elapsed_ms(t) > p->awaited_ms + COMMIT_DELAY_MS;
    if (is_late || (elapsed_ms(t) > PHASE_MS && p->committed < t->ends[topic][index]))
        history_fail(&t->history,
                     "stalled commit: after %" PRIu64 " ms, group %s has processed %" PRId64 " of %" PRId64
                     " records of %s/%u, and committed %" PRId64,
                     elapsed_ms(t), g->history.name, processed, t->ends[topic][index], topics[topic], index,
                     p->committed);
}

static void check_repeats(struct trial_group *g, unsigned topic, unsigned index)
{
    unsigned repeats = g->history.partitions[topic][index].repeats;
    if (repeats > 0 && !g->trial->is_disturbed)
        history_fail(&g->trial->history, "repeat without a fault: group %s has processed %u of %s/%u again",
                     g->history.name, repeats, topics[topic], index);
}

/* Returns the lowest lag that is correct now. Before the first commit, the lag counts from an offset that the
 * owner has fetched. */
static int64_t lowest_lag(const struct trial_group *g)
{
    int64_t lag = true_lag(g);
    EACH_PARTITION (g->trial, topic, index)
        if (g->partitions[topic][index].committed == 0)
            lag -= group_history_prefix(&g->history, topic, index);
    return lag;
}

static void check_lag(struct trial_group *g)
{
    struct group_trial *t = g->trial;
    const json_t *lag = json_object_get(g->description, "lag");
    /* A consumer that is no member subscribes to nothing, so only its commits name its partitions. */
    bool is_subscribed = json_array_size(json_object_get(g->description, "members")) > 0 ||
                         json_array_size(json_object_get(g->description, "partitions")) ==
                             t->partition_counts[0] + t->partition_counts[1];
    if (t->is_disturbed || !is_subscribed || lag == NULL)
        return;
    const char *state = json_string_value(json_object_get(g->description, "state"));
    counters_add(t->history.counters, "group_lags_checked", 1);
    if (json_integer_value(lag) < lowest_lag(g) || json_integer_value(lag) > g->lag_at_request)
        history_fail(&t->history,
                     "wrong lag: group %s (%s) reports %" PRId64 ", but the true lag went from %" PRId64
                     " to %" PRId64,
                     g->history.name, state, (int64_t)json_integer_value(lag), g->lag_at_request,
                     true_lag(g));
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
    if (g->description != NULL)
        check_lag(g);
    json_decref(g->description);
    g->description = NULL;
    if (elapsed_ms(g->trial) < g->measure_ms)
        return;
    g->measure_ms = UINT64_MAX;
    g->lag_at_request = true_lag(g);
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
    a->host = sim_host_create(t->cluster->sim, name);
    if (protocol == STANDALONE || protocol == NATIVE) {
        const struct slow_consumer_options options = {&g->history, topics, t->record_ms, protocol == NATIVE};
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
    unsigned first = protocol == POLLING ? MODEL_FIRST_POLLING_PROFILE : 0;
    a->kafka = model_member_create(&options, model_profile_at(first + draw(t, MODEL_PROFILES - first)),
                                   &g->history, false);
    if (protocol == POLLING)
        model_member_use_polling(a->kafka, false);
    model_member_slow_down(a->kafka, t->record_ms);
}

static void step_application(struct trial_group *g, unsigned index)
{
    struct application *a = &g->applications[index];
    if (a->host == NULL && elapsed_ms(g->trial) >= a->start_ms)
        start_application(g, index);
    if (elapsed_ms(g->trial) < a->stop_ms)
        return;
    a->stop_ms = UINT64_MAX;
    if (a->kafka != NULL)
        model_member_leave(a->kafka, false);
    else
        slow_consumer_leave(a->native);
}

/* A second member joins the first, sometimes before the first commit. A third may follow, and the first may
 * leave. */
static void plan_group(struct group_trial *t, struct trial_group *g, const struct kind *kind)
{
    struct application *a = g->applications;
    g->trial = t;
    g->kind = kind;
    group_history_init(&g->history, kind->name, &t->history);
    for (unsigned i = 0; i < APPLICATIONS; i++)
        a[i].start_ms = a[i].stop_ms = UINT64_MAX;
    a[0].start_ms = 0;
    if (kind->protocols[0] == STANDALONE)
        return;
    a[1].start_ms = draw(t, draw(t, 2) == 0 ? 200 : 1200);
    if (draw(t, 2) == 0)
        a[2].start_ms = draw(t, WORK_MS);
    if (draw(t, 2) == 0)
        a[0].stop_ms = a[1].start_ms + draw(t, WORK_MS / 2);
}

/* ---- the phases ---- */

static void on_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct group_trial *t = data;
    (void)header, (void)size, (void)maybe_applied;
    t->topics_created += status == 0 || status == ERR_TOPIC_EXISTS;
    t->is_calling = false;
}

static void create_topic(struct group_trial *t)
{
    json_t *arguments = json_pack("{ss si}", "name", topics[t->topics_created], "partitions",
                                  t->partition_counts[t->topics_created]);
    t->is_calling = true;
    client_call_operation(t->client, "createTopic", arguments, CALL_MS, on_created, t);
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
    t->leader_epochs = read_offsets(t);
    return t->leader_epochs >= 0 && true_lag(&t->groups[0]) > 0;
}

static void end_trial(struct group_trial *t)
{
    counters_add(t->history.counters, t->is_disturbed ? "group_trials_disturbed" : "group_trials", 1);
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
    t->is_disturbed |= read_offsets(t) != t->leader_epochs;
    for (struct trial_group *g = t->groups; g < t->groups + GROUPS; g++) {
        for (unsigned i = 0; i < APPLICATIONS; i++)
            step_application(g, i);
        EACH_PARTITION (t, topic, index) {
            check_progress(g, topic, index);
            check_repeats(g, topic, index);
        }
        measure_lag(g);
        lag += true_lag(g);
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
    else if (t->phase == CREATING && t->topics_created == GROUP_TOPICS)
        start_filling(t);
    else if (t->phase == CREATING && !t->is_calling)
        create_topic(t);
    else if (t->phase == FILLING && is_filled(t))
        enter(t, CONSUMING);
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
    unsigned first = draw(t, KINDS - 1);
    for (unsigned i = 0; i < GROUPS; i++)
        plan_group(t, &t->groups[i], &kinds[i == 0 ? 0 : 1 + (first + i) % (KINDS - 1)]);
    return t;
}
