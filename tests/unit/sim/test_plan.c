/* Tests that the simulator draws each setting and rule of a queue, and each option of a consumer, or that a
 * list below gives the reason why it does not. A new row in one of those tables fails until it does. */
#include "node/queue/context/link.h"
#include "tests/sim/exchanges/topology.h"
#include "tests/sim/queues/plan.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

struct listed {
    const char *names, *text; /* The names are separated by spaces. */
};

static const struct listed undrawn_settings[] = {
    {"paused consumer-timeout", "The operator sets them later, directly and through policies."},
    {"auto-delete expires", "removals/ has their checkers."},
    {"schema-validation schema-subject", "schemas/checked_queues.c has the checkers of contracts."},
    {"webhook-url webhook-secret webhook-timeout webhook-concurrency callback-secret subscription-of",
     "They need an endpoint, which only webhooks/ has."},
    {"subjects latest-before deliver-subject", "They need a topic with subjects, which only protocols/ has."},
    {"stream max-age segment-bytes", "A stream has no state of messages. protocols/ reads one."},
    {"dead-letter-strategy", "exchanges/ has the checker of dead letters without a route."},
    {"amqp-nack", "It only selects the outcome that the AMQP frontend reports."},
    {"replicas", "Fewer than the cluster's default would not survive the faults."},
    {"hold", "Without it, a wrong clock lets retention delete messages, which the checkers take for a loss."},
    {"read-uncommitted", "The checkers know only the records of committed transactions."},
    {"max-message-bytes access-policy redrive-allow-policy require-encryption",
     "They reject a request before it reaches the queue's leader. exchanges/ has a target that declines."},
    {NULL},
};

static const struct listed undrawn_rules[] = {
    {"limits-unsettled", "protocols/ordering_client.c has its checker."},
    {"ends-when-stalled", "It needs an exclusive queue, which ends with its session."},
    {NULL},
};

/* Every option of a consumer reaches the leader in its attach frame. */
static const struct listed consumer_options[] = {
    {"lease_ms selector affinity is_failover isolates_attempts", "queues/workers.c"},
    {"ignores_delays priority", "queues/taps.c"},
    {"retries_unseen", "queues/crash_trial.c"},
    {"is_consumer", "kafka/ and protocols/ have holders that only poll."},
    {"is_exclusive is_evictable seek_epoch spread", "protocols/pulsar_clients.c"},
    {"selector_syntax", "Not drawn: it changes only how the selector is parsed."},
    {"held user filter_user client_user client_name client_address", "These are no options."},
    {NULL},
};

static bool has_word(const char *text, const char *word)
{
    for (const char *at = text; (at = strstr(at, word)) != NULL; at++)
        if ((at == text || at[-1] == ' ') && strchr(" ", at[strlen(word)]) != NULL)
            return true;
    return false;
}

static bool is_listed(const struct listed *list, const char *name)
{
    while (list->names != NULL && !has_word(list->names, name))
        list++;
    return list->names != NULL;
}

enum { PLANS = 300, TOPOLOGIES = 10000 };
static struct plan plans[PLANS];

static int draw_plans(void **)
{
    struct sim *sim = sim_create(1);
    for (unsigned i = 0; i < PLANS; i++)
        plan_draw(&plans[i], sim, 0);
    sim_destroy(sim);
    return 0;
}

GROUP_FIXTURE(draw_plans, NULL);

#define FOR_EACH_SLOT(s)                                                                                     \
    for (const struct plan *p = plans; p < plans + PLANS; p++)                                               \
        for (const struct slot *s = p->slots; s < p->slots + p->count; s++)

/* A NULL `value` stands for any. */
static bool is_drawn(const char *name, const char *value)
{
    FOR_EACH_SLOT(s)
    for (unsigned i = 0; i < s->setting_count; i++)
        if (strcmp(s->settings[i].name, name) == 0 &&
            (value == NULL || strcmp(s->settings[i].value, value) == 0))
            return true;
    return false;
}

static void check(const char *name, bool drawn, const struct listed *undrawn)
{
    if (drawn == is_listed(undrawn, name))
        fail_msg("%s is %s; draw it in tests/sim/queues/plan.c, or list it here with the reason", name,
                 drawn ? "both drawn and listed" : "neither drawn nor listed");
}

TEST(test_each_setting_is_drawn_or_listed)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        char text[128];
        check(key->name, is_drawn(key->name, NULL), undrawn_settings);
        queue_setting_allowed(key, text, sizeof(text));
        if (is_listed(undrawn_settings, key->name) || strpbrk(text, "0123456789") != NULL)
            continue;
        for (char *rest = text, *value; (value = strtok_r(rest, ", ", &rest)) != NULL;)
            if (strcmp(value, key->default_value) != 0 && !is_drawn(key->name, value))
                fail_msg("tests/sim/queues/plan.c never draws %s=%s", key->name, value);
    }
}

TEST(test_each_rule_is_drawn_or_listed)
{
    char name[RULES_TEXT_SIZE];
    uint32_t drawn = 0;
    FOR_EACH_SLOT(s)
    drawn |= s->rules;
    for (uint32_t rule = 1; rule != 0; rule <<= 1)
        if ((rule & RULES_OF_QUEUES) != 0)
            check(rules_format(rule, name), (drawn & rule) != 0, undrawn_rules);
}

TEST(test_each_option_of_a_consumer_is_listed)
{
    const ProtobufCMessageDescriptor *d = &flotilla__queue_attach__descriptor;
    for (unsigned i = 0; i < d->n_fields; i++)
        if (!is_listed(consumer_options, d->fields[i].name))
            fail_msg("draw the option %s of QueueAttach in the simulator, and list it here",
                     d->fields[i].name);
}

/* Returns true if a message of the exchange workload is routed by an exchange like this. */
static bool is_passed(struct sim *sim, int source, enum exchange_type type, bool is_delayed)
{
    for (unsigned i = 0; i < TOPOLOGIES; i++) {
        struct topology t;
        struct shape shape;
        struct modeled_route route;
        topology_draw(&t, sim);
        if (!topology_draw_message(&t, sim, source, &shape, &route) || (is_delayed && route.delayed == 0))
            continue;
        for (unsigned e = 0; e < t.router_count; e++)
            if ((route.matched >> e & 1) != 0 && t.exchanges[e].type == type)
                return true;
    }
    return false;
}

TEST(test_messages_and_dead_letters_pass_each_type_of_exchange)
{
    struct sim *sim = sim_create(1);
    for (enum exchange_type type = EXCHANGE_DIRECT; exchange_type_name(type) != NULL; type++)
        for (int source = TOPOLOGY_NONE; source < TOPOLOGY_SOURCES; source++)
            if (!is_passed(sim, source, type, false) || !is_passed(sim, source, type, true))
                fail_msg("tests/sim/exchanges/topology.c routes nothing of source %d through the type %s",
                         source, exchange_type_name(type));
    sim_destroy(sim);
}
