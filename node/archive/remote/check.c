/* A remote log only gains objects with higher sequence numbers, so one number per Raft group tells which ones
 * have been read. Each part of the remote log is walked by itself, and only if it is new. */
#include "node/archive/remote/check.h"
#include "node/archive/catalog/fetch.h"
#include "node/archive/catalog/history.h"
#include "node/archive/catalog/reader.h"
#include "node/archive/remote/inheritance.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

struct checked_group {
    struct checked_group *next;
    uint64_t term, sequence; /* Those of the last restore point that was checked. */
    /* Each of these offsets is the end of the last object of its kind, or 0. */
    int64_t damaged_end;
    int64_t suspect_end;   /* Damaged in the current restore point, which may yet be withdrawn. */
    int64_t withdrawn_end; /* To be read again. */
    int64_t resumed_end;   /* Read by an earlier check. */
};

/* It outlives a destroyed check. */
struct parsing {
    struct env_work job;
    struct remote_check *check; /* NULL once that is destroyed. */
    struct remote_part part;
    struct slice content;
    int status;
};

struct remote_check {
    struct remote_check_options options;
    struct checked_group *groups;
    struct id_map groups_by_id;

    struct remote_buckets archives;
    struct bucket_options inheritance; /* It has a URL until the inherited archives have been looked up. */
    struct history_req history;
    struct catalog newest;
    struct archived_metadata_req load;

    const struct catalog *catalog;
    const struct list *position; /* Of the current group in the catalog. */
    size_t next_part;
    struct remote_walk walk;
    uint64_t reported_sequence; /* That of the last damaged object. The walk fails at such a page too. */
    struct bucket_req request;
    size_t next_archive;
    bool is_second_read; /* The first read of the object has returned the wrong content. */
    struct env_timer pause;
    struct parsing *parsing;
};

static const struct catalog_group *current(const struct remote_check *c)
{
    return LIST_ITEM((struct list *)(uintptr_t)c->position, struct catalog_group, node);
}

static struct checked_group *progress(struct remote_check *c)
{
    struct checked_group *g = id_map_find(&c->groups_by_id, current(c)->id);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof *g);
    g->next = c->groups;
    c->groups = g;
    id_map_add(&c->groups_by_id, current(c)->id, g);
    return g;
}

/* After a promotion, a later term can repeat sequence numbers. */
static bool is_new(const struct checked_group *g, const struct remote_part *part)
{
    if (part->end_offset <= g->resumed_end)
        return false;
    return part->object.sequence > g->sequence || part->object.term > g->term ||
           part->first_offset < g->withdrawn_end;
}

/* ---- one object ---- */

static void on_walked(struct remote_walk *w, int status);

static void on_pause_over(struct env_timer *timer)
{
    remote_walk_next(&container_of(timer, struct remote_check, pause)->walk, on_walked);
}

static void end_object(struct remote_check *c, bool is_invalid, struct error *error)
{
    const int status = error->code;
    Flotilla__Archive__Damage object = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    Flotilla__Remote__Part described;
    const struct remote_part *part = &c->walk.part;
    char name[BUCKET_NAME_SIZE];
    if (status != 0 && !fetch_status_is_damage(status)) {
        c->options.done(c->options.data, error);
        return;
    }
    if (status != 0) {
        progress(c)->suspect_end = max_i64(progress(c)->suspect_end, part->end_offset);
        c->reported_sequence = part->object.sequence;
    }
    remote_object_name(current(c)->id, part->object, object.name = name);
    remote_part_to_message(part, object.part = &described);
    object.message = error->message;
    object.size = (uint64_t)part->position + part->size;
    object.is_invalid = is_invalid;
    uint64_t pause_ms = c->options.checked(c->options.data, current(c)->id, &object, status);
    env_timer_start(c->options.env, &c->pause, pause_ms * NS_PER_MS, on_pause_over);
}

static void parse(struct env_work *job)
{
    struct parsing *p = container_of(job, struct parsing, job);
    p->status = remote_object_verify(&p->part, p->content.data, p->content.size);
}

static void read_object(struct remote_check *c);

static void on_parsed(struct env_work *job)
{
    struct parsing *p = container_of(job, struct parsing, job);
    struct remote_check *c = p->check;
    char name[BUCKET_NAME_SIZE];
    int status = p->status;
    slice_unref(&p->content);
    free(p);
    if (c == NULL)
        return;
    c->parsing = NULL;

    /* The repair of a wrong content overwrites the object, so one bad read must not cause it. */
    if (status != 0 && !c->is_second_read) {
        c->is_second_read = true;
        c->next_archive--;
        read_object(c);
        return;
    }

    struct error error;
    error_clear(&error);
    if (status != 0)
        error_set(&error, status, "the object %s does not have the content that its remote log describes",
                  remote_object_name(current(c)->id, c->walk.part.object, name));
    end_object(c, status != 0, &error);
}

static void on_read(struct bucket_req *req, int status);

static void read_object(struct remote_check *c)
{
    char name[BUCKET_NAME_SIZE];
    bucket_get(c->archives.items[c->next_archive++], &c->request,
               remote_object_name(current(c)->id, c->walk.part.object, name), 0, BUCKET_WHOLE, on_read);
}

static void on_read(struct bucket_req *req, int status)
{
    struct remote_check *c = req->data;
    if (status == ERR_NOT_FOUND && c->next_archive < c->archives.count) {
        read_object(c);
        return;
    }
    if (status != 0) {
        end_object(c, false, &req->error);
        return;
    }
    c->parsing = memory_alloc(sizeof *c->parsing);
    *c->parsing = (struct parsing){.check = c, .part = c->walk.part, .content = req->content};
    req->content = slice_none();
    env_work(c->options.env, &c->parsing->job, parse, on_parsed);
}

/* ---- inherited archives ---- */

static bool walk_next_part(struct remote_check *c);

/* The check of the cuts reports damage in the newest restore point, so that is no failure here. */
static void end_lookup(struct remote_check *c, const struct error *error)
{
    history_close(&c->history);
    catalog_clear(&c->newest);
    c->inheritance.url = NULL;
    if (error->code != 0 && !fetch_status_is_damage(error->code))
        c->options.done(c->options.data, error);
    else if (!walk_next_part(c))
        c->options.done(c->options.data, NULL);
}

static void on_metadata(struct archived_metadata_req *req, int status)
{
    struct remote_check *c = req->data;
    if (status == 0) {
        Flotilla__Remote__Location *l = location_unpack(metadata_archive(req->metadata)->remote);
        (void)inheritance_open(&c->archives, c->options.bucket, c->inheritance, l, &req->error);
        location_free(l);
        metadata_destroy(req->metadata);
    }
    end_lookup(c, &req->error);
}

/* An earlier restore point's list could hide that the archive has lost an object after adopting it. */
static void on_newest_restore_point(struct history_req *req, int status)
{
    struct remote_check *c = req->data;
    if (status == 0) {
        archived_metadata_load(&c->load, c->options.env, c->options.bucket, &c->newest, on_metadata);
        return;
    }

    /* The end of the lookup closes the request. */
    error_copy(&c->load.error, &req->error);
    end_lookup(c, &c->load.error);
}

void remote_check_follow_inheritance(struct remote_check *c, const struct bucket_options *options)
{
    c->inheritance = *options;
}

/* ---- one restore point ---- */

/* Returns false if the restore point has no further new part. */
static bool walk_next_part(struct remote_check *c)
{
    for (; c->position != &c->catalog->groups; c->position = c->position->next, c->next_part = 0) {
        const struct catalog_group *group = current(c);
        if (group->remote.sequence == 0)
            continue;
        if (c->inheritance.url != NULL) {
            history_load(&c->history, c->options.bucket,
                         (struct history_query){.target = HISTORY_RESTORE_POINT, .at_ms = INT64_MAX},
                         &c->newest, on_newest_restore_point);
            return true;
        }
        struct checked_group *g = progress(c);
        while (c->next_part < group->remote.count) {
            struct remote_log one = group->remote;
            one.parts += c->next_part++;
            one.count = 1;
            if (!is_new(g, one.parts))
                continue;
            one.first_offset = max_i64(one.first_offset, one.parts->first_offset);
            one.first_byte = max_u64(one.first_byte, one.parts->first_byte);
            c->walk.data = c;
            c->reported_sequence = 0;
            remote_walk_start(&c->walk, c->options.env, c->archives, group->id, &one);
            remote_walk_next(&c->walk, on_walked);
            return true;
        }
        g->term = group->leader_term;
        g->sequence = group->remote.sequence;
        g->withdrawn_end = g->resumed_end = 0;
    }
    return false;
}

static void on_walked(struct remote_walk *w, int status)
{
    struct remote_check *c = w->data;
    if (status == 0 && w->is_done) {
        remote_walk_close(w);
        if (!walk_next_part(c))
            c->options.done(c->options.data, NULL);
    } else if (!is_new(progress(c), &w->part) &&
               (status == 0 || progress(c)->damaged_end >= w->part.end_offset)) {
        remote_walk_next(w, on_walked);
    } else if (status == 0) {
        c->next_archive = 0;
        c->is_second_read = false;
        read_object(c);
    } else if (c->reported_sequence == w->part.object.sequence && fetch_status_is_damage(status)) {
        remote_walk_next(w, on_walked);
    } else {
        end_object(c, false, &w->error);
    }
}

void remote_check_skip(struct remote_check *c, const struct catalog *catalog, uint64_t raft_group_id,
                       int64_t offset)
{
    for (c->position = catalog->groups.next; c->position != &catalog->groups;
         c->position = c->position->next) {
        bool is_last = current(c)->id == raft_group_id;
        if (current(c)->remote.sequence != 0)
            progress(c)->resumed_end = is_last ? offset : INT64_MAX;
        if (is_last)
            return;
    }
}

bool remote_check_restore_point(struct remote_check *c, const struct catalog *catalog)
{
    for (struct checked_group *g = c->groups; g != NULL; g = g->next) {
        g->damaged_end = max_i64(g->damaged_end, g->suspect_end);
        g->suspect_end = 0;
    }
    c->catalog = catalog;
    c->position = catalog->groups.next;
    c->next_part = 0;
    return walk_next_part(c);
}

bool remote_check_is_intact(const struct remote_check *c, const struct catalog *catalog)
{
    LIST_FOR_EACH (node, &catalog->groups) {
        const struct catalog_group *group = LIST_ITEM(node, struct catalog_group, node);
        const struct checked_group *g = id_map_find(&c->groups_by_id, group->id);
        if (g != NULL && !remote_log_is_empty(&group->remote) &&
            group->remote.first_offset < max_i64(g->damaged_end, g->suspect_end))
            return false;
    }
    return true;
}

void remote_check_withdraw(struct remote_check *c)
{
    for (struct checked_group *g = c->groups; g != NULL; g = g->next) {
        g->withdrawn_end = max_i64(g->withdrawn_end, g->suspect_end);
        g->suspect_end = 0;
    }
}

/* ---- life cycle ---- */

struct remote_check *remote_check_create(const struct remote_check_options *options)
{
    struct remote_check *c = memory_zalloc(sizeof *c);
    c->options = *options;
    c->request.data = c->history.data = c->load.data = c;
    c->archives = (struct remote_buckets){{options->bucket}, 1};
    catalog_init(&c->newest);
    return c;
}

void remote_check_destroy(struct remote_check *c)
{
    if (c == NULL)
        return;
    remote_walk_close(&c->walk);
    env_timer_stop(c->options.env, &c->pause);
    bucket_req_stop(&c->request);
    archived_metadata_stop(&c->load);
    history_close(&c->history);
    catalog_clear(&c->newest);
    inheritance_close(&c->archives);
    if (c->parsing != NULL)
        c->parsing->check = NULL;
    while (c->groups != NULL) {
        struct checked_group *g = c->groups;
        c->groups = g->next;
        free(g);
    }
    id_map_close(&c->groups_by_id);
    free(c);
}
