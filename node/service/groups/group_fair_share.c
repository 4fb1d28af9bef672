/* Applies a user's share to the size of its groups; see group_fair_share.h. */
#include "node/service/groups/group_fair_share.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/config/core_budget.h"
#include "node/env/limit_usage.h"
#include "node/security/fair_pool.h"
#include "node/service/metadata_view.h"
#include "node/session/creators.h"
#include <string.h>
#include <sys/param.h>

static const enum limit_id shared_limits[] = {
    [SPACE_OFFSETS] = LIMIT_OFFSET_BYTES,
    [SPACE_NATIVE_MEMBERS] = LIMIT_MEMBER_BYTES,
    [SPACE_CLASSIC_MEMBERS] = LIMIT_CLASSIC_TABLE_BYTES,
    [SPACE_CLASSIC_MEMORY] = LIMIT_CLASSIC_MEMBER_BYTES,
};

static const char *const messages[] = {
    [SPACE_OFFSETS] = "the user has its share of the limit offset_bytes; delete unused groups",
    [SPACE_NATIVE_MEMBERS] = "the user has its share of the limit member_bytes; stop consumers",
    [SPACE_CLASSIC_MEMBERS] = "the user has its share of the limit classic_table_bytes; stop consumers",
    [SPACE_CLASSIC_MEMORY] = "the user has its share of the limit classic_member_bytes; stop consumers",
};

/* The memory of an entry, as a multiple of its size in the table. tests/hostile measures it. */
static const double memory_factors[] = {[SPACE_OFFSETS] = 1.5,
                                        [SPACE_NATIVE_MEMBERS] = 3,
                                        [SPACE_CLASSIC_MEMBERS] = 1,
                                        [SPACE_CLASSIC_MEMORY] = 0};

struct table {
    const struct service *service;
    const struct group_coordinator *coordinator;
    enum group_space space;
};

static bool takes_space(const void *context, const void *group, size_t size)
{
    const struct table *t = context;
    const struct group_coordinator *c = group_local_coordinator(t->service, group);
    (void)size;
    return c != NULL && coordinator_group_bytes(c, t->space, group) > 0;
}

static double owned_space(const void *context, const char *user)
{
    const struct table *t = context;
    return (double)coordinator_created_bytes(t->coordinator, t->space, user_tag(user)) /
           (double)coordinator_space(t->coordinator, t->space).capacity_bytes;
}

double group_tables_per_core(const struct service *service)
{
    return (double)service->config->offsets_partitions / core_budget_parts(service->config);
}

bool group_req_may_grow(struct group_req *req, const struct group_coordinator *coordinator,
                        enum group_space space, size_t added_bytes)
{
    struct space_usage usage = coordinator_space(coordinator, space);
    double factor = memory_factors[space] * group_tables_per_core(req->service);
    size_t wanted_bytes = usage.used_bytes + added_bytes;
    bool has_space =
        wanted_bytes < usage.capacity_bytes / 4 &&
        (double)wanted_bytes * factor < (double)limit_value(req->service->env, LIMIT_USER_ENTRY_BYTES) / 4;
    /* Measuring a group takes time, so groups are only attributed to users while space is getting short.
     * A classic group is the exception, because it is stored all at once. */
    if (added_bytes == 0 || (has_space && space != SPACE_CLASSIC_MEMBERS) || !creators_apply(req->session))
        return true;
    double capacity = (double)usage.capacity_bytes;
    size_t bytes = coordinator_group_bytes(coordinator, space, req->group);
    bool is_own = coordinator_group_creator(coordinator, space, req->group) == creators_tag(req->session);
    const char *message = messages[space];
    const struct charged_creation creation = {.kind = CREATES_GROUP_BYTES + space,
                                              .limit = shared_limits[space],
                                              .table =
                                                  space == SPACE_CLASSIC_MEMORY ? 0 : req->call.raft_group_id,
                                              .key = req->group,
                                              .key_size = strlen(req->group) + 1,
                                              .cost = (double)(bytes + added_bytes) / capacity,
                                              .owned_cost = is_own ? (double)bytes / capacity : 0,
                                              .used = (double)usage.used_bytes / capacity,
                                              .memory_bytes = capacity * factor,
                                              .message = &message,
                                              .exists = takes_space,
                                              .owned = owned_space,
                                              .context = &(struct table){req->service, coordinator, space}};
    if (creators_admit(req->session, &creation))
        return true;
    async_explain_text(&req->async, message);
    group_req_finish(req, space == SPACE_OFFSETS ? ERR_TOO_LARGE : ERR_GROUP_FULL);
    return false;
}

static bool has_pending_offsets(const void *coordinator, const void *key, size_t size)
{
    int64_t producer_id;
    memcpy(&producer_id, key, size);
    return coordinator_pending_bytes(coordinator, producer_id) > 0;
}

bool group_req_may_add_pending(struct group_req *req, const struct group_coordinator *coordinator,
                               int64_t producer_id, const struct offset_commit *offsets, size_t count)
{
    enum { OFFSET_BYTES = 80 }; /* The estimated size of a pending offset without its texts. */
    if (!creators_apply(req->session))
        return true;
    size_t bytes =
        coordinator_pending_bytes(coordinator, producer_id) + count * (OFFSET_BYTES + strlen(req->group));
    for (size_t i = 0; i < count; i++)
        bytes += offsets[i].metadata_size;
    double capacity = (double)limit_value(req->service->env, LIMIT_PENDING_OFFSET_BYTES);
    const struct charged_creation creation = {.kind = CREATES_PENDING_OFFSETS,
                                              .limit = LIMIT_PENDING_OFFSET_BYTES,
                                              .table = req->call.raft_group_id,
                                              .key = &producer_id,
                                              .key_size = sizeof(producer_id),
                                              .cost = (double)bytes / capacity,
                                              .used = (double)coordinator_pending_bytes(coordinator, -1) /
                                                      capacity,
                                              .exists = has_pending_offsets,
                                              .context = coordinator};
    if (creators_admit(req->session, &creation))
        return true;
    async_explain_text(&req->async,
                       "the user has its share of the limit pending_offset_bytes; end transactions sooner");
    group_req_finish(req, creation.cost > 0.5 ? ERR_TOO_LARGE : ERR_OVERLOADED);
    return false;
}

bool group_may_have_settings(const struct session *session, const char *group)
{
    const struct metadata *m = view_metadata(session->service);
    const char *account = creators_requester(session);
    const struct holding_usage own = holdings_usage(m, user_tag(account), LIMIT_GROUP_SETTINGS);
    if (account == NULL || own.held < own.share || metadata_group_has_settings(m, group))
        return true;
    if (fair_holding_is_large(own.held, metadata_limit(m, LIMIT_GROUP_SETTINGS)))
        limit_share_reached(session->service->env, LIMIT_GROUP_SETTINGS, account);
    else
        limit_reached(session->service->env, LIMIT_GROUP_SETTINGS);
    return false;
}

uint64_t group_creator(const struct service *s, const char *group)
{
    const struct group_coordinator *c = limit_has_shares(s->env) ? group_local_coordinator(s, group) : NULL;
    uint64_t creator = 0;
    for (enum group_space space = SPACE_OFFSETS; c != NULL && creator == 0 && space < SPACE_CLASSIC_MEMORY;
         space++)
        creator = coordinator_group_creator(c, space, group);
    return creator;
}
