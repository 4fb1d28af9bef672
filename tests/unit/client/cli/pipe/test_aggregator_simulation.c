/* Runs an aggregator in transactions that commit or abort, and restarts it from a randomly compacted
 * changelog. After every input, its outputs must equal those of a model that shares no code with it and has
 * no changelog. SEED=N replays one seed, and SEEDS=N sets their number. */
#include "client/cli/pipe/aggregator.h"

#include "node/base/prng.h"
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "tests/runner/c_test.h"

enum { GROUPS = 10, IDS = 8, TRANSACTIONS = 200, MAX_RECORDS = 8192, TIMEOUT_MS = 100, TEXT_SIZE = 128 };

enum sabotage {
    NO_SABOTAGE,
    ABORTED_STATE_KEPT,      /* The aggregator continues after an abort without a restart. */
    TOMBSTONE_DROPPED_EARLY, /* Compaction removes a tombstone before the records that it deletes. */
    LATEST_RECORD_DROPPED,   /* Compaction removes a record that has not been replaced. */
    SABOTAGE_COUNT,
};

/* Group g has the count g % 5, and integer ids if g is even. */
struct model_group {
    unsigned ids[IDS], open; /* In the order of arrival. */
    unsigned values[IDS];    /* By id, and 0 unless the part is in the open aggregate. */
    int64_t forget_ms[IDS];  /* By id, and 0 unless the part is remembered. */
    int64_t deadline_ms, late_until_ms;
};

struct outputs {
    char aggregates[GROUPS][TEXT_SIZE];
    unsigned emitted, rejected;
};

struct record {
    unsigned char key[8], value[32];
    size_t key_size, value_size; /* A tombstone has the value size 0. */
};

struct world {
    struct prng prng;
    enum sabotage sabotage;
    struct aggregate_rules rules;
    struct aggregator *aggregator;
    struct bytes input;
    int64_t now_ms;
    unsigned last_value;
    struct model_group model[GROUPS];
    struct outputs expected, actual;
    bool has_failed;
    struct record log[MAX_RECORDS];
    size_t log_size;
};

static struct {
    unsigned complete, timed_out, late, repeats, remembered_repeats, dropped_tombstones;
} coverage;

static unsigned below(struct world *w, unsigned bound)
{
    return (unsigned)prng_below(&w->prng, bound);
}

static void model_end(struct world *w, unsigned g, bool is_complete, int64_t now_ms)
{
    struct model_group *m = &w->model[g];
    int64_t forget_ms = w->rules.remember_ms > 0 ? now_ms + w->rules.remember_ms : 0;
    char *at = w->expected.aggregates[g];
    at += sprintf(at, "{\"id\":\"%u\",\"complete\":%s,\"count\":%u,\"parts\":[", g,
                  is_complete ? "true" : "false", m->open);
    for (unsigned i = 0; m->open > 0; i++) {
        unsigned id = g % 2 == 0 ? i : m->ids[i];
        if (m->values[id] == 0)
            continue;
        at += sprintf(at, "%u%s", m->values[id], --m->open > 0 ? "," : "]}");
        m->values[id] = 0;
        m->forget_ms[id] = forget_ms;
    }
    if (!is_complete && g % 5 != 0)
        m->late_until_ms = forget_ms;
    w->expected.emitted++;
    coverage.complete += is_complete;
    coverage.timed_out += !is_complete;
}

static void model_add(struct world *w, unsigned g, unsigned id, unsigned value, int64_t now_ms)
{
    struct model_group *m = &w->model[g];
    if (m->values[id] != 0) {
        coverage.repeats++;
    } else if (m->forget_ms[id] != 0) {
        coverage.remembered_repeats++;
    } else if (m->late_until_ms != 0) {
        coverage.late++;
        w->expected.rejected++;
    } else {
        if (m->open == 0)
            m->deadline_ms = now_ms + TIMEOUT_MS;
        m->ids[m->open++] = id;
        m->values[id] = value;
        if (m->open == g % 5)
            model_end(w, g, true, now_ms);
    }
}

static void model_tick(struct world *w, int64_t now_ms)
{
    for (unsigned g = 0; g < GROUPS; g++) {
        struct model_group *m = &w->model[g];
        if (m->open > 0 && m->deadline_ms <= now_ms)
            model_end(w, g, false, now_ms);
        if (m->late_until_ms <= now_ms)
            m->late_until_ms = 0;
        for (unsigned id = 0; id < IDS; id++)
            if (m->forget_ms[id] <= now_ms)
                m->forget_ms[id] = 0;
    }
}

static bool agrees_with_model(const struct world *w)
{
    size_t open = 0;
    int64_t next_ms = INT64_MAX;
    for (const struct model_group *m = w->model; m < w->model + GROUPS; m++) {
        if (m->open > 0) {
            open++;
            next_ms = MIN(next_ms, m->deadline_ms);
        }
        for (unsigned id = 0; id < IDS; id++)
            if (m->forget_ms[id] != 0)
                next_ms = MIN(next_ms, m->forget_ms[id]);
    }
    return memcmp(&w->expected, &w->actual, sizeof(w->actual)) == 0 &&
           aggregator_open_count(w->aggregator) == open && aggregator_next_tick_ms(w->aggregator) == next_ms;
}

static void on_store(void *data, const struct pipe_message *m)
{
    struct world *w = data;
    struct record r = {.key_size = m->key_size, .value_size = m->value_size};
    assert_true(w->log_size < MAX_RECORDS && r.key_size <= sizeof(r.key) && r.value_size <= sizeof(r.value));
    memcpy(r.key, m->key, r.key_size);
    if (m->value != NULL)
        memcpy(r.value, m->value, r.value_size);
    w->log[w->log_size++] = r;
}

static void on_emit(void *data, const struct pipe_message *m)
{
    struct world *w = data;
    memcpy(w->actual.aggregates[*(const char *)m->key - '0'], m->value, MIN(m->value_size, TEXT_SIZE));
    w->actual.emitted++;
}

static void on_reject(void *data, const struct pipe_message *part, const char *error)
{
    (void)part;
    struct world *w = data;
    assert_non_null(strstr(error, "late"));
    w->actual.rejected++;
}

static bool has_key(const struct world *w, size_t from, size_t to, const struct record *r)
{
    for (size_t i = from; i < to; i++)
        if (load_le64(w->log[i].key) == load_le64(r->key))
            return true;
    return false;
}

/* Removes the given share of the records that may be removed. */
static void compact(struct world *w, unsigned percent)
{
    size_t kept = 0;
    for (size_t i = 0; i < w->log_size; i++) {
        struct record r = w->log[i];
        if (below(w, 100) < percent) {
            if (has_key(w, i + 1, w->log_size, &r))
                continue;
            if (r.value_size > 0 && w->sabotage == LATEST_RECORD_DROPPED)
                continue;
            if (r.value_size == 0 && (!has_key(w, 0, kept, &r) || w->sabotage == TOMBSTONE_DROPPED_EARLY)) {
                coverage.dropped_tombstones++;
                continue;
            }
        }
        w->log[kept++] = r;
    }
    w->log_size = kept;
}

static void restart(struct world *w)
{
    compact(w, below(w, 101));
    aggregator_destroy(w->aggregator);
    w->aggregator = aggregator_create(&w->rules, &(struct aggregator_sink){w, on_store, on_emit, on_reject});
    for (const struct record *r = w->log; r < w->log + w->log_size; r++) {
        struct pipe_message m = {.key = r->key,
                                 .key_size = r->key_size,
                                 .value = r->value_size > 0 ? r->value : NULL,
                                 .value_size = r->value_size};
        assert_true(aggregator_restore(w->aggregator, &m));
    }
}

static void apply_and_check(struct world *w)
{
    aggregator_apply(w->aggregator, w->input.data, w->input.size);
    w->has_failed |= !agrees_with_model(w);
    w->expected = w->actual = (struct outputs){0};
}

static void tick(struct world *w, int64_t now_ms)
{
    model_tick(w, now_ms);
    aggregator_encode_tick(&w->input, now_ms);
    apply_and_check(w);
}

/* Every value is unique, which shows which copy of a repeated part was kept. */
static void add_random_part(struct world *w, int64_t now_ms)
{
    unsigned g = below(w, GROUPS), id = below(w, IDS);
    char group[16], name[16], value[16];
    sprintf(group, "%u", g);
    sprintf(name, "%s%u", g % 2 == 0 ? "" : "p", id * 3);
    sprintf(value, "%u", ++w->last_value);
    model_add(w, g, id, w->last_value, now_ms);
    struct pipe_message message = {.value = value, .value_size = strlen(value)};
    aggregator_encode_part(&w->input, &message, &(struct pipe_part){group, name, g % 5}, now_ms);
    apply_and_check(w);
}

static void run_transaction(struct world *w)
{
    struct model_group committed[GROUPS];
    memcpy(committed, w->model, sizeof(committed));
    size_t committed_size = w->log_size;
    for (unsigned n = 1 + below(w, 10); n > 0; n--) {
        w->now_ms += below(w, 6);
        int64_t skewed_ms = w->now_ms + below(w, 30); /* Instances have different clocks. */
        if (below(w, 5) == 0)
            tick(w, skewed_ms);
        else
            add_random_part(w, skewed_ms);
    }
    bool aborts = below(w, 8) == 0, crashes = below(w, 8) == 0;
    if (aborts) {
        memcpy(w->model, committed, sizeof(committed));
        w->log_size = committed_size;
    }
    if (crashes || (aborts && w->sabotage != ABORTED_STATE_KEPT))
        restart(w);
}

/* Returns true if the aggregator always agreed with the model and left no record behind. */
static bool passes(unsigned long seed, enum sabotage sabotage)
{
    struct world *w = test_calloc(1, sizeof(*w));
    prng_init(&w->prng, seed);
    w->sabotage = sabotage;
    w->rules = (struct aggregate_rules){.timeout_ms = TIMEOUT_MS, .remember_ms = below(w, 5) * 70};
    restart(w);
    for (unsigned i = 0; i < TRANSACTIONS && !w->has_failed; i++)
        run_transaction(w);
    tick(w, w->now_ms + 1000);
    tick(w, w->now_ms + 2000);
    compact(w, 100);
    bool has_passed = !w->has_failed && w->log_size == 0;
    aggregator_destroy(w->aggregator);
    bytes_close(&w->input);
    test_free(w);
    return has_passed;
}

TEST(test_aggregator_agrees_with_model_despite_faults)
{
    if (getenv("SEED") != NULL) {
        assert_true(passes(strtoul(getenv("SEED"), NULL, 10), NO_SABOTAGE));
        return;
    }
    unsigned long seeds = getenv("SEEDS") != NULL ? strtoul(getenv("SEEDS"), NULL, 10) : 50;
    for (unsigned long seed = 1; seed <= seeds; seed++)
        if (!passes(seed, NO_SABOTAGE))
            fail_msg("the aggregator differs from the model with SEED=%lu", seed);
    assert_true(coverage.complete > 0 && coverage.timed_out > 0 && coverage.late > 0);
    assert_true(coverage.repeats > 0 && coverage.remembered_repeats > 0 && coverage.dropped_tombstones > 0);
}

TEST(test_checker_detects_every_sabotage)
{
    for (enum sabotage sabotage = NO_SABOTAGE + 1; sabotage < SABOTAGE_COUNT; sabotage++)
        assert_false(passes(1, sabotage));
}
