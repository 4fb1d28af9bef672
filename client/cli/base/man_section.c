/* Prints parts of the man page in roff format. */
#include "client/cli/base/man_section.h"

#include <string.h>

void man_print_text(const char *text)
{
    for (const char *at = text; *at != 0; at++) {
        bool begins_line = at == text || at[-1] == '\n';
        if (begins_line && (*at == '.' || *at == '\'')) {
            fputs("\\&", stdout);
        }

        if (*at == '-') {
            fputs("\\-", stdout);
        } else if (*at == '\\') {
            fputs("\\e", stdout);
        } else {
            putchar(*at);
        }
    }
}

static void put_bold(const char *text)
{
    fputs("\\fB", stdout);
    man_print_text(text);
    fputs("\\fR", stdout);
}

static void put_italic(const char *text)
{
    fputs("\\fI", stdout);
    man_print_text(text);
    fputs("\\fR", stdout);
}

static bool has_option(const struct cli_option *options, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(options[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true for the options of CLI_TARGET_OPTIONS, which the man page describes only once. */
static bool is_common(const struct cli_option *o)
{
    return strcmp(o->name, "bootstrap") == 0 || strcmp(o->name, "timeout") == 0 ||
           strcmp(o->name, "json") == 0;
}

static void put_option(const struct cli_option *o)
{
    char default_text[64], letter[3] = {'-', o->letter, 0}, name[64];
    fputs(".TP\n", stdout);
    if (o->letter != 0) {
        put_bold(letter);
        fputs(", ", stdout);
    }
    snprintf(name, sizeof(name), "--%s", o->name);
    put_bold(name);
    if (o->argument != NULL) {
        putchar(' ');
        put_italic(o->argument);
    }
    putchar('\n');
    man_print_text(o->help);
    if (cli_option_default(o, default_text, sizeof(default_text))[0] != 0) {
        printf(" [");
        man_print_text(default_text);
        putchar(']');
    }
    putchar('\n');
}

void man_print_command(const struct cli_command *command, const struct cli_option *options, size_t count)
{
    bool common = has_option(options, count, "context");
    fputs(".SS \"flotilla ", stdout);
    man_print_text(command->name);
    if (count > 0) {
        fputs(" [OPTIONS]", stdout);
    }
    printf("%s%s\"\n", command->arguments[0] != 0 ? " " : "", command->arguments);
    man_print_text(command->summary);
    fputs(".\n", stdout);
    if (command->notes != NULL) {
        man_print_text(command->notes);
        putchar('\n');
    }
    if (common) {
        fputs("Takes the common options.\n", stdout);
    } else if (has_option(options, count, "ca-file")) {
        fputs("Takes the connection options.\n", stdout);
    }
    for (size_t i = 0; i < count; i++) {
        if (options[i].help != NULL && (!common || !is_common(&options[i]))) {
            put_option(&options[i]);
        }
    }
    fputs(".PP\n.nf\n", stdout);
    man_print_text(command->examples);
    fputs("\n.fi\n", stdout);
}
