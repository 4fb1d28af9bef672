/* Makes libjq 1.6 keep the digits of the numbers that it only copies, compares or prints, as libjq 1.7 does.
 * With libjq 1.7 the module changes nothing. Like libjq, it is not thread-safe. */
#ifndef CLI_PIPE_NUMBER_H
#define CLI_PIPE_NUMBER_H

#include <jv.h>
#include <stdbool.h>
#include <stddef.h>

/* Returns the size of the JSON number at the start of the text, or 0 if there is none. */
size_t number_span(const char *text, size_t size);
/* Returns NULL if a number, which is borrowed, can be printed faithfully, or else the reason. */
const char *number_check(jv number);

/* Invalidates the numbers that were parsed since number_keep_constants, and clears number_problem. */
void number_reset(void);
/* Keeps the numbers of the program that was compiled since number_reset valid for the life of the process.
 * Returns false if the compiler has computed with a long integer. */
bool number_keep_constants(void);
/* Returns the reason if libjq has rounded a long integer since number_reset, or else NULL. */
const char *number_problem(void);

#endif
