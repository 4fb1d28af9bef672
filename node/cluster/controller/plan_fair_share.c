/* Keeps the partitions of each user within its share (docs/reference/shares.md). */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/controller/replica_counts.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

size_t plan_owner_share(size_t capacity, size_t others)
{
    size_t usable = capacity - capacity / 32, left = usable > others ? usable - others : 0;
    return left - left / 16;
}

bool plan_is_same_owner(const struct metadata *m, const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(metadata_account(m, a), metadata_account(m, b)) == 0;
}

struct holdings plan_holdings_of(const struct candidates *candidates, const char *owner)
{
    const struct replica_counts *counts = controller_state_of(candidates->cluster)->replica_counts;
    const struct replica_count total = replica_counts_of_owner(counts, owner, 0);
    struct holdings h = {.owner = owner, .partitions = total.partitions, .bytes = total.bytes};
    for (unsigned i = 0; i < candidates->count; i++) {
        h.replicas[i] = (unsigned)replica_counts_of_owner(counts, owner, candidates->nodes[i].id).replicas;
    }
    return h;
}

static int check_metadata_share(struct controller_request *r, const struct holdings *h, uint32_t added)
{
    size_t total = metadata_partition_count(cluster_metadata(r->cluster));
    size_t share = plan_owner_share(limit_value(cluster_env(r->cluster), LIMIT_PARTITIONS),
                                    total > h->partitions ? total - h->partitions : 0);
    if ((added == 0 || h->partitions + added <= share) &&
        cluster_metadata_has_room(r->cluster, h->bytes / 8 + (size_t)added * PLACED_RECORD_BYTES)) {
        return 0;
    }
    limit_share_reached(cluster_env(r->cluster),
                        h->partitions + added > share ? LIMIT_PARTITIONS : LIMIT_METADATA_BYTES, h->owner);
    return controller_reject(r, added > 0 ? ERR_INVALID_PARTITIONS : ERR_TOO_LARGE,
                             "the user has its share of the limit partitions or metadata_bytes; "
                             "delete unused topics or queues");
}

int plan_place_within_share(struct controller_request *r, struct candidates *candidates, struct plan *plan,
                            const struct new_partitions *added, struct holdings *h)
{
    if (h == NULL) {
        return plan_place_or_reject(r, candidates, plan, added);
    }
    if (check_metadata_share(r, h, added->count) != 0) {
        return r->reply.error;
    }
    struct placement_node *before = memory_alloc((candidates->count + 1) * sizeof *before);
    for (unsigned i = 0; i < candidates->count; i++) {
        struct placement_node *node = &candidates->nodes[i];
        unsigned others = node->replicas - h->replicas[i];
        before[i] = *node;
        if (others < node->capacity) {
            node->capacity = others + (unsigned)plan_owner_share(node->capacity, others);
        }
    }
    int rc = plan_place_or_reject(r, candidates, plan, added);
    for (unsigned i = 0; i < candidates->count; i++) {
        h->replicas[i] += candidates->nodes[i].replicas - before[i].replicas;
        candidates->nodes[i].capacity = before[i].capacity;
    }
    free(before);
    h->partitions += rc == 0 ? added->count : 0;
    if (rc != ERR_INVALID_PARTITIONS) {
        return rc;
    }
    limit_share_reached(cluster_env(r->cluster), LIMIT_REPLICAS, h->owner);
    return controller_reject(r, rc, "within the user's share, %s", error_describe(&r->error));
}

int plan_place_requested(struct controller_request *r, struct plan *plan, const struct new_partitions *added,
                         const char *owner)
{
    struct candidates candidates = plan_list_candidates(r->cluster);
    struct holdings h;
    bool has_share = r->request->requester[0] != '\0';
    if (has_share) {
        h = plan_holdings_of(&candidates, owner);
    }
    int rc = added->count > 0 ? plan_place_within_share(r, &candidates, plan, added, has_share ? &h : NULL)
             : has_share      ? check_metadata_share(r, &h, 0)
                              : 0;
    candidates_free(&candidates);
    return rc;
}
