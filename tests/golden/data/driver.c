/* The commands for hosts, disks and the bucket; see driver.h. */
#include "tests/golden/data/driver.h"
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/base/feature_level.h"
#include "node/bucket/envelope.h"
#include "node/cluster/common/cluster_op.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/env_ops.h"
#include "node/queue/dedup/recent_ids.h"
#include "proto/util/units.h"
#include "tests/golden/data/observer.h"
#include "tests/sim/env/sim_bucket.h"
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

enum { FLAGS_MAX = 64, PATIENCE_S = 60 };

_Static_assert(ID_CHUNK_IDS == 16384, "files depend on this size, and the golden sets have reduced chunks");

struct local_nodes nodes;
static struct sim_bucket *bucket;

const char *text_argument(const json_t *arguments, const char *name)
{
    return json_string_value(json_object_get(arguments, name));
}

unsigned number_argument(const json_t *arguments, const char *name)
{
    return (unsigned)json_integer_value(json_object_get(arguments, name));
}

struct bytes bytes_argument(const json_t *arguments, const char *name)
{
    struct bytes out = {0};
    const size_t size = json_string_length(json_object_get(arguments, name)) / 2;
    if (size > 0)
        ASSERT(sodium_hex2bin(bytes_extend(&out, size), size, text_argument(arguments, name), 2 * size, NULL,
                              NULL, NULL) == 0);
    return out;
}

json_t *hex_string(const void *data, size_t size)
{
    char *text = malloc(2 * size + 1);
    json_t *string = json_string_nocheck(sodium_bin2hex(text, 2 * size + 1, size > 0 ? data : "", size));
    free(text);
    return string;
}

static void check(int status, const char *message)
{
    if (status != 0) {
        fprintf(stderr, "golden_driver: %s\n", message);
        exit(1);
    }
}

static unsigned host_index(const json_t *arguments)
{
    const unsigned index = number_argument(arguments, "host") - 1;
    ASSERT(index < nodes.count);
    return index;
}

/* ---- hosts ---- */

static void on_joined(void *data, int status, const char *message)
{
    check(status, message);
    *(struct node_join **)data = NULL;
}

static bool has_joined(void *data)
{
    return *(struct node_join **)data == NULL;
}

static unsigned threshold_mask(const json_t *names)
{
    unsigned mask = 0;
#define X(name, counter) mask |= json_object_get(names, #name) != NULL ? 1u << THRESHOLD_##name : 0;
    THRESHOLD_TABLE(X)
#undef X
    return mask;
}

/* host, flags, small_thresholds (an object with their names) */
static json_t *run_start(json_t *arguments)
{
    const unsigned index = host_index(arguments);
    const json_t *flags = json_object_get(arguments, "flags");
    struct node_config *config = &nodes.configs[index];
    struct env *env = local_nodes_env(&nodes, index);
    struct error error;
    char *argv[FLAGS_MAX] = {"flotillad"}, *environment[] = {NULL};
    ASSERT(json_array_size(flags) + 1 < FLAGS_MAX);
    for (size_t i = 0; i < json_array_size(flags); i++)
        argv[i + 1] = (char *)(uintptr_t)json_string_value(json_array_get(flags, i));
    check(config_load(config, &built_protocols, (int)json_array_size(flags) + 1, argv, environment, &error),
          error.message);
    config->http_off = true;
    if (config->archive.url[0] != '\0')
        sim_bucket_configure(&config->archive);
    env->small_thresholds = threshold_mask(json_object_get(arguments, "small_thresholds"));
    env->max_feature_level = nodes.level;
    if (node_must_join(env, config)) {
        struct node_join *join;
        check(node_join_start(env, config, &join, on_joined, &join, &error), error.message);
        ASSERT(sim_run_until(nodes.sim, PATIENCE_S * NS_PER_S, has_joined, &join));
    }
    nodes.processes[index].cluster = &nodes; /* Run as a host even with one core, as flotillad does. */
    local_nodes_start_node(&nodes, index);
    return NULL;
}

static json_t *run_stop(json_t *arguments)
{
    local_nodes_stop_node(&nodes, host_index(arguments), true);
    return NULL;
}

/* ms -> the wall clock afterwards */
static json_t *run_wait(json_t *arguments)
{
    sim_run_for(nodes.sim, number_argument(arguments, "ms") * NS_PER_MS);
    return json_integer(env_wall_ms(nodes.env));
}

static json_t *run_set_clocks(json_t *arguments)
{
    const int64_t step_ms = json_integer_value(json_object_get(arguments, "ms")) - env_wall_ms(nodes.env);
    for (unsigned i = 0; i < nodes.count; i++)
        sim_host_step_wall_clock(nodes.hosts[i], step_ms);
    return NULL;
}

/* host -> true once a durable snapshot covers each of its logs */
static json_t *run_snapshot(json_t *arguments)
{
    bool is_done = true;
    for (struct node **n = nodes.cores[host_index(arguments)]; *n != NULL; n++)
        LIST_FOR_EACH (link, &(*n)->consensus->groups) {
            struct raft_group *g = LIST_ITEM(link, struct raft_group, node);
            is_done &= raft_group_secure_snapshot(g, raft_group_applied_index(g));
        }
    return json_boolean(is_done);
}

static void on_submitted(struct cluster_op *op)
{
    check(op->status, op->error->message);
    *(bool *)op->data = true;
}

static bool is_true(void *data)
{
    return *(bool *)data;
}

/* bytes: a MetadataCommand that clients could cause only by a race */
static json_t *run_submit(json_t *arguments)
{
    struct bytes packed = bytes_argument(arguments, "bytes");
    Flotilla__MetadataCommand *command = flotilla__metadata_command__unpack(NULL, packed.size, packed.data);
    bool is_done = false;
    struct cluster_op op = {.data = &is_done};
    cluster_submit(nodes.nodes[0]->cluster, &op, command, on_submitted);
    ASSERT(sim_run_until(nodes.sim, PATIENCE_S * NS_PER_S, is_true, &is_done));
    flotilla__metadata_command__free_unpacked(command, NULL);
    bytes_close(&packed);
    return NULL;
}

/* ---- disks ---- */

/* A file is [size, bytes], without the zeros at its end. A directory is null. */
static json_t *read_file(struct env *env, const char *path)
{
    struct env_file *file;
    uint64_t size;
    check(env_file_open(env, path, ENV_READ, &file), path);
    check(env_file_size(file, &size), path);
    unsigned char *data = malloc(size + 1);
    ASSERT(env_file_read(file, data, size, 0) == (ssize_t)size);
    env_file_close(env, file);
    size_t used = size;
    while (used > 0 && data[used - 1] == 0)
        used--;
    json_t *result = json_pack("[Io]", (json_int_t)size, hex_string(data, used));
    free(data);
    return result;
}

struct listing {
    struct env *env;
    const char *directory;
    json_t *files;
};

static void list_entry(void *data, const char *name)
{
    const struct listing *l = data;
    char path[CONFIG_PATH_SIZE];
    snprintf(path, sizeof path, "%s/%s", l->directory, name);
    bool is_directory =
        env_dir_list(l->env, path, list_entry, &(struct listing){l->env, path, l->files}) == 0;
    json_object_set_new(l->files, path, is_directory ? json_null() : read_file(l->env, path));
}

/* host, name (of a top directory) -> {path: file}. A running host's files are what SIGKILL would leave. */
static json_t *run_get_files(json_t *arguments)
{
    struct listing l = {local_nodes_env(&nodes, host_index(arguments)), "", json_object()};
    list_entry(&l, text_argument(arguments, "name"));
    return l.files;
}

/* host, path, and unless it is a directory: size, bytes */
static json_t *run_put_file(json_t *arguments)
{
    struct env *env = local_nodes_env(&nodes, host_index(arguments));
    const char *path = text_argument(arguments, "path");
    if (text_argument(arguments, "bytes") == NULL) {
        check(env_dir_create(env, path), path);
        return NULL;
    }
    struct bytes content = bytes_argument(arguments, "bytes");
    struct env_file *file;
    check(env_file_open(env, path, ENV_WRITE | ENV_CREATE, &file), path);
    if (content.size > 0)
        check(env_file_write(file, &(struct env_iovec){content.data, content.size}, 1, 0), path);
    check(env_file_truncate(file, number_argument(arguments, "size")), path);
    env_file_close(env, file);
    observer_add_content(content.data, content.size);
    if (strcmp(strrchr(path, '/'), "/journal") == 0)
        observer_add_journal(env, path);
    observer_clear_files();
    bytes_close(&content);
    return NULL;
}

/* host, path */
static json_t *run_remove_directory(json_t *arguments)
{
    const char *path = text_argument(arguments, "path");
    check(env_dir_remove(local_nodes_env(&nodes, host_index(arguments)), path), path);
    return NULL;
}

/* ---- the bucket ---- */

static void list_object(void *objects, const char *name, const void *bytes, size_t size)
{
    json_object_set_new(objects, name, hex_string(bytes, size));
}

static json_t *run_get_objects(json_t *arguments)
{
    (void)arguments;
    json_t *objects = json_object();
    sim_bucket_each(bucket, list_object, objects);
    return objects;
}

/* name, bytes, is_origin (for the bucket at sim_bucket_origin_url) */
static json_t *run_put_object(json_t *arguments)
{
    const char *name = text_argument(arguments, "name");
    struct bytes stored = bytes_argument(arguments, "bytes");
    sim_bucket_put(json_is_true(json_object_get(arguments, "is_origin")) ? sim_bucket_origin(bucket) : bucket,
                   name, stored.data, stored.size);

    struct archive_config config;
    struct envelope_keys keys = {0};
    struct envelope_result content;
    sim_bucket_configure(&config);
    secret_keys_read(&keys.keys, nodes.env, config.key_file);
    if (envelope_open(&keys, name, 0, (struct slice){.data = stored.data, .size = stored.size}, &content) ==
        0)
        observer_add_content(stored.data, content.size);
    bytes_close(&stored);
    return NULL;
}

/* ---- the program ---- */

static json_t *run_report(json_t *arguments)
{
    (void)arguments;
    return observer_report();
}

static json_t *run_feature_level(json_t *arguments)
{
    (void)arguments;
    return json_integer(nodes.level);
}

static json_t *run_command(json_t *request)
{
    static const struct {
        const char *name;
        json_t *(*run)(json_t *arguments);
    } commands[] = {
        {"start", run_start},
        {"stop", run_stop},
        {"wait", run_wait},
        {"set_clocks", run_set_clocks},
        {"snapshot", run_snapshot},
        {"submit", run_submit},
        {"get_files", run_get_files},
        {"put_file", run_put_file},
        {"remove_directory", run_remove_directory},
        {"get_objects", run_get_objects},
        {"put_object", run_put_object},
        {"report", run_report},
        {"feature_level", run_feature_level},
        {"connect", run_connect},
        {"send", run_send},
        {"receive", run_receive},
        {"disconnect", run_disconnect},
        {"kafka", run_kafka},
        {"http", run_http},
    };
    size_t i = 0;
    while (strcmp(commands[i].name, text_argument(request, "command")) != 0)
        check(++i == sizeof commands / sizeof *commands, "unknown command");
    json_t *result = commands[i].run(request);
    return result != NULL ? result : json_null();
}

int main(int argc, char **argv)
{
    check(argc != 2 && argc != 3, "usage: golden_driver [HIGHEST_FEATURE_LEVEL] SEED");
    setenv("CMOCKA_TEST_ABORT", "1", 1); /* Outside a test, cmocka would exit without its message. */
    nodes.sim = sim_create(strtoull(argv[argc - 1], NULL, 10));
    nodes.level = argc == 3 ? (uint32_t)strtoul(argv[1], NULL, 10) : FEATURE_LEVEL_MAX;
    bucket = sim_bucket_create();
    sim_bucket_set_origin(bucket, sim_bucket_create());
    for (; nodes.count < LOCAL_NODES_CAPACITY; nodes.count++) {
        nodes.hosts[nodes.count] = sim_host_create(nodes.sim, (char[]){'n', (char)('1' + nodes.count), '\0'});
        sim_bucket_attach(bucket, nodes.hosts[nodes.count]);
    }
    nodes.env = local_nodes_env(&nodes, 0);
    char *line = NULL;
    for (size_t capacity = 0; getline(&line, &capacity, stdin) > 0;) {
        json_t *request = json_loads(line, 0, NULL);
        check(text_argument(request, "command") == NULL, "a line has no command");
        json_t *result = run_command(request);
        json_dumpf(result, stdout, JSON_ENCODE_ANY);
        putchar('\n');
        fflush(stdout);
        json_decref(result);
        json_decref(request);
    }
    free(line);
    return 0;
}
