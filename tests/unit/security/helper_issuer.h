/* A token issuer for tests: it generates keys, publishes them as a JWK set and signs tokens. */
#ifndef UNIT_SECURITY_HELPER_ISSUER_H
#define UNIT_SECURITY_HELPER_ISSUER_H

#include <cjose/cjose.h>

enum { ISSUER_TEXT_SIZE = 8192 };

/* Creates a P-256 key if `rsa_bits` is 0, otherwise an RSA key. Release it with cjose_jwk_release. */
cjose_jwk_t *issuer_key(const char *id, size_t rsa_bits);
/* Writes the JWK set of the public keys. The list ends with NULL. */
void issuer_key_set(char text[ISSUER_TEXT_SIZE], const cjose_jwk_t *key, ...);
/* Signs a token and returns `token`. `header` and `claims` are JSON in which ' stands for ". */
char *issuer_sign(char token[ISSUER_TEXT_SIZE], const cjose_jwk_t *key, const char *header,
                  const char *claims);
/* Builds a token from the same input, with `signature` as its last part. */
char *issuer_forge(char token[ISSUER_TEXT_SIZE], const char *header, const char *claims,
                   const char *signature);

#endif
