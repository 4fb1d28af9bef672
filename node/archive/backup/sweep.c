/* Deletes the objects that have left the window, by mark and sweep.
 *
 * The boundary is the full cut on which the restore point at the window's start builds. A later cut adds only
 * objects whose names have its own number. An object up to the boundary's number that the boundary does not
 * refer to is therefore never needed again, whether it was replaced or its upload was abandoned. The sweep
 * keeps no state, and is safe on a deposed controller. */
#include "node/archive/backup/internal.h"
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

void sweeper_init(struct sweeper *s, struct backup *b)
{
    *s = (struct sweeper){.backup = b, .history.data = s, .request.data = s};
    catalog_init(&s->catalog);
}

void sweeper_stop(struct sweeper *s)
{
    history_close(&s->history);
    bucket_req_stop(&s->request);
    catalog_clear(&s->catalog);
    id_map_close(&s->needed);
    free(s->doomed);
    s->needed = (struct id_map){0};
    s->doomed = NULL;
    s->is_running = false;
}

static void give_up(struct sweeper *s, const struct error *error)
{
    char quoted[ERROR_MESSAGE_SIZE];
    LOG(s->backup->options.logger, LOG_WARN, "cannot delete the archive's expired objects", "reason=%s",
        logger_quote(quoted, sizeof quoted, error->message));
    sweeper_stop(s);
}

/* ---- deleting ---- */

static void on_listed(struct bucket_req *req, int status);
static void on_deleted(struct bucket_req *req, int status);

static void list_folder(struct sweeper *s, const char *folder, const char *after)
{
    /* The marks must be complete before anything is deleted. */
    ASSERT(s->is_running && s->boundary != 0 && !history_is_pending(&s->history));

    s->folder = folder;
    bucket_list(s->backup->options.bucket, &s->request, folder, after, on_listed);
}

/* The cuts go first, so that none is left that refers to a deleted object. */
static void delete_next(struct sweeper *s)
{
    if (s->deleted_count < s->doomed_count) {
        bucket_delete(s->backup->options.bucket, &s->request, s->doomed[s->deleted_count++], on_deleted);
    } else if (s->has_more) {
        list_folder(s, s->folder, s->after);
    } else if (strcmp(s->folder, ARCHIVE_CUTS) == 0) {
        list_folder(s, ARCHIVE_DATA, "");
    } else {
        s->kept_from = s->swept_boundary = s->boundary;
        sweeper_stop(s);
    }
}

static void on_deleted(struct bucket_req *req, int status)
{
    if (status != 0)
        give_up(req->data, &req->error);
    else
        delete_next(req->data);
}

static void on_listed(struct bucket_req *req, int status)
{
    struct sweeper *s = req->data;
    if (status != 0) {
        give_up(s, &req->error);
        return;
    }
    bool lists_cuts = strcmp(s->folder, ARCHIVE_CUTS) == 0;
    s->doomed = memory_realloc(s->doomed, (req->name_count + 1) * sizeof *s->doomed);
    s->doomed_count = s->deleted_count = 0;
    s->has_more = req->has_more;
    for (size_t i = 0; i < req->name_count; i++) {
        uint64_t cut, id;
        memcpy(s->after, req->names[i], sizeof s->after);
        if (!archive_parse_name(s->after, &cut, &id))
            continue;
        if (cut > s->boundary)
            s->has_more = false;
        else if (lists_cuts ? cut < s->boundary : id_map_find(&s->needed, id) == NULL)
            memcpy(s->doomed[s->doomed_count++], s->after, sizeof s->after);
    }
    delete_next(s);
}

/* ---- marking ---- */

static void mark(struct sweeper *s, const Flotilla__Archive__Extent *e)
{
    if (e->size > 0 && id_map_find(&s->needed, e->object_id) == NULL)
        id_map_add(&s->needed, e->object_id, s);
}

static void note_oldest(struct sweeper *s, const Flotilla__Archive__Header *h)
{
    if (h->first_restore_point_ms == 0)
        s->oldest_ms = 0;
    else if (h->restore_point == h->number)
        s->oldest_ms = h->restore_point_ms;
    else
        s->oldest_ms = h->time_ms;
}

static void on_boundary(struct history_req *req, int status)
{
    struct sweeper *s = req->data;
    if (status != 0) {
        give_up(s, &req->error);
        return;
    }
    note_oldest(s, req->found);
    for (uint32_t i = 0;
         i < req->found->sections && !env_sabotaged(s->backup->options.env, SABOTAGE_SECTION_SWEPT); i++)
        mark(s, &(Flotilla__Archive__Extent){.object_id = req->found->first_section_id + i, .size = 1});
    LIST_FOR_EACH (node, &s->catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        mark(s, &g->snapshot);
        for (size_t i = 0; i < g->extent_count; i++)
            if (i > 0 || !env_sabotaged(s->backup->options.env, SABOTAGE_SWEPT_TOO_EARLY))
                mark(s, &g->extents[i]);
    }
    catalog_clear(&s->catalog);
    list_folder(s, ARCHIVE_CUTS, "");
}

static void load_cut(struct sweeper *s, uint64_t number, struct catalog *catalog,
                     void (*cb)(struct history_req *req, int status))
{
    history_load(&s->history, s->backup->options.bucket,
                 (struct history_query){.target = HISTORY_CUT, .number = number}, catalog, cb);
}

/* Advances to the first restore point whose full cut is still in the bucket. */
static void on_oldest(struct history_req *req, int status)
{
    struct sweeper *s = req->data;
    const Flotilla__Archive__Header *h = req->found;
    if (status == 0)
        note_oldest(s, h);
    if (status == 0 &&
        (h->full_cut < s->oldest_cut || (h->restore_point != 0 && h->restore_point < h->number)))
        load_cut(s, h->number + 1, NULL, on_oldest);
    else
        sweeper_stop(s);
}

/* No controller's sweep deletes the chain at the window's start. Cuts that were gone at the first listing
 * prove nothing, because the window may have been shorter. */
static void note_lost_cuts(struct sweeper *s, const struct history_req *req, bool has_window_start)
{
    if (!has_window_start && s->oldest_cut != 0 && req->oldest_cut > max_u64(s->oldest_cut, s->boundary))
        s->lost_cut = req->oldest_cut - 1;
    s->oldest_cut = req->oldest_cut;
}

static void on_window_start(struct history_req *req, int status)
{
    struct sweeper *s = req->data;
    if (status == 0 && req->found->full_cut < req->oldest_cut)
        status = ERR_NOT_FOUND;
    if (status == 0 || status == ERR_NOT_FOUND)
        note_lost_cuts(s, req, status == 0);
    if (status == 0 && req->found->full_cut > s->kept_from) {
        s->boundary = req->found->full_cut;
        load_cut(s, s->boundary, &s->catalog, on_boundary);
    } else if (status == ERR_NOT_FOUND && req->oldest_cut > s->kept_from) {
        s->kept_from = req->oldest_cut - 1; /* An earlier controller may not have finished its sweep. */
        load_cut(s, req->oldest_cut, NULL, on_oldest);
    } else if (status != 0 && status != ERR_NOT_FOUND) {
        give_up(s, &req->error);
    } else {
        sweeper_stop(s);
    }
}

void sweeper_start(struct sweeper *s, int64_t window_start_ms, uint64_t own_cut, bool allows_stale)
{
    /* The caller has proved with `own_cut` that the archive belongs to this cluster. */
    ASSERT(!s->is_running && own_cut != 0);

    s->is_running = true;
    history_load(&s->history, s->backup->options.bucket,
                 (struct history_query){.target = HISTORY_RESTORE_POINT,
                                        .number = own_cut + 1,
                                        .at_ms = window_start_ms,
                                        .allows_stale = allows_stale},
                 NULL, on_window_start);
}
