/* The core consumer reads partitions from their leaders and queues the batches in the inbox. This header is
 * private to client/core/consumer.
 *
 * A struct core_consumer holds one struct core_consumer_partition for each partition that it has read. A
 * partition finds its start offset, subscribes at its leader, and subscribes again after each leader change
 * (enum core_consumer_state). Partitions keep their slot until the consumer is destroyed. A partition has at
 * most one subscription, and a consumer has at most one commit in flight. */
#ifndef CLIENT_CORE_CONSUMER_CONSUMER_H
#define CLIENT_CORE_CONSUMER_CONSUMER_H

#include "client/core/consumer/consumers.h"
#include "client/core/consumer/inbox.h"

enum core_consumer_state {
    CONSUMER_STOPPED,
    CONSUMER_FINDING,     /* The start offset is being resolved. */
    CONSUMER_SUBSCRIBING, /* `position` is known, and the partition waits for a leader. */
    CONSUMER_STREAMING,   /* SUBSCRIBE has been sent to `endpoint`. */
};

/* A group member's ownership of a partition. */
enum core_hold {
    HOLD_NONE,
    HOLD_OWNED,
    HOLD_REVOKING,  /* The partition is revoked, but the application is still processing its batches. */
    HOLD_COMMITTING /* The revoked partition's final offset is being committed. */
};

struct core_consumer_partition;
struct core_member;

/* A LIST_OFFSET call in flight. It may outlive the partition that started it. */
struct core_consumer_find {
    struct core_consumer_partition *partition; /* NULL if the result is no longer needed. */
    uint32_t index;
    int64_t timestamp_ms;
    bool read_uncommitted;
};

enum { CONSUMER_SLOTS = 1 << 20 }; /* Maximum number of partitions per consumer. */

struct core_consumer_partition {
    struct core_work work;
    struct core_timer timer;
    struct core_timer redelivery;    /* Ends the pause of core_consumer_redeliver. */
    struct core_request request;     /* The SUBSCRIBE request. */
    struct core_request unsubscribe; /* The UNSUBSCRIBE request. */
    struct core_consumer *consumer;
    struct core_topic *topic;
    uint32_t index;
    uint64_t slot; /* Index in consumer->partitions. */
    struct inbox_partition *shared;
    enum core_consumer_state state;
    enum flotilla_start start;
    int64_t value;
    uint64_t begun_ns;
    struct core_consumer_find *find; /* The LIST_OFFSET call in flight, or NULL. */
    uint64_t fetch_number;           /* Number of the FETCH_OFFSETS call that covers this partition, or 0. */
    enum core_hold hold;             /* HOLD_NONE unless the consumer is a group member. */
    bool is_assigned;                /* The coordinator's latest assignment includes this partition. */
    int64_t position;                /* The next offset expected from the leader. */
    int64_t delivered_end;           /* The offset after the last batch with records, or 0; see check_loss. */
    bool is_before_log_start;        /* Retention has moved a leader's log start offset past `position`. */
    bool is_new_to_group;            /* The group has no committed offset for this partition. */
    uint8_t log_id[CORE_TOPIC_ID_SIZE]; /* Id of the topic to which `position` refers. */
    int64_t high_watermark;
    int64_t end_reported_at;
    struct core_endpoint *endpoint; /* The endpoint of the subscription, or NULL. */
    uint64_t subscription;          /* The subscription id, or 0 before the first subscription. */
    int64_t window;
    int64_t credit; /* Bytes that the leader may still push. Negative if a batch exceeded the credit. */
    unsigned corrupt;
    int access_error; /* The access error that was reported since the last subscription, or 0. */
    uint64_t failing_since_ns;
    uint64_t unavailable_since_ns; /* Of ERR_REMOTE_UNAVAILABLE, or 0. Only a push with records resets it. */
    uint64_t retry_ns;
    uint64_t next_bucket_warning_ns;
};

/* A FETCH_OFFSETS call in flight. It may outlive the consumer. */
struct core_consumer_fetch {
    struct core_consumer *consumer; /* NULL after the consumer is destroyed. */
    struct core_consumer_topic *topic;
    uint64_t number;
    char group[OPTION_TEXT_SIZE];
    size_t partition_count;
    uint32_t partitions[]; /* The partitions that wait for their offsets. */
};

struct core_consumer_topic {
    TAILQ_ENTRY(core_consumer_topic) link;
    struct core_topic *topic;
    bool all; /* The subscription covers all partitions, including future ones. */
    enum flotilla_start start;
    int64_t value;
    int access_error;                  /* The access error that was reported for the whole topic, or 0. */
    uint32_t begun;                    /* With `all`, the number of partitions that have been started. */
    struct core_consumer_fetch *fetch; /* The FETCH_OFFSETS call in flight, or NULL. */
};

TAILQ_HEAD(core_consumer_topic_list, core_consumer_topic);

struct core_consumer {
    TAILQ_ENTRY(core_consumer) link;
    struct core *core;
    struct client_settings settings;
    struct inbox *inbox;
    struct core_consumer_topic_list topics;
    struct core_consumer_partition **partitions;
    uint64_t partition_count;
    struct core_commit *commits; /* Queued commits, oldest first. */
    struct core_commit **commits_end;
    struct core_timer commits_timer; /* Fires at the earliest deadline of the queued commits. */
    struct core_timer auto_commit_timer;
    uint64_t fetches;                /* Number of FETCH_OFFSETS calls started so far. */
    struct core_member *member;      /* NULL if the consumer has never joined a group. */
    /* The commit in flight, or NULL. Allowing only one keeps commits in order. */
    struct core_commit_run *committing;
    int commit_denial; /* The denial that was reported since the last successful commit, or 0. */
    /* See core_consumer_watch_destruction. May be NULL. */
    void (*on_destroy)(struct core *core, const struct core_consumer *consumer);
};

struct core_consumer_partition *core_consumer_partition_create(struct core_consumer *consumer,
                                                               struct core_topic *topic, uint32_t index);
void core_consumer_partition_destroy(struct core_consumer_partition *p);
void core_consumer_partition_begin(struct core_consumer_partition *p, enum flotilla_start start,
                                   int64_t value);
void core_consumer_partition_end(struct core_consumer_partition *p);
/* Reads the partition again from `offset`, an earlier position in the same log. */
void core_consumer_partition_rewind(struct core_consumer_partition *p, int64_t offset);
/* Stops reading, but lets the application commit the records that it has taken. */
void core_consumer_partition_drain(struct core_consumer_partition *p);
/* Returns a partition, creating it if necessary. Returns NULL if the consumer has CONSUMER_SLOTS
 * partitions. */
struct core_consumer_partition *core_consumer_partition_get(struct core_consumer *consumer,
                                                            struct core_topic *topic, uint32_t index);
void core_consumer_push_topic_error(struct core_consumer *consumer, const char *topic, int status,
                                    const char *why);
/* Queues an error event that concerns the whole consumer instead of one topic. */
void core_consumer_push_group_error(struct core_consumer *consumer, int status, const char *message);
/* Fetches the group's committed offsets for all partitions of a topic in one call. Each partition gets its
 * result through one of the next three functions. */
void core_consumer_find_committed(struct core_consumer *consumer, struct core_topic *topic);
/* `offset` is -1 if the group has no committed offset. */
void core_consumer_committed_found(struct core_consumer_partition *p, int64_t offset);
/* Asks again after a pause, because an open transaction may still change the committed offset. */
void core_consumer_committed_unstable(struct core_consumer_partition *p);
void core_consumer_stop_committed(struct core_consumer_partition *p, int status, const char *why);
struct core_consumer_partition *core_consumer_partition_find(struct core_consumer *consumer,
                                                             const struct core_topic *topic, uint32_t index);
struct core_consumer_topic *core_consumer_topic_get(struct core_consumer *consumer, struct core_topic *topic);
/* Stops reading a partition and queues an error event. Reading resumes only if the application subscribes
 * again. */
void core_consumer_partition_stop(struct core_consumer_partition *p, int status, const char *why);
/* Handles a failed subscription by resetting the offset, retrying or stopping. `log_start_offset` is the
 * value that the node reported. */
void core_consumer_partition_on_error(struct core_consumer_partition *p, uint32_t from_node,
                                      const Flotilla__Status *status, int64_t log_start_offset);

/* ---- stream.c ---- */
void core_consumer_stream_begin(struct core_consumer_partition *p, struct core_endpoint *e);
void core_consumer_stream_end(struct core_consumer_partition *p, bool send_unsubscribe);
void core_consumer_give_credit(struct core_consumer_partition *p);
void core_consumer_on_subscribe(struct core *core, struct core_request *request, int status,
                                const struct core_frame *frame);

/* ---- commit.c ---- */
void core_consumer_commits_init(struct core_consumer *consumer);
void core_consumer_commit_start(struct core_consumer *consumer, const struct core_commit *commit);
void core_consumer_commits_cancel(struct core_consumer *consumer);
/* Makes the coordinator reject the pending commits of a lost membership. Their epoch is no protection,
 * because a restored group issues it again. */
void core_consumer_commits_fence(struct core_consumer *consumer);
/* These two functions handle a PUSH frame and a GROUP_ASSIGNMENT frame. */
void core_consumer_on_push(struct core_endpoint *e, const struct core_frame *frame);
void core_member_on_assignment(struct core_endpoint *e, const struct core_frame *frame);
/* Returns true if a group member has an assignment for this topic id that it has not applied yet. */
bool core_members_want_topic(struct core *core, const uint8_t *id);

#endif
