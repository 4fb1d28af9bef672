#include "client/cli/base/help.h"

#include <stdlib.h>
#include <string.h>

enum { HELP_WIDTH = 80, EXAMPLE_LINES = 4 };

/* ---- choosing the options ---- */

struct selection {
    const struct cli_option *items[CLI_OPTIONS_MAX + 1];
    size_t count;
};

static bool is_selected(const struct selection *s, const struct cli_option *option)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->items[i] == option)
            return true;
    return false;
}

/* Returns true for an option that nearly every command has, and that most users leave at its default. */
static bool is_shared(const struct cli_option *o)
{
    return o->help == NULL || strcmp(o->name, "bootstrap") == 0 || strcmp(o->name, "timeout") == 0 ||
           strcmp(o->name, "vhost") == 0;
}

static void select_named(struct selection *s, const char *names, const struct cli_option *options,
                         size_t count)
{
    for (size_t size; *names != 0; names += size + (names[size] == ' ')) {
        size = strcspn(names, " ");
        size_t i = 0;
        while (i < count && (strncmp(options[i].name, names, size) != 0 || options[i].name[size] != 0))
            i++;
        if (i == count)
            abort(); /* The test style/commands prints the help of every command. */
        s->items[s->count++] = &options[i];
    }
}

/* ---- printing ---- */

/* Returns the column after the word. */
static int print_word(const char *word, int size, int column, int indent)
{
    if (column > indent && column + 1 + size > HELP_WIDTH)
        column = printf("\n%*s", indent, "") - 1;
    return column + printf("%s%.*s", column > indent ? " " : "", size, word);
}

static void print_description(const struct cli_option *o, int indent)
{
    int column = indent;
    char default_text[64], bracketed[72];
    for (const char *word = o->help; *word != 0; word += strspn(word, " ")) {
        int size = (int)strcspn(word, " ");
        column = print_word(word, size, column, indent);
        word += size;
    }
    if (cli_option_default(o, default_text, sizeof(default_text))[0] != 0)
        print_word(bracketed, snprintf(bracketed, sizeof(bracketed), "[%s]", default_text), column, indent);
    putchar('\n');
}

/* Writes a text such as "  -n, --count N  ", and returns its length. */
static int format_name(const struct cli_option *o, char out[HELP_WIDTH])
{
    const char letter[] = {'-', o->letter, ',', 0};
    return snprintf(out, HELP_WIDTH, "  %3s --%s%s%s  ", o->letter != 0 ? letter : "", o->name,
                    o->argument != NULL ? " " : "", o->argument != NULL ? o->argument : "");
}

static void print_options(const char *heading, const struct selection *s)
{
    char name[HELP_WIDTH];
    int indent = 0;
    for (size_t i = 0; i < s->count; i++) {
        int width = format_name(s->items[i], name);
        indent = width > indent ? width : indent;
    }
    if (s->count > 0)
        printf("\n%s:\n", heading);
    for (size_t i = 0; i < s->count; i++) {
        format_name(s->items[i], name);
        printf("%-*s", indent, name);
        print_description(s->items[i], indent);
    }
}

/* Lists the connection options by name. `flotilla help connecting` describes them once for all commands. */
static void print_connection_options(const struct cli_option *options, size_t count)
{
    size_t column = 0;
    for (size_t i = 0; i < count; i++) {
        if (options[i].help != NULL) {
            continue;
        }
        if (column == 0) {
            printf("\nConnection options (see `flotilla help connecting`):");
        }
        if (column == 0 || column + strlen(options[i].name) + 3 > HELP_WIDTH) {
            printf("\n ");
            column = 1;
        }
        column += (size_t)printf(" --%s", options[i].name);
    }
    if (column > 0) {
        putchar('\n');
    }
}

/* Returns true if there are more than `limit` lines. */
static bool print_examples(const char *text, size_t limit)
{
    if (*text != 0)
        puts("\nExamples:");
    for (size_t size; *text != 0 && limit-- > 0; text += size + (text[size] == '\n')) {
        size = strcspn(text, "\n");
        printf("%.*s\n", (int)size, text);
    }
    return *text != 0;
}

void help_print(const struct cli_command *command, const struct cli_option *options, size_t count, bool all)
{
    static const struct cli_option help = {"help", 'h', CLI_FLAG, .help = "show only the common options"};
    struct selection common = {0}, others = {0};
    bool connects = false;
    if (command->common != NULL)
        select_named(&common, command->common, options, count);
    for (size_t i = 0; i < count; i++) {
        const struct cli_option *o = &options[i];
        struct selection *s = command->common == NULL && !is_shared(o) ? &common : &others;
        if (o->help != NULL && !is_selected(&common, o))
            s->items[s->count++] = o;
        connects |= strcmp(o->name, "context") == 0;
    }
    printf(command->notes != NULL ? "%s\n\n%s\n\n" : "%s\n\n", command->summary, command->notes);
    printf("Usage: %s %s%s%s%s\n", cli_program(command), command->name, count > 0 ? " [OPTIONS]" : "",
           command->arguments[0] != 0 ? " " : "", command->arguments);
    print_options("Options", &common);
    if (all) {
        others.items[others.count++] = &help;
        print_options("More options", &others);
        print_connection_options(options, count);
        print_examples(command->examples, SIZE_MAX);
    } else if (print_examples(command->examples, EXAMPLE_LINES) || common.count < count) {
        printf("\n--help-all shows the rest%s.\n",
               connects ? ", such as --bootstrap to select a cluster" : "");
    }
}
