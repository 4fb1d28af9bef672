/* Each writer has its own partition, and repeats record N with the same idempotency key until it succeeds.
 * Record N must therefore have offset N, in every response and every event. The last partition stays empty,
 * for long polls. */
#include "tests/sim/api/api_workload.h"
#include "node/base/memory.h"
#include "node/frontend/http/api/gather.h"
#include "node/frontend/http/api/operations.h"
#include "proto/util/units.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdlib.h>

#define TOPIC "api"

enum { WRITERS = 3, FOLLOWER = WRITERS, POLLER, CREATOR, CALLERS };
enum { PAUSE_MAX_MS = 100, PATIENCE_MAX_MS = 300, FINAL_POLLS = 3 };

/* A client with at most one call. */
struct caller {
    struct api_workload *workload;
    struct session session;
    struct sim_node *node;
    unsigned incarnation;
    struct api_call *call;
    void (*check)(struct caller *c, unsigned status, json_t *body);
    uint64_t started_ms, due_ms; /* At `due_ms`, the client cancels its call or starts the next one. */
    int64_t sent, acknowledged;  /* A writer's current record, and its number of stored ones. */
};

struct api_workload {
    struct sim_cluster *cluster;
    struct workload *clients;
    struct cluster_observer next_observer;
    struct caller callers[CALLERS];
    bool has_topic, has_ended;
    json_t *last_event_id;
    int64_t followed[WRITERS];
    uint64_t calm_since_ms; /* 0 until the cluster has converged. */
    unsigned calm_polls;
};

static uint64_t draw(const struct api_workload *w, uint64_t limit)
{
    return sim_random(w->cluster->sim, limit);
}

static uint64_t now_ms(const struct api_workload *w)
{
    return sim_now_ns(w->cluster->sim) / NS_PER_MS;
}

/* ---- calls ---- */

static void on_done(void *data, unsigned status, json_t *body)
{
    struct caller *c = data;
    c->call = NULL;
    c->due_ms = now_ms(c->workload) + draw(c->workload, PAUSE_MAX_MS);
    c->check(c, status, body);
}

/* Returns true if the client may start a call now, on the node that this function has chosen. */
static bool connect_if_due(struct caller *c)
{
    struct api_workload *w = c->workload;
    if (c->call != NULL || now_ms(w) < c->due_ms)
        return false;
    c->node = &w->cluster->nodes[draw(w, w->cluster->count)];
    c->incarnation = c->node->incarnation;
    return sessions_open(c->node, &c->session);
}

static void start(struct caller *c, const char *operation, json_t *arguments,
                  void (*check)(struct caller *c, unsigned status, json_t *body))
{
    c->check = check;
    c->started_ms = now_ms(c->workload);
    c->due_ms = c->started_ms + draw(c->workload, PATIENCE_MAX_MS);
    c->call = api_call_start(&c->node->node->endpoints.api, operation_by_id(operation), &c->session,
                             arguments, on_done, c);
}

/* Returns true if the client has a call whose node still runs. */
static bool has_call(struct caller *c)
{
    if (c->call != NULL && (c->node->node == NULL || c->node->incarnation != c->incarnation))
        c->call = NULL;
    return c->call != NULL;
}

/* ---- the clients ---- */

static void check_created(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    c->workload->has_topic = status < 300 || status == 409;
}

static void check_produced(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->workload;
    if (status >= 400)
        return;
    if (row_integer(body, "offset") != c->sent)
        history_fail(w->clients->history, "idempotency key %" PRId64 " of " TOPIC "/%u has offset %" PRId64,
                     c->sent, row_partition(body), row_integer(body, "offset"));
    counters_add(w->cluster->counters, "api_duplicates_dropped",
                 json_is_true(json_object_get(body, "duplicate")));
    c->acknowledged += c->sent == c->acknowledged;
}

static void produce(struct api_workload *w, int partition)
{
    struct caller *c = &w->callers[partition];
    bool is_unresolved = c->sent == c->acknowledged;
    if ((w->has_ended && !is_unresolved) || !connect_if_due(c))
        return;
    c->sent = is_unresolved || draw(w, 3) > 0 ? c->acknowledged : (int64_t)draw(w, (uint64_t)c->acknowledged);
    json_t *text = json_sprintf("%" PRId64, c->sent);
    start(c, "produceRecord",
          json_pack("{ss si sO so}", "topic", TOPIC, "partition", partition, "value", text,
                    ARGUMENT_IDEMPOTENCY_KEY, text),
          check_produced);
}

static void check_event(struct api_workload *w, json_t *record)
{
    uint32_t partition = row_partition(record);
    int64_t offset = row_integer(record, "offset"),
            expected = partition < WRITERS ? w->followed[partition]++ : -1;
    const char *value = json_string_value(json_object_get(record, "value"));
    if (offset != expected || atoll(value) != expected)
        history_fail(w->clients->history,
                     "a stream expected record %" PRId64 " of " TOPIC
                     "/%u, and got record %s at offset %" PRId64,
                     expected, partition, value, offset);
    counters_add(w->cluster->counters, "api_events", 1);
}

/* The follower sometimes disconnects in the middle of a result. */
static void check_followed(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->workload;
    json_t *event, *last = body;
    size_t i;
    if (status >= 400)
        return;
    json_array_foreach(json_object_get(body, "events"), i, event)
    {
        check_event(w, json_object_get(event, "data"));
        if (draw(w, 16) == 0) {
            last = event;
            break;
        }
    }
    json_decref(w->last_event_id);
    w->last_event_id = json_incref(json_object_get(last, "id"));
}

static bool has_followed_all(const struct api_workload *w)
{
    for (unsigned i = 0; i < WRITERS; i++)
        if (w->callers[i].sent == w->callers[i].acknowledged || w->followed[i] != w->callers[i].acknowledged)
            return false;
    return w->has_ended;
}

/* A fault may drop a cancellation, so only the polls of a calm cluster must end early. */
static void check_polled(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->workload;
    (void)body;
    if (w->calm_since_ms == 0 || c->started_ms < w->calm_since_ms || status >= 400)
        return;
    w->calm_polls++;
    if (now_ms(w) - c->started_ms >= API_TIMEOUT_MS / 2)
        history_fail(w->clients->history, "a long poll through node %u continued after its cancellation",
                     c->node->id);
}

/* ---- phases ---- */

static void on_node_started(void *data, struct sim_node *n)
{
    const struct cluster_observer *next = &((struct api_workload *)data)->next_observer;
    if (next->started != NULL)
        next->started(next->data, n);
}

/* Does what a stopping HTTP listener does. */
static void on_node_stopping(void *data, struct sim_node *n)
{
    struct api_workload *w = data;
    for (struct caller *c = w->callers; c < w->callers + CALLERS; c++)
        if (has_call(c) && c->node == n)
            api_cancel(c->call);
    if (w->next_observer.stopping != NULL)
        w->next_observer.stopping(w->next_observer.data, n);
}

struct api_workload *api_workload_create(struct sim_cluster *cluster, struct workload *workload)
{
    struct api_workload *w = memory_alloc(sizeof(*w));
    *w = (struct api_workload){cluster, workload, .next_observer = cluster->observer};
    for (unsigned i = 0; i < CALLERS; i++)
        w->callers[i].workload = w;
    cluster->observer = (struct cluster_observer){w, on_node_started, on_node_stopping};
    return w;
}

bool api_workload_set_up(struct api_workload *w)
{
    if (w == NULL || w->has_topic)
        return true;
    if (connect_if_due(&w->callers[CREATOR]))
        start(&w->callers[CREATOR], "createTopic",
              json_pack("{ss si si s{ss ss}}", "name", TOPIC, "partitions", WRITERS + 1, "replicas",
                        (int)w->clients->replicas, "settings", "retention.ms", "-1", "segment.bytes",
                        "65536"),
              check_created);
    return false;
}

void api_workload_step(struct api_workload *w)
{
    if (w == NULL)
        return;
    for (struct caller *c = w->callers; c < w->callers + CALLERS; c++)
        if (has_call(c) && now_ms(w) >= c->due_ms && cluster_node_is_up(c->node) && !api_is_canceled(c->call))
            api_cancel(c->call);
    if (!w->has_topic)
        return;
    for (int partition = 0; partition < WRITERS; partition++)
        produce(w, partition);
    if (!has_followed_all(w) && connect_if_due(&w->callers[FOLLOWER]))
        start(&w->callers[FOLLOWER], "followTopic",
              json_pack("{ss ss sO*}", "topic", TOPIC, "from", "start", ARGUMENT_LAST_EVENT_ID,
                        w->last_event_id),
              check_followed);
    if (w->calm_polls < FINAL_POLLS && connect_if_due(&w->callers[POLLER]))
        start(&w->callers[POLLER], "readRecords",
              json_pack("{ss si si}", "topic", TOPIC, "partition", WRITERS, "wait_ms", API_TIMEOUT_MS),
              check_polled);
}

void api_workload_end(struct api_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool api_workload_is_settled(struct api_workload *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    if (w->calm_since_ms == 0)
        w->calm_since_ms = now_ms(w);
    bool is_settled = has_followed_all(w) && w->calm_polls == FINAL_POLLS;
    for (unsigned i = 0; i < CALLERS; i++)
        is_settled &= !has_call(&w->callers[i]);
    if (!is_settled)
        snprintf(why, why_size, "the clients of the HTTP API have not finished");
    return is_settled;
}
