/* Generates flotillad's man page from the table of settings. */
#include "node/config/config.h"
#include "node/config/settings.h"
#include "proto/version.h"
#include <stdio.h>

static const char head[] =
    ".SH NAME\n"
    "flotillad \\- one node of a Flotilla cluster, a replicated log\n"
    ".SH SYNOPSIS\n"
    "\\fBflotillad\\fR [\\fB\\-\\-config\\fR \\fIFILE\\fR] [\\fB\\-\\-\\fISETTING\\fR \\fIVALUE\\fR]...\n"
    ".SH DESCRIPTION\n"
    "Stores replicas of partitions, elects their leaders with the other nodes, and serves clients. A record "
    "is "
    "acknowledged once\n"
    "a majority of its partition\\(aqs replicas has it on disk. The node runs in the foreground and logs to "
    "standard error.\n"
    ".PP\n"
    "Each setting is read from the file (node\\-id: 1), then the environment (FLOTILLA_NODE_ID=1), then the "
    "command line\n"
    "(\\-\\-node\\-id 1); later sources override earlier ones. Sizes take KiB, MiB, GiB; durations ms, s, "
    "min, h, d.\n"
    ".SH OPTIONS\n"
    ".TP\n\\fB\\-\\-config\\fR \\fIFILE\\fR\nYAML file of settings.\n"
    ".TP\n\\fB\\-\\-print\\-defaults\\fR\nPrint a configuration file with every setting at its default.\n"
    ".TP\n\\fB\\-\\-version\\fR, \\fB\\-V\\fR\nPrint the version.\n"
    ".TP\n\\fB\\-\\-help\\fR, \\fB\\-h\\fR\nPrint the common settings. \\fB\\-\\-help\\-all\\fR prints all "
    "of them.\n"
    ".SH REPAIR COMMANDS\n"
    "Each changes the data directory of a stopped node and exits. Give it the node's usual settings, and run "
    "it as the node's user. One that can make offsets jump announces that first, and on a terminal asks "
    "whether to continue.\n"
    ".TP\n\\fB\\-\\-force\\-bootstrap\\fR\nLet this empty node bootstrap a new cluster with a majority of "
    "empty nodes, although other peers do not respond.\n"
    ".TP\n\\fB\\-\\-force\\-recover\\fR\nLet this node's replicas lead after a majority of disks was lost. "
    "Records that only the lost disks had will be lost.\n"
    ".TP\n\\fB\\-\\-discard\\-stopped\\-replicas\\fR\nSet aside the replicas that stopped because their "
    "committed records conflict with the leader's. They are then copied again from their leaders.\n"
    ".TP\n\\fB\\-\\-accept\\-former\\-directory\\fR\nReturn to this data directory after the node has run "
    "on another one. It keeps its records, and votes once the other nodes have brought it up to date.\n"
    ".TP\n\\fB\\-\\-accept\\-restored\\-copy\\fR\nLet the peers accept this data directory although the node "
    "has run on a newer one. The node forgets what it acknowledged in between.\n"
    ".TP\n\\fB\\-\\-drop\\-doubtful\\-writes\\fR[=yes]\nStop waiting for a missing node that may have the "
    "last write before a power cut. Without =yes, it only shows the cost.\n"
    ".SH SETTINGS\n";

static const char tail[] =
    ".SH SIGNALS\n"
    ".TP\nSIGTERM, SIGINT\nTransfer leadership to the other nodes, then stop. A second signal exits "
    "immediately.\n"
    ".TP\nSIGHUP\nReload the TLS files now, instead of within 5 s. Settings are not reloaded.\n"
    ".TP\nSIGQUIT\nLog a stack trace, and exit. A core dump requires allow-core-dumps.\n"
    ".TP\nSIGXFSZ\nA write has exceeded the limit on file sizes. The node behaves as on a full disk.\n"
    ".TP\nSIGUSR1, SIGUSR2, SIGXCPU\nLog the signal, and continue.\n"
    ".SH EXIT STATUS\n"
    ".TP\n0\nStopped by a signal.\n"
    ".TP\n1\nCould not start; the error message gives the reason.\n"
    ".TP\n2\nThe configuration is invalid.\n"
    ".TP\n3\nStopped after a fatal error, such as a disk failure that prevents writing the journal or "
    "closing the files.\n"
    ".TP\n4\nThe node was removed from the cluster, or another process runs with its id.\n"
    ".SH ENVIRONMENT\n"
    ".TP\n\\fBFLOTILLA_CONFIG\\fR\nThe configuration file, as with \\fB\\-\\-config\\fR.\n"
    ".TP\n\\fBFLOTILLA_\\fISETTING\\fR\nA setting in capitals, with underscores.\n"
    ".SH EXAMPLES\n"
    "Create the keys and configuration of a cluster on three machines, and start one node:\n"
    ".PP\n.nf\n"
    "  flotilla init \\-\\-peers 1@ten:9292,2@eleven:9292,3@twelve:9292\n"
    "  flotillad \\-\\-config flotilla\\-cluster/node\\-1/flotilla.yaml\n"
    ".fi\n"
    ".SH SEE ALSO\n"
    "\\fBflotilla\\fR(1)\n";

/* Prints text with each '-' escaped, so roff renders it as an ASCII minus that can be pasted into a shell. */
static void print_escaped(int fd, const char *text)
{
    for (const char *c = text; *c != '\0'; c++)
        if (*c == '-')
            dprintf(fd, "\\-");
        else
            dprintf(fd, "%c", *c);
}

void config_print_man(const struct protocol_list *protocols, int fd)
{
    struct settings_table table;
    settings_table_init(&table, protocols);
    dprintf(fd, ".TH FLOTILLAD 8 \"\" \"Flotilla %s\" \"System Administration\"\n", version_text);
    dprintf(fd, "%s", head);
    for (size_t i = 0; i < table.count; i++) {
        const struct setting *s = &table.items[i];
        char range[96];
        setting_range(s, range, sizeof(range));
        dprintf(fd, ".TP\n\\fB\\-\\-");
        print_escaped(fd, s->name);
        dprintf(fd, "\\fR\n");
        print_escaped(fd, s->help);
        dprintf(fd, " [");
        print_escaped(fd, range);
        dprintf(fd, "; default: ");
        print_escaped(fd, s->default_value[0] != '\0' ? s->default_value : s->derived);
        dprintf(fd, "]\n");
    }
    dprintf(fd, "%s", tail);
}
