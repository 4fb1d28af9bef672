/* Creates every client of the tool. */
#ifndef CLI_BASE_CONNECT_PROFILE_H
#define CLI_BASE_CONNECT_PROFILE_H

#include "client/context/profile.h"

/* Works like flotilla_client_create, but first adds the TLS and login options of `profile` to `options`. Both
 * may be NULL. It does not use `profile->bootstrap` or the environment. */
int cli_connect_profile(struct flotilla_client **client, const char *bootstrap,
                        const struct client_profile *profile, struct flotilla_options *options, char *error,
                        size_t error_size);

#endif
