/* Implements fixture.h. */
#include "tests/unit/frontend/all_protocols/fixture.h"
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/protocols/stomp_client.h"

enum { SEED = 1, STEP_MS = 20, SETTLE_MS = 100, POSTS_MAX = 64 };

struct scene scene;

static struct clients {
    struct amqp1_client amqp1;
    struct stomp_client stomp;
    struct pulsar_client pulsar;
    struct kafka_client kafka;
    struct sqs_client sqs;
    struct arena arena;
    uint8_t topic_id[16];
    bool is_consuming;
    unsigned taken;
    int32_t share_epoch;
    int64_t share_offset, share_timestamp_ms;
    struct http_transfer *posts[POSTS_MAX]; /* NULL once a request has ended. */
    char post_body[2048];
} own;

const char *text(const char *format, ...)
{
    static char buffers[8][1024];
    static unsigned next;
    char *out = buffers[next++ % 8];
    va_list arguments;
    va_start(arguments, format);
    assert_true(vsnprintf(out, sizeof buffers[0], format, arguments) < (int)sizeof buffers[0]);
    va_end(arguments);
    for (char *quote = out; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return out;
}

bool call_with(const char *operation, const char *arguments)
{
    json_decref(scene.result);
    return client_run(&scene.api, &scene.result, operation, "%s", arguments) == 0;
}

json_int_t result_number(const char *name)
{
    assert_non_null(json_object_get(scene.result, name));
    return json_integer_value(json_object_get(scene.result, name));
}

void pass_ms(uint64_t ms)
{
    sim_run_for(scene.cluster.sim, ms * NS_PER_MS);
}

int64_t now_ms(void)
{
    return (int64_t)(env_clock_ns(scene.cluster.env) / NS_PER_MS);
}

static bool create_with_sns(const char *options);

bool publish_with(const char *body, const char *fields)
{
    if (scene.creator->create == create_with_sns)
        return call("publishToExchange", "{'exchange':'news','value':'%s'%s}", body, fields);
    return scene.creator->topic_settings != NULL
               ? call("produceRecord", "{'topic':'t','value':'%s'%s}", body, fields)
               : call("publishToQueue", "{'queue':'%s','value':'%s'%s}", scene.queue, body, fields);
}

void publish(const char *letters)
{
    for (; *letters != '\0'; letters++)
        (void)publish_with((char[]){*letters, '\0'}, "");
}

static uint16_t port_of(const char *protocol)
{
    return node_port(scene.cluster.nodes[0], protocol);
}

/* Returns true at the first call of a scene. */
static bool starts_consuming(void)
{
    bool starts = !own.is_consuming;
    own.is_consuming = true;
    return starts;
}

static bool await_input(const struct bytes *input, unsigned wait_ms)
{
    for (unsigned ms = 0; ms < wait_ms && input->size == 0; ms += STEP_MS)
        pass_ms(STEP_MS);
    return input->size > 0;
}

static int64_t number_after(const char *whole, const char *name)
{
    const char *at = strcasestr(whole, name);
    if (at == NULL)
        fail_msg("no %s in %s", name, whole);
    return atoll(at + strcspn(at, "0123456789"));
}

/* ---- Flotilla's API ---- */

bool create_with_api(const char *settings)
{
    return call("putQueue", "{'queue':'q','settings':{%s}}", settings);
}

static bool take_with_api(unsigned wait_ms)
{
    json_decref(scene.message);
    (void)call("receiveMessages", "{'queue':'%s','limit':1,'wait_ms':%u}", scene.queue, wait_ms);
    scene.message = json_incref(json_array_get(json_object_get(scene.result, "messages"), 0));
    return scene.message != NULL;
}

void settle_with_api(const char *outcome)
{
    require("settleMessage", "{'queue':'%s','receipt':'%s','outcome':'%s'}", scene.queue,
            json_string_value(json_object_get(scene.message, "receipt")), outcome);
}

static void settle_api(bool succeeds)
{
    settle_with_api(succeeds ? "done" : "retry");
}

static int64_t shown_by_api(void)
{
    return json_integer_value(json_object_get(scene.message, "timestamp_ms"));
}

const struct worker api_worker = {"api", take_with_api, settle_api, false, shown_by_api};

/* ---- AMQP 0-9-1 and RabbitMQ's management API ---- */

/* The node ignores the arguments "transient" and "auto-delete", which stand for the flags. */
bool create_with_amqp(const char *arguments)
{
    struct amqp_method declare = {AMQP_QUEUE_DECLARE, .queue = TEXT("q"),
                                  .arguments = amqp_client_table(&scene.amqp, arguments)};
    declare.durable = strstr(arguments, "transient") == NULL;
    declare.auto_delete = strstr(arguments, "auto-delete") != NULL;
    return amqp_client_try(&scene.amqp, &declare) == 0;
}

static bool create_with_management(const char *options)
{
    (void)options;
    return registry_client_call(&scene.management, "PUT /api/queues/%2F/q {'durable':true}") == 201;
}

void consume_with_amqp(const char *tag)
{
    struct amqp_client *c = &scene.amqp;
    own.is_consuming = true;
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 10));
    amqp_client_send(c, METHOD(BASIC_CONSUME, .queue = amqp_text_of(scene.queue),
                               .consumer_tag = amqp_text_of(tag), .no_wait = true,
                               .arguments = amqp_client_table(
                                   c, scene.creator->is_stream ? "x-stream-offset=first" : "")));
    pass_ms(SETTLE_MS);
}

static bool take_with_amqp(unsigned wait_ms)
{
    if (starts_consuming())
        consume_with_amqp("c");
    for (unsigned ms = 0; ms < wait_ms && !amqp_client_has_frame(&scene.amqp); ms += STEP_MS)
        pass_ms(STEP_MS);
    return amqp_client_has_frame(&scene.amqp) && amqp_client_receive(&scene.amqp)->kind == AMQP_BASIC_DELIVER;
}

static void settle_amqp(bool succeeds)
{
    uint64_t tag = scene.amqp.method.delivery_tag;
    amqp_client_send(&scene.amqp, succeeds ? METHOD(BASIC_ACK, .delivery_tag = tag)
                                           : METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
}

const struct worker amqp_worker = {"amqp", take_with_amqp, settle_amqp, true, NULL};

/* ---- AMQP 1.0 ---- */

static void attach_receiver(void)
{
    amqp1_client_connect(&own.amqp1, scene.cluster.env, port_of("amqp"), NULL);
    amqp1_wire_start(&own.amqp1.out, "c", 0);
    amqp1_wire_attach(&own.amqp1.out, 0, true, "q");
    amqp1_client_expect(&own.amqp1, AMQP1_ATTACH, "");
}

static bool create_with_amqp1(const char *options)
{
    (void)options;
    attach_receiver();
    amqp1_client_close(&own.amqp1);
    return true;
}

static bool take_with_amqp1(unsigned wait_ms)
{
    if (starts_consuming()) {
        attach_receiver();
        amqp1_wire_flow(&own.amqp1.out, 0, 0, 1000, false);
        amqp1_client_flush(&own.amqp1);
    }
    if (!await_input(&own.amqp1.input, wait_ms))
        return false;
    amqp1_client_expect(&own.amqp1, AMQP1_TRANSFER, "");
    own.taken++;
    return true;
}

static void settle_amqp1(bool succeeds)
{
    if (succeeds)
        amqp1_wire_accept(&own.amqp1.out, own.taken - 1, 0);
    else
        amqp1_wire_frame(&own.amqp1.out, AMQP1_DISPOSITION, NULL, "[oInoDL[o]]", true, own.taken - 1, true,
                         (uint64_t)AMQP1_MODIFIED, true);
    amqp1_client_flush(&own.amqp1);
}

static int64_t shown_by_amqp1(void)
{
    return number_after(own.amqp1.text, "x-opt-delivery-time");
}

static const struct worker amqp1_worker = {"amqp1", take_with_amqp1, settle_amqp1, true, shown_by_amqp1};

/* ---- STOMP ---- */

static void subscribe_with_stomp(void)
{
    stomp_client_open(&own.stomp, &scene.cluster, 0, "");
    assert_string_equal(stomp_client_receive(&own.stomp), "CONNECTED");
    bytes_clear(&own.stomp.input);
    stomp_client_send(&own.stomp, "SUBSCRIBE\nid:s\nack:client-individual\n%s\n\n", scene.creator->options);
    pass_ms(SETTLE_MS);
}

static bool create_with_stomp(const char *options)
{
    (void)options;
    subscribe_with_stomp();
    stomp_client_close(&own.stomp);
    return true;
}

static bool take_with_stomp(unsigned wait_ms)
{
    if (starts_consuming())
        subscribe_with_stomp();
    bool has_message =
        await_input(&own.stomp.input, wait_ms) && strcmp(stomp_client_receive(&own.stomp), "MESSAGE") == 0;
    bytes_clear(&own.stomp.input); /* A line end follows each frame. */
    return has_message;
}

static void settle_stomp(bool succeeds)
{
    stomp_client_send(&own.stomp, "%s\nid:%s\n\n", succeeds ? "ACK" : "NACK\nrequeue:true",
                      stomp_header(&own.stomp.frame, "ack"));
}

static int64_t shown_by_stomp(void)
{
    return atoll(stomp_header(&own.stomp.frame, "timestamp"));
}

static const struct worker stomp_worker = {"stomp", take_with_stomp, settle_stomp, true, shown_by_stomp};

/* ---- SQS ---- */

static bool create_with_sqs(const char *options)
{
    return *sqs_client_call(&own.sqs, "CreateQueue", "{%s}", options) == '\0';
}

static json_t *sqs_message(void)
{
    return json_array_get(json_object_get(own.sqs.output, "Messages"), 0);
}

static bool take_with_sqs(unsigned wait_ms)
{
    sqs_client_call(&own.sqs, "ReceiveMessage",
                    "{'QueueUrl':'%s','WaitTimeSeconds':%u,'AttributeNames':['All']}", scene.queue,
                    wait_ms / 1000);
    return sqs_message() != NULL;
}

/* A worker of SQS fails by letting its lease end. */
static void settle_sqs(bool succeeds)
{
    const char *request = text("{'QueueUrl':'%s','ReceiptHandle':'%s'%s}", scene.queue,
                               json_string_value(json_object_get(sqs_message(), "ReceiptHandle")),
                               succeeds ? "" : ",'VisibilityTimeout':1");
    assert_string_equal(
        sqs_client_call(&own.sqs, succeeds ? "DeleteMessage" : "ChangeMessageVisibility", "%s", request), "");
    pass_ms(succeeds ? 0 : 1000);
}

static int64_t shown_by_sqs(void)
{
    return atoll(
        json_string_value(json_object_get(json_object_get(sqs_message(), "Attributes"), "SentTimestamp")));
}

static const struct worker sqs_worker = {"sqs", take_with_sqs, settle_sqs, false, shown_by_sqs};

/* ---- JetStream ---- */

static bool create_with_jetstream(const char *options)
{
    const char *config = text("{'stream_name':'t','config':{'durable_name':'c','ack_policy':'explicit',"
                              "'deliver_policy':'new'%s}}",
                              options);
    return strstr(nats_client_request(&scene.nats, "$JS.API.CONSUMER.CREATE.t.c", NULL, config), "error") ==
           NULL;
}

static bool take_with_jetstream(unsigned wait_ms)
{
    const char *pull = text("{'batch':1,'expires':%u000000}", wait_ms);
    return *nats_client_request(&scene.nats, "$JS.API.CONSUMER.MSG.NEXT.t.c", NULL, pull) != '\0';
}

static void settle_jetstream(bool succeeds)
{
    nats_client_publish(&scene.nats, scene.nats.reply, NULL, NULL, succeeds ? "+ACK" : "-NAK");
}

static int64_t shown_by_jetstream(void)
{
    long long time_ns = 0;
    assert_int_equal(sscanf(scene.nats.reply, "$JS.ACK.t.c.%*u.%*u.%*u.%lld", &time_ns), 1);
    return time_ns / (int64_t)NS_PER_MS;
}

static const struct worker jetstream_worker = {"jetstream", take_with_jetstream, settle_jetstream, false,
                                               shown_by_jetstream};

/* ---- Pulsar ---- */

static void subscribe_with_pulsar(void)
{
    Pulsar__Subscribe subscribe = PULSAR__SUBSCRIBE__INIT;
    subscribe.topic = PULSAR_TEXT("t");
    subscribe.subscription = PULSAR_TEXT("s");
    subscribe.type = PULSAR__SUBSCRIBE__TYPE__SHARED;
    pulsar_client_open(&own.pulsar, &scene.cluster, 0);
    assert_int_equal(pulsar_client_call(&own.pulsar, PULSAR__COMMAND__TYPE__SUBSCRIBE, &subscribe)->type,
                     PULSAR__COMMAND__TYPE__SUCCESS);
}

static bool create_with_pulsar(const char *options)
{
    (void)options;
    subscribe_with_pulsar();
    pulsar_client_close(&own.pulsar);
    return true;
}

static bool take_with_pulsar(unsigned wait_ms)
{
    if (starts_consuming()) {
        Pulsar__Flow flow = PULSAR__FLOW__INIT;
        flow.permits = 1000;
        subscribe_with_pulsar();
        pulsar_client_send(&own.pulsar, PULSAR__COMMAND__TYPE__FLOW, &flow);
    }
    return await_input(&own.pulsar.input, wait_ms) && pulsar_client_receive(&own.pulsar) != NULL &&
           own.pulsar.frame.payload != NULL;
}

static void settle_pulsar(bool succeeds)
{
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    Pulsar__Redeliver redeliver = PULSAR__REDELIVER__INIT;
    Pulsar__MessageId *id = own.pulsar.frame.command->delivery->id;
    ack.n_ids = redeliver.n_ids = 1;
    ack.ids = redeliver.ids = &id;
    if (succeeds)
        pulsar_client_send(&own.pulsar, PULSAR__COMMAND__TYPE__ACK, &ack);
    else
        pulsar_client_send(&own.pulsar, PULSAR__COMMAND__TYPE__REDELIVER, &redeliver);
}

static int64_t shown_by_pulsar(void)
{
    return (int64_t)own.pulsar.frame.metadata->publish_time_ms;
}

static const struct worker pulsar_worker = {"pulsar", take_with_pulsar, settle_pulsar, true, shown_by_pulsar};

/* ---- Kafka's share groups ---- */

static bool create_with_share_group(const char *options)
{
    if (own.kafka.wire.env != NULL) /* A test may repeat the declaration. */
        kafka_client_close(&own.kafka);
    kafka_client_open(&own.kafka, scene.cluster.env, port_of("kafka"));
    kafka_client_call_text(&own.kafka, KAFKA_API_SHARE_GROUP_HEARTBEAT,
                           newest_version(KAFKA_API_SHARE_GROUP_HEARTBEAT), "%s", options);
    return true;
}

static void call_share_session(int16_t key, const char *fields, void *response)
{
    const struct text_variable variables[] = {{"$ID", own.topic_id, sizeof own.topic_id}, {0}};
    const char *request = text("group_id=g member_id=m share_session_epoch=%d topics.topic_id=$ID "
                               "topics.partitions.partition_index=0 %s",
                               own.share_epoch++, fields);
    kafka_client_call(&own.kafka, key, newest_version(key),
                      kafka_request_from_text(&own.arena, key, newest_version(key), request, variables),
                      response);
    assert_int_equal(kafka_response_first_error(key, response), 0);
}

static bool take_with_share_group(unsigned wait_ms)
{
    struct kafka_share_fetch_response r;
    call_share_session(KAFKA_API_SHARE_FETCH,
                       text("max_wait_ms=%u min_bytes=1 max_records=1 batch_size=1", wait_ms), &r);
    if (r.responses.count == 0 || r.responses.items->partitions.items->acquired_records.count == 0)
        return false;
    own.share_offset = r.responses.items->partitions.items->acquired_records.items->first_offset;

    enum { MAX_TIMESTAMP_AT = 35 };
    const unsigned char *batch = (const unsigned char *)r.responses.items->partitions.items->records.data;
    own.share_timestamp_ms = (int64_t)load_be64(batch + MAX_TIMESTAMP_AT);
    return true;
}

static void settle_share_group(bool succeeds)
{
    struct kafka_share_acknowledge_response response;
    const char *batch = "topics.partitions.acknowledgement_batches";
    call_share_session(KAFKA_API_SHARE_ACKNOWLEDGE,
                       text("%s.first_offset=%d %s.last_offset=%d %s.acknowledge_types=%d", batch,
                            (int)own.share_offset, batch, (int)own.share_offset, batch, succeeds ? 1 : 2),
                       &response);
}

static int64_t shown_by_share_group(void)
{
    return own.share_timestamp_ms;
}

static const struct worker share_worker = {"share", take_with_share_group, settle_share_group, false,
                                           shown_by_share_group};

/* ---- webhooks and SNS ---- */

struct http_transfer {
    struct env_timer timeout;
    struct http_outbound request;
    unsigned index;
};

static void stop_post(struct http_client *client, struct http_transfer *t)
{
    (void)client;
    env_timer_stop(scene.cluster.env, &t->timeout);
    own.posts[t->index] = NULL;
    free(t);
}

static void respond(struct http_transfer *t, unsigned status)
{
    struct http_outbound request = t->request;
    stop_post(NULL, t);
    request.done(request.data, &(struct http_outcome){.status = status});
}

static void on_post_timeout(struct env_timer *timer)
{
    scene.abandoned_posts++;
    respond(container_of(timer, struct http_transfer, timeout), 0);
}

static struct http_transfer *send_post(struct http_client *client, const struct http_outbound *request)
{
    (void)client;
    assert_true(scene.posts < POSTS_MAX);
    struct http_transfer *t = memory_alloc(sizeof *t);
    *t = (struct http_transfer){.request = *request, .index = scene.posts++};
    snprintf(scene.post_headers, sizeof scene.post_headers, "%s", request->headers);
    snprintf(own.post_body, sizeof own.post_body, "%.*s", (int)request->body_size,
             (const char *)request->body);
    env_timer_start(scene.cluster.env, &t->timeout, request->timeout_ms * NS_PER_MS, on_post_timeout);
    return own.posts[t->index] = t;
}

static bool take_with_webhook(unsigned wait_ms)
{
    for (unsigned ms = 0; ms < wait_ms && own.taken == scene.posts; ms += STEP_MS)
        pass_ms(STEP_MS);
    return own.taken < scene.posts && own.posts[own.taken++] != NULL;
}

static void settle_webhook(bool succeeds)
{
    respond(own.posts[own.taken - 1], succeeds ? 200 : 500);
}

static int64_t shown_by_webhook(void)
{
    return number_after(scene.post_headers, "-timestamp") * 1000;
}

const struct worker webhook_worker = {"webhook", take_with_webhook, settle_webhook, false, shown_by_webhook};

static void call_sns(const char *action, const char *parameters)
{
    assert_string_equal(sqs_client_call_form(&own.sqs, "Version=2010-03-31&Action=%s&%s", action, parameters),
                        "");
}

static bool create_with_sns(const char *options)
{
    call_sns("CreateTopic", "Name=news");
    call_sns("Subscribe", text("%s&Protocol=http&Endpoint=" WEBHOOK_URL, options));
    assert_true(take_with_webhook(5000));
    settle_webhook(true);
    const char *token = strstr(own.post_body, "Token=");
    call_sns("ConfirmSubscription", text("%s&%.*s", options, (int)strcspn(token, "\"&"), token));
    return true;
}

/* ---- the scene ---- */

#define INDEXED "'subjects':'t.*'"

/* clang-format off */
const struct creator creators[] = {
    {"api", "native", create_with_api, "", .worker = &amqp_worker},
    {"api-attached", "http", create_with_api, "'topic':'t'", .worker = &api_worker, .topic_settings = INDEXED},
    {"api-stream", "http", create_with_api, "'stream':'true'", .worker = &amqp_worker, .is_stream = true},
    {"api-webhook", "http", create_with_api, "'webhook-url':'" WEBHOOK_URL "'", .worker = &webhook_worker},
    {"classic", "amqp", create_with_amqp, "", .worker = &amqp_worker},
    {"quorum", "amqp", create_with_amqp, "x-queue-type=quorum", .worker = &amqp_worker},
    {"classic-attached", "amqp", create_with_amqp, "x-topic=t", .worker = &amqp_worker, .topic_settings = ""},
    {"transient", "amqp", create_with_amqp, "transient=true x-expires=86400000", .worker = &amqp_worker},
    {"stream", "amqp", create_with_amqp, "x-queue-type=stream", .worker = &amqp_worker, .is_stream = true},
    {"management", "management", create_with_management, "", .worker = &amqp_worker},
    {"amqp1", "amqp1", create_with_amqp1, "", .worker = &amqp1_worker},
    {"stomp", "stomp", create_with_stomp, "destination:/queue/q", .worker = &stomp_worker},
    {"stomp-durable", "stomp", create_with_stomp, "destination:/topic/news\ndurable:true", .worker = &stomp_worker},
    {"sqs", "sqs", create_with_sqs, "'QueueName':'q'", .worker = &sqs_worker},
    {"sqs-fifo", "sqs", create_with_sqs, "'QueueName':'q.fifo','Attributes':{'FifoQueue':'true'}", .worker = &sqs_worker},
    {"sns", "sqs", create_with_sns, "TopicArn=arn:aws:sns:us-east-1:000000000000:news", .worker = &webhook_worker},
    {"jetstream", "nats", create_with_jetstream, "", .worker = &jetstream_worker, .topic_settings = INDEXED},
    {"pulsar", "pulsar", create_with_pulsar, "", .worker = &pulsar_worker, .topic_settings = ""},
    {"share-group", "kafka", create_with_share_group, "group_id=g member_id=m subscribed_topic_names=t", .worker = &share_worker, .topic_settings = ""},
    {0},
};
/* clang-format on */

static void configure(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    strcpy(config->webhook_hosts, "hooks.test");
    config->retention_check_ms = 1000;
    if (scene.creator->keeps_users) {
        config->security.access_control = ACCESS_PERMISSIVE;
        strcpy(config->security.super_users, ANONYMOUS_USER);
    }
}

void scene_open(const struct creator *creator)
{
    static struct http_client server = {send_post, stop_post};
    scene = (struct scene){.creator = creator, .queue = "q", .management.cluster = &scene.cluster};
    own = (struct clients){.sqs.cluster = &scene.cluster};
    arena_init(&own.arena, 1 << 20);
    local_nodes_open_simulated(&scene.cluster, SEED, 1, configure);
    scene.cluster.env->http = &server;
    local_nodes_connect(&scene.cluster, 0, &scene.api);
    amqp_client_open(&scene.amqp, scene.cluster.env, port_of("amqp"), NULL);
    nats_client_open(&scene.nats, &scene.cluster, 0, NULL);
    create_configured_topic(&scene.api, "t", 1, 1, creator->topic_settings ? creator->topic_settings : "",
                            own.topic_id);
    require("produceRecord", "{'topic':'t','value':'x'}");
    require("produceRecord", "{'topic':'t','value':'y'}");
}

bool scene_create_queue(const char *options)
{
    const struct creator *c = scene.creator;
    const char *separator = c->create == create_with_api ? "," : " ";
    /* The last member of a JSON object counts, and the first field of an AMQP table. */
    const char *first = c->create == create_with_api ? c->options : options;
    const char *second = c->create == create_with_api ? options : c->options;
    if (!c->create(text("%s%s%s", first, *first != '\0' && *second != '\0' ? separator : "", second)))
        return false;
    pass_ms(SETTLE_MS);
    require("listQueues", "{}");
    json_t *queue = json_array_get(json_object_get(scene.result, "items"), 0);
    assert_non_null(queue);
    snprintf(scene.queue, sizeof scene.queue, "%s", json_string_value(json_object_get(queue, "name")));
    return true;
}

void scene_close(void)
{
    amqp1_client_close(&own.amqp1);
    pulsar_client_close(&own.pulsar);
    sqs_client_close(&own.sqs);
    if (own.is_consuming && own.stomp.wire.env != NULL && !own.stomp.wire.closed)
        stomp_client_close(&own.stomp);
    if (own.kafka.wire.env != NULL)
        kafka_client_close(&own.kafka);
    nats_client_close(&scene.nats);
    amqp_client_close(&scene.amqp);
    client_close(&scene.api);
    local_nodes_close(&scene.cluster);
    arena_close(&own.arena);
    json_decref(scene.result);
    json_decref(scene.message);
}
