/* The commands that change a queue: create, alter, pause, resume, purge, seek and delete. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/session.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/placement.h"

#include "proto/queue/settings.h"
#include <ctype.h>
#include <inttypes.h>

enum { HELP_SIZE = 256, DEFAULT_SIZE = 32, OTHER_OPTIONS_MAX = 20 };

/* The options of a command that has one for each setting. */
struct setting_options {
    struct cli_option options[QUEUE_SETTINGS_MAX + OTHER_OPTIONS_MAX];
    size_t count;
    const char *values[QUEUE_SETTINGS_MAX]; /* Each points into `defaults` until the option is given. */
    char defaults[QUEUE_SETTINGS_MAX][DEFAULT_SIZE];
    char help[QUEUE_SETTINGS_MAX][HELP_SIZE];
    struct cli_list labels; /* Each is KEY=VALUE. */
    char label_names[LABELS_MAX][sizeof(LABEL_PREFIX) + LABEL_KEY_MAX];
};

static void add_options(struct setting_options *o, bool includes_fixed, const struct cli_option *others,
                        size_t other_count)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        snprintf(o->defaults[i], DEFAULT_SIZE, "%s", key->default_value != NULL ? key->default_value : "");
        o->values[i] = o->defaults[i];
        if (key->is_fixed && !includes_fixed)
            continue;
        char allowed[128];
        queue_setting_allowed(key, allowed, sizeof(allowed));
        snprintf(o->help[i], HELP_SIZE, "%c%.*s (%s)", tolower(key->help[0]), (int)strlen(key->help) - 2,
                 key->help + 1, allowed);
        bool is_boolean = strcmp(allowed, "false, true") == 0;
        o->options[o->count++] = (struct cli_option){key->name,
                                                     strcmp(key->name, "replicas") == 0 ? 'r' : 0,
                                                     is_boolean ? CLI_BOOLEAN : CLI_TEXT,
                                                     &o->values[i],
                                                     is_boolean ? "[VALUE]" : "VALUE",
                                                     o->help[i],
                                                     0,
                                                     0};
    }
    o->options[o->count++] = (struct cli_option){
        "label", 0, CLI_LIST, &o->labels, "KEY=VALUE", "set the label label.KEY; repeatable", 0, 0};
    memcpy(o->options + o->count, others, other_count * sizeof(*others));
    o->count += other_count;
}

/* Works like cli_parse for a command whose argument is a queue. The caller frees o->labels. */
static int parse_options(const struct cli_command *self, struct cli_session *s, struct setting_options *o,
                         int argc, char **argv)
{
    int status = cli_parse(self, o->options, o->count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    for (size_t i = 0; status < 0 && i < o->labels.count; i++) {
        const char *label = o->labels.items[i];
        size_t key_size = strcspn(label, "=");
        if (i == LABELS_MAX || key_size > LABEL_KEY_MAX || label[key_size] != '=') {
            cli_error(self, "--label takes KEY=VALUE with a key of up to %d bytes, at most %d times",
                      LABEL_KEY_MAX, LABELS_MAX);
            return CLI_USAGE;
        }
        snprintf(o->label_names[i], sizeof(o->label_names[i]), LABEL_PREFIX "%.*s", (int)key_size, label);
    }
    return status;
}

/* Writes the settings that were given as pairs of name and value, and returns their number. */
static size_t given_settings(const struct setting_options *o, const char **pairs)
{
    size_t count = 0;
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        if (o->values[i] == o->defaults[i])
            continue;
        pairs[2 * count] = key->name;
        pairs[2 * count++ + 1] = o->values[i];
    }
    for (size_t i = 0; i < o->labels.count; i++) {
        pairs[2 * count] = o->label_names[i];
        pairs[2 * count++ + 1] = strchr(o->labels.items[i], '=') + 1;
    }
    return count;
}

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool if_not_exists = false;
    struct cli_option others[] = {IF_NOT_EXISTS_OPTION(if_not_exists), QUEUE_TARGET_OPTIONS(s.target)};
    struct setting_options o = {0};
    add_options(&o, true, others, CLI_COUNT(others));
    int status = parse_options(self, &s, &o, argc, argv);
    const char *pairs[2 * QUEUE_SETTINGS_MAX];
    size_t count = status < 0 ? given_settings(&o, pairs) : 0;
    cli_list_free(&o.labels);
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;
    int created = 0;
    int rc =
        flotilla_queue_create(s.client, s.rest[0], pairs, count, session_timeout(&s), &created, CLI_ERROR(s));
    status = cli_end(self, &s, if_not_exists && rc == FLOTILLA_ERR_DEFINITION_DIFFERS ? 0 : rc);
    if (status >= 0)
        return status;
    session_report(&s, "queue", "created", created);
    return CLI_OK;
}

static int change(const struct cli_command *self, struct cli_session *s, const char *const *pairs,
                  size_t count, const char *verb)
{
    int status = cli_open(self, s);
    if (status < 0)
        status = cli_end(
            self, s,
            flotilla_queue_alter(s->client, s->rest[0], pairs, count, session_timeout(s), CLI_ERROR(*s)));
    if (status >= 0)
        return status;
    session_report(s, "queue", verb, true);
    return CLI_OK;
}

/* Returns true after printing an error if an argument is the option of a fixed setting. --replicas moves
 * replicas instead of changing the setting. */
static bool has_fixed_option(const struct cli_command *self, int argc, char **argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        char name[64];
        const struct queue_setting_key *key =
            sscanf(argv[i], "--%63[^=]", name) == 1 ? queue_setting_find(name) : NULL;
        if (key != NULL && key->is_fixed && strcmp(name, "replicas") != 0) {
            cli_error(self, "--%s is fixed when a queue is created; create another queue to change it", name);
            return true;
        }
    }
    return false;
}

static int alter_settings(const struct cli_command *self, struct cli_session *s,
                          const struct setting_options *o, const struct cli_list *reset)
{
    const char *pairs[2 * QUEUE_SETTINGS_MAX];
    size_t count = given_settings(o, pairs);
    if (count + reset->count == 0 || count + reset->count > QUEUE_SETTINGS_MAX) {
        cli_error(self, "%s",
                  count + reset->count == 0
                      ? "nothing to change: give a setting, such as --rate 100, or --reset NAME"
                      : "too many --reset options");
        return CLI_USAGE;
    }
    for (size_t i = 0; i < reset->count; i++) {
        pairs[2 * count] = reset->items[i];
        pairs[2 * count++ + 1] = NULL;
    }
    return change(self, s, pairs, count, "altered");
}

static int alter_replicas(const struct cli_command *self, struct cli_placed *placed, int64_t replicas,
                          const struct setting_options *o, const struct cli_list *reset)
{
    const char *pairs[2 * QUEUE_SETTINGS_MAX];
    if (given_settings(o, pairs) + reset->count > 0) {
        cli_error(self, "change --replicas and the settings with separate commands");
        return CLI_USAGE;
    }
    int status = cli_open(self, placed->session);
    return status >= 0 ? status : cli_placed_end(self, placed, cli_placed_set_factor(placed, replicas));
}

static int alter(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_list reset = {NULL, 0};
    struct cli_placed placed = {.session = &s, .is_queue = true, .partition = CLI_ALL_PARTITIONS};
    int64_t replicas = 0;
    struct cli_option others[] = {
        {"replicas", 'r', CLI_NUMBER, &replicas, "N",
         "change the number of replicas of the queue's own storage", 1, CLI_REPLICAS_MAX},
        CLI_NO_WAIT_OPTION(placed),
        {"reset", 0, CLI_LIST, &reset, "NAME", "reset a setting, or remove label.KEY; repeatable", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    struct setting_options o = {0};
    add_options(&o, false, others, CLI_COUNT(others));
    if (has_fixed_option(self, argc, argv))
        return CLI_USAGE;
    int status = parse_options(self, &s, &o, argc, argv);
    if (status < 0)
        status = replicas != 0 ? alter_replicas(self, &placed, replicas, &o, &reset)
                               : alter_settings(self, &s, &o, &reset);
    cli_list_free(&reset);
    cli_list_free(&o.labels);
    return status;
}

static int pause_or_resume(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    bool pauses = strcmp(self->name, "queue pause") == 0;
    const char *pair[] = {"paused", pauses ? "true" : NULL};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    return status >= 0 ? status : change(self, &s, pair, 1, pauses ? "paused" : "resumed");
}

static int purge(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool yes = false;
    struct cli_option options[] = {YES_OPTION(yes), QUEUE_TARGET_OPTIONS(s.target)};
    uint64_t count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0)
        status = deletion_confirm(self, &s.target, yes, "the messages of queue %s", s.rest[0]);
    if (status < 0)
        status = cli_open(self, &s);
    if (status < 0)
        status = cli_end(
            self, &s, flotilla_queue_purge(s.client, s.rest[0], session_timeout(&s), &count, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    char text[32];
    if (s.target.json)
        cli_print_json(
            json_pack("{s:o, s:I}", "queue", cli_json_text(s.rest[0]), "purged", (json_int_t)count));
    else
        cli_line(stdout, "purged %s message%s from %s", cli_count(text, sizeof(text), count), plural(count),
                 s.rest[0]);
    return CLI_OK;
}

static int seek(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t partition = -1, offset = -1;
    struct cli_option options[] = {
        {"partition", 'p', CLI_NUMBER, &partition, "N", "the partition", 0, INT32_MAX},
        {"offset", 0, CLI_NUMBER, &offset, "N", "the next message, limited to the partition's range", 0,
         INT64_MAX},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0 && (partition < 0 || offset < 0)) {
        cli_error(self, "give --partition and --offset; `flotilla queue describe` shows the positions");
        return CLI_USAGE;
    }
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;
    int rc = flotilla_queue_seek(s.client, s.rest[0], (uint32_t)partition, &offset, session_timeout(&s),
                                 CLI_ERROR(s));
    if ((status = cli_end(self, &s, rc)) >= 0)
        return status;
    if (s.target.json)
        cli_print_json(json_pack("{s:o, s:I, s:I}", "queue", cli_json_text(s.rest[0]), "partition",
                                 (json_int_t)partition, "offset", (json_int_t)offset));
    else
        cli_line(stdout, "%s continues at offset %" PRId64 " of partition %" PRId64, s.rest[0], offset,
                 partition);
    return CLI_OK;
}

static int delete_queue(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {
        .kind = "queue",
        .effect = ", all its messages and bindings, and each auto-delete exchange that has no other binding",
        .missing = FLOTILLA_ERR_UNKNOWN_QUEUE};
    bool if_unused = false, if_empty = false;
    struct cli_option options[] = {
        {"if-unused", 0, CLI_FLAG, &if_unused, NULL, "fail if the queue has consumers", 0, 0},
        {"if-empty", 0, CLI_FLAG, &if_empty, NULL, "fail if the queue has messages", 0, 0},
        DELETION_OPTIONS(d),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    unsigned conditions = (if_unused ? FLOTILLA_IF_UNUSED : 0u) | (if_empty ? FLOTILLA_IF_EMPTY : 0u);
    if (status >= 0 || (status = deletion_open(self, &s, &d)) >= 0)
        return status;
    return deletion_end(
        self, &s, &d,
        flotilla_queue_delete(s.client, s.rest[0], conditions, session_timeout(&s), CLI_ERROR(s)));
}

const struct cli_command queue_commands[] = {
    {
        .name = "queue create",
        .arguments = "NAME",
        .summary = "Create a queue, with its own storage or attached to a topic",
        .examples = "  flotilla queue create emails --max-attempts 5 --backoff-min 10s\n"
                    "  flotilla queue create large-orders --topic order.created --filter 'body.total > 100'",
        .run = create,
    },
    {
        .name = "queue alter",
        .arguments = "QUEUE",
        .summary = "Change a queue's settings",
        .examples = "  flotilla queue alter emails --rate 100\n"
                    "  flotilla queue alter emails --ttl 1h --reset rate",
        .run = alter,
    },
    {
        .name = "queue pause",
        .arguments = "QUEUE",
        .summary = "Stop a queue's deliveries; it still accepts messages",
        .examples = "  flotilla queue pause emails",
        .run = pause_or_resume,
    },
    {
        .name = "queue resume",
        .arguments = "QUEUE",
        .summary = "Resume a queue that a user or its breaker has paused",
        .examples = "  flotilla queue resume emails",
        .run = pause_or_resume,
    },
    {
        .name = "queue purge",
        .arguments = "QUEUE",
        .summary = "Remove all messages of a queue that are not in flight",
        .examples = "  flotilla queue purge emails",
        .run = purge,
    },
    {
        .name = "queue seek",
        .arguments = "QUEUE",
        .summary = "Restart an attached queue without consumers at an offset",
        .examples = "  flotilla queue seek large-orders --partition 0 --offset 1200",
        .run = seek,
    },
    {
        .name = "queue delete",
        .arguments = "QUEUE",
        .summary = "Delete a queue and its messages, but not its dead letters",
        .examples = "  flotilla queue delete emails --if-empty",
        .run = delete_queue,
    },
    {0},
};
