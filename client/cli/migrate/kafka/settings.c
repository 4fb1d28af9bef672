/* Translates the effective settings of the source's topics; see state.h. */
#include "client/cli/migrate/kafka/state.h"

#include "node/cluster/metadata/metadata.h"
#include "node/cluster/metadata/topic_config.h"
#include "proto/kafka/migration.h"
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { TOPICS_PER_REQUEST = 200 };

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool topic_name_is_taken(const char *name)
{
    return strcmp(name, EVENTS_TOPIC) == 0 || strcmp(name, AUDIT_TOPIC) == 0 ||
           starts_with(name, PRIVATE_TOPIC_PREFIX);
}

static bool has_effect(const struct topic_config_key *key)
{
    return key->support != TOPIC_CONFIG_NO_EFFECT && key->support != TOPIC_CONFIG_UNLISTED;
}

/* Returns true for a setting that only decides how and where records are stored. */
static bool concerns_only_storage(const char *name)
{
    static const char *const prefixes[] = {"compression.",
                                           "follower.replication.",
                                           "leader.replication.",
                                           "local.retention.",
                                           "migration.",
                                           "min.insync.replicas",
                                           "remote.",
                                           "segment."};
    for (size_t i = 0; i < CLI_COUNT(prefixes); i++)
        if (starts_with(name, prefixes[i]))
            return true;
    return false;
}

/* A setting with an effect is copied even if it is a default, because the target's defaults differ. */
bool settings_translate(struct kafka_migration *k, struct moving_topic *t, const char *name,
                        const char *value, enum setting_origin origin)
{
    const struct topic_config_key *key = topic_config_key(name);
    struct error error;
    int64_t parsed;
    if (strcmp(name, MIGRATION_SETTING) == 0 || (key == NULL && origin == SETTING_BUILT_IN))
        return true;
    if (key == NULL) {
        migrate_risk(k->m, "topic", t->name, name, "Flotilla does not have the setting %s", name);
    } else if (value == NULL || topic_config_parse(key, value, &parsed, &error) != 0) {
        const char *reason = value == NULL ? "Kafka does not reveal its value" : error_describe(&error);
        if (concerns_only_storage(name)) {
            kafka_note(k, MIGRATE_DIFFERS, "topic", t->name, "%s is not copied: %s", name, reason);
            return true;
        }
        migrate_risk(k->m, "topic", t->name, name, "%s is not copied: %s", name, reason);
        return !has_effect(key);
    } else if (has_effect(key)) {
        json_object_set_new(t->settings, name, cli_json_text(value));
    } else if (origin == SETTING_OF_TOPIC && strcmp(value, key->default_value) != 0) {
        kafka_note(k, MIGRATE_DIFFERS, "topic", t->name, "%s is not copied. %s", name, key->help);
    }
    return true;
}

void settings_keep_records(struct kafka_migration *k, struct moving_topic *t, bool is_complete)
{
    if (is_complete && json_object_get(t->settings, "retention.ms") != NULL &&
        json_object_get(t->settings, "cleanup.policy") != NULL)
        return;
    json_object_update_new(t->settings, json_pack("{ss ss ss}", "cleanup.policy", "delete", "retention.ms",
                                                  "-1", "retention.bytes", "-1"));
    migrate_risk(k->m, "topic", t->name, "cleanup",
                 "the copy has neither retention nor compaction, because some of its settings are hidden or "
                 "cannot be copied");
}

static bool differs(const struct topic_config_key *key, const char *wanted, const char *actual)
{
    int64_t a, b;
    if (!has_effect(key) || concerns_only_storage(key->name) || strcmp(wanted, actual) == 0)
        return false;
    return key->type == TOPIC_CONFIG_STRING || topic_config_parse(key, wanted, &a, NULL) != 0 ||
           topic_config_parse(key, actual, &b, NULL) != 0 || a != b;
}

static const char *value_in(const json_t *settings, const char *name, const struct topic_config_key *key)
{
    const char *value = json_string_value(json_object_get(settings, name));
    return value != NULL ? value : key->default_value;
}

void settings_compare_rest(struct kafka_migration *k, const struct moving_topic *t, const json_t *actual)
{
    size_t count;
    for (const struct topic_config_key *key = topic_config_keys(&count); count-- > 0; key++)
        if (json_object_get(t->settings, key->name) == NULL &&
            differs(key, key->default_value, value_in(actual, key->name, key)))
            migrate_risk(k->m, "topic", t->name, key->name, "only the copy has %s=%s", key->name,
                         value_in(actual, key->name, key));
}

static enum setting_origin origin_of(const rd_kafka_ConfigEntry_t *entry)
{
    const rd_kafka_ConfigSource_t source = rd_kafka_ConfigEntry_source(entry);
    return source == RD_KAFKA_CONFIG_SOURCE_DYNAMIC_TOPIC_CONFIG ? SETTING_OF_TOPIC
           : source == RD_KAFKA_CONFIG_SOURCE_DEFAULT_CONFIG     ? SETTING_BUILT_IN
                                                                 : SETTING_OF_BROKER;
}

/* Destroys the `resources`. Returns the event, or NULL. */
static rd_kafka_event_t *describe(struct kafka_migration *k, rd_kafka_ConfigResource_t **resources,
                                  size_t count)
{
    rd_kafka_AdminOptions_t *options = kafka_options(&k->source);
    rd_kafka_DescribeConfigs(k->source.handle, resources, count, options, k->source.queue);
    rd_kafka_ConfigResource_destroy_array(resources, count);
    return kafka_await(&k->source, options, "read the settings", false, &k->error);
}

/* The copy can be several times larger than Kafka's log, whose size and codecs librdkafka does not reveal.
 * The same limit would then delete records that Kafka has kept. */
static void lift_size_limit(struct kafka_migration *k, struct moving_topic *t)
{
    const char *limit = json_string_value(json_object_get(t->settings, "retention.bytes"));
    if (limit != NULL && limit[0] != '-' && topic_sums(t).end == topic_sums(t).start)
        return;
    if (limit != NULL && limit[0] != '-' && t->phase != TOPIC_COMPLETE)
        migrate_risk(k->m, "topic", t->name, "retention.bytes",
                     "retention.bytes=%s becomes unlimited, because the copy may be larger than Kafka's log; "
                     "check its size after the cutover, and set a limit with `flotilla topic alter`",
                     limit);
    json_object_set_new(t->settings, "retention.bytes", json_string("-1"));
}

/* Sets k->bucket. `migrate check` also works without a target, and connects only for this question. */
static bool ask_for_bucket(struct kafka_migration *k)
{
    const bool is_check = k->m->target.client == NULL;
    json_t *backup = NULL;
    if (k->bucket != BUCKET_NOT_ASKED)
        return true;
    if (!is_check) {
        if (kafka_call(k, "getBackup", json_object(), &backup) != 0)
            return false;
    } else if (cli_open(k->m->command, &k->m->target) == CLI_OK) {
        (void)cli_call(&k->m->target, "getBackup", json_object(), &backup);
        (void)cli_end(k->m->command, &k->m->target, 0);
    }
    k->bucket = backup == NULL                      ? BUCKET_UNKNOWN
                : cli_member(backup, "url") != NULL ? BUCKET_PRESENT
                                                    : BUCKET_ABSENT;
    json_decref(backup);
    return true;
}

static bool is_set_to(const struct moving_topic *t, const char *name, const char *value)
{
    const char *text = json_string_value(json_object_get(t->settings, name));
    return text != NULL && strcasecmp(text, value) == 0;
}

/* The copy only ever turns remote storage on. It evicts other records than Kafka, so turning it off could
 * delete some that Kafka still has. */
static bool adapt_remote_storage(struct kafka_migration *k, struct moving_topic *t)
{
    const bool is_enabled = is_set_to(t, "remote.storage.enable", "true");
    const bool uploads = is_enabled && !is_set_to(t, "remote.log.copy.disable", "true");
    json_object_del(t->settings, "remote.log.copy.disable");
    json_object_del(t->settings, "remote.log.delete.on.disable");
    if (uploads && !ask_for_bucket(k))
        return false;
    if (uploads && k->bucket == BUCKET_PRESENT) {
        json_t *total = json_object_get(t->settings, "retention.bytes");
        if (total != NULL && is_set_to(t, "local.retention.bytes", "-2") &&
            json_string_value(total)[0] != '-') /* lift_size_limit must not lift the limit on the disks. */
            json_object_set(t->settings, "local.retention.bytes", total);
        return true;
    }
    if (uploads)
        kafka_note(k, MIGRATE_ACTION, "topic", t->name,
                   "it has remote storage, %s. Without one, all of its records are copied to the disks; to "
                   "avoid that, set `archive` on all nodes before `flotilla migrate run`",
                   k->bucket == BUCKET_ABSENT ? "but the target has no bucket"
                                              : "and the target could not be asked whether it has a bucket");
    else if (is_enabled)
        kafka_note(k, MIGRATE_DIFFERS, "topic", t->name,
                   "with remote.log.copy.disable=true, all of its records are copied to the disks");
    json_object_del(t->settings, "remote.storage.enable");
    json_object_del(t->settings, "local.retention.ms");
    json_object_del(t->settings, "local.retention.bytes");
    return true;
}

static bool read_topic(struct kafka_migration *k, const rd_kafka_ConfigResource_t *resource)
{
    struct moving_topic *t = kafka_find_topic(k, rd_kafka_ConfigResource_name(resource));
    size_t count;
    if (t == NULL)
        return true;
    if (rd_kafka_ConfigResource_error(resource) != 0)
        return kafka_fail(&k->error, "cannot read the settings of topic %s on Kafka: %s", t->name,
                          rd_kafka_err2str(rd_kafka_ConfigResource_error(resource)));
    const rd_kafka_ConfigEntry_t **entries = rd_kafka_ConfigResource_configs(resource, &count);
    json_decref(t->settings);
    t->settings = json_object();
    bool is_complete = true;
    for (size_t i = 0; i < count; i++)
        is_complete &= settings_translate(k, t, rd_kafka_ConfigEntry_name(entries[i]),
                                          rd_kafka_ConfigEntry_value(entries[i]), origin_of(entries[i]));
    settings_keep_records(k, t, is_complete);
    if (!adapt_remote_storage(k, t)) {
        json_decref(t->settings); /* The next round reads them again. */
        t->settings = NULL;
        return false;
    }
    lift_size_limit(k, t);
    return true;
}

bool settings_read(struct kafka_migration *k, bool reads_all)
{
    bool ok = true;
    for (const struct moving_topic *t = k->topics; t != NULL && ok;) {
        rd_kafka_ConfigResource_t *resources[TOPICS_PER_REQUEST];
        size_t count = 0;
        for (; t != NULL && count < TOPICS_PER_REQUEST; t = t->next)
            if (t->count > 0 && (reads_all || t->settings == NULL))
                resources[count++] = rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, t->name);
        if (count == 0)
            break;
        rd_kafka_event_t *event = describe(k, resources, count);
        if (event == NULL)
            return false;
        const rd_kafka_ConfigResource_t **results =
            rd_kafka_DescribeConfigs_result_resources(rd_kafka_event_DescribeConfigs_result(event), &count);
        for (size_t i = 0; i < count && ok; i++)
            ok = read_topic(k, results[i]);
        rd_kafka_event_destroy(event);
    }
    return ok;
}

/* Returns the brokers' settings as a new object, which is empty if they cannot be read. */
static json_t *settings_of_brokers(struct kafka_migration *k)
{
    json_t *settings = json_object();
    char id[16];
    size_t count = 0;
    snprintf(id, sizeof(id), "%d", (int)rd_kafka_controllerid(k->source.handle, k->source.timeout_ms));
    rd_kafka_ConfigResource_t *resource = rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_BROKER, id);
    rd_kafka_event_t *event = describe(k, &resource, 1);
    if (event == NULL)
        return settings;
    const rd_kafka_ConfigResource_t **results =
        rd_kafka_DescribeConfigs_result_resources(rd_kafka_event_DescribeConfigs_result(event), &count);
    const rd_kafka_ConfigEntry_t **entries =
        count > 0 ? rd_kafka_ConfigResource_configs(results[0], &count) : NULL;
    for (size_t i = 0; i < count; i++)
        if (rd_kafka_ConfigEntry_value(entries[i]) != NULL)
            json_object_set_new(settings, rd_kafka_ConfigEntry_name(entries[i]),
                                cli_json_text(rd_kafka_ConfigEntry_value(entries[i])));
    rd_kafka_event_destroy(event);
    return settings;
}

/* Adds log.retention.ms if the brokers have it only in this other unit. */
static void convert_retention(json_t *brokers, const char *name, long long unit_ms)
{
    const char *text = json_string_value(json_object_get(brokers, name));
    if (text != NULL && json_object_get(brokers, "log.retention.ms") == NULL)
        json_object_set_new(brokers, "log.retention.ms",
                            json_sprintf("%lld", atoi(text) < 0 ? -1 : atoi(text) * unit_ms));
}

bool settings_compare_defaults(struct kafka_migration *k)
{
    enum { MINUTE_MS = 60000, WEEK_MINUTES = 7 * 24 * 60 };
    json_t *defaults = NULL;
    size_t count;
    if (k->m->target.client != NULL && kafka_call(k, "getDefaults", json_object(), &defaults) != 0)
        return false;
    json_t *brokers = settings_of_brokers(k);
    if (json_object_size(brokers) == 0)
        migrate_risk(k->m, "cluster", "", "defaults",
                     "Kafka does not reveal its defaults for new topics; the user needs DescribeConfigs on "
                     "the cluster");
    convert_retention(brokers, "log.retention.minutes", MINUTE_MS);
    convert_retention(brokers, "log.retention.hours", 60 * MINUTE_MS);
    for (const struct topic_config_key *key = topic_config_keys(&count); count-- > 0; key++) {
        const char *wanted = json_string_value(json_object_get(brokers, key->broker_name)),
                   *actual = value_in(cli_member(defaults, "settings"), key->broker_name, key);
        if (wanted != NULL && differs(key, wanted, actual))
            migrate_risk(
                k->m, "cluster", "", key->name,
                "new topics get %s=%s instead of Kafka's %s; change that with `flotilla cluster config set`",
                key->name, actual, wanted);
    }
    const char *minutes = json_string_value(json_object_get(brokers, "offsets.retention.minutes"));
    if (minutes != NULL && atoi(minutes) > WEEK_MINUTES)
        migrate_risk(
            k->m, "cluster", "", "offsets.retention.minutes",
            "Kafka keeps the offsets of idle groups for %s minutes; check offsets-retention on the nodes",
            minutes);
    json_decref(brokers);
    json_decref(defaults);
    return true;
}
