/* Tests the addresses that no webhook may reach. */
#include "node/env/http/forbidden_address.h"
#include <ifaddrs.h>
#include <netdb.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT(array) (sizeof(array) / sizeof(array[0]))

static const struct sockaddr *parse(const char *text)
{
    static struct sockaddr_storage address;
    struct addrinfo *found;
    assert_int_equal(getaddrinfo(text, NULL, &(struct addrinfo){.ai_flags = AI_NUMERICHOST}, &found), 0);
    memcpy(&address, found->ai_addr, found->ai_addrlen);
    freeaddrinfo(found);
    return (const struct sockaddr *)&address;
}

TEST(test_metadata_services_are_recognized_in_every_spelling)
{
    static const char *const forbidden[] = {"169.254.169.254", "169.254.170.2", "0xa9fea9fe", "100.100.100.200", "168.63.129.16", "192.0.0.192", "fd00:ec2::254", "fd00:ec2::23", "fd20:ce::254", "fe80::a9fe:a9fe", "::ffff:169.254.169.254", "::169.254.169.254", "::ffff:0:a9fe:a9fe", "64:ff9b::a9fe:a9fe", "64:ff9b:1::6464:64c8", "2002:a83f:8110::1"};
    static const char *const others[] = {"169.253.0.1", "100.100.100.201", "168.63.129.17", "10.0.0.1", "127.0.0.1", "::1", "fd00:ec3::254", "64:ff9b::808:808", "2001:db8::a9fe:a9fe"};
    for (size_t i = 0; i < COUNT(forbidden); i++)
        if (!address_is_cloud_metadata(parse(forbidden[i])))
            fail_msg("%s is allowed", forbidden[i]);
    for (size_t i = 0; i < COUNT(others); i++)
        if (address_is_cloud_metadata(parse(others[i])))
            fail_msg("%s is forbidden", others[i]);
}

TEST(test_all_addresses_of_this_machine_count_as_one_host)
{
    static const char *const local[] = {"127.0.0.1", "127.9.8.7", "0.0.0.0", "::ffff:127.0.0.2", "::ffff:0.0.0.0"};
    struct host_cache cache = {0};
    struct ifaddrs *interfaces;
    for (size_t i = 0; i < COUNT(local); i++) {
        assert_true(address_is_of_hosts(parse(local[i]), "203.0.113.5\nlocalhost\n", &cache));
        assert_false(address_is_of_hosts(parse(local[i]), "203.0.113.5\n", &cache));
        assert_false(address_is_of_hosts(parse(local[i]), "", &cache));
    }
    assert_int_equal(getifaddrs(&interfaces), 0);
    for (const struct ifaddrs *i = interfaces; i != NULL; i = i->ifa_next)
        if (i->ifa_addr != NULL && i->ifa_addr->sa_family == AF_INET)
            assert_true(address_is_of_hosts(i->ifa_addr, "127.0.0.1\n", &cache));
    freeifaddrs(interfaces);
    host_cache_clear(&cache);
}

TEST(test_other_machine_matches_only_its_own_address)
{
    static const char hosts[] = "127.0.0.1\n203.0.113.5\n2001:db8::5\n";
    struct host_cache cache = {0};
    assert_true(address_is_of_hosts(parse("203.0.113.5"), hosts, &cache));
    assert_true(address_is_of_hosts(parse("64:ff9b::203.0.113.5"), hosts, &cache));
    assert_true(address_is_of_hosts(parse("2001:db8::5"), hosts, &cache));
    assert_false(address_is_of_hosts(parse("203.0.113.6"), hosts, &cache));
    host_cache_clear(&cache);
}
