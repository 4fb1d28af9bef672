/* Stops, resumes and closes the connections of users who hold too much memory; see user_stop.h. */
#include "node/frontend/common/user_stop.h"
#include "node/frontend/common/connection.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

/* The server polls, because memory is released in many places. */
enum { POLL_MS = 20 };

/* Only requests and responses end without further input, so only they justify a stop. */
static bool must_stop(const struct connection *c)
{
    uint64_t bytes = fair_hold_user_total(&c->output_hold) + fair_hold_user_total(&c->request_hold);
    uint64_t allowed_bytes = c->server->config->clients_bytes;
    return bytes > allowed_bytes && fair_hold_lacks_memory(&c->state_hold) &&
           bytes > allowed_bytes + large_frames_overdrawn_bytes(c);
}

static bool prolongs_stop(const struct connection *c, uint64_t now_ms)
{
    /* Some connection of a stopped user exceeds this, in output or in requests. */
    size_t allowed_bytes = c->server->config->clients_bytes / 2 / c->server->connection_count;
    return (c->output_hold.amount > allowed_bytes && now_ms - c->output_progress_ms >= STALLED_OUTPUT_MS) ||
           (c->charged_bytes + c->request_hold.amount > allowed_bytes &&
            now_ms - c->stopped_ms >= USER_STOP_TIMEOUT_MS);
}

static void on_poll(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, user_stop_timer);
    for (struct list *node = list_first(&s->connections), *next; node != &s->connections; node = next) {
        struct connection *c = LIST_ITEM(node, struct connection, node);
        next = node->next;
        if (!connection_is_open(c))
            continue;
        bool must_wait = user_stop_applies(c);
        if (must_wait && prolongs_stop(c, env_now_ms(s->env))) {
            LOG_REJECTION(c, "closed a stalled connection of a user who is above its share of user_bytes",
                          "peer=%s unsent_bytes=%zu requests=%u", c->session.peer, c->unsent_bytes,
                          c->request_count);
            connection_close(c);
        } else if (!must_wait && c->is_stopped) {
            c->is_stopped = false;
            connection_resume_later(c);
            c->protocol->output_ready(c);
        }
    }
}

bool user_stop_applies(struct connection *c)
{
    struct server *s = c->server;
    if (c->state_hold.account == NULL || !must_stop(c))
        return false;
    if (!c->is_stopped) {
        c->is_stopped = true;
        c->stopped_ms = env_now_ms(s->env);
        fair_hold_deny(&c->state_hold);
    }
    if (!env_timer_running(&s->user_stop_timer))
        env_timer_start(s->env, &s->user_stop_timer, POLL_MS * NS_PER_MS, on_poll);
    return true;
}
