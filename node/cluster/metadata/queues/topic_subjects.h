/* The subjects whose messages a topic stores, which make it a JetStream stream (decision 47). A setting
 * lists their patterns. The controller ensures that no subject matches two patterns in the cluster. */
#ifndef CLUSTER_METADATA_QUEUES_TOPIC_SUBJECTS_H
#define CLUSTER_METADATA_QUEUES_TOPIC_SUBJECTS_H

#include "node/cluster/metadata/metadata.h"
#include "proto/subject.h"

enum { TOPIC_SUBJECTS_MAX = 256 };

struct subject_list {
    const char *patterns[TOPIC_SUBJECTS_MAX]; /* They point into `text`. */
    size_t count;
    char text[TOPIC_SUBJECTS_BYTES_MAX + 1];
};

/* Returns false if the setting is invalid or exceeds a limit. The list then has the patterns before the
 * fault.
 */
bool subject_list_parse(struct subject_list *list, const char *setting);
bool subject_list_overlaps(const struct subject_list *list, const char *pattern);

/* The value of TOPIC_REPUBLISH is "SOURCE DESTINATION", as in a subject_transform, after this optional
 * prefix, which is no valid source. */
#define REPUBLISH_HEADERS_ONLY ".headers_only "
/* Returns the part of the setting that follows the prefix. */
const char *republish_transform(const char *setting);
/* Writes a pattern that matches every subject that the setting yields. Returns false if it is invalid. */
bool republish_pattern(const char *setting, char pattern[SUBJECT_MAX + 1]);

/* Returns true if the topic, which may be NULL, stores the messages of subjects. */
bool topic_captures(const struct topic_meta *topic);
/* Returns true if the topic captures or republishes, so that its routing keys are subjects with rights. */
bool topic_has_subjects(const struct topic_meta *topic);
/* Checks that the topic may have these values of TOPIC_SUBJECTS and TOPIC_REPUBLISH, which may be NULL. No
 * topic may capture a republished message, and advisories must form no cycle of topics that await their
 * queues. Returns 0, ERR_INVALID_CONFIG, or ERR_IN_USE for an overlap with another topic's subjects. `reason`
 * is static. */
int topic_subjects_check(const struct metadata *m, const struct topic_meta *topic, const char *setting,
                         const char *republish, const char **reason);

#endif
