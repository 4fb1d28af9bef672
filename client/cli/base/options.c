/* Parses command-line options with getopt_long, and prints usage errors. */
#include "client/cli/base/cli.h"
#include "client/cli/base/help.h"
#include "client/cli/base/man_section.h"
#include "client/cli/base/objects.h"
#include "client/cli/base/option_spellings.h"

#include "proto/util/memory.h"
#include "proto/util/nearest.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static bool parse_number(const char *text, int64_t *value)
{
    char *end;
    errno = 0;
    *value = strtoll(text, &end, 10);
    return end != text && *end == 0 && errno == 0;
}

bool cli_parse_duration(const char *text, int64_t *milliseconds)
{
    bool has_unit = text[strspn(text, "0123456789. ")] != 0;
    return (has_unit || strcmp(text, "0") == 0) && units_parse_duration(text, milliseconds);
}

void cli_list_free(struct cli_list *list)
{
    free(list->items);
    *list = (struct cli_list){NULL, 0};
}

static void list_add(struct cli_list *list, const char *item)
{
    const char **items = memory_realloc(list->items, (list->count + 1) * sizeof(*items));
    list->items = items;
    items[list->count++] = item;
}

static const char *kind_hint(enum cli_option_kind kind)
{
    switch (kind) {
    case CLI_NUMBER:
        return "an integer";
    case CLI_SIZE:
        return "a size such as 4096, 64KiB or 10MB";
    case CLI_DURATION:
        return "a duration such as 250ms, 10s or 7d";
    default:
        return "a value";
    }
}

static const char *value_text(enum cli_option_kind kind, int64_t value, char out[UNITS_TEXT_SIZE])
{
    if (kind == CLI_NUMBER) {
        snprintf(out, UNITS_TEXT_SIZE, "%" PRId64, value);
        return out;
    }
    return (kind == CLI_SIZE ? units_format_size : units_format_duration)((uint64_t)value, out);
}

static bool parse_quantity(enum cli_option_kind kind, const char *text, int64_t *value)
{
    switch (kind) {
    case CLI_NUMBER:
        return parse_number(text, value);
    case CLI_SIZE:
        return units_parse_size(text, value);
    default:
        return cli_parse_duration(text, value);
    }
}

static bool parse_in_range(const struct cli_command *command, const struct cli_option *option,
                           const char *text)
{
    int64_t value = 0;
    if (!parse_quantity(option->kind, text, &value)) {
        cli_error(command, "--%s takes %s, not \"%s\"", option->name, kind_hint(option->kind), text);
        return false;
    }
    if ((option->min != 0 || option->max != 0) && (value < option->min || value > option->max)) {
        char least[UNITS_TEXT_SIZE], most[UNITS_TEXT_SIZE];
        bool is_open = option->max == INT64_MAX;
        cli_error(command,
                  is_open ? "--%s %s is too small: at least %s" : "--%s %s is out of range: %s to %s",
                  option->name, text, value_text(option->kind, option->min, least),
                  value_text(option->kind, option->max, most));
        return false;
    }
    *(int64_t *)option->value = value;
    return true;
}

static bool store_condition(const struct cli_command *command, const struct cli_option *option,
                            const char *text)
{
    const char **value = option->value;
    bool is_valid = text[0] != 0 && *value == NULL;
    if (!is_valid)
        cli_error(command, "--%s %s", option->name,
                  *value != NULL ? "may be given only once" : "must not be empty");
    *value = text;
    return is_valid;
}

/* Either the option's name or its placeholder may show that the value is an object, as in --topic NAME and
 * --to QUEUE. */
static void add_option_object(const struct cli_option *option, const char *text)
{
    if (option->kind != CLI_FLAG && !cli_object_add_for(option->name, text) && option->argument != NULL) {
        cli_object_add_for(option->argument, text);
    }
}

static bool store_value(const struct cli_command *command, const struct cli_option *option, const char *text)
{
    add_option_object(option, text);

    switch (option->kind) {
    case CLI_FLAG:
        *(bool *)option->value = true;
        return true;
    case CLI_CONDITION:
        return store_condition(command, option, text);
    case CLI_TEXT:
    case CLI_BOOLEAN:
        *(const char **)option->value = text;
        return true;
    case CLI_LIST:
        list_add(option->value, text);
        return true;
    default:
        return parse_in_range(command, option, text);
    }
}

const char *cli_option_default(const struct cli_option *o, char *out, size_t size)
{
    bool is_text = o->kind == CLI_TEXT || o->kind == CLI_CONDITION || o->kind == CLI_BOOLEAN;
    int64_t number = is_text || o->kind == CLI_FLAG || o->kind == CLI_LIST ? 0 : *(int64_t *)o->value;
    out[0] = 0;
    if (is_text && *(const char **)o->value != NULL) {
        snprintf(out, size, "%s", *(const char **)o->value);
    } else if (number > 0) {
        char text[UNITS_TEXT_SIZE];
        snprintf(out, size, "%s", value_text(o->kind, number, text));
    }
    return out;
}

/* Returns true if an unknown option, such as --topic, names the command's first argument. */
static bool names_the_argument(const struct cli_command *command, const char *option)
{
    size_t size = strcspn(command->arguments, ". ");
    size_t noun_size = strcspn(command->name, " ");
    bool is_noun = strlen(option) == noun_size && strncmp(command->name, option, noun_size) == 0;
    return size > 0 && ((strlen(option) == size && strncasecmp(command->arguments, option, size) == 0) ||
                        (is_noun && strcmp(command->arguments, "NAME") == 0));
}

static void report_unknown(const struct cli_command *command, const struct cli_option *options, size_t count,
                           const char *given)
{
    const char *names[CLI_OPTIONS_MAX + 1];
    char name[64];
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        names[n++] = options[i].name;
    }
    names[n++] = "help";
    snprintf(name, sizeof(name), "%.*s", (int)strcspn(given, "="), given);
    const char *bare = name + strspn(name, "-");
    const char *nearest = nearest_name(bare, names, n);
    if (names_the_argument(command, bare)) {
        cli_error(command, "unknown option %s; give the %s as an argument: %s %s %s", name, bare,
                  cli_program(command), command->name, command->arguments);
    } else if (nearest != NULL) {
        cli_error(command, "unknown option %s; did you mean --%s?", name, nearest);
    } else {
        cli_error(command, "unknown option %s; `%s %s --help-all` lists the options", name,
                  cli_program(command), command->name);
    }
}

/* getopt returns LONG_BASE plus the index of an option, or FIXED_BASE plus that of a spelling with a value.
 */
enum { HELP_ALL = 999, LONG_BASE = 1000, FIXED_BASE = 2000 };

static const struct cli_option *option_named(const struct cli_option *options, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(options[i].name, name) == 0) {
            return &options[i];
        }
    }
    return NULL;
}

static const struct cli_option *option_with_letter(const struct cli_option *options, size_t count, int letter)
{
    for (size_t i = 0; i < count; i++) {
        if (options[i].letter == letter) {
            return &options[i];
        }
    }
    return NULL;
}

static void add_letter(char *letters, char letter, int argument)
{
    sprintf(letters + strlen(letters), "%c%s", letter, argument == required_argument ? ":" : "");
}

/* Adds the other spellings of the options to `letters` and to `table`, which has `used` entries. */
static void add_spellings(const struct cli_option *options, size_t count, struct option *table, size_t used,
                          char *letters)
{
    for (int i = 0; i < OPTION_SPELLINGS; i++) {
        const struct option_spelling *s = &option_spellings[i];
        const struct cli_option *option = option_named(options, count, s->name);
        if (option == NULL || option_named(options, count, s->spelling) != NULL) {
            continue;
        }
        if (s->spelling[1] == 0) { /* getopt uses the first occurrence, which is the command's own letter. */
            add_letter(letters, s->spelling[0], table[option - options].has_arg);
            continue;
        }
        table[used] = s->value != NULL ? (struct option){NULL, no_argument, NULL, FIXED_BASE + i}
                                       : table[option - options];
        table[used++].name = s->spelling;
    }
    table[used] = (struct option){NULL, 0, NULL, 0};
}

static void fill_getopt(const struct cli_option *options, size_t count, struct option *table, char *letters)
{
    strcpy(letters, ":h");
    for (size_t i = 0; i < count; i++) {
        int argument = required_argument;
        if (options[i].kind == CLI_FLAG) {
            argument = no_argument;
        } else if (options[i].kind == CLI_BOOLEAN) {
            argument = optional_argument;
        }

        table[i] = (struct option){options[i].name, argument, NULL, LONG_BASE + (int)i};
        if (options[i].letter != 0) {
            add_letter(letters, options[i].letter, argument);
        }
    }
    table[count] = (struct option){"help", no_argument, NULL, 'h'};
    table[count + 1] = (struct option){"help-all", no_argument, NULL, HELP_ALL};
    add_spellings(options, count, table, count + 2, letters);
}

static const struct cli_option *find_option(const struct cli_option *options, size_t count, int code)
{
    if (code >= FIXED_BASE) {
        return option_named(options, count, option_spellings[code - FIXED_BASE].name);
    }
    if (code >= LONG_BASE) {
        return &options[code - LONG_BASE];
    }
    const struct cli_option *option = option_with_letter(options, count, code);
    for (size_t i = 0; option == NULL && i < OPTION_SPELLINGS; i++) {
        if (option_spellings[i].spelling[0] == code && option_spellings[i].spelling[1] == 0) {
            option = option_named(options, count, option_spellings[i].name);
        }
    }
    return option;
}

/* Returns the long option that getopt has just found if it is an abbreviation of `name`, and otherwise NULL.
 * A script that abbreviates would break when a later version adds an option. Besides, `--password SECRET`
 * would mean --password-file, and the next error would print the secret as a file name. */
static const char *abbreviation_of(const char *name, char **argv)
{
    const char *typed = argv[optind - (optarg == argv[optind - 1] ? 2 : 1)];
    return strcspn(typed, "=") < strlen(name) + 2 ? typed : NULL;
}

/* Returns the value of the option that getopt has just found. getopt accepts an optional value only after
 * "=", so this function consumes a separate "true" or "false". */
static const char *take_value(const struct cli_option *option, int argc, char **argv)
{
    if (option->kind != CLI_BOOLEAN || optarg != NULL) {
        return optarg;
    }
    bool has_value =
        optind < argc && (strcmp(argv[optind], "true") == 0 || strcmp(argv[optind], "false") == 0);
    return has_value ? argv[optind++] : "true";
}

static int check_rest(const struct cli_command *command, int given, int min_rest, int max_rest)
{
    if (given < min_rest) {
        cli_error(command, "missing argument. Usage: %s %s %s", cli_program(command), command->name,
                  command->arguments);
        return CLI_USAGE;
    }
    if (given > max_rest) {
        cli_error(command, "too many arguments. Usage: %s %s%s%s", cli_program(command), command->name,
                  command->arguments[0] != 0 ? " " : "", command->arguments);
        return CLI_USAGE;
    }
    return CLI_OK;
}

/* Pairs the positional arguments with their placeholders. One that ends in "..." takes all that remain. */
static void add_objects(const struct cli_command *command, char **rest, int count)
{
    const char *placeholder = command->arguments;
    for (int i = 0; i < count; i++) {
        cli_object_add_for(placeholder, rest[i]);
        size_t size = strcspn(placeholder, " ");
        if (memchr(placeholder, '.', size) == NULL) {
            placeholder += size + strspn(placeholder + size, " ");
        }
    }
}

int cli_parse(const struct cli_command *command, const struct cli_option *options, size_t count, int argc,
              char **argv, char ***rest, int min_rest, int *rest_count, int max_rest)
{
    struct option table[CLI_OPTIONS_MAX + OPTION_SPELLINGS + 3];
    char letters[2 * (CLI_OPTIONS_MAX + OPTION_SPELLINGS) + 4];
    if (count > CLI_OPTIONS_MAX) {
        abort();
    }
    fill_getopt(options, count, table, letters);
    if (argc == 2 && strcmp(argv[1], MAN_FLAG) == 0) {
        man_print_command(command, options, count);
        return CLI_DONE;
    }
    opterr = 0;
    optind = 0;
    for (int code, found = -1; (code = getopt_long(argc, argv, letters, table, &found)) != -1; found = -1) {
        const char *typed = found >= 0 ? abbreviation_of(table[found].name, argv) : NULL;
        if (typed != NULL) {
            cli_error(command, "unknown option %.*s; did you mean --%s?", (int)strcspn(typed, "="), typed,
                      table[found].name);
            return CLI_USAGE;
        }
        if (code == 'h' || code == HELP_ALL) {
            help_print(command, options, count, code == HELP_ALL);
            return CLI_DONE;
        }
        if (code == ':') {
            cli_error(command, "%s needs a value", argv[optind - 1]);
            return CLI_USAGE;
        }
        if (code == '?' && optopt >= LONG_BASE) {
            cli_error(command, "--%s takes no value",
                      optopt >= FIXED_BASE ? option_spellings[optopt - FIXED_BASE].spelling
                                           : options[optopt - LONG_BASE].name);
            return CLI_USAGE;
        }
        if (code == '?') {
            report_unknown(command, options, count, argv[optind - 1]);
            return CLI_USAGE;
        }
        const struct cli_option *option = find_option(options, count, code);
        if (option == NULL || !store_value(command, option,
                                           code >= FIXED_BASE ? option_spellings[code - FIXED_BASE].value
                                                              : take_value(option, argc, argv))) {
            return CLI_USAGE;
        }
    }

    *rest = argv + optind;
    *rest_count = argc - optind;
    add_objects(command, *rest, *rest_count);
    return check_rest(command, *rest_count, min_rest, max_rest);
}

int cli_run(const struct cli_command *command, int argc, char **argv)
{
    int status = command->run(command, argc, argv);
    return status == CLI_DONE ? CLI_OK : status;
}
