/* Starts and stops a partition's coordinator, and connects its engine to the clock, the log and the
 * clients. */
#include "node/coordinator/coordinator.h"

#include "node/base/assert.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/coordinator/native/engine_classic.h"
#include "node/coordinator/state.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { TIME_SLICE_NS = 10 * 1000 * 1000 }; /* Time that the engine may use in one loop iteration. */
enum { ROLE_CHECK_MS = 1000 }; /* Interval between attempts while the cluster accepts no writes. */

/* ---- time ---- */

/* Returns the time without the wall clock, for events that store no timestamp. */
static struct engine_time monotonic_time(struct env *env)
{
    return (struct engine_time){.now_ms = env_clock_ns(env) / 1000000u};
}

struct engine_time coordinator_time(const struct group_coordinator *c)
{
    struct engine_time time = monotonic_time(c->service->options.env);
    time.wall_ms = partition_time_ms(c->state->partition);
    return time;
}

/* ---- running the engine ---- */

static void on_timer(struct env_timer *timer);

static const struct engine_topics *refresh_topics(struct group_coordinator *c)
{
    const struct groups_options *o = &c->service->options;
    uint64_t version = 0;
    const struct engine_topics *topics = o->topics(o->data, &version);
    if (topics != NULL && version != c->topics_version) {
        if (c->topics_version == UINT64_MAX)
            engine_topics_changed(c->engine);
        else
            engine_topics_changed_since(c->engine, topics, c->topics_version);
        c->topics_version = version;
    }
    return topics;
}

static void run(struct group_coordinator *c)
{
    struct engine_time time = coordinator_time(c);
    uint64_t next_ms = engine_run(c->engine, refresh_topics(c), time);
    struct env *env = c->service->options.env;
    if (next_ms < time.now_ms + ROLE_CHECK_MS && groups_role_of(c->state).rejects_writes)
        next_ms = time.now_ms + ROLE_CHECK_MS;
    if (next_ms == UINT64_MAX)
        env_timer_stop(env, &c->timer);
    else
        env_timer_start(env, &c->timer, (next_ms > time.now_ms ? next_ms - time.now_ms : 1) * 1000000u,
                        on_timer);
}

static void on_timer(struct env_timer *timer)
{
    run(container_of(timer, struct group_coordinator, timer));
}

static void on_task(struct env_task *task)
{
    run(container_of(task, struct group_coordinator, task));
}

void coordinator_run_soon(struct group_coordinator *c)
{
    env_defer(c->service->options.env, &c->task, on_task);
}

/* ---- effects ---- */

/* A transition that is being replicated. It may complete after the coordinator has stopped. */
struct pending_write {
    struct outbox_req outbox;
    struct engine_transition *transition;
    struct groups *service;
    struct group_coordinator *coordinator; /* NULL after the coordinator has stopped. */
    struct list node;
};

static void on_replicated(struct outbox_req *outbox, int status, const char *message)
{
    struct pending_write *f = container_of(outbox, struct pending_write, outbox);
    struct group_coordinator *c = f->coordinator;
    if (status != 0 && c != NULL)
        LOG(f->service->options.logger, LOG_DEBUG, "failed to replicate a consumer group transition",
            "error=%s reason=\"%s\"", error_name(status), message != NULL ? message : "");
    list_remove(&f->node);
    const char *converted = c != NULL ? engine_transition_converts(f->transition) : NULL;
    if (converted != NULL) {
        size_t bytes = engine_transition_records(f->transition)->bytes.size;
        ASSERT(c->converting_bytes >= bytes);
        c->converting_bytes -= bytes;
        /* Whatever the direction and the outcome, the table now shows whether the group is a classic one. */
        classic_coordinator_load_group(c->classic, converted);
    }
    /* If leadership was lost, the write may have committed. Report NOT_LEADER, so the client retries on the
     * new coordinator. */
    engine_transition_done(f->transition, status == ERR_OUTCOME_UNKNOWN ? ERR_NOT_LEADER : status,
                           monotonic_time(f->service->options.env));
    free(f);
    if (c == NULL)
        return;
    c->service->stats.steps += status == 0;
    coordinator_run_soon(c);
}

static void replicate(void *data, struct engine_transition *transition)
{
    struct group_coordinator *c = data;
    struct pending_write *f = memory_zalloc(sizeof(*f));
    f->transition = transition;
    f->service = c->service;
    f->coordinator = c;
    list_push(&c->pending_writes, &f->node);
    outbox_add(&c->state->outbox, engine_transition_records(transition), &f->outbox, on_replicated);
    const char *converted = engine_transition_converts(transition);
    if (converted != NULL) {
        c->converting_bytes += engine_transition_records(transition)->bytes.size;
        classic_coordinator_unload_group(c->classic, converted);
    }
}

static void respond(void *data, void *request, int status, const char *message, int64_t epoch)
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    o->respond(o->data, request, status, message, epoch);
}

static bool push(void *data, struct engine_connection *connection, const struct engine_push *p)
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    return o->push(o->data, connection, p);
}

static void polled(void *data, struct engine_poll *poll, int status, const char *message)
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    o->polled(o->data, poll, status, message);
}

static void rebalanced(void *data, const char *group, size_t members, uint64_t duration_ms)
{
    groups_note_rebalance(((struct group_coordinator *)data)->service, group, members, duration_ms);
}

static void log_event(void *data, const struct engine_log_event *n)
{
    struct group_coordinator *c = data;
    groups_log_event(c->service, n);
    if (n->change == MEMBER_JOINED)
        coordinator_convert_classic(c, n->group);
}

/* Returns true if the time slice is used up. env_now_ns is the cached start of the loop iteration. */
static bool should_yield(void *data)
{
    struct env *env = ((struct group_coordinator *)data)->service->options.env;
    return env_clock_ns(env) > env_now_ns(env) + TIME_SLICE_NS;
}

static Flotilla__ClassicValue *copy_classic(void *data, const char *group)
{
    return classic_copy_group(classic_coordinator_groups(((struct group_coordinator *)data)->classic), group);
}

static bool classic_fits(void *data, const char *group, const Flotilla__ClassicValue *value)
{
    const struct group_coordinator *c = data;
    return classic_has_capacity_for(classic_coordinator_groups(c->classic), group, value,
                                    c->converting_bytes);
}

static const char *topic_name(void *data, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    return o->topic_name(o->data, topic_id);
}

static void joined(void *data, void *request, const struct classic_joined *response)
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    o->classic.joined(o->data, request, response);
}

static void synced(void *data, void *request, const struct classic_synced *response)
{
    const struct groups_options *o = &((struct group_coordinator *)data)->service->options;
    o->classic.synced(o->data, request, response);
}

static const struct engine_effects effects = {.replicate = replicate,
                                              .respond = respond,
                                              .push = push,
                                              .log_event = log_event,
                                              .rebalanced = rebalanced,
                                              .should_yield = should_yield,
                                              .polled = polled,
                                              .copy_classic = copy_classic,
                                              .classic_fits = classic_fits,
                                              .topic_name = topic_name,
                                              .joined = joined,
                                              .synced = synced};

/* ---- start, stop ---- */

static void on_expiry(struct env_timer *timer)
{
    struct group_coordinator *c = container_of(timer, struct group_coordinator, expiry);
    coordinator_expire(c);
    env_timer_start(c->service->options.env, timer, c->service->options.expiry_check_ms * 1000000u,
                    on_expiry);
}

void coordinator_start(struct group_state *state, uint64_t term)
{
    if (state->coordinator != NULL && state->coordinator->term == term)
        return;
    /* Restart for the new term, because another node may have led in between. */
    coordinator_stop(state);
    struct groups *service = state->service;
    struct group_coordinator *c = memory_zalloc(sizeof(*c));
    c->service = service;
    c->state = state;
    c->term = term;
    list_init(&c->pending_writes);
    list_init(&c->deletions);
    c->topics_version = UINT64_MAX;
    list_push(&service->coordinators, &c->node);
    state->coordinator = c;
    struct engine_settings settings = service->options.engine;
    settings.skips_revocations = env_sabotaged(service->options.env, SABOTAGE_REVOCATION_UNCONFIRMED);
    settings.assigns_early = env_sabotaged(service->options.env, SABOTAGE_ASSIGNED_WHILE_REVOKING);
    settings.drops_owners = env_sabotaged(service->options.env, SABOTAGE_CONVERSION_DROPS_OWNERS);
    c->engine = engine_create(&state->groups, &settings, &effects, c, coordinator_time(c));
    c->classic = classic_coordinator_create(state);
    coordinator_run_soon(c);
    if (service->options.expiry_check_ms > 0)
        env_timer_start(service->options.env, &c->expiry, service->options.expiry_check_ms * 1000000u,
                        on_expiry);
}

void coordinator_stop(struct group_state *state)
{
    struct group_coordinator *c = state->coordinator;
    if (c == NULL)
        return;
    struct env *env = c->service->options.env;
    state->coordinator = NULL;
    env_timer_stop(env, &c->timer);
    env_timer_stop(env, &c->expiry);
    env_task_stop(env, &c->task);
    classic_coordinator_destroy(c->classic);
    engine_destroy(c->engine);
    while (!list_empty(&c->pending_writes)) {
        struct pending_write *f = LIST_ITEM(list_first(&c->pending_writes), struct pending_write, node);
        list_remove(&f->node);
        f->coordinator = NULL;
    }
    coordinator_detach_deletions(c);
    coordinator_stop_repetition(c);
    list_remove(&c->node);
    free(c);
}

struct engine *coordinator_engine(struct group_coordinator *c)
{
    return c->engine;
}

struct classic_coordinator *coordinator_classic(struct group_coordinator *c)
{
    return c->classic;
}

struct group_coordinator *coordinator_of(struct partition *p)
{
    struct group_state *state = partition_state(p);
    return state != NULL ? state->coordinator : NULL;
}

/* ---- events ---- */

void coordinator_join(struct group_coordinator *c, struct engine_join *join)
{
    join->mixed = classic_has_members(classic_coordinator_groups(c->classic), join->group);
    engine_join(c->engine, join, coordinator_time(c));
    coordinator_run_soon(c);
}

int coordinator_heartbeat(struct group_coordinator *c, const char *group, const char *member_id,
                          int64_t epoch, struct partition_set *owned)
{
    bool reports = owned != NULL;
    int status = engine_heartbeat(c->engine, group, member_id, epoch, owned, coordinator_time(c));
    if (reports && status == 0)
        coordinator_run_soon(c);
    return status;
}

void coordinator_leave(struct group_coordinator *c, const char *group, const char *member_id,
                       const char *instance_id, void *request)
{
    engine_leave(c->engine, group, member_id, instance_id, request, coordinator_time(c));
    coordinator_run_soon(c);
}

void coordinator_poll(struct group_coordinator *c, const char *group, struct engine_poll *poll)
{
    if (engine_poll(c->engine, group, poll, coordinator_time(c)))
        coordinator_run_soon(c);
}

int coordinator_check_poller(const struct group_coordinator *c, const char *group, const char *member_id,
                             int64_t epoch)
{
    return engine_check_poller(c->engine, group, member_id, epoch);
}

bool coordinator_has_classic_member(const struct group_coordinator *c, const char *group,
                                    const char *member_id)
{
    return engine_has_classic_member(c->engine, group, member_id);
}

bool coordinator_is_converting(const struct group_coordinator *c, const char *group)
{
    return engine_is_converting(c->engine, group);
}

void groups_connection_lost(struct groups *g, struct engine_connection *connection)
{
    bool had_members = !list_empty(&connection->sessions);
    engine_connection_lost(connection, monotonic_time(g->options.env));
    if (!had_members)
        return;
    LIST_FOR_EACH (node, &g->coordinators) {
        /* Recompute the deadlines, because the grace period may end before the timer fires. */
        coordinator_run_soon(LIST_ITEM(node, struct group_coordinator, node));
    }
}
