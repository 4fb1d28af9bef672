/* The `flotilla quota` commands: set, list, delete and assign. */
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"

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

enum { PRODUCE, FETCH, STORAGE, LIMITS };
static const char *const limit_names[LIMITS] = {"produce_bytes_per_s", "fetch_bytes_per_s", "storage_bytes"};

/* Returns a quota as the operations write it. It lacks the limits that are KEEP. */
static json_t *quota_of(const struct cli_session *s, const struct entity_options *o,
                        const int64_t limits[LIMITS])
{
    json_t *quota = json_pack("{ss* so* ss* so*}", "user", user_of(s), "default_user",
                              o->default_user ? json_true() : NULL, "client_id", o->client_id,
                              "default_client_id", o->default_client_id ? json_true() : NULL);
    for (size_t i = 0; i < LIMITS; i++) {
        if (limits[i] != KEEP) {
            json_object_set_new(quota, limit_names[i], json_integer(limits[i]));
        }
    }
    return quota;
}

/* Ends a change that has returned `rc` and `result`. The text shows `quota`. Returns the exit status. */
static int end_change(const struct cli_command *self, struct cli_session *s, int rc, json_t *result,
                      const char *verb, json_t *quota)
{
    int status = cli_end(self, s, rc);
    json_t *items = json_pack("[O*]", quota);
    if (status == CLI_OK && s->target.json) {
        cli_print_json(json_incref(result));
    } else if (status == CLI_OK) {
        printf("%s quota\n", verb);
        cli_print_table(items, quota_columns);
    }
    json_decref(items);
    json_decref(result);
    return status;
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct entity_options entity = {0};
    int64_t limits[LIMITS] = {KEEP, KEEP, KEEP};
    struct cli_option options[] = {
        {"produce", 0, CLI_SIZE, &limits[PRODUCE], "SIZE",
         "bytes per second that each node accepts, such as 10MiB", 1, INT64_MAX},
        {"fetch", 0, CLI_SIZE, &limits[FETCH], "SIZE", "bytes per second that each node delivers", 1,
         INT64_MAX},
        {"storage", 0, CLI_SIZE, &limits[STORAGE], "SIZE",
         "disk space of the user's topics and queues, with all replicas", 1, INT64_MAX},
        ENTITY_OPTIONS(entity),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status != CLI_OK) {
        return status;
    }

    if (limits[PRODUCE] == KEEP && limits[FETCH] == KEEP && limits[STORAGE] == KEEP) {
        cli_error(self, "nothing to set: give --produce, --fetch or --storage");
        return CLI_USAGE;
    }
    if (s.rest_count > 0 && strcmp(s.rest[0], "*") == 0) {
        cli_error(self, "quotas have no wildcard; use --default-user to limit every user");
        return CLI_USAGE;
    }
    status = check_entity(self, &s, &entity) ? cli_open(self, &s) : CLI_USAGE;
    if (status != CLI_OK) {
        return status;
    }

    json_t *result;
    int rc = access_change(&s, "alterQuota", quota_of(&s, &entity, limits), &result);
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
    if (status != CLI_OK) {
        return status;
    }

    return cli_finish_operation(self, &s, &list, json_object());
}

/* Removes the selected limits, or all if none is selected. The search comes first, because a removal also
 * succeeds if there is nothing to remove. Returns the exit status. */
static int remove_limits(const struct cli_command *self, struct cli_session *s,
                         const struct entity_options *o, const bool selected[LIMITS])
{
    json_t *list, *stored, *removed = NULL, *result = NULL;
    int64_t zeros[LIMITS], former[LIMITS];
    bool removes_all = !selected[PRODUCE] && !selected[FETCH] && !selected[STORAGE];
    int rc = cli_call_all(s, "listQuotas", json_pack("{ss*}", "user", user_of(s)), &list);
    for (size_t i = 0; removed == NULL && (stored = json_array_get(cli_member(list, "items"), i)) != NULL;
         i++) {
        json_t *wanted = quota_of(s, o, (const int64_t[]){KEEP, KEEP, KEEP}), *entity = json_copy(stored);
        bool has_limit = false;
        json_object_del(entity, "storage_used_bytes");
        for (size_t k = 0; k < LIMITS; k++) {
            zeros[k] = removes_all || selected[k] ? 0 : KEEP;
            former[k] = zeros[k] == 0 ? cli_member_integer(stored, limit_names[k]) : KEEP;
            has_limit |= former[k] > 0;
            json_object_del(entity, limit_names[k]);
        }
        if (has_limit && json_equal(entity, wanted)) {
            removed = quota_of(s, o, former);
        }
        json_decref(entity);
        json_decref(wanted);
    }
    if (removed != NULL) {
        rc = access_change(s, "alterQuota", quota_of(s, o, zeros), &result);
    } else if (rc == 0) {
        rc = error_set(&s->error, FLOTILLA_ERR_NOT_FOUND,
                       "there is no such quota. List quotas with `flotilla quota list`");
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
    bool selected[LIMITS] = {false};
    struct cli_option options[] = {
        {"produce", 0, CLI_FLAG, &selected[PRODUCE], NULL, "remove only the produce limit", 0, 0},
        {"fetch", 0, CLI_FLAG, &selected[FETCH], NULL, "remove only the fetch limit", 0, 0},
        {"storage", 0, CLI_FLAG, &selected[STORAGE], NULL, "remove only the storage limit", 0, 0},
        ENTITY_OPTIONS(entity),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = check_entity(self, &s, &entity) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status != CLI_OK) {
        return status;
    }

    return remove_limits(self, &s, &entity, selected);
}

static int assign(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *topic = NULL, *queue = NULL, *vhost = NULL;
    bool has_no_owner = false;
    struct cli_option options[] = {
        {"topic", 't', CLI_TEXT, &topic, "NAME", "the topic", 0, 0},
        {"queue", 0, CLI_TEXT, &queue, "NAME", "the queue", 0, 0},
        {"vhost", 0, CLI_TEXT, &vhost, "VHOST", "the queue's virtual host", 0, 0},
        {"no-owner", 0, CLI_FLAG, &has_no_owner, NULL, "exempt it from all storage quotas", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && ((topic == NULL) == (queue == NULL) || has_no_owner == (s.rest_count > 0))) {
        cli_error(self, "give a user or --no-owner, and either --topic or --queue");
        return CLI_USAGE;
    }
    if (status == CLI_OK) {
        status = cli_open(self, &s);
    }
    if (status != CLI_OK) {
        return status;
    }

    json_t *result;
    int rc = access_change(
        &s, "assignOwner",
        json_pack("{ss* ss* ss* ss*}", "user", user_of(&s), "topic", topic, "queue", queue, "vhost", vhost),
        &result);
    if (rc == 0 && s.rest_count > 0) {
        report_unknown_user(&s, s.rest[0]);
    }
    status = cli_end(self, &s, rc);
    if (status == CLI_OK && s.target.json) {
        cli_print_json(json_incref(result));
    } else if (status == CLI_OK) {
        printf("changed the owner of %s\n", topic != NULL ? topic : queue);
    }
    json_decref(result);
    return status;
}

const struct cli_command quota_commands[] = {
    {
        .name = "quota set",
        .arguments = "[USER]",
        .summary = "Limit the throughput of clients, or a user's disk space",
        .examples = "  flotilla quota set checkout --produce 10MiB --fetch 50MiB\n"
                    "  flotilla quota set billing --client-id backfill --fetch 1MiB\n"
                    "  flotilla quota set --default-user --produce 5MiB\n"
                    "  flotilla quota set checkout --storage 30GiB",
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
    {
        .name = "quota assign",
        .arguments = "[USER]",
        .summary = "Charge a topic or a queue to a user's storage quota",
        .examples = "  flotilla quota assign checkout --topic orders\n  flotilla quota assign --no-owner "
                    "--queue jobs",
        .run = assign,
    },
    {0},
};
