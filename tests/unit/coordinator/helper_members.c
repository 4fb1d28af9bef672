/* Implements the helpers for engine tests with one group and one topic. */
#include "tests/unit/coordinator/helper_members.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

int members_set_up(void **state)
{
    struct world *w = malloc(sizeof(*w));
    world_open(w);
    world_add_topic(w, "orders", 12);
    *state = w;
    return 0;
}

int members_tear_down(void **state)
{
    world_close(*state);
    free(*state);
    return 0;
}

struct client *join_one(struct world *w, unsigned number)
{
    struct client *c = world_client(w, number, GROUP);
    client_subscribe(c, "orders");
    client_join(c);
    return c;
}

void join_many(struct world *w, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        join_one(w, i);
    world_settle(w, 50);
    world_check_stable(w, GROUP);
}

static struct topic_partition orders_partition_of(const struct world *w, uint32_t partition)
{
    struct topic_partition p = {.partition = partition};
    memcpy(p.topic_id, w->topics[0].id, TOPIC_ID_SIZE);
    return p;
}

int may_commit(const struct world *w, const struct client *c, uint32_t partition)
{
    struct engine_waiter waiter;
    struct topic_partition p = orders_partition_of(w, partition);
    return engine_check_commit(w->engine, c->group, c->id, c->epoch, &p, 1, w->time, &waiter, NULL);
}
