/* Tests the encryption of secrets on three simulated nodes, by searching their disks. */
#include "node/app/node_internal.h"
#include "node/cluster/secrets.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/certificates.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

#define KEY_FILE "/nodes/secrets.key"
#define SECRET   "whsec_U2ltdWxhdGVkU2ltdWxhdGVkU2ltdWxh"
#define DIGITS   "123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define OLD_KEY  "0" DIGITS "\n"
#define NEW_KEY  "1" DIGITS "\n"

static struct local_nodes nodes, *const cluster = &nodes;

/* ---- the checker ---- */

struct search {
    struct env *env;
    const char *directory, *text;
    bool is_found;
};

static void search_entry(void *data, const char *name)
{
    struct search *s = data;
    char path[512];
    struct search inner = {s->env, path, s->text, false};
    struct env_file *file;
    uint64_t size;
    snprintf(path, sizeof path, "%s/%s", s->directory, name);
    if (env_dir_list(s->env, path, search_entry, &inner) != 0 &&
        env_file_open(s->env, path, ENV_READ, &file) == 0) {
        assert_int_equal(env_file_size(file, &size), 0);
        char *content = memory_alloc(size + 1);
        assert_int_equal(env_file_read(file, content, size, 0), size);
        inner.is_found = memmem(content, size, s->text, strlen(s->text)) != NULL;
        free(content);
        env_file_close(s->env, file);
    }
    s->is_found |= inner.is_found;
}

static unsigned disks_with(const char *text)
{
    unsigned count = 0;
    for (unsigned i = 0; i < NODES; i++) {
        struct search s = {local_nodes_env(cluster, i), nodes.configs[i].data_dir, text, false};
        assert_int_equal(env_dir_list(s.env, s.directory, search_entry, &s), 0);
        count += s.is_found;
    }
    return count;
}

/* ---- nodes ---- */

static void run_for_s(uint64_t seconds)
{
    sim_run_for(nodes.sim, seconds * NS_PER_S);
}

static bool has_problem(unsigned index, const char *prefix)
{
    struct problem_list list;
    cluster_problems(nodes.nodes[index]->cluster, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strncmp(list.items[i].code, prefix, strlen(prefix)) == 0)
            return true;
    return false;
}

static const struct queue_meta *queue_on(unsigned index, const char *name)
{
    return metadata_queue(cluster_metadata(nodes.nodes[index]->cluster), VHOST_DEFAULT, name);
}

static bool can_read(unsigned index, const char *queue)
{
    char out[SECRET_TEXT_SIZE];
    const char *secret =
        cluster_queue_setting(nodes.nodes[index]->cluster, queue_on(index, queue), "callback-secret", out);
    return secret != NULL && strcmp(secret, SECRET) == 0;
}

static void declare(unsigned index, const char *queue)
{
    struct visitor v;
    visitor_init(&v, cluster, index, NULL);
    visitor_declare(&v, queue, "callback-secret=" SECRET);
}

static void restart_with(unsigned index, const char *keys)
{
    local_nodes_stop_node(cluster, index, true);
    (void)env_remove(local_nodes_env(cluster, index), KEY_FILE);
    certificate_write_file(local_nodes_env(cluster, index), KEY_FILE, keys);
    strcpy(nodes.configs[index].security.secrets_key_file, KEY_FILE);
    local_nodes_start_node(cluster, index);
    AWAIT(cluster_metadata_loaded(nodes.nodes[index]->cluster));
}

static void give_key(struct node_config *config)
{
    strcpy(config->security.secrets_key_file, KEY_FILE);
    certificate_write_file(local_nodes_env(cluster, config->node_id - 1), KEY_FILE, OLD_KEY);
}

static int set_up_with_key(void **state)
{
    local_nodes_open_simulated(*state = cluster, unit_seed(), NODES, give_key);
    return 0;
}

TEST_FIXTURE(set_up_with_key, local_nodes_tear_down);

static int set_up_without_key(void **state)
{
    local_nodes_open_simulated(*state = cluster, unit_seed(), NODES, NULL);
    return 0;
}

/* ---- tests ---- */

TEST(test_secret_never_reaches_a_disk_unless_sabotaged)
{
    declare(1, "q");
    declare(2, "q"); /* The declaration is equivalent. */
    assert_int_equal(disks_with(SECRET), 0);
    for (unsigned i = 0; i < NODES; i++)
        assert_true(can_read(i, "q") && !has_problem(i, "secrets_"));

    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->sabotage = SABOTAGE_SECRET_IN_CLEAR;
    declare(1, "other");
    run_for_s(5);
    assert_int_equal(disks_with(SECRET), NODES);
}

TEST(test_ciphertext_is_useless_for_another_owner_or_after_a_change)
{
    char text[SECRET_TEXT_SIZE], out[SECRET_TEXT_SIZE];
    const struct cluster *c = nodes.nodes[0]->cluster;
    const struct secret_owner owner = {"webhook-secret", "a", "bc"};
    assert_ptr_equal(cluster_encrypt_secret(c, owner, SECRET, text), text);
    assert_string_equal(cluster_decrypt_secret(c, owner, text, out), SECRET);
    assert_null(cluster_decrypt_secret(c, (struct secret_owner){"callback-secret", "a", "bc"}, text, out));
    assert_null(cluster_decrypt_secret(c, (struct secret_owner){"webhook-secret", "ab", "c"}, text, out));
    for (size_t i = ENCRYPTED_HEADER_LENGTH; text[i] != '\0'; i++) {
        text[i] ^= 1;
        assert_null(cluster_decrypt_secret(c, owner, text, out));
        text[i] ^= 1;
    }
}

/* The crash interrupts the encryption or the erasure at a point that the seed selects. */
TEST_WITH(test_clear_text_leaves_the_disks_once_the_last_node_has_the_key, set_up_without_key,
          local_nodes_tear_down)
{
    declare(0, "q");
    for (unsigned i = 0; i < NODES - 1; i++) {
        restart_with(i, OLD_KEY);
        declare(i, i == 0 ? "first" : "second");
        run_for_s(2);
        assert_true(can_read(NODES - 1, "q") && can_read(NODES - 1, "first") &&
                    has_problem(i, "secrets_unencrypted"));
    }
    assert_int_equal(disks_with(SECRET), NODES);
    restart_with(NODES - 1, OLD_KEY);
    sim_run_for(nodes.sim, sim_random(nodes.sim, UINT64_C(1) << sim_random(nodes.sim, 12)) * NS_PER_MS);
    unsigned victim = (unsigned)sim_random(nodes.sim, NODES);
    local_nodes_kill_node(cluster, victim);
    run_for_s(2);
    sim_host_restart(nodes.hosts[victim]);
    local_nodes_start_node(cluster, victim);
    run_for_s(10);
    assert_int_equal(disks_with(SECRET), 0);
    for (unsigned i = 0; i < NODES; i++) {
        restart_with(i, OLD_KEY);
        run_for_s(3);
        assert_true(can_read(i, "q") && can_read(i, "second") && !has_problem(i, "secrets_"));
    }
}

TEST(test_rotation_keeps_secrets_readable_and_erases_former_ciphertext)
{
    char former[SECRET_TEXT_SIZE];
    declare(0, "q");
    strcpy(former, queue_on(0, "q")->settings.callback_secret);
    for (unsigned step = 0; step < 2 * NODES; step++) {
        restart_with(step % NODES, step < NODES ? NEW_KEY OLD_KEY : NEW_KEY);
        run_for_s(5);
        for (unsigned i = 0; i < NODES; i++)
            assert_true(can_read(i, "q"));
        /* The end of the problem is the operator's signal to remove the old key. */
        assert_int_equal(has_problem(0, "secrets_"), step < NODES - 1);
    }
    assert_int_equal(disks_with(former), 0);
}

TEST(test_node_with_wrong_key_neither_reads_nor_stores_secrets)
{
    char out[SECRET_TEXT_SIZE];
    declare(0, "q");
    restart_with(2, NEW_KEY);
    declare(0, "other");
    run_for_s(2);
    assert_true(has_problem(2, "secrets_unreadable") && !can_read(2, "q"));
    assert_true(!has_problem(1, "secrets_") && can_read(1, "other"));
    assert_null(
        cluster_encrypt_secret(nodes.nodes[2]->cluster, (struct secret_owner){"a", "b", "c"}, SECRET, out));
    restart_with(2, OLD_KEY);
    assert_true(can_read(2, "q") && can_read(2, "other"));
    assert_int_equal(disks_with(SECRET), 0);
}
