/* Each writer has its own partition, and repeats record N with the same idempotency key until it succeeds.
 * Record N must therefore have rank N, in every response and every event. The last partition stays empty,
 * for long polls. */
#include "tests/sim/api/api_workload.h"
#include "node/api/gather.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/api/key_client.h"
#include "tests/sim/api/lease_clients.h"
#include "tests/sim/api/name_clients.h"
#include <inttypes.h>
#include <stdlib.h>

#define TOPIC "api"

enum { WRITERS = 3, FOLLOWER = WRITERS, POLLER, CREATOR, KEY_CALLER, FIRST_LEASE_CALLER };
enum { FIRST_NAME_CALLER = FIRST_LEASE_CALLER + LEASE_CALLERS };
enum { CALLERS = FIRST_NAME_CALLER + NAME_CALLERS, FINAL_POLLS = 3 };

struct writer {
    int64_t sent, acknowledged; /* The current record, and the number of stored ones. */
};

struct api_workload {
    struct sim_cluster *cluster;
    struct workload *clients;
    struct cluster_observer next_observer;
    struct caller callers[CALLERS];
    struct writer writers[WRITERS];
    struct key_client *keys;
    struct lease_clients *leases;
    struct name_clients *names; /* May be NULL. */
    bool has_topic, has_ended;
    unsigned follow_polls;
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

/* ---- the clients ---- */

static void check_created(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct api_workload *)c->owner)->has_topic = status < 300 || status == 409;
}

static void check_produced(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->owner;
    struct writer *writer = &w->writers[c - w->callers];
    if (status >= 400)
        return;
    if (rank_of(w->clients->history, TOPIC, row_partition(body), row_integer(body, "offset")) != writer->sent)
        history_fail(w->clients->history, "idempotency key %" PRId64 " of " TOPIC "/%u has offset %" PRId64,
                     writer->sent, row_partition(body), row_integer(body, "offset"));
    counters_add(w->cluster->counters, "api_duplicates_dropped",
                 json_is_true(json_object_get(body, "duplicate")));
    writer->acknowledged += writer->sent == writer->acknowledged;
}

static void produce(struct api_workload *w, int partition)
{
    struct caller *c = &w->callers[partition];
    struct writer *writer = &w->writers[partition];
    bool is_unresolved = writer->sent == writer->acknowledged;
    if ((w->has_ended && !is_unresolved) || !caller_connect_if_due(c))
        return;
    writer->sent = is_unresolved || draw(w, 3) > 0 ? writer->acknowledged
                                                   : (int64_t)draw(w, (uint64_t)writer->acknowledged);
    json_t *text = json_sprintf("%" PRId64, writer->sent);
    caller_start(c, "produceRecord",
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
    if (rank_of(w->clients->history, TOPIC, partition, offset) != expected || atoll(value) != expected)
        history_fail(w->clients->history,
                     "a stream expected record %" PRId64 " of " TOPIC
                     "/%u, and got record %s at offset %" PRId64,
                     expected, partition, value, offset);
    counters_add(w->cluster->counters, "api_events", 1);
}

/* The follower sometimes disconnects in the middle of a result. */
static void check_followed(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->owner;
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
        if (w->writers[i].sent == w->writers[i].acknowledged || w->followed[i] != w->writers[i].acknowledged)
            return false;
    return w->has_ended;
}

/* A fault may drop a cancellation, so only the polls of a calm cluster must end early. */
static void check_polled(struct caller *c, unsigned status, json_t *body)
{
    struct api_workload *w = c->owner;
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
        if (caller_has_call(c) && c->node == n)
            async_cancel(&c->call->async);
    if (w->next_observer.stopping != NULL)
        w->next_observer.stopping(w->next_observer.data, n);
}

struct api_workload *api_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                         bool checks_names)
{
    struct api_workload *w = memory_alloc(sizeof(*w));
    *w = (struct api_workload){cluster, workload, .next_observer = cluster->observer};
    for (unsigned i = 0; i < CALLERS; i++)
        w->callers[i] = (struct caller){cluster, .owner = w};
    w->keys = key_client_create(&w->callers[KEY_CALLER], workload->history, workload->replicas);
    w->leases = lease_clients_create(&w->callers[FIRST_LEASE_CALLER], workload->history);
    if (checks_names)
        w->names = name_clients_create(&w->callers[FIRST_NAME_CALLER], workload);
    cluster->observer = (struct cluster_observer){w, on_node_started, on_node_stopping};
    return w;
}

bool api_workload_set_up(struct api_workload *w)
{
    if (w == NULL || w->has_topic)
        return true;
    if (caller_connect_if_due(&w->callers[CREATOR]))
        caller_start(&w->callers[CREATOR], "createTopic",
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
    for (struct caller *c = w->callers; c < w->callers + FIRST_NAME_CALLER; c++)
        caller_cancel_if_due(c);
    if (!w->has_topic)
        return;
    if (!w->has_ended)
        key_client_step(w->keys);
    lease_clients_step(w->leases, w->has_ended);
    if (w->names != NULL && !w->has_ended)
        name_clients_step(w->names);
    for (int partition = 0; partition < WRITERS; partition++)
        produce(w, partition);
    /* Every other poll has a filter that all records pass, so the same check covers the selection. */
    if (!has_followed_all(w) && caller_connect_if_due(&w->callers[FOLLOWER]))
        caller_start(&w->callers[FOLLOWER], "followTopic",
                     json_pack("{ss ss sO* ss*}", "topic", TOPIC, "from", "start", ARGUMENT_LAST_EVENT_ID,
                               w->last_event_id, "filter", w->follow_polls++ % 2 == 0 ? "offset >= 0" : NULL),
                     check_followed);
    if (w->calm_polls < FINAL_POLLS && caller_connect_if_due(&w->callers[POLLER]))
        caller_start(&w->callers[POLLER], "readRecords",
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
    if (!lease_clients_have_finished(w->leases)) {
        snprintf(why, why_size, "a confirmed message has not reached the workers of the HTTP API");
        return false;
    }
    bool is_settled = has_followed_all(w) && w->calm_polls == FINAL_POLLS;
    for (unsigned i = 0; i < CALLERS; i++)
        is_settled &= !caller_has_call(&w->callers[i]);
    if (!is_settled)
        snprintf(why, why_size, "the clients of the HTTP API have not finished");
    return is_settled;
}

void api_workload_roll_back(struct api_workload *w, uint64_t instant_ms)
{
    if (w == NULL)
        return;
    for (unsigned i = 0; i < WRITERS; i++) {
        struct writer *writer = &w->writers[i];
        writer->sent = writer->acknowledged =
            rank_count_kept(w->clients->history, TOPIC, i, writer->acknowledged);
        w->followed[i] = rank_count_kept(w->clients->history, TOPIC, i, w->followed[i]);
    }
    key_client_roll_back(w->keys);
    lease_clients_roll_back(w->leases, instant_ms);
}
