/* Polls the bucket for the registration of a standby, until the metadata has it. */
#include "node/archive/backup/internal.h"
#include "node/archive/catalog/registration.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

struct standby_watch {
    struct backup *backup; /* NULL after standby_watch_destroy. */
    struct env_timer timer;
    struct bucket_req request;
    struct cluster_op op;
    bool is_storing; /* `op` is pending, and its callback frees a destroyed watch. */
};

static void on_due(struct env_timer *timer);

static void poll_later(struct standby_watch *w)
{
    const struct backup_options *o = &w->backup->options;
    env_timer_start(o->env, &w->timer, min_u64(o->config->interval_ms, REGISTRATION_POLL_MAX_MS) * NS_PER_MS,
                    on_due);
}

static void on_confirmed(struct bucket_req *req, int status)
{
    if (status != 0)
        poll_later(req->data);
}

static void on_stored(struct cluster_op *op)
{
    struct standby_watch *w = container_of(op, struct standby_watch, op);
    w->is_storing = false;
    if (w->backup == NULL)
        free(w);
    else if (op->status != 0)
        poll_later(w);
    else
        registration_put(w->backup->options.bucket, &w->request, REGISTRATION_RECEIPT, on_confirmed);
}

static void on_listed(struct bucket_req *req, int status)
{
    struct standby_watch *w = req->data;
    struct backup *b = w->backup;
    struct archive_meta meta = *metadata_archive(cluster_metadata(b->options.cluster));
    bool is_registered = status == 0 && registration_is_listed(req, REGISTRATION_REQUEST);
    b->has_seen_standby |= is_registered;
    if (!is_registered || b->coordinator == NULL) {
        poll_later(w);
    } else if (!meta.has_standby) {
        meta.has_standby = w->is_storing = true;
        cluster_set_archive(b->options.cluster, &w->op, &meta, on_stored);
    } else if (!registration_is_listed(req, REGISTRATION_RECEIPT)) {
        registration_put(b->options.bucket, req, REGISTRATION_RECEIPT, on_confirmed);
    }
}

/* A node that has lost its majority polls for itself, because it may outlive a promotion. The anchor proves
 * that the standby follows this cluster. */
static void on_due(struct env_timer *timer)
{
    struct standby_watch *w = container_of(timer, struct standby_watch, timer);
    struct backup *b = w->backup;
    if (b->status->anchor_cut != 0 &&
        (b->coordinator != NULL || (!cluster_reaches_majority(b->options.cluster) && !b->has_seen_standby)))
        bucket_list(b->options.bucket, &w->request, REGISTRATION_FOLDER, "", on_listed);
    else
        poll_later(w);
}

struct standby_watch *standby_watch_create(struct backup *b)
{
    struct standby_watch *w = memory_zalloc(sizeof *w);
    w->backup = b;
    w->request.data = w;
    if (b->options.bucket != NULL)
        poll_later(w);
    return w;
}

void standby_watch_destroy(struct standby_watch *w)
{
    env_timer_stop(w->backup->options.env, &w->timer);
    bucket_req_stop(&w->request);
    w->backup = NULL;
    if (!w->is_storing)
        free(w);
}
