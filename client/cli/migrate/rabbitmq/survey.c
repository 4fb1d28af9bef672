/* Reads RabbitMQ's management API, and reports what a migration will do with it; see survey.h. */
#include "client/cli/migrate/rabbitmq/survey.h"

#include "client/cli/migrate/rabbitmq/content.h"
#include "client/cli/migrate/rabbitmq/guard.h"
#include "client/cli/migrate/report.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "proto/amqp/default_type.h"
#include "proto/util/memory.h"
#include <curl/curl.h>
#include <inttypes.h>
#include <stdlib.h>

enum { AMQP_PORT = 5672, AMQPS_PORT = 5671 };

const char *queue_key(const char *vhost, const char *name, char key[QUEUE_KEY_SIZE])
{
    snprintf(key, QUEUE_KEY_SIZE, "%zu:%s:%s", strlen(vhost), vhost, name);
    return key;
}

const char *queue_key_of(const json_t *queue, char key[QUEUE_KEY_SIZE])
{
    return queue_key(cli_member_text(queue, "vhost"), cli_member_text(queue, "name"), key);
}

const char *queue_title(const json_t *queue, char title[QUEUE_KEY_SIZE])
{
    const char *vhost = cli_member_text(queue, "vhost");
    bool is_default = vhost[0] == 0 || strcmp(vhost, "/") == 0;
    snprintf(title, QUEUE_KEY_SIZE, is_default ? "%s" : "%s (vhost %s)", cli_member_text(queue, "name"),
             vhost);
    return title;
}

static bool has(const json_t *object, const char *member, const char *text)
{
    return strcmp(cli_member_text(object, member), text) == 0;
}

bool queue_has_type(const json_t *queue, const char *type)
{
    return has(queue, "type", type);
}

static bool is_own(const json_t *item)
{
    return strncmp(cli_member_text(item, "name"), OWN_PREFIX, strlen(OWN_PREFIX)) == 0;
}

bool queue_moves(const json_t *queue)
{
    return !is_own(queue) && !cli_member_is_true(queue, "exclusive");
}

bool queue_is_transient(const json_t *queue)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    bool is_transient = amqp_plan_queue_json(&plan, queue, &error) && plan.is_transient;
    amqp_queue_plan_close(&plan);
    return is_transient;
}

const json_t *rabbit_find_policy(const json_t *policies, const json_t *object, const char *name)
{
    const json_t *policy;
    for (size_t i = 0; (policy = json_array_get(policies, i)) != NULL; i++)
        if (has(policy, "name", name) && has(policy, "vhost", cli_member_text(object, "vhost")) &&
            (has(policy, "component", "") || has(policy, "component", "operator_policy")))
            return policy;
    return NULL;
}

const json_t *rabbit_policy_of(const struct rabbit_survey *s, const json_t *object, bool is_operator)
{
    const char *name = cli_member_text(object, is_operator ? "operator_policy" : "policy");
    const json_t *found =
        rabbit_find_policy(cli_member(s->definitions, is_operator ? "parameters" : "policies"), object, name);
    if (is_operator)
        return cli_member(found, "value");
    return found != NULL ? found : rabbit_find_policy(s->own_policies, object, name);
}

bool rabbit_is_version_4(const struct rabbit_survey *s)
{
    return strncmp(cli_member_text(s->overview, "rabbitmq_version"), "3.", 2) != 0;
}

/* ---- reading ---- */

static int fetch(struct rabbit_survey *s, const char *path, json_t **result)
{
    json_decref(*result);
    if (migrate_http_get(s->http, path, result) == 200)
        return CLI_OK;
    return migrate_fail(
        s->m, "%s. The URL must be that of the management plugin, and --source-user an administrator",
        migrate_http_error(s->http));
}

/* Moves the items of a cutover from a section of the definitions to `own`, which may be NULL. */
static void remove_own(json_t *items, json_t *own)
{
    for (size_t i = json_array_size(items); i-- > 0;) {
        if (is_own(json_array_get(items, i))) {
            json_array_append(own, json_array_get(items, i));
            json_array_remove(items, i);
        }
    }
}

/* Adds what only the statistics have: the consumers, the length of streams, and the publishers. */
static void read_statistics(struct rabbit_survey *s)
{
    json_t *queues, *channels, *item;
    migrate_http_get(s->http, "/api/queues?columns=vhost,name,messages,consumers,effective_policy_definition",
                     &queues);
    for (size_t i = 0; (item = json_array_get(queues, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        json_object_update_missing(json_object_get(s->queues_by_key, queue_key_of(item, key)), item);
    }
    migrate_http_get(s->http, "/api/channels?columns=name,user,message_stats.publish", &channels);
    json_decref(s->publishers);
    s->publishers = channels != NULL ? json_array() : NULL;
    for (size_t i = 0; (item = json_array_get(channels, i)) != NULL; i++)
        if (cli_member_integer(item, "message_stats.publish") > 0)
            json_array_append(s->publishers, item);
    json_decref(queues);
    json_decref(channels);
}

int rabbit_survey_refresh(struct rabbit_survey *s)
{
    json_t *queue;
    int status = fetch(s, "/api/queues?disable_stats=true&enable_queue_totals=true", &s->queues);
    json_object_clear(s->queues_by_key);
    for (size_t i = 0; (queue = json_array_get(s->queues, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        json_object_set(s->queues_by_key, queue_key_of(queue, key), queue);
    }
    if (status == CLI_OK)
        read_statistics(s);
    return status;
}

static int read_exchanges(struct rabbit_survey *s)
{
    json_t *exchanges = NULL, *exchange;
    int status = fetch(s, "/api/exchanges?disable_stats=true", &exchanges);
    s->exchanges_by_key = json_object();
    for (size_t i = 0; (exchange = json_array_get(exchanges, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        json_object_set(s->exchanges_by_key, queue_key_of(exchange, key), exchange);
    }
    json_decref(exchanges);
    return status;
}

int rabbit_survey_open(struct rabbit_survey *s, struct migration *m)
{
    if (m->source.user == NULL) {
        m->source.user = "guest";
        strcpy(m->source.password, "guest");
    }
    /* RabbitMQ sends nothing until it has collected all definitions. */
    *s = (struct rabbit_survey){m, migrate_http_create(&m->source, 6 * m->target.target.timeout_ms),
                                .own_policies = json_array(), .queues_by_key = json_object()};
    int status = fetch(s, "/api/overview", &s->overview);
    if (status == CLI_OK)
        status = fetch(s, "/api/definitions", &s->definitions);
    if (status == CLI_OK &&
        (!rabbitmq_is_definitions(s->definitions) || has(s->overview, "cluster_name", "")))
        status = migrate_fail(m, "%s is not the management API of RabbitMQ", m->source.url);
    remove_own(cli_member(s->definitions, "queues"), NULL);
    remove_own(cli_member(s->definitions, "policies"), s->own_policies);
    if (status != CLI_OK)
        return status;
    const struct rabbitmq_translation translation = rabbitmq_translate(s->definitions, NULL);
    s->translated = translation.document;
    s->findings = translation.report;
    status = read_exchanges(s);
    return status == CLI_OK ? rabbit_survey_refresh(s) : status;
}

void rabbit_survey_close(struct rabbit_survey *s)
{
    migrate_http_destroy(s->http);
    json_t *const values[] = {s->overview,   s->definitions,   s->own_policies,
                              s->queues,     s->queues_by_key, s->publishers,
                              s->translated, s->findings,      s->exchanges_by_key};
    for (size_t i = 0; i < CLI_COUNT(values); i++)
        json_decref(values[i]);
}

/* ---- the AMQP listener ---- */

/* Stores the host, and the port or else 0. */
static bool parse_url(const char *text, struct rabbit_address *address)
{
    CURLU *url = memory_checked(curl_url());
    char *host = NULL, *port = NULL;
    bool is_valid = curl_url_set(url, CURLUPART_URL, text, CURLU_NON_SUPPORT_SCHEME) == CURLUE_OK &&
                    curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK;
    if (is_valid) {
        const char *bare = host + (host[0] == '[');
        snprintf(address->host, sizeof(address->host), "%.*s", (int)strcspn(bare, "]"), bare);
        address->port = curl_url_get(url, CURLUPART_PORT, &port, 0) == CURLUE_OK ? atoi(port) : 0;
    }
    curl_free(host);
    curl_free(port);
    curl_url_cleanup(url);
    return is_valid;
}

static int listener_port(const struct rabbit_survey *s, const char *protocol)
{
    const json_t *listener;
    for (size_t i = 0; (listener = json_array_get(cli_member(s->overview, "listeners"), i)) != NULL; i++)
        if (has(listener, "protocol", protocol))
            return (int)cli_member_integer(listener, "port");
    return 0;
}

int rabbit_survey_address(const struct rabbit_survey *s, struct rabbit_address *address)
{
    const char *given = s->m->rabbitmq.amqp_url;
    if (given != NULL) {
        address->tls = strncmp(given, "amqps://", 8) == 0;
        if ((!address->tls && strncmp(given, "amqp://", 7) != 0) || !parse_url(given, address))
            return migrate_fail(s->m, "--source-amqp takes amqp://HOST:PORT or amqps://HOST:PORT");
        if (address->port == 0)
            address->port = address->tls ? AMQPS_PORT : AMQP_PORT;
        return CLI_OK;
    }
    bool has_host = parse_url(s->m->source.url, address);
    address->tls = s->m->source.tls || listener_port(s, "amqp") == 0;
    address->port = listener_port(s, address->tls ? "amqp/ssl" : "amqp");
    if (has_host && address->port > 0)
        return CLI_OK;
    return migrate_fail(s->m, "RabbitMQ reports no AMQP listener%s; name one with --source-amqp",
                        s->m->source.tls ? " with TLS" : "");
}

/* ---- risks ---- */

bool rabbit_report_ttl(struct migration *m, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    return migrate_risk(m, "queue", queue_title(queue, title), "message-age",
                        "its messages may expire later than in RabbitMQ, which does not reveal their age");
}

bool rabbit_report_attempts(struct migration *m, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    return migrate_risk(m, "queue", queue_title(queue, title), "delivery-count",
                        "consumers have returned some of its messages. Their delivery counts start again, so "
                        "they reach the delivery limit later");
}

bool rabbit_report_times(struct migration *m, const json_t *stream)
{
    char title[QUEUE_KEY_SIZE];
    return migrate_risk(m, "queue", queue_title(stream, title), "timestamps",
                        "its messages get the time of their copy, so a consumer that starts at a timestamp "
                        "or an interval would get older messages too");
}

bool rabbit_report_offsets(struct migration *m, const json_t *stream)
{
    char title[QUEUE_KEY_SIZE];
    return migrate_risk(
        m, "queue", queue_title(stream, title), "offsets",
        "the copy of the stream has lower offsets, so a consumer that stores its offset would skip messages");
}

/* An argument that RabbitMQ only stores may be one of Flotilla's extensions. */
static void report_extensions(struct migration *m, const json_t *queue, const char *title)
{
    static const char *const shared[] = {"ttl",
                                         "expires",
                                         "max-length",
                                         "max-bytes",
                                         "overflow",
                                         "dead-letter",
                                         "dead-letter-exchange",
                                         "dead-letter-routing-key",
                                         "max-attempts",
                                         "backoff-on",
                                         "backoff-min",
                                         "backoff-max",
                                         "priorities",
                                         "single-active-consumer",
                                         "consumer-timeout",
                                         "auto-delete",
                                         "stream",
                                         "max-age",
                                         "segment-bytes"};
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    (void)amqp_plan_queue_json(&plan, queue, &error);
    for (const struct queue_setting *given = plan.settings; given < plan.settings + plan.given_count;
         given++) {
        bool is_shared = false;
        for (size_t i = 0; i < CLI_COUNT(shared); i++)
            is_shared |= strcmp(given->name, shared[i]) == 0;
        if (!is_shared)
            migrate_risk(m, "queue", title, given->name,
                         "an argument that RabbitMQ ignores sets %s in Flotilla", given->name);
    }
    amqp_queue_plan_close(&plan);
}

/* Returns true if an argument or a policy gives the queue this key of a policy. */
static bool has_key(const struct rabbit_survey *s, const json_t *queue, const char *key)
{
    char argument[64];
    snprintf(argument, sizeof(argument), "arguments.x-%s", key);
    return cli_member(queue, argument) != NULL ||
           cli_member(cli_member(rabbit_policy_of(s, queue, false), "definition"), key) != NULL ||
           cli_member(cli_member(rabbit_policy_of(s, queue, true), "definition"), key) != NULL;
}

void rabbit_report_waiting(const struct rabbit_survey *s, const json_t *queue)
{
    if (has_key(s, queue, "message-ttl") || has_key(s, queue, "max-age"))
        rabbit_report_ttl(s->m, queue);
    if (queue_has_type(queue, "stream"))
        rabbit_report_times(s->m, queue);
}

/* The backlog cannot show which priorities the publishers will use, so every quorum queue has this risk. */
static void report_priorities(const struct rabbit_survey *s, const char *title)
{
    const bool is_strict = strverscmp(cli_member_text(s->overview, "rabbitmq_version"), "4.3") >= 0;
    migrate_risk(s->m, "queue", title, "priority-order", "%s",
                 is_strict ? "if its publishers set priorities below 4, those messages no longer wait for "
                             "the others, because the priorities 0 to 4 are equal in Flotilla"
                           : "if its publishers set priorities above 4, Flotilla delivers strictly by those, "
                             "so a backlog of them holds up all other messages");
}

static void report_queue_risks(const struct rabbit_survey *s, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    const int64_t count = cli_member_integer(queue, "messages");
    queue_title(queue, title);
    if (!queue_moves(queue)) {
        if (!is_own(queue) && count != 0)
            migrate_risk(s->m, "queue", title, "exclusive",
                         "its messages stay, because only its own client can read them");
        return;
    }
    report_extensions(s->m, queue, title);
    if (queue_has_type(queue, "quorum"))
        report_priorities(s, title);
    if (!rabbit_is_version_4(s) && queue_has_type(queue, "quorum") && !has_key(s, queue, "delivery-limit"))
        migrate_risk(s->m, "queue", title, "delivery-limit",
                     "it gets the default limit of RabbitMQ 4, which is 20");
    if (count > 0)
        rabbit_report_waiting(s, queue);
    if (count > 0 && rabbit_is_version_4(s))
        (void)content_is_readable(s, queue);
}

void rabbit_survey_report_risks(const struct rabbit_survey *s)
{
    char title[QUEUE_KEY_SIZE];
    const char *key;
    json_t *item;
    for (size_t i = 0; (item = json_array_get(s->findings, i)) != NULL; i++)
        if (cli_member(item, "risk") != NULL)
            migrate_risk(s->m, cli_member_text(item, "kind"), queue_title(item, title),
                         cli_member_text(item, "risk"), "%s", cli_member_text(item, "reason"));
    json_object_foreach (s->exchanges_by_key, key, item) {
        if (has(item, "type", "x-delayed-message") && cli_member_integer(item, "messages_delayed") != 0)
            migrate_risk(
                s->m, "exchange", queue_title(item, title), "delayed",
                "no client can read the messages that it delays; repeat the cutover when they are due");
        if (has(item, "type", "x-delayed-message"))
            migrate_risk(s->m, "exchange", queue_title(item, title), "routed-early",
                         "Flotilla routes a message at the start of its delay, so a queue that is bound or "
                         "created again during the delay does not get it");
        if (has(item, "type", "x-consistent-hash") ||
            has(item, "arguments.x-delayed-type", "x-consistent-hash"))
            migrate_risk(s->m, "exchange", queue_title(item, title), "hash",
                         "Flotilla assigns the keys to other queues, so new messages of a key can pass its "
                         "waiting ones");
    }
    for (size_t i = 0; (item = json_array_get(s->queues, i)) != NULL; i++)
        report_queue_risks(s, item);
}

void rabbit_survey_report_protocols(const struct rabbit_survey *s)
{
    json_t *connections, *item;
    migrate_http_get(s->http, "/api/connections?columns=protocol,user,container_id", &connections);
    for (size_t i = 0; (item = json_array_get(connections, i)) != NULL; i++)
        if (!has(item, "protocol", "") && strstr(cli_member_text(item, "protocol"), "0-9") == NULL &&
            !has(item, "container_id", RABBIT_CLIENT_NAME))
            migrate_risk(s->m, "protocol", cli_member_text(item, "protocol"), "connected",
                         "the user %s is connected with it, and may still publish; stop its clients",
                         cli_member_text(item, "user"));
    json_decref(connections);
}

/* ---- the report ---- */

static void report_definitions(const struct rabbit_survey *s)
{
    const json_t *item, *previous = NULL;
    for (size_t i = 0; (item = json_array_get(s->findings, i)) != NULL; i++, previous = item) {
        char title[QUEUE_KEY_SIZE];
        const char *kind = cli_member_text(item, "kind");
        bool differs = has(item, "outcome", "differs");
        bool is_repeated = differs && has(previous, "kind", kind) &&
                           has(previous, "name", cli_member_text(item, "name")) &&
                           has(previous, "vhost", cli_member_text(item, "vhost"));
        if (has(item, "outcome", "moves") || (differs && !is_repeated))
            migrate_count(s->m, kind, 1);
        if (!has(item, "outcome", "moves") && cli_member(item, "risk") == NULL)
            migrate_note(s->m, differs ? MIGRATE_DIFFERS : MIGRATE_UNSUPPORTED, kind,
                         queue_title(item, title), "%s", cli_member_text(item, "reason"));
    }
}

/* Returns true if the source's user has a right in the virtual host. */
static bool may_enter(const struct rabbit_survey *s, const char *vhost)
{
    const json_t *item;
    for (size_t i = 0; (item = json_array_get(cli_member(s->definitions, "permissions"), i)) != NULL; i++)
        if (has(item, "user", s->m->source.user) && has(item, "vhost", vhost))
            return true;
    return false;
}

static void report_messages(const struct rabbit_survey *s, const json_t *queue, const char *title)
{
    struct migration *m = s->m;
    migrate_count(m, "message", cli_member_integer(queue, "messages"));
    if (guard_kind(s, queue) == GUARD_DEAD_LETTERS)
        migrate_note(m, MIGRATE_DIFFERS, "queue", title,
                     "no policy can raise its delivery limit, so a killed cutover can send messages on their "
                     "last attempt to its dead-letter exchange");
}

static void report_queue(const struct rabbit_survey *s, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    queue_title(queue, title);
    if (!queue_moves(queue)) {
        if (!is_own(queue))
            migrate_note(s->m, MIGRATE_UNSUPPORTED, "queue", title,
                         "it is exclusive, so its client declares it again");
        return;
    }
    if (cli_member_integer(queue, "messages") > 0)
        report_messages(s, queue, title);
    if (queue_has_type(queue, "stream"))
        return;
    if (rabbit_is_version_4(s) && has_key(s, queue, "dead-letter-exchange"))
        migrate_note(
            s->m, MIGRATE_DIFFERS, "queue", title,
            "the counts in x-death continue when a client publishes a dead letter again, as in RabbitMQ 3");
    if (cli_member_integer(queue, "consumers") > 0)
        migrate_note(s->m, MIGRATE_ACTION, "queue", title, "it has consumers; stop them before the cutover");
    if (cli_member_integer(queue, "messages_unacknowledged") > 0)
        migrate_note(s->m, MIGRATE_ACTION, "queue", title,
                     "it has unacknowledged messages, which move only when their consumer has returned them");
}

size_t rabbit_survey_report_publishers(const struct rabbit_survey *s)
{
    const json_t *channel;
    for (size_t i = 0; (channel = json_array_get(s->publishers, i)) != NULL; i++)
        migrate_note(s->m, MIGRATE_ACTION, "publisher", cli_member_text(channel, "name"),
                     "the user %s publishes to RabbitMQ; stop it, or switch it to Flotilla after the cutover",
                     cli_member_text(channel, "user"));
    if (s->publishers == NULL)
        migrate_note(s->m, MIGRATE_ACTION, "publisher", "",
                     "RabbitMQ keeps no statistics, so check yourself that no client uses it");
    return json_array_size(s->publishers);
}

void rabbit_survey_report(const struct rabbit_survey *s)
{
    const json_t *item;
    report_definitions(s);
    rabbit_survey_report_risks(s);
    if (rabbit_is_version_4(s))
        migrate_note(s->m, MIGRATE_ACTION, "cluster", "",
                     "expect further risks if messages have a TTL, were redelivered or come from AMQP 1.0; "
                     "only the cutover reads them");
    for (size_t i = 0; (item = json_array_get(s->queues, i)) != NULL; i++)
        report_queue(s, item);
    for (size_t i = 0; (item = json_array_get(cli_member(s->definitions, "vhosts"), i)) != NULL; i++)
        if (!may_enter(s, cli_member_text(item, "name")))
            migrate_note(s->m, MIGRATE_ACTION, "vhost", cli_member_text(item, "name"),
                         "the cutover needs permissions in it for the user %s", s->m->source.user);
}
