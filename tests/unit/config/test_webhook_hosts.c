/* Tests the two checks of a webhook's target: of its URL, and of the address that the host resolves to. */
#include "node/config/webhook_hosts.h"
#include "node/env/http/public_address.h"
#include <netdb.h>
#include <stdint.h>

#include "tests/runner/c_test.h"

#define FOR_EACH_TEXT(text, ...)                                                                             \
    for (const char *const *text = (const char *const[]){__VA_ARGS__, NULL}; *text != NULL; text++)

static const char hosts[] = "good.test, *.wild.test,own.wild.test,10.0.0.7:8080,[::1]:*";

TEST(test_listed_host_is_allowed)
{
    struct url_verdict v;
    FOR_EACH_TEXT (url, "https://good.test", "http://GOOD.test:80/a?b=%20&c=@d", "https://own.wild.test/",
                   "http://10.0.0.7:8080?x", "http://[::1]:9/")
        if (!webhook_hosts_allow(hosts, *url, &v, NULL) || v.needs_public_address)
            fail_msg("%s", *url);
    assert_true(webhook_hosts_allow(hosts, "https://a.b.wild.test/", &v, NULL) && v.needs_public_address);
    assert_true(webhook_hosts_allow("*", "http://2130706433/", &v, NULL) && v.needs_public_address);
    assert_false(webhook_hosts_allow("", "https://good.test", &v, NULL));
}

TEST(test_other_or_ambiguous_url_is_rejected)
{
    struct url_verdict v;
    FOR_EACH_TEXT (
        url, "", "good.test", "file://good.test/", "http:///good.test", "http://good.test:22/",
        "http://good.test:65616/", "http://good.test:/", "http://10.0.0.7/", "http://good.test.evil.test/",
        "http://notgood.test/", "http://wild.test/", "http://evilwild.test/", "http://good.test@evil.test/",
        "http://good.test:80@evil.test/", "http://good.test\\@evil.test/", "http://good.test#@evil.test/",
        "http://evil.test?.wild.test", "http://evil.test%00.wild.test/", "http://good.test/ HTTP/1.1",
        "http://good.test/\r\nHost:x", "http://[::1", "http://[::1%25lo]/") {
        struct error error = {0};
        if (webhook_hosts_allow(hosts, *url, &v, &error) || error.message[0] == '\0')
            fail_msg("%s", *url);
    }
}

TEST(test_malformed_list_is_rejected)
{
    struct error error;
    assert_int_equal(webhook_hosts_validate(hosts, &error), 0);
    FOR_EACH_TEXT (list, "https://a.test", "a.test/x", "a,*b.test", "a.*", ".a.test", ":80", "a:0", "a:1:*",
                   "::1")
        if (webhook_hosts_validate(*list, &error) == 0)
            fail_msg("%s", *list);
}

static void expect_public(const char *host, bool expected)
{
    struct addrinfo *info;
    assert_int_equal(getaddrinfo(host, NULL, &(struct addrinfo){.ai_flags = AI_NUMERICHOST}, &info), 0);
    if (address_is_public(info->ai_addr) != expected)
        fail_msg("%s", host);
    freeaddrinfo(info);
}

TEST(test_internal_address_is_not_public)
{
    FOR_EACH_TEXT (host, "0.0.0.0", "127.9.9.9", "10.1.2.3", "172.31.255.255", "192.168.0.1",
                   "169.254.169.254", "100.100.100.200", "255.255.255.255", "::", "::1", "::ffff:127.0.0.1",
                   "64:ff9b::a00:1", "2002:a00:1::", "fd00:ec2::254", "fe80::1")
        expect_public(*host, false);
    FOR_EACH_TEXT (host, "1.1.1.1", "172.32.0.0", "100.128.0.0", "223.255.255.255", "2001:4860::1")
        expect_public(*host, true);
}
