/* SQS's errors, and the translation of this project's error codes into them. */
#include "node/frontend/sqs/call/errors.h"
#include "node/frontend/common/error_message.h"
#include "proto/error.h"
#include "proto/util/utf8.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static const struct sqs_error_kind shared_kinds[] = {
    {"AccessDenied", 403, "AccessDenied"},
    {"AccessDeniedException", 403, "AccessDenied"},
    {"InternalFailure", 500, "InternalFailure"},
    {"InvalidAddress", 404, "InvalidAddress"},
    {"InvalidClientTokenId", 403, "InvalidClientTokenId"},
    {"InvalidSecurity", 403, "InvalidSecurity"},
    {"MissingAuthenticationToken", 403, "MissingAuthenticationToken"},
    {"OverLimit", 403, "OverLimit"},
    {"ResourceNotFoundException", 404, "ResourceNotFoundException"},
    {"ServiceUnavailable", 503, "ServiceUnavailable"},
    {"SignatureDoesNotMatch", 403, "SignatureDoesNotMatch"},
    {0},
};

static const struct sqs_error_kind *find_kind(const struct sqs_error_kind *kinds, const char *type)
{
    while (kinds->type != NULL && strcmp(kinds->type, type) != 0)
        kinds++;
    return kinds->type != NULL ? kinds : NULL;
}

static struct sqs_error_kind kind_of(const struct sqs_service *service, const struct sqs_error *error)
{
    const struct sqs_error_kind *kind = find_kind(service->errors, error->type);
    if (kind == NULL)
        kind = find_kind(shared_kinds, error->type);
    return kind != NULL ? *kind : (struct sqs_error_kind){error->type, 400, error->type};
}

bool sqs_error_set(struct sqs_error *error, const char *type, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(error->message, sizeof(error->message), format, arguments);
    va_end(arguments);
    error->type = type;
    return false;
}

/* All SDKs retry RequestThrottled and the statuses from 500. A retry after an unknown outcome can duplicate a
 * message, as it can in SQS. */
static const char *type_of(int status)
{
    switch (status) {
    case ERR_UNKNOWN_QUEUE:
        return "QueueDoesNotExist";
    case ERR_DEFINITION_DIFFERS:
        return "QueueNameExists";
    case ERR_INVALID_CONFIG:
        return "InvalidAttributeValue";
    case ERR_LEASE_LOST:
        return "MessageNotInflight";
    case ERR_NOT_FOUND:
        return "ResourceNotFoundException";
    case ERR_UNSUPPORTED:
    case ERR_CLUSTER_MISMATCH:
        return "UnsupportedOperation";
    case ERR_OVERLOADED:
    case ERR_QUEUE_FULL:
        return "RequestThrottled";
    case ERR_NOT_PRIMARY:
        return "ServiceUnavailable";
    case ERR_STORAGE_QUOTA_EXCEEDED:
    case ERR_LIMIT_REACHED:
        return "OverLimit";
    case ERR_LOGIN_REQUIRED:
        return "MissingAuthenticationToken";
    case ERR_AUTHENTICATION_FAILED:
        return "SignatureDoesNotMatch";
    case ERR_QUEUE_DENIED:
    case ERR_QUEUE_LOCKED:
    case ERR_EXCHANGE_DENIED:
    case ERR_TOPIC_DENIED:
    case ERR_CLUSTER_DENIED:
        return "AccessDenied";
    default:
        break;
    }
    switch (error_class_of(status)) {
    case ERROR_BAD_ARGUMENT:
        return "InvalidParameterValue";
    case ERROR_RETRIABLE:
    case ERROR_OUTCOME_UNKNOWN:
        return "ServiceUnavailable";
    default:
        return "InternalFailure";
    }
}

bool sqs_error_from_status(struct sqs_error *error, int status, const char *message)
{
    if (status == ERR_UNKNOWN_QUEUE) /* Some applications compare this text. */
        message = "The specified queue does not exist.";
    return sqs_error_set(error, type_of(status), "%s", error_message_or_text(status, message));
}

/* Returns the text of every error, which is never empty. A message may quote a header, or be truncated within
 * a character, so it is not always UTF-8. */
static json_t *message_of(const struct sqs_error *error)
{
    json_t *message = json_string(error->message[0] != '\0' ? error->message : error->type);
    if (message != NULL)
        return message;

    struct sqs_error repaired = *error;
    utf8_repair(repaired.message);
    return json_string(repaired.message);
}

bool sqs_error_is_retriable(const struct sqs_error *error)
{
    const struct sqs_error_kind *kind = find_kind(shared_kinds, error->type);
    return (kind != NULL && kind->status >= 500) || strcmp(error->type, "RequestThrottled") == 0;
}

json_t *sqs_error_entry(const struct sqs_service *service, const struct sqs_error *error, const char *id)
{
    const struct sqs_error_kind kind = kind_of(service, error);
    /* Applications retry the entries that are not the sender's fault. */
    bool is_sender_fault = !sqs_error_is_retriable(error);
    return json_pack("{ss sb ss so}", "Id", id, "SenderFault", is_sender_fault, "Code", kind.query_code,
                     "Message", message_of(error));
}

json_t *sqs_error_describe(const struct sqs_service *service, const struct sqs_error *error,
                           struct http_response *response)
{
    const struct sqs_error_kind kind = kind_of(service, error);
    char header[128];
    snprintf(header, sizeof(header), "%s;%s", kind.query_code, kind.status < 500 ? "Sender" : "Receiver");
    http_add_header(response, "x-amzn-query-error", header);
    response->status = kind.status;
    return json_pack("{ss+ so}", "__type", "com.amazonaws.sqs#", kind.type, "message", message_of(error));
}

json_t *sqs_error_describe_query(const struct sqs_service *service, const struct sqs_error *error,
                                 struct http_response *response)
{
    const struct sqs_error_kind kind = kind_of(service, error);
    response->status = kind.status;
    return json_pack("{ss ss so}", "Type", kind.status < 500 ? "Sender" : "Receiver", "Code", kind.query_code,
                     "Message", message_of(error));
}
