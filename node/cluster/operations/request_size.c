/* Limits the size of controller requests, because their contents are sent to peers and stored in the metadata
 * log and in every snapshot. The limits do not apply to commands that are already committed. */
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/management_record.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/operations/partition_change.h"
#include "node/cluster/operations/pending.h"
#include "proto/error.h"
#include "proto/label.h"
#include <string.h>

/* Length limit for values other than lists. The longest number has 19 digits. */
enum { SETTING_VALUE_MAX = 32 };

static int check_topic_name(const char *name, int code, struct error *error)
{
    if (strlen(name) <= TOPIC_NAME_MAX) {
        return 0;
    }
    return error_set(error, code, "%s", error_text(code));
}

static int check_setting(const char *name, const char *value, struct error *error)
{
    if (label_key(name) != NULL) {
        return label_usage_add(&(struct label_usage){0}, name, value, error);
    }
    if (strlen(name) > TOPIC_NAME_MAX) {
        return error_set(error, ERR_INVALID_CONFIG, "unknown setting %.64s...", name);
    }
    const struct topic_config_key *key = topic_config_key(name);
    size_t limit = key != NULL && key->type == TOPIC_CONFIG_LIST ? TOPIC_CONFIG_VALUE_MAX : SETTING_VALUE_MAX;
    limit = key != NULL && key->text_max > 0 ? key->text_max : limit;
    if (strlen(value) > limit) {
        return error_set(error, ERR_INVALID_CONFIG, "%.64s=%.*s...: too long, allowed: at most %zu bytes",
                         name, SETTING_VALUE_MAX, value, limit);
    }
    return 0;
}

static int check_settings(Flotilla__TopicConfigRecord *const *set, size_t set_count, char *const *reset,
                          size_t reset_count, struct error *error)
{
    size_t labels = 0;
    for (size_t i = 0; i < set_count + reset_count; i++) {
        labels += label_key(i < set_count ? set[i]->name : reset[i - set_count]) != NULL;
    }
    /* One change can replace all labels. */
    size_t limit = TOPIC_CONFIG_ENTRIES_MAX + (labels < 2 * LABELS_MAX ? labels : 2 * LABELS_MAX);
    if (set_count + reset_count > limit) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "%zu settings in one change, allowed: at most %zu; name each once",
                         set_count + reset_count, limit);
    }
    int rc = 0;
    for (size_t i = 0; i < set_count && rc == 0; i++) {
        rc = check_setting(set[i]->name, set[i]->value, error);
    }
    for (size_t i = 0; i < reset_count && rc == 0; i++) {
        rc = check_setting(reset[i], "", error);
    }
    return rc;
}

size_t replica_list_sent_count(const struct replica_list *list)
{
    return list->count <= PARTITION_REPLICAS_MAX ? list->count : PARTITION_REPLICAS_MAX + 1;
}

static int check_listed_partitions(size_t count, int code, struct error *error)
{
    if (count <= PARTITION_CHANGES_MAX) {
        return 0;
    }
    return error_set(error, code, "%zu partitions in one request, allowed: at most %d", count,
                     PARTITION_CHANGES_MAX);
}

static int check_management(const Flotilla__Management *change, struct error *error)
{
    struct merged_management merged;
    return management_merge_record(&merged, NULL, change, RULES_OF_TOPICS, error);
}

static int check_create(const Flotilla__CreateTopicPlan *plan, struct error *error)
{
    int rc = check_topic_name(plan->name, ERR_INVALID_TOPIC, error);
    rc = rc != 0 ? rc : check_management(plan->management, error);
    rc = rc != 0 ? rc : check_listed_partitions(plan->n_assignment, ERR_INVALID_PARTITIONS, error);
    return rc != 0 ? rc : check_settings(plan->config, plan->n_config, NULL, 0, error);
}

static int check_alter(const Flotilla__AlterTopicPlan *plan, struct error *error)
{
    int rc = check_topic_name(plan->name, ERR_UNKNOWN_TOPIC, error);
    rc = rc != 0 ? rc : check_management(plan->management, error);
    rc = rc != 0 ? rc : check_listed_partitions(plan->n_assignment, ERR_INVALID_PARTITIONS, error);
    return rc != 0 ? rc : check_settings(plan->set, plan->n_set, plan->reset, plan->n_reset, error);
}

static int check_defaults(const Flotilla__AlterDefaultsPlan *plan, struct error *error)
{
    return check_settings(plan->set, plan->n_set, plan->reset, plan->n_reset, error);
}

/* An unknown command would stop the metadata replica of every node. */
static int check_command(const Flotilla__MetadataCommand *command, bool is_batched, struct error *error)
{
    const struct command_type *type = command_type_of(command);
    if (type == NULL || type->kind == COMMAND_PLANNED || (type->kind == COMMAND_BATCHED) != is_batched) {
        return error_set(
            error, ERR_INVALID_ARGUMENT,
            "the request has a command that is unknown, or that a node may not send in this way");
    }
    size_t size = definition_size(&command->base),
           limit = is_batched ? (size_t)QUEUE_CHANGE_BYTES_MAX : (size_t)COMMAND_BYTES_MAX;
    /* The cluster's own commands must pass at any size: a recovery may list every partition. */
    if (size > limit && type->kind != COMMAND_PLAIN) {
        return error_set(error, ERR_TOO_LARGE,
                         "the change has %zu bytes, allowed: at most %zu; split it into smaller requests",
                         size, limit);
    }
    return 0;
}

static int check_batch(const Flotilla__CommandBatch *batch, struct error *error)
{
    if (batch->n_commands > QUEUE_BATCH_CHANGES_MAX) {
        return error_set(error, ERR_INVALID_ARGUMENT, "the batch has more than %d commands",
                         QUEUE_BATCH_CHANGES_MAX);
    }
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < batch->n_commands; i++) {
        rc = check_command(batch->commands[i], true, error);
    }
    return rc;
}

int request_check_size(const Flotilla__ControllerRequest *request, struct error *error)
{
    switch (request->request_case) {
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CREATE_TOPIC:
        return check_create(request->create_topic, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_TOPIC:
        return check_alter(request->alter_topic, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_DEFAULTS:
        return check_defaults(request->alter_defaults, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_DELETE_TOPIC:
        return check_topic_name(request->delete_topic, ERR_UNKNOWN_TOPIC, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_COMMAND:
        return check_command(request->command, false, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_BATCH:
        return check_batch(request->batch, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_MOVE_PARTITIONS:
        return check_listed_partitions(request->move_partitions->n_changes, ERR_TOO_LARGE, error);
    case FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_SCHEMAS:
        return schema_check_size(request->change_schemas->schema, error);
    default:
        return 0;
    }
}
