/* Validates administrative calls and submits them to the cluster module. */
#include "node/service/admin/admin.h"
#include "node/archive/backup/backup.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/balancer/balancer.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/queues/streams.h"
#include "node/cluster/moves/reassign.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/recovery/recovery.h"
#include "node/cluster/role/role.h"
#include "node/config/config.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "node/service/admin/admin_backup.h"
#include "node/service/admin/control.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/removal/removal.h"
#include "node/service/schemas/contract.h"
#include "node/service/subject_access.h"
#include "node/session/access.h"
#include "node/session/author.h"
#include "node/session/authorize.h"
#include "node/session/creators.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    TIMEOUT_DEFAULT_MS = 30 * 1000,
    TIMEOUT_MAX_MS = 10 * 60 * 1000,
};

uint64_t admin_timeout_ms(uint64_t requested_ms)
{
    if (requested_ms == 0)
        return TIMEOUT_DEFAULT_MS;
    return requested_ms < TIMEOUT_MAX_MS ? requested_ms : TIMEOUT_MAX_MS;
}

ASYNC_DEFINE_DELIVER(deliver, struct admin_req)

static const struct async_type admin_type = {.deliver = deliver, .has_timeout = true};

void admin_req_begin(const struct session *session, struct admin_req *req, admin_cb cb)
{
    *req = (struct admin_req){.async = req->async,
                              .validate_only = req->validate_only,
                              .conditions = req->conditions,
                              .cb = cb,
                              .op = {.data = req,
                                     .timeout_ms = admin_timeout_ms(req->timeout_ms),
                                     .only_check = req->validate_only}};
    async_begin(&req->async, &admin_type, session->service->env);
    async_submitted(&req->async); /* `op` asserts that it does not complete within the call. */
}

static void on_done(struct cluster_op *op)
{
    struct admin_req *req = op->data;
    req->remaining_leaderships = op->still_leads;
    req->previous_feature_level = op->previous_feature_level;
    req->feature_level = op->feature_level;
    free(req->scratch);
    access_change_end(req->change, op->status);
    async_explain_with(&req->async, op->error);
    async_complete(&req->async, op->status);
}

/* Completes a call that does not involve the controller. */
static void finish_locally(struct service *s, struct admin_req *req, int status, const char *message)
{
    cluster_op_resolve(&req->op, s->env, status, message, on_done);
}

/* Returns true if the session has the right. Otherwise completes the call with the denial. */
static bool require(const struct session *session, struct admin_req *req, enum acl_operation operation,
                    enum acl_resource resource, const char *name)
{
    struct error error;
    int denial = authorize(session, operation, resource, name);
    if (denial == 0)
        return true;

    (void)error_set(&error, denial, "user %.100s lacks the right to %s on this %s", session->user,
                    acl_operation_name(operation), acl_resource_name(resource));
    finish_locally(session->service, req, denial, error.message);
    return false;
}

/* Every administrative call starts with this function. Returns false if the call was denied. */
static bool begin(const struct session *session, struct admin_req *req, enum acl_operation operation,
                  enum acl_resource resource, const char *name, admin_cb cb)
{
    admin_req_begin(session, req, cb);
    return require(session, req, operation, resource, name);
}

/* Arranges for the outcome of the call to be written to the audit log. */
static void audit_change(const struct session *session, struct admin_req *req, const char *operation,
                         const char *resource, const char *name, const char *detail)
{
    if (!req->validate_only)
        req->change = access_change_begin(session, operation, resource, name, detail);
}

void admin_catch_up(const struct session *session, struct admin_req *req, admin_cb cb)
{
    admin_req_begin(session, req, cb);
    cluster_catch_up(session->service->cluster, &req->op, on_done);
}

/* ---- topics ---- */

/* Returns false, and completes the call, if the topic would capture or republish subjects without the
 * session's right.
 */
static bool require_subjects(const struct session *session, struct admin_req *req,
                             const struct topic_spec *spec)
{
    struct error error;
    int status = 0;
    for (size_t i = 0; i < spec->config_count && status == 0; i++)
        if (strcmp(spec->config[i].name, TOPIC_SUBJECTS) == 0 && spec->config[i].value != NULL)
            status = captures_authorize(session, spec->config[i].value, &error);
        else if (strcmp(spec->config[i].name, TOPIC_REPUBLISH) == 0 && spec->config[i].value != NULL &&
                 spec->config[i].value[0] != '\0')
            status = captures_authorize_republish(session, spec->name, spec->config[i].value, &error);
    if (status != 0)
        finish_locally(session->service, req, status, error.message);
    return status == 0;
}

/* Returns the value that a setting has after the changes, or NULL. `topic` may be NULL. */
static const char *value_after(const struct topic_meta *topic, const struct topic_spec *spec,
                               const char *name)
{
    for (size_t i = spec->config_count; i-- > 0;)
        if (strcmp(spec->config[i].name, name) == 0)
            return spec->config[i].value;
    return topic != NULL ? settings_get(&topic->settings, name) : NULL;
}

static struct contract_choice contract_after(const struct topic_meta *topic, const struct topic_spec *spec,
                                             const char *part)
{
    char name[64];
    snprintf(name, sizeof name, "%s.schema.validation", part);
    const char *level = value_after(topic, spec, name);
    snprintf(name, sizeof name, "confluent.%s.schema.validation", part);
    const char *checks_ids = value_after(topic, spec, name);
    snprintf(name, sizeof name, "%s.schema.subject", part);
    return (struct contract_choice){(level != NULL && strcasecmp(level, "none") != 0) ||
                                        (checks_ids != NULL && strcasecmp(checks_ids, "false") != 0),
                                    value_after(topic, spec, name)};
}

/* Works like require_subjects for the schemas that the topic would be checked against. */
static bool require_schemas(const struct session *session, struct admin_req *req,
                            const struct topic_meta *topic, const struct topic_spec *spec)
{
    static const char *const parts[] = {"key", "value"};
    static const struct topic_spec unchanged;
    struct error error;
    int status = 0;
    for (size_t i = 0; i < 2 && status == 0; i++)
        status =
            contract_authorize(session, spec->name, parts[i], contract_after(topic, &unchanged, parts[i]),
                               contract_after(topic, spec, parts[i]), &error);
    if (status != 0)
        finish_locally(session->service, req, status, error.message);
    return status == 0;
}

/* Works like author_of, but returns NULL unless a setting needs an author. */
static Flotilla__Author *author_for(const struct session *session, const struct topic_spec *spec,
                                    Flotilla__Author *record)
{
    for (size_t i = 0; i < spec->config_count; i++)
        if (strcmp(spec->config[i].name, TOPIC_SUBJECTS) == 0 ||
            strcmp(spec->config[i].name, TOPIC_REPUBLISH) == 0)
            return author_of(session, record);
    return NULL;
}

static void audit_spec(const struct session *session, struct admin_req *req, const char *operation,
                       const char *resource, const struct topic_spec *spec)
{
    static const char *const signs[] = {
        [TOPIC_CONFIG_SET] = "=", [TOPIC_CONFIG_APPEND] = "+=", [TOPIC_CONFIG_SUBTRACT] = "-="};
    char detail[AUDITED_DETAIL_SIZE] = "";
    size_t used = 0;
    if (spec->reset_other_settings)
        used += (size_t)snprintf(detail, sizeof(detail), "*=default ");
    if (spec->partitions > 0)
        used += (size_t)snprintf(detail + used, sizeof(detail) - used, "partitions=%" PRIu32 " ",
                                 spec->partitions);
    if (spec->replicas > 0)
        used +=
            (size_t)snprintf(detail + used, sizeof(detail) - used, "replicas=%" PRIu32 " ", spec->replicas);
    if (spec->assignment_count > 0)
        used += (size_t)snprintf(detail + used, sizeof(detail) - used, "assigned_partitions=%zu ",
                                 spec->assignment_count);
    for (size_t i = 0; i < spec->config_count && used < sizeof(detail); i++) {
        const struct topic_config_entry *e = &spec->config[i];
        used += (size_t)snprintf(detail + used, sizeof(detail) - used, "%s%s%s ", e->name,
                                 signs[e->operation], e->value != NULL ? e->value : "default");
    }
    if (used > 0 && used < sizeof(detail))
        detail[used - 1] = '\0';
    management_describe(&spec->management, detail, sizeof(detail));
    audit_change(session, req, operation, resource, spec->name, detail);
}

static void on_created(struct cluster_op *op)
{
    struct admin_req *req = op->data;
    req->created = op->status == 0 || (op->status == ERR_TIMED_OUT && op->partitions > 0);
    memcpy(req->topic_id, op->topic_id, TOPIC_ID_SIZE);
    req->partitions = op->partitions;
    req->replicas = op->replicas;
    on_done(op);
}

void admin_create_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                        admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_CREATE, ACL_TOPIC, spec->name, cb) ||
        !require_subjects(session, req, spec) || !require_schemas(session, req, NULL, spec))
        return;
    /* Another user's stream would adopt the topic with its settings. */
    if (strncmp(spec->name, STREAM_TOPIC_PREFIX, strlen(STREAM_TOPIC_PREFIX)) == 0 &&
        !require(session, req, ACL_ALTER_CONFIGS, ACL_TOPIC, spec->name))
        return;
    audit_spec(session, req, "create-topic", "topic", spec);
    req->op.requester = creators_requester(session);
    req->op.owner = session_owner(session);
    req->op.management = spec->management;
    req->op.assignment = spec->assignment;
    req->op.assignment_count = spec->assignment_count;
    Flotilla__Author author;
    req->op.author = author_for(session, spec, &author);
    cluster_create_topic(s->cluster, &req->op, spec->name, spec->partitions, spec->replicas, spec->config,
                         spec->config_count, on_created);
    req->op.author = NULL;
}

void admin_probe_topic(const struct session *session, struct admin_req *req, const char *name, admin_cb cb)
{
    req->validate_only = true;
    if (begin(session, req, ACL_DESCRIBE, ACL_TOPIC, name, cb)) {
        req->op.requester = creators_requester(session);
        req->op.owner = req->op.requester;
        cluster_create_topic(session->service->cluster, &req->op, name, 0, 0, NULL, 0, on_done);
    }
}

void admin_create_events_topic(const struct session *session, struct admin_req *req, admin_cb cb)
{
    if (begin(session, req, ACL_DESCRIBE, ACL_TOPIC, EVENTS_TOPIC, cb))
        cluster_create_internal_topic(session->service->cluster, &req->op, EVENTS_TOPIC, 1, on_done);
}

bool admin_must_create_events_topic(const struct service *s, const char *name)
{
    return metadata_lacks_events_topic(view_metadata(s), name);
}

static bool spec_has_setting(const struct topic_spec *spec, const char *name)
{
    for (size_t i = 0; i < spec->config_count; i++)
        if (strcmp(spec->config[i].name, name) == 0)
            return true;
    return false;
}

/* Adds a reset entry to `spec` for each setting of the topic that `spec` does not mention. */
static void add_resets(struct admin_req *req, struct topic_spec *spec, const struct topic_meta *topic)
{
    struct topic_config_entry *entries =
        memory_alloc((spec->config_count + topic->settings.count) * sizeof(*entries));
    size_t count = 0;
    for (; count < spec->config_count; count++)
        entries[count] = spec->config[count];
    for (size_t i = 0; i < topic->settings.count; i++) {
        const struct topic_config_key *key = topic_config_key(topic->settings.names[i]);
        if (key != NULL && !spec_has_setting(spec, key->name) &&
            !management_keeps_setting(topic->management.manager, key->name))
            entries[count++] = (struct topic_config_entry){.name = key->name};
    }
    spec->config = req->scratch = entries;
    spec->config_count = count;
}

void admin_alter_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                       admin_cb cb)
{
    struct service *s = session->service;
    bool grows = spec->partitions > 0, configures = spec->config_count > 0 || spec->reset_other_settings ||
                                                    !management_is_empty(&spec->management);
    if (!begin(session, req, grows ? ACL_ALTER : ACL_ALTER_CONFIGS, ACL_TOPIC, spec->name, cb))
        return;
    if (grows && configures && !require(session, req, ACL_ALTER_CONFIGS, ACL_TOPIC, spec->name))
        return;
    if (!require_subjects(session, req, spec))
        return;
    const struct topic_meta *topic = metadata_topic(view_metadata(s), spec->name);
    struct topic_spec change = *spec;
    if (spec->reset_other_settings && topic != NULL && topic->settings.count > 0)
        add_resets(req, &change, topic);
    change.reset_other_settings = false; /* The change names each of them. */
    if (!require_schemas(session, req, topic, &change))
        return;
    audit_spec(session, req, "alter-topic", "topic", &change);
    req->op.requester = creators_requester(session);
    req->op.management = spec->management;
    req->op.assignment = spec->assignment;
    req->op.assignment_count = spec->assignment_count;
    Flotilla__Author author;
    req->op.author = author_for(session, spec, &author);
    cluster_alter_topic(s->cluster, &req->op, change.name, change.partitions, change.config,
                        change.config_count, on_done);
    req->op.author = NULL;
}

void admin_alter_defaults(const struct session *session, struct admin_req *req,
                          const struct topic_config_entry *config, size_t config_count, bool reset_others,
                          admin_cb cb)
{
    const struct topic_spec spec = {
        .name = "", .config = config, .config_count = config_count, .reset_other_settings = reset_others};
    if (!begin(session, req, ACL_ALTER_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_spec(session, req, "alter-defaults", "cluster", &spec);
    cluster_alter_defaults(session->service->cluster, &req->op, config, config_count, reset_others, on_done);
}

void admin_delete_topic(const struct session *session, struct admin_req *req, const char *name, admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_DELETE, ACL_TOPIC, name, cb))
        return;
    audit_change(session, req, "delete-topic", "topic", name, "");
    const struct topic_meta *topic = metadata_topic(view_metadata(s), name);
    if (topic != NULL)
        memcpy(req->topic_id, topic->id, TOPIC_ID_SIZE);
    const struct removal_spec spec = {REMOVE_TOPIC, .topic = name, .conditions = req->conditions,
                                      .session = session, .timeout_ms = admin_timeout_ms(req->timeout_ms)};
    removal_start(s, &req->op, &spec, on_done);
}

static int check_deletion(const struct session *session, const struct topic_meta *topic,
                          struct topic_access *access, struct record_deletion *d, uint64_t *offsets)
{
    if (topic == NULL)
        return view_missing_error(session->service, ERR_UNKNOWN_TOPIC);
    if (topic->internal)
        return ERR_INVALID_TOPIC;
    if (topic_config_compacts(&topic->config) && !topic_config_deletes(&topic->config) &&
        !topic->config.is_migrating)
        return ERR_UNSUPPORTED;
    struct partition_id id = partition_id_of(topic->id, (uint32_t)d->partition);
    struct route route;
    struct partition *p;
    int status = partition_router_resolve(session, &id, access, LEADER_EPOCH_ANY, &route, &p);
    if (status != 0)
        return route.kind == ROUTE_NO_LEADER && status == ERR_LEADER_NOT_AVAILABLE ? ERR_NOT_LEADER : status;

    int64_t start = partition_start_offset(p), end = partition_high_watermark(p);
    int64_t offset = d->offset == DELETE_TO_HIGH_WATERMARK ? end : d->offset;
    if (offset < 0 || offset > end)
        return ERR_OFFSET_OUT_OF_RANGE;
    d->start_offset = offset > start ? offset : start;
    *offsets += (uint64_t)partition_count_offsets(p, start, d->start_offset);
    return 0;
}

static void audit_starts(const struct session *session, struct admin_req *req, const char *name,
                         const struct cluster_partition_start *starts, size_t count)
{
    char detail[AUDITED_DETAIL_SIZE] = "start_offsets=";
    for (size_t i = 0, used = strlen(detail); i < count && used < sizeof(detail); i++)
        used += (size_t)snprintf(detail + used, sizeof(detail) - used, "%s%" PRIu32 ":%" PRId64,
                                 i > 0 ? "," : "", starts[i].index, starts[i].offset);
    audit_change(session, req, "delete-records", "topic", name, detail);
}

void admin_delete_records(const struct session *session, struct admin_req *req, const char *name,
                          struct record_deletion *deletions, size_t count, admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_DELETE, ACL_TOPIC, name, cb))
        return;
    struct topic_access access = {.operation = ACL_DELETE};
    const struct topic_meta *topic = metadata_topic(view_metadata(s), name);
    struct cluster_partition_start *starts = req->scratch = memory_alloc((count + 1) * sizeof(*starts));
    uint64_t offsets = 0;
    size_t start_count = 0;
    for (size_t i = 0; i < count; i++) {
        struct record_deletion *d = &deletions[i];
        d->status = check_deletion(session, topic, &access, d, &offsets);
        if (d->status == 0)
            starts[start_count++] = (struct cluster_partition_start){(uint32_t)d->partition, d->start_offset};
    }
    if (start_count == 0) {
        finish_locally(s, req, 0, "");
        return;
    }
    audit_starts(session, req, name, starts, start_count);
    const struct removal_spec spec = {REMOVE_RECORDS,     .topic = name,
                                      .session = session, .timeout_ms = admin_timeout_ms(req->timeout_ms),
                                      .starts = starts,   .start_count = start_count,
                                      .offsets = offsets};
    removal_start(s, &req->op, &spec, on_done);
}

/* ---- replicas ---- */

static int find_queue_storage(const struct metadata *m, const char *vhost, const char *name,
                              const struct topic_meta **topic, const char **reason)
{
    const struct queue_meta *queue = metadata_queue(m, vhost[0] != '\0' ? vhost : VHOST_DEFAULT, name);
    if (queue == NULL)
        return ERR_UNKNOWN_QUEUE;
    if (queue->inbox != NULL) {
        *topic = queue->inbox;
        return 0;
    }
    if (queue->storage == QUEUE_TRANSIENT || queue->settings.topic != NULL) {
        *reason = queue->storage == QUEUE_TRANSIENT
                      ? "the queue is transient and has no replicas"
                      : "the queue is stored in the topic that it reads; name that topic instead";
        return ERR_UNSUPPORTED;
    }
    *topic = metadata_topic_by_id(m, queue->topic_id);
    return 0;
}

int admin_find_storage(const struct session *session, enum acl_operation operation, const char *name,
                       const char *vhost, const char *queue, const struct topic_meta **topic,
                       const char **reason)
{
    const struct metadata *m;
    *topic = NULL;
    *reason = NULL;
    int status = view_whole_cluster(session, operation, &m);
    if (status != 0 || !view_is_loaded(session->service))
        return status != 0 ? status : ERR_LEADER_NOT_AVAILABLE;
    if (queue[0] != '\0')
        status = find_queue_storage(m, vhost, queue, topic, reason);
    else if ((*topic = metadata_topic(m, name)) == NULL)
        status = ERR_UNKNOWN_TOPIC;
    return status == 0 || *reason != NULL ? status : view_missing_error(session->service, status);
}

/* Lists the changes as "orders/0=1,2,4 orders/1=cancel", as far as they fit. */
static void audit_moves(const struct session *session, struct admin_req *req,
                        const struct partition_changes *changes)
{
    char detail[AUDITED_DETAIL_SIZE], ids[NODE_SET_TEXT_SIZE];
    size_t used = (size_t)snprintf(detail, sizeof(detail), "partitions=%zu", changes->count);
    for (size_t i = 0; i < changes->count && used < sizeof(detail); i++) {
        const struct partition_change *change = &changes->items[i];
        const struct topic_meta *topic =
            metadata_topic_by_id(view_metadata(session->service), change->topic_id);
        struct node_set target;
        const char *value = change->action == PARTITION_CANCEL  ? "cancel"
                            : change->action == PARTITION_UNPIN ? "unpin"
                            : node_set_parse(&target, change->target.ids, change->target.count)
                                ? node_set_format(&target, ids)
                                : "invalid";
        if (topic != NULL)
            used += (size_t)snprintf(detail + used, sizeof(detail) - used, " %s/%" PRIu32 "=%s", topic->name,
                                     change->partition, value);
    }
    audit_change(session, req, "move-partitions", "cluster", "", detail);
}

/* The audit log shows a batch as failed, with its first error, if it had no valid change. */
static void on_moved(struct cluster_op *op)
{
    struct admin_req *req = op->data;
    const struct partition_changes *changes = req->scratch;
    size_t rejected = 0;
    while (rejected < changes->count && changes->items[rejected].status != 0)
        rejected++;
    if (op->status == 0 && rejected > 0 && rejected == changes->count) {
        access_change_end(req->change, changes->items[0].status);
        req->change = NULL;
    }
    on_done(op);
}

void admin_move_partitions(const struct session *session, struct admin_req *req,
                           const struct partition_changes *changes, admin_cb cb)
{
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_moves(session, req, changes);
    req->scratch = memcpy(memory_alloc(sizeof(*changes)), changes, sizeof(*changes));
    cluster_move_partitions(session->service->cluster, &req->op, changes, on_moved);
}

void admin_set_replication_factor(const struct session *session, struct admin_req *req,
                                  const struct topic_meta *topic, uint32_t replicas, admin_cb cb)
{
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_spec(session, req, "set-replication-factor", "topic",
               &(struct topic_spec){.name = topic->name, .replicas = replicas});
    cluster_set_replication_factor(session->service->cluster, &req->op, topic->id, replicas, on_done);
}

/* ---- nodes ---- */

static void audit_node(const struct session *session, struct admin_req *req, const char *operation,
                       uint32_t node_id, const char *detail)
{
    char name[16];
    snprintf(name, sizeof(name), "%" PRIu32, node_id);
    audit_change(session, req, operation, "node", name, detail);
}

void admin_drain_node(const struct session *session, struct admin_req *req, uint32_t node_id, bool drain,
                      admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_node(session, req, drain ? "drain-node" : "undrain-node", node_id, "");
    req->op.timeout_ms = req->timeout_ms > 0 ? req->timeout_ms : TIMEOUT_DEFAULT_MS;
    cluster_drain_node(s->cluster, &req->op, node_id, drain, on_done);
}

static void on_removal_done(struct cluster_op *op)
{
    struct node_removal *removal = container_of(op, struct node_removal, req.op);
    struct error missing;
    if (op->status == 0 &&
        cluster_describe_departure(removal->service->cluster, removal->node_id, &removal->departure) != 0) {
        op->error = &missing;
        op->status = error_set(&missing, ERR_NOT_FOUND, "there is no node %" PRIu32, removal->node_id);
    }
    on_done(op);
}

void admin_remove_node(const struct session *session, struct node_removal *removal, uint32_t node_id,
                       enum removal_action action, admin_cb cb)
{
    struct cluster *cluster = session->service->cluster;
    struct admin_req *req = &removal->req;
    removal->departure = (struct node_departure){0};
    removal->service = session->service;
    removal->node_id = node_id;
    if (!begin(session, req, action == REMOVAL_DESCRIBE ? ACL_MONITOR : ACL_OPERATE, ACL_CLUSTER,
               ACL_CLUSTER_NAME, cb))
        return;
    if (action == REMOVAL_DESCRIBE) {
        cluster_refresh_nodes(cluster, &req->op, on_removal_done);
    } else if (action == REMOVAL_DEAD) {
        audit_node(session, req, "remove-dead-node", node_id, "");
        cluster_remove_dead_node(cluster, &req->op, node_id, on_removal_done);
    } else if (action == REMOVAL_CANCEL) {
        audit_node(session, req, "cancel-decommission", node_id, "");
        cluster_decommission_node(cluster, &req->op, node_id, DECOMMISSION_CANCEL, on_removal_done);
    } else {
        bool shrinks = action == REMOVAL_SHRINK;
        audit_node(session, req, "decommission-node", node_id, shrinks ? "shrink" : "");
        cluster_decommission_node(cluster, &req->op, node_id,
                                  shrinks ? DECOMMISSION_SHRINK : DECOMMISSION_START, on_removal_done);
    }
}

void admin_upgrade_cluster(const struct session *session, struct admin_req *req, admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_change(session, req, "upgrade-cluster", "cluster", "", "");
    if (view_is_loaded(s))
        cluster_upgrade(s->cluster, &req->op, on_done);
    else
        finish_locally(s, req, ERR_LEADER_NOT_AVAILABLE, "this node has not loaded the cluster metadata yet");
}

void admin_describe_balance(const struct session *session, struct admin_req *req, uint32_t view,
                            struct bytes *report, admin_cb cb)
{
    if (begin(session, req, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        cluster_describe_balance(session->service->cluster, &req->op, view, report, on_done);
}

void admin_pause_balancer(const struct session *session, struct admin_req *req, bool paused, admin_cb cb)
{
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_change(session, req, paused ? "pause-balancer" : "resume-balancer", "cluster", "", "");
    Flotilla__PauseBalancer body = FLOTILLA__PAUSE_BALANCER__INIT;
    body.paused = paused;
    cluster_submit(session->service->cluster, &req->op,
                   METADATA_COMMAND(PAUSE_BALANCER, .pause_balancer = &body), on_done);
}

int admin_may_read_losses(const struct session *session)
{
    int denial = authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return denial != 0 || view_is_loaded(session->service) ? denial : ERR_LEADER_NOT_AVAILABLE;
}

void admin_accept_loss(const struct session *session, struct admin_req *req,
                       const Flotilla__AcceptLoss *choice, admin_cb cb)
{
    char detail[AUDITED_DETAIL_SIZE];
    Flotilla__AcceptLoss body = *choice;
    if (!begin(session, req, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    snprintf(detail, sizeof(detail), "loss=%" PRIu64 " revision=%" PRIu32 " commits=%zu aborts=%zu", body.id,
             body.revision, body.n_commits, body.n_aborts);
    audit_change(session, req, "accept-loss", "cluster", "", detail);
    body.user = (char *)session->user;
    body.time_ms = cluster_time_ms(session->service->cluster);
    cluster_submit(session->service->cluster, &req->op, METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body),
                   on_done);
}

void admin_shorten_history(const struct session *session, struct admin_req *req, uint64_t window_ms,
                           uint64_t offsets_ms, admin_cb cb)
{
    struct service *s = session->service;
    char detail[AUDITED_DETAIL_SIZE];
    if (!begin(session, req, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    snprintf(detail, sizeof(detail), "window_ms=%" PRIu64 " offsets_retention_ms=%" PRIu64, window_ms,
             offsets_ms);
    audit_change(session, req, "shorten-history", "cluster", "", detail);
    if (!view_is_loaded(s)) {
        finish_locally(s, req, ERR_LEADER_NOT_AVAILABLE, "");
    } else if (cluster_write_rejection(s->cluster) != NULL) {
        finish_locally(s, req, ERR_NOT_PRIMARY, cluster_write_rejection(s->cluster));
    } else if (window_ms < s->config->archive.window_ms || offsets_ms < s->config->offsets_retention_ms) {
        finish_locally(s, req, ERR_INVALID_ARGUMENT,
                       "the history cannot be shorter than archive-window and offsets-retention; lower those "
                       "settings on all nodes first");
    } else {
        struct archive_meta wanted = *metadata_archive(view_metadata(s));
        wanted.history.window_ms = min_u64(wanted.history.window_ms, window_ms);
        wanted.history.offsets_ms = min_u64(wanted.history.offsets_ms, offsets_ms);
        wanted.history.shortenings++;
        cluster_set_archive(s->cluster, &req->op, &wanted, on_done);
    }
}

void admin_record_definitions_file(const struct session *session, struct admin_req *req, const char *digest,
                                   admin_cb cb)
{
    if (!begin(session, req, ACL_ALTER_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    audit_change(session, req, "record-definitions-file", "cluster", "", digest);
    cluster_submit(session->service->cluster, &req->op,
                   METADATA_COMMAND(RECORD_DEFINITIONS_FILE, .record_definitions_file = (char *)digest),
                   on_done);
}

void admin_command_backup(const struct session *session, struct admin_req *req, enum backup_command command,
                          admin_cb cb)
{
    static const char *const names[] = {[BACKUP_RESTART] = "restart-backup",
                                        [BACKUP_RESTART_WITH_LOSS] = "restart-backup",
                                        [BACKUP_TAKE_OVER] = "take-over-backup",
                                        [BACKUP_RELEASE] = "release-backup"};
    struct service *s = session->service;
    if (!begin(session, req, command == BACKUP_RESTART ? ACL_OPERATE : ACL_ALTER, ACL_CLUSTER,
               ACL_CLUSTER_NAME, cb))
        return;
    audit_change(session, req, names[command], "cluster", "",
                 command == BACKUP_RESTART_WITH_LOSS ? "accept_data_loss=true" : "");
    if (!view_is_loaded(s)) {
        finish_locally(s, req, ERR_LEADER_NOT_AVAILABLE, "");
    } else if (s->backup == NULL || !backup_is_expected(s->backup)) {
        finish_locally(s, req, ERR_INVALID_CONFIG,
                       "this cluster writes no archive: it lacks the setting archive, or is not the primary");
    } else {
        backup_submit(s->backup, &req->op, command, on_done);
    }
}

void admin_recover_cluster(const struct session *session, struct admin_req *req, const uint32_t *lost,
                           size_t lost_count, struct recovery_report *report, admin_cb cb)
{
    char detail[AUDITED_DETAIL_SIZE] = "lost=";
    if (!begin(session, req, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    for (size_t i = 0, used = strlen(detail); i < lost_count && used < sizeof(detail); i++)
        used +=
            (size_t)snprintf(detail + used, sizeof(detail) - used, "%s%" PRIu32, i > 0 ? "," : "", lost[i]);
    audit_change(session, req, "recover-cluster", "cluster", "", detail);
    cluster_recover(session->service->cluster, &req->op, lost, lost_count, report, on_done);
}

struct control_call {
    struct service *service;
    struct admin_req *req;
};

static void on_cores_controlled(void *data, const struct sibling_result *results, size_t count)
{
    const struct control_call *c = data;
    struct error error = {0};
    int status = siblings_check(results, count, &error);
    finish_locally(c->service, c->req, status, error.message);
}

void admin_control_node(const struct session *session, struct admin_req *req,
                        const struct node_control *control, admin_cb cb)
{
    struct service *s = session->service;
    if (!begin(session, req, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME, cb))
        return;
    char detail[96];
    snprintf(detail, sizeof(detail), "log_level=%.16s%s", control->log_level,
             control->set_blocked_peers ? " set_blocked_peers=true" : "");
    audit_node(session, req, "control-node", host_of_node(s->config->node_id), detail);
    const char *message = "";
    int status = control_check(session, control, &message);
    if (status != 0) {
        finish_locally(s, req, status, message);
        return;
    }
    Flotilla__Monitor__SiblingRequest request = FLOTILLA__MONITOR__SIBLING_REQUEST__INIT;
    request.kind = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__CONTROL;
    request.log_level = (char *)(uintptr_t)control->log_level;
    request.set_blocked_peers = control->set_blocked_peers;
    request.blocked_peers = (uint32_t *)(uintptr_t)control->blocked_peers;
    request.n_blocked_peers = control->set_blocked_peers ? control->blocked_peer_count : 0;
    control_apply(s, &request);
    req->scratch = memory_alloc(sizeof(struct control_call));
    *(struct control_call *)req->scratch = (struct control_call){s, req};
    siblings_ask(s, siblings_cores(s), &request, SIBLINGS_COMMAND_TIMEOUT_MS, on_cores_controlled,
                 req->scratch);
}
