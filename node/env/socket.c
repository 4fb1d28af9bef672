/* Dispatches the functions of socket.h. */
#include "node/env/socket.h"
#include "node/env/env_ops.h"

int env_stream_detach(struct env_stream *stream, struct env_socket *socket)
{
    return stream->ops->detach(stream, socket);
}

int env_socket_attach(struct env *env, struct env_socket socket, struct env_stream **stream)
{
    return env->ops->attach(env, socket, stream);
}

void env_listener_pause(struct env_listener *listener, bool is_paused)
{
    if (listener->ops->pause != NULL)
        listener->ops->pause(listener, is_paused);
}

void env_listener_await_input(struct env_listener *listener)
{
    if (listener->ops->await_input != NULL)
        listener->ops->await_input(listener);
}
