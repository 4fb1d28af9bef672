/* Configures librdkafka for the source; see connection.h. */
#include "client/cli/migrate/kafka/connection.h"

#include "client/cli/migrate/kafka/scram_login.h"
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

bool kafka_fail(struct kafka_error *e, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(e->text, sizeof(e->text), format, arguments);
    va_end(arguments);
    e->is_permanent = false;
    return false;
}

bool kafka_give_up(struct kafka_error *e, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(e->text, sizeof(e->text), format, arguments);
    va_end(arguments);
    e->is_permanent = true;
    return false;
}

/* ---- properties ---- */

static bool set(rd_kafka_conf_t *conf, const char *name, const char *value, struct kafka_error *e)
{
    char reason[512];
    return value == NULL ||
           rd_kafka_conf_set(conf, name, value, reason, sizeof(reason)) == RD_KAFKA_CONF_OK ||
           kafka_give_up(e, "cannot set librdkafka's property %s: %s", name, reason);
}

static char *trim(char *text)
{
    size_t size = strlen(text);
    while (size > 0 && strchr(" \t\r\n", text[size - 1]) != NULL)
        text[--size] = 0;
    return text + strspn(text, " \t");
}

/* Sets NAME=VALUE, which it modifies. Ignores empty lines and comments. */
static bool set_line(rd_kafka_conf_t *conf, char *line, struct kafka_error *e)
{
    line = trim(line);
    char *equals = strchr(line, '=');
    if (line[0] == 0 || line[0] == '#')
        return true;
    if (equals == NULL)
        return kafka_give_up(e, "a line of --properties does not have the form NAME=VALUE");
    *equals = 0;
    return set(conf, trim(line), trim(equals + 1), e);
}

static bool set_file(rd_kafka_conf_t *conf, const char *path, struct kafka_error *e)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return kafka_give_up(e, "cannot read %s: %s", path, strerror(errno));
    char *line = NULL;
    size_t capacity = 0;
    bool ok = true;
    while (ok && getline(&line, &capacity, file) >= 0)
        ok = set_line(conf, line, e);
    free(line);
    fclose(file);
    return ok;
}

static bool set_defaults(rd_kafka_conf_t *conf, const struct migration *m, struct kafka_error *e)
{
    const struct migrate_endpoint *s = &m->source;
    const bool logs_in = s->user != NULL || m->kafka.mechanism != NULL;
    const char *const properties[][2] = {
        {"bootstrap.servers", s->address},
        {"client.id", "flotilla-migrate"},
        {"security.protocol", logs_in  ? (s->tls ? "sasl_ssl" : "sasl_plaintext")
                              : s->tls ? "ssl"
                                       : "plaintext"},
        {"ssl.ca.location", s->tls ? s->ca_file : NULL},
        {"ssl.certificate.location", s->tls ? s->cert_file : NULL},
        {"ssl.key.location", s->tls ? s->key_file : NULL},
        /* The default, PLAIN, would reveal the password to a broker that does not need it. */
        {"sasl.mechanism", m->kafka.mechanism != NULL ? m->kafka.mechanism : "SCRAM-SHA-512"},
        {"sasl.username", s->user},
        {"sasl.password", s->user != NULL ? s->password : NULL},
        {"reconnect.backoff.max.ms", "1000"},
        {"topic.metadata.refresh.interval.ms", "3000"},
        {"fetch.wait.max.ms", "100"},
        {"max.partition.fetch.bytes", "4194304"},
        /* librdkafka 2.0 stops fetching for up to a second whenever its queue is full. */
        {"queued.min.messages", "500000"},
        {"queued.max.messages.kbytes", "262144"},
        {"check.crcs", "true"}, /* The copy gets a new checksum, which would hide corruption. */
    };
    for (size_t i = 0; i < CLI_COUNT(properties); i++)
        if (!set(conf, properties[i][0], properties[i][1], e))
            return false;
    return true;
}

static bool configure(rd_kafka_conf_t *conf, const struct migration *m, bool reads_records,
                      struct kafka_error *e)
{
    bool ok = set_defaults(conf, m, e) &&
              (m->kafka.properties_file == NULL || set_file(conf, m->kafka.properties_file, e));
    for (size_t i = 0; ok && i < m->kafka.properties.count; i++) {
        char line[4096];
        snprintf(line, sizeof(line), "%s", m->kafka.properties.items[i]);
        ok = set_line(conf, line, e);
    }
    /* The copy's correctness depends on these, so the user cannot override them. */
    return ok && set(conf, "isolation.level", reads_records ? "read_committed" : "read_uncommitted", e) &&
           set(conf, "enable.partition.eof", "true", e) && set(conf, "auto.offset.reset", "earliest", e) &&
           set(conf, "enable.auto.commit", "false", e) && set(conf, "enable.auto.offset.store", "false", e) &&
           set(conf, "allow.auto.create.topics", "false", e) && set(conf, "log_level", "6", e);
}

/* ---- the connection ---- */

void kafka_note_failure(struct kafka_connection *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    pthread_mutex_lock(&c->lock);
    vsnprintf(c->last_failure, sizeof(c->last_failure), format, arguments);
    pthread_mutex_unlock(&c->lock);
    va_end(arguments);
}

static void on_log(const rd_kafka_t *handle, int level, const char *facility, const char *text)
{
    static const char unknown_type[] = "unknown resource type ";
    struct kafka_connection *c = rd_kafka_opaque(handle);
    const char *found = strstr(text, unknown_type), *after_thread = strstr(text, "]: ");
    (void)level;
    if (found != NULL)
        c->unknown_resource_types |= 1u << MIN((unsigned)atoi(found + strlen(unknown_type)), 31);
    /* After a failed login, librdkafka knows only that the connection has ended. */
    if (strcmp(facility, "FAIL") == 0 && !scram_login_has_failed())
        kafka_note_failure(c, "%s", after_thread != NULL ? after_thread + 3 : text);
}

bool kafka_connect(struct kafka_connection *c, const struct migration *m, bool reads_records,
                   struct kafka_error *e)
{
    char reason[512];
    *c = (struct kafka_connection){.timeout_ms = (int)m->target.target.timeout_ms,
                                   .lock = PTHREAD_MUTEX_INITIALIZER};
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_conf_set_opaque(conf, c);
    rd_kafka_conf_set_log_cb(conf, on_log);
    if (configure(conf, m, reads_records, e) && scram_login_install(c, conf, e) &&
        (c->handle = rd_kafka_new(RD_KAFKA_CONSUMER, conf, reason, sizeof(reason))) == NULL)
        kafka_give_up(e, "cannot connect to %s: %s", m->source.url, reason);
    if (c->handle == NULL) {
        rd_kafka_conf_destroy(conf);
        return false;
    }
    c->queue = rd_kafka_queue_new(c->handle);
    return true;
}

void kafka_disconnect(struct kafka_connection *c)
{
    if (c->handle != NULL) {
        rd_kafka_queue_destroy(c->queue);
        rd_kafka_destroy(c->handle);
        c->handle = NULL;
    }
    scram_login_uninstall(c);
}

bool kafka_request_failed(struct kafka_connection *c, const char *action, rd_kafka_resp_err_t code,
                          struct kafka_error *e)
{
    /* The library's own codes, such as a timeout, do not name the cause. */
    pthread_mutex_lock(&c->lock);
    bool has_cause = code < RD_KAFKA_RESP_ERR__END && c->last_failure[0] != 0;
    kafka_fail(e, "cannot %s on Kafka: %s", action, has_cause ? c->last_failure : rd_kafka_err2str(code));
    pthread_mutex_unlock(&c->lock);
    return false;
}

rd_kafka_AdminOptions_t *kafka_options(const struct kafka_connection *c)
{
    rd_kafka_AdminOptions_t *options = rd_kafka_AdminOptions_new(c->handle, RD_KAFKA_ADMIN_OP_ANY);
    rd_kafka_AdminOptions_set_request_timeout(options, c->timeout_ms, NULL, 0);
    return options;
}

rd_kafka_event_t *kafka_await(struct kafka_connection *c, rd_kafka_AdminOptions_t *options,
                              const char *action, bool may_fail, struct kafka_error *e)
{
    rd_kafka_event_t *event;
    rd_kafka_AdminOptions_destroy(options);
    while ((event = rd_kafka_queue_poll(c->queue, c->timeout_ms)) == NULL)
        ; /* The request's own timeout produces an event. */
    if (rd_kafka_event_error(event) == 0)
        return event;
    kafka_request_failed(c, action, rd_kafka_event_error(event), e);
    if (may_fail)
        return event;
    rd_kafka_event_destroy(event);
    return NULL;
}
