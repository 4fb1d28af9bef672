/* The table of commands, and the application of log entries; see commands.h. */
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/log/apply.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/recovery/forks.h"
#include "node/cluster/metadata/recovery/recovery_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/metadata/shares/delegate.h"
#include "proto/error.h"
#include "proto/unknown_fields.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

/* ---- columns that depend on a command's content ---- */

static bool creates_internal_topic(const Flotilla__MetadataCommand *command)
{
    return command->create_topic->topic != NULL && command->create_topic->topic->internal;
}

static bool continues_copy(const Flotilla__MetadataCommand *command)
{
    return command->change_clone->change_case != FLOTILLA__CHANGE_CLONE__CHANGE_START;
}

static enum space_demand demand_of_create_topic(const struct metadata *m,
                                                const Flotilla__MetadataCommand *command)
{
    (void)m;
    return creates_internal_topic(command) ? SPACE_EXEMPT : SPACE_ADDITION;
}

static enum space_demand demand_of_alter_topic(const struct metadata *m,
                                               const Flotilla__MetadataCommand *command)
{
    (void)m;
    if (command->alter_topic->n_add_partitions > 0)
        return SPACE_ADDITION;
    return command->alter_topic->n_set > 0 || command->alter_topic->management != NULL ? SPACE_ADJUSTMENT
                                                                                       : SPACE_EXEMPT;
}

static enum space_demand demand_of_change_clone(const struct metadata *m,
                                                const Flotilla__MetadataCommand *command)
{
    (void)m;
    return continues_copy(command) ? SPACE_EXEMPT : SPACE_ADDITION;
}

static enum space_demand demand_of_change_schemas(const struct metadata *m,
                                                  const Flotilla__MetadataCommand *command)
{
    const Flotilla__ChangeSchemas *change = command->change_schemas;
    if (schemas_receipt(m, change->id) != NULL)
        return SPACE_EXEMPT;
    return change->action == SCHEMA_REGISTER ? SPACE_ADDITION
           : change->setting != 0            ? SPACE_ADJUSTMENT
                                             : SPACE_EXEMPT;
}

static enum space_demand demand_of_alter_user(const struct metadata *m,
                                              const Flotilla__MetadataCommand *command)
{
    (void)m;
    return command->alter_user->n_set == 0 ? SPACE_EXEMPT : SPACE_ADJUSTMENT;
}

static enum space_demand demand_of_alter_key(const struct metadata *m,
                                             const Flotilla__MetadataCommand *command)
{
    (void)m;
    return command->alter_key->remove ? SPACE_EXEMPT : SPACE_ADJUSTMENT;
}

static enum space_demand demand_of_put_policy(const struct metadata *m,
                                              const Flotilla__MetadataCommand *command)
{
    (void)m;
    return command->put_policy->is_deleted ? SPACE_EXEMPT : SPACE_ADJUSTMENT;
}

static enum space_demand demand_of_put_saved_cursor(const struct metadata *m,
                                                    const Flotilla__MetadataCommand *command)
{
    (void)m;
    return command->put_saved_cursor->expected_version != 0 ? SPACE_EXEMPT : SPACE_ADDITION;
}

static void describe_drain_node(const Flotilla__MetadataCommand *command, char *text, size_t text_size)
{
    (void)snprintf(text, text_size, "change=%s node_id=%" PRIu32,
                   command->drain_node->draining ? "drain" : "undrain", command->drain_node->node_id);
}

static void describe_remove_core(const Flotilla__MetadataCommand *command, char *text, size_t text_size)
{
    (void)snprintf(text, text_size, "change=remove_core node_id=%" PRIu32 " core=%" PRIu32,
                   host_of_node(command->remove_core->node_id), core_of_node(command->remove_core->node_id));
}

static void describe_recover(const Flotilla__MetadataCommand *command, char *text, size_t text_size)
{
    (void)snprintf(text, text_size, "change=recover lost_nodes=%zu", command->recover->n_lost);
}

static void describe_pause_balancer(const Flotilla__MetadataCommand *command, char *text, size_t text_size)
{
    (void)snprintf(text, text_size, "change=%s",
                   command->pause_balancer->paused ? "pause_balancer" : "resume_balancer");
}

/* ---- the table ---- */

#define ROW(NAME) [FLOTILLA__METADATA_COMMAND__COMMAND_##NAME]

static const struct command_type command_types[] = {
    /* Nodes and replicas. */
    ROW(REGISTER_NODE) = {COMMAND_PLANNED, command_register_node, .demand = SPACE_EXEMPT,
                          .in_any_role = true},
    ROW(ADD_NODE) = {COMMAND_PLANNED, command_add_node, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(READMIT_NODE) = {COMMAND_PLANNED, command_readmit_node, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(SET_NODE_STATE) = {COMMAND_PLANNED, command_set_node_state, .demand = SPACE_EXEMPT,
                           .in_any_role = true},
    ROW(RETIRE_NODES) = {COMMAND_PLANNED, command_retire_nodes, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(SET_TARGETS) = {COMMAND_PLANNED, command_set_targets, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(DRAIN_NODE) = {COMMAND_PLAIN, command_drain_node, command_check_drain_node, .demand = SPACE_EXEMPT,
                       .in_any_role = true, .describe = describe_drain_node},
    ROW(REMOVE_CORE) = {COMMAND_PLAIN, command_remove_core, .demand = SPACE_EXEMPT, .in_any_role = true,
                        .describe = describe_remove_core},
    ROW(REPORT_MEMBERS) = {COMMAND_PLAIN, command_report_members, .demand = SPACE_EXEMPT, .in_any_role = true,
                           .is_unlogged = true},
    ROW(RECOVER) = {COMMAND_PLAIN, command_recover, .demand = SPACE_EXEMPT, .in_any_role = true,
                    .describe = describe_recover},
    ROW(RECORD_LOSS) = {COMMAND_PLAIN, command_record_loss, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(REPORT_LOSS) = {COMMAND_PLAIN, command_report_loss, command_check_report_loss, .demand = SPACE_EXEMPT,
                        .in_any_role = true},
    ROW(ACCEPT_LOSS) = {COMMAND_AWAITED, command_accept_loss, command_check_accept_loss,
                        .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(END_LOSS) = {COMMAND_PLAIN, command_end_loss, .demand = SPACE_EXEMPT, .in_any_role = true},

    /* The cluster as a whole. */
    ROW(PAUSE_BALANCER) = {COMMAND_PLAIN, command_pause_balancer, .demand = SPACE_EXEMPT, .in_any_role = true,
                           .is_serialized = true, .describe = describe_pause_balancer},
    ROW(ALLOCATE_PRODUCER_IDS) = {COMMAND_PLAIN, command_allocate_producer_ids, .is_routine = true,
                                  .demand = SPACE_EXEMPT, .in_any_role = true, .is_unlogged = true},
    ROW(ANNOUNCE_CUT) = {COMMAND_PLAIN, command_announce_cut, .is_routine = true, .demand = SPACE_EXEMPT,
                         .in_any_role = true, .keeps_version = true, .is_unlogged = true},
    ROW(SET_ARCHIVE) = {COMMAND_PLAIN, command_set_archive, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(RAISE_FEATURE_LEVEL) = {COMMAND_PLANNED, command_raise_feature_level, .demand = SPACE_EXEMPT,
                                .in_any_role = true},
    ROW(ENCRYPT_SECRETS) = {COMMAND_PLANNED, command_encrypt_secrets, .demand = SPACE_EXEMPT,
                            .in_any_role = true},
    ROW(RECORD_DEFINITIONS_FILE) = {COMMAND_AWAITED, command_record_definitions_file, .demand = SPACE_EXEMPT,
                                    .in_any_role = true},
    ROW(SET_DEFAULTS) = {COMMAND_PLANNED, command_set_defaults, .demand = SPACE_EXEMPT},

    /* Topics and schemas. */
    ROW(CREATE_TOPIC) = {COMMAND_PLANNED, command_create_topic, .demand_of = demand_of_create_topic,
                         .in_any_role_if = creates_internal_topic},
    ROW(ALTER_TOPIC) = {COMMAND_PLANNED, command_alter_topic, .demand_of = demand_of_alter_topic},
    ROW(DELETE_TOPIC) = {COMMAND_PLANNED, command_delete_topic, .demand = SPACE_EXEMPT},
    ROW(DELETE_RECORDS) = {COMMAND_AWAITED, command_delete_records, command_check_delete_records,
                           .demand = SPACE_EXEMPT, .is_unlogged = true},
    ROW(CHANGE_CLONE) = {COMMAND_PLANNED, command_change_clone, .demand_of = demand_of_change_clone,
                         .in_any_role_if = continues_copy},
    ROW(CHANGE_SCHEMAS) = {COMMAND_PLANNED, command_change_schemas, .demand_of = demand_of_change_schemas},

    /* Users and their rights. A standby has its own. */
    ROW(ALTER_USER) = {COMMAND_ACCESS, command_alter_user, command_check_alter_user,
                       .demand_of = demand_of_alter_user, .in_any_role = true},
    ROW(SEED_USERS) = {COMMAND_ACCESS, command_seed_users, command_check_seed_users,
                       .demand = SPACE_ADJUSTMENT, .in_any_role = true},
    ROW(ALTER_KEY) = {COMMAND_ACCESS, command_alter_key, command_check_alter_key,
                      .demand_of = demand_of_alter_key, .in_any_role = true},
    ROW(CREATE_ACLS) = {COMMAND_ACCESS, command_create_acls, command_check_create_acls,
                        .demand = SPACE_ADJUSTMENT, .in_any_role = true},
    ROW(DELETE_ACLS) = {COMMAND_ACCESS, command_delete_acls, command_check_delete_acls,
                        .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(SET_PERMISSION) = {COMMAND_ACCESS, command_set_permission, command_check_set_permission,
                           .demand = SPACE_ADJUSTMENT, .in_any_role = true},
    ROW(DELETE_PERMISSION) = {COMMAND_ACCESS, command_delete_permission, command_check_delete_permission,
                              .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(ALTER_QUOTA) = {COMMAND_ACCESS, command_alter_quota, command_check_alter_quota,
                        .demand = SPACE_ADJUSTMENT, .in_any_role = true},
    ROW(ASSIGN_OWNER) = {COMMAND_ACCESS, command_assign_owner, command_check_assign_owner,
                         .demand = SPACE_ADJUSTMENT, .in_any_role = true},
    /* A repeated logout is harmless, and clients without any right must not displace the other ids. */
    ROW(LOG_OUT) = {COMMAND_ACCESS, command_log_out, .demand = SPACE_EXEMPT, .in_any_role = true,
                    .is_repeatable = true},

    /* Queues and routing. */
    ROW(CREATE_VHOST) = {COMMAND_BATCHED, command_create_vhost, .demand = SPACE_ADDITION},
    ROW(ALTER_VHOST) = {COMMAND_BATCHED, command_alter_vhost, .demand = SPACE_ADJUSTMENT},
    ROW(DELETE_VHOST) = {COMMAND_BATCHED, command_delete_vhost, .demand = SPACE_EXEMPT},
    ROW(CREATE_QUEUE) = {COMMAND_BATCHED, command_create_queue, .demand = SPACE_ADDITION},
    ROW(ALTER_QUEUE) = {COMMAND_BATCHED, command_alter_queue, .demand = SPACE_ADJUSTMENT},
    ROW(DELETE_QUEUE) = {COMMAND_BATCHED, command_delete_queue, .demand = SPACE_EXEMPT},
    ROW(LIFT_FENCES) = {COMMAND_BATCHED, command_lift_fences, .demand = SPACE_ADDITION},
    ROW(PUT_MOVE_TASK) = {COMMAND_BATCHED, command_put_move_task, .demand = SPACE_ADJUSTMENT},
    ROW(CREATE_EXCHANGE) = {COMMAND_BATCHED, command_create_exchange, .demand = SPACE_ADDITION},
    ROW(ALTER_EXCHANGE) = {COMMAND_BATCHED, command_alter_exchange, .demand = SPACE_ADJUSTMENT},
    ROW(RENEW_EXCHANGE) = {COMMAND_BATCHED, command_renew_exchange, .demand = SPACE_ADJUSTMENT},
    ROW(DELETE_EXCHANGE) = {COMMAND_BATCHED, command_delete_exchange, .demand = SPACE_EXEMPT},
    ROW(ADD_BINDING) = {COMMAND_BATCHED, command_add_binding, .demand = SPACE_ADDITION},
    ROW(ALTER_SUBSCRIPTION) = {COMMAND_BATCHED, command_alter_subscription, .demand = SPACE_ADJUSTMENT},
    ROW(REMOVE_BINDING) = {COMMAND_BATCHED, command_remove_binding, .demand = SPACE_EXEMPT},
    ROW(PUT_POLICY) = {COMMAND_BATCHED, command_put_policy, .demand_of = demand_of_put_policy},
    ROW(ALTER_GROUP) = {COMMAND_BATCHED, command_alter_group, .demand = SPACE_ADJUSTMENT},
    /* In every role, transient queues must end with their owners, and readers must be able to reconnect. */
    ROW(END_OWNER) = {COMMAND_BATCHED, command_end_owner, .demand = SPACE_EXEMPT, .in_any_role = true},
    ROW(PUT_SAVED_CURSOR) = {COMMAND_BATCHED, command_put_saved_cursor,
                             .demand_of = demand_of_put_saved_cursor, .in_any_role = true},
};

const struct command_type *command_type_of(const Flotilla__MetadataCommand *command)
{
    size_t index = command->command_case;
    bool is_known =
        index < sizeof command_types / sizeof command_types[0] && command_types[index].apply != NULL;
    return is_known ? &command_types[index] : NULL;
}

/* ---- one command ---- */

static bool is_retry(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return command->id != 0 && access_was_applied(m->access, command->id);
}

int command_check(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const struct command_type *type = command_type_of(command);
    if (is_retry(c->m, command))
        return 0;
    /* This comes first, so that a denial does not reveal what exists. */
    int rc = command->delegate != NULL ? delegate_check_command(c, command) : 0;
    return rc != 0 || type->check == NULL ? rc : type->check(c, command);
}

void command_describe(const Flotilla__MetadataCommand *command, char *text, size_t text_size)
{
    const struct command_type *type = command_type_of(command);
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(command->base.descriptor, command->command_case);
    if (type->is_unlogged)
        text[0] = '\0';
    else if (type->describe != NULL)
        type->describe(command, text, text_size);
    else
        (void)snprintf(text, text_size, "change=%s", field->name);
}

static bool needs_primary(const Flotilla__MetadataCommand *command)
{
    const struct command_type *type = command_type_of(command);
    return !type->in_any_role && (type->in_any_role_if == NULL || !type->in_any_role_if(command));
}

bool command_is_permitted(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return m->archive->role == ROLE_PRIMARY || !needs_primary(command);
}

/* A retry is exempt, because its sender must learn that it succeeded. */
static enum space_demand demand_of(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const struct command_type *type = command_type_of(command);
    if (is_retry(m, command))
        return SPACE_EXEMPT;
    enum space_demand demand = type->demand_of != NULL ? type->demand_of(m, command) : type->demand;
    /* The reserve for adjustments is not for delegates. */
    return demand == SPACE_ADJUSTMENT && command->delegate != NULL ? SPACE_ADDITION : demand;
}

static int apply_command(struct metadata *m, const Flotilla__MetadataCommand *command, bool is_batched)
{
    const struct command_type *type = command_type_of(command);
    if ((type->kind == COMMAND_BATCHED) != is_batched)
        return ERR_INVALID_ARGUMENT;
    if (!command_is_permitted(m, command))
        return ERR_NOT_PRIMARY;
    if (is_retry(m, command))
        return 0;
    int rc = command_check(&(struct command_check){.m = m}, command);
    if (rc == 0)
        rc = type->apply(m, command);
    if (rc == 0 && type->kind == COMMAND_ACCESS) {
        if (!type->is_repeatable)
            access_remember(m->access, command->id);
        m->access->version++;
    }
    return rc;
}

/* ---- log entries ---- */

static bool batch_was_applied(const struct metadata *m, const Flotilla__CommandBatch *batch)
{
    const Flotilla__QueueReceipt *last = metadata_queue_receipt(m, batch->sender);
    return last != NULL && last->sequence >= batch->sequence;
}

bool metadata_entry_is_permitted(const struct metadata *m, const Flotilla__MetadataEntry *entry)
{
    if (m->archive->is_frozen)
        return false; /* The switch would lose the change. */
    if (entry->batch == NULL)
        return command_is_permitted(m, entry->command);
    for (size_t i = 0; i < entry->batch->n_commands; i++)
        if (command_is_permitted(m, entry->batch->commands[i]))
            return true;
    return m->archive->role == ROLE_PRIMARY || batch_was_applied(m, entry->batch);
}

bool metadata_entry_needs_primary(const struct metadata *m, const Flotilla__MetadataEntry *entry)
{
    if (entry->batch == NULL)
        return needs_primary(entry->command);
    for (size_t i = 0; i < entry->batch->n_commands; i++)
        if (needs_primary(entry->batch->commands[i]))
            return !batch_was_applied(m, entry->batch);
    return false;
}

/* A batch passes or fails as a whole, so a mixed one has the middle limit. */
enum space_demand metadata_entry_demand(const struct metadata *m, const Flotilla__MetadataEntry *entry)
{
    const Flotilla__CommandBatch *batch = entry->batch;
    if (batch == NULL)
        return demand_of(m, entry->command);
    if (batch->n_commands == 0 || batch_was_applied(m, batch))
        return SPACE_EXEMPT;
    enum space_demand first = demand_of(m, batch->commands[0]);
    for (size_t i = 1; i < batch->n_commands; i++)
        if (demand_of(m, batch->commands[i]) != first)
            return SPACE_ADJUSTMENT;
    return first;
}

/* Each command succeeds or fails on its own. The results are stored as the sender's receipt. The sender reads
 * them from its own metadata, so a lost response loses no result, and the receipt's sequence number keeps a
 * repeated or delayed batch from being applied. */
static int apply_batch(struct metadata *m, const Flotilla__CommandBatch *batch)
{
    int32_t errors[QUEUE_BATCH_CHANGES_MAX];
    uint64_t queue_ids[QUEUE_BATCH_CHANGES_MAX];
    if (batch->n_commands > QUEUE_BATCH_CHANGES_MAX)
        return ERR_TOO_LARGE;
    if (batch_was_applied(m, batch))
        return 0;
    queues_begin_batch(m, batch);
    for (size_t i = 0; i < batch->n_commands; i++) {
        errors[i] = apply_command(m, batch->commands[i], true);
        queue_ids[i] = queues_receipt_id(m, batch->commands[i], errors[i]);
    }
    Flotilla__QueueReceipt receipt = FLOTILLA__QUEUE_RECEIPT__INIT;
    receipt.sender = batch->sender;
    receipt.sequence = batch->sequence;
    receipt.n_errors = receipt.n_queue_ids = batch->n_commands;
    receipt.errors = errors;
    receipt.queue_ids = queue_ids;
    queues_end_batch(m, &receipt);
    return 0;
}

static bool is_known(const Flotilla__MetadataEntry *entry)
{
    if (unknown_fields_find(&entry->base) != NULL)
        return false;
    if (entry->batch == NULL)
        return entry->command != NULL && command_type_of(entry->command) != NULL;
    for (size_t i = 0; i < entry->batch->n_commands; i++)
        if (command_type_of(entry->batch->commands[i]) == NULL)
            return false;
    return true;
}

int metadata_apply(struct metadata *m, const void *packed, size_t size)
{
    Flotilla__MetadataEntry *entry = flotilla__metadata_entry__unpack(NULL, size, packed);
    if (entry == NULL)
        return ERR_CORRUPT;
    int rc = !is_known(entry)                         ? ERR_UNSUPPORTED_VERSION
             : !metadata_entry_is_permitted(m, entry) ? ERR_NOT_PRIMARY
             : entry->batch != NULL                   ? apply_batch(m, entry->batch)
                                                      : apply_command(m, entry->command, false);
    if (rc == 0 && (entry->batch != NULL || !command_type_of(entry->command)->keeps_version)) {
        m->version++;
        if (entry->batch == NULL && !command_type_of(entry->command)->is_routine)
            m->version_without_queues = m->version;
    }
    flotilla__metadata_entry__free_unpacked(entry, NULL);
    return rc;
}
