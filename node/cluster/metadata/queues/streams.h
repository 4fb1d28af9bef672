/* The topics of streams. A topic has at most one stream. The stream owns it unless it has the setting
 * `topic`. */
#ifndef CLUSTER_METADATA_QUEUES_STREAMS_H
#define CLUSTER_METADATA_QUEUES_STREAMS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

#define STREAM_TOPIC_PREFIX "amq.stream." /* Begins every derived name. */

/* The settings with which a stream's topic is created. With a derived name, it also gets
 * RULE_CREATED_FOR_STREAM, so that the stream's creator may own it without a right on topics. */
enum { STREAM_TOPIC_SETTINGS = 4 };
const struct topic_config_entry *stream_topic_settings(void);
/* Writes the name for the topic of a stream that cannot give it its own name. */
void stream_topic_derive_name(const char *vhost, const char *stream, char name[TOPIC_NAME_MAX + 1]);

static inline bool stream_owns_topic(const struct queue_meta *q)
{
    return q->storage == QUEUE_STREAM && q->settings.topic == NULL;
}
/* Returns true if the settings delete messages by age or size, which needs cleanup.policy=delete. */
static inline bool stream_has_retention(const struct queue_settings *s)
{
    return s->max_age_ms != QUEUE_NO_LIMIT || s->max_bytes != QUEUE_NO_LIMIT;
}
/* Returns true if the topic, once full, rejects writes until its queues have settled messages. A cycle of
 * moves through it could stop forever, so it cannot have a stream, which would make it a target of dead
 * letters and redrives. topic_subjects_check rules out the cycles of advisories. */
static inline bool topic_awaits_queues(const struct topic_config *c)
{
    return c->discard != TOPIC_DISCARD_OLD && c->retention_policy != TOPIC_RETAIN_LIMITS;
}
#define STREAM_CYCLE_REASON                                                                                  \
    "dead letters could wait for each other forever once it is full; "                                       \
    "set retention.discard=old or retention.policy=limits, or attach an ordinary queue instead"

/* Returns the topic's stream, whether or not it owns the topic, or NULL. */
const struct queue_meta *topic_stream(const struct metadata *m, const uint8_t topic_id[TOPIC_ID_SIZE]);
/* Returns true if a stream owns the topic, and its declaration alone would create the topic as it is. */
bool topic_is_implied_by_stream(const struct metadata *m, const struct topic_meta *topic);

#endif
