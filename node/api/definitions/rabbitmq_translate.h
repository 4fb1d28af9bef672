/* Translates RabbitMQ's definitions.json into a document of definitions, and reports what moves, what differs
 * and what is not supported (docs/decisions/0059-apply-runs-in-the-node.md).
 *
 * The translation is a pure function of the file, so the tool can run it without a cluster. definitions_read
 * calls it for every document in that format. */
#ifndef API_DEFINITIONS_RABBITMQ_TRANSLATE_H
#define API_DEFINITIONS_RABBITMQ_TRANSLATE_H

#include "proto/util/allowance.h"
#include <jansson.h>
#include <stdbool.h>

/* Returns true if the parsed document has RabbitMQ's format: it has a version, or lists where ours has
 * mappings. */
bool rabbitmq_is_definitions(const json_t *root);

/* Stands for a password hash that an export does not reveal. It is "hidden" in base64. */
#define RABBITMQ_HIDDEN_HASH "aGlkZGVu"

/* Returns the new value of password-hash for the members "password_hash" and "hashing_algorithm" of a user,
 * or NULL if they are invalid. It is "unknown" if the hash is absent or hidden. */
json_t *rabbitmq_password_hash(const json_t *user);

/* Returns a virtual host's tags as a new text with commas, or NULL if they are invalid. `tags` is such a
 * text, an array of texts, or NULL. */
json_t *rabbitmq_join_tags(const json_t *tags);

struct rabbitmq_translation {
    json_t *document; /* In the format of `flotilla apply`. It has no part that is not supported. */
    /* An array with at least one object for each item of the file, in the order of the kinds:
     *
     *     outcome   "moves", "differs", "unsupported", or "invalid" if RabbitMQ would reject the item too,
     *               or if leaving it out could delete messages
     *     kind      "vhost", "user", "permission", "topic-permission", "exchange", "queue", "binding",
     *               "policy", "operator-policy", "parameter", "global-parameter" or "section"
     *     vhost     absent for the kinds without one
     *     name      for a permission the user, and for a binding a description
     *     reason    absent for "moves"
     *     risk      a word for what differs; absent only if that cannot change which messages arrive
     *
     * An item that differs has one object for each difference. A file with an invalid item is not applied. */
    json_t *report;
};

/* Unless `vhost` is NULL, the file is the export of one virtual host, and all its items go to this one. The
 * result may share values with `root`. */
struct rabbitmq_translation rabbitmq_translate(const json_t *root, const char *vhost);
/* Works likewise with less memory: it removes the items from `root`, and does not report those that move. It
 * counts what it needs beyond the memory of `root`. The result is incomplete if the allowance ends. */
struct rabbitmq_translation rabbitmq_consume(json_t *root, const char *vhost, struct allowance *allowance);
void rabbitmq_translation_close(struct rabbitmq_translation *translation);

#endif
