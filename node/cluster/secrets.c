#include "node/cluster/secrets.h"
#include "node/cluster/controller/controller.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/log/metadata_secrets.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/secrets_state.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    TALLY_INTERVAL_MS = 500, /* A tally visits every queue and user. */
    SECRETS_PER_COMMAND = 256,
};

/* ---- choosing the key ---- */

/* Returns a node that has registered without the key, or 0. A founder that has never run cannot object. */
static uint32_t node_without(const struct cluster *c, uint32_t key_id)
{
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        const Flotilla__NodeRecord *node = metadata_node(cluster_metadata(c), peers_of(c)->entries[i].id);
        if (node != NULL && node->id != cluster_self(c) && node->software[0] != '\0' &&
            !node_has_secret_key(node, key_id))
            return node->id;
    }
    return 0;
}

/* Returns the first of this node's keys that all nodes have, or else the cluster's key, which may be 0. */
static uint32_t best_key(const struct cluster *c)
{
    for (unsigned i = 0; i < cluster_self_node(c)->n_secret_key_ids; i++)
        if (node_without(c, cluster_self_node(c)->secret_key_ids[i]) == 0)
            return cluster_self_node(c)->secret_key_ids[i];
    return metadata_secrets(cluster_metadata(c))->key_id;
}

static bool has_key(const struct cluster *c, uint32_t key_id)
{
    return node_has_secret_key(cluster_self_node(c), key_id);
}

const char *cluster_encrypt_secret(const struct cluster *c, struct secret_owner owner, const char *clear,
                                   char out[SECRET_TEXT_SIZE])
{
    uint32_t key_id = best_key(c);
    if (key_id == 0 || env_sabotaged(cluster_env(c), SABOTAGE_SECRET_IN_CLEAR))
        return clear;
    if (!has_key(c, key_id))
        return NULL;
    secret_encrypt(&secrets_state_of(c)->keys, key_id, owner, clear, out);
    return out;
}

const char *cluster_decrypt_secret(const struct cluster *c, struct secret_owner owner, const char *stored,
                                   char out[SECRET_TEXT_SIZE])
{
    return secret_decrypt(&secrets_state_of(c)->keys, owner, stored, out);
}

const char *cluster_queue_setting(const struct cluster *c, const struct queue_meta *q, const char *name,
                                  char out[SECRET_TEXT_SIZE])
{
    const char *value = queue_setting_value(q->set, q->set_count, name);
    if (value == NULL || !queue_setting_is_encrypted(name, value))
        return value;
    return cluster_decrypt_secret(c, (struct secret_owner){name, q->vhost, q->name}, value, out);
}

/* ---- the tally ---- */

static void count_secret(void *data, const struct stored_secret *secret)
{
    struct cluster *c = data;
    struct secret_tally *tally = &secrets_state_of(c)->tally;
    uint32_t key_id = encrypted_text_key_id(secret->text);
    if (key_id == 0) {
        tally->clear++;
    } else if (has_key(c, key_id)) {
        tally->outdated += key_id != metadata_secrets(cluster_metadata(c))->key_id;
    } else if (tally->unreadable++ == 0) {
        tally->missing_key_id = key_id;
        snprintf(tally->example, sizeof tally->example, "%s of %.100s", secret->owner.kind,
                 secret->queue_id != 0 ? secret->owner.name : secret->owner.scope);
    }
}

/* Returns true if the tally is current. */
static bool take_tally(struct cluster *c, bool is_urgent)
{
    struct cluster_secrets *s = secrets_state_of(c);
    const struct metadata *m = cluster_metadata(c);
    uint64_t now_ms = env_now_ms(cluster_env(c));
    if (s->tally.version == metadata_version(m))
        return true;
    if (!is_urgent && now_ms - s->tally.taken_ms < TALLY_INTERVAL_MS)
        return false;
    bool had_unreadable = s->tally.unreadable > 0;
    s->tally = (struct secret_tally){.version = metadata_version(m), .taken_ms = now_ms};
    metadata_each_secret(m, count_secret, c);
    if (s->tally.unreadable > 0 && !had_unreadable)
        LOG(cluster_logger(c), LOG_ERROR,
            "secrets cannot be decrypted: restore secrets-key-file, or set them again",
            "secrets=%zu key_id=%08" PRIx32, s->tally.unreadable, s->tally.missing_key_id);
    return true;
}

/* ---- encrypting the stored secrets, on the controller ---- */

struct replacements {
    const struct cluster *cluster;
    Flotilla__EncryptSecrets body;
    Flotilla__SecretReplacement items[SECRETS_PER_COMMAND], *list[SECRETS_PER_COMMAND];
};

static void add_replacement(void *data, const struct stored_secret *secret)
{
    struct replacements *r = data;
    char decrypted[SECRET_TEXT_SIZE], encrypted[SECRET_TEXT_SIZE];
    size_t at = r->body.n_replacements;
    if (at == SECRETS_PER_COMMAND || encrypted_text_key_id(secret->text) == r->body.key_id)
        return;
    const char *clear = cluster_decrypt_secret(r->cluster, secret->owner, secret->text, decrypted);
    if (clear == NULL)
        return;
    secret_encrypt(&secrets_state_of(r->cluster)->keys, r->body.key_id, secret->owner, clear, encrypted);
    Flotilla__SecretReplacement *item = r->list[r->body.n_replacements++] = &r->items[at];
    flotilla__secret_replacement__init(item);
    item->queue_id = secret->queue_id;
    item->name = (char *)(secret->queue_id != 0 ? secret->owner.kind : secret->owner.name);
    item->former_digest = secret_digest(secret->text);
    item->text = memory_strdup(encrypted);
}

static void propose(struct cluster *c, Flotilla__EncryptSecrets *body)
{
    controller_propose_task(c, METADATA_COMMAND(ENCRYPT_SECRETS, .encrypt_secrets = body),
                            &secrets_state_of(c)->is_proposing);
}

static void encrypt_stored(struct cluster *c, uint32_t key_id)
{
    const struct metadata *m = cluster_metadata(c);
    struct replacements r = {c, .body = FLOTILLA__ENCRYPT_SECRETS__INIT};
    r.body.key_id = key_id;
    r.body.replacements = r.list;
    metadata_each_secret(m, add_replacement, &r);
    if (r.body.n_replacements > 0 || key_id != metadata_secrets(m)->key_id) {
        LOG(cluster_logger(c), LOG_INFO, "encrypting the cluster's secrets",
            "key_id=%08" PRIx32 " secrets=%zu", key_id, r.body.n_replacements);
        propose(c, &r.body);
    } else {
        secrets_state_of(c)->tally.outdated = 0; /* The remaining ones are corrupt. */
    }
    for (size_t i = 0; i < r.body.n_replacements; i++)
        free(r.items[i].text);
}

/* ---- erasing the former texts ---- */

static void on_rolled(struct proposal *p, int status)
{
    (void)status; /* After a failure, the next command has failed too, and both are repeated. */
    container_of(p, struct cluster_secrets, roll)->is_rolling = false;
}

/* Makes every replica roll its segment and take a snapshot, and then records that position. A replica that is
 * behind would have to discard its log, so this waits for all of them. */
static void order_erasure(struct cluster *c)
{
    struct cluster_secrets *s = secrets_state_of(c);
    struct raft_group *group = cluster_metadata_log(c)->group;
    Flotilla__EncryptSecrets body = FLOTILLA__ENCRYPT_SECRETS__INIT;
    const struct batch_compact roll = {.target_offset = log_end_offset(raft_group_log(group))};
    if (s->is_rolling || !controller_all_in_sync(c) ||
        raft_group_propose_compact(group, &s->roll, &roll, on_rolled) != 0)
        return;
    s->is_rolling = true;
    body.key_id = metadata_secrets(cluster_metadata(c))->key_id;
    body.erase_below = s->roll.base_offset;
    propose(c, &body);
}

/* The journal keeps its former snapshots until it is rewritten. A crash may prevent that, so each process
 * does it once. */
static void erase_locally(struct cluster *c)
{
    int64_t offset = metadata_secrets(cluster_metadata(c))->erase_below;
    struct raft_group *group = cluster_metadata_log(c)->group;
    if (offset <= secrets_state_of(c)->erased_below || group == NULL || raft_group_log(group) == NULL ||
        raft_group_trim(group, offset) < offset)
        return;
    secrets_state_of(c)->erased_below = offset;
    journal_rewrite(cluster_options(c)->journal, METADATA_GROUP_ID);
}

/* ---- the interface to the cluster module ---- */

void secrets_start(struct cluster *c)
{
    struct secret_keys *keys = &secrets_state_of(c)->keys;
    const char *path = cluster_options(c)->secrets_key_file;
    char reason[128];
    if (path == NULL)
        return;
    if (path[0] == '\0' && core_of_node(cluster_self(c)) != 0)
        return;
    if (path[0] == '\0')
        LOG(cluster_logger(c), LOG_WARN,
            "secrets-key-file is not set, so webhook secrets and access keys cannot be encrypted", "");
    else
        secret_keys_read(keys, cluster_env(c), path);
    if (keys->failure != NULL)
        LOG(cluster_logger(c), LOG_ERROR, "cannot use secrets-key-file; the node runs without a key",
            "reason=%s", logger_quote(reason, sizeof reason, keys->failure));
    cluster_edit_self_node(c)->secret_key_ids = keys->ids.items;
    cluster_edit_self_node(c)->n_secret_key_ids = keys->ids.count;
}

void secrets_step(struct cluster *c)
{
    struct cluster_secrets *s = secrets_state_of(c);
    const struct secrets_meta *meta = metadata_secrets(cluster_metadata(c));
    erase_locally(c);
    if (!cluster_metadata_loaded(c))
        return;
    bool leads = cluster_metadata_log(c)->is_ready && !s->is_proposing &&
                 !env_sabotaged(cluster_env(c), SABOTAGE_SECRET_IN_CLEAR);
    uint32_t key_id = leads ? best_key(c) : 0;
    bool can_encrypt = has_key(c, key_id);
    if (!take_tally(c, can_encrypt && (key_id != meta->key_id || s->tally.clear + s->tally.outdated > 0)) ||
        !can_encrypt)
        return;
    if (key_id != meta->key_id || s->tally.clear + s->tally.outdated > 0)
        encrypt_stored(c, key_id);
    else if (meta->needs_erasure)
        order_erasure(c);
}

void secrets_check(struct cluster *c, struct problem_list *list)
{
    const struct cluster_secrets *s = secrets_state_of(c);
    const struct secrets_meta *meta = metadata_secrets(cluster_metadata(c));
    const char *cause = s->keys.failure != NULL  ? s->keys.failure
                        : s->keys.ids.count == 0 ? "it is not set"
                                                 : "it has other keys";
    (void)take_tally(c, false);
    if (s->tally.unreadable > 0)
        problem_add(list, PROBLEM_SECRETS_UNREADABLE,
                    "%zu secrets cannot be used, such as the %s; they need the key %08" PRIx32
                    " in secrets-key-file, but %s",
                    s->tally.unreadable, s->tally.example, s->tally.missing_key_id, cause);
    else if (meta->key_id != 0 && !has_key(c, best_key(c)))
        problem_add(list, PROBLEM_SECRETS_KEY_MISSING,
                    "the node needs the cluster's key %08" PRIx32 " in secrets-key-file, but %s",
                    meta->key_id, cause);
    else if (s->keys.failure != NULL)
        problem_add(list, PROBLEM_SECRETS_KEY_MISSING, "cannot use secrets-key-file: %s", cause);

    if (s->tally.clear > 0)
        problem_add(list, PROBLEM_SECRETS_UNENCRYPTED,
                    "%zu secrets are stored in clear text, until all nodes have the same key",
                    s->tally.clear);
    else if (has_key(c, meta->key_id) && s->keys.ids.items[0] != meta->key_id)
        problem_add(list, PROBLEM_SECRETS_UNENCRYPTED,
                    "keep the key %08" PRIx32 ": the cluster uses it until all nodes have the key %08" PRIx32
                    " first",
                    meta->key_id, s->keys.ids.items[0]);
    else if (meta->needs_erasure || s->erased_below < meta->erase_below)
        problem_add(
            list, PROBLEM_SECRETS_UNENCRYPTED,
            "the metadata log holds former copies of secrets, which are erased once all nodes are in sync");
}
