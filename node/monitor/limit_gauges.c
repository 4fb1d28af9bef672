/* Exports the usage of the limits; see limit_gauges.h. */
#include "node/monitor/limit_gauges.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/monitor/alert.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "node/service/metadata_view.h"
#include "node/service/service.h"
#include "node/session/authorize.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    NEAR_PERCENT = 80,
    NEAR_PERCENT_WITH_SHARES = 60, /* A lone user's share ends at 70% (security/fair_pool.h). */
    HIT_REPORTED_MS = 50000,
};

struct limit_gauge {
    const struct service *service;
    enum limit_id id;
    uint64_t seen_hits, hit_until_ms;
    struct metric used, capacity, hits, near;
};

static bool has_alert(enum limit_id id)
{
    return limit_spec(id)->effect == AT_LIMIT_REJECTS || limit_spec(id)->effect == AT_LIMIT_DEGRADES;
}

static double read_used(void *data)
{
    const struct limit_gauge *g = data;
    return (double)limit_used(g->service->env, g->id);
}

static double read_capacity(void *data)
{
    const struct limit_gauge *g = data;
    uint64_t value = limit_value(g->service->env, g->id);
    return value != UINT64_MAX ? (double)value : NAN;
}

/* A hit counts too, because a table can fill and vanish between two checks. */
static bool was_reached(struct limit_gauge *g)
{
    struct env *env = g->service->env;
    if (g->seen_hits != *limit_hits(env, g->id)) {
        g->seen_hits = *limit_hits(env, g->id);
        g->hit_until_ms = env_now_ms(env) + HIT_REPORTED_MS;
    }
    return env_now_ms(env) < g->hit_until_ms;
}

static double read_near(void *data)
{
    struct limit_gauge *g = data;
    bool has_shares = g->service->config->security.access_control != ACCESS_OFF;
    return was_reached(g) ||
           100 * read_used(g) > (has_shares ? NEAR_PERCENT_WITH_SHARES : NEAR_PERCENT) * read_capacity(g);
}

struct limit_gauge *limit_gauges_create(const struct service *s)
{
    struct limit_gauge *gauges = memory_alloc(LIMIT_IDS * sizeof(*gauges));
    for (enum limit_id id = 0; id < LIMIT_IDS; id++) {
        struct limit_gauge *g = &gauges[id];
        char labels[64];
        *g = (struct limit_gauge){.service = s, .id = id};
        snprintf(labels, sizeof(labels), "limit=\"%s\"", limit_spec(id)->name);
        metrics_add_gauge(s->metrics, &g->used, "flotilla_limit_used",
                          "Usage of the fullest table or pool to which a limit applies.", labels, read_used,
                          g);
        metrics_add_gauge(s->metrics, &g->capacity, "flotilla_limit_capacity",
                          "Value of a limit, in its own unit.", labels, read_capacity, g);
        metrics_add_counter(s->metrics, &g->hits, "flotilla_limit_reached_total",
                            "Times that a limit, or a user's share of a pool, took effect.", labels,
                            limit_hits(s->env, id));
        if (has_alert(id))
            metrics_add_gauge(s->metrics, &g->near, "flotilla_limit_near",
                              "1 if a limit that rejects or degrades is nearly or was just reached.",
                              labels, read_near, g);
    }
    return gauges;
}

void limit_gauges_destroy(struct limit_gauge *gauges)
{
    for (struct limit_gauge *g = gauges; g < gauges + LIMIT_IDS; g++) {
        metrics_remove(&g->used);
        metrics_remove(&g->capacity);
        metrics_remove(&g->hits);
        if (has_alert(g->id))
            metrics_remove(&g->near);
    }
    free(gauges);
}

struct tag_search {
    const struct metadata *metadata;
    const char **name;
};

static void resolve_tag(void *data, const Flotilla__UserRecord *user)
{
    const struct tag_search *s = data;
    if (strncmp(*s->name, USER_TAG_PREFIX, strlen(USER_TAG_PREFIX)) != 0)
        return;
    const char *account = metadata_account(s->metadata, user->name);
    if (strtoull(*s->name + strlen(USER_TAG_PREFIX), NULL, 16) == user_tag(account))
        *s->name = account;
}

unsigned limit_gauges_users(const struct service *s, enum limit_id id, bool only_serious,
                            const char *users[LIMIT_NAMED_USERS])
{
    unsigned count = limit_users_at_share(s->env, id, only_serious, users);
    for (unsigned i = 0; i < count; i++)
        metadata_each_user(view_metadata(s), resolve_tag, &(struct tag_search){view_metadata(s), &users[i]});
    return count;
}

bool limit_gauges_may_name_users(const struct session *session)
{
    return authorize_permits(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

void limit_gauges_hide_user(const char *code, char *message, size_t size)
{
    if (strcmp(code, "share_reached") == 0)
        snprintf(message, size, "a user is at its share of a limit");
    else if (strcmp(code, "storage_quota_reached") == 0)
        snprintf(message, size, "the storage quota of a user is reached");
}

/* These two return false if their alert's condition does not hold. */
static bool describe_usage(struct limit_gauge *g, char message[ALERT_MESSAGE_SIZE])
{
    const struct limit_spec *spec = limit_spec(g->id);
    if (!has_alert(g->id) || read_near(g) == 0)
        return false;
    snprintf(message, ALERT_MESSAGE_SIZE, "node %" PRIu32 " %scounts %.0f of %.0f %s per %s; %s",
             host_of_node(g->service->config->node_id),
             was_reached(g) ? "has reached the limit, and now " : "", read_used(g), read_capacity(g),
             spec->unit, spec->scope, spec->remedy);
    return true;
}

static bool describe_users(const struct limit_gauge *g, char message[ALERT_MESSAGE_SIZE])
{
    const char *users[LIMIT_NAMED_USERS];
    unsigned count = limit_gauges_users(g->service, g->id, true, users);
    if (count > 0)
        snprintf(message, ALERT_MESSAGE_SIZE, "user '%s' %s share of the %s on node %" PRIu32, users[0],
                 count > 1 ? "and others are at their" : "is at its", limit_spec(g->id)->unit,
                 host_of_node(g->service->config->node_id));
    return count > 0;
}

void limit_gauges_each_alert(struct limit_gauge *gauges,
                             void (*each)(void *data, const char *code, const char *name,
                                          const char *message),
                             void *data)
{
    char message[ALERT_MESSAGE_SIZE];
    for (struct limit_gauge *g = gauges; g < gauges + LIMIT_IDS; g++) {
        if (describe_usage(g, message)) {
            each(data, "limit_near", limit_spec(g->id)->name, message);
            fair_pools_report_users(g->service->env, g->id);
        }
        if (describe_users(g, message))
            each(data, "share_reached", limit_spec(g->id)->name, message);
    }
}
