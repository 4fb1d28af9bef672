/* Declares every sub-command, for the table in commands.c. */
#ifndef CLI_COMMANDS_COMMANDS_H
#define CLI_COMMANDS_COMMANDS_H

#include "client/cli/cli.h"

extern const struct cli_command cmd_topic_create, cmd_topic_list, cmd_topic_describe, cmd_topic_alter,
    cmd_topic_delete;
extern const struct cli_command cmd_topic_trim;
extern const struct cli_command cmd_partition_list, cmd_partition_move;
extern const struct cli_command cmd_produce, cmd_consume, cmd_pipe;
extern const struct cli_command cmd_group_list, cmd_group_describe, cmd_group_members, cmd_group_reset,
    cmd_group_remove, cmd_group_delete;
extern const struct cli_command cmd_transaction_list, cmd_transaction_describe, cmd_transaction_abort;
extern const struct cli_command cmd_queue_create, cmd_queue_list, cmd_queue_describe, cmd_queue_alter,
    cmd_queue_send, cmd_queue_receive, cmd_queue_peek, cmd_queue_work, cmd_queue_pause, cmd_queue_resume,
    cmd_queue_purge, cmd_queue_seek, cmd_queue_delete;
extern const struct cli_command cmd_queue_dead_list, cmd_queue_dead_show, cmd_queue_dead_redrive,
    cmd_queue_dead_purge;
extern const struct cli_command cmd_exchange_create, cmd_exchange_list, cmd_exchange_describe,
    cmd_exchange_bind, cmd_exchange_unbind, cmd_exchange_publish, cmd_exchange_delete;
extern const struct cli_command cmd_request, cmd_reply;
extern const struct cli_command cmd_vhost_create, cmd_vhost_list, cmd_vhost_delete;
extern const struct cli_command cmd_schema_register, cmd_schema_check, cmd_schema_list, cmd_schema_show,
    cmd_schema_config, cmd_schema_delete;
extern const struct cli_command cmd_user_create, cmd_user_list, cmd_user_describe, cmd_user_password,
    cmd_user_delete, cmd_user_whoami, cmd_user_verifier;
extern const struct cli_command cmd_user_key_create, cmd_user_key_list, cmd_user_key_delete;
extern const struct cli_command cmd_acl_grant, cmd_acl_deny, cmd_acl_revoke, cmd_acl_list, cmd_acl_explain;
extern const struct cli_command cmd_quota_set, cmd_quota_list, cmd_quota_delete;
extern const struct cli_command cmd_export, cmd_apply;
/* Parses a node id. Returns 0 after printing an error. */
uint32_t cli_parse_node(const struct cli_command *self, const char *text);
extern const struct cli_command cmd_cluster_decommission, cmd_cluster_remove;
extern const struct cli_command cmd_cluster_balance, cmd_cluster_moves;
extern const struct cli_command cmd_cluster_alerts, cmd_connection_list, cmd_connection_close;
extern const struct cli_command cmd_cluster_recover;
extern const struct cli_command cmd_cluster_status, cmd_cluster_drain, cmd_cluster_upgrade,
    cmd_cluster_log_level, cmd_cluster_throttle, cmd_cluster_config_get, cmd_cluster_config_set,
    cmd_cluster_config_unset;
extern const struct cli_command cmd_context_create, cmd_context_import, cmd_context_list, cmd_context_show,
    cmd_context_use, cmd_context_delete;
extern const struct cli_command cmd_local_start, cmd_local_status, cmd_local_env, cmd_local_kill,
    cmd_local_add, cmd_local_pause, cmd_local_resume, cmd_local_restart, cmd_local_stop, cmd_local_destroy,
    cmd_local_logs, cmd_local_traffic;
extern const struct cli_command cmd_bench_produce, cmd_bench_consume, cmd_bench_e2e, cmd_bench_failover,
    cmd_bench_groups;
extern const struct cli_command cmd_log_dump, cmd_log_verify;
extern const struct cli_command cmd_init, cmd_cert_node, cmd_cert_issue, cmd_cert_renew, cmd_cert_revoke,
    cmd_cert_ca, cmd_cert_show;
extern const struct cli_command cmd_demo;
extern const struct cli_command cmd_top, cmd_trace;
extern const struct cli_command cmd_doctor;
extern const struct cli_command cmd_completion;

#endif
