/* A queue *declines* a message of an exchange that its own settings, or its owner's quota or budget, do not
 * admit (decision 39). The publish then succeeds without it. This module has the queue's leader count such
 * messages, as dead letters or else under QUEUE_RULE_DECLINED. A stream has no totals, so only this node
 * counts its messages. */
#ifndef SERVICE_QUEUE_ROUTER_DECLINES_H
#define SERVICE_QUEUE_ROUTER_DECLINES_H

#include "node/service/queue_router/appender.h"

/* Logs why the queue has declined a message, at a limited rate. */
void declines_log(struct queue_router *r, uint64_t queue_id, const char *reason);
/* Counts messages, of which `kept` have become dead letters. If it returns true, it calls `req->done` once,
 * never from inside this call, after the commit or with an error of the leader. An appender's callback may
 * call it. */
bool declines_add(struct queue_router *r, uint64_t queue_id, uint32_t count, uint32_t kept,
                  struct append_req *req);
/* Logs and counts the copy of a dead letter, for which no caller waits. Without a reason, it only marks the
 * totals of the queue as estimates. */
void declines_add_moved(struct queue_router *r, uint64_t queue_id, const char *reason);

/* Completes the requests for the queue if that has been deleted. */
void declines_check_queue(struct queue_router *r, uint64_t queue_id);
/* Fails all requests with ERR_SHUTTING_DOWN. */
void declines_stop(struct queue_router *r);

/* Returns true if a leader's decline, which loses the copy, need not fail the publish. That takes a queue of
 * another user and, for the back-pressure of a stream, a publish-subscribe exchange.
 * `account` is its session_pool_user. */
bool declines_may_hide(const struct queue_router *r, const struct append_outcome *outcome,
                       const char *account, bool is_publish_subscribe);

#endif
