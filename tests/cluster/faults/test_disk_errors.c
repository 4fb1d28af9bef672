/* Tests full, failing and inaccessible disks. The node must report a clear error, lose no acknowledged
 * record, and resume as soon as the disk allows. */
#include "proto/error.h"
#include "tests/cluster/support/disk_faults.h"
#include "tests/cluster/support/raw.h"

#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

/* ---- full disks ---- */

static bool may_mount(void)
{
    char directory[] = "/tmp/flotilla-mount-XXXXXX";
    bool ok = mkdtemp(directory) != NULL && mount("none", directory, "tmpfs", 0, "size=1m") == 0;
    if (ok) {
        umount(directory);
    }
    rmdir(directory);
    return ok;
}

/* Mounts a separate small file system for each node. */
static void mount_small_disks(struct scenario *s)
{
    for (unsigned node = 1; node <= 3; node++) {
        char data[CORRUPTION_PATH_MAX];
        scenario_data_path(s, node, "", data);
        assert_int_equal(mkdir(data, 0755), 0);
        assert_int_equal(mount("none", data, "tmpfs", 0, "size=48m"), 0);
    }
}

static void unmount_disks(struct scenario *s)
{
    for (unsigned node = 1; node <= 3; node++) {
        char data[CORRUPTION_PATH_MAX];
        scenario_data_path(s, node, "", data);
        umount2(data, MNT_DETACH);
    }
}

static struct scenario *mounted; /* The scenario to unmount in the teardown after a failure. */

static int unmount_leftovers(void **)
{
    if (mounted != NULL) {
        unmount_disks(mounted);
    }
    mounted = NULL;
    return 0;
}

static void prepare_small_disks(struct scenario *s)
{
    mounted = s;
    mount_small_disks(s);
}

static void assert_running(struct scenario *s, unsigned node)
{
    if (local_node_state(&s->cluster, node, NULL) != LOCAL_RUNNING) {
        fail_msg("node %u stopped: see %s/node-%u/log", node, s->cluster.directory, node);
    }
}

/* Produces a record that is larger than a log's preallocated space and returns the error code. It uses a
 * separate topic, because the verifier must know every record of the workload's topic. */
static int produce_probe(struct scenario *s)
{
    static char value[512 * 1024];
    const struct flotilla_topic_info *info = NULL;
    char error[256];
    memset(value, 'x', sizeof(value) - 1);
    if (flotilla_topic_describe(s->client, "probe", 5000, &info, error, sizeof(error)) != 0) {
        fail_msg("%s", error);
    }
    unsigned leader = info->partitions[0]->leader_id;
    int status = ERR_LEADER_NOT_AVAILABLE;
    if (leader != 0) {
        int fd = raw_connect(s->cluster.nodes[leader - 1].client_port);
        assert_true(fd >= 0 && raw_hello(fd));
        status = raw_produce(fd, info->id, 0, value, 1000);
        close(fd);
    }
    flotilla_result_free(info);
    return status;
}

static bool is_read_only(void *data)
{
    return produce_probe(data) == ERR_READ_ONLY;
}

static bool is_writable(void *data)
{
    return produce_probe(data) == 0;
}

struct other_leader {
    struct scenario *scenario;
    unsigned node;
};

static bool another_leads(void *data)
{
    const struct other_leader *o = data;
    return scenario_leader(o->scenario, 0) != o->node;
}

TEST_WITH(test_full_disk_rejects_writes_until_space_is_freed, NULL, unmount_leftovers)
{
    if (!may_mount()) {
        print_message("skipped: mounting a small tmpfs is not permitted here\n");
        skip();
    }
    static const char *const segments[] = {"segment.bytes", "65536"};
    struct scenario_options options = {.topic = "full",
                                       .partitions = 1,
                                       .count = SCENARIO_ENDLESS,
                                       .rate = 4000,
                                       .config = segments,
                                       .config_count = 1,
                                       .prepare = prepare_small_disks};
    struct scenario *s = scenario_start_with(&options);
    char error[256] = "";
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "probe", .partitions = 1, .replicas = 3),
                                           10000, error, sizeof(error)),
                     0);
    scenario_wait_acknowledged(s, 4000);
    unsigned leader = scenario_preferred_leader(s), follower = leader % 3 + 1;

    /* A follower's disk is full: the other two replicas continue. */
    long from = scenario_log_size(s, follower);
    scenario_fill_disk(s, follower);
    scenario_wait_log(s, follower, from, "disk full");
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
    assert_running(s, follower);
    from = scenario_log_size(s, follower);
    scenario_free_disk(s, follower);
    scenario_wait_log(s, follower, from, "disk space is available again");
    scenario_wait_settled(s);

    /* The leader's disk is full: another replica leads until space is freed. */
    struct other_leader other = {s, leader};
    scenario_fill_disk(s, leader);
    wait_until(another_leads, &other, 20000, "another replica takes over");
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
    assert_running(s, leader);
    scenario_free_disk(s, leader);
    scenario_wait_leader(s, leader);
    scenario_wait_settled(s);

    /* All disks are full: no write is acknowledged, but every node keeps running. */
    for (unsigned node = 1; node <= 3; node++) {
        scenario_fill_disk(s, node);
    }
    wait_until(is_read_only, s, 20000, "the leader rejects writes as read-only");
    uint64_t stuck = s->workload.verifier.acknowledged;
    assert_int_equal(produce_probe(s), ERR_READ_ONLY);

    /* A node that starts on a full disk keeps running and recovers when space is freed. */
    scenario_kill(s, follower);
    from = scenario_log_size(s, follower);
    scenario_start_node(s, follower);
    scenario_wait_log(s, follower, from, "msg=\"started\"");
    cli_sleep_ms(1500); /* Wait long enough to notice if the node exits. */
    for (unsigned node = 1; node <= 3; node++) {
        assert_running(s, node);
        scenario_free_disk(s, node);
    }
    wait_until(is_writable, s, 20000, "the leader accepts writes again");
    scenario_wait_acknowledged(s, stuck + 1000);
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_verify(s);
    assert_int_equal(s->workload.verifier.failed, 0);
    local_stop(&s->cluster, false, 10000);
    unmount_disks(s);
    mounted = NULL;
    scenario_end(s);
}

/* ---- I/O errors ---- */

/* Restarts the preferred leader of partition 0 with the fault injection library preloaded, waits until it
 * leads, and returns its node ID. */
static unsigned lead_on_failing_disk(struct scenario *s)
{
    unsigned node = scenario_preferred_leader(s);
    scenario_stop_node(s, node);
    scenario_make_disks_breakable(s);
    scenario_start_node(s, node);
    unsetenv("LD_PRELOAD");
    scenario_wait_settled(s);
    scenario_wait_leader(s, node);
    return node;
}

TEST(test_write_error_on_leader_moves_leadership)
{
    static const char *const calls[] = {"fdatasync", "pwritev"};
    static const char *const early_checkpoints[] = {"--wal-checkpoint=500ms"}; /* These sync the segment. */
    struct scenario *s = scenario_start_with(&(struct scenario_options){.topic = "failing",
                                                                        .partitions = 1,
                                                                        .count = SCENARIO_ENDLESS,
                                                                        .rate = 5000,
                                                                        .node_options = early_checkpoints,
                                                                        .node_option_count = 1});
    unsigned node = 0;
    scenario_wait_acknowledged(s, 2000);
    for (size_t i = 0; i < 2; i++) {
        node = lead_on_failing_disk(s);
        long from = scenario_log_size(s, node);
        scenario_break_disk(s, calls[i], "0011/"); /* This is the directory of the topic's Raft group. */
        scenario_wait_log(s, node, from, "log failed: this replica stops");
        scenario_restore_disk(s); /* The replica must stay stopped even if later syncs succeed. */
        struct other_leader other = {s, node};
        wait_until(another_leads, &other, 10000, "another replica takes over");
        scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
        assert_running(s, node);
        assert_true(scenario_leader(s, 0) != node);
        assert_true(scenario_log_has(s, node, from, "repair its disk and restart the node"));
        scenario_stop_node(s, node);
        scenario_restart_node(s, node);
    }
    scenario_end_load(s);
    scenario_verify(s);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    scenario_end(s);
}

/* NFS accepts writes beyond a quota and reports the error at the sync. The journal, the metadata log and the
 * partitions must not acknowledge such writes, and must recover without a restart. */
TEST(test_node_recovers_without_restart_after_sync_exceeds_disk_quota)
{
    struct scenario *s = scenario_start("quota", 3, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scenario_log_size(s, node);
    scenario_break_disk(s, "quota", "/data/");
    scenario_wait_log(s, node, from, "disk full during a sync of the replica's log");
    struct other_leader other = {s, node};
    wait_until(another_leads, &other, 10000, "another replica takes over");
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
    assert_running(s, node);
    scenario_restore_disk(s);
    scenario_wait_settled(s);
    scenario_wait_leader(s, node);
    assert_false(scenario_log_has(s, node, from, "restart the node"));
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

/* A new replica waits for disk space for its first entry. That wait must not block the node's shutdown. */
static void shut_down_on_full_disk(const char *wal_option, const char *message)
{
    const char *const no_shutdown_wait[] = {"--shutdown-timeout=0ms", wal_option};
    struct scenario_options options = {.topic = "stopping",
                                       .partitions = 1,
                                       .count = 1000,
                                       .rate = 5000,
                                       .node_options = no_shutdown_wait,
                                       .node_option_count = 2};
    struct scenario *s = scenario_start_with(&options);
    scenario_verify(s);
    unsigned node = lead_on_failing_disk(s);
    long from = scenario_log_size(s, node);
    scenario_break_disk(s, "full", "0012/"); /* This is the directory of the next topic's Raft group. */
    /* The call may time out while it waits for a leader. */
    flotilla_topic_create(s->client, &FLOTILLA_TOPIC(.name = "new", .partitions = 1, .replicas = 3), 2000,
                          NULL, 0);
    scenario_wait_log(s, node, from, "disk full");
    scenario_stop_node(s, node);
    assert_true(scenario_log_has(s, node, from, message));
    scenario_restore_disk(s);
    scenario_restart_node(s, node);
    scenario_audit(s);
    scenario_end(s);
}

TEST(test_shutdown_completes_on_full_disk)
{
    shut_down_on_full_disk("--wal-bytes=0", "could not be closed");
    shut_down_on_full_disk("--wal-checkpoint=100ms", "msg=\"stopped\"");
}

/* A node that cannot persist its votes or its appends must exit and log the reason. It rejoins once the disk
 * works again. */
static void fail_syncs_of_node(const char *where)
{
    struct scenario *s = scenario_start("failing-journal", 3, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scenario_log_size(s, node);
    scenario_break_disk(s, "fdatasync", where);
    if (!local_wait_down(&s->cluster, node, 20000)) {
        fail_msg("%s", s->cluster.error);
    }
    assert_true(scenario_log_has(s, node, from, "can't be written"));
    assert_true(scenario_log_has(s, node, from, "check the disk, then start the node again"));
    scenario_restore_disk(s);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
    scenario_restart_node(s, node);
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

TEST(test_journal_sync_error_stops_node)
{
    fail_syncs_of_node("/journal");
}

TEST(test_wal_sync_error_stops_node)
{
    fail_syncs_of_node("/wal/");
}

/* A sync error in the metadata log stops this node's replica of it. The node recovers after a restart. */
TEST(test_metadata_sync_error_stops_replica)
{
    struct scenario *s = scenario_start("failing-metadata", 3, SCENARIO_ENDLESS, 5000);
    char error[256] = "";
    scenario_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scenario_log_size(s, node);
    scenario_break_disk(s, "fdatasync", "/groups/0000000000000000/");
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "another", .partitions = 3, .replicas = 3),
                                           20000, error, sizeof(error)),
                     0);
    scenario_wait_log(s, node, from, "metadata/0");
    scenario_wait_log(s, node, from, "log failed: this replica stops");
    scenario_restore_disk(s);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 4000);
    if (local_node_state(&s->cluster, node, NULL) != LOCAL_DOWN) {
        scenario_stop_node(s, node);
    }
    scenario_restart_node(s, node);
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

/* A read error stops the leader's replica, and the consumer receives its records from another replica. */
TEST(test_read_error_on_leader_causes_failover)
{
    static const char *const config[] = {"segment.bytes", "262144"};
    static const char *const caches[] = {"--memory-bytes=64MiB"};
    struct scenario_options options = {.topic = "failing-reads",
                                       .partitions = 1,
                                       .count = 12000,
                                       .rate = 12000,
                                       .config = config,
                                       .config_count = 1,
                                       .node_options = caches,
                                       .node_option_count = 1};
    struct scenario *s = scenario_start_with(&options);
    scenario_verify(s);
    unsigned node = lead_on_failing_disk(s);
    long from = scenario_log_size(s, node);
    scenario_break_disk(s, "pread", ".log");
    scenario_audit(s);
    scenario_wait_log(s, node, from, "log failed: this replica stops");
    assert_running(s, node);
    scenario_restore_disk(s);
    scenario_end(s);
}

/* ---- missing permissions and resource limits ---- */

struct lone_node {
    char directory[64];
    char data[128];
    char output[4096];
    int status; /* Exit status, or the negated number of the fatal signal. */
};

static void lone_node_create(struct lone_node *n)
{
    snprintf(n->directory, sizeof(n->directory), "/tmp/flotilla-XXXXXX");
    assert_non_null(mkdtemp(n->directory));
    snprintf(n->data, sizeof(n->data), "%s/data", n->directory);
}

static void lone_node_destroy(struct lone_node *n)
{
    char command[256];
    snprintf(command, sizeof(command), "rm -rf %s", n->directory);
    assert_int_equal(system(command), 0);
}

static _Noreturn void exec_lone_node(struct lone_node *n, int out, void (*restrict_self)(struct lone_node *n))
{
    char program[CORRUPTION_PATH_MAX], data[256];
    local_program("flotillad", program, sizeof(program));
    snprintf(data, sizeof(data), "--data-dir=%s", n->data);
    dup2(out, STDOUT_FILENO);
    dup2(out, STDERR_FILENO);
    close_range(3, ~0U, 0);
    /* Open the program first: the unprivileged user may have no access to the build directory. */
    int file = open(program, O_RDONLY | O_CLOEXEC);
    char *arguments[] = {program,
                         data,
                         "--client-port=0",
                         "--peer-port=0",
                         "--http-port=0",
                         "--kafka-port=0",
                         "--amqp-port=0",
                         "--listen-host=127.0.0.1",
                         NULL};
    restrict_self(n);
    fexecve(file, arguments, environ);
    _exit(127);
}

/* Runs a node after `restrict_self` and collects its output until it exits. If `stop_text` is not NULL, the
 * node is stopped as soon as its output contains that text. */
static void lone_node_run(struct lone_node *n, void (*restrict_self)(struct lone_node *n),
                          const char *stop_text)
{
    int ends[2];
    size_t used = 0;
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        exec_lone_node(n, ends[1], restrict_self);
    }
    close(ends[1]);
    n->output[0] = 0;
    for (ssize_t got; used + 1 < sizeof(n->output) &&
                      (got = read(ends[0], n->output + used, sizeof(n->output) - 1 - used)) > 0;) {
        used += (size_t)got;
        n->output[used] = 0;
        if (stop_text != NULL && strstr(n->output, stop_text) != NULL) {
            break;
        }
    }
    close(ends[0]);
    if (stop_text != NULL) {
        kill(pid, SIGTERM);
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    n->status = WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
}

static void assert_startup_failed(const struct lone_node *n, const char *path, const char *why)
{
    print_message("%s", n->output);
    assert_int_equal(n->status, 1);
    assert_non_null(strstr(n->output, path));
    assert_non_null(strstr(n->output, why));
}

static void drop_privileges(struct lone_node *n)
{
    (void)n;
    if (setgid(65534) != 0 || setuid(65534) != 0) {
        _exit(126);
    }
}

static void few_files(struct lone_node *n)
{
    (void)n;
    struct rlimit limit = {20, 20};
    setrlimit(RLIMIT_NOFILE, &limit);
}

static void unrestricted(struct lone_node *n)
{
    (void)n;
}

TEST(test_startup_fails_without_write_access)
{
    struct lone_node n;
    if (geteuid() != 0) {
        print_message("skipped: only root can switch to an unprivileged user\n");
        skip();
    }
    lone_node_create(&n);
    assert_int_equal(chmod(n.directory, 0755), 0);
    lone_node_run(&n, drop_privileges, NULL); /* The user may not create the directory. */
    assert_startup_failed(&n, n.data, "ermission");
    lone_node_run(&n, unrestricted, "msg=\"cluster metadata open\"");
    assert_int_equal(n.status, 0);
    lone_node_run(&n, drop_privileges, NULL); /* The user may not write to the directory. */
    assert_startup_failed(&n, n.data, "ermission");
    if (may_mount()) {
        char options[] = "size=16m";
        lone_node_destroy(&n);
        lone_node_create(&n);
        assert_int_equal(mkdir(n.data, 0755), 0);
        assert_int_equal(mount("none", n.data, "tmpfs", 0, options), 0);
        lone_node_run(&n, unrestricted, "msg=\"cluster metadata open\"");
        assert_int_equal(mount("none", n.data, "tmpfs", MS_REMOUNT | MS_RDONLY, options), 0);
        lone_node_run(&n, unrestricted, NULL);
        assert_int_equal(umount(n.data), 0);
        assert_startup_failed(&n, n.data, "ead-only");
    }
    lone_node_destroy(&n);
}

TEST(test_startup_fails_with_low_file_limit)
{
    struct lone_node n;
    lone_node_create(&n);
    lone_node_run(&n, few_files, NULL);
    print_message("%s", n.output);
    assert_int_equal(n.status, 1);
    assert_non_null(strstr(n.output, "too few open files"));
    lone_node_destroy(&n);
}
