package domain

import (
	"fmt"
	"strings"

	"virtlvm/internal/san/lvm"
)

// Resolver determines which sources are logical volumes. It reads links, sysfs and storage pool definitions, and needs
// neither LVM nor libvirt.
type Resolver struct {
	Root     string   // prefix of every path accessed; "" in production
	PoolDirs []string // where storage pools are defined, first match wins; nil: DefaultPoolDirs

	blocked blockedPaths
}

// Ref identifies a logical volume by VG and LV if the path contains them, or else by DMUUID (see SplitDMUUID).
type Ref struct {
	VG, LV string
	DMUUID string
}

// String returns "vg/lv", or the dm UUID if the names are unknown.
func (r Ref) String() string {
	if r.DMUUID != "" {
		return r.DMUUID
	}
	return r.VG + "/" + r.LV
}

// Resolve returns the logical volume of a source, whether active or not. It returns false if the source is definitely
// a file, another device or empty. A path that has the form of an LV but no device is treated as an LV, even if the
// volume does not exist.
//
// It fails for an unresolvable path, a missing /dev/dm-N, an internal LVM device or an undefined storage pool.
func (r *Resolver) Resolve(s Source) (Ref, bool, error) {
	s, err := r.Locate(s)
	if err != nil || s.Path == "" {
		return Ref{}, false, err
	}
	if len(s.Path) > maxPath {
		return Ref{}, false, fmt.Errorf("cannot resolve disk path %.40q...: it is longer than %d bytes", s.Path, maxPath)
	}
	t := newTrail(r, s.Path)
	for {
		// Classify each path before following its link: /dev/vg/lv is more informative than its current target, such
		// as /dev/dm-3.
		if t.certain() {
			ref, v, err := r.judge(t.path())
			if err != nil {
				return Ref{}, false, candidateError{err, ref}
			}
			if v != unclear {
				return ref, v == volume, nil
			}
		}
		more, err := t.next()
		if err != nil {
			return Ref{}, false, err
		}
		if !more {
			break
		}
	}
	d, err := r.node(t.path())
	if err != nil || !strings.HasPrefix(d.uuid, lvmPrefix) {
		return Ref{}, false, err
	}
	ref, err := byUUID(s.Path, d.uuid)
	if err != nil {
		return Ref{}, false, candidateError{err, ref}
	}
	return ref, true, nil
}

// verdict classifies the form of a path.
type verdict int

const (
	unclear verdict = iota // not an LVM path: follow it
	volume
	other
)

// judge classifies a clean absolute path by its form and its device. On error, the Ref is the candidate.
func (r *Resolver) judge(path string) (Ref, verdict, error) {
	if kernel, ok := dmNode(path); ok {
		d, err := r.dmDevice("/sys/block/" + kernel)
		if err == nil && !d.exists {
			err = fmt.Errorf("cannot resolve %q: no such device; specify the disk as /dev/VG/LV", path)
		}
		if err != nil {
			return Ref{}, unclear, err
		}
		return r.judgeDevice(path, d, Ref{})
	}
	if name, ok := strings.CutPrefix(path, "/dev/mapper/"); ok {
		return r.judgeMapper(path, name)
	}
	if name, ok := strings.CutPrefix(path, "/dev/disk/by-id/dm-name-"); ok {
		return r.judgeMapper(path, name)
	}
	if uuid, ok := strings.CutPrefix(path, "/dev/disk/by-id/dm-uuid-"); ok {
		// udev derives this link from the dm UUID, so no lookup is needed.
		return r.judgeDevice(path, device{exists: true, dm: true, uuid: uuid}, Ref{})
	}
	name, ok := strings.CutPrefix(path, "/dev/")
	vg, lv, two := strings.Cut(name, "/")
	if !ok || !two || notVG(vg) || !validName(vg) || !validName(lv) {
		return Ref{}, unclear, nil
	}
	return r.judgeNamed(path, Ref{VG: vg, LV: lv})
}

// judgeMapper classifies a device-mapper name.
func (r *Resolver) judgeMapper(path, name string) (Ref, verdict, error) {
	ref, layer, ok := splitMapper(name)
	if !ok {
		return Ref{}, unclear, nil
	}
	if layer == "" {
		return r.judgeNamed(path, ref)
	}
	d, err := r.lookUp(path)
	if err == nil && !d.exists {
		err = internalDevice(path, fmt.Sprintf("%q of logical volume %s", layer, ref))
	}
	if err != nil {
		return ref, unclear, err
	}
	return r.judgeDevice(path, d, Ref{})
}

// judgeNamed classifies a path that has the form of a volume. If the device exists, its dm UUID takes precedence:
// /dev/mapper/luks-x is not an LV, and a custom link can have any name.
func (r *Resolver) judgeNamed(path string, ref Ref) (Ref, verdict, error) {
	d, err := r.lookUp(path)
	switch {
	case err != nil:
		return ref, unclear, err
	case !d.exists:
		return ref, volume, nil
	case d.file:
		return ref, unclear, fmt.Errorf("%q is a regular file in memory, created by writing to that path while volume %s was inactive; the file will be lost at the next reboot, so copy it to a volume and remove it", path, ref)
	}
	return r.judgeDevice(path, d, ref)
}

// judgeDevice classifies an existing device. named is the volume that its path suggests.
func (r *Resolver) judgeDevice(path string, d device, named Ref) (Ref, verdict, error) {
	switch {
	case !d.dm:
		return Ref{}, unclear, nil
	case !strings.HasPrefix(d.uuid, lvmPrefix):
		return Ref{}, other, nil
	}
	ref, err := byUUID(path, d.uuid)
	if err != nil {
		return ref, unclear, err
	}
	if named.VG != "" && lvm.MapperName(named.VG, named.LV) == d.name {
		ref = named
	}
	return ref, volume, nil
}

func byUUID(path, uuid string) (Ref, error) {
	if _, ok := SplitDMUUID(uuid); !ok {
		owner, _, _ := strings.Cut(strings.TrimPrefix(uuid, lvmPrefix), "-")
		return Ref{DMUUID: lvmPrefix + owner}, internalDevice(path, fmt.Sprintf("dm UUID %q", uuid))
	}
	return Ref{DMUUID: uuid}, nil
}

func internalDevice(path, what string) error {
	return fmt.Errorf("cannot use %q as a disk: it is an internal LVM device (%s); specify the logical volume itself", path, what)
}
