/* Explains what a move waits for, and finds the cycles of full queues.
 *
 * A moving message can keep its queue from delivering or accepting others: it blocks its key, or counts
 * against a limit. Full queues that move messages to each other can therefore deadlock. Definitions do not
 * show that, because routes depend on the messages and on redrives, so the movers detect it by path pushing
 * (Obermarck, "Distributed Deadlock Detection Algorithm", 1982). A full target responds with the path of logs
 * that it waits for. A log that finds itself in such a path accepts the letters of its predecessor beyond its
 * limits. It takes the excess itself, because it could otherwise go on filling its target, which might never
 * notice the cycle.
 *
 * A log follows only one of its full targets, for as long as that stays full. That suffices, because in a
 * deadlock every path leads into a cycle. Nothing is replicated: the probes of full targets renew the paths.
 */
#include "node/queue/move/mover_internal.h"

#include "node/env/sabotage.h"
#include "proto/error.h"

enum {
    PATH_LOGS_MAX = 256,   /* A longer path counts as a cycle. */
    CYCLE_VALID_MS = 2000, /* Several probes of a full target. */
    SILENT_MS = 5000,      /* A target that has confirmed nothing for this long is not merely busy. */
};

/* ---- cycles ---- */

static uint64_t *path_of(const struct mover *m)
{
    return (uint64_t *)(void *)m->awaited_logs.data;
}

/* Returns true if this log still waits for the first one of its path. */
static bool has_path(const struct mover *m)
{
    const struct move_target *t =
        m->awaited_logs.size > 0 ? move_table_target(&m->ahead, path_of(m)[0]) : NULL;
    return t != NULL && t->unconfirmed_count > 0 && t->progress.error == ERR_QUEUE_FULL;
}

void move_waits_report(const struct mover *m, Flotilla__QueueMoved *moved)
{
    if (moved->error != ERR_QUEUE_FULL || !has_path(m) || !m->engine.awaits_moves(m->engine.data))
        return;
    moved->awaited_logs = path_of(m);
    moved->n_awaited_logs = m->awaited_logs.size / sizeof(uint64_t);
}

/* A target that waits for no other log cannot be part of a cycle, so it must not hide one that may be. */
static bool should_follow(const struct mover *m, const Flotilla__QueueMoved *moved)
{
    return !has_path(m) || path_of(m)[0] == moved->target_log_id ||
           (m->awaited_logs.size == sizeof(uint64_t) && moved->n_awaited_logs > 0);
}

void move_waits_note_response(struct mover *m, const Flotilla__QueueMoved *moved)
{
    if (moved->target_log_id == m->cycle.target_id)
        m->cycle.until_ms = 0;
    if (moved->error != ERR_QUEUE_FULL)
        return;
    size_t others = 0;
    while (others < moved->n_awaited_logs && others + 1 < PATH_LOGS_MAX &&
           moved->awaited_logs[others] != m->log->id)
        others++;
    if (should_follow(m, moved)) {
        bytes_clear(&m->awaited_logs);
        bytes_append(&m->awaited_logs, &moved->target_log_id, sizeof(uint64_t));
        if (others > 0)
            bytes_append(&m->awaited_logs, moved->awaited_logs, others * sizeof(uint64_t));
    }
    if (others < moved->n_awaited_logs && mover_now_ms(m) >= m->cycle.until_ms) {
        uint64_t last = others > 0 ? moved->awaited_logs[others - 1] : moved->target_log_id;
        m->cycle =
            (struct wait_cycle){moved->target_log_id, moved->awaited_logs[others] == m->log->id ? last : 0,
                                mover_now_ms(m) + CYCLE_VALID_MS};
    }
}

bool move_waits_for_source(const struct mover *m, uint64_t source_log_id)
{
    return mover_now_ms(m) < m->cycle.until_ms &&
           (m->cycle.source_id == source_log_id || m->cycle.source_id == 0) &&
           m->engine.awaits_moves(m->engine.data) && !env_sabotaged(m->log->env, SABOTAGE_CYCLE_UNBROKEN);
}

/* ---- obstacles ---- */

uint64_t move_waits_queue_of_log(const struct metadata *metadata, uint64_t log_id)
{
    if (log_id & QUEUE_LOG_TRANSIENT)
        return log_id & ~QUEUE_LOG_TRANSIENT;
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(metadata, log_id, &partition);
    if (topic == NULL)
        return 0;
    const struct queue_meta *stream = metadata_stream_of_topic(metadata, topic->id);
    return stream != NULL ? stream->id : topic->queue_id;
}

/* Replicas that cannot write have no leader, or one that commits nothing, although their nodes run. */
static enum queue_obstacle obstacle_of_silence(const struct mover *m, uint64_t log_id)
{
    if (m->runtime->lacks_space != NULL && m->runtime->lacks_space(m->runtime->data, log_id))
        return OBSTACLE_TARGET_DISK_FULL;
    return OBSTACLE_TARGET_UNAVAILABLE;
}

static enum queue_obstacle obstacle_of_target(const struct mover *m, const struct move_target *target,
                                              uint64_t *target_queue_id)
{
    *target_queue_id = move_waits_queue_of_log(mover_stale_metadata(m), target->log_id);
    if (m->runtime->leader(m->runtime->data, target->log_id).node_id == 0)
        return obstacle_of_silence(m, target->log_id);

    switch (target->progress.error) {
    case ERR_QUEUE_FULL:
        return OBSTACLE_TARGET_FULL;
    case ERR_OVERLOADED:
        return OBSTACLE_TARGET_OVERLOADED;
    case ERR_READ_ONLY:
        return OBSTACLE_TARGET_DISK_FULL;
    case ERR_STORAGE_QUOTA_EXCEEDED:
        return OBSTACLE_TARGET_OVER_QUOTA;
    default:
        if (mover_now_ms(m) - target->progress.progress_ms < SILENT_MS)
            return OBSTACLE_NONE;
        return obstacle_of_silence(m, target->log_id);
    }
}

static enum queue_obstacle obstacle_of_list(const struct mover *m, const struct wait_list *list,
                                            int64_t offset, uint64_t *target_queue_id)
{
    const struct move_target *target = move_table_target(&m->ahead, list->key.log_id);
    if (list->obstacle != OBSTACLE_NONE && (!sm_is(&list->state, WAIT_FOR_ROOM) || offset < list->cursor)) {
        *target_queue_id = list->obstacle_queue_id;
        return list->obstacle;
    }
    return target != NULL && target->unconfirmed_count > 0 ? obstacle_of_target(m, target, target_queue_id)
                                                           : OBSTACLE_NOT_ROUTED;
}

enum queue_obstacle mover_obstacle(const struct mover *m, uint64_t queue_id, int64_t offset,
                                   uint64_t *target_queue_id)
{
    const struct move_key key = {queue_id, offset};
    const struct move *move = move_table_move(&m->ahead, key);
    const struct wait_list *list = move_table_next_wait(&m->ahead, key, NULL);
    if (list == NULL && (move == NULL || sm_is(&move->state, MOVE_NEEDS_ROUTE)))
        return OBSTACLE_NOT_ROUTED;
    enum queue_obstacle found = OBSTACLE_NONE;
    for (const struct leg *leg = move != NULL ? move->legs : NULL; leg != NULL && found == OBSTACLE_NONE;
         leg = leg->next)
        if (!list_empty(&leg->node))
            found = obstacle_of_target(m, leg->target, target_queue_id);
    for (; list != NULL && found == OBSTACLE_NONE; list = move_table_next_wait(&m->ahead, key, list))
        found = obstacle_of_list(m, list, offset, target_queue_id);
    return found;
}
