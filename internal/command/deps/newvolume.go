package deps

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"

	"virtlvm/internal/san/lvm"
)

// UnusedName returns the canonical form of a volume name that is not taken.
func (d Deps) UnusedName(ctx context.Context, name string) (string, error) {
	vg, lv, err := SplitName(name)
	if err != nil {
		return "", err
	}
	name = vg + "/" + lv
	switch _, err := d.Engine.Lookup(ctx, name); {
	case err == nil:
		return "", InUse("%s already exists; specify another volume", name)
	case !IsNotFound(err):
		return "", err
	}
	return name, nil
}

var notAlphanumeric = regexp.MustCompile(`[^A-Za-z0-9]+`)

// DiskVolumeName returns VG/GUEST-TARGET. A name that LVM would refuse is simplified, and a hash keeps it unique.
func DiskVolumeName(vg, guest, target string) string {
	const longest = 64 // device-mapper limits the VG and LV names together
	if name := vg + "/" + guest + "-" + target; len(guest) <= longest && lvm.CheckName(name) == nil {
		return name
	}
	return fmt.Sprintf("%s/guest-%.32s-%.4x-%s", vg, notAlphanumeric.ReplaceAllString(guest, "."), sha256.Sum256([]byte(guest)), target)
}
