/* Turns conditions, which may come and go, into alerts that do not flap. In each evaluation, the owner calls
 * alert_table_observe for every condition that holds, and then alert_table_evaluate.
 *
 *   inactive --holds--> pending --holds for for_ms--> firing --absent--> recovering --absent for keep_ms-->
 * inactive
 *
 * An alert that has fired repeatedly must be absent for longer, like a route under flap damping (RFC 2439).
 * The first recovery of a node therefore shows immediately, and a crash loop stays one alert. */
#ifndef MONITOR_ALERT_TABLE_H
#define MONITOR_ALERT_TABLE_H

#include "node/base/hash.h"
#include "node/monitor/alert.h"
#include "node/security/fair_pool.h"

enum {
    ALERT_KEY_SIZE = ALERT_SUBJECT_SIZE + 32,
    ALERT_FLAP_FIRINGS = 3, /* From this firing on, keep_ms is at least ALERT_FLAP_MS. */
    ALERT_FLAP_MS = 30000,  /* The count restarts after an alert has been inactive for this long. */
};

/* The fields are those of struct alert. Those that the rule's scope does not use may be NULL. */
struct alert_condition {
    const char *code;
    const char *message;
    uint32_t node_id;
    const char *vhost, *name;
    uint64_t owner; /* The user_tag of the owner of the queue or group, or 0. */
};

enum alert_state { ALERT_INACTIVE, ALERT_PENDING, ALERT_FIRING, ALERT_RECOVERING };

/* All fields are read-only. */
struct alert_entry {
    struct alert alert;
    enum alert_state state;
    uint64_t state_ms; /* When the state began. */
    bool holds;        /* True if the condition was observed since the last evaluation. */
    unsigned firings;
    char key[ALERT_KEY_SIZE];
    UT_hash_handle hh;
    struct fair_hold share;
};

struct alert_table {
    void (*changed)(void *data, const struct alert *alert, bool fires);
    void *data;
    struct env *env;             /* For the limit. May be NULL. */
    unsigned object_alerts;      /* Read-only: the entries of queues and groups. */
    struct alert_entry *entries; /* Hash table; NULL at first. */
};

/* Returns true if clients see the alert. `entry` may be NULL. */
static inline bool alert_is_shown(const struct alert_entry *entry)
{
    return entry != NULL && entry->state >= ALERT_FIRING;
}

/* Ignores an unknown code, and a new alert on a queue or a group beyond LIMIT_OBJECT_ALERTS.
 * The cores of a host share one alert, which has the message of the first. */
void alert_table_observe(struct alert_table *t, const struct alert_condition *condition);
/* `now_ms` is monotonic, and `time_ms` is the wall time. */
void alert_table_evaluate(struct alert_table *t, uint64_t now_ms, int64_t time_ms);
/* Writes the key of a condition, whose code must be known. */
void alert_table_key(const struct alert_condition *condition, char key[ALERT_KEY_SIZE]);
const struct alert_entry *alert_table_find(const struct alert_table *t, const char *key);
void alert_table_close(struct alert_table *t);

#endif
