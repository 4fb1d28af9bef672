#include "node/service/queue_router/log_client.h"

#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/queue/runtime.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* A new leader is announced one commit before it is ready, so the first retries follow each other closely. */
#define BACKOFF_MIN_NS UINT64_C(2000000)
#define BACKOFF_MAX_NS UINT64_C(500000000)
/* A connection that has lasted this long resets the back-off. */
#define STABLE_NS UINT64_C(1000000000)
/* Rejections that are further apart do not form a series. */
#define SERIES_GAP_NS (10 * BACKOFF_MAX_NS)

/* A queue log that has clients. */
struct known_log {
    uint64_t id;
    struct list clients;
    UT_hash_handle hh;
};

static struct known_log *find_log(struct queue_router *r, uint64_t log_id)
{
    struct known_log *log;
    HASH_FIND(hh, r->logs, &log_id, sizeof log_id, log);
    return log;
}

/* ---- the rule for retries ---- */

/* Returns true if a leader has declined the attempt for now, as opposed to an error that an election ends. */
static bool is_temporary_rejection(int status)
{
    return retry_can_help(status) && error_class_of(status) == ERROR_RETRIABLE && status != ERR_NOT_LEADER &&
           status != ERR_LEADER_NOT_AVAILABLE && status != ERR_NOT_REPLICA && status != ERR_SHUTTING_DOWN &&
           status != ERR_REPLICA_FAILED;
}

static void note_result(struct log_request *req, const Flotilla__QueueResult *result)
{
    struct log_client *c = req->client;
    uint64_t now_ns = env_now_ns(c->router->env);
    free(c->rejection);
    c->rejection = is_temporary_rejection(result->error) ? memory_strdup(log_result_text(result)) : NULL;
    if (c->rejection == NULL) {
        req->may_have_effect = true;
        c->last_rejection_ns = 0;
        return;
    }
    if (c->last_rejection_ns == 0 || now_ns - c->last_rejection_ns > SERIES_GAP_NS)
        c->first_rejection_ns = now_ns;
    c->last_rejection_ns = now_ns;
}

int log_client_failure(const struct log_client *c, const struct log_request *req, int status)
{
    if (retry_meets_full_table(status))
        return env_sabotaged(c->router->env, SABOTAGE_LIMIT_RETRIED) ? 0 : ERR_LIMIT_REACHED;
    if (status == ERR_READ_ONLY || status == ERR_NO_SPACE)
        return ERR_READ_ONLY;
    if (!retry_can_help(status))
        return status;
    if (c->last_rejection_ns < c->first_rejection_ns + LOG_STALL_MS * NS_PER_MS)
        return 0;
    return req->may_have_effect ? ERR_TIMED_OUT : status;
}

bool log_creation_is_rejected(int status)
{
    return status == ERR_INVALID_PARTITIONS || status == ERR_INVALID_REPLICATION || status == ERR_TOO_LARGE ||
           status == ERR_STORAGE_QUOTA_EXCEEDED || retry_meets_full_table(status);
}

/* ---- requests ---- */

void log_client_send(struct log_client *c, Flotilla__QueueFrame *frame, const struct slice *payload)
{
    ASSERT(log_client_is_connected(c));
    frame->log_id = c->log_id;
    frame->term = c->leader.term;
    queue_link_send(c->router->link, (struct queue_peer){.node_id = c->leader.node_id}, frame, payload,
                    payload != NULL ? 1 : 0);
}

void log_client_request(struct log_client *c, struct log_request *req, Flotilla__QueueFrame *frame,
                        const struct slice *payload, log_request_cb cb)
{
    ASSERT(!log_request_is_pending(req));
    req->id = frame->request_id = ++c->router->last_id;
    req->client = c;
    req->cb = cb;
    list_push(&c->requests, &req->node);
    HASH_ADD(hh, c->router->requests, id, sizeof req->id, req);
    log_client_send(c, frame, payload);
}

static void remove_request(struct queue_router *r, struct log_request *req)
{
    HASH_DEL(r->requests, req);
    list_remove(&req->node);
    req->id = 0;
}

void log_request_stop(struct log_client *c, struct log_request *req)
{
    if (!log_request_is_pending(req))
        return;
    req->may_have_effect = true;
    remove_request(c->router, req);
}

void log_clients_receive(struct queue_router *r, const Flotilla__QueueFrame *frame,
                         const struct slice *payload)
{
    struct log_request *req;
    HASH_FIND(hh, r->requests, &frame->request_id, sizeof frame->request_id, req);
    if (req == NULL)
        return;
    remove_request(r, req);
    note_result(req, frame->result);
    req->cb(req, frame->result, payload);
}

const char *log_result_text(const Flotilla__QueueResult *result)
{
    return result->message[0] != '\0' ? result->message : error_text(result->error);
}

/* ---- connections ---- */

static void drop_requests(struct log_client *c)
{
    while (!list_empty(&c->requests))
        log_request_stop(c, LIST_ITEM(list_first(&c->requests), struct log_request, node));
}

static void disconnect(struct log_client *c)
{
    if (!log_client_is_connected(c))
        return;
    if (env_now_ns(c->router->env) - c->connected_ns >= STABLE_NS)
        c->backoff_ns = BACKOFF_MIN_NS;
    c->leader.node_id = 0;
    drop_requests(c);
    if (c->callbacks->disconnected != NULL)
        c->callbacks->disconnected(c);
}

/* A client stays connected while this node knows no leader: the old one may still lead, and reports it
 * otherwise. */
static void follow_leader(struct log_client *c)
{
    struct queue_router *r = c->router;
    struct queue_log_leader leader = queue_runtime_leader(r->service->queue_runtime, c->log_id);
    if (log_client_is_connected(c) &&
        (leader.node_id == 0 || (leader.node_id == c->leader.node_id && leader.term == c->leader.term)))
        return;
    if (leader.node_id == 0 || !queue_link_is_up(r->link, leader.node_id)) {
        log_client_retry(c);
        return;
    }
    disconnect(c);
    env_timer_stop(r->env, &c->retry);
    if (leader.term != c->leader.term)
        c->backoff_ns = BACKOFF_MIN_NS;
    c->leader = leader;
    c->connected_ns = env_now_ns(r->env);
    c->callbacks->connected(c);
}

static void on_retry(struct env_timer *timer)
{
    follow_leader(container_of(timer, struct log_client, retry));
}

static void on_check(struct env_task *task)
{
    follow_leader(container_of(task, struct log_client, check));
}

void log_client_retry(struct log_client *c)
{
    disconnect(c);
    if (c->callbacks->is_idle != NULL && c->callbacks->is_idle(c))
        return;
    env_timer_start(c->router->env, &c->retry, c->backoff_ns, on_retry);
    c->backoff_ns += c->backoff_ns / 3;
    if (c->backoff_ns > BACKOFF_MAX_NS)
        c->backoff_ns = BACKOFF_MAX_NS;
}

void log_client_reconnect(struct log_client *c)
{
    disconnect(c);
    env_defer(c->router->env, &c->check, on_check);
}

void log_client_resume(struct log_client *c)
{
    if (!log_client_is_connected(c) && !env_timer_running(&c->retry))
        log_client_reconnect(c);
}

void log_clients_leader_changed(struct queue_router *r, uint64_t log_id)
{
    struct known_log *log = find_log(r, log_id);
    if (log == NULL)
        return;
    LIST_FOR_EACH (node, &log->clients)
        env_defer(r->env, &LIST_ITEM(node, struct log_client, node)->check, on_check);
}

void log_clients_link_reset(struct queue_router *r, uint32_t node_id)
{
    for (struct known_log *log = r->logs; log != NULL; log = log->hh.next) {
        LIST_FOR_EACH (node, &log->clients) {
            struct log_client *c = LIST_ITEM(node, struct log_client, node);
            if (c->leader.node_id == node_id || !log_client_is_connected(c))
                log_client_reconnect(c);
        }
    }
}

void log_client_open(struct log_client *c, struct queue_router *r, uint64_t log_id,
                     const struct log_client_callbacks *callbacks)
{
    ASSERT(!r->is_stopped);
    struct known_log *log = find_log(r, log_id);
    if (log == NULL) {
        log = memory_zalloc(sizeof *log);
        log->id = log_id;
        list_init(&log->clients);
        HASH_ADD(hh, r->logs, id, sizeof log->id, log);
    }
    *c = (struct log_client){
        .router = r, .log_id = log_id, .callbacks = callbacks, .log = log, .backoff_ns = BACKOFF_MIN_NS};
    list_init(&c->requests);
    list_push(&log->clients, &c->node);
    log_client_reconnect(c);
}

void log_client_close(struct log_client *c)
{
    if (c->log == NULL)
        return;
    struct queue_router *r = c->router;
    drop_requests(c);
    env_task_stop(r->env, &c->check);
    env_timer_stop(r->env, &c->retry);
    list_remove(&c->node);
    if (list_empty(&c->log->clients)) {
        HASH_DEL(r->logs, c->log);
        free(c->log);
    }
    free(c->rejection);
    c->rejection = NULL;
    c->log = NULL;
    c->leader.node_id = 0;
}
