/* The entry point of flotillad. It parses the command line, handles signals, and runs a host, with a thread
 * and a libuv environment for each core. */
#include "node/app/crash_report.h"
#include "node/app/frontends.h"
#include "node/app/host.h"
#include "node/app/join.h"
#include "node/app/repair_command.h"
#include "node/config/core_budget.h"
#include "node/config/cores.h"
#include "node/config/memory_budget.h"
#include "node/env/heap_trim_timer.h"
#include "node/env/linux/env_posix.h"
#include "node/env/linux/loop_thread.h"
#include "node/env/linux/production.h"
#include "node/env/linux/watchdog.h"
#include "node/frontend/common/ports/file_budget.h"
#include "node/frontend/http/console.h"
#include "proto/error.h"
#include "proto/lost_records.h"
#include "proto/node_id.h"
#include "proto/util/log_output.h"
#include "proto/util/memory.h"
#include "proto/util/standard_fds.h"
#include "proto/util/units.h"
#include "proto/version.h"
#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <malloc.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

extern char **environ;

enum exit_status {
    EXIT_STOPPED = 0,
    EXIT_NOT_STARTED = 1,
    EXIT_CONFIGURATION = 2,
    EXIT_FAILED = 3,
    EXIT_EXPELLED = 4, /* The node is retired, or another process runs as this node. */
};

enum {
    /* Time allowed for closing the node after its leaderships have been transferred. Thousands of logs may
     * need a checkpoint, so it starts again if the disk has completed CLOSE_PROGRESS_SYNCS meanwhile. */
    CLOSE_TIMEOUT_MS = 20000,
    CLOSE_PROGRESS_SYNCS = 500,
    CLOSE_EXTENSIONS_MAX = 14,
};

struct daemon {
    struct env *env;                          /* The loop of core 0, on the main thread. */
    struct loop_thread loops[HOST_CORES_MAX]; /* Those of the other cores. */
    struct node_config *config;
    uint32_t suggested_cores; /* The value of `cores: auto` if the setting is missing, and otherwise 0. */
    struct node_join *join;   /* Not NULL while the node waits to join its cluster. */
    struct host *host;
    struct heap_trim_timer heap_trim_timer;
    struct env_timer stop_timer;
    uint64_t stop_syncs; /* The count when `stop_timer` was started. */
    unsigned stop_extensions;
    bool handles_signals;
    bool has_started;
    bool stopping;
    const char *stop_signal; /* The name of the signal that began the stop, or NULL. */
    int status;
};

static void on_stopped(void *data)
{
    struct daemon *d = data;
    d->host = NULL;
    env_timer_stop(d->env, &d->stop_timer);
    env_stop(d->env);
}

static uint64_t count_syncs(const struct daemon *d)
{
    uint64_t syncs = env_sync_count(d->env, ENV_SYNC_OTHER);
    for (uint32_t core = 1; core < HOST_CORES_MAX; core++)
        if (d->loops[core].env != NULL)
            syncs += env_sync_count(d->loops[core].env, ENV_SYNC_OTHER);
    return syncs;
}

/* Exits if the shutdown hangs, which happens when the disk stays full or stops responding. */
static void on_stop_timeout(struct env_timer *timer)
{
    struct daemon *d = container_of(timer, struct daemon, stop_timer);
    uint64_t before = d->stop_syncs;
    d->stop_syncs = count_syncs(d);
    if (d->stop_syncs - before >= CLOSE_PROGRESS_SYNCS && d->stop_extensions++ < CLOSE_EXTENSIONS_MAX) {
        env_timer_start(d->env, timer, CLOSE_TIMEOUT_MS * NS_PER_MS, on_stop_timeout);
        return;
    }
    log_output_fatal(
        "flotillad: the files could not be closed in time: the disk is full or does not respond. "
        "No acknowledged record is lost; check the disk, then start the node again\n");
    _exit(EXIT_FAILED);
}

static void stop(struct daemon *d, bool planned)
{
    if (d->stopping)
        return;
    d->stopping = true;
    d->stop_syncs = count_syncs(d);
    env_timer_start(d->env, &d->stop_timer, (d->config->shutdown_timeout_ms + CLOSE_TIMEOUT_MS) * NS_PER_MS,
                    on_stop_timeout);
    host_stop(d->host, planned, on_stopped, d);
}

/* Starts a planned stop. A second signal exits immediately, which is safe because acknowledged records do not
 * depend on a clean shutdown. */
static void on_signal(void *data, int number)
{
    struct daemon *d = data;
    const char *name = number == SIGINT ? "SIGINT" : "SIGTERM";
    if (d->stopping || (d->join == NULL && d->host == NULL)) {
        log_output_fatal("flotillad: stopped immediately by %s, which arrived during the shutdown\n", name);
        _exit(d->status);
    }
    d->stop_signal = name;
    LOG(d->join != NULL ? node_join_logger(d->join) : node_logger(host_first_node(d->host)), LOG_INFO,
        "signal received", "signal=%d", number);
    if (d->join == NULL) {
        stop(d, true);
        return;
    }
    d->stopping = true;
    node_join_cancel(d->join);
}

static void on_hangup(void *data, int number)
{
    struct daemon *d = data;
    (void)number;
    if (!d->stopping && d->host != NULL)
        host_reload(d->host);
}

static void handle_signals(struct daemon *d)
{
    if (d->handles_signals)
        return;
    d->handles_signals = true;
    env_on_signal(d->env, SIGTERM, on_signal, d);
    env_on_signal(d->env, SIGINT, on_signal, d);
}

static void on_fatal(void *data, int status, const char *message)
{
    struct daemon *d = data;
    log_output_fatal("flotillad: %s\n", message);
    d->status = status == ERR_NODE_RETIRED || status == ERR_NODE_MISMATCH ? EXIT_EXPELLED
                : d->has_started                                          ? EXIT_FAILED
                                                                          : EXIT_NOT_STARTED;
    stop(d, status == ERR_NODE_RETIRED); /* A decommissioned node completes the requests of its clients. */
}

/* Raises the soft limit of open files to the hard one. Returns the limit in effect. */
static uint64_t raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return UINT64_MAX;
    const struct rlimit raised = {limit.rlim_max, limit.rlim_max};
    return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

/* Returns true if the limit of open files suffices. Without a few free descriptors, even the creation of the
 * event loop aborts. */
static bool prepare_file_limit(struct node_config *config)
{
    config->file_limit = raise_file_limit();
    uint64_t minimum = file_budget_minimum(config);
    if (config->file_limit >= minimum)
        return true;
    log_output_fatal("flotillad: too few open files are allowed: %" PRIu64 ", a node needs at least %" PRIu64
                     ", and more with every client; raise the limit (ulimit -n, or LimitNOFILE= in a systemd "
                     "unit)\n",
                     config->file_limit, minimum);
    return false;
}

/* Makes malloc keep freed memory. Batches use short-lived buffers of a few hundred KiB. If each were returned
 * to the kernel, every reuse would cost page faults and page zeroing. A timer still releases memory that
 * stays unused for several seconds.
 *
 * There is one arena for each event loop, and the workers share those. A cache holds buffers from the loop
 * and from the workers that read files, and with an arena per thread, each arena would grow to the size of
 * the whole cache. The timer cannot release the free end of any arena but the first, so malloc keeps less of
 * it when there are several. */
static void keep_freed_memory(uint32_t loops)
{
    enum { KEEP_BYTES = 32 * 1024 * 1024, KEEP_PER_LOOP_BYTES = 8 * 1024 * 1024 };
    mallopt(M_MMAP_THRESHOLD, KEEP_BYTES);
    mallopt(M_TRIM_THRESHOLD, loops > 1 ? KEEP_PER_LOOP_BYTES : KEEP_BYTES);
    mallopt(M_ARENA_MAX, (int)loops);
}

/* Reports readiness as in sd_notify(3). `systemctl start` waits for this message, and fails if the node exits
 * first. */
static void notify_systemd(void)
{
    const char *path = getenv("NOTIFY_SOCKET"), ready[] = "READY=1";
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t size = path ? strlen(path) : 0;
    if (size == 0 || size >= sizeof to.sun_path)
        return;
    memcpy(to.sun_path, path, size);
    if (path[0] == '@')
        to.sun_path[0] = 0; /* The socket is in the abstract namespace. */
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return;
    sendto(fd, ready, strlen(ready), 0, (struct sockaddr *)&to,
           (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size));
    close(fd);
}

static void report_not_started(struct daemon *d, int status, const char *message)
{
    log_output_fatal("flotillad: %s\n", message);
    d->status = status == ERR_NODE_RETIRED ? EXIT_EXPELLED : EXIT_NOT_STARTED;
}

static struct env *open_loop(void *data, uint32_t core)
{
    struct loop_thread *loop = &((struct daemon *)data)->loops[core];
    char name[16];
    snprintf(name, sizeof name, "core-%" PRIu32, core);
    if (loop->env == NULL)
        (void)loop_thread_start(loop, name); /* After an error, there is no env. */
    return loop->env;
}

static void on_node_started(void *data, uint32_t core, struct node *n)
{
    (void)data, (void)core;
    node_start_watchdog(n);
}

static void on_node_stopping(void *data, uint32_t core, struct node *n)
{
    struct daemon *d = data;
    (void)n;
    watchdog_stop(core == 0 ? d->env : d->loops[core].env);
}

static uint64_t large_job_bytes(const struct daemon *d, uint32_t cores)
{
    struct node_config config = *d->config;
    config.cores = cores;
    core_budget_divide(&config, env_memory_bytes(d->env));
    return memory_budget_large_job_bytes(&config);
}

/* Clients whose data one core accepted may get errors after a mere change of `cores`. */
static void warn_of_smaller_jobs(const struct daemon *d)
{
    uint64_t bytes = large_job_bytes(d, d->config->cores), undivided_bytes = large_job_bytes(d, 1);
    if (bytes < undivided_bytes)
        LOG(node_logger(host_first_node(d->host)), LOG_WARN,
            "cores lowers the limits on decompressed batches and parsed values; raise memory-bytes",
            "cores=%" PRIu32 " large_job_bytes=%" PRIu64 " with_one_core=%" PRIu64, d->config->cores, bytes,
            undivided_bytes);
}

static void on_started(void *data)
{
    struct daemon *d = data;
    d->has_started = true;
    if (d->suggested_cores > d->config->cores)
        LOG(node_logger(host_first_node(d->host)), LOG_INFO,
            "this machine has CPUs for more cores; to use them, open their ports and set cores",
            "cores=%" PRIu32 " auto=%" PRIu32, d->config->cores, d->suggested_cores);
    warn_of_smaller_jobs(d);
    handle_signals(d);
    notify_systemd();
}

static void start_host(struct daemon *d)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop,
                                                    .node_started = on_node_started,
                                                    .node_stopping = on_node_stopping,
                                                    .started = on_started,
                                                    .fatal = on_fatal};
    struct error error;
    int rv = host_start(d->env, d->config, &callbacks, d, &d->host, &error);
    if (rv != 0)
        report_not_started(d, rv, error_describe(&error));
}

static void on_joined(void *data, int status, const char *message)
{
    struct daemon *d = data;
    d->join = NULL;
    if (status != 0 && !d->stopping)
        report_not_started(d, status, message);
    env_stop(d->env);
}

/* Returns true if the node has joined and should start. */
static bool join(struct daemon *d)
{
    struct error error;
    int rv = node_join_start(d->env, d->config, &d->join, on_joined, d, &error);
    if (rv != 0) {
        report_not_started(d, rv, error_describe(&error));
        return false;
    }
    handle_signals(d);
    while (d->join != NULL)
        env_run(d->env);
    return !d->stopping && d->status == EXIT_STOPPED;
}

static void serve(struct daemon *d)
{
    keep_freed_memory(d->config->core_count);
    /* Core 0 serves clients while the others still start, so a reload must not end the process then. */
    env_on_signal(d->env, SIGHUP, on_hangup, d);
    /* The loops start before any worker, because malloc gives its arenas to the first threads. */
    for (uint32_t core = 1; core < d->config->core_count; core++)
        (void)open_loop(d, core);
    if (!node_must_join(d->env, d->config) || join(d))
        start_host(d);
    heap_trim_timer_start(&d->heap_trim_timer, d->env, NS_PER_S);
    while (d->host != NULL)
        env_run(d->env);
    heap_trim_timer_stop(&d->heap_trim_timer);
    for (uint32_t core = 1; core < HOST_CORES_MAX; core++)
        loop_thread_stop(&d->loops[core]);
    if (d->stop_signal != NULL) /* The log level may have suppressed the node's own lines. */
        log_output_fatal("flotillad: stopped by %s\n", d->stop_signal);
}

static int run(struct node_config *config)
{
    struct daemon d = {.env = env_uv_create(0), .config = config, .status = EXIT_STOPPED};
    struct error error;
    uint32_t cpus = posix_usable_cpus();
    d.suggested_cores = config->cores == 0 ? config_auto_cores(d.env, config, cpus) : 0;
    if (config_choose_cores(d.env, config, cpus, &error) != 0) {
        log_output_fatal("flotillad: %s\n", error_describe(&error));
        d.status = EXIT_CONFIGURATION;
    } else if (!prepare_file_limit(config)) { /* The minimum depends on the cores. */
        d.status = EXIT_NOT_STARTED;
    } else {
        serve(&d);
    }
    env_destroy(d.env);
    return d.status;
}

/* Returns false if the operator stops the command. As in the CLI, only a terminal gets a question.
 * --drop-doubtful-writes needs none, because it acts only with =yes. */
static bool announce_jump(enum repair_command command, long long offset_jump)
{
    char line[256] = "";
    if (offset_jump > 0)
        printf("flotillad: " SMALL_JUMP_NOTICE "\n", offset_jump);
    else
        printf("flotillad: " OFFSET_JUMP_NOTICE "\n");
    printf("The jump happens when the node starts again. For the smaller one, all nodes must run with "
           "--unsafe-offset-jump=N by then.\n");

    bool asks = command != REPAIR_SHOW_DOUBTS && command != REPAIR_DROP_DOUBTS && isatty(STDIN_FILENO) &&
                isatty(STDOUT_FILENO);
    if (asks)
        printf("Continue? [y/N] ");
    fflush(stdout);
    if (!asks)
        return true;

    if (fgets(line, sizeof(line), stdin) == NULL)
        return false;
    line[strcspn(line, "\r\n")] = '\0';
    return strcasecmp(line, "y") == 0 || strcasecmp(line, "yes") == 0;
}

static int repair(const struct node_config *config)
{
    if (repair_command_can_jump(config->repair) &&
        !announce_jump(config->repair, config->unsafe_offset_jump)) {
        log_output_fatal("flotillad: nothing was changed\n");
        return EXIT_NOT_STARTED;
    }

    struct env *env = env_uv_create(0);
    char report[REPAIR_REPORT_SIZE];
    struct error error;
    int rv = repair_command_run(env, config, config->repair, report, &error);
    if (rv == 0)
        printf("flotillad: %s\n", report);
    else
        log_output_fatal("flotillad: %s\n", error_describe(&error));
    env_destroy(env);
    return rv == 0 ? EXIT_STOPPED : EXIT_NOT_STARTED;
}

/* JSON values and the parser's buffers can hold passwords. */
static void wipe_and_free(void *block)
{
    if (block != NULL)
        explicit_bzero(block, malloc_usable_size(block));
    free(block);
}

/* Resolves the part of the path that exists, and appends the rest and a slash. */
static bool resolve_path(const char *path, char out[2 * PATH_MAX])
{
    char start[PATH_MAX];
    size_t length = strlen(path);
    for (;;) {
        snprintf(start, sizeof(start), "%.*s", (int)length, path);
        if (realpath(length > 0 ? start : ".", out) != NULL)
            break;
        if (length == 0)
            return false;
        for (length--; length > 0 && path[length - 1] != '/';)
            length--;
    }
    char *end = out + strlen(out);
    snprintf(start, sizeof(start), "%s", path + length);
    for (char *rest, *name = strtok_r(start, "/", &rest); name != NULL; name = strtok_r(NULL, "/", &rest))
        end = stpcpy(stpcpy(end, "/"), name);
    strcpy(end, "/");
    return true;
}

/* The real paths decide, which `env` does not know. */
static bool is_inside(const char *path, const char *directory)
{
    char inner[2 * PATH_MAX], outer[2 * PATH_MAX];
    return path[0] != '\0' && directory[0] != '\0' && resolve_path(path, inner) &&
           resolve_path(directory, outer) && strncmp(inner, outer, strlen(outer)) == 0;
}

/* Returns true after it has reported a key or an archive that would be copied or lost with other data. */
static bool has_misplaced_file(const struct node_config *c)
{
    const char *archive =
        strncmp(c->archive.url, "file://", strlen("file://")) == 0 ? c->archive.url + strlen("file://") : "";
    const char *problem = NULL;
    if (is_inside(c->security.secrets_key_file, c->data_dir))
        problem = "secrets-key-file is inside the data directory, so every copy of the data would include "
                  "its key; move the file elsewhere";
    else if (is_inside(c->archive.key_file, c->data_dir))
        problem = "archive-key-file is inside the data directory, so the key would be lost with the data; "
                  "move the file elsewhere";
    else if (is_inside(c->archive.key_file, archive))
        problem = "archive-key-file is inside the archive, so every copy of the archive would include its "
                  "key; move the file elsewhere";
    else if (is_inside(archive, c->data_dir))
        problem = "the archive is inside the data directory, so it would be lost with the data; choose "
                  "another directory";
    if (problem != NULL)
        log_output_fatal("flotillad: %s\n", problem);
    return problem != NULL;
}

static int run_command(int argc, char **argv)
{
    struct node_config config;
    struct error error;
    json_set_alloc_funcs(malloc, wipe_and_free);
    if (config_load(&config, &built_protocols, argc, argv, environ, &error) != 0) {
        log_output_fatal("flotillad: %s\n", error_describe(&error));
        return EXIT_CONFIGURATION;
    }
    crash_report_allow_core_dumps(config.security.allow_core_dumps);
    config.console = console_files;
    if (config.help)
        config_print_help(STDOUT_FILENO);
    else if (config.help_all)
        config_print_full_help(&built_protocols, STDOUT_FILENO);
    else if (config.version)
        printf("flotillad %s\n", version_text);
    else if (config.man)
        config_print_man(&built_protocols, STDOUT_FILENO);
    else if (config.print_defaults)
        config_print_defaults(&built_protocols, STDOUT_FILENO);
    else if (has_misplaced_file(&config))
        return EXIT_CONFIGURATION;
    else if (!prepare_file_limit(&config))
        return EXIT_NOT_STARTED;
    else if (config.repair != REPAIR_NONE)
        return repair(&config);
    else
        return run(&config);
    return EXIT_STOPPED;
}

/* Replaces the C library's function, because libmicrohttpd and libcurl start threads of their own. */
__attribute__((visibility("default"))) int pthread_create(pthread_t *thread, const pthread_attr_t *attributes,
                                                          void *(*start)(void *data), void *data)
{
    return crash_report_create_thread(thread, attributes, start, data);
}

int main(int argc, char **argv)
{
    standard_fds_reserve();
    log_output_init();
    crash_report_install();
    int status = run_command(argc, argv);
    crash_report_expect_exit();
    return status;
}
