/* Builds and sends the responses and statuses of the native protocol. */
#include "node/frontend/native/connection/request.h"
#include "node/base/assert.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"

Flotilla__Status status_make(int error, const char *message)
{
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    status.error = error;
    if (message != NULL && message[0] != '\0')
        status.message = (char *)(uintptr_t)message;
    else if (error != 0)
        status.message = (char *)(uintptr_t)error_text(error);
    return status;
}

Flotilla__Status status_routed(int error, const char *message, const struct route *route)
{
    Flotilla__Status status = status_make(error, message);
    if (error == ERR_NOT_LEADER || error == ERR_LEADER_NOT_AVAILABLE || error == ERR_NOT_REPLICA ||
        error == ERR_OUTCOME_UNKNOWN) {
        status.leader_id = route->leader_id;
        status.leader_epoch = route->leader_epoch;
    }
    return status;
}

void request_end_waits(struct native_connection *c)
{
    LIST_FOR_EACH (node, &c->requests) {
        struct request *r = LIST_ITEM(node, struct request, node);
        if (r->end_wait != NULL)
            r->end_wait(r);
    }
}

void request_detach_all(struct native_connection *c)
{
    while (!list_empty(&c->requests)) {
        struct request *r = LIST_ITEM(list_first(&c->requests), struct request, node);
        request_detach(r);
        if (r->cancel != NULL)
            r->cancel(r);
    }
}

/* ---- responses ---- */

static void send_response(struct request *r, const ProtobufCMessage *response, struct slice *payload,
                          unsigned payload_count)
{
    ASSERT(!r->responded);
    r->responded = true;
    if (r->connection != NULL && !r->silent) {
        native_send(native_connection_of(r->connection), r->type, FRAME_RESPONSE, r->correlation, response,
                    payload, payload_count);
        return;
    }
    for (unsigned i = 0; i < payload_count; i++)
        slice_unref(&payload[i]);
}

void request_respond_payload(struct request *r, const ProtobufCMessage *response, struct slice *payload,
                             unsigned payload_count)
{
    send_response(r, response, payload, payload_count);
    request_finish(r);
}

void request_respond(struct request *r, const ProtobufCMessage *response)
{
    request_respond_payload(r, response, NULL, 0);
}

void request_respond_to_read(struct request *r, const ProtobufCMessage *response)
{
    if (r->connection == NULL ||
        session_may_output(request_session(r), protobuf_c_message_get_packed_size(response)))
        request_respond(r, response);
    else
        request_fail(r, ERR_OVERLOADED, NULL);
}

/* Returns a response that contains only a status. `Status status = 1` is the first field of every response,
 * so a PingResponse decodes as any response type. */
static Flotilla__PingResponse status_only_response(const Flotilla__Status *status)
{
    Flotilla__PingResponse response = FLOTILLA__PING_RESPONSE__INIT;
    response.status = (Flotilla__Status *)(uintptr_t)status;
    return response;
}

static void send_status(struct request *r, const Flotilla__Status *status)
{
    Flotilla__PingResponse response = status_only_response(status);
    if (status->error != 0)
        native_frontend(r->server)->failed[r->type]++;
    send_response(r, &response.base, NULL, 0);
}

void request_fail_status(struct request *r, const Flotilla__Status *status)
{
    send_status(r, status);
    request_finish(r);
}

void request_fail(struct request *r, int error, const char *message)
{
    if (error == ERR_NOT_PRIMARY && (message == NULL || message[0] == '\0') &&
        !r->server->service->is_stopped)
        message = view_write_rejection(r->server->service);
    Flotilla__Status status = status_make(error, message);
    request_fail_status(r, &status);
}

void request_fail_routed(struct request *r, int error, const char *message, const struct route *route)
{
    Flotilla__Status status = status_routed(error, message, route);
    request_fail_status(r, &status);
}

bool request_check_topic_id(struct request *r, const ProtobufCBinaryData *topic_id)
{
    if (topic_id->len == PARTITION_ID_TOPIC_SIZE)
        return true;
    request_fail(r, ERR_INVALID_ARGUMENT, "a topic id has 16 bytes");
    return false;
}

void request_fail_early(struct request *r, int error, const char *message)
{
    Flotilla__Status status = status_make(error, message);
    send_status(r, &status);
}

void request_send_error(struct native_connection *c, uint64_t correlation, int error, const char *message)
{
    Flotilla__Status status = status_make(error, message);
    Flotilla__PingResponse response = status_only_response(&status);
    native_send(c, FRAME_ERROR, FRAME_RESPONSE, correlation, &response.base, NULL, 0);
}
