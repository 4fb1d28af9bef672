/* Looks up the limits on the metadata's tables, and rejects commands. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include <stdarg.h>

void metadata_set_env(struct metadata *m, struct env *env)
{
    m->env = env;
}

uint64_t metadata_limit(const struct metadata *m, enum limit_id id)
{
    return limit_value(m->env, id);
}

int command_reject_at_limit(const struct command_check *c, enum limit_id id)
{
    limit_reached(c->m->env, id);
    return limit_error(c->m->env, id, ERR_TOO_LARGE, c->error);
}

int command_reject(const struct command_check *c, int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(c->error, code, format, arguments);
    va_end(arguments);
    return code;
}
