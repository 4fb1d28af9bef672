#include "client/cli/usage/removals.h"

#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"
#include "proto/error.h"
#include <inttypes.h>

enum { CHANGES_PER_CALL = 1000 };

json_t *removals_change(const struct cli_session *s, const char *action, const char *kind, json_t *settings)
{
    return json_pack("[{ss ss ss* ss so*}]", "action", action, "kind", kind, "vhost", s->target.vhost, "name",
                     s->rest[0], "settings", settings);
}

static void print_retry_changes(const json_t *result)
{
    const int64_t further = cli_member_integer(result, "further_retry_changes");
    json_t *item;
    for (size_t i = 0; (item = json_array_get(cli_member(result, "retry_changes"), i)) != NULL; i++)
        cli_line(stderr, "on failure in %s: %s", cli_member_text(item, "queue"),
                 cli_member_text(item, "on_failure"));
    if (further > 0)
        cli_line(stderr, "This changes the retries of %" PRId64 " further queue%s.", further,
                 further == 1 ? "" : "s");
}

static bool warn(struct cli_session *s, json_t *changes)
{
    json_t *result = NULL, *item;
    int rc = cli_call(s, "previewRemovals", json_pack("{so}", "changes", changes), &result);
    /* The change itself reports these errors. */
    bool is_unknown = rc != 0 && rc != ERR_INVALID_CONFIG && rc != ERR_INVALID_ARGUMENT;
    int64_t further = cli_member_integer(result, "unknown_queues");
    size_t count = 0;
    if (!s->target.json)
        print_retry_changes(result);
    for (; (item = json_array_get(cli_member(result, "items"), count)) != NULL; count++)
        cli_line(stderr, "%s", cli_member_text(item, "text"));
    if (further > 0)
        cli_line(stderr, "This may remove an unknown number of messages in %" PRId64 " further queue%s.",
                 further, further == 1 ? "" : "s");
    if (is_unknown)
        cli_line(stderr, "It is unknown whether this removes messages: %s", s->error.message);
    json_decref(result);
    return count > 0 || further > 0 || is_unknown;
}

bool removals_warn(struct cli_session *s, json_t *changes)
{
    bool has_warned = false;
    for (size_t i = 0; i < json_array_size(changes);) {
        json_t *part = json_array();
        while (i < json_array_size(changes) && json_array_size(part) < CHANGES_PER_CALL)
            json_array_append(part, json_array_get(changes, i++));
        has_warned |= warn(s, part);
    }
    json_decref(changes);
    return has_warned;
}

int removals_ask(const struct cli_command *command, bool yes)
{
    if (!deletion_asks(yes) || deletion_continues())
        return CLI_OK;
    cli_error(command, "nothing was changed; --yes skips the question");
    return CLI_FAILED;
}

int removals_confirm(const struct cli_command *command, struct cli_session *s, json_t *changes, bool yes)
{
    /* A missing cluster or a failed login must not take a second timeout. */
    int rc = cli_call(s, "whoami", json_object(), NULL);
    if (rc != 0) {
        json_decref(changes);
        return cli_end(command, s, rc);
    }
    int status = removals_warn(s, changes) ? removals_ask(command, yes) : CLI_OK;
    if (status != CLI_OK)
        (void)cli_end(command, s, 0);
    return status;
}
