/* Drives the classic state machine with timers and replicates its records through the outbox. */
#include "node/coordinator/classic_coordinator.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/coordinator/native/engine_classic.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct classic_coordinator {
    struct group_state *state;
    struct groups *service;
    struct env *env;
    struct classic *classic;
    struct list pending_writes; /* Transitions that are being replicated. */
    struct env_timer timer;
    struct env_task task;
};

static uint64_t now_ms(struct env *env)
{
    return env_clock_ns(env) / 1000000u;
}

/* ---- running ---- */

static void on_timer(struct env_timer *timer);

static void run(struct classic_coordinator *c)
{
    uint64_t now = now_ms(c->env);
    uint64_t next = classic_run(c->classic, now);
    if (next == UINT64_MAX)
        env_timer_stop(c->env, &c->timer);
    else
        env_timer_start(c->env, &c->timer, (next > now ? next - now : 1) * 1000000u, on_timer);
}

static void on_timer(struct env_timer *timer)
{
    run(container_of(timer, struct classic_coordinator, timer));
}

static void on_task(struct env_task *task)
{
    run(container_of(task, struct classic_coordinator, task));
}

/* Recomputes the deadlines at the end of this loop iteration. */
static void run_soon(struct classic_coordinator *c)
{
    env_defer(c->env, &c->task, on_task);
}

/* ---- effects ---- */

/* A transition that is being replicated. It may complete after the coordinator has stopped. */
struct pending_write {
    struct outbox_req outbox;
    struct list node;
    struct classic_transition *transition;
    struct classic_coordinator *coordinator; /* NULL after the coordinator has stopped. */
    struct env *env;
};

static int16_t transition_error(int status)
{
    if (status == 0)
        return KAFKA_ERR_NONE;
    /* If leadership was lost, the write may have committed. Return NOT_COORDINATOR, so members retry on the
     * new coordinator. */
    bool moved = status == ERR_OUTCOME_UNKNOWN || status == ERR_NOT_LEADER || status == ERR_CANCELED;
    return moved ? KAFKA_ERR_NOT_COORDINATOR : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
}

static void on_replicated(struct outbox_req *outbox, int status, const char *message)
{
    struct pending_write *f = container_of(outbox, struct pending_write, outbox);
    struct classic_coordinator *c = f->coordinator;
    if (status != 0 && c != NULL)
        LOG(c->service->options.logger, LOG_DEBUG, "failed to replicate a classic group transition",
            "error=%s reason=\"%s\"", error_name(status), message != NULL ? message : "");
    list_remove(&f->node);
    classic_transition_done(f->transition, transition_error(status), now_ms(f->env));
    free(f);
    if (c != NULL)
        run_soon(c);
}

static void replicate(void *data, struct classic_transition *transition)
{
    struct classic_coordinator *c = data;
    struct group_records records;
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    key.group = (char *)(uintptr_t)classic_transition_group(transition);
    key.record = FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC;
    struct pending_write *f = memory_zalloc(sizeof(*f));
    f->transition = transition;
    f->coordinator = c;
    f->env = c->env;
    list_push(&c->pending_writes, &f->node);
    group_records_init(&records);
    group_records_add(&records, &key, &classic_transition_value(transition)->base);
    outbox_add(&c->state->outbox, &records, &f->outbox, on_replicated);
    group_records_close(&records);
}

static void joined(void *data, void *request, const struct classic_joined *response)
{
    const struct groups_options *o = &((struct classic_coordinator *)data)->service->options;
    o->classic.joined(o->data, request, response);
}

static void synced(void *data, void *request, const struct classic_synced *response)
{
    const struct groups_options *o = &((struct classic_coordinator *)data)->service->options;
    o->classic.synced(o->data, request, response);
}

static void log_event(void *data, const char *group, const char *member_id, const char *message,
                      int32_t generation, size_t members)
{
    groups_note_classic(((struct classic_coordinator *)data)->service, group, member_id, message, generation,
                        members);
}

static void rebalanced(void *data, const char *group, size_t members, uint64_t duration_ms)
{
    groups_note_rebalance(((struct classic_coordinator *)data)->service, group, members, duration_ms);
}

static void new_id(void *data, const char *prefix, char *out, size_t size)
{
    struct classic_coordinator *c = data;
    unsigned char u[16];
    env_random_bytes(c->env, u, sizeof(u));
    snprintf(out, size, "%.255s-%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", prefix,
             u[0], u[1], u[2], u[3], u[4], u[5], u[6], u[7], u[8], u[9], u[10], u[11], u[12], u[13], u[14],
             u[15]);
}

static int64_t wall_ms(void *data)
{
    const struct classic_coordinator *c = data;
    return partition_time_ms(c->state->partition);
}

static const struct engine_topics *topics(void *data)
{
    const struct groups_options *o = &((struct classic_coordinator *)data)->service->options;
    uint64_t version;
    return o->topics(o->data, &version);
}

static const struct classic_effects effects = {.replicate = replicate,
                                               .joined = joined,
                                               .synced = synced,
                                               .log_event = log_event,
                                               .rebalanced = rebalanced,
                                               .new_id = new_id,
                                               .wall_ms = wall_ms,
                                               .topics = topics};

/* ---- create, destroy ---- */

struct classic_coordinator *classic_coordinator_create(struct group_state *state)
{
    struct groups *service = state->service;
    struct classic_coordinator *c = memory_zalloc(sizeof(*c));
    c->state = state;
    c->service = service;
    c->env = service->options.env;
    list_init(&c->pending_writes);
    c->classic =
        classic_create(&state->classic, &service->options.classic.settings, &effects, c, now_ms(c->env));
    run_soon(c);
    return c;
}

void classic_coordinator_destroy(struct classic_coordinator *c)
{
    env_timer_stop(c->env, &c->timer);
    classic_destroy(c->classic);
    env_task_stop(c->env, &c->task);
    while (!list_empty(&c->pending_writes)) {
        struct pending_write *f = LIST_ITEM(list_first(&c->pending_writes), struct pending_write, node);
        list_remove(&f->node);
        f->coordinator = NULL;
    }
    free(c);
}

/* ---- requests ---- */

static struct engine *engine_of(const struct classic_coordinator *c)
{
    return coordinator_engine(c->state->coordinator);
}

bool classic_coordinator_forwards(const struct classic_coordinator *c, const char *group)
{
    return !classic_has_members(c->classic, group) && engine_has_members(engine_of(c), group);
}

static void forward_join(struct classic_coordinator *c, const struct classic_join *join)
{
    char id[GROUP_CLASSIC_ID_MAX + 1];
    new_id(c, join->instance_id != NULL ? join->instance_id : join->client_id, id, sizeof(id));
    coordinator_run_soon(c->state->coordinator);
    engine_classic_join(engine_of(c), join, id, coordinator_time(c->state->coordinator));
}

void classic_coordinator_join(struct classic_coordinator *c, const struct classic_join *join)
{
    /* The classic state machine rejects an invalid timeout for both. */
    if (classic_coordinator_forwards(c, join->group) &&
        classic_accepts_session_timeout(c->classic, join->session_timeout_ms)) {
        forward_join(c, join);
        return;
    }
    classic_join(c->classic, join, now_ms(c->env));
    run_soon(c);
}

void classic_coordinator_sync(struct classic_coordinator *c, const struct classic_sync *sync)
{
    if (classic_coordinator_forwards(c, sync->group)) {
        engine_classic_sync(engine_of(c), sync, coordinator_time(c->state->coordinator));
        return;
    }
    classic_sync(c->classic, sync, now_ms(c->env));
    run_soon(c);
}

int16_t classic_coordinator_heartbeat(struct classic_coordinator *c, const char *group, const char *member_id,
                                      const char *instance_id, int32_t generation)
{
    if (classic_coordinator_forwards(c, group))
        return engine_classic_heartbeat(engine_of(c), group, member_id, instance_id, generation,
                                        coordinator_time(c->state->coordinator));
    return classic_heartbeat(c->classic, group, member_id, instance_id, generation, now_ms(c->env));
}

int16_t classic_coordinator_leave(struct classic_coordinator *c, const char *group, const char *member_id,
                                  const char *instance_id)
{
    run_soon(c);
    return classic_leave(c->classic, group, member_id, instance_id, now_ms(c->env));
}

int16_t classic_coordinator_check_commit(struct classic_coordinator *c, const char *group,
                                         const char *member_id, const char *instance_id, int32_t generation)
{
    if (env_sabotaged(c->env, SABOTAGE_GENERATION_IGNORED))
        return KAFKA_ERR_NONE;
    if (engine_has_classic_member(engine_of(c), group, member_id))
        return engine_classic_check(engine_of(c), group, member_id, instance_id, generation);
    return classic_check_commit(c->classic, group, member_id, instance_id, generation, now_ms(c->env));
}

/* Cancels the request. The member's session timeout starts running again. */
void classic_coordinator_stop_wait(struct classic_coordinator *c, const char *group, void *request)
{
    engine_classic_stop_wait(engine_of(c), group, request);
    classic_stop_wait(c->classic, group, request, now_ms(c->env));
    run_soon(c);
}

void classic_coordinator_delete_group(struct classic_coordinator *c, const char *group)
{
    classic_delete_group(c->classic, group);
}

void classic_coordinator_unload_group(struct classic_coordinator *c, const char *group)
{
    classic_unload_group(c->classic, group);
}

void classic_coordinator_load_group(struct classic_coordinator *c, const char *group)
{
    classic_load_group(c->classic, group, now_ms(c->env));
    run_soon(c);
}

const struct classic *classic_coordinator_groups(const struct classic_coordinator *c)
{
    return c->classic;
}

bool classic_coordinator_keeps(const struct classic_coordinator *c, const char *group, int64_t since_ms)
{
    const Flotilla__ClassicValue *value = classic_table_find(&c->state->classic, group);
    return classic_has_members(c->classic, group) ||
           (value != NULL && (value->n_members > 0 || value->empty_since_ms >= since_ms));
}
