#include "node/archive/remote/inheritance.h"
#include "node/archive/catalog/catalog.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

/* The result does not depend on the host's settings, which can differ between its nodes. Even a promotion
 * therefore inherits the archive, until its controller finds that this is its own. The keys stay, because the
 * objects need them; the controller keeps those that it has when it fills in the URL. */
int inheritance_pack(const struct archive_meta *archived, const char *url, int64_t restarted_ms,
                     struct slice *packed, struct error *error)
{
    *packed = slice_none();
    if (archived->remote.len == 0)
        return 0;
    Flotilla__Remote__Location *old = location_unpack(archived->remote), l = *old;
    char *urls[INHERITED_URLS_MAX + 1] = {(char *)(uintptr_t)url};
    l.url = (char *)(uintptr_t) "";
    l.inherited_urls = urls;
    l.n_inherited_urls = 1;
    for (size_t i = 0; i < old->n_inherited_urls && l.n_inherited_urls <= INHERITED_URLS_MAX; i++)
        if (strcmp(old->inherited_urls[i], url) != 0)
            urls[l.n_inherited_urls++] = old->inherited_urls[i];
    l.rewritten_ms = old->rewritten_ms == archived->restarted_ms ? restarted_ms : -1;
    bool fits = l.n_inherited_urls <= INHERITED_URLS_MAX;
    if (fits)
        *packed = archive_pack(&l.base);
    else
        error_set(error, ERR_TOO_LARGE,
                  "the restore point's remote records are spread over more than %d archives, because no "
                  "earlier restore had copied them; restore a later point, or the archive %.120s",
                  INHERITED_URLS_MAX, urls[1]);
    location_free(old);
    return fits ? 0 : ERR_TOO_LARGE;
}

int inheritance_open(struct remote_buckets *list, struct bucket *first, struct bucket_options options,
                     const Flotilla__Remote__Location *l, struct error *error)
{
    const char *first_url = options.url;
    *list = (struct remote_buckets){{first}, 1};
    for (size_t i = 0; i < l->n_inherited_urls && list->count < REMOTE_SOURCES_MAX; i++) {
        options.url = l->inherited_urls[i];
        if (strcmp(options.url, first_url) == 0)
            continue;
        int status = bucket_open(&options, &list->items[list->count], error);
        if (status != 0) {
            inheritance_close(list);
            return status;
        }
        list->count++;
    }
    return 0;
}

void inheritance_close(struct remote_buckets *list)
{
    for (size_t i = 1; i < list->count; i++)
        bucket_close(list->items[i]);
    list->count = 0;
}
