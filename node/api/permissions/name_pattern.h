/* Turns the regular expression of a RabbitMQ permission into exact names and prefixes.
 *
 * Invariant: the expression matches every name that the result selects. RabbitMQ searches with PCRE, bytewise
 * and without options, and removes line feeds from names, so names with one are not considered. */
#ifndef API_PERMISSIONS_NAME_PATTERN_H
#define API_PERMISSIONS_NAME_PATTERN_H

#include "proto/security/acl.h"

enum { PATTERN_TERMS_MAX = 64 };

struct pattern_term {
    char text[ACL_NAME_MAX + 1];
    bool is_prefix;
};

/* Selects the names that an allowed term has, and no denied one. */
struct name_pattern {
    struct pattern_term allowed[PATTERN_TERMS_MAX], denied[2 * PATTERN_TERMS_MAX];
    size_t allowed_count, denied_count;
    bool is_exact; /* False if the expression may match further names, or is invalid. */
};

/* The empty expression matches no name, as in RabbitMQ. */
void name_pattern_translate(const char *expression, struct name_pattern *pattern);
bool name_pattern_selects(const struct name_pattern *pattern, const char *name);
/* Returns true if it selects every name, even the empty one. */
bool name_pattern_selects_all(const struct name_pattern *pattern);

#endif
