/* Creates, finds and deletes virtual hosts; see definitions.h. The virtual host is the call's object, so the
 * call itself is in none. */
#include "node/service/admin/admin.h"
#include "node/service/queues/definitions/default_queue_type.h"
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

/* ---- the default queue type ---- */

const char *vhost_default_queue_type(const struct session *session, const char *vhost)
{
    const Flotilla__VhostRecord *record = metadata_vhost(cluster_metadata(session->service->cluster), vhost);
    const char *type = record != NULL ? amqp_queue_type_find(record->default_queue_type) : NULL;
    return type != NULL ? type : "classic";
}

static int evaluate_set_type(struct definition_op *op)
{
    const char *type = op->default_queue_type;
    int rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rc != 0 || (rc = evaluate_find(op)) != 0)
        return rc;
    if (strcmp(vhost_default_queue_type(op->session, op->name), type) == 0)
        return op_confirm(op, 0);
    Flotilla__VhostRecord record = FLOTILLA__VHOST_RECORD__INIT;
    record.name = (char *)op->name;
    record.default_queue_type = (char *)type;
    op_begin_change(op, "set-default-queue-type", type);
    cluster_submit(op->service->cluster, &op->change, METADATA_COMMAND(ALTER_VHOST, .alter_vhost = &record),
                   op_on_changed);
    return OP_PENDING;
}

void vhost_set_default_queue_type(const struct session *session, struct definition_req *req,
                                  const char *vhost, const char *type, definition_cb cb)
{
    definition_op_start(
        session, req,
        &(struct definition_op){evaluate_set_type, "vhost", "", .name = vhost, .default_queue_type = type},
        cb);
}
