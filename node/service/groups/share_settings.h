/* The settings of share groups, under Kafka's names. The cluster metadata stores them whether or not the
 * group exists. Some of them stand for a setting of the group's queues. */
#ifndef SERVICE_GROUPS_SHARE_SETTINGS_H
#define SERVICE_GROUPS_SHARE_SETTINGS_H

#include "node/service/queues/definitions/definitions.h"

enum { SHARE_SETTINGS = 8 };

struct share_setting_view {
    const char *name, *help, *default_value;
    const char *own; /* The group's value, or NULL. Valid during the loop iteration. */
    bool is_number;
};
/* Returns 0, ERR_GROUP_DENIED or ERR_INVALID_GROUP. */
int share_settings_describe(const struct session *session, const char *group,
                            struct share_setting_view views[SHARE_SETTINGS]);
/* Visits the groups that have a setting, if the session may describe the cluster's settings. */
void share_settings_each_group(const struct session *session, void (*each)(void *data, const char *group),
                               void *data);

struct share_settings_change {
    const struct queue_setting *items; /* A NULL value restores the default. */
    size_t count;
    bool replaces_all; /* Restores the default of the other settings. */
    bool only_check;
};
/* Changes the group's settings and those of its queues. The rules of definitions.h apply. After a timeout,
 * the change may have reached only some queues, and can be repeated. Errors: ERR_GROUP_DENIED,
 * ERR_INVALID_GROUP, ERR_INVALID_CONFIG. */
void share_settings_alter(const struct session *session, struct definition_req *req, const char *group,
                          const struct share_settings_change *change, definition_cb cb);

/* ---- for the service layer ---- */

uint32_t share_session_timeout_ms(const struct service *s, const char *group);
uint32_t share_heartbeat_interval_ms(const struct service *s, const char *group);

struct share_queue_settings {
    struct queue_setting items[2 * SHARE_SETTINGS];
    char values[2 * SHARE_SETTINGS][32];
    size_t count;
};
/* Writes the settings of a new queue. They point to `topic`. */
void share_settings_for_queue(const struct service *s, const char *group, const char *topic,
                              struct share_queue_settings *out);
/* Returns true if the queue has a setting that no settings of a group could have given it. */
bool share_settings_are_custom(const struct queue_meta *q);

#endif
