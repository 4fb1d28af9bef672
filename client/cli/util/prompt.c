/* Reads a password from the terminal, without echo. */
#include "client/cli/util/prompt.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

/* Reads one line. Returns false if it is invalid, or as soon as a signal is pending on `signals`. It reads
 * single bytes, so no copy of the password remains in a stdio buffer. */
static bool read_line(int signals, char password[CLI_PASSWORD_SIZE])
{
    struct pollfd ready[] = {{STDIN_FILENO, POLLIN, 0}, {signals, POLLIN, 0}};
    for (size_t size = 0; size < CLI_PASSWORD_SIZE; size++) {
        if (poll(ready, 2, -1) < 0 || ready[1].revents != 0 || read(STDIN_FILENO, &password[size], 1) != 1) {
            return false;
        }
        if (password[size] == '\n') {
            password[size] = 0;
            return size > 0;
        }
    }
    return false;
}

bool cli_prompt_password(const char *prompt, char password[CLI_PASSWORD_SIZE])
{
    static const int stopping[] = {SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGTSTP};
    struct termios normal;
    sigset_t deferred, before;
    if (tcgetattr(STDIN_FILENO, &normal) != 0) {
        return false;
    }
    /* These signals stay pending until echo is on again, and then have their usual effect. */
    sigemptyset(&deferred);
    for (size_t i = 0; i < sizeof(stopping) / sizeof(stopping[0]); i++) {
        sigaddset(&deferred, stopping[i]);
    }
    int signals = signalfd(-1, &deferred, SFD_CLOEXEC);
    if (signals < 0) {
        return false;
    }
    pthread_sigmask(SIG_BLOCK, &deferred, &before);
    struct termios silent = normal;
    silent.c_lflag &= ~(tcflag_t)ECHO;
    bool ok = tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent) == 0 && fputs(prompt, stderr) >= 0 &&
              read_line(signals, password);
    /* After a failure, the rest of the line must not reach the shell. */
    tcsetattr(STDIN_FILENO, ok ? TCSANOW : TCSAFLUSH, &normal);
    fputc('\n', stderr);
    if (!ok) {
        explicit_bzero(password, CLI_PASSWORD_SIZE);
    }
    close(signals);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return ok;
}
