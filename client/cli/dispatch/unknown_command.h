/* Suggests what an unknown command meant: it may have a typo, or come from the tools of Kafka, Redpanda,
 * RabbitMQ or NATS. A suggestion always follows from the noun, never from a verb that many commands share. */
#ifndef CLI_DISPATCH_UNKNOWN_COMMAND_H
#define CLI_DISPATCH_UNKNOWN_COMMAND_H

/* Prints the error for the arguments after the program's name, and returns the exit status. */
int unknown_command_report(int argc, char **argv);

#endif
