/* Makes drafts of the records that the groups of this node's coordinators have missed. The partitions of a
 * group, and deletions that follow each other closely, become one summary. */
#include "node/monitor/events/internal.h"
#include "proto/util/utf8.h"
#include <stdio.h>

enum { QUIET_MS = 5000 }; /* A summary ends after this time without further records. */

void missed_note(void *data, const char *group, int64_t records)
{
    struct cluster_events *e = data;
    char name[EVENT_TEXT_SIZE / 2];
    snprintf(name, sizeof(name), "%s", group);
    utf8_repair(name);
    struct event_draft *d = draft_extend(e, EVENT_TYPE(RECORDS_MISSED), 0, name, events_now_ms(e), QUIET_MS);
    if (d == NULL)
        return;

    d->event.severity = EVENT_SEVERITY(WARNING);
    d->event.records += (uint64_t)records;
    draft_describe(d, "group %s missed %s, because retention or a trim overtook it", name,
                   phrase_of_count(d->event.records, "record").text);
}
