/* Handles DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554). */
#include "node/frontend/kafka/access/handlers.h"
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/metadata/duplicate_names.h"
#include "node/service/access/access_admin.h"
#include <stdlib.h>

/* ---- DescribeUserScramCredentials ---- */

struct description {
    struct request *request;
    struct kafka_describe_users_response response;
    size_t count;
};

static void count_user(void *data, const struct user_view *user)
{
    (void)user;
    ((struct description *)data)->count++;
}

static struct kafka_describe_users_response_result *add_result(struct description *d,
                                                               struct kafka_string name)
{
    struct kafka_describe_users_response_result *result =
        &d->response.results.items[d->response.results.count++];
    result->user = name;
    result->error_message = kafka_string_null();
    return result;
}

static void add_error(struct description *d, struct kafka_string name, int16_t error, const char *message)
{
    struct kafka_describe_users_response_result *result = add_result(d, name);
    result->error_code = error;
    result->error_message = kafka_string_of(message);
}

static void describe_user(void *data, const struct user_view *user)
{
    struct description *d = data;
    struct arena *arena = &d->request->arena;
    struct kafka_describe_users_response_result *result =
        add_result(d, kafka_string_of(arena_strndup(arena, user->name, strlen(user->name))));
    struct kafka_describe_users_response_credential *credentials =
        KAFKA_NEW(arena, describe_users_response_credential, SCRAM_MECHANISMS);
    result->credential_infos.items = credentials;
    for (int i = 0; credentials != NULL && i < SCRAM_MECHANISMS; i++)
        if (user->iterations[i] != 0)
            credentials[result->credential_infos.count++] = (struct kafka_describe_users_response_credential){
                (int8_t)(i + 1), (int32_t)user->iterations[i]};
}

static struct kafka_string requested_name(const void *users, size_t index)
{
    return ((const struct kafka_describe_users_request_user *)users)[index].name;
}

static void describe_named(struct description *d, const struct kafka_describe_users_request *m)
{
    struct request *r = d->request;
    const enum repeat *repeats =
        repeats_find(&r->arena, m->users.items, (size_t)m->users.count, requested_name);
    for (int32_t i = 0; repeats != NULL && i < m->users.count; i++) {
        struct kafka_string name = m->users.items[i].name;
        const char *text = kafka_request_text(r, name);
        if (repeats[i] == REPEAT_FIRST)
            add_error(d, name, KAFKA_ERR_DUPLICATE_RESOURCE, "the request names this user more than once");
        else if (repeats[i] == REPEAT_NONE &&
                 (text == NULL || admin_describe_users(request_session(r), text, describe_user, d) != 0))
            add_error(d, name, KAFKA_ERR_RESOURCE_NOT_FOUND, "there is no SCRAM user with this name");
    }
}

static int describe(struct description *d, const struct kafka_describe_users_request *m)
{
    struct request *r = d->request;
    bool wants_all = m->users.count <= 0;
    /* A denial applies to the whole response, so this call also precedes a request for named users. */
    int rv = admin_describe_users(request_session(r), NULL, count_user, d);
    /* Kafka keeps its users without an authorizer too, and `kafka-configs --describe` fails after an error.
     */
    if (rv == ERR_SECURITY_DISABLED)
        rv = 0;
    if (rv != 0 || (rv = request_check_output(r)) != 0)
        return rv;
    d->response.results.items =
        KAFKA_NEW(&r->arena, describe_users_response_result, wants_all ? d->count : (size_t)m->users.count);
    if (d->response.results.items != NULL && wants_all)
        admin_describe_users(request_session(r), NULL, describe_user, d);
    else if (d->response.results.items != NULL)
        describe_named(d, m);
    return r->arena.ran_out ? ERR_TOO_LARGE : 0;
}

void kafka_describe_users(struct request *r)
{
    struct description d = {.request = r, .response = kafka_describe_users_response_default};
    int rv = describe(&d, r->message);
    if (rv != 0)
        d.response.results.count = 0;
    d.response.error_code = admin_error_from(rv);
    d.response.error_message = kafka_string_of(rv != 0 ? error_text(rv) : NULL);
    kafka_respond(r, &d.response);
}

/* ---- AlterUserScramCredentials ---- */

/* The request has one list of deletions and one of upsertions. Sorting both by user gives one item per user.
 */
struct named_change {
    struct kafka_string user;
    struct credential_change change;
};

struct user_changes {
    struct credential_change changes[SCRAM_MECHANISMS];
    size_t count;
};

static int compare_changes(const void *a, const void *b)
{
    return kafka_string_compare(((const struct named_change *)a)->user,
                                ((const struct named_change *)b)->user);
}

static void list_changes(const struct kafka_alter_users_request *m, struct named_change *list, size_t count)
{
    struct named_change *next = list;
    for (int32_t i = 0; i < m->deletions.count; i++) {
        const struct kafka_alter_users_request_deletion *d = &m->deletions.items[i];
        *next++ =
            (struct named_change){d->name, {.mechanism = (enum scram_mechanism)d->mechanism, .remove = true}};
    }
    for (int32_t i = 0; i < m->upsertions.count; i++) {
        const struct kafka_alter_users_request_upsertion *u = &m->upsertions.items[i];
        *next++ = (struct named_change){u->name,
                                        {.mechanism = (enum scram_mechanism)u->mechanism,
                                         .iterations = (uint32_t)u->iterations,
                                         .salt = u->salt.data,
                                         .salt_size = (size_t)u->salt.size,
                                         .salted_password = u->salted_password.data,
                                         .salted_password_size = (size_t)u->salted_password.size}};
    }
    qsort(list, count, sizeof(*list), compare_changes);
}

/* Assigns the sorted changes to items, and reduces the call's count to the number of users. */
static void group_by_user(struct admin_call *call, const struct named_change *list)
{
    size_t users = 0;
    for (size_t i = 0; i < call->count; i++) {
        if (i == 0 || compare_changes(&list[i - 1], &list[i]) != 0) {
            struct admin_item *item = &call->items[users++];
            item->key = list[i].user;
            if ((item->name = kafka_request_text(call->request, item->key)) == NULL)
                admin_reject(item, KAFKA_ERR_UNACCEPTABLE_CREDENTIAL, error_text(ERR_INVALID_CREDENTIAL));
        }
        struct user_changes *user = (struct user_changes *)call->context + users - 1;
        if (user->count < SCRAM_MECHANISMS)
            user->changes[user->count++] = list[i].change;
        else
            admin_reject(&call->items[users - 1], KAFKA_ERR_DUPLICATE_RESOURCE,
                         "the request changes a credential of this user more than once");
    }
    call->count = users;
}

static void begin(struct admin_item *item, size_t index)
{
    const struct user_changes *user = (const struct user_changes *)item->call->context + index;
    item->req.timeout_ms = admin_time_left_ms(item->call, 0);
    admin_alter_user(&item->call->session, &item->req, item->name, USER_ANY, user->changes, user->count,
                     admin_item_done);
}

static void respond(struct admin_call *call)
{
    struct request *r = call->request;
    struct kafka_alter_users_response_result *results =
        KAFKA_NEW(&r->arena, alter_users_response_result, call->count);
    if (results == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < call->count; i++) {
        const struct admin_item *item = &call->items[i];
        results[i] = (struct kafka_alter_users_response_result){item->key, item->error,
                                                                kafka_string_of(item->message)};
    }
    kafka_respond(r, &(struct kafka_alter_users_response){.results = {results, (int32_t)call->count}});
}

void kafka_alter_users(struct request *r)
{
    const struct kafka_alter_users_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->deletions.count + (size_t)m->upsertions.count);
    if (call == NULL)
        return;
    struct named_change *list = request_array(r, call->count, sizeof(*list));
    call->context = request_array(r, call->count, sizeof(struct user_changes));
    if (list == NULL || call->context == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    list_changes(m, list, call->count);
    group_by_user(call, list);
    admin_call_run(call, begin, respond);
}
