/* Implements flotilla_trace. */
#include "client/api/client.h"
#include "proto/schema/client_trace.pb-c.h"
#include <string.h>

static const void *bytes_of(ProtobufCBinaryData field, bool is_present)
{
    return !is_present ? NULL : field.len > 0 ? (const void *)field.data : "";
}

static const struct flotilla_record *unpack_record(void *result, const Flotilla__Trace__Message *m)
{
    struct flotilla_record *record = client_result_alloc(result, sizeof(*record));
    struct flotilla_header *headers = client_result_alloc(result, (m->n_headers + 1) * sizeof(*headers));

    for (size_t i = 0; i < m->n_headers; i++) {
        const Flotilla__Trace__Header *h = m->headers[i];
        headers[i] = (struct flotilla_header){bytes_of(h->name, true), h->name.len,
                                              bytes_of(h->value, h->has_value), h->value.len};
    }
    *record = (struct flotilla_record){.topic = m->name,
                                       .partition = (int32_t)m->partition,
                                       .offset = m->offset,
                                       .timestamp_ms = m->timestamp_ms,
                                       .key = bytes_of(m->key, m->has_key),
                                       .key_size = m->key.len,
                                       .value = bytes_of(m->value, m->has_value),
                                       .value_size = m->value.len,
                                       .headers = headers,
                                       .header_count = m->n_headers};
    return record;
}

static const void *copy_of(void *result, const void *item, size_t size)
{
    return memcpy(client_result_alloc(result, size), item, size);
}

static const struct flotilla_trace_message *unpack_message(void *result, const Flotilla__Trace__Message *m)
{
    const struct flotilla_trace_death **deaths =
        client_result_alloc(result, (m->n_deaths + 1) * sizeof(*deaths));
    const struct flotilla_trace_group **groups =
        client_result_alloc(result, (m->n_groups + 1) * sizeof(*groups));
    const struct flotilla_trace_queue **queues =
        client_result_alloc(result, (m->n_queues + 1) * sizeof(*queues));

    for (size_t i = 0; i < m->n_deaths; i++) {
        const Flotilla__Trace__Death *d = m->deaths[i];
        const struct flotilla_trace_death death = {d->queue, d->reason, d->count, d->time_ms};
        deaths[i] = copy_of(result, &death, sizeof(death));
    }
    for (size_t i = 0; i < m->n_groups; i++) {
        const struct flotilla_trace_group group = {m->groups[i]->name, m->groups[i]->passed};
        groups[i] = copy_of(result, &group, sizeof(group));
    }
    for (size_t i = 0; i < m->n_queues; i++) {
        const Flotilla__Trace__Queue *q = m->queues[i];
        const struct flotilla_trace_queue queue = {q->vhost,      q->name,     q->state,
                                                   q->deliveries, q->failures, q->due_ms};
        queues[i] = copy_of(result, &queue, sizeof(queue));
    }
    const struct flotilla_trace_message message = {.record = unpack_record(result, m),
                                                   .vhost = m->vhost,
                                                   .key_bytes = m->key.len + m->omitted_key_bytes,
                                                   .value_bytes = m->value_bytes,
                                                   .omitted_headers = m->omitted_headers,
                                                   .event = m->event,
                                                   .transaction = m->transaction,
                                                   .dead_error = m->dead_error,
                                                   .dead_deliveries = m->dead_deliveries,
                                                   .deaths = deaths,
                                                   .death_count = m->n_deaths,
                                                   .groups = groups,
                                                   .group_count = m->n_groups,
                                                   .queues = queues,
                                                   .queue_count = m->n_queues};
    return copy_of(result, &message, sizeof(message));
}

int flotilla_trace(struct flotilla_client *client, const void *id, size_t id_size, int timeout_ms,
                   const struct flotilla_trace_result **out, char *error, size_t error_size)
{
    Flotilla__Trace__Request m = FLOTILLA__TRACE__REQUEST__INIT;
    Flotilla__Trace__Response *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_TRACE, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_trace_result *trace = client_result_create(sizeof(*trace));

    *out = NULL;
    if (trace == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    m.id = (ProtobufCBinaryData){id_size, (uint8_t *)(uintptr_t)id};
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    int rc = client_request_run(client, &request, client_result_arena(trace),
                                &flotilla__trace__response__descriptor, &response, NULL, error, error_size);
    if (rc != 0) {
        flotilla_result_free(trace);
        return rc;
    }
    const struct flotilla_trace_message **messages =
        client_result_alloc(trace, (response->n_messages + 1) * sizeof(*messages));
    for (size_t i = 0; i < response->n_messages; i++)
        messages[i] = unpack_message(trace, response->messages[i]);
    *trace = (struct flotilla_trace_result){messages, response->n_messages,
                                            (const char *const *)response->problems, response->n_problems};
    *out = trace;
    return 0;
}
