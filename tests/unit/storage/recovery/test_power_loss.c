/* Regression tests for data that must survive a power loss, found by the cluster simulator. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/journal/journal.h"
#include "proto/error.h"
#include "tests/sim/env/env_sim.h"

enum { SEEDS = 40 };
static const uint64_t wait_ns = UINT64_C(10000000000);

/* A data directory's identity is durable as soon as it has been opened. */
TEST(test_new_data_directory_survives_power_loss)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim *sim = sim_create(seed);
        struct sim_host *host = sim_host_create(sim, "node");
        struct data_dir *dir;
        struct error error;
        int rv = data_dir_open(sim_host_env(host), "/data", 1, "cluster", &dir, &error);
        assert_int_equal(rv, 0);
        sim_host_crash(host);
        data_dir_close(dir);
        rv = data_dir_open(sim_host_restart(host), "/data", 2, "cluster", &dir, &error);
        assert_int_equal(rv, ERR_NODE_MISMATCH);
        sim_destroy(sim);
    }
}

/* ---- a failed sync, followed by a process restart without a reboot ---- */

struct process {
    struct journal *journal;
    uint64_t awaited;
    bool failed;
};

static void on_durable(void *data, uint64_t sequence)
{
    (void)data, (void)sequence;
}

static void on_failed(void *data, int status)
{
    (void)status;
    ((struct process *)data)->failed = true;
}

static bool is_failed(void *data)
{
    return ((struct process *)data)->failed;
}

static bool is_durable(void *data)
{
    const struct process *l = data;
    return journal_durable(l->journal) >= l->awaited;
}

static void begin(struct process *l, struct env *env, uint64_t seed)
{
    const struct journal_options options = {
        .env = env, .path = "/journal", .durable = on_durable, .failed = on_failed, .data = l};
    struct error error;
    *l = (struct process){.journal = NULL};
    if (journal_open(&options, &l->journal, &error) != 0)
        fail_msg("seed %llu: %s", (unsigned long long)seed, error.message);
}

static uint64_t term_of(const struct process *l)
{
    struct journal_group group;
    journal_get(l->journal, 7, &group);
    return group.term;
}

TEST(test_journal_reopened_after_failed_sync_survives_power_loss)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim *sim = sim_create(seed);
        struct sim_host *host = sim_host_create(sim, "node");
        struct process l;
        begin(&l, sim_host_env(host), seed);
        l.awaited = journal_put_hard_state(l.journal, 7, 1, 1);
        assert_true(sim_run_until(sim, wait_ns, is_durable, &l));
        sim_disk_fail_syncs(host, 1000000);
        journal_put_hard_state(l.journal, 7, 2, 1);
        assert_true(sim_run_until(sim, wait_ns, is_failed, &l));
        sim_host_kill(host);
        sim_disk_fail_syncs(host, 0);
        begin(&l, sim_host_restart(host), seed);
        uint64_t term = term_of(&l);
        l.awaited = journal_put_hard_state(l.journal, 8, 1, 1);
        assert_true(sim_run_until(sim, wait_ns, is_durable, &l));
        sim_host_crash(host);
        begin(&l, sim_host_restart(host), seed);
        assert_int_equal(term_of(&l), term);
        sim_host_kill(host);
        sim_destroy(sim);
    }
}

/* ---- corruption of one journal copy after a power loss ---- */

/* Writes votes and then cuts the power. Returns the last durable term. */
static uint64_t vote_until_power_loss(struct sim *sim, struct sim_host *host, struct process *l)
{
    uint64_t first = term_of(l);
    uint64_t puts = 1 + sim_random(sim, 150);
    for (uint64_t i = 1; i <= puts; i++) {
        journal_put_hard_state(l->journal, 7, first + i, 1);
        sim_run_for(sim, sim_random(sim, 400000));
    }
    uint64_t durable = first + journal_durable(l->journal);
    sim_host_crash(host);
    return durable;
}

TEST(test_no_vote_is_lost_if_journal_copy_is_corrupted_after_power_loss)
{
    static const char *const copies[] = {"/journal", "/journal.copy"};
    for (uint64_t seed = 1; seed <= 5 * SEEDS; seed++) {
        struct sim *sim = sim_create(seed);
        struct sim_host *host = sim_host_create(sim, "node");
        struct env *env = sim_host_env(host);
        struct process l;
        uint64_t durable = 0;
        for (unsigned process = 0; process < 8; process++) {
            env->small_thresholds = 1u << THRESHOLD_JOURNAL; /* Force frequent compactions. */
            begin(&l, env, seed);
            if (term_of(&l) < durable)
                fail_msg("seed %llu, restart %u: a vote was lost", (unsigned long long)seed, process);
            durable = vote_until_power_loss(sim, host, &l);
            (void)sim_disk_corrupt(host, copies[seed % 2], sim_random(sim, 4096),
                                   (enum sim_corruption)sim_random(sim, SIM_TRUNCATED_FILE + 1));
            env = sim_host_restart(host);
        }
        sim_destroy(sim);
    }
}
