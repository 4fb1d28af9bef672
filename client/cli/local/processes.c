/* Starts, inspects, signals and waits for the node processes of a local cluster. */
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/local_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/sysinfo.h>
#include <sys/wait.h>
#include <unistd.h>

enum { POLL_MS = 10 };

/* ---- process state from /proc ---- */

/* Reads /proc/PID/stat into `text`. Returns a pointer to the state field, or NULL on an error. The command
 * name before that field is skipped, because it may contain any character. */
static const char *process_stat(pid_t pid, char *text, size_t size)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return NULL;
    }
    size_t n = fread(text, 1, size - 1, f);
    fclose(f);
    text[n] = 0;
    const char *name_end = strrchr(text, ')');
    return name_end != NULL && name_end[1] == ' ' ? name_end + 2 : NULL;
}

struct process {
    char state;
    int parent, threads;
    uint64_t start_time; /* 0 if there is no such process. */
};

static struct process inspect_process(pid_t pid)
{
    char text[1024];
    const char *at = process_stat(pid, text, sizeof(text));
    struct process p = {0};
    if (at != NULL) {
        sscanf(at, "%c %d %*d %*d %*d %*d %*u %*u %*u %*u %*u %*u %*u %*d %*d %*d %*d %d %*d %" SCNu64,
               &p.state, &p.parent, &p.threads, &p.start_time);
    }
    return p;
}

uint64_t local_host_memory_bytes(void)
{
    struct sysinfo info;
    uint64_t machine = sysinfo(&info) == 0 ? (uint64_t)info.totalram * info.mem_unit : 0, group = 0;
    FILE *f = fopen("/sys/fs/cgroup/memory.max", "re");
    if (f == NULL) {
        f = fopen("/sys/fs/cgroup/memory/memory.limit_in_bytes", "re"); /* cgroup v1 */
    }
    if (f != NULL) {
        if (fscanf(f, "%" SCNu64, &group) != 1) {
            group = 0; /* The file holds "max". */
        }
        fclose(f);
    }
    return group > 0 && group < machine ? group : machine;
}

enum local_state local_node_state(const struct local_cluster *c, unsigned id, pid_t *pid)
{
    char path[4200];
    local_node_path(c, id, "pid", path, sizeof(path));
    int process = 0, watcher = 0;
    uint64_t started = 0;
    FILE *f = fopen(path, "re");
    if (f != NULL) {
        if (fscanf(f, "%d %" SCNu64 " %d", &process, &started, &watcher) < 2) {
            process = 0;
        }
        fclose(f);
    }
    if (process <= 0 || started == 0) {
        return LOCAL_DOWN;
    }
    const struct process p = inspect_process(process);
    if (p.start_time != started || p.state == 'X') {
        return LOCAL_DOWN;
    }
    /* A killed process holds its file locks until its last thread has exited, so it counts as running until
     * then, and until its watcher has recorded the end. */
    if (p.state == 'Z' && p.threads <= 1 && (watcher == 0 || p.parent != watcher)) {
        siginfo_t end = {0};
        if (waitid(P_PID, (id_t)process, &end, WEXITED | WNOHANG) == 0 && end.si_pid != 0) {
            local_record_end(c, id, &end);
        }
        return LOCAL_DOWN;
    }
    if (pid != NULL) {
        *pid = process;
    }
    return p.state == 'T' || p.state == 't' ? LOCAL_PAUSED : LOCAL_RUNNING;
}

const char *local_state_name(const struct local_node *n, enum local_state state)
{
    return state == LOCAL_RUNNING  ? "running"
           : state == LOCAL_PAUSED ? "paused"
           : n->is_retired         ? "retired"
                                   : "down";
}

/* ---- starting ---- */

void local_program(const char *name, char *out, size_t size)
{
    char self[4096];
    ssize_t n = readlink("/proc/self/exe", self, sizeof(self) - 1);
    self[n > 0 ? n : 0] = 0;
    char *slash = strrchr(self, '/');
    /* An installation has bin/ and sbin/. In the self-contained archive, /proc/self/exe is the dynamic loader
     * in lib/. */
    static const char *const directories[] = {"", "/../sbin", "/../bin"};
    for (size_t i = 0; slash != NULL && i < sizeof(directories) / sizeof(directories[0]); i++) {
        snprintf(out, size, "%.*s%s/%s", (int)(slash - self), self, directories[i], name);
        if (access(out, X_OK) == 0) {
            return;
        }
    }
    snprintf(out, size, "%s", name);
}

enum { ARGUMENTS_MAX = 64 };

struct arguments {
    char *items[ARGUMENTS_MAX + 1];
    size_t count;
};

static void argument(struct arguments *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void argument(struct arguments *a, const char *format, ...)
{
    va_list list;
    va_start(list, format);
    if (a->count < ARGUMENTS_MAX && vasprintf(&a->items[a->count], format, list) >= 0) {
        a->items[++a->count] = NULL;
    }
    va_end(list);
}

static void peers_argument(const struct local_cluster *c, struct arguments *a)
{
    char peers[LOCAL_FOUNDERS_MAX * 40];
    size_t used = 0;
    for (unsigned i = 0; i < c->founders; i++) {
        used += (size_t)snprintf(peers + used, sizeof(peers) - used, "%s%u@%s:%u", i > 0 ? "," : "",
                                 c->nodes[i].id, c->nodes[i].host, c->nodes[i].peer_port);
    }
    argument(a, "--peers=%s", peers);
}

static void join_arguments(const struct local_cluster *c, const struct local_node *n, struct arguments *a)
{
    char contacts[LOCAL_CONTACTS_SIZE];
    local_contacts(c, n->id, contacts);
    if (contacts[0] == 0) {
        return; /* All other nodes have left. */
    }
    argument(a, "--join=%s", contacts);
    if (n->replaces != 0) {
        argument(a, "--replaces=%u", n->replaces);
    }
}

/* Divides a quarter of the host's memory among the nodes, unless the user has chosen a limit. Each node would
 * otherwise take a quarter. */
static void memory_argument(const struct local_cluster *c, struct arguments *a)
{
    enum { MIN_MIB = 128, MIN_MIB_PER_CORE = 64 };
    if (strstr(c->extra, "--memory-bytes") != NULL || getenv("FLOTILLA_MEMORY_BYTES") != NULL) {
        return;
    }
    uint64_t mib = (local_host_memory_bytes() >> 20) / 4 / c->count;
    uint64_t min_mib = c->cores > 2 ? c->cores * MIN_MIB_PER_CORE : MIN_MIB;
    argument(a, "--memory-bytes=%" PRIu64 "MiB", mib < min_mib ? min_mib : mib);
}

/* Only the programs of this machine reach an open loopback cluster, so its webhooks may call them. */
static void webhook_argument(const struct local_cluster *c, const struct local_node *n, struct arguments *a)
{
    bool is_set = strstr(c->extra, "--webhook-hosts") != NULL || getenv("FLOTILLA_WEBHOOK_HOSTS") != NULL;
    if (!is_set && !c->secure && strncmp(n->host, "127.", 4) == 0) {
        argument(a, "--webhook-hosts=localhost:*,127.0.0.1:*");
    }
}

/* In an experiment, a restarted node should lead again soon, even if that makes a client wait. */
static void return_delay_argument(const struct local_cluster *c, struct arguments *a)
{
    if (strstr(c->extra, "--leader-return-delay") == NULL && getenv("FLOTILLA_LEADER_RETURN_DELAY") == NULL) {
        argument(a, "--leader-return-delay=0ms");
    }
}

bool local_has_own_secrets_key(const struct local_cluster *c)
{
    return strstr(c->extra, "--secrets-key-file") != NULL || getenv("FLOTILLA_SECRETS_KEY_FILE") != NULL;
}

/* The configuration of a secure cluster names its key. Any other cluster gets one here. */
static void secrets_key_argument(const struct local_cluster *c, struct arguments *a)
{
    char path[4200];
    struct error error;
    if (local_has_own_secrets_key(c) || c->secure) {
        return;
    }
    snprintf(path, sizeof(path), "%s/" SECRETS_KEY_FILE, c->directory);
    (void)cluster_files_write_key(path, &error); /* It may exist. The node reports its absence. */
    argument(a, "--secrets-key-file=%s", path);
}

static void node_arguments(const struct local_cluster *c, const struct local_node *n, struct arguments *a)
{
    char program[4200], data[4300];
    local_program("flotillad", program, sizeof(program));
    const char *other = getenv(LOCAL_NODE_PROGRAM);
    bool is_other = other != NULL && other[0] != 0;
    local_node_path(c, n->id, "data", data, sizeof(data));
    argument(a, "%s", is_other ? other : program);
    argument(a, "--node-id=%u", n->id);
    argument(a, "--data-dir=%s", data);
    argument(a, "--cluster-id=%s", c->cluster_id);
    argument(a, "--listen-host=%s", n->host);
    for (unsigned i = 0; i < built_protocols.count; i++) {
        if (n->ports[i] != 0) {
            argument(a, "--%s=%u", built_protocols.items[i]->port_setting, n->ports[i]);
        }
    }
    argument(a, "--peer-port=%u", n->peer_port);
    if (n->id <= c->founders) {
        peers_argument(c, a);
    } else {
        join_arguments(c, n, a);
    }
    webhook_argument(c, n, a);
    secrets_key_argument(c, a);
    memory_argument(c, a);
    return_delay_argument(c, a);
    if (strstr(c->extra, "--cores") == NULL) {
        argument(a, "--cores=%u", c->cores);
    }
    if (c->secure) {
        char security[4200];
        local_security_path(c, "", security, sizeof(security));
        argument(a, "--config=%s/node-%u/flotilla.yaml", security, n->id);
    } else if (strncmp(n->host, "127.", 4) != 0) {
        argument(a, "--insecure=true");
    }
    char extra[sizeof(c->extra)];
    memcpy(extra, c->extra, sizeof(extra));
    char *rest = NULL;
    for (char *line = strtok_r(extra, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        argument(a, "%s", line);
    }
}

_Noreturn void local_exec(char **arguments, const char *log, bool owned, pid_t owner)
{
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL); /* The parent may block signals that the node must receive. */
    if (owned && (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != owner)) {
        _exit(127);
    }
    setsid();
    int in = open("/dev/null", O_RDONLY);
    int out = open(log, O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (in >= 0 && out >= 0) {
        dup2(in, STDIN_FILENO);
        dup2(out, STDOUT_FILENO);
        dup2(out, STDERR_FILENO);
        close_range(3, ~0U, 0);
        execvp(arguments[0], arguments);
        dprintf(STDERR_FILENO, "cannot run %s: %s\n", arguments[0], strerror(errno));
    }
    _exit(127);
}

/* Starts the node, sends its pid or a negative errno value to `report_fd`, and records the node's end. */
static _Noreturn void watch_node(const struct local_cluster *c, unsigned id, char **arguments,
                                 const char *log, int report_fd)
{
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    signal(SIGCHLD, SIG_DFL);
    setsid();
    pid_t pid = fork();
    if (pid == 0) {
        local_exec(arguments, log, false, 0);
    }
    pid = pid < 0 ? -errno : pid;
    prctl(PR_SET_NAME, "flotilla-watch");
    bool is_reported = write(report_fd, &pid, sizeof(pid)) == sizeof(pid);
    close_range(0, ~0U, 0); /* A shell may be waiting for the end of the command's output. */
    siginfo_t end;
    if (is_reported && pid > 0 && waitid(P_PID, (id_t)pid, &end, WEXITED | WNOWAIT) == 0) {
        local_record_end(c, id, &end);
        waitpid(pid, NULL, 0);
    }
    _exit(0);
}

/* Only its parent learns how a process ended. An owned node is a child of this process, and any other node is
 * the child of a watcher process, which outlives this one. Returns the node's pid or a negative errno value.
 */
static pid_t spawn_node(const struct local_cluster *c, unsigned id, char **arguments, const char *log,
                        pid_t *watcher)
{
    pid_t self = getpid(), pid = -ECHILD;
    int report[2];
    if (c->owned) {
        if ((pid = fork()) == 0) {
            local_exec(arguments, log, true, self);
        }
        return pid < 0 ? -errno : pid;
    }
    if (pipe2(report, O_CLOEXEC) != 0) {
        return -errno;
    }
    if ((*watcher = fork()) == 0) {
        watch_node(c, id, arguments, log, report[1]);
    }
    pid = *watcher < 0 ? -errno : pid;
    close(report[1]);
    while (read(report[0], &pid, sizeof(pid)) < 0 && errno == EINTR) {
    }
    close(report[0]);
    return pid;
}

bool local_start_node_under(struct local_cluster *c, unsigned id, const char *const *wrapper)
{
    struct local_node *n = local_find_node(c, id);
    if (n == NULL) {
        return false;
    }
    if (c->destroying) {
        return local_fail(c, "the cluster is being destroyed");
    }
    if (local_node_state(c, id, NULL) != LOCAL_DOWN) {
        return local_fail(c, "node %u is already running", id);
    }
    char log[4300], pid_path[4300];
    local_node_path(c, id, "log", log, sizeof(log));
    local_node_path(c, id, "pid", pid_path, sizeof(pid_path));
    struct arguments a = {{NULL}, 0};
    for (size_t i = 0; wrapper[i] != NULL; i++) {
        argument(&a, "%s", wrapper[i]);
    }
    node_arguments(c, n, &a);
    local_clear_end(c, id);
    pid_t watcher = 0, pid = spawn_node(c, id, a.items, log, &watcher);
    for (size_t i = 0; i < a.count; i++) {
        free(a.items[i]);
    }
    if (pid < 0) {
        return local_fail(c, "cannot start node %u: %s", id, strerror(-pid));
    }
    FILE *f = fopen(pid_path, "we");
    if (f == NULL) {
        return local_fail(c, "cannot write %s: %s", pid_path, strerror(errno));
    }
    fprintf(f, "%d %" PRIu64 " %d\n", (int)pid, inspect_process(pid).start_time, (int)watcher);
    fclose(f);
    return true;
}

bool local_start_node(struct local_cluster *c, unsigned id)
{
    return local_start_node_under(c, id, (const char *const[]){NULL});
}

/* ---- stopping ---- */

bool local_signal(struct local_cluster *c, unsigned id, int signal)
{
    pid_t pid = 0;
    if (local_find_node(c, id) == NULL) {
        return false;
    }
    if (local_node_state(c, id, &pid) == LOCAL_DOWN) {
        char end[LOCAL_END_SIZE];
        return local_fail(c, "node %u is not running; `flotilla local restart %u` starts it. It %s", id, id,
                          local_describe_end(c, id, end));
    }
    local_expect_end(c, id, signal);
    return kill(pid, signal) == 0 ||
           local_fail(c, "cannot signal node %u (pid %d): %s", id, (int)pid, strerror(errno));
}

bool local_wait_down(struct local_cluster *c, unsigned id, int64_t timeout_ms)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    while (local_node_state(c, id, NULL) != LOCAL_DOWN) {
        if (cli_now_ns() > deadline) {
            return local_fail(c, "node %u is still running after %" PRId64 " ms", id, timeout_ms);
        }
        cli_sleep_ms(POLL_MS);
    }
    return true;
}

bool local_terminate(struct local_cluster *c, unsigned id, int signal)
{
    enum local_state state = local_node_state(c, id, NULL);
    if (state != LOCAL_DOWN) { /* A node that has just been paused can still appear to run. */
        local_signal(c, id, SIGCONT);
    }
    return state == LOCAL_DOWN || local_signal(c, id, signal) || local_node_state(c, id, NULL) == LOCAL_DOWN;
}

bool local_stop(struct local_cluster *c, bool now, int64_t timeout_ms)
{
    bool ok = true;
    local_stop_console(c); /* It goes first, because it can restart a node. */
    for (unsigned id = 1; id <= c->count; id++) {
        ok = local_terminate(c, id, now ? SIGKILL : SIGTERM) && ok;
    }
    for (unsigned id = 1; ok && id <= c->count; id++) {
        ok = local_wait_down(c, id, timeout_ms) ||
             (local_terminate(c, id, SIGKILL) && local_wait_down(c, id, timeout_ms));
    }
    return ok;
}
