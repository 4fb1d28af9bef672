/* Parses and resolves the partition positions that users pass to --from and --to. */
#ifndef CLI_UTIL_POSITION_H
#define CLI_UTIL_POSITION_H

#include "client/cli/base/cli.h"
#include "flotilla.h"
#include "proto/error.h"

#define POSITION_TIME_HELP "a time (2026-03-01T10:00:00 in UTC, or 2026-03-01T11:00:00+01:00)"

/* Parses a time, which is in UTC unless it has an offset, or a relative time such as "-5m", into ms since the
 * epoch. */
bool position_parse_time(const char *text, int64_t *milliseconds);
/* Parses "earliest" (or "beginning"), "latest" (or "end"), an offset, a time, or a relative time such as
 * "-5m". Returns false after printing an error that names `option`. */
bool position_parse(const struct cli_command *command, const char *option, const char *text,
                    enum flotilla_start *start, int64_t *value);
/* Converts a parsed position to its current offset in one partition. Returns 0 or a library error. */
int position_resolve(struct flotilla_client *client, const char *topic, int32_t partition,
                     enum flotilla_start start, int64_t value, int timeout_ms, int64_t *offset,
                     struct error *error);

#endif
