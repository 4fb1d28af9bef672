#include "node/rpc/siblings.h"
#include "node/base/assert.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <openssl/crypto.h>
#include <stdatomic.h>
#include <stdlib.h>

struct rpc_siblings {
    uint8_t key[SIBLING_KEY_SIZE];
    _Atomic uint16_t ports[HOST_CORES_MAX];
};

struct rpc_siblings *rpc_siblings_create(struct env *env)
{
    struct rpc_siblings *s = memory_zalloc(sizeof *s);
    env_random_bytes(env, s->key, sizeof s->key);
    return s;
}

void rpc_siblings_destroy(struct rpc_siblings *s)
{
    free(s);
}

void siblings_set_port(struct rpc_siblings *s, uint32_t node_id, uint16_t port)
{
    ASSERT(core_of_node(node_id) < HOST_CORES_MAX);
    atomic_store(&s->ports[core_of_node(node_id)], port);
}

uint16_t siblings_port(const struct rpc_siblings *s, uint32_t node_id)
{
    return core_of_node(node_id) < HOST_CORES_MAX ? atomic_load(&s->ports[core_of_node(node_id)]) : 0;
}

const uint8_t *siblings_key(const struct rpc_siblings *s)
{
    return s->key;
}

bool siblings_key_matches(const struct rpc_siblings *s, const uint8_t *key, size_t size)
{
    return size == sizeof s->key && CRYPTO_memcmp(key, s->key, size) == 0;
}
