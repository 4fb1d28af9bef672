/* What a delayed exchange reads in a message, and the mark that it leaves on it. The message waits in its
 * queue's log, but counts as held by the exchange until the marked time. An exchange delays a message once in
 * its life, so a marked dead letter passes at once.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_EXCHANGE_DELAY_H
#define PROTO_QUEUE_EXCHANGE_DELAY_H

#include "proto/queue/message.h"

#define HEADER_X_DELAY "x-delay" /* In ms. */
/* The same, from a protocol in which x-delay is not a header of the application. */
#define HEADER_MAPPED_DELAY  "flotilla-x-delay"
#define HEADER_DELAYED_UNTIL "flotilla-delayed-until" /* The mark, in ms since the epoch. */

enum { EXCHANGE_DELAY_HEADERS = 2, EXCHANGE_DELAY_TEXT_SIZE = 24 };

/* Returns the delay in ms that a delayed exchange gives the message, or 0. */
int64_t exchange_delay_of(const struct record *record);
/* Adds the mark, and raises HEADER_DUE to its time. `headers` needs space for EXCHANGE_DELAY_HEADERS more,
 * which point into `text`. Returns their new number. */
size_t exchange_delay_mark(struct record_header *headers, size_t count, int64_t until_ms,
                           char text[EXCHANGE_DELAY_TEXT_SIZE]);
/* Returns true if an exchange still delays the message at this time. */
bool exchange_delay_holds(const struct record *record, int64_t now_ms);

#endif
