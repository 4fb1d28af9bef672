/* Creates clients for commands and turns library errors into messages and exit statuses. */
#include "client/cli/util/connect.h"

#include "proto/frame.h"
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { ERROR_SIZE = 512, LEADER_TIMEOUT_MS = 1000 };

static char waiting_notice[256]; /* Formatted in advance, because a signal handler cannot call snprintf. */

const char *cli_bootstrap(const struct cli_target *target)
{
    const char *environment = getenv("FLOTILLA_BOOTSTRAP");
    if (target->bootstrap != NULL) {
        return target->bootstrap;
    }
    return environment != NULL && environment[0] != 0 ? environment : "127.0.0.1:9192";
}

struct flotilla_client *cli_connect(const struct cli_command *command, const struct cli_target *target,
                                    const struct flotilla_options *options)
{
    struct flotilla_client *client = NULL;
    char error[ERROR_SIZE] = "";
    int status = flotilla_client_create(&client, cli_bootstrap(target), options, error, sizeof(error));
    if (status != 0) {
        cli_error(command, "%s", error[0] != 0 ? error : flotilla_error_text(status));
        return NULL;
    }
    return client;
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
    case FLOTILLA_ERR_TIMED_OUT:
        cli_error(command, "%s", text);
        return CLI_UNREACHABLE;
    case FLOTILLA_ERR_UNKNOWN_TOPIC:
        cli_error(command,
                  "%s. List topics with `flotilla topic list`, or create one with `flotilla topic create`",
                  text);
        return CLI_FAILED;
    case FLOTILLA_ERR_UNKNOWN_GROUP:
        cli_error(command, "%s. List groups with `flotilla group list`", text);
        return CLI_FAILED;
    default:
        cli_error(command, "%s", text);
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
            cli_error(command, "%s/%zu cannot be reached yet, still trying: %s", info->name, i, error);
            return;
        }
    }
}

int cli_find_topic(const struct cli_command *command, const struct cli_target *target,
                   struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions)
{
    char error[ERROR_SIZE] = "";
    const struct flotilla_topic_info *info = NULL;
    wait_begin(target);
    int status = flotilla_topic_describe(client, topic, (int)target->timeout_ms, &info, error, sizeof(error));
    wait_end();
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
    if (status >= 0) {
        return status;
    }
    struct flotilla_options *admin = flotilla_options_create();
    bool is_set = admin != NULL && cli_set(command, admin, "client.id", FRAME_ADMIN_CLIENT_ID);
    s->client = cli_connect(command, &s->target, is_set ? admin : NULL);
    flotilla_options_destroy(admin);
    wait_begin(&s->target);
    return s->client != NULL ? -1 : CLI_USAGE;
}

int cli_end(const struct cli_command *command, struct cli_session *s, int status)
{
    wait_end();
    flotilla_client_destroy(s->client);
    s->client = NULL;
    return status != 0 ? cli_failed(command, &s->target, status, s->error) : -1;
}

void cli_print_json(json_t *root)
{
    json_dumpf(root, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(root);
}
