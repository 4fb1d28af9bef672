/* An attack runs in rounds. A further round, with twice the connections, follows one in which the heap has
 * grown. An attack that the node contains is therefore short. */
#include "tests/hostile/flood.h"
#include "node/env/limit_usage.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>

enum {
    FIRST_CONNECTIONS = 32,
    /* A round ends at the first of these four. */
    ROUND_ALLOCATIONS = 250000,
    ROUND_REQUESTS = 8192,
    ROUND_BYTES = 32 * MIB,
    ROUND_MS = 4000,
    GROWTH_BYTES = MIB, /* So a request that leaves 128 bytes behind keeps the attack going. */
    BURST_REQUESTS = 32,
    BURST_BYTES = 16 * 1024,
    STEP_MAX_MS = 256,
    UNHANDLED_ROUNDS_MAX = 8,
    PAUSE_MAX_MS = 100,
    LARGE_MESSAGE_BYTES = 256 * 1024,
};

struct group {
    struct attack *attack;
    struct attacker *attackers;
    uint64_t handled_before;
    uint64_t round_requests, round_bytes;
};

static struct env *node_env; /* For the allocator's callback. */

static void explain(void)
{
    heap_print();
    for (enum limit_id id = 0; id < LIMIT_IDS; id++)
        if (*limit_hits(node_env, id) > 0 || limit_used(node_env, id) >= MIB)
            printf("    %s: %" PRIu64 " of %" PRIu64 ", reached %" PRIu64 " times\n", limit_spec(id)->name,
                   limit_used(node_env, id), limit_value(node_env, id), *limit_hits(node_env, id));
}

/* A breakpoint here shows the allocation. */
static void on_heap_exceeded(void)
{
    printf("the heap has reached %zu MiB\n", heap_bytes() / MIB);
    explain();
    exit(EXIT_FAILURE);
}

static void open_group(struct group *g, struct attack *a)
{
    *g = (struct group){.attack = a, .attackers = calloc(a->connections, sizeof(*g->attackers))};
    for (unsigned i = 0; i < a->connections; i++) {
        struct attacker *c = &g->attackers[i];
        *c = (struct attacker){.attack = a, .index = i};
        a->protocol->connect(c);
        if (c->wire != NULL)
            env_stream_read_stop(c->wire->stream);
    }
    g->handled_before = a->protocol->handled(a);
}

static uint64_t handled(const struct group *g)
{
    return g->attack->protocol->handled(g->attack) - g->handled_before;
}

static bool can_send(const struct attacker *c)
{
    return c->wire == NULL ||
           (!sim_stream_is_broken(c->wire->stream) && env_stream_pending(c->wire->stream) == 0);
}

/* Returns the number of requests sent. Further connections replace those that the node has closed. */
static unsigned send_bursts(struct group *g, unsigned connections)
{
    unsigned sent = 0;
    for (unsigned i = 0; i < connections && i < g->attack->connections; i++) {
        struct attacker *c = &g->attackers[i];
        connections += c->wire != NULL && sim_stream_is_broken(c->wire->stream);
        for (size_t k = 0, bytes = 0; k < BURST_REQUESTS && bytes < BURST_BYTES && can_send(c);
             k++, c->sent++, sent++) {
            size_t size = g->attack->protocol->send(c);
            if (size == 0)
                break;
            bytes += size;
            g->round_bytes += c->wire == NULL ? size : 0;
        }
    }
    g->round_requests += sent;
    return sent;
}

static void run_round(struct world *w, struct group *groups, unsigned count, unsigned connections)
{
    const struct local_nodes *cluster = &w->node.cluster;
    uint64_t end_ns = sim_now_ns(cluster->sim) + ROUND_MS * NS_PER_MS;
    uint64_t end_allocations = heap_allocations() + (uint64_t)count * ROUND_ALLOCATIONS;
    uint64_t end_bytes = sim_host_received_bytes(cluster->hosts[0]) + (uint64_t)count * ROUND_BYTES;
    for (struct group *g = groups; g < groups + count; g++)
        g->round_requests = g->round_bytes = 0;
    for (uint64_t step_ms = 1, active = count; active > 0 && heap_allocations() < end_allocations &&
                                               sim_now_ns(cluster->sim) < end_ns &&
                                               sim_host_received_bytes(cluster->hosts[0]) < end_bytes;) {
        unsigned sent = 0;
        active = 0;
        for (struct group *g = groups; g < groups + count; g++) {
            if (g->round_requests < ROUND_REQUESTS && g->round_bytes < ROUND_BYTES) {
                sent += send_bursts(g, connections);
                active++;
            }
        }
        step_ms = sent > 0 ? 1 : min_u64(2 * step_ms, STEP_MAX_MS);
        world_exchange(w, 1);
        sim_run_for(cluster->sim, step_ms * NS_PER_MS);
    }
    world_reconnect(w);
    world_exchange(w, LARGE_MESSAGE_BYTES);
}

void flood_run(struct world *w, struct attack *attacks, unsigned count, bool explains)
{
    struct group *groups = calloc(count, sizeof(*groups));
    size_t request_bytes = 0;
    for (unsigned i = 0; i < count; i++)
        request_bytes = max_size(request_bytes, attacks[i].protocol->largest_request_bytes);
    node_env = w->node.cluster.env;
    heap_watch(WORLD_MEMORY_BYTES + request_bytes, on_heap_exceeded);
    for (unsigned i = 0; i < count; i++)
        open_group(&groups[i], &attacks[i]);

    uint64_t least_handled = 0;
    size_t most_bytes = heap_bytes();
    bool has_grown = true;
    for (unsigned round = 0, connections = FIRST_CONNECTIONS;
         has_grown || (least_handled == 0 && round < UNHANDLED_ROUNDS_MAX); round++) {
        size_t peak_bytes = heap_peak_bytes();
        run_round(w, groups, count, connections);
        has_grown =
            heap_bytes() > most_bytes + GROWTH_BYTES || heap_peak_bytes() > peak_bytes + 8 * GROWTH_BYTES;
        most_bytes = max_size(most_bytes, heap_bytes());
        connections = (unsigned)min_u64(2 * connections, UINT16_MAX);
        least_handled = UINT64_MAX;
        for (unsigned i = 0; i < count; i++)
            least_handled = min_u64(least_handled, handled(&groups[i]));
    }
    printf("%8" PRIu64 " %8zu %8" PRIu64 "\n", least_handled, heap_peak_bytes() / MIB,
           w->pause_ns / NS_PER_MS);
    if (explains)
        explain();
    if (least_handled == 0)
        fail_msg("no request has reached its handler");
    if (w->pause_ns > PAUSE_MAX_MS * NS_PER_MS)
        fail_msg("another user has waited for more than %d ms", PAUSE_MAX_MS);
}
