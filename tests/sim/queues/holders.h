/* Follows the holders of one log through the frames that its engines receive and send.
 *
 * - An engine delivers no more messages than the holder has given credit for.
 * - A holder loses its leases only if it has detached, if its process has ended, or if it has failed to
 *   attach within HOLDER_GRACE_MS after an election or a reset of its link. */
#ifndef SIM_QUEUES_HOLDERS_H
#define SIM_QUEUES_HOLDERS_H

#include "node/queue/context/link.h"
#include "node/queue/table/range_set.h"
#include "tests/sim/queues/verifier.h"

/* A zeroed struct is empty. */
struct holder_models {
    struct sorted_set all;
};

/* Returns the terms with which the holder has attached. */
struct worker_terms holders_model_terms(struct holder_models *hs, const struct holder_id *id);
/* Returns true if any holder of the queue has ever attached with an affinity. */
bool holders_model_had_affinity(const struct holder_models *hs, uint64_t queue_id);
/* Reports a router's frame to the current leader. */
void holders_model_request(struct holder_models *hs, struct queue_peer from,
                           const Flotilla__QueueFrame *frame);
/* Reports a frame of the current leader. */
void holders_model_response(struct holder_models *hs, struct queue_verifier *v, struct queue_peer to,
                            const Flotilla__QueueFrame *frame);
/* Reports that the holders of a node, or with 0 all holders, must attach again. */
void holders_model_detach(struct holder_models *hs, struct queue_verifier *v, uint32_t node_id);
bool holders_model_may_revoke(struct holder_models *hs, struct queue_verifier *v, const struct holder_id *id);

#endif
