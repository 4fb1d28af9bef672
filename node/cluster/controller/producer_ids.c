/* Allocates unique producer ids. A node reserves a block of ids through the metadata log and returns them one
 * at a time. The rest of the block is discarded when the node stops. */
#include "node/cluster/controller/producer_ids.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/commands.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

enum { BLOCK_SIZE = 1000 };

struct id_waiter {
    struct list node;
    struct cluster_op *op;
    uint64_t access_version; /* At its arrival, so that further changes cannot starve it. */
};

void ids_init(struct id_range *ids)
{
    list_init(&ids->waiters);
}

static void finish(struct id_waiter *w, int status, const char *message, int64_t id)
{
    struct cluster_op *op = w->op;
    list_remove(&w->node);
    free(w);
    op->producer_id = id;
    async_explain_text(&op->async, message);
    async_complete(&op->async, status);
}

static void fail_all(struct cluster *c, int status, const char *message)
{
    struct list failed;
    list_move(&id_range_of(c)->waiters, &failed);
    while (!list_empty(&failed)) {
        finish(LIST_ITEM(list_first(&failed), struct id_waiter, node), status, message, -1);
    }
}

static void on_block(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)uncertain; /* Reserving an extra block is harmless. */
    struct cluster *c = data;
    id_range_of(c)->is_requesting = false;
    if (status != 0 || response->error != 0) {
        fail_all(c, status != 0 ? status : response->error,
                 status != 0 ? error_text(status) : response->message);
        return;
    }
    id_range_of(c)->next = response->first_producer_id;
    id_range_of(c)->access_version = id_range_of(c)->requested_version;
    id_range_of(c)->end = id_range_of(c)->next + BLOCK_SIZE;
    ids_step(c);
}

static void request_block(struct cluster *c)
{
    Flotilla__AllocateProducerIds body = FLOTILLA__ALLOCATE_PRODUCER_IDS__INIT;
    body.count = BLOCK_SIZE;
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(ALLOCATE_PRODUCER_IDS, .allocate_producer_ids = &body));
    id_range_of(c)->is_requesting = true;
    id_range_of(c)->requested_version = metadata_access_version(cluster_metadata(c));
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_block, c);
}

/* A partition fences the whole range of the ids that it has removed with a user's access (producer_users.h).
 * Only a later block is certain to be above that range. Without a controller, the old block must do. */
static bool needs_newer_block(const struct cluster *c)
{
    const struct id_waiter *w = LIST_ITEM(list_first(&id_range_of(c)->waiters), struct id_waiter, node);
    return w->access_version > id_range_of(c)->access_version && cluster_metadata_current(c);
}

void ids_step(struct cluster *c)
{
    struct id_range *ids = id_range_of(c);
    if (ids->next < metadata_recovered_producer_id(cluster_metadata(c))) {
        ids->next = ids->end; /* Transactional producers with these ids are fenced. */
    }
    while (!list_empty(&ids->waiters) && ids->next < ids->end && !needs_newer_block(c)) {
        int64_t id = ids->next;
        ids->next++;
        finish(LIST_ITEM(list_first(&ids->waiters), struct id_waiter, node), 0, "", id);
    }
    if (!list_empty(&ids->waiters) && !ids->is_requesting) {
        request_block(c);
    }
}

void cluster_new_producer_id(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    struct id_waiter *w = memory_zalloc(sizeof *w);
    cluster_op_begin(op, cluster_env(c), cb);
    op->private_ = NULL;
    w->op = op;
    w->access_version = metadata_access_version(cluster_metadata(c));
    list_push(&id_range_of(c)->waiters, &w->node);
    cluster_wake(c);
    async_submitted(&op->async);
}

void ids_close(struct cluster *c)
{
    fail_all(c, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
}
