/* What the files of this room share. */
#ifndef PARTITION_INTERNAL_H
#define PARTITION_INTERNAL_H

#include "node/base/hash.h"
#include "node/base/log_limit.h"
#include "node/partition/metrics.h"
#include "node/partition/partition.h"
#include "node/partition/produce_queue.h"
#include "node/partition/producer_state.h"
#include "node/partition/scrub.h"
#include "node/partition/validation.h"

struct state_machine_entry {
    const char *topic;
    const struct partition_state_machine *machine;
};

struct broker {
    struct broker_options options;
    struct env *env; /* of the options */
    struct cluster *cluster;
    struct state_machine_entry *state_machines;
    size_t state_machine_count;
    struct partition *by_group;
    size_t in_flight_bytes; /* proposed by produce requests and not yet committed */
    size_t producer_count;  /* entries in the producer tables of all replicas */
    size_t reading_bytes;   /* of fetches */
    struct queue completed; /* produce requests whose callback is due */
    struct env_task complete;
    uint64_t answers_queued, answers_given; /* of produce requests, in the same order */
    struct queue searches;                  /* by time: list_offset_req that wait */
    unsigned searching;
    struct produce_workers workers;
    struct env_timer retention;
    struct log_limit producer_log_limit;
    struct scrub scrub;
    struct broker_metrics metrics;
};

/*   OPENING --> RUNNING --> CLOSING --> gone
 *      \--------------------^                    */
enum partition_phase { PARTITION_OPENING, PARTITION_RUNNING, PARTITION_CLOSING };

struct partition {
    struct broker *broker;
    struct raft_group *group; /* NULL once it is closed */
    enum partition_phase phase;
    /* The open group holds one; so does each request that the group or the log still has. */
    unsigned references;
    uint64_t raft_group_id;
    uint32_t index;
    char topic[TOPIC_NAME_MAX + 1];
    char name[TOPIC_NAME_MAX + 16]; /* "orders/3" */
    struct topic_config config;

    int64_t deleted_below; /* records below it were deleted on request */
    int64_t start_offset;  /* by the partition's own log: the same for every leader, never goes back */
    struct proposal start_proposal;
    bool start_is_proposed;
    int64_t retention_logged_offset; /* the deletion of records below it has been logged */
    int64_t high_watermark;
    int64_t leader_start_offset; /* the high watermark when this replica last became the ready leader */
    uint64_t leader_start_term;
    int64_t announced_high_watermark; /* what waiters and watchers have seen */
    uint64_t refused_answer; /* the last for want of room or of a leader, by its place among the answers */
    int refusal;             /* and its error */
    struct produce_queue produce_queue;
    struct producer_table *producers;
    struct proposal expiry_proposal;
    bool expiry_is_proposed;
    const struct partition_state_machine *machine; /* NULL: none */
    void *state;

    struct queue watchers;  /* those that have seen the least come first */
    struct queue throttled; /* fetches that wait for the throttle */
    struct env_task wake;
    struct env_timer more_wakes; /* runs while some have not been woken yet */
    struct partition_metrics metrics;

    bool stop_wanted; /* asked for while it was opening */
    bool erase;       /* remove the files once closed */
    int open_status;
    void (*opened)(struct partition *p, int status);
    void (*closed)(struct partition *p);
    UT_hash_handle by_group;
};

/* ---- partition.c ---- */

struct partition *partition_create(struct broker *b, const struct topic_meta *topic,
                                   const struct partition_meta *meta);
void partition_destroy(struct partition *p);
/* `opened` on the loop; on an error the partition must still be closed. */
int partition_open(struct partition *p, const struct partition_meta *meta, struct replica_start start,
                   void (*opened)(struct partition *p, int status));
/* Fails what waits, closes the group; `closed` once nothing refers to the partition any more. */
void partition_close(struct partition *p, void (*closed)(struct partition *p));
void partition_configure(struct partition *p, const struct topic_config *config);
/* Readers don't see what is below any more; the files follow as far as the snapshot allows. */
void partition_delete_below(struct partition *p, int64_t offset);
void partition_ref(struct partition *p);
void partition_unref(struct partition *p);
/* What the disk says of a read, as the client must see it: a damaged file or a failing disk ends this
 * replica, and another one has the records. */
static inline int partition_read_error(int status)
{
    return status == ERR_CORRUPT || status == ERR_IO || status == ERR_NOT_FOUND ? ERR_REPLICA_FAILED : status;
}

static inline bool partition_is_running(const struct partition *p)
{
    return p->phase == PARTITION_RUNNING;
}

/* ---- state.c: the partition's snapshot (PartitionState of proto/storage.proto) ---- */

void partition_state_encode(const struct partition *p, struct bytes *out);
/* Replaces the producers and the state machine's state. ERR_CORRUPT leaves them empty. `size` 0: the empty
 * state. */
int partition_state_decode(struct partition *p, const void *data, size_t size);

/* ---- waiting ---- */

/* Wakes at most `most` of those that have not seen announced_high_watermark yet. False: there are more. */
bool watch_wake(struct partition *p, unsigned most); /* watch.c */
/* The same with ERR_NOT_LEADER: no longer served here. */
bool watch_fail(struct partition *p, unsigned most);
bool fetch_fail_throttled(struct partition *p, unsigned most); /* fetch.c */

/* ---- produce.c ---- */

/* Gives the answers that are due. */
void produce_complete_due(struct broker *b);
/* Returns 0 if the request's acks are valid and this node has led the partition since its arrival. */
int produce_check_partition(const struct partition *p, struct produce_req *req);
/* Returns 0, or the retriable error of an earlier batch whose callback is still due. */
int produce_check_order(const struct partition *p, struct produce_req *req);
/* Each request ends with one of these two. */
void produce_reject(struct partition *p, struct produce_req *req, int status);
void produce_submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                    const struct validation *validation);

/* ---- producer_limits.c ---- */

/* Returns 0 if the leader may add a producer to this partition's table, else ERR_TOO_MANY_PRODUCERS with the
 * reason in `message`. */
int producers_admit(struct partition *p, char *message, size_t message_size);
/* On a leader, proposes the expiry of idle producers. Does nothing on other replicas. */
void producers_expire_idle(struct partition *p);

/* ---- retention.c ---- */

void retention_start(struct broker *b);
void retention_stop(struct broker *b);
/* Deletes what is before the start; a leader puts into the log what it tells its readers to be the start. */
void retention_follow(struct partition *p);

/* ---- erase.c ---- */

/* Removes a closed replica's files on a worker, then its journal record; then `done`. Failures are logged:
 * what is left of it is found at the next start. */
void erase_replica(struct broker *b, uint64_t raft_group_id,
                   void (*done)(struct broker *b, uint64_t raft_group_id));

/* Returns the state machine that is registered for the topic, or NULL. */
const struct partition_state_machine *broker_state_machine(const struct broker *b, const char *topic);

#endif
