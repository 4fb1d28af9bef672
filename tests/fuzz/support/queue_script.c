/* Drives a sender and a receiver from fuzzer input; see queue_script.h. */
#include "tests/fuzz/support/queue_script.h"
#include "client/core/queues/lease_buffer.h"
#include "client/core/queues/send_buffer.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"

enum { HELD_MAX = 8, MESSAGES = 2 };

struct queue_script {
    const uint64_t *now_ns;
    bool is_woken;
    struct send_buffer *sends;
    struct core_sender *sender;
    struct lease_buffer *leases;
    struct core_receiver *receiver;
    uint64_t sender_id, receiver_id;
    unsigned open_results;
    const struct flotilla_message *held[HELD_MAX];
};

static void wake(void *data)
{
    ((struct queue_script *)data)->is_woken = true;
}

static uint64_t read_clock(void *data)
{
    return *((struct queue_script *)data)->now_ns;
}

struct queue_script *queue_script_open(struct core *core, const uint64_t *now_ns)
{
    struct queue_script *q = memory_zalloc(sizeof(*q));
    const struct queue_hooks hooks = {q, wake, read_clock};
    q->now_ns = now_ns;
    q->sends = send_buffer_create(core_settings(core), &hooks);
    q->sender = core_sender_create(core, core_settings(core), q->sends);
    q->leases = lease_buffer_create("jobs", core_settings(core), &hooks);
    q->receiver = core_receiver_create(core, core_settings(core), q->leases, 60000 * CORE_MS);
    return q;
}

void queue_script_close(struct queue_script *q)
{
    core_sender_destroy(q->sender);
    core_receiver_destroy(q->receiver);
    ASSERT(q->open_results == 0);
    send_buffer_destroy(q->sends);
    lease_buffer_destroy(q->leases);
    free(q);
}

void queue_script_wake(struct queue_script *q)
{
    if (!q->is_woken)
        return;
    q->is_woken = false;
    core_sender_wake(q->sender);
    core_receiver_wake(q->receiver);
}

void queue_script_note_request(struct queue_script *q, const struct frame_head *head, const uint8_t *header)
{
    if (head->type == FRAME_QUEUE_SEND) {
        Flotilla__Queues__SendRequest *m =
            flotilla__queues__send_request__unpack(NULL, head->header_length, header);
        ASSERT(m != NULL);
        q->sender_id = m->sender;
        protobuf_c_message_free_unpacked(&m->base, NULL);
    } else if (head->type == FRAME_QUEUE_RECEIVE) {
        Flotilla__Queues__ReceiveRequest *m =
            flotilla__queues__receive_request__unpack(NULL, head->header_length, header);
        ASSERT(m != NULL);
        q->receiver_id = m->receiver;
        protobuf_c_message_free_unpacked(&m->base, NULL);
    }
}

/* ---- the application ---- */

/* Reads every byte, so that a sanitizer checks the pointers. */
static void touch(const struct flotilla_message *m)
{
    struct flotilla_message copy = *m;
    void *memory = memory_zalloc(message_data_size(m) + 1);
    message_relocate(&copy, memory);
    free(memory);
}

static void on_result(void *data, int status, const char *error, const struct flotilla_message *reply)
{
    struct queue_script *q = data;
    ASSERT(q->open_results > 0 && status <= 0 && error != NULL);
    q->open_results--;
    if (reply != NULL)
        touch(reply);
}

static void on_confirmed(void *data, const struct flotilla_confirmation *c)
{
    on_result(data, c->status, c->message, NULL);
}

void queue_script_send(struct queue_script *q, uint8_t choice)
{
    const struct flotilla_outgoing content = {.body = "body", .body_size = 4, .delay_ms = choice / 128};
    const struct send_message m = {.exchange = "",
                                   .routing_key = "jobs",
                                   .content = &content,
                                   .confirmed = choice % 2 == 0 ? on_confirmed : NULL,
                                   .replied = choice % 2 == 1 ? on_result : NULL,
                                   .reply_timeout_ns = 10 * CORE_MS * choice,
                                   .data = q};
    const char *reason;
    for (int i = 0; i <= choice / 2 % 3; i++)
        q->open_results += send_buffer_add(q->sends, &m, 0, &reason) == 0;
}

void queue_script_receive(struct queue_script *q, uint8_t choice)
{
    const struct flotilla_message **slot = &q->held[choice % HELD_MAX];
    enum message_outcome outcome = OUTCOME_DONE + choice / HELD_MAX % OUTCOME_EXTEND;

    if (choice == UINT8_MAX) {
        lease_buffer_close(q->leases, 0);
    } else if (choice >= 240) {
        lease_buffer_flush(q->leases, 0, NULL);
    } else if (*slot != NULL) {
        lease_buffer_settle(*slot, outcome, -1, outcome == OUTCOME_DEAD ? "error" : NULL);
        *slot = outcome == OUTCOME_EXTEND ? *slot : NULL;
    } else if (lease_buffer_take(q->leases, 0, slot, NULL) == 0) {
        touch(*slot);
    }
}

/* ---- pushes ---- */

static void append_frame(struct bytes *frame, uint16_t type, const ProtobufCMessage *m, const uint8_t *extra,
                         size_t extra_size, unsigned char correlation_id)
{
    const struct record_header header = {HEADER_CORRELATION_ID, strlen(HEADER_CORRELATION_ID),
                                         &correlation_id, 1};
    size_t size = protobuf_c_message_get_packed_size(m);
    struct batch_builder builder = {0};
    for (int i = 0; i < MESSAGES; i++)
        batch_builder_add(&builder, 1, "key", 3, "body", 4, &header, 1);
    frame_head_encode(bytes_extend(frame, FRAME_HEAD_SIZE), type, 0, 0, size + extra_size,
                      batch_builder_size(&builder));
    protobuf_c_message_pack(m, bytes_extend(frame, size));
    bytes_append(frame, extra, extra_size);
    ASSERT(batch_builder_finish(&builder, &(struct batch_options){0}, frame) == 0);
    batch_builder_close(&builder);
}

void queue_script_push(struct queue_script *q, uint8_t choice, const uint8_t *extra, size_t extra_size,
                       struct bytes *frame)
{
    uint32_t ones[MESSAGES] = {1, 1};
    int64_t offsets[MESSAGES] = {choice / 4, choice / 4 + 1};
    Flotilla__Queues__Refs refs = {PROTOBUF_C_MESSAGE_INIT(&flotilla__queues__refs__descriptor),
                                   MESSAGES,
                                   ones,
                                   MESSAGES,
                                   offsets,
                                   MESSAGES,
                                   ones};
    Flotilla__Queues__Messages messages = FLOTILLA__QUEUES__MESSAGES__INIT;
    Flotilla__Queues__Deliver deliver = FLOTILLA__QUEUES__DELIVER__INIT;
    Flotilla__Queues__Reply reply = FLOTILLA__QUEUES__REPLY__INIT;
    messages.refs = &refs;
    messages.failures = ones;
    messages.n_failures = MESSAGES;
    deliver.receiver = q->receiver_id;
    deliver.lease_ms = 1000;
    deliver.messages = (choice & 1) != 0 ? &messages : NULL;
    deliver.lost = (choice & 2) != 0 ? &refs : NULL;
    reply.sender = q->sender_id;
    if (choice % 4 == 0)
        append_frame(frame, FRAME_QUEUE_REPLY, &reply.base, extra, extra_size,
                     (unsigned char)('0' + choice / 4));
    else
        append_frame(frame, FRAME_QUEUE_DELIVER, &deliver.base, extra, extra_size, '0');
}
