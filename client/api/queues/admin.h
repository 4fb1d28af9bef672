/* Helpers of the calls for queues. Private to client/api. */
#ifndef CLIENT_API_QUEUES_ADMIN_H
#define CLIENT_API_QUEUES_ADMIN_H

#include "client/api/client.h"
#include "client/include/flotilla_queues.h"

/* Returns 0, or ERR_INVALID_ARGUMENT unless the name has 1 to QUEUE_NAME_MAX bytes. */
int queue_admin_check_name(const char *kind, const char *name, char *error, size_t error_size);

#endif
