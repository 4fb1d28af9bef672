#include "node/cluster/metadata/log/metadata_secrets.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/log/apply.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include <sodium/crypto_hash_sha256.h>

const struct secrets_meta *metadata_secrets(const struct metadata *m)
{
    return &m->secrets;
}

void metadata_each_secret(const struct metadata *m,
                          void (*each)(void *data, const struct stored_secret *secret), void *data)
{
    for (size_t i = 0; i < m->access->keys.count; i++) {
        const struct user_key *k = m->access->keys.items[i];
        each(data,
             &(struct stored_secret){{SECRET_ACCESS_KEY, k->user->name, k->key->id}, 0, k->key->secret});
    }
    for (size_t i = 0; i < m->queues->with_jobs.count; i++) {
        const struct queue_meta *q = m->queues->with_jobs.items[i];
        for (const struct queue_setting *set = q->set; set < q->set + q->set_count; set++)
            if (queue_setting_is_encrypted(set->name, set->value) ||
                queue_setting_needs_encryption(set->name, set->value))
                each(data, &(struct stored_secret){{set->name, q->vhost, q->name}, q->id, set->value});
    }
}

uint64_t secret_digest(const char *text)
{
    unsigned char digest[crypto_hash_sha256_BYTES];
    crypto_hash_sha256(digest, (const unsigned char *)text, strlen(text));
    return load_be64(digest);
}

static void replace_access_key(struct metadata *m, const Flotilla__SecretReplacement *r)
{
    const struct user_key *found = metadata_access_key(m, r->name);
    if (found == NULL || secret_digest(found->key->secret) != r->former_digest)
        return;
    Flotilla__AccessKeyRecord key = *found->key;
    key.secret = r->text;
    if (key_record_is_valid(&key))
        access_tables_replace_key(m->access, r->name, &key);
}

static void replace_setting(struct metadata *m, const Flotilla__SecretReplacement *r)
{
    struct queue_entry *q = tables_queue_by_id(m->queues, r->queue_id);
    if (q == NULL)
        return;
    Flotilla__QueueRecord record = *q->record;
    Flotilla__QueueSettingRecord changed, *settings[QUEUE_SETTINGS_MAX];
    record.settings = settings;
    for (size_t i = 0; i < record.n_settings; i++) {
        settings[i] = q->record->settings[i];
        if (strcmp(settings[i]->name, r->name) == 0 &&
            secret_digest(settings[i]->value) == r->former_digest) {
            changed = *settings[i];
            changed.value = r->text;
            settings[i] = &changed;
        }
    }
    (void)tables_update_queue(m, q, &record); /* An invalid text changes nothing. */
}

int command_encrypt_secrets(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__EncryptSecrets *command = message->encrypt_secrets;
    struct secrets_meta *s = &m->secrets;
    for (size_t i = 0; i < command->n_replacements; i++) {
        if (command->replacements[i]->queue_id != 0)
            replace_setting(m, command->replacements[i]);
        else
            replace_access_key(m, command->replacements[i]);
    }
    /* The receiver of a deleted queue's webhook may still accept its secret. */
    s->needs_erasure |=
        command->n_replacements > 0 || (s->key_id != command->key_id && m->queues->last_queue_id > 0);
    s->key_id = command->key_id;
    if (command->erase_below > 0) {
        s->erase_below = command->erase_below;
        s->needs_erasure = false;
    }
    return 0;
}
