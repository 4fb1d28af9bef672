/* The `flotilla backup` commands, which show, list, verify and restart the continuous backup. */
#include "client/cli/backup/archive_url.h"
#include "client/cli/backup/remote_copy.h"
#include "client/cli/backup/state_choice.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/operation.h"
#include "client/cli/util/position.h"
#include "client/cli/util/progress.h"
#include "proto/lost_records.h"
#include <inttypes.h>
#include <string.h>

enum { LIST_TIMEOUT_MS = 60000, POLL_MS = 200 };

static bool has(const json_t *object, const char *member)
{
    return cli_member(object, member) != NULL;
}

static bool has_state(const json_t *object, const char *state)
{
    return strcmp(cli_member_text(object, "state"), state) == 0;
}

/* A restore point needs its milliseconds, because `restore --at` would otherwise select the one before it. */
static const char *time_of(char out[DISPLAY_TEXT_SIZE], const json_t *object, const char *member)
{
    return has(object, member) ? display_exact_time(out, cli_member_integer(object, member)) : "unknown";
}

static const char *time_between(char out[DISPLAY_TEXT_SIZE], const json_t *object, const char *from,
                                const char *to)
{
    int64_t elapsed_ms = cli_member_integer(object, to) - cli_member_integer(object, from);
    return cli_duration(out, DISPLAY_TEXT_SIZE, elapsed_ms > 0 ? elapsed_ms : 0);
}

static void print_window(const json_t *result)
{
    char from[DISPLAY_TEXT_SIZE], to[DISPLAY_TEXT_SIZE], length[DISPLAY_TEXT_SIZE];
    const json_t *gaps = cli_member(result, "gaps"), *gap;
    if (has(result, "oldest_ms"))
        display_field("Window", "%s to %s (%s)", time_of(from, result, "oldest_ms"),
                      time_of(to, result, "newest_ms"),
                      time_between(length, result, "oldest_ms", "newest_ms"));
    for (size_t i = 0; (gap = json_array_get(gaps, i)) != NULL; i++)
        display_field(i == 0 ? "Gaps" : "", "%s to %s (%s)", time_of(from, gap, "from_ms"),
                      time_of(to, gap, "to_ms"), time_between(length, gap, "from_ms", "to_ms"));
}

/* Ends the session, and prints the result of a successful call. Returns CLI_OK, or an exit status after a
 * failure. */
static int end_and_print(const struct cli_command *self, struct cli_session *s, int status, json_t *result,
                         void (*print)(const json_t *result))
{
    status = cli_end(self, s, status);
    if (status != CLI_OK)
        return status;

    if (s->target.json)
        cli_print_json(json_incref(result));
    else
        print(result);
    return CLI_OK;
}

/* ---- the history ---- */

static const char *duration_of(char out[DISPLAY_TEXT_SIZE], const json_t *object, const char *member)
{
    return cli_duration(out, DISPLAY_TEXT_SIZE, cli_member_integer(object, member));
}

static void print_shorter_settings(const json_t *r)
{
    char window[DISPLAY_TEXT_SIZE], offsets[DISPLAY_TEXT_SIZE];
    const json_t *settings = cli_member(r, "shorter_settings");
    if (settings == NULL)
        return;
    display_field("Keeps", "restore points for %s, and unused offsets for %s",
                  duration_of(window, r, "window_ms"), duration_of(offsets, r, "offsets_retention_ms"));
    display_field("Settings", "%s and %s, which apply only after `flotilla backup shorten`",
                  duration_of(window, settings, "window_ms"),
                  duration_of(offsets, settings, "offsets_retention_ms"));
}

/* The request has the confirmed durations, because it may reach a node with other settings. */
static int shorten(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation operation = {
        "shortenHistory", .text = "the settings apply now, and the cluster deletes the older history"};
    struct cli_session s = CLI_SESSION;
    char window[DISPLAY_TEXT_SIZE], offsets[DISPLAY_TEXT_SIZE];
    bool yes = false;
    json_t *backup;
    const struct cli_option options[] = {YES_OPTION(yes), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    if ((status = cli_call(&s, "getBackup", json_object(), &backup)) != 0)
        return cli_end(self, &s, status);
    json_t *settings = json_incref(json_object_get(backup, "shorter_settings"));
    json_decref(backup);
    if (settings == NULL) {
        cli_error(self,
                  "the settings apply already; first lower archive-window or offsets-retention on all nodes");
        status = CLI_FAILED;
    } else {
        status =
            deletion_confirm(self, &s.target, yes, "restore points older than %s and offsets unused for %s",
                             duration_of(window, settings, "window_ms"),
                             duration_of(offsets, settings, "offsets_retention_ms"));
    }
    if (status == CLI_OK)
        return cli_finish_operation(self, &s, &operation, settings);
    json_decref(settings);
    (void)cli_end(self, &s, 0);
    return status;
}

/* ---- status ---- */

static void print_health(const json_t *r)
{
    char text[DISPLAY_TEXT_SIZE];
    const json_t *item;
    if (has(r, "verified_ms"))
        display_field("Verified", "%s ago", time_between(text, r, "verified_ms", "time_ms"));
    else
        display_field("Verified", "not yet");
    for (size_t i = 0; (item = json_array_get(cli_member(r, "damage"), i)) != NULL; i++) {
        display_field(i == 0 ? "Damaged" : "", "%s", cli_member_text(item, "message"));
        if (has(item, "replaced_ms"))
            display_field("", "  only restore points before %s are affected",
                          time_of(text, item, "replaced_ms"));
    }
}

static void print_status(const json_t *r)
{
    char text[DISPLAY_TEXT_SIZE], age[DISPLAY_TEXT_SIZE];
    if (has_state(r, "off")) {
        display_field("State", "off: the node lacks the setting archive; see docs/how-to/back-up.md");
        print_shorter_settings(r);
        remote_copy_print(r);
        return;
    }
    display_field("Archive", "%s", cli_member_text(r, "url"));
    if (has_state(r, "inactive")) {
        display_field("State", "inactive: only a primary writes the archive, and this cluster's mode is %s",
                      cli_member_text(r, "cluster_mode"));
        return;
    }
    display_field("State", "%s", cli_member_text(r, "state"));
    display_field("Lag", "%s",
                  has(r, "lag_ms") ? cli_duration(text, sizeof(text), cli_member_integer(r, "lag_ms"))
                                   : "unknown");
    if (has(r, "newest_ms"))
        display_field("Newest point", "%s (%s ago)", time_of(text, r, "newest_ms"),
                      time_between(age, r, "newest_ms", "time_ms"));
    else
        display_field("Newest point", "none is known");
    print_window(r);
    print_shorter_settings(r);
    if (has(r, "bytes"))
        display_field("Size", "%s", cli_bytes(text, sizeof(text), (uint64_t)cli_member_integer(r, "bytes")));
    if (cli_member_integer(r, "remote_bytes") > 0)
        display_field("Remote size", "%s",
                      cli_bytes(text, sizeof(text), (uint64_t)cli_member_integer(r, "remote_bytes")));
    state_choice_print_stale(r);
    if (has(r, "stale") && has(r, "healthy_lag_ms"))
        display_field("All others", "archived, with a lag of %s",
                      cli_duration(text, sizeof(text), cli_member_integer(r, "healthy_lag_ms")));
    if (has(r, "failure"))
        display_field("Last failure", "%s", cli_member_text(r, "failure"));
    if (has(r, "claimed"))
        display_field(
            "Claimed",
            "a copy of this cluster, its original or a former primary may need the archive, so nothing "
            "expires; once it is gone, run `flotilla backup release`");
    print_health(r);
    remote_copy_print(r);
}

static int show_status(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    json_t *result;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    status = cli_call(&s, "getBackup", json_object(), &result);
    status = end_and_print(self, &s, status, result, print_status);
    if (status == CLI_OK)
        status = has_state(result, "current") ? CLI_OK : CLI_UNHEALTHY;
    json_decref(result);
    return status;
}

/* ---- list ---- */

static void restore_point_cell(struct cli_table *table, const json_t *restore_point)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s%s", time_of(text, restore_point, "time_ms"),
                   cli_member_is_true(restore_point, "damaged") ? " (may be damaged)" : "");
}

static void print_restore_points(const json_t *r)
{
    static const struct cli_column columns[] = {{"RESTORE POINT", .cell = restore_point_cell},
                                                {"AGE", .path = "time_ms", .format = COLUMN_AGE},
                                                {"CUT", .path = "cut", .format = COLUMN_NUMBER},
                                                {0}};
    char text[DISPLAY_TEXT_SIZE];
    display_field("Cluster", "%s%s", cli_member_text(r, "cluster"),
                  cli_member_is_true(r, "final") ? " (demoted: the newest restore point has everything)"
                                                 : "");
    if (!has(r, "oldest_ms"))
        display_field("Window", "none");
    print_window(r);
    if (cli_member_is_true(r, "damaged"))
        display_field(
            "Warning",
            "restore points outside the window may be damaged; `flotilla backup verify` checks them");
    if (has(r, "stale_ms"))
        display_field("Stale state", "%s, for restore --allow-stale", time_of(text, r, "stale_ms"));
    if (json_array_size(cli_member(r, "items")) > 0) {
        putchar('\n');
        cli_print_table(cli_member(r, "items"), columns);
    }
}

static int list(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = {.target.timeout_ms = LIST_TIMEOUT_MS};
    const char *at = NULL;
    int64_t count = 10, at_ms = 0;
    const struct cli_option options[] = {
        {"at", 0, CLI_TEXT, &at, "TIME",
         "list the restore points up to this time (UTC, or with +HH:MM), or one such as -5m", 0, 0},
        {"count", 'n', CLI_NUMBER, &count, "N", "number of restore points to list", 1, 100},
        CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && at != NULL && !position_parse_time(at, &at_ms)) {
        cli_error(self, "--at takes " POSITION_TIME_HELP " or a time ago (-5m), not \"%s\"", at);
        return CLI_USAGE;
    }
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    char url[ARCHIVE_URL_SIZE];
    json_t *result;
    status =
        cli_call(&s, "listRestorePoints",
                 json_pack("{ss* so* sI}", "url", archive_url_of(url, s.rest_count > 0 ? s.rest[0] : NULL),
                           "at_ms", at != NULL ? json_integer(at_ms) : NULL, "limit", (json_int_t)count),
                 &result);
    status = end_and_print(self, &s, status, result, print_restore_points);
    /* This proves no damage, because the cut may just have left the window. */
    if (has(result, "failure"))
        cli_error(self, "the list is incomplete: %s; `flotilla backup verify` checks for damage",
                  cli_member_text(result, "failure"));
    json_decref(result);
    return status;
}

/* ---- verify ---- */

static void print_verification(const json_t *r)
{
    char text[DISPLAY_TEXT_SIZE];
    const json_t *damage = cli_member(r, "damage"), *item;
    int64_t omitted = cli_member_integer(r, "damaged_objects") - (int64_t)json_array_size(damage);
    display_field("Archive", "%s", cli_member_text(r, "url"));
    display_field("State", "%s, on node %" PRId64, cli_member_text(r, "state"),
                  cli_member_integer(r, "node"));
    display_field("Read", "%" PRId64 " cut(s) and %" PRId64 " data object(s), %s",
                  cli_member_integer(r, "cuts"), cli_member_integer(r, "objects"),
                  cli_bytes(text, sizeof(text), (uint64_t)cli_member_integer(r, "bytes")));
    if (has_state(r, "passed") || has_state(r, "damaged")) {
        display_field("Intact", "%" PRId64 " of %" PRId64 " restore point(s)",
                      cli_member_integer(r, "intact_restore_points"),
                      cli_member_integer(r, "restore_points"));
        display_field("Newest intact", "%s",
                      has(r, "newest_intact_ms") ? time_of(text, r, "newest_intact_ms") : "none");
    }
    if (has(r, "failure"))
        display_field("Failure", "%s", cli_member_text(r, "failure"));
    bool has_remote = false, has_other = false;
    for (size_t i = 0; (item = json_array_get(damage, i)) != NULL; i++) {
        bool is_remote = strncmp(cli_member_text(item, "object"), "remote/", strlen("remote/")) == 0;
        has_remote |= is_remote;
        has_other |= !is_remote;
        display_field(i == 0 ? "Damaged" : "", "%s", cli_member_text(item, "message"));
    }
    if (omitted > 0)
        display_field("", "and %" PRId64 " more", omitted);
    if (has_remote)
        puts("\nAn object under remote/ is repaired only while its records are still on a disk. Otherwise,\n"
             "see docs/how-to/remote-storage.md#an-object-of-a-topic-is-damaged.");
    if (has_other)
        puts("\nThe archive's cluster replaces cuts and data objects by itself; see `flotilla backup status` "
             "there.\n"
             "If that cluster is lost, `flotilla restore --skip-damaged` restores the intact partitions.");
}

/* Replaces `job` until it has ended. A signal cancels it. Returns 0 or a library error. */
static int await_verification(struct cli_session *s, json_t **job)
{
    struct cli_progress progress = {0};
    json_int_t node = cli_member_integer(*job, "node"), started_ms = cli_member_integer(*job, "started_ms");
    char bytes[DISPLAY_TEXT_SIZE];
    int status = 0;
    interrupt_catch("the verification to stop", INTERRUPT_RESTARTS_IO);
    while (status == 0 && has_state(*job, "running")) {
        if (has(*job, "total_cuts") && cli_progress_is_due(&progress))
            cli_progress_print(&progress, "checked %" PRId64 " of %" PRId64 " cuts, %s",
                               cli_member_integer(*job, "cuts"), cli_member_integer(*job, "total_cuts"),
                               cli_bytes(bytes, sizeof(bytes), (uint64_t)cli_member_integer(*job, "bytes")));
        cli_sleep_ms(POLL_MS);
        json_decref(*job);
        *job = NULL;
        if (interrupt_count() > 0)
            status = cli_call(s, "cancelVerification", json_pack("{sI}", "node", node), NULL);
        if (status == 0)
            status = cli_call(s, "getVerification", json_pack("{sI}", "node", node), job);
        if (status == 0 && cli_member_integer(*job, "started_ms") != started_ms) {
            status = error_set(&s->error, FLOTILLA_ERR_CONFLICT,
                               "another verification has replaced this one; run the command again");
        }
    }
    cli_progress_end(&progress);
    return status;
}

static int exit_status_of(const json_t *job)
{
    if (has_state(job, "damaged"))
        return CLI_DATA_LOSS;
    if (has_state(job, "passed") || has_state(job, "running"))
        return CLI_OK;
    return interrupt_count() > 0 ? CLI_INTERRUPTED : CLI_FAILED;
}

static int verify(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation cancel = {"cancelVerification",
                                                .text = "no verification runs any more"};
    struct cli_session s = CLI_SESSION;
    int64_t node = 0;
    bool no_wait = false, cancels = false, shows = false;
    const struct cli_option options[] = {
        {"node", 0, CLI_NUMBER, &node, "ID", "the node that reads the archive (default: the lowest live id)",
         1, INT32_MAX},
        {"no-wait", 0, CLI_FLAG, &no_wait, NULL, "return while the node continues", 0, 0},
        {"latest", 0, CLI_FLAG, &shows, NULL, "show the latest verification instead of starting one", 0, 0},
        {"cancel", 0, CLI_FLAG, &cancels, NULL, "stop the running verification, as Ctrl-C does", 0, 0},
        CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && cancels + shows + (s.rest_count > 0 || no_wait) > 1) {
        cli_error(self, "--latest and --cancel exclude each other, a URL and --no-wait");
        return CLI_USAGE;
    }
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    char url[ARCHIVE_URL_SIZE];
    json_t *job,
        *arguments = json_pack("{ss* so*}", "url", archive_url_of(url, s.rest_count > 0 ? s.rest[0] : NULL),
                               "node", node != 0 ? json_integer(node) : NULL);
    if (cancels)
        return cli_finish_operation(self, &s, &cancel, arguments);
    status = cli_call(&s, shows ? "getVerification" : "startVerification", arguments, &job);
    if (status == 0 && !no_wait && !shows)
        status = await_verification(&s, &job);
    status = end_and_print(self, &s, status, job, print_verification);
    if (status == CLI_OK)
        status = exit_status_of(job);
    json_decref(job);
    return status;
}

static int restart(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation operation = {
        "restartBackup",
        .text = "the backup uploads everything again; `flotilla backup status` shows its next restore point"};
    struct cli_session s = CLI_SESSION;
    bool accepts = false;
    const struct cli_option options[] = {{"accept-data-loss", 0, CLI_FLAG, &accepts, NULL,
                                          "give up the remote records of an archive that has disappeared", 0,
                                          0},
                                         CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(self, &s, &operation, json_pack("{sb}", "accept_data_loss", accepts));
}

static int take_over(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation operation = {
        "takeOverBackup", .text =
                              "this cluster takes the archive over, and uploads everything again; nothing "
                              "expires until `flotilla backup release`"};
    static const char notice[] =
        "If the other cluster is a copy of this one and has run since the last jump, all logs count as "
        "having lost its records. " OFFSET_JUMP_NOTICE;
    struct cli_session s = CLI_SESSION;
    bool yes = false;
    const struct cli_option options[] = {
        {"yes", 'y', CLI_FLAG, &yes, NULL, "do not ask for a confirmation", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (rc == CLI_OK)
        rc = deletion_confirm_notice(self, yes || s.target.json, notice);
    if (rc == CLI_OK)
        rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    return cli_finish_operation(self, &s, &operation, json_object());
}

static const struct cli_operation accept_writes = {"acceptWrites", .text = "this cluster accepts writes"};

const struct cli_command backup_commands[] = {
    {
        .name = "backup status",
        .arguments = "",
        .summary = "Show the backup's lag and window; exit with status 5 unless it is current",
        .examples = "  flotilla backup status\n  flotilla backup status --json | jq .lag_ms",
        .run = show_status,
    },
    {
        .name = "backup list",
        .arguments = "[URL]",
        .summary = "List the window, gaps and recent restore points of an archive",
        .examples =
            "  flotilla backup list\n  flotilla backup list s3://backups/orders --at 2026-03-01T14:05",
        .run = list,
    },
    {
        .name = "backup shorten",
        .arguments = "",
        .summary = "Apply a shorter archive-window or offsets-retention",
        .examples = "  flotilla backup shorten",
        .run = shorten,
    },
    {
        .name = "backup verify",
        .arguments = "[URL]",
        .summary = "Read an archive back; exit with status 4 if an object is damaged",
        .examples =
            "  flotilla backup verify\n  flotilla backup verify s3://backups/orders --node 3 --no-wait\n"
            "  flotilla backup verify --node 3 --latest",
        .run = verify,
    },
    {
        .name = "backup take-over",
        .arguments = "",
        .summary = "End a conflict: take the archive from a copy or a later state of this cluster",
        .examples = "  flotilla backup take-over",
        .run = take_over,
    },
    {
        .name = "backup release",
        .arguments = "",
        .summary = "Let the archive's objects expire again, once the cluster that claimed them is gone",
        .examples = "  flotilla backup release",
        .run = cli_run_operation,
        .operation =
            &(const struct cli_operation){
                "releaseBackup",
                .text =
                    "the claim is deleted with the next restore point; a cluster that still runs renews it"},
    },
    {
        .name = "backup accept-writes",
        .arguments = "",
        .summary = "Let a waiting or unassigned cluster serve, if no standby was promoted",
        .examples = "  flotilla backup accept-writes",
        .run = cli_run_operation,
        .operation = &accept_writes,
    },
    {
        .name = "backup restart",
        .arguments = "",
        .summary = "Upload everything again, to replace a lost archive or a retired key",
        .examples = "  flotilla backup restart",
        .run = restart,
    },
    {0},
};
