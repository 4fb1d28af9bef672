/* The messages of quiescence (quiescence.h). Those that go to one peer in one loop iteration share
 * a PEER_QUIESCENCE frame.
 *
 *   u8 type, then varints:
 *   node heartbeat (0)        the sender's RPC session, its wake-ups to the recipient, time, echo, slowdown
 *   request (1), accept (2)   Raft group id, term, the leader's last index, round
 *   wake-up (3)               Raft group id
 *   suspicion (4)             node id */
#ifndef CONSENSUS_WIRE_QUIESCENCE_MESSAGE_H
#define CONSENSUS_WIRE_QUIESCENCE_MESSAGE_H

#include "proto/bytes.h"

/* The values are part of the wire format. */
enum quiescence_message_type {
    QUIESCENCE_NODE_HEARTBEAT = 0,
    QUIESCENCE_REQUEST = 1,
    QUIESCENCE_ACCEPT = 2,
    QUIESCENCE_WAKE_UP = 3,
    QUIESCENCE_SUSPICION = 4,
};

/* Fields that the type does not have are zero. */
struct quiescence_message {
    enum quiescence_message_type type;
    uint64_t session;
    uint64_t wake_ups;
    uint64_t sent_ms; /* The sender's env_now_ms. */
    /* The recipient's last `sent_ms`, plus the time since the sender has received it; 0 if there is none. */
    uint64_t echo_ms;
    uint64_t slowdown; /* As in raft_clock.h, or 0 if the sender does not need the recipient. */
    uint32_t node_id;  /* The node that the sender suspects. */
    uint64_t raft_group_id;
    uint64_t term;
    uint64_t index;
    uint64_t round;
};

enum { QUIESCENCE_MESSAGE_MAX_SIZE = 1 + 5 * VARINT_MAX_SIZE };

/* Writes the message to `out`. Returns its size, which is at most QUIESCENCE_MESSAGE_MAX_SIZE. */
size_t quiescence_message_encode(const struct quiescence_message *message, unsigned char *out);
/* Reads the next message. Returns 0 or ERR_PROTOCOL. The numbers may have any value. */
int quiescence_message_decode(struct reader *r, struct quiescence_message *message);

#endif
