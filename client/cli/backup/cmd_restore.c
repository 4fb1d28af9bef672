/* The commands `flotilla restore` and `flotilla standby`. The cluster does the work, and they only follow it.
 */
#include "client/cli/backup/archive_url.h"
#include "client/cli/backup/remote_copy.h"
#include "client/cli/backup/restore_clone.h"
#include "client/cli/backup/state_choice.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"
#include "client/cli/util/position.h"
#include "client/cli/util/progress.h"
#include "proto/lost_records.h"
#include <inttypes.h>
#include <string.h>

enum {
    POLL_MS = 100,
    START_TIMEOUT_MS = 90000, /* A node reads the bucket before it responds. */
    OUTAGE_MS = 120000,       /* The nodes restart for the switch. */
    /* A response may come from a node that has yet to learn of the request, so a setback must be confirmed.
     */
    SETBACK_POLLS = 10,
};

static bool has(const json_t *status, const char *member)
{
    return cli_member(status, member) != NULL;
}

static bool is_in(const json_t *status, const char *phase)
{
    return strcmp(cli_member_text(status, "phase"), phase) == 0;
}

static bool has_mode(const json_t *status, const char *mode)
{
    return strcmp(cli_member_text(status, "cluster_mode"), mode) == 0;
}

static bool has_registration(const json_t *status, const char *state)
{
    return strcmp(cli_member_text(status, "registration"), state) == 0;
}

static bool is_working(const json_t *status)
{
    return is_in(status, "claiming") || is_in(status, "filling") || is_in(status, "switching");
}

static const char *restore_point_of(char out[DISPLAY_TEXT_SIZE], const json_t *status)
{
    return has(status, "restore_point_ms")
               ? display_exact_time(out, cli_member_integer(status, "restore_point_ms"))
               : "none";
}

/* ---- printing ---- */

#define UNCONFIRMED                                                                                          \
    "has not recorded this standby yet, so it accepts writes if it restarts without the bucket"

static const char *describe_download(char *out, size_t size, const json_t *status)
{
    char done[DISPLAY_TEXT_SIZE], total[DISPLAY_TEXT_SIZE];
    snprintf(out, size, "%s of %s",
             cli_bytes(done, sizeof(done), (uint64_t)cli_member_integer(status, "done_bytes")),
             cli_bytes(total, sizeof(total), (uint64_t)cli_member_integer(status, "total_bytes")));
    return out;
}

static const char *describe_state(const json_t *status)
{
    bool is_standby = cli_member_is_true(status, "standby");
    if (has_mode(status, "demoted"))
        return cli_member_is_true(status, "final") ? "demoted; the archive has everything"
                                                   : "demoted; the last writes are being archived";
    if (has_mode(status, "resuming"))
        return "resuming; writes are accepted once the archive is reached";
    if (has_mode(status, "waiting"))
        return "waiting for the archive, or for `flotilla backup accept-writes`";
    if (has_mode(status, "outdated"))
        return "outdated: the backup has later records; see `flotilla cluster losses`";
    if (has_mode(status, "unassigned"))
        return "unassigned, until `flotilla standby start`, `restore` or `backup accept-writes`";
    if (has_mode(status, "superseded"))
        return "superseded by a promoted standby";
    if (is_in(status, "following"))
        return "standby";
    if (is_in(status, "claiming"))
        return "being promoted: catching up, and taking over the archive";
    if (is_in(status, "filling"))
        return is_standby ? "being promoted: completing the replicas" : "restoring";
    if (is_in(status, "switching"))
        return "switching to the restored data";
    if (is_in(status, "failed"))
        return "the restore has stopped";
    if (cli_member_is_true(status, "paused"))
        return "restored, and paused until `flotilla restore finish`";
    return !is_in(status, "done")
               ? (has(status, "clone") ? "primary" : "primary; no restore or standby is running")
           : is_standby ? "primary, by a promotion"
                        : "primary, by a restore";
}

static void print_left_out(const json_t *status)
{
    const json_t *name;
    if (has(status, "left_out_partitions"))
        display_field("Left out", "%" PRId64 " damaged partition(s), whose archived records are missing here",
                      cli_member_integer(status, "left_out_partitions"));
    for (size_t i = 0; (name = json_array_get(cli_member(status, "left_out"), i)) != NULL; i++)
        display_field("", "%s", json_string_value(name));
}

static void print_status(const json_t *status)
{
    char text[3 * DISPLAY_TEXT_SIZE], age[DISPLAY_TEXT_SIZE];
    int64_t age_ms = cli_wall_ms() - cli_member_integer(status, "restore_point_ms");
    bool is_final = cli_member_is_true(status, "final"), follows = is_in(status, "following");
    display_field("State", "%s", describe_state(status));
    if (has(status, "url"))
        display_field("Archive", "%s", cli_member_text(status, "url"));
    if (has(status, "restore_point_ms"))
        display_field(has(status, "stale") ? "Later state" : "Restore point", "%s (%s ago)%s",
                      restore_point_of(text, status), cli_duration(age, sizeof(age), age_ms > 0 ? age_ms : 0),
                      is_final  ? ", final"
                      : follows ? "; a primary adds none while it is idle, down or cut off"
                                : "");
    if (follows)
        display_field("Behind", "%s%s",
                      has(status, "lag_ms")
                          ? cli_duration(age, sizeof(age), cli_member_integer(status, "lag_ms"))
                          : "unknown until all nodes have a whole restore point",
                      has(status, "lag_ms") ? " behind the archive" : "");
    state_choice_print_stale(status);
    state_choice_print_contested(status);
    state_choice_print_level(status);
    if (cli_member_integer(status, "total_bytes") > 0)
        display_field("Downloaded", "%s, on all nodes together",
                      describe_download(text, sizeof(text), status));
    if (has_registration(status, "unconfirmed"))
        display_field("Primary", UNCONFIRMED);
    if (has(status, "obstacle"))
        display_field("Problem", "%s", cli_member_text(status, "obstacle"));
    if (has(status, "promotion_failure"))
        display_field("Promotion", "did not happen: %s", cli_member_text(status, "promotion_failure"));
    print_left_out(status);
    remote_copy_print(status);
    if (has(status, "clone"))
        restore_clone_print_status(cli_member(status, "clone"));
}

static void print_reader_notice(const json_t *status)
{
    char time[DISPLAY_TEXT_SIZE];
    printf("readers that start at the end, as Kafka's do by default, miss new records where they have no "
           "position;\n"
           "a group that had members at the restore point misses nothing in partitions that were empty "
           "then;\n"
           "before a group returns, run this for each partition without an offset in `flotilla group "
           "describe`:\n"
           "  flotilla group reset GROUP --topic TOPIC --partition N --to %s\n"
           "for other readers, see docs/how-to/restore.md#readers-without-a-position\n",
           restore_point_of(time, status));
}

static void print_outcome(const json_t *status)
{
    char restore_point[DISPLAY_TEXT_SIZE];
    state_choice_print_stale(status);
    if (has(status, "stale_ms"))
        printf("the archive has later records, from a time when some partitions had no leader; to get them, "
               "run\n"
               "`flotilla restore URL --allow-stale --at %s` on another empty cluster\n",
               display_exact_time(restore_point, cli_member_integer(status, "stale_ms")));
    print_left_out(status);
    if (cli_member_is_true(status, "standby")) {
        printf("this cluster is the primary, as of the restore point %s\n%s\n",
               restore_point_of(restore_point, status),
               cli_member_is_true(status, "final")
                   ? "that restore point is final, so nothing is lost"
                   : "whatever the old primary acknowledged after that restore point is missing here;\n"
                     "stop the old primary, which accepts writes until it reaches the archive");
        printf("send the clients here, and check `flotilla backup status`\n");
        if (!cli_member_is_true(status, "final"))
            print_reader_notice(status);
        return;
    }
    printf("restored the point %s\n", restore_point_of(restore_point, status));
    if (json_array_size(json_object_get(json_object_get(status, "remote_copy"), "sources")) > 0)
        printf("the remote records are still in that archive; keep it while `flotilla restore status` lists "
               "it\n");
    if (cli_member_is_true(status, "paused") || is_in(status, "switching"))
        printf("retention, expiry and webhooks are paused; check the data, then run `flotilla restore "
               "finish`\n");
    print_reader_notice(status);
}

/* ---- waiting ---- */

static bool is_outage(int error)
{
    enum flotilla_error_class class = flotilla_error_class_of(error);
    return class == FLOTILLA_CLASS_RETRIABLE || class == FLOTILLA_CLASS_OUTCOME_UNKNOWN;
}

static void show_progress(struct cli_progress *progress, struct cli_obstacle *obstacle, const json_t *status)
{
    char text[3 * DISPLAY_TEXT_SIZE];
    bool downloads = cli_member_integer(status, "total_bytes") > 0;
    cli_obstacle_note(obstacle, progress, cli_member_text(status, "obstacle"));
    if (cli_progress_is_due(progress))
        cli_progress_print(progress, "%s%s%s", describe_state(status), downloads ? ": " : "",
                           downloads ? describe_download(text, sizeof(text), status) : "");
}

/* The switch replaces the users and rights, which may end those of this command. */
static bool has_lost_login(int error, const json_t *last_status)
{
    return is_working(last_status) &&
           (error == FLOTILLA_ERR_AUTHENTICATION_FAILED || error == FLOTILLA_ERR_CLUSTER_DENIED);
}

static void print_lost_login(const json_t *last_status)
{
    bool is_standby = cli_member_is_true(last_status, "standby");
    if (is_in(last_status, "switching"))
        print_outcome(last_status);
    else
        print_left_out(last_status);
    printf("this login has ended, as it does when the cluster switches to the archive's users and rights\n"
           "log in as on the old primary, and confirm the result with `flotilla %s status --wait`\n"
           "without that password, see docs/how-to/restore.md#what-the-new-site-keeps\n",
           is_standby ? "standby" : "restore");
}

enum verdict { PENDING, REACHED, SET_BACK };

/* Replaces `*status` until `judge` accepts it. Returns 0 or the error of the last call. */
static int await(struct cli_session *s, json_t **status, enum verdict (*judge)(const json_t *status))
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    uint64_t contact_ns = cli_now_ns();
    int error = 0;
    fflush(stdout);
    for (unsigned setbacks = 0; judge(*status) != REACHED && setbacks < SETBACK_POLLS;) {
        json_t *next;
        cli_sleep_ms(POLL_MS);
        if ((error = cli_call(s, "getRestore", json_object(), &next)) != 0) {
            if (!is_outage(error) || (cli_now_ns() - contact_ns) / 1000000 > OUTAGE_MS)
                break;
            continue;
        }
        json_decref(*status);
        *status = next;
        contact_ns = cli_now_ns();
        setbacks = judge(next) == SET_BACK ? setbacks + 1 : 0;
        if (judge(next) == PENDING)
            show_progress(&progress, &obstacle, next);
    }
    cli_progress_end(&progress);
    if (error != 0 && !has_lost_login(error, *status))
        fprintf(stderr, "the cluster continues by itself; `flotilla restore status` shows how far it is\n");
    return error;
}

static enum verdict judge_job(const json_t *status)
{
    return is_in(status, "done") ? REACHED : is_working(status) ? PENDING : SET_BACK;
}

/* Ends the session, and frees `status`. Without an error, it prints the status with --json and otherwise
 * calls `print`, or it reports `failure` unless that is NULL. Returns the exit status. */
static int conclude(const struct cli_command *self, struct cli_session *s, int error, json_t *status,
                    void (*print)(const json_t *status), const char *failure)
{
    int rc = cli_end(self, s, error);
    if (rc == CLI_OK && s->target.json)
        cli_print_json(json_incref(status));
    else if (rc == CLI_OK && failure == NULL)
        print(status);
    if (rc == CLI_OK && failure != NULL)
        cli_error(self, "%s", failure);
    int failure_status = is_in(status, "failed") ? CLI_DATA_LOSS : CLI_FAILED;
    json_decref(status);
    if (rc != CLI_OK)
        return rc;

    return failure != NULL ? failure_status : CLI_OK;
}

/* Follows a restore or a promotion to its end, unless `error` is set. */
static int follow_job(const struct cli_command *self, struct cli_session *s, int error, json_t *status)
{
    if (error == 0)
        error = await(s, &status, judge_job);
    if (has_lost_login(error, status)) {
        json_object_set_new(status, "login_ended", json_true());
        bool is_certain = is_in(status, "switching"); /* Nothing can stop the job from then on. */
        int rc = conclude(self, s, 0, status, print_lost_login, NULL);
        return rc == CLI_OK && !is_certain ? CLI_UNREACHABLE : rc;
    }
    const char *failure = is_in(status, "done")              ? NULL
                          : is_in(status, "failed")          ? cli_member_text(status, "obstacle")
                          : has(status, "promotion_failure") ? cli_member_text(status, "promotion_failure")
                                                             : "the job has been canceled";
    return conclude(self, s, error, status, print_outcome, failure);
}

/* ---- restore ---- */

static int call_start(struct cli_session *s, const char *operation, json_t *arguments, json_t **status)
{
    char url[ARCHIVE_URL_SIZE];
    if (s->rest_count > 0)
        json_object_set_new(arguments, "url", cli_json_text(archive_url_of(url, s->rest[0])));
    int timeout_ms = s->target.timeout_ms > START_TIMEOUT_MS ? (int)s->target.timeout_ms : START_TIMEOUT_MS;
    /* A cluster that is down must not cost the longer timeout. */
    int error = cli_call(s, "getRestore", json_object(), NULL);
    *status = NULL;
    if (error == 0)
        return cli_client_call(s->client, operation, arguments, false, timeout_ms, status, &s->error);
    json_decref(arguments);
    return error;
}

/* Shows the result of a dry run, which may be NULL, and frees it. If the command `may_lose` records, it
 * always announces the jump of offsets. On a terminal, it asks for a missing choice or for a confirmation.
 * Without one, the cluster rejects a missing choice. Returns CLI_OK to continue, or another status after
 * ending the session. */
static int review(const struct cli_command *self, struct cli_session *s, int error, json_t *status,
                  struct state_choice *choice, bool may_lose, bool yes)
{
    if (error != 0 || choice->is_dry_run) {
        int rc = conclude(self, s, error, status, state_choice_print_preview, NULL);
        return rc == CLI_OK ? CLI_DONE : rc;
    }

    const json_t *preview = json_object_get(status, "preview");
    bool must_choose = json_object_get(preview, "stale") != NULL && !state_choice_is_made(choice);
    if (preview != NULL && !s->target.json)
        state_choice_print_preview(status);
    else if (may_lose)
        cli_line(stderr, OFFSET_JUMP_NOTICE);
    fflush(stdout);
    if (deletion_asks(s->target.json) &&
        (must_choose ? !state_choice_ask(choice, has(preview, "restore_point_ms"))
                     : may_lose && !yes && !deletion_continues()))
        return conclude(self, s, 0, status, print_status, "nothing was changed");
    json_decref(status);
    return CLI_OK;
}

/* Frees `arguments`. Returns the exit status. */
static int restore_cluster(const struct cli_command *self, struct cli_session *s, json_t *arguments,
                           struct state_choice *choice, bool yes)
{
    char restore_point[DISPLAY_TEXT_SIZE];
    json_t *status = NULL;
    int error = 0;
    if (choice->is_dry_run || !state_choice_is_made(choice))
        error = call_start(s, "startRestore", state_choice_arguments(choice, arguments, true), &status);
    int rc = review(self, s, error, status, choice, true, yes);
    if (rc == CLI_OK)
        error = call_start(s, "startRestore", state_choice_arguments(choice, arguments, false), &status);
    json_decref(arguments);
    if (rc != CLI_OK)
        return rc;

    if (error == 0 && !s->target.json && is_working(status)) {
        cli_line(stdout, "restoring the point %s of %s", restore_point_of(restore_point, status),
                 cli_member_text(status, "url"));
        if (cli_member_integer(status, "stale_partitions") > 0)
            printf("%" PRId64 " partition(s) are older than that, so transactions may be split\n",
                   cli_member_integer(status, "stale_partitions"));
        cli_hint("the restore continues if you interrupt this command");
    }
    return follow_job(self, s, error, status);
}

struct clone_choice {
    const char *topic, *queue, *vhost, *name;
};

/* Returns the mistake in the options of `flotilla restore`, or NULL. */
static const char *check_choice(const struct clone_choice *c, const struct state_choice *state)
{
    if (c->topic == NULL && c->queue == NULL && c->name == NULL && c->vhost == NULL)
        return NULL;
    if ((c->topic == NULL) == (c->queue == NULL) || c->name == NULL)
        return "to restore one topic or queue, use either --topic or --queue, and name the clone with --as";
    if (c->topic != NULL && c->vhost != NULL)
        return "--vhost needs --queue";
    return state_choice_is_made(state) || state->is_dry_run
               ? "--allow-stale, --discard-later and --dry-run apply only to a whole cluster"
               : NULL;
}

static int restore(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *at = NULL;
    bool keeps_login = false, yes = false;
    struct clone_choice clone = {0};
    struct state_choice choice = {0};
    int64_t at_ms = 0;
    struct cli_option options[] = {
        {"at", 0, CLI_TEXT, &at, "TIME",
         "the newest restore point at or before this time (UTC, or with +HH:MM), or time ago (-5m)", 0, 0},
        STATE_CHOICE_OPTIONS(choice),
        {"topic", 't', CLI_TEXT, &clone.topic, "NAME", "restore only this topic, into the running cluster", 0,
         0},
        {"queue", 0, CLI_TEXT, &clone.queue, "NAME", "restore only this queue, into the running cluster", 0,
         0},
        {"vhost", 0, CLI_TEXT, &clone.vhost, "VHOST", "the queue's virtual host (default: /)", 0, 0},
        {"keep-login", 0, CLI_FLAG, &keeps_login, NULL,
         "keep your present password, instead of the archived one", 0, 0},
        {"as", 0, CLI_TEXT, &clone.name, "NEW", "the name of the restored topic or queue", 0, 0},
        {"yes", 'y', CLI_FLAG, &yes, NULL, "do not ask for a confirmation", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (rc != CLI_OK)
        return rc;

    const char *mistake = check_choice(&clone, &choice);
    if (mistake == NULL && (choice.skips_damaged || choice.accepts_loss) && clone.name != NULL)
        mistake = "--skip-damaged applies only to a whole cluster";
    if (mistake != NULL) {
        cli_error(self, "%s", mistake);
        return CLI_USAGE;
    }
    if (at != NULL && !position_parse_time(at, &at_ms)) {
        cli_error(self, "--at takes " POSITION_TIME_HELP " or a time ago (-5m), not \"%s\"", at);
        return CLI_USAGE;
    }
    static const char jump[] = "Under its former name, the copy's new offsets jump to about 15 digits.";
    if (clone.name != NULL && strcmp(clone.name, clone.topic != NULL ? clone.topic : clone.queue) == 0 &&
        (rc = deletion_confirm_notice(self, yes || s.target.json, jump)) != CLI_OK)
        return rc;
    rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    json_t *status, *arguments = clone.name == NULL
                                     ? json_object()
                                     : json_pack("{ss* ss* ss* ss}", "topic", clone.topic, "queue",
                                                 clone.queue, "vhost", clone.vhost, "name", clone.name);
    if (keeps_login && clone.name == NULL)
        json_object_set_new(arguments, "keep_login", json_true());
    if (at != NULL)
        json_object_set_new(arguments, "at_ms", json_integer(at_ms));
    if (clone.name == NULL)
        return restore_cluster(self, &s, arguments, &choice, yes);
    int error = call_start(&s, "startClone", arguments, &status);
    return restore_clone_follow(self, &s, error, status);
}

static int show_status(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool waits = false;
    struct cli_option options[] = {
        {"wait", 'w', CLI_FLAG, &waits, NULL, "follow a running restore or promotion to its end", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    json_t *status;
    int error = cli_call(&s, "getRestore", json_object(), &status);
    if (error == 0 && waits && is_working(status))
        return follow_job(self, &s, 0, status);
    json_t *clone = error == 0 && has_mode(status, "primary") ? restore_clone_find(&s) : NULL;
    if (waits && restore_clone_is_running(clone)) {
        json_decref(status);
        return restore_clone_follow(self, &s, 0, clone);
    }
    if (clone != NULL)
        json_object_set_new(status, "clone", clone);
    bool is_stuck = cli_member_is_true(status, "stuck") || has_mode(status, "waiting");
    rc = conclude(self, &s, error, status, print_status, NULL);
    return rc == CLI_OK && is_stuck ? CLI_UNHEALTHY : rc;
}

static const struct cli_operation cancel_restore = {
    "cancelRestore",
    .text = "no restore or standby is running now; the nodes delete what they have downloaded"};
static const struct cli_operation cancel_copy = {
    "cancelClone", .text = "the restore is canceled; the nodes delete what they have downloaded"};
static const struct cli_operation finish_restore = {"finishRestore",
                                                    .text = "retention, expiry and webhooks are running"};

static int cancel(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    json_t *clone;
    int error = cli_call(&s, "getClone", json_object(), &clone);
    bool is_copying = restore_clone_is_running(clone);
    json_decref(clone);
    if (error != 0 && is_outage(error))
        return cli_end(self, &s, error);
    return cli_finish_operation(self, &s, is_copying ? &cancel_copy : &cancel_restore, json_object());
}

/* ---- standby ---- */

static void print_following(const json_t *status)
{
    cli_line(stdout, "this cluster is a standby of %s; `flotilla standby status` shows how far behind it is",
             cli_member_text(status, "url"));
    if (has_registration(status, "unconfirmed"))
        puts("the primary " UNCONFIRMED);
}

static enum verdict judge_registration(const json_t *status)
{
    return has_registration(status, "pending") ? PENDING : is_in(status, "none") ? SET_BACK : REACHED;
}

static int start_standby(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    if (rc != CLI_OK)
        return rc;

    json_t *status;
    int error = call_start(&s, "startStandby", json_object(), &status);
    if (error == 0)
        error = await(&s, &status, judge_registration);
    return conclude(self, &s, error, status, print_following, NULL);
}

static enum verdict judge_final_restore_point(const json_t *status)
{
    return is_in(status, "following") && !cli_member_is_true(status, "final") &&
                   !cli_member_is_true(status, "contested")
               ? PENDING
               : REACHED;
}

/* Warns of a higher feature level. Returns an error only if a node is too old for the archive. */
static int check_switchover(struct cli_session *s, const json_t *status)
{
    if (!s->target.json)
        state_choice_print_level(status);
    if (!has(status, "obstacle"))
        return 0;
    int error = cli_call(s, "promoteStandby", json_pack("{sb}", "dry_run", true), NULL);
    return error == FLOTILLA_ERR_UNSUPPORTED_VERSION ? error : 0;
}

static int promote(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct state_choice choice = {0};
    bool is_planned = false, ignores_claim = false, yes = false;
    struct cli_option options[] = {
        {"ignore-claim", 0, CLI_FLAG, &ignores_claim, NULL, "promote although two clusters claim the archive",
         0, 0},
        {"planned", 0, CLI_FLAG, &is_planned, NULL, "wait until the primary is demoted, and so lose nothing",
         0, 0},
        STATE_CHOICE_OPTIONS(choice),
        {"yes", 'y', CLI_FLAG, &yes, NULL, "do not ask for a confirmation", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    json_t *status = NULL;
    int error = cli_call(&s, "getRestore", json_object(), &status);
    bool switches_over = error == 0 && is_planned && !choice.is_dry_run;
    if (switches_over) /* A promotion that cannot happen must not wait for the primary's demotion. */
        error = check_switchover(&s, status);
    if (switches_over && error == 0 && judge_final_restore_point(status) == PENDING) {
        fprintf(
            stderr,
            "waiting for the final restore point, which `flotilla standby demote` on the primary writes\n");
        error = await(&s, &status, judge_final_restore_point);
    }
    bool may_lose = error == 0 && !is_planned && (is_in(status, "following") || is_in(status, "claiming"));
    json_t *arguments = json_pack("{sb sb}", "planned", is_planned, "ignore_claim", ignores_claim);
    json_decref(status);
    status = NULL;
    if (error == 0 && (may_lose || choice.is_dry_run))
        error = call_start(&s, "promoteStandby", state_choice_arguments(&choice, arguments, true), &status);
    if (error != 0 && error != FLOTILLA_ERR_UNSUPPORTED_VERSION && may_lose && !choice.is_dry_run) {
        /* A promotion waits for the bucket, and then enforces the choice itself. It must not wait for a new
         * version, because it would fence the primary whenever someone installs that. */
        cli_line(stderr, "what will be lost is unknown: %s", s.error.message);
        error = 0;
    }
    rc = review(self, &s, error, status, &choice, may_lose, yes);
    if (rc == CLI_OK)
        error = call_start(&s, "promoteStandby", state_choice_arguments(&choice, arguments, false), &status);
    json_decref(arguments);
    if (rc != CLI_OK)
        return rc;

    return follow_job(self, &s, error, status);
}

static enum verdict judge_demotion(const json_t *status)
{
    return !has_mode(status, "demoted") ? SET_BACK : cli_member_is_true(status, "final") ? REACHED : PENDING;
}

static enum verdict judge_resumption(const json_t *status)
{
    return has_mode(status, "primary") ? REACHED : has_mode(status, "resuming") ? PENDING : SET_BACK;
}

static void print_demotion(const json_t *status)
{
    char restore_point[DISPLAY_TEXT_SIZE];
    if (has_mode(status, "primary"))
        printf("this cluster accepts writes\n");
    else
        printf(
            "this cluster accepts no writes, and the restore point %s has everything\n"
            "run `flotilla standby promote --planned` on the standby, or `flotilla standby demote --cancel` "
            "here\n",
            restore_point_of(restore_point, status));
}

static int demote(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool cancels = false;
    struct cli_option options[] = {
        {"cancel", 0, CLI_FLAG, &cancels, NULL, "accept writes again, unless a standby has been promoted", 0,
         0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    json_t *status;
    enum verdict (*judge)(const json_t *status) = cancels ? judge_resumption : judge_demotion;
    int error = cli_call(&s, cancels ? "cancelDemotion" : "demotePrimary", json_object(), &status);
    if (error == 0)
        error = await(&s, &status, judge);
    const char *failure = judge(status) == REACHED         ? NULL
                          : has_mode(status, "superseded") ? "a standby has been promoted, and is the primary"
                                                           : "another command has reversed this one";
    return conclude(self, &s, error, status, print_demotion, failure);
}

const struct cli_command restore_commands[] = {
    {
        .name = "restore",
        .arguments = "[URL]",
        .summary = "Restore an archive into this empty cluster, or one topic or queue",
        .common = "at dry-run topic queue as",
        .examples = "  flotilla restore s3://backups/orders\n"
                    "  flotilla restore s3://backups/orders --at 2026-03-01T10:00:00\n"
                    "  flotilla restore /mnt/backups/orders --at -15m\n"
                    "  flotilla restore --topic orders --as orders-back --at -15m\n"
                    "  flotilla restore status\n  flotilla restore cancel\n  flotilla restore finish",
        .run = restore,
    },
    {
        .name = "restore status",
        .arguments = "",
        .summary = "Show the progress of a restore",
        .examples = "  flotilla restore status\n  flotilla restore status --wait",
        .run = show_status,
    },
    {
        .name = "restore cancel",
        .arguments = "",
        .summary = "End a restore or a standby, and delete what it has downloaded",
        .examples = "  flotilla restore cancel",
        .run = cancel,
    },
    {
        .name = "restore finish",
        .arguments = "",
        .summary = "Resume retention, expiry and webhooks in a restored cluster",
        .examples = "  flotilla restore finish",
        .run = cli_run_operation,
        .operation = &finish_restore,
    },
    {
        .name = "standby start",
        .arguments = "[URL]",
        .summary = "Make this empty cluster follow an archive",
        .examples = "  flotilla standby start\n  flotilla standby start s3://backups/orders",
        .run = start_standby,
    },
    {
        .name = "standby status",
        .arguments = "",
        .summary = "Show how far behind the standby is",
        .examples = "  flotilla standby status\n  flotilla standby status --json",
        .run = show_status,
    },
    {
        .name = "standby promote",
        .arguments = "",
        .summary = "Make this standby the primary",
        .common = "planned dry-run yes",
        .examples = "  flotilla standby promote\n  flotilla standby promote --dry-run\n"
                    "  flotilla standby promote --planned",
        .run = promote,
    },
    {
        .name = "standby demote",
        .arguments = "",
        .summary = "Make the primary reject writes, for a switchover without loss",
        .examples = "  flotilla standby demote\n  flotilla standby demote --cancel",
        .run = demote,
    },
    {0},
};
