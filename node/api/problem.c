/* Builds problem details; see problem.h. */
#include "node/api/problem.h"
#include "node/api/values.h"
#include "proto/error.h"
#include <string.h>

const struct field problem_fields[] = {
    STRING("type", REQUIRED, "Identifies the kind of error: urn:flotilla:error:CODE."),
    STRING("code", REQUIRED, "The error's stable name, such as unknown_topic."),
    STRING("title", REQUIRED, "A description of the kind of error."),
    INTEGER("status", REQUIRED, "The HTTP status."),
    STRING("detail", REQUIRED, "The reason for this failure."),
    NAMED("Problem"),
};

unsigned problem_status(int error)
{
    switch (error) {
    case ERR_AUTHENTICATION_FAILED:
    case ERR_LOGIN_REQUIRED:
    case ERR_UNSUPPORTED_MECHANISM:
        return 401;
    case ERR_PERMISSION:
    case ERR_TOPIC_DENIED:
    case ERR_GROUP_DENIED:
    case ERR_CLUSTER_DENIED:
    case ERR_TRANSACTIONAL_ID_DENIED:
    case ERR_QUEUE_DENIED:
    case ERR_EXCHANGE_DENIED:
    case ERR_SCHEMA_DENIED:
        return 403;
    case ERR_NOT_FOUND:
    case ERR_UNKNOWN_TOPIC:
    case ERR_UNKNOWN_PARTITION:
    case ERR_UNKNOWN_GROUP:
    case ERR_UNKNOWN_MEMBER:
    case ERR_UNKNOWN_QUEUE:
    case ERR_UNKNOWN_EXCHANGE:
    case ERR_UNKNOWN_VHOST:
    case ERR_UNKNOWN_TRANSACTION:
    case ERR_UNKNOWN_SCHEMA_SUBJECT:
    case ERR_UNKNOWN_SCHEMA_VERSION:
    case ERR_UNKNOWN_SCHEMA:
        return 404;
    case ERR_EXISTS:
    case ERR_TOPIC_EXISTS:
    case ERR_DEFINITION_DIFFERS:
    case ERR_GROUP_NOT_EMPTY:
    case ERR_INVALID_TRANSACTION_STATE:
    case ERR_QUEUE_NOT_EMPTY:
    case ERR_QUEUE_LOCKED:
    case ERR_EXCLUSIVE_CONSUMER:
    case ERR_IN_USE:
    case ERR_CONFLICT:
    case ERR_UNSAFE:
    case ERR_NO_ROUTE:
    case ERR_LEASE_LOST:
    case ERR_UPGRADE_BLOCKED:
    case ERR_INCOMPATIBLE_SCHEMA:
    case ERR_MIGRATING:
    case ERR_CLUSTER_MISMATCH:
        return 409;
    case ERR_TOO_LARGE:
        return 413;
    case ERR_INVALID_SCHEMA:
    case ERR_CONTRACT_VIOLATED:
    case ERR_ID_REUSED:
        return 422;
    case ERR_OVERLOADED:
    case ERR_QUEUE_FULL:
        return 429;
    case ERR_CORRUPT:
        return 500;
    case ERR_NOT_PRIMARY:
        return 503;
    case ERR_STORAGE_QUOTA_EXCEEDED:
    case ERR_LIMIT_REACHED:
        return 507;
    default:
        break;
    }
    static const unsigned by_class[] = {
        [ERROR_NONE] = 500,         [ERROR_RETRIABLE] = 503, [ERROR_OUTCOME_UNKNOWN] = 504,
        [ERROR_BAD_ARGUMENT] = 400, [ERROR_FENCED] = 409,    [ERROR_FATAL] = 500};
    return by_class[error_class_of(error)];
}

json_t *problem_create(unsigned status, int error, const char *detail)
{
    return json_pack("{ss+ ss ss si so}", "type", "urn:flotilla:error:", error_name(error), "code",
                     error_name(error), "title", error_text(error), "status", (int)status, "detail",
                     value_of_text(detail != NULL && detail[0] != '\0' ? detail : error_text(error)));
}
