/* Opens and closes the connection and its sessions, and passes each frame to its handler. */
#include "node/frontend/amqp1/connection.h"
#include "node/frontend/common/admission.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

#define SOLE_CONNECTION "sole-connection-for-container"
#define VHOST_PREFIX    "vhost:"

enum {
    OPEN_CONTAINER = 0,
    OPEN_HOSTNAME = 1,
    OPEN_DESIRED = 8,
    OPEN_PROPERTIES = 9,
    FLOW_HANDLE = 4,
    SESSION_BYTES = sizeof(struct amqp1_session) + AMQP1_ENDPOINT_BYTES,
    CONNECTION_BYTES = 48 * 1024, /* Proton's transport and its first buffers. */
};

/* ---- open ---- */

struct opening {
    struct definition_req req;
    char vhost[QUEUE_NAME_MAX + 1]; /* A copy, because the request can outlive the connection. */
};

static void on_client_id(struct destination_req *req, int status)
{
    static const char *const offered[] = {"ANONYMOUS-RELAY", "DELAYED_DELIVERY", "SHARED-SUBS",
                                          SOLE_CONNECTION};
    struct amqp1_connection *c = req->data;
    pn_connection_t *pn = c->driver.connection;
    if (status == ERR_IN_USE) {
        pn_data_fill(pn_condition_info(pn_connection_condition(pn)), "{ss}", "invalid-field", "container-id");
        amqp1_fail(c, "amqp:invalid-field", "%s", error_describe(req->error));
    } else if (status != 0) {
        amqp1_fail(c, amqp1_condition_of(status), "%s", error_describe(req->error));
    } else if (admission_establish(&c->base)) {
        c->phase = AMQP1_RUNNING;
        c->base.entry.describe = amqp1_describe;
        amqp1_put_symbols(pn_connection_offered_capabilities(pn), offered,
                          sizeof(offered) / sizeof(offered[0]));
        pn_data_fill(pn_connection_properties(pn), "{sS}", "product", "Flotilla");
        pn_connection_open(pn);
        amqp1_start_heartbeats(c);
        amqp1_wake(c);
        connection_release(&c->base);
    }
}

static void on_vhost_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (r->connection != NULL) {
        struct amqp1_connection *c = amqp1_connection_of(r->connection);
        c->opening = NULL;
        if (status != 0) {
            amqp1_fail(c, amqp1_condition_of(status), "%s", req->error->message);
        } else {
            c->req.data = c;
            c->destinations = destinations_open(&c->base.session, c->vhost);
            destinations_set_client_id(c->destinations, &c->req, c->base.session.client_id, c->is_sole,
                                       on_client_id);
        }
    }
    request_finish(r);
}

static void cancel_open(struct request *r)
{
    struct opening *opening = r->state;
    async_cancel(&opening->req.async);
    request_detach(r);
}

static bool copy_name(struct amqp_text text, char out[QUEUE_NAME_MAX + 1])
{
    return text.size <= QUEUE_NAME_MAX && amqp_text_to_string(text, out);
}

static void handle_open(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    struct amqp_text host = amqp1_field_text(&frame->fields[OPEN_HOSTNAME]),
                     vhost = amqp_text_of(VHOST_DEFAULT);
    size_t prefix = strlen(VHOST_PREFIX);
    char container[QUEUE_NAME_MAX + 1];
    if (host.size >= prefix && memcmp(host.data, VHOST_PREFIX, prefix) == 0)
        vhost = (struct amqp_text){host.data + prefix, host.size - prefix};
    if (!copy_name(vhost, c->vhost) ||
        !copy_name(amqp1_field_text(&frame->fields[OPEN_CONTAINER]), container)) {
        amqp1_fail(c, "amqp:invalid-field",
                   "the container id and the vhost must be texts of at most %d bytes", QUEUE_NAME_MAX);
        return;
    }
    if (!amqp1_charge(c, CONNECTION_BYTES + amqp1_frame_cost(frame))) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "%s",
                   session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return;
    }
    if (!amqp1_feed(c, frame->bytes.data, frame->bytes.size))
        return;
    session_set_client_id(&c->base.session, container, strlen(container));
    c->is_sole = amqp1_field_has(&frame->fields[OPEN_DESIRED], SOLE_CONNECTION);
    struct amqp1_field product = amqp1_field_find(&frame->fields[OPEN_PROPERTIES], "product");
    c->is_qpid_jms = amqp1_field_has(&product, "QpidJMS");
    c->phase = AMQP1_OPENING;
    struct request *r = c->opening = request_create(&c->base, &c->requests, slice_none(), 0);
    struct opening *opening = request_state(r, sizeof(*opening));
    strcpy(opening->vhost, c->vhost);
    opening->req.data = r;
    r->cancel = cancel_open;
    connection_hold(&c->base);
    vhost_find(&c->base.session, &opening->req, opening->vhost, on_vhost_found);
}

/* ---- sessions ---- */

static struct amqp1_session *find_session(struct amqp1_connection *c, uint16_t channel)
{
    LIST_FOR_EACH (node, &c->sessions) {
        struct amqp1_session *s = LIST_ITEM(node, struct amqp1_session, node);
        if (s->channel == channel && !s->is_ending)
            return s;
    }
    return NULL;
}

static void handle_begin(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    if (frame->fields[0].code != 0) {
        amqp1_fail(c, "amqp:not-allowed", "begin responds to a session that the node has not begun");
    } else if (c->session_count > pn_transport_get_channel_max(c->driver.transport)) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "this connection has reached the limit of %u sessions",
                   c->session_count);
    } else if (!amqp1_charge_endpoint(c, SESSION_BYTES)) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "%s",
                   session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    } else if (amqp1_feed(c, frame->bytes.data, frame->bytes.size)) {
        pn_event_t *event = amqp1_next_event(c, PN_SESSION_REMOTE_OPEN);
        if (event == NULL) {
            amqp1_fail(c, "amqp:decode-error", "begin is malformed");
            return;
        }
        struct amqp1_session *s = memory_alloc(sizeof(*s));
        *s =
            (struct amqp1_session){.connection = c, .pn = pn_event_session(event), .channel = frame->channel};
        list_init(&s->links);
        list_init(&s->pending);
        list_push(&c->sessions, &s->node);
        c->session_count++;
        pn_session_open(s->pn);
    }
}

static void begin_end(struct amqp1_session *s, bool is_orderly)
{
    if (s->is_ending)
        return;
    s->is_ending = true;
    s->connection->ending_sessions++;
    LIST_FOR_EACH (node, &s->links) {
        struct amqp1_link *l = LIST_ITEM(node, struct amqp1_link, session_node);
        l->is_orderly |= is_orderly && !l->is_stopped;
        amqp1_link_stop(l);
    }
}

static void destroy_session(struct amqp1_session *s)
{
    struct amqp1_connection *c = s->connection;
    amqp1_incoming_close(s);
    amqp1_refund(c, SESSION_BYTES);
    c->session_count--;
    c->ending_sessions -= s->is_ending;
    list_remove(&s->node);
    free(s);
}

void amqp1_sessions_destroy(struct amqp1_connection *c)
{
    while (!list_empty(&c->sessions))
        destroy_session(LIST_ITEM(list_first(&c->sessions), struct amqp1_session, node));
}

/* ---- close ---- */

void amqp1_begin_close(struct amqp1_connection *c, bool is_orderly)
{
    c->phase = AMQP1_CLOSING;
    c->base.session.is_lost = !is_orderly;
    c->closing = request_create(&c->base, &c->requests, slice_none(), 0);
    LIST_FOR_EACH (node, &c->sessions)
        begin_end(LIST_ITEM(node, struct amqp1_session, node), is_orderly);
    amqp1_wake(c);
}

static void complete_close(struct amqp1_connection *c)
{
    struct request *r = c->closing;
    destinations_close(c->destinations);
    c->destinations = NULL;
    if (pn_connection_state(c->driver.connection) & PN_REMOTE_CLOSED) {
        pn_connection_close(c->driver.connection);
        amqp1_write(c);
        connection_finish(&c->base);
    }
    c->closing = NULL;
    request_finish(r); /* While the node stops, the end of the last request sends `close`. */
}

void amqp1_sessions_advance(struct amqp1_connection *c)
{
    for (struct list *node = c->sessions.next; c->ending_sessions > 0 && node != &c->sessions;) {
        struct amqp1_session *s = LIST_ITEM(node, struct amqp1_session, node);
        node = node->next;
        if (!s->is_ending || !list_empty(&s->links))
            continue;
        if (s->has_remote_end) {
            pn_session_close(s->pn);
            amqp1_write(c);
            pn_session_free(s->pn);
        }
        destroy_session(s);
    }
    if (c->closing != NULL && c->link_count == 0 && c->session_count == 0)
        complete_close(c);
}

/* ---- frames ---- */

static struct amqp1_link *find_link(struct amqp1_session *s, const struct amqp1_field *handle)
{
    uint64_t number = amqp1_field_number(handle);
    LIST_FOR_EACH (node, &s->links) {
        struct amqp1_link *l = LIST_ITEM(node, struct amqp1_link, session_node);
        if (l->handle == number && !l->has_remote_detach)
            return l;
    }
    return NULL;
}

/* Proton would keep the error of a detach, an end or a close, so it gets the frame without it. */
static bool feed_end(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    struct bytes *out = &c->frontend->frame;
    amqp1_frame_begin(out, frame->kind, frame->channel, frame->kind == AMQP1_DETACH ? 2 : 0);
    if (frame->kind == AMQP1_DETACH) {
        amqp1_frame_put_uint(out, (uint32_t)amqp1_field_number(&frame->fields[0]));
        amqp1_frame_put_bool(out, amqp1_field_number(&frame->fields[1]));
    }
    amqp1_frame_end(out);
    return amqp1_feed(c, out->data, out->size);
}

static void handle_link_frame(struct amqp1_session *s, const struct amqp1_frame *frame)
{
    struct amqp1_connection *c = s->connection;
    unsigned field = frame->kind == AMQP1_ATTACH ? ATTACH_HANDLE
                     : frame->kind == AMQP1_FLOW ? FLOW_HANDLE
                                                 : 0;
    struct amqp1_link *l = find_link(s, &frame->fields[field]);
    if (frame->kind == AMQP1_ATTACH && l != NULL) {
        amqp1_fail(c, "amqp:session:handle-in-use", "handle %u is attached already", l->handle);
    } else if (frame->kind == AMQP1_ATTACH) {
        amqp1_link_attach(s, frame);
    } else if (l == NULL) {
        amqp1_fail(c, "amqp:session:unattached-handle", "a frame names a link that is not attached");
    } else if (frame->kind == AMQP1_TRANSFER) {
        amqp1_incoming_transfer(l, frame);
    } else if (frame->kind == AMQP1_FLOW && l->kind == AMQP1_OUTGOING) {
        amqp1_outgoing_flow(l, frame);
    } else if (frame->kind == AMQP1_FLOW) {
        amqp1_feed(c, frame->bytes.data, frame->bytes.size);
    } else if (feed_end(c, frame)) {
        l->has_remote_detach = true;
        l->has_remote_close = amqp1_field_number(&frame->fields[1]) != 0;
        l->is_orderly = !l->is_stopped && frame->fields[2].code == 0;
        amqp1_link_stop(l);
    }
}

void amqp1_handle_frame(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    struct amqp1_session *s = find_session(c, frame->channel);
    if (frame->kind > AMQP1_CLOSE || (frame->kind == AMQP1_OPEN) != (c->phase == AMQP1_AWAITS_OPEN)) {
        amqp1_fail(c, "amqp:illegal-state", "a connection starts with exactly one open");
    } else if (frame->kind == AMQP1_OPEN) {
        handle_open(c, frame);
    } else if (frame->kind == AMQP1_CLOSE) {
        if (feed_end(c, frame))
            amqp1_begin_close(c, frame->fields[0].code == 0);
    } else if ((frame->kind == AMQP1_BEGIN) != (s == NULL)) {
        amqp1_fail(c, "amqp:illegal-state", "channel %u has %s", frame->channel,
                   s == NULL ? "no session" : "a session already");
    } else if (frame->kind == AMQP1_BEGIN) {
        handle_begin(c, frame);
    } else if (frame->kind == AMQP1_END) {
        s->has_remote_end = feed_end(c, frame);
        begin_end(s, frame->fields[0].code == 0);
    } else if (frame->kind == AMQP1_DISPOSITION) {
        amqp1_outgoing_disposition(s, frame);
    } else if (frame->kind == AMQP1_FLOW && frame->fields[FLOW_HANDLE].code == 0) {
        amqp1_feed(c, frame->bytes.data, frame->bytes.size);
    } else {
        handle_link_frame(s, frame);
    }
}
