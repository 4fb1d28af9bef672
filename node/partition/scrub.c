/* Implements the background verification of stored data (see scrub.h). */
#include "node/partition/scrub.h"
#include "node/base/assert.h"
#include "node/consensus/image.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_holes.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { SCRUB_READ_BYTES = 512 * 1024, START_FRACTION = 10, RECORD_MS = 60000 };

static void on_timer(struct env_timer *timer);

static void scrub_wait(struct broker *b, uint64_t ns)
{
    env_timer_start(b->env, &b->scrub.timer, ns, on_timer);
}

/* Returns the time between two records of the position. A resumed pass waits as long for the replicas to
 * open. */
static uint64_t record_interval_ns(const struct broker *b)
{
    return min_u64(b->options.scrub_interval_ms / START_FRACTION, RECORD_MS) * NS_PER_MS;
}

/* ---- reading ---- */

static void next_group(struct scrub *s)
{
    s->group_at++;
    s->next_index = s->last_index = 0;
}

/* Returns the replica that the pass has reached, or NULL if it has stopped meanwhile. */
static struct raft_group *current_group(const struct broker *b)
{
    return consensus_running_group(b->options.consensus, b->scrub.groups[b->scrub.group_at]);
}

/* Returns true if retention deleted the range during the read. The scrubber then continues at the new start
 * of the log. */
static bool was_trimmed(const struct raft_group *g, const struct log_range_req *read, int status)
{
    return status == ERR_NOT_FOUND && g != NULL && log_first_index(raft_group_log(g)) > read->from_index;
}

/* Returns true if the read has failed at a hole. The scrubber then continues after it. */
static bool pass_hole(struct scrub *s, const struct raft_group *g, int status)
{
    struct log_hole hole;
    if (status != ERR_CORRUPT || g == NULL || !log_next_hole(raft_group_log(g), s->read.from_index, &hole))
        return false;
    s->next_index = hole.end_index;
    return true;
}

static void on_read(struct log_range_req *read, int status)
{
    struct broker *b = read->data;
    struct scrub *s = &b->scrub;
    size_t size = status == 0 ? read->bytes.size : 0;

    s->is_reading = false;
    if (status == 0)
        s->next_index = read->last_index + 1;
    else if (!was_trimmed(current_group(b), read, status) && !pass_hole(s, current_group(b), status))
        next_group(s);
    slice_unref(&read->bytes);
    s->bytes += size;
    throttle_release(b->options.throttle, &b->scrub.permit, size);
    scrub_wait(b, (uint64_t)size * 1000 * NS_PER_MS / b->options.scrub_bytes_per_s);
}

/* Starts reading the replica's durable entries at next_index. Returns false if none remain or the read
 * cannot start. */
static bool read_some(struct broker *b, const struct raft_group *g)
{
    struct scrub *s = &b->scrub;
    struct log *log = raft_group_log(g);
    uint64_t first = log_first_index(log);
    uint64_t from = s->next_index > first ? s->next_index : first;
    uint64_t durable = log_durable_index(log);

    if (s->last_index == 0 || s->last_index > durable)
        s->last_index = durable;
    s->read.data = b;
    if (from > s->last_index ||
        log_read_range(log, &s->read, from, s->last_index, SCRUB_READ_BYTES, on_read) != 0)
        return false;
    s->is_reading = true;
    if (env_now_ns(b->env) - s->recorded_ns >= record_interval_ns(b)) {
        s->recorded_ns = env_now_ns(b->env);
        journal_put_scrub_lazy(b->options.journal, (struct journal_scrub){raft_group_id(g), from});
    }
    return true;
}

/* ---- passes ---- */

static void add_to_pass(void *data, struct raft_group *g)
{
    struct scrub *s = data;
    s->groups = memory_realloc(s->groups, (s->group_count + 1) * sizeof *s->groups);
    s->groups[s->group_count++] = raft_group_id(g);
}

static int by_id(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void begin_pass(struct broker *b)
{
    struct scrub *s = &b->scrub;
    s->group_count = 0;
    s->group_at = 0;
    s->next_index = s->last_index = 0;
    s->is_pass_active = true;
    s->pass_began_ns = s->recorded_ns = env_now_ns(b->env);
    consensus_each_running_group(b->options.consensus, add_to_pass, s);
    if (s->group_count > 0)
        qsort(s->groups, s->group_count, sizeof *s->groups, by_id);
    const struct journal_scrub recorded = journal_get_scrub(b->options.journal);
    while (s->group_at < s->group_count && s->groups[s->group_at] < recorded.raft_group_id)
        s->group_at++;
    if (s->group_at < s->group_count && s->groups[s->group_at] == recorded.raft_group_id)
        s->next_index = recorded.index;
}

static void end_pass(struct broker *b)
{
    struct scrub *s = &b->scrub;
    uint64_t interval = b->options.scrub_interval_ms * NS_PER_MS;
    uint64_t took = env_now_ns(b->env) - s->pass_began_ns;

    s->passes++;
    s->is_pass_active = false;
    if (journal_get_scrub(b->options.journal).index != 0)
        journal_put_scrub_lazy(b->options.journal, (struct journal_scrub){0});
    LOG(b->options.logger, LOG_DEBUG, "scrub pass completed", "logs=%zu took_ms=%llu", s->group_count,
        (unsigned long long)(took / NS_PER_MS));
    scrub_wait(b, took < interval ? interval - took : 0);
}

/* Starts the next read, moving on to later replicas as needed. Returns false if the pass is complete. */
static bool read_next(struct broker *b)
{
    struct scrub *s = &b->scrub;

    if (!s->is_pass_active)
        begin_pass(b);
    for (; s->group_at < s->group_count; next_group(s)) {
        const struct raft_group *g = current_group(b);
        if (g != NULL && read_some(b, g))
            return true;
    }
    return false;
}

static void on_admitted(struct throttle_req *permit)
{
    struct broker *b = container_of(permit, struct broker, scrub.permit);

    if (read_next(b))
        return;
    throttle_release(b->options.throttle, &b->scrub.permit, 0);
    end_pass(b);
}

static void on_timer(struct env_timer *timer)
{
    struct broker *b = container_of(timer, struct broker, scrub.timer);

    if (throttle_acquire(b->options.throttle, &b->scrub.permit, THROTTLE_NORMAL, SCRUB_READ_BYTES,
                         on_admitted))
        on_admitted(&b->scrub.permit);
}

void scrub_start(struct broker *b)
{
    if (b->options.scrub_interval_ms == 0)
        return;
    if (journal_get_scrub(b->options.journal).index != 0)
        scrub_wait(b, record_interval_ns(b));
    else
        scrub_wait(b, b->options.scrub_interval_ms * NS_PER_MS / START_FRACTION);
}

void scrub_stop(struct broker *b)
{
    ASSERT(!b->scrub.is_reading);
    env_timer_stop(b->env, &b->scrub.timer);
    throttle_release(b->options.throttle, &b->scrub.permit, 0);
    free(b->scrub.groups);
}
