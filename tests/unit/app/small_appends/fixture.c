#include "tests/unit/app/small_appends/fixture.h"
#include "proto/node_id.h"

struct local_nodes cluster;
struct amqp_client amqp;
static struct client clients[LOCAL_NODES_MAX][LOCAL_NODES_CORES_MAX];

struct node *core_at(unsigned host, unsigned core)
{
    return core == 0 ? cluster.nodes[host] : cluster.cores[host][core];
}

void fixture_connect(void)
{
    for (unsigned host = 0; host < cluster.count; host++)
        for (unsigned core = 0; core_at(host, core) != NULL; core++)
            local_nodes_connect_core(&cluster, host, core, &clients[host][core]);
    amqp_client_open(&amqp, cluster.env, node_amqp_port(cluster.nodes[0]), NULL);
}

void fixture_disconnect(void)
{
    for (unsigned host = 0; host < cluster.count; host++) {
        sim_disk_latency(cluster.hosts[host], 0, 0);
        sim_host_delay_jobs(cluster.hosts[host], 0);
        for (unsigned core = 0; core_at(host, core) != NULL; core++)
            client_close(&clients[host][core]);
    }
    amqp_client_close(&amqp);
}

void run_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

struct client *client_of(uint32_t node_id)
{
    assert_int_not_equal(node_id, 0);
    return &clients[host_of_node(node_id) - 1][core_of_node(node_id)];
}

struct client *leader_of(uint64_t raft_group_id)
{
    uint64_t term;
    return client_of(consensus_leader_of(cluster.nodes[0]->consensus, raft_group_id, &term));
}

struct target target_of(const char *topic, uint32_t partition)
{
    const struct topic_meta *meta = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), topic);
    struct target target = {.partition = partition,
                            .raft_group_id = meta->partitions[partition].raft_group_id};
    memcpy(target.topic_id, meta->id, sizeof(target.topic_id));
    return target;
}

void add_topic(const char *name, uint32_t partitions, const char *settings)
{
    uint8_t id[16];
    create_configured_topic(client_of(1), name, partitions, cluster.count, settings, id);
}

struct pending send_record(struct target target, size_t size)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    struct pending pending = {.client = leader_of(target.raft_group_id)};
    struct batch_builder builder;
    struct bytes batch = {0};
    void *value = calloc(1, size);

    batch_builder_init(&builder);
    batch_builder_add(&builder, sim_wall_ms(cluster.sim), "k", 1, value, size, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    request.topic_id = topic_id_field(target.topic_id);
    request.partition = target.partition;
    request.acks = -1;
    request.timeout_ms = 30000;
    pending.correlation = client_send(pending.client, FRAME_PRODUCE, &request.base, batch.data, batch.size);
    batch_builder_close(&builder);
    bytes_close(&batch);
    free(value);
    return pending;
}

void await_record(struct pending pending)
{
    struct received *r = client_wait(pending.client, pending.correlation);
    Flotilla__ProduceResponse *response = received_unpack(r, &flotilla__produce_response__descriptor);
    if (response->status->error != 0)
        fail_msg("produce: %s", response->status->message);
    flotilla__produce_response__free_unpacked(response, NULL);
    received_free(r);
}
