/* Configures librdkafka clients and classifies their errors. */
#include "tests/torture/drivers/common.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

_Noreturn void die(const char *what, const char *why)
{
    printf("error %s: %s\n", what, why);
    fflush(stdout);
    _exit(1);
}

/* librdkafka also reports an authentication error if the connection breaks during a login. The reason then
 * contains one of the library's own errors, whose texts begin with "Local:". */
bool is_fatal(int error, const char *reason)
{
    return error == RD_KAFKA_RESP_ERR__FATAL || error == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED ||
           error == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED ||
           error == RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED ||
           (error == RD_KAFKA_RESP_ERR__AUTHENTICATION && strstr(reason, "Local:") == NULL);
}

bool is_fenced(rd_kafka_t *client)
{
    rd_kafka_resp_err_t error = rd_kafka_fatal_error(client, NULL, 0);
    return error == RD_KAFKA_RESP_ERR__FENCED || error == RD_KAFKA_RESP_ERR_PRODUCER_FENCED ||
           error == RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH;
}

static void error_cb(rd_kafka_t *client, int error, const char *reason, void *data)
{
    (void)data;
    if (is_fatal(error, reason) && !is_fenced(client)) {
        die(rd_kafka_name(client), reason);
    }
    fprintf(stderr, "%s: %s\n", rd_kafka_name(client), reason);
}

void configure(rd_kafka_conf_t *conf, const char *name, const char *value)
{
    char error[256];
    if (rd_kafka_conf_set(conf, name, value, error, sizeof(error)) != RD_KAFKA_CONF_OK) {
        die(name, error);
    }
}

rd_kafka_t *create_client(rd_kafka_type_t type, rd_kafka_conf_t *conf, const struct target *target)
{
    char error[256];
    configure(conf, "bootstrap.servers", target->bootstrap);
    if (target->user != NULL) {
        configure(conf, "security.protocol", "SASL_SSL");
        configure(conf, "ssl.ca.location", target->ca_file);
        configure(conf, "sasl.mechanism", "SCRAM-SHA-256");
        configure(conf, "sasl.username", target->user);
        configure(conf, "sasl.password", target->password);
    }
    /* Use the Java client's default. With librdkafka's default of 10 s, the backoff would dominate the
     * measured pauses. */
    if (getenv("TORTURE_KAFKA_DEFAULTS") == NULL) {
        configure(conf, "reconnect.backoff.max.ms", "1000");
        /* A consumer can lose its coordinator for this long; see "Known problems" in docs/reference/kafka.md.
         */
        if (type == RD_KAFKA_CONSUMER) {
            configure(conf, "socket.timeout.ms", "8000");
        }
    }
    const char *timeout_ms = getenv("TORTURE_KAFKA_TIMEOUT_MS");
    if (timeout_ms != NULL) { /* By default, the library waits for a frozen node for a minute. */
        configure(conf, "socket.timeout.ms", timeout_ms);
        configure(conf, "socket.connection.setup.timeout.ms", timeout_ms);
        configure(conf, "api.version.request.timeout.ms", timeout_ms);
        configure(conf, "topic.metadata.refresh.interval.ms", timeout_ms);
        configure(conf, "metadata.max.age.ms", "900000");
        if (type == RD_KAFKA_CONSUMER) {
            configure(conf, "coordinator.query.interval.ms", timeout_ms);
        }
    }
    if (getenv("TORTURE_KAFKA_DEBUG") != NULL) {
        configure(conf, "debug", getenv("TORTURE_KAFKA_DEBUG"));
    }
    rd_kafka_conf_set_error_cb(conf, error_cb);
    rd_kafka_t *client = rd_kafka_new(type, conf, error, sizeof(error));
    if (client == NULL) {
        die("cannot create a client", error);
    }
    return client;
}

static void read_password(struct target *target, const char *path)
{
    FILE *file = fopen(path, "re");
    if (file == NULL || fgets(target->password, sizeof(target->password), file) == NULL) {
        die("cannot read", path);
    }
    fclose(file);
    target->password[strcspn(target->password, "\n")] = 0;
}

struct target parse_target(const char *bootstrap, char *const *login)
{
    struct target target = {.bootstrap = bootstrap};
    if (login[0] != NULL) {
        target.ca_file = login[0];
        target.user = login[1];
        read_password(&target, login[2]);
    }
    return target;
}
