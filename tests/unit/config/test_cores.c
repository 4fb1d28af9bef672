/* Tests the choice of the number of cores, and the ports and directories of each core. */
#include "node/app/frontends.h"
#include "node/config/cores.h"
#include "node/env/linux/production.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define SERVER "--listen-host=0.0.0.0 --advertise-host=one.example --insecure=true --memory-bytes=8GiB "

struct fixture {
    struct env *env;
    char directory[64];
    struct node_config config;
    struct error error;
};

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    f->env = env_uv_create(1);
    strcpy(f->directory, "/tmp/flotilla-cores-XXXXXX");
    return mkdtemp(f->directory) == NULL;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    int rv = env_dir_remove(f->env, f->directory);
    env_destroy(f->env);
    free(f);
    return rv;
}

TEST_FIXTURE(set_up, tear_down);

/* Returns the number of cores for these flags, or 0 after an error. */
static uint32_t choose(struct fixture *f, uint32_t cpus, const char *flags)
{
    char line[512], *argv[16], *rest;
    int argc = 0;
    snprintf(line, sizeof line, "flotillad --data-dir=%s %s", f->directory, flags);
    for (char *word = strtok_r(line, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    int rv = config_load(&f->config, &built_protocols, argc, argv, NULL, &f->error);
    if (rv == 0)
        rv = config_choose_cores(f->env, &f->config, cpus, &f->error);
    return rv == 0 ? f->config.cores : 0;
}

static void expect_error(struct fixture *f, const char *flags, const char *text)
{
    assert_int_equal(choose(f, 8, flags), 0);
    if (strstr(f->error.message, text) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", f->error.message, text);
}

TEST(test_default_of_new_directory_follows_the_machine)
{
    struct fixture *f = *state;
    assert_int_equal(choose(f, 1, SERVER), 1);
    assert_int_equal(choose(f, 8, SERVER), 7);
    assert_int_equal(choose(f, 96, SERVER), 16);
    assert_int_equal(choose(f, 8, "--listen-host=10.0.0.1 --insecure=true --memory-bytes=1GiB"), 4);
    assert_int_equal(choose(f, 8, SERVER "--kafka-port=9189"), 3);
}

TEST(test_default_is_one_on_a_shared_machine_or_behind_mapped_ports)
{
    struct fixture *f = *state;
    assert_int_equal(choose(f, 8, "--memory-bytes=8GiB --cores=auto"), 1);
    assert_int_equal(choose(f, 8, SERVER "--peers=1@one.example:9292,2@one.example:9392"), 1);
    assert_int_equal(choose(f, 8, "--listen-host=0.0.0.0 --insecure=true --memory-bytes=8GiB"), 1);
    assert_int_equal(choose(f, 8, SERVER "--listeners=native://:9192?advertise=:31000"), 1);
    assert_int_equal(choose(f, 8, SERVER "--listeners=native://:9192?advertise=:31000 --cores=auto"), 7);
}

TEST(test_existing_directory_keeps_its_number)
{
    struct fixture *f = *state;
    struct data_dir *dir;
    struct address_book book = {0};
    assert_int_equal(data_dir_open(f->env, f->directory, 1, "c", &dir, &f->error), 0);
    data_dir_close(dir);
    assert_int_equal(choose(f, 8, SERVER), 1);
    assert_int_equal(choose(f, 8, SERVER "--cores=auto"), 7);

    address_book_add(&book, 1, "one.example", 9292, 0);
    address_book_add(&book, 300001, "one.example", 9295, 0);
    address_book_add(&book, 500002, "two.example", 9297, 0);
    assert_int_equal(address_book_write(f->env, f->directory, &book), 0);
    address_book_close(&book);
    assert_int_equal(choose(f, 8, SERVER), 4);
    assert_int_equal(core_dirs_write_wanted(f->env, f->directory, 2), 0);
    assert_int_equal(choose(f, 8, SERVER), 2);
    assert_int_equal(f->config.core_count, 4);
    expect_error(f, SERVER "--kafka-port=9189", "with 4 cores");
}

TEST(test_ports_that_do_not_fit_are_rejected)
{
    struct fixture *f = *state;
    expect_error(f, "--cores=0", "1 to 64, auto");
    expect_error(f, "--cores=65", "1 to 64, auto");
    assert_int_equal(choose(f, 1, "--cores=3 --kafka-port=65533"), 3);
    expect_error(f, "--cores=4 --kafka-port=65533", "kafka-port uses ports 65533 to 65536");
    assert_int_equal(choose(f, 1, "--cores=3 --http-port=9195"), 3);
    expect_error(f, "--cores=4 --http-port=9195",
                 "client-port uses ports 9192 to 9195, but http-port uses port 9195");
    expect_error(f, "--cores=2 --peers=1@localhost:7001,2@localhost:7002", "node 2 in peers");
    expect_error(f, "--cores=2 --listeners=native://:9192?advertise=h:7001,kafka://:9092?advertise=h:7000",
                 "advertises ports 7000 to 7001");
}

TEST(test_core_gets_its_id_directory_and_ports)
{
    struct fixture *f = *state;
    struct node_config core;
    struct listener_list list;
    assert_int_equal(choose(f, 1,
                            "--cores=3 --node-id=7 --peers=7@localhost:7000 --peer-port=8000 "
                            "--listeners=native://:9192,kafka://:9092?advertise=h:31000,amqp://:5672"),
                     3);
    config_of_core(&f->config, 2, &core);
    config_listeners(&core, &list);
    assert_int_equal(core.node_id, 200007);
    assert_string_equal(core.data_dir + strlen(f->directory), "/cores/2");
    assert_int_equal(core.peer_port, 8002);
    assert_int_equal(config_own_peer(&core)->port, 7002);
    assert_int_equal(list.items[0].advertised.address.port, 9194);
    assert_int_equal(list.items[1].bind.port, 9094);
    assert_int_equal(list.items[1].advertised.address.port, 31002);
    assert_int_equal(list.items[2].bind.port, 5672);
}

TEST(test_core_of_a_founder_that_replaces_itself_does_so_too)
{
    struct fixture *f = *state;
    struct node_config core;
    assert_int_equal(
        choose(f, 1, "--cores=2 --node-id=7 --replaces=7 --peers=7@localhost:7000,8@localhost:7100"), 2);
    config_of_core(&f->config, 1, &core);
    assert_int_equal(core.replaces, core.node_id);
}

TEST(test_core_directory_is_created_once_and_removed)
{
    struct fixture *f = *state;
    struct identity wanted = {.feature_level = FEATURE_LEVEL_MIN, .node_id = 200007, .cluster_id = "c"},
                    found;
    char path[FORMAT_PATH_MAX];
    assert_int_equal(core_dir_create(f->env, f->directory, &wanted), 0);
    strcpy(wanted.cluster_id, "other");
    assert_int_equal(core_dir_create(f->env, f->directory, &wanted), 0);
    core_dir_path(f->directory, 2, path);
    assert_int_equal(data_dir_read_identity(f->env, path, &found), 0);
    assert_string_equal(found.cluster_id, "c");
    assert_int_equal(core_dirs_list(f->env, f->directory), 1 << 2);
    assert_int_equal(core_dir_remove(f->env, f->directory, 2), 0);
    assert_int_equal(core_dirs_list(f->env, f->directory), 0);
}
