#include "node/service/queue_router/key_locator.h"

#include "node/base/feature_level.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/service/queue_router/log_client.h"
#include "proto/partitioner.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    SWEEP_MS = 250,
    /* A former home is asked for this much longer than the window, because nodes that did not know of the
     * growth yet have used it. */
    GROWTH_MARGIN_MS = 60000,
    /* Each content that was sent with a key and never stored can add a location, and they can form a cycle.
     */
    HOPS_MAX = 8,
};

/* The requests for one log and one set of keys. It has one frame in flight, and exists until a sweep finds it
 * unused. */
struct locator_lane {
    struct lane_id {
        uint64_t log_id, is_for_jobs;
    } id;
    UT_hash_handle hh;
    struct log_client client;
    struct log_request request;
    struct list waiting, sent;
    struct env_task send;
    struct env_timer sweep;
};

static struct key_locate_req *first_of(const struct list *requests)
{
    return LIST_ITEM(list_first(requests), struct key_locate_req, node);
}

static void complete(struct key_locate_req *req, int status, const char *text)
{
    key_locate_stop(req);
    req->cb(req, status, text);
}

static void complete_all(struct list *requests, int status, const char *text)
{
    while (!list_empty(requests))
        complete(first_of(requests), status, text);
}

/* ---- homes ---- */

/* Returns the number of partitions that the topic had when the oldest key of this scope was sent. */
static uint32_t oldest_count(const struct service *s, const struct topic_meta *topic, enum key_scope scope)
{
    const int64_t window_ms =
        max_i64(scope == KEY_OF_JOB ? JOB_KEY_WINDOW_MS : TOPIC_KEY_WINDOW_MS, topic->config.dedup_window_ms);
    const int64_t since_ms = max_i64(cluster_time_ms(s->cluster) - GROWTH_MARGIN_MS - window_ms, 0);
    uint32_t count = topic->partition_count;
    while (count > 1 && topic->partitions[count - 1].added_ms > since_ms &&
           !env_sabotaged(s->env, SABOTAGE_GROWTH_FORGETS_KEYS))
        count--;
    return count;
}

/* Returns the number of partitions after the growth that has added the partition `count`. */
static uint32_t next_count(const struct topic_meta *topic, uint32_t count)
{
    const int64_t added_ms = topic->partitions[count].added_ms;
    while (count < topic->partition_count && topic->partitions[count].added_ms == added_ms)
        count++;
    return count;
}

static uint32_t home_of(const struct key_locate_req *req)
{
    return (uint32_t)(req->spread % req->partition_count);
}

/* Returns false if the request has no further home. */
static bool advance_home(struct key_locate_req *req, const struct topic_meta *topic)
{
    const uint32_t former = home_of(req);
    while (req->partition_count < topic->partition_count && home_of(req) == former)
        req->partition_count = next_count(topic, req->partition_count);
    req->hops = 0;
    return home_of(req) != former;
}

static void ask(struct queue_router *r, struct key_locate_req *req, const struct topic_meta *topic,
                uint32_t partition);

/* The location of the same content is followed too. That message may never have been stored, and another one
 * may have taken its key since. */
static void follow(struct queue_router *r, struct key_locate_req *req, uint64_t location)
{
    const struct topic_meta *topic = metadata_topic_by_id(router_metadata(r), req->topic_id);
    const uint32_t partition = location_partition(location);
    const bool is_stored = location != 0 && partition == req->asked,
               is_own = location_has_content(location, req->rule.fingerprint),
               leads_on = location != 0 && !(is_own && req->has_location) && req->hops++ < HOPS_MAX;
    if (topic != NULL && partition >= topic->partition_count) {
        complete(req, ERR_NOT_READY, "the topic has just got more partitions; send the message again");
        return;
    }
    if (is_stored || (is_own && !req->has_location)) {
        req->partition = partition;
        req->has_location = true;
    }

    if (topic != NULL && !is_stored && leads_on)
        ask(r, req, topic, partition);
    else if (topic != NULL && !req->has_location && advance_home(req, topic))
        ask(r, req, topic, home_of(req));
    else
        complete(req, 0, "");
}

/* ---- lanes ---- */

static void on_send(struct env_task *task);

static void send_soon(struct log_client *client)
{
    env_defer(client->router->env, &container_of(client, struct locator_lane, client)->send, on_send);
}

static void on_result(struct log_request *request, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    (void)payload;
    struct locator_lane *lane = container_of(request, struct locator_lane, request);
    request->may_have_effect = false; /* A location stores no message. */
    if (result->error != 0) {
        int failure = log_client_failure(&lane->client, request, result->error);
        if (failure != 0)
            complete_all(&lane->sent, failure, log_result_text(result));
        log_client_retry(&lane->client);
        return;
    }
    while (!list_empty(&lane->sent)) {
        struct key_locate_req *req = first_of(&lane->sent);
        follow(lane->client.router, req,
               req->position < result->n_locations ? result->locations[req->position] : 0);
    }
    send_soon(&lane->client);
}

static void on_send(struct env_task *task)
{
    struct locator_lane *lane = container_of(task, struct locator_lane, send);
    if (!log_client_is_connected(&lane->client) || log_request_is_pending(&lane->request))
        return;
    unsigned char digests[LOCATIONS_PER_ENTRY_MAX][ID_DIGEST_SIZE];
    uint64_t locations[LOCATIONS_PER_ENTRY_MAX];
    size_t count = 0;
    while (!list_empty(&lane->sent)) { /* Their frame has had no result. */
        struct list *last = list_last(&lane->sent);
        list_remove(last);
        list_push_front(&lane->waiting, last);
    }
    for (; count < LOCATIONS_PER_ENTRY_MAX && !list_empty(&lane->waiting); count++) {
        struct key_locate_req *req = first_of(&lane->waiting);
        list_remove(&req->node);
        list_push(&lane->sent, &req->node);
        req->position = count;
        memcpy(digests[count], req->digest, ID_DIGEST_SIZE);
        locations[count] = location_of(req->rule.fingerprint, req->partition);
    }
    if (count == 0)
        return;

    Flotilla__QueueLocate locate = FLOTILLA__QUEUE_LOCATE__INIT;
    locate.is_for_jobs = lane->id.is_for_jobs != 0;
    locate.digests = (ProtobufCBinaryData){count * ID_DIGEST_SIZE, digests[0]};
    locate.n_locations = count;
    locate.locations = locations;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_LOCATE;
    frame.locate = &locate;
    log_client_request(&lane->client, &lane->request, &frame, NULL, on_result);
}

static void destroy_lane(struct locator_lane *lane, int status)
{
    struct queue_router *r = lane->client.router;
    HASH_DEL(r->locator_lanes, lane);
    log_client_close(&lane->client);
    env_task_stop(r->env, &lane->send);
    env_timer_stop(r->env, &lane->sweep);
    complete_all(&lane->sent, status, error_text(status));
    complete_all(&lane->waiting, status, error_text(status));
    free(lane);
}

static void take_overdue(struct list *requests, uint64_t now_ns, struct list *overdue)
{
    for (struct list *node = list_first(requests); node != requests;) {
        struct key_locate_req *req = LIST_ITEM(node, struct key_locate_req, node);
        node = node->next;
        if (req->timeout_ms > 0 && now_ns - req->started_ns >= req->timeout_ms * NS_PER_MS) {
            list_remove(&req->node);
            list_push(overdue, &req->node);
        }
    }
}

static void on_sweep(struct env_timer *timer)
{
    struct locator_lane *lane = container_of(timer, struct locator_lane, sweep);
    struct queue_router *r = lane->client.router;
    if ((list_empty(&lane->waiting) && list_empty(&lane->sent)) ||
        metadata_queue_log_was_deleted(router_metadata(r), lane->id.log_id)) {
        destroy_lane(lane, 0);
        return;
    }
    env_timer_start(r->env, &lane->sweep, SWEEP_MS * NS_PER_MS, on_sweep);
    struct list overdue;
    list_init(&overdue);
    take_overdue(&lane->sent, env_now_ns(r->env), &overdue);
    take_overdue(&lane->waiting, env_now_ns(r->env), &overdue);
    complete_all(&overdue, ERR_LEADER_NOT_AVAILABLE,
                 "the partition that checks this idempotency key has not responded; send the message again");
}

static void ask(struct queue_router *r, struct key_locate_req *req, const struct topic_meta *topic,
                uint32_t partition)
{
    static const struct log_client_callbacks callbacks = {.connected = send_soon};
    const struct lane_id id = {topic->partitions[partition].raft_group_id, req->rule.scope == KEY_OF_JOB};
    struct locator_lane *lane;
    HASH_FIND(hh, r->locator_lanes, &id, sizeof id, lane);
    if (lane == NULL) {
        lane = memory_zalloc(sizeof *lane);
        lane->id = id;
        list_init(&lane->waiting);
        list_init(&lane->sent);
        HASH_ADD(hh, r->locator_lanes, id, sizeof id, lane);
        log_client_open(&lane->client, r, id.log_id, &callbacks);
        env_timer_start(r->env, &lane->sweep, SWEEP_MS * NS_PER_MS, on_sweep);
    }
    key_locate_stop(req);
    req->lane = lane;
    req->asked = partition;
    list_push(&lane->waiting, &req->node);
    send_soon(&lane->client);
}

/* ---- the interface ---- */

struct key_rule key_rule_of(const struct service *s, enum key_scope scope, const struct record *record)
{
    if (metadata_feature_level(cluster_metadata(s->cluster)) < FEATURE_LEVEL_1_1)
        return (struct key_rule){0};
    return (struct key_rule){scope, fingerprint_of(record)};
}

bool key_locate_is_needed(const struct service *s, const struct topic_meta *topic, struct key_rule rule)
{
    /* In the last two cases the append fails, and reports why. */
    if (rule.fingerprint == 0 || topic->partition_count == 1 || s->queue_router->is_stopped ||
        cluster_write_rejection(s->cluster) != NULL)
        return false;
    return rule.scope != KEY_OF_CALL || oldest_count(s, topic, rule.scope) < topic->partition_count;
}

void key_locate(struct service *s, struct key_locate_req *req, const struct topic_meta *topic,
                const struct record *record)
{
    /* Before the growth, such a message has left no location. It is where its record's key has sent it. */
    if (req->rule.scope == KEY_OF_CALL && record->key != NULL)
        req->spread = partition_for_key(record->key, record->key_size, PARTITION_HASHES);
    memcpy(req->topic_id, topic->id, TOPIC_ID_SIZE);
    req->lane = NULL;
    req->hops = 0;
    req->has_location = false;
    req->partition_count = oldest_count(s, topic, req->rule.scope);
    req->started_ns = env_now_ns(s->env);
    ask(s->queue_router, req, topic, home_of(req));
}

void key_locate_stop(struct key_locate_req *req)
{
    if (req->lane != NULL)
        list_remove(&req->node);
    req->lane = NULL;
}

void key_locator_stop(struct queue_router *r)
{
    while (r->locator_lanes != NULL)
        destroy_lane(r->locator_lanes, ERR_SHUTTING_DOWN);
}
