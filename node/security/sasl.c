/* Parses the SASL messages of clients; see sasl.h. */
#include "node/security/sasl.h"
#include "proto/security/base64.h"
#include <string.h>
#include <strings.h>

#define BAD_NAME      "the user name is empty, too long or badly escaped"
#define IMPERSONATION "the authorization id is not the user"
#define MALFORMED     "the SASL message is malformed"
#define TOO_LONG      "the SASL message is too long"

/* ---- text ---- */

static bool text_is(struct sasl_text text, const char *expected)
{
    return text.size == strlen(expected) && (text.size == 0 || memcmp(text.data, expected, text.size) == 0);
}

/* Removes `prefix` from the start of `text`. Returns false if the text does not start with it. */
static bool take_prefix(struct sasl_text *text, const char *prefix)
{
    size_t size = strlen(prefix);
    if (text->size < size || memcmp(text->data, prefix, size) != 0)
        return false;
    *text = (struct sasl_text){text->data + size, text->size - size};
    return true;
}

/* Moves the bytes before the next separator from `text` to `field`, and drops the separator. Returns false if
 * there is no separator; `field` is then all of the text. */
static bool take_field(struct sasl_text *text, char separator, struct sasl_text *field)
{
    const char *end = text->size > 0 ? memchr(text->data, separator, text->size) : NULL;
    if (end == NULL) {
        *field = *text;
        text->size = 0;
        return false;
    }
    *field = (struct sasl_text){text->data, (size_t)(end - text->data)};
    *text = (struct sasl_text){end + 1, text->size - field->size - 1};
    return true;
}

/* Returns true if the text is not empty, and is printable ASCII without spaces. */
static bool is_printable(struct sasl_text text)
{
    for (size_t i = 0; i < text.size; i++)
        if ((unsigned char)text.data[i] <= ' ' || (unsigned char)text.data[i] > '~')
            return false;
    return text.size > 0;
}

/* ---- mechanisms ---- */

const char *sasl_mechanism_name(enum sasl_mechanism mechanism)
{
    static const char *const names[SASL_MECHANISMS] = {"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN",
                                                       "OAUTHBEARER"};
    return names[mechanism];
}

enum sasl_mechanism sasl_mechanism_find(struct sasl_text name)
{
    enum sasl_mechanism mechanism = 0;
    while (mechanism < SASL_MECHANISMS && !text_is(name, sasl_mechanism_name(mechanism)))
        mechanism++;
    return mechanism;
}

/* ---- the GS2 header of SCRAM and OAUTHBEARER (RFC 5801, section 4) ---- */

/* Decodes a name in which "=2C" stands for a comma and "=3D" for an equals sign. Returns false if the name is
 * empty or invalid. A name is never truncated, because the result could be the name of another user. */
static bool unescape_name(struct sasl_text text, char name[SASL_NAME_SIZE])
{
    size_t size = 0;
    for (; text.size > 0 && size < USER_NAME_MAX; size++) {
        if (take_prefix(&text, "=2C")) {
            name[size] = ',';
        } else if (take_prefix(&text, "=3D")) {
            name[size] = '=';
        } else if (text.data[0] == '=' || text.data[0] == '\0') {
            break;
        } else {
            name[size] = *text.data++;
            text.size--;
        }
    }
    name[size] = '\0';
    return size > 0 && text.size == 0;
}

static const char *take_gs2_header(struct sasl_text *message, char authorization_id[SASL_NAME_SIZE])
{
    struct sasl_text flag, id;
    authorization_id[0] = '\0';
    if (!take_field(message, ',', &flag) || !take_field(message, ',', &id))
        return MALFORMED;
    /* "y" means that the client supports channel binding and was not offered it, which is true. */
    if (!text_is(flag, "n") && !text_is(flag, "y"))
        return take_prefix(&flag, "p=") ? "channel binding is not supported" : MALFORMED;
    if (id.size > 0 && !take_prefix(&id, "a="))
        return MALFORMED;
    return id.size == 0 || unescape_name(id, authorization_id) ? NULL : BAD_NAME;
}

/* ---- SCRAM ---- */

/* Checks the optional attributes at the end of a message. Unknown ones are ignored, as RFC 5802 requires. */
static const char *check_extensions(struct sasl_text extensions)
{
    for (bool more = true; more;) {
        struct sasl_text value, key;
        more = take_field(&extensions, ',', &value);
        if (!take_field(&value, '=', &key) || !is_printable(key))
            return MALFORMED;
        if (text_is(key, "m"))
            return "a mandatory SCRAM extension is not supported";
        /* With this extension, the name is the id of a Kafka delegation token and not a user. */
        if (text_is(key, "tokenauth") && !text_is(value, "false"))
            return "delegation tokens are not supported";
    }
    return NULL;
}

/* Parses "r=NONCE" and any extensions, with which both client messages end. */
static const char *parse_nonce(struct sasl_text text, struct sasl_text *nonce)
{
    bool has_extensions = take_field(&text, ',', nonce);
    if (!take_prefix(nonce, "r=") || !is_printable(*nonce))
        return MALFORMED;
    return has_extensions ? check_extensions(text) : NULL;
}

const char *sasl_parse_scram_first(struct sasl_text message, struct sasl_scram_first *first)
{
    char authorization_id[SASL_NAME_SIZE];
    struct sasl_text rest = message, name;
    first->user[0] = '\0';
    if (message.size > SASL_PASSWORD_MESSAGE_MAX)
        return TOO_LONG;
    const char *reason = take_gs2_header(&rest, authorization_id);
    if (reason != NULL)
        return reason;
    first->header = (struct sasl_text){message.data, message.size - rest.size};
    first->bare = rest;
    if (!take_field(&rest, ',', &name) || !take_prefix(&name, "n="))
        return MALFORMED;
    if (!unescape_name(name, first->user))
        return BAD_NAME;
    if (authorization_id[0] != '\0' && strcmp(authorization_id, first->user) != 0)
        return IMPERSONATION;
    reason = parse_nonce(rest, &first->nonce);
    return reason == NULL && first->nonce.size > SASL_NONCE_MAX ? TOO_LONG : reason;
}

const char *sasl_parse_scram_final(struct sasl_text message, struct sasl_scram_final *final)
{
    if (message.size > SASL_PASSWORD_MESSAGE_MAX)
        return TOO_LONG;
    const char *last_comma = message.size > 0 ? memrchr(message.data, ',', message.size) : NULL;
    if (last_comma == NULL)
        return MALFORMED;
    struct sasl_text rest = {message.data, (size_t)(last_comma - message.data)};
    struct sasl_text proof = {last_comma, message.size - rest.size};
    final->without_proof = rest;
    if (!take_prefix(&proof, ",p=") || !take_field(&rest, ',', &final->binding) ||
        !take_prefix(&final->binding, "c="))
        return MALFORMED;
    ssize_t proof_size = base64_decode(proof.data, proof.size, final->proof, sizeof(final->proof));
    if (proof_size <= 0)
        return MALFORMED;
    final->proof_size = (size_t)proof_size;
    return parse_nonce(rest, &final->nonce);
}

/* ---- PLAIN ---- */

const char *sasl_parse_plain(struct sasl_text message, struct sasl_plain *plain)
{
    struct sasl_text authorization_id, user;
    plain->user[0] = '\0';
    if (message.size > SASL_PASSWORD_MESSAGE_MAX)
        return TOO_LONG;
    if (!take_field(&message, '\0', &authorization_id) || !take_field(&message, '\0', &user) ||
        take_field(&message, '\0', &plain->password))
        return MALFORMED;
    if (user.size == 0 || user.size > USER_NAME_MAX)
        return BAD_NAME;
    memcpy(plain->user, user.data, user.size);
    plain->user[user.size] = '\0';
    if (authorization_id.size > 0 && !text_is(authorization_id, plain->user))
        return IMPERSONATION;
    if (plain->password.size == 0 || plain->password.size > SCRAM_PASSWORD_MAX)
        return "the password is empty or too long";
    return NULL;
}

/* ---- OAUTHBEARER ---- */

/* Parses "Bearer TOKEN". The scheme is not case-sensitive. */
static bool parse_authorization(struct sasl_text value, struct sasl_text *token)
{
    struct sasl_text scheme;
    if (!take_field(&value, ' ', &scheme) || scheme.size != strlen("Bearer") ||
        strncasecmp(scheme.data, "Bearer", scheme.size) != 0)
        return false;
    while (take_prefix(&value, " "))
        ;
    *token = value;
    return is_printable(value);
}

/* The message is the GS2 header, 0x01, any number of KEY=VALUE 0x01, and another 0x01. Keys other than "auth"
 * are Kafka's SASL extensions (KIP-342). They are not signed, and are ignored. */
const char *sasl_parse_bearer(struct sasl_text message, struct sasl_bearer *bearer)
{
    bearer->token = (struct sasl_text){NULL, 0};
    if (message.size > SASL_MESSAGE_MAX)
        return TOO_LONG;
    const char *reason = take_gs2_header(&message, bearer->authorization_id);
    if (reason != NULL)
        return reason;
    if (!take_prefix(&message, "\1"))
        return MALFORMED;
    while (!text_is(message, "\1")) {
        struct sasl_text value, key;
        if (!take_field(&message, '\1', &value) || !take_field(&value, '=', &key) || !is_printable(key))
            return MALFORMED;
        if (text_is(key, "auth") && (bearer->token.size > 0 || !parse_authorization(value, &bearer->token)))
            return MALFORMED;
    }
    return bearer->token.size > 0 ? NULL : "the SASL message has no token";
}
