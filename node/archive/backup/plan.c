/* A group's part of a cut has up to three ranges: its snapshot, its new entries, and entries to rewrite. */
#include "node/archive/backup/plan.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum task_kind { TASK_SNAPSHOT, TASK_APPEND, TASK_REWRITE, TASK_KINDS };

struct task {
    Flotilla__Archive__Range range;
    bool is_wanted;
    /* The extents that have been uploaded from the start of the range on, without a hole. */
    Flotilla__Archive__Extent *const *extents;
    size_t extent_count;
};

struct planned_group {
    struct planned_group *next;
    uint64_t id;
    const struct catalog_group *archived; /* NULL if the group starts over. */
    Flotilla__Archive__Image *image;
    uint32_t leader;
    unsigned supporters;
    struct node_set voters; /* Empty if they may be changing. */
    uint64_t members_index;
    unsigned archived_tails; /* The voters without a leader whose logs end where the archive's does. */
    bool is_current;
    struct task tasks[TASK_KINDS];
    Flotilla__Archive__Group change;
    ProtobufCBinaryData remote; /* The catalog's, if the change needs it. */
};

struct planned_node {
    struct list node;
    uint32_t id;
    const Flotilla__Archive__Report *report;
    Flotilla__Archive__Upload upload;
};

struct cut_plan {
    const struct catalog *catalog;
    struct planned_group *groups, **end;
    struct id_map groups_by_id;
    struct list nodes;
    uint64_t *stale_group_ids, *regressed_group_ids;
    Flotilla__Archive__Cut cut;
};

struct cut_plan *cut_plan_create(const struct catalog *catalog)
{
    struct cut_plan *p = memory_alloc(sizeof *p);
    *p = (struct cut_plan){.catalog = catalog, .cut = FLOTILLA__ARCHIVE__CUT__INIT};
    p->end = &p->groups;
    list_init(&p->nodes);
    return p;
}

void cut_plan_destroy(struct cut_plan *p)
{
    if (p == NULL)
        return;
    while (p->groups != NULL) {
        struct planned_group *g = p->groups;
        p->groups = g->next;
        free(g->change.extents);
        free(g->remote.data);
        free(g);
    }
    while (!list_empty(&p->nodes)) {
        struct planned_node *n = LIST_ITEM(list_first(&p->nodes), struct planned_node, node);
        list_remove(&n->node);
        free(n->upload.ranges);
        free(n);
    }
    id_map_close(&p->groups_by_id);
    free(p->cut.groups);
    free(p->stale_group_ids);
    free(p->regressed_group_ids);
    free(p->cut.deleted_groups);
    free(p);
}

static struct planned_node *find_node(const struct cut_plan *p, uint32_t node_id)
{
    LIST_FOR_EACH (node, &p->nodes)
        if (LIST_ITEM(node, struct planned_node, node)->id == node_id)
            return LIST_ITEM(node, struct planned_node, node);
    return NULL;
}

/* ---- reports ---- */

void cut_plan_add_group(struct cut_plan *p, uint64_t raft_group_id)
{
    struct planned_group *g = memory_zalloc(sizeof *g);
    g->id = raft_group_id;
    *p->end = g;
    p->end = &g->next;
    id_map_add(&p->groups_by_id, g->id, g);
}

void cut_plan_set_voters(struct cut_plan *p, const struct partition_meta *partition)
{
    struct planned_group *g = id_map_find(&p->groups_by_id, partition->raft_group_id);
    ASSERT(g != NULL);

    g->voters = partition_voters(partition);
    g->members_index = partition->members_index;
}

static bool omits_remote_log(const Flotilla__Archive__Image *image)
{
    return image->remote_sequence != 0 && image->remote.len == 0;
}

/* Returns false if neither the image nor the catalog has the image's remote log. */
static bool knows_remote_log(const struct cut_plan *p, const Flotilla__Archive__Image *image)
{
    if (!omits_remote_log(image))
        return true;
    const struct catalog_group *a = catalog_group(p->catalog, image->id);
    return a != NULL && a->leader_term == image->term && a->remote.sequence == image->remote_sequence;
}

void cut_plan_add_report(struct cut_plan *p, uint32_t node_id, const Flotilla__Archive__Report *report)
{
    struct planned_node *n = memory_alloc(sizeof *n);
    *n = (struct planned_node){.id = node_id, .report = report, .upload = FLOTILLA__ARCHIVE__UPLOAD__INIT};
    n->upload.ranges = memory_alloc((TASK_KINDS * report->n_images + 1) * sizeof *n->upload.ranges);
    list_push(&p->nodes, &n->node);
    for (size_t i = 0; i < report->n_images; i++) {
        Flotilla__Archive__Image *image = report->images[i];
        struct planned_group *g = id_map_find(&p->groups_by_id, image->id);
        bool is_valid = image->first_index > 0 && image->first_index <= image->snapshot_index + 1 &&
                        image->snapshot_index <= image->last_index && knows_remote_log(p, image);
        if (g != NULL && is_valid && (g->image == NULL || g->image->term < image->term)) {
            g->image = image;
            g->leader = node_id;
        }
    }
}

static void count_support(struct cut_plan *p, const struct planned_node *n)
{
    for (size_t i = 0; i < n->report->n_group_ids && i < n->report->n_terms; i++) {
        struct planned_group *g = id_map_find(&p->groups_by_id, n->report->group_ids[i]);
        if (g == NULL || g->image == NULL || n->report->terms[i] > g->image->term)
            continue;
        for (size_t k = 0; k < g->image->n_voters; k++)
            g->supporters += g->image->voters[k] == n->id;
    }
}

static void count_tails(struct cut_plan *p, const struct planned_node *n)
{
    for (size_t i = 0; i < n->report->n_tails; i++) {
        const Flotilla__Archive__Tail *tail = n->report->tails[i];
        struct planned_group *g = id_map_find(&p->groups_by_id, tail->id);
        const struct catalog_group *a = catalog_group(p->catalog, tail->id);
        if (g != NULL && a != NULL && catalog_group_is_whole(a) && node_set_has(&g->voters, n->id))
            g->archived_tails += tail->last_index == a->last_index && tail->last_term == a->last_term &&
                                 g->members_index <= a->last_index;
    }
}

size_t cut_plan_accept_images(struct cut_plan *p)
{
    size_t missing = 0;
    LIST_FOR_EACH (node, &p->nodes) {
        count_support(p, LIST_ITEM(node, struct planned_node, node));
        count_tails(p, LIST_ITEM(node, struct planned_node, node));
    }
    for (struct planned_group *g = p->groups; g != NULL; g = g->next) {
        g->is_current = g->image != NULL && g->supporters > g->image->n_voters / 2;
        if (!g->is_current) {
            g->image = NULL;
            g->leader = 0;
            g->is_current = g->archived_tails > 0 && 2 * g->archived_tails >= g->voters.count;
            missing += !g->is_current;
        }
    }
    return missing;
}

uint32_t cut_plan_leader(const struct cut_plan *p, uint64_t raft_group_id)
{
    const struct planned_group *g = id_map_find(&p->groups_by_id, raft_group_id);
    return g != NULL ? g->leader : 0;
}

uint64_t cut_plan_any_stale_group(const struct cut_plan *p)
{
    const struct planned_group *g = p->groups;
    while (g != NULL && g->is_current)
        g = g->next;

    ASSERT(g != NULL);
    return g->id;
}

/* ---- ranges ---- */

/* The leader may have trimmed past the archive's end. After the loss of a majority, its log may even lack
 * archived entries. */
static bool continues(const struct catalog_group *a, const Flotilla__Archive__Image *image)
{
    return a->last_index > 0 && a->last_index + 1 >= image->first_index &&
           a->snapshot.last_index <= image->last_index &&
           (a->last_index < image->last_index ||
            (a->last_index == image->last_index && a->last_term == image->last_term)) &&
           rewrite_is_sound(a, a->extent_count, a->extent_count, image);
}

void cut_plan_omit_announcements(struct cut_plan *p, uint64_t after, uint64_t end)
{
    const struct planned_group *g = id_map_find(&p->groups_by_id, METADATA_GROUP_ID);
    const struct catalog_group *a = catalog_group(p->catalog, METADATA_GROUP_ID);
    if (g->image == NULL || a == NULL || !continues(a, g->image) || a->last_index < after ||
        g->image->last_index > end || g->image->last_term != a->last_term ||
        g->image->snapshot_index > a->last_index)
        return;
    g->image->last_index = a->last_index;
    g->image->end_offset = a->end_offset;
}

static void want(struct cut_plan *p, struct planned_group *g, enum task_kind kind)
{
    Flotilla__Archive__Upload *upload = &find_node(p, g->leader)->upload;
    /* The array has space for each kind of task of each image that the leader has reported. */
    ASSERT(g->image != NULL && !g->tasks[kind].is_wanted);

    g->tasks[kind].is_wanted = true;
    g->tasks[kind].range.group_id = g->id;
    upload->ranges[upload->n_ranges++] = &g->tasks[kind].range;
}

static void choose_new(struct cut_plan *p, struct planned_group *g, const struct rewrite_policy *policy)
{
    const Flotilla__Archive__Image *image = g->image;
    const struct catalog_group *a = catalog_group(p->catalog, g->id);
    Flotilla__Archive__Range *range = &g->tasks[TASK_APPEND].range;
    a = g->archived = a != NULL && continues(a, image) && rewrite_can_repair(policy, a, image) ? a : NULL;
    for (unsigned kind = 0; kind < TASK_KINDS; kind++)
        flotilla__archive__range__init(&g->tasks[kind].range);
    uint64_t snapshot_index = a != NULL ? a->snapshot.last_index : 0;
    if (image->snapshot_index > snapshot_index ||
        (a != NULL && image->snapshot_index == snapshot_index && rewrite_empties(policy, &a->snapshot)))
        want(p, g, TASK_SNAPSHOT);
    range->first_index = a != NULL ? a->last_index + 1 : image->first_index;
    range->first_offset = a != NULL ? a->end_offset : 0;
    range->last_index = image->last_index;
    range->end_offset = image->end_offset;
    if (range->first_index <= range->last_index)
        want(p, g, TASK_APPEND);
}

void cut_plan_choose_ranges(struct cut_plan *p, const struct rewrite_policy *policy, uint64_t rewrite_bytes)
{
    uint64_t used_bytes = 0;
    for (struct planned_group *g = p->groups; g != NULL; g = g->next)
        if (g->image != NULL)
            choose_new(p, g, policy);
    for (struct planned_group *g = p->groups; g != NULL; g = g->next) {
        if (g->archived == NULL ||
            (used_bytes >= rewrite_bytes && !rewrite_has_damage(&policy->damaged, g->archived)))
            continue;
        uint64_t bytes = rewrite_choose(policy, g->archived, g->image, &g->tasks[TASK_REWRITE].range);
        if (bytes > 0)
            want(p, g, TASK_REWRITE);
        used_bytes += bytes;
    }
}

Flotilla__Archive__Upload *cut_plan_upload(struct cut_plan *p, uint32_t node_id)
{
    struct planned_node *n = find_node(p, node_id);
    return n != NULL && n->upload.n_ranges > 0 ? &n->upload : NULL;
}

void cut_plan_add_uploaded(struct cut_plan *p, uint32_t node_id, const Flotilla__Archive__Uploaded *uploaded)
{
    const Flotilla__Archive__Upload *upload = &find_node(p, node_id)->upload;
    for (size_t i = 0; i < uploaded->n_extents && i < uploaded->n_ranges; i++) {
        if (uploaded->ranges[i] >= upload->n_ranges)
            continue;
        struct task *t = container_of(upload->ranges[uploaded->ranges[i]], struct task, range);
        if (t->extent_count == 0)
            t->extents = &uploaded->extents[i];
        uint64_t next =
            t->extent_count > 0 ? t->extents[t->extent_count - 1]->last_index + 1 : t->range.first_index;
        if (&t->extents[t->extent_count] == &uploaded->extents[i] &&
            uploaded->extents[i]->first_index == next)
            t->extent_count++;
    }
}

/* ---- the cut ---- */

static const Flotilla__Archive__Extent *last_extent(const struct task *t)
{
    return t->extent_count > 0 ? t->extents[t->extent_count - 1] : NULL;
}

static bool is_complete(const struct task *t)
{
    return !t->is_wanted || (t->extent_count > 0 && last_extent(t)->last_index >= t->range.last_index);
}

/* The Log Matching Property: equal terms at one index imply equal logs up to it. */
static bool has_diverged(const struct planned_group *g)
{
    const struct task *append = &g->tasks[TASK_APPEND];
    if (g->archived == NULL || append->extent_count == 0)
        return false;
    const Flotilla__Archive__Extent *e = append->extents[0];
    return e->first_offset != g->archived->end_offset ||
           (e->previous_term != 0 && e->previous_term != g->archived->last_term);
}

static bool has_lost_tail(const struct planned_group *g, const struct catalog_group *a)
{
    const Flotilla__Archive__Image *image = g->image;
    return image->last_index < a->last_index || image->end_offset < a->end_offset ||
           (image->last_index == a->last_index && image->last_term != a->last_term) || has_diverged(g);
}

void cut_plan_each_lost_tail(const struct cut_plan *p,
                             void (*each)(void *data, const struct catalog_group *archived,
                                          const Flotilla__Archive__Image *image),
                             void *data)
{
    for (const struct planned_group *g = p->groups; g != NULL; g = g->next) {
        const struct catalog_group *a = catalog_group(p->catalog, g->id);
        if (g->image != NULL && a != NULL && a->last_index > 0 && has_lost_tail(g, a))
            each(data, a, g->image);
    }
}

bool cut_plan_withhold(struct cut_plan *p, uint64_t raft_group_id)
{
    struct planned_group *g = id_map_find(&p->groups_by_id, raft_group_id);
    if (g == NULL || g->image == NULL)
        return false;

    g->image = NULL;
    g->leader = 0;
    g->is_current = false;
    return true;
}

static void add_extents(Flotilla__Archive__Group *change, const struct task *t)
{
    change->extents =
        memory_realloc(change->extents, (change->n_extents + t->extent_count + 1) * sizeof *change->extents);
    for (size_t i = 0; i < t->extent_count; i++)
        change->extents[change->n_extents++] = t->extents[i];
}

static bool has_same_remote_log(const struct catalog_group *a, const Flotilla__Archive__Image *image)
{
    if (omits_remote_log(image))
        return true;
    ProtobufCBinaryData archived = catalog_pack_remote(&a->remote);
    bool is_same = archived.len == image->remote.len &&
                   (archived.len == 0 || memcmp(archived.data, image->remote.data, archived.len) == 0);
    free(archived.data);
    return is_same;
}

/* Fills in `change` and `is_current`. Returns false if the archive's copy of the group stays as it is.
 *
 * Compacted entries must stay below the snapshot, so entries count only together with the snapshot. */
static bool make_change(const struct cut_plan *p, struct planned_group *g)
{
    const struct task *snapshot = &g->tasks[TASK_SNAPSHOT], *append = &g->tasks[TASK_APPEND];
    const struct task *rewrite = &g->tasks[TASK_REWRITE];
    const struct catalog_group *a = g->archived;
    const Flotilla__Archive__Extent *last = last_extent(append);
    Flotilla__Archive__Group *c = &g->change;
    flotilla__archive__group__init(c);
    c->id = g->id;
    if (g->image == NULL)
        return false;
    g->is_current = is_complete(snapshot) && is_complete(append) && !has_diverged(g);
    if (has_diverged(g)) {
        c->is_reset = true;
        c->first_index = 1;
        return true;
    }
    if (!g->is_current && (last == NULL || !is_complete(snapshot)))
        return false;
    bool keeps_start = a != NULL && a->first_index > g->image->first_index;
    c->is_reset = a == NULL;
    c->first_index = keeps_start ? a->first_index : g->image->first_index;
    c->start_offset = keeps_start ? a->start_offset : g->image->start_offset;
    c->last_index = g->is_current ? g->image->last_index : last->last_index;
    c->last_term = g->is_current ? g->image->last_term : last->last_term;
    c->end_offset = g->is_current ? g->image->end_offset : last->end_offset;
    c->snapshot = snapshot->extent_count > 0 ? snapshot->extents[0] : NULL;
    if (g->is_current && is_complete(rewrite))
        add_extents(c, rewrite);
    add_extents(c, append);
    c->leader_term = g->image->term;
    if (a == NULL && omits_remote_log(g->image))
        c->remote = g->remote = catalog_pack_remote(&catalog_group(p->catalog, g->id)->remote);
    else if (a == NULL || !has_same_remote_log(a, g->image))
        c->remote = g->image->remote;
    return a == NULL || c->n_extents > 0 || c->snapshot != NULL || c->first_index != a->first_index ||
           c->remote.len > 0 || c->leader_term != a->leader_term;
}

/* Returns true if the group can be restored after this cut, if only at an earlier position. */
static bool stays_whole(const struct cut_plan *p, const struct planned_group *g, bool is_changed)
{
    const struct catalog_group *before = catalog_group(p->catalog, g->id);
    if (!is_changed)
        return before == NULL || catalog_group_is_whole(before);
    struct catalog_group after = {.first_index = g->change.first_index, .last_index = g->change.last_index};
    if (g->change.snapshot != NULL)
        after.snapshot = *g->change.snapshot;
    else if (!g->change.is_reset)
        after.snapshot = before->snapshot;
    return catalog_group_is_whole(&after);
}

/* Returns true if an earlier cut may have more of a group that is not current. */
static bool has_regressed(const struct cut_plan *p, const struct planned_group *g, bool is_changed)
{
    const struct catalog_group *before = catalog_group(p->catalog, g->id);
    return archive_group_has_regressed(p->catalog->header, g->id) ||
           (before != NULL &&
            (!stays_whole(p, g, is_changed) || (is_changed && g->change.last_index < before->last_index)));
}

struct cut_plan_result cut_plan_finish(struct cut_plan *p)
{
    struct cut_plan_result result = {.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT};
    Flotilla__Archive__Cut *cut = &p->cut;
    bool is_incomplete = false;
    ASSERT(cut->groups == NULL); /* The result of an earlier call would be overwritten. */

    result.stale_group_ids = p->stale_group_ids =
        memory_alloc((p->groups_by_id.count + 1) * sizeof *p->stale_group_ids);
    result.regressed_group_ids = p->regressed_group_ids =
        memory_alloc((p->groups_by_id.count + 1) * sizeof *p->regressed_group_ids);
    cut->groups = memory_alloc((p->groups_by_id.count + 1) * sizeof *cut->groups);
    cut->deleted_groups = memory_alloc((p->catalog->groups_by_id.count + 1) * sizeof *cut->deleted_groups);
    for (struct planned_group *g = p->groups; g != NULL; g = g->next) {
        bool is_changed = make_change(p, g);
        if (is_changed)
            cut->groups[cut->n_groups++] = &g->change;
        for (size_t i = 0; i < g->tasks[TASK_APPEND].extent_count; i++)
            result.appended_bytes += g->tasks[TASK_APPEND].extents[i]->size;
        if (g->is_current)
            continue;
        result.stale_group_ids[result.stale_groups++] = g->id;
        if (has_regressed(p, g, is_changed)) {
            result.regressed_group_ids[result.regressed_groups++] = g->id;
            is_incomplete |= g->image != NULL; /* Its leader has the missing entries. */
        }
        /* Without a leader, half an upload would make the cuts of all other groups permanently useless. */
        if (g->image == NULL && g->id != METADATA_GROUP_ID && !stays_whole(p, g, false))
            cut->deleted_groups[cut->n_deleted_groups++] = g->id;
        else
            is_incomplete |= g->id == METADATA_GROUP_ID || !stays_whole(p, g, is_changed);
    }
    stale_groups_sort(result.stale_group_ids, result.stale_groups);
    stale_groups_sort(result.regressed_group_ids, result.regressed_groups);
    LIST_FOR_EACH (node, &p->catalog->groups) {
        uint64_t id = LIST_ITEM(node, struct catalog_group, node)->id;
        if (id_map_find(&p->groups_by_id, id) == NULL)
            cut->deleted_groups[cut->n_deleted_groups++] = id;
    }
    if (result.stale_groups > 0)
        result.consistency = is_incomplete ? FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE
                                           : FLOTILLA__ARCHIVE__CONSISTENCY__STALE;
    result.cut = *cut;
    return result;
}
