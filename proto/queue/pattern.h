/* The regular expressions with which policies select names (docs/decisions/0038-policies.md).
 *
 * They have the syntax of PCRE, and match anywhere in a name, byte by byte. Classes, groups, alternatives,
 * repetitions, anchors, \b, lookahead, lookbehind and (?i) are supported, and everything else is rejected.
 *
 * The matcher never backtracks. It carries the set of positions that a part of the expression can reach as a
 * bit vector (as in Cameron et al., "Bitwise Data Parallelism in Regular Expression Matching", 2014), so the
 * worst case of a pattern is known when it is compiled. Applying a metadata command depends on the results
 * and on the costs, so a change to either changes the format.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_PATTERN_H
#define PROTO_QUEUE_PATTERN_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PATTERN_TEXT_MAX = 2048, /* In bytes. */
    PATTERN_NAME_MAX = 255,
    PATTERN_COST_MAX = 4096, /* In steps of about 15 ns. */
};

/* Bit i stands for the position before byte i of a name, or for that byte. */
struct pattern_positions {
    uint64_t words[(PATTERN_NAME_MAX + 1) / 64];
};

/* A name that is prepared for any number of patterns. The fields are private. */
struct pattern_name {
    const unsigned char *text;
    unsigned length;
    struct pattern_positions everywhere, of_byte[256];
};
/* `text` has at most PATTERN_NAME_MAX bytes, and must outlive `name`. */
void pattern_name_init(struct pattern_name *name, const char *text);

struct pattern;

/* Compiles an expression. Returns NULL, with ERR_INVALID_PATTERN, if it is invalid, unsupported or too
 * costly. */
struct pattern *pattern_create(const char *text, struct error *error);
void pattern_destroy(struct pattern *p); /* Accepts NULL. */
/* Returns the most steps that a match can take. */
unsigned pattern_steps(const struct pattern *p);
/* Returns the same for `count` names together, whose lengths add up to `bytes`. */
uint64_t pattern_steps_for_names(const struct pattern *p, uint64_t count, uint64_t bytes);
bool pattern_matches(const struct pattern *p, const struct pattern_name *name);

/* Returns true if the entire name matches `size` bytes in which * stands for any text and ? for one byte.
 * Such a glob needs no compilation, and takes one step for each of its bytes. */
bool pattern_glob_matches(const char *glob, size_t size, const struct pattern_name *name, bool ignores_case);

#endif
