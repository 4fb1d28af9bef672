/* Applies a user's share to the size of its groups; see group_fair_share.h. */
#include "node/service/groups/group_fair_share.h"
#include "node/config/core_budget.h"
#include "node/env/limit_usage.h"
#include "node/session/creators.h"
#include <string.h>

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
    req->message = message;
    group_req_finish(req, space == SPACE_OFFSETS ? ERR_TOO_LARGE : ERR_GROUP_FULL);
    return false;
}
