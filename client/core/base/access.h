/* Rejected connections and denied requests. */
#ifndef CLIENT_CORE_BASE_ACCESS_H
#define CLIENT_CORE_BASE_ACCESS_H

#include "client/core/base/metadata.h"

/* Returns true for the errors of the authorizer, such as ERR_TOPIC_DENIED. */
bool core_error_is_denial(int error);
/* Returns true for the errors with which TLS, the choice of a version or a login fails. */
bool core_error_is_rejection(int error);
/* Returns true for both kinds. They are reported immediately, but an administrator can remove their cause, so
 * they never end a producer or consumer. */
bool core_error_is_access(int error);
/* Checks whether an operation that cannot be sent should fail instead of waiting. `topic` and `target` are
 * the topic and node that it needs; each may be NULL. Returns 0, or an access error and its `message`, which
 * is valid until the core's next input. */
int core_access_error(const struct core *core, const struct core_topic *topic,
                      const struct core_endpoint *target, const char **message);
/* Records the result of a failed attempt or connection. Returns the delay before the next attempt. */
uint64_t core_access_on_failure(struct core_endpoint *e, int status);

#endif
