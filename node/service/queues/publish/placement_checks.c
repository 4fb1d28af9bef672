/* Checks a publisher's rights, and the form of its message. */
#include "node/service/queues/publish/placement_internal.h"

#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/config/config.h"
#include "node/service/data/admission.h"
#include "node/service/queue_access.h"
#include "proto/queue/death.h"
#include "proto/queue/import.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- rights ---- */

static struct access_decision *cached_decision(struct write_rights *rights, enum acl_resource resource,
                                               const char *name)
{
    for (unsigned i = 0; i < WRITE_RIGHTS_CACHED && rights->entries[i].name != NULL; i++)
        if (rights->entries[i].resource == resource && strcmp(rights->entries[i].name, name) == 0)
            return &rights->entries[i].decision;
    struct cached_right *entry = &rights->entries[rights->next++ % WRITE_RIGHTS_CACHED];
    free(entry->name);
    *entry = (struct cached_right){.resource = resource, .name = memory_strdup(name)};
    return &entry->decision;
}

void write_rights_close(struct write_rights *rights)
{
    for (unsigned i = 0; i < WRITE_RIGHTS_CACHED; i++)
        free(rights->entries[i].name);
}

int attempt_authorize_source(struct placement_attempt *a)
{
    const struct routing_input *in = &a->request.input;
    if (in->exchange[0] != '\0') {
        int status = authorize_exchange(a->session, cached_decision(a->rights, ACL_EXCHANGE, in->exchange),
                                        ACL_WRITE, in->vhost, in->exchange);
        return status == 0
                   ? 0
                   : attempt_reject(a, status, "user '%s' may not write to exchange '%s' in vhost '%s'",
                                    a->session->user, in->exchange, in->vhost);
    }
    for (size_t i = 0; i < in->routing_key_count; i++) {
        const char *queue = in->routing_keys[i];
        int status = authorize_queue(a->session, cached_decision(a->rights, ACL_QUEUE, queue), ACL_WRITE,
                                     in->vhost, queue);
        if (status != 0)
            return attempt_reject(a, status, "user '%s' may not write to queue '%s' in vhost '%s'",
                                  a->session->user, queue, in->vhost);
    }
    return 0;
}

int attempt_authorize_topic(struct placement_attempt *a, const char *name)
{
    int status =
        authorize_again(a->session, cached_decision(a->rights, ACL_TOPIC, name), ACL_WRITE, ACL_TOPIC, name);
    return status == 0
               ? 0
               : attempt_reject(a, status, "user '%s' may not write to topic '%s'", a->session->user, name);
}

static int check_import(struct placement_attempt *a)
{
    if (a->publication->exchange[0] != '\0' || a->publication->topic.name != NULL)
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "a message with the header " HEADER_IMPORT " must be sent to a queue");
    int status = admission_authorize_import(a->session);
    return status == 0 ? 0
                       : attempt_reject(a, status,
                                        "user '%s' may not import messages, which needs alter on the cluster",
                                        a->session->user);
}

/* ---- the message ---- */

static int check_header(struct placement_attempt *a, const struct record_header *h)
{
    bool is_origin = a->is_imported && (is_named(h, HEADER_EXCHANGE) || is_named(h, HEADER_ROUTING_KEY));
    if ((is_origin || is_named(h, HEADER_CC)) &&
        (h->value == NULL || h->value_size > QUEUE_NAME_MAX || memchr(h->value, 0, h->value_size) != NULL))
        return attempt_reject(a, ERR_INVALID_ARGUMENT, "%s must be text of at most %d bytes",
                              is_origin ? "an exchange name or a routing key" : "a CC routing key",
                              QUEUE_NAME_MAX);
    return 0;
}

/* A redrive sends the message to that queue with another user's rights. No received message has the mark of
 * a report, so a rejection never affects a copy. */
static int authorize_reported_origin(struct placement_attempt *a)
{
    const struct record_header *h = death_reported_queue(&a->publication->record);
    char name[QUEUE_NAME_MAX + 1];
    if (h == NULL || h->value_size == 0)
        return 0;
    snprintf(name, sizeof name, "%.*s", (int)h->value_size, (const char *)h->value);
    int status = authorize_queue(a->session, NULL, ACL_WRITE, a->request.input.vhost, name);
    if (status == 0)
        return 0;
    return attempt_reject(a, status,
                          "user '%s' may not report this dead letter, which a redrive would send to its "
                          "origin; grant write on queue '%s' in vhost '%s'",
                          a->session->user, name, a->request.input.vhost);
}

static int admit_headers(struct placement_attempt *a)
{
    const struct publication *pub = a->publication;
    struct record *admitted = &a->placement->admitted;
    *admitted = pub->record;
    if (a->claimed != NULL || admitted->header_count == 0) /* A claim stores an admitted record. */
        return 0;
    struct header_rights rights = header_rights_of(a->session);
    rights.is_routed = pub->topic.name == NULL;
    rights.is_import |= a->is_imported;
    rights.own_count = pub->own_header_count;
    int status = rights.is_routed && !rights.is_import ? authorize_reported_origin(a) : 0;
    if (status == 0 && !a->is_imported)
        status = admission_check_numbers(admitted, &a->placer->error);
    if (status != 0)
        return status;
    if (pub->has_user_property && !admission_accepts_user(&rights, admitted))
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "the message's user id is not the authenticated user '%s'", a->session->user);
    bytes_clear(&a->placer->admitted);
    struct record_header *kept =
        (void *)bytes_extend(&a->placer->admitted, admitted->header_count * sizeof *kept);
    admitted->header_count = admission_filter(&rights, &pub->record, kept);
    admitted->headers = kept;
    return 0;
}

int attempt_check_message(struct placement_attempt *a)
{
    const struct publication *pub = a->publication;
    const struct record *record = &pub->record;
    if (record->value_size > MESSAGE_BODY_MAX)
        return attempt_reject(a, ERR_TOO_LARGE, "message size %zu is larger than the limit of %d bytes",
                              record->value_size, MESSAGE_BODY_MAX);
    size_t bcc_size = 0;
    for (size_t i = 0; i < pub->hidden_key_count; i++)
        bcc_size += strlen(pub->hidden_keys[i]) + 1;
    if (batch_record_size_bound(record->key_size, bcc_size, record->headers, record->header_count) >
        MESSAGE_HEADER_BYTES_MAX)
        return attempt_reject(a, ERR_TOO_LARGE, "the message's key and headers exceed the limit of %d bytes",
                              MESSAGE_HEADER_BYTES_MAX);
    size_t key_max =
        pub->topic.name != NULL ? SUBJECT_MAX : QUEUE_NAME_MAX; /* A topic only stores the key. */
    bool is_too_long = strlen(pub->exchange) > QUEUE_NAME_MAX || strlen(pub->routing_key) > key_max;
    for (size_t i = 0; i < pub->hidden_key_count; i++)
        is_too_long |= strlen(pub->hidden_keys[i]) > QUEUE_NAME_MAX;
    if (is_too_long)
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "an exchange name or a routing key has at most %d bytes", QUEUE_NAME_MAX);
    a->is_imported = message_header(record, HEADER_IMPORT) != NULL;
    int status = a->is_imported ? check_import(a) : 0;
    for (size_t i = 0; i < record->header_count && status == 0; i++)
        status = check_header(a, &record->headers[i]);
    return status != 0 ? status : admit_headers(a);
}
