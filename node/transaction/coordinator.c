/* Starts and stops a partition's coordinator, expires its idle ids, and shows its state. */
#include "node/transaction/internal.h"

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/role/role.h"
#include "node/cluster/served_time.h"
#include "node/env/limit_usage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* ---- expiry ---- */

enum { EXPIRIES_PER_PASS = 2000, NEXT_PASS_MS = 1000 };
/* An id of a revoked user must be idle this long, because a core may learn of a new user late. */
enum { ABANDONED_MS = 5000 };

static int64_t max_idle_ms(const struct transaction_coordinator *c)
{
    return cluster_age_for_served(c->runtime->cluster, c->runtime->options.id_expiry_ms);
}

bool transaction_coordinator_may_expire(const struct transaction_coordinator *c, const struct transaction *t)
{
    const struct partition *p = c->replica->partition;
    return transaction_exists(t) && !transaction_is_unfinished(t) &&
           t->update_time_ms < partition_time_ms(p) - max_idle_ms(c) && partition_clock_trusted(p) &&
           cluster_is_active(c->runtime->cluster);
}

static bool is_revoked(const struct transaction_runtime *runtime, const struct id_entry *e)
{
    const struct transaction *t = &e->transaction;
    return t->user != NULL &&
           ((t->is_user_stored && metadata_user(cluster_metadata(runtime->cluster), t->user) == NULL) ||
            runtime->options.is_denied(runtime->options.data, t->user, e->id));
}

static void on_expiry(struct env_timer *timer)
{
    struct transaction_coordinator *c = container_of(timer, struct transaction_coordinator, expiry);
    const struct transaction_runtime_options *o = &c->runtime->options;
    int64_t now_ms = partition_time_ms(c->replica->partition), idle_before_ms = now_ms - max_idle_ms(c);
    unsigned count = 0;
    bool knows_users = limit_has_shares(o->env) && cluster_metadata_current(c->runtime->cluster);
    c->is_pass_due = false;
    for (const struct id_entry *e = cluster_is_active(c->runtime->cluster) ? c->replica->table.entries : NULL;
         e != NULL && count < EXPIRIES_PER_PASS; e = e->hh.next) {
        const struct transaction *t = &e->transaction;
        bool lacks_user = knows_users && is_revoked(c->runtime, e);
        if (t->update_time_ms < (lacks_user ? now_ms - ABANDONED_MS : idle_before_ms)) {
            struct active_id *a =
                active_id_wake(c, e->id); /* Its run decides, in order with the id's requests. */
            a->is_abandoned = lacks_user && a->write == NULL && list_empty(&a->queue);
            count++;
        }
        c->is_pass_due |= lacks_user;
    }
    uint64_t delay_ms = count == EXPIRIES_PER_PASS || c->is_pass_due ? NEXT_PASS_MS : o->expiry_check_ms;
    env_timer_start(o->env, timer, delay_ms * NS_PER_MS, on_expiry);
}

void transaction_runtime_review_users(struct transaction_runtime *runtime)
{
    LIST_FOR_EACH (node, &runtime->coordinators) {
        struct transaction_coordinator *c = LIST_ITEM(node, struct transaction_coordinator, node);
        if (!c->is_pass_due && runtime->options.expiry_check_ms > NEXT_PASS_MS)
            env_timer_start(runtime->options.env, &c->expiry, NEXT_PASS_MS * NS_PER_MS, on_expiry);
        c->is_pass_due = true;
    }
}

/* ---- start, stop ---- */

void transaction_coordinator_start(struct transaction_replica *replica, uint64_t term)
{
    struct transaction_runtime *runtime = replica->runtime;
    if (replica->coordinator != NULL && replica->coordinator->term == term)
        return;
    /* Restart for the new term, because another node may have led in between. */
    transaction_coordinator_stop(replica);
    struct transaction_coordinator *c = replica->coordinator = memory_zalloc(sizeof(*c));
    c->runtime = runtime;
    c->replica = replica;
    c->term = term;
    list_push(&runtime->coordinators, &c->node);
    for (const struct id_entry *e = replica->table.entries; e != NULL; e = e->hh.next)
        if (transaction_is_unfinished(&e->transaction))
            (void)active_id_wake(c, e->id);
    if (runtime->options.expiry_check_ms > 0)
        env_timer_start(runtime->options.env, &c->expiry, runtime->options.expiry_check_ms * NS_PER_MS,
                        on_expiry);
    verifier_leader_changed(runtime, partition_group_id(replica->partition));
}

void transaction_coordinator_stop(struct transaction_replica *replica)
{
    struct transaction_coordinator *c = replica->coordinator;
    struct list abandoned;
    if (c == NULL)
        return;
    replica->coordinator = NULL;
    list_init(&abandoned);
    while (c->active != NULL)
        active_id_destroy(c->active, &abandoned);
    env_timer_stop(c->runtime->options.env, &c->expiry);
    list_remove(&c->node);
    free(c);
    coordinator_reqs_complete(&abandoned, ERR_NOT_LEADER);
}

struct transaction_coordinator *transaction_coordinator_of(const struct partition *p)
{
    const struct transaction_replica *replica = p != NULL ? partition_state(p) : NULL;
    return replica != NULL ? replica->coordinator : NULL;
}

/* ---- views ---- */

static struct transaction_view view_of(const struct transaction_coordinator *c, const struct id_entry *e)
{
    const struct active_id *a = active_id_find(c, e->id);
    bool is_complete = a != NULL && a->complete_due_ns != 0 && transaction_is_ending(&e->transaction);
    const struct transaction *t = is_complete ? &a->current : &e->transaction;
    return (struct transaction_view){.transactional_id = e->id,
                                     .state = t->state,
                                     .producer_id = t->producer.id,
                                     .producer_epoch = t->producer.epoch,
                                     .timeout_ms = t->timeout_ms,
                                     .start_time_ms = t->start_time_ms,
                                     .partitions = t->partitions,
                                     .partition_count = t->partition_count};
}

bool transaction_coordinator_view(const struct transaction_coordinator *c, const char *transactional_id,
                                  struct transaction_view *view)
{
    const struct id_entry *e = id_table_find(&c->replica->table, transactional_id);
    if (e != NULL)
        *view = view_of(c, e);
    return e != NULL;
}

void transaction_coordinator_each(const struct transaction_coordinator *c,
                                  void (*each)(void *data, const struct transaction_view *view), void *data)
{
    for (const struct id_entry *e = c->replica->table.entries; e != NULL; e = e->hh.next) {
        struct transaction_view view = view_of(c, e);
        each(data, &view);
    }
}

size_t transaction_coordinator_open_count(const struct transaction_coordinator *c)
{
    return c->replica->table.usage.unfinished;
}
