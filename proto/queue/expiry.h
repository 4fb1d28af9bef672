/* An absolute end of a message's lifetime, as AMQP 1.0 and STOMP give it. */
#ifndef PROTO_QUEUE_EXPIRY_H
#define PROTO_QUEUE_EXPIRY_H

/* In ms since the epoch. The earlier of this and HEADER_TTL applies. */
#define HEADER_EXPIRES "flotilla-expires"

/* The `ttl_ms` of struct message_facts for a message that has expired before it could become ready. It
 * differs from 0, which allows an immediate delivery. */
enum { MESSAGE_EXPIRED_TTL = -2 };

#endif
