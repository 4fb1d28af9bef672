/* Implements the model broker's logs, sessions and request handlers; see helper_broker.h. */
#include "tests/unit/client/helper_broker.h"
#include "proto/crc32c.h"
#include "proto/node_id.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char offsets_topic[] = "__consumer_offsets", transactions_topic[] = "__transaction_state";

static void partition_init(struct broker_partition *p, uint32_t leader)
{
    memset(p, 0, sizeof(*p));
    p->leader = leader;
    p->epoch = 1;
    p->pending = -1;
    for (int i = 0; i < 4; i++)
        p->committed[i] = -1;
}

void broker_init(struct broker *b, uint32_t partitions)
{
    memset(b, 0, sizeof(*b));
    strcpy(b->topic, "orders");
    memset(b->topic_id, 7, sizeof(b->topic_id));
    memset(b->offsets_id, 8, sizeof(b->offsets_id));
    b->topic_exists = true;
    b->partition_count = partitions;
    b->next_producer_id = 100;
    b->gives_hints = true;
    for (uint32_t i = 0; i < partitions; i++)
        partition_init(&b->partitions[i], 1 + i % BROKER_NODES);
    partition_init(&b->offsets, 1);
    for (uint16_t i = 0; i < BROKER_NODES; i++)
        b->ports[i] = (uint16_t)(BROKER_BASE_PORT + i + 1);
}

void broker_close(struct broker *b)
{
    for (uint32_t i = 0; i < b->partition_count; i++) {
        for (size_t j = 0; j < b->partitions[i].batch_count; j++)
            bytes_close(&b->partitions[i].batches[j].bytes);
        free(b->partitions[i].batches);
    }
}

void broker_recreate_topic(struct broker *b)
{
    broker_close(b);
    b->topic_id[0]++;
    for (uint32_t i = 0; i < b->partition_count; i++)
        partition_init(&b->partitions[i], b->partitions[i].leader);
}

void broker_on_produce(struct broker *b, broker_produce_cb *on_produce, void *data)
{
    b->on_produce = on_produce;
    b->data = data;
}

void broker_move_leader(struct broker *b, uint32_t partition, uint32_t node)
{
    b->partitions[partition].leader = node;
    b->partitions[partition].epoch++;
}

static struct broker_batch *log_append(struct broker_partition *p, const void *data, size_t size,
                                       const struct batch_header *header)
{
    p->batches = realloc(p->batches, (p->batch_count + 1) * sizeof(*p->batches));
    struct broker_batch *batch = &p->batches[p->batch_count++];
    bytes_init(&batch->bytes);
    bytes_append(&batch->bytes, data, size);
    batch_stamp(batch->bytes.data, p->next_offset, p->epoch);
    batch->base_offset = p->next_offset;
    batch->count = header->record_count;
    batch->producer_id = header->producer_id;
    batch->producer_epoch = header->producer_epoch;
    batch->sequence = header->base_sequence;
    p->next_offset += header->record_count;
    return batch;
}

void broker_append(struct broker *b, uint32_t partition, int first, int count, size_t value_size)
{
    struct batch_builder builder;
    struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_header header;
    struct bytes out;
    char *value = calloc(1, value_size + 16);

    batch_builder_init(&builder);
    bytes_init(&out);
    for (int i = 0; i < count; i++) {
        int size = sprintf(value, "%d", first + i);
        batch_builder_add(&builder, 1000 + first + i, NULL, 0, value,
                          (size_t)size > value_size ? (size_t)size : value_size, NULL, 0);
    }
    batch_builder_finish(&builder, &options, &out);
    batch_header_decode(out.data, out.size, out.size, &header);
    log_append(&b->partitions[partition], out.data, out.size, &header);
    bytes_close(&out);
    batch_builder_close(&builder);
    free(value);
}

void broker_append_hole(struct broker *b, uint32_t partition, int count)
{
    b->partitions[partition].next_offset += count;
}

void broker_thin_last_batch(struct broker *b, uint32_t partition, int kept)
{
    enum { CRC_AT = 17, CRC_BEGIN = 21, LENGTH_AT = 8, LENGTH_END = 12, RECORD_COUNT_AT = 57 };
    struct broker_partition *p = &b->partitions[partition];
    struct bytes *bytes = &p->batches[p->batch_count - 1].bytes;
    struct reader r;

    reader_init(&r, bytes->data + BATCH_HEADER_SIZE, bytes->size - BATCH_HEADER_SIZE);
    for (int i = 0; i < kept; i++)
        reader_bytes(&r, (size_t)reader_varint(&r));
    bytes->size -= reader_left(&r);
    store_be32(bytes->data + LENGTH_AT, (uint32_t)(bytes->size - LENGTH_END));
    store_be32(bytes->data + RECORD_COUNT_AT, (uint32_t)kept);
    store_be32(bytes->data + CRC_AT, crc32c(0, bytes->data + CRC_BEGIN, bytes->size - CRC_BEGIN));
}

/* ---- sessions ---- */

void broker_session_init(struct broker_session *s, struct broker *b, uint32_t node)
{
    memset(s, 0, sizeof(*s));
    s->broker = b;
    s->node = node;
}

void broker_session_close(struct broker_session *s)
{
    for (unsigned i = 0; i < s->broker->member_count; i++)
        if (s->broker->members[i].session == s)
            s->broker->members[i].session = NULL;
    bytes_close(&s->input);
    bytes_close(&s->output);
}

/* Two protobuf fields with different wire types, as a future version might send them. */
static const unsigned char later_fields[] = {0xf8, 0x7f, 0x2a, 0xfa, 0x7f, 0x03, 'n', 'e', 'w'};

void broker_session_send(struct broker_session *s, uint16_t type, uint16_t flags, uint64_t correlation,
                         const ProtobufCMessage *m, const void *payload, size_t payload_size)
{
    size_t packed_size = protobuf_c_message_get_packed_size(m);
    size_t later_size = s->broker->is_newer ? sizeof(later_fields) : 0;
    size_t header_size = packed_size + later_size;

    frame_head_encode(bytes_extend(&s->output, FRAME_HEAD_SIZE), type, flags, correlation, header_size,
                      payload_size);
    protobuf_c_message_pack(m, bytes_extend(&s->output, packed_size));
    bytes_append(&s->output, later_fields, later_size);
    bytes_append(&s->output, payload, payload_size);
}

static void send_response(struct broker_session *s, const struct frame_head *head, const ProtobufCMessage *m)
{
    broker_session_send(s, head->type, FRAME_RESPONSE, head->correlation, m, NULL, 0);
}

static struct broker_partition *partition_of(struct broker *b, const ProtobufCBinaryData *id, uint32_t index)
{
    if (!b->topic_exists || id->len != 16 || memcmp(id->data, b->topic_id, 16) != 0 ||
        index >= b->partition_count)
        return NULL;
    return &b->partitions[index];
}

bool broker_check_leader(struct broker_session *s, const struct broker_partition *p, Flotilla__Status *status)
{
    if (p == NULL) {
        status->error = ERR_UNKNOWN_TOPIC;
    } else if (p->leader != s->node) {
        status->error = ERR_NOT_LEADER;
        status->leader_id = s->broker->gives_hints ? p->leader : 0;
        status->leader_epoch = s->broker->gives_hints ? p->epoch : 0;
    }
    return status->error == 0;
}

/* Sends a metadata response whose view token is a checksum of its contents. If the client already has that
 * token, sends only the `unchanged` flag. */
static void send_metadata(struct broker_session *s, const struct frame_head *head, uint64_t known_view,
                          const Flotilla__MetadataResponse *m)
{
    Flotilla__MetadataResponse full = *m;
    Flotilla__MetadataResponse unchanged = FLOTILLA__METADATA_RESPONSE__INIT;
    size_t size = protobuf_c_message_get_packed_size(&m->base);
    uint8_t *packed = malloc(size);

    if (packed == NULL)
        abort();
    protobuf_c_message_pack(&m->base, packed);
    full.view = unchanged.view = 1 + (uint64_t)crc32c(0, packed, size);
    free(packed);
    unchanged.unchanged = known_view == full.view;
    unchanged.may_be_stale = m->may_be_stale;
    s->broker->metadata_unchanged += known_view == full.view;
    send_response(s, head, unchanged.unchanged ? &unchanged.base : &full.base);
}

static void on_metadata(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct broker *b = s->broker;
    Flotilla__MetadataRequest *request = flotilla__metadata_request__unpack(NULL, head->header_length, data);
    Flotilla__MetadataResponse m = FLOTILLA__METADATA_RESPONSE__INIT;
    const uint32_t node_count = BROKER_NODES + b->further_cores;
    Flotilla__NodeInfo *nodes = calloc(node_count, sizeof(*nodes));
    Flotilla__NodeInfo **node_list = calloc(node_count, sizeof(*node_list));
    Flotilla__PartitionInfo partitions[BROKER_MAX_PARTITIONS];
    Flotilla__PartitionInfo *partition_list[BROKER_MAX_PARTITIONS];
    Flotilla__TopicInfo topics[8];
    Flotilla__TopicInfo *topic_list[8];
    Flotilla__Status unknown = FLOTILLA__STATUS__INIT;
    Flotilla__PartitionInfo offsets = FLOTILLA__PARTITION_INFO__INIT;
    Flotilla__PartitionInfo *offsets_list = &offsets;

    b->metadata_requests++;
    m.may_be_stale = b->is_cut_off;
    unknown.error = broker_denies(b, FRAME_METADATA) ? b->access.denial : ERR_UNKNOWN_TOPIC;
    offsets.leader_id = b->offsets.leader;
    offsets.leader_epoch = b->offsets.epoch;
    for (uint32_t i = 0; i < node_count; i++) {
        uint32_t further = i - BROKER_NODES;
        flotilla__node_info__init(&nodes[i]);
        nodes[i].id =
            i < BROKER_NODES ? b->id_offset + i + 1 : node_id_of(further / 63 + 1, further % 63 + 1);
        nodes[i].host = "127.0.0.1";
        nodes[i].port = i < BROKER_NODES ? b->ports[i] : BROKER_BASE_PORT;
        nodes[i].alive = true;
        node_list[i] = &nodes[i];
    }
    for (uint32_t i = 0; i < b->partition_count; i++) {
        flotilla__partition_info__init(&partitions[i]);
        partitions[i].index = i;
        partitions[i].leader_id = b->partitions[i].leader;
        partitions[i].leader_epoch = b->partitions[i].epoch;
        partition_list[i] = &partitions[i];
    }
    for (size_t i = 0; i < request->n_topics && i < 8; i++) {
        flotilla__topic_info__init(&topics[i]);
        topics[i].name = request->topics[i];
        topics[i].id.data = b->topic_id;
        topics[i].id.len = 16;
        topics[i].partitions = partition_list;
        topics[i].n_partitions = b->partition_count;
        if (strcmp(request->topics[i], offsets_topic) == 0 ||
            strcmp(request->topics[i], transactions_topic) == 0) {
            topics[i].partitions = &offsets_list;
            topics[i].n_partitions = 1;
            topics[i].id.data = b->offsets_id;
        } else if (strcmp(request->topics[i], b->topic) != 0 || !b->topic_exists ||
                   broker_denies(b, FRAME_METADATA)) {
            topics[i].status = &unknown;
        }
        topic_list[m.n_topics++] = &topics[i];
    }
    if (request->all_topics && m.n_topics < 8 && !broker_denies(b, FRAME_METADATA)) {
        Flotilla__TopicInfo *topic = &topics[m.n_topics];
        flotilla__topic_info__init(topic);
        topic->name = b->topic;
        topic->id.data = b->topic_id;
        topic->id.len = 16;
        topic->partitions = partition_list;
        topic->n_partitions = b->partition_count;
        topic_list[m.n_topics++] = topic;
    }
    m.cluster_id = "model";
    m.founding_id = b->founding_ids[s->node - 1];
    m.nodes = node_list;
    m.n_nodes = node_count;
    m.topics = topic_list;
    send_metadata(s, head, request->known_view, &m);
    free(nodes);
    free(node_list);
    flotilla__metadata_request__free_unpacked(request, NULL);
}

/* Checks an idempotent producer's sequence number like a real leader. Returns 0 to append, 1 for a duplicate,
 * or a negative error. */
static int check_sequence(const struct broker *b, const struct broker_partition *p,
                          const struct batch_header *h, int64_t *base_offset)
{
    int32_t expected = b->is_lenient ? h->base_sequence : 0;

    if (h->producer_id < 0)
        return 0;
    for (size_t i = 0; i < p->batch_count; i++) {
        const struct broker_batch *batch = &p->batches[i];
        if (batch->producer_id != h->producer_id || batch->producer_epoch < h->producer_epoch)
            continue;
        if (batch->producer_epoch > h->producer_epoch)
            return ERR_FENCED_PRODUCER;
        expected = batch->sequence + batch->count;
        if (batch->sequence == h->base_sequence) {
            *base_offset = batch->base_offset;
            return 1;
        }
    }
    return h->base_sequence == expected ? 0 : ERR_OUT_OF_ORDER_SEQUENCE;
}

struct record_errors {
    size_t count;
    Flotilla__RecordError *pointers[BROKER_RECORD_ERRORS], items[BROKER_RECORD_ERRORS];
    char messages[BROKER_RECORD_ERRORS][32];
};

static int check_contract(const struct broker *b, const uint8_t *batch, size_t size,
                          struct record_errors *errors)
{
    struct batch_reader reader;
    struct record record;

    if (batch_reader_init(&reader, batch, size, BATCH_MAX_SIZE) != 0)
        return ERR_CORRUPT;
    while (errors->count < BROKER_RECORD_ERRORS && batch_reader_next(&reader, &record) > 0) {
        char number[16];
        snprintf(number, sizeof(number), "%.*s", (int)record.value_size, record.value);
        if (!b->violates(atoi(number)))
            continue;
        Flotilla__RecordError *m = errors->pointers[errors->count] = &errors->items[errors->count];
        flotilla__record_error__init(m);
        m->index = (uint32_t)record.offset + b->record_error_shift;
        m->message = errors->messages[errors->count++];
        snprintf(m->message, sizeof(errors->messages[0]), "$[%s] is wrong", number);
    }
    batch_reader_close(&reader);
    return errors->count > 0 ? ERR_CONTRACT_VIOLATED : 0;
}

static void on_produce(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct broker *b = s->broker;
    Flotilla__ProduceRequest *request = flotilla__produce_request__unpack(NULL, head->header_length, data);
    Flotilla__ProduceResponse m = FLOTILLA__PRODUCE_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    struct broker_partition *p = partition_of(b, &request->topic_id, request->partition);
    const uint8_t *payload = data + head->header_length;
    size_t size = frame_payload_size(head);
    struct batch_header h;
    struct record_errors errors = {0};
    int verdict = 0;

    b->produce_requests++;
    struct batch_timestamps timestamps;
    int rc = batch_validate(payload, size, &h, NULL);
    if (rc == 0 && batch_codec_of(&h) == BATCH_NONE)
        rc = batch_validate_records(&h, (const unsigned char *)payload + BATCH_HEADER_SIZE,
                                    size - BATCH_HEADER_SIZE, &timestamps, NULL);
    if (rc == 0 && b->on_produce != NULL)
        verdict = b->on_produce(b, request->partition, &h);
    if (rc == 0 && verdict >= 0 && b->violates != NULL)
        rc = check_contract(b, payload, size, &errors);
    m.record_errors = errors.pointers;
    m.n_record_errors = errors.count;
    if (verdict == BROKER_LOSE_REQUEST) {
        s->cut = true;
    } else if (verdict == BROKER_IGNORE_REQUEST) {
        request->acks = 0;
    } else if (rc != 0 || verdict < 0) {
        status.error = rc != 0 ? rc : verdict;
    } else if (broker_check_leader(s, p, &status)) {
        rc = check_sequence(b, p, &h, &m.base_offset);
        if (rc == 0)
            m.base_offset = log_append(p, payload, size, &h)->base_offset;
        else if (rc < 0)
            status.error = rc;
        s->cut = verdict == BROKER_LOSE_RESPONSE;
    }
    m.status = &status;
    m.durability = request->acks;
    m.log_append_time_ms = -1;
    if (!s->cut && request->acks != 0)
        send_response(s, head, &m.base);
    flotilla__produce_request__free_unpacked(request, NULL);
}

static void on_list_offset(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__ListOffsetRequest *request =
        flotilla__list_offset_request__unpack(NULL, head->header_length, data);
    Flotilla__ListOffsetResponse m = FLOTILLA__LIST_OFFSET_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    const struct broker_partition *p = partition_of(s->broker, &request->topic_id, request->partition);

    s->broker->list_offset_requests++;
    m.status = &status;
    m.end_offset = p != NULL ? p->next_offset : -1;
    if (broker_check_leader(s, p, &status))
        m.offset = request->timestamp_ms == -2   ? p->start_offset
                   : request->timestamp_ms == -1 ? p->next_offset
                                                 : -1;
    send_response(s, head, &m.base);
    flotilla__list_offset_request__free_unpacked(request, NULL);
}

static void on_subscribe(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__SubscribeRequest *request =
        flotilla__subscribe_request__unpack(NULL, head->header_length, data);
    Flotilla__SubscribeResponse m = FLOTILLA__SUBSCRIBE_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    const struct broker_partition *p = partition_of(s->broker, &request->topic_id, request->partition);

    s->broker->subscribe_requests++;
    m.status = &status;
    if (broker_check_leader(s, p, &status)) {
        m.log_start_offset = p->start_offset;
        if (request->offset < p->start_offset || request->offset > p->next_offset)
            status.error = ERR_OFFSET_OUT_OF_RANGE;
    }
    if (s->broker->is_lenient && request->offset > 0)
        request->offset--;
    if (status.error == 0) {
        m.high_watermark = p->next_offset;
        m.skips = (int64_t *)(uintptr_t)p->skip;
        m.n_skips = p->skip[1] > 0 ? 2 : 0;
        for (int i = 0; i < BROKER_SUBSCRIPTIONS; i++) {
            if (s->subscriptions[i].active)
                continue;
            s->subscriptions[i] = (struct broker_subscription){true,
                                                               request->subscription,
                                                               request->partition,
                                                               request->offset,
                                                               (int64_t)request->credit_bytes,
                                                               p->next_offset};
            s->broker->credit_bytes += request->credit_bytes;
            break;
        }
    }
    send_response(s, head, &m.base);
    flotilla__subscribe_request__free_unpacked(request, NULL);
}

static struct broker_subscription *subscription_find(struct broker_session *s, uint64_t id)
{
    for (int i = 0; i < BROKER_SUBSCRIPTIONS; i++)
        if (s->subscriptions[i].active && s->subscriptions[i].id == id)
            return &s->subscriptions[i];
    return NULL;
}

static void on_credit(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__Credit *m = flotilla__credit__unpack(NULL, head->header_length, data);
    struct broker_subscription *sub = subscription_find(s, m->subscription);

    if (sub != NULL)
        sub->credit += (int64_t)m->bytes;
    s->broker->credit_bytes += m->bytes;
    flotilla__credit__free_unpacked(m, NULL);
}

static void on_unsubscribe(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__UnsubscribeRequest *request =
        flotilla__unsubscribe_request__unpack(NULL, head->header_length, data);
    Flotilla__UnsubscribeResponse m = FLOTILLA__UNSUBSCRIBE_RESPONSE__INIT;
    struct broker_subscription *sub = subscription_find(s, request->subscription);

    if (sub != NULL)
        sub->active = false;
    send_response(s, head, &m.base);
    flotilla__unsubscribe_request__free_unpacked(request, NULL);
}

/* Returns 0 if the sender may commit these offsets, otherwise the error to respond with. */
static int check_member(struct broker *b, const Flotilla__CommitOffsetsRequest *request)
{
    const struct broker_member *member = broker_member_find(b, request->member_id);
    int error = 0;

    if (request->member_id[0] != '\0' && (member == NULL || !member->is_known))
        error = ERR_UNKNOWN_MEMBER;
    if (error == 0 && member != NULL && request->member_epoch < member->joined_epoch)
        error = ERR_FENCED_MEMBER;
    for (size_t i = 0; error == 0 && member != NULL && i < request->n_offsets; i++)
        if ((broker_member_holds(member) >> request->offsets[i]->partition & 1) == 0)
            error = ERR_FENCED_MEMBER;
    b->commits_rejected += error != 0;
    return error;
}

static void on_commit(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__CommitOffsetsRequest *request =
        flotilla__commit_offsets_request__unpack(NULL, head->header_length, data);
    Flotilla__CommitOffsetsResponse m = FLOTILLA__COMMIT_OFFSETS_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;

    m.status = &status;
    if (broker_check_leader(s, &s->broker->offsets, &status))
        status.error =
            s->broker->commit_error != 0 ? s->broker->commit_error : check_member(s->broker, request);
    for (size_t i = 0; status.error == 0 && i < request->n_offsets; i++) {
        if (memcmp(request->offsets[i]->topic_id.data, s->broker->topic_id, 16) != 0)
            continue; /* Ignores offsets of a deleted topic. */
        struct broker_partition *p = &s->broker->partitions[request->offsets[i]->partition];
        if (request->transactional_id[0] != '\0')
            p->pending = request->offsets[i]->offset;
        else
            p->committed[request->group[1] - '0'] = request->offsets[i]->offset;
        snprintf(s->broker->metadata, sizeof(s->broker->metadata), "%s", request->offsets[i]->metadata);
        s->broker->metadata_size += strlen(request->offsets[i]->metadata);
    }
    send_response(s, head, &m.base);
    flotilla__commit_offsets_request__free_unpacked(request, NULL);
}

static void on_fetch_offsets(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct broker *b = s->broker;
    Flotilla__FetchOffsetsRequest *request =
        flotilla__fetch_offsets_request__unpack(NULL, head->header_length, data);
    Flotilla__FetchOffsetsResponse m = FLOTILLA__FETCH_OFFSETS_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__CommitOffset offsets[BROKER_MAX_PARTITIONS];
    Flotilla__CommitOffset *list[BROKER_MAX_PARTITIONS];

    b->fetch_offsets_requests++;
    m.status = &status;
    m.offsets = list;
    if (broker_check_leader(s, &b->offsets, &status)) {
        for (uint32_t i = 0; i < b->partition_count; i++) {
            if (b->partitions[i].committed[request->group[1] - '0'] < 0)
                continue;
            Flotilla__CommitOffset *o = &offsets[m.n_offsets];
            flotilla__commit_offset__init(o);
            o->topic_id.data = b->topic_id;
            o->topic_id.len = 16;
            o->partition = i;
            o->offset = b->partitions[i].committed[request->group[1] - '0'];
            list[m.n_offsets++] = o;
        }
        m.unstable_partitions = request->stable_partitions;
        for (size_t i = 0; i < request->n_stable_partitions; i++)
            if (b->partitions[request->stable_partitions[i]].pending >= 0)
                m.unstable_partitions[m.n_unstable_partitions++] = request->stable_partitions[i];
    }
    send_response(s, head, &m.base);
    flotilla__fetch_offsets_request__free_unpacked(request, NULL);
}

/* Rejects an unsupported request and keeps the connection open, like a real node. */
static void reject_unsupported(struct broker_session *s, const struct frame_head *head)
{
    char message[] = "this node does not know requests of that type";
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__PingResponse m = FLOTILLA__PING_RESPONSE__INIT;

    status.error = ERR_UNSUPPORTED;
    status.message = message;
    m.status = &status;
    broker_session_send(s, FRAME_ERROR, FRAME_RESPONSE, head->correlation, &m.base, NULL, 0);
}

static void on_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    Flotilla__HelloResponse hello = FLOTILLA__HELLO_RESPONSE__INIT;
    Flotilla__InitProducerResponse init = FLOTILLA__INIT_PRODUCER_RESPONSE__INIT;
    Flotilla__PingResponse ping = FLOTILLA__PING_RESPONSE__INIT;
    Flotilla__ClusterStatusResponse cluster = FLOTILLA__CLUSTER_STATUS_RESPONSE__INIT;

    if (broker_access_frame(s, head, data))
        return;
    if (head->type == s->broker->unknown_type) {
        reject_unsupported(s, head);
        return;
    }
    switch (head->type) {
    case FRAME_HELLO:
        hello.version = 1;
        hello.node_id = s->broker->id_offset + s->node;
        hello.cluster_id = "model";
        hello.founding_id = s->broker->founding_ids[s->node - 1];
        broker_access_hello(s, &hello);
        send_response(s, head, &hello.base);
        break;
    case FRAME_METADATA:
        on_metadata(s, head, data);
        break;
    case FRAME_INIT_PRODUCER:
        init.producer_id = s->broker->next_producer_id++;
        send_response(s, head, &init.base);
        break;
    case FRAME_PRODUCE:
        on_produce(s, head, data);
        break;
    case FRAME_LIST_OFFSET:
        on_list_offset(s, head, data);
        break;
    case FRAME_SUBSCRIBE:
        on_subscribe(s, head, data);
        break;
    case FRAME_CREDIT:
        on_credit(s, head, data);
        break;
    case FRAME_UNSUBSCRIBE:
        on_unsubscribe(s, head, data);
        break;
    case FRAME_COMMIT_OFFSETS:
        on_commit(s, head, data);
        break;
    case FRAME_FETCH_OFFSETS:
        on_fetch_offsets(s, head, data);
        break;
    case FRAME_CALL: /* The model knows only createTopic, and closes the connection on other operations. */
        if (s->broker->on_call != NULL) {
            s->broker->on_call(s, head, data);
            break;
        }
        s->cut = memmem(data, head->header_length, "createTopic", strlen("createTopic")) == NULL;
        s->broker->topic_exists |= !s->cut;
        if (!s->cut)
            send_response(s, head, &ping.base);
        break;
    case FRAME_CLUSTER_STATUS:
        cluster.controller_id = s->broker->status_requests++ == 0 ? 0 : 2;
        cluster.metadata_missing = cluster.controller_id == 0;
        send_response(s, head, &cluster.base);
        break;
    case FRAME_PING:
        s->broker->pings++;
        send_response(s, head, &ping.base);
        break;
    default:
        if (head->type >= FRAME_QUEUE_SEND && s->broker->on_queue_frame != NULL)
            s->broker->on_queue_frame(s, head, data);
        else
            s->cut = !broker_group_frame(s, head, data);
    }
}

void broker_session_input(struct broker_session *s, const void *data, size_t size)
{
    struct frame_head head;
    size_t at = 0;

    bytes_append(&s->input, data, size);
    while (!s->cut && s->input.size - at >= FRAME_HEAD_SIZE &&
           frame_head_decode(s->input.data + at, FRAME_MAX_SIZE, &head) == 0 &&
           s->input.size - at >= frame_size(&head)) {
        on_frame(s, &head, s->input.data + at + FRAME_HEAD_SIZE);
        at += frame_size(&head);
    }
    if (at > 0)
        memmove(s->input.data, s->input.data + at, s->input.size - at);
    s->input.size -= at;
    broker_session_push(s);
}

static void push_batch(struct broker_session *s, struct broker_subscription *sub,
                       const struct broker_partition *p, const struct broker_batch *batch)
{
    Flotilla__Push m = FLOTILLA__PUSH__INIT;
    size_t size = batch != NULL ? batch->bytes.size : 0;

    if (batch != NULL)
        sub->offset = batch->base_offset + batch->count;
    m.subscription = sub->id;
    m.high_watermark = p->next_offset;
    m.next_offset = sub->offset;
    sub->credit -= (int64_t)size;
    sub->sent_high_watermark = p->next_offset;
    s->broker->pushed_bytes += size;
    broker_session_send(s, FRAME_PUSH, 0, 0, &m.base, batch != NULL ? batch->bytes.data : NULL, size);
}

static void push_subscription(struct broker_session *s, struct broker_subscription *sub)
{
    const struct broker_partition *p = &s->broker->partitions[sub->partition];
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__Push m = FLOTILLA__PUSH__INIT;

    if (broker_denies(s->broker, FRAME_SUBSCRIBE))
        status.error = s->broker->access.denial;
    else
        status.error = s->broker->read_error;
    if (!broker_check_leader(s, p, &status) || status.error != 0) {
        m.status = &status;
        m.subscription = sub->id;
        sub->active = false;
        broker_session_send(s, FRAME_PUSH, 0, 0, &m.base, NULL, 0);
        return;
    }
    for (size_t i = 0; i < p->batch_count && sub->credit > 0; i++)
        if (p->batches[i].base_offset + p->batches[i].count > sub->offset)
            push_batch(s, sub, p, &p->batches[i]);
    bool ends_in_hole = sub->credit > 0 && sub->offset < p->next_offset;
    if (ends_in_hole)
        sub->offset = p->next_offset;
    if (ends_in_hole || sub->sent_high_watermark != p->next_offset)
        push_batch(s, sub, p, NULL);
}

void broker_session_push(struct broker_session *s)
{
    for (int i = 0; i < BROKER_SUBSCRIPTIONS && !s->cut; i++)
        if (s->subscriptions[i].active)
            push_subscription(s, &s->subscriptions[i]);
}
