/* Provides read-only views of classic groups, and removes deleted groups from memory. */
#include "node/coordinator/classic/classic_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static void view_group(const struct classic_group *g, struct classic_view *view)
{
    *view = (struct classic_view){.group = g->name,
                                  .state = g->state,
                                  .protocol_type = g->protocol_type,
                                  .protocol = g->protocol,
                                  .generation = g->generation};
}

static void view_member(const struct classic_group *g, const struct classic_member *m,
                        struct classic_view_member *out)
{
    const struct owned_bytes *metadata = classic_member_metadata(m, g->protocol);
    out->member_id = m->id;
    out->instance_id = m->instance_id;
    out->client_id = m->client_id;
    out->client_host = m->client_host;
    out->last_seen_ms = m->last_seen_ms;
    if (metadata != NULL)
        out->subscription = owned_bytes_view(metadata);
    if (m->protocol_count > 0)
        out->preferred_subscription = owned_bytes_view(&m->protocols[0].metadata);
    out->assignment = owned_bytes_view(&m->assignment);
}

bool classic_get_view(const struct classic *c, const char *group, struct classic_view *view)
{
    const struct classic_group *g = classic_group_find(c, group);
    if (g == NULL)
        return false;
    view_group(g, view);
    view->members = memory_zalloc((g->member_count + 1) * sizeof(*view->members));
    LIST_FOR_EACH (node, &g->members)
        view_member(g, LIST_ITEM(node, struct classic_member, node), &view->members[view->member_count++]);
    return true;
}

void classic_view_close(struct classic_view *view)
{
    free(view->members);
    view->members = NULL;
}

void classic_each(const struct classic *c, void (*each)(void *data, const struct classic_view *view),
                  void *data)
{
    for (const struct classic_group *g = c->groups; g != NULL; g = g->hh.next) {
        struct classic_view view;
        view_group(g, &view);
        view.member_count = g->member_count;
        each(data, &view);
    }
}

void classic_each_name(const struct classic *c, void (*each)(void *data, const char *group), void *data)
{
    for (const struct classic_group *g = c->groups; g != NULL; g = g->hh.next)
        each(data, g->name);
}

bool classic_has_members(const struct classic *c, const char *group)
{
    const struct classic_group *g = classic_group_find(c, group);
    return g != NULL && (g->member_count > 0 || g->pending != NULL);
}

struct classic_usage classic_usage_of(const struct classic *c, const char *group)
{
    const struct classic_group *g = classic_group_find(c, group);
    if (g == NULL)
        return (struct classic_usage){0};

    size_t overhead_bytes = g->member_count * sizeof(struct classic_member);
    for (const struct classic_pending *p = g->pending; p != NULL; p = p->hh.next)
        overhead_bytes += sizeof(*p) + strlen(p->id);
    return (struct classic_usage){classic_group_size(g), overhead_bytes};
}

uint64_t classic_creator_of(const struct classic *c, const char *group)
{
    const struct classic_group *g = classic_group_find(c, group);
    return g != NULL ? g->creator : 0;
}

size_t classic_table_bytes(const struct classic *c)
{
    return c->table->bytes + c->in_flight_bytes;
}

void classic_delete_group(struct classic *c, const char *group)
{
    struct classic_group *g = classic_group_modify(c, group);
    if (g != NULL && g->member_count == 0)
        classic_group_destroy(g);
}
