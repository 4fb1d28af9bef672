/* Entry point of the flotilla program: finds the sub-command and runs it. */
#include "client/cli/dispatch/commands.h"
#include "client/cli/dispatch/man.h"
#include "client/cli/dispatch/spellings.h"
#include "client/cli/dispatch/unknown_command.h"
#include "client/cli/pipe/child.h"
#include "client/cli/pipe/steps.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/interrupt.h"

#include "proto/util/standard_fds.h"
#include "proto/version.h"
#include <errno.h>
#include <signal.h>
#include <string.h>

static void print_overview(FILE *out)
{
    fputs("Flotilla: a replicated log and message broker.\n"
          "Usage: flotilla COMMAND [OPTIONS]\n\n",
          out);
    for (const struct cli_group *group = cli_groups; group->names != NULL; group++)
        fprintf(out, "%-7s %-24s %s\n", group->section != NULL ? group->section : "", group->names,
                group->summary);
    fputs("\n`flotilla help topic` lists a group's commands, and `flotilla help topic create`\n"
          "shows options and examples. `flotilla help connecting` covers TLS and logins.\n"
          "Exit status: 0 success, 1 failure, 2 invalid usage, 3 unreachable or timed out,\n"
          "4 lost or corrupt data found, 5 cluster unhealthy, 130 interrupted.\n",
          out);
}

/* Lists the sub-commands that start with `prefix`, such as "topic". Returns false if there are none. */
static bool print_group(const char *prefix)
{
    bool any = false;
    size_t length = strlen(prefix);
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        if (strncmp(cli_command_at(i)->name, prefix, length) == 0 && cli_command_at(i)->name[length] == ' ') {
            if (!any) {
                printf("Usage: flotilla %s COMMAND\n\n", prefix);
            }
            printf("  %-22s %s\n", cli_command_at(i)->name, cli_command_at(i)->summary);
            any = true;
        }
    }
    return any;
}

/* Works like print_group for the prefix that all of argv forms, such as "queue dead". */
static bool print_group_of(int argc, char **argv)
{
    char prefix[64];
    snprintf(prefix, sizeof(prefix), "%s%s%s", spelling_canonical_word(argv[0]), argc > 1 ? " " : "",
             argc > 1 ? argv[1] : "");
    return argc <= 2 && print_group(prefix);
}

static bool is_help(const char *word)
{
    return strcmp(word, "help") == 0 || strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 ||
           strcmp(word, "--help-all") == 0;
}

/* Runs `flotilla help COMMAND` as `flotilla COMMAND --help`. Returns the exit status. */
static int run_help(int argc, char **argv)
{
    bool all = strcmp(argv[argc - 1], "--help-all") == 0;
    char *arguments[] = {argv[0], all ? argv[argc - 1] : (char[]){"--help"}, NULL};
    int words = 0;
    const struct cli_command *command = spelling_find_command(argc, argv, &words);
    if (command != NULL) {
        return cli_run(command, 2, arguments);
    }
    if (argc == 1 && strcmp(argv[0], "connecting") == 0) {
        fputs(cli_connection_help, stdout);
        return CLI_OK;
    }
    return print_group_of(argc, argv) ? CLI_OK : unknown_command_report(argc, argv);
}

static int run(int argc, char **argv)
{
    if (argc > 2 && strcmp(argv[1], "help") == 0) {
        return run_help(argc - 2, argv + 2);
    }
    if (argc < 2 || is_help(argv[1])) {
        print_overview(stdout);
        return argc < 2 ? CLI_USAGE : CLI_OK;
    }
    if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "version") == 0) {
        printf("flotilla %s\n", version_text);
        return CLI_OK;
    }
    if (argc == 2 && strcmp(argv[1], "man") == 0) {
        man_print();
        return CLI_OK;
    }
    int words = 0;
    const struct cli_command *command = spelling_find_command(argc - 1, argv + 1, &words);
    if (command != NULL) {
        return cli_run(command, argc - words, argv + words);
    }
    bool asks_for_help = is_help(argv[argc - 1]);
    if (print_group_of(argc - (asks_for_help ? 2 : 1), argv + 1)) {
        return asks_for_help ? CLI_OK : CLI_USAGE;
    }
    return unknown_command_report(argc - 1, argv + 1);
}

/* Flushes stdout and returns the final exit status. A closed pipe is not an error, but a full disk is. */
static int flush_output(int status)
{
    if (fflush(stdout) == 0 || errno == EPIPE || status != CLI_OK) {
        return status;
    }
    cli_error(NULL, "cannot write to standard output: %s", strerror(errno));
    return CLI_FAILED;
}

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], CHILD_ARGUMENT) == 0) {
        return pipe_steps_serve();
    }
    standard_fds_reserve();
    signal(SIGPIPE, SIG_IGN);
    interrupt_init();
    return flush_output(run(argc, argv));
}
