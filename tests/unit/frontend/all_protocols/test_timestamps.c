/* Checks that the clients of every protocol see the wall time after the node's machine has slept, although
 * the cluster time is then hours behind it. */
#include "node/api/call.h"
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "tests/unit/frontend/all_protocols/fixture.h"
#include <stdlib.h>

enum { HOUR_MS = 3600 * 1000, SLEEP_MS = 8 * HOUR_MS, NOTICE_MS = 2000, DELAY_MS = 2000, CREATORS_MAX = 32 };

static int64_t wall_ms(void)
{
    return env_wall_ms(scene.cluster.env);
}

/* The scene's topic gets its first records before the sleep. */
static void open_after_step(const struct creator *creator, int64_t step_ms)
{
    scene_open(creator);
    sim_host_step_wall_clock(scene.cluster.hosts[0], step_ms);
    pass_ms(NOTICE_MS);
    assert_true(scene_create_queue(""));
}

static void check_delivery(const struct creator *c, int64_t step_ms)
{
    const bool is_delayed = c->topic_settings == NULL && !c->is_stream && strstr(c->name, "fifo") == NULL;
    const char *key = strstr(c->name, "fifo") != NULL ? ",'key':'k','headers':{'flotilla-dedup-id':'1'}" : "";
    open_after_step(c, step_ms);
    assert_false(c->worker->take(1000));

    const int64_t sent_ms = wall_ms();
    assert_true(publish_with(
        "m", is_delayed ? text(",'headers':{'flotilla-due':'%lld'}", (long long)sent_ms + DELAY_MS) : key));
    assert_true(c->worker->take(3 * DELAY_MS));
    assert_true(!is_delayed || wall_ms() - sent_ms >= DELAY_MS - 100);
    if (c->worker->shown_ms != NULL)
        assert_in_range(c->worker->shown_ms(), sent_ms - 1000, wall_ms() + 1000);
    c->worker->settle(true);
    scene_close();
}

static void test_delivery_follows_wall_time(void **state)
{
    check_delivery(*state, SLEEP_MS);
    check_delivery(*state, -SLEEP_MS);
}

/* Returns the number of wall times in `value`, and fails at a cluster time from after the sleep. */
static unsigned count_times(const char *operation, const char *name, json_t *value, int64_t slept_ms)
{
    const int64_t ms = json_integer_value(value);
    if (ms > slept_ms && ms < slept_ms + HOUR_MS)
        fail_msg("%s shows a cluster time in %s; give the field the flag CLUSTER_TIME", operation, name);

    unsigned count = llabs(ms - wall_ms()) < HOUR_MS;
    const char *key;
    json_t *member;
    for (size_t i = 0; i < json_array_size(value); i++)
        count += count_times(operation, name, json_array_get(value, i), slept_ms);
    json_object_foreach (value, key, member)
        count += count_times(operation, key, member, slept_ms);
    return count;
}

/* Returns false if the scene has no object that the operation could read. */
static bool read_scene(const struct api_operation *o)
{
    static const char *const values[][2] = {
        {"queue", "'q'"}, {"topic", "'t'"}, {"group", "'g'"}, {"partition", "0"}};
    const char *arguments = "";
    for (const struct field *f = o->parameters; f != NULL && f->name != NULL; f++)
        for (size_t i = 0; i < sizeof values / sizeof *values; i++)
            if ((f->flags & REQUIRED) != 0 && strcmp(f->name, values[i][0]) == 0)
                arguments = text("%s,'%s':%s", arguments, f->name, values[i][1]);
    return call(o->id, "{%s}", arguments + (*arguments != '\0'));
}

TEST(test_no_operation_shows_cluster_time)
{
    scene_open(creators);
    sim_host_step_wall_clock(scene.cluster.hosts[0], SLEEP_MS);
    pass_ms(NOTICE_MS);
    const int64_t slept_ms = wall_ms() - SLEEP_MS;

    assert_true(scene_create_queue(""));
    publish("abc");
    assert_true(api_worker.take(1000));
    settle_with_api("retry");
    assert_true(api_worker.take(1000));
    require("resetGroup", "{'group':'g','topic':'t','to':'start'}");
    pass_ms(25000); /* The histories get samples. */

    unsigned showing = 0;
    const struct api_operation *o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++)
        if (strcmp(o->method, "GET") == 0 && !o->is_stream && read_scene(o))
            showing += count_times(o->id, "", scene.result, slept_ms) > 0;
    assert_true(showing >= 8);
    scene_close();
}

TEST(test_history_continues_after_the_last_shown_sample)
{
    open_after_step(creators, SLEEP_MS);
    pass_ms(40000);
    require("getHistory", "{}");
    json_t *samples = json_object_get(scene.result, "samples");
    const json_int_t last_ms =
        json_integer_value(json_object_get(json_array_get(samples, json_array_size(samples) - 1), "time_ms"));
    assert_in_range(last_ms, wall_ms() - 30000, wall_ms());

    const json_int_t interval_ms = result_number("interval_ms");
    pass_ms(2 * (uint64_t)interval_ms);
    require("getHistory", "{'since_ms':%lld}", last_ms);
    json_t *next = json_array_get(json_object_get(scene.result, "samples"), 0);
    assert_in_range(json_integer_value(json_object_get(next, "time_ms")) - last_ms, interval_ms - 1000,
                    interval_ms + 1000);
    scene_close();
}

TEST(test_node_that_slept_has_no_clock_problem)
{
    open_after_step(creators, SLEEP_MS);
    pass_ms(20000);
    require("listAlerts", "{}");
    assert_int_equal(json_array_size(json_object_get(scene.result, "items")), 0);
    assert_true(local_nodes_metric(&scene.cluster, 0, "flotilla_clock_skewed") == 0);
    scene_close();
}

TEST(test_alert_and_its_event_have_wall_times)
{
    scene_open(creators);
    assert_true(create_with_api("'dead-letter':'queue'"));
    require("putQueue", "{'queue':'watch','settings':{'topic':'" EVENTS_TOPIC "'}}");
    sim_host_step_wall_clock(scene.cluster.hosts[0], SLEEP_MS);
    pass_ms(NOTICE_MS);

    const int64_t woke_ms = wall_ms();
    publish("a");
    assert_true(api_worker.take(1000));
    settle_with_api("dead");
    pass_ms(30000);
    require("listAlerts", "{}");
    json_t *alert = json_array_get(json_object_get(scene.result, "items"), 0);
    assert_in_range(json_integer_value(json_object_get(alert, "since_ms")), woke_ms, wall_ms());
    require("listEvents", "{'since_ms':%lld}", (long long)woke_ms);
    alert = json_array_get(json_object_get(scene.result, "items"), 0);
    assert_in_range(json_integer_value(json_object_get(alert, "time_ms")), woke_ms, wall_ms());

    require("readRecords", "{'topic':'" EVENTS_TOPIC "','partition':0}");
    json_t *record = json_array_get(json_object_get(scene.result, "records"), 0);
    json_t *event = json_loads(json_string_value(json_object_get(record, "value")), 0, NULL);
    assert_in_range(json_integer_value(json_object_get(record, "timestamp_ms")), woke_ms, wall_ms());
    assert_in_range(json_integer_value(json_object_get(event, "time_ms")), woke_ms, wall_ms());
    json_decref(event);
    scene_close();
}

int main(int argc, char **argv)
{
    for (const struct creator *c = creators; c->name != NULL; c++)
        test_add((struct CMUnitTest){c->name, test_delivery_follows_wall_time,
                                     .initial_state = (void *)(uintptr_t)c});
    return test_main(argc, argv);
}
