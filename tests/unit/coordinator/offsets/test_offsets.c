/* Tests offset commits, the resulting table, malformed records and snapshots. A fake partition validates each
 * produced batch and applies it to the state machine. */
#include "node/base/prng.h"
#include "node/coordinator/coordinator.h"
#include "node/coordinator/offsets.h"
#include "node/env/linux/production.h"
#include "node/partition/trim_delay.h"
#include "proto/marker.h"
#include "tests/unit/seed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { HELD_MAX = 200 };

struct partition {
    struct env *env;
    void *state;
    int reject_status; /* If nonzero, produce requests fail with this status. */
    unsigned batches;
    struct produce_req *req;
    struct env_task task;
    bool holds; /* If true, batches stay in flight until commit_held. */
    struct held {
        struct produce_req *req;
        struct slice batch;
    } held[HELD_MAX];
    unsigned held_count;
    size_t held_bytes;
};

struct env *partition_env(const struct partition *p)
{
    return p->env;
}

int64_t partition_time_ms(const struct partition *p)
{
    return env_wall_ms(p->env);
}

bool partition_clock_trusted(const struct partition *p)
{
    (void)p;
    return true;
}

void *partition_state(const struct partition *p)
{
    return p->state;
}

/* A stub that these tests never reach. */
int partition_check_leader(const struct partition *p, uint32_t *leader_id, int32_t *leader_epoch)
{
    (void)p;
    *leader_id = 0;
    *leader_epoch = 0;
    return 0;
}

void partition_delay_trim(struct partition *p, uint64_t delay_ms)
{
    (void)p, (void)delay_ms;
}

int64_t partition_start_offset(const struct partition *p)
{
    (void)p;
    return 0;
}

int64_t partition_high_watermark(const struct partition *p)
{
    (void)p;
    return 0;
}

size_t partition_in_flight_bytes(const struct partition *p)
{
    return p->held_bytes;
}

static void hold(struct partition *p, struct produce_req *req, const struct slice *batch)
{
    assert_in_range(p->held_count, 0, HELD_MAX - 1);
    p->held[p->held_count++] = (struct held){req, slice_ref(*batch)};
    p->held_bytes += batch->size;
}

static void commit_held(struct partition *p)
{
    for (unsigned i = 0; i < p->held_count; i++) {
        struct held *h = &p->held[i];
        struct batch_header header;
        assert_int_equal(batch_header_decode(h->batch.data, h->batch.size, h->batch.size, &header), 0);
        offsets_state_machine.apply(p->state, &header, &h->batch);
        slice_unref(&h->batch);
        h->req->cb(h->req, 0);
    }
    p->held_count = 0;
    p->held_bytes = 0;
    p->holds = false;
}

static void on_produced(struct env_task *task)
{
    struct partition *p = (struct partition *)((char *)task - offsetof(struct partition, task));
    p->req->cb(p->req, p->reject_status);
}

void partition_produce(struct partition *p, struct produce_req *req, const struct slice *batch, int acks,
                       void (*cb)(struct produce_req *req, int status))
{
    assert_int_equal(acks, ACKS_ALL);
    struct batch_header header;
    assert_int_equal(batch_validate(batch->data, batch->size, &header, NULL), 0);
    req->cb = cb;
    if (p->holds) {
        hold(p, req, batch);
        return;
    }
    if (p->reject_status == 0) {
        offsets_state_machine.apply(p->state, &header, batch);
        p->batches++;
    }
    p->req = req;
    env_defer(p->env, &p->task, on_produced);
}

/* ---- fixture ---- */

static int setup(void **state)
{
    struct partition *p = calloc(1, sizeof *p);
    p->env = env_uv_create(1);
    p->state = offsets_state_machine.create(offsets_state_machine.data, p);
    *state = p;
    return 0;
}

static int teardown(void **state)
{
    struct partition *p = *state;
    offsets_state_machine.destroy(p->state);
    env_destroy(p->env);
    free(p);
    return 0;
}

TEST_FIXTURE(setup, teardown);

struct commit {
    struct offsets_commit_req req;
    unsigned completions;
    int status;
};

static void on_committed(struct offsets_commit_req *req, int status)
{
    struct commit *c = (struct commit *)req;
    c->completions++;
    c->status = status;
}

static int commit(struct partition *p, struct commit *c, const char *group,
                  const struct offset_commit *commits, size_t count)
{
    c->completions = 0;
    offsets_commit(p, &c->req, group, commits, count, on_committed);
    assert_int_equal(c->completions, 0); /* The callback must not run inside the call. */
    while (c->completions == 0)
        env_run_once(p->env, false);
    assert_int_equal(c->completions, 1);
    return c->status;
}

static struct offset_commit one(uint8_t topic, uint32_t partition, int64_t offset, const char *metadata)
{
    struct offset_commit c = {
        .partition = partition, .offset = offset, .leader_epoch = 5, .metadata = metadata};
    c.metadata_size = metadata != NULL ? strlen(metadata) : 0;
    memset(c.topic_id, topic, sizeof c.topic_id);
    return c;
}

static int commit_one(struct partition *p, const char *group, struct offset_commit commit_)
{
    struct commit c = {0};
    return commit(p, &c, group, &commit_, 1);
}

struct found {
    unsigned count;
    struct offset_commit last;
    char metadata[OFFSETS_METADATA_MAX_BYTES + 1];
};

static void on_found(void *data, const struct offset_commit *c)
{
    struct found *found = data;
    found->count++;
    found->last = *c;
    memcpy(found->metadata, c->metadata, c->metadata_size);
    found->metadata[c->metadata_size] = '\0';
}

static struct found fetch_offsets(struct partition *p, const char *group, const uint8_t *topic_id)
{
    static struct found found;
    found = (struct found){0};
    assert_int_equal(offsets_each(p, group, topic_id, on_found, &found), 0);
    return found;
}

/* ---- tests ---- */

TEST(test_committed_offset_can_be_read_back)
{
    struct partition *p = *state;
    assert_int_equal(fetch_offsets(p, "email", NULL).count, 0);
    assert_int_equal(commit_one(p, "email", one(1, 4, 1000, "where I was")), 0);
    struct found found = fetch_offsets(p, "email", NULL);
    assert_int_equal(found.count, 1);
    assert_int_equal(found.last.topic_id[0], 1);
    assert_int_equal(found.last.partition, 4);
    assert_int_equal(found.last.offset, 1000);
    assert_int_equal(found.last.leader_epoch, 5);
    assert_string_equal(found.metadata, "where I was");
    assert_int_equal(fetch_offsets(p, "audit", NULL).count, 0);

    /* A commit may move the offset backwards. */
    assert_int_equal(commit_one(p, "email", one(1, 4, 7, NULL)), 0);
    found = fetch_offsets(p, "email", NULL);
    assert_int_equal(found.count, 1);
    assert_int_equal(found.last.offset, 7);
    assert_string_equal(found.metadata, "");
}

TEST(test_commit_of_several_topics_uses_one_batch)
{
    struct partition *p = *state;
    struct offset_commit commits[] = {one(1, 0, 10, ""), one(1, 1, 11, ""), one(2, 0, 20, "")};
    struct commit c = {0};
    assert_int_equal(commit(p, &c, "email", commits, 3), 0);
    assert_int_equal(p->batches, 1);
    assert_int_equal(fetch_offsets(p, "email", NULL).count, 3);
    assert_int_equal(fetch_offsets(p, "email", commits[0].topic_id).count, 2);
    assert_int_equal(fetch_offsets(p, "email", commits[2].topic_id).last.offset, 20);
}

TEST(test_commit_with_all_zero_fields_is_stored)
{
    struct partition *p = *state;
    struct offset_commit c = {.offset = 0};
    assert_int_equal(commit_one(p, "g", c), 0);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, 1);
}

TEST(test_commit_beyond_limits_is_rejected)
{
    struct partition *p = *state;
    char long_group[OFFSETS_GROUP_MAX + 2];
    memset(long_group, 'g', sizeof long_group - 1);
    long_group[sizeof long_group - 1] = '\0';
    char *long_metadata = calloc(1, OFFSETS_METADATA_MAX + 2);
    memset(long_metadata, 'm', OFFSETS_METADATA_MAX + 1);
    struct commit c = {0};
    assert_int_equal(commit_one(p, long_group, one(1, 0, 1, "")), ERR_INVALID_GROUP);
    assert_int_equal(commit_one(p, "g", one(1, 0, 1, long_metadata)), ERR_INVALID_ARGUMENT);
    assert_int_equal(commit(p, &c, "g", NULL, 0), ERR_INVALID_ARGUMENT);
    assert_string_equal(c.req.error.message, "a commit must have 1 to 10000 offsets, but this one has 0");
    struct offset_commit *many = calloc(OFFSETS_COMMIT_MAX + 1, sizeof *many);
    assert_int_equal(commit(p, &c, "g", many, OFFSETS_COMMIT_MAX + 1), ERR_INVALID_ARGUMENT);
    assert_int_equal(p->batches, 0);

    long_group[OFFSETS_GROUP_MAX] = '\0'; /* Values exactly at the limits are accepted. */
    long_metadata[OFFSETS_METADATA_MAX] = '\0';
    assert_int_equal(commit_one(p, long_group, one(1, 0, 1, long_metadata)), 0);
    assert_int_equal(fetch_offsets(p, long_group, NULL).count, 1);
    for (uint32_t i = 0; i < OFFSETS_COMMIT_MAX; i++)
        many[i] = one(3, i, i, NULL);
    assert_int_equal(commit(p, &c, "g", many, OFFSETS_COMMIT_MAX), 0);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, OFFSETS_COMMIT_MAX);
    for (uint32_t i = 0; i < OFFSETS_COMMIT_MAX; i++)
        many[i] = one(3, i, i, long_metadata);
    assert_int_equal(commit(p, &c, "g", many, OFFSETS_COMMIT_MAX), ERR_TOO_LARGE);
    free(many);
    free(long_metadata);
}

TEST(test_failed_commit_leaves_table_unchanged)
{
    struct partition *p = *state;
    p->reject_status = ERR_NOT_LEADER;
    assert_int_equal(commit_one(p, "g", one(1, 0, 1, "")), ERR_NOT_LEADER);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, 0);
}

/* ---- tombstones and malformed records ---- */

static int apply_record(struct partition *p, const void *key, size_t key_size, const void *value,
                        size_t value_size)
{
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1, key, key_size, value, value_size, NULL, 0);
    struct batch_options options = {.producer_id = -1};
    struct bytes out;
    bytes_init(&out);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    struct slice batch = slice_copy(out.data, out.size);
    struct batch_header header;
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    int status = offsets_state_machine.apply(p->state, &header, &batch);
    slice_unref(&batch);
    bytes_close(&out);
    batch_builder_close(&builder);
    return status;
}

static size_t pack_key(const char *group, uint8_t topic, unsigned char *out)
{
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    uint8_t id[TOPIC_ID_SIZE];
    memset(id, topic, sizeof id);
    key.group = (char *)group;
    key.topic_id.data = id;
    key.topic_id.len = sizeof id;
    return flotilla__group_key__pack(&key, out);
}

TEST(test_tombstone_removes_offset)
{
    struct partition *p = *state;
    assert_int_equal(commit_one(p, "g", one(1, 0, 1, "")), 0);
    assert_int_equal(commit_one(p, "g", one(2, 0, 2, "")), 0);
    unsigned char key[100];
    apply_record(p, key, pack_key("g", 1, key), NULL, 0);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, 1);
    apply_record(p, key, pack_key("g", 2, key), NULL, 0);
    apply_record(p, key, pack_key("unknown", 2, key), NULL, 0);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, 0);
}

TEST(test_malformed_record_is_skipped)
{
    struct partition *p = *state;
    assert_int_equal(commit_one(p, "g", one(1, 0, 1, "")), 0);
    unsigned char key[100];
    size_t key_size = pack_key("g", 1, key);
    apply_record(p, NULL, 0, "value", 5);
    apply_record(p, "\xff\xff\xff", 3, "", 0);
    apply_record(p, "", 0, "", 0);             /* The key has no group and no topic. */
    apply_record(p, key, key_size, "\xff", 1); /* The value is malformed. */
    static uint8_t metadata[OFFSETS_METADATA_MAX_BYTES + 1], value[sizeof(metadata) + 100];
    Flotilla__OffsetValue too_large = FLOTILLA__OFFSET_VALUE__INIT;
    too_large.metadata = (ProtobufCBinaryData){sizeof(metadata), metadata};
    apply_record(p, key, key_size, value, flotilla__offset_value__pack(&too_large, value));
    assert_int_equal(fetch_offsets(p, "g", NULL).last.offset, 1);
    assert_int_equal(fetch_offsets(p, "g", NULL).count, 1);
}

/* The table must stay within the largest snapshot that can be sent to a lagging replica. */
enum { OFFSETS_PER_COMMIT = 200, SNAPSHOT_MAX_BYTES = 48 << 20 };

static void assert_snapshot_within_limit(struct partition *p)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    offsets_state_machine.snapshot(p->state, &snapshot);
    assert_in_range(snapshot.size, SNAPSHOT_MAX_BYTES / 2, SNAPSHOT_MAX_BYTES);
    bytes_close(&snapshot);
}

TEST(test_full_table_rejects_new_offsets)
{
    struct partition *p = *state;
    struct commit c = {0};
    struct offset_commit commits[OFFSETS_PER_COMMIT];
    char metadata[OFFSETS_METADATA_MAX + 1] = "";
    uint32_t count = 0;
    int status = 0;
    memset(metadata, 'm', OFFSETS_METADATA_MAX);
    while (status == 0 && count < SNAPSHOT_MAX_BYTES / OFFSETS_METADATA_MAX) {
        for (unsigned i = 0; i < OFFSETS_PER_COMMIT; i++)
            commits[i] = one(1, count++, 1, metadata);
        status = commit(p, &c, "g", commits, OFFSETS_PER_COMMIT);
    }
    assert_int_equal(status, ERR_TOO_LARGE);
    assert_int_equal(commit_one(p, "other", one(1, 0, 1, "")), ERR_TOO_LARGE);
    /* Existing offsets can still be updated. */
    assert_int_equal(commit_one(p, "g", one(1, 0, 2, metadata)), 0);
    assert_snapshot_within_limit(p);
}

TEST(test_commits_in_flight_count_toward_table_limit)
{
    enum { COMMITS = 100 };
    struct partition *p = *state;
    struct commit commits[COMMITS] = {0};
    struct offset_commit offsets[OFFSETS_PER_COMMIT];
    char metadata[OFFSETS_METADATA_MAX + 1] = "";
    memset(metadata, 'm', OFFSETS_METADATA_MAX);
    p->holds = true;
    for (unsigned c = 0; c < COMMITS; c++) {
        for (unsigned i = 0; i < OFFSETS_PER_COMMIT; i++)
            offsets[i] = one(1, c * OFFSETS_PER_COMMIT + i, 1, metadata);
        offsets_commit(p, &commits[c].req, "g", offsets, OFFSETS_PER_COMMIT, on_committed);
        env_run_once(p->env, false);
    }
    commit_held(p);
    for (unsigned c = 0; c < COMMITS; c++)
        assert_int_equal(commits[c].completions, 1);
    assert_int_equal(commits[COMMITS - 1].status, ERR_OVERLOADED);
    assert_int_equal(commit_one(p, "other", one(1, 0, 1, "")), ERR_TOO_LARGE);
    assert_snapshot_within_limit(p);
}

/* ---- snapshot ---- */

static void copy_through_snapshot(struct partition *p)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    offsets_state_machine.snapshot(p->state, &snapshot);
    void *copy = offsets_state_machine.create(NULL, p);
    assert_int_equal(offsets_state_machine.restore(copy, snapshot.data, snapshot.size), 0);
    offsets_state_machine.destroy(p->state);
    p->state = copy;
    bytes_close(&snapshot);
}

TEST(test_snapshot_keeps_negative_offset_and_binary_metadata)
{
    struct partition *p = *state;
    struct offset_commit c = one(1, 0, -2, NULL);
    c.metadata = "a\0\xff";
    c.metadata_size = 3;
    assert_int_equal(commit_one(p, "", c), 0);
    copy_through_snapshot(p);
    struct found found = fetch_offsets(p, "", NULL);
    assert_int_equal(found.count, 1);
    assert_int_equal(found.last.offset, -2);
    assert_int_equal(found.last.metadata_size, 3);
    assert_memory_equal(found.metadata, c.metadata, 3);
}

static bool repeated_character_fits(const char *character, size_t count)
{
    struct bytes text;
    bytes_init(&text);
    for (size_t i = 0; i < count; i++)
        bytes_append(&text, character, strlen(character));
    bool fits = offsets_metadata_fits((const char *)text.data, text.size);
    bytes_close(&text);
    return fits;
}

TEST(test_metadata_limit_counts_utf16_code_units)
{
    static const struct {
        const char *character;
        size_t count_max;
    } limits[] = {{"a", 4096}, {"\u00e9", 4096}, {"\u20ac", 4096}, {"\U0001f600", 2048}, {"\x80", 12288}};
    for (size_t i = 0; i < sizeof(limits) / sizeof(limits[0]); i++) {
        assert_true(repeated_character_fits(limits[i].character, limits[i].count_max));
        assert_false(repeated_character_fits(limits[i].character, limits[i].count_max + 1));
    }
}

TEST(test_snapshot_round_trip_preserves_offsets)
{
    struct partition *p = *state;
    copy_through_snapshot(p); /* Start with an empty table. */
    assert_int_equal(commit_one(p, "email", one(1, 4, 1000, "m")), 0);
    assert_int_equal(commit_one(p, "audit", one(2, 0, 0, NULL)), 0);
    copy_through_snapshot(p);
    struct found found = fetch_offsets(p, "email", NULL);
    assert_int_equal(found.count, 1);
    assert_int_equal(found.last.offset, 1000);
    assert_int_equal(found.last.leader_epoch, 5);
    assert_string_equal(found.metadata, "m");
    assert_int_equal(fetch_offsets(p, "audit", NULL).count, 1);
    assert_int_equal(offsets_state_machine.restore(p->state, NULL, 0), 0);
    assert_int_equal(fetch_offsets(p, "email", NULL).count, 0);
}

TEST(test_truncated_snapshot_leaves_table_empty)
{
    struct partition *p = *state;
    assert_int_equal(commit_one(p, "g", one(1, 0, 1, "")), 0);
    struct bytes snapshot;
    bytes_init(&snapshot);
    offsets_state_machine.snapshot(p->state, &snapshot);
    for (size_t size = 1; size < snapshot.size; size++) {
        assert_int_equal(offsets_state_machine.restore(p->state, snapshot.data, size), ERR_CORRUPT);
        assert_int_equal(fetch_offsets(p, "g", NULL).count, 0);
    }
    bytes_close(&snapshot);
}

/* ---- random commits, checked against a model ---- */

enum { GROUPS = 5, TOPICS = 4, PARTITIONS = 6, STEPS = 3000 };

struct wanted {
    uint32_t partition;
    int64_t offset;
};

static void on_wanted(void *data, const struct offset_commit *c)
{
    struct wanted *wanted = data;
    if (c->partition == wanted->partition)
        wanted->offset = c->offset;
}

/* Returns the committed offset, or -1 if there is none. */
static int64_t offset_of(struct partition *p, const char *group, uint8_t topic, uint32_t partition)
{
    struct offset_commit key = one(topic, partition, 0, NULL);
    struct wanted wanted = {.partition = partition, .offset = -1};
    assert_int_equal(offsets_each(p, group, key.topic_id, on_wanted, &wanted), 0);
    return wanted.offset;
}

TEST(test_random_commits_match_model)
{
    struct partition *p = *state;
    struct prng random;
    prng_init(&random, unit_seed());
    int64_t model[GROUPS][TOPICS][PARTITIONS];
    memset(model, 0xff, sizeof model);
    for (int step = 0; step < STEPS; step++) {
        unsigned g = (unsigned)prng_below(&random, GROUPS);
        struct offset_commit commits[8];
        size_t count = 1 + prng_below(&random, 8);
        for (size_t i = 0; i < count; i++) {
            unsigned topic = (unsigned)prng_below(&random, TOPICS),
                     partition = (unsigned)prng_below(&random, PARTITIONS);
            commits[i] = one((uint8_t)topic, partition, (int64_t)prng_below(&random, 1u << 30), NULL);
            model[g][topic][partition] = commits[i].offset;
        }
        char name[8];
        snprintf(name, sizeof name, "g%u", g);
        struct commit c = {0};
        assert_int_equal(commit(p, &c, name, commits, count), 0);
        if (prng_below(&random, 100) == 0)
            copy_through_snapshot(p);
    }
    for (unsigned g = 0; g < GROUPS; g++) {
        char name[8];
        snprintf(name, sizeof name, "g%u", g);
        for (unsigned topic = 0; topic < TOPICS; topic++) {
            for (unsigned i = 0; i < PARTITIONS; i++)
                assert_int_equal(offset_of(p, name, (uint8_t)topic, i), model[g][topic][i]);
        }
    }
}

static const struct engine_topics *no_topics(void *data, uint64_t *version)
{
    (void)data;
    *version = 0;
    return NULL;
}

static void wait_for_clock_tick(struct partition *p)
{
    int64_t now_ms = env_wall_ms(p->env);
    while (env_wall_ms(p->env) <= now_ms)
        env_run_once(p->env, false);
}

/* While the commit is in flight, the table still shows the group as unused. */
TEST(test_group_with_commit_in_flight_is_not_expired)
{
    struct partition *p = *state;
    struct metrics metrics;
    metrics_init(&metrics);
    const struct groups_options options = {
        .env = p->env, .metrics = &metrics, .offsets_retention_ms = 0, .topics = no_topics};
    struct groups *groups = groups_create(&options);
    const struct partition_state_machine *machine = groups_state_machine(groups);
    offsets_state_machine.destroy(p->state);
    p->state = machine->create(machine->data, p);
    machine->leading(p->state, true, 1);

    struct commit again = {0};
    struct offset_commit offset = one(1, 0, 8, "");
    assert_int_equal(commit_one(p, "rare", one(1, 0, 7, "")), 0);
    wait_for_clock_tick(p);
    p->holds = true;
    again.completions = 0;
    offsets_commit(p, &again.req, "rare", &offset, 1, on_committed);
    env_run_once(p->env, false);
    coordinator_expire(coordinator_of(p));
    commit_held(p);
    wait_for_clock_tick(p);
    assert_int_equal(again.completions, 1);
    assert_int_equal(fetch_offsets(p, "rare", NULL).last.offset, 8);
    coordinator_expire(coordinator_of(p)); /* The group is now unused and expires. */
    wait_for_clock_tick(p);
    assert_int_equal(fetch_offsets(p, "rare", NULL).count, 0);

    machine->destroy(p->state);
    p->state = offsets_state_machine.create(NULL, p);
    groups_destroy(groups);
    metrics_close(&metrics);
}

/* ---- transactions ---- */

static int commit_in_transaction(struct partition *p, int64_t producer_id, const char *group,
                                 const struct offset_commit *commits, size_t count)
{
    const struct transaction_claim claim = {.transactional_id = "billing", .producer_id = producer_id};
    struct commit c = {.req.transaction = &claim};
    return commit(p, &c, group, commits, count);
}

static void end_transaction(struct partition *p, int64_t producer_id, bool commits)
{
    struct bytes bytes;
    struct batch_header header;
    bytes_init(&bytes);
    marker_encode(&bytes, &(struct marker){.producer_id = producer_id, .commits = commits});
    struct slice batch = slice_copy(bytes.data, bytes.size);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    offsets_state_machine.apply(p->state, &header, &batch);
    slice_unref(&batch);
    bytes_close(&bytes);
}

static void restore_from_own_snapshot(struct partition *p)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    offsets_state_machine.snapshot(p->state, &snapshot);
    assert_int_equal(offsets_state_machine.restore(p->state, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
}

enum { MODEL_PRODUCERS = 4, MODEL_PARTITIONS = 3 };

/* Each commit stores the number of its step as the offset, so the later commit has the higher offset. */
struct transaction_model {
    int64_t committed[MODEL_PARTITIONS];
    int64_t pending[MODEL_PRODUCERS][MODEL_PARTITIONS];
};

static void check_transaction_model(struct partition *p, const struct transaction_model *m)
{
    for (uint32_t i = 0; i < MODEL_PARTITIONS; i++) {
        struct offset_commit key = one(1, i, 0, NULL), found = {0};
        (void)offsets_find(p, "email", key.topic_id, i, &found);
        assert_int_equal(found.offset, m->committed[i]);
        bool may_change = false;
        for (unsigned k = 0; k < MODEL_PRODUCERS; k++)
            may_change |= m->pending[k][i] > m->committed[i];
        assert_int_equal(offsets_is_pending(p, "email", key.topic_id, i), may_change);
        assert_false(offsets_is_pending(p, "audit", key.topic_id, i));
    }
}

TEST(test_random_transactions_leave_latest_committed_offset)
{
    struct partition *p = *state;
    struct transaction_model m = {0};
    struct prng random;
    prng_init(&random, unit_seed());
    for (int64_t step = 1; step <= 3000; step++) {
        uint32_t producer = (uint32_t)prng_below(&random, MODEL_PRODUCERS);
        uint32_t partition = (uint32_t)prng_below(&random, MODEL_PARTITIONS);
        struct offset_commit offset = one(1, partition, step, NULL);
        uint64_t action = prng_below(&random, 10);
        if (action < 5) {
            assert_int_equal(commit_in_transaction(p, producer, "email", &offset, 1), 0);
            m.pending[producer][partition] = step;
        } else if (action < 8) {
            bool commits = action != 7;
            end_transaction(p, producer, commits);
            for (unsigned i = 0; i < MODEL_PARTITIONS; i++)
                if (commits && m.pending[producer][i] > m.committed[i])
                    m.committed[i] = m.pending[producer][i];
            memset(m.pending[producer], 0, sizeof m.pending[producer]);
        } else if (action == 8) {
            assert_int_equal(commit_one(p, "email", offset), 0);
            m.committed[partition] = step;
        } else {
            restore_from_own_snapshot(p);
        }
        check_transaction_model(p, &m);
    }
}

TEST(test_pending_offsets_beyond_limit_are_rejected_until_marker)
{
    struct partition *p = *state;
    static char metadata[OFFSETS_METADATA_MAX + 1];
    memset(metadata, 'm', OFFSETS_METADATA_MAX);
    struct offset_commit offset = one(1, 0, 7, metadata);
    int status;
    while ((status = commit_in_transaction(p, 1, "email", &offset, 1)) == 0)
        assert_in_range(++offset.partition, 1, 1100);
    assert_int_equal(status, ERR_OVERLOADED);
    assert_int_equal(commit_one(p, "audit", offset), 0);
    end_transaction(p, 1, false);
    assert_int_equal(commit_in_transaction(p, 1, "email", &offset, 1), 0);
    assert_int_equal(fetch_offsets(p, "email", NULL).count, 0);
}

TEST(test_pending_offsets_count_toward_table_limit)
{
    struct partition *p = *state;
    static char metadata[OFFSETS_METADATA_MAX + 1];
    memset(metadata, 'm', OFFSETS_METADATA_MAX);
    struct offset_commit offset = one(1, 0, 7, metadata);
    while (commit_one(p, "email", offset) == 0)
        offset.partition++;
    for (offset.partition = 0; commit_in_transaction(p, 1, "email", &offset, 1) == 0;)
        offset.partition++;
    assert_true(offset.partition > 0); /* Transactions can still update offsets. */
    struct bytes snapshot;
    bytes_init(&snapshot);
    offsets_state_machine.snapshot(p->state, &snapshot);
    assert_in_range(snapshot.size, 0, 33 << 20); /* Members may take another 14 MiB. */
    bytes_close(&snapshot);
}

TEST(test_group_maps_to_partition_by_crc32c)
{
    assert_int_equal(offsets_partition_for("123456789", 1000), 0xe3069283 % 1000); /* The check value. */
    assert_int_equal(offsets_partition_for("email", 1), 0);
}

TEST(test_record_or_snapshot_of_later_version_is_rejected)
{
    static const unsigned char field[] = {0xf8, 0x7f, 1};
    const ProtobufCEnumDescriptor *kinds = &flotilla__group_record__descriptor;
    struct partition *p = *state;
    for (unsigned char kind = 0; kind <= kinds->n_values; kind++) {
        const unsigned char key[] = {4 << 3, kind};
        assert_int_equal(apply_record(p, key, sizeof key, "", 0),
                         kind < kinds->n_values ? 0 : ERR_UNSUPPORTED_VERSION);
        assert_int_equal(apply_record(p, key, sizeof key, field, sizeof field), ERR_UNSUPPORTED_VERSION);
    }
    assert_int_equal(apply_record(p, field, sizeof field, "", 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(offsets_state_machine.restore(p->state, field, sizeof field), ERR_UNSUPPORTED_VERSION);
}
