/* The owner of a queue in one log: its exclusive consumer, or its single active one. A queue has the latter
 * because of its setting, or of consumers with `is_failover`. The owner is replicated, and keeps its place
 * during its grace period. The holders report their life cycle here, and ask who may get messages. */
#ifndef QUEUE_LEADER_OWNER_H
#define QUEUE_LEADER_OWNER_H

#include "node/queue/leader/served_queue.h"

struct holder;

/* The part of a holder that is private to owner.c. It starts zeroed. */
struct owner_candidate {
    uint64_t arrival;     /* Orders the consumers by the time of their attachment. */
    bool has_handed_over; /* It has canceled, and its leases do not delay the next single active consumer. */
    bool is_poller;       /* It has polled, and is no consumer. */
    bool is_failover;     /* Only of a consumer that is attached or in its grace period. */
    enum { FAILOVER_UNREPORTED, FAILOVER_ACTIVE, FAILOVER_STANDBY } reported_role;
    char spread_name[96]; /* The start of the name in its FailoverSpread. */
};

/* The caller frees the result. */
struct owner *owner_create(void);

/* Returns 0, or the error with which the owner rejects the attach. `h` is NULL for a new holder. */
int owner_check_attach(const struct served_queue *q, const struct holder *h,
                       const Flotilla__QueueAttach *attach);

/* These four record an event after the holder's own fields have changed. Call owner_choose afterwards. */
void owner_note_attach(struct served_queue *q, struct holder *h, const Flotilla__QueueAttach *attach);
void owner_on_cancel(struct served_queue *q, struct holder *h, bool hands_over);
void owner_note_disconnect(struct served_queue *q, struct holder *h);
void owner_note_grace(struct served_queue *q, struct holder *h);
/* Chooses a successor if the disconnected holder needs one. The holder may then be freed. */
void owner_note_removal(struct served_queue *q, struct holder *h);
void owner_note_poll(struct holder *h);
/* Chooses and records the owner. If the active consumer changes, it calls holder_update for all holders. */
void owner_choose(struct served_queue *q);
/* Sends a failover consumer its role, unless it has received that already. */
void owner_report_role(struct served_queue *q, struct holder *h);

bool owner_is_single_active(const struct served_queue *q);
/* Returns the single active consumer, or NULL. */
const struct holder *owner_active(const struct served_queue *q);
uint32_t owner_failover_count(const struct served_queue *q);
/* Returns false if a single active consumer keeps messages from the holder. */
bool owner_admits(const struct served_queue *q, const struct holder *h);
bool owner_excludes_takes(const struct served_queue *q);
/* Returns true while a new single active consumer must wait for the leases of other holders to end. */
bool owner_awaits_predecessor(struct served_queue *q);
/* Works like owner_awaits_predecessor, but does not check whether those leases have ended meanwhile. */
bool owner_is_changing(const struct served_queue *q);

#endif
