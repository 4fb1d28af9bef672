/* Tests power loss at random times in the simulator, where unsynced data may survive, vanish or be torn.
 * Acknowledged entries must survive, truncated entries must not reappear after newer ones, and a crash must
 * never be reported as corruption. */
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_crash.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { RESTARTS = 12, SEEDS = 12 };

static void crash_repeatedly(struct crash_test *t)
{
    for (int i = 0; i < RESTARTS; i++)
        crash_and_recover(t);
}

/* Crashes during a reset. The disk is slow, so the durable index timer fires before the old files are
 * removed. */
static void crash_during_reset(struct crash_test *t)
{
    for (unsigned i = 0; i < 40; i++)
        crash_append(t, i == 0);
    sim_run_for(t->sim, 900 * MS);
    sim_disk_latency(t->host, 50 * MS, 50 * MS);
    crash_reset(t);
    sim_run_for(t->sim, 200 * MS);
    /* This put also flushes a durable index that is waiting to be written. */
    journal_put_hard_state(t->process.journal, GROUP + 1, 1, 1);
    sim_run_for(t->sim, prng_below(&t->prng, 500 * MS));
    sim_host_crash(t->host);
    crash_end_process(t);
    crash_start_process(t, sim_host_restart(t->host));
}

TEST(test_acknowledged_entries_survive_power_loss)
{
    uint64_t first = unit_seed();

    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, crash_repeatedly);
}

TEST(test_entries_acknowledged_by_the_wal_survive_power_loss)
{
    uint64_t first = unit_seed();

    for (uint64_t i = 0; i < 4 * SEEDS; i++) {
        crash_run_with_wal(first + i, crash_repeatedly);
        crash_run_with_wal(first + i, crash_during_reset);
    }
}

TEST(test_power_loss_during_reset_is_not_reported_as_corruption)
{
    uint64_t first = unit_seed();

    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, crash_during_reset);
}

int main(int argc, char **argv)
{
    setvbuf(stdout, NULL, _IONBF, 0); /* Show the seed even if an assertion aborts the process. */

    return test_main(argc, argv);
}
