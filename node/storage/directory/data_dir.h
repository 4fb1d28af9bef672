/* The node's data directory. It belongs to one node of one cluster and is locked while it is open.
 *
 *    <data>/identity            node id, cluster id and feature level (text with a CRC)
 *    <data>/addresses           see address_book.h
 *    <data>/identity.copy       the same; during a join, only the directory id
 *    <data>/lock
 *    <data>/journal             and its identical copy, journal.copy
 *    <data>/probe               see ../disk_probe.h
 *    <data>/reserve             see ../disk_reserve.h
 *    <data>/wal/                see ../wal/wal.h
 *    <data>/groups/<Raft group id, 16 hex digits>/   the segments of one replica */
#ifndef STORAGE_DIRECTORY_DATA_DIR_H
#define STORAGE_DIRECTORY_DATA_DIR_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "node/storage/directory/address_book.h"
#include "node/storage/directory/identity.h"
#include "node/storage/io_error.h"

struct data_dir;

/* Opens and locks the directory, blocking. A missing or empty directory is initialized with this identity; an
 * existing one is checked against it. On failure, returns an error such as ERR_LOCKED, ERR_NODE_MISMATCH,
 * ERR_CLUSTER_MISMATCH, ERR_PERMISSION or ERR_CORRUPT, with the cause and the remedy. */
int data_dir_open(struct env *env, const char *path, uint32_t node_id, const char *cluster_id,
                  struct data_dir **dir, struct error *error);
/* Returns true if data_dir_open found the identity file corrupt or missing, and restored it. */
bool data_dir_has_restored_identity(const struct data_dir *dir);
/* Checks whether data_dir_open would accept the directory for this node, with the same errors and messages.
 * It blocks, changes nothing, and also works on a directory that is in use. */
int data_dir_check(struct env *env, const char *path, uint32_t node_id, const char *cluster_id,
                   struct error *error);
/* Reads the identity or its copy, blocking and without the lock. Returns ERR_NOT_FOUND if the directory
 * belongs to no node yet. data_dir_open explains every other error. */
int data_dir_read_identity(struct env *env, const char *path, struct identity *identity);

/* Opens and locks a directory that belongs to no node yet, with the errors of data_dir_open. It durably
 * stores a random directory id, unless an earlier attempt to join has done so. */
int data_dir_open_to_join(struct env *env, const char *path, struct data_dir **dir, struct error *error);
/* Durably stores the ids and the feature level, blocking. The directory keeps its directory id. */
int data_dir_complete_join(struct data_dir *dir, const struct identity *identity);
uint64_t data_dir_directory_id(const struct data_dir *dir); /* Returns 0 for a bootstrap member. */

void data_dir_close(struct data_dir *dir);
const char *data_dir_path(const struct data_dir *dir);
/* Writes "<data>/groups/<hex id>" to `out`. */
void data_dir_group_path(const struct data_dir *dir, uint64_t raft_group_id, char *out, size_t out_size);
const char *data_dir_journal_path(const struct data_dir *dir);
uint64_t data_dir_owner(const struct data_dir *dir); /* Returns the owner id for the journal header. */

/* Returns the feature level that a binary must support to open the directory. */
uint32_t data_dir_feature_level(const struct data_dir *dir);
struct data_dir_level_req {
    uint32_t level;
    struct data_dir *dir; /* private from here */
    struct env_work job;
    int status;
    void (*cb)(struct data_dir_level_req *req, int status);
};
/* Durably raises the directory's feature level to `req->level`, on a worker, and calls `cb` on the loop. At
 * most one request may be in flight. The request and the directory must stay valid until `cb`. After an
 * error, the disk may hold the old or the new level. */
void data_dir_raise_feature_level(struct data_dir *dir, struct data_dir_level_req *req,
                                  void (*cb)(struct data_dir_level_req *req, int status));

struct data_dir_addresses_req {
    struct address_book book;
    struct data_dir *dir; /* private from here */
    struct env_work job;
    int status;
    void (*cb)(struct data_dir_addresses_req *req, int status);
};
/* Replaces the address book with `req->book`, under the rules of data_dir_raise_feature_level. */
void data_dir_save_addresses(struct data_dir *dir, struct data_dir_addresses_req *req,
                             void (*cb)(struct data_dir_addresses_req *req, int status));

/* Calls `each` for every directory under groups/. Used to find replicas that no longer belong on this
 * node. */
int data_dir_each_group(struct data_dir *dir, void (*each)(void *data, uint64_t raft_group_id), void *data);

#endif
