/* Exposes the error table of proto/error.h through the public API. A public code has its number on the wire,
 * which tests/style/test_public_headers.py verifies. */
#include "client/api/client.h"
#include "proto/error.h"
#include "proto/version.h"

int client_public_error(int code)
{
    switch (code) {
    case ERR_NOT_LEADER:
    case ERR_NOT_REPLICA:
    case ERR_FENCED_EPOCH:
    case ERR_SHUTTING_DOWN:
    case ERR_REPLICA_FAILED:
    case ERR_COORDINATOR_LOADING:
    case ERR_QUEUE_LOADING:
    case ERR_OFFSET_NOT_AVAILABLE:
    case ERR_TRANSACTION_UNVERIFIED:
        return FLOTILLA_ERR_LEADER_NOT_AVAILABLE;
    case ERR_INTERRUPTED:
    case ERR_EARLIER_BATCH_MISSING:
    case ERR_TRANSACTION_ENDING:
    case ERR_UNSTABLE_OFFSET:
    case ERR_QUEUE_STATE_FULL:
        return FLOTILLA_ERR_OVERLOADED;
    case ERR_NO_SPACE:
        return FLOTILLA_ERR_READ_ONLY;
    case ERR_ADDRESS_IN_USE:
    case ERR_PERMISSION:
    case ERR_LOCKED:
    case ERR_TOO_MANY_FILES:
    case ERR_NOT_A_FILE:
        return FLOTILLA_ERR_IO;
    case ERR_NODE_MISMATCH:
        return FLOTILLA_ERR_CLUSTER_MISMATCH;
    case ERR_OUT_OF_ORDER_SEQUENCE:
    case ERR_DUPLICATE_SEQUENCE:
        return FLOTILLA_ERR_PROTOCOL;
    case ERR_UNKNOWN_PRODUCER:
        return FLOTILLA_ERR_FENCED_PRODUCER;
    case ERR_UNKNOWN_MEMBER:
        return FLOTILLA_ERR_FENCED_MEMBER;
    case ERR_UNSUPPORTED_ASSIGNOR:
        return FLOTILLA_ERR_UNSUPPORTED;
    default:
        return code;
    }
}

const char *flotilla_error_name(int code)
{
    return error_name(code);
}

const char *flotilla_error_text(int code)
{
    return error_text(code);
}

enum flotilla_error_class flotilla_error_class_of(int code)
{
    switch (error_class_of(code)) {
    case ERROR_NONE:
        return FLOTILLA_CLASS_NONE;
    case ERROR_RETRIABLE:
        return FLOTILLA_CLASS_RETRIABLE;
    case ERROR_OUTCOME_UNKNOWN:
        return FLOTILLA_CLASS_OUTCOME_UNKNOWN;
    case ERROR_BAD_ARGUMENT:
        return FLOTILLA_CLASS_BAD_ARGUMENT;
    case ERROR_FENCED:
        return FLOTILLA_CLASS_FENCED;
    case ERROR_FATAL:
        break;
    }
    return FLOTILLA_CLASS_FATAL;
}

const char *flotilla_version(void)
{
    return version_text;
}
