/* Accepts a client's messages, limits their memory, and reports each when all its appenders and all earlier
 * messages are done. publisher_placing.c passes them to the appenders. */
#include "node/service/queues/publish/publisher.h"
#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/env/limit_usage.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/publish/events.h"
#include "node/service/queues/publish/fifo_claim.h"
#include "node/service/queues/publish/publisher_internal.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

/* The messages of a destroyed publisher wait this long for a leader, unless they have a timeout. */
enum { ORPHAN_TIMEOUT_MS = 60000 };

static void on_report(struct env_task *task);

void publisher_report_soon(struct publisher *p)
{
    env_defer(p->router->env, &p->report, on_report);
}

/* ---- the life of a message ---- */

#define HELD_STATES     (SM_BIT(PUBLISH_HELD) | SM_BIT(PUBLISH_CHECKING))
#define REPORTED_STATES (SM_BIT(PUBLISH_ABANDONED) | SM_BIT(PUBLISH_REPORTED))
#define PLACED_STATES   (SM_BIT(PUBLISH_STORING) | SM_BIT(PUBLISH_DONE))

static void check_message(const struct state_machine *sm)
{
    const struct publisher_message *m = container_of(sm, struct publisher_message, state);
    const bool is_held = sm_is_any(sm, HELD_STATES), is_reported = sm_is_any(sm, REPORTED_STATES);

    ASSERT(is_held == !list_empty(&m->held_node));
    ASSERT(is_reported == (m->publisher == NULL));
    ASSERT(!is_held || (m->copy != NULL && m->outcome.status == 0));
    ASSERT(!is_reported || m->claim == NULL);
    /* Only a timeout or the node's stop reports a message that is still in use. */
    if (sm_is_any(sm, SM_BIT(PUBLISH_FAILED_IN_CHECK) | SM_BIT(PUBLISH_ABANDONED)))
        ASSERT(m->outcome.status != 0);
    if (!sm_is(sm, PUBLISH_ABANDONED))
        ASSERT(sm_is(sm, PUBLISH_STORING) == (m->open_appends > 0));
}

static const struct sm_state message_states[] = {
    [PUBLISH_NEW] = {"new", SM_BIT(PUBLISH_HELD) | PLACED_STATES},
    [PUBLISH_HELD] = {"held", SM_BIT(PUBLISH_CHECKING) | PLACED_STATES | SM_BIT(PUBLISH_REPORTED)},
    [PUBLISH_CHECKING] = {"checking",
                          SM_BIT(PUBLISH_HELD) | SM_BIT(PUBLISH_FAILED_IN_CHECK) | SM_BIT(PUBLISH_ABANDONED)},
    [PUBLISH_FAILED_IN_CHECK] = {"failed in a check", SM_BIT(PUBLISH_DONE) | SM_BIT(PUBLISH_ABANDONED)},
    [PUBLISH_STORING] = {"storing", SM_BIT(PUBLISH_DONE) | SM_BIT(PUBLISH_ABANDONED)},
    [PUBLISH_DONE] = {"done", SM_BIT(PUBLISH_REPORTED)},
    [PUBLISH_ABANDONED] = {"abandoned", SM_BIT(PUBLISH_REPORTED)},
    [PUBLISH_REPORTED] = {"reported", 0},
};
static const struct sm_type message_type = SM_TYPE("published message", message_states, check_message);

bool publisher_message_is_done(const struct publisher_message *m)
{
    return sm_is_any(&m->state, SM_BIT(PUBLISH_DONE) | SM_BIT(PUBLISH_FAILED_IN_CHECK));
}

void publisher_message_end_placing(struct publisher_message *m)
{
    publisher_forget_locations(m);
    list_remove(&m->held_node);
    if (sm_is(&m->state, PUBLISH_CHECKING))
        sm_move(&m->state, PUBLISH_FAILED_IN_CHECK);
    else
        sm_move(&m->state, m->open_appends > 0 ? PUBLISH_STORING : PUBLISH_DONE);
}

/* ---- memory limits ---- */

static bool node_is_full(const struct queue_router *r)
{
    return r->publish_bytes >= r->service->config->queue_publish_bytes;
}

/* A publisher with nothing pending is exempt from the node's limit. Otherwise one queue without a leader
 * could stop the publishers to all other queues. */
static bool exceeds_limits(const struct publisher *p)
{
    bool lacks_memory = p->bytes > 0 && fair_hold_must_wait(&p->user, 0, node_is_full(p->router));
    if (lacks_memory)
        limit_reached(p->router->env, LIMIT_PUBLISH_BYTES);
    return !limit_admits(p->router->env, LIMIT_PUBLISHER_BYTES, p->bytes + 1) ||
           env_timer_running(&p->quota_delay) || lacks_memory;
}

void publisher_message_charge(struct publisher_message *m, size_t bytes)
{
    m->size += bytes;
    m->publisher->bytes += bytes;
    m->router->publish_bytes += bytes;
    fair_hold_set(&m->hold, m->size);
}

void publisher_message_free(struct publisher_message *m)
{
    sm_move(&m->state, PUBLISH_REPORTED);

    struct queue_router *r = m->router;
    bool was_full = node_is_full(r);
    r->publish_bytes -= m->size;
    fair_hold_close(&m->hold);
    publisher_release_copies(m);
    if (was_full && !node_is_full(r)) {
        LIST_FOR_EACH (node, &r->full_publishers)
            publisher_report_soon(LIST_ITEM(node, struct publisher, full_node));
    }

    free(m->outcome.message);
    free(m->outcome.exchange);
    free(m->copy);
    free(m->verdict);
    bytes_close(&m->recipients);
    free(m);
}

static void on_quota_delay(struct env_timer *timer)
{
    publisher_report_soon(container_of(timer, struct publisher, quota_delay));
}

/* ---- outcomes ---- */

static void chain_to_topic(struct publisher *p, struct publisher_message *m, const char *topic)
{
    HASH_VALUE(topic, strlen(topic), m->topic_hash);
    struct publisher_message *last = id_map_find(&p->last_of_topic, m->topic_hash);
    if (last != NULL)
        last->next_of_topic = m;
    m->is_first_of_topic = last == NULL;
    id_map_set(&p->last_of_topic, m->topic_hash, m);
}

static void end_claim(struct publisher_message *m)
{
    if (m->claim != NULL)
        fifo_claim_destroy(m->claim, m->outcome.status == 0);
    m->claim = NULL;
}

void publisher_message_note_done(struct publisher_message *m)
{
    end_claim(m);
    publisher_release_copies(m); /* It may have failed after its reservation. */
    if (m->is_first_of_topic) {
        list_remove(&m->node);
        list_push_front(&m->publisher->messages, &m->node);
    }
    publisher_report_soon(m->publisher);
}

static void unchain_from_topic(struct publisher *p, const struct publisher_message *m)
{
    if (m->next_of_topic == NULL) {
        id_map_remove(&p->last_of_topic, m->topic_hash);
        return;
    }
    m->next_of_topic->is_first_of_topic = true;
    if (publisher_message_is_done(m->next_of_topic))
        publisher_message_note_done(m->next_of_topic);
}

void publisher_message_set_error(struct publisher_message *m, int status, const char *text)
{
    if (m->outcome.status != 0)
        return;
    m->outcome.status = status;
    m->outcome.message = memory_strdup(text);
}

static void record_outcome(struct publisher_message *m, const struct append_outcome *outcome)
{
    /* A frontend may drop a message for a full queue silently, so that error must not hide another. */
    if (outcome->status != 0 && m->outcome.status == ERR_QUEUE_FULL) {
        free(m->outcome.message);
        m->outcome.status = 0;
    }
    if (outcome->status != 0)
        publisher_message_set_error(m, outcome->status, outcome->text);
    if (outcome->is_log_deleted && m->target.is_topic)
        publisher_message_set_error(m, ERR_UNKNOWN_TOPIC, "the topic has been deleted");
    /* It may be a held queue. The original must stay, so that the next fan-out reaches the subscription. */
    if (outcome->is_log_deleted && m->claim_role != CLAIM_NONE)
        publisher_message_set_error(m, ERR_NOT_READY,
                                    "a queue was deleted during the fan-out; send the message again");

    if (m->target.is_one_log && !outcome->is_log_deleted)
        m->outcome.offset = outcome->offset >= 0 ? m->target.first_offset + outcome->offset : -1;
    m->outcome.original_nonce = m->outcome.offset >= 0 ? outcome->original_nonce : 0;
    m->outcome.rejection = outcome->rejection;
    if (m->claim_role == CLAIM_NONE) /* Otherwise another node may have sent that copy. */
        m->outcome.is_duplicate |= outcome->is_duplicate;

    m->has_live_log |= !outcome->is_log_deleted;
    if (outcome->may_be_stored && m->without_queue == WITHOUT_QUEUE_RETURN)
        m->without_queue = WITHOUT_QUEUE_FAIL;
}

static void end_append(struct publisher_message *m, struct append_req *req,
                       const struct append_outcome *outcome)
{
    ASSERT(m->open_appends > 0);

    m->queues_left -= req == &m->append && (outcome->declined_by != 0 || outcome->is_log_deleted);
    bool lacks_queue = m->target.needs_queue && m->queues_left == 0;
    if (outcome->declined_by != 0 && m->target.may_decline && !lacks_queue &&
        declines_may_hide(m->router, outcome, fair_hold_user(&m->hold), m->target.is_publish_subscribe)) {
        static const struct append_outcome counted = {.text = "", .offset = -1};
        declines_log(m->router, outcome->declined_by, outcome->text);
        if (m->claim_role != CLAIM_REPEATED && declines_add(m->router, outcome->declined_by, 1, 0, req))
            return;
        outcome = &counted;
    }

    record_outcome(m, outcome);
    m->open_appends--;
    publisher_release_copies(m);
    if (m->open_appends > 0)
        return;

    /* The message may have waited at the fence of a queue that was then deleted as empty. */
    if (!m->has_live_log || lacks_queue)
        publisher_message_set_error(m,
                                    m->without_queue == WITHOUT_QUEUE_FAIL ? ERR_UNKNOWN_QUEUE : ERR_NO_ROUTE,
                                    "the queue was deleted before it confirmed the message");
    if (sm_is(&m->state, PUBLISH_ABANDONED)) {
        publisher_message_free(m);
    } else {
        sm_move(&m->state, PUBLISH_DONE);
        publisher_message_note_done(m);
    }
}

static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    end_append(container_of(req, struct publisher_message, append), req, outcome);
}

static void on_letter_appended(struct append_req *req, const struct append_outcome *outcome)
{
    end_append(container_of(req, struct publisher_message, letter_append), req, outcome);
}

static void on_blocked(struct append_req *req, const char *reason)
{
    struct publisher_message *m = container_of(req, struct publisher_message, append);
    if (m->is_blocked || sm_is(&m->state, PUBLISH_ABANDONED))
        return;
    m->is_blocked = true;
    async_watch_end(m->router->env, m);
    if (m->publisher->blocked_count++ == 0) {
        free(m->publisher->blocked_reason);
        m->publisher->blocked_reason = memory_strdup(reason);
    }
    publisher_report_soon(m->publisher);
}

static void on_letter_blocked(struct append_req *req, const char *reason)
{
    on_blocked(&container_of(req, struct publisher_message, letter_append)->append, reason);
}

static struct publish_result result_of(const struct publisher_message *m)
{
    struct publish_result result = {.sequence = m->sequence,
                                    .message = "",
                                    .is_duplicate = m->outcome.is_duplicate,
                                    .partition = m->target.partition,
                                    .offset = m->outcome.offset,
                                    .original_nonce = m->outcome.original_nonce,
                                    .original = m->claim_role == CLAIM_OWN ? &m->copy->record : NULL};
    if (m->outcome.status == ERR_NO_ROUTE && (m->copy == NULL || !m->copy->is_mandatory))
        return result;

    result.status = m->outcome.status;
    result.rejection = m->outcome.rejection;
    result.message = m->outcome.message != NULL ? m->outcome.message : "";
    result.returned = m->outcome.status == ERR_NO_ROUTE ? m->copy : NULL;
    return result;
}

static void report_unroutable(const struct publisher *p, const struct publisher_message *m)
{
    struct queue_router *r = p->router;
    const char *exchange = m->outcome.exchange != NULL ? m->outcome.exchange : "";
    char quoted[2 * sizeof r->unroutable.reason];
    r->unroutable.time_ms = env_now_ms(r->env);
    /* The alert is for users who may read no messages, so only the log has the routing key. */
    if (exchange[0] != '\0')
        snprintf(r->unroutable.reason, sizeof r->unroutable.reason,
                 "exchange '%s' in vhost '%s' has no route for them", exchange, p->vhost);
    else
        snprintf(r->unroutable.reason, sizeof r->unroutable.reason,
                 "their queue in vhost '%s' does not exist", p->vhost);
    LOG_LIMITED(&r->unroutable.log, r->unroutable.time_ms, "", r->service->logger, LOG_WARN,
                "dropped a published message that has no route", "detail=%s",
                logger_quote(quoted, sizeof quoted,
                             m->outcome.message != NULL ? m->outcome.message : error_text(ERR_NO_ROUTE)));
}

static void count_outcome(struct queue_router *r, const struct publisher_message *m)
{
    if (m->outcome.status == 0)
        r->counters.confirmed++;
    else if (m->outcome.status == ERR_NO_ROUTE)
        r->counters.unroutable++;
    else
        r->counters.rejected++;
}

/* Reports the first message, which is done or has timed out. */
static void report_message(struct publisher *p, struct publisher_message *m)
{
    end_claim(m);
    if (m->claim_role != CLAIM_REPEATED)
        count_outcome(p->router, m);
    if (m->outcome.status == ERR_NO_ROUTE && result_of(m).status == 0)
        report_unroutable(p, m);

    if (sm_is_any(&m->state, HELD_STATES))
        publisher_stop_message_waits(p);
    publisher_forget_locations(m);
    list_remove(&m->node);
    list_remove(&m->held_node);
    async_watch_end(p->router->env, m);
    if (m->is_first_of_topic)
        unchain_from_topic(p, m);
    p->reported++;
    p->bytes -= m->size;
    p->blocked_count -= m->is_blocked;
    ASSERT(p->options.orders_by_topic || p->reported == m->sequence);

    if (!p->is_destroyed) {
        struct publish_result result = result_of(m);
        p->options.completed(p->options.data, &result);
    }

    m->publisher = NULL;
    m->append.is_abandoned = m->letter_append.is_abandoned = true;
    if (sm_is_any(&m->state, SM_BIT(PUBLISH_HELD) | SM_BIT(PUBLISH_DONE)))
        publisher_message_free(m);
    else
        sm_move(&m->state, PUBLISH_ABANDONED);
}

static void on_timeout(struct env_timer *timer)
{
    publisher_report_soon(container_of(timer, struct publisher, timeout));
}

/* Returns true if the message has timed out. Otherwise, makes sure that the timer fires by its deadline. */
static bool check_deadline(struct publisher *p, const struct publisher_message *m)
{
    if (p->options.timeout_ms == 0)
        return false;
    uint64_t waited_ms = (env_now_ns(p->router->env) - m->sent_ns) / NS_PER_MS;
    if (waited_ms >= p->options.timeout_ms)
        return true;
    if (!env_timer_running(&p->timeout))
        env_timer_start(p->router->env, &p->timeout, (p->options.timeout_ms - waited_ms) * NS_PER_MS,
                        on_timeout);
    return false;
}

static void report_messages(struct publisher *p)
{
    while (!list_empty(&p->messages)) {
        struct publisher_message *m = LIST_ITEM(list_first(&p->messages), struct publisher_message, node);
        if (!publisher_message_is_done(m)) {
            if (!check_deadline(p, m))
                return;
            publisher_message_set_error(
                m, ERR_TIMED_OUT,
                "the message was not confirmed in time and may still be stored; check the cluster's health");
        }
        report_message(p, m);
    }
}

static void free_publisher(struct publisher *p)
{
    ASSERT(p->reported == p->sent && p->bytes == 0);

    struct env *env = p->router->env;
    env_task_stop(env, &p->report);
    env_timer_stop(env, &p->timeout);
    env_timer_stop(env, &p->quota_delay);
    list_remove(&p->node);
    id_map_close(&p->last_of_topic);
    publisher_stop_waits(p);
    write_rights_close(&p->rights);
    fair_hold_close(&p->user);
    free(p->session_copy);
    free(p->blocked_reason);
    free(p->vhost);
    free(p);
}

static void on_report(struct env_task *task)
{
    struct publisher *p = container_of(task, struct publisher, report);
    report_messages(p);
    if (list_empty(&p->held))
        publisher_stop_waits(p);

    if (!p->is_destroyed && p->reported_blocked != (p->blocked_count > 0)) {
        p->reported_blocked = p->blocked_count > 0;
        p->options.blocked(p->options.data, p->reported_blocked ? p->blocked_reason : NULL);
    }
    if (publisher_is_full(p) && !exceeds_limits(p)) {
        list_remove(&p->full_node);
        p->options.writable(p->options.data);
    }

    /* A check starts only here, so that the messages of one loop iteration share it. */
    if (!list_empty(&p->held) && !publisher_is_waiting(p))
        publisher_check_held(p);
    if (p->is_destroyed && list_empty(&p->messages) && !publisher_is_waiting(p))
        free_publisher(p);
}

/* ---- the interface ---- */

static uint64_t send_message(struct publisher *p, const struct publication *publication,
                             const struct bytes *recipients)
{
    struct queue_router *r = p->router;
    struct publisher_message *m = memory_alloc(sizeof *m);
    *m = (struct publisher_message){
        .append = {.done = on_appended, .blocked = p->options.blocked != NULL ? on_blocked : NULL},
        .letter_append = {.done = on_letter_appended,
                          .blocked = p->options.blocked != NULL ? on_letter_blocked : NULL},
        .publisher = p,
        .router = r,
        .outcome.offset = -1,
        .sequence = ++p->sent,
        .sent_ns = env_now_ns(r->env)};
    sm_init(&m->state, &message_type);
    list_init(&m->held_node);
    list_push(&p->messages, &m->node);
    if (p->options.orders_by_topic && publication->topic.name != NULL)
        chain_to_topic(p, m, publication->topic.name);
    fair_hold_copy(&m->hold, &p->user);

    if (recipients != NULL) {
        m->claim_role = CLAIM_REPEATED;
        m->outcome.is_duplicate = true;
        bytes_append(&m->recipients, recipients->data, recipients->size);
    } else {
        r->counters.published++;
    }
    publisher_message_charge(m, sizeof *m + m->recipients.size);
    async_watch_begin(r->env, m);

    publisher_place(p, m, publication);
    if (publisher_message_is_done(m))
        publisher_message_note_done(m);
    else if (check_deadline(p, m))
        publisher_report_soon(p);

    const struct record *record = &publication->record;
    size_t size =
        batch_record_size_bound(record->key_size, record->value_size, record->headers, record->header_count);
    uint32_t delay_ms =
        r->is_stopped || p->options.skips_quota ? 0 : session_charge(p->session, QUOTA_PRODUCE, size);
    if (delay_ms > 0)
        env_timer_start(r->env, &p->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
    if (!publisher_is_full(p) && exceeds_limits(p))
        list_push(&r->full_publishers, &p->full_node);
    return m->sequence;
}

uint64_t publisher_send(struct publisher *p, const struct publication *publication)
{
    return send_message(p, publication, NULL);
}

void publisher_send_original(struct publisher *p, const struct publication *original,
                             const struct bytes *recipients)
{
    (void)send_message(p, original, recipients);
}

void publisher_divert(struct publisher *p, publisher_divert_fn *divert)
{
    p->divert = divert;
}

bool publisher_is_full(const struct publisher *p)
{
    return !list_empty(&p->full_node);
}

bool publisher_may_send(struct publisher *p)
{
    uint32_t delay_ms = publisher_is_full(p) ? 0 : session_turn_ms(p->session, QUOTA_PRODUCE);
    if (delay_ms > 0) {
        env_timer_start(p->router->env, &p->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
        list_push(&p->router->full_publishers, &p->full_node);
    }
    return !publisher_is_full(p);
}

uint64_t publisher_pending(const struct publisher *p)
{
    return p->sent - p->reported;
}

struct publisher *publisher_create(const struct session *session, const struct publisher_options *options)
{
    struct publisher *p = memory_zalloc(sizeof *p);
    p->router = session->service->queue_router;
    p->session = session;
    p->options = *options;
    fair_hold_open(&p->user, sessions_pool(session->sessions, POOL_PUBLISH_BYTES),
                   session_pool_user(session));
    p->options.vhost = p->vhost = memory_strdup(options->vhost);
    list_init(&p->messages);
    list_init(&p->held);
    publisher_init_placing(p);
    list_init(&p->full_node);
    list_push(&p->router->publishers, &p->node);
    return p;
}

void publisher_destroy(struct publisher *p)
{
    p->is_destroyed = true;
    list_remove(&p->full_node);
    if (!list_empty(&p->held))
        p->session_copy = memory_dup(p->session, sizeof *p->session);
    p->session = p->session_copy;
    if (p->options.timeout_ms == 0)
        p->options.timeout_ms = ORPHAN_TIMEOUT_MS;
    publisher_report_soon(p);
}

void publishers_stop(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->publishers) {
        struct publisher *p = LIST_ITEM(node, struct publisher, node);
        publisher_stop_waits(p);
        publisher_place_held(p);
    }
}

void publishers_destroy(struct queue_router *r)
{
    while (!list_empty(&r->publishers)) {
        struct publisher *p = LIST_ITEM(list_first(&r->publishers), struct publisher, node);
        ASSERT(p->is_destroyed && !publisher_is_waiting(p));
        report_messages(p);
        free_publisher(p);
    }
    fair_pool_close(&r->copies);
    id_map_close(&r->fifo_groups);
}
