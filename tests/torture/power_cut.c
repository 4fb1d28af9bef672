/* Cuts the power of all nodes under the torture test's load, and checks that everything acknowledged
 * survives.
 *
 * Unlike kill -9, a cut also loses the page cache. Each node has an ext4 file system on a loop device, in a
 * private mount namespace. A cut kills the nodes and shuts their file systems down without flushing data or
 * journal, so ext4 recovers them at the next mount. Only the simulator also tears sectors. */
#include "tests/torture/bank/bank.h"
#include "tests/torture/queues/queues.h"

#include <fcntl.h>
#include <linux/major.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { RATE = 1000, MINUTES = 10, CUTS = 4, DOWN_WITHIN_MS = 60000, SLOW_MS = 1000, EXIT_SKIPPED = 77 };

/* The kernel's headers do not export these. */
#define EXT4_SHUTDOWN _IOR('X', 125, uint32_t)
enum { SHUTDOWN_WITHOUT_FLUSH = 2 };

/* ---- disks ---- */

/* The image has no name and the loop device frees itself, so both disappear with this process. */
static int images[NODES];

static bool run_on_image(const char *program, int image, const char *argument)
{
    char command[CORRUPTION_PATH_MAX + 128];
    int size =
        snprintf(command, sizeof(command), "PATH=$PATH:/usr/sbin:/sbin %s /proc/%d/fd/%d '%s' >/dev/null",
                 program, getpid(), image, argument);
    return (size_t)size < sizeof(command) && system(command) == 0;
}

/* Returns a file descriptor, or -1. */
static int create_image(void)
{
    int image = open(local_scratch_parent(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (image >= 0 && !run_on_image("mkfs.ext4 -q -F", image, "1G")) {
        close(image);
        return -1;
    }
    return image;
}

static bool mount_image(int image, const char *directory)
{
    return run_on_image("mount --no-canonicalize -t ext4 -o loop", image, directory);
}

static bool shut_down(const char *directory)
{
    uint32_t how = SHUTDOWN_WITHOUT_FLUSH;
    struct stat status;
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    /* The check protects the machine's own file system, should the mount be missing. */
    bool ok = fd >= 0 && fstat(fd, &status) == 0 && major(status.st_dev) == LOOP_MAJOR &&
              status.st_ino == 2 /* The root directory. */ && ioctl(fd, EXT4_SHUTDOWN, &how) == 0;
    close(fd);
    return ok;
}

/* Enters a mount namespace and tries a cut. Returns what the machine lacks, or NULL. */
static const char *find_obstacle(void)
{
    char directory[CORRUPTION_PATH_MAX];
    if (unshare(CLONE_NEWNS) != 0 || mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0) {
        return "the permission to mount file systems";
    }
    int image = create_image();
    snprintf(directory, sizeof(directory), "%s/flotilla-XXXXXX", local_scratch_parent());
    if (image < 0 || mkdtemp(directory) == NULL) {
        return "mkfs.ext4 and a temporary directory for disk images";
    }
    const char *obstacle = !mount_image(image, directory) ? "loop devices with ext4"
                           : !shut_down(directory)        ? "the shutdown request of ext4"
                                                          : NULL;
    umount(directory);
    rmdir(directory);
    close(image);
    return obstacle;
}

static void create_disks(struct scenario *s)
{
    for (unsigned node = 1; node <= NODES; node++) {
        char data[CORRUPTION_PATH_MAX];
        scenario_data_path(s, node, "", data);
        images[node - 1] = create_image();
        assert_true(mkdir(data, 0755) == 0 && mount_image(images[node - 1], data));
    }
    scenario_make_disks_breakable(s);
}

static void remove_disks(struct scenario *s)
{
    local_stop(&s->cluster, false, DOWN_WITHIN_MS);
    for (unsigned node = 1; node <= NODES; node++) {
        char data[CORRUPTION_PATH_MAX];
        scenario_data_path(s, node, "", data);
        assert_int_equal(umount(data), 0);
        close(images[node - 1]);
    }
}

/* Leaves the nodes down, and their recovered file systems mounted. */
static void cut_power(struct scenario *s)
{
    char data[NODES][CORRUPTION_PATH_MAX];
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(local_signal(&s->cluster, i + 1, SIGKILL));
    }
    for (unsigned i = 0; i < NODES; i++) {
        scenario_data_path(s, i + 1, "", data[i]);
        assert_true(shut_down(data[i]));
    }
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(local_wait_down(&s->cluster, i + 1, DOWN_WITHIN_MS));
        assert_true(umount(data[i]) == 0 && mount_image(images[i], data[i]));
    }
}

/* ---- tests ---- */

static const struct scenario_options options = {.topic = "orders",
                                                .partitions = PARTITIONS,
                                                .count = MINUTES * 60 * RATE,
                                                .rate = RATE,
                                                .prepare = create_disks};

/* Only two nodes return at first. A record that was acknowledged by the third alone is then overwritten. */
static void cut_and_restart(struct torture *t, bool with_slow_syncs)
{
    struct scenario *s = t->scenario;
    unsigned last = 1 + random_below(t, NODES);
    if (with_slow_syncs) { /* An acknowledgement that does not wait for its sync is now far ahead of it. */
        scenario_break_disk(s, "slow", "/data/");
    }
    cli_sleep_ms(SLOW_MS / 2 + random_below(t, SLOW_MS));
    monitor_expect_outage(&t->monitor);
    cut_power(s);
    if (with_slow_syncs) {
        scenario_restore_disk(s);
    }
    print_message("the power was cut after %llu records; node %u returns last\n",
                  (unsigned long long)s->workload.verifier.acknowledged, last);
    scenario_start_node(s, last % NODES + 1);
    scenario_start_node(s, (last + 1) % NODES + 1);
    monitor_wait_progress(&t->monitor);
    scenario_restart_node(s, last);
}

TEST(test_power_cuts_lose_nothing)
{
    /* Static, because threads still use them after a failed assertion. */
    static struct torture t;
    static struct queues queues;
    static struct bank bank;
    t.scenario = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    clients_choose_kafka(&t, NULL);
    clients_start(&t, &options);
    queues_start(&queues, t.scenario, MINUTES, NULL);
    bank_start(&bank, t.scenario, MINUTES, true);
    for (unsigned cut = 0; cut < CUTS; cut++) {
        cut_and_restart(&t, cut % 2 == 1);
        queues_wait_progress(&queues);
        bank_wait_progress(&bank);
    }
    bank_verify(&bank);
    queues_verify(&queues);
    clients_verify(&t);
    for (unsigned node = 1; node <= NODES; node++) {
        assert_false(scenario_log_has(t.scenario, node, 0, "corrupt"));
    }
    remove_disks(t.scenario);
    scenario_end(t.scenario);
}

/* This is the control. It shows that a cut loses what was not synced, and that the audit detects the loss. */
TEST(test_power_cut_without_syncs_loses_records)
{
    struct scenario *s = scenario_start_with(&options);
    scenario_wait_acknowledged(s, RATE);
    scenario_break_disk(s, "unsynced", "/data/");
    scenario_end_load(s);
    scenario_verify(s);
    cut_power(s);
    scenario_restore_disk(s);
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_start_node(s, node);
    }
    struct verifier_result result = scenario_reread(s, s->topic, &s->workload.verifier);
    assert_true(result.lost > 0);
    assert_true(result.read > 0); /* The audit has not merely failed to read. */
    remove_disks(s);
    scenario_end(s);
}

int main(int argc, char **argv)
{
    const char *obstacle = find_obstacle();
    if (obstacle != NULL) {
        printf("skipped: a power cut needs %s\n", obstacle);
        return EXIT_SKIPPED;
    }
    return test_main(argc, argv);
}
