/* Builds and checks the messages of the SASL mechanisms. */
#include "client/core/base/sasl.h"
#include "proto/security/base64.h"
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>

enum {
    CHALLENGE_MAX = 1024, /* Limit on a server-first-message. */
    FIRST_BARE_SIZE = 3 * OPTION_TEXT_SIZE + SASL_NONCE_MAX + 8,
};

/* The GS2 header for "no channel binding, no authorization id", and its base64 form. */
#define GS2_HEADER        "n,,"
#define GS2_HEADER_BASE64 "biws"

static enum scram_mechanism scram_mechanism_of(const struct client_security *security)
{
    return security->mechanism == MECHANISM_SCRAM_SHA_512 ? SCRAM_SHA_512 : SCRAM_SHA_256;
}

/* Writes the client-first-message-bare, in which a user name's commas and equals signs are escaped. */
static void scram_first_bare(const char *user, const char *nonce, char out[FIRST_BARE_SIZE])
{
    char *at = stpcpy(out, "n=");

    for (; *user != '\0'; user++)
        at = stpcpy(at, *user == ',' ? "=2C" : *user == '=' ? "=3D" : (char[]){*user, '\0'});
    strcpy(stpcpy(at, ",r="), nonce);
}

void sasl_begin(struct sasl_exchange *x, const struct client_security *security, const char *secret,
                const char *nonce, struct sasl_message *out)
{
    char bare[FIRST_BARE_SIZE];
    int size;

    *x = (struct sasl_exchange){.step = SASL_RESULT};
    if (security->mechanism == MECHANISM_PLAIN) {
        size = snprintf(out->data, sizeof(out->data), "%c%s%c%s", 0, security->user, 0, secret);
    } else if (security->mechanism == MECHANISM_OAUTHBEARER) {
        size = snprintf(out->data, sizeof(out->data), GS2_HEADER "\001auth=Bearer %s\001\001", secret);
    } else {
        x->step = SASL_SCRAM_CHALLENGE;
        snprintf(x->nonce, sizeof(x->nonce), "%s", nonce);
        scram_first_bare(security->user, x->nonce, bare);
        size = snprintf(out->data, sizeof(out->data), GS2_HEADER "%s", bare);
    }
    out->size = (size_t)size;
}

struct attribute {
    const char *value;
    size_t size;
};

/* Reads the attribute "name=value" at `*at`, and advances past it and its comma. Returns false if another
 * attribute is there. */
static bool take_attribute(const char **at, char name, struct attribute *out)
{
    if ((*at)[0] != name || (*at)[1] != '=')
        return false;
    out->value = *at + 2;
    out->size = strcspn(out->value, ",");
    *at = out->value + out->size + (out->value[out->size] == ',');
    return true;
}

/* Returns the iteration count, or 0 if it is malformed or outside the limits. A low count would give a false
 * node a proof that is cheap to crack, and a high one would stall the client's thread. */
static uint32_t parse_iterations(struct attribute text)
{
    uint32_t count = 0;

    for (size_t i = 0; i < text.size; i++) {
        if (text.value[i] < '0' || text.value[i] > '9' || count > SCRAM_ITERATIONS_MAX)
            return 0;
        count = 10 * count + (uint32_t)(text.value[i] - '0');
    }
    return count >= SCRAM_ITERATIONS_MIN && count <= SCRAM_ITERATIONS_MAX ? count : 0;
}

/* Parses the server-first-message into the combined nonce, and the salt and iterations of `parameters`. */
static const char *scram_parse_challenge(const struct sasl_exchange *x, const char *text,
                                         struct attribute *nonce, struct scram_verifier *parameters)
{
    struct attribute salt, iterations;
    size_t own_size = strlen(x->nonce);

    if (!take_attribute(&text, 'r', nonce) || !take_attribute(&text, 's', &salt) ||
        !take_attribute(&text, 'i', &iterations))
        return "the node's SCRAM challenge is malformed";
    if (nonce->size <= own_size || memcmp(nonce->value, x->nonce, own_size) != 0)
        return "the node's SCRAM nonce does not extend the client's";
    ssize_t salt_size = base64_decode(salt.value, salt.size, parameters->salt, sizeof(parameters->salt));
    if (salt_size <= 0)
        return "the node's SCRAM salt is malformed";
    parameters->salt_size = (size_t)salt_size;
    parameters->iterations = parse_iterations(iterations);
    return parameters->iterations != 0 ? NULL
                                       : "the node's SCRAM iteration count is not between 4096 and 16384";
}

static void key_cache_update(struct sasl_key_cache *cache, const char *password,
                             const struct scram_verifier *parameters)
{
    struct scram_verifier *v = &cache->verifier;

    if (v->mechanism == parameters->mechanism && v->iterations == parameters->iterations &&
        v->salt_size == parameters->salt_size && memcmp(v->salt, parameters->salt, v->salt_size) == 0 &&
        strcmp(cache->password, password) == 0)
        return;
    explicit_bzero(cache, sizeof(*cache));
    snprintf(cache->password, sizeof(cache->password), "%s", password);
    *v = *parameters;
    scram_salt_password(v->mechanism, password, strlen(password), v->salt, v->salt_size, v->iterations,
                        cache->salted_password);
    scram_verifier_set_keys(v, cache->salted_password);
}

/* Writes the client-final-message, and computes the signature that the node must respond with. */
static const char *scram_continue(struct sasl_exchange *x, const struct client_security *security,
                                  const char *password, struct sasl_key_cache *cache, const char *challenge,
                                  struct sasl_message *out)
{
    struct scram_verifier parameters = {.mechanism = scram_mechanism_of(security)};
    struct attribute nonce;
    char bare[FIRST_BARE_SIZE], final[CHALLENGE_MAX + 16],
        transcript[sizeof(bare) + CHALLENGE_MAX + sizeof(final) + 2];
    uint8_t proof[SCRAM_KEY_MAX];
    char proof_text[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)];

    const char *problem = scram_parse_challenge(x, challenge, &nonce, &parameters);
    if (problem != NULL)
        return problem;
    key_cache_update(cache, password, &parameters);
    scram_first_bare(security->user, x->nonce, bare);
    snprintf(final, sizeof(final), "c=" GS2_HEADER_BASE64 ",r=%.*s", (int)nonce.size, nonce.value);
    size_t size = (size_t)snprintf(transcript, sizeof(transcript), "%s,%s,%s", bare, challenge, final);
    scram_client_proof(parameters.mechanism, cache->salted_password, transcript, size, proof);
    scram_server_signature(&cache->verifier, transcript, size, x->signature);
    base64_encode(proof, scram_key_size(parameters.mechanism), proof_text);
    out->size = (size_t)snprintf(out->data, sizeof(out->data), "%s,p=%s", final, proof_text);
    x->step = SASL_SCRAM_SIGNATURE;
    return NULL;
}

/* Copies a SCRAM message into a string. Returns false if it is empty, too long or contains a zero byte. */
static bool copy_text(const void *data, size_t size, char out[CHALLENGE_MAX + 1])
{
    if (size == 0 || size > CHALLENGE_MAX || memchr(data, 0, size) != NULL)
        return false;
    memcpy(out, data, size);
    out[size] = '\0';
    return true;
}

const char *sasl_continue(struct sasl_exchange *x, const struct client_security *security, const char *secret,
                          struct sasl_key_cache *cache, const void *challenge, size_t size,
                          struct sasl_message *out)
{
    char text[CHALLENGE_MAX + 1];

    if (x->step == SASL_SCRAM_CHALLENGE && copy_text(challenge, size, text))
        return scram_continue(x, security, secret, cache, text, out);
    if (x->step != SASL_RESULT || security->mechanism != MECHANISM_OAUTHBEARER)
        return "the node sent an unexpected SASL challenge";
    /* RFC 7628, section 3.2.3: the client acknowledges an error challenge with a single byte. */
    x->step = SASL_ERROR;
    out->data[0] = '\001';
    out->size = 1;
    return NULL;
}

const char *sasl_finish(struct sasl_exchange *x, const struct client_security *security, const void *token,
                        size_t size)
{
    enum sasl_step step = x->step;
    size_t key_size = scram_key_size(scram_mechanism_of(security));
    char text[CHALLENGE_MAX + 1];
    const char *at = text;
    struct attribute sent;
    uint8_t signature[SCRAM_KEY_MAX];

    x->step = SASL_IDLE;
    if (step == SASL_RESULT)
        return NULL;
    if (step != SASL_SCRAM_SIGNATURE)
        return "the node reported success before the SASL exchange was complete";
    if (!copy_text(token, size, text) || !take_attribute(&at, 'v', &sent) ||
        base64_decode(sent.value, sent.size, signature, sizeof(signature)) != (ssize_t)key_size ||
        CRYPTO_memcmp(signature, x->signature, key_size) != 0)
        return "the node's SCRAM signature is wrong, so it may be an impostor";
    return NULL;
}
