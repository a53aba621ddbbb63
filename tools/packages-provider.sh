#!/bin/bash
# Builds terraform-provider-virtlvm as a .deb and an .rpm from the compiled program. For the arguments and environment, see packages.sh.
set -euo pipefail

# shellcheck source=package-common.sh
. "$(dirname "$0")/package-common.sh"

name=terraform-provider-virtlvm
STAGE=$BUILD/stage-provider
ARCH=$("$go" env GOARCH)
# OpenTofu selects a version with a suffix only if a configuration names it exactly.
PLUGIN_DIR=/usr/share/terraform/plugins/virtlvm.local/virtlvm/virtlvm/${version%%-*}/linux_$ARCH
export ARCH STAGE PLUGIN_DIR

rm -rf "$STAGE"
mkdir -p "$STAGE"
tools/changelog.sh "$PKG_VERSION" "$MAINTAINER" | gzip -9n >"$STAGE/changelog.gz"
(cd "cmd/$name" && ../../tools/notices.sh "$go" .) | gzip -9n >"$STAGE/third-party-notices.gz"
sed "s|doc/virtlvm/|doc/$name/|" packaging/copyright >"$STAGE/copyright"

package "$name" "$ARCH" "cmd/$name/nfpm.yaml"
