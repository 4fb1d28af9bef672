/* The settings that keep messages out of a queue: `max-length`, `max-bytes` and `overflow`.
 *
 * A length limit applies to the ready messages. The table counts those in open ranges. The leader counts
 * those of the backlog itself, by reading each record once, because only the record shows its size, whether
 * it is delayed, and whether it matches the filter. It stores the count of a long backlog in the table, and a
 * successor continues from there. */
#ifndef QUEUE_LEADER_LIMITS_H
#define QUEUE_LEADER_LIMITS_H

#include "node/queue/leader/served_queue.h"

struct limits *limits_create(void);
void limits_destroy(struct limits *limits);
void limits_configure(struct served_queue *q);
/* Returns true if the queue has a length limit. */
bool limits_are_set(const struct served_queue *q);

/* Counts new records, and drops the head if the queue is too long. */
void limits_enforce(struct served_queue *q);
/* Drops the head of a full classic queue after a requeue. As in RabbitMQ, that precedes the next delivery. */
void limits_drop_requeued(struct served_queue *q);
/* Counts new records if the queue has `count-backlog`. */
void limits_count(struct served_queue *q);
/* Stores the count if that is due. The plan must have the effects of all earlier reports and removals. */
void limits_store_count(struct served_queue *q);
/* These return the offset that the count has reached, and the ready messages that it has found. */
int64_t limits_counted_end(const struct served_queue *q);
uint64_t limits_counted_ready(const struct served_queue *q);
/* Returns the messages that it has found in the backlog, including delayed ones. */
uint64_t limits_counted_backlog(const struct served_queue *q);
/* Returns true if the count has passed records that no replica could read. It restarts when they heal. */
bool limits_count_omits_records(const struct served_queue *q);
/* Continues the count, whatever the settings. Returns true if the whole backlog is counted. */
bool limits_count_backlog(struct served_queue *q);
/* Reports that its own level's cursor has passed a record of the queue. */
void limits_note_passed(struct served_queue *q, int64_t offset);
/* Reports that a record has left the backlog. */
void limits_note_taken(struct served_queue *q, int64_t offset, const struct message_facts *facts);
/* Reports offsets that the log has just removed, with leader.removed_subjects. Returns how many of them are
 * known to have been counted. */
uint64_t limits_note_removed(struct served_queue *q, const struct offset_set *removed,
                             const struct bytes *subjects);
/* Reports that an unknown part of the backlog is gone. */
void limits_recount(struct served_queue *q);

/* These work like leader_admit and leader_batch_proposed, for the queue of a private log. */
int limits_admit(struct served_queue *q, const struct batch_header *header, const struct slice *batch,
                 struct screening *screening);
void limits_batch_proposed(struct served_queue *q, const struct batch_header *header,
                           const struct slice *batch, const struct bytes *verdicts);
/* Implements `count_fitting` of struct mover_engine. */
int32_t limits_count_fitting(struct served_queue *q, const struct batch_header *header,
                             const struct slice *batch, bool breaks_cycle);
/* Works like leader_propose_tied for the records that limits_count_fitting has accepted, and makes dead
 * letters of those that overflow with `reject-publish-dlx`. */
int limits_propose_move(struct served_queue *q, const struct state_entry *entry, const struct slice *batch);
/* Makes a queue count its backlog from the first transaction in its private log on. */
void limits_note_markers(struct served_queue *q);

#endif
