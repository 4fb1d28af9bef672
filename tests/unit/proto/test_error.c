/* Tests the error table and the translation of errno values. */
#include "proto/error.h"
#include "proto/util/utf8.h"
#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const struct {
    const char *name;
    int code;
} table[] = {
#define X(name, number, cls, text) {#name, number},
    ERROR_TABLE(X)
#undef X
};
enum { COUNT = sizeof(table) / sizeof(table[0]) };

TEST(test_repair_replaces_only_the_bytes_that_are_not_utf8)
{
    char text[] = "\xe2\x82\xac\xe2\x82 is \xff \xc3\xa9\xc3";

    utf8_repair(text);
    assert_string_equal(text, "\xe2\x82\xac?? is ? \xc3\xa9?");
}

TEST(test_error_names_and_codes_are_unique)
{
    for (int i = 0; i < COUNT; i++) {
        for (int j = 0; j < i; j++) {
            assert_int_not_equal(table[i].code, table[j].code);
            assert_string_not_equal(table[i].name, table[j].name);
            assert_string_not_equal(error_text(table[i].code), error_text(table[j].code));
        }
    }
}

TEST(test_code_of_later_version_has_class_of_its_range)
{
    for (int i = 0; i < 100; i++) {
        assert_int_equal(error_class_of(-200 - i), ERROR_RETRIABLE);
        assert_int_equal(error_class_of(-300 - i), ERROR_OUTCOME_UNKNOWN);
        assert_int_equal(error_class_of(-400 - i), ERROR_BAD_ARGUMENT);
        assert_int_equal(error_class_of(-500 - i), ERROR_FENCED);
        assert_int_equal(error_class_of(-600 - i), ERROR_FATAL);
    }
}

TEST(test_error_name_is_lowercase_table_name)
{
    for (int i = 0; i < COUNT; i++) {
        const char *name = error_name(table[i].code);
        assert_int_equal(strlen(name), strlen(table[i].name));
        for (size_t c = 0; name[c] != '\0'; c++)
            assert_int_equal(name[c], tolower((unsigned char)table[i].name[c]));
    }
    assert_string_equal(error_name(ERR_NOT_LEADER), "not_leader");
    assert_string_equal(error_name(0), "ok");
}

TEST(test_error_text_has_no_final_period)
{
    for (int i = 0; i < COUNT; i++) {
        const char *text = error_text(table[i].code);
        assert_true(strlen(text) > 0);
        /* The text of ERR_INVALID_TOPIC ends with the forbidden name "..". */
        if (table[i].code != ERR_INVALID_TOPIC)
            assert_int_not_equal(text[strlen(text) - 1], '.');
    }
}

TEST(test_code_outside_table_maps_to_unknown)
{
    const int outside[] = {1, 4711, -199, -4711, INT32_MIN, INT32_MAX};
    for (size_t i = 0; i < sizeof(outside) / sizeof(outside[0]); i++) {
        assert_string_equal(error_name(outside[i]), "unknown");
        assert_string_equal(error_text(outside[i]), error_text(ERR_UNKNOWN));
        assert_int_equal(error_class_of(outside[i]), ERROR_FATAL);
    }
}

TEST(test_common_errors_have_expected_class)
{
    assert_int_equal(error_class_of(0), ERROR_NONE);
    assert_int_equal(error_class_of(ERR_NOT_LEADER), ERROR_RETRIABLE);
    assert_int_equal(error_class_of(ERR_TIMED_OUT), ERROR_OUTCOME_UNKNOWN);
    assert_int_equal(error_class_of(ERR_CORRUPT), ERROR_BAD_ARGUMENT);
    assert_int_equal(error_class_of(ERR_UNKNOWN_TOPIC),
                     ERROR_BAD_ARGUMENT); /* Retrying cannot fix a mistyped name. */
    assert_int_equal(error_class_of(ERR_FENCED_PRODUCER), ERROR_FENCED);
    assert_int_equal(error_class_of(ERR_IO), ERROR_FATAL);
}

TEST(test_errno_of_either_sign_is_translated)
{
    assert_int_equal(error_from_errno(0), 0);
    assert_int_equal(error_from_errno(ENOSPC), ERR_NO_SPACE);
    assert_int_equal(error_from_errno(-ENOSPC), ERR_NO_SPACE);
    assert_int_equal(error_from_errno(-ECONNREFUSED), ERR_CONNECTION_REFUSED);
    assert_int_equal(error_from_errno(-ECONNRESET), ERR_CONNECTION_LOST);
    assert_int_equal(error_from_errno(-EHOSTUNREACH), ERR_UNREACHABLE);
    assert_int_equal(error_from_errno(ENOENT), ERR_NOT_FOUND);
    assert_int_equal(error_from_errno(EIO), ERR_IO);
    assert_int_equal(error_from_errno(-4095), ERR_CLOSED); /* -4095 is UV_EOF. */
    assert_int_equal(error_from_errno(12345), ERR_UNKNOWN);
    for (int e = 1; e < 134; e++)
        assert_true(error_from_errno(e) < 0);
}

/* These are the errors of open, write, fsync, rename, mkdir, unlink and flock that no bug of ours causes. */
TEST(test_no_failure_of_a_file_system_is_an_internal_error)
{
    static const int causes[] = {EACCES,    EAGAIN,  EBADMSG,    EBUSY,     EDQUOT, EEXIST,    EFBIG,
                                 EINTR,     EIO,     EISDIR,     ELOOP,     EMFILE, EMLINK,    ENAMETOOLONG,
                                 ENFILE,    ENODEV,  ENOENT,     ENOLCK,    ENOMEM, ENOSPC,    ENOTDIR,
                                 ENOTEMPTY, ENXIO,   EOPNOTSUPP, EOVERFLOW, EPERM,  EREMOTEIO, EROFS,
                                 ESTALE,    ETXTBSY, EUCLEAN,    EXDEV};
    for (size_t i = 0; i < sizeof causes / sizeof *causes; i++) {
        if (error_from_errno(causes[i]) == ERR_UNKNOWN)
            fail_msg("errno %d has no error code", causes[i]);
        if (error_from_errno(causes[i]) == ERR_TOO_LARGE)
            fail_msg("an archive would take errno %d for a corrupt object", causes[i]);
    }
}

TEST(test_error_without_message_is_described_by_its_code)
{
    struct error error = {0};
    assert_int_equal(error_set(&error, ERR_IO, "%s", ""), ERR_IO);
    assert_string_equal(error_describe(&error), error_text(ERR_IO));

    error_wrap(&error, "cannot read %s", "a");
    assert_string_equal(error_describe(&error), "cannot read a: input/output error");
    assert_int_equal(error_set(NULL, ERR_IO, "ignored"), ERR_IO);
}

TEST(test_flags_follow_the_text_that_they_describe)
{
    struct error error, copy;
    error_set(&error, ERR_INVALID_ARGUMENT, "bad URL");
    error.may_quote_secret = true;
    error_wrap(&error, "webhook");
    error_append(&error, "; correct it");
    assert_int_equal(error_copy(&copy, &error), ERR_INVALID_ARGUMENT);
    assert_true(copy.may_quote_secret);
    assert_string_equal(copy.message, "webhook: bad URL; correct it");

    error_set(&copy, ERR_IO, "<%.7s>", copy.message);
    assert_false(copy.may_quote_secret);
    assert_string_equal(copy.message, "<webhook>");
}

TEST(test_long_message_is_truncated_between_characters)
{
    static const size_t kept[] = {ERROR_MESSAGE_SIZE - 1, ERROR_MESSAGE_SIZE - 3, ERROR_MESSAGE_SIZE - 2,
                                  ERROR_MESSAGE_SIZE - 1};
    struct error error;
    for (int i = 0; i < 4; i++) {
        error_set(&error, ERR_IO, "%*s\xe2\x82\xac", ERROR_MESSAGE_SIZE - 4 + i, "");
        assert_int_equal(strlen(error.message), kept[i]);
    }
}
