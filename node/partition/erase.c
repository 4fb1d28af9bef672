/* Removes the files and the journal record of a deleted or moved replica. */
#include "node/partition/internal.h"

#include "node/storage/journal/journal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { SPACE_POLL_MS = 100 };

struct erasure {
    struct journal_wait marking;
    struct env_timer timer;
    struct env_work job;
    struct broker *broker;
    uint64_t raft_group_id;
    void (*done)(struct broker *b, uint64_t raft_group_id);
    int status;
    char directory[4096];
};

/* The removal is durable before the journal's record is deleted. Otherwise a power loss could bring the old
 * files back after the node has received the replica again. */
static void remove_files(struct env_work *job)
{
    struct erasure *e = container_of(job, struct erasure, job);
    e->status = env_dir_remove(e->broker->env, e->directory);
    if (e->status != 0 && e->status != ERR_NOT_FOUND)
        return;
    *strrchr(e->directory, '/') = '\0';
    e->status = env_dir_sync(e->broker->env, e->directory);
}

static void on_removed(struct env_work *job)
{
    struct erasure *e = container_of(job, struct erasure, job);
    struct broker *b = e->broker;
    /* Remove the journal record last. Files without a record would look like a replica that has lost its
     * vote. */
    if (e->status == 0 || e->status == ERR_NOT_FOUND) {
        cluster_replica_erased(b->cluster, e->raft_group_id);
    } else {
        b->has_leftovers = true;
        LOG(b->options.logger, LOG_WARN, "cannot remove a replica's files", "directory=%s error=%s",
            e->directory, error_name(e->status));
    }
    e->done(b, e->raft_group_id);
    free(e);
}

static void begin_removal(struct erasure *e)
{
    journal_wait_stop(&e->marking);
    env_timer_stop(e->broker->env, &e->timer);
    env_work(e->broker->env, &e->job, remove_files, on_removed);
}

static void on_marked(struct journal_wait *wait, int status)
{
    (void)status; /* The node stops if its journal has failed. */
    begin_removal(container_of(wait, struct erasure, marking));
}

/* On a full disk, the mark may need the space that the removal frees. */
static void poll_space(struct env_timer *timer)
{
    struct erasure *e = container_of(timer, struct erasure, timer);
    if (journal_waits_for_space(e->broker->options.journal))
        begin_removal(e);
    else
        env_timer_start(e->broker->env, timer, SPACE_POLL_MS * NS_PER_MS, poll_space);
}

/* After a crash, the node may have older metadata that still names the replica. Without the mark, it would
 * open the remaining files and report the missing ones as corruption. */
void erase_replica(struct broker *b, uint64_t raft_group_id,
                   void (*done)(struct broker *b, uint64_t raft_group_id))
{
    struct erasure *e = memory_zalloc(sizeof *e);
    e->broker = b;
    e->raft_group_id = raft_group_id;
    e->done = done;
    data_dir_group_path(b->options.data_dir, raft_group_id, e->directory, sizeof e->directory);

    env_timer_start(b->env, &e->timer, SPACE_POLL_MS * NS_PER_MS, poll_space);
    journal_wait(b->options.journal, &e->marking, journal_put_wiped(b->options.journal, raft_group_id),
                 on_marked);
}
