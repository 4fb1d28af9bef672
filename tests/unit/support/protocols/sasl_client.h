/* The client's side of SASL for tests, independent of the protocol that carries the tokens. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_SASL_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_SASL_CLIENT_H

#include "node/security/sasl.h"

enum { SASL_CLIENT_TEXT_SIZE = 2048 };

/* Returns the password of a test user. It is random for each process, and valid until the next call. */
const char *test_password(const char *user);
/* Computes SaltedPassword with the verifier's mechanism, salt and iterations. It caches recent results. */
void test_salt_password(const struct scram_verifier *verifier, const char *password,
                        uint8_t salted[SCRAM_KEY_MAX]);
/* Computes a verifier for the password, with a random salt. */
void test_verifier(enum scram_mechanism mechanism, const char *password, struct scram_verifier *verifier);

/* One SCRAM exchange. A test may change the public fields between the calls to send invalid messages. */
struct scram_client {
    enum scram_mechanism mechanism;
    char first[SASL_CLIENT_TEXT_SIZE];        /* The client-first-message. */
    char server_first[SASL_CLIENT_TEXT_SIZE]; /* Set by scram_client_receive, like the next three fields. */
    char nonce[SASL_CLIENT_TEXT_SIZE / 2];    /* The nonce of the final message. */
    char binding[SASL_CLIENT_TEXT_SIZE / 4];
    struct scram_verifier verifier;    /* The salt and the iterations that the server reported. */
    char final[SASL_CLIENT_TEXT_SIZE]; /* The client-final-message; set by scram_client_prove. */
    char server_final[128];            /* The response that proves the server's identity; likewise. */
};

#define SCRAM_CLIENT_NONCE "client-nonce"

/* Builds the first message. `user` must already be escaped. */
void scram_client_start(struct scram_client *c, enum scram_mechanism mechanism, const char *user);
void scram_client_receive(struct scram_client *c, const void *server_first, size_t size);
void scram_client_prove(struct scram_client *c, const char *password);

#endif
