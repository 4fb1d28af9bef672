#include "proto/queue/advisory.h"
#include "proto/subject.h"
#include "proto/util/units.h"
#include "proto/util/utf8.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#define EVENT_PREFIX "$JS.EVENT."

static const struct {
    const char *tokens, *type;
} kinds[ADVISORY_KINDS] = {
    [ADVISORY_MAX_DELIVERIES] = {"ADVISORY.CONSUMER.MAX_DELIVERIES", "advisory.v1.max_deliver"},
    [ADVISORY_TERMINATED] = {"ADVISORY.CONSUMER.MSG_TERMINATED", "advisory.v1.terminated"},
    [ADVISORY_NAKED] = {"ADVISORY.CONSUMER.MSG_NAKED", "advisory.v1.nak"},
    [ADVISORY_ACKED] = {"METRIC.CONSUMER.ACK", "metric.v1.consumer_ack"},
};

static const char *consumer_of(const struct advisory *a)
{
    size_t size = strlen(a->stream);
    return strncmp(a->queue, a->stream, size) == 0 && a->queue[size] == ':' ? a->queue + size + 1 : NULL;
}

bool advisory_subject(const struct advisory *a, char subject[ADVISORY_SUBJECT_SIZE])
{
    return consumer_of(a) != NULL && strchr(a->queue, '.') == NULL &&
           snprintf(subject, ADVISORY_SUBJECT_SIZE, EVENT_PREFIX "%s.%s.%s", kinds[a->kind].tokens, a->stream,
                    consumer_of(a)) < ADVISORY_SUBJECT_SIZE &&
           subject_is_valid(subject);
}

bool advisory_pattern_is_futile(const char *pattern)
{
    bool is_futile = strncmp(pattern, EVENT_PREFIX, strlen(EVENT_PREFIX)) == 0;
    for (size_t i = 0; i < ADVISORY_KINDS && is_futile; i++) {
        char sent[ADVISORY_SUBJECT_SIZE];
        snprintf(sent, sizeof sent, EVENT_PREFIX "%s.*.*", kinds[i].tokens);
        is_futile = !subject_patterns_overlap(pattern, sent);
    }
    return is_futile;
}

bool advisory_pattern_takes_moves(const char *pattern, const char *stream)
{
    for (size_t i = ADVISORY_MAX_DELIVERIES; i <= ADVISORY_TERMINATED; i++) {
        char sent[ADVISORY_SUBJECT_SIZE];
        snprintf(sent, sizeof sent, EVENT_PREFIX "%s.%s.*", kinds[i].tokens, stream);
        if (subject_patterns_overlap(pattern, sent))
            return true;
    }
    return false;
}

/* The result must be shorter than 128 bytes. */
__attribute__((format(printf, 2, 3))) static void put(struct bytes *out, const char *format, ...)
{
    char text[128];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    bytes_append(out, text, strlen(text));
}

static void put_string(struct bytes *out, const char *name, const char *value)
{
    put(out, ",\"%s\":\"", name);
    for (const char *end = value + utf8_span(value, strlen(value)); value < end; value++) {
        if ((unsigned char)*value < ' ' || *value == '"' || *value == '\\')
            put(out, "\\u%04x", (unsigned)*value);
        else
            bytes_append(out, value, 1);
    }
    put(out, "\"");
}

void advisory_encode(const struct advisory *a, struct bytes *out)
{
    time_t seconds = a->time_ms / 1000;
    struct tm parts = {0};
    char time[64] = "";
    gmtime_r(&seconds, &parts);
    strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%S", &parts);
    put(out, "{\"type\":\"io.nats.jetstream.%s\"", kinds[a->kind].type);
    /* Every leader must compose the same text, so the id is not random. */
    put(out, ",\"id\":\"%" PRIx64 "x%" PRIx64 "x%" PRIx32 "x%d\"", a->queue_id, a->stream_sequence,
        a->deliveries, (int)a->kind);
    put(out, ",\"timestamp\":\"%s.%03dZ\"", time, (int)(a->time_ms % 1000));
    put_string(out, "stream", a->stream);
    put_string(out, "consumer", consumer_of(a));
    if (a->kind != ADVISORY_MAX_DELIVERIES)
        put(out, ",\"consumer_seq\":%" PRIu64, a->consumer_sequence);
    put(out, ",\"stream_seq\":%" PRIu64 ",\"deliveries\":%" PRIu32, a->stream_sequence, a->deliveries);
    if (a->kind == ADVISORY_ACKED)
        put(out, ",\"ack_time\":%" PRIu64, (uint64_t)a->held_ms * NS_PER_MS);
    if (a->kind == ADVISORY_TERMINATED && a->reason != NULL && a->reason[0] != '\0')
        put_string(out, "reason", a->reason);
    put(out, "}");
}
