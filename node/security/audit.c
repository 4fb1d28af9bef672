/* Admits and encodes audit events, and connects the queues to their destinations; see audit.h. */
#include "node/security/audit.h"
#include "node/base/peer_host.h"
#include "node/env/host_shared.h"
#include "node/env/limit_usage.h"
#include "node/security/audit_file.h"
#include "node/security/audit_syslog.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <arpa/inet.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum {
    FIELD_BYTES = 1024,
    /* Fits any name of 255 bytes, and keeps an event below the 8 KiB at which syslog daemons cut it. */
    ENCODED_FIELD_BYTES = 1536,
    FIXED_BYTES = 128, /* The time, the node, the id, the event and the verdict. */
    HOST_SIZE = 64,
    RATE_WINDOW_MS = 10 * 1000,
    DAY_MS = 24 * 3600 * 1000,
    SUMMARY_INTERVAL_MS = 1000,
    SYSLOG_PATIENCE_MS = 2000, /* A restart of the daemon is no error. */
    CLOSE_MS = 1000,
    PATH_SIZE = CONFIG_PATH_SIZE + 32,
};

/* A batch that a worker writes to the file or to syslog. */
struct write_job {
    struct env_work work;
    struct audit *audit;
    enum audit_destination destination;
    struct audit_batch *batch;
    size_t written;
    int status;
};

struct audit {
    struct env *env;
    struct logger *logger;
    const struct node_config *config;
    struct audit_file *file;
    struct audit_queue *queues[AUDIT_DESTINATIONS]; /* NULL unless the destination is selected. */
    struct write_job jobs[AUDIT_TO_TOPIC][AUDIT_LANES];
    struct audit_shares rate, daily;
    struct env_timer summary_timer;
    uint64_t run_id, sequence; /* Together they are the id of the last event. */
    uint64_t overflowed;
    struct metric overflowed_metric;

    void (*closed)(void *data); /* NULL until audit_close. */
    void *closed_data;
    unsigned draining;
    char pending_path[PATH_SIZE];
    struct bytes pending;
    size_t pending_count;
    struct env_work save;
    int save_status;
};

#define FOR_EACH_QUEUE(q, a)                                                                                 \
    for (struct audit_queue **q = (a)->queues; q < (a)->queues + AUDIT_DESTINATIONS; q++)                    \
        if (*q != NULL)

/* ---- encoding ---- */

/* Returns the length of the part of `text` that is kept, and adds a limit on its encoded size to `*total`. */
static size_t measure(const char *text, uint64_t *total)
{
    size_t length = 0, size = 0;
    for (const unsigned char *c = (const void *)text; *c != '\0' && length < FIELD_BYTES; c++, length++) {
        size_t more = *c < ' ' ? 6 : *c >= 0x80 ? 5 : *c == '"' || *c == '\\' ? 2 : 1;
        if (size + more > ENCODED_FIELD_BYTES)
            break;
        size += more;
    }
    *total += size;
    return length;
}

/* Adds a text field. Text that is not UTF-8 is stored with its high bytes written as \xNN. */
static void add_text(json_t *object, const char *key, const char *text)
{
    if (text == NULL || text[0] == '\0')
        return;
    size_t size = measure(text, &(uint64_t){0});
    json_t *value = json_stringn(text, size);
    if (value == NULL) {
        char escaped[4 * FIELD_BYTES + 1];
        size_t used = 0;
        for (const unsigned char *c = (const void *)text; size-- > 0; c++)
            used += (size_t)snprintf(escaped + used, 5, *c < 0x80 ? "%c" : "\\x%02x", *c);
        value = json_stringn(escaped, used);
    }
    json_object_set_new(object, key, value);
}

static void add_time(json_t *object, const char *key, int64_t time_ms)
{
    struct tm utc = {0};
    char text[48];
    gmtime_r(&(time_t){time_ms / 1000}, &utc);
    size_t size = strftime(text, 32, "%Y-%m-%dT%H:%M:%S", &utc);
    snprintf(text + size, sizeof(text) - size, ".%03dZ", (int)(time_ms % 1000));
    add_text(object, key, text);
}

static json_t *begin_line(struct audit *a, const char *event)
{
    json_t *object = json_object();
    char id[40];
    snprintf(id, sizeof(id), "%016" PRIx64 "-%" PRIu64, a->run_id, ++a->sequence);
    add_time(object, "time", env_wall_ms(a->env));
    json_object_set_new(object, "node", json_integer(host_of_node(a->config->node_id)));
    add_text(object, "id", id);
    add_text(object, "event", event);
    return object;
}

static struct audit_line end_line(struct audit *a, json_t *object, enum audit_level level)
{
    char *text = json_dumps(object, JSON_COMPACT | JSON_ENSURE_ASCII);
    const struct audit_line line = {slice_copy(text, strlen(text)), env_wall_ms(a->env), level};
    free(text);
    json_decref(object);
    return line;
}

static const char *const kind_names[] = {"login", "access", "change"};
static const char *const verdict_names[][2] = {{"failed", "ok"}, {"denied", "allowed"}, {"failed", "ok"}};

#define TEXT_FIELD(name)                                                                                     \
    {                                                                                                        \
#name, offsetof(struct audit_event, name)                                                            \
    }
static const struct text_field {
    const char *name;
    size_t offset;
} text_fields[] = {TEXT_FIELD(user),      TEXT_FIELD(roles),     TEXT_FIELD(deciding_role),
                   TEXT_FIELD(address),   TEXT_FIELD(frontend),  TEXT_FIELD(listener),
                   TEXT_FIELD(client_id), TEXT_FIELD(operation), TEXT_FIELD(resource),
                   TEXT_FIELD(name),      TEXT_FIELD(detail)};
enum { TEXT_FIELDS = sizeof(text_fields) / sizeof(text_fields[0]) };

static const char *text_of(const struct audit_event *e, const struct text_field *field)
{
    return *(const char *const *)((const char *)e + field->offset);
}

/* Returns about the encoded size. It is much cheaper than the encoding, which a dropped event skips. */
static uint64_t event_size(const struct audit_event *e)
{
    uint64_t size = FIXED_BYTES;
    for (const struct text_field *f = text_fields; f < text_fields + TEXT_FIELDS; f++)
        if (text_of(e, f) != NULL && measure(text_of(e, f), &size) > 0)
            size += strlen(f->name) + strlen(",\"\":\"\"");
    return size;
}

static struct audit_line encode_event(struct audit *a, const struct audit_event *e)
{
    json_t *object = begin_line(a, kind_names[e->kind]);
    add_text(object, "verdict", verdict_names[e->kind][e->allowed]);
    for (const struct text_field *f = text_fields; f < text_fields + TEXT_FIELDS; f++)
        add_text(object, f->name, text_of(e, f));
    return end_line(a, object,
                    !e->allowed               ? AUDIT_WARNING
                    : e->kind == AUDIT_CHANGE ? AUDIT_CHANGED
                                              : AUDIT_ROUTINE);
}

static json_t *begin_report(struct audit *a, const char *event, const struct audit_origin *o)
{
    json_t *object = begin_line(a, event);
    add_text(object, o->is_user ? "user" : "address", o->client);
    if (o->operation != NULL) {
        add_text(object, "kind", kind_names[o->kind]);
        add_text(object, "kind_verdict", verdict_names[o->kind][o->allowed]);
        add_text(object, "operation", o->operation);
    }
    return object;
}

/* ---- admission ---- */

/* Writes the host of `address`. For IPv6 it is the /64 prefix, because one machine can use all of it. */
static const char *host_of(const char *address, char host[HOST_SIZE])
{
    struct in6_addr binary;
    char text[HOST_SIZE];
    snprintf(host, HOST_SIZE, "%.*s", (int)peer_host_length(address), address);
    snprintf(text, sizeof(text), "%.*s", (int)strcspn(host + (host[0] == '['), "]%"),
             host + (host[0] == '['));
    if (host[0] != '[' || inet_pton(AF_INET6, text, &binary) != 1 || IN6_IS_ADDR_V4MAPPED(&binary) ||
        IN6_IS_ADDR_LOOPBACK(&binary))
        return host;
    memset(binary.s6_addr + 8, 0, 8);
    inet_ntop(AF_INET6, &binary, host, HOST_SIZE);
    return strcat(host, "/64");
}

static struct audit_line summarize(void *data, const struct audit_source *source, enum audit_lane *lane)
{
    struct audit *a = data;
    json_t *object = begin_report(a, "dropped", &source->origin);
    json_object_set_new(object, "count", json_integer((json_int_t)source->dropped));
    add_time(object, "since", source->first_drop_wall_ms);
    const struct audit_line line = end_line(a, object, AUDIT_WARNING);
    /* A lasting flood must not fill the main log with its reports either. */
    const struct audit_origin reports = {source->origin.client, source->origin.is_user,
                                         .operation = "dropped"};
    bool is_main = audit_shares_take(&a->daily, audit_shares_find(&a->daily, &reports), line.text.size);
    *lane = is_main ? AUDIT_MAIN : AUDIT_OVERFLOW;
    return line;
}

static void on_summaries_due(struct env_timer *timer);

static void schedule_summaries(struct audit *a)
{
    if (!env_timer_running(&a->summary_timer))
        env_timer_start(a->env, &a->summary_timer, SUMMARY_INTERVAL_MS * NS_PER_MS, on_summaries_due);
}

static void on_summaries_due(struct env_timer *timer)
{
    struct audit *a = container_of(timer, struct audit, summary_timer);
    FOR_EACH_QUEUE (q, a)
        if (audit_queue_summarize(*q, false, summarize, a))
            schedule_summaries(a);
}

/* Tells the main log that a source continues in the overflow log. */
static void report_overflow(struct audit *a, const struct audit_origin *origin)
{
    struct audit_line line = end_line(a, begin_report(a, "overflow", origin), AUDIT_WARNING);
    const struct audit_origin reports = {origin->client, origin->is_user, .operation = "overflow"};
    FOR_EACH_QUEUE (q, a) {
        struct audit_source *source = audit_queue_reserve(*q, &reports, line.text.size);
        if (source != NULL)
            audit_queue_push(*q, AUDIT_MAIN, &line, source, line.text.size);
    }
    slice_unref(&line.text);
}

static enum audit_lane choose_lane(struct audit *a, const struct audit_origin *origin, uint64_t size)
{
    struct audit_source *source = audit_shares_find(&a->daily, origin);
    if (audit_shares_take(&a->daily, source, size))
        return AUDIT_MAIN;
    /* Only a source with events in the main log is reported, which limits the reports by the same share. */
    if (source->used > 0 && !source->is_reported)
        report_overflow(a, &source->origin);
    source->is_reported |= source->used > 0;
    a->overflowed++;
    return AUDIT_OVERFLOW;
}

bool audit_record(struct audit *a, const struct audit_event *event)
{
    char host[HOST_SIZE];
    if (a == NULL)
        return false;
    const bool is_user = event->charged_user != NULL;
    const struct audit_origin origin = {
        is_user ? event->charged_user : host_of(event->address != NULL ? event->address : "", host), is_user,
        event->operation != NULL ? event->operation : "", event->kind, event->allowed};
    const uint64_t size = event_size(event);
    const bool is_within_rate = audit_shares_take(&a->rate, audit_shares_find(&a->rate, &origin), size);

    struct audit_line line = {0};
    enum audit_lane lane = AUDIT_MAIN;
    FOR_EACH_QUEUE (q, a) {
        struct audit_source *source = is_within_rate ? audit_queue_reserve(*q, &origin, size) : NULL;
        if (source == NULL) {
            audit_queue_drop(*q, &origin, 1, env_wall_ms(a->env));
            schedule_summaries(a);
            continue;
        }
        if (line.text.size == 0) {
            lane = choose_lane(a, &origin, size);
            line = encode_event(a, event);
        }
        audit_queue_push(*q, lane, &line, source, size);
    }
    const bool is_kept = line.text.size > 0;
    slice_unref(&line.text);
    return is_kept;
}

/* Records a start or a stop of the host. A start without a stop before it marks a crash. */
static void record_life_cycle(struct audit *a, const char *event)
{
    if (core_of_node(a->config->node_id) != 0)
        return;
    struct audit_line line = end_line(a, begin_line(a, event), AUDIT_ROUTINE);
    FOR_EACH_QUEUE (q, a)
        audit_queue_push(*q, AUDIT_MAIN, &line, NULL, 0);
    slice_unref(&line.text);
}

/* ---- the file and syslog ---- */

static void run_job(struct env_work *work)
{
    struct write_job *job = container_of(work, struct write_job, work);
    struct audit *a = job->audit;
    if (job->destination == AUDIT_TO_SYSLOG) {
        job->status = audit_syslog_send(&a->config->security, a->env, job->batch, &job->written);
    } else {
        job->status = audit_file_append(a->file, a->env, job->batch);
        job->written = job->status == 0 ? job->batch->count : 0;
    }
}

static void on_job_done(struct env_work *work)
{
    struct write_job *job = container_of(work, struct write_job, work);
    audit_batch_end(job->batch, job->written, job->status);
}

static void start_job(void *jobs, struct audit_batch *batch)
{
    struct write_job *job = (struct write_job *)jobs + batch->lane;
    job->batch = batch;
    env_work(job->audit->env, &job->work, run_job, on_job_done);
}

static void attach_worker(struct audit *a, enum audit_destination destination, uint64_t patience_ms)
{
    if (a->queues[destination] == NULL)
        return;
    for (unsigned lane = 0; lane < AUDIT_LANES; lane++)
        a->jobs[destination][lane] = (struct write_job){.audit = a, .destination = destination};
    audit_queue_set_writer(a->queues[destination],
                           (struct audit_writer){start_job, a->jobs[destination], patience_ms});
}

/* ---- opening ---- */

/* Returns false if the file exists, but some of it cannot be read. */
static bool read_pending(struct audit *a, struct bytes *saved)
{
    /* A queue can exceed its limit by what it has restored, and by its guarantees. */
    const uint64_t size_max = AUDIT_DESTINATIONS * 8 * limit_value(NULL, LIMIT_AUDIT_BUFFER_BYTES);
    struct env_file *file;
    uint64_t size = 0;
    int rv = env_file_open(a->env, a->pending_path, ENV_READ, &file);
    if (rv != 0)
        return rv == ERR_NOT_FOUND;
    bool is_read = env_file_size(file, &size) == 0 && size <= size_max;
    if (is_read && size > 0) {
        *saved = (struct bytes){.data = memory_alloc(size), .size = size, .capacity = size};
        is_read = env_file_read(file, saved->data, size, 0) == (ssize_t)size;
    }
    saved->size = is_read ? size : 0;
    env_file_close(a->env, file);
    /* After a crash, the file would repeat events that have been written. */
    if (env_remove(a->env, a->pending_path) == 0)
        (void)env_dir_sync(a->env, a->config->data_dir);
    return is_read;
}

static void restore_pending(struct audit *a)
{
    static const struct audit_origin unknown = {.client = ""};
    struct bytes saved = {0};
    const bool is_read = read_pending(a, &saved);
    FOR_EACH_QUEUE (q, a) {
        uint64_t lost = is_read ? audit_queue_restore(*q, &saved, env_wall_ms(a->env)) : 1;
        if (lost > 0) {
            audit_queue_drop(*q, &unknown, lost, env_wall_ms(a->env));
            schedule_summaries(a);
        }
    }
    bytes_close(&saved);
}

static void free_audit(struct audit *a)
{
    if (a->config->host == NULL)
        audit_file_destroy(a->file);
    free(a);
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
    a->config = config;
    a->file = config->host == NULL ? audit_file_create(config) : config->host->audit;
    int rv = security->audit_destinations & 1u << AUDIT_TO_FILE ? audit_file_check(a->file, env, error) : 0;
    if (rv != 0) {
        free_audit(a);
        return rv;
    }
    env_random_bytes(env, &a->run_id, sizeof(a->run_id));
    snprintf(a->pending_path, sizeof(a->pending_path), "%s/audit.pending", config->data_dir);
    (void)limit_configure(env, LIMIT_AUDIT_DAILY_BYTES,
                          security->audit_log_bytes / max_u64(config->core_count, 1));
    audit_shares_init(&a->rate, env, LIMIT_AUDIT_RATE_BYTES, RATE_WINDOW_MS);
    audit_shares_init(&a->daily, env, LIMIT_AUDIT_DAILY_BYTES, DAY_MS);
    metrics_add_counter(
        metrics, &a->overflowed_metric, "flotilla_audit_overflow_events_total",
        "Events that went to the overflow log, because their client had used its daily share.", "",
        &a->overflowed);
    for (unsigned destination = 0; destination < AUDIT_DESTINATIONS; destination++)
        if (security->audit_destinations & 1u << destination)
            a->queues[destination] = audit_queue_create(env, logger, metrics, destination);
    restore_pending(a);
    record_life_cycle(a, "start");
    attach_worker(a, AUDIT_TO_FILE, 0);
    attach_worker(a, AUDIT_TO_SYSLOG, SYSLOG_PATIENCE_MS);
    *audit = a;
    return 0;
}

struct audit_queue *audit_queue_of(struct audit *a, enum audit_destination destination)
{
    return a != NULL ? a->queues[destination] : NULL;
}

/* ---- closing ---- */

static void save_pending(struct env_work *work)
{
    struct audit *a = container_of(work, struct audit, save);
    struct env_file *file;
    int rv = env_file_open(a->env, a->pending_path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file);
    if (rv == 0) {
        rv = env_file_write(file, &(struct env_iovec){a->pending.data, a->pending.size}, 1, 0);
        rv = rv != 0 ? rv : env_file_sync(file);
        env_file_close(a->env, file);
    }
    a->save_status = rv != 0 ? rv : env_dir_sync(a->env, a->config->data_dir);
}

static void finish_close(struct env_work *work)
{
    struct audit *a = container_of(work, struct audit, save);
    void (*closed)(void *data) = a->closed;
    void *data = a->closed_data;
    if (a->save_status != 0)
        LOG(a->logger, LOG_ERROR, "cannot save the unwritten audit events", "events=%zu error=%s",
            a->pending_count, error_name(a->save_status));
    env_timer_stop(a->env, &a->summary_timer);
    FOR_EACH_QUEUE (q, a)
        audit_queue_destroy(*q);
    audit_shares_clear(&a->rate);
    audit_shares_clear(&a->daily);
    metrics_remove(&a->overflowed_metric);
    bytes_close(&a->pending);
    free_audit(a);
    closed(data);
}

static void on_drained(void *data)
{
    struct audit *a = data;
    if (--a->draining > 0)
        return;
    FOR_EACH_QUEUE (q, a) {
        audit_queue_set_writer(*q, (struct audit_writer){0});
        a->pending_count += audit_queue_save(*q, &a->pending);
    }
    if (a->pending_count > 0)
        env_work(a->env, &a->save, save_pending, finish_close);
    else
        finish_close(&a->save);
}

void audit_close(struct audit *a, void (*closed)(void *data), void *data)
{
    if (a == NULL) {
        closed(data);
        return;
    }
    a->closed = closed;
    a->closed_data = data;
    env_timer_stop(a->env, &a->summary_timer);
    FOR_EACH_QUEUE (q, a)
        (void)audit_queue_summarize(*q, true, summarize, a);
    record_life_cycle(a, "stop");
    a->draining = 1;
    FOR_EACH_QUEUE (q, a) {
        a->draining++;
        audit_queue_drain(*q, CLOSE_MS, on_drained, a);
    }
    on_drained(a);
}
