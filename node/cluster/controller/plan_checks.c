/* Validates the settings, the labels and the size of a new or altered topic. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/management_record.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/label.h"
#include <inttypes.h>
#include <string.h>

static int measure_labels(const struct settings *s, struct label_usage *usage, struct error *error)
{
    int rc = 0;
    *usage = (struct label_usage){0};
    for (size_t i = 0; i < s->count && rc == 0; i++) {
        if (label_key(s->names[i]) != NULL) {
            rc = label_usage_add(usage, s->names[i], s->values[i], error);
        }
    }
    return rc;
}

static size_t stored_label_bytes(const struct settings *s, const struct management *management)
{
    enum { OVERHEAD_BYTES = 16 }; /* The prefix and the framing. */
    struct label_usage usage;
    (void)measure_labels(s, &usage, NULL);
    for (size_t i = 0; i < s->count; i++) {
        usage.bytes +=
            strncmp(s->names[i], TOPIC_SUBJECTS, strlen(TOPIC_SUBJECTS)) == 0 ? strlen(s->values[i]) : 0;
    }
    return usage.bytes + management_bytes(management) +
           (usage.count + management->attribute_count) * OVERHEAD_BYTES;
}

struct label_sum {
    const struct metadata *m;
    const char *owner;
    size_t own, others;
};

static void add_label_bytes(void *data, const struct topic_meta *topic)
{
    struct label_sum *sum = data;
    *(plan_is_same_owner(sum->m, topic->owner, sum->owner) ? &sum->own : &sum->others) +=
        stored_label_bytes(&topic->settings, &topic->management);
}

size_t plan_label_bytes(const struct metadata *m)
{
    struct label_sum sum = {m, .owner = ""};
    metadata_each_topic(m, add_label_bytes, &sum);
    return sum.own + sum.others;
}

static int check_label_space(struct controller_request *r, const struct topic_meta *before,
                             const struct settings *after, const struct management *management)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    struct label_usage usage;
    struct error error;
    if (measure_labels(after, &usage, &error) != 0) {
        return controller_reject(r, ERR_INVALID_CONFIG, "%s", error_describe(&error));
    }
    size_t bytes = stored_label_bytes(after, management),
           replaced = stored_label_bytes(&before->settings, &before->management);
    if (bytes <= replaced) {
        return 0;
    }
    struct label_sum sum = {m, before->owner, bytes - replaced, 0};
    metadata_each_topic(m, add_label_bytes, &sum);
    if (r->request->requester[0] != '\0' &&
        sum.own >
            plan_owner_share(limit_value(cluster_env(r->cluster), LIMIT_TOPIC_LABEL_BYTES), sum.others)) {
        limit_share_reached(cluster_env(r->cluster), LIMIT_TOPIC_LABEL_BYTES, sum.owner);
        return controller_reject(r, ERR_INVALID_CONFIG,
                                 "the user has its share of the limit topic_label_bytes; remove labels");
    }
    if (sum.own + sum.others > limit_value(cluster_env(r->cluster), LIMIT_TOPIC_LABEL_BYTES)) {
        return controller_reject_at_limit(r, ERR_INVALID_CONFIG, LIMIT_TOPIC_LABEL_BYTES);
    }
    return 0;
}

/* Checks the settings that a topic has after a change against its stream and its remote storage. */
static int check_change(struct controller_request *r, const struct topic_meta *planned,
                        const struct settings *after)
{
    struct error error;
    const struct metadata *m = cluster_metadata(r->cluster);
    int rc = metadata_streams_permit(m, planned, planned->partition_count, after, &error);
    if (rc == 0) {
        const struct topic_config config = topic_effective_config(planned, after, metadata_defaults(m));
        const bool was_sealed =
            topic_effective_config(planned, &planned->settings, metadata_defaults(m)).is_sealed;
        if (planned->management.manager != NULL && was_sealed && !config.is_sealed) {
            return controller_reject(r, ERR_INVALID_CONFIG,
                                     "subjects.sealed cannot be undone; use another topic");
        }
        rc = plan_check_remote(r->cluster, planned, &config, &error);
    }
    return rc != 0 ? controller_reject_with(r, &error) : 0;
}

int plan_check_topic(struct controller_request *r, const struct topic_meta *planned,
                     const struct management *stored, const Flotilla__Management *change,
                     Flotilla__TopicConfigRecord *const *set, size_t set_count, char *const *reset,
                     size_t reset_count)
{
    struct merged_management management;
    struct error error;
    if (management_merge_record(&management, stored, change, RULES_OF_TOPICS, &error) != 0) {
        return controller_reject(r, ERR_INVALID_CONFIG, "%s", error_describe(&error));
    }

    struct settings after = settings_copy(&planned->settings);
    bool fits = true;
    for (size_t i = 0; i < reset_count; i++) {
        settings_remove(&after, reset[i]);
    }
    for (size_t i = 0; i < set_count && fits; i++) {
        fits = settings_put(&after, set[i]->name, set[i]->value) == 0;
    }

    int rc = fits ? check_label_space(r, planned, &after, &management.value)
                  : controller_reject(r, ERR_INVALID_CONFIG,
                                      "too many labels; allowed: %d; remove some first", LABELS_MAX);
    const char *subjects = settings_get_text(&after, TOPIC_SUBJECTS);
    if (rc == 0 && subjects != NULL) {
        const char *problem;
        rc = topic_subjects_check(cluster_metadata(r->cluster), planned, subjects,
                                  settings_get_text(&after, TOPIC_REPUBLISH), &problem);
        rc = rc != 0 ? controller_reject(r, rc, TOPIC_SUBJECTS ": %s", problem) : 0;
    }

    rc = rc != 0 ? rc : check_change(r, planned, &after);
    settings_clear(&after);
    return rc;
}

int plan_check_settings(struct controller_request *r, struct topic_config *config,
                        Flotilla__TopicConfigRecord *const *settings, size_t count)
{
    struct error error;
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        rc = topic_config_set(config, settings[i]->name, settings[i]->value, &error);
    }
    if (rc == 0) {
        rc = topic_config_check(config, &error);
    }
    return rc != 0 ? controller_reject_with(r, &error) : 0;
}

int plan_check_partition_count(struct controller_request *r, uint32_t partitions, uint32_t added)
{
    size_t total = metadata_partition_count(cluster_metadata(r->cluster));
    if (partitions < 1 || partitions > TOPIC_PARTITIONS_MAX) {
        return controller_reject(r, ERR_INVALID_PARTITIONS, "%" PRIu32 " partitions: a topic has 1 to %d",
                                 partitions, TOPIC_PARTITIONS_MAX);
    }
    if (total + added > limit_value(cluster_env(r->cluster), LIMIT_PARTITIONS)) {
        return controller_reject_at_limit(r, ERR_INVALID_PARTITIONS, LIMIT_PARTITIONS);
    }
    return 0;
}
