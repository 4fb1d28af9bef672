/* Generates the man page. A test checks that docs/man/flotilla.1 matches the output. */
#ifndef CLI_DISPATCH_MAN_H
#define CLI_DISPATCH_MAN_H

void man_print(void);

#endif
