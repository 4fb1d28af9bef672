/* Reply addresses, for request-reply without a queue per caller. An address is a route to one connection. A
 * publisher on any node reaches it by using it as the routing key of the default exchange. Replies are not
 * stored: one is dropped if the address has closed or its node is unreachable.
 *
 * An address contains a random token, and knowing it is the only right that a responder needs. */
#ifndef SERVICE_QUEUE_ROUTER_REPLY_H
#define SERVICE_QUEUE_ROUTER_REPLY_H

#include "node/service/service.h"
#include "proto/queue/message.h"

struct reply_address;

/* `cb` receives each reply, never from inside a call to the service. The record is valid during the call. The
 * session must outlive the address. A rule that denies it reading a queue of that name drops the replies. */
struct reply_address *reply_address_open(const struct session *session,
                                         void (*cb)(void *data, const struct record *reply), void *data);
void reply_address_close(struct reply_address *address);
/* Returns the address, which starts with REPLY_ADDRESS_PREFIX. */
const char *reply_address_name(const struct reply_address *address);

#endif
