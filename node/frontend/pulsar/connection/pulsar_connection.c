/* The waits, the keep-alives and the end of a Pulsar connection. */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <string.h>

enum { SILENT_INTERVALS_MAX = 2 };

void pulsar_begin_wait(struct pulsar_connection *c, enum pulsar_wait wait)
{
    c->waits |= wait;
    connection_hold(&c->base);
}

void pulsar_end_wait(struct pulsar_connection *c, enum pulsar_wait wait)
{
    if ((c->waits & wait) == 0)
        return;
    c->waits &= ~(unsigned)wait;
    if (c->waits == 0)
        connection_release(&c->base);
}

void pulsar_charge_command(struct pulsar_connection *c, size_t bytes)
{
    c->base.server->requests_bytes += bytes - c->base.request_hold.amount;
    fair_hold_set(&c->base.request_hold, bytes);
}

bool pulsar_is_go_client(const struct pulsar_connection *c)
{
    const char *client = c->base.session.client_id;
    return strstr(client, "Pulsar-Go") != NULL || strstr(client, "Pulsar Go") != NULL;
}

/* ---- the end of a connection ---- */

void pulsar_finish(struct pulsar_connection *c)
{
    if (connection_is_open(&c->base))
        connection_finish(&c->base);
    c->base.protocol->end_waits(&c->base); /* This closes the consumers. */
}

void pulsar_fail(struct pulsar_connection *c, const char *text)
{
    char quoted[256];
    if (!connection_is_open(&c->base))
        return;
    c->base.server->counters.protocol_errors++;
    LOG_REJECTION(&c->base, "closed a Pulsar connection because of an error", "peer=%s detail=%s",
                  c->base.session.peer, logger_quote(quoted, sizeof(quoted), text));
    pulsar_finish(c);
}

/* ---- keep-alives ---- */

static void on_keep_alive(struct env_timer *timer)
{
    struct pulsar_connection *c = container_of(timer, struct pulsar_connection, keep_alive);
    if (c->base.paused && !connection_output_full(&c->base)) /* The node is not reading the responses. */
        c->silent_intervals = 0;
    if (c->silent_intervals++ >= SILENT_INTERVALS_MAX) {
        pulsar_fail(c, "the client does not respond to pings");
        return;
    }
    if (c->base.state == CONNECTION_OPEN)
        pulsar_send_ping(c);
    env_timer_start(c->base.server->env, timer, PULSAR_KEEP_ALIVE_MS * NS_PER_MS, on_keep_alive);
}

void pulsar_start_keep_alive(struct pulsar_connection *c)
{
    env_timer_start(c->base.server->env, &c->keep_alive, PULSAR_KEEP_ALIVE_MS * NS_PER_MS, on_keep_alive);
}

void pulsar_check_liveness(struct pulsar_connection *c)
{
    if (c->silent_intervals > SILENT_INTERVALS_MAX) /* A check is running. */
        return;
    c->silent_intervals = SILENT_INTERVALS_MAX + 1;
    env_timer_start(c->base.server->env, &c->keep_alive, PULSAR_LIVENESS_MS * NS_PER_MS, on_keep_alive);
    pulsar_send_ping(c);
}
