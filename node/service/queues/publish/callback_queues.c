/* Names and finds the queues of callback_queues.h. */
#include "node/service/queues/publish/callback_queues.h"
#include "node/cluster/cluster.h"
#include "node/service/forwarding.h"
#include "node/session/authorize.h"
#include "node/session/creators.h"
#include "node/session/sessions.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

/* Without the suffix, the queue of the user "a.dead" would be the dead-letter queue of the user "a". */
#define USER_PREFIX CALLBACKS_QUEUE "."
#define USER_SUFFIX ".pending"

enum { PLAIN_USER_MAX = 200 }; /* A longer name is replaced by its hash. */
enum { HASH_TEXT_SIZE = 2 * crypto_generichash_BYTES_MIN + 1 };

static const char *short_name(const char *user, char hex[HASH_TEXT_SIZE])
{
    unsigned char hash[crypto_generichash_BYTES_MIN];
    if (strlen(user) <= PLAIN_USER_MAX)
        return user;
    crypto_generichash(hash, sizeof(hash), (const unsigned char *)user, strlen(user), NULL, 0);
    return sodium_bin2hex(hex, HASH_TEXT_SIZE, hash, sizeof(hash));
}

void callback_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1])
{
    char hex[HASH_TEXT_SIZE];
    if (creators_apply(session))
        snprintf(name, QUEUE_NAME_MAX + 1, USER_PREFIX "%.*s" USER_SUFFIX, PLAIN_USER_MAX,
                 short_name(session->user, hex));
    else
        strcpy(name, CALLBACKS_QUEUE);
}

/* `user` is a short name, or NULL. */
static void name_results(const struct sessions *s, const char *user, char name[QUEUE_NAME_MAX + 1])
{
    if (user != NULL && !authorize_is_super_user(s, user))
        snprintf(name, QUEUE_NAME_MAX + 1, RESULTS_QUEUE ".%.*s", PLAIN_USER_MAX, user);
    else
        strcpy(name, RESULTS_QUEUE);
}

void results_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1])
{
    char hex[HASH_TEXT_SIZE];
    name_results(session->sessions, creators_apply(session) ? short_name(session->user, hex) : NULL, name);
}

/* Returns the length of the user's name within that of the queue, or 0 if it is not a user's callback queue.
 */
static size_t user_length(const struct queue_meta *q)
{
    size_t size = strlen(q->name), fixed = strlen(USER_PREFIX USER_SUFFIX);
    bool matches = size > fixed && strncmp(q->name, USER_PREFIX, strlen(USER_PREFIX)) == 0 &&
                   strcmp(q->name + size - strlen(USER_SUFFIX), USER_SUFFIX) == 0 &&
                   strcmp(q->vhost, VHOST_DEFAULT) == 0;
    return matches ? size - fixed : 0;
}

bool queue_holds_callbacks(const struct queue_meta *q)
{
    return user_length(q) > 0 ||
           (strcmp(q->name, CALLBACKS_QUEUE) == 0 && strcmp(q->vhost, VHOST_DEFAULT) == 0);
}

const char *queue_webhook_user(const struct queue_meta *q, char buffer[QUEUE_NAME_MAX + 1])
{
    if (user_length(q) == 0)
        return q->user != NULL ? q->user : "";
    snprintf(buffer, QUEUE_NAME_MAX + 1, "%.*s", (int)user_length(q), q->name + strlen(USER_PREFIX));
    return buffer;
}

/* A worker can compose any address for its queue, and could otherwise fill another user's queues.
 * The key is the random id of the target's private topic. The addresses of a deleted user
 * are invalid for a new one of the same name. */
static uint32_t proof_of(const struct result_address *address, const struct queue_meta *q)
{
    unsigned char hash[crypto_generichash_BYTES_MIN];
    char text[CALLBACK_URL_MAX + REQUEST_ID_LENGTH + 64];
    snprintf(text, sizeof(text), "%" PRIx64 ".%" PRIx64 ".%s.%" PRIx64 ".%s",
             q->webhook_author != NULL ? q->webhook_author->created : 0, address->queue_id, address->id,
             (uint64_t)address->expires_ms, address->callback_url);
    crypto_generichash(hash, sizeof(hash), (const unsigned char *)text, strlen(text), q->topic_id,
                       TOPIC_ID_SIZE);
    return (uint32_t)hash[0] << 24 | (uint32_t)hash[1] << 16 | (uint32_t)hash[2] << 8 | hash[3];
}

void result_address_sign(struct result_address *address, const struct queue_meta *target)
{
    address->target_id = target->id;
    address->proof = proof_of(address, target);
}

const struct queue_meta *results_queue_of(const struct sessions *s, const struct result_address *address)
{
    const struct metadata *m = cluster_metadata(s->cluster);
    char user[QUEUE_NAME_MAX + 1], name[QUEUE_NAME_MAX + 1];
    if (address->target_id == 0)
        return authorize_is_enforced(s) ? NULL : metadata_queue(m, VHOST_DEFAULT, RESULTS_QUEUE);
    const struct queue_meta *q = metadata_queue_by_id(m, address->target_id);
    if (q == NULL || strcmp(q->vhost, VHOST_DEFAULT) != 0 || proof_of(address, q) != address->proof)
        return NULL;
    if (!queue_holds_callbacks(q))
        return strncmp(q->name, RESULTS_QUEUE, strlen(RESULTS_QUEUE)) == 0 ? q : NULL;
    name_results(s, user_length(q) > 0 ? queue_webhook_user(q, user) : NULL, name);
    return metadata_queue(m, VHOST_DEFAULT, name);
}

const struct queue_meta *callback_queue_of(const struct metadata *m, const struct result_address *address)
{
    if (address->target_id == 0)
        return metadata_queue(m, VHOST_DEFAULT, CALLBACKS_QUEUE);
    const struct queue_meta *q = metadata_queue_by_id(m, address->target_id);
    return q != NULL && queue_holds_callbacks(q) && proof_of(address, q) == address->proof ? q : NULL;
}

bool callback_is_revoked(struct service *s, const struct result_address *address, const struct queue_meta *q)
{
    const struct queue_meta *callbacks = callback_queue_of(cluster_metadata(s->cluster), address);
    return callbacks == NULL || author_lost_queue(s, callbacks->webhook_author, ACL_WRITE, q);
}
