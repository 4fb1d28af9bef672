/* JSON Schema (decision 50, docs/reference/schema-formats.md).
 *
 * The compiler translates the documents of any draft into one graph of nodes, which validation and comparison
 * share. A NULL node accepts every value. Every cycle in the graph passes through a property or an item.
 *
 * A function that takes a task records its error there. Only the first error is kept, and no steps can be
 * spent after it, so callers may continue until their next jschema_spend. */
#ifndef SCHEMA_JSON_INTERNAL_H
#define SCHEMA_JSON_INTERNAL_H

#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"
#include <jansson.h>

/* Disjoint types. The type "number" is the union of two of them. */
enum {
    TYPE_NULL = 1,
    TYPE_BOOLEAN = 2,
    TYPE_INTEGER = 4,
    TYPE_FRACTION = 8,
    TYPE_STRING = 16,
    TYPE_ARRAY = 32,
    TYPE_OBJECT = 64,
    TYPE_NUMBER = TYPE_INTEGER | TYPE_FRACTION,
    TYPE_ANY = 127,
};

enum jschema_bound {
    BOUND_MINIMUM,
    BOUND_MAXIMUM,
    BOUND_EXCLUSIVE_MINIMUM,
    BOUND_EXCLUSIVE_MAXIMUM,
    BOUND_MIN_LENGTH,
    BOUND_MAX_LENGTH,
    BOUND_MIN_ITEMS,
    BOUND_MAX_ITEMS,
    BOUND_MIN_PROPERTIES,
    BOUND_MAX_PROPERTIES,
    BOUND_COUNT,
};

struct jschema_bound_kind {
    const char *keyword;
    unsigned types; /* The types that it constrains. */
    bool upper;
    const char *rule_added, *rule_narrowed;
};
extern const struct jschema_bound_kind jschema_bounds[BOUND_COUNT];

struct jschema_entry {
    const char *name;                /* NULL in a list that comes from an array. */
    struct jschema_pattern *pattern; /* The compiled name, in pattern_properties. */
    struct jschema_node *node;
};

struct jschema_list {
    struct jschema_entry *entries;
    size_t count;
};

/* Finds the branches of a union that can match, so that a value is not tried against hundreds of them. A tag
 * is the value itself or one of its properties, which most branches restrict to different constants. */
struct jschema_tags {
    const char *property; /* NULL if the value is its own tag. */
    json_t *tagged;   /* Maps a jschema_value_key to positions of branches. NULL if the union has no tag. */
    json_t *untagged; /* The positions of the other branches. */
};

struct jschema_node {
    struct jschema_node *next; /* The list of all nodes of the schema. */
    size_t index;
    bool has_default;
    bool constrains; /* The node has a constraint other than all_of, any_of and one_of. */
    struct jschema_list all_of, any_of, one_of; /* all_of includes the target of "$ref". */
    struct jschema_tags any_of_tags, one_of_tags;
    struct jschema_node *negated, *condition, *then, *otherwise;

    unsigned types; /* 0 for the schema `false`. */
    json_t
        *values; /* For "enum" and "const", an object from jschema_value_key to the value. Otherwise NULL. */
    double bounds[BOUND_COUNT]; /* NAN if absent. */
    const json_t *multiple_of;
    struct jschema_pattern *pattern;

    struct jschema_list prefix_items;
    struct jschema_node *items; /* Applies after the prefix. */
    struct jschema_node *contains;
    double min_contains, max_contains; /* Set with `contains`. */
    bool unique_items;

    /* These lists are sorted by name. */
    struct jschema_list properties, pattern_properties, required, dependent_required, dependent_schemas;
    struct jschema_node *additional_properties, *property_names;

    json_t *unenforced; /* An object of the keywords that validation cannot apply, or NULL. */
};

struct jschema {
    struct bytes text;
    json_t *documents; /* Owns the names and values that the nodes point to. */
    struct jschema_node *root, *nodes;
    size_t node_count;
    struct schema_problem unenforced; /* The first reason why payloads cannot be validated, or zero. */
};

/* task.c */

struct jschema_task {
    struct schema_work *work;
    int status;
    struct schema_problem *unenforced; /* Only during a compilation. */
};

/* A position in a document, linked through the call stack. NULL is the root. */
struct jschema_path {
    const struct jschema_path *parent;
    const char *name; /* NULL for an item of an array. */
    size_t index;     /* SIZE_MAX for every item. */
};

/* Returns `pointer`, the result of an allocation. Aborts if it is NULL, like struct bytes. */
void *jschema_allocated(void *pointer);
void jschema_describe(struct schema_problem *problem, int code, const struct jschema_path *path,
                      const char *format, va_list arguments);
/* Records an error and returns false. */
__attribute__((format(printf, 4, 5))) bool
jschema_fail(struct jschema_task *task, int status, const struct jschema_path *path, const char *format, ...);
/* Records that the schema in compilation is valid, but that no payload can be validated against it. */
__attribute__((format(printf, 3, 4))) void
jschema_note_unenforced(struct jschema_task *task, const struct jschema_path *path, const char *format, ...);
/* Subtracts steps. Returns false if they ran out or the task has failed. */
bool jschema_spend(struct jschema_task *task, const struct jschema_path *path, size_t steps);
/* Spends the steps for looking up or copying `name`. */
bool jschema_spend_name(struct jschema_task *task, const struct jschema_path *path, const char *name);

/* value.c */

/* Returns a new reference to a value that nests at most SCHEMA_DEPTH_MAX levels, or NULL. */
json_t *jschema_parse(struct jschema_task *task, const char *text, size_t size);
/* Appends valid JSON without its white space. Numbers keep their digits. */
void jschema_minify(const char *text, size_t size, struct bytes *out);
unsigned jschema_value_type(const json_t *value);
/* Returns the name of the lowest of `types`, which must not be 0. */
const char *jschema_type_name(unsigned types);
/* Returns a string in `buffer` that is the same for equal values only, such as 1 and 1.0. */
const char *jschema_value_key(struct jschema_task *task, const struct jschema_path *path, json_t *value,
                              struct bytes *buffer);
bool jschema_is_multiple(const json_t *number, const json_t *divisor);

/* pattern.c */

/* Returns NULL after an error. The pattern keeps a pointer to `text`. One that is not supported fails every
 * search. */
struct jschema_pattern *jschema_pattern_compile(struct jschema_task *task, const struct jschema_path *path,
                                                const char *text);
void jschema_pattern_destroy(struct jschema_pattern *pattern);
const char *jschema_pattern_text(const struct jschema_pattern *pattern);
/* Searches `text`, which must be valid UTF-8. Returns false also after an error. */
bool jschema_pattern_matches(struct jschema_task *task, const struct jschema_path *path,
                             const struct jschema_pattern *pattern, const char *text, size_t size);

/* uri.c */

/* Resolves a reference (RFC 3986, section 5.2) and drops its fragment. The caller frees the result. */
char *jschema_uri_resolve(const char *base, const char *reference);
/* Returns the value at a percent-encoded JSON pointer (RFC 6901), or NULL. */
json_t *jschema_pointer_follow(json_t *value, const char *pointer);

/* compile.c */

/* Fills in the graph of a zeroed schema. The caller must call jschema_graph_close even after an error. */
void jschema_graph_compile(struct jschema_task *task, struct jschema *schema,
                           const struct schema_source *sources, size_t count);
void jschema_graph_close(struct jschema *schema);
/* Searches a sorted list. Returns NULL if the name is absent. */
const struct jschema_entry *jschema_find(const struct jschema_list *list, const char *name);
/* Skips nodes that only refer to another one. Returns NULL for a node without any constraint. */
const struct jschema_node *jschema_target(const struct jschema_node *node);
/* Returns the only branch that allows one of `types`, or NULL. That branch best explains why a union failed.
 */
const struct jschema_node *jschema_only_branch(const struct jschema_list *branches, unsigned types);

/* validate.c */

/* Fills zeroed tags. The graph must be complete. */
void jschema_tags_find(struct jschema_task *task, const struct jschema_list *branches,
                       struct jschema_tags *tags);
void jschema_tags_close(struct jschema_tags *tags);
void jschema_validate(struct jschema_task *task, const struct jschema *schema, json_t *value);

/* compare.c */

int jschema_compare(const void *reader, const void *writer,
                    void (*report)(void *data, const struct schema_problem *problem), void *data,
                    struct schema_work *work);

#endif
