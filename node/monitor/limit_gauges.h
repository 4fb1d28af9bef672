/* The metrics of every row of env/limit_table.h, and the alerts limit_near and share_reached. */
#ifndef MONITOR_LIMIT_GAUGES_H
#define MONITOR_LIMIT_GAUGES_H

#include "node/env/limit_usage.h"

struct service;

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

#endif
