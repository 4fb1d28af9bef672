/* The state of a topic consumer, which the files of this folder share. */
#ifndef FRONTEND_PULSAR_SUBSCRIPTIONS_CONSUMER_H
#define FRONTEND_PULSAR_SUBSCRIPTIONS_CONSUMER_H

#include "node/frontend/pulsar/subscriptions/topic_consumer.h"
#include "node/service/queues/consume/lease_set.h"
#include "node/service/queues/consume/receiver.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/saved_cursors.h"
#include "proto/schema/metadata.pb-c.h"

struct saved_cursor;
typedef void (*saved_cursor_cb)(struct saved_cursor *b, int status); /* `op.error` explains an error. */

struct saved_cursor {
    Flotilla__SavedCursor record;
    struct cluster_op op;
    saved_cursor_cb cb;
    bool is_storing;
};

/* Private to entries.c. */
struct entries {
    const struct record **records; /* Those that wait for the rest of their batch, by offset. */
    size_t count, capacity;
    struct fair_hold memory;
    struct env_timer timer;
    bool has_waited;
    bool divides_all;    /* Each record is an entry of its own. */
    int64_t divided_end; /* Likewise in the batch that ends here. */
    int64_t parts_end;   /* The highest end of a batch that was divided. */
    /* The messages of shared entries that the client has got under their batch's id, and has not acknowledged
     * by that id. */
    struct lease_set intact;
};

/* The result of checking the missing messages of the batch at the offset `first`. */
enum gap_state { GAPS_UNKNOWN, GAPS_CHECKING, GAPS_SETTLED, GAPS_UNSETTLED };
struct batch_gaps {
    enum gap_state state;
    int64_t first;
    struct gap_check *check; /* NULL unless one is pending. */
};

struct topic_consumer {
    struct session session;
    struct topic_consumer_options options; /* It owns the strings. */
    unsigned references;                   /* One for the owner, and one for each pending operation. */
    struct list calls;
    bool is_opened, is_paused, is_closed;
    bool is_finished;              /* It has no source, and gets none. */
    int64_t credit;                /* A batch may overdraw it. It and `is_paused` outlive each source. */
    struct entries entries;
    struct batch_gaps gaps;
    struct message_source *source; /* `receiver`, a stream reader, or NULL. */

    uint64_t queue_id;
    struct inspect_req *subscribing; /* NULL once the partition is subscribed. */
    struct receiver *receiver;
    bool has_rejected_ack; /* Since the last flush. */

    struct saved_cursor saved_cursor;
    struct {
        uint64_t hash; /* Of the names that they share. */
        struct cluster_op op;
        struct env_timer timer;
        unsigned polls;
    } siblings; /* See pending_seeks.c. */

    /* Below it, a reader delivers only the marked offsets, and an ordered consumer's message is out of order.
     */
    int64_t delivered_end;
    int64_t dropped_end; /* An ordered consumer's client may drop the messages below it. */
    /* A reader's unacknowledged messages, or those of a receiver that a cumulative acknowledgement skips. */
    struct lease_set marked;
};

/* Begins to open the source. */
void topic_consumer_start(struct topic_consumer *c);
void topic_consumer_unref(struct topic_consumer *c);
/* Closes the source. `req` and `cb` are those of source_close. */
void topic_consumer_finish(struct topic_consumer *c, struct source_req *req, source_cb cb);
/* Makes the pending calls end soon. */
void topic_calls_abort(struct topic_consumer *c);

/* Takes a record of the source, and delivers the entries that are complete. It may free the consumer. */
void entries_add(struct topic_consumer *c, const struct record *record, uint32_t redeliveries,
                 bool is_repeated);
/* Discards the waiting records in [first, end), which the source no longer holds. */
void entries_drop(struct topic_consumer *c, int64_t first, int64_t end);
/* Returns the lowest offset from `offset` on that the client has yet to get, or INT64_MAX. */
int64_t entries_next_waiting(const struct topic_consumer *c, int64_t offset);
/* Returns the lowest offset from `offset` on that has no waiting record. */
int64_t entries_skip_waiting(const struct topic_consumer *c, int64_t offset);
/* Returns true if the consumer gets each record of the entry under an id of its own. */
bool entries_divides(const struct topic_consumer *c, struct pulsar_entry entry);
/* Passes the credit and the pause on to the source. */
void entries_update_flow(struct topic_consumer *c);
/* Delivers the entries that are complete. It may free the consumer. */
void entries_deliver(struct topic_consumer *c);

/* Returns the state of the entry's messages that do not wait. After GAPS_CHECKING, it calls entries_deliver
 * later. A failed check yields GAPS_UNSETTLED. The consumer must have a receiver. */
enum gap_state gaps_check(struct topic_consumer *c, struct pulsar_entry entry);
/* Discards the result, because a record no longer waits. */
void gaps_forget(struct topic_consumer *c);

enum { SEEK_POLL_MS = 20 };
/* Announces a seek to all nodes. pending_seek_end frees the result. */
struct pending_seek *pending_seek_begin(struct topic_consumer *c, uint64_t request_id);
void pending_seek_end(struct pending_seek *p, bool has_succeeded);
/* Returns true if the client of that seek has as many pending as the topic has partitions. */
bool pending_seeks_cover_topic(const struct topic_consumer *c, uint64_t request_id);
/* Calls topic_consumer_start once no sibling is seeking, unless the consumer is closed first. */
void pending_seeks_await(struct topic_consumer *c);

/* Needs `options.reader_name`, which the consumer does not keep. */
void saved_cursor_init(struct topic_consumer *c);
/* Returns true if a consumer with the same names relies on the saved cursor. This one may then come from a
 * subscribe that the client has given up on. */
bool saved_cursor_is_in_use(const struct topic_consumer *c);
/* These three call back exactly once. Taking sets `record.is_taken` if a saved cursor applies. */
void saved_cursor_put(struct saved_cursor *b, const struct topic_consumer *c, const struct topic_call *seek,
                      saved_cursor_cb cb);
void saved_cursor_put_start(struct topic_consumer *c, int64_t offset, saved_cursor_cb cb);
void saved_cursor_take(struct topic_consumer *c, saved_cursor_cb cb);
/* Deletes the consumer's saved cursor, if any, or lets it expire if a reconnect still needs it. */
void saved_cursor_release(struct topic_consumer *c, bool is_needed);

#endif
