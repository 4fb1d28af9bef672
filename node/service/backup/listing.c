/* A listing finds the newest wanted restore point, walks back from it, and bisects for the oldest one. */
#include "node/archive/catalog/history.h"
#include "node/service/backup/internal.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct listing {
    struct service *service;
    struct bucket *bucket;
    unsigned limit;
    struct listing_req *req;
    int64_t at_ms;
    struct history_req history;
    Flotilla__Archive__Header *newest;
    struct listing_result result;
    uint64_t floor;     /* No earlier cut can be used. */
    uint64_t low, high; /* The oldest restore point is between these cuts. `high` is a restore point, at
                           result.oldest_ms. */
    uint64_t probe;
};

static void destroy(struct listing *l)
{
    history_close(&l->history);
    archive_header_free(l->newest);
    inspector_close_bucket(l->service, l->bucket);
    l->service->inspector->listings--;
    free(l);
}

static void finish(struct listing *l, int status)
{
    if (status != 0)
        snprintf(l->req->text, sizeof l->req->text, "%s", l->history.message);
    l->result.newest = l->newest;
    l->req->result = &l->result;
    /* Clients would take these two errors for a failure of the node, and for a lack of their own rights. */
    async_complete(&l->req->async, status == ERR_UNREACHABLE || status == ERR_PERMISSION ? ERR_IO : status);
    destroy(l);
}

static void read_cut(struct listing *l, uint64_t number, void (*cb)(struct history_req *req, int status))
{
    history_load(&l->history, l->bucket, (struct history_query){.target = HISTORY_CUT, .number = number},
                 NULL, cb);
}

static bool is_bad_cut(int status)
{
    return status == ERR_CORRUPT || status == ERR_WRONG_KEY;
}

/* ---- the oldest restore point ---- */

static void on_probed(struct history_req *req, int status);

/* The oldest cut is usually a restore point, so it is tried first. */
static void bisect(struct listing *l)
{
    if (l->low >= l->high) {
        finish(l, 0);
        return;
    }
    l->probe = l->low == l->floor ? l->low : l->low + (l->high - l->low) / 2;
    read_cut(l, l->probe, on_probed);
}

/* A cut whose full cut is gone is what a sweep has yet to delete. */
static void on_probed(struct history_req *req, int status)
{
    struct listing *l = req->data;
    const Flotilla__Archive__Header *h = req->found;
    if (status != 0 && !is_bad_cut(status)) {
        finish(l, status);
        return;
    }
    if (status != 0 || h->full_cut < l->floor || h->restore_point < l->low) {
        l->low = l->probe + 1;
    } else {
        l->high = h->restore_point;
        l->result.oldest_ms = h->restore_point_ms;
    }
    bisect(l);
}

static void find_oldest(struct listing *l)
{
    l->low = l->floor;
    l->high = l->newest->restore_point >= l->floor ? l->newest->restore_point : 0;
    l->result.oldest_ms = l->high != 0 ? l->newest->restore_point_ms : 0;
    bisect(l);
}

/* ---- the recent restore points. Each cut names the newest restore point up to itself. ---- */

static void on_walked(struct history_req *req, int status)
{
    struct listing *l = req->data;
    const Flotilla__Archive__Header *h = req->found;
    if (is_bad_cut(status)) {
        snprintf(l->req->text, sizeof l->req->text, "%s", req->message);
    } else if (status != 0) {
        finish(l, status);
        return;
    } else if (h->restore_point >= l->floor && h->full_cut >= l->floor) {
        l->result.restore_points[l->result.count].cut = h->restore_point;
        l->result.restore_points[l->result.count++].time_ms = h->restore_point_ms;
        if (l->result.count < l->limit && h->restore_point > l->floor) {
            read_cut(l, h->restore_point - 1, on_walked);
            return;
        }
    }
    find_oldest(l);
}

static void on_found(struct history_req *req, int status)
{
    struct listing *l = req->data;
    if (status == ERR_CORRUPT && req->newest == NULL && req->bad_cut > req->oldest_cut) {
        /* The restore points before a damaged newest cut are what the operator needs now. */
        snprintf(l->req->text, sizeof l->req->text, "%s", req->message);
        history_load(req, l->bucket,
                     (struct history_query){
                         .target = HISTORY_RESTORE_POINT, .number = req->bad_cut, .at_ms = l->at_ms},
                     NULL, on_found);
        return;
    }
    l->newest = archive_header_copy(req->newest);
    l->floor = req->oldest_cut;
    if (l->newest == NULL)
        finish(l, status);
    else if (status == ERR_NOT_FOUND)
        find_oldest(l);
    else
        on_walked(req, status);
}

static int start(const struct session *session, struct listing_req *req, const struct listing_query *query)
{
    char *message = req->text;
    struct service *s = session->service;
    struct bucket *bucket;
    int status = inspector_authorize(session, query->url != NULL ? ACL_ALTER : ACL_DESCRIBE, message);
    if (status != 0)
        return status;
    if (s->inspector->listings == LISTINGS_MAX) {
        snprintf(message, INSPECTOR_MESSAGE_SIZE,
                 "the node is listing archives for other clients; try again");
        return ERR_OVERLOADED;
    }
    if ((status = inspector_open_bucket(s, query->url, &bucket, message)) != 0)
        return status;
    struct listing *l = req->listing = memory_alloc(sizeof *l);
    *l = (struct listing){s, bucket, query->limit, req, query->at_ms, .history.data = l};
    s->inspector->listings++;
    history_load(&l->history, bucket,
                 (struct history_query){.target = HISTORY_RESTORE_POINT, .at_ms = query->at_ms}, NULL,
                 on_found);
    return 0;
}

ASYNC_DEFINE_DELIVER(deliver, struct listing_req)

static void cancel(struct async *a)
{
    struct listing_req *req = container_of(a, struct listing_req, async);
    if (async_is_completing(a))
        return;
    destroy(req->listing);
    req->text[0] = '\0';
    async_complete_later(a, ERR_CANCELED);
}

void listing_start(const struct session *session, struct listing_req *req, const struct listing_query *query,
                   void (*cb)(struct listing_req *req, int status))
{
    static const struct async_type type = {.deliver = deliver, .cancel = cancel};
    req->cb = cb;
    async_begin(&req->async, &type, session->service->env, req->text);
    int status = start(session, req, query);
    if (status != 0)
        async_complete_later(&req->async, status);
    async_submitted(&req->async);
}
