#include "tests/unit/archive/backup/fixture.h"
#include "node/archive/backup/backup.h"
#include "tests/unit/seed.h"

struct local_nodes nodes, *const cluster = &nodes;
struct sim_bucket *store;
struct catalog catalog;
struct history_req history;
struct client client;
uint8_t topic_id[16];

static void configure(struct node_config *config)
{
    sim_bucket_configure(&config->archive);
    config->archive.interval_ms = INTERVAL_MS;
    config->archive.window_ms = WINDOW_MS;
    config->archive.verify_interval_ms = 1000 * WINDOW_MS; /* Some tests count the requests. */
}

void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * 1000000);
}

void open_cluster(uint64_t seed)
{
    local_nodes_start_simulated(cluster, seed, NODES);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(cluster, i, false);
        sim_bucket_attach(store, cluster->hosts[i]);
        configure(&cluster->configs[i]);
        local_nodes_start_node(cluster, i);
    }
    run_ms(SETTLE_MS);
    local_nodes_connect(cluster, 0, &client);
}

void close_cluster(void)
{
    history_close(&history);
    catalog_clear(&catalog);
    client_close(&client);
    local_nodes_close(cluster);
}

int set_up(void **)
{
    store = sim_bucket_create();
    catalog_init(&catalog);
    open_cluster(unit_seed());
    create_topic(&client, "t", 1, NODES, topic_id);
    run_ms(SETTLE_MS);
    return 0;
}

int tear_down(void **)
{
    sim_thaw_all(cluster->sim);
    close_cluster();
    sim_bucket_destroy(store);
    return 0;
}

struct service *service(unsigned index)
{
    return &cluster->nodes[index]->service;
}

const Flotilla__Archive__Status *status(void)
{
    return backup_status(service(0)->backup);
}

void produce_to(const char *topic, const uint8_t id[16], uint32_t partition)
{
    struct client c;
    local_nodes_connect(cluster, find_leader(&client, topic, partition, 0) - 1, &c);
    assert_int_equal(produce(&c, id, partition, "r", 1, -1, NULL), 0);
    client_close(&c);
}

static void on_loaded(struct history_req *req, int result)
{
    *(int *)req->data = result;
}

bool is_done(void *result)
{
    return *(int *)result != PENDING;
}

int load_restore_point(int64_t at_ms, bool allows_stale)
{
    static int result;
    result = PENDING;
    history.data = &result;
    history_load(
        &history, service(0)->bucket,
        (struct history_query){.target = HISTORY_RESTORE_POINT, .at_ms = at_ms, .allows_stale = allows_stale},
        &catalog, on_loaded);
    run_until(cluster->env, is_done, &result, 60000);
    return result;
}

int64_t archived_records(int64_t at_ms, bool allows_stale)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(service(0)->cluster), "t");
    assert_int_equal(load_restore_point(at_ms, allows_stale), 0);
    return catalog_group(&catalog, topic->partitions[0].raft_group_id)->end_offset;
}

int64_t now_ms(void)
{
    return cluster_time_ms(service(0)->cluster);
}

void lose_only_replica(void)
{
    uint8_t id[16];
    create_topic(&client, "single", NODES, 1, id);
    run_ms(SETTLE_MS);
    local_nodes_stop_node(cluster, 2, true);
    run_ms(SETTLE_MS);
}

void restart_nodes(void)
{
    client_close(&client);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(cluster, i);
    run_ms(2 * SETTLE_MS);
    local_nodes_connect(cluster, 0, &client);
}

void on_changed(struct cluster_op *op)
{
    *(int *)op->data = op->status;
}

void assert_awaits_restart(const char *failure)
{
    run_ms(4 * SETTLE_MS);
    assert_true(backup_is_behind(service(0)->backup));
    assert_non_null(strstr(status()->failure, failure));
    assert_int_not_equal(load_restore_point(INT64_MAX, false), 0);
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    run_ms(2 * SETTLE_MS);
    assert_true(backup_is_current(service(0)->backup));
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
}

void lose_all_cuts(void)
{
    char name[BUCKET_NAME_SIZE];
    for (uint64_t number = 1; number <= status()->restore_point + 1; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
}
