/* The node's settings: from a YAML file (--config), the environment (FLOTILLA_*) and flags, in rising
 * precedence. One table (config.c) holds each setting's name, kind, default, range, unit and help; flags,
 * environment names, file keys, `--help`, the man page and docs/reference/configuration.md all come from it. Unknown
 * names are refused with the nearest known one. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include "node/base/logger.h"
#include "node/config/listener.h"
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

/* What flotillad does to the data directory instead of running the node: repair_command.h. */
enum repair_command { REPAIR_NONE, REPAIR_FORCE_BOOTSTRAP, REPAIR_FORCE_RECOVER, REPAIR_DISCARD_STOPPED };

struct node_config {
    uint32_t node_id;
    char data_dir[1024];
    char cluster_id[64]; /* config_load fills it: from the peer list when it is not set */
    struct config_peer
        peers[CONFIG_PEERS_MAX]; /* --peers 1@host:9292,2@host:9292,...; empty: a single node */
    unsigned peer_count;
    char listen_host[ADDRESS_HOST_SIZE];         /* config_complete fills it if it is empty */
    char advertise_host[ADDRESS_HOST_SIZE];      /* likewise */
    bool advertise_host_is_derived;              /* advertise-host was not set */
    struct listener_list listeners;              /* as configured, possibly empty; use config_listeners */
    uint16_t client_port, kafka_port, http_port; /* used only if `listeners` is empty; 0: any free port */
    uint16_t peer_port;
    char rack[64];
    enum log_level log_level;
    uint32_t default_partitions;
    uint32_t default_replicas;
    bool auto_create_topics; /* for clients that allow it */
    bool allow_fault_injection;
    uint32_t offsets_partitions;
    uint64_t heartbeat_ms;
    uint64_t election_timeout_ms;
    uint64_t cache_bytes;
    uint64_t entry_memory_bytes;
    uint64_t entry_memory_total_bytes;
    uint64_t inflight_bytes;
    uint64_t produce_bytes;
    uint64_t connection_bytes; /* unanswered bytes per client connection before reading stops */
    uint64_t clients_bytes;    /* of all clients: requests half-way in and answers half-way out */
    uint32_t max_connections;
    uint32_t max_replicas;
    uint64_t quota_produce_bytes_per_s; /* of a client id on this node; 0: no quota */
    uint64_t quota_fetch_bytes_per_s;
    uint64_t throttle_min_bytes_per_s;
    uint64_t throttle_max_bytes_per_s;
    uint64_t producer_expiry_ms;
    uint64_t producer_state_bytes;
    uint64_t retention_check_ms;
    uint64_t scrub_interval_ms; /* 0: never */
    uint64_t scrub_bytes_per_s;
    uint64_t group_initial_delay_ms;
    uint64_t group_session_timeout_ms;
    uint64_t group_heartbeat_ms;
    uint64_t group_grace_ms;
    uint64_t group_revocation_timeout_ms;
    uint32_t group_max_members;
    uint32_t max_groups;
    uint64_t offsets_retention_ms;
    uint64_t shutdown_timeout_ms;
    uint32_t flush_threads;
    bool help, version, print_defaults, man; /* what the command line asked for instead of running */
    enum repair_command repair;              /* likewise; never read from a file or the environment */

    uint64_t file_limit; /* not a setting: RLIMIT_NOFILE of the process; 0: unlimited */

    /* Not settings, but what the simulator needs: its network does not reach the HTTP library, and with a
     * guard of consensus switched off (a mask of enum consensus_guard) it must find what that prevents. */
    bool http_off;
    unsigned guards_off;
    uint32_t max_feature_level; /* FEATURE_LEVEL_MAX; a lower one imitates an older binary */
};

/* All settings at their defaults, those that depend on others left empty. */
void config_defaults(struct node_config *config);
/* Fills what depends on other settings and is still empty, and checks what must fit together. config_load
 * calls it. */
int config_complete(struct node_config *config, char *message, size_t message_size);
/* Parses everything; on error a message that names the setting, the value, the allowed range and, for an
 * unknown one, the nearest name. */
int config_load(struct node_config *config, int argc, char **argv, char **environment, char *message,
                size_t message_size);
/* Resolves the listeners of a complete configuration: the `listeners` setting with omitted hosts and ports
 * filled in or, if that is empty, one listener per protocol from client-port, kafka-port and http-port. Only
 * in the second case can a port be 0; the caller then advertises the port that the system assigns. */
void config_listeners(const struct node_config *config, struct listener_list *list);
/* Returns the name of a listener for messages: `kafka listener "outside"`, or the setting that defines it,
 * such as `kafka-port`. May use `out`. */
const char *config_listener_label(const struct node_config *config, const struct endpoint *listener,
                                  char out[LISTENER_LABEL_SIZE]);
/* Returns this node's entry in `peers`, or NULL if the node runs alone. */
const struct config_peer *config_own_peer(const struct node_config *config);
void config_print_help(int fd);
/* The man page; docs/man/flotillad.8 is this output, which a test checks. */
void config_print_man(int fd);
/* name, default, range, unit and help of each setting: for docs/reference/configuration.md (kept in step by a test). */
void config_print_table(int fd);
/* A commented configuration file that sets nothing but defaults. */
void config_print_defaults(int fd);

#endif
