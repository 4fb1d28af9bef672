/* The settings of a virtual host: the type that it gives to new queues (proto/amqp/default_type.h), and a
 * description and tags, which have no effect. */
#ifndef SERVICE_QUEUES_DEFINITIONS_VHOST_SETTINGS_H
#define SERVICE_QUEUES_DEFINITIONS_VHOST_SETTINGS_H

#include "node/service/queues/definitions/definitions.h"
#include "proto/amqp/default_type.h"

enum { VHOST_TEXT_MAX = 1024 }; /* The limit of the description, and that of the tags, in bytes. */

struct vhost_settings {
    const char *default_queue_type; /* A result of amqp_queue_type_find. */
    const char *description;
    const char *tags; /* Separated by commas. */
};

/* Returns a static text, which is "classic" for an unknown virtual host. It needs no right. */
const char *vhost_default_queue_type(const struct session *session, const char *vhost);
/* Returns texts that are valid until the metadata changes. The description and the tags are empty unless the
 * session may list the virtual host. */
struct vhost_settings vhost_settings(const struct session *session, const char *vhost);
/* Changes the members that are not NULL, by the contract of definitions.h. Existing queues keep their types.
 */
void vhost_alter(const struct session *session, struct definition_req *req, const char *vhost,
                 const struct vhost_settings *changes, definition_cb cb);

#endif
