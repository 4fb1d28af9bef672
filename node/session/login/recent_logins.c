/* A ring of keyed BLAKE2b hashes; see recent_logins.h. */
#include "node/session/login/recent_logins.h"
#include <sodium/crypto_generichash.h>
#include <string.h>

struct login_fact recent_logins_hash(struct recent_logins *r, struct env *env, const struct sasl_text *texts,
                                     size_t count)
{
    struct login_fact fact;
    crypto_generichash_state state;
    if (!r->has_key)
        env_random_bytes(env, r->key, sizeof(r->key));
    r->has_key = true;
    crypto_generichash_init(&state, r->key, sizeof(r->key), sizeof(fact.hash));
    for (size_t i = 0; i < count; i++) {
        crypto_generichash_update(&state, (const unsigned char *)&texts[i].size, sizeof(texts[i].size));
        crypto_generichash_update(&state, (const unsigned char *)texts[i].data, texts[i].size);
    }
    crypto_generichash_final(&state, fact.hash, sizeof(fact.hash));
    return fact;
}

/* The time of the comparison reveals nothing, because a client does not know the key. */
bool recent_logins_contain(const struct recent_logins *r, struct env *env, struct login_fact fact)
{
    uint64_t now_ms = env_now_ms(env);
    for (unsigned i = 0; i < RECENT_LOGINS_MAX; i++)
        if (now_ms < r->entries[i].expiry_ms && memcmp(&r->entries[i].fact, &fact, sizeof(fact)) == 0)
            return true;
    return false;
}

bool recent_logins_add(struct recent_logins *r, struct env *env, struct login_fact fact)
{
    if (recent_logins_contain(r, env, fact))
        return false;
    r->entries[r->next].fact = fact;
    r->entries[r->next].expiry_ms = env_now_ms(env) + RECENT_LOGIN_MS;
    r->next = (r->next + 1) % RECENT_LOGINS_MAX;
    return true;
}
