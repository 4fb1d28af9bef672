/* Keeps a last attempt alone among all receives of one named worker (decision 33).
 *
 * Each lease records its worker, so a node remembers nothing between requests. A poll first leases its
 * messages, and its gate then asks every log of the queue what else the worker holds. Of two concurrent
 * polls, at least one therefore finds the other's leases. A log that does not respond counts as empty, unless
 * the messages are its own.
 *
 *              no other lease, or no last attempt
 *    checking ------------------------------------> GATE_DELIVER
 *      |  ^ |
 *      +--+ | another last attempt: GATE_RETURN
 *     holds +-------------------------------> blocked ---> GATE_RESTART
 *     its own last attempt while there are other leases */
#ifndef SERVICE_QUEUES_CONSUME_WORKER_GATE_H
#define SERVICE_QUEUES_CONSUME_WORKER_GATE_H

#include "node/service/queues/consume/lease_client.h"

enum gate_verdict {
    GATE_DELIVER,
    GATE_RETURN,  /* The poll returns its messages, and waits for one of the next two verdicts. */
    GATE_RESTART, /* It returns any messages, and looks for new ones. */
    GATE_GIVE_UP, /* It returns any messages, and ends, because its wait is over. */
};
/* Never runs from inside a call to this module. It may destroy the gate. */
typedef void (*gate_cb)(void *data, enum gate_verdict verdict);

/* Returns the id under which leases record this user's worker, or 0 if `name` is NULL. */
uint64_t worker_id_of(const struct session *session, const char *name);

/* Returns NULL if the receive needs no gate. The arguments must outlive the gate. `lease_ms` is the length of
 * the poll's leases, and `until_ns` the end of its wait. */
struct worker_gate *worker_gate_create(struct lease_client *client, const struct session *session,
                                       const struct lease_receive *req, uint64_t lease_ms, uint64_t until_ns,
                                       gate_cb cb, void *data);
/* Ends the callbacks. Accepts NULL. */
void worker_gate_destroy(struct worker_gate *g);

/* Starts the check of a poll's messages, the first of which is `first` from `source`. `is_alone` is true if
 * that is a last attempt. No check may be pending. */
void worker_gate_check(struct worker_gate *g, struct lease_partition *source, struct message_ref first,
                       uint32_t messages, bool is_alone);
/* Renews the lease of a last attempt that has waited. Call it after the delivery. Accepts NULL. */
void worker_gate_note_delivery(struct worker_gate *g);

#endif
