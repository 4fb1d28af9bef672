/* Tests the ACL table: Kafka's semantics by example, and random tables against a model that scans a list. */
#include "node/base/prng.h"
#include "node/security/acl_table.h"
#include "node/security/names.h"
#include "tests/unit/seed.h"
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static int set_up(void **state)
{
    *state = acl_table_create();
    return 0;
}

static int tear_down(void **state)
{
    acl_table_destroy(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct acl topic_rule(enum acl_permission permission, enum acl_operation operation,
                             enum acl_pattern pattern, const char *name)
{
    return (struct acl){ACL_TOPIC, pattern, name, "User:alice", "*", operation, permission};
}

static void add(struct acl_table *t, struct acl rule)
{
    assert_null(acl_check(&rule));
    assert_true(acl_table_add(t, &rule));
}

static bool allows(const struct acl_table *t, enum acl_operation operation, const char *topic)
{
    return acl_table_allows(
        t, &(struct access_request){"alice", "10.0.0.1", operation, ACL_TOPIC, topic, NULL}, NULL);
}

static void count_rule(void *data, const struct acl *rule)
{
    (void)rule;
    ++*(size_t *)data;
}

/* ---- examples ---- */

/* Lesson: a resource without any rule must not be open to everyone. */
TEST(test_request_is_denied_without_matching_rule)
{
    struct acl_table *t = *state;
    assert_false(allows(t, ACL_READ, "orders"));
    add(t, topic_rule(ACL_ALLOW, ACL_READ, ACL_LITERAL, "orders"));
    assert_true(allows(t, ACL_READ, "orders"));
    assert_false(allows(t, ACL_READ, "orders2"));
    assert_false(allows(t, ACL_READ, "order"));
    assert_false(allows(t, ACL_READ, "*"));
    assert_false(allows(t, ACL_WRITE, "orders"));
}

/* Lesson: a deny rule on a short prefix must be found although other prefixes sort between it and the name.
 */
TEST(test_deny_on_short_prefix_overrides_allow_on_longer_one)
{
    struct acl_table *t = *state;
    add(t, topic_rule(ACL_DENY, ACL_READ, ACL_PREFIXED, "pay"));
    add(t, topic_rule(ACL_ALLOW, ACL_ALL, ACL_PREFIXED, "payments.a"));
    add(t, topic_rule(ACL_ALLOW, ACL_ALL, ACL_PREFIXED, "payments.eu"));
    add(t, topic_rule(ACL_ALLOW, ACL_ALL, ACL_PREFIXED, "payments.eu-1"));
    const struct acl *rule;
    const struct access_request request = {"alice", "::1", ACL_READ, ACL_TOPIC, "payments.eu-2", NULL};
    assert_false(acl_table_allows(t, &request, &rule));
    assert_string_equal(rule->name, "pay");
    assert_true(allows(t, ACL_WRITE, "payments.eu-2"));
}

TEST(test_describe_is_implied_by_allow_but_not_by_deny)
{
    struct acl_table *t = *state;
    add(t, topic_rule(ACL_ALLOW, ACL_WRITE, ACL_LITERAL, "*"));
    add(t, topic_rule(ACL_DENY, ACL_READ, ACL_LITERAL, "orders"));
    assert_true(allows(t, ACL_DESCRIBE, "orders"));
    assert_false(allows(t, ACL_DESCRIBE_CONFIGS, "orders"));
}

TEST(test_spellings_of_one_address_are_one_rule)
{
    struct acl_table *t = *state;
    struct acl rule = topic_rule(ACL_ALLOW, ACL_READ, ACL_LITERAL, "orders");
    rule.host = "2001:DB8:0:0:0:0:0:1";
    add(t, rule);
    assert_true(acl_table_allows(
        t, &(struct access_request){"alice", "2001:db8::1", ACL_READ, ACL_TOPIC, "orders", NULL}, NULL));
    rule.host = "2001:0db8::0001";
    assert_false(acl_table_add(t, &rule));
    size_t selected = 0;
    acl_table_each(t, &rule, count_rule, &selected);
    assert_int_equal(selected, 1);
    assert_true(acl_table_remove(t, &rule));
    assert_int_equal(acl_table_text_bytes(t), 0);

    rule.host = "::ffff:10.0.0.1";
    add(t, rule);
    assert_true(allows(t, ACL_READ, "orders"));
}

TEST(test_match_filter_selects_the_rule_for_the_default_vhost)
{
    struct acl rule = {ACL_QUEUE, ACL_PREFIXED, ACL_DEFAULT_VHOST_PREFIX, "User:a", "*", ACL_READ, ACL_ALLOW};
    size_t in_default = 0, in_other = 0;
    add(*state, rule);
    rule.pattern = ACL_PATTERN_MATCH;
    rule.name = "jobs";
    acl_table_each(*state, &rule, count_rule, &in_default);
    rule.name = "@shop/jobs";
    acl_table_each(*state, &rule, count_rule, &in_other);
    assert_int_equal(in_default, 1);
    assert_int_equal(in_other, 0);
}

TEST_WITH(test_rule_that_could_never_match_is_invalid, NULL, NULL)
{
    static const struct acl rules[] = {
        {ACL_RESOURCE_ANY, ACL_LITERAL, "t", "User:a", "*", ACL_READ, ACL_DENY},
        {99, ACL_LITERAL, "t", "User:a", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_PATTERN_MATCH, "t", "User:a", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_PREFIXED, "", "User:a", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, NULL, "User:a", "*", ACL_READ, ACL_DENY},
        {ACL_CLUSTER, ACL_LITERAL, "other", "User:a", "*", ACL_ALTER, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "a", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "Group:a", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "User:", "*", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "User:a", "localhost", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "User:a", "10.0.0.0/8", ACL_READ, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "User:a", "*", ACL_OPERATION_ANY, ACL_DENY},
        {ACL_TOPIC, ACL_LITERAL, "t", "User:a", "*", ACL_READ, ACL_PERMISSION_ANY},
    };
    for (size_t i = 0; i < COUNT(rules); i++)
        assert_non_null(acl_check(&rules[i]));
}

TEST_WITH(test_user_name_must_be_printable_utf8_and_not_reserved, NULL, NULL)
{
    static const char *const valid[] = {"a", "CN=a b,O=c", "j\xc3\xbcrgen", "\xe6\x97\xa5",
                                        "\xf0\x9f\x9a\xa2"};
    static const char *const invalid[] = {"",         "*",        "ANONYMOUS",    "a\nb",
                                          "\x7f",     "\xc2\x9b", "\xc0\xaf",     "\xe0\x80\xaf",
                                          "\xe6\x97", "\x80",     "\xed\xa0\x80", "\xf4\x90\x80\x80"};
    for (size_t i = 0; i < COUNT(valid); i++)
        assert_true(user_name_is_valid(valid[i]));
    for (size_t i = 0; i < COUNT(invalid); i++)
        assert_false(user_name_is_valid(invalid[i]));
    char name[USER_NAME_MAX + 2] = "";
    memset(name, 'x', USER_NAME_MAX + 1);
    assert_false(user_name_is_valid(name));
    assert_true(user_name_is_valid(name + 1));
}

/* ---- the model ---- */

enum { MODEL_RULES_MAX = 64, TABLES = 300, QUERIES = 200 };

/* Short names over two letters, so that many of them are prefixes of each other. */
static const char *const names[] = {"*",   "*a",   "a", "aa", "aaa", "aab", "ab", "aba",
                                    "abb", "abba", "b", "ba", "bab", "bb",  "bbb"};
static const char *const principals[] = {"User:*", "User:al", "User:alice", "User:bob"};
static const char *const hosts[] = {"*", "10.0.0.1", "10.0.0.10", "::1"};

struct model {
    struct acl rules[MODEL_RULES_MAX];
    size_t count;
};

#define PICK(prng, array) ((array)[prng_below(prng, COUNT(array))])

static bool equals(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static bool model_covers_name(const struct acl *rule, const char *name)
{
    if (rule->pattern == ACL_PREFIXED)
        return strstr(name, rule->name) == name;
    return equals(rule->name, name) || equals(rule->name, "*");
}

static bool model_applies(const struct acl *rule, const struct access_request *r)
{
    static const unsigned implied_by[ACL_IDEMPOTENT_WRITE + 1] = {
        [ACL_DESCRIBE] = 1 << ACL_READ | 1 << ACL_WRITE | 1 << ACL_DELETE | 1 << ACL_ALTER,
        [ACL_DESCRIBE_CONFIGS] = 1 << ACL_ALTER_CONFIGS};
    unsigned operations =
        1u << ACL_ALL | 1u << r->operation | (rule->permission == ACL_ALLOW ? implied_by[r->operation] : 0);
    return rule->resource == r->resource && model_covers_name(rule, r->name) &&
           (equals(rule->principal, "User:*") || equals(rule->principal + strlen("User:"), r->user)) &&
           (equals(rule->host, "*") || equals(rule->host, r->host)) &&
           (operations >> rule->operation & 1) != 0;
}

static bool model_allows(const struct model *m, const struct access_request *r)
{
    bool allowed = false;
    for (size_t i = 0; i < m->count; i++) {
        if (model_applies(&m->rules[i], r)) {
            if (m->rules[i].permission == ACL_DENY)
                return false;
            allowed = true;
        }
    }
    return allowed;
}

/* Tries every name, every name with a letter that no rule has appended, and that letter alone. */
static bool model_allows_some(const struct model *m, struct access_request r)
{
    char longer[16];
    const char *prefix = r.name;
    for (size_t i = 0; i < COUNT(names); i++) {
        snprintf(longer, sizeof(longer), "%sz", names[i]);
        const char *const candidates[] = {names[i], longer, "z"};
        for (size_t k = 0; k < COUNT(candidates); k++) {
            r.name = candidates[k];
            if (strncmp(r.name, prefix, strlen(prefix)) == 0 && model_allows(m, &r))
                return true;
        }
    }
    return false;
}

static bool model_selects(const struct acl *f, const struct acl *rule)
{
    bool has_name = f->name == NULL || (f->pattern == ACL_PATTERN_MATCH ? model_covers_name(rule, f->name)
                                                                        : equals(f->name, rule->name));
    return has_name && (f->pattern <= ACL_PATTERN_MATCH || f->pattern == rule->pattern) &&
           (f->resource == ACL_RESOURCE_ANY || f->resource == rule->resource) &&
           (f->principal == NULL || equals(f->principal, rule->principal)) &&
           (f->host == NULL || equals(f->host, rule->host)) &&
           (f->operation == ACL_OPERATION_ANY || f->operation == rule->operation) &&
           (f->permission == ACL_PERMISSION_ANY || f->permission == rule->permission);
}

static struct acl random_rule(struct prng *p)
{
    struct acl rule = {.resource = prng_below(p, 4) == 0 ? ACL_GROUP : ACL_TOPIC};
    rule.pattern = prng_below(p, 2) == 0 ? ACL_LITERAL : ACL_PREFIXED;
    rule.name = PICK(p, names);
    rule.principal = PICK(p, principals);
    rule.host = prng_below(p, 2) == 0 ? "*" : PICK(p, hosts);
    rule.operation = prng_below(p, 3) == 0 ? ACL_ALL : ACL_READ + (unsigned)prng_below(p, 10);
    rule.permission = prng_below(p, 4) == 0 ? ACL_DENY : ACL_ALLOW;
    return rule;
}

static void change_randomly(struct acl_table *t, struct model *m, struct prng *p)
{
    if (m->count == MODEL_RULES_MAX || (m->count > 0 && prng_below(p, 4) == 0)) {
        struct acl *victim = &m->rules[prng_below(p, m->count)];
        assert_true(acl_table_remove(t, victim));
        assert_false(acl_table_remove(t, victim));
        *victim = m->rules[--m->count];
        return;
    }
    const struct acl rule = random_rule(p);
    bool is_new = true;
    for (size_t i = 0; i < m->count; i++)
        is_new = is_new && !model_selects(&rule, &m->rules[i]);
    assert_int_equal(acl_table_add(t, &rule), is_new);
    if (is_new)
        m->rules[m->count++] = rule;
}

static void compare_decision(const struct acl_table *t, const struct model *m, struct prng *p)
{
    const struct acl like = random_rule(p);
    struct access_request r = {.resource = like.resource, .name = like.name};
    r.user = principals[1 + prng_below(p, COUNT(principals) - 1)] + strlen("User:");
    r.host = hosts[1 + prng_below(p, COUNT(hosts) - 1)];
    r.operation = ACL_READ + (unsigned)prng_below(p, 10);
    const struct acl *rule;
    assert_int_equal(acl_table_allows(t, &r, &rule), model_allows(m, &r));
    assert_true(rule == NULL || model_applies(rule, &r));
    assert_int_equal(acl_table_allows_some(t, &r), model_allows_some(m, r));
    r.name = "";
    assert_int_equal(acl_table_allows_some(t, &r), model_allows_some(m, r));
}

static void compare_filter(const struct acl_table *t, const struct model *m, struct prng *p)
{
    struct acl f = random_rule(p);
    uint64_t any = prng_next(p) | prng_next(p);
    f.pattern = ACL_PATTERN_ANY + (unsigned)prng_below(p, 4);
    f.name = prng_below(p, 3) == 0 ? NULL : f.name;
    f.resource = any & 1 ? ACL_RESOURCE_ANY : f.resource;
    f.principal = any & 2 ? NULL : f.principal;
    f.host = any & 4 ? NULL : f.host;
    f.operation = any & 8 ? ACL_OPERATION_ANY : f.operation;
    f.permission = any & 16 ? ACL_PERMISSION_ANY : f.permission;
    size_t expected = 0, selected = 0;
    for (size_t i = 0; i < m->count; i++)
        expected += model_selects(&f, &m->rules[i]);
    acl_table_each(t, &f, count_rule, &selected);
    assert_int_equal(selected, expected);
}

TEST_WITH(test_table_agrees_with_model_for_random_rules, NULL, NULL)
{
    struct prng p;
    prng_init(&p, unit_seed());
    for (unsigned table = 0; table < TABLES; table++) {
        struct acl_table *t = acl_table_create();
        struct model m = {0};
        for (unsigned query = 0; query < QUERIES; query++) {
            change_randomly(t, &m, &p);
            assert_int_equal(acl_table_count(t), m.count);
            compare_decision(t, &m, &p);
            compare_filter(t, &m, &p);
        }
        acl_table_destroy(t);
    }
}
