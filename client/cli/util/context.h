/* A context is a profile (profile.h) that is stored under a name. The contexts are the files
 * contexts/NAME.json in $XDG_CONFIG_HOME/flotilla, or in ~/.config/flotilla. The file `current` there holds
 * the name of the one that commands use by default.
 *
 * The functions that take `error` return false after writing a message to it. */
#ifndef CLI_UTIL_CONTEXT_H
#define CLI_UTIL_CONTEXT_H

#include "client/cli/util/profile.h"

enum { CLI_CONTEXT_NAME_SIZE = 65 };
#define CLI_CONTEXT_NONE "none" /* The reserved name that selects no context. */

/* Loads a context by its name, or from a file if `name` contains a slash or ends in ".json". */
bool cli_context_load(struct cli_profile *profile, const char *name, char *error, size_t error_size);
/* Creates or replaces a context. */
bool cli_context_save(const struct cli_profile *profile, const char *name, char *error, size_t error_size);
bool cli_context_exists(const char *name);
/* Deletes a context. If it was the current one, there is no current context afterwards. */
bool cli_context_delete(const char *name, char *error, size_t error_size);
/* Returns a sorted JSON array of the contexts' names. */
json_t *cli_context_names(void);

/* Stores the name of the current context in `name`, or CLI_CONTEXT_NONE. */
void cli_context_current(char name[CLI_CONTEXT_NAME_SIZE]);
/* Makes an existing context, or CLI_CONTEXT_NONE, the current one. */
bool cli_context_use(const char *name, char *error, size_t error_size);

#endif
