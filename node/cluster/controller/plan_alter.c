/* Plans a change of a topic's settings or of its number of partitions. */
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/shares/state_memory.h"
#include "node/cluster/operations/pending.h"
#include "node/env/core_count.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A setting of an alter request with its complete new value. */
struct planned_setting {
    Flotilla__TopicConfigRecord record;
    char value[TOPIC_CONFIG_VALUE_MAX + 1];
};

/* Returns the value that the setting has in the topic once the topic's own is reset; NULL for the built-in
 * one. */
static const char *inherited_value(const struct controller_request *r, const struct topic_meta *topic,
                                   const char *name)
{
    const struct topic_config_key *key = topic_config_key(name);
    return key != NULL ? topic_cluster_default(cluster_metadata(r->cluster), topic, key) : NULL;
}

/* Fills plan->setting_list and checks the configuration that the topic would have. List operations are
 * resolved here because only the controller is certain to know the current value. */
static int plan_settings(struct controller_request *r, const struct topic_meta *topic, struct plan *plan)
{
    const Flotilla__AlterTopicPlan *request = r->request->alter_topic;
    struct topic_config config = topic->config;
    struct error error;
    int rc = request_check_size(r->request, &error);
    if (rc != 0) {
        return controller_reject_with(r, &error);
    }
    plan->settings = memory_zalloc((request->n_set + 1) * sizeof *plan->settings);
    plan->setting_list = memory_zalloc((request->n_set + 1) * sizeof *plan->setting_list);
    for (size_t i = 0; i < request->n_set && rc == 0; i++) {
        const Flotilla__TopicConfigRecord *asked = request->set[i];
        struct planned_setting *planned = &plan->settings[i];
        flotilla__topic_config_record__init(&planned->record);
        planned->record.name = asked->name;
        planned->record.value = planned->value;
        plan->setting_list[i] = &planned->record;
        if (asked->operation == TOPIC_CONFIG_SET) {
            planned->record.value = asked->value;
            continue;
        }
        const char *own = topic_setting(topic, asked->name);
        rc = topic_config_resolve(asked->name, own != NULL ? own : inherited_value(r, topic, asked->name),
                                  asked->operation, asked->value, planned->value, &error);
    }
    for (size_t i = 0; i < request->n_reset && rc == 0; i++) {
        rc = topic_config_set(&config, request->reset[i], inherited_value(r, topic, request->reset[i]),
                              &error);
    }
    if (rc != 0) {
        return controller_reject_with(r, &error);
    }
    rc = plan_check_settings(r, &config, plan->setting_list, request->n_set);
    if (rc == 0 && config.retention_policy != TOPIC_RETAIN_LIMITS &&
        (topic->internal || topic->queue_id != 0)) {
        return controller_reject(r, ERR_INVALID_CONFIG, "%s is internal, so it needs retention.policy=limits",
                                 topic->name);
    }
    struct topic_meta planned = *topic;
    planned.config = config;
    planned.partition_count = request->partitions != 0 ? request->partitions : topic->partition_count;
    return rc != 0 ? rc
                   : plan_check_topic(r, &planned, &topic->management, request->management,
                                      plan->setting_list, request->n_set, request->reset, request->n_reset);
}

/* Every attached queue gets state for each new partition. */
static int check_queue_memory(struct controller_request *r, const struct topic_meta *topic, uint32_t added)
{
    struct env *env = cluster_env(r->cluster);
    const char *account = r->request->requester;
    if (account[0] == '\0') {
        return 0;
    }
    uint64_t bytes = queue_memory_after_growth(cluster_metadata(r->cluster), account, topic, added);
    if (limit_admits(env, LIMIT_USER_ENTRY_BYTES, bytes / env_core_count(env))) {
        return 0;
    }
    limit_share_reached(env, LIMIT_USER_ENTRY_BYTES, account);
    return controller_reject(r, ERR_INVALID_PARTITIONS,
                             "the queues that are attached to %s would exceed the limit user_entry_bytes; "
                             "delete unused ones, add fewer partitions, or ask an administrator",
                             topic->name);
}

static int check_alter(struct controller_request *r, const struct topic_meta *topic)
{
    const Flotilla__AlterTopicPlan *request = r->request->alter_topic;
    if (topic == NULL) {
        return controller_reject(r, ERR_UNKNOWN_TOPIC, "there is no topic %.249s", request->name);
    }
    if (request->partitions != 0 && request->partitions < topic->partition_count) {
        return controller_reject(r, ERR_INVALID_PARTITIONS,
                                 "%s has %" PRIu32 " partitions; their number can only grow", topic->name,
                                 topic->partition_count);
    }
    if (request->partitions > topic->partition_count && topic->internal) {
        return controller_reject(r, ERR_INVALID_PARTITIONS,
                                 "%s is internal: the nodes depend on the number of its partitions",
                                 topic->name);
    }
    uint32_t added = request->partitions > 0 ? request->partitions - topic->partition_count : 0;
    if (request->n_assignment > 0 && request->n_assignment != added) {
        return controller_reject(r, ERR_INVALID_ARGUMENT,
                                 "the request adds %" PRIu32 " partitions, but assigns replicas to %zu",
                                 added, request->n_assignment);
    }
    if (added > 0) {
        int rc = plan_check_partition_count(r, request->partitions, added);
        return rc != 0 ? rc : check_queue_memory(r, topic, added);
    }
    return 0;
}

enum plan_result plan_alter(struct controller_request *r, struct plan *plan,
                            Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterTopicPlan *request = r->request->alter_topic;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(r->cluster), request->name);
    if (check_alter(r, topic) != 0 || plan_settings(r, topic, plan) != 0) {
        return PLAN_RESPOND;
    }
    uint32_t before = topic->partition_count;
    uint32_t after = request->partitions != 0 ? request->partitions : before;
    const struct new_partitions added = {before,
                                         after - before,
                                         plan_topic_factor(topic),
                                         request->n_assignment > 0 ? request->assignment : NULL,
                                         false,
                                         topic};
    bool sets = request->n_set > 0 || request->management != NULL;
    bool needs_space = added.count > 0 || (sets && r->request->requester[0] != '\0');
    if (needs_space && plan_place_requested(r, plan, &added, topic->owner) != 0) {
        return PLAN_RESPOND;
    }
    if (partition_has_spare(&topic->partitions[0])) {
        plan_mark_spares(plan, added.count);
    }
    plan_fill_reply(r, topic->id, after, added.replicas);
    if (request->only_check || (after == before && !sets && request->n_reset == 0)) {
        return PLAN_RESPOND;
    }
    flotilla__alter_topic__init(&plan->alter);
    memcpy(plan->topic_id, topic->id, TOPIC_ID_SIZE);
    plan->alter.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, plan->topic_id};
    plan->alter.author = request->author;
    plan->alter.management = request->management;
    plan->alter.n_set = request->n_set;
    plan->alter.set = plan->setting_list;
    plan->alter.n_reset = request->n_reset;
    plan->alter.reset = request->reset;
    plan->alter.n_add_partitions = after - before;
    plan->alter.add_partitions = plan->record_list;
    if (metadata_feature_level(cluster_metadata(r->cluster)) >= FEATURE_LEVEL_1_1) {
        /* Equal times mark the partitions of one growth. */
        const int64_t added_ms =
            max_i64(cluster_time_ms(r->cluster), topic->partitions[before - 1].added_ms + 1);
        for (uint32_t i = 0; i < added.count; i++) {
            plan->record_list[i]->added_ms = added_ms;
        }
    }
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_TOPIC;
    command->alter_topic = &plan->alter;
    (void)snprintf(r->summary, sizeof r->summary, "change=alter_topic topic=%s partitions=%" PRIu32,
                   topic->name, after);
    return PLAN_PROPOSE;
}
