/* Back-pressure for frames that need more memory than their connection's fair share.
 *
 * The buffer of such a frame grows only while the node has memory for it. Otherwise the connection stops
 * reading and joins its user's FIFO queue. Waiting alone could deadlock, because every connection might hold
 * a part of a frame, and a legal frame may be larger than the limit. One connection of a user at a time
 * therefore has an overdraft: it may receive one frame regardless of the limits, and keeps the overdraft
 * until that request has released its memory.
 *
 * Internal to connection.c and server.c. */
#ifndef FRONTEND_COMMON_LARGE_FRAMES_H
#define FRONTEND_COMMON_LARGE_FRAMES_H

#include "node/env/env.h"

enum {
    /* While others wait, a connection loses the overdraft after this long. It is closed if its frame is still
     * incomplete. */
    OVERDRAFT_TIMEOUT_MS = 10000,
    OVERDRAFTS = 2, /* A user's slow frames therefore do not delay those of another. */
};

struct connection;

struct overdraft {
    struct connection *connection; /* NULL if it is free. */
    uint64_t granted_ms;
    bool is_receiving; /* True until the connection's frame is complete. */
};

/* The paused connections are the waiters of the server's input_pool, linked by `input_node`. */
struct large_frames {
    struct env_timer poll;
    struct overdraft overdrafts[OVERDRAFTS];
};

/* Returns true if the connection's input buffer may grow to `capacity` bytes now. */
bool large_frames_admit(const struct connection *c, size_t capacity);
/* Queues a paused connection. Its buffer is enlarged before it resumes. */
void large_frames_wait(struct connection *c);
/* Returns the memory of the pending requests for which the connection's user has an overdraft. */
size_t large_frames_overdrawn_bytes(const struct connection *c);
/* Records that the connection has parsed a frame. */
void large_frames_note_frame(const struct connection *c);
/* Releases the overdraft if the connection has it. */
void large_frames_note_closed(const struct connection *c);

#endif
