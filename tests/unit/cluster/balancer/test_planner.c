/* Tests the balancer's planner against a model of a cluster. The model applies each plan in a random order
 * and only in part, and checks the rules after every move. */
#include "node/cluster/balancer/planner.h"
#include "node/cluster/controller/placement.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "tests/runner/c_test.h"

#define MIB (1ULL << 20)
#define GIB (1ULL << 30)

enum { NODES_MAX = 128, ROUNDS_MAX = 60, SEEDS = 300 };

struct model {
    struct balance_input in;
    uint64_t foreign_bytes[NODES_MAX]; /* Other data on each disk. */
    uint64_t random;
    uint32_t topics;
    size_t moved; /* Replicas that were copied so far. */
};

static uint64_t draw(struct model *m, uint64_t limit)
{
    m->random = m->random * 6364136223846793005ULL + 1442695040888963407ULL;
    return (m->random >> 20) % limit;
}

static struct balance_node *node(const struct model *m, uint32_t id)
{
    return &m->in.nodes[id - 1];
}

/* `racks` is 0 for nodes without a rack. */
static void add_nodes(struct model *m, unsigned count, unsigned racks)
{
    for (unsigned i = 0; i < count; i++) {
        uint32_t id = ++m->in.node_count;
        *node(m, id) = (struct balance_node){
            .id = id, .is_up = true, .rack = racks > 0 ? 1000 + id % racks : id, .disk_bytes = 10000 * GIB};
    }
}

static struct model create(unsigned nodes, unsigned racks)
{
    struct model m = {.in.nodes = memory_zalloc(NODES_MAX * sizeof *m.in.nodes)};
    add_nodes(&m, nodes, racks);
    return m;
}

static struct balance_load load(const struct model *m, uint32_t id)
{
    struct balance_load sum = {0};
    for (size_t i = 0; i < m->in.partition_count; i++) {
        const struct balance_partition *p = &m->in.partitions[i];
        sum.replicas += node_set_has(&p->target, id);
        sum.bytes += node_set_has(&p->target, id) ? p->bytes : 0;
        sum.leaders += p->target.ids[0] == id;
    }
    return sum;
}

/* Places a topic as the controller does. */
static struct balance_partition *add_topic(struct model *m, uint32_t count, unsigned replicas, uint64_t bytes)
{
    struct placement_node nodes[NODES_MAX];
    char racks[NODES_MAX][12];
    struct partition_meta *placed = memory_zalloc(count * sizeof *placed);
    for (uint32_t id = 1; id <= m->in.node_count; id++) {
        struct balance_load own = load(m, id);
        (void)snprintf(racks[id - 1], sizeof racks[0], "%u", node(m, id)->rack);
        nodes[id - 1] = (struct placement_node){
            .id = id, .rack = racks[id - 1], .replicas = own.replicas, .leaders = own.leaders};
    }
    assert_int_equal(placement_assign(nodes, m->in.node_count, replicas, placed, count), 0);
    m->in.partitions =
        memory_realloc(m->in.partitions, (m->in.partition_count + count) * sizeof *m->in.partitions);
    m->topics++;
    for (uint32_t i = 0; i < count; i++, m->in.partition_count++)
        m->in.partitions[m->in.partition_count] =
            (struct balance_partition){.raft_group_id = m->in.partition_count + 1,
                                       .topic = m->topics,
                                       .bytes = bytes,
                                       .target = partition_target(&placed[i])};
    free(placed);
    return &m->in.partitions[m->in.partition_count - count];
}

static void retire(struct model *m, uint32_t id)
{
    *node(m, id) = (struct balance_node){.id = id, .is_retired = true};
}

static void lose(struct model *m, uint32_t id)
{
    node(m, id)->is_up = false;
    node(m, id)->is_lost = true;
}

static bool must_vacate(const struct balance_node *n)
{
    return n->is_retired || n->is_lost || n->state == NODE_LEAVING;
}

static unsigned count_racks(const struct model *m, const struct node_set *set)
{
    struct node_set racks = {0};
    for (unsigned i = 0; i < set->count; i++)
        node_set_add(&racks, node(m, set->ids[i])->rack);
    return racks.count;
}

static void check_receiver(const struct model *m, const struct balance_move *move, uint32_t id)
{
    const struct balance_node *n = node(m, id);
    struct balance_load own = load(m, id);
    uint64_t used = m->foreign_bytes[id - 1] + own.bytes;
    bool is_repair = move->reason <= MOVE_NODE_LOST;
    assert_true(n->is_up && !n->is_retired && n->state == NODE_ACTIVE && !n->disk_is_full);
    assert_true(is_repair || !n->is_draining);
    assert_true(n->capacity == 0 || own.replicas <= n->capacity);
    assert_true(used <= n->disk_bytes / 100 * (is_repair ? 95 : 75) ||
                own.bytes <= (n->disk_bytes - used) / 4);
}

static void apply_move(struct model *m, const struct balance_move *move)
{
    struct balance_partition *p = &m->in.partitions[move->partition];
    struct node_set added = node_set_minus(&move->to, &move->from);
    struct node_set removed = node_set_minus(&move->from, &move->to);
    assert_int_equal(move->raft_group_id, p->raft_group_id);
    assert_memory_equal(&move->from, &p->target, sizeof p->target);
    assert_true(move->to.count == move->from.count ||
                (move->to.count > move->from.count && move->to.count <= p->wanted_replicas &&
                 (move->to.count != 2 || p->wanted_replicas == 2)));
    if (move->reason > MOVE_NODE_LOST) {
        assert_false(p->is_pinned || m->in.is_paused);
        assert_null(balance_obstacle(m->in.nodes, m->in.node_count));
        assert_true(count_racks(m, &move->to) >= count_racks(m, &move->from));
    }
    for (unsigned i = 0; i < removed.count && p->is_pinned; i++)
        assert_true(must_vacate(node(m, removed.ids[i])));
    p->target = move->to;
    m->moved += added.count;
    for (unsigned i = 0; i < added.count; i++)
        check_receiver(m, move, added.ids[i]);
}

static struct balance_plan make_plan(struct model *m)
{
    struct balance_plan plan;
    for (uint32_t id = 1; id <= m->in.node_count; id++)
        node(m, id)->disk_used_bytes = m->foreign_bytes[id - 1] + load(m, id).bytes;
    balance_plan_make(&m->in, &plan);
    return plan;
}

/* Applies about `percent` of the next plan, and returns the number of moves in it. */
static size_t run_plan(struct model *m, unsigned percent)
{
    struct balance_plan plan = make_plan(m);
    size_t count = plan.move_count;
    for (size_t left = count; left > 0; left--) {
        size_t at = draw(m, left);
        if (draw(m, 100) < percent)
            apply_move(m, &plan.moves[at]);
        plan.moves[at] = plan.moves[left - 1];
    }
    balance_plan_free(&plan);
    return count;
}

static void converge(struct model *m)
{
    for (unsigned round = 0; run_plan(m, 100) > 0; round++)
        assert_in_range(round, 0, ROUNDS_MAX);
}

static void assert_even(const struct model *m)
{
    for (uint32_t a = 1; a <= m->in.node_count; a++) {
        for (uint32_t b = 1; b <= m->in.node_count; b++) {
            if (must_vacate(node(m, a)) || must_vacate(node(m, b)))
                continue;
            assert_in_range(load(m, a).replicas, 0, load(m, b).replicas + 1);
            assert_in_range(load(m, a).leaders, 0, load(m, b).leaders + 1);
        }
    }
}

static void assert_target(const struct balance_partition *p, const char *expected)
{
    char text[NODE_SET_TEXT_SIZE];
    assert_string_equal(node_set_format(&p->target, text), expected);
}

/* ---- optional balancing ---- */

TEST(test_plan_for_freshly_placed_topics_copies_nothing)
{
    for (unsigned nodes = 1; nodes <= 7; nodes++) {
        for (unsigned racks = 0; racks <= 3; racks++) {
            struct model m = create(nodes, racks);
            unsigned replicas = nodes < 3 ? nodes : 3;
            add_topic(&m, 16, replicas, 0);
            for (uint32_t count = 1; count <= 12; count++) {
                add_topic(&m, count, replicas, 0);
                size_t changes = run_plan(&m, 100);
                if (m.moved > 0 || (changes > 0 && nodes <= 3))
                    fail_msg("%u nodes, %u racks, topic %u: %zu changes", nodes, racks, count, changes);
            }
            balance_input_free(&m.in);
        }
    }
}

TEST(test_plan_after_growth_copies_only_the_new_nodes_share_of_each_topic)
{
    struct model m = create(3, 0);
    for (int i = 0; i < 4; i++)
        add_topic(&m, 20, 3, GIB);
    add_nodes(&m, 2, 0);
    assert_true(run_plan(&m, 100) > 0);
    assert_int_equal(run_plan(&m, 100), 0);
    assert_even(&m);
    assert_int_equal(m.moved, 2 * 48);
    for (size_t first = 0; first < 80; first += 20) {
        struct model topic = {.in = {.partitions = m.in.partitions + first, .partition_count = 20}};
        for (uint32_t id = 1; id <= 5; id++)
            assert_int_equal(load(&topic, id).replicas, 12);
    }
    balance_input_free(&m.in);
}

TEST(test_plan_while_paused_down_or_joining_is_empty)
{
    struct model m = create(3, 0);
    add_topic(&m, 12, 3, 0);
    add_nodes(&m, 2, 0);
    bool *const conditions[] = {&m.in.is_paused, &m.in.lacks_sizes, &node(&m, 1)->is_up};
    for (size_t i = 0; i < 3; i++) {
        *conditions[i] = !*conditions[i];
        assert_int_equal(run_plan(&m, 0), 0);
        *conditions[i] = !*conditions[i];
    }
    node(&m, 5)->state = NODE_JOINING;
    assert_int_equal(run_plan(&m, 0), 0);
    node(&m, 5)->state = NODE_ACTIVE;
    assert_true(run_plan(&m, 0) > 0);
    balance_input_free(&m.in);
}

TEST(test_plan_with_a_new_rack_spreads_every_partition)
{
    struct model m = create(4, 2);
    add_topic(&m, 12, 3, MIB);
    add_nodes(&m, 1, 0);
    converge(&m);
    for (size_t i = 0; i < 12; i++)
        assert_int_equal(count_racks(&m, &m.in.partitions[i].target), 3);
    balance_input_free(&m.in);
}

TEST(test_plan_with_a_disk_over_85_percent_relieves_it_for_good)
{
    struct model m = create(4, 0);
    add_topic(&m, 40, 3, 3 * GIB);
    node(&m, 1)->disk_bytes = 100 * GIB;
    converge(&m);
    assert_in_range(load(&m, 1).bytes, 75 * GIB, 80 * GIB);
    balance_input_free(&m.in);
}

TEST(test_plan_with_a_shared_disk_full_of_other_data_still_balances)
{
    struct model m = create(3, 0);
    add_topic(&m, 12, 3, 100 * MIB);
    add_nodes(&m, 1, 0);
    for (uint32_t id = 1; id <= 4; id++) {
        node(&m, id)->disk_bytes = 500 * GIB;
        m.foreign_bytes[id - 1] = 480 * GIB;
    }
    converge(&m);
    assert_even(&m);
    assert_int_equal(m.moved, 9);
    balance_input_free(&m.in);
}

TEST(test_plan_with_uneven_bytes_exchanges_replicas)
{
    struct model m = create(4, 0);
    struct balance_partition *p = add_topic(&m, 80, 1, GIB);
    for (size_t i = 0; i < 80; i++)
        p[i].bytes = p[i].target.ids[0] == 1 ? 5 * GIB : GIB;
    converge(&m);
    assert_even(&m);
    for (uint32_t id = 1; id <= 4; id++)
        assert_in_range(load(&m, id).bytes, 36 * GIB, 44 * GIB);
    balance_input_free(&m.in);
}

TEST(test_plan_with_no_shared_partition_passes_leaders_along_a_chain)
{
    struct model m = create(3, 0);
    struct balance_partition *p = add_topic(&m, 3, 2, 0);
    p[0].target = (struct node_set){{1, 2}, 2};
    p[1].target = (struct node_set){{2, 3}, 2};
    p[2].target = (struct node_set){{1, 3}, 2};
    p[2].is_pinned = true;
    converge(&m);
    assert_target(&p[0], "2,1");
    assert_target(&p[1], "3,2");
    balance_input_free(&m.in);
}

/* ---- repairs ---- */

TEST(test_plan_for_a_retired_node_waits_for_its_successor)
{
    struct model m = create(5, 0);
    add_topic(&m, 10, 3, MIB);
    retire(&m, 2);
    add_nodes(&m, 1, 0);
    node(&m, 6)->replaces = 2;
    node(&m, 6)->state = NODE_JOINING;
    m.in.is_paused = true;
    assert_int_equal(run_plan(&m, 100), 0);
    node(&m, 6)->state = NODE_ACTIVE;
    node(&m, 6)->is_draining = true; /* It would otherwise be the last choice. */
    converge(&m);
    assert_int_equal(load(&m, 6).replicas, 6);
    balance_input_free(&m.in);
}

TEST(test_plan_for_a_lost_node_needs_a_free_node_and_a_majority)
{
    struct model m = create(3, 0);
    add_topic(&m, 6, 3, MIB);
    lose(&m, 3);
    struct balance_plan plan = make_plan(&m);
    assert_int_equal(plan.move_count, 0);
    assert_int_equal(plan.unrepairable, 6);
    balance_plan_free(&plan);
    add_nodes(&m, 1, 0);
    node(&m, 2)->is_up = false;
    assert_int_equal(run_plan(&m, 100), 0);
    node(&m, 2)->is_up = true;
    converge(&m);
    assert_int_equal(load(&m, 4).replicas, 6);
    balance_input_free(&m.in);
}

TEST(test_plan_for_a_capped_topic_grows_from_one_to_three)
{
    struct model m = create(1, 0);
    struct balance_partition *p = add_topic(&m, 6, 1, MIB);
    for (size_t i = 0; i < 6; i++)
        p[i].wanted_replicas = 3;
    p[0].is_pinned = true;
    add_nodes(&m, 1, 0);
    converge(&m);
    assert_int_equal(load(&m, 1).replicas + load(&m, 2).replicas, 6);
    add_nodes(&m, 1, 0);
    converge(&m);
    assert_int_equal(load(&m, 3).replicas, 6);
    assert_even(&m);
    balance_input_free(&m.in);
}

static void assert_redirected(struct node_set origin, struct node_set target, unsigned nodes, const char *to)
{
    char text[NODE_SET_TEXT_SIZE];
    struct model m = create(nodes, 0);
    struct balance_partition *p = add_topic(&m, 1, 1, MIB);
    struct partition_move move = {.target = target, .origin = origin, .voters = origin};
    p->target = target;
    p->move = memory_dup(&move, sizeof move);
    retire(&m, target.ids[target.count - 1]);
    struct balance_plan plan = make_plan(&m);
    assert_int_equal(plan.move_count, 1);
    assert_string_equal(node_set_format(&plan.moves[0].to, text), to);
    balance_plan_free(&plan);
    balance_input_free(&m.in);
}

TEST(test_plan_for_a_move_to_a_retired_node_redirects_or_cancels_it)
{
    assert_redirected((struct node_set){{1, 2, 5}, 3}, (struct node_set){{1, 2, 4}, 3}, 5, "1,2,5");
    assert_redirected((struct node_set){{1}, 1}, (struct node_set){{1, 2, 3}, 3}, 4, "1,2,4");
    assert_redirected((struct node_set){{1}, 1}, (struct node_set){{1, 2, 3}, 3}, 3, "1");
}

/* ---- random clusters ---- */

static struct model create_random(uint64_t seed, bool is_plain)
{
    struct model m = create(0, 0);
    m.random = seed;
    unsigned racks = is_plain ? 0 : (unsigned)draw(&m, 5);
    add_nodes(&m, 3 + (unsigned)draw(&m, 5), racks);
    for (uint64_t topics = 1 + draw(&m, 8); topics > 0; topics--) {
        uint32_t count = 1 + (uint32_t)draw(&m, 24);
        uint64_t bytes = MIB << draw(&m, 14);
        struct balance_partition *p = add_topic(&m, count, is_plain ? 3 : 1 + (unsigned)draw(&m, 3), 0);
        uint32_t wanted = !is_plain && draw(&m, 4) == 0 ? 3 : 0;
        for (uint32_t i = 0; i < count; i++) {
            p[i].bytes = bytes / 2 + draw(&m, bytes);
            p[i].is_pinned = !is_plain && draw(&m, 10) == 0;
            p[i].wanted_replicas = wanted;
        }
    }
    add_nodes(&m, 1 + (unsigned)draw(&m, 5), racks);
    return m;
}

static void disturb(struct model *m, uint32_t id)
{
    struct balance_node *n = node(m, id);
    struct balance_load own = load(m, id);
    uint64_t choice = draw(m, 24);
    if (choice < 6)
        n->disk_bytes = own.bytes + own.bytes / (1 + draw(m, 12)) + draw(m, 40 * GIB) + GIB;
    else if (choice < 9)
        n->capacity = own.replicas + 1 + (uint32_t)draw(m, 8);
    else if (choice == 9)
        retire(m, id);
    else if (choice == 10)
        lose(m, id);
    n->state = choice == 11 ? NODE_LEAVING : NODE_ACTIVE;
    n->is_draining = choice == 12;
    n->disk_is_full = choice == 13;
}

/* Sizes that vary by 2 % may cross a threshold and cause a late correction, but no partition keeps moving. */
static void assert_noise_causes_no_oscillation(struct model *m)
{
    size_t count = m->in.partition_count;
    struct balance_partition *exact = memory_dup(m->in.partitions, count * sizeof *exact);
    unsigned *changes = memory_zalloc(count * sizeof *changes);
    for (unsigned round = 0; round < 100; round++) {
        for (size_t i = 0; i < count; i++)
            m->in.partitions[i].bytes = exact[i].bytes - draw(m, exact[i].bytes / 50);
        (void)run_plan(m, 100);
        for (size_t i = 0; i < count; i++) {
            changes[i] += !node_set_equal(&exact[i].target, &m->in.partitions[i].target);
            exact[i].target = m->in.partitions[i].target;
            assert_in_range(changes[i], 0, 3);
        }
    }
    free(changes);
    free(exact);
}

TEST(test_plans_for_random_clusters_keep_the_rules_and_end)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model m = create_random(seed, false);
        for (uint32_t id = 1; id <= m.in.node_count; id++)
            disturb(&m, id);
        m.in.is_paused = draw(&m, 8) == 0;
        for (int i = 0; i < 3; i++)
            (void)run_plan(&m, 40);
        converge(&m);
        assert_noise_causes_no_oscillation(&m);
        balance_input_free(&m.in);
    }
}

TEST(test_plans_for_random_clusters_without_limits_end_even)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model m = create_random(seed, true);
        struct balance_plan plan;
        retire(&m, 1);
        (void)run_plan(&m, 40);
        balance_plan_make_complete(&m.in, &plan);
        assert_int_equal(run_plan(&m, 100), 0);
        assert_even(&m);
        assert_int_equal(load(&m, 1).replicas, 0);
        for (uint32_t id = 1; id <= m.in.node_count; id++)
            assert_int_equal(plan.after[id - 1].replicas, load(&m, id).replicas);
        balance_plan_free(&plan);
        balance_input_free(&m.in);
    }
}

/* Prints the CPU time of the plan, and applies it without the model's checks. */
static size_t time_plan(struct model *m, const char *name)
{
    struct balance_plan plan;
    clock_t start = clock();
    balance_plan_make(&m->in, &plan);
    size_t count = plan.move_count;
    print_message("%s: %zu moves in %ld ms\n", name, count,
                  (long)((clock() - start) * 1000 / CLOCKS_PER_SEC));
    for (size_t i = 0; i < count; i++)
        m->in.partitions[plan.moves[i].partition].target = plan.moves[i].to;
    balance_plan_free(&plan);
    return count;
}

TEST(test_plans_for_100_nodes_and_100000_partitions_end)
{
    struct model m = create(90, 5);
    for (int i = 0; i < 10; i++)
        add_topic(&m, CLUSTER_PARTITIONS_MAX / 10, 3, 100 * MIB);
    (void)time_plan(&m, "90 nodes, as placed");
    add_nodes(&m, 10, 5);
    assert_true(time_plan(&m, "10 new nodes") > 0);
    assert_int_equal(time_plan(&m, "100 nodes, balanced"), 0);
    retire(&m, 7);
    assert_true(time_plan(&m, "one node retired") > 0);
    assert_int_equal(time_plan(&m, "99 nodes, balanced"), 0);
    balance_input_free(&m.in);
}
