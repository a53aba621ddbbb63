package check

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"virtlvm/internal/base/model"
)

// Guest is a guest that is defined or runs here.
type Guest struct {
	Name, UUID string
	Disks      []Disk
}

// Disk is an image of a disk of a guest on a logical volume.
type Disk struct {
	Target string // "vda"
	Path   string // as the definition names it
	Role   model.Role
	Cache  string // "" when not declared
	VG, LV string // derived from the path
}

// volume is the managed volume that a disk is on.
func (f *Facts) volume(d Disk) (v volumeOf, ok bool) {
	for _, c := range f.managed() {
		if c.VG.Name != d.VG {
			continue
		}
		for _, v := range c.Volumes {
			if v.LV == d.LV {
				return volumeOf{v.ID, v.Name(), v.Unshareable, v.Actual}, true
			}
		}
	}
	return volumeOf{}, false
}

type volumeOf struct {
	id          model.VolumeID
	name        string
	unshareable string
	actual      model.Actual
}

func checkDefinitions(f *Facts) Result {
	var found findings
	for _, text := range f.Unreadable {
		found.warn("correct the definition with 'virsh edit'", "%s", text)
	}
	return found.result("%d found", len(f.Guests))
}

func checkMigratable(f *Facts) Result {
	var found findings
	for _, g := range f.Guests {
		for _, d := range g.Disks {
			if v, ok := f.volume(d); ok && v.unshareable != "" {
				found.warn("shut down the guest to move it, or copy the volume to a linear volume", "guest %s cannot live-migrate: %s (%s) is %s", show(g.Name), v.name, d.Target, v.unshareable)
			}
		}
	}
	return found.result("")
}

// checkCache: checks cache modes. unsafe ignores guest flushes. All other modes except none and
// directsync use the host's page cache, which other hosts cannot see; QEMU drops it after a live
// migration if it can.
func checkCache(f *Facts) Result {
	var found findings
	for _, g := range f.Guests {
		for _, d := range g.Disks {
			if d.Role == model.RoleReadOnly || d.Role == model.RoleBacking {
				continue
			}
			v, ok := f.volume(d)
			if !ok {
				continue
			}
			switch d.Cache {
			case "none", "directsync":
			case "unsafe":
				found.fail("set cache='none' in the <driver> of that disk", "guest %s: %s (%s) has cache mode unsafe; flushed data "+
					"can be lost if the host crashes", show(g.Name), v.name, d.Target)
			default:
				mode := d.Cache
				if mode == "" || mode == "default" {
					mode = "default (writeback)"
				}
				found.warn("set cache='none' in the <driver> of that disk", "guest %s: %s (%s) has cache mode %s; other hosts cannot "+
					"see data in the page cache", show(g.Name), v.name, d.Target, mode)
			}
		}
	}
	return found.result("")
}

// use is a disk that writes a volume.
type use struct {
	guest, uuid string
	disk        Disk
}

// checkTwice reports volumes that are writable through two disks. This can be intentional for two
// guests that never run together, but never within one guest.
func checkTwice(f *Facts) Result {
	uses := map[string][]use{}
	for _, g := range f.Guests {
		for _, d := range g.Disks {
			if v, ok := f.volume(d); ok && d.Role.Mode() == model.ModeEX {
				uses[v.name] = append(uses[v.name], use{g.Name, g.UUID, d})
			}
		}
	}
	var found findings
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		all := uses[name]
		if len(all) < 2 {
			continue
		}
		var who []string
		same := false
		for i, u := range all {
			who = append(who, fmt.Sprintf("%s %s as %s", show(u.guest), u.disk.Target, u.disk.Path))
			same = same || slices.ContainsFunc(all[:i], func(o use) bool { return o.uuid == u.uuid })
		}
		if same {
			found.fail("remove one of the disks", "a guest writes to %s through two disks (%s) and cannot start", name, join(who, ", "))
		} else {
			found.warn("remove one of the disks, or mark both <shareable/> if the guests coordinate their writes", "%s is writable in several "+
				"guests (%s); only one of them can run at a time", name, join(who, ", "))
		}
	}
	return found.result("")
}

// BlockJob is a libvirt job that writes to a backing image.
type BlockJob struct {
	Guest, Disk, Type string
	// Base is the target image, if it is a logical volume.
	Base Disk
	Err  error // the image is not known
}

// checkBlockJobs: reports commits into a backing volume with a shared lock, which another host may be
// reading or also committing to.
func checkBlockJobs(f *Facts) Result {
	if f.Running.Err != nil {
		return unknown(f.Running.Err)
	}
	var found findings
	const fix = "do not use the volume on other hosts until the job finishes, or run 'virsh blockjob GUEST DISK --abort'"
	for _, j := range f.Jobs {
		if j.Err != nil {
			found.warn(fix, "guest %s: cannot determine the target of the %s job on %s: %s", show(j.Guest), j.Type, j.Disk, j.Err)
			continue
		}
		if v, ok := f.volume(j.Base); ok && v.actual.Lock != model.ModeEX {
			found.fail(fix, "guest %s: the %s job on %s writes to %s without an exclusive lock (%s)", show(j.Guest), j.Type, j.Disk, v.name, v.actual)
		}
	}
	return found.result("")
}

// show quotes a name that would not be read as one word.
func show(name string) string {
	plain := name != "" && strings.IndexFunc(name, func(r rune) bool {
		return !unicode.IsPrint(r) || unicode.IsSpace(r) || strings.ContainsRune(`"'`, r)
	}) < 0
	if plain {
		return name
	}
	return strconv.Quote(name)
}
