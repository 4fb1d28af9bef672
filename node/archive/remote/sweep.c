/* An object is deleted only if two restore points prove that it is garbage: the boundary, for the window, and
 * the newest one, because the loss of a majority can have taken a partition back since.
 *
 * A restore point proves that for an object which its remote log does not reach and which no later entry can
 * add: a ready leader has applied the entries of all earlier terms, and a change applies only with its own
 * sequence number. Garbage thus stays garbage, so the sweep keeps no state, and is safe on a deposed
 * controller.
 *
 * The names of one Raft group are adjacent. Those that could be garbage are collected as candidates, both
 * remote logs are walked to exclude the objects in use, and the rest is deleted. */
#include "node/archive/remote/sweep.h"
#include "node/archive/catalog/history.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/remote/walk.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* 8 MiB of candidates, for up to 4 TiB of chunks. A larger remote log is walked several times. */
    CANDIDATES_MAX = 1 << 18,
    SMALL_CANDIDATES_MAX = 50,
};

struct witnessed_group {
    uint64_t leader_term;
    struct remote_log log;
};

/* The part of a catalog that the sweep needs. */
struct witness {
    bool is_restore_point; /* A stale cut counts as one for its other groups. */
    Flotilla__Archive__Header *header;
    int64_t restarted_ms;
    uint64_t settled_group_id;
    struct witnessed_group *groups;
    size_t count;
    struct id_map groups_by_id;
};
enum { BOUNDARY, NEWEST, WITNESSES };

struct candidate {
    struct remote_object object;
    bool is_reached;
};

struct remote_sweep {
    struct remote_sweep_options options;
    struct witness witnesses[WITNESSES];
    bool has_boundary;
    struct history_req history;
    struct catalog catalog;
    struct bucket_req request;

    char (*names)[BUCKET_NAME_SIZE]; /* One page of the listing. */
    size_t name_count, next_name;
    bool has_more;

    uint64_t group_id; /* That of the candidates, which are in the order of their names. */
    struct candidate *candidates;
    size_t count, reached_count, next_candidate;
    unsigned walked; /* The number of witnesses whose walks have begun. */
    struct remote_walk walk;
    uint64_t deleted_count;
};

static void witness_init(struct witness *w, const struct catalog *c)
{
    w->is_restore_point = c->header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
    w->header = archive_header_copy(c->header);
    w->restarted_ms = c->header->restarted_ms;
    w->settled_group_id = c->header->settled_group_id;
    w->groups = memory_zalloc((c->groups_by_id.count + 1) * sizeof *w->groups);
    LIST_FOR_EACH (node, &c->groups) {
        const struct catalog_group *from = LIST_ITEM(node, struct catalog_group, node);
        struct witnessed_group *g = &w->groups[w->count++];
        g->leader_term = from->leader_term;
        remote_log_copy(&g->log, &from->remote);
        id_map_add(&w->groups_by_id, from->id, g);
    }
}

static void witness_close(struct witness *w)
{
    for (size_t i = 0; i < w->count; i++)
        remote_log_close(&w->groups[i].log);
    free(w->groups);
    archive_header_free(w->header);
    id_map_close(&w->groups_by_id);
}

/* Returns true if no entry that the witness has not applied can add the object. */
static bool is_settled(const struct witness *w, uint64_t group_id, struct remote_object object)
{
    const struct witnessed_group *g = id_map_find(&w->groups_by_id, group_id);
    if (archive_group_is_stale(w->header, group_id))
        return false;
    if (g == NULL)
        return group_id < w->settled_group_id;
    return object.term < g->leader_term ||
           (object.term == g->leader_term && object.sequence <= g->log.sequence);
}

static void finish(struct remote_sweep *s)
{
    if (s->deleted_count > 0)
        LOG(s->options.logger, LOG_DEBUG, "deleted expired remote objects", "objects=%" PRIu64,
            s->deleted_count);
    s->options.done(s->options.data);
}

static void warn(struct remote_sweep *s, const struct error *error)
{
    char quoted[ERROR_MESSAGE_SIZE];
    LOG(s->options.logger, LOG_WARN, "cannot delete expired remote objects", "reason=%s",
        logger_quote(quoted, sizeof quoted, error->message));
}

static void give_up(struct remote_sweep *s, const struct error *error)
{
    warn(s, error);
    finish(s);
}

/* ---- deleting ---- */

static void collect(struct remote_sweep *s);
static void on_deleted(struct bucket_req *req, int status);

static void drop_candidates(struct remote_sweep *s)
{
    s->count = s->reached_count = s->next_candidate = s->walked = 0;
    collect(s);
}

static void delete_next(struct remote_sweep *s)
{
    char name[BUCKET_NAME_SIZE];
    while (s->next_candidate < s->count) {
        const struct candidate *c = &s->candidates[s->next_candidate++];
        if (!c->is_reached) {
            bucket_delete(s->options.bucket, &s->request, remote_object_name(s->group_id, c->object, name),
                          on_deleted);
            return;
        }
    }
    drop_candidates(s);
}

static void on_deleted(struct bucket_req *req, int status)
{
    struct remote_sweep *s = req->data;
    s->deleted_count += status == 0;
    if (status != 0)
        give_up(s, &req->error);
    else
        delete_next(s);
}

/* ---- marking ---- */

static int compare_candidates(const void *left, const void *right)
{
    const struct remote_object *a = &((const struct candidate *)left)->object;
    const struct remote_object *b = &((const struct candidate *)right)->object;
    if (a->sequence != b->sequence)
        return a->sequence < b->sequence ? -1 : 1;
    if (a->term != b->term)
        return a->term < b->term ? -1 : 1;
    return (a->nonce > b->nonce) - (a->nonce < b->nonce);
}

static void walk_next_witness(struct remote_sweep *s);

static void on_walked(struct remote_walk *w, int status)
{
    struct remote_sweep *s = w->data;
    if (status != 0) {
        warn(s, &w->error);
        remote_walk_close(w);
        drop_candidates(s); /* The page may list any of them. */
    } else if (w->is_done) {
        remote_walk_close(w);
        walk_next_witness(s);
    } else {
        struct candidate key = {.object = w->part.object};
        struct candidate *c = bsearch(&key, s->candidates, s->count, sizeof key, compare_candidates);
        if (c != NULL && !c->is_reached) {
            c->is_reached = true;
            s->reached_count++;
        }
        remote_walk_next(w, on_walked);
    }
}

static void walk_next_witness(struct remote_sweep *s)
{
    while (s->walked < WITNESSES && s->reached_count < s->count) {
        const struct witnessed_group *g = id_map_find(&s->witnesses[s->walked++].groups_by_id, s->group_id);
        if (g != NULL && !remote_log_is_empty(&g->log)) {
            s->walk.data = s;
            remote_walk_start(&s->walk, s->options.env, (struct remote_buckets){{s->options.bucket}, 1},
                              s->group_id, &g->log);
            remote_walk_next(&s->walk, on_walked);
            return;
        }
    }
    delete_next(s);
}

/* ---- listing ---- */

static bool is_candidate(const struct remote_sweep *s, uint64_t group_id, struct remote_object object)
{
    const struct witnessed_group *g = id_map_find(&s->witnesses[NEWEST].groups_by_id, group_id);
    const struct witnessed_group *earlier = id_map_find(&s->witnesses[BOUNDARY].groups_by_id, group_id);
    /* After the loss of all replicas, the boundary's term proves nothing about the new objects. */
    if (g != NULL && earlier != NULL && g->leader_term < earlier->leader_term)
        return false;
    if (g != NULL && env_sabotaged(s->options.env, SABOTAGE_REMOTE_ORPHANS_KEPT))
        return false;
    return is_settled(&s->witnesses[BOUNDARY], group_id, object) &&
           is_settled(&s->witnesses[NEWEST], group_id, object);
}

static void add_candidate(struct remote_sweep *s, uint64_t group_id, struct remote_object object)
{
    if ((s->count & (s->count + 1)) == 0)
        s->candidates = memory_realloc(s->candidates, (2 * s->count + 1) * sizeof *s->candidates);
    s->group_id = group_id;
    s->candidates[s->count++] = (struct candidate){.object = object};
}

static void on_listed(struct bucket_req *req, int status);

static void collect(struct remote_sweep *s)
{
    size_t limit = env_threshold(s->options.env, THRESHOLD_REMOTE, CANDIDATES_MAX, SMALL_CANDIDATES_MAX);
    for (; s->next_name < s->name_count; s->next_name++) {
        uint64_t group_id;
        struct remote_object object;
        if (!remote_parse_name(s->names[s->next_name], &group_id, &object) ||
            !is_candidate(s, group_id, object))
            continue;
        if (s->count > 0 && (group_id != s->group_id || s->count == limit))
            break;
        add_candidate(s, group_id, object);
    }
    if (s->next_name == s->name_count && s->has_more) {
        bucket_list(s->options.bucket, &s->request, REMOTE_FOLDER, s->names[s->name_count - 1], on_listed);
    } else if (s->count > 0) {
        /* A store that lists in the wrong order must not make a search miss. */
        qsort(s->candidates, s->count, sizeof *s->candidates, compare_candidates);
        walk_next_witness(s);
    } else {
        finish(s);
    }
}

static void on_boundary(struct history_req *req, int status)
{
    struct remote_sweep *s = req->data;
    struct witness *boundary = &s->witnesses[BOUNDARY], *newest = &s->witnesses[NEWEST];
    if (status != 0) {
        give_up(s, &req->error);
        return;
    }
    witness_init(boundary, &s->catalog);
    catalog_clear(&s->catalog);
    s->has_boundary = true;
    if (boundary->is_restore_point && newest->is_restore_point &&
        boundary->restarted_ms == newest->restarted_ms)
        collect(s);
    else
        finish(s);
}

/* The boundary is loaded only now, because most clusters have no remote object. */
static void on_listed(struct bucket_req *req, int status)
{
    struct remote_sweep *s = req->data;
    if (status != 0) {
        give_up(s, &req->error);
        return;
    }
    s->names = memory_realloc(s->names, (req->name_count + 1) * sizeof *s->names);
    for (s->name_count = 0; s->name_count < req->name_count; s->name_count++)
        memcpy(s->names[s->name_count], req->names[s->name_count], sizeof *s->names);
    s->next_name = 0;
    s->has_more = req->has_more;
    if (s->has_boundary || s->name_count == 0)
        collect(s);
    else
        history_load(&s->history, s->options.bucket,
                     (struct history_query){.target = HISTORY_CUT, .number = s->options.boundary},
                     &s->catalog, on_boundary);
}

/* ---- life cycle ---- */

struct remote_sweep *remote_sweep_start(const struct remote_sweep_options *options)
{
    struct remote_sweep *s = memory_zalloc(sizeof *s);
    s->options = *options;
    s->options.newest = NULL;
    if (env_sabotaged(options->env, SABOTAGE_REMOTE_SWEPT_EARLY))
        s->options.boundary = catalog_number(options->newest);
    s->history.data = s->request.data = s;
    catalog_init(&s->catalog);
    witness_init(&s->witnesses[NEWEST], options->newest);
    bucket_list(options->bucket, &s->request, REMOTE_FOLDER, "", on_listed);
    return s;
}

bool remote_sweep_spares(const struct remote_sweep *s, const Flotilla__Archive__Header *h)
{
    for (size_t i = 0; s != NULL && i < h->n_stale_group_ids; i++)
        if (!archive_group_is_stale(s->witnesses[NEWEST].header, h->stale_group_ids[i]))
            return false;
    return true;
}

void remote_sweep_destroy(struct remote_sweep *s)
{
    if (s == NULL)
        return;
    remote_walk_close(&s->walk);
    history_close(&s->history);
    bucket_req_stop(&s->request);
    catalog_clear(&s->catalog);
    for (unsigned i = 0; i < WITNESSES; i++)
        witness_close(&s->witnesses[i]);
    free(s->names);
    free(s->candidates);
    free(s);
}
