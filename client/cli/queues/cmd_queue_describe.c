/* The commands `flotilla queue list` and `flotilla queue describe`. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/display.h"

#include <inttypes.h>
#include <string.h>

static const char *storage_name(enum flotilla_queue_storage storage)
{
    return storage == FLOTILLA_STORAGE_OWN        ? "own"
           : storage == FLOTILLA_STORAGE_ATTACHED ? "attached"
                                                  : "transient";
}

static bool is_paused_by(const struct flotilla_queue_info *q, const char *value)
{
    return strcmp(q->paused, value) == 0;
}

/* ---- JSON ---- */

static json_t *stats_json(const struct flotilla_queue_stats *s)
{
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {
        {"ready", s->ready},
        {"in_flight", s->in_flight},
        {"delayed", s->delayed},
        {"moving", s->moving},
        {"oldest_age_ms", s->oldest_age_ms},
        {"consumers", s->consumers},
        {"delivered", s->delivered},
        {"acknowledged", s->acknowledged},
        {"retried", s->retried},
        {"dead_lettered", s->dead_lettered},
        {"expired", s->expired},
        {"dropped", s->dropped},
        {"purged", s->purged},
        {"lost", s->lost},
    };
    json_t *root = json_object();
    for (size_t i = 0; i < CLI_COUNT(numbers); i++)
        json_object_set_new(root, numbers[i].name, json_integer((json_int_t)numbers[i].value));
    json_object_update_new(root, json_pack("{s:b, s:b, s:o}", "is_estimate", s->is_estimate, "is_state_full",
                                           s->is_state_full, "hot_key", cli_json_text(s->hot_key)));
    return root;
}

static json_t *queue_json(const struct flotilla_queue_info *q)
{
    return json_pack("{s:o, s:s, s:o, s:I, s:I, s:s, s:o, s:o, s:o}", "queue", cli_json_text(q->name),
                     "storage", storage_name(q->storage), "topic", cli_json_text(q->topic), "partitions",
                     (json_int_t)q->partition_count, "leader", (json_int_t)q->leader_id, "paused", q->paused,
                     "dead_letter_queue", cli_json_text(q->dead_letter_queue), "dead_letters",
                     q->dead_letters >= 0 ? json_integer(q->dead_letters) : json_null(), "stats",
                     q->stats != NULL ? stats_json(q->stats) : json_null());
}

static json_t *positions_json(const struct flotilla_queue_stats *s)
{
    json_t *root = json_array();
    for (size_t i = 0; i < s->position_count; i++) {
        const struct flotilla_queue_position *p = &s->positions[i];
        json_array_append_new(root, json_pack("{s:I, s:I, s:I}", "ack_floor", (json_int_t)p->ack_floor,
                                              "next_offset", (json_int_t)p->next_offset, "end_offset",
                                              (json_int_t)p->end_offset));
    }
    return root;
}

static json_t *move_task_json(const struct flotilla_move_task *t)
{
    if (t == NULL)
        return json_null();
    return json_pack("{s:o, s:o, s:I, s:I, s:I, s:o}", "state", cli_json_text(t->state), "target",
                     cli_json_text(t->target), "started_ms", (json_int_t)t->started_ms, "moved",
                     (json_int_t)t->moved, "total", (json_int_t)t->total, "error", cli_json_text(t->error));
}

static json_t *description_json(const struct flotilla_queue_info *q)
{
    json_t *root = queue_json(q), *settings = json_object();
    for (size_t i = 0; i < q->setting_count; i++)
        json_object_set_new(settings, q->settings[i]->name, cli_json_text(q->settings[i]->value));
    json_object_set_new(root, "settings", settings);
    json_object_set_new(root, "created_ms", q->created_ms != 0 ? json_integer(q->created_ms) : json_null());
    json_object_set_new(root, "changed_ms", q->changed_ms != 0 ? json_integer(q->changed_ms) : json_null());
    json_object_set_new(root, "positions", q->stats != NULL ? positions_json(q->stats) : json_null());
    json_object_set_new(root, "move_task", move_task_json(q->stats != NULL ? q->stats->move_task : NULL));
    json_object_set_new(root, "bindings", display_bindings_json(q->bindings, q->binding_count));
    return root;
}

/* ---- list ---- */

static void count_cell(struct cli_table *table, bool is_known, const char *prefix, uint64_t count)
{
    char text[32];
    cli_table_cell(table, "%s%s", prefix, is_known ? cli_count(text, sizeof(text), count) : "-");
}

static const char *note_of(const struct flotilla_queue_info *q)
{
    if (!is_paused_by(q, "false"))
        return is_paused_by(q, "breaker") ? "paused by its breaker" : "paused";
    return q->stats != NULL && q->stats->is_state_full ? "too many unsettled messages" : "";
}

static void add_row(struct cli_table *table, const struct flotilla_queue_info *q)
{
    static const struct flotilla_queue_stats none;
    bool is_known = q->stats != NULL;
    const struct flotilla_queue_stats *s = is_known ? q->stats : &none;
    char age[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", q->name);
    count_cell(table, is_known, s->is_estimate && s->ready > 0 ? "<=" : "", s->ready);
    count_cell(table, is_known, "", s->in_flight);
    count_cell(table, is_known, "", s->delayed);
    count_cell(table, is_known && q->dead_letters >= 0 && q->dead_letter_queue[0] != 0, "",
               (uint64_t)q->dead_letters);
    cli_table_cell(table, "%s",
                   s->ready + s->in_flight > 0 ? display_age(age, (int64_t)s->oldest_age_ms) : "-");
    count_cell(table, is_known, "", s->consumers);
    cli_table_cell(table, "%s", q->topic);
    cli_table_cell(table, "%s", note_of(q));
}

static void print_list(const struct flotilla_queues *list)
{
    static const char *const headings[] = {"QUEUE",  "READY",     "IN FLIGHT", "DELAYED", "DEAD",
                                           "OLDEST", "CONSUMERS", "TOPIC",     "NOTE"};
    static const bool right[] = {false, true, true, true, true, true, true, false, false};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++)
        add_row(table, list->queues[i]);
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    if (list->count == 0)
        cli_hint("there are no queues; create one with `flotilla queue create NAME`");
}

static void print_list_json(const struct flotilla_queues *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++)
        json_array_append_new(root, queue_json(list->queues[i]));
    cli_print_json(root);
}

static int list_queues(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool no_counts = false;
    struct cli_option options[] = {
        {"no-counts", 0, CLI_FLAG, &no_counts, NULL, "do not ask the queues' leaders for counts", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_queues *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0)
        status = cli_end(self, &s,
                         flotilla_queue_list(s.client, !no_counts, session_timeout(&s), &list, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    s.target.json ? print_list_json(list) : print_list(list);
    flotilla_result_free(list);
    return CLI_OK;
}

/* ---- describe ---- */

static void print_count(const char *label, uint64_t count)
{
    char text[32];
    display_field(label, "%s", cli_count(text, sizeof(text), count));
}

static void print_storage(const struct flotilla_queue_info *q)
{
    if (q->storage == FLOTILLA_STORAGE_TRANSIENT)
        display_field("Storage", "the memory of node %" PRIu32, q->leader_id);
    else
        display_field("Storage", "%s%s, %" PRIu32 " partition%s",
                      q->storage == FLOTILLA_STORAGE_OWN ? "its own" : "topic ", q->topic, q->partition_count,
                      plural(q->partition_count));
    if (q->storage != FLOTILLA_STORAGE_TRANSIENT && q->partition_count == 1 && q->leader_id != 0)
        display_field("Leader", "node %" PRIu32, q->leader_id);
}

static void print_state(const struct flotilla_queue_info *q)
{
    if (is_paused_by(q, "breaker")) {
        display_field("State", "paused by its breaker: too many recent messages became dead letters");
        display_field("", "see `flotilla queue dead list %s`, then run `flotilla queue resume %s`", q->name,
                      q->name);
    } else if (is_paused_by(q, "true")) {
        display_field("State", "paused by a user; `flotilla queue resume %s` resumes it", q->name);
    } else if (q->stats != NULL && q->stats->is_state_full) {
        display_field("State",
                      "no new deliveries until consumers settle some of the many unsettled messages");
    } else {
        display_field("State", "running");
    }
    if (q->stats != NULL && q->stats->hot_key[0] != 0)
        display_field("Hot key", "%s (its messages wait for each other, and block other keys)",
                      q->stats->hot_key);
}

static void print_totals(const struct flotilla_queue_stats *s)
{
    const struct {
        const char *name;
        uint64_t value;
    } totals[] = {
        {"acknowledged", s->acknowledged}, {"retried", s->retried}, {"dead-lettered", s->dead_lettered},
        {"expired", s->expired},           {"dropped", s->dropped}, {"purged", s->purged},
        {"lost to retention", s->lost}};
    char line[512], count[32];
    size_t used = 0;
    for (size_t i = 0; i < CLI_COUNT(totals); i++)
        if (i == 0 || totals[i].value > 0)
            used += (size_t)snprintf(line + used, sizeof(line) - used, "%s%s %s", i > 0 ? ", " : "",
                                     cli_count(count, sizeof(count), totals[i].value), totals[i].name);
    display_field("Totals", "%s", line);
}

static void print_move_task(const struct flotilla_move_task *t)
{
    char moved[32], total[32], started[DISPLAY_TEXT_SIZE];
    display_field("Move task", "%s, %s of %s moved to %s, started %s", t->state,
                  cli_count(moved, sizeof(moved), t->moved), cli_count(total, sizeof(total), t->total),
                  t->target[0] != 0 ? t->target : "their original queues",
                  display_time(started, t->started_ms));
    if (t->error[0] != 0)
        display_field("", "%s", t->error);
}

static void print_counts(const struct flotilla_queue_info *q)
{
    const struct flotilla_queue_stats *s = q->stats;
    char text[DISPLAY_TEXT_SIZE];
    display_field("Ready", s->is_estimate && s->ready > 0 ? "at most %s, before the filter" : "%s",
                  cli_count(text, sizeof(text), s->ready));
    print_count("In flight", s->in_flight);
    print_count("Delayed", s->delayed);
    if (s->moving > 0)
        display_field("Moving", "%s, until their target queues accept them",
                      cli_count(text, sizeof(text), s->moving));
    if (q->dead_letter_queue[0] != 0)
        display_field("Dead", "%s (in %s)",
                      q->dead_letters >= 0 ? cli_count(text, sizeof(text), (uint64_t)q->dead_letters)
                                           : "unknown",
                      q->dead_letter_queue);
    display_field("Oldest", "%s",
                  s->ready + s->in_flight > 0 ? display_age(text, (int64_t)s->oldest_age_ms) : "-");
    print_count("Consumers", s->consumers);
    print_count("Deliveries", s->delivered);
    print_totals(s);
    if (s->move_task != NULL)
        print_move_task(s->move_task);
}

static void print_settings(const struct flotilla_queue_info *q)
{
    static const char *const headings[] = {"SETTING", "VALUE", ""};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < q->setting_count; i++) {
        const struct flotilla_config_entry *setting = q->settings[i];
        cli_table_cell(table, "%s", setting->name);
        cli_table_cell(table, "%s",
                       setting->value[0] != 0 ? setting->value
                       : setting->is_default  ? "-"
                                              : "\"\"");
        cli_table_cell(table, "%s", setting->is_default ? "default" : "set");
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_positions(const struct flotilla_queue_stats *s)
{
    static const char *const headings[] = {"PARTITION", "ACK FLOOR", "NEXT", "END"};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < s->position_count; i++) {
        cli_table_cell(table, "%zu", i);
        cli_table_cell(table, "%" PRId64, s->positions[i].ack_floor);
        cli_table_cell(table, "%" PRId64, s->positions[i].next_offset);
        cli_table_cell(table, "%" PRId64, s->positions[i].end_offset);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_times(const struct flotilla_queue_info *q)
{
    char text[DISPLAY_TEXT_SIZE];
    if (q->created_ms != 0)
        display_field("Created", "%s", display_time(text, q->created_ms));
    if (q->changed_ms != q->created_ms)
        display_field("Changed", "%s", display_time(text, q->changed_ms));
}

static void print_description(const struct flotilla_queue_info *q)
{
    display_field("Queue", "%s", q->name);
    print_storage(q);
    print_state(q);
    if (q->stats != NULL)
        print_counts(q);
    else
        display_field("Counts", "unknown, because a leader did not respond; see `flotilla cluster status`");
    print_times(q);
    if (q->storage == FLOTILLA_STORAGE_ATTACHED && q->stats != NULL && q->stats->position_count > 0) {
        putchar('\n');
        print_positions(q->stats);
    }
    if (q->binding_count > 0) {
        putchar('\n');
        display_bindings(q->bindings, q->binding_count);
    }
    putchar('\n');
    print_settings(q);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    const struct flotilla_queue_info *q = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0)
        status = cli_end(self, &s,
                         flotilla_queue_describe(s.client, s.rest[0], session_timeout(&s), &q, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    s.target.json ? cli_print_json(description_json(q)) : print_description(q);
    flotilla_result_free(q);
    return CLI_OK;
}

const struct cli_command queue_describe_commands[] = {
    {
        .name = "queue list",
        .arguments = "",
        .summary = "List the queues with their counts",
        .examples = "  flotilla queue list\n  flotilla queue list --vhost staging --json",
        .run = list_queues,
    },
    {
        .name = "queue describe",
        .arguments = "QUEUE",
        .summary = "Show a queue's state, counts, bindings and settings",
        .examples = "  flotilla queue describe emails",
        .run = describe,
    },
    {0},
};
