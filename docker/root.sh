#!/usr/bin/env bash
# root.sh BUILD_DIR OUTPUT_DIR: writes the files of the container image, which the last stage of the Dockerfile copies.
#
# The image has the two programs, a few tools and the libraries of both, all taken from this system. It has no package
# manager, but lists its packages in /var/lib/dpkg/status.d, where vulnerability scanners look for them.
set -euo pipefail
build=$(realpath "$1") root=$2/root source=$(realpath "$(dirname "$0")/..")
. "$source/packaging/libraries.sh"
"$source/packaging/no_sabotage.sh" "$build"/flotilla{,d}

# The scripts of the image and the chart need some of these, and `kubectl cp` needs tar. The others serve an operator's shell.
tools=(bash cat chmod chown cp curl date df du env getent grep gzip head hostname id ls mkdir mv rm sed sleep stat tail tar tee
    test timeout touch)

umask 022
mkdir -p "$2/empty" "$root"/{etc/ssl/certs,run,usr/{bin,lib/ssl,lib64,local/{bin,sbin},share/doc},var/lib/dpkg/status.d}
install -d -m 1777 "$root/tmp"
install -d -m 775 "$2/state/flotilla"
ln -s usr/bin usr/lib usr/lib64 "$root"

# The symbols stay, for stack traces. The archive of the same build has the line numbers.
strip --strip-debug -o "$root/usr/local/bin/flotilla" "$build/flotilla"
strip --strip-debug -o "$root/usr/local/sbin/flotillad" "$build/flotillad"
for script in entrypoint healthcheck pod; do install "$source/docker/$script.sh" "$root/usr/local/bin/flotilla-$script"; done

tools=("${tools[@]/#//bin/}")
for i in "${!tools[@]}"; do [ -e "${tools[i]}" ] || tools[i]=/usr${tools[i]}; done
install "${tools[@]}" "$root/usr/bin"
ln -s bash "$root/usr/bin/sh"
libraries=$(libraries_of "$build"/flotilla{,d} "${tools[@]}")
for library in $libraries; do install -D "$(packaged_file "$library")" "$root$library"; done

# This system's own bundle may contain private CAs.
cat /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
ln -s /etc/ssl/certs/ca-certificates.crt "$root/usr/lib/ssl/cert.pem"
ln -s /etc/ssl/certs "$root/usr/lib/ssl/certs"
cp -L /etc/os-release /etc/debian_version "$root/etc"
printf '%s\n' root:x:0:0::/:/bin/bash flotilla:x:10001:10001::/var/lib/flotilla:/bin/bash >"$root/etc/passwd"
printf '%s\n' root:x:0: flotilla:x:10001: >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"

# shellcheck disable=SC2086
packages=$(packages_of $libraries "${tools[@]}")
for package in $packages $(embedded_packages) ca-certificates; do
    dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/${package%:*}"
    install -D -m 644 "/usr/share/doc/${package%:*}/copyright" "$root/usr/share/doc/${package%:*}/copyright"
done
license=$(libraft_license "$build")
install -D -m 644 "$license" "$root/usr/share/doc/libraft/copyright"
install -D -m 644 -t "$root/usr/share/doc/flotilla" "$source"/{LICENSE,NOTICE}
cp -RP /usr/share/common-licenses "$root/usr/share" # the packages' license files refer to these texts
