/* Converts a request that changes cluster-wide defaults into a command with all of their new values. Such
 * requests share a queue with those that create and alter topics, so no topic changes between the checks here
 * and the command. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/moves/move_rates.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

static int put(struct settings *s, const char *name, const char *value, struct error *error)
{
    int rc = settings_put(s, name, value);
    return rc != 0 ? error_set(error, rc, "the settings are too long or too many") : 0;
}

static int set_one(struct settings *s, const Flotilla__TopicConfigRecord *asked, struct error *error)
{
    const struct topic_config_key *key = defaults_key(asked->name, error);
    if (key == NULL) {
        return ERR_INVALID_CONFIG;
    }
    if (asked->operation != TOPIC_CONFIG_SET && key->type != TOPIC_CONFIG_LIST) {
        return error_set(error, ERR_INVALID_CONFIG, "%s: APPEND and SUBTRACT need a setting that is a list",
                         asked->name);
    }
    if (asked->operation == TOPIC_CONFIG_SET) {
        return put(s, asked->name, asked->value, error);
    }
    char value[TOPIC_CONFIG_VALUE_MAX + 1];
    int rc = topic_config_resolve(key->name, settings_get(s, asked->name), asked->operation, asked->value,
                                  value, error);
    return rc != 0 ? rc : put(s, asked->name, value, error);
}

static int set_rate(const struct metadata *m, struct settings *s, const Flotilla__TopicConfigRecord *asked,
                    uint32_t node_id, struct error *error)
{
    if (node_id != 0 && metadata_node(m, node_id) == NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "there is no node %" PRIu32, node_id);
    }
    if (asked->operation != TOPIC_CONFIG_SET || move_rate_parse_value(asked->value) == 0) {
        return error_set(error, ERR_INVALID_CONFIG, "%s: allowed: a positive number of bytes per second",
                         asked->name);
    }
    return put(s, asked->name, asked->value, error);
}

/* A replacement of the defaults does not concern the settings of single nodes. */
static struct settings kept_settings(const struct settings *current, bool replaces)
{
    struct settings kept = settings_copy(current);
    uint32_t node_id;
    for (size_t i = 0; replaces && i < current->count; i++) {
        if (!move_rate_parse_name(current->names[i], &node_id) || node_id == 0) {
            settings_remove(&kept, current->names[i]);
        }
    }
    return kept;
}

static int change_settings(const struct metadata *m, struct settings *s,
                           const Flotilla__AlterDefaultsPlan *request, struct error *error)
{
    uint32_t node_id;
    for (size_t i = 0; i < request->n_reset; i++) {
        if (!move_rate_parse_name(request->reset[i], &node_id) &&
            defaults_key(request->reset[i], error) == NULL) {
            return ERR_INVALID_CONFIG;
        }
        settings_remove(s, request->reset[i]);
    }
    int rc = 0;
    for (size_t i = 0; i < request->n_set && rc == 0; i++) {
        rc = move_rate_parse_name(request->set[i]->name, &node_id)
                 ? set_rate(m, s, request->set[i], node_id, error)
                 : set_one(s, request->set[i], error);
    }
    return rc;
}

struct topic_check {
    struct controller_request *request;
    const struct defaults *defaults;
    int status;
};

static void check_topic(void *data, const struct topic_meta *topic)
{
    struct topic_check *check = data;
    struct error error;
    if (check->status != 0) {
        return;
    }
    struct topic_config config = topic_effective_config(topic, &topic->settings, check->defaults);
    if (topic_config_check(&config, &error) != 0 ||
        plan_check_remote(check->request->cluster, topic, &config, &error) != 0) {
        check->status = controller_reject(check->request, ERR_INVALID_CONFIG, "in topic %.100s, %s",
                                          topic->name, error_describe(&error));
    }
}

/* Topics would get fewer replicas than the default promises. */
static int check_replicas(const struct metadata *m, const struct defaults *d, struct error *error)
{
    int64_t replicas = d->creation[DEFAULT_REPLICAS];
    size_t nodes = metadata_host_count(m);
    if (replicas <= (int64_t)nodes || replicas == metadata_defaults(m)->creation[DEFAULT_REPLICAS]) {
        return 0;
    }
    return error_set(error, ERR_INVALID_CONFIG,
                     "default.replication.factor=%" PRId64 ": with %zu nodes, 1 to %zu are possible",
                     replicas, nodes, nodes);
}

/* Checks the values, and the configuration that each topic would have. */
static int check_defaults(struct controller_request *r, const struct settings *s)
{
    struct error error;
    struct defaults defaults;
    struct topic_check check = {.request = r, .defaults = &defaults};
    int rc = 0;
    defaults_init(&defaults);
    for (size_t i = 0; i < s->count && rc == 0; i++) {
        rc = defaults_set(&defaults, s->names[i], s->values[i], &error);
    }
    if (rc == 0) {
        rc = topic_config_check(&defaults.topic, &error);
    }
    if (rc == 0) {
        rc = check_replicas(cluster_metadata(r->cluster), &defaults, &error);
    }
    if (rc == 0) {
        metadata_each_topic(cluster_metadata(r->cluster), check_topic, &check);
    }
    defaults_close(&defaults);
    return rc != 0 ? controller_reject_with(r, &error) : check.status;
}

enum plan_result plan_defaults(struct controller_request *r, struct plan *plan,
                               Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterDefaultsPlan *request = r->request->alter_defaults;
    struct error error;
    const struct metadata *m = cluster_metadata(r->cluster);
    plan->default_settings = kept_settings(&metadata_defaults(m)->settings, request->replace);
    int rc = change_settings(m, &plan->default_settings, request, &error);
    if (rc != 0) {
        (void)controller_reject_with(r, &error);
    }
    if (rc != 0 || check_defaults(r, &plan->default_settings) != 0 || request->only_check) {
        return PLAN_RESPOND;
    }
    flotilla__set_defaults__init(&plan->defaults);
    plan->defaults.n_settings = plan->default_settings.count;
    plan->defaults.settings = plan->setting_list = settings_records(&plan->default_settings);
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_SET_DEFAULTS;
    command->set_defaults = &plan->defaults;
    /* The audit log of the requesting node has the details. */
    (void)snprintf(r->summary, sizeof r->summary, "change=set_defaults");
    return PLAN_PROPOSE;
}
