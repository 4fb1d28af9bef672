/* Times the probe on its worker thread, so that a busy event loop does not count as disk latency. */
#include "node/env/compute.h"
#include "node/storage/disk_probe.h"
#include "node/storage/format.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BLOCK_BYTES = 4096,
    /* A thread sleeps a few times during a write and a sync. On a starved CPU, each wake-up takes about as
     * long as the start of the job did, and that time is not the disk's. */
    WAKE_UPS = 4,
};

struct disk_probe {
    struct env *env;
    bool is_running;
    uint64_t submitted_ns;
    uint64_t last_us;
    void (*closed)(void *data);
    void *closed_data;

    /* The worker sets these times while the loop reads them. They are 0 until then. */
    _Atomic uint64_t began_ns;
    _Atomic uint64_t ended_ns;

    /* These fields belong to the worker while is_running is true. */
    struct env_work job;
    int status;
    char path[FORMAT_PATH_MAX];
};

/* [worker] */
static int write_block(struct disk_probe *p)
{
    struct env_file *file;
    unsigned char block[BLOCK_BYTES] = {0};

    /* Some file systems skip a write that changes nothing. */
    memcpy(block, &p->submitted_ns, sizeof(p->submitted_ns));
    int status = env_file_open(p->env, p->path, ENV_WRITE | ENV_CREATE, &file);
    if (status != 0)
        return status;
    status = env_file_write(file, &(struct env_iovec){block, sizeof(block)}, 1, 0);
    if (status == 0)
        status = env_file_sync(file);
    env_file_close(p->env, file);
    return status;
}

static void run(struct env_work *job)
{
    struct disk_probe *p = container_of(job, struct disk_probe, job);

    p->began_ns = env_clock_ns(p->env);
    p->status = write_block(p);
    p->ended_ns = env_clock_ns(p->env);
}

/* Returns the time that the current probe has spent on the disk so far, which is at least 1 once it runs. */
static uint64_t elapsed_us(const struct disk_probe *p)
{
    uint64_t began_ns = p->began_ns, now_ns = env_clock_ns(p->env), ended_ns = p->ended_ns;

    if (began_ns == 0)
        return 0;
    uint64_t elapsed_ns = (ended_ns != 0 ? min_u64(ended_ns, now_ns) : now_ns) - began_ns;
    return 1 + (elapsed_ns - min_u64(elapsed_ns, WAKE_UPS * (began_ns - p->submitted_ns))) / 1000;
}

static void on_done(struct env_work *job)
{
    struct disk_probe *p = container_of(job, struct disk_probe, job);

    p->is_running = false;
    p->last_us = p->status == 0 ? elapsed_us(p) : 0;
    if (p->closed != NULL)
        disk_probe_close(p, p->closed, p->closed_data);
}

struct disk_probe *disk_probe_create(struct env *env, const char *data_dir)
{
    struct disk_probe *p = memory_zalloc(sizeof(*p));

    p->env = env;
    snprintf(p->path, sizeof(p->path), "%s/probe", data_dir);
    return p;
}

void disk_probe_close(struct disk_probe *p, void (*cb)(void *data), void *data)
{
    if (p->is_running) {
        p->closed = cb;
        p->closed_data = data;
        return;
    }
    free(p);
    cb(data);
}

void disk_probe_start(struct disk_probe *p)
{
    if (p->is_running)
        return;
    p->is_running = true;
    p->began_ns = p->ended_ns = 0;
    p->submitted_ns = env_clock_ns(p->env);
    /* A slow disk may occupy all threads of env_work, and the probe would then never start. */
    env_compute(p->env, &p->job, run, on_done);
}

uint64_t disk_probe_latency_us(const struct disk_probe *p)
{
    return p->is_running ? max_u64(p->last_us, elapsed_us(p)) : p->last_us;
}
