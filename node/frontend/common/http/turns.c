/* Gives the requests of each user one place among the turns on the event loop (env/pace.h), however many
 * connections they use. A handler cannot be interrupted, so it is charged by the clock afterwards. */
#include "node/base/hash.h"
#include "node/env/pace.h"
#include "node/frontend/common/http/server.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* The time that a user's handlers may take without turns, until http_turns_expire. */
enum { FREE_NS = 10 * 1000 * 1000 };

struct http_user {
    char name[TLS_NAME_SIZE];
    struct env *env;
    struct list calls; /* Those that wait for a turn. */
    struct env_timer timer;
    struct pace pace;
    uint64_t spent_ns, unpaid_ns;
    UT_hash_handle hh;
};

static struct http_user *user_of(const struct http_call *call)
{
    struct http_user *u;
    HASH_FIND_STR(call->http->users, call->user, u);
    if (u != NULL)
        return u;
    u = memory_zalloc(sizeof(*u));
    strcpy(u->name, call->user);
    u->env = call->http->options.env;
    u->pace.owner = turn_owner_of(u->name);
    list_init(&u->calls);
    HASH_ADD_STR(call->http->users, name, u);
    return u;
}

void http_turns_charge(const struct http_call *call, uint64_t spent_ns)
{
    struct http_user *u = user_of(call);
    u->spent_ns += spent_ns;
    u->unpaid_ns += spent_ns;
    if (u->spent_ns > FREE_NS)
        pace_charge(u->env, spent_ns);
}

static void on_turn(struct pace *pace)
{
    struct http_user *u = container_of(pace, struct http_user, pace);
    /* The last call may complete a stop, which frees the user. */
    for (bool has_more = !list_empty(&u->calls);
         has_more && pace_spend(u->env, pace, u->unpaid_ns, on_turn);) {
        struct http_call *call = LIST_ITEM(list_first(&u->calls), struct http_call, turn_node);
        list_remove(&call->turn_node);
        has_more = !list_empty(&u->calls);
        u->unpaid_ns = 0;
        call->has_turn = true;
        call->response.waits = false;
        http_call_run(&call->post);
        has_more = has_more && !list_empty(&u->calls);
    }
}

static void on_timer(struct env_timer *timer)
{
    on_turn(&container_of(timer, struct http_user, timer)->pace);
}

bool http_take_turn(const struct http_request *request, struct http_response *response)
{
    if (request->connection == NULL)
        return true;
    struct http_call *call = container_of(response, struct http_call, response);
    struct http_user *u = user_of(call);
    if (call->has_turn || u->spent_ns <= FREE_NS) {
        call->has_turn = false;
        return true;
    }
    list_push(&u->calls, &call->turn_node);
    if (!pace_is_waiting(&u->pace) && !env_timer_running(&u->timer))
        env_timer_start(u->env, &u->timer, 0, on_timer);
    return false;
}

void http_turns_expire(struct http *h)
{
    struct http_user *u, *next;
    HASH_ITER (hh, h->users, u, next) {
        if (!list_empty(&u->calls))
            continue;
        env_timer_stop(u->env, &u->timer);
        pace_stop(u->env, &u->pace);
        HASH_DEL(h->users, u);
        free(u);
    }
}
