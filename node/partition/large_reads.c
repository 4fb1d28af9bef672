/* Keeps the list of large reads, which is short because each takes megabytes; see large_reads.h. */
#include "node/partition/large_reads.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { POLL_MS = 20 };

struct large_read {
    struct large_read *next;
    uint32_t owner;
    size_t bytes;       /* 0 if the read has ended without a result. */
    struct buf *result; /* NULL until it has ended. */
};

static void remove_read(struct large_read **link)
{
    struct large_read *read = *link;
    *link = read->next;
    buf_unref(read->result);
    free(read);
}

static void remove_unused(struct large_reads *all)
{
    for (struct large_read **link = &all->first; *link != NULL;) {
        if ((*link)->bytes == 0 || buf_is_exclusive((*link)->result))
            remove_read(link);
        else
            link = &(*link)->next;
    }
}

static void on_poll(struct env_timer *timer)
{
    struct large_reads *all = container_of(timer, struct large_reads, poll);
    remove_unused(all);
    if (all->first != NULL)
        env_timer_start(all->env, timer, POLL_MS * NS_PER_MS, on_poll);
}

struct large_read *large_read_begin(struct large_reads *all, struct env *env, uint32_t owner, size_t bytes)
{
    size_t held_bytes = 0;
    remove_unused(all);
    for (const struct large_read *read = all->first; read != NULL; read = read->next)
        held_bytes += read->owner == owner ? read->bytes : 0;
    if (!limit_admits(env, LIMIT_OUTPUT_BYTES, held_bytes) && !env_sabotaged(env, SABOTAGE_SHARE_IGNORED))
        return NULL;
    all->env = env;
    all->first = memory_dup(&(struct large_read){all->first, owner, bytes, NULL}, sizeof(*all->first));
    env_timer_start(env, &all->poll, POLL_MS * NS_PER_MS, on_poll);
    return all->first;
}

void large_read_end(struct large_read *read, struct buf *result)
{
    /* A shared buffer belongs to a cache, which counts it. */
    if (buf_is_exclusive(result))
        read->result = buf_ref(result);
    else
        read->bytes = 0;
}

void large_reads_close(struct large_reads *all)
{
    if (all->env != NULL)
        env_timer_stop(all->env, &all->poll);
    while (all->first != NULL)
        remove_read(&all->first);
}
