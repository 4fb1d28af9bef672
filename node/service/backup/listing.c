/* A listing finds the newest wanted restore point, walks back from it, and bisects for the start of the
 * window. */
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/history.h"
#include "node/env/limit_usage.h"
#include "node/service/backup/internal.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

struct listing {
    struct service *service;
    struct bucket *bucket;
    unsigned limit;
    struct listing_req *req;
    int64_t at_ms;
    bool is_own_archive;
    struct history_req search; /* Keeps the listed cuts and the newest header. */
    struct history_req read;
    struct listing_result result;
    uint64_t full_cuts[LISTED_RESTORE_POINTS_MAX]; /* For each restore point of the result. */
    uint64_t bad_cut;   /* The newest cut of the window that could not be read, or 0. */
    uint64_t low, high; /* The window may still begin at a cut from `low` on and before `high`. */
    uint64_t probe;
};

static void destroy(struct listing *l)
{
    history_close(&l->search);
    history_close(&l->read);
    inspector_close_bucket(l->service, l->bucket);
    l->service->inspector->listings--;
    free(l);
}

static void finish(struct listing *l, int status)
{
    if (status != 0)
        async_explain_with(&l->req->async, l->read.error.code != 0 ? &l->read.error : &l->search.error);
    l->result.newest = l->search.newest;
    l->req->result = &l->result;
    /* Clients would take these two errors for a failure of the node, and for a lack of their own rights. */
    async_complete(&l->req->async, status == ERR_UNREACHABLE || status == ERR_PERMISSION ? ERR_IO : status);
    destroy(l);
}

static void read_cut(struct listing *l, uint64_t number, void (*cb)(struct history_req *req, int status))
{
    history_load(&l->read, l->bucket, (struct history_query){.target = HISTORY_CUT, .number = number}, NULL,
                 cb);
}

static bool is_bad_cut(int status)
{
    return status == ERR_CORRUPT || status == ERR_WRONG_KEY;
}

/* Returns true if a restore point from `h` to the cut `last` may need a missing or damaged object. */
static bool may_be_damaged(const struct listing *l, const Flotilla__Archive__Header *h, uint64_t last)
{
    const struct backup *backup = l->is_own_archive ? l->service->backup : NULL;
    return h->full_cut <= l->bad_cut || !history_has_cuts(&l->search, h->full_cut, last) ||
           (backup != NULL && damage_may_affect_range(backup, h->full_cut, h->number, last));
}

static void note_bad_cut(struct listing *l, uint64_t number)
{
    if (number <= l->search.newest->restore_point)
        l->bad_cut = max_u64(l->bad_cut, number);
    for (unsigned i = 0; i < l->result.count; i++)
        l->result.restore_points[i].may_be_damaged |=
            l->full_cuts[i] <= number && number <= l->result.restore_points[i].cut;
}

/* ---- the start of the window ---- */

static void on_probed(struct history_req *req, int status);

/* The oldest cut is usually a restore point, so it is tried first. */
static void bisect(struct listing *l)
{
    if (l->low >= l->high) {
        finish(l, 0);
        return;
    }
    l->probe = l->low == l->search.oldest_cut ? l->low : l->low + (l->high - l->low) / 2;
    read_cut(l, l->probe, on_probed);
}

static void find_oldest(struct listing *l)
{
    l->low = max_u64(l->search.oldest_cut, l->bad_cut + 1);
    l->high = l->search.newest->restore_point + 1;
    l->result.oldest_ms = 0;
    l->result.has_damage |= l->bad_cut != 0;
    bisect(l);
}

static void on_probed(struct history_req *req, int status)
{
    struct listing *l = req->data;
    const Flotilla__Archive__Header *h = req->found;
    if (is_bad_cut(status)) {
        note_bad_cut(l, req->bad_cut);
        find_oldest(l); /* The best restore point so far may build on that cut. */
    } else if (status != 0) {
        finish(l, status);
    } else if (h->restore_point < l->low || h->full_cut < l->search.oldest_cut) {
        l->low = l->probe + 1; /* A cut whose full cut is gone may be the remainder of a sweep. */
        bisect(l);
    } else if (h->restore_point != h->number) {
        read_cut(l, h->restore_point, on_probed);
    } else if (may_be_damaged(l, h, l->search.newest->restore_point)) {
        l->result.has_damage = true;
        l->low = l->probe + 1;
        bisect(l);
    } else {
        l->high = h->number;
        l->result.oldest_ms = h->restore_point_ms;
        bisect(l);
    }
}

/* ---- the recent restore points. Each cut names the newest restore point up to itself. ---- */

static void add_restore_point(struct listing *l, const Flotilla__Archive__Header *h)
{
    unsigned i = l->result.count++;
    l->full_cuts[i] = h->full_cut;
    l->result.restore_points[i].cut = h->number;
    l->result.restore_points[i].time_ms = h->restore_point_ms;
    l->result.restore_points[i].may_be_damaged = may_be_damaged(l, h, h->number);
}

/* Only the restore point's own header shows on which full cut it builds. */
static void on_walked(struct history_req *req, int status)
{
    struct listing *l = req->data;
    const Flotilla__Archive__Header *h = req->found;
    if (is_bad_cut(status)) {
        async_explain_with(&l->req->async, &req->error);
        note_bad_cut(l, req->bad_cut);
    } else if (status != 0) {
        finish(l, status);
        return;
    } else if (h->full_cut >= l->search.oldest_cut) {
        uint64_t next = min_u64(h->restore_point, h->number - 1);
        if (h->restore_point == h->number)
            add_restore_point(l, h);
        if (l->result.count < l->limit && next >= l->search.oldest_cut) {
            read_cut(l, next, on_walked);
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
        async_explain_with(&l->req->async, &req->error);
        history_load(req, l->bucket,
                     (struct history_query){.target = HISTORY_RESTORE_POINT,
                                            .number = req->bad_cut,
                                            .at_ms = l->at_ms,
                                            .is_timestamp = true},
                     NULL, on_found);
        return;
    }
    if (req->newest == NULL)
        finish(l, status);
    else if (status == ERR_NOT_FOUND)
        find_oldest(l);
    else
        on_walked(req, status);
}

static int start(const struct session *session, struct listing_req *req, const struct listing_query *query,
                 struct error *error)
{
    struct service *s = session->service;
    struct bucket *bucket;
    int status = inspector_authorize(session, query->url != NULL ? ACL_ALTER : ACL_MONITOR, error);
    if (status != 0)
        return status;
    if (!limit_admits(s->env, LIMIT_ARCHIVE_LISTINGS, s->inspector->listings + 1))
        return error_set(error, ERR_OVERLOADED, "%s", limit_message(s->env, LIMIT_ARCHIVE_LISTINGS));
    if ((status = inspector_open_bucket(s, query->url, &bucket, error)) != 0)
        return status;
    struct listing *l = req->listing = memory_alloc(sizeof *l);
    *l = (struct listing){s,
                          bucket,
                          query->limit,
                          req,
                          query->at_ms,
                          inspector_is_own_archive(s, query->url),
                          .search.data = l,
                          .read.data = l};
    s->inspector->listings++;
    history_load(
        &l->search, bucket,
        (struct history_query){.target = HISTORY_RESTORE_POINT, .at_ms = query->at_ms, .is_timestamp = true},
        NULL, on_found);
    return 0;
}

ASYNC_DEFINE_DELIVER(deliver, struct listing_req)

static void cancel(struct async *a)
{
    struct listing_req *req = container_of(a, struct listing_req, async);
    if (async_is_completing(a))
        return;
    destroy(req->listing);
    async_explain_text(&req->async, NULL);
    async_complete_later(a, ERR_CANCELED);
}

void listing_start(const struct session *session, struct listing_req *req, const struct listing_query *query,
                   void (*cb)(struct listing_req *req, int status))
{
    static const struct async_type type = {.deliver = deliver, .cancel = cancel};
    req->cb = cb;
    async_begin(&req->async, &type, session->service->env);
    struct error error;
    int status = start(session, req, query, &error);
    if (status != 0) {
        async_explain_with(&req->async, &error);
        async_complete_later(&req->async, status);
    }
    async_submitted(&req->async);
}
