/* Tests connecting by host name through the public API. The connect timeout applies to each address and
 * excludes the name lookup. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/include/flotilla.h"
#include "tests/unit/client/helper_server.h"
#include "tests/unit/fake_resolver.h"
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum { WAIT_MS = 20000, SHORT_WAIT_MS = 600 };

static struct server *server;
static char error[600];

static int set_up(void **)
{
    server = server_start(1);
    fake_resolver.slow_lookups = 0;
    return 0;
}

static int tear_down(void **)
{
    server_stop(server);
    return 0;
}

GROUP_FIXTURE(fake_resolver_set_up, fake_resolver_tear_down);
TEST_FIXTURE(set_up, tear_down);

/* Creates a client that bootstraps from `first` and then from `host` with a node's port. `first` is "" or an
 * address list with a trailing comma. */
static struct flotilla_client *create_client(const char *first, const char *host)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char bootstrap[200];

    snprintf(bootstrap, sizeof(bootstrap), "%s%s:%d", first, host,
             atoi(strchr(server_bootstrap(server), ':') + 1));
    assert_int_equal(flotilla_options_set(options, "connect.timeout.ms", "100", error, sizeof(error)), 0);
    assert_int_equal(flotilla_client_create(&client, bootstrap, options, error, sizeof(error)), 0);
    flotilla_options_destroy(options);
    return client;
}

static int call(struct flotilla_client *client, int timeout_ms)
{
    int64_t offset;

    return flotilla_offset_list(client, "orders", 0, FLOTILLA_OFFSET_END, timeout_ms, &offset, error,
                                sizeof(error));
}

TEST(test_client_connects_when_name_lookup_outlasts_connect_timeout)
{
    struct flotilla_client *client = create_client("", "slow");

    assert_int_not_equal(call(client, SHORT_WAIT_MS), 0);
    assert_non_null(strstr(error, "name resolution"));
    fake_resolver_release(1);
    assert_int_equal(call(client, WAIT_MS), 0);
    assert_int_equal(fake_resolver.slow_lookups, 1);
    flotilla_client_destroy(client);
}

TEST(test_client_uses_second_address_when_first_does_not_respond)
{
    struct flotilla_client *client = create_client("", "two");

    assert_int_equal(call(client, WAIT_MS), 0);
    flotilla_client_destroy(client);
}

/* The client must reset the connection. After an orderly close the kernel keeps retransmitting, so an old
 * offset commit could arrive after a network partition heals and overwrite newer commits. */
TEST(test_connection_is_reset_when_node_does_not_respond)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(address);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct flotilla_client *client;
    char bootstrap[32], request[256];
    ssize_t received;

    assert_int_equal(bind(listener, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(listener, 8), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &size), 0);
    snprintf(bootstrap, sizeof(bootstrap), "127.0.0.1:%d", ntohs(address.sin_port));
    assert_int_equal(flotilla_client_create(&client, bootstrap, NULL, error, sizeof(error)), 0);
    assert_int_not_equal(call(client, SHORT_WAIT_MS), 0);

    int connection = accept(listener, NULL, NULL);
    while ((received = read(connection, request, sizeof(request))) > 0) {
    }
    assert_int_equal(received, -1);
    assert_int_equal(errno, ECONNRESET);
    flotilla_client_destroy(client);
    close(connection);
    close(listener);
}

TEST(test_slow_lookups_delay_neither_other_names_nor_shutdown)
{
    struct flotilla_client *client =
        create_client("slow:1,slow:2,slow:3,slow:4,slow:5,slow:6,slow:7,slow:8,", "fast");

    assert_int_equal(call(client, WAIT_MS), 0);
    flotilla_client_destroy(client);
    fake_resolver_release(8);
}
