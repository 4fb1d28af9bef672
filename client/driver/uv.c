/* Implements the driver's background thread, event loop and task queue. */
#include "client/driver/uv.h"
#include "client/driver/connection.h"
#include "proto/error.h"
#include "proto/security/secret.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/timerfd.h>
#include <unistd.h>

enum { CANARY_SIZE = 4096 }; /* Must not exceed one page. */

/* Wakes the event loop through an eventfd. uv_async is avoided because, before libuv 1.45, it makes the loop
 * thread spin and then yield until the waking thread has returned from its write. */
static void driver_wake_loop(struct driver *driver)
{
    static const uint64_t once = 1;

    while (write(driver->wake_fd, &once, sizeof(once)) < 0 && errno == EINTR)
        continue;
}

static void driver_on_woken(uv_poll_t *poll, int status, int events)
{
    struct driver *driver = poll->data;
    struct driver_source *source;
    struct driver_task *task;
    uint64_t times;

    (void)status;
    (void)events;
    if (read(driver->wake_fd, &times, sizeof(times)) != sizeof(times))
        return;
    core_advance(driver->core, uv_hrtime());
    pthread_mutex_lock(&driver->lock);
    while ((task = TAILQ_FIRST(&driver->tasks)) != NULL) {
        TAILQ_REMOVE(&driver->tasks, task, link);
        pthread_mutex_unlock(&driver->lock);
        task->run(driver->core, task->data);
        pthread_mutex_lock(&driver->lock);
        task->is_done = true;
        if (!task->is_waited_for)
            free(task);
        pthread_cond_broadcast(&driver->task_done);
    }
    while ((source = TAILQ_FIRST(&driver->sources)) != NULL) {
        TAILQ_REMOVE(&driver->sources, source, link);
        source->is_woken = false;
        pthread_mutex_unlock(&driver->lock);
        source->run(source->data);
        pthread_mutex_lock(&driver->lock);
    }
    pthread_mutex_unlock(&driver->lock);
}

static void driver_on_alarm(uv_poll_t *poll, int status, int events)
{
    struct driver *driver = poll->data;
    uint64_t times;

    (void)status;
    (void)events;
    if (read(driver->alarm_fd, &times, sizeof(times)) != sizeof(times))
        return;
    driver->alarm_ns = 0;
    core_advance(driver->core, uv_hrtime());
}

/* Arms the timerfd for the core's deadline. libuv's timers can fire up to 1 ms late, which is about as long
 * as a batch lingers. The alarm is only ever moved earlier, because one spurious wakeup is cheaper than a
 * system call for each postponed deadline. */
static void driver_set_alarm(struct driver *driver, uint64_t deadline_ns)
{
    if (deadline_ns == UINT64_MAX || (driver->alarm_ns != 0 && driver->alarm_ns <= deadline_ns))
        return;
    struct itimerspec when = {
        .it_value = {(time_t)(deadline_ns / 1000000000u), (long)(deadline_ns % 1000000000u)}};
    if (timerfd_settime(driver->alarm_fd, TFD_TIMER_ABSTIME, &when, NULL) == 0)
        driver->alarm_ns = deadline_ns;
}

/* Runs before the loop blocks. Writes the output of this loop iteration, in one system call per connection if
 * possible, and arms the alarm. */
static void driver_on_prepare(uv_prepare_t *prepare)
{
    struct driver *driver = prepare->data;

    driver_connections_flush(driver);
    driver_set_alarm(driver, core_deadline(driver->core));
}

static void *driver_main(void *data)
{
    struct driver *driver = data;

    uv_run(&driver->loop, UV_RUN_DEFAULT);
    return NULL;
}

static void driver_close_descriptors(struct driver *driver)
{
    if (driver->wake_fd >= 0)
        close(driver->wake_fd);
    if (driver->alarm_fd >= 0)
        close(driver->alarm_fd);
}

static int driver_open_descriptors(struct driver *driver)
{
    driver->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    driver->alarm_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
    return driver->wake_fd < 0 || driver->alarm_fd < 0 ? -errno : 0;
}

static int driver_watch(struct driver *driver, uv_poll_t *poll, int fd, uv_poll_cb cb)
{
    int rc = uv_poll_init(&driver->loop, poll, fd);

    if (rc == 0) {
        poll->data = driver;
        uv_poll_start(poll, UV_READABLE, cb);
    }
    return rc;
}

static int driver_watch_descriptors(struct driver *driver)
{
    int rc = driver_watch(driver, &driver->wake, driver->wake_fd, driver_on_woken);

    if (rc != 0)
        return rc;
    rc = driver_watch(driver, &driver->alarm, driver->alarm_fd, driver_on_alarm);
    if (rc != 0)
        uv_close((uv_handle_t *)&driver->wake, NULL);
    return rc;
}

/* Runs the loop until its handles are closed, and frees it. uv_close must have been called on all handles. */
static void driver_end_loop(struct driver *driver)
{
    uv_run(&driver->loop, UV_RUN_DEFAULT);
    uv_loop_close(&driver->loop);
    driver_close_descriptors(driver);
}

static int driver_init_loop(struct driver *driver)
{
    int rc = driver_open_descriptors(driver);

    if (rc == 0)
        rc = uv_loop_init(&driver->loop);
    if (rc != 0) {
        driver_close_descriptors(driver);
        return error_from_errno(rc);
    }
    rc = driver_watch_descriptors(driver);
    if (rc != 0) {
        driver_end_loop(driver);
        return error_from_errno(rc);
    }
    uv_prepare_init(&driver->loop, &driver->prepare);
    uv_prepare_start(&driver->prepare, driver_on_prepare);
    driver->prepare.data = driver;
    return 0;
}

static void driver_close_loop(struct driver *driver)
{
    uv_close((uv_handle_t *)&driver->wake, NULL);
    uv_close((uv_handle_t *)&driver->alarm, NULL);
    uv_close((uv_handle_t *)&driver->prepare, NULL);
}

/* Allocates the page that detects fork(). On a kernel without MADV_WIPEONFORK, forks are not detected. */
static void canary_create(struct driver *driver)
{
    void *page = mmap(NULL, CANARY_SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (page == MAP_FAILED)
        return;
    driver->canary = page;
    *driver->canary = 1;
    if (madvise(page, CANARY_SIZE, MADV_WIPEONFORK) != 0) {
        munmap(page, CANARY_SIZE);
        driver->canary = NULL;
    }
}

static void canary_destroy(struct driver *driver)
{
    if (driver->canary != NULL)
        munmap(driver->canary, CANARY_SIZE);
}

bool driver_is_forked(const struct driver *driver)
{
    return driver->canary != NULL && *driver->canary == 0;
}

/* ---- credentials ---- */

static void driver_random(void *data, void *out, size_t size)
{
    (void)data;
    if (uv_random(NULL, NULL, out, size, 0, NULL) != 0)
        abort(); /* A predictable nonce would allow a replay of the node's responses. */
}

/* Only a regular file is accepted, because it is read again for each login and must not block the loop. */
static int driver_read_secret(void *data, const char *path, char *out, size_t size)
{
    struct stat status;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);

    (void)data;
    if (fd < 0)
        return error_from_errno(errno);
    int rc = fstat(fd, &status) != 0         ? error_from_errno(errno)
             : !S_ISREG(status.st_mode)      ? ERR_NOT_A_FILE
             : (size_t)status.st_size > size ? ERR_TOO_LARGE
                                             : 0;
    if (rc == 0) {
        ssize_t done = read(fd, out, size);
        rc = done >= 0 ? (int)done : error_from_errno(errno);
    }
    close(fd);
    return rc;
}

/* Loads the certificates. Returns false after setting `error` if they are unusable, or if the password file
 * is. A token file may appear later, because another program usually writes it. */
static bool driver_load_security(struct driver *driver, const struct client_security *security,
                                 struct error *error)
{
    char password[OPTION_PASSWORD_SIZE + 1];
    int rc = security->password_file[0] != '\0'
                 ? driver_read_secret(NULL, security->password_file, password, sizeof(password))
                 : 0;

    explicit_bzero(password, sizeof(password));
    if (rc < 0) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "cannot read the password file %s: %s",
                        secret_safe_path(security->password_file), error_text(rc));
        return false;
    }
    if (!security->tls)
        return true;
    driver->tls = client_tls_create(security, error);
    if (driver->tls != NULL)
        driver->ciphertext = memory_zalloc(DRIVER_CIPHERTEXT_SIZE);
    return driver->tls != NULL;
}

/* ---- lifecycle ---- */

static void driver_free(struct driver *driver)
{
    client_tls_destroy(driver->tls);
    free(driver->ciphertext);
    canary_destroy(driver);
    pthread_cond_destroy(&driver->task_done);
    pthread_mutex_destroy(&driver->lock);
    free(driver);
}

int driver_create(struct driver **out, const struct client_settings *settings,
                  const struct client_security *security, struct error *error)
{
    struct driver *driver = memory_zalloc(sizeof(*driver));
    struct core_io io = {
        .data = driver,
        .connect = driver_connection_open,
        .next_address = driver_connection_next_address,
        .output = driver_connection_output,
        .close = driver_connection_abort,
        .random = driver_random,
        .read_secret = driver_read_secret,
    };

    pthread_mutex_init(&driver->lock, NULL);
    pthread_cond_init(&driver->task_done, NULL);
    TAILQ_INIT(&driver->tasks);
    TAILQ_INIT(&driver->sources);
    canary_create(driver);
    if (!driver_load_security(driver, security, error)) {
        driver_free(driver);
        return ERR_INVALID_ARGUMENT;
    }
    int rc = driver_init_loop(driver);
    if (rc != 0)
        goto free_driver;
    uint64_t seed;
    if (uv_random(NULL, NULL, &seed, sizeof(seed), 0, NULL) != 0)
        seed = uv_hrtime() ^ (uint64_t)uv_os_getpid() << 32;
    driver->core = core_create(settings, &io, seed, uv_hrtime());
    core_set_security(driver->core, security);
    rc = error_from_errno(thread_start(&driver->thread, driver_main, driver));
    if (rc != 0)
        goto close_loop;
    *out = driver;
    return 0;

close_loop:
    driver_close_loop(driver);
    driver_end_loop(driver);
    core_destroy(driver->core);
free_driver:
    driver_free(driver);
    return error_set(error, rc, "cannot start the client: %s", error_text(rc));
}

static void stop(struct core *core, void *data)
{
    struct driver *driver = data;

    core_stop(core);
    driver_connections_close(driver);
    driver_close_loop(driver);
}

void driver_destroy(struct driver *driver)
{
    driver_post(driver, stop, driver);
    pthread_join(driver->thread, NULL);
    driver_end_loop(driver);
    core_destroy(driver->core);
    driver_connections_free(driver);
    driver_free(driver);
}

bool driver_is_own_thread(const struct driver *driver)
{
    return pthread_equal(driver->thread, pthread_self()) != 0;
}

/* ---- submitting work to the background thread ---- */

static void task_submit(struct driver *driver, struct driver_task *task)
{
    pthread_mutex_lock(&driver->lock);
    TAILQ_INSERT_TAIL(&driver->tasks, task, link);
    pthread_mutex_unlock(&driver->lock);
    driver_wake_loop(driver);
}

void driver_post(struct driver *driver, void (*run)(struct core *core, void *data), void *data)
{
    struct driver_task *task = memory_zalloc(sizeof(*task));

    task->run = run;
    task->data = data;
    task_submit(driver, task);
}

void driver_call(struct driver *driver, void (*run)(struct core *core, void *data), void *data)
{
    struct driver_task task = {.run = run, .data = data, .is_waited_for = true};

    if (driver_is_own_thread(driver)) {
        run(driver->core, data);
        return;
    }
    task_submit(driver, &task);
    pthread_mutex_lock(&driver->lock);
    while (!task.is_done)
        pthread_cond_wait(&driver->task_done, &driver->lock);
    pthread_mutex_unlock(&driver->lock);
}

void driver_wake(struct driver *driver, struct driver_source *source)
{
    pthread_mutex_lock(&driver->lock);
    bool is_new = !source->is_woken;
    if (is_new) {
        source->is_woken = true;
        TAILQ_INSERT_TAIL(&driver->sources, source, link);
    }
    pthread_mutex_unlock(&driver->lock);
    if (is_new)
        driver_wake_loop(driver);
}

void driver_cancel_wake(struct driver *driver, struct driver_source *source)
{
    pthread_mutex_lock(&driver->lock);
    if (source->is_woken)
        TAILQ_REMOVE(&driver->sources, source, link);
    source->is_woken = false;
    pthread_mutex_unlock(&driver->lock);
}

struct bootstrap {
    const char *host;
    uint16_t port;
    bool added;
};

static void add_bootstrap(struct core *core, void *data)
{
    struct bootstrap *b = data;

    b->added = core_add_bootstrap(core, b->host, b->port);
}

bool driver_add_bootstrap(struct driver *driver, const char *host, uint16_t port)
{
    struct bootstrap b = {host, port, false};

    driver_call(driver, add_bootstrap, &b);
    return b.added;
}
