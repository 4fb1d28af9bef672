/* The second part of the demo. It sends welcome mails through a queue. One address fails until its mail has
 * become a dead letter, which is then redriven. */
#ifndef CLI_DEMO_MAILS_H
#define CLI_DEMO_MAILS_H

#include "client/cli/demo/view.h"

enum { DEMO_MAILS = 1000, DEMO_MAIL_ATTEMPTS = 4 };

struct mail_result {
    uint64_t confirmed;
    uint64_t delivered; /* Distinct mails. */
    uint64_t duplicated;
    uint64_t failed_attempts;
    uint64_t dead_letters;
    uint64_t redriven;
    uint64_t left; /* Messages in the queue and its dead-letter queue at the end. */
    char dead_reason[32];
    char dead_error[64];
    char error[512]; /* Empty unless a step failed, in which case the counts are incomplete. */
};

/* Runs the scenario, and reports each step to the view. */
void demo_mails_run(struct flotilla_client *client, struct demo_view *view, struct mail_result *result);
/* Returns true if every step succeeded, and all counts and the dead letter are as expected. */
bool demo_mails_are_correct(const struct mail_result *result);

#endif
