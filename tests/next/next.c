/* Uses the command and the frame of the next feature level; see next.h. */
#include "tests/next/next.h"
#include "node/app/module.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

static const uint64_t interval_ns = 500 * NS_PER_MS;

struct next {
    struct node *node;
    struct env_timer timer;
    struct cluster_op op;
    bool is_marking, has_marked;
    uint64_t greetings_sent, greetings_received;
    struct metric marks, first_mark, greetings;
};

/* ---- the metadata command ---- */

int command_add_mark(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    if (m->cluster->marks++ == 0)
        m->cluster->first_mark = command->add_mark;
    return 0;
}

static void on_marked(struct cluster_op *op)
{
    struct next *x = container_of(op, struct next, op);
    x->is_marking = false;
    x->has_marked = op->status == 0;
}

static void submit_mark(struct next *x)
{
    uint16_t number;
    env_random_bytes(x->node->env, &number, sizeof number);
    x->is_marking = true;
    x->op = (struct cluster_op){0};
    cluster_submit(x->node->cluster, &x->op, METADATA_COMMAND(ADD_MARK, .add_mark = number + 1u), on_marked);
}

/* ---- the peer frame ---- */

static void greet_peers(struct next *x)
{
    const struct node *n = x->node;
    const struct rpc_message greeting = {.type = FRAME_PEER_GREETING};
    for (unsigned i = 0; i < cluster_peer_count(n->cluster); i++)
        x->greetings_sent += rpc_send(n->rpc, cluster_peer_at(n->cluster, i).id, &greeting) == 0;
}

static void on_greeting(void *data, uint32_t from, const struct frame *frame)
{
    struct next *x = data;
    (void)from, (void)frame;
    x->greetings_received++;
}

/* ---- the module ---- */

struct next_usage next_usage_of(const struct node *n)
{
    const Flotilla__ClusterRecord *record = metadata_cluster(cluster_metadata(n->cluster));
    return (struct next_usage){record->marks, record->first_mark, n->next->greetings_sent,
                               n->next->greetings_received, n->next->has_marked};
}

static double read_marks(void *node)
{
    return (double)next_usage_of(node).marks;
}

static double read_first_mark(void *node)
{
    return next_usage_of(node).first_mark;
}

static void on_timer(struct env_timer *timer)
{
    struct next *x = container_of(timer, struct next, timer);
    env_timer_start(x->node->env, timer, interval_ns, on_timer);
    greet_peers(x);
    if (!x->has_marked && !x->is_marking && cluster_metadata_loaded(x->node->cluster))
        submit_mark(x);
}

static int start_next(struct module_start *s)
{
    struct node *n = s->node;
    struct next *x = n->next = memory_zalloc(sizeof *x);
    x->node = n;
    rpc_set_message_handler(n->rpc, FRAME_PEER_GREETING, on_greeting, x);
    metrics_add_gauge(&n->metrics, &x->marks, "flotilla_next_marks", "Marks in the metadata", NULL,
                      read_marks, n);
    metrics_add_gauge(&n->metrics, &x->first_mark, "flotilla_next_first_mark", "The number of the first mark",
                      NULL, read_first_mark, n);
    metrics_add_counter(&n->metrics, &x->greetings, "flotilla_next_greetings_total", "Greetings received",
                        NULL, &x->greetings_received);
    if (env_max_feature_level(n->env) == FEATURE_LEVEL_MAX)
        env_timer_start(n->env, &x->timer, interval_ns, on_timer);
    return 0;
}

static void stop_next(struct node *n)
{
    env_timer_stop(n->env, &n->next->timer);
    rpc_set_message_handler(n->rpc, FRAME_PEER_GREETING, NULL, NULL);
    metrics_remove(&n->next->marks);
    metrics_remove(&n->next->first_mark);
    metrics_remove(&n->next->greetings);
}

/* The cluster has completed the operation by now. */
static void free_next(struct node *n)
{
    free(n->next);
}

static const struct module module = {.start = start_next, .stop = stop_next, .free = free_next};
const struct module_table next_modules = {&module, 1};
