#include "node/storage/io_error.h"

const char *data_dir_advice(int status)
{
    switch (status) {
    case ERR_PERMISSION:
        return ": the user that runs flotillad must be able to write there, and it must not be mounted "
               "read-only (systemd: ReadWritePaths=)";
    case ERR_NO_SPACE:
        return ": free some disk space";
    case ERR_TOO_MANY_FILES:
        return ": raise the limit of open files (ulimit -n)";
    case ERR_NOT_A_FILE:
        return ": move it away";
    case ERR_UNSUPPORTED_VERSION:
        return ": run the version of Flotilla that wrote it";
    default:
        return "";
    }
}
