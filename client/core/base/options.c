/* Parses and validates the named options of flotilla.h. */
#include "client/core/base/options.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/nearest.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum option_kind { OPTION_NUMBER, OPTION_SIZE, OPTION_CHOICE, OPTION_TEXT, OPTION_SECRET };

struct option {
    const char *name;
    enum option_kind kind;
    size_t at; /* Offset of the field in struct option_values. */
    const char *default_value;
    int64_t min; /* Limits on a number's value or on a string's length. */
    int64_t max;
    const char *choices; /* Space-separated choices. The stored value is the index of the choice. */
};

struct option_values {
    struct client_settings settings;
    struct client_security security;
};

#define AT(field)       offsetof(struct option_values, settings.field)
#define SECURITY(field) offsetof(struct option_values, security.field)
#define FLAG(name, field, default_value)                                                                     \
    {                                                                                                        \
        name, OPTION_CHOICE, AT(field), default_value, 0, 0, "false true"                                    \
    }
#define KIB     1024
#define MIB     (1024 * 1024)
#define GIB     (1024LL * 1024 * 1024)
#define HOUR_MS 3600000

/* The order, defaults and ranges must match the tables in the public headers. The choices of `compression`
 * are in the order of enum batch_codec. */
static const struct option option_table[] = {
    {"client.id", OPTION_TEXT, AT(client_id), "flotilla", 1, 249, NULL},
    {"cluster.id", OPTION_TEXT, AT(cluster_id), "", 0, 64, NULL},
    {"request.timeout.ms", OPTION_NUMBER, AT(request_timeout_ms), "1000", 50, 60000, NULL},
    {"connect.timeout.ms", OPTION_NUMBER, AT(connect_timeout_ms), "1000", 10, 60000, NULL},
    {"metadata.refresh.ms", OPTION_NUMBER, AT(metadata_refresh_ms), "30000", 100, HOUR_MS, NULL},
    FLAG("auto.create.topics", auto_create_topics, "false"),
    FLAG("environment", environment, "false"),
    {"tls", OPTION_CHOICE, SECURITY(tls), "false", 0, 0, "false true"},
    {"tls.ca.file", OPTION_TEXT, SECURITY(ca_file), "", 0, OPTION_PATH_SIZE - 1, NULL},
    {"tls.cert.file", OPTION_TEXT, SECURITY(cert_file), "", 0, OPTION_PATH_SIZE - 1, NULL},
    {"tls.key.file", OPTION_TEXT, SECURITY(key_file), "", 0, OPTION_PATH_SIZE - 1, NULL},
    {"tls.server.name", OPTION_TEXT, SECURITY(server_name), "", 0, 255, NULL},
    {"sasl.mechanism", OPTION_CHOICE, SECURITY(mechanism), "auto", 0, 0,
     "auto SCRAM-SHA-256 SCRAM-SHA-512 PLAIN OAUTHBEARER"},
    {"sasl.user", OPTION_TEXT, SECURITY(user), "", 0, 255, NULL},
    {"sasl.password", OPTION_SECRET, SECURITY(password), "", 0, OPTION_PASSWORD_SIZE - 1, NULL},
    {"sasl.password.file", OPTION_TEXT, SECURITY(password_file), "", 0, OPTION_PATH_SIZE - 1, NULL},
    {"sasl.token.file", OPTION_TEXT, SECURITY(token_file), "", 0, OPTION_PATH_SIZE - 1, NULL},
    {"acks", OPTION_CHOICE, AT(acks), "all", 0, 0, "all 1 0"},
    FLAG("idempotence", idempotence, "true"),
    FLAG("retry.unknown", retry_unknown, "false"),
    {"linger.ms", OPTION_NUMBER, AT(linger_ms), "2", 0, 60000, NULL},
    {"batch.bytes", OPTION_SIZE, AT(batch_bytes), "256k", KIB, 64 * MIB, NULL},
    {"compression", OPTION_CHOICE, AT(compression), "none", 0, 0, "none gzip snappy lz4 zstd"},
    {"in.flight", OPTION_NUMBER, AT(in_flight), "5", 1, 5, NULL},
    {"delivery.timeout.ms", OPTION_NUMBER, AT(delivery_timeout_ms), "120000", 100, HOUR_MS, NULL},
    {"buffer.bytes", OPTION_SIZE, AT(buffer_bytes), "64m", 64 * KIB, 16 * GIB, NULL},
    {"block.ms", OPTION_NUMBER, AT(block_ms), "60000", 0, HOUR_MS, NULL},
    {"delivery.thread", OPTION_CHOICE, AT(delivery_thread), "poll", 0, 0, "poll io"},
    {"group", OPTION_TEXT, AT(group), "", 0, 249, NULL},
    {"offset.reset", OPTION_CHOICE, AT(reset), "earliest", 0, 0, "earliest latest error"},
    {"prefetch.bytes", OPTION_SIZE, AT(prefetch_bytes), "8m", 64 * KIB, GIB, NULL},
    {"prefetch.total.bytes", OPTION_SIZE, AT(prefetch_total_bytes), "64m", 64 * KIB, 16 * GIB, NULL},
    {"commit.interval.ms", OPTION_NUMBER, AT(commit_interval_ms), "1000", 0, HOUR_MS, NULL},
    {"processing", OPTION_CHOICE, AT(processing), "at-least-once", 0, 0,
     "at-least-once at-most-once exactly-once"},
    {"isolation", OPTION_CHOICE, AT(read_uncommitted), "read-committed", 0, 0,
     "read-committed read-uncommitted"},
    FLAG("report.end", report_end, "false"),
    {"group.instance.id", OPTION_TEXT, AT(instance_id), "", 0, 64, NULL},
    {"client.rack", OPTION_TEXT, AT(rack), "", 0, 64, NULL},
    {"assignor", OPTION_CHOICE, AT(assignor), "sticky", 0, 0, "sticky range round-robin"},
    {"session.timeout.ms", OPTION_NUMBER, AT(session_timeout_ms), "10000", 500, HOUR_MS, NULL},
    {"grace.ms", OPTION_NUMBER, AT(grace_ms), "1000", 0, HOUR_MS, NULL},
    {"revocation.timeout.ms", OPTION_NUMBER, AT(revocation_timeout_ms), "60000", 100, HOUR_MS, NULL},
    {"max.poll.interval.ms", OPTION_NUMBER, AT(max_poll_interval_ms), "300000", 100, 24 * HOUR_MS, NULL},
    {"vhost", OPTION_TEXT, AT(vhost), "/", 1, 255, NULL},
    {"prefetch.messages", OPTION_NUMBER, AT(prefetch_messages), "100", 1, 65535, NULL},
    {"lease.ms", OPTION_NUMBER, AT(lease_ms), "0", 0, 12 * HOUR_MS, NULL},
    {"max.messages", OPTION_NUMBER, AT(max_messages), "0", 0, 2000000000, NULL},
    {"filter", OPTION_TEXT, AT(filter), "", 0, OPTION_FILTER_SIZE - 1, NULL},
    {"key.affinity", OPTION_CHOICE, AT(key_affinity), "none", 0, 0, "none sticky balanced"},
    FLAG("failover", failover, "false"),
    {"transactional.id", OPTION_TEXT, AT(transactional_id), "", 0, 255, NULL},
    {"transaction.timeout.ms", OPTION_NUMBER, AT(transaction_timeout_ms), "60000", 100, HOUR_MS, NULL},
};
enum { OPTION_COUNT = sizeof(option_table) / sizeof(option_table[0]) };

struct flotilla_options {
    struct option_values values;
    char text[OPTION_COUNT][OPTION_TEXT_SIZE]; /* Numbers and choices as the application wrote them. */
};

static bool option_is_string(const struct option *o)
{
    return o->kind == OPTION_TEXT || o->kind == OPTION_SECRET;
}

static bool parse_number(const char *text, bool is_size, int64_t *value)
{
    char *end;

    if (is_size)
        return units_parse_size(text, value);
    errno = 0;
    *value = strtoll(text, &end, 10);
    return isdigit((unsigned char)text[0]) && errno == 0 && *end == '\0';
}

static bool parse_choice(const char *text, const char *choices, int64_t *value)
{
    size_t size = strlen(text);

    for (*value = 0; size > 0; (*value)++) {
        size_t length = strcspn(choices, " ");
        if (length == size && memcmp(choices, text, size) == 0)
            return true;
        if (choices[length] == '\0')
            return false;
        choices += length + 1;
    }
    return false;
}

static bool option_store(const struct option *o, struct option_values *values, const char *text)
{
    char *field = (char *)values + o->at;
    int64_t value;
    int64_t length = (int64_t)strlen(text);

    if (option_is_string(o)) {
        if (length < o->min || length > o->max)
            return false;
        memmove(field, text, (size_t)length);
        memset(field + length, 0, (size_t)(o->max + 1 - length)); /* Leaves no part of an earlier password. */
        return true;
    }
    if (length >= OPTION_TEXT_SIZE)
        return false;
    if (o->kind == OPTION_CHOICE) {
        if (!parse_choice(text, o->choices, &value))
            return false;
    } else if (!parse_number(text, o->kind == OPTION_SIZE, &value) || value < o->min || value > o->max) {
        return false;
    }
    memcpy(field, &value, sizeof(value));
    return true;
}

static void describe_bad_value(const struct option *o, const char *value, struct error *error)
{
    switch (o->kind) {
    case OPTION_CHOICE:
        (void)error_set(error, ERR_INVALID_ARGUMENT, "option %s: '%.64s' is not one of: %s", o->name, value,
                        o->choices);
        break;
    case OPTION_TEXT:
    case OPTION_SECRET:
        (void)error_set(error, ERR_INVALID_ARGUMENT,
                        "option %s: must have %" PRId64 " to %" PRId64 " characters", o->name, o->min,
                        o->max);
        break;
    case OPTION_NUMBER:
    case OPTION_SIZE:
        (void)error_set(error, ERR_INVALID_ARGUMENT,
                        "option %s: '%.64s' is not a number from %" PRId64 " to %" PRId64 "%s", o->name,
                        value, o->min, o->max,
                        o->kind == OPTION_SIZE ? " (suffixes k, m, g are allowed)" : "");
        break;
    }
}

static const struct option *option_find(const char *name)
{
    for (size_t i = 0; i < OPTION_COUNT; i++)
        if (strcmp(option_table[i].name, name) == 0)
            return &option_table[i];
    return NULL;
}

static void describe_unknown(const char *name, struct error *error)
{
    const char *names[OPTION_COUNT];

    for (size_t i = 0; i < OPTION_COUNT; i++)
        names[i] = option_table[i].name;
    const char *nearest = nearest_name(name, names, OPTION_COUNT);
    if (nearest != NULL)
        (void)error_set(error, ERR_INVALID_ARGUMENT, "unknown option '%.64s': did you mean %s?", name,
                        nearest);
    else
        (void)error_set(error, ERR_INVALID_ARGUMENT, "unknown option '%.64s'", name);
}

struct flotilla_options *flotilla_options_create(void)
{
    struct flotilla_options *options = calloc(1, sizeof(*options));

    for (size_t i = 0; options != NULL && i < OPTION_COUNT; i++) {
        strcpy(options->text[i], option_table[i].default_value);
        option_store(&option_table[i], &options->values, option_table[i].default_value);
    }
    return options;
}

struct flotilla_options *client_options_copy(const struct flotilla_options *options)
{
    struct flotilla_options *copy = memory_checked(flotilla_options_create());

    if (options != NULL)
        *copy = *options;
    return copy;
}

void flotilla_options_destroy(struct flotilla_options *options)
{
    if (options != NULL)
        client_security_wipe(&options->values.security);
    free(options);
}

static int options_set(struct flotilla_options *options, const char *name, const char *value,
                       struct error *error)
{
    if (options == NULL || name == NULL || value == NULL)
        return error_set(error, ERR_INVALID_ARGUMENT, "an option needs a name and a value");

    const struct option *o = option_find(name);
    if (o == NULL) {
        describe_unknown(name, error);
        return ERR_INVALID_ARGUMENT;
    }
    if (!option_store(o, &options->values, value)) {
        describe_bad_value(o, value, error);
        return ERR_INVALID_ARGUMENT;
    }

    if (!option_is_string(o))
        strcpy(options->text[o - option_table], value);
    return 0;
}

int flotilla_options_set(struct flotilla_options *options, const char *name, const char *value, char *error,
                         size_t error_size)
{
    struct error cause;
    int rc = options_set(options, name, value, &cause);

    if (error != NULL && error_size > 0)
        snprintf(error, error_size, "%s", rc != 0 ? error_describe(&cause) : "");
    return rc;
}

const char *flotilla_options_get(const struct flotilla_options *options, const char *name)
{
    const struct option *o = option_find(name);

    if (o == NULL)
        return NULL;
    if (!option_is_string(o))
        return options->text[o - option_table];
    const char *value = (const char *)&options->values + o->at;
    return o->kind == OPTION_SECRET && value[0] != '\0' ? "(hidden)" : value;
}

void flotilla_options_set_token(struct flotilla_options *options, flotilla_token_cb cb, void *data)
{
    options->values.security.token_cb = cb;
    options->values.security.token_data = data;
}

void flotilla_options_set_log(struct flotilla_options *options, flotilla_log_cb cb, void *data)
{
    options->values.settings.log_cb = cb;
    options->values.settings.log_data = data;
}

void flotilla_options_set_partitioner(struct flotilla_options *options, flotilla_partitioner_cb cb,
                                      void *data)
{
    options->values.settings.partitioner_cb = cb;
    options->values.settings.partitioner_data = data;
}

void flotilla_options_set_statistics(struct flotilla_options *options, int interval_ms,
                                     flotilla_statistics_cb cb, void *data)
{
    options->values.settings.statistics_cb = interval_ms > 0 ? cb : NULL;
    options->values.settings.statistics_data = data;
    options->values.settings.statistics_interval_ms = interval_ms;
}

void client_settings_from(struct client_settings *settings, const struct flotilla_options *options)
{
    if (options != NULL) {
        *settings = options->values.settings;
        return;
    }
    struct option_values defaults = {0};
    for (size_t i = 0; i < OPTION_COUNT; i++)
        option_store(&option_table[i], &defaults, option_table[i].default_value);
    *settings = defaults.settings;
}

/* Returns NULL if the SASL options form exactly one complete set of credentials, or none. */
static const char *security_check_sasl(const struct client_security *s)
{
    int passwords = (s->password[0] != '\0') + (s->password_file[0] != '\0');
    int tokens = (s->token_cb != NULL) + (s->token_file[0] != '\0');

    if (s->mechanism == MECHANISM_OAUTHBEARER) {
        if (s->user[0] != '\0' || passwords > 0)
            return "OAUTHBEARER takes the user from the token: remove sasl.user and the password";
        return tokens == 1 ? NULL : "OAUTHBEARER needs either sasl.token.file or a token callback";
    }
    if (tokens > 0)
        return "a token needs sasl.mechanism OAUTHBEARER";
    if (s->user[0] == '\0')
        return s->mechanism != MECHANISM_AUTO || passwords > 0 ? "a login with a password needs sasl.user"
                                                               : NULL;
    if (passwords != 1)
        return "sasl.user needs either sasl.password or sasl.password.file";
    if (s->mechanism == MECHANISM_PLAIN && !s->tls)
        return "PLAIN sends the password itself and needs TLS: set tls or tls.ca.file, or use SCRAM-SHA-256";
    return NULL;
}

const char *client_security_from(struct client_security *s, const struct flotilla_options *options)
{
    memset(s, 0, sizeof(*s));
    if (options != NULL)
        *s = options->values.security;
    if (s->ca_file[0] != '\0' || s->cert_file[0] != '\0' || s->server_name[0] != '\0')
        s->tls = true;
    if (s->mechanism == MECHANISM_AUTO && (s->token_cb != NULL || s->token_file[0] != '\0'))
        s->mechanism = MECHANISM_OAUTHBEARER;
    if (s->mechanism == MECHANISM_AUTO && s->user[0] != '\0')
        s->mechanism = MECHANISM_SCRAM_SHA_256;
    if ((s->cert_file[0] == '\0') != (s->key_file[0] == '\0'))
        return "a client certificate needs both tls.cert.file and tls.key.file";
    return security_check_sasl(s);
}

void client_security_wipe(struct client_security *security)
{
    explicit_bzero(security, sizeof(*security));
}

const char *client_security_mechanism(const struct client_security *security)
{
    static const char *const names[] = {"", "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"};

    return names[security->mechanism];
}

bool client_settings_auto_commit(const struct client_settings *settings)
{
    return settings->group[0] != '\0' && settings->commit_interval_ms > 0 &&
           settings->processing == AT_LEAST_ONCE;
}

bool client_settings_commit_ahead(const struct client_settings *settings)
{
    return settings->group[0] != '\0' && settings->processing == AT_MOST_ONCE;
}

const char *client_settings_assignor(const struct client_settings *settings)
{
    static const char *const names[] = {"sticky", "range", "round-robin"};

    return names[settings->assignor];
}
