/* Implements the crash test harness. */
#include "tests/unit/storage/helper_crash.h"
#include "node/env/env_ops.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

struct crash_append {
    struct log_append_req req;
    struct crash_test *test;
    size_t state;
    struct env *env;
};

/* The memory of a crashed process is never freed. This list keeps it reachable, so the leak checker ignores
 * it. */
struct dead_process {
    struct dead_process *next;
    struct process process;
};
static struct dead_process *dead_processes;

static struct log_state *submitted(struct crash_test *t)
{
    return t->states[t->count - 1];
}

static struct log_state *next_state(struct crash_test *t)
{
    assert_true(t->count < MAX_STATES);
    struct log_state *s = memory_dup(submitted(t), sizeof(*s));
    t->states[t->count++] = s;
    return s;
}

static void clear_states(struct crash_test *t)
{
    while (t->count > 0)
        free(t->states[--t->count]);
    t->acknowledged = 0;
}

void crash_begin_states(struct crash_test *t, struct log_state *s)
{
    clear_states(t);
    t->states[t->count++] = s;
}

static uint64_t last_term(const struct log_state *s)
{
    return s->n > 0 ? s->entries[s->n - 1].term : s->first_term;
}

static int64_t end_offset(const struct log_state *s)
{
    return s->n > 0 ? s->entries[s->n - 1].next_offset : s->first_offset;
}

/* ---- process lifetime ---- */

static void on_failed(void *data, int status)
{
    (void)status;
    ((struct crash_test *)data)->failures++;
}

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct crash_test *t = req->data;

    t->open_status = status;
    t->process.log = log;
    t->recovery = *recovery;
    if (status != 0)
        print_message("open: %s\n", error_describe(recovery->error));
    t->opened = true;
}

static bool is_open(void *data)
{
    return ((struct crash_test *)data)->opened;
}

void crash_open_log(struct crash_test *t)
{
    static struct log_open_req req;
    char directory[FORMAT_PATH_MAX] = "/log";
    if (t->has_wal)
        data_dir_group_path(t->process.data_dir, GROUP, directory, sizeof(directory));
    struct log_options options = {.env = t->process.env,
                                  .wal = t->process.wal,
                                  .cache = t->process.cache,
                                  .flusher = t->process.flusher,
                                  .journal = t->process.journal,
                                  .raft_group_id = GROUP,
                                  .directory = directory,
                                  .segment_bytes = t->has_wal ? 1250u << prng_below(&t->prng, 5) : 4000,
                                  .cache_bytes = 2000,
                                  .max_batch_bytes = 1 << 20,
                                  .failed = on_failed,
                                  .data = t};

    t->opened = false;
    req.data = t;
    assert_int_equal(log_open(&options, &req, on_open), 0);
    assert_true(sim_run_until(t->sim, 10000 * MS, is_open, t));
    if (t->recovery.corrupt)
        printf("recovery: %s\n", t->recovery.corruption);
    assert_int_equal(t->open_status, 0);
}

static void open_data_dir(struct crash_test *t)
{
    struct error error;

    assert_int_equal(data_dir_open(t->process.env, "/data", 1, "c", &t->process.data_dir, &error), 0);
}

static void open_wal(struct crash_test *t)
{
    const struct wal_options options = {.env = t->process.env,
                                        .data_dir = t->process.data_dir,
                                        .journal = t->process.journal,
                                        .bytes = 256 * 1024,
                                        .checkpoint_ms = prng_below(&t->prng, 2) == 0 ? 10 : 100000,
                                        .replay_files = 1};
    struct error error;

    if (wal_open(&options, &t->process.wal, &error) != 0)
        fail_msg("%s", error.message);
    t->process.cache = log_cache_create(4000u << prng_below(&t->prng, 6));
    flusher_limit_files(t->process.flusher, prng_below(&t->prng, 4) != 0);
}

void crash_open_journal(struct crash_test *t, struct env *env)
{
    struct journal_options journal_options = {.env = env, .path = "/journal"};
    struct error error;

    t->process.env = env;
    env->small_thresholds |= (unsigned)(prng_below(&t->prng, 4) != 0) << THRESHOLD_SEGMENT_INDEX;
    if (t->has_wal) {
        open_data_dir(t);
        journal_options.path = data_dir_journal_path(t->process.data_dir);
    }
    int status = journal_open(&journal_options, &t->process.journal, &error);
    if (status != 0)
        print_error("%s\n", error.message);
    assert_int_equal(status, 0);
    t->process.flusher = flusher_create(env, 4);
    if (t->has_wal)
        open_wal(t);
}

void crash_start_process(struct crash_test *t, struct env *env)
{
    crash_open_journal(t, env);
    crash_open_log(t);
    assert_false(t->recovery.corrupt);
}

void crash_end_process(struct crash_test *t)
{
    struct dead_process *g = memory_zalloc(sizeof(*g));

    g->process = t->process;
    g->next = dead_processes;
    dead_processes = g;
    t->process = (struct process){0};
}

/* ---- operations ---- */

static void on_appended(struct log_append_req *req, int status)
{
    struct crash_append *a = container_of(req, struct crash_append, req);
    struct crash_test *t = a->test;

    assert_true(status == 0 || t->failures > 0);
    assert_ptr_equal(a->env, t->process.env);
    if (status == 0 && a->state > t->acknowledged)
        t->acknowledged = a->state;
    free(a);
}

static struct slice make_data(const struct log_state *s, uint64_t id, uint64_t term, size_t padding)
{
    struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    unsigned char value[2048] = {0};
    struct batch_builder builder;
    struct bytes out;

    memcpy(value, &id, sizeof(id));
    bytes_init(&out);
    batch_builder_init(&builder);
    batch_builder_add(&builder, (int64_t)id, NULL, 0, value, sizeof(id) + padding, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    batch_stamp(out.data, end_offset(s), (int32_t)term);
    struct slice batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&out);
    return batch;
}

static struct log_entry make_entry(struct crash_test *t, struct log_state *s, bool control, uint64_t term)
{
    struct log_entry entry = {
        .index = s->first_index + s->n, .term = term, .kind = control ? LOG_BARRIER : LOG_DATA};
    uint64_t id = ++t->next_id;

    entry.bytes = control ? slice_copy(&id, sizeof(id)) : make_data(s, id, term, prng_below(&t->prng, 500));
    assert_true(s->n < MAX_ENTRIES);
    int64_t next_offset = end_offset(s) + (control ? 0 : 1);
    s->entries[s->n].id = id;
    s->entries[s->n].term = term;
    s->entries[s->n++].next_offset = next_offset;
    return entry;
}

void crash_append(struct crash_test *t, bool new_term)
{
    struct log_state *s = next_state(t);
    unsigned n = 1 + (unsigned)prng_below(&t->prng, 4);
    struct crash_append *a = memory_zalloc(sizeof(*a));
    struct log_entry entries[4];
    uint64_t term = new_term ? ++t->term : last_term(s);

    for (unsigned i = 0; i < n; i++)
        entries[i] = make_entry(t, s, (i == 0 && new_term) || prng_below(&t->prng, 10) == 0, term);
    a->test = t;
    a->env = t->process.env;
    a->state = t->count - 1;
    log_append(t->process.log, &a->req, entries, n, on_appended);
    for (unsigned i = 0; i < n; i++)
        slice_unref(&entries[i].bytes);
}

static void do_truncate(struct crash_test *t)
{
    struct log_state *s = submitted(t);

    if (s->n == 0)
        return;
    size_t back = 1 + (size_t)prng_below(&t->prng, prng_below(&t->prng, 3) == 0 ? s->n : 5);
    s = next_state(t);
    s->n -= back > s->n ? s->n : back;
    uint64_t index = s->first_index + s->n;
    if (index < log_first_index(t->process.log)) { /* Retention has already deleted this entry. */
        index = log_first_index(t->process.log);
        s->n = (size_t)(index - s->first_index);
    }
    log_truncate_suffix(t->process.log, index);
    crash_append(t, true);
}

void crash_reset(struct crash_test *t)
{
    struct log_state *s = next_state(t);

    s->first_index = 1 + prng_below(&t->prng, 2 * (s->first_index + s->n));
    s->first_term = ++t->term;
    s->first_offset = s->first_index == 1 ? 0 : (int64_t)prng_below(&t->prng, 1000);
    s->n = 0;
    log_reset(t->process.log, s->first_index, s->first_term, s->first_offset);
    crash_append(t, true);
}

static void do_prefix(struct crash_test *t)
{
    const struct log_state *s = submitted(t);
    int64_t start = log_start_offset(t->process.log);
    int64_t offset = start + (int64_t)prng_below(&t->prng, (uint64_t)(end_offset(s) - start) + 1);

    log_truncate_prefix(t->process.log, offset, log_durable_index(t->process.log));
}

void crash_random_operation(struct crash_test *t)
{
    uint64_t dice = prng_below(&t->prng, 100);

    if (submitted(t)->n > MAX_ENTRIES - 10 || t->count > MAX_STATES - 4)
        return;
    if (dice < 6)
        do_truncate(t);
    else if (dice < 7)
        crash_reset(t);
    else if (dice < 10)
        do_prefix(t);
    else
        crash_append(t, last_term(submitted(t)) == 0 || dice < 13);
}

/* ---- after a crash ---- */

struct found {
    struct log_state *state;
};

static int on_loaded(void *data, const struct log_entry *entry)
{
    struct log_state *s = ((struct found *)data)->state;
    struct slice bytes = entry->bytes;
    int64_t before = end_offset(s);
    uint64_t id = 0;

    assert_int_equal(entry->index, s->first_index + s->n);
    if (entry->kind == LOG_DATA) {
        struct batch_reader reader;
        struct record record;
        assert_int_equal(batch_reader_init(&reader, bytes.data, bytes.size, 1 << 20), 0);
        assert_int_equal(batch_reader_next(&reader, &record), 1);
        assert_int_equal(record.offset, before);
        memcpy(&id, record.value, sizeof(id));
        batch_reader_close(&reader);
    } else {
        assert_int_equal(bytes.size, sizeof(id));
        memcpy(&id, bytes.data, sizeof(id));
    }
    s->entries[s->n].id = id;
    s->entries[s->n].term = entry->term;
    s->entries[s->n++].next_offset = before + (entry->kind == LOG_DATA ? 1 : 0);
    slice_unref(&bytes);
    return 0;
}

static uint64_t id_at(const struct log_state *s, uint64_t index)
{
    return index >= s->first_index && index - s->first_index < s->n ? s->entries[index - s->first_index].id
                                                                    : 0;
}

/* Returns true if `found` equals `state`, except for a missing suffix or a prefix that retention deleted. */
static bool is_prefix(const struct log_state *found, const struct log_state *state)
{
    if (found->first_index < state->first_index && found->n > 0)
        return false;
    for (uint64_t i = found->first_index; i < found->first_index + found->n; i++)
        if (id_at(found, i) != id_at(state, i))
            return false;
    return true;
}

uint64_t crash_last_required_index(const struct crash_test *t, size_t k)
{
    const struct log_state *a = t->states[t->acknowledged];
    uint64_t last = a->first_index + a->n - 1;

    for (size_t j = t->acknowledged; j <= k; j++) {
        const struct log_state *s = t->states[j];
        if (s->first_index != a->first_index || s->first_term != a->first_term)
            return 0; /* The log was reset. */
        if (s->first_index + s->n - 1 < last)
            last = s->first_index + s->n - 1;
        while (last >= a->first_index && id_at(s, last) != id_at(a, last))
            last--;
    }
    return last;
}

/* Returns true if `found` matches a possible state and has the acknowledged entries up to `required_index`.
 * The operation after state `k` may be half done: a truncation may have removed segments without shortening
 * the last one. */
static bool is_allowed(const struct crash_test *t, const struct log_state *found, uint64_t required_index)
{
    for (size_t k = t->acknowledged; k < t->count; k++) {
        uint64_t least = crash_last_required_index(t, k + 1 < t->count ? k + 1 : k);
        if (least > required_index)
            least = required_index;
        if (is_prefix(found, t->states[k]) && (least == 0 || found->first_index + found->n - 1 >= least))
            return true;
    }
    return false;
}

/* Returns true if a reset was in flight. A reset deletes before it creates, so it can leave an empty log or
 * the oldest segments of the old one. */
static bool was_resetting(const struct crash_test *t)
{
    for (size_t k = t->acknowledged + 1; k < t->count; k++)
        if (t->states[k]->first_term != t->states[k - 1]->first_term)
            return true;
    return false;
}

int crash_load(struct crash_test *t, struct log_state *s)
{
    struct found found = {s};
    struct log *log = t->process.log;

    memset(s, 0, sizeof(*s));
    s->first_index = log_first_index(log);
    s->first_offset = log_start_offset(log);
    uint64_t before_first = s->first_index - t->states[t->acknowledged]->first_index;
    s->first_term = before_first == 0 ? t->states[t->acknowledged]->first_term : 0;
    int status = log_load(log, s->first_index, log_last_index(log), on_loaded, &found);
    if (status != 0)
        return status;
    assert_int_equal(end_offset(s), log_end_offset(log));
    if (s->n == 0)
        s->first_term = log_last_term(log);
    return 0;
}

void crash_check_states(struct crash_test *t, const struct log_state *s, uint64_t required_index)
{
    if (!is_allowed(t, s, required_index) && !was_resetting(t)) {
        const struct log_state *a = t->states[t->acknowledged];
        print_error("found %" PRIu64 " to %" PRIu64 ", acknowledged %" PRIu64 " to %" PRIu64 ", %zu states\n",
                    s->first_index, s->first_index + s->n - 1, a->first_index, a->first_index + a->n - 1,
                    t->count - t->acknowledged);
        fail();
    }
}

static void check_recovered_log(struct crash_test *t)
{
    struct log_state *s = memory_zalloc(sizeof(*s));

    assert_int_equal(crash_load(t, s), 0);
    crash_check_states(t, s, UINT64_MAX);
    crash_begin_states(t, s);
}

/* ---- test runs ---- */

/* Starts a truncation below the recorded durable index, a case that random timing rarely produces. */
static void truncate_below_durable_index(struct crash_test *t)
{
    /* Wait until the journal has recorded the durable index. The log and the journal each delay that by up to
     * one second. */
    sim_run_for(t->sim, 2500 * MS);
    do_truncate(t);
    sim_run_for(t->sim, prng_below(&t->prng, 2 * MS));
}

void crash_run_until_crash(struct crash_test *t)
{
    /* A quarter of the runs perform no operations. They check that recovery has synced the data that a killed
     * process left in the page cache. */
    unsigned operations = prng_below(&t->prng, 4) == 0 ? 0 : (unsigned)prng_below(&t->prng, 80);

    for (unsigned i = 0; i < operations; i++) {
        crash_random_operation(t);
        if (prng_below(&t->prng, 3) == 0)
            sim_run_for(t->sim, prng_below(&t->prng, prng_below(&t->prng, 10) == 0 ? 1500 * MS : 2 * MS));
    }
    if (operations > 0 && prng_below(&t->prng, 3) == 0)
        truncate_below_durable_index(t);
    else
        sim_run_for(t->sim, prng_below(&t->prng, 3 * MS));
    if (prng_below(&t->prng, 4) == 0) {
        /* Start a clean shutdown, which the crash may interrupt at any point. */
        log_close(t->process.log, true, NULL, NULL);
        sim_run_for(t->sim, prng_below(&t->prng, 10 * MS));
    }
    if (prng_below(&t->prng, 4) == 0)
        sim_host_kill(t->host);
    else
        sim_host_crash(t->host);
    crash_end_process(t);
}

void crash_and_recover(struct crash_test *t)
{
    crash_run_until_crash(t);
    crash_start_process(t, sim_host_restart(t->host));
    assert_int_equal(t->failures, 0);
    check_recovered_log(t);
}

static void run(uint64_t seed, bool has_wal, void (*test)(struct crash_test *t))
{
    struct crash_test t = {.has_wal = has_wal};

    printf("seed %" PRIu64 "\n", seed);
    prng_init(&t.prng, seed);
    t.sim = sim_create(seed);
    t.host = sim_host_create(t.sim, "node");
    t.states[t.count++] = memory_zalloc(sizeof(struct log_state));
    t.states[0]->first_index = 1;
    crash_start_process(&t, sim_host_env(t.host));
    test(&t);
    sim_host_kill(t.host);
    crash_end_process(&t);
    sim_destroy(t.sim);
    clear_states(&t);
}

void crash_run(uint64_t seed, void (*test)(struct crash_test *t))
{
    run(seed, false, test);
}

void crash_run_with_wal(uint64_t seed, void (*test)(struct crash_test *t))
{
    run(seed, true, test);
}
