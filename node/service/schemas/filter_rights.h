/* Decides which schemas the filter of a queue, a consumer or a scan may use. Its leader has no session. */
#ifndef SERVICE_SCHEMAS_FILTER_RIGHTS_H
#define SERVICE_SCHEMAS_FILTER_RIGHTS_H

#include "node/session/author.h"

/* Implements `may_read_schema` of struct queue_engine_runtime for a struct service. A queue without an
 * author, or whose author is deleted, keeps decoding, because others may depend on it. */
bool author_may_read_schema(void *service, const Flotilla__Author *author, int32_t id);

#endif
