/* Applies and encodes cuts. */
#include "node/archive/catalog/catalog.h"
#include "node/base/assert.h"
#include "node/consensus/wire/catchup_parse.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { FORMER_OWNERS_MAX = 16 };

void catalog_init(struct catalog *c)
{
    *c = (struct catalog){0};
    list_init(&c->groups);
}

static void delete_group(struct catalog *c, struct catalog_group *g)
{
    id_map_remove(&c->groups_by_id, g->id);
    list_remove(&g->node);
    free(g->extents);
    remote_log_close(&g->remote);
    free(g);
}

void catalog_clear(struct catalog *c)
{
    while (!list_empty(&c->groups))
        delete_group(c, LIST_ITEM(list_first(&c->groups), struct catalog_group, node));
    id_map_close(&c->groups_by_id);
    archive_header_free(c->header);
    catalog_init(c);
}

uint64_t catalog_number(const struct catalog *c)
{
    return c->header != NULL ? c->header->number : 0;
}

const struct catalog_group *catalog_group(const struct catalog *c, uint64_t raft_group_id)
{
    return id_map_find(&c->groups_by_id, raft_group_id);
}

uint64_t catalog_group_bytes(const struct catalog_group *g)
{
    return g->snapshot.size + g->extent_bytes;
}

bool catalog_group_is_whole(const struct catalog_group *g)
{
    return g->last_index > 0 && g->first_index <= g->snapshot.last_index + 1 &&
           g->snapshot.last_index <= g->last_index;
}

/* ---- applying ---- */

static bool is_valid(const Flotilla__Archive__Extent *e)
{
    return e->size > 0 && e->object_size <= BUCKET_OBJECT_MAX_BYTES &&
           (uint64_t)e->position + e->size <= e->object_size && e->first_index <= e->last_index &&
           e->last_index < UINT64_MAX && e->first_offset >= 0 && e->first_offset <= e->end_offset;
}

/* The copy must not point into the message that it came from. */
static Flotilla__Archive__Extent copy_extent(const Flotilla__Archive__Extent *e)
{
    Flotilla__Archive__Extent copy = *e;
    copy.base = (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(&flotilla__archive__extent__descriptor);
    return copy;
}

/* Replaces the extents from `from` to `to` - 1 with `e`, or with nothing if it is NULL. */
static void splice(struct catalog_group *g, size_t from, size_t to, const Flotilla__Archive__Extent *e)
{
    size_t added = e != NULL, rest = g->extent_count - to;
    for (size_t i = from; i < to; i++)
        g->extent_bytes -= g->extents[i].size;
    g->extent_bytes += e != NULL ? e->size : 0;
    if (from + added > to)
        g->extents = memory_realloc(g->extents, (g->extent_count + 1) * sizeof *g->extents);
    if (rest > 0 && from + added != to)
        memmove(&g->extents[from + added], &g->extents[to], rest * sizeof *g->extents);
    if (e != NULL)
        g->extents[from] = copy_extent(e);
    g->extent_count = from + added + rest;
}

/* The search begins at the end, where nearly all extents are added. */
static void insert(struct catalog_group *g, const Flotilla__Archive__Extent *e)
{
    size_t to = g->extent_count;
    while (to > 0 && g->extents[to - 1].first_index > e->last_index)
        to--;
    size_t from = to;
    while (from > 0 && g->extents[from - 1].last_index >= e->first_index)
        from--;
    splice(g, from, to, e);
    g->unchanged_count = min_size(g->unchanged_count, from);
}

static bool is_covered(const struct catalog_group *g)
{
    if (g->extent_count == 0)
        return g->first_index == g->last_index + 1;
    for (size_t i = max_u64(g->unchanged_count, 1); i < g->extent_count; i++)
        if (g->extents[i].first_index != g->extents[i - 1].last_index + 1 ||
            g->extents[i].first_offset != g->extents[i - 1].end_offset)
            return false;
    return g->extents[0].first_index <= g->first_index &&
           g->extents[g->extent_count - 1].last_index == g->last_index;
}

static struct catalog_group *find_or_add(struct catalog *c, uint64_t id)
{
    struct catalog_group *g = id_map_find(&c->groups_by_id, id);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof *g);
    g->id = id;
    list_push(&c->groups, &g->node);
    id_map_add(&c->groups_by_id, id, g);
    return g;
}

static bool apply_group(struct catalog *c, const Flotilla__Archive__Group *change)
{
    struct catalog_group *g = find_or_add(c, change->id);
    if (change->is_reset) {
        g->extent_count = g->extent_bytes = 0;
        g->snapshot = (Flotilla__Archive__Extent){0};
        remote_log_close(&g->remote);
    }
    if (change->remote.len > 0 && remote_log_decode(&g->remote, change->remote.data, change->remote.len) != 0)
        return false;
    g->changed_cut = catalog_number(c);
    g->unchanged_count = g->extent_count;
    g->leader_term = change->leader_term;
    g->first_index = change->first_index;
    g->start_offset = change->start_offset;
    g->last_index = change->last_index;
    g->last_term = change->last_term;
    g->end_offset = change->end_offset;
    if (change->snapshot != NULL) {
        if (!is_valid(change->snapshot))
            return false;
        g->snapshot = copy_extent(change->snapshot);
    }
    for (size_t i = 0; i < change->n_extents; i++) {
        if (!is_valid(change->extents[i]))
            return false;
        insert(g, change->extents[i]);
    }
    size_t trimmed = 0;
    while (trimmed < g->extent_count && g->extents[trimmed].last_index < g->first_index)
        trimmed++;
    splice(g, 0, trimmed, NULL);
    g->unchanged_count -= min_size(g->unchanged_count, trimmed);
    return g->first_index > 0 && is_covered(g);
}

bool catalog_add_section(struct catalog *sections, const Flotilla__Archive__Cut *section)
{
    for (size_t i = 0; i < section->n_groups; i++)
        if (!apply_group(sections, section->groups[i]))
            return false;
    return section->n_groups > 0;
}

static void move_groups(struct catalog *empty, struct catalog *from)
{
    ASSERT(list_empty(&empty->groups));

    while (!list_empty(&from->groups)) {
        struct list *node = list_first(&from->groups);
        list_remove(node);
        list_push(&empty->groups, node);
    }
    empty->groups_by_id = from->groups_by_id;
    catalog_init(from);
}

int catalog_apply(struct catalog *c, const Flotilla__Archive__Cut *cut)
{
    return catalog_apply_with(c, NULL, cut);
}

int catalog_apply_with(struct catalog *c, struct catalog *sections, const Flotilla__Archive__Cut *cut)
{
    const Flotilla__Archive__Header *h = cut->header;
    /* The header may point into the one that it replaces. */
    Flotilla__Archive__Header *header = archive_header_copy(h);
    bool fits = h->full_cut == h->number ||
                (c->header != NULL && h->number == c->header->number + 1 && h->previous_id == c->header->id);
    if (h->full_cut == h->number) {
        fits = h->sections == 0 || sections != NULL;
        catalog_clear(c);
        if (sections != NULL)
            move_groups(c, sections);
    }
    archive_header_free(c->header);
    c->header = header;
    for (size_t i = 0; i < cut->n_deleted_groups; i++) {
        struct catalog_group *g = id_map_find(&c->groups_by_id, cut->deleted_groups[i]);
        if (g != NULL)
            delete_group(c, g);
    }
    for (size_t i = 0; fits && i < cut->n_groups; i++)
        fits = apply_group(c, cut->groups[i]);
    if (!fits)
        catalog_clear(c);
    return fits ? 0 : ERR_CORRUPT;
}

/* ---- encoding ---- */

struct slice archive_pack(const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    struct buf *b = buf_create(size);
    protobuf_c_message_pack(message, b->data);
    return (struct slice){b, b->data, size};
}

Flotilla__Archive__Header *archive_header_copy(const Flotilla__Archive__Header *header)
{
    if (header == NULL)
        return NULL;
    struct slice packed = archive_pack(&header->base);
    Flotilla__Archive__Header *copy = flotilla__archive__header__unpack(NULL, packed.size, packed.data);
    slice_unref(&packed);
    return memory_checked(copy);
}

void archive_header_free(Flotilla__Archive__Header *header)
{
    flotilla__archive__header__free_unpacked(header, NULL);
}

ProtobufCBinaryData catalog_pack_remote(const struct remote_log *log)
{
    struct bytes packed;
    bytes_init(&packed);
    remote_log_encode(log, &packed);
    ProtobufCBinaryData result = {packed.size, packed.size > 0 ? memory_dup(packed.data, packed.size) : NULL};
    bytes_close(&packed);
    return result;
}

/* Describes the group as if it ended before the extent `to`, for a reader that has those before `from`. */
static void describe_group(struct catalog_group *g, size_t from, size_t to, Flotilla__Archive__Group *out)
{
    flotilla__archive__group__init(out);
    out->id = g->id;
    out->first_index = g->first_index;
    out->start_offset = g->start_offset;
    out->last_index = to < g->extent_count ? g->extents[to - 1].last_index : g->last_index;
    out->last_term = g->last_term;
    out->end_offset = g->end_offset;
    out->leader_term = g->leader_term;
    if (from == 0)
        out->remote = catalog_pack_remote(&g->remote);
    out->snapshot = g->snapshot.size > 0 ? &g->snapshot : NULL;
    out->extents = memory_alloc((to - from + 1) * sizeof *out->extents);
    for (; out->n_extents < to - from; out->n_extents++)
        out->extents[out->n_extents] = &g->extents[from + out->n_extents];
}

struct slice catalog_pack_part(const struct catalog *c, const Flotilla__Archive__Header *header,
                               struct catalog_cursor *at, size_t limit)
{
    ASSERT(!at->is_done && limit > 0);

    Flotilla__Archive__Header full = *header;
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    Flotilla__Archive__Group *groups = memory_alloc((c->groups_by_id.count + 1) * sizeof *groups);
    cut.groups = memory_alloc((c->groups_by_id.count + 1) * sizeof *cut.groups);
    at->group = at->group != NULL ? at->group : c->groups.next;
    for (size_t count = 0; at->group != &c->groups && count < limit; cut.n_groups++) {
        struct catalog_group *g = LIST_ITEM(at->group, struct catalog_group, node);
        const size_t to = at->extent + min_size(g->extent_count - at->extent, limit - count);
        describe_group(g, at->extent, to, cut.groups[cut.n_groups] = &groups[cut.n_groups]);
        count += 1 + g->remote.count + to - at->extent;
        at->extent = to < g->extent_count ? to : 0;
        at->group = to < g->extent_count ? at->group : at->group->next;
    }
    at->is_done = at->group == &c->groups;
    cut.header = at->is_done ? &full : NULL;
    struct slice packed = archive_pack(&cut.base);
    for (size_t i = 0; i < cut.n_groups; i++) {
        free(groups[i].extents);
        free(groups[i].remote.data);
    }
    free(cut.groups);
    free(groups);
    return packed;
}

struct slice catalog_pack(const struct catalog *c, const Flotilla__Archive__Header *header)
{
    Flotilla__Archive__Header whole = *header;
    whole.sections = 0;
    return catalog_pack_part(c, &whole, &(struct catalog_cursor){0}, SIZE_MAX);
}

Flotilla__Archive__Header *catalog_promotion(const struct catalog *c, const Flotilla__Archive__Header *newest,
                                             uint64_t owner, uint64_t id, int64_t time_ms)
{
    Flotilla__Archive__Header h = *c->header;
    uint64_t former[FORMER_OWNERS_MAX] = {newest->owner};
    h.former_owners = former;
    h.n_former_owners = 1;
    for (size_t i = 0; i < newest->n_former_owners && h.n_former_owners < FORMER_OWNERS_MAX; i++)
        former[h.n_former_owners++] = newest->former_owners[i];
    h.number = h.full_cut = h.stale_restore_point = newest->number + 1;
    if (h.consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT)
        h.restore_point = h.number;
    h.id = id;
    h.previous_id = newest->id;
    h.feature_level = newest->feature_level;
    h.window_ms = newest->window_ms;
    h.shortenings = newest->shortenings;
    /* With an equal time, this cut would hide a stale one before it from every query. */
    h.time_ms = h.full_cut_ms = time_ms > newest->time_ms ? time_ms : newest->time_ms + 1;
    h.is_final = false;
    h.owner = owner;
    h.restarted_ms = 0;
    h.n_places = 0;
    h.is_promotion = true;
    return archive_header_copy(&h);
}

bool archive_has_superseded(const Flotilla__Archive__Header *h, uint64_t owner)
{
    for (size_t i = 0; i < h->n_former_owners; i++)
        if (h->former_owners[i] == owner)
            return true;
    return false;
}

int64_t archive_stale_time_ms(const Flotilla__Archive__Header *h)
{
    return h->stale_restore_point > h->restore_point ? h->time_ms : 0;
}

/* ---- objects ---- */

const char *archive_cut_name(uint64_t number, char name[BUCKET_NAME_SIZE])
{
    snprintf(name, BUCKET_NAME_SIZE, ARCHIVE_CUTS "%020" PRIu64, number);
    return name;
}

const char *archive_object_name(const Flotilla__Archive__Extent *extent, char name[BUCKET_NAME_SIZE])
{
    snprintf(name, BUCKET_NAME_SIZE, ARCHIVE_DATA "%020" PRIu64 "-%016" PRIx64, extent->object_cut,
             extent->object_id);
    return name;
}

const char *archive_section_name(const Flotilla__Archive__Header *h, uint32_t section,
                                 char name[BUCKET_NAME_SIZE])
{
    return archive_object_name(
        &(Flotilla__Archive__Extent){.object_cut = h->full_cut, .object_id = h->first_section_id + section},
        name);
}

bool archive_is_section(const Flotilla__Archive__Header *h, uint64_t cut, uint64_t id)
{
    return cut == h->full_cut && id - h->first_section_id < h->sections;
}

bool archive_parse_name(const char *name, uint64_t *cut, uint64_t *id)
{
    char canonical[BUCKET_NAME_SIZE], *end;
    const char *slash = strchr(name, '/');
    if (slash == NULL)
        return false;
    *cut = strtoull(slash + 1, &end, 10);
    *id = *end == '-' ? strtoull(end + 1, NULL, 16) : 0;
    if (*end == '-')
        archive_object_name(&(Flotilla__Archive__Extent){.object_cut = *cut, .object_id = *id}, canonical);
    else
        archive_cut_name(*cut, canonical);
    return *cut > 0 && *cut < UINT64_MAX && strcmp(name, canonical) == 0;
}

int extent_parse(const Flotilla__Archive__Extent *extent, const struct slice *bytes,
                 struct log_entry **entries)
{
    int n = catchup_parse(bytes, extent->first_index, extent->first_offset, BATCH_MAX_SIZE, entries);
    if (n > 0 && log_entry_end_index(&(*entries)[n - 1]) == extent->last_index + 1 &&
        (*entries)[n - 1].term == extent->last_term)
        return n;
    for (int i = 0; i < n; i++)
        slice_unref(&(*entries)[i].bytes);
    free(*entries);
    *entries = NULL;
    return ERR_CORRUPT;
}
