/* Events only record what has happened, because most of them arrive inside the Raft group. The steps run in a
 * task, before a batch is screened, and before the leader appends, so that a batch commits together with its
 * removals. */
#include "node/queue/stream/index_internal.h"

#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/partition/transactions.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    STEP_COST = 400, /* As in pace.h. */
    GAP_COST = 1600, /* Of removing the offsets between two removed runs, and of applying that. */
    PAUSED_POLL_MS = 1000,
    CALL_PATIENCE_MS = 100,
    STEPS_PER_SLICE = 64,
    SMALL_CACHE_BYTES = 16 * PAGE_SIZE_SMALL,
    FIFO_KEPT_BYTES = 4096,
    MARK_SIZE = 32,
    QUICK_REBUILD_PAGES = 1024,
};

void fifo_pop(struct fifo *f, size_t size)
{
    f->head += size;
    if (fifo_size(f) == 0 && f->bytes.capacity > FIFO_KEPT_BYTES) {
        bytes_close(&f->bytes);
        *f = (struct fifo){0};
    } else if (size > 0 && f->head >= fifo_size(f)) {
        memmove(f->bytes.data, f->bytes.data + f->head, fifo_size(f));
        f->bytes.size -= f->head;
        f->head = 0;
    }
}

/* ---- versions ---- */

struct index_version index_version(const struct stream_index *x)
{
    return (struct index_version){x->end_offset, x->removals};
}

/* The mark of the partition's removals has the term, the count, the ignored offset and the lost term of the
 * index that has set it. */
bool index_is_committed(struct stream_index *x, struct index_version version)
{
    const struct removal_mark *mark = partition_removal_mark(x->partition, REMOVALS_COMMITTED);
    if (x->term != 0 && mark->size == MARK_SIZE && load_be64(mark->bytes) == x->term)
        x->committed_removals = load_be64(mark->bytes + 8);
    return x->term == 0 ||
           (version.end_offset <= x->committed_offset && version.removals <= x->committed_removals);
}

int64_t index_ignored_offset(const struct stream_index *x)
{
    const struct removal_mark *mark = partition_removal_mark(x->partition, REMOVALS_COMMITTED);
    return max_i64(x->enforcement.ignored_offset,
                   mark->size == MARK_SIZE ? (int64_t)load_be64(mark->bytes + 16) : 0);
}

/* The checkpoints of earlier terms are invalid. */
static uint64_t lost_term(const struct stream_index *x)
{
    const struct removal_mark *mark = partition_removal_mark(x->partition, REMOVALS_COMMITTED);
    return max_u64(x->lost_term, mark->size == MARK_SIZE ? load_be64(mark->bytes + 24) : 0);
}

int64_t index_reachable(const struct stream_index *x, int64_t offset)
{
    int64_t stable = partition_last_stable_offset(x->partition);
    return stable < partition_high_watermark(x->partition) ? min_i64(offset, stable) : offset;
}

bool index_has_reached(struct stream_index *x, int64_t offset)
{
    return x->end_offset >= index_reachable(x, offset) &&
           index_is_committed(x, (struct index_version){.removals = x->rebuilt_removals});
}

/* ---- removals ---- */

/* A prefix can span millions of removed runs, so a step removes only the offsets up to the next run. */
static enum step continue_prefix(struct stream_index *x)
{
    int64_t first = partition_next_kept(x->partition, REMOVALS_AHEAD, x->prefix_next);
    int64_t end = min_i64(x->prefix_end, partition_next_removed(x->partition, REMOVALS_AHEAD, first));
    if (partition_remove(x->partition, first, end) != 0) {
        index_wake_within(x, PAUSED_POLL_MS);
        return STEP_BLOCKED;
    }
    int64_t next = x->prefix_next = partition_next_kept(x->partition, REMOVALS_AHEAD, first);
    x->needs_entry |= next == first; /* The earlier steps' entries lack the mark. */
    if (next >= x->prefix_end || next == first)
        x->prefix_end = 0;
    else
        pace_charge(x->log->env, GAP_COST);
    return STEP_TAKEN;
}

void index_remove_from_log(struct stream_index *x, int64_t first, int64_t end)
{
    x->removals++;
    if (first == 0) {
        x->prefix_end = end;
        x->is_prefix_purged = x->is_purging;
        (void)continue_prefix(x);
        return;
    }
    x->needs_entry |= partition_next_kept(x->partition, REMOVALS_AHEAD, first) >= end;
    int status = partition_remove(x->partition, first, end);
    ASSERT(status == 0); /* The callers have checked the term and the cluster's role. */
}

bool index_remove(struct stream_index *x, int64_t offset)
{
    /* A prefix includes the offsets without a message, which keeps the partition's set small. */
    bool is_first = x->catalog.knows_first && offset == x->catalog.first_offset;
    char subject[SUBJECT_MAX + 1];
    if (!stream_catalog_remove(&x->catalog, offset, subject))
        return false;
    x->intake.work++;
    x->removing = &(struct indexed_message){.offset = offset, .subject = subject};
    index_remove_from_log(x, is_first ? 0 : offset, offset + 1);
    x->removing = NULL;
    return true;
}

const char *stream_index_removed_subject(const struct stream_index *x, int64_t offset)
{
    return x->removing != NULL && x->removing->offset == offset ? x->removing->subject : NULL;
}

void index_remove_below(struct stream_index *x, int64_t offset)
{
    x->floor = max_i64(x->floor, offset);
    x->is_purging = true;
    index_remove_from_log(x, 0, offset);
    x->is_purging = false;
}

bool stream_index_is_purging(const struct stream_index *x)
{
    return x->is_purging || (x->prefix_end > 0 && x->is_prefix_purged);
}

/* A wait keeps the partition alive, and so the index. */
static void on_entry_done(struct removal_wait *wait, int status)
{
    (void)status;
    index_wake(wait->data);
    free(wait);
}

static void mark_removals(struct stream_index *x)
{
    unsigned char mark[MARK_SIZE];
    if (x->removals == x->marked_removals || x->prefix_end > 0)
        return;
    x->marked_removals = x->removals;
    store_be64(mark, x->term);
    store_be64(mark + 8, x->removals);
    store_be64(mark + 16, (uint64_t)index_ignored_offset(x));
    store_be64(mark + 24, lost_term(x));
    partition_set_removal_mark(x->partition, mark, sizeof mark);
    if (x->needs_entry) {
        struct removal_wait *wait = memory_zalloc(sizeof *wait);
        wait->data = x;
        partition_await_removals(x->partition, wait, on_entry_done);
    }
    x->needs_entry = false;
}

/* ---- the role ---- */

static void unload(struct stream_index *x)
{
    x->is_loaded = false;
    intake_close(x);
    intake_init(x);
}

/* Only the sole replica of a partition, or one that a takeover has overruled, can lose committed records. The
 * log records that, because it may grow beyond the checkpoint before the removal of that file is durable. */
static void check_against_log(struct stream_index *x)
{
    if (!x->is_loaded || x->term <= x->intake.loaded_term ||
        (x->intake.loaded_end_offset <= x->term_start_offset &&
         !skips_invalidate(partition_skips(x->partition), x->intake.loaded_end_offset)))
        return;
    intake_rebuild(x, PAGE_SIZE_SMALL, "it is ahead of the log");
    if (enforcement_is_active(x)) {
        x->lost_term = x->term;
        x->removals++;
        x->needs_entry = true;
    }
}

static void end_term(struct stream_index *x)
{
    bool is_committed = index_is_committed(x, (struct index_version){x->intake.end_offset, x->removals});
    calls_fail(x, ERR_NOT_LEADER);
    admission_end_term(x);
    republish_drop(x, x->committed_offset);
    x->term = 0;
    x->prefix_end = x->prefix_next = 0;
    x->committed_removals = x->removals;
    if (x->is_loaded && !is_committed) {
        unload(x);
        pager_reload(&x->pager);
    }
}

bool index_follow_term(struct stream_index *x)
{
    uint64_t term = partition_leader_term(x->partition);
    if (term == x->term)
        return term != 0;
    if (x->term != 0)
        end_term(x);
    x->term = term;
    x->term_start_offset = x->committed_offset = x->plain_end_offset = partition_high_watermark(x->partition);
    x->republishing.next_offset = x->term_start_offset;
    x->enforcement.awaits_removal = false;
    x->enforcement.enforced_offset = x->enforcement.ignored_offset = 0;
    x->new_offset = x->term_start_offset;
    x->lost_term = 0;
    check_against_log(x);
    index_wake(x);
    return term != 0;
}

/* ---- the work ---- */

/* Returns true if the catalog can be used. */
static bool prepare_catalog(struct stream_index *x)
{
    if (!x->is_open || x->pager.is_loading || partition_storage(x->partition) == NULL)
        return false;
    if (x->pager.is_damaged) {
        intake_rebuild(x, x->pager.page_size, "its files are damaged");
    } else if (!x->is_loaded) {
        intake_load(x);
        x->catalog.has_remnants = true; /* A checkpoint does not record that. */
        check_against_log(x);
    }
    if (x->intake.loaded_end_offset > 0 && x->intake.loaded_term < lost_term(x))
        intake_rebuild(x, PAGE_SIZE_SMALL, "it is older than a loss of records");
    if (x->intake.counts_as_memory != x->config->counts_as_memory || x->must_erase)
        intake_rebuild(x, x->pager.page_size, NULL);
    x->must_erase = false;
    x->floor = max_i64(x->floor, partition_first_offset(x->partition));
    return true;
}

/* Other work passes a call that waits for a page, but not for long, because it can evict that call's pages.
 */
static enum step step_calls(struct stream_index *x)
{
    const enum step step = calls_step(x);
    const uint64_t now_ms = env_now_ms(x->log->env);
    if (step != STEP_BLOCKED)
        x->call_blocks_ms = 0;
    else if (x->call_blocks_ms == 0)
        x->call_blocks_ms = now_ms + CALL_PATIENCE_MS;
    return now_ms < x->call_blocks_ms ? STEP_IDLE : step;
}

static enum step take_step(struct stream_index *x, bool may_screen)
{
    if (x->prefix_end > 0)
        return continue_prefix(x);
    enum step step = intake_remove(x);
    if (step == STEP_IDLE)
        step = enforcement_step(x);
    if (step != STEP_IDLE)
        return step;
    /* Nothing may change between the verdicts on a batch and its proposal. */
    if (x->admission.screen != NULL)
        return may_screen ? admission_step(x) : STEP_BLOCKED;
    step = x->is_turn_of_calls ? step_calls(x) : STEP_IDLE;
    if (step == STEP_IDLE)
        step = intake_add(x);
    if (step == STEP_IDLE && may_screen)
        step = admission_step(x);
    if (step == STEP_IDLE && !x->is_turn_of_calls)
        step = step_calls(x);
    x->is_turn_of_calls ^= step == STEP_TAKEN;
    return step == STEP_IDLE && x->call_blocks_ms != 0 ? STEP_BLOCKED : step;
}

static void on_turn(struct pace *pace);

void index_work(struct stream_index *x, bool may_screen)
{
    struct env *env = x->log->env;
    index_follow_term(x);
    if (!prepare_catalog(x))
        return;
    unsigned steps = 0;
    for (enum step step = STEP_TAKEN; step == STEP_TAKEN && !x->admission.is_decided; steps++) {
        if (steps > 0 && (steps % STEPS_PER_SLICE == 0 || x->matching_cost > STEPS_PER_SLICE * STEP_COST)) {
            uint64_t cost = STEPS_PER_SLICE * STEP_COST + x->matching_cost;
            x->matching_cost = 0;
            if (!pace_spend(env, &x->pace, cost, on_turn))
                break;
        }
        if ((step = take_step(x, may_screen)) != STEP_BLOCKED)
            pager_end_step(&x->pager);
        else
            intake_prefetch(x);
    }
    pace_charge(env, min_u64(steps, STEPS_PER_SLICE) * STEP_COST);
    mark_removals(x);
    admission_note_enforcement(x);
}

static void report_progress(struct stream_index *x)
{
    const bool is_catching_up = x->is_open && intake_is_far_behind(x);
    if (is_catching_up != x->is_catching_up)
        consensus_count_loading(partition_consensus(x->partition), x->log->id, is_catching_up ? 1 : -1);
    x->is_catching_up = is_catching_up;
}

static void run(struct stream_index *x)
{
    index_work(x, true);
    if (x->is_loaded && partition_storage(x->partition) != NULL)
        intake_continue(x);
    report_progress(x);
    republish_continue(x);
    calls_continue(x);
    admission_continue(x);
}

static void on_turn(struct pace *pace)
{
    run(container_of(pace, struct stream_index, pace));
}

static void on_task(struct env_task *task)
{
    run(container_of(task, struct stream_index, task));
}

static void on_timer(struct env_timer *timer)
{
    run(container_of(timer, struct stream_index, timer));
}

void index_wake(struct stream_index *x)
{
    env_defer(x->log->env, &x->task, on_task);
}

void index_wake_within(struct stream_index *x, uint64_t delay_ms)
{
    uint64_t due_ms = env_now_ms(x->log->env) + delay_ms;
    if (env_timer_running(&x->timer) && x->timer_ms <= due_ms)
        return;
    x->timer_ms = due_ms;
    env_timer_start(x->log->env, &x->timer, delay_ms * NS_PER_MS, on_timer);
}

/* Free space, former versions of pages and the keys of inner pages all keep names, so the files must go. */
bool stream_index_erase(struct stream_index *x, bool may_delay)
{
    if (!x->is_open || !x->pager.may_have_files ||
        (!partition_has_removals(x->partition) && partition_first_offset(x->partition) == 0) ||
        (x->is_loaded && !x->catalog.has_remnants))
        return true;
    if (!x->is_loaded ||
        (!may_delay && pager_page_count(&x->pager) >
                           env_threshold(x->log->env, THRESHOLD_SIDE_RUN, QUICK_REBUILD_PAGES, 4)))
        return false;
    x->must_erase = true;
    index_wake(x);
    return true;
}

/* ---- events ---- */

static struct stream_index *index_of(struct partition_observer *o)
{
    return container_of(o, struct stream_index, observer);
}

/* Returns true if the event concerns the index. */
static bool note_event(struct stream_index *x)
{
    if (!x->is_open)
        return false;
    index_follow_term(x);
    index_wake(x);
    return x->is_loaded;
}

static void on_applied(struct partition_observer *o, const struct batch_header *header,
                       const struct slice *batch)
{
    struct stream_index *x = index_of(o);
    bool is_loaded = note_event(x);
    x->committed_offset = batch_next_offset(header);
    if (is_loaded && header->base_offset < x->intake.loaded_end_offset &&
        header->leader_epoch > (int64_t)x->intake.loaded_term)
        intake_rebuild(x, PAGE_SIZE_SMALL, "it belongs to records that the log has lost");
    if (is_loaded)
        intake_offer(x, header, batch);
}

static void on_proposed(struct partition_observer *o, const struct batch_header *header,
                        const struct slice *batch)
{
    struct stream_index *x = index_of(o);
    if (note_event(x))
        intake_offer(x, header, batch);
    if (!batch_is_transactional(header))
        x->plain_end_offset = batch_next_offset(header);
    if (!x->is_open || x->config->retention_policy != TOPIC_RETAIN_INTEREST)
        x->new_offset = batch_next_offset(header);
}

static void on_removed(struct partition_observer *o, int64_t first, int64_t end)
{
    if (note_event(index_of(o)))
        intake_note_removal(index_of(o), first, end);
}

/* Only the checkpoint shows which of the removals are new. */
static void on_restored(struct partition_observer *o)
{
    struct stream_index *x = index_of(o);
    if (note_event(x)) {
        unload(x);
        pager_reload(&x->pager);
    }
}

static void on_role_changed(struct partition_observer *o)
{
    note_event(index_of(o));
}

static void on_before_append(struct partition_observer *o)
{
    if (note_event(index_of(o)))
        index_work(index_of(o), false);
}

static void on_pager_ready(struct pager *pager)
{
    index_wake(container_of(pager, struct stream_index, pager));
}

static void on_write_started(struct pager *pager)
{
    partition_ref(container_of(pager, struct stream_index, pager)->partition);
}

static void on_write_ended(struct pager *pager)
{
    partition_unref(container_of(pager, struct stream_index, pager)->partition);
}

static const struct pager_callbacks pager_callbacks = {on_pager_ready, on_write_started, on_write_ended};

static void deactivate(struct stream_index *x)
{
    calls_fail(x, ERR_UNKNOWN_TOPIC);
    admission_end_term(x);
    republish_drop(x, 0);
    unload(x);
    x->is_open = false;
    report_progress(x);
}

static void on_configured(struct partition_observer *o, const struct topic_config *config)
{
    struct stream_index *x = index_of(o);
    if (topic_config_is_indexed(config) && !x->is_open) {
        if (!x->has_pager)
            pager_open(&x->pager, &x->shared->cache, x->log->directory, x->log->id, &pager_callbacks);
        x->is_open = x->has_pager = true;
        if (x->term != 0) /* The topic has been indexed before, perhaps in this term. */
            x->republishing.next_offset = partition_high_watermark(x->partition);
    } else if (!topic_config_is_indexed(config) && x->is_open) {
        deactivate(x);
        pager_reset(&x->pager, PAGE_SIZE_SMALL);
        index_wake(x);
    }
    x->enforcement.awaits_removal = false;
    note_event(x);
}

/* ---- lifecycle ---- */

struct stream_index *stream_index_create(struct stream_indexes *shared, struct partition *p,
                                         struct queue_log *log)
{
    struct stream_index *x = memory_zalloc(sizeof *x);
    x->shared = shared;
    x->partition = p;
    x->log = log;
    x->config = partition_config(p);
    x->observer = (struct partition_observer){.applied = on_applied,
                                              .removed = on_removed,
                                              .restored = on_restored,
                                              .role_changed = on_role_changed,
                                              .configured = on_configured,
                                              .proposed = on_proposed,
                                              .before_append = on_before_append};
    list_init(&x->working);
    list_init(&x->finishing);
    list_init(&x->republishing.parsed);
    list_init(&x->republishing.linked);
    intake_init(x);
    admission_init(x);
    partition_observe(p, &x->observer);
    on_configured(&x->observer, x->config);
    return x;
}

void stream_index_destroy(struct stream_index *x)
{
    struct env *env = x->log->env;
    deactivate(x);
    if (x->has_pager)
        pager_close(&x->pager);
    calls_continue(x);
    ASSERT(list_empty(&x->finishing));
    admission_close(x);
    partition_unobserve(&x->observer);
    env_task_stop(env, &x->task);
    env_timer_stop(env, &x->timer);
    pace_stop(env, &x->pace);
    free(x);
}

static double read_memory_bytes(void *data)
{
    const struct stream_indexes *s = data;
    return (double)(s->cache.clean_bytes + s->cache.dirty_bytes + s->cache.writing_bytes + s->intake_bytes +
                    s->copies_bytes);
}

struct stream_indexes *stream_indexes_create(struct env *env, struct logger *logger, struct metrics *metrics,
                                             size_t memory_bytes, republish_fn *republish,
                                             void *republish_data)
{
    struct stream_indexes *s = memory_zalloc(sizeof *s);
    struct metric *m = s->metrics;
    s->logger = logger;
    s->republish = republish;
    s->republish_data = republish_data;
    page_cache_init(&s->cache, env, env_threshold(env, THRESHOLD_SIDE_RUN, memory_bytes, SMALL_CACHE_BYTES));
    metrics_add_gauge(metrics, m++, "flotilla_subject_index_bytes", "Memory of the indexes by subject.", NULL,
                      read_memory_bytes, s);
    metrics_add_counter(metrics, m++, "flotilla_subject_index_page_reads_total",
                        "Pages that the indexes by subject have read, because they were not in memory.", NULL,
                        &s->cache.reads);
    metrics_add_counter(metrics, m++, "flotilla_subject_index_page_writes_total",
                        "Pages that the indexes by subject have written.", NULL, &s->cache.writes);
    metrics_add_counter(metrics, m++, "flotilla_subject_index_write_errors_total",
                        "Failed writes of an index by subject, which are repeated.", NULL,
                        &s->cache.write_errors);
    metrics_add_counter(metrics, m++, "flotilla_subject_index_rebuilds_total",
                        "Indexes by subject that were unusable, and are rebuilt from the log.", NULL,
                        &s->rebuilds);
    metrics_add_counter(
        metrics, m++, "flotilla_stream_displaced_messages_total",
        "Messages that this node has removed for a limit on the messages or bytes of a stream or "
        "subject, or for a rollup.",
        NULL, &s->displaced);
    metrics_add_counter(metrics, m++, "flotilla_stream_republished_messages_total",
                        "Messages that this node has republished for a stream.", NULL, &s->republished);
    metrics_add_counter(metrics, m++, "flotilla_stream_republish_drops_total",
                        "Messages that were not republished, because too many were waiting.", NULL,
                        &s->unrepublished);
    metrics_add_counter(metrics, m, "flotilla_stream_expired_messages_total",
                        "Messages that this node has removed for a stream's limit on their age.", NULL,
                        &s->expired);
    return s;
}

void stream_indexes_destroy(struct stream_indexes *s)
{
    for (size_t i = 0; i < sizeof s->metrics / sizeof *s->metrics; i++)
        metrics_remove(&s->metrics[i]);
    page_cache_close(&s->cache);
    free(s);
}
