/* Helpers of the commands that place replicas: parsing and printing lists of nodes, and waiting for moves. */
#ifndef CLI_UTIL_PLACEMENT_H
#define CLI_UTIL_PLACEMENT_H

#include "client/cli/util/operation.h"
#include "client/cli/util/progress.h"

enum { CLI_REPLICAS_MAX = 7, CLI_IDS_TEXT_SIZE = 192, CLI_MOVE_NAME_SIZE = 560, CLI_ALL_PARTITIONS = -1 };

/* Parses "1,2,4" from the value of `option`, up to its end or a '/'. Returns the rest of the text, or NULL
 * after printing an error. */
const char *cli_parse_replicas(const struct cli_command *command, const char *option, const char *text,
                               uint32_t ids[CLI_REPLICAS_MAX], size_t *count);
json_t *cli_ids_json(const uint32_t *ids, size_t count);

/* Implements cli_column.cell for a partition, with "adding 4; removing 1; pinned" or the parts that apply. */
void cli_placement_cell(struct cli_table *table, const json_t *partition);

/* Writes "orders/0" or "queue jobs/0 in shop" to `out`, and returns that. */
const char *cli_move_name(char out[CLI_MOVE_NAME_SIZE], const json_t *move);
/* Writes which partition cannot move and why to `out`, and returns that. The move must have a problem. */
const char *cli_stuck_text(char out[CLI_OBSTACLE_SIZE], const json_t *move);
/* Asks the controller for a stuck move that `matches` accepts, and works like cli_stuck_text. The text is
 * empty if there is none, or if the request fails. */
const char *cli_find_stuck(char out[CLI_OBSTACLE_SIZE], struct flotilla_client *client,
                           bool (*matches)(const void *data, const json_t *move), const void *data);

/* Returns the arguments by which the operations on placement select a topic or a queue. */
json_t *cli_placed_arguments(const struct cli_session *s, const char *name, bool is_queue);

/* The topic or queue s->rest[0], whose replicas a command shows or changes. */
struct cli_placed {
    struct cli_session *session;
    bool is_queue;
    bool no_wait;
    int64_t partition; /* The only partition of interest, or CLI_ALL_PARTITIONS. */
    json_t *placement; /* The latest result of getPlacement, which cli_placed_end frees. */
};
/* clang-format off */
#define CLI_NO_WAIT_OPTION(placed)                                                                           \
    {"no-wait", 0, CLI_FLAG, &(placed).no_wait, NULL, "return when the replicas have started to move", 0, 0}
/* clang-format on */

/* Runs `operation`, unless it is NULL, with `arguments`, which it takes over. Then reads the placement and,
 * unless `no_wait` is set, waits with a progress line until no partition of interest is moving. Returns 0 or
 * a library error, which is explained in the session. */
int cli_placed_change(struct cli_placed *placed, const char *operation, json_t *arguments);
int cli_placed_set_factor(struct cli_placed *placed, int64_t replicas); /* Works likewise. */
/* Works like cli_end, but first prints the partitions of interest. */
int cli_placed_end(const struct cli_command *command, struct cli_placed *placed, int status);

#endif
