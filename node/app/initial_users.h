/* Reads initial-users-file, which names the users that the node adds to the cluster metadata.
 *
 * Each line holds a user name, blanks, and a verifier in the form of scram_verifier_format. A user may have
 * one line for each mechanism. Empty lines and lines that start with # are ignored. */
#ifndef APP_INITIAL_USERS_H
#define APP_INITIAL_USERS_H

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/env.h"
#include "proto/error.h"

enum { INITIAL_USERS_MAX = 100 };

struct initial_users {
    Flotilla__UserRecord *items[INITIAL_USERS_MAX];
    size_t count;
};

/* Fills `users`, which must be zeroed and must be closed even after an error. Returns 0, or
 * ERR_INVALID_CONFIG and a message with the file, the line number and the reason. The message contains
 * nothing from the file, because a malformed line may hold a password. */
int initial_users_read(struct initial_users *users, struct env *env, const char *path, struct error *error);
void initial_users_close(struct initial_users *users);

#endif
