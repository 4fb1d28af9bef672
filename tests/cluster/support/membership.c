/* Changes a scenario's set of nodes. */
#include "tests/cluster/support/membership.h"
#include "client/cli/util/operation.h"

#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { TIMEOUT_MS = 180000, PROGRESS_INTERVAL_MS = TIMEOUT_MS / 2 };

static void append_login(const struct client_profile *profile, FILE *command)
{
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const char *value = client_profile_get(profile, &client_profile_fields[i]);
        if (value[0] != '\0')
            fprintf(command, "%s='%s' ", client_profile_fields[i].variable, value);
    }
}

/* Waits until the command has closed its output. The duration of moves depends on the machine, so only a lack
 * of progress is a failure. A command that still runs then ends when the harness stops the nodes. */
static void await_command(struct scenario *s, FILE *output, const char *line)
{
    int64_t previous = INT64_MAX;
    while (poll(&(struct pollfd){.fd = fileno(output)}, 1, PROGRESS_INTERVAL_MS) == 0) {
        struct error error = {0};
        json_t *report;
        int status = cli_client_call(s->client, "getMoves", json_object(), false, PROGRESS_INTERVAL_MS,
                                     &report, &error);
        int64_t remaining =
            cli_member_integer(report, "moving.count") + cli_member_integer(report, "queued.count");
        if (status != 0 || remaining >= previous)
            fail_msg("%s makes no progress; the nodes' logs are in %s:\n%s", line, s->cluster.directory,
                     status != 0 ? error.message : json_dumps(report, 0));
        previous = remaining;
        json_decref(report);
    }
}

/* `error` is NULL if the command must succeed. */
static void run_command(struct scenario *s, const char *error, const char *arguments)
{
    char program[4200], bootstrap[256], output[4096], *line = NULL;
    size_t size;
    local_program("flotilla", program, sizeof(program));
    local_bootstrap(&s->cluster, bootstrap, sizeof(bootstrap));
    FILE *command = open_memstream(&line, &size);
    assert_non_null(command);
    append_login(&s->admin, command);
    fprintf(command, "'%s' </dev/null 2>&1 %s --bootstrap %s", program, arguments, bootstrap);
    fclose(command);
    FILE *pipe = popen(line, "r");
    assert_non_null(pipe);
    await_command(s, pipe, line);
    output[fread(output, 1, sizeof(output) - 1, pipe)] = '\0';
    while (fgetc(pipe) != EOF)
        ;
    bool has_failed = pclose(pipe) != 0;
    if (error != NULL && (!has_failed || strstr(output, error) == NULL))
        fail_msg("%s did not fail with \"%s\":\n%s", line, error, output);
    if (error == NULL && has_failed)
        fail_msg("%s failed; the nodes' logs are in %s:\n%s", line, s->cluster.directory, output);
    free(line);
}

void scenario_command(struct scenario *s, const char *format, ...)
{
    char arguments[8192];
    va_list list;
    va_start(list, format);
    vsnprintf(arguments, sizeof(arguments), format, list);
    va_end(list);
    run_command(s, NULL, arguments);
}

void scenario_command_fails(struct scenario *s, const char *error, const char *arguments)
{
    run_command(s, error, arguments);
}

unsigned scenario_add_node(struct scenario *s, const char *host, unsigned replaces)
{
    if (!local_add_node(&s->cluster, host, replaces))
        fail_msg("%s", s->cluster.error);
    unsigned node = s->cluster.count;
    scenario_start_node(s, node);
    if (!local_wait_joined(&s->cluster, node, TIMEOUT_MS))
        fail_msg("%s", s->cluster.error);
    return node;
}

void scenario_wait_retired(struct scenario *s, unsigned node)
{
    if (!local_wait_down(&s->cluster, node, TIMEOUT_MS))
        fail_msg("node %u was decommissioned, but still runs; its log is in %s", node, s->cluster.directory);
    s->cluster.nodes[node - 1].is_retired = true;
}

struct lost_node {
    struct scenario *scenario;
    unsigned node;
};

static bool is_reported_down(void *data)
{
    const struct lost_node *lost = data;
    json_t *cluster, *node;
    size_t i;
    cli_cluster_status(lost->scenario->client, 2000, &cluster, NULL);
    bool is_down = cli_member_integer(cluster, "controller") > 0;
    json_array_foreach(cli_member(cluster, "nodes"), i, node) is_down &=
        cli_member_integer(node, "id") != lost->node || !cli_member_is_true(node, "alive");
    json_decref(cluster);
    return is_down;
}

void scenario_lose_node(struct scenario *s, unsigned node)
{
    scenario_kill(s, node);
    s->cluster.nodes[node - 1].is_retired = true;
    wait_until(is_reported_down, &(struct lost_node){s, node}, TIMEOUT_MS,
               "the cluster reports the node as down");
}

void scenario_wait_balanced(struct scenario *s)
{
    scenario_command(s, "cluster moves --wait");
    scenario_wait_settled(s);
}
