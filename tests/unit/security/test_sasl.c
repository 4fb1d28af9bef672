/* Tests the parsers of SASL messages. The tests in tests/unit/session/login run complete exchanges. */
#include "node/security/sasl.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* A string literal that may contain zero bytes. */
#define TEXT(literal) ((struct sasl_text){literal, sizeof(literal) - 1})
#define COUNT(array)  (sizeof(array) / sizeof((array)[0]))

static void assert_text(struct sasl_text text, const char *expected)
{
    assert_int_equal(text.size, strlen(expected));
    assert_memory_equal(text.data, expected, text.size);
}

TEST(test_scram_first_yields_user_and_nonce)
{
    struct sasl_scram_first first;
    assert_null(sasl_parse_scram_first(TEXT("n,,n=user,r=rOprNGfwEbeRWgbNEkqO"), &first));
    assert_string_equal(first.user, "user");
    assert_text(first.header, "n,,");
    assert_text(first.bare, "n=user,r=rOprNGfwEbeRWgbNEkqO");
    assert_text(first.nonce, "rOprNGfwEbeRWgbNEkqO");

    assert_null(sasl_parse_scram_first(TEXT("y,a=a=2Cb=3D2C,n=a=2Cb=3D2C,r=x=y,tokenauth=false,z="), &first));
    assert_string_equal(first.user, "a,b=2C");
    assert_text(first.header, "y,a=a=2Cb=3D2C,");
    assert_text(first.nonce, "x=y");
}

TEST(test_scram_first_is_rejected_when_malformed)
{
    const struct sasl_text messages[] = {
        {NULL, 0},
        TEXT("n,,"),
        TEXT("n,n=user,r=x"),
        TEXT("x,,n=user,r=x"),
        TEXT("p=tls-unique,,n=user,r=x"),
        TEXT("n,user,n=user,r=x"),
        TEXT("n,,m=ext,n=user,r=x"),
        TEXT("n,,n=,r=x"),
        TEXT("n,,n=a=b,r=x"),
        TEXT("n,,n=a=2,r=x"),
        TEXT("n,,n=admin\0x,r=x"),
        TEXT("n,,n=user"),
        TEXT("n,,n=user,r="),
        TEXT("n,,n=user,r=a b"),
        TEXT("n,,n=user,r=x,"),
        TEXT("n,,n=user,r=x,m=ext"),
        TEXT("n,,n=user,r=x,tokenauth=true"),
        TEXT("n,,r=x,n=user"),
    };
    struct sasl_scram_first first;
    for (size_t i = 0; i < COUNT(messages); i++)
        if (sasl_parse_scram_first(messages[i], &first) == NULL)
            fail_msg("message %zu was accepted", i);
}

/* Lesson: a user who had logged in could act as any other user by sending that name as the authorization id.
 */
TEST(test_authorization_id_of_another_user_is_rejected)
{
    struct sasl_scram_first first;
    struct sasl_plain plain;
    assert_non_null(sasl_parse_scram_first(TEXT("n,a=admin,n=alice,r=x"), &first));
    assert_non_null(sasl_parse_plain(TEXT("admin\0alice\0word"), &plain));
    assert_non_null(sasl_parse_plain(TEXT("alic\0alice\0word"), &plain));
    assert_null(sasl_parse_plain(TEXT("alice\0alice\0word"), &plain));
}

TEST(test_long_name_is_rejected_and_not_truncated)
{
    struct sasl_scram_first first;
    struct sasl_plain plain;
    char message[2 * SASL_NAME_SIZE];
    for (int size = USER_NAME_MAX; size <= USER_NAME_MAX + 1; size++) {
        struct sasl_text text = {message, (size_t)sprintf(message, "n,,n=%0*d,r=x", size, 0)};
        assert_int_equal(sasl_parse_scram_first(text, &first) == NULL, size == USER_NAME_MAX);
        text.size = (size_t)sprintf(message, "%c%0*d%cword", 0, size, 0, 0);
        assert_int_equal(sasl_parse_plain(text, &plain) == NULL, size == USER_NAME_MAX);
    }
}

TEST(test_scram_final_yields_fields_unless_malformed)
{
    const struct sasl_text malformed[] = {
        {NULL, 0},
        TEXT("c=biws,r=x"),
        TEXT("c=biws,p=AAAA"),
        TEXT("r=x,c=biws,p=AAAA"),
        TEXT("c=biws,r=x,p="),
        TEXT("c=biws,r=x,p=AAA"),
        TEXT("c=biws,r=x,p=AAAA,z=1"),
        TEXT("c=biws,r=x,m=1,p=AAAA"),
    };
    struct sasl_scram_final final;
    assert_null(sasl_parse_scram_final(TEXT("c=biws,r=nonce,z=1,p=AQID"), &final));
    assert_text(final.without_proof, "c=biws,r=nonce,z=1");
    assert_text(final.binding, "biws");
    assert_text(final.nonce, "nonce");
    assert_int_equal(final.proof_size, 3);
    assert_memory_equal(final.proof, "\1\2\3", 3);
    for (size_t i = 0; i < COUNT(malformed); i++)
        if (sasl_parse_scram_final(malformed[i], &final) == NULL)
            fail_msg("message %zu was accepted", i);
}

TEST(test_plain_yields_credentials_unless_malformed)
{
    const struct sasl_text malformed[] = {
        {NULL, 0}, TEXT("user\0word"), TEXT("\0\0word"), TEXT("\0user\0"), TEXT("\0user\0word\0"),
    };
    struct sasl_plain plain;
    assert_null(sasl_parse_plain(TEXT("\0a=2C\0two words"), &plain));
    assert_string_equal(plain.user, "a=2C");
    assert_text(plain.password, "two words");
    for (size_t i = 0; i < COUNT(malformed); i++)
        if (sasl_parse_plain(malformed[i], &plain) == NULL)
            fail_msg("message %zu was accepted", i);
}

TEST(test_bearer_yields_token_unless_malformed)
{
    const struct sasl_text malformed[] = {
        {NULL, 0},
        TEXT("\1"),
        TEXT("n,,\1\1"),
        TEXT("n,,auth=Bearer x\1\1"),
        TEXT("n,,\1auth=Bearer x\1"),
        TEXT("n,,\1auth=Bearer \1\1"),
        TEXT("n,,\1auth=Basic x\1\1"),
        TEXT("n,,\1auth=Bearer x y\1\1"),
        TEXT("n,,\1auth=Bearer x\1\1more"),
        TEXT("n,,\1auth=Bearer x\1auth=Bearer y\1\1"),
    };
    struct sasl_bearer bearer;
    assert_null(sasl_parse_bearer(TEXT("n,a=me,\1host=h\1auth=bearer  x.y.z\1trace=a b\1\1"), &bearer));
    assert_string_equal(bearer.authorization_id, "me");
    assert_text(bearer.token, "x.y.z");
    for (size_t i = 0; i < COUNT(malformed); i++)
        if (sasl_parse_bearer(malformed[i], &bearer) == NULL)
            fail_msg("message %zu was accepted", i);
}
