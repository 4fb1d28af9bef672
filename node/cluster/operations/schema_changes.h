/* Changes the schema registry (metadata/schemas/schemas.h) through the controller. */
#ifndef CLUSTER_OPERATIONS_SCHEMA_CHANGES_H
#define CLUSTER_OPERATIONS_SCHEMA_CHANGES_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/schemas/schemas.h"

struct schema_change {
    enum schema_action action;
    const char *subject; /* NULL selects the global setting. */
    /* The metadata_schema_revision of the subject on which the caller based the change. */
    uint64_t revision;
    /* To delete: a version, or 0 for all. To register: 0 for the next one, or the version to import. */
    int32_t version;
    struct schema_meta schema; /* To register. It has an id in IMPORT mode, and only then. */
    /* An enum schema_compatibility or schema_mode. 0 resets the setting. To register: 0, or the level that a
     * first version gives to a subject for which none is set. */
    unsigned setting;
    bool force;       /* Allows IMPORT mode although versions exist. */
    uint64_t creator; /* A user_tag, or 0. */
};

/* Copies and submits the change. `op` completes like the operations of cluster.h: after a success, this node
 * has applied the change. A registration sets `schema_id` and `schema_version`, and returns the existing
 * version if the subject has the schema. The errors, each with a message:
 *
 *     ERR_CONFLICT          The revision or a referenced version has changed. This node has caught up, so the
 *                           caller can start again at once.
 *     ERR_PERMISSION        The mode forbids the change, or IMPORT mode needs `force`.
 *     ERR_EXISTS            The id or version to import belongs to another schema.
 *     ERR_IN_USE            Another schema refers to a version to delete.
 *     ERR_UNSAFE            A version must be soft-deleted before it is deleted permanently.
 *     ERR_UNKNOWN_SCHEMA_SUBJECT, ERR_UNKNOWN_SCHEMA_VERSION    There is nothing (left) to delete.
 *     ERR_TOO_LARGE         The schema is too large, or the registry is full.
 *     ERR_INVALID_ARGUMENT */
void cluster_change_schemas(struct cluster *c, struct cluster_op *op, const struct schema_change *change,
                            void (*cb)(struct cluster_op *op));

#endif
