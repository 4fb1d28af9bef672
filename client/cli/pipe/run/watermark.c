#include "client/cli/pipe/run/watermark.h"

#include "flotilla_queues.h"
#include "proto/util/units.h"

enum { QUERY_INTERVAL_MS = 100 };

static void drop_goal(struct pipe_watermark *w)
{
    flotilla_result_free(w->goal);
    w->goal = NULL;
}

static int set_goal(struct pipe_watermark *w, struct pipe_instance *p)
{
    w->goal_ms = cli_wall_ms();
    int status =
        flotilla_topic_describe(p->client, p->plan->from.name, p->timeout_ms, &w->goal, PIPE_ERROR(p));
    for (size_t i = 0; w->goal != NULL && i < w->goal->partition_count; i++)
        if (w->goal->partitions[i]->high_watermark < 0)
            drop_goal(w);
    return status;
}

static int64_t committed_offset(const struct flotilla_offsets *offsets, uint32_t partition)
{
    for (size_t i = 0; offsets != NULL && i < offsets->count; i++)
        if (offsets->offsets[i]->partition == partition)
            return offsets->offsets[i]->offset;
    return 0;
}

static bool has_reached(struct pipe_instance *p, const struct flotilla_topic_info *goal,
                        const struct flotilla_offsets *offsets)
{
    for (size_t i = 0; i < goal->partition_count; i++) {
        const struct flotilla_partition_info *partition = goal->partitions[i];
        int64_t start = partition->log_start_offset, end = partition->high_watermark;
        if (start >= end || committed_offset(offsets, partition->index) >= end)
            continue;
        /* Retention may have deleted the remaining records meanwhile. */
        int status = flotilla_offset_list(p->client, goal->name, (int32_t)partition->index,
                                          FLOTILLA_OFFSET_BEGINNING, p->timeout_ms, &start, NULL, 0);
        if (status != 0 || start < end)
            return false;
    }
    return true;
}

/* The goal stays fixed until it is reached, because a busy pipe is never at the current end of its topic. */
static int advance_in_topic(struct pipe_watermark *w, struct pipe_instance *p)
{
    int status = w->goal == NULL ? set_goal(w, p) : 0;
    if (w->goal == NULL)
        return status;
    const struct flotilla_offsets *offsets = NULL;
    status =
        flotilla_group_offsets(p->client, p->group, w->goal->name, p->timeout_ms, &offsets, PIPE_ERROR(p));
    if (status == FLOTILLA_ERR_UNKNOWN_GROUP)
        status = 0;
    if (status == 0 && has_reached(p, w->goal, offsets)) {
        w->time_ms = w->goal_ms;
        drop_goal(w);
    }
    flotilla_result_free(offsets);
    return status;
}

/* Offsets would not do here, because one delayed message holds back a queue's ack floor. */
static int advance_in_queue(struct pipe_watermark *w, struct pipe_instance *p)
{
    int64_t now_ms = cli_wall_ms();
    const struct flotilla_queue_info *queue;
    int status = flotilla_queue_describe(p->client, p->plan->from.name, p->timeout_ms, &queue, PIPE_ERROR(p));
    if (status != 0)
        return status;
    const struct flotilla_queue_stats *stats = queue->stats;
    if (stats != NULL && stats->ready + stats->in_flight == 0)
        w->time_ms = now_ms;
    else if (w->goal_ms <= w->time_ms)
        w->goal_ms = now_ms;
    else if (stats != NULL && stats->oldest_age_ms > 0 && now_ms - (int64_t)stats->oldest_age_ms > w->goal_ms)
        w->time_ms = w->goal_ms;
    flotilla_result_free(queue);
    return 0;
}

void pipe_watermark_advance(struct pipe_watermark *w, struct pipe_instance *p)
{
    if (p->error.code != 0 || cli_now_ns() < w->next_query_ns)
        return;
    int status = p->plan->from.kind == PIPE_TOPIC ? advance_in_topic(w, p) : advance_in_queue(w, p);
    if (!pipe_error_is_transient(status))
        pipe_check(p, status);
    w->next_query_ns = cli_now_ns() + QUERY_INTERVAL_MS * NS_PER_MS;
}

void pipe_watermark_close(struct pipe_watermark *w)
{
    drop_goal(w);
}
