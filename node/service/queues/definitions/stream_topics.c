/* Chooses and creates the topic of a new stream.
 *
 * The rights on a stream are rights on its topic's records. A user may therefore give a stream only a topic
 * on which it has those rights itself, or one with a derived name that exists for that stream alone. */
#include "node/cluster/metadata/queues/streams.h"
#include "node/service/queues/definitions/definition_op.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

enum { TOPIC_CREATIONS_MAX = 3 }; /* Limits a call whose topic is deleted again and again. */

static bool may_own(const struct definition_op *op, const char *name)
{
    static const enum acl_operation rights[] = {ACL_READ, ACL_WRITE, ACL_DELETE, ACL_ALTER_CONFIGS};
    for (size_t i = 0; i < sizeof rights / sizeof rights[0]; i++)
        if (!authorize_permits(op->session, rights[i], ACL_TOPIC, name))
            return false;
    return metadata_topic(op_metadata(op), name) != NULL ||
           authorize_permits(op->session, ACL_CREATE, ACL_TOPIC, name);
}

static bool can_name_topic(const struct definition_op *op)
{
    return strcmp(op->vhost, VHOST_DEFAULT) == 0 && topic_name_check(op->name) == 0 &&
           strncmp(op->name, "__", 2) != 0 && may_own(op, op->name);
}

static void on_topic_created(struct cluster_op *change)
{
    struct definition_op *op = change->data;
    access_change_end(op->audit, change->status);
    change->owner = NULL;
    if (change->status == ERR_TOPIC_EXISTS)
        change->status = 0;
    op_on_step(change);
}

static int create_topic(struct definition_op *op, const char *name, bool is_derived, uint32_t replicas)
{
    char detail[AUDITED_DETAIL_SIZE];
    if (op->changes >= TOPIC_CREATIONS_MAX)
        return op_fail(op, ERR_IN_USE, "another client deletes topic '%s' of stream '%s'", name, op->name);
    snprintf(detail, sizeof detail, "topic=%s", name);
    op_begin_change(op, "create-topic", detail);
    op->change.owner = session_owner(op->session);
    op->change.management = (struct management){.rules = is_derived ? RULE_CREATED_FOR_STREAM : 0};
    cluster_create_topic(op->service->cluster, &op->change, name, 1, replicas, stream_topic_settings(),
                         STREAM_TOPIC_SETTINGS, on_topic_created);
    return OP_PENDING;
}

int op_check_stream_retention(struct definition_op *op, const struct topic_meta *topic,
                              const struct queue_settings *settings)
{
    if (!stream_has_retention(settings) || topic_config_deletes(&topic->config))
        return 0;
    return op_fail(op, ERR_INVALID_CONFIG,
                   "max-age and max-bytes of stream '%s' need delete in the cleanup.policy of topic '%s'",
                   op->name, topic->name);
}

static int check_topic(struct definition_op *op, const struct topic_meta *topic,
                       const struct queue_settings *settings)
{
    if (topic->internal || topic->partition_count != 1)
        return op_fail(
            op, ERR_INVALID_CONFIG,
            "topic '%s' cannot be a stream, because it %s; attach a queue to it, or use another name",
            topic->name, topic->internal ? "is internal" : "has several partitions");
    if (topic_awaits_queues(&topic->config))
        return op_fail(op, ERR_INVALID_CONFIG,
                       "topic '%s' cannot have a stream queue, because " STREAM_CYCLE_REASON, topic->name);
    if (topic_stream(op_metadata(op), topic->id) != NULL)
        return op_fail(op, ERR_IN_USE, "topic '%s' already has another stream", topic->name);
    return op_check_stream_retention(op, topic, settings);
}

int op_prepare_stream_topic(struct definition_op *op, const struct queue_settings *settings,
                            const struct topic_meta **topic)
{
    const struct metadata *m = op_metadata(op);
    char derived[TOPIC_NAME_MAX + 1];
    if (op->queue.name[0] == '\0')
        return op_fail(op, ERR_INVALID_ARGUMENT, "a stream needs a name");
    if (!metadata_has_vhost(m, op->vhost))
        return op_missing(op, ERR_UNKNOWN_VHOST, op->vhost);
    stream_topic_derive_name(op->vhost, op->name, derived);
    bool is_derived = settings->topic == NULL && (metadata_topic(m, derived) != NULL || !can_name_topic(op));
    const char *name = settings->topic != NULL ? settings->topic : is_derived ? derived : op->name;
    *topic = metadata_topic(m, name);
    if (*topic == NULL) /* The caller has found the topic that the setting names. */
        return create_topic(op, name, is_derived, settings->replicas);
    int rc = settings->topic != NULL ? op_require(op, ACL_WRITE, ACL_TOPIC, name) : 0;
    if (is_derived && ((*topic)->management.rules & RULE_CREATED_FOR_STREAM) == 0 && !may_own(op, name))
        rc = op_fail(op, ERR_TOPIC_DENIED, "user %s lacks the rights to make topic '%s' a stream",
                     op->session->user, name);
    if (rc != 0)
        return rc;
    /* Another node may have deleted the topic that is in the way. */
    rc = check_topic(op, *topic, settings);
    return rc != 0 ? op_confirm(op, rc) : 0;
}
