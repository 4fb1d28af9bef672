/* Implements span_exporter.h, by the section "OTLP/HTTP" of the OTLP specification. */
#include "node/queue/history/span_exporter.h"
#include "node/base/log_limit.h"
#include "node/base/retry.h"
#include "node/env/http_client.h"
#include "node/env/sabotage.h"
#include "proto/arena.h"
#include "proto/node_id.h"
#include "proto/schema/otlp.pb-c.h"
#include "proto/security/secret.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "proto/util/utf8.h"
#include "proto/version.h"
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#define TRACES_PATH "/v1/traces"

enum {
    BUFFER_BYTES = 8 * 1024 * 1024,
    BATCH_BYTES = 512 * 1024,
    HEADERS_FILE_BYTES = 16 * 1024,
    RESPONSE_BYTES = 64 * 1024,
    LINGER_MS = 100,
    TIMEOUT_MS = 10000,
    FIRST_PAUSE_MS = 500,
    LONGEST_PAUSE_S = 60,
    ATTEMPTS = 8, /* They take about a minute. */
    CLOSE_MS = 1000,
    STATUS_ERROR = 2,
    FLAGS = 0x301, /* The span is sampled, and its parent is known to be remote. */
};

/* The spans of one request. Each is encoded, and follows its size (u32). */
struct span_batch {
    struct list node;
    struct bytes spans;
    size_t count;
    unsigned attempts; /* It takes no more spans after the first one. */
};

struct span_exporter {
    struct env *env;
    struct logger *logger;
    const struct node_config *config;
    char url[CONFIG_PATH_SIZE + sizeof TRACES_PATH];
    struct bytes headers; /* Zero-terminated. */

    struct list batches; /* Oldest first. While there is one, either `transfer` or `pause` is active. */
    uint64_t buffered_bytes;
    struct http_transfer *transfer;
    struct env_timer pause;
    struct retry retry;

    struct env_timer close_deadline;
    void (*closed)(void *data); /* NULL until the close. */
    void *closed_data;

    struct log_limit log_limit;
    uint64_t exported, dropped;
    struct metric metrics[3];
};

/* ---- encoding ---- */

struct attribute_list {
    Flotilla__Otlp__Attribute items[SPAN_ATTRIBUTES], *pointers[SPAN_ATTRIBUTES];
    Flotilla__Otlp__Value values[SPAN_ATTRIBUTES];
};

/* A collector rejects the whole request if one text is not UTF-8. */
static ProtobufCBinaryData valid_text(struct event_text text)
{
    return (ProtobufCBinaryData){text.size > 0 ? utf8_span(text.data, text.size) : 0,
                                 (uint8_t *)(uintptr_t)text.data};
}

/* Returns the number of attributes in `out`. */
static size_t convert_attributes(const struct span_attribute in[SPAN_ATTRIBUTES], struct attribute_list *out)
{
    size_t count = 0;
    for (const struct span_attribute *a = in; a < in + SPAN_ATTRIBUTES; a++) {
        Flotilla__Otlp__Value *value = &out->values[count];
        if (a->text.size == 0 && a->number == 0)
            continue;
        flotilla__otlp__value__init(value);
        if (a->number != 0) {
            value->kind_case = FLOTILLA__OTLP__VALUE__KIND_NUMBER;
            value->number = a->number;
        } else {
            value->kind_case = FLOTILLA__OTLP__VALUE__KIND_TEXT;
            value->text = valid_text(a->text);
        }
        flotilla__otlp__attribute__init(&out->items[count]);
        out->items[count].key = (char *)(uintptr_t)a->key;
        out->items[count].value = value;
        out->pointers[count] = &out->items[count];
        count++;
    }
    return count;
}

static void encode_span(const struct span *span, uint64_t id, struct bytes *out)
{
    struct attribute_list attributes;
    struct span_ids parent = span->parent;
    Flotilla__Otlp__Status status = FLOTILLA__OTLP__STATUS__INIT;
    Flotilla__Otlp__Span s = FLOTILLA__OTLP__SPAN__INIT;
    status.code = STATUS_ERROR;
    status.message = valid_text(span->error);
    s.trace_id = (ProtobufCBinaryData){sizeof parent.trace, parent.trace};
    s.span_id = (ProtobufCBinaryData){sizeof id, (uint8_t *)&id};
    s.trace_state = valid_text(span->trace_state);
    s.parent_span_id = (ProtobufCBinaryData){sizeof parent.span, parent.span};
    s.name = (char *)(uintptr_t)span->name;
    s.kind = span->kind;
    s.start_ns = (uint64_t)span->start_ms * NS_PER_MS;
    s.end_ns = (uint64_t)span->end_ms * NS_PER_MS;
    s.n_attributes = convert_attributes(span->attributes, &attributes);
    s.attributes = attributes.pointers;
    s.status = span->has_failed ? &status : NULL;
    s.flags = FLAGS;
    const size_t size = flotilla__otlp__span__get_packed_size(&s);
    bytes_put_u32(out, (uint32_t)size);
    flotilla__otlp__span__pack(&s, bytes_extend(out, size));
}

static void encode_request(const struct span_exporter *x, const struct span_batch *batch, struct bytes *out)
{
    char instance[sizeof x->config->cluster_id + 16];
    snprintf(instance, sizeof instance, "%s/%u", x->config->cluster_id, host_of_node(x->config->node_id));
    const struct span_attribute service[SPAN_ATTRIBUTES] = {
        {"service.name", .text = event_text_of("flotilla")},
        {"service.version", .text = event_text_of(version_of_node)},
        {"service.instance.id", .text = event_text_of(instance)}};
    struct attribute_list attributes;
    Flotilla__Otlp__Resource resource = FLOTILLA__OTLP__RESOURCE__INIT;
    resource.n_attributes = convert_attributes(service, &attributes);
    resource.attributes = attributes.pointers;

    Flotilla__Otlp__Scope scope = FLOTILLA__OTLP__SCOPE__INIT;
    scope.name = (char *)(uintptr_t) "flotilla";
    scope.version = (char *)(uintptr_t)version_of_node;
    Flotilla__Otlp__ScopeSpans list = FLOTILLA__OTLP__SCOPE_SPANS__INIT;
    list.scope = &scope;
    list.spans = memory_alloc(batch->count * sizeof *list.spans);
    struct reader r;
    for (reader_init(&r, batch->spans.data, batch->spans.size); list.n_spans < batch->count;) {
        const size_t size = reader_u32(&r);
        list.spans[list.n_spans++] =
            (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)reader_bytes(&r, size)};
    }

    Flotilla__Otlp__ResourceSpans all = FLOTILLA__OTLP__RESOURCE_SPANS__INIT;
    all.resource = &resource;
    all.scope_spans = &list;
    Flotilla__Otlp__ExportRequest request = FLOTILLA__OTLP__EXPORT_REQUEST__INIT;
    request.resource_spans = &all;
    flotilla__otlp__export_request__pack(
        &request, bytes_extend(out, flotilla__otlp__export_request__get_packed_size(&request)));
    free(list.spans);
}

/* ---- requests ---- */

static void on_response(void *data, const struct http_outcome *outcome);

static struct span_batch *oldest_batch(struct span_exporter *x)
{
    return LIST_ITEM(list_first(&x->batches), struct span_batch, node);
}

static void remove_oldest_batch(struct span_exporter *x, size_t exported)
{
    struct span_batch *batch = oldest_batch(x);
    x->exported += exported;
    x->dropped += batch->count - exported;
    x->buffered_bytes -= batch->spans.size;
    list_remove(&batch->node);
    bytes_close(&batch->spans);
    free(batch);
}

static void send_oldest_batch(struct env_timer *pause)
{
    struct span_exporter *x = container_of(pause, struct span_exporter, pause);
    struct bytes body = {0};
    oldest_batch(x)->attempts++;
    encode_request(x, oldest_batch(x), &body);
    x->transfer = env_trusted_http_send(x->env, &(struct http_outbound){.method = "POST",
                                                                        .url = x->url,
                                                                        .headers = (char *)x->headers.data,
                                                                        .body = body.data,
                                                                        .body_size = body.size,
                                                                        .response_max_bytes = RESPONSE_BYTES,
                                                                        .timeout_ms = TIMEOUT_MS,
                                                                        .ca_file = x->config->otlp_ca_file,
                                                                        .done = on_response,
                                                                        .data = x});
    bytes_close(&body);
}

static void send_after(struct span_exporter *x, uint64_t pause_ns)
{
    env_timer_start(x->env, &x->pause, pause_ns, send_oldest_batch);
}

static void finish_close(struct env_timer *close_deadline)
{
    struct span_exporter *x = container_of(close_deadline, struct span_exporter, close_deadline);
    void (*closed)(void *data) = x->closed;
    void *data = x->closed_data;
    if (x->transfer != NULL)
        env_trusted_http_stop(x->env, x->transfer);
    env_timer_stop(x->env, &x->pause);
    env_timer_stop(x->env, &x->close_deadline);
    while (!list_empty(&x->batches))
        remove_oldest_batch(x, 0);
    for (size_t i = 0; i < sizeof x->metrics / sizeof x->metrics[0]; i++)
        metrics_remove(&x->metrics[i]);
    bytes_close(&x->headers);
    free(x);
    closed(data);
}

static void warn(struct span_exporter *x, unsigned status, const char *reason)
{
    LOG_LIMITED(&x->log_limit, env_now_ns(x->env) / NS_PER_MS, "collector:0", x->logger, LOG_WARN,
                "the collector has not accepted spans; check otlp-endpoint", "status=%u reason=\"%.200s\"",
                status, reason);
}

/* Returns how many spans of a successful request the collector has rejected. */
static size_t count_rejected(struct span_exporter *x, const struct http_outcome *outcome)
{
    struct arena arena;
    arena_init(&arena, 4 * RESPONSE_BYTES);
    const Flotilla__Otlp__ExportResponse *response = flotilla__otlp__export_response__unpack(
        arena_allocator(&arena), outcome->body.size, outcome->body.data);
    const Flotilla__Otlp__PartialSuccess *partial = response != NULL ? response->partial_success : NULL;
    const uint64_t rejected = partial != NULL ? (uint64_t)max_i64(partial->rejected_spans, 0) : 0;
    if (rejected > 0)
        warn(x, outcome->status, partial->error_message);
    arena_close(&arena);
    return (size_t)min_u64(rejected, oldest_batch(x)->count);
}

static bool is_retryable(unsigned status)
{
    return status == 0 || status == 429 || (status >= 502 && status <= 504);
}

static void on_response(void *data, const struct http_outcome *outcome)
{
    struct span_exporter *x = data;
    const uint64_t now_ns = env_now_ns(x->env);
    uint64_t pause_ns = 0;
    x->transfer = NULL;
    if (outcome->status / 100 == 2) {
        x->retry = (struct retry){0};
        remove_oldest_batch(x, oldest_batch(x)->count - count_rejected(x, outcome));
    } else {
        warn(x, outcome->status, outcome->error);
        if (is_retryable(outcome->status))
            pause_ns =
                max_u64(retry_note_failure(&x->retry, now_ns, FIRST_PAUSE_MS * NS_PER_MS),
                        (uint64_t)min_i64(max_i64(outcome->retry_after_s, 0), LONGEST_PAUSE_S) * NS_PER_S);
        if (pause_ns == 0 || oldest_batch(x)->attempts == ATTEMPTS ||
            env_sabotaged(x->env, SABOTAGE_SPANS_NOT_RETRIED))
            remove_oldest_batch(x, 0);
    }
    if (x->closed != NULL && (list_empty(&x->batches) || pause_ns > 0))
        finish_close(&x->close_deadline);
    else if (!list_empty(&x->batches))
        send_after(x, pause_ns > 0 || x->buffered_bytes >= BATCH_BYTES || x->closed != NULL
                          ? pause_ns
                          : LINGER_MS * NS_PER_MS);
}

/* ---- the interface ---- */

void span_exporter_add(struct span_exporter *x, const struct span *span)
{
    if (x->buffered_bytes >= BUFFER_BYTES) {
        x->dropped++;
        return;
    }
    struct span_batch *batch =
        list_empty(&x->batches) ? NULL : LIST_ITEM(list_last(&x->batches), struct span_batch, node);
    if (batch == NULL)
        send_after(x, LINGER_MS * NS_PER_MS);
    if (batch == NULL || batch->attempts > 0 || batch->spans.size >= BATCH_BYTES) {
        batch = memory_zalloc(sizeof *batch);
        list_push(&x->batches, &batch->node);
    }
    const size_t before = batch->spans.size;
    encode_span(span, env_random(x->env) | 1, &batch->spans); /* An id of 0 is invalid. */
    batch->count++;
    x->buffered_bytes += batch->spans.size - before;
}

void span_exporter_note_drop(struct span_exporter *x)
{
    x->dropped++;
}

/* Appends the lines of `text` to `out`. Returns NULL, or what is wrong with them. */
static const char *parse_headers(char *text, struct bytes *out)
{
    for (char *rest, *line = strtok_r(text, "\r\n", &rest); line != NULL;
         line = strtok_r(NULL, "\r\n", &rest)) {
        const char *at = line;
        while (isalnum((unsigned char)*at) || *at == '-' || *at == '_')
            at++;
        if (at == line || *at != ':' || at[1 + strspn(at + 1, " \t")] == '\0')
            return "each line must have the form NAME: VALUE";
        bytes_append(out, line, strlen(line));
        bytes_put_u8(out, '\n');
    }
    return NULL;
}

static const char *read_headers(struct env *env, const char *path, struct bytes *out)
{
    struct env_file *file;
    char text[HEADERS_FILE_BYTES + 1];
    const int status = env_file_open(env, path, ENV_READ, &file);
    if (status != 0)
        return error_text(status);
    const ssize_t size = env_file_read(file, text, sizeof text, 0);
    env_file_close(env, file);
    if (size < 0 || size > HEADERS_FILE_BYTES)
        return size < 0 ? error_text((int)size) : "the file is larger than 16 KiB";
    text[size] = '\0';
    return parse_headers(text, out);
}

/* Tools differ in whether an endpoint includes the path, so both forms work. */
static void set_url(struct span_exporter *x, const char *endpoint)
{
    size_t size = strlen(endpoint);
    size -= endpoint[size - 1] == '/';
    const bool has_path = strstr(endpoint, TRACES_PATH) != NULL;
    snprintf(x->url, sizeof x->url, "%.*s%s", (int)size, endpoint, has_path ? "" : TRACES_PATH);
}

static double read_buffered_bytes(void *data)
{
    return (double)((const struct span_exporter *)data)->buffered_bytes;
}

int span_exporter_create(struct env *env, const struct node_config *config, struct logger *logger,
                         struct metrics *metrics, struct span_exporter **exporter, struct error *error)
{
    static const char content_type[] = "content-type: application/x-protobuf\n";
    const char *path = config->otlp_headers_file;
    struct bytes headers = {0};
    *exporter = NULL;
    if (config->otlp_endpoint[0] == '\0')
        return 0;
    const char *problem = path[0] != '\0' ? read_headers(env, path, &headers) : NULL;
    if (problem != NULL) {
        bytes_close(&headers);
        return error_set(error, ERR_INVALID_CONFIG, "otlp-headers-file: can't use %s: %s",
                         secret_safe_path(path), problem);
    }
    bytes_append(&headers, content_type, sizeof content_type);

    struct span_exporter *x = *exporter = memory_alloc(sizeof *x);
    *x = (struct span_exporter){env, logger, config, .headers = headers};
    set_url(x, config->otlp_endpoint);
    list_init(&x->batches);
    metrics_add_counter(metrics, &x->metrics[0], "flotilla_spans_exported_total",
                        "Spans that the collector at otlp-endpoint has accepted.", "", &x->exported);
    metrics_add_counter(
        metrics, &x->metrics[1], "flotilla_spans_dropped_total",
        "Spans that did not fit into the node's memory, or that the collector did not accept.", "",
        &x->dropped);
    metrics_add_gauge(metrics, &x->metrics[2], "flotilla_spans_buffered_bytes",
                      "Size of the spans that wait for the collector.", "", read_buffered_bytes, x);
    return 0;
}

void span_exporter_close(struct span_exporter *x, void (*closed)(void *data), void *data)
{
    x->closed = closed;
    x->closed_data = data;
    if (list_empty(&x->batches) || x->retry.failures > 0) {
        finish_close(&x->close_deadline);
        return;
    }
    env_timer_start(x->env, &x->close_deadline, CLOSE_MS * NS_PER_MS, finish_close);
    if (x->transfer == NULL)
        send_after(x, 0);
}
