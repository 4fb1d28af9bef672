/* Implements the queue of connections that wait for memory for a large frame. */
#include "node/frontend/common/large_frames.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/user_stop.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

/* The queue polls, because memory is released in many places. */
enum { POLL_MS = 1 };

static bool has_memory_for(const struct connection *c, size_t capacity)
{
    bool is_full = server_buffered_bytes(c->server) + capacity > c->server->config->clients_bytes;
    return !connection_is_busy(c) && !fair_hold_must_wait(&c->input_hold, capacity, is_full);
}

/* Returns the overdraft that the connection has, or NULL. */
static struct overdraft *overdraft_of(const struct connection *c)
{
    for (unsigned i = 0; i < OVERDRAFTS; i++)
        if (c->server->large_frames.overdrafts[i].connection == c)
            return &c->server->large_frames.overdrafts[i];
    return NULL;
}

bool large_frames_admit(const struct connection *c, size_t capacity)
{
    const struct overdraft *o = overdraft_of(c);
    if (capacity <= connection_fair_share(c) || (o != NULL && o->is_receiving))
        return true;
    return !fair_hold_has_waiters(&c->input_hold) && has_memory_for(c, capacity);
}

/* Returns true if the overdraft is free, after it has been revoked if that is due. */
static bool reclaim(struct overdraft *o)
{
    struct connection *c = o->connection;
    if (c == NULL)
        return true;
    bool is_needed = o->is_receiving || c->charged_bytes > connection_fair_share(c);
    if (is_needed && env_now_ms(c->server->env) - o->granted_ms < OVERDRAFT_TIMEOUT_MS)
        return false;
    o->connection = NULL;
    if (o->is_receiving)
        connection_reject_slow_frame(c);
    return true;
}

/* Returns a free overdraft, or NULL. A user who has one can only get that one again. */
static struct overdraft *find_overdraft(const struct connection *c)
{
    struct overdraft *all = c->server->large_frames.overdrafts, *unused = NULL;
    for (unsigned i = 0; i < OVERDRAFTS; i++) {
        if (all[i].connection == NULL)
            unused = &all[i];
        else if (all[i].connection->input_hold.account == c->input_hold.account)
            return reclaim(&all[i]) ? &all[i] : NULL;
    }
    for (unsigned i = 0; unused == NULL && i < OVERDRAFTS; i++)
        unused = reclaim(&all[i]) ? &all[i] : NULL;
    return unused;
}

/* Resumes a waiting connection. Returns false if it must wait longer. */
static bool resume(struct list *node, void *data)
{
    const struct server *s = data;
    struct connection *c = LIST_ITEM(node, struct connection, input_node);
    size_t capacity = frame_reader_growth(&c->input); /* 0 if the input has been discarded. */
    if (capacity > 0 && !has_memory_for(c, capacity)) {
        struct overdraft *o = find_overdraft(c);
        if (o == NULL || user_stop_applies(c))
            return false;
        *o = (struct overdraft){c, env_now_ms(s->env), .is_receiving = true};
    }
    list_remove(&c->input_node);
    frame_reader_settle(&c->input);
    connection_count_input(c);
    connection_resume_later(c);
    return true;
}

static void on_poll(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, large_frames.poll);
    if (fair_pool_serve(&s->input_pool, resume, s))
        env_timer_start(s->env, timer, POLL_MS * NS_PER_MS, on_poll);
}

void large_frames_wait(struct connection *c)
{
    struct large_frames *l = &c->server->large_frames;
    fair_hold_enqueue(&c->input_hold, &c->input_node);
    if (!env_timer_running(&l->poll))
        env_timer_start(c->server->env, &l->poll, 0, on_poll);
}

size_t large_frames_overdrawn_bytes(const struct connection *c)
{
    for (unsigned i = 0; i < OVERDRAFTS; i++) {
        const struct connection *owner = c->server->large_frames.overdrafts[i].connection;
        if (owner != NULL && owner->input_hold.account == c->input_hold.account)
            return owner->charged_bytes;
    }
    return 0;
}

void large_frames_note_frame(const struct connection *c)
{
    struct overdraft *o = overdraft_of(c);
    if (o != NULL)
        o->is_receiving = false;
}

void large_frames_note_closed(const struct connection *c)
{
    for (struct overdraft *o; (o = overdraft_of(c)) != NULL;)
        o->connection = NULL;
}
