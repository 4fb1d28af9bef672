/* Assertions that stay enabled in release builds, so a broken invariant stops the process before it can
 * corrupt data. Never assert on bytes from the network or the disk: return an error instead. */
#ifndef BASE_ASSERT_H
#define BASE_ASSERT_H

struct logger;

/* Prints the expression and its source location, dumps the recent log lines of every registered logger, and
 * aborts. */
_Noreturn void assert_failed(const char *expression, const char *file, int line, const char *function);

#define ASSERT(expression) ((expression) ? (void)0 : assert_failed(#expression, __FILE__, __LINE__, __func__))

/* Add or remove a logger whose recent lines a failed assertion dumps. Each logger registers itself. Both
 * functions are thread-safe. */
void assert_register_logger(const struct logger *l);
void assert_unregister_logger(const struct logger *l);

#endif
