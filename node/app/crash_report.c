/* Reports the signals and the calls of exit() that end the process. See crash_report.h. */
#include "node/app/crash_report.h"
#include "node/base/state_machine.h"
#include "proto/util/log_output.h"
#include "proto/version.h"
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FRAMES_MAX = 64, HANDLER_STACK_BYTES = 48 * 1024 };

#define CRASH(name)                                                                                          \
    {                                                                                                        \
        name, true, " has crashed with " #name ":\n"                                                         \
    }
#define EARLY_STOP(name)                                                                                     \
    {                                                                                                        \
        name, false, "flotillad: stopped by " #name " during startup\n"                                      \
    }
#define UNUSED(name)                                                                                         \
    {                                                                                                        \
        name, false, "flotillad: ignored " #name ", which has no meaning for a node\n"                       \
    }

struct report {
    int number;
    bool has_trace;
    const char *message; /* If there is a trace, this follows the program's name and version. */
};

static const struct report fatal_signals[] = {
    CRASH(SIGABRT),      CRASH(SIGBUS),      CRASH(SIGFPE),    CRASH(SIGILL),
    CRASH(SIGSEGV),      CRASH(SIGSYS),      CRASH(SIGTRAP),   {SIGQUIT, true, " was ended by SIGQUIT:\n"},
    EARLY_STOP(SIGTERM), EARLY_STOP(SIGINT), {0, false, NULL},
};

static const struct report harmless_signals[] = {
    UNUSED(SIGUSR1),
    UNUSED(SIGUSR2),
    UNUSED(SIGALRM),
    UNUSED(SIGVTALRM),
    UNUSED(SIGPROF),
    UNUSED(SIGIO),
    UNUSED(SIGPWR),
    UNUSED(SIGSTKFLT),
    {SIGXCPU, false,
     "flotillad: received SIGXCPU: the node has passed its limit of CPU time, and the kernel will kill it at "
     "the hard limit; remove the limit (ulimit -t, LimitCPU=)\n"},
    {0, false, "flotillad: ignored a real-time signal, which has no meaning for a node\n"},
};

static atomic_bool is_exit_expected, may_dump_core;

/* Returns the signal's entry, or else the last one. */
static const struct report *find_report(const struct report *r, int number)
{
    while (r->number != number && r->number != 0)
        r++;
    return r;
}

static bool print(const char *text, int wait_ms)
{
    return log_output_write(STDERR_FILENO, text, strlen(text), wait_ms);
}

static void print_trace(void)
{
    void *frames[FRAMES_MAX];
    int count = backtrace(frames, FRAMES_MAX);
    for (int i = 0; i < count && log_output_wait(STDERR_FILENO, LOG_FATAL_WAIT_MS); i++)
        backtrace_symbols_fd(&frames[i], 1, STDERR_FILENO);
    sm_dump_recent(STDERR_FILENO);
}

/* Uses one write, so that the output of another thread cannot split the line. */
static bool print_with_version(const char *message)
{
    char line[VERSION_TEXT_MAX + 128] = "flotillad ";
    strcat(line, version_text);
    strncat(line, message, sizeof line - strlen(line) - 1);
    return print(line, LOG_FATAL_WAIT_MS);
}

/* Unlike RLIMIT_CORE, this also stops a dump to a program such as apport. It comes only at the end, because
 * it locks the user's own profilers, debuggers and monitors out of the process. */
static void prevent_core_dump(void)
{
    if (!may_dump_core)
        prctl(PR_SET_DUMPABLE, 0);
}

/* The default action is restored only after the report, or a fault on a second thread could cut it off. */
static void on_fatal_signal(int number)
{
    const struct report *r = find_report(fatal_signals, number);
    prevent_core_dump(); /* The report itself may crash. */
    /* Code that is shared with the client library aborts without a message if an allocation fails. */
    if (number == SIGABRT && errno == ENOMEM)
        print("flotillad: out of memory\n", LOG_FATAL_WAIT_MS);
    if (!r->has_trace)
        print(r->message, LOG_FATAL_WAIT_MS);
    else if (print_with_version(r->message))
        print_trace();
    signal(number, SIG_DFL);
    raise(number);
}

static void on_harmless_signal(int number)
{
    int saved = errno;
    print(find_report(harmless_signals, number)->message, LOG_WAIT_MS);
    errno = saved;
}

/* Reports only once, because the log itself may be the file that is too large. */
static void on_file_too_large(int number)
{
    static atomic_bool is_reported;
    (void)number;
    if (!atomic_exchange(&is_reported, true))
        print("flotillad: a write has passed the file size limit, which the node treats like a full disk; "
              "remove the limit (ulimit -f, LimitFSIZE=)\n",
              LOG_WAIT_MS);
}

static void on_process_exit(int status, void *data)
{
    (void)data;
    if (is_exit_expected)
        return;
    prevent_core_dump();
    log_output_fatal("flotillad %s has crashed with a call of exit(%d):\n", version_text, status);
    print_trace();
    /* The library's status could be mistaken for a clean stop or a configuration error. */
    signal(SIGABRT, SIG_DFL);
    abort();
}

static void handle(int number, void (*handler)(int number))
{
    const struct sigaction action = {.sa_handler = handler, .sa_flags = SA_ONSTACK | SA_RESTART};
    struct sigaction current;
    if (sigaction(number, NULL, &current) == 0 && current.sa_handler == SIG_DFL)
        sigaction(number, &action, NULL);
}

/* The C library reserves the signals just below SIGRTMIN and rejects them in sigaction, but handles them only
 * once it needs them. Until then they get the action of SIGRTMIN, whose layout depends on the architecture.
 */
static void handle_reserved_signals(void)
{
    unsigned long action[16];
    if (syscall(SYS_rt_sigaction, SIGRTMIN, NULL, action, NSIG / 8) != 0)
        return;
    for (int number = __SIGRTMIN; number < SIGRTMIN; number++)
        syscall(SYS_rt_sigaction, number, action, NULL, NSIG / 8);
}

/* Lets the calling thread run a handler after a fault. The kernel kills the process without one if the signal
 * is blocked, or if the stack has no space left. Returns false if the thread has a sanitizer's stack for
 * handlers, and does not use `stack`. */
static bool prepare_thread(char stack[HANDLER_STACK_BYTES])
{
    static const int faults[] = {SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP, SIGXFSZ};
    sigset_t set;
    sigemptyset(&set);
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++)
        sigaddset(&set, faults[i]);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    stack_t current;
    return sigaltstack(NULL, &current) == 0 && (current.ss_flags & SS_DISABLE) != 0 &&
           sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = HANDLER_STACK_BYTES}, NULL) == 0;
}

void crash_report_install(void)
{
    static char stack[HANDLER_STACK_BYTES];
    void *frame;
    (void)backtrace(&frame, 1); /* The first call loads the unwinder, which is not safe in a handler. */
    prepare_thread(stack);
    for (const struct report *r = fatal_signals; r->number != 0; r++)
        handle(r->number, on_fatal_signal);
    for (const struct report *r = harmless_signals; r->number != 0; r++)
        handle(r->number, on_harmless_signal);
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++)
        handle(number, on_harmless_signal);
    handle_reserved_signals();
    handle(SIGPIPE, SIG_IGN);
    handle(SIGXFSZ, on_file_too_large);
    handle(SIGHUP, SIG_IGN);
    on_exit(on_process_exit, NULL);
}

void crash_report_expect_exit(void)
{
    is_exit_expected = true;
}

/* The kernel can also end the process without a handler, for example for a forbidden system call. If it then
 * ignores the limit, the empty filter leaves no memory in the dump (core(5)). */
void crash_report_allow_core_dumps(bool is_allowed)
{
    may_dump_core = is_allowed;
    if (is_allowed)
        return;
    struct rlimit limit;
    if (getrlimit(RLIMIT_CORE, &limit) == 0)
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, limit.rlim_max});
    int fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
    if (fd < 0 || write(fd, "0", 1) != 1)
        prevent_core_dump();
    if (fd >= 0)
        close(fd);
}

struct thread_call {
    void *(*run)(void *data);
    void *data;
};

static void *run_thread(void *data)
{
    char stack[HANDLER_STACK_BYTES]; /* An overflow happens at the other end of the thread's stack. */
    const struct thread_call call = *(struct thread_call *)data;
    free(data);
    bool uses_stack = prepare_thread(stack);
    void *result = call.run(call.data);
    if (uses_stack)
        sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    return result;
}

int crash_report_create_thread(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *data),
                               void *data)
{
    int (*create)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);
    void *symbol = dlsym(RTLD_NEXT, "pthread_create");
    memcpy(&create, &symbol, sizeof create);
    struct thread_call *call = malloc(sizeof *call);
    if (call == NULL)
        return EAGAIN;
    *call = (struct thread_call){run, data};
    int rv = create(thread, attributes, run_thread, call);
    if (rv != 0)
        free(call);
    return rv;
}
