/* Tests that no queue setting is accepted and then ignored.
 *
 * Each setting of the table in proto/queue/settings.c needs a probe: a value, and something that a client
 * observes if the queue obeys it. The test gives that value to the queue of each creator in each way, on a
 * new simulated node. The node must reject it, or the probe must succeed. A control queue without the setting
 * shows that the probe can fail.
 *
 * Without arguments, only a sample runs. `--long [SETTING [CREATOR]]` runs all combinations, and
 * prints the result of each if both are given. */
#include "node/app/node_internal.h"
#include "proto/queue/settings.h"
#include "tests/unit/frontend/all_protocols/probes.h"
#include <stdlib.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static bool runs_all;

/* ---- the ways. Each creates the queue and gives it the setting, or returns false after a rejection. ---- */

static const char *member_of(const struct probe *p)
{
    return text("'%s':'%s'", p->setting, p->value);
}

static const char *joined(const char *a, const char *b)
{
    return a == NULL || *a == '\0' ? b : *b == '\0' ? a : text("%s,%s", a, b);
}

static bool is_made_by_api(void)
{
    return scene.creator->create == create_with_api;
}

static bool set_nothing(const struct probe *p)
{
    if (is_made_by_api())
        return scene_create_queue(joined(p->with, ""));
    assert_true(scene_create_queue(""));
    return p->with == NULL || alter(p->with);
}

/* The queue of any other creator exists already. */
static bool set_by_creating(const struct probe *p)
{
    return is_made_by_api() ? scene_create_queue(joined(p->with, member_of(p)))
                            : set_nothing(p) && call("putQueue", "{'queue':'%s','settings':{%s}}",
                                                     scene.queue, member_of(p));
}

static bool set_by_altering(const struct probe *p)
{
    return set_nothing(p) && alter(member_of(p));
}

static bool apply(const struct probe *p)
{
    const char *settings =
        joined(is_made_by_api() ? scene.creator->options : NULL, joined(p->with, member_of(p)));
    json_t *document = json_loads(text("{'queues':{'%s':{%s}}}", scene.queue, settings), 0, NULL);
    char *dump = json_dumps(document, 0);
    json_t *request = json_pack("{ss}", "document", dump);
    char *arguments = json_dumps(request, 0);
    bool is_applied =
        call_with("applyDefinitions", arguments) && !json_is_true(json_object_get(scene.result, "failed"));
    free(arguments);
    json_decref(request);
    free(dump);
    json_decref(document);
    return is_applied;
}

static bool set_by_applying(const struct probe *p)
{
    return set_nothing(p) && apply(p);
}

/* A warning names a value that the queue cannot have. */
static bool put_policy(const struct probe *p, bool is_operator)
{
    return call("putPolicy", "{'policy':'p','operator':%s,'pattern':'^%s$','apply_to':'%s','settings':{%s}}",
                is_operator ? "true" : "false", scene.queue, scene.creator->is_stream ? "streams" : "queues",
                member_of(p)) &&
           json_object_get(scene.result, "warning") == NULL;
}

static bool set_by_policy(const struct probe *p)
{
    return set_nothing(p) && put_policy(p, false);
}

static bool set_by_operator_policy(const struct probe *p)
{
    return set_nothing(p) && put_policy(p, true);
}

static bool set_by_argument(const struct probe *p)
{
    return scene_create_queue(p->argument) && (p->with == NULL || alter(p->with));
}

/* As in RabbitMQ, some keys keep a policy from selecting some types of queues. */
static bool set_by_rabbitmq_policy(const struct probe *p)
{
    if (!set_nothing(p) ||
        registry_client_call(&scene.management,
                             text("PUT /api/policies/%%2F/p {'pattern':'^%s$','definition':{%s}}",
                                  scene.queue, p->rabbitmq_key)) != 201)
        return false;
    require("getPolicy", "{'policy':'p'}");
    return result_number("queue_count") > 0 &&
           json_array_size(json_object_get(scene.result, "conflicts")) == 0;
}

static const struct way {
    const char *name;
    bool (*set)(const struct probe *p);
} control = {"control", set_nothing}, ways[] = {{"create", set_by_creating},
                                                {"alter", set_by_altering},
                                                {"apply", set_by_applying},
                                                {"policy", set_by_policy},
                                                {"operator policy", set_by_operator_policy},
                                                {"AMQP argument", set_by_argument},
                                                {"RabbitMQ policy", set_by_rabbitmq_policy}};

static bool way_exists(const struct way *way, const struct probe *p, const struct creator *c)
{
    /* RabbitMQ's clients expect that a stream ignores this one. Its readers keep no message from others. */
    bool is_ignorable = is(p->setting, "consumer-timeout") && c->is_stream;
    if (!runs_all)
        return way->set == set_by_altering;
    if (way->set == set_by_argument)
        return p->argument != NULL && c->create == create_with_amqp && !is_ignorable;
    return way->set != set_by_rabbitmq_policy || (p->rabbitmq_key != NULL && !is_ignorable);
}

/* ---- the matrix ---- */

static const char *only_setting, *only_creator;
static unsigned failures;
static bool had_value;    /* True if the last control queue reported the value of its probe. */
static char current[256]; /* Describes the combination while it runs. */

enum result { REJECTED, IGNORED, OBEYED };

static enum result run(const struct probe *p, const struct creator *c, const struct way *way,
                       const struct worker *w)
{
    enum result result = REJECTED;
    snprintf(current, sizeof current, "%s=%s, %s queue, %s, %s worker", p->setting, p->value, c->name,
             way->name, w->name);
    worker = w;
    had_value = false;
    scene_open(c);
    if (is(p->setting, "topic"))
        require("createTopic", "{'name':'other','partitions':1}");
    if (is(p->setting, "subscription-of"))
        require("putExchange", "{'exchange':'news','type':'x-sns'}");
    if (way->set(p)) {
        pass_ms(100);
        if (way == &control && call("getQueue", "{'queue':'%s'}", scene.queue))
            had_value = is(json_string_value(json_object_get(
                               json_object_get(scene.result, "effective_settings"), p->setting)),
                           p->value);
        result = p->observe != NULL && p->observe() ? OBEYED : IGNORED;
    }
    if (only_setting != NULL && only_creator != NULL)
        print_message("%s: %s %s\n", current, (const char *[]){"rejected", "ignored", "obeyed"}[result],
                      scene.api.message);
    scene_close();
    current[0] = '\0';
    return result;
}

/* Returns the workers that observe the queue, followed by NULL. */
static void choose_workers(const struct probe *p, const struct creator *c, const struct worker *workers[3])
{
    const bool needs_fixed_lease = is(p->setting, "consumer-timeout");
    const struct worker *usual = c->is_stream || needs_fixed_lease ? &amqp_worker : &api_worker;
    /* A webhook takes each message immediately, so the queue has no backlog for other workers. */
    if (c->worker != &webhook_worker)
        *workers++ = usual;
    if (c->worker != usual && p->needs_every_worker && (c->worker->has_fixed_lease || !needs_fixed_lease))
        *workers++ = c->worker;
    *workers = NULL;
}

struct tally {
    bool is_accepted;
    bool is_preset; /* The creator itself gives the control queue the probe's value. */
    bool is_proven; /* The effect was absent from the control queue. */
};

static void check_probe(const struct probe *p, const struct creator *c, struct tally *tally)
{
    const struct worker *workers[3];
    choose_workers(p, c, workers);
    for (const struct worker **w = workers; *w != NULL; w++) {
        bool is_obeyed = false;
        for (const struct way *way = ways; way < ways + COUNT(ways); way++) {
            enum result result = way_exists(way, p, c) ? run(p, c, way, *w) : REJECTED;
            is_obeyed |= result == OBEYED;
            if (result != IGNORED)
                continue;
            failures++;
            print_message("%s=%s is accepted and ignored: %s queue, %s, %s worker\n", p->setting, p->value,
                          c->name, way->name, (*w)->name);
        }
        tally->is_accepted |= is_obeyed;
        if (is_obeyed && !tally->is_proven) {
            tally->is_proven = run(p, c, &control, *w) == IGNORED;
            tally->is_preset |= had_value;
        }
    }
}

static void test_setting_is_rejected_or_obeyed(void **state)
{
    const char *setting = *state;
    bool needs_effect = false, has_effect = false;
    failures = 0;
    for (const struct creator *c = creators; c->name != NULL; c++) {
        struct tally tally = {0};
        if (only_creator != NULL && !is(only_creator, c->name))
            continue;
        for (const struct probe *p = probes; p < probes + COUNT(probes); p++) {
            if (!is(p->setting, setting))
                continue;
            needs_effect |= p->observe != NULL;
            check_probe(p, c, &tally);
        }
        has_effect |= tally.is_proven;
        if (tally.is_accepted && !tally.is_proven && !tally.is_preset) {
            failures++;
            print_message("no probe of %s fails without the setting: %s queue\n", setting, c->name);
        }
    }
    assert_int_equal(failures, 0);
    if (needs_effect && !has_effect && only_creator == NULL)
        fail_msg("no queue has obeyed %s", setting);
}

static int report_interruption(void **)
{
    if (current[0] != '\0')
        print_message("the failure occurred with %s\n", current);
    current[0] = '\0';
    return 0;
}

TEST(test_every_setting_has_a_probe)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        const struct probe *p = probes;
        while (p < probes + COUNT(probes) && !is(p->setting, key->name))
            p++;
        if (p == probes + COUNT(probes))
            fail_msg("the setting %s needs a probe", key->name);
    }
}

TEST(test_every_protocol_has_a_creator)
{
    scene_open(creators);
    const struct protocol_list *protocols = scene.cluster.configs[0].protocols;
    for (size_t i = 0; i < protocols->count; i++) {
        const struct creator *c = creators;
        while (c->name != NULL && !is(c->frontend, protocols->items[i]->name))
            c++;
        if (c->name == NULL)
            fail_msg("the protocol %s needs a creator", protocols->items[i]->name);
    }
    scene_close();
}

int main(int argc, char **argv)
{
    runs_all = argc > 1 && is(argv[1], "--long");
    only_setting = argc > 2 && !is(argv[2], "all") ? argv[2] : NULL;
    only_creator = !runs_all ? "classic" : argc > 3 ? argv[3] : NULL;
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (only_setting == NULL || is(only_setting, key->name))
            test_add((struct CMUnitTest){key->name, test_setting_is_rejected_or_obeyed,
                                         .teardown_func = report_interruption,
                                         .initial_state = (void *)(uintptr_t)key->name});
    return test_main(runs_all ? 1 : argc, argv);
}
