/* Schedules the cleaner's checks and passes, and reports their results. */
#include "node/partition/cleaner/cleaner.h"

#include "node/base/assert.h"
#include "node/partition/cleaner/leader.h"
#include "node/partition/cleaner/pass.h"
#include "node/partition/cleaner/policy.h"
#include "node/partition/cleaner_access.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

/* The wait after a failed pass doubles up to this many check intervals. */
enum { BACKOFF_CHECKS_MAX = 32, CLEANER_METRICS = 9 };

struct cleaner {
    struct cleaner_options options;
    struct env *env;
    struct logger *logger;
    bool is_stopped;
    struct env_timer timer;
    struct cleaner_leader leader;

    /* The Raft group ids of the replicas that get a pass in this round, and the position of the next one. */
    uint64_t *round;
    size_t round_count;
    size_t round_capacity;
    size_t round_at;
    struct pass pass; /* Runs while it has a partition. */
    uint64_t pass_began_ns;
    struct env_task next_task;

    uint64_t passes;
    uint64_t failures;
    uint64_t undecodable_batches;
    uint64_t read_bytes;
    uint64_t written_bytes;
    uint64_t counted_read_bytes; /* The share of the running pass in read_bytes. */
    uint64_t counted_written_bytes;
    /* These two are sums over all replicas at the last check. */
    uint64_t dirty_bytes;
    uint64_t held_partitions;
    uint64_t removed_runs; /* The maximum among the replicas. */
    struct metric metrics[CLEANER_METRICS];
};

/* ---- progress ---- */

int64_t cleaner_target_offset(const struct partition *p)
{
    return partition_cleaner(p)->state.target_offset;
}

bool cleaner_may_delete(const struct partition *p, int64_t offset)
{
    const int64_t target = cleaner_target_offset(p);
    return partition_is_moving_start(p) || partition_cleaner(p)->is_proposed ||
           (topic_config_compacts(partition_config(p)) && offset < target &&
            log_cleaning(raft_group_log(partition_group(p))).cleaned_offset < target);
}

bool cleaner_describe(const struct partition *p, struct cleaner_view *view)
{
    if (!topic_config_compacts(partition_config(p)))
        return false;
    const struct cleaner_replica *r = partition_cleaner(p);
    const struct log *log = raft_group_log(partition_group(p));
    struct log_cleaning progress = log_cleaning(log);
    bool waits =
        raft_group_is_ready_leader(partition_group(p)) && progress.cleaned_offset >= r->state.target_offset;
    size_t count;
    struct log_segment_summary *segments = log_summarize(log, &count);
    *view = (struct cleaner_view){
        .target_offset = r->state.target_offset,
        .cleaned_offset = progress.cleaned_offset,
        .horizon_offset = progress.purged_offset,
        .dirty_bytes =
            policy_bytes_between(segments, count, partition_skips(p), progress.cleaned_offset, INT64_MAX),
        .is_cleaning = r->pass != NULL,
        .status = r->status,
        .held_by = waits ? r->held_by : 0,
    };
    free(segments);
    return true;
}

static void add_to_gauges(void *data, struct partition *p)
{
    struct cleaner *c = data;
    struct cleaner_view view;
    if (partition_removals(p)->state.removed.runs > c->removed_runs)
        c->removed_runs = partition_removals(p)->state.removed.runs;
    if (!cleaner_describe(p, &view))
        return;
    c->dirty_bytes += view.dirty_bytes;
    c->held_partitions += view.held_by != 0;
}

/* Adds the bytes that the running pass has read and written since the last call. */
static void count_bytes(struct cleaner *c)
{
    uint64_t read = c->pass.scanned_bytes + c->pass.rewrite.read_bytes;
    c->read_bytes += read - c->counted_read_bytes;
    c->written_bytes += c->pass.rewrite.written_bytes - c->counted_written_bytes;
    c->counted_read_bytes = read;
    c->counted_written_bytes = c->pass.rewrite.written_bytes;
}

static double read_count(void *count)
{
    return (double)*(const uint64_t *)count;
}

static double read_map_bytes(void *data)
{
    return (double)((const struct cleaner *)data)->pass.map_bytes;
}

static void add_metrics(struct cleaner *c, struct metrics *registry)
{
    struct metric *next = c->metrics;
    metrics_add_counter(registry, next++, "flotilla_cleaner_passes_total", "Completed compaction passes", "",
                        &c->passes);
    metrics_add_counter(registry, next++, "flotilla_cleaner_failures_total",
                        "Compaction passes that failed and will be retried", "", &c->failures);
    metrics_add_counter(registry, next++, "flotilla_cleaner_read_bytes_total", "Bytes read by compaction", "",
                        &c->read_bytes);
    metrics_add_counter(registry, next++, "flotilla_cleaner_written_bytes_total",
                        "Bytes written by compaction", "", &c->written_bytes);
    metrics_add_counter(registry, next++, "flotilla_cleaner_undecodable_batches_total",
                        "Batches that a compaction pass kept because it could not decode them", "",
                        &c->undecodable_batches);
    metrics_add_gauge(registry, next++, "flotilla_cleaner_dirty_bytes",
                      "Bytes in this node's replicas of compacted topics that are not compacted yet", "",
                      read_count, &c->dirty_bytes);
    metrics_add_gauge(registry, next++, "flotilla_cleaner_held_partitions",
                      "Partitions led by this node that keep their tombstones because a replica is down or "
                      "has not compacted",
                      "", read_count, &c->held_partitions);
    metrics_add_gauge(registry, next++, "flotilla_cleaner_key_map_bytes",
                      "Memory of the running compaction pass's key map", "", read_map_bytes, c);
    metrics_add_gauge(registry, next++, "flotilla_cleaner_removed_runs",
                      "The most separate runs of removed records in one of this node's replicas", "",
                      read_count, &c->removed_runs);
    ASSERT(next == c->metrics + CLEANER_METRICS);
}

/* ---- passes ---- */

static void note_success(struct cleaner *c, struct partition *p)
{
    const struct pass *pass = &c->pass;
    c->passes++;
    c->undecodable_batches += pass->filter.undecodable_batches;
    partition_modify_cleaner(p)->status = 0;
    partition_modify_cleaner(p)->failures = 0;
    if (pass->reclaims)
        return;
    LOG(c->logger, LOG_INFO, "compaction pass completed",
        "group=%s cleaned=%" PRId64 " target=%" PRId64 " horizon=%" PRId64 " keys=%zu read_bytes=%" PRIu64
        " size_bytes=%" PRIu64 " took_ms=%" PRIu64,
        partition_name(p), pass->progress.cleaned_offset, pass->filter.options.target_offset,
        pass->progress.purged_offset, pass->filter.keys.count, c->counted_read_bytes,
        log_size_bytes(raft_group_log(partition_group(p))),
        (env_now_ns(c->env) - c->pass_began_ns) / NS_PER_MS);
}

static void postpone(struct cleaner *c, struct partition *p, uint64_t wait_ms)
{
    partition_modify_cleaner(p)->retry_ns = env_now_ns(c->env) + wait_ms * NS_PER_MS;
}

static void note_failure(struct cleaner *c, struct partition *p, int status)
{
    c->failures++;
    partition_modify_cleaner(p)->status = status;
    uint64_t wait_ms = backoff_delay(c->options.check_ms, BACKOFF_CHECKS_MAX * c->options.check_ms,
                                     ++partition_modify_cleaner(p)->failures);
    postpone(c, p, wait_ms);
    LOG(c->logger, LOG_WARN, "compaction pass failed", "group=%s error=%s retry_ms=%" PRIu64,
        partition_name(p), error_name(status), wait_ms);
}

static void start_next(struct env_task *task);

static void on_pass_done(struct pass *pass, int status)
{
    struct cleaner *c = pass->data;
    count_bytes(c);
    if (status == 0)
        note_success(c, pass->partition);
    else if (status == ERR_CANCELED)
        postpone(c, pass->partition, c->options.check_ms);
    else
        note_failure(c, pass->partition, status);
    c->counted_read_bytes = c->counted_written_bytes = 0;
    if (!c->is_stopped)
        env_defer(c->env, &c->next_task, start_next);
    pass_close(pass);
}

static bool is_due(const struct cleaner *c, const struct partition *p)
{
    return env_now_ns(c->env) >= partition_cleaner(p)->retry_ns && pass_is_due(p);
}

static void add_to_round(void *data, struct partition *p)
{
    struct cleaner *c = data;
    if (!is_due(c, p))
        return;
    if (c->round_count == c->round_capacity) {
        c->round_capacity = 2 * c->round_capacity + 16;
        c->round = memory_realloc(c->round, c->round_capacity * sizeof *c->round);
    }
    c->round[c->round_count++] = partition_group_id(p);
}

/* Returns the next replica of the round that is still due, or NULL. */
static struct partition *next_in_round(struct cleaner *c)
{
    while (c->round_at < c->round_count) {
        struct partition *p = broker_partition(c->options.broker, c->round[c->round_at++]);
        if (p != NULL && is_due(c, p))
            return p;
    }
    return NULL;
}

static void start_next(struct env_task *task)
{
    struct cleaner *c = container_of(task, struct cleaner, next_task);
    if (c->pass.partition != NULL)
        return;
    struct partition *p = next_in_round(c);
    if (p == NULL) {
        c->round_count = c->round_at = 0;
        broker_each_partition(c->options.broker, add_to_round, c);
        p = next_in_round(c);
    }
    if (p == NULL)
        return;
    c->pass_began_ns = env_now_ns(c->env);
    pass_start(&c->pass, p, c->options.memory_bytes, on_pass_done);
}

/* ---- the timer ---- */

static void on_timer(struct env_timer *timer)
{
    struct cleaner *c = container_of(timer, struct cleaner, timer);
    cleaner_leader_check(&c->leader);
    start_next(&c->next_task);
    count_bytes(c);
    c->dirty_bytes = c->held_partitions = c->removed_runs = 0;
    broker_each_partition(c->options.broker, add_to_gauges, c);
    env_timer_start(c->env, &c->timer, c->options.check_ms * NS_PER_MS, on_timer);
}

struct cleaner *cleaner_create(const struct cleaner_options *options)
{
    struct cleaner *c = memory_zalloc(sizeof *c);
    c->options = *options;
    c->env = broker_options_of(options->broker)->env;
    c->logger = broker_options_of(options->broker)->logger;
    c->pass.data = c;
    add_metrics(c, broker_options_of(options->broker)->metrics);
    cleaner_leader_start(&c->leader, options->broker, options->rpc);
    env_timer_start(c->env, &c->timer, options->check_ms * NS_PER_MS, on_timer);
    return c;
}

void cleaner_stop(struct cleaner *c)
{
    c->is_stopped = true;
    env_timer_stop(c->env, &c->timer);
    env_task_stop(c->env, &c->next_task);
    cleaner_leader_stop(&c->leader);
}

void cleaner_destroy(struct cleaner *c)
{
    ASSERT(c->is_stopped && c->pass.partition == NULL && c->leader.pending == 0);
    for (unsigned i = 0; i < CLEANER_METRICS; i++)
        metrics_remove(&c->metrics[i]);
    free(c->round);
    free(c);
}
