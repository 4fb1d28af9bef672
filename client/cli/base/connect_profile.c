#include "client/cli/base/connect_profile.h"

#include <stdlib.h>

int cli_connect_profile(struct flotilla_client **client, const char *bootstrap,
                        const struct client_profile *profile, struct flotilla_options *options, char *error,
                        size_t error_size)
{
    struct flotilla_options *own = NULL;
    if (options == NULL && (options = own = flotilla_options_create()) == NULL) {
        abort();
    }
    *client = NULL;
    int status = profile != NULL ? client_profile_to_options(profile, options, error, error_size) : 0;
    if (status == 0) {
        status = flotilla_client_create(client, bootstrap, options, error, error_size);
    }
    flotilla_options_destroy(own);
    return status;
}
