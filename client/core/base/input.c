/* Splits a connection's input into frames and dispatches them to requests, subscriptions, group members,
 * senders and receivers. */
#include "client/core/base/connection.h"
#include "proto/util/memory.h"

enum { INPUT_SIZE = 64 * 1024 };

static void dispatch_response(struct core_endpoint *e, const struct core_frame *frame)
{
    struct core_request *request = core_request_find(e, frame->head.correlation);

    /* A response to an abandoned request is ignored. A correlation id that was never issued is a protocol
     * error. */
    if (request == NULL) {
        if (frame->head.correlation == 0 || frame->head.correlation >= e->next_correlation)
            core_endpoint_fail(e, ERR_PROTOCOL, "response to a request that was never made");
        return;
    }
    if (request->type != frame->head.type) {
        core_endpoint_fail(e, ERR_PROTOCOL, "%s response to a %s request", frame_type_name(frame->head.type),
                           frame_type_name(request->type));
        return;
    }
    core_request_finish(e->core, request, 0, frame);
}

/* Handles an older node's rejection of a request type that it does not support. The connection stays open,
 * and the request fails with a message that names the node and the request type. */
static void dispatch_unknown_request(struct core_endpoint *e, const struct core_frame *frame)
{
    struct core_request *request = core_request_find(e, frame->head.correlation);
    struct core_frame response = *frame;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    /* Like every error response, this contains only a Status. */
    Flotilla__PingResponse m = FLOTILLA__PING_RESPONSE__INIT;
    char text[2 * CORE_MESSAGE_SIZE];
    uint8_t header[3 * CORE_MESSAGE_SIZE];

    if (request == NULL)
        return;
    snprintf(text, sizeof(text), "node %u (%s:%u) does not support %s requests: it runs an older version",
             host_of_node(e->node_id), e->host, e->port, frame_type_name(request->type));
    status.error = ERR_UNSUPPORTED;
    status.message = text;
    m.status = &status;
    response.header = header;
    response.head.header_length = (uint32_t)protobuf_c_message_pack(&m.base, header);
    core_request_finish(e->core, request, 0, &response);
}

/* Handles an ERROR frame, which either rejects one unsupported request or explains why the node is closing
 * the connection. */
static void dispatch_error(struct core_endpoint *e, const struct core_frame *frame)
{
    const Flotilla__Status *status = core_status_unpack(e->core, frame->header, frame->head.header_length);

    if (frame->head.correlation != 0 && status->error == ERR_UNSUPPORTED) {
        dispatch_unknown_request(e, frame);
        return;
    }
    bool is_rejection = e->state == ENDPOINT_HANDSHAKE && core_error_is_rejection(status->error);
    core_endpoint_fail(e, is_rejection ? status->error : ERR_CONNECTION_LOST,
                       "the node closed the connection: %s: %s", error_name(status->error), status->message);
}

/* A frozen node keeps its connections open. Closing them sends the requests to its successors without waiting
 * for request.timeout.ms. */
static void dispatch_silent_node(struct core_endpoint *reporter, uint64_t node_id)
{
    for (uint32_t i = 0; i < reporter->core->endpoint_count; i++) {
        struct core_endpoint *e = reporter->core->endpoints[i];
        if (e != reporter && e->node_id == node_id && e->state == ENDPOINT_READY)
            core_endpoint_fail(e, ERR_CONNECTION_LOST, "node %u reports that it is silent",
                               host_of_node(reporter->node_id));
    }
}

/* A keepalive needs no handling, because any data restarts the timeout. A later version may send further
 * notices. */
static bool may_be_skipped(const struct core_endpoint *e, const struct frame_head *head)
{
    return head->type == FRAME_PING || (e->state == ENDPOINT_READY && head->correlation == 0);
}

/* Returns true if a feature has handled the frame. */
static bool offer_to_features(struct core_endpoint *e, const struct core_frame *frame)
{
    for (const struct core_feature *const *feature = e->core->features; *feature != NULL; feature++)
        if ((*feature)->on_frame != NULL && (*feature)->on_frame(e, frame))
            return true;
    return false;
}

static void dispatch(struct core_endpoint *e, const unsigned char *data, const struct frame_head *head,
                     struct core_buffer *owner)
{
    struct core_frame frame = {
        .head = *head,
        .header = data + FRAME_HEAD_SIZE,
        .payload = data + FRAME_HEAD_SIZE + head->header_length,
        .payload_size = frame_payload_size(head),
        .owner = owner,
    };

    arena_reset(&e->core->arena);
    if (e->state == ENDPOINT_READY && offer_to_features(e, &frame))
        return;

    if (head->type == FRAME_ERROR)
        dispatch_error(e, &frame);
    else if ((head->flags & FRAME_RESPONSE) != 0)
        dispatch_response(e, &frame);
    else if (head->type == FRAME_PING && head->correlation != 0 && e->state == ENDPOINT_READY)
        dispatch_silent_node(e, head->correlation);
    else if (!may_be_skipped(e, head))
        core_endpoint_fail(e, ERR_PROTOCOL, "unexpected %s frame", frame_type_name(head->type));
}

static bool endpoint_is_open(const struct core_endpoint *e)
{
    return e->state == ENDPOINT_HANDSHAKE || e->state == ENDPOINT_READY;
}

static bool input_decode_head(struct core_endpoint *e, const unsigned char *at, struct frame_head *head)
{
    const char *foreign = e->state == ENDPOINT_HANDSHAKE ? frame_sniff_foreign(at) : NULL;

    if (foreign != NULL) {
        core_endpoint_fail(e, ERR_PROTOCOL, "the peer uses %s: check the port", foreign);
        return false;
    }
    int rc = frame_head_decode(at, FRAME_MAX_SIZE, head);
    if (rc == ERR_UNSUPPORTED_VERSION && e->state == ENDPOINT_HANDSHAKE)
        core_endpoint_fail(e, rc, FRAME_MAGIC_MISSING);
    else if (rc != 0)
        core_endpoint_fail(e, ERR_PROTOCOL, "bad frame: %s", error_text(rc));
    return rc == 0;
}

/* Allocates a dedicated buffer for a frame that exceeds the input buffer. The rest of the frame is read
 * directly into it. */
static void input_begin_large(struct core_endpoint *e, const unsigned char *at, size_t used, size_t size)
{
    e->large = core_buffer_create(size);
    if (e->large == NULL) {
        core_endpoint_fail(e, ERR_OUT_OF_MEMORY, "no memory for a frame of %zu bytes", size);
        return;
    }
    memcpy(e->large->data, at, used);
    e->large_used = used;
}

/* Returns true if the response to HELLO is a TLS alert, which is shorter than a frame head. Read as a frame
 * length, its first bytes exceed 64 KiB, and the response to HELLO is never that large. */
static bool input_is_tls_alert(const struct core_endpoint *e)
{
    enum { TLS_ALERT = 21, TLS_MAJOR = 3, TLS_MINOR_MAX = 4 };

    return e->hello.endpoint != NULL && e->input_used >= 3 && e->input[0] == TLS_ALERT &&
           e->input[1] == TLS_MAJOR && e->input[2] >= 1 && e->input[2] <= TLS_MINOR_MAX;
}

static void input_parse_small(struct core_endpoint *e)
{
    size_t at = 0;
    struct frame_head head;

    if (input_is_tls_alert(e))
        core_endpoint_fail(e, ERR_TLS,
                           "this port requires TLS: turn TLS on and provide the cluster's CA certificate");
    while (endpoint_is_open(e) && e->input_used - at >= FRAME_HEAD_SIZE) {
        const unsigned char *frame = e->input + at;
        size_t available = e->input_used - at;
        if (!input_decode_head(e, frame, &head))
            return;
        if (frame_size(&head) > available) {
            if (frame_size(&head) <= INPUT_SIZE)
                break;
            input_begin_large(e, frame, available, frame_size(&head));
            e->input_used = 0;
            return;
        }
        dispatch(e, frame, &head, NULL);
        at += frame_size(&head);
    }
    if (!endpoint_is_open(e))
        return;
    memmove(e->input, e->input + at, e->input_used - at);
    e->input_used -= at;
}

static void input_parse_large(struct core_endpoint *e)
{
    struct frame_head head;

    if (e->large_used < e->large->size)
        return;
    struct core_buffer *frame = e->large;
    e->large = NULL;
    if (input_decode_head(e, frame->data, &head))
        dispatch(e, frame->data, &head, frame);
    core_buffer_unref(frame);
}

void core_input_begin(struct core_endpoint *e)
{
    e->input = memory_alloc(INPUT_SIZE);
}

void core_input_reset(struct core_endpoint *e)
{
    free(e->input);
    e->input = NULL;
    e->input_used = 0;
    core_buffer_unref(e->large);
    e->large = NULL;
}

void core_receive_buffer(struct core *core, uint32_t connection, unsigned char **data, size_t *size)
{
    struct core_endpoint *e = core->endpoints[connection];

    if (e->large != NULL) {
        *data = e->large->data + e->large_used;
        *size = e->large->size - e->large_used;
    } else {
        *data = e->input + e->input_used;
        *size = INPUT_SIZE - e->input_used;
    }
}

void core_received(struct core *core, uint32_t connection, size_t size)
{
    struct core_endpoint *e = core->endpoints[connection];

    if (!endpoint_is_open(e) || size == 0)
        return;
    e->received_ns = core->now;
    core->totals.bytes_received += size;
    if (e->large != NULL) {
        e->large_used += size;
        input_parse_large(e);
    } else {
        e->input_used += size;
        input_parse_small(e);
    }
    core_run(core);
}
