/* A ticket is the text with which a requester asks for a result. It holds all that a node needs to find the
 * result, so no node remembers a request.
 *
 * The request's id is a hash of the nonce, the queue and the user's name. Another user therefore cannot
 * derive it from any ticket, even a forged one. The ticket ends with a checksum, which only serves to report
 * a foreign or mistyped ticket as unknown. All functions are pure. */
#ifndef SERVICE_REQUESTS_TICKET_H
#define SERVICE_REQUESTS_TICKET_H

#include "node/service/queues/result_address.h"

enum { TICKET_LENGTH = 64 };

struct ticket {
    unsigned char nonce[16];
    uint64_t queue_id;
    int64_t expires_ms;
    int64_t offset; /* The results queue had reached this offset before the request was published. */
};

/* Derives the nonce from an idempotency key, so that each repetition of a request has the same id. */
void ticket_set_key(struct ticket *ticket, const char *key);
/* Both also write the request's address, without a callback. */
void ticket_encode(const struct ticket *ticket, const char *user, char text[TICKET_LENGTH + 1],
                   struct result_address *address);
bool ticket_decode(const char *text, const char *user, struct ticket *ticket, struct result_address *address);

#endif
