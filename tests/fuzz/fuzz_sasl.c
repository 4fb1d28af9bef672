/* Fuzzes the parsers of SASL messages. Every input is passed to each of them. Results must lie within the
 * input, and no input may complete a SCRAM exchange. */
#include "node/base/assert.h"
#include "node/security/scram_server.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_part(struct sasl_text message, struct sasl_text part)
{
    ASSERT(part.size > 0 && part.data >= message.data &&
           part.data + part.size <= message.data + message.size);
}

static void check_name(const char name[SASL_NAME_SIZE])
{
    ASSERT(name[0] != '\0' && strnlen(name, SASL_NAME_SIZE) <= USER_NAME_MAX);
}

static void run_exchange(const struct sasl_scram_first *first, struct sasl_text final)
{
    static const uint8_t zeros[SCRAM_SERVER_NONCE_SIZE];
    struct scram_server server = {0};
    struct scram_verifier verifier;
    struct bytes response = {0};
    scram_invent_verifier(SCRAM_SHA_256, first->user, zeros, sizeof(zeros), &verifier);
    scram_server_start(&server, first, &verifier, zeros, &response);
    ASSERT(scram_server_finish(&server, &verifier, final, &response) != NULL);
    scram_server_close(&server);
    bytes_close(&response);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char valid_first[] = "n,,n=user,r=nonce";
    const struct sasl_text message = {(const char *)data, size};
    struct sasl_scram_first first;
    struct sasl_plain plain;
    struct sasl_bearer bearer;

    if (sasl_parse_scram_first(message, &first) == NULL) {
        check_name(first.user);
        check_part(message, first.nonce);
        ASSERT(first.header.size + first.bare.size == size);
        run_exchange(&first, message);
    }
    ASSERT(sasl_parse_scram_first((struct sasl_text){valid_first, strlen(valid_first)}, &first) == NULL);
    run_exchange(&first, message);
    if (sasl_parse_plain(message, &plain) == NULL) {
        check_name(plain.user);
        check_part(message, plain.password);
    }
    if (sasl_parse_bearer(message, &bearer) == NULL)
        check_part(message, bearer.token);
    return 0;
}
