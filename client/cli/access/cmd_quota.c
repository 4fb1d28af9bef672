/* The `flotilla quota` commands: set, list and delete. */
#include "client/cli/access/report.h"
#include "client/cli/commands/commands.h"

#include <string.h>

enum { KEEP = -1 }; /* Leaves a limit as it is. */

struct entity_options {
    const char *client_id;
    bool default_user, default_client_id;
};

/* clang-format off */
#define ENTITY_OPTIONS(o)                                                                                    \
    {"client-id", 0, CLI_TEXT, &(o).client_id, "ID", "the clients with this client id", 0, 0},               \
    {"default-user", 0, CLI_FLAG, &(o).default_user, NULL, "each user without a quota of its own", 0, 0},    \
    {"default-client-id", 0, CLI_FLAG, &(o).default_client_id, NULL,                                         \
     "each client id without a quota of its own", 0, 0}
/* clang-format on */

/* Returns false after printing an error if the options do not name one set of clients. */
static bool check_entity(const struct cli_command *self, const struct cli_session *s,
                         const struct entity_options *o)
{
    const char *problem = NULL;
    if (s->rest_count > 0 && o->default_user) {
        problem = "give either a user or --default-user";
    } else if (o->client_id != NULL && o->default_client_id) {
        problem = "give either --client-id or --default-client-id";
    } else if (s->rest_count == 0 && !o->default_user && o->client_id == NULL && !o->default_client_id) {
        problem = "name the clients with a user, --client-id, --default-user or --default-client-id";
    }
    if (problem != NULL) {
        cli_error(self, "%s", problem);
    }
    return problem == NULL;
}

static const char *user_of(const struct cli_session *s)
{
    return s->rest_count > 0 ? s->rest[0] : NULL;
}

/* Returns a quota as the operations write it. It lacks the limits that are KEEP. */
static json_t *quota_of(const struct cli_session *s, const struct entity_options *o, int64_t produce,
                        int64_t fetch)
{
    return json_pack("{ss* so* ss* so* so* so*}", "user", user_of(s), "default_user",
                     o->default_user ? json_true() : NULL, "client_id", o->client_id, "default_client_id",
                     o->default_client_id ? json_true() : NULL, "produce_bytes_per_s",
                     produce != KEEP ? json_integer(produce) : NULL, "fetch_bytes_per_s",
                     fetch != KEEP ? json_integer(fetch) : NULL);
}

/* Ends a change that has returned `rc` and `result`. The text shows `quota`. Returns the exit status. */
static int end_change(const struct cli_command *self, struct cli_session *s, int rc, json_t *result,
                      const char *verb, json_t *quota)
{
    int status = cli_end(self, s, rc);
    json_t *items = json_pack("[O*]", quota);
    if (status < 0 && s->target.json) {
        cli_print_json(json_incref(result));
    } else if (status < 0) {
        printf("%s quota\n", verb);
        cli_print_table(items, quota_columns);
    }
    json_decref(items);
    json_decref(result);
    return status < 0 ? CLI_OK : status;
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct entity_options entity = {0};
    int64_t produce = KEEP, fetch = KEEP;
    struct cli_option options[] = {
        {"produce", 0, CLI_SIZE, &produce, "SIZE", "bytes per second that each node accepts, such as 10MiB",
         1, INT64_MAX},
        {"fetch", 0, CLI_SIZE, &fetch, "SIZE", "bytes per second that each node delivers", 1, INT64_MAX},
        ENTITY_OPTIONS(entity),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status >= 0) {
        return status;
    }
    if (produce == KEEP && fetch == KEEP) {
        cli_error(self, "nothing to set: give --produce or --fetch");
        return CLI_USAGE;
    }
    if (s.rest_count > 0 && strcmp(s.rest[0], "*") == 0) {
        cli_error(self, "quotas have no wildcard; use --default-user to limit every user");
        return CLI_USAGE;
    }
    status = check_entity(self, &s, &entity) ? cli_open(self, &s) : CLI_USAGE;
    if (status >= 0) {
        return status;
    }
    json_t *result;
    int rc = access_change(&s, "alterQuota", quota_of(&s, &entity, produce, fetch), &result);
    if (rc == 0 && s.rest_count > 0) {
        report_unknown_user(&s, s.rest[0]);
    }
    return end_change(self, &s, rc, result, "set", cli_member(result, "quota"));
}

static int list_quotas(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list = {
        "listQuotas", {"user"}, .is_paged = true, .columns = quota_columns, .text = "no quotas"};
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    return status >= 0 ? status : cli_finish_operation(self, &s, &list, json_object());
}

/* Removes one or both limits. The search comes first, because a removal also succeeds if there is nothing to
 * remove. Returns the exit status. */
static int remove_limits(const struct cli_command *self, struct cli_session *s,
                         const struct entity_options *o, bool produce, bool fetch)
{
    json_t *list, *stored, *removed = NULL, *result = NULL;
    int rc = cli_call_all(s, "listQuotas", json_pack("{ss*}", "user", user_of(s)), &list);
    for (size_t i = 0; (stored = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        int64_t produce_limit = cli_member_integer(stored, "produce_bytes_per_s");
        int64_t fetch_limit = cli_member_integer(stored, "fetch_bytes_per_s");
        json_t *wanted = quota_of(s, o, produce_limit, fetch_limit);
        if (removed == NULL && json_equal(stored, wanted) &&
            ((produce && produce_limit > 0) || (fetch && fetch_limit > 0))) {
            removed = quota_of(s, o, produce ? produce_limit : KEEP, fetch ? fetch_limit : KEEP);
        }
        json_decref(wanted);
    }
    if (removed != NULL) {
        rc = access_change(s, "alterQuota", quota_of(s, o, produce ? 0 : KEEP, fetch ? 0 : KEEP), &result);
    } else if (rc == 0) {
        snprintf(CLI_ERROR(*s), "there is no such quota. List quotas with `flotilla quota list`");
        rc = FLOTILLA_ERR_NOT_FOUND;
    }
    int status = end_change(self, s, rc, result, "deleted", removed);
    json_decref(removed);
    json_decref(list);
    return status;
}

static int delete_quota(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct entity_options entity = {0};
    bool produce = false, fetch = false;
    struct cli_option options[] = {
        {"produce", 0, CLI_FLAG, &produce, NULL, "remove only the produce limit", 0, 0},
        {"fetch", 0, CLI_FLAG, &fetch, NULL, "remove only the fetch limit", 0, 0},
        ENTITY_OPTIONS(entity),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status < 0) {
        status = check_entity(self, &s, &entity) ? cli_open(self, &s) : CLI_USAGE;
    }
    return status >= 0 ? status : remove_limits(self, &s, &entity, produce || !fetch, fetch || !produce);
}

const struct cli_command quota_commands[] = {
    {
        .name = "quota set",
        .arguments = "[USER]",
        .summary = "Limit the throughput of a user, a client id, or both",
        .examples = "  flotilla quota set checkout --produce 10MiB --fetch 50MiB\n"
                    "  flotilla quota set billing --client-id backfill --fetch 1MiB\n"
                    "  flotilla quota set --default-user --produce 5MiB",
        .run = set,
    },
    {
        .name = "quota list",
        .arguments = "[USER]",
        .summary = "List all quotas, or those that name a user",
        .examples = "  flotilla quota list\n  flotilla quota list checkout --json",
        .run = list_quotas,
    },
    {
        .name = "quota delete",
        .arguments = "[USER]",
        .summary = "Remove a quota, or one of its limits",
        .examples = "  flotilla quota delete checkout\n  flotilla quota delete --default-user --produce",
        .run = delete_quota,
    },
    {0},
};
