/* Three queue engines on a replicated log whose commits, elections and snapshots the test controls, with a
 * host that records the frames to one router. The cluster metadata is empty, so dead letters stay `moving`.
 */
#ifndef TESTS_QUEUE_HELPER_ENGINE_H
#define TESTS_QUEUE_HELPER_ENGINE_H

#include "node/env/sabotage.h"
#include "node/queue/engine_probe.h"
#include "proto/queue/death.h"
#include "tests/sim/env/env_sim.h"

#include "tests/runner/c_test.h"

enum { RIG_PRODUCERS = 2 };
enum { RIG_REPLICAS = 3, RIG_QUEUES = 4, RIG_HOLDERS = 8, RIG_ROUTER_NODE = 9, RIG_ROUTER_BOOT = 77 };

struct rig_entry {
    enum { RIG_BARRIER, RIG_STATE, RIG_BATCH } kind;
    struct slice bytes;
    struct batch_header header;
    struct produce_req *req;
    bool commits;         /* Of a marker. */
    struct slice thinned; /* Replaces `bytes` in reads once compaction has removed a record. */
};

struct rig_replica {
    struct queue_log log;
    struct rig *rig;
    struct queue_engine *engine;
    int64_t high_watermark;
    int64_t open_since[RIG_PRODUCERS]; /* The first offset of each open transaction, or INT64_MAX. */
};

struct rig_queue {
    enum { RIG_UNKNOWN, RIG_DEFINED, RIG_DELETED } state;
    struct queue_meta meta;
    char text[512];
};

struct rig_delivery {
    uint64_t holder;
    uint32_t attachment;
    int64_t offset;
    uint32_t delivery, failures;
    bool is_repeated;
    int64_t timestamp_ms;
    size_t header_count;
    int64_t id; /* The numeric message id, or -1. */
};

struct rig {
    struct sim *sim;
    struct env *env;
    struct queue_engine_runtime runtime;
    struct queue_transit transit;
    uint64_t ranges; /* Of all three replicas. */
    struct metadata *metadata;
    struct rig_replica replicas[RIG_REPLICAS];
    struct rig_replica *leader;
    uint64_t term;
    struct rig_entry *entries;
    size_t entry_count, entry_capacity, committed;
    int64_t end_offset, compacted_end;
    struct env_timer commit_timer;
    struct env_task plan_task;
    struct list rejected;
    struct rig_queue queues[RIG_QUEUES];
    struct batch_builder builder;

    /* The test sets these fields. */
    bool holds_commits;
    bool trims; /* The log start follows the held offset. */
    bool clock_is_untrusted;
    bool metadata_is_stale;
    bool router_has_ended;
    int64_t clock_shift_ms;
    int64_t start_offset;
    int propose_error, search_error;
    uint32_t partitions;
    uint64_t queue_id; /* The queue that the requests address. */
    void (*on_delivery)(struct rig *r, const struct rig_delivery *delivery);
    void (*on_frame)(struct rig *r, const Flotilla__QueueFrame *frame);
    void *data;

    /* The router's view. */
    uint64_t request_id;
    uint32_t attachments[RIG_HOLDERS];
    struct bytes deliveries;      /* Of struct rig_delivery. */
    Flotilla__QueueFrame *result; /* The last result, or NULL. */
    Flotilla__QueueMoved moved;   /* The last of these frames. */
    unsigned offers, leases_lost, breaker_trips, deletions;
    uint64_t reported[QUEUE_RULES]; /* The removed messages that the leaders have reported. */
    unsigned log_reads, background_reads;
    int detached_error;
    char text[4096];
};

/* ---- the cluster (helper_engine_log.c) ---- */

/* Starts a log with queue 1, whose settings are given as "name=value;name=value". The log is private unless
 * they name a topic. With NULL the log is shared and has no queue. */
struct rig *rig_start(const char *settings);
struct rig *rig_start_seeded(const char *settings, uint64_t seed);
/* Checks that all tables agree, and frees the rig. */
void rig_stop(struct rig *r);
void rig_define(struct rig *r, uint64_t queue_id, const char *settings);
void rig_delete(struct rig *r, uint64_t queue_id);
void rig_sabotage(struct rig *r, enum sabotage sabotage);
void rig_run(struct rig *r, uint64_t duration_ms);
int64_t rig_now_ms(struct rig *r);
/* Commits the next `count` entries, or all if there are fewer. */
void rig_commit(struct rig *r, size_t count);
/* Discards the uncommitted entries, and lets the replica lead. */
void rig_elect(struct rig *r, unsigned replica);
/* Replaces a follower's engine by a new one that has restored its snapshot. */
void rig_restart_from_snapshot(struct rig *r, unsigned replica);
void rig_check_replicas(struct rig *r);
int64_t rig_held_offset(struct rig *r, unsigned replica);
/* Returns the numeric message id of a committed record, or -1. */
int64_t rig_id_at(struct rig *r, int64_t offset);
const struct queue_state *rig_committed_state(struct rig *r);

/* These two propose the staged messages as a batch of the producer's transaction, and its marker. */
void rig_produce_staged(struct rig *r, int64_t producer);
void rig_end_transaction(struct rig *r, int64_t producer, bool commits);
/* Returns the state of a proposed record according to the committed markers. */
enum rig_fate { RIG_VISIBLE, RIG_UNDECIDED, RIG_ABORTED } rig_fate_at(struct rig *r, int64_t offset);
/* Removes a record below the stable offset, whether or not a queue holds it. */
void rig_compact(struct rig *r, int64_t offset);

/* ---- the router (helper_engine_router.c). Its requests do not let time pass. ---- */

struct rig_message {
    const char *key, *id, *color; /* `color` is a header for filters. */
    int64_t due_in_ms;
    const char *priority, *ttl;
    size_t body_size;
    const char *subject, *correlation_id;
    bool is_delayed_by_exchange; /* Until it is due. */
    const char *content_type;
};

void rig_record_frame(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                      const struct slice *payload, unsigned payload_count);
/* Sets the common fields, and passes the frame to the leader. */
void rig_send(struct rig *r, uint64_t holder, Flotilla__QueueFrame *frame, const struct slice *payload);
void rig_stage(struct rig *r, struct rig_message message);
struct slice rig_take_staged(struct rig *r);
void rig_publish_staged(struct rig *r);
void rig_publish(struct rig *r, unsigned count, struct rig_message message);
void rig_attach(struct rig *r, uint64_t holder, Flotilla__QueueAttach attach);
void rig_credit(struct rig *r, uint64_t holder, uint32_t messages);
/* Attaches a consumer without a lease deadline, and gives it credit. */
void rig_consume(struct rig *r, uint64_t holder, uint32_t messages);
void rig_poll(struct rig *r, uint64_t holder, uint32_t messages, bool waits);
void rig_settle_with(struct rig *r, uint64_t holder, Flotilla__LeaseRange range,
                     Flotilla__QueueSettlement settlement, bool is_awaited);
void rig_settle(struct rig *r, uint64_t holder, enum message_outcome outcome, int64_t first, uint32_t count,
                uint32_t delivery);
void rig_cancel(struct rig *r, uint64_t holder);
void rig_detach(struct rig *r, uint64_t holder);

/* These functions run until the result of the last request has arrived. */
const Flotilla__QueueResult *rig_await(struct rig *r);
const Flotilla__QueueStats *rig_describe(struct rig *r);
uint64_t rig_purge(struct rig *r);
const Flotilla__QueueResult *rig_scan(struct rig *r, Flotilla__QueueScan scan);

/* Takes the holder's deliveries as text such as "0-3 7#2": offsets, with the delivery number unless it is 1.
 */
const char *rig_received(struct rig *r, uint64_t holder);

#define MESSAGE(...)                    ((struct rig_message){__VA_ARGS__})
#define PROTOBUF(type, descriptor, ...) ((type){.base = PROTOBUF_C_MESSAGE_INIT(&descriptor), __VA_ARGS__})
#define ATTACH(...)                     PROTOBUF(Flotilla__QueueAttach, flotilla__queue_attach__descriptor, __VA_ARGS__)
#define LEASES(first_, count_, delivery_)                                                                    \
    PROTOBUF(Flotilla__LeaseRange, flotilla__lease_range__descriptor, .first = first_, .count = count_,      \
             .delivery = delivery_)
#define SETTLEMENT(...)                                                                                      \
    PROTOBUF(Flotilla__QueueSettlement, flotilla__queue_settlement__descriptor, __VA_ARGS__)
#define FRAME(name, member, value)                                                                           \
    PROTOBUF(Flotilla__QueueFrame, flotilla__queue_frame__descriptor,                                        \
             .body_case = FLOTILLA__QUEUE_FRAME__BODY_##name, .member = value)
#define SCAN(name, ...)                                                                                      \
    PROTOBUF(Flotilla__QueueScan, flotilla__queue_scan__descriptor,                                          \
             .action = FLOTILLA__SCAN_ACTION__SCAN_##name, __VA_ARGS__)

/* Lets the time pass, and compares the holder's deliveries. */
#define assert_received_after(r, duration_ms, holder, expected)                                              \
    (rig_run(r, duration_ms), assert_string_equal(rig_received(r, holder), expected))
#define assert_received(r, holder, expected) assert_received_after(r, 5, holder, expected)

#endif
