/* There are as many queues and partitions as nodes, so that every node leads some. Each writer uses them in
 * turn, and continues only after a success. A pause of any of them is therefore a pause of the writer. */
#include "tests/sim/clients/steady_clients.h"
#include "client/core/queues/lease_buffer.h"
#include "client/core/queues/send_buffer.h"
#include "node/api/call.h"
#include "node/api/operations.h"
#include "node/base/assert.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/queues/sessions.h"
#include "tests/unit/monitoring_of.h"

#define NAME "steady" /* Of the topic and the subject, and the prefix of the queues. */

enum { PACE_MS = 40, ADMIN_PACE_MS = 200, CALL_MS = 8000, OPEN_MS = 600000 };
enum { PUBLISH, PRODUCE, CHANGE, QUERY, API_CLIENTS };

struct api_client {
    struct node_clients *node;
    enum client_kind kind;
    unsigned successes;
    uint64_t pace_ms, due_ms;
    bool is_waiting;
};

struct node_clients {
    struct steady_clients *all;
    struct sim_node *node;
    struct session session;
    struct subject_subscription *subscription;
    struct api_client api[API_CLIENTS];
};

struct steady_queue {
    char name[24];
    struct lease_buffer *leases;
    struct core_receiver *receiver;
};

struct steady_clients {
    struct sim_cluster *cluster;
    struct workload *workload;
    struct node_clients nodes[CLUSTER_MAX_FOUNDERS];
    struct steady_queue queues[CLUSTER_MAX_FOUNDERS];
    unsigned created; /* The queues, and then the topic. */
    uint64_t due_ms;  /* Of the next subject messages and the next native publish. */

    struct sim_client *client; /* NULL until the queues and the topic exist. */
    struct send_buffer *buffer;
    struct core_sender *sender;
    unsigned confirmed;
    bool is_publishing, is_woken;
};

static uint64_t now_ms(const struct steady_clients *s)
{
    return sim_now_ns(s->cluster->sim) / NS_PER_MS;
}

static struct pauses *pauses_of(const struct steady_clients *s)
{
    return s->workload->history->pauses;
}

/* ---- the HTTP API ---- */

static void on_response(void *data, unsigned status, json_t *body)
{
    (void)body;
    struct api_client *c = data;
    c->is_waiting = false;
    c->due_ms = now_ms(c->node->all) + c->pace_ms;
    if (status >= 300)
        return;
    c->successes++;
    pauses_progress(pauses_of(c->node->all), c->kind, "on node %u", c->node->node->id);
}

static void call(struct api_client *c, const char *operation, json_t *arguments)
{
    c->is_waiting = true;
    api_call_start(monitoring_of(c->node->session.service), operation_by_id(operation), &c->node->session,
                   arguments, 0, on_response, c);
}

static void step_api_client(struct api_client *c)
{
    struct steady_clients *s = c->node->all;
    unsigned turn = c->successes % s->cluster->count;
    const char *queue = s->queues[turn].name;
    if (c->is_waiting || now_ms(s) < c->due_ms)
        return;
    if (c->kind == CLIENT_HTTP_PUBLISHER)
        call(c, "publishToQueue", json_pack("{ss ss}", "queue", queue, "value", "job"));
    else if (c->kind == CLIENT_HTTP_PRODUCER)
        call(c, "produceRecord", json_pack("{ss si ss}", "topic", NAME, "partition", turn, "value", "event"));
    else if (c->kind == CLIENT_ADMIN_CHANGES)
        call(c, "alterTopic",
             json_pack("{ss s{so}}", "topic", NAME, "settings", "segment.ms",
                       json_sprintf("%u", 3600000 + c->successes)));
    else if (c->successes / s->cluster->count % 2 == 0)
        call(c, "getQueue", json_pack("{ss}", "queue", queue));
    else
        call(c, "getCluster", json_object());
}

/* ---- subjects ---- */

static void report_subject(struct steady_clients *s, unsigned from, unsigned to)
{
    pauses_progress(pauses_of(s), CLIENT_SUBJECTS, "from node %u to node %u", from, to);
}

static void on_subject_message(void *data, const struct subject_message *message)
{
    struct node_clients *n = data;
    report_subject(n->all, *(const uint8_t *)message->data, n->node->id);
}

static void publish_subject(struct node_clients *n)
{
    const uint8_t id = (uint8_t)n->node->id;
    subject_publish(&n->session, &(struct subject_message){NAME, .data = &id, .size = 1});
}

/* ---- native queue clients ---- */

static uint64_t client_now_ns(void *data)
{
    return env_now_ns(((struct steady_clients *)data)->client->env);
}

static void wake(void *data)
{
    struct steady_clients *s = data;
    s->is_woken = true;
    client_wake(s->client);
}

static void on_confirmed(void *data, const struct flotilla_confirmation *confirmation)
{
    struct steady_clients *s = data;
    s->is_publishing = false;
    if (confirmation->status != 0)
        return;
    s->confirmed++;
    pauses_progress(pauses_of(s), CLIENT_NATIVE_PUBLISHER, "of all queues");
}

static void publish_natively(struct steady_clients *s)
{
    const char *reason;
    const struct send_message message = {.exchange = "",
                                         .routing_key = s->queues[s->confirmed % s->cluster->count].name,
                                         .content =
                                             &(struct flotilla_outgoing){.body = "job", .body_size = 3},
                                         .timestamp_ms = env_wall_ms(s->client->env),
                                         .confirmed = on_confirmed,
                                         .data = s};
    s->is_publishing = send_buffer_add(s->buffer, &message, 0, &reason) == 0;
}

static void on_iteration_end(void *data)
{
    struct steady_clients *s = data;
    struct steady_queue *end = s->queues + s->cluster->count;
    const struct flotilla_message *message;
    for (struct steady_queue *q = s->queues; q < end; q++) {
        while (lease_buffer_take(q->leases, 0, &message, NULL) == 0) {
            pauses_progress(pauses_of(s), CLIENT_NATIVE_RECEIVER, "of %s", q->name);
            lease_buffer_settle(message, OUTCOME_DONE, FLOTILLA_QUEUE_DEFAULT, NULL);
        }
    }
    if (!s->is_woken)
        return;
    s->is_woken = false;
    core_sender_wake(s->sender);
    for (struct steady_queue *q = s->queues; q < end; q++)
        core_receiver_wake(q->receiver);
}

static void start_native_clients(struct steady_clients *s)
{
    const struct queue_hooks hooks = {s, wake, client_now_ns};
    struct sim_client *c = s->client = workload_create_client(
        s->workload, sim_host_create(s->cluster->sim, NAME), NULL, ACCOUNT_APPLICATION);
    client_advance(c);
    s->buffer = send_buffer_create(&c->settings, &hooks);
    s->sender = core_sender_create(c->core, &c->settings, s->buffer);
    for (struct steady_queue *q = s->queues; q < s->queues + s->cluster->count; q++) {
        q->leases = lease_buffer_create(q->name, &c->settings, &hooks);
        q->receiver = core_receiver_create(c->core, &c->settings, q->leases, OPEN_MS * NS_PER_MS);
    }
    client_add_user(c, on_iteration_end, s);
    client_wake(c);
}

/* ---- all clients ---- */

static void start_node_clients(struct steady_clients *s, unsigned index)
{
    struct node_clients *n = &s->nodes[index];
    *n = (struct node_clients){s, &s->cluster->nodes[index],
                               .api = {[PUBLISH] = {n, CLIENT_HTTP_PUBLISHER, .pace_ms = PACE_MS},
                                       [PRODUCE] = {n, CLIENT_HTTP_PRODUCER, .pace_ms = PACE_MS},
                                       [CHANGE] = {n, CLIENT_ADMIN_CHANGES, .pace_ms = ADMIN_PACE_MS},
                                       [QUERY] = {n, CLIENT_ADMIN_QUERIES, .pace_ms = ADMIN_PACE_MS}}};
    const struct subject_subscription_options options = {NAME, .data = n, .deliver = on_subject_message};
    bool ok = sessions_open(n->node, &n->session) &&
              subject_subscribe(&n->session, &options, &n->subscription) == 0;
    ASSERT(ok);
}

static void on_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied);

static void create_next(struct steady_clients *s)
{
    struct sim_client *admin = s->workload->admin;
    unsigned count = s->cluster->count;
    if (s->created < count)
        client_call_operation(admin, "putQueue", json_pack("{ss}", "queue", s->queues[s->created].name),
                              CALL_MS, on_created, s);
    else if (s->created == count)
        client_call_operation(admin, "createTopic", json_pack("{ss si}", "name", NAME, "partitions", count),
                              CALL_MS, on_created, s);
}

static void on_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct steady_clients *s = data;
    (void)header, (void)size, (void)maybe_applied;
    s->created += status == 0 || status == ERR_TOPIC_EXISTS;
    create_next(s);
}

struct steady_clients *steady_clients_create(struct sim_cluster *cluster, struct workload *workload)
{
    struct steady_clients *s = memory_alloc(sizeof(*s));
    *s = (struct steady_clients){.cluster = cluster, .workload = workload};
    for (unsigned i = 0; i < cluster->count; i++)
        snprintf(s->queues[i].name, sizeof(s->queues[i].name), NAME "%u", i);
    create_next(s);
    return s;
}

/* The clients of a frozen node are frozen with it, so their pause is not the cluster's. */
static void excuse(struct node_clients *n)
{
    for (const struct api_client *c = n->api; c < n->api + API_CLIENTS; c++)
        pauses_progress(pauses_of(n->all), c->kind, "on node %u", n->node->id);
    for (unsigned other = 1; other <= n->all->cluster->count; other++) {
        report_subject(n->all, n->node->id, other);
        report_subject(n->all, other, n->node->id);
    }
}

void steady_clients_step(struct steady_clients *s)
{
    if (s->created <= s->cluster->count)
        return;
    if (s->client == NULL) {
        start_native_clients(s);
        for (unsigned i = 0; i < s->cluster->count; i++)
            start_node_clients(s, i);
    }
    for (struct node_clients *n = s->nodes; n < s->nodes + s->cluster->count; n++)
        for (unsigned i = 0; i < API_CLIENTS && cluster_node_is_up(n->node); i++)
            step_api_client(&n->api[i]);
    if (now_ms(s) < s->due_ms)
        return;
    s->due_ms = now_ms(s) + PACE_MS;
    for (struct node_clients *n = s->nodes; n < s->nodes + s->cluster->count; n++) {
        if (n->node->frozen)
            excuse(n);
        else if (cluster_node_is_up(n->node))
            publish_subject(n);
    }
    if (!s->is_publishing)
        publish_natively(s);
}
