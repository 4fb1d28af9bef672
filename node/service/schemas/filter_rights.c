#include "node/service/schemas/filter_rights.h"
#include "node/service/schemas/operation.h"
#include "node/service/service.h"
#include "node/session/authorize.h"

bool author_may_read_schema(void *service, const Flotilla__Author *author, int32_t id)
{
    struct sessions *sessions = &((struct service *)service)->sessions;
    if (author == NULL || !authorize_is_enforced(sessions) || author_is_deleted(sessions, author))
        return true;
    struct session session;
    session_init_author(&session, sessions, author);
    return schema_find_readable_use(&session, id, NULL, &(struct schema_use){0});
}
