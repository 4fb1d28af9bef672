/* Dispatches the messages whose subjects begin with "$JS.". */
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/jetstream.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/handlers.h"

static const struct js_field no_fields[] = {{0}};

static const struct js_operation operations[] = {
    {"INFO", 0, 0, "account_info", no_fields, js_handle_account_info},
    {"STREAM.CREATE", 1, 1, "stream_create", NULL, js_handle_stream_create},
    {"STREAM.UPDATE", 1, 1, "stream_update", NULL, js_handle_stream_update},
    {"STREAM.DELETE", 1, 1, "stream_delete", no_fields, js_handle_stream_delete},
    {"STREAM.PURGE", 1, 1, "stream_purge", js_stream_purge_fields, js_handle_stream_purge},
    {"STREAM.INFO", 1, 1, "stream_info", js_stream_info_fields, js_handle_stream_info},
    {"STREAM.NAMES", 0, 0, "stream_names", js_stream_list_fields, js_handle_stream_names},
    {"STREAM.LIST", 0, 0, "stream_list", js_stream_list_fields, js_handle_stream_list},
    {"STREAM.MSG.GET", 1, 1, "stream_msg_get", js_message_get_fields, js_handle_message_get},
    {"STREAM.MSG.DELETE", 1, 1, "stream_msg_delete", js_message_delete_fields, js_handle_message_delete},
    {"DIRECT.GET", 1, 3, NULL, js_message_get_fields, js_handle_direct_get},
    {"CONSUMER.CREATE", 1, 3, "consumer_create", js_consumer_create_fields, js_handle_consumer_create},
    {"CONSUMER.DURABLE.CREATE", 2, 2, "consumer_create", js_consumer_create_fields,
     js_handle_consumer_create_durable},
    {"CONSUMER.DELETE", 2, 2, "consumer_delete", no_fields, js_handle_consumer_delete},
    {"CONSUMER.INFO", 2, 2, "consumer_info", no_fields, js_handle_consumer_info},
    {"CONSUMER.NAMES", 1, 1, "consumer_names", js_consumer_list_fields, js_handle_consumer_names},
    {"CONSUMER.LIST", 1, 1, "consumer_list", js_consumer_list_fields, js_handle_consumer_list},
};

const char *jetstream_operation_name(size_t index)
{
    return index < sizeof operations / sizeof *operations ? operations[index].name : NULL;
}

/* Returns the tokens of `subject` that follow those of `prefix`, or NULL if it begins with others. */
static const char *after_tokens(const char *subject, const char *prefix)
{
    size_t size = strlen(prefix);
    if (strncmp(subject, prefix, size) != 0)
        return NULL;
    return subject[size] == '.' ? subject + size + 1 : subject[size] == '\0' ? "" : NULL;
}

static void dispatch_request(struct jetstream_client *client, const struct subject_message *message)
{
    const char *name = after_tokens(message->subject, "$JS.API");
    client->js->counters[JS_REQUESTS]++;
    for (size_t i = 0; name != NULL && i < sizeof operations / sizeof *operations; i++) {
        const char *arguments = after_tokens(name, operations[i].name);
        if (arguments != NULL) {
            js_request_start(client, &operations[i], arguments, message);
            return;
        }
    }
    struct js_error error;
    js_error_set(&error, JS_BAD_REQUEST, "%.300s is not supported", message->subject);
    client->js->counters[JS_REQUEST_ERRORS]++;
    js_send_json(client->js->service, message->reply, js_error_to_json(&error));
}

#define PULL_PREFIX "$JS.API.CONSUMER.MSG.NEXT."

static void start_pull(struct jetstream_client *client, const struct subject_message *message)
{
    js_pull_start(client, message->subject + strlen(PULL_PREFIX), message->reply,
                  message->data + message->headers_size, message->size - message->headers_size);
}

static void confirm_push(struct jetstream_client *client, const struct subject_message *message)
{
    js_push_confirm(client->js->service, message->subject);
}

/* The subjects that have no JSON response. */
static const struct {
    const char *name, *prefix;
    void (*handle)(struct jetstream_client *client, const struct subject_message *message);
} subjects[] = {
    {"ACK", JS_ACK_PREFIX, js_ack_execute},
    {"CONSUMER.MSG.NEXT", PULL_PREFIX, start_pull},
    {"FC", JS_FLOW_PREFIX, confirm_push},
};

const char *jetstream_subject_name(size_t index)
{
    return index < sizeof subjects / sizeof *subjects ? subjects[index].name : NULL;
}

bool jetstream_execute(struct jetstream_client *client, const struct subject_message *message)
{
    if (!jetstream_owns_subject(message->subject))
        return false;
    for (size_t i = 0; i < sizeof subjects / sizeof *subjects; i++) {
        if (strncmp(message->subject, subjects[i].prefix, strlen(subjects[i].prefix)) == 0) {
            subjects[i].handle(client, message);
            return true;
        }
    }
    dispatch_request(client, message);
    return true;
}

bool jetstream_is_unconfirmed_write(struct jetstream_client *client, const struct subject_message *message)
{
    if (jetstream_owns_subject(message->subject))
        return message->reply == NULL && strncmp(message->subject, JS_ACK_PREFIX, strlen(JS_ACK_PREFIX)) == 0;
    const struct capture *stream = captures_find(client->js->captures, message->subject);
    return stream != NULL && (message->reply == NULL || !stream->acknowledges);
}
