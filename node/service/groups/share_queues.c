/* Finds and creates the queues of share groups; see share_queues.h. */
#include "node/service/groups/share_queues.h"
#include "node/partition/partition.h"
#include "node/service/groups/share_settings.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/queues/definitions/definition_op.h"
#include "proto/error.h"
#include "proto/queue/profile.h"
#include <stdio.h>
#include <string.h>

enum { NAME_SIZE = QUEUE_NAME_MAX + 2 }; /* A name that was cut to this size is still too long for a queue. */

/* Copies the group of a queue's name and returns the topic, or returns NULL if the name has no group. */
static const char *split_name(const char *name, char group[QUEUE_NAME_MAX + 1])
{
    const char *separator = strrchr(name, '@');
    if (separator == NULL || separator == name)
        return NULL;
    snprintf(group, QUEUE_NAME_MAX + 1, "%.*s", (int)(separator - name), name);
    return separator + 1;
}

static bool is_attached_to(const struct queue_meta *q, const char *topic)
{
    return q->storage == QUEUE_ATTACHED && strcmp(q->settings.topic, topic) == 0;
}

const struct queue_meta *share_queue(const struct service *s, const char *group, const char *topic)
{
    char name[NAME_SIZE];
    snprintf(name, sizeof(name), "%s@%s", group, topic);
    const struct queue_meta *q = metadata_queue(view_metadata(s), VHOST_DEFAULT, name);
    return q != NULL && is_attached_to(q, topic) ? q : NULL;
}

int share_queue_resolve(const struct session *session, const char *group, const struct partition_id *id,
                        struct topic_access *access, struct route *route, const struct queue_meta **q)
{
    struct partition *replica;
    int status = partition_router_resolve(session, id, access, LEADER_EPOCH_ANY, route, &replica);
    *q = status == 0 ? share_queue(session->service, group, partition_topic(replica)) : NULL;
    return status;
}

bool share_queue_group(const struct queue_meta *q, char group[QUEUE_NAME_MAX + 1])
{
    const char *topic = split_name(q->name, group);
    return topic != NULL && is_attached_to(q, topic) && strcmp(q->vhost, VHOST_DEFAULT) == 0;
}

struct queue_visit {
    size_t prefix_size, count;
    void (*each)(void *data, const struct queue_meta *q);
    void *data;
};

static void visit_queue(void *data, const struct queue_meta *q)
{
    struct queue_visit *v = data;
    if (!is_attached_to(q, q->name + v->prefix_size))
        return;
    v->count++;
    if (v->each != NULL)
        v->each(v->data, q);
}

size_t share_each_queue(const struct service *s, const char *group,
                        void (*each)(void *data, const struct queue_meta *q), void *data)
{
    char prefix[NAME_SIZE];
    snprintf(prefix, sizeof(prefix), "%s@", group);
    struct queue_visit v = {strlen(prefix), 0, each, data};
    if (group[0] != '\0')
        metadata_each_queue_with_prefix(view_metadata(s), VHOST_DEFAULT, prefix, visit_queue, &v);
    return v.count;
}

/* ---- rights ---- */

bool share_queue_permits(const struct session *session, enum acl_operation operation,
                         const struct queue_meta *q)
{
    return !share_settings_are_custom(q) || authorize_queue(session, NULL, operation, q->vhost, q->name) == 0;
}

struct rights_check {
    const struct session *session;
    enum acl_operation operation;
    bool is_permitted;
};

static void check_rights(void *data, const struct queue_meta *q)
{
    struct rights_check *c = data;
    c->is_permitted = c->is_permitted && share_queue_permits(c->session, c->operation, q);
}

bool share_queues_permit(const struct session *session, enum acl_operation operation, const char *group)
{
    struct rights_check c = {session, operation, true};
    (void)share_each_queue(session->service, group, check_rights, &c);
    return c.is_permitted;
}

/* ---- creation ---- */

static int create_queue(struct definition_op *op, const char *group, const char *topic)
{
    struct share_queue_settings settings;
    share_settings_for_queue(op->service, group, topic, &settings);
    op->queue = (struct queue_declaration){.vhost = op->vhost,
                                           .name = op->name,
                                           .settings = settings.items,
                                           .setting_count = settings.count,
                                           .management = {.manager = SHARE_GROUP_MANAGER}};
    return op_create_queue(op);
}

static int evaluate_open(struct definition_op *op)
{
    char group[QUEUE_NAME_MAX + 1];
    const char *topic = split_name(op->name, group);
    if (topic == NULL || topic[0] == '\0')
        return op_fail(op, ERR_INVALID_ARGUMENT, "the name of the group or of the topic is invalid");
    int rc = op_require(op, ACL_READ, ACL_GROUP, group);
    if (rc != 0 || (rc = op_require(op, ACL_READ, ACL_TOPIC, topic)) != 0)
        return rc;
    const struct queue_meta *q = op_queue(op, op->name);
    if (q == NULL)
        return create_queue(op, group, topic);
    if (!is_attached_to(q, topic))
        return op_confirm(
            op, op_fail(op, ERR_INVALID_ARGUMENT,
                        "queue '%s' does not read that topic; delete it, or use another group id", op->name));
    op->req->queue_id = q->id;
    return 0;
}

void share_queue_open(const struct session *session, struct definition_req *req, const char *group,
                      const char *topic, definition_cb cb)
{
    char name[NAME_SIZE];
    snprintf(name, sizeof(name), "%s@%s", group, strchr(topic, '@') == NULL ? topic : "");
    const struct definition_op call = {evaluate_open, "queue", VHOST_DEFAULT, .name = name};
    definition_op_start(session, req, &call, cb);
}
