/* The table of native request handlers, and the checks that precede them. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/admin/handlers.h"
#include "node/frontend/native/queues/receivers.h"
#include "node/frontend/native/queues/senders.h"
#include "node/session/login/pending_rights.h"
#include "proto/error.h"
#include "proto/schema/client_queues.pb-c.h"
#include "proto/schema/client_recovery.pb-c.h"
#include "proto/schema/client_transactions.pb-c.h"
#include "proto/util/memory.h"

struct handler {
    const ProtobufCMessageDescriptor *request;
    void (*handle)(struct request *r, const ProtobufCMessage *message);
};

static const struct handler handlers[NATIVE_REQUEST_TYPES] = {
    [FRAME_HELLO] = {&flotilla__hello_request__descriptor, native_hello},
    [FRAME_AUTHENTICATE] = {&flotilla__authenticate_request__descriptor, native_authenticate},
    [FRAME_CALL] = {&flotilla__call_request__descriptor, native_call},
    [FRAME_METADATA] = {&flotilla__metadata_request__descriptor, native_metadata},
    [FRAME_PRODUCE] = {&flotilla__produce_request__descriptor, native_produce},
    [FRAME_FETCH] = {&flotilla__fetch_request__descriptor, native_fetch},
    [FRAME_LIST_OFFSET] = {&flotilla__list_offset_request__descriptor, native_list_offset},
    [FRAME_SUBSCRIBE] = {&flotilla__subscribe_request__descriptor, native_subscribe},
    [FRAME_CREDIT] = {&flotilla__credit__descriptor, native_credit},
    [FRAME_UNSUBSCRIBE] = {&flotilla__unsubscribe_request__descriptor, native_unsubscribe},
    [FRAME_INIT_PRODUCER] = {&flotilla__init_producer_request__descriptor, native_init_producer},
    [FRAME_COMMIT_OFFSETS] = {&flotilla__commit_offsets_request__descriptor, native_commit_offsets},
    [FRAME_FETCH_OFFSETS] = {&flotilla__fetch_offsets_request__descriptor, native_fetch_offsets},
    [FRAME_CLUSTER_STATUS] = {&flotilla__cluster_status_request__descriptor, native_cluster_status},
    [FRAME_PING] = {&flotilla__ping_request__descriptor, native_ping},
    [FRAME_NODE_CONTROL] = {&flotilla__node_control_request__descriptor, native_node_control},
    [FRAME_JOIN_GROUP] = {&flotilla__join_group_request__descriptor, native_join_group},
    [FRAME_GROUP_HEARTBEAT] = {&flotilla__group_heartbeat_request__descriptor, native_group_heartbeat},
    [FRAME_LEAVE_GROUP] = {&flotilla__leave_group_request__descriptor, native_leave_group},
    [FRAME_RECOVER] = {&flotilla__recovery__request__descriptor, native_recover},
    [FRAME_QUEUE_SEND] = {&flotilla__queues__send_request__descriptor, native_queue_send},
    [FRAME_QUEUE_RECEIVE] = {&flotilla__queues__receive_request__descriptor, native_queue_receive},
    [FRAME_QUEUE_SETTLE] = {&flotilla__queues__settle_request__descriptor, native_queue_settle},
    [FRAME_TRANSACTION_INIT] = {&flotilla__transactions__init_request__descriptor, native_transaction_init},
    [FRAME_TRANSACTION_END] = {&flotilla__transactions__end_request__descriptor, native_transaction_end},
};

static const struct handler *find_handler(uint16_t type)
{
    return type < NATIVE_REQUEST_TYPES && handlers[type].handle != NULL ? &handlers[type] : NULL;
}

const ProtobufCMessageDescriptor *dispatch_request_descriptor(uint16_t type)
{
    const struct handler *handler = find_handler(type);
    return handler != NULL ? handler->request : NULL;
}

static void reject_unknown(struct native_connection *c, const struct frame *frame)
{
    struct error error;
    error_set(&error, ERR_UNSUPPORTED, "this node does not know requests of type %u", frame->head.type);
    c->base.server->counters.protocol_errors++;
    request_send_error(c, frame->head.correlation, error.code, error_describe(&error));
}

static void run_handler(struct request *r, const struct handler *handler, const struct frame *frame)
{
    const ProtobufCMessage *message = protobuf_c_message_unpack(handler->request, arena_allocator(&r->arena),
                                                                frame->head.header_length, frame->header);
    native_frontend(r->server)->requests[r->type]++;
    if (message != NULL) {
        request_hold_arena(r);
        r->message = message;
        handler->handle(r, message);
        return;
    }

    struct error error;
    error_set(&error, ERR_PROTOCOL, "the header of the %s request is malformed", frame_type_name(r->type));
    r->server->counters.protocol_errors++;
    request_fail(r, error.code, error_describe(&error));
}

static bool frame_is_allowed(struct native_connection *c, const struct frame *frame)
{
    if (frame->head.flags & FRAME_RESPONSE) {
        connection_fail(&c->base, ERR_PROTOCOL, "clients send requests, not responses");
        return false;
    }
    if ((c->base.state == CONNECTION_NEW) != (frame->head.type == FRAME_HELLO)) {
        connection_fail(&c->base, ERR_PROTOCOL,
                        c->base.state == CONNECTION_NEW ? "the first frame must be HELLO"
                                                        : "HELLO may be sent only once");
        return false;
    }
    bool precedes_login = frame->head.type == FRAME_HELLO || frame->head.type == FRAME_AUTHENTICATE;
    int admission = precedes_login ? 0 : login_admit(&c->base.login);
    if (admission == ERR_NOT_READY) {
        connection_fail(&c->base, admission, LOGIN_AWAITS_RIGHTS_REASON);
        return false;
    }
    if (admission != 0) {
        LOG_REJECTION(&c->base, "closed a connection before its login", "peer=%s listener=%s reason=\"%s\"",
                      c->base.session.peer, c->base.session.listener,
                      "the client sent a request; it needs SASL or a client certificate");
        connection_fail(&c->base, ERR_LOGIN_REQUIRED, NULL);
        return false;
    }
    return true;
}

void dispatch_frame(struct native_connection *c, struct frame *frame)
{
    const struct handler *handler = find_handler(frame->head.type);
    if (!frame_is_allowed(c, frame)) {
        slice_unref(&frame->payload);
        return;
    }
    if (handler == NULL) {
        reject_unknown(c, frame);
        slice_unref(&frame->payload);
        return;
    }
    struct request *r = request_create(&c->base, &c->requests, frame->payload, frame_size(&frame->head));
    r->type = frame->head.type;
    r->correlation = frame->head.correlation;
    if (c->base.server->draining)
        request_fail(r, ERR_SHUTTING_DOWN, NULL);
    else
        run_handler(r, handler, frame);
}
