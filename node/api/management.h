/* The members for the manager, the rules and the attributes of an object (proto/management.h). */
#ifndef API_MANAGEMENT_H
#define API_MANAGEMENT_H

#include "node/api/call.h"
#include "proto/management.h"

#define MANAGEMENT_FIELDS                                                                                    \
    STRING("managed_by", OPTIONAL, "The protocol whose clients manage it. Fixed at creation."),              \
        STRING("rules", OPTIONAL, "The rules that this protocol needs, separated by spaces."),               \
        MAP("attributes", OPTIONAL, "Text that only a protocol interprets or changes.")

/* Adds the members that are not empty. */
void api_set_management(json_t *result, const struct management *m);
/* The results of these two live as long as the call. The first returns false if it has failed the call. */
bool api_management(struct api_call *call, struct management *m);
const struct queue_setting *api_setting_list(struct api_call *call, const char *member, size_t *count);
/* Returns true unless the call gives an existing object other values than `stored`, and then fails the call.
 * Only a protocol changes them (decision 41). */
bool api_management_agrees(struct api_call *call, const struct management *stored);
/* Adds the list as a map, unless it is empty. */
void api_set_setting_list(json_t *result, const char *member, const struct queue_setting *list, size_t count);

#endif
