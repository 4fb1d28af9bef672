/* Disks that are full, that fail, and that a node may not use: clear errors, nothing acknowledged is lost,
 * and it goes on as soon as it can. */
#include "proto/error.h"
#include "tests/cluster/support/disk_faults.h"
#include "tests/cluster/support/raw.h"

#include <fcntl.h>
#include <inttypes.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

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

/* Each node on a file system of its own. */
static void mount_small_disks(struct scene *s)
{
    for (unsigned node = 1; node <= 3; node++) {
        char data[DAMAGE_PATH];
        scene_data_path(s, node, "", data);
        assert_int_equal(mkdir(data, 0755), 0);
        assert_int_equal(mount("none", data, "tmpfs", 0, "size=48m"), 0);
    }
}

static void unmount_disks(struct scene *s)
{
    for (unsigned node = 1; node <= 3; node++) {
        char data[DAMAGE_PATH];
        scene_data_path(s, node, "", data);
        umount2(data, MNT_DETACH);
    }
}

static struct scene *mounted; /* for the teardown after a failure */

static int unmount_leftovers(void **state)
{
    (void)state;
    if (mounted != NULL) {
        unmount_disks(mounted);
    }
    mounted = NULL;
    return 0;
}

static void prepare_small_disks(struct scene *s)
{
    mounted = s;
    mount_small_disks(s);
}

static void assert_running(struct scene *s, unsigned node)
{
    if (local_node_state(&s->cluster, node, NULL) != LOCAL_RUNNING) {
        fail_msg("node %u stopped: see %s/node-%u/log", node, s->cluster.directory, node);
    }
}

/* What a client is told that wants to write more than fits into the space that a log has already. The topic
 * is one of its own: the ledger knows every record of the other. */
static int produce_probe(struct scene *s)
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
    struct scene *scene;
    unsigned node;
};

static bool another_leads(void *data)
{
    const struct other_leader *o = data;
    return scene_leader(o->scene, 0) != o->node;
}

static void full_disk(void **state)
{
    (void)state;
    if (!may_mount()) {
        print_message("skipped: mounting a small tmpfs is not permitted here\n");
        skip();
    }
    static const char *const segments[] = {"segment.bytes", "65536"};
    struct scene_options options = {.topic = "full",
                                    .partitions = 1,
                                    .count = SCENE_ENDLESS,
                                    .rate = 4000,
                                    .config = segments,
                                    .config_count = 1,
                                    .prepare = prepare_small_disks};
    struct scene *s = scene_start_with(&options);
    char error[256] = "";
    assert_int_equal(flotilla_topic_create(s->client, "probe", 1, 3, NULL, 0, 10000, error, sizeof(error)),
                     0);
    scene_wait_acknowledged(s, 4000);
    unsigned leader = scene_leader(s, 0), follower = leader % 3 + 1;

    /* A full follower: the others go on without it. */
    long from = scene_log_size(s, follower);
    scene_fill_disk(s, follower);
    scene_wait_log(s, follower, from, "disk full");
    scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
    assert_running(s, follower);
    from = scene_log_size(s, follower);
    scene_make_room(s, follower);
    scene_wait_log(s, follower, from, "disk space is available again");
    scene_wait_settled(s);

    /* A full leader: another one takes over, until there is room. */
    struct other_leader other = {s, leader};
    scene_fill_disk(s, leader);
    wait_until(another_leads, &other, 20000, "another replica takes over");
    scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
    assert_running(s, leader);
    scene_make_room(s, leader);
    scene_wait_leader(s, leader);
    scene_wait_settled(s);

    /* All full: nothing can be acknowledged, and nobody gives up. */
    for (unsigned node = 1; node <= 3; node++) {
        scene_fill_disk(s, node);
    }
    wait_until(is_read_only, s, 20000, "the leader refuses writes as read-only");
    uint64_t stuck = s->fleet.ledger.acknowledged;
    assert_int_equal(produce_probe(s), ERR_READ_ONLY);

    /* Started on a full disk: it says so, and is there once there is room. */
    scene_kill(s, follower);
    from = scene_log_size(s, follower);
    scene_start_node(s, follower);
    scene_wait_log(s, follower, from, "msg=\"started\"");
    cli_sleep_ms(1500); /* long enough for whatever a start on a full disk may stumble over */
    for (unsigned node = 1; node <= 3; node++) {
        assert_running(s, node);
        scene_make_room(s, node);
    }
    wait_until(is_writable, s, 20000, "the leader takes writes again");
    scene_wait_acknowledged(s, stuck + 1000);
    scene_wait_settled(s);
    scene_end_load(s);
    scene_judge(s);
    assert_int_equal(s->fleet.ledger.failed, 0);
    local_stop(&s->cluster, false, 10000);
    unmount_disks(s);
    mounted = NULL;
    scene_end(s);
}

/* ---- a disk that fails ---- */

/* Returns the leader of the first partition: only that node runs with the fault's library below it. */
static unsigned lead_on_failing_disk(struct scene *s)
{
    const struct flotilla_topic_info *info = NULL;
    assert_int_equal(flotilla_topic_describe(s->client, s->topic, 20000, &info, NULL, 0), 0);
    unsigned node = info->partitions[0]->replicas[0]; /* leads in the end, whoever won the first election */
    flotilla_result_free(info);
    scene_stop_node(s, node);
    scene_make_disks_breakable(s);
    scene_start_node(s, node);
    unsetenv("LD_PRELOAD");
    scene_wait_settled(s);
    scene_wait_leader(s, node);
    return node;
}

static void failing_disk(void **state)
{
    static const char *const calls[] = {"fdatasync", "pwritev"};
    (void)state;
    struct scene *s = scene_start("failing", 1, SCENE_ENDLESS, 5000);
    unsigned node = 0;
    scene_wait_acknowledged(s, 2000);
    for (size_t i = 0; i < 2; i++) {
        node = lead_on_failing_disk(s);
        long from = scene_log_size(s, node);
        scene_break_disk(s, calls[i], "0011/"); /* the topic's own group */
        scene_wait_log(s, node, from, "log failed: this replica stops");
        scene_mend_disk(s); /* a sync that works again proves nothing */
        struct other_leader other = {s, node};
        wait_until(another_leads, &other, 10000, "another replica takes over");
        scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
        assert_running(s, node);
        assert_true(scene_leader(s, 0) != node);
        assert_true(scene_log_has(s, node, from, "repair its disk and restart the node"));
        scene_stop_node(s, node);
        scene_bring_back(s, node);
    }
    scene_end_load(s);
    scene_judge(s);
    scene_wait_leader(s, node);
    scene_audit(s);
    scene_end(s);
}

/* NFS takes what is beyond a quota, and refuses it when it is synced. Journal, metadata and partitions:
 * nothing is acknowledged on that, and all of it heals without a restart. */
static void full_when_synced(void **state)
{
    (void)state;
    struct scene *s = scene_start("quota", 3, SCENE_ENDLESS, 5000);
    scene_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scene_log_size(s, node);
    scene_break_disk(s, "quota", "/data/");
    scene_wait_log(s, node, from, "disk full during a sync of the replica's log");
    struct other_leader other = {s, node};
    wait_until(another_leads, &other, 10000, "another replica takes over");
    scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
    assert_running(s, node);
    scene_mend_disk(s);
    scene_wait_settled(s);
    scene_wait_leader(s, node);
    assert_false(scene_log_has(s, node, from, "restart the node"));
    scene_end_load(s);
    scene_judge(s);
    scene_audit(s);
    scene_end(s);
}

/* A new replica waits for room for its first entry, and whoever stops the node would wait with it. */
static void stop_without_room(void **state)
{
    static const char *const at_once[] = {"--shutdown-timeout=0ms"};
    (void)state;
    struct scene_options options = {.topic = "stopping",
                                    .partitions = 1,
                                    .count = 1000,
                                    .rate = 5000,
                                    .node_options = at_once,
                                    .node_option_count = 1};
    struct scene *s = scene_start_with(&options);
    scene_judge(s);
    unsigned node = lead_on_failing_disk(s);
    long from = scene_log_size(s, node);
    scene_break_disk(s, "full", "0012/");                                  /* the next topic's group */
    flotilla_topic_create(s->client, "new", 1, 3, NULL, 0, 2000, NULL, 0); /* its leader may be late */
    scene_wait_log(s, node, from, "disk full");
    scene_stop_node(s, node);
    assert_true(scene_log_has(s, node, from, "could not be closed"));
    scene_mend_disk(s);
    scene_bring_back(s, node);
    scene_audit(s);
    scene_end(s);
}

/* Votes cannot be kept any more: the whole node is out, with the reason, and comes back on a better disk. */
static void failing_journal(void **state)
{
    (void)state;
    struct scene *s = scene_start("failing-journal", 3, SCENE_ENDLESS, 5000);
    scene_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scene_log_size(s, node);
    scene_break_disk(s, "fdatasync", "/journal");
    if (!local_wait_down(&s->cluster, node, 20000)) {
        fail_msg("%s", s->cluster.error);
    }
    assert_true(scene_log_has(s, node, from, "can't be written"));
    assert_true(scene_log_has(s, node, from, "check the disk, then start the node again"));
    scene_mend_disk(s);
    scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
    scene_bring_back(s, node);
    scene_end_load(s);
    scene_judge(s);
    scene_audit(s);
    scene_end(s);
}

/* The same for this node's copy of the cluster's metadata. */
static void failing_metadata(void **state)
{
    (void)state;
    struct scene *s = scene_start("failing-metadata", 3, SCENE_ENDLESS, 5000);
    char error[256] = "";
    scene_wait_acknowledged(s, 2000);
    unsigned node = lead_on_failing_disk(s);
    long from = scene_log_size(s, node);
    scene_break_disk(s, "fdatasync", "/groups/0000000000000000/");
    assert_int_equal(flotilla_topic_create(s->client, "another", 3, 3, NULL, 0, 20000, error, sizeof(error)),
                     0);
    scene_wait_log(s, node, from, "metadata/0");
    scene_wait_log(s, node, from, "log failed: this replica stops");
    scene_mend_disk(s);
    scene_wait_acknowledged(s, s->fleet.ledger.acknowledged + 4000);
    if (local_node_state(&s->cluster, node, NULL) != LOCAL_DOWN) {
        scene_stop_node(s, node);
    }
    scene_bring_back(s, node);
    scene_end_load(s);
    scene_judge(s);
    scene_audit(s);
    scene_end(s);
}

/* A read error on the leader: that replica is out, the reader gets its records from another. */
static void failing_reads(void **state)
{
    static const char *const config[] = {"segment.bytes", "262144"};
    static const char *const caches[] = {"--cache-bytes=64KiB", "--entry-memory-bytes=256KiB"};
    (void)state;
    struct scene_options options = {.topic = "failing-reads",
                                    .partitions = 1,
                                    .count = 12000,
                                    .rate = 12000,
                                    .config = config,
                                    .config_count = 1,
                                    .node_options = caches,
                                    .node_option_count = 2};
    struct scene *s = scene_start_with(&options);
    scene_judge(s);
    unsigned node = lead_on_failing_disk(s);
    long from = scene_log_size(s, node);
    scene_break_disk(s, "pread", ".log");
    scene_audit(s);
    scene_wait_log(s, node, from, "log failed: this replica stops");
    assert_running(s, node);
    scene_mend_disk(s);
    scene_end(s);
}

/* ---- a node that may not use its disk ---- */

struct lone_node {
    char directory[64];
    char data[128];
    char said[4096];
    int status; /* exit status */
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

static _Noreturn void become_lone_node(struct lone_node *n, int out,
                                       void (*restrict_self)(struct lone_node *n))
{
    char program[DAMAGE_PATH], data[256];
    local_program("flotillad", program, sizeof(program));
    snprintf(data, sizeof(data), "--data-dir=%s", n->data);
    dup2(out, STDOUT_FILENO);
    dup2(out, STDERR_FILENO);
    close_range(3, ~0U, 0);
    /* Whoever it becomes may not be allowed to look into the directory that it is built in. */
    int file = open(program, O_RDONLY | O_CLOEXEC);
    char *arguments[] = {program,
                         data,
                         "--client-port=0",
                         "--peer-port=0",
                         "--http-port=0",
                         "--kafka-port=0",
                         "--listen-host=127.0.0.1",
                         NULL};
    restrict_self(n);
    fexecve(file, arguments, environ);
    _exit(127);
}

/* Runs a node under restrictions and keeps what it says until it stops, or until `enough` is said. */
static void lone_node_run(struct lone_node *n, void (*restrict_self)(struct lone_node *n), const char *enough)
{
    int ends[2];
    size_t used = 0;
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        become_lone_node(n, ends[1], restrict_self);
    }
    close(ends[1]);
    n->said[0] = 0;
    for (ssize_t got; used + 1 < sizeof(n->said) &&
                      (got = read(ends[0], n->said + used, sizeof(n->said) - 1 - used)) > 0;) {
        used += (size_t)got;
        n->said[used] = 0;
        if (enough != NULL && strstr(n->said, enough) != NULL) {
            break;
        }
    }
    close(ends[0]);
    if (enough != NULL) {
        kill(pid, SIGTERM);
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    n->status = WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
}

static void assert_refused(const struct lone_node *n, const char *path, const char *why)
{
    print_message("%s", n->said);
    assert_int_equal(n->status, 1);
    assert_non_null(strstr(n->said, path));
    assert_non_null(strstr(n->said, why));
}

static void become_nobody(struct lone_node *n)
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

static void foreign_directory(void **state)
{
    (void)state;
    struct lone_node n;
    if (geteuid() != 0) {
        print_message("skipped: only root can play a user without rights\n");
        skip();
    }
    lone_node_create(&n);
    assert_int_equal(chmod(n.directory, 0755), 0);
    lone_node_run(&n, become_nobody, NULL); /* may not create it */
    assert_refused(&n, n.data, "ermission");
    lone_node_run(&n, unrestricted, "msg=\"cluster metadata open\"");
    assert_int_equal(n.status, 0);
    lone_node_run(&n, become_nobody, NULL); /* may not write in it */
    assert_refused(&n, n.data, "ermission");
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
        assert_refused(&n, n.data, "ead-only");
    }
    lone_node_destroy(&n);
}

static void too_few_files(void **state)
{
    (void)state;
    struct lone_node n;
    lone_node_create(&n);
    lone_node_run(&n, few_files, NULL);
    print_message("%s", n.said);
    assert_int_equal(n.status, 1);
    assert_non_null(strstr(n.said, "too few open files"));
    lone_node_destroy(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(foreign_directory),
        cmocka_unit_test(too_few_files),
        cmocka_unit_test_teardown(full_disk, unmount_leftovers),
        cmocka_unit_test(failing_disk),
        cmocka_unit_test(full_when_synced),
        cmocka_unit_test(stop_without_room),
        cmocka_unit_test(failing_journal),
        cmocka_unit_test(failing_metadata),
        cmocka_unit_test(failing_reads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
