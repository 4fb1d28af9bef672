/* The metrics of every row of env/limit_table.h, and the alerts limit_near and share_reached. */
#ifndef MONITOR_LIMIT_GAUGES_H
#define MONITOR_LIMIT_GAUGES_H

#include "node/env/limit_usage.h"

struct service;
struct session;

struct limit_gauge *limit_gauges_create(const struct service *s);
void limit_gauges_destroy(struct limit_gauge *gauges);
/* Visits the conditions of both alerts. `code` and `name` are static. */
void limit_gauges_each_alert(struct limit_gauge *gauges,
                             void (*each)(void *data, const char *code, const char *name,
                                          const char *message),
                             void *data);
/* Works like limit_users_at_share, but replaces the tags of stored users with their names. */
unsigned limit_gauges_users(const struct service *s, enum limit_id id, bool only_serious,
                            const char *users[LIMIT_NAMED_USERS]);
/* Returns true if the client may see those names, for which the right to monitor is not enough. */
bool limit_gauges_may_name_users(const struct session *session);
/* Replaces the message of a problem or an alert if it names a user. */
void limit_gauges_hide_user(const char *code, char *message, size_t size);

#endif
