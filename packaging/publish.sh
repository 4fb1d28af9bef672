#!/usr/bin/env bash
# publish.sh DIRECTORY PUBLIC_KEY: publishes the files of `./run release --sources` as a release on GitHub, and the image and the
# chart in GitHub's container registry. The workflow runs it for a tag. It needs gh, skopeo and helm, and the variables
# GH_TOKEN, GITHUB_ACTOR, GITHUB_REPOSITORY and GITHUB_SHA.
#
# The release stays a draft until the last step, so the script can be repeated after a failure. It never changes a published version.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C

say() { echo "publish.sh: $*" >&2; }
die() { say "$*"; exit 1; }
usage() { sed -n '2,/^set /s/^# \?//p' "$0"; }

# Checks the files as SECURITY.md tells users to, and rejects any that the signature does not cover.
verify_files() {
    local unsigned
    [ -s "$public_key" ] || die "$public_key is missing; commit the public key as CONTRIBUTING.md describes, and tag that commit"
    ssh-keygen -q -Y verify -f <(echo "flotilla $(cat "$public_key")") -I flotilla -n flotilla-release -s SHA256SUMS.sig <SHA256SUMS ||
        die "SHA256SUMS is not signed by $public_key; check that RELEASE_KEY is the private half of that key"
    sha256sum --check --strict --quiet SHA256SUMS || die "a file has changed since it was signed; build the release again"
    unsigned=$(printf '%s\n' * | grep -vxF -e SHA256SUMS -e SHA256SUMS.sig -f <(cut -d' ' -f3 SHA256SUMS)) || return 0
    die "SHA256SUMS does not list $unsigned; build the release again"
}

verify_content() {
    local named
    named=$(helm show values "$name.tgz" | sed -n 's/^image: //p')
    [ "$named" = "$image" ] || die "the chart refers to the image $named; build the release with --image $image"
    [ -s "$name-debian-sources.tar.gz" ] || die "the GPL and LGPL require the source of the bundled packages; build the release with --sources"
}

# Prints the version's section of the changelog. GitHub shows each line break of a release's notes, and resolves a relative link
# against the release's page, so this joins wrapped lines and makes the links absolute.
changes() {
    tar -xOzf "$name-source.tar.gz" "$name/CHANGELOG.md" |
        awk -v version="$version" '
            /^## / { selected = $2 == version; next }
            !selected { next }
            /^ *```/ { fenced = !fenced }
            wrapped && !fenced && !/^ *($|[-*] |[0-9]+\. |[|]|```)/ { sub(/^ */, ""); printf " %s", $0; next }
            { printf "\n%s", $0; wrapped = !/^($|#|    [^-]| *```)/ }' |
        sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^):]+)\)|]($tree/\1)|g"
}

release_notes() {
    local text limit_bytes=120000 # GitHub rejects more than 125,000 characters.
    text=$(changes)
    [ -n "$text" ] || die "CHANGELOG.md has no section \"## $version\"; add it, and tag that commit"
    if [ ${#text} -gt $limit_bytes ]; then
        text=${text:0:limit_bytes}
        text=${text%$'\n'*}$'\n\n'"The [changelog]($tree/CHANGELOG.md) has the remaining changes."
    fi
    cat <<TEXT
[Verify the files]($tree/SECURITY.md#verify-a-release) before you install them.

- Image: \`$image\`
- Helm chart: \`$charts/flotilla --version $version\`
- Source of the Debian packages in the archive and the image: \`$name-debian-sources.tar.gz\`
$text
TEXT
}

# releases FILTER: applies a jq filter to each release, including drafts. Unlike `gh release view`, it fails only on an error, so
# an outage cannot pass for a missing release.
releases() { gh api --paginate "repos/$GH_REPO/releases" --jq ".[] | $1"; }

create_draft() {
    # The draft precedes the image, so an image without a release is that of a published version whose release was deleted.
    ! skopeo inspect --raw "docker://$image" >/dev/null 2>&1 || die "$image is already published; release a new version instead"
    gh release create "$tag" --draft --verify-tag --title "Flotilla $version" --notes '' >/dev/null
}

# An earlier attempt may have left incomplete files, or those of another build.
empty_draft() {
    local urls url
    urls=$(releases "select(.tag_name == \"$tag\" and .draft) | .assets[].url")
    for url in $urls; do gh api --method DELETE "$url"; done
}

upload_files() {
    say "uploading the files to the draft of $tag"
    gh release upload "$tag" ./*
    gh release download "$tag" --dir "$work/uploaded"
    diff --recursive --brief . "$work/uploaded" >&2 || die "the draft does not have the files that were uploaded; run this again"
}

push_to_registry() {
    say "pushing the image and the chart"
    # verify_files has checked the archive, so skopeo needs no policy for signatures.
    skopeo --insecure-policy copy --quiet "docker-archive:$(echo "$name"-image-*.tar)" "docker://$image"
    helm push "$name.tgz" "$charts"
}

publish_draft() {
    local published latest=false prerelease=false
    published=$(releases 'select(.draft or .prerelease | not) | .tag_name')
    if [[ $version = *-* ]]; then
        prerelease=true
    elif [ "$(printf '%s\n' "$published" "$tag" | sort --version-sort | tail -n 1)" = "$tag" ]; then
        latest=true
    fi
    gh release edit "$tag" --draft=false --prerelease=$prerelease --latest=$latest --notes-file "$work/notes"
}

[ "${1:-}" != --help ] || { usage; exit; }
[ $# -eq 2 ] || { usage >&2; exit 2; }
for variable in GH_TOKEN GITHUB_ACTOR GITHUB_REPOSITORY GITHUB_SHA; do [ -n "${!variable:-}" ] || die "$variable is not set; see --help"; done
public_key=$(realpath -m "$2") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export GH_REPO=$GITHUB_REPOSITORY REGISTRY_AUTH_FILE=$work/auth.json HELM_REGISTRY_CONFIG=$work/auth.json

cd "$1"
verify_files
name=$(basename flotilla-*-source.tar.gz -source.tar.gz)
version=${name#flotilla-}
tag=v$version
image=ghcr.io/${GH_REPO,,}:$version charts=oci://ghcr.io/${GH_REPO,,}/charts tree=https://github.com/$GH_REPO/blob/$tag
verify_content
release_notes >"$work/notes"

commit=$(gh api "repos/$GH_REPO/commits/tags/$tag" --jq .sha)
[ "$commit" = "$GITHUB_SHA" ] || die "$tag has moved to $commit since these files were built; use the run for that commit"
is_draft=$(releases "select(.tag_name == \"$tag\") | .draft")
if [[ $is_draft = *false* ]]; then
    gh release download "$tag" --pattern SHA256SUMS --dir "$work"
    cmp --silent SHA256SUMS "$work/SHA256SUMS" || die "$tag is already published, with other files; release a new version instead"
    say "$tag is already published with these files"
    exit
fi

skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN" >/dev/null
if [ -z "$is_draft" ]; then create_draft; else empty_draft; fi
upload_files
push_to_registry
publish_draft
