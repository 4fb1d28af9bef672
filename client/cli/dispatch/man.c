/* Prints the man page in roff format. */
#include "client/cli/dispatch/man.h"
#include "client/cli/base/man_section.h"
#include "client/cli/dispatch/commands.h"
#include "client/cli/util/connect.h"
#include "proto/version.h"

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
    "\\fBbench\\fR and \\fBdemo\\fR clean up. \\fBdrill\\fR verifies, and exits with its verdict.\nAfter a "
    "second they print the reason for the wait; another "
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
    man_print_text(cli_connection_help);
    fputs(".fi\n.SH COMMANDS\n", stdout);
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        cli_run(cli_command_at(i), 2, arguments);
    }
    fputs(tail, stdout);
}
