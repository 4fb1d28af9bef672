/* A model client's connection to the coordinator of one transactional id or consumer group. It looks the
 * coordinator up again after every lost connection and NOT_COORDINATOR, and backs off after errors. */
#ifndef SIM_TRANSACTIONS_COORDINATOR_LINK_H
#define SIM_TRANSACTIONS_COORDINATOR_LINK_H

#include "tests/sim/kafka/client.h"

/* The values are FindCoordinator's key types. */
enum link_kind { LINK_GROUP, LINK_TRANSACTION };

/* All fields are private. */
struct coordinator_link {
    struct model_connection connection;
    enum link_kind kind;
    const char *key;
    enum { LINK_UNKNOWN, LINK_SEARCHING, LINK_FOUND, LINK_CONTACTED } state;
    uint64_t retry_ms;
};

/* `key` must outlive the link. */
void coordinator_link_init(struct coordinator_link *l, struct model_client *client, enum link_kind kind,
                           const char *key);
void coordinator_link_close(struct coordinator_link *l);
/* Applies the request timeout. Call it from the client's `poll`. */
void coordinator_link_tick(struct coordinator_link *l);
/* Returns the connection if a request may be sent now. Otherwise it works towards that and returns NULL. */
struct model_connection *coordinator_link_ensure(struct coordinator_link *l);
/* Counts the error of a response. Returns true, and starts the backoff, if the request must be repeated. */
bool coordinator_link_must_retry(struct coordinator_link *l, int16_t api_key, int16_t error);

#endif
