/* Compares the ACLs for RabbitMQ's permissions with PCRE, which is what RabbitMQ evaluates. */
#define PCRE2_CODE_UNIT_WIDTH 8
#include "node/api/permissions/permissions.h"
#include "tests/unit/seed.h"
#include <pcre2.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static struct acl_table *rules;
static json_t *differences;

static int clear(void **)
{
    acl_table_destroy(rules);
    json_decref(differences);
    rules = NULL;
    differences = NULL;
    return 0;
}

GROUP_FIXTURE(NULL, clear);

static void translate(const char *user, json_t *object)
{
    clear(NULL);
    rules = acl_table_create();
    differences = json_array();
    json_t *permission = permission_normalize(object);
    assert_non_null(permission);
    assert_true(permission_translate(user, permission, rules, differences));
    /* A plan compares texts, so the stored form must also keep the order of the members. */
    char *tags[PERMISSION_TAGS_MAX];
    const Flotilla__PermissionRecord record = permission_to_record(user, permission, tags);
    json_t *stored = permission_from_record(&record);
    char *expected = json_dumps(permission, 0), *found = json_dumps(stored, 0);
    assert_string_equal(found, expected);
    free(expected);
    free(found);
    json_decref(stored);
    json_decref(permission);
    json_decref(object);
}

static json_t *rights(const char *vhost, const char *configure, const char *write, const char *read)
{
    return json_pack("{ss ss ss ss}", "vhost", vhost, "configure", configure, "write", write, "read", read);
}

static bool allows(enum acl_operation operation, enum acl_resource resource, const char *vhost,
                   const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    return acl_table_allows(
        rules, &(struct access_request){"u", "10.0.0.1", operation, resource, scoped, NULL}, NULL);
}

static void append_random(char *text, const char *const *choices, size_t count, unsigned length)
{
    while (length-- > 0)
        strcat(text, choices[(size_t)random() % count]);
}

static void random_pattern(char text[256])
{
    static const char *const starts[] = {"^", "^", "^", "", "^(?!", "^("};
    static const char *const usual[] = {
        "a", "a",  "b", "b", "\\.", "@",    "/",     "\\*",     "é",       ".*",       ".*", ".+", "$",
        "$", "|^", "|", ".", "?",   "[ab]", "[a-b]", "(a|b.*)", "(?:ab|)", "(\\..+)?", "*",  "+"};
    static const char *const odd[] = {"(",     ")",           "[",    "]",      "[^a]",  "\\d", "\\w",
                                      "{2}",   "(?i)",        "(?x)", "(?=a)",  "\\Q",   "\\b", "*+",
                                      "^",     "-",           "\\",   "[]a]",   "[.a.]", " ",   "(*F)",
                                      "[b-a]", "[[:alpha:]]", "*?",   "[\\d-]", "\\1",   "#",   "}"};
    text[0] = '\0';
    append_random(text, starts, COUNT(starts), 1);
    if (strchr(text, '(') != NULL) {
        append_random(text, usual, COUNT(usual), 1 + (unsigned)random() % 3);
        strcat(text, ")");
    }
    for (long i = random() % 6; i > 0; i--)
        random() % 10 > 0 ? append_random(text, usual, COUNT(usual), 1)
                          : append_random(text, odd, COUNT(odd), 1);
}

TEST(test_rules_never_exceed_the_pattern_and_equal_it_unless_reported)
{
    enum { PATTERNS = 4000, NAMES = 80 };
    static const char *const letters[] = {"a", "a", "a", "b", "b", ".", "@", "/", "*", "é", "A", "1"};
    static const char *const vhosts[] = {"/", "a", "a/"};
    unsigned granted = 0, exact = 0;
    srandom((unsigned)unit_seed());
    pcre2_match_data *match = pcre2_match_data_create(1, NULL);
    for (unsigned i = 0; i < PATTERNS; i++) {
        char pattern[256];
        int error;
        PCRE2_SIZE offset;
        random_pattern(pattern);
        const char *vhost = vhosts[i % 3];
        translate("u", rights(vhost, "", "", pattern));
        pcre2_code *code = pcre2_compile((PCRE2_SPTR)(pattern[0] != '\0' ? pattern : "^$"),
                                         PCRE2_ZERO_TERMINATED, 0, &error, &offset, NULL);
        bool is_exact = json_array_size(differences) == 0;
        exact += is_exact;
        for (unsigned k = 0; k < NAMES; k++) {
            char name[32] = "";
            append_random(name, letters, COUNT(letters), 1 + k % 4);
            bool matches =
                code != NULL && pcre2_match(code, (PCRE2_SPTR)name, strlen(name), 0, 0, match, NULL) >= 0;
            bool is_allowed = allows(ACL_READ, ACL_QUEUE, vhost, name);
            if (is_allowed ? !matches : matches && is_exact)
                fail_msg("pattern '%s' in vhost %s: '%s' is %s", pattern, vhost, name,
                         is_allowed ? "allowed" : "denied");
            assert_false(allows(ACL_READ, ACL_QUEUE, vhosts[(i + 1 + k % 2) % 3], name));
            granted += is_allowed;
        }
        pcre2_code_free(code);
    }
    pcre2_match_data_free(match);
    assert_true(granted > PATTERNS && exact > PATTERNS / 10); /* Granting nothing would pass too. */
}

TEST(test_common_patterns_are_exact)
{
    static const struct {
        const char *pattern, *inside, *outside;
    } cases[] = {
        {".*", "@any", NULL},
        {"^.*$", "any", NULL},
        {"^$", NULL, "any"},
        {"", NULL, "any"},
        {"^orders\\..*", "orders.eu", "ordersx"},
        {"^(amq\\.gen.*|amq\\.default|jobs)$", "jobs", "jobs2"},
        {"^app-(eu|us)\\..+$", "app-us.x", "app-us."},
        {"^(?!secret\\.).*", "open", "secret.key"},
        {"^q[0-9]$", "q7", "q77"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        translate("u", rights("/", cases[i].pattern, "", ""));
        assert_int_equal(json_array_size(differences), 0);
        assert_true(cases[i].inside == NULL || allows(ACL_CREATE, ACL_EXCHANGE, "/", cases[i].inside));
        assert_true(cases[i].outside == NULL || !allows(ACL_CREATE, ACL_EXCHANGE, "/", cases[i].outside));
    }
}

TEST(test_queue_is_writable_only_if_the_user_could_send_to_it)
{
    translate("u", rights("/", "^$", "^events$", "^$"));
    assert_true(allows(ACL_WRITE, ACL_EXCHANGE, "/", "events"));
    assert_false(allows(ACL_WRITE, ACL_QUEUE, "/", "events"));
    translate("u", rights("/", "^app\\.", "^app\\.", "^(app\\..*|events)$"));
    assert_true(allows(ACL_WRITE, ACL_QUEUE, "/", "app.jobs"));
    assert_int_equal(json_array_size(differences), 0);
    translate("u", rights("/", "^$", "^(amq\\.default|jobs)$", "^$"));
    assert_true(allows(ACL_WRITE, ACL_QUEUE, "/", "jobs"));
    assert_false(allows(ACL_WRITE, ACL_QUEUE, "/", "other"));
    assert_int_equal(json_array_size(differences), 1);
}

TEST(test_guest_has_rights_only_on_loopback)
{
    translate("guest", json_pack("{ss}", "tags", "administrator"));
    struct access_request request = {"guest", "10.0.0.1", ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, NULL};
    assert_false(acl_table_allows(rules, &request, NULL));
    request.host = "::1";
    assert_true(acl_table_allows(rules, &request, NULL));
}
