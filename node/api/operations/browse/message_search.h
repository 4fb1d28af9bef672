/* Searches the messages of a queue for plain text. Its leader lists the
 * messages, and a worker of the client's node tests them. */
#ifndef API_OPERATIONS_BROWSE_MESSAGE_SEARCH_H
#define API_OPERATIONS_BROWSE_MESSAGE_SEARCH_H

#include "node/api/call.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/schemas/record_search.h"

/* Starts zeroed, and needs no cleanup. */
struct message_search {
    const char *warning; /* Read-only: the first warning, or NULL. */
    uint64_t cost;       /* Read-only: the nanoseconds that all steps have taken on the worker. */

    struct api_call *call; /* The remaining fields are private. */
    struct inspect_req own_req, *req;
    void (*each)(struct inspect_req *req, const struct scanned_message *message);
    inspect_cb cb;
    struct list messages;
    struct record_search *search;
    struct decode_job job;
};

/* Works like queue_scan with SCAN_LIST, but reports and counts only the messages that contain the call's
 * argument "search", if it has one. `max_messages` limits the messages that are tested. */
void message_search_scan(struct message_search *message_search, struct api_call *call,
                         struct inspect_req *req, uint64_t queue_id, const struct scan *scan, inspect_cb cb);
/* Keeps a warning unless it is empty or not the first. The callback must pass that of its request. */
void message_search_warn(struct message_search *message_search, const char *warning);
/* Returns true if the request has taken enough time, and should return a cursor. */
bool message_search_is_used_up(const struct message_search *message_search);

#endif
