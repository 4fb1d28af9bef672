/* Implements the helpers for the environment tests. */
#include "tests/unit/env/helper_env.h"
#include "node/env/linux/production.h"
#include <stdlib.h>
#include <string.h>

void helper_directory(char *path)
{
    strcpy(path, "/tmp/flotilla-env-XXXXXX");
    assert_non_null(mkdtemp(path));
}

int helper_env_create(void **state)
{
    *state = env_uv_create(0);
    return 0;
}

int helper_env_destroy(void **state)
{
    env_destroy(*state);
    return 0;
}
