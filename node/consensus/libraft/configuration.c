/* Encoding and strict decoding of libraft's configurations. */
#include "node/consensus/libraft/configuration.h"
#include "node/base/assert.h"
#include "node/base/node_set.h"
#include "node/consensus/libraft/configuration_codec.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

enum { FORMAT = 1, ID_SIZE = 8 };

static uint64_t read_le64(struct reader *r)
{
    const unsigned char *at = reader_bytes(r, ID_SIZE);
    return at ? load_le64(at) : 0;
}

static const char *read_address(struct reader *r)
{
    const unsigned char *end = memchr(r->at, 0, reader_left(r));
    return end ? (const char *)reader_bytes(r, (size_t)(end - r->at) + 1) : NULL;
}

static int decode_server(struct reader *r, struct raft_configuration *configuration)
{
    uint64_t id = read_le64(r);
    const char *address = r->failed ? NULL : read_address(r);
    int role = reader_u8(r);
    if (r->failed || !address || id == 0 || id > UINT32_MAX)
        return ERR_CORRUPT;
    if (role != RAFT_VOTER && role != RAFT_STANDBY && role != RAFT_SPARE)
        return ERR_CORRUPT;
    return raft_configuration_add(configuration, id, address, role) == 0 ? 0 : ERR_CORRUPT;
}

static unsigned count_voters(const struct raft_configuration *configuration)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < configuration->n; i++)
        voters += configuration->servers[i].role == RAFT_VOTER;
    return voters;
}

uint64_t configuration_only_voter(const struct raft_configuration *configuration)
{
    for (unsigned i = 0; i < configuration->n; i++)
        if (configuration->servers[i].role == RAFT_VOTER)
            return count_voters(configuration) == 1 ? configuration->servers[i].id : 0;
    return 0;
}

int configuration_decode(const void *data, size_t size, struct raft_configuration *configuration)
{
    struct reader r;
    reader_init(&r, data, size);
    raft_configuration_init(configuration);
    if (size > CONFIGURATION_MAX_BYTES || reader_u8(&r) != FORMAT)
        return ERR_CORRUPT;
    uint64_t n = read_le64(&r);
    if (r.failed || n > RAFT_GROUP_MEMBERS_MAX)
        return ERR_CORRUPT;
    for (uint64_t i = 0; i < n; i++) {
        if (decode_server(&r, configuration) != 0) {
            raft_configuration_close(configuration);
            return ERR_CORRUPT;
        }
    }
    unsigned voters = count_voters(configuration);
    if (voters > 0 && voters <= NODE_SET_MAX)
        return 0;
    raft_configuration_close(configuration);
    return ERR_CORRUPT;
}

void configuration_clear_padding(const struct raft_configuration *configuration, struct raft_buffer buffer)
{
    size_t used = 1 + ID_SIZE;
    for (unsigned i = 0; i < configuration->n; i++)
        used += ID_SIZE + strlen(configuration->servers[i].address) + 1 + 1;
    ASSERT(used <= buffer.len);
    memset((unsigned char *)buffer.base + used, 0, buffer.len - used);
}

struct slice configuration_encode(const struct raft_configuration *configuration)
{
    struct raft_buffer buffer;
    int rv = raft_configuration_encode(configuration, &buffer);
    ASSERT(rv == 0);
    configuration_clear_padding(configuration, buffer);
    struct slice encoded = slice_copy(buffer.base, buffer.len);
    raft_free(buffer.base);
    return encoded;
}

static void add_servers(struct raft_configuration *configuration, const uint32_t *node_ids, unsigned n,
                        int role)
{
    for (unsigned i = 0; i < n; i++) {
        char address[16];
        snprintf(address, sizeof address, "%u", node_ids[i]);
        int rv = raft_configuration_add(configuration, node_ids[i], address, role);
        ASSERT(rv == 0);
    }
}

void configuration_of_voters(struct raft_configuration *configuration, const uint32_t *node_ids, unsigned n)
{
    raft_configuration_init(configuration);
    add_servers(configuration, node_ids, n, RAFT_VOTER);
}

struct slice configuration_encode_only_voter(uint32_t voter, const uint32_t *learners, unsigned count)
{
    struct raft_configuration configuration;
    configuration_of_voters(&configuration, &voter, 1);
    add_servers(&configuration, learners, count, RAFT_STANDBY);
    struct slice encoded = configuration_encode(&configuration);
    raft_configuration_close(&configuration);
    return encoded;
}

struct slice configuration_encode_voters(const uint32_t *node_ids, unsigned count)
{
    struct raft_configuration configuration;
    configuration_of_voters(&configuration, node_ids, count);
    struct slice encoded = configuration_encode(&configuration);
    raft_configuration_close(&configuration);
    return encoded;
}

bool configuration_is_well_formed(struct slice encoded)
{
    struct raft_configuration configuration;
    if (configuration_decode(encoded.data, encoded.size, &configuration) != 0)
        return false;
    raft_configuration_close(&configuration);
    return true;
}
