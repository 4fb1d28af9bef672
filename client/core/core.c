/* Composes the client core from its base and its features. */
#include "client/core/core.h"
#include "client/core/base/state.h"
#include "client/core/queues/queues.h"

/* Work is queued in this order when a connection opens or closes. */
static const struct core_feature *const features[] = {
    &core_producers_feature,
    &core_consumers_feature,
    &core_queues_feature,
    NULL,
};

struct core *core_create(const struct client_settings *settings, const struct core_io *io, uint64_t seed,
                         uint64_t now_ns)
{
    return core_create_base(settings, io, features, seed, now_ns);
}
