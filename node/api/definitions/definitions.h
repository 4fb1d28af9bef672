/* The model behind the export and the application of definitions: a sorted set. A document and a cluster are
 * both read into such a set, so that they can be compared.
 *
 *     document --definitions_read--> wanted --+
 *                                             +--apply_plan_make--> plan --execute.c--> cluster
 *     cluster --survey.c--> current ----------+--definitions_write--> document
 *
 * A new kind needs its value below, and its cases in file_read.c, check.c, survey.c, plan.c, execute.c and
 * file_write.c. A translator from another format needs none of these: it writes a document as JSON. */
#ifndef API_DEFINITIONS_DEFINITIONS_H
#define API_DEFINITIONS_DEFINITIONS_H

#include "node/config/document.h"
#include "proto/amqp/frame.h"
#include "proto/arena.h"
#include "proto/security/acl.h"
#include <jansson.h>

#define DEFAULT_VHOST   "/"
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* As a user's password-hash, it creates the user without a password, and leaves that of an existing one. */
#define PASSWORD_HASH_UNKNOWN "unknown"

enum { PROPERTIES_MAX = 256, USER_PROPERTIES_MAX = 1024 }; /* Limits on one definition in a file. */

/* A definition depends only on those of earlier kinds. */
enum definition_kind {
    KIND_SCHEMA,
    KIND_TOPIC,
    KIND_VHOST,
    KIND_EXCHANGE,
    KIND_QUEUE,
    KIND_BINDING,
    KIND_POLICY, /* A policy can make dead letters immediately, so the routes for them come first. */
    KIND_OPERATOR_POLICY,
    KIND_USER,
    KIND_ACL,
    KIND_PERMISSION /* A permission is a property of its user, and a definition only in order to be pruned. */
};

struct property {
    const char *name;
    const char *value; /* NULL only in a binding's condition that requires a header to exist. */
    size_t line;
    bool is_secret; /* True if the value comes from a variable, and must not be printed. */
};

struct definition {
    enum definition_kind kind;
    const char *vhost; /* For a virtual host, its own name. DEFAULT_VHOST for the kinds without one. */
    const char *name;  /* For a binding, its source. For an ACL, the name of the resource. */
    size_t line;       /* The line in the file, from 1; 0 if the definition comes from a cluster. */
    /* The settings that are not left to their defaults, or the conditions of a binding. */
    struct property *properties;
    size_t property_count;
    bool is_temporary;   /* True for a queue that ends with a connection or a node, and for its bindings. */
    bool is_inexact;     /* True if a document cannot hold it, as with binary text or a repeated condition. */
    bool is_derived;     /* True for a cluster's ACL that exists only as a part of a permission. */
    bool is_pruned;      /* True for a cluster's definition that the plan deletes. */
    uint64_t queue_id;   /* Of a cluster's queue. */
    uint32_t iterations; /* Of a cluster's user: the most that one of its credentials has. */
    struct {
        const char *vhost, *name;
    } stream; /* Of a cluster's topic: the stream that owns it. Both are NULL if there is none. */
    bool has_default_replicas; /* True if a cluster's queue has "replicas" without having chosen it. */
    uint64_t inherited_settings; /* The queue_setting_bit of those that the file has not chosen. */
    struct {
        enum definition_kind kind; /* KIND_QUEUE or KIND_EXCHANGE. */
        const char *name;
        const char *routing_key;
    } destination; /* Only for a binding. */
    /* Of a queue or an exchange that is declared with AMQP's flags and arguments. Its properties are then
     * only the settings that the arguments give. */
    struct {
        const char *json; /* In a file; see proto/amqp/json.h. */
        struct amqp_text declaration;
    } amqp;
    struct acl rule; /* Only for an ACL. */
    struct {
        const char *format, *text;
        const char *path;            /* The file that holds the text, or NULL. */
        struct property *references; /* In their order. A value is SUBJECT or SUBJECT:VERSION. */
        size_t reference_count;
        unsigned depth; /* Above that of the subjects to which it refers; see schemas_order. */
        /* In a cluster: the latest version, and the one that has the file's schema or 0. */
        int version, matching_version;
        bool is_planned; /* In a file: true if the plan registers this schema. */
    } schema;
    const char *kept_because; /* Why pruning spares a cluster's definition, or NULL. */
};

/* The set owns its definitions and their strings. */
struct definitions {
    struct definition **items;
    size_t count;
    size_t capacity;
    struct arena arena;
    /* May be NULL. It counts each addition and its part of a plan. The caller stops adding at its end. */
    struct allowance *allowance;
    unsigned sections;         /* Of a file: a bit for the kind of each top-level section that it has. */
    bool has_acls, has_roles;  /* The two sections for KIND_ACL. */
    size_t blank_section_line; /* Of a file: the line of a section that has no value, not even {}, or 0. */
    /* Of a file in RabbitMQ's format. The caller may set the first; see rabbitmq_translate. The second is an
     * array of texts about what differs or is not supported, and NULL for any other file. */
    const char *only_vhost;
    json_t *findings;
};

void definitions_init(struct definitions *set);
void definitions_close(struct definitions *set);
/* Returns a copy of the first `size` bytes of `text`, which lives as long as the set. */
const char *definitions_copy(struct definitions *set, const char *text, size_t size);
/* Works likewise for binary data. */
struct amqp_text definitions_copy_bytes(struct definitions *set, const void *data, size_t size);
/* Adds a definition without properties, and returns it. Both strings are copied. */
struct definition *definitions_add(struct definitions *set, enum definition_kind kind, const char *vhost,
                                   const char *name, size_t line);
/* Adds a copy of a property to a definition of the set. */
void definitions_add_property(struct definitions *set, struct definition *d, struct property property);
/* Works likewise for a reference of a schema. */
void definitions_add_reference(struct definitions *set, struct definition *d, struct property reference);
/* Returns formatted text that lives as long as the set. */
const char *definitions_format(struct definitions *set, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Adds a copy of an ACL, and returns it. */
struct definition *definitions_add_rule(struct definitions *set, const struct acl *rule, size_t line);
/* Sorts the definitions into an order in which they can be created, and their properties by name. Those of
 * one virtual host become adjacent, and those of the default one come first. */
void definitions_sort(struct definitions *set);
/* Returns the definition of a sorted set that has the identity of `key`, or NULL. */
struct definition *definitions_find(const struct definitions *set, const struct definition *key);
/* Works like definitions_find for the kinds that a name identifies. */
struct definition *definitions_find_name(const struct definitions *set, enum definition_kind kind,
                                         const char *vhost, const char *name);

/* Returns the position of the first definition of a sorted set that is not below `key`. */
size_t definitions_lower_bound(const struct definitions *set, const struct definition *key);
/* Returns true if a file has definitions of this kind, or with `even_if_empty` their section. */
bool definitions_cover(const struct definitions *set, enum definition_kind kind, bool even_if_empty);
/* Removes a top-level section of a file. */
void definitions_remove_section(struct definitions *set, enum definition_kind kind);

/* Compares identities like strcmp. Only those of bindings include the properties. */
int definition_compare(const struct definition *a, const struct definition *b);
/* Returns the value of a property, or NULL. */
const char *definition_get(const struct definition *d, const char *name);
/* Returns true if the value of a property must not be printed. */
bool definition_hides(const struct definition *d, const char *name);
bool definition_is_from_variable(const struct definition *d, const char *name);
/* Returns the value of a numeric property, or 0 if it is absent. */
uint32_t definition_number(const struct definition *d, const char *name);
/* Returns the line of a property, or that of the definition if it is absent. */
size_t definition_line(const struct definition *d, const char *name);
/* Returns true for the kinds that belong to a virtual host, and for a virtual host. */
bool definition_has_vhost(const struct definition *d);
static inline bool definition_is_policy(const struct definition *d)
{
    return d->kind == KIND_POLICY || d->kind == KIND_OPERATOR_POLICY;
}
const char *definition_kind_name(enum definition_kind kind);
/* Returns true for an exchange that every virtual host has. */
bool definition_is_predefined(const struct definition *d);
/* Returns true if all its text is UTF-8. */
bool definition_is_text(const struct definition *d);
/* Returns true if only the broker may give a queue or an exchange this name. */
bool definition_name_is_reserved(const char *name);

enum { DEFINITION_TEXT_SIZE = 1024 };
/* Writes the identity without the kind and the virtual host, such as "events -> queue emails", and returns
 * `out`. */
const char *definition_label(const struct definition *d, char out[DEFINITION_TEXT_SIZE]);
/* Writes the identity for a message, with the kind and the virtual host, and returns `out`. */
const char *definition_title(const struct definition *d, char out[DEFINITION_TEXT_SIZE]);

#endif
