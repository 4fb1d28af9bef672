/* Hashes the identity of a reader; see reader_position.h. */
#include "node/service/data/reader_position.h"

uint64_t client_key_extend(uint64_t hash, const char *text)
{
    do
        hash = (hash ^ (unsigned char)*text) * UINT64_C(0x100000001b3);
    while (*text++ != '\0');
    return hash;
}

uint64_t client_key_of(const char *host, const char *client_id)
{
    return client_key_extend(client_key_extend(UINT64_C(0xcbf29ce484222325), host + (host[0] == '/')),
                             client_id) |
           1;
}
