/* The state that the files of a publisher (publisher.h) share. */
#ifndef SERVICE_QUEUES_PUBLISH_PUBLISHER_INTERNAL_H
#define SERVICE_QUEUES_PUBLISH_PUBLISHER_INTERNAL_H

#include "node/base/id_map.h"
#include "node/base/state_machine.h"
#include "node/cluster/routing/routing_lease.h"
#include "node/env/pace.h"
#include "node/service/queues/publish/diversion.h"
#include "node/service/queues/publish/publish_check.h"

/* The life of a message. To *place* it is to choose its queue logs and pass it to their appenders. To
 * *report* it is to give its outcome to the publisher's owner. It usually takes only the top row.
 *
 *      NEW ------------+--> STORING --> DONE --> REPORTED
 *       |              |                 ^
 *       v              |                 |
 *      HELD -----------+                 |
 *       ^ |                              |
 *       | v                              |
 *      CHECKING --> FAILED_IN_CHECK -----+
 *
 * A message that needs no append, as after an error, skips STORING. A timeout reports a message before it is
 * DONE, and so may the node's stop. The message must then outlive any check or appender that refers to it:
 *
 *      HELD --> REPORTED
 *      CHECKING, FAILED_IN_CHECK or STORING --> ABANDONED --> REPORTED */
enum publish_state {
    PUBLISH_NEW,             /* publisher_send is placing it. */
    PUBLISH_HELD,            /* It cannot be placed yet. publisher_placing.c lists the causes. */
    PUBLISH_CHECKING,        /* It is held, and a check against schemas reads its `copy`. */
    PUBLISH_FAILED_IN_CHECK, /* The node's stop has failed it, and the check still reads its `copy`. */
    PUBLISH_STORING,         /* Some of its appenders have not responded yet. */
    PUBLISH_DONE,            /* Its outcome is known, and waits for the reports of earlier messages. */
    PUBLISH_ABANDONED,       /* It has been reported, but a check or an appender still refers to it. */
    PUBLISH_REPORTED,        /* It has been reported, and is being freed. */
};

/* What becomes of a message if all of its queues are deleted or decline it. */
enum without_queue {
    WITHOUT_QUEUE_DROP,   /* It is not mandatory. */
    WITHOUT_QUEUE_RETURN, /* It has keeps_copy, and no deleted queue can have stored it. */
    WITHOUT_QUEUE_FAIL,
};

/* A message's part in the deduplication of a FIFO topic (fifo_claim.h). */
enum claim_role {
    CLAIM_NONE,
    CLAIM_OWN,      /* The publisher's claim has replaced `copy` with the original for its id. */
    CLAIM_REPEATED, /* It is the original of another publisher's claim. See publisher_send_original. */
};

struct publisher_message {
    struct state_machine state;  /* An enum publish_state. */
    struct publisher *publisher; /* NULL once the message has been reported. */
    struct queue_router *router;
    struct list node;      /* In the publisher's `messages`. */
    struct list held_node; /* In the publisher's `held`. */
    uint64_t sequence;
    uint64_t sent_ns;
    struct publication *copy; /* Set if the message is or was held, or may be returned. */
    struct verdict *verdict;  /* Of the last check, while the message is held. */

    size_t size;             /* The memory that is charged for the message. */
    struct fair_hold hold;   /* Counts `size` for the user. */
    struct fair_hold copies; /* In the router's `copies`. Closed unless it has several targets. */
    size_t copy_bytes;       /* What one open append needs of that. */

    struct append_req append;
    struct append_req
        letter_append;     /* For the dead letters of declined copies, which are not in `queues_left`. */
    uint32_t open_appends; /* The number of appenders that are not done with it. */
    uint32_t queues_left;  /* Its targets that have neither declined it nor been deleted. */
    enum without_queue without_queue;
    bool has_live_log; /* One of its logs has responded, and was not just deleted. */
    bool is_blocked;   /* It counts in the publisher's `blocked_count`. */

    /* Facts from the placement with which it is stored. They do not change afterwards. */
    struct {
        bool is_topic, is_one_log;
        bool may_decline;                       /* A queue's refusal of it need not be an error. */
        bool needs_queue, is_publish_subscribe; /* With the first, it fails if all queues refuse it. */
        uint32_t partition;                     /* Of the one log. */
        int64_t first_offset;                   /* Clients see the one log's first record at this offset. */
    } target;

    /* What is known so far. The fields are as in struct publish_result. */
    struct {
        int status;
        char *message;  /* NULL without an error. */
        char *exchange; /* Set if routing has failed with ERR_NO_ROUTE, or else NULL. */
        enum stream_rejection rejection;
        bool is_duplicate;
        int64_t offset;
        uint64_t original_nonce;
    } outcome;

    struct id_map locations; /* While it is held: those of its idempotency key, by queue id. */
    uint32_t pending_locations;

    enum claim_role claim_role;
    struct bytes recipients;  /* Of the original. Empty for CLAIM_NONE. */
    struct fifo_claim *claim; /* From its success to the end of the fan-out. Otherwise NULL. */

    /* With orders_by_topic, the unreported messages for one topic form a chain. */
    unsigned topic_hash;
    bool is_first_of_topic;
    struct publisher_message *next_of_topic;
};

struct publisher {
    struct queue_router *router;
    struct list node;
    const struct session *session;
    struct session *session_copy; /* Replaces the session of a destroyed publisher that holds messages. */
    struct publisher_options options;
    char *vhost;
    struct write_rights rights;
    publisher_divert_fn *divert; /* May be NULL. */
    struct env_task report;
    struct env_timer timeout, quota_delay;

    struct list messages;        /* The unreported ones, oldest first. Some done ones move to the front. */
    struct id_map last_of_topic; /* By topic_hash. A collision only joins two chains. */
    uint64_t sent, reported;
    size_t bytes;
    struct fair_hold user; /* Only names the user. The messages count their own memory. */
    size_t blocked_count;
    struct list full_node; /* In the router's `full_publishers` while publisher_is_full is true. */
    char *blocked_reason;
    bool reported_blocked;
    bool has_failed; /* An error has occurred with `stops_at_error`, so later messages are discarded. */
    bool is_destroyed;

    struct list held; /* The messages that are not placed yet, in order. */
    struct cluster_op catch_up;
    uint64_t catch_up_sequence; /* The last message that precedes the pending catch-up, or 0. */
    uint64_t known_sequence;    /* The same for the last catch-up that has succeeded. */
    struct cluster_op inbox_creation;
    uint64_t inbox_sequence;               /* The message for which that is pending, or 0. */
    uint64_t inbox_owner;                  /* The subscriber_owner of its queue. */
    char inbox_account[USER_NAME_MAX + 1]; /* For fan_out_create_held_queue. */
    struct id_map inbox_errors;            /* Why an inbox was refused, by owner, until no message is held. */
    struct fifo_claim *claim;              /* May be NULL. It is for the first held message. */
    bool has_omitted_copy;                 /* publisher_send_original has left out a queue. */
    size_t pending_locations;              /* The sum of those of its messages. */
    struct {
        struct publisher_message *message; /* NULL unless one waits for memory for its copies. */
        size_t bytes;
        struct list node;
        bool is_entitled; /* It counts in the router's `entitled_fan_outs`. */
        struct env_task resume;
        struct env_timer notice;
    } copies_wait;
    struct routing_wait lease_wait;
    uint64_t lease_sequence;  /* The last message that precedes the pending wait. */
    uint64_t leased_sequence; /* The messages up to this one may be routed. */
    struct publish_check check;
    struct pace pace;
    uint64_t
        unpaid_cost; /* The cost of routing is known only afterwards, so the next message waits for it. */
};

/* ---- publisher.c ---- */

/* Works like publisher_send for the original of another publisher's claim. It leaves to that publisher what
 * must happen only once: the counts, and a copy for a queue that detects no duplicates. The latter sets
 * `has_omitted_copy`. */
void publisher_send_original(struct publisher *p, const struct publication *original,
                             const struct bytes *recipients);
void publisher_report_soon(struct publisher *p);
/* Adds to the memory of an unreported message. */
void publisher_message_charge(struct publisher_message *m, size_t bytes);
/* Moves a reported message to which nothing refers to its last state, and frees it. */
void publisher_message_free(struct publisher_message *m);
/* Returns true if the message only waits to be reported. */
bool publisher_message_is_done(const struct publisher_message *m);
/* Ends the hold, if any, of a message that has been passed to its appenders or needs none. */
void publisher_message_end_placing(struct publisher_message *m);
/* Schedules the report of a message. The first one of a chain overtakes the messages for other topics. */
void publisher_message_note_done(struct publisher_message *m);
/* Keeps the first error of a message. */
void publisher_message_set_error(struct publisher_message *m, int status, const char *text);

/* ---- publisher_placing.c ---- */

bool publisher_is_waiting(const struct publisher *p);
/* Ends the waits that serve only the first held message. */
void publisher_stop_message_waits(struct publisher *p);
/* Ends all waits except a catch-up, the creation of an inbox and a check, which cannot be canceled. */
void publisher_stop_waits(struct publisher *p);
/* Stores, fails or holds a new message. */
void publisher_place(struct publisher *p, struct publisher_message *m, const struct publication *pub);
/* Places the held messages until one must wait. */
void publisher_place_held(struct publisher *p);
/* Starts the checks of the held messages' contracts and keys, or places them if none needs one. No wait may
 * be pending. */
void publisher_check_held(struct publisher *p);
void publisher_init_placing(struct publisher *p);

/* ---- publisher_keys.c ---- */

/* Starts to locate the idempotency key of a held message in those of its targets that still need it. */
void publisher_locate_key(struct publisher_message *m, const struct placement *placement);
/* Redirects the targets to the partitions that know the key. Returns 0, an error that it explains in the
 * placement, or VERDICT_UNKNOWN if the message must be held for publisher_locate_key or its end. */
int publisher_apply_locations(struct publisher_message *m, const struct publication *pub,
                              struct placement *placement);
void publisher_forget_locations(struct publisher_message *m); /* It ends the pending ones. */

/* ---- publisher_copies.c ---- */

void publisher_stop_copies_wait(struct publisher *p);
/* Reduces the message's reservation to what its open appends need. */
void publisher_release_copies(struct publisher_message *m);
/* Returns true if the message's copies may be allocated. Otherwise starts to wait for that. The owner of a
 * diverted message accounts for them itself. */
bool publisher_reserve_copies(struct publisher *p, struct publisher_message *m,
                              const struct placement *placement);

#endif
