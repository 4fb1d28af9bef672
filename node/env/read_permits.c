/* Implements read_permits.h. */
#include "node/env/read_permits.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"

void read_permits_init(struct read_permits *m)
{
    *m = (struct read_permits){0};
    list_init(&m->granted);
}

void read_permits_close(struct read_permits *m)
{
    turn_queue_close(&m->waiting);
}

static bool may_start(const struct turn *turn, const void *data)
{
    const struct env *env = data;
    const struct read_permits *m = &env->read_permits;
    const uint64_t capacity = limit_value(env, LIMIT_OUTPUT_BYTES);
    if (m->used_bytes + turn->cost <= capacity || env_sabotaged(env, SABOTAGE_SHARE_IGNORED))
        return true;
    if (m->used_bytes / 2 > capacity)
        return false;
    LIST_FOR_EACH (node, &m->granted)
        if (LIST_ITEM(node, struct read_permit, node)->turn.owner == turn->owner)
            return false;
    return true;
}

static void grant(struct read_permits *m, struct read_permit *permit)
{
    m->used_bytes += permit->turn.cost;
    list_push(&m->granted, &permit->node);
    permit->cb(permit);
}

void read_permit_acquire(struct env *env, struct read_permit *permit, uint32_t owner, size_t bytes,
                         void (*cb)(struct read_permit *permit))
{
    struct read_permits *m = &env->read_permits;
    *permit = (struct read_permit){.turn = {.cost = bytes, .owner = owner}, .cb = cb};
    if (turn_queue_backlog(&m->waiting, owner) == 0 && may_start(&permit->turn, env))
        grant(m, permit);
    else
        turn_queue_push(&m->waiting, &permit->turn, owner, 0, bytes);
}

void read_permit_release(struct env *env, struct read_permit *permit)
{
    struct read_permits *m = &env->read_permits;
    m->used_bytes -= permit->turn.cost;
    list_remove(&permit->node);
    for (struct turn *next; (next = turn_queue_pop_if(&m->waiting, may_start, env)) != NULL;)
        grant(m, container_of(next, struct read_permit, turn));
}
