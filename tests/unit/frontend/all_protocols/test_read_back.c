/* Tests what tools such as Terraform rely on: a declaration reads back as it was made, repeating it changes
 * nothing, and a question about a missing feature has an empty answer. */
#include "node/frontend/management/management.h"
#include "node/frontend/management/routes.h"
#include "node/frontend/sqs/call/call.h"
#include "node/frontend/sqs/services.h"
#include "proto/amqp/arguments.h"
#include "proto/kafka/tables.h"
#include "tests/unit/frontend/all_protocols/declarations.h"
#include "tests/unit/frontend/all_protocols/fixture.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/sqs_client.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define FOR_EACH_ROW(d)                                                                                      \
    for (const struct declaration_row *d = declarations; d < declarations + COUNT_OF(declarations); d++)

static struct kafka_client kafka;
static struct sqs_client sqs;
static json_t *response;   /* To the last request. */
static char last_arn[256]; /* Of the last SNS subscription. */

static void keep_response(json_t *value)
{
    json_decref(response);
    response = json_incref(value);
}

static void take_response(json_t *value)
{
    json_decref(response);
    response = value;
}

/* ---- the requests. Each function returns true if its request succeeds. ---- */

static bool send_api(const char *name, const char *rest)
{
    bool succeeds = call(name, "%s", rest);
    keep_response(succeeds ? scene.result : NULL);
    if (!succeeds)
        take_response(json_string(scene.api.message));
    return succeeds;
}

static bool send_http(const char *name, const char *rest)
{
    char line[1024];
    snprintf(line, sizeof line, "%s %s", name, rest);
    int status = registry_client_call(&scene.management, line);
    if (strncmp(rest, "/api/", strlen("/api/")) != 0)
        take_response(json_string(scene.management.body));
    return status < 300;
}

/* Converts the numbers, strings and arrays of a Kafka message. */
static json_t *kafka_to_json(const struct kafka_type *type, const char *message)
{
    json_t *object = json_object();
    for (const struct kafka_field *f = type->fields; f < type->fields + type->field_count; f++) {
        const void *at = message + f->offset;
        const struct kafka_string *string = at;
        json_t *value = NULL;
        if (f->kind == KAFKA_KIND_INT8)
            value = json_integer(*(const int8_t *)at);
        else if (f->kind == KAFKA_KIND_INT32)
            value = json_integer(*(const int32_t *)at);
        else if (f->kind == KAFKA_KIND_INT64)
            value = json_integer(*(const int64_t *)at);
        else if (f->kind == KAFKA_KIND_STRING && string->size > 0)
            value = json_stringn(string->data, (size_t)string->size);
        else if (f->kind == KAFKA_KIND_ARRAY && f->of != NULL)
            value = json_array();
        for (int32_t i = 0; json_is_array(value) && i < kafka_items_load(at).count; i++)
            json_array_append_new(value, kafka_to_json(f->of(), (const char *)kafka_items_load(at).items +
                                                                    (size_t)i * f->of()->size));
        if (value != NULL)
            json_object_set_new(object, f->name, value);
    }
    return object;
}

static bool send_kafka(const char *name, const char *rest)
{
    const struct kafka_api *api = kafka_api_at(0);
    for (size_t i = 1; strcmp(api->name, name) != 0; i++)
        api = kafka_api_at(i);
    const void *message = kafka_client_call_text(&kafka, api->key, api->newest_version, "%s", rest);
    take_response(kafka_to_json(api->response_type(), message));
    return kafka_response_first_error(api->key, message) == 0;
}

static bool send_nats(const char *name, const char *rest)
{
    take_response(json_loads(nats_client_request(&scene.nats, name, NULL, text("%s", rest)), 0, NULL));
    return response != NULL && json_object_get(response, "error") == NULL;
}

static bool send_sqs(const char *name, const char *rest)
{
    const char *error = sqs_client_call(&sqs, name, "%s", rest);
    keep_response(sqs.output);
    return *error == '\0';
}

static bool send_sns(const char *name, const char *rest)
{
    const char *error = sqs_client_call_form(&sqs, "Version=2010-03-31&Action=%s&%s%s", name, rest,
                                             rest[strlen(rest) - 1] == '=' ? last_arn : "");
    if (strcmp(name, "Subscribe") == 0)
        snprintf(last_arn, sizeof last_arn, "%s", sqs_client_element(&sqs, "SubscriptionArn"));
    take_response(json_string(sqs_client_element(&sqs, "")));
    return *error == '\0';
}

/* Returns the response as compact JSON, with ' for ". */
static const char *response_text(void)
{
    static char buffer[32 * 1024];
    size_t size = json_dumpb(response, buffer, sizeof buffer - 1, JSON_COMPACT | JSON_ENCODE_ANY);
    assert_true(size < sizeof buffer);
    buffer[size] = '\0';
    for (char *quote = buffer; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    return buffer;
}

static bool send_line(enum interface interface, const char *line)
{
    static bool (*const senders[])(const char *name, const char *rest) = {
        [API] = send_api,   [HTTP] = send_http, [KAFKA] = send_kafka,
        [NATS] = send_nats, [SQS] = send_sqs,   [SNS] = send_sns};
    char name[128];
    const int size = (int)strcspn(line, " ");
    snprintf(name, sizeof name, "%.*s", size, line);
    return senders[interface](name, line + size + (line[size] == ' '));
}

static int set_up(void **)
{
    static const struct creator administrator = {.keeps_users = true};
    scene_open(&administrator);
    scene.management.inspect = keep_response;
    kafka_client_open(&kafka, scene.cluster.env, node_port(scene.cluster.nodes[0], "kafka"));
    sqs = (struct sqs_client){.cluster = &scene.cluster};
    return 0;
}

static int tear_down(void **)
{
    keep_response(NULL);
    kafka_client_close(&kafka);
    sqs_client_close(&sqs);
    scene_close();
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- the table ---- */

static void assert_reads_back(const struct declaration_row *d)
{
    if (!send_line(d->interface, d->read))
        fail_msg("%s: %s", d->read, response_text());
    if (d->expected != NULL) {
        for (const char *at = d->expected; *at != '\0'; at += strspn(at, " ")) {
            const size_t size = strcspn(at, " ");
            const char *actual = response_text();
            if (memmem(actual, strlen(actual), at, size) == NULL)
                fail_msg("%s lacks %.*s: %s", d->read, (int)size, at, actual);
            at += size;
        }
        return;
    }
    json_t *declared = json_loads(text("%s", strchr(d->declare, '{')), 0, NULL), *value;
    const char *name;
    assert_true(json_object_size(declared) > 0);
    json_object_foreach (declared, name, value)
        if (!json_equal(value, json_object_get(response, name)))
            fail_msg("%s returns another value of %s: %s", d->read, name, response_text());
    json_decref(declared);
}

/* Returns the cluster's definitions in both formats, as a new text. */
static char *export_definitions(void)
{
    json_t *both = json_array();
    for (int i = 0; i < 2; i++) {
        require("exportDefinitions", "{'rabbitmq':%s}", i == 0 ? "false" : "true");
        json_array_append(both, json_object_get(scene.result, "document"));
    }
    char *documents = json_dumps(both, 0);
    json_decref(both);
    return documents;
}

TEST(test_declaration_reads_back_and_can_be_repeated)
{
    FOR_EACH_ROW(d)
    {
        if (!send_line(d->interface, d->declare))
            fail_msg("%s: %s", d->declare, response_text());
        assert_reads_back(d);
        char *before = export_definitions();
        if (send_line(d->interface, d->declare) == d->fails_if_repeated)
            fail_msg("%s, when it is repeated: %s", d->declare, response_text());
        assert_reads_back(d);
        char *after = export_definitions();
        if (strcmp(before, after) != 0)
            fail_msg("repeating %s changes the definitions from %s to %s", d->declare, before, after);
        free(before);
        free(after);
    }
}

/* This covers the protocols that can declare a queue, but not read it. */
TEST_WITH(test_every_creator_can_repeat_its_declaration, NULL, NULL)
{
    for (const struct creator *c = creators; c->name != NULL; c++) {
        if (strcmp(c->name, "sns") == 0) /* It expects a request for confirmation, which comes only once. */
            continue;
        scene_open(c);
        assert_true(scene_create_queue(""));
        char *before = export_definitions();
        (void)scene_create_queue("");
        char *after = export_definitions();
        if (strcmp(before, after) != 0)
            fail_msg("%s changes the definitions from %s to %s", c->name, before, after);
        free(before);
        free(after);
        scene_close();
    }
}

/* Returns true if the line starts with `request`, in which {NAME} stands for one segment of a path. */
static bool is_request(const char *line, const char *request)
{
    for (; *request != '\0'; request++) {
        if (*request == '{') {
            request = strchr(request, '}');
            line += strcspn(line, "/ ");
        } else if (*line++ != *request) {
            return false;
        }
    }
    return *line == ' ' || *line == '\0';
}

static void assert_has_row(enum interface interface, const char *request)
{
    bool is_covered = false;
    FOR_EACH_ROW(d)
    is_covered |= d->interface == interface && is_request(d->declare, request);
    for (size_t i = 0; i < COUNT_OF(other_requests); i++)
        is_covered |= strcmp(other_requests[i], request) == 0;
    if (!is_covered)
        fail_msg("%s needs a row in declarations.h", request);
}

static bool sounds_like_a_declaration(const char *name)
{
    static const char *const verbs[] = {"create", "alter", "incrementalAlter", "set", "tag", "subscribe"};
    for (size_t i = 0; i < COUNT_OF(verbs); i++)
        if (strncasecmp(name, verbs[i], strlen(verbs[i])) == 0)
            return true;
    return false;
}

TEST_WITH(test_every_declaring_request_has_a_row, NULL, NULL)
{
    const struct api_operation *o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++)
        if (o->path != NULL && (strcmp(o->method, "PUT") == 0 || sounds_like_a_declaration(o->id)))
            assert_has_row(API, o->id);
    for (size_t i = 0; (o = management_dialect.operation_at(i)) != NULL; i++)
        if (strcmp(o->method, "PUT") == 0)
            assert_has_row(HTTP, text("PUT %s", o->path));
    for (size_t i = 0; i < kafka_api_count(); i++)
        if (sounds_like_a_declaration(kafka_api_at(i)->name))
            assert_has_row(KAFKA, kafka_api_at(i)->name);
    for (const struct sqs_service *const *s = sqs_services; *s != NULL; s++)
        for (const struct sqs_action *const *a = (*s)->actions; *a != NULL; a++)
            if (sounds_like_a_declaration((*a)->name))
                assert_has_row(*s == &sqs_service ? SQS : SNS, (*a)->name);
}

TEST_WITH(test_every_known_argument_has_a_row, NULL, NULL)
{
    for (size_t i = 0; amqp_queue_argument(i) != NULL; i++) {
        char quoted[64];
        bool is_covered = false;
        snprintf(quoted, sizeof quoted, "'%s'", amqp_queue_argument(i));
        FOR_EACH_ROW(d)
        is_covered |= strstr(d->declare, quoted) != NULL;
        if (!is_covered)
            fail_msg("%s needs a row in declarations.h", quoted);
    }
}

/* ---- hints and missing features ---- */

TEST(test_hints_of_an_amqp_client_read_back_but_are_not_compared)
{
    assert_true(create_with_amqp("x-queue-mode=lazy"));
    assert_true(create_with_amqp("x-queue-version=2"));
    assert_true(create_with_amqp(""));
    assert_int_equal(registry_client_call(&scene.management, "GET /api/queues/%2F/q?columns=arguments"), 200);
    assert_string_equal(scene.management.body,
                        "{'arguments':{'x-queue-type':'classic','x-queue-mode':'lazy'}}\n");
}

TEST(test_management_lists_of_missing_features_are_empty)
{
    assert_int_equal(registry_client_call(&scene.management, "PUT /api/vhosts/v {}"), 201);
    for (const struct api_operation *o = management_missing_feature_routes; o->id != NULL; o++) {
        char line[128] = "GET ", *out = line + strlen(line);
        for (const char *at = o->path; *at != '\0'; at = *at == '{' ? strchr(at, '}') + 1 : at + 1)
            *out++ = *at == '{' ? 'v' : *at;
        assert_int_equal(registry_client_call(&scene.management, line), 200);
        assert_string_equal(scene.management.body, "[]\n");
    }
    assert_int_equal(registry_client_call(&scene.management, "GET /api/vhost-limits/absent"), 404);
    assert_int_equal(
        registry_client_call(&scene.management, "PUT /api/vhost-limits/v/max-queues {'value':1}"), 404);
    assert_non_null(strstr(scene.management.body, "quota"));
}

TEST(test_other_questions_about_missing_features_get_an_answer)
{
    static const char *const answers[][2] = {
        {"GET /api/auth", "'oauth_enabled':false"},
        {"GET /api/version", AMQP_RABBITMQ_VERSION},
        {"GET /api/nodes?columns=mem_alarm", "'mem_alarm':false"},
        {"GET /api/nodes/flotilla@1/memory", "not_available"},
        {"GET /api/health/checks/below-node-connection-limit", "'ok'"},
        {"GET /api/health/checks/reached-target-cluster-size", "'ok'"},
        {"GET /api/parameters/shovel/%2F/s", "'reason':'Not Found'"},
        {"PUT /api/parameters/shovel/%2F/s {}", "no runtime parameters"},
    };
    for (size_t i = 0; i < COUNT_OF(answers); i++) {
        (void)registry_client_call(&scene.management, answers[i][0]);
        if (strstr(scene.management.body, answers[i][1]) == NULL)
            fail_msg("%s: %s", answers[i][0], scene.management.body);
    }
}

static void expect_http(const char *line, int status, const char *part)
{
    if (registry_client_call(&scene.management, line) != status ||
        strstr(scene.management.body, part) == NULL)
        fail_msg("%s: expected %d with %s, got %s", line, status, part, scene.management.body);
}

TEST_WITH(test_users_and_permissions_are_empty_without_access_control, NULL, NULL)
{
    scene_open(&creators[0]);
    for (const struct api_operation *o = management_user_routes; o->id != NULL; o++) {
        char line[128] = "GET ", *out = line + strlen(line);
        for (const char *at = o->path; *at != '\0'; at = *at == '{' ? strchr(at, '}') + 1 : at + 1)
            out = *at == '{' ? stpcpy(out, at[1] == 'v' ? "%2F" : "u") : mempcpy(out, at, 1);
        const bool names_user = strstr(o->path, "{user}") != NULL;
        if (strcmp(o->method, "GET") == 0)
            expect_http(line, names_user ? 404 : 200, names_user ? "Not Found" : "[]");
    }
    expect_http("GET /api/vhosts/absent/permissions", 404, "");
    expect_http("PUT /api/users/u {'password':'a long enough password','tags':''}", 400, "access control");
    scene_close();
}

/* ---- what is declared has RabbitMQ's effect ---- */

TEST(test_policy_with_reject_publish_dlx_drops_the_head_of_quorum_queues)
{
    assert_true(create_with_amqp("x-queue-type=quorum x-max-length=2 x-delivery-limit=5"));
    amqp_client_declare(&scene.amqp, "classic", "x-max-length=2");
    expect_http("PUT /api/policies/%2F/p {'pattern':'','definition':{'overflow':'reject-publish-dlx'}}", 201,
                "");
    for (char body[] = "0"; body[0] < '5'; body[0]++) {
        amqp_client_publish(&scene.amqp, "", "q", body);
        amqp_client_publish(&scene.amqp, "", "classic", body);
    }
    pass_ms(500);
    amqp_client_get(&scene.amqp, "q", "3");
    amqp_client_get(&scene.amqp, "classic", "0");
}

TEST(test_empty_alternate_exchange_is_none)
{
    assert_true(create_with_amqp(""));
    amqp_client_bind(&scene.amqp, "q", "amq.fanout", "");
    expect_http("PUT /api/exchanges/%2F/own {'type':'direct','arguments':{'alternate-exchange':''}}", 201,
                "");
    expect_http("PUT /api/exchanges/%2F/ruled {'type':'direct'}", 201, "");
    expect_http("PUT /api/policies/%2F/a {'pattern':'^ruled','definition':{'alternate-exchange':''}}", 201,
                "");
    expect_http("PUT /api/policies/%2F/b {'pattern':'^own','definition':{'alternate-exchange':'amq.fanout'}}",
                201, "");
    amqp_client_publish(&scene.amqp, "own", "q", "m");
    amqp_client_publish(&scene.amqp, "ruled", "q", "m");
    pass_ms(500);
    assert_int_equal(amqp_client_count(&scene.amqp, "q"), 0);
}

static void bind_with(struct amqp_text arguments)
{
    assert_true(create_with_amqp(""));
    amqp_client_call(&scene.amqp, METHOD(QUEUE_BIND, .queue = TEXT("q"), .exchange = TEXT("amq.match"),
                                         .arguments = arguments));
}

TEST(test_binding_with_a_list_and_a_table_is_exported_and_imported)
{
    const struct amqp_text arguments = TEXT("\1aA\0\0\0\6S\0\0\0\1x\1tF\0\0\0\7\1aI\0\0\0\1");
    const char *const shown = "'arguments':{'a':['x'],'t':{'a':1}}";
    bind_with(arguments);
    expect_http("GET /api/definitions", 200, shown);
    for (int i = 0; i < 2; i++) {
        require("exportDefinitions", "{'rabbitmq':%s}", i == 0 ? "false" : "true");
        char *document = json_dumps(json_object_get(scene.result, "document"), JSON_ENCODE_ANY);
        struct bytes request = {0};
        bytes_append(&request,
                     "{'optional_access':true,'document':", strlen("{'optional_access':true,'document':"));
        for (const char *at = document; *at != '\0'; at++) /* The client takes an apostrophe for a quote. */
            bytes_append(&request, *at == '\'' ? "\\u0027" : at, *at == '\'' ? strlen("\\u0027") : 1);
        bytes_append(&request, "}", sizeof "}");
        amqp_client_call(&scene.amqp, METHOD(QUEUE_UNBIND, .queue = TEXT("q"), .exchange = TEXT("amq.match"),
                                             .arguments = arguments));
        expect_http("GET /api/bindings/%2F/e/amq.match/q/q", 200, "[]");
        if (!call_with("applyDefinitions", (const char *)request.data))
            fail_msg("%s: %s", document, scene.api.message);
        expect_http("GET /api/bindings/%2F/e/amq.match/q/q", 200, shown);
        free(document);
        bytes_close(&request);
    }
}

TEST(test_binary_definition_fails_only_a_complete_export_of_its_vhost)
{
    bind_with((struct amqp_text)TEXT("\1ax\0\0\0\2\0\xff"));
    expect_http("PUT /api/vhosts/other {}", 201, "");
    expect_http("GET /api/definitions/other", 200, "'bindings':[]");
    expect_http("GET /api/definitions/%2F", 400, "partial");
    expect_http("GET /api/definitions/%2F?partial=true", 200, "is omitted");
    expect_http("GET /api/definitions?partial=true", 200, "is omitted");
}

TEST(test_automatic_dead_letter_queue_rejects_what_would_not_read_back)
{
    static const char *const rejected[] = {"x-message-ttl=5", "x-queue-type=classic", "x-queue-mode=lazy",
                                           "x-queue-type=quorum x-delivery-limit=-1"};
    assert_true(create_with_amqp("x-queue-type=quorum"));
    amqp_client_publish(&scene.amqp, "", "q", "poison");
    for (int i = 0; i < 21; i++) {
        pass_ms(50);
        amqp_client_send(&scene.amqp,
                         METHOD(BASIC_REJECT, .delivery_tag = amqp_client_get(&scene.amqp, "q", "poison"),
                                .requeue = true));
    }
    pass_ms(3000);
    expect_http("PUT /api/queues/%2F/q.dead {'durable':true,'arguments':{'x-queue-type':'classic'}}", 400,
                "for the dead letters of");
    amqp_client_declare(&scene.amqp, "q.dead", "");
    amqp_client_declare(&scene.amqp, "q.dead", "x-queue-type=quorum");
    for (uint16_t i = 0; i < COUNT_OF(rejected); i++) {
        amqp_client_open_channel(&scene.amqp, (uint16_t)(10 + i));
        assert_int_equal(
            amqp_client_try(&scene.amqp, METHOD(QUEUE_DECLARE, .queue = TEXT("q.dead"), .durable = true,
                                                .arguments = amqp_client_table(&scene.amqp, rejected[i]))),
            406);
    }
}
