/* Keeps subscribers from failing a publish (decision 39). Whatever error attempt_add_target has for a
 * subscriber becomes a decline, so a new setting of a queue needs nothing here. */
#include "node/service/queues/publish/placement_internal.h"

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/security/user_tag.h"
#include "node/service/queues/publish/fan_out.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { COPIES_BYTES_MAX = 256 * 1024 * 1024 };

uint64_t subscriber_owner(const struct session *session, const struct queue_meta *q)
{
    const char *account = metadata_account(cluster_metadata(session->service->cluster), q->user);
    return account != NULL && creators_apply(session) && strcmp(account, session->account) != 0
               ? user_tag(account)
               : 0;
}

bool attempt_owns(const struct placement_attempt *a, const struct queue_meta *q)
{
    return q != NULL &&
           (!creators_apply(a->session) || (q->user != NULL && strcmp(q->user, a->session->user) == 0));
}

void attempt_decline(struct placement_attempt *a, const struct queue_meta *q)
{
    struct placer *p = a->placer;
    struct placement *placement = a->placement;
    if (placement->decline_count == 0) {
        p->declines.size = p->reasons.size = 0;
        a->first_decline = p->error.code;
    }
    struct decline decline = {
        q->id, .reason = p->reasons.size > 0 ? placement->declines[placement->decline_count - 1].reason : 0};
    if (p->reasons.size == 0 ||
        strcmp((const char *)p->reasons.data + decline.reason, p->error.message) != 0) {
        decline.reason = p->reasons.size;
        bytes_append(&p->reasons, p->error.message, strlen(p->error.message) + 1);
    }
    bytes_append(&p->declines, &decline, sizeof decline);
    placement->declines = (const struct decline *)p->declines.data;
    placement->decline_count++;
}

int attempt_reject_undecided(struct placement_attempt *a)
{
    return attempt_explain(a, &(struct route_target){.rule = ROUTE_DECIDED}, NULL);
}

int attempt_add_subscribers(struct placement_attempt *a)
{
    const struct route_result *route = &a->placer->route;
    for (size_t i = 0; i < route->count; i++) {
        const struct route_target *t = &route->targets[i];
        int status = attempt_add_target(a, t);
        if (status != 0 && env_sabotaged(a->placer->router->env, SABOTAGE_SUBSCRIBER_VETOES))
            return status;
        if ((t->rule == ROUTE_DECIDED || t->rule == ROUTE_DEDUP) && attempt_owns(a, t->queue))
            return status;
        if (status != 0)
            attempt_decline(a, t->queue);
        if (status != 0 && t->rule != ROUTE_DECIDED)
            attempt_owe_letter(a, status, NULL);
    }
    a->placement->is_fanned_out = route->walk.subscription_count + route->walk.filtered_count > 0;
    return a->placement->is_fanned_out ? fan_out_place(a) : 0;
}

/* ---- the limit on copies ---- */

struct ranked_target {
    size_t rank; /* 0 for the publisher's own queues. Those of each other user count from 1. */
    size_t index;
    struct append_target target;
};

static int compare_ranks(const void *left, const void *right)
{
    const struct ranked_target *a = left, *b = right;
    return a->rank != b->rank ? (a->rank > b->rank) - (a->rank < b->rank)
                              : (a->index > b->index) - (a->index < b->index);
}

/* Returns the targets in an order in which the users take turns. The caller frees them. */
static struct ranked_target *rank_targets(const struct placement_attempt *a)
{
    const struct placement *placement = a->placement;
    struct ranked_target *ranked = memory_alloc(placement->target_count * sizeof *ranked);
    struct id_map last = {0};
    for (size_t i = 0; i < placement->target_count; i++) {
        const struct append_target *target = &placement->targets[i];
        uint64_t owner = subscriber_owner(a->session, metadata_queue_by_id(a->metadata, target->queue_id));
        const struct ranked_target *previous = id_map_find(&last, owner);
        ranked[i] =
            (struct ranked_target){(previous != NULL ? previous->rank : 0) + (owner != 0), i, *target};
        id_map_set(&last, owner, &ranked[i]);
    }
    id_map_close(&last);
    qsort(ranked, placement->target_count, sizeof *ranked, compare_ranks);
    return ranked;
}

/* Each queue log gets its own copy of a message, and the node holds all of them until they commit. */
int attempt_limit_copies(struct placement_attempt *a)
{
    struct placement *placement = a->placement;
    const size_t limit_bytes = min_size(a->placer->router->service->config->produce_bytes, COPIES_BYTES_MAX);
    size_t count = placement->target_count;
    if (count <= 1 || placement->size * count + placement->envelope_bytes <= limit_bytes)
        return 0;
    int status =
        attempt_reject(a, ERR_TOO_LARGE,
                       "%zu copies of a message of %zu bytes exceed the limit of %zu bytes; produce it "
                       "to a topic, whose attached queues share a copy, or raise memory-bytes",
                       count, placement->size, limit_bytes);
    if (!placement->is_for_subscribers)
        return status;
    struct ranked_target *ranked = rank_targets(a);
    while (status != 0 && ranked[count - 1].rank > 0) {
        const struct append_target *target = &ranked[--count].target;
        attempt_decline(a, metadata_queue_by_id(a->metadata, target->queue_id));
        placement->letter_count -= target->letter.is_letter;
        placement->envelope_bytes -= target->envelope_bytes;
        if (count == 1 || placement->size * count + placement->envelope_bytes <= limit_bytes)
            status = 0;
    }
    for (size_t i = 0; i < count; i++)
        ((struct append_target *)a->placer->targets.data)[i] = ranked[i].target;
    placement->target_count = count;
    free(ranked);
    return status;
}
