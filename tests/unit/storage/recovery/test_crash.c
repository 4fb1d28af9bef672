/* Power loss at random moments, in the simulator: what was not synced survives, vanishes or is torn, as it
 * likes. Whatever was acknowledged is there afterwards, nothing that had been cut off comes back behind
 * something newer, and no crash is ever taken for damage. */
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_crash.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { LIVES = 12, SEEDS = 12 };

static void live_often(struct crash_test *t)
{
    for (int i = 0; i < LIVES; i++)
        crash_live_on(t);
}

/* On a slow disk, so that the floor is due before the old files are gone. */
static void crash_while_it_is_emptied(struct crash_test *t)
{
    for (unsigned i = 0; i < 40; i++)
        crash_append(t, i == 0);
    sim_run_for(t->sim, 900 * MS);
    sim_disk_latency(t->host, 50 * MS, 50 * MS);
    crash_reset(t);
    sim_run_for(t->sim, 200 * MS);
    journal_put_hard_state(t->life.journal, GROUP + 1, 1, 1); /* takes a floor with it that is not urgent */
    sim_run_for(t->sim, prng_below(&t->prng, 500 * MS));
    sim_host_crash(t->host);
    crash_end_life(t);
    crash_begin_life(t, sim_host_restart(t->host));
}

static void what_was_acknowledged_survives_power_loss(void **state)
{
    uint64_t first = unit_seed();

    (void)state;
    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, live_often);
}

static void an_emptied_log_has_lost_nothing(void **state)
{
    uint64_t first = unit_seed();

    (void)state;
    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, crash_while_it_is_emptied);
}

int main(void)
{
    setvbuf(stdout, NULL, _IONBF, 0); /* the seed must be seen even when an assertion ends it all */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_was_acknowledged_survives_power_loss),
        cmocka_unit_test(an_emptied_log_has_lost_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
