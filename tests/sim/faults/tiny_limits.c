/* Draws and applies tiny limits; see tiny_limits.h. */
#include "tests/sim/faults/tiny_limits.h"
#include "node/env/limit_usage.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <string.h>

struct tiny_limits {
    uint64_t values[LIMIT_IDS]; /* 0 keeps the usual value. */
    enum { SETTING_UP, LOWERED, LIFTED } phase;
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

/* Each replica checks these when it applies a command, and again when it replays its log. They can therefore
 * only be lowered, and not below their usage. */
static bool is_replicated(enum limit_id id)
{
    return id >= LIMIT_METADATA_BYTES && id <= LIMIT_TOPIC_LABEL_BYTES;
}

void tiny_limits_apply(const struct tiny_limits *t, struct env *env)
{
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        enum limit_effect effect = limit_spec(id)->effect;
        bool passes = effect == AT_LIMIT_WAITS || effect == AT_LIMIT_EVICTS;
        bool is_tiny = passes || t->phase == LOWERED || (t->phase == LIFTED && is_replicated(id));
        limit_override(env, id, is_tiny ? t->values[id] : 0);
    }
}

static void keep_above_usage(struct tiny_limits *t, struct env *env)
{
    for (unsigned id = 0; id < LIMIT_IDS; id++)
        if (is_replicated(id) && t->values[id] != 0)
            t->values[id] = max_u64(t->values[id], limit_used(env, id) + limit_spec(id)->tiny.min / 2);
}

void tiny_limits_set_lasting(struct sim_cluster *c, bool is_tiny)
{
    if (c->options.tiny_limits == NULL)
        return;
    c->options.tiny_limits->phase = is_tiny ? LOWERED : LIFTED;
    CLUSTER_FOR_EACH_NODE (n, c)
        if (is_tiny && cluster_node_is_up(n))
            keep_above_usage(c->options.tiny_limits, n->node->env);
    CLUSTER_FOR_EACH_NODE (n, c)
        if (n->node != NULL && !n->stopping)
            tiny_limits_apply(c->options.tiny_limits, n->node->env);
    /* The users' shares are kept as fractions of the old limits. A real change restarts the node. */
    CLUSTER_FOR_EACH_NODE (n, c)
        if (!is_tiny && cluster_node_is_up(n))
            creators_close(&n->node->service.sessions);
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

bool tiny_limits_has(const struct sim_cluster *c, enum limit_id id)
{
    return c != NULL && c->options.tiny_limits != NULL && c->options.tiny_limits->values[id] != 0;
}

bool tiny_limits_has_full_metadata(const struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        for (unsigned id = 0; id < LIMIT_IDS && cluster_node_is_up(n); id++)
            if (is_replicated(id) && tiny_limits_has(c, id) && *limit_hits(n->node->env, id) > 0)
                return true;
    return false;
}

void tiny_limits_append_reached(const struct counters *counters, char *text, size_t size)
{
    const char *separator = "; limits reached:";
    for (const struct counter *c = counters->all; c < counters->all + counters->count; c++) {
        if (strncmp(c->name, "limit ", strlen("limit ")) != 0)
            continue;
        size_t used = strlen(text);
        snprintf(text + used, size - used, "%s%s", separator, strchr(c->name, ' '));
        separator = "";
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
