/* What notification exchanges (*topics*) and their subscriptions add to exchanges and bindings (decision
 * 45). exchange_declare, binding_add and exchange_delete create and delete them. The calls here follow the
 * rules of definitions.h, apply to the default virtual host unless they name one, and treat an exchange of
 * another type as missing.
 *
 * An HTTP subscription has a queue of its own, whose webhook sends its messages. That queue has the setting
 * subscription-of, and is deleted with the subscription or the topic. */
#ifndef SERVICE_QUEUES_DEFINITIONS_NOTIFICATIONS_H
#define SERVICE_QUEUES_DEFINITIONS_NOTIFICATIONS_H

#include "node/cluster/metadata/queues/subscription.h"
#include "node/service/queues/definitions/definitions.h"

enum { FIFO_TOPIC_WINDOW_MS = 5 * 60 * 1000 };
enum { SUBSCRIPTION_TOKEN_SIZE = 65 }; /* A token and its digest, with the terminating zero. */

/* Errors: ERR_EXCHANGE_DENIED, ERR_UNKNOWN_EXCHANGE. */
void notification_topic_find(const struct session *session, struct definition_req *req, const char *topic,
                             enum acl_operation operation, definition_cb cb);

/* Returns NULL, with an error, unless binding_add would accept the arguments.
 * subscription_destroy frees the result. */
struct subscription *subscription_check(const char *vhost, const struct binding_meta *binding,
                                        struct error *error);

/* The first two fail with ERR_NOT_FOUND. The first needs the right to describe the topic and the queue, and
 * the others need those of binding_add. */
void subscription_find(const struct session *session, struct definition_req *req, const char *topic,
                       const char *id, definition_cb cb);
/* A change with a NULL value removes its argument. Also fails with ERR_INVALID_ARGUMENT. */
void subscription_alter(const struct session *session, struct definition_req *req, const char *topic,
                        const char *id, const struct record_header *changes, size_t count, definition_cb cb);
void subscription_remove(const struct session *session, struct definition_req *req, const char *topic,
                         const char *id, definition_cb cb);

/* Writes a new token for the confirmation of a subscription, and the value of its SUBSCRIPTION_TOKEN_DIGEST.
 */
void subscription_new_token(const struct service *s, char token[SUBSCRIPTION_TOKEN_SIZE],
                            char digest[SUBSCRIPTION_TOKEN_SIZE]);
/* Confirms the subscription that has the token, and writes its id. The token replaces all rights. Fails with
 * ERR_NOT_FOUND, also if the topic is missing. */
void subscription_confirm(const struct session *session, struct definition_req *req, const char *topic,
                          const char *token, char id[SUBSCRIPTION_ID_SIZE], definition_cb cb);

/* Writes the name of the queue for the topic's subscription of a URL. */
void subscription_name_queue(const char *topic, const char *url, char name[QUEUE_NAME_MAX + 1]);
/* Writes the name of the queue for a FIFO topic's originals (publish/fifo_claim.h). */
void fifo_topic_name_queue(const char *topic, char name[QUEUE_NAME_MAX + 1]);

/* ---- this node's view, as in definitions.h ---- */

const struct exchange_meta *view_notification_topic(const struct session *session, const char *name);
const struct subscription *view_subscription(const struct session *session, const char *topic,
                                             const char *id);
void view_each_subscription(const struct session *session, const struct exchange_meta *topic,
                            void (*each)(void *data, const struct subscription *s), void *data);
/* Returns true if a FIFO topic has a subscription for the queue, which need not exist. It checks no right. */
bool view_has_fifo_subscription(const struct session *session, const char *queue);

#endif
