#!/usr/bin/env bash
# Builds @confluentinc/kafka-javascript when its prebuilt binary cannot be downloaded. The npm package lacks
# files that librdkafka's build needs, so this script takes librdkafka from the Python package confluent-kafka
# and compiles only the C++ wrapper.
#
#     build_confluent.sh NODE_MODULES DIRECTORY_OF_LIBRDKAFKA
set -euo pipefail
modules=$1 package=$1/@confluentinc/kafka-javascript prefix=$1/../librdkafka
mkdir -p "$prefix/include" "$prefix/objects"
prefix=$(cd "$prefix" && pwd)
cp "$2"/librdkafka*.so.1 "$prefix"
ln -sf "$(basename "$2"/librdkafka*.so.1)" "$prefix/librdkafka.so"
cp "$package"/deps/librdkafka/src/rdkafka*.h "$package"/deps/librdkafka/src-cpp/rdkafkacpp.h "$prefix/include"
touch "$package/deps/librdkafka/config.h"
for source in "$package"/deps/librdkafka/src-cpp/*.cpp; do
    g++ -fPIC -O1 -std=c++17 -I"$package/deps/librdkafka/src" -c "$source" -o "$prefix/objects/$(basename "$source" .cpp).o"
done
ar rcs "$prefix/librdkafka++.a" "$prefix"/objects/*.o

# A machine may have several versions of Node.js. Without the headers of the one in use, node-gyp downloads them.
node_prefix=$(node -p 'path.resolve(process.execPath, "../..")') nodedir=()
[ -d "$node_prefix/include/node" ] && nodedir=(--nodedir="$node_prefix")
export PATH="$PATH:$(npm root -g)/npm/node_modules/node-gyp/bin" BUILD_LIBRDKAFKA=0
# These headers must take precedence over Debian's older ones, which the package would otherwise find.
export CXX="g++ -I$prefix/include" LDFLAGS="-L$prefix -Wl,-rpath,$prefix"
tool=$(cd "$modules/.bin" && pwd)/node-pre-gyp
cd "$package"
"$tool" install --build-from-source "${nodedir[@]}"
