/* Finds the stopped routes (service/route_view.h) for the alert route_stopped and for a gauge. A route need
 * not carry a message to count. Private to the monitor.
 *
 * A scan visits all definitions, in small steps. It follows each change of the rights, and each change of the
 * definitions while a route is stopped. Any other change rarely stops one, and waits for a periodic scan. */
#ifndef MONITOR_STOPPED_ROUTES_H
#define MONITOR_STOPPED_ROUTES_H

#include "node/service/service.h"

struct stopped_routes *stopped_routes_create(struct service *s);
void stopped_routes_destroy(struct stopped_routes *r);
/* Starts or continues a scan if one is due. Returns true if the result has changed. */
bool stopped_routes_update(struct stopped_routes *r);
/* Visits some of the stopped routes, and a few at most of each owner, who is a user_tag. */
void stopped_routes_each(const struct stopped_routes *r,
                         void (*each)(void *data, const char *vhost, const char *name, uint64_t owner,
                                      const char *reason),
                         void *data);

#endif
