/* The model broker simulates a cluster as clients see it. All nodes share one struct broker with perfectly
 * replicated logs, and tests can move leaders and inject errors. Each connection is a struct broker_session
 * that turns input bytes into output bytes. The model has no sockets or clock, so it serves both the
 * simulated network (helper_network.h) and real sockets (helper_server.h). */
#ifndef TESTS_CLIENT_HELPER_BROKER_H
#define TESTS_CLIENT_HELPER_BROKER_H

#include "proto/batch.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/schema/client.pb-c.h"
#include <stdbool.h>
#include <stdint.h>

enum {
    BROKER_NODES = 3,
    BROKER_MAX_PARTITIONS = 8,
    BROKER_BASE_PORT = 9000,
    BROKER_SUBSCRIPTIONS = 64,
    BROKER_RECORD_ERRORS = 3, /* A response names at most this many offending records. */
    BROKER_MEMBERS = 8
};

struct broker_batch {
    struct bytes bytes;
    int64_t base_offset;
    int32_t count;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t sequence;
};

struct broker_partition {
    struct broker_batch *batches;
    size_t batch_count;
    int64_t start_offset;
    int64_t next_offset;
    int64_t skip[2]; /* As in SubscribeResponse. */
    uint32_t leader; /* The leader's node id, or 0 if there is no leader. */
    int32_t epoch;
    int64_t committed[4]; /* Committed offsets of the groups "g0" to "g3", or -1. */
    int64_t pending;      /* The offset that an open transaction has committed, or -1. */
};

struct broker;
struct broker_session; /* Represents one client connection. */

/* The coordinator's view of a group member. The coordinator is the leader of `offsets`. Tests change the
 * assignment with broker_member_push. */
struct broker_member {
    char id[64];
    char instance_id[64];
    struct broker_session *session; /* The session on which the member joined, or NULL. */
    bool is_known;
    int64_t epoch;
    int64_t reported_epoch;  /* The epoch in the member's last heartbeat. */
    int64_t joined_epoch;    /* The epoch at which it last joined as a new member. */
    int64_t requested_epoch; /* The epoch in its last join. */
    uint32_t assigned;       /* Bit mask of the assigned partitions. */
    uint32_t owned;          /* Bit mask of the partitions that the member last reported as owned. */
    /* Bit mask of revoked partitions that the member has not confirmed releasing. It may still own them even
     * if they are not in `owned`. */
    uint32_t revoking;
    unsigned joins;
    unsigned heartbeats;
    unsigned leaves;
    char pattern[64];
    size_t topics;
};

/* Runs before each produce request. Returns 0 to accept it, a negative error to respond with, or one of the
 * BROKER_* faults below. */
typedef int broker_produce_cb(struct broker *broker, uint32_t partition, const struct batch_header *header);

/* Deviations from a correct SCRAM server. */
enum broker_forgery {
    FORGE_NOTHING,
    FORGE_SIGNATURE,    /* Accepts any proof, and sends a wrong signature. */
    FORGE_NO_SIGNATURE, /* Accepts any proof, and sends no signature. */
    FORGE_EARLY_SUCCESS /* Reports success in place of the challenge. */
};

/* The model's access control. It has one user, "alice", and is off while `secret` is NULL. */
struct broker_access {
    const char *secret;                /* The password or token that the nodes accept. */
    bool is_optional;                  /* Anonymous connections are accepted too. */
    bool is_off[BROKER_NODES + 1];     /* By node id: access control is off on this node. */
    int login_error[BROKER_NODES + 1]; /* By node id: the error for every login. */
    bool delays_logins;                /* No login gets a response. */
    enum broker_forgery forgery;
    bool requires_tls; /* Responds to HELLO with a TLS alert. */
    uint64_t lifetime_ms;
    uint64_t denied_types; /* Bit mask of the frame types that fail with `denial`. */
    int denial;
    unsigned login_requests; /* Number of AUTHENTICATE frames. */
    unsigned logins;         /* Number of successful logins. */
    unsigned denials;
};

struct broker {
    struct broker_access access;
    char topic[32];
    uint8_t topic_id[16];
    uint8_t offsets_id[16];
    bool topic_exists;
    uint32_t partition_count;
    bool is_cut_off;
    bool omits_join_responses; /* The push that follows the response is still sent. */
    struct broker_partition partitions[BROKER_MAX_PARTITIONS];
    struct broker_partition offsets; /* The only partition of __consumer_offsets. */
    uint16_t ports[BROKER_NODES];
    uint64_t founding_ids[BROKER_NODES];
    uint32_t
        id_offset; /* Is added to the node ids in handshakes and node lists, but not to those of leaders. */
    /* Further nodes in the metadata, at the port of node 0: the cores 1 to 63 of hosts 1, 2 and so on. */
    uint32_t further_cores;
    int64_t next_producer_id;
    bool gives_hints;
    int read_error; /* Ends each subscription after its response, unless it is 0. */
    /* If true, the broker accepts any first sequence number, and starts subscriptions one offset too
     * early. */
    bool is_lenient;
    /* A request type that the broker rejects as unsupported, as an older node would. 0 means none. */
    uint16_t unknown_type;
    bool is_newer;                 /* Adds fields to each message that this client does not know. */
    broker_produce_cb *on_produce; /* NULL accepts all batches. */
    /* Returns true if the record with this number violates the topic's contract. NULL accepts all. */
    bool (*violates)(int number);
    uint32_t record_error_shift; /* Is added to the indexes of the offending records. */
    /* Receives the requests for queues and transactions, which the model does not implement. `data`
     * follows the head. */
    void (*on_queue_frame)(struct broker_session *s, const struct frame_head *head, const uint8_t *data);
    /* If not NULL, handles CALL in the same way. */
    void (*on_call)(struct broker_session *s, const struct frame_head *head, const uint8_t *data);
    void *data;
    unsigned produce_requests;
    unsigned metadata_requests;
    unsigned metadata_unchanged; /* Number of metadata responses with `unchanged` set. */
    unsigned subscribe_requests;
    unsigned list_offset_requests;
    unsigned pings;
    /* Number of status requests. The first gets the response of a node that has just started. */
    unsigned status_requests;
    unsigned fetch_offsets_requests;
    struct broker_member members[BROKER_MEMBERS];
    unsigned member_count;
    int next_join_error; /* An error to return for the next JOIN_GROUP request. */
    int next_heartbeat_error;
    unsigned commits_rejected;
    int commit_error;     /* If it is not 0, every commit of offsets fails with it. */
    char metadata[64];    /* The metadata string of the last commit. */
    size_t metadata_size; /* Total length of the metadata of all commits. */
    uint64_t pushed_bytes;
    uint64_t credit_bytes; /* Total credit that clients have granted. */
};
enum {
    BROKER_LOSE_REQUEST = 1,  /* Closes the connection before the append. */
    BROKER_LOSE_RESPONSE = 2, /* Closes the connection after the append. */
    BROKER_IGNORE_REQUEST =
        3, /* Neither appends nor responds, like a leader that is cut off from its quorum. */
};

void broker_init(struct broker *b, uint32_t partitions);
void broker_close(struct broker *b);
/* Deletes the topic and creates it again with a new id. The caller must cut the connections to end
 * subscriptions to the old topic. */
void broker_recreate_topic(struct broker *b);
/* Sets the `on_produce` callback and the `data` field that it can read. */
void broker_on_produce(struct broker *b, broker_produce_cb *on_produce, void *data);
void broker_move_leader(struct broker *b, uint32_t partition, uint32_t node);
/* Appends a batch of `count` records whose values are the decimal numbers from `first` upwards. */
void broker_append(struct broker *b, uint32_t partition, int first, int count, size_t value_size);

/* Appends `count` offsets that readers do not receive, such as markers. */
void broker_append_hole(struct broker *b, uint32_t partition, int count);
/* Removes the records of the last batch from index `kept` on, as compaction does. */
void broker_thin_last_batch(struct broker *b, uint32_t partition, int kept);

struct broker_subscription {
    bool active;
    uint64_t id;
    uint32_t partition;
    int64_t offset;
    int64_t credit;
    int64_t sent_high_watermark;
};

struct broker_session {
    struct broker *broker;
    uint32_t node; /* The id of the connected node. */
    struct bytes input;
    struct bytes output;
    bool cut; /* The connection must be closed without further output. */
    bool is_logged_in;
    char mechanism[16];
    char transcript[512]; /* The first two SCRAM messages. */
    struct broker_subscription subscriptions[BROKER_SUBSCRIPTIONS];
};

void broker_session_init(struct broker_session *s, struct broker *b, uint32_t node);
void broker_session_close(struct broker_session *s);
void broker_session_input(struct broker_session *s, const void *data, size_t size);
/* Pushes all batches for which the session's subscriptions have credit. */
void broker_session_push(struct broker_session *s);
/* Returns the bit mask of partitions that the member may own, which no other member may be given. */
uint32_t broker_member_holds(const struct broker_member *member);

/* Pushes an assignment to a member in a new epoch. */
void broker_member_push(struct broker *b, struct broker_member *member, uint32_t assigned);
/* Pushes an error to a member. Any error except ERR_NOT_LEADER ends the membership. */
void broker_member_fence(struct broker *b, struct broker_member *member, int error);
/* Returns NULL if there is no such member. */
struct broker_member *broker_member_find(struct broker *b, const char *id);
/* Handles a group membership request. Returns false for any other frame type. */
bool broker_group_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data);
/* Adds the access control fields to a response to HELLO. */
void broker_access_hello(const struct broker_session *s, Flotilla__HelloResponse *hello);
/* Handles a login, and a request that is denied or lacks a login. Returns false for any other frame. */
bool broker_access_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data);
bool broker_denies(const struct broker *b, uint16_t type);
/* Returns true if the session's node leads the partition. Otherwise sets the error in `status`. */
bool broker_check_leader(struct broker_session *s, const struct broker_partition *p,
                         Flotilla__Status *status);
/* Appends a frame to the session's output. Tests also use this to craft responses. */
void broker_session_send(struct broker_session *s, uint16_t type, uint16_t flags, uint64_t correlation,
                         const ProtobufCMessage *m, const void *payload, size_t payload_size);

#endif
