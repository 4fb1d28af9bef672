/* Remembers the clients of this node's takes. Any node can settle a detached lease, so only the leader knows
 * when a take has none left. Whenever the entries of a queue log have doubled, but at most twice a second, a
 * take therefore asks for the takes that still have leases. At the limit on memory, the entry that was
 * confirmed longest ago is dropped, and its client becomes unknown. */
#ifndef SERVICE_QUEUES_CONSUME_TAKERS_H
#define SERVICE_QUEUES_CONSUME_TAKERS_H

#include "node/service/queue_router/router.h"

struct taker {
    uint64_t boot, number; /* The take's id in its leases. */
    uint64_t time_ms;      /* Of env_now_ms. */
    uint64_t session_id;
    const char *protocol; /* Static. */
    const char *user, *peer, *client_id;
};

struct takers *takers_create(void);
void takers_destroy(struct takers *all);

/* Copies the entry. */
void takers_add(struct takers *all, uint64_t queue_id, uint64_t log_id, const struct taker *taker);
/* Returns true if the take that is being sent must ask for the list of takes. */
bool takers_claim_list(struct takers *all, uint64_t queue_id, uint64_t log_id, uint64_t now_ms);
/* Removes the log's entries that the results of two such takes in a row have not listed. */
void takers_keep_listed(struct takers *all, uint64_t queue_id, uint64_t log_id,
                        const Flotilla__QueueResult *result);
/* Removes the entries of deleted queues. */
void takers_check_queues(struct takers *all, const struct metadata *m);
void takers_each(struct takers *all, uint64_t queue_id, uint64_t log_id,
                 void (*each)(void *data, const struct taker *taker), void *data);
/* Visits the queue's entries with this number, of any boot. */
void takers_find(struct takers *all, uint64_t queue_id, uint64_t number,
                 void (*each)(void *data, const struct taker *taker), void *data);

#endif
