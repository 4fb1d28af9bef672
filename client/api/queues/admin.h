/* Helpers of the administration calls for queues, exchanges and virtual hosts. Private to client/api. */
#ifndef CLIENT_API_QUEUES_ADMIN_H
#define CLIENT_API_QUEUES_ADMIN_H

#include "client/api/admin/access.h"
#include "client/include/flotilla_queues.h"
#include "proto/schema/client_queues.pb-c.h"

/* The arguments that all requests of one public call share. */
struct queue_admin {
    struct flotilla_client *client;
    uint64_t deadline_ns;
    char *error;
    size_t error_size;
};

struct queue_admin queue_admin_start(struct flotilla_client *client, int timeout_ms, char *error,
                                     size_t error_size);
int queue_admin_remaining_ms(const struct queue_admin *call);
/* Returns 0, or ERR_INVALID_ARGUMENT unless the name has 1 to QUEUE_NAME_MAX bytes. */
int queue_admin_check_name(const char *kind, const char *name, char *error, size_t error_size);
/* Returns text for a field of a request, which is only read. NULL becomes "". */
char *wire_text(const char *text);

/* Runs a QUEUE_CHANGE, in the client's virtual host unless the request names one. `created` and `count` may
 * be NULL. A retry after a lost response succeeds if it fails with `gone`, which is 0 unless the change
 * deletes. */
int queue_admin_change(const struct queue_admin *call, Flotilla__Queues__ChangeRequest *m, int gone,
                       int *created, uint64_t *count);
/* Runs QUEUE_LIST until `list` is complete, in the arena of `result`. If the metadata changes meanwhile, it
 * resets that arena and starts again, so nothing else may be in the arena. */
int queue_admin_list(const struct queue_admin *call, Flotilla__Queues__ListRequest *m, void *result,
                     struct access_page *list);
/* Stores the queue or exchange with this name in `entry`, in the arena of `result`. */
int queue_admin_find(const struct queue_admin *call, Flotilla__Queues__ListKind kind, const char *name,
                     void *result, void *entry);
/* Lists the bindings from an exchange or to a queue, sorted. One name is NULL. It uses queue_admin_list. */
int queue_admin_list_bindings(const struct queue_admin *call, const char *exchange, const char *queue,
                              void *result, const struct flotilla_binding *const **bindings, size_t *count);
/* Returns `result` for status 0. Otherwise frees it and returns NULL. */
void *queue_admin_result(void *result, int status);

#endif
