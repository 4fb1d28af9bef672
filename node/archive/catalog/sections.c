#include "node/archive/catalog/sections.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"

enum { SECTION_EXTENTS = 16384 /* About 1 MiB. */, SMALL_SECTION_EXTENTS = 32 };

static void write_next(struct bucket_req *req, int status)
{
    struct section_writer *w = container_of(req, struct section_writer, request);
    const size_t limit = env_threshold(w->env, THRESHOLD_ARCHIVE, SECTION_EXTENTS, SMALL_SECTION_EXTENTS);
    char name[BUCKET_NAME_SIZE];
    struct slice content =
        status == 0 ? catalog_pack_part(w->catalog, w->header, &w->at, limit) : slice_none();
    if (status != 0 || w->at.is_done)
        w->cb(w, status, content);
    else
        bucket_put(w->bucket, req, archive_section_name(w->header, w->header->sections++, name), content,
                   write_next);
}

void section_writer_start(struct section_writer *w)
{
    w->header->sections = 0;
    w->header->first_section_id = w->header->id / 2 + 1; /* The ids are random, and none is 0. */
    write_next(&w->request, 0);
}
