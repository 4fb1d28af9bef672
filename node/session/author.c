#include "node/session/author.h"
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/session/authorize.h"
#include "node/session/sessions.h"

static uint64_t creation_of(const struct sessions *s, const char *name)
{
    const Flotilla__UserRecord *user = metadata_user(cluster_metadata(s->cluster), name);
    return user != NULL ? user->created : 0;
}

Flotilla__Author *author_of(const struct session *session, Flotilla__Author *record)
{
    if (session->is_internal || !session->is_authenticated)
        return NULL;
    flotilla__author__init(record);
    record->user = (char *)session->user;
    record->roles = (char *)session->roles;
    record->peer = (char *)session->peer;
    record->created = creation_of(session->sessions, session->user);
    return record;
}

void session_init_author(struct session *session, struct sessions *sessions, const Flotilla__Author *author)
{
    static const Flotilla__Author anonymous = FLOTILLA__AUTHOR__INIT;
    author = author != NULL ? author : &anonymous;
    session_init_delegated(session, sessions, author->user, author->roles, author->peer);
}

bool author_is_deleted(const struct sessions *s, const Flotilla__Author *author)
{
    return author != NULL && author->created != 0 && authorize_is_enforced(s) &&
           creation_of(s, author->user) != author->created &&
           !env_sabotaged(s->env, SABOTAGE_DELETED_USER_SERVED);
}

bool author_is_administrator(const struct session *session)
{
    return authorize_permits(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
}
