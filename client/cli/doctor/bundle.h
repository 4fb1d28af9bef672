/* Collects the archive of `flotilla doctor --bundle`. It must work while the cluster is broken, so the
 * command makes only API calls that need no majority, and writes the archive itself. */
#ifndef CLI_DOCTOR_BUNDLE_H
#define CLI_DOCTOR_BUNDLE_H

#include "client/cli/util/connect.h"

/* Opens and ends the session, and writes the archive. If `path` is NULL, the name contains the time. Returns
 * the exit status, which is CLI_FAILED if the archive lacks a part. */
int doctor_bundle(const struct cli_command *self, struct cli_session *s, const char *path);

#endif
