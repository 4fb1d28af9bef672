/* Compares the fixture's log with its model. */
#include "proto/util/memory.h"
#include "tests/unit/storage/helper_log.h"

void fixture_check_state(struct fixture *f)
{
    const struct model *m = &f->model;

    assert_int_equal(log_last_index(f->log), model_last_index(m));
    assert_int_equal(log_end_offset(f->log), model_end_offset(m));
    assert_true(log_first_index(f->log) >= m->first_index);
    if (m->n > 0)
        assert_int_equal(log_last_term(f->log), m->entries[m->n - 1].entry.term);
}

struct load_check {
    struct fixture *fixture;
    uint64_t next;
};

static int check_loaded(void *data, const struct log_entry *entry)
{
    struct load_check *c = data;
    const struct model *m = &c->fixture->model;
    const struct log_entry *expected = &m->entries[entry->index - m->first_index].entry;

    assert_int_equal(entry->index, c->next++);
    assert_int_equal(entry->term, expected->term);
    assert_int_equal(entry->kind, expected->kind);
    assert_int_equal(entry->bytes.size, expected->bytes.size);
    assert_memory_equal(entry->bytes.data, expected->bytes.data, expected->bytes.size);
    struct slice mine = entry->bytes;
    slice_unref(&mine);
    return 0;
}

void fixture_check_load(struct fixture *f)
{
    struct load_check c = {f, log_first_index(f->log)};
    uint64_t last = log_last_index(f->log);

    assert_int_equal(log_load(f->log, c.next, last, check_loaded, &c), 0);
    assert_int_equal(c.next, last + 1);
    if (last < log_first_index(f->log))
        return;
    uint64_t from = log_first_index(f->log) + prng_below(&f->prng, last - log_first_index(f->log) + 1);
    uint64_t to = from + prng_below(&f->prng, last - from + 1);
    c.next = from;
    assert_int_equal(log_load(f->log, from, to, check_loaded, &c), 0);
    assert_int_equal(c.next, to + 1);
}

struct read_wait {
    bool done;
    int status;
};

static void on_read(struct log_read_req *req, int status)
{
    struct read_wait *w = req->data;

    w->done = true;
    w->status = status;
}

int fixture_read(struct fixture *f, struct log_read_req *req, int64_t offset, int64_t limit, size_t max_bytes)
{
    struct read_wait w = {0};

    *req = (struct log_read_req){.data = &w};
    int rv = log_read(f->log, req, offset, limit, max_bytes, on_read);
    if (rv != 0)
        return rv == 1 ? 0 : rv;
    assert_false(w.done);
    RUN_UNTIL(f->env, w.done);
    return w.status;
}

void helper_read_close(struct log_read_req *req)
{
    for (unsigned i = 0; i < req->n; i++)
        slice_unref(&req->slices[i]);
    req->n = 0;
}

/* Checks that a read returned the model's data entries from `i` on. Returns the position of the next
 * entry. */
static size_t check_read(struct fixture *f, const struct log_read_req *req, size_t i, size_t max_bytes)
{
    const struct model *m = &f->model;
    size_t total = 0;
    bool first = true;

    for (unsigned s = 0; s < req->n; s++) {
        for (size_t at = 0; at < req->slices[s].size;) {
            while (m->entries[i].next_offset == m->entries[i].base_offset)
                i++;
            const struct slice *expected = &m->entries[i].entry.bytes;
            assert_true(req->slices[s].size - at >= expected->size);
            assert_memory_equal(req->slices[s].data + at, expected->data, expected->size);
            at += expected->size;
            total += expected->size;
            assert_true(first || total <= max_bytes);
            first = false;
            i++;
        }
    }
    assert_int_equal(total, req->size);
    return i;
}

static size_t model_find_offset(const struct model *m, int64_t offset)
{
    size_t i = 0;

    while (i < m->n && m->entries[i].next_offset <= offset)
        i++;
    return i;
}

void fixture_check_reads(struct fixture *f)
{
    static const size_t sizes[] = {1, 300, 5000, 100000};
    int64_t end = model_end_offset(&f->model);

    for (unsigned s = 0; s < 4; s++) {
        int64_t offset = log_start_offset(f->log);
        if (s == 0 && end - offset > 50)
            offset = end - 50;
        while (offset < end) {
            struct log_read_req req = {0};
            assert_int_equal(fixture_read(f, &req, offset, end, sizes[s]), 0);
            assert_true(req.n > 0 && req.next_offset > offset);
            size_t after = check_read(f, &req, model_find_offset(&f->model, offset), sizes[s]);
            assert_int_equal(f->model.entries[after - 1].next_offset, req.next_offset);
            offset = req.next_offset;
            helper_read_close(&req);
        }
        assert_int_equal(offset, end);
    }
}

static void on_range(struct log_range_req *req, int status)
{
    struct read_wait *w = req->data;

    w->done = true;
    w->status = status;
}

static void check_range(struct fixture *f, const struct log_range_req *req)
{
    const struct model *m = &f->model;
    size_t at = 0;

    for (uint64_t index = req->first_index; index <= req->last_index; index++) {
        const struct model_entry *e = &m->entries[index - m->first_index];
        struct batch_header header;
        assert_int_equal(batch_header_decode(req->bytes.data + at, req->bytes.size - at, 1 << 20, &header),
                         0);
        assert_int_equal(header.base_offset, e->base_offset);
        if (e->entry.kind == LOG_DATA)
            assert_memory_equal(req->bytes.data + at, e->entry.bytes.data, e->entry.bytes.size);
        else
            assert_true(batch_is_control(&header));
        at += header.size;
    }
    assert_int_equal(at, req->bytes.size);
    const struct model_entry *first = &m->entries[req->first_index - m->first_index];
    assert_int_equal(req->first_offset, first->base_offset);
    if (req->first_index > m->first_index)
        assert_int_equal(req->previous_term, (first - 1)->entry.term);
}

void fixture_check_ranges(struct fixture *f)
{
    uint64_t index = log_first_index(f->log);

    while (index <= log_last_index(f->log)) {
        struct read_wait w = {0};
        struct log_range_req req = {.data = &w};
        uint64_t to = index + prng_below(&f->prng, 100);
        size_t max_bytes = (size_t)prng_below(&f->prng, 10000);
        assert_int_equal(log_read_range(f->log, &req, index, to, max_bytes, on_range), 0);
        RUN_UNTIL(f->env, w.done);
        assert_int_equal(w.status, 0);
        assert_int_equal(req.first_index, index);
        assert_true(req.last_index >= index && req.last_index <= to);
        check_range(f, &req);
        index = req.last_index + 1;
        slice_unref(&req.bytes);
    }
}

void fixture_check(struct fixture *f)
{
    fixture_check_state(f);
    fixture_check_reads(f);
    fixture_check_ranges(f);
    fixture_check_load(f);
}
