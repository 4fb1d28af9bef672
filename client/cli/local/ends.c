/* Records how the node processes of a local cluster end, and reports it. */
#include "client/cli/local/local_internal.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* flotillad logs the reason for a status up to NODE_STATUS_MAX. Higher ones come from a tool, such as a
 * sanitizer, except for those of a program that cannot be run. */
enum { NODE_STATUS_MAX = 4, CANNOT_RUN_STATUS = 126 };

static void append(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (fd >= 0) {
        dprintf(fd, "%s", text);
        close(fd);
    }
}

static void append_to_node_file(const struct local_cluster *c, unsigned id, const char *file,
                                const char *text)
{
    char path[4300];
    local_node_path(c, id, file, path, sizeof(path));
    append(path, text);
}

static const char *sent_file(int signal)
{
    return signal == SIGKILL ? "sent-kill" : signal == SIGTERM ? "sent-term" : NULL;
}

void local_expect_end(const struct local_cluster *c, unsigned id, int signal)
{
    if (sent_file(signal) != NULL) {
        append_to_node_file(c, id, sent_file(signal), "");
    }
}

static bool was_sent(const struct local_cluster *c, unsigned id, int signal)
{
    char path[4300];
    if (sent_file(signal) == NULL) {
        return false;
    }
    local_node_path(c, id, sent_file(signal), path, sizeof(path));
    return access(path, F_OK) == 0;
}

void local_clear_end(const struct local_cluster *c, unsigned id)
{
    const char *const files[] = {"end", sent_file(SIGKILL), sent_file(SIGTERM)};
    for (size_t i = 0; i < CLI_COUNT(files); i++) {
        char path[4300];
        local_node_path(c, id, files[i], path, sizeof(path));
        unlink(path);
    }
}

void local_record_end(const struct local_cluster *c, unsigned id, const siginfo_t *end)
{
    char how[64], line[4300];
    int status = end->si_status;
    bool is_lost;
    if (end->si_code == CLD_EXITED) {
        is_lost = status > NODE_STATUS_MAX && status < CANNOT_RUN_STATUS;
        snprintf(how, sizeof(how), "exited with status %d", status);
    } else {
        const char *name = sigabbrev_np(status);
        is_lost = !was_sent(c, id, status);
        snprintf(how, sizeof(how), "was killed by signal %d (SIG%s)", status, name != NULL ? name : "RT");
    }
    snprintf(line, sizeof(line), "%s%s\n", how, is_lost ? " unexpectedly" : "");
    append_to_node_file(c, id, "end", line);
    if (is_lost) {
        append_to_node_file(c, id, "lost", line);
        snprintf(line, sizeof(line), "flotilla local: the node %s unexpectedly\n", how);
        append_to_node_file(c, id, "log", line);
    }
    snprintf(line, sizeof(line), "node %u of %s %s%s\n", id, c->directory, how,
             is_lost ? " unexpectedly" : "");
    if (is_lost && c->owned) {
        fputs(line, stderr);
    }
    const char *all_ends = getenv(LOCAL_ENDS_FILE);
    if (all_ends != NULL) {
        append(all_ends, line);
    }
}

bool local_last_line(const struct local_cluster *c, unsigned id, const char *file, char *out, size_t size)
{
    char path[4300], line[1024];
    local_node_path(c, id, file, path, sizeof(path));
    FILE *f = fopen(path, "re");
    out[0] = 0;
    while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
        snprintf(out, size, "%.*s", (int)strcspn(line, "\n"), line);
    }
    if (f != NULL) {
        fclose(f);
    }
    return out[0] != 0;
}

const char *local_describe_end(const struct local_cluster *c, unsigned id, char out[LOCAL_END_SIZE])
{
    return local_last_line(c, id, "end", out, LOCAL_END_SIZE) ? out : "has no recorded exit status";
}

bool local_check_none_lost(struct local_cluster *c)
{
    for (unsigned id = 1; id <= c->count; id++) {
        char how[LOCAL_END_SIZE];
        (void)local_node_state(c, id, NULL); /* This records the end of an owned node. */
        if (local_last_line(c, id, "lost", how, sizeof(how))) {
            return local_fail(c, "node %u %s; see %s/node-%u/log", id, how, c->directory, id);
        }
    }
    return true;
}
