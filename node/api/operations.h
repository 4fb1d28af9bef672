/* The table of all operations. The files in operations/ define its parts. */
#ifndef API_OPERATIONS_H
#define API_OPERATIONS_H

#include "node/api/call.h"

enum { IDEMPOTENCY_KEY_MAX = 255 };

extern const struct api_operation cluster_operations[], topic_operations[], record_operations[],
    queue_operations[], exchange_operations[], message_operations[], lease_operations[];
extern const struct api_operation trace_operations[], catalog_operations[];
extern const struct api_operation follow_operations[], subject_operations[];
extern const struct api_operation schema_operations[], definition_operations[];
extern const struct api_operation backup_operations[];
extern const struct api_operation monitor_operations[], limit_operations[], diagnostic_operations[];
extern const struct api_operation offset_operations[], group_operations[], transaction_operations[];
extern const struct api_operation request_operations[], route_operations[];
extern const struct api_operation consumer_operations[];
extern const struct api_operation restore_operations[];
extern const struct api_operation redrive_operations[], policy_operations[], preview_operations[];
extern const struct api_operation clone_operations[], loss_operations[];
extern const struct api_operation permission_operations[], role_operations[];
extern const struct api_operation user_operations[], acl_operations[], quota_operations[],
    maintenance_operations[], placement_operations[], map_operations[], balance_operations[];
extern const struct api_operation search_operations[], scan_operations[], flow_operations[],
    history_operations[];
/* The operations that nodes run on each other (gather.h). They have no path, and only operation_by_id finds
 * them. */
extern const struct api_operation leader_operations[], search_leader_operations[], figure_leader_operations[],
    group_leader_operations[];
extern const struct api_operation status_report_operations[], limit_node_operations[],
    diagnostic_core_operations[];
extern const struct api_operation consumer_node_operations[], reader_node_operations[],
    channel_node_operations[];

/* Enumerates the operations, from index 0 until the result is NULL. `section`, which may be NULL, receives
 * the title under which the description lists the operation. */
const struct api_operation *operation_at(size_t index, const char **section);
const struct api_operation *operation_by_id(const char *id); /* NULL if it is unknown. */
/* Returns the HTTP status with which the operation succeeds. */
unsigned operation_status(const struct api_operation *operation);
bool operation_has_in_path(const struct api_operation *operation, const char *parameter);
/* Returns true if `arguments`, which may be NULL, are valid for api_call_start. Otherwise writes the reason.
 */
bool operation_accepts(const struct api_operation *operation, json_t *arguments, struct error *reason);
/* Returns true if the operation's rows describe `result`, which may be NULL. Otherwise writes the reason. */
bool operation_describes(const struct api_operation *operation, json_t *result, struct error *reason);
bool operation_is_read(const struct api_operation *operation);
/* Returns true if a call may be repeated although it may have taken effect. */
bool operation_may_repeat(const struct api_operation *operation);
/* Returns the operation that clients may call under this id. Otherwise returns NULL and writes the reason. */
const struct api_operation *operation_for_client(const char *id, struct error *reason);

/* Returns a new OpenAPI 3.1 document for all operations. */
json_t *openapi_create(void);

#endif
