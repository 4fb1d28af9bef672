/* Translates between the configuration of a consumer and the settings of its queue. The attribute
 * `nats.FIELD` holds the JSON value of each field that the client has set to something other than its
 * default. A field with a queue setting is reported from that setting, which an operator may have changed.
 * config_check.c validates, and config.c does the rest. All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_CONFIG_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_CONFIG_H

#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/frontend/nats/jetstream/streams/consumer_names.h"
#include "node/service/queues/definitions/definitions.h"

/* ---- from a request ---- */

/* What a stream requires of its consumers. A zeroed struct requires nothing but the default replicas. */
struct js_consumer_rules {
    int64_t replicas;
    bool removes_acknowledged, is_work_queue;
    int64_t max_ack_pending, inactive_threshold_ns; /* Both defaults and limits, unless they are 0. */
};
struct js_consumer_rules js_consumer_rules_of(const struct topic_meta *stream);

/* Validates a client's object, and adds the defaults that depend on other fields. The functions below take
 * only such an object. */
bool js_consumer_config_check(json_t *config, const struct js_consumer_rules *rules, struct js_error *error);
/* These check the further rules for a new consumer and for a change. */
bool js_consumer_config_check_new(const json_t *config, const struct js_consumer_rules *rules,
                                  struct js_error *error);
bool js_consumer_config_check_update(const json_t *config, const struct queue_meta *q,
                                     struct js_error *error);
/* Returns NULL after the last filter. */
const char *js_consumer_config_filter(const json_t *config, size_t index);
/* Returns false if a field is too long for its attribute. */
bool js_consumer_config_fits(const json_t *config, struct js_error *error);
/* Returns true if the request equals the last accepted one. */
bool js_consumer_config_equals(const json_t *config, const struct queue_meta *q);

/* A zeroed struct is an empty list. It owns its values. */
struct js_consumer_settings {
    struct queue_setting items[24], attributes[32];
    size_t count;
    struct management management; /* It points to `attributes`. */
};
void js_consumer_settings_close(struct js_consumer_settings *s);

/* The position of a new consumer. */
struct js_consumer_start {
    int64_t offset;        /* -1 for the end of the stream. */
    int64_t latest_before; /* The queue setting, or 0. */
};
void js_consumer_settings_for_creation(struct js_consumer_settings *s, const json_t *config,
                                       const char *stream, struct js_consumer_start start);
/* Adds only what changes. It keeps a setting that neither this request nor the previous one names. */
void js_consumer_settings_for_update(struct js_consumer_settings *s, const json_t *config,
                                     const struct queue_meta *q);

/* ---- from a queue ---- */

json_t *js_consumer_config_of(const struct queue_meta *q); /* Returns a new object. */
/* Returns a new value, or NULL if the client has left the field at its default. It may have any type. */
json_t *js_consumer_attribute(const struct queue_meta *q, const char *field);
bool js_consumer_needs_acks(const struct queue_meta *q);
bool js_consumer_acks_all(const struct queue_meta *q);
bool js_consumer_has_headers_only(const struct queue_meta *q);
/* Returns the share of acknowledgements that cause a metric. It may exceed 100. */
int64_t js_consumer_sampled_percent(const struct queue_meta *q);
/* Returns the time to acknowledge this delivery according to `backoff`, or 0 if that is not set. */
int64_t js_consumer_backoff_ms(const struct queue_meta *q, uint32_t delivery);

struct js_pull_limits {
    int64_t waiting, batch, bytes, expires_ns; /* INT64_MAX if there is none. */
};
struct js_pull_limits js_consumer_pull_limits(const struct queue_meta *q);

#endif
