/* Implements fixture.h. */
#include "tests/unit/frontend/access/all_protocols/fixture.h"
#include "node/env/http_client.h"
#include "node/frontend/http/endpoints.h"
#include "node/frontend/management/management.h"
#include "node/frontend/native/dispatch.h"
#include "proto/security/base64.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/message_text.h"

struct access_node node;
struct client alice;
const char *consumer = "alice";
struct subscriber readers[PATHS_MAX];
static uint8_t topic_id[16];
static struct arena arena;
static const struct text_variable variables[] = {{"$ID", topic_id, sizeof topic_id}, {0}};

void pass_ms(uint64_t ms)
{
    run_loop_for(node.cluster.env, ms);
}

static char *expand(const struct subscriber *r, const char *text, char out[TEXT_SIZE])
{
    char *at = out;
    for (; *text != '\0'; text++)
        if (*text == '#')
            at += sprintf(at, "%d", (int)(r - readers));
        else if (*text == '~')
            at = stpcpy(at, r->saved);
        else
            *at++ = *text == '\'' ? '"' : *text;
    *at = '\0';
    return out;
}

void run(struct subscriber *r, const char *script)
{
    char text[TEXT_SIZE], *rest = expand(r, script, text);
    while (*rest != '\0') {
        struct client *c = *rest == '!' ? &node.admin : &alice;
        const char *id = strsep(&rest, " ") + (c != &alice), *arguments = strsep(&rest, ";");
        json_t *result;
        if (client_run(c, &result, id, "%s", arguments) != 0)
            fail_msg("%s %s: %s", id, arguments, c->message);
        if (json_object_get(result, "url") != NULL)
            strcpy(r->saved, strrchr(json_string_value(json_object_get(result, "url")), '/') + 1);
        else if (json_object_get(result, "events") != NULL)
            strcpy(r->saved, json_string_value(json_object_get(result, "id")));
        json_decref(result);
    }
}

/* ---- the clients ---- */

static uint16_t port_of(const char *protocol)
{
    return node_port(node.cluster.nodes[0], protocol);
}

/* Lets the new connection send a password without TLS. A deletion ends only the sessions of real logins. */
static void adopt(struct subscriber *r, struct wire *wire, const struct bytes *input)
{
    r->wire = wire;
    r->input = input;
    pass_ms(5);
    struct connection *c = LIST_ITEM(node.cluster.nodes[0]->server.connections.prev, struct connection, node);
    c->login.is_encrypted = c->has_received = true; /* The first input would examine the stream. */
}

void native(struct subscriber *r, const char *text)
{
    char name[64];
    if (r->wire == NULL)
        access_node_connect(&node, &r->native, "alice");
    r->wire = &r->native.wire;
    sscanf(text, "%63s", name);
    text += strlen(name) + 1;
    if (text[0] == '{')
        client_send_operation(&r->native, name, "%s", text);
    for (uint16_t type = 0; type < 256; type++)
        if (dispatch_request_descriptor(type) != NULL && strcmp(frame_type_name(type), name) == 0)
            client_send(&r->native, type,
                        native_message_from_text(&arena, dispatch_request_descriptor(type), text, variables),
                        NULL, 0);
}

void kafka(struct subscriber *r, const char *text)
{
    int16_t key = strstr(text, "group_id") != NULL ? KAFKA_API_SHARE_FETCH : KAFKA_API_FETCH;
    access_node_connect_kafka(&node, &r->kafka, "alice");
    adopt(r, &r->kafka.wire, &r->kafka.input);
    kafka_client_send(&r->kafka, key, newest_version(key),
                      kafka_request_from_text(&arena, key, newest_version(key), text, variables));
}

void amqp(struct subscriber *r, const char *text)
{
    struct amqp_client *c = &r->amqp;
    char verb[16] = "", name[64] = "";
    if (r->wire == NULL) {
        amqp_client_connect(c, node.cluster.env, port_of("amqp"), NULL);
        adopt(r, &c->wire, &c->input);
        assert_int_equal(
            amqp_client_handshake(c, &(struct amqp_client_options){"PLAIN", "alice", test_password("alice")}),
            0);
        amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 10));
    }
    sscanf(text, "%15s %63s", verb, name);
    if (strcmp(verb, "get") == 0) {
        amqp_client_send(c, METHOD(BASIC_GET, .queue = amqp_text_of(name)));
    } else if (strcmp(verb, "consume") == 0) {
        amqp_client_consume(c, name, "c");
    } else if (strcmp(verb, "exclusive") == 0) {
        struct amqp_text queue = amqp_client_call(c, METHOD(QUEUE_DECLARE, .exclusive = true))->queue;
        memcpy(r->saved, queue.data, queue.size);
        amqp_client_bind(c, r->saved, name, "news");
        amqp_client_consume(c, r->saved, "c");
    } else if (strcmp(verb, "request") == 0) {
        amqp_client_call(c, METHOD(BASIC_CONSUME, .queue = TEXT("amq.rabbitmq.reply-to"), .no_ack = true));
        amqp_client_send_message(
            c, METHOD(BASIC_PUBLISH, .routing_key = amqp_text_of(name)),
            &(struct amqp_content){.properties[AMQP_REPLY_TO] = TEXT("amq.rabbitmq.reply-to")},
            amqp_text_of(""));
    }
}

void amqp1(struct subscriber *r, const char *text)
{
    struct amqp1_client *c = &r->amqp1;
    char login[128];
    if (r->wire == NULL) {
        amqp1_client_connect(c, node.cluster.env, port_of("amqp"), NULL);
        bytes_append(&c->out, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE);
        amqp1_client_expect(c, AMQP1_SASL_MECHANISMS, "");
        adopt(r, &c->wire, &c->input);
        size_t size = (size_t)sprintf(login, "%calice%c%s", 0, 0, test_password("alice"));
        amqp1_wire_frame(&c->out, AMQP1_SASL_INIT, NULL, "[sz]", "PLAIN", size, login);
        amqp1_client_expect(c, AMQP1_SASL_OUTCOME, "");
        amqp1_wire_start(&c->out, text, 0);
        bool is_durable = strncmp(text, "durable ", 8) == 0, is_copy = strncmp(text, "copy ", 5) == 0;
        amqp1_wire_frame(&c->out, AMQP1_ATTACH, NULL, "[SIonnDL[SIsnnnsnnns]DL[]nnI]", "link", 0, true,
                         (uint64_t)AMQP1_SOURCE, strchr(text, '/'), is_durable ? 2 : 0,
                         is_durable ? "never" : NULL, is_copy ? "copy" : NULL, is_durable ? "shared" : NULL,
                         (uint64_t)AMQP1_TARGET, 0);
        amqp1_client_expect(c, AMQP1_ATTACH, "");
        if (r->path->after != NULL)
            return;
    }
    amqp1_wire_flow(&c->out, 0, 0, 10, false);
    amqp1_client_flush(c);
}

void stomp(struct subscriber *r, const char *text)
{
    if (r->wire == NULL) {
        stomp_client_open(&r->stomp, &node.cluster, 0, NULL);
        adopt(r, &r->stomp.wire, &r->stomp.input);
        stomp_client_send(&r->stomp, "CONNECT\naccept-version:1.2\nlogin:%s\npasscode:%s\n\n", consumer,
                          test_password(consumer));
        assert_string_equal(stomp_client_receive(&r->stomp), "CONNECTED");
    }
    if (text[0] != '\0')
        stomp_client_send(&r->stomp, "SUBSCRIBE\nid:%d\ndestination:%s\n\n", (int)(r - readers), text);
}

void nats(struct subscriber *r, const char *script)
{
    char text[TEXT_SIZE], inbox[TEXT_SIZE];
    expand(r, "_INBOX.#", inbox);
    if (r->wire == NULL) {
        nats_client_connect(&r->nats, node.cluster.env, port_of("nats"), NULL);
        adopt(r, &r->nats.wire, &r->nats.input);
        sprintf(text, ",\"user\":\"alice\",\"pass\":\"%s\"", test_password("alice"));
        assert_string_equal(nats_client_handshake(&r->nats, text), "PONG");
        nats_client_send(&r->nats, "SUB %s 1\r\n", inbox);
    }
    for (char *rest = strcpy(text, script); *rest != '\0' && !r->wire->ended; pass_ms(150)) {
        const char *subject = strsep(&rest, " "), *body = strsep(&rest, ";");
        if (strcmp(subject, "SUB") == 0)
            nats_client_send(&r->nats, "SUB %s 2\r\n", body);
        else
            nats_client_publish(&r->nats, subject, inbox, NULL, body);
    }
}

void pulsar(struct subscriber *r, const char *text)
{
    char login[128];
    Pulsar__Subscribe subscribe = PULSAR__SUBSCRIBE__INIT;
    Pulsar__Flow flow = PULSAR__FLOW__INIT;
    pulsar_client_connect(&r->pulsar, node.cluster.env, port_of("pulsar"), NULL);
    adopt(r, &r->pulsar.wire, &r->pulsar.input);
    sprintf(login, "%s:%s", consumer, test_password(consumer));
    pulsar_client_greet(&r->pulsar, "basic", login);
    subscribe.topic = PULSAR_TEXT("src");
    subscribe.subscription = PULSAR_TEXT(text);
    subscribe.has_is_durable = true;
    subscribe.is_durable = strcmp(text, "reader") != 0;
    assert_int_equal(pulsar_client_call(&r->pulsar, PULSAR__COMMAND__TYPE__SUBSCRIBE, &subscribe)->type,
                     PULSAR__COMMAND__TYPE__SUCCESS);
    flow.permits = 10;
    pulsar_client_send(&r->pulsar, PULSAR__COMMAND__TYPE__FLOW, &flow);
}

void sqs(struct subscriber *r, const char *text)
{
    static const char common[] = "Version=2010-03-31&TopicArn=arn:aws:sns:us-east-1:000000000000:news";
    r->sqs.cluster = &node.cluster;
    r->sqs.user = "alice";
    r->input = &r->sqs.response.body;
    if (text[0] == '{') {
        sqs_client_send(&r->sqs, "ReceiveMessage", "%s", text);
        return;
    }
    assert_string_equal(sqs_client_call_form(&r->sqs, "Action=Subscribe&%s&%s", common, text), "");
    pass_ms(500);
    const char *token = r->posted.size > 0 ? memmem(r->posted.data, r->posted.size, "Token=", 6) : NULL;
    if (token != NULL)
        assert_string_equal(sqs_client_call_form(&r->sqs, "Action=ConfirmSubscription&%s&%.*s", common,
                                                 (int)strcspn(token, "\"&"), token),
                            "");
}

static void run_handler(struct env_task *task)
{
    struct subscriber *r = container_of(task, struct subscriber, task);
    struct server *s = &node.cluster.nodes[0]->server;
    bool is_done = strncmp(r->request.path, "/api/", 5) == 0
                       ? management_handle(&s->api, &r->request, &r->response)
                       : endpoints_handle(server_state(s, &http_descriptor), &r->request, &r->response);
    if (!is_done && !r->response.waits)
        env_defer(node.cluster.env, task, run_handler);
}

static void resume(struct http_response *response)
{
    env_defer(node.cluster.env, &container_of(response, struct subscriber, response)->task, run_handler);
}

void http(struct subscriber *r, const char *text)
{
    char login[128];
    sprintf(login, "alice:%s", test_password("alice"));
    base64_encode(login, strlen(login), stpcpy(r->authorization, "Basic "));
    r->request = (struct http_request){.method = "POST",
                                       .peer = "10.0.0.7:4000",
                                       .is_encrypted = true,
                                       .listener = &node.cluster.nodes[0]->listeners.items[0].advertised,
                                       .authorization = r->authorization};
    r->response = (struct http_response){.status = 200, .max_body_bytes = SIZE_MAX, .resume = resume};
    r->input = &r->response.body;
    sscanf(text, "%200s", r->request.path);
    bytes_append(&r->request.body, strchr(text, '{'), strlen(strchr(text, '{')));
    resume(&r->response);
}

/* ---- the endpoints, whose URLs end with the row's number ---- */

struct post {
    struct env_task task;
    struct http_outbound request;
};

static void respond(struct env_task *task)
{
    struct post *p = container_of(task, struct post, task);
    p->request.done(p->request.data, &(struct http_outcome){.status = 200});
    free(p);
}

static struct http_transfer *on_post(struct http_client *client, const struct http_outbound *request)
{
    (void)client;
    struct post *p = memory_zalloc(sizeof *p);
    p->request = *request;
    bytes_append(&readers[atoi(strrchr(request->url, '/') + 1)].posted, request->body, request->body_size);
    env_defer(node.cluster.env, &p->task, respond);
    return (struct http_transfer *)p;
}

static void on_post_stopped(struct http_client *client, struct http_transfer *transfer)
{
    (void)client;
    env_task_stop(node.cluster.env, &((struct post *)transfer)->task);
    free(transfer);
}

/* ---- rights and messages ---- */

/* clang-format off */
#define PREFIX(resource, name) {ACL_##resource, ACL_PREFIXED, name, "User:alice", "*", ACL_ALL, ACL_ALLOW}
static const struct acl sources[] = {PREFIX(TOPIC, "src"), PREFIX(EXCHANGE, "amq.topic"), PREFIX(EXCHANGE, "news"),
                                     PREFIX(SUBJECT, "news."), PREFIX(QUEUE, "given")};
static const struct acl kept[] = {
    PREFIX(TOPIC, "own"), PREFIX(EXCHANGE, "own"), PREFIX(SUBJECT, "own"), PREFIX(QUEUE, "own"), PREFIX(GROUP, "own"),
    PREFIX(EXCHANGE, "amq.direct"), PREFIX(SUBJECT, "src"), PREFIX(QUEUE, "jms-"), PREFIX(QUEUE, "pulsar:"), PREFIX(QUEUE, "src:"),
    PREFIX(QUEUE, "news.sns-"), {ACL_QUEUE, ACL_PREFIXED, "amq.gen-", "User:alice", "*", ACL_CREATE, ACL_ALLOW}};
/* clang-format on */

void send_text(struct subscriber *r, const char *text)
{
    char expanded[TEXT_SIZE];
    if (text != NULL && (r->wire == NULL || !r->wire->ended))
        r->path->send(r, expand(r, text, expanded));
}

struct subscriber *open_path(size_t index, const struct path *path)
{
    struct subscriber *r = &readers[index];
    r->path = path;
    if (path->setup != NULL)
        run(r, path->setup);
    send_text(r, path->before);
    return r;
}

static void publish_with_nats(const char *subject, const char *body)
{
    struct nats_client c;
    nats_client_open(&c, &node.cluster, 0, LOCAL_NODES_ADMIN);
    nats_client_publish(&c, subject, "_INBOX.admin", "Nats-Request-Info: " IMPOSTOR "\r\n", body);
    pass_ms(200);
    nats_client_close(&c);
}

void send_secret(void)
{
    json_t *requests, *request;
    size_t i;
    publish_with_nats("src", SECRET);
    publish_with_nats("news.a", SECRET);
    run(readers, PUBLISH("amq.topic", "news") PUBLISH("amq.direct", "news")
                     PUBLISH("news", "") "!publishToQueue {'queue':'given.traced','key':'" SECRET
                                         "','value':'" SECRET "','headers':{'correlation-id':'traced'}};");
    assert_int_equal(client_run(&node.admin, &requests, "receiveMessages", "{'queue':'given','limit':9}"), 0);
    json_array_foreach(json_object_get(requests, "messages"), i, request)
    {
        char *text = json_dumps(request, 0), *address = strstr(text, "\"amq.r") + 1;
        (void)client_run(&node.admin, NULL, "publishToQueue", "{'queue':'%.*s','value':'" SECRET "'}",
                         (int)strcspn(address, "\""), address);
        free(text);
    }
    json_decref(requests);
    pass_ms(1500);
}

static bool contains(const void *data, size_t size, const char *text)
{
    return size > 0 && memmem(data, size, text, strlen(text)) != NULL;
}

bool has_received(const struct subscriber *r, const char *text)
{
    bool is_found = contains(r->posted.data, r->posted.size, text) ||
                    (r->input != NULL && contains(r->input->data, r->input->size, text));
    if (r->path->send == native) {
        LIST_FOR_EACH (at, &r->native.received) {
            const struct received *frame = LIST_ITEM(at, struct received, node);
            is_found |= contains(frame->header, frame->head.header_length, text) ||
                        contains(frame->payload.data, frame->payload.size, text);
        }
    }
    return is_found;
}

bool was_reached(const struct subscriber *r)
{
    return has_received(r, SECRET) || has_received(r, SECRET_BASE64);
}

void deny_sources(void)
{
    deny_sources_to("User:alice");
}

void deny_sources_to(const char *principal)
{
    for (size_t i = 0; i < COUNT(sources); i++) {
        struct acl rule = sources[i];
        rule.principal = principal;
        rule.permission = ACL_DENY;
        access_node_add_rule(&node, rule);
    }
}

void revoke_sources(void)
{
    for (size_t i = 0; i < COUNT(sources); i++)
        access_node_delete_rules(&node, &sources[i]);
}

/* ---- the fixture ---- */

static void configure(struct node_config *config)
{
    nats_enable(config);
    stomp_enable(config);
    pulsar_enable(config);
    strcpy(config->webhook_hosts, "hooks.test");
}

int set_up(void **)
{
    static struct http_client endpoints = {on_post, on_post_stopped};
    memset(readers, 0, sizeof readers);
    arena_init(&arena, 1 << 20);
    access_node_open(&node, unit_seed(), configure);
    node.cluster.env->http = &endpoints;
    access_node_connect(&node, &alice, "alice");
    access_node_add_rules(&node, sources, COUNT(sources));
    access_node_add_rules(&node, kept, COUNT(kept));
    create_configured_topic(&node.admin, "src", 1, 1, "'subjects':'src'", topic_id);
    run(readers, "!putExchange {'exchange':'news','type':'x-sns'};!" MAKE("given.traced", "") "!" MAKE(
                     "given", "'callback-secret':'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'"));
    return 0;
}

void close_reader(struct subscriber *r)
{
    if (r->wire == &r->native.wire)
        client_close(&r->native);
    else if (r->wire == &r->kafka.wire)
        kafka_client_close(&r->kafka);
    else if (r->wire == &r->amqp.wire)
        amqp_client_close(&r->amqp);
    else if (r->wire == &r->amqp1.wire)
        amqp1_client_close(&r->amqp1);
    else if (r->wire == &r->stomp.wire)
        stomp_client_close(&r->stomp);
    else if (r->wire == &r->nats.wire)
        nats_client_close(&r->nats);
    else if (r->sqs.cluster != NULL)
        sqs_client_close(&r->sqs);
    pulsar_client_close(&r->pulsar);
    bytes_close(&r->request.body);
    bytes_close(&r->response.body);
    bytes_close(&r->posted);
}

int tear_down(void **)
{
    for (size_t i = 0; i < PATHS_MAX; i++)
        close_reader(&readers[i]);
    client_close(&alice);
    access_node_close(&node);
    arena_close(&arena);
    return 0;
}
