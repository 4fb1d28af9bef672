/* Tests settings from the file, the environment and flags: values, precedence, and the message for each kind
 * of mistake. */
#include "node/app/frontends.h"
#include "node/config/config.h"
#include "node/config/identify.h"
#include "node/env/linux/production.h"
#include "proto/error.h"
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { ARGUMENTS_MAX = 16 };

struct load {
    struct node_config config;
    struct error error;
    int status;
};

/* Loads a configuration. Both `arguments` and `environment` are lists separated by '|'. */
static void load(struct load *l, const char *arguments, const char *environment)
{
    char flags[2048], variables[2048];
    char *argv[ARGUMENTS_MAX] = {(char *)(uintptr_t) "flotillad"}, *env[ARGUMENTS_MAX] = {NULL};
    int argc = 1, count = 0;
    snprintf(flags, sizeof(flags), "%s", arguments);
    snprintf(variables, sizeof(variables), "%s", environment);
    for (char *rest = flags, *item; rest != NULL && *rest != '\0' && (item = strsep(&rest, "|")) != NULL;)
        argv[argc++] = item;
    for (char *rest = variables, *item; rest != NULL && *rest != '\0' && (item = strsep(&rest, "|")) != NULL;)
        env[count++] = item;
    error_clear(&l->error);
    l->status = config_load(&l->config, &built_protocols, argc, argv, env, &l->error);
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("\"%s\" is not in: %s", part, text);
}

static void load_ok(struct load *l, const char *arguments, const char *environment)
{
    load(l, arguments, environment);
    if (l->status != 0)
        fail_msg("rejected: %s", l->error.message);
}

#define DOCUMENTATION GOLDEN_DIR "/../../docs/reference/configuration.md"
#define PEERS         "1@127.0.0.1:9292,2@127.0.0.1:9293,3@127.0.0.1:9294"

TEST(test_empty_configuration_uses_defaults)
{
    struct load l;
    load_ok(&l, "", "");
    assert_int_equal(l.config.node_id, 1);
    assert_string_equal(l.config.data_dir, "flotilla-data");
    assert_int_equal(*config_port(&l.config, "native"), 9192);
    assert_int_equal(l.config.peer_port, 9292);
    assert_int_equal(*config_port(&l.config, "http"), 9392);
    assert_string_equal(l.config.listen_host, "127.0.0.1");
    assert_string_equal(l.config.advertise_host, "127.0.0.1");
    assert_int_equal(l.config.heartbeat_ms, 100);
    assert_int_equal(l.config.connection_bytes, 8 << 20);
    assert_int_equal(l.config.log_level, LOG_INFO);
    assert_string_equal(l.config.cluster_id, ""); /* config_identify chooses it. */
}

TEST(test_flags_of_each_type_are_parsed)
{
    struct load l;
    load_ok(&l,
            "--node-id|2|--peers=" PEERS "|--heartbeat|20ms|--election-timeout|2s|--memory-bytes|512MiB|"
            "--connection-bytes=1048576|--log-level|debug|--rack|a b",
            "");
    assert_int_equal(l.config.node_id, 2);
    assert_int_equal(l.config.peer_count, 3);
    assert_string_equal(l.config.peers[2].host, "127.0.0.1");
    assert_int_equal(l.config.peers[2].port, 9294);
    assert_int_equal(l.config.peer_port, 9293); /* The port comes from the node's entry in peers. */
    assert_int_equal(l.config.heartbeat_ms, 20);
    assert_int_equal(l.config.election_timeout_ms, 2000);
    assert_int_equal(l.config.memory_bytes, 512 << 20);
    assert_int_equal(l.config.connection_bytes, 1 << 20);
    assert_int_equal(l.config.log_level, LOG_DEBUG);
    assert_string_equal(l.config.rack, "a b");
}

TEST(test_listen_and_advertise_hosts_are_derived_from_peer_list)
{
    struct load l;
    load_ok(&l, "--node-id|2|--peers|1@ten:9292,2@eleven:9292", "FLOTILLA_INSECURE=true");
    assert_string_equal(l.config.listen_host, "0.0.0.0");
    assert_string_equal(l.config.advertise_host, "eleven");
    load_ok(&l, "--node-id|2|--peers|1@[::1]:9292,2@[::1]:9293|--advertise-host|public", "");
    assert_string_equal(l.config.peers[0].host, "::1");
    assert_string_equal(l.config.advertise_host, "public");
    assert_string_equal(l.config.listen_host, "::1");
    load_ok(&l, "--node-id|2|--peers|1@[2001:db8::1]:9292,2@[2001:db8::2]:9292", "FLOTILLA_INSECURE=true");
    assert_string_equal(l.config.listen_host, "::");
}

/* Loads a configuration, and chooses its ids as for a new data directory. */
static void identify(struct load *l, const char *arguments)
{
    struct env *env = env_uv_create(0);
    load_ok(l, arguments, "FLOTILLA_DATA_DIR=/nonexistent");
    assert_int_equal(config_identify(env, &l->config, &l->error), 0);
    env_destroy(env);
}

TEST(test_cluster_id_is_derived_from_peer_list)
{
    struct load a, b, c;
    identify(&a, "--node-id|1|--peers|" PEERS);
    identify(&b, "--node-id|3|--peers|3@127.0.0.1:9294,1@127.0.0.1:9292,2@127.0.0.1:9293");
    identify(&c, "--node-id|1|--peers|1@127.0.0.1:9292,2@127.0.0.1:9293,3@127.0.0.1:9295");
    assert_string_equal(a.config.cluster_id, b.config.cluster_id);
    assert_int_equal(a.config.cluster_id[14], '5'); /* The cluster id is a version 5 UUID. */
    assert_string_not_equal(a.config.cluster_id, c.config.cluster_id);
    identify(&a, "--cluster-id|mine");
    assert_string_equal(a.config.cluster_id, "mine");
}

TEST(test_join_is_parsed_and_selects_the_hosts)
{
    struct load l;
    load_ok(&l, "--replaces|3", "FLOTILLA_JOIN=127.0.0.1:9292, [::1]:9293");
    assert_int_equal(l.config.join_count, 2);
    assert_string_equal(l.config.join[1].host, "::1");
    assert_int_equal(l.config.join[1].port, 9293);
    assert_int_equal(l.config.replaces, 3);
    assert_false(l.config.node_id_is_set);
    assert_string_equal(l.config.listen_host, "127.0.0.1");
    load_ok(&l, "--join|ten:9292|--advertise-host|eleven|--node-id|1", "FLOTILLA_INSECURE=true");
    assert_true(l.config.node_id_is_set);
    assert_string_equal(config_peer_bind_host(&l.config), "0.0.0.0");
    load_ok(&l, "--peers|1@ten:9292", "FLOTILLA_INSECURE=true");
    assert_string_equal(config_peer_bind_host(&l.config), "0.0.0.0");
    load_ok(&l, "--peers=|--join|localhost:9292", "FLOTILLA_PEERS=" PEERS);
    assert_int_equal(l.config.peer_count, 0);
}

static const struct {
    const char *arguments, *environment, *expected;
} mistakes[] = {
    {"--join|ten", "", "\"ten\" is not the address of a peer port"},
    {"--join|a:1,", "", "\"\" is not the address of a peer port"},
    {"--join|a:1,a:2,a:3,a:4,a:5,a:6,a:7,a:8", "", "more than 7 addresses"},
    {"--join|localhost:1|--peers|" PEERS, "", "join and peers exclude each other"},
    {"--join|ten:9292", "", "join needs advertise-host"},
    {"--join|localhost:1|--peer-port|0", "", "join needs a fixed peer-port"},
    {"--replaces|2", "", "replaces has no effect without join"},
    {"--nod-id|1", "", "unknown setting \"nod-id\"; did you mean \"node-id\"?"},
    {"--node_id|1", "", "did you mean \"node-id\"?"},
    {"--zzzzzzzzzz|1", "", "unknown setting \"zzzzzzzzzz\"; flotillad --help"},
    {"--client-port|99999", "", "client-port: 99999 is out of range; allowed: 0 to 65535"},
    {"--client-port|-1", "", "client-port: \"-1\" is not a whole number; allowed: 0 to 65535"},
    {"--client-port|12x", "", "\"12x\" is not a whole number"},
    {"--client-port", "", "--client-port needs a value"},
    {"--client-port|--http-port", "", "--client-port needs a value"},
    {"--node-id|0", "", "node-id: 0 is out of range; allowed: 1 to 65535"},
    {"--node-id|99999999999999999999", "", "is not a whole number"},
    {"--node-id|1|--node-id|2", "", "\"node-id\" is set twice"},
    {"--memory-bytes|1XB", "", "is not a size such as 64KiB or 16MiB"},
    {"--memory-bytes|1KiB", "", "memory-bytes: 1KiB is out of range; allowed: 64MiB to 1TiB"},
    {"--memory-bytes|99999999999999GiB", "", "is not a size"},
    {"--heartbeat|100", "", "\"100\" is not a duration such as 100ms or 10s"},
    {"--heartbeat|1h", "", "heartbeat: 1h is out of range; allowed: 5ms to 10s"},
    {"--heartbeat|400ms", "", "election-timeout (500ms) must be at least twice the heartbeat (400ms)"},
    {"--log-level|loud", "", "\"loud\" is not a log level; allowed: trace, debug, info, warn, error"},
    {"--data-dir=", "", "data-dir: the value has 0 characters"},
    {"--rack|a\nb", "", "control character"},
    {"--peers|1:9292", "", "\"1:9292\" is not a peer; use ID@HOST:PORT"},
    {"--peers|1@host", "", "is not a peer"},
    {"--peers|1@:9292", "", "is not a peer"},
    {"--peers|0@host:9292", "", "is not a peer"},
    {"--peers|1@host:0", "", "is not a peer"},
    {"--peers|1@a:1,", "", "\"\" is not a peer"},
    {"--peers|1@a:1,1@b:1", "", "node 1 is listed twice"},
    {"--peers|1@a:1,2@a:1", "", "nodes 1 and 2 have the same address a:1"},
    {"--peers|1@a:1,2@a:2,3@a:3,4@a:4,5@a:5,6@a:6,7@a:7,8@a:8", "", "more than 7 peers"},
    {"--node-id|4|--peers|" PEERS, "", "node-id 4 is not in peers"},
    {"--client-port|5000|--http-port|5000", "", "client-port and http-port both use port 5000"},
    {"--client-port|9092", "", "client-port and kafka-port both use port 9092"},
    {"--client-port|9292", "", "client-port and peer-port both use port 9292"},
    {"--advertise-host|example.org:9092", "", "advertise-host: \"example.org:9092\" contains a port"},
    {"--advertise-host|[::1]:9092", "", "contains a port"},
    {"--advertise-host|PLAINTEXT://example.org", "", "contains a scheme; remove"},
    {"", "FLOTILLA_ADVERTISE_HOST=tcp://example.org", "contains a scheme; remove"},
    {"--advertise-host|a,b", "", "is not a host name or an IP address"},
    {"--advertise-host|[0:0::0]", "", "to which no client can connect"},
    {"--listen-host|0.0.0.0:9092", "", "listen-host: \"0.0.0.0:9092\" contains a port"},
    {"--peers|1@tcp://host:9292", "", "is not a peer"},
    {"--listeners|host:9192", "", "is not a listener; use NAME=PROTOCOL://HOST:PORT"},
    {"--listeners|PLAINTEXT://:9092", "",
     "protocol \"PLAINTEXT\" is not supported; allowed: native, http, kafka, amqp"},
    {"--listeners|native://:1?security=ssl", "",
     "security \"ssl\" is not supported; allowed: plaintext, tls, mtls"},
    {"--listeners|native://:1?advertize=a", "", "key \"advertize\" is not supported; allowed: name, "},
    {"--listeners|native://:1?a:1", "", "\"a:1\" is not KEY=VALUE"},
    {"--listeners|native://:1?advertise=a&advertise=b", "", "\"advertise\" is set twice"},
    {"--listeners|In=native://:1", "", "\"In\" is not a listener name; use 1 to 31 lower-case"},
    {"--listeners|=native://:1", "", "\"\" is not a listener name"},
    {"--listeners|abcdefghijklmnopqrstuvwxyz123456=native://:1", "", "is not a listener name"},
    {"--listeners|native://host", "", "listener \"default\" has no port to bind"},
    {"--listeners|native://:0", "", "\":0\" has an invalid port; use a number from 1 to 65535"},
    {"--listeners|native://:65536", "", "has an invalid port"},
    {"--listeners|native://:1?advertise=a:0", "", "\"a:0\" has an invalid port"},
    {"--listeners|native://::1:9192", "", "write an IPv6 address in brackets"},
    {"--listeners|native://[::1:9192", "", "write an IPv6 address in brackets"},
    {"--listeners|native://:1?advertise=http://a:1", "", "contains a scheme"},
    {"--listeners|native://:1?advertise=0.0.0.0:1", "", "cannot connect to the wildcard address 0.0.0.0"},
    {"--listeners|native://:1?advertise=[::]", "", "cannot connect to the wildcard address ::"},
    {"--listeners|a=native://:1,a=native://:2", "", "two native listeners are named \"a\""},
    {"--listeners|native://:1,b=kafka://:1", "",
     "native listener \"default\" and kafka listener \"b\" both use port 1"},
    {"--listeners|native://10.0.0.1:1,kafka://[::]:1", "", "both use port 1"},
    {"--listeners|native://:9292", "", "native listener \"default\" and peer-port both use port 9292"},
    {"--listeners|native://:1,b=native://:2?advertise=:1", "", "both advertise 127.0.0.1:1"},
    {"--listeners|kafka://:9092", "", "listeners has no native listener"},
    {"--listeners|native://:1", "FLOTILLA_KAFKA_PORT=9092", "kafka-port has no effect when listeners is set"},
    {"start", "", "unexpected argument \"start\""},
    {"--", "", "unexpected argument \"--\""},
    {"", "FLOTILLA_NODE_IDD=1",
     "the environment's FLOTILLA_NODE_IDD: unknown setting \"node-idd\"; did you mean \"node-id\"?"},
    {"", "FLOTILLA_CLIENT_PORT=x",
     "the environment's FLOTILLA_CLIENT_PORT: client-port: \"x\" is not a whole number"},
    {"--config|/nonexistent/flotilla.yaml", "",
     "can't read the configuration file /nonexistent/flotilla.yaml: No such file"},
    {"--config|/tmp", "", "/tmp"},
    {"--config|a|--config|b", "", "\"config\" is set twice"},
};

TEST(test_invalid_settings_are_rejected_with_a_reason)
{
    for (size_t i = 0; i < sizeof(mistakes) / sizeof(mistakes[0]); i++) {
        struct load l;
        load(&l, mistakes[i].arguments, mistakes[i].environment);
        if (l.status != ERR_INVALID_CONFIG)
            fail_msg("accepted: %s %s", mistakes[i].arguments, mistakes[i].environment);
        assert_contains(l.error.message, mistakes[i].expected);
    }
}

TEST(test_unrelated_environment_variables_are_ignored)
{
    struct load l;
    load_ok(
        &l, "",
        "FLOTILLA_BOOTSTRAP=localhost:9192|FLOTILLA_PORT=tcp://10.0.0.1:9192|FLOTILLA_SERVICE_HOST=10.0.0.1|"
        "FLOTILLA_CLIENT_PORT=tcp://10.0.0.1:9192|FLOTILLA_CLIENT_PORT_9192_TCP_ADDR=10.0.0.1|HOME=/|BROKEN");
    assert_int_equal(*config_port(&l.config, "native"), 9192);
}

/* ---- configuration file ---- */

static void with_file(struct load *l, const char *text, const char *flags, const char *environment)
{
    char path[] = "/tmp/flotilla-config-XXXXXX", arguments[1024];
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
    snprintf(arguments, sizeof(arguments), "--config|%s%s%s", path, flags[0] != '\0' ? "|" : "", flags);
    load(l, arguments, environment);
    unlink(path);
}

TEST(test_yaml_file_is_parsed)
{
    struct load l;
    with_file(&l,
              "# a node\nnode-id: 2\npeers:\n  - 1@127.0.0.1:9292\n  - 2@127.0.0.1:9293\nlog-level: warn\n"
              "heartbeat: 50ms\nrack: \"r 1\"\n",
              "", "");
    assert_string_equal(l.error.message, "");
    assert_int_equal(l.config.node_id, 2);
    assert_int_equal(l.config.peer_count, 2);
    assert_int_equal(l.config.log_level, LOG_WARN);
    assert_int_equal(l.config.heartbeat_ms, 50);
    assert_string_equal(l.config.rack, "r 1");
    with_file(&l, "", "", "");
    assert_int_equal(l.status, 0);
}

TEST(test_flags_override_environment_which_overrides_file)
{
    struct load l;
    const char *file = "client-port: 1001\nhttp-port: 1002\nlog-level: warn\n";
    with_file(&l, file, "--client-port|3001", "FLOTILLA_CLIENT_PORT=2001|FLOTILLA_HTTP_PORT=2002");
    assert_string_equal(l.error.message, "");
    assert_int_equal(*config_port(&l.config, "native"), 3001);
    assert_int_equal(*config_port(&l.config, "http"), 2002);
    assert_int_equal(l.config.log_level, LOG_WARN);
}

static const struct {
    const char *text, *expected;
} bad_files[] = {
    {"node-id: 1\nnod-id: 2\n", " line 2: unknown setting \"nod-id\"; did you mean \"node-id\"?"},
    {"\n\nclient-port: x\n", " line 3: client-port: \"x\" is not a whole number"},
    {"node-id: 1\nnode-id: 1\n", " line 2: \"node-id\" is set twice"},
    {"node:\n  id: 1\n", " line 2: \"node\" must be a single value or a list, not a nested block"},
    {"- 1\n- 2\n", " line 1: expected lines of the form"},
    {"just text\n", " line 1: expected lines of the form"},
    {"node-id: [1\n", " line "},
    {"node-id: \"1\n", " line "},
    {"rack: \tx: y: z\n\t\n", " line "},
    {"peers:\n  - [1]\n", " line 2: a list may hold plain values only"},
    {"listeners:\n  - protocol: native\n    bind: :1\n    security: ssl\n",
     " line 4: listeners: security \"ssl\" is not supported"},
    {"listeners:\n  - native://:1\n  - name: a\n    bind: :2\n",
     " line 3: listeners: listener \"a\" has no protocol"},
    {"listeners:\n  - native://:1\n  - native://:2\n", " line 3: listeners: two native listeners"},
    {"listeners:\n  - bind: [a]\n", " line 2: listeners: expected \"key: value\""},
    {"listeners:\n  - [a]\n", " line 2: listeners: expected the keys"},
    {"listeners: []\nlisteners: []\n", " line 2: \"listeners\" is set twice"},
    {"? [a]\n: b\n", " line 1: expected \"setting: value\""},
    {"\x01\x02", " line "},
};

TEST(test_invalid_file_is_rejected_with_line_number)
{
    for (size_t i = 0; i < sizeof(bad_files) / sizeof(bad_files[0]); i++) {
        struct load l;
        with_file(&l, bad_files[i].text, "", "");
        if (l.status != ERR_INVALID_CONFIG)
            fail_msg("accepted: %s", bad_files[i].text);
        assert_contains(l.error.message, bad_files[i].expected);
    }
}

/* ---- listeners ---- */

/* Compares the resolved listeners with lines of the form "NAME PROTOCOL BIND ADVERTISED". */
static void assert_listeners(const struct load *l, const char *expected)
{
    struct listener_list list;
    char text[4096] = "", bind[ADDRESS_TEXT_SIZE], advertised[ADDRESS_TEXT_SIZE];
    assert_string_equal(l->error.message, "");
    config_listeners(&l->config, &list);
    for (unsigned i = 0; i < list.count; i++) {
        const struct listener_config *item = &list.items[i];
        const struct endpoint *e = &item->advertised;
        size_t used = strlen(text);
        snprintf(text + used, sizeof(text) - used, "%s %s %s %s%s\n", e->name, e->protocol,
                 address_format(item->bind.host, item->bind.port, bind),
                 address_format(e->address.host, e->address.port, advertised),
                 item->advertises_local_address ? " local" : "");
    }
    assert_string_equal(text, expected);
}

TEST(test_listeners_default_to_port_settings)
{
    struct load l;
    load(&l, "--listen-host|::|--advertise-host|[2001:db8::1]|--kafka-port|0|--insecure|true",
         "FLOTILLA_LISTENERS=");
    assert_listeners(&l, "default native [::]:9192 [2001:db8::1]:9192\n"
                         "default http [::]:9392 [2001:db8::1]:9392\n"
                         "default kafka [::]:0 [2001:db8::1]:0\n"
                         "default amqp [::]:5672 [2001:db8::1]:5672\n");
}

TEST(test_omitted_parts_of_listener_get_defaults)
{
    struct load l;
    load(&l, "--peers|1@one:9292,2@two:9292|--insecure|true",
         "FLOTILLA_LISTENERS=native://:1, a=native://10.0.0.1:2\n b=native://10.0.0.2:2?advertise=:3,"
         "a=kafka://[::]:4?advertise=example.org&security=plaintext,http://"
         "[fe80::1%eth0]:5?advertise=[::1]:6");
    assert_listeners(&l, "default native 0.0.0.0:1 one:1\n"
                         "a native 10.0.0.1:2 10.0.0.1:2\n"
                         "b native 10.0.0.2:2 10.0.0.2:3\n"
                         "a kafka [::]:4 example.org:4\n"
                         "default http [fe80::1%eth0]:5 [::1]:6\n");
}

TEST(test_wildcard_listener_is_marked_local_if_it_advertises_no_host)
{
    struct load l;
    load(&l, "--listeners|native://:1,kafka://0.0.0.0:2,a=kafka://0.0.0.0:3?advertise=localhost",
         "FLOTILLA_INSECURE=true");
    assert_listeners(&l, "default native 127.0.0.1:1 127.0.0.1:1\n"
                         "default kafka 0.0.0.0:2 127.0.0.1:2 local\n"
                         "a kafka 0.0.0.0:3 localhost:3\n");
}

TEST(test_listeners_in_the_file_are_replaced_by_the_environment)
{
    struct load l;
    const char *file = "listeners:\n  - native://:1\n  - {protocol: http, bind: \"[::1]:2\"}\n"
                       "  - name: outside\n    protocol: kafka\n    bind: 0.0.0.0:3\n"
                       "    advertise: example.org:4\n    security: plaintext\nrack: r\ninsecure: true\n";
    with_file(&l, file, "", "");
    assert_listeners(&l, "default native 127.0.0.1:1 127.0.0.1:1\n"
                         "default http [::1]:2 [::1]:2\n"
                         "outside kafka 0.0.0.0:3 example.org:4\n");
    assert_string_equal(l.config.rack, "r");
    with_file(&l, file, "", "FLOTILLA_LISTENERS=native://:5");
    assert_listeners(&l, "default native 127.0.0.1:5 127.0.0.1:5\n");
}

TEST(test_listeners_over_the_limit_are_rejected)
{
    struct load l;
    char flags[1024] = "--listeners|";
    for (unsigned count = 1; count <= LISTENERS_MAX + 1; count++) {
        size_t used = strlen(flags);
        snprintf(flags + used, sizeof(flags) - used, "n%u=native://:%u,", count, count);
        load(&l, flags, "");
        assert_int_equal(l.status, count <= LISTENERS_MAX ? 0 : ERR_INVALID_CONFIG);
    }
    assert_contains(l.error.message, "at most 24 listeners");
}

/* ---- security ---- */

#define REMOTE      "--peers=1@ten:9292,2@eleven:9292|"
#define PEER_FILES  "--peer-cert-file=c|--peer-key-file=k|--peer-ca-file=ca|"
#define PEER_SECRET "--peer-secret-file=s|"
#define TLS_FILES   "--tls-cert-file=c|--tls-key-file=k|"
#define ADMIN       "--super-users=admin|"
#define OAUTH       "--oauth-issuer=i|--oauth-audience=a|--oauth-jwks-url=u|"

struct security_case {
    const char *arguments, *reason;
};

static void assert_rejected(const struct security_case *c, struct load *l)
{
    load(l, c->arguments, "");
    if (l->status != ERR_INVALID_CONFIG)
        fail_msg("accepted: %s", c->arguments);
    assert_contains(l->error.message, c->reason);
}

TEST(test_security_defaults_are_strict_once_credentials_are_set)
{
    struct load l;
    struct listener_list list;
    load_ok(&l, "", "");
    assert_int_equal(l.config.security.peer_security, PEER_SECURITY_OFF);
    assert_int_equal(l.config.security.access_control, ACCESS_OFF);
    load_ok(&l, REMOTE PEER_FILES TLS_FILES ADMIN "--management-port=15672", "");
    assert_int_equal(l.config.security.peer_security, PEER_SECURITY_REQUIRE);
    assert_int_equal(l.config.security.access_control, ACCESS_ENFORCE);
    for (unsigned i = 0; i < built_protocols.count; i++)
        l.config.ports[i] = built_protocols.items[i]->usual_port;
    config_listeners(&l.config, &list);
    for (unsigned i = 0; i < built_protocols.count; i++)
        assert_int_equal(list.items[i].advertised.security, LISTENER_TLS);
    load_ok(&l,
            REMOTE PEER_SECRET TLS_FILES ADMIN
            "--listeners=native://:1,http://127.0.0.1:2?security=plaintext",
            "");
    assert_int_equal(l.config.security.peer_security, PEER_SECURITY_REQUIRE);
    config_listeners(&l.config, &list);
    assert_int_equal(list.items[0].advertised.security, LISTENER_TLS);
    assert_int_equal(list.items[1].advertised.security, LISTENER_PLAINTEXT);
}

TEST(test_explicit_security_values_are_kept_when_completed_again)
{
    struct load l;
    load_ok(&l, PEER_SECRET TLS_FILES "--peer-security=accept|--access-control=off", "");
    assert_int_equal(config_complete(&l.config, &l.error), 0);
    assert_int_equal(l.config.security.peer_security, PEER_SECURITY_ACCEPT);
    assert_int_equal(l.config.security.access_control, ACCESS_OFF);
}

/* Lesson: a broker accepted a TLS setting for its peer port and ignored it, so the port stayed open. */
TEST(test_partial_or_ineffective_security_settings_are_rejected)
{
    static const struct security_case cases[] = {
        {"--peer-security=on", "allowed: off, accept, prefer, require"},
        {"--peer-security=accept", "peer-security needs peer-secret-file"},
        {PEER_SECRET "--peer-security=off", "peer-security is off"},
        {PEER_FILES "--peer-security=off", "peer-security is off"},
        {PEER_SECRET "--peer-ca-file=ca", "peer-ca-file needs peer-cert-file"},
        {"--peer-cert-file=c|--peer-ca-file=ca", "needs peer-key-file"},
        {"--peer-cert-file=c|--peer-key-file=k", "needs peer-ca-file"},
        {"--peer-key-file=k", "peer-key-file needs peer-cert-file"},
        {"--peer-ca-file=ca", "peer-ca-file needs peer-cert-file"},
        {"--tls-cert-file=c", "needs tls-key-file"},
        {"--tls-key-file=k", "tls-key-file needs tls-cert-file"},
        {"--listeners=native://:1?security=tls", "security tls or mtls needs tls-cert-file"},
        {"--tls-client-ca-file=ca", "tls-client-ca-file needs tls-cert-file"},
        {TLS_FILES ADMIN "--listeners=native://:1?security=plaintext", "tls-cert-file has no effect"},
        {TLS_FILES ADMIN "--listeners=native://:1?security=mtls", "mtls needs tls-client-ca-file"},
        {TLS_FILES ADMIN "--tls-client-user=san-dns", "tls-client-user has no effect"},
        {TLS_FILES "--access-control=off|--tls-client-ca-file=ca", "tls-client-ca-file has no effect"},
        {TLS_FILES ADMIN "--crl-file=crl", "crl-file has no effect"},
        {ADMIN "--oauth-issuer=i|--oauth-jwks-url=u", "needs oauth-audience"},
        {ADMIN "--oauth-issuer=i|--oauth-audience=a", "needs oauth-jwks-url"},
        {ADMIN "--oauth-audience=a", "without oauth-issuer"},
        {ADMIN "--oauth-jwks-url=u", "without oauth-issuer"},
        {ADMIN "--oauth-ca-file=ca", "without oauth-issuer"},
        {ADMIN "--oauth-client-id=c", "without oauth-issuer"},
        {ADMIN "--oauth-issuer=i|--oauth-audience=a|--oauth-client-secret-file=s", "without oauth-client-id"},
        {ADMIN "--oauth-user-claim=email", "without oauth-issuer"},
        {ADMIN OAUTH "--oauth-roles-separator=,", "without oauth-roles-claim"},
        {ADMIN "--oauth-user-prefix=p", "without oauth-issuer"},
        {TLS_FILES, "super-users is empty"},
        {OAUTH, "super-users is empty"},
        {"--initial-users-file=u", "super-users is empty"},
        {"--super-users= ;", "super-users is empty"},
        {"--super-users=admin; root", "space"},
        {"--super-users=admin ;root", "space"},
        {"--super-users=root;User:admin", "without the prefix User:"},
        {"--super-users=*", "no wildcard"},
        {ADMIN "--access-control=off", "super-users has no effect"},
        {OAUTH "--access-control=off", "oauth-issuer has no effect"},
        {"--initial-users-file=u|--access-control=off", "initial-users-file has no effect"},
        {"--session-lifetime=1h", "session-lifetime has no effect"},
        {"--audit-log-file=a", "audit-log-file has no effect while"},
        {ADMIN "--audit-log=false|--audit-log-file=a", "because audit-log is false"},
        {"--audit-log-destinations=topic", "audit-log-destinations has no effect while"},
        {ADMIN "--audit-log-destinations=file,kafka", "one or more of file, syslog, topic"},
        {ADMIN "--audit-log=false|--audit-log-destinations=syslog", "because audit-log is false"},
        {ADMIN "--audit-log-destinations=syslog, topic|--audit-log-file=a", "add file to"},
        {ADMIN "--audit-syslog-format=rfc5424", "add syslog to"},
    };
    struct load l;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_rejected(&cases[i], &l);
}

/* Lesson: a configuration that secured only a part of a broker left the rest open, without any notice. */
TEST(test_port_off_loopback_needs_full_security_or_insecure)
{
    static const struct security_case cases[] = {
        {REMOTE, "peer-port binds 0.0.0.0 without peer-security: require"},
        {REMOTE TLS_FILES ADMIN, "peer-port binds"},
        {REMOTE TLS_FILES ADMIN PEER_SECRET "--peer-security=prefer", "peer-port binds"},
        {REMOTE PEER_SECRET, "client-port binds 0.0.0.0 without TLS and access-control: enforce"},
        {REMOTE PEER_SECRET ADMIN, "client-port binds 0.0.0.0 without TLS,"},
        {REMOTE PEER_SECRET TLS_FILES "--access-control=permissive", "without access-control: enforce"},
        {TLS_FILES ADMIN "--listeners=native://:1,a=http://10.0.0.1:2?security=plaintext",
         "http listener \"a\" binds 10.0.0.1"},
        {"--peers=1@127.0.0.1:1,2@127.example.org:1", "peer-port binds 0.0.0.0"},
        {"--listen-host=127.example.org", "binds 127.example.org"},
        {"--listen-host=127.0.0.1.example.org", "binds 127.0.0.1.example.org"},
        {"--listen-host=localhost.example.org", "binds localhost.example.org"},
        {"--listen-host=0", "binds 0 "},
        {"--listen-host=::", "binds :: "},
        {"--listen-host=::ffff:0.0.0.0", "binds ::ffff:0.0.0.0"},
        {"--listen-host=::ffff:10.0.0.127", "binds ::ffff:10.0.0.127"},
        {"--listen-host=::127.0.0.1", "binds ::127.0.0.1"},
    };
    struct load l;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_rejected(&cases[i], &l);
        assert_contains(l.error.message, "`insecure: true`");
        assert_contains(l.error.message, "`flotilla init`");
        load_ok(&l, cases[i].arguments, "FLOTILLA_INSECURE=true");
    }
}

TEST(test_node_on_loopback_may_be_open)
{
    static const char *const hosts[] = {"127.0.0.1", "127.3.2.1",        "127.1",    "::1",
                                        "0:0::1",    "::ffff:127.0.0.1", "localhost"};
    struct load l;
    for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
        char flags[128];
        snprintf(flags, sizeof(flags), "--peers=" PEERS "|--listen-host=%s", hosts[i]);
        load_ok(&l, flags, "");
    }
}

TEST(test_peer_port_binds_loopback_on_single_node_without_credentials)
{
    struct load l;
    load_ok(&l, TLS_FILES ADMIN "--listen-host=0.0.0.0", "");
    assert_string_equal(config_peer_bind_host(&l.config), "127.0.0.1");
    load_ok(&l, TLS_FILES ADMIN PEER_SECRET "--listen-host=0.0.0.0", "");
    assert_string_equal(config_peer_bind_host(&l.config), "0.0.0.0");
}

TEST(test_security_paths_in_a_file_are_relative_to_that_file)
{
    struct load l;
    with_file(&l, "tls-cert-file: keys/c\ntls-key-file: /k\nsuper-users: [admin, \"CN=a,O=b\"]\n", "",
              "FLOTILLA_PEER_SECRET_FILE=s");
    assert_int_equal(l.status, 0);
    assert_string_equal(l.config.security.tls_cert_file, "/tmp/keys/c");
    assert_string_equal(l.config.security.tls_key_file, "/k");
    assert_string_equal(l.config.security.peer_secret_file, "s");
    assert_string_equal(l.config.security.super_users, "admin;CN=a,O=b");
}

TEST(test_security_error_names_the_configuration_file)
{
    struct load l;
    with_file(&l, "tls-key-file: k\n", "", "");
    assert_int_equal(l.status, ERR_INVALID_CONFIG);
    assert_memory_equal(l.error.message, "/tmp/", strlen("/tmp/"));
    assert_contains(l.error.message, ": tls-key-file needs tls-cert-file");
}

TEST(test_credential_variables_of_the_tool_are_ignored)
{
    struct load l;
    load_ok(&l, "",
            "FLOTILLA_CA_FILE=a|FLOTILLA_USER=b|FLOTILLA_PASSWORD_FILE=c|FLOTILLA_CERT_FILE=d|FLOTILLA_KEY_"
            "FILE=e|"
            "FLOTILLA_TOKEN_FILE=f|FLOTILLA_MECHANISM=g|FLOTILLA_CONTEXT=h|FLOTILLA_SERVER_NAME=i");
    assert_int_equal(l.config.security.access_control, ACCESS_OFF);
}

/* ---- generated text ---- */

static char *printed(void (*print)(const struct protocol_list *protocols, int fd))
{
    FILE *file = tmpfile();
    assert_non_null(file);
    print(&built_protocols, fileno(file));
    long size = lseek(fileno(file), 0, SEEK_END);
    char *text = calloc(1, (size_t)size + 1);
    assert_int_equal(pread(fileno(file), text, (size_t)size, 0), size);
    fclose(file);
    return text;
}

TEST(test_protocol_that_is_not_built_is_rejected_with_advice)
{
    static struct node_config config;
    const struct protocol_list protocols = {{built_protocols.items[0]}, 1, {"kafka"}};
    struct error error;
    char *flags[] = {"--kafka-port=1", "--listeners=native://:1,kafka://:2"};
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        char *argv[] = {"flotillad", flags[i]};
        assert_int_equal(config_load(&config, &protocols, 2, argv, NULL, &error), ERR_INVALID_CONFIG);
        assert_contains(error.message, "built without the protocol kafka");
        assert_contains(error.message, "FLOTILLA_PROTOCOLS");
    }
}

TEST(test_port_setting_of_each_protocol_defines_its_listener)
{
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const struct protocol *p = built_protocols.items[i];
        struct load l;
        struct listener_list list;
        char flag[64];
        load_ok(&l, "", "");
        config_listeners(&l.config, &list);
        assert_int_equal(listener_list_first(&list, p->name) != NULL, p->is_default);
        snprintf(flag, sizeof(flag), "--%s-port=77", i == 0 ? "client" : p->name);
        load_ok(&l, flag, "");
        config_listeners(&l.config, &list);
        assert_int_equal(listener_list_first(&list, p->name)->bind.port, 77);
        assert_true(p->title != NULL && p->url.prefix != NULL && p->url.tls_prefix != NULL);
        for (unsigned k = 0; k < i; k++)
            assert_int_not_equal(built_protocols.items[k]->usual_port, p->usual_port);
    }
}

TEST(test_printed_defaults_are_a_valid_file)
{
    struct load l;
    char *text = printed(config_print_defaults);
    with_file(&l, text, "", "");
    free(text);
    assert_string_equal(l.error.message, "");
    assert_int_equal(*config_port(&l.config, "native"), 9192);
}

TEST(test_help_lists_settings_and_examples)
{
    char *text = printed(config_print_full_help);
    assert_contains(text, "--node-id");
    assert_contains(text, "--flush-threads");
    assert_contains(text, "three nodes");
    free(text);
}

TEST(test_documentation_matches_settings_table)
{
    if (built_protocols.omitted[0] != NULL)
        skip(); /* The page describes a build with all protocols. */
    FILE *file = fopen(DOCUMENTATION, "re");
    assert_non_null(file);
    static char page[65536];
    size_t size = fread(page, 1, sizeof(page) - 1, file);
    page[size] = '\0';
    fclose(file);
    char *text = printed(config_print_table);
    if (strcmp(text, page) != 0)
        fail_msg("docs/reference/configuration.md is out of date; regenerate it with: unit_config_config "
                 "--write");
    free(text);
}

TEST(test_help_and_version_flags_take_no_value)
{
    struct load l;
    load_ok(&l, "--help", "");
    assert_true(l.config.help);
    load_ok(&l, "-V", "");
    assert_true(l.config.version);
    load(&l, "--help=yes", "");
    assert_int_equal(l.status, ERR_INVALID_CONFIG);
}

int main(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "--write") == 0) {
        int fd = open(DOCUMENTATION, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
        config_print_table(&built_protocols, fd);
        return close(fd);
    }
    return test_main(argc, argv);
}
