/* `flotilla dev`, which runs one open node in the foreground. The node has no development mode, so
 * what works against it also works against a cluster.
 *
 * The node and `flotilla apply` are child processes in their own sessions, and die with this one. All signals
 * that matter are blocked, and the command reads them from one descriptor whenever it waits. */
#include "client/cli/base/cli.h"
#include "client/cli/base/connect_profile.h"
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/dev_ports.h"
#include "client/cli/local/dev_settings.h"
#include "client/cli/local/local_internal.h"

#include "flotilla.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { POLL_MS = 5, READY_TIMEOUT_S = 60, NODE_OPTIONS_MAX = 64 };

struct child {
    pid_t pid;  /* 0 if it does not run. */
    int status; /* From waitpid, once it has ended. */
};

struct dev {
    const struct cli_command *command;
    const char *listen, *kept_directory, *definitions, *advertise_file, *ready_file;
    struct cli_list advertise, listeners, node_options;
    bool any_ports, json;

    struct dev_ports ports;
    char directory[PATH_MAX]; /* Empty until it exists. */
    int signal_fd, notify_fd;
    unsigned stop_signals;
    struct child node, apply;
};

/* ---- children and signals ---- */

static bool fail(const struct dev *d, const char *action, const char *object)
{
    cli_error(d->command, "cannot %s %s: %s", action, object, strerror(errno));
    return false;
}

static bool catch_signals(struct dev *d)
{
    sigset_t signals;
    struct sigaction hangup;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGCHLD);
    if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN) /* nohup ignores it. */
        sigaddset(&signals, SIGHUP);
    signal(SIGCHLD, SIG_DFL);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    d->signal_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
    return d->signal_fd >= 0 || fail(d, "wait for", "signals");
}

/* Waits for a signal, for input on `fd` unless it is -1, or for the timeout unless it is -1. Returns true if
 * `fd` has input. It reaps every child, because process 1 of a container inherits orphans. */
static bool await_event(struct dev *d, int fd, int timeout_ms)
{
    struct pollfd fds[] = {{d->signal_fd, POLLIN, 0}, {fd, POLLIN, 0}};
    struct signalfd_siginfo info;
    int status;
    poll(fds, CLI_COUNT(fds), timeout_ms);
    while (read(d->signal_fd, &info, sizeof(info)) == sizeof(info))
        d->stop_signals += info.ssi_signo != SIGCHLD;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
        if (pid == d->node.pid || pid == d->apply.pid)
            *(pid == d->node.pid ? &d->node : &d->apply) = (struct child){0, status};
    return fds[1].revents != 0;
}

static bool keeps_running(const struct dev *d)
{
    return d->stop_signals == 0 && d->node.pid != 0;
}

/* Starts a child whose standard output is `output_fd`. `prepare`, if not NULL, runs in it before the program.
 */
static bool spawn(struct dev *d, struct child *child, const char **arguments, int output_fd,
                  void (*prepare)(const struct dev *d))
{
    pid_t parent = getpid(), pid = fork();
    if (pid != 0) {
        child->pid = pid > 0 ? pid : 0;
        return pid > 0 || fail(d, "start", arguments[0]);
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    setsid(); /* Otherwise the node would get Ctrl-C twice, from the terminal and from this command. */
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent && dup2(output_fd, STDOUT_FILENO) >= 0) {
        if (prepare != NULL)
            prepare(d);
        execvp(arguments[0], (char *const *)arguments);
        fail(d, "run", arguments[0]);
    }
    _exit(127);
}

/* ---- the node ---- */

/* The defaults are variables that are not yet set, so that the user's variables and options override them. */
static void prepare_node(const struct dev *d)
{
    struct sockaddr_un address = {0};
    socklen_t size = sizeof(address);
    char key[PATH_MAX + 32];
    dev_settings_drop_other_variables();
    getsockname(d->notify_fd, (struct sockaddr *)&address, &size);
    address.sun_path[0] = '@';
    setenv("NOTIFY_SOCKET", address.sun_path, 1);
    snprintf(key, sizeof(key), "%s/" SECRETS_KEY_FILE, d->directory);
    setenv("FLOTILLA_SECRETS_KEY_FILE", key, 0);
    setenv("FLOTILLA_LOG_LEVEL", "warn", 0);
    setenv("FLOTILLA_LISTEN_HOST", d->ports.listen_host, 0);
    setenv("FLOTILLA_PEER_PORT", "0", 0);
    setenv("FLOTILLA_OFFSETS_PARTITIONS", "1", 0);
    setenv("FLOTILLA_TRANSACTION_STATE_PARTITIONS", "1", 0);
    if (host_is_loopback(d->ports.listen_host))
        setenv("FLOTILLA_WEBHOOK_HOSTS", "localhost:*,127.0.0.1:*", 0);
    else
        setenv("FLOTILLA_INSECURE", "true", 0);
}

static bool make_directory(struct dev *d)
{
    char path[PATH_MAX], key[PATH_MAX + 32];
    struct error error;
    if (d->kept_directory != NULL) {
        snprintf(path, sizeof(path), "%s", d->kept_directory);
        local_make_parents(path);
    } else {
        snprintf(path, sizeof(path), "%s/flotilla-dev-XXXXXX", local_scratch_parent());
    }
    if (d->kept_directory != NULL ? mkdir(path, 0777) != 0 && errno != EEXIST : mkdtemp(path) == NULL)
        return fail(d, "create", path);
    strcpy(d->directory, path);
    snprintf(key, sizeof(key), "%s/" SECRETS_KEY_FILE, path);
    if (access(key, F_OK) == 0 || cluster_files_write_key(key, &error))
        return true;
    cli_error(d->command, "%s", error.message);
    return false;
}

static bool start_node(struct dev *d)
{
    const sa_family_t any_name = AF_UNIX; /* The system chooses an abstract name. */
    char program[PATH_MAX + 32], data[PATH_MAX + 32], cores[32], *listeners = NULL;
    size_t size;
    FILE *out;
    d->notify_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (bind(d->notify_fd, (const struct sockaddr *)&any_name, sizeof(any_name)) != 0 ||
        (out = open_memstream(&listeners, &size)) == NULL)
        return fail(d, "start", "the node");
    dev_ports_write_listeners(&d->ports, out);
    for (size_t i = 0; i < d->listeners.count; i++)
        fprintf(out, ",%s", d->listeners.items[i]);
    fclose(out);
    local_program("flotillad", program, sizeof(program));
    snprintf(data, sizeof(data), "%s/data", d->directory);
    snprintf(cores, sizeof(cores), "--cores=%d", (int)d->ports.cores);
    enum { FIXED = 6 };
    const char *arguments[FIXED + NODE_OPTIONS_MAX + 1] = {program,       "--data-dir", data,
                                                           "--listeners", listeners,    cores};
    for (size_t i = 0; i < d->node_options.count; i++)
        arguments[FIXED + i] = d->node_options.items[i];
    bool ok = spawn(d, &d->node, arguments, STDERR_FILENO, prepare_node);
    free(listeners);
    return ok;
}

/* Waits until the node has its ports, so that no other program can respond in its place, and then until it
 * serves requests. */
static bool await_node(struct dev *d, const char *bootstrap)
{
    struct flotilla_client *client;
    char error[512];
    while (keeps_running(d) && !await_event(d, d->notify_fd, -1)) {
    }
    dev_ports_release(&d->ports);
    if (!keeps_running(d))
        return false;
    if (cli_connect_profile(&client, bootstrap, NULL, NULL, error, sizeof(error)) != 0) {
        cli_error(d->command, "%s", error);
        return false;
    }
    struct local_poll polls = local_poll_begin(client, READY_TIMEOUT_S * 1000);
    bool is_ready = false;
    while (keeps_running(d) && !(is_ready = local_is_ready(&polls, 1, true)) &&
           !local_poll_has_stalled(&polls))
        await_event(d, -1, polls.pause_ms);
    flotilla_client_destroy(client);
    if (!is_ready && keeps_running(d))
        cli_error(
            d->command,
            "the node is not ready after %d s, or requires TLS or a login; for those, use `flotilla local "
            "start --secure`",
            READY_TIMEOUT_S);
    return is_ready;
}

/* ---- the steps around the node's start ---- */

/* Waits until the file has a complete line, because another program may still be writing it. */
static bool read_advertise_file(struct dev *d)
{
    char line[2048];
    cli_error(d->command, "waiting for the addresses in %s", d->advertise_file);
    for (; d->stop_signals == 0; await_event(d, -1, POLL_MS)) {
        FILE *in = fopen(d->advertise_file, "re");
        if (in == NULL && errno != ENOENT && errno != EACCES) /* A copy may set the mode last. */
            return fail(d, "read", d->advertise_file);
        if (in == NULL)
            continue;
        bool is_complete = fgets(line, sizeof(line), in) != NULL && strchr(line, '\n') != NULL;
        fclose(in);
        if (is_complete)
            return dev_ports_advertise(&d->ports, line);
    }
    return false;
}

static bool apply_definitions(struct dev *d, const char *bootstrap)
{
    char program[PATH_MAX + 32];
    local_program("flotilla", program, sizeof(program));
    const char *arguments[] = {
        program,  "apply",        "--context",         "none", "--bootstrap", bootstrap,
        "--file", d->definitions, "--optional-access", NULL};
    if (!spawn(d, &d->apply, arguments, d->json ? STDERR_FILENO : STDOUT_FILENO, NULL))
        return false;
    while (keeps_running(d) && d->apply.pid != 0)
        await_event(d, -1, -1);
    return keeps_running(d) && d->apply.status == 0;
}

static bool announce(const struct dev *d)
{
    if (d->ready_file != NULL && close(open(d->ready_file, O_WRONLY | O_CREAT | O_CLOEXEC, 0644)) != 0) {
        cli_error(d->command, "cannot create %s; check its directory", d->ready_file);
        return false;
    }
    if (!d->json)
        puts("Flotilla for development: one node, without TLS or logins.\n");
    dev_ports_print(&d->ports, d->json);
    if (!d->json)
        putchar('\n');
    if (!d->json && d->kept_directory != NULL)
        cli_line(stdout, "Flotilla is ready. Ctrl-C stops it; the data stays in %s.", d->directory);
    else if (!d->json)
        puts("Flotilla is ready. Ctrl-C stops it and deletes its data; --dir keeps the data.");
    fflush(stdout);
    return true;
}

/* Returns when the node must stop or has ended, or after an error. */
static void serve(struct dev *d)
{
    char bootstrap[32];
    if (d->ready_file != NULL)
        unlink(d->ready_file);
    if (!catch_signals(d) || (d->advertise_file != NULL && !read_advertise_file(d)) ||
        !dev_ports_reserve(&d->ports, d->any_ports) || !make_directory(d) || !start_node(d))
        return;
    snprintf(bootstrap, sizeof(bootstrap), "127.0.0.1:%d", (int)d->ports.own.bound);
    if (await_node(d, bootstrap) && (d->definitions == NULL || apply_definitions(d, bootstrap)) &&
        announce(d))
        while (keeps_running(d))
            await_event(d, -1, -1);
}

/* Stops the children and removes temporary data. Returns the exit status. */
static int finish(struct dev *d)
{
    bool ok = d->stop_signals > 0, is_killed = false;
    unsigned stop_signals = d->stop_signals;
    if (d->apply.pid != 0)
        kill(d->apply.pid, SIGKILL);
    if (d->node.pid != 0 && kill(d->node.pid, SIGTERM) == 0)
        kill(d->node.pid, SIGCONT); /* A test may have frozen it. */
    while (d->node.pid != 0 || d->apply.pid != 0) {
        await_event(d, -1, -1);
        if (d->stop_signals > stop_signals && d->node.pid != 0)
            is_killed = kill(d->node.pid, SIGKILL) == 0;
    }
    /* A node that exits has printed the reason. It handles SIGTERM only once it has started. */
    int signal = WIFSIGNALED(d->node.status) ? WTERMSIG(d->node.status) : 0;
    if (signal != 0 && !is_killed && !(ok && signal == SIGTERM)) {
        cli_error(d->command, "the node was ended by signal %d (%s)", signal, strsignal(signal));
        ok = false;
    }
    if (d->ready_file != NULL)
        unlink(d->ready_file);
    if (d->kept_directory == NULL && d->directory[0] != 0 && !local_remove_tree(d->directory))
        ok = fail(d, "remove", d->directory);
    dev_ports_release(&d->ports);
    close(d->signal_fd);
    close(d->notify_fd);
    return ok && (signal != 0 || d->node.status == 0) ? CLI_OK : CLI_FAILED;
}

static bool check_options(struct dev *d)
{
    struct error error;
    if (host_parse(d->listen, d->ports.listen_host, &error) != 0) {
        cli_error(d->command, "--listen-host: %s", error_describe(&error));
        return false;
    }
    if (d->node_options.count > NODE_OPTIONS_MAX) {
        cli_error(d->command, "at most %d node options are allowed", NODE_OPTIONS_MAX);
        return false;
    }
    for (size_t i = 0; i < d->advertise.count; i++)
        if (!dev_ports_advertise(&d->ports, d->advertise.items[i]))
            return false;
    return dev_settings_check(d->command, &d->node_options);
}

static int dev(const struct cli_command *self, int argc, char **argv)
{
    struct dev d = {.command = self, .listen = "127.0.0.1", .signal_fd = -1, .notify_fd = -1};
    dev_ports_init(&d.ports, self);
    const struct cli_option options[] = {
        {"definitions", 'f', CLI_TEXT, &d.definitions, "FILE",
         "load this file, in the format of `flotilla apply`", 0, 0},
        {"dir", 'd', CLI_TEXT, &d.kept_directory, "DIR", "keep the data here (default: delete it at the end)",
         0, 0},
        {"cores", 0, CLI_NUMBER, &d.ports.cores, "N",
         "event loops; each further one takes the next native and Kafka port", 1, HOST_CORES_MAX},
        {"any-ports", 0, CLI_FLAG, &d.any_ports, NULL, "use free ports instead of the default ones", 0, 0},
        {"listen-host", 0, CLI_TEXT, &d.listen, "HOST",
         "address to bind; anyone who reaches it has every right", 0, 0},
        {"advertise", 0, CLI_LIST, &d.advertise, "LIST",
         "what clients connect to behind a port mapping: HOST, or PROTOCOL=HOST:PORT,...", 0, 0},
        {"advertise-file", 0, CLI_TEXT, &d.advertise_file, "FILE",
         "wait until this file has a line with such a list, then start", 0, 0},
        {"listener", 0, CLI_LIST, &d.listeners, "SPEC",
         "add a listener, as in the setting listeners; repeatable", 0, 0},
        {"node-option", 'o', CLI_LIST, &d.node_options, "--X=Y", "pass this option to flotillad; repeatable",
         0, 0},
        {"ready-file", 0, CLI_TEXT, &d.ready_file, "FILE", "a file that exists while the node is ready", 0,
         0},
        {"json", 0, CLI_FLAG, &d.json, NULL, "when ready, print the addresses as one line of JSON", 0, 0},
    };
    char **rest = NULL;
    int status =
        port_options_parse(&d.ports.options, self, options, CLI_COUNT(options), argc, argv, &rest, 0);
    if (status == CLI_OK && !check_options(&d))
        status = CLI_USAGE;
    if (status == CLI_OK) {
        serve(&d);
        status = finish(&d);
    }
    cli_list_free(&d.advertise);
    cli_list_free(&d.listeners);
    cli_list_free(&d.node_options);
    return status;
}

const struct cli_command dev_commands[] = {
    {
        .name = "dev",
        .arguments = "",
        .summary = "Run one node with every protocol and the console, until Ctrl-C",
        .common = "definitions dir any-ports listen-host advertise json",
        .examples = "  flotilla dev\n  flotilla dev --definitions flotilla.yaml --dir .flotilla-dev\n"
                    "  flotilla dev --any-ports --json\n  flotilla dev --advertise kafka=localhost:19092",
        .run = dev,
    },
    {0},
};
