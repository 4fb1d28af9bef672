/* Decides when the files that recovery has set aside (storage/damaged_files.h) are deleted, and counts them.
 *
 * A replica's files go once it is whole, or earlier if it has a leader and its repair needs their space. The
 * WAL's files go once all replicas of the core are whole. Files that may be the last copy of their data stay:
 * those of an only replica, and those that exist during a forced recovery or when a loss is accepted.
 *
 * All functions run on the event loop, and a worker does the file operations. */
#ifndef CONSENSUS_RECOVERY_SET_ASIDE_H
#define CONSENSUS_RECOVERY_SET_ASIDE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct consensus;
struct raft_group;
struct set_aside;

struct set_aside *set_aside_create(struct consensus *c);
/* Waits for the worker, frees `s`, and calls `closed`, possibly from inside this call. */
void set_aside_close(struct set_aside *s, void (*closed)(struct consensus *c));
void set_aside_tick(struct set_aside *s);

/* Reports that the replica's directory may have such files. Call it whenever some may have been added. */
void set_aside_watch(struct raft_group *g);
/* Reports that the Raft group may continue without entries that only those files, or the WAL's, still have.
 */
void set_aside_keep(struct raft_group *g);

/* Returns true if the journal's record of a Raft group that is not open belongs to a replica that has moved
 * to another node, and so has no files. */
bool set_aside_is_erased(const struct consensus *c, uint64_t raft_group_id);

uint64_t set_aside_bytes(const struct consensus *c); /* Returns the size of the files, as last counted. */
/* Appends the size of the files to a message about disk space, unless it is below 1 MiB. */
void set_aside_describe(const struct consensus *c, char *text, size_t size);

#endif
