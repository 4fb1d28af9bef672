/* The subscribers of push consumers (decision 47). A queue with the setting deliver-subject has an
 * *push interest*: the subscriptions, on any node, that name exactly this subject and the queue's deliver
 * group, and whose user may read the queue. Every node knows every push interest, and the lowest node with a
 * member delivers.
 *
 * The functions take a queue's id, and treat any other queue as one without members. */
#ifndef FRONTEND_NATS_SUBJECTS_PUSH_INTERESTS_H
#define FRONTEND_NATS_SUBJECTS_PUSH_INTERESTS_H

#include "node/frontend/nats/subjects/subjects.h"

/* Sets the node's only observer, without which no push interest has members. NULL removes it. `changed` runs
 * after a change of the queue or of its push_interest_state, and never from inside another function of this
 * folder, except subjects_close. */
void push_interests_observe(struct service *s, void (*changed)(void *data, uint64_t queue_id), void *data);

struct push_interest_state {
    bool has_members;
    /* If this node must deliver: the session of one of its members, valid until the next call. */
    const struct session *host;
    bool is_full;      /* No member can take a message now. */
    bool awaits_links; /* A congested link is a cause of that. Its end is not reported. */
};
struct push_interest_state push_interest_state(struct service *s, uint64_t queue_id);
/* Returns a number that changes whenever a member leaves or the subject or group changes; 0 for an unknown
 * queue. */
uint64_t push_interest_generation(struct service *s, uint64_t queue_id);

/* Sends the message to all subscriptions that match the deliver subject and whose user may read the queue.
 * Within a queue group, all that are not full have the same chance. A NULL `message.subject` stands for the
 * deliver subject. Returns false if there is no receiver. */
bool push_interest_send(struct service *s, uint64_t queue_id, struct subject_message message);

#endif
