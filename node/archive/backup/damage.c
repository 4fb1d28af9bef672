#include "node/archive/backup/damage.h"
#include "node/archive/backup/internal.h"
#include "node/archive/backup/remote_losses.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "node/partition/partition.h"
#include "node/partition/tiering.h"
#include "node/remote/problems.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    ENTRIES_MAX = 4 * DAMAGE_LISTED_MAX, /* With the suspects. */
    REPAIR_MIN_MS = 1000,
    REPAIR_MAX_MS = 60000,
};

/* A change of the list that is in flight. It cannot be canceled, so it may outlive the keeper. */
struct list_change {
    struct cluster_op op;
    struct damage_keeper *keeper; /* NULL once that is destroyed. */
    size_t suspect_count;         /* It stores this many of the keeper's first suspects. */
};

struct damage_keeper {
    struct backup *backup;
    uint64_t revision; /* That of the struct archive_meta from which `list` comes. */
    archive_integrity *list, *suspects;
    struct list_change *change;
    unsigned repairs; /* The attempts since the number of confirmed entries became `repair_count`. */
    unsigned repair_count;
    uint64_t next_repair_ms;
};

/* ---- reading ---- */

static const struct archive_meta *meta_of(const struct backup *b)
{
    return metadata_archive(cluster_metadata(b->options.cluster));
}

static archive_integrity *unpack(ProtobufCBinaryData packed)
{
    archive_integrity *list = flotilla__archive__integrity__unpack(NULL, packed.len, packed.data);
    return list != NULL ? list : memory_checked(flotilla__archive__integrity__unpack(NULL, 0, NULL));
}

const archive_integrity *damage_list(const struct backup *b)
{
    struct damage_keeper *k = b->damage;
    if (k->list == NULL || k->revision != (meta_of(b)->revision ^ meta_of(b)->integrity_revision)) {
        flotilla__archive__integrity__free_unpacked(k->list, NULL);
        k->list = unpack(meta_of(b)->integrity);
        k->revision = meta_of(b)->revision ^ meta_of(b)->integrity_revision;
    }
    return k->list;
}

static bool may_affect(const archive_damage *d, uint64_t full_cut, uint64_t first, uint64_t last)
{
    uint64_t object_cut, id;
    return first != 0 && d->found_ms != 0 && d->part == NULL &&
           (d->replaced_cut == 0 || first < d->replaced_cut) &&
           (!archive_parse_name(d->name, &object_cut, &id) ||
            (object_cut <= last && (id != 0 || object_cut >= full_cut)));
}

bool damage_may_affect_range(const struct backup *b, uint64_t full_cut, uint64_t first, uint64_t last)
{
    const archive_integrity *list = damage_list(b);
    for (size_t i = 0; i < list->n_damage; i++)
        if (may_affect(list->damage[i], full_cut, first, last))
            return true;
    return false;
}

bool damage_may_affect(const struct backup *b, uint64_t cut)
{
    return damage_may_affect_range(b, 0, cut, cut);
}

int64_t damage_intact_since_ms(const struct backup *b)
{
    const archive_integrity *list = damage_list(b);
    int64_t since_ms = b->status->oldest_ms;
    if (since_ms == 0 || damage_may_affect(b, b->status->restore_point))
        return 0;
    for (size_t i = 0; i < list->n_damage; i++)
        if (may_affect(list->damage[i], 0, 1, b->status->restore_point))
            since_ms = max_i64(since_ms, list->damage[i]->replaced_ms);
    return since_ms;
}

/* A stale cut replaces an object only for the later state, and not for the newest restore point. */
struct damage_summary damage_summarize(const struct backup *b)
{
    const archive_integrity *list = damage_list(b);
    struct damage_summary s = {.has_suspects = b->damage->suspects->n_damage > 0};
    for (size_t i = 0; i < list->n_damage && backup_is_expected(b); i++) {
        const archive_damage *d = list->damage[i];
        s.count += d->found_ms != 0;
        if (d->found_ms == 0)
            s.has_suspects = true;
        else if (d->replaced_cut == 0 && d->part != NULL)
            s.remote = d;
        else if (d->replaced_cut == 0 ||
                 (s.blocking == NULL && b->status->stale_groups > 0 &&
                  may_affect(d, 0, b->status->restore_point, b->status->restore_point)))
            s.blocking = d;
        else if (s.replaced == NULL || d->replaced_cut > s.replaced->replaced_cut)
            s.replaced = d;
    }
    return s;
}

uint64_t damage_group(const archive_damage *d)
{
    uint64_t id;
    struct remote_object object;
    return d->part != NULL && remote_parse_name(d->name, &id, &object) ? id : 0;
}

bool damage_is_given_up(const struct backup *b, const archive_damage *d)
{
    return d->part != NULL &&
           remote_losses_are_accepted(b, damage_group(d), d->part->first_offset, d->part->end_offset);
}

/* In a long list, a later object of the same remote log stands for an earlier one, which is trimmed first. */
archive_damage *damage_find_cover(const archive_integrity *list, const archive_damage *d)
{
    archive_damage *cover = NULL;
    uint64_t cut, id, group = list->n_damage >= DAMAGE_LISTED_MAX ? damage_group(d) : 0;
    bool has_cut = archive_parse_name(d->name, &cut, &id);
    for (size_t i = 0; i < list->n_damage; i++) {
        archive_damage *other = list->damage[i];
        if (other != d && strcmp(other->name, d->name) == 0)
            return other;
        if ((has_cut && other->name[0] == '\0' && cut <= other->witness_cut) ||
            (group != 0 && other->found_ms != 0 && damage_group(other) == group &&
             other->part->end_offset > d->part->end_offset))
            cover = other;
    }
    return cover;
}

/* ---- changing ---- */

archive_integrity *damage_edit(const struct backup *b)
{
    return b->damage->change == NULL ? unpack(meta_of(b)->integrity) : NULL;
}

void damage_add(archive_integrity *list, const archive_damage *d)
{
    struct slice packed = archive_pack(&d->base);
    list->damage = memory_realloc(list->damage, (list->n_damage + 1) * sizeof *list->damage);
    list->damage[list->n_damage++] =
        memory_checked(flotilla__archive__damage__unpack(NULL, packed.size, packed.data));
    slice_unref(&packed);
}

void damage_remove(archive_integrity *list, size_t index)
{
    flotilla__archive__damage__free_unpacked(list->damage[index], NULL);
    memmove(&list->damage[index], &list->damage[index + 1],
            (--list->n_damage - index) * sizeof *list->damage);
}

static void drop_suspects(struct damage_keeper *k, size_t count)
{
    while (count > 0)
        damage_remove(k->suspects, --count);
}

static void on_stored(struct cluster_op *op)
{
    struct list_change *change = container_of(op, struct list_change, op);
    if (change->keeper != NULL) {
        change->keeper->change = NULL;
        drop_suspects(change->keeper, op->status == 0 ? change->suspect_count : 0);
    }
    free(change);
}

/* Every change also stores this node's pending suspects. */
void damage_commit(const struct backup *b, archive_integrity *list)
{
    struct damage_keeper *k = b->damage;
    struct archive_meta wanted = *meta_of(b);
    size_t count = 0;
    for (; count < k->suspects->n_damage && list->n_damage < ENTRIES_MAX; count++)
        if (damage_find_cover(list, k->suspects->damage[count]) == NULL)
            damage_add(list, k->suspects->damage[count]);
    struct slice packed = archive_pack(&list->base);
    flotilla__archive__integrity__free_unpacked(list, NULL);
    if (packed.size == wanted.integrity.len &&
        (packed.size == 0 || memcmp(packed.data, wanted.integrity.data, packed.size) == 0)) {
        drop_suspects(k, count);
    } else {
        wanted.integrity = (ProtobufCBinaryData){packed.size, packed.data};
        k->change = memory_alloc(sizeof *k->change);
        *k->change = (struct list_change){.keeper = k, .suspect_count = count};
        cluster_set_integrity(b->options.cluster, &k->change->op, &wanted, on_stored);
    }
    slice_unref(&packed);
}

/* ---- suspects ---- */

/* The adopter reports the remote objects while another archive may have them. */
static bool has_inheritance(const struct backup *b)
{
    Flotilla__Remote__Location *l = location_unpack(meta_of(b)->remote);
    bool inherits = l->n_inherited_urls > 0;
    location_free(l);
    return inherits;
}

void damage_suspect(const struct backup *b, const archive_damage *d)
{
    archive_integrity *suspects = b->damage->suspects;
    if (backup_is_expected(b) && !backup_has_conflict(b) && suspects->n_damage < ENTRIES_MAX &&
        damage_find_cover(suspects, d) == NULL && (d->part == NULL || !has_inheritance(b)) &&
        !damage_is_given_up(b, d))
        damage_add(suspects, d);
}

static void on_failed_read(void *backup, const char *name, const struct remote_part *part,
                           const struct error *error)
{
    archive_damage d = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    Flotilla__Remote__Part described;
    remote_part_to_message(part, d.part = &described);
    d.name = (char *)(uintptr_t)name;
    d.message = (char *)(uintptr_t)error->message;
    d.size = (uint64_t)part->position + part->size;
    damage_suspect(backup, &d);
}

static bool is_given_up(void *backup, uint64_t raft_group_id, const struct remote_part *part)
{
    return remote_losses_are_accepted(backup, raft_group_id, part->first_offset, part->end_offset);
}

/* ---- the keeper ---- */

/* A replica repairs one chunk at a time, so each attempt begins at another entry. */
static void repair_chunks(struct damage_keeper *k)
{
    const struct backup_options *o = &k->backup->options;
    const archive_integrity *list = damage_list(k->backup);
    unsigned count = damage_summarize(k->backup).count;
    bool has_begun = false;
    if (count != k->repair_count)
        k->repairs = 0;
    else if (env_now_ms(o->env) < k->next_repair_ms)
        return;
    k->repair_count = count;
    for (size_t i = 0; i < list->n_damage; i++) {
        const archive_damage *d = list->damage[(i + k->repairs) % list->n_damage];
        struct partition *p = d->part != NULL ? broker_partition(o->broker, damage_group(d)) : NULL;
        struct remote_part part;
        if (p != NULL && d->found_ms != 0 && remote_part_from_message(d->part, &part))
            has_begun |= partition_repair_chunk(p, &part);
    }
    k->next_repair_ms = env_now_ms(o->env) + backoff_delay(REPAIR_MIN_MS, REPAIR_MAX_MS, k->repairs);
    k->repairs += has_begun;
}

void damage_keeper_poll(struct damage_keeper *k)
{
    if (!backup_is_expected(k->backup))
        return;
    if (k->suspects->n_damage > 0 && k->change == NULL)
        damage_commit(k->backup, damage_edit(k->backup));
    repair_chunks(k);
}

struct damage_keeper *damage_keeper_create(struct backup *b)
{
    struct damage_keeper *k = memory_alloc(sizeof *k);
    *k = (struct damage_keeper){.backup = b, .suspects = unpack((ProtobufCBinaryData){0})};
    remote_store_watch(b->options.remote, on_failed_read, b);
    remote_store_exempt(b->options.remote, is_given_up, b);
    return k;
}

void damage_keeper_destroy(struct damage_keeper *k)
{
    remote_store_watch(k->backup->options.remote, NULL, NULL);
    remote_store_exempt(k->backup->options.remote, NULL, NULL);
    if (k->change != NULL)
        k->change->keeper = NULL;
    flotilla__archive__integrity__free_unpacked(k->list, NULL);
    flotilla__archive__integrity__free_unpacked(k->suspects, NULL);
    free(k);
}
