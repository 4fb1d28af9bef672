/* The `flotilla cert` commands, which issue and revoke certificates with the CA that `flotilla init` created.
 */
#include "client/cli/base/cli.h"
#include "client/cli/init/crl.h"

#include <dirent.h>
#include <errno.h>
#include <openssl/pem.h>
#include <string.h>
#include <sys/stat.h>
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
#define CRL_URL_OPTION(url)                                                                                  \
    {                                                                                                        \
        "crl-url", 0, CLI_TEXT, &(url), "URL", "where the CA's revocation list is published", 0, 0           \
    }

/* Parses a command line with exactly one positional argument. Returns a status. */
static int parse(const struct cli_command *self, const struct cli_option *options, size_t option_count,
                 int argc, char **argv, const char **argument)
{
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, option_count, argc, argv, &rest, 1, &count, 1);
    *argument = status == CLI_OK ? rest[0] : NULL;
    return status;
}

static int finish(const struct cli_command *self, bool ok, const struct error *error)
{
    if (!ok) {
        cli_error(self, "%s", error->message);
    }
    return ok ? CLI_OK : CLI_FAILED;
}

static void print_certificate(const X509 *certificate)
{
    /* Nodes use this format for user names. It escapes control characters, but not other UTF-8. */
    const unsigned long format = XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB;
    BIO *out = BIO_new_fp(stdout, BIO_NOCLOSE);
    BIO_puts(out, "subject  ");
    X509_NAME_print_ex(out, X509_get_subject_name(certificate), 0, format);
    BIO_puts(out, "\nissuer   ");
    X509_NAME_print_ex(out, X509_get_issuer_name(certificate), 0, format);
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        BIO_puts(out, "\nname     ");
        GENERAL_NAME_print(out, sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    BIO_puts(out, "\nserial   ");
    i2a_ASN1_INTEGER(out, X509_get0_serialNumber(certificate));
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
        {"output", 'o', CLI_TEXT, &prefix, "PREFIX", "write PREFIX.crt and PREFIX.key (default: NAME)", 0, 0},
        LIFETIME_OPTION(request.lifetime_ms),
        CRL_URL_OPTION(request.crl_url),
    };
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &request.common_name);
    if (status != CLI_OK) {
        return status;
    }

    prefix = prefix != NULL ? prefix : request.common_name;
    struct authority authority = {0};
    struct key_pair issued = {0};
    struct error error;
    bool ok = authority_load(&authority, directory, &error) &&
              authority_issue(&authority, &request, &issued, &error) &&
              key_pair_write(&issued, prefix, &error);
    if (ok) {
        print_certificate(issued.certificate);
        cli_line(stdout, "files    %s.crt %s.key", prefix, prefix);
        fflush(stdout);
        cli_hint("The subject is the user name for ACLs.");
    }
    key_pair_close(&issued);
    key_pair_close(&authority.pair);
    return finish(self, ok, &error);
}

struct renewal {
    struct certificate_request request;
    struct cli_list hosts;
    bool has_new_key;
};

/* Returns true if the authority has issued the certificate in `path`. A renewal by another CA would cut off
 * everyone who does not trust that CA, so it needs an explicit --ca. */
static bool check_same_issuer(const struct authority *authority, const char *path, struct error *error)
{
    X509 *old = certificate_read(path, error);
    if (old == NULL) {
        return false;
    }
    bool is_same = X509_verify(old, X509_get0_pubkey(authority->pair.certificate)) == 1;
    X509_free(old);
    return is_same || init_fail(error,
                                "%.200s was not issued by the CA in " DEFAULT_AUTHORITY
                                ", which may be retired; name the CA that should sign it with --ca",
                                path);
}

static bool renew_file(const struct authority *authority, const char *path, struct renewal *r,
                       struct error *error)
{
    X509 *old = certificate_read(path, error);
    if (old == NULL) {
        return false;
    }
    r->request.names = X509_get_ext_d2i(old, NID_subject_alt_name, NULL, NULL);
    bool ok = true;
    for (size_t i = 0; ok && i < r->hosts.count; i++) {
        ok = names_add_host(&r->request.names, r->hosts.items[i], error);
    }
    struct key_pair renewed = {0};
    ok = ok && authority_renew(authority, old, &r->request, r->has_new_key, &renewed, error) &&
         key_pair_replace(&renewed, path, error);
    if (ok) {
        print_certificate(renewed.certificate);
    }
    key_pair_close(&renewed);
    GENERAL_NAMES_free(r->request.names);
    X509_free(old);
    return ok;
}

/* Returns true if the file has the authority's certificate, in any version, and no other. */
static bool trusts_only(const struct authority *authority, const char *path)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return false;
    }

    X509 *first = PEM_read_X509(file, NULL, NULL, NULL), *second = PEM_read_X509(file, NULL, NULL, NULL);
    bool is_only =
        first != NULL && second == NULL && EVP_PKEY_eq(X509_get0_pubkey(first), authority->pair.key) == 1;
    X509_free(first);
    X509_free(second);
    fclose(file);
    return is_only;
}

/* Updates the copies of the CA's files in the directory of a node or a client, unless they are current. */
static bool update_trust(const struct authority *authority, const char *directory, struct error *error)
{
    char path[INIT_PATH_SIZE], crl_path[INIT_PATH_SIZE];
    if (access(init_path(path, directory, "ca.crt"), F_OK) != 0) {
        return true;
    }
    if (!trusts_only(authority, path)) {
        cli_line(stdout, "kept     %s, which has another CA; update it by hand from %s/ca.crt", path,
                 authority->directory);
        return true;
    }

    X509 *copy = certificate_read(path, error);
    bool is_current = copy != NULL && X509_cmp(copy, authority->pair.certificate) == 0;
    X509_free(copy);
    if (is_current) {
        return true;
    }

    bool has_crl = access(init_path(crl_path, directory, "ca.crl"), F_OK) == 0;
    bool ok = (!has_crl || crl_copy(authority, crl_path, error)) &&
              key_pair_replace(&(struct key_pair){.certificate = authority->pair.certificate}, path, error);
    if (ok) {
        cli_line(stdout, "renewed  %s%s", path, has_crl ? " and ca.crl" : ", which every client needs");
    }
    return ok;
}

static bool renew_node(const struct authority *authority, const char *directory, struct renewal *r,
                       unsigned *count, struct error *error)
{
    char path[INIT_PATH_SIZE];
    if (access(init_path(path, directory, "node.crt"), F_OK) != 0) {
        return true;
    }

    /* The directory of a node that was removed may remain, with a revoked certificate. */
    struct error cause;
    X509 *old = certificate_read(path, &cause);
    bool is_renewable = old != NULL && (r->has_new_key || crl_check_not_revoked(authority, old, &cause)) &&
                        check_same_issuer(authority, path, &cause);
    X509_free(old);
    if (!is_renewable) {
        cli_line(stdout, "kept     %s: %s", path, cause.message);
        return true;
    }

    cli_line(stdout, "renewed  %s", path);
    fflush(stdout);
    ++*count;
    return renew_file(authority, path, r, error);
}

/* Renews every node's certificate in a directory of `flotilla init`, and its CA if that would limit them. */
static bool renew_cluster(const char *directory, struct renewal *r, struct error *error)
{
    char path[INIT_PATH_SIZE];
    struct authority authority = {0};
    struct dirent **entries = NULL;
    unsigned renewed = 0;
    int count = scandir(directory, &entries, NULL, alphasort);
    bool ok = count >= 0 ? authority_load_extended(&authority, init_path(path, directory, "ca"),
                                                   r->request.lifetime_ms, error)
                         : init_fail(error, "cannot read %s: %s", directory, strerror(errno));

    for (int i = 0; i < count; i++) {
        init_path(path, directory, entries[i]->d_name);
        ok = ok && (entries[i]->d_name[0] == '.' || (update_trust(&authority, path, error) &&
                                                     renew_node(&authority, path, r, &renewed, error)));
        free(entries[i]);
    }
    free(entries);
    key_pair_close(&authority.pair);

    if (ok && renewed == 0) {
        return init_fail(error,
                         "%.200s has no node.crt that its CA can renew; name each file, and its CA with --ca",
                         directory);
    }
    if (ok) {
        cli_hint("Copy the renewed files to their nodes, which load them within 5 s.");
    }
    return ok;
}

static bool is_directory(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

static int renew(const struct cli_command *self, int argc, char **argv)
{
    const char *const default_directory = DEFAULT_AUTHORITY;
    const char *directory = default_directory, *path;
    struct renewal r = {.request.lifetime_ms = CERTIFICATE_LIFETIME_MS};
    const struct cli_option options[] = {
        AUTHORITY_OPTION(directory),
        {"san", 0, CLI_LIST, &r.hosts, "HOST", "a name or address to add; repeatable", 0, 0},
        {"new-key", 0, CLI_FLAG, &r.has_new_key, NULL, "also replace the key: the .key file next to FILE", 0,
         0},
        LIFETIME_OPTION(r.request.lifetime_ms),
        CRL_URL_OPTION(r.request.crl_url),
    };
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &path);
    struct error error;
    if (status == CLI_OK && is_directory(path)) {
        bool ok = directory == default_directory && r.hosts.count == 0
                      ? renew_cluster(path, &r, &error)
                      : init_fail(&error, "--ca and --san apply to one certificate; name its file");
        status = finish(self, ok, &error);
    } else if (status == CLI_OK) {
        struct authority authority = {0};
        bool ok = authority_load(&authority, directory, &error) &&
                  (directory != default_directory || check_same_issuer(&authority, path, &error)) &&
                  renew_file(&authority, path, &r, &error);
        key_pair_close(&authority.pair);
        status = finish(self, ok, &error);
    }
    cli_list_free(&r.hosts);
    return status;
}

static int revoke_certificate(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = DEFAULT_AUTHORITY, *path;
    const struct cli_option options[] = {AUTHORITY_OPTION(directory)};
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &path);
    if (status != CLI_OK) {
        return status;
    }

    struct authority authority = {0};
    struct error error;
    unsigned added;
    X509 *certificate = certificate_read(path, &error);
    bool ok = certificate != NULL && authority_load(&authority, directory, &error) &&
              crl_revoke(&authority, certificate, &added, &error);
    if (ok) {
        print_certificate(certificate);
        if (added == 0) {
            printf("\nThe certificate was already revoked.\n");
        } else {
            printf("\nRevoked %u certificate%s with this key.\n", added, added == 1 ? "" : "s");
        }
        printf("To put that into effect, copy %s/ca.crl to the crl-file of every node,\n"
               "which is ca.crl next to flotilla.yaml. The nodes load it within 5 s.\n",
               directory);
    }
    X509_free(certificate);
    key_pair_close(&authority.pair);
    return finish(self, ok, &error);
}

static int create_authority(const struct cli_command *self, int argc, char **argv)
{
    const char *directory, *crl_url = NULL;
    int64_t lifetime_ms = AUTHORITY_LIFETIME_MS;
    const struct cli_option options[] = {LIFETIME_OPTION(lifetime_ms), CRL_URL_OPTION(crl_url)};
    int status = parse(self, options, CLI_COUNT(options), argc, argv, &directory);
    if (status != CLI_OK) {
        return status;
    }

    struct authority authority = {0};
    struct error error;
    bool ok = authority_create(&authority, directory, lifetime_ms, crl_url, &error);
    if (ok) {
        print_certificate(authority.pair.certificate);
        if (crl_url == NULL) {
            cli_hint("Without --crl-url, only renewed certificates of this CA name a revocation list.");
        }
    }
    key_pair_close(&authority.pair);
    return finish(self, ok, &error);
}

static int show(const struct cli_command *self, int argc, char **argv)
{
    const char *path;
    int status = parse(self, NULL, 0, argc, argv, &path);
    if (status != CLI_OK) {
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

const struct cli_command cert_commands[] = {
    {
        .name = "cert issue",
        .arguments = "NAME",
        .summary = "Create a key and a client certificate, which logs in as the user CN=NAME",
        .examples = "  flotilla cert issue billing --valid 90d",
        .run = issue,
    },
    {
        .name = "cert renew",
        .arguments = "FILE|DIR",
        .summary = "Renew a certificate, or all those of a cluster, with the same keys and names",
        .examples =
            "  flotilla cert renew flotilla-cluster\n"
            "  flotilla cert renew flotilla-cluster/node-1/node.crt\n"
            "  flotilla cert renew flotilla-cluster/node-1/node.crt --ca new-ca --san ten.example.org",
        .run = renew,
    },
    {
        .name = "cert revoke",
        .arguments = "FILE",
        .summary = "Add a certificate, and all others with its key, to the CA's revocation list",
        .examples = "  flotilla cert revoke billing.crt",
        .run = revoke_certificate,
    },
    {
        .name = "cert ca",
        .arguments = "DIR",
        .summary = "Create a new CA, to replace a cluster's current one",
        .examples = "  flotilla cert ca new-ca",
        .run = create_authority,
    },
    {
        .name = "cert show",
        .arguments = "FILE",
        .summary = "Show the names and the expiry of the certificates in a file",
        .examples = "  flotilla cert show flotilla-cluster/node-1/node.crt",
        .run = show,
    },
    {0},
};
