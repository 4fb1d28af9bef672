/* Lists routes (service/route_view.h) in the results of the operations on topics and users. */
#ifndef API_OPERATIONS_ROUTES_H
#define API_OPERATIONS_ROUTES_H

#include "node/api/gather.h"
#include "node/service/metadata_view.h"

extern const struct field route_list_fields[];

/* Returns a new object with `route_list_fields`, and no routes. */
json_t *routes_create_list(void);
/* Adds the routes that the deletion of the user would stop. */
void routes_add_of_account(const struct api_call *call, json_t *list, const char *user);
/* Adds the routes of the topic's records, and asks the coordinators for the groups. `done` may run before
 * this function returns, and must pass its rows to routes_add_groups. */
void routes_add_from_topic(struct api_call *call, json_t *list, const struct topic_meta *topic, rows_cb done);
void routes_add_groups(struct api_call *call, json_t *list, const json_t *rows);

#endif
