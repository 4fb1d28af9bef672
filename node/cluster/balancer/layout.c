/* Keeps the planner's working state, and decides whether a replica fits on a node. */
#include "node/cluster/balancer/layout.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* A disk may be full of other data, such as that of a workstation with a local cluster. Its usage is ignored
 * while the node's replicas take at most the free space divided by this. */
enum { NEGLIGIBLE_FREE_PART = 4 };

/* ---- queries ---- */

struct layout_node *layout_find(const struct layout *l, uint32_t id)
{
    unsigned low = 0;
    unsigned high = l->node_count;
    while (high - low > 1) {
        unsigned middle = (low + high) / 2;
        if (l->nodes[middle].input->id <= id)
            low = middle;
        else
            high = middle;
    }
    ASSERT(l->nodes[low].input->id == id);
    return &l->nodes[low];
}

bool layout_can_receive(const struct layout_node *n)
{
    return !n->input->is_retired && n->input->state == NODE_ACTIVE && n->input->is_up;
}

bool layout_is_peer(const struct layout_node *n)
{
    return layout_can_receive(n) && !n->input->is_draining && !n->input->disk_is_slow;
}

bool layout_must_vacate(const struct layout_node *n)
{
    return n->input->is_retired || n->input->is_lost || n->input->state == NODE_LEAVING;
}

bool layout_is_movable(const struct layout_partition *p)
{
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->replicas[i]))
            return false;
    return !p->input->is_pinned && p->input->move == NULL;
}

int layout_position(const struct layout_partition *p, const struct layout_node *n)
{
    for (unsigned i = 0; i < p->count; i++)
        if (p->replicas[i] == n)
            return (int)i;
    return -1;
}

bool layout_is_holder(const struct layout_partition *p, const struct layout_node *n)
{
    const struct partition_move *move = p->input->move;
    uint32_t id = n->input->id;
    return node_set_has(&p->input->target, id) ||
           (move != NULL && (node_set_has(&move->voters, id) || node_set_has(&move->learners, id)));
}

unsigned layout_rack_mates(const struct layout_partition *p, unsigned position, const struct layout_node *n)
{
    unsigned mates = 0;
    for (unsigned i = 0; i < p->count; i++)
        mates += i != position && !p->replicas[i]->input->is_retired &&
                 p->replicas[i]->input->rack == n->input->rack;
    return mates;
}

/* Works like layout_disk_exceeds for the case that the node's replicas take `bytes`. */
static bool exceeds(const struct layout_node *n, uint64_t bytes, unsigned percent, unsigned free_part)
{
    uint64_t size = n->input->disk_bytes;
    uint64_t used = n->input->disk_used_bytes + bytes;
    used = used > n->stored_bytes ? used - n->stored_bytes : 0;
    uint64_t free_bytes = size > used ? size - used : 0;
    return size > 0 && used > size / 100 * percent && bytes > free_bytes / free_part;
}

bool layout_disk_exceeds(const struct layout_node *n, unsigned percent, unsigned free_part)
{
    return exceeds(n, n->load.bytes, percent, free_part);
}

bool layout_fits(const struct layout_partition *p, const struct layout_node *n, enum disk_limit limit)
{
    if (layout_position(p, n) >= 0 || n->input->disk_is_full)
        return false;
    bool is_holder = layout_is_holder(p, n);
    if (!is_holder && n->input->capacity != 0 && n->peak_replicas >= n->input->capacity)
        return false;
    return !exceeds(n, n->peak_bytes + (is_holder ? 0 : p->input->bytes), limit, NEGLIGIBLE_FREE_PART);
}

bool layout_may_move(const struct layout_partition *p, unsigned position, const struct layout_node *n)
{
    return layout_rack_mates(p, position, n) <= layout_rack_mates(p, position, p->replicas[position]) &&
           layout_fits(p, n, DISK_LIMIT_BALANCE);
}

/* ---- changes ---- */

static void add_load(const struct layout_partition *p, unsigned position)
{
    struct layout_node *n = p->replicas[position];
    n->load.replicas++;
    n->load.leaders += position == 0;
    n->load.bytes += p->input->bytes;
    n->topic_replicas++;
}

static void remove_load(const struct layout_partition *p, unsigned position)
{
    struct layout_node *n = p->replicas[position];
    n->load.replicas--;
    n->load.leaders -= position == 0;
    n->load.bytes -= p->input->bytes;
    n->topic_replicas--;
}

static void add_to_peak(const struct layout_partition *p, struct layout_node *n)
{
    n->peak_replicas++;
    n->peak_bytes += p->input->bytes;
}

static void note_change(struct layout_partition *p, enum move_reason reason)
{
    if (!p->is_changed)
        p->reason = reason;
    p->is_changed = true;
}

void layout_put(struct layout_partition *p, unsigned position, struct layout_node *n, enum move_reason reason)
{
    if (position < p->count)
        remove_load(p, position);
    else
        p->count++;
    p->replicas[position] = n;
    add_load(p, position);
    if (!layout_is_holder(p, n))
        add_to_peak(p, n);
    note_change(p, reason);
}

void layout_set(const struct layout *l, struct layout_partition *p, const struct node_set *target,
                enum move_reason reason)
{
    while (p->count > 0)
        remove_load(p, --p->count);
    for (unsigned i = 0; i < target->count; i++)
        layout_put(p, i, layout_find(l, target->ids[i]), reason);
}

void layout_prefer(struct layout_partition *p, unsigned position)
{
    struct layout_node *previous = p->replicas[0];
    p->replicas[0] = p->replicas[position];
    p->replicas[position] = previous;
    previous->load.leaders--;
    p->replicas[0]->load.leaders++;
    note_change(p, MOVE_BALANCE);
}

/* ---- visiting ---- */

/* Sets `topic_replicas` for the topic that begins at `first`, and returns the end of that topic. */
static size_t count_topic(struct layout *l, size_t first)
{
    size_t end = first;
    for (unsigned i = 0; i < l->node_count; i++)
        l->nodes[i].topic_replicas = 0;
    for (; end < l->partition_count && l->partitions[end].input->topic == l->partitions[first].input->topic;
         end++)
        for (unsigned i = 0; i < l->partitions[end].count; i++)
            l->partitions[end].replicas[i]->topic_replicas++;
    return end;
}

size_t layout_each_partition(struct layout *l,
                             bool (*each)(struct layout *l, struct layout_partition *p, const void *data),
                             const void *data)
{
    size_t count = 0;
    size_t topic_end = 0;
    for (size_t i = 0; i < l->partition_count; i++) {
        if (i == topic_end)
            topic_end = count_topic(l, i);
        count += each(l, &l->partitions[i], data);
    }
    return count;
}

/* ---- construction ---- */

/* Counts the members that the target omits. They take space until the move ends. */
static void add_departing(const struct layout *l, const struct layout_partition *p,
                          const struct node_set *members)
{
    struct node_set departing = node_set_minus(members, &p->input->target);
    for (unsigned i = 0; i < departing.count; i++) {
        struct layout_node *n = layout_find(l, departing.ids[i]);
        add_to_peak(p, n);
        n->stored_bytes += p->input->bytes;
    }
}

static void init_partition(const struct layout *l, struct layout_partition *p,
                           const struct balance_partition *input)
{
    const struct partition_move *move = input->move;
    *p = (struct layout_partition){.input = input, .count = input->target.count};
    for (unsigned i = 0; i < p->count; i++) {
        p->replicas[i] = layout_find(l, input->target.ids[i]);
        add_load(p, i);
        add_to_peak(p, p->replicas[i]);
        if (move == NULL || node_set_has(&move->voters, input->target.ids[i]))
            p->replicas[i]->stored_bytes += input->bytes;
    }
    if (move != NULL) {
        add_departing(l, p, &move->voters);
        add_departing(l, p, &move->learners);
    }
}

void layout_init(struct layout *l, const struct balance_input *input)
{
    *l = (struct layout){
        .nodes = memory_zalloc((input->node_count + 1) * sizeof *l->nodes),
        .node_count = input->node_count,
        .partitions = memory_alloc((input->partition_count + 1) * sizeof *l->partitions),
        .partition_count = input->partition_count,
        .peers = memory_alloc((input->node_count + 1) * sizeof *l->peers),
    };
    for (unsigned i = 0; i < l->node_count; i++) {
        l->nodes[i].input = &input->nodes[i];
        if (layout_is_peer(&l->nodes[i]))
            l->peers[l->peer_count++] = &l->nodes[i];
    }
    for (size_t i = 0; i < l->partition_count; i++)
        init_partition(l, &l->partitions[i], &input->partitions[i]);
}

void layout_close(struct layout *l)
{
    free(l->nodes);
    free(l->partitions);
    free(l->peers);
}
