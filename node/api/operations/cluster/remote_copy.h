/* The member `remote_copy`, which the status of the backup and that of a restore share. */
#ifndef API_OPERATIONS_CLUSTER_REMOTE_COPY_H
#define API_OPERATIONS_CLUSTER_REMOTE_COPY_H

#include "node/api/operations.h"

extern const struct field remote_copy_fields[];
#define REMOTE_COPY_FIELD                                                                                    \
    OBJECT("remote_copy", OPTIONAL, remote_copy_fields,                                                      \
           "Present while remote records are still in another archive, or may need a former key.")

/* Adds the member to `result`, unless there is nothing to copy. */
void remote_copy_describe(const struct api_call *call, json_t *result);

#endif
