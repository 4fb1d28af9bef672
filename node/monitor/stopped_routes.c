/* Scans the routes; see stopped_routes.h. */
#include "node/monitor/stopped_routes.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/pace.h"
#include "node/security/user_tag.h"
#include "node/service/metadata_view.h"
#include "node/service/route_view.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* The named routes leave most of a report to other conditions, and one team cannot hide another's. */
    NAMED_MAX = 40,
    NAMED_PER_OWNER_MAX = 10,
    STEPS_PER_UPDATE = 3,
    PERIOD_MS = 60000,
};

struct named_route {
    char vhost[QUEUE_NAME_MAX + 1], name[ROUTE_NAME_SIZE];
    uint64_t owner;
    const char *reason;
};

struct scan_result {
    uint64_t count;
    struct bytes named; /* An array of struct named_route. */
};

struct stopped_routes {
    struct service *service;
    struct scan_result result, partial;
    bool is_scanning;
    struct route_scan scan;
    uint64_t started_ms, version, access_version; /* At the start of the last scan. */
    struct metric metric;
};

static void note_route(void *data, const struct route_view *route)
{
    struct stopped_routes *r = data;
    if (route->state != ROUTE_STOPPED)
        return;
    r->partial.count++;
    const struct named_route *named = (const struct named_route *)r->partial.named.data;
    size_t count = r->partial.named.size / sizeof *named, of_owner = 0;
    struct named_route added = {.owner = user_tag(metadata_account(view_metadata(r->service), route->owner)),
                                .reason = route->reason};
    for (size_t i = 0; i < count; i++)
        of_owner += named[i].owner == added.owner;
    if (count == NAMED_MAX || of_owner == NAMED_PER_OWNER_MAX)
        return;
    snprintf(added.vhost, sizeof added.vhost, "%s", route->vhost != NULL ? route->vhost : VHOST_DEFAULT);
    route_view_name(route, added.name);
    bytes_append(&r->partial.named, &added, sizeof added);
}

/* The controller reports the alerts, and a host's gauge is that of its first core. */
static bool is_due(const struct stopped_routes *r)
{
    const struct service *s = r->service;
    const struct metadata *m = view_metadata(s);
    uint32_t self = s->config->node_id;
    if ((core_of_node(self) != 0 && view_controller(s) != self) || !view_is_loaded(s) ||
        (authorize_is_enforced(&s->sessions) && !access_is_ready(&s->sessions)))
        return false;
    return r->version != metadata_version(m) &&
           (r->access_version != metadata_access_version(m) || r->result.count > 0 ||
            env_now_ms(s->env) - r->started_ms >= PERIOD_MS);
}

bool stopped_routes_update(struct stopped_routes *r)
{
    struct service *s = r->service;
    if (!r->is_scanning && is_due(r)) {
        r->is_scanning = true;
        r->scan = (struct route_scan){0};
        r->started_ms = env_now_ms(s->env);
        r->version = metadata_version(view_metadata(s));
        r->access_version = metadata_access_version(view_metadata(s));
    }
    for (unsigned i = 0; r->is_scanning && i < STEPS_PER_UPDATE; i++) {
        if (route_scan_step(s, &r->scan, note_route, r)) {
            pace_charge(s->env, ROUTE_SCAN_STEP_COST);
            continue;
        }
        bool has_changed = r->result.count + r->partial.count > 0;
        bytes_close(&r->result.named);
        r->result = r->partial;
        r->partial = (struct scan_result){0};
        r->is_scanning = false;
        return has_changed;
    }
    return false;
}

void stopped_routes_each(const struct stopped_routes *r,
                         void (*each)(void *data, const char *vhost, const char *name, uint64_t owner,
                                      const char *reason),
                         void *data)
{
    const struct named_route *named = (const struct named_route *)r->result.named.data;
    for (size_t i = 0; i < r->result.named.size / sizeof *named; i++)
        each(data, named[i].vhost, named[i].name, named[i].owner, named[i].reason);
}

static double read_count(void *data)
{
    return (double)((const struct stopped_routes *)data)->result.count;
}

struct stopped_routes *stopped_routes_create(struct service *s)
{
    struct stopped_routes *r = memory_zalloc(sizeof *r);
    r->service = s;
    r->access_version = UINT64_MAX; /* The first scan does not wait. */
    metrics_add_gauge(s->metrics, &r->metric, "flotilla_routes_stopped",
                      "Routes that are stopped by a deny rule or a Policy, or because of their owner.", "",
                      read_count, r);
    return r;
}

void stopped_routes_destroy(struct stopped_routes *r)
{
    metrics_remove(&r->metric);
    bytes_close(&r->result.named);
    bytes_close(&r->partial.named);
    free(r);
}
