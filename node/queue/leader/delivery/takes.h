/* The requests for detached leases: takes, watches and settlements. A take gets all of its messages in one
 * pass and one frame. From then on, the leader keeps nothing about them outside the table. */
#ifndef QUEUE_LEADER_DELIVERY_TAKES_H
#define QUEUE_LEADER_DELIVERY_TAKES_H

#include "node/queue/leader/served_queue.h"

void takes_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame);
/* Leases messages to the takes, in the order of their arrival. */
void takes_serve(struct served_queue *q);
/* Responds to the watches if a message can be leased. */
void takes_announce(struct served_queue *q);
/* Fails the takes without a message with ERR_REMOTE_UNAVAILABLE, so that they try other partitions. */
void takes_reject_stalled(struct served_queue *q);
/* Completes the responses of this pass. With `is_waiting`, a take without a message stays for the next one.
 */
void takes_finish(struct served_queue *q, bool is_waiting);
void takes_link_reset(struct served_queue *q, uint32_t node_id);
void takes_fail(struct served_queue *q, int error);

#endif
