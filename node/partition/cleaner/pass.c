/* Drives one pass: scan, record the horizon, rewrite, record the progress (see pass.h). */
#include "node/partition/cleaner/pass.h"
#include "node/storage/log/log_aborts.h"

#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/cleaner/reclaim.h"
#include "node/partition/cleaner_access.h"
#include "proto/util/memory.h"

enum { SCAN_BYTES = 1 << 20, SMALL_SCAN_BYTES = 1 << 12, SMALL_MAP_BYTES = 1 << 10 };

/* A replica removes only tombstones that an earlier pass of its own has applied. Its progress can be below
 * the horizon after a repair. */
static int64_t local_horizon(const struct partition *p, const struct log_cleaning *progress)
{
    int64_t horizon =
        compaction_in_term(&partition_cleaner(p)->state, raft_group_term(partition_group(p))).horizon_offset;
    return horizon < progress->cleaned_offset ? horizon : progress->cleaned_offset;
}

static bool may_clean(const struct partition *p, int64_t target_offset)
{
    return partition_is_open(p) && topic_config_compacts(partition_config(p)) &&
           raft_group_failure(partition_group(p), NULL) == 0 && !raft_group_catching_up(partition_group(p)) &&
           log_rewritable_offset(raft_group_log(partition_group(p)),
                                 raft_group_durable_snapshot_index(partition_group(p))) >= target_offset;
}

static bool compaction_is_due(const struct partition *p)
{
    int64_t target = partition_cleaner(p)->state.target_offset;
    if (target == 0 || partition_has_remote_log(p)) /* The bucket's copy cannot be rewritten. */
        return false;
    struct log_cleaning progress = log_cleaning(raft_group_log(partition_group(p)));
    /* Progress above the target comes from a catch-up. The commands that explain it are still to come. */
    bool lags = progress.cleaned_offset < target ||
                (progress.cleaned_offset == target && progress.purged_offset < local_horizon(p, &progress));
    return lags && may_clean(p, target);
}

bool pass_is_due(const struct partition *p)
{
    return compaction_is_due(p) || reclaim_is_due(p);
}

static struct env *env_of(const struct pass *pass)
{
    return partition_env(pass->partition);
}

static struct log *log_of(const struct pass *pass)
{
    return raft_group_log(partition_group(pass->partition));
}

/* Returns 0 if the pass may continue. Otherwise its keys may not describe the log any more. */
static int check(const struct pass *pass)
{
    if (pass->is_canceled || !may_clean(pass->partition, pass->filter.options.target_offset) ||
        !log_cleaning_equal(log_cleaning(log_of(pass)), pass->progress))
        return ERR_CANCELED;
    return pass->filter.status;
}

/* Ends the pass and returns true if `status` is an error or the pass may not continue. */
static bool fails(struct pass *pass, int status)
{
    pass->phase = PASS_WORKING;
    status = status != 0 ? status : check(pass);
    if (status != 0)
        pass->cb(pass, status);
    return status != 0;
}

/* ---- rewriting ---- */

static void on_rewritten(struct log_rewrite_req *req, int status)
{
    struct pass *pass = container_of(req, struct pass, rewrite);
    if (fails(pass, status))
        return;
    if (pass->filter.end_offset < pass->filter.options.target_offset)
        env_threshold_exceeded(env_of(pass), THRESHOLD_KEY_MAP);
    struct partition *p = pass->partition;
    pass->progress.cleaned_offset = pass->filter.end_offset;
    pass->progress.purged_offset = pass->filter.options.horizon_offset;
    /* The files are durable. If a crash loses this record, the pass is merely repeated. */
    log_set_cleaning(log_of(pass), pass->progress);
    partition_note_compacted(p);
    pass->cb(pass, 0);
}

static enum log_verdict judge(void *data, const struct batch_header *header, const void *batch,
                              struct bytes *replacement)
{
    struct pass *pass = data;
    pass->filter.max_bytes = pass->rewrite.max_bytes;
    return filter_judge(&pass->filter, header, batch, replacement);
}

/* Retention by time deletes entire segments, so merging must not keep renewing the oldest one. */
static int64_t merge_span_ms(const struct topic_config *config)
{
    return topic_config_deletes(config) && config->retention_ms >= 0 ? config->retention_ms / 4 + 1 : 0;
}

struct log_rewrite_req pass_rewrite_request(struct pass *pass, int64_t below_offset)
{
    struct partition *p = pass->partition;
    return (struct log_rewrite_req){.data = pass,
                                    .below_offset = below_offset,
                                    .limit_index = raft_group_durable_snapshot_index(partition_group(p)),
                                    .kept_index = raft_group_kept_index(partition_group(p)),
                                    .throttle = partition_throttle(p),
                                    .merge_span_ms = merge_span_ms(partition_config(p))};
}

static void rewrite(struct pass *pass)
{
    pass->phase = PASS_REWRITING;
    pass->rewrite = pass_rewrite_request(pass, pass->filter.end_offset);
    pass->rewrite.filter = judge;
    log_rewrite(log_of(pass), &pass->rewrite, on_rewritten);
}

static void on_horizon_durable(struct journal_wait *wait, int status)
{
    struct pass *pass = container_of(wait, struct pass, journal_wait);
    if (!fails(pass, status))
        rewrite(pass);
}

/* The horizon must be durable before a tombstone disappears, because every catch-up response reports it. */
static void record_horizon(struct pass *pass)
{
    int64_t horizon = pass->filter.options.horizon_offset;
    if (horizon <= pass->progress.purged_offset) {
        rewrite(pass);
        return;
    }
    if (horizon > pass->progress.horizon_offset)
        pass->progress.horizon_offset = horizon;
    pass->phase = PASS_JOURNALING;
    journal_wait(partition_journal(pass->partition), &pass->journal_wait,
                 log_set_cleaning(log_of(pass), pass->progress), on_horizon_durable);
}

/* ---- scanning ---- */

static void scan_next(struct pass *pass);

/* A large job ends after one batch, so that it does not keep the others from their turns. */
static void learn(struct decode_job *job)
{
    struct pass *pass = container_of(job, struct pass, job);
    pass->filter.max_bytes = job->max_bytes;
    for (; pass->learned_slices < pass->read.n; pass->learned_slices++, pass->learned_bytes = 0) {
        const struct slice *batches = &pass->read.slices[pass->learned_slices];
        while (pass->learned_bytes < batches->size) {
            const unsigned char *batch = batches->data + pass->learned_bytes;
            const size_t left = batches->size - pass->learned_bytes;
            struct batch_header header;
            int status = batch_header_decode(batch, left, left, &header);
            ASSERT(status == 0); /* The log has validated the batches. */
            job->needs_more = !filter_learn(&pass->filter, &header, batch);
            if (job->needs_more)
                return;
            pass->learned_bytes += header.size;
            if (job->max_bytes == SIZE_MAX)
                return;
        }
    }
}

static void on_learned(struct decode_job *job)
{
    struct pass *pass = container_of(job, struct pass, job);
    if (pass->learned_slices < pass->read.n && !pass->is_canceled) {
        decode_job_start(env_of(pass), job, TURN_OWNER_NODE, learn, on_learned);
        return;
    }
    for (unsigned i = 0; i < pass->read.n; i++)
        slice_unref(&pass->read.slices[i]);
    pass->map_bytes = key_map_bytes(&pass->filter.keys);
    scan_next(pass);
}

static void on_read(struct log_read_req *read, int status)
{
    struct pass *pass = container_of(read, struct pass, read);
    throttle_release(partition_throttle(pass->partition), &pass->permit, status == 0 ? read->size : 0);
    if (status != 0) {
        /* Retention can delete the offset while it is being read. */
        pass->cb(pass, status == ERR_OFFSET_OUT_OF_RANGE ? ERR_CANCELED : status);
        return;
    }
    pass->scanned_bytes += read->size;
    /* A read makes no progress if only gaps remain. */
    pass->next_offset = read->next_offset > pass->next_offset ? read->next_offset : INT64_MAX;
    pass->learned_slices = 0;
    decode_job_start(env_of(pass), &pass->job, TURN_OWNER_NODE, learn, on_learned);
}

static size_t scan_bytes(const struct pass *pass)
{
    return env_threshold(env_of(pass), THRESHOLD_KEY_MAP, SCAN_BYTES, SMALL_SCAN_BYTES);
}

static void on_admitted(struct throttle_req *permit)
{
    struct pass *pass = container_of(permit, struct pass, permit);
    if (fails(pass, 0))
        return;
    int status = log_read(log_of(pass), &pass->read, pass->next_offset,
                          partition_high_watermark(pass->partition), scan_bytes(pass), on_read);
    if (status != 0)
        on_read(&pass->read, status == 1 ? 0 : status);
}

static void scan_next(struct pass *pass)
{
    if (fails(pass, 0))
        return;
    if (pass->next_offset < log_start_offset(log_of(pass)))
        pass->next_offset = log_start_offset(log_of(pass));
    if (pass->next_offset >= pass->filter.end_offset) {
        record_horizon(pass);
        return;
    }
    pass->phase = PASS_THROTTLED;
    if (throttle_acquire(partition_throttle(pass->partition), &pass->permit, THROTTLE_NORMAL,
                         scan_bytes(pass), on_admitted))
        on_admitted(&pass->permit);
}

/* ---- starting and ending ---- */

static void on_task(struct env_task *task)
{
    scan_next(container_of(task, struct pass, task));
}

/* Stops any wait. The next step then finds the pass canceled. */
static void abort_pass(struct pass *pass)
{
    if (pass->is_canceled)
        return;
    pass->is_canceled = true;
    if (pass->phase == PASS_REWRITING)
        log_rewrite_cancel(&pass->rewrite);
    else if (pass->phase == PASS_JOURNALING)
        journal_wait_stop(&pass->journal_wait);
    else if (pass->phase == PASS_THROTTLED)
        throttle_release(partition_throttle(pass->partition), &pass->permit, 0);
    if (pass->phase == PASS_JOURNALING || pass->phase == PASS_THROTTLED)
        env_defer(env_of(pass), &pass->task, on_task);
}

static void add_abort(void *filter, const struct log_abort *abort)
{
    filter_add_abort(filter, abort);
}

void pass_start(struct pass *pass, struct partition *p, size_t map_limit_bytes,
                void (*cb)(struct pass *pass, int status))
{
    struct env *env = partition_env(p);
    struct log *log = raft_group_log(partition_group(p));
    *pass = (struct pass){.data = pass->data, .partition = p, .progress = log_cleaning(log), .cb = cb};
    partition_ref(p);
    partition_modify_cleaner(p)->pass = pass;
    partition_modify_cleaner(p)->abort_pass = abort_pass;
    if ((pass->reclaims = !compaction_is_due(p))) {
        filter_init(&pass->filter, &(struct filter_options){.map_limit_bytes = SMALL_MAP_BYTES});
        reclaim_start(pass);
        return;
    }
    struct filter_options options = {
        .dirty_offset = pass->progress.cleaned_offset,
        .target_offset = partition_cleaner(p)->state.target_offset,
        .horizon_offset = local_horizon(p, &pass->progress),
        .map_limit_bytes = env_threshold(env, THRESHOLD_KEY_MAP, map_limit_bytes, SMALL_MAP_BYTES),
        .compression = partition_config(p)->compression,
        .compression_level = topic_config_compression_level(partition_config(p)),
        .aborted_supersede = env_sabotaged(env, SABOTAGE_ABORTED_SUPERSEDES),
    };
    env_random_bytes(env, options.secret, sizeof options.secret);
    filter_init(&pass->filter, &options);
    log_each_abort(log, options.dirty_offset, options.target_offset, add_abort, &pass->filter);
    pass->next_offset = options.dirty_offset;
    env_defer(env, &pass->task, on_task);
}

void pass_close(struct pass *pass)
{
    struct partition *p = pass->partition;
    throttle_release(partition_throttle(p), &pass->permit, 0);
    filter_close(&pass->filter);
    partition_modify_cleaner(p)->pass = NULL;
    partition_modify_cleaner(p)->abort_pass = NULL;
    *pass = (struct pass){.data = pass->data};
    partition_unref(p);
}
