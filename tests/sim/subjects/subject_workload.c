/* A message begins with its index in the workload's table, so the indexes of one publisher ascend. */
#include "node/base/assert.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/subjects/subject_workload.h"
#include <stdio.h>

enum { SUBJECTS = 4, GROUPS = 2, SUBSCRIBERS = 4, ROUND_MS = 1000, LARGE_BYTES = 100000 };

static const char *const subjects[SUBJECTS] = {"a", "a.x", "a.x.y", "b.x"};
static const char *const groups[1 + GROUPS] = {NULL, "first", "second"};
static const struct pattern {
    const char *text;
    unsigned subjects; /* The bits of the subjects that it matches. */
} patterns[] = {{"a", 1},    {"a.x", 2},   {"a.*", 2}, {"a.>", 6},
                {"*.x", 10}, {"*.*.y", 4}, {"b.>", 8}, {"c", 0}};

struct message {
    unsigned publisher, subject;
    size_t size;
    bool is_routed;
    unsigned deliveries;
    unsigned served_groups; /* A bit for each index in `groups`. */
};

struct subscriber {
    struct subject_workload *workload;
    struct subject_subscription *subscription; /* NULL if it is not subscribed. */
    const struct pattern *pattern;
    unsigned group;
    uint32_t next[CLUSTER_MAX_NODES]; /* The lowest index that may still arrive from each publisher. */
};

struct node_client {
    bool is_open;
    struct session session;
    struct subscriber subscribers[SUBSCRIBERS];
};

struct subject_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct cluster_observer next_observer;
    struct node_client clients[CLUSTER_MAX_NODES];
    struct message *messages;
    uint32_t count, capacity;
    bool has_ended, has_converged, is_settled;
    struct node_client *departed; /* The node whose members of queue groups have left in this round. */
    uint32_t round_start;
    uint64_t next_round_ns;
    unsigned char body[LARGE_BYTES];
};

static unsigned draw(struct subject_workload *w, size_t limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

static void on_message(void *data, const struct subject_message *received)
{
    struct subscriber *s = data;
    struct subject_workload *w = s->workload;
    uint32_t index = load_be32(received->data);
    ASSERT(index < w->count);
    struct message *m = &w->messages[index];
    if (received->size != m->size || strcmp(received->subject, subjects[m->subject]) != 0 ||
        (s->pattern->subjects >> m->subject & 1) == 0)
        history_fail(w->history, "subject message %u is corrupt or does not match %s", index,
                     s->pattern->text);
    if (s->group == 0 && index < s->next[m->publisher]) /* A returned message arrives late. */
        history_fail(w->history, "subject message %u arrived twice or out of order", index);
    if (s->group != 0 && (m->served_groups >> s->group & 1) != 0)
        history_fail(w->history, "subject message %u reached two members of a queue group", index);
    s->next[m->publisher] = index + 1;
    m->served_groups |= 1u << s->group;
    m->deliveries++;
    counters_add(w->cluster->counters, "subject_deliveries", 1);
}

static void unsubscribe(struct subscriber *s)
{
    if (s->subscription != NULL)
        subject_unsubscribe(s->subscription);
    s->subscription = NULL;
}

static void subscribe(struct node_client *c, struct subscriber *s)
{
    const struct subject_subscription_options options = {s->pattern->text, groups[s->group], .data = s,
                                                         .deliver = on_message};
    int rv = subject_subscribe(&c->session, &options, &s->subscription);
    ASSERT(rv == 0 || (s->workload->cluster->options.tiny_limits != NULL && s->subscription == NULL));
}

static void resubscribe(struct subject_workload *w, struct node_client *c, struct subscriber *s)
{
    unsubscribe(s);
    *s = (struct subscriber){.workload = w, .group = draw(w, 1 + GROUPS)};
    s->pattern = &patterns[draw(w, sizeof patterns / sizeof patterns[0])];
    subscribe(c, s);
}

static void publish(struct subject_workload *w, unsigned node, unsigned subject, size_t size)
{
    if (w->count == w->capacity) {
        w->capacity = 2 * w->capacity + 1024;
        w->messages = memory_realloc(w->messages, w->capacity * sizeof w->messages[0]);
    }
    store_be32(w->body, w->count);
    struct message *m = &w->messages[w->count++];
    *m = (struct message){.publisher = node, .subject = subject, .size = size};
    int rv = subject_publish(&w->clients[node].session,
                             &(struct subject_message){subjects[subject], .data = w->body, .size = size});
    ASSERT(rv == 0 || rv == ERR_NO_ROUTE);
    m->is_routed = rv == 0;
}

static bool is_active(const struct subject_workload *w, unsigned node)
{
    return w->clients[node].is_open && cluster_node_is_up(&w->cluster->nodes[node]);
}

void subject_workload_step(struct subject_workload *w)
{
    if (w == NULL || w->has_ended || draw(w, 8) != 0)
        return;
    unsigned node = cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)])->slot;
    struct node_client *c = &w->clients[node];
    if (!c->is_open && sessions_open(&w->cluster->nodes[node], &c->session)) {
        c->is_open = true;
        for (unsigned i = 0; i < SUBSCRIBERS; i++)
            resubscribe(w, c, &c->subscribers[i]);
    }
    if (!is_active(w, node))
        return;
    if (draw(w, 16) == 0)
        resubscribe(w, c, &c->subscribers[draw(w, SUBSCRIBERS)]);
    for (unsigned left = draw(w, 4); left > 0; left--) {
        size_t size = draw(w, 200) == 0 ? LARGE_BYTES : sizeof(uint32_t);
        publish(w, node, draw(w, SUBJECTS), size);
    }
}

void subject_workload_end(struct subject_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

static unsigned count_receivers(const struct subject_workload *w, unsigned subject)
{
    unsigned count = 0, seen_groups = 0;
    for (unsigned node = 0; node < CLUSTER_MAX_NODES; node++) {
        for (unsigned i = 0; is_active(w, node) && i < SUBSCRIBERS; i++) {
            const struct subscriber *s = &w->clients[node].subscribers[i];
            if (s->subscription == NULL || (s->pattern->subjects >> subject & 1) == 0)
                continue;
            count += s->group == 0 || (seen_groups >> s->group & 1) == 0;
            seen_groups |= 1u << s->group;
        }
    }
    return count;
}

static unsigned count_interests(const struct node_client *c)
{
    uint32_t seen = 0;
    for (const struct subscriber *s = c->subscribers; s < c->subscribers + SUBSCRIBERS; s++)
        if (s->subscription != NULL)
            seen |= 1u << ((unsigned)(s->pattern - patterns) * (1 + GROUPS) + s->group);
    return (unsigned)__builtin_popcount(seen);
}

/* Deliveries alone do not reveal a lost interest that overlaps another one. */
static bool knows_all_interests(const struct subject_workload *w, unsigned node)
{
    unsigned expected = 0;
    for (unsigned peer = 0; peer < CLUSTER_MAX_NODES; peer++)
        if (peer != node && is_active(w, peer))
            expected += count_interests(&w->clients[peer]);
    return (unsigned)metrics_gauge_sum(w->clients[node].session.service->metrics,
                                       "flotilla_subject_peer_interests") == expected;
}

static void start_round(struct subject_workload *w)
{
    w->next_round_ns = sim_now_ns(w->cluster->sim) + ROUND_MS * NS_PER_MS;
    w->round_start = w->count;
    for (unsigned node = 0; node < CLUSTER_MAX_NODES; node++)
        for (unsigned subject = 0; is_active(w, node) && subject < SUBJECTS; subject++)
            publish(w, node, subject, sizeof(uint32_t));
}

static bool has_converged(struct subject_workload *w, char *why, size_t why_size)
{
    if (sim_now_ns(w->cluster->sim) >= w->next_round_ns)
        start_round(w);
    for (uint32_t i = w->round_start; i < w->count; i++) {
        const struct message *m = &w->messages[i];
        unsigned receivers = count_receivers(w, m->subject);
        if (m->deliveries != receivers || m->is_routed != (receivers > 0)) {
            snprintf(why, why_size, "subject %s has %s route on node %u and reaches %u of %u receivers",
                     subjects[m->subject], m->is_routed ? "a" : "no", node_of_slot(m->publisher),
                     m->deliveries, receivers);
            return false;
        }
    }
    for (unsigned node = 0; node < CLUSTER_MAX_NODES; node++) {
        if (is_active(w, node) && !knows_all_interests(w, node)) {
            snprintf(why, why_size, "node %u has lost or stale interests in subjects", node_of_slot(node));
            return false;
        }
    }
    return true;
}

/* Starts a round, and ends the first active node's memberships while its messages are on their way. */
static void start_departure(struct subject_workload *w)
{
    start_round(w);
    for (unsigned node = 0; node < CLUSTER_MAX_NODES && w->departed == NULL; node++)
        w->departed = is_active(w, node) ? &w->clients[node] : NULL;
    for (unsigned i = 0; w->departed != NULL && i < SUBSCRIBERS; i++)
        if (w->departed->subscribers[i].group != 0)
            unsubscribe(&w->departed->subscribers[i]);
}

static bool remaining_members_are_served(const struct subject_workload *w)
{
    for (unsigned node = 0; node < CLUSTER_MAX_NODES; node++) {
        for (unsigned i = 0; is_active(w, node) && i < SUBSCRIBERS; i++) {
            const struct subscriber *s = &w->clients[node].subscribers[i];
            for (uint32_t k = w->round_start; s->subscription != NULL && k < w->count; k++)
                if ((s->pattern->subjects >> w->messages[k].subject & 1) != 0 &&
                    (w->messages[k].served_groups >> s->group & 1) == 0)
                    return false;
        }
    }
    return true;
}

/* A late reset of a link may lose a message, so a departure that fails is undone and repeated. */
static void undo_departure(struct subject_workload *w)
{
    struct node_client *c = w->departed;
    for (unsigned i = 0; c != NULL && is_active(w, (unsigned)(c - w->clients)) && i < SUBSCRIBERS; i++)
        if (c->subscribers[i].subscription == NULL)
            subscribe(c, &c->subscribers[i]);
    w->departed = NULL;
    w->has_converged = false;
}

bool subject_workload_is_settled(struct subject_workload *w, char *why, size_t why_size)
{
    if (w == NULL || w->is_settled)
        return true;
    if (!w->has_converged) {
        w->has_converged = has_converged(w, why, why_size);
        if (!w->has_converged)
            return false;
        start_departure(w);
    }
    w->is_settled = remaining_members_are_served(w);
    if (w->is_settled)
        return true;
    snprintf(why, why_size, "a queue group has lost a message when its members on one node left");
    if (sim_now_ns(w->cluster->sim) >= w->next_round_ns)
        undo_departure(w);
    return false;
}

static void on_node_started(void *data, struct sim_node *n)
{
    struct subject_workload *w = data;
    w->clients[n->slot] = (struct node_client){0};
    if (w->next_observer.started != NULL)
        w->next_observer.started(w->next_observer.data, n);
}

static void on_node_stopping(void *data, struct sim_node *n)
{
    struct subject_workload *w = data;
    struct node_client *c = &w->clients[n->slot];
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        unsubscribe(&c->subscribers[i]);
    c->is_open = false;
    if (w->next_observer.stopping != NULL)
        w->next_observer.stopping(w->next_observer.data, n);
}

struct subject_workload *subject_workload_create(struct sim_cluster *cluster, struct history *history)
{
    struct subject_workload *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    w->next_observer = cluster->observer;
    cluster->observer = (struct cluster_observer){w, on_node_started, on_node_stopping};
    return w;
}
