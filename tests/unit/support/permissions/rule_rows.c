/* Runs the rows of the native and the Kafka table of permissions; see rule_rows.h. */
#include "tests/unit/support/permissions/rule_rows.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/native/dispatch.h"
#include "proto/error.h"
#include "proto/schema/client_queues.pb-c.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { ARENA_BYTES = 1 << 20 };

/* One row at one version, with a topic and a group of its own. */
struct trial {
    struct access_node *node;
    const struct rule_row *row;
    bool is_kafka;
    int16_t version;
    struct resource_names names;
    uint8_t id[16];
    struct bytes batch;
    struct text_variable variables[7];
    struct arena arena;
    struct client native;
    struct kafka_client kafka;
    struct bytes response; /* The last response, without its correlation id. */
    char error_text[256];  /* The message of the last native error. */
};

static const char *name_of(bool is_kafka, int type)
{
    return is_kafka ? kafka_api_find((int16_t)type)->name : frame_type_name((uint16_t)type);
}

static void expect(const struct trial *t, bool condition, const char *client, const char *problem, int error)
{
    if (!condition)
        fail_msg("%s version %d (%s) from %s: %s (error %d)", name_of(t->is_kafka, t->row->type), t->version,
                 t->row->fields, client, problem, error);
}

/* ---- sending ---- */

static void connect_as(struct trial *t, const char *user)
{
    if (t->is_kafka)
        access_node_connect_kafka(t->node, &t->kafka, user);
    else
        access_node_connect(t->node, &t->native, user);
}

static void disconnect(struct trial *t)
{
    if (t->is_kafka)
        kafka_client_close(&t->kafka);
    else
        client_close(&t->native);
}

static uint64_t send_request(struct trial *t)
{
    const struct rule_row *row = t->row;
    if (t->is_kafka) {
        void *m =
            kafka_request_from_text(&t->arena, (int16_t)row->type, t->version, row->fields, t->variables);
        return (uint64_t)kafka_client_send(&t->kafka, (int16_t)row->type, t->version, m);
    }
    const ProtobufCMessage *m =
        row->type == FRAME_CALL
            ? call_from_text(&t->arena, row->fields, t->variables)
            : native_message_from_text(&t->arena, dispatch_request_descriptor((uint16_t)row->type),
                                       row->fields, t->variables);
    return client_send(&t->native, (uint16_t)row->type, m, t->batch.data,
                       row->type == FRAME_PRODUCE || row->type == FRAME_QUEUE_SEND ? t->batch.size : 0);
}

static int wait_kafka(struct trial *t, uint64_t correlation)
{
    int16_t key = (int16_t)t->row->type;
    void *response = arena_alloc(&t->arena, kafka_message_size(KAFKA_RESPONSE, key));
    kafka_client_wait(&t->kafka, (int32_t)correlation, key, t->version, response);
    bytes_append(&t->response, t->kafka.frame.data + sizeof(int32_t), t->kafka.frame.size - sizeof(int32_t));
    return kafka_response_first_error(key, response);
}

/* Returns the error of the only message of QUEUE_SEND, which has a result for each. */
static int item_error(const struct received *r)
{
    int error = 0;
    if (r->head.type == FRAME_QUEUE_SEND) {
        Flotilla__Queues__SendResponse *m = received_unpack(r, &flotilla__queues__send_response__descriptor);
        error = m->n_results > 0 ? m->results[0]->error : 0;
        protobuf_c_message_free_unpacked(&m->base, NULL);
    }
    return error;
}

static int wait_native(struct trial *t, uint64_t correlation)
{
    if (t->row->type == FRAME_CREDIT) { /* It has no response. */
        client_ping(&t->native);
        return 0;
    }
    struct received *r = client_wait(&t->native, correlation);
    bytes_append(&t->response, r->header, r->head.header_length);
    if (t->row->type == FRAME_CALL)
        bytes_append(&t->response, r->payload.data, r->payload.size);
    /* Every response starts with a status, and METADATA has another one for each topic. */
    bool is_metadata = t->row->type == FRAME_METADATA;
    void *m = received_unpack(r, is_metadata ? &flotilla__metadata_response__descriptor
                                             : &flotilla__ping_response__descriptor);
    const Flotilla__MetadataResponse *metadata = is_metadata ? m : NULL;
    const Flotilla__Status *status = metadata == NULL         ? ((Flotilla__PingResponse *)m)->status
                                     : metadata->n_topics > 0 ? metadata->topics[0]->status
                                                              : metadata->status;
    int error = status->error != 0 ? status->error : item_error(r);
    snprintf(t->error_text, sizeof(t->error_text), "%s", status->message);
    protobuf_c_message_free_unpacked(m, NULL);
    received_free(r);
    return error;
}

static int call(struct trial *t)
{
    uint64_t correlation = send_request(t);
    bytes_clear(&t->response);
    return t->is_kafka ? wait_kafka(t, correlation) : wait_native(t, correlation);
}

static bool response_has(const struct trial *t, const char *variable)
{
    const struct text_variable *v = text_variable_find(t->variables, variable);
    return memmem(t->response.data, t->response.size, v->data, v->size) != NULL;
}

/* ---- the clients ---- */

static size_t count_rights(const struct rule_row *row)
{
    size_t count = 0;
    while (count < RIGHTS_MAX && row->rights[count].operation != 0)
        count++;
    return count;
}

static void check_anonymous(struct trial *t)
{
    connect_as(t, NULL);
    send_request(t);
    if (t->is_kafka) {
        kafka_client_wait_end(&t->kafka);
        expect(t, t->kafka.input.size == 0, "an anonymous client", "there is a response", 0);
    } else {
        client_wait_rejection(&t->native, ERR_LOGIN_REQUIRED);
        client_wait_end(&t->native);
        expect(t, list_empty(&t->native.received), "an anonymous client", "there is a response", 0);
    }
    disconnect(t);
}

static void check_denied(struct trial *t, struct right missing, const char *client)
{
    static const int denials[] = {
        [ACL_TOPIC] = ERR_TOPIC_DENIED,     [ACL_GROUP] = ERR_GROUP_DENIED,
        [ACL_CLUSTER] = ERR_CLUSTER_DENIED, [ACL_TRANSACTIONAL_ID] = ERR_TRANSACTIONAL_ID_DENIED,
        [ACL_QUEUE] = ERR_QUEUE_DENIED,     [ACL_EXCHANGE] = ERR_EXCHANGE_DENIED,
        [ACL_SCHEMA] = ERR_SCHEMA_DENIED};
    if (missing.resource == ACL_QUEUE && t->row->share_queue != NULL)
        missing.resource = ACL_GROUP; /* Kafka has no error for a queue. */
    int denial = t->is_kafka ? kafka_error_from(denials[missing.resource]) : denials[missing.resource];
    int error = call(t);
    expect(t, error == denial || (error == 0 && t->row->reveals != NULL), client, "it was not denied", error);
    if (t->row->reveals != NULL)
        expect(t, !response_has(t, t->row->reveals), client, "the response is not filtered", error);
}

static bool is_about_queues(const struct trial *t)
{
    enum acl_resource resource = t->row->rights[0].resource;
    if (!t->is_kafka && t->row->type == FRAME_CALL)
        return resource == ACL_QUEUE || resource == ACL_EXCHANGE;
    return !t->is_kafka && t->row->type >= FRAME_QUEUE_SEND && t->row->type <= FRAME_QUEUE_SETTLE;
}

static int change_as_admin(struct trial *t, const char *fields)
{
    return client_call_status(&t->node->admin, FRAME_CALL, call_from_text(&t->arena, fields, t->variables));
}

static void create_transactional_id(struct trial *t)
{
    const struct rule_row init = {.type = t->is_kafka ? KAFKA_API_INIT_PRODUCER_ID : FRAME_TRANSACTION_INIT,
                                  .fields = INIT_FIELDS};
    const struct rule_row *row = t->row;
    access_node_add_rule(t->node, alice_may(ACL_WRITE, ACL_TRANSACTIONAL_ID, t->names.topic));
    t->row = &init;
    assert_int_equal(call(t), 0);
    t->row = row;
    access_node_delete_rules(t->node, NULL);
}

static void create_share_queue(const struct trial *t)
{
    struct visitor admin;
    char settings[128];
    snprintf(settings, sizeof(settings), "topic=%s %s", t->names.topic, t->row->share_queue);
    visitor_init(&admin, &t->node->cluster, 0, LOCAL_NODES_ADMIN);
    (void)visitor_declare(&admin, t->names.share_queue, settings);
}

static void create_resources(struct trial *t)
{
    if (!t->is_kafka && t->row->rights[0].resource == ACL_SCHEMA) {
        assert_int_equal(change_as_admin(t, "registerSchema " A_SCHEMA), 0);
        return;
    }
    if (is_about_queues(t)) {
        assert_int_equal(change_as_admin(t, "putQueue {" THE_QUEUE "}"), 0);
        assert_int_equal(change_as_admin(t, "putExchange {" THE_EXCHANGE ", 'type': 'topic'}"), 0);
        assert_int_equal(change_as_admin(t, "bind " BINDING), 0);
        return;
    }
    create_topic(&t->node->admin, t->names.topic, 1, 1, t->id);
    if (t->row->share_queue != NULL)
        create_share_queue(t);
    else if (!t->row->group_is_new)
        access_node_commit(t->node, t->names.group, t->id);
    if (t->is_kafka ? t->row->type == KAFKA_API_LIST_TRANSACTIONS
                    : strstr(t->row->fields, "listTransactions") != NULL)
        create_transactional_id(t);
}

/* Checks that the denial is the same before and after the topic and the group are created. */
static void check_existence_is_hidden(struct trial *t)
{
    static const char client[] = "a user without rights";
    struct bytes before;
    char text_before[sizeof(t->error_text)];
    check_denied(t, t->row->rights[0], client);
    bytes_init(&before);
    bytes_append(&before, t->response.data, t->response.size);
    strcpy(text_before, t->error_text);
    create_resources(t);
    check_denied(t, t->row->rights[0], client);
    /* This response contains the version of the metadata, so only its error is compared. */
    bool is_same =
        !t->is_kafka && t->row->type == FRAME_METADATA
            ? strcmp(text_before, t->error_text) == 0
            : before.size == t->response.size && memcmp(before.data, t->response.data, before.size) == 0;
    expect(t, is_same, client, "the response shows whether the resource exists", 0);
    bytes_close(&before);
}

static void check_without_rights(struct trial *t)
{
    static const char client[] = "a user without rights";
    if (t->row->topic_is_new) {
        check_denied(t, t->row->rights[0], client);
    } else if (strstr(t->row->fields, "$ID") == NULL) {
        check_existence_is_hidden(t);
    } else {
        create_resources(t);
        check_denied(t, t->row->rights[0], client);
        expect(t, !response_has(t, "$TOPIC"), client, "the response has the topic's name", 0);
    }
}

static void check_allowed(struct trial *t, bool uses_alternative)
{
    const struct rule_row *row = t->row;
    const char *client = uses_alternative ? "a user with the alternative right" : "a user with the rights";
    size_t count = count_rights(row);
    for (size_t i = 0; i < count; i++)
        access_node_add_rule(
            t->node,
            rule_for(&t->names, uses_alternative && i == count - 1 ? row->alternative : row->rights[i]));
    int error = call(t);
    expect(t, error == row->result, client, "it failed", error);
    if (row->reveals != NULL)
        expect(t, response_has(t, row->reveals), client, "the response is filtered", error);
}

static void trial_init(struct trial *t)
{
    static const char setting[] = "retention.ms";
    static const uint8_t key[32] = {1};
    static unsigned serial;
    snprintf(t->names.topic, sizeof(t->names.topic), "topic-%04u", ++serial);
    snprintf(t->names.group, sizeof(t->names.group), "group-%04u", serial);
    if (t->row->share_queue != NULL)
        snprintf(t->names.share_queue, sizeof(t->names.share_queue), "%s@%s", t->names.group, t->names.topic);
    bytes_init(&t->batch);
    bytes_init(&t->response);
    make_batch(&t->batch, "r", 1, 0);
    arena_init(&t->arena, ARENA_BYTES);
    const struct text_variable variables[COUNT(t->variables)] = {
        {"$TOPIC", t->names.topic, strlen(t->names.topic)},
        {"$GROUP", t->names.group, strlen(t->names.group)},
        {"$ID", t->id, sizeof(t->id)},
        {"$BATCH", t->batch.data, t->batch.size},
        {"$SETTING", setting, strlen(setting)},
        {"$KEY", key, sizeof(key)}};
    memcpy(t->variables, variables, sizeof(variables));
}

static void trial_close(struct trial *t)
{
    (void)client_run(&t->node->admin, NULL, "deleteTopic", "{'topic': '%s', 'discard_messages': true}",
                     t->names.topic);
    if (is_about_queues(t)) {
        (void)change_as_admin(t, "deleteQueue {" THE_QUEUE "}");
        (void)change_as_admin(t, "deleteExchange {" THE_EXCHANGE "}");
    }
    access_node_delete_rules(t->node, NULL);
    bytes_close(&t->batch);
    bytes_close(&t->response);
    arena_close(&t->arena);
}

static void run_trial(struct access_node *node, const struct rule_row *row, bool is_kafka, int16_t version,
                      bool uses_alternative)
{
    struct trial t = {.node = node, .row = row, .is_kafka = is_kafka, .version = version};
    size_t count = count_rights(row);
    trial_init(&t);
    check_anonymous(&t);
    connect_as(&t, "alice");
    if (count > 0)
        check_without_rights(&t);
    for (size_t i = 0; i < count; i++) {
        grant_all_but(node, &t.names, row->rights[i], i == count - 1 ? row->alternative : (struct right){0});
        check_denied(&t, row->rights[i], "a user with every other right");
        access_node_delete_rules(node, NULL);
    }
    check_allowed(&t, uses_alternative);
    disconnect(&t);
    trial_close(&t);
}

void rule_row_check(struct access_node *node, const struct rule_row *row, bool is_kafka, int16_t version)
{
    if (row->fields == NULL)
        return;
    run_trial(node, row, is_kafka, version, false);
    if (row->alternative.operation != 0)
        run_trial(node, row, is_kafka, version, true);
}

bool rule_row_has_version(const struct rule_row *row, int16_t version)
{
    return version >= row->since && (row->until == NEWEST || version <= row->until);
}

void rule_rows_check_cover(const struct rule_row *rows, size_t count, bool is_kafka, int type,
                           int16_t version)
{
    size_t i = 0;
    while (i < count && !(rows[i].type == type && rule_row_has_version(&rows[i], version)))
        i++;
    if (i == count)
        fail_msg("%s version %d has no row in this test", name_of(is_kafka, type), version);
    check_is_documented(name_of(is_kafka, type));
}
