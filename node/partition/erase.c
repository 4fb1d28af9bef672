/* Removes the files and the journal record of a deleted or moved replica. */
#include "node/partition/internal.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct erasure {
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
    if (e->status == 0 || e->status == ERR_NOT_FOUND)
        cluster_replica_erased(b->cluster, e->raft_group_id);
    else
        LOG(b->options.logger, LOG_WARN, "cannot remove a replica's files", "directory=%s error=%s",
            e->directory, error_name(e->status));
    e->done(b, e->raft_group_id);
    free(e);
}

void erase_replica(struct broker *b, uint64_t raft_group_id,
                   void (*done)(struct broker *b, uint64_t raft_group_id))
{
    struct erasure *e = memory_zalloc(sizeof *e);
    e->broker = b;
    e->raft_group_id = raft_group_id;
    e->done = done;
    data_dir_group_path(b->options.data_dir, raft_group_id, e->directory, sizeof e->directory);
    env_work(b->env, &e->job, remove_files, on_removed);
}
