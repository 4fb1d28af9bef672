/* The inbox passes received batches from the client core to application threads. In the other direction, it
 * tracks released batches, from which the core derives flow control credit and the offsets to commit. It is
 * the only part of a consumer that threads share, and one mutex protects it.
 *
 * Each partition has a queue of batches and a list of the batches that the application holds. A record counts
 * as processed ("finished" in identifiers) once the application requests the next one or releases the batch.
 * A batch that is released with unread records enters a third list, from which it is delivered again before
 * any queued batch. The offset to commit never passes an unprocessed record of a held or unfinished batch. No
 * batch is returned while a rebalance event is pending or its callback is running.
 *
 * A held batch is cut, which means that it returns no more records, when its rest would delay a rebalance.
 *
 * Functions marked [app] run on application threads. Functions marked [io] run on the core's thread. */
#ifndef CLIENT_CORE_CONSUMER_INBOX_H
#define CLIENT_CORE_CONSUMER_INBOX_H

#include "client/core/base/state.h"
#include "proto/batch.h"
#include <stdatomic.h>

struct inbox;
struct inbox_partition;

enum inbox_kind { INBOX_RECORDS, INBOX_END, INBOX_ERROR };

/* One record batch inside a received frame, or an end or error event. */
struct flotilla_batch {
    TAILQ_ENTRY(flotilla_batch) link;
    struct inbox *inbox;
    struct inbox_partition *partition;
    /* The partition's generation when the batch was queued. A seek makes it stale. */
    uint64_t generation;
    /* Orders the batches of a partition. Offsets cannot, because offset.reset may lower them. */
    uint64_t number;
    enum inbox_kind kind;
    int status;
    char *message; /* The error message, or NULL. */
    struct core_buffer *buffer;
    const unsigned char *data;
    size_t size;
    int64_t first_offset; /* Offset of the first record to return. */
    int64_t next_offset;
    int64_t high_watermark;
    int32_t leader_epoch;
    atomic_llong finished;    /* The offset after the last processed record. */
    uint64_t interrupts_seen; /* inbox->interrupts at the last check, or 0 before the first. */
    bool is_cut;              /* Protected by the inbox's lock. */

    struct batch_reader reader;
    bool is_reading;
    bool is_put_back;     /* `record` is unprocessed, and is the next one to return. */
    bool is_committed;    /* An at-most-once commit has covered the batch. */
    int32_t records_left; /* Number of records that the reader has not returned. */
    struct flotilla_record record;
    struct flotilla_header *headers;
    size_t header_capacity;
};
TAILQ_HEAD(flotilla_batch_list, flotilla_batch);

struct inbox_hooks {
    void *data;
    /* Wakes the core to grant credit or commit offsets. Called without the lock. */
    void (*wake)(void *data);
};

struct inbox *inbox_create(const struct inbox_hooks *hooks);
void inbox_destroy(struct inbox *inbox); /* The application must have released all batches. */

/* [io] Returns a partition's state, creating it if necessary. An `index` of -1 carries errors that affect the
 * whole topic. */
struct inbox_partition *inbox_partition_get(struct inbox *inbox, const char *topic, int32_t index);
/* [io] Moves a partition to `position`, which is -1 if it is not known yet. Queued batches are dropped, and
 * batches that the application holds no longer advance the offset to commit. */
void inbox_partition_reset(struct inbox *inbox, struct inbox_partition *p, int64_t position);
/* [io] Marks all records before `offset` as processed. It is used for a partition without a committed offset,
 * so the next commit stores the offset at which reading started. */
void inbox_partition_finish_before(struct inbox *inbox, struct inbox_partition *p, int64_t offset);
/* [io] Stops or resumes the delivery of all partitions. The batches that the application holds are cut, as by
 * a revocation. The errors of a whole topic or group still arrive. */
void inbox_suspend(struct inbox *inbox, bool is_suspended);
/* [io] Sets the pointer that the callbacks below receive for this partition. */
void inbox_partition_set_owner(struct inbox *inbox, struct inbox_partition *p, void *owner);
/* [io] Sets the prefetch window in bytes. The core is woken whenever a quarter of it has been released. */
void inbox_partition_set_window(struct inbox *inbox, struct inbox_partition *p, size_t window);
/* [io] Creates a batch with a reference to `buffer`, which is NULL for an event. inbox_push queues the batch
 * and takes ownership of it. */
struct flotilla_batch *inbox_batch_create(enum inbox_kind kind, struct core_buffer *buffer);
void inbox_push(struct inbox *inbox, struct inbox_partition *p, struct flotilla_batch *batch);
/* [io] Records that the offsets from `start`, which follows the last queued batch, up to `end` have no
 * records. They count as processed once all earlier records do. */
void inbox_push_hole(struct inbox *inbox, struct inbox_partition *p, int64_t start, int64_t end);
/* [io] Records the partition's high watermark for inbox_progress. */
void inbox_set_high_watermark(struct inbox *inbox, struct inbox_partition *p, int64_t high_watermark);
/* [io] Records the partition's committed offset. */
void inbox_set_committed(struct inbox *inbox, struct inbox_partition *p, int64_t offset);
/* [io] Returns the bytes of a partition that are queued or held by the application. */
size_t inbox_held(struct inbox *inbox, struct inbox_partition *p);
/* [io] Calls `released` with the owner of each partition for which the application has released enough bytes
 * to grant the leader more credit. The callback runs with the lock held. */
void inbox_collect(struct inbox *inbox, void (*released)(void *data, void *owner), void *data);
/* [io] Calls `finished`, with the lock held, for each partition with newly processed records. It passes the
 * offset to commit, and marks that offset as being committed. */
void inbox_take_finished(struct inbox *inbox, void (*finished)(void *data, void *owner, int64_t offset),
                         void *data);
/* [io] Reverts inbox_take_finished after a failed commit, so the next commit includes those offsets. */
void inbox_untake_finished(struct inbox *inbox);
bool inbox_has_finished(struct inbox *inbox); /* [app] Returns true if there is an offset to commit. */

/* The next four functions serve processing=at-most-once, which commits a batch before it is processed. */

/* [io] Returns the offset that covers `batch` and the later batches that other threads have taken. */
int64_t inbox_batch_commit_offset(const struct flotilla_batch *batch);
/* [io] Withholds a partition's batches because of the error `status`, until a reset or a call with 0. */
void inbox_partition_withhold(struct inbox *inbox, struct inbox_partition *p, int status);
/* [app] Drains the matching partitions that have unread records, and returns true if there are any. A NULL
 * `topic` and a negative `index` match all. */
bool inbox_drain_unread(struct inbox *inbox, const char *topic, int32_t index);
/* [io] Calls `unread`, with the lock held, for each drained partition that has unread records. It passes the
 * offset after the last processed record. */
void inbox_list_unread(struct inbox *inbox, void (*unread)(void *data, void *owner, int64_t offset),
                       void *data);

/* The next six functions serve transactions. staged.h defines "unsettled". */

/* [io] Returns true if the application holds a batch of records, even a stale one. */
bool inbox_has_batches_out(struct inbox *inbox);
/* [io] Works like inbox_take_finished for a transaction that is about to commit. Returns false if records
 * were processed after unread ones, so that no offset describes the transaction's input. */
bool inbox_stage(struct inbox *inbox, void (*finished)(void *data, void *owner, int64_t offset), void *data);
/* [io] Returns true if an unsettled partition was reset, so that its records will be processed again. */
bool inbox_has_loss(struct inbox *inbox);
void inbox_settle(struct inbox *inbox);     /* [io] Records the staged offsets as committed. */
void inbox_clear_loss(struct inbox *inbox); /* [io] Ends the loss, once the consumer has rewound. */
/* [io] Returns the offset from which an unsettled partition must be read again, or -1 if it is settled. */
int64_t inbox_partition_unsettled_from(struct inbox *inbox, const struct inbox_partition *p);

/* [io] Drops the queued batches of a revoked partition, and cuts the held ones. The application can still
 * commit the records that it has taken. */
void inbox_partition_drain(struct inbox *inbox, struct inbox_partition *p);
/* [io] Cuts all batches from before the partition's last reset, because another member may own it now. */
void inbox_partition_disown(struct inbox *inbox, struct inbox_partition *p);
/* [io] Returns true if the application holds no batch of the partition and has handled its revocation event.
 * The core is woken when a draining partition reaches this state. */
bool inbox_partition_is_drained(struct inbox *inbox, const struct inbox_partition *p);

/* A change of the member's assignment, which the application must handle before it gets the next batch. */
struct inbox_rebalance {
    TAILQ_ENTRY(inbox_rebalance) link; /* Private. */
    enum flotilla_rebalance event;
    struct inbox_partition **partitions;
    size_t count;
};
/* [io] Queues a rebalance event. The array is copied. */
void inbox_push_rebalance(struct inbox *inbox, enum flotilla_rebalance event,
                          struct inbox_partition *const *partitions, size_t count);
/* [app] Returns the next rebalance event, or NULL if none arrives within timeout_ms. The caller must pass the
 * event to inbox_end_rebalance. */
struct inbox_rebalance *inbox_take_rebalance(struct inbox *inbox, int timeout_ms);
void inbox_end_rebalance(struct inbox *inbox, struct inbox_rebalance *rebalance);

/* [io] Returns true if the application is polling now, or has polled or taken a record since the last
 * call. */
bool inbox_was_polled(struct inbox *inbox);
void inbox_wake_on_poll(struct inbox *inbox); /* [io] Makes the next poll wake the core, once. */
/* [app] Waits until all records before `offset` are processed. Returns false on timeout. */
bool inbox_wait_finished(struct inbox *inbox, const char *topic, int32_t index, int64_t offset,
                         int timeout_ms);

int inbox_fd(struct inbox *inbox); /* [app] See flotilla_consumer_fd. */
/* [app] Returns the next batch. Returns NULL on timeout, or if a rebalance event must be handled first. */
struct flotilla_batch *inbox_poll(struct inbox *inbox, int timeout_ms);
/* [app] Returns false if the batch is cut. It must precede each record, and takes the lock only for a batch's
 * first record and after a change of the assignment. */
bool inbox_batch_may_continue(struct flotilla_batch *batch);
/* [app] Records that the application has taken a new record; see inbox_was_polled. Takes no lock. */
void inbox_note_record(struct inbox *inbox);
/* [app] Marks the records returned so far as processed. Frees the batch unless it has unread records. */
void inbox_release(struct flotilla_batch *batch);
/* [app] Returns true unless the partition was repositioned, unsubscribed or lost after the batch was
 * queued. */
bool inbox_batch_is_current(struct flotilla_batch *batch);
/* [app, io] Pauses or resumes a partition. Returns false if the partition is not known. */
bool inbox_pause(struct inbox *inbox, const char *topic, int32_t index, bool paused);
/* [io] Replaces the skipped offsets. `bounds` has the first offset and the end of each run, in ascending
 * order. */
void inbox_set_skips(struct inbox *inbox, struct inbox_partition *p, const int64_t *bounds, size_t runs);
/* [io] Counts the offsets from `first` to before `end` as missed, without the skipped ones. Returns their
 * number. */
int64_t inbox_add_missed(struct inbox *inbox, struct inbox_partition *p, int64_t first, int64_t end);
int64_t inbox_missed(struct inbox *inbox); /* [app] Returns their sum over all partitions. */
struct inbox_progress {
    int64_t position; /* Each field is -1 if its value is not known. */
    int64_t high_watermark;
    int64_t committed;
    int64_t lag; /* Without skipped offsets. */
    int status;  /* See flotilla_consumer_partition_error. */
};
/* [app] Copies a partition's offsets to `progress`. Returns false if the partition is not known. */
bool inbox_progress(struct inbox *inbox, const char *topic, int32_t index, struct inbox_progress *progress);
const char *inbox_partition_topic(const struct inbox_partition *p);
int32_t inbox_partition_index(const struct inbox_partition *p);

#endif
