/* The table of a sender's requests that await a reply, by correlation id. Each request leaves the table with
 * exactly one call of its callback. Private to client/core/queues. */
#ifndef CLIENT_CORE_QUEUES_REPLIES_H
#define CLIENT_CORE_QUEUES_REPLIES_H

#include "client/core/queues/send_buffer.h"

enum { REPLY_BUCKETS = 256 };

struct replies {
    struct core *core;
    size_t count;
    struct pending_reply_list buckets[REPLY_BUCKETS]; /* Ids are consecutive, so they spread evenly. */
};

void replies_init(struct replies *replies, struct core *core);
/* Takes ownership of the requests, and starts their timeouts. */
void replies_add(struct replies *replies, struct pending_reply_list *added);
/* Applies the result of sending a request, unless that request has ended. */
void replies_on_sent(struct replies *replies, uint64_t id, int status, const char *message);
/* Completes the request that the reply names. A late or repeated reply is ignored. */
void replies_on_reply(struct replies *replies, const struct flotilla_message *reply);
/* Fails the requests that were confirmed, or with `includes_unconfirmed` all of them. */
void replies_fail(struct replies *replies, bool includes_unconfirmed, int status, const char *message);

#endif
