/* The `flotilla user` commands that set a password: create, password and verifier. */
#include "client/cli/access/new_password.h"
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"

#include "proto/security/acl.h"
#include "proto/security/password_length.h"
#include <openssl/crypto.h>
#include <string.h>

/* ---- create and password ---- */

/* Sends the salted password, so that no node receives the password itself. Returns CLI_OK if it was stored,
 * or an exit status. */
static int store_password(const struct cli_command *self, struct cli_session *s, const struct new_password *p,
                          bool is_new, bool if_not_exists, json_t **result)
{
    json_t *credentials = json_array();
    int status = CLI_FAILED;
    if (new_password_add_credentials(p, credentials)) {
        status = cli_open(self, s);
    } else {
        cli_error(self, "cannot generate a random salt");
    }
    if (status != CLI_OK) {
        json_decref(credentials);
        new_password_discard_file(p);
        return status;
    }
    int rc = access_change(s, is_new ? "createUser" : "setPassword",
                           json_pack("{ss so sI}", is_new ? "name" : "user", s->rest[0], "credentials",
                                     credentials, "password_length", (json_int_t)password_length(p->text)),
                           result);
    if (rc == FLOTILLA_ERR_EXISTS && if_not_exists) {
        new_password_discard_file(p);
        cli_end(self, s, 0);
        s->target.json ? cli_print_json(json_object())
                       : cli_line(stdout, "user %s already exists", s->rest[0]);
        return CLI_DONE;
    }
    if (rc == FLOTILLA_ERR_NOT_FOUND) {
        (void)error_set(&s->error, rc, "there is no user \"%s\"; create it with `flotilla user create`",
                        s->rest[0]);
    }
    status = cli_end(self, s, rc);

    /* After a lost connection or a timeout, the generated password may be the only valid one. */
    if (rc != 0 && flotilla_error_class_of(rc) != FLOTILLA_CLASS_OUTCOME_UNKNOWN) {
        new_password_discard_file(p);
    } else if (rc != 0 && p->generate) {
        cli_error(self, "the generated password may have taken effect: %s %s",
                  p->file != NULL ? "it is in" : "it is", p->file != NULL ? p->file : p->text);
    }
    return status;
}

static void print_stored(const struct cli_session *s, const struct new_password *p, bool is_new,
                         json_t *result)
{
    if (s->target.json) {
        json_object_update_new(
            result, json_pack("{ss*}", "password", new_password_needs_printing(p) ? p->text : NULL));
        cli_print_json(json_incref(result));
        return;
    }
    cli_line(stdout, is_new ? "created user %s" : "changed the password of %s", s->rest[0]);
    if (new_password_needs_printing(p)) {
        printf("password: %s\n", p->text);
        fflush(stdout);
        cli_hint("Store the password now; it cannot be shown again.");
    } else if (p->generate) {
        cli_line(stdout, "wrote the password to %s", p->file);
    }
    if (is_new) {
        fflush(stdout);
        cli_hint("Give the user rights with `flotilla acl grant`.");
    }
}

static int set_password(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct new_password p = NEW_PASSWORD;
    bool is_new = strcmp(self->name, "user create") == 0, if_not_exists = false;
    struct cli_option options[] = {IF_NOT_EXISTS_OPTION(if_not_exists), NEW_PASSWORD_OPTIONS(p),
                                   CLI_TARGET_OPTIONS(s.target)};
    json_t *result = NULL;
    size_t skipped = is_new ? 0 : 1; /* Only `user create` has the first option. */
    int status = cli_parse(self, options + skipped, CLI_COUNT(options) - skipped, argc, argv, &s.rest, 1,
                           &s.rest_count, 1);
    if (status == CLI_OK) {
        status = new_password_obtain(self, &p);
    }
    if (status == CLI_OK) {
        status = store_password(self, &s, &p, is_new, if_not_exists, &result);
    }
    if (status == CLI_OK) {
        print_stored(&s, &p, is_new, result);
    }
    json_decref(result);
    new_password_close(&p);
    return status;
}

/* ---- verifier ---- */

/* Returns true if the name can be the first word of a line of initial-users-file. */
static bool fits_in_file(const char *name)
{
    for (const unsigned char *at = (const unsigned char *)name; *at != 0; at++) {
        if (*at <= ' ' || *at == 0x7f) {
            return false;
        }
    }
    return name[0] != 0 && name[0] != '#' && strlen(name) <= USER_NAME_MAX && acl_user_of(name) == NULL &&
           acl_role_of(name) == NULL;
}

static bool print_verifier(const char *name, const struct new_password *p, enum scram_mechanism mechanism)
{
    struct scram_verifier verifier;
    uint8_t salted[SCRAM_KEY_MAX];
    char text[SCRAM_VERIFIER_TEXT_SIZE];
    if (!new_password_salt(p, mechanism, &verifier, salted)) {
        return false;
    }
    OPENSSL_cleanse(salted, sizeof(salted));
    scram_verifier_format(&verifier, text);
    printf("%s %s\n", name, text);
    return true;
}

static int print_verifiers(const struct cli_command *self, const char *name, const struct new_password *p)
{
    if (((p->mechanisms & 1u << SCRAM_SHA_256) && !print_verifier(name, p, SCRAM_SHA_256)) ||
        ((p->mechanisms & 1u << SCRAM_SHA_512) && !print_verifier(name, p, SCRAM_SHA_512))) {
        cli_error(self, "cannot generate a random salt");
        return CLI_FAILED;
    }
    if (new_password_needs_printing(p)) {
        fprintf(stderr, "password: %s\n", p->text); /* Standard output usually goes to the file. */
    }
    return CLI_OK;
}

static int verifier(const struct cli_command *self, int argc, char **argv)
{
    struct new_password p = NEW_PASSWORD;
    int64_t minimum = 8;
    struct cli_option options[] = {NEW_PASSWORD_OPTIONS(p),
                                   {"min-password-length", 0, CLI_NUMBER, &minimum, "N",
                                    "reject a password with fewer characters", 1, 32}};
    char **rest;
    int count;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, 1);
    if (status == CLI_OK && !fits_in_file(rest[0])) {
        cli_error(self,
                  "a name in initial-users-file has 1 to %d bytes and no spaces, and does not begin with "
                  "User: or #",
                  USER_NAME_MAX);
        status = CLI_USAGE;
    }
    if (status == CLI_OK) {
        status = new_password_obtain(self, &p);
    }
    if (status == CLI_OK && password_length(p.text) < (size_t)minimum) {
        cli_error(self, PASSWORD_TOO_SHORT_FORMAT, (unsigned)minimum);
        status = CLI_FAILED;
    }
    if (status == CLI_OK) {
        status = print_verifiers(self, rest[0], &p);
    }
    new_password_close(&p);
    return status;
}

const struct cli_command user_password_commands[] = {
    {
        .name = "user create",
        .arguments = "NAME",
        .summary = "Create a user with a password",
        .common = "generate new-password-file if-not-exists",
        .examples = "  flotilla user create alice\n"
                    "  flotilla user create checkout --generate --new-password-file checkout.password\n"
                    "  flotilla user create billing --new-password-file /run/secrets/billing --scram sha-512",
        .run = set_password,
    },
    {
        .name = "user password",
        .arguments = "USER",
        .summary = "Replace a user's password",
        .common = "generate new-password-file",
        .examples = "  flotilla user password alice\n  flotilla user password checkout --generate",
        .run = set_password,
    },
    {
        .name = "user verifier",
        .arguments = "NAME",
        .summary = "Print a user's lines for initial-users-file, without a cluster",
        .common = "generate new-password-file",
        .examples =
            "  flotilla user verifier admin >>initial-users\n"
            "  flotilla user verifier admin --generate --new-password-file admin.password >>initial-users",
        .run = verifier,
    },
    {0},
};
