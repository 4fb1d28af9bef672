#include "node/env/http/public_address.h"
#include "proto/bytes.h"
#include <netinet/in.h>

/* An array of prefixes ends with one of 0 bits. */
struct prefix {
    uint8_t bytes[4];
    unsigned bits;
};

static const struct prefix special_ipv4[] = {{{0}, 8},
                                             {{10}, 8},
                                             {{100, 64}, 10},
                                             {{127}, 8},
                                             {{169, 254}, 16},
                                             {{172, 16}, 12},
                                             {{192, 0, 0}, 24},
                                             {{192, 0, 2}, 24},
                                             {{192, 88, 99}, 24},
                                             {{192, 168}, 16},
                                             {{198, 18}, 15},
                                             {{198, 51, 100}, 24},
                                             {{203, 0, 113}, 24},
                                             {{224}, 3},
                                             {{0}, 0}};
static const struct prefix global_ipv6[] = {{{0x20}, 3}, {{0}, 0}};
static const struct prefix special_ipv6[] = {
    {{0x20, 0x01}, 23}, {{0x20, 0x01, 0x0d, 0xb8}, 32}, {{0x20, 0x02}, 16}, {{0}, 0}};

static uint32_t leading_bits(const void *bytes, unsigned bits)
{
    struct reader r;
    reader_init(&r, bytes, sizeof(uint32_t));
    return reader_u32(&r) >> (32 - bits);
}

static bool is_in(const void *address, const struct prefix *prefixes)
{
    for (const struct prefix *p = prefixes; p->bits != 0; p++)
        if (leading_bits(address, p->bits) == leading_bits(p->bytes, p->bits))
            return true;
    return false;
}

bool address_is_public(const struct sockaddr *address)
{
    if (address->sa_family == AF_INET)
        return !is_in(&((const struct sockaddr_in *)address)->sin_addr, special_ipv4);
    if (address->sa_family != AF_INET6)
        return false;
    const struct in6_addr *ipv6 = &((const struct sockaddr_in6 *)address)->sin6_addr;
    return is_in(ipv6, global_ipv6) && !is_in(ipv6, special_ipv6);
}
