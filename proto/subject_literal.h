/* The subject of a message may have the tokens `*` and `>`, as in NATS. They are ordinary text there, which
 * only a pattern's wildcards match. */
#ifndef PROTO_SUBJECT_LITERAL_H
#define PROTO_SUBJECT_LITERAL_H

#include <stdbool.h>

bool subject_literal_is_valid(const char *subject);

#endif
