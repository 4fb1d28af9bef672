/* Reads, prompts for or generates a user's new password. */
#include "client/cli/access/new_password.h"

#include "client/cli/init/files.h"
#include "client/cli/util/prompt.h"
#include "flotilla.h"
#include "proto/security/access_json.h"
#include "proto/security/secret.h"
#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <string.h>
#include <unistd.h>

enum { GENERATED_BYTES = 16 };

static unsigned parse_mechanisms(const char *text)
{
    if (strncasecmp(text, "scram-", strlen("scram-")) == 0) {
        text += strlen("scram-");
    }
    return strcasecmp(text, "both") == 0      ? 1u << SCRAM_SHA_256 | 1u << SCRAM_SHA_512
           : strcasecmp(text, "sha-256") == 0 ? 1u << SCRAM_SHA_256
           : strcasecmp(text, "sha-512") == 0 ? 1u << SCRAM_SHA_512
                                              : 0;
}

static bool read_file(const struct cli_command *command, struct new_password *p)
{
    FILE *in = fopen(p->file, "re");
    size_t size = 0;
    if (in != NULL) {
        setbuf(in, NULL); /* A buffer would keep a copy of the password. */
        size = fread(p->text, 1, sizeof(p->text) - 1, in);
    }
    int error = in == NULL || ferror(in) ? errno : 0;
    if (in != NULL) {
        fclose(in);
    }
    if (error != 0) {
        cli_error(command, "cannot read %s: %s", secret_safe_path(p->file), strerror(error));
        return false;
    }
    size -= size > 0 && p->text[size - 1] == '\n';
    size -= size > 0 && p->text[size - 1] == '\r';
    p->text[size] = 0;
    if (strcspn(p->text, "\r\n") != size) {
        cli_error(command, "%s must contain only the password, as one line of text", p->file);
        return false;
    }
    return true;
}

static bool prompt_twice(const struct cli_command *command, struct new_password *p)
{
    char again[CLI_PASSWORD_SIZE];
    _Static_assert(sizeof(again) <= sizeof(p->text), "the prompt must not overflow the password");
    bool ok = cli_prompt_password("New password: ", p->text) &&
              cli_prompt_password("Repeat the new password: ", again);
    if (!ok) {
        cli_error(command, "the password is empty or too long");
    } else if (strcmp(p->text, again) != 0) {
        cli_error(command, "the passwords differ; nothing was changed");
        ok = false;
    }
    OPENSSL_cleanse(again, sizeof(again));
    return ok;
}

static bool write_file(const struct cli_command *command, const struct new_password *p)
{
    struct error error;
    char line[2 * GENERATED_BYTES + sizeof("\n")];
    int size = snprintf(line, sizeof(line), "%.*s\n", 2 * GENERATED_BYTES, p->text);
    bool ok = init_create_file(p->file, MODE_SECRET, line, (size_t)size, &error);
    if (!ok) {
        cli_error(command, "%s", error.message);
    }
    OPENSSL_cleanse(line, sizeof(line));
    return ok;
}

/* Hexadecimal digits need no quoting in any client's configuration. */
static bool generate(const struct cli_command *command, struct new_password *p)
{
    unsigned char bytes[GENERATED_BYTES];
    if (RAND_bytes(bytes, sizeof(bytes)) != 1) {
        cli_error(command, "cannot generate random bytes");
        return false;
    }
    for (size_t i = 0; i < sizeof(bytes); i++) {
        snprintf(p->text + 2 * i, 3, "%02x", bytes[i]);
    }
    OPENSSL_cleanse(bytes, sizeof(bytes));
    return p->file == NULL || write_file(command, p);
}

int new_password_obtain(const struct cli_command *command, struct new_password *p)
{
    p->mechanisms = parse_mechanisms(p->scram);
    if (p->mechanisms == 0) {
        cli_error(command, "--scram takes sha-256, sha-512 or both, not \"%s\"", p->scram);
        return CLI_USAGE;
    }
    if (!p->generate && p->file == NULL && !cli_is_terminal(stdin)) {
        cli_error(command, "there is no terminal to ask for the new password: give --new-password-file or "
                           "--generate");
        return CLI_USAGE;
    }
    if (!(p->generate       ? generate(command, p)
          : p->file != NULL ? read_file(command, p)
                            : prompt_twice(command, p))) {
        return CLI_FAILED;
    }
    if (p->text[0] == 0 || strlen(p->text) > SCRAM_PASSWORD_MAX) {
        cli_error(command, "a password has 1 to %d bytes", SCRAM_PASSWORD_MAX);
        return CLI_FAILED;
    }
    return CLI_OK;
}

bool new_password_salt(const struct new_password *p, enum scram_mechanism mechanism,
                       struct scram_verifier *verifier, uint8_t salted[SCRAM_KEY_MAX])
{
    *verifier = (struct scram_verifier){
        .mechanism = mechanism, .iterations = (uint32_t)p->iterations, .salt_size = SCRAM_SALT_SIZE};
    if (RAND_bytes(verifier->salt, SCRAM_SALT_SIZE) != 1) {
        return false;
    }
    scram_salt_password(mechanism, p->text, strlen(p->text), verifier->salt, verifier->salt_size,
                        verifier->iterations, salted);
    scram_verifier_set_keys(verifier, salted);
    return true;
}

bool new_password_needs_printing(const struct new_password *p)
{
    return p->generate && p->file == NULL;
}

void new_password_discard_file(const struct new_password *p)
{
    if (p->generate && p->file != NULL) {
        unlink(p->file);
    }
}

void new_password_close(struct new_password *p)
{
    OPENSSL_cleanse(p->text, sizeof(p->text));
}

bool new_password_add_credentials(const struct new_password *p, json_t *credentials)
{
    for (enum scram_mechanism m = SCRAM_SHA_256; m <= SCRAM_SHA_512; m++) {
        struct scram_verifier verifier;
        uint8_t salted[SCRAM_KEY_MAX];
        if ((p->mechanisms & 1u << m) == 0) {
            continue;
        }
        if (!new_password_salt(p, m, &verifier, salted)) {
            return false;
        }
        json_array_append_new(credentials, credential_to_json(&verifier, salted));
        OPENSSL_cleanse(salted, sizeof(salted));
    }
    return true;
}
