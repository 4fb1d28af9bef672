/* The arguments of queue.declare and exchange.declare; see arguments.h. */
#include "proto/amqp/arguments.h"
#include "proto/amqp/default_type.h"
#include "proto/amqp/message.h"
#include <inttypes.h>
#include <stdio.h>

#define DELAYED_TYPE "x-delayed-message"

enum { PRIORITY_MAX = 255, QUORUM_DELIVERY_LIMIT = 20, QUORUM_PRIORITIES = 32, HINT_BYTES_MAX = 16 * 1024 };

static bool reject(struct amqp_argument_error *error, const char *name, const char *reason)
{
    *error = (struct amqp_argument_error){name, reason};
    return false;
}

static void put_flag(struct bytes *declaration, const char *name, bool flag)
{
    amqp_put_string_field(declaration, name, flag ? "true" : "false");
}

/* Appends the arguments that the declaration does not have yet. Only an argument's name has a hyphen there.
 */
static bool put_hints(struct bytes *declaration, struct amqp_text arguments,
                      struct amqp_argument_error *error)
{
    const struct amqp_text used = {(const char *)declaration->data, declaration->size};
    struct bytes hints = {0};
    struct reader r = amqp_iterate(arguments);
    struct amqp_text field;
    struct amqp_value value;
    char name[AMQP_SHORT_STRING_MAX + 1];
    while (hints.size <= HINT_BYTES_MAX && amqp_table_next(&r, &field, &value))
        if (!amqp_text_to_string(field, name) || strchr(name, '-') == NULL ||
            !amqp_table_find(used, name, &(struct amqp_value){0}))
            amqp_put_field(&hints, field, value);
    const bool fits = hints.size <= HINT_BYTES_MAX;
    if (fits && hints.size > 0)
        amqp_put_field(declaration, amqp_text_of(AMQP_HINTS_FIELD),
                       (struct amqp_value){AMQP_TABLE, {(const char *)hints.data, hints.size}});
    bytes_close(&hints);
    return fits || reject(error, "arguments", "those without an effect exceed 16 KiB");
}

struct amqp_text amqp_declaration_hints(struct amqp_text declaration)
{
    struct amqp_value hints;
    return amqp_table_find(declaration, AMQP_HINTS_FIELD, &hints) ? hints.bytes : amqp_text_of("");
}

/* ---- the known arguments of a queue ---- */

enum syntax { DURATION, POSITIVE_DURATION, COUNT, INTEGER, FLAG, NAME, TEXT, CHOICE, INTERVAL };

/* The order is that of a declaration. */
enum queue_argument {
    QUEUE_TYPE,
    MESSAGE_TTL,
    EXPIRES,
    MAX_LENGTH,
    MAX_LENGTH_BYTES,
    OVERFLOW,
    DEAD_EXCHANGE,
    DEAD_ROUTING_KEY,
    DEAD_STRATEGY,
    DELIVERY_LIMIT,
    RETRY_TYPE,
    RETRY_MIN,
    RETRY_MAX,
    MAX_PRIORITY,
    SINGLE_ACTIVE_CONSUMER,
    CONSUMER_TIMEOUT,
    TOPIC,
    FILTER,
    ORDER,
    RATE,
    SCHEMA_VALIDATION,
    SCHEMA_SUBJECT,
    MAX_AGE,
    SEGMENT_SIZE,
    FILTER_SIZE,
    QUEUE_ARGUMENTS
};

static const struct known_argument {
    const char *name;
    enum syntax syntax;
    const char *setting; /* The setting that takes the value unchanged, if there is one. */
    const char *choices; /* Each is followed by a space. */
    const char *expected;
} known[QUEUE_ARGUMENTS] = {
    [QUEUE_TYPE] = {"x-queue-type", CHOICE, NULL, "classic quorum stream ",
                    "expected classic, quorum or stream"},
    [MESSAGE_TTL] = {"x-message-ttl", DURATION, "ttl", NULL, NULL},
    [EXPIRES] = {"x-expires", POSITIVE_DURATION, "expires", NULL, NULL},
    [MAX_LENGTH] = {"x-max-length", COUNT, "max-length", NULL, NULL},
    [MAX_LENGTH_BYTES] = {"x-max-length-bytes", COUNT, "max-bytes", NULL, NULL},
    [OVERFLOW] = {"x-overflow", CHOICE, "overflow", "drop-head reject-publish reject-publish-dlx ",
                  "expected drop-head, reject-publish or reject-publish-dlx"},
    [DEAD_EXCHANGE] = {"x-dead-letter-exchange", NAME, "dead-letter-exchange", NULL, NULL},
    [DEAD_ROUTING_KEY] = {"x-dead-letter-routing-key", NAME, "dead-letter-routing-key", NULL, NULL},
    [DEAD_STRATEGY] = {"x-dead-letter-strategy", CHOICE, "dead-letter-strategy",
                       "at-most-once at-least-once ", "expected either at-most-once or at-least-once"},
    [DELIVERY_LIMIT] = {"x-delivery-limit", INTEGER, NULL, NULL, NULL},
    [RETRY_TYPE] = {"x-delayed-retry-type", CHOICE, NULL, "disabled all failed returned ",
                    "expected disabled, all, failed or returned"},
    [RETRY_MIN] = {"x-delayed-retry-min", DURATION, "backoff-min", NULL, NULL},
    [RETRY_MAX] = {"x-delayed-retry-max", DURATION, "backoff-max", NULL, NULL},
    [MAX_PRIORITY] = {"x-max-priority", COUNT, NULL, NULL, NULL},
    [SINGLE_ACTIVE_CONSUMER] = {"x-single-active-consumer", FLAG, "single-active-consumer", NULL, NULL},
    [CONSUMER_TIMEOUT] = {"x-consumer-timeout", POSITIVE_DURATION, "consumer-timeout", NULL, NULL},
    [TOPIC] = {"x-topic", NAME, "topic", NULL, NULL},
    [FILTER] = {"x-filter", TEXT, "filter", NULL, NULL},
    [ORDER] = {"x-order", CHOICE, "order", "none key ", "expected none or key"},
    [RATE] = {"x-rate", COUNT, "rate", NULL, NULL},
    [SCHEMA_VALIDATION] = {"x-schema-validation", CHOICE, "schema-validation", "none id payload ",
                           "expected none, id or payload"},
    [SCHEMA_SUBJECT] = {"x-schema-subject", NAME, "schema-subject", NULL, NULL},
    [MAX_AGE] = {"x-max-age", INTERVAL, NULL, NULL,
                 "expected a number and one of the units Y, M, D, h, m and s"},
    [SEGMENT_SIZE] = {"x-stream-max-segment-size-bytes", COUNT, NULL, NULL, NULL},
    [FILTER_SIZE] = {"x-stream-filter-size-bytes", COUNT, NULL, NULL, NULL},
};

struct given {
    bool is_present;
    int64_t number;
    struct amqp_text text; /* The value's text form. */
    char buffer[AMQP_NUMBER_TEXT_SIZE];
};

static bool is_choice(const char *choices, struct amqp_text text)
{
    for (const char *end; (end = strchr(choices, ' ')) != NULL; choices = end + 1)
        if (amqp_text_equals(text, (struct amqp_text){choices, (size_t)(end - choices)}))
            return true;
    return false;
}

bool amqp_parse_interval(struct amqp_text text, int64_t *interval_ms)
{
    enum { DIGITS_MAX = 10, DAY_S = 86400 };
    static const char units[] = {'Y', 'M', 'D', 'h', 'm', 's'};
    static const int64_t unit_s[] = {365 * DAY_S, 30 * DAY_S, DAY_S, 3600, 60, 1};
    if (text.size < 2 || text.size > DIGITS_MAX + 1)
        return false;
    int64_t count = 0;
    for (size_t i = 0; i < text.size - 1; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return false;
        count = 10 * count + (text.data[i] - '0');
    }
    const char *unit = memchr(units, text.data[text.size - 1], sizeof(units));
    return unit != NULL && !__builtin_mul_overflow(count, 1000 * unit_s[unit - units], interval_ms);
}

/* These functions return the reason why the value is invalid, or NULL. */

static const char *check_number(enum syntax syntax, struct amqp_value value, int64_t *number)
{
    if (!amqp_value_integer(value, number))
        return "expected an integer";
    if (syntax != INTEGER && *number < 0)
        return "the value is negative";
    if (syntax == POSITIVE_DURATION && *number == 0)
        return "the value is zero";
    bool is_duration = syntax == DURATION || syntax == POSITIVE_DURATION;
    return is_duration && *number > AMQP_DURATION_MAX_MS ? "the value is above ten years" : NULL;
}

static const char *check_string(struct amqp_value value, size_t max_size)
{
    if (value.type != AMQP_STRING || memchr(value.bytes.data, 0, value.bytes.size) != NULL)
        return "expected a string";
    return value.bytes.size > max_size ? "the value is too long" : NULL;
}

static const char *check_value(const struct known_argument *k, struct amqp_value value, int64_t *number)
{
    switch (k->syntax) {
    case FLAG:
        return value.type == AMQP_BOOLEAN ? NULL : "expected a boolean";
    case NAME:
        return check_string(value, QUEUE_NAME_MAX);
    case TEXT:
        return check_string(value, QUEUE_SETTING_VALUE_MAX);
    case CHOICE:
        return value.type == AMQP_STRING && is_choice(k->choices, value.bytes) ? NULL : k->expected;
    case INTERVAL:
        return value.type == AMQP_STRING && amqp_parse_interval(value.bytes, number) && *number > 0
                   ? NULL
                   : k->expected;
    default:
        return check_number(k->syntax, value, number);
    }
}

static bool read_arguments(struct amqp_text table, struct given given[QUEUE_ARGUMENTS],
                           struct amqp_argument_error *error)
{
    for (enum queue_argument a = 0; a < QUEUE_ARGUMENTS; a++) {
        struct amqp_value value;
        if (!amqp_table_find(table, known[a].name, &value))
            continue;
        const char *reason = check_value(&known[a], value, &given[a].number);
        if (reason != NULL)
            return reject(error, known[a].name, reason);
        given[a].is_present = true;
        given[a].text = amqp_value_to_text(value, given[a].buffer);
    }
    if (given[DEAD_ROUTING_KEY].is_present && !given[DEAD_EXCHANGE].is_present)
        return reject(error, known[DEAD_ROUTING_KEY].name, "it requires x-dead-letter-exchange");
    if (given[MAX_PRIORITY].number > PRIORITY_MAX)
        return reject(error, known[MAX_PRIORITY].name, "the value is above 255");
    return true;
}

static bool fits_type(enum queue_argument a, bool is_stream)
{
    if (a == QUEUE_TYPE || a == MAX_LENGTH_BYTES || a == TOPIC || a == CONSUMER_TIMEOUT)
        return true;
    return is_stream == (a == MAX_AGE || a == SEGMENT_SIZE || a == FILTER_SIZE);
}

static bool check_type(const struct amqp_method *declare, const struct given given[QUEUE_ARGUMENTS],
                       bool is_stream, struct amqp_argument_error *error)
{
    enum { FILTER_SIZE_MIN = 16, FILTER_SIZE_MAX = 255 };
    for (enum queue_argument a = 0; a < QUEUE_ARGUMENTS; a++)
        if (given[a].is_present && !fits_type(a, is_stream))
            return reject(error, known[a].name,
                          is_stream ? "it does not apply to a stream" : "it applies only to a stream");
    if (is_stream && (!declare->durable || declare->exclusive || declare->auto_delete))
        return reject(error, known[QUEUE_TYPE].name,
                      "a stream must be durable, and cannot be exclusive or auto-delete");
    if (given[SEGMENT_SIZE].number > INT64_C(3000000000))
        return reject(error, known[SEGMENT_SIZE].name, "the value is above 3000000000");
    int64_t filter_size = given[FILTER_SIZE].number;
    if (given[FILTER_SIZE].is_present && (filter_size < FILTER_SIZE_MIN || filter_size > FILTER_SIZE_MAX))
        return reject(error, known[FILTER_SIZE].name, "expected 16 to 255");
    return true;
}

/* ---- settings ---- */

/* The values are zero-terminated and consecutive. link_values sets the pointers once the buffer no longer
 * moves. */
static void set_text(struct amqp_queue_plan *plan, const char *name, struct amqp_text value, const char *unit)
{
    plan->settings[plan->setting_count++].name = name;
    bytes_append(&plan->values, value.data, value.size);
    bytes_append(&plan->values, unit, strlen(unit) + 1);
}

static void link_values(struct amqp_queue_plan *plan)
{
    const char *value = (const char *)plan->values.data;
    for (size_t i = 0; i < plan->setting_count; i++, value += strlen(value) + 1)
        plan->settings[i].value = value;
}

static void set(struct amqp_queue_plan *plan, const char *name, const char *value)
{
    set_text(plan, name, amqp_text_of(value), "");
}

static void set_number(struct amqp_queue_plan *plan, const char *name, int64_t number)
{
    char text[AMQP_NUMBER_TEXT_SIZE];
    snprintf(text, sizeof(text), "%" PRId64, number);
    set(plan, name, text);
}

static const char *backoff_on(struct amqp_text type)
{
    if (amqp_text_is(type, "disabled"))
        return "none";
    if (amqp_text_is(type, "failed"))
        return "failed";
    return amqp_text_is(type, "returned") ? "released" : "all";
}

/* RabbitMQ's quorum queues accept reject-publish-dlx, and then drop their head. */
static struct amqp_text effective_value(const struct given given[QUEUE_ARGUMENTS], enum queue_argument a)
{
    const bool falls_back = a == OVERFLOW && amqp_text_is(given[a].text, "reject-publish-dlx") &&
                            amqp_text_is(given[QUEUE_TYPE].text, "quorum");
    return falls_back ? amqp_text_of("drop-head") : given[a].text;
}

static void set_given(struct amqp_queue_plan *plan, const struct amqp_method *declare,
                      const struct given given[QUEUE_ARGUMENTS])
{
    for (enum queue_argument a = 0; a < QUEUE_ARGUMENTS; a++) {
        bool is_duration = known[a].syntax == DURATION || known[a].syntax == POSITIVE_DURATION;
        if (given[a].is_present && known[a].setting != NULL)
            set_text(plan, known[a].setting, effective_value(given, a), is_duration ? "ms" : "");
    }
    if (declare->auto_delete)
        set(plan, "auto-delete", "true");
    if (given[DEAD_EXCHANGE].is_present)
        set(plan, "dead-letter", "exchange");
    if (given[RETRY_TYPE].is_present)
        set(plan, "backoff-on", backoff_on(given[RETRY_TYPE].text));

    /* The limit counts redeliveries, and a negative one means none. */
    int64_t limit = given[DELIVERY_LIMIT].number, max_priority = given[MAX_PRIORITY].number;
    if (given[DELIVERY_LIMIT].is_present && limit >= 0 && limit < INT32_MAX)
        set_number(plan, "max-attempts", limit + 1);
    else if (given[DELIVERY_LIMIT].is_present)
        set(plan, "max-attempts", "none");
    if (given[MAX_PRIORITY].is_present)
        set_number(plan, "priorities", max_priority + 1);
}

/* Filters are exact, so the size of RabbitMQ's Bloom filter has no setting. Nor has x-consumer-timeout,
 * because a consumer withholds no message from others. */
static void set_stream(struct amqp_queue_plan *plan, const struct given given[QUEUE_ARGUMENTS])
{
    enum { DAY_MS = 86400000 };
    char age[AMQP_NUMBER_TEXT_SIZE + 1];
    int64_t age_ms = given[MAX_AGE].number;
    bool is_in_days = age_ms % DAY_MS == 0;
    set(plan, "stream", "true");
    if (given[TOPIC].is_present)
        set_text(plan, "topic", given[TOPIC].text, "");
    if (given[MAX_LENGTH_BYTES].is_present)
        set_number(plan, "max-bytes", given[MAX_LENGTH_BYTES].number);
    snprintf(age, sizeof(age), "%" PRId64 "%c", age_ms / (is_in_days ? DAY_MS : 1000),
             is_in_days ? 'd' : 's');
    if (given[MAX_AGE].is_present)
        set(plan, "max-age", age);
    if (given[SEGMENT_SIZE].number > 0)
        set_number(plan, "segment-bytes", given[SEGMENT_SIZE].number);
}

static void set_retry_defaults(struct amqp_queue_plan *plan, const struct given given[QUEUE_ARGUMENTS])
{
    bool has_delay = given[RETRY_MIN].is_present || given[RETRY_MAX].is_present;
    if (!given[RETRY_TYPE].is_present)
        set(plan, "backoff-on", has_delay ? "all" : "none");
    if (given[RETRY_TYPE].is_present || has_delay) {
        set(plan, "backoff", "linear");
        set(plan, "jitter", "0");
        set(plan, "amqp-nack", "released"); /* These arguments come from RabbitMQ 4.3, which has this rule. */
    }
    if (given[RETRY_MIN].is_present && !given[RETRY_MAX].is_present)
        set_text(plan, "backoff-max", given[RETRY_MIN].text, "ms");
}

static void set_rabbitmq_defaults(struct amqp_queue_plan *plan, const struct given given[QUEUE_ARGUMENTS])
{
    bool is_quorum = amqp_text_is(given[QUEUE_TYPE].text, "quorum");
    set(plan, "amqp-type", is_quorum ? "quorum" : "classic");
    bool has_default_limit = is_quorum && !given[DELIVERY_LIMIT].is_present;
    if (has_default_limit)
        set_number(plan, "max-attempts", QUORUM_DELIVERY_LIMIT + 1);
    else if (!given[DELIVERY_LIMIT].is_present)
        set(plan, "max-attempts", "none");
    /* RabbitMQ drops a message at its default limit, although the user has not chosen that. */
    if (!given[DEAD_EXCHANGE].is_present && has_default_limit)
        set(plan, "dead-letter-on", "exhausted");
    else if (!given[DEAD_EXCHANGE].is_present)
        set(plan, "dead-letter", "drop");
    if (!given[CONSUMER_TIMEOUT].is_present) {
        char text[AMQP_NUMBER_TEXT_SIZE];
        snprintf(text, sizeof(text), "%dm", AMQP_CONSUMER_TIMEOUT_MS / 60000);
        set(plan, "consumer-timeout", text);
    }
    set_retry_defaults(plan, given);
}

/* RabbitMQ has no attached queues, so they get Flotilla's defaults for failures, whatever their type. An
 * argument keeps its meaning: a limit without a dead-letter exchange is there to drop messages. */
static void set_attached_defaults(struct amqp_queue_plan *plan, const struct given given[QUEUE_ARGUMENTS])
{
    set(plan, "amqp-type", "none"); /* Otherwise the type in the declaration would apply. */
    if (!given[DEAD_EXCHANGE].is_present &&
        (given[MESSAGE_TTL].is_present || given[MAX_LENGTH].is_present || given[MAX_LENGTH_BYTES].is_present))
        set(plan, "dead-letter-on", "failed");
    if (given[RETRY_TYPE].is_present || given[RETRY_MIN].is_present || given[RETRY_MAX].is_present)
        set_retry_defaults(plan, given);
}

static void set_defaults(struct amqp_queue_plan *plan, const struct given given[QUEUE_ARGUMENTS])
{
    (given[TOPIC].is_present ? set_attached_defaults : set_rabbitmq_defaults)(plan, given);
    /* A quorum queue of RabbitMQ always has priorities. Order by key excludes them. */
    if (amqp_text_is(given[QUEUE_TYPE].text, "quorum") && !given[MAX_PRIORITY].is_present &&
        !amqp_text_is(given[ORDER].text, "key")) {
        set_number(plan, "priorities", QUORUM_PRIORITIES);
        set(plan, "default-priority", "4");
    }
}

const char *amqp_queue_type_find(const char *name)
{
    static const char *const types[] = {"classic", "quorum", "stream"};
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (strcmp(name, types[i]) == 0)
            return types[i];
    return NULL;
}

static bool has_other_than_quorum_type(struct amqp_text arguments)
{
    struct reader r = amqp_iterate(arguments);
    struct amqp_text name;
    struct amqp_value value;
    while (amqp_table_next(&r, &name, &value))
        if (!amqp_text_is(name, known[QUEUE_TYPE].name) || !amqp_text_is(value.bytes, "quorum"))
            return true;
    return false;
}

bool amqp_plan_queue(struct amqp_queue_plan *plan, const struct amqp_method *declare,
                     struct amqp_argument_error *error)
{
    return amqp_plan_queue_with_default(plan, declare, "classic", error);
}

bool amqp_plan_queue_with_default(struct amqp_queue_plan *plan, const struct amqp_method *declare,
                                  const char *default_type, struct amqp_argument_error *error)
{
    bool takes_default = declare->durable && !declare->exclusive && !declare->auto_delete;
    struct given given[QUEUE_ARGUMENTS] = {[QUEUE_TYPE].text =
                                               amqp_text_of(takes_default ? default_type : "classic")};
    if (!read_arguments(declare->arguments, given, error))
        return false;
    bool is_stream = amqp_text_is(given[QUEUE_TYPE].text, "stream");
    if (!check_type(declare, given, is_stream, error))
        return false;
    bool is_durable = declare->durable && !declare->exclusive;
    bool ends_by_itself = declare->auto_delete || given[EXPIRES].is_present;
    plan->is_transient = declare->exclusive || (!is_durable && ends_by_itself && !given[TOPIC].is_present);
    plan->has_arguments = has_other_than_quorum_type(declare->arguments);

    if (is_stream)
        set_stream(plan, given);
    else
        set_given(plan, declare, given);
    plan->given_count = plan->setting_count;
    if (!is_stream)
        set_defaults(plan, given);
    link_values(plan);

    put_flag(&plan->declaration, "exclusive", declare->exclusive);
    put_flag(&plan->declaration, "durable", is_durable);
    put_flag(&plan->declaration, "auto_delete", declare->auto_delete);
    for (enum queue_argument a = 0; a < QUEUE_ARGUMENTS; a++)
        if (given[a].text.data != NULL)
            amqp_put_field(&plan->declaration, amqp_text_of(known[a].name),
                           (struct amqp_value){AMQP_STRING, given[a].text});
    if (!put_hints(&plan->declaration, declare->arguments, error))
        return false;
    if (!given[QUEUE_TYPE].is_present && !amqp_text_is(given[QUEUE_TYPE].text, "classic"))
        put_flag(&plan->declaration, AMQP_DEFAULT_TYPE_FLAG, true);
    return true;
}

void amqp_queue_plan_close(struct amqp_queue_plan *plan)
{
    bytes_close(&plan->declaration);
    bytes_close(&plan->values);
}

size_t amqp_declaration_upgrade(struct amqp_text declaration, struct queue_setting set[AMQP_UPGRADES_MAX])
{
    struct amqp_value value;
    size_t count = 0;
    if (amqp_table_find(declaration, known[RETRY_TYPE].name, &value) ||
        amqp_table_find(declaration, known[RETRY_MIN].name, &value) ||
        amqp_table_find(declaration, known[RETRY_MAX].name, &value))
        set[count++] = (struct queue_setting){"amqp-nack", "released"};
    if (amqp_table_find(declaration, known[DEAD_STRATEGY].name, &value))
        set[count++] = (struct queue_setting){"dead-letter-strategy",
                                              amqp_text_is(value.bytes, "at-least-once") ? "at-least-once"
                                                                                         : "at-most-once"};
    return count;
}

bool amqp_queue_argument_is_string(const char *name)
{
    for (enum queue_argument a = 0; a < QUEUE_ARGUMENTS; a++) {
        enum syntax syntax = known[a].syntax;
        if (strcmp(known[a].name, name) == 0)
            return syntax == NAME || syntax == TEXT || syntax == CHOICE || syntax == INTERVAL;
    }
    return true;
}

const char *amqp_queue_argument(size_t index)
{
    return index < QUEUE_ARGUMENTS ? known[index].name : NULL;
}

/* ---- exchanges ---- */

static bool read_name(struct amqp_value value, char name[QUEUE_NAME_MAX + 1])
{
    return value.type == AMQP_STRING && amqp_text_to_string(value.bytes, name);
}

/* Returns false if the argument is present, but is not a name. */
static bool read_optional_name(struct amqp_text arguments, const char *argument,
                               char name[QUEUE_NAME_MAX + 1])
{
    struct amqp_value value;
    return !amqp_table_find(arguments, argument, &value) || (read_name(value, name) && name[0] != '\0');
}

bool amqp_plan_exchange(struct amqp_exchange_plan *plan, const struct amqp_method *declare,
                        struct amqp_argument_error *error)
{
    struct amqp_value value;
    const bool is_delayed = plan->is_delayed = amqp_text_is(declare->type, DELAYED_TYPE);
    if (!is_delayed)
        (void)amqp_text_to_string(declare->type,
                                  plan->type); /* A failure leaves the type empty, which is invalid. */
    else if (!amqp_table_find(declare->arguments, "x-delayed-type", &value) || !read_name(value, plan->type))
        return reject(error, "x-delayed-type", "expected the type of an exchange");
    const bool names_alternate = amqp_table_find(declare->arguments, "alternate-exchange", &value);
    if (names_alternate && !read_name(value, plan->alternate))
        return reject(error, "alternate-exchange", "expected the name of an exchange");
    plan->has_alternate = plan->alternate[0] != '\0';
    bool hashes = strcmp(plan->type, "x-consistent-hash") == 0;
    if (hashes && !read_optional_name(declare->arguments, "hash-header", plan->hash_header))
        return reject(error, "hash-header", "expected the name of a header");
    if (hashes && !read_optional_name(declare->arguments, "hash-property", plan->hash_property))
        return reject(error, "hash-property", "expected correlation_id, message_id or timestamp");

    amqp_put_string_field(&plan->declaration, "type", is_delayed ? DELAYED_TYPE : plan->type);
    put_flag(&plan->declaration, "durable", declare->durable);
    put_flag(&plan->declaration, "auto_delete", declare->auto_delete);
    put_flag(&plan->declaration, "internal", declare->internal);
    if (names_alternate)
        amqp_put_string_field(&plan->declaration, "alternate-exchange", plan->alternate);
    if (is_delayed)
        amqp_put_string_field(&plan->declaration, "x-delayed-type", plan->type);
    if (plan->hash_header[0] != '\0')
        amqp_put_string_field(&plan->declaration, "hash-header", plan->hash_header);
    if (plan->hash_property[0] != '\0')
        amqp_put_string_field(&plan->declaration, "hash-property", plan->hash_property);
    return put_hints(&plan->declaration, declare->arguments, error);
}

bool amqp_declaration_is_delayed(struct amqp_text declaration)
{
    struct amqp_value type;
    return amqp_table_find(declaration, "type", &type) && amqp_text_is(type.bytes, DELAYED_TYPE);
}

/* ---- comparing ---- */

static struct amqp_text field_of(struct amqp_text declaration, struct amqp_text name)
{
    char string[AMQP_SHORT_STRING_MAX + 1];
    struct amqp_value value;
    bool is_found = amqp_text_to_string(name, string) && amqp_table_find(declaration, string, &value);
    return is_found ? value.bytes : (struct amqp_text){NULL, 0};
}

bool amqp_declaration_has_default_type(struct amqp_text declaration)
{
    return field_of(declaration, amqp_text_of(AMQP_DEFAULT_TYPE_FLAG)).data != NULL;
}

static bool is_excused(struct amqp_text received, struct amqp_text current, const struct amqp_difference *d)
{
    return amqp_text_is(d->name, AMQP_DEFAULT_TYPE_FLAG) || amqp_text_is(d->name, AMQP_HINTS_FIELD) ||
           (amqp_text_is(d->name, known[QUEUE_TYPE].name) &&
            ((amqp_declaration_has_default_type(current) && amqp_text_is(d->received, "classic")) ||
             (amqp_declaration_has_default_type(received) && amqp_text_is(d->current, "classic"))));
}

bool amqp_declarations_differ(struct amqp_text received, struct amqp_text current, struct amqp_difference *d)
{
    const struct amqp_text both[] = {received, current};
    if (amqp_text_equals(received, current))
        return false;
    for (size_t i = 0; i < 2; i++) {
        struct reader r = amqp_iterate(both[i]);
        struct amqp_value value;
        while (amqp_table_next(&r, &d->name, &value)) {
            d->received = field_of(received, d->name);
            d->current = field_of(current, d->name);
            if (is_excused(received, current, d))
                continue;
            if (d->received.data == NULL || d->current.data == NULL ||
                !amqp_text_equals(d->received, d->current))
                return true;
        }
    }
    return false;
}
