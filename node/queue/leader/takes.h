/* The requests for detached leases: takes and settlements. A take gets all of its messages in one
 * pass and one frame. From then on, the leader keeps nothing about them outside the table. The
 * receive that sent the take may stay in the line, for offers. */
#ifndef QUEUE_LEADER_TAKES_H
#define QUEUE_LEADER_TAKES_H

#include "node/queue/leader/backlog.h"
#include "node/queue/leader/line.h"

void takes_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame);
/* Responds to the retries, which need no ready message. Returns false if a later pass must continue. */
bool takes_serve_retries(struct served_queue *q);

/* The waiter of these three is that of a receive. The last two need a pending take, and return false if the
 * takes must wait for a later pass. */
bool takes_is_visibility(const struct line_waiter *w);
bool takes_may_wait(const struct line_waiter *w); /* It stays in line if it gets nothing. */
bool takes_may_serve(struct served_queue *q, const struct line_waiter *w);
/* Responds with up to `limit` messages from `run` on. The later messages of a key do not count. */
bool takes_serve(struct served_queue *q, struct line_waiter *w, struct run *run, uint64_t limit);

/* Fails the takes without a message with ERR_REMOTE_UNAVAILABLE or ERR_CORRUPT. They try other partitions. */
void takes_reject_stalled(struct served_queue *q, int error);
/* Completes the responses of this pass. With `is_waiting`, a take without a message stays for the next one.
 */
void takes_finish(struct served_queue *q, bool is_waiting);
void takes_link_reset(struct served_queue *q, uint32_t node_id);
void takes_fail(struct served_queue *q, int error);

#endif
