/* The commands `flotilla cluster decommission` and `flotilla cluster remove`. */
#include "client/cli/commands/commands.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/placement.h"

#include <inttypes.h>

enum {
    POLL_MS = 200,
    POLL_TIMEOUT_MS = 3000,
    /* The wait ends if the cluster has not responded for this long, or for --timeout if that is longer. */
    OUTAGE_MS = 60000,
    NS_PER_MILLISECOND = 1000000,
};

struct removal {
    const struct cli_command *command;
    struct cli_session session;
    uint32_t node_id;
    const struct flotilla_departure *state; /* The last response, or NULL. */
    struct cli_progress progress;
    struct cli_obstacle obstacle;
};

static int call(struct removal *r, enum flotilla_removal action, int64_t timeout_ms)
{
    const struct flotilla_departure *state;
    int rc = flotilla_cluster_remove_node(r->session.client, r->node_id, action, (int)timeout_ms, &state,
                                          CLI_ERROR(r->session));
    if (rc == 0) {
        flotilla_result_free(r->state);
        r->state = state;
    }
    return rc;
}

static void print_json(const struct removal *r)
{
    const struct flotilla_departure *d = r->state;
    cli_print_json(json_pack("{s:I, s:b, s:b, s:b, s:I, s:I, s:I, s:o}", "node", (json_int_t)r->node_id,
                             "leaving", d->leaving, "retired", d->retired, "voter", d->voter, "replicas",
                             (json_int_t)d->replicas, "leads", (json_int_t)d->leads, "without_majority",
                             (json_int_t)d->without_majority, "obstacle",
                             d->obstacle[0] != '\0' ? cli_json_text(d->obstacle) : json_null()));
}

static const char *plural(uint32_t count)
{
    return count == 1 ? "" : "s";
}

static void print_text(const struct removal *r)
{
    const struct flotilla_departure *d = r->state;
    printf("node %" PRIu32 " ", r->node_id);
    if (d->leaving) {
        printf("is leaving and still holds %" PRIu32 " replica%s\n", d->replicas, plural(d->replicas));
    } else if (!d->retired) {
        printf("stays in the cluster\n");
    } else if (d->replicas == 0) {
        printf("has left the cluster\n");
    } else {
        printf("is removed; its replicas of %" PRIu32
               " partition%s are rebuilt as other nodes can take them\n",
               d->replicas, plural(d->replicas));
    }
    if (d->retired && d->without_majority > 0) {
        printf("%spartitions that have lost their majority for good: %" PRIu32 "%s\n"
               "see which records survive with: flotilla cluster recover --lost %" PRIu32 "\n",
               cli_colour(stdout, CLI_RED), d->without_majority, cli_colour(stdout, CLI_PLAIN), r->node_id);
    }
}

/* Prints the error or the last state, and returns the exit status. */
static int finish(struct removal *r, int rc)
{
    int status = cli_end(r->command, &r->session, rc);
    if (status < 0) {
        r->session.target.json ? print_json(r) : print_text(r);
    }
    flotilla_result_free(r->state);
    return status < 0 ? CLI_OK : status;
}

/* Parses the command line and connects. Returns -1 to continue, or an exit status. */
static int begin(struct removal *r, const struct cli_option *options, size_t count, int argc, char **argv)
{
    struct cli_session *s = &r->session;
    int status = cli_parse(r->command, options, count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (status >= 0) {
        return status;
    }
    r->node_id = cli_parse_node(r->command, s->rest[0]);
    return r->node_id != 0 ? -1 : CLI_USAGE;
}

/* ---- waiting ---- */

static bool involves_node(const void *data, const struct flotilla_move *m)
{
    const struct removal *r = data;
    for (size_t i = 0; i < m->from_count; i++) {
        if (m->from[i] == r->node_id) {
            return true;
        }
    }
    return false;
}

/* Any node can name most obstacles, but only the controller measures the progress of moves. */
static const char *find_obstacle(char out[CLI_OBSTACLE_SIZE], const struct removal *r)
{
    if (r->state->obstacle[0] == '\0') {
        return cli_find_stuck(out, r->session.client, involves_node, r);
    }
    snprintf(out, CLI_OBSTACLE_SIZE, "node %" PRIu32 " cannot leave yet: %s", r->node_id, r->state->obstacle);
    return out;
}

static void show_progress(struct removal *r)
{
    const struct flotilla_departure *d = r->state;
    char reason[CLI_OBSTACLE_SIZE];
    cli_obstacle_note(&r->obstacle, &r->progress, find_obstacle(reason, r));
    if (cli_progress_is_due(&r->progress)) {
        cli_progress_print(&r->progress,
                           "node %" PRIu32 " is leaving: holds %" PRIu32 " replica%s, leads %" PRIu32 "%s",
                           r->node_id, d->replicas, plural(d->replicas), d->leads,
                           d->voter ? ", votes on the metadata" : "");
    }
}

/* Polls until the node is no longer leaving, or until a signal. Failed polls are expected, because the
 * controller changes and the polled node may be the one that exits. Returns 0 or the last error. */
static int await_departure(struct removal *r)
{
    int64_t outage_ms = r->session.target.timeout_ms > OUTAGE_MS ? r->session.target.timeout_ms : OUTAGE_MS;
    uint64_t responded_ns = cli_now_ns();
    int rc = 0;
    interrupt_catch("the cluster's response", INTERRUPT_BREAKS_IO);
    while (r->state->leaving && interrupt_count() == 0 &&
           (int64_t)(cli_now_ns() - responded_ns) / NS_PER_MILLISECOND < outage_ms) {
        show_progress(r);
        cli_sleep_ms(POLL_MS);
        rc = call(r, FLOTILLA_REMOVAL_DESCRIBE, POLL_TIMEOUT_MS);
        responded_ns = rc == 0 ? cli_now_ns() : responded_ns;
    }
    cli_progress_end(&r->progress);
    if (r->state->leaving) {
        cli_line(stderr, "the decommission continues: repeat the command to wait for it, or add --cancel");
    }
    return interrupt_count() == 0 ? rc : 0;
}

static int decommission_and_wait(struct removal *r)
{
    int rc = await_departure(r);
    bool is_retired = r->state->retired, is_leaving = r->state->leaving;
    if (!is_retired && !is_leaving) {
        cli_error(r->command, "the decommission was cancelled");
    }
    int status = finish(r, rc);
    if (status != CLI_OK || is_retired) {
        return status;
    }
    return is_leaving ? CLI_INTERRUPTED : CLI_FAILED;
}

/* ---- commands ---- */

static int decommission(const struct cli_command *self, int argc, char **argv)
{
    struct removal r = {.command = self, .session = CLI_SESSION};
    bool cancel = false, no_wait = false, shrink = false;
    struct cli_option options[] = {
        {"cancel", 0, CLI_FLAG, &cancel, NULL, "keep the node in the cluster", 0, 0},
        {"no-wait", 0, CLI_FLAG, &no_wait, NULL, "return once the node is marked as leaving", 0, 0},
        {"shrink", 0, CLI_FLAG, &shrink, NULL, "lower replication factors that exceed the remaining nodes", 0,
         0},
        CLI_TARGET_OPTIONS(r.session.target),
    };
    int status = begin(&r, options, CLI_COUNT(options), argc, argv);
    if (status < 0 && cancel && shrink) {
        cli_error(self, "--cancel and --shrink exclude each other");
        return CLI_USAGE;
    }
    if (status >= 0 || (status = cli_open(self, &r.session)) >= 0) {
        return status;
    }
    enum flotilla_removal action = shrink ? FLOTILLA_REMOVAL_SHRINK : FLOTILLA_REMOVAL_DECOMMISSION;
    int rc = call(&r, cancel ? FLOTILLA_REMOVAL_CANCEL : action, r.session.target.timeout_ms);
    return rc != 0 || cancel || no_wait ? finish(&r, rc) : decommission_and_wait(&r);
}

static int remove_dead(const struct cli_command *self, int argc, char **argv)
{
    struct removal r = {.command = self, .session = CLI_SESSION};
    bool dead = false;
    struct cli_option options[] = {
        {"dead", 0, CLI_FLAG, &dead, NULL, "confirm that the node and its data will never return", 0, 0},
        CLI_TARGET_OPTIONS(r.session.target),
    };
    int status = begin(&r, options, CLI_COUNT(options), argc, argv);
    if (status < 0 && !dead) {
        cli_error(self,
                  "pass --dead if node %" PRIu32
                  " is gone for good; otherwise run flotilla cluster decommission %" PRIu32,
                  r.node_id, r.node_id);
        return CLI_USAGE;
    }
    if (status >= 0 || (status = cli_open(self, &r.session)) >= 0) {
        return status;
    }
    return finish(&r, call(&r, FLOTILLA_REMOVAL_DEAD, r.session.target.timeout_ms));
}

const struct cli_command remove_node_commands[] = {
    {
        .name = "cluster decommission",
        .arguments = "NODE",
        .summary = "Move everything off a node, and remove it from the cluster",
        .examples = "  flotilla cluster decommission 4\n  flotilla cluster decommission 4 --cancel\n"
                    "  flotilla cluster decommission 3 --shrink",
        .run = decommission,
    },
    {
        .name = "cluster remove",
        .arguments = "NODE --dead",
        .summary = "Remove a node that is gone for good, and rebuild its replicas",
        .examples = "  flotilla cluster remove 4 --dead",
        .run = remove_dead,
    },
    {0},
};
