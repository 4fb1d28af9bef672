/* Lists the commands and their groups, in the order of the help. */
#include "client/cli/dispatch/commands.h"

/* Each array is defined by a cmd_*.c file. */
extern const struct cli_command acl_commands[], acl_explain_commands[], api_commands[], apply_commands[],
    backup_commands[], balance_commands[], bench_commands[], cert_commands[], cert_node_commands[],
    cluster_commands[], cluster_config_commands[], completion_commands[], consume_commands[],
    context_commands[], dead_commands[], demo_commands[], dev_commands[], doctor_commands[], drill_commands[],
    exchange_commands[], group_commands[], history_commands[], init_commands[], local_commands[],
    log_commands[], loss_commands[], migrate_commands[], monitor_commands[], partition_commands[],
    pipe_commands[], policy_commands[], produce_commands[], queue_commands[], queue_describe_commands[],
    quota_commands[], receive_commands[], recover_commands[], remove_node_commands[], restore_commands[],
    role_commands[], route_commands[], schema_commands[], send_commands[], top_commands[], topic_commands[],
    topic_subject_commands[], topic_trim_commands[], trace_commands[], transaction_commands[],
    user_commands[], user_key_commands[], user_password_commands[], vhost_commands[], work_commands[];

static const struct cli_command *const files[] = {
    dev_commands,           demo_commands,        top_commands,
    trace_commands,         topic_commands,       topic_trim_commands,
    topic_subject_commands, partition_commands,   produce_commands,
    consume_commands,       pipe_commands,        group_commands,
    transaction_commands,   queue_commands,       queue_describe_commands,
    send_commands,          receive_commands,     work_commands,
    dead_commands,          exchange_commands,    policy_commands,
    vhost_commands,         schema_commands,      user_password_commands,
    user_commands,          user_key_commands,    role_commands,
    acl_commands,           acl_explain_commands, quota_commands,
    api_commands,           apply_commands,       cluster_commands,
    monitor_commands,       history_commands,     balance_commands,
    remove_node_commands,   recover_commands,     loss_commands,
    backup_commands,        restore_commands,     cluster_config_commands,
    context_commands,       init_commands,        cert_node_commands,
    cert_commands,          local_commands,       bench_commands,
    log_commands,           doctor_commands,      completion_commands,
    migrate_commands,       route_commands,       drill_commands};

const struct cli_group cli_groups[] = {
    {"dev, demo, local, drill", "Run a node or a cluster, and test a failover", "Try"},
    {"migrate", "Move in from RabbitMQ or Kafka", NULL},
    {"topic, partition", "Manage topics, and place their replicas", "Logs"},
    {"produce, consume", "Write and read records", NULL},
    {"group, transaction", "Inspect consumer groups and transactions", NULL},
    {"queue, request, reply", "Send, receive and redrive, or call a service", "Queues"},
    {"exchange, policy, vhost", "Route, share settings, and separate namespaces", NULL},
    {"schema, pipe", "Keep contracts, and transform messages", "Data"},
    {"top, trace, route", "Watch the cluster, one message, or the routes", "Operate"},
    {"cluster, connection", "Check health, change nodes, close connections", NULL},
    {"backup, restore, standby", "Watch the backup, restore it, or switch sites", NULL},
    {"export, apply, api", "Keep definitions in a file, or call the API", NULL},
    {"doctor, log, bench", "Check a host or a node's files, and measure", NULL},
    {"init, cert", "Write the keys and settings of a cluster", "Secure"},
    {"user, role, acl, quota", "Manage users, their rights and their limits", NULL},
    {"context, completion", "Store connections, and set up the shell", "Tool"},
    {0},
};

const struct cli_command *cli_command_at(size_t index)
{
    for (size_t i = 0; i < CLI_COUNT(files); i++)
        for (const struct cli_command *command = files[i]; command->name != NULL; command++)
            if (index-- == 0)
                return command;
    return NULL;
}
