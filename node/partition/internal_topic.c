/* Trims the logs of internal topics behind their snapshots (see internal_topic.h). */
#include "node/partition/internal_topic.h"

#include "node/env/thresholds.h"
#include "node/partition/internal.h"
#include "node/partition/trim_delay.h"
#include <stdint.h>

enum {
    SEGMENT_BYTES = 1024 * 1024,
    MESSAGE_BYTES = 16 * 1024 * 1024,
    /* A log is trimmed only when it is larger than this. */
    LOG_BYTES = 2 * SEGMENT_BYTES,
    SMALL_SEGMENT_BYTES = 4 * 1024,
    SMALL_LOG_BYTES = 2 * SMALL_SEGMENT_BYTES,
};

void internal_topic_configure(const struct env *env, struct topic_config *config)
{
    uint64_t limit = env_threshold(env, THRESHOLD_INTERNAL_LOG, SEGMENT_BYTES, SMALL_SEGMENT_BYTES);
    if (config->segment_bytes > limit)
        config->segment_bytes = limit;
    config->max_message_bytes = MESSAGE_BYTES;
    config->compression = TOPIC_COMPRESSION_PRODUCER;
    config->timestamp_before_max_ms = INT64_MAX;
    config->timestamp_after_max_ms = INT64_MAX;
    config->cleanup = 0;
    config->retention_ms = -1;
    config->retention_bytes = -1;
}

void partition_delay_trim(struct partition *p, uint64_t delay_ms)
{
    p->trim_delayed_until_ms = env_now_ms(p->broker->env) + delay_ms;
}

void internal_topic_trim(struct partition *p)
{
    struct env *env = p->broker->env;
    struct raft_group *group = p->group;
    const struct log *log = raft_group_log(group);
    uint64_t limit = env_threshold(env, THRESHOLD_INTERNAL_LOG, LOG_BYTES, SMALL_LOG_BYTES);
    if (log_size_bytes(log) <= limit || raft_group_snapshot_index(group) <= log_first_index(log))
        return;
    if (env_now_ms(env) < p->trim_delayed_until_ms && !raft_group_disk_is_full(group))
        return;
    env_threshold_exceeded(env, THRESHOLD_INTERNAL_LOG);
    /* Trimming stops at the durable snapshot. The newest records stay for the clients that follow the log. */
    (void)raft_group_trim_to_size(group, limit / 8);
}
