/* A drill is a checked load on a topic, a consumer group and an attached queue. It injects no fault.
 * `flotilla drill` runs it on any cluster, and `flotilla demo` on a local one.
 *
 * Record n goes to partition n % partitions, and carries n in a header. Its value follows from n, so any
 * changed byte is found. After the load, a marker is committed at the end of each partition. A reader that
 * has reached it has passed every acknowledged record, which a high watermark would not prove: it can be
 * that of a deposed leader, and with acks=1 it trails the acknowledgements.
 *
 * Each client has its own thread. One thread calls the functions below, in their order. */
#ifndef CLI_DRILL_DRILL_H
#define CLI_DRILL_DRILL_H

#include "client/cli/drill/pauses.h"
#include "client/cli/workload/source.h"
#include "client/context/profile.h"
#include "flotilla.h"
#include <pthread.h>
#include <stdatomic.h>

enum { DRILL_MEMBERS_MAX = 3, DRILL_THREADS = DRILL_MEMBERS_MAX + 5 };

/* The strings must outlive the drill. */
struct drill_plan {
    const char *bootstrap;
    const struct client_profile *profile; /* The TLS and login options, or NULL. */
    const char *topic, *group, *queue;
    const char *acks; /* "all" or "1". */
    unsigned partitions;
    uint64_t count; /* The load ends by itself after this many records. */
    uint64_t rate;  /* Records per second. */
    struct workload_source source;
    uint64_t retention_bytes; /* For each replica of the topic, or 0 for no limit. It needs small records. */
    int64_t pause_min_ms;
    int timeout_ms; /* For each call, and for a verification that makes no progress. */
    /* If `traced_id` is set, it is the correlation id of record `traced`. The first delivery of that record
     * from the queue fails with `traced_failure`. */
    const char *traced_id, *traced_failure;
    uint64_t traced;
};

enum drill_phase {
    DRILL_STARTING,  /* The readers connect. */
    DRILL_LOADING,   /* The producer sends. */
    DRILL_FLUSHING,  /* The producer waits for its last acknowledgements. */
    DRILL_VERIFYING, /* The markers are written, and the readers read up to them. */
    DRILL_ENDED,
};

struct drill_thread {
    struct drill *drill;
    void (*run)(struct drill_thread *self, struct flotilla_client *client, struct flotilla_options *options);
    const char *client_id;
    unsigned index; /* Of a member. */
    pthread_t id;
    bool is_started;
};

/* Callers write only `members_wanted`. Until drill_stop, they need `lock` to read what follows it. */
struct drill {
    struct drill_plan plan;
    uint64_t origin_ns;
    uint8_t topic_id[16];            /* All zero while it is unknown. */
    _Atomic enum drill_phase phase;  /* It only advances. */
    _Atomic unsigned members_wanted; /* 1 to DRILL_MEMBERS_MAX. */
    _Atomic unsigned members;        /* Those that have partitions. */
    _Atomic bool has_group;          /* A member has joined at some time. */
    _Atomic bool has_worker;
    _Atomic unsigned traced_deliveries; /* Those whose outcome is committed. */
    _Atomic int64_t progress_ms;        /* The time of the latest acknowledgement or delivery. */
    struct drill_thread threads[DRILL_THREADS];

    pthread_mutex_t lock;
    struct checker checker;
    struct pauses pauses;
    uint64_t sent;
    uint64_t pending[CHECKER_PARTITIONS_MAX];      /* Records that await their acknowledgement. */
    bool has_queue_marker[CHECKER_PARTITIONS_MAX]; /* The queue has delivered the partition's marker. */
    int events_status;                             /* The result of the latest call of listEvents. */
    struct error error;                            /* The first error that has stopped a client. */
    struct error write_error;                      /* Why the first record was not acknowledged. */
};

struct drill *drill_create(const struct drill_plan *plan);
/* Creates the topic and the queue. Returns 0 or a library error, and sets `has_topic` if that exists. */
int drill_define(struct drill *d, struct flotilla_client *client, bool *has_topic, struct error *error);
/* Starts the readers, waits for them, and starts the load. Returns 0 or a library error. */
int drill_start(struct drill *d, struct error *error);
/* Ends the load, if it is still running, and begins the verification. */
void drill_end_load(struct drill *d);
/* Returns true once the verification is complete, or has made no progress for the plan's timeout. */
bool drill_is_over(struct drill *d);
/* Stops all clients, which can take a few seconds. It may be called in any phase, and repeatedly. */
void drill_stop(struct drill *d);
/* Sets the checker's `is_topic_deleted` if the topic is gone, or if another one has its name. Returns 0 or a
 * library error. It may be called in any phase. */
int drill_check_topic(struct drill *d, struct flotilla_client *client, int timeout_ms, struct error *error);
/* Deletes the topic and the queue if they are still the drill's, and the group. Returns 0 or a library error.
 */
int drill_undefine(struct drill *d, struct flotilla_client *client, struct error *error);
void drill_destroy(struct drill *d);

/* Returns the time since the drill was created. Any thread may call it. */
int64_t drill_now_ms(const struct drill *d);

#endif
