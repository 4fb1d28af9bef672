/* The calls of receiver.h only record what the client wants. A task then does the work once per loop
 * iteration, so the settlements of an iteration and the credit that they free reach the leader together. Only
 * that task frees a receiver, so a callback can close it at any time. */
#include "node/base/assert.h"
#include "node/cluster/role/role.h"
#include "node/cluster/role/role_outlook.h"
#include "node/env/sabotage.h"
#include "node/selector/selector.h"
#include "node/service/queue_access.h"
#include "node/service/queue_router/filter_user.h"
#include "node/service/queues/consume/events.h"
#include "node/service/queues/consume/pauses.h"
#include "node/service/queues/consume/receiver_internal.h"
#include "proto/queue/attempts.h"
#include "proto/queue/policy.h"
#include "proto/queue/profile.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* A closing receiver waits this long for its leaders. A leader that it does not reach returns its
     * messages after HOLDER_GRACE_MS. */
    LEAVE_TIMEOUT_MS = 30000,
    OUTPUT_RETRY_MS = 20,
    HOLDER_BYTES = 1400, /* The measured memory of a holder, in the router and in the leader together. */
    SEARCH_BYTES = 2048, /* A leader's state for one selector. */
    SHED_PAUSE_MS = 100,
};

enum request_kind { REQUEST_FLUSH, REQUEST_CANCEL, REQUEST_CLOSE };

static void on_run(struct env_task *task);

void receiver_wake(struct receiver *r)
{
    env_defer(r->owner.router->env, &r->run, on_run);
}

/* Returns NULL if the receiver does not read the message's log, or is leaving. */
static struct receiver_holder *holder_of(const struct receiver *r, uint32_t partition, int64_t offset)
{
    uint32_t index;
    return r->goal != HOLDER_LEAVE && queue_logs_find(&r->logs, partition, offset, &index) ? r->holders[index]
                                                                                           : NULL;
}

/* ---- ending ---- */

static void end_holders(struct receiver *r, int leave_status)
{
    for (uint32_t i = 0; i < r->logs.count; i++) {
        if (!holder_has_ended(r->holders[i]))
            r->leave_status = leave_status;
        holder_end(r->holders[i]);
    }
    receiver_wake(r);
}

static void on_leave_timeout(struct env_timer *timer)
{
    end_holders(container_of(timer, struct receiver, leave_timeout), ERR_TIMED_OUT);
}

static void stop_consuming(struct receiver *r)
{
    if (r->owner.is_consumer)
        r->owner.cancel_version = metadata_version(router_metadata(r->owner.router));
    r->owner.is_consumer = false;
}

static void leave(struct receiver *r)
{
    if (r->goal != HOLDER_LEAVE)
        env_timer_start(r->owner.router->env, &r->leave_timeout, LEAVE_TIMEOUT_MS * NS_PER_MS,
                        on_leave_timeout);
    r->goal = HOLDER_LEAVE;
    stop_consuming(r);
    credit_close(r);
    receiver_wake(r);
}

__attribute__((format(printf, 3, 4))) static void end(struct receiver *r, int status, const char *format, ...)
{
    if (r->end_status == 0) {
        char text[1024];
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(text, sizeof text, format, arguments);
        va_end(arguments);
        r->end_status = status;
        r->end_text = memory_strdup(text);
    }
    leave(r);
}

static void free_receiver(struct receiver *r)
{
    struct queue_router *router = r->owner.router;
    env_task_stop(router->env, &r->run);
    env_timer_stop(router->env, &r->quota_delay);
    env_timer_stop(router->env, &r->leave_timeout);
    claims_close(r);
    env_timer_stop(router->env, &r->last_attempt.check);
    for (uint32_t i = 0; i < r->logs.count; i++)
        holder_destroy(r->holders[i]);
    list_remove(&r->node);
    id_lists_remove(&router->receivers_by_queue, r->owner.queue_id, &r->in_queue);
    pauses_remove_receiver(r);
    router->receiver_count--;
    source_release(&r->source);
    bytes_close(&r->unwritten.entries);
    free(r->holders);
    free(r->owner.selector);
    free(r->owner.filter_user);
    free(r->owner.spread_name);
    free(r->end_text);
    free(r->name);
    free(r);
}

/* ---- the holders' events ---- */

static void on_holder_changed(struct holder_owner *owner)
{
    receiver_wake(container_of(owner, struct receiver, owner));
}

static void on_lease_lost(struct holder_owner *owner, struct message_ref ref, int cause)
{
    struct receiver *r = container_of(owner, struct receiver, owner);
    if (!r->is_closed && !r->options.settles_on_delivery && r->options.lease_lost != NULL)
        r->options.lease_lost(r->options.data, ref, cause);
}

static void on_holder_failed(struct holder_owner *owner, int status, const char *text)
{
    end(container_of(owner, struct receiver, owner), status, "%s", text);
}

/* ---- deliveries ---- */

static bool wants_delivery(const struct receiver *r)
{
    if (r->goal != HOLDER_STAY || !r->is_opened || env_timer_running(&r->quota_delay) ||
        !credit_allows_delivery(r) || last_attempt_is_running(r) || !session_is_connected(r->session))
        return false;
    return r->poll != NULL ? r->poll->delivered < r->poll->position
                           : r->options.is_consumer && !r->source.is_paused;
}

/* Returns the number of messages that the pending poll may still deliver. */
static uint32_t poll_wanted(const struct receiver *r)
{
    uint32_t wanted = (uint32_t)r->poll->position - r->poll->delivered;
    return wanted < r->unsettled_max - r->unsettled ? wanted : r->unsettled_max - r->unsettled;
}

/* A client that polls decides itself how many messages it holds. */
static bool isolates(const struct receiver *r)
{
    return r->options.is_consumer && !r->options.settles_on_delivery;
}

/* This function and the next two return the number of bytes that they delivered. */
static size_t deliver_runs(struct receiver *r, struct receiver_holder *h)
{
    size_t bytes = 0;
    struct delivered_run run;
    while (wants_delivery(r) && holder_take_run(h, poll_wanted(r), &run)) {
        bytes += run.bytes.size;
        r->owner.router->counters.delivered += run.run.count;
        r->poll->delivered += run.run.count;
        credit_delivered(r, run.run.count);
        unwritten_add(r, h, (struct lease_range){run.run.first_offset, run.run.count, run.delivery});
        r->options.deliver_run(r->options.data, &run);
    }
    return bytes;
}

static size_t deliver_messages(struct receiver *r, struct receiver_holder *h, enum holder_selection selection)
{
    size_t bytes = 0;
    struct delivery delivery;
    while (wants_delivery(r) && holder_take(h, selection, &delivery)) {
        const struct record *record = &delivery.record;
        bytes += batch_record_size_bound(record->key_size, record->value_size, record->headers,
                                         record->header_count);
        r->owner.router->counters.delivered++;
        if (r->poll != NULL)
            r->poll->delivered++;
        credit_delivered(r, 1);
        if (delivery.is_alone && isolates(r))
            last_attempt_begin(r, h, delivery.ref);
        unwritten_add(r, h, (struct lease_range){delivery.ref.offset, 1, delivery.ref.delivery});
        r->options.deliver(r->options.data, &delivery);
        if (r->options.settles_on_delivery)
            holder_settle(h, delivery.ref, OUTCOME_DONE, -1, NULL);
    }
    return bytes;
}

static size_t deliver_from(struct receiver *r, struct receiver_holder *h, enum holder_selection selection)
{
    size_t bytes = r->options.deliver_run != NULL ? deliver_runs(r, h) : deliver_messages(r, h, selection);
    r->owner.router->counters.delivered_bytes += bytes;
    holder_release_taken(h);
    return bytes;
}

static void on_quota_delay(struct env_timer *timer)
{
    receiver_wake(container_of(timer, struct receiver, quota_delay));
}

/* Delays buffered messages while the budget is in debt, which other receivers may have caused. */
static void await_quota(struct receiver *r)
{
    bool has_messages = false;
    for (uint32_t i = 0; i < r->logs.count; i++)
        has_messages |= r->holders[i]->buffered.size > 0;
    bool is_due = has_messages && !r->is_closed && wants_delivery(r);
    uint32_t delay_ms = is_due ? session_turn_ms(r->session, QUOTA_FETCH) : 0;
    if (delay_ms > 0)
        env_timer_start(r->owner.router->env, &r->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
}

/* Delays large messages while too much output is unsent. They may be returned to their queue meanwhile. */
static void await_output(struct receiver *r)
{
    if (env_timer_running(&r->quota_delay))
        return;
    size_t bytes = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        bytes += r->holders[i]->buffered_bytes;
    r->awaits_output = !r->is_closed && wants_delivery(r) &&
                       !session_may_output(r->session, r->awaits_output ? SIZE_MAX : bytes);
    if (r->awaits_output)
        env_timer_start(r->owner.router->env, &r->quota_delay, OUTPUT_RETRY_MS * NS_PER_MS, on_quota_delay);
}

static void deliver(struct receiver *r)
{
    if (!r->is_closed)
        unwritten_trim(r);
    credit_charge_unsettled(r);
    await_output(r);
    await_quota(r);
    size_t bytes = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        bytes += deliver_from(r, r->holders[(r->next_delivery + i) % r->logs.count],
                              isolates(r) ? SELECT_ALL_BUT_LAST_ATTEMPTS : SELECT_ALL);
    for (uint32_t i = 0; i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[(r->next_delivery + i) % r->logs.count];
        if (holder_has_last_attempt(h) && last_attempt_may_begin(r))
            bytes += deliver_from(r, h, SELECT_ALL);
    }
    if (bytes == 0 || r->is_closed)
        return;
    r->next_delivery++;
    if (r->unsettled == r->unsettled_max) /* The new charge may allow more. */
        receiver_wake(r);
    credit_charge_unsettled(r);
    uint32_t delay_ms = session_charge(r->session, QUOTA_FETCH, bytes);
    if (delay_ms > 0)
        env_timer_start(r->owner.router->env, &r->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
}

/* ---- polls ---- */

static void complete_poll(struct receiver *r, int status)
{
    struct source_req *req = r->poll;
    r->poll = NULL;
    for (uint32_t i = 0; i < r->logs.count; i++)
        req->remaining += r->holders[i]->remaining;
    receiver_wake(r); /* Returns messages that are left in the buffers. */
    async_complete(&req->async, status);
}

/* Polls one partition at a time, so that no more messages are leased than the client has asked for. */
static void advance_poll(struct receiver *r)
{
    if (r->goal != HOLDER_STAY || !session_is_connected(r->session)) {
        complete_poll(r, r->end_status != 0 ? r->end_status : ERR_CANCELED);
        return;
    }
    bool is_complete = true;
    for (uint32_t i = 0; i < r->logs.count; i++) {
        if (log_request_is_pending(&r->holders[i]->poll))
            return;
        is_complete &= r->holders[i]->was_polled && r->holders[i]->buffered.size == 0;
    }
    uint32_t delivered = r->poll->delivered;
    uint32_t wanted = poll_wanted(r);
    if (is_complete || wanted == 0) {
        complete_poll(r, is_complete || delivered > 0 || r->poll->position == 0 ? 0 : ERR_OVERLOADED);
        return;
    }
    const size_t bytes = min_size(credit_window_bytes(r), r->poll_max_bytes);
    if (wants_delivery(r) && claims_send(r, wanted, bytes, r->options.available != NULL ? wanted : 0) > 0)
        return;
    /* Only an empty result has to wait for the quota, or for partitions that cannot be polled yet. */
    if (delivered > 0)
        complete_poll(r, 0);
}

/* A client that waits for messages polls before the receiver's next run, which otherwise declines. */
static void report_available(struct receiver *r)
{
    bool has_work = false, has_offer = false;
    for (uint32_t i = 0; i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[i];
        if (h->offered_ns != 0 && r->has_reported_offer && !log_request_is_pending(&h->poll))
            holder_wait(h, 0);
        has_work |= holder_is_attached(h) && !holder_awaits_offer(h);
        has_offer |= h->offered_ns != 0 && !log_request_is_pending(&h->poll);
    }
    r->has_reported_offer = has_offer;
    if (has_work)
        r->options.available(r->options.data);
    if (has_offer)
        receiver_wake(r);
}

/* ---- other requests ---- */

static bool holder_has_done(const struct receiver_holder *h, const struct source_req *req)
{
    switch ((enum request_kind)req->kind) {
    case REQUEST_FLUSH:
        return holder_has_settled(h, req->position);
    case REQUEST_CANCEL:
        return holder_is_canceled(h);
    case REQUEST_CLOSE:
        break;
    }
    return holder_has_ended(h);
}

static bool is_done(const struct receiver *r, const struct source_req *req)
{
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (!holder_has_done(r->holders[i], req))
            return false;
    return true;
}

/* The settlements for a deleted queue count as committed. */
static int status_of(const struct receiver *r, const struct source_req *req)
{
    if (req->kind == REQUEST_FLUSH && r->end_status != 0 && r->end_status != ERR_UNKNOWN_QUEUE)
        return r->end_status;
    return r->owner.has_dropped_settlements ? ERR_LEASE_LOST : r->leave_status;
}

/* Requests complete in the order of their calls. */
static void complete_requests(struct receiver *r)
{
    struct list *last = list_last(&r->requests);
    for (bool was_last = list_empty(&r->requests); !was_last;) {
        struct source_req *req = LIST_ITEM(list_first(&r->requests), struct source_req, node);
        if (!is_done(r, req))
            return;
        was_last = &req->node == last;
        list_remove(&req->node);
        async_complete(&req->async, status_of(r, req));
    }
}

static void add_request(struct receiver *r, struct source_req *req, enum request_kind kind, source_cb cb)
{
    req->kind = (int)kind;
    async_begin(&req->async, &source_req_type, r->owner.router->env);
    req->cb = cb;
    req->position = r->owner.settle_position;
    list_push(&r->requests, &req->node);
    receiver_wake(r);
    async_submitted(&req->async);
}

/* ---- the task ---- */

static void report_state(struct receiver *r)
{
    if (r->end_text != NULL && !r->is_closed) {
        char *text = r->end_text;
        r->end_text = NULL;
        r->options.ended(r->options.data, r->end_status, text);
        free(text);
    }
    if (r->is_opened || r->goal != HOLDER_STAY)
        return;
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (!r->holders[i]->was_attached)
            return;
    r->is_opened = true;
    if (r->options.opened != NULL)
        r->options.opened(r->options.data);
}

static void report_roles(struct receiver *r)
{
    for (uint32_t i = 0; r->options.active_changed != NULL && i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[i];
        bool is_inbox = h->first_offset != 0; /* It shares the number of partition 0. */
        if (!r->is_opened || r->goal != HOLDER_STAY || is_inbox || h->role == h->reported_role)
            continue;
        h->reported_role = h->role;
        r->options.active_changed(r->options.data, h->partition, h->role == HOLDER_ACTIVE);
    }
}

/* Returns true if all holders have ended. */
static bool advance_holders(struct receiver *r)
{
    bool keeps_messages = r->goal == HOLDER_STAY && (r->options.is_consumer || r->poll != NULL);
    bool is_awaited = !list_empty(&r->requests) || r->goal != HOLDER_STAY;
    bool have_ended = true;
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (!keeps_messages || credit_evicts_buffered(r, r->holders[i]))
            holder_return_buffered(r->holders[i]);
    if (credit_charge_buffered(r))
        env_timer_start(r->owner.router->env, &r->quota_delay, SHED_PAUSE_MS * NS_PER_MS, on_quota_delay);
    for (uint32_t i = 0; i < r->logs.count; i++) {
        holder_advance(r->holders[i], r->goal, is_awaited);
        have_ended &= holder_has_ended(r->holders[i]);
    }
    return have_ended;
}

static void on_run(struct env_task *task)
{
    struct receiver *r = container_of(task, struct receiver, run);
    report_state(r);
    report_roles(r);
    last_attempt_advance(r);
    deliver(r);
    last_attempt_advance(r);
    bool have_ended = advance_holders(r);
    if (r->source.drained != NULL && r->goal == HOLDER_STAY && r->is_opened)
        source_advance_drain(&r->source, credit_is_drained(r));
    credit_replenish(r);
    if (r->poll != NULL)
        advance_poll(r);
    else if (r->options.available != NULL && r->goal == HOLDER_STAY)
        report_available(r);
    complete_requests(r);
    if (have_ended && r->is_closed && list_empty(&r->requests) && r->poll == NULL)
        free_receiver(r);
}

/* ---- the queue's definition ---- */

static uint64_t lease_of(const struct receiver_options *options, const struct queue_settings *settings)
{
    int64_t lease_ms = options->lease == LEASE_FIXED ? settings->consumer_timeout_ms : settings->lease_ms;
    if (options->lease_ms > 0)
        lease_ms = options->lease_ms;
    return lease_ms > 0 ? (uint64_t)lease_ms : 0;
}

static size_t holder_bytes(const struct receiver *r)
{
    return HOLDER_BYTES + r->selector_bytes;
}

/* Applies the settings, and adds a holder for each new log. */
static void follow_queue(struct receiver *r, const struct queue_meta *q)
{
    uint64_t lease_ms = lease_of(&r->options, &q->settings);
    const struct queue_profile profile = queue_profile_of(&q->management, &q->settings);
    const bool isolates_attempts =
        r->options.isolates_attempts ||
        (profile.isolates_attempts && !env_sabotaged(r->owner.router->env, SABOTAGE_PREFETCH_BURIED));
    const bool has_changed = lease_ms != r->owner.lease_ms || isolates_attempts != r->owner.isolates_attempts;
    for (uint32_t i = 0; i < r->logs.count && has_changed; i++)
        holder_reattach(r->holders[i]);
    r->owner.lease_ms = lease_ms;
    r->owner.isolates_attempts = isolates_attempts;
    claims_configure(r, &q->settings);
    r->owner.max_attempts = q->settings.max_attempts;
    r->owner.redelivers_in_order = (profile.rules & RULE_REDELIVERS_IN_ORDER) != 0;

    for (struct queue_log_ref log; queue_logs_add(&r->logs, router_metadata(r->owner.router), q, &log);) {
        r->holders = memory_realloc(r->holders, r->logs.count * sizeof *r->holders);
        r->holders[r->logs.count - 1] = holder_create(&r->owner, log);
        if (r->logs.count > r->admitted_logs)
            fair_hold_set(&r->source.memory, r->source.memory.amount + holder_bytes(r));
        receiver_wake(r);
    }
}

/* Returns the receiver's queue. If there is none, it ends the receiver and returns NULL. */
static const struct queue_meta *find_queue(struct receiver *r)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r->owner.router), r->options.queue_id);
    if (q == NULL) {
        end(r, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
        end_holders(r, 0);
    }
    return q;
}

static void check_access(struct receiver *r, const struct queue_meta *q)
{
    int status =
        r->options.is_authorized ? 0 : authorize_queue(r->session, &r->access, ACL_READ, q->vhost, q->name);
    char cause[SOURCE_DENIAL_SIZE];
    if (status != 0)
        end(r, status, "user '%s' may not read queue '%s' in vhost '%s'%s", r->session->user, q->name,
            q->vhost, queue_source_denial(r->session, q, cause));
    else if (r->options.ignores_delays && (q->settings.priorities > 1 || q->settings.ordered_by_key))
        end(r, ERR_UNSUPPORTED,
            "a queue with priorities or order=key cannot deliver by offset; use a shared consumer");
    else if (r->options.is_topic_consumer && q->settings.topic != NULL &&
             (status = authorize(r->session, ACL_READ, ACL_TOPIC, q->settings.topic)) != 0)
        end(r, status, "user '%s' may not read topic '%s'", r->session->user, q->settings.topic);
    else if (q->storage == QUEUE_STREAM)
        end(r, ERR_UNSUPPORTED, "queue '%s' in vhost '%s' is a stream; " STREAM_ADVICE, q->name, q->vhost);
    else if (queue_check_owner(r->session, q) != 0)
        end(r, ERR_QUEUE_LOCKED, "queue '%s' in vhost '%s' is exclusive to another connection", q->name,
            q->vhost);
}

/* The leaders commit nothing now, so the receiver does not wait for their results. They apply the settlements
 * if the cluster becomes the primary again, and the role must not count against the messages' attempts. */
static void check_role(struct receiver *r)
{
    const struct cluster *cluster = r->owner.router->service->cluster;
    const char *rejection = cluster_write_rejection(cluster);
    if (rejection == NULL)
        return;
    end(r, cluster_consumer_error(cluster, ERR_NOT_PRIMARY), "%s", rejection);
    for (uint32_t i = 0; i < r->logs.count; i++) {
        holder_return_buffered(r->holders[i]);
        holder_release_held(r->holders[i]);
        holder_advance(r->holders[i], HOLDER_LEAVE, false);
    }
    end_holders(r, ERR_NOT_PRIMARY);
}

static void check_queue(struct receiver *r)
{
    const struct queue_meta *q = find_queue(r);
    check_role(r);
    if (q != NULL && r->goal != HOLDER_LEAVE && !queue_policy_permits(r->session, q, ACL_READ))
        check_access(r, q);
    if (q != NULL && r->goal == HOLDER_STAY)
        follow_queue(r, q);
}

void receivers_check_queue(struct queue_router *router, uint64_t queue_id)
{
    LIST_FOR_EACH (node, id_lists_find(&router->receivers_by_queue, queue_id))
        check_queue(LIST_ITEM(node, struct receiver, in_queue));
}

void receivers_check_queues(struct queue_router *router)
{
    LIST_FOR_EACH (node, &router->receivers)
        check_queue(LIST_ITEM(node, struct receiver, node));
}

void receivers_check_access(struct queue_router *router)
{
    if (env_sabotaged(router->env, SABOTAGE_REVOCATION_IGNORED))
        return;
    LIST_FOR_EACH (node, &router->receivers) {
        struct receiver *r = LIST_ITEM(node, struct receiver, node);
        const struct queue_meta *q = r->goal != HOLDER_LEAVE ? find_queue(r) : NULL;
        if (q != NULL)
            check_access(r, q);
    }
}

void receivers_stop(struct queue_router *router)
{
    LIST_FOR_EACH (node, &router->receivers) {
        struct receiver *r = LIST_ITEM(node, struct receiver, node);
        end(r, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
        end_holders(r, ERR_SHUTTING_DOWN);
    }
}

void receivers_destroy(struct queue_router *router)
{
    while (!list_empty(&router->receivers)) {
        struct receiver *r = LIST_ITEM(list_first(&router->receivers), struct receiver, node);
        ASSERT(r->is_closed);
        on_run(&r->run);
    }
}

/* ---- the source ---- */

static void wake_source(struct message_source *s)
{
    receiver_wake(container_of(s, struct receiver, source));
}

static void begin_drain(struct message_source *s)
{
    struct receiver *r = container_of(s, struct receiver, source);
    for (uint32_t i = 0; i < r->logs.count; i++)
        holder_begin_drain(r->holders[i]);
}

static int settle(struct message_source *s, struct message_ref ref, enum message_outcome outcome)
{
    return receiver_settle(container_of(s, struct receiver, source), ref, outcome, -1, NULL);
}

static bool close_source(struct message_source *s, struct source_req *req, source_cb cb)
{
    receiver_close(container_of(s, struct receiver, source), req, cb);
    return true;
}

static const struct source_type receiver_type = {wake_source, begin_drain, settle, close_source};

/* ---- the interface ---- */

/* Returns one allocation, because a holder may attach again after the session has ended. */
static Flotilla__FilterUser *copy_filter_user(const struct session *session)
{
    Flotilla__FilterUser user = filter_user_of(session);
    Flotilla__FilterUser *copy =
        memory_alloc(sizeof user + strlen(user.name) + strlen(user.roles) + strlen(user.peer) + 3);
    *copy = user;
    copy->name = (char *)(copy + 1);
    copy->roles = stpcpy(copy->name, user.name) + 1;
    copy->peer = stpcpy(copy->roles, user.roles) + 1;
    strcpy(copy->peer, user.peer);
    return copy;
}

/* The leaders compile the selector too, but one may be unreachable. */
static void set_selector(struct receiver *r, const char *text)
{
    struct selector *selector = NULL;
    struct error error;
    if (text == NULL || *text == '\0')
        return;
    int status = r->options.selector_syntax != SELECTOR_FILTER
                     ? selector_compile_as(r->options.selector_syntax, text, &selector, &error)
                     : selector_check(text, "", &error);
    if (status == 0 && selector == NULL)
        status = selector_compile_as(SELECTOR_FILTER, text, &selector, &error);
    r->selector_bytes = SEARCH_BYTES + 3 * strlen(text) + selector_memory_bytes(selector);
    selector_destroy(selector);
    if (status == 0)
        r->owner.selector = memory_strdup(text);
    else
        end(r, status, "the selector is invalid: %s", error_describe(&error));
}

static void start(struct receiver *r)
{
    const struct queue_router *router = r->owner.router;
    if (router->is_stopped) {
        end(r, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
        return;
    }
    const struct queue_meta *q = find_queue(r);
    if (q != NULL)
        check_access(r, q);
    check_role(r);
    if (r->goal != HOLDER_STAY)
        return;
    r->admitted_logs = r->options.has_partition ? 1 : queue_partition_count(router_metadata(router), q);
    const char *denial = source_admit(&r->source, r->session, sizeof *r + r->admitted_logs * holder_bytes(r));
    if (denial != NULL)
        end(r, ERR_OVERLOADED, "%s", denial);
    else
        follow_queue(r, q);
}

struct receiver *receiver_open(const struct session *session, const struct receiver_options *options)
{
    struct queue_router *router = session->service->queue_router;
    struct receiver *r = memory_zalloc(sizeof *r);
    r->owner = (struct holder_owner){.router = router,
                                     .slot = &r->source.slot,
                                     .queue_id = options->queue_id,
                                     .is_consumer = options->is_consumer || options->polls_as_consumer,
                                     .prefetches = options->is_consumer,
                                     .retries_unseen = options->retries_unseen,
                                     .is_exclusive = options->is_exclusive,
                                     .hands_over_on_cancel = options->hands_over_on_cancel,
                                     .is_failover = options->is_failover,
                                     .ignores_delays = options->ignores_delays,
                                     .selector_syntax = options->selector_syntax,
                                     .affinity = options->affinity,
                                     .priority = options->priority,
                                     .is_topic_consumer = options->is_topic_consumer,
                                     .changed = on_holder_changed,
                                     .lease_lost = on_lease_lost,
                                     .failed = on_holder_failed};
    queue_client_set(&r->owner.client, session->user, session->client_id, session->peer);
    ASSERT(options->is_consumer || !options->has_credit);
    r->source = (struct message_source){&receiver_type, router->env, options->data,
                                        .has_credit = options->has_credit};
    r->session = session;
    r->options = *options;
    if (options->spread_name != NULL)
        r->options.spread_name = r->owner.spread_name = memory_strdup(options->spread_name);
    if (options->has_partition)
        r->logs = (struct queue_logs){.has_partition = true, .partition = options->partition};
    r->poll_max_bytes = SIZE_MAX;
    list_init(&r->requests);
    list_push(&router->receivers, &r->node);
    id_lists_push(&router->receivers_by_queue, r->owner.queue_id, &r->in_queue);
    pauses_add_receiver(r);
    router->receiver_count++;
    credit_open(r);
    set_selector(r, options->selector);
    r->options.selector = r->owner.selector;
    r->owner.filter_user = r->owner.selector != NULL ? copy_filter_user(session) : NULL;
    start(r);
    return r;
}

void receiver_set_name(struct receiver *r, const char *name, size_t size)
{
    r->name = memory_realloc(r->name, size + 1);
    memcpy(r->name, name, size);
    r->name[size] = '\0';
    queue_client_set(&r->owner.client, r->session->user, r->name, r->session->peer);
}

struct message_source *receiver_source(struct receiver *r)
{
    return &r->source;
}

int receiver_settle(struct receiver *r, struct message_ref ref, enum message_outcome outcome,
                    int64_t delay_ms, const char *error)
{
    if (r->goal == HOLDER_LEAVE)
        return 0;
    struct receiver_holder *h = holder_of(r, ref.partition, ref.offset);
    if (h == NULL || outcome < OUTCOME_DONE || outcome > OUTCOME_UNRESPONSIVE || delay_ms < -1 ||
        r->options.settles_on_delivery)
        return ERR_INVALID_ARGUMENT;
    int status = holder_settle(h, ref, outcome, delay_ms, error);
    if (status == 0 && outcome != OUTCOME_EXTEND)
        credit_settled(r, 1);
    receiver_wake(r);
    return status;
}

bool receiver_holds(const struct receiver *r, uint32_t partition, int64_t first, int64_t end)
{
    const struct receiver_holder *h = holder_of(r, partition, first);
    struct lease_range range;
    while (h != NULL && lease_set_find(&h->held, first, end, &range) && range.first == first)
        first += range.count;
    return first >= end;
}

static int settle_held(struct receiver *r, struct receiver_holder *h, int64_t first, int64_t end,
                       enum message_outcome outcome, const char *error)
{
    struct lease_range range;
    for (; h != NULL && lease_set_find(&h->held, first, end, &range); first = range.first + range.count) {
        int status = holder_settle_range(h, range, outcome, -1, error);
        if (status != 0)
            return status;
        if (outcome != OUTCOME_EXTEND)
            credit_settled(r, range.count);
    }
    return 0;
}

int receiver_settle_range(struct receiver *r, uint32_t partition, int64_t first, int64_t end,
                          enum message_outcome outcome, const char *error)
{
    struct receiver_holder *h = holder_of(r, partition, first), *last = holder_of(r, partition, end - 1);
    receiver_wake(r);
    int status = settle_held(r, h, first, end, outcome, error);
    return status == 0 && last != h ? settle_held(r, last, first, end, outcome, error) : status;
}

int receiver_acknowledge_any(struct receiver *r, uint32_t partition, int64_t offset, uint32_t count,
                             enum ack_scope scope)
{
    if (r->goal == HOLDER_LEAVE)
        return 0;
    struct receiver_holder *h = offset >= 0 ? holder_of(r, partition, offset) : NULL;
    if (h == NULL || offset - h->first_offset >= INBOX_FIRST_OFFSET || count > offset + 1 - h->first_offset)
        return ERR_INVALID_ARGUMENT;
    receiver_wake(r);
    return holder_acknowledge_any(h, offset, count, scope);
}

void receiver_rewind(struct receiver *r)
{
    ASSERT(r->options.has_credit);
    for (uint32_t i = 0; i < r->logs.count && r->goal != HOLDER_LEAVE; i++) {
        credit_settled(r, (uint32_t)r->holders[i]->held.size);
        holder_release_held(r->holders[i]);
    }
    r->is_rewinding = true;
    receiver_wake(r);
}

uint32_t receiver_unsettled(const struct receiver *r)
{
    return r->unsettled;
}

void receiver_limit_polls(struct receiver *r, size_t max_bytes)
{
    r->poll_max_bytes = max_bytes;
}

void receiver_poll(struct receiver *r, struct source_req *req, uint32_t max, source_cb cb)
{
    ASSERT(r->poll == NULL && !r->options.is_consumer);
    async_begin(&req->async, &source_req_type, r->owner.router->env);
    req->cb = cb;
    req->position = max;
    req->delivered = 0;
    req->remaining = 0;
    r->poll = req;
    r->has_reported_offer = false;
    r->claims.since_ns = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        r->holders[i]->was_polled = false;
    receiver_wake(r);
    async_submitted(&req->async);
}

void receiver_flush(struct receiver *r, struct source_req *req, source_cb cb)
{
    add_request(r, req, REQUEST_FLUSH, cb);
}

void receiver_end_deliveries(struct receiver *r, struct source_req *req, source_cb cb)
{
    if (r->goal == HOLDER_STAY)
        r->goal = HOLDER_CANCEL;
    stop_consuming(r);
    add_request(r, req, REQUEST_CANCEL, cb);
}

void receiver_close(struct receiver *r, struct source_req *req, source_cb cb)
{
    if (r->goal != HOLDER_LEAVE)
        unwritten_return(r);
    /* The messages did not cause the node's stop, so it must not count against their attempts. */
    if (r->goal != HOLDER_LEAVE && r->owner.router->service->draining)
        for (uint32_t i = 0; i < r->logs.count; i++)
            holder_release_held(r->holders[i]);
    for (uint32_t i = 0; r->is_excused && r->goal != HOLDER_LEAVE && i < r->logs.count; i++)
        holder_release_uncounted(r->holders[i]);
    r->owner.is_lost = r->session->is_lost;
    r->is_closed = true;
    leave(r);
    if (cb != NULL)
        add_request(r, req, REQUEST_CLOSE, cb);
}
