/* Defines the inbox's state. This header is private to inbox.c and inbox_offsets.c. */
#ifndef CLIENT_CORE_CONSUMER_INBOX_INTERNAL_H
#define CLIENT_CORE_CONSUMER_INBOX_INTERNAL_H

#include "client/core/base/notify.h"
#include "client/core/base/wait.h"
#include "client/core/consumer/inbox.h"

struct inbox_partition {
    TAILQ_ENTRY(inbox_partition) link;
    TAILQ_ENTRY(inbox_partition) ready_link;
    TAILQ_ENTRY(inbox_partition) released_link;
    char topic[CORE_TOPIC_SIZE];
    int32_t index;
    void *owner;
    uint64_t generation;
    uint64_t owned_generation; /* Batches of earlier generations belong to an ownership that has ended. */
    bool paused;
    bool is_ready;    /* In the ready list, which means that it has batches and is not paused. */
    bool is_released; /* In the released list. */
    bool is_draining;
    bool is_withheld;           /* See inbox_partition_withhold. */
    unsigned pending_callbacks; /* Number of revocation events that the application is still handling. */
    struct flotilla_batch_list queued;
    /* Batches of this generation that the application holds, in offset order. */
    struct flotilla_batch_list handed_out;
    struct flotilla_batch_list unfinished; /* Batches that were released with unread records, in order. */
    uint64_t batches_pushed;
    uint64_t last_started; /* The highest number of a batch that the application has begun to read. */
    unsigned cut_batches;  /* Number of cut batches in handed_out. Later batches must not overtake them. */
    int status;            /* The status of the last batch or event given to the application. */
    bool is_blocked; /* The first unfinished batch is corrupt, and the application has received the error. */
    size_t held_bytes;
    size_t released_bytes; /* Bytes released since the last inbox_collect. */
    size_t wake_bytes;     /* The core is woken when released_bytes reaches this value. */
    int64_t start_offset;  /* Where reading began or a transaction last committed, or -1. */
    int64_t position;      /* The offset after the last batch given to the application. */
    int64_t high_watermark;
    int64_t skips[8][2]; /* The newest runs of inbox_set_skips. Unused ones are empty. */
    int64_t released_to; /* The offset after the last processed record of the released batches, or -1. */
    int64_t committing;  /* The highest offset that is committed or being committed. */
    int64_t committed;
    int64_t hole_start, hole_end; /* The latest range without records, or an empty range. */
    unsigned unstaged_batches;    /* Batches that the application has received since the last inbox_stage. */
    int64_t staged;               /* The offset that a transaction is committing, or -1. */
};
TAILQ_HEAD(inbox_partition_list, inbox_partition);

/* The newest records that the application had received from a partition when it was reset. */
enum inbox_loss {
    LOSS_NONE,
    LOSS_STAGED,   /* Harmless if the commit has already been requested, and succeeds. */
    LOSS_UNSTAGED, /* Only a rewind ends this loss. */
};

struct inbox {
    int64_t missed; /* See inbox_missed. */
    struct inbox_hooks hooks;
    atomic_ullong interrupts; /* Counts, from 1, the changes that may cut a batch. Written with the lock. */
    atomic_bool was_polled;   /* The application was active since the last inbox_was_polled. */
    pthread_mutex_t lock;     /* Protects all fields below. */
    pthread_cond_t changed;
    struct inbox_partition_list partitions;
    TAILQ_HEAD(, inbox_partition) ready; /* Partitions with batches, served round-robin. */
    TAILQ_HEAD(, inbox_partition) released;
    TAILQ_HEAD(, inbox_rebalance) rebalances;
    struct notify notify;
    unsigned pollers;           /* Number of threads in inbox_poll. */
    unsigned pending_callbacks; /* Number of threads that are running a rebalance callback. */
    unsigned finish_waiters;
    unsigned batches_out; /* Number of batches of records that the application holds. */
    enum inbox_loss loss;
    bool is_suspended; /* See inbox_suspend. */
    bool wake_on_poll; /* The next poll must wake the core. */
};

/* Returns NULL if the partition is not known. The caller holds the lock. */
struct inbox_partition *inbox_partition_find(struct inbox *inbox, const char *topic, int32_t index);
/* Moves the position and the processed offset past the hole if they have reached it. The caller holds the
 * lock. */
void inbox_pass_hole(struct inbox_partition *p);

#endif
