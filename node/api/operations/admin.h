/* Helpers for the operations that make the service's administrative calls. */
#ifndef API_OPERATIONS_ADMIN_H
#define API_OPERATIONS_ADMIN_H

#include "node/api/operations.h"
#include "node/service/admin/admin.h"

/* Returns a request whose `data` is the call, and which lives as long as the call. */
struct admin_req *api_admin_req(struct api_call *call);
/* Implements admin_cb for an operation without a result. */
void api_finish_admin(struct admin_req *req, int status);
/* Converts the optional argument "settings". The result lives as long as the call. */
const struct topic_config_entry *api_settings(struct api_call *call, size_t *count);
/* Responds with the page, or fails the call if `status` is an error. `detail` may be NULL. */
void api_finish_page(struct api_call *call, struct api_page *page, int status, const char *detail);

#endif
