/* Schedules the flushes of all logs on a node. */
#include "node/storage/log/flusher.h"
#include "node/base/assert.h"
#include "node/base/memory.h"
#include <stdlib.h>

enum {
    FLUSHES_PER_NEW_CLIENT = 4,
    BACKLOG_PER_FLUSH = 16, /* One more concurrent flush is allowed for every this many waiting logs. */
    MAX_CONCURRENCY = 12,   /* Leaves some workers free for the journal and for reads. */
};

struct flusher {
    struct env *env;
    unsigned parallel;
    unsigned running;
    unsigned files_max;
    struct list waiting;
    struct list new_clients; /* Waiting logs that have never flushed. */
    unsigned backlog;        /* Number of logs in the two queues above. */
    /* Number of consecutive flushes that started ahead of the logs in `new_clients`. */
    unsigned passed_over;
    struct list serial; /* Logs with low-priority work, which run one at a time. */
    bool serial_running;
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
    list_init(&f->serial);
    return f;
}

void flusher_destroy(struct flusher *f)
{
    ASSERT(f->running == 0 && f->backlog == 0);
    ASSERT(!f->serial_running && list_empty(&f->serial));
    env_task_cancel(f->env, &f->task);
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
    unsigned limit = f->parallel > MAX_CONCURRENCY ? f->parallel : MAX_CONCURRENCY;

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
    if (!f->serial_running && !list_empty(&f->serial)) {
        f->serial_running = true;
        flusher_start_first(&f->serial);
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

void flusher_submit_serial(struct flusher *f, struct flusher_client *client)
{
    ASSERT(list_empty(&client->node));
    list_push(&f->serial, &client->node);
    env_defer(f->env, &f->task, flusher_start_flushes);
}

void flusher_serial_finished(struct flusher *f)
{
    ASSERT(f->serial_running);
    f->serial_running = false;
    if (!list_empty(&f->serial))
        env_defer(f->env, &f->task, flusher_start_flushes);
}

void flusher_withdraw(struct flusher *f, struct flusher_client *client)
{
    f->backlog -= !list_empty(&client->node);
    list_remove(&client->node);
}

static void flusher_count(struct flusher_stats *stats, const struct flush_result *result)
{
    stats->flushes++;
    stats->bytes += result->bytes;
    histogram_record(&stats->write_ns, result->write_ns);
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
