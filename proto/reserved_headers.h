/* The table of the headers that the broker acts on or vouches for, with who may set each (decision 52). It
 * is part of the stored format, so it covers every protocol, whether a build includes it or not.
 * node/service/data/admission.h applies it. All functions are pure. */
#ifndef PROTO_RESERVED_HEADERS_H
#define PROTO_RESERVED_HEADERS_H

#include "proto/queue/message.h"
#include "proto/queue/stream_record.h"
#include <string.h>

enum header_setter {
    SET_BY_ANYONE,   /* It concerns only the sender's own message, and proves nothing. */
    SET_FOR_ROUTING, /* By anyone who sends through an exchange or to a queue. */
    SET_BY_SUBJECT,  /* By anyone, but a topic with subjects requires the right to those that it affects. */
    SET_BY_USER,     /* By the user that it names, or by an import. */
    SET_BY_REPORTER, /* By a sender of HEADER_DEAD_REPORT, or by an import. */
    SET_BY_WRITER,   /* The same, if that sender may write to the queue that it names. */
    SET_BY_IMPORT,   /* By the broker, or by an import of what another broker has set. */
    SET_BY_BROKER,
};

struct reserved_header {
    const char *name; /* One that ends with '-' is a prefix. */
    size_t name_size;
    enum header_setter setter;
    bool is_stored;
    bool is_mapped;     /* See header_is_mapped. */
    int64_t number_max; /* If it is not 0, the value must be a decimal number from 0 to this. */
};

extern const struct reserved_header reserved_headers[];
extern const size_t reserved_header_count;

/* Returns false if anyone may set and store the header. It is fast enough for every produced header. */
static inline bool header_may_be_restricted(const struct record_header *h)
{
    const size_t prefix_size = sizeof HEADER_RESERVED_PREFIX - 1, rollup_size = sizeof HEADER_ROLLUP - 1;
    return (h->key_size >= prefix_size && memcmp(h->key, HEADER_RESERVED_PREFIX, prefix_size) == 0) ||
           (h->key_size == rollup_size && memcmp(h->key, HEADER_ROLLUP, rollup_size) == 0);
}

/* Returns the first row that matches, or NULL for a header of the application. */
const struct reserved_header *reserved_header_find(const struct record_header *h);
/* Returns true if the header records how or by whom a message was sent, and instructs nothing. A frontend
 * that converts messages to records derives these from its protocol's fields, and skips a sender's, which
 * describe an earlier message. It passes every other header on to admission. */
bool header_is_mapped(const struct record_header *h);

/* ---- other spellings ----
 *
 * Admission compares names exactly. Many receivers do not: HTTP ignores case, CGI and environment variables
 * turn punctuation into underscores, and some clients trim spaces. A way out to such a receiver must leave
 * out what it would take for a header of the broker. */

/* Returns the header without the white space around its name. */
struct record_header header_trimmed(const struct record_header *h);
/* Returns true if such a receiver could take the header's name for `name`. */
bool header_resembles(const struct record_header *h, const char *name);
/* Returns true if it could take the name for a reserved one, although admission has not. */
bool header_imitates_reserved(const struct record_header *h);

#endif
