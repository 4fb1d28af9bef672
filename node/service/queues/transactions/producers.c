#include "node/service/queues/transactions/producers.h"

#include "node/env/limit_usage.h"
#include "node/transaction/transaction_view.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    /* An id may wait for a log that has no leader, which must not delay the commits to other logs. */
    AVOID_MS = 30000,
};

static struct own_producer *first_idle(const struct queue_router *r)
{
    const struct list *idle = &r->transactions.idle_producers;
    return list_empty(idle) ? NULL : LIST_ITEM(list_first(idle), struct own_producer, node);
}

struct own_producer *own_producer_take(struct queue_router *r)
{
    struct own_producer *p = first_idle(r);
    bool may_add = limit_admits(r->env, LIMIT_QUEUE_COMMITS, r->transactions.producer_count + 1);
    if (p != NULL && (!may_add || p->avoided_until_ns <= env_now_ns(r->env))) {
        list_remove(&p->node);
        return p;
    }
    if (!may_add)
        return NULL;
    p = memory_zalloc(sizeof *p);
    snprintf(p->name, sizeof p->name, OWN_TRANSACTIONAL_ID_PREFIX "%u-%u", cluster_self(r->service->cluster),
             r->transactions.producer_count++);
    p->claim = (struct transaction_claim){p->name, -1, -1, .adds_partition = true};
    return p;
}

/* Few ids are in use, because each costs memory in every log that it has written to. */
void own_producer_return(struct queue_router *r, struct own_producer *p, bool is_clean)
{
    p->avoided_until_ns = is_clean ? 0 : env_now_ns(r->env) + AVOID_MS * NS_PER_MS;
    if (is_clean) {
        list_push_front(&r->transactions.idle_producers, &p->node);
    } else {
        p->claim.producer_id = p->claim.producer_epoch = -1;
        list_push(&r->transactions.idle_producers, &p->node);
    }
}

void own_producers_destroy(struct queue_router *r)
{
    for (struct own_producer *p; (p = first_idle(r)) != NULL; free(p))
        list_remove(&p->node);
}
