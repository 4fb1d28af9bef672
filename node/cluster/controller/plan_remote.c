/* Validates the settings of remote storage by Kafka's rules (KIP-405, KIP-950).
 *
 * Only the controller's plans check them, never the application of a command, so a replay does not depend on
 * them. A topic can therefore break a rule already, because a stream's limits overwrite the topic's. A
 * limit is checked only if a setting that it involves changes. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "proto/error.h"
#include <inttypes.h>

enum { NO_LIMIT = -1, SAME_AS_TOTAL = -2 };

/* Returns why the topic's records must stay on the disks, or NULL. */
static const char *find_obstacle(const struct topic_config *config)
{
    if (topic_config_compacts(config))
        return "cleanup.policy=compact";
    if (topic_config_is_indexed(config))
        return "an index by subject (subjects, retention.messages, retention.subject.messages, "
               "retention.discard or retention.rollup)";
    if (config->retention_policy != TOPIC_RETAIN_LIMITS)
        return "retention.policy=interest or workqueue";
    return NULL;
}

static int check_turning_on(const struct cluster *c, const struct topic_meta *topic, struct error *error)
{
    if (topic->internal || topic->queue_id != 0)
        return error_set(error, ERR_INVALID_CONFIG, "remote.storage.enable=true: %s stays on the disks",
                         topic->internal ? "an internal topic" : "the private topic of a queue");
    if (!cluster_has_archive(c))
        return error_set(
            error, ERR_INVALID_CONFIG,
            "remote.storage.enable=true needs a bucket, but this cluster has none; set `archive` "
            "on every node (docs/how-to/back-up.md)");
    return 0;
}

static int check_turning_off(const struct cluster *c, const struct topic_config *after, struct error *error)
{
    /* Other nodes may have uploaded records although this one lacks `archive`. */
    bool may_have_records = cluster_has_archive(c) || metadata_archive(cluster_metadata(c))->remote.len > 0;
    if (after->deletes_remote_on_disable || !may_have_records)
        return 0;
    return error_set(
        error, ERR_INVALID_CONFIG,
        "turning remote.storage.enable off deletes the records that only the bucket has; confirm "
        "with remote.log.delete.on.disable=true in the same command, or keep them with "
        "remote.log.copy.disable=true");
}

/* Checks local.retention.`unit` against retention.`unit`. */
static int check_limit(const char *unit, int64_t local, int64_t total, bool stops_copy, struct error *error)
{
    if (local == SAME_AS_TOTAL || local == total)
        return 0;

    bool exceeds = total >= 0 && (local == NO_LIMIT || local > total);
    if (!exceeds && !stops_copy)
        return 0;
    return error_set(
        error, ERR_INVALID_CONFIG,
        "%slocal.retention.%s=%" PRId64 "%s must %s retention.%s=%" PRId64 "; -2 makes them the same",
        stops_copy ? "with remote.log.copy.disable=true, " : "", unit, local,
        local == NO_LIMIT ? " (no limit)" : "", stops_copy ? "equal" : "not exceed", unit, total);
}

static int check_limits(const struct topic_config *before, const struct topic_config *after,
                        struct error *error)
{
    bool is_new = !before->wants_remote_storage || before->stops_remote_copy != after->stops_remote_copy;
    bool changes_ms = is_new || before->local_retention_ms != after->local_retention_ms ||
                      before->retention_ms != after->retention_ms;
    bool changes_bytes = is_new || before->local_retention_bytes != after->local_retention_bytes ||
                         before->retention_bytes != after->retention_bytes;

    int rc = 0;
    if (changes_ms)
        rc = check_limit("ms", after->local_retention_ms, after->retention_ms, after->stops_remote_copy,
                         error);
    if (rc == 0 && changes_bytes)
        rc = check_limit("bytes", after->local_retention_bytes, after->retention_bytes,
                         after->stops_remote_copy, error);
    return rc;
}

int plan_check_remote(const struct cluster *c, const struct topic_meta *topic,
                      const struct topic_config *after, struct error *error)
{
    const struct topic_config before =
        topic_effective_config(topic, &topic->settings, metadata_defaults(cluster_metadata(c)));
    if (!after->wants_remote_storage)
        return before.wants_remote_storage ? check_turning_off(c, after, error) : 0;

    int rc = before.wants_remote_storage ? 0 : check_turning_on(c, topic, error);
    if (rc != 0)
        return rc;

    const char *obstacle = find_obstacle(after);
    if (obstacle != NULL)
        return error_set(error, ERR_INVALID_CONFIG, "remote.storage.enable=true cannot be combined with %s",
                         obstacle);
    return check_limits(&before, after, error);
}
