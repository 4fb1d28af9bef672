/* The rules of the alerts, and the description of one alert (docs/reference/alerts.md). */
#ifndef MONITOR_ALERT_H
#define MONITOR_ALERT_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

enum {
    ALERTS_MAX = 1000,
    ALERT_NAME_SIZE = 256,
    ALERT_SUBJECT_SIZE = 2 * ALERT_NAME_SIZE + 32,
    ALERT_MESSAGE_SIZE = 400,
};

enum alert_scope {
    ALERT_ON_CLUSTER,
    ALERT_ON_NODE,
    ALERT_ON_QUEUE,
    ALERT_ON_GROUP,
    ALERT_ON_LIMIT,
    ALERT_ON_ROUTE
};

struct alert_rule {
    const char *code;
    enum alert_scope scope;
    bool is_error;
    /* As `for` and `keep_firing_for` in Prometheus: the time for which the condition must hold before the
     * alert fires, and for which it must be absent before the alert resolves. */
    uint32_t for_ms, keep_ms;
    const char *runbook; /* A path under docs/, with an optional anchor. */
    const char *advice;  /* Use alert_rule_advice. */
};

/* Returns the array of all rules, and stores its length. */
const struct alert_rule *alert_rules(size_t *count);
/* Returns NULL for an unknown code, which may come from a newer node. */
const struct alert_rule *alert_rule_find(const char *code);
const char *alert_rule_advice(const struct alert_rule *rule);

struct alert {
    const struct alert_rule *rule;
    uint32_t node_id;                 /* For ALERT_ON_NODE. */
    char vhost[ALERT_NAME_SIZE];      /* For ALERT_ON_QUEUE. */
    char name[ALERT_NAME_SIZE];       /* Of the queue or the consumer group. */
    char subject[ALERT_SUBJECT_SIZE]; /* Such as "node 2". The code and the subject identify an alert. */
    char message[ALERT_MESSAGE_SIZE];
    int64_t since_ms; /* When this node learned of the condition, as a wall time. */
};

/* Returns a new object, which the HTTP API and the events share. */
json_t *alert_to_json(const struct alert *alert);

#endif
