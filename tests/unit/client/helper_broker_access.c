/* Implements the model broker's logins and denials; see struct broker_access. */
#include "proto/security/base64.h"
#include "proto/security/scram.h"
#include "tests/unit/client/helper_broker.h"
#include <stdio.h>
#include <string.h>

enum { TEXT_SIZE = 400 };

static bool is_on(const struct broker_session *s)
{
    return s->broker->access.secret != NULL && !s->broker->access.is_off[s->node];
}

void broker_access_hello(const struct broker_session *s, Flotilla__HelloResponse *hello)
{
    static char *mechanisms[] = {"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"};

    if (!is_on(s))
        return;
    hello->mechanisms = mechanisms;
    hello->n_mechanisms = sizeof(mechanisms) / sizeof(mechanisms[0]);
    hello->login_required = !s->broker->access.is_optional;
}

bool broker_denies(const struct broker *b, uint16_t type)
{
    return type < 64 && (b->access.denied_types >> type & 1) != 0;
}

/* Checks the client-final-message, and writes the server-final-message. */
static bool scram_finish(struct broker_session *s, char *final, char *reply)
{
    const struct broker_access *a = &s->broker->access;
    struct scram_verifier v = {.mechanism = strcmp(s->mechanism, "SCRAM-SHA-512") == 0 ? SCRAM_SHA_512
                                                                                       : SCRAM_SHA_256};
    uint8_t salted[SCRAM_KEY_MAX], proof[SCRAM_KEY_MAX], signature[SCRAM_KEY_MAX];
    char message[sizeof(s->transcript) + TEXT_SIZE + 1], *proof_text = strstr(final, ",p=");

    base64_decode(proof_text + 3, strlen(proof_text + 3), proof, sizeof(proof));
    *proof_text = '\0';
    size_t size = (size_t)sprintf(message, "%s,%s", s->transcript, final);
    scram_salt_password(v.mechanism, a->secret, strlen(a->secret), (const uint8_t *)"salt", 4, 4096, salted);
    scram_verifier_set_keys(&v, salted);
    scram_server_signature(&v, message, size, signature);
    signature[scram_key_size(v.mechanism) - 1] ^= a->forgery == FORGE_SIGNATURE;
    if (a->forgery != FORGE_NO_SIGNATURE)
        base64_encode(signature, scram_key_size(v.mechanism), stpcpy(reply, "v="));
    return a->forgery != FORGE_NOTHING || scram_proof_is_valid(&v, message, size, proof);
}

/* Runs one step of a login. Writes the response's token to `reply`, and returns false if the login fails. */
static bool login_step(struct broker_session *s, const Flotilla__AuthenticateRequest *request, char *reply,
                       bool *done)
{
    const struct broker_access *a = &s->broker->access;
    char text[TEXT_SIZE] = "", expected[TEXT_SIZE];
    bool is_first = request->mechanism[0] != '\0';

    memcpy(text, request->token.data, request->token.len);
    if (is_first)
        snprintf(s->mechanism, sizeof(s->mechanism), "%s", request->mechanism);
    *done = true;
    if (strcmp(s->mechanism, "PLAIN") == 0)
        return request->token.len == (size_t)sprintf(expected, "%calice%c%s", 0, 0, a->secret) &&
               memcmp(text, expected, request->token.len) == 0;
    if (strcmp(s->mechanism, "OAUTHBEARER") == 0) {
        sprintf(expected, "n,,\001auth=Bearer %s\001\001", a->secret);
        *done = strcmp(text, expected) == 0;
        strcpy(reply, *done ? "" : "{\"status\":\"invalid_token\"}");
        return is_first;
    }
    if (!is_first)
        return scram_finish(s, text, reply);
    *done = a->forgery == FORGE_EARLY_SUCCESS;
    sprintf(reply, "r=%.100snode,s=c2FsdA==,i=4096", strstr(text, ",r=") + 3);
    sprintf(s->transcript, "%.200s,%.200s", text + 3, reply);
    return strncmp(text, "n,,n=alice,", 11) == 0;
}

static void on_authenticate(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct broker_access *a = &s->broker->access;
    if (a->delays_logins)
        return;
    Flotilla__AuthenticateRequest *request =
        flotilla__authenticate_request__unpack(NULL, head->header_length, data);
    Flotilla__AuthenticateResponse m = FLOTILLA__AUTHENTICATE_RESPONSE__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    char reply[TEXT_SIZE] = "";
    bool done = false;

    a->login_requests++;
    status.error = a->login_error[s->node];
    if (status.error == 0 && !login_step(s, request, reply, &done))
        status.error = ERR_AUTHENTICATION_FAILED;
    m.status = &status;
    m.token = (ProtobufCBinaryData){strlen(reply), (uint8_t *)reply};
    m.done = done && status.error == 0;
    m.lifetime_ms = a->lifetime_ms;
    s->is_logged_in |= m.done;
    a->logins += m.done != 0;
    broker_session_send(s, head->type, FRAME_RESPONSE, head->correlation, &m.base, NULL, 0);
    flotilla__authenticate_request__free_unpacked(request, NULL);
}

bool broker_access_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct broker_access *a = &s->broker->access;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__PingResponse m = FLOTILLA__PING_RESPONSE__INIT; /* An error response holds only a Status. */

    if (a->requires_tls) {
        bytes_append(&s->output, (unsigned char[]){21, 3, 3, 0, 2, 2, 70}, 7);
        return true;
    }
    if (head->type == FRAME_AUTHENTICATE && is_on(s)) {
        on_authenticate(s, head, data);
        return true;
    }
    if (head->type != FRAME_HELLO && is_on(s) && !a->is_optional && !s->is_logged_in) {
        s->cut = true;
        return true;
    }
    if (head->type == FRAME_METADATA || !broker_denies(s->broker, head->type))
        return false; /* A metadata response reports a denial for each topic. */
    a->denials++;
    status.error = a->denial;
    m.status = &status;
    broker_session_send(s, head->type, FRAME_RESPONSE, head->correlation, &m.base, NULL, 0);
    return true;
}
