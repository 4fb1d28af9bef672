#include "client/cli/pipe/child.h"

#include "client/cli/base/cli.h"
#include "client/cli/local/local.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    CPU_TICK_MS = 100,
    CPU_LIMIT_MS = 2000,
    MEMORY_LIMIT_MIB = 1024,
    RESPONSE_LIMIT_S = 30, /* For a child that is stopped or deadlocked, and so uses no CPU time. */
    FRAME_BYTES_MAX = 256 << 20,
    FRAME_HEADER_SIZE = 4,
    READ_SIZE = 64 << 10,
};
enum { CHANNEL_FD = STDIN_FILENO, PROGRESS_FD = 3 };
enum { EXIT_CPU_LIMIT = 100, EXIT_MEMORY_LIMIT };

static struct child_progress *map_progress(int fd)
{
    void *memory = mmap(NULL, sizeof(struct child_progress), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    return memory != MAP_FAILED ? memory : NULL;
}

/* ---- the parent ---- */

/* Unlike fork, posix_spawn runs no code of this process in the child, so the locks of other threads do not
 * matter. */
static int spawn(pid_t *pid, int channel_fd, int progress_fd)
{
    /* Any other variable could hold a credential. */
    static const char *const inherited[] = {"LD_LIBRARY_PATH=", "TZ=", "TZDIR="};
    char *environment[CLI_COUNT(inherited) + 1] = {NULL};
    size_t count = 0;
    for (char **variable = environ; *variable != NULL; variable++)
        for (size_t i = 0; i < CLI_COUNT(inherited) && count < CLI_COUNT(inherited); i++)
            if (strncmp(*variable, inherited[i], strlen(inherited[i])) == 0)
                environment[count++] = *variable;

    /* This path gives the same version even after an upgrade has replaced the file. It is the dynamic loader
     * if that was run as a program, as in the self-contained archive, and AT_BASE is then 0. */
    char program[PATH_MAX] = "/proc/self/exe", name[] = "flotilla", argument[] = CHILD_ARGUMENT;
    if (getauxval(AT_BASE) == 0 || access(program, X_OK) != 0)
        local_program(name, program, sizeof(program));

    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, channel_fd, CHANNEL_FD);
    posix_spawn_file_actions_adddup2(&files, progress_fd, PROGRESS_FD);
    posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
    posix_spawn_file_actions_addclosefrom_np(&files, PROGRESS_FD + 1);
    /* The signals that ask the pipe to stop also reach its child, which must complete the last transaction.
     */
    sigset_t blocked;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGINT);
    sigaddset(&blocked, SIGTERM);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &blocked);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    int error =
        posix_spawnp(pid, program, &files, &attributes, (char *[]){name, argument, NULL}, environment);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&files);
    return error;
}

int child_start(struct child *c)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return errno;
    const struct timeval limit = {.tv_sec = RESPONSE_LIMIT_S};
    setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    setsockopt(ends[0], SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
    signal(SIGCHLD, SIG_DFL); /* An inherited SIG_IGN would discard the exit status. */
    int progress_fd = memfd_create("pipe-progress", MFD_CLOEXEC);
    bool is_mapped = progress_fd >= 0 && ftruncate(progress_fd, sizeof(*c->progress)) == 0 &&
                     (c->progress = map_progress(progress_fd)) != NULL;
    int error = is_mapped ? spawn(&c->pid, ends[1], progress_fd) : errno;
    c->fd = ends[0];
    close(ends[1]);
    if (progress_fd >= 0)
        close(progress_fd);
    if (error == 0)
        return 0;
    close(ends[0]);
    if (is_mapped)
        munmap(c->progress, sizeof(*c->progress));
    *c = (struct child){0};
    return error;
}

const char *child_stop(struct child *c, bool *is_slow)
{
    static char text[160];
    if (c->pid == 0)
        return NULL;
    int status = 0;
    kill(c->pid, SIGKILL); /* This does not change the status of a process that is already exiting. */
    while (waitpid(c->pid, &status, 0) < 0 && errno == EINTR)
        continue;
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
    *is_slow = c->has_timed_out || code == EXIT_CPU_LIMIT;
    if (c->has_timed_out)
        snprintf(text, sizeof(text), "the process that runs jq did not respond within %d s",
                 RESPONSE_LIMIT_S);
    else if (code == EXIT_CPU_LIMIT)
        snprintf(text, sizeof(text),
                 "the expression exceeded %d ms of CPU time; check it for an endless loop", CPU_LIMIT_MS);
    else if (code == EXIT_MEMORY_LIMIT)
        snprintf(text, sizeof(text), "the expression exceeded %d MiB of memory; check what it builds",
                 MEMORY_LIMIT_MIB);
    else if (code >= 0)
        snprintf(text, sizeof(text), "the process that runs jq exited with status %d", code);
    else if (WTERMSIG(status) == SIGKILL)
        snprintf(text, sizeof(text), "the process that runs jq was killed; check whether memory ran out");
    else
        snprintf(text, sizeof(text),
                 "jq crashed (%s); check the arguments of functions and the nesting of values",
                 strsignal(WTERMSIG(status)));
    close(c->fd);
    munmap(c->progress, sizeof(*c->progress));
    bytes_close(&c->in);
    bytes_close(&c->out);
    *c = (struct child){0};
    return text;
}

/* ---- the child ---- */

static struct child_progress *own_progress;

static void on_cpu_tick(int number)
{
    (void)number;
    if ((own_progress->cpu_ms += CPU_TICK_MS) > CPU_LIMIT_MS)
        _exit(EXIT_CPU_LIMIT);
}

/* Both libjq and this program abort if an allocation fails. Any other abort continues after the return. */
static void on_abort(int number)
{
    (void)number;
    if (errno == ENOMEM)
        _exit(EXIT_MEMORY_LIMIT);
}

bool child_enter(struct child *c)
{
    *c = (struct child){.fd = CHANNEL_FD, .progress = map_progress(PROGRESS_FD)};
    if (c->progress == NULL)
        return false;
    own_progress = c->progress;
    close(PROGRESS_FD);
    /* If the parent has ended before this call, the first exchange fails. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_NAME, "flotilla-jq");
    setrlimit(RLIMIT_CORE, &(struct rlimit){0});
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__) /* They reserve terabytes. */
    const rlim_t memory_bytes = (rlim_t)MEMORY_LIMIT_MIB << 20;
    setrlimit(RLIMIT_AS, &(struct rlimit){memory_bytes, memory_bytes}); /* A lower limit stays. */
#endif
    signal(SIGABRT, on_abort);
    /* A periodic timer spares each step the system calls that would set one. */
    const struct timeval tick = {.tv_usec = CPU_TICK_MS * 1000};
    sigaction(SIGPROF, &(struct sigaction){.sa_handler = on_cpu_tick, .sa_flags = SA_RESTART}, NULL);
    return setitimer(ITIMER_PROF, &(struct itimerval){tick, tick}, NULL) == 0;
}

/* ---- frames ---- */

struct bytes *child_begin_frame(struct child *c)
{
    bytes_clear(&c->out);
    bytes_extend(&c->out, FRAME_HEADER_SIZE);
    return &c->out;
}

/* Adds the result of send or recv to `done`. Returns false if the connection is no longer usable. */
static bool advance(struct child *c, ssize_t result, size_t *done)
{
    c->has_timed_out = result < 0 && errno == EAGAIN;
    if (result > 0)
        *done += (size_t)result;
    return result > 0 || (result < 0 && errno == EINTR);
}

bool child_receive(struct child *c, struct reader *frame)
{
    bytes_clear(&c->in);
    while (c->in.size < FRAME_HEADER_SIZE || c->in.size - FRAME_HEADER_SIZE < load_be32(c->in.data)) {
        bytes_reserve(&c->in, READ_SIZE);
        ssize_t result = recv(c->fd, c->in.data + c->in.size, c->in.capacity - c->in.size, 0);
        if (!advance(c, result, &c->in.size) || c->in.size > FRAME_BYTES_MAX)
            return false;
    }
    reader_init(frame, c->in.data + FRAME_HEADER_SIZE, c->in.size - FRAME_HEADER_SIZE);
    return true;
}

bool child_exchange(struct child *c, struct reader *response)
{
    store_be32(c->out.data, (uint32_t)(c->out.size - FRAME_HEADER_SIZE));
    for (size_t sent = 0; sent < c->out.size;)
        if (!advance(c, send(c->fd, c->out.data + sent, c->out.size - sent, MSG_NOSIGNAL), &sent))
            return false;
    return child_receive(c, response);
}
