/* Tests the queue log of transient queues. */
#include "node/queue/log/memory_log.h"
#include "tests/sim/env/env_sim.h"

#include "tests/runner/c_test.h"

enum { NOW_MS = 5000, PENDING = 1, BUDGET_BYTES = 40000 };

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct memory_log_budget budget;
    struct queue_log *log;
    char events[64]; /* One letter per event: see the listener. */
    int64_t held_offset;
    bool is_held_alone; /* The offsets after held_offset are not needed. */
    int admission;
    bool plans_entry;
};

struct request {
    struct produce_req req;
    struct queue_read read;
    int status;
    int64_t first_offset;
    struct fixture *to_destroy;
};

static void note(void *data, const char *event)
{
    struct fixture *f = data;
    if (strlen(f->events) + 1 < sizeof f->events)
        strcat(f->events, event);
}

static int on_batch_applied(void *data, uint64_t index, const struct batch_header *header,
                            const struct slice *batch)
{
    (void)index;
    assert_true(batch_crc_ok(batch->data, header) && batch_is_log_append_time(header));
    assert_int_equal(header->max_timestamp_ms, NOW_MS);
    note(data, "B");
    return 0;
}

static int on_state_applied(void *data, uint64_t index, const void *entry, size_t size)
{
    (void)index;
    assert_memory_equal(entry, "state", size);
    note(data, "S");
    return 0;
}

static int64_t held_offset(void *data, int64_t overdue_offset)
{
    (void)overdue_offset;
    return ((struct fixture *)data)->held_offset;
}

static bool is_held(void *data, int64_t first, int64_t end)
{
    const struct fixture *f = data;
    return end > f->held_offset && (!f->is_held_alone || first <= f->held_offset);
}

static void on_leading(void *data, bool leads, uint64_t term)
{
    (void)term;
    note(data, leads ? "+" : "-");
}

static int admit(void *data, struct produce_req *req, const struct batch_header *header,
                 const struct slice *batch)
{
    (void)req, (void)header, (void)batch;
    note(data, "a");
    return ((struct fixture *)data)->admission;
}

static const struct bytes *no_tied_entry(void *data)
{
    (void)data;
    return NULL;
}

static void on_batch_proposed(void *data, const struct batch_header *header, const struct slice *batch)
{
    (void)header, (void)batch;
    note(data, "b");
}

static void plan(void *data)
{
    struct fixture *f = data;
    note(f, "p");
    if (f->plans_entry)
        assert_int_equal(f->log->ops->propose(f->log, "state", 5), 0);
}

static int64_t time_ms(void *data)
{
    (void)data;
    return NOW_MS;
}

static void start(struct fixture *f)
{
    static const struct queue_log_listener listener = {.batch_applied = on_batch_applied,
                                                       .state_applied = on_state_applied,
                                                       .held_offset = held_offset,
                                                       .is_held = is_held,
                                                       .leading = on_leading,
                                                       .admit = admit,
                                                       .tied_entry = no_tied_entry,
                                                       .batch_proposed = on_batch_proposed,
                                                       .plan = plan};
    *f = (struct fixture){.sim = sim_create(1)};
    f->host = sim_host_create(f->sim, "node");
    struct env *env = sim_host_env(f->host);
    f->budget = (struct memory_log_budget){env, .directory = "/spill", .limit_bytes = BUDGET_BYTES};
    memory_log_budget_init(&f->budget);
    f->log = memory_log_create(
        &(struct memory_log_options){.env = env, .name = "q", .budget = &f->budget, .time_ms = time_ms});
    f->log->listener = &listener;
    f->log->listener_data = f;
    memory_log_start(f->log);
}

static void destroy_log(struct fixture *f)
{
    if (f->log == NULL)
        return;
    memory_log_stop(f->log);
    memory_log_destroy(f->log);
    f->log = NULL;
}

static void count_file(void *count, const char *name)
{
    (void)name;
    ++*(unsigned *)count;
}

static void stop(struct fixture *f)
{
    destroy_log(f);
    assert_true(f->budget.used_bytes == 0 && f->budget.spilled_bytes == 0);
    unsigned files = 0;
    sim_run_for(f->sim, 1000000000);
    env_dir_list(f->budget.env, f->budget.directory, count_file, &files);
    assert_int_equal(files, 0);
    sim_destroy(f->sim);
}

static void run(struct fixture *f)
{
    sim_run_for(f->sim, 1000000);
}

/* Returns a batch of one record of 1000 bytes. A negative sequence selects no producer. */
static struct slice build(int32_t sequence)
{
    static const char body[1000];
    struct batch_builder builder;
    struct bytes out = {0};
    struct batch_options options = {.producer_id = sequence >= 0 ? 9 : -1, .base_sequence = sequence};
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1, NULL, 0, body, sizeof body, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    struct slice batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&out);
    return batch;
}

static void on_appended(struct produce_req *req, int status)
{
    struct request *r = req->data;
    r->status = status;
    if (r->to_destroy != NULL)
        destroy_log(r->to_destroy);
}

static void submit_batch(struct fixture *f, struct request *r, struct slice batch)
{
    *r = (struct request){.req.data = r, .status = PENDING};
    f->log->ops->append(f->log, &r->req, &batch, on_appended);
    assert_int_equal(r->status, PENDING);
    assert_int_equal(batch.owner->references, 1);
    slice_unref(&batch);
}

static int append(struct fixture *f, struct request *r, int32_t sequence)
{
    submit_batch(f, r, build(sequence));
    run(f);
    return r->status;
}

static void on_read(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct request *r = read->data;
    r->status = status;
    r->first_offset = count > 0 ? (int64_t)load_be64(slices[0].data) : -1;
}

static void submit_read(struct fixture *f, struct request *r, int64_t offset)
{
    *r = (struct request){.read = {.data = r, .cb = on_read}, .status = PENDING};
    f->log->ops->read(f->log, &r->read, offset, 1, false);
}

TEST(test_commit_of_one_iteration_applies_entries_in_order)
{
    struct fixture f;
    struct request first, second;
    start(&f);
    f.plans_entry = true;
    struct slice tied = build(-1);
    submit_batch(&f, &first, build(0));
    assert_int_equal(f.log->ops->propose_tied(f.log, "state", 5, &tied), 0);
    slice_unref(&tied);
    assert_int_equal(append(&f, &second, 1), 0);
    assert_string_equal(f.events, "+abbabpBSBBS");
    assert_int_equal(second.req.base_offset, 2);
    assert_int_equal(second.req.log_append_time_ms, NOW_MS);
    assert_int_equal(f.log->ops->stable_offset(f.log), 3);
    stop(&f);
}

TEST(test_append_resent_batch_is_stored_once)
{
    struct fixture f;
    struct request original, r;
    start(&f);
    assert_int_equal(append(&f, &r, 1), ERR_OUT_OF_ORDER_SEQUENCE);
    submit_batch(&f, &original, build(0));
    assert_int_equal(append(&f, &r, 0), 0);
    assert_true(r.req.duplicate && !original.req.duplicate);
    assert_int_equal(r.req.base_offset, 0);
    assert_string_equal(f.events, "+abpB");
    for (int32_t sequence = 1; sequence <= 5; sequence++)
        assert_int_equal(append(&f, &r, sequence), 0);
    assert_int_equal(append(&f, &r, 0), ERR_DUPLICATE_SEQUENCE);
    stop(&f);
}

TEST(test_append_rejected_batch_keeps_its_sequence)
{
    struct fixture f;
    struct request r;
    start(&f);
    struct slice corrupt = build(0);
    corrupt.data[100] ^= 1;
    submit_batch(&f, &r, corrupt);
    run(&f);
    assert_int_equal(r.status, ERR_CORRUPT);
    f.admission = ERR_QUEUE_LOADING;
    assert_int_equal(append(&f, &r, 0), ERR_QUEUE_LOADING);
    f.admission = 0;
    assert_int_equal(append(&f, &r, 0), 0);
    assert_false(r.req.duplicate);
    stop(&f);
}

static int64_t read_at(struct fixture *f, int64_t offset)
{
    struct request r;
    submit_read(f, &r, offset);
    sim_run_for(f->sim, 10000000);
    return r.status != 0 ? r.status : r.first_offset;
}

TEST(test_backlog_beyond_the_budget_is_read_from_files)
{
    struct fixture f;
    struct request r, canceled;
    start(&f);
    for (int i = 0; i < 100; i++)
        assert_int_equal(append(&f, &r, -1), 0);
    assert_true(f.budget.used_bytes < BUDGET_BYTES * 3 / 4 && f.budget.spilled_bytes > 80000);
    for (int64_t offset = 0; offset < 100; offset++)
        assert_int_equal(read_at(&f, offset), offset);
    assert_int_equal(sim_disk_flip(f.host, "/spill/q.0", 500), 0);
    assert_int_equal(read_at(&f, 0), ERR_CORRUPT);
    f.held_offset = 50;
    assert_int_equal(append(&f, &r, -1), 0);
    assert_int_equal(read_at(&f, 2), ERR_OFFSET_OUT_OF_RANGE);
    assert_in_range(f.budget.spilled_bytes, 30000, 50000);
    submit_read(&f, &canceled, 50);
    f.log->ops->stop_read(f.log, &canceled.read);
    submit_read(&f, &r, 50);
    stop(&f);
    assert_true(canceled.status == PENDING && r.status == ERR_UNKNOWN_QUEUE);
}

TEST(test_full_disk_blocks_only_the_log_with_a_backlog)
{
    struct fixture f;
    struct request r;
    start(&f);
    sim_disk_fail_writes(f.host, 1000000);
    int stored = 0;
    while (append(&f, &r, -1) == 0)
        stored++;
    assert_int_equal(r.status, ERR_READ_ONLY);

    struct queue_log *full = f.log;
    f.log = memory_log_create(&(struct memory_log_options){
        .env = f.budget.env, .name = "other", .budget = &f.budget, .time_ms = time_ms});
    f.log->listener = full->listener;
    f.log->listener_data = &f;
    memory_log_start(f.log);
    assert_int_equal(append(&f, &r, -1), 0);
    destroy_log(&f);

    f.log = full;
    sim_disk_fail_writes(f.host, 0);
    sim_run_for(f.sim, 1000000000);
    assert_int_equal(append(&f, &r, -1), 0);
    for (int64_t offset = 0; offset <= stored; offset++)
        assert_int_equal(read_at(&f, offset), offset);
    stop(&f);
}

TEST(test_append_behind_one_held_batch_never_fills_the_log)
{
    struct fixture f;
    struct request r;
    start(&f);
    f.is_held_alone = true;
    for (int i = 0; i < 100; i++)
        assert_int_equal(append(&f, &r, -1), 0);
    assert_in_range(f.budget.used_bytes, 2000, 3000);
    submit_read(&f, &r, 0);
    run(&f);
    assert_int_equal(r.first_offset, 0);
    submit_read(&f, &r, 50);
    run(&f);
    assert_int_equal(r.first_offset, 99);
    f.held_offset = 100;
    assert_int_equal(append(&f, &r, -1), 0);
    assert_int_equal(f.log->ops->start_offset(f.log), 100);
    stop(&f);
}

TEST(test_stop_with_pending_append_fails_it)
{
    struct fixture f;
    struct request r;
    start(&f);
    submit_batch(&f, &r, build(0));
    memory_log_stop(f.log);
    assert_int_equal(r.status, ERR_UNKNOWN_QUEUE);
    assert_int_equal(append(&f, &r, 0), ERR_UNKNOWN_QUEUE);
    assert_string_equal(f.events, "+ab-");
    stop(&f);
}

TEST(test_destroy_from_callback_completes_other_appends)
{
    struct fixture f;
    struct request first, second;
    start(&f);
    submit_batch(&f, &first, build(0));
    first.to_destroy = &f;
    assert_int_equal(append(&f, &second, 1), 0);
    assert_null(f.log);
    stop(&f);
}
