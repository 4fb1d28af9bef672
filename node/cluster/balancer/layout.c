/* Keeps the planner's working state, and decides whether a replica fits on a host. */
#include "node/cluster/balancer/layout.h"
#include "node/base/assert.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* A disk may be full of other data, such as that of a workstation with a local cluster. Its usage is ignored
 * while the host's replicas take at most the free space divided by this. */
enum { NEGLIGIBLE_FREE_PART = 4 };

/* ---- queries ---- */

struct layout_core *layout_find(const struct layout *l, uint32_t id)
{
    unsigned low = 0;
    unsigned high = l->core_count;
    while (high - low > 1) {
        unsigned middle = (low + high) / 2;
        if (l->cores[middle].input->id <= id)
            low = middle;
        else
            high = middle;
    }
    ASSERT(l->cores[low].input->id == id);
    return &l->cores[low];
}

static bool can_receive(const struct balance_node *node)
{
    return !node->is_retired && node->state == NODE_ACTIVE && node->is_up;
}

bool layout_can_receive(const struct layout_host *h)
{
    return can_receive(&h->state);
}

bool layout_is_peer(const struct layout_host *h)
{
    return layout_can_receive(h) && !h->state.is_draining && !h->state.disk_is_slow;
}

bool layout_must_vacate(const struct balance_node *node)
{
    return node->is_retired || node->is_lost || node->state == NODE_LEAVING;
}

bool layout_needs_replacement(const struct layout_partition *p)
{
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->cores[i]->input))
            return true;
    return false;
}

bool layout_is_movable(const struct layout_partition *p)
{
    return !p->input->is_pinned && p->input->move == NULL && !layout_needs_replacement(p);
}

int layout_position(const struct layout_partition *p, const struct layout_host *h)
{
    for (unsigned i = 0; i < p->count; i++)
        if (p->replicas[i] == h)
            return (int)i;
    return -1;
}

static bool is_holder(const struct layout_partition *p, const struct layout_core *core)
{
    const struct partition_move *move = p->input->move;
    uint32_t id = core->input->id;
    return node_set_has(&p->input->target, id) ||
           (move != NULL && (node_set_has(&move->voters, id) || node_set_has(&move->learners, id)));
}

bool layout_is_holder(const struct layout_partition *p, const struct layout_host *h)
{
    for (const struct layout_core *core = h->cores; core != NULL; core = core->next)
        if (is_holder(p, core))
            return true;
    return false;
}

unsigned layout_rack_mates(const struct layout_partition *p, unsigned position, const struct layout_host *h)
{
    unsigned mates = 0;
    for (unsigned i = 0; i < p->count; i++)
        mates +=
            i != position && !p->replicas[i]->state.is_retired && p->replicas[i]->state.rack == h->state.rack;
    return mates;
}

/* Works like layout_disk_exceeds for the case that the host's replicas take `bytes`. */
static bool exceeds(const struct layout_host *h, uint64_t bytes, unsigned percent, unsigned free_part)
{
    uint64_t size = h->state.disk_bytes;
    uint64_t used = h->state.disk_used_bytes + bytes;
    used = used > h->stored_bytes ? used - h->stored_bytes : 0;
    uint64_t free_bytes = size > used ? size - used : 0;
    return size > 0 && used > size / 100 * percent && bytes > free_bytes / free_part;
}

bool layout_disk_exceeds(const struct layout_host *h, unsigned percent, unsigned free_part)
{
    return exceeds(h, h->load.bytes, percent, free_part);
}

bool layout_fits_core(const struct layout_partition *p, const struct layout_core *core, enum disk_limit limit)
{
    const struct layout_host *h = core->host;
    if (!can_receive(core->input) || h->state.disk_is_full)
        return false;
    bool is_new = !is_holder(p, core);
    if (is_new && core->input->capacity != 0 && core->peak_replicas >= core->input->capacity)
        return false;
    return !exceeds(h, h->peak_bytes + (is_new ? p->input->bytes : 0), limit, NEGLIGIBLE_FREE_PART);
}

struct layout_core *layout_choose_core(const struct layout_partition *p, const struct layout_host *h,
                                       enum disk_limit limit)
{
    struct layout_core *best = NULL;
    for (struct layout_core *core = h->cores; core != NULL; core = core->next) {
        if (!layout_fits_core(p, core, limit))
            continue;
        if (is_holder(p, core))
            return core;
        if (best == NULL || core->topic_replicas < best->topic_replicas ||
            (core->topic_replicas == best->topic_replicas && core->load.replicas < best->load.replicas))
            best = core;
    }
    return best;
}

bool layout_fits(const struct layout_partition *p, const struct layout_host *h, enum disk_limit limit)
{
    for (const struct layout_core *core = h->cores; core != NULL; core = core->next)
        if (layout_fits_core(p, core, limit))
            return layout_position(p, h) < 0;
    return false;
}

bool layout_may_move(const struct layout_partition *p, unsigned position, const struct layout_host *h)
{
    return layout_rack_mates(p, position, h) <= layout_rack_mates(p, position, p->replicas[position]) &&
           layout_fits(p, h, DISK_LIMIT_BALANCE);
}

/* ---- changes ---- */

/* Adds the replica to the totals of its core and its host, or subtracts it if `sign` is -1. */
static void count_replica(const struct layout_partition *p, unsigned position, int sign)
{
    struct layout_core *core = p->cores[position];
    struct balance_load *loads[] = {&core->load, &core->host->load};
    for (unsigned i = 0; i < 2; i++) {
        loads[i]->replicas += (uint32_t)sign;
        loads[i]->leaders += position == 0 ? (uint32_t)sign : 0;
        loads[i]->bytes += (uint64_t)sign * p->input->bytes;
    }
    core->topic_replicas += (uint32_t)sign;
    core->host->topic_replicas += (uint32_t)sign;
    if (p->shares != NULL) {
        p->shares[core->host->index].replicas.count += (uint32_t)sign;
        p->shares[core->host->index].leaders.count += position == 0 ? (uint32_t)sign : 0;
    }
}

static void add_replica(struct layout_partition *p, unsigned position, struct layout_core *core)
{
    p->cores[position] = core;
    p->replicas[position] = core->host;
    count_replica(p, position, 1);
}

static void add_to_peak(const struct layout_partition *p, struct layout_core *core)
{
    core->peak_replicas++;
    core->host->peak_bytes += p->input->bytes;
}

static void note_change(struct layout_partition *p, enum move_reason reason)
{
    if (!p->is_changed)
        p->reason = reason;
    p->is_changed = true;
}

void layout_put_core(struct layout_partition *p, unsigned position, struct layout_core *core,
                     enum move_reason reason)
{
    if (position < p->count)
        count_replica(p, position, -1);
    else
        p->count++;
    add_replica(p, position, core);
    if (!is_holder(p, core))
        add_to_peak(p, core);
    note_change(p, reason);
}

void layout_put(struct layout_partition *p, unsigned position, struct layout_host *h, enum move_reason reason)
{
    struct layout_core *core = layout_choose_core(p, h, DISK_LIMIT_BALANCE);
    layout_put_core(p, position, core != NULL ? core : layout_choose_core(p, h, DISK_LIMIT_REPAIR), reason);
}

void layout_set(const struct layout *l, struct layout_partition *p, const struct node_set *target,
                enum move_reason reason)
{
    while (p->count > 0)
        count_replica(p, --p->count, -1);
    for (unsigned i = 0; i < target->count; i++)
        layout_put_core(p, i, layout_find(l, target->ids[i]), reason);
}

void layout_prefer(struct layout_partition *p, unsigned position)
{
    struct layout_core *previous = p->cores[0];
    count_replica(p, 0, -1);
    count_replica(p, position, -1);
    add_replica(p, 0, p->cores[position]);
    add_replica(p, position, previous);
    note_change(p, MOVE_BALANCE);
}

/* ---- visiting ---- */

size_t layout_topic_end(const struct layout *l, size_t first)
{
    size_t end = first;
    while (end < l->partition_count && l->partitions[end].input->topic == l->partitions[first].input->topic)
        end++;
    return end;
}

/* Resets `topic_replicas` after a topic. The cost depends on the topic's size, and not on the cluster's. */
static void uncount_topic(struct layout *l, size_t first, size_t end)
{
    for (const struct layout_partition *p = l->partitions + first; p < l->partitions + end; p++)
        for (unsigned i = 0; i < p->count; i++)
            p->cores[i]->topic_replicas = p->replicas[i]->topic_replicas = 0;
}

/* Sets `topic_replicas` for the topic that begins at `first`, and returns the end of that topic. */
static size_t count_topic(struct layout *l, size_t first)
{
    size_t end = layout_topic_end(l, first);
    for (const struct layout_partition *p = l->partitions + first; p < l->partitions + end; p++) {
        for (unsigned i = 0; i < p->count; i++) {
            p->cores[i]->topic_replicas++;
            p->replicas[i]->topic_replicas++;
        }
    }
    return end;
}

size_t layout_each_partition(struct layout *l,
                             bool (*each)(struct layout *l, struct layout_partition *p, const void *data),
                             const void *data)
{
    size_t count = 0;
    for (unsigned i = 0; i < l->core_count; i++)
        l->cores[i].topic_replicas = l->cores[i].host->topic_replicas = 0;
    for (size_t first = 0, end; first < l->partition_count; first = end) {
        end = count_topic(l, first);
        for (size_t i = first; i < end; i++)
            count += each(l, &l->partitions[i], data);
        uncount_topic(l, first, end);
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
        struct layout_core *core = layout_find(l, departing.ids[i]);
        add_to_peak(p, core);
        core->host->stored_bytes += p->input->bytes;
    }
}

static void init_partition(const struct layout *l, struct layout_partition *p,
                           const struct balance_partition *input)
{
    const struct partition_move *move = input->move;
    *p = (struct layout_partition){.input = input, .count = input->target.count};
    for (unsigned i = 0; i < p->count; i++) {
        add_replica(p, i, layout_find(l, input->target.ids[i]));
        add_to_peak(p, p->cores[i]);
        if (move == NULL || node_set_has(&move->voters, input->target.ids[i]))
            p->replicas[i]->stored_bytes += input->bytes;
    }
    if (move != NULL) {
        add_departing(l, p, &move->voters);
        add_departing(l, p, &move->learners);
    }
}

/* The input is sorted by id, so core 0 comes first. */
static void init_core(struct layout *l, struct layout_core *core, const struct balance_node *input)
{
    struct layout_host *h = l->hosts;
    while (h < l->hosts + l->host_count && !nodes_share_host(h->state.id, input->id))
        h++;
    if (h == l->hosts + l->host_count)
        l->hosts[l->host_count++].state = *input;
    *core = (struct layout_core){.input = input, .host = h};
    struct layout_core **link = &h->cores;
    while (*link != NULL)
        link = &(*link)->next;
    *link = core;
    h->weight += core == h->cores || !layout_must_vacate(input);
    h->state.disk_is_full |= input->disk_is_full;
    h->state.disk_is_slow |= input->disk_is_slow;
}

void layout_init(struct layout *l, const struct balance_input *input)
{
    *l = (struct layout){
        .cores = memory_zalloc((input->node_count + 1) * sizeof *l->cores),
        .core_count = input->node_count,
        .hosts = memory_zalloc((input->node_count + 1) * sizeof *l->hosts),
        .partitions = memory_alloc((input->partition_count + 1) * sizeof *l->partitions),
        .partition_count = input->partition_count,
        .peers = memory_alloc((input->node_count + 1) * sizeof *l->peers),
    };
    for (unsigned i = 0; i < l->core_count; i++)
        init_core(l, &l->cores[i], &input->nodes[i]);
    for (unsigned i = 0; i < l->host_count; i++) {
        l->hosts[i].index = i;
        if (layout_is_peer(&l->hosts[i])) {
            l->peers[l->peer_count++] = &l->hosts[i];
            l->peer_weight += l->hosts[i].weight;
        }
    }
    for (size_t i = 0; i < l->partition_count; i++)
        init_partition(l, &l->partitions[i], &input->partitions[i]);
}

void layout_close(struct layout *l)
{
    free(l->cores);
    free(l->hosts);
    free(l->partitions);
    free(l->peers);
    free(l->shares);
}
