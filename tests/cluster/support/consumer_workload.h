/* The consumer workload: a consumer group whose members join, leave and crash while one producer writes. The
 * consumer group benchmark and tests use it.
 *
 * A struct consumer_workload records, for every offset, whether it was acknowledged and how often it was
 * processed. It also records the gaps in each partition's delivery. The members and the producer update this
 * state under `lock`. All functions must be called from one thread. */
#ifndef CLUSTER_SUPPORT_CONSUMER_WORKLOAD_H
#define CLUSTER_SUPPORT_CONSUMER_WORKLOAD_H

#include "client/context/profile.h"
#include "flotilla.h"
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum {
    CONSUMER_WORKLOAD_MEMBERS_MAX = 32,
    CONSUMER_WORKLOAD_PARTITIONS_MAX = 64,
    CONSUMER_WORKLOAD_ERROR_SIZE = 512,
    CONSUMER_WORKLOAD_NO_MEMBER = -1
};

struct consumer_workload;

/* A group member: either a thread with its own client, or a `flotilla consume` process that can be killed. */
struct consumer_workload_member {
    struct consumer_workload *workload;
    bool is_used;
    pthread_t thread; /* Consumes records or, for a process member, reads the process's stdout. */
    pid_t pid;        /* The member's process id, or 0 for a thread member. */
    int output;       /* Read end of the process's stdout pipe. */
    _Atomic bool stop;
    _Atomic unsigned rebalances; /* Number of rebalance events. Only thread members count them. */
    /* Start time of the last successful commit. Only thread members set it. */
    _Atomic uint64_t commit_ns;
    char error[CONSUMER_WORKLOAD_ERROR_SIZE];
};

struct consumer_workload_partition { /* All fields are protected by the workload's lock. */
    int64_t first_offset; /* Of both arrays. In a restored cluster, new topics start far above 0. */
    uint8_t *processed;   /* How often each offset was processed, saturating at 255. */
    uint8_t *acknowledged;
    size_t capacity;
    int reader;         /* The member that processed the last record, or CONSUMER_WORKLOAD_NO_MEMBER. */
    int watched_reader; /* The value of `reader` at the last consumer_workload_watch. */
    uint64_t watched_ns;
    uint64_t last_ns;    /* Time at which the last record was processed. */
    uint64_t longest_ns; /* Longest gap between records since the watch began. */
    /* Time of the first record processed by a member other than `watched_reader`, or 0. */
    uint64_t taken_over_ns;
};

struct consumer_workload {
    /* The caller sets the fields from here to `options` before consumer_workload_start. */
    const char *bootstrap;
    const struct client_profile *profile; /* The TLS and login options, or NULL. */
    const char *topic;                 /* An existing topic that no other producer writes to. */
    const char *group;
    uint32_t partitions;
    uint64_t rate; /* Records per second over all partitions. */
    /* Member options as a NULL-terminated list of names and values, or NULL. */
    const char *const *options;

    pthread_mutex_t lock;
    struct consumer_workload_partition partition[CONSUMER_WORKLOAD_PARTITIONS_MAX];
    struct consumer_workload_member member[CONSUMER_WORKLOAD_MEMBERS_MAX];
    pthread_t producer;
    struct flotilla_client *client; /* Used to describe the group. */
    _Atomic bool stop;
    _Atomic uint64_t acknowledged;
    _Atomic uint64_t processed;  /* Number of distinct records processed. */
    _Atomic uint64_t duplicates; /* Number of times that a record was processed again. */
    char error[CONSUMER_WORKLOAD_ERROR_SIZE];
};

/* Starts the producer. The group has no members yet. Returns false on an error. */
bool consumer_workload_start(struct consumer_workload *c);
/* Starts a member without waiting for it to join. Returns its index, or CONSUMER_WORKLOAD_NO_MEMBER after
 * setting c->error. */
int consumer_workload_join(struct consumer_workload *c, bool as_process);
/* Makes a member leave gracefully and waits for it. Returns false if the member reported an error. */
bool consumer_workload_leave(struct consumer_workload *c, int member);
/* Sends SIGKILL, SIGSTOP or SIGCONT to a process member, and removes the member after SIGKILL. Returns false
 * if the signal cannot be sent. */
bool consumer_workload_signal(struct consumer_workload *c, int member, int signal);
unsigned consumer_workload_size(const struct consumer_workload *c);
/* Waits until the group is stable with `members` members and all partitions are assigned. Returns the
 * milliseconds since `since_ns`, or -1 on a timeout. */
double consumer_workload_wait_stable(struct consumer_workload *c, unsigned members, uint64_t since_ns,
                                     int64_t timeout_ms);

/* Starts a measurement period ("watch"). Delivery gaps and partition takeovers are measured from this
 * moment. */
void consumer_workload_watch(struct consumer_workload *c);
struct consumer_workload_gaps {
    /* Longest delivery gap of each partition that changed owner. */
    double moved_ms[CONSUMER_WORKLOAD_PARTITIONS_MAX];
    unsigned moved;
    double stayed_ms[CONSUMER_WORKLOAD_PARTITIONS_MAX];
    unsigned stayed;
};
void consumer_workload_get_gaps(struct consumer_workload *c, struct consumer_workload_gaps *s);
/* Waits until other members have taken over all partitions that `member` was reading at the last
 * consumer_workload_watch. Returns the milliseconds from that call to the last takeover, or -1 on a
 * timeout. */
double consumer_workload_wait_taken_over(struct consumer_workload *c, int member, int64_t timeout_ms);
/* Waits for a successful commit that began after `since_ns`. Returns the milliseconds since `since_ns`, or -1
 * on a timeout. */
double consumer_workload_wait_commit(struct consumer_workload *c, uint64_t since_ns, int64_t timeout_ms);
/* Returns the total number of rebalance events that the members have seen. */
unsigned consumer_workload_rebalances(const struct consumer_workload *c);

/* Stops the producer, waits up to `timeout_ms` for all acknowledged records to be processed, and stops the
 * members. Returns the number of acknowledged records that were never processed. */
uint64_t consumer_workload_finish(struct consumer_workload *c, int64_t timeout_ms);
/* Stops the producer and members if they still run, and frees the workload's memory. */
void consumer_workload_close(struct consumer_workload *c);

#endif
