/* Follows each message through all logs. The first eight bytes of a body are the message's id, so a message
 * keeps its identity when it is moved or appended again.
 *
 * - A topic stores only the messages that were published to it, and none that were moved.
 * - A message is stored only in queues to which it had a route, once in each, in its publisher's order. Only
 *   a client that has repeated a request may cause a second copy.
 * - A confirmed message is in every queue whose route its node had from before the publish to the
 *   confirmation.
 * - A queue or topic with a dedup-window stores no id twice within it.
 * - A reported offset holds the message or, for a duplicate, one with its id. A message with an expected
 *   offset is stored nowhere else, and not at all if it was reported as a conflict.
 * - A target stores no more copies of a message than have departed for it, and a source completes no more
 *   moves than the target has stored.
 * - A redriven message arrives in the version in which it departed, and an edit keeps the previous body. */
#ifndef SIM_QUEUES_MESSAGES_H
#define SIM_QUEUES_MESSAGES_H

#include "node/base/hash.h"
#include "node/service/queues/publish/publisher.h"
#include "tests/sim/queues/verifier.h"

enum { MESSAGE_BODY_SIZE_MAX = 6000, MESSAGE_HEADERS_MAX = 8 };
/* A store is the storage of a queue: its id, or this value for a topic. */
enum { SHARED_STORE = 0 };

/* One publisher of the workload. */
struct message_origin {
    uint32_t number; /* At least 1, and unique in the run. */
    uint32_t sent;
    const struct sim_node *node; /* The node that routes the messages; NULL if it is unknown. */
    /* A counter that rises whenever the publisher sends messages again; NULL if it never does. */
    const uint64_t *repetitions;
    struct tracked_transaction *transaction; /* NULL unless the source is one queue transaction. */
    struct bytes latest;                     /* Private: the last message that each log has stored. */
};

struct tracked_message {
    uint64_t id;
    struct message_origin *source; /* NULL for a record of another workload. */
    struct destination to;
    uint32_t sequence;
    uint64_t sent_ns;
    uint64_t repetitions;             /* The source's counter when the message was sent. */
    struct tracked_message *original; /* The first message with the same message-id header. */
    bool is_stored, is_rejected;      /* The latter is set only for an error that rules out the former. */
    bool has_timed_out; /* The publisher has given up, so the message may be stored after later ones. */
    bool has_bcc;       /* Every copy in a queue must keep HEADER_BCC, */
    bool may_lose_bcc;  /* unless a dead-letter-routing-key has replaced the keys of one. */
    bool is_delayed;
    bool has_expected_offset;
    int64_t expected_offset; /* -1 after a conflict. */
    struct bytes tallies;    /* Private. */
    UT_hash_handle hh;
};

/* Registers a message that the source is about to send. `original` may be NULL. */
struct tracked_message *messages_add(struct queue_verifier *v, struct message_origin *source,
                                     const struct destination *to, struct tracked_message *original);
/* Writes a body of `size` bytes, at least 8, that identifies the message. */
void message_write_body(const struct tracked_message *m, unsigned char *body, size_t size);
/* Returns the message with this body, and checks the body. Returns NULL if it is too short for an id. */
struct tracked_message *messages_identify(struct queue_verifier *v, const void *body, size_t size);
/* Returns a number that differs between a message and its edited forms. */
uint64_t message_version(const struct record *record);
/* Checks the result of a publish. */
void messages_confirmed(struct queue_verifier *v, struct tracked_message *m, int status, bool is_duplicate);
/* Checks the position in the result of a local publisher. */
void messages_located(struct queue_verifier *v, struct tracked_message *m,
                      const struct publish_result *result);
/* Records the position of a committed copy of any origin. */
void messages_stored_at(struct tracked_message *m, uint32_t partition, int64_t offset);

/* A committed record. */
struct arrival {
    uint64_t log_id;
    const struct definition *owner; /* The queue of a private log; otherwise NULL. */
    const struct record *record;
    bool is_move;
    int64_t time_ms;   /* See replay_time_ms. */
    int64_t latest_ms; /* The highest time that a leader of the log has read. */
};
void messages_arrived(struct queue_verifier *v, struct tracked_message *m, const struct arrival *arrival);

/* A message that leaves a queue. */
struct move_facts {
    const struct definition *source;
    uint64_t target_id; /* The target of a redrive; 0 for a dead letter. */
    uint64_t since_ns;  /* The departure was planned, and routed, after this time. */
    bool is_dropped;    /* By the settings. A leader without a routing lease leaves that to the mover. */
    uint64_t version;   /* Of the message that the target must get. */
};
void messages_departed(struct queue_verifier *v, struct tracked_message *m, const struct move_facts *move);
/* Checks a move that its source has settled, as stored or as dropped. */
void messages_move_ended(struct queue_verifier *v, struct tracked_message *m, const struct move_facts *move,
                         bool is_stored);
/* These two report the result of a redrive to the attached queue in which the message has died. */
void messages_reopened(struct queue_verifier *v, struct tracked_message *m, const struct definition *d,
                       uint64_t version);
void messages_redrive_rejected(struct queue_verifier *v, struct tracked_message *m,
                               const struct move_facts *move);

#endif
