#!/bin/sh
# arm64_emulator.sh PROGRAM ARGUMENT...: runs a program of `./run build arm64` under qemu-user.
# The default CPU has pointer authentication and wide vectors, which are slow to emulate.
exec qemu-aarch64 -cpu neoverse-n1 -L "$(dirname "$0")/../build/sysroot-arm64" "$@"
