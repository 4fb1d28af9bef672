/* Generates --help, --print-defaults and docs/reference/configuration.md from the table of settings. */
#include "node/config/config.h"
#include "node/config/settings.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static const char help_common[] =
    "flotillad: one node of a Flotilla cluster, a replicated log.\n"
    "\n"
    "Usage: flotillad [--config FILE] [--SETTING VALUE]...\n"
    "\n"
    "Options:\n"
    "  --config FILE             a YAML file of settings (or FLOTILLA_CONFIG)\n"
    "  --data-dir DIR            the directory for this node's data\n"
    "  --node-id N               this node's id\n"
    "  --peers ID@HOST:PORT,...  the nodes that found the cluster, including this one\n"
    "  --join HOST:PORT,...      join a running cluster through these peer ports\n"
    "  --advertise-host HOST     the host that clients should connect to\n"
    "  --memory-bytes SIZE       the memory that the node may use, such as 4GiB\n"
    "  --help-all                show all settings, and the repair commands\n"
    "\n"
    "Examples:\n"
    "  # One node, for clients on this machine:\n"
    "  flotillad --data-dir /tmp/flotilla\n"
    "  # A secure cluster on three machines; copy one node's directory to each:\n"
    "  flotilla init --peers 1@ten:9292,2@eleven:9292,3@twelve:9292\n"
    "  flotillad --config flotilla-cluster/node-1/flotilla.yaml\n"
    "\n"
    "The command line (--node-id 1) overrides the environment (FLOTILLA_NODE_ID=1),\n"
    "which overrides the file (node-id: 1).\n";

static const char help_more[] =
    "Sizes take KiB, MiB, GiB; durations ms, s, min, h, d.\n"
    "\n"
    "A cluster of three nodes on this machine, one command per terminal:\n"
    "\n"
    "  P=1@127.0.0.1:9292,2@127.0.0.1:9293,3@127.0.0.1:9294\n"
    "  flotillad --node-id 1 --peers $P --data-dir /tmp/f1\n"
    "  flotillad --node-id 2 --peers $P --data-dir /tmp/f2 \\\n"
    "            --client-port 9193 --http-port 9393 --kafka-port 9093 --amqp-port 5673\n"
    "  flotillad --node-id 3 --peers $P --data-dir /tmp/f3 \\\n"
    "            --client-port 9194 --http-port 9394 --kafka-port 9094 --amqp-port 5674\n"
    "\n"
    "More options:\n"
    "  --print-defaults   a configuration file with every setting at its default\n"
    "  --version, -V      version\n"
    "  --help, -h         only the common options\n"
    "\n"
    "On a stopped node, these change the data directory and exit (see flotillad(8)):\n"
    "  --force-bootstrap           start a new cluster although some peers are down\n"
    "  --force-recover             recover from this node after most disks were lost\n"
    "  --discard-stopped-replicas  set aside replicas that conflict with a leader\n"
    "  --accept-former-directory   return to this directory after another one has run\n"
    "  --accept-restored-copy      start on a copy that the peers reject as outdated\n"
    "  --drop-doubtful-writes      stop waiting for a missing node after a power cut;\n"
    "                              shows the cost, and acts only with =yes\n"
    "--force-recover and the last two can make offsets jump, and announce that first.\n"
    "\n"
    "Settings:\n";

static const char help_tail[] =
    "\n"
    "SIGTERM or SIGINT transfers leadership to the other nodes and stops the node;\na second signal exits "
    "immediately.\n"
    "Exit status: 0 stopped by a signal; 1 could not start (see the message);\n"
    "             2 bad configuration; 3 fatal error, such as a disk failure that\n"
    "             prevents writing the journal or closing the files;\n"
    "             4 the node was removed from the cluster, or runs elsewhere.\n";

static const char table_head[] =
    "# Configuration of flotillad\n"
    "\n"
    "Each setting can be given in a YAML file (`--config FILE` or `FLOTILLA_CONFIG`), in the environment\n"
    "and on the command line; the last of these has precedence. The name is the file's key; `--name` is\n"
    "the flag, and `FLOTILLA_` with the name in capitals and underscores is the variable: `node-id: 1`,\n"
    "`FLOTILLA_NODE_ID=1`, `--node-id 1`. A name that is not in this table is rejected, and the error\n"
    "suggests the most similar name. A setting that appears twice in one source and a value out of range\n"
    "are also errors. Variables that Kubernetes sets for a service called flotilla\n"
    "(`FLOTILLA_SERVICE_HOST`, `FLOTILLA_PORT=tcp://...`) are ignored, as are the flotilla command's\n"
    "variables, such as `FLOTILLA_BOOTSTRAP` and `FLOTILLA_USER`. In a configuration file, a relative path\n"
    "is relative to that file.\n"
    "\n"
    "Sizes are bytes or take `KiB`, `MiB`, `GiB`; durations take `ms`, `s`, `min`, `h`, `d`. This page is\n"
    "generated from the table of settings in the program, and a test checks that it is current.\n"
    "\n"
    "```yaml\n"
    "node-id: 2\n"
    "data-dir: /var/lib/flotilla\n"
    "peers:\n"
    "  - 1@ten:9292\n"
    "  - 2@eleven:9292\n"
    "  - 3@twelve:9292\n"
    "peer-secret-file: peer.secret\n"
    "tls-cert-file: node.crt\n"
    "tls-key-file: node.key\n"
    "super-users: admin\n"
    "initial-users-file: initial-users\n"
    "```\n"
    "\n"
    "| Setting | Default | Range | Meaning |\n"
    "|---|---|---|---|\n";

static const char table_tail[] =
    "\n"
    "## Listeners\n"
    "\n"
    "A listener is a port on which the node accepts clients. A client first connects to any node and then\n"
    "to the addresses that this node returns, so these advertised addresses must be reachable from the\n"
    "client's network.\n"
    "\n"
    "By default a node has a listener named `default` for each protocol whose port setting has a value,\n"
    "such as `client-port`. It binds `listen-host` and advertises `advertise-host`. Set `listeners`\n"
    "instead of the port settings if clients are on more than one network, or if a port mapping, a\n"
    "NodePort or a load balancer changes the port:\n"
    "\n"
    "```yaml\n"
    "listeners:\n"
    "  - {protocol: native, bind: \":9192\"}\n"
    "  - {protocol: kafka, bind: \":9092\"}\n"
    "  - {protocol: amqp, bind: \":5672\"}\n"
    "  - {protocol: http, bind: \":9392\"}\n"
    "  - name: outside\n"
    "    protocol: kafka\n"
    "    bind: 0.0.0.0:19092\n"
    "    advertise: example.org:31092\n"
    "    security: tls\n"
    "```\n"
    "\n"
    "| Key | Default | Meaning |\n"
    "|---|---|---|\n"
    "| `name` | `default` | The network that the listener serves: up to 31 lower-case letters, digits, "
    "`-` and `_`. Listeners of different protocols can share a name. |\n"
    "| `protocol` | required | One of those in the row of `listeners` above. At least one listener "
    "must be `native`. A protocol without a listener is turned off. |\n"
    "| `bind` | required | `HOST:PORT`, or `:PORT` to bind `listen-host`. Write an IPv6 address in "
    "brackets and quotes: `\"[::]:9092\"`. |\n"
    "| `advertise` | see below | `HOST:PORT`, `HOST` or `:PORT`: the address that clients connect to. |\n"
    "| `security` | `tls` if `tls-cert-file` is set, otherwise `plaintext` | `plaintext`, `tls` or "
    "`mtls`. With `mtls`, a client must present a certificate from `tls-client-ca-file`. |\n"
    "\n"
    "The advertised port defaults to the port in `bind`. The advertised host defaults to the host in\n"
    "`bind`, or to `advertise-host` if `bind` has no host or a wildcard address.\n"
    "\n"
    "Flags and environment variables use a compact form,\n"
    "`NAME=PROTOCOL://BIND?advertise=ADDRESS&security=tls`, in which `NAME=` and both options are\n"
    "optional. Commas or white space separate the listeners. The items of the YAML list can have this form\n"
    "too. The example above becomes:\n"
    "\n"
    "```\n"
    "FLOTILLA_LISTENERS='native://:9192,kafka://:9092,amqp://:5672,http://:9392,outside=kafka:/"
    "/0.0.0.0:19092?advertise=example.org:31092&security=tls'\n"
    "```\n"
    "\n"
    "A client receives, for every node, the address of the listener that has the same name and protocol as\n"
    "the listener it connected to. Give all nodes the same names. A node that lacks the name is\n"
    "unavailable to that client, and so are the partitions and consumer groups that it leads;\n"
    "`flotilla cluster status` reports this. To add a network to a running cluster, keep the existing\n"
    "listeners under their names, restart the nodes one at a time with the additional listeners, and then\n"
    "start the new clients.\n"
    "\n"
    "`max-connections` and `memory-bytes` apply to the listeners of all protocols together, except those\n"
    "over HTTP.\n"
    "\n"
    "The peer port is not a listener. A node binds `listen-host` on `peer-port`, and the other nodes\n"
    "connect to its entry in `peers`. If a port mapping lies between the nodes, put the mapped port in\n"
    "`peers` and set `peer-port`.\n";

static void print_wrapped(int fd, const char *text, const char *indent, int width)
{
    int column = 0;
    while (*text != '\0') {
        int word = (int)strcspn(text, " ");
        if (column > 0 && column + 1 + word > width) {
            dprintf(fd, "\n");
            column = 0;
        }
        if (column == 0)
            dprintf(fd, "%s%.*s", indent, word, text);
        else
            dprintf(fd, " %.*s", word, text);
        column += word + (column > 0);
        text += word;
        text += strspn(text, " ");
    }
    dprintf(fd, "\n");
}

static void print_default(const struct setting *s, char *out, size_t out_size)
{
    snprintf(out, out_size, "%s", s->default_value[0] != '\0' ? s->default_value : s->derived);
}

void config_print_help(int fd)
{
    dprintf(fd, "%s", help_common);
}

void config_print_full_help(const struct protocol_list *protocols, int fd)
{
    struct settings_table table;
    settings_table_init(&table, protocols);
    dprintf(fd, "%s%s", help_common, help_more);
    for (size_t i = 0; i < table.count; i++) {
        char range[96], default_value[160], text[800];
        setting_range(&table.items[i], range, sizeof(range));
        print_default(&table.items[i], default_value, sizeof(default_value));
        snprintf(text, sizeof(text), "%s [%s; default: %s]", table.items[i].help, range, default_value);
        dprintf(fd, "  --%s\n", table.items[i].name);
        print_wrapped(fd, text, "      ", 74);
    }
    dprintf(fd, "%s", help_tail);
}

void config_print_table(const struct protocol_list *protocols, int fd)
{
    struct settings_table table;
    settings_table_init(&table, protocols);
    dprintf(fd, "%s", table_head);
    for (size_t i = 0; i < table.count; i++) {
        char range[96], default_value[160];
        setting_range(&table.items[i], range, sizeof(range));
        print_default(&table.items[i], default_value, sizeof(default_value));
        const char *quote = table.items[i].default_value[0] != '\0' ? "`" : "";
        dprintf(fd, "| `%s` | %s%s%s | %s | %s |\n", table.items[i].name, quote, default_value, quote, range,
                table.items[i].help);
    }
    dprintf(fd, "%s", table_tail);
}

void config_print_defaults(const struct protocol_list *protocols, int fd)
{
    struct settings_table table;
    settings_table_init(&table, protocols);
    for (size_t i = 0; i < table.count; i++) {
        char default_value[160];
        print_default(&table.items[i], default_value, sizeof(default_value));
        print_wrapped(fd, table.items[i].help, "# ", 96);
        if (table.items[i].default_value[0] != '\0')
            dprintf(fd, "%s: %s\n\n", table.items[i].name, default_value);
        else
            dprintf(fd, "# %s: (%s)\n\n", table.items[i].name, default_value);
    }
}
