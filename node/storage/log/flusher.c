/* Schedules the flushes of all logs on a node. */
#include "node/base/assert.h"
#include "node/env/core_count.h"
#include "node/storage/log/flusher.h"
#include "proto/util/memory.h"
#include <limits.h>
#include <stdlib.h>

enum {
    FLUSHES_PER_NEW_CLIENT = 4,
    BACKLOG_PER_FLUSH = 16, /* One more concurrent flush is allowed for every this many waiting logs. */
    MAX_CONCURRENCY = 12,   /* Leaves some workers free for the journal and for reads. */
};

static const unsigned lane_concurrency[FLUSHER_LANES] = {
    [FLUSHER_WRITE_BEHIND] = 2, [FLUSHER_CHECKPOINT] = 2, [FLUSHER_MAINTENANCE] = 1, [FLUSHER_CLOSE] = 1};

struct lane {
    struct list waiting;
    unsigned running;
};

struct flusher {
    struct env *env;
    unsigned parallel;
    unsigned running;
    struct list waiting;
    struct list new_clients; /* Waiting logs that have never flushed. */
    unsigned backlog;        /* Number of logs in the two queues above. */
    /* Number of consecutive flushes that started ahead of the logs in `new_clients`. */
    unsigned passed_over;
    struct lane lanes[FLUSHER_LANES];
    unsigned files, files_max;
    struct list idle_files; /* In the order of their last use. */
    struct env_task task;
    struct flusher_stats stats;
};

struct flusher *flusher_create(struct env *env, unsigned parallel)
{
    struct flusher *f = memory_zalloc(sizeof(*f));

    f->env = env;
    f->parallel = parallel > 0 ? parallel : 1;
    list_init(&f->waiting);
    list_init(&f->new_clients);
    for (unsigned i = 0; i < FLUSHER_LANES; i++)
        list_init(&f->lanes[i].waiting);
    f->files_max = UINT_MAX;
    list_init(&f->idle_files);
    return f;
}

void flusher_destroy(struct flusher *f)
{
    ASSERT(f->running == 0 && f->backlog == 0 && f->files == 0);
    for (unsigned i = 0; i < FLUSHER_LANES; i++)
        ASSERT(f->lanes[i].running == 0 && list_empty(&f->lanes[i].waiting));
    env_task_stop(f->env, &f->task);
    free(f);
}

void flusher_limit_files(struct flusher *f, unsigned files)
{
    f->files_max = files;
}

const struct flusher_stats *flusher_stats(const struct flusher *f)
{
    return &f->stats;
}

static void flusher_start_first(struct list *clients)
{
    struct flusher_client *client = LIST_ITEM(list_first(clients), struct flusher_client, node);

    list_remove(&client->node);
    client->has_started = true;
    client->start(client);
}

/* Returns the current concurrency limit. If few logs are waiting, a low limit lets each flush collect more
 * entries. If hundreds are waiting, as after a node failure, each flush has only one entry anyway. A higher
 * limit is then faster, because concurrent syncs share one flush of the disk's cache. */
static unsigned flusher_concurrency(const struct flusher *f)
{
    unsigned wanted = f->parallel + f->backlog / BACKLOG_PER_FLUSH;
    unsigned part = MAX_CONCURRENCY / env_core_count(f->env);
    unsigned limit = f->parallel > part ? f->parallel : part;

    return wanted < limit ? wanted : limit;
}

/* Returns the queue to serve next, or NULL if no flush may start. Creating a topic with a thousand partitions
 * must not delay active logs. New logs therefore get at most half of the flush slots if no other log is
 * waiting, and one flush in five otherwise. */
static struct list *flusher_next(struct flusher *f)
{
    bool overdue = f->passed_over >= FLUSHES_PER_NEW_CLIENT;
    unsigned concurrency = flusher_concurrency(f);

    if (f->running >= concurrency)
        return NULL;
    if (!list_empty(&f->waiting) && (!overdue || list_empty(&f->new_clients)))
        return &f->waiting;
    if (list_empty(&f->new_clients))
        return NULL;
    return overdue || f->running < (concurrency + 1) / 2 ? &f->new_clients : NULL;
}

static void flusher_count_start(struct flusher *f, const struct list *served)
{
    f->passed_over = served == &f->new_clients || list_empty(&f->new_clients) ? 0 : f->passed_over + 1;
}

static void flusher_start_flushes(struct env_task *task)
{
    struct flusher *f = container_of(task, struct flusher, task);
    struct list *next;

    while ((next = flusher_next(f)) != NULL) {
        f->backlog--;
        f->running++;
        flusher_count_start(f, next);
        flusher_start_first(next);
    }
    for (unsigned i = 0; i < FLUSHER_LANES; i++) {
        struct lane *lane = &f->lanes[i];
        while (lane->running < lane_concurrency[i] && !list_empty(&lane->waiting)) {
            lane->running++;
            flusher_start_first(&lane->waiting);
        }
    }
}

void flusher_client_init(struct flusher_client *client, void (*start)(struct flusher_client *client))
{
    list_init(&client->node);
    client->has_started = false;
    client->start = start;
}

void flusher_submit(struct flusher *f, struct flusher_client *client)
{
    if (!list_empty(&client->node))
        return;
    f->backlog++;
    list_push(client->has_started ? &f->waiting : &f->new_clients, &client->node);
    env_defer(f->env, &f->task, flusher_start_flushes);
}

void flusher_withdraw(struct flusher *f, struct flusher_client *client)
{
    f->backlog -= !list_empty(&client->node);
    list_remove(&client->node);
}

static void flusher_count(struct flusher_stats *stats, const struct flush_result *result)
{
    stats->flushes += result->has_synced;
    stats->bytes += result->bytes;
    histogram_record(&stats->write_ns, result->write_ns);
    if (result->has_synced)
        histogram_record(&stats->sync_ns, result->sync_ns);
    if (result->sync_failed)
        stats->sync_failures++;
}

void flusher_finished(struct flusher *f, const struct flush_result *result)
{
    ASSERT(f->running > 0);
    f->running--;
    if (result != NULL)
        flusher_count(&f->stats, result);
    if (flusher_next(f) != NULL)
        env_defer(f->env, &f->task, flusher_start_flushes);
}

/* ---- background work ---- */

void flusher_submit_background(struct flusher *f, struct flusher_client *client, enum flusher_lane lane)
{
    if (!list_empty(&client->node))
        return;
    list_push(&f->lanes[lane].waiting, &client->node);
    env_defer(f->env, &f->task, flusher_start_flushes);
}

void flusher_withdraw_background(struct flusher_client *client)
{
    list_remove(&client->node);
}

void flusher_background_finished(struct flusher *f, enum flusher_lane lane, const struct flush_result *result)
{
    ASSERT(f->lanes[lane].running > 0);
    f->lanes[lane].running--;
    if (result != NULL)
        flusher_count(&f->stats, result);
    if (!list_empty(&f->lanes[lane].waiting))
        env_defer(f->env, &f->task, flusher_start_flushes);
}

/* ---- open files ---- */

void flusher_file_init(struct flusher_file *file, void (*close)(struct flusher_file *file))
{
    *file = (struct flusher_file){.close = close};
    list_init(&file->node);
}

void flusher_release_file(struct flusher *f, struct flusher_file *file)
{
    list_remove(&file->node);
    f->files -= file->is_held;
    file->is_held = false;
}

void flusher_hold_file(struct flusher *f, struct flusher_file *file)
{
    list_remove(&file->node);
    if (file->is_held)
        return;
    if (f->files >= f->files_max && !list_empty(&f->idle_files)) {
        struct flusher_file *oldest = LIST_ITEM(list_first(&f->idle_files), struct flusher_file, node);
        flusher_release_file(f, oldest);
        oldest->close(oldest);
    }
    file->is_held = f->files < f->files_max;
    f->files += file->is_held;
}

void flusher_idle_file(struct flusher *f, struct flusher_file *file)
{
    ASSERT(file->is_held && list_empty(&file->node));
    list_push(&f->idle_files, &file->node);
}
