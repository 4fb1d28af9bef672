/* Selectors: conditions on a record's key, headers and JSON body, in the subset of SQL-92 that JMS 2.0
 * defines in section 3.8.1 (docs/reference/filters.md).
 *
 *      key LIKE 'eu-%' AND region IN ('de', 'fr') AND "x-tier" = 'gold' AND body.total > 100
 *
 * A compiled selector is immutable and may be used on any thread. */
#ifndef SELECTOR_SELECTOR_H
#define SELECTOR_SELECTOR_H

#include "node/selector/content.h"
#include "proto/batch.h"
#include "proto/error.h"

enum {
    SELECTOR_TEXT_MAX = 1024,
    SELECTOR_DEPTH_MAX = 32, /* Nested parentheses, signs and NOTs. */
    SELECTOR_TERM_MAX = 16 * 1024,
    SELECTOR_TERM_DEPTH_MAX = 256, /* In a term, each AND and OR of a chain nests. */
};

struct selector;

/* Nodes exchange these values. */
enum selector_syntax {
    SELECTOR_FILTER = 0,
    /* Exactly the rules of JMS: an identifier is an application header with its type, or one of JMS's own
     * fields, such as JMSPriority. */
    SELECTOR_JMS = 1,
};

/* Returns 0, or ERR_INVALID_SELECTOR with a `message` that gives the position and the expected token. An
 * empty text matches every record. */
int selector_compile(const char *text, struct selector **selector, struct error *error);
/* Checks a filter that a user has entered, with the results of selector_compile. It also rejects one without
 * any comparison, such as `lamp`, and one such as `order = A17`. Both are valid in JMS, but the words are
 * nearly always meant as text. `advice` follows the message. */
int selector_check(const char *text, const char *advice, struct error *error);
/* Works like selector_compile, for the Erlang term that RabbitMQ's JMS client sends, such as
 * {'>',{'ident',<<"price">>},10}. Every identifier is an application header with its AMQP type. The metadata
 * log depends on which terms are valid, so that is part of the format. */
int selector_compile_term(const char *text, size_t size, struct selector **selector, struct error *error);
/* Works like selector_compile for either syntax. */
int selector_compile_as(enum selector_syntax syntax, const char *text, struct selector **selector,
                        struct error *error);
/* Returns an upper estimate of its memory, or 0 for NULL. */
size_t selector_memory_bytes(const struct selector *selector);
void selector_destroy(struct selector *selector); /* Accepts NULL. */

struct shown_position; /* See positioned.h. */
struct selector_verdict {
    bool matches;
    struct content_problem problem; /* Has a fault if the result depends on undecodable content. */
};
/* Evaluates the condition on the record's content (content.h). A missing field is NULL, which makes a
 * comparison unknown. A record with a fault does not match, and the caller must report it. The decoder is
 * called at most once for each part, and only if the evaluation reaches that part. `position` may be NULL. */
struct selector_verdict selector_judge(const struct selector *selector, const struct record *record,
                                       const struct shown_position *position,
                                       struct content_decoder *decoder);
/* Does the same for a JMS selector or a term, which cannot read content. A filter fails an assertion,
 * whatever its text is, so that no caller can apply one to encoded bytes. */
bool selector_matches(const struct selector *selector, const struct record *record);
/* Returns true if the selector has `key`, or `body` or a field of it. */
bool selector_reads(const struct selector *selector, enum content_part part);
/* Returns a value that one of the `correlation-id` headers of every matching record has, or NULL if the
 * selector does not obviously require one. */
const unsigned char *selector_correlation_id(const struct selector *selector, size_t *size);

struct record_sizes {
    size_t body_bytes;
    size_t other_bytes; /* The key and the headers. */
    size_t headers;
};
struct record_sizes record_sizes_of(const struct record *record);
/* Returns an upper estimate of the nanoseconds that an evaluation takes, without the decoding. It can be
 * seconds, so a caller on the event loop must check it first. */
uint64_t selector_cost(const struct selector *selector, struct record_sizes sizes);
/* Returns what a part adds to that if it decodes to so many bytes. */
uint64_t selector_part_cost(const struct selector *selector, enum content_part part, size_t size);

#endif
