/* The problems that a node can detect in itself. cluster_problems (cluster.h) lists them, and both /readyz
 * and `flotilla cluster status` show that list. */
#ifndef CLUSTER_COMMON_PROBLEMS_H
#define CLUSTER_COMMON_PROBLEMS_H

#include "node/security/key_findings.h"
#include <stdbool.h>

enum problem_severity {
    SEVERITY_WARNING,   /* The problem does not affect service yet. */
    SEVERITY_UNHEALTHY, /* The node needs attention, but taking it out of service would not help. */
    SEVERITY_NOT_READY, /* The node cannot serve all of its replicas, so /readyz fails. */
};

#define SPACE_ADVICE                                                                                         \
    "delete data: run the command in the message, consume a queue, or shorten retention of a topic that is " \
    "not compacted."

/* Each row is X(NAME, code, severity, advice). The codes are public: docs/reference/alerts.md lists them.
 * A command stands in backticks, and the test in tests/cluster/runbooks.txt runs it as printed. */
#define PROBLEM_TABLE(X)                                                                                     \
    X(STARTING, "starting", NOT_READY, "Wait. If this lasts, read the node's log.")                          \
    X(AWAITING_BOOTSTRAP, "awaiting_bootstrap", NOT_READY,                                                   \
      "For a new cluster, start every node. If disks were lost, see docs/how-to/lost-majority.md.")          \
    X(JOINING, "joining", NOT_READY,                                                                         \
      "Wait. If this lasts, check that the other nodes can reach this node's peer port.")                    \
    X(VERSION_TOO_OLD, "version_too_old", NOT_READY,                                                         \
      "Install the version that the other nodes run, and restart the node.")                                 \
    X(NO_MAJORITY, "no_majority", NOT_READY,                                                                 \
      "Start the other nodes, or repair the network to their peer ports. Check that their versions match.")  \
    X(NO_CONTROLLER, "no_controller", NOT_READY,                                                             \
      "Fix the problems of the other nodes: a majority must be able to vote and to write.")                  \
    X(CATCHING_UP, "catching_up", NOT_READY,                                                                 \
      "Wait, and stop no other node until it is done. `flotilla cluster throttle` limits its rate.")         \
    X(CORE_UNRESPONSIVE, "core_unresponsive", NOT_READY,                                                     \
      "Read the node's log. If this lasts, check that the core's peer port is open, or restart the node.")   \
    X(DISK_FAILED, "disk_failed", NOT_READY,                                                                 \
      "Check the disk (dmesg), repair or replace it, and restart the node.")                                 \
    X(DISK_STALLED, "disk_stalled", NOT_READY,                                                               \
      "Stop the node, so that its clients move to the others, and repair its disk.")                         \
    X(REPLICA_STOPPED, "replica_stopped", NOT_READY,                                                         \
      "Read the node's log. Do not delete the replica's files unless the log advises it.")                   \
    X(REPLICA_CONTRADICTED, "replica_contradicted", NOT_READY,                                               \
      "Keep this node's files: they may be the last copy. See docs/how-to/lost-majority.md.")                \
    X(DOUBTFUL_WRITE, "doubtful_write", NOT_READY,                                                           \
      "Start the missing node. If it cannot return, stop this node and run `flotillad "                      \
      "--drop-doubtful-writes` with its settings, which first shows the cost. See "                          \
      "docs/how-to/repair-corruption.md.")                                                                   \
    X(OTHER_CLUSTER, "other_cluster", UNHEALTHY,                                                             \
      "Mount each node's volume, and restart the node on its original data directory. Keep the other "       \
      "directories: their cluster may have accepted records, which `flotilla log dump --records` reads. "    \
      "See docs/how-to/lost-majority.md.")                                                                   \
    X(DATA_LOSS, "data_loss", UNHEALTHY,                                                                     \
      "Run `flotilla cluster losses`. A disk snapshot or the backup may still have the records: see "        \
      "docs/how-to/repair-corruption.md. Otherwise run `flotilla cluster accept-loss --all`.")               \
    X(DISK_FULL, "disk_full", UNHEALTHY,                                                                     \
      "Enlarge the disk, or " SPACE_ADVICE " Do not delete files in the data directory.")                    \
    X(DISK_SLOW, "disk_slow", UNHEALTHY,                                                                     \
      "Check the disk and what else uses it. The node gets its leaderships back when the disk is fast "      \
      "again.")                                                                                              \
    X(CLOCK_SKEWED, "clock_skewed", UNHEALTHY,                                                               \
      "Correct the clock of this node, and check that NTP runs and reaches its servers.")                    \
    X(OUT_OF_SYNC, "out_of_sync", UNHEALTHY, "If this lasts, check the node's disk latency and network.")    \
    X(ADDRESS_CONFLICT, "address_conflict", UNHEALTHY, "Give each node its own advertised host or port.")    \
    X(LINK_RELAYED, "link_relayed", WARNING,                                                                 \
      "Repair the network or the firewall between these nodes. Until then they depend on the relaying "      \
      "node.")                                                                                               \
    X(SECRETS_UNREADABLE, "secrets_unreadable", UNHEALTHY,                                                   \
      "Restore secrets-key-file and restart the node, or set the secrets again. See "                        \
      "docs/how-to/secrets-key.md.")                                                                         \
    X(SECRETS_KEY_MISSING, "secrets_key_missing", WARNING,                                                   \
      "Copy secrets-key-file from another node, and restart this one.")                                      \
    X(SECRETS_UNENCRYPTED, "secrets_unencrypted", WARNING,                                                   \
      "Start every node with the same secrets-key-file. See docs/how-to/secrets-key.md.")                    \
    X(CERTIFICATE_EXPIRING, "certificate_expiring", WARNING, KEY_RENEWAL_ADVICE)                             \
    X(CERTIFICATE_EXPIRY_IMMINENT, "certificate_expiry_imminent", WARNING, KEY_RENEWAL_ADVICE)               \
    X(CERTIFICATE_EXPIRED, "certificate_expired", UNHEALTHY, KEY_RENEWAL_ADVICE)                             \
    X(REVOCATION_LIST_DUE, "revocation_list_due", WARNING, KEY_RENEWAL_ADVICE)                               \
    X(CERTIFICATE_REVOKED, "certificate_revoked", UNHEALTHY, KEY_REPLACEMENT_ADVICE)                         \
    X(CERTIFICATE_RELOAD_FAILING, "certificate_reload_failing", WARNING,                                     \
      "Correct the named file before the node restarts. Until then, the node uses the previous one.")        \
    X(DISKS_UNENCRYPTED, "disks_unencrypted", WARNING,                                                       \
      "Encrypt the node's disks and set disks-encrypted, or turn require-encryption off.")                   \
    X(SUPERSEDED, "superseded", UNHEALTHY,                                                                   \
      "Send all clients to the promoted standby. Topics stay readable. See docs/how-to/standby.md.")         \
    X(WAITING_FOR_ARCHIVE, "waiting_for_archive", UNHEALTHY,                                                 \
      "Make the archive readable. If no standby has been promoted, run `flotilla backup accept-writes`.")    \
    X(UNASSIGNED, "unassigned", WARNING,                                                                     \
      "Run `flotilla standby start` or `flotilla restore`. To use it empty, run `flotilla backup "           \
      "accept-writes`.")                                                                                     \
    X(DEMOTED, "demoted", WARNING,                                                                           \
      "Run `flotilla standby promote --planned` on the standby, or `flotilla standby demote --cancel` "      \
      "here.")                                                                                               \
    X(RESTORE_UNFINISHED, "restore_unfinished", WARNING,                                                     \
      "Check the restored data, and then run `flotilla restore finish`.")                                    \
    X(BACKUP_BEHIND, "backup_behind", WARNING,                                                               \
      "Remove the cause that `flotilla backup status` shows. Until then, the loss of this site costs the "   \
      "recent writes.")                                                                                      \
    X(REMOTE_FAILING, "remote_storage_failing", WARNING,                                                     \
      "Repair the access to the bucket. Until then, old records are unreadable and the disks fill.")         \
    X(BACKUP_DAMAGED, "backup_damaged", WARNING,                                                             \
      "The cluster repairs what its disks still have. If this lasts, put the object back, and run "          \
      "`flotilla backup verify`. See docs/how-to/back-up.md.")                                               \
    X(BACKUP_HISTORY_DAMAGED, "backup_history_damaged", WARNING,                                             \
      "Find the cause, put the object back if you can, and run `flotilla backup verify`. See "               \
      "docs/how-to/back-up.md.")                                                                             \
    X(REMOTE_DAMAGED, "remote_object_damaged", UNHEALTHY,                                                    \
      "Restore the named object in the bucket. See docs/how-to/remote-storage.md.")                          \
    X(BACKUP_CONFLICT, "backup_conflict", WARNING,                                                           \
      "This cluster has no backup. Give it its own archive, or take this one over; see "                     \
      "docs/how-to/back-up.md.")                                                                             \
    X(BACKUP_CLAIMED, "backup_claimed", WARNING,                                                             \
      "Remove the other cluster, and run `flotilla backup release`; see docs/how-to/back-up.md.")            \
    X(UPGRADE_INCOMPLETE, "upgrade_incomplete", WARNING,                                                     \
      "Start all nodes with the new version, and run `flotilla cluster upgrade` again.")                     \
    X(RESTORE_STUCK, "restore_stuck", UNHEALTHY,                                                             \
      "Remove the cause that `flotilla restore status` shows. See docs/how-to/restore.md.")                  \
    X(DEFINITIONS_FAILED, "definitions_failed", UNHEALTHY,                                                   \
      "Correct definitions-file and restart the node, or remove the cause. The node tries again every "      \
      "minute.")                                                                                             \
    X(HISTORY_KEPT, "history_kept", WARNING,                                                                 \
      "Raise the setting again, or run `flotilla backup shorten`, which deletes the older restore points.")  \
    X(MONITORING_INCOMPLETE, "monitoring_incomplete", WARNING, "Run `flotilla cluster limits`.")             \
    X(SHARE_REACHED, "share_reached", WARNING, "Run `flotilla cluster limits`.")                             \
    X(CORES_LIMITED, "cores_limited", WARNING, "Lower the setting cores on this node or on others.")         \
    X(DISK_LOW, "disk_low", WARNING, "Enlarge the disk before it is full, or " SPACE_ADVICE)

enum problem_kind {
#define X(name, code, severity, advice) PROBLEM_##name,
    PROBLEM_TABLE(X)
#undef X
        PROBLEM_KINDS
};

struct problem {
    enum problem_severity severity;
    const char *code;   /* Points to a string constant. */
    const char *advice; /* Points to a string constant. */
    bool is_count;      /* The message counts the replicas or links of this core only. */
    char message[400];
};

/* A list with at most one problem of each kind. Problems that make the node not ready come first. */
struct problem_list {
    struct problem items[PROBLEM_KINDS];
    unsigned count;
};

/* Adds a problem to the list, unless the list already has one of this kind. */
__attribute__((format(printf, 3, 4))) void problem_add(struct problem_list *list, enum problem_kind kind,
                                                       const char *format, ...);
/* Works like problem_add, for a message that counts the replicas or links of this core. */
__attribute__((format(printf, 3, 4))) void problem_add_count(struct problem_list *list,
                                                             enum problem_kind kind, const char *format, ...);

#endif
