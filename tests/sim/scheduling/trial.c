/* Draws the queue and the actions of a trial, and reports each to both the cluster and the model. */
#include "tests/sim/scheduling/trial.h"
#include "node/api/call.h"
#include "node/api/operations.h"
#include "node/cluster/cluster.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/scheduling/consumers.h"
#include "tests/sim/scheduling/judge.h"
#include "tests/unit/monitoring_of.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { ROUNDS = 60, RATE_ROUNDS = 8, BURST_MAX = 8, PRESENT_MAX = 4, KEYS = 12, SETTINGS_MAX = 16 };
enum {
    LINGER_US = 12000, /* Without a fault, an action or a delivery has reached all leaders by then. */
    STALL_US = 20000000,
};

struct trial {
    struct sim_cluster *cluster;
    enum trial_focus focus;
    bool is_verbose;
    struct judge judge;
    char subject[240];
    unsigned incarnations; /* The sum over all nodes. */
    uint64_t terms;        /* The sum over the queue's partitions. */
    int rounds_left;
    int64_t round_us, event_us; /* When the round has begun, and when a client has last seen something. */

    char name[32], values[SETTINGS_MAX][16];
    struct queue_setting settings[SETTINGS_MAX];
    struct queue_declaration declaration;
    struct definition_req definition;
    enum model_profile_name profile;
    int priorities;
    bool is_attached, has_selectors, has_ranks; /* Ranks are the priorities of consumers. */

    struct sim_node *home; /* It declares and publishes. */
    struct session session;
    struct publisher *publisher; /* NULL until the queue exists. */
    int confirmed;
    bool is_rejected[MODEL_MESSAGES];
    struct message_ref refs[MODEL_MESSAGES];

    struct trial_consumer consumers[MODEL_CONSUMERS];
    /* A delivery can precede the confirmation that names its partition, and waits here for it. */
    struct bytes deliveries;
};

struct seen_delivery {
    int message, consumer;
    int64_t time_us;
};

static int draw(const struct trial *t, int limit)
{
    return (int)sim_random(t->cluster->sim, (uint64_t)limit);
}

static bool one_in(const struct trial *t, int n)
{
    return draw(t, n) == 0;
}

static int64_t now_us(const struct trial *t)
{
    return (int64_t)(sim_now_ns(t->cluster->sim) / 1000);
}

__attribute__((format(printf, 2, 3))) static void note(struct trial *t, const char *format, ...)
{
    va_list arguments;
    t->event_us = now_us(t);
    if (!t->is_verbose)
        return;
    fprintf(stderr, "[%7lld ms] trial: ", (long long)t->event_us / 1000);
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
}

static struct sim_node *draw_node(const struct trial *t)
{
    return cluster_draw_node(t->cluster, cluster_member_cores(t->cluster));
}

/* ---- the queue ---- */

static void set(struct trial *t, const char *name, const char *value)
{
    size_t length = strlen(t->subject);
    t->settings[t->declaration.setting_count++] = (struct queue_setting){name, value};
    snprintf(t->subject + length, sizeof(t->subject) - length, " %s=%s", name, value);
}

static int set_number(struct trial *t, const char *name, int value)
{
    char *text = t->values[t->declaration.setting_count];
    snprintf(text, sizeof(t->values[0]), "%d", value);
    set(t, name, text);
    return value;
}

/* Gives the queue the settings and rules with which that protocol creates it. */
static void draw_profile(struct trial *t, struct model_settings *s)
{
    static const struct {
        const char *name, *amqp_type;
        uint32_t rules;
    } encodings[MODEL_PROFILES] = {
        [MODEL_NATIVE] = {"native"},
        [MODEL_NATIVE_UNLIMITED] = {"native"},
        [MODEL_CLASSIC] = {"classic", "classic"},
        [MODEL_QUORUM] = {"quorum", "quorum"},
        [MODEL_QUORUM_UNLIMITED] = {"quorum", "quorum"},
        [MODEL_SQS] = {"SQS"},
        [MODEL_JETSTREAM] = {"JetStream", NULL, RULE_NUMBERS_DELIVERIES | RULE_REDELIVERS_IN_ORDER},
        [MODEL_PULSAR] = {"Pulsar", NULL, RULE_FORGIVES_DISCONNECTS | RULE_RESETS_FAILURES},
    };
    do
        t->profile = (enum model_profile_name)draw(t, MODEL_PROFILES);
    while ((t->focus == FOCUS_POISON && model_profiles[t->profile].back_after[MODEL_RETRY] == MODEL_FRONT) ||
           (t->focus == FOCUS_EXCLUSIONS && (t->profile == MODEL_SQS || t->profile == MODEL_JETSTREAM)));
    s->profile = model_profiles[t->profile];
    t->declaration.management.rules = encodings[t->profile].rules;
    t->declaration.management.manager = t->profile == MODEL_SQS ? "sqs" : NULL;
    snprintf(t->subject, sizeof(t->subject), "%s", encodings[t->profile].name);
    if (encodings[t->profile].amqp_type != NULL)
        set(t, "amqp-type", encodings[t->profile].amqp_type);
    if (t->profile == MODEL_NATIVE || t->profile == MODEL_QUORUM)
        s->max_attempts = set_number(t, "max-attempts", 20);
    else
        set(t, "max-attempts", "none");
}

static void draw_limit(struct trial *t, struct model_settings *s)
{
    if (one_in(t, 2)) {
        s->ttl_us = 0;
        set(t, "ttl", "0ms");
        return;
    }
    s->max_length = set_number(t, "max-length", draw(t, 2));
    s->rejects_publish = !t->is_attached && one_in(t, 2);
    set(t, "overflow", s->rejects_publish ? "reject-publish" : "drop-head");
}

static void draw_exclusion(struct trial *t, struct model_settings *s)
{
    const int kind = draw(t, t->focus == FOCUS_POISON ? 2 : 5);
    if ((s->is_ordered = kind == 0))
        set(t, "order", "key");
    else if ((s->is_sticky = kind == 1))
        set(t, "key-affinity", "sticky");
    else if ((s->has_single_consumer = kind != 2))
        set(t, "single-active-consumer", "true");
    else
        s->max_in_flight = set_number(t, "max-in-flight", 1 + draw(t, 3));
}

static void draw_queue(struct trial *t)
{
    enum { NO = MODEL_UNLIMITED };
    struct model_settings s = {.max_attempts = NO, NO, NO, NO, NO};
    draw_profile(t, &s);
    t->judge.partitions = t->focus == FOCUS_RATE                      ? 1 + draw(t, MODEL_PARTITIONS)
                          : t->focus == FOCUS_BACKLOG || one_in(t, 3) ? 2 + draw(t, 3)
                                                                      : 1;
    t->is_attached = t->declaration.management.rules != 0 || one_in(t, 5);
    t->declaration.is_transient = !t->is_attached && t->judge.partitions == 1 && one_in(t, 5);
    if (t->is_attached)
        set(t, "topic", t->name);
    else if (t->judge.partitions > 1)
        set_number(t, "partitions", t->judge.partitions);
    if (t->focus == FOCUS_LIMITS)
        draw_limit(t, &s);
    if (t->focus == FOCUS_EXCLUSIONS || (t->focus == FOCUS_POISON && t->profile != MODEL_SQS && one_in(t, 3)))
        draw_exclusion(t, &s);
    if (t->focus == FOCUS_RATE)
        s.rate = set_number(t, "rate", 15 + draw(t, 25));
    const bool is_plain = !s.is_ordered && !s.is_sticky && s.max_length == NO;
    t->priorities =
        is_plain && one_in(t, t->focus == FOCUS_BACKLOG ? 2 : 5) ? set_number(t, "priorities", 3) : 1;
    t->has_selectors = is_plain && t->profile != MODEL_SQS && one_in(t, 6);
    t->has_ranks = t->profile != MODEL_SQS && (s.has_single_consumer || one_in(t, 3));
    t->settings[t->declaration.setting_count++] = (struct queue_setting){"backoff-on", "none"};
    t->settings[t->declaration.setting_count++] = (struct queue_setting){"dead-letter", "drop"};
    model_init(&t->judge.model, s);
}

/* Returns the leader of a partition, or NULL. */
static struct raft_group *find_leader(const struct trial *t, int partition)
{
    const struct metadata *m = cluster_metadata(t->home->node->cluster);
    const struct queue_meta *q = metadata_queue(m, VHOST_DEFAULT, t->name);
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        struct raft_group *g = q != NULL && cluster_node_is_up(n)
                                   ? cluster_replica_on(n, queue_log_id(m, q, (uint32_t)partition))
                                   : NULL;
        if (g != NULL && raft_group_role(g) == RAFT_GROUP_LEADER)
            return g;
    }
    return NULL;
}

/* Returns false while a partition has no leader. The cluster may move a leadership by itself. */
static bool follow_leaders(struct trial *t)
{
    uint64_t terms = 0;
    bool is_led = true;
    for (int i = 0; i < t->judge.partitions && !t->declaration.is_transient; i++) {
        const struct raft_group *g = find_leader(t, i);
        terms += g != NULL ? raft_group_term(g) : 0;
        is_led &= g != NULL;
    }
    if (terms != t->terms) {
        note(t, "a leader changes");
        if (t->judge.model.consumer_count + t->judge.model.message_count > 0)
            judge_disturb(&t->judge);
    }
    t->terms = terms;
    return is_led;
}

static void on_transferred(void *data, int status)
{
    (void)data, (void)status;
}

static void transfer_leadership(struct trial *t)
{
    struct raft_group *g = find_leader(t, draw(t, t->judge.partitions));
    if (g == NULL || raft_group_transfer(g, 0, on_transferred, NULL) != 0)
        return;
    note(t, "transfer a leadership");
    judge_disturb(&t->judge);
    counters_add(t->cluster->counters, "trial_leaders_transferred", 1);
}

/* ---- messages ---- */

static void on_confirmed(void *data, const struct publish_result *result)
{
    struct trial *t = data;
    const int m = t->confirmed++;
    note(t, "message %d: partition %u, %s", m, result->partition,
         result->status != 0 ? result->message : "stored");
    t->is_rejected[m] = result->status != 0;
    if (result->status == 0)
        t->judge.model.messages[m].partition = (int)result->partition;
    else if (result->status != ERR_QUEUE_FULL || !t->judge.model.settings.rejects_publish)
        history_fail(t->judge.history, "a publish fails: %s (%s)", result->message, t->subject);
}

static void publish(struct trial *t, int key, int priority)
{
    const int color = draw(t, 2);
    const int m = model_publish(
        &t->judge.model, (struct model_message){.priority = priority, .key = key, .color = 1u << color});
    const unsigned char body = (unsigned char)m,
                        texts[] = {(unsigned char)('a' + key), (unsigned char)('0' + color),
                                   (unsigned char)('0' + priority)};
    const struct record_header headers[] = {{"color", strlen("color"), &texts[1], 1},
                                            {HEADER_PRIORITY, strlen(HEADER_PRIORITY), &texts[2], 1}};
    const struct record record = {
        .key = texts, .key_size = 1, .value = &body, .value_size = 1, .headers = headers, .header_count = 2};
    note(t, "publish message %d with key %d, color %d, priority %d", m, key, color, priority);
    publisher_send(t->publisher, &(struct publication){
                                     .exchange = "",
                                     .routing_key = t->name,
                                     .record = record,
                                     .topic = {t->is_attached ? t->name : NULL, key % t->judge.partitions}});
}

/* Half of the bursts have one key and one priority, which makes the partitions differ. */
static void publish_burst(struct trial *t, int count)
{
    const bool is_alike = one_in(t, 2);
    const int key = 1 + draw(t, KEYS), priority = draw(t, t->priorities);
    for (; count > 0 && t->judge.model.message_count < MODEL_MESSAGES; count--)
        publish(t, is_alike ? key : 1 + draw(t, KEYS), is_alike ? priority : draw(t, t->priorities));
}

static int count_messages(const struct trial *t, enum model_fate fate, int consumer)
{
    const struct model *q = &t->judge.model;
    int count = 0;
    for (int m = 0; m < q->message_count; m++)
        count +=
            q->messages[m].fate == fate && (consumer == MODEL_NONE || q->messages[m].consumer == consumer);
    return count;
}

/* In FOCUS_POISON, message 0 always fails. A message that returns to a queue with limits may be lost before
 * its own consumer has room again, so none does. */
static void settle(struct trial *t)
{
    struct model *q = &t->judge.model;
    int m = t->focus == FOCUS_POISON && !one_in(t, 4) ? 0 : draw(t, q->message_count);
    while (q->messages[m].fate != MODEL_LEASED)
        m = (m + 1) % q->message_count;
    const bool fails = t->focus == FOCUS_POISON ? m == 0 : t->focus != FOCUS_LIMITS && one_in(t, 8);
    note(t, "consumer %d %s message %d", q->messages[m].consumer, fails ? "fails" : "acknowledges", m);
    trial_consumer_settle(&t->consumers[q->messages[m].consumer], t->refs[m],
                          fails ? OUTCOME_RETRY : OUTCOME_DONE);
    if (fails)
        model_return(q, m, MODEL_RETRY, 0);
    else
        model_settle(q, m, MODEL_DONE);
}

/* ---- consumers ---- */

static void on_delivered(struct trial_consumer *c, const struct delivery *d)
{
    struct trial *t = c->owner;
    const struct seen_delivery seen = {d->record.value[0], (int)(c - t->consumers), now_us(t)};
    note(t, "consumer %d gets message %d", seen.consumer, seen.message);
    t->refs[seen.message] = d->ref;
    bytes_append(&t->deliveries, &seen, sizeof(seen));
}

static enum wait_style draw_style(const struct trial *t)
{
    const struct model_settings *s = &t->judge.model.settings;
    if (t->profile == MODEL_SQS)
        return WAITS_BY_POLL;
    return (enum wait_style)draw(t, s->has_single_consumer || s->is_sticky ? WAITS_BY_POLL : WAIT_STYLES);
}

static void join(struct trial *t)
{
    static const char *const styles[WAIT_STYLES] = {"prefetch", "credit", "shared prefetch", "poll"};
    static const char *const selectors[] = {NULL, "color = '0'", "color = '1'", NULL}; /* By their colors. */
    struct model *q = &t->judge.model;
    const int number = q->consumer_count;
    struct trial_consumer *c = &t->consumers[number];
    *c = (struct trial_consumer){draw_style(t),
                                 draw_node(t),
                                 t->definition.queue_id,
                                 .is_sqs = t->profile == MODEL_SQS,
                                 .is_pull = t->profile == MODEL_JETSTREAM,
                                 .owner = t,
                                 .delivered = on_delivered};
    const bool polls = c->style == WAITS_BY_POLL;
    /* A poll ends with its first messages, so it does not wait for the rest of a burst. */
    const bool is_tight = t->focus == FOCUS_POISON || (polls && t->focus == FOCUS_LIMITS);
    struct model_consumer m = {t->has_ranks && !polls ? draw(t, 3) - 1 : 0,
                               t->has_selectors && !polls ? 1u + (unsigned)draw(t, 3) : 3u, .budget = number};
    q->room[number] = is_tight ? 1
                               : 1 + draw(t, t->focus == FOCUS_BACKLOG ? 2
                                             : t->focus == FOCUS_RATE  ? 20
                                                                       : 6);
    c->priority = m.priority;
    c->selector = selectors[m.colors];
    c->room = (uint32_t)q->room[number];
    if (c->style == WAITS_BY_SHARED && number > 0 && c[-1].pool != NULL) {
        c->node = c[-1].node;
        c->pool = c[-1].pool;
        m.budget = q->consumers[number - 1].budget;
    } else if (c->style == WAITS_BY_SHARED) {
        c->pool = prefetch_pool_create(&c->node->node->service);
        prefetch_pool_set_limit(c->pool, c->room);
    }
    note(t, "consumer %d joins node %u: %s, room %d of consumer %d, priority %d, colors %u", number,
         c->node->id, styles[c->style], q->room[m.budget], m.budget, m.priority, m.colors);
    model_join(q, m);
    t->judge.pollers += polls;
    trial_consumer_open(c);
}

/* A leader sees a consumer leave and its messages return in either order, so it leaves without any. */
static void leave(struct trial *t)
{
    struct model *q = &t->judge.model;
    const int c = draw(t, q->consumer_count);
    if (!q->consumers[c].is_present || count_messages(t, MODEL_LEASED, c) > 0)
        return;
    note(t, "consumer %d leaves", c);
    trial_consumer_close(&t->consumers[c]);
    model_leave(q, c);
}

/* ---- rounds ---- */

static void act(struct trial *t)
{
    const struct model *q = &t->judge.model;
    const bool wants_backlog = t->focus == FOCUS_BACKLOG || t->focus == FOCUS_POISON;
    const int waiting = count_messages(t, MODEL_WAITING, MODEL_NONE);
    const int held = count_messages(t, MODEL_LEASED, MODEL_NONE);
    int present = 0;
    for (int c = 0; c < q->consumer_count; c++)
        present += q->consumers[c].is_present;
    const int least = t->focus == FOCUS_POISON ? 1 : 2, most = wants_backlog ? 2 : PRESENT_MAX;
    if (q->consumer_count < MODEL_CONSUMERS && (present < least || (present < most && one_in(t, 12)))) {
        join(t);
    } else if (one_in(t, 16)) {
        leave(t);
    } else if (t->focus == FOCUS_RATE) {
        publish_burst(t, BURST_MAX);
    } else if (held > 0 &&
               (wants_backlog ? waiting > 2 * BURST_MAX : waiting > 4 || draw(t, 4 + held) >= 3)) {
        settle(t);
    } else {
        /* The order of arrival, which chooses a single active consumer, is lost with the leader. */
        if (one_in(t, t->focus == FOCUS_LIMITS ? 20 : 60) && !q->settings.has_single_consumer)
            transfer_leadership(t);
        publish_burst(t, wants_backlog ? 1 + draw(t, BURST_MAX) : one_in(t, 4) ? 2 + draw(t, 3) : 1);
    }
}

/* Returns true if all requests have their results. */
static bool judge_events(struct trial *t)
{
    struct judge *j = &t->judge;
    bool is_complete = t->confirmed == j->model.message_count;
    for (int c = 0; c < j->model.consumer_count; c++) {
        is_complete &= t->consumers[c].is_open;
        if (t->consumers[c].status != 0)
            history_fail(j->history, "consumer %d fails with %s (%s)", c, error_name(t->consumers[c].status),
                         t->subject);
    }
    if (!is_complete) {
        t->event_us = now_us(t); /* A consumer waits only some time after it has opened. */
        return false;
    }
    const struct seen_delivery *seen = (const struct seen_delivery *)t->deliveries.data;
    for (size_t i = 0; i < t->deliveries.size / sizeof(*seen); i++) {
        judge_advance(j, seen[i].time_us);
        judge_delivery(j, seen[i].message, seen[i].consumer);
        counters_add(t->cluster->counters, "trial_deliveries", 1);
    }
    t->deliveries.size = 0;
    judge_advance(j, now_us(t));
    return true;
}

/* A rejected message stays in the model until now, so that the judge notices if a consumer had room for it.
 */
static void end_round(struct trial *t)
{
    for (int m = 0; m < t->judge.model.message_count; m++)
        if (t->is_rejected[m])
            t->judge.model.messages[m].fate = MODEL_DEAD;
    judge_end_round(&t->judge);
}

/* ---- life cycle ---- */

static void on_writable(void *data)
{
    (void)data;
}

static void on_declared(struct definition_req *req, int status)
{
    struct trial *t = container_of(req, struct trial, definition);
    note(t, "declared: %s", t->subject);
    if (status != 0) {
        history_fail(t->judge.history, "a declaration fails: %s (%s)", req->error->message, t->subject);
        return;
    }
    t->publisher = publisher_create(&t->session, &(struct publisher_options){.vhost = VHOST_DEFAULT,
                                                                             .data = t,
                                                                             .completed = on_confirmed,
                                                                             .writable = on_writable});
}

static void declare(void *data, unsigned status, json_t *body)
{
    struct trial *t = data;
    if (status >= 300)
        history_fail(t->judge.history, "a topic is rejected: %s (%s)", json_dumps(body, 0), t->subject);
    else
        queue_declare(&t->session, &t->definition, &t->declaration, on_declared);
}

static unsigned count_incarnations(const struct trial *t)
{
    unsigned sum = 0;
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        if (cluster_node_is_member(n) && !cluster_node_is_up(n))
            return 0;
        sum += n->incarnation;
    }
    return sum;
}

struct trial *trial_create(struct sim_cluster *cluster, struct history *history, enum trial_focus focus,
                           bool is_verbose)
{
    struct trial *t = memory_zalloc(sizeof(*t));
    t->cluster = cluster;
    t->focus = focus;
    t->is_verbose = is_verbose;
    t->judge.history = history;
    t->judge.subject = t->subject;
    t->rounds_left = focus == FOCUS_RATE ? RATE_ROUNDS : ROUNDS;
    t->round_us = now_us(t);
    snprintf(t->name, sizeof(t->name), TRIAL_PREFIX "%lld", (long long)t->round_us);
    t->declaration = (struct queue_declaration){VHOST_DEFAULT, t->name, .settings = t->settings};
    draw_queue(t);
    t->home = draw_node(t);
    if (count_incarnations(t) == 0 || !sessions_open(t->home, &t->session))
        return t;
    t->incarnations = count_incarnations(t);
    if (t->is_attached)
        api_call_start(monitoring_of(t->session.service), operation_by_id("createTopic"), &t->session,
                       json_pack("{ss si}", "name", t->name, "partitions", t->judge.partitions), 0, declare,
                       t);
    else
        declare(t, 0, NULL);
    return t;
}

static void close_clients(struct trial *t)
{
    const struct model *q = &t->judge.model;
    for (int c = 0; c < q->consumer_count; c++)
        trial_consumer_close(&t->consumers[c]);
    for (int c = 0; c < q->consumer_count; c++)
        if (t->consumers[c].pool != NULL && q->consumers[c].budget == c)
            prefetch_pool_destroy(t->consumers[c].pool);
    publisher_destroy(t->publisher);
}

bool trial_step(struct trial *t)
{
    struct judge *j = &t->judge;
    if (t->incarnations == 0 || count_incarnations(t) != t->incarnations) {
        counters_add(t->cluster->counters, "trials_abandoned", 1);
        return false;
    }
    if (now_us(t) - t->round_us > STALL_US)
        history_fail(j->history, "no progress: a request has no result (%s)", t->subject);
    if (t->publisher == NULL || !follow_leaders(t))
        return true;
    const bool is_judged = !j->was_disturbed || !j->model.settings.has_single_consumer;
    if (is_judged) {
        const int64_t linger_us = j->is_disturbed ? 10 * LINGER_US : LINGER_US;
        if (!judge_events(t) || now_us(t) - t->event_us < linger_us || !judge_is_at_rest(j))
            return true;
        end_round(t);
    }
    if (!is_judged || t->rounds_left-- == 0) {
        counters_add(t->cluster->counters, is_judged ? "trials_completed" : "trials_abandoned", 1);
        close_clients(t);
        return false;
    }
    t->round_us = now_us(t);
    judge_begin_round(j);
    act(t);
    return true;
}
