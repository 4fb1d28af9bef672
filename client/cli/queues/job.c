#include "client/cli/queues/job.h"

#include "client/cli/queues/display.h"
#include "proto/reserved_headers.h"
#include "proto/util/backoff.h"
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#define MESSAGE_PREFIX "FLOTILLA_MESSAGE_"
#define HEADER_PREFIX  "FLOTILLA_HEADER_"

enum {
    /* Starting a program fails if its environment is too large, so a variable beyond this total is left out.
     */
    VARIABLE_BYTES_MAX = 64 * 1024,
    POLL_MAX_MS = 100,
    READ_BYTES = 64 * 1024,
    /* After the command has ended, its child processes may still write. This many reads empty a pipe. */
    FINAL_READS = 16,
};

/* ---- the environment ---- */

/* `text` holds the variables one after the other, each with its terminator. */
static void add_variable(struct bytes *text, const char *prefix, const char *name, size_t name_size,
                         const void *value, size_t value_size)
{
    if (value == NULL || memchr(value, 0, value_size) != NULL ||
        text->size + strlen(prefix) + name_size + value_size > VARIABLE_BYTES_MAX)
        return;
    bytes_append(text, prefix, strlen(prefix));
    for (size_t i = 0; i < name_size; i++)
        bytes_put_u8(text,
                     (uint8_t)(isalnum((unsigned char)name[i]) ? toupper((unsigned char)name[i]) : '_'));
    bytes_put_u8(text, '=');
    bytes_append(text, value, value_size);
    bytes_put_u8(text, 0);
}

static void add_field(struct bytes *text, const char *name, const char *value)
{
    add_variable(text, MESSAGE_PREFIX, name, strlen(name), value, strlen(value));
}

static void add_number(struct bytes *text, const char *name, int64_t number)
{
    char value[24];
    snprintf(value, sizeof(value), "%" PRId64, number);
    add_field(text, name, value);
}

static void describe_message(const struct flotilla_message *m, struct bytes *text)
{
    char id[DISPLAY_TEXT_SIZE];
    add_field(text, "QUEUE", m->queue);
    add_field(text, "ID", display_id(id, m));
    add_number(text, "DELIVERIES", m->deliveries);
    add_number(text, "FAILURES", m->failures);
    add_number(text, "TIMESTAMP", m->timestamp_ms);
    add_variable(text, MESSAGE_PREFIX, "KEY", strlen("KEY"), m->key, m->key_size);
    for (size_t i = 0; i < m->header_count; i++) {
        const struct flotilla_header *h = &m->headers[i];
        if (!header_imitates_reserved(&(struct record_header){.key = h->key, .key_size = h->key_size}))
            add_variable(text, HEADER_PREFIX, h->key, h->key_size, h->value, h->value_size);
    }
}

static bool has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns an array that points into `text` and into this process's environment. The caller frees it. */
static char **create_environment(const struct bytes *text)
{
    struct bytes array = {0};
    for (char **inherited = environ; *inherited != NULL; inherited++)
        if (!has_prefix(*inherited, MESSAGE_PREFIX) && !has_prefix(*inherited, HEADER_PREFIX))
            bytes_append(&array, inherited, sizeof(char *));
    for (char *at = (char *)text->data; at < (char *)text->data + text->size; at += strlen(at) + 1)
        bytes_append(&array, &at, sizeof(char *));
    bytes_append(&array, &(char *){NULL}, sizeof(char *));
    return (char **)(void *)array.data;
}

/* ---- the process ---- */

enum { STREAMS = 3 };

struct process {
    struct job *job;
    pid_t pid;
    struct pollfd pipes[STREAMS]; /* This process's ends, by the command's descriptor; -1 if closed. */
    size_t written;
    size_t tail_size;
};

static void close_fd(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

static int open_pipe(struct process *p, int stream, int *child_end)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return errno;
    bool is_input = stream == STDIN_FILENO;
    *child_end = ends[is_input ? 0 : 1];
    p->pipes[stream] = (struct pollfd){.fd = ends[is_input ? 1 : 0], .events = is_input ? POLLOUT : POLLIN};
    return fcntl(p->pipes[stream].fd, F_SETFL, O_NONBLOCK) == 0 ? 0 : errno;
}

static int spawn(struct process *p, const int child_ends[STREAMS])
{
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    for (int stream = 0; stream < STREAMS; stream++)
        if (child_ends[stream] >= 0)
            posix_spawn_file_actions_adddup2(&actions, child_ends[stream], stream);

    /* The command must inherit neither this thread's blocked signals nor the ignored SIGPIPE. */
    sigset_t none, pipe_signal;
    sigemptyset(&none);
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &pipe_signal);
    posix_spawnattr_setflags(&attributes,
                             POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);

    struct bytes variables = {0};
    describe_message(p->job->message, &variables);
    char **environment = create_environment(&variables);
    int error = posix_spawnp(&p->pid, p->job->argv[0], &actions, &attributes, p->job->argv, environment);
    free(environment);
    bytes_close(&variables);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

static int start(struct process *p)
{
    int child_ends[STREAMS] = {-1, -1, -1};
    int error = 0;
    for (int stream = 0; error == 0 && stream < STREAMS; stream++)
        if (stream != STDOUT_FILENO || p->job->output != NULL)
            error = open_pipe(p, stream, &child_ends[stream]);
    if (error == 0)
        error = spawn(p, child_ends);
    for (int stream = 0; stream < STREAMS; stream++)
        close_fd(&child_ends[stream]);
    return error;
}

/* A command need not read its input, so a broken pipe only ends the writing. */
static void write_body(struct process *p)
{
    const struct flotilla_message *m = p->job->message;
    int *fd = &p->pipes[STDIN_FILENO].fd;
    if (*fd < 0)
        return;
    ssize_t size = write(*fd, (const char *)m->body + p->written, m->body_size - p->written);
    p->written += size > 0 ? (size_t)size : 0;
    if (p->written == m->body_size || (size < 0 && errno != EAGAIN))
        close_fd(fd);
}

static void keep_tail(struct process *p, const char *data, size_t size)
{
    char *tail = p->job->error_tail;
    size_t added = size < MESSAGE_ERROR_MAX ? size : MESSAGE_ERROR_MAX;
    size_t kept = p->tail_size < MESSAGE_ERROR_MAX - added ? p->tail_size : MESSAGE_ERROR_MAX - added;
    memmove(tail, tail + p->tail_size - kept, kept);
    for (size_t i = 0; i < added; i++)
        tail[kept + i] = data[size - added + i] != 0 ? data[size - added + i] : ' ';
    p->tail_size = kept + added;
}

/* Returns true if there was output. */
static bool read_stream(struct process *p, int stream)
{
    char data[READ_BYTES];
    int *fd = &p->pipes[stream].fd;
    ssize_t size = *fd >= 0 ? read(*fd, data, sizeof(data)) : 0;
    if (size == 0 || (size < 0 && errno != EAGAIN))
        close_fd(fd);
    if (size <= 0)
        return false;
    if (stream == STDERR_FILENO) {
        fwrite(data, 1, (size_t)size, stderr);
        keep_tail(p, data, (size_t)size);
    } else {
        size_t left = MESSAGE_BODY_MAX + 1 - p->job->output->size;
        bytes_append(p->job->output, data, (size_t)size < left ? (size_t)size : left);
    }
    return true;
}

static bool read_output(struct process *p)
{
    bool has_output = read_stream(p, STDOUT_FILENO);
    return read_stream(p, STDERR_FILENO) || has_output;
}

static void supervise(struct process *p)
{
    /* The pipes close just before the command ends, so the wait starts short after each event. */
    int timeout_ms = 1;
    while (waitpid(p->pid, &p->job->wait_status, WNOHANG) == 0) {
        if (!p->job->may_continue(p->job->data))
            kill(-p->pid, SIGKILL);
        if (poll(p->pipes, STREAMS, timeout_ms) > 0)
            timeout_ms = 1;
        else
            timeout_ms = (int)backoff_next(1, POLL_MAX_MS, (uint64_t)timeout_ms);
        write_body(p);
        read_output(p);
    }
    for (int i = 0; i < FINAL_READS && read_output(p); i++)
        continue;
}

/* Ends the error text, and removes a partial UTF-8 character from its start. */
static void finish_tail(struct process *p)
{
    char *tail = p->job->error_tail;
    while (p->tail_size > 0 && isspace((unsigned char)tail[p->tail_size - 1]))
        p->tail_size--;
    tail[p->tail_size] = 0;
    size_t skipped = 0;
    while ((tail[skipped] & 0xc0) == 0x80)
        skipped++;
    memmove(tail, tail + skipped, p->tail_size - skipped + 1);
}

int job_run(struct job *job)
{
    struct process p = {.job = job, .pipes = {{.fd = -1}, {.fd = -1}, {.fd = -1}}};
    int error = start(&p);
    if (error == 0)
        supervise(&p);
    for (int stream = 0; stream < STREAMS; stream++)
        close_fd(&p.pipes[stream].fd);
    finish_tail(&p);
    return error;
}
