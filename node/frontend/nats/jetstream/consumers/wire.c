#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "proto/util/decimal.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { JSON_BYTES_MAX = 4096, STATUS_MAX = 256 };

/* ---- pull requests ---- */

static const struct js_field pull_fields[] = {
    {"batch", .type = JS_INTEGER},   {"max_bytes", .type = JS_INTEGER},
    {"expires", .type = JS_INTEGER}, {"idle_heartbeat", .type = JS_INTEGER},
    {"no_wait", .type = JS_BOOLEAN}, {0}};

static json_t *load_json(const void *text, size_t size)
{
    return size <= JSON_BYTES_MAX ? json_loadb(text, size, JSON_DECODE_ANY, NULL) : NULL;
}

static bool read_pull_request(json_t *json, struct js_pull_request *request, struct js_error *error)
{
    if (json_is_object(json) && !js_fields_check(json, pull_fields, JS_BAD_REQUEST, error))
        return false;
    int64_t batch = json_is_integer(json) ? json_integer_value(json) : js_integer(json, "batch");
    *request = (struct js_pull_request){batch != 0 ? batch : 1, js_integer(json, "max_bytes"),
                                        js_integer(json, "expires"), js_integer(json, "idle_heartbeat"),
                                        js_boolean(json, "no_wait")};
    if (batch < 0 || request->max_bytes < 0 || request->expires_ns < 0 || request->heartbeat_ns < 0)
        return js_error_set(error, JS_BAD_REQUEST, "a value is negative");
    if (request->heartbeat_ns > request->expires_ns / 2)
        return js_error_set(error, JS_BAD_REQUEST, "heartbeat value too large");
    if (request->heartbeat_ns > 0 && (uint64_t)request->heartbeat_ns < 10 * NS_PER_MS)
        return js_error_set(error, JS_BAD_REQUEST, "idle_heartbeat must be at least 10ms");
    return true;
}

bool js_pull_request_parse(const void *body, size_t size, struct js_pull_request *request,
                           struct js_error *error)
{
    const char *text = body;
    for (; size > 0 && isspace((unsigned char)*text); size--)
        text++;
    json_t *json = size > 0 ? load_json(text, size) : NULL;
    bool is_valid = json == NULL && size > 0 && *text == '{'
                        ? js_error_set(error, JS_INVALID_JSON, "invalid JSON")
                        : read_pull_request(json, request, error);
    json_decref(json);
    return is_valid;
}

/* ---- acknowledgements ---- */

void js_ack_subject_format(const struct js_ack_subject *ack, char subject[JS_ACK_SUBJECT_SIZE])
{
    const uint64_t numbers[] = {ack->ref.message.delivery, (uint64_t)ack->ref.message.offset + 1,
                                ack->consumer_sequence, ack->time_ns, ack->pending};
    _Static_assert(sizeof JS_ACK_PREFIX + sizeof ack->target + 5 * 21 <= JS_ACK_SUBJECT_SIZE, "it must fit");
    char *at = stpcpy(stpcpy(subject, JS_ACK_PREFIX), ack->target);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        at = decimal_put(at, '.', numbers[i]);
}

/* Consumes a decimal number and the character `end`. */
static bool take_number(const char **text, char end, uint64_t *number)
{
    const char *start = *text;
    for (*number = 0; isdigit((unsigned char)**text); (*text)++)
        if (__builtin_mul_overflow(*number, 10, number) ||
            __builtin_add_overflow(*number, **text - '0', number))
            return false;
    return *text > start && *(*text)++ == end;
}

static bool take_target(const char **text, char target[QUEUE_NAME_MAX + 1])
{
    const char *middle = strchr(*text, '.'), *end = middle != NULL ? strchr(middle + 1, '.') : NULL;
    if (end == NULL || end - *text > QUEUE_NAME_MAX)
        return false;
    memcpy(target, *text, (size_t)(end - *text));
    target[end - *text] = '\0';
    *text = end + 1;
    return true;
}

bool js_ack_subject_parse(const char *subject, struct js_ack_subject *ack)
{
    if (strncmp(subject, JS_ACK_PREFIX, strlen(JS_ACK_PREFIX)) != 0)
        return false;
    const char *at = subject + strlen(JS_ACK_PREFIX);
    uint64_t delivery, sequence;
    if (!take_target(&at, ack->target) || !take_number(&at, '.', &delivery) ||
        !take_number(&at, '.', &sequence) || !take_number(&at, '.', &ack->consumer_sequence) ||
        !take_number(&at, '.', &ack->time_ns) || !take_number(&at, '\0', &ack->pending))
        return false;
    if (delivery == 0 || delivery > UINT32_MAX || sequence == 0 || sequence > INT64_MAX)
        return false;
    ack->ref.message = (struct message_ref){0, (uint32_t)delivery, (int64_t)sequence - 1};
    return true;
}

/* Parses a duration of Go, such as 1m30s. Returns 0 if it is malformed. */
static int64_t parse_duration_ns(const char *text)
{
    static const struct {
        const char *name;
        double ns;
    } units[] = {{"ns", 1},  {"us", 1e3}, {"\xc2\xb5s", 1e3}, {"ms", 1e6},
                 {"s", 1e9}, {"m", 6e10}, {"h", 36e11},       {0}};
    double sum_ns = 0;
    while (*text != '\0' && !isspace((unsigned char)*text)) {
        char *end;
        double number = strtod(text, &end);
        size_t i = 0;
        while (units[i].name != NULL && strncmp(end, units[i].name, strlen(units[i].name)) != 0)
            i++;
        if (end == text || units[i].name == NULL)
            return 0;
        sum_ns += number * units[i].ns;
        text = end + strlen(units[i].name);
    }
    return sum_ns > 0 && sum_ns < 9e18 ? (int64_t)sum_ns : 0;
}

/* The delay is {"delay": NANOSECONDS}, or a duration. As in NATS, a malformed one is ignored. */
static void parse_delay(struct js_ack *ack)
{
    char text[64] = "";
    json_t *json = ack->argument[0] == '{' ? load_json(ack->argument, ack->argument_size) : NULL;
    if (json == NULL && ack->argument_size < sizeof text)
        memcpy(text, ack->argument, ack->argument_size);
    int64_t delay_ns = json != NULL ? js_integer(json, "delay") : parse_duration_ns(text);
    if (delay_ns > 0)
        ack->delay_ms = js_duration_ms(delay_ns);
    json_decref(json);
}

bool js_ack_parse(const void *body, size_t size, struct js_ack *ack)
{
    static const struct {
        const char *word;
        enum js_ack_kind kind;
        bool has_argument;
    } forms[] = {{"+ACK", JS_ACK, false},           {"+OK", JS_ACK, false},
                 {"-NAK", JS_ACK_NEGATIVE, true},   {"+WPI", JS_ACK_PROGRESS, false},
                 {"+TERM", JS_ACK_TERMINATE, true}, {"+NXT", JS_ACK_NEXT, true}};
    const char *text = body;
    *ack = (struct js_ack){JS_ACK, LEASE_FROM_SETTINGS, "", 0};
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
        size_t at = strlen(forms[i].word);
        if (size < at || memcmp(text, forms[i].word, at) != 0)
            continue;
        while (at < size && text[at] == ' ')
            at++;
        while (at < size && isspace((unsigned char)text[size - 1]))
            size--;
        *ack = (struct js_ack){forms[i].kind, LEASE_FROM_SETTINGS, text + at, size - at};
        if (at < size && ack->kind == JS_ACK_NEGATIVE)
            parse_delay(ack);
        return at == size || forms[i].has_argument;
    }
    return size == 0;
}

/* ---- times ---- */

bool js_time_parse(const char *text, int64_t *time_us)
{
    struct tm fields = {0}, zone = {0};
    const char *at = strptime(text, "%Y-%m-%dT%H:%M:%S", &fields);
    if (at == NULL)
        return false;
    int fraction_ns = 0;
    if (*at == '.')
        for (int weight = 100000000; isdigit((unsigned char)*++at); weight /= 10)
            fraction_ns += (*at - '0') * weight;
    *time_us = (int64_t)timegm(&fields) * 1000000 + (fraction_ns + 999) / 1000;
    if (*at != '+' && *at != '-')
        return strcmp(at, "Z") == 0;
    const char *end = strptime(at + 1, "%H:%M", &zone);
    *time_us += (*at == '+' ? -1 : 1) * (zone.tm_hour * 60 + zone.tm_min) * INT64_C(60000000);
    return end != NULL && *end == '\0';
}

int64_t js_duration_ms(int64_t duration_ns)
{
    return duration_ns > 0 ? (duration_ns - 1) / (int64_t)NS_PER_MS + 1 : 0;
}

const char *js_duration_format(int64_t duration_ns, char text[JS_DURATION_SIZE])
{
    const int64_t minute_ns = 60 * (int64_t)NS_PER_S;
    int minutes = (int)(duration_ns / minute_ns);
    double seconds = (double)(duration_ns % minute_ns) / NS_PER_S;
    if (minutes >= 60)
        snprintf(text, JS_DURATION_SIZE, "%dh%dm%.11gs", minutes / 60, minutes % 60, seconds);
    else if (minutes > 0)
        snprintf(text, JS_DURATION_SIZE, "%dm%.11gs", minutes, seconds);
    else
        snprintf(text, JS_DURATION_SIZE, "%.11g%s", seconds < 1 ? seconds * 1000 : seconds,
                 seconds < 1 ? "ms" : "s");
    return text;
}

/* ---- status messages ---- */

void js_send_status(struct service *s, const char *inbox, const char *status, const char *headers)
{
    char line[STATUS_MAX] = "", text[3 * STATUS_MAX];
    for (size_t i = 0; status[i] != '\0' && i + 1 < sizeof line; i++)
        line[i] = status[i] >= ' ' && status[i] <= '~' ? status[i] : '?';
    size_t size = (size_t)snprintf(text, sizeof text, "NATS/1.0 %s\r\n%.*s\r\n", line, STATUS_MAX, headers);
    subject_respond(s, inbox,
                    &(struct subject_message){
                        .subject = inbox, .data = (unsigned char *)text, .headers_size = size, .size = size});
}
