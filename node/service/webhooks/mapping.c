#include "node/service/webhooks/mapping.h"
#include "node/service/extensions.h"
#include "proto/reserved_headers.h"
#include "proto/security/webhook_signature.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- requests ---- */

/* These describe the body or the trace, and keep their names. All others get a prefix. */
static const char *const standard_headers[] = {HEADER_CONTENT_TYPE, "content-encoding", "traceparent",
                                               "tracestate", "b3"};

static void put_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

static void put_encoded(struct bytes *out, const void *data, size_t size, bool is_name)
{
    for (size_t i = 0; i < size; i++) {
        unsigned char c = ((const unsigned char *)data)[i];
        bool is_inner_space = c == ' ' && i > 0 && i + 1 < size;
        bool is_plain = is_name ? isalnum(c) || c == '-' || c == '_' || c == '.'
                                : (isgraph(c) && c != '%') || is_inner_space;
        char escape[sizeof("%FF")];
        if (is_plain)
            bytes_put_u8(out, c);
        else
            bytes_append(out, escape, (size_t)snprintf(escape, sizeof(escape), "%%%02X", c));
    }
}

static void put_value(struct bytes *out, const void *value, size_t size)
{
    put_text(out, ": ");
    put_encoded(out, value, size, false);
    put_text(out, "\n");
}

void webhook_put_header(struct bytes *out, const char *name, const void *value, size_t size)
{
    put_text(out, name);
    put_value(out, value, size);
}

static void put_line(struct bytes *out, const char *name, const char *value)
{
    webhook_put_header(out, name, value, strlen(value));
}

static void put_number(struct bytes *out, const char *name, size_t value)
{
    char text[24];
    snprintf(text, sizeof(text), "%zu", value);
    put_line(out, name, text);
}

struct copied_headers {
    struct bytes *out;
    size_t end; /* The limit on the size of `out`. */
    size_t count, omitted;
};

/* Returns false if the header is absent, is empty or does not fit. */
static bool copy_header(struct copied_headers *c, const char *prefix, const struct record_header *h)
{
    size_t start = c->out->size;
    if (h == NULL || h->value_size == 0)
        return false;
    if (c->count < WEBHOOK_HEADERS_MAX && h->key_size + h->value_size <= c->end - start) {
        put_text(c->out, prefix);
        put_encoded(c->out, h->key, h->key_size, true);
        put_value(c->out, h->value, h->value_size);
        if (c->out->size <= c->end) {
            c->count++;
            return true;
        }
    }
    c->out->size = start;
    c->omitted++;
    return false;
}

static bool is_standard(const struct record_header *h)
{
    for (size_t i = 0; i < sizeof(standard_headers) / sizeof(standard_headers[0]); i++)
        if (message_header_has_name(h, standard_headers[i]))
            return true;
    return false;
}

static void copy_headers(const struct record *record, struct bytes *out)
{
    struct copied_headers c = {.out = out, .end = out->size + WEBHOOK_HEADER_BYTES_MAX};
    if (!copy_header(&c, "", message_header(record, standard_headers[0])))
        put_line(out, HEADER_CONTENT_TYPE, "application/octet-stream");
    for (size_t i = 1; i < sizeof(standard_headers) / sizeof(standard_headers[0]); i++)
        copy_header(&c, "", message_header(record, standard_headers[i]));
    copy_header(&c, "",
                &(struct record_header){HEADER_KEY, strlen(HEADER_KEY), record->key, record->key_size});
    for (size_t i = 0; i < record->header_count; i++) {
        if (header_imitates_reserved(&record->headers[i]))
            c.omitted++;
        else if (!is_standard(&record->headers[i]))
            copy_header(&c, "flotilla-header-", &record->headers[i]);
    }
    if (c.omitted > 0)
        put_number(out, "flotilla-omitted-headers", c.omitted);
}

void webhook_write_headers(const struct webhook_message *m, struct bytes *out)
{
    char timestamp[24];
    snprintf(timestamp, sizeof(timestamp), "%" PRId64, m->now_ms / 1000);
    put_line(out, "webhook-id", m->id);
    put_line(out, "webhook-timestamp", timestamp);
    if (m->secrets != NULL) {
        put_text(out, "webhook-signature: ");
        webhook_sign(m->secrets, m->id, timestamp, m->record->value, m->record->value_size, out);
        put_text(out, "\n");
    }
    put_line(out, "flotilla-cluster", m->cluster_id);
    put_line(out, "flotilla-queue", m->queue);
    put_number(out, "flotilla-attempt", m->attempt);
    if (m->subscription != NULL) {
        put_line(out, HEADER_CONTENT_TYPE, m->content_type);
        m->notifier->write_http_headers(m->record, m->subscription, m->id, out);
    } else {
        copy_headers(m->record, out);
    }
    bytes_put_u8(out, 0);
}

/* ---- responses ---- */

struct webhook_settlement webhook_settlement_of(const struct http_outcome *response)
{
    unsigned status = response->status;
    if (status / 100 == 2)
        return (struct webhook_settlement){OUTCOME_DONE, -1, "", false};
    bool is_temporary = status == 0 || status == 408 || status == 429 || status / 100 == 5;
    struct webhook_settlement s = {is_temporary ? OUTCOME_RETRY : OUTCOME_DEAD, -1, "", false};
    s.is_unresponsive = status == 0 || status == 502 || status == 504;
    int64_t delay_s = response->retry_after_s;
    if (is_temporary && delay_s > 0)
        s.delay_ms = 1000 * (delay_s < WEBHOOK_RETRY_AFTER_MAX_S ? delay_s : WEBHOOK_RETRY_AFTER_MAX_S);
    if (status == 0)
        snprintf(s.error, sizeof(s.error), "webhook: %s", response->error);
    else
        snprintf(s.error, sizeof(s.error), "webhook: HTTP status %u%s", status,
                 status / 100 == 3 ? "; redirects are not followed, so use the final URL" : "");
    return s;
}
