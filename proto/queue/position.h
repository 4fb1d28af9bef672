/* The text by which people name a stored message: PARTITION:OFFSET, or inbox:NUMBER for a message in the
 * inbox of an attached queue (INBOX_FIRST_OFFSET in message.h). The console's messageId produces the same
 * text. */
#ifndef PROTO_QUEUE_POSITION_H
#define PROTO_QUEUE_POSITION_H

#include <stdbool.h>
#include <stdint.h>

enum { MESSAGE_POSITION_SIZE = 32 };

/* Returns `out`. */
const char *message_position_format(char out[MESSAGE_POSITION_SIZE], uint32_t partition, int64_t offset);
/* Returns false if the text has neither form. */
bool message_position_parse(const char *text, uint32_t *partition, int64_t *offset);

#endif
