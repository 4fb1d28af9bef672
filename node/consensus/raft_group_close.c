/* Stopping a replica, because it has failed or is being closed. */
#include "node/consensus/raft_group_internal.h"
#include <inttypes.h>
#include <stdlib.h>

void raft_group_stop(struct raft_group *g, enum replica_activity next)
{
    if (!raft_group_is_running(g))
        return;

    quiescence_wake(g);
    sm_move(&g->states.activity, next); /* First, so that no callback below can re-enter libraft. */

    transfer_abort(g, ERR_CANCELED);
    change_stop(g);
    proposals_fail(g);
    read_index_fail(g);
    libraft_close(g->libraft);
    leader_resign(g);
    raft_outbox_clear(&g->outbox);
    large_snapshot_stop(g);
    deleted_range_stop(g);
}

/* ---- failing ---- */

static void on_fail(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, life.fail_task);
    ASSERT(!g->drive.is_active); /* The owner may close the replica from its callback. */
    if (raft_group_is_closing(g))
        return;

    catchup_abort(g, "replica failed");
    raft_group_stop(g, ACTIVITY_STOPPED);
    if (g->callbacks->role_changed)
        g->callbacks->role_changed(g->data, RAFT_GROUP_FAILED, g->drive.reported.term, false);
    if (g->callbacks->failed)
        g->callbacks->failed(g->data, g->life.failure);
}

void raft_group_fail(struct raft_group *g, int status, const char *format, ...)
{
    if (raft_group_has_failed(g))
        return;

    struct error error;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&error, status != 0 ? status : ERR_UNKNOWN, format, arguments);
    va_end(arguments);
    g->life.failure = error_clone(&error);

    char quoted[300];
    LOG(g->consensus->options.logger, LOG_ERROR, "replica stopped", "group=%s cause=%s reason=%s", g->name,
        error_name(status), logger_quote(quoted, sizeof quoted, error_describe(&error)));
    env_defer(raft_group_env(g), &g->life.fail_task, on_fail);
}

void raft_group_reject_entry(struct raft_group *g, uint64_t index, int status)
{
    raft_group_fail(g, status, "the committed entry %" PRIu64 " %s", index,
                    status == ERR_UNSUPPORTED_VERSION ? "needs a later version of Flotilla; upgrade this node"
                                                      : "is malformed, or does not fit the replica's state");
}

/* ---- closing ---- */

/* Asserts that every request has had its callback, and that no message or transfer of entries remains. */
static void check_is_drained(const struct raft_group *g)
{
    ASSERT(!raft_group_is_running(g));
    ASSERT(g->proposals.batched_count == 0 && g->proposals.inflight_bytes == 0);
    ASSERT(list_empty(&g->proposals.unstored) && list_empty(&g->proposals.stored));
    ASSERT(list_empty(&g->reads.current) && list_empty(&g->reads.next));
    ASSERT(g->transfer.state == TRANSFER_NONE && g->change.state == CHANGE_NONE);
    ASSERT(list_empty(&g->inbox.held) && list_empty(&g->inbox.held_results));
    ASSERT(list_empty(&g->outbox.frames));
    ASSERT(g->catchup == NULL && g->patching.fetch == NULL && g->large_snapshots.fetch == NULL);
}

void raft_group_free(struct raft_group *g)
{
    struct consensus *c = g->consensus;
    check_is_drained(g);

    id_map_remove(&c->groups_by_id, g->id);
    ticks_remove(&c->ticks, g);
    list_remove(&g->node);
    list_remove(&g->waiting);
    election_close(g);
    env_task_stop(c->options.env, &g->life.fail_task);
    env_task_stop(c->options.env, &g->proposals.append_task);
    append_ticket_stop(&g->proposals.ticket);
    env_task_stop(c->options.env, &g->reads.start_task);
    env_task_stop(c->options.env, &g->transfer.start_task);
    env_timer_stop(c->options.env, &g->transfer.timer);
    libraft_destroy(g->libraft);
    followers_close(&g->followers);
    members_close(&g->members);
    free(g->name);
    free(g->life.directory);
    free(g->life.failure);
    free(g);
}

static void on_log_closed(void *data)
{
    struct raft_group *g = data;
    void (*closed)(void *) = g->life.closed;
    void *closed_data = g->life.closed_data;
    raft_group_free(g);
    closed(closed_data);
}

static void on_close(struct env_task *task)
{
    on_log_closed(container_of(task, struct raft_group, life.close_task));
}

void raft_group_close_now(struct raft_group *g)
{
    ASSERT(sm_is(&g->states.lifecycle, LIFECYCLE_CLOSING));

    catchup_abort(g, "closing");
    patch_fetch_abort(g);
    contradiction_save_commit(g);
    raft_group_stop(g, ACTIVITY_STOPPED);
    raft_group_advance(g);
    env_task_stop(raft_group_env(g), &g->proposals.append_task);
    append_ticket_stop(&g->proposals.ticket);
    if (g->log)
        log_close(g->log, g->life.close_clean && !raft_group_has_failed(g), on_log_closed, g);
    else
        env_defer(raft_group_env(g), &g->life.close_task, on_close);
}

void raft_group_close(struct raft_group *g, bool clean, void (*closed)(void *data), void *data)
{
    ASSERT(!raft_group_is_closing(g));
    g->life.close_clean = clean;
    g->life.closed = closed;
    g->life.closed_data = data;

    if (raft_group_is_opening(g)) {
        sm_move(&g->states.lifecycle, LIFECYCLE_OPEN_CANCELED);
    } else if (g->drive.is_active) {
        sm_move(&g->states.lifecycle, LIFECYCLE_CLOSE_DEFERRED);
    } else {
        sm_move(&g->states.lifecycle, LIFECYCLE_CLOSING);
        raft_group_close_now(g);
    }
}
