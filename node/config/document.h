/* Reads a YAML file that a person has written, and reports its mistakes with their lines. Reading continues
 * after a mistake, so that one run reports many. Nodes and their text are valid until document_close. */
#ifndef CONFIG_DOCUMENT_H
#define CONFIG_DOCUMENT_H

#include "proto/arena.h"
#include "proto/util/allowance.h"
#include <yaml.h>

/* Counts the mistakes in a file. */
struct mistakes {
    void (*report)(const struct mistakes *m, size_t line, const char *text);
    const void *context; /* This and `path` are for `report`. */
    const char *path;
    size_t count;
};
enum { MISTAKES_REPORTED_MAX = 20 };
/* Reports a mistake, unless MISTAKES_REPORTED_MAX have been reported. */
void mistake(struct mistakes *m, size_t line, const char *format, ...) __attribute__((format(printf, 3, 4)));

enum { DOCUMENT_BYTES_MAX = 16 << 20, DOCUMENT_RESULT_BYTES_MAX = 64 << 20 };

/* The caller sets the members up to `result`; the others start zeroed. */
struct document {
    struct mistakes *mistakes;
    size_t text_bytes_max; /* Limit on one scalar. */
    struct allowance *allowance; /* May be NULL. At its end, reading stops without a mistake. */
    /* Holds what the caller builds. Aliases let a small file expand to any size, so mappings and lists end
     * early once this or `read_bytes` exceeds DOCUMENT_RESULT_BYTES_MAX. */
    const struct arena *result;
    size_t read_bytes; /* The cost of the nodes that were visited, each as often as an alias repeats it. */
    yaml_document_t yaml;
    size_t yaml_bytes; /* Its part of the allowance. */
};

/* One pair of a mapping. Starts zeroed; see document_next_entry. */
struct document_entry {
    const char *key;
    size_t line;
    yaml_node_t *value;
    size_t next;
};

/* Parses text that need not be trusted. Returns the root, or NULL after reporting a mistake, which includes
 * `advice` if the file is empty. The caller calls document_close in either case. */
const yaml_node_t *document_load(struct document *d, const char *text, size_t size, const char *advice);
void document_close(struct document *d);

/* Returns true if YAML reads this text as null unless it is quoted. */
bool document_spells_null(const char *text);
size_t document_line(const yaml_node_t *node);
bool document_is_null(const yaml_node_t *node);
bool document_is_too_large(const struct document *d);
/* Returns the text of a scalar, or NULL after reporting a mistake that names `subject`. */
const char *document_text(struct document *d, const yaml_node_t *node, const char *subject);
/* Works like document_text for the value of an entry, which must not be null. */
const char *document_value(struct document *d, const struct document_entry *e);
/* Advances `e` to the next pair of a mapping, and returns false at the end. Null is the empty mapping. */
bool document_next_entry(struct document *d, const yaml_node_t *node, const char *subject,
                         struct document_entry *e);
/* Returns an item of a list, or NULL after the last one. Null is the empty list. */
const yaml_node_t *document_item(struct document *d, const struct document_entry *list, size_t index);
/* Returns the position of `name` among the names, or `count` after reporting a mistake. */
size_t document_choose(struct document *d, size_t line, const char *noun, const char *name,
                       const char *const *names, size_t count);
/* Reads a mapping with fixed keys into `fields`, which is zeroed and parallel to `keys`. The key of an absent
 * field stays NULL. Returns false after a mistake. */
bool document_read_fields(struct document *d, const yaml_node_t *node, const char *subject,
                          const char *const *keys, size_t count, struct document_entry *fields);
/* Returns the value of a field, `fallback` if it is absent, or NULL after a mistake. */
const char *document_field_text(struct document *d, const struct document_entry *field, const char *fallback);

#endif
