/* The check visits the cuts in order. A cut can only add objects whose names have its own number, so the
 * objects that are new to the check are those above the number of the last checked cut.
 *
 * The sweep deletes the oldest cuts first, and the data objects last. Damage therefore counts only if the
 * cut's chain is still in the bucket after the damage has been seen. */
#include "node/archive/verify.h"
#include "node/archive/catalog/fetch.h"
#include "node/archive/catalog/history.h"
#include "node/archive/catalog/timeline.h"
#include "node/archive/remote/check.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { CHARGED_MIN_BYTES = 256 << 10 }; /* The rate of bytes thereby limits the requests too. */
enum { CLOCK_ERROR_MAX_MS = 60000, CLOCK_ERRORS_PER_WINDOW = 8 }; /* The lower limit applies. */

struct archive_verify {
    struct env *env;
    struct bucket *bucket;
    void (*done)(void *data);
    void (*suspected)(void *data, const Flotilla__Archive__Damage *damage); /* May be NULL. */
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
    bool is_outside;               /* The cuts until the next full one are being deleted. */
    uint64_t bad_cut, witness_cut; /* The last cut of a run of unusable ones, and the cut before that run. */

    int64_t window_end_ms;   /* 0 unless the start of the window is to be checked. */
    uint64_t first_full_cut; /* The oldest one in the bucket; 0 until it is found. */
    int64_t first_full_cut_ms;
    uint64_t newest_full_cut;    /* The newest full cut in the first listing, or 0. */
    uint64_t shortest_window_ms; /* Among the cuts from that one on. */

    Flotilla__Archive__Position *position; /* NULL unless the check is paced. */
    uint64_t bytes_per_s;
    struct env_timer pause;
    bool has_resumed;
    bool rereads_damage; /* The damaged objects were found in a cut that has been swept since. */

    /* The current cut. */
    uint64_t number, full_cut, cut_bytes;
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
    env_timer_stop(v->env, &v->pause);
    remote_check_destroy(v->remote);
    v->remote = NULL;
    history_close(&v->history);
    catalog_clear(&v->catalog);
    free(v->extents);
    v->extents = NULL;
}

/* `error` is NULL if the check is complete. */
static void finish(struct archive_verify *v, const struct error *error)
{
    v->report.is_done = true;
    if (error != NULL)
        error_copy(&v->report.error, error);

    stop(v);
    v->done(v->data);
}

uint64_t archive_verify_pause_ms(uint64_t size, uint64_t bytes_per_s)
{
    return max_u64(size, CHARGED_MIN_BYTES) * 1000 / bytes_per_s;
}

static uint64_t pause_ms(const struct archive_verify *v, uint64_t size)
{
    return v->position != NULL ? archive_verify_pause_ms(size, v->bytes_per_s) : 0;
}

static void suspect(struct archive_verify *v, const Flotilla__Archive__Damage *object, int status)
{
    if (v->suspected != NULL)
        v->suspected(v->data, object);
    uint64_t at = v->report.damage_count + v->suspect_count++;
    v->may_be_swept |= status != ERR_WRONG_KEY;
    if (at >= VERIFY_DAMAGE_MAX)
        return;
    struct verify_damage *damage = &v->report.damage[at];

    snprintf(damage->name, sizeof damage->name, "%s", object->name);
    error_set(&damage->error, status, "%s", object->message);
}

static void suspect_cut(struct archive_verify *v, uint64_t number, bool is_invalid, struct error *error)
{
    Flotilla__Archive__Damage object = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    char name[BUCKET_NAME_SIZE];
    archive_cut_name(number, object.name = name);
    object.message = error->message;
    object.is_invalid = is_invalid;
    /* The oldest cut has no witness, but it was listed, so it can be one. */
    if (v->bad_cut <= v->report.oldest_cut || number != v->bad_cut + 1)
        v->witness_cut = number - 1;
    v->bad_cut = number;
    object.witness_cut = v->witness_cut;
    if (v->history.bad_section[0] != '\0' && number == v->history.bad_cut) {
        object.name = v->history.bad_section;
        object.witness_cut = number;
    }
    suspect(v, &object, error->code);
}

static void suspect_data(struct archive_verify *v, struct fetch *f)
{
    Flotilla__Archive__Damage object = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    char name[BUCKET_NAME_SIZE];
    archive_object_name(&f->extents[0].extent, object.name = name);
    object.message = f->error.message;
    object.size = f->end;
    object.is_invalid = f->is_invalid;
    object.witness_cut = v->number;
    suspect(v, &object, f->error.code);
}

/* ---- the start of the window ---- */

static void note_header(struct archive_verify *v, const Flotilla__Archive__Header *h)
{
    if (v->first_full_cut == 0 && h->full_cut >= v->report.oldest_cut) {
        v->first_full_cut = h->full_cut;
        v->first_full_cut_ms = h->full_cut_ms;
        v->shortest_window_ms = h->window_ms;
    }
    if (v->window_end_ms != 0) /* The archive's cluster may have swept by a clock that was ahead. */
        v->window_end_ms = max_i64(v->window_end_ms, h->time_ms);
    v->shortest_window_ms = min_u64(v->shortest_window_ms, h->window_ms);
}

/* A sweep keeps a full cut from before its window, and that cut or a later one records the window's length.
 * If the oldest full cut is younger than each such length, no sweep has deleted the cuts before it. */
static void check_window_start(struct archive_verify *v)
{
    Flotilla__Archive__Damage object = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    char name[BUCKET_NAME_SIZE];
    struct error error;
    uint64_t margin_ms = min_u64(CLOCK_ERROR_MAX_MS, v->shortest_window_ms / CLOCK_ERRORS_PER_WINDOW);
    if (v->window_end_ms == 0 || v->report.oldest_cut == 1 || v->first_full_cut == 0 ||
        v->first_full_cut_ms <=
            v->window_end_ms - (int64_t)min_u64(v->shortest_window_ms - margin_ms, INT64_MAX))
        return;
    error_set(&error, ERR_NOT_FOUND,
              "the object %s and all earlier cuts are missing, so the window lacks its oldest restore points",
              archive_cut_name(v->report.oldest_cut - 1, object.name = name));
    object.message = error.message;
    object.witness_cut = v->first_full_cut;
    v->suspect_count = 0;
    suspect(v, &object, ERR_NOT_FOUND);
    v->report.damage_count++;
}

/* ---- ending a cut ---- */

static void load_cut(struct archive_verify *v, uint64_t number);

static void load_next_cut(struct env_timer *timer)
{
    struct archive_verify *v = container_of(timer, struct archive_verify, pause);
    load_cut(v, v->number + 1);
}

/* A paced check may be slower than the sweep. It never reads an intact object twice, and does not follow the
 * newest cut, or it would never end. */
static void leave_swept_cut(struct archive_verify *v, const struct history_req *window)
{
    uint64_t next = max_u64(v->number + 1, window->oldest_cut);
    if (v->position == NULL) {
        remote_check_withdraw(v->remote);
        if (window->newest == NULL || window->newest->full_cut > v->last)
            v->last = window->newest_cut;
    } else if (v->lacks_catalog || v->number < v->last) {
        v->last = max_u64(v->last, next);
    }
    v->rereads_damage = v->position != NULL;
    v->lacks_catalog = v->is_outside = true;
    v->bad_cut = 0;
    load_cut(v, next);
}

static void count_cut(struct archive_verify *v)
{
    struct verify_report *r = &v->report;
    r->damage_count += v->suspect_count;
    r->restore_points += v->is_restore_point && !v->is_outside;
    if (!v->lacks_catalog) {
        v->checked = v->number;
        v->rereads_damage = false;
    }
    if (v->is_restore_point && v->is_whole) {
        r->whole_restore_points++;
        r->newest_whole_restore_point = v->number;
        r->newest_whole_restore_point_ms = v->restore_point_ms;
    }
    env_timer_start(v->env, &v->pause, pause_ms(v, v->cut_bytes) * NS_PER_MS, load_next_cut);
}

/* Returns true if the listing has succeeded. A corrupt newest cut is reported when the check reaches it. */
static bool has_window(const struct history_req *req, int status)
{
    return req->oldest_cut != 0 && (status == 0 || status == ERR_CORRUPT);
}

/* The sweep never deletes the full cut of the newest chain. */
static void on_window_checked(struct history_req *req, int status)
{
    struct archive_verify *v = req->data;
    if (!has_window(req, status)) {
        finish(v, &req->error);
    } else if (v->number < req->oldest_cut || (v->full_cut < req->oldest_cut && req->newest != NULL &&
                                               v->full_cut < req->newest->full_cut)) {
        leave_swept_cut(v, req);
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

static uint64_t on_remote_object(void *data, uint64_t raft_group_id, Flotilla__Archive__Damage *object,
                                 int status)
{
    struct archive_verify *v = data;
    object->witness_cut = v->number;
    if (status != 0)
        suspect(v, object, status);
    v->report.objects += status == 0;
    v->report.bytes += status == 0 ? object->size : 0;
    if (v->position != NULL && object->part->level == REMOTE_CHUNK) {
        v->position->remote_group = raft_group_id;
        v->position->remote_offset = object->part->end_offset;
    }
    return pause_ms(v, status == ERR_NOT_FOUND ? 0 : object->size);
}

static void on_remote_objects(void *data, const struct error *error)
{
    struct archive_verify *v = data;
    if (error != NULL) {
        finish(v, error);
        return;
    }
    v->is_whole &= remote_check_is_intact(v->remote, &v->catalog);
    if (v->position != NULL && v->is_restore_point && v->number > v->position->cut) {
        v->position->cut = v->number;
        v->position->remote_offset = 0;
    }
    end_cut(v);
}

/* ---- the data objects of a cut ---- */

/* With `only_changes`, it may omit the extents that the previous cut had. */
static void each_extent(struct archive_verify *v, bool only_changes,
                        void (*each)(struct archive_verify *v, const Flotilla__Archive__Extent *e))
{
    LIST_FOR_EACH (node, &v->catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (g->snapshot.size > 0)
            each(v, &g->snapshot);
        const size_t kept = g->changed_cut == v->number ? g->unchanged_count : g->extent_count;
        for (size_t i = only_changes ? kept : 0; i < g->extent_count; i++)
            each(v, &g->extents[i]);
    }
}

static bool has_passed(const Flotilla__Archive__Position *p, const Flotilla__Archive__Extent *e)
{
    return e->object_cut != p->object_cut ? e->object_cut < p->object_cut : e->object_id <= p->object_id;
}

static void collect_if_new(struct archive_verify *v, const Flotilla__Archive__Extent *e)
{
    bool was_read = e->object_cut <= v->checked || (v->position != NULL && has_passed(v->position, e));
    if (was_read && !(v->rereads_damage && id_map_find(&v->damaged_objects, e->object_id) != NULL))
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

static void read_next_objects(struct env_timer *timer)
{
    read_objects(container_of(timer, struct archive_verify, pause));
}

static void on_fetched(struct fetch *f)
{
    struct archive_verify *v = f->data;
    const Flotilla__Archive__Extent *object = &f->extents[0].extent;
    if (f->error.code != 0 && !fetch_status_is_damage(f->error.code)) {
        finish(v, &f->error);
        return;
    }
    if (f->error.code != 0)
        suspect_data(v, f);
    if (f->error.code != 0 && id_map_find(&v->damaged_objects, object->object_id) == NULL)
        id_map_add(&v->damaged_objects, object->object_id, v);
    v->report.objects += f->error.code == 0;
    v->report.bytes += f->error.code == 0 ? f->end : 0;
    v->fetch_count--;
    v->fetch_bytes -= f->end;
    if (v->position != NULL && !has_passed(v->position, object)) {
        v->position->object_cut = object->object_cut;
        v->position->object_id = object->object_id;
    }
    env_timer_start(v->env, &v->pause, pause_ms(v, f->error.code == ERR_NOT_FOUND ? 0 : f->end) * NS_PER_MS,
                    read_next_objects);
    fetch_destroy(f);
}

/* A resumed check begins at the last complete restore point, to learn which objects of the next one are new.
 */
static void skip_passed_remote_objects(struct archive_verify *v)
{
    const Flotilla__Archive__Position *p = v->position;
    if (!v->has_resumed && p->cut != 0)
        remote_check_skip(v->remote, &v->catalog, UINT64_MAX, 0);
    else if (p->remote_offset != 0 && catalog_group(&v->catalog, p->remote_group) != NULL)
        remote_check_skip(v->remote, &v->catalog, p->remote_group, p->remote_offset);
    v->has_resumed = true;
}

static void read_objects(struct archive_verify *v)
{
    while (v->next_extent < v->extent_count && v->fetch_count < (v->position != NULL ? 1 : FETCHES_MAX)) {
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
        each_extent(v, false, check_intact);
    if (v->is_restore_point && v->position != NULL)
        skip_passed_remote_objects(v);
    if (!v->is_restore_point || !remote_check_restore_point(v->remote, &v->catalog))
        on_remote_objects(v, NULL);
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
    char name[BUCKET_NAME_SIZE];
    struct error error;
    v->is_whole = groups_are_whole(&v->catalog);
    if (!v->is_whole && v->catalog.header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE) {
        error_set(&error, ERR_CORRUPT, "the object %s lacks a part of a Raft group",
                  archive_cut_name(v->number, name));
        suspect_cut(v, v->number, true, &error);
    }
    v->extent_count = v->next_extent = 0;
    each_extent(v, v->checked + 1 == v->number && v->full_cut != v->number, collect_if_new);
    if (v->extent_count > 0)
        qsort(v->extents, v->extent_count, sizeof *v->extents, compare_objects);
    read_objects(v);
}

static void on_cut(struct history_req *req, int status)
{
    struct archive_verify *v = req->data;
    v->cut_bytes = req->read_bytes;
    /* A cut that is damaged or has just been swept may be the oldest full one. */
    if (req->found == NULL && v->first_full_cut == 0)
        v->window_end_ms = 0;
    if (req->found != NULL) {
        note_header(v, req->found);
        v->full_cut = req->found->full_cut;
        v->is_restore_point = req->found->consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
        v->restore_point_ms = timeline_timestamp(req->found->timeline, req->found->restore_point_ms);
    }
    if (fetch_status_is_damage(status)) {
        v->lacks_catalog = true;
        /* check_window_start reports the cuts before the listing. A suspect from here would have no witness,
         * and would displace the later one with the same name. */
        if (v->window_end_ms != 0 && req->bad_cut < min_u64(v->report.oldest_cut, v->newest_full_cut))
            v->may_be_swept = true;
        else
            suspect_cut(v, req->bad_cut, req->is_invalid, &req->error);
        end_cut(v);
    } else if (status != 0) {
        finish(v, &req->error);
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
        check_window_start(v);
        finish(v, NULL);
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
        finish(v, &req->error);
        return;
    }
    v->first = v->report.oldest_cut = req->oldest_cut;
    v->last = req->newest_cut;
    v->newest_full_cut = req->newest != NULL ? req->newest->full_cut : 0;
    if (v->position != NULL) {
        if (v->position->last_cut == 0)
            v->position->last_cut = v->last;
        v->first = max_u64(v->first, v->position->cut);
        v->last = min_u64(v->last, max_u64(v->first, v->position->last_cut));
    }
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

void archive_verify_watch(struct archive_verify *v,
                          void (*suspected)(void *data, const Flotilla__Archive__Damage *damage))
{
    v->suspected = suspected;
}

void archive_verify_expect_window(struct archive_verify *v, int64_t now_ms)
{
    v->window_end_ms = now_ms;
}

void archive_verify_pace(struct archive_verify *v, uint64_t bytes_per_s,
                         Flotilla__Archive__Position *position)
{
    v->bytes_per_s = bytes_per_s;
    v->position = position;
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
