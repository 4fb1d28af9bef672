/* The `flotilla partition` commands: list and move. */
#include "client/cli/queues/session.h"
#include "client/cli/util/placement.h"

#include <ctype.h>
#include <stdlib.h>

/* clang-format off */
#define QUEUE_OPTION(placed)                                                                                 \
    {"queue", 0, CLI_FLAG, &(placed).is_queue, NULL, "the name is that of a queue instead of a topic", 0, 0}
/* clang-format on */

static int list(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_placed placed = {.session = &s, .no_wait = true, .partition = CLI_ALL_PARTITIONS};
    struct cli_option options[] = {QUEUE_OPTION(placed), QUEUE_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    return cli_placed_end(self, &placed, cli_placed_change(&placed, NULL, NULL));
}

struct move_options {
    const char *to;
    bool no_pin, cancel, unpin;
    uint32_t replicas[CLI_REPLICAS_MAX];
    size_t replica_count;
};

/* Returns false after printing an error. */
static bool parse_change(const struct cli_command *self, struct move_options *o, const char *partition,
                         struct cli_placed *placed)
{
    char *end;
    unsigned long long index = strtoull(partition, &end, 10);
    if (!isdigit((unsigned char)partition[0]) || *end != '\0' || index > INT32_MAX) {
        cli_error(self, "PARTITION is a number such as 0, not \"%s\"", partition);
        return false;
    }
    if ((o->to != NULL) + o->cancel + o->unpin != 1 || (o->no_pin && o->to == NULL)) {
        cli_error(self, "give one of --to (optionally with --no-pin), --cancel and --unpin");
        return false;
    }
    placed->partition = (int64_t)index;
    const char *rest =
        o->to != NULL ? cli_parse_replicas(self, "to", o->to, o->replicas, &o->replica_count) : "";
    if (rest != NULL && *rest != '\0')
        cli_error(self, "--to takes the nodes of one partition, such as 1,2,4, not \"%s\"", o->to);
    return rest != NULL && *rest == '\0';
}

static int move(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_placed placed = {.session = &s};
    struct move_options o = {0};
    struct cli_option options[] = {
        {"to", 0, CLI_TEXT, &o.to, "ID,...", "the nodes for the replicas, with the preferred leader first", 0,
         0},
        {"no-pin", 0, CLI_FLAG, &o.no_pin, NULL, "let the balancer move the partition again later", 0, 0},
        {"cancel", 0, CLI_FLAG, &o.cancel, NULL, "return to the nodes from before the current move", 0, 0},
        {"unpin", 0, CLI_FLAG, &o.unpin, NULL, "let the balancer move a partition that was placed by hand", 0,
         0},
        CLI_NO_WAIT_OPTION(placed),
        QUEUE_OPTION(placed),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 2, &s.rest_count, 2);
    if (status == CLI_OK)
        status = parse_change(self, &o, s.rest[1], &placed) ? cli_open(self, &s) : CLI_USAGE;
    if (status != CLI_OK)
        return status;

    const char *operation = o.cancel ? "cancelMove" : o.unpin ? "unpinPartition" : "movePartition";
    json_t *arguments = json_pack("{sI so* so*}", "partition", (json_int_t)placed.partition, "replicas",
                                  o.to != NULL ? cli_ids_json(o.replicas, o.replica_count) : NULL, "unpinned",
                                  o.no_pin ? json_true() : NULL);
    placed.no_wait |= o.unpin;
    return cli_placed_end(self, &placed, cli_placed_change(&placed, operation, arguments));
}

const struct cli_command partition_commands[] = {
    {
        .name = "partition list",
        .arguments = "TOPIC",
        .summary = "Show the nodes, moves and pins of a topic's or a queue's partitions",
        .examples = "  flotilla partition list order.created\n"
                    "  flotilla partition list --queue emails",
        .run = list,
    },
    {
        .name = "partition move",
        .arguments = "TOPIC PARTITION",
        .summary = "Move a partition's replicas to other nodes, and wait until they are there",
        .examples = "  flotilla partition move order.created 0 --to 1,2,4\n"
                    "  flotilla partition move order.created 0 --cancel\n"
                    "  flotilla partition move order.created 0 --unpin\n"
                    "  flotilla partition move --queue emails 0 --to 3,4,5 --no-wait",
        .run = move,
    },
    {0},
};
