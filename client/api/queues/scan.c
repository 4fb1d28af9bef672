/* Implements scans of a queue's messages. */
#include "client/api/admin/access.h"
#include "client/api/queues/admin.h"
#include "client/core/queues/message.h"
#include "proto/queue/wire_limits.h"
#include "proto/schema/client_queues.pb-c.h"

enum { DEFAULT_MAX_MESSAGES = 1000 };

/* The messages point into the payload, which is in the page's arena. Only their header arrays are copied. */
static char *wire_text(const char *text)
{
    return (char *)(uintptr_t)(text != NULL ? text : "");
}

static struct flotilla_message *keep_message(void *page, const struct flotilla_message *message,
                                             const char *queue)
{
    size_t headers_size = message->header_count * sizeof(message->headers[0]);
    struct flotilla_message *copy = arena_alloc(client_result_arena(page), sizeof(*copy) + headers_size);

    if (copy == NULL)
        return NULL;
    *copy = *message;
    copy->queue = queue;
    copy->headers = headers_size > 0 ? memcpy(copy + 1, message->headers, headers_size) : NULL;
    return copy;
}

/* Returns false if the response is malformed. */
static bool unpack_messages(struct flotilla_scan_page *page, const char *queue,
                            const Flotilla__Queues__Messages *list, ProtobufCBinaryData payload)
{
    struct message_reader reader;
    struct flotilla_message message;

    page->count = 0;
    if (list == NULL)
        return true;
    if (list->n_failures > QUEUE_SCAN_MAX_MESSAGES)
        return false;
    const char *name = strcpy(client_result_alloc(page, strlen(queue) + 1), queue);
    const struct flotilla_message **messages =
        client_result_alloc(page, list->n_failures * sizeof(*messages));
    int rc = message_reader_init(&reader, list, payload.data, payload.len) == 0 ? 1 : ERR_PROTOCOL;
    while (rc == 1 && (rc = message_reader_next(&reader, &message)) == 1)
        if ((messages[page->count++] = keep_message(page, &message, name)) == NULL)
            rc = ERR_PROTOCOL;
    message_reader_close(&reader);
    page->messages = messages;
    return rc == 0;
}

static void advance(struct flotilla_scan *scan, const Flotilla__Queues__ScanResponse *m)
{
    const Flotilla__Queues__Cursor *next = m->cursor;

    scan->is_complete = m->is_complete;
    if (scan->single) {
        scan->is_complete |=
            m->count > 0 || next->partition != scan->partition || next->offset > scan->offset;
        return;
    }
    scan->partition = next->partition;
    scan->offset = next->offset;
    scan->end_offset = next->end_offset;
}

static int run_step(struct flotilla_client *client, const char *queue, struct flotilla_scan *scan,
                    int timeout_ms, struct flotilla_scan_page *page, char *error, size_t error_size)
{
    Flotilla__Queues__ScanRequest m = FLOTILLA__QUEUES__SCAN_REQUEST__INIT;
    Flotilla__Queues__Cursor cursor = FLOTILLA__QUEUES__CURSOR__INIT;
    Flotilla__Queues__ScanResponse *response;
    ProtobufCBinaryData payload;
    const struct client_request request = {
        .call = {.type = FRAME_QUEUE_SCAN, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
        .payload = &payload,
    };

    cursor.partition = scan->partition;
    cursor.offset = scan->offset;
    cursor.end_offset = scan->single ? scan->offset + 1 : scan->end_offset;
    m.vhost = client->settings.vhost;
    m.queue = wire_text(queue);
    m.action = scan->action;
    m.cursor = &cursor;
    m.selector = wire_text(scan->selector);
    m.dead_queue = wire_text(scan->dead_queue);
    m.target = wire_text(scan->target);
    m.max_messages = scan->max_messages > 0 ? scan->max_messages : DEFAULT_MAX_MESSAGES;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    int rc =
        client_request_run(client, &request, client_result_arena(page),
                           &flotilla__queues__scan_response__descriptor, &response, NULL, error, error_size);
    if (rc != 0)
        return rc;
    page->count = response->count;
    if (response->cursor == NULL ||
        (scan->action == FLOTILLA_SCAN_LIST && !unpack_messages(page, queue, response->messages, payload)))
        return client_error(error, error_size, ERR_PROTOCOL, "malformed queue_scan response");
    advance(scan, response);
    return 0;
}

int flotilla_queue_scan(struct flotilla_client *client, const char *queue, struct flotilla_scan *scan,
                        int timeout_ms, const struct flotilla_scan_page **out, char *error, size_t error_size)
{
    int rc = queue_admin_check_name("queue", queue, error, error_size);

    *out = NULL;
    if (rc == 0 && scan->action == FLOTILLA_SCAN_REDRIVE)
        rc = queue_admin_check_name("target queue", scan->target, error, error_size);
    if (rc == 0 && (scan->offset < 0 || scan->offset == INT64_MAX))
        rc = client_error(error, error_size, ERR_INVALID_ARGUMENT, "the scan's offset is out of range");
    if (rc != 0)
        return rc;
    struct flotilla_scan_page *page = client_result_create(sizeof(*page));
    if (page == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    rc = run_step(client, queue, scan, timeout_ms, page, error, error_size);
    *out = rc == 0 ? page : NULL;
    if (rc != 0)
        flotilla_result_free(page);
    return rc;
}
