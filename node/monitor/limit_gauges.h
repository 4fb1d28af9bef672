/* The metrics of every row of env/limit_table.h, and the condition of the alert limit_near. */
#ifndef MONITOR_LIMIT_GAUGES_H
#define MONITOR_LIMIT_GAUGES_H

struct service;

struct limit_gauge *limit_gauges_create(const struct service *s);
void limit_gauges_destroy(struct limit_gauge *gauges);
/* Visits the limits whose effect lasts, if they are nearly used up or were reached in the last minute. `name`
 * is static. */
void limit_gauges_each_near(struct limit_gauge *gauges,
                            void (*each)(void *data, const char *name, const char *message), void *data);

#endif
