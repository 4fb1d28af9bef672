/* Authorizes and describes the messages of a trace; see traced_log.h. */
#include "node/monitor/trace/traced_log.h"
#include "node/monitor/trace/timeline.h"
#include "node/partition/partition.h"
#include "node/queue/runtime.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "proto/crc32c.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/util/utf8.h"

enum { SHOWN_BYTES_MAX = 2048, SHOWN_HEADERS_MAX = 100 };

/* ---- rights ---- */

static void add_if_readable(void *data, const struct queue_meta *q)
{
    struct traced_log *log = data;
    if (q == NULL || log->queue_count == TOPIC_QUEUES_MAX || queue_check_owner(log->session, q) != 0)
        return;
    if (permits_in_vhost(log->session, ACL_READ, ACL_QUEUE, q->vhost, q->name))
        log->queues[log->queue_count++] = q;
    else if (denied_by_policy(log->session, ACL_READ, ACL_QUEUE, q->vhost, q->name))
        log->closed = q;
}

bool traced_log_find(struct traced_log *log, const struct session *session, uint64_t log_id)
{
    const struct metadata *m = view_metadata(session->service);
    const struct partition_meta *partition;
    const struct topic_meta *topic;
    memset(log, 0, offsetof(struct traced_log, queues)); /* The array is large, and mostly unused. */
    log->session = session;
    log->id = log_id;
    if (log_id & QUEUE_LOG_TRANSIENT) {
        add_if_readable(log, metadata_queue_by_id(m, log_id & ~QUEUE_LOG_TRANSIENT));
    } else if ((topic = metadata_topic_by_group(m, log_id, &partition)) != NULL) {
        const struct queue_meta *owner = metadata_queue_by_id(m, topic->queue_id);
        log->partition = partition->index;
        log->accepts_producers = topic->queue_id == 0;
        log->first_offset = owner != NULL && owner->inbox == topic ? INBOX_FIRST_OFFSET : 0;
        if (topic->queue_id == 0 && !topic->internal &&
            authorize_permits(session, ACL_READ, ACL_TOPIC, topic->name))
            log->topic = topic;
        metadata_each_queue_of_topic(m, topic->id, add_if_readable, log);
    }
    return log->topic != NULL || log->queue_count > 0;
}

void traced_log_add_problem(const struct traced_log *log, const char *reason, struct findings *f)
{
    findings_add_problem(f, "partition %u of %s %s was not searched completely: %s", log->partition,
                         log->topic != NULL ? "topic" : "queue",
                         log->topic != NULL ? log->topic->name : log->queues[0]->name, reason);
}

const struct queue_meta *traced_log_queue(const struct traced_log *log, uint64_t queue_id)
{
    for (size_t i = 0; i < log->queue_count; i++)
        if (log->queues[i]->id == queue_id)
            return log->queues[i];
    return NULL;
}

/* ---- content ---- */

static ProtobufCBinaryData shown_bytes(struct findings *f, const void *data, size_t size)
{
    size = utf8_cut(data, size, SHOWN_BYTES_MAX);
    return (ProtobufCBinaryData){size, findings_copy(f, data, size)};
}

static void describe_content(struct findings *f, const struct record *record, Flotilla__Trace__Message *m)
{
    size_t count = record->header_count;
    const struct record_header *last = &record->headers[count - 1]; /* At least the id is a header. */
    m->offset = record->offset;
    m->timestamp_ms = record->timestamp_ms;
    m->is_relocated = m->vhost[0] != '\0' && message_header_has_name(last, HEADER_RELOCATED) &&
                      message_header_number(last, &m->timestamp_ms);
    count -= m->is_relocated ? 1 : 0;
    m->has_key = record->key != NULL;
    m->key = shown_bytes(f, record->key, record->key_size);
    m->omitted_key_bytes = record->key_size - m->key.len;
    m->has_value = record->value != NULL;
    m->value = shown_bytes(f, record->value, record->value_size);
    m->value_bytes = record->value_size;
    struct record original = edit_original(record); /* An edit must not separate a message from its past. */
    m->digest = crc32c(crc32c(0, original.key, original.key_size), original.value, original.value_size);
    m->n_headers = count < SHOWN_HEADERS_MAX ? count : SHOWN_HEADERS_MAX;
    m->omitted_headers = (uint32_t)(count - m->n_headers);
    m->headers = findings_allocate(f, m->n_headers * sizeof(*m->headers));
    for (size_t i = 0; i < m->n_headers; i++) {
        const struct record_header *from = &record->headers[i];
        Flotilla__Trace__Header *to = m->headers[i] = findings_allocate(f, sizeof(*to));
        flotilla__trace__header__init(to);
        to->name = shown_bytes(f, from->key, from->key_size);
        to->has_value = from->value != NULL;
        to->value = shown_bytes(f, from->value, from->value_size);
    }
}

static void describe_history(struct findings *f, bool is_moved, const struct record *record,
                             Flotilla__Trace__Message *m)
{
    for (size_t i = 0; i < record->header_count && m->n_deaths < DEATHS_MAX; i++) {
        const struct record_header *h = &record->headers[i];
        struct death death;
        if (!message_header_has_name(h, HEADER_DEATH) || h->value == NULL ||
            !death_decode(h->value, h->value_size, &death))
            continue;
        m->deaths = findings_grow(f, m->deaths, m->n_deaths);
        Flotilla__Trace__Death *to = m->deaths[m->n_deaths++] = findings_allocate(f, sizeof(*to));
        flotilla__trace__death__init(to);
        to->queue = findings_text(f, death.queue);
        to->reason = findings_text(f, death_reason_name(death.reason));
        to->count = death.count;
        to->time_ms = death.time_ms;
    }
    /* A dead letter that a client publishes again has the headers of a redriven one. */
    const char *event = TRACE_PUBLISHED;
    if (m->n_deaths > 0 && message_header(record, HEADER_DEAD_QUEUE) == NULL && is_moved) {
        event = TRACE_REDRIVEN;
    } else if (m->n_deaths > 0 && message_header(record, HEADER_DEAD_CHAIN) != NULL) {
        const struct record_header *error = message_header(record, HEADER_DEAD_ERROR);
        event = TRACE_DEAD_LETTERED;
        if (error != NULL)
            m->dead_error = (char *)shown_bytes(f, error->value, error->value_size).data;
        message_header_number(message_header(record, HEADER_DEAD_DELIVERIES), &m->dead_deliveries);
    }
    m->event = findings_text(f, event);
}

/* ---- state ---- */

enum transaction_view { NO_TRANSACTION, COMMITTED, PENDING, ABORTED };

static enum transaction_view transaction_of(const struct traced_log *log, const struct batch_header *batch,
                                            bool is_aborted)
{
    const struct partition *p = broker_partition(log->session->service->broker, log->id);
    if (p == NULL || !batch_is_transactional(batch))
        return NO_TRANSACTION;
    /* A trim can move the last stable offset into an undecided batch. */
    if (batch_next_offset(batch) > partition_readable_end(p, (struct isolation){.read_committed = true}))
        return PENDING;
    return is_aborted ? ABORTED : COMMITTED;
}

static const char *state_name(const struct message_fate *fate)
{
    static const char *const states[] = {[MESSAGE_READY] = "ready",
                                         [MESSAGE_LEASED] = "in_flight",
                                         [MESSAGE_DELAYED] = "delayed",
                                         [MESSAGE_MOVING] = "moving"};
    static const char *const kinds[] = {[MESSAGE_FATE_SETTLED] = TRACE_UNKNOWN,
                                        [MESSAGE_FATE_PASSED] = TRACE_UNKNOWN,
                                        [MESSAGE_FATE_FILTERED] = "filtered",
                                        [MESSAGE_FATE_SKIPPED] = "skipped"};
    return fate->kind == MESSAGE_FATE_UNSETTLED ? states[fate->state] : kinds[fate->kind];
}

void traced_log_add_queue(Flotilla__Trace__Message *m, const struct queue_meta *q,
                          const struct message_fate *fate, struct findings *f)
{
    m->queues = findings_grow(f, m->queues, m->n_queues);
    Flotilla__Trace__Queue *to = m->queues[m->n_queues++] = findings_allocate(f, sizeof(*to));
    flotilla__trace__queue__init(to);
    to->vhost = findings_text(f, q->vhost);
    to->name = findings_text(f, q->name);
    to->state = findings_text(f, state_name(fate));
    to->deliveries = fate->kind == MESSAGE_FATE_UNSETTLED ? (int64_t)fate->deliveries : -1;
    to->failures = fate->kind == MESSAGE_FATE_UNSETTLED ? (int64_t)fate->failures : -1;
    to->due_ms = fate->due_ms;
    to->id = q->id;
    to->level = fate->level;
    to->record_due_ms = fate->record_due_ms;
}

static void describe_queues(const struct traced_log *log, const struct record *record, struct findings *f,
                            Flotilla__Trace__Message *m)
{
    for (size_t i = 0; i < log->queue_count; i++) {
        const struct queue_meta *q = log->queues[i];
        struct message_fate fate =
            queue_runtime_fate(log->session->service->queue_runtime, log->id, q->id, record);
        if (fate.kind == MESSAGE_FATE_UNKNOWN) {
            findings_add_problem(f, "partition %u of queue %s is still starting", log->partition, q->name);
            continue;
        }
        if (fate.kind == MESSAGE_FATE_TOO_COSTLY) {
            findings_add_problem(
                f, "the filter of queue %s is too costly for a trace; browse that queue instead", q->name);
            continue;
        }
        if (log->topic == NULL && fate.kind != MESSAGE_FATE_UNSETTLED && fate.kind != MESSAGE_FATE_SETTLED)
            continue;
        traced_log_add_queue(m, q, &fate, f);
        m->event_offset -= fate.relocated_by;
    }
}

void traced_log_add_record(const struct traced_log *log, const struct batch_header *batch, bool is_aborted,
                           const struct record *record, struct findings *f)
{
    static const char *const transactions[] = {
        [NO_TRANSACTION] = "", [COMMITTED] = "committed", [PENDING] = "pending", [ABORTED] = "aborted"};
    Flotilla__Trace__Message m = FLOTILLA__TRACE__MESSAGE__INIT;
    m.log_id = log->id;
    m.event_offset = record->offset;
    enum transaction_view transaction = transaction_of(log, batch, is_aborted);
    if (transaction == NO_TRANSACTION || transaction == COMMITTED)
        describe_queues(log, record, f, &m);
    /* The rights are checked again so that the audit log records the read. */
    if (log->topic != NULL && authorize(log->session, ACL_READ, ACL_TOPIC, log->topic->name) == 0) {
        m.name = findings_text(f, log->topic->name);
    } else if (m.n_queues > 0 &&
               authorize_queue(log->session, NULL, ACL_READ, m.queues[0]->vhost, m.queues[0]->name) == 0) {
        m.name = m.queues[0]->name;
        m.vhost = m.queues[0]->vhost;
    } else {
        return;
    }
    m.partition = log->partition;
    m.transaction = findings_text(f, transactions[transaction]);
    describe_content(f, record, &m);
    m.offset += log->first_offset;
    /* Every publish to a queue has a producer id. In a topic, a batch without one proves nothing. */
    describe_history(f, !log->accepts_producers && batch->producer_id < 0, record, &m);
    findings_add_message(f, findings_copy(f, &m, sizeof(m)));
}
