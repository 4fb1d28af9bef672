/* Tests what the backup does for a topic with remote storage: the sweep, the verification, and the guard of
 * the archive's settings. */
#include "node/archive/backup/internal.h"
#include "node/archive/catalog/catalog.h"
#include "node/archive/remote/location.h"
#include "node/archive/verify.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/monitor/node_health.h"
#include "node/service/metadata_view.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/seed.h"
#include <stdio.h>

enum { SWEPT_MS = 2 * ARCHIVE_WINDOW_MS, NOTICED_MS = 7000 };

static int set_up(void **)
{
    open_topic(unit_seed(), TIERED);
    write_batches(150);
    settle();
    return 0;
}

TEST_FIXTURE(set_up, close_cluster);

static struct service *service(unsigned node)
{
    return &cluster.nodes[node]->service;
}

static const Flotilla__Archive__Status *status(void)
{
    return backup_status(service(0)->backup);
}

static bool has_location(void)
{
    return metadata_archive(view_metadata(service(0)))->remote.len > 0;
}

static void call(const char *operation, const char *arguments)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    if (client_run(&c, NULL, operation, "%s", arguments) != 0)
        fail_msg("%s", c.message);
    client_close(&c);
}

/* Returns the problem's message, or "". */
static const char *problem_of(unsigned node, const char *code)
{
    static struct problem_list list;
    list.count = 0;
    node_health_problems(monitoring_of(service(node)), &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, code) == 0)
            return list.items[i].message;
    return "";
}

static const char *failure_of(unsigned node)
{
    return problem_of(node, "remote_storage_failing");
}

static const char *damage_of(unsigned node)
{
    return problem_of(node, "remote_object_damaged");
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", text, part);
}

struct listing {
    char names[200][BUCKET_NAME_SIZE];
    unsigned count;
};

static void add_name(void *data, const char *name, const void *bytes, size_t size)
{
    struct listing *l = data;
    (void)bytes;
    (void)size;
    if (strncmp(name, REMOTE_FOLDER, strlen(REMOTE_FOLDER)) == 0 && l->count < 200)
        snprintf(l->names[l->count++], BUCKET_NAME_SIZE, "%s", name);
}

static void on_verified(void *is_done)
{
    *(bool *)is_done = true;
}

static struct verify_report verify(void)
{
    bool is_done = false;
    struct archive_verify *v =
        archive_verify_start(service(0)->env, service(0)->bucket, on_verified, &is_done);
    WAIT_UNTIL(is_done);
    struct verify_report report = *archive_verify_report(v);
    archive_verify_destroy(v);
    assert_int_equal(report.error.code, 0);
    return report;
}

/* ---- the sweep and the verification ---- */

TEST(test_idle_cluster_frees_deleted_topic_after_window)
{
    unsigned objects = remote_objects();
    run(SWEPT_MS);
    assert_int_equal(status()->remote_bytes, partition_remote_bytes(leading()));
    assert_history(0);
    call("deleteTopic", "{'topic': 't'}");
    run(ARCHIVE_WINDOW_MS - 2 * ARCHIVE_INTERVAL_MS);
    assert_int_equal(remote_objects(), objects);
    assert_int_equal(verify().damage_count, 0);
    run(ARCHIVE_WINDOW_MS);
    assert_int_equal(remote_objects(), 0);
    assert_int_equal(status()->remote_bytes, 0);
}

static void on_put(struct bucket_req *req, int error)
{
    *(int *)req->data = error;
}

static void put_orphan(uint64_t raft_group_id, uint32_t nonce)
{
    char name[BUCKET_NAME_SIZE];
    int error = PENDING;
    struct bucket_req req = {.data = &error};
    remote_object_name(raft_group_id, (struct remote_object){1, 1, nonce}, name);
    bucket_put(service(0)->bucket, &req, name, slice_copy("x", 1), on_put);
    WAIT_UNTIL(error == 0);
}

static void set_latency(uint64_t ms)
{
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_min_ns = ms * NS_PER_MS,
                                                             .latency_max_ns = ms * NS_PER_MS});
}

TEST(test_idle_cluster_frees_orphan_that_arrives_late)
{
    run(2 * SWEPT_MS);
    unsigned objects = remote_objects();
    put_orphan(group_id, 1);
    run(SWEPT_MS);
    assert_int_equal(remote_objects(), objects);
    assert_history(0);
}

TEST(test_upload_that_is_never_repeated_is_freed)
{
    unsigned objects = remote_objects();
    uint64_t term = partition_leader_term(leading());
    ALTER("'remote.log.copy.disable': 'true', 'local.retention.bytes': '-2'");
    write_batches(20);
    set_latency(1000);
    ALTER("'remote.log.copy.disable': 'false', 'local.retention.bytes': '16384'");
    WAIT_UNTIL(remote_objects() > objects);
    struct listing l = {0};
    sim_bucket_each(bucket, add_name, &l);
    assert_true(sim_bucket_corrupt(bucket, l.names[objects], 100)); /* The verification fails. */
    ALTER("'remote.log.copy.disable': 'true', 'local.retention.bytes': '-2'");
    set_latency(1);
    run(2 * SWEPT_MS);
    assert_int_equal(partition_leader_term(leading()), term);
    assert_int_equal(remote_objects(), objects);
    assert_history(0);
}

/* A recovery may take that partition back to an earlier term, whose new objects would look like garbage. */
TEST(test_sweep_stops_when_a_partition_loses_its_majority)
{
    enum { ORPHANS = 150 };
    unsigned node = cluster_controller(cluster.nodes[0]->cluster) % NODES; /* The one after it. */
    CALL("createTopic", "{'name': 'single', 'assignment': [{'replicas': [%u]}]}", node + 1);
    run(SWEPT_MS);
    crash(node); /* The orphans then have an earlier term than the partition. */
    restart(node, false);
    run(2 * SWEPT_MS);
    uint64_t single =
        metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "single")->partitions[0].raft_group_id;
    unsigned objects = remote_objects();
    for (uint32_t nonce = 0; nonce < ORPHANS; nonce++)
        put_orphan(single, nonce);
    set_latency(300);
    unsigned before = remote_objects();
    WAIT_UNTIL(remote_objects() < before);
    crash(node);
    run(SWEPT_MS);
    before = remote_objects();
    assert_true(before > objects);
    run(SWEPT_MS);
    assert_int_equal(remote_objects(), before);
    set_latency(1);
    restart(node, false);
    WAIT_UNTIL(remote_objects() == objects);
}

TEST(test_sweeps_during_a_copy_keep_its_objects)
{
    write_batches(300);
    settle();
    set_latency(100);
    call("startClone", "{'topic': 't', 'name': 'back'}");
    const struct metadata *m = view_metadata(service(0));
    unsigned objects = remote_objects();
    WAIT_UNTIL(remote_objects() > objects);
    run(SWEPT_MS);
    char orphan[BUCKET_NAME_SIZE];
    put_orphan(group_id, 1);
    run(SWEPT_MS);
    assert_false(
        sim_bucket_lose(bucket, remote_object_name(group_id, (struct remote_object){1, 1, 1}, orphan)));
    assert_non_null(metadata_running_clone_job(m));
    WAIT_UNTIL(metadata_topic(m, "back") != NULL);
    set_latency(1);
    call("deleteTopic", "{'topic': 't'}");
    run(2 * SWEPT_MS);
    group_id = metadata_topic(m, "back")->partitions[0].raft_group_id;
    assert_history(0);
    assert_int_equal(verify().damage_count, 0);
}

/* ---- the reports ---- */

TEST(test_catalog_follows_remote_log_across_outages_and_restarts)
{
    for (unsigned round = 0; round < 4; round++) {
        if (round % 2 == 0)
            call("restartBackup", "{}");
        else
            write_batches(30);
        set_bucket_down(round >= 2);
        run(NOTICED_MS);
        set_bucket_down(false);
        settle();
        run(SWEPT_MS);
        assert_int_equal(status()->remote_bytes, partition_remote_bytes(leading()));
        assert_string_equal(status()->failure, "");
    }
    assert_history(0);
}

static void on_read(struct remote_req *req, int error)
{
    slice_unref(&req->bytes);
    *(int *)req->data = error;
}

static int read_first_record(void)
{
    int error = PENDING;
    struct remote_req req = {.data = &error};
    remote_read(partition_remote(leading()), &req, 0, 1, 1, on_read);
    WAIT_UNTIL(error != PENDING);
    return error;
}

TEST(test_corrupt_object_is_a_problem_until_it_is_repaired)
{
    struct listing l = {0};
    sim_bucket_each(bucket, add_name, &l);
    assert_true(sim_bucket_corrupt(bucket, l.names[0], 100));
    assert_string_equal(problem_of(leader(), "remote_object_damaged"), "");
    assert_int_equal(read_first_record(), ERR_REMOTE_UNAVAILABLE);
    run(NOTICED_MS);
    assert_contains(problem_of(leader(), "remote_object_damaged"), l.names[0]);
    assert_string_equal(failure_of(leader()), "");
    assert_true(sim_bucket_corrupt(bucket, l.names[0], 100)); /* This repairs it. */
    assert_int_equal(read_first_record(), 0);
    WAIT_UNTIL(damage_of(leader())[0] == '\0');
}

TEST(test_every_restore_point_stays_intact_during_retention_and_failovers)
{
    struct listing before = {0};
    sim_bucket_each(bucket, add_name, &before);
    ALTER("'retention.bytes': '40000'");
    for (unsigned round = 0; round < 6; round++) {
        unsigned node = leader();
        write_batches(40);
        crash(node);
        restart(node, false);
        run(ARCHIVE_WINDOW_MS / 3);
        struct verify_report report = verify();
        assert_int_equal(report.damage_count, 0);
        assert_int_equal(report.whole_restore_points, report.restore_points);
    }
    settle();
    run(SWEPT_MS);
    assert_history(partition_start_offset(leading()));
    assert_false(sim_bucket_lose(bucket, before.names[0]));
}

TEST(test_verification_reads_each_object_once_and_names_damage)
{
    struct listing l = {0};
    sim_bucket_each(bucket, add_name, &l);
    assert_in_range(l.count, 13, 100); /* It has a page of pages. */
    for (unsigned i = 0; i < l.count; i++) {
        assert_true(sim_bucket_corrupt(bucket, l.names[i], 100));
        struct verify_report report = verify();
        assert_int_equal(report.damage_count, 1);
        assert_string_equal(report.damage[0].name, l.names[i]);
        assert_true(report.whole_restore_points < report.restore_points);
        assert_true(sim_bucket_corrupt(bucket, l.names[i], 100)); /* This repairs it. */
    }
    assert_int_equal(verify().damage_count, 0);
    assert_true(sim_bucket_lose(bucket, l.names[1]));
    assert_int_equal(verify().damage[0].error.code, ERR_NOT_FOUND);
}

/* ---- an archive that disappears ---- */

#define ACCEPTED "{'accept_data_loss': true}"

static void lose_cuts(void)
{
    char name[BUCKET_NAME_SIZE];
    for (uint64_t number = 1; number <= status()->anchor_cut + 1; number++)
        sim_bucket_lose(bucket, archive_cut_name(number, name));
}

static void assert_awaits_accepted_loss(void)
{
    struct client c;
    run(NOTICED_MS);
    assert_int_equal(status()->anchor_cut, 0);
    assert_contains(failure_of(0), "`flotilla cluster losses`");
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "restartBackup", "{}"), ERR_CONFLICT);
    assert_contains(c.message, "`flotilla cluster losses`");
    client_close(&c);
}

TEST(test_restart_before_the_loss_is_noticed_begins_no_archive)
{
    call("restartBackup", ACCEPTED); /* This must not cover a later loss. */
    run(NOTICED_MS);
    set_bucket_down(true);
    lose_cuts();
    call("restartBackup", "{}");
    set_bucket_down(false);
    run(BUCKET_PATIENCE_MS);
    assert_awaits_accepted_loss();
    call("deleteTopic", "{'topic': 't'}");
    call("restartBackup", "{}");
    WAIT_UNTIL(backup_is_current(service(0)->backup) && !has_location());
}

TEST(test_accepted_loss_is_a_problem_until_no_log_needs_the_objects)
{
    struct listing l = {0};
    sim_bucket_each(bucket, add_name, &l);
    assert_true(sim_bucket_lose(bucket, l.names[l.count / 2]));
    lose_cuts();
    assert_awaits_accepted_loss();
    call("restartBackup", ACCEPTED);
    run(NOTICED_MS);
    assert_contains(damage_of(0), l.names[l.count / 2]);
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++)
        start_again(node, false);
    run(2 * SWEPT_MS);
    for (unsigned node = 0; node < NODES; node++)
        assert_contains(damage_of(node), l.names[l.count / 2]);
    ALTER("'retention.bytes': '16384'");
    WAIT_UNTIL(damage_of(0)[0] == '\0');
    assert_true(has_location());
}

TEST(test_lost_cuts_stop_uploads_and_restart_keeps_objects)
{
    unsigned objects = remote_objects();
    lose_cuts();
    run(NOTICED_MS);
    write_batches(40);
    run(NOTICED_MS);
    assert_contains(failure_of(leader()), "has disappeared");
    assert_int_equal(remote_objects(), objects);
    call("restartBackup", ACCEPTED);
    settle();
    run(2 * SWEPT_MS);
    assert_true(remote_objects() > objects);
    assert_history(0);
    assert_int_equal(verify().damage_count, 0);
    assert_string_equal(failure_of(leader()), "");
    assert_string_equal(damage_of(leader()), "");
}

/* ---- the guard ---- */

static void remove_archive(struct archive_config *c)
{
    c->url[0] = '\0';
}

static void change_prefix(struct archive_config *c)
{
    *(strchr(c->url, '?') - 1) ^= 1;
}

static void decline_encryption(struct archive_config *c)
{
    c->key_file[0] = '\0';
    c->is_unencrypted = true;
}

/* Starts the stopped node 2 with changed settings, and stops it again. Returns the error's message, or "". */
static const char *try_start(void (*change)(struct archive_config *c))
{
    static struct error error;
    struct node_config usual = cluster.configs[1];
    change(&cluster.configs[1].archive);
    if (node_start(local_nodes_env(&cluster, 1), &cluster.configs[1], &cluster.nodes[1], &error) == 0) {
        local_nodes_stop_node(&cluster, 1, false);
        error.message[0] = '\0';
    }
    cluster.nodes[1] = NULL;
    cluster.configs[1] = usual;
    run(1000);
    return error.message;
}

static void add_region(struct archive_config *c)
{
    strcat(c->url, "&region=other");
}

TEST(test_start_needs_same_archive_until_remote_storage_is_off)
{
    local_nodes_stop_node(&cluster, 1, true);
    assert_contains(try_start(remove_archive), "the setting archive is missing");
    assert_contains(try_start(change_prefix), "the remote records are in s3://backups/");
    assert_contains(try_start(decline_encryption), "archive-key-file is not set");
    assert_string_equal(try_start(add_region), "");
    local_nodes_start_node(&cluster, 1);
    ALTER("'remote.log.copy.disable': 'true', 'local.retention.bytes': '-2'");
    run(NOTICED_MS);
    assert_true(has_location());
    ALTER("'remote.storage.enable': 'false', 'remote.log.delete.on.disable': 'true'");
    run(NOTICED_MS);
    local_nodes_stop_node(&cluster, 1, true);
    assert_string_equal(try_start(remove_archive), "");
    assert_string_equal(try_start(decline_encryption), "");
}

TEST(test_lost_bucket_is_released_by_deletion_and_restart)
{
    set_bucket_down(true);
    call("restartBackup", "{}");
    run(8 * BUCKET_PATIENCE_MS);
    assert_true(has_location());
    call("deleteTopic", "{'topic': 't'}");
    WAIT_UNTIL(!has_location());
}

static char fatal_message[1024];

static void note_fatal(void *data, int error, const char *message)
{
    (void)data;
    assert_int_equal(error, ERR_INVALID_CONFIG);
    snprintf(fatal_message, sizeof fatal_message, "%s", message);
}

static void start_watched(unsigned node, bool wipes)
{
    fatal_message[0] = '\0';
    start_again(node, wipes);
    node_on_fatal(cluster.nodes[node], note_fatal, NULL);
}

TEST(test_wiped_node_with_another_prefix_stops_and_does_not_start_again)
{
    crash(1);
    change_prefix(&cluster.configs[1].archive);
    start_watched(1, true);
    WAIT_UNTIL(fatal_message[0] != '\0');
    assert_contains(fatal_message, "the remote records are in");
    assert_contains(fatal_message, "restore the setting");
    local_nodes_stop_node(&cluster, 1, false);
    assert_string_equal(try_start(add_region), fatal_message);
    assert_history(0);
    change_prefix(&cluster.configs[1].archive);
    assert_string_equal(try_start(add_region), "");
}

TEST(test_node_that_missed_the_end_of_remote_storage_does_not_stop)
{
    crash(1);
    call("deleteTopic", "{'topic': 't'}");
    WAIT_UNTIL(!has_location());
    remove_archive(&cluster.configs[1].archive);
    start_watched(1, true);
    run(NOTICED_MS);
    assert_true(cluster_metadata_loaded(cluster.nodes[1]->cluster));
    assert_string_equal(fatal_message, "");
}

static void add_prefix(struct archive_config *c)
{
    char *query = strchr(c->url, '?');
    memmove(query + 1, query, strlen(query) + 1);
    *query = 'x';
}

TEST_WITH(test_running_node_with_another_prefix_reports_the_cause_and_evicts_nothing, NULL, close_cluster)
{
    open_topic(unit_seed(), "'retention.ms': '-1'");
    unsigned node = 0;
    while (node == leader() || service(node)->backup->coordinator != NULL)
        node++;
    crash(node);
    add_prefix(&cluster.configs[node].archive);
    start_watched(node, false);
    run(NOTICED_MS);
    ALTER(TIERED);
    write_batches(150);
    run(NOTICED_MS);
    assert_true(partition_local_start_offset(leading()) > 0);
    assert_int_equal(partition_local_start_offset(replica(node)), 0);
    int error = PENDING;
    struct remote_req req = {.data = &error};
    remote_read(partition_remote(replica(node)), &req, 0, 1, 1, on_read);
    WAIT_UNTIL(error == ERR_REMOTE_UNAVAILABLE);
    assert_non_null(remote_store_health(service(node)->remote).damage);
    assert_contains(failure_of(node), "the remote records are in");
    assert_string_equal(damage_of(node), "");
    assert_string_equal(fatal_message, "");
}

TEST(test_conflict_stops_uploads_and_sweep)
{
    char name[BUCKET_NAME_SIZE];
    int error = PENDING;
    struct bucket_req req = {.data = &error};
    struct catalog empty;
    Flotilla__Archive__Header foreign = FLOTILLA__ARCHIVE__HEADER__INIT;
    catalog_init(&empty);
    foreign.format = ARCHIVE_FORMAT;
    foreign.owner = 1;
    foreign.number = foreign.full_cut = status()->anchor_cut + 9;
    bucket_put(service(0)->bucket, &req, archive_cut_name(foreign.number, name),
               catalog_pack(&empty, &foreign), on_put);
    WAIT_UNTIL(backup_has_conflict(service(0)->backup));
    run(NOTICED_MS);
    unsigned objects = remote_objects();
    write_batches(40);
    run(NOTICED_MS);
    assert_contains(failure_of(leader()), "belongs to another cluster");
    call("deleteTopic", "{'topic': 't'}");
    run(2 * SWEPT_MS);
    assert_int_equal(remote_objects(), objects);
}

static void use_no_archive(struct node_config *config)
{
    config->archive = (struct archive_config){0};
}

/* The topic has the setting, but no controller has recorded a Location. */
TEST_WITH(test_full_disk_without_archive_is_freed_by_retention, NULL, close_cluster)
{
    adjust_config = use_no_archive;
    open_topic(unit_seed(), "'segment.ms': '1000'");
    for (unsigned node = 0; node < NODES; node++)
        cluster_declare_archive(cluster.nodes[node]->cluster);
    ALTER("'remote.storage.enable': 'true', 'retention.ms': '600000'");
    for (unsigned i = 0; i < 5; i++, run(2000))
        write_batches(100);
    ALTER("'retention.ms': '30000'");
    unsigned node = (leader() + 1) % NODES;
    sim_disk_capacity(cluster.hosts[node], 1);
    for (unsigned i = 0; i < 1000 && !raft_group_disk_is_full(replica(node)->group); i++)
        write_batches(1);
    assert_true(raft_group_disk_is_full(replica(node)->group));
    assert_int_equal(partition_start_offset(replica(node)), 0);
    WAIT_UNTIL(partition_start_offset(replica(node)) > 0);
    sim_disk_capacity(cluster.hosts[node], UINT64_C(1) << 40);
}

static void use_two_cores(struct node_config *config)
{
    config->cores = 2;
}

TEST_WITH(test_every_core_may_upload, NULL, close_cluster)
{
    adjust_config = use_two_cores;
    open_topic(unit_seed(), TIERED);
    local_nodes_await_cores(&cluster);
    run(NOTICED_MS);
    for (unsigned i = 0; i < 2 * NODES; i++) {
        struct node *core = cluster.cores[i / 2][i % 2];
        assert_true(remote_store_is_writable(core->service.remote));
        assert_false(
            location_file_is_readable(core->env, core->config.data_dir, &(struct location_access){0}, NULL));
    }
}
