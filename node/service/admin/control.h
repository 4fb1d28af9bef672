/* Checks the run-time settings of admin_control_node, and applies them to one core. */
#ifndef SERVICE_ADMIN_CONTROL_H
#define SERVICE_ADMIN_CONTROL_H

#include "node/service/admin/admin.h"
#include "node/service/siblings.h"

/* Returns 0 if the client may make this change, or an error and a static message. */
int control_check(const struct session *session, const struct node_control *control, const char **message);
/* Ignores a log level that is empty or invalid. */
void control_apply(struct service *s, const Flotilla__Monitor__SiblingRequest *request);

#endif
