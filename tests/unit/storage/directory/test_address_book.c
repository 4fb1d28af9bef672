/* Tests the address book's file. */
#include "node/storage/directory/address_book.h"
#include "proto/error.h"
#include "tests/sim/env/env_sim.h"

#include "tests/runner/c_test.h"

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct env *env;
};

static int set_up(void **state)
{
    static struct fixture f;
    struct address_book book = {0};
    f.sim = sim_create(1);
    f.host = sim_host_create(f.sim, "n1");
    f.env = sim_host_env(f.host);
    address_book_add(&book, 1, "one.example", 9292, 0);
    address_book_add(&book, 70000, "fe80::1%eth0", 65535, UINT64_MAX)->seen =
        (struct generation){UINT64_MAX, UINT64_MAX - 1};
    id_set_add(&book.retired, 2);
    book.founding_id = UINT64_MAX - 2;
    assert_int_equal(env_dir_create(f.env, "/data"), 0);
    assert_int_equal(address_book_write(f.env, "/data", &book), 0);
    address_book_close(&book);
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    sim_destroy(((struct fixture *)*state)->sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_book_reads_back_as_written)
{
    struct fixture *f = *state;
    struct address_book book;
    assert_int_equal(address_book_read(f->env, "/data", &book), 0);
    assert_int_equal(book.node_count, 2);
    assert_int_equal(book.founding_id, UINT64_MAX - 2);
    const struct address_entry *entry = address_book_find(&book, 70000);
    assert_string_equal(entry->host, "fe80::1%eth0");
    assert_int_equal(entry->port, 65535);
    assert_int_equal(entry->version, UINT64_MAX);
    assert_true(entry->seen.directory_id == UINT64_MAX && entry->seen.count == UINT64_MAX - 1);
    assert_int_equal(address_book_find(&book, 1)->seen.directory_id, 0);
    assert_true(id_set_has(&book.retired, 2) && !id_set_has(&book.retired, 1));
    address_book_close(&book);
    assert_int_equal(address_book_read(f->env, "/other", &book), ERR_NOT_FOUND);
}

static void assert_corrupt(struct env *env)
{
    struct address_book book;
    assert_int_equal(address_book_read(env, "/data", &book), ERR_CORRUPT);
    assert_int_equal(book.node_count + book.retired.count, 0);
}

TEST(test_book_is_corrupt_after_any_flipped_bit_or_truncation)
{
    struct fixture *f = *state;
    struct env_file *file;
    uint64_t size;
    assert_int_equal(env_file_open(f->env, "/data/addresses", ENV_READ | ENV_WRITE, &file), 0);
    assert_int_equal(env_file_size(file, &size), 0);
    for (uint64_t at = 0; at < size - 1; at++) { /* The last byte is a line end, which carries nothing. */
        unsigned char byte;
        assert_int_equal(env_file_read(file, &byte, 1, at), 1);
        byte ^= 1;
        assert_int_equal(env_file_write(file, &(struct env_iovec){&byte, 1}, 1, at), 0);
        assert_corrupt(f->env);
        byte ^= 1;
        assert_int_equal(env_file_write(file, &(struct env_iovec){&byte, 1}, 1, at), 0);
    }
    for (size--; size-- > 0;) {
        assert_int_equal(env_file_truncate(file, size), 0);
        assert_corrupt(f->env);
    }
    env_file_close(f->env, file);
}

TEST(test_unreadable_book_is_corrupt_until_it_is_written_again)
{
    struct fixture *f = *state;
    struct address_book book = {0};
    assert_int_equal(sim_disk_make_unreadable(f->host, "/data/addresses", 0), 0);
    assert_corrupt(f->env);
    assert_int_equal(address_book_write(f->env, "/data", &book), 0);
    assert_int_equal(address_book_read(f->env, "/data", &book), 0);
}
