/* Runs a bucket on the simulator's S3 server and on a simulated directory. */
#include "node/bucket/bucket.h"
#include "node/bucket/envelope.h"
#include "node/env/env_ops.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/run_until.h"
#include "tests/unit/seed.h"
#include <string.h>

enum { PENDING = 1, FRAME = ENVELOPE_CONTENT_BYTES };

static uint64_t seed;
static struct sim *sim;
static struct sim_host *host;
static struct sim_bucket *server;
static struct archive_config config;
static struct bucket *bucket;

struct request {
    struct bucket_req req;
    int status;
    size_t count;
    char first[BUCKET_NAME_SIZE], last[BUCKET_NAME_SIZE];
};
static struct request r;

static const char *protection; /* The result of the guard. */

static const char *guard(void *data, const char *name)
{
    (void)data, (void)name;
    return protection;
}

static void open_bucket(void)
{
    const struct bucket_options options = {.env = sim_host_env(host), .url = config.url, .config = &config};
    assert_int_equal(bucket_open(&options, &bucket, NULL), 0);
}

static int set_up(void **state)
{
    sim = sim_create(seed);
    host = sim_host_create(sim, "node");
    server = sim_bucket_create();
    sim_bucket_attach(server, host);
    sim_bucket_configure(&config);
    if (*state != NULL)
        strcpy(config.url, *state);
    open_bucket();
    return 0;
}

static int tear_down(void **)
{
    bucket_close(bucket);
    sim_run_for(sim, 100 * NS_PER_S);
    sim_destroy(sim);
    sim_bucket_destroy(server);
    return 0;
}

static void on_done(struct bucket_req *req, int status)
{
    struct request *q = req->data;
    assert_int_equal(q->status, PENDING);
    q->status = status;
    q->count = req->name_count;
    if (req->name_count > 0) {
        strcpy(q->first, req->names[0]);
        strcpy(q->last, req->names[req->name_count - 1]);
    }
}

static struct bucket_req *prepare(struct request *q)
{
    *q = (struct request){.req.data = q, .status = PENDING};
    return &q->req;
}

static bool is_done(void *data)
{
    return ((struct request *)data)->status != PENDING;
}

static int await(struct request *q)
{
    assert_true(sim_run_until(sim, 600 * NS_PER_S, is_done, q));
    return q->status;
}

static struct slice pattern(size_t size, unsigned first)
{
    struct buf *b = buf_create(size);
    for (size_t i = 0; i < size; i++)
        b->data[i] = (unsigned char)((first + i) % 251);
    return (struct slice){b, b->data, size};
}

static int put(const char *name, size_t size)
{
    bucket_put(bucket, prepare(&r), name, pattern(size, 0), on_done);
    assert_int_equal(r.status, PENDING);
    return await(&r);
}

/* Checks that a successful read returns `expected` bytes of the pattern. */
static int get(const char *name, unsigned position, size_t size, size_t expected)
{
    bucket_get(bucket, prepare(&r), name, position, size, on_done);
    if (await(&r) == 0) {
        struct slice wanted = pattern(expected, position);
        assert_int_equal(r.req.content.size, expected);
        assert_memory_equal(r.req.content.data, wanted.data, expected);
        slice_unref(&wanted);
        slice_unref(&r.req.content);
    }
    return r.status;
}

static int list(const char *folder, const char *after)
{
    bucket_list(bucket, prepare(&r), folder, after, on_done);
    return await(&r);
}

static int probe(void)
{
    bucket_probe(bucket, prepare(&r), on_done);
    return await(&r);
}

#define TEST_ON_BOTH(name)                                                                                   \
    TEST_CASE(#name " on S3", name, set_up, tear_down, NULL);                                                \
    TEST_CASE(#name " on a directory", name, set_up, tear_down, "file:///archive/");                         \
    TEST_FUNCTION(name)

#define TEST_ON_S3(name)                                                                                     \
    TEST_CASE(#name " on S3", name, set_up, tear_down, NULL);                                                \
    TEST_FUNCTION(name)

#define TEST_ON_DIRECTORY(name)                                                                              \
    TEST_CASE(#name " on a directory", name, set_up, tear_down, "file:///archive/");                         \
    TEST_FUNCTION(name)

TEST_ON_BOTH(test_objects_of_any_size_are_read_whole_and_in_ranges)
{
    static const unsigned sizes[] = {0, 1, FRAME - 1, FRAME, FRAME + 1, 2 * FRAME, 17 * FRAME + 3};
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        unsigned size = sizes[i];
        char name[BUCKET_NAME_SIZE];
        snprintf(name, sizeof name, "data/%u", size);
        assert_int_equal(get(name, 0, BUCKET_WHOLE, 0), ERR_NOT_FOUND);
        assert_int_equal(put(name, size), 0);
        assert_int_equal(get(name, 0, BUCKET_WHOLE, size), 0);
        assert_int_equal(get(name, size, 1, 0), ERR_CORRUPT);
        assert_int_equal(get(name, size + 2 * FRAME, 1, 0), ERR_CORRUPT);
        assert_non_null(strstr(r.req.error.message, name));
        for (unsigned round = 0; size > 0 && round < 4; round++) {
            unsigned position = (unsigned)sim_random(sim, size);
            size_t length = round == 0 ? size - position : 1 + sim_random(sim, size - position);
            assert_int_equal(get(name, position, length, length), 0);
        }
    }
    assert_int_equal(get("data/1", 0, BUCKET_OBJECT_MAX_BYTES + 1, 0), ERR_CORRUPT);
}

TEST_ON_BOTH(test_deletion_fails_without_the_consent_of_a_guard)
{
    assert_int_equal(put("cuts/1", 1), 0);
    protection = "it is claimed";
    for (unsigned i = 0; i < 2; i++) {
        bucket_delete(bucket, prepare(&r), "cuts/1", on_done);
        assert_int_equal(await(&r), ERR_UNREACHABLE);
        bucket_set_guard(bucket, guard, NULL);
    }
    protection = NULL;
    assert_int_equal(list("cuts/", ""), 0);
    assert_int_equal(r.count, 1);
}

TEST_ON_BOTH(test_listing_continues_after_a_name_and_omits_deleted_objects)
{
    char name[BUCKET_NAME_SIZE];
    assert_int_equal(list("cuts/", ""), 0);
    assert_int_equal(r.count, 0);
    assert_int_equal(put("data/0", 1), 0);
    for (unsigned i = 0; i < 120; i++) {
        snprintf(name, sizeof name, "cuts/%03u", i);
        assert_int_equal(put(name, 1), 0);
    }
    bucket_set_guard(bucket, guard, NULL);
    for (unsigned i = 0; i < 2; i++) {
        bucket_delete(bucket, prepare(&r), "cuts/010", on_done);
        assert_int_equal(await(&r), 0);
    }
    size_t count = 0;
    strcpy(name, "cuts/009");
    do {
        assert_int_equal(list("cuts/", name), 0);
        assert_true(count > 0 || strcmp(r.first, "cuts/011") == 0);
        count += r.count;
        strcpy(name, r.last);
    } while (r.req.has_more);
    assert_int_equal(count, 109);
    assert_string_equal(name, "cuts/119");
}

TEST_ON_BOTH(test_exactly_one_writer_creates_an_object_despite_faults)
{
    sim_bucket_set_faults(server, (struct sim_bucket_faults){.latency_max_ns = 50 * NS_PER_MS,
                                                             .errors = 50000,
                                                             .lost_responses = 100000,
                                                             .late_writes = 50000});
    for (unsigned round = 0; round < 50; round++) {
        struct request writers[3];
        char name[BUCKET_NAME_SIZE];
        unsigned winners = 0;
        snprintf(name, sizeof name, "cuts/%u", round);
        for (unsigned i = 0; i < 3; i++)
            bucket_create(bucket, prepare(&writers[i]), name, pattern(10 + i, 0), on_done);
        for (unsigned i = 0; i < 3; i++) {
            if (await(&writers[i]) != ERR_EXISTS) {
                assert_int_equal(writers[i].status, 0);
                assert_int_equal(get(name, 0, BUCKET_WHOLE, 10 + i), 0);
                winners++;
            }
        }
        assert_int_equal(winners, 1);
    }
}

TEST_ON_BOTH(test_probe_passes_once_and_leaves_nothing)
{
    assert_int_equal(probe(), 0);
    assert_int_equal(list("probe/", ""), 0);
    assert_int_equal(r.count, 0);
    sim_bucket_set_faults(server, (struct sim_bucket_faults){.is_down = true});
    assert_int_equal(probe(), 0);
}

TEST_ON_BOTH(test_requests_can_be_canceled_at_any_time)
{
    assert_int_equal(put("data/large", 2 * FRAME), 0);
    sim_bucket_set_faults(server, (struct sim_bucket_faults){.errors = 200000});
    for (uint64_t delay_ns = 1000; delay_ns < 20 * NS_PER_MS; delay_ns += delay_ns / 2) {
        struct request q[4];
        int statuses[4];
        bucket_put(bucket, prepare(&q[0]), "data/new", pattern(FRAME, 0), on_done);
        bucket_create(bucket, prepare(&q[1]), "data/large", pattern(FRAME, 0), on_done);
        bucket_probe(bucket, prepare(&q[2]), on_done);
        bucket_get(bucket, prepare(&q[3]), "data/large", 0, BUCKET_WHOLE, on_done);
        sim_run_for(sim, delay_ns);
        for (size_t i = 0; i < 4; i++) {
            bucket_req_stop(&q[i].req);
            statuses[i] = q[i].status;
        }
        bucket_close(bucket);
        open_bucket();
        sim_run_for(sim, 30 * NS_PER_S);
        for (size_t i = 0; i < 4; i++)
            assert_int_equal(q[i].status, statuses[i]);
        slice_unref(&q[3].req.content);
    }
}

/* ---- S3 ---- */

TEST_ON_S3(test_probe_rejects_a_server_that_ignores_conditions)
{
    sim_bucket_set_faults(server, (struct sim_bucket_faults){.ignores_conditions = true});
    assert_int_equal(probe(), ERR_UNSUPPORTED);
    assert_non_null(strstr(r.req.error.message, "If-None-Match"));
}

TEST_ON_S3(test_outage_ends_a_request_after_the_patience)
{
    static const struct sim_bucket_faults outages[] = {{.is_down = true}, {.errors = 1000000}};
    for (size_t i = 0; i < 2; i++) {
        uint64_t start_ns = sim_now_ns(sim), puts = sim_bucket_counts(server).puts;
        sim_bucket_set_faults(server, outages[i]);
        assert_int_equal(put("data/a", 1), ERR_UNREACHABLE);
        assert_in_range((sim_now_ns(sim) - start_ns) / NS_PER_MS, BUCKET_PATIENCE_MS - 1,
                        BUCKET_PATIENCE_MS + 3000);
        assert_in_range(sim_bucket_counts(server).puts - puts, 2, 30);
    }
}

TEST_ON_S3(test_corruption_affects_only_its_frame)
{
    assert_int_equal(put("data/a", 3 * FRAME), 0);
    assert_true(sim_bucket_corrupt(server, "data/a", ENVELOPE_FRAME_BYTES + 100));
    assert_int_equal(get("data/a", 0, BUCKET_WHOLE, 0), ERR_CORRUPT);
    assert_int_equal(get("data/a", FRAME - 1, 2, 0), ERR_CORRUPT);
    assert_int_equal(get("data/a", 0, FRAME, FRAME), 0);
    assert_int_equal(get("data/a", 2 * FRAME, FRAME, FRAME), 0);
}

/* ---- a directory ---- */

TEST_ON_DIRECTORY(test_written_object_survives_a_power_failure)
{
    for (unsigned round = 0; round < 10; round++) {
        char name[BUCKET_NAME_SIZE];
        snprintf(name, sizeof name, "folder%u/a", round);
        (round % 2 == 0 ? bucket_put : bucket_create)(bucket, prepare(&r), name, pattern(5000, 0), on_done);
        assert_int_equal(await(&r), 0);
        bucket_close(bucket);
        sim_host_crash(host);
        sim_host_restart(host);
        open_bucket();
        assert_int_equal(get(name, 0, BUCKET_WHOLE, 5000), 0);
    }
}

TEST_ON_DIRECTORY(test_large_object_is_synced_in_chunks)
{
    assert_int_equal(put("data/first", 1), 0);
    uint64_t syncs = sim_disk_sync_count(host);
    assert_int_equal(put("data/large", 2 << 20), 0);
    assert_int_equal(sim_disk_sync_count(host) - syncs, 5 + 1 /* The folder. */);
}

TEST_ON_DIRECTORY(test_object_without_its_last_frame_is_corrupt)
{
    struct env_file *file;
    assert_int_equal(put("data/a", 2 * FRAME), 0);
    assert_int_equal(env_file_open(sim_host_env(host), "/archive/data/a", ENV_WRITE, &file), 0);
    assert_int_equal(env_file_truncate(file, ENVELOPE_FRAME_BYTES), 0);
    env_file_close(sim_host_env(host), file);
    assert_int_equal(get("data/a", 0, BUCKET_WHOLE, 0), ERR_CORRUPT);
}

TEST_ON_DIRECTORY(test_missing_mount_is_no_empty_archive)
{
    bucket_close(bucket);
    strcpy(config.url, "file:///mount/archive");
    open_bucket();
    assert_int_equal(list("cuts/", ""), ERR_UNREACHABLE);
    assert_int_equal(put("cuts/1", 1), ERR_UNREACHABLE);
    assert_non_null(strstr(r.req.error.message, "/mount/archive does not exist"));
}

static struct env_work *hung_jobs[100];
static size_t hung_count;

static void hang(struct env *env, struct env_work *job)
{
    (void)env;
    hung_jobs[hung_count++] = job;
}

TEST_ON_DIRECTORY(test_hung_directory_occupies_a_limited_number_of_its_own_workers)
{
    struct env *env = sim_host_env(host);
    const struct env_ops *healthy = env->ops;
    struct env_ops hanging = *healthy;
    hanging.shared_dir_work = hang;
    env->ops = &hanging;
    for (unsigned i = 0; i < 20; i++)
        assert_int_equal(put("data/a", 1), ERR_UNREACHABLE);
    assert_non_null(strstr(r.req.error.message, "does not respond"));
    assert_int_equal(hung_count, 8);
    env->ops = healthy;
    while (hung_count > 0)
        healthy->work(env, hung_jobs[--hung_count]);
    assert_int_equal(put("data/b", 1), 0);
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
