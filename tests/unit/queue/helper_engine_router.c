#include "proto/queue/exchange_delay.h"
#include "tests/unit/queue/helper_engine.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- frames from the engines ---- */

/* Parses the payload, which must hold exactly the records that the runs describe. */
static void record_deliveries(struct rig *r, const Flotilla__QueueFrame *frame, const struct bytes *payload)
{
    struct run_reader reader = {0};
    size_t position = 0;
    for (size_t i = 0; i < frame->deliver->n_runs; i++) {
        const Flotilla__RecordRun *run = frame->deliver->runs[i];
        assert_true(run->size <= payload->size - position);
        run_reader_start(&reader,
                         &(struct record_run){run->first, run->count, run->base_timestamp_ms, true, 0},
                         payload->data + position, run->size);
        position += run->size;
        struct record record;
        for (uint32_t n = 0; n < run->count; n++) {
            assert_int_equal(run_reader_next(&reader, &record), 1);
            struct rig_delivery d = {frame->holder,       frame->attachment,   record.offset,
                                     run->deliveries,     run->failures,       frame->deliver->is_repeated,
                                     record.timestamp_ms, record.header_count, -1};
            message_header_number(message_header(&record, HEADER_MESSAGE_ID), &d.id);
            if (r->on_delivery != NULL)
                r->on_delivery(r, &d);
            else
                bytes_append(&r->deliveries, &d, sizeof(d));
        }
    }
    assert_int_equal(position, payload->size);
    run_reader_close(&reader);
}

static void record_result(struct rig *r, const Flotilla__QueueFrame *frame)
{
    if (frame->request_id != r->request_id)
        return;
    struct bytes packed = {0};
    flotilla__queue_frame__pack(frame, bytes_extend(&packed, flotilla__queue_frame__get_packed_size(frame)));
    assert_null(r->result);
    r->result = flotilla__queue_frame__unpack(NULL, packed.size, packed.data);
    bytes_close(&packed);
}

void rig_record_frame(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                      const struct slice *payload, unsigned payload_count)
{
    struct rig *r = data;
    assert_int_equal(to.node_id, RIG_ROUTER_NODE);
    struct bytes joined = {0};
    for (unsigned i = 0; i < payload_count; i++)
        bytes_append(&joined, payload[i].data, payload[i].size);
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DELIVER)
        record_deliveries(r, frame, &joined);
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_RESULT)
        record_result(r, frame);
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DETACHED)
        r->detached_error = frame->detached->error;
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVED)
        r->moved = *frame->moved;
    r->offers += frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_OFFER;
    r->leases_lost += frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_LEASES_LOST;
    if (r->on_frame != NULL)
        r->on_frame(r, frame);
    bytes_close(&joined);
}

const char *rig_received(struct rig *r, uint64_t holder)
{
    struct rig_delivery *all = (struct rig_delivery *)r->deliveries.data;
    size_t count = r->deliveries.size / sizeof(*all), kept = 0;
    r->text[0] = '\0';
    FILE *out = fmemopen(r->text, sizeof(r->text), "w");
    for (size_t i = 0; i < count; i++) {
        struct rig_delivery d = all[i];
        if (d.holder != holder) {
            all[kept++] = d;
            continue;
        }
        fprintf(out, "%s%" PRId64, ftell(out) > 0 ? " " : "", d.offset);
        while (i + 1 < count && all[i + 1].holder == holder && all[i + 1].offset == all[i].offset + 1 &&
               all[i + 1].delivery == d.delivery)
            i++;
        if (all[i].offset != d.offset)
            fprintf(out, "-%" PRId64, all[i].offset);
        if (d.delivery != 1)
            fprintf(out, "#%u", d.delivery);
    }
    fclose(out);
    r->deliveries.size = kept * sizeof(*all);
    return r->text;
}

/* ---- requests ---- */

void rig_send(struct rig *r, uint64_t holder, Flotilla__QueueFrame *frame, const struct slice *payload)
{
    if (frame->body_case != FLOTILLA__QUEUE_FRAME__BODY_CREDIT) {
        if (r->result != NULL)
            flotilla__queue_frame__free_unpacked(r->result, NULL);
        r->result = NULL;
        frame->request_id = ++r->request_id;
    }
    frame->log_id = r->leader->log.id;
    frame->term = frame->term != 0 ? frame->term : r->term;
    if (frame->body_case != FLOTILLA__QUEUE_FRAME__BODY_APPEND &&
        frame->body_case != FLOTILLA__QUEUE_FRAME__BODY_MOVE)
        frame->queue_id = r->queue_id;
    frame->holder = holder;
    frame->attachment = r->attachments[holder];
    queue_engine_receive(r->leader->engine, (struct queue_peer){RIG_ROUTER_NODE, RIG_ROUTER_BOOT}, frame,
                         payload);
}

static size_t add_header(struct record_header *header, const char *name, const char *value)
{
    if (value != NULL)
        *header = (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
    return value != NULL;
}

void rig_stage(struct rig *r, struct rig_message m)
{
    static unsigned char body[1024 * 1024];
    assert_true(m.body_size <= sizeof body);
    struct record_header headers[9];
    char due[24];
    snprintf(due, sizeof(due), "%" PRId64, rig_now_ms(r) + m.due_in_ms);
    size_t count = add_header(headers, HEADER_DUE, m.due_in_ms != 0 ? due : NULL);
    count += add_header(headers + count, HEADER_DELAYED_UNTIL, m.is_delayed_by_exchange ? due : NULL);
    count += add_header(headers + count, HEADER_MESSAGE_ID, m.id);
    count += add_header(headers + count, HEADER_PRIORITY, m.priority);
    count += add_header(headers + count, HEADER_TTL, m.ttl);
    count += add_header(headers + count, "color", m.color);
    count += add_header(headers + count, HEADER_CONTENT_TYPE, m.content_type);
    count += add_header(headers + count, HEADER_ROUTING_KEY, m.subject);
    count += add_header(headers + count, HEADER_CORRELATION_ID, m.correlation_id);
    batch_builder_add(&r->builder, 1, m.key, m.key != NULL ? strlen(m.key) : 0, body, m.body_size, headers,
                      count);
}

struct slice rig_take_staged(struct rig *r)
{
    struct bytes batch = {0};
    assert_int_equal(batch_builder_finish(&r->builder, &(struct batch_options){.producer_id = -1}, &batch),
                     0);
    batch_builder_reset(&r->builder);
    struct slice slice = slice_copy(batch.data, batch.size);
    bytes_close(&batch);
    return slice;
}

void rig_publish_staged(struct rig *r)
{
    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    struct slice batch = rig_take_staged(r);
    rig_send(r, 0, &FRAME(APPEND, append, &append), &batch);
    slice_unref(&batch);
}

void rig_publish(struct rig *r, unsigned count, struct rig_message message)
{
    for (unsigned i = 0; i < count; i++)
        rig_stage(r, message);
    rig_publish_staged(r);
}

void rig_attach(struct rig *r, uint64_t holder, Flotilla__QueueAttach attach)
{
    r->attachments[holder]++;
    rig_send(r, holder, &FRAME(ATTACH, attach, &attach), NULL);
}

void rig_credit(struct rig *r, uint64_t holder, uint32_t messages)
{
    Flotilla__QueueCredit credit = FLOTILLA__QUEUE_CREDIT__INIT;
    credit.messages = messages;
    credit.bytes = UINT32_MAX;
    rig_send(r, holder, &FRAME(CREDIT, credit, &credit), NULL);
}

void rig_consume(struct rig *r, uint64_t holder, uint32_t messages)
{
    rig_attach(r, holder, ATTACH(.is_consumer = true));
    rig_credit(r, holder, messages);
}

void rig_poll(struct rig *r, uint64_t holder, uint32_t messages, bool waits)
{
    Flotilla__QueuePoll poll = FLOTILLA__QUEUE_POLL__INIT;
    poll.messages = messages;
    poll.bytes = UINT64_MAX;
    poll.room = waits ? messages : 0;
    rig_send(r, holder, &FRAME(POLL, poll, &poll), NULL);
}

void rig_settle_with(struct rig *r, uint64_t holder, Flotilla__LeaseRange range,
                     Flotilla__QueueSettlement settlement, bool is_awaited)
{
    settlement.n_ranges = 1;
    settlement.ranges = (Flotilla__LeaseRange *[]){&range};
    Flotilla__QueueSettle settle = FLOTILLA__QUEUE_SETTLE__INIT;
    settle.n_settlements = 1;
    settle.settlements = (Flotilla__QueueSettlement *[]){&settlement};
    settle.is_awaited = is_awaited;
    rig_send(r, holder, &FRAME(SETTLE, settle, &settle), NULL);
}

void rig_settle(struct rig *r, uint64_t holder, enum message_outcome outcome, int64_t first, uint32_t count,
                uint32_t delivery)
{
    rig_settle_with(r, holder, LEASES(first, count, delivery), SETTLEMENT(.outcome = outcome, .delay_ms = -1),
                    true);
}

void rig_cancel(struct rig *r, uint64_t holder)
{
    Flotilla__QueueCancel cancel = FLOTILLA__QUEUE_CANCEL__INIT;
    rig_send(r, holder, &FRAME(CANCEL, cancel, &cancel), NULL);
}

void rig_detach(struct rig *r, uint64_t holder)
{
    Flotilla__QueueDetach detach = FLOTILLA__QUEUE_DETACH__INIT;
    rig_send(r, holder, &FRAME(DETACH, detach, &detach), NULL);
}

static bool has_result(void *data)
{
    return ((struct rig *)data)->result != NULL;
}

const Flotilla__QueueResult *rig_await(struct rig *r)
{
    rig_run(r, 0);
    assert_true(sim_run_until(r->sim, UINT64_C(500000000), has_result, r));
    return r->result->result;
}

const Flotilla__QueueStats *rig_describe(struct rig *r)
{
    Flotilla__QueueDescribe describe = FLOTILLA__QUEUE_DESCRIBE__INIT;
    rig_send(r, 0, &FRAME(DESCRIBE, describe, &describe), NULL);
    assert_int_equal(rig_await(r)->error, 0);
    const Flotilla__QueueStats *s = r->result->result->stats;
    uint64_t sum = s->ready + s->in_flight + s->delayed + s->moving + s->acknowledged + s->dead_lettered;
    for (size_t rule = 0; rule < s->n_removed; rule++)
        sum += s->removed[rule];
    assert_int_equal(s->published, sum);
    return s;
}

uint64_t rig_purge(struct rig *r)
{
    Flotilla__QueuePurge purge = FLOTILLA__QUEUE_PURGE__INIT;
    rig_send(r, 0, &FRAME(PURGE, purge, &purge), NULL);
    assert_int_equal(rig_await(r)->error, 0);
    return r->result->result->count;
}

const Flotilla__QueueResult *rig_scan(struct rig *r, Flotilla__QueueScan scan)
{
    scan.selector = scan.selector != NULL ? scan.selector : (char *)"";
    scan.dead_queue = scan.dead_queue != NULL ? scan.dead_queue : (char *)"";
    rig_send(r, 0, &FRAME(SCAN, scan, &scan), NULL);
    return rig_await(r);
}
