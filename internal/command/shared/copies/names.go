package copies

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// UnusedName returns the canonical form of a volume name that is not taken.
func (d Destinations) UnusedName(ctx context.Context, name string) (string, error) {
	vg, lv, err := lvm.SplitName(strings.TrimPrefix(name, "/dev/"))
	if err != nil {
		return "", err
	}
	name = vg + "/" + lv
	_, err = d.Engine.Lookup(ctx, name)
	switch {
	case err == nil:
		return "", api.Errorf(api.KindInUse, "%s already exists; specify another volume", name)
	case !inventory.IsGone(err):
		return "", err
	}
	return name, managedlv.CheckNoAlias(ctx, d.Engine, name)
}

var notAlphanumeric = regexp.MustCompile(`[^A-Za-z0-9]+`)

// DiskVolumeName returns VG/GUEST-TARGET. A name that LVM would refuse is simplified, and a hash keeps it unique.
func DiskVolumeName(vg, guest, target string) string {
	const longest = 64 // device-mapper limits the VG and LV names together
	name := vg + "/" + guest + "-" + target
	if len(guest) <= longest && lvm.CheckName(name) == nil {
		return name
	}
	return fmt.Sprintf("%s/guest-%.32s-%.4x-%s", vg, notAlphanumeric.ReplaceAllString(guest, "."), sha256.Sum256([]byte(guest)), target)
}

// NewDiskName is DiskVolumeName with a number appended if a volume has that name, such as the disk of a renamed guest. All
// VGs count, so that both volumes can move.
func (d Destinations) NewDiskName(ctx context.Context, vg, guest, target string) string {
	all, err := d.Engine.ManagedVolumes(ctx)
	tolerate.Warn(ctx, "check the name of a new volume against the other volume groups", err)
	name := DiskVolumeName(vg, guest, target)
	for n := 2; slices.ContainsFunc(all, func(v model.Volume) bool { return vg+"/"+v.LV == name }); n++ {
		name = fmt.Sprint(DiskVolumeName(vg, guest, target), "-", n)
	}
	return name
}

// Taken is the refusal of a name that a volume has. It suggests a deletion only if that volume is outdated.
func Taken(v model.Volume, remedy string) error {
	if v.HasTag(model.TagSuperseded) {
		return api.Errorf(api.KindInUse, "%s already exists, and is outdated; delete the leftovers with %s, or %s",
			v.Name(), api.Advise("virtlvm volume prune %s", v.VG), remedy)
	}
	return api.Errorf(api.KindInUse, "%s already exists; %s", v.Name(), remedy)
}
