/* A round visits the held queues in the order of their ids, and makes one request at a time. Rounds repeat
 * while this node leads such a queue, because neither a right nor a late copy causes a review. */
#include "node/service/queues/move_tasks/releases.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/queue/routing/held_copies.h"
#include "node/queue/runtime.h"
#include "node/service/forwarding.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/move_tasks/move_tasks.h"
#include "node/service/removal/removal.h"
#include "node/session/access.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    ROUND_INTERVAL_MS = 1000,
    /* After the start of a task: before the next one if it has failed, and before the queue is deleted. The
     * second outlasts a publish that chose the held queue just before the adoption, and the time within which
     * a FIFO topic can repeat the fan-out of a message that the queue has stored. */
    RETRY_MS = 30 * 1000,
    LINGER_MS = FIFO_TOPIC_WINDOW_MS,
};

struct releases {
    struct service *service; /* NULL once destroyed. The pending callback then frees the struct. */
    struct session session;
    struct env_timer timer;
    bool is_busy; /* True while one of the three requests is pending. */
    struct inspect_req inspection;
    struct move_task_req task;
    struct cluster_op removal;

    uint64_t queue_id; /* The last one that this round has visited. */
    bool leads_any;
    char vhost[QUEUE_NAME_MAX + 1], name[QUEUE_NAME_MAX + 1], target[QUEUE_NAME_MAX + 1];
};

static void on_timer(struct env_timer *timer);

/* Returns true if the struct is still in use after a request. */
static bool resume(struct releases *r)
{
    r->is_busy = false;
    if (r->service != NULL)
        return true;
    free(r);
    return false;
}

static void visit_next(struct releases *r)
{
    env_timer_start(r->service->env, &r->timer, 0, on_timer);
}

/* After a failure, the next round tries again. */
static void on_removed(struct cluster_op *removal)
{
    struct releases *r = container_of(removal, struct releases, removal);
    if (resume(r))
        visit_next(r);
}

static void on_started(struct move_task_req *task, int status)
{
    struct releases *r = container_of(task, struct releases, task);
    (void)status;
    if (resume(r))
        visit_next(r);
}

static void remove_queue(struct releases *r, unsigned conditions)
{
    r->is_busy = true;
    r->removal = (struct cluster_op){0};
    const struct removal_spec spec = {REMOVE_QUEUE, r->queue_id, .conditions = conditions,
                                      .session = &r->session};
    removal_start(r->service, &r->removal, &spec, on_removed);
}

static void start_task(struct releases *r, const struct queue_meta *q, const char *target)
{
    snprintf(r->vhost, sizeof r->vhost, "%s", q->vhost);
    snprintf(r->name, sizeof r->name, "%s", q->name);
    snprintf(r->target, sizeof r->target, "%s", target);
    r->is_busy = true;
    r->task = (struct move_task_req){.vhost = r->vhost, .queue = r->name};
    move_task_start(&r->session, &r->task, &(struct move_task_spec){.target = r->target}, on_started);
}

static int64_t age_ms(const struct releases *r, const Flotilla__MoveTaskRecord *task)
{
    return service_time_ms(r->service) - task->started_ms;
}

/* Returns the queue's subscription if a task may start now, and otherwise NULL. */
static const struct subscription *find_running(const struct releases *r, const struct queue_meta *q)
{
    const struct subscription *s = metadata_subscription_of_held(view_metadata(r->service), q);
    const Flotilla__MoveTaskRecord *last = q->move_task_count > 0 ? q->move_tasks[0] : NULL;
    if (s == NULL || subscription_stop_cause(r->service, s) != STOP_NONE || queue_active_move_task(q) != NULL)
        return NULL;
    return last == NULL || last->state == MOVE_TASK_COMPLETED || age_ms(r, last) >= RETRY_MS ? s : NULL;
}

static void on_described(struct inspect_req *inspection, int status)
{
    struct releases *r = container_of(inspection, struct releases, inspection);
    if (!resume(r))
        return;
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(r->service), r->queue_id);
    const struct subscription *s = status == 0 && q != NULL ? find_running(r, q) : NULL;
    if (s != NULL && (q->move_task_count == 0 || inspection->stats.ready + inspection->stats.delayed > 0))
        start_task(r, q, s->queue);
    else if (s != NULL && age_ms(r, q->move_tasks[0]) >= LINGER_MS)
        remove_queue(r, IF_EMPTY);
    else
        visit_next(r);
}

struct search {
    const struct releases *releases;
    const struct queue_meta *next;
};

static void consider_queue(void *data, const struct queue_meta *q)
{
    struct search *search = data;
    const struct service *s = search->releases->service;
    if (q->id > search->releases->queue_id && (search->next == NULL || q->id < search->next->id) &&
        queue_runtime_leader(s->queue_runtime, queue_log_id(view_metadata(s), q, 0)).node_id ==
            cluster_self(s->cluster))
        search->next = q;
}

static void search_vhost(void *data, const char *vhost)
{
    const struct search *search = data;
    metadata_each_queue_with_prefix(view_metadata(search->releases->service), vhost, HELD_QUEUE_PREFIX,
                                    consider_queue, data);
}

static void on_timer(struct env_timer *timer)
{
    struct releases *r = container_of(timer, struct releases, timer);
    struct service *s = r->service;
    struct search search = {r, NULL};
    metadata_each_vhost(view_metadata(s), search_vhost, &search);
    const struct queue_meta *q = search.next;
    if (q == NULL) {
        if (r->leads_any)
            env_timer_start(s->env, &r->timer, ROUND_INTERVAL_MS * NS_PER_MS, on_timer);
        r->queue_id = 0;
        r->leads_any = false;
        return;
    }

    r->queue_id = q->id;
    r->leads_any = true;
    bool may_act =
        cluster_role(s->cluster) == ROLE_PRIMARY && view_is_current(s) && access_is_ready(&s->sessions);
    if (may_act && metadata_subscription_of_held(view_metadata(s), q) == NULL) {
        remove_queue(r, 0);
    } else if (may_act && find_running(r, q) != NULL) {
        r->is_busy = true;
        queue_describe(&r->session, &r->inspection, q->id, false, on_described);
    } else {
        visit_next(r);
    }
}

void releases_review(struct releases *r)
{
    if (!r->is_busy && !env_timer_running(&r->timer))
        visit_next(r);
}

struct releases *releases_create(struct service *s)
{
    struct releases *r = memory_zalloc(sizeof *r);
    r->service = s;
    session_init_internal(&r->session, &s->sessions);
    return r;
}

void releases_destroy(struct releases *r)
{
    env_timer_stop(r->service->env, &r->timer);
    r->service = NULL;
    if (r->is_busy)
        async_cancel(&r->inspection.async);
    else
        free(r);
}
