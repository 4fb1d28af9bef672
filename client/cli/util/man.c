/* Prints the man page in roff format. */
#include "client/cli/util/man.h"
#include "client/cli/util/connect.h"
#include "proto/version.h"

#include <string.h>

/* Writes text with roff escapes, so hyphens can be pasted into a shell and no line is taken for a roff
 * request. */
static void put(const char *text)
{
    for (const char *at = text; *at != 0; at++) {
        bool begins_line = at == text || at[-1] == '\n';
        if (begins_line && (*at == '.' || *at == '\'')) {
            fputs("\\&", stdout);
        }
        fputs(*at == '-' ? "\\-" : *at == '\\' ? "\\e" : (char[]){*at, 0}, stdout);
    }
}

static void put_bold(const char *text)
{
    fputs("\\fB", stdout);
    put(text);
    fputs("\\fR", stdout);
}

static void put_italic(const char *text)
{
    fputs("\\fI", stdout);
    put(text);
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
    put(o->help);
    if (cli_option_default(o, default_text, sizeof(default_text))[0] != 0) {
        printf(" [");
        put(default_text);
        putchar(']');
    }
    putchar('\n');
}

void man_print_command(const struct cli_command *command, const struct cli_option *options, size_t count)
{
    bool common = has_option(options, count, "context");
    fputs(".SS \"flotilla ", stdout);
    put(command->name);
    if (count > 0) {
        fputs(" [OPTIONS]", stdout);
    }
    printf("%s%s\"\n", command->arguments[0] != 0 ? " " : "", command->arguments);
    put(command->summary);
    fputs(".\n", stdout);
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
    put(command->examples);
    fputs("\n.fi\n", stdout);
}

static const char head[] =
    ".SH NAME\n"
    "flotilla \\- use and manage a Flotilla cluster, a replicated log\n"
    ".SH SYNOPSIS\n"
    "\\fBflotilla\\fR \\fICOMMAND\\fR [\\fIOPTIONS\\fR]\n"
    ".SH DESCRIPTION\n"
    "Creates topics, sends and reads records, shows a cluster\\(aqs state, runs local clusters and "
    "benchmarks, and reads a\n"
    "node\\(aqs files. An acknowledged record is on the disks of a majority of its partition\\(aqs "
    "replicas.\n"
    ".SH COMMON OPTIONS\n"
    "Every command that connects to a cluster accepts these options.\n"
    ".TP\n"
    "\\fB\\-b\\fR, \\fB\\-\\-bootstrap\\fR \\fIHOST:PORT,...\\fR\n"
    "Nodes to connect to first; the others are discovered from them. The default is "
    "\\fBFLOTILLA_BOOTSTRAP\\fR, the context\\(aqs, or 127.0.0.1:9192.\n"
    ".TP\n"
    "\\fB\\-\\-timeout\\fR \\fITIME\\fR\n"
    "How long to wait for a response, such as 250ms, 10s or 5m. [10s]\n"
    ".TP\n"
    "\\fB\\-\\-json\\fR\n"
    "Print JSON instead of text.\n"
    ".TP\n"
    "\\fB\\-h\\fR, \\fB\\-\\-help\\fR\n"
    "Show the command\\(aqs common options and examples. \\fB\\-\\-help\\-all\\fR shows all of them.\n"
    ".SH CONNECTION OPTIONS\n.nf\n";

static const char tail[] =
    ".SH EXIT STATUS\n"
    ".TP\n0\nSuccess.\n"
    ".TP\n1\nThe operation was rejected or failed; the message gives the reason.\n"
    ".TP\n2\nThe command line is invalid.\n"
    ".TP\n3\nNo node responded, or the operation did not finish in time. It may have taken effect.\n"
    ".TP\n4\nLost, duplicated, reordered or corrupt data was found.\n"
    ".TP\n5\nThe cluster is unhealthy (\\fBcluster status\\fR).\n"
    ".TP\n130\nThe command was interrupted. On SIGINT or SIGTERM, \\fBproduce\\fR waits for "
    "acknowledgements, "
    "\\fBconsume\\fR commits, and\n"
    "\\fBbench\\fR and \\fBdemo\\fR clean up. After a second they print the reason for the wait; another "
    "signal "
    "ends them.\n"
    "All other commands end immediately.\n"
    ".SH ENVIRONMENT\n"
    ".TP\n\\fBFLOTILLA_BOOTSTRAP\\fR\nNodes to connect to first, as with \\fB\\-\\-bootstrap\\fR.\n"
    ".TP\n\\fBFLOTILLA_CONTEXT\\fR\nThe context to use instead of the current one, or none.\n"
    ".TP\n\\fBFLOTILLA_CA_FILE\\fR, \\fBFLOTILLA_USER\\fR, \\fBFLOTILLA_PASSWORD_FILE\\fR, ...\nDefaults of "
    "the connection options with the same names.\n"
    ".TP\n\\fBFLOTILLAD\\fR\nThe \\fBflotillad\\fR that \\fBlocal\\fR and \\fBdemo\\fR start, "
    "instead of the one that is installed with this tool.\n"
    ".TP\n\\fBNO_COLOR\\fR\nDisables colours on a terminal.\n"
    ".TP\n\\fBTMPDIR\\fR\nDirectory for the temporary cluster of \\fBdemo\\fR. [/tmp]\n"
    ".SH FILES\n"
    ".TP\n\\fI.flotilla\\fR\nDefault directory of the \\fBlocal\\fR commands. It contains cluster.json and "
    "the data, log and pid file of each\nnode.\n"
    ".TP\n\\fI~/.config/flotilla\\fR\nHolds the contexts. \\fBXDG_CONFIG_HOME\\fR replaces ~/.config.\n"
    ".SH SEE ALSO\n"
    "\\fBflotillad\\fR(8)\n";

void man_print(void)
{
    char program[] = "flotilla", flag[] = MAN_FLAG;
    char *arguments[] = {program, flag, NULL};
    printf(".TH FLOTILLA 1 \"\" \"Flotilla %s\" \"User Commands\"\n", version_text);
    fputs(head, stdout);
    put(cli_connection_help);
    fputs(".fi\n.SH COMMANDS\n", stdout);
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        cli_command_at(i)->run(cli_command_at(i), 2, arguments);
    }
    fputs(tail, stdout);
}
