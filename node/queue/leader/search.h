/* A search finds the next message for the holders that share a selector, or that have none. The latter take
 * the head of the queue, until key affinity keeps that message from them.
 *
 * A search examines each message once, and again when it returns. It remembers its progress only locally, so
 * the messages that it passes cost no replicated state. */
#ifndef QUEUE_LEADER_SEARCH_H
#define QUEUE_LEADER_SEARCH_H

#include "node/queue/leader/backlog.h"
#include "node/selector/selector.h"
#include "proto/error.h"

struct holder;
struct search;

struct searches *searches_create(void);
void searches_destroy(struct served_queue *q); /* Also frees the searches that are not released. */

/* Returns 0 and a reference, or ERR_INVALID_SELECTOR. The selector may be NULL or empty. */
int search_acquire(struct served_queue *q, const char *selector, enum selector_syntax syntax,
                   const Flotilla__FilterUser *user, struct search **search, struct error *error);
/* Works like filter_take_change for all their filters. */
bool searches_take_changes(struct served_queue *q);
/* Drops the holder's reference, if it has one. */
void search_release(struct served_queue *q, struct holder *h);
/* Returns a hash of the selector that is the same on every node, or 0 without one. */
uint64_t search_scope(const struct search *s);

/* Must precede the calls of search_find in a step. */
void searches_begin_pass(struct served_queue *q);
/* Finds the next message for the holder, without taking it. Returns the holder that must get it, or NULL if
 * there is none or the search must wait. Only with `may_redirect` can that be another, ready holder. */
struct holder *search_find(struct served_queue *q, struct holder *h, bool may_redirect, struct run *run);
/* Finds a message whose key has neither a consumer nor a lease, when affinity keeps the head from takes. */
bool search_find_for_take(struct served_queue *q, struct run *run);
/* `s` is NULL for a take. */
void search_note_lease(struct served_queue *q, struct search *s, const struct range *lease);
/* Returns true if a later pass may find more. The queue's `is_waiting` can mean that too. */
bool search_is_waiting(const struct served_queue *q, const struct search *s);
bool searches_are_waiting(const struct served_queue *q); /* Returns true if that holds for any search. */
/* Returns true if the search's holders get the head of the queue. */
bool search_is_at_head(const struct search *s);
/* Returns true if that applies to all holders. */
bool searches_are_alike(const struct served_queue *q);

/* Returns true while messages that wait for some holders keep others from theirs. */
bool searches_are_at_limit(const struct served_queue *q);
/* Marks the selectors that unwanted messages have kept from a match for a minute in which the queue could
 * lease. Returns true if there is one. Call it in each pass. */
bool searches_find_stalled(struct served_queue *q, bool may_lease);
bool search_is_stalled(const struct search *s);

/* Must see each of the queue's operations before it takes effect. */
void searches_note_operation(struct served_queue *q, const struct operation *op);
/* Reports that a cursor has left records between the two offsets to the timer. */
void searches_note_deferred(struct served_queue *q, unsigned level, int64_t first, int64_t end);
/* Examines the messages again that wait for this holder, or with NULL, for any. */
void searches_reassign(struct served_queue *q, const struct holder *h);
/* Discards the progress of all searches. */
void searches_restart(struct served_queue *q);

#endif
