/* Checks which signed requests the nodes accept, while the administrator creates and deletes an access key.
 */
#ifndef SIM_SECURITY_SIGNATURES_H
#define SIM_SECURITY_SIGNATURES_H

#include "tests/sim/security/access_history.h"

/* Logs in on each running node, with the right and with a wrong secret. `owner` is the target that gets the
 * key. Call it between events. */
void signatures_check(const struct access_history *h, const struct target *owner);

#endif
