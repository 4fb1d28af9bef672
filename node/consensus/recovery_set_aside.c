/* Tracks the directories that have set-aside files (see recovery_set_aside.h). */
#include "node/consensus/recovery_set_aside.h"
#include "node/base/state_machine.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "node/storage/damaged_files.h"
#include "node/storage/wal/wal.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MIB = 1 << 20,
    VISITS_PER_JOB = 256,
    HELD_INTERVAL_MS = 1000,
    KEPT_INTERVAL_MS = 10000, /* Only the operator, or the removal of the replica, changes kept files. */
};

enum {
    ASIDE_HELD,      /* There may be files that wait for a verdict. */
    ASIDE_LAST_COPY, /* The files must be kept, and the disk does not record that yet. */
    ASIDE_KEPT,      /* All files are recorded as kept. */
    ASIDE_EMPTY,
};

static const struct sm_state states[] = {
    [ASIDE_HELD] = {"held",
                    SM_BIT(ASIDE_HELD) | SM_BIT(ASIDE_LAST_COPY) | SM_BIT(ASIDE_KEPT) | SM_BIT(ASIDE_EMPTY)},
    [ASIDE_LAST_COPY] = {"last copy", SM_BIT(ASIDE_LAST_COPY) | SM_BIT(ASIDE_KEPT) | SM_BIT(ASIDE_EMPTY)},
    [ASIDE_KEPT] = {"kept",
                    SM_BIT(ASIDE_HELD) | SM_BIT(ASIDE_LAST_COPY) | SM_BIT(ASIDE_KEPT) | SM_BIT(ASIDE_EMPTY)},
    [ASIDE_EMPTY] = {"empty", 0},
};
static const struct sm_type directory_type = SM_TYPE("set-aside files", states, NULL);

struct aside_directory {
    struct list node;
    struct state_machine machine;
    uint64_t raft_group_id; /* Unused for the WAL's directory. */
    char *path;
    uint64_t bytes;
    uint64_t due_ms; /* Of the next visit. An event sets it to 0, which also outdates a running visit. */

    /* The worker owns these while the directory is in `visits`. */
    enum damaged_action action;
    struct damaged_files found;
    int status;
};

struct set_aside {
    struct consensus *consensus;
    struct list directories;
    struct id_map by_group;
    struct aside_directory *wal; /* NULL if the WAL's directory has no files. */
    uint64_t bytes;
    struct metric gauge;

    struct aside_directory *visits[VISITS_PER_JOB];
    unsigned visit_count; /* Nonzero while `job` runs. */
    struct env_work job;
    void (*closed)(struct consensus *c);
};

static struct aside_directory *add_directory(struct set_aside *s, const char *path)
{
    struct aside_directory *d = memory_zalloc(sizeof *d);
    d->path = memory_strdup(path);
    sm_init(&d->machine, &directory_type);
    list_push(&s->directories, &d->node);
    return d;
}

static void remove_directory(struct set_aside *s, struct aside_directory *d)
{
    if (d == s->wal)
        s->wal = NULL;
    else
        id_map_remove(&s->by_group, d->raft_group_id);
    list_remove(&d->node);
    free(d->path);
    free(d);
}

/* ---- events ---- */

static void note(struct aside_directory *d, bool is_last_copy)
{
    if (!sm_is(&d->machine, ASIDE_LAST_COPY))
        sm_move(&d->machine, is_last_copy ? ASIDE_LAST_COPY : ASIDE_HELD);
    d->due_ms = 0;
}

static struct aside_directory *directory_of(struct raft_group *g)
{
    struct set_aside *s = g->consensus->set_aside;
    struct aside_directory *d = id_map_find(&s->by_group, g->id);
    if (d == NULL) {
        d = add_directory(s, g->life.directory);
        d->raft_group_id = g->id;
        id_map_add(&s->by_group, g->id, d);
    }
    return d;
}

void set_aside_keep(struct raft_group *g)
{
    note(directory_of(g), true);
    if (g->consensus->set_aside->wal != NULL)
        note(g->consensus->set_aside->wal, true);
}

void set_aside_watch(struct raft_group *g)
{
    if (env_sabotaged(raft_group_env(g), SABOTAGE_SET_ASIDE_FORGOTTEN))
        return;
    if (g->leader.must_skip || g->survey.mark == JOURNAL_MARK_RECOVER)
        set_aside_keep(g);
    else
        note(directory_of(g), false);
}

/* ---- verdicts ---- */

static bool is_whole(const struct raft_group *g)
{
    return g != NULL && !raft_group_is_opening(g) && !raft_group_is_closing(g) && raft_group_caught_up(g) &&
           !log_next_hole(g->log, 0, &(struct log_hole){0});
}

/* The repair copies about as much as was set aside, and should not fill the disk for the other replicas. */
static bool repair_lacks_space(const struct raft_group *g, uint64_t bytes)
{
    const struct consensus_options *o = &g->consensus->options;
    struct env_disk_usage disk = disk_reserve_usage(o->reserve);
    return raft_group_disk_is_full(g) ||
           (disk.size_bytes > 0 && disk.free_bytes < bytes + disk_reserve_bytes(o->reserve));
}

static enum damaged_action judge_replica(const struct set_aside *s, const struct aside_directory *d)
{
    const struct raft_group *g = consensus_group(s->consensus, d->raft_group_id);
    if (g == NULL || !raft_group_is_running(g) || raft_group_has_failed(g))
        return DAMAGED_COUNT;
    if (members_is_only_voter(g))
        return DAMAGED_KEEP;
    return is_whole(g) || (raft_group_leader(g) != 0 && repair_lacks_space(g, d->bytes)) ? DAMAGED_DELETE
                                                                                         : DAMAGED_COUNT;
}

struct wal_verdict {
    const struct consensus *consensus;
    bool must_wait, has_only_replica;
};

bool set_aside_is_erased(const struct consensus *c, uint64_t raft_group_id)
{
    struct journal_group state;
    journal_get(c->options.journal, raft_group_id, &state);
    return state.wiped && state.wal_incarnation == 0;
}

static void judge_wal_user(void *data, uint64_t raft_group_id)
{
    struct wal_verdict *v = data;
    const struct raft_group *g = consensus_group(v->consensus, raft_group_id);
    if (g == NULL && set_aside_is_erased(v->consensus, raft_group_id))
        return;

    if (!is_whole(g))
        v->must_wait = true;
    else if (!g->life.bypasses_wal && members_is_only_voter(g))
        v->has_only_replica = true;
}

/* Missing frames may concern any replica. Whether an only replica has accepted a loss is known only for the
 * files that this process has set aside. */
static enum damaged_action judge_wal(const struct set_aside *s)
{
    const struct consensus_options *o = &s->consensus->options;
    struct wal_verdict v = {.consensus = s->consensus};
    journal_each(o->journal, judge_wal_user, &v);
    if (v.must_wait)
        return DAMAGED_COUNT;
    return v.has_only_replica && !wal_was_damaged(o->wal) ? DAMAGED_KEEP : DAMAGED_DELETE;
}

/* ---- visits ---- */

static void visit(struct env_work *job)
{
    struct set_aside *s = container_of(job, struct set_aside, job);
    for (unsigned i = 0; i < s->visit_count; i++) {
        struct aside_directory *d = s->visits[i];
        d->status = damaged_files_visit(s->consensus->options.env, d->path, d->action, &d->found);
    }
}

static void conclude_visit(struct set_aside *s, struct aside_directory *d)
{
    const struct consensus_options *o = &s->consensus->options;
    char quoted[FORMAT_PATH_MAX + 64];
    s->bytes += d->found.bytes - d->bytes;
    d->bytes = d->found.bytes;
    if (d->found.deleted_bytes > 0)
        LOG(o->logger, LOG_INFO, "deleted the files that recovery had set aside",
            "directory=%s bytes=%" PRIu64, logger_quote(quoted, sizeof quoted, d->path),
            d->found.deleted_bytes);
    if (d->due_ms == 0)
        return;
    if (d->status == 0 && d->found.held == 0)
        sm_move(&d->machine, d->found.kept > 0 ? ASIDE_KEPT : ASIDE_EMPTY);
    d->due_ms = env_now_ms(o->env) + (sm_is(&d->machine, ASIDE_KEPT) ? KEPT_INTERVAL_MS : HELD_INTERVAL_MS);
    if (sm_is(&d->machine, ASIDE_EMPTY))
        remove_directory(s, d);
}

static void on_visited(struct env_work *job)
{
    struct set_aside *s = container_of(job, struct set_aside, job);
    for (unsigned i = 0; i < s->visit_count; i++)
        conclude_visit(s, s->visits[i]);
    s->visit_count = 0;
    if (s->closed != NULL)
        set_aside_close(s, s->closed);
}

static enum damaged_action next_action(const struct set_aside *s, const struct aside_directory *d)
{
    if (sm_is(&d->machine, ASIDE_HELD))
        return d == s->wal ? judge_wal(s) : judge_replica(s, d);
    return sm_is(&d->machine, ASIDE_LAST_COPY) ? DAMAGED_KEEP : DAMAGED_COUNT;
}

void set_aside_tick(struct set_aside *s)
{
    const struct consensus_options *o = &s->consensus->options;
    if (s->visit_count > 0)
        return;
    LIST_FOR_EACH (node, &s->directories) {
        struct aside_directory *d = LIST_ITEM(node, struct aside_directory, node);
        if (d->due_ms > env_now_ms(o->env) || (d == s->wal && wal_may_set_aside(o->wal)))
            continue;
        d->action = next_action(s, d);
        d->due_ms = UINT64_MAX;
        s->visits[s->visit_count++] = d;
        if (s->visit_count == VISITS_PER_JOB)
            break;
    }
    for (unsigned i = 0; i < s->visit_count; i++) { /* The others go first next time. */
        list_remove(&s->visits[i]->node);
        list_push(&s->directories, &s->visits[i]->node);
    }
    if (s->visit_count > 0)
        env_work(o->env, &s->job, visit, on_visited);
}

/* ---- life cycle and reports ---- */

static double read_bytes(void *data)
{
    return (double)((const struct set_aside *)data)->bytes;
}

struct set_aside *set_aside_create(struct consensus *c)
{
    struct set_aside *s = memory_zalloc(sizeof *s);
    s->consensus = c;
    list_init(&s->directories);
    if (c->options.wal != NULL)
        s->wal = add_directory(s, wal_directory(c->options.wal));
    if (c->options.metrics != NULL)
        metrics_add_gauge(c->options.metrics, &s->gauge, "flotilla_disk_set_aside_bytes",
                          "Size of the files that recovery has set aside.", "", read_bytes, s);
    return s;
}

void set_aside_close(struct set_aside *s, void (*closed)(struct consensus *c))
{
    struct consensus *c = s->consensus;
    s->closed = closed;
    if (s->visit_count > 0)
        return;
    if (c->options.metrics != NULL)
        metrics_remove(&s->gauge);
    while (!list_empty(&s->directories))
        remove_directory(s, LIST_ITEM(list_first(&s->directories), struct aside_directory, node));
    id_map_close(&s->by_group);
    free(s);
    c->set_aside = NULL;
    closed(c);
}

uint64_t set_aside_bytes(const struct consensus *c)
{
    return c->set_aside != NULL ? c->set_aside->bytes : 0;
}

void set_aside_describe(const struct consensus *c, char *text, size_t size)
{
    size_t used = strlen(text);
    if (set_aside_bytes(c) >= MIB)
        snprintf(text + used, size - used, "; *.damaged files take %" PRIu64 " MiB",
                 set_aside_bytes(c) / MIB);
}
