/* Fuzzes the client core of libflotilla with arbitrary input from a node, while a consumer is a member of a
 * group.
 *
 * The input is a script of valid and malformed responses, pushes, raw frames and bytes, disconnects, clock
 * advances and application calls. If its first byte is LOGIN_SCRIPT or above, that byte selects the mechanism
 * with which the client logs in. If it is QUEUE_SCRIPT, the pushes and calls are those of queue_script.h. The
 * client must not crash or leak, every call must complete exactly once, and records passed to the application
 * must lie within the received data. */
#include "client/core/consumer/inbox.h"
#include "client/core/core.h"
#include "node/base/assert.h"
#include "proto/batch.h"
#include "proto/security/base64.h"
#include "proto/security/scram.h"
#include "tests/fuzz/support/queue_script.h"
#include <stdlib.h>
#include <string.h>

enum { PARTITIONS = 4, PENDING_MAX = 64, OPEN_CALLS_MAX = 8, STEPS_MAX = 400, RECORDS = 5 };
enum { NODE_ID = 1, PORT = 9192, VIEW = 5, QUEUE_SCRIPT = 0xfb, LOGIN_SCRIPT = 0xfc };
#define MS UINT64_C(1000000)

enum step {
    STEP_RESPONSE,     /* Sends a valid response to the oldest request. */
    STEP_BAD_RESPONSE, /* Responds to the oldest request with a header taken from the input. */
    STEP_ASSIGN,       /* Pushes an assignment to the member. */
    STEP_RECORDS,      /* Pushes records to the latest subscription. */
    STEP_FRAME,
    STEP_BYTES,
    STEP_TIME,
    STEP_DISCONNECT,
    STEP_POLL,
    STEP_CALL,
    STEPS
};

struct input {
    const uint8_t *data;
    size_t size;
};

static uint8_t take(struct input *in)
{
    if (in->size == 0)
        return 0;
    in->size--;
    return *in->data++;
}

static struct input take_some(struct input *in)
{
    size_t size = take(in);
    struct input some = {in->data, size < in->size ? size : in->size};
    in->data += some.size;
    in->size -= some.size;
    return some;
}

/* ---- a fake node that serves one connection at a time ---- */

struct scenario {
    struct core *core;
    struct inbox *inbox;
    struct core_consumer *consumer;
    struct queue_script *queues; /* NULL unless the script uses queues. */
    struct client_settings settings;
    uint64_t now;
    enum { LINK_NONE, LINK_WANTED, LINK_UP, LINK_ENDING } links[CORE_MAX_CONNECTIONS];
    uint32_t link_end; /* The links from this number on have never been used. */
    uint32_t up;       /* The active connection, or CORE_MAX_CONNECTIONS if there is none. */
    struct bytes sent;
    struct pending {
        uint16_t type;
        uint64_t correlation;
    } pending[PENDING_MAX];
    size_t pending_count;
    char member_id[CORE_MEMBER_ID_SIZE];
    char topics[8][CORE_TOPIC_SIZE]; /* Topics of the last metadata request. */
    size_t topic_count;
    uint64_t known_view;
    uint64_t subscription;
    struct bytes batch; /* A valid batch. */
    int64_t next_offset;
    int open_calls;
    bool woken;
    struct client_security security;
    char client_first[64]; /* The client's SCRAM messages, without the header and the proof. */
    char client_final[128];
    bool is_trusted; /* The client has received the final SCRAM message on this connection. */
};

static void on_connect(void *data, uint32_t connection, const char *host, uint16_t port)
{
    struct scenario *s = data;
    (void)host, (void)port;
    ASSERT(s->links[connection] == LINK_NONE);
    s->links[connection] = LINK_WANTED;
    if (connection >= s->link_end)
        s->link_end = connection + 1;
}

static void on_output(void *data, uint32_t connection)
{
    (void)data, (void)connection; /* serve_links collects the output after each step. */
}

static void on_close(void *data, uint32_t connection)
{
    struct scenario *s = data;
    ASSERT(s->links[connection] != LINK_NONE);
    s->links[connection] = LINK_ENDING;
}

static void on_random(void *data, void *out, size_t size)
{
    (void)data;
    memset(out, 0, size);
}

static int on_read_secret(void *data, const char *path, char *out, size_t size)
{
    (void)data, (void)path;
    return snprintf(out, size, "secret");
}

static void wake(void *data)
{
    ((struct scenario *)data)->woken = true;
}

/* ---- requests from the client ---- */

static bool uses_scram(const struct scenario *s)
{
    return s->security.mechanism == MECHANISM_SCRAM_SHA_256 ||
           s->security.mechanism == MECHANISM_SCRAM_SHA_512;
}

static void note_login(struct scenario *s, const uint8_t *header, size_t size)
{
    Flotilla__AuthenticateRequest *m = flotilla__authenticate_request__unpack(NULL, size, header);
    ASSERT(m != NULL && m->token.len > 0);
    const char *text = (const char *)m->token.data, *proof = memmem(text, m->token.len, ",p=", 3);
    s->client_final[0] = 0;
    if (uses_scram(s) && m->mechanism[0] != 0)
        snprintf(s->client_first, sizeof(s->client_first), "%.*s", (int)m->token.len - 3, text + 3);
    else if (uses_scram(s))
        snprintf(s->client_final, sizeof(s->client_final), "%.*s", (int)(proof - text), text);
    flotilla__authenticate_request__free_unpacked(m, NULL);
}

static void note_request(struct scenario *s, const struct frame_head *head, const uint8_t *header)
{
    size_t size = head->header_length;
    ASSERT(!uses_scram(s) || s->is_trusted || head->type == FRAME_HELLO || head->type == FRAME_AUTHENTICATE);
    if (head->type == FRAME_AUTHENTICATE) {
        note_login(s, header, size);
    } else if (head->type == FRAME_JOIN_GROUP) {
        Flotilla__JoinGroupRequest *m = flotilla__join_group_request__unpack(NULL, size, header);
        ASSERT(m != NULL);
        snprintf(s->member_id, sizeof(s->member_id), "%s", m->member_id);
        flotilla__join_group_request__free_unpacked(m, NULL);
    } else if (head->type == FRAME_SUBSCRIBE) {
        Flotilla__SubscribeRequest *m = flotilla__subscribe_request__unpack(NULL, size, header);
        ASSERT(m != NULL);
        s->subscription = m->subscription;
        s->next_offset = m->offset;
        flotilla__subscribe_request__free_unpacked(m, NULL);
    } else if (head->type == FRAME_METADATA) {
        Flotilla__MetadataRequest *m = flotilla__metadata_request__unpack(NULL, size, header);
        ASSERT(m != NULL);
        for (s->topic_count = 0; s->topic_count < m->n_topics && s->topic_count < 8; s->topic_count++)
            snprintf(s->topics[s->topic_count], CORE_TOPIC_SIZE, "%s", m->topics[s->topic_count]);
        s->known_view = m->known_view;
        flotilla__metadata_request__free_unpacked(m, NULL);
    }
    if (s->queues != NULL)
        queue_script_note_request(s->queues, head, header);
    if (head->type != FRAME_CREDIT && s->pending_count < PENDING_MAX)
        s->pending[s->pending_count++] = (struct pending){head->type, head->correlation};
}

/* Parses the complete frames that the client has sent. They must always be valid. */
static void read_requests(struct scenario *s)
{
    struct frame_head head;
    size_t at = 0;
    while (s->sent.size - at >= FRAME_HEAD_SIZE) {
        int rc = frame_head_decode(s->sent.data + at, FRAME_MAX_SIZE, &head);
        ASSERT(rc == 0);
        if (s->sent.size - at < frame_size(&head))
            break;
        note_request(s, &head, s->sent.data + at + FRAME_HEAD_SIZE);
        at += frame_size(&head);
    }
    if (at > 0)
        memmove(s->sent.data, s->sent.data + at, s->sent.size - at);
    s->sent.size -= at;
}

static void collect(struct scenario *s)
{
    struct core_slice slices[8];
    size_t count;
    while (s->up < CORE_MAX_CONNECTIONS && (count = core_output(s->core, s->up, slices, 8)) > 0) {
        size_t size = 0;
        for (size_t i = 0; i < count; i++) {
            bytes_append(&s->sent, slices[i].data, slices[i].size);
            size += slices[i].size;
        }
        core_sent(s->core, s->up, size);
    }
    read_requests(s);
}

/* ---- connections ---- */

static void disconnect(struct scenario *s, uint32_t connection, int reason)
{
    s->links[connection] = LINK_NONE;
    if (connection == s->up) {
        s->up = CORE_MAX_CONNECTIONS;
        s->pending_count = s->sent.size = 0;
        s->is_trusted = false;
    }
    core_disconnected(s->core, connection, reason);
}

/* Completes pending closes, accepts the first pending connection if none is active, and collects the client's
 * output. */
static void serve_links(struct scenario *s)
{
    for (uint32_t i = 0; i < s->link_end; i++) {
        if (s->links[i] == LINK_ENDING)
            disconnect(s, i, ERR_CLOSED);
        if (s->links[i] != LINK_WANTED || s->up < CORE_MAX_CONNECTIONS)
            continue;
        s->links[i] = LINK_UP;
        s->up = i;
        core_connected(s->core, i);
    }
    if (s->woken) {
        s->woken = false;
        core_consumer_wake(s->consumer);
    }
    if (s->queues != NULL)
        queue_script_wake(s->queues);
    collect(s);
}

static void deliver_bytes(struct scenario *s, const uint8_t *data, size_t size)
{
    while (size > 0 && s->up < CORE_MAX_CONNECTIONS && s->links[s->up] == LINK_UP) {
        unsigned char *into;
        size_t space;
        core_receive_buffer(s->core, s->up, &into, &space);
        ASSERT(space > 0);
        size_t part = space < size ? space : size;
        memcpy(into, data, part);
        core_received(s->core, s->up, part);
        data += part;
        size -= part;
    }
}

static void send_frame(struct scenario *s, uint16_t type, uint16_t flags, uint64_t correlation,
                       struct input header, struct input payload)
{
    struct bytes frame;
    bytes_init(&frame);
    frame_head_encode(bytes_extend(&frame, FRAME_HEAD_SIZE), type, flags, correlation, header.size,
                      payload.size);
    bytes_append(&frame, header.data, header.size);
    bytes_append(&frame, payload.data, payload.size);
    deliver_bytes(s, frame.data, frame.size);
    bytes_close(&frame);
}

static void send_message(struct scenario *s, uint16_t type, uint16_t flags, uint64_t correlation,
                         const ProtobufCMessage *m, struct input payload)
{
    struct bytes header;
    bytes_init(&header);
    bytes_reserve(&header, 1);
    protobuf_c_message_pack(m, bytes_extend(&header, protobuf_c_message_get_packed_size(m)));
    send_frame(s, type, flags, correlation, (struct input){header.data, header.size}, payload);
    bytes_close(&header);
}

/* ---- valid responses ---- */

/* The first id belongs to the member's topic, and the second to all other topics. */
static uint8_t topic_ids[][CORE_TOPIC_ID_SIZE] = {{7}, {8}};

static void respond(struct scenario *s, const struct pending *p, const ProtobufCMessage *m)
{
    send_message(s, p->type, FRAME_RESPONSE, p->correlation, m, (struct input){NULL, 0});
}

static void respond_to_metadata(struct scenario *s, const struct pending *p)
{
    Flotilla__MetadataResponse m = FLOTILLA__METADATA_RESPONSE__INIT;
    Flotilla__NodeInfo node = FLOTILLA__NODE_INFO__INIT, *nodes[] = {&node};
    Flotilla__PartitionInfo partitions[PARTITIONS], *partition_list[PARTITIONS];
    Flotilla__TopicInfo topics[8], *topic_list[8];
    char host[] = "node", cluster[] = "fuzz";
    node.id = NODE_ID;
    node.host = host;
    node.port = PORT;
    node.alive = true;
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        flotilla__partition_info__init(&partitions[i]);
        partitions[i].index = i;
        partitions[i].leader_id = NODE_ID;
        partitions[i].leader_epoch = 1;
        partition_list[i] = &partitions[i];
    }
    for (size_t i = 0; i < s->topic_count; i++) {
        flotilla__topic_info__init(&topics[i]);
        topics[i].name = s->topics[i];
        topics[i].id.data = topic_ids[strcmp(s->topics[i], "orders") != 0];
        topics[i].id.len = CORE_TOPIC_ID_SIZE;
        topics[i].partitions = partition_list;
        topics[i].n_partitions = PARTITIONS;
        topic_list[i] = &topics[i];
    }
    m.view = VIEW;
    m.unchanged = s->known_view == VIEW;
    m.cluster_id = cluster;
    m.nodes = nodes;
    m.n_nodes = 1;
    m.topics = topic_list;
    m.n_topics = s->topic_count;
    respond(s, p, &m.base);
}

/* Writes the next SCRAM message of a correct node. Returns true if it is the last one. */
static bool scram_reply(const struct scenario *s, char reply[256])
{
    /* PBKDF2 is too slow to repeat for every input. */
    static struct scram_verifier verifiers[SCRAM_MECHANISMS + 1];
    enum scram_mechanism mechanism =
        s->security.mechanism == MECHANISM_SCRAM_SHA_512 ? SCRAM_SHA_512 : SCRAM_SHA_256;
    struct scram_verifier *v = &verifiers[mechanism];
    uint8_t key[SCRAM_KEY_MAX];
    char transcript[512];
    const char *nonce = strstr(s->client_first, ",r=");
    sprintf(reply, "r=%.64snode,s=c2FsdA==,i=4096", nonce != NULL ? nonce + 3 : "");
    if (s->client_final[0] == 0)
        return false;
    if (v->mechanism != mechanism) {
        v->mechanism = mechanism;
        scram_salt_password(mechanism, "secret", 6, (const uint8_t *)"salt", 4, 4096, key);
        scram_verifier_set_keys(v, key);
    }
    int size = sprintf(transcript, "%s,%s,%s", s->client_first, reply, s->client_final);
    scram_server_signature(v, transcript, (size_t)size, key);
    base64_encode(key, scram_key_size(mechanism), stpcpy(reply, "v="));
    return true;
}

static void respond_to_login(struct scenario *s, const struct pending *p)
{
    Flotilla__AuthenticateResponse m = FLOTILLA__AUTHENTICATE_RESPONSE__INIT;
    char reply[256] = "";
    m.done = !uses_scram(s) || scram_reply(s, reply);
    m.token = (ProtobufCBinaryData){strlen(reply), (uint8_t *)reply};
    m.lifetime_ms = 2000;
    s->is_trusted |= m.done;
    respond(s, p, &m.base);
}

static void send_valid_response(struct scenario *s, const struct pending *p)
{
    Flotilla__HelloResponse hello = FLOTILLA__HELLO_RESPONSE__INIT;
    Flotilla__JoinGroupResponse join = FLOTILLA__JOIN_GROUP_RESPONSE__INIT;
    Flotilla__SubscribeResponse subscribe = FLOTILLA__SUBSCRIBE_RESPONSE__INIT;
    Flotilla__PingResponse other = FLOTILLA__PING_RESPONSE__INIT;
    if (p->type == FRAME_METADATA) {
        respond_to_metadata(s, p);
    } else if (p->type == FRAME_AUTHENTICATE) {
        respond_to_login(s, p);
    } else if (p->type == FRAME_HELLO) {
        char *mechanism = (char *)(uintptr_t)client_security_mechanism(&s->security);
        hello.mechanisms = &mechanism;
        hello.n_mechanisms = s->security.mechanism != MECHANISM_AUTO;
        hello.version = FRAME_PROTOCOL_MAX;
        hello.node_id = NODE_ID;
        respond(s, p, &hello.base);
    } else if (p->type == FRAME_JOIN_GROUP) {
        join.member_epoch = 1;
        join.heartbeat_interval_ms = 100;
        respond(s, p, &join.base);
    } else if (p->type == FRAME_SUBSCRIBE) {
        subscribe.high_watermark = s->next_offset + RECORDS;
        respond(s, p, &subscribe.base);
    } else {
        respond(s, p, &other.base);
    }
}

static bool take_pending(struct scenario *s, struct pending *out)
{
    if (s->pending_count == 0)
        return false;
    *out = s->pending[0];
    s->pending_count--;
    memmove(s->pending, s->pending + 1, s->pending_count * sizeof(*s->pending));
    return true;
}

/* ---- pushes ---- */

static void assign(struct scenario *s, uint8_t bits)
{
    Flotilla__GroupAssignment m = FLOTILLA__GROUP_ASSIGNMENT__INIT;
    Flotilla__GroupPartitions list = FLOTILLA__GROUP_PARTITIONS__INIT, *lists[] = {&list};
    uint32_t numbers[PARTITIONS];
    char group[] = "g1";
    list.topic_id.data = topic_ids[0];
    list.topic_id.len = CORE_TOPIC_ID_SIZE;
    list.partitions = numbers;
    for (uint32_t i = 0; i < PARTITIONS; i++)
        if ((bits >> i & 1) != 0)
            numbers[list.n_partitions++] = i;
    m.group = group;
    m.member_id = s->member_id;
    m.member_epoch = 2 + bits / 16;
    m.assigned = lists;
    m.n_assigned = 1;
    m.stable = true;
    send_message(s, FRAME_GROUP_ASSIGNMENT, 0, 0, &m.base, (struct input){NULL, 0});
}

/* Pushes one batch. For a quarter of the values of `choice`, one bit of the batch is flipped. */
static void push_records(struct scenario *s, uint8_t choice)
{
    Flotilla__Push m = FLOTILLA__PUSH__INIT;
    struct bytes batch;
    bytes_init(&batch);
    bytes_append(&batch, s->batch.data, s->batch.size);
    batch_stamp(batch.data, s->next_offset, 1);
    if (choice % 4 == 3)
        batch.data[choice * 131u % batch.size] ^= (uint8_t)(1u << choice % 8);
    s->next_offset += RECORDS;
    m.subscription = s->subscription;
    m.high_watermark = m.next_offset = s->next_offset;
    send_message(s, FRAME_PUSH, 0, 0, &m.base, (struct input){batch.data, batch.size});
    bytes_close(&batch);
}

static void send_arbitrary_frame(struct scenario *s, struct input *in)
{
    uint16_t type = (uint16_t)(take(in) % (s->queues != NULL ? FRAME_PEER_HELLO : 40));
    uint16_t flags = take(in) % 4;
    uint64_t correlation = take(in);
    struct input header = take_some(in), payload = take_some(in);
    send_frame(s, type, flags, correlation, header, payload);
}

/* ---- the application ---- */

static void poll_all(struct scenario *s)
{
    struct flotilla_batch *batch;
    struct inbox_rebalance *r;
    while ((r = inbox_take_rebalance(s->inbox, 0)) != NULL)
        inbox_end_rebalance(s->inbox, r);
    while ((batch = inbox_poll(s->inbox, 0)) != NULL) {
        const struct flotilla_record *record;
        volatile unsigned char touched = 0;
        while ((record = flotilla_batch_next(batch)) != NULL)
            for (size_t i = 0; i < record->value_size; i++)
                touched ^= ((const unsigned char *)record->value)[i];
        (void)touched;
        flotilla_batch_release(batch);
    }
}

static void on_end(void *data, int status, const char *message)
{
    struct scenario *s = data;
    (void)status;
    ASSERT(s->open_calls > 0 && message != NULL);
    s->open_calls--;
}

static void join(struct scenario *s, const char *pattern)
{
    static const char *const topics[] = {"orders"};
    const struct core_join how = {
        .topics = topics, .topic_count = 1, .pattern = pattern, .queues_rebalances = true};
    core_consumer_join(s->consumer, &how);
}

static void call(struct scenario *s, uint8_t which)
{
    const struct core_commit all = {.timeout_ns = 1000 * MS, .cb = on_end, .data = s};
    struct core_commit one = {.topic = "orders", .partition = which % 8, .offset = which};
    const struct core_leave leave = {.timeout_ns = 500 * MS, .cb = on_end, .data = s};
    if (s->open_calls == OPEN_CALLS_MAX)
        return;
    one.timeout_ns = 1000 * MS;
    one.metadata = "by hand";
    one.cb = on_end;
    one.data = s;
    switch (which % 6) {
    case 0:
    case 1:
        s->open_calls++;
        core_consumer_commit(s->consumer, which % 6 == 0 ? &all : &one);
        break;
    case 2:
        s->open_calls++;
        core_consumer_leave(s->consumer, &leave);
        break;
    case 3:
        core_consumer_subscribe(s->consumer, "orders", which % PARTITIONS, FLOTILLA_START_COMMITTED, 0);
        break;
    default:
        join(s, which % 6 == 4 ? "order*" : NULL);
    }
}

/* ---- running a script ---- */

static void make_batch(struct bytes *out)
{
    struct batch_builder builder;
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    batch_builder_init(&builder);
    bytes_init(out);
    for (int i = 0; i < RECORDS; i++)
        batch_builder_add(&builder, 1000 + i, "key", 3, "value", 5, NULL, 0);
    batch_builder_finish(&builder, &options, out);
    batch_builder_close(&builder);
}

static void scenario_open(struct scenario *s, int mechanism)
{
    const struct core_io io = {.data = s,
                               .connect = on_connect,
                               .output = on_output,
                               .close = on_close,
                               .random = on_random,
                               .read_secret = on_read_secret};
    const struct inbox_hooks hooks = {.data = s, .wake = wake};
    memset(s, 0, sizeof(*s));
    s->now = 1000 * MS;
    s->up = CORE_MAX_CONNECTIONS;
    bytes_init(&s->sent);
    make_batch(&s->batch);
    client_settings_from(&s->settings, NULL);
    snprintf(s->settings.group, sizeof(s->settings.group), "g1");
    s->core = core_create(&s->settings, &io, 1, s->now);
    s->security = (struct client_security){.tls = true, .mechanism = mechanism, .user = "alice"};
    core_set_security(s->core, &s->security);
    core_add_bootstrap(s->core, "node", PORT);
    s->inbox = inbox_create(&hooks);
    s->consumer = core_consumer_create(s->core, &s->settings, s->inbox);
}

static void scenario_close(struct scenario *s)
{
    if (s->queues != NULL)
        queue_script_close(s->queues);
    core_consumer_destroy(s->consumer);
    core_stop(s->core);
    for (uint32_t i = 0; i < s->link_end; i++)
        if (s->links[i] != LINK_NONE)
            disconnect(s, i, ERR_CLOSED);
    ASSERT(s->open_calls == 0);
    poll_all(s);
    inbox_destroy(s->inbox);
    core_destroy(s->core);
    bytes_close(&s->sent);
    bytes_close(&s->batch);
}

/* Performs the steps that have another meaning with queues. Returns false for the others. */
static bool queue_step(struct scenario *s, enum step kind, struct input *in)
{
    if (kind == STEP_CALL) {
        queue_script_send(s->queues, take(in));
    } else if (kind == STEP_POLL) {
        queue_script_receive(s->queues, take(in));
    } else if (kind == STEP_RECORDS || kind == STEP_ASSIGN) {
        uint8_t choice = take(in);
        struct input extra = kind == STEP_ASSIGN ? take_some(in) : (struct input){NULL, 0};
        struct bytes frame = {0};
        queue_script_push(s->queues, choice, extra.data, extra.size, &frame);
        deliver_bytes(s, frame.data, frame.size);
        bytes_close(&frame);
    } else {
        return false;
    }
    return true;
}

static void step(struct scenario *s, struct input *in)
{
    enum step kind = take(in) % STEPS;
    struct pending p;
    struct input some;
    uint64_t ms;
    if (s->queues != NULL && queue_step(s, kind, in))
        return;
    switch (kind) {
    case STEP_RESPONSE:
        if (take_pending(s, &p))
            send_valid_response(s, &p);
        break;
    case STEP_BAD_RESPONSE:
        some = take_some(in);
        if (take_pending(s, &p))
            send_frame(s, p.type, FRAME_RESPONSE, p.correlation, some, (struct input){NULL, 0});
        break;
    case STEP_ASSIGN:
        assign(s, take(in));
        break;
    case STEP_RECORDS:
        push_records(s, take(in));
        break;
    case STEP_FRAME:
        send_arbitrary_frame(s, in);
        break;
    case STEP_BYTES:
        some = take_some(in);
        deliver_bytes(s, some.data, some.size);
        break;
    case STEP_TIME:
        ms = take(in);
        s->now += ms * ms * MS;
        core_advance(s->core, s->now);
        break;
    case STEP_DISCONNECT:
        if (s->up < CORE_MAX_CONNECTIONS)
            disconnect(s, s->up, ERR_CONNECTION_LOST);
        break;
    case STEP_POLL:
        poll_all(s);
        break;
    default:
        call(s, take(in));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct scenario *s = malloc(sizeof(*s));
    struct input in = {data, size};
    ASSERT(s != NULL);
    scenario_open(s, size > 0 && data[0] >= LOGIN_SCRIPT ? MECHANISM_SCRAM_SHA_256 + take(&in) - LOGIN_SCRIPT
                                                         : MECHANISM_AUTO);
    if (size > 0 && data[0] == QUEUE_SCRIPT) {
        take(&in);
        s->queues = queue_script_open(s->core, &s->now);
    } else {
        join(s, NULL);
    }
    for (int i = 0; i < STEPS_MAX && in.size > 0; i++) {
        step(s, &in);
        serve_links(s);
    }
    scenario_close(s);
    free(s);
    return 0;
}
