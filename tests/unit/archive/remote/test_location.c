/* Tests which settings fit a Location, and its copy in a data directory. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/archive/remote/location.h"
#include "proto/error.h"
#include "tests/sim/env/env_sim.h"
#include <string.h>

#define URL "s3://b/p"

enum { OLD = 0x11, NEW = 0x23 };

static const struct location_access old_key = {URL, {{OLD}, 1}}, new_key = {URL, {{NEW}, 1}},
                                    old_first = {URL, {{OLD, NEW}, 2}}, new_first = {URL, {{NEW, OLD}, 2}},
                                    no_key = {URL, {{0}, 1}}, new_or_none = {URL, {{NEW, 0}, 2}};
static struct error error;

/* Frees `l`, which may be NULL. */
static Flotilla__Remote__Location *extend(Flotilla__Remote__Location *l, const struct location_access *access,
                                          int64_t restarted_ms)
{
    l = l != NULL ? l : location_unpack((ProtobufCBinaryData){0});
    assert_false(location_is_writable(l, access));
    struct slice packed = location_extend(l, access, restarted_ms);
    location_free(l);
    l = location_unpack((ProtobufCBinaryData){packed.size, packed.data});
    slice_unref(&packed);
    assert_true(location_is_writable(l, access));
    return l;
}

static void assert_rejected(const Flotilla__Remote__Location *l, const struct location_access *access,
                            const char *cause)
{
    assert_false(location_is_readable(l, access, &error) || location_is_writable(l, access));
    assert_non_null(strstr(error.message, cause));
}

TEST(test_rotation_needs_both_keys)
{
    Flotilla__Remote__Location *l = extend(NULL, &old_first, 5);
    assert_true(location_is_writable(l, &old_key));
    assert_true(location_is_readable(l, &new_first, NULL));
    l = extend(l, &new_first, 6);
    assert_int_equal(l->rewritten_ms, 5);
    assert_true(location_is_writable(l, &old_first));
    assert_rejected(l, &old_key, "key 00000023");
    assert_rejected(l, &new_key, "key 00000011");
    assert_rejected(l, &no_key, "archive-key-file is not set");
    location_free(l);
}

TEST(test_encryption_begins_only_with_unencrypted_objects_readable)
{
    Flotilla__Remote__Location *l = extend(NULL, &no_key, 0);
    assert_rejected(l, &new_key, "archive-unencrypted is not set");
    l = extend(l, &new_or_none, 0);
    assert_true(location_has_key(l, 0));
    location_free(l);
}

TEST(test_url_ignores_query_and_final_slash)
{
    char url[CONFIG_PATH_SIZE];
    assert_string_equal(location_url(URL "/?region=x", url), URL);
    assert_string_equal(location_url("file:///a?b/", url), "file:///a?b");
}

TEST(test_copy_guards_directory_and_is_kept_on_full_disk)
{
    struct sim *sim = sim_create(1);
    struct sim_host *host = sim_host_create(sim, "node");
    struct env *env = sim_host_env(host);
    Flotilla__Remote__Location *l = extend(NULL, &old_key, 0), none = FLOTILLA__REMOTE__LOCATION__INIT;
    assert_int_equal(env_dir_create(env, "/d"), 0);
    assert_int_equal(location_file_write(env, "/d", l), 0);
    assert_int_equal(location_file_check(env, "/d", &new_first, &error), 0);
    assert_int_equal(location_file_check(env, "/d", &new_key, &error), ERR_INVALID_CONFIG);
    assert_non_null(strstr(error.message, "/d/remote-location"));
    sim_disk_capacity(host, 1);
    assert_int_equal(location_file_write(env, "/d", l), 0);
    l = extend(l, &new_first, 0);
    assert_int_not_equal(location_file_write(env, "/d", l), 0);
    assert_int_equal(location_file_write(env, "/d", &none), 0);
    assert_int_equal(location_file_check(env, "/d", &new_key, &error), 0);
    location_free(l);
    sim_destroy(sim);
}
