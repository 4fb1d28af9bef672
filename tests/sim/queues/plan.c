/* Draws the queues of a run and their settings. tests/unit/sim/test_plan.c lists what it leaves out. */
#include "tests/sim/queues/plan.h"
#include "node/base/assert.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static unsigned draw(const struct plan *p, unsigned limit)
{
    return (unsigned)sim_random(p->sim, limit);
}

static bool one_in(const struct plan *p, unsigned n)
{
    return draw(p, n) == 0;
}

__attribute__((format(printf, 3, 4))) static void set(struct slot *s, const char *name, const char *format,
                                                      ...)
{
    va_list arguments;
    ASSERT(s->setting_count < SLOT_SETTINGS_MAX);
    s->settings[s->setting_count].name = name;
    va_start(arguments, format);
    vsnprintf(s->settings[s->setting_count++].value, SIM_QUEUE_NAME_SIZE, format, arguments);
    va_end(arguments);
}

/* Sets any of the values that the table of the settings lists. */
static void choose(const struct plan *p, struct slot *s, const char *name)
{
    char text[128];
    const char *values[8];
    unsigned count = 0;
    queue_setting_allowed(queue_setting_find(name), text, sizeof(text));
    for (char *rest = text, *value; count < 8 && (value = strtok_r(rest, ", ", &rest)) != NULL;)
        values[count++] = value;
    set(s, name, "%s", values[draw(p, count)]);
}

static void draw_storage(const struct plan *p, struct slot *s)
{
    char topic[16];
    if (s->kind == SLOT_OWN && one_in(p, 3))
        set(s, "partitions", "%u", 2 + draw(p, 2));
    if (s->kind == SLOT_OWN || s->kind == SLOT_TRANSIENT) {
        if (one_in(p, 4))
            set(s, "dedup-window", "%ums", 200 + draw(p, 3000));
        if (one_in(p, 4))
            set(s, "delay", "%ums", 1 + draw(p, 500));
        choose(p, s, "amqp-type");
        return;
    }
    history_topic_name(draw(p, HISTORY_TOPICS), topic);
    set(s, "topic", "%s", s->kind == SLOT_SHARED ? SHARED_TOPIC : topic);
    if (s->kind == SLOT_SHARED && !one_in(p, 3))
        set(s, "filter", HEADER_COLOR " = '%u'", draw(p, COLORS));
    if (one_in(p, 2))
        set(s, "start", "earliest");
    else if (one_in(p, 3))
        set(s, "start-time", "1");
    if (one_in(p, 4))
        set(s, "start-offsets", "0:%u", draw(p, 50));
}

static void draw_delivery(const struct plan *p, struct slot *s)
{
    unsigned order = draw(p, 4);
    /* The dead letters with a key would wait forever for such an attached queue. */
    const bool may_order_keys = !s->is_sink || s->kind < SLOT_SHARED;
    if (order == 0 && may_order_keys)
        set(s, "order", "key");
    if (order == 1) {
        static const unsigned levels[] = {2, 3, 4, 101, MESSAGE_PRIORITY_LEVELS};
        set(s, "priorities", "%u", levels[draw(p, sizeof(levels) / sizeof(levels[0]))]);
        set(s, "default-priority", "%u", draw(p, 2));
    }
    if (one_in(p, 5))
        set(s, "single-active-consumer", "true");
    if (one_in(p, 5) && may_order_keys)
        choose(p, s, "key-affinity");
    if (one_in(p, 5))
        set(s, "rate", "%u", 10 + draw(p, 100));
    if (one_in(p, 4))
        set(s, "max-in-flight", "%u", 2 + draw(p, 10));
    set(s, "lease", "%ums", one_in(p, 3) ? 12000 : 100 + draw(p, 1500));
    choose(p, s, "backoff");
    if (one_in(p, 2))
        choose(p, s, "backoff-on");
    set(s, "backoff-min", "%ums", 1 + draw(p, 100));
    set(s, "backoff-max", "%ums", 100 + draw(p, 500));
    set(s, "jitter", "%u", draw(p, 2) * 20);
}

static void draw_deaths(const struct plan *p, struct slot *s)
{
    if (one_in(p, 5))
        set(s, "max-attempts", "none");
    else
        set(s, "max-attempts", "%u", 1 + draw(p, 5));
    if (one_in(p, 4))
        set(s, "ttl", "%ums", draw(p, 1500));
    if (one_in(p, 3)) {
        bool by_length = !one_in(p, 3);
        set(s, by_length ? "max-length" : "max-bytes", "%u",
            by_length ? 1 + draw(p, 30) : 100 + draw(p, 20000));
        if (s->kind < SLOT_SHARED)
            choose(p, s, "overflow");
    } else if (one_in(p, 2)) {
        choose(p, s, "dead-letter-on");
    }
    if (one_in(p, 10)) {
        set(s, "breaker", "%u", 10 + draw(p, 40));
        set(s, "breaker-window", "10");
    }
    unsigned target = draw(p, 6);
    if (target == 0)
        set(s, "dead-letter", "drop");
    else if (target <= 2)
        set(s, "dead-letter-exchange", "%s", sim_exchange_name(BY_DEAD_LETTERS));
    else if (target <= 4 && p->slots[0].kind == SLOT_OWN)
        set(s, "dead-letter-queue", "%s", p->slots[0].name);
    if (target == 1) {
        set(s, "dead-letter", "exchange");
        set(s, "dead-letter-routing-key", "dead");
    }
}

static bool has_setting(const struct slot *s, const char *name)
{
    for (unsigned i = 0; i < s->setting_count; i++)
        if (strcmp(s->settings[i].name, name) == 0)
            return true;
    return false;
}

/* A sink must drain, so it is never paced. */
static uint32_t draw_rules(const struct plan *p, const struct slot *s)
{
    if (p->favored_rules == 0 && !one_in(p, 2))
        return 0;
    if (s->kind < SLOT_SHARED)
        return has_setting(s, "order") && s->kind == SLOT_OWN ? RULE_REAPPLIES_DELAY : 0;
    uint32_t excluded = RULE_LIMITS_UNSETTLED | RULE_ENDS_WHEN_STALLED | RULE_REAPPLIES_DELAY;
    if (has_setting(s, "key-affinity"))
        excluded |= RULE_REDELIVERS_IN_ORDER;
    if (s->is_sink)
        excluded |= RULE_KEEPS_ORIGINAL_PACE;
    uint32_t rules = p->favored_rules != 0 ? p->favored_rules : draw(p, UINT32_MAX) & RULES_OF_QUEUES;
    if ((rules & RULE_FORGIVES_DISCONNECTS) != 0) /* Pulsar's subscriptions have both. */
        rules |= RULE_RESETS_FAILURES;
    return rules & ~excluded;
}

void plan_renew(struct plan *p, struct slot *s)
{
    snprintf(s->name, sizeof(s->name), "q%c%u", (char)('a' + (s - p->slots)), ++s->generation);
    s->setting_count = 0;
    s->is_created = false;
    draw_storage(p, s);
    draw_delivery(p, s);
    s->rules = draw_rules(p, s);
    if ((s - p->slots) % 2 == 1)
        set(s, "count-backlog", "true");
    if (s->is_sink)
        set(s, "max-attempts", "none");
    else
        draw_deaths(p, s);
}

void plan_draw(struct plan *p, struct sim *sim, uint32_t favored_rules)
{
    static const enum slot_kind kinds[] = {SLOT_OWN,    SLOT_OWN,    SLOT_OWN,   SLOT_TRANSIENT,
                                           SLOT_SHARED, SLOT_SHARED, SLOT_READER};
    enum { KINDS = sizeof(kinds) / sizeof(kinds[0]) };
    *p = (struct plan){.sim = sim, .favored_rules = favored_rules};
    p->count = 2 + draw(p, SLOTS_MAX - 1);
    p->body_bytes = one_in(p, 4) ? 4000 : 16 + draw(p, 300);
    p->pause_ms = 30 + draw(p, 120);
    p->delay_one_in = 2 + draw(p, 10);
    for (unsigned i = 0; i < p->count; i++) {
        struct slot *s = &p->slots[i];
        s->is_sink = i == 0 || (i > 2 && one_in(p, 5));
        s->kind = i == 0 && !one_in(p, 3) ? SLOT_OWN : kinds[draw(p, s->is_sink ? KINDS - 1 : KINDS)];
        if (favored_rules != 0 && !s->is_sink)
            s->kind = SLOT_SHARED;
        plan_renew(p, s);
    }
}

struct slot *plan_any_target(struct plan *p)
{
    struct slot *s = &p->slots[draw(p, p->count)];
    return s->kind != SLOT_READER ? s : &p->slots[0];
}

bool plan_has(const struct plan *p, const char *name)
{
    for (unsigned i = 0; i < p->count; i++)
        if (strcmp(p->slots[i].name, name) == 0)
            return true;
    return false;
}

bool plan_is_sink(const struct plan *p, const char *name)
{
    return p->slots[name[1] - 'a'].is_sink;
}
