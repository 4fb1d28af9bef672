/* Tests the log line format and the ring buffer of recent lines. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/assert.h"
#include "node/base/logger.h"
#include "node/base/recent_log.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

static int64_t fixed_wall_ms(void *data)
{
    (void)data;
    return INT64_C(1772359200123); /* 2026-03-01T10:00:00.123Z */
}

/* Returns everything written to `fd` as a string, which the caller frees. */
static char *contents(int fd)
{
    off_t size = lseek(fd, 0, SEEK_END);
    char *text = malloc((size_t)size + 1);
    assert_int_equal(pread(fd, text, (size_t)size, 0), size);
    text[size] = '\0';
    return text;
}

TEST(test_logger_line_has_documented_format)
{
    int fd = memfd_create("log", 0);
    struct logger *l = logger_create(fd, 2, LOG_INFO, fixed_wall_ms, NULL);
    LOG(l, LOG_INFO, "became leader", "group=%s term=%d", "orders/3", 7);
    LOG(l, LOG_DEBUG, "not printed", "");
    LOG(l, LOG_WARN, "say \"hi\"", "");
    LOG(NULL, LOG_ERROR, "swallowed", "");
    char *text = contents(fd);
    assert_string_equal(
        text, "time=2026-03-01T10:00:00.123Z level=info node=2 group=orders/3 term=7 msg=\"became leader\"\n"
              "time=2026-03-01T10:00:00.123Z level=warn node=2 msg=\"say \\\"hi\\\"\"\n");
    free(text);
    logger_destroy(l);
    close(fd);
}

TEST(test_logger_writes_one_line_when_values_contain_newlines)
{
    int fd = memfd_create("log", 0);
    struct logger *l = logger_create(fd, 2, LOG_INFO, fixed_wall_ms, NULL);
    char huge[5000];
    memset(huge, 'x', sizeof(huge) - 1);
    huge[sizeof(huge) - 1] = '\0';
    LOG(l, LOG_INFO, "two\nlines", "value=a\nb huge=%s", huge);
    char *text = contents(fd);
    assert_ptr_equal(strchr(text, '\n'), text + strlen(text) - 1);
    assert_true(strlen(text) < 2100);
    free(text);
    logger_destroy(l);
    close(fd);
}

TEST(test_logger_with_stuck_reader_drops_lines_and_reports_their_number)
{
    int fds[2];
    char text[4096] = "";
    assert_int_equal(pipe(fds), 0);
    struct logger *l = logger_create(fds[1], 2, LOG_INFO, fixed_wall_ms, NULL);
    int capacity = fcntl(fds[1], F_GETPIPE_SZ);
    for (int at = 0; at < capacity; at += (int)sizeof(text))
        assert_int_equal(write(fds[1], text, sizeof(text)), sizeof(text));
    alarm(30); /* This ends the test if the logger blocks, or waits for every line. */
    for (int i = 0; i < 1000; i++)
        LOG(l, LOG_INFO, "lost", "");
    alarm(0);
    for (int at = 0; at < capacity; at += (int)sizeof(text))
        assert_int_equal(read(fds[0], text, sizeof(text)), sizeof(text));
    LOG(l, LOG_INFO, "one", "");
    LOG(l, LOG_INFO, "two", "");
    assert_true(read(fds[0], text, sizeof(text) - 1) > 0);
    assert_string_equal(
        text, "time=2026-03-01T10:00:00.123Z level=error node=2 lines=1000 msg=\"log lines dropped\"\n"
              "time=2026-03-01T10:00:00.123Z level=info node=2 msg=\"one\"\n"
              "time=2026-03-01T10:00:00.123Z level=info node=2 msg=\"two\"\n");
    logger_destroy(l);
    close(fds[0]);
    close(fds[1]);
}

TEST(test_logger_quote_escapes_and_truncates)
{
    char out[32];
    assert_string_equal(logger_quote(out, sizeof(out), "a\"b\\c\n\t\x01"), "\"a\\\"b\\\\c\\n\\t\\x01\"");
    assert_string_equal(logger_quote(out, sizeof(out), "h\xc3\xa9"), "\"h\xc3\xa9\"");
    assert_string_equal(logger_quote(out, 6, "abcdef"), "\"abc\"");
    /* An escape sequence is never split. */
    assert_string_equal(logger_quote(out, 6, "ab\ncdef"), "\"ab\"");
    assert_string_equal(logger_quote(out, 3, "abc"), "\"\"");
}

TEST(test_logger_ring_keeps_newest_complete_lines_after_wrapping)
{
    enum { LINES = 5000 };
    int fd = memfd_create("dump", 0);
    struct logger *l = logger_create(-1, 2, LOG_ERROR, fixed_wall_ms, NULL);
    for (int i = 0; i < LINES; i++)
        LOG(l, LOG_TRACE, "tick", "i=%d", i);
    logger_dump_recent(l, fd);
    char *text = contents(fd);
    char *line = strchr(text, '\n') + 1; /* Skip the heading. */
    char *copy = logger_copy_recent(l);
    assert_string_equal(copy, line);
    free(copy);
    int first = -1;
    int next = -1;
    for (char *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        int i;
        assert_int_equal(
            sscanf(line, "time=2026-03-01T10:00:00.123Z level=trace node=2 i=%d msg=\"tick\"", &i), 1);
        if (first < 0)
            first = next = i;
        assert_int_equal(i, next);
        next++;
    }
    assert_int_equal(next, LINES);
    assert_in_range(first, 1, LINES - 1000);
    free(text);
    logger_destroy(l);
    close(fd);
}

TEST(test_logger_copy_omits_only_details)
{
    struct logger *l = logger_create(-1, 2, LOG_ERROR, fixed_wall_ms, NULL);
    LOG(l, LOG_INFO, "truncated", "detail=\"secret%4000s\"", "");
    LOG(l, LOG_INFO, "m", "user=\"x detail=\" detail=\"a\\\"secret\\\\\" n=1");
    char *copy = logger_copy_recent(l);
    assert_null(strstr(copy, "secret"));
    assert_non_null(strstr(copy, "user=\"x detail=\" detail=\"\" n=1 msg=\"m\"\n"));
    free(copy);
    logger_destroy(l);
}

TEST(test_failed_assertion_dumps_recent_log_lines)
{
    int fd = memfd_create("stderr", 0);
    pid_t child = fork();
    if (child == 0) {
        dup2(fd, STDERR_FILENO);
        signal(SIGABRT, SIG_DFL);
        struct logger *l = logger_create(-1, 9, LOG_ERROR, fixed_wall_ms, NULL);
        LOG(l, LOG_DEBUG, "before the failure", "");
        int two = 2;
        ASSERT(two == 3);
        _exit(0);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    char *text = contents(fd);
    assert_non_null(strstr(text, "assertion failed: two == 3"));
    assert_non_null(strstr(text, "node=9 msg=\"before the failure\""));
    free(text);
    close(fd);
}

TEST(test_log_level_parse_accepts_only_known_names)
{
    assert_int_equal(log_level_parse("trace"), LOG_TRACE);
    assert_int_equal(log_level_parse("error"), LOG_ERROR);
    assert_int_equal(log_level_parse("loud"), -1);
}
