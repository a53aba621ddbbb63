package parse

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lvm"
)

// Volume returns VG/LV for a name or device path that contains both names.
func Volume(text string) (name string, ok bool) {
	name = strings.TrimSpace(text)
	if path.IsAbs(name) {
		name = path.Clean(name)
	}
	for _, prefix := range []string{"/dev/mapper/", "/dev/disk/by-id/dm-name-"} {
		if device, found := strings.CutPrefix(name, prefix); found {
			return MapperName(device)
		}
	}
	name = strings.TrimPrefix(name, "/dev/")
	vg, lv, _ := strings.Cut(name, "/")
	return name, vg != "" && lv != "" && !strings.ContainsAny(lv, "/:") // the colon excludes /dev/block/253:4
}

// MapperName returns VG/LV for a device-mapper name such as vg-my--disk.
func MapperName(device string) (name string, ok bool) {
	vg, lv, ok := lvm.SplitMapperName(device)
	return vg + "/" + lv, ok
}

// VG returns the name of a volume group that is written as VG or /dev/VG.
func VG(text string) (string, error) {
	name := strings.TrimRight(strings.TrimPrefix(strings.TrimSpace(text), "/dev/"), "/")
	if name == "" || strings.Contains(name, "/") {
		return "", fmt.Errorf("invalid volume group %q; specify its name, such as vg_san", text)
	}
	return name, nil
}

var uuidPattern = regexp.MustCompile(`^([0-9a-f]{8})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{12})$`)

// UUID returns the canonical form of a libvirt UUID. Like libvirt, it ignores case, hyphens and spaces.
func UUID(text string) (uuid string, ok bool) {
	m := uuidPattern.FindStringSubmatch(strings.NewReplacer("-", "", " ", "").Replace(strings.ToLower(api.OneLine(text))))
	if m == nil {
		return "", false
	}
	return strings.Join(m[1:], "-"), true
}
