/* A password that a command gives to a user. It comes from a file, a prompt or the random generator, and
 * never from the command line. Its options differ from those of the tool's own login, such as
 * --password-file, because one command may need both. */
#ifndef CLI_ACCESS_NEW_PASSWORD_H
#define CLI_ACCESS_NEW_PASSWORD_H

#include "client/cli/base/cli.h"
#include "proto/security/scram.h"
#include <jansson.h>

struct new_password {
    /* Set by cli_parse. */
    const char *file, *scram;
    bool generate;
    int64_t iterations;

    /* Set by new_password_obtain. */
    unsigned mechanisms;               /* A mask of 1 << enum scram_mechanism. */
    char text[SCRAM_PASSWORD_MAX + 4]; /* Has space for a line end, and for a byte that exceeds the limit. */
};

/* clang-format off */
#define NEW_PASSWORD {.scram = "both", .iterations = SCRAM_ITERATIONS_MIN}
#define NEW_PASSWORD_OPTIONS(p)                                                                              \
    {"new-password-file", 0, CLI_TEXT, &(p).file, "FILE",                                                    \
     "read the password from this file instead of a prompt; with --generate, create the file", 0, 0},        \
    {"generate", 0, CLI_FLAG, &(p).generate, NULL,                                                           \
     "generate a password; without --new-password-file, print it once", 0, 0},                               \
    {"scram", 0, CLI_TEXT, &(p).scram, "HASH", "SCRAM mechanisms: sha-256, sha-512 or both", 0, 0},          \
    {"iterations", 0, CLI_NUMBER, &(p).iterations, "N", "SCRAM iterations; more make each login slower",     \
     SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX}
/* clang-format on */

/* Reads, prompts for or generates the password. A generated password is on disk before this returns,
 * so that it cannot take effect and then be lost. Returns CLI_OK to continue, or an exit status after
 * printing an error. The caller calls new_password_close in either case. */
int new_password_obtain(const struct cli_command *command, struct new_password *p);
/* Salts the password with a random salt, and stores that and the keys in `verifier`. Returns false if no
 * random bytes are available. The caller erases `salted`. */
bool new_password_salt(const struct new_password *p, enum scram_mechanism mechanism,
                       struct scram_verifier *verifier, uint8_t salted[SCRAM_KEY_MAX]);
/* Appends the salted password for each mechanism to an array. Returns false without random bytes. */
bool new_password_add_credentials(const struct new_password *p, json_t *credentials);
/* Returns true if the command must print the password, because it was generated and not written to a file. */
bool new_password_needs_printing(const struct new_password *p);
/* Removes the file that new_password_obtain has created, if any. */
void new_password_discard_file(const struct new_password *p);
/* Erases the password from memory. */
void new_password_close(struct new_password *p);

#endif
