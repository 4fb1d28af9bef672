/* Deletes a session's exclusive queues when it ends. One change deletes all of them. It follows the session's
 * own changes and precedes those of later sessions, so it covers a declaration that is still pending, and a
 * name can be declared again without waiting for it. */
#include "node/base/sorted_set.h"
#include "node/queue/runtime.h"
#include "node/service/admin/clients.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/removal/removal.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

static const uint64_t retry_pause_ns = NS_PER_S;

/* A session that has declared an exclusive queue. It is kept until the queues are deleted. */
struct owner {
    uint64_t session_id;
    bool has_ended;
    uint64_t cause_version; /* As in cluster_clean_up_queue. */
    struct service *service;
    struct cluster_op deletion;
    struct env_timer retry; /* Also closes the connection, before the session has ended. */
};

struct queue_definitions {
    struct sorted_set owners; /* By session id. */
};

struct queue_definitions *queue_definitions_create(void)
{
    return memory_zalloc(sizeof(struct queue_definitions));
}

static void owner_destroy(void *item)
{
    struct owner *owner = item;
    env_timer_stop(owner->service->env, &owner->retry);
    free(owner);
}

void queue_definitions_destroy(struct queue_definitions *d)
{
    sorted_set_clear(&d->owners, owner_destroy);
    free(d);
}

static int compare_owner(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct owner *)item)->session_id;
    return (a > b) - (a < b);
}

static struct owner *find_owner(const struct service *s, uint64_t session_id)
{
    return sorted_set_find(&s->queue_definitions->owners, &session_id, compare_owner);
}

void exclusive_queues_note_owner(const struct session *session)
{
    struct service *s = session->service;
    if (find_owner(s, session->id) != NULL)
        return;
    struct owner *owner = memory_zalloc(sizeof(*owner));
    owner->session_id = session->id;
    owner->service = s;
    sorted_set_insert(&s->queue_definitions->owners, &session->id, compare_owner, owner);
}

/* ---- deleting ---- */

static void on_retry(struct env_timer *timer);

static void on_deleted(struct cluster_op *deletion)
{
    struct owner *owner = container_of(deletion, struct owner, deletion);
    struct service *s = owner->service;
    if (deletion->status == 0 || deletion->status == ERR_SHUTTING_DOWN)
        owner_destroy(sorted_set_remove(&s->queue_definitions->owners, &owner->session_id, compare_owner));
    else
        env_timer_start(s->env, &owner->retry, retry_pause_ns, on_retry);
}

static void delete_queues(struct owner *owner)
{
    const struct removal_spec spec = {REMOVE_SESSION_QUEUES, owner->session_id,
                                      .cause = REMOVAL_CONNECTION_ENDED,
                                      .cause_version = owner->cause_version};
    removal_start(owner->service, &owner->deletion, &spec, on_deleted);
}

static void on_retry(struct env_timer *timer)
{
    struct owner *owner = container_of(timer, struct owner, retry);
    /* The cluster of a stopping node may be closed. The queues are then deleted with the process. */
    if (!owner->service->draining)
        delete_queues(owner);
}

void queues_end_session(const struct session *session)
{
    struct owner *owner = find_owner(session->service, session->id);
    if (owner == NULL || owner->has_ended)
        return;
    owner->has_ended = true;
    env_timer_stop(owner->service->env, &owner->retry);
    owner->cause_version = session->is_lost ? 0 : metadata_version(cluster_metadata(owner->service->cluster));
    queue_runtime_end_session(owner->service->queue_runtime, session->id);
    /* The clients of a stopping node reconnect to another one, and may declare the same names there. */
    delete_queues(owner);
}

static void close_connection(struct env_timer *timer)
{
    const struct owner *owner = container_of(timer, struct owner, retry);
    clients_close(
        owner->service, owner->session_id,
        "an exclusive queue of this connection was deleted while its node was unreachable; connect again");
}

void queues_report_lost(struct service *s, uint64_t session_id)
{
    struct owner *owner = find_owner(s, session_id);
    if (owner != NULL && !owner->has_ended)
        env_timer_start(s->env, &owner->retry, 0, close_connection);
}

/* ---- lookups ---- */

static bool has_ended(const struct service *s, const struct queue_owner *of)
{
    if (of->node_id != cluster_self(s->cluster))
        return false;
    const struct owner *owner = find_owner(s, of->session_id);
    return of->boot != rpc_session(s->rpc) || (owner != NULL && owner->has_ended);
}

const struct queue_meta *op_queue(const struct definition_op *op, const char *name)
{
    const struct queue_meta *q = metadata_queue(op_metadata(op), op->vhost, name);
    return q != NULL && !has_ended(op->service, &q->owner) ? q : NULL;
}

int op_check_owner(struct definition_op *op, const struct queue_meta *q)
{
    if (queue_check_owner(op->session, q) == 0)
        return 0;
    return op_fail(op, ERR_QUEUE_LOCKED, "cannot obtain exclusive access to locked queue '%s' in vhost '%s'",
                   q->name, q->vhost);
}
