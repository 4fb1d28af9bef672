/* Attacks every action of SQS in JSON, and of SNS in the query protocol, with the shapes of arguments.h. */
#include "node/frontend/sqs/server.h"
#include "node/frontend/sqs/services.h"
#include "node/frontend/sqs/sns/sns.h"
#include "tests/hostile/arguments.h"
#include "tests/hostile/http_port.h"
#include "tests/unit/support/protocols/sqs_client.h"

enum { ACTIONS_MAX = 128, SNS_BYTES = 250 * 1000, BATCH_ENTRIES = 10, MANY_ENTRIES = 500 };

static const struct sqs_action *action_at(unsigned type, const struct sqs_service **service)
{
    for (size_t i = 0; (*service = sqs_services[i]) != NULL; i++)
        for (const struct sqs_action *const *action = (*service)->actions; *action != NULL; action++)
            if (type-- == 0)
                return *action;
    return NULL;
}

static const char *type_name(unsigned type)
{
    const struct sqs_service *service;
    assert_null(action_at(ACTIONS_MAX, &service));
    const struct sqs_action *action = action_at(type, &service);
    return action != NULL ? json_string_value(json_sprintf("%s.%s", service->name, action->name)) : NULL;
}

static const char *shape_name(unsigned type, unsigned shape)
{
    (void)type;
    return shape == ARGUMENTS_PLAIN ? "plain" : shape == ARGUMENTS_LARGEST ? "largest" : NULL;
}

/* Subscribes the queue to a new topic. Returns the parameters that need a certain value. */
static json_t *create_objects(struct attack *a)
{
    struct sqs_client c = {.cluster = &a->node->cluster, .user = LOCAL_NODES_ADMIN};
    const char *queue = "arn:aws:sqs:us-east-1:000000000000:" HOSTILE_QUEUE, *version = sns_service.version;
    assert_string_equal(sqs_client_call_form(&c, "Version=%s&Action=CreateTopic&Name=news", version), "");
    const char *topic = strdup(sqs_client_element(&c, "TopicArn"));
    assert_string_equal(
        sqs_client_call_form(&c, "Version=%s&Action=Subscribe&TopicArn=%s&Protocol=sqs&Endpoint=%s", version,
                             topic, queue),
        "");
    return json_pack("{ss ss ss ss ss ss ss ss si si si}", "TopicArn", topic, "ResourceArn", topic,
                     "SubscriptionArn", sqs_client_element(&c, "SubscriptionArn"), "Endpoint", queue,
                     "SourceArn", queue, "Protocol", "sqs", "Message", "x", "AttributeName", "Policy",
                     "MaxNumberOfMessages", BATCH_ENTRIES, "WaitTimeSeconds", 20, "VisibilityTimeout", 0);
}

static json_t *large_value(const struct sqs_action *action, const struct sqs_parameter *p, size_t bytes,
                           bool has_many)
{
    if (p->type != JSON_ARRAY && p->type != JSON_OBJECT)
        return p->type == JSON_STRING ? arguments_text(bytes, has_many)
               : p->type == JSON_TRUE ? json_true()
                                      : json_integer(INT32_MAX);
    if (strcmp(p->name, "Attributes") == 0)
        return json_pack("{so}", strcmp(action->name, "Subscribe") == 0 ? "FilterPolicy" : "Policy",
                         arguments_text(bytes, has_many));
    const bool is_batch = strstr(p->name, "Entries") != NULL;
    const char *member = strstr(action->name, "Send")      ? "MessageBody"
                         : strstr(action->name, "Publish") ? "Message"
                                                           : "ReceiptHandle";
    const size_t count = !has_many ? 1 : is_batch ? BATCH_ENTRIES : MANY_ENTRIES;
    json_t *all = p->type == JSON_ARRAY ? json_array() : json_object();
    for (size_t i = 0; i < count; i++) {
        json_t *name = json_sprintf("n%zu", i), *item = arguments_text(bytes / count, false);
        if (p->type == JSON_ARRAY)
            json_array_append_new(all, is_batch ? json_pack("{so so}", "Id", name, member, item) : item);
        else
            json_object_set_new(all, json_string_value(name),
                                strstr(p->name, "Message")
                                    ? json_pack("{ss so}", "DataType", "String", "StringValue", item)
                                    : item);
    }
    return all;
}

static const struct sqs_member *find_map(const char *name)
{
    for (const struct sqs_member *m = sns_service.members; m->name != NULL; m++)
        if (m->kind == MEMBER_MAP && strcmp(m->name, name) == 0)
            return m;
    return NULL;
}

#define NAME(...) json_string_value(json_sprintf(__VA_ARGS__))

static void write_form(FILE *out, const char *name, json_t *value)
{
    const struct sqs_member *map = find_map(name);
    const char *key;
    json_t *member;
    size_t number = 0;
    if (!json_is_object(value) && !json_is_array(value))
        fprintf(out, "&%s=%s", name,
                json_is_string(value) ? json_string_value(value) : json_dumps(value, JSON_ENCODE_ANY));
    for (size_t i = 0; i < json_array_size(value); i++)
        write_form(out, NAME("%s.member.%zu", name, i + 1), json_array_get(value, i));
    json_object_foreach (value, key, member) {
        if (map != NULL)
            fprintf(out, "&%s.entry.%zu.%s=%s", name, ++number, map->key, key);
        write_form(out,
                   map != NULL       ? NAME("%s.entry.%zu.%s", name, number, map->value)
                   : name[0] != '\0' ? NAME("%s.%s", name, key)
                                     : key,
                   member);
    }
}

static void add_request(struct attack *a, json_t *input)
{
    const struct sqs_service *service;
    const struct sqs_action *action = action_at(a->type, &service);
    struct http_request *r =
        http_port_add(a, service == &sqs_service ? NAME("AmazonSQS.%s", action->name) : NULL);
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    if (service == &sqs_service) {
        json_dumpf(input, out, JSON_COMPACT);
    } else {
        fprintf(out, "Version=%s&Action=%s", service->version, action->name);
        write_form(out, "", input);
    }
    fclose(out);
    r->method = "POST";
    strcpy(r->path, "/");
    bytes_append(&r->body, text, size);
}

static void prepare(struct attack *a)
{
    const struct sqs_service *service;
    const struct sqs_action *action = action_at(a->type, &service);
    json_t *known = create_objects(a), *plain = json_object();
    http_port_open(a, &sqs_descriptor);
    for (const struct sqs_parameter *p = action->parameters; p->name != NULL; p++) {
        if (json_object_get(known, p->name) != NULL)
            json_object_set(plain, p->name, json_object_get(known, p->name));
        else if (p->is_required || strstr(p->name, "Entries") != NULL)
            json_object_set_new(plain, p->name,
                                p->type == JSON_STRING ? json_string(HOSTILE_QUEUE)
                                                       : large_value(action, p, 1, false));
    }
    add_request(a, plain);
    for (const struct sqs_parameter *p = action->parameters; p->name != NULL && a->shape == ARGUMENTS_LARGEST;
         p++) {
        for (unsigned has_many = 0; has_many < 2 && strcmp(p->name, "QueueUrl") != 0; has_many++) {
            json_t *variant = json_copy(plain);
            json_object_set_new(
                variant, p->name,
                large_value(action, p, service == &sqs_service ? ARGUMENT_BYTES : SNS_BYTES, has_many));
            add_request(a, variant);
        }
    }
}

const struct hostile_protocol hostile_sqs = {
    .type_limit = ACTIONS_MAX,
    .type_name = type_name,
    .shape_name = shape_name,
    .largest_request_bytes = SQS_REQUEST_MAX_BYTES,
    .prepare = prepare,
    .connect = http_port_connect,
    .send = http_port_send,
    .handled = http_port_handled,
};
