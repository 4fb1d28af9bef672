/* Applies the commands for virtual hosts, queues, exchanges, bindings, policies and share groups. */
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/log/apply.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/consumer_rules.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/move_tasks.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/cluster/metadata/queues/saved_cursors.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/error.h"
#include "proto/label.h"
#include "proto/queue/binding_filter.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- settings ---- */

/* A queue's explicit settings in name order. The list points to records of others. */
struct setting_list {
    Flotilla__QueueSettingRecord *items[QUEUE_SETTINGS_MAX];
    size_t count;
};

/* Applies the changes in order. Returns false if the list would exceed its limit. */
static bool merge_settings(struct setting_list *list, Flotilla__QueueSettingRecord *const *changes,
                           size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t at = 0;
        while (at < list->count && strcmp(list->items[at]->name, changes[i]->name) < 0)
            at++;
        if (at < list->count && strcmp(list->items[at]->name, changes[i]->name) == 0)
            memmove(list->items + at, list->items + at + 1, (--list->count - at) * sizeof list->items[0]);
        if (changes[i]->is_reset)
            continue;
        if (list->count == QUEUE_SETTINGS_MAX)
            return false;
        memmove(list->items + at + 1, list->items + at, (list->count++ - at) * sizeof list->items[0]);
        list->items[at] = changes[i];
    }
    return true;
}

/* Returns 0 and the record of the result, which the caller frees, or ERR_INVALID_CONFIG and NULL. */
static int merge_management(const struct management *stored, const Flotilla__Management *change,
                            uint32_t allowed, Flotilla__Management **result)
{
    struct merged_management merged;
    int rc = management_merge_record(&merged, stored, change, allowed, NULL);
    *result = rc == 0 ? management_encode(&merged.value) : NULL;
    return rc;
}

/* ---- queues ---- */

static uint32_t rules_of(const Flotilla__QueueRecord *record)
{
    return record->management != NULL ? record->management->rules : 0;
}

static int add_private_topic(struct metadata *m, const Flotilla__CreateQueue *change,
                             const Flotilla__QueueRecord *queue)
{
    char name[TOPIC_NAME_MAX + 1];
    if (change->topic == NULL)
        return change->placement_error == ERR_INVALID_REPLICATION ? ERR_INVALID_REPLICATION
                                                                  : ERR_INVALID_PARTITIONS;
    snprintf(name, sizeof name, PRIVATE_TOPIC_PREFIX "%" PRIu64, queue->id);
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
    topic.name = name;
    topic.id = change->topic->id;
    topic.partitions = change->topic->partitions;
    topic.n_partitions = change->topic->n_partitions;
    topic.wanted_replicas = change->topic->wanted_replicas;
    topic.queue_id = queue->id;
    topic.offset_floor =
        loss_floor_of_new_log(m, loss_floor_of_queue(m, queue->vhost, queue->name, queue->created_ms));
    return tables_create_topic(m, &topic);
}

static int add_inbox(struct metadata *m, const Flotilla__CreateQueue *change)
{
    struct queue_entry *q = tables_queue_by_id(m->queues, change->inbox_of);
    if (q == NULL || q->meta.storage != QUEUE_ATTACHED)
        return ERR_UNKNOWN_QUEUE;
    if (q->meta.inbox != NULL)
        return 0;
    int rc = add_private_topic(m, change, q->record);
    if (rc != 0)
        return rc;
    Flotilla__QueueRecord record = *q->record;
    record.inbox_topic_id = change->topic->id;
    return tables_update_queue(m, q, &record);
}

/* Returns 0 only if tables_add_binding will succeed once the queue exists. */
static int check_first_binding(const struct metadata *m, const Flotilla__MetadataCommand *command,
                               const Flotilla__QueueRecord *queue, Flotilla__BindingRecord *b)
{
    const struct queue_tables *t = m->queues;
    const struct exchange_meta *source = metadata_exchange(m, b->vhost, b->source);
    if (source == NULL || source->type != EXCHANGE_TOPIC || b->to_exchange || b->n_arguments > 0 ||
        strlen(b->routing_key) > QUEUE_NAME_MAX || strcmp(b->vhost, queue->vhost) != 0 ||
        strcmp(b->destination, queue->name) != 0)
        return ERR_INVALID_ARGUMENT;
    size_t bytes = t->bytes + definition_size(&queue->base) + definition_size(&b->base);
    bool fits = t->binding_count < metadata_limit(m, LIMIT_BINDINGS) &&
                bytes <= metadata_limit(m, LIMIT_STORED_DEFINITION_BYTES);
    return fits ? holdings_admit(m, command, NULL, &b->base, 0) : ERR_TOO_LARGE;
}

static int create_queue(struct metadata *m, const Flotilla__MetadataCommand *command,
                        Flotilla__Management *management)
{
    const Flotilla__CreateQueue *change = command->create_queue;
    struct queue_tables *t = m->queues;
    struct setting_list set = {.count = 0};
    struct queue_settings settings;
    if (!merge_settings(&set, change->queue->settings, change->queue->n_settings))
        return ERR_INVALID_ARGUMENT;
    Flotilla__QueueRecord record = *change->queue;
    record.id = t->last_queue_id + 1;
    record.management = management;
    record.settings = set.items;
    record.n_settings = set.count;
    record.topic_id = record.inbox_topic_id = (ProtobufCBinaryData){0, NULL};
    Flotilla__BindingRecord binding = FLOTILLA__BINDING_RECORD__INIT;
    int rc = tables_check_queue(t, &record, &settings);
    if (rc == 0 && change->binding != NULL) {
        binding = *change->binding;
        rc = check_first_binding(m, command, &record, &binding);
    }
    if (rc != 0)
        return rc;
    if (t->queues.count >= metadata_limit(m, LIMIT_QUEUES) ||
        holdings_admit(m, command, NULL, &record.base, 0) != 0)
        return ERR_TOO_LARGE;

    if (settings.topic != NULL) {
        const struct topic_meta *topic = metadata_topic(m, settings.topic);
        if (topic == NULL || (topic->internal && !topic_holds_events(topic)))
            return topic == NULL ? ERR_UNKNOWN_TOPIC : ERR_INVALID_TOPIC;
        if (tables_topic_by_id(m, topic->id, TOPIC_ID_SIZE)->queues.count >=
            metadata_limit(m, LIMIT_TOPIC_QUEUES))
            return ERR_TOO_LARGE;
        if ((rc = consumer_rules_check(m, topic, NULL, &settings, rules_of(&record))) != 0)
            return rc;
        record.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)topic->id};
    } else if (settings.is_stream) {
        record.topic_id = change->queue->topic_id;
    } else if (record.owner_node_id == 0) {
        if ((rc = add_private_topic(m, change, &record)) != 0)
            return rc;
        record.topic_id = change->topic->id;
    }
    rc = tables_add_queue(m, &record);
    return rc == 0 && change->binding != NULL ? tables_add_binding(t, &binding) : rc;
}

int command_create_queue(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__CreateQueue *change = command->create_queue;
    if (change->inbox_of != 0)
        return add_inbox(m, change);
    if (change->queue == NULL)
        return ERR_INVALID_ARGUMENT;
    Flotilla__Management *management;
    int rc = merge_management(NULL, change->queue->management, RULES_OF_QUEUES, &management);
    rc = rc != 0 ? rc : create_queue(m, command, management);
    free(management);
    return rc;
}

static int check_consumer_change(const struct metadata *m, const struct queue_meta *q,
                                 const struct setting_list *set, uint32_t rules)
{
    struct queue_setting plain[QUEUE_SETTINGS_MAX];
    struct queue_settings settings;
    for (size_t i = 0; i < set->count; i++)
        plain[i] = (struct queue_setting){set->items[i]->name, set->items[i]->value};
    int rc = queue_settings_parse(&settings, plain, set->count, NULL);
    return rc != 0 ? rc : consumer_rules_check(m, metadata_topic_by_id(m, q->topic_id), q, &settings, rules);
}

static bool only_pauses(const Flotilla__AlterQueue *change)
{
    return change->n_settings == 1 && strcmp(change->settings[0]->name, "paused") == 0 &&
           change->management == NULL;
}

int command_alter_queue(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterQueue *change = command->alter_queue;
    struct queue_tables *t = m->queues;
    struct queue_entry *q = tables_queue_by_id(t, change->id);
    struct setting_list set = {.count = 0};
    if (q == NULL)
        return ERR_UNKNOWN_QUEUE;
    bool adds_text = change->management != NULL;
    for (size_t i = 0; i < change->n_settings; i++) {
        const struct queue_setting_key *key = queue_setting_find(change->settings[i]->name);
        if (key != NULL ? key->is_fixed : label_key(change->settings[i]->name) == NULL)
            return ERR_INVALID_CONFIG;
        adds_text |= key != NULL ? strlen(change->settings[i]->value) > QUEUE_SETTING_VALUE_MAX
                                 : !change->settings[i]->is_reset;
    }
    if (!merge_settings(&set, q->record->settings, q->record->n_settings) ||
        !merge_settings(&set, change->settings, change->n_settings))
        return ERR_INVALID_CONFIG;
    Flotilla__QueueRecord record = *q->record;
    int rc = merge_management(&q->meta.management, change->management, RULES_OF_QUEUES, &record.management);
    if (rc == 0 && q->meta.storage == QUEUE_ATTACHED)
        rc = check_consumer_change(m, &q->meta, &set, rules_of(&record));
    record.settings = set.items;
    record.n_settings = set.count;
    record.changed_ms = change->time_ms;
    queue_record_set_author(&record, change->authored, change->author);
    record.lifted_fence++; /* A pending deletion has checked its condition under the former settings. */
    /* The extra space lets the breaker and the operator pause a queue while the tables are full. */
    size_t extra = adds_text ? 0 : metadata_limit(m, LIMIT_STORED_DEFINITION_BYTES) / 16;
    Flotilla__MetadataCommand charged = *command;
    charged.has_share &= !only_pauses(change);
    if (rc == 0)
        rc = holdings_admit(m, &charged, &q->record->base, &record.base,
                            extra + definition_size(&q->record->base));
    rc = rc != 0 ? rc : tables_update_queue(m, q, &record);
    free(record.management);
    return rc;
}

int command_put_move_task(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    Flotilla__MoveTaskRecord *task = command->put_move_task;
    struct queue_tables *t = m->queues;
    struct queue_entry *q = tables_queue_by_id(t, task->queue_id);
    if (q == NULL)
        return ERR_UNKNOWN_QUEUE;
    const Flotilla__MoveTaskRecord *active = queue_active_move_task(&q->meta);
    const Flotilla__MoveTaskRecord *same = queue_move_task(&q->meta, task->id);
    bool ends_counting =
        same != NULL && same->state == MOVE_TASK_RUNNING && same->is_counting && !task->is_counting;
    bool is_new = task->state == MOVE_TASK_RUNNING && !ends_counting;
    if (task->state < MOVE_TASK_RUNNING || task->state > MOVE_TASK_FAILED)
        return ERR_INVALID_ARGUMENT;
    if (is_new && same != NULL)
        return ERR_EXISTS;
    if (is_new && active != NULL)
        return ERR_IN_USE;
    if (!is_new && (active == NULL || active->id != task->id))
        return ERR_NOT_FOUND;

    /* The node that cancels a task may not have its counts yet. */
    Flotilla__MoveTaskRecord changed = task->state == MOVE_TASK_CANCELING ? *active : *task;
    changed.state = task->state;
    Flotilla__MoveTaskRecord *tasks[MOVE_TASKS_KEPT] = {&changed};
    Flotilla__QueueRecord record = *q->record;
    record.move_tasks = tasks;
    record.n_move_tasks = 1;
    for (size_t i = is_new ? 0 : 1; i < q->record->n_move_tasks && record.n_move_tasks < MOVE_TASKS_KEPT; i++)
        tasks[record.n_move_tasks++] = q->record->move_tasks[i];
    /* A task can end while the tables are full. */
    if (is_new && holdings_admit(m, command, &q->record->base, &record.base, 0) != 0)
        return ERR_TOO_LARGE;
    return tables_update_queue(m, q, &record);
}

int command_delete_queue(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    struct queue_entry *q = tables_queue_by_id(m->queues, command->delete_queue);
    return q != NULL ? removals_delete_queue(m, q, command->removal, command->cleanup) : ERR_UNKNOWN_QUEUE;
}

int command_lift_fences(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return removals_lift_fences(m, command->lift_fences);
}

int command_put_saved_cursor(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return saved_cursors_apply(m, command->put_saved_cursor);
}

int command_end_owner(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__EndOwner *change = command->end_owner;
    const struct queue_owner last = {change->node_id, change->boot,
                                     change->session_id != 0 ? change->session_id : UINT64_MAX};
    for (size_t i = tables_transient_through(m->queues, last); i-- > 0;) {
        struct queue_entry *q = m->queues->transient.items[i];
        const struct queue_owner *owner = &q->meta.owner;
        if (owner->node_id != change->node_id || owner->boot != change->boot ||
            owner->session_id < change->session_id)
            break;
        if (change->last_queue_id == 0 || q->meta.id <= change->last_queue_id)
            (void)removals_delete_queue(m, q, command->removal, command->cleanup);
    }
    return 0;
}

/* ---- exchanges and bindings ---- */

int command_create_exchange(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__ExchangeRecord *record = command->create_exchange;
    Flotilla__ExchangeRecord sorted = *record;
    struct queue_tables *t = m->queues;
    bool is_new = tables_exchange(tables_vhost(t, record->vhost), record->name) == NULL;
    if (is_new && (t->exchange_count >= metadata_limit(m, LIMIT_EXCHANGES) ||
                   holdings_admit(m, command, NULL, &sorted.base, 0) != 0))
        return ERR_TOO_LARGE;
    struct setting_list settings = {.count = 0};
    if (!merge_settings(&settings, record->settings, record->n_settings))
        return ERR_INVALID_CONFIG;
    sorted.settings = settings.items;
    sorted.n_settings = settings.count;
    int rc = merge_management(NULL, record->management, RULES_OF_EXCHANGES, &sorted.management);
    rc = rc != 0 ? rc : tables_add_exchange(t, &sorted);
    free(sorted.management);
    return rc;
}

int command_alter_exchange(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__ExchangeRecord *change = command->alter_exchange;
    struct queue_tables *t = m->queues;
    struct exchange_entry *e = tables_exchange(tables_vhost(t, change->vhost), change->name);
    struct setting_list settings = {.count = 0};
    if (e == NULL || e->record == NULL)
        return ERR_UNKNOWN_EXCHANGE;
    if (!merge_settings(&settings, e->record->settings, e->record->n_settings) ||
        !merge_settings(&settings, change->settings, change->n_settings))
        return ERR_INVALID_CONFIG;
    Flotilla__ExchangeRecord record = *e->record;
    record.settings = settings.items;
    record.n_settings = settings.count;
    int rc =
        merge_management(&e->meta.management, change->management, RULES_OF_EXCHANGES, &record.management);
    if (rc == 0)
        rc = holdings_admit(m, command, &e->record->base, &record.base, definition_size(&e->record->base));
    rc = rc != 0 ? rc : tables_update_exchange(t, e, &record);
    free(record.management);
    return rc;
}

int command_renew_exchange(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__ExchangeRecord *change = command->renew_exchange;
    struct exchange_entry *e = tables_exchange(tables_vhost(m->queues, change->vhost), change->name);
    if (e == NULL || e->record == NULL)
        return ERR_UNKNOWN_EXCHANGE;
    tables_renew_exchange(m->queues, e, m->version + 1, change->renewed_ms);
    return 0;
}

int command_delete_exchange(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__DeleteExchange *change = command->delete_exchange;
    struct queue_tables *t = m->queues;
    struct exchange_entry *e = tables_exchange(tables_vhost(t, change->vhost), change->name);
    if (e == NULL || e->record == NULL)
        return e == NULL ? ERR_UNKNOWN_EXCHANGE : ERR_RESERVED_NAME;
    if (change->if_unused && e->bindings.count > 0)
        return ERR_IN_USE;
    tables_remove_exchange(t, e);
    return 0;
}

static bool meets_conditions(const struct queue_meta *q, const Flotilla__BindingRecord *record)
{
    const size_t skipped = strlen(BINDING_CONDITION_PREFIX);
    for (size_t i = 0; i < record->n_arguments; i++) {
        const Flotilla__BindingArgument *a = record->arguments[i];
        if (a->name.len < skipped || memcmp(a->name.data, BINDING_CONDITION_PREFIX, skipped) != 0)
            continue;
        char *name = memory_checked(strndup((const char *)a->name.data + skipped, a->name.len - skipped));
        const char *value = management_attribute(&q->management, name);
        free(name);
        size_t size = value != NULL ? strlen(value) : 0;
        if (size != a->value.len || (size > 0 && memcmp(value, a->value.data, size) != 0))
            return false;
    }
    return true;
}

static int add_binding(struct metadata *m, const Flotilla__MetadataCommand *command,
                       Flotilla__BindingRecord *record)
{
    struct queue_tables *t = m->queues;
    const struct queue_entry *q =
        record->to_exchange ? NULL : tables_queue(tables_vhost(t, record->vhost), record->destination);
    struct binding_entry *existing = tables_binding_of(t, record);
    if (existing != NULL) {
        if (existing->record->author != NULL)
            tables_set_binding_author(t, existing, record->author);
        return 0;
    }
    if (q != NULL && !meets_conditions(&q->meta, record))
        return ERR_DEFINITION_DIFFERS;
    struct exchange_entry *source = tables_exchange(tables_vhost(t, record->vhost), record->source);
    const struct binding_entry *replaced = tables_subscription(source, record->destination);
    if (t->binding_count >= metadata_limit(m, LIMIT_BINDINGS) ||
        holdings_admit(m, command, replaced != NULL ? &replaced->record->base : NULL, &record->base, 0) != 0)
        return ERR_TOO_LARGE;
    int rc = tables_add_binding(t, record); /* It frees a subscription into which `record` may point. */
    if (rc == 0 && source->meta.auto_delete)
        tables_renew_exchange(t, source, 0, 0);
    return rc;
}

int command_add_binding(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    Flotilla__BindingRecord record = *command->add_binding;
    return add_binding(m, command, &record);
}

static bool names_argument(const Flotilla__BindingRecord *record, ProtobufCBinaryData name)
{
    for (size_t i = 0; i < record->n_arguments; i++)
        if (record->arguments[i]->name.len == name.len &&
            memcmp(record->arguments[i]->name.data, name.data, name.len) == 0)
            return true;
    return false;
}

/* The merge happens here, so that a confirmation and a concurrent change of an attribute both take effect. */
int command_alter_subscription(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__BindingRecord *change = command->alter_subscription;
    struct queue_tables *t = m->queues;
    Flotilla__BindingArgument *arguments[2 * SUBSCRIPTION_ARGUMENTS];
    const struct binding_entry *b = tables_subscription(
        tables_exchange(tables_vhost(t, change->vhost), change->source), change->destination);
    if (b == NULL || change->n_arguments > SUBSCRIPTION_ARGUMENTS)
        return b == NULL ? ERR_NOT_FOUND : ERR_INVALID_ARGUMENT;
    Flotilla__BindingRecord record = *b->record;
    record.arguments = arguments;
    record.n_arguments = 0;
    for (size_t i = 0; i < b->record->n_arguments; i++)
        if (!names_argument(change, b->record->arguments[i]->name))
            arguments[record.n_arguments++] = b->record->arguments[i];
    for (size_t i = 0; i < change->n_arguments; i++)
        if (change->arguments[i]->has_value)
            arguments[record.n_arguments++] = change->arguments[i];
    return add_binding(m, command, &record);
}

int command_remove_binding(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__BindingRecord *record = command->remove_binding;
    struct queue_tables *t = m->queues;
    struct binding_entry *b = tables_binding_of(t, record);
    if (b != NULL)
        tables_remove_binding(t, b);
    return 0;
}

/* ---- virtual hosts ---- */

int command_create_vhost(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const char *name = command->create_vhost;
    struct queue_tables *t = m->queues;
    return t->vhosts.count >= metadata_limit(m, LIMIT_VHOSTS) && tables_vhost(t, name) == NULL
               ? ERR_TOO_LARGE
               : tables_add_vhost(t, name);
}

int command_alter_vhost(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return tables_update_vhost(m->queues, command->alter_vhost);
}

int command_delete_vhost(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const char *name = command->delete_vhost;
    struct vhost_entry *vhost = tables_vhost(m->queues, name);
    if (vhost == NULL)
        return ERR_UNKNOWN_VHOST;
    if (strcmp(name, VHOST_DEFAULT) == 0)
        return ERR_RESERVED_NAME;
    if (vhost->queues.count > 0 || vhost->declared_exchanges > 0)
        return ERR_IN_USE;
    permissions_remove_vhost(m->access, name);
    tables_remove_vhost(m->queues, vhost);
    return 0;
}

/* ---- policies ---- */

int command_put_policy(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    Flotilla__PolicyRecord record = *command->put_policy;
    if (record.is_deleted)
        return tables_put_policy(m, &record);
    const struct policy added = {record.vhost, record.name, record.is_operator, .pattern = record.pattern};
    const Flotilla__PolicyRecord *former = tables_policy_record(m, &added);
    if (former != NULL && command->has_share)
        record.charged_to = former->charged_to;
    if (holdings_admit(m, command, former != NULL ? &former->base : NULL, &record.base, 0) != 0 ||
        (command->requester != 0 && !metadata_policy_fits(m, &added, true)))
        return ERR_TOO_LARGE;
    return tables_put_policy(m, &record);
}

/* Visits the queues of a virtual host once, however many of its policies the batch changes. */
void queues_begin_batch(struct metadata *m, const Flotilla__CommandBatch *batch)
{
    const char *vhosts[QUEUE_BATCH_CHANGES_MAX];
    for (size_t i = 0, count = 0; i < batch->n_commands; i++) {
        const Flotilla__MetadataCommand *change = batch->commands[i];
        if (change->command_case != FLOTILLA__METADATA_COMMAND__COMMAND_PUT_POLICY ||
            !command_is_permitted(m, change))
            continue;
        size_t at = 0;
        while (at < count && strcmp(vhosts[at], change->put_policy->vhost) != 0)
            at++;
        if (at < count)
            continue;
        vhosts[count++] = change->put_policy->vhost;
        removals_prepare_policy_change(m, change->put_policy->vhost);
    }
}

/* ---- share groups ---- */

int command_alter_group(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__GroupSettingsRecord *change = command->alter_group;
    struct queue_tables *t = m->queues;
    const Flotilla__GroupSettingsRecord *old = tables_group(t, change->group);
    struct setting_list set = {.count = 0};
    if ((old != NULL && !merge_settings(&set, old->settings, old->n_settings)) ||
        !merge_settings(&set, change->settings, change->n_settings))
        return ERR_INVALID_CONFIG;
    Flotilla__GroupSettingsRecord record = *change;
    record.settings = set.items;
    record.n_settings = set.count;
    if (set.count > 0 && (holdings_admit(m, command, old != NULL ? &old->base : NULL, &record.base, 0) != 0 ||
                          (old == NULL && t->groups.count >= metadata_limit(m, LIMIT_GROUP_SETTINGS))))
        return ERR_TOO_LARGE;
    return tables_put_group(t, &record);
}

/* ---- receipts ---- */

uint64_t queues_receipt_id(const struct metadata *m, const Flotilla__MetadataCommand *command, int status)
{
    if (command->command_case != FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE ||
        (status != 0 && status != ERR_EXISTS))
        return 0;
    const Flotilla__QueueRecord *record = command->create_queue->queue;
    const struct queue_meta *q = record != NULL ? metadata_queue(m, record->vhost, record->name) : NULL;
    return q != NULL ? q->id : 0;
}

void queues_end_batch(struct metadata *m, const Flotilla__QueueReceipt *receipt)
{
    struct queue_tables *t = m->queues;
    tables_commit_policies(m);
    size_t at = 0;
    while (at < t->receipt_count && t->receipts[at]->sender != receipt->sender)
        at++;
    if (at == RECEIPTS_MAX)
        at = 0;
    if (at < t->receipt_count) {
        flotilla__queue_receipt__free_unpacked(t->receipts[at], NULL);
        memmove(t->receipts + at, t->receipts + at + 1, (--t->receipt_count - at) * sizeof t->receipts[0]);
    }
    t->receipts[t->receipt_count++] = definition_copy(&receipt->base);
}
