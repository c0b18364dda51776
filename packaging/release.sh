# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Sets `url` and `fingerprint` for packaging/release and packaging/publish. Fails if one of them is
# invalid, or if the checkout differs from its commit.

# shellcheck source=packaging/target.sh
source "$(dirname "${BASH_SOURCE[0]}")/target.sh"

# setting KEY: prints the last value in release.conf, without quotes, blanks or a comment.
setting() {
  tr -d "\"' \t\r" <"$here/release.conf" | sed -n "1s/^\xEF\xBB\xBF//; s/#.*//; s/^$1=//p" |
    tail -n 1
}

git() { command git -c safe.directory="$top" -C "$top" "$@"; }

[[ -e $top/.git ]] || fail "a release is made from a commit: clone the repository"
# Untracked files count, as they would be compiled or packed.
changes=$(git --no-optional-locks status --porcelain --untracked-files=normal)
[[ -z $changes ]] || fail "the tree has changes: commit or remove them"$'\n'"$changes"

url=${WEFT_RELEASE_URL:-$(setting url)} fingerprint=${WEFT_RELEASE_KEY:-$(setting fingerprint)}
url=${url%/} fingerprint=${fingerprint// /}
fingerprint=${fingerprint^^}
# The characters that `weft invite --install` accepts.
[[ $url =~ ^https?://[A-Za-z0-9._~:/%+-]+$ ]] ||
  fail "the URL is '$url': set 'url' in packaging/release.conf, or WEFT_RELEASE_URL, to" \
    "https://HOST/PATH"
[[ $fingerprint =~ ^[0-9A-F]{40}$ ]] ||
  fail "the key is '$fingerprint': set 'fingerprint' in packaging/release.conf, or" \
    "WEFT_RELEASE_KEY, to the 40 digits that 'gpg --list-secret-keys' shows"
