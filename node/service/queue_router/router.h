/* The state that the parts of the queue router share. Internal to the service layer.
 *
 *      publish/ -> appender.c --+
 *      consume/ ----------------+--> log_client.c -> node/queue/context/link.h
 *      transactions/ -----------+
 *      inspect/, removal/ ------+
 */
#ifndef SERVICE_QUEUE_ROUTER_ROUTER_H
#define SERVICE_QUEUE_ROUTER_ROUTER_H

#include "node/base/log_limit.h"
#include "node/cluster/cluster.h"
#include "node/queue/context/link.h"
#include "node/security/fair_pool.h"
#include "node/service/service.h"
#include "node/session/access.h"

#define STREAM_ADVICE "read its topic, or consume it over AMQP"

enum { ROUTER_METRICS = 20 };

enum { TRANSIENT_STALL_MS = 1000 };

struct router_counters {
    uint64_t published, confirmed, rejected, unroutable, declined;
    uint64_t delivered, delivered_bytes, resends, dropped_replies, edits, late_settlements,
        skipped_name_checks;
    uint64_t commits, coordinated_commits, failed_commits, unknown_commits, rollbacks;
};

struct queue_router {
    struct service *service;
    struct env *env;
    struct queue_link *link;
    struct queue_link_receiver link_receiver;
    struct access_observer access_observer;
    struct env_task definitions_task;
    uint64_t change_cursor; /* See metadata_read_changes. */
    bool is_stopped;
    struct position_saving *saving; /* Set from lease_readers_stop on. */
    uint64_t last_id;               /* The last id of a request or a holder. */

    struct known_log *logs;       /* By log id. */
    struct log_request *requests; /* By request id. */

    struct list publishers;
    struct list full_publishers;
    size_t publish_bytes;    /* Memory of the messages that are not stored yet. */
    struct fair_pool copies; /* The part of that for messages with several targets, and its reservations. */
    unsigned entitled_fan_outs; /* The waiters in that pool whose users hold little of it. */
    struct placer *placer;
    struct id_map fifo_groups;                /* Private to fifo_claim.c. */
    struct appender *appenders;               /* By log id. */
    struct locator_lane *locator_lanes;       /* Private to key_locator.c. */
    struct decline_counter *decline_counters; /* By queue id. */
    struct log_limit decline_log;
    struct claimed_name *claimed_names; /* By log id and digest. */

    struct list receivers;
    struct id_lists receivers_by_queue;
    size_t receiver_count;
    struct receiver_holder *holders; /* By holder id. */
    size_t buffered_bytes;           /* Leased messages that no frontend has taken yet. */

    struct lease_client *lease_clients; /* By queue id. */
    size_t poll_count;
    struct takers *takers;
    size_t settlement_bytes; /* Memory of the uncommitted settlements of detached leases. */

    struct {
        struct list commits, waiting; /* The latter wait for a transactional id. */
        struct fair_pool pool;        /* The memory of their messages. */
        struct list idle_producers;
        unsigned producer_count;
        struct transaction_scope *scopes; /* See queues/consume/pauses.h. */
        struct id_lists receivers_by_scope;
        struct list watched_receivers; /* Those that were transactional at the last check. */
        struct env_timer pause_check;
        struct log_limit log;
    } transactions;

    struct list inspections;
    struct list removals;
    struct unused_queue *unused_queues; /* Those with a pending removal, by id. */
    /* Reports repeatedly that a message for this transient queue has waited for TRANSIENT_STALL_MS. */
    void (*stalled)(struct queue_router *r, uint64_t queue_id);

    struct session
        own_session; /* Reads the topics of streams, whose clients need only rights on the streams. */
    struct list stream_readers;
    struct id_lists stream_readers_by_source; /* A queue and a Raft group with the same id share a list. */
    struct page_read *page_reads;             /* By stream and offset. */
    unsigned backlog_reads;                   /* Those of them that do not wait at the end. */

    struct reply_address *reply_addresses; /* By token. */
    struct reply_window *reply_windows;    /* By node id. */

    struct {
        uint64_t time_ms;
        char reason[2 * QUEUE_NAME_MAX + 64]; /* Empty until the first one. */
        struct log_limit log;
    } unroutable; /* The last message that was dropped without an error to its publisher. */
    struct router_counters counters;
    struct metric metrics[ROUTER_METRICS];
};

static inline const struct metadata *router_metadata(const struct queue_router *r)
{
    return cluster_metadata(r->service->cluster);
}

/* ---- reply.c ---- */

/* Sends a reply to the connection with this address, or drops it. */
void replies_send(struct queue_router *r, const char *user, const char *address, const struct record *record);
void replies_receive(struct queue_router *r, struct queue_peer from, const Flotilla__QueueReply *reply,
                     const struct slice *payload);
void replies_received(struct queue_router *r, uint32_t node_id, uint64_t bytes);
void replies_link_reset(struct queue_router *r, uint32_t node_id);
void replies_destroy(struct queue_router *r);

#endif
