/* The state that the files of this folder share. Times are env_now_ms, unless they belong to an event. */
#ifndef MONITOR_EVENTS_INTERNAL_H
#define MONITOR_EVENTS_INTERNAL_H

#include "node/base/id_map.h"
#include "node/base/list.h"
#include "node/monitor/events/events.h"
#include "node/rpc/rpc.h"

/* The `name` of the transfers before a planned stop, and of the elections that no failed host explains. */
#define MOVES_OF_STOP   "stop"
#define MOVES_OF_OUTAGE "outage"

enum { HOSTS_NAMED = 4, PHRASE_SIZE = 64 };

/* The lowest ids of a set of hosts, in order, for a message. */
struct host_names {
    uint32_t ids[HOSTS_NAMED];
    unsigned count;
    bool has_more;
};

/* An observation that may become an event. */
struct event_draft {
    struct list node;
    /* The observer sets everything but the id, the author, the version and the times. The strings point to
     * the following arrays. The version is 0 until the draft is recorded. */
    cluster_event event;
    char message[EVENT_TEXT_SIZE], name[EVENT_TEXT_SIZE], subject[EVENT_TEXT_SIZE];
    uint64_t since_ms, until_ms; /* The period that it describes. */
    uint64_t created_ms;
    uint64_t open_until_ms; /* It accepts further observations until then. */
    uint64_t final_ms;      /* The open_until_ms of the recorded version. */
    /* If not 0, this node has not followed the cluster since then, and may have seen old changes late. */
    uint64_t blind_since_ms;
    bool has_changed;                   /* Since it was last recorded. */
    struct host_names sources, targets; /* Of leaders. */
};

struct cluster_events {
    struct service *service;
    bool is_stopped;
    struct event_log log;
    alert_confirmer confirm;
    void *confirm_data;

    /* drafts.c */
    struct list drafts;
    unsigned draft_counts[EVENT_CLASSES];
    struct env_timer turn;
    int64_t clock_offset_ms; /* The cluster time minus env_now_ms. */
    uint64_t last_id;
    uint64_t recorded[EVENT_TYPES];

    /* exchange.c */
    struct id_map sources; /* By node id. */
    uint32_t pulled_id;    /* The node to which `pull` is in flight, or 0. */
    struct rpc_request pull;

    /* hosts.c */
    struct id_map hosts; /* The other hosts that this process has reached, by id. */
    struct rpc_observer observer;
    struct env_timer poll;
    uint64_t ticked_ms;
    uint64_t blind_since_ms, blind_until_ms; /* The last period in which this node was stalled or cut off. */
    uint64_t minority_since_ms;              /* 0 while it reaches a majority. */
    uint64_t minority_until_ms;              /* The last tick without a majority. */
    struct event_draft *isolation;           /* Stays open until the majority returns; or NULL. */
    bool has_unreported_start;
    uint64_t loading_ms; /* The last tick at which the metadata or the log may have been incomplete. */

    /* leader_moves.c */
    struct id_map leaders; /* By Raft group. */
    size_t swept_leaders;  /* Their number after the last removal of deleted ones. */

    /* rebalances.c */
    unsigned rebalances; /* Since the last tick. */

    struct metric recorded_metrics[EVENT_TYPES], leaderless_metric;
    struct histogram leaderless;
};

static inline uint64_t events_now_ms(const struct cluster_events *e)
{
    return env_now_ms(e->service->env);
}

uint32_t events_self(const struct cluster_events *e);
bool events_is_witness(const struct cluster_events *e);

/* ---- phrases.c ---- */

struct phrase {
    char text[PHRASE_SIZE];
};
void host_names_add(struct host_names *names, uint32_t host_id);
struct phrase phrase_of_hosts(const struct host_names *names); /* Such as "nodes 1 and 3". */
struct phrase phrase_of_duration(uint64_t ms);                 /* Such as "31 ms" or "2.5 s". */
struct phrase phrase_of_count(uint64_t count, const char *noun);

/* ---- drafts.c ---- */

/* Returns a draft that ends now, or NULL if too many wait. It is valid until control returns to the loop. */
struct event_draft *draft_create(struct cluster_events *e, Flotilla__Monitor__Event__Type type,
                                 uint32_t host_id, uint64_t since_ms);
/* Returns the summary of this subject that still accepts observations, or else a new one, or NULL. The
 * summary then includes the period from `since_ms` until now, and stays open for `quiet_ms`. */
struct event_draft *draft_extend(struct cluster_events *e, Flotilla__Monitor__Event__Type type,
                                 uint32_t host_id, const char *name, uint64_t since_ms, uint64_t quiet_ms);
__attribute__((format(printf, 2, 3))) void draft_describe(struct event_draft *d, const char *format, ...);
/* Returns the newest event of the log for which `matches` returns true, or NULL. */
const cluster_event *events_find_newest(const struct cluster_events *e,
                                        bool (*matches)(const cluster_event *event, const void *data),
                                        const void *data);
void drafts_tick(struct cluster_events *e);
void drafts_close(struct cluster_events *e);

/* ---- exchange.c ---- */

/* Sends the events that this node has recorded after that sequence of its log to all nodes. */
void exchange_push(struct cluster_events *e, uint64_t after_sequence);
void exchange_tick(struct cluster_events *e);
void exchange_close(struct cluster_events *e);

/* ---- hosts.c ---- */

void hosts_start(struct cluster_events *e);
void hosts_tick(struct cluster_events *e);
void hosts_stop(struct cluster_events *e);
/* Returns true while this node is stalled or cut off, and shortly afterwards. It then cannot tell a failure
 * of others from its own, and its log may lack events. */
bool hosts_is_blind(struct cluster_events *e);
/* Returns the number of witnesses whose turn precedes this node's. The host `last_id` has the last turn. */
unsigned hosts_rank(const struct cluster_events *e, uint32_t last_id);
/* If the node has failed since `since_ms`, returns the time of the last contact before that, and otherwise 0.
 */
uint64_t hosts_failure_ms(const struct cluster_events *e, uint32_t node_id, uint64_t since_ms);
/* Returns true if the host has left since `since_ms`, or this node has followed a majority since then. */
bool hosts_can_attribute(const struct cluster_events *e, uint32_t host_id, uint64_t since_ms);
/* Returns the time at which the host left together with a core that failed at `failure_ms`, or else that
 * time. */
uint64_t hosts_left_ms(const struct cluster_events *e, uint32_t host_id, uint64_t failure_ms);

/* ---- leader_moves.c, rebalances.c and missed.c ---- */

void leader_moves_tick(struct cluster_events *e);
void leader_moves_close(struct cluster_events *e);
/* A rebalance_observer, whose data is the struct cluster_events. */
void rebalances_note(void *data, const char *group, size_t members, uint64_t duration_ms);
/* A missed_observer, with the same data. */
void missed_note(void *data, const char *group, int64_t records);

#endif
