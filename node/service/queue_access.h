/* Authorization for queues and exchanges. It maps a virtual host and a name to the resource name that ACLs
 * use (docs/reference/permissions.md).
 *
 * The right to read a queue depends on its sources too (decision 56). A user needs `read` on each topic and
 * exchange to which it has itself attached or bound the queue, and on the exchange of a named subscription. A
 * rule that denies a topic covers all of its queues. */
#ifndef SERVICE_QUEUE_ACCESS_H
#define SERVICE_QUEUE_ACCESS_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/session/authorize.h"

/* The names that a node chooses begin with this prefix. No rule can name such a queue in advance, so a
 * session has every right on one that is exclusive to it, unless a rule denies reading it. */
#define GENERATED_QUEUE_PREFIX "amq.gen-"

/* These work like authorize_again, and return 0 or the denial. `last` may be NULL. */
int authorize_queue(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    const char *vhost, const char *name);
int authorize_exchange(const struct session *session, struct access_decision *last,
                       enum acl_operation operation, const char *vhost, const char *name);
/* Works like authorize_permits for ACL_QUEUE or ACL_EXCHANGE. */
bool permits_in_vhost(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name);
/* Returns true if the session may see texts that can quote the queue's messages, such as keys, filters and
 * errors. The right to describe the queue is not enough for them. */
bool queue_shows_message_texts(const struct session *session, const struct queue_meta *q);
/* Applies only the ACLs, for a session that stands for all connections of its user. */
bool queue_permits_user(const struct session *session, enum acl_operation operation,
                        const struct queue_meta *q);

/* A cached check of all sources of a queue's bindings against the ACLs. Such a check precedes each poll and
 * each dead letter, which must not visit thousands of bindings. */
struct binding_check {
    bool is_known, is_denied; /* The second is valid only with the first. */
    uint64_t key, *entry;
};
/* `kind` names the check and whatever it depends on besides the queue, the ACLs and `reader`, which may be
 * NULL. If the result is not known, the caller computes and stores it in the same event. */
struct binding_check binding_check_find(struct service *s, const struct queue_meta *q,
                                        const struct session *reader, const char *kind);
void binding_check_store(const struct binding_check *check, bool is_denied);

enum { SOURCE_DENIAL_SIZE = QUEUE_NAME_MAX + 80 };
/* Returns a clause to append to the denial of `read`, which is empty unless a source is its only cause. `q`
 * may be NULL. */
const char *queue_source_denial(const struct session *session, const struct queue_meta *q,
                                char text[SOURCE_DENIAL_SIZE]);
/* Returns true if the ACLs allow the operation, but the resource's policy does not. The functions above
 * include that denial. */
bool denied_by_policy(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name);
/* Applies only the queue's policy. */
bool queue_policy_permits(const struct session *session, const struct queue_meta *q,
                          enum acl_operation operation);
/* Applies only the policy of an SNS topic. */
bool topic_policy_permits(const struct session *session, const char *vhost, const char *topic,
                          enum acl_operation operation);
/* These apply the policies to receivers that have no session, and that may be older than the policy. The
 * second includes the topic of an HTTP subscription. */
bool topic_admits_receiver(const struct service *s, const char *vhost, const char *topic, bool is_encrypted);
bool queue_admits_webhook(const struct service *s, const struct queue_meta *q, bool is_encrypted);
/* Returns ERR_QUEUE_LOCKED if the queue is exclusive to another session, otherwise 0. */
int queue_check_owner(const struct session *session, const struct queue_meta *q);

enum { TEMPORARY_TOPIC_SIZE = 64 };
/* Writes a new random name, which identifies the session as the topic's owner. */
void temporary_topic_name(const struct session *session, char name[TEMPORARY_TOPIC_SIZE]);
/* Returns true if the binding selects a temporary topic that the session does not own. */
bool binding_is_locked(const struct session *session, const struct binding_meta *b);

#endif
