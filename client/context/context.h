/* A context is a profile (profile.h) that is stored under a name. The contexts are the files
 * contexts/NAME.json in $XDG_CONFIG_HOME/flotilla, or in ~/.config/flotilla. The file `current` there holds
 * the name of the one that is used by default. The tool and the library share this code.
 *
 * The functions that take `error` return false after setting it. */
#ifndef CLIENT_CONTEXT_CONTEXT_H
#define CLIENT_CONTEXT_CONTEXT_H

#include "client/context/profile.h"

enum { CLIENT_CONTEXT_NAME_SIZE = 65 };
#define CLIENT_CONTEXT_NONE "none" /* The reserved name that selects no context. */

/* Completes `profile`, which holds the caller's own choices, from the context `name`. If `name` is NULL, it
 * uses the variables, and then FLOTILLA_CONTEXT or the current context. That context is left out if it is for
 * other addresses, so that its credentials reach no other cluster. Fails if FLOTILLA_BOOTSTRAP and
 * FLOTILLA_CONTEXT would select different addresses. */
bool client_context_resolve(struct client_profile *profile, const char *name, struct error *error);

/* Loads a context by its name, or from a file if `name` contains a slash or ends in ".json". */
bool client_context_load(struct client_profile *profile, const char *name, struct error *error);
/* Creates or replaces a context. */
bool client_context_save(const struct client_profile *profile, const char *name, struct error *error);
bool client_context_exists(const char *name);
/* Deletes a context. If it was the current one, there is no current context afterwards. */
bool client_context_delete(const char *name, struct error *error);
/* Returns a sorted JSON array of the contexts' names. */
json_t *client_context_names(void);

/* Stores the name of the current context in `name`, or CLIENT_CONTEXT_NONE. */
void client_context_current(char name[CLIENT_CONTEXT_NAME_SIZE]);
/* Makes an existing context, or CLIENT_CONTEXT_NONE, the current one. */
bool client_context_use(const char *name, struct error *error);

#endif
