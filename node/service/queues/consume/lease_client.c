#include "node/service/queues/consume/lease_client.h"
#include "node/cluster/role/role_outlook.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/consume/events.h"
#include "node/service/queues/consume/waits.h"

#include "node/cluster/role/role.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "proto/lost_records.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { IDLE_MS = 5000, SAVE_CHECK_MS = 2, SAVE_TIMEOUT_MS = 1000 };

uint64_t lease_scramble_queue_id(const struct service *s, uint64_t queue_id)
{
    return queue_id ^ (uint64_t)cluster_restored_producer_id(s->cluster);
}

const char *lease_error_text(const struct service *s, int status)
{
    switch (status) {
    case ERR_OVERLOADED:
        return limit_message(s->env, LIMIT_SETTLEMENT_BYTES);
    case ERR_UNSUPPORTED:
        return "the queue is a stream or has key-affinity, which need a consumer that stays connected; use "
               "AMQP or libflotilla";
    case ERR_LEASE_LOST:
        return "the lease has ended, because it has expired or the message was settled already";
    case ERR_CORRUPT:
        return LOST_RECORDS_MESSAGE;
    case ERR_TIMED_OUT:
        return "the queue has no leader; the outcome may be applied when it has one again";
    default:
        return s->is_stopped ? error_text(status) : cluster_error_text(s->cluster, status);
    }
}

int lease_check_access(const struct session *session, uint64_t queue_id)
{
    const struct queue_router *r = session->service->queue_router;
    if (r->is_stopped)
        return ERR_SHUTTING_DOWN;
    const struct metadata *m = router_metadata(r);
    const struct queue_meta *q = metadata_queue_by_id(m, queue_id);
    if (q == NULL)
        return metadata_queue_was_deleted(m, queue_id) ? ERR_UNKNOWN_QUEUE
                                                       : view_missing_error(r->service, ERR_UNKNOWN_QUEUE);
    int status = authorize_queue(session, NULL, ACL_READ, q->vhost, q->name);
    if (status == 0)
        status = q->storage != QUEUE_STREAM ? queue_check_owner(session, q) : ERR_UNSUPPORTED;
    if (status == 0 && cluster_role(r->service->cluster) != ROLE_PRIMARY)
        status = cluster_consumer_error(r->service->cluster, ERR_NOT_PRIMARY);
    return status;
}

/* ---- partitions ---- */

static void on_flush(struct env_task *task)
{
    struct lease_client *c = container_of(task, struct lease_client, flush);
    for (uint32_t i = 0; i < c->logs.count; i++) {
        if (log_client_is_connected(&c->partitions[i]->log)) {
            settlements_send(c->partitions[i]);
            settlements_report(c->partitions[i]);
        }
    }
}

void lease_client_wake(struct lease_client *c)
{
    env_defer(c->router->env, &c->flush, on_flush);
}

static void on_connected(struct log_client *log)
{
    struct lease_partition *p = container_of(log, struct lease_partition, log);
    waits_connected(p);
    polls_connected(p);
    lease_client_wake(p->client);
}

static void on_disconnected(struct log_client *log)
{
    struct lease_partition *p = container_of(log, struct lease_partition, log);
    p->must_report = p->position.reader != 0;
    waits_disconnected(p);
    polls_disconnected(p);
}

static void add_new_partitions(struct lease_client *c)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected,
                                                          .disconnected = on_disconnected};
    const struct metadata *m = router_metadata(c->router);
    const struct queue_meta *q = metadata_queue_by_id(m, c->queue_id);
    for (struct queue_log_ref log; queue_logs_add(&c->logs, m, q, &log);) {
        c->partitions = memory_realloc(c->partitions, c->logs.count * sizeof *c->partitions);
        struct lease_partition *p = c->partitions[c->logs.count - 1] = memory_zalloc(sizeof *p);
        p->client = c;
        p->index = c->logs.count - 1;
        p->ref = log;
        flotilla__reader_position__init(&p->position);
        list_init(&p->batches);
        log_client_open(&p->log, c->router, log.id, &callbacks);
    }
}

/* ---- life cycle ---- */

static void end_reading(struct lease_client *c)
{
    for (uint32_t i = 0; i < c->logs.count; i++) {
        c->partitions[i]->position.is_final = true;
        c->partitions[i]->must_report = c->partitions[i]->position.reader != 0;
    }
    on_flush(&c->flush);
}

/* If requests are pending, lease_check_access must already reject new ones. */
static void destroy_client(struct lease_client *c, int status)
{
    polls_fail(c, status);
    end_reading(c);
    for (uint32_t i = 0; i < c->logs.count; i++) {
        log_client_close(&c->partitions[i]->log);
        settlements_fail(c->partitions[i], status == ERR_SHUTTING_DOWN ? ERR_OUTCOME_UNKNOWN : status);
        free(c->partitions[i]);
    }
    env_task_stop(c->router->env, &c->flush);
    env_timer_stop(c->router->env, &c->idle_check);
    HASH_DEL(c->router->lease_clients, c);
    id_map_close(&c->waits);
    free(c->partitions);
    free(c);
}

static void on_idle_check(struct env_timer *timer)
{
    struct lease_client *c = container_of(timer, struct lease_client, idle_check);
    bool is_idle = list_empty(&c->polls);
    for (uint32_t i = 0; i < c->logs.count; i++) {
        const struct lease_partition *p = c->partitions[i];
        is_idle &= list_empty(&p->batches) && !p->must_report && !p->has_lost_waits;
    }
    if (is_idle)
        destroy_client(c, 0);
    else
        env_timer_start(c->router->env, timer, IDLE_MS * NS_PER_MS, on_idle_check);
}

struct lease_client *lease_client_of(struct queue_router *r, uint64_t queue_id)
{
    struct lease_client *c;
    HASH_FIND(hh, r->lease_clients, &queue_id, sizeof queue_id, c);
    if (c == NULL) {
        c = memory_zalloc(sizeof *c);
        c->router = r;
        c->queue_id = queue_id;
        c->next_partition = (uint32_t)env_random(r->env); /* Infrequent polls must not favor a partition. */
        list_init(&c->polls);
        HASH_ADD(hh, r->lease_clients, queue_id, sizeof c->queue_id, c);
    }
    env_timer_start(r->env, &c->idle_check, IDLE_MS * NS_PER_MS, on_idle_check);
    add_new_partitions(c);
    return c;
}

void lease_clients_check_queue(struct queue_router *r, uint64_t queue_id)
{
    struct lease_client *c;
    HASH_FIND(hh, r->lease_clients, &queue_id, sizeof queue_id, c);
    if (c == NULL)
        return;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), queue_id);
    if (q != NULL && q->settings.access_policy != NULL)
        polls_check_access(c);
    if (q == NULL)
        destroy_client(c, ERR_UNKNOWN_QUEUE);
    else if (cluster_role(r->service->cluster) != ROLE_PRIMARY)
        destroy_client(c, cluster_consumer_error(r->service->cluster, ERR_NOT_PRIMARY));
    else
        add_new_partitions(c);
}

void lease_clients_check_queues(struct queue_router *r)
{
    struct lease_client *c, *next;
    HASH_ITER (hh, r->lease_clients, c, next)
        lease_clients_check_queue(r, c->queue_id);
}

void lease_clients_check_access(struct queue_router *r)
{
    for (struct lease_client *c = r->lease_clients; c != NULL; c = c->hh.next)
        polls_check_access(c);
}

/* ---- stopping ---- */

struct position_saving {
    struct queue_router *router;
    struct env_timer timer;
    uint64_t until_ns;
    void (*done)(void *data);
    void *data;
};

static bool has_unsaved_position(const struct queue_router *r)
{
    for (const struct lease_client *c = r->lease_clients; c != NULL; c = c->hh.next)
        for (uint32_t i = 0; i < c->logs.count; i++)
            if (c->partitions[i]->must_report || log_request_is_pending(&c->partitions[i]->final_report))
                return true;
    return false;
}

static void check_saving(struct env_timer *timer)
{
    struct position_saving *s = container_of(timer, struct position_saving, timer);
    if (has_unsaved_position(s->router) && env_now_ns(s->router->env) < s->until_ns)
        env_timer_start(s->router->env, timer, SAVE_CHECK_MS * NS_PER_MS, check_saving);
    else
        s->done(s->data);
}

void lease_readers_stop(struct queue_router *r, void (*done)(void *data), void *data)
{
    r->saving = memory_alloc(sizeof *r->saving);
    *r->saving = (struct position_saving){r, .until_ns = env_now_ns(r->env) + SAVE_TIMEOUT_MS * NS_PER_MS,
                                          .done = done, .data = data};
    for (struct lease_client *c = r->lease_clients; c != NULL; c = c->hh.next)
        end_reading(c);
    check_saving(&r->saving->timer);
}

void lease_clients_stop(struct queue_router *r)
{
    while (r->lease_clients != NULL)
        destroy_client(r->lease_clients, ERR_SHUTTING_DOWN);
    free(r->saving);
    r->saving = NULL;
}
