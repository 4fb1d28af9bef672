/* Runs one Raft group on a few simulated nodes, with seeded random faults (faults.h) or a fault scenario
 * (scenarios.h). The verifier (verifier.h) and the oracle (helper_cluster.h) check safety. After the faults
 * end, the nodes must converge and commit again.
 *
 * A sabotage run disables one guard, or violates one rule of libraft's raft_io contract, on purpose. Some
 * seed must then fail, which proves that the checks work.
 *
 *   sim_consensus [runs] [first seed] [guards] [kind] [number of a sabotage]
 *   sim_consensus sabotage    runs each sabotage until it is detected
 *   sim_consensus rates       prints how many of 50 seeds detect each sabotage
 *
 * Set VERBOSE=1 to print the nodes' log lines. */
#include "node/env/sabotage.h"
#include "tests/sim/consensus/faults.h"
#include "tests/sim/consensus/scenarios.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* The kinds of runs are numbered: first the random fault profiles, then the fault scenarios. */
enum { KINDS = FAULT_PROFILES + RAFT_SCENARIOS };

static void print_state(struct one_group *r)
{
    for (unsigned i = 0; i < r->cluster.n; i++) {
        struct test_node *node = &r->cluster.nodes[i];
        struct test_group *t = &node->groups[0];
        printf("   node %u up %d open %d failed %d role %d term %llu ready %d applied %llu", node->id,
               node->up, t->open, t->failed, t->role, (unsigned long long)t->term, t->ready,
               (unsigned long long)t->applied);
        if (node->up && t->open)
            printf(" commit %llu snapshot %llu last %llu leader %u caught up %d",
                   (unsigned long long)raft_group_commit_index(t->group),
                   (unsigned long long)raft_group_snapshot_index(t->group),
                   (unsigned long long)log_last_index(raft_group_log(t->group)), raft_group_leader(t->group),
                   raft_group_caught_up(t->group));
        printf("\n");
    }
}

/* The defects that a run introduces on purpose. */
struct broken {
    unsigned guards;        /* Disabled guards, as a mask of enum consensus_guard. */
    enum sabotage sabotage; /* Contract violations. */
};

/* Runs one seed. Returns true if it found no violation. */
static bool run_seed(uint64_t seed, unsigned kind, struct broken broken, bool expect_failure)
{
    static struct one_group r;
    const unsigned guards = GUARD_ALL & ~broken.guards;
    bool random = kind < FAULT_PROFILES;
    enum raft_scenario scenario = random ? RAFT_SCENARIOS : (enum raft_scenario)(kind - FAULT_PROFILES);
    one_group_init(&r, seed, !random ? raft_scenario_nodes(scenario) : faults_node_count(kind, seed), guards);
    r.sabotage = broken.sabotage;
    if (random)
        faults_prepare(&r, kind);
    else
        r.cluster.founders = raft_scenario_founders(scenario);
    one_group_start_due(&r, true);
    const char *problem = random ? faults_run(&r, kind) : raft_scenario_run(&r, scenario);
    if (!problem)
        problem = one_group_converge(&r);
    if (problem && !expect_failure) {
        printf("seed %llu kind %u guards 0x%x at %llu ms: %s\n", (unsigned long long)seed, kind, guards,
               (unsigned long long)one_group_now_ms(&r), problem);
        print_state(&r);
    } else if (!problem && getenv("VERBOSE")) {
        printf("seed %llu ok: committed %llu acked %llu lost %llu rejected %llu changes %u hash %016llx\n",
               (unsigned long long)seed, (unsigned long long)r.cluster.committed,
               (unsigned long long)r.cluster.acked, (unsigned long long)r.cluster.lost,
               (unsigned long long)r.cluster.rejected, r.verifier.members.changes,
               (unsigned long long)sim_hash(r.sim));
    }
    bool ok = !problem;
    one_group_close(&r);
    return ok;
}

/* ---- sabotage ---- */

/* Returns true if the seed detects the defect. It runs in a child process, because libraft may crash without
 * its guards, which also counts as detection. */
static bool is_caught(uint64_t seed, unsigned kind, struct broken broken)
{
    int status;
    fflush(NULL);
    pid_t pid = fork();
    if (pid == 0) {
        alarm(60);
        if (freopen("/dev/null", "w", stderr) == NULL)
            abort();
        bool ok = run_seed(seed, kind, broken, getenv("VERBOSE") == NULL);
        fflush(stdout);
        _exit(!ok);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid)
        abort();
    if (WIFSIGNALED(status) && getenv("VERBOSE"))
        printf("seed %llu kind %u: the process was killed by signal %d\n", (unsigned long long)seed, kind,
               WTERMSIG(status));
    return status != 0;
}

#define SCENARIO(name) (FAULT_PROFILES + RAFT_SCENARIO_##name)

/* The defects that sabotage runs introduce, each with the kind of run that detects it. A defect either
 * disables a workaround for libraft (a "guard"; libraft_guards.c describes G1 to G15) or violates a rule of
 * the raft_io contract or of changing members. */
static const struct omission {
    struct broken broken;
    const char *name;
    unsigned kind;
} omissions[] = {
    {{GUARD_ACK_CAP, 0}, "ack_cap (G1)", 3},
    {{GUARD_OWN_TERM_COMMIT, 0}, "own_term_commit (G2)", 0},
    {{GUARD_TERM_HOLD, 0}, "term_hold (G3)", 4},
    {{GUARD_TICK_GATE, 0}, "tick_gate (G4)", 2},
    {{GUARD_RELEASE_STEP, 0}, "release_step (G5)", SCENARIO(STEADY_LOAD)},
    {{GUARD_BACKOFF_HINT, 0}, "backoff_hint (G6)", SCENARIO(LONG_SUFFIX)},
    {{GUARD_ONE_VOTE, 0}, "one_vote (G7)", SCENARIO(CROSSED_TRANSFERS)},
    {{GUARD_INSTALL, 0}, "install (G8)", 0},
    {{GUARD_CONFIGURATION, 0}, "configuration (G9)", SCENARIO(ROLLED_BACK)},
    {{GUARD_PREVOTE_TERM, 0}, "prevote_term (G11)", SCENARIO(OLD_TERM)},
    {{GUARD_SINGLE_VOTER, 0}, "single_voter (G11)", SCENARIO(ONE_REPLICA)},
    {{GUARD_IMMEDIATE_RETRY, 0}, "retry_at_once (G12)", SCENARIO(FIRST_COMMIT)},
    {{GUARD_HOLD_UNTIL_DURABLE, 0}, "hold_until_durable", 1},
    {{GUARD_LOG_START, 0}, "log_start (G13)", SCENARIO(LOST_RESPONSE)},
    {{GUARD_LEARNER_VOTE, 0}, "learner_vote (G14)", SCENARIO(MISSED_PROMOTION)},
    {{GUARD_PREVOTE_RETRY, 0}, "prevote_retry (G15)", SCENARIO(LONE_CANDIDATE)},
    {{0, SABOTAGE_START_COMMITS_MEMBERS}, "configuration at start (G9)", 7},
    {{0, SABOTAGE_DEPOSED_ROLLS_BACK}, "deposed leaders (G9)", SCENARIO(DEPOSED)},
    {{0, SABOTAGE_CHANGE_BEFORE_READY}, "changes by ready leaders", 8},
    {{0, SABOTAGE_LEADER_REMOVED}, "leaders that stay", 6},
    {{0, SABOTAGE_LAGGING_PROMOTED}, "promotions at the log's end", 6},
    {{0, SABOTAGE_MAJORITY_UNCHECKED}, "changes that keep a majority", SCENARIO(DEAD_VOTER)},
    {{0, SABOTAGE_LEARNER_CONFIRMS_READS}, "reads confirmed by voters", SCENARIO(LEARNER_READ)},
    {{0, SABOTAGE_REMOVED_DISRUPTS}, "harmless removed replicas", SCENARIO(REMOVED_VOTER)},
    {{0, SABOTAGE_COMPLETED_SYNCHRONOUSLY}, "completion later (G10)", 0},
    {{0, SABOTAGE_COMPLETED_OUT_OF_ORDER}, "completion in order (G10)", 0},
    {{0, SABOTAGE_APPEND_FAILS}, "appends that succeed (G10)", 0},
    {{0, SABOTAGE_TERM_FAILS}, "terms that succeed (G10)", 0},
    {{0, SABOTAGE_INSTALL_FAILS}, "installs that succeed (G10)", 0},
    {{0, SABOTAGE_SEND_FAILS}, "sends that return 0 (G10)", 0},
};
enum { OMISSIONS = sizeof omissions / sizeof omissions[0] };

/* Returns the number of seeds that detect the defect. With `until_first`, it returns the first such seed
 * instead, or 0 if there is none. */
static unsigned count_caught(const struct omission *o, unsigned runs, bool until_first)
{
    unsigned caught = 0;
    for (unsigned i = 0; i < runs; i++) {
        bool noticed = is_caught(1 + i, o->kind, o->broken);
        caught += noticed;
        if (noticed && until_first)
            return i + 1;
    }
    return caught;
}

static int sabotage_all(bool rates)
{
    enum { RUNS = 50 };
    unsigned missed = 0;
    for (unsigned i = 0; i < OMISSIONS; i++) {
        const struct omission *o = &omissions[i];
        unsigned n = count_caught(o, RUNS, !rates);
        if (n == 0)
            printf("without %-28s NOT caught in %d seeds\n", o->name, RUNS);
        else if (rates)
            printf("without %-28s caught in %u of %d seeds\n", o->name, n, RUNS);
        else
            printf("without %-28s caught in %u seeds\n", o->name, n);
        missed += n == 0;
        fflush(stdout);
    }
    return missed != 0;
}

int main(int argc, char **argv)
{
    if (argc > 1 && (strcmp(argv[1], "sabotage") == 0 || strcmp(argv[1], "rates") == 0))
        return sabotage_all(strcmp(argv[1], "rates") == 0);
    unsigned runs = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 0) : 20;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 0) : 1;
    unsigned guards = argc > 3 ? (unsigned)strtoul(argv[3], NULL, 0) : GUARD_ALL;
    struct broken broken = {GUARD_ALL & ~guards, argc > 5
                                                     ? (enum sabotage)(strtoul(argv[5], NULL, 0) % SABOTAGES)
                                                     : SABOTAGE_NONE};
    bool is_intact = broken.guards == 0 && broken.sabotage == SABOTAGE_NONE;
    unsigned bad = 0;
    printf("seeds %llu to %llu, guards 0x%x\n", (unsigned long long)first,
           (unsigned long long)(first + runs - 1), guards);
    for (unsigned i = 0; i < runs; i++) {
        unsigned kind = argc > 4 ? (unsigned)strtoul(argv[4], NULL, 0) : (unsigned)((first + i) % KINDS);
        bad += is_intact ? !run_seed(first + i, kind, broken, false) : is_caught(first + i, kind, broken);
    }
    printf("%u of %u runs failed\n", bad, runs);
    return bad != 0;
}
