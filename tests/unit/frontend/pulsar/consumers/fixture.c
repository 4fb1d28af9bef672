#include "tests/unit/frontend/pulsar/consumers/fixture.h"

#include "node/frontend/pulsar/format/names.h"

static struct local_nodes nodes;
struct local_nodes *const cluster = &nodes;
struct client admin;
struct visitor visitor;
struct test_publisher publisher;
struct pulsar_client clients[2], *const a = &clients[0], *const b = &clients[1];
unsigned leader;
uint64_t ledger;

static int open_cluster(void (*configure)(struct node_config *))
{
    uint8_t t_id[16], id[16];
    local_nodes_open_simulated(cluster, 1, 3, configure);
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "t", 1, 3, t_id);
    create_topic(&admin, "wide", 2, 3, id);
    leader = find_leader(&admin, "t", 0, 0) - 1;
    client_close(&admin);
    visitor_init(&visitor, cluster, (leader + 1) % 3, NULL);
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    ledger =
        PULSAR_LEDGER_BASE +
        PULSAR_TOPIC_LEDGERS *
            metadata_topic_by_id(view_metadata(visitor.session.service), t_id)->partitions[0].raft_group_id;
    pulsar_client_open(a, cluster, (leader + 1) % 3);
    pulsar_client_open(b, cluster, (leader + 2) % 3);
    return 0;
}

int set_up(void **)
{
    return open_cluster(pulsar_enable);
}

static void shrink_caches(struct node_config *c)
{
    pulsar_enable(c);
    c->queue_cache_bytes = 1 << 20;
    c->cache_bytes = 1;
}

int set_up_with_small_caches(void **)
{
    return open_cluster(shrink_caches);
}

uint64_t settled_read_bytes(void)
{
    sim_run_for(cluster->sim, 2 * NS_PER_S);
    return sim_disk_read_bytes(cluster->hosts[leader]);
}

int tear_down(void **)
{
    pulsar_client_close(a);
    pulsar_client_close(b);
    publisher_destroy(publisher.publisher);
    local_nodes_close(cluster);
    return 0;
}

void connect_as(struct pulsar_client *c, unsigned node, const char *version)
{
    pulsar_client_close(c);
    pulsar_client_connect(c, local_nodes_env(cluster, node), PULSAR_TEST_PORT, NULL);
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
    connect.client_version = PULSAR_TEXT(version);
    connect.has_protocol_version = true;
    connect.protocol_version = 20;
    assert_non_null(call(c, TYPE(CONNECT), &connect)->connected);
}

void publish(unsigned count)
{
    test_publish_to_topic(&publisher, "t", count);
    test_publisher_confirm(&publisher);
}

const Pulsar__Command *receive(struct pulsar_client *c)
{
    const Pulsar__Command *command;
    do
        assert_non_null(command = pulsar_client_receive(c));
    while (command->active_change != NULL);
    return command;
}

const Pulsar__Command *call(struct pulsar_client *c, Pulsar__Command__Type type, const void *body)
{
    pulsar_client_send(c, type, body);
    return receive(c);
}

Pulsar__Subscribe subscription_of(Pulsar__Subscribe__Type type)
{
    Pulsar__Subscribe s = PULSAR__SUBSCRIBE__INIT;
    s.topic = PULSAR_TEXT("t");
    s.subscription = PULSAR_TEXT("s");
    s.type = type;
    s.has_starts_at_earliest = s.starts_at_earliest = s.has_epoch = true;
    return s;
}

Pulsar__Subscribe reader_at(Pulsar__MessageId *start)
{
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    s.has_is_durable = true;
    s.is_durable = false;
    s.start = start;
    return s;
}

Pulsar__MessageId id_of(int64_t offset)
{
    Pulsar__MessageId id = PULSAR__MESSAGE_ID__INIT;
    id.ledger = offset == INT64_MAX ? INT64_MAX : ledger + (uint64_t)(offset / PULSAR_LEDGER_OFFSETS);
    id.entry = (uint64_t)(offset == INT64_MAX || offset < 0 ? offset : ENTRY(offset % PULSAR_LEDGER_OFFSETS));
    return id;
}

void flow(struct pulsar_client *c, uint32_t permits)
{
    Pulsar__Flow command = PULSAR__FLOW__INIT;
    command.permits = permits;
    pulsar_client_send(c, TYPE(FLOW), &command);
}

void subscribe(struct pulsar_client *c, Pulsar__Subscribe s, uint32_t permits)
{
    assert_non_null(call(c, TYPE(SUBSCRIBE), &s)->success);
    flow(c, permits);
}

Pulsar__Code rejection_of(struct pulsar_client *c, Pulsar__Subscribe s)
{
    const Pulsar__Error *error = call(c, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    return error->code;
}

const Pulsar__Delivery *expect_delivery(struct pulsar_client *c, int64_t offset)
{
    const Pulsar__Delivery *delivery = receive(c)->delivery;
    assert_non_null(delivery);
    assert_int_equal(delivery->id->entry, id_of(offset).entry);
    ledger = delivery->id->ledger - delivery->id->ledger % PULSAR_TOPIC_LEDGERS;
    return delivery;
}

void expect_silence(struct pulsar_client *c)
{
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    assert_non_null(call(c, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->pong);
}

void expect_offsets(struct pulsar_client *c, const int64_t *offsets)
{
    for (; *offsets >= 0; offsets++)
        assert_int_equal(expect_delivery(c, *offsets)->redelivery_count, 0);
    expect_silence(c);
}

bool acknowledge_id(struct pulsar_client *c, Pulsar__MessageId id, bool is_cumulative)
{
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.is_cumulative = is_cumulative;
    ack.has_request_id = true;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    const Pulsar__AckResponse *response = call(c, TYPE(ACK), &ack)->ack_response;
    assert_non_null(response);
    return !response->has_code;
}

bool acknowledge(struct pulsar_client *c, int64_t offset, bool is_cumulative)
{
    return acknowledge_id(c, id_of(offset), is_cumulative);
}

void redeliver(struct pulsar_client *c, int64_t offset, uint64_t epoch)
{
    Pulsar__Redeliver command = PULSAR__REDELIVER__INIT;
    Pulsar__MessageId id = id_of(offset);
    command.n_ids = offset >= 0;
    command.ids = (Pulsar__MessageId *[]){&id};
    command.has_epoch = true;
    command.epoch = epoch;
    pulsar_client_send(c, TYPE(REDELIVER), &command);
}

void close_consumer(struct pulsar_client *c)
{
    assert_non_null(
        call(c, TYPE(CLOSE_CONSUMER), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT)->success);
}

const Pulsar__LastIdResponse *last_id(struct pulsar_client *c)
{
    const Pulsar__Command *response =
        call(c, TYPE(LAST_ID), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
    assert_non_null(response->last_id_response);
    return response->last_id_response;
}

void seek(struct pulsar_client *c, Pulsar__MessageId *id, int64_t time_ms)
{
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.id = id;
    command.has_publish_time_ms = id == NULL;
    command.publish_time_ms = (uint64_t)time_ms;
    assert_non_null(call(c, TYPE(SEEK), &command)->close_consumer);
    assert_non_null(receive(c)->success);
}

bool has_queue(const char *name)
{
    const struct queue_meta *q;
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    return view_queue_by_name(&visitor.session, VHOST_DEFAULT, name, &q) && q != NULL;
}

void open_producer(struct pulsar_client *c, const char *topic)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT(topic);
    assert_non_null(call(c, TYPE(PRODUCER), &producer)->producer_success);
}

void send_empty(struct pulsar_client *c, unsigned count)
{
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    metadata.producer_name = PULSAR_BYTES("p");
    metadata.has_key = true;
    metadata.key = PULSAR_BYTES("k");
    for (unsigned i = 0; i < count; i++) {
        struct bytes frame = {0};
        pulsar_put_frame(&frame, TYPE(SEND), &(Pulsar__Send)PULSAR__SEND__INIT, &metadata, "", 0);
        pulsar_client_write(c, &frame);
        assert_non_null(receive(c)->send_receipt);
    }
}
