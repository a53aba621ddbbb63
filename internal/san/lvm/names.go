package lvm

import (
	"fmt"
	"strings"

	"virtlvm/internal/api"
)

// maxName is the longest name of a VG or an LV (NAME_LEN in LVM, less the final zero).
const maxName = 127

// SplitName splits "vg/lv". Errors are of kind bad_request.
func SplitName(name string) (vg, lv string, err error) {
	if err := CheckName(name); err != nil {
		return "", "", err
	}
	vg, lv, _ = strings.Cut(name, "/")
	return vg, lv, nil
}

// CheckName returns an error of kind bad_request unless name is a valid "vg/lv" for a user volume. It rejects names
// that break LVM's rules, which could be read as an option or another path, and internal volumes, including the lease
// volume.
func CheckName(name string) error {
	vg, lv, found := strings.Cut(name, "/")
	if !found {
		return refuse(name, `it is not of the form "vg/lv"`)
	}
	if why := nameProblem(vg); why != "" {
		return refuse(name, "the volume group name "+why)
	}
	if why := nameProblem(lv); why != "" {
		return refuse(name, "the volume name "+why)
	}
	if internal(lv) {
		return refuse(name, "the name is reserved for internal LVM volumes")
	}
	return nil
}

// CheckVG returns an error of kind bad_request for an invalid VG name.
func CheckVG(vg string) error {
	if why := nameProblem(vg); why != "" {
		return api.Errorf(api.KindBadRequest, "invalid volume group %q: the name %s", short(vg), why)
	}
	return nil
}

func refuse(name, why string) error {
	return api.Errorf(api.KindBadRequest, "invalid logical volume %q: %s", short(name), why)
}

func short(name string) string {
	if len(name) > 2*maxName {
		return strings.ToValidUTF8(name[:2*maxName], "") + "..."
	}
	return name
}

// nameProblem returns why a name breaks LVM's rules (validate_name in lvm-string.c), or "".
func nameProblem(name string) string {
	switch {
	case name == "":
		return "is empty"
	case name[0] == '-':
		return "begins with a dash"
	case name == "." || name == "..":
		return "is reserved"
	case len(name) > maxName:
		return fmt.Sprintf("is longer than %d characters", maxName)
	}
	for _, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && !strings.ContainsRune("._-+", rune(c)) {
			return "contains characters other than letters, digits and . _ - +"
		}
	}
	return ""
}

// internal reports whether a name is reserved for sub-volumes (is_reserved_lvname in lvm-string.c) or the lease
// volume.
func internal(lv string) bool {
	if lv == lockVolume || strings.HasPrefix(lv, "pvmove") || strings.HasPrefix(lv, "snapshot") {
		return true
	}
	for _, part := range []string{
		"_cdata", "_cmeta", "_corig", "_cpool", "_cvol", "_wcorig", "_mimage", "_mlog", "_rimage", "_rmeta",
		"_tdata", "_tmeta", "_vdata", "_imeta", "_iorig", "_pmspare", "_vorigin",
	} {
		if strings.Contains(lv, part) {
			return true
		}
	}
	return false
}

// lockVolume is the hidden LV of a sanlock VG that holds all leases.
const lockVolume = "lvmlock"

// MapperName is the device-mapper name of a volume, as under /dev/mapper: dashes inside
// the names are doubled.
func MapperName(vg, lv string) string {
	return strings.ReplaceAll(vg, "-", "--") + "-" + strings.ReplaceAll(lv, "-", "--")
}

// LeaseMapperName is the device-mapper name of the volume that holds a VG's leases.
func LeaseMapperName(vg string) string { return MapperName(vg, lockVolume) }
