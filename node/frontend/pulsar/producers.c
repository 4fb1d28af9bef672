/* A producer is a sequencer, and each SEND is one of its groups. A SEND is also a `struct request` until its
 * response, which limits the memory in flight. */
#include "node/base/hash.h"
#include "node/env/decode_pool.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/frontend/common/request.h"
#include "node/frontend/pulsar/call.h"
#include "node/service/discovery/topic_watch.h"
#include "node/session/pools.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    PRODUCER_BYTES = 4096, /* The memory of an idle producer and its sequencer. */
    INLINE_EXPANSION_BYTES = 16 * 1024,
    BATCH_ITEM_MIN_BYTES = 6,
    RECORD_OVERHEAD_BYTES = 190, /* The size of a message's headers, without the producer's name. */
};

struct pulsar_producer {
    struct pulsar_connection *connection;
    uint64_t id;
    uint64_t request_id; /* Of PRODUCER until it has a response, and later of CLOSE_PRODUCER. */
    struct pulsar_topic topic;
    struct sequencer *sequencer;
    struct topic_watch growth;
    struct fair_hold memory;
    struct list sends;
    /* The last id of the name's previous producer, or -1. This producer's own ids prove nothing about single
     * messages, because batches by key interleave them. */
    int64_t inherited_id;
    Pulsar__ProducerSuccess success;
    unsigned char version[PULSAR_VERSION_SIZE];
    bool is_new, is_open, is_closing;
    UT_hash_handle hh;
    char name[];
};

struct send_state {
    uint64_t highest_sequence_id;
    struct pulsar_entry entry; /* From offset 0. */
    bool has_duplicates;       /* Its leading messages are elsewhere in the log, so no id fits all. */
};

struct expansion {
    struct decode_job job;
    struct pulsar_connection *connection; /* NULL once it has closed. */
    Pulsar__Send send;
    struct arena arena;
    const Pulsar__Metadata *metadata;
    struct slice payload;
    unsigned char *plain; /* NULL if the payload is corrupt. */
};

struct pulsar_producers {
    struct pulsar_producer *by_id;
    struct expansion *expansion; /* May be NULL. */
    struct pulsar_dismissal dismissal;
};

static struct pulsar_producer *find(const struct pulsar_connection *c, uint64_t id)
{
    struct pulsar_producer *p = NULL;
    if (c->producers != NULL)
        HASH_FIND(hh, c->producers->by_id, &id, sizeof id, p);
    return p;
}

/* Ending a request may close the connection, so that comes last. */
static void destroy(struct pulsar_producer *p)
{
    struct pulsar_connection *c = p->connection;
    struct list sends;
    list_move(&p->sends, &sends);
    if (p->is_closing)
        pulsar_send_success(c, p->request_id);
    HASH_DELETE(hh, c->producers->by_id, p);
    limit_report(c->base.server->env, LIMIT_PULSAR_PRODUCERS, c, HASH_CNT(hh, c->producers->by_id));
    sequencer_destroy(p->sequencer);
    topic_watch_stop(&p->growth);
    fair_hold_close(&p->memory);
    free(p);
    while (!list_empty(&sends))
        request_finish(LIST_ITEM(list_first(&sends), struct request, node));
}

static void on_expanded(struct decode_job *job);

void pulsar_producers_detach(struct pulsar_connection *c)
{
    if (c->producers == NULL)
        return;
    while (c->producers->by_id != NULL)
        destroy(c->producers->by_id);
    struct expansion *e = c->producers->expansion;
    if (e != NULL) {
        e->connection = NULL;
        if (decode_job_try_stop(&e->job))
            on_expanded(&e->job);
    }
    free(c->producers);
    c->producers = NULL;
}

/* ---- responses ---- */

static void send_receipt(struct pulsar_producer *p, const struct request *r, int64_t offset)
{
    const struct send_state *state = r->state;
    struct pulsar_entry entry = state->entry;
    entry.first = offset > 0 ? offset : 0;
    entry.end += entry.first;
    Pulsar__MessageId id = pulsar_entry_id(&p->topic, entry);
    Pulsar__SendReceipt receipt = PULSAR__SEND_RECEIPT__INIT;
    if (offset < 0 || state->has_duplicates)
        id.ledger = id.entry = UINT64_MAX; /* Pulsar's id for a duplicate. */
    receipt.producer_id = p->id;
    receipt.sequence_id = r->correlation;
    receipt.has_highest_sequence_id = true;
    receipt.highest_sequence_id = state->highest_sequence_id;
    receipt.id = &id;
    pulsar_send(p->connection, PULSAR__COMMAND__TYPE__SEND_RECEIPT, &receipt);
}

/* After all other codes, a client reconnects and sends the message again until it times out. */
static Pulsar__Code final_code(const struct pulsar_connection *c)
{
    return strstr(c->base.session.client_id, "Pulsar-CPP") != NULL ? PULSAR__CODE__CHECKSUM
                                                                   : PULSAR__CODE__NOT_ALLOWED;
}

static void send_error(struct pulsar_connection *c, uint64_t producer_id, uint64_t sequence_id,
                       const char *text)
{
    Pulsar__SendError error = PULSAR__SEND_ERROR__INIT;
    error.producer_id = producer_id;
    error.sequence_id = sequence_id;
    error.code = final_code(c);
    error.text = pulsar_error_text(error.code, text);
    pulsar_note_rejection(c, error.code, text);
    pulsar_send(c, PULSAR__COMMAND__TYPE__SEND_ERROR, &error);
}

/* The client opens the producer again after a back-off, and repeats the messages that have no response. */
static void dismiss(struct pulsar_producer *p)
{
    Pulsar__CloseProducer close = PULSAR__CLOSE_PRODUCER__INIT;
    close.producer_id = p->id;
    close.request_id = UINT64_MAX;
    if (!p->is_closing)
        pulsar_send(p->connection, PULSAR__COMMAND__TYPE__CLOSE_PRODUCER, &close);
    destroy(p);
}

/* The client would keep sending all keys to partition 0. Its reconnect fails with the reason. */
static void on_topic_grown(struct topic_watch *watch)
{
    dismiss(container_of(watch, struct pulsar_producer, growth));
}

static void on_completed(void *data, const struct group_result *result)
{
    struct pulsar_producer *p = data;
    struct pulsar_connection *c = p->connection;
    struct request *r = LIST_ITEM(list_first(&p->sends), struct request, node);
    bool is_last = r->node.next == &p->sends;
    /* A topic that was deleted may be created again. A topic's limit would not reject the reconnect. */
    if (result->status == ERR_UNKNOWN_TOPIC || (result->status != 0 && result->status != ERR_QUEUE_FULL &&
                                                pulsar_code_of(result->status) == PULSAR__CODE__NOT_READY)) {
        pulsar_note_rejection(c, PULSAR__CODE__PERSISTENCE, result->message);
        dismiss(p);
        return;
    }
    /* No SEND_ERROR makes Go's client fail a message. It fails all pending ones, of which none is stored
     * after this one, if it cannot open the producer because of a quota. */
    if (result->status != 0 && pulsar_is_go_client(c)) {
        pulsar_note_dismissal(c, &c->producers->dismissal, p->id, result->message);
        dismiss(p);
        return;
    }
    const struct send_state *state = r->state;
    if (result->status == 0 && (result->is_duplicate || state->has_duplicates)) {
        c->frontend->counters[PULSAR_DUPLICATES]++;
        LOG_REJECTION(&c->base, "dropped duplicates of a Pulsar producer",
                      "peer=%s topic=%s sequence_id=%" PRIu64, c->base.session.peer, p->topic.name,
                      (uint64_t)r->correlation);
    }
    c->frontend->counters[PULSAR_PUBLISHED] += result->status == 0 && !result->is_duplicate;
    if (result->status != 0)
        send_error(c, p->id, r->correlation, result->message);
    else if (!r->responded)
        send_receipt(p, r, result->offset);
    /* A fenced producer stays, because a client that returns no ticket would be admitted again. */
    if (is_last && (p->is_closing || (result->has_stopped && result->status != ERR_FENCED_PRODUCER)))
        dismiss(p);
    else
        request_finish(r);
}

/* ---- SEND ---- */

static size_t stored_bytes(const Pulsar__Metadata *metadata, size_t payload_bytes)
{
    size_t count = metadata->has_batch_size
                       ? min_size((size_t)metadata->batch_size, payload_bytes / BATCH_ITEM_MIN_BYTES)
                       : 1;
    return payload_bytes + pulsar__metadata__get_packed_size(metadata) +
           count * (RECORD_OVERHEAD_BYTES + metadata->producer_name.len);
}

/* `fault` is NULL, or the reason to reject the message in its turn. */
static void submit(struct pulsar_producer *p, const Pulsar__Send *send, const Pulsar__Metadata *metadata,
                   struct reader payload, const char *fault)
{
    struct connection *base = &p->connection->base;
    struct request *r = request_create(base, &p->sends, slice_none(), 0);
    r->correlation = send->sequence_id;
    struct send_state *state = request_state(r, sizeof *state);
    const struct topic_meta *topic = sequencer_topic(p->sequencer);
    struct pulsar_import import = {.is_compacted =
                                       topic != NULL && (topic->config.cleanup & TOPIC_CLEANUP_COMPACT) != 0,
                                   .stored_id = p->inherited_id,
                                   .last_id = send->sequence_id};
    struct group_end end = {0};
    if (fault == NULL) {
        request_hold(r, stored_bytes(metadata, reader_left(&payload)));
        fault = pulsar_import(p->sequencer, metadata, payload.at, reader_left(&payload), &import);
    }
    *state = (struct send_state){send->highest_sequence_id, import.entry, import.skipped > 0};
    end.id = import.last_id;
    end.status = fault != NULL ? ERR_INVALID_ARGUMENT : 0;
    end.message = fault;
    sequencer_end_group(p->sequencer, &end);
    r->responded = fault == NULL && env_sabotaged(base->server->env, SABOTAGE_PULSAR_RECEIPT_EARLY);
    if (r->responded)
        send_receipt(p, r, -1);
}

static void expand(struct decode_job *job)
{
    struct expansion *e = container_of(job, struct expansion, job);
    size_t size = e->metadata->uncompressed_size;
    job->needs_more = 2 * size > job->max_bytes;
    if (job->needs_more)
        return;
    e->plain = memory_alloc(size + 1);
    if (!pulsar_expand(e->metadata, e->payload.data, e->payload.size, e->plain)) {
        free(e->plain);
        e->plain = NULL;
    }
}

static void on_expanded(struct decode_job *job)
{
    struct expansion *e = container_of(job, struct expansion, job);
    struct pulsar_connection *c = e->connection;
    struct pulsar_producer *p =
        c != NULL && connection_is_open(&c->base) ? find(c, e->send.producer_id) : NULL;
    struct reader plain;
    reader_init(&plain, e->plain, e->plain != NULL ? e->metadata->uncompressed_size : 0);
    if (p != NULL)
        submit(p, &e->send, e->metadata, plain,
               e->plain == NULL ? "the message cannot be decompressed" : NULL);
    if (c != NULL) {
        c->producers->expansion = NULL;
        pulsar_charge_command(c, 0);
        pulsar_end_wait(c, PULSAR_WAIT_EXPANSION);
    }
    free(e->plain);
    slice_unref(&e->payload);
    arena_close(&e->arena);
    free(e);
}

static void start_expansion(struct pulsar_connection *c, const Pulsar__Send *send, struct reader metadata,
                            struct reader payload)
{
    struct expansion *e = c->producers->expansion = memory_zalloc(sizeof *e);
    e->connection = c;
    e->send = *send;
    e->payload = slice_copy(payload.at, reader_left(&payload));
    arena_init(&e->arena, 2 * PULSAR_METADATA_MEMORY_MAX);
    e->metadata = pulsar__metadata__unpack(arena_allocator(&e->arena), reader_left(&metadata), metadata.at);
    if (e->metadata == NULL) {
        on_expanded(&e->job);
    } else if (e->metadata->uncompressed_size <= INLINE_EXPANSION_BYTES &&
               e->payload.size <= INLINE_EXPANSION_BYTES) {
        e->job.max_bytes = SIZE_MAX;
        expand(&e->job);
        on_expanded(&e->job);
    } else {
        pulsar_charge_command(c, e->payload.size + e->arena.allocated_bytes +
                                     stored_bytes(e->metadata, e->metadata->uncompressed_size));
        pulsar_begin_wait(c, PULSAR_WAIT_EXPANSION);
        decode_job_start(c->base.server->env, &e->job, turn_owner_of(c->base.session.account), expand,
                         on_expanded);
    }
}

void pulsar_producer_send(struct pulsar_connection *c, const Pulsar__Send *send, struct reader rest)
{
    struct pulsar_producer *p = find(c, send->producer_id);
    if (p == NULL || !p->is_open || p->is_closing) /* The client has yet to receive CLOSE_PRODUCER. */
        return;
    bool has_checksum = reader_left(&rest) >= 6 && load_be16(rest.at) == PULSAR_CHECKSUM_MAGIC;
    uint32_t claimed = has_checksum ? load_be32(reader_bytes(&rest, 6) + 2) : 0;
    /* The client reconnects, and repeats the message with the later ones. */
    if (has_checksum && crc32c(0, rest.at, reader_left(&rest)) != claimed) {
        pulsar_fail(c, "a message does not match its checksum");
        return;
    }
    uint32_t size = reader_u32(&rest);
    struct reader packed;
    const unsigned char *bytes = reader_bytes(&rest, size);
    reader_init(&packed, bytes, rest.failed ? 0 : size);
    const Pulsar__Metadata *m =
        rest.failed || size > MESSAGE_HEADER_BYTES_MAX
            ? NULL
            : pulsar__metadata__unpack(arena_allocator(&c->frontend->arena), size, bytes);
    const char *fault =
        m == NULL ? "the message's metadata is malformed, or exceeds 256 KiB" : pulsar_check_metadata(m);
    bool is_compressed = fault == NULL && m->compression != PULSAR__METADATA__COMPRESSION__NONE;
    if (is_compressed && m->uncompressed_size > PULSAR_MESSAGE_MAX_BYTES)
        fault = "the message or batch exceeds 16 MiB after decompression";
    if (is_compressed && fault == NULL)
        start_expansion(c, send, packed, rest);
    else
        submit(p, send, m, rest, fault);
}

/* ---- opening and closing ---- */

static Pulsar__Code opening_code_of(int status)
{
    /* After this code, a client keeps its messages and its connection, and backs off. */
    if (status == ERR_READ_ONLY || status == ERR_NOT_PRIMARY)
        return PULSAR__CODE__QUOTA_HOLDS_PRODUCER;
    return status == ERR_IN_USE ? PULSAR__CODE__PRODUCER_BUSY : pulsar_code_of(status);
}

static void on_contested(void *data)
{
    const struct pulsar_producer *p = data;
    pulsar_check_liveness(p->connection);
}

static void on_opened(void *data, int status, const char *message, int64_t last_id, uint64_t ticket)
{
    struct pulsar_producer *p = data;
    if (status != 0) {
        pulsar_send_error(p->connection, p->request_id, opening_code_of(status), message);
        destroy(p);
        return;
    }
    p->is_open = true;
    if (!p->topic.has_suffix)
        topic_watch_growth(p->connection->base.server->service, &p->growth, p->topic.name, 1, on_topic_grown);
    p->success.request_id = p->request_id;
    p->success.last_sequence_id = last_id;
    p->inherited_id = p->is_new ? last_id : -1;
    p->success.has_ticket = true;
    p->success.ticket = ticket;
    pulsar_send(p->connection, PULSAR__COMMAND__TYPE__PRODUCER_SUCCESS, &p->success);
}

static const char *check_producer(const struct pulsar_connection *c, const Pulsar__Producer *request,
                                  const struct topic_meta *topic)
{
    if (topic->internal)
        return "only the nodes write to an internal topic";
    if (request->access_mode != 0)
        return "exclusive access for producers is not supported; use the access mode Shared";
    if (request->is_encrypted)
        return "encrypted messages are not supported; encrypt the value in the application";
    if (request->name != NULL && strlen(request->name) > PULSAR_PRODUCER_NAME_MAX)
        return "a producer's name has at most 255 bytes";
    if (!limit_admits(c->base.server->env, LIMIT_PULSAR_PRODUCERS, HASH_CNT(hh, c->producers->by_id) + 1))
        return limit_message(c->base.server->env, LIMIT_PULSAR_PRODUCERS);
    return NULL;
}

static bool has_name(const Pulsar__Producer *request)
{
    return request->name != NULL && request->name[0] != '\0';
}

static struct pulsar_producer *create(const struct pulsar_call *call)
{
    const Pulsar__Producer *request = call->command->producer;
    struct pulsar_connection *c = call->connection;
    char name[PULSAR_PRODUCER_NAME_MAX + 1];
    if (has_name(request))
        strcpy(name, request->name);
    else
        snprintf(name, sizeof name, "flotilla-%016" PRIx64, env_random(c->base.server->env));
    struct pulsar_producer *p = memory_zalloc(sizeof *p + strlen(name) + 1);
    p->connection = c;
    p->id = request->producer_id;
    p->request_id = request->request_id;
    p->topic = call->topic;
    list_init(&p->sends);
    pulsar__producer_success__init(&p->success);
    p->success.name = strcpy(p->name, name);
    p->success.is_ready = p->success.has_schema_version = true;
    p->success.schema_version = (ProtobufCBinaryData){call->has_version ? sizeof p->version : 0,
                                                      memcpy(p->version, call->version, sizeof p->version)};
    return p;
}

void pulsar_producer_open(const struct pulsar_call *call, const struct topic_meta *topic)
{
    const Pulsar__Producer *request = call->command->producer;
    struct pulsar_connection *c = call->connection;
    if (c->producers == NULL)
        c->producers = memory_zalloc(sizeof *c->producers);
    if (find(c, request->producer_id) != NULL) { /* The client has given up on the first request. */
        pulsar_send_error(c, request->request_id, PULSAR__CODE__NOT_READY, "the producer's id is in use");
        destroy(find(c, request->producer_id));
        return;
    }
    if (pulsar_report_dismissal(c, &c->producers->dismissal, request->producer_id, request->request_id,
                                PULSAR__CODE__QUOTA_FAILS_PRODUCER))
        return;
    const char *fault = check_producer(c, request, topic);
    if (fault != NULL) {
        pulsar_send_error(c, request->request_id, PULSAR__CODE__NOT_ALLOWED, fault);
        return;
    }
    struct fair_hold memory = {0};
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, PRODUCER_BYTES, &memory)) {
        pulsar_send_error(c, request->request_id, PULSAR__CODE__NOT_READY,
                          session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return;
    }
    struct pulsar_producer *p = create(call);
    p->memory = memory;
    const struct sequencer_options options = {.name = p->name,
                                              .has_random_name =
                                                  !has_name(request) || !request->is_named_by_user,
                                              .ticket = request->ticket,
                                              .is_resending = request->epoch > 0,
                                              .data = p,
                                              .opened = on_opened,
                                              .completed = on_completed,
                                              .contested = on_contested};
    p->sequencer = sequencer_create(&c->base.session, topic, p->topic.partition, &options);
    if (p->sequencer == NULL) {
        pulsar_send_error(c, p->request_id, PULSAR__CODE__NOT_READY, error_text(ERR_SHUTTING_DOWN));
        fair_hold_close(&p->memory);
        free(p);
        return;
    }
    p->is_new = !options.is_resending && options.ticket == 0;
    HASH_ADD(hh, c->producers->by_id, id, sizeof p->id, p);
    limit_report(c->base.server->env, LIMIT_PULSAR_PRODUCERS, c, HASH_CNT(hh, c->producers->by_id));
}

void pulsar_producer_close(struct pulsar_connection *c, const Pulsar__CloseProducer *close)
{
    struct pulsar_producer *p = find(c, close->producer_id);
    if (p == NULL || p->is_closing) {
        pulsar_send_success(c, close->request_id);
        return;
    }
    p->is_closing = true;
    p->request_id = close->request_id;
    if (list_empty(&p->sends))
        destroy(p);
}
