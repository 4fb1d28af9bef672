/* Tests the SCRAM computations against the example of RFC 7677, and strict base64. */
#include "proto/security/base64.h"
#include "proto/security/scram.h"
#include <string.h>

#include "tests/runner/c_test.h"

#define NONCE "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
#define SALT  "W22ZaJ0SNY7soEsUEjb6gQ=="

static const char message[] = "n=user,r=rOprNGfwEbeRWgbNEkqO,r=" NONCE ",s=" SALT ",i=4096,c=biws,r=" NONCE;

static struct scram_verifier make_verifier(enum scram_mechanism mechanism, uint8_t salted[SCRAM_KEY_MAX])
{
    struct scram_verifier v = {.mechanism = mechanism, .iterations = 4096};
    v.salt_size = (size_t)base64_decode(SALT, strlen(SALT), v.salt, sizeof(v.salt));
    scram_salt_password(mechanism, "pencil", 6, v.salt, v.salt_size, v.iterations, salted);
    scram_verifier_set_keys(&v, salted);
    return v;
}

TEST(test_proof_and_signature_match_the_rfc)
{
    uint8_t salted[SCRAM_KEY_MAX], proof[SCRAM_KEY_MAX], signature[SCRAM_KEY_MAX];
    char text[BASE64_TEXT_SIZE(32)];
    struct scram_verifier v = make_verifier(SCRAM_SHA_256, salted);
    scram_client_proof(SCRAM_SHA_256, salted, message, strlen(message), proof);
    base64_encode(proof, 32, text);
    assert_string_equal(text, "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    scram_server_signature(&v, message, strlen(message), signature);
    base64_encode(signature, 32, text);
    assert_string_equal(text, "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_true(scram_proof_is_valid(&v, message, strlen(message), proof));
    assert_false(scram_proof_is_valid(&v, message, strlen(message) - 1, proof));
    proof[31] ^= 1;
    assert_false(scram_proof_is_valid(&v, message, strlen(message), proof));
}

TEST(test_verifier_text_is_parsed_only_if_complete)
{
    uint8_t salted[SCRAM_KEY_MAX];
    char text[SCRAM_VERIFIER_TEXT_SIZE], again[SCRAM_VERIFIER_TEXT_SIZE];
    struct scram_verifier v = make_verifier(SCRAM_SHA_512, salted), parsed;
    v.salt_size = SCRAM_SALT_MAX;
    scram_verifier_format(&v, text);
    assert_true(scram_verifier_parse(text, &parsed));
    scram_verifier_format(&parsed, again);
    assert_string_equal(again, text);
    for (size_t size = strlen(text); size-- > 0;) {
        text[size] = '\0';
        assert_false(scram_verifier_parse(text, &parsed));
    }
    v.iterations = SCRAM_ITERATIONS_MIN - 1;
    scram_verifier_format(&v, text);
    assert_false(scram_verifier_parse(text, &parsed));
}

TEST(test_base64_is_rejected_unless_canonical)
{
    static const char *const cases[] = {
        "QQ", "QR==", "Q===", "====", "QQ==QQ==", " QQ=", "QQ=Q", "Q-_Q", "QUJDRA=="};
    char out[3];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        if (base64_decode(cases[i], strlen(cases[i]), out, sizeof(out)) != -1)
            fail_msg("\"%s\" was accepted", cases[i]);
    assert_int_equal(base64_decode("QUI=", 4, out, 2), 2);
    assert_memory_equal(out, "AB", 2);
}
