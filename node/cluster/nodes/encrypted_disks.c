#include "node/cluster/nodes/encrypted_disks.h"

static void visit(void *data, const struct queue_meta *q)
{
    const char **name = data;
    if (*name == NULL && q->settings.requires_encryption)
        *name = q->name;
}

const char *encrypted_disks_user(const struct metadata *m)
{
    const char *name = NULL;
    metadata_each_queue_with_job(m, visit, &name);
    return name;
}
