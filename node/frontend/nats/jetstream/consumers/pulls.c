/* A pull finds its consumer, and then repeats lease_receive until it is complete or expires. Only `advance`
 * starts a receive. It runs after each result, and from the pull's timer. */
#include "node/base/id_map.h"
#include "node/env/limit_usage.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/delivery.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    RECEIVE_BYTES = 1024 * 1024,
    RECEIVE_WAIT_MS = 5000, /* After this time, a waiting pull checks its inbox and its consumer again. */
    RETRY_MS = 100,
    CHECKED_PULLS_MAX = 16, /* Limits the work for a new pull. */
    GRACE_MS = 250,         /* An expired pull waits this long for the commit of its leases. */
};

struct js_pulls {
    struct service *service;
    struct id_map consumers; /* By queue id. */
    size_t count;
    struct bytes buffer;
    uint64_t started, delivered;
    struct metric started_metric, delivered_metric, count_metric;
};

/* A consumer that has pulls at this node. */
struct pull_consumer {
    struct list pulls; /* Oldest first. */
    size_t count;
    uint64_t last_consumer_sequence, last_stream_sequence;
};

struct pull {
    struct js_pulls *pulls;
    struct jetstream_client *client; /* NULL if it has closed during `find`. */
    struct pull_consumer *consumer;  /* NULL during `find`. */
    struct list client_node, consumer_node;
    struct fair_hold slot, memory;
    struct js_pull_request request;
    struct definition_req find;
    struct lease_receive receive;
    struct env_timer timer;

    int64_t messages_left, bytes_left;
    uint64_t expiry_ns, heartbeat_ns; /* UINT64_MAX if there is none. */
    uint64_t retry_ns;
    bool is_held_back; /* The last result was empty, although the consumer has messages. */
    bool is_receiving;
    uint32_t accepted; /* Messages of the current result. */
    bool has_met_byte_limit;

    struct js_delivery delivery;
    char queue[QUEUE_NAME_MAX + 1];
    char inbox[];
};

static void on_timer(struct env_timer *timer);

static struct env *env_of(const struct pull *p)
{
    return p->pulls->service->env;
}

static uint64_t deadline_after(const struct pull *p, int64_t duration_ns)
{
    return duration_ns > 0 ? env_now_ns(env_of(p)) + (uint64_t)duration_ns : UINT64_MAX;
}

/* Returns NULL if the consumer has been deleted, or the user has lost access to it. */
static const struct queue_meta *queue_of(const struct pull *p)
{
    return view_queue(p->client->session, p->receive.queue_id);
}

static void wake(struct pull *p)
{
    if (p->consumer != NULL && !p->is_receiving)
        env_timer_start(env_of(p), &p->timer, 0, on_timer);
}

/* ---- ending ---- */

static void stop_receiving(struct pull *p)
{
    if (p->is_receiving)
        lease_receive_stop(&p->receive);
    p->is_receiving = false;
}

static void leave_client(struct pull *p)
{
    list_remove(&p->client_node);
    p->client->pull_count--;
    p->pulls->count--;
    fair_hold_close(&p->slot);
    fair_hold_close(&p->memory);
    p->client = NULL;
}

static void leave_consumer(struct pull *p)
{
    struct pull_consumer *c = p->consumer;
    list_remove(&p->consumer_node);
    if (--c->count == 0) {
        id_map_remove(&p->pulls->consumers, p->receive.queue_id);
        free(c);
    } else if (p->request.max_bytes > 0) { /* See awaits_turn. */
        LIST_FOR_EACH (node, &c->pulls)
            wake(LIST_ITEM(node, struct pull, consumer_node));
    }
}

static void end(struct pull *p)
{
    stop_receiving(p);
    env_timer_stop(env_of(p), &p->timer);
    if (p->consumer != NULL)
        leave_consumer(p);
    leave_client(p);
    free(p);
}

static void end_with(struct pull *p, const char *status)
{
    js_send_status(p->pulls->service, p->inbox, status, "");
    end(p);
}

/* Clients recognize the status by its beginning. */
static void end_at_limit(struct pull *p, const char *message)
{
    char status[32 + LIMIT_MESSAGE_SIZE];
    snprintf(status, sizeof status, "409 Exceeded MaxWaiting: %s", message);
    end_with(p, status);
}

/* A client subtracts these numbers from the credit that it has given. */
static void end_with_rest(struct pull *p, const char *status)
{
    char headers[128];
    snprintf(headers, sizeof headers,
             "Nats-Pending-Messages: %" PRId64 "\r\nNats-Pending-Bytes: %" PRId64 "\r\n", p->messages_left,
             p->bytes_left);
    js_send_status(p->pulls->service, p->inbox, status, headers);
    end(p);
}

/* Returns NULL for an error that may pass. */
static const char *final_status(const struct pull *p, int error)
{
    switch (error) {
    case ERR_UNKNOWN_QUEUE:
        return p->consumer != NULL ? "409 Consumer Deleted" : "503";
    case ERR_QUEUE_DENIED:
        return "403 Permission to read the consumer's queue is denied";
    case ERR_SHUTTING_DOWN:
        return "409 Server Shutdown";
    default:
        return p->consumer == NULL || p->request.no_wait ? "409 Leadership Change" : NULL;
    }
}

static void retry_or_end(struct pull *p, int error)
{
    const char *status = final_status(p, error);
    char text[200];
    if (status != NULL && error == ERR_OVERLOADED && p->receive.message != NULL) {
        end_at_limit(p, p->receive.message);
        return;
    }
    /* Clients hide the text of 409 and 503. */
    if (error == ERR_NOT_PRIMARY || error == ERR_CLUSTER_MISMATCH) {
        snprintf(text, sizeof text, "500 %s", lease_error_text(p->pulls->service, error));
        status = text;
    }
    if (status != NULL) {
        end_with(p, status);
        return;
    }
    p->retry_ns = deadline_after(p, RETRY_MS * NS_PER_MS);
    wake(p);
}

/* ---- the next step ---- */

/* A pull with a byte limit returns the messages that do not fit. If the client's next pull received at the
 * same time, it would overtake them. */
static bool awaits_turn(const struct pull *p)
{
    if (p->request.max_bytes == 0 || p->request.no_wait)
        return false;
    for (struct list *node = p->consumer_node.prev; node != &p->consumer->pulls; node = node->prev) {
        const struct pull *earlier = LIST_ITEM(node, struct pull, consumer_node);
        if (earlier->client == p->client && earlier->request.max_bytes > 0)
            return true;
    }
    return false;
}

/* A pull with no_wait waits for its first message if it has an expiry, and for those that max_ack_pending
 * holds back. */
static bool may_wait(const struct pull *p)
{
    return !p->request.no_wait || p->is_held_back ||
           (p->request.expires_ns > 0 && p->messages_left == p->request.batch);
}

static int receive(struct pull *p, uint64_t now_ns)
{
    const struct queue_meta *q = queue_of(p);
    uint64_t wait_ms = min_u64(RECEIVE_WAIT_MS, (p->expiry_ns - now_ns) / NS_PER_MS + 1);
    if (q != NULL && q->settings.expires_ms != QUEUE_NO_LIMIT) /* An abandoned pull must not keep it. */
        wait_ms = min_u64(wait_ms, (uint64_t)q->settings.expires_ms / 10 + 1);
    if (q != NULL)
        js_delivery_configure(&p->delivery, q);
    p->receive.settles_on_delivery = !p->delivery.needs_acks;
    p->receive.wait_ms = may_wait(p) ? wait_ms : 0;
    p->receive.max_messages = (uint32_t)min_u64((uint64_t)p->messages_left, LEASE_RECEIVE_MAX);
    p->receive.max_bytes =
        p->bytes_left > 0 ? min_u64((uint64_t)p->bytes_left, RECEIVE_BYTES) : RECEIVE_BYTES;
    p->accepted = 0;
    int status = lease_receive(p->client->session, &p->receive);
    p->is_receiving = status == 0;
    return status;
}

static void send_heartbeat(struct pull *p)
{
    char headers[128];
    snprintf(headers, sizeof headers, "Nats-Last-Consumer: %" PRIu64 "\r\nNats-Last-Stream: %" PRIu64 "\r\n",
             p->consumer->last_consumer_sequence, p->consumer->last_stream_sequence);
    js_send_status(p->pulls->service, p->inbox, "100 Idle Heartbeat", headers);
    p->heartbeat_ns = deadline_after(p, p->request.heartbeat_ns);
}

static uint64_t end_ns(const struct pull *p)
{
    return p->is_receiving && p->expiry_ns != UINT64_MAX ? p->expiry_ns + GRACE_MS * NS_PER_MS : p->expiry_ns;
}

static void advance(struct pull *p, uint64_t now_ns)
{
    if (now_ns >= end_ns(p) || !subject_has_subscribers(p->pulls->service, p->inbox)) {
        end_with_rest(p, "408 Request Timeout");
        return;
    }
    if (p->heartbeat_ns >= p->expiry_ns)
        p->heartbeat_ns = UINT64_MAX;
    if (now_ns >= p->heartbeat_ns)
        send_heartbeat(p);
    bool can_receive = !p->is_receiving && now_ns >= p->retry_ns && !p->client->is_paused && !awaits_turn(p);
    int status = can_receive ? receive(p, now_ns) : 0;
    if (status != 0) {
        retry_or_end(p, status);
        return;
    }
    uint64_t next_ns =
        min_u64(min_u64(end_ns(p), p->heartbeat_ns), now_ns < p->retry_ns ? p->retry_ns : UINT64_MAX);
    env_timer_start(env_of(p), &p->timer, min_u64(next_ns - now_ns, RECEIVE_WAIT_MS * NS_PER_MS), on_timer);
}

static void on_timer(struct env_timer *timer)
{
    struct pull *p = container_of(timer, struct pull, timer);
    advance(p, env_now_ns(env_of(p)));
}

/* ---- delivering ---- */

static bool on_delivery(void *data, const struct delivery *d)
{
    struct pull *p = data;
    if (p->accepted == 0 && p->client->is_paused)
        return false;
    struct subject_message message =
        js_delivery_message(&p->delivery, &p->receive, p->accepted, d, &p->pulls->buffer);
    /* Clients calculate the same size. */
    int64_t size = p->request.max_bytes > 0
                       ? (int64_t)(strlen(message.subject) + strlen(message.reply) + message.size)
                       : 0;
    p->has_met_byte_limit = size > p->bytes_left;
    if (p->has_met_byte_limit || !subject_respond(p->pulls->service, p->inbox, &message))
        return false;
    p->accepted++;
    p->messages_left--;
    p->bytes_left -= size;
    p->consumer->last_consumer_sequence = p->delivery.ack.consumer_sequence;
    if (d->ref.offset < INBOX_FIRST_OFFSET)
        p->consumer->last_stream_sequence = (uint64_t)d->ref.offset + 1;
    js_delivery_sent(&p->delivery, p->client->session);
    return true;
}

/* The client's other pulls may have leased messages that follow those which this pull has returned. */
static void restart_siblings(const struct pull *p)
{
    LIST_FOR_EACH (node, &p->consumer->pulls) {
        struct pull *other = LIST_ITEM(node, struct pull, consumer_node);
        if (other->client == p->client && other->is_receiving) {
            stop_receiving(other);
            wake(other);
        }
    }
}

static void on_received(void *data, int status)
{
    struct pull *p = data;
    p->is_receiving = false;
    p->pulls->delivered += p->accepted;
    if (p->accepted > 0)
        p->heartbeat_ns = deadline_after(p, p->request.heartbeat_ns);
    bool has_returned = p->accepted < p->receive.count;
    if (has_returned)
        restart_siblings(p);
    p->is_held_back = p->receive.count == 0 && p->receive.remaining > 0;
    bool is_drained = !may_wait(p) && !has_returned && p->receive.remaining == 0;

    if (status != 0)
        retry_or_end(p, status);
    else if (p->messages_left == 0 && p->bytes_left > 0)
        end_with_rest(p, "409 Batch Completed");
    else if (p->messages_left == 0 || (p->request.max_bytes > 0 && p->bytes_left == 0))
        end(p);
    else if (p->has_met_byte_limit)
        end_with_rest(p, "409 Message Size Exceeds MaxBytes");
    else if (is_drained && p->messages_left < p->request.batch)
        end_with_rest(p, "408 Request Timeout");
    else if (is_drained)
        end_with(p, "404 No Messages");
    else
        advance(p, env_now_ns(env_of(p)));
}

/* ---- starting ---- */

/* Ends the consumer's pulls whose inbox has no subscriber: those of one client, or with NULL those of all.
 * It checks only the oldest and the newest ones. The others notice it themselves within RECEIVE_WAIT_MS. */
static void end_abandoned(struct pull_consumer *c, const struct jetstream_client *client)
{
    if (c == NULL)
        return;
    struct list *oldest = list_first(&c->pulls), *newest = list_last(&c->pulls);
    /* The last pull frees the consumer. */
    for (size_t left = min_size(c->count, CHECKED_PULLS_MAX); left > 0; left--) {
        struct pull *p = LIST_ITEM(left % 2 == 0 ? oldest : newest, struct pull, consumer_node);
        if (left % 2 == 0)
            oldest = oldest->next;
        else
            newest = newest->prev;
        if ((client == NULL || p->client == client) && !subject_has_subscribers(p->pulls->service, p->inbox))
            end(p);
    }
}

/* Returns false, and the status, if the pull exceeds a limit of its consumer. */
static bool check_limits(const struct pull *p, const struct queue_meta *q, char *status, size_t size)
{
    struct js_pull_limits limits = js_consumer_pull_limits(q);
    bool is_full = (int64_t)js_pulls_waiting(p->pulls, q->id) >= limits.waiting;
    end_abandoned(id_map_find(&p->pulls->consumers, q->id), is_full ? NULL : p->client);
    if (p->request.batch > limits.batch)
        snprintf(status, size, "409 Exceeded MaxRequestBatch of %" PRId64, limits.batch);
    else if (p->request.expires_ns > limits.expires_ns)
        snprintf(status, size, "409 Exceeded MaxRequestExpires of %s",
                 js_duration_format(limits.expires_ns, (char[JS_DURATION_SIZE]){0}));
    else if (p->request.max_bytes > limits.bytes)
        snprintf(status, size, "409 Exceeded MaxRequestMaxBytes of %" PRId64, limits.bytes);
    else if ((int64_t)js_pulls_waiting(p->pulls, q->id) >= limits.waiting)
        snprintf(status, size, "409 Exceeded MaxWaiting");
    else
        return true;
    return false;
}

static void begin(struct pull *p, const struct queue_meta *q)
{
    p->consumer = id_map_find(&p->pulls->consumers, q->id);
    if (p->consumer == NULL) {
        p->consumer = memory_zalloc(sizeof *p->consumer);
        list_init(&p->consumer->pulls);
        id_map_add(&p->pulls->consumers, q->id, p->consumer);
    }
    list_push(&p->consumer->pulls, &p->consumer_node);
    p->consumer->count++;

    uint64_t now_ns = env_now_ns(env_of(p));
    js_delivery_configure(&p->delivery, q);
    p->messages_left = p->request.batch;
    p->bytes_left = p->request.max_bytes;
    p->expiry_ns = deadline_after(p, p->request.expires_ns);
    p->heartbeat_ns = deadline_after(p, p->request.heartbeat_ns);
    advance(p, now_ns);
}

static void on_found(struct definition_req *req, int status)
{
    struct pull *p = container_of(req, struct pull, find);
    if (p->client == NULL) {
        free(p);
        return;
    }
    p->receive = (struct lease_receive){.queue_id = req->queue_id,
                                        .lease_ms = LEASE_FROM_SETTINGS,
                                        .repeats = true,
                                        .data = p,
                                        .deliver = on_delivery,
                                        .done = on_received};
    const struct queue_meta *q = status == 0 ? queue_of(p) : NULL;
    char rejection[80];
    if (q == NULL || js_consumer_name(q) == NULL)
        end_with(p, final_status(p, status != 0 ? status : ERR_UNKNOWN_QUEUE));
    else if (js_consumer_is_push(q))
        end_with(p, "409 Consumer is push based");
    else if (!check_limits(p, q, rejection, sizeof rejection))
        end_with(p, rejection);
    else
        begin(p, q);
}

static bool set_names(struct pull *p, const char *target)
{
    const char *dot = strchr(target, '.');
    if (dot == NULL || strlen(target) > QUEUE_NAME_MAX)
        return false;
    char stream[QUEUE_NAME_MAX + 1] = "";
    memcpy(stream, target, (size_t)(dot - target));
    return js_consumer_queue_name(stream, dot + 1, p->queue);
}

void js_pull_start(struct jetstream_client *client, const char *target, const char *inbox, const void *body,
                   size_t size)
{
    if (inbox == NULL)
        return;
    struct pull *p = memory_zalloc(sizeof *p + strlen(inbox) + 1);
    p->pulls = client->js->pulls;
    p->client = client;
    strcpy(p->inbox, inbox);
    list_push(&client->pulls, &p->client_node);
    client->pull_count++;
    p->pulls->count++;
    p->pulls->started++;

    struct js_error error;
    if (!js_pull_request_parse(body, size, &p->request, &error)) {
        char status[sizeof error.description + 32];
        snprintf(status, sizeof status, "400 Bad Request - %s", error.description);
        end_with(p, status);
    } else if (!set_names(p, target)) {
        end_with(p, "503");
    } else if (!limit_admits(client->js->service->env, LIMIT_CONNECTION_JETSTREAM_PULLS,
                             client->pull_count) ||
               !session_take(client->session, client->js->pull_pool, 1, &p->slot) ||
               !session_take(client->session, POOL_CLIENT_STATE_BYTES,
                             sizeof *p + strlen(inbox) + sizeof(struct session), &p->memory)) {
        end_at_limit(p, limit_last_message(client->js->service->env));
    } else {
        queue_find(client->session, &p->find, VHOST_DEFAULT, p->queue, ACL_READ, on_found);
    }
}

/* ---- clients and the node ---- */

void js_pulls_wake(struct jetstream_client *client)
{
    LIST_FOR_EACH (node, &client->pulls)
        wake(LIST_ITEM(node, struct pull, client_node));
}

void js_pulls_end(struct jetstream_client *client)
{
    while (!list_empty(&client->pulls)) {
        struct pull *p = LIST_ITEM(list_first(&client->pulls), struct pull, client_node);
        if (p->consumer != NULL) {
            end(p);
        } else {
            async_cancel(&p->find.async);
            leave_client(p);
        }
    }
}

void js_pulls_announce_stop(struct jetstream_client *client)
{
    LIST_FOR_EACH (node, &client->pulls) {
        const struct pull *p = LIST_ITEM(node, struct pull, client_node);
        js_send_status(p->pulls->service, p->inbox, final_status(p, ERR_SHUTTING_DOWN), "");
    }
    js_pulls_end(client);
}

void js_pulls_end_abandoned(struct js_pulls *pulls, uint64_t queue_id)
{
    end_abandoned(id_map_find(&pulls->consumers, queue_id), NULL);
}

size_t js_pulls_waiting(const struct js_pulls *pulls, uint64_t queue_id)
{
    const struct pull_consumer *c = id_map_find(&pulls->consumers, queue_id);
    return c != NULL ? c->count : 0;
}

static double read_count(void *pulls)
{
    return (double)((struct js_pulls *)pulls)->count;
}

struct js_pulls *js_pulls_create(struct service *s)
{
    struct js_pulls *pulls = memory_zalloc(sizeof *pulls);
    pulls->service = s;
    metrics_add_counter(s->metrics, &pulls->started_metric, "flotilla_jetstream_pulls_total",
                        "Pull requests from JetStream consumers.", NULL, &pulls->started);
    metrics_add_counter(s->metrics, &pulls->delivered_metric, "flotilla_jetstream_delivered_total",
                        "Messages sent in response to pull requests.", NULL, &pulls->delivered);
    metrics_add_gauge(s->metrics, &pulls->count_metric, "flotilla_jetstream_pulls_waiting",
                      "Pull requests that are pending at this node.", NULL, read_count, pulls);
    return pulls;
}

void js_pulls_destroy(struct js_pulls *pulls)
{
    metrics_remove(&pulls->started_metric);
    metrics_remove(&pulls->delivered_metric);
    metrics_remove(&pulls->count_metric);
    id_map_close(&pulls->consumers);
    bytes_close(&pulls->buffer);
    free(pulls);
}
