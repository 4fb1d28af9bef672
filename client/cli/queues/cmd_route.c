/* The `flotilla route` commands: list and adopt. */
#include "client/cli/queues/routes.h"
#include "client/cli/queues/session.h"
#include <string.h>

static int list(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list_routes = {"listRoutes", .is_paged = true, .columns = route_columns,
                                                     .text = "no routes"};
    struct cli_session s = CLI_SESSION;
    const char *owner = NULL;
    bool is_stopped = false;
    struct cli_option options[] = {
        {"owner", 0, CLI_TEXT, &owner, "USER", "only the routes of this user, who may have been deleted", 0,
         0},
        {"stopped", 0, CLI_FLAG, &is_stopped, NULL, "only the routes that are stopped", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(
        self, &s, &list_routes,
        json_pack("{ss* ss*}", "owner", owner, "state", is_stopped ? "stopped" : NULL));
}

/* Takes over `arguments`, and adds them to `adopted` after a success. Returns 0 or a library error. */
static int adopt_one(struct cli_session *s, json_t *arguments, json_t *adopted)
{
    int rc = cli_call(s, "adoptRoute", json_incref(arguments), NULL);
    const char *queue = cli_member_text(arguments, "queue"),
               *exchange = cli_member_text(arguments, "exchange");
    if (rc == 0)
        json_array_append(adopted, arguments);
    if (rc == 0 && !s->target.json && exchange[0] != '\0')
        cli_line(stdout, "adopted the subscription of %s to %s", queue, exchange);
    else if (rc == 0 && !s->target.json)
        cli_line(stdout, "adopted the webhook of %s", queue);
    json_decref(arguments);
    return rc;
}

/* One route that the user may not adopt must not keep the others stopped. Returns 0 or a library error. */
static int adopt_all_of(struct cli_session *s, const char *owner, json_t *adopted)
{
    json_t *routes, *r;
    int rc = cli_call_all(s, "listRoutes", json_pack("{ss}", "owner", owner), &routes), failure = 0;
    size_t failures = 0;
    for (size_t i = 0; (r = json_array_get(cli_member(routes, "items"), i)) != NULL; i++) {
        bool is_webhook = strcmp(cli_member_text(r, "kind"), "webhook") == 0;
        if (!is_webhook && strcmp(cli_member_text(r, "kind"), "subscription") != 0)
            continue;
        int status = adopt_one(s,
                               json_pack("{sO sO sO*}", "vhost", cli_member(r, "vhost"), "queue",
                                         cli_member(r, is_webhook ? "from" : "to"), "exchange",
                                         is_webhook ? NULL : cli_member(r, "from")),
                               adopted);
        if (status != 0) {
            cli_line(stderr, "%s", error_describe(&s->error));
            failure = status;
            failures++;
        }
    }
    json_decref(routes);
    if (failures > 0)
        return error_set(&s->error, failure, "%zu route%s of %s could not be adopted", failures,
                         plural(failures), owner);
    if (rc == 0 && json_array_size(adopted) == 0 && !s->target.json)
        cli_line(stdout, "%s has no webhook or subscription that you may describe", owner);
    return rc;
}

static int adopt(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *owner = NULL, *exchange = NULL;
    struct cli_option options[] = {
        {"exchange", 0, CLI_TEXT, &exchange, "TOPIC", "adopt the queue's subscription to this SNS topic", 0,
         0},
        {"owner", 0, CLI_TEXT, &owner, "USER", "adopt all webhooks and subscriptions of this user", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && (owner != NULL ? s.rest_count > 0 || exchange != NULL : s.rest_count == 0)) {
        cli_error(self, "name either a queue, or a user with --owner");
        return CLI_USAGE;
    }
    if (status != CLI_OK || (status = cli_open(self, &s)) != CLI_OK)
        return status;

    json_t *adopted = json_array();
    int rc = owner != NULL
                 ? adopt_all_of(&s, owner, adopted)
                 : adopt_one(&s, session_arguments(&s, "queue", json_pack("{ss*}", "exchange", exchange)),
                             adopted);
    status = cli_end(self, &s, rc);
    if (status == CLI_OK && s.target.json)
        cli_print_json(json_pack("{sO}", "adopted", adopted));
    json_decref(adopted);
    return status;
}

const struct cli_command route_commands[] = {
    {
        .name = "route list",
        .arguments = "",
        .summary = "List webhooks, subscriptions and other routes, with their owners",
        .examples = "  flotilla route list --stopped\n  flotilla route list --owner ada",
        .run = list,
    },
    {
        .name = "route adopt",
        .arguments = "[QUEUE]",
        .summary = "Become the owner of a webhook or a subscription, which resumes it",
        .examples = "  flotilla route adopt payouts\n"
                    "  flotilla route adopt invoices --exchange orders\n"
                    "  flotilla route adopt --owner ada",
        .run = adopt,
    },
    {0},
};
