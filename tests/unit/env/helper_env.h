/* Helpers shared by the tests of the production environment. */
#ifndef UNIT_ENV_HELPER_ENV_H
#define UNIT_ENV_HELPER_ENV_H

#include "tests/unit/run_until.h"

/* Creates a temporary directory and writes its name to `path`, which must hold at least 64 bytes. */
void helper_directory(char *path);

/* cmocka set-up and tear-down functions that store an env in *state. */
int helper_env_create(void **state);
int helper_env_destroy(void **state);

#endif
