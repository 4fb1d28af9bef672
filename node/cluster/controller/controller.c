/* Serves administrative requests on the controller. It validates each request against the metadata, makes the
 * decisions that must be recorded in the command (placement, Raft group ids), proposes the command to the
 * metadata log, and responds once the command is applied. */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/controller/placement.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/nodes/join.h"
#include "node/cluster/role.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PLACING_MAX = 256,
    /* A request may spend half of the attempt timeout in the queue. The other half is reserved for the
     * commit, because the sender ignores a response that arrives after the timeout. */
    PLACING_WAIT_MAX_MS = ATTEMPT_TIMEOUT_MS / 2,
};

/* ---- responses ---- */

static void finish(struct controller_request *r, int status)
{
    if (status == 0) {
        r->cb(r->data, 0, &r->reply);
    } else {
        r->cb(r->data, status, NULL);
    }
    for (size_t i = 0; i < r->reply.n_rejected_changes; i++) {
        free(r->reply.rejected_changes[i]);
    }
    free(r->reply.rejected_changes);
    flotilla__controller_request__free_unpacked(r->request, NULL);
    free(r);
}

int controller_reject(struct controller_request *r, int error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(r->message, sizeof r->message, format, arguments);
    va_end(arguments);
    r->reply.error = error;
    r->reply.message = r->message;
    return error;
}

/* ---- proposing ---- */

static bool needs_private_topics(const Flotilla__ChangeQueues *batch)
{
    for (size_t i = 0; i < batch->n_changes; i++) {
        const Flotilla__QueueChange *change = batch->changes[i];
        if (change->change_case == FLOTILLA__QUEUE_CHANGE__CHANGE_CREATE_QUEUE &&
            change->create_queue->partitions > 0) {
            return true;
        }
    }
    return false;
}

bool controller_needs_placement(const Flotilla__ControllerRequest *request)
{
    if (request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_QUEUES) {
        return needs_private_topics(request->change_queues);
    }
    return request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CREATE_TOPIC ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_PAUSE_BALANCER ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_DECOMMISSION ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_TOPIC ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_MOVE_PARTITIONS ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_SET_REPLICATION_FACTOR ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_COPY ||
           request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_DEFAULTS;
}

/* Adds the result of an applied change of the schema registry to the response. Returns 0 or an error. */
static int read_schema_receipt(struct controller_request *r)
{
    const struct schema_receipt *receipt =
        schemas_receipt(r->cluster->metadata_log.metadata, r->request->change_schemas->id);
    if (receipt == NULL) {
        return ERR_OUTCOME_UNKNOWN;
    }
    r->reply.schema_id = receipt->id;
    r->reply.schema_version = receipt->version;
    return 0;
}

static void on_applied(struct metadata_log_proposal *p, int status)
{
    struct controller_request *r = p->data;
    struct cluster *c = r->cluster;
    bool placed = controller_needs_placement(r->request);
    r->reply.version = p->version;
    r->reply.first_producer_id = p->first_producer_id;
    if (status == 0 && p->result == ERR_IN_USE && r->request->if_unused) {
        (void)controller_reject(r, p->result, "a queue is attached to the topic; delete the queue first");
    } else if (status == 0 && p->result != 0) {
        (void)controller_reject(r, p->result, "%s", cluster_error_text(c, p->result));
    } else if (status == 0 && r->summary[0] != '\0') {
        LOG(c->logger, LOG_INFO, "metadata changed", "%s", r->summary);
    }
    if (status == 0 && p->result == 0 &&
        r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN) {
        c->controller.joins_total++;
    }
    if (status == 0 && p->result == 0 &&
        r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS) {
        status = read_schema_receipt(r);
    }
    finish(r, status);
    if (placed) {
        c->controller.is_placing = false;
        controller_place_next(c);
    }
}

bool controller_propose(struct controller_request *r, const Flotilla__MetadataCommand *command)
{
    if (!archive_permits(r->cluster->metadata_log.metadata, command)) {
        (void)controller_reject(r, ERR_NOT_PRIMARY, "%s", cluster_error_text(r->cluster, ERR_NOT_PRIMARY));
        finish(r, 0);
        return false;
    }
    r->proposal.data = r;
    int rc = metadata_log_propose(&r->cluster->metadata_log, &r->proposal, command, on_applied);
    if (rc == ERR_TOO_LARGE) {
        (void)controller_reject(r, rc, METADATA_FULL_TEXT);
        finish(r, 0);
    } else if (rc != 0) {
        finish(r, rc);
    }
    return rc == 0;
}

void controller_respond(struct controller_request *r)
{
    r->reply.version = metadata_version(r->cluster->metadata_log.metadata);
    finish(r, 0);
}

static bool propose_queue_changes(struct controller_request *r)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_QUEUES;
    command.change_queues = r->request->change_queues;
    return controller_propose(r, &command);
}

/* These changes pass through the placement queue, so that a schema that loses a race never enters the log. */
static enum plan_result plan_schemas(struct controller_request *r, Flotilla__MetadataCommand *command)
{
    const struct metadata *m = r->cluster->metadata_log.metadata;
    Flotilla__ChangeSchemas *change = r->request->change_schemas;
    if (env_sabotaged(r->cluster->env, SABOTAGE_SCHEMA_REVISION_IGNORED)) {
        change->revision = metadata_schema_revision(m, change->subject);
    }
    r->reply.error = schemas_check(m, change, r->message, sizeof r->message);
    r->reply.message = r->message;
    (void)snprintf(r->summary, sizeof r->summary, "change=change_schemas");
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_SCHEMAS;
    command->change_schemas = change;
    return r->reply.error == 0 ? PLAN_PROPOSE : PLAN_RESPOND;
}

static enum plan_result make_plan(struct controller_request *r, struct plan *plan,
                                  Flotilla__MetadataCommand *command)
{
    switch (r->request->request_case) {
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CREATE_TOPIC:
        return plan_create(r, plan, command);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_TOPIC:
        return plan_alter(r, plan, command);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS:
        return plan_schemas(r, command);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_COPY:
        return plan_copy(r, plan, command);
    default:
        return plan_defaults(r, plan, command);
    }
}

static bool propose_planned(struct controller_request *r)
{
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_PAUSE_BALANCER) {
        return balancer_propose_pause(r);
    }
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN) {
        return admit_propose(r);
    }
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_QUEUES) {
        plan_private_topics(r);
        return propose_queue_changes(r);
    }
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_DECOMMISSION) {
        return leave_serve_decommission(r);
    }
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_MOVE_PARTITIONS) {
        return reassign_propose_moves(r);
    }
    if (r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_SET_REPLICATION_FACTOR) {
        return reassign_propose_factor(r);
    }
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    struct plan plan = {0};
    enum plan_result result = make_plan(r, &plan, &command);
    bool proposed = false;
    if (result == PLAN_PROPOSE) {
        proposed = controller_propose(r, &command);
    } else {
        controller_respond(r);
    }
    plan_free(&plan);
    return proposed;
}

/* ---- the placement queue ---- */

static struct controller_request *first_queued(struct controller *controller)
{
    return LIST_ITEM(list_first(&controller->placing), struct controller_request, node);
}

static struct controller_request *dequeue(struct controller *controller)
{
    struct controller_request *r = first_queued(controller);
    list_remove(&r->node);
    controller->placing_count--;
    return r;
}

/* Fails requests that have been queued too long; their senders retry. Otherwise the controller would execute
 * every queued retry of a request, even after its sender has given up. */
static void reject_overdue(struct cluster *c)
{
    struct controller *controller = &c->controller;
    uint64_t now = env_now_ns(c->env);
    while (!list_empty(&controller->placing) &&
           now - first_queued(controller)->queued_ns > PLACING_WAIT_MAX_MS * NS_PER_MS) {
        finish(dequeue(controller), ERR_OVERLOADED);
    }
}

static void enqueue_placement(struct controller_request *r)
{
    struct cluster *c = r->cluster;
    reject_overdue(c);
    if (c->controller.placing_count == PLACING_MAX) {
        finish(r, ERR_OVERLOADED);
        return;
    }
    r->queued_ns = env_now_ns(c->env);
    list_push(&c->controller.placing, &r->node);
    c->controller.placing_count++;
    controller_place_next(c);
}

/* Placement waits until all founders are in the metadata. The nodes of a new cluster are added one at a
 * time, and a topic that was placed earlier would permanently have too few replicas. */
void controller_place_next(struct cluster *c)
{
    struct controller *controller = &c->controller;
    reject_overdue(c);
    while (controller_knows_all_nodes(c) && !controller->is_placing && !controller->is_creating_offsets &&
           !list_empty(&controller->placing)) {
        struct controller_request *r = dequeue(controller);
        /* Set the flag before the call, because a response callback may submit the next request
         * synchronously. */
        controller->is_placing = true;
        controller->is_placing = propose_planned(r);
    }
}

/* ---- requests that need no placement ---- */

/* Returns false if the request names a different topic id. This happens when the topic was deleted and
 * recreated under the same name after the request was sent. */
static bool topic_id_matches(const struct controller_request *r, const struct topic_meta *topic)
{
    const ProtobufCBinaryData *id = &r->request->topic_id;
    return id->len != TOPIC_ID_SIZE || memcmp(id->data, topic->id, TOPIC_ID_SIZE) == 0;
}

static void serve_delete(struct controller_request *r)
{
    const char *name = r->request->delete_topic;
    const struct topic_meta *topic = metadata_topic(r->cluster->metadata_log.metadata, name);
    if (topic == NULL || !topic_id_matches(r, topic)) {
        (void)controller_reject(r, ERR_UNKNOWN_TOPIC, "there is no topic %.249s", name);
        controller_respond(r);
        return;
    }
    if (topic->internal) {
        (void)controller_reject(r, ERR_INVALID_ARGUMENT,
                                "%s is internal: coordinators keep their state in it", name);
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=delete_topic topic=%s", topic->name);
    uint8_t id[TOPIC_ID_SIZE];
    memcpy(id, topic->id, sizeof id);
    Flotilla__DeleteTopic body = FLOTILLA__DELETE_TOPIC__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.id = (ProtobufCBinaryData){sizeof id, id};
    /* Applying the command decides, because the creation of a queue may be in flight before it. */
    body.if_unused = r->request->if_unused;
    body.removal = r->request->removal;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_TOPIC;
    command.delete_topic = &body;
    (void)controller_propose(r, &command);
}

static void serve_drain(struct controller_request *r)
{
    Flotilla__DrainNode *body = r->request->drain_node;
    if (metadata_host(r->cluster->metadata_log.metadata, body->node_id) == NULL) {
        (void)controller_reject(r, ERR_NOT_FOUND, "there is no node %" PRIu32, body->node_id);
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=%s node_id=%" PRIu32,
                   body->draining ? "drain" : "undrain", body->node_id);
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DRAIN_NODE;
    command.drain_node = body;
    (void)controller_propose(r, &command);
}

static void serve_register(struct controller_request *r)
{
    Flotilla__RegisterNode *body = r->request->register_node;
    if (body->node == NULL || (metadata_node(r->cluster->metadata_log.metadata, body->node->id) == NULL &&
                               !peers_is_unregistered_founder(r->cluster, body->node->id))) {
        (void)controller_reject(
            r, ERR_NOT_FOUND,
            "the node is not a node of this cluster: start it with --join and an empty data directory");
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=register node_id=%" PRIu32, body->node->id);
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REGISTER_NODE;
    command.register_node = body;
    (void)controller_propose(r, &command);
}

static void serve_allocate(struct controller_request *r)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALLOCATE_PRODUCER_IDS;
    command.allocate_producer_ids = r->request->allocate_producer_ids;
    (void)controller_propose(r, &command);
}

static void serve_report_members(struct controller_request *r)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REPORT_MEMBERS;
    command.report_members = r->request->report_members;
    (void)controller_propose(r, &command);
}

static void serve_set_archive(struct controller_request *r)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_SET_ARCHIVE;
    command.set_archive = r->request->set_archive;
    (void)snprintf(r->summary, sizeof r->summary, "change=set_archive");
    (void)controller_propose(r, &command);
}

/* Records a step of a recovery (recovery/recovery.h), whose node has checked that the nodes are lost, or
 * a forced recovery (reconciler.c). */
static void serve_recover(struct controller_request *r)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RECOVER;
    command.recover = r->request->recover;
    (void)snprintf(r->summary, sizeof r->summary, "change=recover lost_nodes=%zu forced=%d",
                   command.recover->n_lost, command.recover->is_forced);
    (void)controller_propose(r, &command);
}

static void serve_delete_records(struct controller_request *r)
{
    Flotilla__DeleteRecords *body = r->request->delete_records;
    bool known = body->id.len == TOPIC_ID_SIZE &&
                 metadata_topic_by_id(r->cluster->metadata_log.metadata, body->id.data) != NULL;
    if (!known) {
        (void)controller_reject(r, ERR_UNKNOWN_TOPIC, "there is no such topic");
        controller_respond(r);
        return;
    }
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_RECORDS;
    command.delete_records = body;
    (void)controller_propose(r, &command);
}

/* Raises the feature level. The sender has already verified that every node has prepared (upgrade.h). */
static void serve_raise_level(struct controller_request *r)
{
    Flotilla__RaiseFeatureLevel *body = r->request->raise_feature_level;
    if (body->level > r->cluster->self.feature_levels.max) {
        (void)controller_reject(r, ERR_UPGRADE_BLOCKED,
                                "node %" PRIu32 " is too old for feature level %" PRIu32, r->cluster->self.id,
                                body->level);
    }
    if (r->reply.error != 0 || body->level <= metadata_feature_level(r->cluster->metadata_log.metadata)) {
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=upgrade feature_level=%" PRIu32, body->level);
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RAISE_FEATURE_LEVEL;
    command.raise_feature_level = body;
    (void)controller_propose(r, &command);
}

static void serve_change_access(struct controller_request *r)
{
    const struct metadata *m = r->cluster->metadata_log.metadata;
    const Flotilla__ChangeAccessPlan *plan = r->request->change_access;
    Flotilla__ChangeAccess change = *plan->change;
    uint8_t salt_secret[SALT_SECRET_SIZE];
    if (metadata_needs_salt_secret(m, &change)) {
        env_random_bytes(r->cluster->env, salt_secret, sizeof salt_secret);
        change.salt_secret = (ProtobufCBinaryData){sizeof salt_secret, salt_secret};
    }
    char reason[sizeof r->message];
    int rc = metadata_check_access(m, &change, reason, sizeof reason);
    if (rc != 0) {
        (void)controller_reject(r, rc, "%s", reason);
    }
    if (rc != 0 || plan->only_check) {
        controller_respond(r);
        return;
    }
    /* The audit log of the requesting node has the details. */
    const ProtobufCFieldDescriptor *kind =
        protobuf_c_message_descriptor_get_field(change.base.descriptor, change.change_case);
    (void)snprintf(r->summary, sizeof r->summary, "change=%s", kind->name);
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_ACCESS;
    command.change_access = &change;
    (void)controller_propose(r, &command);
}

static void on_leadership_confirmed(struct read_index_req *read, int status)
{
    struct controller_request *r = read->data;
    if (status == 0) {
        controller_respond(r);
    } else {
        finish(r, ERR_NOT_LEADER);
    }
}

static void serve_read_version(struct controller_request *r)
{
    r->read.data = r;
    if (raft_group_read_index(r->cluster->metadata_log.group, &r->read, on_leadership_confirmed) != 0) {
        finish(r, ERR_NOT_LEADER);
    }
}

static void serve(struct controller_request *r)
{
    char reason[sizeof r->message];
    int rc = request_check_size(r->request, reason, sizeof reason);
    if (rc != 0) {
        (void)controller_reject(r, rc, "%s", reason);
        controller_respond(r);
        return;
    }
    if (controller_needs_placement(r->request)) {
        enqueue_placement(r);
        return;
    }
    switch (r->request->request_case) {
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_QUEUES:
        (void)propose_queue_changes(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_READ_VERSION:
        serve_read_version(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_DESCRIBE_BALANCE:
        balancer_serve_report(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_DELETE_TOPIC:
        serve_delete(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_DRAIN_NODE:
        serve_drain(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_REMOVE_DEAD_NODE:
        leave_serve_remove_dead(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_REMOVE_CORE:
        leave_serve_remove_core(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_REGISTER_NODE:
        serve_register(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALLOCATE_PRODUCER_IDS:
        serve_allocate(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_RECOVER:
        serve_recover(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_SET_ARCHIVE:
        serve_set_archive(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_DELETE_RECORDS:
        serve_delete_records(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_RAISE_FEATURE_LEVEL:
        serve_raise_level(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_REPORT_MEMBERS:
        serve_report_members(r);
        break;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_ACCESS:
        serve_change_access(r);
        break;
    default:
        (void)controller_reject(
            r, ERR_UNSUPPORTED,
            "the controller does not support this request because it runs an older version");
        controller_respond(r);
        break;
    }
}

void controller_serve(struct cluster *c, const void *request, size_t size, controller_response_cb cb,
                      void *data)
{
    if (!c->metadata_log.is_ready || c->phase != CLUSTER_RUNNING) {
        cb(data, ERR_NOT_LEADER, NULL);
        return;
    }
    Flotilla__ControllerRequest *unpacked = flotilla__controller_request__unpack(NULL, size, request);
    if (unpacked == NULL) {
        cb(data, ERR_PROTOCOL, NULL);
        return;
    }
    struct controller_request *r = memory_zalloc(sizeof *r);
    r->cluster = c;
    r->request = unpacked;
    r->cb = cb;
    r->data = data;
    flotilla__controller_response__init(&r->reply);
    list_init(&r->node);
    serve(r);
}

void controller_close(struct cluster *c)
{
    while (!list_empty(&c->controller.placing)) {
        finish(dequeue(&c->controller), ERR_NOT_LEADER);
    }
}

/* ---- requests from other nodes ---- */

static void respond(void *data, int status, const Flotilla__ControllerResponse *response)
{
    rpc_respond(data, status, &(struct rpc_body){.header = status == 0 ? &response->base : NULL});
}

void controller_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    controller_serve(data, request->header, request->header_size, respond, call);
}
