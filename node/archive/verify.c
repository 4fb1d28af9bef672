/* The check visits the cuts in order. A cut can only add objects whose names have its own number, so the
 * objects that are new to the check are those above the number of the last checked cut.
 *
 * The sweep deletes the oldest cuts first, and the data objects last. Damage therefore counts only if the
 * cut's chain is still in the bucket after the damage has been seen. */
#include "node/archive/catalog/fetch.h"
#include "node/archive/catalog/history.h"
#include "node/archive/remote/check.h"
#include "node/archive/verify.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

struct archive_verify {
    struct env *env;
    struct bucket *bucket;
    void (*done)(void *data);
    void *data;
    struct verify_report report;
    struct history_req history;
    struct catalog catalog;
    struct id_map damaged_objects; /* By id. */
    struct remote_check *remote;
    uint64_t first, last; /* The cuts to check. */
    uint64_t checked;     /* The last cut whose objects have been read. */
    /* True after a cut could not be applied. Only headers are read until the next full cut. */
    bool lacks_catalog;
    bool is_outside; /* The cuts until the next full one are being deleted. */

    /* The current cut. */
    uint64_t number, full_cut;
    bool is_restore_point, is_whole;
    int64_t restore_point_ms;
    uint64_t suspect_count; /* Its damage, which follows the confirmed one in the report's array. */
    bool may_be_swept;
    const Flotilla__Archive__Extent **extents; /* Those in new objects, sorted by object. */
    size_t extent_count, next_extent;
    struct list fetches;
    unsigned fetch_count;
    uint64_t fetch_bytes;
};

static void stop(struct archive_verify *v)
{
    while (!list_empty(&v->fetches))
        fetch_destroy(LIST_ITEM(list_first(&v->fetches), struct fetch, node));
    remote_check_destroy(v->remote);
    v->remote = NULL;
    history_close(&v->history);
    catalog_clear(&v->catalog);
    free(v->extents);
    v->extents = NULL;
}

static void finish(struct archive_verify *v, int status, const char *message)
{
    v->report.is_done = true;
    v->report.status = status;
    snprintf(v->report.message, sizeof v->report.message, "%s", message);
    stop(v);
    v->done(v->data);
}

static void suspect(struct archive_verify *v, const char *name, int status, const char *message)
{
    uint64_t at = v->report.damage_count + v->suspect_count++;
    v->may_be_swept |= status != ERR_WRONG_KEY;
    if (at >= VERIFY_DAMAGE_MAX)
        return;
    struct verify_damage *damage = &v->report.damage[at];
    damage->status = status;
    snprintf(damage->name, sizeof damage->name, "%s", name);
    snprintf(damage->message, sizeof damage->message, "%s", message);
}

/* ---- ending a cut ---- */

static void load_cut(struct archive_verify *v, uint64_t number);

static void count_cut(struct archive_verify *v)
{
    struct verify_report *r = &v->report;
    r->damage_count += v->suspect_count;
    r->restore_points += v->is_restore_point && !v->is_outside;
    if (!v->lacks_catalog)
        v->checked = v->number;
    if (v->is_restore_point && v->is_whole) {
        r->whole_restore_points++;
        r->newest_whole_restore_point = v->number;
        r->newest_whole_restore_point_ms = v->restore_point_ms;
    }
    load_cut(v, v->number + 1);
}

/* Returns true if the listing has succeeded. The newest cut is checked in its turn. */
static bool has_window(const struct history_req *req, int status)
{
    return req->oldest_cut != 0 && (status == 0 || status == ERR_CORRUPT);
}

/* The sweep never deletes the full cut of the newest chain. */
static void on_window_checked(struct history_req *req, int status)
{
    struct archive_verify *v = req->data;
    if (!has_window(req, status)) {
        finish(v, status, req->message);
    } else if (v->number < req->oldest_cut || (v->full_cut < req->oldest_cut && req->newest != NULL &&
                                               v->full_cut < req->newest->full_cut)) {
        v->lacks_catalog = v->is_outside = true;
        remote_check_withdraw(v->remote);
        if (req->newest == NULL || req->newest->full_cut > v->last)
            v->last = req->newest_cut;
        load_cut(v, max_u64(v->number + 1, req->oldest_cut));
    } else {
        count_cut(v);
    }
}

static void list_window(struct archive_verify *v, void (*cb)(struct history_req *req, int status))
{
    history_load(&v->history, v->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT}, NULL, cb);
}

static void end_cut(struct archive_verify *v)
{
    if (v->may_be_swept)
        list_window(v, on_window_checked);
    else
        count_cut(v);
}

/* ---- the remote objects of a restore point ---- */

static void on_remote_object(void *data, const char *name, uint64_t size, int status, const char *message)
{
    struct archive_verify *v = data;
    if (status != 0)
        suspect(v, name, status, message);
    v->report.objects += status == 0;
    v->report.bytes += status == 0 ? size : 0;
}

static void on_remote_objects(void *data, int status, const char *message)
{
    struct archive_verify *v = data;
    if (status != 0) {
        finish(v, status, message);
        return;
    }
    v->is_whole &= remote_check_is_intact(v->remote, &v->catalog);
    end_cut(v);
}

/* ---- the data objects of a cut ---- */

static void each_extent(struct archive_verify *v,
                        void (*each)(struct archive_verify *v, const Flotilla__Archive__Extent *e))
{
    LIST_FOR_EACH (node, &v->catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (g->snapshot.size > 0)
            each(v, &g->snapshot);
        for (size_t i = 0; i < g->extent_count; i++)
            each(v, &g->extents[i]);
    }
}

static void collect_if_new(struct archive_verify *v, const Flotilla__Archive__Extent *e)
{
    if (e->object_cut <= v->checked)
        return;
    if ((v->extent_count & (v->extent_count + 1)) == 0)
        v->extents = memory_realloc(v->extents, (2 * v->extent_count + 1) * sizeof *v->extents);
    v->extents[v->extent_count++] = e;
}

static void check_intact(struct archive_verify *v, const Flotilla__Archive__Extent *e)
{
    v->is_whole &= id_map_find(&v->damaged_objects, e->object_id) == NULL;
}

static int compare_objects(const void *left, const void *right)
{
    const Flotilla__Archive__Extent *const *a = left, *const *b = right;
    if ((*a)->object_cut != (*b)->object_cut)
        return (*a)->object_cut < (*b)->object_cut ? -1 : 1;
    return ((*a)->object_id > (*b)->object_id) - ((*a)->object_id < (*b)->object_id);
}

static void read_objects(struct archive_verify *v);

static void on_fetched(struct fetch *f)
{
    struct archive_verify *v = f->data;
    const Flotilla__Archive__Extent *object = &f->extents[0].extent;
    char name[BUCKET_NAME_SIZE];
    if (f->status != 0 && !fetch_status_is_damage(f->status)) {
        finish(v, f->status, f->message);
        return;
    }
    if (f->status != 0)
        suspect(v, archive_object_name(object, name), f->status, f->message);
    if (f->status != 0 && id_map_find(&v->damaged_objects, object->object_id) == NULL)
        id_map_add(&v->damaged_objects, object->object_id, v);
    v->report.objects += f->status == 0;
    v->report.bytes += f->status == 0 ? f->end : 0;
    v->fetch_count--;
    v->fetch_bytes -= f->end;
    fetch_destroy(f);
    read_objects(v);
}

static void read_objects(struct archive_verify *v)
{
    while (v->next_extent < v->extent_count && v->fetch_count < FETCHES_MAX) {
        const Flotilla__Archive__Extent *object = v->extents[v->next_extent];
        if (v->fetch_count > 0 && v->fetch_bytes + object->object_size > FETCHES_MAX_BYTES)
            break;
        struct fetch *f = fetch_create(v->env, v);
        while (v->next_extent < v->extent_count && compare_objects(&object, &v->extents[v->next_extent]) == 0)
            fetch_add(f, v->extents[v->next_extent++], NULL);
        f->position = 0;
        f->end = max_u64(f->end, object->object_size);
        list_push(&v->fetches, &f->node);
        v->fetch_count++;
        v->fetch_bytes += f->end;
        fetch_start(f, v->bucket, on_fetched);
    }
    if (v->fetch_count > 0)
        return;
    if (v->damaged_objects.count > 0)
        each_extent(v, check_intact);
    if (!v->is_restore_point || !remote_check_restore_point(v->remote, &v->catalog))
        on_remote_objects(v, 0, "");
}

/* ---- beginning a cut ---- */

static bool groups_are_whole(const struct catalog *c)
{
    LIST_FOR_EACH (node, &c->groups)
        if (!catalog_group_is_whole(LIST_ITEM(node, struct catalog_group, node)))
            return false;
    return catalog_group(c, METADATA_GROUP_ID) != NULL;
}

static void check_catalog(struct archive_verify *v)
{
    char name[BUCKET_NAME_SIZE], message[BUCKET_MESSAGE_SIZE];
    v->is_whole = groups_are_whole(&v->catalog);
    if (!v->is_whole && v->catalog.header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE) {
        snprintf(message, sizeof message, "the object %s lacks a part of a Raft group",
                 archive_cut_name(v->number, name));
        suspect(v, name, ERR_CORRUPT, message);
    }
    v->extent_count = v->next_extent = 0;
    each_extent(v, collect_if_new);
    if (v->extent_count > 0)
        qsort(v->extents, v->extent_count, sizeof *v->extents, compare_objects);
    read_objects(v);
}

static void on_cut(struct history_req *req, int status)
{
    struct archive_verify *v = req->data;
    char name[BUCKET_NAME_SIZE];
    if (req->found != NULL) {
        v->full_cut = req->found->full_cut;
        v->is_restore_point = req->found->consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
        v->restore_point_ms = req->found->restore_point_ms;
    }
    if (fetch_status_is_damage(status)) {
        v->lacks_catalog = true;
        suspect(v, archive_cut_name(req->bad_cut, name), status, req->message);
        end_cut(v);
    } else if (status != 0) {
        finish(v, status, req->message);
    } else if (!v->lacks_catalog) {
        check_catalog(v);
    } else if (v->full_cut == v->number) {
        v->lacks_catalog = v->is_outside = false;
        load_cut(v, v->number);
    } else {
        end_cut(v);
    }
}

static void load_cut(struct archive_verify *v, uint64_t number)
{
    v->report.cuts = number - v->first;
    v->report.total_cuts = v->last + 1 - v->first;
    if (number > v->last) {
        finish(v, 0, "");
        return;
    }
    v->number = v->full_cut = number;
    v->is_restore_point = v->is_whole = v->may_be_swept = false;
    v->suspect_count = 0;
    history_load(&v->history, v->bucket, (struct history_query){.target = HISTORY_CUT, .number = number},
                 v->lacks_catalog ? NULL : &v->catalog, on_cut);
}

static void on_window(struct history_req *req, int status)
{
    struct archive_verify *v = req->data;
    if (!has_window(req, status)) {
        finish(v, status, req->message);
        return;
    }
    v->first = req->oldest_cut;
    v->last = req->newest_cut;
    load_cut(v, v->first);
}

/* ---- the interface ---- */

struct archive_verify *archive_verify_start(struct env *env, struct bucket *b, void (*done)(void *data),
                                            void *data)
{
    struct archive_verify *v = memory_alloc(sizeof *v);
    *v = (struct archive_verify){.env = env, .bucket = b, .done = done, .data = data, .history.data = v};
    catalog_init(&v->catalog);
    list_init(&v->fetches);
    v->remote =
        remote_check_create(&(struct remote_check_options){env, b, on_remote_object, on_remote_objects, v});
    list_window(v, on_window);
    return v;
}

void archive_verify_follow_inheritance(struct archive_verify *v, const struct bucket_options *options)
{
    remote_check_follow_inheritance(v->remote, options);
}

const struct verify_report *archive_verify_report(const struct archive_verify *v)
{
    return &v->report;
}

void archive_verify_destroy(struct archive_verify *v)
{
    if (v == NULL)
        return;
    stop(v);
    id_map_close(&v->damaged_objects);
    free(v);
}
