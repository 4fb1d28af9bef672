/* Handles QUEUE_SCAN, which lists, counts, discards or redrives a part of a queue's messages. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/queues/message_list.h"
#include "node/frontend/native/queues/queue_call.h"
#include "proto/queue/wire_limits.h"

struct scan_request {
    struct queue_call call;
    uint64_t queue_id;
    struct scan scan;
    struct message_list messages;
};

static void on_message(struct inspect_req *req, const struct scanned_message *message)
{
    struct scan_request *state = ((struct request *)req->data)->state;
    message_list_add(&state->messages, message->ref, message->failures, &message->record);
    message_list_add_state(&state->messages, message->state, message->due_ms);
}

static void respond(struct request *r, const struct inspect_req *req, struct message_list *messages)
{
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Queues__Cursor cursor = FLOTILLA__QUEUES__CURSOR__INIT;
    Flotilla__Queues__ScanResponse response = FLOTILLA__QUEUES__SCAN_RESPONSE__INIT;
    struct slice payload;
    cursor.partition = req->cursor.partition;
    cursor.offset = req->cursor.offset;
    cursor.end_offset = req->cursor.end_offset;
    response.status = &status;
    response.cursor = &cursor;
    response.is_complete = req->is_complete;
    response.count = req->count;
    response.messages = message_list_encode(messages, &payload);
    request_respond_payload(r, &response.base, &payload, payload.size > 0);
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct request *r = req->data;
    struct message_list messages = ((struct scan_request *)r->state)->messages; /* It outlives the state. */
    if (status == 0 && messages.refs.count > 0)
        status = request_check_output(r);
    if (status != 0)
        request_fail(r, status, req->message);
    else
        respond(r, req, &messages);
    message_list_close(&messages);
}

static void start_scan(struct request *r)
{
    struct scan_request *state = r->state;
    queue_scan(request_session(r), queue_call_inspect(&state->call), state->queue_id, &state->scan,
               on_scanned);
}

static void on_target_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (!queue_call_may_continue(req, status))
        return;
    ((struct scan_request *)r->state)->scan.target_queue_id = req->queue_id;
    start_scan(r);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    struct scan_request *state = r->state;
    const Flotilla__Queues__ScanRequest *m = r->message;
    if (!queue_call_may_continue(req, status))
        return;
    state->queue_id = req->queue_id;
    if (state->scan.action == SCAN_REDRIVE || (state->scan.action == SCAN_COUNT && m->target[0] != '\0'))
        queue_find(request_session(r), req, m->vhost, m->target, ACL_WRITE, on_target_found);
    else
        start_scan(r);
}

void native_queue_scan(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__ScanRequest *m = (const Flotilla__Queues__ScanRequest *)message;
    struct scan_cursor cursor = {0};
    if (m->cursor != NULL)
        cursor = (struct scan_cursor){m->cursor->partition, m->cursor->offset, m->cursor->end_offset};
    if (m->action > SCAN_REDRIVE || m->max_messages == 0 || cursor.offset < 0 || cursor.end_offset < 0) {
        request_fail(r, ERR_INVALID_ARGUMENT, "the scan's action, position or limit is invalid");
        return;
    }
    struct scan_request *state = queue_call_create(r, sizeof(*state), m->timeout_ms);
    state->scan = (struct scan){
        .action = m->action,
        .cursor = cursor,
        .selector = m->selector,
        .dead_queue = m->dead_queue[0] != '\0' ? m->dead_queue : NULL,
        .max_messages = m->max_messages < QUEUE_SCAN_MAX_MESSAGES ? m->max_messages : QUEUE_SCAN_MAX_MESSAGES,
        .each = on_message,
    };
    if (state->scan.action == SCAN_LIST)
        request_reserve_records(r, SIZE_MAX);
    queue_find(request_session(r), queue_call_definition(&state->call), m->vhost, m->queue,
               state->scan.action == SCAN_DISCARD ? ACL_DELETE : ACL_READ, on_queue_found);
}
