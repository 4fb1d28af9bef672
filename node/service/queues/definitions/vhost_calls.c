/* Creates, finds and deletes virtual hosts; see definitions.h. The virtual host is the call's object, so the
 * call itself is in none. */
#include "node/service/admin/admin.h"
#include "node/service/queues/definitions/definition_op.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

static int evaluate_create(struct definition_op *op)
{
    int rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rc != 0)
        return rc;
    if (!access_name_is_valid(op->name)) /* An ACL must be able to name it. */
        return op_fail(op, ERR_INVALID_ARGUMENT, "the name of a virtual host must be " NAME_RULE);
    if (metadata_has_vhost(op_metadata(op), op->name))
        return op_unchanged(op);
    op_begin_creation(op, "create-vhost", "");
    cluster_submit(op->service->cluster, &op->change,
                   METADATA_COMMAND(CREATE_VHOST, .create_vhost = (char *)op->name), op_on_changed);
    return OP_PENDING;
}

void vhost_create(const struct session *session, struct definition_req *req, const char *vhost,
                  definition_cb cb)
{
    definition_op_start(session, req, &(struct definition_op){evaluate_create, "vhost", "", .name = vhost},
                        cb);
}

static int evaluate_find(struct definition_op *op)
{
    return metadata_has_vhost(op_metadata(op), op->name) ? 0 : op_missing(op, ERR_UNKNOWN_VHOST, op->name);
}

void vhost_find(const struct session *session, struct definition_req *req, const char *vhost,
                definition_cb cb)
{
    definition_op_start(
        session, req, &(struct definition_op){evaluate_find, "vhost", "", .name = vhost, .skips_gate = true},
        cb);
}

static int evaluate_delete(struct definition_op *op)
{
    int rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rc != 0 || (rc = evaluate_find(op)) != 0)
        return rc;
    if (strcmp(op->name, VHOST_DEFAULT) == 0)
        return op_fail(op, ERR_RESERVED_NAME, "the default virtual host cannot be deleted");
    op_begin_change(op, "delete-vhost", "");
    cluster_submit(op->service->cluster, &op->change,
                   METADATA_COMMAND(DELETE_VHOST, .delete_vhost = (char *)op->name), op_on_changed);
    return OP_PENDING;
}

void vhost_delete(const struct session *session, struct definition_req *req, const char *vhost,
                  definition_cb cb)
{
    definition_op_start(session, req, &(struct definition_op){evaluate_delete, "vhost", "", .name = vhost},
                        cb);
}

/* ---- settings ---- */

const char *vhost_default_queue_type(const struct session *session, const char *vhost)
{
    const Flotilla__VhostRecord *record = metadata_vhost(cluster_metadata(session->service->cluster), vhost);
    const char *type = record != NULL ? amqp_queue_type_find(record->default_queue_type) : NULL;
    return type != NULL ? type : "classic";
}

struct vhost_settings vhost_settings(const struct session *session, const char *vhost)
{
    const Flotilla__VhostRecord *record = metadata_vhost(cluster_metadata(session->service->cluster), vhost);
    const bool is_shown = record != NULL && vhost_is_listed(session, vhost);
    return (struct vhost_settings){vhost_default_queue_type(session, vhost),
                                   is_shown ? record->description : "", is_shown ? record->tags : ""};
}

/* Returns true if `value` is not NULL and changes the field. */
static bool assign(char **field, const char *value)
{
    if (value == NULL || strcmp(*field, value) == 0)
        return false;
    *field = (char *)value;
    return true;
}

static int evaluate_alter(struct definition_op *op)
{
    const struct vhost_settings *changes = &op->vhost_changes;
    char detail[AUDITED_DETAIL_SIZE];
    int rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rc != 0 || (rc = evaluate_find(op)) != 0)
        return rc;
    Flotilla__VhostRecord record = *metadata_vhost(op_metadata(op), op->name);
    record.default_queue_type = (char *)vhost_default_queue_type(op->session, op->name);
    bool differs = assign(&record.default_queue_type, changes->default_queue_type);
    differs |= assign(&record.description, changes->description);
    differs |= assign(&record.tags, changes->tags);
    if (!differs)
        return op_confirm(op, 0);
    snprintf(detail, sizeof detail, "default-queue-type=%s", record.default_queue_type);
    op_begin_change(op, "alter-vhost", detail);
    cluster_submit(op->service->cluster, &op->change, METADATA_COMMAND(ALTER_VHOST, .alter_vhost = &record),
                   op_on_changed);
    return OP_PENDING;
}

void vhost_alter(const struct session *session, struct definition_req *req, const char *vhost,
                 const struct vhost_settings *changes, definition_cb cb)
{
    const struct definition_op call = {evaluate_alter, "vhost", "", .name = vhost, .vhost_changes = *changes};
    definition_op_start(session, req, &call, cb);
}
