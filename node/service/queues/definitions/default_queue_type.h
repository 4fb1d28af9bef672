/* The type that a virtual host gives to new queues (proto/amqp/default_type.h). Unless it is "classic", it is
 * the text of the cluster's note "vhost NAME", which ends with the virtual host. */
#ifndef SERVICE_QUEUES_DEFINITIONS_DEFAULT_QUEUE_TYPE_H
#define SERVICE_QUEUES_DEFINITIONS_DEFAULT_QUEUE_TYPE_H

#include "node/service/queues/definitions/definitions.h"
#include "proto/amqp/default_type.h"

/* Returns a static text, which is "classic" for an unknown virtual host. It needs no right. */
const char *vhost_default_queue_type(const struct session *session, const char *vhost);
/* Follows the contract of definitions.h. `type` is a result of amqp_queue_type_find. Existing queues keep
 * their types. */
void vhost_set_default_queue_type(const struct session *session, struct definition_req *req,
                                  const char *vhost, const char *type, definition_cb cb);

#endif
