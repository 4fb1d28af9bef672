#include "client/cli/util/placement.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { POLL_INTERVAL_MS = 200, STUCK_TIMEOUT_MS = 1000 };

const char *cli_parse_replicas(const struct cli_command *command, const char *option, const char *text,
                               uint32_t ids[CLI_REPLICAS_MAX], size_t *count)
{
    const char *at = text;
    for (*count = 0; *count < CLI_REPLICAS_MAX && isdigit((unsigned char)*at); at++) {
        char *end;
        unsigned long long id = strtoull(at, &end, 10);
        if (id == 0 || id > INT32_MAX)
            break;
        ids[(*count)++] = (uint32_t)id;
        at = end;
        if (*at == '\0' || *at == '/')
            return at;
        if (*at != ',')
            break;
    }
    cli_error(command, "--%s takes 1 to %d node ids for a partition, such as 1,2,4, not \"%s\"", option,
              CLI_REPLICAS_MAX, text);
    return NULL;
}

json_t *cli_ids_json(const uint32_t *ids, size_t count)
{
    json_t *array = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(array, json_integer(ids[i]));
    return array;
}

static const char *placement_text(char out[CLI_IDS_TEXT_SIZE], const json_t *partition)
{
    static const char *const parts[] = {"adding", "removing", "pinned"};
    char ids[CLI_IDS_TEXT_SIZE / 3];
    out[0] = '\0';
    for (size_t i = 0, used = 0; i < CLI_COUNT(parts); i++, used = strlen(out)) {
        const json_t *value = cli_member(partition, parts[i]);
        if (cli_value_text(value, ids, sizeof(ids))[0] != '\0')
            snprintf(out + used, CLI_IDS_TEXT_SIZE - used, json_is_true(value) ? "%s%s" : "%s%s %s",
                     used > 0 ? "; " : "", parts[i], ids);
    }
    return out;
}

void cli_placement_cell(struct cli_table *table, const json_t *partition)
{
    char text[CLI_IDS_TEXT_SIZE];
    cli_table_cell(table, "%s", placement_text(text, partition));
}

/* ---- stuck moves ---- */

const char *cli_move_name(char out[CLI_MOVE_NAME_SIZE], const json_t *move)
{
    const char *vhost = cli_member_text(move, "vhost");
    bool is_queue = vhost[0] != '\0', names_vhost = is_queue && strcmp(vhost, "/") != 0;
    snprintf(out, CLI_MOVE_NAME_SIZE, "%s%s/%" PRId64 "%s%s", is_queue ? "queue " : "",
             cli_member_text(move, "name"), cli_member_integer(move, "partition"), names_vhost ? " in " : "",
             names_vhost ? vhost : "");
    return out;
}

const char *cli_stuck_text(char out[CLI_OBSTACLE_SIZE], const json_t *move)
{
    char name[CLI_MOVE_NAME_SIZE];
    snprintf(out, CLI_OBSTACLE_SIZE, "the move of %s cannot finish: %s", cli_move_name(name, move),
             cli_member_text(move, "problem"));
    return out;
}

const char *cli_find_stuck(char out[CLI_OBSTACLE_SIZE], struct flotilla_client *client,
                           bool (*matches)(const void *data, const json_t *move), const void *data)
{
    json_t *report, *move;
    size_t i;
    out[0] = '\0';
    cli_client_call(client, "getMoves", json_object(), false, STUCK_TIMEOUT_MS, &report, NULL);
    json_array_foreach(cli_member(report, "moves"), i,
                       move) if (out[0] == '\0' && cli_member_text(move, "problem")[0] != '\0' &&
                                 matches(data, move)) cli_stuck_text(out, move);
    json_decref(report);
    return out;
}

/* ---- waiting ---- */

json_t *cli_placed_arguments(const struct cli_session *s, const char *name, bool is_queue)
{
    return json_pack("{ss ss*}", is_queue ? "queue" : "topic", name, "vhost",
                     is_queue ? s->target.vhost : NULL);
}

static bool is_awaited(const void *data, const json_t *move)
{
    const struct cli_placed *placed = data;
    return strcmp(cli_member_text(move, "name"), placed->session->rest[0]) == 0 &&
           (cli_member_text(move, "vhost")[0] != '\0') == placed->is_queue &&
           (placed->partition == CLI_ALL_PARTITIONS ||
            placed->partition == cli_member_integer(move, "partition"));
}

/* Returns the number of partitions that are moving, and stores the first in `first`. */
static size_t count_moving(const json_t *placement, const json_t **first)
{
    size_t count = 0, i;
    const json_t *p;
    json_array_foreach(
        cli_member(placement, "items"), i,
        p) if (json_array_size(cli_member(p, "adding")) + json_array_size(cli_member(p, "removing")) > 0 &&
               count++ == 0) *first = p;
    return count;
}

/* Runs an operation on the topic or queue, and takes over the other `arguments`. */
static int call(struct cli_placed *placed, const char *operation, json_t *arguments, bool is_paged,
                json_t **result)
{
    struct cli_session *s = placed->session;
    json_t *all = cli_placed_arguments(s, s->rest[0], placed->is_queue);
    json_object_update_new(all, arguments);
    return (is_paged ? cli_call_all : cli_call)(s, operation, all, result);
}

/* `change` is the result of the change, or NULL. With its version, a node whose metadata is behind cannot
 * report that nothing is moving. */
static int read_placement(struct cli_placed *placed, const json_t *change)
{
    bool is_paged = placed->partition == CLI_ALL_PARTITIONS;
    json_t *arguments = json_pack("{sO*}", "version", cli_member(change, "version"));
    if (!is_paged)
        json_object_update_new(arguments,
                               json_pack("{sI si}", "skip", (json_int_t)placed->partition, "limit", 1));
    json_decref(placed->placement);
    return call(placed, "getPlacement", arguments, is_paged, &placed->placement);
}

int cli_placed_change(struct cli_placed *placed, const char *operation, json_t *arguments)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    const json_t *first = NULL;
    json_t *change = NULL;
    size_t moving;
    int rc = operation != NULL ? call(placed, operation, arguments, false, &change) : 0;
    while (rc == 0 && (rc = read_placement(placed, change)) == 0 && !placed->no_wait &&
           (moving = count_moving(placed->placement, &first)) > 0) {
        char text[CLI_IDS_TEXT_SIZE], stuck[CLI_OBSTACLE_SIZE];
        cli_obstacle_note(&obstacle, &progress,
                          cli_find_stuck(stuck, placed->session->client, is_awaited, placed));
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%zu moving; partition %" PRId64 ": %s", moving,
                               cli_member_integer(first, "partition"), placement_text(text, first));
        cli_sleep_ms(POLL_INTERVAL_MS);
    }
    cli_progress_end(&progress);
    json_decref(change);
    return rc;
}

int cli_placed_set_factor(struct cli_placed *placed, int64_t replicas)
{
    return cli_placed_change(placed, "setReplicationFactor",
                             json_pack("{sI}", "replicas", (json_int_t)replicas));
}

/* ---- printing ---- */

static void leader_cell(struct cli_table *table, const json_t *partition)
{
    int64_t leader = cli_member_integer(partition, "leader");
    cli_table_cell(table, leader > 0 ? "%" PRId64 : "none", leader);
}

int cli_placed_end(const struct cli_command *command, struct cli_placed *placed, int status)
{
    static const struct cli_column columns[] = {
        {"PARTITION", .path = "partition", .format = COLUMN_NUMBER},
        {"LEADER NODE", .format = COLUMN_NUMBER, .cell = leader_cell},
        {"REPLICA NODES", .path = "replicas"},
        {"PLACEMENT", .cell = cli_placement_cell},
        {0},
    };
    if (status == 0 && placed->session->target.json)
        cli_print_json(json_incref(placed->placement));
    else if (status == 0)
        cli_print_table(cli_member(placed->placement, "items"), columns);
    json_decref(placed->placement);
    return cli_end(command, placed->session, status);
}
