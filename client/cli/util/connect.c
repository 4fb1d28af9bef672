/* Creates clients for commands and turns library errors into messages and exit statuses. */
#include "client/cli/util/connect.h"

#include "client/cli/base/connect_profile.h"
#include "client/cli/util/waits.h"
#include "client/cli/util/wrong_kind.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { ERROR_SIZE = 512, LEADER_TIMEOUT_MS = 1000 };

static char waiting_notice[256]; /* Formatted in advance, because a signal handler cannot call snprintf. */

/* ---- choosing the cluster and the credentials ---- */

const char cli_connection_help[] =
    "Every command that connects to a cluster accepts these options.\n"
    "\n"
    "  -b, --bootstrap LIST  nodes to connect to, as HOST:PORT,... [127.0.0.1:9192]\n"
    "  --context NAME|FILE   use a context, or the file that `flotilla init` wrote\n"
    "  --tls                 use TLS and trust the system's CAs\n"
    "  --ca-file FILE        use TLS and trust these CAs\n"
    "  --server-name NAME    expect this name in certificates, not the node's host\n"
    "  --cert-file FILE      present this client certificate\n"
    "  --key-file FILE       the private key of the client certificate\n"
    "  --user NAME           log in as this user\n"
    "  --password-file FILE  the user's password; without it, a terminal prompts\n"
    "  --token-file FILE     log in with this OAuth bearer token\n"
    "  --mechanism NAME      SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or OAUTHBEARER\n"
    "\n"
    "An option that is not given comes from its variable, such as FLOTILLA_CA_FILE\n"
    "for --ca-file, and then from the current context. FLOTILLA_CONTEXT selects\n"
    "another current context, or none. With --context, the variables are ignored.\n"
    "A user, token or certificate replaces all credentials from the later sources.\n"
    "\n"
    "If --bootstrap or FLOTILLA_BOOTSTRAP differs from the addresses of the current\n"
    "context, that context is not used, so its credentials reach no other cluster.\n";

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != 0 ? value : NULL;
}

/* Sets the fields for which `values`, in the order of client_profile_fields, has an entry. */
static bool profile_from(const struct cli_command *command, const char *const *values,
                         struct client_profile *profile)
{
    memset(profile, 0, sizeof(*profile));
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        if (values[i] != NULL &&
            (values[i][0] == 0 || !client_profile_set(profile, &client_profile_fields[i], values[i]))) {
            cli_error(command, "%s must have 1 to %d characters", client_profile_fields[i].key,
                      CLIENT_PROFILE_TEXT_SIZE - 1);
            return false;
        }
    }
    return true;
}

bool cli_target_flags(const struct cli_command *command, const struct cli_target *t,
                      struct client_profile *profile)
{
    const char *values[CLIENT_PROFILE_FIELDS] = {t->bootstrap,     t->ca_file,    t->server_name,
                                                 t->cert_file,     t->key_file,   t->user,
                                                 t->password_file, t->token_file, t->mechanism};
    bool ok = profile_from(command, values, profile);
    profile->tls = t->tls;
    return ok;
}

static bool add_password(const struct cli_command *command, struct client_profile *profile)
{
    char prompt[ERROR_SIZE];
    if (profile->user[0] == 0 || profile->password_file[0] != 0 || profile->token_file[0] != 0) {
        return true;
    }
    snprintf(prompt, sizeof(prompt), "Password of %.200s at %.200s: ", profile->user, profile->bootstrap);
    if (!cli_prompt_password(prompt, profile->password)) {
        cli_error(command, "user %s needs a password: pass --password-file or set FLOTILLA_PASSWORD_FILE",
                  profile->user);
        return false;
    }
    return true;
}

bool cli_resolve(const struct cli_command *command, struct cli_target *target)
{
    struct client_profile *profile = &target->profile;
    if (profile->bootstrap[0] != 0) {
        return true;
    }
    if (!cli_target_flags(command, target, profile)) {
        return false;
    }
    struct error error;
    if (!client_context_resolve(profile, target->context, &error)) {
        cli_error(command, "%s", error.message);
        return false;
    }
    if ((profile->cert_file[0] == 0) != (profile->key_file[0] == 0)) {
        cli_error(command, "a client certificate needs both --cert-file and --key-file");
        return false;
    }
    return add_password(command, profile);
}

bool cli_target_is_explicit(const struct cli_target *target)
{
    return target->bootstrap != NULL || target->context != NULL || variable("FLOTILLA_BOOTSTRAP") != NULL;
}

const char *cli_bootstrap(const struct cli_target *target)
{
    return target->profile.bootstrap;
}

/* ---- clients and their errors ---- */

struct flotilla_client *cli_connect(const struct cli_command *command, struct cli_target *target,
                                    struct flotilla_options *options)
{
    struct flotilla_client *client = NULL;
    char error[ERROR_SIZE] = "";
    if (!cli_resolve(command, target)) {
        return NULL;
    }
    struct flotilla_options *own = options == NULL ? (options = flotilla_options_create()) : NULL;
    int status = target->vhost != NULL
                     ? flotilla_options_set(options, "vhost", target->vhost, error, sizeof(error))
                     : 0;
    if (status == 0) {
        const struct client_profile *p = &target->profile;
        bool uses_tls = p->tls || p->ca_file[0] != 0 || p->cert_file[0] != 0 || p->server_name[0] != 0;
        target->watch =
            (struct wrong_address_watch){.command = command, .bootstrap = p->bootstrap, .uses_tls = uses_tls};
        wrong_address_watch(&target->watch, options);
        waits_report(command, options);
        status = cli_connect_profile(&client, cli_bootstrap(target), &target->profile, options, error,
                                     sizeof(error));
    }
    flotilla_options_destroy(own);
    if (status != 0) {
        cli_error(command, "%s", error[0] != 0 ? error : flotilla_error_text(status));
        return NULL;
    }
    return client;
}

/* Returns true if the error is about a login or a CA that the skipped context might have provided. */
static bool lacks_context(const struct cli_target *target, int status)
{
    return target->profile.skipped_context &&
           (status == FLOTILLA_ERR_LOGIN_REQUIRED ||
            (status == FLOTILLA_ERR_TLS && target->profile.ca_file[0] == 0));
}

void cli_error_with_advice(const struct cli_command *command, const struct cli_target *target, int status,
                           const char *text)
{
    switch (status) {
    case FLOTILLA_ERR_TLS:
    case FLOTILLA_ERR_LOGIN_REQUIRED:
    case FLOTILLA_ERR_AUTHENTICATION_FAILED:
    case FLOTILLA_ERR_UNSUPPORTED_MECHANISM:
        cli_error(
            command, "%s. %s", text,
            lacks_context(target, status)
                ? "The current context is for other addresses and was not used; --context NAME applies it"
                : "See `flotilla help connecting` for options such as --ca-file and --user");
        break;
    case FLOTILLA_ERR_TOPIC_DENIED:
    case FLOTILLA_ERR_GROUP_DENIED:
    case FLOTILLA_ERR_CLUSTER_DENIED:
    case FLOTILLA_ERR_QUEUE_DENIED:
    case FLOTILLA_ERR_SCHEMA_DENIED:
    case FLOTILLA_ERR_EXCHANGE_DENIED:
    case FLOTILLA_ERR_TRANSACTIONAL_ID_DENIED:
        cli_error(command, "%s. An administrator can find the reason with `flotilla acl explain`", text);
        break;
    default:
        cli_error(command, "%s", text);
    }
}

/* Returns the usual remedy for an error, or NULL. */
static const char *next_step(int status)
{
    switch (status) {
    case FLOTILLA_ERR_SECURITY_DISABLED:
        return "Users and ACLs need the setting access-control: permissive or enforce";
    case FLOTILLA_ERR_UNKNOWN_TOPIC:
        return "List topics with `flotilla topic list`, or create one with `flotilla topic create`";
    case FLOTILLA_ERR_UNKNOWN_GROUP:
        return "List groups with `flotilla group list`";
    case FLOTILLA_ERR_UNKNOWN_QUEUE:
        return "List queues with `flotilla queue list`, or create one with `flotilla queue create`";
    case FLOTILLA_ERR_UNKNOWN_EXCHANGE:
        return "List exchanges with `flotilla exchange list`, or create one with `flotilla exchange create`";
    case FLOTILLA_ERR_UNKNOWN_VHOST:
        return "List virtual hosts with `flotilla vhost list`, or create one with `flotilla vhost create`";
    case FLOTILLA_ERR_DEFINITION_DIFFERS:
        return "`flotilla queue alter` changes the settings that are not fixed; otherwise delete it first";
    case FLOTILLA_ERR_NO_ROUTE:
        return "See the bindings with `flotilla exchange describe`, or add one with `flotilla exchange bind`";
    default:
        return NULL;
    }
}

int cli_failed(const struct cli_command *command, const struct cli_target *target, int status,
               const char *error)
{
    const char *text = error != NULL && error[0] != 0 ? error : flotilla_error_text(status);
    switch (status) {
    case FLOTILLA_ERR_CONNECTION_REFUSED:
    case FLOTILLA_ERR_CONNECTION_LOST:
    case FLOTILLA_ERR_UNREACHABLE:
        cli_error(command,
                  "cannot reach any node of %s: %s. Check that the cluster is running and that --bootstrap "
                  "or FLOTILLA_BOOTSTRAP points to it",
                  cli_bootstrap(target), text);
        return CLI_UNREACHABLE;
    case FLOTILLA_ERR_NOT_READY:
        cli_error(command,
                  "%s. Start the other nodes (a new cluster needs all of them), or connect with the "
                  "certificate of a super user (--cert-file)",
                  text);
        return CLI_UNREACHABLE;
    case FLOTILLA_ERR_TIMED_OUT:
        cli_error(command, "%s", text);
        return CLI_UNREACHABLE;
    default:
        if (wrong_kind_report(command, target, status, text)) {
            return CLI_FAILED;
        }
        if (next_step(status) != NULL) {
            cli_error(command, "%s. %s", text, next_step(status));
        } else {
            cli_error_with_advice(command, target, status, text);
        }
        return CLI_FAILED;
    }
}

static void on_alarm(int signal)
{
    (void)signal;
    ssize_t written = write(STDERR_FILENO, waiting_notice, strlen(waiting_notice));
    (void)written;
}

/* If stderr is a terminal, schedules a "no response" notice in one second. wait_end cancels it. */
static void wait_begin(const struct cli_target *target)
{
    if (cli_is_terminal(stderr)) {
        snprintf(waiting_notice, sizeof(waiting_notice),
                 "no response from %.150s yet; waiting up to %" PRId64 " s (--timeout)\n",
                 cli_bootstrap(target), (target->timeout_ms + 999) / 1000);
        signal(SIGALRM, on_alarm);
        alarm(1);
    }
}

static void wait_end(void)
{
    alarm(0);
}

/* Returns true if an earlier partition has the same leader, so each leader is probed only once. */
static bool is_repeated_leader(const struct flotilla_topic_info *info, size_t partition)
{
    size_t first = 0;
    while (info->partitions[first]->leader_id != info->partitions[partition]->leader_id) {
        first++;
    }
    return first < partition;
}

/* Warns if a leader is unreachable. The library retries for minutes or indefinitely, and the user should know
 * why the command is waiting. */
static void warn_about_leaders(const struct cli_command *command, struct flotilla_client *client,
                               const struct flotilla_topic_info *info, int64_t partition)
{
    char error[ERROR_SIZE] = "";
    int64_t end;
    for (size_t i = 0; i < info->partition_count; i++) {
        bool should_probe = partition < 0 ? !is_repeated_leader(info, i) : partition == (int64_t)i;
        if (should_probe && flotilla_offset_list(client, info->name, (int32_t)i, FLOTILLA_OFFSET_END,
                                                 LEADER_TIMEOUT_MS, &end, error, sizeof(error)) != 0) {
            cli_error(command,
                      "%s/%zu cannot be reached yet. Waiting, even beyond --timeout; see `flotilla cluster "
                      "status`. The first "
                      "check failed: %s",
                      info->name, i, error);
            return;
        }
    }
}

static int find_topic(const struct cli_command *command, const struct cli_target *target,
                      struct flotilla_client *client, const char *topic, int64_t partition,
                      size_t *partitions, bool awaits_restore)
{
    enum { RESTORE_POLL_MS = 500 };
    char error[ERROR_SIZE] = "";
    const struct flotilla_topic_info *info = NULL;
    wait_begin(target);
    int status = flotilla_topic_describe(client, topic, (int)target->timeout_ms, &info, error, sizeof(error));
    wait_end();
    if (awaits_restore && status == FLOTILLA_ERR_NOT_PRIMARY) {
        cli_error(command, "warning: waiting for the primary: %s", error);
        /* The nodes are unreachable for a moment when they switch to the restored data. */
        do {
            cli_sleep_ms(RESTORE_POLL_MS);
            status =
                flotilla_topic_describe(client, topic, (int)target->timeout_ms, &info, error, sizeof(error));
        } while (status == FLOTILLA_ERR_NOT_PRIMARY || status == FLOTILLA_ERR_TIMED_OUT ||
                 flotilla_error_class_of(status) == FLOTILLA_CLASS_RETRIABLE);
    }
    if (status != 0) {
        return cli_failed(command, target, status, error);
    }
    size_t count = info->partition_count;
    warn_about_leaders(command, client, info, partition);
    flotilla_result_free(info);
    if (partitions != NULL) {
        *partitions = count;
    }
    if (partition >= (int64_t)count) {
        cli_error(command, "%s has no partition %" PRId64 ", only 0 to %zu", topic, partition, count - 1);
        return CLI_FAILED;
    }
    return CLI_OK;
}

int cli_find_topic(const struct cli_command *command, const struct cli_target *target,
                   struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions)
{
    return find_topic(command, target, client, topic, partition, partitions, false);
}

int cli_await_topic(const struct cli_command *command, const struct cli_target *target,
                    struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions)
{
    return find_topic(command, target, client, topic, partition, partitions, true);
}

bool cli_set(const struct cli_command *command, struct flotilla_options *options, const char *name,
             const char *value)
{
    char error[ERROR_SIZE] = "";
    int status = flotilla_options_set(options, name, value, error, sizeof(error));
    if (status != 0) {
        cli_error(command, "%s", error[0] != 0 ? error : flotilla_error_text(status));
    }
    return status == 0;
}

int cli_begin(const struct cli_command *command, struct cli_session *s, const struct cli_option *options,
              size_t count, int argc, char **argv, int min_rest, int max_rest)
{
    int status = cli_parse(command, options, count, argc, argv, &s->rest, min_rest, &s->rest_count, max_rest);
    if (status != CLI_OK) {
        return status;
    }

    return cli_open(command, s);
}

int cli_open(const struct cli_command *command, struct cli_session *s)
{
    struct flotilla_options *admin = flotilla_options_create();
    bool is_set = admin != NULL && cli_set(command, admin, "client.id", FRAME_ADMIN_CLIENT_ID);
    s->client = cli_connect(command, &s->target, is_set ? admin : NULL);
    flotilla_options_destroy(admin);
    wait_begin(&s->target);
    return s->client != NULL ? CLI_OK : CLI_USAGE;
}

int cli_end(const struct cli_command *command, struct cli_session *s, int status)
{
    wait_end();
    flotilla_client_destroy(s->client);
    s->client = NULL;
    status = status != 0 ? cli_failed(command, &s->target, status, s->error.message) : CLI_OK;
    explicit_bzero(s->target.profile.password, sizeof(s->target.profile.password));
    return status;
}

json_t *cli_json_text(const char *text)
{
    json_t *string = json_string(text);
    if (string != NULL) {
        return string;
    }
    char *ascii = memory_strdup(text);
    for (char *c = ascii; *c != '\0'; c++) {
        *c = isascii(*c) ? *c : '?';
    }
    string = json_string(ascii);
    free(ascii);
    return string;
}

json_t *cli_json_number(int64_t number)
{
    return number >= 0 ? json_integer((json_int_t)number) : json_null();
}

void cli_print_json(json_t *root)
{
    json_dumpf(root, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(root);
}
