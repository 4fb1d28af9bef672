/* The state that the files of a commit (commit.h) share. */
#ifndef SERVICE_QUEUES_TRANSACTIONS_COMMIT_INTERNAL_H
#define SERVICE_QUEUES_TRANSACTIONS_COMMIT_INTERNAL_H

#include "node/base/id_map.h"
#include "node/service/queues/transactions/commit.h"
#include "node/service/queues/transactions/producers.h"
#include "node/transaction/own_call.h"

enum commit_stage { COLLECTING, INITIALIZING, WRITING, ENDING, AWAITING_MARKERS, FOLLOWING, REPORTED };

/* One message for one log, or for a reply address. */
struct commit_copy {
    struct list node;
    struct append_target target;
    const char *reply_address;    /* NULL unless it is a reply. */
    bool is_required;             /* It is the only copy of a mandatory message. */
    bool must_be_new;             /* A duplicate fails the commit. */
    struct declinable *message;   /* NULL unless its queue may decline it. */
    struct commit_copy *previous; /* Of its subscriber. */
    struct record record;
    size_t size;
    _Alignas(struct record_header) unsigned char memory[];
};

/* The wait for a copy that must be new. */
struct unique_append {
    struct append_req append;
    struct append_req *inner; /* Gets the outcome, in which a duplicate has become an error. */
    struct unique_append *next;
};

/* A message that its queues may decline. */
struct declinable {
    struct append_req append;
    struct commit *commit;
    struct declinable *next;
    size_t declines_left; /* One more would leave it without the queue that it needs. */
    bool is_publish_subscribe;
};

/* The positive or the negative acknowledgements of one holder. */
struct acknowledgements {
    struct commit *commit;
    uint64_t key; /* Combines the next two fields. */
    uint64_t holder_id;
    bool rejects;
    uint64_t queue_id, log_id;
    struct lease_set leases; /* With the log's own offsets. */
    struct log_client client;
    struct log_request request;
    bool was_sent, is_done;
    UT_hash_handle hh;
};

struct commit {
    struct queue_router *router;
    struct list node;
    struct list waiting_node; /* It waits for memory, or later for a transactional id. */
    struct env_task task;
    struct env_timer deadline, retry;
    void (*done)(void *data, int status, const char *message, bool is_decided);
    void *data;

    struct list copies, followers; /* Of struct commit_copy: those that are atomic, and the others. */
    size_t copy_count, bytes;
    size_t single_bytes;        /* What one copy of each message takes. */
    struct id_map first_copies; /* Of the atomic ones, by log id, until the commit starts. */
    struct commit_subscriber *subscribers;
    struct declined *declined;
    struct fair_hold memory;   /* The larger of `bytes` and the reservation. */
    struct fair_hold id_share; /* 1 while it has a transactional id. */
    struct {
        size_t bytes;
        struct env_task *task;
        void (*run)(struct env_task *task);
    } reservation;
    struct acknowledgements *acknowledgements;
    struct commit_writer *writers;
    struct append_req append, required_append; /* For the copies that cannot be declined. */
    struct declinable *declinables;
    struct unique_append *unique_appends;
    size_t pending_appends, pending_acknowledgements;

    enum commit_stage stage;
    bool is_single, is_late, has_written, is_decided;
    int status;          /* The first error. */
    struct error *cause; /* Explains that error. NULL until there is one. */

    struct own_producer *producer; /* NULL unless it is in use. */
    struct own_call call;
    bool is_calling, has_result;
    int result;
};

/* ---- commit.c ---- */

/* Schedules the task that advances the stages. */
void commit_wake(struct commit *c);
/* Keeps the first error, and wakes the commit. */
void commit_fail(struct commit *c, int status, const char *text);

/* ---- commit_contents.c ---- */

/* Gives memory to the commits that wait for it. */
void commits_admit_waiting(struct queue_router *r);
void commit_note_declined(struct commit *c, uint64_t queue_id, bool is_kept);
/* Declines copies for subscribers until the number of logs fits into a transaction, if possible. */
void commit_trim_logs(struct commit *c);
/* Takes all declines, and has them counted if `counts`. Returns true if nothing is pending. */
bool commit_take_declines(struct commit *c, bool counts);
/* Removes the first copy, which the caller frees. Returns NULL if there is none. */
struct commit_copy *commit_pop_copy(struct list *copies);
void commit_free_contents(struct commit *c);

/* ---- commit_writes.c ---- */

/* Passes some of the copies to their appenders. Returns true if all have their outcome. */
bool commit_store(struct commit *c, struct list *copies);
/* Sends the acknowledgements. It must precede commit_store and the counting of declines. */
void commit_start_writing(struct commit *c);
void commit_stop_writing(struct commit *c);
/* The parts for a deleted queue succeed, except for required copies. */
void commit_skip_deleted_logs(struct commit *c);
/* Returns the explanation for a timeout of the writes. */
const char *commit_cause_of_delay(const struct commit *c);

#endif
