#include "tests/unit/frontend/pulsar/producers/fixture.h"
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>

struct local_nodes cluster;
struct client admin;
struct pulsar_client first, second;
uint8_t topic_id[16];
uint64_t ticket;

void open_cluster(const char *settings)
{
    local_nodes_open_simulated(&cluster, 1, 3, pulsar_enable);
    local_nodes_connect(&cluster, 0, &admin);
    create_configured_topic(&admin, "t", 1, 3, settings, topic_id);
    pulsar_client_open(&first, &cluster, 0);
    pulsar_client_open(&second, &cluster, 1);
}

int tear_down(void **)
{
    pulsar_client_close(&first);
    pulsar_client_close(&second);
    client_close(&admin);
    local_nodes_close(&cluster);
    return 0;
}

Pulsar__Producer producer_of(uint64_t epoch)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT("persistent://public/default/t");
    producer.name = PULSAR_TEXT(PULSAR_PRODUCER_NAME);
    producer.has_epoch = true;
    producer.epoch = epoch;
    return producer;
}

int64_t open_producer(struct pulsar_client *c, uint64_t epoch)
{
    Pulsar__Producer producer = producer_of(epoch);
    const Pulsar__Command *response = pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
    assert_non_null(response->producer_success);
    ticket = response->producer_success->ticket;
    return response->producer_success->last_sequence_id;
}

const Pulsar__Command *present_ticket(struct pulsar_client *c, uint64_t own_ticket)
{
    Pulsar__Producer producer = producer_of(1);
    producer.has_ticket = true;
    producer.ticket = own_ticket;
    return pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
}

const Pulsar__Command *reconnect(struct pulsar_client *c, unsigned node, uint64_t own_ticket)
{
    pulsar_client_close(c);
    pulsar_client_open(c, &cluster, node);
    return present_ticket(c, own_ticket);
}

void send_batch(struct pulsar_client *c, uint64_t sequence_id, unsigned number, unsigned count)
{
    struct bytes payload = {0}, frame = {0};
    for (unsigned i = 0; i < count; i++) {
        char value[16];
        snprintf(value, sizeof value, "v-%u", number + i);
        pulsar_put_batch_item(&payload, value);
    }
    pulsar_put_send(&frame, 0, sequence_id, count, &payload);
    pulsar_client_write(c, &frame);
    bytes_close(&payload);
}

void expect_receipt(struct pulsar_client *c, uint64_t sequence_id, int64_t offset)
{
    const Pulsar__SendReceipt *receipt = pulsar_client_receive(c)->send_receipt;
    assert_non_null(receipt);
    assert_int_equal(receipt->sequence_id, sequence_id);
    assert_int_equal((int64_t)receipt->id->entry < 0 ? -1 : pulsar_entry_of(receipt->id).first, offset);
}

void expect_send_error(struct pulsar_client *c, const char *reason)
{
    const Pulsar__SendError *error = pulsar_client_receive(c)->send_error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, reason));
}

void expect_stored(unsigned count)
{
    struct client reader;
    local_nodes_connect(&cluster, find_leader(&admin, "t", 0, 0) - 1, &reader);
    assert_int_equal(read_back(&reader, topic_id, 0, 0, "v"), count);
    client_close(&reader);
}

void close_producer(struct pulsar_client *c)
{
    Pulsar__CloseProducer close = PULSAR__CLOSE_PRODUCER__INIT;
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__CLOSE_PRODUCER, &close)->success);
}

void expect_error(const Pulsar__Command *response, Pulsar__Code code)
{
    assert_non_null(response->error);
    assert_int_equal(response->error->code, code);
}

void open_unnoticed_producer(void)
{
    sim_host_freeze(cluster.hosts[0]);
    open_producer(&second, 0);
    sim_host_thaw(cluster.hosts[0]);
    run_loop_for(cluster.env, 2000);
}

void on_altered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

void set_config(const char *key, const char *value)
{
    struct visitor visitor;
    struct cluster_op op = {0};
    visitor_init(&visitor, &cluster, 0, NULL);
    cluster_alter_topic(visitor.session.service->cluster, &op, "t", 0,
                        &(struct topic_config_entry){key, .value = value}, 1, on_altered);
    run_loop_for(cluster.env, 1000);
}

const Pulsar__Command *subscribe(const char *name, Pulsar__Schema *schema)
{
    static uint64_t last_id;
    Pulsar__Subscribe request = PULSAR__SUBSCRIBE__INIT;
    request.topic = PULSAR_TEXT("t");
    request.subscription = PULSAR_TEXT(name);
    request.type = PULSAR__SUBSCRIBE__TYPE__SHARED;
    request.consumer_id = ++last_id;
    request.schema = schema;
    return pulsar_client_call(&second, PULSAR__COMMAND__TYPE__SUBSCRIBE, &request);
}
