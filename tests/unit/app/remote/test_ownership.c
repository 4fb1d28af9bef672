/* Tests a cluster and a copy of its disks on one archive. They run alternately on the same hosts. */
#include "node/archive/backup/backup.h"
#include "node/archive/backup/commands.h"
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/catalog.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/role/role.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/seed.h"

enum { NOTICED_MS = 8 * ARCHIVE_INTERVAL_MS, SWEPT_MS = 3 * ARCHIVE_WINDOW_MS };

static struct sim_host *shelves[NODES]; /* They have the disks of the cluster that is not running. */

static struct backup *backup(void)
{
    return cluster.nodes[0]->service.backup;
}

static const struct metadata *metadata(void)
{
    return cluster_metadata(cluster.nodes[0]->cluster);
}

static void take_snapshot(void)
{
    for (unsigned node = 0; node < NODES; node++)
        sim_disk_copy(shelves[node], cluster.hosts[node]);
}

static void start_all(bool swaps_disks)
{
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++) {
        if (swaps_disks)
            sim_disk_swap(shelves[node], cluster.hosts[node]);
        start_again(node, false);
    }
}

static void restart_all(bool swaps_disks)
{
    start_all(swaps_disks);
    run(NOTICED_MS);
}

static void switch_clusters(void)
{
    restart_all(true);
}

static void add_history(void)
{
    write_batches(60);
    settle();
    run(2 * ARCHIVE_INTERVAL_MS);
}

static int command_with(const char *operation, const char *arguments)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    int error = client_run(&c, NULL, operation, "{%s}", arguments);
    client_close(&c);
    run(NOTICED_MS);
    return error;
}

static int command(const char *operation)
{
    return command_with(operation, "");
}

static void accept_rollback(void)
{
    char arguments[64];
    const Flotilla__KnownLoss *loss;
    assert_int_equal(known_losses_open(metadata(), &loss), 1);
    assert_int_equal(loss->kind, LOSS_ROLLBACK);
    snprintf(arguments, sizeof arguments, "'id': %u, 'revision': %u", (unsigned)loss->id, loss->revision);
    assert_int_equal(command_with("acceptLoss", arguments), 0);
}

static void take_over(void)
{
    accept_rollback();
    assert_int_equal(command("takeOverBackup"), 0);
}

static void assert_role(enum cluster_role role)
{
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(cluster_role(cluster.nodes[node]->cluster), role);
}

static void assert_is_owner(void)
{
    assert_false(backup_has_conflict(backup()));
    assert_true(backup_is_current(backup()));
}

static void assert_deletes_nothing(void)
{
    uint64_t deletes = sim_bucket_counts(bucket).archive_deletes;
    CALL("deleteTopic", "{'topic': '%s'}", "t");
    run(SWEPT_MS);
    assert_int_equal(sim_bucket_counts(bucket).archive_deletes, deletes);
}

static int set_up(void **)
{
    static const char *const names[NODES] = {"shelf1", "shelf2", "shelf3"};
    open_topic(unit_seed(), TIERED);
    add_history();
    for (unsigned node = 0; node < NODES; node++) {
        shelves[node] = sim_host_create(cluster.sim, names[node]);
        sim_host_kill(shelves[node]);
    }
    take_snapshot();
    return 0;
}

TEST_FIXTURE(set_up, close_cluster);

/* Lets the original write, and then runs the copy. */
static void run_outdated_copy(void)
{
    add_history();
    switch_clusters();
    assert_true(backup_has_conflict(backup()));
}

TEST(test_outdated_copy_stays_in_conflict_however_often_it_restarts)
{
    run_outdated_copy();
    assert_int_equal(known_loss_by_id(metadata(), 1)->effects & LOSS_HAS_FORKED, 0);
    for (unsigned i = 0; i < 3; i++)
        restart_all(false);
    assert_int_equal(command("restartBackup"), ERR_CONFLICT);
    assert_int_equal(command("releaseBackup"), ERR_CONFLICT);
    assert_int_equal(command("takeOverBackup"), ERR_CONFLICT);
    assert_role(ROLE_OUTDATED);

    accept_rollback(); /* That gives the copy no right to the archive. */
    restart_all(false);
    assert_role(ROLE_PRIMARY);
    assert_true(backup_has_conflict(backup()));
    assert_deletes_nothing();
    switch_clusters();
    assert_is_owner();
    assert_history(0);
}

TEST(test_copy_that_writes_first_keeps_records_of_original)
{
    switch_clusters();
    assert_is_owner();
    switch_clusters();
    assert_true(backup_has_conflict(backup()));
    switch_clusters();
    assert_true(backup_is_claimed(backup()));
    assert_deletes_nothing();
    switch_clusters();
    assert_history(0);
    take_over();
    assert_is_owner();
    switch_clusters();
    assert_true(backup_has_conflict(backup()));
}

TEST(test_conflict_outlasts_outage_and_loss_of_rivals_cuts)
{
    char name[BUCKET_NAME_SIZE];
    uint64_t common = backup_status(backup())->anchor_cut;
    run_outdated_copy();
    set_bucket_down(true);
    restart_all(false);
    assert_true(backup_has_conflict(backup()));
    for (uint64_t number = common + 1; sim_bucket_lose(bucket, archive_cut_name(number, name));)
        number++;
    set_bucket_down(false);
    restart_all(false);
    assert_true(backup_has_conflict(backup()));
    assert_null(sim_bucket_find(bucket, archive_cut_name(common + 1, name)));
}

TEST(test_takeover_deletes_nothing_until_release)
{
    run_outdated_copy();
    take_over();
    assert_is_owner();
    assert_deletes_nothing();
    assert_int_equal(command("releaseBackup"), 0);
    assert_false(backup_is_claimed(backup()));
    WAIT_UNTIL(remote_objects() == 0);
}

TEST(test_no_node_can_delete_the_claim_or_a_cut_before_the_release)
{
    char cut[BUCKET_NAME_SIZE];
    const char *const names[] = {ARCHIVE_CLAIM, ARCHIVE_FORMER_CLAIM, archive_cut_name(1, cut), "spare/x"};
    run_outdated_copy();
    take_over();
    assert_is_owner();
    for (unsigned node = 0; node < cluster.count; node++)
        for (size_t i = 0; i < sizeof names / sizeof *names; i++)
            assert_non_null(bucket_protection(cluster.nodes[node]->service.bucket, names[i]));
}

TEST(test_outdated_copy_reuses_no_offset_of_original)
{
    add_history();
    int64_t end = leading()->high_watermark;
    switch_clusters();
    assert_true(leading()->high_watermark > end);
    take_over();
    switch_clusters();
    accept_rollback();
    write_batches(1);
    assert_int_equal(command("takeOverBackup"), 0);
    end = leading()->high_watermark;
    switch_clusters();
    take_over();
    assert_true(leading()->high_watermark > end);
    assert_is_owner();
}

/* Returns true once a node has the floor, and checks that none accepts writes. */
static bool is_stopped_with_floor(void *data)
{
    bool has_floor = false;
    (void)data;
    for (unsigned node = 0; node < NODES; node++) {
        if (replica(node) == NULL)
            continue;
        assert_false(cluster_is_active(cluster.nodes[node]->cluster));
        has_floor |=
            replica(node)->floor.offset > 0 && cluster_role(cluster.nodes[node]->cluster) == ROLE_OUTDATED;
    }
    return has_floor;
}

static void start_outdated_copy_with_slow_bucket(void)
{
    add_history();
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_min_ns = 800 * NS_PER_MS});
    start_all(true);
}

TEST(test_outdated_copy_skips_and_never_serves)
{
    start_outdated_copy_with_slow_bucket();
    assert_true(sim_run_until(cluster.sim, WAIT_MS * NS_PER_MS, is_stopped_with_floor, NULL));
}

TEST(test_outdated_copy_stops_once_its_bucket_returns)
{
    add_history();
    set_bucket_down(true);
    start_all(true);
    WAIT_UNTIL(replica(0) != NULL && cluster_is_active(cluster.nodes[0]->cluster));
    run(NOTICED_MS);
    write_batches(2);
    const int64_t end = leading()->high_watermark;
    set_bucket_down(false);
    WAIT_UNTIL(cluster_role(cluster.nodes[0]->cluster) == ROLE_OUTDATED);

    set_bucket_down(true);
    restart_all(false);
    assert_role(ROLE_OUTDATED);
    CALL("getLoss", "{'id': 1}");
    assert_non_null(strstr(json_string_value(json_object_get(result, "way_back")), "has accepted since"));
    assert_non_null(strstr(json_string_value(json_array_get(json_object_get(result, "cost"), 1)), "stay"));
    CALL("readRecords", "{'topic': 't', 'partition': 0, 'offset': %d, 'limit': 1}", (int)end - 1);
    assert_int_equal(json_array_size(json_object_get(result, "records")), 1);
}

TEST(test_rollback_counts_the_records_that_only_the_backup_has)
{
    char sentence[40];
    for (unsigned node = 0; node < NODES; node++)
        cluster.configs[node].archive.window_ms = WAIT_MS;
    restart_all(false);
    take_snapshot();

    const uint64_t common = backup_status(backup())->anchor_cut;
    const int64_t first = leading()->high_watermark;
    while (backup_status(backup())->anchor_cut < common + 2 * ARCHIVE_OWN_CUTS) {
        write_batches(1);
        run(ARCHIVE_INTERVAL_MS / 2);
    }
    run(2 * ARCHIVE_INTERVAL_MS);
    snprintf(sentence, sizeof sentence, "at most %d.", (int)(leading()->high_watermark - first));

    switch_clusters();
    CALL("getLoss", "{'id': 1}");
    assert_non_null(strstr(json_string_value(json_array_get(json_object_get(result, "cost"), 2)), sentence));
}

static bool has_any_conflict(void *data)
{
    (void)data;
    for (unsigned node = 0; node < NODES; node++)
        if (replica(node) != NULL && backup_has_conflict(cluster.nodes[node]->service.backup))
            return true;
    return false;
}

TEST(test_skip_survives_crash_after_conflict_and_needs_no_bucket)
{
    start_outdated_copy_with_slow_bucket();
    assert_true(sim_run_until(cluster.sim, WAIT_MS * NS_PER_MS, has_any_conflict, NULL));
    set_bucket_down(true);
    start_all(false);
    assert_true(sim_run_until(cluster.sim, WAIT_MS * NS_PER_MS, is_stopped_with_floor, NULL));
}

/* The nodes get other addresses at their next start. */
static void move_ports(int distance)
{
    for (unsigned node = 0; node < NODES; node++) {
        struct node_config *config = &cluster.configs[node];
        config->peer_port = (uint16_t)(config->peer_port + distance);
        for (unsigned peer = 0; peer < NODES; peer++)
            config->peers[peer].port = config->peer_port;
    }
}

TEST(test_copy_at_other_place_keeps_records_of_stopped_original)
{
    move_ports(1000);
    switch_clusters();
    assert_is_owner();
    assert_deletes_nothing();
    move_ports(-1000);
    switch_clusters();
    assert_history(0);
}

TEST(test_moved_cluster_needs_one_release)
{
    move_ports(1000);
    restart_all(false);
    assert_true(backup_is_claimed(backup()));
    assert_int_equal(command("releaseBackup"), 0);
    restart_all(false);
    assert_is_owner();
    assert_false(backup_is_claimed(backup()));
}

/* Takes the snapshot, after which the original uploads and evicts, but writes no cut. */
static void upload_after_snapshot(void)
{
    for (unsigned node = 0; node < NODES; node++)
        cluster.nodes[node]->config.archive.interval_ms = WAIT_MS;
    run(2 * ARCHIVE_INTERVAL_MS);
    uint64_t cut = backup_status(backup())->anchor_cut;
    take_snapshot();
    add_history();
    assert_int_equal(backup_status(backup())->anchor_cut, cut);
}

TEST(test_copy_at_same_place_keeps_uploads_of_stopped_original)
{
    upload_after_snapshot();
    switch_clusters();
    assert_deletes_nothing();
    switch_clusters();
    assert_history(0);
}

TEST(test_copy_at_other_place_yields_to_uploads_of_original)
{
    upload_after_snapshot();
    move_ports(1000);
    switch_clusters();
    assert_true(backup_has_conflict(backup()));
    move_ports(-1000);
    switch_clusters();
    assert_is_owner();
    assert_history(0);
}

static void on_put(struct bucket_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_move_after_crash_during_upload_is_no_conflict)
{
    char name[BUCKET_NAME_SIZE];
    int status = PENDING;
    struct bucket_req req = {.data = &status};
    run(NOTICED_MS);
    struct remote_object abandoned = {raft_group_term(partition_group(leading())),
                                      partition_remote(leading()).log->sequence + 1, 1};
    bucket_put(cluster.nodes[0]->service.bucket, &req, remote_object_name(group_id, abandoned, name),
               slice_copy("x", 1), on_put);
    WAIT_UNTIL(status == 0);
    move_ports(1000);
    restart_all(false);
    assert_is_owner();
    assert_true(backup_is_claimed(backup()));
}

TEST(test_copy_during_write_of_cut_has_its_records)
{
    char name[BUCKET_NAME_SIZE];
    run(NOTICED_MS);
    uint64_t announced = metadata_archive(metadata())->ownership.own_cuts[0];
    archive_cut_name(backup_status(backup())->anchor_cut + 1, name);
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_min_ns = 400 * NS_PER_MS});
    write_batches(1);
    int64_t end = leading()->high_watermark;
    WAIT_UNTIL(metadata_archive(metadata())->ownership.own_cuts[0] != announced);
    take_snapshot();
    WAIT_UNTIL(sim_bucket_find(bucket, name) != NULL);
    set_bucket_down(false);
    switch_clusters();
    assert_is_owner();
    assert_int_equal(leading()->high_watermark, end);
    assert_history(0);
}

TEST(test_running_loser_renews_claim)
{
    run_outdated_copy();
    assert_true(sim_bucket_lose(bucket, ARCHIVE_CLAIM));
    run(2 * ARCHIVE_INTERVAL_MS);
    assert_non_null(sim_bucket_find(bucket, ARCHIVE_CLAIM));
}

TEST(test_copy_of_pending_takeover_cannot_repeat_it)
{
    run_outdated_copy();
    set_bucket_down(true);
    take_over();
    take_snapshot();
    set_bucket_down(false);
    WAIT_UNTIL(backup_is_current(backup()));
    switch_clusters();
    assert_true(backup_has_conflict(backup()));
}

static void on_changed(struct cluster_op *op)
{
    *(int *)op->data = op->status;
}

TEST(test_command_and_concurrent_change_of_damage_list_both_apply)
{
    int status = PENDING;
    struct cluster_op op = {.data = &status};
    archive_integrity *list;
    WAIT_UNTIL((list = damage_edit(backup())) != NULL);
    int64_t verified_ms = ++list->verified_ms;
    damage_commit(backup(), list);
    backup_submit(backup(), &op, BACKUP_RELEASE, on_changed);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    assert_int_equal(damage_list(backup())->verified_ms, verified_ms);
}

TEST(test_conflict_judged_by_outdated_metadata_is_rejected)
{
    int status = PENDING;
    struct cluster_op op = {.data = &status};
    struct archive_meta outdated = *metadata_archive(metadata());
    uint64_t version = metadata_version(metadata());
    add_history();
    assert_int_equal(metadata_version(metadata()), version);
    outdated.ownership.conflict = 1;
    cluster_set_archive(cluster.nodes[0]->cluster, &op, &outdated, on_changed);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, ERR_CONFLICT);
}
