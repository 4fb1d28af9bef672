/* Encodes, validates and decodes the records of users, ACLs and quotas. */
#include "node/cluster/metadata/access/access_records.h"
#include "node/security/names.h"
#include <string.h>

/* ---- users ---- */

Flotilla__VerifierRecord verifier_encode(const struct scram_verifier *verifier)
{
    size_t key_size = scram_key_size(verifier->mechanism);
    Flotilla__VerifierRecord record = FLOTILLA__VERIFIER_RECORD__INIT;
    record.mechanism = verifier->mechanism;
    record.iterations = verifier->iterations;
    record.salt = (ProtobufCBinaryData){verifier->salt_size, (uint8_t *)verifier->salt};
    record.stored_key = (ProtobufCBinaryData){key_size, (uint8_t *)verifier->stored_key};
    record.server_key = (ProtobufCBinaryData){key_size, (uint8_t *)verifier->server_key};
    return record;
}

bool verifier_record_is_valid(const Flotilla__VerifierRecord *record)
{
    if (scram_mechanism_name(record->mechanism) == NULL)
        return false;
    size_t key_size = scram_key_size(record->mechanism);
    return record->iterations >= SCRAM_ITERATIONS_MIN && record->iterations <= SCRAM_ITERATIONS_MAX &&
           record->salt.len > 0 && record->salt.len <= SCRAM_SALT_MAX && record->stored_key.len == key_size &&
           record->server_key.len == key_size;
}

static struct scram_verifier verifier_decode(const Flotilla__VerifierRecord *record)
{
    struct scram_verifier verifier = {
        .mechanism = record->mechanism, .iterations = record->iterations, .salt_size = record->salt.len};
    memcpy(verifier.salt, record->salt.data, record->salt.len);
    memcpy(verifier.stored_key, record->stored_key.data, record->stored_key.len);
    memcpy(verifier.server_key, record->server_key.data, record->server_key.len);
    return verifier;
}

Flotilla__ImportedPasswordRecord imported_encode(const struct imported_password *imported,
                                                 Flotilla__VerifierRecord *verifier)
{
    Flotilla__ImportedPasswordRecord record = FLOTILLA__IMPORTED_PASSWORD_RECORD__INIT;
    record.algorithm = imported->algorithm;
    if (imported->algorithm != PASSWORD_NONE) {
        *verifier = verifier_encode(&imported->verifier);
        record.verifier = verifier;
        record.salt = (ProtobufCBinaryData){sizeof(imported->salt), (uint8_t *)imported->salt};
    }
    return record;
}

bool imported_record_is_valid(const Flotilla__ImportedPasswordRecord *record)
{
    return record->algorithm == PASSWORD_NONE ||
           (password_algorithm_name(record->algorithm) != NULL &&
            record->salt.len == PASSWORD_HASH_SALT_SIZE && record->verifier != NULL &&
            record->verifier->mechanism == SCRAM_SHA_256 && verifier_record_is_valid(record->verifier));
}

struct scram_verifier user_verifier(const Flotilla__UserRecord *user, enum scram_mechanism mechanism)
{
    for (size_t i = 0; i < user->n_verifiers; i++)
        if (user->verifiers[i]->mechanism == mechanism)
            return verifier_decode(user->verifiers[i]);
    return (struct scram_verifier){0};
}

struct imported_password user_imported(const Flotilla__UserRecord *user)
{
    struct imported_password imported = {.algorithm = user->imported != NULL ? user->imported->algorithm : 0};
    if (imported.algorithm > PASSWORD_NONE) {
        memcpy(imported.salt, user->imported->salt.data, sizeof(imported.salt));
        imported.verifier = verifier_decode(user->imported->verifier);
    }
    return imported;
}

bool key_record_is_valid(const Flotilla__AccessKeyRecord *record)
{
    bool is_encrypted = encrypted_text_key_id(record->secret) != 0 &&
                        strlen(record->secret) == ENCRYPTED_TEXT_LENGTH(ACCESS_KEY_SECRET_LENGTH);
    return access_key_id_is_valid(record->id) && (is_encrypted || access_key_secret_is_valid(record->secret));
}

bool user_record_is_valid(const Flotilla__UserRecord *record)
{
    unsigned counts[SCRAM_MECHANISMS] = {0};
    for (size_t i = 0; i < record->n_verifiers; i++)
        if (!verifier_record_is_valid(record->verifiers[i]) ||
            ++counts[record->verifiers[i]->mechanism - 1] > 1)
            return false;
    for (size_t i = 0; i < record->n_keys; i++)
        if (i == USER_KEYS_MAX || !key_record_is_valid(record->keys[i]))
            return false;
    return (record->imported != NULL ? imported_record_is_valid(record->imported)
                                     : record->n_verifiers > 0) &&
           user_name_is_valid(record->name);
}

void user_draft_init(struct user_draft *d, const Flotilla__UserRecord *from)
{
    flotilla__user_record__init(&d->record);
    if (from != NULL)
        d->record = *from;
    for (size_t i = 0; i < d->record.n_verifiers; i++)
        d->verifiers[i] = d->record.verifiers[i];
    for (size_t i = 0; i < d->record.n_keys; i++)
        d->keys[i] = d->record.keys[i];
    d->record.verifiers = d->verifiers;
    d->record.keys = d->keys;
}

void user_draft_set_verifier(struct user_draft *d, enum scram_mechanism mechanism,
                             Flotilla__VerifierRecord *verifier)
{
    size_t count = 0;
    for (size_t i = 0; i < d->record.n_verifiers; i++)
        if (d->verifiers[i]->mechanism != mechanism)
            d->verifiers[count++] = d->verifiers[i];
    if (verifier != NULL)
        d->verifiers[count++] = verifier;
    d->record.n_verifiers = count;
}

/* ---- ACLs ---- */

Flotilla__AclRecord acl_encode(const struct acl *rule)
{
    Flotilla__AclRecord record = FLOTILLA__ACL_RECORD__INIT;
    record.resource = rule->resource;
    record.pattern = rule->pattern;
    record.name = (char *)rule->name;
    record.principal = (char *)rule->principal;
    record.host = (char *)rule->host;
    record.operation = rule->operation;
    record.permission = rule->permission;
    return record;
}

struct acl acl_decode(const Flotilla__AclRecord *record)
{
    return (struct acl){.resource = record->resource,
                        .pattern = record->pattern,
                        .name = record->name,
                        .principal = record->principal,
                        .host = record->host,
                        .operation = record->operation,
                        .permission = record->permission};
}

/* ---- quotas ---- */

Flotilla__QuotaRecord quota_encode(const struct quota_meta *quota)
{
    const struct quota_entity *entity = &quota->entity;
    Flotilla__QuotaRecord record = FLOTILLA__QUOTA_RECORD__INIT;
    record.user_scope = entity->user_scope;
    record.client_id_scope = entity->client_id_scope;
    if (entity->user_scope == QUOTA_NAMED)
        record.user = (char *)entity->user;
    if (entity->client_id_scope == QUOTA_NAMED)
        record.client_id = (char *)entity->client_id;
    record.produce_bytes_per_s = quota->bytes_per_s[QUOTA_PRODUCE];
    record.fetch_bytes_per_s = quota->bytes_per_s[QUOTA_FETCH];
    record.storage_bytes = quota->storage_bytes;
    return record;
}

struct quota_meta quota_decode(const Flotilla__QuotaRecord *record)
{
    return (struct quota_meta){
        .entity = {.user_scope = record->user_scope,
                   .client_id_scope = record->client_id_scope,
                   .user = record->user_scope == QUOTA_NAMED ? record->user : NULL,
                   .client_id = record->client_id_scope == QUOTA_NAMED ? record->client_id : NULL},
        .storage_bytes = record->storage_bytes,
        .bytes_per_s = {
            [QUOTA_PRODUCE] = record->produce_bytes_per_s, [QUOTA_FETCH] = record->fetch_bytes_per_s}};
}
