/* Names and finds the queues of callback_queues.h. */
#include "node/service/queues/publish/callback_queues.h"
#include "node/cluster/cluster.h"
#include "node/service/forwarding.h"
#include "node/session/creators.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

/* Without the suffix, the queue of the user "a.dead" would be the dead-letter queue of the user "a". */
#define USER_PREFIX CALLBACKS_QUEUE "."
#define USER_SUFFIX ".pending"

enum { PLAIN_USER_MAX = 200 }; /* A longer name is replaced by its hash. */

void callback_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1])
{
    unsigned char hash[crypto_generichash_BYTES_MIN];
    char hex[2 * sizeof(hash) + 1];
    const char *user = session->user;
    if (strlen(user) > PLAIN_USER_MAX) {
        crypto_generichash(hash, sizeof(hash), (const unsigned char *)user, strlen(user), NULL, 0);
        user = sodium_bin2hex(hex, sizeof(hex), hash, sizeof(hash));
    }
    if (creators_apply(session))
        snprintf(name, QUEUE_NAME_MAX + 1, USER_PREFIX "%.*s" USER_SUFFIX, PLAIN_USER_MAX, user);
    else
        strcpy(name, CALLBACKS_QUEUE);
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

/* A worker can compose any address for its queue, and could otherwise fill another user's queue with slow
 * callbacks. The key is the random id of the callback queue's private topic. The addresses of a deleted user
 * are invalid for a new one of the same name. */
static uint32_t proof_of(const struct result_address *address, const struct queue_meta *q)
{
    unsigned char hash[crypto_generichash_BYTES_MIN];
    char text[CALLBACK_URL_MAX + 64];
    snprintf(text, sizeof(text), "%" PRIx64 ".%" PRIx64 ".%s",
             q->webhook_author != NULL ? q->webhook_author->created : 0, address->queue_id,
             address->callback_url);
    crypto_generichash(hash, sizeof(hash), (const unsigned char *)text, strlen(text), q->topic_id,
                       TOPIC_ID_SIZE);
    return (uint32_t)hash[0] << 24 | (uint32_t)hash[1] << 16 | (uint32_t)hash[2] << 8 | hash[3];
}

void callback_queue_select(struct result_address *address, const struct queue_meta *q)
{
    address->callback_queue_id = user_length(q) > 0 ? q->id : 0;
    address->callback_proof = proof_of(address, q);
}

const struct queue_meta *callback_queue_of(const struct metadata *m, const struct result_address *address)
{
    if (address->callback_queue_id == 0)
        return metadata_queue(m, VHOST_DEFAULT, CALLBACKS_QUEUE);
    const struct queue_meta *q = metadata_queue_by_id(m, address->callback_queue_id);
    return q != NULL && user_length(q) > 0 && proof_of(address, q) == address->callback_proof ? q : NULL;
}

bool callback_is_revoked(struct service *s, const struct result_address *address, const struct queue_meta *q)
{
    const struct queue_meta *callbacks = callback_queue_of(cluster_metadata(s->cluster), address);
    return callbacks == NULL || author_lost_queue(s, callbacks->webhook_author, ACL_WRITE, q);
}
