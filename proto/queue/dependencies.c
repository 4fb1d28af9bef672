/* The tables of dependencies between queue settings; see dependencies.h. */
#include "proto/queue/dependencies.h"
#include "proto/amqp/table.h"
#include "proto/queue/profile.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static bool is(const char *text, const char *expected)
{
    return text != NULL && expected != NULL && strcmp(text, expected) == 0;
}

static const char *own_value(const struct policy_subject *q, const char *name)
{
    return queue_setting_value(q->set, q->set_count, name);
}

uint64_t queue_setting_bit(const char *name)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (is(key->name, name))
            return UINT64_C(1) << i;
    return 0;
}

/* ---- the defaults of protocols ---- */

enum queue_creator {
    CLASSIC = 1 << 0,
    QUORUM = 1 << 1,
    SQS = 1 << 2,
    JETSTREAM = 1 << 3,
    PULSAR = 1 << 4,
    SHARE_GROUP = 1 << 5,
    SUBSCRIPTION = 1 << 6, /* Of any other manager. */
    JMS = 1 << 7,          /* AMQP 1.0 and STOMP. */
    AMQP = CLASSIC | QUORUM,
};

/* Returns 0 for a queue of Flotilla's own. A plain queue of JMS has no mark other than its priorities. */
static unsigned creator_of(const struct policy_subject *q)
{
    if (policy_amqp_type(q) != AMQP_TYPE_NONE)
        return policy_amqp_type(q) == AMQP_TYPE_QUORUM ? QUORUM : CLASSIC;
    if ((q->rules & RULE_NUMBERS_DELIVERIES) != 0)
        return JETSTREAM;
    if ((q->rules & RULE_FORGIVES_DISCONNECTS) != 0)
        return PULSAR;
    if (own_value(q, "subscription-of") != NULL)
        return SUBSCRIPTION;
    if (is(q->manager, SQS_MANAGER) || is(q->manager, SHARE_GROUP_MANAGER))
        return is(q->manager, SQS_MANAGER) ? SQS : SHARE_GROUP;
    bool is_jms = is(own_value(q, "priorities"), "10") && is(own_value(q, "default-priority"), "4");
    return (is_jms ? JMS : 0u) | (q->manager != NULL ? SUBSCRIPTION : 0u);
}

/* The ways in which a default can be in the way. */
enum default_obstacle {
    DROPS = 1 << 0,
    DROPS_REJECTED = 1 << 1,
    NO_BACKOFF = 1 << 2,
    NO_WAIT = 1 << 3,
    UNLIMITED = 1 << 4,
    NEVER_DEAD = 1 << 5, /* Unlimited, in a protocol whose consumers cannot reject a message. */
    OTHER_DEADLINE = 1 << 6,
    FREE_NACK = 1 << 7,

    NO_DEAD_LETTERS = DROPS | DROPS_REJECTED,
    NO_RETRY_WAIT = NO_BACKOFF | NO_WAIT,
};

/* clang-format off */
static const struct protocol_default {
    const char *name, *value;
    unsigned creators, obstacle;
} defaults[] = {
    {"dead-letter",      "drop",      AMQP | JETSTREAM | SHARE_GROUP | SUBSCRIPTION, DROPS},
    {"dead-letter-on",   "exhausted", QUORUM,                                        DROPS_REJECTED},
    {"dead-letter-on",   "failed",    SQS,                                           0},
    {"backoff-on",       "none",      AMQP | SQS | PULSAR | SHARE_GROUP | JMS,       NO_BACKOFF},
    {"backoff-min",      "0ms",       JETSTREAM,                                     NO_WAIT},
    {"max-attempts",     "21",        QUORUM,                                        0},
    {"max-attempts",     "5",         SHARE_GROUP,                                   0},
    {"max-attempts",     "none",      SQS | PULSAR,                                  UNLIMITED | NEVER_DEAD},
    {"max-attempts",     "none",      AMQP | JETSTREAM,                              UNLIMITED},
    {"consumer-timeout", "30m",       AMQP,                                          OTHER_DEADLINE},
    {"consumer-timeout", "none",      PULSAR | JMS,                                  OTHER_DEADLINE},
    {"amqp-nack",        "released",  AMQP,                                          FREE_NACK},
    {"lease",            "30000ms",   JETSTREAM | SHARE_GROUP,                       0},
    {"read-uncommitted", "true",      SHARE_GROUP,                                   0},
    {"dedup-window",     "5m",        SQS,                                           0},
};

static const struct dependency {
    const char *name;
    const char *off; /* The value that needs nothing. */
    unsigned lifts;
} dependencies[] = {
    {"max-attempts",         "none", NO_DEAD_LETTERS | NO_RETRY_WAIT | FREE_NACK},
    {"backoff",              NULL,   NO_RETRY_WAIT},
    {"backoff-on",           "none", NO_RETRY_WAIT},
    {"backoff-min",          NULL,   NO_RETRY_WAIT},
    {"backoff-max",          NULL,   NO_RETRY_WAIT},
    {"jitter",               "0",    NO_RETRY_WAIT},
    {"dead-letter",          "drop", NO_DEAD_LETTERS | NEVER_DEAD},
    {"dead-letter-queue",    NULL,   NO_DEAD_LETTERS | NEVER_DEAD},
    {"dead-letter-exchange", NULL,   NO_DEAD_LETTERS | NEVER_DEAD},
    {"dead-letter-on",       NULL,   NO_DEAD_LETTERS | NEVER_DEAD},
    {"breaker",              "none", NO_DEAD_LETTERS | NO_RETRY_WAIT | UNLIMITED},
    {"webhook-url",          NULL,   NO_DEAD_LETTERS | NO_RETRY_WAIT | UNLIMITED},
    {"lease",                NULL,   OTHER_DEADLINE},
};
/* clang-format on */

static unsigned obstacles_of(const char *name, const char *value)
{
    for (const struct dependency *d = dependencies; d < dependencies + COUNT_OF(dependencies); d++)
        if (value != NULL && is(d->name, name))
            return is(value, d->off) ? 0 : d->lifts;
    return 0;
}

uint64_t queue_setting_lifts(const char *name, const char *value)
{
    const unsigned obstacles = obstacles_of(name, value);
    uint64_t settings = 0;
    for (size_t i = 0; i < COUNT_OF(defaults); i++)
        settings |= (defaults[i].obstacle & obstacles) != 0 ? queue_setting_bit(defaults[i].name) : 0;
    return settings;
}

/* A policy's exchange means the same as in RabbitMQ, whose definitions therefore need no mark for it. */
static unsigned policy_obstacles(const struct policy *p)
{
    unsigned obstacles = 0;
    for (size_t i = 0; i < p->setting_count; i++)
        if (!is(p->settings[i].name, "dead-letter-exchange"))
            obstacles |= obstacles_of(p->settings[i].name, p->settings[i].value);
    return obstacles;
}

bool policy_can_imply(const struct policy *p)
{
    unsigned idle = policy_value(p, "backoff-on") != NULL ? NO_RETRY_WAIT : 0;
    return (policy_obstacles(p) & ~idle) != 0;
}

static bool has_default(const struct policy_subject *q, unsigned creator, const struct protocol_default *d)
{
    if ((d->creators & creator) == 0 || !is(own_value(q, d->name), d->value))
        return false;
    return (creator & AMQP) != 0 && d->obstacle != FREE_NACK ? policy_is_amqp_default(q, d->name)
                                                             : (q->chosen & queue_setting_bit(d->name)) == 0;
}

/* Returns the row with this value for such a queue, or NULL. */
static const struct protocol_default *find_default(unsigned creator, const char *name, const char *value)
{
    for (const struct protocol_default *d = defaults; d < defaults + COUNT_OF(defaults); d++)
        if ((d->creators & creator) != 0 && is(d->name, name) && is(d->value, value))
            return d;
    return NULL;
}

/* Returns the obstacles that these of the queue's own settings lift. */
static unsigned own_obstacles(const struct policy_subject *q, uint64_t settings)
{
    unsigned obstacles = 0;
    for (const struct dependency *d = dependencies; d < dependencies + COUNT_OF(dependencies); d++)
        if (own_value(q, d->name) != NULL && (settings & queue_setting_bit(d->name)) != 0)
            obstacles |= obstacles_of(d->name, own_value(q, d->name));
    return obstacles;
}

uint64_t queue_settings_lifted(const struct policy_subject *q, const struct policy *policy,
                               const struct policy *operator_policy)
{
    const struct policy *policies[] = {policy != NULL && policy->implies ? policy : NULL,
                                       operator_policy != NULL && operator_policy->implies ? operator_policy
                                                                                           : NULL};
    const bool has_policy = policies[0] != NULL || policies[1] != NULL;
    const unsigned creator = q->chosen != 0 || has_policy ? creator_of(q) : 0;
    if (creator == 0)
        return 0;
    unsigned obstacles = own_obstacles(q, q->chosen);
    for (size_t i = 0; i < COUNT_OF(policies); i++)
        obstacles |= policies[i] != NULL ? policy_obstacles(policies[i]) : 0;
    if (policy_value(policies[0], "dead-letter-exchange") != NULL)
        obstacles |= (creator & AMQP) == 0 ? DROPS : 0u; /* policy_resolve has RabbitMQ's rule. */

    /* Flotilla's own backoff-min must not exceed the backoff-max. */
    int64_t min_ms, max_ms;
    const bool keeps_no_wait =
        own_value(q, "backoff-max") != NULL && units_parse_duration(own_value(q, "backoff-max"), &max_ms) &&
        units_parse_duration(queue_setting_find("backoff-min")->default_value, &min_ms) && max_ms < min_ms;
    /* A limit that nobody has asked for must not drop messages. */
    if (is(policy_value(policy, "dead-letter"), "drop") ||
        (is(own_value(q, "dead-letter"), "drop") && !has_default(q, creator, &defaults[0])))
        obstacles &= ~(unsigned)(UNLIMITED | NEVER_DEAD);
    uint64_t lifted = 0;
    for (const struct protocol_default *d = defaults; d < defaults + COUNT_OF(defaults); d++) {
        /* For AMQP, policy_resolve lets every policy replace a default. */
        const bool is_replaced = (creator & AMQP) == 0 && policy_value(policies[0], d->name) != NULL;
        if (((d->obstacle & obstacles) != 0 || is_replaced) && !(d->obstacle == NO_WAIT && keeps_no_wait) &&
            has_default(q, creator, d))
            lifted |= queue_setting_bit(d->name);
    }
    return lifted;
}

uint64_t queue_settings_of_protocol(const struct policy_subject *q)
{
    const unsigned creator = creator_of(q);
    const uint64_t lifted = queue_settings_lifted(q, NULL, NULL);
    uint64_t liftable = 0, lifting = 0;
    for (const struct protocol_default *d = defaults; d < defaults + COUNT_OF(defaults); d++)
        if (d->obstacle != 0 && has_default(q, creator, d))
            liftable |= queue_setting_bit(d->name) & ~lifted;
    for (size_t i = 0; liftable != 0 && i < q->set_count; i++)
        if ((queue_setting_lifts(q->set[i].name, q->set[i].value) & liftable) != 0)
            lifting |= queue_setting_bit(q->set[i].name) & ~q->chosen;
    return liftable | lifting;
}

bool queue_limit_is_native(const struct policy_subject *q, const struct policy *policy,
                           const struct policy *operator_policy)
{
    const uint64_t bit = queue_setting_bit("max-attempts");
    const struct policy *policies[] = {policy, operator_policy};
    bool is_native = (q->chosen & bit) != 0, is_inherited = false;
    for (size_t i = 0; i < COUNT_OF(policies); i++) {
        const bool has_limit = policy_value(policies[i], "max-attempts") != NULL;
        is_native |= has_limit && policies[i]->implies;
        is_inherited |= has_limit;
    }
    if (is_native || is_inherited)
        return is_native;
    /* With "none", the message has died of a limit that was removed since. */
    const char *own = own_value(q, "max-attempts");
    return own == NULL || is(own, "none") || (queue_settings_lifted(q, policy, operator_policy) & bit) != 0;
}

/* ---- requests ---- */

/* Returns false if the protocol's dead-letter=drop would apply to a limit that has never dropped messages. */
static bool may_restore_drop(const struct policy_subject *q)
{
    if ((creator_of(q) & (CLASSIC | JETSTREAM | SHARE_GROUP)) == 0)
        return false;
    return is(own_value(q, "max-attempts"), "none") || (q->chosen & queue_setting_bit("max-attempts")) != 0 ||
           (creator_of(q) == SHARE_GROUP && is(own_value(q, "max-attempts"), "5"));
}

/* Returns the value that the queue's protocol gives the setting, or NULL. */
static const char *original_value(const struct policy_subject *q, const char *name, struct merged_settings *m)
{
    const unsigned creator = creator_of(q);
    const bool is_limit = is(name, "max-attempts");
    struct amqp_value argument;
    char text[24];
    if (is_limit && q->declaration_size > 0 &&
        amqp_table_find((struct amqp_text){(const char *)q->declaration, q->declaration_size},
                        "x-delivery-limit", &argument)) {
        snprintf(text, sizeof text, "%.*s", (int)argument.bytes.size, argument.bytes.data);
        long long limit = strtoll(text, NULL, 10);
        if (limit < 0 || limit >= INT32_MAX)
            return "none";
        snprintf(m->attempts, sizeof m->attempts, "%lld", limit + 1);
        return m->attempts;
    }
    if (is_limit && creator == QUORUM && is(own_value(q, "dead-letter"), "drop"))
        return "none";
    /* Flotilla's own limit would drop messages. Otherwise, a reset of a protocol's default removes it. */
    if (!is_limit && (q->chosen & queue_setting_bit(name)) == 0)
        return NULL;
    const bool has_target =
        own_value(q, "dead-letter-queue") != NULL || own_value(q, "dead-letter-exchange") != NULL;
    if (is(name, "dead-letter") && (has_target || !may_restore_drop(q)))
        return NULL;
    if (is(name, "dead-letter-on") && creator == QUORUM &&
        (has_target || own_value(q, "dead-letter") != NULL))
        return NULL;
    if (is_limit && own_value(q, "subscription-of") != NULL)
        return "none"; /* Its DeliveryPolicy has the limit. */
    for (const struct protocol_default *d = defaults; d < defaults + COUNT_OF(defaults); d++)
        if ((d->creators & creator) != 0 && is(d->name, name) && d->obstacle != FREE_NACK)
            return d->value;
    return NULL;
}

static bool is_given(const struct queue_setting *given, size_t count, const char *name)
{
    while (count-- > 0)
        if (is(given[count].name, name))
            return true;
    return false;
}

/* A document that takes a choice back has the defaults that the choice had lifted. Returns those. */
static uint64_t restored_defaults(const struct policy_subject *q, const struct queue_setting *given,
                                  size_t count)
{
    const unsigned creator = creator_of(q);
    uint64_t untouched = q->chosen, restored = 0;
    unsigned remaining = 0;
    for (size_t i = 0; i < count; i++) {
        untouched &= ~queue_setting_bit(given[i].name);
        if (find_default(creator, given[i].name, given[i].value) == NULL)
            remaining |= obstacles_of(given[i].name, given[i].value);
    }
    remaining |= own_obstacles(q, untouched);
    for (size_t i = 0; (own_obstacles(q, q->chosen) & ~remaining) != 0 && i < count; i++) {
        const struct protocol_default *d = find_default(creator, given[i].name, given[i].value);
        if (d != NULL && (d->obstacle & remaining) == 0)
            restored |= queue_setting_bit(d->name);
    }
    return restored;
}

void queue_settings_merge(struct merged_settings *result, const struct policy_subject *q,
                          const struct queue_setting *given, size_t count, bool is_literal)
{
    const unsigned creator = creator_of(q);
    bool sets_target = false, resets_target = false;
    result->count = 0;
    result->chosen = 0;
    for (size_t i = 0; i < count; i++) {
        struct queue_setting s = given[i];
        const uint64_t bit = queue_setting_bit(s.name);
        const bool is_target = is(s.name, "dead-letter-queue") || is(s.name, "dead-letter-exchange");
        sets_target |= is_target && s.value != NULL;
        resets_target |= is_target && s.value == NULL && (q->chosen & bit) != 0;
        result->chosen = s.value != NULL ? result->chosen | bit : result->chosen & ~bit;
        if (s.value == NULL && !is_literal)
            s.value = original_value(q, s.name, result);
        result->changes[result->count++] = s;
    }
    if (is_literal)
        result->chosen &= ~restored_defaults(q, given, count);
    /* The stored settings must be valid by themselves, so this default cannot stay beside a target. */
    if (is_given(given, count, "dead-letter"))
        return;
    if (sets_target && has_default(q, creator, &defaults[0]))
        result->changes[result->count++] = (struct queue_setting){"dead-letter", NULL};
    else if (resets_target && !sets_target && !is_literal && own_value(q, "dead-letter") == NULL &&
             may_restore_drop(q))
        result->changes[result->count++] = (struct queue_setting){"dead-letter", "drop"};
}

uint64_t queue_settings_chosen_at_creation(const struct policy_subject *q)
{
    /* A copy of a protocol's queue is complete, and its defaults must remain defaults. It lacks the
     * consumer-timeout that its lease has lifted. */
    const bool is_copy = creator_of(q) != 0;
    uint64_t chosen = 0;
    for (size_t i = 0; i < q->set_count; i++)
        if (!is_copy || (is(q->set[i].name, "lease") && own_value(q, "consumer-timeout") == NULL))
            chosen |= queue_setting_bit(q->set[i].name);
    /* Likewise, a limit has been chosen if the copy lacks all that it lifts. */
    const char *limit = own_value(q, "max-attempts");
    struct policy_subject limited = *q;
    limited.chosen = chosen | queue_setting_bit("max-attempts");
    const bool has_own_limit = q->declaration_size == 0 && obstacles_of("max-attempts", limit) != 0 &&
                               find_default(creator_of(q), "max-attempts", limit) == NULL;
    return has_own_limit && queue_settings_lifted(&limited, NULL, NULL) == 0 ? limited.chosen : chosen;
}

/* ---- the needs that no default can meet ---- */

static const char *needs_backoff(const struct queue_settings *s)
{
    if (s->backoff_on == BACKOFF_ON_NONE)
        return "has no effect with backoff-on=none; set backoff-on=failed too";
    if (s->backoff_min_ms == 0)
        return "has no effect with a backoff-min of 0; set backoff-min too";
    return NULL;
}

static const char *needs_dead_letters(const struct queue_settings *s)
{
    return s->dead_letter == DEAD_LETTER_DROP
               ? "has no effect with dead-letter=drop; set dead-letter=queue too"
               : NULL;
}

static const char *needs_limit(const struct queue_settings *s)
{
    if (s->max_length == QUEUE_NO_LIMIT && s->max_bytes == QUEUE_NO_LIMIT && !queue_keeps_unroutable(s))
        return "has no effect without a limit; set max-length or max-bytes too";
    return s->overflow == OVERFLOW_REJECT_PUBLISH_DLX ? needs_dead_letters(s) : NULL;
}

/* A dead-letter queue is created on demand, so it always has a route. */
static const char *needs_rejection(const struct queue_settings *s)
{
    return s->dead_letter == DEAD_LETTER_EXCHANGE && !queue_keeps_unroutable(s)
               ? "has no effect with this overflow; set overflow=reject-publish too"
               : needs_dead_letters(s);
}

static const char *needs_breaker(const struct queue_settings *s)
{
    return s->breaker_percent == QUEUE_NO_LIMIT ? "has no effect without a breaker; set breaker too" : NULL;
}

static const char *needs_webhook(const struct queue_settings *s)
{
    return s->webhook_url == NULL ? "has no effect without a webhook; set webhook-url too" : NULL;
}

static const char *needs_consumers(const struct queue_settings *s)
{
    return s->webhook_url != NULL ? "has no effect on a webhook; set webhook-timeout instead" : NULL;
}

static const char *needs_validation(const struct queue_settings *s)
{
    return s->schema_validation == CONTRACT_NONE ? "has no effect by itself; set schema-validation too"
                                                 : NULL;
}

static const struct {
    const char *name;
    const char *(*check)(const struct queue_settings *s);
} needs[] = {{"backoff", needs_backoff},
             {"backoff-on", needs_backoff},
             {"backoff-min", needs_backoff},
             {"backoff-max", needs_backoff},
             {"jitter", needs_backoff},
             {"lease", needs_consumers},
             {"dead-letter-on", needs_dead_letters},
             {"dead-letter-strategy", needs_rejection},
             {"overflow", needs_limit},
             {"breaker-window", needs_breaker},
             {"webhook-secret", needs_webhook},
             {"webhook-timeout", needs_webhook},
             {"webhook-concurrency", needs_webhook},
             {"schema-subject", needs_validation}};

const char *queue_setting_idle_reason(const struct queue_settings *s, const char *name, const char *value)
{
    if (value != NULL && s->is_stream && !queue_setting_fits(name, true) &&
        !queue_setting_find(name)->is_fixed && !is(name, "paused"))
        return "does not apply to a stream; remove it";
    for (size_t i = 0; value != NULL && i < COUNT_OF(needs); i++) {
        if (!is(name, needs[i].name))
            continue;
        if (needs[i].check == needs_backoff && s->subscription_of != NULL)
            return "has no effect on a subscription's queue; set its DeliveryPolicy instead";
        /* These values ask for nothing. */
        const bool is_zero = needs[i].check == needs_backoff && value[0] == '0' && strchr(value, '.') == NULL;
        if (is_zero || (is(name, "backoff-on") && is(value, "none")) ||
            is(value, queue_setting_find(name)->default_value))
            return NULL;
        return needs[i].check(s);
    }
    return NULL;
}

/* ---- the summary ---- */

static char *write_duration(char *out, int64_t ms)
{
    static const struct {
        int64_t ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "min"}, {1000, "s"}, {1, "ms"}};
    size_t i = 0;
    while (ms % units[i].ms != 0)
        i++;
    return out + sprintf(out, "%" PRId64 " %s", ms / units[i].ms, units[i].name);
}

static char *write_waits(char *out, const struct queue_settings *s)
{
    if (s->backoff_min_ms == 0 || s->backoff_on == BACKOFF_ON_NONE)
        return stpcpy(out, " without a wait");
    const bool is_after_release = s->backoff_on == BACKOFF_ON_RELEASED;
    out = write_duration(stpcpy(out, is_after_release ? " without a wait (releases are " : ", "),
                         s->backoff_min_ms);
    if (s->backoff_max_ms > s->backoff_min_ms)
        out = write_duration(stpcpy(out, " to "), s->backoff_max_ms);
    return stpcpy(out, is_after_release ? " apart)" : " apart");
}

static char *write_target(char *out, const char *queue, const struct queue_settings *s)
{
    char name[QUEUE_NAME_MAX + 1];
    const char *key = s->dead_letter_routing_key;
    if (s->dead_letter == DEAD_LETTER_QUEUE) {
        queue_dead_letter_name(queue, s, name);
        return out + sprintf(out, "to %s", name);
    }
    if (s->dead_letter_exchange[0] == '\0')
        return out + sprintf(out, "to %s", key != NULL ? key : "the default exchange");
    return out + sprintf(out, "to the exchange %s%s%s", s->dead_letter_exchange,
                         key != NULL ? " with the routing key " : "", key != NULL ? key : "");
}

const char *queue_failure_summary(const char *queue, const struct queue_settings *s,
                                  char out[FAILURE_SUMMARY_SIZE])
{
    if (s->is_stream)
        return strcpy(out, "no retries; the message stays in the stream, where a consumer can read it again");
    const bool is_limited = s->max_attempts != QUEUE_NO_LIMIT, drops = s->dead_letter == DEAD_LETTER_DROP;
    char *end = out + (is_limited ? sprintf(out, "%" PRId64 " attempt", s->max_attempts)
                                  : sprintf(out, "unlimited attempt"));
    if (s->max_attempts != 1)
        end = write_waits(stpcpy(end, "s"), s);
    if (is_limited)
        end = drops ? stpcpy(end, ", then dropped") : write_target(stpcpy(end, ", then "), queue, s);
    if (is_limited && s->amqp_nack == AMQP_NACK_RELEASED)
        end = stpcpy(end, "; basic.nack uses no attempt");
    if (drops ? !is_limited : s->dead_letter_on == DEAD_LETTER_ON_EXHAUSTED)
        end = stpcpy(end, "; a rejected message is dropped");
    else if (!is_limited)
        end = write_target(stpcpy(end, "; a rejected message goes "), queue, s);
    if (s->max_attempts != 1 && s->backoff_min_ms > 0 && s->webhook_url == NULL &&
        (s->backoff_on == BACKOFF_ON_FAILED || s->backoff_on == BACKOFF_ON_ALL))
        (void)stpcpy(end, "; no wait after a consumer disconnects");
    return out;
}
