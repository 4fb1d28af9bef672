/* Encodes the changes of queue_changes.h, and deletes the transient queues of ended processes.
 * queue_batches.c sends them. */
#include "node/cluster/queue_changes.h"
#include "node/base/assert.h"
#include "node/cluster/catch_up.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/management_record.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/cluster/operations/queue_batches.h"
#include "node/cluster/served_time.h"
#include "node/security/user_tag.h"
#include "proto/error.h"
#include "proto/queue/dependencies.h"
#include "proto/queue/policy.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static ProtobufCBinaryData binary(const void *data, size_t size)
{
    return (ProtobufCBinaryData){size, (uint8_t *)data};
}

static uint64_t creator_of(const struct cluster_op *op)
{
    return user_tag(op->requester);
}

/* ---- queues ---- */

/* Returns one allocation that holds the list and its records, which point to the caller's strings. */
static Flotilla__QueueSettingRecord **encode_settings(const struct queue_setting *settings, size_t count)
{
    Flotilla__QueueSettingRecord **list = memory_alloc(count * (sizeof *list + sizeof **list) + 1);
    for (size_t i = 0; i < count; i++) {
        list[i] = (Flotilla__QueueSettingRecord *)(list + count) + i;
        flotilla__queue_setting_record__init(list[i]);
        list[i]->name = (char *)settings[i].name;
        list[i]->value = (char *)(settings[i].value != NULL ? settings[i].value : "");
        list[i]->is_reset = settings[i].value == NULL;
    }
    return list;
}

static void mark_chosen(Flotilla__QueueSettingRecord **list, size_t count, uint64_t chosen)
{
    for (size_t i = 0; chosen != 0 && i < count; i++)
        list[i]->is_chosen = (chosen & queue_setting_bit(list[i]->name)) != 0;
}

static Flotilla__BindingRecord encode_new_binding(const struct cluster_op *op, const char *vhost,
                                                  const struct binding_meta *binding);

void cluster_create_queue(struct cluster *c, struct cluster_op *op, const struct queue_spec *spec,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__QueueRecord record = FLOTILLA__QUEUE_RECORD__INIT;
    record.vhost = (char *)spec->vhost;
    record.name = (char *)spec->name;
    record.settings = encode_settings(spec->settings, spec->setting_count);
    record.n_settings = spec->setting_count;
    mark_chosen(record.settings, record.n_settings, spec->chosen);
    record.has_default_deadline = true;
    record.charged_to = spec->charged_to;
    record.management = management_encode(&spec->management);
    if (spec->user != NULL)
        record.user = (char *)spec->user;
    if (spec->topic_id != NULL)
        record.topic_id = binary(spec->topic_id, TOPIC_ID_SIZE);
    queue_record_set_author(&record, op->authored, op->author);
    record.owner_node_id = spec->owner.node_id;
    record.owner_boot = spec->owner.boot;
    record.unsubscribed_partitions = spec->unsubscribed_partitions;
    record.owner_session_id = spec->owner.session_id;
    record.declaration = binary(spec->declaration.data, spec->declaration.size);
    record.created_ms = record.changed_ms = cluster_time_ms(c);

    /* Invalid settings need no placement. Applying the change rejects them. */
    Flotilla__CreateQueue create = FLOTILLA__CREATE_QUEUE__INIT;
    struct queue_settings settings;
    create.queue = &record;
    create.has_share = op->requester != NULL || spec->charged_to != 0;
    if (queue_settings_parse(&settings, spec->settings, spec->setting_count, NULL) == 0 &&
        settings.topic == NULL && !settings.is_stream && spec->owner.node_id == 0) {
        create.partitions = settings.partitions;
        create.replicas = settings.replicas;
    }
    Flotilla__BindingRecord binding = FLOTILLA__BINDING_RECORD__INIT;
    if (spec->binding != NULL) {
        binding = encode_new_binding(op, spec->vhost, spec->binding);
        create.binding = &binding;
    }
    cluster_submit(c, op, METADATA_COMMAND(CREATE_QUEUE, .create_queue = &create), cb);
    free(binding.arguments);
    free(record.settings);
    free(record.management);
}

void cluster_add_inbox(struct cluster *c, struct cluster_op *op, const struct queue_meta *q,
                       void (*cb)(struct cluster_op *op))
{
    const struct topic_meta *topic = metadata_topic_by_id(cluster_metadata(c), q->topic_id);
    uint32_t replicas = partition_target(&topic->partitions[0]).count;
    Flotilla__CreateQueue create = FLOTILLA__CREATE_QUEUE__INIT;
    create.inbox_of = q->id;
    create.has_share = q->user != NULL;
    create.partitions = 1;
    create.replicas = replicas > cluster_options(c)->default_replicas ? replicas : 0;
    cluster_submit(c, op, METADATA_COMMAND(CREATE_QUEUE, .create_queue = &create), cb);
}

void cluster_add_dead_letter_queue(struct cluster *c, struct cluster_op *op, const struct queue_meta *source,
                                   const char *name, void (*cb)(struct cluster_op *op))
{
    char replicas[16];
    snprintf(replicas, sizeof replicas, "%" PRIu32, source->settings.replicas);
    /* A program that examines dead letters and fails must not move them on. */
    const struct queue_setting settings[] = {{"max-attempts", "none"}, {"replicas", replicas}};
    const struct queue_spec spec = {.vhost = source->vhost,
                                    .name = name,
                                    .user = source->user,
                                    .charged_to = source->charged_to,
                                    .settings = settings,
                                    .setting_count = source->settings.replicas != 0 ? 2 : 1};
    cluster_create_queue(c, op, &spec, cb);
}

void cluster_alter_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                         const struct queue_setting *changes, size_t count, void (*cb)(struct cluster_op *op))
{
    Flotilla__AlterQueue alter = FLOTILLA__ALTER_QUEUE__INIT;
    alter.id = queue_id;
    alter.authored = op->authored;
    alter.author = op->authored != 0 ? op->author : NULL;
    alter.time_ms = cluster_time_ms(c);
    alter.settings = encode_settings(changes, count);
    alter.n_settings = count;
    mark_chosen(alter.settings, count, op->chosen);
    alter.management = management_encode(&op->management);
    cluster_submit(c, op, METADATA_COMMAND(ALTER_QUEUE, .alter_queue = &alter), cb);
    free(alter.management);
    free(alter.settings);
}

void cluster_delete_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__MetadataCommand *change = METADATA_COMMAND(DELETE_QUEUE, .delete_queue = queue_id);
    change->removal = op->removal;
    cluster_submit(c, op, change, cb);
}

static void add_cleanup(struct cluster *c, struct cluster_op *op, Flotilla__MetadataCommand *change,
                        uint64_t cause_version, void (*cb)(struct cluster_op *op))
{
    Flotilla__Cleanup cleanup = FLOTILLA__CLEANUP__INIT;
    cleanup.cause_version = cause_version;
    cleanup.time_ms = cluster_time_ms(c);
    change->cleanup = &cleanup;
    change->removal = op->removal;
    cluster_submit(c, op, change, cb);
    change->cleanup = NULL;
}

void cluster_clean_up_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                            uint64_t cause_version, void (*cb)(struct cluster_op *op))
{
    add_cleanup(c, op, METADATA_COMMAND(DELETE_QUEUE, .delete_queue = queue_id), cause_version, cb);
}

void cluster_alter_group(struct cluster *c, struct cluster_op *op, const char *group,
                         const struct queue_setting *changes, size_t count, void (*cb)(struct cluster_op *op))
{
    Flotilla__GroupSettingsRecord alter = FLOTILLA__GROUP_SETTINGS_RECORD__INIT;
    alter.group = (char *)group;
    alter.creator = creator_of(op);
    alter.settings = encode_settings(changes, count);
    alter.n_settings = count;
    cluster_submit(c, op, METADATA_COMMAND(ALTER_GROUP, .alter_group = &alter), cb);
    free(alter.settings);
}

/* ---- the transient queues of sessions and processes that have ended ---- */

static void end_owner(struct cluster *c, struct cluster_op *op, const struct queue_owner *owner,
                      uint64_t cause_version, void (*cb)(struct cluster_op *op))
{
    Flotilla__EndOwner end = FLOTILLA__END_OWNER__INIT;
    end.node_id = owner->node_id;
    end.boot = owner->boot;
    end.session_id = owner->session_id;
    if (owner->session_id == 0)
        end.last_queue_id = metadata_last_queue_id(cluster_metadata(c));
    add_cleanup(c, op, METADATA_COMMAND(END_OWNER, .end_owner = &end), cause_version, cb);
}

void cluster_delete_session_queues(struct cluster *c, struct cluster_op *op, uint64_t session_id,
                                   uint64_t cause_version, void (*cb)(struct cluster_op *op))
{
    ASSERT(session_id != 0);
    end_owner(c, op, &(struct queue_owner){cluster_self(c), rpc_session(cluster_options(c)->rpc), session_id},
              cause_version, cb);
}

static void on_process_ended(struct cluster_op *op)
{
    struct cluster *c = container_of(op, struct queue_batches, cleanup)->cluster;
    batches_of(c)->is_cleaning = false;
    cluster_wake(c);
}

/* A link that broke while this node was cut off itself proves nothing about the owner. */
static bool is_unreachable(struct cluster *c, uint32_t node_id)
{
    return cluster_had_majority_for(c, TRANSIENT_OWNER_DOWN_MS) &&
           cluster_node_down_for(c, node_id, TRANSIENT_OWNER_DOWN_MS * NS_PER_MS);
}

/* A restarted node reports its former process itself, and the controller reports the nodes that are down. */
static void end_if_gone(void *data, const struct queue_owner *process)
{
    struct cluster *c = data;
    bool is_gone =
        process->node_id == cluster_self(c)
            ? process->boot != rpc_session(cluster_options(c)->rpc)
            : cluster_metadata_log(c)->is_ready &&
                  (is_unreachable(c, process->node_id) ||
                   rpc_session_has_ended(cluster_options(c)->rpc, process->node_id, process->boot));
    if (!is_gone || batches_of(c)->is_cleaning || !cluster_metadata_current(c))
        return;
    batches_of(c)->is_cleaning = true;
    Flotilla__Removal removal = FLOTILLA__REMOVAL__INIT;
    removal.cause = REMOVAL_NODE_ENDED; /* Only that process could have counted the messages. */
    batches_of(c)->cleanup.removal = &removal;
    end_owner(c, &batches_of(c)->cleanup, process, 0, on_process_ended);
    batches_of(c)->cleanup.removal = NULL;
}

static void on_refresh_due(struct env_timer *timer)
{
    cluster_wake(container_of(timer, struct queue_batches, refresh_timer)->cluster);
}

/* The pause after each slice lets the event loop serve the peers and the clients. */
static void refresh_policies(struct cluster *c)
{
    enum { PAUSE_MS = 2 };
    if (!metadata_needs_refresh(cluster_metadata(c)) || env_timer_running(&batches_of(c)->refresh_timer))
        return;
    metadata_refresh_policies(cluster_metadata_log(c)->metadata);
    env_timer_start(cluster_env(c), &batches_of(c)->refresh_timer, PAUSE_MS * NS_PER_MS, on_refresh_due);
}

void queue_changes_step(struct cluster *c)
{
    cluster_metadata_log(c)->logs_removals = cluster_access_ready(c) && core_of_node(cluster_self(c)) == 0;
    refresh_policies(c);
    uint64_t version = metadata_queues_version(cluster_metadata(c));
    if (version != batches_of(c)->reported_version) {
        batches_of(c)->reported_version = version;
        batches_of(c)->changed_version = metadata_version(cluster_metadata(c));
        if (cluster_options(c)->queues_changed != NULL)
            cluster_options(c)->queues_changed(cluster_options(c)->data);
    }
    version = metadata_version(cluster_metadata(c));
    if (version != batches_of(c)->announced_version && cluster_options(c)->metadata_changed != NULL)
        cluster_options(c)->metadata_changed(cluster_options(c)->data);
    batches_of(c)->announced_version = version;
    metadata_each_queue_process(cluster_metadata(c), end_if_gone, c);
    queue_batches_step(c);
    catch_up_step(c);
}

/* ---- exchanges and bindings ---- */

void cluster_create_exchange(struct cluster *c, struct cluster_op *op, const struct exchange_meta *exchange,
                             void (*cb)(struct cluster_op *op))
{
    Flotilla__ExchangeRecord record = FLOTILLA__EXCHANGE_RECORD__INIT;
    record.vhost = (char *)exchange->vhost;
    record.name = (char *)exchange->name;
    record.type = exchange->type;
    record.is_internal = exchange->is_internal;
    record.auto_delete = exchange->auto_delete;
    record.is_delayed = exchange->is_delayed;
    record.has_alternate = exchange->alternate != NULL;
    record.alternate = (char *)(record.has_alternate ? exchange->alternate : "");
    record.alternate_author = record.has_alternate ? op->author : NULL;
    record.hash_header = (char *)(exchange->hash_header != NULL ? exchange->hash_header : "");
    record.hash_property = (char *)(exchange->hash_property != NULL ? exchange->hash_property : "");
    record.declaration = binary(exchange->declaration.data, exchange->declaration.size);
    record.creator = creator_of(op);
    record.settings = encode_settings(exchange->set, exchange->set_count);
    record.n_settings = exchange->set_count;
    record.management = management_encode(&exchange->management);
    cluster_submit(c, op, METADATA_COMMAND(CREATE_EXCHANGE, .create_exchange = &record), cb);
    free(record.settings);
    free(record.management);
}

void cluster_alter_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                            const struct queue_setting *changes, size_t count,
                            void (*cb)(struct cluster_op *op))
{
    Flotilla__ExchangeRecord record = FLOTILLA__EXCHANGE_RECORD__INIT;
    record.vhost = (char *)vhost;
    record.name = (char *)name;
    record.settings = encode_settings(changes, count);
    record.n_settings = count;
    record.management = management_encode(&op->management);
    cluster_submit(c, op, METADATA_COMMAND(ALTER_EXCHANGE, .alter_exchange = &record), cb);
    free(record.settings);
    free(record.management);
}

void cluster_renew_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                            void (*cb)(struct cluster_op *op))
{
    Flotilla__ExchangeRecord record = FLOTILLA__EXCHANGE_RECORD__INIT;
    record.vhost = (char *)vhost;
    record.name = (char *)name;
    record.renewed_ms = cluster_time_ms(c);
    cluster_submit(c, op, METADATA_COMMAND(RENEW_EXCHANGE, .renew_exchange = &record), cb);
}

void cluster_delete_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                             bool if_unused, void (*cb)(struct cluster_op *op))
{
    Flotilla__DeleteExchange body = FLOTILLA__DELETE_EXCHANGE__INIT;
    body.vhost = (char *)vhost;
    body.name = (char *)name;
    body.if_unused = if_unused;
    cluster_submit(c, op, METADATA_COMMAND(DELETE_EXCHANGE, .delete_exchange = &body), cb);
}

/* The caller frees the arguments of the result, which are one allocation. */
static Flotilla__BindingRecord encode_binding(const char *vhost, const struct binding_meta *binding)
{
    Flotilla__BindingRecord record = FLOTILLA__BINDING_RECORD__INIT;
    size_t count = binding->argument_count;
    Flotilla__BindingArgument **list = memory_alloc(count * (sizeof *list + sizeof **list) + 1);
    for (size_t i = 0; i < count; i++) {
        const struct record_header *argument = &binding->arguments[i];
        list[i] = (Flotilla__BindingArgument *)(list + count) + i;
        flotilla__binding_argument__init(list[i]);
        list[i]->name = binary(argument->key, argument->key_size);
        list[i]->has_value = argument->value != NULL;
        list[i]->value = binary(argument->value, list[i]->has_value ? argument->value_size : 0);
    }
    record.vhost = (char *)vhost;
    record.source = (char *)binding->source;
    record.destination = (char *)binding->destination;
    record.to_exchange = binding->to_exchange;
    record.routing_key = (char *)binding->routing_key;
    record.arguments = list;
    record.n_arguments = count;
    return record;
}

static Flotilla__BindingRecord encode_new_binding(const struct cluster_op *op, const char *vhost,
                                                  const struct binding_meta *binding)
{
    Flotilla__BindingRecord record = encode_binding(vhost, binding);
    record.creator = creator_of(op);
    record.author = op->author;
    return record;
}

void cluster_add_binding(struct cluster *c, struct cluster_op *op, const char *vhost,
                         const struct binding_meta *binding, void (*cb)(struct cluster_op *op))
{
    Flotilla__BindingRecord record = encode_new_binding(op, vhost, binding);
    cluster_submit(c, op, METADATA_COMMAND(ADD_BINDING, .add_binding = &record), cb);
    free(record.arguments);
}

void cluster_alter_subscription(struct cluster *c, struct cluster_op *op, const char *vhost,
                                const struct binding_meta *changes, void (*cb)(struct cluster_op *op))
{
    Flotilla__BindingRecord record = encode_binding(vhost, changes);
    cluster_submit(c, op, METADATA_COMMAND(ALTER_SUBSCRIPTION, .alter_subscription = &record), cb);
    free(record.arguments);
}

void cluster_remove_binding(struct cluster *c, struct cluster_op *op, const char *vhost,
                            const struct binding_meta *binding, void (*cb)(struct cluster_op *op))
{
    Flotilla__BindingRecord record = encode_binding(vhost, binding);
    cluster_submit(c, op, METADATA_COMMAND(REMOVE_BINDING, .remove_binding = &record), cb);
    free(record.arguments);
}

/* ---- policies ---- */

void cluster_put_policy(struct cluster *c, struct cluster_op *op, const struct policy *policy, bool deletes,
                        void (*cb)(struct cluster_op *op))
{
    Flotilla__PolicyRecord record = FLOTILLA__POLICY_RECORD__INIT;
    record.vhost = (char *)policy->vhost;
    record.name = (char *)policy->name;
    record.is_operator = policy->is_operator;
    record.is_deleted = deletes;
    if (!deletes) {
        record.pattern = (char *)policy->pattern;
        record.author = op->author;
        record.priority = policy->priority;
        record.targets = policy->targets;
        record.settings = encode_settings(policy->settings, policy->setting_count);
        record.n_settings = policy->setting_count;
        record.rabbitmq = (char *)policy->rabbitmq;
        record.implies = policy->implies;
    }
    cluster_submit(c, op, METADATA_COMMAND(PUT_POLICY, .put_policy = &record), cb);
    free(record.settings);
}
