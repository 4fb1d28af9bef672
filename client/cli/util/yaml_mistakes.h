/* Reads the YAML files of commands, and prints their mistakes. */
#ifndef CLIENT_CLI_UTIL_YAML_MISTAKES_H
#define CLIENT_CLI_UTIL_YAML_MISTAKES_H

#include "client/cli/base/cli.h"
#include "node/config/document.h"

/* Returns a counter that prints each mistake as the command's error "PATH:LINE: TEXT". */
struct mistakes cli_mistakes(const struct cli_command *command, const char *path);
/* Returns the file's text, which the caller frees, or NULL after reporting a mistake. */
char *cli_read_document(FILE *file, size_t *size, struct mistakes *mistakes);

#endif
