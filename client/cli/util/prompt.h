/* Reads a password from the terminal. */
#ifndef CLI_UTIL_PROMPT_H
#define CLI_UTIL_PROMPT_H

#include <stdbool.h>

enum { CLI_PASSWORD_SIZE = 1025 };

/* Prints `prompt` to stderr and reads one line from stdin without echo. Returns false if stdin is not a
 * terminal, or if the line is empty or too long. The terminal is restored even if a signal ends the process.
 * Call it before other threads start. The caller wipes `password`. */
bool cli_prompt_password(const char *prompt, char password[CLI_PASSWORD_SIZE]);

#endif
