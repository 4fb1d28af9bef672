/* Declares the commands of each cmd_*.c file, and the groups by which the help lists them. */
#ifndef CLI_COMMANDS_COMMANDS_H
#define CLI_COMMANDS_COMMANDS_H

#include "client/cli/cli.h"

extern const struct cli_command migrate_commands[];
extern const struct cli_command backup_commands[], policy_commands[];
extern const struct cli_command dev_commands[], topic_subject_commands[];
extern const struct cli_command demo_commands[], top_commands[], trace_commands[], topic_commands[],
    topic_trim_commands[], partition_commands[], produce_commands[], consume_commands[], pipe_commands[],
    group_commands[], transaction_commands[], queue_commands[], queue_describe_commands[], send_commands[],
    receive_commands[], work_commands[], dead_commands[], exchange_commands[], vhost_commands[],
    schema_commands[], user_password_commands[], user_commands[], user_key_commands[], role_commands[],
    acl_commands[], acl_explain_commands[], quota_commands[], api_commands[], apply_commands[],
    cluster_commands[], monitor_commands[], history_commands[], balance_commands[], remove_node_commands[],
    recover_commands[], cluster_config_commands[], context_commands[], init_commands[], cert_node_commands[],
    cert_commands[], local_commands[], bench_commands[], log_commands[], doctor_commands[],
    completion_commands[], restore_commands[], loss_commands[];

/* A line of `flotilla help`. An array of groups ends with {0}. */
struct cli_group {
    const char *names; /* The first words of its commands, separated by ", ". */
    const char *summary;
    const char *section; /* Set if the group starts a section. */
};
extern const struct cli_group cli_groups[];

/* Parses a node id. Returns 0 after printing an error. */
uint32_t cli_parse_node(const struct cli_command *self, const char *text);

#endif
