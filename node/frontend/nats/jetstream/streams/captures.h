/* Finds the topic that stores the messages of a subject. The index is a trie of all topics' patterns, which a
 * lookup brings up to date if the metadata has changed. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_CAPTURES_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_CAPTURES_H

#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/service/service.h"
#include "node/service/subject_access.h"

#define ATTRIBUTE_NO_ACK    JS_ATTRIBUTE("no_ack")
#define ATTRIBUTE_TRANSFORM JS_ATTRIBUTE("subject_transform")

/* The properties of a topic that every captured message needs. */
struct capture {
    char topic[TOPIC_NAME_MAX + 1];
    size_t max_message_bytes; /* SIZE_MAX if there is no limit. */
    char *transform;          /* The value of ATTRIBUTE_TRANSFORM, or NULL. */
    bool acknowledges, is_sealed, allows_rollup;
};

struct captures *captures_create(struct service *s);
void captures_destroy(struct captures *c);
/* Returns NULL if no topic captures the subject. The result is valid until the next call. */
const struct capture *captures_find(struct captures *c, const char *subject);

/* Returns true if the topic's attribute has the value "true". */
bool topic_has_flag(const struct topic_meta *topic, const char *attribute);

#endif
