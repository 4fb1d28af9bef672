/* A protocol-independent TCP connection from a test to a node, and helpers that run the event loop. */
#ifndef UNIT_SUPPORT_WIRE_H
#define UNIT_SUPPORT_WIRE_H

#include "node/env/env.h"
#include "node/env/tls/tls.h"

struct wire {
    struct env *env;
    struct env_stream *stream;
    const struct env_stream_callbacks *callbacks;
    void *data;
    struct tls_context *tls;
    bool connected, ended, closed;
    int status; /* Result of the connect, or the error that ended the stream. */
};

/* Runs the event loop until `done(data)` returns true. Fails the test after `timeout_ms`. */
void run_until(struct env *env, bool (*done)(void *data), void *data, uint64_t timeout_ms);
/* Runs the event loop for `ms`. Meant for a simulated clock, on which it takes no real time. */
void run_loop_for(struct env *env, uint64_t ms);
/* Calls run_until with a timeout that is long enough for a busy machine. */
void wire_wait(struct wire *w, bool (*done)(void *data), void *data);

/* Connects to `port` on the loopback address and starts reading. The callbacks receive `data`. */
void wire_open(struct wire *w, struct env *env, uint16_t port, const struct env_stream_callbacks *callbacks,
               void *data);
/* Like wire_open, with TLS unless `tls` is NULL. */
void wire_open_tls(struct wire *w, struct env *env, uint16_t port, struct tls_context *tls,
                   const struct env_stream_callbacks *callbacks, void *data);
/* Like wire_open_tls, to another simulated host. */
void wire_open_at(struct wire *w, struct env *env, const char *host, uint16_t port, struct tls_context *tls,
                  const struct env_stream_callbacks *callbacks, void *data);
void wire_close(struct wire *w);
/* Sends `slice` and takes ownership of its reference. Write errors are ignored. */
void wire_send(struct wire *w, struct slice slice);
/* Records the end of the stream. The read callback must call this on EOF or an error. */
void wire_ended(struct wire *w, int status);
/* Waits until the node has closed the connection. */
void wire_wait_end(struct wire *w);

#endif
