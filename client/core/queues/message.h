/* Decodes the messages of a frame into struct flotilla_message, and copies them out of the frame. */
#ifndef CLIENT_CORE_QUEUES_MESSAGE_H
#define CLIENT_CORE_QUEUES_MESSAGE_H

#include "client/include/flotilla_queues.h"
#include "proto/queue/message.h"
#include "proto/schema/client_queues.pb-c.h"

/* Iterates over the messages of one frame, which need not be trusted. All fields are private. */
struct message_reader {
    const Flotilla__Queues__Messages *list;
    struct batch_reader records;
    size_t index;
    struct flotilla_header *headers;
    size_t header_capacity;
};

/* Starts to read `payload`. `list` describes its records, and is NULL for a reply. Returns 0 or ERR_PROTOCOL.
 * The reader must be closed in both cases. */
int message_reader_init(struct message_reader *r, const Flotilla__Queues__Messages *list, const void *payload,
                        size_t size);
/* Returns 1 for a message, 0 at the end, or ERR_PROTOCOL. The message points into the payload, and its
 * headers are valid until the next call. */
int message_reader_next(struct message_reader *r, struct flotilla_message *message);
void message_reader_close(struct message_reader *r);

/* Returns true if the three lists have the same length. */
bool message_refs_are_valid(const Flotilla__Queues__Refs *refs);

/* Returns the size of the memory that message_relocate needs. */
size_t message_data_size(const struct flotilla_message *message);
/* Copies the body, key and headers to `memory`, which is aligned for pointers, and points the message there.
 */
void message_relocate(struct flotilla_message *message, void *memory);

#endif
