/* The commands that change a queue: create, alter, pause, resume, purge, seek and delete. */
#include "client/cli/queues/session.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/removals.h"
#include "client/cli/usage/settings.h"
#include "client/cli/util/placement.h"
#include "client/cli/util/position.h"

#include "proto/queue/settings.h"
#include <inttypes.h>

enum { DEFAULT_SIZE = 32, OTHER_OPTIONS_MAX = 20 };

/* The options of a command that has one for each setting. */
struct setting_options {
    struct cli_option options[QUEUE_SETTINGS_MAX + OTHER_OPTIONS_MAX];
    size_t count;
    const char *values[QUEUE_SETTINGS_MAX]; /* Each points into `defaults` until the option is given. */
    char defaults[QUEUE_SETTINGS_MAX][DEFAULT_SIZE];
    char help[QUEUE_SETTINGS_MAX][SETTING_HELP_SIZE];
    struct cli_list labels; /* Each is KEY=VALUE. */
};

static char letter_of(const char *setting)
{
    bool has_letter = strcmp(setting, "replicas") == 0 || strcmp(setting, "partitions") == 0 ||
                      strcmp(setting, "topic") == 0;
    return has_letter ? setting[0] : 0;
}

static void add_options(struct setting_options *o, bool includes_fixed, const struct cli_option *others,
                        size_t other_count)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        snprintf(o->defaults[i], DEFAULT_SIZE, "%s", key->default_value != NULL ? key->default_value : "");
        o->values[i] = o->defaults[i];
        bool is_set_by_from = strcmp(key->name, "start") == 0 || strcmp(key->name, "start-time") == 0;
        if (is_set_by_from || (key->is_fixed && !includes_fixed))
            continue;
        o->options[o->count] = setting_option(key, &o->values[i], o->help[i]);
        o->options[o->count++].letter = letter_of(key->name);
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
    for (size_t i = 0; status == CLI_OK && i < o->labels.count; i++) {
        const char *label = o->labels.items[i];
        size_t key_size = strcspn(label, "=");
        if (i == LABELS_MAX || key_size > LABEL_KEY_MAX || label[key_size] != '=') {
            cli_error(self, "--label takes KEY=VALUE with a key of up to %d bytes, at most %d times",
                      LABEL_KEY_MAX, LABELS_MAX);
            return CLI_USAGE;
        }
    }
    return status;
}

/* Sets a member, and takes over `value`. Returns `map`, or NULL after releasing it if text is not UTF-8. */
static json_t *with_setting(json_t *map, const char *name, json_t *value)
{
    if (json_object_set_new(map, name, value) == 0)
        return map;
    json_decref(map);
    return NULL;
}

static size_t count_given(const struct setting_options *o)
{
    size_t count = o->labels.count;
    for (size_t i = 0; queue_setting_key(i) != NULL; i++)
        count += o->values[i] != o->defaults[i];
    return count;
}

static json_t *given_settings(const struct setting_options *o)
{
    json_t *map = json_object();
    for (size_t i = 0; queue_setting_key(i) != NULL; i++)
        if (o->values[i] != o->defaults[i])
            map = with_setting(map, queue_setting_key(i)->name, json_string(o->values[i]));
    for (size_t i = 0; i < o->labels.count; i++) {
        char name[sizeof(LABEL_PREFIX) + LABEL_KEY_MAX];
        const char *label = o->labels.items[i], *equals = strchr(label, '=');
        snprintf(name, sizeof(name), LABEL_PREFIX "%.*s", (int)(equals - label), label);
        map = with_setting(map, name, json_string(equals + 1));
    }
    return map;
}

static json_t *settings_arguments(const struct cli_session *s, json_t *settings)
{
    return session_arguments(s, "queue", json_pack("{so}", "settings", settings));
}

/* Adds the setting that --from stands for. Returns false after printing an error. */
static bool add_start(const struct cli_command *self, json_t **settings, const char *from)
{
    enum flotilla_start start;
    int64_t time_ms;
    if (!position_parse(self, "--from", from, &start, &time_ms))
        return false;
    if (start == FLOTILLA_START_OFFSET)
        cli_error(self, "an offset belongs to one partition; use --start-offsets 0:%s", from);
    else if (start == FLOTILLA_START_TIME)
        *settings = with_setting(*settings, "start-time", json_sprintf("%" PRId64, time_ms));
    else
        *settings = with_setting(*settings, "start",
                                 json_string(start == FLOTILLA_START_END ? "latest" : "earliest"));
    return start != FLOTILLA_START_OFFSET;
}

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool if_not_exists = false;
    const char *from = NULL;
    struct cli_option others[] = {
        {"from", 0, CLI_TEXT, &from, "WHERE",
         "where an attached queue starts: beginning, end (default), UTC TIME, or -5m", 0, 0},
        IF_NOT_EXISTS_OPTION(if_not_exists),
        QUEUE_TARGET_OPTIONS(s.target)};
    struct setting_options o = {0};
    add_options(&o, true, others, CLI_COUNT(others));
    int status = parse_options(self, &s, &o, argc, argv);
    json_t *settings = status == CLI_OK ? given_settings(&o) : NULL;
    cli_list_free(&o.labels);
    if (status == CLI_OK)
        status = from == NULL || add_start(self, &settings, from) ? cli_open(self, &s) : CLI_USAGE;
    if (status == CLI_OK)
        return session_create(self, &s, "putQueue", settings_arguments(&s, settings), if_not_exists);
    json_decref(settings);
    return status;
}

static void print_on_failure(const json_t *result)
{
    if (cli_member(result, "on_failure") != NULL)
        cli_line(stdout, "on failure: %s", cli_member_text(result, "on_failure"));
}

/* Takes over `settings`. `yes` is NULL for a change that cannot remove messages. */
static int change(const struct cli_command *self, struct cli_session *s, json_t *settings, const char *text,
                  const bool *yes)
{
    const struct cli_operation operation = {"alterQueue", .text = text, .print = print_on_failure};
    int status = cli_open(self, s);
    if (status == CLI_OK && yes != NULL)
        status =
            removals_confirm(self, s, removals_change(s, "change", "queue", json_incref(settings)), *yes);
    if (status == CLI_OK)
        return cli_finish_operation(self, s, &operation, settings_arguments(s, settings));
    json_decref(settings);
    return status;
}

/* Returns true after printing an error if an argument is the option of a fixed setting. --replicas moves
 * replicas instead of changing the setting. */
static bool has_fixed_option(const struct cli_command *self, int argc, char **argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        char name[64] = "";
        const struct queue_setting_key *key =
            sscanf(argv[i], "--%63[^=]", name) == 1 ? queue_setting_find(name) : NULL;
        if (strcmp(name, "from") == 0 || (key != NULL && key->is_fixed && strcmp(name, "replicas") != 0)) {
            cli_error(self, "--%s is fixed when a queue is created; create another queue to change it", name);
            return true;
        }
    }
    return false;
}

static int alter_settings(const struct cli_command *self, struct cli_session *s,
                          const struct setting_options *o, const struct cli_list *reset, bool yes)
{
    if (count_given(o) + reset->count == 0) {
        cli_error(self, "nothing to change: give a setting, such as --rate 100, or --reset NAME");
        return CLI_USAGE;
    }
    json_t *settings = given_settings(o);
    for (size_t i = 0; i < reset->count; i++)
        settings = with_setting(settings, reset->items[i], json_null());
    return change(self, s, settings, "altered %s", &yes);
}

static int alter_replicas(const struct cli_command *self, struct cli_placed *placed, int64_t replicas,
                          const struct setting_options *o, const struct cli_list *reset)
{
    if (count_given(o) + reset->count > 0) {
        cli_error(self, "change --replicas and the settings with separate commands");
        return CLI_USAGE;
    }
    int status = cli_open(self, placed->session);
    if (status != CLI_OK)
        return status;

    return cli_placed_end(self, placed, cli_placed_set_factor(placed, replicas));
}

static int alter(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_list reset = {NULL, 0};
    struct cli_placed placed = {.session = &s, .is_queue = true, .partition = CLI_ALL_PARTITIONS};
    int64_t replicas = 0;
    bool yes = false;
    struct cli_option others[] = {
        {"replicas", 'r', CLI_NUMBER, &replicas, "N",
         "change the number of replicas of the queue's own storage", 1, CLI_REPLICAS_MAX},
        CLI_NO_WAIT_OPTION(placed),
        {"reset", 0, CLI_LIST, &reset, "NAME", "reset a setting, or remove label.KEY; repeatable", 0, 0},
        YES_OPTION(yes),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    struct setting_options o = {0};
    add_options(&o, false, others, CLI_COUNT(others));
    if (has_fixed_option(self, argc, argv))
        return CLI_USAGE;
    int status = parse_options(self, &s, &o, argc, argv);
    if (status == CLI_OK)
        status = replicas != 0 ? alter_replicas(self, &placed, replicas, &o, &reset)
                               : alter_settings(self, &s, &o, &reset, yes);
    cli_list_free(&reset);
    cli_list_free(&o.labels);
    return status;
}

static int pause_or_resume(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    bool pauses = strcmp(self->name, "queue pause") == 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status != CLI_OK)
        return status;

    return change(self, &s, json_pack("{ss?}", "paused", pauses ? "true" : NULL),
                  pauses ? "paused %s" : "resumed %s", NULL);
}

/* Prints a line about the messages of one count in the result of a purge, unless there are none. */
static void print_purge_detail(const json_t *result, const char *member, const char *verb, const char *rest)
{
    char text[32];
    const uint64_t count = (uint64_t)cli_member_integer(result, member);
    if (count > 0)
        cli_line(stdout, "%s %s message%s %s", verb, cli_count(text, sizeof(text), count), plural(count),
                 rest);
}

static int purge(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool yes = false, includes_delayed = false, includes_all = false;
    struct cli_option options[] = {
        {"delayed", 0, CLI_FLAG, &includes_delayed, NULL,
         "also remove the messages that an exchange still delays", 0, 0},
        {"all", 0, CLI_FLAG, &includes_all, NULL,
         "also remove the messages that are delayed, in flight or moving to another queue", 0, 0},
        YES_OPTION(yes),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK)
        status = deletion_confirm(
            self, &s.target, yes, "the messages of queue %s%s", s.rest[0],
            includes_all ? " (also those in flight, and dead letters that have not moved yet)" : "");
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    json_t *result;
    json_t *arguments = json_pack("{sb sb}", "delayed", includes_delayed, "all", includes_all);
    status = cli_call(&s, "purgeQueue", session_arguments(&s, "queue", arguments), &result);
    status = session_end(self, &s, status, result);
    if (status != CLI_OK)
        return status;

    char text[32];
    uint64_t count = (uint64_t)cli_member_integer(result, "count");
    cli_line(stdout, "purged %s message%s from %s", cli_count(text, sizeof(text), count), plural(count),
             s.rest[0]);
    print_purge_detail(result, "in_doubt", "of those,", "had been sent to another queue, and may be there");
    print_purge_detail(result, "spared", "spared",
                       "that an exchange still delays; to remove those too, add --delayed");
    if (!includes_all) { /* Otherwise these have arrived since, or are being committed by a transaction. */
        print_purge_detail(result, "in_flight", "spared", "in flight; to remove those too, add --all");
        print_purge_detail(result, "moving", "spared",
                           "moving to another queue; to remove those too, add --all");
    }
    json_decref(result);
    return CLI_OK;
}

/* Converts a parsed position to an offset, which the node limits to the partition's range. */
static int resolve(struct cli_session *s, int64_t partition, enum flotilla_start start, int64_t *value)
{
    if (start != FLOTILLA_START_TIME) {
        *value = start == FLOTILLA_START_END ? INT64_MAX : *value;
        return 0;
    }
    json_t *queue;
    int status = cli_call(s, "getQueue", session_arguments(s, "queue", json_object()), &queue);
    if (cli_member(queue, "topic") != NULL) /* Otherwise the seek fails, and gives the reason. */
        status = position_resolve(s->client, cli_member_text(queue, "topic"), (int32_t)partition, start,
                                  *value, session_timeout(s), value, &s->error);
    json_decref(queue);
    return status;
}

static int seek(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t partition = -1, offset;
    const char *to = NULL;
    enum flotilla_start start;
    struct cli_option options[] = {
        {"partition", 'p', CLI_NUMBER, &partition, "N", "the partition", 0, INT32_MAX},
        {"to", 0, CLI_TEXT, &to, "WHERE", "beginning, end, OFFSET, UTC TIME, or -5m", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK && (partition < 0 || to == NULL)) {
        cli_error(self, "give --partition and --to; `flotilla queue describe` shows the positions");
        return CLI_USAGE;
    }
    if (status == CLI_OK)
        status = position_parse(self, "--to", to, &start, &offset) ? cli_open(self, &s) : CLI_USAGE;
    if (status != CLI_OK)
        return status;

    json_t *result = NULL;
    if ((status = resolve(&s, partition, start, &offset)) == 0) {
        json_t *target =
            json_pack("{sI sI}", "partition", (json_int_t)partition, "offset", (json_int_t)offset);
        status = cli_call(&s, "seekQueue", session_arguments(&s, "queue", target), &result);
    }
    status = session_end(self, &s, status, result);
    if (status != CLI_OK)
        return status;

    cli_line(stdout, "%s continues at offset %" PRId64 " of partition %" PRId64, s.rest[0],
             cli_member_integer(result, "offset"), partition);
    json_decref(result);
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
    if (status == CLI_OK)
        status = deletion_open(self, &s, &d);
    if (status != CLI_OK)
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
        .common = "max-attempts backoff-min lease ttl order topic filter",
        .examples = "  flotilla queue create emails --max-attempts 5 --backoff-min 10s\n"
                    "  flotilla queue create large-orders --topic order.created --filter 'body.total > 100'",
        .run = create,
    },
    {
        .name = "queue alter",
        .arguments = "QUEUE",
        .summary = "Change a queue's settings",
        .common = "max-attempts backoff-min lease ttl max-length rate reset",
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
        .summary = "Remove the messages of a queue that are not in flight or moving",
        .examples = "  flotilla queue purge emails\n  flotilla queue purge reminders --delayed",
        .run = purge,
    },
    {
        .name = "queue seek",
        .arguments = "QUEUE",
        .summary = "Restart an attached queue without consumers at an offset or a time",
        .examples = "  flotilla queue seek large-orders --partition 0 --to 1200\n"
                    "  flotilla queue seek large-orders --partition 0 --to -1h",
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
