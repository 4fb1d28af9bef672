/* JetStream's errors. Clients recognize an error by its number, which is that of the NATS server. */
#ifndef FRONTEND_NATS_JETSTREAM_ERRORS_H
#define FRONTEND_NATS_JETSTREAM_ERRORS_H

#include <jansson.h>
#include <stdarg.h>
#include <stdbool.h>

/* Combines the fields `code`, which resembles an HTTP status, and `err_code`. */
enum { JS_ERROR_NUMBERS = 100000 };
#define JS_ERROR(code, err_code) ((code)*JS_ERROR_NUMBERS + (err_code))

enum js_error_code {
    JS_BAD_REQUEST = JS_ERROR(400, 10003),
    JS_DENIED = JS_ERROR(403, 10003), /* NATS has no such error, because it authorizes only subjects. */
    JS_UNAVAILABLE = JS_ERROR(503, 10008),
    JS_INSUFFICIENT_RESOURCES = JS_ERROR(503, 10023),
    JS_INVALID_JSON = JS_ERROR(400, 10025),
    JS_TOO_MANY_REQUESTS = JS_ERROR(429, 10167),

    JS_NO_PEERS = JS_ERROR(400, 10005),
    JS_NO_MESSAGE = JS_ERROR(404, 10037),
    JS_STREAM_INVALID_CONFIG = JS_ERROR(500, 10052),
    JS_MESSAGE_TOO_LARGE = JS_ERROR(400, 10054),
    JS_STREAM_NAME_MISMATCH = JS_ERROR(400, 10056),
    JS_STREAM_EXISTS = JS_ERROR(400, 10058),
    JS_STREAM_NOT_FOUND = JS_ERROR(404, 10059),
    JS_WRONG_STREAM = JS_ERROR(400, 10060),
    JS_SUBJECTS_OVERLAP = JS_ERROR(400, 10065),
    JS_WRONG_LAST_SEQUENCE = JS_ERROR(400, 10071),
    JS_HEADERS_TOO_LARGE = JS_ERROR(400, 10097),
    JS_PURGE_FAILED = JS_ERROR(500, 10110),

    JS_CONSUMER_NOT_FOUND = JS_ERROR(404, 10014),
    JS_CONSUMER_INVALID = JS_ERROR(500, 10012),
    JS_CONSUMER_NAME_IN_USE = JS_ERROR(400, 10013),
    JS_CONSUMER_NAME_MISMATCH = JS_ERROR(400, 10017),
    JS_CONSUMER_NOT_DURABLE = JS_ERROR(400, 10018),
    JS_CONSUMER_LIMIT = JS_ERROR(400, 10026),
    JS_CONSUMER_NO_CONFIG = JS_ERROR(400, 10078),
    JS_CONSUMER_NEEDS_ACKS = JS_ERROR(400, 10082),
    JS_CONSUMER_INVALID_POLICY = JS_ERROR(400, 10094),
    JS_CONSUMER_INVALID_NAME = JS_ERROR(400, 10103),
    JS_CONSUMER_LONG_BACKOFF = JS_ERROR(400, 10116),
    JS_CONSUMER_REPLICAS = JS_ERROR(400, 10126),
    JS_CONSUMER_FILTER_MISMATCH = JS_ERROR(400, 10131),
    JS_CONSUMER_TWO_NAMES = JS_ERROR(400, 10132),
    JS_CONSUMER_TWO_FILTERS = JS_ERROR(400, 10136),
    JS_CONSUMER_FILTERS_OVERLAP = JS_ERROR(400, 10138),
    JS_CONSUMER_EMPTY_FILTER = JS_ERROR(400, 10139),
    JS_CONSUMER_EXISTS = JS_ERROR(400, 10148),
    JS_CONSUMER_MISSING = JS_ERROR(400, 10149),
    JS_CONSUMER_INVALID_ACK_WAIT = JS_ERROR(400, 10183),
    JS_CONSUMER_INVALID_BACKOFF = JS_ERROR(400, 10184),
};

struct js_error {
    enum js_error_code code;
    char description[512];
};

/* Returns false, for the convenience of functions that validate. */
bool js_error_set(struct js_error *error, enum js_error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Translates an error of the service. `message` may be NULL or empty. */
void js_error_from_status(struct js_error *error, int status, const char *message);
/* Returns a new object with the field `error`. */
json_t *js_error_to_json(const struct js_error *error);

#endif
