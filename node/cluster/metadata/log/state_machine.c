/* Creates and frees the metadata with the tables of all subfolders. */
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct metadata *metadata_create(void)
{
    struct metadata *m = memory_zalloc(sizeof *m);
    m->schemas = memory_zalloc(sizeof *m->schemas);
    m->queues = memory_zalloc(sizeof *m->queues);
    m->access = memory_zalloc(sizeof *m->access);
    m->archive = memory_zalloc(sizeof *m->archive);

    tables_init(m);
    access_tables_init(m->access);
    queue_tables_init(m->queues, m->changes);
    return m;
}

void metadata_destroy(struct metadata *m)
{
    if (m == NULL)
        return;

    tables_close(m);
    access_tables_close(m->access);
    queue_tables_close(m->queues);
    schema_tables_close(m->schemas);
    free(m->archive->job.data);
    free(m->archive->integrity.data);
    free(m->archive->remote.data);

    free(m->schemas);
    free(m->queues);
    free(m->access);
    free(m->archive);
    free(m);
}
