/* Formats the balancer's report as tables and as JSON. */
#include "client/cli/cluster/balance_report.h"

#include "client/cli/util/placement.h"
#include <inttypes.h>
#include <jansson.h>

enum { TEXT_SIZE = 32, NODES_TEXT_SIZE = 96 };

/* ---- JSON ---- */

static json_t *ids_json(const uint32_t *ids, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, json_integer(ids[i]));
    return list;
}

static json_t *optional_text_json(const char *text)
{
    return text[0] != '\0' ? cli_json_text(text) : json_null();
}

static json_t *move_json(const struct flotilla_move *m, bool has_started)
{
    bool is_queue = m->vhost[0] != '\0';
    json_t *move = json_pack("{s:o, s:I, s:o, s:o, s:s, s:I}", is_queue ? "queue" : "topic",
                             cli_json_text(m->name), "partition", (json_int_t)m->partition, "from",
                             ids_json(m->from, m->from_count), "to", ids_json(m->to, m->to_count), "reason",
                             m->reason, "total_bytes", (json_int_t)m->total_bytes);
    if (is_queue)
        json_object_set_new(move, "vhost", cli_json_text(m->vhost));
    if (has_started)
        json_object_update_new(
            move, json_pack("{s:I, s:I, s:o, s:o}", "copied_bytes", (json_int_t)m->copied_bytes,
                            "bytes_per_second", (json_int_t)m->bytes_per_second, "left_ms",
                            cli_json_number(m->left_ms), "problem", optional_text_json(m->problem)));
    return move;
}

static json_t *moves_json(const struct flotilla_move *const *moves, size_t count, bool have_started)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, move_json(moves[i], have_started));
    return list;
}

static json_t *totals_json(const struct flotilla_move_totals *totals)
{
    return json_pack("{s:I, s:I}", "count", (json_int_t)totals->count, "bytes", (json_int_t)totals->bytes);
}

static json_t *load_json(const struct flotilla_node_load *load)
{
    return json_pack("{s:I, s:I, s:I}", "replicas", (json_int_t)load->replicas, "leaders",
                     (json_int_t)load->leaders, "bytes", (json_int_t)load->bytes);
}

static json_t *nodes_json(const struct flotilla_balance *b, bool has_plan)
{
    json_t *list = json_array();
    for (size_t i = 0; i < b->node_count; i++) {
        const struct flotilla_balance_node *n = b->nodes[i];
        json_t *node =
            json_pack("{s:I, s:o, s:s, s:I, s:I}", "id", (json_int_t)n->id, "rack", cli_json_text(n->rack),
                      "state", n->state, "disk_bytes", (json_int_t)n->disk_bytes, "disk_used_bytes",
                      (json_int_t)n->disk_used_bytes);
        json_object_update_new(node, load_json(&n->load));
        if (has_plan)
            json_object_set_new(node, "planned", load_json(&n->planned));
        json_array_append_new(list, node);
    }
    return list;
}

static void print_json(const struct flotilla_balance *b, enum flotilla_balance_view view)
{
    json_t *root = json_pack("{s:b, s:b, s:o, s:I, s:o, s:I, s:o, s:I, s:I, s:o}", "idle", b->idle, "paused",
                             b->paused, "waits_for", optional_text_json(b->waits_for), "unrepairable",
                             (json_int_t)b->unrepairable, "moving", totals_json(&b->moving), "stuck",
                             (json_int_t)b->stuck, "queued", totals_json(&b->queued), "queued_without_leader",
                             (json_int_t)b->queued_without_leader, "bytes_per_second",
                             (json_int_t)b->bytes_per_second, "left_ms", cli_json_number(b->left_ms));
    if (view == FLOTILLA_BALANCE_MOVES)
        json_object_set_new(root, "moves", moves_json(b->moves, b->move_count, true));
    else
        json_object_set_new(root, "nodes", nodes_json(b, view == FLOTILLA_BALANCE_PLAN));
    if (view == FLOTILLA_BALANCE_PLAN)
        json_object_update_new(root,
                               json_pack("{s:o, s:o, s:I}", "plan", moves_json(b->plan, b->plan_count, false),
                                         "planned", totals_json(&b->planned), "planned_leader_changes",
                                         (json_int_t)b->planned_leader_changes));
    cli_print_json(root);
}

/* ---- moves ---- */

static void add_ids(struct cli_table *t, const uint32_t *ids, size_t count)
{
    char text[NODES_TEXT_SIZE] = "";
    size_t used = 0;
    for (size_t i = 0; i < count && used < sizeof(text); i++)
        used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%" PRIu32, i > 0 ? "," : "", ids[i]);
    cli_table_cell(t, "%s", text);
}

static void add_move(struct cli_table *t, const struct flotilla_move *m, bool has_started)
{
    char text[TEXT_SIZE], name[CLI_MOVE_NAME_SIZE];
    cli_table_cell(t, "%s", cli_move_name(name, m));
    add_ids(t, m->from, m->from_count);
    add_ids(t, m->to, m->to_count);
    cli_table_cell(t, "%s", m->reason);
    cli_table_cell(t, "%s", has_started ? cli_bytes(text, sizeof(text), m->copied_bytes) : "");
    bool is_unmeasured = has_started && m->total_bytes == 0;
    cli_table_cell(t, "%s", is_unmeasured ? "-" : cli_bytes(text, sizeof(text), m->total_bytes));
    cli_table_cell(t, "%s%s", has_started ? cli_bytes(text, sizeof(text), m->bytes_per_second) : "",
                   has_started ? "/s" : "");
    cli_table_cell(t, "%s", has_started ? cli_duration(text, sizeof(text), m->left_ms) : "");
    cli_table_cell(t, "%s", m->problem);
}

static void print_moves(const struct flotilla_move *const *moves, size_t count, uint32_t total,
                        bool have_started)
{
    static const char *const headings[] = {"PARTITION", "FROM", "TO",   "REASON", "COPIED",
                                           "TOTAL",     "RATE", "LEFT", "PROBLEM"};
    static const bool right[] = {false, false, false, false, true, true, true, true, false};
    if (count == 0)
        return;
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < count; i++)
        add_move(t, moves[i], have_started);
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    if (total > count)
        printf("and %zu more\n", total - count);
    printf("\n");
}

/* ---- nodes ---- */

static void add_change(struct cli_table *t, const char *now, const char *planned, bool differs)
{
    cli_table_cell(t, "%s%s%s", now, differs ? " -> " : "", differs ? planned : "");
}

static void add_node(struct cli_table *t, const struct flotilla_balance_node *n, bool has_plan)
{
    const struct flotilla_node_load *now = &n->load;
    const struct flotilla_node_load *then = has_plan ? &n->planned : now;
    char a[TEXT_SIZE], b[TEXT_SIZE];
    cli_table_cell(t, "%" PRIu32, n->id);
    cli_table_cell(t, "%s", n->state);
    cli_table_cell(t, "%s", n->rack);
    add_change(t, cli_count(a, sizeof(a), now->replicas), cli_count(b, sizeof(b), then->replicas),
               now->replicas != then->replicas);
    add_change(t, cli_count(a, sizeof(a), now->leaders), cli_count(b, sizeof(b), then->leaders),
               now->leaders != then->leaders);
    add_change(t, cli_bytes(a, sizeof(a), now->bytes), cli_bytes(b, sizeof(b), then->bytes),
               now->bytes != then->bytes);
    if (n->disk_bytes == 0)
        cli_table_cell(t, "-");
    else /* Rounds up, as df does. */
        cli_table_cell(t, "%" PRIu64 " %% of %s",
                       (100 * n->disk_used_bytes + n->disk_bytes - 1) / n->disk_bytes,
                       cli_bytes(a, sizeof(a), n->disk_bytes));
}

static void print_nodes(const struct flotilla_balance *b, bool has_plan)
{
    static const char *const headings[] = {"NODE",    "STATE", "RACK",     "REPLICAS",
                                           "LEADERS", "BYTES", "DISK USED"};
    static const bool right[] = {true, false, false, true, true, true, true};
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < b->node_count; i++)
        add_node(t, b->nodes[i], has_plan);
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    printf("\n");
}

/* ---- the state ---- */

const char *balance_summary(const struct flotilla_balance *b, char out[BALANCE_SUMMARY_SIZE])
{
    char bytes[TEXT_SIZE], rate[TEXT_SIZE], left[TEXT_SIZE], ending[3 * TEXT_SIZE] = "";
    if (b->moving.count + b->queued.count == 0) {
        snprintf(out, BALANCE_SUMMARY_SIZE, "no partition is moving%s",
                 b->idle ? "" : "; the balancer is evaluating a change");
        return out;
    }
    if (b->stuck > 0)
        snprintf(ending, sizeof(ending), "; %" PRIu32 " cannot finish", b->stuck);
    else if (b->left_ms >= 0)
        snprintf(ending, sizeof(ending), " at %s/s, about %s left",
                 cli_bytes(rate, sizeof(rate), b->bytes_per_second),
                 cli_duration(left, sizeof(left), b->left_ms));
    snprintf(out, BALANCE_SUMMARY_SIZE, "%" PRIu32 " moving, %" PRIu32 " queued, %s to copy%s",
             b->moving.count, b->queued.count,
             cli_bytes(bytes, sizeof(bytes), b->moving.bytes + b->queued.bytes), ending);
    return out;
}

static void print_state(const struct flotilla_balance *b)
{
    char summary[BALANCE_SUMMARY_SIZE];
    printf("%s\n", balance_summary(b, summary));
    if (b->queued_without_leader > 0)
        printf("queued moves whose partition has no leader: %" PRIu32 "\n", b->queued_without_leader);
    if (b->paused)
        printf("the balancer is paused and only repairs; `flotilla cluster balance resume` ends the pause\n");
    if (b->waits_for[0] != '\0')
        cli_line(stdout, "the balancer only repairs while %s", b->waits_for);
    if (b->unrepairable > 0)
        printf("partitions that keep a replica on a lost or leaving node: %" PRIu32
               "; they need a free node, and a majority that is up\n",
               b->unrepairable);
}

static void print_plan_totals(const struct flotilla_balance *b)
{
    char bytes[TEXT_SIZE];
    if (b->planned.count + b->planned_leader_changes == 0)
        printf("the balancer would change nothing\n");
    else
        printf("the balancer would make %" PRIu32 " moves, which copy %s, and %" PRIu32
               " other changes of preferred leaders\n",
               b->planned.count, cli_bytes(bytes, sizeof(bytes), b->planned.bytes),
               b->planned_leader_changes);
}

void balance_print(const struct flotilla_balance *b, enum flotilla_balance_view view, bool json)
{
    if (json) {
        print_json(b, view);
        return;
    }
    if (view == FLOTILLA_BALANCE_MOVES) {
        print_moves(b->moves, b->move_count, b->moving.count, true);
    } else {
        print_moves(b->plan, b->plan_count, b->planned.count, false);
        print_nodes(b, view == FLOTILLA_BALANCE_PLAN);
    }
    if (view == FLOTILLA_BALANCE_PLAN)
        print_plan_totals(b);
    print_state(b);
}
