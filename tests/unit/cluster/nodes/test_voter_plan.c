/* Tests the choice of the metadata log's voters, with examples and with a randomized model. */
#include "node/base/prng.h"
#include "node/cluster/nodes/voter_plan.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES_MAX = 12, STEPS_MAX = 60 };

struct model {
    struct member_view nodes[NODES_MAX]; /* Node i + 1 is at index i. */
    struct members_view view;
    char trace[STEPS_MAX * 8];
};

static const char *const racks[] = {"a", "b", "c", "d"};

/* Builds a cluster from one word per node. V is a voter, L a learner and N no member. The letters a to d are
 * racks, and the flags are: > leaving, < joining, x retired and down, ? not ready, ! lost, * a further core.
 * Node 1 leads. */
static void parse(struct model *m, const char *text)
{
    *m = (struct model){.view = {.nodes = m->nodes, .leader = 1}};
    struct member_view *n = m->nodes;
    for (; *text != '\0'; text++) {
        if (strchr("VLN", *text) != NULL) {
            n = &m->nodes[m->view.count++];
            *n = (struct member_view){.id = m->view.count, .rack = "", .is_ready = true};
            n->role = *text == 'V' ? ROLE_VOTER : *text == 'L' ? ROLE_LEARNER : ROLE_NONE;
        }
        n->rack = *text >= 'a' && *text <= 'd' ? racks[*text - 'a'] : n->rack;
        n->state = *text == '>' ? NODE_LEAVING : *text == '<' ? NODE_JOINING : n->state;
        n->is_retired |= *text == 'x';
        n->is_lost |= *text == '!';
        n->only_learns |= *text == '*';
        n->is_ready &= strchr("x?!", *text) == NULL;
    }
}

static bool has_majority(const struct model *m)
{
    int balance = 0;
    for (unsigned i = 0; i < m->view.count; i++)
        balance += m->nodes[i].role != ROLE_VOTER ? 0 : m->nodes[i].is_ready ? 1 : -1;
    return balance > 0;
}

/* Carries out the step, and checks the rules that hold for every step. */
static void apply(struct model *m, struct voter_step step)
{
    struct member_view *n = &m->nodes[step.node_id - 1];
    if (step.action == VOTER_ADD_LEARNER) {
        assert_true(n->role == ROLE_NONE && !n->is_retired);
        n->role = ROLE_LEARNER;
    } else if (step.action == VOTER_PROMOTE) {
        assert_true(n->role == ROLE_LEARNER && n->is_ready && n->state == NODE_ACTIVE && !n->is_retired);
        n->role = ROLE_VOTER;
    } else if (step.action == VOTER_REMOVE) {
        assert_true(n->role != ROLE_NONE && n->id != m->view.leader);
        n->role = ROLE_NONE;
    } else {
        assert_true(n->role == ROLE_VOTER && n->is_ready && n->id != m->view.leader);
        m->view.leader = n->id;
    }
    assert_true(has_majority(m));
}

/* Returns the steps until the plan waits: + adds a learner, ^ promotes, - removes and @ transfers. */
static const char *settle(struct model *m)
{
    size_t size = 0;
    m->trace[0] = '\0';
    for (unsigned i = 0; i < STEPS_MAX; i++) {
        struct voter_step step = voter_plan_next(&m->view);
        if (step.action == VOTER_WAIT)
            return m->trace;
        apply(m, step);
        size += (size_t)snprintf(m->trace + size, sizeof m->trace - size, "%s%c%u", i > 0 ? " " : "",
                                 " +^-@"[step.action], step.node_id);
    }
    fail_msg("the steps do not end: %s", m->trace);
    return NULL;
}

#define ASSERT_STEPS(cluster, steps)                                                                         \
    do {                                                                                                     \
        struct model m;                                                                                      \
        parse(&m, cluster);                                                                                  \
        assert_string_equal(settle(&m), steps);                                                              \
    } while (0)

TEST(test_plan_joining_nodes_become_learners_only)
{
    ASSERT_STEPS("V N< N<", "+2 +3");
}

TEST(test_plan_sole_voter_waits_for_two_ready_learners)
{
    ASSERT_STEPS("V L", "");
    ASSERT_STEPS("V L L?", "");
    ASSERT_STEPS("V L L", "^2 ^3");
}

TEST(test_plan_growing_cluster_stops_at_five_voters)
{
    ASSERT_STEPS("V V V L", "");
    ASSERT_STEPS("V V V L L L L", "^4 ^5");
}

TEST(test_plan_lost_voter_is_replaced_before_it_is_removed)
{
    ASSERT_STEPS("V V V? L", "");
    ASSERT_STEPS("V V V! L?", "");
    ASSERT_STEPS("V V V! L", "^4 -3 +3");
}

TEST(test_plan_retired_members_are_removed)
{
    ASSERT_STEPS("V V V Lx", "-4");
    ASSERT_STEPS("V V Vx L", "^4 -3");
    ASSERT_STEPS("V V Vx L?", "-3");
}

TEST(test_plan_leaving_leader_transfers_first)
{
    ASSERT_STEPS("V> V V L", "^4 @2 -1 +1");
    ASSERT_STEPS("V> L", "^2 @2 -1 +1");
}

TEST(test_plan_shrinking_cluster_keeps_three_or_two_voters)
{
    ASSERT_STEPS("V V V V V>", "-5 +5 -4 +4");
    ASSERT_STEPS("V V V>", "-3 +3");
    ASSERT_STEPS("V V>", "-2 +2");
}

TEST(test_plan_leaving_voter_stays_while_the_majority_needs_it)
{
    ASSERT_STEPS("V V? V>", "");
    ASSERT_STEPS("V V V> L?", "");
}

TEST(test_plan_voters_spread_over_racks)
{
    ASSERT_STEPS("Va La Lb Lc", "^3 ^4");
    ASSERT_STEPS("Va Va Vb Lc", "^4 -2 +2");
    ASSERT_STEPS("Va Va Vb Lb", "");
    ASSERT_STEPS("Va Va Vb? Lc", "");
}

TEST(test_plan_founders_keep_their_votes_until_the_nodes_change)
{
    struct model m;
    parse(&m, "V V V V V V V!");
    m.view.is_as_founded = true;
    assert_string_equal(settle(&m), "");
    m.view.is_as_founded = false;
    assert_string_equal(settle(&m), "-7 +7 -6 +6");
}

TEST(test_plan_further_cores_only_learn)
{
    ASSERT_STEPS("V N* N* N* N*", "+2 +3 +4 +5");
    ASSERT_STEPS("V V V! L* L*", "");
    struct model m;
    parse(&m, "V V V V L* L*");
    m.view.is_as_founded = true;
    assert_string_equal(settle(&m), "");
}

TEST(test_plan_core_that_took_over_passes_its_vote_on)
{
    ASSERT_STEPS("V* L L*", "^2 @2 -1 +1");
}

static void randomize(struct model *m, struct prng *prng)
{
    parse(m, "");
    m->view.count = 1 + (unsigned)prng_below(prng, NODES_MAX);
    uint64_t rack_count = 1 + prng_below(prng, 4);
    for (unsigned i = 0; i < m->view.count; i++) {
        struct member_view *n = &m->nodes[i];
        *n = (struct member_view){.id = i + 1, .is_retired = prng_below(prng, 8) == 0};
        n->rack = n->is_retired ? "" : racks[prng_below(prng, rack_count)];
        n->role = i == 0 ? ROLE_VOTER : (enum member_role)prng_below(prng, 3);
        n->state = prng_below(prng, 3) == 0 ? (enum node_state)prng_below(prng, NODE_STATES) : NODE_ACTIVE;
        n->is_ready = i == 0 || (!n->is_retired && prng_below(prng, 4) != 0);
        n->is_lost = !n->is_ready && prng_below(prng, 2) == 0;
    }
}

static unsigned count_voters(const struct model *m, const char *rack)
{
    unsigned count = 0;
    for (unsigned i = 0; i < m->view.count; i++)
        count += m->nodes[i].role == ROLE_VOTER && (rack == NULL || strcmp(m->nodes[i].rack, rack) == 0);
    return count;
}

static void assert_ideal(const struct model *m, unsigned active)
{
    unsigned voters = count_voters(m, NULL);
    assert_true(voters == voter_plan_wanted(active) || (voters == 2 && active == 2));
    for (const struct member_view *n = m->nodes; n < m->nodes + m->view.count; n++) {
        assert_int_equal(n->role == ROLE_NONE, n->is_retired);
        assert_true(n->role != ROLE_VOTER || n->state == NODE_ACTIVE);
        for (unsigned k = 0; k < 4 && n->role == ROLE_LEARNER && n->state == NODE_ACTIVE; k++)
            assert_true(count_voters(m, racks[k]) <= count_voters(m, n->rack) + 1);
    }
}

TEST(test_plan_random_clusters_settle_safely_and_ideally)
{
    struct prng prng;
    prng_init(&prng, 78);
    for (unsigned run = 0; run < 50000; run++) {
        struct model m;
        randomize(&m, &prng);
        if (!has_majority(&m))
            continue;
        (void)settle(&m);
        unsigned active = 0;
        for (struct member_view *n = m.nodes; n < m.nodes + m.view.count; n++) {
            n->is_ready |= !n->is_retired;
            n->is_lost = false;
            active += !n->is_retired && n->state == NODE_ACTIVE;
        }
        (void)settle(&m);
        if (active > 0)
            assert_ideal(&m, active);
    }
}
