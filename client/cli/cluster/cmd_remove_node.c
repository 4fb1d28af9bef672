/* The commands `flotilla cluster decommission` and `flotilla cluster remove`. */
#include "client/cli/base/cli.h"
#include "client/cli/cluster/node_argument.h"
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
    json_t *state; /* The last response, or NULL. */
    bool is_leaving, is_retired;
    struct cli_progress progress;
    struct cli_obstacle obstacle;
};

static int call(struct removal *r, const char *operation, bool shrink, int64_t timeout_ms)
{
    json_t *state, *arguments = json_pack("{sI so*}", "node", (json_int_t)r->node_id, "shrink",
                                          shrink ? json_true() : NULL);
    int rc = cli_client_call(r->session.client, operation, arguments, false, (int)timeout_ms, &state,
                             &r->session.error);
    if (rc == 0) {
        json_decref(r->state);
        r->state = state;
        r->is_leaving = cli_member_is_true(state, "leaving");
        r->is_retired = cli_member_is_true(state, "retired");
    }
    return rc;
}

static const char *plural(int64_t count)
{
    return count == 1 ? "" : "s";
}

static void print_text(const struct removal *r)
{
    int64_t replicas = cli_member_integer(r->state, "replicas");
    int64_t without_majority = cli_member_integer(r->state, "without_majority");
    printf("node %" PRIu32 " ", r->node_id);
    if (r->is_leaving) {
        printf("is leaving and still holds %" PRId64 " replica%s\n", replicas, plural(replicas));
    } else if (!r->is_retired) {
        printf("stays in the cluster\n");
    } else if (replicas == 0) {
        printf("has left the cluster\n");
    } else {
        printf("is removed; its replicas of %" PRId64
               " partition%s are rebuilt as other nodes can take them\n",
               replicas, plural(replicas));
    }
    if (r->is_retired && without_majority > 0) {
        printf("%spartitions that have lost their majority for good: %" PRId64 "%s\n"
               "see which records survive with: flotilla cluster recover --lost %" PRIu32 "\n",
               cli_colour(stdout, CLI_RED), without_majority, cli_colour(stdout, CLI_PLAIN), r->node_id);
    }
}

/* Prints the error or the last state, and returns the exit status. */
static int finish(struct removal *r, int rc)
{
    int status = cli_end(r->command, &r->session, rc);
    if (status == CLI_OK) {
        r->session.target.json ? cli_print_json(json_incref(r->state)) : print_text(r);
    }
    json_decref(r->state);
    return status;
}

/* Parses the command line and connects. Returns a status. */
static int begin(struct removal *r, const struct cli_option *options, size_t count, int argc, char **argv)
{
    struct cli_session *s = &r->session;
    int status = cli_parse(r->command, options, count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (status != CLI_OK) {
        return status;
    }

    r->node_id = cli_parse_node(r->command, s->rest[0]);
    return r->node_id != 0 ? CLI_OK : CLI_USAGE;
}

/* ---- waiting ---- */

static bool involves_node(const void *data, const json_t *move)
{
    const struct removal *r = data;
    const json_t *from = cli_member(move, "from");
    for (size_t i = 0; i < json_array_size(from); i++) {
        if (json_integer_value(json_array_get(from, i)) == r->node_id) {
            return true;
        }
    }
    return false;
}

/* Any node can name most obstacles, but only the controller measures the progress of moves. */
static const char *find_obstacle(char out[CLI_OBSTACLE_SIZE], const struct removal *r)
{
    const char *obstacle = cli_member_text(r->state, "obstacle");
    if (obstacle[0] == '\0') {
        return cli_find_stuck(out, r->session.client, involves_node, r);
    }
    snprintf(out, CLI_OBSTACLE_SIZE, "node %" PRIu32 " cannot leave yet: %s", r->node_id, obstacle);
    return out;
}

static void show_progress(struct removal *r)
{
    int64_t replicas = cli_member_integer(r->state, "replicas");
    char reason[CLI_OBSTACLE_SIZE];
    cli_obstacle_note(&r->obstacle, &r->progress, find_obstacle(reason, r));
    if (cli_progress_is_due(&r->progress)) {
        cli_progress_print(&r->progress,
                           "node %" PRIu32 " is leaving: holds %" PRId64 " replica%s, leads %" PRId64 "%s",
                           r->node_id, replicas, plural(replicas), cli_member_integer(r->state, "leaders"),
                           cli_member_is_true(r->state, "voter") ? ", votes on the metadata" : "");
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
    while (r->is_leaving && interrupt_count() == 0 &&
           (int64_t)(cli_now_ns() - responded_ns) / NS_PER_MILLISECOND < outage_ms) {
        show_progress(r);
        cli_sleep_ms(POLL_MS);
        rc = call(r, "getDecommission", false, POLL_TIMEOUT_MS);
        responded_ns = rc == 0 ? cli_now_ns() : responded_ns;
    }
    cli_progress_end(&r->progress);
    if (r->is_leaving) {
        cli_line(stderr, "the decommission continues: repeat the command to wait for it, or add --cancel");
    }
    return interrupt_count() == 0 ? rc : 0;
}

static int decommission_and_wait(struct removal *r)
{
    int rc = await_departure(r);
    if (!r->is_retired && !r->is_leaving) {
        cli_error(r->command, "the decommission was cancelled");
    }
    int status = finish(r, rc);
    if (status != CLI_OK || r->is_retired) {
        return status;
    }
    return r->is_leaving ? CLI_INTERRUPTED : CLI_FAILED;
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
    if (status == CLI_OK && cancel && shrink) {
        cli_error(self, "--cancel and --shrink exclude each other");
        return CLI_USAGE;
    }
    if (status == CLI_OK) {
        status = cli_open(self, &r.session);
    }
    if (status != CLI_OK) {
        return status;
    }

    int rc =
        call(&r, cancel ? "cancelDecommission" : "decommissionNode", shrink, r.session.target.timeout_ms);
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
    if (status == CLI_OK && !dead) {
        cli_error(self,
                  "a removal cannot be undone, and gives up the records that only node %" PRIu32
                  " has. If it is gone for good, run `flotilla cluster remove %" PRIu32
                  " --dead`; otherwise run `flotilla cluster decommission %" PRIu32 "`",
                  r.node_id, r.node_id, r.node_id);
        return CLI_USAGE;
    }
    if (status == CLI_OK) {
        status = cli_open(self, &r.session);
    }
    if (status != CLI_OK) {
        return status;
    }

    return finish(&r, call(&r, "removeDeadNode", false, r.session.target.timeout_ms));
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
