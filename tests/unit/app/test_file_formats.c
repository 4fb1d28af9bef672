/* Tests each row of the table of file formats with its real writer and reader. The linker wraps
 * file_format_of, so that a writer can imitate a later version. */
#include "node/archive/remote/location.h"
#include "node/archive/restore/staging.h"
#include "node/base/file_format.h"
#include "node/env/decode_pool.h"
#include "node/queue/dedup/id_run.h"
#include "node/queue/history/event_store.h"
#include "node/queue/records/side_file.h"
#include "node/queue/stream/pager_file.h"
#include "node/storage/directory/address_book.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/journal/journal_internal.h"
#include "node/storage/small_file.h"
#include "node/storage/trace/trace_file.h"
#include "node/storage/wal/wal_file.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

static struct sim *sim;
static struct env *env;
static char directory[] = "/data", message[1024];
static struct bytes content;
static enum file_kind later_kind = FILE_KINDS;

struct file_format __real_file_format_of(enum file_kind kind);
struct file_format __wrap_file_format_of(enum file_kind kind);

struct file_format __wrap_file_format_of(enum file_kind kind)
{
    struct file_format format = __real_file_format_of(kind);
    format.version += kind == later_kind;
    return format;
}

/* Takes the status of the write, and returns to the present version. */
static void written(int status)
{
    assert_int_equal(status, 0);
    later_kind = FILE_KINDS;
}

/* ---- round trips, which return the reader's status, or ERR_CORRUPT if it has ignored the file ---- */

static int identity(void)
{
    struct identity id = {.feature_level = FEATURE_LEVEL_MIN};
    written(identity_write(env, directory, &id));
    return identity_read(env, "/data/identity", &id);
}

static int addresses(void)
{
    struct address_book book = {0};
    written(address_book_write(env, directory, &book));
    return address_book_read(env, directory, &book);
}

static int cores(void)
{
    written(core_dirs_write_wanted(env, directory, 2));
    return core_dirs_read_wanted(env, directory) == 2 ? 0 : ERR_CORRUPT;
}

static int remote_location(void)
{
    Flotilla__Remote__Location location = FLOTILLA__REMOTE__LOCATION__INIT;
    const struct location_access elsewhere = {.url = "/other"};
    location.url = directory;
    written(location_file_write(env, directory, &location));
    return location_file_is_readable(env, directory, &elsewhere, NULL) ? ERR_CORRUPT : 0;
}

static int restore_state(void)
{
    struct staging staging = {0};
    written(staging_change(env, directory, staging.state, (struct staging_state){.step = STAGING_FILLING}));
    return staging_open(env, directory, (struct rpc_restore){0}, &staging, NULL);
}

static int wal_pointer(void)
{
    char path[FORMAT_PATH_MAX];
    struct wal_region region = {0};
    written(wal_pointer_write(env, directory, 1, &region));
    wal_file_path(path, directory, 1);
    return wal_pointer_read(env, path, &region);
}

static int journal(void)
{
    struct journal_header header = {0};
    journal_header_encode(&content, header);
    written(0);
    return journal_header_decode(content.data, content.size, &header);
}

static int wal(void)
{
    unsigned char payload[JOURNAL_WAL_SIZE];
    struct journal_record record = journal_wal_record(payload, &(struct journal_wal){0});
    struct reader r;
    journal_record_encode(&content, record.type, 0, payload, sizeof payload);
    written(0);
    reader_init(&r, content.data, content.size);
    int result = journal_record_decode(&r, &record);
    return result == 1 ? 0 : result;
}

static int sparse_index(void)
{
    struct segment_header header = {0};
    format_index_header_encode(&content, &header);
    written(0);
    return format_index_header_decode(content.data, content.size, &header);
}

static int clean_marker(void)
{
    struct clean_marker marker = {0};
    format_marker_encode(&content, &marker);
    written(0);
    return format_marker_decode(content.data, content.size, &marker);
}

static int trace_index(void)
{
    const struct segment segment = {.header.base_index = 1};
    struct decode_job job = {.max_bytes = SIZE_MAX};
    batch_control_encode(&content,
                         &(struct batch_control){.type = BATCH_CONTROL_BARRIER, .index = 1, .term = 1});
    struct trace_source source = {env, directory, &segment, NULL, content.size, BATCH_MAX_SIZE, &job};
    assert_int_equal(small_file_write(env, "/data/log", &content), 0);
    assert_int_equal(env_file_open(env, "/data/log", ENV_READ, &source.batches), 0);
    struct trace_extent extent = trace_file_read(&source, NULL);
    written(trace_file_extend(&source, &extent, 1, content.size));
    extent = trace_file_read(&source, NULL);
    env_file_close(env, source.batches);
    return extent.file_bytes > 0 ? 0 : ERR_CORRUPT;
}

static int side_index(void)
{
    const struct side_directory d = {env, directory, 1};
    struct side_run *run = side_run_create(0), **runs;
    size_t count;
    side_run_add(run, &(struct message_facts){.due_ms = 1}, &(struct log_fragment){.size = 1});
    side_run_seal(run);
    written(side_file_write(&d, run));
    side_run_unref(run);
    side_file_load_all(&d, &runs, &count);
    if (count > 0)
        side_run_unref(runs[0]);
    free(runs);
    return count > 0 ? 0 : ERR_CORRUPT;
}

static int run_pager_job(enum pager_job_kind kind)
{
    struct pager_job *job = memory_zalloc(sizeof *job + sizeof directory);
    job->kind = kind;
    job->env = env;
    job->page_size = PAGE_SIZE_SMALL;
    strcpy(job->directory, directory);
    pager_job_run(&job->work);
    int status = job->status;
    bytes_close(&job->root);
    free(job);
    return status;
}

static int subject_index(void)
{
    written(run_pager_job(JOB_CHECKPOINT));
    return run_pager_job(JOB_LOAD);
}

static int id_index(void)
{
    const struct id_directory d = {env, directory, ".ids", ID_RUN_FAN_IN};
    struct id_writer writer = {.run.count = 1};
    written(id_run_write(&d, &writer, &content));
    return id_run_read(&d, &writer.run, 0, 1, &content);
}

static int64_t no_time(void *data)
{
    (void)data;
    return 0;
}

static bool on_event(void *status, const struct stored_event *event)
{
    (void)event;
    *(int *)status = 0;
    return true;
}

static void on_store_closed(void *data)
{
    (void)data;
}

static void on_searched(void *status)
{
    (void)status;
}

static int message_history(void)
{
    const uint64_t pause_ns = UINT64_C(5000000000);
    struct metrics metrics;
    int status = ERR_CORRUPT;
    metrics_init(&metrics);
    struct event_store *store = event_store_open(
        &(struct event_store_options){env, &metrics, NULL, directory, 1 << 20, 60000, no_time, NULL});
    message_event_encode(&(struct message_event){MESSAGE_DELIVERED, .end = 1}, &content);
    event_store_add(store, 1, &(struct stored_event){.data = content.data, .size = content.size});
    sim_run_for(sim, pause_ns);
    written(0);
    event_search_start(store,
                       &(struct event_query){&(struct event_key){0}, 1, 0, on_event, on_searched, &status});
    sim_run_for(sim, pause_ns);
    event_store_close(store, on_store_closed, NULL);
    sim_run_for(sim, pause_ns);
    metrics_close(&metrics);
    return status;
}

static int (*const round_trips[FILE_KINDS])(void) = {
    [FILE_IDENTITY] = identity,
    [FILE_ADDRESSES] = addresses,
    [FILE_CORES] = cores,
    [FILE_REMOTE_LOCATION] = remote_location,
    [FILE_RESTORE_STATE] = restore_state,
    [FILE_WAL_POINTER] = wal_pointer,
    [FILE_JOURNAL] = journal,
    [FILE_WAL] = wal,
    [FILE_INDEX] = sparse_index,
    [FILE_CLEAN_MARKER] = clean_marker,
    [FILE_TRACE_INDEX] = trace_index,
    [FILE_SIDE_INDEX] = side_index,
    [FILE_SUBJECT_INDEX] = subject_index,
    [FILE_ID_INDEX] = id_index,
    [FILE_MESSAGE_HISTORY] = message_history,
};

static void expect_round_trip(enum file_kind kind, int expected)
{
    sim = sim_create(1);
    env = sim_host_env(sim_host_create(sim, "n1"));
    assert_int_equal(env_dir_create(env, directory), 0);
    assert_true(round_trips[kind] != NULL);
    bytes_init(&content);
    int status = round_trips[kind]();
    if (status != expected)
        fail_msg("%s: %s instead of %s", file_format_of(kind).magic, error_name(status),
                 error_name(expected));
    bytes_close(&content);
    sim_destroy(sim);
}

/* ---- tests ---- */

TEST(test_file_of_later_version_is_rejected_unless_it_is_derived)
{
    for (enum file_kind kind = 0; kind < FILE_KINDS; kind++) {
        expect_round_trip(kind, 0);
        later_kind = kind;
        expect_round_trip(kind, file_format_of(kind).is_derived ? ERR_CORRUPT : ERR_UNSUPPORTED_VERSION);
    }
}

/* Returns a file of the source tree with a terminator. It is valid until the next call. */
static const char *read_source(const char *name, size_t *size)
{
    static char text[1 << 18];
    snprintf(text, sizeof text, "%s/../../%s", GOLDEN_DIR, name);
    FILE *in = fopen(text, "r");
    assert_non_null(in);
    *size = fread(text, 1, sizeof text - 1, in);
    text[*size] = '\0';
    fclose(in);
    return text;
}

TEST(test_formats_are_distinct_and_documented)
{
    size_t size;
    const char *page = read_source("docs/reference/disk-format.md", &size);
    for (enum file_kind kind = 0; kind < FILE_KINDS; kind++) {
        struct file_format f = file_format_of(kind);
        for (enum file_kind other = 0; other < kind; other++)
            assert_string_not_equal(f.magic, file_format_of(other).magic);
        snprintf(message, sizeof message, "| `%s` | %u | %s |", f.magic, f.version,
                 f.is_derived ? "rebuilt" : "rejected");
        if (strstr(page, message) == NULL)
            fail_msg("docs/reference/disk-format.md lacks the row %s", message);
    }
}

/* A fuzzer cannot guess a CRC, so it would never pass the header of an outdated sample. */
TEST(test_fuzz_samples_have_present_formats)
{
    size_t size;
    const char *data = read_source("tests/fuzz/corpus/journal/node.bin", &size);
    assert_int_equal(journal_header_decode(data, size, &(struct journal_header){0}), 0);
    data = read_source("tests/fuzz/corpus/wal/frames.bin", &size);
    assert_true(wal_directory_decode((const unsigned char *)data, size, &(struct wal_frame){0}));
    data = read_source("tests/fuzz/corpus/segment/records_index.bin", &size);
    assert_int_equal(format_index_header_decode(data + 2, size - 2, &(struct segment_header){0}), 0);
}
