package check

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/san/lun"
)

// gatherIgnored drops the physical volumes that are not virtlvm's, such as those of a guest with a whole device.
func (s *Sources) gatherIgnored(ctx context.Context, f *Facts) {
	if s.Ignored == nil {
		return
	}
	ignored, err := s.Ignored(ctx)
	ignored.PVs = slices.DeleteFunc(ignored.PVs, func(pv lun.IgnoredPV) bool {
		isOurs := slices.Contains(f.Scope, pv.VG) || (pv.IsShared() && s.InScope(pv.VG))
		return !isOurs
	})
	f.Ignored = got(ignored, err)
}

// kernelName returns the name of a device in sysfs. LVM may call it by one of udev's links.
func (s *Sources) kernelName(f *Facts, device string) string {
	for _, d := range f.Devices.Value {
		if device == "/dev/mapper/"+d.Name {
			return d.Kernel
		}
	}
	if target, err := fs.ReadLink(s.Root, strings.TrimPrefix(device, "/")); err == nil {
		return path.Base(target)
	}
	return path.Base(device)
}

func checkDrivers(f *Facts) Result {
	if f.Ignored.Err != nil {
		return unknown(f.Ignored.Err)
	}
	var found findings
	for _, pv := range f.Ignored.Value.PVs {
		found.fail("run '"+lun.SetupCommand(pv.Driver)+"'",
			"LVM ignores %s of %s, because its driver %s is not in devices/types", pv.Name, pv.VG, pv.Driver)
	}
	var unused []string
	for _, d := range f.Ignored.Value.Drivers {
		unused = append(unused, fmt.Sprintf("LVM ignores the devices of %s until you run '%s'", d.Name, lun.SetupCommand(d.Name)))
	}
	return found.result("%s", join(unused, "; "))
}

func checkDRBD(f *Facts) Result {
	if f.PVs.Err != nil {
		return unknown(f.PVs.Err)
	}
	const fix = "move the volumes to a LUN that all hosts access directly; " +
		"see 'Leave DRBD' in /usr/share/doc/virtlvm/how-to/connect-the-san.md"
	var found findings
	for _, pv := range f.managedPVs() {
		if relation := f.Paths.Backends[pv.Name].Replication(); relation != "" {
			found.fail(fix, "%s of %s %s: %s", pv.Name, pv.VG, relation, lun.DRBDRisk)
		}
	}
	return found.result("none")
}

func checkRBD(f *Facts) Result {
	if f.PVs.Err != nil {
		return unknown(f.PVs.Err)
	}
	var found findings
	var images []string
	for _, pv := range f.managedPVs() {
		for _, image := range f.Paths.Backends[pv.Name].Images {
			images = append(images, image.Spec)
			if image.Err != nil {
				found.warn("", "cannot be determined: %v", image.Err)
			} else if image.HasExclusiveLock() {
				fix := fmt.Sprintf("stop the cluster, unmap the image on every host, run '%s', and map it again", image.LockCommand())
				found.fail(fix, "the image %s of %s has the feature exclusive-lock, so %s", image.Spec, pv.VG, lun.RBDLockRisk)
			}
		}
	}
	if len(images) == 0 {
		return skip("no physical volume is on an RBD image")
	}
	return found.result("%s", join(images, ", "))
}
