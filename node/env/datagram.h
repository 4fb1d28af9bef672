/* Sends datagrams to a Unix socket of this machine, such as that of the syslog daemon. */
#ifndef ENV_DATAGRAM_H
#define ENV_DATAGRAM_H

#include "node/env/env.h"

/* Sends the messages in order, and stores the number that the socket has accepted. It waits for a slow
 * receiver for about 50 ms in all, and then returns ERR_TIMED_OUT. Returns 0 if all were sent, and
 * ERR_UNSUPPORTED in the simulator. [worker] */
int env_send_datagrams(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                       size_t *sent);

#endif
