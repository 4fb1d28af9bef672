/* Translates between a stream's configuration and the settings and attributes of its topic. The topic is the
 * only copy, so a stream also reports what another protocol has changed. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_CONFIG_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_CONFIG_H

#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"

#define ATTRIBUTE_CREATED         JS_ATTRIBUTE("created") /* In ms since the epoch. */
#define ATTRIBUTE_DENY_PURGE      JS_ATTRIBUTE("deny_purge")
#define ATTRIBUTE_DENY_DELETE     JS_ATTRIBUTE("deny_delete")
#define ATTRIBUTE_CONSUMER_LIMITS JS_ATTRIBUTE("consumer_limits") /* The field's JSON object. */
#define ATTRIBUTE_ALLOW_DIRECT    JS_ATTRIBUTE("allow_direct")

enum { STREAM_SETTINGS_MAX = 32 };

/* It starts out zeroed, and owns the values of its settings. */
struct stream_config {
    struct topic_config_entry settings[STREAM_SETTINGS_MAX];
    size_t count;
    uint32_t replicas; /* 0 leaves the number to the cluster. */
    /* The settings above by their destination, for stream_config_spec. */
    struct topic_config_entry of_topic[STREAM_SETTINGS_MAX];
    struct queue_setting attributes[STREAM_SETTINGS_MAX];
};

/* Checks the configuration in `body`, and writes its defaults into `body`. */
bool stream_config_parse(struct stream_config *config, const char *name, json_t *body, bool is_update,
                         struct js_error *error);
void stream_config_close(struct stream_config *config);
bool stream_config_equals(const struct stream_config *config, const struct service *s,
                          const struct topic_meta *stream);
/* Returns false if the existing topic, which need not be a stream yet, cannot get this configuration. */
bool stream_config_check_change(const struct stream_config *config, const struct session *session,
                                const struct topic_meta *topic, struct js_error *error);
/* Adds the settings that have no field, but that a stream depends on. `topic` is NULL for a new one. */
void stream_config_complete(struct stream_config *config, const struct topic_meta *topic, int64_t now_ms);
/* Returns the request for the topic. It points into `config`. */
struct topic_spec stream_config_spec(struct stream_config *config, const char *name);

json_t *stream_config_to_json(const struct service *s, const struct topic_meta *stream);

/* Returns true if the stream satisfies `num_replicas`, in which 0 and 1 mean any number. */
bool stream_has_replicas(const struct topic_meta *stream, int64_t requested);

#endif
