#include "tests/unit/archive/helper_model.h"
#include "node/consensus/libraft/configuration.h"
#include "proto/batch.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

static const uint32_t old_voters[] = {7, 8, 9};

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

static void set(void *flag)
{
    *(bool *)flag = true;
}

void model_await(struct model *m, bool *flag)
{
    assert_true(sim_run_until(m->sim, 120 * NS_PER_S, is_set, flag));
    *flag = false;
}

/* ---- logs ---- */

static void add_entry(struct model_group *g, uint64_t term, unsigned records, struct bytes *batch)
{
    int64_t offset = g->entries[g->last_index].end_offset;
    g->entries = memory_realloc(g->entries, (g->last_index + 2) * sizeof *g->entries);
    g->entries[++g->last_index] =
        (struct model_entry){term, offset, offset + records, slice_copy(batch->data, batch->size), false};
    bytes_close(batch);
}

static void add_control(struct model_group *g, enum batch_control_type type, uint64_t term,
                        const void *payload, size_t size)
{
    struct bytes batch;
    bytes_init(&batch);
    batch_control_encode(&batch, &(struct batch_control){.type = type,
                                                         .index = g->last_index + 1,
                                                         .term = term,
                                                         .next_offset = g->entries[g->last_index].end_offset,
                                                         .payload = payload,
                                                         .payload_size = size});
    add_entry(g, term, 0, &batch);
}

void model_elect(struct model *m, uint64_t id, uint64_t term)
{
    add_control(&m->groups[id], BATCH_CONTROL_BARRIER, term, (uint8_t[8]){0}, 8);
}

void model_append_value(struct model *m, uint64_t id, const void *value, size_t size)
{
    static const unsigned char padding[1 << 16];
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    const struct record_header header = {
        .key = (const void *)"p", .key_size = 1, .value = padding, .value_size = m->record_bytes};
    struct model_group *g = &m->groups[id];
    const struct model_entry *last = &g->entries[g->last_index];
    struct batch_builder builder;
    struct bytes batch;
    bytes_init(&batch);
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(m->env), NULL, 0, value, size, &header, 1);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    batch_builder_close(&builder);
    batch_stamp(batch.data, last->end_offset, (int32_t)last->term);
    add_entry(g, last->term, 1, &batch);
}

void model_append(struct model *m, uint64_t id, unsigned count)
{
    for (const struct model_group *g = &m->groups[id]; count > 0; count--) {
        char value[32];
        snprintf(value, sizeof value, "r-%lld",
                 (long long)(g->entries[g->last_index].end_offset - g->zero_offset));
        model_append_value(m, id, value, strlen(value));
    }
}

static void drop_entries(struct model_group *g, uint64_t index)
{
    while (g->last_index >= index)
        slice_unref(&g->entries[g->last_index--].batch);
}

void model_diverge(struct model *m, uint64_t id, uint64_t index)
{
    struct model_group *g = &m->groups[id];
    drop_entries(g, index);
    g->archived_index = g->snapshot_index = 0;
    g->change.is_reset = true;
}

void model_compact(struct model *m, uint64_t id, uint64_t first, uint64_t last)
{
    for (struct model_entry *e = &m->groups[id].entries[first]; first <= last; first++, e++)
        e->is_removed = e->end_offset > e->offset;
}

/* ---- cuts ---- */

static Flotilla__Archive__Extent *new_extent(const struct model *m, uint64_t last_index)
{
    Flotilla__Archive__Extent *e = memory_alloc(sizeof *e);
    flotilla__archive__extent__init(e);
    e->object_cut = catalog_number(&m->catalog) + 1;
    e->object_id = e->object_cut * 1001;
    e->position = (uint32_t)m->object.size;
    e->last_index = last_index;
    return e;
}

void model_rewrite(struct model *m, uint64_t id, uint64_t first, uint64_t last)
{
    struct model_group *g = &m->groups[id];
    Flotilla__Archive__Extent *e = new_extent(m, last);
    e->first_index = first;
    e->first_offset = g->entries[first].offset;
    e->end_offset = g->entries[last].end_offset;
    e->previous_term = g->entries[first - 1].term;
    e->last_term = g->entries[last].term;
    e->cleaned_offset = g->cleaning.cleaned_offset;
    e->horizon_offset = g->cleaning.horizon_offset;
    for (uint64_t i = first, end; i <= last; i = end) {
        const struct model_entry *entry = &g->entries[i];
        for (end = i + 1; entry->is_removed && end <= last && g->entries[end].is_removed;)
            end++;
        if (entry->is_removed)
            batch_gap_encode(&m->object, &(struct batch_gap){i, end, entry->term, entry->offset,
                                                             g->entries[end - 1].end_offset});
        else
            bytes_append(&m->object, entry->batch.data, entry->batch.size);
    }
    e->size = (uint32_t)m->object.size - e->position;
    g->change.extents = memory_realloc(g->change.extents, (g->change.n_extents + 1) * sizeof e);
    g->change.extents[g->change.n_extents++] = e;
    if (last > g->archived_index)
        g->archived_index = last;
}

void model_snapshot(struct model *m, uint64_t id)
{
    struct model_group *g = &m->groups[id];
    struct slice configuration = configuration_encode_voters(old_voters, 3);
    Flotilla__SnapshotRecord record = FLOTILLA__SNAPSHOT_RECORD__INIT;
    record.index = g->snapshot_index = g->last_index;
    record.term = g->entries[g->last_index].term;
    record.configuration_index = 1;
    record.configuration = (ProtobufCBinaryData){configuration.size, configuration.data};
    record.next_offset = g->entries[g->last_index].end_offset;
    record.state = (ProtobufCBinaryData){g->state.size, g->state.data};
    free(g->change.snapshot);
    g->change.snapshot = new_extent(m, record.index);
    g->change.snapshot->size = (uint32_t)flotilla__snapshot_record__get_packed_size(&record);
    flotilla__snapshot_record__pack(&record, bytes_extend(&m->object, g->change.snapshot->size));
    slice_unref(&configuration);
}

static void on_put(struct bucket_req *req, int status)
{
    assert_int_equal(status, 0);
    set(req->data);
}

static void put(struct model *m, const char *name, struct slice content)
{
    bool is_done = false;
    struct bucket_req req = {.data = &is_done};
    bucket_put(m->bucket, &req, name, content, on_put);
    model_await(m, &is_done);
}

static Flotilla__Archive__Group *describe(struct model *m, uint64_t id)
{
    struct model_group *g = &m->groups[id];
    Flotilla__Archive__Group *c = &g->change;
    c->id = id;
    c->first_index = g->first_index;
    c->start_offset = g->entries[g->first_index - 1].end_offset;
    c->last_index = g->last_index;
    c->last_term = g->entries[g->last_index].term;
    c->end_offset = g->entries[g->last_index].end_offset;
    for (size_t i = 0; i < c->n_extents; i++)
        c->extents[i]->object_size = (uint32_t)m->object.size;
    if (c->snapshot != NULL)
        c->snapshot->object_size = (uint32_t)m->object.size;
    return c;
}

static void clear_change(Flotilla__Archive__Group *c)
{
    for (size_t i = 0; i < c->n_extents; i++)
        free(c->extents[i]);
    free(c->extents);
    free(c->snapshot);
    flotilla__archive__group__init(c);
}

static void put_object(struct model *m, uint64_t cut)
{
    for (uint64_t id = 0; id < m->group_count; id++) {
        struct model_group *g = &m->groups[id];
        if (g->archived_index + 1 < g->first_index) {
            g->change.is_reset = true;
            g->archived_index = g->first_index - 1;
        }
        if (g->archived_index < g->last_index)
            model_rewrite(m, id, g->archived_index + 1, g->last_index);
    }
    Flotilla__Archive__Extent *any = new_extent(m, 0);
    assert_in_range(cut, 1, sizeof m->object_names / sizeof m->object_names[0] - 1);
    if (m->object.size > 0)
        put(m, archive_object_name(any, m->object_names[cut]), slice_copy(m->object.data, m->object.size));
    free(any);
}

void model_cut(struct model *m, bool is_full)
{
    char name[BUCKET_NAME_SIZE];
    Flotilla__Archive__Header h = FLOTILLA__ARCHIVE__HEADER__INIT;
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    h.format = ARCHIVE_FORMAT;
    h.previous_id = catalog_number(&m->catalog);
    h.number = h.id = h.restore_point = h.stale_restore_point = h.previous_id + 1;
    h.time_ms = h.restore_point_ms = 1000 * (int64_t)h.number;
    h.full_cut = h.number == 1 ? 1 : m->catalog.header->full_cut;
    h.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    put_object(m, h.number);
    cut.header = &h;
    cut.groups = memory_alloc(m->group_count * sizeof *cut.groups);
    for (; cut.n_groups < m->group_count; cut.n_groups++)
        cut.groups[cut.n_groups] = describe(m, cut.n_groups);
    assert_int_equal(catalog_apply(&m->catalog, &cut), 0);
    if (is_full)
        m->catalog.header->full_cut = h.number;
    put(m, archive_cut_name(h.number, name),
        is_full ? catalog_pack(&m->catalog, m->catalog.header) : archive_pack(&cut.base));
    for (size_t i = 0; i < cut.n_groups; i++)
        clear_change(cut.groups[i]);
    free(cut.groups);
    m->object.size = 0;
}

/* ---- opening and closing ---- */

struct bucket *model_open_bucket(struct model *m, struct sim_host *host)
{
    struct error error;
    struct bucket *b;
    sim_bucket_attach(m->store, host);
    const struct bucket_options options = {
        .env = sim_host_env(host), .logger = m->logger, .url = m->config.url, .config = &m->config};
    if (bucket_open(&options, &b, &error) != 0)
        fail_msg("%s", error.message);
    return b;
}

static int64_t no_time(void *data)
{
    (void)data;
    return 0;
}

void model_open(struct model *m, struct sim *sim, unsigned group_count)
{
    struct sim_host *host = sim_host_create(sim, "writer");
    *m = (struct model){.sim = sim,
                        .logger = logger_create(2, 0, LOG_ERROR, no_time, NULL),
                        .store = sim_bucket_create(),
                        .env = sim_host_env(host),
                        .groups = memory_zalloc(group_count * sizeof *m->groups),
                        .group_count = group_count};
    sim_bucket_configure(&m->config);
    m->bucket = model_open_bucket(m, host);
    catalog_init(&m->catalog);
    bytes_init(&m->object);
    struct slice configuration = configuration_encode_voters(old_voters, 3);
    for (unsigned id = 0; id < group_count; id++) {
        struct model_group *g = &m->groups[id];
        g->entries = memory_zalloc(sizeof *g->entries);
        g->first_index = 1;
        bytes_init(&g->state);
        flotilla__archive__group__init(&g->change);
        add_control(g, BATCH_CONTROL_CHANGE, 1, configuration.data, configuration.size);
        model_elect(m, id, 2);
    }
    slice_unref(&configuration);
}

void model_stop(struct model *m)
{
    bucket_close(m->bucket);
}

void model_free(struct model *m)
{
    for (struct model_group *g = m->groups; g < m->groups + m->group_count; g++) {
        drop_entries(g, 1);
        clear_change(&g->change);
        bytes_close(&g->state);
        free(g->entries);
    }
    free(m->groups);
    bytes_close(&m->object);
    catalog_clear(&m->catalog);
    sim_bucket_destroy(m->store);
    logger_destroy(m->logger);
}

/* ---- a node ---- */

static void on_durable(void *data, uint64_t sequence)
{
    (void)data;
    (void)sequence;
}

void model_node_open(struct model_node *n, struct model *m, struct sim_host *host, const char *directory,
                     uint32_t node_id, uint64_t journal_owner)
{
    char path[256];
    struct env *env = sim_host_env(host);
    *n = (struct model_node){
        .model = m, .bucket = model_open_bucket(m, host), .flusher = flusher_create(env, 2)};
    flusher_limit_files(n->flusher, 16);
    assert_int_equal(env_dir_create(env, directory), 0);
    assert_int_equal(env_dir_sync(env, "/"), 0);
    snprintf(path, sizeof path, "%s/journal", directory);
    const struct journal_options journal = {
        .env = env, .logger = m->logger, .path = path, .owner = journal_owner, .durable = on_durable};
    if (journal_open(&journal, &n->journal, &n->result.error) != 0)
        fail_msg("%s", n->result.error.message);
    snprintf(path, sizeof path, "%s/groups", directory);
    n->filler = filler_create(
        &(struct filler_options){env, m->logger, n->bucket, n->flusher, NULL, n->journal, path, node_id});
}

void model_node_close(struct model_node *n)
{
    bool is_closed = false;
    if (n->filler != NULL) {
        filler_close(n->filler, set, &is_closed);
        model_await(n->model, &is_closed);
    }
    journal_close(n->journal, set, &is_closed);
    model_await(n->model, &is_closed);
    flusher_destroy(n->flusher);
    bucket_close(n->bucket);
}

void model_node_done(void *data, const struct fill_result *result)
{
    struct model_node *n = data;
    assert_false(n->is_done);
    n->is_done = true;
    n->result = *result;
}

int model_node_await(struct model_node *n)
{
    model_await(n->model, &n->is_done);
    return n->result.error.code;
}
