/* Connects RabbitMQ's format with the sets of definitions. */
#ifndef API_DEFINITIONS_RABBITMQ_H
#define API_DEFINITIONS_RABBITMQ_H

#include "node/api/definitions/definitions.h"
#include "node/service/queues/definitions/vhost_settings.h"

/* If the text has RabbitMQ's format, returns its translation, which the caller frees, and sets `findings` of
 * the set. Invalid items are mistakes. Returns NULL for any other text, and at the end of the set's
 * allowance, in which the result counts. */
char *rabbitmq_convert(struct definitions *set, const char *text, size_t size, struct mistakes *mistakes);
/* Returns new text in RabbitMQ's format for a cluster's sorted set, or for one virtual host of it unless
 * `vhost` is NULL. Appends a text to the array `warnings` for what the format cannot hold. */
char *rabbitmq_write(const struct definitions *set, const char *vhost, const char *cluster_name,
                     json_t *warnings);
/* Returns the new object "metadata" of a virtual host. The members of `settings` may be NULL. */
json_t *rabbitmq_vhost_metadata(const struct vhost_settings *settings);

#endif
