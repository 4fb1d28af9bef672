/* Validates policies, and combines them with the settings of a queue; see policy.h. */
#include "proto/queue/policy.h"
#include "proto/amqp/table.h"
#include "proto/error.h"
#include "proto/management.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

_Static_assert((int)QUEUE_NAME_MAX <= (int)PATTERN_NAME_MAX, "a pattern must see the complete name");

static bool is(const char *text, const char *expected)
{
    return text != NULL && strcmp(text, expected) == 0;
}

/* ---- targets ---- */

static const struct {
    const char *name;
    unsigned targets;
} target_names[] = {{"all", POLICY_ALL},
                    {"queues", POLICY_QUEUES},
                    {"classic-queues", POLICY_CLASSIC_QUEUES},
                    {"quorum-queues", POLICY_QUORUM_QUEUES},
                    {"streams", POLICY_STREAMS},
                    {"exchanges", POLICY_EXCHANGES},
                    {"none", 0}};

bool policy_targets_parse(const char *text, unsigned *targets)
{
    for (*targets = 0;; text += 1 + strspn(text + 1, " ")) {
        size_t length = strcspn(text, ","), i = 0;
        while (i < COUNT_OF(target_names) &&
               !amqp_text_is((struct amqp_text){text, length}, target_names[i].name))
            i++;
        if (i == COUNT_OF(target_names))
            return false;
        *targets |= target_names[i].targets;
        text += length;
        if (*text == '\0')
            return true;
    }
}

const char *policy_targets_text(unsigned targets, char out[POLICY_TARGETS_SIZE])
{
    char *end = out;
    for (size_t i = 0; i < COUNT_OF(target_names); i++) {
        unsigned named = target_names[i].targets;
        if (named != 0 ? (targets & named) != named : end > out)
            continue;
        end = stpcpy(stpcpy(end, end > out ? "," : ""), target_names[i].name);
        targets &= ~named;
    }
    return out;
}

/* ---- limits ---- */

static const struct limit {
    const char *name;
    bool (*parse)(const char *text, int64_t *value);
} limits[] = {{"ttl", units_parse_duration},
              {"expires", units_parse_duration},
              {"consumer-timeout", units_parse_duration},
              {"max-age", units_parse_duration},
              {"max-length", units_parse_size},
              {"max-bytes", units_parse_size},
              {"max-message-bytes", units_parse_size},
              {"max-attempts", units_parse_size},
              {"max-in-flight", units_parse_size},
              {"rate", units_parse_size}};

static const struct limit *find_limit(const char *name)
{
    for (size_t i = 0; i < COUNT_OF(limits); i++)
        if (is(name, limits[i].name))
            return &limits[i];
    return NULL;
}

/* Both values are valid, so only "none" fails to parse. */
static bool is_lower(const struct limit *limit, const char *a, const char *b)
{
    int64_t left, right;
    return limit->parse(a, &left) && (!limit->parse(b, &right) || left < right);
}

/* ---- validation ---- */

/* Returns the reason why the policy cannot have a setting with this name, or NULL. */
static const char *objection(const char *name, bool is_operator)
{
    /* A webhook would read queues that its author could not name yet, and its secrets belong to one queue. */
    static const char *const individual[] = {"paused",
                                             "subjects",
                                             "hold",
                                             "amqp-type",
                                             "webhook-url",
                                             "webhook-secret",
                                             "callback-secret",
                                             "deliver-subject",
                                             SETTING_ACCESS_POLICY,
                                             SETTING_REDRIVE_ALLOW,
                                             SETTING_ENCRYPTION};
    const struct queue_setting_key *key = queue_setting_find(name);
    bool is_individual = label_key(name) != NULL;
    for (size_t i = 0; i < COUNT_OF(individual); i++)
        is_individual |= is(name, individual[i]);
    if (is_individual)
        return "belongs to one queue, and not in a policy; use `flotilla queue alter`";
    if (key != NULL && key->is_fixed)
        return "is fixed when a queue is created, so a policy cannot change it; give it to each new queue";
    if (is_operator && (key != NULL || is(name, POLICY_ALTERNATE)) && find_limit(name) == NULL &&
        !is(name, "overflow"))
        return "is not a limit; an operator policy has only limits and overflow, so use an ordinary policy";
    return NULL;
}

bool policy_allows_setting(const char *name, bool is_operator)
{
    return queue_setting_find(name) != NULL && objection(name, is_operator) == NULL;
}

unsigned policy_setting_targets(const char *name)
{
    if (is(name, POLICY_ALTERNATE))
        return POLICY_EXCHANGES;
    if (is(name, POLICY_QUORUM_OVERFLOW))
        return POLICY_QUORUM_QUEUES;
    return (queue_setting_fits(name, false) ? POLICY_QUEUES : 0u) |
           (queue_setting_fits(name, true) ? POLICY_STREAMS : 0u);
}

static const char *check_setting(const struct policy *p, size_t index)
{
    const struct queue_setting *s = &p->settings[index];
    if (s->value == NULL || queue_setting_value(p->settings, index, s->name) != NULL)
        return "needs exactly one value";
    if (is(s->name, POLICY_ALTERNATE) && strlen(s->value) > QUEUE_NAME_MAX)
        return "is longer than the name of an exchange";
    if (is(s->name, POLICY_QUORUM_OVERFLOW) &&
        (!is(s->value, "drop-head") || !is(policy_value(p, "overflow"), "reject-publish-dlx")))
        return "can only be drop-head, and needs overflow=reject-publish-dlx";
    const char *fault = objection(s->name, p->is_operator);
    if (fault == NULL && (policy_setting_targets(s->name) & p->targets) == 0)
        return is(s->name, POLICY_ALTERNATE) ? "is a setting of exchanges; add them to apply-to"
                                             : "has no effect on what the policy applies to; change apply-to";
    return fault;
}

/* Parses the settings that a stream, or any other queue, would get. */
static int check_values(const struct policy *p, bool is_stream, const char **setting, struct error *error)
{
    struct queue_setting set[POLICY_SETTINGS_MAX + 1] = {{"stream", "true"}};
    struct queue_settings settings;
    size_t count = is_stream;
    /* A routing key by itself is for the queues that have their own exchange. */
    if (!is_stream && policy_value(p, "dead-letter-routing-key") != NULL)
        set[count++] = (struct queue_setting){"dead-letter-exchange", ""};
    for (const struct queue_setting *s = p->settings; s != NULL && s < p->settings + p->setting_count; s++)
        if ((policy_setting_targets(s->name) & (is_stream ? POLICY_STREAMS : POLICY_QUEUES)) != 0 &&
            !is(s->name, POLICY_QUORUM_OVERFLOW))
            set[count++] = *s;
    if (is(policy_value(p, "dead-letter"), "exchange") && policy_value(p, "dead-letter-exchange") == NULL) {
        *setting = "dead-letter";
        return error_set(error, ERR_INVALID_CONFIG, "dead-letter=exchange needs dead-letter-exchange");
    }
    return queue_settings_check(&settings, set, count, setting, error);
}

int policy_check(const struct policy *p, const char **setting, struct error *error)
{
    const char *ignored;
    setting = setting != NULL ? setting : &ignored;
    *setting = "";
    if (p->name[0] == '\0' || strlen(p->name) > QUEUE_NAME_MAX || p->setting_count > POLICY_SETTINGS_MAX ||
        strlen(p->rabbitmq) > POLICY_RABBITMQ_MAX || p->targets > POLICY_ALL)
        return error_set(
            error, ERR_INVALID_CONFIG,
            "a policy has a name of 1 to %d bytes, at most %d settings, and at most %d bytes in rabbitmq",
            QUEUE_NAME_MAX, POLICY_SETTINGS_MAX, POLICY_RABBITMQ_MAX);

    for (size_t i = 0; i < p->setting_count; i++) {
        const char *fault = check_setting(p, i);
        if (fault != NULL) {
            *setting = p->settings[i].name;
            return error_set(error, ERR_INVALID_CONFIG, "%.64s %s", *setting, fault);
        }
    }

    int rc = check_values(p, false, setting, error);
    if (rc != 0 || (rc = check_values(p, true, setting, error)) != 0)
        return rc;

    struct pattern *pattern = pattern_create(p->pattern, error);
    if (pattern == NULL) {
        *setting = "pattern";
        return ERR_INVALID_PATTERN;
    }
    pattern_destroy(pattern);
    return 0;
}

const char *policy_value(const struct policy *p, const char *name)
{
    return p != NULL ? queue_setting_value(p->settings, p->setting_count, name) : NULL;
}

const char *policy_alternate(const struct policy *p, const char *own, const void *declaration,
                             size_t declaration_size)
{
    const char *inherited = own == NULL ? policy_value(p, POLICY_ALTERNATE) : NULL;
    if (inherited == NULL)
        return own;
    const bool is_declared =
        declaration_size > 0 && amqp_table_find((struct amqp_text){declaration, declaration_size},
                                                "alternate-exchange", &(struct amqp_value){0});
    return is_declared ? NULL : inherited;
}

bool policies_are_equal(const struct policy *a, const struct policy *b)
{
    bool are_equal = a->priority == b->priority && a->targets == b->targets && is(a->pattern, b->pattern) &&
                     is(a->rabbitmq, b->rabbitmq) && a->setting_count == b->setting_count &&
                     (a->implies == b->implies || !policy_can_imply(a));
    for (size_t i = 0; are_equal && i < a->setting_count; i++)
        are_equal = is(policy_value(b, a->settings[i].name), a->settings[i].value);
    return are_equal;
}

/* ---- a queue's own settings ---- */

static const char *own_value(const struct policy_subject *q, const char *name)
{
    return queue_setting_value(q->set, q->set_count, name);
}

static bool find_argument(const struct policy_subject *q, const char *name, struct amqp_value *value)
{
    return name != NULL && q->declaration_size > 0 &&
           amqp_table_find((struct amqp_text){(const char *)q->declaration, q->declaration_size}, name,
                           value);
}

/* A queue from before the setting has only its declaration, and one from an export has only the setting. */
enum queue_amqp_type policy_amqp_type(const struct policy_subject *q)
{
    const char *setting = own_value(q, "amqp-type");
    struct amqp_value argument;
    struct amqp_text type = amqp_text_of("none");
    if (setting != NULL)
        type = amqp_text_of(setting);
    else if (find_argument(q, "x-queue-type", &argument))
        type = argument.bytes;
    if (amqp_text_is(type, "classic"))
        return AMQP_TYPE_CLASSIC;
    if (amqp_text_is(type, "quorum"))
        return AMQP_TYPE_QUORUM;
    return AMQP_TYPE_NONE;
}

enum policy_target policy_target_of(const struct policy_subject *q)
{
    if (is(own_value(q, "stream"), "true"))
        return POLICY_STREAMS;
    enum queue_amqp_type type = policy_amqp_type(q);
    bool is_classic = type == AMQP_TYPE_NONE ? q->is_transient : type == AMQP_TYPE_CLASSIC;
    return is_classic ? POLICY_CLASSIC_QUEUES : POLICY_QUORUM_QUEUES;
}

bool policy_is_amqp_default(const struct policy_subject *q, const char *name)
{
    /* These are the values of set_rabbitmq_defaults in proto/amqp/arguments.c that a policy can replace. */
    static const struct {
        const char *name, *value;
        const char *argument; /* The argument with which a client chooses the same value. */
        bool is_only_for_quorum;
    } defaults[] = {{"max-attempts", "21", "x-delivery-limit", true},
                    {"max-attempts", "none", "x-delivery-limit", false},
                    {"dead-letter", "drop", NULL, false},
                    {"dead-letter-on", "exhausted", NULL, true},
                    {"consumer-timeout", "30m", NULL, false},
                    {"backoff-on", "none", "x-delayed-retry-type", false}};
    struct amqp_value argument;
    for (size_t i = 0; i < COUNT_OF(defaults); i++) {
        if (!is(name, defaults[i].name) || !is(own_value(q, name), defaults[i].value))
            continue;
        enum queue_amqp_type type = policy_amqp_type(q);
        return type != AMQP_TYPE_NONE && (type == AMQP_TYPE_QUORUM || !defaults[i].is_only_for_quorum) &&
               !find_argument(q, defaults[i].argument, &argument) &&
               (q->chosen == 0 || (q->chosen & queue_setting_bit(name)) == 0);
    }
    return false;
}

/* Returns the value that a client has chosen for the queue, or NULL. */
static const char *chosen_value(const struct policy_subject *q, const char *name)
{
    return policy_is_amqp_default(q, name) ? NULL : own_value(q, name);
}

/* Returns the value of dead-letter that follows from the client's choices, or NULL if it has made none. */
static const char *chosen_destination(const struct policy_subject *q)
{
    const char *chosen = chosen_value(q, "dead-letter");
    if (chosen != NULL)
        return chosen;
    if (own_value(q, "dead-letter-exchange") != NULL)
        return "exchange";
    if (own_value(q, "dead-letter-queue") != NULL)
        return "queue";
    return NULL;
}

/* ---- precedence ---- */

static struct inherited_setting *find_inherited(struct policy_outcome *o, const char *name)
{
    for (size_t i = 0; i < o->count; i++)
        if (is(o->items[i].name, name))
            return &o->items[i];
    return NULL;
}

static void inherit(struct policy_outcome *o, const struct policy *from, const char *name, const char *value)
{
    struct inherited_setting *item = find_inherited(o, name);
    *(item != NULL ? item : &o->items[o->count++]) = (struct inherited_setting){name, value, from, false};
}

static bool is_destination(const char *name)
{
    return strncmp(name, "dead-letter", strlen("dead-letter")) == 0 && !is(name, "dead-letter-on") &&
           !is(name, "dead-letter-strategy");
}

/* A policy can complete the kind of destination that the queue has chosen, but not replace it. */
static bool fits_destination(const struct policy_subject *q, const struct policy *p, const char *name)
{
    const char *chosen = chosen_destination(q);
    if (!is(name, "dead-letter-routing-key"))
        return chosen == NULL || (is(name, "dead-letter-queue") && is(chosen, "queue"));
    return chosen != NULL ? is(chosen, "exchange") : policy_value(p, "dead-letter-exchange") != NULL;
}

/* These are RabbitMQ's rules, including its exceptions for streams and for the overflow of quorum queues. */
static bool prevails(const struct policy_subject *q, struct policy_outcome *o, const struct policy *p,
                     const struct queue_setting *s)
{
    const struct inherited_setting *earlier = find_inherited(o, s->name);
    const struct limit *limit = find_limit(s->name);
    const char *chosen = chosen_value(q, s->name), *current = earlier != NULL ? earlier->value : chosen;
    if (!p->is_operator && policy_target_of(q) == POLICY_STREAMS)
        return true;
    if (limit != NULL)
        return current == NULL || is_lower(limit, s->value, current);
    if (is(s->name, "overflow") && policy_amqp_type(q) == AMQP_TYPE_QUORUM)
        return true;
    return chosen == NULL && (!is_destination(s->name) || fits_destination(q, p, s->name));
}

static void inherit_all(const struct policy_subject *q, struct policy_outcome *o, const struct policy *p)
{
    unsigned target = policy_target_of(q);
    for (size_t i = 0; p != NULL && i < p->setting_count; i++) {
        const struct queue_setting *s = &p->settings[i];
        if ((policy_setting_targets(s->name) & target) == 0 || is(s->name, POLICY_QUORUM_OVERFLOW) ||
            !prevails(q, o, p, s))
            continue;
        const char *fallback = is(s->name, "overflow") && policy_amqp_type(q) == AMQP_TYPE_QUORUM
                                   ? policy_value(p, POLICY_QUORUM_OVERFLOW)
                                   : NULL;
        inherit(o, p, s->name, fallback != NULL ? fallback : s->value);
    }
}

/* The defaults that AMQP has for a queue without a destination would keep dead letters from the policy's. */
static void remove_amqp_defaults(const struct policy_subject *q, struct policy_outcome *o,
                                 const struct policy *p)
{
    static const char *const names[] = {"dead-letter", "dead-letter-on"};
    bool has_destination = false;
    for (size_t i = 0; i < o->count; i++)
        has_destination |= is_destination(o->items[i].name);
    for (size_t i = 0; has_destination && i < COUNT_OF(names); i++)
        if (policy_is_amqp_default(q, names[i]) && find_inherited(o, names[i]) == NULL)
            inherit(o, p, names[i], NULL);
}

static const char *current_value(const struct policy_subject *q, struct policy_outcome *o, const char *name)
{
    const struct inherited_setting *item = find_inherited(o, name);
    return item != NULL ? item->value : own_value(q, name);
}

/* A pattern that selects a queue often selects NAME.dead too. If that queue passed on what its inherited
 * limits remove, the cluster would create NAME.dead.dead, and so on without end. */
static void end_dead_letter_chain(const struct policy_subject *q, struct policy_outcome *o)
{
    static const char *const names[] = {"ttl", "max-length", "max-bytes"};
    const char *suffix = strrchr(q->name, '.');
    if (!is(suffix, ".dead") || policy_target_of(q) == POLICY_STREAMS)
        return;
    const char *destination = current_value(q, o, "dead-letter"), *on = current_value(q, o, "dead-letter-on");
    if ((destination != NULL && !is(destination, "queue")) || (on != NULL && !is(on, "all")) ||
        current_value(q, o, "dead-letter-exchange") != NULL ||
        current_value(q, o, "dead-letter-queue") != NULL || chosen_value(q, "dead-letter-on") != NULL)
        return;
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        const struct inherited_setting *limit = find_inherited(o, names[i]);
        if (limit != NULL && !is(limit->value, "none"))
            inherit(o, limit->from, "dead-letter-on", "failed");
    }
}

/* ---- conflicts ---- */

static bool inherits_limit(struct policy_outcome *o, const char *name)
{
    const struct inherited_setting *item = find_inherited(o, name);
    return item != NULL && !item->is_in_conflict && !is(item->value, "none");
}

/* Parses the queue's settings with the inherited ones that are not in conflict. Returns 0 or
 * ERR_INVALID_CONFIG. */
static int parse_combined(const struct policy_subject *q, struct policy_outcome *o, struct error *error)
{
    struct queue_setting *set = memory_alloc((q->set_count + o->count + 1) * sizeof *set);
    size_t count = 0;
    for (size_t i = 0; i < q->set_count; i++)
        if (label_key(q->set[i].name) == NULL)
            set[count++] = q->set[i];
    for (size_t i = 0; i < o->count; i++)
        if (!o->items[i].is_in_conflict)
            set[count++] = (struct queue_setting){o->items[i].name, o->items[i].value};
    int status = queue_settings_parse(&o->settings, set, count, error);
    free(set);
    if (status != 0)
        return status;

    const char *conflict = rules_conflict(q->rules, &o->settings);
    if (conflict != NULL)
        return error_set(error, ERR_INVALID_CONFIG, "%s", conflict);
    if (q->is_only_compacted && (inherits_limit(o, "max-age") || inherits_limit(o, "max-bytes")))
        return error_set(error, ERR_INVALID_CONFIG, "the stream's topic needs delete in its cleanup.policy");
    if (is(o->settings.dead_letter_queue, q->name))
        return error_set(error, ERR_INVALID_CONFIG, "dead-letter-queue must be another queue");
    return 0;
}

enum { UNIT_DESTINATION, UNIT_DEAD_LETTER_ON, UNIT_BACKOFF, UNIT_FIRST_SINGLE };

/* The settings of one unit are valid only together. Those of a later one may depend on an earlier one. */
static size_t unit_of(const struct policy_outcome *o, size_t index)
{
    const char *name = o->items[index].name;
    if (is_destination(name))
        return UNIT_DESTINATION;
    if (is(name, "dead-letter-on"))
        return UNIT_DEAD_LETTER_ON;
    if (is(name, "backoff-min") || is(name, "backoff-max"))
        return UNIT_BACKOFF;
    return UNIT_FIRST_SINGLE + index;
}

/* Marks the settings of a unit. Returns the first of them, or NULL if it has none. */
static const struct inherited_setting *mark_unit(struct policy_outcome *o, size_t unit, bool is_in_conflict)
{
    const struct inherited_setting *first = NULL;
    for (size_t i = o->count; i-- > 0;) {
        if (unit_of(o, i) == unit) {
            o->items[i].is_in_conflict = is_in_conflict;
            first = &o->items[i];
        }
    }
    return first;
}

/* Keeps as much of the policies as the queue can have, so that one conflict does not lift its limits. */
static void isolate_conflicts(const struct policy_subject *q, struct policy_outcome *o)
{
    struct error error;
    for (size_t i = 0; i < o->count; i++)
        o->items[i].is_in_conflict = true;
    for (size_t unit = 0; unit < UNIT_FIRST_SINGLE + o->count; unit++) {
        const struct inherited_setting *first = mark_unit(o, unit, false);
        if (first == NULL || parse_combined(q, o, &error) == 0)
            continue;
        (void)mark_unit(o, unit, true);
        if (o->conflict[0] == '\0')
            snprintf(o->conflict, sizeof o->conflict, "%.32s of policy '%.48s' is not in effect: %.199s",
                     first->name, first->from->name, error_describe(&error));
    }
    (void)parse_combined(q, o, NULL);
}

/* A lease that the user has set is for all consumers, including those that cannot extend it. */
static void imply_deadline(const struct policy_subject *q, struct policy_outcome *o)
{
    const struct inherited_setting *lease = find_inherited(o, "lease");
    const bool follows_lease =
        lease != NULL ? lease->from->implies
                      : own_value(q, "lease") != NULL && (q->chosen & queue_setting_bit("lease")) != 0;
    const struct inherited_setting *timeout = find_inherited(o, "consumer-timeout");
    const bool is_below_cap = follows_lease && timeout != NULL && timeout->from->is_operator &&
                              own_value(q, "consumer-timeout") == NULL &&
                              o->settings.lease_ms < o->settings.consumer_timeout_ms;
    o->has_implied_deadline = (follows_lease || q->has_default_deadline) && !o->settings.is_stream &&
                              (is_below_cap || current_value(q, o, "consumer-timeout") == NULL);
    if (o->has_implied_deadline)
        o->settings.consumer_timeout_ms = follows_lease ? o->settings.lease_ms : AMQP_CONSUMER_TIMEOUT_MS;
}

void policy_resolve(const struct policy_subject *stored, const struct policy *policy,
                    const struct policy *operator_policy, struct policy_outcome *outcome)
{
    struct policy_subject remaining = *stored, *q = &remaining;
    struct queue_setting *set = NULL;
    outcome->lifted = queue_settings_lifted(stored, policy, operator_policy);
    if (outcome->lifted != 0) {
        q->set = set = memory_alloc(stored->set_count * sizeof *set);
        q->set_count = 0;
        for (size_t i = 0; i < stored->set_count; i++)
            if ((outcome->lifted & queue_setting_bit(stored->set[i].name)) == 0)
                set[q->set_count++] = stored->set[i];
    }
    outcome->count = 0;
    outcome->conflict[0] = '\0';
    inherit_all(q, outcome, policy);
    inherit_all(q, outcome, operator_policy);
    remove_amqp_defaults(q, outcome, policy);
    end_dead_letter_chain(q, outcome);
    if (parse_combined(q, outcome, NULL) != 0)
        isolate_conflicts(q, outcome);
    imply_deadline(q, outcome);
    free(set);
}

bool policy_is_in_conflict(const struct policy_outcome *outcome, const struct policy *p)
{
    for (size_t i = 0; i < outcome->count; i++)
        if (outcome->items[i].is_in_conflict && outcome->items[i].from == p)
            return true;
    return false;
}
