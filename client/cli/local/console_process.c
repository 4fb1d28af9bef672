/* Starts, finds and stops the console of a local cluster, and runs its main loop; see console_internal.h.
 *
 * The process holds record locks on DIR/console, which contains its port. Unlike a file with a process id,
 * a lock ends with its process, and is not copied with the directory. The process must not open that file a
 * second time, because closing it would release the locks. */
#include "client/cli/local/console_internal.h"

#include <curl/curl.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* The locked bytes: a console exists, and it has written its port. */
enum lock { LOCK_OWNER, LOCK_LISTENING };
enum { POLL_MS = 5, TICK_MS = 200, START_TIMEOUT_MS = 30000, STOP_TIMEOUT_MS = 15000 };
/* Without any node, the console waits this long for a restart, and longer if a browser has been using it. */
enum { LINGER_MS = 1000, LINGER_AFTER_USE_MS = 60000 };

static int open_file(const struct local_cluster *c, int flags)
{
    char path[4200];
    snprintf(path, sizeof(path), "%s/" LOCAL_CONSOLE_FILE, c->directory);
    return open(path, flags | O_CLOEXEC, 0644);
}

static struct flock byte_lock(enum lock byte)
{
    return (struct flock){.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
}

static uint16_t read_port(int fd)
{
    char text[8] = "";
    return pread(fd, text, sizeof(text) - 1, 0) > 0 ? (uint16_t)strtoul(text, NULL, 10) : 0;
}

/* Returns the process that holds the lock, or 0. `port` may be NULL. */
static pid_t find_console(const struct local_cluster *c, enum lock byte, uint16_t *port)
{
    struct flock lock = byte_lock(byte);
    int fd = open_file(c, O_RDONLY);
    if (fd < 0) {
        return 0;
    }
    bool is_held = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && lock.l_pid > 0;
    if (port != NULL) {
        *port = read_port(fd);
    }
    close(fd);
    return is_held ? lock.l_pid : 0;
}

static void format_url(const struct local_cluster *c, uint16_t port, char *out, size_t size)
{
    snprintf(out, size, "%s://127.0.0.1:%u/", c->secure ? "https" : "http", port);
}

static uint64_t elapsed_ms(uint64_t since_ns)
{
    return (cli_now_ns() - since_ns) / 1000000;
}

/* ---- as seen from other processes ---- */

bool local_console_url(const struct local_cluster *c, char *out, size_t size)
{
    uint16_t port;
    if (find_console(c, LOCK_LISTENING, &port) != 0) {
        format_url(c, port, out, size);
        return true;
    }
    for (const struct local_node *n = c->nodes; n < c->nodes + c->count; n++) {
        if (local_node_state(c, n->id, NULL) == LOCAL_RUNNING) {
            local_node_url(c, n, out, size);
            return true;
        }
    }
    return false;
}

bool local_start_console(struct local_cluster *c)
{
    char program[4096], log[4200];
    char *arguments[] = {program,           (char[]){"local"}, (char[]){"console"},
                         (char[]){"--dir"}, c->directory,      NULL};
    if (find_console(c, LOCK_LISTENING, NULL) != 0) {
        return true;
    }
    local_program("flotilla", program, sizeof(program));
    snprintf(log, sizeof(log), "%s/" LOCAL_CONSOLE_LOG, c->directory);
    const pid_t self = getpid(), pid = fork();
    if (pid == 0) {
        local_exec(arguments, log, c->owned, self);
    }
    if (pid < 0) {
        return local_fail(c, "cannot start the console: %s", strerror(errno));
    }
    for (uint64_t start_ns = cli_now_ns(); find_console(c, LOCK_LISTENING, NULL) == 0;
         cli_sleep_ms(POLL_MS)) {
        /* The process also exits if a concurrent command has started another console. */
        bool has_failed = waitpid(pid, NULL, WNOHANG) != 0 && find_console(c, LOCK_OWNER, NULL) == 0;
        if (has_failed || elapsed_ms(start_ns) > START_TIMEOUT_MS) {
            return local_fail(c, "the console has not started; see %s", log);
        }
    }
    return true;
}

void local_stop_console(const struct local_cluster *c)
{
    const uint64_t start_ns = cli_now_ns();
    for (pid_t pid; (pid = find_console(c, LOCK_OWNER, NULL)) != 0; cli_sleep_ms(POLL_MS)) {
        if (elapsed_ms(start_ns) > STOP_TIMEOUT_MS) {
            kill(pid, SIGKILL);
            return;
        }
        if (kill(pid, SIGTERM) != 0) {
            return;
        }
    }
}

/* ---- the process ---- */

/* Learns about added nodes and changed cores, if cluster.json is not that of the time `*modified`. */
static void reload(struct console *console, struct timespec *modified)
{
    struct local_cluster *c = &console->cluster, loaded;
    char path[4200];
    struct stat status;
    snprintf(path, sizeof(path), "%s/cluster.json", c->directory);
    if (stat(path, &status) == 0 && memcmp(&status.st_mtim, modified, sizeof(*modified)) != 0 &&
        local_load(&loaded, c->directory)) {
        *modified = status.st_mtim;
        memcpy(c->nodes, loaded.nodes, sizeof(c->nodes));
        memcpy(c->extra, loaded.extra, sizeof(c->extra));
        c->count = loaded.count;
        c->cores = loaded.cores;
    }
}

/* Starts the nodes whose restart is due. Returns true if any node has a process. */
static bool tend_nodes(struct console *console)
{
    struct local_cluster *c = &console->cluster;
    bool has_node = false;
    for (unsigned id = 1; id <= c->count; id++) {
        bool is_down = local_node_state(c, id, NULL) == LOCAL_DOWN;
        if (is_down && console->restarts[id - 1]) {
            console->restarts[id - 1] = false;
            if (!local_start_node(c, id)) {
                fprintf(stderr, "%s\n", c->error);
            }
        }
        has_node |= !is_down;
    }
    return has_node;
}

static bool is_deleted(int fd)
{
    struct stat status;
    return fstat(fd, &status) != 0 || status.st_nlink == 0;
}

/* Returns with the mutex held, so that no action is cut short when the process ends. */
static void run(struct console *console, int fd, const sigset_t *signals)
{
    const struct timespec tick = {.tv_nsec = TICK_MS * 1000000L};
    uint64_t last_node_ns = cli_now_ns();
    struct timespec layout = {0};
    for (;;) {
        bool is_signaled = sigtimedwait(signals, NULL, &tick) > 0;
        pthread_mutex_lock(&console->mutex);
        if (is_signaled || is_deleted(fd)) {
            return;
        }
        const uint64_t last_use_ns = console->last_use_ns;
        const bool is_in_use = last_use_ns != 0 && elapsed_ms(last_use_ns) < LINGER_AFTER_USE_MS;
        reload(console, &layout);
        if (tend_nodes(console)) {
            last_node_ns = cli_now_ns();
        } else if (!is_in_use && elapsed_ms(last_node_ns) > LINGER_MS) {
            return;
        }
        pthread_mutex_unlock(&console->mutex);
    }
}

/* Without a chosen port, it prefers the previous one, so that an open page continues. Any other comes from
 * the kernel's ephemeral range, which local clusters do not use. */
static bool listen_and_publish(struct console *console, int fd, uint16_t port)
{
    struct flock lock = byte_lock(LOCK_LISTENING);
    if (!console_listen(console, port != 0 ? port : read_port(fd)) &&
        (port != 0 || !console_listen(console, 0))) {
        return false;
    }
    return (ftruncate(fd, 0) == 0 && dprintf(fd, "%u\n", console->port) > 0 &&
            fcntl(fd, F_SETLK, &lock) == 0) ||
           local_fail(&console->cluster, "cannot write the file " LOCAL_CONSOLE_FILE ": %s", strerror(errno));
}

bool local_serve_console(struct local_cluster *c, uint16_t port)
{
    static struct console console = {.mutex = PTHREAD_MUTEX_INITIALIZER};
    struct flock lock = byte_lock(LOCK_OWNER);
    char url[64];
    int death_signal = 0, fd = open_file(c, O_RDWR | O_CREAT);
    if (fd < 0 || fcntl(fd, F_SETLK, &lock) != 0) {
        return local_fail(c, "cannot lock %s/" LOCAL_CONSOLE_FILE ": %s", c->directory, strerror(errno));
    }

    /* If this process ends with its parent, the nodes that it starts must end too. */
    prctl(PR_GET_PDEATHSIG, &death_signal);
    memcpy(&console.cluster, c, sizeof(*c));
    console.cluster.owned = death_signal != 0;
    if (!console.cluster.owned) {
        signal(SIGCHLD, SIG_IGN); /* Nobody waits for the nodes' watchers. */
    }
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    signal(SIGPIPE, SIG_IGN);
    curl_global_init(CURL_GLOBAL_DEFAULT);
    if (!listen_and_publish(&console, fd, port)) {
        return local_fail(c, "%s", console.cluster.error);
    }
    format_url(c, console.port, url, sizeof(url));
    printf("Console: %s\n", url);
    fflush(stdout);
    run(&console, fd, &signals);
    _exit(CLI_OK); /* The threads of open connections may still be running. */
}
