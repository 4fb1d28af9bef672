/* The `flotilla cert` commands, which issue certificates with the CA that `flotilla init` created. */
#include "client/cli/commands/commands.h"
#include "client/cli/init/certificates.h"

#include <errno.h>
#include <openssl/pem.h>
#include <string.h>
#include <unistd.h>

#define DEFAULT_AUTHORITY "flotilla-cluster/ca"
#define AUTHORITY_OPTION(directory)                                                                          \
    {                                                                                                        \
        "ca", 0, CLI_TEXT, &(directory), "DIR", "the directory with ca.crt and ca.key", 0, 0                 \
    }
#define LIFETIME_OPTION(ms)                                                                                  \
    {                                                                                                        \
        "valid", 0, CLI_DURATION, &(ms), "TIME", "how long the certificate is valid", 1000,                  \
            10 * AUTHORITY_LIFETIME_MS                                                                       \
    }

/* Parses a command line with exactly one positional argument. Returns -1 to continue, or an exit status. */
static int parse(const struct cli_command *self, const struct cli_option *options, size_t option_count,
                 int argc, char **argv, const char **argument)
{
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, option_count, argc, argv, &rest, 1, &count, 1);
    *argument = status < 0 ? rest[0] : NULL;
    return status;
}

static int finish(const struct cli_command *self, bool ok, const struct init_error *error)
{
    if (!ok) {
        cli_error(self, "%s", error->text);
    }
    return ok ? CLI_OK : CLI_FAILED;
}

static void print_certificate(const X509 *certificate)
{
    BIO *out = BIO_new_fp(stdout, BIO_NOCLOSE);
    BIO_puts(out, "subject  ");
    X509_NAME_print_ex(out, X509_get_subject_name(certificate), 0, XN_FLAG_RFC2253);
    BIO_puts(out, "\nissuer   ");
    X509_NAME_print_ex(out, X509_get_issuer_name(certificate), 0, XN_FLAG_RFC2253);
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        BIO_puts(out, "\nname     ");
        GENERAL_NAME_print(out, sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    BIO_puts(out, "\nexpires  ");
    ASN1_TIME_print_ex(out, X509_get0_notAfter(certificate), ASN1_DTFLGS_ISO8601);
    BIO_puts(out, "\n");
    BIO_free(out);
}

static int issue(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = DEFAULT_AUTHORITY, *prefix = NULL;
    struct certificate_request request = {.lifetime_ms = CERTIFICATE_LIFETIME_MS};
    const struct cli_option options[] = {
        AUTHORITY_OPTION(directory),
        {"out", 'o', CLI_TEXT, &prefix, "PREFIX", "write PREFIX.crt and PREFIX.key (default: NAME)", 0, 0},
        LIFETIME_OPTION(request.lifetime_ms),
    };
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &request.common_name);
    if (status >= 0) {
        return status;
    }
    struct key_pair authority = {0}, issued = {0};
    struct init_error error;
    bool ok = authority_load(&authority, directory, &error) &&
              authority_issue(&authority, &request, &issued, &error) &&
              key_pair_write(&issued, prefix != NULL ? prefix : request.common_name, &error);
    if (ok) {
        print_certificate(issued.certificate);
        cli_hint("The subject is the user name for ACLs.");
    }
    key_pair_close(&issued);
    key_pair_close(&authority);
    return finish(self, ok, &error);
}

/* Replaces the file atomically, because a running node may read it at any time. */
static bool replace_certificate(const X509 *certificate, const char *path, struct init_error *error)
{
    char temporary[INIT_PATH_SIZE];
    snprintf(temporary, sizeof(temporary), "%.4200s.new", path);
    if (!certificate_write(certificate, temporary, error)) {
        return false;
    }
    if (rename(temporary, path) != 0) {
        init_fail(error, "cannot replace %s: %s", path, strerror(errno));
        unlink(temporary);
        return false;
    }
    return true;
}

static bool renew_file(const struct key_pair *authority, const char *path, const struct cli_list *hosts,
                       int64_t lifetime_ms, struct init_error *error)
{
    X509 *old = certificate_read(path, error);
    if (old == NULL) {
        return false;
    }
    GENERAL_NAMES *names = X509_get_ext_d2i(old, NID_subject_alt_name, NULL, NULL);
    bool ok = true;
    for (size_t i = 0; ok && i < hosts->count; i++) {
        ok = names_add_host(&names, hosts->items[i], error);
    }
    X509 *renewed = ok ? authority_renew(authority, old, names, lifetime_ms, error) : NULL;
    ok = renewed != NULL && replace_certificate(renewed, path, error);
    if (ok) {
        print_certificate(renewed);
    }
    X509_free(renewed);
    GENERAL_NAMES_free(names);
    X509_free(old);
    return ok;
}

static int renew(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = DEFAULT_AUTHORITY, *path;
    int64_t lifetime_ms = CERTIFICATE_LIFETIME_MS;
    struct cli_list hosts = {NULL, 0};
    const struct cli_option options[] = {
        AUTHORITY_OPTION(directory),
        {"san", 0, CLI_LIST, &hosts, "HOST", "a name or address to add; repeatable", 0, 0},
        LIFETIME_OPTION(lifetime_ms),
    };
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &path);
    if (status < 0) {
        struct key_pair authority = {0};
        struct init_error error;
        bool ok = authority_load(&authority, directory, &error) &&
                  renew_file(&authority, path, &hosts, lifetime_ms, &error);
        key_pair_close(&authority);
        status = finish(self, ok, &error);
    }
    cli_list_free(&hosts);
    return status;
}

static int create_authority(const struct cli_command *self, int argc, char **argv)
{
    const char *directory;
    int64_t lifetime_ms = AUTHORITY_LIFETIME_MS;
    const struct cli_option options[] = {LIFETIME_OPTION(lifetime_ms)};
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &directory);
    if (status >= 0) {
        return status;
    }
    struct key_pair authority = {0};
    struct init_error error;
    bool ok = authority_create(&authority, directory, lifetime_ms, &error);
    if (ok) {
        print_certificate(authority.certificate);
    }
    key_pair_close(&authority);
    return finish(self, ok, &error);
}

static int show(const struct cli_command *self, int argc, char **argv)
{
    const char *path;
    int status = parse(self, NULL, 0, argc, argv, &path);
    if (status >= 0) {
        return status;
    }
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        cli_error(self, "cannot read %s: %s", path, strerror(errno));
        return CLI_FAILED;
    }
    unsigned count = 0;
    for (X509 *certificate; (certificate = PEM_read_X509(file, NULL, NULL, NULL)) != NULL; count++) {
        fputs(count > 0 ? "\n" : "", stdout);
        print_certificate(certificate);
        X509_free(certificate);
    }
    fclose(file);
    if (count == 0) {
        cli_error(self, "%s does not contain a PEM certificate", path);
    }
    return count > 0 ? CLI_OK : CLI_FAILED;
}

const struct cli_command cmd_cert_issue = {
    .name = "cert issue",
    .arguments = "NAME",
    .summary = "Create a key and a client certificate, which logs in as the user CN=NAME",
    .examples = "  flotilla cert issue billing --valid 90d",
    .run = issue,
};

const struct cli_command cmd_cert_renew = {
    .name = "cert renew",
    .arguments = "FILE",
    .summary = "Replace a certificate by a new one with the same key and names",
    .examples = "  flotilla cert renew flotilla-cluster/node-1/node.crt\n"
                "  flotilla cert renew flotilla-cluster/node-1/node.crt --ca new-ca --san ten.example.org",
    .run = renew,
};

const struct cli_command cmd_cert_ca = {
    .name = "cert ca",
    .arguments = "DIR",
    .summary = "Create a new CA, to replace a cluster's current one",
    .examples = "  flotilla cert ca new-ca",
    .run = create_authority,
};

const struct cli_command cmd_cert_show = {
    .name = "cert show",
    .arguments = "FILE",
    .summary = "Show the names and the expiry of the certificates in a file",
    .examples = "  flotilla cert show flotilla-cluster/node-1/node.crt",
    .run = show,
};
