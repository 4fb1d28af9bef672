/* Implements draw.h. */
#include "tests/hostile/draw.h"
#include "node/cluster/metadata/topic_config.h"
#include "node/security/access_policy.h"
#include "proto/bytes.h"
#include "proto/queue/binding_filter.h"
#include "proto/queue/exchange_type.h"
#include "proto/queue/settings.h"
#include "tests/hostile/arguments.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define ONE_OF(d, ...)                                                                                       \
    one_of(d, (const char *const[]){__VA_ARGS__}, COUNT_OF(((const char *[]){__VA_ARGS__})))

enum { VALUE_ATTEMPTS = 40, LONG_NAME_BYTES = 240 };

/* SplitMix64. */
unsigned draw_below(struct draw *d, unsigned limit)
{
    uint64_t x = d->state += UINT64_C(0x9E3779B97F4A7C15);
    x = (x ^ x >> 30) * UINT64_C(0xBF58476D1CE4E5B9);
    x = (x ^ x >> 27) * UINT64_C(0x94D049BB133111EB);
    return (unsigned)((x ^ x >> 31) % limit);
}

static const char *one_of(struct draw *d, const char *const *texts, size_t count)
{
    return texts[draw_below(d, (unsigned)count)];
}

/* Half of the names are long and repetitive, which is the worst case for a pattern. */
json_t *draw_name(struct draw *d, const char *kind)
{
    unsigned number = draw_below(d, DRAW_NAMES);
    return json_sprintf(HOSTILE_USER "-%s%0*u", kind, number % 2 == 0 ? 1 : LONG_NAME_BYTES - 20, number);
}

/* ---- texts ---- */

/* Returns `head`, as many `item` as fit into `bytes`, and `tail`. Single quotes become double ones. */
static json_t *repeated(const char *head, const char *item, const char *tail, size_t bytes)
{
    struct bytes text = {0};
    bytes_append(&text, head, strlen(head));
    while (text.size + strlen(item) + strlen(tail) <= bytes)
        bytes_append(&text, item, strlen(item));
    bytes_append(&text, tail, strlen(tail));
    for (size_t i = 0; i < text.size; i++)
        text.data[i] = text.data[i] == '\'' ? '"' : text.data[i] == '`' ? '\'' : text.data[i];
    json_t *value = json_stringn((const char *)text.data, text.size);
    bytes_close(&text);
    return value;
}

#define ZEROS       "000000000000000000000000000000000000000000000000000000000000"
#define COSTLY_GLOB "*" ZEROS "?" ZEROS "x"

static json_t *costly_text(struct draw *d)
{
    static const struct {
        const char *head, *item, *tail;
        size_t bytes;
    } shapes[] = {
        {"{'Statement':[{'Effect':'Allow','Action':[", "'*z',", "'*']}]}", ACCESS_POLICY_BYTES_MAX},
        {"{'Statement':{'Effect':'Deny','Principal':'*','NotAction':[", "'*z',", "'*']}}",
         ACCESS_POLICY_BYTES_MAX},
        {"{'Statement':[", "{'Effect':'Allow','Action':'*'},", "{'Effect':'Allow','Action':'*'}]}",
         ACCESS_POLICY_BYTES_MAX},
        {"{'Statement':{'Effect':'Deny','Principal':'*','Action':'*','Condition':{'ArnLike':{'aws:SourceArn':"
         "[",
         "'arn::sns:::" COSTLY_GLOB "',", "'arn::sns:::x']}}}}", ACCESS_POLICY_BYTES_MAX},
        {"{'Statement':{'Effect':'Deny','Principal':'*','Action':['sqs:Get*','sqs:List*']}}", " ", "", 0},
        {"{'Statement':{'Effect':'Deny','Principal':'*','Action':['sns:Get*','sns:List*']}}", " ", "", 0},
        {"{'Statement':{'Effect':'Deny','Principal':'*','Action':['sqs:Receive*','sqs:DeleteMessage']}}", " ",
         "", 0},
        {"{'redrivePermission':'byQueue','sourceQueueArns':[", "'arn::sqs:::" COSTLY_GLOB "',", "'arn:*']}",
         1200},
        {"", "h LIKE `%0%0_0%x` OR ", "h IS NULL", QUEUE_SETTING_VALUE_MAX},
        {"", "body.a.b = 1 OR ", "h IS NULL", QUEUE_SETTING_VALUE_MAX},
        {"", "alice.*.", "x", QUEUE_NAME_MAX},
        {"", "x", "", QUEUE_NAME_MAX},
    };
    unsigned i = draw_below(d, COUNT_OF(shapes));
    return repeated(shapes[i].head, shapes[i].item, shapes[i].tail, shapes[i].bytes);
}

/* The rejection of a wrong choice lists the right ones. */
static json_t *word_of(struct draw *d, const char *text)
{
    const char *start = text + draw_below(d, (unsigned)strlen(text) + 1);
    while (start > text && strchr(" ,", start[-1]) == NULL)
        start--;
    return json_stringn(start, strcspn(start, " ,"));
}

static json_t *any_value(struct draw *d, const char *rejection)
{
    switch (draw_below(d, 6)) {
    case 0:
        return json_string(ONE_OF(d, "bob-topic", "bob-queue", "bob-exchange", "bob-value", "bob.>"));
    case 1:
        return draw_name(d, ONE_OF(d, "queue", "exchange", "topic", "schema"));
    case 2:
        return json_string(ONE_OF(d, "0", "1", "2", "100", "1000000", "1ms", "1s", "true", "payload"));
    case 3:
        return word_of(d, rejection);
    default:
        return costly_text(d);
    }
}

/* ---- settings. A check returns false, with the reason, for a value that is invalid by itself. ---- */

typedef bool setting_check(const char *name, const char *value, struct error *error);

static bool check_document(enum access_policy_kind kind, const char *name, const char *value,
                           struct error *error)
{
    if (strcmp(name, SETTING_REDRIVE_ALLOW) == 0)
        return redrive_policy_check(value, error);
    return strcmp(name, SETTING_ACCESS_POLICY) != 0 ||
           access_policy_check(&(struct access_policy){kind, "q", value}, error);
}

static bool check_queue_setting(const char *name, const char *value, struct error *error)
{
    struct queue_settings settings;
    /* The second attempt is for a setting that needs an attached queue. */
    const struct queue_setting set[] = {{name, value}, {"topic", "t"}};
    return (queue_settings_parse(&settings, set, 2, NULL) == 0 ||
            queue_settings_parse(&settings, set, 1, error) == 0) &&
           check_document(ACCESS_POLICY_QUEUE, name, value, error);
}

static bool check_exchange_setting(const char *name, const char *value, struct error *error)
{
    return check_document(ACCESS_POLICY_TOPIC, name, value, error);
}

static bool check_topic_setting(const char *name, const char *value, struct error *error)
{
    return topic_config_parse(topic_config_key(name), value, &(int64_t){0}, error) == 0;
}

static void add_setting(struct draw *d, json_t *settings, const char *name, setting_check *check)
{
    struct error error = {0};
    for (unsigned i = 0; i < VALUE_ATTEMPTS; i++) {
        json_t *value = any_value(d, error.message);
        if (check(name, json_string_value(value), &error)) {
            json_object_set_new(settings, name, value);
            return;
        }
        json_decref(value);
    }
}

/* A text can hold a program or a name, so it is drawn more often than a number. */
static const char *queue_setting(struct draw *d)
{
    unsigned count = 0;
    while (queue_setting_key(count) != NULL)
        count++;
    const struct queue_setting_key *key = queue_setting_key(draw_below(d, count));
    for (unsigned i = 0; i < 2 && key->default_value[0] != '\0'; i++)
        key = queue_setting_key(draw_below(d, count));
    return key->name;
}

static json_t *queue_settings(struct draw *d)
{
    json_t *settings = json_object();
    switch (draw_below(d, 8)) { /* These have an effect only together, or are the costliest. */
    case 0:
        json_object_set_new(settings, "schema-validation", json_string("payload"));
        add_setting(d, settings, "schema-subject", check_queue_setting);
        return settings;
    case 1:
        json_object_set_new(settings, "topic", draw_name(d, "topic"));
        break;
    case 2:
        json_object_set_new(settings, "ttl", json_string("1ms"));
        json_object_set_new(settings, "dead-letter-exchange", draw_name(d, "exchange"));
        return settings;
    case 3:
    case 4:
        add_setting(d, settings, SETTING_ACCESS_POLICY, check_queue_setting);
        return settings;
    }
    for (unsigned count = 1 + draw_below(d, 2); count > 0; count--)
        add_setting(d, settings, queue_setting(d), check_queue_setting);
    return settings;
}

static json_t *topic_settings(struct draw *d)
{
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    json_t *settings = json_object();
    if (draw_below(d, 3) == 0) {
        json_object_set_new(settings, "value.schema.validation", json_string("payload"));
        add_setting(d, settings, "value.schema.subject", check_topic_setting);
    }
    add_setting(d, settings, keys[draw_below(d, (unsigned)count)].name, check_topic_setting);
    return settings;
}

/* ---- definitions ---- */

static const char *exchange_type(struct draw *d)
{
    unsigned count = 0;
    while (exchange_type_name(count + 1) != NULL)
        count++;
    return exchange_type_name(draw_below(d, 3) == 0 ? EXCHANGE_NOTIFICATION : 1 + draw_below(d, count));
}

static json_t *exchange_settings(struct draw *d, const char *type)
{
    json_t *settings = json_object();
    if (strcmp(type, "x-sns") == 0 && draw_below(d, 2) == 0)
        add_setting(d, settings, SETTING_ACCESS_POLICY, check_exchange_setting);
    return settings;
}

static json_t *binding_arguments(struct draw *d)
{
    switch (draw_below(d, 5)) {
    case 0:
        return json_pack("{so}", BINDING_FILTER, repeated("", "h LIKE `%0%0_0%x` OR ", "h IS NULL", 1000));
    case 1:
        return json_pack("{so}", "FilterPolicy", repeated("{'h':[", "{'suffix':'0x'},", "'x']}", 2000));
    default:
        return json_object();
    }
}

static json_t *schema_text(struct draw *d)
{
    switch (draw_below(d, 3)) {
    case 0:
        return repeated("{'properties':{'a':{'pattern':'", "(0*)*", "x'}}}", 200);
    case 1:
        return repeated("{'allOf':[", "{'not':{'properties':{'a':{'const':1}},'required':['a']}},", "{}]}",
                        100 * 1000);
    default:
        return repeated("{'required':['a']}", " ", "", 0);
    }
}

static struct drawn_call in_vhost(struct draw *d, const char *operation, const char *varied,
                                  json_t *arguments)
{
    json_object_set_new(arguments, "vhost", json_string(d->vhost));
    return (struct drawn_call){operation, arguments, varied};
}

struct drawn_call draw_definition(struct draw *d)
{
    /* Separate statements give the draws an order, which the arguments of a call lack. */
    const unsigned kind = draw_below(d, 12);
    json_t *queue = draw_name(d, "queue"), *exchange = draw_name(d, "exchange");
    json_t *topic = draw_name(d, "topic"), *other = any_value(d, "");
    const char *word = ONE_OF(d, "#.0.#.0.#.0.#.x", "1", "#", "", "", "");
    if (kind < 3)
        return in_vhost(d, "putQueue", "queue",
                        json_pack("{so so}", "queue", queue, "settings", queue_settings(d)));
    if (kind == 3)
        return in_vhost(d, "alterQueue", NULL,
                        json_pack("{so so}", "queue", queue, "settings", queue_settings(d)));
    if (kind == 4) {
        const char *type = exchange_type(d);
        return in_vhost(d, "putExchange", "exchange",
                        json_pack("{so ss so}", "exchange", exchange, "type", type, "settings",
                                  exchange_settings(d, type)));
    }
    if (kind < 8) {
        json_t *source = draw_below(d, 8) == 0 ? json_string("bob-exchange") : exchange;
        return in_vhost(d, "bind", "destination",
                        json_pack("{so so ss so}", "exchange", source, "destination", queue, "routing_key",
                                  word, "arguments", binding_arguments(d)));
    }
    if (kind == 8) {
        const char *pattern = ONE_OF(d, ".*", "^(0*0*){20}x", "(?=.*0{50})(?!.*x).{100}$");
        return in_vhost(
            d, "putPolicy", "policy",
            json_pack("{so ss so}", "policy", queue, "pattern", pattern, "settings", queue_settings(d)));
    }
    if (kind == 9)
        return (struct drawn_call){"createTopic",
                                   .arguments = json_pack("{so si so}", "name", topic, "partitions", 1,
                                                          "settings", topic_settings(d))};
    if (kind == 10) {
        json_t *subject = draw_name(d, "schema");
        return (struct drawn_call){"registerSchema",
                                   .arguments = json_pack("{so ss so}", "subject", subject, "format", "JSON",
                                                          "schema", schema_text(d))};
    }
    return in_vhost(d, "redriveMessages", NULL, json_pack("{so so}", "queue", queue, "to", other));
}

static json_t *large_labels(void)
{
    json_t *labels = json_object();
    for (unsigned i = 0; i < 16; i++) {
        char name[16];
        snprintf(name, sizeof name, "label.l%u", i);
        json_object_set_new(labels, name, arguments_text(4000, false));
    }
    return labels;
}

struct drawn_call draw_filler(struct draw *d, unsigned kind)
{
    const char *name = HOSTILE_USER "-filler";
    switch (kind % 4) {
    case 0:
        return in_vhost(
            d, "putExchange", "exchange",
            json_pack("{ss ss so}", "exchange", name, "type", "x-sns", "settings", large_labels()));
    case 1:
        return in_vhost(d, "putQueue", "queue",
                        json_pack("{ss so}", "queue", name, "settings", large_labels()));
    case 2:
        return in_vhost(d, "putPolicy", "policy",
                        json_pack("{ss ss s{ss} so}", "policy", name, "pattern", "^z", "settings",
                                  "max-length", "1", "rabbitmq", arguments_text(4096, false)));
    default:
        return in_vhost(d, "bind", "routing_key",
                        json_pack("{ss ss sb ss s{so}}", "exchange", HOSTILE_USER "-hub", "destination",
                                  HOSTILE_USER "-hub", "to_exchange", true, "routing_key", name, "arguments",
                                  "a", arguments_text(60000, false)));
    }
}

json_t *draw_message(struct draw *d)
{
    json_t *header = repeated("", "0", "", 1 + draw_below(d, 20000));
    return json_pack("{s{so} so}", "headers", "h", header, "value",
                     repeated("{'a':'", "0", "'}", 10 + draw_below(d, 20000)));
}
