/* Tests that a change of a policy reaches a large virtual host in slices of limited work. */
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COSTLY "^(\\w+\\.)*$"

static struct metadata *m;
static uint64_t sequence;

static int set_up(void **)
{
    m = metadata_create();
    return 0;
}

static int tear_down(void **)
{
    metadata_destroy(m);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static uint64_t add_queue(const char *name)
{
    Flotilla__QueueRecord record = FLOTILLA__QUEUE_RECORD__INIT;
    record.id = metadata_last_queue_id(m) + 1;
    record.vhost = (char *)"/";
    record.name = (char *)name;
    record.owner_node_id = 1;
    assert_int_equal(tables_add_queue(m, &record), 0);
    return record.id;
}

static void add_queues(const char *format, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char name[QUEUE_NAME_MAX + 1];
        snprintf(name, sizeof name, format, i % 100, i);
        add_queue(name);
    }
}

/* A NULL pattern deletes the policy. `value` is for max-length, or with POLICY_EXCHANGES for alternate. */
static void put(const char *name, const char *pattern, unsigned targets, const char *value)
{
    Flotilla__QueueSettingRecord setting = FLOTILLA__QUEUE_SETTING_RECORD__INIT, *settings[] = {&setting};
    Flotilla__PolicyRecord record = FLOTILLA__POLICY_RECORD__INIT;
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT, *changes[] = {&change};
    Flotilla__CommandBatch batch = FLOTILLA__COMMAND_BATCH__INIT;
    setting.name = (char *)(targets == POLICY_EXCHANGES ? POLICY_ALTERNATE : "max-length");
    setting.value = (char *)value;
    record.vhost = (char *)"/";
    record.name = (char *)name;
    record.is_deleted = pattern == NULL;
    record.pattern = (char *)(pattern != NULL ? pattern : "");
    record.targets = targets;
    record.settings = settings;
    record.n_settings = 1;
    change.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_PUT_POLICY;
    change.put_policy = &record;
    batch.sequence = ++sequence;
    batch.commands = changes;
    batch.n_commands = 1;
    uint8_t packed[8192];
    assert_int_equal(
        metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_BATCH_ENTRY(&batch), packed)), 0);
    assert_int_equal(metadata_queue_receipt(m, 0)->errors[0], 0);
}

static size_t count_stale(void)
{
    size_t count = 0;
    for (size_t i = 0; i < m->queues->queues.count; i++)
        count += metadata_queue_is_stale(m, ((const struct queue_meta *)m->queues->queues.items[i])->id);
    return count;
}

/* Returns the number of slices. */
static unsigned finish(void)
{
    unsigned slices = 0;
    for (; metadata_needs_refresh(m); slices++) {
        assert_true(slices < 10000);
        metadata_refresh_policies(m);
    }
    assert_int_equal(count_stale(), 0);
    assert_false(metadata_vhost_is_stale(m, "/"));
    assert_null(tables_vhost(m->queues, "/")->retired);
    return slices;
}

static int64_t max_length(const char *queue)
{
    return metadata_queue(m, "/", queue)->settings.max_length;
}

TEST(test_slice_matches_few_names_against_the_costliest_patterns)
{
    enum { QUEUES = 300, PATTERNS = 11 };
    put("0", "", POLICY_QUEUES, "1");
    for (char name[] = "a"; name[0] < 'a' + PATTERNS; name[0]++)
        put(name, COSTLY, POLICY_QUEUES, "2");
    add_queues("%0200u.%050u", QUEUES);
    const size_t per_slice = POLICY_SLICE_STEPS / (metadata_matching_steps(m, "/", NULL) / QUEUES) + 2;
    assert_in_range(per_slice, 10, QUEUES / 10);

    put("0", NULL, POLICY_QUEUES, "1");
    for (size_t before = QUEUES, stale; before > 0; before = stale, metadata_refresh_policies(m)) {
        stale = count_stale();
        assert_in_range(before - stale, 1, per_slice);
    }
    finish();
    assert_int_equal(metadata_queue_by_id(m, QUEUES)->settings.max_length, QUEUE_NO_LIMIT);
}

TEST(test_many_queues_get_many_ordinary_policies)
{
    enum { QUEUES = 10000, POLICIES = 100 };
    add_queues("team%u.orders.%u", QUEUES);
    for (unsigned i = 0; i < POLICIES; i++) {
        char name[16], pattern[32];
        snprintf(name, sizeof name, "%u", i);
        snprintf(pattern, sizeof pattern, "^team%u\\..*", i);
        put(name, pattern, POLICY_QUEUES, name);
    }
    finish();
    assert_true(metadata_matching_steps(m, "/", NULL) < VHOST_MATCHING_STEPS_MAX / 2);
    assert_int_equal(metadata_policy(m, "/", "42", false)->queue_count, QUEUES / POLICIES);
    assert_int_equal(max_length("team42.orders.9942"), 42);

    /* Computing the settings counts too. */
    put("!", "", POLICY_QUEUES, "7");
    assert_true(count_stale() > QUEUES * 8 / 10);
    assert_in_range(finish(), 5, 20);
    assert_int_equal(metadata_policy(m, "/", "!", false)->queue_count, QUEUES);
}

TEST(test_changes_during_a_refresh_reach_every_queue)
{
    enum { QUEUES = 4000 };
    add_queues("%u.%u", QUEUES);
    put("b", "", POLICY_QUEUES, "1");
    put("a", "^1", POLICY_QUEUES, "2");
    put("b", "0$", POLICY_QUEUES, "3");
    put("c", "", POLICY_QUEUES, "4");
    put("a", NULL, POLICY_QUEUES, "2");
    assert_true(count_stale() > QUEUES / 2);
    for (uint64_t id = 1; id <= QUEUES; id += 7)
        tables_remove_queue(m, tables_queue_by_id(m->queues, id), NULL);
    assert_false(metadata_queue_is_stale(m, add_queue("0")));
    const uint64_t version = metadata_queues_version(m);
    finish();
    assert_true(metadata_queues_version(m) > version);
    for (size_t i = 0; i < m->queues->queues.count; i++) {
        const struct queue_meta *q = m->queues->queues.items[i];
        assert_int_equal(q->settings.max_length, q->name[strlen(q->name) - 1] == '0' ? 3 : 4);
    }
    assert_int_equal(metadata_policy(m, "/", "b", false)->queue_count +
                         metadata_policy(m, "/", "c", false)->queue_count,
                     m->queues->queues.count);
}

TEST(test_routing_refreshes_a_stale_exchange)
{
    const char *key = "0.0";
    struct routing routing = {0};
    add_queues("%u.%u", 4000);
    put("q", "", POLICY_QUEUES, "1"); /* The refresh leaves the exchanges behind. */
    put("e", "", POLICY_EXCHANGES, "");
    assert_null(metadata_exchange(m, "/", "amq.direct")->policy);
    assert_int_equal(
        metadata_route(m, &(struct routing_input){"/", "amq.direct", &key, 1, .record = &(struct record){0}},
                       &routing),
        0);
    assert_int_equal(routing.count, 1);
    routing_close(&routing);
    finish();
}
