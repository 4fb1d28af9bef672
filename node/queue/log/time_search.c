#include "node/queue/log/time_search.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { RETRY_MS = 200 };

struct time_search {
    struct queue_log *log;
    void (*ended)(void *data);
    void *data;
    struct queue_search search;
    struct env_timer retry;
    int64_t pending_ms, found_ms; /* -1 without a pending search, and without a result. */
    int64_t found_offset;
    bool is_remote; /* The last search has needed the bucket. */
};

static void on_retry(struct env_timer *timer)
{
    struct time_search *s = container_of(timer, struct time_search, retry);
    s->ended(s->data);
}

static void on_searched(struct queue_search *search, int status, int64_t offset)
{
    struct time_search *s = container_of(search, struct time_search, search);
    int64_t time_ms = s->pending_ms;
    s->pending_ms = -1;
    if (status != 0) {
        env_timer_start(s->log->env, &s->retry, RETRY_MS * NS_PER_MS, on_retry);
        return;
    }
    s->found_ms = time_ms;
    s->found_offset = offset;
    s->ended(s->data);
    s->found_ms = -1;
}

struct time_search *time_search_create(struct queue_log *log, void (*ended)(void *data), void *data)
{
    struct time_search *s = memory_alloc(sizeof *s);
    *s = (struct time_search){log, ended, data, .search.cb = on_searched, .pending_ms = -1, .found_ms = -1};
    return s;
}

void time_search_destroy(struct time_search *s)
{
    if (s->pending_ms >= 0)
        s->log->ops->stop_search(s->log, &s->search);
    env_timer_stop(s->log->env, &s->retry);
    free(s);
}

int64_t time_search_find(struct time_search *s, int64_t time_ms)
{
    if (time_ms == s->found_ms)
        return s->found_offset;
    if (s->pending_ms < 0 && !env_timer_running(&s->retry)) {
        s->pending_ms = time_ms;
        s->is_remote = s->log->ops->is_remote != NULL && s->log->ops->offset_before(s->log, time_ms) < 0;
        s->log->ops->search(s->log, &s->search, time_ms);
    }
    return -1;
}

bool time_search_awaits_bucket(const struct time_search *s)
{
    return s->is_remote && (s->pending_ms >= 0 || env_timer_running(&s->retry));
}
