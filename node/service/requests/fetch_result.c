/* Scans a results queue from a ticket's offset. A waiting fetch scans again from where it has stopped. */
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/service/queue_access.h"
#include "node/service/queues/publish/callback_queues.h"
#include "node/service/requests/requests.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <sys/param.h>

/* The pause between two scans is a share of the time waited, so a quick reply is seen soon and a slow one
 * costs few scans. */
enum { PAUSE_DIVISOR = 4, PAUSE_MIN_MS = 5, PAUSE_MAX_MS = 250 };

static void scan_next(struct result_req *req);

static void finish(struct result_req *req, int status, const char *message)
{
    async_explain_text(&req->async, message);
    async_complete(&req->async, status);
}

static void on_reply(struct inspect_req *scan, const struct scanned_message *message)
{
    struct result_req *req = container_of(scan, struct result_req, scan);
    struct record reply = message->record;
    struct bytes headers = {0};
    result_strip_reply(&reply, &headers);
    session_charge(req->session, QUOTA_FETCH, reply.value_size);
    req->found(req, &reply);
    bytes_close(&headers);
}

static void on_pause_ended(struct env_timer *timer)
{
    scan_next(container_of(timer, struct result_req, timer));
}

static void on_scanned(struct inspect_req *scan, int status)
{
    struct result_req *req = container_of(scan, struct result_req, scan);
    struct env *env = req->session->service->env;
    uint64_t waited_ms = env_now_ms(env) - req->started_ms;
    if (status != 0 || scan->count > 0 || (scan->is_complete && waited_ms >= req->wait_ms)) {
        finish(req, status, scan->error->message);
    } else if (!scan->is_complete || req->async.is_canceled) {
        req->cursor = scan->cursor;
        scan_next(req);
    } else {
        uint64_t pause_ms = MIN(PAUSE_MIN_MS + waited_ms / PAUSE_DIVISOR, PAUSE_MAX_MS);
        req->cursor = (struct scan_cursor){.offset = scan->end_offset};
        env_timer_start(env, &req->timer, MIN(pause_ms, req->wait_ms - waited_ms) * NS_PER_MS,
                        on_pause_ended);
    }
}

static bool has_expired(const struct result_req *req)
{
    const struct cluster *cluster = req->session->service->cluster;
    return cluster_clock_trusted(cluster) && cluster_is_active(cluster) &&
           cluster_time_ms(cluster) >= req->address.expires_ms;
}

/* A result needs the right that its request has needed. */
static bool is_denied(const struct result_req *req)
{
    const struct queue_meta *q =
        metadata_queue_by_id(cluster_metadata(req->session->service->cluster), req->address.queue_id);
    return q != NULL && authorize_queue(req->session, NULL, ACL_WRITE, q->vhost, q->name) != 0;
}

static void scan_next(struct result_req *req)
{
    const struct scan scan = {SCAN_LIST, req->cursor, req->selector, .max_messages = 1, .each = on_reply};
    if (req->async.is_canceled)
        finish(req, ERR_CANCELED, error_text(ERR_CANCELED));
    else if (is_denied(req))
        finish(req, ERR_QUEUE_DENIED, "the result needs the right to write to the request's queue");
    else if (has_expired(req))
        finish(req, ERR_NOT_FOUND, "the result has expired");
    else
        queue_scan(&req->internal, &req->scan, req->definition.queue_id, &scan, on_scanned);
}

static void on_queue_found(struct definition_req *definition, int status)
{
    struct result_req *req = container_of(definition, struct result_req, definition);
    struct ticket ticket;
    char address[QUEUE_NAME_MAX + 1];
    if (!ticket_decode(req->ticket, req->session->user, &ticket, &req->address) ||
        status == ERR_UNKNOWN_QUEUE) {
        finish(req, ERR_NOT_FOUND, "this user has made no such request");
    } else if (status != 0) {
        finish(req, status, definition->error->message);
    } else {
        result_address_format_prefix(&req->address, address);
        snprintf(req->selector, sizeof(req->selector), "key LIKE '%s%%'", address);
        req->cursor.offset = ticket.offset;
        scan_next(req);
    }
}

ASYNC_DEFINE_DELIVER(deliver, struct result_req)

static void cancel(struct async *a)
{
    struct result_req *req = container_of(a, struct result_req, async);
    async_cancel(&req->scan.async);
    if (env_timer_running(&req->timer))
        env_timer_start(req->session->service->env, &req->timer, 0, on_pause_ended);
}

static const struct async_type result_type = {.deliver = deliver, .cancel = cancel, .has_timeout = true};

void result_fetch(const struct session *session, struct result_req *req,
                  void (*cb)(struct result_req *req, int status))
{
    req->session = session;
    req->cb = cb;
    async_begin(&req->async, &result_type, session->service->env);
    req->started_ms = env_now_ms(session->service->env);
    req->scan.timeout_ms = req->timeout_ms;
    session_init_charged(&req->internal, session);
    results_queue_name(session, req->queue);
    queue_find(&req->internal, &req->definition, VHOST_DEFAULT, req->queue, ACL_READ, on_queue_found);
    async_submitted(&req->async);
}
