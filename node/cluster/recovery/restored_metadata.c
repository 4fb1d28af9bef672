/* The definitions and the access tables are changed in a copy of the metadata, whose functions keep them
 * consistent. The nodes and the replicas are then exchanged in the snapshot message. */
#include "node/cluster/recovery/restored_metadata.h"
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/env/sabotage.h"
#include "node/security/scope_rules.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

enum { SKIPPED_ID_BITS = 32 };

/* ---- placement ---- */

/* Returns the replication factor that the partition has, or would grow to. */
static unsigned wanted_factor(const struct topic_meta *topic, const struct partition_meta *p)
{
    unsigned wanted = p->own_factor != 0 ? p->own_factor : topic->wanted_replicas;
    if (wanted == 0 && topic->internal)
        wanted = INTERNAL_REPLICAS;
    return (unsigned)min_u64(max_u64(wanted, partition_target(p).count), PARTITION_REPLICAS_MAX);
}

/* Rendezvous hashing (Thaler and Ravishankar, 1998), with the finalizer of SplitMix64. */
static uint64_t score(uint64_t raft_group_id, uint32_t node_id)
{
    uint64_t x = raft_group_id * UINT64_C(0x9e3779b97f4a7c15) + node_id * UINT64_C(0xd1b54a32d192ed03);
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

static unsigned chosen_in_rack(const struct metadata *host, const struct node_set *chosen, const char *rack)
{
    unsigned count = 0;
    for (unsigned i = 0; rack[0] != '\0' && i < chosen->count; i++)
        count += strcmp(metadata_node(host, chosen->ids[i])->rack, rack) == 0;
    return count;
}

/* Returns 0 if every process with an active node has a replica. */
static uint32_t next_replica(const struct metadata *host, const struct node_set *chosen,
                             uint64_t raft_group_id)
{
    uint32_t best = 0;
    unsigned best_in_rack = UINT32_MAX;
    for (size_t i = 0; i < host->node_count; i++) {
        const Flotilla__NodeRecord *node = host->nodes[i];
        if (node->state != NODE_ACTIVE || node_set_on_host(chosen, node->id) != 0)
            continue;
        unsigned in_rack = chosen_in_rack(host, chosen, node->rack);
        if (in_rack < best_in_rack ||
            (in_rack == best_in_rack && score(raft_group_id, node->id) > score(raft_group_id, best))) {
            best = node->id;
            best_in_rack = in_rack;
        }
    }
    return best;
}

struct node_set restored_replicas(const struct metadata *host, const struct topic_meta *topic,
                                  const struct partition_meta *partition)
{
    struct node_set chosen = {0};
    for (uint32_t id; chosen.count < wanted_factor(topic, partition) &&
                      (id = next_replica(host, &chosen, partition->raft_group_id)) != 0;)
        node_set_add(&chosen, id);
    return chosen;
}

/* Without a report of members, each replica opens as an initial voter: with its sealed files, or empty if the
 * archive lacks the partition. The first leader's report is then newer, whatever its term is. */
static void place_topic(Flotilla__TopicRecord *record, const struct topic_meta *topic,
                        const struct metadata *host, struct arena *arena)
{
    ProtobufCAllocator *allocator = arena_allocator(arena);
    for (size_t i = 0; i < record->n_partitions; i++) {
        Flotilla__PartitionRecord *p = record->partitions[i];
        struct node_set replicas = restored_replicas(host, topic, &topic->partitions[i]);
        unsigned wanted = wanted_factor(topic, &topic->partitions[i]);
        p->replicas = memory_checked(allocator->alloc(allocator->allocator_data, sizeof replicas.ids));
        memcpy(p->replicas, replicas.ids, sizeof replicas.ids);
        p->n_replicas = replicas.count;
        p->pinned = false;
        p->move = NULL;
        p->members_term = p->members_index = 0;
        if (replicas.count < wanted && p->own_factor != 0)
            p->own_factor = wanted;
        else if (replicas.count < wanted && record->wanted_replicas < wanted)
            record->wanted_replicas = wanted;
    }
}

void restored_limit_start(struct metadata *archived, uint64_t raft_group_id, int64_t end_offset)
{
    struct partition_meta *p = tables_partition(archived, raft_group_id, NULL);
    p->start_offset = min_i64(p->start_offset, end_offset);
}

/* ---- users and rights ---- */

/* The archive wins, and what it lacks may have been revoked. The host therefore adds only the users whose
 * names the archived cluster has never had, with their own rights. */
struct access_merge {
    struct metadata *result;
    const struct metadata *archived, *host;
};

static bool is_new_user(const struct access_merge *a, const char *name)
{
    return metadata_user(a->host, name) != NULL && metadata_user(a->archived, name) == NULL &&
           !metadata_user_was_seeded(a->archived, name) &&
           a->archived->access->seeded.count < SEEDED_NAMES_MAX;
}

/* An archive without any user or rule has decided nothing about rights. */
static bool keeps_rights_of(const struct access_merge *a, const char *name)
{
    const struct access_tables *t = a->archived->access;
    return is_new_user(a, name) || t->users.count + t->seeded.count + acl_table_count(t->acls) == 0;
}

static void put_password(struct metadata *m, const Flotilla__UserRecord *of_host)
{
    const Flotilla__UserRecord *archived = metadata_user(m, of_host->name);
    Flotilla__UserRecord user = archived != NULL ? *archived : *of_host;
    user.verifiers = of_host->verifiers;
    user.n_verifiers = of_host->n_verifiers;
    user.imported = of_host->imported;
    user.password_changed = of_host->password_changed;
    if (archived == NULL)
        user.n_keys = 0;
    access_tables_put_user(m->access, &user);
}

static bool overlaps_scope(const struct access_tables *t, const struct acl *rule)
{
    const char *scope = acl_named_scope(rule);
    return scope != NULL && (scope_set_overlap(acl_table_scopes(t->acls), scope) != NULL ||
                             scope_set_overlap(&t->limited_scopes, scope) != NULL);
}

static void add_rule(void *data, const struct acl *rule)
{
    const struct access_merge *a = data;
    /* A role that the archive lacks may have been deleted, and would apply to tokens again. */
    const char *user = acl_user_of(rule->principal);
    if (keeps_rights_of(a, user != NULL ? user : "") && !overlaps_scope(a->archived->access, rule))
        (void)acl_table_add(a->result->access->acls, rule); /* Both clusters may have it. */
}

static void add_quota(void *data, const struct quota_meta *quota)
{
    const struct access_merge *a = data;
    if (quota->entity.user != NULL && is_new_user(a, quota->entity.user) &&
        access_tables_quota(a->result->access, &quota->entity) == NULL)
        access_tables_put_quota(a->result->access, quota);
}

static void add_access(struct metadata *m, const struct metadata *archived, const struct metadata *host,
                       const char *kept_user)
{
    struct access_merge a = {m, archived, host};
    /* A session of the host must not pass for one of an archived user with the same name. */
    for (size_t i = 0; i < m->access->users.count; i++)
        ((Flotilla__UserRecord *)m->access->users.items[i])->password_changed = m->version;
    for (size_t i = 0; i < host->access->users.count; i++) {
        const Flotilla__UserRecord *user = host->access->users.items[i];
        bool is_new = is_new_user(&a, user->name);
        if (is_new || strcmp(user->name, kept_user) == 0)
            put_password(m, user);
        for (size_t k = 0; is_new && k < user->n_keys; k++)
            (void)access_tables_add_key(m->access, user->name,
                                        user->keys[k]); /* The archive may have the id. */
    }
    for (size_t i = 0; i < host->access->seeded.count; i++)
        access_tables_mark_seeded(m->access, host->access->seeded.items[i]);
    for (size_t i = 0; i < host->access->permissions.count; i++) {
        const Flotilla__PermissionRecord *permission = host->access->permissions.items[i];
        if (keeps_rights_of(&a, permission->user))
            (void)permissions_put(m->access, permission);
    }
    acl_table_each(host->access->acls, NULL, add_rule, &a);
    metadata_each_quota(host, add_quota, &a);
    /* The archive lacks the later logouts of its cluster, so only the host's sessions remain valid. */
    browser_sessions_copy(&m->access->sessions, &host->access->sessions);
    if (!m->access->has_salt_secret) {
        m->access->has_salt_secret = host->access->has_salt_secret;
        memcpy(m->access->salt_secret, host->access->salt_secret, SALT_SECRET_SIZE);
    }
}

/* ---- ids ---- */

/* Rounding keeps the result the same while the host's counters advance. */
static uint64_t beyond(uint64_t archived, uint64_t of_host)
{
    return ((max_u64(archived, of_host) >> SKIPPED_ID_BITS) + 2) << SKIPPED_ID_BITS;
}

/* A loss moves the counter by the time. A fixed distance before that would put it ahead of a later loss. */
static uint64_t merged(uint64_t archived, uint64_t of_host, const Flotilla__Loss *loss)
{
    return loss != NULL ? max_u64(archived, beyond(0, of_host)) : beyond(archived, of_host);
}

/* No directory of an earlier time survives the restore, so no range of group ids counts as skipped. */
static void skip_ids(struct metadata *m, const struct metadata *host, const Flotilla__Loss *loss)
{
    m->version = merged(m->version, host->version, loss);
    m->next_group_id = beyond(m->next_group_id, host->next_group_id);
    m->next_producer_id =
        (int64_t)merged((uint64_t)m->next_producer_id, (uint64_t)host->next_producer_id, loss);
    m->queues->last_queue_id = merged(m->queues->last_queue_id, host->queues->last_queue_id, loss);
    if (m->schemas->last_id < host->schemas->last_id)
        m->schemas->last_id = host->schemas->last_id;
    m->recovery.restored_producer_id = m->next_producer_id;
    m->recovery.count = 0;
    m->recovery.first_node_id = host->recovery.first_node_id;
    if (loss == NULL)
        return;

    loss_apply(m, loss);
    Flotilla__KnownLoss known = known_loss_of_cluster(LOSS_RESTORE, m->version);
    known.time_ms = loss->time_ms;
    losses_add(m, &known);
}

void restored_reuse_producer_ids(struct metadata *archived)
{
    archived->reuses_producer_ids = true;
}

/* ---- the snapshot ---- */

/* The definitions-files of both clusters count as applied, because either would undo later changes. */
static void merge_cluster_record(struct metadata *m, const struct metadata *host)
{
    Flotilla__ClusterRecord record = *m->cluster;
    record.balancer_paused = host->cluster->balancer_paused;
    record.founding_id = metadata_founding_id(host);
    char *digests[2 * DEFINITIONS_FILES_KEPT];
    const Flotilla__ClusterRecord *sources[] = {host->cluster, m->cluster};
    record.definitions_files = digests;
    record.n_definitions_files = 0;
    for (size_t s = 0; s < 2; s++)
        for (size_t i = 0; i < sources[s]->n_definitions_files && i < DEFINITIONS_FILES_KEPT; i++)
            digests[record.n_definitions_files++] = sources[s]->definitions_files[i];
    tables_put_cluster(m, &record);
}

static void adapt(struct metadata *m, const struct metadata *host)
{
    while (m->queues->transient.count > 0)
        tables_remove_queue(m, m->queues->transient.items[m->queues->transient.count - 1], NULL);
    m->feature_level = host->feature_level;
    merge_cluster_record(m, host);
    losses_drop_unfinished(&m->losses); /* They describe replicas that the restore replaces. */
    m->secrets.erase_below = 0;         /* The new metadata log begins with this snapshot. */
    if (m->secrets.key_id == 0)
        m->secrets.key_id = host->secrets.key_id;
}

static Flotilla__MetadataSnapshot *message_of(const struct metadata *m, struct arena *arena)
{
    struct bytes packed;
    bytes_init(&packed);
    metadata_snapshot(m, &packed);
    Flotilla__MetadataSnapshot *snapshot =
        flotilla__metadata_snapshot__unpack(arena_allocator(arena), packed.size, packed.data);
    bytes_close(&packed);
    return memory_checked(snapshot);
}

static void pack_for_host(const struct metadata *m, const struct metadata *host,
                          const struct archive_meta *archive, struct bytes *out)
{
    struct arena arena;
    Flotilla__ArchiveRecord record;
    arena_init(&arena, SIZE_MAX);
    Flotilla__MetadataSnapshot *s = message_of(m, &arena), *of_host = message_of(host, &arena);
    s->nodes = of_host->nodes;
    s->n_nodes = of_host->n_nodes;
    s->retired_nodes = of_host->retired_nodes;
    s->n_retired_nodes = of_host->n_retired_nodes;
    s->queues->n_receipts = 0;
    s->clone = NULL; /* The replicas of a running job are not archived. Its ids now count as deleted. */
    s->archive = archive_encode(archive, &record);
    for (size_t i = 0; i < s->n_topics; i++)
        place_topic(s->topics[i], metadata_topic_by_id(m, s->topics[i]->id.data), host, &arena);
    flotilla__metadata_snapshot__pack(s, bytes_extend(out, flotilla__metadata_snapshot__get_packed_size(s)));
    arena_close(&arena);
}

/* Replaces `m` with the bytes of `packed` from `from` on. */
static int load(struct metadata *m, const struct bytes *packed, size_t from, struct error *error)
{
    int status = metadata_restore(m, packed->data + from, packed->size - from);
    if (status != 0)
        (void)error_set(error, status, "the archived metadata does not fit this cluster: %s",
                        error_text(status));
    return status;
}

int restored_snapshot(const struct metadata *archived, const Flotilla__Loss *loss,
                      const struct metadata *host, const char *kept_user, const struct archive_meta *archive,
                      struct bytes *out, struct error *error)
{
    if (archived->feature_level > host->feature_level)
        return error_set(error, ERR_UNSUPPORTED_VERSION,
                         "the archive has feature level %" PRIu32 ", but this cluster only %" PRIu32
                         "; upgrade this cluster first",
                         archived->feature_level, host->feature_level);

    size_t from = out->size;
    struct metadata *m = metadata_create();
    metadata_set_max_feature_level(m, host->feature_level);
    metadata_snapshot(archived, out);
    int status = load(m, out, from, error);
    out->size = from;

    if (status == 0) {
        adapt(m, host);
        skip_ids(m, host, loss);
        if (SABOTAGED(archived->reuses_producer_ids))
            m->next_producer_id = m->recovery.first_producer_id = m->recovery.restored_producer_id =
                archived->next_producer_id;
        add_access(m, archived, host, kept_user);
        pack_for_host(m, host, archive, out);
        status = load(m, out, from, error); /* No node could start with an invalid result. */
    }
    metadata_destroy(m);
    return status;
}
