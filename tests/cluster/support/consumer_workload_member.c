/* Runs one member of the consumer workload as a thread or as a child process. */
#include "tests/cluster/support/consumer_workload_member.h"

#include "client/cli/base/cli.h"
#include "client/cli/base/connect_profile.h"
#include "client/cli/local/local.h"
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { POLL_MS = 50, COMMIT_EVERY_MS = 20, ARGUMENTS_MAX = 64 };

static int member_index(const struct consumer_workload_member *m)
{
    return (int)(m - m->workload->member);
}

/* ---- thread members ---- */

static void on_rebalance(void *data, struct flotilla_consumer *consumer, enum flotilla_rebalance event,
                         const struct flotilla_partition *const *partitions, size_t count)
{
    struct consumer_workload_member *m = data;
    (void)consumer, (void)event, (void)partitions, (void)count;
    m->rebalances++;
}

static void handle_batch(struct consumer_workload_member *m, struct flotilla_batch *batch)
{
    const struct flotilla_record *record;
    while ((record = flotilla_batch_next(batch)) != NULL) {
        consumer_workload_record(m->workload, member_index(m), record->partition, record->offset);
    }
    flotilla_batch_release(batch);
}

/* An explicit commit, sent in addition to auto-commits, that detects when commits succeed again after a
 * fault. */
struct probe {
    struct consumer_workload_member *member;
    _Atomic bool in_flight;
    uint64_t began_ns;
};

static void on_commit(void *data, int status, const char *message)
{
    struct probe *p = data;
    (void)message;
    if (status == 0) {
        p->member->commit_ns = p->began_ns;
    }
    p->in_flight = false;
}

static void commit_periodically(struct probe *p, struct flotilla_consumer *consumer)
{
    if (p->in_flight || cli_now_ns() - p->began_ns < COMMIT_EVERY_MS * 1000000u) {
        return;
    }
    p->in_flight = true;
    p->began_ns = cli_now_ns();
    if (flotilla_consumer_commit_async(consumer, on_commit, p, NULL, 0) != 0) {
        p->in_flight = false;
    }
}

static void consume(struct consumer_workload_member *m, struct flotilla_client *client,
                    const struct flotilla_options *options)
{
    struct flotilla_consumer *consumer = NULL;
    struct probe probe = {.member = m};
    int rc = flotilla_consumer_create(&consumer, client, options, m->error, sizeof(m->error));
    if (rc == 0) {
        struct flotilla_subscription subscription =
            FLOTILLA_SUBSCRIPTION(.topics = &m->workload->topic, .topic_count = 1,
                                  .rebalance_cb = on_rebalance, .data = m);
        rc = flotilla_consumer_join(consumer, &subscription, m->error, sizeof(m->error));
    }
    while (rc == 0 && !m->stop && m->error[0] == 0) {
        struct flotilla_batch *batch;
        char error[sizeof(m->error)];
        int status = flotilla_consumer_poll(consumer, POLL_MS, &batch, error, sizeof(error));
        if (status != 0 && status != FLOTILLA_ERR_TIMED_OUT) {
            snprintf(m->error, sizeof(m->error), "%s", error);
        }
        if (batch != NULL) {
            handle_batch(m, batch);
            commit_periodically(&probe, consumer);
        }
    }
    flotilla_consumer_destroy(consumer);
}

static void *thread_main(void *argument)
{
    struct consumer_workload_member *m = argument;
    struct flotilla_client *client = NULL;
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "group", m->workload->group, NULL, 0);
    for (const char *const *o = m->workload->options; o != NULL && *o != NULL; o += 2) {
        flotilla_options_set(options, o[0], o[1], m->error, sizeof(m->error));
    }
    if (cli_connect_profile(&client, m->workload->bootstrap, m->workload->profile, options, m->error,
                            sizeof(m->error)) == 0) {
        consume(m, client, options);
    }
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    return NULL;
}

bool consumer_workload_member_run(struct consumer_workload_member *m)
{
    if (pthread_create(&m->thread, NULL, thread_main, m) != 0) {
        snprintf(m->error, sizeof(m->error), "cannot start a thread");
        return false;
    }
    return true;
}

/* ---- process members ---- */

static void *output_main(void *argument)
{
    struct consumer_workload_member *m = argument;
    FILE *lines = fdopen(m->output, "r");
    char line[128];
    while (lines != NULL && fgets(line, sizeof(line), lines) != NULL) {
        int32_t partition;
        int64_t offset;
        if (sscanf(line, "%" SCNd32 " %" SCNd64, &partition, &offset) == 2) {
            consumer_workload_record(m->workload, member_index(m), partition, offset);
        }
    }
    if (lines != NULL) {
        fclose(lines);
    }
    return NULL;
}

static size_t fill_arguments(const struct consumer_workload_member *m, char **arguments, char settings[][128])
{
    const struct consumer_workload *c = m->workload;
    const char *const fixed[] = {"flotilla",    "consume",    c->topic,   "--group", c->group,
                                 "--bootstrap", c->bootstrap, "--format", "%p %o\\n"};
    size_t count = 0, used = 0;
    for (; count < sizeof(fixed) / sizeof(fixed[0]); count++) {
        arguments[count] = (char *)(uintptr_t)fixed[count];
    }
    for (const char *const *o = c->options; o != NULL && *o != NULL && count + 3 < ARGUMENTS_MAX; o += 2) {
        snprintf(settings[used], sizeof(settings[used]), "%s=%s", o[0], o[1]);
        arguments[count++] = (char *)(uintptr_t) "--property";
        arguments[count++] = settings[used++];
    }
    arguments[count] = NULL;
    return count;
}

static bool spawn_with(struct consumer_workload_member *m, int write_end)
{
    char program[4096], settings[ARGUMENTS_MAX][128];
    char *arguments[ARGUMENTS_MAX];
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none;
    fill_arguments(m, arguments, settings);
    local_program("flotilla", program, sizeof(program));
    sigemptyset(&none);
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, write_end, STDOUT_FILENO);
    posix_spawnattr_init(&attributes);
    /* The parent may have blocked SIGTERM, which the member must receive. */
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    int rc = posix_spawnp(&m->pid, program, &actions, &attributes, arguments, environ);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    if (rc != 0) {
        snprintf(m->error, sizeof(m->error), "cannot start %.400s: %s", program, strerror(rc));
    }
    return rc == 0;
}

bool consumer_workload_member_spawn(struct consumer_workload_member *m)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        snprintf(m->error, sizeof(m->error), "cannot create a pipe: %s", strerror(errno));
        return false;
    }
    bool ok = spawn_with(m, ends[1]);
    close(ends[1]);
    m->output = ends[0];
    if (!ok) {
        close(ends[0]);
        return false;
    }
    return pthread_create(&m->thread, NULL, output_main, m) == 0;
}
