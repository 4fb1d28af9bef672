/* Tests placement and the balancer's planner on hosts that have several cores. */
#include "node/base/prng.h"
#include "node/cluster/balancer/planner.h"
#include "node/cluster/controller/placement.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define GIB (1ULL << 30)
#define EACH_NODE(m, n)                                                                                      \
    for (struct balance_node *n = (m)->in.nodes; n < (m)->in.nodes + (m)->in.node_count; n++)
#define EACH_PARTITION(m, p)                                                                                 \
    for (struct balance_partition *p = (m)->in.partitions; p < (m)->in.partitions + (m)->in.partition_count; \
         p++)

enum { NODES_MAX = 128, ROUNDS_MAX = 60, SEEDS = 200, ALL_TOPICS = 0 };

struct model {
    struct balance_input in;
    struct prng prng;
    uint32_t topics;
    size_t copied, copied_between_hosts;
};

static unsigned draw(struct model *m, unsigned limit)
{
    return (unsigned)prng_below(&m->prng, limit);
}

static int compare_nodes(const void *a, const void *b)
{
    return (int)((const struct balance_node *)a)->id - (int)((const struct balance_node *)b)->id;
}

static struct balance_node *node(const struct model *m, uint32_t id)
{
    return bsearch(&(struct balance_node){.id = id}, m->in.nodes, m->in.node_count, sizeof *m->in.nodes,
                   compare_nodes);
}

/* Adds the host or its missing cores, and lets the surplus ones leave. */
static void set_cores(struct model *m, uint32_t host, unsigned cores)
{
    for (uint32_t core = 0; core < cores; core++) {
        if (node(m, node_id_of(host, core)) != NULL)
            continue;
        m->in.nodes[m->in.node_count++] = (struct balance_node){
            .id = node_id_of(host, core), .is_up = true, .rack = host, .disk_bytes = 10000 * GIB};
        qsort(m->in.nodes, m->in.node_count, sizeof *m->in.nodes, compare_nodes);
    }
    EACH_NODE (m, n)
        if (host_of_node(n->id) == host)
            n->state = core_of_node(n->id) < cores ? NODE_ACTIVE : NODE_LEAVING;
}

static struct model create(unsigned hosts, unsigned cores, uint64_t seed)
{
    struct model m = {.in.nodes = memory_zalloc(NODES_MAX * sizeof *m.in.nodes)};
    prng_init(&m.prng, seed);
    for (uint32_t host = 1; host <= hosts; host++)
        set_cores(&m, host, cores);
    return m;
}

static struct balance_load load(const struct model *m, uint32_t id, uint32_t topic)
{
    struct balance_load sum = {0};
    EACH_PARTITION (m, p) {
        if ((topic == ALL_TOPICS || p->topic == topic) && node_set_has(&p->target, id)) {
            sum.replicas++;
            sum.leaders += p->target.ids[0] == id;
            sum.bytes += p->bytes;
        }
    }
    return sum;
}

static struct balance_load host_load(const struct model *m, uint32_t host)
{
    struct balance_load sum = {0};
    EACH_PARTITION (m, p) {
        sum.replicas += node_set_on_host(&p->target, host) != 0;
        sum.bytes += node_set_on_host(&p->target, host) != 0 ? p->bytes : 0;
        sum.leaders += host_of_node(p->target.ids[0]) == host;
    }
    return sum;
}

static int add_topic(struct model *m, uint32_t count, unsigned replicas, uint64_t bytes)
{
    struct placement_node nodes[NODES_MAX];
    struct partition_meta *placed = memory_zalloc(count * sizeof *placed);
    unsigned node_count = 0;
    EACH_NODE (m, n) {
        struct balance_load own = load(m, n->id, ALL_TOPICS);
        nodes[node_count++] = (struct placement_node){.id = n->id,
                                                      .rack = "",
                                                      .replicas = own.replicas,
                                                      .leaders = own.leaders,
                                                      .capacity = n->capacity,
                                                      .reserve = !n->is_up};
    }
    int rc = placement_assign(nodes, node_count, replicas, placed, count);
    m->in.partitions =
        memory_realloc(m->in.partitions, (m->in.partition_count + count) * sizeof *m->in.partitions);
    m->topics += rc == 0;
    for (uint32_t i = 0; i < count && rc == 0; i++, m->in.partition_count++) {
        struct node_set target = partition_target(&placed[i]);
        assert_int_equal(node_set_host_count(&target), replicas);
        m->in.partitions[m->in.partition_count] = (struct balance_partition){
            .raft_group_id = m->in.partition_count + 1, .topic = m->topics, .bytes = bytes, .target = target};
    }
    free(placed);
    return rc;
}

static void apply_move(struct model *m, const struct balance_move *move)
{
    struct node_set added = node_set_minus(&move->to, &move->from);
    assert_int_equal(node_set_host_count(&move->to), move->to.count);
    assert_true(move->to.count >= move->from.count);
    m->in.partitions[move->partition].target = move->to;
    for (unsigned i = 0; i < added.count; i++) {
        const struct balance_node *n = node(m, added.ids[i]);
        assert_true(n->is_up && n->state == NODE_ACTIVE);
        assert_true(n->capacity == 0 || load(m, n->id, ALL_TOPICS).replicas <= n->capacity);
        m->copied++;
        m->copied_between_hosts += node_set_on_host(&move->from, n->id) == 0;
    }
}

/* Applies about `percent` of the next plan, and returns the number of moves in it. */
static size_t run_plan(struct model *m, unsigned percent)
{
    struct balance_plan plan;
    EACH_NODE (m, n)
        n->disk_used_bytes = host_load(m, host_of_node(n->id)).bytes;
    balance_plan_make(&m->in, &plan);
    size_t count = plan.move_count;
    for (size_t i = 0; i < count; i++)
        if (draw(m, 100) < percent)
            apply_move(m, &plan.moves[i]);
    balance_plan_free(&plan);
    return count;
}

static void converge(struct model *m)
{
    for (unsigned round = 0; run_plan(m, 100) > 0; round++)
        assert_in_range(round, 0, ROUNDS_MAX);
}

/* Checks each topic and the totals on the cores of each host, and that the leaving cores are empty. */
static void assert_cores_even(const struct model *m)
{
    for (uint32_t topic = ALL_TOPICS; topic <= m->topics; topic++) {
        uint32_t counts[NODES_MAX];
        EACH_NODE (m, n)
            counts[n - m->in.nodes] = load(m, n->id, topic).replicas;
        EACH_NODE (m, a)
            EACH_NODE (m, b)
                if (nodes_share_host(a->id, b->id) && b->state == NODE_ACTIVE)
                    assert_in_range(counts[a - m->in.nodes], 0,
                                    a->state == NODE_ACTIVE ? counts[b - m->in.nodes] + 1 : 0);
    }
}

static void assert_each_core_has(const struct model *m, uint32_t topic, uint32_t replicas, uint32_t leaders)
{
    EACH_NODE (m, n) {
        assert_int_equal(load(m, n->id, topic).replicas, replicas);
        assert_int_equal(load(m, n->id, topic).leaders, leaders);
    }
}

/* ---- placement ---- */

TEST(test_topic_is_spread_evenly_over_cores_whatever_they_hold)
{
    struct model m = create(1, 8, 1);
    add_topic(&m, 5, 1, 0);
    EACH_PARTITION (&m, p)
        p->target.ids[0] = 1;
    add_topic(&m, 16, 1, 0);
    assert_each_core_has(&m, 2, 2, 2);
    balance_input_free(&m.in);
    m = create(3, 4, 1);
    add_topic(&m, 24, 3, 0);
    assert_each_core_has(&m, 1, 6, 2);
    balance_input_free(&m.in);
}

TEST(test_small_topics_spread_replicas_and_leaders_over_cores)
{
    for (unsigned cores = 2; cores <= 6; cores++) {
        struct model m = create(3, cores, 1);
        for (unsigned i = 0; i < 6 * cores; i++)
            add_topic(&m, 1, 3, 0);
        assert_each_core_has(&m, ALL_TOPICS, 6, 2);
        assert_int_equal(run_plan(&m, 100), 0);
        balance_input_free(&m.in);
    }
}

TEST(test_factor_counts_hosts_also_while_some_are_down)
{
    struct model m = create(3, 4, 1);
    EACH_NODE (&m, n)
        n->is_up = host_of_node(n->id) == 1;
    assert_int_equal(add_topic(&m, 8, 4, 0), ERR_INVALID_REPLICATION);
    assert_int_equal(add_topic(&m, 8, 3, 0), 0);
    const struct placement_node nodes[] = {{.id = 1}, {.id = 2, .reserve = true}, {.id = 100001}};
    struct node_set target = {{1}, 1};
    assert_false(placement_extend(nodes, 3, &target, 3));
    assert_true(node_set_equal(&target, &(struct node_set){{1, 2}, 2}));
    balance_input_free(&m.in);
}

TEST(test_capacity_of_a_host_is_that_of_its_cores)
{
    struct model m = create(2, 3, 1);
    EACH_NODE (&m, n)
        n->capacity = 1 + core_of_node(n->id);
    assert_int_equal(add_topic(&m, 7, 2, 0), ERR_INVALID_PARTITIONS);
    assert_int_equal(add_topic(&m, 6, 2, 0), 0);
    EACH_NODE (&m, n)
        assert_int_equal(load(&m, n->id, ALL_TOPICS).replicas, n->capacity);
    balance_input_free(&m.in);
}

TEST(test_shares_of_hosts_are_proportional_to_their_cores)
{
    for (int is_raised_later = 0; is_raised_later < 2; is_raised_later++) {
        struct model m = create(3, 1, 1);
        if (is_raised_later)
            add_topic(&m, 70, 1, GIB);
        set_cores(&m, 2, 2);
        set_cores(&m, 3, 4);
        if (is_raised_later)
            converge(&m);
        else
            add_topic(&m, 70, 1, GIB);
        assert_each_core_has(&m, 1, 10, 10);
        balance_input_free(&m.in);
    }
}

/* ---- the balancer ---- */

TEST(test_new_cores_are_filled_from_their_own_hosts)
{
    for (unsigned hosts = 1; hosts <= 5; hosts += 2) {
        struct model m = create(hosts, 1, 1);
        unsigned replicas = hosts > 1 ? 3 : 1;
        add_topic(&m, 16 * hosts, replicas, GIB);
        EACH_PARTITION (&m, p)
            p->is_pinned = hosts == 3;
        for (uint32_t host = 1; host <= hosts; host++)
            set_cores(&m, host, 8);
        converge(&m);
        assert_each_core_has(&m, 1, 2 * replicas, 2);
        assert_int_equal(m.copied, 14 * hosts * replicas);
        assert_int_equal(m.copied_between_hosts, 0);
        balance_input_free(&m.in);
    }
}

TEST(test_leaving_cores_are_emptied_into_siblings_while_paused)
{
    struct model m = create(4, 4, 1);
    add_topic(&m, 32, 3, GIB);
    add_topic(&m, 16, 1, GIB);
    m.in.partitions[0].is_pinned = m.in.is_paused = true;
    set_cores(&m, 1, 2);
    converge(&m);
    assert_cores_even(&m);
    assert_int_equal(m.copied, 14);
    assert_int_equal(m.copied_between_hosts, 0);
    balance_input_free(&m.in);
}

TEST(test_move_inside_a_host_needs_disk_space_and_frees_none)
{
    struct model m = create(1, 1, 1);
    add_topic(&m, 16, 1, 4 * GIB);
    set_cores(&m, 1, 2);
    node(&m, 1)->disk_bytes = 70 * GIB;
    assert_int_equal(run_plan(&m, 100), 0);
    node(&m, 1)->disk_bytes = 100 * GIB;
    assert_int_equal(run_plan(&m, 100), 2); /* 64 GiB and two copies stay below 75 %. */
    converge(&m);
    assert_each_core_has(&m, 1, 8, 8);
    balance_input_free(&m.in);
}

TEST(test_lost_host_is_not_replaced_by_a_core_of_another_replica)
{
    struct model m = create(3, 4, 1);
    add_topic(&m, 12, 3, GIB);
    EACH_NODE (&m, n)
        if (host_of_node(n->id) == 3)
            *n = (struct balance_node){.id = n->id, .is_retired = true};
    (void)run_plan(&m, 100);
    assert_int_equal(m.copied, 0);
    set_cores(&m, 4, 2);
    set_cores(&m, 5, 2);
    node(&m, 5)->replaces = 3;
    node(&m, 100005)->state = NODE_JOINING;
    assert_int_equal(run_plan(&m, 100), 0);
    node(&m, 100005)->state = NODE_ACTIVE;
    m.in.is_paused = true;
    converge(&m);
    assert_int_equal(load(&m, 5, 1).replicas, 6);
    assert_int_equal(load(&m, 100005, 1).replicas, 6);
    balance_input_free(&m.in);
}

static struct model create_random(uint64_t seed, unsigned *hosts)
{
    struct model m = create(0, 0, seed);
    *hosts = 1 + draw(&m, 5);
    for (uint32_t host = 1; host <= *hosts; host++)
        set_cores(&m, host, 1 + draw(&m, 6));
    for (unsigned topics = 1 + draw(&m, 6); topics > 0; topics--)
        assert_int_equal(
            add_topic(&m, 1 + draw(&m, 24), 1 + draw(&m, *hosts < 3 ? *hosts : 3), GIB >> draw(&m, 8)), 0);
    assert_cores_even(&m);
    EACH_PARTITION (&m, p) {
        p->is_pinned = draw(&m, 10) == 0;
        p->wanted_replicas = draw(&m, 4) == 0 ? 3 : 0;
    }
    *hosts += draw(&m, 3);
    for (uint32_t host = 1; host <= *hosts; host++)
        set_cores(&m, host, 1 + draw(&m, 8));
    return m;
}

TEST(test_plans_for_random_cores_end_even)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        unsigned hosts;
        struct model m = create_random(seed, &hosts);
        (void)run_plan(&m, 40);
        converge(&m);
        assert_cores_even(&m);
        balance_input_free(&m.in);
    }
}

TEST(test_plans_for_random_failures_and_limits_keep_the_rules_and_end)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        unsigned hosts;
        struct model m = create_random(seed, &hosts);
        uint32_t lost = draw(&m, 2 * hosts), leaving = draw(&m, 2 * hosts);
        EACH_NODE (&m, n) {
            uint32_t host = host_of_node(n->id);
            n->is_lost = host == lost;
            n->is_up = !n->is_lost;
            n->state = host == leaving ? NODE_LEAVING : n->state;
            n->rack = 1 + host % 3;
            n->capacity = draw(&m, 4) == 0 ? load(&m, n->id, ALL_TOPICS).replicas + 1 + draw(&m, 4) : 0;
            n->disk_bytes =
                draw(&m, 3) == 0 ? host_load(&m, host).bytes + (1 + draw(&m, 8)) * GIB : n->disk_bytes;
        }
        (void)run_plan(&m, 40);
        converge(&m);
        balance_input_free(&m.in);
    }
}

/* ---- topics on hosts of different sizes ---- */

enum { HOSTS_MAX = 8, TOPICS_MAX = 8 };

/* Returns how many of the topic's replicas or leaders are beyond the hosts' shares, rounded either way. */
static unsigned beyond_rounding(const struct model *m, uint32_t topic, bool of_leaders)
{
    unsigned cores[HOSTS_MAX] = {0}, counts[HOSTS_MAX] = {0}, partitions = 0, total = 0, weight = 0, sum = 0;
    bool has_all[HOSTS_MAX] = {0};
    EACH_NODE (m, n) {
        struct balance_load own = load(m, n->id, topic);
        cores[host_of_node(n->id)]++;
        counts[host_of_node(n->id)] += of_leaders ? own.leaders : own.replicas;
        total += of_leaders ? own.leaders : own.replicas;
        partitions += own.leaders;
        weight++;
    }
    for (unsigned i = 0; i < HOSTS_MAX * HOSTS_MAX; i++) {
        unsigned h = i % HOSTS_MAX;
        if (!has_all[h] && total * cores[h] > partitions * weight) {
            has_all[h] = true;
            total -= partitions;
            weight -= cores[h];
        }
    }
    for (unsigned h = 0; h < HOSTS_MAX; h++) {
        unsigned low = has_all[h] ? partitions : total * cores[h] / weight;
        unsigned high = has_all[h] ? partitions : (total * cores[h] + weight - 1) / weight;
        sum += counts[h] < low ? low - counts[h] : counts[h] > high ? counts[h] - high : 0;
    }
    return sum;
}

TEST(test_one_more_core_does_not_attract_a_whole_topic)
{
    struct model m = create(3, 2, 1);
    add_topic(&m, 12, 3, 0);
    add_topic(&m, 6, 1, 0);
    add_topic(&m, 6, 3, 0);
    set_cores(&m, 1, 3);
    converge(&m);
    for (uint32_t topic = 1; topic <= m.topics; topic++) {
        assert_int_equal(beyond_rounding(&m, topic, false), 0);
        assert_int_equal(beyond_rounding(&m, topic, true), 0);
    }
    EACH_NODE (&m, n)
        assert_in_range(load(&m, n->id, ALL_TOPICS).leaders, 3, 4);
    balance_input_free(&m.in);
}

TEST(test_new_topic_is_placed_in_proportion_whatever_the_totals)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model m = create(0, 0, seed);
        unsigned hosts = 3 + draw(&m, 3);
        for (uint32_t host = 1; host <= hosts; host++)
            set_cores(&m, host, host == 1 ? 4 + draw(&m, 5) : 1 + draw(&m, 3));
        add_topic(&m, 24, 3, 0);
        add_topic(&m, 1 + draw(&m, 24), 1, 0);
        assert_int_equal(beyond_rounding(&m, 2, false), 0);
        add_topic(&m, 1 + draw(&m, 24), 2 + draw(&m, 2), 0);
        /* The choices are greedy, so one replica may be a surplus on one host and missing on another. */
        assert_in_range(beyond_rounding(&m, 3, false), 0, 2);
        balance_input_free(&m.in);
    }
}

TEST(test_small_topics_still_fill_a_new_small_host)
{
    struct model m = create(3, 4, 1);
    for (unsigned i = 0; i < 28; i++)
        add_topic(&m, 1, 3, 0);
    set_cores(&m, 4, 2);
    converge(&m);
    assert_int_equal(host_load(&m, 4).replicas, 12);
    assert_int_equal(host_load(&m, 4).leaders, 4);
    balance_input_free(&m.in);
}

TEST(test_leaders_even_out_inside_hosts_that_have_their_exact_shares)
{
    static const struct node_set targets[] = {{{1, 2}, 2}, {{1, 2}, 2}, {{2, 100001}, 2}};
    struct model m = create(2, 1, 1);
    set_cores(&m, 1, 2);
    add_topic(&m, 3, 2, 0);
    for (unsigned i = 0; i < 3; i++)
        m.in.partitions[i].target = targets[i];
    converge(&m);
    EACH_NODE (&m, n)
        assert_int_equal(load(&m, n->id, 1).leaders, 1);
    balance_input_free(&m.in);
}

TEST(test_totals_take_no_topic_from_its_share_in_random_layouts)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model m = create(0, 0, seed);
        unsigned hosts = 2 + draw(&m, 4), before[TOPICS_MAX][2];
        for (uint32_t host = 1; host <= hosts; host++)
            set_cores(&m, host, 1 + draw(&m, 3));
        for (unsigned topics = 1 + draw(&m, 6); topics > 0; topics--)
            add_topic(&m, 1 + draw(&m, 24), 1 + draw(&m, hosts < 3 ? hosts : 3), GIB >> draw(&m, 8));
        set_cores(&m, 1 + draw(&m, hosts + 1), 4 + draw(&m, 5));
        for (size_t round = 0, moves = 1; moves > 0; round++) {
            assert_in_range(round, 0, ROUNDS_MAX);
            for (unsigned i = 0; i < 2 * m.topics; i++)
                before[i / 2][i % 2] = beyond_rounding(&m, 1 + i / 2, i % 2);
            moves = run_plan(&m, 100);
            for (unsigned i = 0; i < 2 * m.topics; i++)
                assert_in_range(beyond_rounding(&m, 1 + i / 2, i % 2), 0, before[i / 2][i % 2]);
        }
        assert_cores_even(&m);
        balance_input_free(&m.in);
    }
}
