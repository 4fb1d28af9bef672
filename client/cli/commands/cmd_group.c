/* The commands `flotilla group list`, `describe`, `members`, `remove` and `delete`. */
#include "client/cli/commands/commands.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/group_lag.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* ---- list ---- */

static json_t *info_json(const struct flotilla_group_info *g)
{
    return json_pack("{s:o, s:s, s:o, s:o, s:I, s:I}", "group", cli_json_text(g->group), "state", g->state,
                     "protocol", cli_json_text(g->protocol), "assignor", cli_json_text(g->assignor), "epoch",
                     (json_int_t)g->epoch, "members", (json_int_t)g->members);
}

static void print_groups_json(const struct flotilla_groups *list, const int64_t *lags)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++) {
        json_t *group = info_json(list->groups[i]);
        if (lags != NULL) {
            json_object_set_new(group, "lag", cli_json_number(lags[i]));
        }
        json_array_append_new(root, group);
    }
    cli_print_json(root);
}

static const char *or_dash(const char *text)
{
    return text[0] != 0 ? text : "-";
}

static void print_groups(const struct flotilla_groups *list, const int64_t *lags)
{
    static const char *const headings[] = {"GROUP",    "STATE", "MEMBERS", "PROTOCOL",
                                           "ASSIGNOR", "EPOCH", "LAG"};
    static const bool right[] = {false, false, true, false, false, true, true};
    struct cli_table *table = cli_table_create(headings, right, lags != NULL ? 7 : 6);
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_group_info *g = list->groups[i];
        cli_table_cell(table, "%s", g->group);
        cli_table_cell(table, "%s", or_dash(g->state));
        cli_table_cell(table, "%" PRIu32, g->members);
        cli_table_cell(table, "%s", or_dash(g->protocol));
        cli_table_cell(table, "%s", or_dash(g->assignor));
        cli_table_cell(table, "%" PRId64, g->epoch);
        if (lags != NULL) {
            cli_table_count(table, lags[i]);
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

/* Stores an array in `lags` that the caller frees. Returns 0 or a library error. */
static int fetch_lags(struct cli_session *s, const struct flotilla_groups *list, int64_t **lags)
{
    const struct flotilla_topics *topics = NULL;
    *lags = calloc(list->count + 1, sizeof(**lags));
    if (*lags == NULL) {
        abort();
    }
    int rc = flotilla_topic_measure(s->client, (int)s->target.timeout_ms, &topics, CLI_ERROR(*s));
    if (rc == 0) {
        rc = flotilla_group_lags(s->client, list, topics, (int)s->target.timeout_ms, *lags, CLI_ERROR(*s));
    }
    flotilla_result_free(topics);
    return rc;
}

static int list_groups(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool no_counts = false;
    struct cli_option options[] = {
        {"no-counts", 0, CLI_FLAG, &no_counts, NULL, "omit the lag, which is faster", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_groups *list = NULL;
    int64_t *lags = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status >= 0) {
        return status;
    }
    int rc = flotilla_group_list(s.client, (int)s.target.timeout_ms, &list, CLI_ERROR(s));
    status = cli_end(self, &s, rc == 0 && !no_counts ? fetch_lags(&s, list, &lags) : rc);
    if (status < 0) {
        s.target.json ? print_groups_json(list, lags) : print_groups(list, lags);
        status = CLI_OK;
    }
    free(lags);
    flotilla_result_free(list);
    return status;
}

/* ---- describe ---- */

static void print_lag_json(const struct flotilla_group_description *d, const struct group_lag *lag)
{
    json_t *root = info_json(d->info), *partitions = json_array();
    for (size_t i = 0; i < lag->count; i++) {
        const struct group_lag_row *r = &lag->rows[i];
        json_array_append_new(
            partitions, json_pack("{s:s, s:I, s:o, s:o, s:o, s:o, s:o, s:s, s:I, s:o}", "topic", r->topic,
                                  "partition", (json_int_t)r->partition, "committed",
                                  cli_json_number(r->committed), "end", cli_json_number(r->end), "lag",
                                  cli_json_number(group_lag_records(r)), "lag_ms", cli_json_number(r->lag_ms),
                                  "member", cli_json_text(r->owner != NULL ? r->owner->member_id : ""),
                                  "host", r->owner != NULL ? r->owner->host : "", "commit_time_ms",
                                  (json_int_t)r->commit_time_ms, "metadata", cli_json_text(r->metadata)));
    }
    json_object_set_new(root, "partitions", partitions);
    cli_print_json(root);
}

static void number_cell(struct cli_table *table, int64_t number)
{
    cli_table_cell(table, number >= 0 ? "%" PRId64 : "-", number);
}

static bool ends_with_uuid(const char *text, size_t size)
{
    static const char form[] = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    size_t length = sizeof(form) - 1;
    for (size_t i = 0; size >= length && i < length; i++) {
        char c = text[size - length + i];
        if (form[i] == 'x' ? !isxdigit((unsigned char)c) : c != '-') {
            return false;
        }
    }
    return size >= length;
}

/* Adds a cell with the owner's id. A trailing UUID is shortened to eight digits; `group members` shows the
 * full id. */
static void owner_cell(struct cli_table *table, const struct flotilla_group_member *owner)
{
    const char *name = owner == NULL                ? "-"
                       : owner->instance_id[0] != 0 ? owner->instance_id
                                                    : owner->member_id;
    size_t size = strlen(name);
    cli_table_cell(table, "%.*s", (int)(ends_with_uuid(name, size) ? size - 28 : size), name);
}

static void lag_row(struct cli_table *table, const struct group_lag_row *r, int64_t now_ms)
{
    char text[32];
    cli_table_cell(table, "%s", r->topic);
    cli_table_cell(table, "%" PRIu32, r->partition);
    number_cell(table, r->committed);
    cli_table_cell(table, "%s",
                   r->commit_time_ms > 0 ? cli_duration(text, sizeof(text), now_ms - r->commit_time_ms)
                                         : "-");
    number_cell(table, r->end);
    number_cell(table, group_lag_records(r));
    cli_table_cell(table, "%s", cli_duration(text, sizeof(text), r->lag_ms));
    owner_cell(table, r->owner);
    cli_table_cell(table, "%s", r->owner != NULL ? or_dash(r->owner->host) : "-");
    cli_table_cell(table, "%s", r->metadata);
}

static void print_lag(const struct flotilla_group_description *d, const struct group_lag *lag)
{
    static const char *const headings[] = {"TOPIC", "PARTITION", "COMMITTED", "COMMIT AGE", "END",
                                           "LAG",   "LAG TIME",  "OWNER",     "HOST",       "METADATA"};
    static const bool right[] = {false, true, true, true, true, true, true, false, false, false};
    char total[32];
    printf("group %s: %s, %" PRIu32 " member%s", d->info->group, or_dash(d->info->state), d->info->members,
           d->info->members == 1 ? "" : "s");
    printf(d->info->assignor[0] != 0 ? ", %s" : "%s", d->info->assignor);
    printf(", epoch %" PRId64 ", lag %s records\n\n", d->info->epoch,
           cli_count(total, sizeof(total), (uint64_t)group_lag_total(lag)));
    if (lag->count == 0) {
        printf("The group has no committed offsets and no assigned partitions.\n");
        return;
    }
    struct cli_table *table = cli_table_create(headings, right, 10);
    int64_t now_ms = cli_wall_ms();
    for (size_t i = 0; i < lag->count; i++) {
        lag_row(table, &lag->rows[i], now_ms);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_group_description *d = NULL;
    struct group_lag lag = {0};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status >= 0) {
        return status;
    }
    int rc = flotilla_group_describe(s.client, s.rest[0], (int)s.target.timeout_ms, &d, CLI_ERROR(s));
    if (rc == 0) {
        group_lag_measure(&lag, s.client, d, (int)s.target.timeout_ms);
    }
    status = cli_end(self, &s, rc);
    if (status < 0) {
        s.target.json ? print_lag_json(d, &lag) : print_lag(d, &lag);
        status = CLI_OK;
    }
    group_lag_close(&lag);
    flotilla_result_free(d);
    return status;
}

/* ---- members ---- */

/* Formats a sorted partition list with ranges, such as "orders 0-2,5 clicks 1". */
static void partitions_text(char *out, size_t size, const struct flotilla_partition *const *p, size_t count)
{
    size_t used = 0;
    out[0] = 0;
    for (size_t i = 0; i < count && used < size; i++) {
        bool same = i > 0 && strcmp(p[i]->topic, p[i - 1]->topic) == 0;
        size_t last = i;
        while (last + 1 < count && strcmp(p[last + 1]->topic, p[i]->topic) == 0 &&
               p[last + 1]->partition == p[last]->partition + 1) {
            last++;
        }
        used += (size_t)snprintf(out + used, size - used, "%s%s%s%" PRId32, same || i == 0 ? "" : " ",
                                 same ? "," : p[i]->topic, same ? "" : " ", p[i]->partition);
        if (last > i && used < size) {
            used += (size_t)snprintf(out + used, size - used, "-%" PRId32, p[last]->partition);
        }
        i = last;
    }
}

static void print_members(const struct flotilla_group_description *d)
{
    static const char *const headings[] = {"MEMBER", "INSTANCE",       "CLIENT",   "HOST",  "RACK",
                                           "EPOCH",  "LAST HEARTBEAT", "ASSIGNED", "TARGET"};
    static const bool right[] = {false, false, false, false, false, true, true, false, false};
    if (d->member_count == 0) {
        printf("group %s has no members\n", d->info->group);
        return;
    }
    struct cli_table *table = cli_table_create(headings, right, 9);
    for (size_t i = 0; i < d->member_count; i++) {
        const struct flotilla_group_member *m = d->members[i];
        char assigned[512], target[512];
        partitions_text(assigned, sizeof(assigned), m->assigned, m->assigned_count);
        partitions_text(target, sizeof(target), m->target, m->target_count);
        cli_table_cell(table, "%s", m->member_id);
        cli_table_cell(table, "%s", m->instance_id);
        cli_table_cell(table, "%s", or_dash(m->client_id));
        cli_table_cell(table, "%s", or_dash(m->host));
        cli_table_cell(table, "%s", m->rack);
        cli_table_cell(table, "%" PRId64, m->epoch);
        cli_table_cell(table, "%" PRIu64 " ms", m->heartbeat_age_ms);
        cli_table_cell(table, "%s", or_dash(assigned));
        cli_table_cell(table, "%s", strcmp(assigned, target) == 0 ? "" : target);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static json_t *partitions_json(const struct flotilla_partition *const *p, size_t count)
{
    json_t *array = json_array();
    for (size_t i = 0; i < count; i++) {
        json_array_append_new(
            array, json_pack("{s:s, s:I}", "topic", p[i]->topic, "partition", (json_int_t)p[i]->partition));
    }
    return array;
}

static void print_members_json(const struct flotilla_group_description *d)
{
    json_t *root = json_array();
    for (size_t i = 0; i < d->member_count; i++) {
        const struct flotilla_group_member *m = d->members[i];
        json_t *topics = json_array();
        for (size_t k = 0; k < m->topic_count; k++) {
            json_array_append_new(topics, json_string(m->topics[k]));
        }
        json_array_append_new(
            root, json_pack("{s:o, s:o, s:o, s:s, s:s, s:I, s:o, s:s, s:o, s:o, s:I}", "member",
                            cli_json_text(m->member_id), "instance", cli_json_text(m->instance_id), "client",
                            cli_json_text(m->client_id), "host", m->host, "rack", m->rack, "epoch",
                            (json_int_t)m->epoch, "topics", topics, "pattern", m->pattern, "assigned",
                            partitions_json(m->assigned, m->assigned_count), "target",
                            partitions_json(m->target, m->target_count), "heartbeat_age_ms",
                            (json_int_t)m->heartbeat_age_ms));
    }
    cli_print_json(root);
}

static int members(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_group_description *d = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0) {
        status =
            cli_end(self, &s,
                    flotilla_group_describe(s.client, s.rest[0], (int)s.target.timeout_ms, &d, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    s.target.json ? print_members_json(d) : print_members(d);
    flotilla_result_free(d);
    return CLI_OK;
}

/* ---- remove ---- */

static int remove_member(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 2, 2);
    if (status < 0) {
        status = cli_end(
            self, &s,
            flotilla_group_remove(s.client, s.rest[0], s.rest[1], (int)s.target.timeout_ms, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    if (s.target.json) {
        cli_print_json(
            json_pack("{s:s, s:s, s:b}", "group", s.rest[0], "instance", s.rest[1], "removed", true));
    } else {
        printf("removed %s from %s\n", s.rest[1], s.rest[0]);
    }
    return CLI_OK;
}

/* ---- delete ---- */

static int delete_group(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "group", .missing = FLOTILLA_ERR_UNKNOWN_GROUP};
    const char *topic = NULL;
    struct cli_option options[] = {
        {"topic", 't', CLI_TEXT, &topic, "NAME", "delete only the offsets for this topic", 0, 0},
        DELETION_OPTIONS(d),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    d.effect = topic != NULL ? "'s offsets for one topic" : " and its offsets";
    if (status < 0 && deletion_asks(d.yes)) {
        status = deletion_name_queues(
            self, &s,
            &(struct affected_queues){topic, s.rest[0],
                                      "belongs to this group, and is deleted with its messages"});
    }
    if (status >= 0 || (status = deletion_open(self, &s, &d)) >= 0) {
        return status;
    }
    return deletion_end(
        self, &s, &d,
        flotilla_group_delete(s.client, s.rest[0], topic, (int)s.target.timeout_ms, CLI_ERROR(s)));
}

const struct cli_command group_commands[] = {
    {
        .name = "group list",
        .arguments = "",
        .summary = "List the consumer groups with their lag",
        .examples = "  flotilla group list\n  flotilla group list --json",
        .run = list_groups,
    },
    {
        .name = "group describe",
        .arguments = "GROUP",
        .summary = "Show a group's committed offset, lag and owner for each partition",
        .examples = "  flotilla group describe billing\n  watch flotilla group describe billing",
        .run = describe,
    },
    {
        .name = "group members",
        .arguments = "GROUP",
        .summary = "List a group's members and their partitions",
        .examples = "  flotilla group members billing",
        .run = members,
    },
    {
        .name = "group remove",
        .arguments = "GROUP INSTANCE",
        .summary = "Remove a static member without waiting for its session timeout",
        .examples = "  flotilla group members billing      # shows the instance ids\n  flotilla group remove "
                    "billing till-7",
        .run = remove_member,
    },
    {
        .name = "group delete",
        .arguments = "GROUP",
        .summary = "Delete an empty group and its offsets",
        .examples = "  flotilla group delete billing\n  flotilla group delete billing --topic order.created",
        .run = delete_group,
    },
    {0},
};
