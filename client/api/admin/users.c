/* Implements the administration calls for users, and flotilla_session_describe. */
#include "client/api/admin/access.h"
#include "proto/security/access_key.h"
#include "proto/security/scram.h"
#include <openssl/crypto.h>
#include <openssl/rand.h>

static int check_name(const char *name, char *error, size_t error_size)
{
    if (name == NULL || name[0] == '\0')
        return client_error(error, error_size, ERR_INVALID_CREDENTIAL, "the user name is empty");
    return 0;
}

/* Replaces the node's message for the errors that concern the user's existence. Returns `rc`. */
static int name_user(int rc, const char *name, char *error, size_t error_size)
{
    if (rc == ERR_NOT_FOUND)
        return client_error(error, error_size, rc, "there is no user \"%s\"", name);
    if (rc == ERR_EXISTS)
        return client_error(error, error_size, rc, "user \"%s\" already exists", name);
    return rc;
}

/* ---- passwords ---- */

struct credentials {
    Flotilla__CredentialChange changes[SCRAM_MECHANISMS];
    Flotilla__CredentialChange *pointers[SCRAM_MECHANISMS];
    size_t count;
    uint8_t salts[SCRAM_MECHANISMS][SCRAM_SALT_SIZE];
    uint8_t salted_passwords[SCRAM_MECHANISMS][SCRAM_KEY_MAX];
};

static unsigned mechanism_bit(enum scram_mechanism mechanism)
{
    return mechanism == SCRAM_SHA_256 ? FLOTILLA_SCRAM_SHA_256 : FLOTILLA_SCRAM_SHA_512;
}

static Flotilla__CredentialChange *add_change(struct credentials *c, enum scram_mechanism mechanism)
{
    Flotilla__CredentialChange *change = c->pointers[c->count] = &c->changes[c->count];

    c->count++;
    flotilla__credential_change__init(change);
    change->mechanism = mechanism;
    return change;
}

/* Salts the password for each of the mechanisms. Returns 0 or an error. */
static int salt_password(struct credentials *c, const char *password, unsigned mechanisms,
                         uint32_t iterations, char *error, size_t error_size)
{
    if (iterations == 0)
        iterations = SCRAM_ITERATIONS_MIN;
    if (password == NULL || password[0] == '\0' || strlen(password) > SCRAM_PASSWORD_MAX)
        return client_error(error, error_size, ERR_INVALID_CREDENTIAL, "a password has 1 to %d bytes",
                            SCRAM_PASSWORD_MAX);
    if (iterations < SCRAM_ITERATIONS_MIN || iterations > SCRAM_ITERATIONS_MAX)
        return client_error(error, error_size, ERR_INVALID_CREDENTIAL, "the iterations must be %d to %d",
                            SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX);
    if (mechanisms == 0 || mechanisms > FLOTILLA_SCRAM_BOTH)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "invalid set of SCRAM mechanisms");
    if (RAND_bytes(&c->salts[0][0], sizeof(c->salts)) != 1)
        return client_error(error, error_size, ERR_UNKNOWN, "cannot generate a random salt");

    for (enum scram_mechanism mechanism = SCRAM_SHA_256; mechanism <= SCRAM_SHA_512; mechanism++) {
        if ((mechanisms & mechanism_bit(mechanism)) == 0)
            continue;
        uint8_t *salt = c->salts[c->count], *salted = c->salted_passwords[c->count];
        scram_salt_password(mechanism, password, strlen(password), salt, SCRAM_SALT_SIZE, iterations, salted);
        Flotilla__CredentialChange *change = add_change(c, mechanism);
        change->iterations = iterations;
        change->salt = (ProtobufCBinaryData){SCRAM_SALT_SIZE, salt};
        change->salted_password = (ProtobufCBinaryData){scram_key_size(mechanism), salted};
    }
    return 0;
}

static int alter_user(struct access_call *call, const char *name, bool create, struct credentials *c)
{
    Flotilla__AlterUserRequest m = FLOTILLA__ALTER_USER_REQUEST__INIT;

    m.name = (char *)name;
    m.create = create;
    m.changes = c->pointers;
    m.n_changes = c->count;
    m.timeout_ms = client_node_timeout_ms(call->timeout_ms);
    call->request = &m.base;
    int rc = access_call_change(call);
    call->request = NULL;
    /* The attempt that was lost may have caused the failure of its retry: the user exists now, or this
     * client's own password has changed. */
    if (rc != 0 && call->maybe_applied && error_class_of(rc) != ERROR_OUTCOME_UNKNOWN)
        return client_error(call->error, call->error_size, ERR_OUTCOME_UNKNOWN,
                            "a response was lost, so user \"%s\" may or may not have the new password: set "
                            "the password again",
                            name);
    return name_user(rc, name, call->error, call->error_size);
}

int flotilla_user_create(struct flotilla_client *client, const char *name, const char *password,
                         unsigned mechanisms, uint32_t iterations, int timeout_ms, char *error,
                         size_t error_size)
{
    struct access_call call = {client, FRAME_ALTER_USER, NULL, timeout_ms, error, error_size, false};
    struct credentials c = {0};
    int rc = check_name(name, error, error_size);

    if (rc == 0)
        rc = salt_password(&c, password, mechanisms, iterations, error, error_size);
    if (rc == 0)
        rc = alter_user(&call, name, true, &c);
    OPENSSL_cleanse(&c, sizeof(c));
    return rc;
}

/* Adds the removal of the one mechanism that `c` does not set, if the user has it. Returns 0 or an error. */
static int remove_other_mechanism(const struct access_call *call, const char *name, struct credentials *c)
{
    enum scram_mechanism other = c->changes[0].mechanism == SCRAM_SHA_256 ? SCRAM_SHA_512 : SCRAM_SHA_256;
    const struct flotilla_users *list;
    int rc = flotilla_user_list(call->client, name, call->timeout_ms, &list, call->error, call->error_size);

    if (rc != 0)
        return rc;
    const struct flotilla_user_info *user = list->users[0];
    if ((other == SCRAM_SHA_256 ? user->sha256_iterations : user->sha512_iterations) != 0)
        add_change(c, other)->remove = true;
    flotilla_result_free(list);
    return 0;
}

int flotilla_user_set_password(struct flotilla_client *client, const char *name, const char *password,
                               unsigned mechanisms, uint32_t iterations, int timeout_ms, char *error,
                               size_t error_size)
{
    struct access_call call = {client, FRAME_ALTER_USER, NULL, timeout_ms, error, error_size, false};
    struct credentials c = {0};
    int rc = check_name(name, error, error_size);

    if (rc == 0)
        rc = salt_password(&c, password, mechanisms, iterations, error, error_size);
    if (rc == 0 && mechanisms != FLOTILLA_SCRAM_BOTH)
        rc = remove_other_mechanism(&call, name, &c);
    if (rc == 0) {
        /* If the password is this client's own, it cannot log in afterwards to see the nodes apply it. */
        access_call_connect_nodes(&call);
        rc = alter_user(&call, name, false, &c);
    }
    OPENSSL_cleanse(&c, sizeof(c));
    return rc;
}

/* ---- access keys ---- */

/* Fills `text` with random characters. The alphabet's size must divide 256. Returns false on failure. */
static bool randomize(char *text, size_t length, const char *alphabet)
{
    if (RAND_bytes((unsigned char *)text, (int)length) != 1)
        return false;
    for (size_t i = 0; i < length; i++)
        text[i] = alphabet[(unsigned char)text[i] % strlen(alphabet)];
    text[length] = '\0';
    return true;
}

static int alter_key(struct access_call *call, const char *user, Flotilla__AccessKeyChange *change)
{
    Flotilla__AlterUserRequest m = FLOTILLA__ALTER_USER_REQUEST__INIT;
    int rc = check_name(user, call->error, call->error_size);

    if (rc != 0)
        return rc;
    m.name = (char *)user;
    m.access_key = change;
    m.timeout_ms = client_node_timeout_ms(call->timeout_ms);
    call->request = &m.base;
    rc = access_call_change(call);
    call->request = NULL;
    return rc;
}

/* The client generates the key, so a retry cannot create a second one, and no node ever returns a secret. */
int flotilla_access_key_create(struct flotilla_client *client, const char *user, int timeout_ms,
                               const struct flotilla_access_key **out, char *error, size_t error_size)
{
    struct access_call call = {client, FRAME_ALTER_USER, NULL, timeout_ms, error, error_size, false};
    Flotilla__AccessKeyChange change = FLOTILLA__ACCESS_KEY_CHANGE__INIT;
    struct flotilla_access_key *key = client_result_create(sizeof(*key));
    int rc;

    key->id = change.id = client_result_alloc(key, ACCESS_KEY_ID_LENGTH + 1);
    key->secret = change.secret = client_result_alloc(key, ACCESS_KEY_SECRET_LENGTH + 1);
    char *suffix = stpcpy(change.id, ACCESS_KEY_ID_PREFIX);
    if (randomize(suffix, ACCESS_KEY_ID_LENGTH - strlen(ACCESS_KEY_ID_PREFIX), ACCESS_KEY_ID_ALPHABET) &&
        randomize(change.secret, ACCESS_KEY_SECRET_LENGTH, ACCESS_KEY_SECRET_ALPHABET))
        rc = access_call_conclude(&call, alter_key(&call, user, &change));
    else
        rc = client_error(error, error_size, ERR_UNKNOWN, "cannot generate a random key");
    *out = rc == 0 ? key : NULL;
    if (rc != 0)
        flotilla_result_free(key);
    return rc == ERR_NOT_FOUND ? name_user(rc, user, error, error_size) : rc;
}

int flotilla_access_key_delete(struct flotilla_client *client, const char *user, const char *id,
                               int timeout_ms, char *error, size_t error_size)
{
    struct access_call call = {client, FRAME_ALTER_USER, NULL, timeout_ms, error, error_size, false};
    Flotilla__AccessKeyChange change = FLOTILLA__ACCESS_KEY_CHANGE__INIT;

    if (id == NULL || !access_key_id_is_valid(id))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the id of an access key has %d characters and starts with " ACCESS_KEY_ID_PREFIX,
                            ACCESS_KEY_ID_LENGTH);
    change.id = (char *)id;
    change.remove = true;
    int rc = alter_key(&call, user, &change);
    if (rc == ERR_NOT_FOUND && call.maybe_applied)
        return client_error(error, error_size, 0,
                            "the key is deleted, but not every node has confirmed that");
    return access_call_conclude(&call, rc);
}

/* ---- deleting and listing users ---- */

int flotilla_user_delete(struct flotilla_client *client, const char *name, int timeout_ms, char *error,
                         size_t error_size)
{
    Flotilla__DeleteUserRequest m = FLOTILLA__DELETE_USER_REQUEST__INIT;
    struct access_call call = {client, FRAME_DELETE_USER, &m.base, timeout_ms, error, error_size, false};
    int rc = check_name(name, error, error_size);

    if (rc != 0)
        return rc;
    m.name = (char *)name;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    rc = access_call_change(&call);
    if (rc == ERR_NOT_FOUND && call.maybe_applied)
        return client_error(error, error_size, 0,
                            "the user is deleted, but not every node has confirmed that");
    if (rc == ERR_AUTHENTICATION_FAILED && call.maybe_applied)
        return client_error(
            error, error_size, ERR_OUTCOME_UNKNOWN,
            "the connection closed and the login now fails: this client may have deleted its own user");
    return name_user(access_call_conclude(&call, rc), name, error, error_size);
}

static struct access_page page_of_users(const void *response)
{
    const Flotilla__DescribeUsersResponse *m = response;
    return (struct access_page){m->page, (void **)m->users, m->n_users};
}

static struct flotilla_user_info *convert_user(void *result, const Flotilla__UserInfo *u)
{
    struct flotilla_user_info *user = client_result_alloc(result, sizeof(*user));
    const struct flotilla_access_key_info **keys =
        client_result_alloc(result, u->n_access_keys * sizeof(*keys));

    for (size_t i = 0; i < u->n_access_keys; i++) {
        struct flotilla_access_key_info *key = client_result_alloc(result, sizeof(*key));
        *key = (struct flotilla_access_key_info){u->access_keys[i]->id, u->access_keys[i]->created_ms};
        keys[i] = key;
    }
    *user = (struct flotilla_user_info){.name = u->name,
                                        .super_user = u->super_user,
                                        .sha256_iterations = u->sha256_iterations,
                                        .sha512_iterations = u->sha512_iterations,
                                        .access_keys = keys,
                                        .access_key_count = u->n_access_keys};
    return user;
}

int flotilla_user_list(struct flotilla_client *client, const char *name, int timeout_ms,
                       const struct flotilla_users **out, char *error, size_t error_size)
{
    Flotilla__DescribeUsersRequest m = FLOTILLA__DESCRIBE_USERS_REQUEST__INIT;
    struct access_call call = {client, FRAME_DESCRIBE_USERS, &m.base, timeout_ms, error, error_size, false};
    struct access_page list;
    int rc = name != NULL ? check_name(name, error, error_size) : 0;

    *out = NULL;
    if (rc != 0)
        return rc;
    if (name != NULL)
        m.name = (char *)name;
    struct flotilla_users *result = client_result_create(sizeof(*result));
    rc = access_call_list(&call, &m.skip, result, &flotilla__describe_users_response__descriptor,
                          page_of_users, &list);
    if (rc == 0 && name != NULL && list.count == 0)
        rc = ERR_NOT_FOUND;
    if (rc != 0) {
        flotilla_result_free(result);
        return name != NULL ? name_user(rc, name, error, error_size) : rc;
    }
    struct flotilla_user_info **users = client_result_alloc(result, list.count * sizeof(*users));
    for (size_t i = 0; i < list.count; i++)
        users[i] = convert_user(result, list.entries[i]);
    *result = (struct flotilla_users){(const struct flotilla_user_info *const *)users, list.count};
    *out = result;
    return 0;
}

int flotilla_session_describe(struct flotilla_client *client, int timeout_ms,
                              const struct flotilla_session_info **out, char *error, size_t error_size)
{
    Flotilla__DescribeSessionRequest m = FLOTILLA__DESCRIBE_SESSION_REQUEST__INIT;
    struct access_call call = {client, FRAME_DESCRIBE_SESSION, &m.base, timeout_ms, error, error_size, false};
    Flotilla__DescribeSessionResponse *r;
    struct flotilla_session_info *result = client_result_create(sizeof(*result));
    int rc = access_call_run(&call, result, &flotilla__describe_session_response__descriptor, &r);

    *out = NULL;
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    *result = (struct flotilla_session_info){r->user, r->authenticated, r->super_user, r->host, r->listener};
    *out = result;
    return 0;
}
