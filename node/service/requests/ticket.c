#include "node/service/requests/ticket.h"
#include <sodium.h>
#include <string.h>

enum {
    CHECK_BYTES = 8,
    ID_BYTES = REQUEST_ID_LENGTH / 2,
    BASE64_URL = sodium_base64_VARIANT_URLSAFE_NO_PADDING
};

/* Hashes `prefix`, whose size is fixed for each purpose, and then `text`. */
static void digest(const struct bytes *prefix, const char *text, unsigned char hash[crypto_hash_sha256_BYTES])
{
    crypto_hash_sha256_state state;
    crypto_hash_sha256_init(&state);
    crypto_hash_sha256_update(&state, prefix->data, prefix->size);
    crypto_hash_sha256_update(&state, (const unsigned char *)text, strlen(text));
    crypto_hash_sha256_final(&state, hash);
}

void ticket_set_key(struct ticket *t, const char *key)
{
    unsigned char hash[crypto_hash_sha256_BYTES];
    crypto_hash_sha256(hash, (const unsigned char *)key, strlen(key));
    memcpy(t->nonce, hash, sizeof(t->nonce));
}

void ticket_encode(const struct ticket *t, const char *user, char text[TICKET_LENGTH + 1],
                   struct result_address *address)
{
    unsigned char id[crypto_hash_sha256_BYTES], check[crypto_hash_sha256_BYTES];
    struct bytes b = {0};
    bytes_append(&b, t->nonce, sizeof(t->nonce));
    bytes_put_u64(&b, t->queue_id);
    digest(&b, user, id);
    bytes_put_u64(&b, (uint64_t)t->expires_ms);
    bytes_put_u64(&b, (uint64_t)t->offset);
    digest(&b, user, check);
    bytes_append(&b, check + ID_BYTES, CHECK_BYTES);
    sodium_bin2base64(text, TICKET_LENGTH + 1, b.data, b.size, BASE64_URL);
    bytes_close(&b);
    *address = (struct result_address){.queue_id = t->queue_id, .expires_ms = t->expires_ms};
    sodium_bin2hex(address->id, sizeof(address->id), id, ID_BYTES);
}

bool ticket_decode(const char *text, const char *user, struct ticket *t, struct result_address *address)
{
    unsigned char bytes[TICKET_LENGTH / 4 * 3];
    char expected[TICKET_LENGTH + 1];
    if (strlen(text) != TICKET_LENGTH ||
        sodium_base642bin(bytes, sizeof(bytes), text, TICKET_LENGTH, NULL, NULL, NULL, BASE64_URL) != 0)
        return false;
    struct reader r;
    memcpy(t->nonce, bytes, sizeof(t->nonce));
    reader_init(&r, bytes + sizeof(t->nonce), sizeof(bytes) - sizeof(t->nonce));
    t->queue_id = reader_u64(&r);
    t->expires_ms = (int64_t)reader_u64(&r);
    t->offset = (int64_t)reader_u64(&r);
    ticket_encode(t, user, expected, address);
    return strcmp(text, expected) == 0;
}
