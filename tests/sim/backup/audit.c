/* Walks the cuts of a bucket without the searches of the product, and reads their extents. */
#include "tests/sim/backup/audit.h"
#include "node/app/frontends.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* ---- objects ---- */

struct read {
    struct bucket_req req;
    bool is_done;
    int status;
};

static void on_read(struct bucket_req *req, int status)
{
    struct read *read = container_of(req, struct read, req);
    read->is_done = true;
    read->status = status;
}

static bool is_done(void *read)
{
    return ((const struct read *)read)->is_done;
}

/* Returns the content, which stays in `objects`, or NULL after a violation. */
static const struct slice *read_object(struct archive_audit *a, const char *name)
{
    struct slice *content = (void *)(uintptr_t)json_integer_value(json_object_get(a->objects, name));
    struct read read = {0};
    if (content != NULL)
        return content;
    bucket_get(a->bucket, &read.req, name, 0, BUCKET_WHOLE, on_read);
    ASSERT(sim_run_until(a->sim, 2 * BUCKET_PATIENCE_MS * NS_PER_MS, is_done, &read));
    if (read.status != 0) {
        history_fail(a->history, "the archive cannot be read: %s", read.req.error.message);
        return NULL;
    }
    content = memory_alloc(sizeof(*content));
    *content = read.req.content;
    json_object_set_new(a->objects, name, json_integer((json_int_t)(uintptr_t)content));
    return content;
}

static void add_name(void *objects, const char *name, const void *bytes, size_t size)
{
    (void)bytes, (void)size;
    json_object_set_new(objects, name, json_integer(0));
}

static int64_t read_clock(void *sim)
{
    return sim_wall_ms(sim);
}

static void open_bucket(struct archive_audit *a, const struct sim_bucket *original)
{

    struct sim_bucket *copy = sim_bucket_clone(original);
    a->sim = sim_create(1);
    struct sim_host *host = sim_host_create(a->sim, "auditor");
    config_defaults(&a->config, &built_protocols);
    sim_bucket_configure(&a->config.archive);
    sim_bucket_attach(copy, host);
    const struct bucket_options options = {.env = sim_host_env(host),
                                           .logger =
                                               logger_create(STDERR_FILENO, 0, LOG_ERROR, read_clock, a->sim),
                                           .url = a->config.archive.url,
                                           .config = &a->config.archive};
    ASSERT(bucket_open(&options, &a->bucket, NULL) == 0);
    a->copy = copy;
    remote_objects_init(&a->remote, a->history);
    a->objects = json_object();
    sim_bucket_each(copy, add_name, a->objects);
}

/* ---- cuts ---- */

static uint64_t newest_cut(const struct archive_audit *a)
{
    uint64_t newest = 0, number, id;
    const char *name;
    json_t *value;
    json_object_foreach (a->objects, name, value)
        if (archive_parse_name(name, &number, &id) && id == 0 && number > newest)
            newest = number;
    return newest;
}

/* Returns the cut with the groups of its sections, or NULL after a violation. Protobuf merges concatenated
 * messages. */
static Flotilla__Archive__Cut *unpack_cut(struct archive_audit *a, const struct slice *content)
{
    char name[BUCKET_NAME_SIZE];
    struct bytes all = {0};
    Flotilla__Archive__Cut *cut =
        memory_checked(flotilla__archive__cut__unpack(NULL, content->size, content->data));
    if (cut->header->full_cut != cut->header->number || cut->header->sections == 0)
        return cut;
    for (uint32_t i = 0; i < cut->header->sections; i++) {
        const struct slice *section = read_object(a, archive_section_name(cut->header, i, name));
        if (section == NULL)
            return NULL;
        bytes_append(&all, section->data, section->size);
    }
    counters_add(a->history->counters, "archive_sections", cut->header->sections);
    flotilla__archive__cut__free_unpacked(cut, NULL);
    bytes_append(&all, content->data, content->size);
    cut = memory_checked(flotilla__archive__cut__unpack(NULL, all.size, all.data));
    bytes_close(&all);
    cut->header->sections = 0;
    return cut;
}

/* Reads backwards, until it has the restore point at the window's start and then a full cut. */
static bool read_cuts(struct archive_audit *a, int64_t window_start_ms)
{
    char name[BUCKET_NAME_SIZE];
    bool has_start = false;
    for (uint64_t number = newest_cut(a); number > 0; number--) {
        if (json_object_get(a->objects, archive_cut_name(number, name)) == NULL) {
            history_fail(a->history,
                         "the window from %" PRId64
                         " on needs %s, which is not in the bucket; the next cut is of %" PRId64
                         ", and builds on cut %" PRIu64,
                         window_start_ms, name, a->cuts[0]->header->time_ms, a->cuts[0]->header->full_cut);
            return false;
        }
        const struct slice *bytes = read_object(a, name);
        Flotilla__Archive__Cut *cut = bytes != NULL ? unpack_cut(a, bytes) : NULL;
        if (cut == NULL)
            return false;
        a->cuts = memory_realloc(a->cuts, (a->count + 1) * sizeof(*a->cuts));
        memmove(a->cuts + 1, a->cuts, a->count++ * sizeof(*a->cuts));
        a->cuts[0] = cut;
        const Flotilla__Archive__Header *h = a->cuts[0]->header;
        has_start |= archive_audit_is_restorable(a, 0) && h->time_ms <= window_start_ms;
        if (has_start && h->full_cut == number)
            break;
    }
    return true;
}

typedef void (*extent_cb)(struct archive_audit *a, const struct catalog_group *g,
                          const Flotilla__Archive__Extent *e, void *data);

static void each_extent(struct archive_audit *a, const struct catalog_group *g, extent_cb each, void *data)
{
    if (g->snapshot.size > 0)
        each(a, g, &g->snapshot, data);
    for (size_t i = 0; i < g->extent_count; i++)
        each(a, g, &g->extents[i], data);
}

static void check_present(struct archive_audit *a, const struct catalog_group *g,
                          const Flotilla__Archive__Extent *e, void *catalog)
{
    char name[BUCKET_NAME_SIZE];
    if (json_object_get(a->objects, archive_object_name(e, name)) == NULL)
        history_fail(a->history,
                     "Raft group %" PRIu64 " of cut %" PRIu64 " needs %s, which is not in the bucket", g->id,
                     catalog_number(catalog), name);
}

static void check_remote_log(struct archive_audit *a, const struct catalog *catalog,
                             const struct catalog_group *g, json_t *sequences)
{
    char owner[64], key[24];
    snprintf(key, sizeof(key), "%" PRIu64, g->id);
    snprintf(owner, sizeof(owner), "Raft group %s of cut %" PRIu64, key, catalog_number(catalog));
    const struct remote_visit visit = {
        a->copy,     true, g->id, owner, (uint64_t)json_integer_value(json_object_get(sequences, key)),
        .each = NULL};
    remote_objects_visit(&a->remote, &g->remote, &visit);
    json_object_set_new(sequences, key, json_integer((json_int_t)g->remote.sequence));
    counters_add(a->history->counters, "archive_remote_logs_checked", 1);
}

/* `sequences` has, for each group, the sequence number up to which earlier cuts have shown the objects. */
static void check_restorable(struct archive_audit *a, struct catalog *catalog, json_t *sequences,
                             bool is_in_window)
{
    LIST_FOR_EACH (node, &catalog->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (catalog->header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE &&
            !catalog_group_is_whole(g))
            history_fail(a->history, "Raft group %" PRIu64 " of the restore point %" PRIu64 " is not whole",
                         g->id, catalog_number(catalog));
        each_extent(a, g, check_present, catalog);
        if (is_in_window && !remote_log_is_empty(&g->remote))
            check_remote_log(a, catalog, g, sequences);
    }
}

/* Returns the position of the restore point at the window's start. The cuts before it only carry its catalog.
 */
static size_t window_position(const struct archive_audit *a, int64_t window_start_ms)
{
    size_t position = 0;
    for (size_t i = 0; i < a->count; i++)
        if (archive_audit_is_restorable(a, i) && a->cuts[i]->header->time_ms <= window_start_ms)
            position = i;
    return position;
}

static bool check_cuts(struct archive_audit *a)
{
    static const char *const kinds[] = {"archive_cuts_incomplete", "archive_cuts_stale",
                                        "archive_restore_points"};
    struct catalog catalog;
    json_t *sequences = json_object();
    catalog_init(&catalog);
    for (size_t i = 0; i < a->count && a->history->violation[0] == '\0'; i++) {
        const Flotilla__Archive__Header *h = a->cuts[i]->header;
        bool is_linked =
            i == 0 || (h->previous_id == catalog.header->id && h->time_ms >= catalog.header->time_ms);
        if (!is_linked || catalog_apply(&catalog, a->cuts[i]) != 0)
            history_fail(a->history, "cut %" PRIu64 " does not continue the one before it", h->number);
        else
            check_restorable(a, &catalog, sequences, i >= a->window_position);
        counters_add(a->history->counters, kinds[h->consistency], 1);
    }
    catalog_clear(&catalog);
    return a->history->violation[0] == '\0';
}

struct archive_audit *archive_audit(const struct sim_bucket *bucket, int64_t window_start_ms,
                                    struct history *history)
{
    struct archive_audit *a = memory_zalloc(sizeof(*a));
    a->history = history;
    open_bucket(a, bucket);
    bool has_cuts = read_cuts(a, window_start_ms);
    a->window_position = window_position(a, window_start_ms);
    if (!has_cuts || !check_cuts(a))
        a->count = 0;
    counters_add(history->counters, "archive_windows_swept", a->count > 0 && a->cuts[0]->header->number > 1);
    return a;
}

void archive_audit_catalog(const struct archive_audit *a, size_t position, struct catalog *catalog)
{
    catalog_init(catalog);
    for (size_t i = 0; i <= position; i++)
        ASSERT(catalog_apply(catalog, a->cuts[i]) == 0);
}

/* ---- entries ---- */

static void check_extent(struct archive_audit *a, uint64_t group_id, const Flotilla__Archive__Extent *e,
                         const struct checks *checks)
{
    char name[BUCKET_NAME_SIZE];
    struct log_entry *entries;
    const struct slice *object = read_object(a, archive_object_name(e, name));
    if (object == NULL)
        return;
    const struct slice bytes = {object->owner, object->data + e->position, e->size};
    int count = object->size == e->object_size ? extent_parse(e, &bytes, &entries) : ERR_CORRUPT;
    if (count < 0) {
        history_fail(a->history, "%s does not have the entries from %" PRIu64 " of Raft group %" PRIu64, name,
                     e->first_index, group_id);
        return;
    }
    for (int i = 0; i < count; i++) {
        if (!checks_has_applied(checks, group_id, &entries[i]))
            history_fail(a->history,
                         "%s has an entry %" PRIu64 " of Raft group %" PRIu64 " that was not committed", name,
                         entries[i].index, group_id);
        slice_unref(&entries[i].bytes);
    }
    counters_add(a->history->counters, "archive_entries_compared", (uint64_t)count);
    counters_add(a->history->counters, "archive_extents_merged", e->level > 0);
    counters_add(a->history->counters, "archive_extents_compacted", e->cleaned_offset > 0);
    free(entries);
}

void archive_audit_entries(struct archive_audit *a, const struct checks *checks)
{
    for (size_t i = 0; i < a->count; i++) {
        const Flotilla__Archive__Cut *cut = a->cuts[i];
        if (cut->header->owner != a->cuts[a->count - 1]->header->owner)
            continue;
        for (Flotilla__Archive__Group **g = cut->groups; g < cut->groups + cut->n_groups; g++)
            for (size_t k = 0; k < (*g)->n_extents; k++)
                if (i == 0 || (*g)->extents[k]->object_cut == cut->header->number) /* A full cut repeats. */
                    check_extent(a, (*g)->id, (*g)->extents[k], checks);
    }
}

/* ---- garbage ---- */

static void spare(struct archive_audit *a, const struct catalog_group *g, const Flotilla__Archive__Extent *e,
                  void *garbage)
{
    char name[BUCKET_NAME_SIZE];
    (void)a, (void)g;
    json_object_del(garbage, archive_object_name(e, name));
}

struct spared_log {
    uint64_t raft_group_id;
    json_t *garbage;
};

static void spare_part(void *data, const struct remote_part *part)
{
    const struct spared_log *log = data;
    char name[BUCKET_NAME_SIZE];
    json_object_del(log->garbage, remote_object_name(log->raft_group_id, part->object, name));
}

/* An object may yet be committed if it has the leader's term and a later sequence number, or a later term. */
static void add_remote_garbage(struct archive_audit *a, const struct catalog *catalog, json_t *garbage)
{
    const char *name;
    json_t *value;
    uint64_t id;
    struct remote_object object;
    size_t others = json_object_size(garbage);
    json_object_foreach (a->objects, name, value) {
        if (!remote_parse_name(name, &id, &object))
            continue;
        const struct catalog_group *g = catalog_group(catalog, id);
        if (g == NULL ? id < catalog->header->settled_group_id
                      : object.term < g->leader_term ||
                            (object.term == g->leader_term && object.sequence <= g->remote.sequence))
            json_object_set_new(garbage, name, json_true());
    }
    LIST_FOR_EACH (node, &catalog->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        struct spared_log log = {g->id, garbage};
        remote_objects_visit(
            &a->remote, &g->remote,
            &(struct remote_visit){a->copy, true, g->id, "the newest cut", 0, spare_part, &log});
    }
    counters_add(a->history->counters, "remote_garbage_awaited", json_object_size(garbage) - others);
}

json_t *archive_audit_garbage(struct archive_audit *a)
{
    json_t *garbage = json_object(), *value;
    const char *name;
    uint64_t number, id;
    struct catalog catalog;
    archive_audit_catalog(a, a->count - 1, &catalog);
    Flotilla__Archive__Header newest = *catalog.header;
    newest.sections =
        newest.full_cut == newest.number ? UINT32_MAX : 0; /* unpack_cut has reset their number. */
    json_object_foreach (a->objects, name, value)
        if (archive_parse_name(name, &number, &id) && number < catalog_number(&catalog) + (id != 0) &&
            !archive_is_section(&newest, number, id))
            json_object_set_new(garbage, name, json_true());
    LIST_FOR_EACH (node, &catalog.groups)
        each_extent(NULL, LIST_ITEM(node, struct catalog_group, node), spare, garbage);
    add_remote_garbage(a, &catalog, garbage);
    catalog_clear(&catalog);
    return garbage;
}
