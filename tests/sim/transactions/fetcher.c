/* Fetches the transactional topics and applies the isolation level; see fetcher.h. */
#include "tests/sim/transactions/fetcher.h"
#include "tests/sim/checkers/pauses.h"
#include <inttypes.h>

enum { BATCH_MAX_BYTES = 1024 * 1024, ABORTING_MAX = 16 };

/* ---- aborted transactions ---- */

/* The processing of one partition of a response. No state carries over to the next response. */
struct scan {
    struct txn_fetcher *fetcher;
    unsigned partition;
    const struct kafka_fetch_response_partition *result;
    int32_t next_aborted;           /* The first entry of the list that has not begun yet. */
    int64_t aborting[ABORTING_MAX]; /* The producers whose batches are skipped until their abort marker. */
    unsigned aborting_count;
};

static unsigned find_aborting(const struct scan *s, int64_t producer_id)
{
    unsigned i = 0;
    while (i < s->aborting_count && s->aborting[i] != producer_id)
        i++;
    return i;
}

/* The Java client sorts the list, but other clients depend on its order. */
static void begin_aborted_up_to(struct scan *s, int64_t offset)
{
    for (; s->next_aborted < s->result->aborted_transactions.count; s->next_aborted++) {
        const struct kafka_fetch_response_aborted_transaction *aborted =
            &s->result->aborted_transactions.items[s->next_aborted];
        if (aborted->first_offset > offset)
            return;
        if (find_aborting(s, aborted->producer_id) == s->aborting_count && s->aborting_count < ABORTING_MAX)
            s->aborting[s->aborting_count++] = aborted->producer_id;
    }
}

/* ---- batches ---- */

/* These three functions return false if the batch is corrupt. */
static bool consume_marker(struct scan *s, const unsigned char *data, const struct batch_header *header)
{
    struct marker *marker = &s->fetcher->history->markers[s->partition];
    if (marker_decode(data, header->size, marker) != 0)
        return false;
    unsigned i = find_aborting(s, header->producer_id);
    if (!marker->commits && i < s->aborting_count)
        s->aborting[i] = s->aborting[--s->aborting_count];
    return true;
}

static bool consume_records(struct scan *s, const unsigned char *data, const struct batch_header *header)
{
    struct txn_fetcher *f = s->fetcher;
    bool is_aborted = find_aborting(s, header->producer_id) < s->aborting_count;
    struct batch_reader reader;
    struct record record;
    int rv;
    if (batch_reader_init(&reader, data, header->size, BATCH_MAX_BYTES) != 0)
        return false;
    while ((rv = batch_reader_next(&reader, &record)) > 0) {
        struct txn_record *r = txn_history_fetched(f->history, s->partition, &record);
        if (r == NULL || record.offset < f->offsets[s->partition])
            continue;
        if (f->options.reads_committed)
            txn_history_read(f->history, r, is_aborted ? TXN_ABORTED : TXN_COMMITTED);
        if (!is_aborted && f->options.reads_committed && f->options.on_record == NULL)
            pauses_progress(f->client->options.history->pauses, CLIENT_COMMITTED_READER, "of all partitions");
        if (!is_aborted && f->options.on_record != NULL)
            f->options.on_record(f->options.data, r);
    }
    batch_reader_close(&reader);
    model_count(f->client, is_aborted                   ? "txn_batches_skipped"
                           : f->options.reads_committed ? "txn_batches_read_committed"
                                                        : "txn_batches_read_uncommitted");
    return rv == 0;
}

static bool consume_batch(struct scan *s, const unsigned char *data, const struct batch_header *header)
{
    struct txn_fetcher *f = s->fetcher;
    struct txn_partition from = txn_partitions[s->partition];
    int64_t *position = &f->offsets[s->partition], last = header->base_offset + header->last_offset_delta;
    struct history *h = f->client->options.history;
    const char *topic = txn_topic_names[from.topic];
    if (rank_of(h, topic, (unsigned)from.index, header->base_offset) >
            rank_of(h, topic, (unsigned)from.index, *position) ||
        last < *position)
        model_fail(f->client, "Fetch of %s/%d at offset %" PRId64 " continues at %" PRId64,
                   txn_topic_names[from.topic], from.index, *position, header->base_offset);
    if (f->options.reads_committed && last >= s->result->last_stable_offset)
        model_fail(f->client,
                   "Fetch of %s/%d returns offset %" PRId64 ", but the last stable offset is %" PRId64,
                   txn_topic_names[from.topic], from.index, last, s->result->last_stable_offset);
    if (f->options.reads_committed)
        begin_aborted_up_to(s, last);
    if (!batch_crc_ok(data, header) ||
        !(batch_is_marker(header) ? consume_marker : consume_records)(s, data, header))
        return false;
    *position = last + 1;
    return true;
}

/* The protocol allows the last batch to be cut off. */
static void consume(struct scan *s)
{
    struct kafka_bytes records = s->result->records;
    struct batch_header header;
    for (int32_t at = 0; records.size - at >= BATCH_HEADER_SIZE; at += (int32_t)header.size) {
        size_t left = (size_t)(records.size - at);
        bool is_valid = batch_header_decode(records.data + at, left, BATCH_MAX_BYTES, &header) == 0;
        if (is_valid && header.size > left)
            return;
        if (!is_valid || !consume_batch(s, records.data + at, &header)) {
            model_fail(s->fetcher->client, "Fetch returns a corrupt batch of a transaction");
            return;
        }
    }
}

/* ---- responses ---- */

static void retry_at_leader(struct txn_fetcher *f, unsigned partition)
{
    f->read_replicas[partition] = 0;
    f->retry_ms[partition] = model_backoff_deadline_ms(f->client);
    model_client_refresh_metadata(f->client);
}

static void handle_partition(struct txn_fetcher *f, unsigned partition,
                             const struct kafka_fetch_response_partition *result)
{
    model_count_error(f->client, KAFKA_API_FETCH, result->error_code);
    switch (result->error_code) {
    case KAFKA_ERR_NONE:
        if (f->read_replicas[partition] != 0 && result->records.size > 0)
            model_count(f->client, "txn_follower_fetches");
        if (result->preferred_read_replica > 0)
            f->read_replicas[partition] = result->preferred_read_replica;
        consume(&(struct scan){.fetcher = f, .partition = partition, .result = result});
        break;
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_REPLICA_NOT_AVAILABLE:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
    case KAFKA_ERR_FENCED_LEADER_EPOCH:
    case KAFKA_ERR_UNKNOWN_LEADER_EPOCH:
    case KAFKA_ERR_OFFSET_NOT_AVAILABLE:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case KAFKA_ERR_UNKNOWN_TOPIC_ID:
    case KAFKA_ERR_UNKNOWN_SERVER_ERROR:
        retry_at_leader(f, partition);
        break;
    default:
        model_fail_on_error(f->client, KAFKA_API_FETCH, result->error_code);
        break;
    }
}

static const struct kafka_fetch_response_partition *
find_result(const struct txn_fetcher *f, const struct kafka_fetch_response *m, struct txn_partition wanted)
{
    for (int32_t i = 0; m != NULL && i < m->responses.count; i++) {
        const struct kafka_fetch_response_topic *t = &m->responses.items[i];
        if (model_client_find_topic(f->client, t->topic, t->topic_id) != (int)wanted.topic)
            continue;
        for (int32_t k = 0; k < t->partitions.count; k++)
            if (t->partitions.items[k].partition_index == wanted.index)
                return &t->partitions.items[k];
    }
    return NULL;
}

static void on_fetch(void *data, const void *response)
{
    struct txn_fetch *fetch = data;
    struct txn_fetcher *f = fetch->fetcher;
    for (unsigned p = 0; p < TXN_PARTITIONS; p++) {
        if ((fetch->partitions >> p & 1) == 0)
            continue;
        const struct kafka_fetch_response_partition *result = find_result(f, response, txn_partitions[p]);
        if (result != NULL)
            handle_partition(f, p, result);
        else
            retry_at_leader(f, p);
    }
    f->in_flight &= ~fetch->partitions;
    fetch->partitions = 0;
}

/* ---- requests ---- */

static void send_fetch(struct txn_fetcher *f, unsigned broker, unsigned due)
{
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_topic topics[TXN_TOPICS], *topic = NULL;
    struct kafka_fetch_request_partition partitions[TXN_PARTITIONS];
    request.max_wait_ms = f->options.wait_ms;
    request.min_bytes = 1;
    request.isolation_level = f->options.reads_committed;
    request.rack_id = kafka_string_of(f->rack);
    request.topics.items = topics;
    for (unsigned p = 0; p < TXN_PARTITIONS; p++) {
        const struct model_topic *t = &f->client->topics[txn_partitions[p].topic];
        if ((due >> p & 1) == 0)
            continue;
        if (topic == NULL || !kafka_string_is(topic->topic, t->name)) {
            topic = &topics[request.topics.count++];
            *topic = (struct kafka_fetch_request_topic){kafka_string_of(t->name), t->id, {&partitions[p], 0}};
        }
        struct kafka_fetch_request_partition *item = &topic->partitions.items[topic->partitions.count++];
        *item = kafka_fetch_request_partition_default;
        item->partition = txn_partitions[p].index;
        item->current_leader_epoch = t->leaders[item->partition].epoch;
        item->fetch_offset = f->offsets[p];
        item->partition_max_bytes = f->partition_max_bytes;
    }
    f->in_flight |= due;
    f->fetches[broker] = (struct txn_fetch){f, due};
    model_connection_send(&f->client->brokers[broker].connection, KAFKA_API_FETCH, &request,
                          (uint64_t)request.max_wait_ms, on_fetch, &f->fetches[broker]);
}

/* Returns the connected node from which to fetch the partition, or 0 if there is none. */
static int32_t choose_broker(struct txn_fetcher *f, unsigned partition)
{
    struct txn_partition from = txn_partitions[partition];
    int32_t follower = f->read_replicas[partition];
    int32_t id = follower != 0 ? follower : f->client->topics[from.topic].leaders[from.index].id;
    if (model_client_broker(f->client, id) != NULL)
        return id;
    if (follower != 0)
        retry_at_leader(f, partition); /* The leader redirects again if the follower is alive. */
    return 0;
}

void txn_fetcher_poll(struct txn_fetcher *f)
{
    unsigned due[CLUSTER_MAX_NODES] = {0};
    for (unsigned p = 0; p < TXN_PARTITIONS; p++) {
        if (((f->options.partitions & ~f->in_flight) >> p & 1) == 0 ||
            model_now_ms(f->client) < f->retry_ms[p])
            continue;
        int32_t id = choose_broker(f, p);
        if (id > 0)
            due[slot_of_node((uint32_t)id)] |= 1u << p;
    }
    for (unsigned broker = 0; broker < f->client->broker_slots; broker++)
        if (due[broker] != 0 && f->fetches[broker].partitions == 0)
            send_fetch(f, broker, due[broker]);
}

void txn_fetcher_init(struct txn_fetcher *f, struct model_client *client, struct txn_history *history,
                      const struct txn_fetcher_options *options)
{
    *f = (struct txn_fetcher){.client = client, .history = history, .options = *options};
    /* A small limit makes responses begin and end inside of transactions. */
    f->partition_max_bytes = 1024 << model_random(client, 7);
    if (model_random(client, 2) == 0)
        snprintf(f->rack, sizeof(f->rack), CLUSTER_RACK_FORMAT,
                 1 + (unsigned)model_random(client, client->options.nodes));
}
