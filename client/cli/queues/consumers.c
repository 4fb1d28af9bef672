#include "client/cli/queues/consumers.h"

#include "client/cli/queues/display.h"
#include <inttypes.h>
#include <string.h>

enum { NAME_SIZE = 600 };

static bool is_kind(const json_t *holder, const char *kind)
{
    return strcmp(cli_member_text(holder, "kind"), kind) == 0;
}

static const char *name_of(char out[NAME_SIZE], const json_t *holder)
{
    const char *client = cli_member_text(holder, "client_id"), *tag = cli_member_text(holder, "name");
    if (cli_member_is_true(holder, "unknown"))
        return "(unknown)";
    if (cli_member_is_true(holder, "hidden"))
        return "(hidden)";
    if (is_kind(holder, "webhook"))
        return "(the queue's webhook)";
    if (is_kind(holder, "dead_letter"))
        return "(moving as a dead letter)";
    if (is_kind(holder, "redrive") && cli_member(holder, "to") == NULL)
        return "(a redrive)";
    if (is_kind(holder, "redrive"))
        snprintf(out, NAME_SIZE, "(a redrive to %s)", cli_member_text(holder, "to"));
    else if (client[0] != '\0' && tag[0] != '\0')
        snprintf(out, NAME_SIZE, "%s, tag %s", client, tag);
    else
        snprintf(out, NAME_SIZE, "%s%s",
                 tag[0] != '\0'      ? "tag "
                 : client[0] != '\0' ? client
                                     : "(no name)",
                 tag);
    return out;
}

static void client_cell(struct cli_table *table, const json_t *holder)
{
    char name[NAME_SIZE];
    bool is_canceled = is_kind(holder, "consumer") && json_is_false(cli_member(holder, "receiving"));
    cli_table_cell(table, "%s%s", name_of(name, holder), is_canceled ? " (canceled)" : "");
}

static void protocol_cell(struct cli_table *table, const json_t *holder)
{
    cli_table_cell(table, "%s%s", cli_member_text(holder, "protocol"), is_kind(holder, "get") ? " get" : "");
}

static void id_cell(struct cli_table *table, const json_t *message)
{
    char id[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", message != NULL ? display_item_id(id, message) : "");
}

static void message_cell(struct cli_table *table, const json_t *consumer)
{
    id_cell(table, cli_member(consumer, "message"));
}

static void age_cell(struct cli_table *table, int64_t age_ms)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", age_ms >= 0 ? display_age(text, age_ms) : "-");
}

static void oldest_cell(struct cli_table *table, const json_t *consumer)
{
    age_cell(table, cli_member_integer(consumer, "oldest_age_ms"));
}

/* Returns true if closing the holder's connection returns its messages. */
static bool can_close(const json_t *holder)
{
    return cli_member(holder, "connection") != NULL && !is_kind(holder, "request");
}

/* Prints what decides which messages the consumer gets. */
static void print_terms(const json_t *consumer)
{
    static const char *const terms[][2] = {
        {"filter", "filter"}, {"key_affinity", "key affinity"}, {"failover", "failover"}};
    char name[NAME_SIZE];
    for (size_t i = 0; i < sizeof terms / sizeof *terms; i++)
        if (cli_member(consumer, terms[i][0]) != NULL)
            cli_line(stdout, "%s: %s %s", name_of(name, consumer), terms[i][1],
                     cli_member_text(consumer, terms[i][0]));
}

void consumers_print(const json_t *list)
{
    static const struct cli_column columns[] = {
        {"CLIENT", .cell = client_cell},
        {"PROTOCOL", .cell = protocol_cell},
        {"USER", "user", .format = COLUMN_OPTIONAL},
        {"ADDRESS", "peer", .format = COLUMN_OPTIONAL},
        {"NODE", "node", .format = COLUMN_NUMBER},
        {"PREFETCH", "prefetch", .format = COLUMN_COUNT},
        {"UNACKED", "unacknowledged", .format = COLUMN_COUNT},
        {"OLDEST", .format = COLUMN_DURATION, .cell = oldest_cell},
        {"MESSAGE", .cell = message_cell},
        {"CONNECTION", "connection", .format = COLUMN_OPTIONAL},
        {0},
    };
    const json_t *items = cli_member(list, "items"), *missing = cli_member(list, "missing_nodes");
    int64_t omitted = cli_member_integer(list, "total") - (int64_t)json_array_size(items);
    bool has_hidden = false, holds = false;
    if (json_array_size(items) > 0)
        cli_print_table(items, columns);
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        print_terms(item);
        has_hidden |= cli_member_is_true(item, "hidden");
        holds |= can_close(item) && cli_member(item, "message") != NULL;
    }
    if (omitted > 0)
        cli_line(stdout, "and %" PRId64 " more; see `flotilla queue consumers`", omitted);
    for (size_t i = 0; i < json_array_size(missing); i++)
        cli_line(stdout, "node %lld did not respond, so its consumers are unknown",
                 json_integer_value(json_array_get(missing, i)));
    if (!cli_member_is_true(list, "counted"))
        cli_line(stdout,
                 "the messages are unknown, because a leader did not respond or the queue is exclusive");
    if (cli_member_is_true(list, "truncated"))
        cli_line(stdout, "there are too many holders to list and count all of them");
    if (has_hidden)
        cli_hint("showing the clients of other users needs the right describe on the cluster");
    if (holds)
        cli_hint("`flotilla connection close CONNECTION` returns a consumer's messages to the queue");
}

void consumers_print_holder(const json_t *holder)
{
    char name[NAME_SIZE], text[DISPLAY_TEXT_SIZE];
    if (holder == NULL)
        return;
    display_field("Held by", "%s", name_of(name, holder));
    if (cli_member(holder, "peer") != NULL)
        display_field("", "user %s at %s", cli_member_text(holder, "user"), cli_member_text(holder, "peer"));
    if (cli_member(holder, "node") != NULL)
        display_field("", "%s%sthrough node %" PRId64, cli_member_text(holder, "protocol"),
                      cli_member(holder, "protocol") != NULL ? ", " : "", cli_member_integer(holder, "node"));
    if (can_close(holder))
        display_field("", "`flotilla connection close %s` returns it to the queue",
                      cli_member_text(holder, "connection"));
    if (cli_member(holder, "age_ms") != NULL)
        display_field("Held for", "%s", display_age(text, cli_member_integer(holder, "age_ms")));
    if (cli_member(holder, "deadline_ms") != NULL)
        display_field("Lease ends", "%s", display_time(text, cli_member_integer(holder, "deadline_ms")));
}

static void held_by_cell(struct cli_table *table, const json_t *message)
{
    client_cell(table, cli_member(message, "holder"));
}

static void held_for_cell(struct cli_table *table, const json_t *message)
{
    age_cell(table, cli_member_integer(message, "holder.age_ms"));
}

void consumers_print_holders(const json_t *messages)
{
    static const struct cli_column columns[] = {
        {"ID", .cell = id_cell},
        {"HELD BY", .cell = held_by_cell},
        {"FOR", .format = COLUMN_DURATION, .cell = held_for_cell},
        {"PROTOCOL", "holder.protocol", .format = COLUMN_OPTIONAL},
        {"USER", "holder.user", .format = COLUMN_OPTIONAL},
        {"ADDRESS", "holder.peer", .format = COLUMN_OPTIONAL},
        {"NODE", "holder.node", .format = COLUMN_NUMBER},
        {"CONNECTION", "holder.connection", .format = COLUMN_OPTIONAL},
        {0},
    };
    json_t *held = json_array();
    for (size_t i = 0; i < json_array_size(messages); i++)
        if (cli_member(json_array_get(messages, i), "holder") != NULL)
            json_array_append(held, json_array_get(messages, i));
    if (json_array_size(held) > 0) {
        putchar('\n');
        cli_print_table(held, columns);
    }
    json_decref(held);
}
