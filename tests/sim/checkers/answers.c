/* Keeps the open requests of each node in the order of their start; see answers.h. */
#include "tests/sim/checkers/answers.h"
#include "node/base/id_map.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

struct open_requests {
    struct sim *sim;
    struct id_map by_address;
    struct list all;
};

struct open_request {
    struct list node;
    const char *file;
    uint64_t start_ns;
};

static void on_request(void *data, const void *address, const char *file)
{
    struct open_requests *requests = data;
    struct open_request *r = id_map_find(&requests->by_address, (uintptr_t)address);
    if (r != NULL)
        list_remove(&r->node);
    free(r);
    r = NULL;
    if (file != NULL) {
        r = memory_alloc(sizeof *r);
        *r = (struct open_request){.file = file, .start_ns = sim_now_ns(requests->sim)};
        list_push(&requests->all, &r->node);
    }
    id_map_set(&requests->by_address, (uintptr_t)address, r);
}

void answers_watch(struct sim_node *n, struct env *env)
{
    env->watcher.data = n->requests = memory_zalloc(sizeof *n->requests);
    env->watcher.notify = on_request;
    n->requests->sim = n->cluster->sim;
    list_init(&n->requests->all);
}

bool answers_are_complete(const struct sim_cluster *c, uint64_t time_ns, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, c) {
        if (!cluster_node_is_up(n) || n->requests == NULL || list_empty(&n->requests->all))
            continue;
        const struct open_request *r = LIST_ITEM(list_first(&n->requests->all), struct open_request, node);
        if (r->start_ns >= time_ns)
            continue;
        snprintf(why, why_size, "node %u has not answered a request of %s from %" PRIu64 " ms", n->id,
                 r->file, r->start_ns / NS_PER_MS);
        return false;
    }
    return true;
}
