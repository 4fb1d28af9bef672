/* A fake environment whose clock advances only when the test moves it. Worker jobs run in the next
 * fake_env_run. */
#ifndef UNIT_PARTITION_HELPER_FAKE_ENV_H
#define UNIT_PARTITION_HELPER_FAKE_ENV_H

#include "node/env/env_ops.h"

struct fake_env {
    struct env env;
    uint64_t now_ns;
    int64_t wall_ms;
    struct env_work *jobs[64];
    unsigned job_count;
    char removed[256]; /* Path of the last directory that was removed. */
    char synced[256];  /* The directory that was synced last. */
    int remove_status;
};

void fake_env_init(struct fake_env *e);
void fake_env_close(struct fake_env *e);
/* Runs worker jobs and deferred tasks until none remain. */
void fake_env_run(struct fake_env *e);
/* Advances both clocks, fires the expired timers, and then calls fake_env_run. */
void fake_env_advance(struct fake_env *e, uint64_t ms);

#endif
