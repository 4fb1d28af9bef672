/* How a group ends: by a failure, or because it is closed. */
#include "node/consensus/raft_group_internal.h"
#include <stdio.h>
#include <stdlib.h>

/* ---- failing ---- */

static void on_fail(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, fail_task);
    if (g->failed_told || g->closing)
        return;
    g->failed_told = true;
    catchup_abort(g, "replica failed");
    raft_group_stop_core(g);
    if (g->callbacks->role_changed)
        g->callbacks->role_changed(g->data, RAFT_GROUP_FAILED, g->told_term, false);
    if (g->callbacks->failed)
        g->callbacks->failed(g->data, g->failed_status, g->failed_message);
}

void raft_group_fail(struct raft_group *g, int status, const char *message)
{
    if (g->failed_status != 0)
        return;
    char quoted[300];
    g->failed_status = status != 0 ? status : ERR_UNKNOWN;
    snprintf(g->failed_message, sizeof g->failed_message, "%s", message);
    LOG(g->consensus->options.logger, LOG_ERROR, "replica stopped", "group=%s cause=%s reason=%s", g->name,
        error_name(status), logger_quote(quoted, sizeof quoted, message));
    env_defer(raft_group_env(g), &g->fail_task, on_fail);
}

/* ---- closing ---- */

void raft_group_free(struct raft_group *g)
{
    struct consensus *c = g->consensus;
    raft_group_map_remove(&c->groups_by_id, g->id);
    ticks_remove(&c->ticks, g);
    queue_remove(&g->node);
    queue_remove(&g->waiting);
    election_forget(g);
    env_task_cancel(c->options.env, &g->fail_task);
    env_task_cancel(c->options.env, &g->propose_task);
    env_task_cancel(c->options.env, &g->read_task);
    env_task_cancel(c->options.env, &g->transfer_task);
    env_timer_stop(c->options.env, &g->transfer_timer);
    free(g->sends);
    free(g->gets);
    free(g->heard_ms);
    free(g->probes);
    free(g->lags);
    free(g->told_commits);
    free(g->strangers);
    free(g->survey.responses);
    free(g->name);
    free(g->directory);
    free(g);
}

static void on_log_closed(void *data)
{
    struct raft_group *g = data;
    void (*closed)(void *) = g->closed;
    void *closed_data = g->closed_data;
    raft_group_free(g);
    closed(closed_data);
}

static void on_close(struct env_task *task)
{
    on_log_closed(container_of(task, struct raft_group, close_task));
}

void raft_group_close_now(struct raft_group *g)
{
    g->close_asked = false;
    catchup_abort(g, "closing");
    contradiction_save_commit(g);
    raft_group_stop_core(g);
    raft_group_after(g);
    env_task_cancel(raft_group_env(g), &g->propose_task);
    if (g->log)
        log_close(g->log, g->close_clean && g->failed_status == 0, on_log_closed, g);
    else
        env_defer(raft_group_env(g), &g->close_task, on_close);
}

void raft_group_close(struct raft_group *g, bool clean, void (*closed)(void *data), void *data)
{
    ASSERT(!g->closing);
    g->closing = true;
    g->close_clean = clean;
    g->closed = closed;
    g->closed_data = data;
    if (g->busy)
        g->close_asked = true;
    else if (!g->opening)
        raft_group_close_now(g); /* else once it is open */
}
