/* Sends this node's changes of definitions to the controller. One batch is in flight at a time, and the
 * changes that arrive meanwhile form the next one. This keeps their order and makes a burst cost few
 * commands.
 *
 * A batch is complete when the controller has committed it, this node has applied it and read its receipt
 * (metadata/log/commands.c), and no other node can route without it (peer_wait.h). A change of a policy
 * then waits by itself until this node has refreshed its virtual host (metadata/queues/policies.h). */
#include "node/cluster/operations/queue_batches.h"
#include "node/base/assert.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/shares/usage.h"
#include "node/cluster/operations/operations.h"
#include "node/cluster/role/role.h"
#include "node/cluster/routing/peer_wait.h"
#include "node/env/limit_usage.h"
#include "node/security/user_tag.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    BATCH_BYTES_MAX =
        256 * 1024, /* Applying a batch compiles its policies and filters, at up to 100 ns a byte. */
    BATCH_STEPS_MAX = 4 * POLICY_SLICE_STEPS, /* Limit on matching the names of a batch with the policies. */
    REJECTION_DELAY_MS = 10,     /* A caller that retries from its callback would otherwise spin. */
    CHANGE_OVERHEAD_BYTES = 256, /* The memory that a change needs in addition to its encoded size. */
    SMALL_CHANGE_BYTES = 128,    /* Enough to pause a queue, or to reset a setting. */
};

struct change {
    struct list node;
    struct cluster_op *op;
    Flotilla__MetadataCommand *record; /* NULL if the change was rejected; op->status then holds the error. */
    size_t bytes;
    struct fair_hold hold; /* Open while the change waits. */
    uint64_t deadline_ns;
    char requester[]; /* Empty if it has none. */
};

struct queue_batch {
    struct cluster *cluster;
    struct list changes;
    size_t count;
    uint64_t sequence;
    uint64_t deadline_ns;
    bool is_too_large;       /* The metadata has no space for the batch. */
    char *placement_message; /* From the controller, if a private topic could not be placed; else NULL. */
    struct peer_wait *peers; /* NULL until the batch is committed. */
};

/* ---- completing ---- */

static struct change *first_change(const struct list *changes)
{
    return LIST_ITEM(list_first(changes), struct change, node);
}

/* Reports the requester as the cause of a rejection, and returns ERR_TOO_LARGE. */
static int reject_at_share(const struct cluster *c, const struct change *change, enum limit_id id,
                           struct error *error)
{
    limit_share_reached(cluster_env(c), id, change->requester);
    return error_set(error, ERR_TOO_LARGE,
                     "the user has its share of the limit %s; delete unused definitions",
                     limit_spec(id)->name);
}

/* `b` is NULL if the change was not sent. */
static void explain(const struct cluster *c, const struct change *change, const struct queue_batch *b)
{
    struct cluster_op *op = change->op;
    const char *text = op->status != 0 ? controller_failure_text(op->status) : "";
    if ((op->status == ERR_INVALID_PARTITIONS || op->status == ERR_INVALID_REPLICATION) && b != NULL &&
        b->placement_message != NULL)
        text = b->placement_message;
    if (op->status == ERR_NOT_PRIMARY)
        text = cluster_error_text(c, op->status);
    struct exceeded_limit limit = {LIMIT_IDS, false};
    struct error error;
    if (b != NULL && b->is_too_large)
        limit.id = LIMIT_METADATA_BYTES;
    else if (op->status == ERR_TOO_LARGE)
        limit = metadata_exceeded_limit(cluster_metadata(c), change->record, cluster_time_ms(c));
    if (limit.is_share) {
        (void)reject_at_share(c, change, limit.id, &error);
        text = error.message;
    } else if (limit.id != LIMIT_IDS) {
        limit_reached(cluster_env(c), limit.id);
        text = limit_message(cluster_env(c), limit.id);
    }
    async_explain_text(&op->async, text);
}

static void complete(struct cluster *c, struct change *change, const struct queue_batch *b)
{
    struct cluster_op *op = change->op;
    if (change->record != NULL)
        explain(c, change, b);
    list_remove(&change->node);
    flotilla__metadata_command__free_unpacked(change->record, NULL);
    free(change);
    async_complete(&op->async, op->status);
}

static struct change *take_waiting(struct cluster *c)
{
    struct change *change = first_change(&batches_of(c)->waiting);
    list_remove(&change->node);
    fair_hold_close(&change->hold);
    return change;
}

/* Fails the waiting changes whose deadline is at or before `time_ns`. */
static void fail_waiting(struct cluster *c, uint64_t time_ns, int status)
{
    while (!list_empty(&batches_of(c)->waiting) &&
           first_change(&batches_of(c)->waiting)->deadline_ns <= time_ns) {
        struct change *change = take_waiting(c);
        change->op->status = status;
        complete(c, change, NULL);
    }
}

static void complete_rejected(struct cluster *c)
{
    struct list rejected; /* A callback may add another one. */
    list_move(&batches_of(c)->rejected, &rejected);
    while (!list_empty(&rejected))
        complete(c, first_change(&rejected), NULL);
}

static void on_rejections_due(struct env_timer *timer)
{
    complete_rejected(container_of(timer, struct queue_batches, rejection_timer)->cluster);
}

static void set_status(struct queue_batch *b, int status)
{
    LIST_FOR_EACH (node, &b->changes)
        LIST_ITEM(node, struct change, node)->op->status = status;
}

static bool awaits_refresh(const struct cluster *c, const struct change *change)
{
    return change->op->status == 0 &&
           change->record->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_PUT_POLICY &&
           metadata_vhost_is_stale(cluster_metadata(c), change->record->put_policy->vhost);
}

/* A change has succeeded even if further ones keep its virtual host stale until the deadline. */
static void complete_refreshed(struct cluster *c, uint64_t time_ns)
{
    struct list *list = &batches_of(c)->refreshing; /* No callback changes it. */
    for (struct list *node = list_first(list), *next; node != list; node = next) {
        struct change *change = LIST_ITEM(node, struct change, node);
        next = node->next;
        if (change->deadline_ns <= time_ns || !awaits_refresh(c, change))
            complete(c, change, NULL);
    }
}

static void complete_batch(struct queue_batch *b)
{
    struct cluster *c = b->cluster;
    ASSERT(batches_of(c)->batch == b); /* One batch is in flight at a time. */
    batches_of(c)->batch = NULL;

    while (!list_empty(&b->changes)) {
        struct change *change = first_change(&b->changes);
        if (awaits_refresh(c, change)) {
            list_remove(&change->node);
            list_push(&batches_of(c)->refreshing, &change->node);
        } else {
            complete(c, change, b);
        }
    }
    peer_wait_release(b->peers);
    free(b->placement_message);
    free(b);
}

/* Stores the results in the operations. Returns false if this node has not applied the batch yet. */
static bool read_receipt(struct queue_batch *b)
{
    const struct cluster *c = b->cluster;
    const Flotilla__QueueReceipt *receipt =
        metadata_queue_receipt(cluster_metadata(c), rpc_session(cluster_options(c)->rpc));
    if (receipt == NULL || receipt->sequence != b->sequence || receipt->n_errors != b->count)
        return false;
    size_t i = 0;
    LIST_FOR_EACH (node, &b->changes) {
        struct cluster_op *op = LIST_ITEM(node, struct change, node)->op;
        op->status = receipt->errors[i];
        op->queue_id = receipt->queue_ids[i++];
    }
    return true;
}

static void check_batch(struct queue_batch *b)
{
    struct cluster *c = b->cluster;
    if (b->peers == NULL)
        return;
    if (!peer_wait_is_done(b->peers) || !read_receipt(b)) {
        if (env_now_ns(cluster_env(c)) < b->deadline_ns && !cluster_metadata_log(c)->has_failed)
            return;
        set_status(b, ERR_TIMED_OUT);
    }
    complete_batch(b);
}

/* ---- sending ---- */

static void on_response(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct queue_batch *b = data;
    struct cluster *c = b->cluster;
    (void)uncertain;
    cluster_wake(c);
    if (status != 0 || response->error != 0) {
        b->is_too_large = status == 0 && response->error == ERR_TOO_LARGE;
        set_status(b, status != 0 ? controller_failure(status) : response->error);
        complete_batch(b);
        return;
    }
    if (response->message[0] != '\0')
        b->placement_message = memory_strdup(response->message);
    b->peers = peer_wait_start(c, response->version);
}

static void send_batch(struct cluster *c)
{
    Flotilla__MetadataCommand *records[QUEUE_BATCH_CHANGES_MAX];
    struct queue_batch *b = batches_of(c)->batch = memory_zalloc(sizeof *b);
    b->cluster = c;
    b->sequence = ++batches_of(c)->sequence;
    b->deadline_ns = env_now_ns(cluster_env(c)) + OPERATION_TIMEOUT_MS * NS_PER_MS;
    list_init(&b->changes);
    const uint64_t steps_per_change = metadata_steps_per_name(cluster_metadata(c));
    for (size_t bytes = 0; !list_empty(&batches_of(c)->waiting) && b->count < QUEUE_BATCH_CHANGES_MAX &&
                           bytes < BATCH_BYTES_MAX && b->count * steps_per_change < BATCH_STEPS_MAX;) {
        struct change *change = take_waiting(c);
        list_push(&b->changes, &change->node);
        records[b->count++] = change->record;
        bytes += change->bytes;
    }
    Flotilla__CommandBatch batch = FLOTILLA__COMMAND_BATCH__INIT;
    batch.sender = rpc_session(cluster_options(c)->rpc);
    batch.sequence = b->sequence;
    batch.commands = records;
    batch.n_commands = b->count;
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_BATCH;
    request.batch = &batch;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_response, b);
}

void queue_batches_step(struct cluster *c)
{
    complete_refreshed(c, env_now_ns(cluster_env(c)));
    if (batches_of(c)->batch != NULL)
        check_batch(batches_of(c)->batch);
    if (batches_of(c)->batch != NULL || list_empty(&batches_of(c)->waiting))
        return;
    fail_waiting(c, env_now_ns(cluster_env(c)),
                 cluster_metadata_current(c) ? ERR_OVERLOADED : ERR_LEADER_NOT_AVAILABLE);
    if (!list_empty(&batches_of(c)->waiting))
        send_batch(c);
}

/* Definitions also compete with topics for the metadata's space, of which each node has its own estimate. A
 * user who holds three quarters of the free space leaves a third of its holdings. */
static int check_metadata_share(struct cluster *c, const struct change *change,
                                const Flotilla__MetadataCommand *record, size_t size, struct error *error)
{
    const struct metadata *m = cluster_metadata(c);
    const enum space_demand demand = metadata_entry_demand(m, METADATA_ENTRY(record));
    if (record->requester == 0 || demand == SPACE_EXEMPT ||
        (demand == SPACE_ADJUSTMENT && size <= SMALL_CHANGE_BYTES))
        return 0;
    const uint64_t held = holdings_usage(m, record->requester, LIMIT_STORED_DEFINITION_BYTES).held;
    return cluster_metadata_has_room(c, size + (held + size) / 3)
               ? 0
               : reject_at_share(c, change, LIMIT_METADATA_BYTES, error);
}

/* Reserves the memory for a change to wait. Returns 0, or the reason for its rejection. */
static int admit(struct cluster *c, struct change *change, const Flotilla__MetadataCommand *record,
                 struct error *error)
{
    size_t size = definition_size(&record->base);
    if (size > QUEUE_CHANGE_BYTES_MAX)
        return error_set(error, ERR_TOO_LARGE, "the definition has %zu bytes, allowed: at most %d", size,
                         QUEUE_CHANGE_BYTES_MAX);
    int status = metadata_log_check_level(cluster_metadata_log(c), &record->base, error);
    if (status != 0 || (status = check_metadata_share(c, change, record, size, error)) != 0)
        return status;

    const char *user = change->op->requester != NULL ? change->op->requester : FAIR_EVERYONE;
    change->bytes = size + CHANGE_OVERHEAD_BYTES;
    if (!fair_pool_take(&batches_of(c)->waiting_bytes, user, false, change->bytes, &change->hold))
        return limit_error(cluster_env(c), LIMIT_DEFINITION_BYTES, ERR_OVERLOADED, error);
    return 0;
}

void queue_batches_add(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *command,
                       void (*cb)(struct cluster_op *op))
{
    const char *requester = op->requester != NULL ? op->requester : "";
    Flotilla__MetadataCommand record = *command;
    record.has_share = !op->is_unlimited;
    record.requester = user_tag(requester);
    struct change *change = memory_zalloc(sizeof *change + strlen(requester) + 1);
    strcpy(change->requester, requester);
    change->op = op;
    cluster_op_begin(op, cluster_env(c), cb);
    op->queue_id = 0;

    struct error rejection;
    op->status = admit(c, change, &record, &rejection);
    if (op->status != 0) {
        async_explain_with(&op->async, &rejection);
        list_push(&batches_of(c)->rejected, &change->node);
        if (!env_timer_running(&batches_of(c)->rejection_timer))
            env_timer_start(cluster_env(c), &batches_of(c)->rejection_timer, REJECTION_DELAY_MS * NS_PER_MS,
                            on_rejections_due);
    } else {
        change->record = definition_copy(&record.base);
        change->deadline_ns = env_now_ns(cluster_env(c)) + OPERATION_TIMEOUT_MS * NS_PER_MS;
        list_push(&batches_of(c)->waiting, &change->node);
    }
    cluster_wake(c);
    async_submitted(&op->async);
}

void queue_batches_init(struct cluster *c)
{
    struct queue_batches *q = batches_of(c);
    fair_pool_init(&q->waiting_bytes, cluster_env(c), cluster_options(c)->metrics, LIMIT_DEFINITION_BYTES);
    list_init(&q->waiting);
    list_init(&q->rejected);
    list_init(&q->refreshing);
}

void queue_batches_close(struct cluster *c)
{
    if (batches_of(c)->batch != NULL) {
        ASSERT(batches_of(c)->batch->peers != NULL); /* requests_close has ended an uncommitted one. */
        set_status(batches_of(c)->batch, ERR_SHUTTING_DOWN);
        complete_batch(batches_of(c)->batch);
    }
    env_timer_stop(cluster_env(c), &batches_of(c)->refresh_timer);
    complete_refreshed(c, UINT64_MAX);
    complete_rejected(c);
    fail_waiting(c, UINT64_MAX, ERR_SHUTTING_DOWN);
    env_timer_stop(cluster_env(c), &batches_of(c)->rejection_timer);
}
