/* The messages that the replicas of a Raft group exchange, and their protobuf encoding
 * (proto/schema/peer.proto). `struct message` is independent of libraft; libraft_send.c and libraft_receive.c
 * convert it.
 *
 * Ownership: a received message owns its entries or its snapshot until message_clear. An outgoing message
 * borrows them and is not cleared. Record batches travel by reference: an outgoing frame consists of the
 * entries' own slices, and received entries are slices of the read buffer, unless they are small (compact.h).
 *
 * A peer controls every field. A message is valid only after message_decode and message_check. */
#ifndef CONSENSUS_WIRE_MESSAGE_H
#define CONSENSUS_WIRE_MESSAGE_H

#include "node/base/list.h"
#include "node/storage/log/log.h"
#include "proto/schema/peer.pb-c.h"

/* Limits of the numbers in a message. A term becomes the int32 leader epoch of record batches. Indexes and
 * offsets leave enough headroom that adding a count cannot overflow. */
#define MESSAGE_TERM_MAX   ((uint64_t)INT32_MAX)
#define MESSAGE_INDEX_MAX  (UINT64_C(1) << 62)
#define MESSAGE_OFFSET_MAX (INT64_C(1) << 62)
/* The maximum increase of a replica's term from one message. A forged message therefore cannot use up the
 * range of terms. */
enum { MESSAGE_TERM_JUMP_MAX = 1 << 16 };
/* Returns true if a peer's term exceeds the known one by more than that. The terms at which logs continue
 * after a migration or a loss are exempt, because steps would take hours. They leave half of the range. */
bool message_term_jumps(uint64_t known, uint64_t term);

/* The values are part of the wire format. */
enum message_type {
    MESSAGE_APPEND_ENTRIES = 1,
    MESSAGE_APPEND_ENTRIES_RESULT = 2,
    MESSAGE_REQUEST_VOTE = 3,
    MESSAGE_REQUEST_VOTE_RESULT = 4,
    MESSAGE_INSTALL_SNAPSHOT = 5,
    MESSAGE_TIMEOUT_NOW = 6,
    /* The remaining types never reach libraft and never change a replica's term. */
    MESSAGE_READ_INDEX = 7, /* See leader_read_index.h. */
    MESSAGE_READ_INDEX_RESULT = 8,
    MESSAGE_SURVEY = 9, /* See recovery_survey.h. */
    MESSAGE_SURVEY_RESULT = 10,
    MESSAGE_SUBSCRIBE_COMMITS = 11, /* See follower_reads.h. */
};

struct append_entries {
    uint64_t prev_log_index;
    uint64_t prev_log_term;
    uint64_t leader_commit; /* At most prev_log_index + n_entries. */
    /* In a received message, these come from heap_batch_create. NULL if there are none. */
    struct log_entry *entries;
    unsigned n_entries;
};

struct append_entries_result {
    uint64_t rejected; /* The prev_log_index that did not match; 0 means success. */
    uint64_t last_log_index;
};

struct request_vote {
    uint32_t candidate_id;
    uint64_t last_log_index;
    uint64_t last_log_term;
    bool disrupt_leader; /* True if the recipient may vote even though it knows a leader. */
    bool pre_vote;
};

/* The values are part of the wire format. */
enum vote_phase { VOTE_PHASE_UNKNOWN = 0, VOTE_PHASE_PRE_VOTE = 1, VOTE_PHASE_ELECTION = 2 };

struct request_vote_result {
    bool vote_granted;
    enum vote_phase phase; /* The phase of the request. */
};

struct install_snapshot {
    uint64_t last_index;
    uint64_t last_term;
    uint64_t configuration_index;
    struct slice configuration; /* Encoded as in libraft/configuration.h. */
    struct slice data;          /* A packed SnapshotRecord. */
    uint32_t fetch_size;        /* If not 0, `data` is empty (recovery_large_snapshot.h). */
};

struct timeout_now {
    uint64_t last_log_index;
    uint64_t last_log_term;
};

/* A replica's response to a survey. */
struct replica_report {
    uint64_t last_index;
    uint64_t last_term;
    bool holds_data;
    bool end_is_unknown;    /* The replica has lost entries, and does not know how many. */
    uint64_t highest_index; /* See repair_highest_index. */
};

struct message {
    struct list node; /* Link in the inbox's queues. */
    enum message_type type;
    /* Node id of the sender of a received message, or of the recipient of an outgoing one. */
    uint32_t peer;
    uint64_t raft_group_id;
    uint64_t term;
    union {
        struct append_entries append_entries;
        struct append_entries_result append_entries_result;
        struct request_vote request_vote;
        struct request_vote_result request_vote_result;
        struct install_snapshot install_snapshot;
        struct timeout_now timeout_now;
        uint64_t read_round;          /* For MESSAGE_READ_INDEX and its result. */
        struct replica_report report; /* For MESSAGE_SURVEY_RESULT. */
    };

    /* Our extensions to Raft's messages. They are zero in all other types. */
    uint64_t commit;      /* AppendEntries: the uncapped commit index of a ready leader, otherwise 0 */
    uint64_t prev_digest; /* AppendEntries: contradiction_digest of the previous entry, or 0 */
    /* AppendEntries and its result: the RPC session id of a wiped follower (recovery_uninitialized.h). */
    uint64_t incarnation;
    bool founding;       /* AppendEntries, InstallSnapshot: the recipient is a bootstrap member */
    bool forced;         /* RequestVote: part of a forced recovery (recovery_survey.h) */
    bool has_more_peers; /* RequestVote: the candidate knows a member besides itself and the recipient */
    bool must_skip;      /* The results of RequestVote and of a survey: the sender's flag (journal.h) */
};

/* Releases the entries or the snapshot of a received message. The numeric fields remain valid. */
void message_clear(struct message *message);
/* Returns a copy of the message, and moves ownership of the entries or the snapshot to it. */
struct message message_move(struct message *message);
/* Removes the first `n` entries of a received AppendEntries. The caller adjusts the previous index and term.
 */
void message_drop_entries(struct message *message, unsigned n);

/* ---- encoding ---- */

struct message_encoder {
    Flotilla__RaftMessage header; /* Ready to be packed. It points into the encoder and the message. */
    struct slice *payload;        /* The caller takes ownership of these references. */
    unsigned n_payload;
    Flotilla__RaftEntryMeta *metas; /* This field and the following ones are private. */
    Flotilla__RaftEntryMeta **pointers;
    struct log_entry *scratch;
    unsigned capacity;
};

void message_encoder_init(struct message_encoder *e);
void message_encoder_close(struct message_encoder *e);
/* Returns reusable space for the `n` entries of the next message to be encoded. */
struct log_entry *message_encoder_scratch(struct message_encoder *e, unsigned n);
/* Fills in `header` and `payload`, which are valid until the encoder is used again. Data entries are
 * referenced and must have an owner; all other bytes may be borrowed. */
void message_encode(struct message_encoder *e, const struct message *message);

/* ---- decoding ---- */

/* Fills `message` from a received header and payload, with `from` as its sender. Checks the structure, CRC
 * and epoch of each record batch, and that their offsets are contiguous. Returns 0, or ERR_CORRUPT or
 * ERR_PROTOCOL with a static reason; the message then owns nothing. */
int message_decode(const Flotilla__RaftMessage *header, const struct slice *payload, uint32_t from,
                   uint32_t max_batch_bytes, struct message *message, const char **reason);
/* The part of message_decode that adds the `n` entries to `a`, whose other fields must be set. */
int message_decode_entries(Flotilla__RaftEntryMeta *const *metas, size_t n, const struct slice *payload,
                           uint32_t max_batch_bytes, struct append_entries *a, const char **reason);

/* Checks the terms, indexes and ids of a decoded message against their limits and against each
 * other. Returns NULL, or a static reason for rejecting the message. */
const char *message_check(const struct message *message);

#endif
