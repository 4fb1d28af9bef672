/* Regular expressions that select topics. They have RE2's syntax and must match the whole name, as in Kafka.
 *
 * PCRE2's DFA matcher runs them. It reads a name once and never backtracks, and it tracks a limited number of
 * states, so a match takes limited time and memory. A name that needs more gets a limited number of
 * backtracking steps. PCRE2's own extensions of the syntax are rejected, because some of them (lookaround,
 * recursion) would read the name again. */
#ifndef COORDINATOR_NATIVE_TOPIC_REGEX_H
#define COORDINATOR_NATIVE_TOPIC_REGEX_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { TOPIC_REGEX_MAX = 2048 }; /* Length in bytes. */

struct topic_regex;

/* Compiles an expression. Returns NULL, with ERR_INVALID_PATTERN, if it is invalid. */
struct topic_regex *topic_regex_create(const char *text, struct error *error);
void topic_regex_destroy(struct topic_regex *r); /* Accepts NULL. */

enum regex_result {
    REGEX_DIFFERS,
    REGEX_MATCHES,
    /* The name exceeds both limits. The client must get an error, unless it may not see the name: any user
     * who may create a topic can choose such a one. */
    REGEX_UNDECIDED,
};
#define REGEX_UNDECIDED_MESSAGE                                                                              \
    "the regular expression is too complex to match; use fewer alternatives and repetitions"

enum regex_result topic_regex_match(struct topic_regex *r, const char *name);
/* Estimates the nanoseconds that the match takes at most. */
uint64_t topic_regex_cost(const struct topic_regex *r, const char *name);

#endif
