/* Implements the storage fixture and its model. */
#include "tests/unit/storage/helper_log.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/seed.h"
#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { GROUP = 0xabc };

/* ---- the fixture ---- */

static void on_failed(void *data, int status)
{
    struct fixture *f = data;

    f->failures++;
    f->failure = status;
}

static void fixture_path(char *out, const char *directory, const char *name)
{
    int n = snprintf(out, HELPER_PATH_MAX, "%s/%s", directory, name);
    assert_true(n > 0 && n < HELPER_PATH_MAX);
}

static void fixture_seed(struct fixture *f)
{
    f->seed = unit_seed();
    prng_init(&f->prng, f->seed);
}

int fixture_create(void **state)
{
    struct fixture *f = memory_zalloc(sizeof(*f));
    const char *base = getenv("TMPDIR");

    fixture_seed(f);
    snprintf(f->directory, sizeof(f->directory), "%s/flotilla-storage-XXXXXX", base != NULL ? base : "/tmp");
    assert_non_null(mkdtemp(f->directory));
    fixture_path(f->log_directory, f->directory, "log");
    fixture_path(f->journal_path, f->directory, "journal");
    f->env = env_uv_create(f->seed | 1);
    faults_install(&f->faults, f->env);
    fixture_open_journal(f);
    f->flusher = flusher_create(f->env, 4);
    f->options = (struct log_options){.env = f->env,
                                      .flusher = f->flusher,
                                      .raft_group_id = GROUP,
                                      .segment_bytes = 64 * 1024,
                                      .cache_bytes = 16 * 1024,
                                      .max_batch_bytes = 1024 * 1024,
                                      .failed = on_failed,
                                      .data = f};
    f->model = (struct model){.first_index = 1, .term = 1};
    *state = f;
    return 0;
}

static void journal_gone(void *data)
{
    *(bool *)data = true;
}

void fixture_open_journal(struct fixture *f)
{
    struct journal_options options = {.env = f->env, .path = f->journal_path};
    struct error error;

    assert_int_equal(journal_open(&options, &f->journal, &error), 0);
}

void fixture_close_journal(struct fixture *f)
{
    bool gone = false;

    journal_close(f->journal, journal_gone, &gone);
    RUN_UNTIL(f->env, gone);
    f->journal = NULL;
}

static void model_clear(struct model *m)
{
    model_truncate(m, m->first_index);
    free(m->entries);
    m->entries = NULL;
}

int fixture_destroy(void **state)
{
    struct fixture *f = *state;

    f->faults.allocate_error = f->faults.write_error = f->faults.sync_error = f->faults.read_error = 0;
    f->faults.hold_syncs = false;
    if (f->log != NULL)
        fixture_close(f, false);
    if (f->journal != NULL)
        fixture_close_journal(f);
    flusher_destroy(f->flusher);
    env_dir_remove(f->env, f->directory);
    env_destroy(f->env);
    model_clear(&f->model);
    free(f);
    return 0;
}

struct open_wait {
    struct log_open_req req;
    struct fixture *fixture;
    bool done;
};

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct open_wait *w = container_of(req, struct open_wait, req);

    w->done = true;
    w->fixture->open_status = status;
    w->fixture->log = log;
    w->fixture->recovery = *recovery;
    if (status != 0)
        print_message("open: %s\n", error_describe(recovery->error));
}

void fixture_try_open(struct fixture *f)
{
    struct open_wait w = {.fixture = f};

    f->options.directory = f->log_directory;
    f->options.journal = f->journal;
    assert_int_equal(log_open(&f->options, &w.req, on_open), 0);
    RUN_UNTIL(f->env, w.done);
}

void fixture_open(struct fixture *f)
{
    fixture_try_open(f);
    assert_int_equal(f->open_status, 0);
    assert_non_null(f->log);
}

void fixture_close(struct fixture *f, bool clean)
{
    bool gone = false;

    log_close(f->log, clean, journal_gone, &gone);
    RUN_UNTIL(f->env, gone);
    f->log = NULL;
}

void fixture_reopen(struct fixture *f, bool clean)
{
    fixture_close(f, clean);
    fixture_open(f);
}

static void copy_file(const char *from, const char *to)
{
    static char chunk[1 << 16];
    int in = open(from, O_RDONLY);
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    ssize_t n;

    assert_true(in >= 0 && out >= 0);
    while ((n = read(in, chunk, sizeof(chunk))) > 0)
        assert_int_equal(write(out, chunk, (size_t)n), n);
    close(in);
    close(out);
}

static void copy_directory(const char *from, const char *to)
{
    DIR *d = opendir(from);
    struct dirent *e;

    assert_non_null(d);
    assert_int_equal(mkdir(to, 0700), 0);
    while ((e = readdir(d)) != NULL) {
        char a[HELPER_PATH_MAX];
        char b[HELPER_PATH_MAX];
        if (e->d_name[0] == '.')
            continue;
        fixture_path(a, from, e->d_name);
        fixture_path(b, to, e->d_name);
        copy_file(a, b);
    }
    closedir(d);
}

void fixture_crash(struct fixture *f)
{
    char copy[HELPER_PATH_MAX];

    fixture_path(copy, f->directory, "copy");
    copy_directory(f->log_directory, copy);
    fixture_close(f, false);
    assert_int_equal(env_dir_remove(f->env, f->log_directory), 0);
    assert_int_equal(rename(copy, f->log_directory), 0);
}

void fixture_segment_path(const struct fixture *f, uint64_t base_index, const char *suffix, char *out)
{
    char name[64];

    snprintf(name, sizeof(name), "%020" PRIu64 "%s", base_index, suffix);
    fixture_path(out, f->log_directory, name);
}

unsigned fixture_count_files(const struct fixture *f, const char *suffix)
{
    DIR *d = opendir(f->log_directory);
    struct dirent *e;
    unsigned n = 0;

    assert_non_null(d);
    while ((e = readdir(d)) != NULL) {
        size_t size = strlen(e->d_name);
        n += size >= strlen(suffix) && strcmp(e->d_name + size - strlen(suffix), suffix) == 0;
    }
    closedir(d);
    return n;
}

/* ---- entries ---- */

uint64_t model_last_index(const struct model *m)
{
    return m->first_index + m->n - 1;
}

int64_t model_end_offset(const struct model *m)
{
    return m->n > 0 ? m->entries[m->n - 1].next_offset : m->first_offset;
}

void model_truncate(struct model *m, uint64_t index)
{
    while (m->n > 0 && model_last_index(m) >= index)
        slice_unref(&m->entries[--m->n].entry.bytes);
}

static struct log_entry *model_add(struct model *m, enum log_entry_kind kind, struct slice bytes,
                                   unsigned records, int64_t timestamp_ms)
{
    int64_t base = model_end_offset(m);

    m->entries = memory_realloc(m->entries, (m->n + 1) * sizeof(*m->entries));
    m->entries[m->n] = (struct model_entry){.entry = {m->first_index + m->n, m->term, kind, bytes},
                                            .base_offset = base,
                                            .next_offset = base + records,
                                            .timestamp_ms = timestamp_ms};
    return &m->entries[m->n++].entry;
}

struct slice helper_batch(struct fixture *f, int64_t base_offset, uint64_t term, unsigned records,
                          size_t value_size, int64_t timestamp_ms)
{
    struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    unsigned char *value = memory_alloc(value_size + 1);
    struct batch_builder builder;
    struct bytes out;

    for (size_t i = 0; i < value_size; i++)
        value[i] = (unsigned char)prng_next(&f->prng);
    bytes_init(&out);
    batch_builder_init(&builder);
    for (unsigned i = 0; i < records; i++)
        batch_builder_add(&builder, timestamp_ms, NULL, 0, value, value_size, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    batch_stamp(out.data, base_offset, (int32_t)term);
    struct slice batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&out);
    free(value);
    return batch;
}

struct append {
    struct log_append_req req;
    struct fixture *fixture;
};

static void on_append(struct log_append_req *req, int status)
{
    struct append *a = container_of(req, struct append, req);
    struct fixture *f = a->fixture;

    f->appended++;
    f->append_status = status;
    f->append_index = req->last_index;
    free(a);
}

static void fixture_append(struct fixture *f, const struct log_entry *entries, unsigned n)
{
    struct append *a = memory_zalloc(sizeof(*a));
    unsigned before = f->appended;

    a->fixture = f;
    log_append(f->log, &a->req, entries, n, on_append);
    assert_int_equal(f->appended, before); /* The callback must not run synchronously. */
}

void fixture_data_at(struct fixture *f, unsigned records, size_t value_size, int64_t timestamp_ms)
{
    struct model *m = &f->model;
    struct slice batch = helper_batch(f, model_end_offset(m), m->term, records, value_size, timestamp_ms);

    fixture_append(f, model_add(m, LOG_DATA, batch, records, timestamp_ms), 1);
}

void fixture_data(struct fixture *f, unsigned records, size_t value_size)
{
    fixture_data_at(f, records, value_size, 1000 + model_end_offset(&f->model));
}

void fixture_marker(struct fixture *f, const struct marker *marker)
{
    struct model *m = &f->model;
    struct bytes encoded;

    bytes_init(&encoded);
    marker_encode(&encoded, marker);
    batch_stamp(encoded.data, model_end_offset(m), (int32_t)m->term);
    fixture_append(f, model_add(m, LOG_DATA, slice_copy(encoded.data, encoded.size), 1, marker->timestamp_ms),
                   1);
    bytes_close(&encoded);
}

void fixture_barrier(struct fixture *f, uint64_t term)
{
    f->model.term = term;
    fixture_append(f, model_add(&f->model, LOG_BARRIER, slice_copy("barrier", 7), 0, -1), 1);
}

static void model_add_start(struct model *m, int64_t start_offset)
{
    struct bytes start;

    bytes_init(&start);
    batch_command_encode(&start, BATCH_CONTROL_START, model_last_index(m) + 1, m->term, model_end_offset(m),
                         start_offset);
    model_add(m, LOG_DATA, slice_copy(start.data, start.size), 0, -1);
    bytes_close(&start);
}

void fixture_start(struct fixture *f, int64_t start_offset)
{
    struct model *m = &f->model;

    model_add_start(m, start_offset);
    fixture_append(f, &m->entries[m->n - 1].entry, 1);
}

static void model_add_state(struct model *m, size_t size)
{
    static const unsigned char payload[4096];
    struct bytes encoded;

    assert_true(size <= sizeof(payload));
    bytes_init(&encoded);
    batch_control_encode(&encoded, &(struct batch_control){.type = BATCH_CONTROL_STATE,
                                                           .index = model_last_index(m) + 1,
                                                           .term = m->term,
                                                           .next_offset = model_end_offset(m),
                                                           .payload = payload,
                                                           .payload_size = size});
    model_add(m, LOG_DATA, slice_copy(encoded.data, encoded.size), 0, -1);
    bytes_close(&encoded);
}

void fixture_state(struct fixture *f, size_t size)
{
    struct model *m = &f->model;

    model_add_state(m, size);
    fixture_append(f, &m->entries[m->n - 1].entry, 1);
}

static void model_add_random(struct fixture *f)
{
    struct model *m = &f->model;

    if (m->n > 0 && prng_below(&f->prng, 20) == 0) {
        model_add_start(m, (int64_t)prng_below(&f->prng, (uint64_t)model_end_offset(m) + 1));
        return;
    }
    if (m->n > 0 && prng_below(&f->prng, 8) == 0) {
        model_add_state(m, (size_t)prng_below(&f->prng, 300));
        return;
    }
    if (m->n == 0 || prng_below(&f->prng, 10) == 0) {
        m->term += prng_below(&f->prng, 2);
        enum log_entry_kind kind = prng_below(&f->prng, 2) == 0 ? LOG_BARRIER : LOG_CHANGE;
        model_add(m, kind, slice_copy("control payload", (size_t)prng_below(&f->prng, 16)), 0, -1);
        return;
    }
    unsigned records = 1 + (unsigned)prng_below(&f->prng, 5);
    size_t size = (size_t)prng_below(&f->prng, prng_below(&f->prng, 8) == 0 ? 4000 : 200);
    int64_t timestamp_ms = 1000 + model_end_offset(m) + (int64_t)prng_below(&f->prng, 50);
    model_add(m, LOG_DATA, helper_batch(f, model_end_offset(m), m->term, records, size, timestamp_ms),
              records, timestamp_ms);
}

void fixture_random(struct fixture *f, unsigned calls)
{
    for (; calls > 0; calls--) {
        struct log_entry entries[8];
        unsigned n = 1 + (unsigned)prng_below(&f->prng, 8);
        for (unsigned i = 0; i < n; i++) {
            model_add_random(f);
            entries[i] = f->model.entries[f->model.n - 1].entry;
        }
        fixture_append(f, entries, n);
    }
}

void fixture_truncate(struct fixture *f, uint64_t index)
{
    log_truncate_suffix(f->log, index);
    model_truncate(&f->model, index);
    f->model.term++; /* Only a new leader truncates, and its term starts with a control entry. */
    fixture_barrier(f, f->model.term);
}

void fixture_reset(struct fixture *f, uint64_t next_index, uint64_t previous_term, int64_t next_offset)
{
    log_reset(f->log, next_index, previous_term, next_offset);
    model_clear(&f->model);
    f->model = (struct model){.first_index = next_index, .first_offset = next_offset, .term = previous_term};
}

void fixture_sync(struct fixture *f)
{
    RUN_UNTIL(f->env, log_durable_index(f->log) == log_last_index(f->log));
}

void fixture_open_with(struct fixture *f, unsigned calls)
{
    fixture_open(f);
    fixture_random(f, calls);
    fixture_sync(f);
}

void fixture_open_filled(struct fixture *f, unsigned batches, unsigned records, size_t value_size)
{
    fixture_open(f);
    fixture_barrier(f, 1);
    for (unsigned i = 0; i < batches; i++)
        fixture_data(f, records, value_size);
    fixture_sync(f);
}
