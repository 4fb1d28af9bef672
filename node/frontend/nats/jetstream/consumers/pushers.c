/* A pusher repeats lease_receive while its push interest, its window and its rate allow. Only `advance`
 * starts a request. It runs after each result, and from the pusher's timer.
 *
 * The consumer sequence is the queue's total of deliveries. A pusher has one receive at a time, and the
 * messages that it returns are back before its next one, so its sequences have no gaps. */
#include "node/env/sabotage.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/delivery.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/consumers/push_limits.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/subjects/push_interests.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/inspect/inspect.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    RECEIVE_BYTES = 1024 * 1024,
    MESSAGE_MIN_BYTES = 64,  /* The limits also count the reply subject, which a receive does not. */
    RECEIVE_WAIT_MS = 30000, /* An idle pusher reads the queue's position again at this interval. */
    RETRY_MS = 500,
    LINK_CHECK_MS = 5,
};

struct js_pushers {
    struct service *service;
    struct session own_session;
    struct id_map by_queue;
    struct bytes buffer;
    uint64_t pushed, stalls;
    struct metric metrics[3];
};

/* A describe, which can outlive its pusher. */
struct query {
    struct inspect_req req;
    struct pusher *pusher; /* NULL once it is canceled. */
};

/* The work for one generation of the push interest. A zeroed struct has not begun. */
struct pusher_run {
    uint64_t generation;
    struct session session; /* A copy of a member's. */
    struct receiver
        *presence; /* Takes no messages. It keeps the queue from expiring, and operators see it. */
    struct lease_receive receive;
    bool is_receiving;
    uint32_t accepted; /* Messages of the current result. */
    struct query *query;
    bool needs_query, has_queried;

    bool knows_sequences;
    uint64_t consumer_sequence, stream_sequence; /* The last ones. */
    uint64_t heartbeat_ns;

    struct js_window window;
    struct subject_subscription *flow_response; /* NULL unless a request is pending. */
    char *flow_subject;
};

struct pusher {
    struct js_pushers *pushers;
    uint64_t queue_id;
    struct env_timer timer;
    uint64_t retry_ns;

    uint64_t config_version;
    uint64_t heartbeat_interval_ns; /* 0 without heartbeats. */
    bool has_flow_control;
    struct js_rate rate;
    struct js_delivery delivery;

    struct pusher_run run;
};

static void advance(struct pusher *p);

static struct service *service_of(const struct pusher *p)
{
    return p->pushers->service;
}

static uint64_t now_ns(const struct pusher *p)
{
    return env_now_ns(service_of(p)->env);
}

static void on_timer(struct env_timer *timer)
{
    advance(container_of(timer, struct pusher, timer));
}

static void wake(struct pusher *p)
{
    env_timer_start(service_of(p)->env, &p->timer, 0, on_timer);
}

static void pause_for(struct pusher *p, uint64_t duration_ms)
{
    p->retry_ns = now_ns(p) + duration_ms * NS_PER_MS;
}

/* ---- status messages and flow control ---- */

static void send_status(struct pusher *p, const char *text, const char *reply)
{
    push_interest_send(
        service_of(p), p->queue_id,
        (struct subject_message){NULL, reply, (const unsigned char *)text, strlen(text), strlen(text)});
}

static void send_heartbeat(struct pusher *p)
{
    const struct pusher_run *run = &p->run;
    bool is_awaited = run->flow_subject != NULL;
    char text[SUBJECT_MAX];
    snprintf(text, sizeof text,
             "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: %" PRIu64 "\r\nNats-Last-Stream: %" PRIu64
             "\r\n%s%s%s\r\n",
             run->consumer_sequence, run->stream_sequence, is_awaited ? "Nats-Consumer-Stalled: " : "",
             is_awaited ? run->flow_subject : "", is_awaited ? "\r\n" : "");
    send_status(p, text, NULL);
}

static void end_flow_request(struct pusher_run *run)
{
    if (run->flow_response != NULL)
        subject_unsubscribe(run->flow_response);
    free(run->flow_subject);
    run->flow_response = NULL;
    run->flow_subject = NULL;
}

static void on_flow_response(void *data, const struct subject_message *message)
{
    (void)message;
    struct pusher *p = data;
    end_flow_request(&p->run);
    js_window_confirm(&p->run.window);
    wake(p);
}

/* The response may arrive at any node, so the pusher subscribes to it. Returns false if that fails. */
static bool request_flow_if_due(struct pusher *p)
{
    struct pusher_run *run = &p->run;
    if (!js_window_needs_request(&run->window))
        return true;
    char subject[QUEUE_NAME_MAX + 32];
    snprintf(subject, sizeof subject, JS_FLOW_PREFIX "%s.%016" PRIx64, p->delivery.ack.target,
             env_random(service_of(p)->env));
    const struct subject_subscription_options options = {subject, .data = p, .deliver = on_flow_response};
    if (subject_subscribe(&p->pushers->own_session, &options, &run->flow_response) != 0)
        return false;
    run->flow_subject = memory_strdup(subject);
    run->window.requested_bytes = run->window.unconfirmed_bytes;
    send_status(p, "NATS/1.0 100 FlowControl Request\r\n\r\n", subject);
    return true;
}

void js_push_confirm(struct service *s, const char *subject)
{
    subject_respond(s, subject,
                    &(struct subject_message){.subject = subject, .data = (const unsigned char *)""});
}

/* ---- runs ---- */

static void end_run(struct pusher_run *run)
{
    if (run->is_receiving)
        lease_receive_stop(&run->receive);
    if (run->query != NULL) {
        run->query->pusher = NULL;
        async_cancel(&run->query->req.async);
    }
    if (run->presence != NULL)
        receiver_close(run->presence, NULL, NULL);
    end_flow_request(run);
    *run = (struct pusher_run){0};
}

/* The next run finds out whether the cause lasts. No heartbeat is sent meanwhile, so that clients notice. */
static void fail_run(struct pusher *p)
{
    end_run(&p->run);
    pause_for(p, RETRY_MS);
    wake(p);
}

static void on_presence_ended(void *data, int status, const char *message)
{
    (void)status, (void)message;
    fail_run(data);
}

static void begin_run(struct pusher *p, const struct session *member, const char *name)
{
    struct pusher_run *run = &p->run;
    run->generation = push_interest_generation(service_of(p), p->queue_id);
    run->session = *member;
    run->heartbeat_ns = now_ns(p) + p->heartbeat_interval_ns;
    const struct receiver_options options = {.queue_id = p->queue_id,
                                             .has_partition = true,
                                             .polls_as_consumer = true,
                                             .data = p,
                                             .ended = on_presence_ended};
    run->presence = receiver_open(&run->session, &options);
    receiver_set_name(run->presence, name, strlen(name));
}

/* ---- the queue's position ---- */

/* This follows an empty receive, so the total no longer includes messages that this node has returned. */
static void note_position(struct pusher_run *run, const struct queue_stats *stats)
{
    run->consumer_sequence = max_u64(run->consumer_sequence, stats->delivered);
    run->stream_sequence = max_u64(run->stream_sequence, (uint64_t)stats->delivered_end);
    run->knows_sequences = run->has_queried = true;
    run->needs_query = false;
}

static void on_described(struct inspect_req *req, int status)
{
    struct query *query = container_of(req, struct query, req);
    struct pusher *p = query->pusher;
    if (p != NULL) {
        p->run.query = NULL;
        if (status != 0)
            fail_run(p);
        else
            note_position(&p->run, &req->partitions[0]);
        wake(p);
    }
    free(query);
}

static void start_query(struct pusher *p)
{
    p->run.query = memory_zalloc(sizeof *p->run.query);
    p->run.query->pusher = p;
    queue_describe(&p->pushers->own_session, &p->run.query->req, p->queue_id, false, on_described);
}

/* ---- delivering ---- */

static bool may_deliver(struct pusher *p)
{
    struct service *s = service_of(p);
    if (p->run.accepted == 0 && push_interest_state(s, p->queue_id).is_full)
        return false;
    return push_interest_generation(s, p->queue_id) == p->run.generation;
}

static void note_delivery(struct pusher *p, const struct delivery *d, const struct subject_message *message)
{
    struct pusher_run *run = &p->run;
    size_t size = strlen(message->subject) + strlen(message->reply) + message->size;
    run->accepted++;
    run->knows_sequences = true;
    run->consumer_sequence = p->delivery.ack.consumer_sequence;
    if (d->ref.offset < INBOX_FIRST_OFFSET)
        run->stream_sequence = max_u64(run->stream_sequence, (uint64_t)d->ref.offset + 1);
    run->window.unconfirmed_bytes += p->has_flow_control ? size : 0;
    js_rate_charge(&p->rate, now_ns(p), size);
}

static bool on_delivery(void *data, const struct delivery *d)
{
    struct pusher *p = data;
    struct pusher_run *run = &p->run;
    struct service *s = service_of(p);
    bool ignores_push_interest = run->accepted > 0 && env_sabotaged(s->env, SABOTAGE_PUSHED_UNHEARD);
    if (!may_deliver(p) && !ignores_push_interest)
        return false;
    struct subject_message message =
        js_delivery_message(&p->delivery, &run->receive, run->accepted, d, &p->pushers->buffer);
    if (!push_interest_send(s, p->queue_id, message) && !ignores_push_interest)
        return false;
    note_delivery(p, d, &message);
    js_delivery_sent(&p->delivery, &run->session);
    request_flow_if_due(p);
    return true;
}

static void on_received(void *data, int status)
{
    struct pusher *p = data;
    struct pusher_run *run = &p->run;
    run->is_receiving = false;
    p->pushers->pushed += run->accepted;
    if (run->accepted > 0) {
        run->heartbeat_ns = now_ns(p) + p->heartbeat_interval_ns;
        p->pushers->stalls += js_window_credit(&run->window) == 0;
    }
    if (status != 0) {
        fail_run(p);
        return;
    }
    run->needs_query |= run->receive.count == 0;
    advance(p);
}

static int receive(struct pusher *p, uint64_t max_bytes)
{
    struct pusher_run *run = &p->run;
    run->receive = (struct lease_receive){
        .queue_id = p->queue_id,
        .max_messages = (uint32_t)min_u64(max_bytes / MESSAGE_MIN_BYTES + 1, LEASE_BATCH_MAX),
        .max_bytes = max_bytes,
        .wait_ms = run->has_queried ? RECEIVE_WAIT_MS : 0,
        .lease_ms = LEASE_FROM_SETTINGS,
        .settles_on_delivery = !p->delivery.needs_acks,
        .data = p,
        .deliver = on_delivery,
        .done = on_received};
    run->accepted = 0;
    int status = lease_receive(&run->session, &run->receive);
    run->is_receiving = status == 0;
    return status;
}

/* ---- the next step ---- */

static int64_t number_of(const struct queue_meta *q, const char *field)
{
    json_t *value = js_consumer_attribute(q, field);
    int64_t number = json_is_true(value) ? 1 : max_i64(json_integer_value(value), 0);
    json_decref(value);
    return number;
}

/* As in NATS, the burst is the largest message that the stream accepts. */
static uint64_t burst_bytes(const struct pusher *p, const struct queue_meta *q)
{
    const struct topic_meta *stream = view_visible_topic_by_id(&p->pushers->own_session, q->topic_id);
    int64_t limit = stream != NULL ? stream->config.max_captured_bytes : 0;
    return limit > 0 && limit < SUBJECT_MESSAGE_MAX_BYTES ? (uint64_t)limit : SUBJECT_MESSAGE_MAX_BYTES;
}

static void configure(struct pusher *p, const struct queue_meta *q)
{
    enum { HEARTBEAT_MIN_MS = 100 }; /* An attribute can have any value. */
    uint64_t interval_ns = (uint64_t)number_of(q, "idle_heartbeat");
    uint64_t bits_per_s = (uint64_t)number_of(q, "rate_limit_bps");
    p->config_version = q->changed;
    p->heartbeat_interval_ns = interval_ns > 0 ? max_u64(interval_ns, HEARTBEAT_MIN_MS * NS_PER_MS) : 0;
    p->has_flow_control = number_of(q, "flow_control") != 0;
    if (bits_per_s != p->rate.bits_per_s)
        p->rate = (struct js_rate){bits_per_s, .burst_bytes = burst_bytes(p, q)};
    js_delivery_configure(&p->delivery, q);
}

static void destroy_pusher(struct pusher *p)
{
    end_run(&p->run);
    env_timer_stop(service_of(p)->env, &p->timer);
    id_map_remove(&p->pushers->by_queue, p->queue_id);
    free(p);
}

/* Starts the next request if nothing prevents it. An obstacle that ends by itself sets `retry_ns`. */
static void start_request(struct pusher *p, const struct push_interest_state *push_interest)
{
    uint64_t rate_credit = js_rate_credit(&p->rate, now_ns(p));
    uint64_t credit = min_u64(min_u64(rate_credit, js_window_credit(&p->run.window)), RECEIVE_BYTES);
    if (p->run.needs_query)
        start_query(p);
    else if (!request_flow_if_due(p))
        pause_for(p, RETRY_MS);
    else if (push_interest->awaits_links)
        pause_for(p, LINK_CHECK_MS);
    else if (rate_credit == 0)
        p->retry_ns = max_u64(js_rate_resume_ns(&p->rate), now_ns(p) + NS_PER_MS);
    else if (credit > 0 && !push_interest->is_full && receive(p, credit) != 0)
        fail_run(p);
}

static void advance(struct pusher *p)
{
    struct service *s = service_of(p);
    struct pusher_run *run = &p->run;
    struct push_interest_state push_interest = push_interest_state(s, p->queue_id);
    const struct queue_meta *q =
        push_interest.host != NULL ? view_queue(&p->pushers->own_session, p->queue_id) : NULL;
    if (q == NULL || js_consumer_name(q) == NULL) {
        destroy_pusher(p);
        return;
    }
    if (q->changed != p->config_version) {
        configure(p, q);
        p->retry_ns = 0;
    }
    if (run->generation != push_interest_generation(s, p->queue_id))
        end_run(run);
    uint64_t now = now_ns(p);
    if (run->generation == 0 && now >= p->retry_ns)
        begin_run(p, push_interest.host, js_consumer_name(q));
    if (!run->is_receiving && run->query == NULL && now >= p->retry_ns)
        start_request(p, &push_interest);

    bool has_heartbeats = p->heartbeat_interval_ns > 0 && run->knows_sequences;
    if (has_heartbeats && now >= run->heartbeat_ns) {
        send_heartbeat(p);
        run->heartbeat_ns = now + p->heartbeat_interval_ns;
    }
    uint64_t next_ns = min_u64(has_heartbeats ? run->heartbeat_ns : UINT64_MAX,
                               now < p->retry_ns ? p->retry_ns : UINT64_MAX);
    if (next_ns != UINT64_MAX)
        env_timer_start(s->env, &p->timer, min_u64(next_ns - now, RECEIVE_WAIT_MS * NS_PER_MS), on_timer);
}

static void on_push_interest_changed(void *data, uint64_t queue_id)
{
    struct js_pushers *pushers = data;
    struct pusher *p = id_map_find(&pushers->by_queue, queue_id);
    if (p == NULL && push_interest_state(pushers->service, queue_id).host != NULL) {
        p = memory_zalloc(sizeof *p);
        p->pushers = pushers;
        p->queue_id = queue_id;
        p->config_version = UINT64_MAX;
        id_map_add(&pushers->by_queue, queue_id, p);
    }
    if (p != NULL)
        advance(p);
}

/* ---- information ---- */

/* A key-value client takes a bucket for empty if nothing is pending and nothing has arrived. The messages
 * that are between the leader and this pusher must therefore still count as pending. Other clients expect a
 * creation to report the counts from before the first delivery. */
bool js_push_adjust_stats(const struct js_pushers *pushers, uint64_t queue_id, bool is_new,
                          struct queue_stats *stats)
{
    const struct pusher *p = id_map_find(&pushers->by_queue, queue_id);
    uint64_t unsent = 0;
    if (is_new) {
        unsent = stats->delivered;
        stats->attempted = stats->settled_deliveries = 0;
    } else if (p != NULL && !p->delivery.needs_acks) {
        unsent = p->run.knows_sequences
                     ? stats->delivered - min_u64(p->run.consumer_sequence, stats->delivered)
                     : min_u64(stats->in_flight, stats->delivered);
    }
    stats->ready += unsent;
    stats->delivered -= unsent;
    stats->delivered_end = max_i64(stats->delivered_end - (int64_t)unsent, 0);
    return push_interest_state(pushers->service, queue_id).has_members;
}

/* ---- life cycle ---- */

static double read_count(void *pushers)
{
    return (double)((struct js_pushers *)pushers)->by_queue.count;
}

struct js_pushers *js_pushers_create(struct service *s)
{
    struct js_pushers *pushers = memory_zalloc(sizeof *pushers);
    struct metric *m = pushers->metrics;
    pushers->service = s;
    session_init_internal(&pushers->own_session, &s->sessions);
    metrics_add_counter(s->metrics, &m[0], "flotilla_jetstream_pushed_total",
                        "Messages that push consumers have sent.", NULL, &pushers->pushed);
    metrics_add_counter(s->metrics, &m[1], "flotilla_jetstream_push_stalls_total",
                        "Times that a push consumer had to wait for a response to flow control.", NULL,
                        &pushers->stalls);
    metrics_add_gauge(s->metrics, &m[2], "flotilla_jetstream_push_consumers",
                      "Push consumers that this node delivers.", NULL, read_count, pushers);
    return pushers;
}

void js_pushers_start(struct js_pushers *pushers)
{
    push_interests_observe(pushers->service, on_push_interest_changed, pushers);
}

void js_pushers_destroy(struct js_pushers *pushers)
{
    push_interests_observe(pushers->service, NULL,
                           NULL); /* This ends all push interests, and so all pushers. */
    for (size_t i = 0; i < sizeof pushers->metrics / sizeof pushers->metrics[0]; i++)
        metrics_remove(&pushers->metrics[i]);
    id_map_close(&pushers->by_queue);
    bytes_close(&pushers->buffer);
    free(pushers);
}
