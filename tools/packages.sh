#!/bin/bash
# Builds the .deb and the .rpm from compiled programs.
# usage: packages.sh BUILD VERSION GO
#        BUILD: directory that contains the programs; VERSION: as printed by `virtlvm version`
# Environment:
#   MAINTAINER         "Name <address>" of the packager (default: DEBFULLNAME and DEBEMAIL)
#   LINTIAN            program that checks the .deb (default: lintian); "true" skips the check
#   SOURCE_DATE_EPOCH  file timestamp in Unix seconds (default: the date of the release, from changelog/)
set -euo pipefail

# shellcheck source=package-common.sh
. "$(dirname "$0")/package-common.sh"

# The minimum glibc version, derived from the daemon's symbols.
GLIBC=$(LC_ALL=C objdump -T "$BUILD/virtlvmd" | grep -o 'GLIBC_[0-9.]*' | sed 's/GLIBC_//' | sort -uV | tail -n 1)
if ! printf '%s\n' "$GLIBC" 2.34 | sort -VC; then
	echo "packages: warning: the daemon needs glibc $GLIBC, but RHEL 9 has 2.34 and Debian 12 has 2.36; build on your oldest distribution" >&2
fi
STAGE=$BUILD/stage
ARCH=$("$go" env GOARCH)
export ARCH GLIBC STAGE

rm -rf "$STAGE"
mkdir -p "$STAGE/man"
for page in packaging/man/*.[58]; do
	gzip -9nc "$page" >"$STAGE/man/$(basename "$page").gz"
done
tools/install-docs.sh "$STAGE/doc"
tools/changelog.sh "$PKG_VERSION" "$MAINTAINER" | gzip -9n >"$STAGE/changelog.gz"
tools/notices.sh "$go" ./cmd/virtlvm ./cmd/virtlvmd ./cmd/virtlvm-gate ./hooks/qemu | gzip -9n >"$STAGE/third-party-notices.gz"

package virtlvm "$ARCH" nfpm.yaml
