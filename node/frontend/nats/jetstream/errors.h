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
