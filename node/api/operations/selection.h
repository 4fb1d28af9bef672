/* The arguments that select the messages of a queue, for browsing, counting, discarding and redriving. A
 * message must meet all conditions. */
#ifndef API_OPERATIONS_SELECTION_H
#define API_OPERATIONS_SELECTION_H

#include "node/api/operations/queues.h"
#include "node/selector/selector.h"

extern const struct field message_position_fields[];

#define SELECTION_FIELDS                                                                                     \
    STRING_IN("filter", OPTIONAL, 1, SELECTOR_TEXT_MAX, "Selects messages, in the SQL syntax of filters."),  \
        STRING_IN("dead_from", OPTIONAL, 1, QUEUE_NAME_MAX, "Selects only the dead letters of this queue."), \
        STRING("reason", OPTIONAL, "Selects dead letters by reason: " DEATH_REASON_NAMES "."),               \
        STRING_IN("message_id", OPTIONAL, 1, SELECTOR_TEXT_MAX, "Selects the messages with this id.")
#define LISTED_FIELD                                                                                         \
    OBJECT("messages", OPTIONAL | LIST, message_position_fields, "Selects only these messages.")
#define DEATH_REASON_NAMES "rejected, delivery_limit, expired, maxlen or undecodable"

/* Combines "filter", "reason" and "message_id". Returns a selector that lives as long as the call, and which
 * is empty without conditions. If an argument is invalid, it fails the call and returns NULL. */
const char *selection_selector(struct api_call *call);

#endif
