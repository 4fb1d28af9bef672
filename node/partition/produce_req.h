/* Defines the request of partition_produce (partition.h). It has a separate header, so that the service layer
 * can embed it without exposing the cluster and storage headers to the frontends. */
#ifndef PARTITION_PRODUCE_REQ_H
#define PARTITION_PRODUCE_REQ_H

#include "node/base/buf.h"
#include "node/base/list.h"
#include "node/partition/producers/batch_origin.h"
#include "proto/error.h"
#include <stdbool.h>
#include <stdint.h>

enum { ACKS_ALL = -1, ACKS_NONE = 0, ACKS_LEADER = 1 };

/* What a batch does, for the storage quota of its log's owner. */
enum batch_purpose {
    BATCH_ADDS,
    BATCH_DELETES, /* It has only tombstones, and the topic is compacted. */
    BATCH_MOVES,   /* It has dead letters or redriven messages of another log. */
};

/* Decides about a batch that is valid and no duplicate. Returns 0 or an error. */
typedef int batch_admit_fn(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size,
                           struct error *error);

enum { KEY_IS_STORED = 1, KEY_IS_HELD };
/* The result of the search for an idempotency key among those below `end_offset`. */
struct idempotency_search {
    int64_t offset, time_ms; /* Of the earlier batch. The time is 0 if there is none. */
    uint64_t nonce;
    int64_t end_offset;
    bool has_failed;
};

enum { PRODUCE_MESSAGE_SIZE = 160 };

struct produce_req {
    void *data;
    struct unacked_sequences earlier; /* The caller sets this field or leaves it zeroed. */
    /* Set by the caller for a transactional batch; see struct transaction_claim. The id is valid until the
     * callback. */
    const char *transactional_id;
    bool adds_partition;
    /* Set instead of the two fields above if the node writes for a producer, after
     * partition_join_transaction. The batch has no sequence, and is never held for a verification. */
    bool is_joined;
    /* Set if a client has encoded the records, which are then limited in their size and headers. The queue
     * router limits its messages itself, and a queue must be able to append what it holds. */
    bool is_from_client;
    const char *user; /* NULL, or the user whose shares the producer uses. Valid until the callback. */
    struct chain_owner chain_owner;
    bool has_chain_end; /* True if a chained batch has named another offset than that of `chain_end`. */
    struct chain_end chain_end;
    /* For a batch with an idempotency key, as in node/queue/dedup/idempotency_key.h. Both may be 0. */
    uint64_t fingerprint;
    bool has_job_key;
    bool is_copy;   /* The batch belongs to a migration (proto/kafka/migration.h). */
    uint32_t owner; /* For fair turns on the workers (env/decode_pool.h), or 0. */
    /* NULL, or a check (record_check.h) that lives until the callback. Its error does not apply to a retry of
     * a batch that the partition already has. */
    struct record_check *check;
    struct header_check *header_check; /* The same. */
    /* NULL, or the conditions and verdicts of a router's records (node/queue/stream/screen.h). */
    struct append_screen *screen;
    int64_t base_offset;        /* The offset assigned to the first record, or -1 on an error. */
    int64_t log_append_time_ms; /* The timestamp that the broker assigned, or -1 if it assigned none. */
    int durability;             /* The acks level that the response guarantees. */
    bool duplicate;             /* The batch repeats one that is already proposed or committed. */
    /* The text for the response to a rejected batch, or "". A request exists for each batch, and is therefore
     * too frequent for a struct error. Set it with produce_fail or produce_fail_with. */
    char message[PRODUCE_MESSAGE_SIZE];
    /* The records of a client's batch that have failed validation (validation.h). Valid during the callback.
     */
    struct record_error *record_errors;
    size_t record_error_count;
    void (*cb)(struct produce_req *req, int status);

    /* The remaining fields are private. */
    struct list node;
    struct slice batch; /* Holds a reference while the request is in the produce queue. */
    uint64_t term;      /* The Raft term at the time the request arrived. */
    bool has_timestamps, only_deletes;
    struct idempotency_search key;
    int check_status;
    int acks;
    int status;
    uint64_t started_ns;
};

/* Formats the request's message, and returns `status`. */
ERROR_FORMAT(3) int produce_fail(struct produce_req *req, int status, const char *format, ...);
/* Copies the error's message into the request, and returns its code. */
int produce_fail_with(struct produce_req *req, const struct error *error);

#endif
