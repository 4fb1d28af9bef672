#include "tests/unit/app/holes/fixture.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/consensus/raft_group_internal.h"
#include "node/storage/format.h"
#include "tests/unit/seed.h"

struct router_fixture f;
uint64_t group_id;
char scenario[96];
struct entry entries[ENTRIES_MAX];
uint64_t end_index;
static uint8_t topic_id[16];

/* ---- the cluster ---- */

static void adjust(struct node_config *config)
{
    config->scrub_interval_ms = SCRUB_MS;
    config->cache_bytes = 1;
}

void open_cluster(unsigned nodes, const char *settings)
{
    struct client c;
    memset(&f, 0, sizeof f);
    local_nodes_open_simulated(cluster, unit_seed(), nodes, adjust);
    visitor_init(&f.at[0], cluster, 0, NULL);
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(&c, "t", 1, nodes, settings, topic_id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster->nodes[0]->cluster), "t")->partitions[0].raft_group_id;
}

struct partition *replica(unsigned node)
{
    return broker_partition(cluster->nodes[node]->broker, group_id);
}

static struct partition *find_leader_replica(void)
{
    for (unsigned i = 0; i < cluster->count; i++)
        if (cluster->nodes[i] != NULL && replica(i) != NULL && partition_leader_term(replica(i)) != 0)
            return replica(i);
    return NULL;
}

struct partition *leading(void)
{
    AWAIT(find_leader_replica() != NULL);
    return find_leader_replica();
}

void write_batch(unsigned records)
{
    struct client c;
    local_nodes_connect(cluster, cluster_self(leading()->broker->cluster) - 1, &c);
    assert_int_equal(produce(&c, topic_id, 0, "r", records, -1, NULL), 0);
    client_close(&c);
}

void stop_all(void)
{
    if (publisher->publisher != NULL)
        publisher_destroy(publisher->publisher);
    if (receiver->receiver != NULL)
        receiver_close(receiver->receiver, NULL, NULL);
    publisher->publisher = NULL;
    receiver->receiver = NULL;
    for (unsigned i = 0; i < cluster->count; i++)
        local_nodes_stop_node(cluster, i, false);
}

void start_all(void)
{
    for (unsigned i = 0; i < cluster->count; i++)
        local_nodes_start_node(cluster, i);
    visitor_init(&f.at[0], cluster, 0, NULL);
}

/* ---- corruption ---- */

static int note_entry(void *data, const struct log_entry *entry)
{
    struct entry next = entries[entry->index];
    struct slice bytes = entry->bytes;
    struct batch_header header;
    (void)data;
    next.position += bytes.size + (entry->kind == LOG_DATA ? 0 : BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE);
    if (entry->kind == LOG_DATA && batch_header_decode(bytes.data, bytes.size, bytes.size, &header) == 0)
        next.offset = batch_next_offset(&header);
    assert_true(entry->index + 1 < ENTRIES_MAX);
    entries[end_index = entry->index + 1] = next;
    slice_unref(&bytes);
    return 0;
}

void list_entries(void)
{
    struct log *log = partition_storage(leading());
    router_fixture_run(&f, 200);
    assert_int_equal(log_load(log, 1, log_last_index(log), note_entry, NULL), 0);
}

uint64_t index_of(int64_t offset)
{
    uint64_t index = 1;
    while (entries[index + 1].offset <= offset)
        index++;
    return index;
}

static void segment_path(unsigned node, const char *suffix, char path[FORMAT_PATH_MAX])
{
    format_segment_path(path, replica(node)->group->life.directory, 1, suffix);
}

void stop_and_corrupt(unsigned nodes, uint64_t first, uint64_t end, enum finding finding)
{
    char logs[LOCAL_NODES_MAX][FORMAT_PATH_MAX], indexes[LOCAL_NODES_MAX][FORMAT_PATH_MAX];
    snprintf(scenario, sizeof scenario, "entries %" PRIu64 " to %" PRIu64 ", finding %d", first, end - 1,
             finding);
    for (unsigned i = 0; i < cluster->count; i++) {
        segment_path(i, ".log", logs[i]);
        segment_path(i, ".idx", indexes[i]);
        AWAIT(finding == UNAPPLIED || raft_group_secure_snapshot(replica(i)->group, end_index - 1));
        assert_true(finding != UNAPPLIED || raft_group_snapshot_index(replica(i)->group) < first);
    }
    stop_all();
    for (unsigned i = 0; i < nodes; i++) {
        for (uint64_t index = first; index < end; index++)
            assert_int_equal(sim_disk_flip(cluster->hosts[i], logs[i], entries[index + 1].position - 1), 0);
        if (finding == BLOCKED)
            assert_int_equal(sim_disk_lose_file(cluster->hosts[i], indexes[i]), 0);
    }
}

void corrupt(uint64_t first, uint64_t end, enum finding finding)
{
    stop_and_corrupt(cluster->count, first, end, finding);
    start_all();
}

void heal(uint64_t index)
{
    char path[FORMAT_PATH_MAX];
    segment_path(0, ".log", path);
    assert_int_equal(sim_disk_overwrite(cluster->hosts[0], path, entries[index + 1].position - 1, 1, NULL, 0),
                     0);
}

const Flotilla__KnownLoss *loss(void)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(cluster->nodes[0]->cluster), &count);
    return count > 0 ? losses[count - 1] : NULL;
}

void await_loss(uint64_t first, uint64_t end)
{
    AWAIT(loss() != NULL);
    assert_true(loss()->state == LOSS_OPEN && loss()->first_offset == entries[first].offset &&
                loss()->end_offset == entries[end].offset);
    router_fixture_run(&f, 1100); /* The partitions poll the table of losses. */
}

void accept_loss(const bool *commits)
{
    int64_t ids[2][4];
    size_t counts[2] = {0};
    for (size_t i = 0; i < loss()->n_transactions; i++) {
        const Flotilla__LostTransaction *t = loss()->transactions[i];
        if (t->outcome == LOSS_UNDECIDED)
            ids[commits[t->first_offset]][counts[commits[t->first_offset]]++] = t->producer_id;
    }
    Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
    body.id = loss()->id;
    body.revision = loss()->revision;
    body.aborts = ids[false];
    body.n_aborts = counts[false];
    body.commits = ids[true];
    body.n_commits = counts[true];
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body));
    request_send(cluster->nodes[0]->cluster, &request, AWAIT_MS, NULL, NULL);
    AWAIT(loss()->state == LOSS_DONE);
    router_fixture_run(&f, 1500);
}

int print_last_scenario(void **)
{
    print_message("the last scenario: %s\n", scenario);
    return 0;
}
