/* Prints a snapshot of `flotilla top` as tables or as JSON. */
#include "client/cli/top/snapshot.h"
#include "client/cli/util/operation.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

enum { PROBLEMS_SHOWN_MAX = 3, COLUMNS_MAX = 7, SECTION_OVERHEAD_LINES = 2 };

static const char *node_state(const json_t *n)
{
    const char *state = cli_member_text(n, "state");
    if (!cli_member_is_true(n, "answered")) {
        return cli_member_is_true(n, "alive") ? "no response" : "down";
    }
    return strcmp(state, "active") != 0 ? state : cli_member_is_true(n, "draining") ? "draining" : "up";
}

static json_t *node_json(const struct top_snapshot *s, size_t index)
{
    return json_incref(json_array_get(cli_member(s->cluster, "nodes"), index));
}

static void node_row(struct cli_table *table, const struct top_snapshot *s, size_t index)
{
    const json_t *n = json_array_get(cli_member(s->cluster, "nodes"), index);
    const char *host = cli_member_text(n, "host");
    int64_t id = cli_member_integer(n, "id");
    char text[32];
    cli_table_cell(table, "%" PRId64, id);
    cli_table_cell(table, strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host,
                   (int)cli_member_integer(n, "port"));
    cli_table_cell(table, "%s%s", node_state(n),
                   id == cli_member_integer(s->cluster, "controller") ? ", controller" : "");
    cli_table_count(table, cli_member_integer(n, "leaders"));
    cli_table_count(table, cli_member_integer(n, "replicas"));
    cli_table_cell(table, "%s", cli_duration(text, sizeof(text), cli_member_integer(n, "uptime_ms")));
}

static void topic_row(struct cli_table *table, const struct top_snapshot *s, size_t index)
{
    const json_t *topic = s->topics[index];
    int64_t size = cli_member_integer(topic, "size_bytes"),
            leaderless = cli_member_integer(topic, "leaderless");
    char text[32];
    cli_table_cell(table, "%s", cli_member_text(topic, "name"));
    cli_table_count(table, cli_member_integer(topic, "partitions"));
    cli_table_count(table, cli_member_integer(topic, "records"));
    cli_table_cell(table, "%s", size >= 0 ? cli_bytes(text, sizeof(text), (uint64_t)size) : "-");
    topic_usage_rate_cell(table, topic);
    cli_table_cell(table, leaderless > 0 ? "%" PRId64 : "", leaderless);
}

static json_t *topic_json(const struct top_snapshot *s, size_t index)
{
    return json_incref(s->topics[index]);
}

static void group_row(struct cli_table *table, const struct top_snapshot *s, size_t index)
{
    const json_t *group = s->groups[index];
    cli_table_cell(table, "%s", cli_member_text(group, "name"));
    cli_table_cell(table, "%s", cli_member_text(group, "state"));
    cli_table_count(table, cli_member_integer(group, "member_count"));
    cli_table_count(table, cli_member_integer(group, "lag"));
}

static json_t *group_json(const struct top_snapshot *s, size_t index)
{
    return json_deep_copy(s->groups[index]);
}

static void queue_row(struct cli_table *table, const struct top_snapshot *s, size_t index)
{
    static const char *const counts[] = {"ready", "in_flight", "delayed", "dead_letters", "consumers"};
    const json_t *q = s->queues[index];
    int64_t age_ms = cli_member_integer(q, "oldest_age_ms");
    char text[32];
    cli_table_cell(table, "%s", cli_member_text(q, "name"));
    for (size_t i = 0; i < CLI_COUNT(counts); i++) {
        cli_table_count(table, cli_member_integer(q, counts[i]));
    }
    cli_table_cell(table, "%s", cli_duration(text, sizeof(text), age_ms > 0 ? age_ms : -1));
}

static json_t *queue_json(const struct top_snapshot *s, size_t index)
{
    return json_incref(s->queues[index]);
}

static const struct section {
    const char *name;
    size_t columns;
    const char *headings[COLUMNS_MAX];
    bool right[COLUMNS_MAX];
    void (*row)(struct cli_table *table, const struct top_snapshot *s, size_t index);
    json_t *(*json)(const struct top_snapshot *s, size_t index);
} sections[TOP_SECTIONS] = {
    /* clang-format off */
    [TOP_NODES] = {"nodes", 6, {"NODE", "ADDRESS", "STATE", "LEADS", "REPLICAS", "UPTIME"},
                   {false, false, false, true, true, true}, node_row, node_json},
    [TOP_TOPICS] = {"topics", 6, {"TOPIC", "PARTITIONS", "RECORDS", "SIZE", "RECORDS/S", "LEADERLESS"},
                    {false, true, true, true, true, true}, topic_row, topic_json},
    [TOP_GROUPS] = {"groups", 4, {"GROUP", "STATE", "MEMBERS", "LAG"},
                    {false, false, true, true}, group_row, group_json},
    [TOP_QUEUES] = {"queues", 7, {"QUEUE", "READY", "IN FLIGHT", "DELAYED", "DEAD", "CONSUMERS", "OLDEST"},
                    {false, true, true, true, true, true, true}, queue_row, queue_json},
    /* clang-format on */
};

/* ---- tables ---- */

/* Prints the cluster's health and its first problems. Returns the number of lines. */
static size_t print_summary(const struct top_snapshot *s)
{
    const json_t *nodes = cli_member(s->cluster, "nodes"), *problems = cli_member(s->cluster, "problems");
    bool is_healthy = cli_member_is_true(s->cluster, "healthy");
    time_t seconds = (time_t)(s->time_ms / 1000);
    struct tm parts;
    char clock[16];
    strftime(clock, sizeof(clock), "%H:%M:%S", localtime_r(&seconds, &parts));
    if (s->cluster == NULL) {
        printf("%s  the cluster's health is unknown\n", clock);
        return 1;
    }
    size_t up = 0, shown = json_array_size(problems) < PROBLEMS_SHOWN_MAX ? json_array_size(problems)
                                                                          : PROBLEMS_SHOWN_MAX;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        up += cli_member_is_true(json_array_get(nodes, i), "answered");
    }
    printf("%s  %s%s%s, %zu of %zu nodes up%s\n", clock, cli_colour(stdout, is_healthy ? CLI_GREEN : CLI_RED),
           is_healthy ? "healthy" : "unhealthy", cli_colour(stdout, CLI_PLAIN), up, json_array_size(nodes),
           json_array_size(problems) > shown ? "; `flotilla cluster status` lists all problems" : "");
    for (size_t i = 0; i < shown; i++) {
        const json_t *p = json_array_get(problems, i);
        if (cli_member(p, "node") != NULL) {
            cli_line(stdout, "  node %" PRId64 ": %s", cli_member_integer(p, "node"),
                     cli_member_text(p, "message"));
        } else {
            cli_line(stdout, "  %s", cli_member_text(p, "message"));
        }
    }
    return 1 + shown;
}

/* Divides `lines` among the sections' rows, one line at a time, so that short tables are complete. */
static void share_lines(const struct top_snapshot *s, size_t lines, size_t shares[TOP_SECTIONS])
{
    size_t used = 0, before;
    for (size_t i = 0; i < TOP_SECTIONS; i++) {
        shares[i] = 0;
        used += s->counts[i] > 0 || s->failures[i].code != 0 ? SECTION_OVERHEAD_LINES : 0;
    }
    do {
        before = used;
        for (size_t i = 0; i < TOP_SECTIONS && used < lines; i++) {
            if (shares[i] < s->counts[i]) {
                shares[i]++;
                used++;
            }
        }
    } while (used > before);
}

/* Prints at most `lines` lines below the headings. The last of them counts the omitted rows, if any. */
static void print_section(const struct top_snapshot *s, size_t index, size_t lines)
{
    const struct section *section = &sections[index];
    size_t count = s->counts[index];
    if (s->failures[index].code != 0) {
        putchar('\n');
        cli_line(stdout, "%s: %s", section->name, s->failures[index].message);
    }
    if (lines == 0) {
        return;
    }
    size_t shown = lines < count ? lines - 1 : count;
    struct cli_table *table = cli_table_create(section->headings, section->right, section->columns);
    for (size_t i = 0; i < shown; i++) {
        section->row(table, s, i);
    }
    putchar('\n');
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    if (shown < count) {
        printf("%s%zu more %s%s\n", cli_colour(stdout, CLI_DIM), count - shown, section->name,
               cli_colour(stdout, CLI_PLAIN));
    }
}

void top_print(const struct top_snapshot *s, size_t lines)
{
    size_t shares[TOP_SECTIONS], used = print_summary(s);
    share_lines(s, lines == 0 ? SIZE_MAX : lines > used ? lines - used : 0, shares);
    for (size_t i = 0; i < TOP_SECTIONS; i++) {
        print_section(s, i, shares[i]);
    }
}

/* ---- JSON ---- */

void top_print_json(const struct top_snapshot *s)
{
    json_t *errors = json_object();
    json_t *root =
        json_pack("{s:I, s:O?, s:O?}", "time_ms", (json_int_t)s->time_ms, "controller",
                  cli_member(s->cluster, "controller"), "healthy", cli_member(s->cluster, "healthy"));
    for (size_t i = 0; i < TOP_SECTIONS; i++) {
        json_t *rows = s->failures[i].code == 0 ? json_array() : json_null();
        for (size_t k = 0; k < s->counts[i]; k++) {
            json_array_append_new(rows, sections[i].json(s, k));
        }
        json_object_set_new(root, sections[i].name, rows);
        if (s->failures[i].code != 0) {
            json_object_set_new(errors, sections[i].name, cli_json_text(s->failures[i].message));
        }
    }
    json_object_set_new(root, "errors", errors);
    cli_print_json(root);
}
