/* Implements the queue of connections that wait for memory for a large frame. */
#include "node/frontend/common/large_frames.h"
#include "node/frontend/common/connection.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

/* The queue polls, because memory is released in many places. */
enum { POLL_MS = 1 };

static bool has_memory_for(const struct server *s, size_t capacity)
{
    return !server_is_busy(s) && server_buffered_bytes(s) + capacity <= s->config->clients_bytes;
}

bool large_frames_admit(const struct connection *c, size_t capacity)
{
    const struct server *s = c->server;
    const struct large_frames *l = &s->large_frames;
    if (capacity <= server_fair_share(s) || (l->overdraft == c && l->is_receiving))
        return true;
    return list_empty(&l->waiting) && has_memory_for(s, capacity);
}

/* Returns true if no connection has the overdraft, after it has been revoked if that is due. */
static bool reclaim_overdraft(struct server *s)
{
    struct large_frames *l = &s->large_frames;
    struct connection *c = l->overdraft;
    if (c == NULL)
        return true;
    bool is_needed = l->is_receiving || c->charged_bytes > server_fair_share(s);
    if (is_needed && env_now_ms(s->env) - l->granted_ms < OVERDRAFT_TIMEOUT_MS)
        return false;
    l->overdraft = NULL;
    if (l->is_receiving)
        connection_reject_slow_frame(c);
    return true;
}

/* Resumes the first waiting connection. Returns false if it must wait longer. */
static bool resume_first(struct server *s)
{
    struct large_frames *l = &s->large_frames;
    struct connection *c = LIST_ITEM(list_first(&l->waiting), struct connection, input_node);
    size_t capacity = frame_reader_growth(&c->input); /* 0 if the input has been discarded. */
    if (capacity > 0 && !has_memory_for(s, capacity)) {
        if (!reclaim_overdraft(s))
            return false;
        l->overdraft = c;
        l->granted_ms = env_now_ms(s->env);
        l->is_receiving = true;
    }
    list_remove(&c->input_node);
    frame_reader_settle(&c->input);
    connection_resume_later(c);
    return true;
}

static void on_poll(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, large_frames.poll);
    while (!list_empty(&s->large_frames.waiting)) {
        if (!resume_first(s)) {
            env_timer_start(s->env, timer, POLL_MS * NS_PER_MS, on_poll);
            return;
        }
    }
}

void large_frames_wait(struct connection *c)
{
    struct large_frames *l = &c->server->large_frames;
    list_push(&l->waiting, &c->input_node);
    if (!env_timer_running(&l->poll))
        env_timer_start(c->server->env, &l->poll, 0, on_poll);
}

void large_frames_note_frame(const struct connection *c)
{
    if (c->server->large_frames.overdraft == c)
        c->server->large_frames.is_receiving = false;
}

void large_frames_note_closed(const struct connection *c)
{
    if (c->server->large_frames.overdraft == c)
        c->server->large_frames.overdraft = NULL;
}
