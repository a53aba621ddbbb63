# shellcheck shell=bash
# Shared by the packages*.sh scripts, which source it with their arguments: BUILD VERSION GO.

export BUILD=$1
version=$2 go=$3
cd "$(dirname "$0")/.." || exit

PKG_VERSION=$(tools/package-version.sh "$version")
if [ -z "${MAINTAINER:-}" ]; then
	# The package formats require an address. Nobody can mistake the default for a real one.
	MAINTAINER="${DEBFULLNAME:-Unofficial build} <${DEBEMAIL:-no-contact@invalid}>"
fi
if [ -z "${SOURCE_DATE_EPOCH:-}" ]; then
	SOURCE_DATE_EPOCH=$(date --utc --file "changelog/$(<VERSION)/DATE" +%s)
fi
export PKG_VERSION MAINTAINER SOURCE_DATE_EPOCH

# package NAME ARCH CONFIG builds the .deb and the .rpm, replacing earlier versions, and checks the .deb.
package() {
	local nfpm=("$go" tool -modfile=tools/packaging/go.mod nfpm package --config "$3") lintian=${LINTIAN:-lintian}
	local base=$BUILD/packages/$1_${PKG_VERSION}_$2
	mkdir -p "$BUILD/packages"
	rm -f "$BUILD/packages/$1"_*
	"${nfpm[@]}" --packager deb --target "$base.deb" >/dev/null
	"${nfpm[@]}" --packager rpm --target "$base.rpm" >/dev/null
	if command -v "$lintian" >/dev/null; then
		local options=(--no-cfg --allow-root --fail-on "error,warning" --tag-display-limit 0)
		[[ $MAINTAINER != *@invalid\> ]] || options+=(--suppress-tags "bogus-mail-host,bogus-mail-host-in-debian-changelog")
		"$lintian" "${options[@]}" "$base.deb"
		echo "packages: $lintian found no errors and no warnings"
	else
		echo "packages: not checked: lintian is not installed"
	fi
	ls -1 "$base".*
}
