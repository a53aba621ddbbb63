package seed

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
)

// Revisions identify the last change of each part that a guest takes without a new instance ID. One is empty if its part has not
// changed since the instance began.
//
// With a new instance ID, cloud-init would repeat all of a first boot, and with the same one it reads neither keys nor addresses. So
// the vendor data applies a part if the guest has not noted its revision. That note is on the guest's own disk, beside cloud-init's
// record of its first boot. Only the guest can know either: it may never have booted, or may have been reverted to a snapshot.
type Revisions struct {
	Keys    string `yaml:"keys"`
	Network string `yaml:"network"`
}

var revisionText = regexp.MustCompile(`^[0-9a-f-]{0,36}$`)

// areValid reports whether each revision is empty or like a UUID, and so needs no quoting in a script.
func (r Revisions) areValid() bool {
	return revisionText.MatchString(r.Keys) && revisionText.MatchString(r.Network)
}

// Renewed returns the content for a guest that is to boot as a new machine.
func (c Content) Renewed(i Identity) Content {
	c.Identity = i
	c.Revisions = Revisions{}
	return c
}

// Revised returns the content with a revision, which is a UUID, for those parts that differ from before.
func (c Content) Revised(before Content, revision string) Content {
	if !slices.Equal(c.plainKeys(), before.plainKeys()) {
		c.Revisions.Keys = revision
	}
	if c.NetworkConfig != before.NetworkConfig {
		c.Revisions.Network = revision
	}
	return c
}

// vendorDataOff matches the setting in the block or flow style of YAML, and so also in JSON, a template or a part of a MIME archive.
var vendorDataOff = regexp.MustCompile(
	`(?m)^[^#\n]*\bvendor_data["']?\s*:(?:[^\n]*\n[ \t]+)*?[^#\n]*\benabled["']?\s*:\s*["']?(?i:false|no|off|0)\b`)

// DisablesVendorData reports whether the user-data keeps the guest from applying revisions.
func (c Content) DisablesVendorData() bool { return vendorDataOff.MatchString(c.UserData) }

//go:embed update.py
var updateProgram string

// updateScript takes updateProgram and the revisions. A part is left to cloud-init if that applies it in this boot anyway: the keys
// if its module for them has yet to run, and the network if it has just been rendered. A failed part is tried again at the next boot.
const updateScript = `instance=/var/lib/cloud/instance
failed=0
apply() {
$(sed -n '1s/^#!//p' "$(command -v cloud-init)") - "$1" <<'END'
%sEND
}
update() {
	part=$1 revision=$2
	shift 2
	if test -z "$revision" || grep -qsx "$revision" "$instance/virtlvm-$part"; then return; fi
	if "$@" || apply "$part"; then sync; echo "$revision" >"$instance/virtlvm-$part"; else failed=1; fi
}
update keys '%s' test ! -e $instance/sem/config_ssh
update network '%s' test -e /run/cloud-init/sem/apply_network_config.once
exit $failed
`

// script returns the part of the vendor data that applies the revisions.
func (r Revisions) script() string {
	if r == (Revisions{}) {
		return ""
	}
	return fmt.Sprintf(updateScript, updateProgram, r.Keys, r.Network)
}
