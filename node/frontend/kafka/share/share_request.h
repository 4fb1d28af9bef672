/* The parts that ShareFetch and ShareAcknowledge have in common. */
#ifndef FRONTEND_KAFKA_SHARE_SHARE_REQUEST_H
#define FRONTEND_KAFKA_SHARE_SHARE_REQUEST_H

#include "node/frontend/kafka/data/leader_hints.h"
#include "node/frontend/kafka/share/share_call.h"

/* Returns a call, in the request's state, for the fields that both requests have. Returns NULL if the arena
 * is full. */
struct share_call *share_request_decode(struct request *r, const struct kafka_share_acknowledge_request *m);
void share_request_start(struct request *r, void (*cb)(struct share_call *call, int status));

int16_t share_call_error(int status);
int16_t share_partition_error(int status);
/* Returns `message`, or the text of the status if that is NULL, or a null string for 0. */
struct kafka_string share_error_message(int status, const char *message);
int32_t share_lock_timeout_ms(const struct share_call *call);
/* Returns true if the result at `index` is the first of its topic. */
bool share_result_starts_topic(const struct share_call *call, size_t index);
/* Returns the leader to report with this error, in the arena, or NULL if that is full. */
struct kafka_share_leader *share_leader_hint(struct leader_hints *hints, int16_t error,
                                             const struct route *route);

#endif
