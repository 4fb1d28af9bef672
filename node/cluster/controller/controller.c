/* Serves administrative requests on the controller. It validates each request against the metadata, makes the
 * decisions that must be recorded in the command (placement, Raft group ids), proposes the command to the
 * metadata log, and responds once the command is applied. */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/controller/placement.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/operations/pending.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/role/role.h"
#include "node/cluster/role/role_state.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/unknown_fields.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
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

int controller_reject_with(struct controller_request *r, const struct error *error)
{
    r->reply.error = error_copy(&r->error, error);
    r->reply.message = r->error.message;
    return r->reply.error;
}

int controller_reject(struct controller_request *r, int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&r->error, code, format, arguments);
    va_end(arguments);
    return controller_reject_with(r, &r->error);
}

int controller_reject_at_limit(struct controller_request *r, int code, unsigned limit)
{
    limit_reached(cluster_env(r->cluster), limit);
    return controller_reject(r, code, "%s", limit_message(cluster_env(r->cluster), limit));
}

/* ---- proposing ---- */

static bool needs_private_topics(const Flotilla__CommandBatch *batch)
{
    for (size_t i = 0; i < batch->n_commands; i++) {
        const Flotilla__MetadataCommand *change = batch->commands[i];
        if (change->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE &&
            change->create_queue->partitions > 0) {
            return true;
        }
    }
    return false;
}

/* Adds the result of an applied change of the schema registry to the response. Returns 0 or an error. */
static int read_schema_receipt(struct controller_request *r)
{
    const struct schema_receipt *receipt =
        schemas_receipt(cluster_metadata(r->cluster), r->request->change_schemas->id);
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
        LOG(cluster_logger(c), LOG_INFO, "metadata changed", "%s", r->summary);
    }
    if (status == 0 && p->result == 0 &&
        r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN) {
        controller_state_of(c)->joins_total++;
    }
    if (status == 0 && p->result == 0 &&
        r->request->request_case == FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS) {
        status = read_schema_receipt(r);
    }
    finish(r, status);
    if (placed) {
        controller_state_of(c)->is_placing = false;
        controller_place_next(c);
    }
}

static bool propose_entry(struct controller_request *r, const Flotilla__MetadataEntry *entry)
{
    int rc = role_check_entry(r->cluster, entry);
    if (rc == ERR_NOT_PRIMARY) {
        (void)controller_reject(r, ERR_NOT_PRIMARY, "%s", cluster_error_text(r->cluster, ERR_NOT_PRIMARY));
        finish(r, 0);
        return false;
    }
    r->proposal.data = r;
    if (rc == 0) {
        rc = metadata_log_propose(cluster_metadata_log(r->cluster), &r->proposal, entry, on_applied);
    }
    if (rc == ERR_TOO_LARGE) {
        (void)controller_reject_at_limit(r, rc, LIMIT_METADATA_BYTES);
        finish(r, 0);
    } else if (rc != 0) {
        finish(r, rc);
    }
    return rc == 0;
}

bool controller_propose(struct controller_request *r, const Flotilla__MetadataCommand *command)
{
    return propose_entry(r, METADATA_ENTRY(command));
}

void controller_respond(struct controller_request *r)
{
    r->reply.version = metadata_version(cluster_metadata(r->cluster));
    finish(r, 0);
}

static bool propose_command(struct controller_request *r)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    Flotilla__MetadataCommand command = *r->request->command;
    uint8_t salt_secret[SALT_SECRET_SIZE];
    if (metadata_needs_salt_secret(m, &command)) {
        env_random_bytes(cluster_env(r->cluster), salt_secret, sizeof salt_secret);
        command.salt_secret = (ProtobufCBinaryData){sizeof salt_secret, salt_secret};
    }
    r->reply.error = command_check(&(struct command_check){m, &r->error}, &command);
    r->reply.message = r->error.message;
    if (r->reply.error != 0 || r->request->only_check) {
        controller_respond(r);
        return false;
    }
    command_describe(&command, r->summary, sizeof r->summary);
    return controller_propose(r, &command);
}

static bool propose_batch(struct controller_request *r)
{
    if (needs_private_topics(r->request->batch)) {
        plan_private_topics(r);
    }
    return propose_entry(r, METADATA_BATCH_ENTRY(r->request->batch));
}

/* These changes pass through the placement queue, so that a schema that loses a race never enters the log. */
static enum plan_result plan_schemas(struct controller_request *r, struct plan *plan,
                                     Flotilla__MetadataCommand *command)
{
    (void)plan;
    const struct metadata *m = cluster_metadata(r->cluster);
    Flotilla__ChangeSchemas *change = r->request->change_schemas;
    if (env_sabotaged(cluster_env(r->cluster), SABOTAGE_SCHEMA_REVISION_IGNORED)) {
        change->revision = metadata_schema_revision(m, change->subject);
    }
    r->reply.error = schemas_check(m, change, &r->error);
    r->reply.message = r->error.message;
    (void)snprintf(r->summary, sizeof r->summary, "change=change_schemas");
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_SCHEMAS;
    command->change_schemas = change;
    return r->reply.error == 0 ? PLAN_PROPOSE : PLAN_RESPOND;
}

static bool propose_request(struct controller_request *r)
{
    const struct request_type *type = request_type_of(r->request);
    if (type->propose != NULL) {
        return type->propose(r);
    }
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    struct plan plan = {0};
    enum plan_result result = type->plan(r, &plan, &command);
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
    struct controller *controller = controller_state_of(c);
    uint64_t now = env_now_ns(cluster_env(c));
    while (!list_empty(&controller->placing) &&
           now - first_queued(controller)->queued_ns > PLACING_WAIT_MAX_MS * NS_PER_MS) {
        finish(dequeue(controller), ERR_OVERLOADED);
    }
}

static void enqueue_placement(struct controller_request *r)
{
    struct cluster *c = r->cluster;
    reject_overdue(c);
    if (!limit_admits(cluster_env(c), LIMIT_PLACEMENTS, controller_state_of(c)->placing_count + 1)) {
        finish(r, ERR_OVERLOADED);
        return;
    }
    r->queued_ns = env_now_ns(cluster_env(c));
    list_push(&controller_state_of(c)->placing, &r->node);
    controller_state_of(c)->placing_count++;
    controller_place_next(c);
}

/* Placement waits until all founders are in the metadata. The nodes of a new cluster are added one at a
 * time, and a topic that was placed earlier would permanently have too few replicas. */
void controller_place_next(struct cluster *c)
{
    struct controller *controller = controller_state_of(c);
    reject_overdue(c);
    while (controller_knows_all_nodes(c) && !controller->is_placing && !controller->is_creating_offsets &&
           !list_empty(&controller->placing)) {
        struct controller_request *r = dequeue(controller);
        /* Set the flag before the call, because a response callback may submit the next request
         * synchronously. */
        controller->is_placing = true;
        controller->is_placing = propose_request(r);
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
    const struct topic_meta *topic = metadata_topic(cluster_metadata(r->cluster), name);
    if (topic == NULL || !topic_id_matches(r, topic)) {
        (void)controller_reject(r, ERR_UNKNOWN_TOPIC, "there is no topic %.249s", name);
        controller_respond(r);
        return;
    }
    if (topic->internal) {
        (void)controller_reject(r, ERR_INVALID_ARGUMENT, "%s is internal: %s", name,
                                topic_holds_events(topic) ? "only its retention deletes its records"
                                                          : "coordinators keep their state in it");
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=delete_topic topic=%s", topic->name);
    uint8_t id[TOPIC_ID_SIZE];
    memcpy(id, topic->id, sizeof id);
    Flotilla__DeleteTopic body = FLOTILLA__DELETE_TOPIC__INIT;
    body.id = (ProtobufCBinaryData){sizeof id, id};
    /* Applying the command decides, because the creation of a queue may be in flight before it. */
    body.if_unused = r->request->if_unused;
    body.removal = r->request->removal;
    (void)controller_propose(r, METADATA_COMMAND(DELETE_TOPIC, .delete_topic = &body));
}

static void serve_register(struct controller_request *r)
{
    Flotilla__RegisterNode *body = r->request->register_node;
    if (body->node == NULL || (metadata_node(cluster_metadata(r->cluster), body->node->id) == NULL &&
                               !peers_is_unregistered_founder(r->cluster, body->node->id))) {
        (void)controller_reject(
            r, ERR_NOT_FOUND,
            "the node is not a node of this cluster: see docs/how-to/nodes.md to add its machine");
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=register node_id=%" PRIu32, body->node->id);
    (void)controller_propose(r, METADATA_COMMAND(REGISTER_NODE, .register_node = body));
}

/* Raises the feature level. The sender has already verified that every node has prepared (upgrade.h). */
static void serve_raise_level(struct controller_request *r)
{
    Flotilla__RaiseFeatureLevel *body = r->request->raise_feature_level;
    if (body->level > cluster_self_node(r->cluster)->max_feature_level) {
        (void)controller_reject(r, ERR_UPGRADE_BLOCKED,
                                "node %" PRIu32 " is too old for feature level %" PRIu32,
                                cluster_self(r->cluster), body->level);
    }
    if (r->reply.error != 0 || body->level <= metadata_feature_level(cluster_metadata(r->cluster))) {
        controller_respond(r);
        return;
    }
    (void)snprintf(r->summary, sizeof r->summary, "change=upgrade feature_level=%" PRIu32, body->level);
    (void)controller_propose(r, METADATA_COMMAND(RAISE_FEATURE_LEVEL, .raise_feature_level = body));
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
    if (raft_group_read_index(cluster_metadata_log(r->cluster)->group, &r->read, on_leadership_confirmed) !=
        0) {
        finish(r, ERR_NOT_LEADER);
    }
}

/* ---- the table of requests ---- */

static void serve_describe_balance(struct controller_request *r)
{
    controller_state_of(r->cluster)->describe_balance(r);
}

#define REQUEST(NAME) [FLOTILLA__CONTROLLER_REQUEST__REQUEST_##NAME]

static const struct request_type request_types[] = {
    REQUEST(COMMAND) = {.propose = propose_command},
    REQUEST(BATCH) = {.propose = propose_batch},
    REQUEST(CREATE_TOPIC) = {.plan = plan_create},
    REQUEST(ALTER_TOPIC) = {.plan = plan_alter},
    REQUEST(ALTER_DEFAULTS) = {.plan = plan_defaults},
    REQUEST(CHANGE_SCHEMAS) = {.plan = plan_schemas},
    REQUEST(CHANGE_CLONE) = {.plan = plan_clone},
    REQUEST(JOIN) = {.propose = admit_propose},
    REQUEST(DECOMMISSION) = {.propose = leave_serve_decommission},
    REQUEST(MOVE_PARTITIONS) = {.propose = reassign_propose_moves},
    REQUEST(SET_REPLICATION_FACTOR) = {.propose = reassign_propose_factor},
    REQUEST(DELETE_TOPIC) = {.serve = serve_delete},
    REQUEST(REGISTER_NODE) = {.serve = serve_register},
    REQUEST(REMOVE_DEAD_NODE) = {.serve = leave_serve_remove_dead},
    REQUEST(RAISE_FEATURE_LEVEL) = {.serve = serve_raise_level},
    REQUEST(READ_VERSION) = {.serve = serve_read_version},
    REQUEST(DESCRIBE_BALANCE) = {.serve = serve_describe_balance},
};

const struct request_type *request_type_of(const Flotilla__ControllerRequest *request)
{
    size_t index = request->request_case;
    return index > 0 && index < sizeof request_types / sizeof request_types[0] ? &request_types[index] : NULL;
}

bool controller_needs_placement(const Flotilla__ControllerRequest *request)
{
    switch (request->request_case) {
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_COMMAND:
        return command_type_of(request->command)->is_serialized;
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_BATCH:
        return needs_private_topics(request->batch);
    default:
        return request_type_of(request)->serve == NULL;
    }
}

/* A plan would ignore such a field, and a command would carry it into the log, where it stops the replicas. A
 * join is exempt, because its sender cannot know the cluster's feature level. */
static bool has_unknown_field(const Flotilla__ControllerRequest *request)
{
    return request->request_case != FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN &&
           unknown_fields_find(&request->base) != NULL;
}

static void serve(struct controller_request *r)
{
    const struct request_type *type = request_type_of(r->request);
    struct error error;
    int rc = type != NULL && !has_unknown_field(r->request)
                 ? request_check_size(r->request, &error)
                 : error_set(&error, ERR_UNSUPPORTED,
                             "the controller does not support this request because it runs an older version");

    if (rc != 0) {
        (void)controller_reject_with(r, &error);
        controller_respond(r);
    } else if (type->serve != NULL) {
        type->serve(r);
    } else if (controller_needs_placement(r->request)) {
        enqueue_placement(r);
    } else {
        (void)propose_request(r);
    }
}

void controller_serve(struct cluster *c, const void *request, size_t size, controller_response_cb cb,
                      void *data)
{
    if (!cluster_metadata_log(c)->is_ready || cluster_phase(c) != CLUSTER_RUNNING) {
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
    while (!list_empty(&controller_state_of(c)->placing)) {
        finish(dequeue(controller_state_of(c)), ERR_NOT_LEADER);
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
