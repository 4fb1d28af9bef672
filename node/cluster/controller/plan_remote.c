/* Validates the settings of remote storage by Kafka's rules (KIP-405, KIP-950).
 *
 * Only the controller's plans check them, never the application of a command, so a replay does not depend on
 * them. A topic can therefore break a rule already, because a stream's limits overwrite the topic's. A
 * limit is checked only if a setting that it involves changes. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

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

static bool permits_turning_on(const struct cluster *c, const struct topic_meta *topic, char *reason,
                               size_t reason_size)
{
    if (topic->internal || topic->queue_id != 0) {
        (void)snprintf(reason, reason_size, "remote.storage.enable=true: %s stays on the disks",
                       topic->internal ? "an internal topic" : "the private topic of a queue");
        return false;
    }
    if (!c->has_archive)
        (void)snprintf(reason, reason_size,
                       "remote.storage.enable=true needs a bucket, but this cluster has none; set `archive` "
                       "on every node (docs/how-to/back-up.md)");
    return c->has_archive;
}

static bool permits_turning_off(const struct cluster *c, const struct topic_config *after, char *reason,
                                size_t reason_size)
{
    /* Other nodes may have uploaded records although this one lacks `archive`. */
    bool may_have_records = c->has_archive || metadata_archive(c->metadata_log.metadata)->remote.len > 0;
    if (after->deletes_remote_on_disable || !may_have_records)
        return true;
    (void)snprintf(reason, reason_size,
                   "turning remote.storage.enable off deletes the records that only the bucket has; confirm "
                   "with remote.log.delete.on.disable=true in the same command, or keep them with "
                   "remote.log.copy.disable=true");
    return false;
}

/* Checks local.retention.`unit` against retention.`unit`. */
static bool permits_limit(const char *unit, int64_t local, int64_t total, bool stops_copy, char *reason,
                          size_t reason_size)
{
    if (local == SAME_AS_TOTAL || local == total)
        return true;
    bool exceeds = total >= 0 && (local == NO_LIMIT || local > total);
    if (exceeds || stops_copy)
        (void)snprintf(
            reason, reason_size,
            "%slocal.retention.%s=%" PRId64 "%s must %s retention.%s=%" PRId64 "; -2 makes them the same",
            stops_copy ? "with remote.log.copy.disable=true, " : "", unit, local,
            local == NO_LIMIT ? " (no limit)" : "", stops_copy ? "equal" : "not exceed", unit, total);
    return !exceeds && !stops_copy;
}

static bool permits_limits(const struct topic_config *before, const struct topic_config *after, char *reason,
                           size_t reason_size)
{
    bool is_new = !before->wants_remote_storage || before->stops_remote_copy != after->stops_remote_copy;
    bool changes_ms = is_new || before->local_retention_ms != after->local_retention_ms ||
                      before->retention_ms != after->retention_ms;
    bool changes_bytes = is_new || before->local_retention_bytes != after->local_retention_bytes ||
                         before->retention_bytes != after->retention_bytes;
    return (!changes_ms || permits_limit("ms", after->local_retention_ms, after->retention_ms,
                                         after->stops_remote_copy, reason, reason_size)) &&
           (!changes_bytes || permits_limit("bytes", after->local_retention_bytes, after->retention_bytes,
                                            after->stops_remote_copy, reason, reason_size));
}

static bool permits(const struct cluster *c, const struct topic_meta *topic,
                    const struct topic_config *before, const struct topic_config *after, char *reason,
                    size_t reason_size)
{
    if (!after->wants_remote_storage)
        return !before->wants_remote_storage || permits_turning_off(c, after, reason, reason_size);
    if (!before->wants_remote_storage && !permits_turning_on(c, topic, reason, reason_size))
        return false;
    const char *obstacle = find_obstacle(after);
    if (obstacle != NULL) {
        (void)snprintf(reason, reason_size, "remote.storage.enable=true cannot be combined with %s",
                       obstacle);
        return false;
    }
    return permits_limits(before, after, reason, reason_size);
}

int plan_check_remote(const struct cluster *c, const struct topic_meta *topic,
                      const struct topic_config *after, char *reason, size_t reason_size)
{
    const struct topic_config before =
        topic_effective_config(topic, &topic->settings, metadata_defaults(c->metadata_log.metadata));
    return permits(c, topic, &before, after, reason, reason_size) ? 0 : ERR_INVALID_CONFIG;
}
