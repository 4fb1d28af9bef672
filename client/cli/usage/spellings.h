/* Other spellings of commands and options, which users know from the tools of Kafka, Docker and Kubernetes. A
 * spelling applies only where nothing has that name itself. The help shows the canonical names alone. */
#ifndef CLI_USAGE_SPELLINGS_H
#define CLI_USAGE_SPELLINGS_H

#include "client/cli/cli.h"

struct option_spelling {
    const char *spelling; /* A long option, or one letter. */
    const char *name;     /* The option that it stands for. */
    const char *value;    /* If not NULL, the spelling takes no value and gives the option this one. */
};

enum { OPTION_SPELLINGS = 12 };
extern const struct option_spelling option_spellings[OPTION_SPELLINGS];

/* Returns the canonical form of one word of a command, such as "delete" for "rm", or else `word`. */
const char *spelling_canonical_word(const char *word);

/* Returns the command that argv begins with, in any spelling, and stores the number of its words in `words`.
 * Returns NULL if there is none. */
const struct cli_command *spelling_find_command(int argc, char **argv, int *words);

#endif
