/* Implements the watchdog of the event loop. */
#include "node/base/log_limit.h"
#include "node/env/activity.h"
#include "node/env/linux/env_posix.h"
#include "node/env/linux/env_uv.h"
#include "node/env/linux/watchdog.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include "proto/util/units.h"
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <inttypes.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    /* An iteration is sampled at this age, and whenever its age has doubled. */
    FIRST_SAMPLE_MS = 80,
    /* The thread logs an iteration at every fifth sample: after 1.3 s, 41 s and 22 min. */
    SAMPLES_PER_REPORT = 5,
    /* Reading a CPU clock is a system call, so the loop does it at most this often. */
    CPU_READ_INTERVAL_MS = 10,
    HANDLER_FRAMES = 2, /* The handler and the kernel's trampoline. */
    FRAMES_MAX = 20,
    ACTIVITY_SIZE = 200,
    USER_SIZE = 80,
    FIELDS_SIZE = 720,
};

struct watchdog_sample {
    char activity[ACTIVITY_SIZE];
    char user[USER_SIZE];
    void *frames[FRAMES_MAX];
    int frame_count;
};

struct watchdog {
    struct env *env;
    pthread_t loop_thread, thread;
    bool has_thread;
    clockid_t loop_clock;
    sem_t stop;
    struct logger *thread_logger;

    _Atomic uint64_t busy_since_ns; /* Identifies the current iteration; 0 between iterations. */
    _Atomic uint64_t cpu_before_ns; /* The loop's CPU time shortly before it. */
    /* The iteration that `sample` is from. The thread clears it and then sends the signal. */
    _Atomic uint64_t sampled_ns;
    struct watchdog_sample sample;

    /* Only the loop uses the remaining fields. */
    struct logger *logger;
    struct log_limit log_limit;
    uint64_t cpu_read_ns;
    uint64_t computing_stalls, waiting_stalls;
    struct histogram iterations;
    struct metric computing_metric, waiting_metric, iterations_metric;
};

static uint64_t loop_cpu_ns(const struct watchdog *w)
{
    struct timespec t = {0};
    clock_gettime(w->loop_clock, &t);
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

/* ---- samples ---- */

/* Appends as much as fits. It is safe in a signal handler, unlike snprintf. */
static void append(char *out, size_t size, const char *separator, const char *text)
{
    size_t used = strlen(out);
    for (const char *c = used > 0 && text != NULL ? separator : ""; *c != '\0' && used + 1 < size; c++)
        out[used++] = *c;
    for (; text != NULL && *text != '\0' && used + 1 < size; text++)
        out[used++] = *text;
    out[used] = '\0';
}

/* Runs on the loop's thread, so the activities cannot end meanwhile. */
static void on_signal(int number, siginfo_t *info, void *context)
{
    (void)number;
    (void)context;
    if (info->si_code != SI_QUEUE || info->si_pid != getpid())
        return;
    struct watchdog *w = ((struct env_uv *)info->si_value.sival_ptr)->watchdog;
    /* The thread may be reading the sample until it clears `sampled_ns`, and a signal can arrive late. */
    if (w == NULL || w->busy_since_ns == 0 || w->sampled_ns != 0)
        return;
    int saved = errno;
    struct watchdog_sample *s = &w->sample;
    s->activity[0] = s->user[0] = '\0';
    for (const struct activity *a = w->env->activity; a != NULL; a = a->outer) {
        append(s->activity, sizeof(s->activity), " in ", a->kind);
        append(s->activity, sizeof(s->activity), " ", a->name);
        if (s->user[0] == '\0')
            append(s->user, sizeof(s->user), "", a->user);
    }
    s->frame_count = backtrace(s->frames, FRAMES_MAX);
    w->sampled_ns = w->busy_since_ns;
    errno = saved;
}

/* Writes a frame of the program as an offset for addr2line, and one of a library as its file and symbol. */
static void describe_frame(const void *frame, char *out, size_t size)
{
    static const char in_program = 0;
    Dl_info info, program;
    if (dladdr(frame, &info) == 0 || dladdr(&in_program, &program) == 0) {
        snprintf(out, size, "?");
    } else if (info.dli_fbase == program.dli_fbase) {
        /* A return address can belong to the line after the call. */
        snprintf(out, size, "%#tx", (const char *)frame - 1 - (const char *)info.dli_fbase);
    } else {
        const char *slash = strrchr(info.dli_fname, '/'), *file = slash != NULL ? slash + 1 : info.dli_fname;
        snprintf(out, size, "%.*s%s%s", (int)strcspn(file, "."), file, info.dli_sname != NULL ? ":" : "",
                 info.dli_sname != NULL ? info.dli_sname : "");
    }
}

static void describe(const struct watchdog *w, uint64_t since_ns, uint64_t cpu_ns, char out[FIELDS_SIZE])
{
    const struct watchdog_sample none = {0}, *s = w->sampled_ns == since_ns ? &w->sample : &none;
    char activity[ACTIVITY_SIZE], user[USER_SIZE], stack[320] = "", frame[48];
    for (int i = HANDLER_FRAMES; i < s->frame_count; i++) {
        describe_frame(s->frames[i], frame, sizeof(frame));
        append(stack, sizeof(stack), " ", frame);
    }
    snprintf(out, FIELDS_SIZE, "duration_ms=%" PRIu64 " cpu_ms=%" PRIu64 " activity=%s user=%s stack=\"%s\"",
             (uint64_t)((posix_clock_ns() - since_ns) / NS_PER_MS), (uint64_t)(cpu_ns / NS_PER_MS),
             logger_quote(activity, sizeof(activity), s->activity), logger_quote(user, sizeof(user), s->user),
             stack);
}

/* ---- the thread ---- */

/* Returns false if the watchdog stops. */
static bool sleep_until(struct watchdog *w, uint64_t time_ns)
{
    const struct timespec until = {(time_t)(time_ns / NS_PER_S), (long)(time_ns % NS_PER_S)};
    int rv;
    do {
        rv = sem_clockwait(&w->stop, CLOCK_MONOTONIC, &until);
    } while (rv != 0 && errno == EINTR);
    return rv != 0;
}

/* Samples the iteration that began at `since_ns` until it ends. Returns false if the watchdog stops. */
static bool follow_iteration(struct watchdog *w, uint64_t since_ns)
{
    const uint64_t poll_ns = FIRST_SAMPLE_MS / 2 * NS_PER_MS;
    uint64_t due_ns = since_ns + FIRST_SAMPLE_MS * NS_PER_MS;
    for (unsigned samples = 0; w->busy_since_ns == since_ns;) {
        uint64_t now_ns = posix_clock_ns();
        if (now_ns < due_ns) {
            if (!sleep_until(w, samples > 0 && due_ns > now_ns + poll_ns ? now_ns + poll_ns : due_ns))
                return false;
            continue;
        }
        w->sampled_ns = 0;
        pthread_sigqueue(w->loop_thread, SIGURG, (union sigval){.sival_ptr = w->env});
        due_ns = now_ns + (now_ns - since_ns);
        if (!sleep_until(w, now_ns + poll_ns))
            return false;
        /* After a stopped process continues, this is the first sample, however old the iteration is. */
        if (++samples % SAMPLES_PER_REPORT == 0 && w->busy_since_ns == since_ns) {
            char fields[FIELDS_SIZE];
            describe(w, since_ns, loop_cpu_ns(w) - w->cpu_before_ns, fields);
            LOG(w->thread_logger, LOG_WARN, "the event loop is still held", "%s", fields);
        }
    }
    return true;
}

static void *watch(void *data)
{
    struct watchdog *w = data;
    for (bool is_running = true; is_running;) {
        uint64_t since_ns = w->busy_since_ns;
        is_running = since_ns != 0 ? follow_iteration(w, since_ns)
                                   : sleep_until(w, posix_clock_ns() + FIRST_SAMPLE_MS * NS_PER_MS);
    }
    return NULL;
}

/* ---- the loop ---- */

void watchdog_note_busy(struct watchdog *w)
{
    if (w != NULL && atomic_load_explicit(&w->busy_since_ns, memory_order_relaxed) == 0)
        atomic_store_explicit(&w->busy_since_ns, posix_clock_ns(), memory_order_release);
}

static void report(struct watchdog *w, uint64_t since_ns, uint64_t now_ns, uint64_t cpu_ns)
{
    char fields[FIELDS_SIZE];
    describe(w, since_ns, cpu_ns, fields);
    if (cpu_ns > WATCHDOG_STALL_MS * NS_PER_MS) {
        w->computing_stalls++;
        /* The limit applies to each user, so that one cause does not hide another. */
        LOG_LIMITED(&w->log_limit, now_ns / NS_PER_MS, w->sample.user, w->logger, LOG_WARN,
                    "a computation held the event loop", "%s", fields);
    } else {
        w->waiting_stalls++;
        LOG_LIMITED(&w->log_limit, now_ns / NS_PER_MS, "", w->logger, LOG_INFO,
                    "the event loop was stopped, starved of CPU time or blocked", "%s", fields);
    }
}

void watchdog_note_idle(struct watchdog *w)
{
    uint64_t since_ns = w != NULL ? atomic_load_explicit(&w->busy_since_ns, memory_order_relaxed) : 0;
    if (since_ns == 0)
        return;
    atomic_store_explicit(&w->busy_since_ns, 0, memory_order_release);
    uint64_t now_ns = posix_clock_ns();
    histogram_record(&w->iterations, now_ns - since_ns);
    if (now_ns - w->cpu_read_ns < CPU_READ_INTERVAL_MS * NS_PER_MS)
        return;
    uint64_t cpu_ns = loop_cpu_ns(w);
    if (now_ns - since_ns > WATCHDOG_STALL_MS * NS_PER_MS)
        report(w, since_ns, now_ns, cpu_ns - w->cpu_before_ns);
    w->cpu_before_ns = cpu_ns;
    w->cpu_read_ns = now_ns;
}

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

static void add_metrics(struct watchdog *w, struct metrics *m)
{
    const char *help = "Iterations of the event loop that took more than 100 ms.";
    metrics_add_counter(m, &w->computing_metric, "flotilla_event_loop_stalls_total", help,
                        "cause=\"computing\"", &w->computing_stalls);
    metrics_add_counter(m, &w->waiting_metric, "flotilla_event_loop_stalls_total", help, "cause=\"waiting\"",
                        &w->waiting_stalls);
    metrics_add_histogram(m, &w->iterations_metric, "flotilla_event_loop_iteration_seconds",
                          "Duration of an iteration of the event loop.", "", &w->iterations);
}

void watchdog_start(struct env *env, const struct watchdog_options *o)
{
    struct watchdog *w = memory_zalloc(sizeof(*w));
    w->env = env;
    w->loop_thread = pthread_self();
    pthread_getcpuclockid(w->loop_thread, &w->loop_clock);
    w->cpu_before_ns = loop_cpu_ns(w);
    w->logger = o->logger;
    w->thread_logger = logger_create(o->log_fd, o->node_id, o->log_level, wall_ms, env);
    sem_init(&w->stop, 0, 0);
    add_metrics(w, o->metrics);
    (void)backtrace(w->sample.frames, 1); /* The first call loads the unwinder, which a handler must not. */
    sigaction(SIGURG, &(struct sigaction){.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART},
              NULL);
    env_uv_of(env)->watchdog = w;
    w->has_thread = thread_start(&w->thread, watch, w) == 0; /* Without it, reports have no samples. */
    if (w->has_thread)
        pthread_setname_np(w->thread, "watchdog");
}

void watchdog_stop(struct env *env)
{
    struct watchdog *w = env_uv_of(env)->watchdog;
    if (w == NULL)
        return;
    env_uv_of(env)->watchdog = NULL;
    sem_post(&w->stop);
    if (w->has_thread)
        pthread_join(w->thread, NULL);
    sem_destroy(&w->stop);
    metrics_remove(&w->computing_metric);
    metrics_remove(&w->waiting_metric);
    metrics_remove(&w->iterations_metric);
    logger_destroy(w->thread_logger);
    free(w);
}
