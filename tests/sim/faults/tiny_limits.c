/* Draws and applies tiny limits; see tiny_limits.h. */
#include "tests/sim/faults/tiny_limits.h"
#include "node/env/limit_usage.h"
#include "proto/util/memory.h"
#include <inttypes.h>

struct tiny_limits {
    uint64_t values[LIMIT_IDS]; /* 0 keeps the usual value. */
    bool includes_lasting;
};

struct tiny_limits *tiny_limits_draw(struct sim *sim, bool verbose)
{
    struct tiny_limits *t = memory_zalloc(sizeof *t);
    /* With many tiny limits, the first ones keep the load from the others. */
    uint64_t one_in = UINT64_C(2) << sim_random(sim, 3);
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        const struct limit_spec *spec = limit_spec(id);
        if (spec->tiny.max == 0 || sim_random(sim, one_in) != 0)
            continue;
        /* Two draws favor the low values, which a short run reaches. */
        t->values[id] =
            spec->tiny.min + sim_random(sim, 1 + sim_random(sim, spec->tiny.max - spec->tiny.min + 1));
        if (verbose)
            fprintf(stderr, "tiny limit %s=%" PRIu64 "\n", spec->name, t->values[id]);
    }
    return t;
}

void tiny_limits_apply(const struct tiny_limits *t, struct env *env)
{
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        enum limit_effect effect = limit_spec(id)->effect;
        bool is_lasting = effect == AT_LIMIT_REJECTS || effect == AT_LIMIT_DEGRADES;
        limit_override(env, id, is_lasting && !t->includes_lasting ? 0 : t->values[id]);
    }
}

void tiny_limits_set_lasting(struct sim_cluster *c, bool is_tiny)
{
    if (c->options.tiny_limits == NULL)
        return;
    c->options.tiny_limits->includes_lasting = is_tiny;
    CLUSTER_FOR_EACH_NODE (n, c)
        if (n->node != NULL && !n->stopping)
            tiny_limits_apply(c->options.tiny_limits, n->node->env);
}

void tiny_limits_count(const struct env *env, struct counters *counters)
{
    char name[COUNTER_NAME_SIZE];
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        if (*limit_hits(env, id) == 0)
            continue;
        snprintf(name, sizeof name, "limit %s", limit_spec(id)->name);
        counters_add(counters, name, *limit_hits(env, id));
    }
}

void tiny_limits_print_unreached(const struct counters *counters)
{
    char name[COUNTER_NAME_SIZE];
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        snprintf(name, sizeof name, "limit %s", limit_spec(id)->name);
        if (limit_spec(id)->tiny.max > 0 && counters_get(counters, name) == 0)
            printf("not reached: %s\n", name);
    }
}
