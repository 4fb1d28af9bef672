/* Encodes audit events and appends them to a file. The worker opens the file for each batch, so an external
 * tool may also rename or truncate it. */
#include "node/env/host_shared.h"
#include "node/security/audit.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <jansson.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum {
    BUFFER_BYTES = 4 * 1024 * 1024,
    ROUTINE_BYTES = BUFFER_BYTES / 2, /* The part of the buffer that events other than changes may fill. */
    FIELD_BYTES = 1024,
    FLUSH_DELAY_MS = 50,
    RETRY_DELAY_MS = 1000,
    ROTATED_FILES = 4,
    /* Anyone who reaches a port can cause failures. Without a rate limit, they would rotate the history away.
     */
    FAILURES_PER_S = 100,
    FAILURES_BURST = 2000,
    PATH_SIZE = CONFIG_PATH_SIZE + 32,
};

/* Encoded lines. */
struct batch {
    struct bytes lines;
    uint64_t events;
    bool has_change;
};

struct audit_file {
    char path[PATH_SIZE];
    pthread_mutex_t lock; /* Held while a batch is appended, or the file is rotated. */
    /* The time at which the recorded failures would be within their rate. Failed logins have their own limit,
     * so a client without credentials cannot hide what a user was denied. */
    _Atomic uint64_t logins_paid_ns, denials_paid_ns;
};

struct audit {
    struct env *env;
    struct logger *logger;
    uint32_t node_id;
    struct audit_file *file;
    bool owns_file;
    uint64_t rotate_bytes;

    struct batch filling;
    /* Belongs to the worker while `job_running`, and is kept for a retry if it fails. */
    struct batch writing;
    struct env_work job;
    bool job_running;
    int job_status;
    bool failing;
    struct env_timer timer;

    uint64_t unreported_drops;
    uint64_t written, dropped, write_errors;
    struct metric metrics[3];

    void (*closed)(void *data);
    void *closed_data;
};

/* ---- the file [worker] ---- */

static int rotate(struct audit *a)
{
    char from[PATH_SIZE + 16], to[PATH_SIZE + 16];
    for (unsigned i = ROTATED_FILES; i > 1; i--) {
        snprintf(from, sizeof(from), "%s.%u", a->file->path, i - 1);
        snprintf(to, sizeof(to), "%s.%u", a->file->path, i);
        int rv = env_rename(a->env, from, to);
        if (rv != 0 && rv != ERR_NOT_FOUND)
            return rv;
    }
    snprintf(to, sizeof(to), "%s.1", a->file->path);
    return env_rename(a->env, a->file->path, to);
}

static int open_at_end(struct audit *a, struct env_file **file, uint64_t *size)
{
    int rv = env_file_open(a->env, a->file->path, ENV_WRITE | ENV_CREATE, file);
    if (rv == 0 && (rv = env_file_size(*file, size)) != 0)
        env_file_close(a->env, *file);
    return rv;
}

static int append(struct audit *a, const struct batch *batch)
{
    struct env_file *file;
    uint64_t size;
    int rv = open_at_end(a, &file, &size);
    if (rv == 0 && size >= a->rotate_bytes) {
        env_file_close(a->env, file);
        if ((rv = rotate(a)) == 0)
            rv = open_at_end(a, &file, &size);
    }
    if (rv != 0)
        return rv;
    /* A crash can leave a partial line, which must not swallow the next event. */
    char last = '\n';
    if (size > 0)
        env_file_read(file, &last, 1, size - 1);
    const struct env_iovec parts[] = {{"\n", 1}, {batch->lines.data, batch->lines.size}};
    rv = last == '\n' ? env_file_write(file, parts + 1, 1, size) : env_file_write(file, parts, 2, size);
    if (rv == 0 && batch->has_change)
        rv = env_file_sync(file);
    if (rv != 0)
        env_file_truncate(file, size);
    env_file_close(a->env, file);
    return rv;
}

static void write_batch(struct env_work *job)
{
    struct audit *a = container_of(job, struct audit, job);
    pthread_mutex_lock(&a->file->lock);
    a->job_status = append(a, &a->writing);
    pthread_mutex_unlock(&a->file->lock);
}

/* ---- encoding ---- */

/* Adds a text field. Text that is not UTF-8 is stored with its high bytes written as \xNN. */
static void add_text(json_t *line, const char *key, const char *text)
{
    if (text == NULL || text[0] == '\0')
        return;
    size_t size = strnlen(text, FIELD_BYTES);
    json_t *value = json_stringn(text, size);
    if (value == NULL) {
        char escaped[4 * FIELD_BYTES + 1];
        size_t used = 0;
        for (const unsigned char *c = (const void *)text; size-- > 0; c++)
            used += (size_t)snprintf(escaped + used, 5, *c < 0x80 ? "%c" : "\\x%02x", *c);
        value = json_stringn(escaped, used);
    }
    json_object_set_new(line, key, value);
}

static json_t *begin_line(struct audit *a, const char *event)
{
    int64_t now_ms = env_wall_ms(a->env);
    struct tm utc = {0};
    char text[48];
    gmtime_r(&(time_t){now_ms / 1000}, &utc);
    size_t size = strftime(text, 32, "%Y-%m-%dT%H:%M:%S", &utc);
    snprintf(text + size, sizeof(text) - size, ".%03dZ", (int)(now_ms % 1000));
    return json_pack("{s:s, s:i, s:s}", "time", text, "node", (int)a->node_id, "event", event);
}

static int append_json(const char *text, size_t size, void *lines)
{
    bytes_append(lines, text, size);
    return 0;
}

static void end_line(struct audit *a, json_t *line)
{
    json_dump_callback(line, append_json, &a->filling.lines, JSON_COMPACT | JSON_ENSURE_ASCII);
    bytes_put_u8(&a->filling.lines, '\n');
    json_decref(line);
}

static void encode_event(struct audit *a, const struct audit_event *e)
{
    static const char *const kinds[] = {"login", "access", "change"};
    static const char *const verdicts[][2] = {{"failed", "ok"}, {"denied", "allowed"}, {"failed", "ok"}};
    json_t *line = begin_line(a, kinds[e->kind]);
    add_text(line, "verdict", verdicts[e->kind][e->allowed]);
    add_text(line, "user", e->user);
    add_text(line, "roles", e->roles);
    add_text(line, "deciding_role", e->deciding_role);
    add_text(line, "address", e->address);
    add_text(line, "frontend", e->frontend);
    add_text(line, "listener", e->listener);
    add_text(line, "client_id", e->client_id);
    add_text(line, "operation", e->operation);
    add_text(line, "resource", e->resource);
    add_text(line, "name", e->name);
    add_text(line, "detail", e->detail);
    end_line(a, line);
    a->filling.events++;
}

static void encode_gap(struct audit *a)
{
    json_t *line = begin_line(a, "dropped");
    json_object_set_new(line, "count", json_integer((json_int_t)a->unreported_drops));
    end_line(a, line);
    a->unreported_drops = 0;
}

/* ---- flushing ---- */

static void on_written(struct env_work *job);

static bool has_unwritten(const struct audit *a)
{
    return a->writing.lines.size > 0 || a->filling.lines.size > 0 || a->unreported_drops > 0;
}

static void flush(struct env_timer *timer)
{
    struct audit *a = container_of(timer, struct audit, timer);
    if (a->writing.lines.size == 0) {
        if (a->unreported_drops > 0)
            encode_gap(a);
        a->writing = a->filling;
        a->filling = (struct batch){0};
    }
    a->job_running = true;
    env_work(a->env, &a->job, write_batch, on_written);
}

static void schedule_flush(struct audit *a)
{
    /* A batch that would hold only the count of dropped events can wait. */
    uint64_t delay_ms = a->failing || a->filling.lines.size == 0 ? RETRY_DELAY_MS : FLUSH_DELAY_MS;
    if (!a->job_running && !env_timer_running(&a->timer) && has_unwritten(a))
        env_timer_start(a->env, &a->timer, delay_ms * NS_PER_MS, flush);
}

static void audit_free(struct audit *a)
{
    if (a->owns_file)
        audit_file_destroy(a->file);
    free(a);
}

static void destroy(struct audit *a)
{
    void (*closed)(void *data) = a->closed;
    void *data = a->closed_data;
    for (size_t i = 0; i < sizeof(a->metrics) / sizeof(a->metrics[0]); i++)
        metrics_remove(&a->metrics[i]);
    bytes_close(&a->filling.lines);
    bytes_close(&a->writing.lines);
    audit_free(a);
    closed(data);
}

static void on_written(struct env_work *job)
{
    struct audit *a = container_of(job, struct audit, job);
    char path[PATH_SIZE + 2];
    a->job_running = false;
    if (a->job_status == 0) {
        a->written += a->writing.events;
        bytes_close(&a->writing.lines);
        a->writing = (struct batch){0};
    } else {
        a->write_errors++;
        if (!a->failing)
            LOG(a->logger, LOG_ERROR, "cannot write the audit log", "file=%s error=%s",
                logger_quote(path, sizeof(path), a->file->path), error_name(a->job_status));
    }
    a->failing = a->job_status != 0;
    if (a->closed == NULL)
        schedule_flush(a);
    else if (has_unwritten(a) && !a->failing)
        flush(&a->timer);
    else
        destroy(a);
}

/* ---- interface ---- */

static bool failure_is_within_rate(struct audit *a, enum audit_kind kind)
{
    const uint64_t cost_ns = NS_PER_S / FAILURES_PER_S, now_ns = env_now_ns(a->env);
    _Atomic uint64_t *paid_ns = kind == AUDIT_LOGIN ? &a->file->logins_paid_ns : &a->file->denials_paid_ns;
    for (uint64_t old_ns = *paid_ns; old_ns < now_ns + FAILURES_BURST * cost_ns;)
        if (atomic_compare_exchange_weak(paid_ns, &old_ns, max_u64(old_ns, now_ns) + cost_ns))
            return true;
    return false;
}

struct audit_file *audit_file_create(const struct node_config *config)
{
    struct audit_file *file = memory_zalloc(sizeof(*file));
    pthread_mutex_init(&file->lock, NULL);
    /* A core that runs without the host's objects, only to leave, must not write to the host's file. */
    if (config->security.audit_log_file[0] != '\0' && core_of_node(config->node_id) == 0)
        snprintf(file->path, sizeof(file->path), "%s", config->security.audit_log_file);
    else
        snprintf(file->path, sizeof(file->path), "%s/audit.log", config->data_dir);
    return file;
}

void audit_file_destroy(struct audit_file *file)
{
    pthread_mutex_destroy(&file->lock);
    free(file);
}

bool audit_record(struct audit *a, const struct audit_event *event)
{
    if (a == NULL)
        return false;
    bool is_change = event->kind == AUDIT_CHANGE && event->allowed;
    bool is_kept = a->filling.lines.size < (is_change ? BUFFER_BYTES : ROUTINE_BYTES) &&
                   (event->allowed || failure_is_within_rate(a, event->kind));
    if (is_kept) {
        encode_event(a, event);
        a->filling.has_change |= is_change;
    } else {
        a->dropped++;
        a->unreported_drops++;
    }
    schedule_flush(a);
    return is_kept;
}

int audit_open(struct env *env, struct logger *logger, struct metrics *metrics,
               const struct node_config *config, struct audit **audit, struct error *error)
{
    const struct security_config *security = &config->security;
    *audit = NULL;
    if (security->access_control == ACCESS_OFF || !security->audit_log)
        return 0;
    struct audit *a = memory_zalloc(sizeof(*a));
    a->env = env;
    a->logger = logger;
    a->node_id = host_of_node(config->node_id);
    a->rotate_bytes = security->audit_log_bytes;
    a->owns_file = config->host == NULL;
    a->file = a->owns_file ? audit_file_create(config) : config->host->audit;
    struct env_file *file;
    int rv = env_file_open(env, a->file->path, ENV_WRITE | ENV_CREATE, &file);
    /* A node must be able to start on a full disk. The worker then reports the error and retries. */
    if (rv != 0 && rv != ERR_NO_SPACE) {
        error_set(error, rv,
                  "audit-log-file %s: %s. Choose a regular file in a directory that the node can write to",
                  a->file->path, error_text(rv));
        audit_free(a);
        return rv;
    }
    if (rv == 0)
        env_file_close(env, file);
    metrics_add_counter(metrics, &a->metrics[0], "flotilla_audit_events_total",
                        "Events written to the audit log.", "", &a->written);
    metrics_add_counter(metrics, &a->metrics[1], "flotilla_audit_events_dropped_total",
                        "Events omitted from the audit log because of its buffer or rate limit.", "",
                        &a->dropped);
    metrics_add_counter(metrics, &a->metrics[2], "flotilla_audit_write_errors_total",
                        "Failed writes to the audit log. A failed write is retried.", "", &a->write_errors);
    *audit = a;
    return 0;
}

void audit_close(struct audit *a, void (*closed)(void *data), void *data)
{
    if (a == NULL) {
        closed(data);
        return;
    }
    a->closed = closed;
    a->closed_data = data;
    env_timer_stop(a->env, &a->timer);
    if (a->job_running)
        return;
    if (has_unwritten(a))
        flush(&a->timer);
    else
        destroy(a);
}
