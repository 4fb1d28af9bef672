/* Tests the layout of the console's session token, which browsers hold across an upgrade. */
#include "node/security/session_token.h"
#include <string.h>

#include "tests/runner/c_test.h"

TEST(test_token_has_a_stable_layout_and_another_format_is_rejected)
{
    static const unsigned char expected[] = {
        1, [8] = 2, [16] = 3, [24] = 4, [32] = 5, [40] = 6, [48] = 7, 'u', 0, 'r'};
    const struct session_claims claims = {2, 3, 4, 5, 6, 7};
    char text[SESSION_TOKEN_SIZE];
    struct session_token token;
    session_token_sign(&claims, "u", "r", (uint8_t[SESSION_KEY_SIZE]){0}, text);
    assert_true(session_token_parse(&token, text, strlen(text)));
    assert_int_equal(token.size, sizeof expected);
    assert_memory_equal(token.bytes, expected, sizeof expected);
    assert_memory_equal(&token.claims, &claims, sizeof claims);
    text[0]++;
    assert_false(session_token_parse(&token, text, strlen(text)));
}
