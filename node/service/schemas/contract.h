/* Decides whether records satisfy the contract of a topic or queue (docs/reference/contracts.md).
 *
 * Ids are looked up on the event loop, and payloads are validated on worker threads. Before it rejects a
 * record, the node catches up with the metadata and checks again if the settings or the subject have changed.
 * This module also counts and logs the outcomes. The outcome for a record is 0 or one of these errors:
 *
 *   ERR_CONTRACT_VIOLATED     final; the message names the subject, the version and the field,
 *                             if the sender or the owner of the topic or queue may read the subject
 *   ERR_NOT_ENOUGH_REPLICAS   retriable: a newer version could allow it, and the controller is unreachable
 *   ERR_SHUTTING_DOWN
 *
 * A null key or value passes, so the caller gives an empty body of a queue's message a non-null pointer. All
 * functions run on the event loop. */
#ifndef SERVICE_SCHEMAS_CONTRACT_H
#define SERVICE_SCHEMAS_CONTRACT_H

#include "node/cluster/metadata/metadata.h"
#include "node/partition/record_check.h"
#include "node/service/service.h"

/* The topic or queue whose settings define a contract. One that has none, or is deleted, accepts anything. */
struct contract_owner {
    uint64_t queue_id;               /* A queue with its own storage, or 0. */
    uint8_t topic_id[TOPIC_ID_SIZE]; /* Used if `queue_id` is 0, but always initialized. */
};

static inline bool topic_has_contract(const struct topic_config *config)
{
    return config->key_validation != CONTRACT_NONE || config->value_validation != CONTRACT_NONE ||
           config->checks_key_ids || config->checks_value_ids;
}

/* The settings that select the schemas for the keys or the values of a topic or a queue. */
struct contract_choice {
    bool validates;
    const char *subject; /* NULL or empty for the default, which is NAME-key or NAME-value. */
};

/* A contract reveals its schemas through what it rejects, so choosing a subject needs the right to read it.
 * `part` is "key" or "value". Returns 0, also if `after` chooses nothing new, or ERR_SCHEMA_DENIED. */
int contract_authorize(const struct session *session, const char *name, const char *part,
                       struct contract_choice before, struct contract_choice after, struct error *error);

/* ---- batches ---- */

/* Returns the check for one call of partition_produce. The session is copied. */
struct record_check *contract_batch_create(const struct session *session,
                                           const uint8_t topic_id[TOPIC_ID_SIZE]);
/* Counts and logs the status of that call. Returns its explanation if the contract caused it, or NULL. Sets
 * `errors` only for ERR_CONTRACT_VIOLATED. The results live as long as the check. */
const char *contract_batch_report(struct record_check *check, int status, const struct record_error **errors,
                                  size_t *error_count);
void contract_batch_destroy(struct record_check *check);

/* ---- single messages ---- */

struct contract_item {
    void *data;
    struct contract_owner owner;
    const void *key, *value;
    size_t key_size, value_size;

    /* Set by contract_check. */
    int status;
    const char *message; /* Explains an error. Valid only during the callback. */
};

/* Returns true if a lookup of ids shows that the item passes. Otherwise only contract_check can decide. */
bool contract_accepts_now(struct service *s, const struct contract_item *item);

/* Checks the items, which may have different owners and share worker jobs. The session is copied. The items
 * and their bytes must stay in place until the callback, which runs exactly once and never from inside this
 * call. Calls complete in any order, so a caller that needs order has one call in flight. */
void contract_check(const struct session *session, struct contract_item *items, size_t count,
                    void (*cb)(void *data), void *data);

/* ---- life cycle ---- */

struct contracts *contracts_create(struct service *s);
/* Makes checks fail, and calls `stopped`, possibly before it returns, once every contract_check has called
 * back. The node then stops the queue router immediately, and no further check may start. */
void contracts_stop(struct contracts *contracts, void (*stopped)(void *data), void *data);
void contracts_destroy(struct contracts *contracts);

#endif
