/* Handles ALTER_USER, DELETE_USER, DESCRIBE_USERS and DESCRIBE_SESSION. */
#include "node/frontend/native/admin/access_call.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/access/authorize.h"
#include "proto/error.h"

static void alter_access_key(struct request *r, const Flotilla__AlterUserRequest *m)
{
    const Flotilla__AccessKeyChange *key = m->access_key;
    if (m->create || m->n_changes > 0)
        request_fail(r, ERR_INVALID_ARGUMENT, "a request changes either an access key or passwords");
    else
        admin_alter_access_key(request_session(r), access_call_create(r, m->timeout_ms), m->name, key->id,
                               key->remove ? NULL : key->secret, access_call_respond);
}

void native_alter_user(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__AlterUserRequest *m = (const Flotilla__AlterUserRequest *)message;
    if (m->access_key != NULL) {
        alter_access_key(r, m);
        return;
    }
    struct credential_change *changes = request_array(r, m->n_changes, sizeof(*changes));
    if (changes == NULL) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    for (size_t i = 0; i < m->n_changes; i++) {
        const Flotilla__CredentialChange *c = m->changes[i];
        changes[i] = (struct credential_change){.mechanism = c->mechanism,
                                                .remove = c->remove,
                                                .iterations = c->iterations,
                                                .salt = c->salt.data,
                                                .salt_size = c->salt.len,
                                                .salted_password = c->salted_password.data,
                                                .salted_password_size = c->salted_password.len};
    }
    admin_alter_user(request_session(r), access_call_create(r, m->timeout_ms), m->name,
                     m->create ? USER_MUST_BE_NEW : USER_MUST_EXIST, changes, m->n_changes,
                     access_call_respond);
}

void native_delete_user(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DeleteUserRequest *m = (const Flotilla__DeleteUserRequest *)message;
    admin_delete_user(request_session(r), access_call_create(r, m->timeout_ms), m->name, access_call_respond);
}

static void add_access_keys(struct page *page, const struct user_view *user, Flotilla__UserInfo *info)
{
    Flotilla__AccessKeyInfo *keys = request_array(page->request, user->key_count, sizeof(*keys));
    info->access_keys = request_array(page->request, user->key_count, sizeof(*info->access_keys));
    if (keys == NULL || info->access_keys == NULL) {
        page->out_of_memory = true;
        return;
    }
    for (unsigned i = 0; i < user->key_count; i++) {
        flotilla__access_key_info__init(&keys[i]);
        keys[i].id = page_copy(page, user->keys[i].id);
        keys[i].created_ms = user->keys[i].created_ms;
        info->access_keys[info->n_access_keys++] = &keys[i];
    }
}

static void add_user(void *data, const struct user_view *user)
{
    Flotilla__UserInfo *info = page_add(data, &flotilla__user_info__descriptor);
    if (info == NULL)
        return;
    info->name = page_copy(data, user->name);
    info->super_user = user->is_super_user;
    info->sha256_iterations = user->iterations[SCRAM_SHA_256 - 1];
    info->sha512_iterations = user->iterations[SCRAM_SHA_512 - 1];
    if (user->key_count > 0)
        add_access_keys(data, user, info);
}

void native_describe_users(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DescribeUsersRequest *m = (const Flotilla__DescribeUsersRequest *)message;
    struct page page;
    page_init(&page, r, m->skip);
    int error =
        admin_describe_users(request_session(r), m->name[0] != '\0' ? m->name : NULL, add_user, &page);

    Flotilla__DescribeUsersResponse response = FLOTILLA__DESCRIBE_USERS_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.page = &page.info;
    response.users = (Flotilla__UserInfo **)page.entries;
    response.n_users = page.count;
    page_respond(&page, error, &response.base);
}

void native_describe_session(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    const struct session *session = request_session(r);
    char host[SESSION_PEER_SIZE];
    authorize_host(session, host);

    Flotilla__DescribeSessionResponse response = FLOTILLA__DESCRIBE_SESSION_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.user = (char *)(uintptr_t)session->user;
    response.authenticated = session->is_authenticated;
    response.super_user = authorize_is_super_user(session->service, session->user);
    response.host = host;
    response.listener = (char *)(uintptr_t)session->listener;
    request_respond(r, &response.base);
}
