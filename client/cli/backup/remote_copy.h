/* Prints the member `remote_copy` of the status of the backup or of a restore. */
#ifndef CLI_BACKUP_REMOTE_COPY_H
#define CLI_BACKUP_REMOTE_COPY_H

#include <jansson.h>

/* Prints nothing if the status lacks the member. */
void remote_copy_print(const json_t *status);

#endif
