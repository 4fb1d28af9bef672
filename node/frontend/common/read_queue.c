/* Implements the queue of readers that wait for memory for records. */
#include "node/frontend/common/connection.h"
#include "node/frontend/common/read_queue.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { CHECK_INTERVAL_MS = 100 };

/* Input buffers do not count, because a partial frame may hold its memory indefinitely. */
static bool has_memory(const struct server *s, const struct read_ticket *ticket)
{
    size_t used_bytes = s->unsent_bytes + service_read_bytes(s->service) + s->read_queue.reserved_bytes;
    return !fair_hold_must_wait(&ticket->hold, 0, used_bytes >= s->config->clients_bytes);
}

static void grant(struct server *s, struct read_ticket *ticket)
{
    ticket->state = READ_TICKET_GRANTED;
    s->read_queue.reserved_bytes += READ_TICKET_BYTES;
    fair_hold_set(&ticket->hold, READ_TICKET_BYTES);
}

static bool serve_ticket(struct list *node, void *data)
{
    struct server *s = data;
    struct read_ticket *ticket = LIST_ITEM(node, struct read_ticket, node);
    bool is_granted = has_memory(s, ticket);
    if (!is_granted && env_now_ms(s->env) < ticket->deadline_ms)
        return false;
    list_remove(&ticket->node);
    ticket->state = READ_TICKET_IDLE;
    if (is_granted)
        grant(s, ticket);
    else
        fair_hold_close(&ticket->hold);
    ticket->cb(ticket, is_granted);
    return true;
}

static void serve_waiting(struct server *s)
{
    (void)fair_pool_serve(&s->output_pool, serve_ticket, s);
}

static bool is_above_half(const struct server *s)
{
    return s->unsent_bytes > s->config->clients_bytes / 2;
}

/* Output may keep half of the memory indefinitely, because the other half lets readers make progress. A user
 * above its share has no such allowance while its own readers wait. */
static void close_stalled_connections(struct server *s)
{
    size_t allowed_bytes = s->config->clients_bytes / 2;
    bool was_above_half = is_above_half(s);
    for (struct list *node = list_first(&s->connections), *next; node != &s->connections; node = next) {
        struct connection *c = LIST_ITEM(node, struct connection, node);
        next = node->next;
        bool blocks_readers = was_above_half || (fair_hold_has_waiters(&c->output_hold) &&
                                                 fair_hold_must_wait(&c->output_hold, 0, false));
        if (!blocks_readers || c->unsent_bytes + c->withheld_bytes <= allowed_bytes / s->connection_count ||
            env_now_ms(s->env) - c->output_progress_ms < STALLED_OUTPUT_MS)
            continue;
        LOG_REJECTION(c, "closed a connection that did not read its responses while others waited for memory",
                      "peer=%s unsent_bytes=%zu", env_stream_peer(c->stream), c->unsent_bytes);
        connection_close(c);
    }
}

static void on_check(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, read_queue.check);
    bool has_waiters = fair_pool_may_have_waiters(&s->output_pool);
    if (!has_waiters && !is_above_half(s))
        return;
    env_timer_start(s->env, timer, CHECK_INTERVAL_MS * NS_PER_MS, on_check);
    if (has_waiters || pools_output_is_awaited(&s->service->sessions))
        close_stalled_connections(s);
    serve_waiting(s);
}

static void on_grant(struct env_task *task)
{
    serve_waiting(container_of(task, struct server, read_queue.grant));
}

bool read_queue_acquire(struct connection *c, struct read_ticket *ticket,
                        void (*cb)(struct read_ticket *ticket, bool is_granted))
{
    struct server *s = c->server;
    struct read_queue *q = &s->read_queue;
    fair_hold_copy(&ticket->hold, &c->output_hold);
    if (!fair_hold_has_waiters(&ticket->hold) && has_memory(s, ticket)) {
        grant(s, ticket);
        return true;
    }
    ticket->state = READ_TICKET_WAITING;
    ticket->deadline_ms = env_now_ms(s->env) + READ_TICKET_WAIT_MS;
    ticket->cb = cb;
    fair_hold_enqueue(&ticket->hold, &ticket->node);
    if (!env_timer_running(&q->check))
        env_timer_start(s->env, &q->check, CHECK_INTERVAL_MS * NS_PER_MS, on_check);
    return false;
}

void read_queue_release(struct server *s, struct read_ticket *ticket)
{
    if (ticket->state == READ_TICKET_WAITING) {
        list_remove(&ticket->node);
    } else if (ticket->state == READ_TICKET_GRANTED) {
        s->read_queue.reserved_bytes -= READ_TICKET_BYTES;
        read_queue_wake(s);
    }
    ticket->state = READ_TICKET_IDLE;
    fair_hold_close(&ticket->hold);
}

void read_queue_watch_output(struct server *s)
{
    if (is_above_half(s) && !env_timer_running(&s->read_queue.check))
        env_timer_start(s->env, &s->read_queue.check, CHECK_INTERVAL_MS * NS_PER_MS, on_check);
}

void read_queue_wake(struct server *s)
{
    /* The timer runs while tickets wait. */
    if (env_timer_running(&s->read_queue.check))
        env_defer(s->env, &s->read_queue.grant, on_grant);
}
