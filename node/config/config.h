/* The node's configuration, `struct node_config`. Settings come from a YAML file (--config), the environment
 * (FLOTILLA_*) and flags; later sources override earlier ones.
 *
 * One table (settings.c), to which each protocol adds its port, defines each setting's name, type, default,
 * range and help text. Flags, variable names, file keys, `--help`, the man page and
 * docs/reference/configuration.md are all derived from it. An unknown name is rejected, and the error
 * suggests the most similar known name. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include "node/base/logger.h"
#include "node/config/listener.h"
#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The range of the throttle's limits in bytes per second, in the configuration and at run time. */
#define CONFIG_THROTTLE_LOWEST  (UINT64_C(1) << 20)
#define CONFIG_THROTTLE_HIGHEST (UINT64_C(64) << 30)

enum { CONFIG_PEERS_MAX = 7, LISTENER_LABEL_SIZE = LISTENER_NAME_SIZE + 32 };

struct config_peer {
    uint32_t id;
    char host[ADDRESS_HOST_SIZE];
    uint16_t port;
};

/* An offline repair that flotillad performs instead of running the node; see app/repair_command.h. */
enum repair_command {
    REPAIR_NONE,
    REPAIR_FORCE_BOOTSTRAP,
    REPAIR_FORCE_RECOVER,
    REPAIR_DISCARD_STOPPED,
    REPAIR_ACCEPT_COPY,
    REPAIR_ACCEPT_FORMER,
    REPAIR_SHOW_DOUBTS,
    REPAIR_DROP_DOUBTS
};

enum { CONFIG_PATH_SIZE = 1024 };

/* How the node treats clients. The middle value lets an open cluster be secured without downtime. */
enum access_control {
    ACCESS_OFF,        /* There are no logins and no ACLs. */
    ACCESS_PERMISSIVE, /* A login is optional. Denials are written to the audit log, but not applied. */
    ACCESS_ENFORCE,    /* A login is required, and ACLs apply. */
};

/* How the node uses TLS with its peers. Nodes that differ by one step can communicate. */
enum peer_security {
    PEER_SECURITY_OFF,
    PEER_SECURITY_ACCEPT, /* Connects in plain text; accepts both. */
    PEER_SECURITY_PREFER, /* Connects with TLS; accepts both. */
    PEER_SECURITY_REQUIRE,
};

/* The part of a client certificate that names the user. */
enum certificate_user {
    CERTIFICATE_SUBJECT,
    CERTIFICATE_SAN_DNS,
    CERTIFICATE_SAN_URI,
    CERTIFICATE_SAN_EMAIL
};

enum audit_destination { AUDIT_TO_FILE, AUDIT_TO_SYSLOG, AUDIT_TO_TOPIC, AUDIT_DESTINATIONS };
enum syslog_format { SYSLOG_RFC3164, SYSLOG_RFC5424 };
#define SYSLOG_DEFAULT_SOCKET "/dev/log"

/* The security settings. A text is empty if it is not set. */
struct security_config {
    bool insecure;
    bool allow_core_dumps;
    /* If one of these is false, config_complete replaces "off" with the value that the other settings imply.
     */
    bool peer_security_is_set, access_control_is_set;

    enum peer_security peer_security;
    char peer_cert_file[CONFIG_PATH_SIZE], peer_key_file[CONFIG_PATH_SIZE], peer_ca_file[CONFIG_PATH_SIZE];
    char peer_secret_file[CONFIG_PATH_SIZE];
    char secrets_key_file[CONFIG_PATH_SIZE];

    char tls_cert_file[CONFIG_PATH_SIZE], tls_key_file[CONFIG_PATH_SIZE];
    char tls_client_ca_file[CONFIG_PATH_SIZE];
    enum certificate_user tls_client_user;
    char crl_file[CONFIG_PATH_SIZE]; /* Applies to clients and to peers. */

    enum access_control access_control;
    char super_users[2048]; /* User names, separated by semicolons. */
    char initial_users_file[CONFIG_PATH_SIZE];
    uint32_t min_password_length; /* In characters. */
    uint64_t session_lifetime_ms; /* 0 means that only the credential limits a session. */

    char oauth_issuer[512], oauth_audience[256];
    char oauth_jwks_url[CONFIG_PATH_SIZE], oauth_ca_file[CONFIG_PATH_SIZE];
    char oauth_user_claim[64], oauth_user_prefix[64];
    char oauth_roles_claim[256], oauth_roles_prefix[64], oauth_roles_separator[8];
    char oauth_client_id[256], oauth_client_secret_file[CONFIG_PATH_SIZE];

    bool audit_log;                        /* Applies only if access control is on. */
    char audit_log_file[CONFIG_PATH_SIZE]; /* If empty, the file is audit.log in the data directory. */
    uint64_t audit_log_bytes;              /* The file is rotated at this size. */
    unsigned audit_destinations;           /* Has bit n for the enum audit_destination n. */
    char audit_syslog_socket[108];         /* If empty, it is SYSLOG_DEFAULT_SOCKET. */
    enum syslog_format audit_syslog_format;
};

/* The backup (docs/how-to/back-up.md). A restore uses the same keys and credentials with its own URL. */
enum start_role { START_AS_PRIMARY, START_AS_STANDBY, START_AS_RESTORE };

struct archive_config {
    char url[CONFIG_PATH_SIZE]; /* Empty if the cluster has no backup. */
    enum start_role start_as;
    char key_file[CONFIG_PATH_SIZE];
    bool is_unencrypted; /* The operator has declined encryption. */
    char credentials_file[CONFIG_PATH_SIZE];
    char ca_file[CONFIG_PATH_SIZE];
    uint64_t verify_interval_ms; /* 0 selects the default, which depends on the window. */
    uint64_t verify_bytes_per_s;
    uint64_t interval_ms;
    uint64_t window_ms;
    char *const *environment; /* The process's variables, for those that AWS defines. May be NULL. */
};

struct console_file;
struct host_shared;

#define CONFIG_CORES_AUTO UINT32_MAX

struct node_config {
    /* config_identify (identify.h) decides these two ids, unless the operator has set them. */
    uint32_t node_id;
    char cluster_id[64];
    bool node_id_is_set;
    char data_dir[1024];
    struct config_peer
        peers[CONFIG_PEERS_MAX]; /* All nodes of the cluster, from --peers. Empty for a single node. */
    unsigned peer_count;
    struct address join[CONFIG_PEERS_MAX]; /* Peer ports of the cluster that a new node joins. */
    unsigned join_count;
    uint32_t replaces;                   /* The lost node whose replicas a joining node takes over, or 0. */
    char listen_host[ADDRESS_HOST_SIZE]; /* config_complete fills this if it is empty. */
    char advertise_host[ADDRESS_HOST_SIZE]; /* config_complete fills this if it is empty. */
    bool advertise_host_is_derived;         /* True if advertise-host was not set. */
    char http_hosts[1024];                  /* Host names, separated by commas. */
    char webhook_hosts[1024];               /* See webhook_hosts.h. */
    char webhook_ca_file[1024];
    char otlp_endpoint[CONFIG_PATH_SIZE], otlp_headers_file[CONFIG_PATH_SIZE], otlp_ca_file[CONFIG_PATH_SIZE];
    char definitions_file[CONFIG_PATH_SIZE];
    /* The `listeners` setting, which may be empty. Use config_listeners to resolve it. */
    struct listener_list listeners;
    const struct protocol_list *protocols; /* Not a setting. */
    /* The port setting of each of `protocols`, used only if `listeners` is empty. 0 selects any free port for
     * a default protocol, and turns another one off. */
    uint16_t ports[PROTOCOLS_MAX];
    uint16_t peer_port;
    struct security_config security;
    struct archive_config archive;
    char rack[64];
    bool disks_encrypted; /* The operator declares it, and the node cannot verify it. */
    enum log_level log_level;
    uint32_t default_partitions;
    uint32_t default_replicas;
    uint32_t unsafe_offset_jump;
    bool auto_create_topics; /* Applies only to clients that allow it. */
    bool allow_fault_injection;
    uint32_t offsets_partitions;
    uint32_t balancer_moves_per_node;
    uint64_t replica_refill_delay_ms; /* 0 disables the refill. */
    uint64_t voter_replace_delay_ms;
    uint64_t leader_return_delay_ms;
    bool reset_cluster_time;
    uint64_t heartbeat_ms;
    uint64_t election_timeout_ms;
    uint64_t wal_bytes;
    uint64_t wal_checkpoint_ms;
    uint64_t memory_bytes; /* 0 until memory_budget_divide has chosen the default. */
    /* Limit on one connection's pending requests or unsent responses. Reading stops above it. */
    uint64_t connection_bytes;
    /* Until core_budget_set_defaults, the next three are 0, UINT32_MAX and 0 unless they were set. */
    uint32_t max_connections;
    uint32_t max_fetch_sessions;
    uint32_t max_replicas;
    uint32_t expected_connections;      /* A limit of open files that allows fewer causes a warning. */
    uint64_t quota_produce_bytes_per_s; /* Limit per client id on this node. 0 disables the quota. */
    uint64_t quota_fetch_bytes_per_s;
    uint64_t throttle_min_bytes_per_s;
    uint64_t throttle_max_bytes_per_s;
    uint64_t producer_expiry_ms;
    uint64_t disk_reserve_bytes;
    uint64_t retention_check_ms;
    uint64_t cleaner_check_ms;
    uint64_t erasure_deadline_ms;
    uint64_t scrub_interval_ms; /* 0 disables scrubbing. */
    uint64_t scrub_bytes_per_s;
    uint64_t history_retention_ms;
    uint64_t history_bytes;
    uint32_t trace_index_percent; /* 0 leaves the indexing to the traces. */
    uint64_t group_initial_delay_ms;
    uint64_t group_session_timeout_ms;
    uint64_t group_heartbeat_ms;
    uint64_t group_consumer_session_timeout_ms;
    uint64_t group_consumer_heartbeat_ms;
    uint64_t group_grace_ms;
    uint64_t group_revocation_timeout_ms;
    uint32_t group_max_members;
    uint32_t max_groups;
    uint64_t offsets_retention_ms;
    uint32_t transaction_state_partitions;
    uint64_t transaction_max_timeout_ms;
    uint32_t transaction_max_partitions;
    uint64_t transactional_id_expiry_ms;
    uint32_t max_transactional_ids;
    uint32_t max_open_transactions;
    uint64_t shutdown_timeout_ms;
    uint32_t flush_threads;
    /* The number of cores that the host wants. The setting may also be CONFIG_CORES_AUTO, or 0 if it is not
     * set. A running node has a number from 1 to HOST_CORES_MAX. Its own core is core_of_node(node_id). */
    uint32_t cores;
    /* Command-line actions that print text instead of running the node. */
    bool help, help_all, version, print_defaults, man;
    enum repair_command repair; /* Set only by the command line, never by a file or the environment. */

    /* These node-wide limits are not settings. memory_budget_divide derives them from `memory_bytes`. */
    uint64_t log_cache_bytes;          /* Tail caches, including the entries that are written behind. */
    uint64_t entry_memory_total_bytes; /* Applied entries that libraft keeps for followers. */
    uint64_t clients_bytes;            /* Partial requests, reads for fetches, and unsent responses. */
    uint64_t requests_bytes;           /* Requests that await their response. */
    uint64_t producer_state_bytes;     /* Sequences of idempotent producers. */
    uint64_t cleaner_memory_bytes;     /* Keys of a compaction pass. */
    uint64_t queue_cache_bytes;        /* Next messages of the queues that the node leads. */
    uint64_t queue_transient_bytes;    /* Messages of transient queues. */
    uint64_t queue_publish_bytes;      /* Published messages that are not confirmed yet. */
    uint64_t queue_delivery_bytes;     /* Leased messages that wait for their consumers. */
    uint64_t decoding_bytes;           /* Batches that workers decompress, and values that they parse. */
    uint64_t remote_cache_bytes;       /* Records that were read from the bucket. */
    uint64_t schema_cache_bytes;       /* Compiled schemas. */
    uint64_t subscriptions_bytes;      /* Subscriptions, consumers and channels of connections. */
    uint64_t fetch_sessions_bytes;
    uint64_t produce_bytes; /* Uncommitted batches. */
    /* These limits are derived too, but apply to each partition or peer. */
    uint64_t cache_bytes;        /* One log's tail cache. */
    uint64_t entry_memory_bytes; /* One Raft group's applied entries. */
    uint64_t inflight_bytes;     /* One Raft group's uncommitted batches. */
    uint64_t peer_queue_bytes;   /* Unsent messages for one peer. */

    uint64_t file_limit; /* RLIMIT_NOFILE of the process, or 0 for unlimited. This is not a setting. */
    const struct console_file *console; /* The static files of the web console, or NULL. Not a setting. */

    /* app/host.c sets these two. `core_count` is at least `cores`, and includes the surplus cores that still
     * ran when the process last stopped. `host` is NULL if `core_count` is 1. It is also NULL on a core at or
     * above `core_count`, which runs only to leave the cluster after the host has lost its disk. */
    uint32_t core_count;
    struct host_shared *host;

    /* These fields are for the simulator and are not settings. `http_off` disables HTTP, because
     * libmicrohttpd cannot use the simulated network. `guards_off` is a mask of enum consensus_guard: it
     * disables those guards, to prove that the simulator detects the faults that they prevent. */
    bool http_off;
    unsigned guards_off;
};

/* Sets every setting to its default. Settings that are derived from others stay empty. `protocols` must be
 * static. */
void config_defaults(struct node_config *config, const struct protocol_list *protocols);
/* Returns the protocol with this name, which must be one of config->protocols. */
const struct protocol *config_protocol(const struct node_config *config, const char *name);
/* Returns the field of that protocol's port setting. */
uint16_t *config_port(struct node_config *config, const char *protocol);
/* Fills the derived settings that are still empty, and checks the constraints between settings. Returns 0, or
 * ERR_INVALID_CONFIG and a message. config_load calls this. */
int config_complete(struct node_config *config, struct error *error);
/* Loads the configuration from the file, the environment and the flags. Returns 0, or ERR_INVALID_CONFIG and
 * a message with the setting, the value and the allowed range. For an unknown setting, the message suggests
 * the most similar name. */
int config_load(struct node_config *config, const struct protocol_list *protocols, int argc, char **argv,
                char **environment, struct error *error);
/* Resolves the listeners of a complete configuration: the `listeners` setting with omitted hosts and ports
 * filled in or, if that is empty, one listener per protocol from its port setting, such as kafka-port. Only
 * in the second case can a port be 0; the caller then advertises the port that the system assigns. */
void config_listeners(const struct node_config *config, struct listener_list *list);
/* Returns the name of a listener for messages: `kafka listener "outside"`, or the setting that defines it,
 * such as `kafka-port`. May use `out`. */
const char *config_listener_label(const struct node_config *config, const struct endpoint *listener,
                                  char out[LISTENER_LABEL_SIZE]);
/* Returns this node's entry in `peers`, or NULL if the node runs alone. */
const struct config_peer *config_own_peer(const struct node_config *config);
/* Returns the address that the peer port binds: listen-host, or loopback on a single node without peer
 * credentials. Such a node opens the port only if it has both `insecure` and its own entry in `peers`. */
const char *config_peer_bind_host(const struct node_config *config);
void config_print_help(int fd);
void config_print_full_help(const struct protocol_list *protocols, int fd);
/* Prints the man page. A test checks that docs/man/flotillad.8 equals this output. */
void config_print_man(const struct protocol_list *protocols, int fd);
/* Prints the settings reference as Markdown. A test checks that docs/reference/configuration.md equals this
 * output. */
void config_print_table(const struct protocol_list *protocols, int fd);
/* Prints a commented configuration file in which every setting has its default. */
void config_print_defaults(const struct protocol_list *protocols, int fd);

#endif
