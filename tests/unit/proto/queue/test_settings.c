/* Tests the parser of queue settings, their documentation, and the resource names of queues. */
#include "proto/error.h"
#include "proto/queue/setting_extent.h"
#include "proto/queue/settings.h"
#include "proto/security/acl.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT(a) (sizeof(a) / sizeof((a)[0]))

static struct error error;
static const char *setting_at_fault;

/* Parses "name=value name=value". The result is valid until the next call. */
static int parse(const char *text, struct queue_settings *settings)
{
    static char copy[512];
    struct queue_setting set[QUEUE_SETTINGS_MAX];
    size_t count = 0;
    strcpy(copy, text);
    for (char *item = strtok(copy, " "); item != NULL; item = strtok(NULL, " ")) {
        char *value = strchr(item, '=');
        if (value != NULL)
            *value++ = '\0';
        set[count++] = (struct queue_setting){item, value};
    }
    return queue_settings_check(settings, set, count, &setting_at_fault, &error);
}

TEST(test_settings_without_values_have_defaults)
{
    struct queue_settings s;
    assert_int_equal(parse("lease=1s lease", &s), 0);
    assert_true(s.topic == NULL && s.dead_letter_exchange == NULL && s.hold && !s.auto_delete);
    assert_true(s.partitions == 1 && s.priorities == 1 && s.jitter_percent == 20 && s.max_attempts == 10);
    assert_true(s.lease_ms == 30000 && s.backoff_min_ms == 1000 && s.backoff_max_ms == 300000);
    assert_true(s.ttl_ms == QUEUE_NO_LIMIT && s.rate == QUEUE_NO_LIMIT && s.dead_letter == DEAD_LETTER_QUEUE);
}

TEST(test_settings_of_each_syntax_are_parsed)
{
    struct queue_settings s;
    assert_int_equal(
        parse("order=key ttl=0 expires=1.5h max-bytes=2MiB max-attempts=none paused=breaker partitions=12 "
              "overflow=reject-publish-dlx dead-letter-exchange=",
              &s),
        0);
    assert_true(s.ordered_by_key && s.ttl_ms == 0 && s.expires_ms == 5400000 && s.max_bytes == 2 << 20);
    assert_true(s.max_attempts == QUEUE_NO_LIMIT && s.paused == QUEUE_PAUSED_BY_BREAKER &&
                s.partitions == 12);
    assert_true(s.overflow == OVERFLOW_REJECT_PUBLISH_DLX && s.dead_letter == DEAD_LETTER_EXCHANGE);
    assert_string_equal(s.dead_letter_exchange, "");
}

TEST(test_settings_that_are_invalid_are_explained)
{
    static const char *const cases[][2] = {
        {"max-atempts=3", "did you mean max-attempts?"},
        {"lease=30", "a duration with one unit"},
        {"ttl=1M", "ms, s, min, h or d"},
        {"lease=none", "lease=none is invalid"},
        {"ttl=99999999999999999999ms", "0ms to 36500d, or none"},
        {"priorities=257", "1 to 256"},
        {"max-age=1d", "only to a stream"},
        {"stream=true ttl=1s", "ttl does not apply to a stream"},
        {"stream=true topic=t max-bytes=1MiB", "that topic's retention"},
        {"max-length=1k", "0 or more"},
        {"max-length=1.5", "0 or more"},
        {"max-length=-1", "0 or more"},
        {"max-length=", "0 or more"},
        {"order=fifo", "none, key"},
        {"topic=", "1 to 255 bytes"},
        {"filter=true", "set topic too"},
        {"topic=t partitions=2", "of its topic"},
        {"topic=t overflow=reject-publish", "must be drop-head"},
        {"topic=t schema-validation=id", "contract of its topic"},
        {"topic=t dedup-window=1m", "must be none"},
        {"order=key priorities=2", "excludes"},
        {"default-priority=1", "below priorities"},
        {"backoff-min=6m", "must not exceed"},
        {"dead-letter=exchange", "needs dead-letter-exchange"},
        {"dead-letter=drop dead-letter-queue=q", "needs dead-letter=queue"},
        {"dead-letter-routing-key=k", "need dead-letter=exchange"},
    };
    struct queue_settings s;
    for (size_t i = 0; i < COUNT(cases); i++) {
        if (parse(cases[i][0], &s) != ERR_INVALID_CONFIG || strstr(error.message, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], error.message);
        if (strstr(error.message, setting_at_fault) == NULL)
            fail_msg("%s: the fault is not in %s", cases[i][0], setting_at_fault);
    }
}

TEST(test_dead_letter_name_of_longest_queue_stays_distinct)
{
    char queue[QUEUE_NAME_MAX + 1] = "", first[QUEUE_NAME_MAX + 1], second[QUEUE_NAME_MAX + 1];
    const struct queue_settings defaults = {0};
    queue_dead_letter_name("mail", &defaults, first);
    assert_string_equal(first, "mail.dead");
    memset(queue, 'a', QUEUE_NAME_MAX);
    queue_dead_letter_name(queue, &defaults, first);
    queue[QUEUE_NAME_MAX - 1] = 'b';
    queue_dead_letter_name(queue, &defaults, second);
    assert_string_not_equal(first, second);
    assert_string_equal(first + QUEUE_NAME_MAX - strlen(".dead"), ".dead");
}

TEST(test_reference_matches_the_table)
{
    static char page[32768];
    FILE *file = fopen(GOLDEN_DIR "/../../docs/reference/queue-settings.md", "r");
    assert_non_null(file);
    assert_in_range(fread(page, 1, sizeof page - 1, file), 1, sizeof page - 2);
    fclose(file);
    const char *changeable = strstr(page, "## Changeable"), *at = page;
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        char allowed[96], row[512];
        queue_setting_allowed(key, allowed, sizeof allowed);
        snprintf(row, sizeof row, "\n| `%s` | %s | %s | %s |\n", key->name, key->default_value, allowed,
                 key->help);
        at = strstr(at + 1, "\n| `");
        if (at == NULL || strncmp(at, row, strlen(row)) != 0 || (at < changeable) != key->is_fixed)
            fail_msg("docs/reference/queue-settings.md needs this row in its place:%s", row);
    }
    assert_null(strstr(at + 1, "\n| `"));
}

TEST(test_each_setting_states_its_extent_as_its_help_does)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (queue_setting_extent(key) !=
            (strstr(key->help, "in each partition") != NULL ? EXTENT_EACH_PARTITION : EXTENT_WHOLE_QUEUE))
            fail_msg("%s needs WHOLE_QUEUE, or EACH_PARTITION and \"in each partition\" in its help",
                     key->name);
}

TEST(test_start_offsets_must_be_a_list_of_pairs)
{
    static const char *const invalid[] = {"0", "0:", ":1", "0:1,", "0:-1", "0:1x", "0:9999999999999999999"};
    struct queue_settings s;
    assert_int_equal(parse("topic=t start-offsets=3:77,0:0", &s), 0);
    assert_true(queue_settings_start_offset(&s, 3) == 77 && queue_settings_start_offset(&s, 0) == 0 &&
                queue_settings_start_offset(&s, 1) == -1);
    for (size_t i = 0; i < COUNT(invalid); i++) {
        const struct queue_setting set[] = {{"topic", "t"}, {"start-offsets", invalid[i]}};
        assert_int_equal(queue_settings_parse(&s, set, COUNT(set), NULL), ERR_INVALID_CONFIG);
    }
}

TEST(test_labels_are_limited_after_their_changes)
{
    char names[LABELS_MAX + 1][16], value[LABEL_VALUE_MAX + 2] = "";
    struct queue_setting set[LABELS_MAX + 2] = {[LABELS_MAX + 1] = {"label.0", NULL}};
    struct queue_settings s;
    for (unsigned i = 0; i <= LABELS_MAX; i++) {
        snprintf(names[i], sizeof names[i], "label.%u", i);
        set[i] = (struct queue_setting){names[i], value};
    }
    assert_int_equal(queue_settings_parse(&s, set, LABELS_MAX + 1, NULL), ERR_INVALID_CONFIG);
    assert_int_equal(queue_settings_parse(&s, set, LABELS_MAX + 2, NULL), 0);
    memset(value, 'x', LABEL_VALUE_MAX);
    assert_int_equal(queue_settings_parse(&s, set, 15, NULL), 0);
    assert_int_equal(queue_settings_parse(&s, set, 16, NULL), ERR_INVALID_CONFIG);
    value[LABEL_VALUE_MAX] = 'x';
    assert_int_equal(queue_settings_parse(&s, set, 1, NULL), ERR_INVALID_CONFIG);
    assert_int_equal(parse("label.=x", &s), ERR_INVALID_CONFIG);
}

TEST(test_resource_names_keep_virtual_hosts_apart)
{
    static const char *const cases[][3] = {
        {"/", "a/b", "a/b"},     {"a", "b/c", "@a/b/c"},       {"a/b", "c", "@a%2Fb/c"},
        {"/", "@a/b", "@/@a/b"}, {"a%2Fb", "c", "@a%252Fb/c"}, {"a", "", "@a/"},
    };
    char scoped[ACL_SCOPED_NAME_SIZE], longest[ACL_NAME_MAX + 1] = "";
    for (size_t i = 0; i < COUNT(cases); i++) {
        acl_scoped_name(cases[i][0], cases[i][1], scoped);
        assert_string_equal(scoped, cases[i][2]);
    }
    memset(longest, '%', ACL_NAME_MAX);
    acl_scoped_name(longest, longest, scoped);
    assert_int_equal(strlen(scoped), ACL_SCOPED_NAME_SIZE - 1);
}
