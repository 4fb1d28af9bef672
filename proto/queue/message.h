/* The representation of a queue message as a record, which is the same for every protocol
 * (docs/reference/messages.md). The body is the record's value, the ordering key is its key, and everything
 * else is a header. Numbers in headers are decimal text. A header with a malformed number is ignored.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_MESSAGE_H
#define PROTO_QUEUE_MESSAGE_H

#include "proto/batch.h"

/* Properties with a conventional meaning. The broker interprets only HEADER_MESSAGE_ID. */
#define HEADER_CONTENT_TYPE   "content-type"
#define HEADER_CORRELATION_ID "correlation-id"
#define HEADER_MESSAGE_ID     "message-id"
#define HEADER_REPLY_TO       "reply-to"

/* Headers with this prefix are reserved. Each needs a row in proto/reserved_headers.c. */
#define HEADER_RESERVED_PREFIX "flotilla-"
#define HEADER_EXCHANGE        "flotilla-exchange"    /* Absent for the default exchange. */
#define HEADER_ROUTING_KEY     "flotilla-routing-key" /* If absent, the queue's name applies. */
#define HEADER_CC              "flotilla-cc"          /* A further routing key. May be repeated. */
#define HEADER_KEY             "flotilla-key"         /* The record's key, in protocols that have none. */
#define HEADER_DUE             "flotilla-due"         /* Earliest delivery, in ms since the epoch. */
#define HEADER_PRIORITY        "flotilla-priority"    /* 0 to 255. Higher priorities are delivered first. */
#define HEADER_TTL             "flotilla-ttl"         /* Lifetime in ms, from the append or the due time. */
#define HEADER_DEDUP_ID        "flotilla-dedup-id"    /* See message_dedup_id. */
/* "INDEX/SIZE" and optional flags: the record's place in a batch that its protocol delivers as a unit. */
#define HEADER_BATCH   "flotilla-batch"
#define HEADER_CREATED "flotilla-created" /* The sender's time, in ms since the epoch. */
#define HEADER_USER    "flotilla-user"    /* The publisher's user. */

/* The original types of the headers that are not reserved, so reserved ones can be added and removed without
 * changing it. The AMQP frontend defines the format. */
#define HEADER_TYPES "flotilla-types"
/* The value may be in an encoding of AMQP 1.0, which this header then describes. */
#define HEADER_BODY_FORM "flotilla-amqp1"
/* The original timestamp of a message that its queue has appended again. It is the last header. A run reader
 * removes it and restores the timestamp. */
#define HEADER_RELOCATED "flotilla-relocated"
/* The routing keys that consumers must not see, each followed by a zero. They route the dead letter. Only a
 * queue's own log has the header, because a topic's is served as it is. A run reader removes it. */
#define HEADER_BCC "flotilla-bcc"
/* The delivery of this message ends the assignment of its sticky key. The value has no meaning. */
#define HEADER_ENDS_KEY "flotilla-ends-key"
/* The headers of dead letters are in death.h. */

#define VHOST_DEFAULT "/"
/* A reply address is this prefix and a token. Publishing to it through the default exchange reaches one
 * connection. The prefix is RabbitMQ's, so its clients can be both callers and responders. */
#define REPLY_ADDRESS_PREFIX "amq.rabbitmq.reply-to."

enum {
    /* Limit in bytes on names of queues, exchanges and virtual hosts, and on routing keys. */
    QUEUE_NAME_MAX = 255,
    MESSAGE_BODY_MAX = 16 * 1024 * 1024,
    MESSAGE_HEADER_BYTES_MAX = 256 * 1024, /* Limit on the key and all headers of a published message. */
    MESSAGE_ERROR_MAX = 1024,              /* A consumer's error text is truncated to this many bytes. */
    MESSAGE_PRIORITY_LEVELS = 256,
    MESSAGE_NO_PRIORITY = -1,
    MESSAGE_NO_TTL = -1,
};

/* Identifies one delivery of a message within its queue. */
struct message_ref {
    uint32_t partition;
    uint32_t delivery; /* 1 for the first delivery. */
    int64_t offset;
};

/* The messages that are sent to an attached queue, and not to its topic, are stored in the queue's inbox
 * (decision 31). Clients see them in partition 0, from this offset on. */
#define INBOX_FIRST_OFFSET INT64_C(1000000000000000)

/* The result of a delivery. The values are part of the wire formats. */
enum message_outcome {
    OUTCOME_DONE = 1,
    /* Counts as a failure. The message is delivered again, or dead-lettered at the limit. */
    OUTCOME_RETRY = 2,
    OUTCOME_RELEASE = 3, /* Makes the message available again without counting a failure. */
    OUTCOME_DEAD = 4,    /* Dead-letters the message. */
    OUTCOME_EXTEND = 5,  /* Keeps the lease and moves its deadline. */
    OUTCOME_UNSENT = 6,  /* Like RELEASE, but no application has seen this delivery, so it is not counted. */
};

/* The state of an unsettled message. The values are part of the wire formats. */
enum message_state { MESSAGE_READY = 1, MESSAGE_LEASED = 2, MESSAGE_DELAYED = 3, MESSAGE_MOVING = 4 };

/* The fields of a record that the queue engine schedules by. */
struct message_facts {
    int64_t timestamp_ms;
    int64_t due_ms;    /* 0 if the message is not delayed. */
    int64_t ttl_ms;    /* MESSAGE_NO_TTL if there is none. */
    uint64_t key_hash; /* The same on every node and in every version. 0 if the key is null or empty. */
    uint32_t body_size;
    uint16_t batch_position; /* One more than the index of HEADER_BATCH, or 0. */
    int16_t priority;        /* Clamped to MESSAGE_PRIORITY_LEVELS - 1, or MESSAGE_NO_PRIORITY. */
    bool has_id;             /* True if HEADER_MESSAGE_ID is present and not empty. */
    bool ends_key;           /* True if HEADER_ENDS_KEY is present. */
};
void message_facts_of(const struct record *record, struct message_facts *facts);

/* Returns the first header with this name, or NULL. */
const struct record_header *message_header(const struct record *record, const char *name);
/* Returns the header by which duplicates are detected: HEADER_DEDUP_ID if it is present, and otherwise
 * HEADER_MESSAGE_ID. Returns NULL if that header is missing or empty. */
const struct record_header *message_dedup_id(const struct record *record);
/* Stores the value of a header that holds a non-negative decimal number. Returns false otherwise, and for
 * NULL. */
bool message_header_number(const struct record_header *header, int64_t *value);
bool message_header_has_name(const struct record_header *header, const char *name);
bool message_header_is_reserved(const struct record_header *header);

/* A *reproducible id* is a UUID in HEADER_MESSAGE_ID that consists of 60 bits of a random nonce and a hash of
 * HEADER_DEDUP_ID. A log remembers the nonce for its window, so the sender of a duplicate can compute the id
 * of the original. */
enum { MESSAGE_ID_TEXT_SIZE = 37 };
uint64_t message_dedup_hash(const struct record *record); /* Returns 0 without HEADER_DEDUP_ID. */
void message_id_format(uint64_t nonce, uint64_t dedup_hash, char id[MESSAGE_ID_TEXT_SIZE]);
uint64_t message_id_nonce(const struct record *record); /* Returns 0 unless its id is reproducible. */

/* A run is a sequence of consecutive, uncompressed records of one batch, encoded as in that batch. Nodes pass
 * messages to each other as runs, because a run is a byte range that needs no re-encoding. */
struct record_run {
    int64_t first_offset;
    uint32_t count;
    int64_t base_timestamp_ms; /* The batch's base timestamp, or its log append time. */
    bool is_log_append_time;   /* If true, the records' timestamp deltas are ignored. */
    uint8_t time_fraction;     /* See batch_time_fraction. */
};

/* Returns the run of all records of a batch. */
struct record_run record_run_of_batch(const struct batch_header *header);
/* Appends a batch to `out` that has the records as a run reader returns them, and no producer or leader
 * epoch. It covers exactly the run's offsets. Its size can differ from the run's, because the records are
 * encoded anew. */
void record_run_to_batch(const struct record_run *run, const void *bytes, size_t size, struct bytes *out);

/* Iterates over a run. The bytes need not be trusted. Start with a zeroed struct, which can be reused for any
 * number of runs. */
struct run_reader {
    struct record_header bcc; /* The last record's HEADER_BCC, or zeros. */
    struct record_run run;    /* The remaining fields are private. */
    struct reader at;
    uint32_t index;
    struct record_header *headers;
    size_t header_capacity;
};
void run_reader_start(struct run_reader *r, const struct record_run *run, const void *bytes, size_t size);
/* Returns 1 for a record, 0 at the end, or ERR_CORRUPT. The record points into the run's bytes, and its
 * header array is valid until the next call. */
int run_reader_next(struct run_reader *r, struct record *record);
/* Works like run_reader_next, but derives only the facts. It allocates nothing, so it needs no close. */
int run_reader_next_facts(struct run_reader *r, struct message_facts *facts);
/* Passes over `count` records and checks only their lengths. Returns 0 or ERR_CORRUPT. */
int run_reader_skip(struct run_reader *r, uint32_t count);
/* Returns the first byte of the next record. */
static inline const unsigned char *run_reader_position(const struct run_reader *r)
{
    return r->at.at;
}
void run_reader_close(struct run_reader *r);

#endif
