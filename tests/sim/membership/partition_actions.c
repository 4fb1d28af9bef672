/* The operator's actions on partitions: moves, replication factors and the balancer. */
#include "node/cluster/balancer/balancer.h"
#include "node/cluster/moves/reassign.h"
#include "proto/util/memory.h"
#include "tests/sim/membership/operator_internal.h"
#include <stdlib.h>
#include <string.h>

enum { BATCH_MAX = 4, FACTOR_MAX = 5 };

/* One request that changes some partitions. */
struct batch {
    struct cluster_op op;
    struct cluster_operator *owner;
    const char *counter;
    bool (*selects)(const struct partition_meta *p);
    unsigned wanted, seen, count;
    const struct partition_meta *partitions[BATCH_MAX]; /* Valid only until the request is sent. */
    struct partition_change changes[BATCH_MAX];
    struct node_set targets[BATCH_MAX];
};

static bool is_any(const struct partition_meta *p)
{
    (void)p;
    return true;
}

static bool is_moving(const struct partition_meta *p)
{
    return p->move != NULL;
}

static bool is_pinned(const struct partition_meta *p)
{
    return p->is_pinned;
}

/* Only a forced recovery repairs a moving partition whose few voters include a wiped disk; see
 * has_small_move. */
static bool must_stay(const struct cluster_operator *o, const struct partition_meta *p)
{
    const struct sim_node *n = o->nemesis->faulty_disk;
    return n != NULL && n->wipe_count > 0 && partition_voters(p).count < 3;
}

/* Chooses uniformly among the selected partitions (reservoir sampling). */
static void sample_topic(void *data, const struct topic_meta *topic)
{
    struct batch *b = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        if (!b->selects(&topic->partitions[i]) ||
            (b->selects == is_any && must_stay(b->owner, &topic->partitions[i])))
            continue;
        b->seen++;
        uint64_t at = b->count < b->wanted ? b->count++ : operator_draw(b->owner, b->seen);
        if (at >= b->wanted)
            continue;
        b->partitions[at] = &topic->partitions[i];
        b->changes[at].partition = i;
        memcpy(b->changes[at].topic_id, topic->id, TOPIC_ID_SIZE);
    }
}

static struct batch *choose_partitions(struct cluster_operator *o, const struct metadata *m, unsigned wanted,
                                       bool (*selects)(const struct partition_meta *p))
{
    struct batch *b = memory_alloc(sizeof(*b));
    *b = (struct batch){.owner = o, .selects = selects, .wanted = wanted};
    metadata_each_stored_topic(m, sample_topic, b);
    return b;
}

static void on_batch_done(struct cluster_op *op)
{
    struct batch *b = container_of(op, struct batch, op);
    for (unsigned i = 0; i < b->count && op->status == 0; i++)
        counters_add(b->owner->cluster->counters, b->counter, b->changes[i].status == 0);
    free(b);
}

static void send_batch(struct batch *b, enum partition_action action, const char *counter)
{
    struct cluster *contact = operator_contact(b->owner);
    if (contact == NULL || b->count == 0) {
        free(b);
        return;
    }
    b->counter = counter;
    for (unsigned i = 0; i < b->count; i++) {
        b->changes[i].action = action;
        b->changes[i].target = (struct replica_list){.ids = b->targets[i].ids, .count = b->targets[i].count};
    }
    const struct partition_changes changes = {.items = b->changes, .count = b->count};
    b->op.timeout_ms = OPERATOR_TIMEOUT_MS;
    cluster_move_partitions(contact, &b->op, &changes, on_batch_done);
}

/* Returns a replication factor that the plan allows. It may exceed a number of nodes that is too small. */
static unsigned draw_factor(struct cluster_operator *o, uint32_t nodes)
{
    unsigned count = (unsigned)__builtin_popcount(nodes), min = o->plan.has_small_groups ? 1 : 3;
    unsigned max = count < FACTOR_MAX ? count : FACTOR_MAX;
    return min + (max > min ? (unsigned)operator_draw(o, max - min + 1) : 0);
}

/* A temporary topic may have fewer replicas than the plan allows for others, and then keeps their number. */
static bool draw_target(struct cluster_operator *o, const struct partition_meta *p, uint32_t nodes,
                        struct node_set *target)
{
    unsigned factor = operator_draw(o, 4) == 0 ? draw_factor(o, nodes) : partition_target(p).count;
    while (target->count < factor && nodes != 0) {
        struct sim_node *n = cluster_draw_node(o->cluster, nodes);
        nodes &= ~cluster_node_bit(n);
        node_set_add(target, cluster_draw_core(n)->id);
    }
    return target->count == factor;
}

static void move(struct cluster_operator *o, bool (*selects)(const struct partition_meta *p),
                 const char *counter)
{
    const struct metadata *m = cluster_newest_metadata(o->cluster);
    struct batch *b = choose_partitions(o, m, 1 + (unsigned)operator_draw(o, BATCH_MAX), selects);
    for (unsigned i = 0; i < b->count; i++)
        if (!draw_target(o, b->partitions[i], operator_nodes_in_state(o, m, NODE_ACTIVE), &b->targets[i]))
            b->count = i;
    send_batch(b, operator_draw(o, 2) == 0 ? PARTITION_MOVE : PARTITION_MOVE_UNPINNED, counter);
}

void operator_move_partitions(struct cluster_operator *o)
{
    move(o, is_any, "moves_requested");
}

void operator_redirect_move(struct cluster_operator *o)
{
    move(o, is_moving, "moves_redirected");
}

void operator_cancel_move(struct cluster_operator *o)
{
    send_batch(choose_partitions(o, cluster_newest_metadata(o->cluster), BATCH_MAX, is_moving),
               PARTITION_CANCEL, "moves_canceled");
}

bool operator_return_replica(struct cluster_operator *o, uint64_t raft_group_id, uint32_t node_id)
{
    const struct metadata *m = cluster_newest_metadata(o->cluster);
    const struct partition_meta *p;
    const struct topic_meta *topic = m != NULL ? metadata_topic_by_group(m, raft_group_id, &p) : NULL;
    if (topic == NULL || partition_has_replica(p, node_id))
        return topic == NULL;
    struct batch *b = memory_alloc(sizeof(*b));
    *b = (struct batch){
        .owner = o, .count = 1, .changes[0].partition = p->index, .targets[0] = partition_target(p)};
    memcpy(b->changes[0].topic_id, topic->id, TOPIC_ID_SIZE);
    b->targets[0].ids[b->targets[0].count - 1] = node_id;
    send_batch(b, PARTITION_MOVE_UNPINNED, "moves_reversed");
    return true;
}

bool operator_unpin_partitions(struct cluster_operator *o, const struct metadata *m)
{
    struct batch *b = choose_partitions(o, m, BATCH_MAX, is_pinned);
    bool found = b->count > 0;
    send_batch(b, PARTITION_UNPIN, "partitions_unpinned");
    return found;
}

void operator_change_factor(struct cluster_operator *o)
{
    const struct metadata *m = cluster_newest_metadata(o->cluster);
    struct batch *b = choose_partitions(o, m, 1, is_any);
    struct cluster *contact = operator_contact(o);
    unsigned factor = draw_factor(o, operator_nodes_in_state(o, m, NODE_ACTIVE));
    if (contact != NULL && b->count > 0 && factor != partition_target(b->partitions[0]).count) {
        bool grows = factor > partition_target(b->partitions[0]).count;
        cluster_set_replication_factor(contact,
                                       operator_begin(o, grows ? "factors_raised" : "factors_lowered", 0),
                                       b->changes[0].topic_id, factor, operator_on_done);
    }
    free(b);
}

static void raise_to_factor(void *data, const struct topic_meta *topic)
{
    unsigned *largest = data;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        if (partition_target(&topic->partitions[i]).count > *largest)
            *largest = partition_target(&topic->partitions[i]).count;
}

unsigned operator_largest_factor(const struct metadata *m)
{
    unsigned largest = 0;
    metadata_each_stored_topic(m, raise_to_factor, &largest);
    return largest;
}

void operator_pause_balancer(struct cluster_operator *o, bool paused)
{
    struct cluster *contact = operator_contact(o);
    Flotilla__PauseBalancer body = FLOTILLA__PAUSE_BALANCER__INIT;
    body.paused = paused;
    if (contact != NULL) {
        cluster_submit(contact, operator_begin(o, paused ? "balancer_pauses" : "balancer_resumptions", 0),
                       METADATA_COMMAND(PAUSE_BALANCER, .pause_balancer = &body), operator_on_done);
    }
}

void operator_toggle_balancer(struct cluster_operator *o)
{
    operator_pause_balancer(o, !metadata_cluster(cluster_newest_metadata(o->cluster))->balancer_paused);
}
