/* Implements the administrative operations of cluster.h. Each one sends a request to the controller and then
 * waits until this node has applied the change, so the caller can rely on the change as soon as the operation
 * succeeds. A change of definitions also waits until no other node can miss it (peer_wait.h). Creating or
 * altering a topic then waits for its partition leaders, and draining waits until the node leads nothing. */
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/management_record.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/operations/pending.h"
#include "node/cluster/operations/queue_batches.h"
#include "node/cluster/operations/schema_changes.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/routing/peer_wait.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum operation_kind {
    OPERATION_CREATE,
    OPERATION_ALTER,
    OPERATION_DELETE,
    OPERATION_DRAIN,
    OPERATION_RAISE_LEVEL,
    OPERATION_CHANGE_ACCESS,
    OPERATION_AWAITED,
    OPERATION_PLAIN,
    OPERATION_CHANGE_SCHEMAS,
};

struct controller_operation {
    struct list node;
    struct cluster *cluster;
    struct cluster_op *op;
    enum operation_kind kind;
    /* The controller has responded, and this node is waiting for the change to take effect. */
    bool has_response;
    bool is_due; /* True until the current run of operations_step has visited this operation. */
    bool drain;
    bool has_conflict; /* The change was rejected. See is_conflict. */
    uint32_t node_id;
    uint64_t version;    /* The metadata version that contains the change. */
    uint32_t leaderless; /* Index of the partition that had no leader at the last check. */
    struct peer_wait *peers;
    uint64_t deadline_ns;
    struct env_timer timer;
    void (*read)(void *data, const Flotilla__ControllerResponse *response);
    void *read_data;
    char name[TOPIC_NAME_MAX + 1];
};

void topic_id_generate(struct env *env, uint8_t id[TOPIC_ID_SIZE])
{
    env_random_bytes(env, id, TOPIC_ID_SIZE);
    id[6] = (uint8_t)((id[6] & 0x0f) | 0x40);
    id[8] = (uint8_t)((id[8] & 0x3f) | 0x80);
}

/* ---- finishing ---- */

__attribute__((format(printf, 3, 4))) static void finish(struct controller_operation *o, int status,
                                                         const char *format, ...)
{
    struct cluster_op *op = o->op;
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&op->async, format, arguments);
    va_end(arguments);
    op->status = status;
    if (status != 0 && o->kind == OPERATION_RAISE_LEVEL) {
        op->status = ERR_TIMED_OUT; /* The request may have had an effect. */
        operation_warn_no_rollback(op);
    }
    list_remove(&o->node);
    env_timer_stop(cluster_env(o->cluster), &o->timer);
    peer_wait_release(o->peers);
    free(o->read_data);
    free(o);
    async_complete(&op->async, op->status);
}

/* ---- waiting for the change to take effect ---- */

struct leadership_count {
    const struct cluster *cluster;
    uint32_t node_id;
    uint32_t led;       /* Number of Raft groups that the node leads. */
    uint32_t immovable; /* Number of led groups that have no other replica. */
};

static void count_led(void *data, const struct topic_meta *topic)
{
    struct leadership_count *count = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *partition = &topic->partitions[i];
        if (host_of_node(cluster_leader(count->cluster, partition->raft_group_id, NULL)) == count->node_id) {
            const struct node_set voters = partition_voters(partition);
            count->led++;
            count->immovable += node_set_host_count(&voters) == 1 ? 1 : 0;
        }
    }
}

static struct leadership_count leadership_of(const struct cluster *c, uint32_t node_id)
{
    struct leadership_count count = {.cluster = c, .node_id = node_id};
    metadata_each_stored_topic(cluster_metadata(c), count_led, &count);
    if (host_of_node(cluster_controller(c)) == node_id) {
        count.led++;
        count.immovable += peers_of(c)->voters.count == 1 ? 1 : 0;
    }
    return count;
}

static void check_drained(struct controller_operation *o, bool is_late)
{
    struct leadership_count count = leadership_of(o->cluster, o->node_id);
    o->op->still_leads = count.led;
    if (!o->drain) {
        finish(o, 0, "%s", "");
    } else if (count.led == 0) {
        finish(o, 0, "node %" PRIu32 " leads nothing", o->node_id);
    } else if (count.led == count.immovable) {
        finish(o, 0, "node %" PRIu32 " still leads %" PRIu32 " groups that have no other replica", o->node_id,
               count.led);
    } else if (is_late) {
        finish(o, ERR_TIMED_OUT, "node %" PRIu32 " is draining and still leads %" PRIu32 " groups",
               o->node_id, count.led);
    }
}

static uint32_t count_leaderless(const struct cluster *c, const struct topic_meta *topic)
{
    uint32_t leaderless = 0;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        leaderless += cluster_leader(c, topic->partitions[i].raft_group_id, NULL) == 0 ? 1 : 0;
    }
    return leaderless;
}

/* Returns true if every partition has a leader. This runs after each leader change, so to avoid quadratic
 * cost it starts at the partition that had no leader last time. */
static bool have_leaders(struct controller_operation *o, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t at = (o->leaderless + i) % topic->partition_count;
        if (cluster_leader(o->cluster, topic->partitions[at].raft_group_id, NULL) == 0) {
            o->leaderless = at;
            return false;
        }
    }
    return true;
}

static void check_leaders(struct controller_operation *o, bool is_late)
{
    const struct topic_meta *topic = metadata_topic_by_id(cluster_metadata(o->cluster), o->op->topic_id);
    if (topic == NULL) {
        finish(o, ERR_UNKNOWN_TOPIC, "topic %s was deleted during the operation", o->name);
        return;
    }
    if (have_leaders(o, topic)) {
        finish(o, 0, "%s", "");
    } else if (is_late) {
        finish(o, ERR_TIMED_OUT,
               "topic %s exists, but %" PRIu32 " of its %" PRIu32 " partitions have no leader yet", o->name,
               count_leaderless(o->cluster, topic), topic->partition_count);
    }
}

static bool changes_definitions(const struct controller_operation *o)
{
    switch (o->kind) {
    case OPERATION_DRAIN:
    case OPERATION_RAISE_LEVEL:
    case OPERATION_PLAIN:
        return false;
    case OPERATION_CREATE:
    case OPERATION_DELETE:
        return !env_sabotaged(cluster_env(o->cluster), SABOTAGE_TOPIC_CHANGE_UNAWAITED);
    case OPERATION_CHANGE_SCHEMAS:
        return !env_sabotaged(cluster_env(o->cluster), SABOTAGE_STALE_CONTRACT);
    default:
        return true;
    }
}

static bool awaits_peers(struct controller_operation *o)
{
    if (o->peers == NULL && changes_definitions(o)) {
        o->peers = peer_wait_start(o->cluster, o->version);
    }
    return o->peers != NULL && !peer_wait_is_done(o->peers);
}

/* A late node cannot fail the change, which is committed. The caller gets a remark instead. */
static void finish_access_change(struct controller_operation *o)
{
    char late[160];
    peer_wait_name_late(o->peers, late, sizeof late);
    finish(o, 0, "%s%s", late[0] != '\0' ? "the change is stored, but may not be in effect yet on " : "",
           late);
}

/* Finishes with the status and the message that the cluster_op has already. */
static void finish_rejected(struct controller_operation *o)
{
    finish(o, o->op->status, "%s", o->op->error->message);
}

/* Finishes the operation if the change has taken effect, or if the deadline has passed (`is_late`). */
static void check(struct controller_operation *o, bool is_late)
{
    if (metadata_version(cluster_metadata(o->cluster)) < o->version) {
        /* A failed metadata replica will never catch up. */
        if (is_late || cluster_metadata_log(o->cluster)->has_failed) {
            finish(o, ERR_TIMED_OUT, "%s change is committed, but this node has not caught up with it yet",
                   o->has_conflict ? "a conflicting" : "the");
        }
        return;
    }
    if (o->has_conflict && o->kind == OPERATION_CHANGE_SCHEMAS) {
        finish(o, ERR_CONFLICT, "%s", error_text(ERR_CONFLICT));
        return;
    }
    if (awaits_peers(o)) {
        if (is_late && o->kind == OPERATION_CHANGE_ACCESS) {
            finish_access_change(o);
        } else if (is_late) {
            finish(o, ERR_TIMED_OUT, "%s change is committed, but not all nodes have confirmed it yet",
                   o->has_conflict ? "a conflicting" : "the");
        }
        return;
    }
    if (o->has_conflict) {
        finish_rejected(o);
        return;
    }
    switch (o->kind) {
    case OPERATION_CREATE:
    case OPERATION_ALTER:
        check_leaders(o, is_late);
        break;
    case OPERATION_DELETE:
    case OPERATION_RAISE_LEVEL:
    case OPERATION_AWAITED:
    case OPERATION_PLAIN:
    case OPERATION_CHANGE_SCHEMAS:
        finish(o, 0, "%s", "");
        break;
    case OPERATION_CHANGE_ACCESS:
        finish_access_change(o);
        break;
    case OPERATION_DRAIN:
        check_drained(o, is_late);
        break;
    }
}

void operations_step(struct cluster *c)
{
    LIST_FOR_EACH (node, &operations_of(c)->pending) {
        LIST_ITEM(node, struct controller_operation, node)->is_due = true;
    }
    /* Each visited operation moves to the end of the queue. This is safe even if a callback finishes other
     * operations or starts new ones, which do not have is_due set. */
    while (!list_empty(&operations_of(c)->pending)) {
        struct controller_operation *o =
            LIST_ITEM(list_first(&operations_of(c)->pending), struct controller_operation, node);
        if (!o->is_due) {
            break;
        }
        o->is_due = false;
        list_remove(&o->node);
        list_push(&operations_of(c)->pending, &o->node);
        if (o->has_response) {
            check(o, false);
        }
    }
}

static void on_deadline(struct env_timer *timer)
{
    check(container_of(timer, struct controller_operation, timer), true);
}

/* ---- the controller's response ---- */

/* Returns true if the error shows that an earlier attempt, whose response was lost, deleted the topic. */
static bool is_done_already(const struct controller_operation *o, int error, bool uncertain)
{
    return uncertain && o->kind == OPERATION_DELETE && error == ERR_UNKNOWN_TOPIC;
}

/* Returns true if the caller will rely on the change that caused the rejection: it uses the topic that
 * exists, or checks its schema again. The operation then waits for that change. */
static bool is_conflict(const struct controller_operation *o, int error)
{
    return (o->kind == OPERATION_CREATE && error == ERR_TOPIC_EXISTS && !o->op->only_check) ||
           (o->kind == OPERATION_CHANGE_SCHEMAS && error == ERR_CONFLICT);
}

static void on_response(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct controller_operation *o = data;
    if (status != 0) {
        finish(o, controller_failure(status), "%s", controller_failure_text(controller_failure(status)));
        return;
    }
    o->has_conflict = is_conflict(o, response->error);
    if (o->has_conflict) {
        o->op->status = response->error;
        async_explain_text(&o->op->async, response->message);
    } else if (response->error != 0 && !is_done_already(o, response->error, uncertain)) {
        finish(o, response->error, "%s", response->message);
        return;
    }
    if (response->topic_id.len == TOPIC_ID_SIZE) {
        memcpy(o->op->topic_id, response->topic_id.data, TOPIC_ID_SIZE);
    }
    o->op->partitions = response->partitions;
    o->op->replicas = response->replicas;
    o->op->schema_id = response->schema_id;
    o->op->schema_version = response->schema_version;
    if (o->read != NULL) {
        o->read(o->read_data, response);
    }
    if (o->op->only_check) {
        finish(o, 0, "%s", "");
        return;
    }
    if (o->kind == OPERATION_CREATE && !o->has_conflict && response->replicas == 2) {
        LOG(cluster_logger(o->cluster), LOG_WARN, "a topic with two replicas tolerates no failure; use three",
            "topic=%s", o->name);
    }
    o->version = response->version;
    o->has_response = true;
    uint64_t now = env_now_ns(cluster_env(o->cluster));
    env_timer_start(cluster_env(o->cluster), &o->timer, o->deadline_ns > now ? o->deadline_ns - now : 0,
                    on_deadline);
    cluster_wake(o->cluster);
}

void operations_close(struct cluster *c)
{
    while (!list_empty(&operations_of(c)->pending)) {
        struct controller_operation *o =
            LIST_ITEM(list_first(&operations_of(c)->pending), struct controller_operation, node);
        if (o->kind == OPERATION_CHANGE_ACCESS && o->peers != NULL) {
            finish_access_change(o);
        } else {
            finish(o, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
        }
        requests_close(c); /* The callback may have started another operation. */
    }
}

/* ---- starting ---- */

static void on_rejected(struct env_timer *timer)
{
    finish_rejected(container_of(timer, struct controller_operation, timer));
}

static void begin(struct cluster *c, struct cluster_op *op, enum operation_kind kind, const char *name,
                  const Flotilla__ControllerRequest *request, uint64_t timeout_ms,
                  void (*cb)(struct cluster_op *op), struct controller_operation *o)
{
    timeout_ms = timeout_ms != 0 ? timeout_ms : OPERATION_TIMEOUT_MS;
    if (cb != NULL) /* Otherwise this is a later phase of a pending operation. */
        cluster_op_begin(op, cluster_env(c), cb);
    op->private_ = o;
    o->cluster = c;
    o->op = op;
    o->kind = kind;
    (void)snprintf(o->name, sizeof o->name, "%s", name);
    o->deadline_ns = env_now_ns(cluster_env(c)) + timeout_ms * NS_PER_MS;
    list_push(&operations_of(c)->pending, &o->node);
    struct error rejection;
    op->status = request_check_size(request, &rejection);
    if (op->status == 0) {
        op->status = metadata_log_check_level(cluster_metadata_log(c), &request->base, &rejection);
    }
    if (op->status != 0) {
        async_explain_with(&op->async, &rejection);
        /* The callback must not run inside this call. */
        env_timer_start(cluster_env(c), &o->timer, 0, on_rejected);
        async_submitted(&op->async);
        return;
    }
    Flotilla__ControllerRequest sent = *request;
    if (op->requester != NULL) {
        sent.requester = (char *)op->requester;
    }
    request_send(c, &sent, timeout_ms, on_response, o);
    async_submitted(&op->async);
}

static struct controller_operation *submit_as(struct cluster *c, struct cluster_op *op,
                                              enum operation_kind kind,
                                              const Flotilla__MetadataCommand *command, uint64_t timeout_ms,
                                              void (*cb)(struct cluster_op *op))
{
    struct controller_operation *o = memory_zalloc(sizeof *o);
    Flotilla__MetadataCommand identified = *command;
    if (kind == OPERATION_CHANGE_ACCESS && !env_sabotaged(cluster_env(c), SABOTAGE_ACCESS_CHANGE_REPEATED)) {
        env_random_bytes(cluster_env(c), &identified.id, sizeof identified.id);
    }
    Flotilla__ControllerRequest request = request_for_command(&identified);
    request.only_check = op->only_check;
    begin(c, op, kind, "", &request, timeout_ms, cb, o);
    return o;
}

void cluster_submit(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *command,
                    void (*cb)(struct cluster_op *op))
{
    switch (command_type_of(command)->kind) {
    case COMMAND_BATCHED:
        queue_batches_add(c, op, command, cb);
        break;
    case COMMAND_ACCESS:
        (void)submit_as(c, op, OPERATION_CHANGE_ACCESS, command, op->timeout_ms, cb);
        break;
    case COMMAND_AWAITED:
        (void)submit_as(c, op, OPERATION_AWAITED, command, op->timeout_ms, cb);
        break;
    case COMMAND_PLAIN:
    case COMMAND_PLANNED: /* request_check_size rejects it. */
        (void)submit_as(c, op, OPERATION_PLAIN, command, op->timeout_ms, cb);
        break;
    }
}

/* The settings that a request sets and resets, as protobuf structs that point to the caller's strings. */
struct setting_changes {
    Flotilla__TopicConfigRecord *records;
    Flotilla__TopicConfigRecord **set;
    char **reset;
    size_t set_count;
    size_t reset_count;
};

static void changes_fill(struct setting_changes *s, const struct topic_config_entry *config, size_t count)
{
    *s = (struct setting_changes){
        .records = memory_zalloc((count + 1) * sizeof *s->records),
        .set = memory_zalloc((count + 1) * sizeof *s->set),
        .reset = memory_zalloc((count + 1) * sizeof *s->reset),
    };
    for (size_t i = 0; i < count; i++) {
        if (config[i].value == NULL) {
            s->reset[s->reset_count] = (char *)config[i].name;
            s->reset_count++;
            continue;
        }
        Flotilla__TopicConfigRecord *record = &s->records[s->set_count];
        flotilla__topic_config_record__init(record);
        record->name = (char *)config[i].name;
        record->value = (char *)config[i].value;
        record->operation = config[i].operation;
        s->set[s->set_count] = record;
        s->set_count++;
    }
}

static void changes_free(struct setting_changes *s)
{
    free(s->records);
    free(s->set);
    free(s->reset);
}

/* Returns the operation's assignment as protobuf structs that point to the caller's ids. The caller frees the
 * result, which is one block. */
static Flotilla__ReplicaList **encode_assignment(const struct cluster_op *op)
{
    size_t count = op->assignment_count;
    Flotilla__ReplicaList **list = memory_zalloc((count + 1) * (sizeof *list + sizeof **list));
    Flotilla__ReplicaList *records = (Flotilla__ReplicaList *)(void *)(list + count + 1);
    for (size_t i = 0; i < count; i++) {
        list[i] = &records[i];
        flotilla__replica_list__init(list[i]);
        list[i]->node_ids = (uint32_t *)op->assignment[i].ids;
        list[i]->n_node_ids = replica_list_sent_count(&op->assignment[i]);
        list[i]->names_cores = op->assignment[i].names_cores;
    }
    return list;
}

void cluster_create_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                          uint32_t replicas, const struct topic_config_entry *config, size_t config_count,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__CreateTopicPlan plan = FLOTILLA__CREATE_TOPIC_PLAN__INIT;
    struct setting_changes settings;
    changes_fill(&settings, config, config_count);
    topic_id_generate(cluster_env(c), op->topic_id);
    plan.name = (char *)name;
    plan.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, op->topic_id};
    plan.partitions = partitions;
    plan.author = op->author;
    plan.replicas = replicas;
    if (op->owner != NULL) {
        plan.owner = (char *)op->owner;
    }
    plan.management = management_encode(&op->management);
    plan.assignment = encode_assignment(op);
    plan.n_assignment = op->assignment_count;
    plan.only_check = op->only_check;
    /* Resets are dropped, because a new topic starts with the defaults. */
    plan.n_config = settings.set_count;
    plan.config = settings.set;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_CREATE_TOPIC;
    request.create_topic = &plan;
    begin(c, op, OPERATION_CREATE, name, &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
    free(plan.assignment);
    free(plan.management);
    changes_free(&settings);
}

void cluster_create_internal_topic(struct cluster *c, struct cluster_op *op, const char *name,
                                   uint32_t partitions, void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__CreateTopicPlan plan = FLOTILLA__CREATE_TOPIC_PLAN__INIT;
    plan.name = (char *)name;
    plan.partitions = partitions;
    plan.internal = true;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_CREATE_TOPIC;
    request.create_topic = &plan;
    begin(c, op, OPERATION_CREATE, name, &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
}

void cluster_delete_topic(struct cluster *c, struct cluster_op *op, const char *name,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_DELETE_TOPIC;
    request.delete_topic = (char *)name;
    request.if_unused = op->if_unused;
    request.removal = op->removal;
    /* Include the topic id: the request may be delayed, and the name may belong to a new topic by then. */
    const struct topic_meta *topic = metadata_topic(cluster_metadata(c), name);
    if (topic != NULL) {
        request.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)topic->id};
    }
    begin(c, op, OPERATION_DELETE, name, &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
}

void cluster_alter_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                         const struct topic_config_entry *config, size_t config_count,
                         void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__AlterTopicPlan plan = FLOTILLA__ALTER_TOPIC_PLAN__INIT;
    struct setting_changes settings;
    changes_fill(&settings, config, config_count);
    plan.name = (char *)name;
    plan.author = op->author;
    plan.partitions = partitions;
    plan.management = management_encode(&op->management);
    plan.assignment = encode_assignment(op);
    plan.n_assignment = op->assignment_count;
    plan.only_check = op->only_check;
    plan.n_set = settings.set_count;
    plan.set = settings.set;
    plan.n_reset = settings.reset_count;
    plan.reset = settings.reset;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_TOPIC;
    request.alter_topic = &plan;
    begin(c, op, OPERATION_ALTER, name, &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
    free(plan.assignment);
    free(plan.management);
    changes_free(&settings);
}

void cluster_alter_defaults(struct cluster *c, struct cluster_op *op, const struct topic_config_entry *config,
                            size_t config_count, bool replace, void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__AlterDefaultsPlan plan = FLOTILLA__ALTER_DEFAULTS_PLAN__INIT;
    struct setting_changes settings;
    changes_fill(&settings, config, config_count);
    plan.replace = replace;
    plan.only_check = op->only_check;
    plan.n_set = settings.set_count;
    plan.set = settings.set;
    plan.n_reset = settings.reset_count;
    plan.reset = settings.reset;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_DEFAULTS;
    request.alter_defaults = &plan;
    begin(c, op, OPERATION_AWAITED, "", &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
    changes_free(&settings);
}

void cluster_delete_records(struct cluster *c, struct cluster_op *op, const uint8_t topic_id[TOPIC_ID_SIZE],
                            const struct cluster_partition_start *starts, size_t count,
                            void (*cb)(struct cluster_op *op))
{
    Flotilla__DeleteRecords body = FLOTILLA__DELETE_RECORDS__INIT;
    Flotilla__PartitionStart *records = memory_zalloc((count + 1) * sizeof *records);
    Flotilla__PartitionStart **list = memory_zalloc((count + 1) * sizeof *list);
    for (size_t i = 0; i < count; i++) {
        flotilla__partition_start__init(&records[i]);
        records[i].index = starts[i].index;
        records[i].offset = starts[i].offset;
        list[i] = &records[i];
    }
    body.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)topic_id};
    body.n_starts = count;
    body.starts = list;
    cluster_submit(c, op, METADATA_COMMAND(DELETE_RECORDS, .delete_records = &body), cb);
    free(list);
    free(records);
}

void cluster_drain_node(struct cluster *c, struct cluster_op *op, uint32_t host_id, bool drain,
                        void (*cb)(struct cluster_op *op))
{
    Flotilla__DrainNode body = FLOTILLA__DRAIN_NODE__INIT;
    body.node_id = host_id;
    body.draining = drain;
    struct controller_operation *o = submit_as(
        c, op, OPERATION_DRAIN, METADATA_COMMAND(DRAIN_NODE, .drain_node = &body), op->timeout_ms, cb);
    o->node_id = host_id;
    o->drain = drain;
}

void cluster_change_schemas(struct cluster *c, struct cluster_op *op, const struct schema_change *change,
                            void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__ChangeSchemas body = FLOTILLA__CHANGE_SCHEMAS__INIT;
    struct arena arena;
    arena_init(&arena, SIZE_MAX);
    env_random_bytes(cluster_env(c), &body.id, sizeof body.id);
    body.action = change->action;
    body.subject = (char *)change->subject;
    body.revision = change->revision;
    body.version = change->version;
    body.schema = change->action == SCHEMA_REGISTER ? schema_encode(&change->schema, &arena) : NULL;
    body.setting = change->setting;
    body.force = change->force;
    body.creator = change->creator;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS;
    request.change_schemas = &body;
    begin(c, op, OPERATION_CHANGE_SCHEMAS, "", &request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
    arena_close(&arena);
}

void operation_raise_feature_level(struct cluster *c, struct cluster_op *op, uint64_t timeout_ms)
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__RaiseFeatureLevel body = FLOTILLA__RAISE_FEATURE_LEVEL__INIT;
    body.level = op->feature_level;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_RAISE_FEATURE_LEVEL;
    request.raise_feature_level = &body;
    begin(c, op, OPERATION_RAISE_LEVEL, "", &request, timeout_ms, NULL,
          memory_zalloc(sizeof(struct controller_operation)));
}

void operation_change_membership(struct cluster *c, struct cluster_op *op,
                                 const Flotilla__ControllerRequest *request,
                                 void (*cb)(struct cluster_op *op))
{
    begin(c, op, OPERATION_PLAIN, "", request, op->timeout_ms, cb,
          memory_zalloc(sizeof(struct controller_operation)));
}

void operation_read_response(struct cluster_op *op,
                             void (*read)(void *data, const Flotilla__ControllerResponse *response),
                             void *data)
{
    struct controller_operation *o = op->private_;
    o->read = read;
    o->read_data = data;
}

void operation_warn_no_rollback(struct cluster_op *op)
{
    async_explain(
        &op->async,
        "the upgrade is incomplete and rollback is no longer possible; run the upgrade again (%.168s)",
        op->error->message);
}
