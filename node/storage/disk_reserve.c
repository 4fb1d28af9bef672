/* Measures the free disk space, and allocates and releases the reserve file. */
#include "node/storage/disk_reserve.h"
#include "node/env/core_count.h"
#include "node/storage/disk_state.h"
#include "node/storage/format.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    DISK_PART_MAX = 32, /* The reserve is at most the disk's size divided by this. */
    FILE_PART = 4,      /* The file holds the reserve divided by this, up to FILE_MAX_BYTES. */
    FILE_MAX_BYTES = 16 << 20,
    /* Records resume when the space exceeds the reserve by this part of it, so that they do not stop and
     * resume with every measurement. */
    RESUME_PART = 8,
    PREALLOCATION_PART = 16, /* One file may preallocate the space above the reserve divided by this. */
};
static const uint64_t interval_ns = 250 * NS_PER_MS;

struct measurement {
    uint64_t reserve_bytes;   /* 0 if the disk could not be measured. */
    uint64_t available_bytes; /* The free space plus the size of the reserve file. */
    struct env_disk_usage disk;
    struct env_inodes inodes;
};

struct disk_reserve {
    struct env *env;
    struct logger *logger;
    uint64_t configured_bytes;
    struct disk_state *state; /* The host's, or `own_state`. */
    struct disk_state own_state;
    int64_t written_bytes;    /* The charged bytes that the newest measurement finds on the disk. */
    uint64_t unwritten_bytes; /* This core's part of those in `state`. */
    struct env_timer timer;
    bool is_measuring;
    void (*closed)(void *data);
    void *closed_data;

    /* These fields belong to the worker while is_measuring is true. */
    struct env_work job;
    struct measurement next;
    uint64_t file_bytes;
    char directory[FORMAT_PATH_MAX];
    char path[FORMAT_PATH_MAX];
};

static uint64_t resume_bytes(const struct measurement *m)
{
    return m->reserve_bytes + m->reserve_bytes / RESUME_PART;
}

/* ---- the file [worker] ---- */

/* Sets the size of the file. After an error, the next measurement tries again. The allocation is synced,
 * because the replay of the WAL may need the space after a crash. */
static void resize_file(struct disk_reserve *r, uint64_t size)
{
    struct env_file *file;

    if (env_file_open(r->env, r->path, ENV_WRITE | ENV_CREATE, &file) != 0)
        return;
    bool grows = size > r->file_bytes;
    if ((grows ? env_file_allocate(file, 0, size) : env_file_truncate(file, size)) == 0)
        r->file_bytes = size;
    if (grows && env_file_sync(file) == 0)
        (void)env_dir_sync(r->env, r->directory);
    env_file_close(r->env, file);
}

static void read_file_size(struct disk_reserve *r)
{
    struct env_file *file;

    if (env_file_open(r->env, r->path, ENV_READ, &file) != 0)
        return;
    if (env_file_size(file, &r->file_bytes) != 0)
        r->file_bytes = 0;
    env_file_close(r->env, file);
}

static void measure(struct env_work *job)
{
    struct disk_reserve *r = container_of(job, struct disk_reserve, job);
    struct env_disk_usage disk;

    r->next = (struct measurement){0};
    if (env_disk_usage(r->env, r->directory, &disk) != 0)
        return;
    r->next.disk = (struct env_disk_usage){min_u64(disk.free_bytes, disk.size_bytes), disk.size_bytes};
    r->next.inodes = env_inodes(r->env, r->directory);
    r->next.reserve_bytes = min_u64(r->configured_bytes, disk.size_bytes / DISK_PART_MAX);
    r->next.available_bytes = disk.free_bytes + r->file_bytes;
    uint64_t size = r->file_bytes;
    if (disk.free_bytes < r->file_bytes)
        size = 0;
    else if (r->next.available_bytes >= resume_bytes(&r->next))
        size = min_u64(r->next.reserve_bytes / FILE_PART, FILE_MAX_BYTES);
    if (size != r->file_bytes)
        resize_file(r, size);
}

/* ---- measurements ---- */

static void on_timer(struct env_timer *timer);

/* Returns the last measurement, less the bytes charged since it began. */
static struct measurement current(const struct disk_reserve *r)
{
    struct measurement m = {.reserve_bytes = r->state->reserve_bytes};

    m.available_bytes = (uint64_t)max_i64(r->state->full_at_bytes - (int64_t)r->state->charged_bytes, 0);
    return m;
}

static void begin_measurement(struct disk_reserve *r)
{
    r->written_bytes = (int64_t)r->state->charged_bytes;
    r->written_bytes -= (int64_t)r->state->unwritten_bytes;
}

static void adopt_measurement(struct disk_reserve *r)
{
    struct disk_state *s = r->state;

    s->full_at_bytes = r->written_bytes + (int64_t)min_u64(r->next.available_bytes, INT64_MAX / 2);
    s->reserve_bytes = r->next.reserve_bytes;
    s->free_bytes = r->next.disk.free_bytes;
    s->size_bytes = r->next.disk.size_bytes;
    s->free_inodes = r->next.inodes.free;
    s->total_inodes = r->next.inodes.total;
    bool is_low = disk_reserve_space(r) != DISK_SPACE_OK;
    if (is_low && !s->was_low)
        LOG(r->logger, LOG_ERROR, "disk full: only the reserve is left",
            "available_bytes=%" PRIu64 " reserve_bytes=%" PRIu64, current(r).available_bytes,
            r->next.reserve_bytes);
    else if (!is_low && s->was_low)
        LOG(r->logger, LOG_INFO, "disk space is available again: the reserve is restored",
            "available_bytes=%" PRIu64, current(r).available_bytes);
    s->was_low = is_low;
    env_timer_start(r->env, &r->timer, interval_ns, on_timer);
}

static void on_measured(struct env_work *job)
{
    struct disk_reserve *r = container_of(job, struct disk_reserve, job);

    r->is_measuring = false;
    if (r->closed != NULL)
        disk_reserve_close(r, r->closed, r->closed_data);
    else
        adopt_measurement(r);
}

static void on_timer(struct env_timer *timer)
{
    struct disk_reserve *r = container_of(timer, struct disk_reserve, timer);

    r->is_measuring = true;
    begin_measurement(r);
    env_work(r->env, &r->job, measure, on_measured);
}

/* ---- the interface ---- */

struct disk_reserve *disk_reserve_follow(struct env *env, struct disk_state *state)
{
    struct disk_reserve *r = memory_zalloc(sizeof(*r));

    r->env = env;
    r->state = state != NULL ? state : &r->own_state;
    return r;
}

struct disk_reserve *disk_reserve_open(struct env *env, struct logger *logger, const char *data_dir,
                                       uint64_t bytes)
{
    return disk_reserve_open_shared(env, logger, data_dir, bytes, NULL);
}

struct disk_reserve *disk_reserve_open_shared(struct env *env, struct logger *logger, const char *data_dir,
                                              uint64_t bytes, struct disk_state *state)
{
    struct disk_reserve *r = disk_reserve_follow(env, state);

    r->logger = logger;
    r->configured_bytes = bytes;
    snprintf(r->directory, sizeof(r->directory), "%s", data_dir);
    snprintf(r->path, sizeof(r->path), "%s/reserve", data_dir);
    read_file_size(r);
    begin_measurement(r);
    measure(&r->job);
    adopt_measurement(r);
    return r;
}

void disk_reserve_close(struct disk_reserve *r, void (*cb)(void *data), void *data)
{
    env_timer_stop(r->env, &r->timer);
    if (r->is_measuring) {
        r->closed = cb;
        r->closed_data = data;
        return;
    }
    r->state->unwritten_bytes -= r->unwritten_bytes;
    free(r);
    cb(data);
}

void disk_reserve_charge(struct disk_reserve *r, uint64_t bytes)
{
    r->state->charged_bytes += bytes;
}

void disk_reserve_note_unwritten(struct disk_reserve *r, int64_t change)
{
    r->unwritten_bytes += (uint64_t)change;
    r->state->unwritten_bytes += (uint64_t)change;
}

enum disk_space disk_reserve_space(const struct disk_reserve *r)
{
    const struct measurement m = current(r);

    if (m.available_bytes < m.reserve_bytes / 2)
        return DISK_SPACE_CRITICAL;
    return m.available_bytes < (r->state->was_low ? resume_bytes(&m) : m.reserve_bytes) ? DISK_SPACE_LOW
                                                                                        : DISK_SPACE_OK;
}

struct env_disk_usage disk_reserve_usage(const struct disk_reserve *r)
{
    if (r == NULL)
        return (struct env_disk_usage){0};
    uint64_t size_bytes = r->state->size_bytes;
    return (struct env_disk_usage){min_u64(r->state->free_bytes, size_bytes), size_bytes};
}

struct env_inodes disk_reserve_inodes(const struct disk_reserve *r)
{
    return r != NULL ? (struct env_inodes){r->state->free_inodes, r->state->total_inodes}
                     : (struct env_inodes){0};
}

uint64_t disk_reserve_left_bytes(const struct disk_reserve *r)
{
    return current(r).available_bytes;
}

uint64_t disk_reserve_bytes(const struct disk_reserve *r)
{
    return r->state->reserve_bytes;
}

uint64_t disk_reserve_preallocation_max(const struct disk_reserve *r)
{
    const struct measurement m = current(r);

    if (m.reserve_bytes == 0)
        return UINT32_MAX;
    return (m.available_bytes - min_u64(m.reserve_bytes, m.available_bytes)) / PREALLOCATION_PART /
           env_core_count(r->env);
}
