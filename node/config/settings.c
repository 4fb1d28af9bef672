/* The table of all settings, with lookup and assignment by name. */
#include "node/config/settings.h"
#include "node/base/assert.h"
#include "node/config/memory_budget.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/nearest.h"
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define CHOICE(member, names)                                                                                \
    offsetof(struct node_config, member), sizeof(((struct node_config *)0)->member), names
#define FIELD(member) CHOICE(member, NULL)

#define KIB    ((uint64_t)1024)
#define MIB    (KIB * 1024)
#define GIB    (MIB * 1024)
#define SECOND ((uint64_t)1000)
#define MINUTE (SECOND * 60)
#define HOUR   (MINUTE * 60)
#define DAY    (HOUR * 24)

/* These names are in the order of their enums in config.h. */
static const char *const peer_security_names[] = {"off", "accept", "prefer", "require", NULL};
static const char *const certificate_user_names[] = {"subject", "san-dns", "san-uri", "san-email", NULL};
static const char *const start_role_names[] = {"primary", "standby", "restore", NULL};
static const char *const access_control_names[] = {"off", "permissive", "enforce", NULL};
static const char *const audit_destination_names[] = {"file", "syslog", "topic", NULL};
static const char *const syslog_format_names[] = {"rfc3164", "rfc5424", NULL};

static const struct setting table[] = {
    {"node-id", SETTING_NUMBER, FIELD(node_id), 1, 65535, "1", NULL,
     "Id of this node. It must appear in peers, if that is set, and cannot change for an existing data "
     "directory. With join, the default is the id in peer-cert-file, or else one that the cluster chooses."},
    {"data-dir", SETTING_PATH, FIELD(data_dir), 1, 0, "flotilla-data", NULL,
     "Directory for this node's data. The node creates it if necessary, records its node id and cluster id "
     "in it, and locks it."},
    {"peers", SETTING_PEERS, FIELD(peers), 0, CONFIG_PEERS_MAX, "", "a single-node cluster",
     "The nodes that found the cluster, including this one, as ID@HOST:PORT,... with their peer ports. At "
     "the first start, the list must be the same on all of them. Later the data directory knows the other "
     "nodes, and the list gives this node's own address."},
    {"join", SETTING_JOIN, FIELD(join), 0, CONFIG_PEERS_MAX, "", "not set",
     "Peer ports of some nodes of a running cluster, as HOST:PORT,... A node with an empty data directory "
     "joins that cluster; at later starts it does not contact these addresses. Use it instead of peers."},
    {"replaces", SETTING_NUMBER, FIELD(replaces), 1, 65535, "", "not set",
     "Id of a node that is gone for good. When this node joins, the cluster removes that node and rebuilds "
     "its replicas here. With this node's own id, it lets an empty data directory keep that id at a new "
     "address."},
    {"cluster-id", SETTING_TEXT, FIELD(cluster_id), 0, 0, "",
     "the id in the data directory; for a new one a UUID derived from peers, the id of the cluster that the "
     "node joins, or a random UUID",
     "Name of the cluster. Nodes, clients and data directories of another cluster are rejected."},
    {"listen-host", SETTING_HOST, FIELD(listen_host), 0, 0, "",
     "127.0.0.1 when all nodes in peers or join are on this machine, otherwise 0.0.0.0; ::1 and :: when "
     "peers has an IPv6 address for this node",
     "Address to bind for the peer port and for every listener without a host of its own; :: accepts IPv6 "
     "and IPv4."},
    {"listeners", SETTING_LISTENERS, FIELD(listeners), 0, LISTENERS_MAX, "",
     "one listener named default for each port setting",
     "Ports for clients, each with the address to advertise, for example "
     "outside=kafka://0.0.0.0:19092?advertise=example.org:31092. A client receives the addresses of the "
     "listeners that have the same name as the one it connected to. Replaces the protocols' port settings."},
    {"peer-port", SETTING_PORT, FIELD(peer_port), 0, 65535, "",
     "the port of this node's entry in peers, otherwise 9292",
     "Port for connections from other nodes. 0 selects any free port. A single node without peer credentials "
     "binds it to loopback, unless it has insecure and lists itself in peers."},
    {"advertise-host", SETTING_HOST, FIELD(advertise_host), 0, 0, "",
     "this node's host in peers; without peers the listen-host",
     "Host that clients should connect to, without a port or a scheme; a listener can advertise another "
     "one. Without peers, the other nodes connect to this host too."},
    {"http-hosts", SETTING_TEXT, FIELD(http_hosts), 0, 0, "", "none",
     "Further host names under which clients reach the HTTP API without TLS, such as that of a load "
     "balancer, "
     "separated by commas. Other names are rejected, to prevent DNS rebinding."},
    {"webhook-hosts", SETTING_TEXT, FIELD(webhook_hosts), 0, 0, "", "none",
     "Hosts that webhooks and callbacks may call, separated by commas: HOST for the default ports, "
     "HOST:PORT, or an asterisk as the port. A host that begins with an asterisk is a wildcard, which "
     "reaches only public addresses."},
    {"webhook-ca-file", SETTING_TEXT, FIELD(webhook_ca_file), 0, 0, "", "the system's CAs",
     "PEM file with the CAs that webhooks and callbacks trust."},
    {"definitions-file", SETTING_PATH, FIELD(definitions_file), 0, 0, "", "not set",
     "A file for flotilla apply, or RabbitMQ's definitions.json, that the cluster applies once for each "
     "version of its content. It deletes nothing."},
    {"insecure", SETTING_SWITCH, FIELD(security.insecure), 0, 1, "false", NULL,
     "Whether the node may bind an address other than loopback without full security: peer-security require "
     "on the peer port, and TLS and access-control enforce on every listener. Anyone who reaches such a port "
     "can read, change and delete data."},
    {"peer-security", SETTING_CHOICE, CHOICE(security.peer_security, peer_security_names), 0, 0, "",
     "require if peer-cert-file or peer-secret-file is set, otherwise off",
     "Use of TLS between nodes. With accept, the node connects in plain text and accepts both; with prefer, "
     "it connects with TLS and accepts both. These two steps secure a running cluster by rolling restarts."},
    {"peer-cert-file", SETTING_PATH, FIELD(security.peer_cert_file), 0, 0, "", "not set",
     "PEM certificate with which this node identifies itself to other nodes. It must have the URI "
     "flotilla://CLUSTER-ID/node/NODE-ID as a subject alternative name."},
    {"peer-key-file", SETTING_PATH, FIELD(security.peer_key_file), 0, 0, "", "not set",
     "PEM private key of peer-cert-file."},
    {"peer-ca-file", SETTING_PATH, FIELD(security.peer_ca_file), 0, 0, "", "not set",
     "PEM certificates of the authorities that issue the nodes' certificates. It holds two during a "
     "rotation."},
    {"peer-secret-file", SETTING_PATH, FIELD(security.peer_secret_file), 0, 0, "", "not set",
     "Secret that all nodes share, instead of peer certificates: one line of 64 hexadecimal digits. During a "
     "rotation the file has two lines; the node offers the first and accepts both. Set both kinds of "
     "credentials only to move from one to the other."},
    {"secrets-key-file", SETTING_PATH, FIELD(security.secrets_key_file), 0, 0, "", "not set",
     "Key that encrypts webhook secrets and access keys in the metadata: one line of 64 hexadecimal digits, "
     "the same on all nodes, outside the data directory. During a rotation the new key comes first."},
    {"tls-cert-file", SETTING_PATH, FIELD(security.tls_cert_file), 0, 0, "", "not set",
     "PEM certificate chain that the listeners present to clients. It must contain every advertised host. If "
     "it is set, listeners use TLS by default."},
    {"tls-key-file", SETTING_PATH, FIELD(security.tls_key_file), 0, 0, "", "not set",
     "PEM private key of tls-cert-file."},
    {"tls-client-ca-file", SETTING_PATH, FIELD(security.tls_client_ca_file), 0, 0, "",
     "client certificates are not requested",
     "PEM certificates of the authorities whose client certificates count as a login."},
    {"crl-file", SETTING_PATH, FIELD(security.crl_file), 0, 0, "", "no certificate is revoked",
     "PEM revocation lists, each signed by a CA of tls-client-ca-file or peer-ca-file. A listed certificate "
     "is rejected as a client and as a peer."},
    {"tls-client-user", SETTING_CHOICE, CHOICE(security.tls_client_user, certificate_user_names), 0, 0,
     "subject", NULL,
     "Part of a client certificate that is the user name: the whole subject in the form of RFC 2253, or a "
     "subject alternative name of the given type."},
    {"access-control", SETTING_CHOICE, CHOICE(security.access_control, access_control_names), 0, 0, "",
     "enforce if tls-cert-file, super-users, initial-users-file or oauth-issuer is set, otherwise off",
     "Whether clients must log in and ACLs apply. With permissive, a login is optional, and denials are "
     "written to the audit log but not applied."},
    {"super-users", SETTING_TEXT, FIELD(security.super_users), 0, 0, "", "none",
     "Users to whom ACLs do not apply, separated by semicolons. Use the same list on every node."},
    {"initial-users-file", SETTING_PATH, FIELD(security.initial_users_file), 0, 0, "", "not set",
     "Users to create: lines of a name and a SCRAM verifier, as flotilla init writes them. Each name is "
     "created at most once per cluster, and an existing user is never changed."},
    {"min-password-length", SETTING_NUMBER, FIELD(security.min_password_length), 1, 32, "8", NULL,
     "Fewest characters of a new password. Existing passwords, imported hashes and the credentials that "
     "Kafka's clients compute are not checked."},
    {"session-lifetime", SETTING_DURATION, FIELD(security.session_lifetime_ms), 0, 365 * DAY, "0ms", NULL,
     "Time after which a client must log in again. With 0ms, only the expiry of its token or certificate "
     "ends a session. A session of the console lasts at most 12 hours."},
    {"oauth-issuer", SETTING_TEXT, FIELD(security.oauth_issuer), 0, 0, "", "OAUTHBEARER is off",
     "Required value of the iss claim of tokens. It enables OAUTHBEARER and needs oauth-audience, and "
     "oauth-jwks-url or oauth-client-id."},
    {"oauth-audience", SETTING_TEXT, FIELD(security.oauth_audience), 0, 0, "", "not set",
     "Value that the aud claim of tokens must contain."},
    {"oauth-jwks-url", SETTING_TEXT, FIELD(security.oauth_jwks_url), 0, 0, "",
     "discovered if oauth-client-id is set", "URL of the issuer's public keys, a JSON Web Key Set."},
    {"oauth-ca-file", SETTING_PATH, FIELD(security.oauth_ca_file), 0, 0, "", "the system's authorities",
     "PEM certificates with which the servers of the issuer are verified."},
    {"oauth-user-claim", SETTING_TEXT, FIELD(security.oauth_user_claim), 1, 0, "sub", NULL,
     "Claim of a token that holds the user name."},
    {"oauth-user-prefix", SETTING_TEXT, FIELD(security.oauth_user_prefix), 0, 0, "", "no prefix",
     "Text that is put before the user name of a token, so that the issuer's users cannot have the names of "
     "other users."},
    {"oauth-roles-claim", SETTING_TEXT, FIELD(security.oauth_roles_claim), 0, 0, "", "tokens give no roles",
     "Claim of a token that names the user's roles, such as groups or realm_access.roles."},
    {"oauth-roles-prefix", SETTING_TEXT, FIELD(security.oauth_roles_prefix), 0, 0, "", "no prefix",
     "Only the values of oauth-roles-claim that begin with this text count, and the rest of each is the "
     "role."},
    {"oauth-roles-separator", SETTING_TEXT, FIELD(security.oauth_roles_separator), 0, 0, "",
     "a string is one role",
     "Characters at which oauth-roles-claim is split if it is a string, such as a comma. The claim scope "
     "needs a space."},
    {"oauth-client-id", SETTING_TEXT, FIELD(security.oauth_client_id), 0, 0, "", "not set",
     "Id under which the console is registered with oauth-issuer. It enables the login through OpenID "
     "Connect."},
    {"oauth-client-secret-file", SETTING_PATH, FIELD(security.oauth_client_secret_file), 0, 0, "",
     "a public client", "File with the secret of oauth-client-id. The node reads it when it starts."},
    {"audit-log", SETTING_SWITCH, FIELD(security.audit_log), 0, 1, "true", NULL,
     "Whether logins, denials and changes are written to the audit log. It applies only if access-control is "
     "not off."},
    {"audit-log-destinations", SETTING_CHOICES, CHOICE(security.audit_destinations, audit_destination_names),
     0, 0, "file", NULL,
     "Where the audit log goes: to audit-log-file, to the local syslog daemon, or to the replicated topic "
     "__audit."},
    {"audit-log-file", SETTING_PATH, FIELD(security.audit_log_file), 0, 0, "",
     "audit.log in the data directory", "File of the audit log, which has one JSON object per line."},
    {"audit-log-bytes", SETTING_SIZE, FIELD(security.audit_log_bytes), 64 * KIB, 64 * GIB, "64MiB", NULL,
     "Size at which audit-log-file is rotated. It is also the daily volume of the main audit log, which the "
     "clients share, in every destination."},
    {"audit-syslog-socket", SETTING_PATH, FIELD(security.audit_syslog_socket), 0, 0, "",
     SYSLOG_DEFAULT_SOCKET, "Unix datagram socket of the syslog daemon that gets the audit log."},
    {"audit-syslog-format", SETTING_CHOICE, CHOICE(security.audit_syslog_format, syslog_format_names), 0, 0,
     "rfc3164", NULL, "Header of the audit log's syslog messages. journald understands only rfc3164."},
    {"allow-core-dumps", SETTING_SWITCH, FIELD(security.allow_core_dumps), 0, 1, "false", NULL,
     "Whether a crash may leave a core dump, if ulimit -c permits one. A dump contains keys, passwords and "
     "messages, so set this only to debug."},
    {"rack", SETTING_TEXT, FIELD(rack), 0, 0, "", "no rack",
     "Rack or zone of this node; replicas are spread over racks first."},
    {"disks-encrypted", SETTING_SWITCH, FIELD(disks_encrypted), 0, 1, "false", NULL,
     "Declares that this node's disks, and the bucket of the backup, are encrypted. A queue that requires "
     "encryption "
     "needs it on every node."},
    {"reset-cluster-time", SETTING_SWITCH, FIELD(reset_cluster_time), 0, 1, "false", NULL,
     "Ignores the cluster time that this node has saved. If all nodes stop and then start with it, the "
     "cluster time steps to their clocks, and delays and TTLs end early or late by that step. Use it for one "
     "start only."},
    {"log-level", SETTING_LEVEL, FIELD(log_level), 0, 0, "info", NULL,
     "Minimum severity of the messages to log. It can also be changed at run time."},
    {"default-partitions", SETTING_NUMBER, FIELD(default_partitions), 0, 10000, "0", NULL,
     "Number of partitions of a new topic if the request does not specify one. 0 selects one partition for "
     "Kafka's clients, as in Kafka, and six for Flotilla's own."},
    {"default-replicas", SETTING_NUMBER, FIELD(default_replicas), 1, 7, "3", NULL,
     "Replication factor of a new topic if the request does not specify one. It is capped at the number of "
     "nodes."},
    {"auto-create-topics", SETTING_SWITCH, FIELD(auto_create_topics), 0, 1, "true", NULL,
     "Whether a missing topic is created when a client requests its metadata and allows automatic creation."},
    {"allow-fault-injection", SETTING_SWITCH, FIELD(allow_fault_injection), 0, 1, "false", NULL,
     "Whether a client on the same machine may make this node drop its traffic with other nodes. Only for "
     "tests."},
    {"offsets-partitions", SETTING_NUMBER, FIELD(offsets_partitions), 1, 1000, "16", NULL,
     "Number of partitions of __consumer_offsets. It applies only when the cluster starts for the first "
     "time."},
    {"unsafe-offset-jump", SETTING_NUMBER, FIELD(unsafe_offset_jump), 0, 1000000000, "0", NULL,
     "Number of offsets that a topic's partition skips after a possible loss of records. Setting it accepts "
     "that offsets are issued twice if more records were lost. 0 selects a jump that is always large "
     "enough."},
    {"voter-replace-delay", SETTING_DURATION, FIELD(voter_replace_delay_ms), 100, DAY, "5min", NULL,
     "Time after which a node that is down loses its vote on the metadata to another node, if one is "
     "available. The controller's value applies."},
    {"balancer-moves-per-node", SETTING_NUMBER, FIELD(balancer_moves_per_node), 1, 1000, "2", NULL,
     "Number of partitions that the balancer lets a node receive at a time, and also the number that it lets "
     "a node send. The controller's value applies."},
    {"replica-refill-delay", SETTING_DURATION, FIELD(replica_refill_delay_ms), 0, 30 * DAY, "30min", NULL,
     "Time for which a node must be down before its replicas are rebuilt on other nodes. The node stays a "
     "member of the cluster. 0 disables this. The controller's value applies."},
    {"leader-return-delay", SETTING_DURATION, FIELD(leader_return_delay_ms), 0, 10 * MINUTE, "10s", NULL,
     "Time for which a node must be connected before this node transfers leaderships to it, unless no other "
     "replica can take them. The default covers librdkafka's longest wait before it reconnects. If nodes "
     "restart with new IP addresses, raise it on all of them to the time that clients need to find one. "
     "Local clusters use 0."},
    {"heartbeat", SETTING_DURATION, FIELD(heartbeat_ms), 5, 10 * SECOND, "100ms", NULL,
     "Interval between a leader's Raft heartbeats. They run at half this rate while the followers have every "
     "entry, if election-timeout is at least four intervals. A partition that has been idle for two election "
     "timeouts sends none; one heartbeat per pair of nodes and direction then stands in for all such "
     "partitions."},
    {"election-timeout", SETTING_DURATION, FIELD(election_timeout_ms), 20, MINUTE, "500ms", NULL,
     "Time without a message from the leader after which a follower starts an election, randomized between "
     "one and two times this value. It must be at least twice the heartbeat interval. A node that a majority "
     "finds silent is replaced up to 2.5 heartbeat intervals sooner, and overload lengthens the timeout."},
    {"wal-bytes", SETTING_SIZE, FIELD(wal_bytes), 0, 64 * GIB, "1GiB", NULL,
     "Disk space that the write-ahead log may use, but at most 1/16 of the disk. Small appends of all "
     "partitions share its syncs. With 0, every partition syncs its own files."},
    {"wal-checkpoint", SETTING_DURATION, FIELD(wal_checkpoint_ms), 10, 60 * MINUTE, "30s", NULL,
     "Age from which a partition's records in the write-ahead log are synced to its own files. The node "
     "spends at most 150 syncs on that in each such interval, evenly spaced, and further partitions wait "
     "their turn. A longer time needs fewer syncs, and lengthens a stop and the start after a crash."},
    {"cores", SETTING_CORES, FIELD(cores), 1, HOST_CORES_MAX, "",
     "auto for a new data directory, or 1 behind mapped ports; afterwards the number of the last start",
     "Number of event loops. Core N adds N to the peer, native and Kafka ports. auto is the number of CPUs "
     "that the process may use less one, at most 16 and at most one for each 256MiB of memory-bytes; it is 1 "
     "if the node listens only on loopback. After a change, the cluster moves replicas between the cores."},
    {"memory-bytes", SETTING_SIZE, FIELD(memory_bytes), MEMORY_BUDGET_MIN_BYTES, MEMORY_BUDGET_MAX_BYTES, "",
     "a quarter of the machine or container, at least 128MiB",
     "Memory that the node may use, without the page cache. Caches, buffers and requests in flight share it. "
     "When it is used up, the node evicts cached records and reads more slowly from its clients."},
    {"connection-bytes", SETTING_SIZE, FIELD(connection_bytes), 64 * KIB, GIB, "8MiB", NULL,
     "Limit on the pending requests of one client connection, and on its unsent responses. Above it, the "
     "node stops reading from the connection until responses have been sent."},
    {"max-connections", SETTING_NUMBER, FIELD(max_connections), 1, 1000000, "",
     "one for each 64KiB of memory-bytes, at least 10000",
     "Maximum number of client connections. Further ones are rejected, except a few for administration. A "
     "low "
     "limit of open files lowers it."},
    {"max-fetch-sessions", SETTING_NUMBER, FIELD(max_fetch_sessions), 0, 1000000, "",
     "one for each 64KiB of memory-bytes, at least 10000",
     "Maximum number of fetch sessions of Kafka clients. Further clients send full fetch requests. 0 "
     "disables sessions."},
    {"max-replicas", SETTING_NUMBER, FIELD(max_replicas), 1, 100000, "",
     "one for each 32KiB of memory-bytes, at least 20000; with access control 64KiB and 4096",
     "Maximum number of partition replicas on this node. Topics and partitions that do not fit are "
     "rejected."},
    {"quota-produce-bytes-per-second", SETTING_SIZE, FIELD(quota_produce_bytes_per_s), 0, 64 * GIB, "0", NULL,
     "Bytes per second that each client id may produce to this node, through any protocol. After a burst of "
     "one second's worth, its requests are delayed. 0 sets no limit. A quota from flotilla quota set takes "
     "precedence."},
    {"quota-fetch-bytes-per-second", SETTING_SIZE, FIELD(quota_fetch_bytes_per_s), 0, 64 * GIB, "0", NULL,
     "Bytes per second that each client id may fetch from this node or receive from subscriptions. 0 "
     "sets no limit. A quota from flotilla quota set takes precedence."},
    {"throttle-min-bytes-per-second", SETTING_SIZE, FIELD(throttle_min_bytes_per_s), CONFIG_THROTTLE_LOWEST,
     CONFIG_THROTTLE_HIGHEST, "32MiB", NULL,
     "Lowest rate to which background I/O is throttled while it delays appends or an urgent repair runs. A "
     "value above the "
     "maximum is lowered to it."},
    {"throttle-max-bytes-per-second", SETTING_SIZE, FIELD(throttle_max_bytes_per_s), CONFIG_THROTTLE_LOWEST,
     CONFIG_THROTTLE_HIGHEST, "1GiB", NULL,
     "Highest rate of background I/O: catch-up, compaction, scrubbing, and fetches that miss the page cache. "
     "Urgent repairs run at this rate. "
     "The command flotilla cluster throttle changes both limits at run time."},
    {"producer-expiry", SETTING_DURATION, FIELD(producer_expiry_ms), MINUTE, 30 * DAY, "24h", NULL,
     "Idle time after which a partition's leader expires an idempotent producer; at most 10min while half of "
     "the memory for producers is in use."},
    {"disk-reserve", SETTING_SIZE, FIELD(disk_reserve_bytes), 0, 1024 * GIB, "1GiB", NULL,
     "Free disk space below which records are rejected, so that acknowledgements, offset commits and "
     "deletions "
     "can continue; at most 1/32 of the disk is used, and 0 disables the reserve."},
    {"archive", SETTING_TEXT, FIELD(archive.url), 0, 0, "", "no backup",
     "URL of the continuous backup, the same on all nodes: s3://BUCKET/PREFIX, or file:///DIRECTORY for a "
     "directory that all nodes share."},
    {"start-as", SETTING_CHOICE, CHOICE(archive.start_as, start_role_names), 0, 0, "primary", NULL,
     "Role of a new, empty cluster. With standby, it follows the archive; with restore, it accepts no writes "
     "until it is restored. The setting has no effect afterwards."},
    {"archive-key-file", SETTING_PATH, FIELD(archive.key_file), 0, 0, "", "not set",
     "Key that encrypts the archive: one line of 64 hexadecimal digits. No restore is possible without it. "
     "During a rotation the new key comes first."},
    {"archive-unencrypted", SETTING_SWITCH, FIELD(archive.is_unencrypted), 0, 1, "false", NULL,
     "Whether the archive may be written and read without a key."},
    {"archive-credentials-file", SETTING_PATH, FIELD(archive.credentials_file), 0, 0, "",
     "the AWS variables and files, or the role of the instance or pod",
     "File with the credentials for the bucket, in the format of the AWS tools."},
    {"archive-ca-file", SETTING_PATH, FIELD(archive.ca_file), 0, 0, "", "the system's CAs",
     "PEM file with the CAs that sign the certificate of the bucket's server."},
    {"archive-verify-interval", SETTING_DURATION, FIELD(archive.verify_interval_ms), 100, 3650ull * DAY, "",
     "1d, or half of archive-window if that is less",
     "Interval at which the controller begins to read the whole archive back, to find and repair damage."},
    {"archive-verify-bytes-per-second", SETTING_SIZE, FIELD(archive.verify_bytes_per_s), 16 * KIB, 64 * GIB,
     "4MiB", NULL,
     "Rate at which the controller reads the archive back. Each object counts as at least 256KiB."},
    {"archive-interval", SETTING_DURATION, FIELD(archive.interval_ms), 100, HOUR, "10s", NULL,
     "Interval between two restore points. The loss of the site costs the writes of about this long."},
    {"archive-window", SETTING_DURATION, FIELD(archive.window_ms), 1000, 3650ull * DAY, "7d", NULL,
     "How far back the archive can be restored. A shorter value applies only after flotilla backup shorten."},
    {"retention-check", SETTING_DURATION, FIELD(retention_check_ms), 100, DAY, "1min", NULL,
     "Interval at which leaders apply the retention limits and replicas delete the segments below the log "
     "start offset."},
    {"cleaner-check", SETTING_DURATION, FIELD(cleaner_check_ms), 100, HOUR, "5s", NULL,
     "Interval at which leaders decide whether to compact a partition, and replicas start to do so."},
    {"erasure-deadline", SETTING_DURATION, FIELD(erasure_deadline_ms), 10000, 365 * DAY, "7d", NULL,
     "Time within which deleted data leaves the node's files. The node rewrites the affected files up to "
     "eight times in each such interval."},
    {"scrub-interval", SETTING_DURATION, FIELD(scrub_interval_ms), 0, 365 * DAY, "168h", NULL,
     "Interval at which the node verifies all stored records, to find and repair corruption in data that no "
     "client reads. The first scrub starts a tenth of the interval after startup. 0 disables scrubbing."},
    {"scrub-bytes-per-second", SETTING_SIZE, FIELD(scrub_bytes_per_s), 64 * KIB, 64 * GIB, "8MiB", NULL,
     "Maximum read rate of scrubbing."},
    {"message-history-retention", SETTING_DURATION, FIELD(history_retention_ms), 1000,
     30 * 24 * (uint64_t)HOUR, "24h", NULL,
     "How long the deliveries, failures and ends of messages with an id are kept for traces. At most half of "
     "erasure-deadline applies."},
    {"message-history-bytes", SETTING_SIZE, FIELD(history_bytes), 0, 64 * GIB, "256MiB", NULL,
     "Disk space for that history. The user with the most loses its oldest events first. 0 records none."},
    {"otlp-endpoint", SETTING_TEXT, FIELD(otlp_endpoint), 0, 0, "", "no spans are exported",
     "URL of a collector that receives OTLP over HTTP, such as http://jaeger:4318. The node sends it the "
     "spans of sampled messages. Set it on every node."},
    {"otlp-headers-file", SETTING_PATH, FIELD(otlp_headers_file), 0, 0, "", "not set",
     "File with HTTP headers for the collector, such as its key: NAME: VALUE on each line. The node reads it "
     "when it starts."},
    {"otlp-ca-file", SETTING_PATH, FIELD(otlp_ca_file), 0, 0, "", "the system's authorities",
     "PEM certificates with which the collector is verified."},
    {"trace-index-percent", SETTING_NUMBER, FIELD(trace_index_percent), 0, 100, "5", NULL,
     "Share of one thread's time that is used to index correlation ids while the node receives records. "
     "With 0, each trace first indexes the records since the previous one."},
    {"group-initial-delay", SETTING_DURATION, FIELD(group_initial_delay_ms), 0, MINUTE, "500ms", NULL,
     "How long a group of Kafka clients waits for more members before its first assignment."},
    {"group-session-timeout", SETTING_DURATION, FIELD(group_session_timeout_ms), 100, HOUR, "10s", NULL,
     "Default time without a heartbeat after which a member is removed from its consumer group. Members also "
     "have this long to find a new coordinator."},
    {"group-heartbeat", SETTING_DURATION, FIELD(group_heartbeat_ms), 30, 10 * MINUTE, "3s", NULL,
     "Heartbeat interval of consumer group members. It is capped at a third of their session timeout."},
    {"group-consumer-session-timeout", SETTING_DURATION, FIELD(group_consumer_session_timeout_ms), 100, HOUR,
     "45s", NULL,
     "Time without a heartbeat after which a Kafka consumer with group.protocol=consumer is removed from its "
     "group."},
    {"group-consumer-heartbeat", SETTING_DURATION, FIELD(group_consumer_heartbeat_ms), 30, 10 * MINUTE, "",
     "250ms for Java and franz-go, 5s for librdkafka and others",
     "Heartbeat interval of Kafka consumers with group.protocol=consumer, and so the time until they learn "
     "of a join or leave. It is capped at a third of their session timeout. librdkafka cannot commit while "
     "responses take a second longer than this."},
    {"group-grace", SETTING_DURATION, FIELD(group_grace_ms), 100, HOUR, "1s", NULL,
     "Default time in which a member may reconnect after losing its connection, before it is removed from "
     "its group. Members with an instance id get their session timeout instead."},
    {"group-revocation-timeout", SETTING_DURATION, FIELD(group_revocation_timeout_ms), 100, HOUR, "1min",
     NULL, "Default time in which a member must release partitions that were reassigned to another member."},
    {"group-max-members", SETTING_NUMBER, FIELD(group_max_members), 1, 10000, "1000", NULL,
     "Maximum number of members of a consumer group."},
    {"max-groups", SETTING_NUMBER, FIELD(max_groups), 1, 1000000, "10000", NULL,
     "Maximum number of consumer groups per partition of __consumer_offsets. It applies separately to native "
     "groups, groups with committed offsets, and groups of Kafka's classic protocol. Further groups are "
     "rejected."},
    {"offsets-retention", SETTING_DURATION, FIELD(offsets_retention_ms), SECOND, 365 * DAY, "168h", NULL,
     "How long the committed offsets of a group without members, or of a topic that no member subscribes to, "
     "are kept. With a backup, a shorter value applies only after flotilla backup shorten."},
    {"transaction-state-partitions", SETTING_NUMBER, FIELD(transaction_state_partitions), 1, 1000, "6", NULL,
     "Number of partitions of __transaction_state. It applies only when the first transactional producer "
     "makes the cluster create that topic."},
    {"transaction-max-timeout", SETTING_DURATION, FIELD(transaction_max_timeout_ms), SECOND, 24 * DAY, "1h",
     NULL,
     "Longest transaction timeout that a producer may request. An open transaction holds back the "
     "read_committed consumers of its partitions."},
    {"transaction-max-partitions", SETTING_NUMBER, FIELD(transaction_max_partitions), 1, 100000, "10000",
     NULL, "Maximum number of partitions in one transaction."},
    {"transactional-id-expiry", SETTING_DURATION, FIELD(transactional_id_expiry_ms), SECOND, 365 * DAY,
     "168h", NULL, "How long a transactional id is kept after its last transaction."},
    {"max-transactional-ids", SETTING_NUMBER, FIELD(max_transactional_ids), 1, 200000, "50000", NULL,
     "Maximum number of transactional ids per partition of __transaction_state. Further ids are rejected."},
    {"max-open-transactions", SETTING_NUMBER, FIELD(max_open_transactions), 1, 100000, "10000", NULL,
     "Maximum number of unfinished transactions per partition of __transaction_state. Further ones are "
     "rejected with a retriable error."},
    {"shutdown-timeout", SETTING_DURATION, FIELD(shutdown_timeout_ms), 0, 10 * MINUTE, "10s", NULL,
     "Maximum time that a planned stop spends on transferring leaderships. 0 skips the transfer."},
    {"flush-threads", SETTING_NUMBER, FIELD(flush_threads), 1, 64, "4", NULL,
     "Number of partitions that are written and synced concurrently. It rises to at most 12 while dozens of "
     "partitions wait for a flush."},
};

enum { SETTING_COUNT = sizeof(table) / sizeof(table[0]) };
_Static_assert((int)SETTING_COUNT + (int)PROTOCOLS_MAX <= (int)SETTINGS_MAX,
               "settings_state has an entry for each setting");

static void add_port(struct settings_table *t, const struct protocol *p, unsigned index)
{
    struct port_texts *texts = &t->ports[index];
    if (p->is_default) {
        snprintf(texts->default_value, sizeof(texts->default_value), "%u", p->usual_port);
        snprintf(texts->help, sizeof(texts->help), "Port for %s. 0 selects any free port.", p->description);
    } else {
        snprintf(texts->derived, sizeof(texts->derived), "no %s listener", p->name);
        snprintf(texts->help, sizeof(texts->help), "Port for %s, usually %u.", p->description, p->usual_port);
    }
    t->items[t->count++] =
        (struct setting){.name = p->port_setting,
                         .kind = SETTING_PORT,
                         .field = offsetof(struct node_config, ports) + index * sizeof(uint16_t),
                         .capacity = sizeof(uint16_t),
                         .min = p->is_default ? 0 : 1,
                         .max = UINT16_MAX,
                         .default_value = texts->default_value,
                         .derived = texts->derived,
                         .help = texts->help};
}

void settings_table_init(struct settings_table *t, const struct protocol_list *protocols)
{
    char names[PROTOCOL_NAMES_SIZE];
    memset(t, 0, sizeof(*t));
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        struct setting *s = &t->items[t->count++];
        *s = table[i];
        if (s->kind != SETTING_LISTENERS)
            continue;
        snprintf(t->listeners_help, sizeof(t->listeners_help), "%s The protocols are %s.", table[i].help,
                 protocol_names(protocols, names));
        s->help = t->listeners_help;
        for (unsigned k = 0; k < protocols->count; k++)
            add_port(t, protocols->items[k], k);
    }
}

static const struct setting *find_among(const struct setting *items, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(items[i].name, name) == 0)
            return &items[i];
    return NULL;
}

const struct setting *settings_find(const char *name)
{
    return find_among(table, SETTING_COUNT, name);
}

bool settings_contain(const struct protocol_list *protocols, const char *name)
{
    return settings_find(name) != NULL || protocol_index_of_setting(protocols, name) >= 0;
}

/* Returns the most similar setting name, or NULL if none is close. */
static const char *settings_nearest(const struct settings_table *t, const char *name)
{
    const char *names[SETTINGS_MAX];
    for (size_t i = 0; i < t->count; i++)
        names[i] = t->items[i].name;
    return nearest_name(name, names, t->count);
}

static int unknown_setting(const struct settings_table *t, const char *name, const char *origin,
                           struct error *error)
{
    const char *nearest = settings_nearest(t, name);
    if (nearest != NULL)
        error_set(error, ERR_INVALID_CONFIG, "%s: unknown setting \"%.80s\"; did you mean \"%s\"?", origin,
                  name, nearest);
    else
        error_set(error, ERR_INVALID_CONFIG,
                  "%s: unknown setting \"%.80s\"; flotillad --help-all lists the known ones", origin, name);
    return ERR_INVALID_CONFIG;
}

int settings_assign(struct settings_state *state, const char *name, const char *text,
                    enum setting_source source, const char *origin, struct error *error)
{
    struct error cause;
    if (protocol_is_omitted(state->config->protocols, name, "-port", &cause)) {
        return error_set(error, ERR_INVALID_CONFIG, "%s: %s: %s", origin, name, error_describe(&cause));
    }
    struct settings_table t;
    settings_table_init(&t, state->config->protocols);
    const struct setting *s = find_among(t.items, t.count, name);
    if (s == NULL)
        return unknown_setting(&t, name, origin, error);
    enum setting_source *seen = &state->source[s - t.items];
    if (*seen == source) {
        return error_set(error, ERR_INVALID_CONFIG, "%s: \"%s\" is set twice", origin, name);
    }
    if (setting_set(s, state->config, text, &cause) != 0) {
        return error_set(error, ERR_INVALID_CONFIG, "%s: %s: %s", origin, name, error_describe(&cause));
    }
    *seen = source;
    return 0;
}

enum setting_source settings_source(const struct settings_state *state, const char *name)
{
    struct settings_table t;
    settings_table_init(&t, state->config->protocols);
    const struct setting *s = find_among(t.items, t.count, name);
    ASSERT(s != NULL);
    return state->source[s - t.items];
}
