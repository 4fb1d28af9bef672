/* One job changes files at a time, and one search runs beside it, so that a publish waits for no sync. Runs
 * are immutable, and none is removed during a search. A chunk is searched in memory while its run is written.
 */
#include "node/queue/dedup/id_index.h"

#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/dedup/id_run.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    IDS_PER_BUCKET = 32,
    AWAITED_CHUNKS_MAX = 8, /* A search fails instead of waiting for the runs of more chunks. */
    TICK_MS = 1000,         /* The interval of retries, and of the leader's checks for chunks to carry. */
    SMALL_TICK_MS = 100,
    MERGE_RETRY_S = 30,
};

/* The fields that a worker may use, besides the directory and the merge. */
struct job {
    struct env_work work;
    int (*run)(struct id_index *x);
    void (*done)(struct id_index *x, int status);
    int status;
    struct id_run unreadable; /* Its count is 0 unless a read has failed. */
    struct id_chunk chunk;    /* The one that is indexed or carried. */
    struct id_run chunk_run;  /* The run of only that chunk. */
    struct bytes runs, ids, entry;
};

struct search_job {
    struct env_work work;
    int status;
    struct id_run unreadable;
    struct bytes runs, ids;
};

struct id_index {
    struct queue_log *log;
    const struct recent_ids *ids;
    struct logger *logger;
    struct id_directory directory;
    struct bytes runs;      /* In the order of their chunks, and disjoint. */
    struct bytes obsolete;  /* The runs whose files are to be removed. */
    struct id_writer merge; /* The count of its run is 0 unless a merge is in progress. */
    uint64_t merge_after_ns;
    uint64_t build_from; /* The chunks below this number have failed, and wait for the next tick. */
    struct list waiting, searching;
    struct env_task task;
    struct env_timer tick;
    struct job job;
    struct id_ring building; /* The ids of the job's chunk while its run is written. It is read-only then. */
    struct search_job search;
    bool is_busy, is_searching, is_listed, has_listing_failed, leads, may_carry, is_rebuilding;
    uint64_t carried_index; /* The entry whose copy was last proposed in this term. */
    uint64_t carry_from;    /* The chunks whose entries are below this index are missing in this term. */
    bool has_build_failed;  /* A chunk could not be indexed, and the index is still incomplete. */
    bool has_logged_lack;   /* In this term. */
};

static void on_step(struct env_task *task);

static void step_soon(struct id_index *x)
{
    env_defer(x->log->env, &x->task, on_step);
}

static void on_tick(struct env_timer *timer)
{
    struct id_index *x = container_of(timer, struct id_index, tick);
    if (x->leads && x->has_build_failed)
        x->log->ops->yield_leadership(x->log);
    id_index_update(x, x->leads);
}

static void tick_later(struct id_index *x)
{
    uint64_t ms = env_threshold(x->log->env, THRESHOLD_ID_CHUNK, TICK_MS, SMALL_TICK_MS);
    if (!env_timer_running(&x->tick))
        env_timer_start(x->log->env, &x->tick, ms * NS_PER_MS, on_tick);
}

/* ---- the list of runs ---- */

static size_t run_count(const struct bytes *runs)
{
    return runs->size / sizeof(struct id_run);
}

static struct id_run *run_at(const struct bytes *runs, size_t i)
{
    return (struct id_run *)runs->data + i;
}

/* A merged run precedes its inputs. */
static int compare_runs(const void *left, const void *right)
{
    const struct id_run *a = left, *b = right;
    return a->first != b->first ? (a->first > b->first) - (a->first < b->first)
                                : (a->count < b->count) - (a->count > b->count);
}

static void add_runs(struct id_index *x, const void *runs, size_t size)
{
    if (size == 0)
        return;
    bytes_append(&x->runs, runs, size);
    qsort(x->runs.data, run_count(&x->runs), sizeof(struct id_run), compare_runs);
}

/* After a start, a run can end with chunks that the replica has not applied again yet. */
static bool is_current(const struct id_index *x, const struct id_run *run)
{
    uint64_t last = run->first + run->count - 1;
    const struct id_chunk *chunk = recent_ids_chunk(x->ids, last);
    if (x->ids->chunks.size == 0 || run->secret != x->ids->secret || last < x->ids->first_chunk)
        return false;
    return chunk != NULL ? chunk->tag == run->tag : !x->leads;
}

/* Drops the runs that have expired, were merged, or stem from another history, and `unwanted` unless that is
 * NULL. */
static void prune(struct id_index *x, const struct id_run *unwanted)
{
    size_t kept = 0;
    uint64_t end = 0;
    for (size_t i = 0; i < run_count(&x->runs); i++) {
        const struct id_run run = *run_at(&x->runs, i);
        if (run.first < end || !is_current(x, &run) ||
            (unwanted != NULL && memcmp(unwanted, &run, sizeof run) == 0)) {
            bytes_append(&x->obsolete, &run, sizeof run);
        } else {
            *run_at(&x->runs, kept++) = run;
            end = run.first + run.count;
        }
    }
    x->runs.size = kept * sizeof(struct id_run);
}

static const struct id_run *run_of(const struct id_index *x, uint64_t number)
{
    for (size_t i = 0; i < run_count(&x->runs); i++)
        if (number - run_at(&x->runs, i)->first < run_at(&x->runs, i)->count)
            return run_at(&x->runs, i);
    return NULL;
}

/* Returns the first number from `number` on that has no run and has not expired. */
static uint64_t next_unindexed(const struct id_index *x, uint64_t number)
{
    number = max_u64(number, x->ids->first_chunk);
    for (size_t i = 0; i < run_count(&x->runs) && run_at(&x->runs, i)->first <= number; i++)
        number = max_u64(number, run_at(&x->runs, i)->first + run_at(&x->runs, i)->count);
    return number;
}

/* ---- jobs ---- */

/* May destroy the index. */
static void end_job(struct id_index *x)
{
    bytes_close(&x->job.runs);
    bytes_close(&x->job.ids);
    bytes_close(&x->job.entry);
    id_ring_clear(&x->building);
    x->job = (struct job){0};
    x->is_busy = false;
    prune(x, NULL);
    step_soon(x);
    x->log->ops->unref(x->log);
}

static void on_work(struct env_work *work)
{
    struct id_index *x = container_of(work, struct id_index, job.work);
    x->job.status = x->job.run(x);
}

static void note_file_error(struct id_index *x, int status, const struct id_run *unreadable)
{
    LOG(x->logger, status == ERR_NO_SPACE || status == ERR_TOO_MANY_FILES ? LOG_DEBUG : LOG_WARN,
        "cannot use a file of the index of recent ids; building it again", "group=%s error=%s", x->log->name,
        error_name(status));
    if (unreadable->count > 0 && status != ERR_TOO_MANY_FILES)
        prune(x, unreadable);
    tick_later(x);
}

static void on_work_done(struct env_work *work)
{
    struct id_index *x = container_of(work, struct id_index, job.work);
    int status = x->job.status;
    if (status != 0)
        note_file_error(x, status, &x->job.unreadable);
    if (x->job.done != NULL)
        x->job.done(x, status);
    end_job(x);
}

static void start_job(struct id_index *x, int (*run)(struct id_index *x),
                      void (*done)(struct id_index *x, int status))
{
    x->is_busy = true;
    x->job.run = run;
    x->job.done = done;
    env_work(x->log->env, &x->job.work, on_work, on_work_done);
}

/* Adds a part of a run to the job's ids. [worker] */
static int read_part(struct id_index *x, const struct id_run *run, uint64_t part, uint64_t parts)
{
    int status = id_run_read(&x->directory, run, part, parts, &x->job.ids);
    if (status != 0)
        x->job.unreadable = *run;
    return status;
}

static void read_chunk(struct id_index *x, uint64_t number, queue_entry_cb *cb)
{
    x->is_busy = true;
    x->job.chunk = *recent_ids_chunk(x->ids, number);
    x->job.chunk_run = (struct id_run){number, 1, x->ids->secret, x->job.chunk.tag};
    x->log->ops->read_entry(x->log, x->job.chunk.index, cb, x);
}

/* Stores the result of read_chunk in the job. Returns ERR_NOT_FOUND if the log does not have the chunk. */
static int take_chunk(struct id_index *x, int status, const void *entry, size_t size)
{
    struct chunk_entry head;
    if (status != 0)
        return status;
    if (chunk_entry_decode(entry, size, &head, NULL) != 0 || head.tag != x->job.chunk.tag)
        return ERR_NOT_FOUND;
    bytes_append(&x->job.entry, entry, size);
    return 0;
}

/* ---- listing and removing files ---- */

static int list_runs(struct id_index *x)
{
    return id_run_list(&x->directory, &x->job.runs);
}

static void on_listed(struct id_index *x, int status)
{
    x->is_listed = status == 0;
    x->has_listing_failed = status != 0;
    if (status == 0)
        add_runs(x, x->job.runs.data, x->job.runs.size);
}

static int remove_runs(struct id_index *x)
{
    for (size_t i = 0; i < run_count(&x->job.runs); i++)
        id_run_remove(&x->directory, run_at(&x->job.runs, i));
    return 0;
}

static bool start_removal(struct id_index *x)
{
    if (x->obsolete.size == 0 || x->is_searching)
        return false;
    bytes_append(&x->job.runs, x->obsolete.data, x->obsolete.size);
    bytes_clear(&x->obsolete);
    start_job(x, remove_runs, NULL);
    return true;
}

/* ---- indexing a chunk ---- */

static int build_run(struct id_index *x)
{
    struct job *j = &x->job;
    for (uint32_t i = 0; i < id_ring_count(&x->building); i++)
        bytes_append(&j->ids, id_ring_at(&x->building, i), sizeof(struct recent_id));
    int status = id_run_write(&x->directory, &(struct id_writer){.run = j->chunk_run}, &j->ids);
    if (status != 0)
        id_run_remove(&x->directory, &j->chunk_run);
    return status;
}

static void on_built(struct id_index *x, int status)
{
    if (status == 0) {
        add_runs(x, &x->job.chunk_run, sizeof(struct id_run));
    } else {
        x->has_build_failed = true;
        x->build_from = status == ERR_NOT_FOUND ? x->job.chunk_run.first + 1 : UINT64_MAX;
        tick_later(x);
    }
}

/* The chunk has no run, so all searches fail until a copy arrives or the chunk expires. */
static void note_missing_entry(struct id_index *x, const struct id_chunk *c)
{
    if (x->leads && !x->has_logged_lack)
        LOG(x->logger, LOG_ERROR, "recent ids are missing; messages with ids are rejected",
            "group=%s from=%" PRId64 " to=%" PRId64, x->log->name, c->first_offset, c->end_offset);
    x->has_logged_lack = x->leads;
}

static void on_read_for_run(void *data, int status, const void *entry, size_t size)
{
    struct id_index *x = data;
    struct chunk_entry head;
    status = take_chunk(x, status, entry, size);
    if (status == 0)
        status = chunk_entry_decode(entry, size, &head, &x->building);
    if (status == 0) {
        start_job(x, build_run, on_built);
        step_soon(x);
        return;
    }
    const struct id_chunk *c = recent_ids_chunk(x->ids, x->job.chunk_run.first);
    if (c != NULL && c->index == x->job.chunk.index) { /* It has neither expired nor moved meanwhile. */
        if (status == ERR_NOT_FOUND)
            note_missing_entry(x, c);
        on_built(x, status);
    }
    end_job(x);
}

static bool start_build(struct id_index *x)
{
    uint64_t number = next_unindexed(x, x->build_from);
    if (recent_ids_chunk(x->ids, number) == NULL)
        return false;
    read_chunk(x, number, on_read_for_run);
    return true;
}

/* ---- merging ---- */

static int merge_part(struct id_index *x)
{
    int status = 0;
    bool skips_run = env_sabotaged(x->directory.env, SABOTAGE_ID_RUN_NOT_MERGED);
    for (size_t i = skips_run; i < ID_RUN_FAN_IN && status == 0; i++)
        status = read_part(x, run_at(&x->job.runs, i), x->merge.parts, x->merge.run.count);
    return status != 0 ? status : id_run_write(&x->directory, &x->merge, &x->job.ids);
}

static void abandon_merge(struct id_index *x)
{
    bytes_append(&x->obsolete, &x->merge.run, sizeof x->merge.run);
    x->merge = (struct id_writer){0};
}

static void on_merged(struct id_index *x, int status)
{
    if (status != 0) {
        abandon_merge(x);
        x->merge_after_ns = env_now_ns(x->log->env) + MERGE_RETRY_S * NS_PER_S;
    } else if (x->merge.parts == x->merge.run.count) {
        add_runs(x, &x->merge.run, sizeof x->merge.run);
        x->merge = (struct id_writer){0};
    }
}

/* Returns the run that results from ID_RUN_FAN_IN `inputs`. Its count is 0 if they do not form one. */
static struct id_run merged_run(const struct id_run *inputs)
{
    struct id_run run = inputs[ID_RUN_FAN_IN - 1];
    run.first = inputs->first;
    run.count *= ID_RUN_FAN_IN;
    bool fits = run.count <= ID_RUN_CHUNKS_MAX && run.first % run.count == 0;
    for (size_t i = 0; i < ID_RUN_FAN_IN; i++)
        fits &= inputs[i].count == inputs->count && inputs[i].first == run.first + i * inputs->count;
    return fits ? run : (struct id_run){0};
}

/* Continues the merge, or else begins the smallest one, which saves the searches most for its cost. */
static bool start_merge(struct id_index *x)
{
    const struct id_run *inputs = NULL;
    bool continues = x->merge.run.count > 0;
    for (size_t i = 0; i + ID_RUN_FAN_IN <= run_count(&x->runs); i++) {
        const struct id_run *first = run_at(&x->runs, i), run = merged_run(first);
        if (continues ? memcmp(&run, &x->merge.run, sizeof run) == 0
                      : run.count > 0 && recent_ids_chunk(x->ids, run.first + run.count - 1) != NULL &&
                            (inputs == NULL || first->count < inputs->count))
            inputs = first;
    }
    if (inputs == NULL && continues) {
        abandon_merge(x);
        return start_removal(x);
    }
    if (inputs == NULL || env_now_ns(x->log->env) < x->merge_after_ns)
        return false;
    x->merge.run = merged_run(inputs);
    bytes_append(&x->job.runs, inputs, ID_RUN_FAN_IN * sizeof *inputs);
    start_job(x, merge_part, on_merged);
    return true;
}

/* ---- carrying ---- */

static int compare_offsets(const void *a, const void *b)
{
    int64_t x = ((const struct recent_id *)a)->offset, y = ((const struct recent_id *)b)->offset;
    return (x > y) - (x < y);
}

/* Encodes the chunk's entry again, which takes a pass over its run. */
static int extract_chunk(struct id_index *x)
{
    struct job *j = &x->job;
    const struct id_run *run = run_at(&j->runs, 0);
    struct recent_id *ids = NULL;
    size_t count = 0;
    for (uint64_t part = 0; part < run->count; part++) {
        int status = read_part(x, run, part, run->count);
        if (status != 0)
            return status;
        ids = (struct recent_id *)j->ids.data;
        for (size_t i = count; i < j->ids.size / sizeof *ids; i++)
            if (ids[i].offset >= j->chunk.first_offset && ids[i].offset < j->chunk.end_offset)
                ids[count++] = ids[i];
        j->ids.size = count * sizeof *ids;
    }
    if (count > 0)
        qsort(ids, count, sizeof *ids, compare_offsets);
    struct id_ring ring = {0};
    for (size_t i = 0; i < count; i++)
        if (i == 0 || ids[i].offset > ids[i - 1].offset)
            id_ring_push(&ring, ids[i]);
    id_ring_encode(&ring, id_ring_count(&ring), &j->entry);
    id_ring_clear(&ring);
    return 0;
}

static void propose_copy(struct id_index *x, int status)
{
    struct job *j = &x->job;
    if (status != 0 || !x->leads)
        return;
    j->entry.data[CHUNK_ENTRY_IS_COPY_AT] = true;
    if (x->log->ops->propose(x->log, j->entry.data, j->entry.size) == 0)
        x->carried_index = j->chunk.index;
}

/* A replica whose disk was full may have deleted the entry (struct kept_entries). */
static void on_read_for_copy(void *data, int status, const void *entry, size_t size)
{
    struct id_index *x = data;
    struct job *j = &x->job;
    status = take_chunk(x, status, entry, size);
    const struct id_run *run = status == ERR_NOT_FOUND ? run_of(x, j->chunk_run.first) : NULL;
    if (run != NULL) {
        chunk_entry_begin(
            &(struct chunk_entry){x->ids->kind, true, j->chunk_run.first, run->secret, j->chunk.tag},
            &j->entry);
        bytes_append(&j->runs, run, sizeof *run);
        start_job(x, extract_chunk, propose_copy);
    } else {
        if (status == ERR_NOT_FOUND && x->leads)
            x->carry_from = j->chunk.index + 1;
        propose_copy(x, status);
        end_job(x);
    }
}

/* Carries the oldest entry. Applying the copy permits the next one. */
static bool start_carry(struct id_index *x)
{
    if (!x->leads || !x->may_carry || x->ids->chunks.size == 0)
        return false;
    x->may_carry = false;
    tick_later(x);
    uint64_t oldest = 0, index = UINT64_MAX;
    const struct id_chunk *c;
    for (uint64_t number = x->ids->first_chunk; (c = recent_ids_chunk(x->ids, number)) != NULL; number++) {
        if (c->index >= x->carry_from && c->index < index) {
            oldest = number;
            index = c->index;
        }
    }
    if (index == x->carried_index || index >= x->log->ops->carry_below(x->log))
        return false;
    read_chunk(x, oldest, on_read_for_copy);
    return true;
}

void id_index_add_kept(const struct id_index *x, struct kept_entries *kept)
{
    uint64_t unindexed = next_unindexed(x, 0);
    const struct id_chunk *c;
    for (uint64_t n = x->ids->first_chunk; (c = recent_ids_chunk(x->ids, n)) != NULL; n++) {
        if (n > unindexed)
            unindexed = next_unindexed(x, n);
        if (c->index < kept->from_index)
            continue;
        if (n == unindexed && c->index < kept->log_first_index)
            continue; /* This replica has nothing to keep or to restore. */
        kept->bytes += c->size;
        kept->first_index = min_u64(kept->first_index, c->index);
        if (n == unindexed)
            kept->first_uncopied_index = min_u64(kept->first_uncopied_index, c->index);
    }
}

/* ---- searching ---- */

static void search_runs(struct env_work *work)
{
    struct id_index *x = container_of(work, struct id_index, search.work);
    struct search_job *j = &x->search;
    if (j->runs.size > 0)
        j->status =
            id_runs_search(&x->directory, run_at(&j->runs, 0), run_count(&j->runs), &j->ids, &j->unreadable);
}

/* May destroy the index. */
static void end_search(struct id_index *x, bool has_failed)
{
    while (!list_empty(&x->searching)) {
        struct id_search *s = LIST_ITEM(list_first(&x->searching), struct id_search, node);
        list_remove(&s->node);
        memcpy(s->ids.data, x->search.ids.data + s->position, s->ids.size);
        s->has_failed = has_failed;
        s->cb(s);
    }
    bytes_close(&x->search.runs);
    bytes_close(&x->search.ids);
    x->search = (struct search_job){0};
    x->is_searching = false;
    step_soon(x);
    x->log->ops->unref(x->log);
}

static void on_searched(struct env_work *work)
{
    struct id_index *x = container_of(work, struct id_index, search.work);
    if (x->search.status != 0)
        note_file_error(x, x->search.status, &x->search.unreadable);
    end_search(x, x->search.status != 0);
}

static void search_building(struct id_index *x)
{
    struct recent_id *ids = (struct recent_id *)x->search.ids.data;
    for (size_t i = 0; i < x->search.ids.size / sizeof *ids; i++) {
        const struct recent_id *found = id_ring_find(&x->building, ids[i].digest);
        if (found != NULL && found->offset > ids[i].offset)
            ids[i] = *found;
    }
}

static bool builds_first_missing(const struct id_index *x)
{
    const struct id_run *run = &x->job.chunk_run;
    return id_ring_count(&x->building) > 0 && run->first == next_unindexed(x, 0) &&
           recent_ids_chunk(x->ids, run->first) != NULL && is_current(x, run);
}

/* Counts the chunks without a run, but stops above AWAITED_CHUNKS_MAX. */
static unsigned count_missing(const struct id_index *x)
{
    unsigned missing = 0;
    for (uint64_t n = next_unindexed(x, 0);
         missing <= AWAITED_CHUNKS_MAX && recent_ids_chunk(x->ids, n) != NULL; n = next_unindexed(x, n + 1))
        missing++;
    return missing;
}

/* Executes or fails all waiting searches, unless a few more jobs will complete the index. */
static bool start_search(struct id_index *x)
{
    bool is_building = builds_first_missing(x);
    unsigned missing = count_missing(x);
    bool is_complete = missing == (is_building ? 1 : 0);
    bool waits = x->is_listed ? missing <= AWAITED_CHUNKS_MAX && x->build_from == 0 : !x->has_listing_failed;
    if ((waits && !is_complete) || x->is_searching || list_empty(&x->waiting))
        return false;
    while (!list_empty(&x->waiting)) {
        struct id_search *s = LIST_ITEM(list_first(&x->waiting), struct id_search, node);
        list_remove(&s->node);
        list_push(&x->searching, &s->node);
        s->position = x->search.ids.size;
        bytes_append(&x->search.ids, s->ids.data, s->ids.size);
    }
    x->is_searching = true;
    if (!is_complete) {
        end_search(x, true);
        return true;
    }
    if (is_building)
        search_building(x);
    bytes_append(&x->search.runs, x->runs.data, x->runs.size);
    env_work(x->log->env, &x->search.work, search_runs, on_searched);
    return true;
}

void id_index_search(struct id_index *x, struct id_search *search, void (*cb)(struct id_search *search))
{
    search->cb = cb;
    list_push(&x->waiting, &search->node);
    step_soon(x);
}

/* ---- life cycle ---- */

/* Leadership does not return to a replica whose searches would fail. */
static void report_rebuilding(struct id_index *x, bool is_rebuilding)
{
    if (is_rebuilding != x->is_rebuilding)
        x->log->ops->count_loading(x->log, is_rebuilding ? 1 : -1);
    x->is_rebuilding = is_rebuilding;
}

static bool start_maintenance(struct id_index *x)
{
    if (x->is_busy || x->has_listing_failed)
        return false;
    if (!x->is_listed) {
        start_job(x, list_runs, on_listed);
        return true;
    }
    /* A new run can have the name of an obsolete one. */
    return x->obsolete.size > 0 ? start_removal(x) : start_build(x) || start_carry(x) || start_merge(x);
}

/* Gives a reference to the log to the job that `start` may begin. */
static void try_start(struct id_index *x, bool (*start)(struct id_index *x))
{
    if (x->log->ops->ref(x->log) && !start(x))
        x->log->ops->unref(x->log);
}

static void on_step(struct env_task *task)
{
    struct id_index *x = container_of(task, struct id_index, task);
    unsigned missing = count_missing(x);
    x->has_build_failed &= missing > 0;
    x->has_logged_lack &= x->has_build_failed && x->leads;
    report_rebuilding(x, missing > AWAITED_CHUNKS_MAX || x->has_build_failed);
    if (!x->log->ops->ref(x->log)) {
        tick_later(x);
        return;
    }
    try_start(x, start_maintenance);
    try_start(x, start_search);
    x->log->ops->unref(x->log);
}

void id_index_update(struct id_index *x, bool leads)
{
    x->leads = x->may_carry = leads;
    if (!leads)
        x->carried_index = x->carry_from = 0;
    x->build_from = 0;
    x->has_listing_failed = false;
    prune(x, NULL);
    step_soon(x);
}

struct id_index *id_index_create(struct queue_log *log, const struct recent_ids *ids, struct logger *logger)
{
    static const char *const suffixes[ID_KINDS] = {".ids", ".keys", ".jobs", ".keys-at", ".jobs-at"};
    struct id_index *x = memory_alloc(sizeof *x);
    *x = (struct id_index){.log = log, .ids = ids, .logger = logger, .building.env = log->env};
    x->directory = (struct id_directory){
        log->env, memory_dup(log->directory, strlen(log->directory) + 1), suffixes[ids->kind],
        (uint32_t)env_threshold(log->env, THRESHOLD_ID_CHUNK, ID_CHUNK_IDS / IDS_PER_BUCKET, ID_RUN_FAN_IN)};
    list_init(&x->waiting);
    list_init(&x->searching);
    return x;
}

void id_index_destroy(struct id_index *x)
{
    env_task_stop(x->log->env, &x->task);
    env_timer_stop(x->log->env, &x->tick);
    ASSERT(!x->is_busy && !x->is_searching);
    report_rebuilding(x, false);
    bytes_close(&x->runs);
    bytes_close(&x->obsolete);
    free(x->directory.path);
    free(x);
}
