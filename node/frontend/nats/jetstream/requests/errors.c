#include "node/frontend/nats/jetstream/requests/errors.h"

#include "node/api/values.h"
#include "node/frontend/common/error_message.h"
#include "node/frontend/nats/jetstream/requests/fields.h"
#include "proto/error.h"
#include <stdio.h>

void js_error_vset(struct js_error *error, enum js_error_code code, const char *format, va_list arguments)
{
    error->code = code;
    if (vsnprintf(error->description, sizeof error->description, format, arguments) <= 0)
        snprintf(error->description, sizeof error->description, "JetStream error %d",
                 (int)code % JS_ERROR_NUMBERS);
}

bool js_error_set(struct js_error *error, enum js_error_code code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    js_error_vset(error, code, format, arguments);
    va_end(arguments);
    return false;
}

static enum js_error_code code_of(int status)
{
    switch (status) {
    case ERR_TOPIC_DENIED:
    case ERR_QUEUE_DENIED:
    case ERR_SUBJECT_DENIED:
    case ERR_CLUSTER_DENIED:
        return JS_DENIED;
    case ERR_INVALID_CONFIG:
    case ERR_INVALID_TOPIC:
        return JS_STREAM_INVALID_CONFIG;
    case ERR_INVALID_REPLICATION:
        return JS_NO_PEERS;
    case ERR_INVALID_PARTITIONS:
    case ERR_TOO_LARGE:
    case ERR_READ_ONLY:
    case ERR_STORAGE_QUOTA_EXCEEDED:
    case ERR_LIMIT_REACHED:
        return JS_INSUFFICIENT_RESOURCES;
    case ERR_NOT_PRIMARY:
    case ERR_INVALID_TRANSACTION_STATE:
        return JS_UNAVAILABLE;
    case ERR_CLUSTER_MISMATCH:
        return JS_BAD_REQUEST;
    case ERR_OVERLOADED:
        return JS_TOO_MANY_REQUESTS;
    default:
        return error_class_of(status) == ERROR_BAD_ARGUMENT ? JS_BAD_REQUEST : JS_UNAVAILABLE;
    }
}

void js_error_from_status(struct js_error *error, int status, const char *message)
{
    if (status == ERR_UNKNOWN_TOPIC)
        js_error_set(error, JS_STREAM_NOT_FOUND, "stream not found");
    else if (status == ERR_UNKNOWN_QUEUE)
        js_error_set(error, JS_CONSUMER_NOT_FOUND, "consumer not found");
    else if (status == ERR_INVALID_TRANSACTION_STATE && (message == NULL || message[0] == '\0'))
        js_error_set(error, JS_UNAVAILABLE,
                     "the stream cannot be read beyond an open Kafka transaction; commit or abort that");
    else
        js_error_set(error, code_of(status), "%s", error_message_or_text(status, message));
}

json_t *js_error_to_json(const struct js_error *error)
{
    return json_pack("{s:{s:i,s:i,s:o}}", "error", "code", (int)error->code / JS_ERROR_NUMBERS, "err_code",
                     (int)error->code % JS_ERROR_NUMBERS, "description", value_of_text(error->description));
}
