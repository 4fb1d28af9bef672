/* Parses and resolves the partition positions that users pass to --from and --to. */
#ifndef CLI_UTIL_POSITION_H
#define CLI_UTIL_POSITION_H

#include "client/cli/cli.h"
#include "flotilla.h"

/* Parses a UTC time, or a relative time such as "-5m", into ms since the epoch. */
bool position_parse_time(const char *text, int64_t *milliseconds);
/* Parses "earliest" (or "beginning"), "latest" (or "end"), an offset, a UTC time, or a relative time such as
 * "-5m". Returns false after printing an error that names `option`. */
bool position_parse(const struct cli_command *command, const char *option, const char *text,
                    enum flotilla_start *start, int64_t *value);
/* Converts a parsed position to its current offset in one partition. Returns 0 or a library error. */
int position_resolve(struct flotilla_client *client, const char *topic, int32_t partition,
                     enum flotilla_start start, int64_t value, int timeout_ms, int64_t *offset, char *error,
                     size_t error_size);

#endif
