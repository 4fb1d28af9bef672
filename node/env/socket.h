/* Moves accepted connections between the event loops of a process. */
#ifndef ENV_SOCKET_H
#define ENV_SOCKET_H

#include "node/env/env.h"

/* A connection that belongs to no loop. Any thread may hold it. */
struct env_socket {
    int fd;                       /* In production. Its holder may take it instead of attaching the socket. */
    struct env_stream *simulated; /* In the simulator. */
};

/* Consumes a stream that a listener has just accepted, and that nothing has used. Returns 0 and its socket,
 * or an error after it has closed the connection. */
int env_stream_detach(struct env_stream *stream, struct env_socket *socket);
/* Consumes the socket. Returns 0 and a stream on `env`, or an error after it has closed the connection. */
int env_socket_attach(struct env *env, struct env_socket socket, struct env_stream **stream);

/* Stops or resumes accepting. New connections wait in the kernel's backlog meanwhile. These two functions
 * have no effect in the simulator. */
void env_listener_pause(struct env_listener *listener, bool is_paused);
/* Makes the kernel hold a new connection until its first bytes arrive, or for about a second. */
void env_listener_await_input(struct env_listener *listener);

#endif
