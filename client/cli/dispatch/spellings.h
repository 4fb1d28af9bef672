/* Other spellings of commands, which users know from the tools of Kafka, Docker and Kubernetes. A
 * spelling applies only where nothing has that name itself. The help shows the canonical names alone. */
#ifndef CLI_DISPATCH_SPELLINGS_H
#define CLI_DISPATCH_SPELLINGS_H

#include "client/cli/base/cli.h"

/* Returns the canonical form of one word of a command, such as "delete" for "rm", or else `word`. */
const char *spelling_canonical_word(const char *word);

/* Returns the command that argv begins with, in any spelling, and stores the number of its words in `words`.
 * Returns NULL if there is none. */
const struct cli_command *spelling_find_command(int argc, char **argv, int *words);

#endif
