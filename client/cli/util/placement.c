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

const char *cli_ids_text(char out[CLI_IDS_TEXT_SIZE], const uint32_t *ids, size_t count)
{
    out[0] = '\0';
    for (size_t i = 0, used = 0; i < count && used < CLI_IDS_TEXT_SIZE; i++)
        used +=
            (size_t)snprintf(out + used, CLI_IDS_TEXT_SIZE - used, "%s%" PRIu32, i > 0 ? "," : "", ids[i]);
    return out;
}

json_t *cli_ids_json(const uint32_t *ids, size_t count)
{
    json_t *array = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(array, json_integer(ids[i]));
    return array;
}

static size_t removing_count(const struct flotilla_partition_info *p)
{
    return p->replica_count - p->replication_factor;
}

static void append_part(char out[CLI_IDS_TEXT_SIZE], const char *word, const uint32_t *ids, size_t count)
{
    char text[CLI_IDS_TEXT_SIZE];
    size_t used = strlen(out);
    snprintf(out + used, CLI_IDS_TEXT_SIZE - used, "%s%s%s", used > 0 ? "; " : "", word,
             cli_ids_text(text, ids, count));
}

const char *cli_move_text(char out[CLI_IDS_TEXT_SIZE], const struct flotilla_partition_info *p)
{
    out[0] = '\0';
    if (p->adding_count > 0)
        append_part(out, "adding ", p->adding, p->adding_count);
    if (removing_count(p) > 0)
        append_part(out, "removing ", p->replicas + p->replication_factor, removing_count(p));
    if (p->pinned)
        append_part(out, "pinned", NULL, 0);
    return out;
}

json_t *cli_move_json(const struct flotilla_partition_info *p)
{
    return json_pack("{s:o, s:o, s:b}", "adding", cli_ids_json(p->adding, p->adding_count), "removing",
                     cli_ids_json(p->replicas + p->replication_factor, removing_count(p)), "pinned",
                     p->pinned);
}

/* ---- stuck moves ---- */

const char *cli_move_name(char out[CLI_MOVE_NAME_SIZE], const struct flotilla_move *m)
{
    bool is_queue = m->vhost[0] != '\0', names_vhost = is_queue && strcmp(m->vhost, "/") != 0;
    snprintf(out, CLI_MOVE_NAME_SIZE, "%s%s/%" PRIu32 "%s%s", is_queue ? "queue " : "", m->name, m->partition,
             names_vhost ? " in " : "", names_vhost ? m->vhost : "");
    return out;
}

const char *cli_stuck_text(char out[CLI_OBSTACLE_SIZE], const struct flotilla_move *m)
{
    char name[CLI_MOVE_NAME_SIZE];
    snprintf(out, CLI_OBSTACLE_SIZE, "the move of %s cannot finish: %s", cli_move_name(name, m), m->problem);
    return out;
}

const char *cli_find_stuck(char out[CLI_OBSTACLE_SIZE], struct flotilla_client *client,
                           bool (*matches)(const void *data, const struct flotilla_move *m), const void *data)
{
    const struct flotilla_balance *b;
    out[0] = '\0';
    if (flotilla_balance_describe(client, FLOTILLA_BALANCE_MOVES, STUCK_TIMEOUT_MS, &b, NULL, 0) != 0)
        return out;
    for (size_t i = 0; i < b->move_count && i < b->stuck && out[0] == '\0'; i++)
        if (matches(data, b->moves[i]))
            cli_stuck_text(out, b->moves[i]);
    flotilla_result_free(b);
    return out;
}

/* ---- waiting ---- */

static bool is_of_interest(const struct cli_placed *placed, const struct flotilla_partition_info *p)
{
    return placed->partition == CLI_ALL_PARTITIONS || placed->partition == p->index;
}

static bool is_awaited(const void *data, const struct flotilla_move *m)
{
    const struct cli_placed *placed = data;
    return strcmp(m->name, placed->session->rest[0]) == 0 && (m->vhost[0] != '\0') == placed->is_queue &&
           (placed->partition == CLI_ALL_PARTITIONS || placed->partition == m->partition);
}

/* Returns the number of partitions of interest that are moving, and stores the first in `first`. */
static size_t count_moving(const struct cli_placed *placed, const struct flotilla_partition_info **first)
{
    size_t count = 0;
    for (size_t i = 0; i < placed->placement->partition_count; i++) {
        const struct flotilla_partition_info *p = placed->placement->partitions[i];
        if (is_of_interest(placed, p) && p->adding_count + removing_count(p) > 0 && count++ == 0)
            *first = p;
    }
    return count;
}

/* Replaces the placement, unless the result comes from a node whose metadata is behind. */
static int request(struct cli_placed *placed, const struct flotilla_reassignment *change)
{
    struct cli_session *s = placed->session;
    const struct flotilla_placement *result;
    int rc = (placed->is_queue ? flotilla_queue_reassign : flotilla_topic_reassign)(
        s->client, s->rest[0], change, (int)s->target.timeout_ms, &result, CLI_ERROR(*s));
    if (rc != 0)
        return rc;
    bool is_stale =
        placed->placement != NULL && result->metadata_version < placed->placement->metadata_version;
    flotilla_result_free(is_stale ? result : placed->placement);
    if (!is_stale)
        placed->placement = result;
    return 0;
}

int cli_placed_change(struct cli_placed *placed, const struct flotilla_reassignment *change)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    const struct flotilla_partition_info *first = NULL;
    size_t moving;
    int rc = request(placed, change);
    while (rc == 0 && !placed->no_wait && (moving = count_moving(placed, &first)) > 0) {
        char text[CLI_IDS_TEXT_SIZE], stuck[CLI_OBSTACLE_SIZE];
        cli_obstacle_note(&obstacle, &progress,
                          cli_find_stuck(stuck, placed->session->client, is_awaited, placed));
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%zu moving; partition %" PRIu32 ": %s", moving, first->index,
                               cli_move_text(text, first));
        cli_sleep_ms(POLL_INTERVAL_MS);
        rc = request(placed, NULL);
    }
    cli_progress_end(&progress);
    return rc;
}

int cli_placed_set_factor(struct cli_placed *placed, int64_t replicas)
{
    const struct flotilla_reassignment change = {.action = FLOTILLA_REASSIGN_REPLICATION_FACTOR,
                                                 .replica_count = (size_t)replicas};
    return cli_placed_change(placed, &change);
}

/* ---- printing ---- */

static void print_table(const struct cli_placed *placed)
{
    static const char *const headings[] = {"PARTITION", "LEADER", "REPLICAS", "PLACEMENT"};
    static const bool right[] = {true, true, false, false};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < placed->placement->partition_count; i++) {
        const struct flotilla_partition_info *p = placed->placement->partitions[i];
        char text[CLI_IDS_TEXT_SIZE];
        if (!is_of_interest(placed, p))
            continue;
        cli_table_cell(table, "%" PRIu32, p->index);
        cli_table_cell(table, p->leader_id != 0 ? "%" PRIu32 : "none", p->leader_id);
        cli_table_cell(table, "%s", cli_ids_text(text, p->replicas, p->replica_count));
        cli_table_cell(table, "%s", cli_move_text(text, p));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_json(const struct cli_placed *placed)
{
    json_t *partitions = json_array();
    for (size_t i = 0; i < placed->placement->partition_count; i++) {
        const struct flotilla_partition_info *p = placed->placement->partitions[i];
        if (!is_of_interest(placed, p))
            continue;
        json_t *item =
            json_pack("{s:I, s:I, s:o}", "partition", (json_int_t)p->index, "leader",
                      (json_int_t)p->leader_id, "replicas", cli_ids_json(p->replicas, p->replica_count));
        json_object_update_new(item, cli_move_json(p));
        json_array_append_new(partitions, item);
    }
    cli_print_json(json_pack("{s:o, s:o}", placed->is_queue ? "queue" : "topic",
                             cli_json_text(placed->session->rest[0]), "partitions", partitions));
}

int cli_placed_end(const struct cli_command *command, struct cli_placed *placed, int status)
{
    if (status == 0)
        placed->session->target.json ? print_json(placed) : print_table(placed);
    flotilla_result_free(placed->placement);
    status = cli_end(command, placed->session, status);
    return status < 0 ? CLI_OK : status;
}
