/* Implements test passwords and the client's SCRAM messages. */
#include "proto/security/base64.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "tests/runner/c_test.h"

static void fill_random(void *out, size_t size)
{
    assert_int_equal(getrandom(out, size, 0), size);
}

const char *test_password(const char *user)
{
    static uint64_t secret;
    static char password[SASL_NAME_SIZE + 32];
    if (secret == 0)
        fill_random(&secret, sizeof(secret));
    snprintf(password, sizeof(password), "%016" PRIx64 "-%s", secret, user);
    return password;
}

void test_salt_password(const struct scram_verifier *v, const char *password, uint8_t salted[SCRAM_KEY_MAX])
{
    enum { ENTRIES = 32 };
    /* The key is a hash, because libFuzzer learns the operands of comparisons, and so would learn passwords.
     */
    static struct {
        uint8_t key[crypto_generichash_BYTES], salted[SCRAM_KEY_MAX];
    } cache[ENTRIES];
    static unsigned next;
    uint8_t key[crypto_generichash_BYTES];
    uint32_t numbers[] = {v->mechanism, v->iterations, (uint32_t)v->salt_size};
    crypto_generichash_state hash;
    crypto_generichash_init(&hash, NULL, 0, sizeof(key));
    crypto_generichash_update(&hash, (const uint8_t *)numbers, sizeof(numbers));
    crypto_generichash_update(&hash, v->salt, v->salt_size);
    crypto_generichash_update(&hash, (const uint8_t *)password, strlen(password));
    crypto_generichash_final(&hash, key, sizeof(key));
    unsigned i = 0;
    while (i < ENTRIES && memcmp(cache[i].key, key, sizeof(key)) != 0)
        i++;
    if (i == ENTRIES) {
        i = next++ % ENTRIES;
        memcpy(cache[i].key, key, sizeof(key));
        scram_salt_password(v->mechanism, password, strlen(password), v->salt, v->salt_size, v->iterations,
                            cache[i].salted);
    }
    memcpy(salted, cache[i].salted, SCRAM_KEY_MAX);
}

static void set_keys(struct scram_verifier *v, const char *password, uint8_t salted[SCRAM_KEY_MAX])
{
    test_salt_password(v, password, salted);
    scram_verifier_set_keys(v, salted);
}

void test_verifier(enum scram_mechanism mechanism, const char *password, struct scram_verifier *verifier)
{
    uint8_t salted[SCRAM_KEY_MAX];
    *verifier = (struct scram_verifier){
        .mechanism = mechanism, .iterations = SCRAM_ITERATIONS_MIN, .salt_size = SCRAM_SALT_SIZE};
    fill_random(verifier->salt, verifier->salt_size);
    set_keys(verifier, password, salted);
}

void scram_client_start(struct scram_client *c, enum scram_mechanism mechanism, const char *user)
{
    *c = (struct scram_client){.mechanism = mechanism};
    snprintf(c->first, sizeof(c->first), "n,,n=%s,r=" SCRAM_CLIENT_NONCE, user);
}

/* Returns the first message without its GS2 header, which ends at the second comma. */
static const char *bare_first(const struct scram_client *c)
{
    return strchr(strchr(c->first, ',') + 1, ',') + 1;
}

void scram_client_receive(struct scram_client *c, const void *server_first, size_t size)
{
    char salt[128];
    snprintf(c->server_first, sizeof(c->server_first), "%.*s", (int)size, (const char *)server_first);
    c->verifier.mechanism = c->mechanism;
    assert_int_equal(
        sscanf(c->server_first, "r=%1000[^,],s=%127[^,],i=%" SCNu32, c->nonce, salt, &c->verifier.iterations),
        3);
    ssize_t salt_size = base64_decode(salt, strlen(salt), c->verifier.salt, SCRAM_SALT_MAX);
    assert_true(salt_size > 0);
    c->verifier.salt_size = (size_t)salt_size;
    base64_encode(c->first, (size_t)(bare_first(c) - c->first), c->binding);
}

void scram_client_prove(struct scram_client *c, const char *password)
{
    char message[3 * SASL_CLIENT_TEXT_SIZE], text[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)];
    uint8_t salted[SCRAM_KEY_MAX], bytes[SCRAM_KEY_MAX];
    snprintf(message, sizeof(message), "%s,%s,c=%s,r=%s", bare_first(c), c->server_first, c->binding,
             c->nonce);
    set_keys(&c->verifier, password, salted);
    scram_client_proof(c->mechanism, salted, message, strlen(message), bytes);
    base64_encode(bytes, scram_key_size(c->mechanism), text);
    snprintf(c->final, sizeof(c->final), "c=%s,r=%s,p=%s", c->binding, c->nonce, text);
    scram_server_signature(&c->verifier, message, strlen(message), bytes);
    base64_encode(bytes, scram_key_size(c->mechanism), text);
    snprintf(c->server_final, sizeof(c->server_final), "v=%s", text);
}
