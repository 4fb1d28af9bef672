#include "node/frontend/pulsar/call.h"
#include "node/frontend/common/error_message.h"
#include "node/frontend/pulsar/consumers/consumers.h"
#include "node/service/addresses.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

/* A new topic reaches this node's metadata shortly after its creation. */
enum { POLL_MS = 5, POLLS_MAX = 400 };

/* Clients learn only PULSAR_MESSAGE_MAX_BYTES, so a topic must accept a batch of that size after each of its
 * PULSAR_BATCH_MESSAGES_MAX messages has got its headers. */
#define TOPIC_MAX_MESSAGE_BYTES "33554432"

static void free_call(struct pulsar_call *call)
{
    arena_close(&call->arena);
    bytes_close(&call->schema_text);
    free(call);
}

void pulsar_call_detach(struct pulsar_connection *c)
{
    struct pulsar_call *call = c->call;
    if (call == NULL)
        return;
    c->call = NULL;
    call->connection = NULL;
    env_timer_stop(c->base.server->env, &call->poll);
    name_wait_stop(&call->names);
    if (!call->is_busy)
        free_call(call);
}

bool pulsar_call_resume(struct pulsar_call *call)
{
    call->is_busy = false;
    if (call->connection != NULL)
        return true;
    free_call(call);
    return false;
}

static void finish(struct pulsar_call *call)
{
    struct pulsar_connection *c = call->connection;
    pulsar_call_detach(c);
    pulsar_charge_command(c, 0);
    pulsar_end_wait(c, PULSAR_WAIT_CALL);
}

static bool names_namespace(const struct pulsar_call *call)
{
    return call->command->type == PULSAR__COMMAND__TYPE__LIST_TOPICS ||
           call->command->type == PULSAR__COMMAND__TYPE__WATCH_TOPICS;
}

#define SEND_FAILURE(Type, TYPE, ...)                                                                        \
    do {                                                                                                     \
        Pulsar__##Type response = PULSAR__##TYPE##__INIT;                                                    \
        response.request_id = call->request_id;                                                              \
        response.has_code = true;                                                                            \
        response.code = code;                                                                                \
        response.text = pulsar_error_text(code, text);                                                       \
        __VA_ARGS__;                                                                                         \
        pulsar_send(call->connection, PULSAR__COMMAND__TYPE__##TYPE, &response);                             \
    } while (0)

void pulsar_call_fail(struct pulsar_call *call, Pulsar__Code code, const char *text)
{
    Pulsar__Command__Type type = call->command->type;
    if (type == PULSAR__COMMAND__TYPE__PARTITIONS)
        SEND_FAILURE(PartitionsResponse, PARTITIONS_RESPONSE, response.has_failed = true);
    else if (type == PULSAR__COMMAND__TYPE__GET_SCHEMA)
        SEND_FAILURE(GetSchemaResponse, GET_SCHEMA_RESPONSE, (void)0);
    else if (type == PULSAR__COMMAND__TYPE__ADD_SCHEMA)
        SEND_FAILURE(AddSchemaResponse, ADD_SCHEMA_RESPONSE, (void)0);
    if (type == PULSAR__COMMAND__TYPE__PRODUCER || type == PULSAR__COMMAND__TYPE__SUBSCRIBE ||
        names_namespace(call))
        pulsar_send_error(call->connection, call->request_id, code, text);
    else if (code != PULSAR__CODE__TOPIC_NOT_FOUND) /* Clients probe for topics and schemas. */
        pulsar_note_rejection(call->connection, code, text);
    finish(call);
}

static void fail_on_topic(struct pulsar_call *call, int status, const char *reason)
{
    struct error error;
    error_set(&error, status, "topic '%s': %s", call->topic.name, error_message_or_text(status, reason));
    pulsar_call_fail(call, pulsar_code_of(status), error_describe(&error));
}

/* Returns 0 or a denial. A consumer's rights are those of its subscription, which are checked later. */
static int find_topic(const struct pulsar_call *call, const struct topic_meta **topic)
{
    bool writes = call->command->type == PULSAR__COMMAND__TYPE__PRODUCER ||
                  call->command->type == PULSAR__COMMAND__TYPE__ADD_SCHEMA;
    return view_topic_by_name(&call->connection->base.session, writes ? ACL_WRITE : ACL_DESCRIBE,
                              call->topic.name, strlen(call->topic.name), topic);
}

/* ---- the last step ---- */

static void send_partitions(const struct pulsar_call *call, const struct topic_meta *topic)
{
    Pulsar__PartitionsResponse response = PULSAR__PARTITIONS_RESPONSE__INIT;
    response.request_id = call->request_id;
    response.has_count = true;
    response.count = call->topic.has_suffix || topic->partition_count == 1 ? 0 : topic->partition_count;
    pulsar_send(call->connection, PULSAR__COMMAND__TYPE__PARTITIONS_RESPONSE, &response);
}

static void send_version(struct pulsar_call *call)
{
    Pulsar__AddSchemaResponse response = PULSAR__ADD_SCHEMA_RESPONSE__INIT;
    response.request_id = call->request_id;
    response.has_version = true;
    response.version = (ProtobufCBinaryData){call->has_version ? sizeof call->version : 0, call->version};
    pulsar_send(call->connection, PULSAR__COMMAND__TYPE__ADD_SCHEMA_RESPONSE, &response);
}

static void execute(struct pulsar_call *call)
{
    struct pulsar_connection *c = call->connection;
    const struct topic_meta *topic;
    int status = find_topic(call, &topic);
    if (topic == NULL || call->topic.partition >= topic->partition_count) {
        fail_on_topic(call, status != 0 ? status : ERR_LEADER_NOT_AVAILABLE, NULL);
        return;
    }
    call->topic.ledger = pulsar_ledger(topic);
    call->is_busy = true; /* The command may close the connection. */
    if (call->command->type == PULSAR__COMMAND__TYPE__PARTITIONS)
        send_partitions(call, topic);
    else if (call->command->type == PULSAR__COMMAND__TYPE__ADD_SCHEMA)
        send_version(call);
    else if (call->command->type == PULSAR__COMMAND__TYPE__PRODUCER && connection_is_open(&c->base))
        pulsar_producer_open(call, topic);
    else if (call->command->type == PULSAR__COMMAND__TYPE__SUBSCRIBE && connection_is_open(&c->base) &&
             !connection_is_leaving(&c->base) && !c->base.server->draining)
        pulsar_subscribe(c, call->command->subscribe, &call->topic);
    if (pulsar_call_resume(call))
        finish(call);
}

static void on_subscription_created(void *data, int status, const char *text)
{
    if (!pulsar_call_resume(data))
        return;
    if (status != 0)
        pulsar_call_fail(data, pulsar_code_of(status), text);
    else
        execute(data);
}

void pulsar_call_execute(struct pulsar_call *call)
{
    const Pulsar__Producer *producer =
        call->command->type == PULSAR__COMMAND__TYPE__PRODUCER ? call->command->producer : NULL;
    if (producer == NULL || producer->initial_subscription == NULL ||
        producer->initial_subscription[0] == '\0') {
        execute(call);
        return;
    }
    call->is_busy = true;
    pulsar_subscription_create(call->connection, &call->topic, producer->initial_subscription,
                               on_subscription_created, call);
}

/* ---- finding the topic ---- */

static void resolve(struct pulsar_call *call);

static void on_poll(struct env_timer *timer)
{
    resolve(container_of(timer, struct pulsar_call, poll));
}

static void on_created(struct auto_create_req *creation)
{
    if (pulsar_call_resume(creation->data))
        resolve(creation->data);
}

static void list_topics(struct pulsar_call *call)
{
    if (call->command->type == PULSAR__COMMAND__TYPE__LIST_TOPICS)
        pulsar_list_topics(call->connection, call->command->list_topics);
    else
        pulsar_watcher_open(call->connection, call->command->watch_topics);
    finish(call);
}

static void on_caught_up(struct admin_req *req, int status)
{
    struct pulsar_call *call = req->data;
    if (!pulsar_call_resume(call))
        return;
    if (status != 0)
        pulsar_call_fail(call, PULSAR__CODE__NOT_READY, req->error->message);
    else if (names_namespace(call))
        list_topics(call);
    else
        resolve(call);
}

/* Clients do not ask again for a missing topic, and another node may still be creating it. */
static void catch_up(struct pulsar_call *call)
{
    call->is_busy = call->has_caught_up = true;
    call->catch_up.data = call;
    admin_catch_up(&call->connection->base.session, &call->catch_up, on_caught_up);
}

/* Returns false if there is nothing to ask the controller, or if that must wait for current metadata. */
static bool start_creation(struct pulsar_call *call)
{
    call->creation.data = call;
    auto_create_init(&call->creation, &call->connection->base.session, &call->arena,
                     call->may_create && !call->topic.has_suffix);
    call->creation.partitions = 1; /* As in Pulsar, whose applications rely on the order of such a topic. */
    call->creation.max_message_bytes = TOPIC_MAX_MESSAGE_BYTES;
    auto_create_add(&call->creation, call->topic.name, strlen(call->topic.name));
    return call->is_busy = call->has_asked = auto_create_start(&call->creation, on_created);
}

static void resolve(struct pulsar_call *call)
{
    struct server *s = call->connection->base.server;
    const char *name = call->topic.name;
    const struct topic_meta *topic;
    int status = find_topic(call, &topic);
    bool has_client = call->command->type == PULSAR__COMMAND__TYPE__PRODUCER ||
                      call->command->type == PULSAR__COMMAND__TYPE__SUBSCRIBE;
    bool is_missing = status == 0 && (topic == NULL || call->topic.partition >= topic->partition_count);
    if (is_missing && !call->has_caught_up) {
        catch_up(call);
        return;
    }
    if (is_missing && topic == NULL) {
        if (!call->has_asked && start_creation(call))
            return;
        status = auto_create_error(&call->creation, name, strlen(name));
        status = status != 0 ? status : view_missing_error(s->service, ERR_UNKNOWN_TOPIC);
    } else if (is_missing) {
        status = ERR_UNKNOWN_PARTITION;
    }
    if (status == ERR_LEADER_NOT_AVAILABLE && call->polls++ < POLLS_MAX)
        env_timer_start(s->env, &call->poll, POLL_MS * NS_PER_MS, on_poll);
    else if (status != 0)
        fail_on_topic(call, status,
                      is_missing && topic == NULL ? auto_create_reason(&call->creation, name, status) : NULL);
    else if (has_client && !call->topic.has_suffix && topic->partition_count > 1)
        /* After any other code, clients would reconnect for ever. */
        fail_on_topic(call, ERR_UNKNOWN_TOPIC,
                      "it has several partitions now; create the producer or consumer again");
    else if (call->schema != NULL || call->command->type == PULSAR__COMMAND__TYPE__GET_SCHEMA)
        pulsar_call_consult_registry(call);
    else
        pulsar_call_execute(call);
}

/* Reads the fields that the commands have in common, and returns the topic's name. */
static const char *read_command(struct pulsar_call *call)
{
    const Pulsar__Command *command = call->command;
    switch (command->type) {
    case PULSAR__COMMAND__TYPE__PARTITIONS:
        call->request_id = command->partitions->request_id;
        call->may_create = command->partitions->may_create;
        return command->partitions->topic;
    case PULSAR__COMMAND__TYPE__PRODUCER:
        call->request_id = command->producer->request_id;
        call->may_create = true;
        call->schema = command->producer->schema;
        return command->producer->topic;
    case PULSAR__COMMAND__TYPE__SUBSCRIBE:
        call->request_id = command->subscribe->request_id;
        call->may_create = command->subscribe->may_create_topic;
        call->schema = command->subscribe->schema;
        return command->subscribe->topic;
    case PULSAR__COMMAND__TYPE__ADD_SCHEMA:
        call->request_id = command->add_schema->request_id;
        call->schema = command->add_schema->schema;
        return command->add_schema->topic;
    default:
        call->request_id = command->get_schema->request_id;
        return command->get_schema->topic;
    }
}

/* A client creates the dead-letter topic only when it needs it, and hides a failure from the application. */
static const char *check_dead_letter_name(const Pulsar__Subscribe *request)
{
    char name[2 * PULSAR_NAME_SIZE];
    struct pulsar_topic topic;
    if (request->type != PULSAR__SUBSCRIBE__TYPE__SHARED &&
        request->type != PULSAR__SUBSCRIBE__TYPE__KEY_SHARED)
        return NULL;
    snprintf(name, sizeof name, "%s%s-%s-DLQ", strchr(request->topic, '/') == NULL ? "public/default/" : "",
             request->topic, request->subscription);
    if (pulsar_topic_parse(name, &topic) == NULL)
        return NULL;
    return "the name of the dead-letter topic TOPIC-SUBSCRIPTION-DLQ would exceed 249 bytes or be invalid; "
           "shorten the subscription's name";
}

static void on_gate_passed(struct name_wait *wait, int status)
{
    struct pulsar_call *call = container_of(wait, struct pulsar_call, names);
    if (status != 0)
        pulsar_call_fail(call, PULSAR__CODE__NOT_READY, names_error_text(status));
    else
        resolve(call);
}

static void pass_gate(struct pulsar_call *call)
{
    int status =
        names_await(call->connection->base.server->service, &call->names, NAMES_REQUIRED, on_gate_passed);
    if (status != NAMES_PENDING)
        on_gate_passed(&call->names, status);
}

void pulsar_call_start(struct pulsar_connection *c, const unsigned char *command, size_t size)
{
    struct pulsar_call *call = memory_zalloc(sizeof *call);
    arena_init(&call->arena, 2 * PULSAR_METADATA_MEMORY_MAX);
    call->command = pulsar__command__unpack(arena_allocator(&call->arena), size, command);
    if (call->command == NULL) {
        free_call(call);
        pulsar_fail(c, error_text(ERR_OUT_OF_MEMORY));
        return;
    }
    call->connection = c;
    c->call = call;
    pulsar_charge_command(c, sizeof *call + call->arena.allocated_bytes + size);
    pulsar_begin_wait(c, PULSAR_WAIT_CALL);
    if (names_namespace(call)) {
        call->request_id = call->command->type == PULSAR__COMMAND__TYPE__LIST_TOPICS
                               ? call->command->list_topics->request_id
                               : call->command->watch_topics->request_id;
        catch_up(call);
        return;
    }
    const char *fault = pulsar_topic_parse(read_command(call), &call->topic);
    if (fault == NULL && call->command->type == PULSAR__COMMAND__TYPE__SUBSCRIBE)
        fault = check_dead_letter_name(call->command->subscribe);
    if (fault != NULL) { /* Some clients repeat a request after INVALID_TOPIC_NAME. */
        pulsar_call_fail(call, PULSAR__CODE__NOT_ALLOWED, fault);
        return;
    }
    if (call->schema != NULL && (int)call->schema->type <= PULSAR__SCHEMA__TYPE__BYTES)
        call->schema = NULL;
    pass_gate(call);
}

/* ---- lookups ---- */

/* Any node serves any topic, so the client keeps using its service URL, and fails over as that allows. */
void pulsar_lookup(struct pulsar_connection *c, const Pulsar__Lookup *lookup)
{
    struct node_address own =
        service_node_address(&c->base.session, c->base.server->config->node_id, "pulsar");
    const char *host = own.host[0] != '\0' && strchr(own.host, ':') == NULL ? own.host : "localhost";
    char url[320], tls_url[320];
    snprintf(url, sizeof url, "pulsar://%s:%u", host, own.port);
    snprintf(tls_url, sizeof tls_url, "pulsar+ssl://%s:%u", host, own.port);
    Pulsar__LookupResponse response = PULSAR__LOOKUP_RESPONSE__INIT;
    response.request_id = lookup->request_id;
    response.result = PULSAR__LOOKUP_RESPONSE__RESULT__CONNECT;
    response.url = url;
    response.tls_url = tls_url;
    response.has_is_authoritative = response.is_authoritative = true;
    response.has_uses_service_url = response.uses_service_url = true;
    pulsar_send(c, PULSAR__COMMAND__TYPE__LOOKUP_RESPONSE, &response);
}
