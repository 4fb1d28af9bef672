/* Request ordering and muting of a Kafka connection. */
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/connection/kafka_request.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

static void mute_for(struct kafka_connection *c, uint64_t delay_ns);

/* ---- request ordering ---- */

static struct request *first(const struct list *q)
{
    return LIST_ITEM(list_first(q), struct request, node);
}

static bool may_begin(struct kafka_connection *c)
{
    if (list_empty(&c->waiting) || connection_output_full(&c->base) || env_timer_running(&c->muted))
        return false;
    if (list_empty(&c->running))
        return true;
    return c->running_others == 0 && kafka_request_is_produce(first(&c->waiting));
}

/* The time slice, within one loop iteration, for requests that queued up behind a slow request. */
struct time_slice {
    unsigned begun;
    uint64_t end_ns;
};

/* Counts a request and returns true if it may start within the time slice. The slice begins with the second
 * request, so the common case of a single request does not read the clock. */
static bool time_slice_admit(struct time_slice *time_slice, struct env *env)
{
    time_slice->begun++;
    if (time_slice->begun == 2)
        time_slice->end_ns = env_clock_ns(env) + CONNECTION_TIME_SLICE_MS * NS_PER_MS;
    return time_slice->begun <= 2 || env_clock_ns(env) <= time_slice->end_ns;
}

static void on_turn(struct env_timer *timer)
{
    struct kafka_connection *c = container_of(timer, struct kafka_connection, muted);
    kafka_connection_advance(c);
}

/* Delays a produce request while its budget is in debt, which other connections may have caused. The
 * connection keeps reading, to notice a client that gives up. If that client expects acknowledgements, it has
 * probably sent the request again, so it yields to the others and may reach the stall timeout. */
static bool awaits_quota(struct kafka_connection *c, const struct request *r)
{
    struct session *session = &c->base.session;
    struct kafka_request_header header = {0};
    size_t size;
    if (!kafka_request_is_produce(r) || login_is_required(&c->base.login) ||
        kafka_request_header_decode(r->payload.data, r->payload.size, &header, &size) != 0)
        return false;
    session_set_client_id(session, header.client_id.data,
                          header.client_id.size > 0 ? (size_t)header.client_id.size : 0);
    bool has_given_up = c->base.input_ended && !c->produces_without_acks;
    uint32_t delay_ms =
        has_given_up ? session_charge(session, QUOTA_PRODUCE, 0) : session_turn_ms(session, QUOTA_PRODUCE);
    if (delay_ms == 0)
        return false;
    env_timer_start(c->base.server->env, &c->muted, delay_ms * NS_PER_MS, on_turn);
    if (!has_given_up)
        connection_keep_alive(&c->base);
    return true;
}

static bool step(struct kafka_connection *c, struct time_slice *time_slice)
{
    if (!list_empty(&c->running) && first(&c->running)->responded) {
        kafka_request_send(first(&c->running));
        return true;
    }
    if (!may_begin(c) || awaits_quota(c, first(&c->waiting)))
        return false;
    if (!time_slice_admit(time_slice, c->base.server->env)) {
        mute_for(c, 0); /* Yield until the next loop iteration. */
        return false;
    }
    kafka_request_begin(first(&c->waiting));
    if (c->running_others > 0 && connection_is_leaving(&c->base))
        kafka_request_end_waits(c);
    return true;
}

void kafka_connection_advance(struct kafka_connection *c)
{
    if (c->advancing)
        return;
    struct time_slice time_slice = {0};
    c->advancing = true;
    while (connection_is_open(&c->base) && step(c, &time_slice))
        ;
    c->advancing = false;
}

static void on_later(struct env_task *task)
{
    kafka_connection_advance(container_of(task, struct kafka_connection, later));
}

void kafka_connection_advance_later(struct kafka_connection *c)
{
    if (!c->advancing)
        env_defer(c->base.server->env, &c->later, on_later);
}

/* ---- muting ---- */

void kafka_connection_unmute(struct kafka_connection *c)
{
    env_timer_stop(c->base.server->env, &c->muted);
    connection_release(&c->base);
    kafka_connection_advance(c);
}

static void on_unmute(struct env_timer *timer)
{
    kafka_connection_unmute(container_of(timer, struct kafka_connection, muted));
}

static void mute_for(struct kafka_connection *c, uint64_t delay_ns)
{
    env_timer_start(c->base.server->env, &c->muted, delay_ns, on_unmute);
    connection_hold(&c->base);
}

void kafka_connection_mute(struct kafka_connection *c, uint32_t ms)
{
    struct env *env = c->base.server->env;
    uint64_t delay_ns = ms * NS_PER_MS;
    if (ms == 0 || c->muted_until_ns >= env_now_ns(env) + delay_ns)
        return;
    c->muted_until_ns = env_now_ns(env) + delay_ns;
    mute_for(c, delay_ns);
}
