/* The `flotilla quota` commands: set, list and delete. */
#include "client/cli/access/report.h"
#include "client/cli/commands/commands.h"

#include <string.h>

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

static enum flotilla_quota_scope scope_of(const char *name, bool is_default)
{
    return name != NULL ? FLOTILLA_QUOTA_NAMED : is_default ? FLOTILLA_QUOTA_DEFAULT : FLOTILLA_QUOTA_UNUSED;
}

/* Fills the scopes and names of `quota`. Returns false after printing an error. */
static bool select_entity(const struct cli_command *self, const struct cli_session *s,
                          const struct entity_options *o, struct flotilla_quota *quota)
{
    const char *problem = NULL;
    quota->user = s->rest_count > 0 ? s->rest[0] : NULL;
    quota->user_scope = scope_of(quota->user, o->default_user);
    quota->client_id = o->client_id;
    quota->client_id_scope = scope_of(o->client_id, o->default_client_id);
    if (quota->user != NULL && o->default_user) {
        problem = "give either a user or --default-user";
    } else if (o->client_id != NULL && o->default_client_id) {
        problem = "give either --client-id or --default-client-id";
    } else if (quota->user_scope == FLOTILLA_QUOTA_UNUSED &&
               quota->client_id_scope == FLOTILLA_QUOTA_UNUSED) {
        problem = "name the clients with a user, --client-id, --default-user or --default-client-id";
    }
    if (problem != NULL) {
        cli_error(self, "%s", problem);
    }
    return problem == NULL;
}

static bool same_name(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

/* Returns the stored quota for the same clients as `wanted`, or NULL. */
static const struct flotilla_quota *find_quota(const struct flotilla_quotas *list,
                                               const struct flotilla_quota *wanted)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_quota *q = list->quotas[i];
        if (q->user_scope == wanted->user_scope && q->client_id_scope == wanted->client_id_scope &&
            same_name(q->user, wanted->user) && same_name(q->client_id, wanted->client_id)) {
            return q;
        }
    }
    return NULL;
}

/* Prints the limits that a command has set or deleted. */
static void print_change(const struct cli_session *s, const char *verb, const struct flotilla_quota *quota)
{
    const struct flotilla_quotas one = {&quota, 1};
    if (s->target.json) {
        cli_print_json(json_pack("{s:b, s:o}", verb, true, "quotas", report_quotas_json(&one, NULL)));
    } else {
        printf("%s quota\n", verb);
        report_quotas(&one, NULL);
    }
}

/* Returns the exit status. */
static int set_and_print(const struct cli_command *self, struct cli_session *s,
                         const struct flotilla_quota *quota)
{
    const struct flotilla_quotas *list = NULL;
    int rc = report_change(s, flotilla_quota_set(s->client, quota, (int)s->target.timeout_ms, CLI_ERROR(*s)));
    if (rc == 0 && quota->user != NULL) {
        report_unknown_user(s, quota->user);
    }
    if (rc == 0) {
        /* The stored quota also shows the limit that the command has kept. */
        flotilla_quota_list(s->client, (int)s->target.timeout_ms, &list, NULL, 0);
    }
    int status = cli_end(self, s, rc);
    if (status >= 0) {
        return status;
    }
    const struct flotilla_quota *stored = list != NULL ? find_quota(list, quota) : NULL;
    print_change(s, "set", stored != NULL ? stored : quota);
    flotilla_result_free(list);
    return CLI_OK;
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct entity_options entity = {0};
    struct flotilla_quota quota = {.produce_bytes_per_s = FLOTILLA_QUOTA_KEEP,
                                   .fetch_bytes_per_s = FLOTILLA_QUOTA_KEEP};
    struct cli_option options[] = {
        {"produce", 0, CLI_SIZE, &quota.produce_bytes_per_s, "SIZE",
         "bytes per second that each node accepts, such as 10MiB", 1, INT64_MAX},
        {"fetch", 0, CLI_SIZE, &quota.fetch_bytes_per_s, "SIZE", "bytes per second that each node delivers",
         1, INT64_MAX},
        ENTITY_OPTIONS(entity),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status >= 0) {
        return status;
    }
    if (quota.produce_bytes_per_s == FLOTILLA_QUOTA_KEEP && quota.fetch_bytes_per_s == FLOTILLA_QUOTA_KEEP) {
        cli_error(self, "nothing to set: give --produce or --fetch");
        return CLI_USAGE;
    }
    if (s.rest_count > 0 && strcmp(s.rest[0], "*") == 0) {
        cli_error(self, "quotas have no wildcard; use --default-user to limit every user");
        return CLI_USAGE;
    }
    status = select_entity(self, &s, &entity, &quota) ? cli_open(self, &s) : CLI_USAGE;
    return status >= 0 ? status : set_and_print(self, &s, &quota);
}

static int list_quotas(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_quotas *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    if (status < 0) {
        status =
            cli_end(self, &s, flotilla_quota_list(s.client, (int)s.target.timeout_ms, &list, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    const char *user = s.rest_count > 0 ? s.rest[0] : NULL;
    if (s.target.json) {
        cli_print_json(report_quotas_json(list, user));
    } else if (!report_quotas(list, user)) {
        puts("no quotas");
    }
    flotilla_result_free(list);
    return CLI_OK;
}

/* Removes the limits that are 0 in `change`, and stores their previous values in `removed`. Returns 0 or a
 * library error. */
static int remove_limits(struct cli_session *s, const struct flotilla_quota *change,
                         struct flotilla_quota *removed)
{
    const struct flotilla_quotas *list;
    int rc = flotilla_quota_list(s->client, (int)s->target.timeout_ms, &list, CLI_ERROR(*s));
    if (rc != 0) {
        return rc;
    }
    const struct flotilla_quota *stored = find_quota(list, change);
    *removed = *change;
    if (stored != NULL && change->produce_bytes_per_s == 0) {
        removed->produce_bytes_per_s = stored->produce_bytes_per_s;
    }
    if (stored != NULL && change->fetch_bytes_per_s == 0) {
        removed->fetch_bytes_per_s = stored->fetch_bytes_per_s;
    }
    flotilla_result_free(list);
    if (removed->produce_bytes_per_s <= 0 && removed->fetch_bytes_per_s <= 0) {
        snprintf(CLI_ERROR(*s), "there is no such quota. List quotas with `flotilla quota list`");
        return FLOTILLA_ERR_NOT_FOUND;
    }
    return report_change(s, flotilla_quota_set(s->client, change, (int)s->target.timeout_ms, CLI_ERROR(*s)));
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
    struct flotilla_quota change = {.produce_bytes_per_s = fetch && !produce ? FLOTILLA_QUOTA_KEEP : 0,
                                    .fetch_bytes_per_s = produce && !fetch ? FLOTILLA_QUOTA_KEEP : 0};
    struct flotilla_quota removed;
    if (status < 0) {
        status = select_entity(self, &s, &entity, &change) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status < 0) {
        status = cli_end(self, &s, remove_limits(&s, &change, &removed));
    }
    if (status >= 0) {
        return status;
    }
    print_change(&s, "deleted", &removed);
    return CLI_OK;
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
