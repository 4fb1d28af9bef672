#include "tests/sim/clocks/wrong_clocks.h"
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"

int64_t wrong_clocks_draw_error_ms(struct sim *sim)
{
    static const int64_t errors_ms[] = {600, 4000, 10000, 20 * 60000, INT64_C(30) * 24 * 3600 * 1000};
    int64_t error_ms = errors_ms[sim_random(sim, sizeof(errors_ms) / sizeof(errors_ms[0]))];
    return sim_random(sim, 2) == 0 ? error_ms : -error_ms;
}

void wrong_clocks_inject(struct sim_cluster *c)
{
    bool has_five_voters = c->founders >= 5 && c->options.replace_delay_ms == 0;
    struct sim_node *n = &c->nodes[sim_random(c->sim, has_five_voters ? 2 : 1)];
    bool corrects = n->clock_error_ms != 0 && sim_random(c->sim, 3) == 0;
    if (c->founders < 3)
        return;
    cluster_set_clock_error(n, corrects ? 0 : wrong_clocks_draw_error_ms(c->sim));
    counters_add(c->counters, "clock_jumps", 1);
    wrong_clocks_step(c);
}

static bool has_right_majority(const struct sim_node *n)
{
    const struct node_set *voters = &peers_of(n->node->cluster)->voters;
    unsigned right = 0;
    for (unsigned i = 0; i < voters->count; i++)
        right += n->cluster->nodes[host_of_node(voters->ids[i]) - 1].clock_error_ms == 0;
    return 2 * right > voters->count;
}

void wrong_clocks_step(struct sim_cluster *c)
{
    for (const struct sim_node *n = c->nodes; n < c->nodes + c->count; n++)
        if (cluster_node_is_up(n) && n->node->cluster != NULL && !has_right_majority(n))
            for (unsigned i = 0; i < c->count; i++)
                cluster_set_clock_error(&c->nodes[i], 0);
}
