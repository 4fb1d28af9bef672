/* Other spellings of options, which users know from the tools of Kafka. A spelling applies only where no
 * option has that name itself. The help shows the canonical names alone. */
#ifndef CLI_BASE_OPTION_SPELLINGS_H
#define CLI_BASE_OPTION_SPELLINGS_H

struct option_spelling {
    const char *spelling; /* A long option, or one letter. */
    const char *name;     /* The option that it stands for. */
    const char *value;    /* If not NULL, the spelling takes no value and gives the option this one. */
};

enum { OPTION_SPELLINGS = 12 };
extern const struct option_spelling option_spellings[OPTION_SPELLINGS];

#endif
