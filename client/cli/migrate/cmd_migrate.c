/* The commands `flotilla migrate check`, `run`, `status` and `cutover`; see source.h. */
#include "client/cli/base/cli.h"
#include "client/cli/migrate/report.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const struct migrate_source *const sources[] = {
    &migrate_from_kafka,
    &migrate_from_rabbitmq,
    NULL,
};

enum step { CHECK, RUN, STATUS, CUTOVER };

static bool has_scheme(const char *url, const char *scheme)
{
    return strncmp(url, scheme, strlen(scheme)) == 0 && strncmp(url + strlen(scheme), "://", 3) == 0;
}

/* Returns false after printing an error, which must not repeat the URL. */
static bool has_no_login(const struct migration *m, const char *url, const char *prefix)
{
    if (url == NULL || strchr(url, '@') == NULL)
        return true;
    cli_error(
        m->command,
        "a URL must not contain a login, which the process list shows; use --%s-user and --%s-password-file",
        prefix, prefix);
    return false;
}

/* Reads the first line of a file. Returns false after printing an error. */
static bool read_password(const struct migration *m, const char *path, char password[CLI_PASSWORD_SIZE])
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd < 0 ? -1 : read(fd, password, CLI_PASSWORD_SIZE - 1);
    if (size < 0)
        cli_error(m->command, "cannot read the password in %s: %s", path, strerror(errno));
    if (fd >= 0)
        close(fd);
    password[strcspn(password, "\r\n")] = 0;
    return size >= 0;
}

/* Gets the password of an endpoint whose options start with `prefix`. Returns false after printing an error.
 */
static bool obtain_password(const struct migration *m, struct migrate_endpoint *e, const char *prefix,
                            const char *file, const char *variable)
{
    char prompt[256];
    if (e->user == NULL) {
        if (file != NULL)
            cli_error(m->command, "--%s-password-file needs --%s-user", prefix, prefix);
        return file == NULL;
    }
    if (file != NULL)
        return read_password(m, file, e->password);
    if (getenv(variable) != NULL) {
        snprintf(e->password, sizeof(e->password), "%s", getenv(variable));
        return true;
    }
    snprintf(prompt, sizeof(prompt), "Password of %s at %s: ", e->user, e->url);
    if (cli_prompt_password(prompt, e->password))
        return true;
    cli_error(m->command, "--%s-user needs a password: use --%s-password-file, %s or a terminal", prefix,
              prefix, variable);
    return false;
}

/* Returns NULL after printing an error. */
static const struct migrate_source *select_source(struct migration *m)
{
    struct migrate_endpoint *e = &m->source;
    const struct migrate_source *const *s = sources;
    while (*s != NULL && !has_scheme(e->url, (*s)->scheme) && !has_scheme(e->url, (*s)->tls_scheme))
        s++;
    if (*s == NULL || strstr(e->url, "://")[3] == 0) {
        cli_error(m->command,
                  "cannot use the URL \"%s\": give kafka://HOST:9092 or RabbitMQ's management API, "
                  "http://HOST:15672; with TLS, kafkas:// or https://",
                  e->url);
        return NULL;
    }
    e->tls = has_scheme(e->url, (*s)->tls_scheme);
    e->address = strstr(e->url, "://") + 3;
    return *s;
}

/* Rejects options that would have no effect. Returns false after printing an error. */
static bool check_options(const struct migration *m)
{
    const struct migrate_endpoint *e = &m->source, *registry = &m->kafka.registry;
    bool is_kafka = strncmp(e->url, "kafka", 5) == 0;
    bool has_tls = e->tls || (registry->url != NULL && has_scheme(registry->url, "https")) ||
                   (m->rabbitmq.amqp_url != NULL && has_scheme(m->rabbitmq.amqp_url, "amqps"));
    const char *problem = NULL;
    if (is_kafka && m->rabbitmq.amqp_url != NULL)
        problem = "--source-amqp applies only to RabbitMQ";
    else if (!is_kafka &&
             (registry->url != NULL || m->kafka.mechanism != NULL || m->kafka.properties_file != NULL ||
              m->kafka.properties.count > 0 || m->kafka.compared_offsets > 0))
        problem =
            "--registry, --source-mechanism, --properties, --property and --compare-last apply only to Kafka";
    else if ((e->cert_file == NULL) != (e->key_file == NULL))
        problem = "a client certificate needs both --source-cert-file and --source-key-file";
    else if (!has_tls && (e->ca_file != NULL || e->cert_file != NULL))
        problem = "the source's TLS files need a URL with TLS: kafkas:// or https://";
    else if (registry->url == NULL && registry->user != NULL)
        problem = "--registry-user needs --registry";
    else if (registry->url != NULL && !has_scheme(registry->url, "http") &&
             !has_scheme(registry->url, "https"))
        problem = "--registry takes a URL that starts with http:// or https://";
    for (size_t i = 0; problem == NULL && i < m->kafka.properties.count; i++) {
        const char *item = m->kafka.properties.items[i];
        size_t size = strcspn(item, "=");
        if (item[size] == 0)
            problem = "--property takes NAME=VALUE";
        else if (memmem(item, size, "password", 8) != NULL || memmem(item, size, "secret", 6) != NULL ||
                 memmem(item, size, "key.pem", 7) != NULL)
            problem = "the process list shows --property; put secrets into the file of --properties";
    }
    if (problem != NULL)
        cli_error(m->command, "%s", problem);
    return problem == NULL;
}

/* Completes the endpoints. Returns the source, or NULL after printing an error. */
static const struct migrate_source *prepare(struct migration *m, const char *password_file,
                                            const char *registry_password_file)
{
    struct migrate_endpoint *registry = &m->kafka.registry;
    m->source.url = m->target.rest[0];
    if (!has_no_login(m, m->source.url, "source") || !has_no_login(m, m->rabbitmq.amqp_url, "source") ||
        !has_no_login(m, registry->url, "registry"))
        return NULL;
    const struct migrate_source *source = select_source(m);
    if (source == NULL || !check_options(m) ||
        !obtain_password(m, &m->source, "source", password_file, "FLOTILLA_SOURCE_PASSWORD") ||
        !obtain_password(m, registry, "registry", registry_password_file, "FLOTILLA_REGISTRY_PASSWORD"))
        return NULL;
    if (registry->url != NULL) {
        registry->address = strstr(registry->url, "://") + 3;
        registry->tls = has_scheme(registry->url, "https");
        registry->ca_file = m->source.ca_file;
        registry->cert_file = m->source.cert_file;
        registry->key_file = m->source.key_file;
    }
    return source;
}

static int run_step(struct migration *m, const struct migrate_source *source, enum step step)
{
    int (*const functions[])(struct migration *) = {source->check, source->run, source->status,
                                                    source->cutover};
    if (step != CHECK) {
        int status = cli_open(m->command, &m->target);
        if (status != CLI_OK)
            return status;
        int rc = cli_call(&m->target, "whoami", json_object(), NULL);
        if (rc != 0)
            return cli_end(m->command, &m->target, rc);
        alarm(0); /* Cancels the session's notice that the cluster has not responded. */
    }
    migrate_report_open(m, source);
    int status = functions[step](m);
    size_t differences = migrate_differences(m);
    migrate_report_close(m);
    if (status == CLI_OK && step == CUTOVER && differences > 0)
        status = migrate_fail(m, "the two sides differ in %zu of the comparisons", differences);
    if (step != CHECK)
        cli_end(m->command, &m->target, 0);
    return status;
}

static int migrate(const struct cli_command *self, int argc, char **argv, enum step step)
{
    struct migration m = {.command = self, .target = CLI_SESSION};
    const char *password_file = NULL, *registry_password_file = NULL;
    /* Every step accepts the same options, so that a user changes one word between them. */
    const struct cli_option options[] = {
        {"source-user", 0, CLI_TEXT, &m.source.user, "NAME", "log in to the source as this user", 0, 0},
        {"source-password-file", 0, CLI_TEXT, &password_file, "FILE",
         "its password; default: FLOTILLA_SOURCE_PASSWORD, or a prompt", 0, 0},
        {"source-ca-file", 0, CLI_TEXT, &m.source.ca_file, "FILE",
         "the CAs to trust on the source's side; default: the system's", 0, 0},
        {"source-cert-file", 0, CLI_TEXT, &m.source.cert_file, "FILE", "a client certificate for the source",
         0, 0},
        {"source-key-file", 0, CLI_TEXT, &m.source.key_file, "FILE", "its private key", 0, 0},
        {"source-mechanism", 0, CLI_TEXT, &m.kafka.mechanism, "NAME", "Kafka: the SASL mechanism", 0, 0},
        {"properties", 0, CLI_TEXT, &m.kafka.properties_file, "FILE",
         "Kafka: librdkafka's properties for the source", 0, 0},
        {"property", 'X', CLI_LIST, &m.kafka.properties, "NAME=VALUE", "Kafka: one such property; repeatable",
         0, 0},
        {"registry", 0, CLI_TEXT, &m.kafka.registry.url, "URL", "Kafka: the source's schema registry", 0, 0},
        {"registry-user", 0, CLI_TEXT, &m.kafka.registry.user, "NAME", "Kafka: log in to it as this user", 0,
         0},
        {"registry-password-file", 0, CLI_TEXT, &registry_password_file, "FILE",
         "Kafka: its password; default: FLOTILLA_REGISTRY_PASSWORD, or a prompt", 0, 0},
        {"compare-last", 0, CLI_NUMBER, &m.kafka.compared_offsets, "N",
         "Kafka: at the cutover, compare only the last N offsets of each partition; default: all", 1,
         INT64_MAX},
        {"source-amqp", 0, CLI_TEXT, &m.rabbitmq.amqp_url, "URL",
         "RabbitMQ: amqp://HOST:PORT or amqps://HOST:PORT; default: the port that its API reports", 0, 0},
        {"accept", 0, CLI_LIST, &m.accepted, "ID", "cut over in spite of the risk with this id; repeatable",
         0, 0},
        {"yes", 'y', CLI_FLAG, &m.is_confirmed, NULL, "confirm the cutover without a question", 0, 0},
        CLI_TARGET_OPTIONS(m.target.target),
    };
    int status =
        cli_parse(self, options, CLI_COUNT(options), argc, argv, &m.target.rest, 1, &m.target.rest_count, 1);
    if (status == CLI_OK) {
        const struct migrate_source *source = prepare(&m, password_file, registry_password_file);
        status = source != NULL ? run_step(&m, source, step) : CLI_USAGE;
    }
    cli_list_free(&m.kafka.properties);
    cli_list_free(&m.accepted);
    explicit_bzero(&m, sizeof(m));
    return status;
}

static int migrate_check(const struct cli_command *self, int argc, char **argv)
{
    return migrate(self, argc, argv, CHECK);
}

static int migrate_run(const struct cli_command *self, int argc, char **argv)
{
    return migrate(self, argc, argv, RUN);
}

static int migrate_status(const struct cli_command *self, int argc, char **argv)
{
    return migrate(self, argc, argv, STATUS);
}

static int migrate_cutover(const struct cli_command *self, int argc, char **argv)
{
    return migrate(self, argc, argv, CUTOVER);
}

const struct cli_command migrate_commands[] = {
    {
        .name = "migrate check",
        .arguments = "URL",
        .summary = "List what would move from RabbitMQ or Kafka, and what not",
        .common = "source-user source-password-file source-ca-file registry json",
        .examples = "  flotilla migrate check http://rabbit:15672 --source-user admin\n"
                    "  flotilla migrate check kafka://kafka-1:9092,kafka-2:9092\n"
                    "  flotilla migrate check kafkas://kafka-1:9093 --source-ca-file ca.pem",
        .run = migrate_check,
    },
    {
        .name = "migrate run",
        .arguments = "URL",
        .summary = "Copy the definitions, and follow Kafka's records",
        .common = "source-user source-password-file source-ca-file registry",
        .examples = "  flotilla migrate run https://rabbit:15671 --source-user admin\n"
                    "  flotilla migrate run kafka://kafka-1:9092 --registry http://registry:8081",
        .run = migrate_run,
    },
    {
        .name = "migrate status",
        .arguments = "URL",
        .summary = "Compare the source with the cluster",
        .common = "source-user source-password-file source-ca-file registry json",
        .examples = "  flotilla migrate status kafka://kafka-1:9092\n"
                    "  flotilla migrate status http://rabbit:15672 --source-user admin --json",
        .run = migrate_status,
    },
    {
        .name = "migrate cutover",
        .arguments = "URL",
        .summary = "Move the rest, so that applications can switch",
        .common = "source-user source-password-file source-ca-file registry accept yes",
        .examples = "  flotilla migrate cutover http://rabbit:15672 --source-user admin\n"
                    "  flotilla migrate cutover kafka://kafka-1:9092 --yes",
        .run = migrate_cutover,
    },
    {0},
};
