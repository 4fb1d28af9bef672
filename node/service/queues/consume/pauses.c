#include "node/service/queues/consume/pauses.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* Durations count checks, so a delivery reads no clock, and a freeze of this node is no pause. */
enum { CHECK_MS = 2000, PATIENCE_MIN_CHECKS = 10000 / CHECK_MS, PATIENCE_MAX_CHECKS = 600000 / CHECK_MS };

struct transaction_scope {
    const void *key;
    size_t transactions;
    UT_hash_handle hh;
};

static const void *key_of(const struct session *session, const void *channel)
{
    return channel != NULL ? channel : session;
}

static struct transaction_scope *find_scope(const struct queue_router *router, const void *key)
{
    struct transaction_scope *scope;
    HASH_FIND(hh, router->transactions.scopes, &key, sizeof key, scope);
    return scope;
}

static bool is_transactional(const struct receiver *r)
{
    return r->pause.has_committed ||
           find_scope(r->owner.router, key_of(r->session, r->options.channel)) != NULL;
}

/* A frontend pauses its receivers at its own limit on the unsettled messages of a connection. */
static bool is_at_prefetch(const struct receiver *r)
{
    return r->source.is_paused || !credit_allows_delivery(r);
}

/* The messages that fill a shared prefetch can be those of another queue. */
static bool holds_messages(const struct receiver *r)
{
    return r->unsettled > 0 ||
           (r->pool != NULL && r->pool->limit > 0 && r->pool->unsettled >= r->pool->limit);
}

static void report(struct receiver *r, Flotilla__TransactionPause pause)
{
    r->pause.is_reported = pause != FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE;
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (holder_is_attached(r->holders[i]) && r->goal == HOLDER_STAY)
            holder_report_pause(r->holders[i], pause);
}

/* The leaders do not know the client, so this node names it. */
static void log_pause(const struct receiver *r)
{
    struct queue_router *router = r->owner.router;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(router), r->options.queue_id);
    char vhost[2 * QUEUE_NAME_MAX], name[2 * QUEUE_NAME_MAX];
    if (q == NULL || (!is_at_prefetch(r) && q->settings.max_in_flight == QUEUE_NO_LIMIT))
        return;
    LOG_LIMITED(
        &router->transactions.log, env_now_ms(router->env), r->session->peer, router->service->logger,
        LOG_WARN,
        "an idle transaction holds messages that count against a limit; commit more often or raise it",
        "peer=%s vhost=%s queue=%s limit=%s messages=%u", r->session->peer,
        logger_quote(vhost, sizeof vhost, q->vhost), logger_quote(name, sizeof name, q->name),
        is_at_prefetch(r) ? "prefetch" : "max-in-flight", r->unsettled);
}

/* Every check repeats the report, because a new leader lacks it. */
static void check(struct receiver *r)
{
    if (r->is_closed || r->goal != HOLDER_STAY || !holds_messages(r) || !is_transactional(r)) {
        pauses_note_progress(r);
        return;
    }
    r->pause.last_checks = ++r->pause.checks;
    if (r->pause.checks <= max_u64(PATIENCE_MIN_CHECKS, r->pause.patience_checks))
        return;
    if (!r->pause.is_reported)
        log_pause(r);
    report(r, is_at_prefetch(r) ? FLOTILLA__TRANSACTION_PAUSE__PAUSE_AT_PREFETCH
                                : FLOTILLA__TRANSACTION_PAUSE__PAUSE_WITH_CREDIT);
}

void pauses_add_receiver(struct receiver *r)
{
    r->pause.scope_key = (uintptr_t)key_of(r->session, r->options.channel);
    id_lists_push(&r->owner.router->transactions.receivers_by_scope, r->pause.scope_key, &r->pause.in_scope);
    list_init(&r->pause.in_watched);
}

void pauses_remove_receiver(struct receiver *r)
{
    id_lists_remove(&r->owner.router->transactions.receivers_by_scope, r->pause.scope_key,
                    &r->pause.in_scope);
    list_remove(&r->pause.in_watched);
}

static void watch(struct receiver *r)
{
    if (list_empty(&r->pause.in_watched))
        list_push(&r->owner.router->transactions.watched_receivers, &r->pause.in_watched);
}

static void on_check(struct env_timer *timer)
{
    struct queue_router *router = container_of(timer, struct queue_router, transactions.pause_check);
    struct list *watched = &router->transactions.watched_receivers;
    for (const struct transaction_scope *s = router->transactions.scopes; s != NULL; s = s->hh.next)
        LIST_FOR_EACH (node, id_lists_find(&router->transactions.receivers_by_scope, (uintptr_t)s->key))
            watch(LIST_ITEM(node, struct receiver, pause.in_scope));
    for (struct list *node = list_first(watched), *next; node != watched; node = next) {
        struct receiver *r = LIST_ITEM(node, struct receiver, pause.in_watched);
        next = node->next;
        check(r);
        if (!is_transactional(r))
            list_remove(node);
    }
    if (router->transactions.scopes != NULL || !list_empty(watched))
        env_timer_start(router->env, timer, CHECK_MS * NS_PER_MS, on_check);
}

void pauses_note_progress(struct receiver *r)
{
    r->pause.checks = 0;
    if (r->pause.is_reported)
        report(r, FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE);
}

/* A client that commits after a pause was working. Its later jobs may take twice as long. */
void pauses_note_commit(struct receiver *r)
{
    r->pause.has_committed = true;
    watch(r);
    r->pause.patience_checks =
        min_u64(max_u64(r->pause.patience_checks, 2 * r->pause.last_checks), PATIENCE_MAX_CHECKS);
}

struct transaction_scope *pauses_enter(const struct session *session, const void *channel)
{
    struct queue_router *router = session->service->queue_router;
    struct transaction_scope *scope = find_scope(router, key_of(session, channel));
    if (scope == NULL) {
        scope = memory_zalloc(sizeof *scope);
        scope->key = key_of(session, channel);
        HASH_ADD(hh, router->transactions.scopes, key, sizeof scope->key, scope);
    }
    scope->transactions++;
    if (!router->is_stopped && !env_timer_running(&router->transactions.pause_check))
        env_timer_start(router->env, &router->transactions.pause_check, CHECK_MS * NS_PER_MS, on_check);
    return scope;
}

void pauses_leave(struct queue_router *router, struct transaction_scope *scope)
{
    if (--scope->transactions > 0)
        return;
    HASH_DEL(router->transactions.scopes, scope);
    free(scope);
}
