/* Sends audit events to the local syslog daemon, one datagram each, in the format of RFC 3164 or RFC 5424.
 * syslog(3) is not used, because it waits without a limit, reports no errors and has process-wide state. */
#ifndef SECURITY_AUDIT_SYSLOG_H
#define SECURITY_AUDIT_SYSLOG_H

#include "node/security/audit_queue.h"

/* Stores the number of lines that the daemon's socket has accepted. Returns 0 if those are all, and otherwise
 * an error of env_send_datagrams. [worker] */
int audit_syslog_send(const struct security_config *config, struct env *env, const struct audit_batch *batch,
                      size_t *sent);

#endif
