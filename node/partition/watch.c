/* Notifies watchers when the high watermark advances or the partition is no longer served. */
#include "node/partition/internal.h"

static void enqueue(struct partition *p, struct partition_watcher *w)
{
    w->seen = p->announced_high_watermark;
    list_push(&p->watchers, &w->node);
}

int partition_watch(struct partition *p, struct partition_watcher *w,
                    void (*cb)(struct partition_watcher *w, int status))
{
    w->cb = cb;
    list_init(&w->node);
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(p, &leader_id, &leader_epoch);
    if (status == 0)
        enqueue(p, w);
    return status;
}

void partition_watch_follower(struct partition *p, struct partition_watcher *w,
                              void (*cb)(struct partition_watcher *w, int status))
{
    w->cb = cb;
    enqueue(p, w);
}

void partition_unwatch(struct partition_watcher *w)
{
    list_remove(&w->node);
}

/* The loop restarts at the head of the queue each time, because a callback may unwatch any watcher. */
bool watch_wake(struct partition *p, unsigned limit)
{
    for (unsigned woken = 0; !list_empty(&p->watchers); woken++) {
        struct partition_watcher *w = LIST_ITEM(list_first(&p->watchers), struct partition_watcher, node);
        if (w->seen == p->announced_high_watermark)
            break;
        if (woken == limit)
            return false;
        list_remove(&w->node);
        enqueue(p, w);
        w->cb(w, 0);
    }
    return true;
}

bool watch_fail(struct partition *p, unsigned limit)
{
    for (unsigned failed = 0; !list_empty(&p->watchers) && failed < limit; failed++) {
        struct partition_watcher *w = LIST_ITEM(list_first(&p->watchers), struct partition_watcher, node);
        list_remove(&w->node);
        w->cb(w, ERR_NOT_LEADER);
    }
    return list_empty(&p->watchers);
}
