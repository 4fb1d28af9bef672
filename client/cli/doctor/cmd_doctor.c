/* The command `flotilla doctor`, which checks a node's host and settings before or while the node runs,
 * or collects a bundle from a cluster. */
#include "client/cli/base/cli.h"
#include "client/cli/doctor/bundle.h"
#include "client/cli/doctor/doctor.h"
#include "node/app/frontends.h"

#include <stdlib.h>

enum { ARGUMENTS_MAX = 64 };

extern char **environ;

static bool load(const struct cli_command *self, struct node_config *config, const char *file, int count,
                 char **rest)
{
    struct error error;
    char program[] = "flotillad", flag[] = "--config", *arguments[ARGUMENTS_MAX];
    int n = 0;
    arguments[n++] = program;
    if (file != NULL) {
        arguments[n++] = flag;
        arguments[n++] = (char *)(uintptr_t)file;
    }
    for (int i = 0; i < count; i++) {
        arguments[n++] = rest[i];
    }
    arguments[n] = NULL;
    if (config_load(config, &built_protocols, n, arguments, environ, &error) != 0) {
        cli_error(self, "the node would not start: %s", error_describe(&error));
        return false;
    }
    return true;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    const char *file = NULL, *output = NULL;
    bool bundle = false;
    struct cli_session s = CLI_SESSION;
    const struct cli_option options[] = {
        {.name = "config",
         .kind = CLI_TEXT,
         .value = &file,
         .argument = "FILE",
         .help = "the node's configuration file"},
        {"bundle", 0, CLI_FLAG, &bundle, NULL,
         "instead write the status, settings, recent logs and metrics of all nodes to an archive for a bug "
         "report, without secrets or messages",
         0, 0},
        {"output", 'o', CLI_TEXT, &output, "FILE", "that archive (default: flotilla-bundle-TIME.tar.gz)", 0,
         0},
        CLI_TARGET_OPTIONS(s.target),
    };
    char **rest = NULL;
    int count = 0;
    int status =
        cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, ARGUMENTS_MAX - 4);
    if (status != CLI_OK) {
        return status;
    }

    if (bundle && count == 1 && rest[0][0] != '-') {
        cli_error(self, "--bundle takes no value; name the archive with --output %s", rest[0]);
        return CLI_USAGE;
    }
    if (bundle ? file != NULL || count > 0
               : output != NULL || s.target.bootstrap != NULL || s.target.context != NULL) {
        cli_error(
            self,
            bundle
                ? "--bundle reads the running nodes, and takes no arguments or --config; name the archive "
                  "with --output"
                : "without --bundle, doctor checks only this host; omit --output, --bootstrap and --context");
        return CLI_USAGE;
    }
    if (bundle) {
        return doctor_bundle(self, &s, output);
    }
    struct node_config *config = calloc(1, sizeof(*config));
    struct doctor_report report = {NULL, 0};
    if (config == NULL || !load(self, config, file, count, rest)) {
        free(config);
        return CLI_USAGE;
    }
    doctor_files(&report, config);
    doctor_memory(&report, config);
    doctor_clock(&report);
    doctor_disk(&report, config);
    doctor_replicas(&report, config);
    doctor_ports(&report, config);
    doctor_addresses(&report, config);
    doctor_security(&report, config);
    doctor_backup(&report, config);
    doctor_print(&report, s.target.json);
    status = doctor_worst(&report) == DOCTOR_CHANGE ? CLI_FAILED : CLI_OK;
    doctor_close(&report);
    free(config);
    return status;
}

const struct cli_command doctor_commands[] = {
    {
        .name = "doctor",
        .arguments = "[-- NODE OPTIONS]",
        .summary = "Check this host and a node's settings, or collect a bug report",
        .examples = "  flotilla doctor --config /etc/flotilla/flotilla.yaml\n"
                    "  flotilla doctor -- --data-dir /srv/flotilla --max-connections 50000\n"
                    "  flotilla doctor --bundle --context production",
        .run = run,
    },
    {0},
};
