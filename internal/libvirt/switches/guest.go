package switches

import (
	"bytes"
	"maps"
	"slices"

	"virtlvm/internal/libvirt/domain"
)

// guest is what the versions of one status file have shown since the guest started, or since the History began.
type guest struct {
	// pivots has the images to which disks have begun to switch, by target, until a version shows the result.
	pivots map[string]string
	// snapshot is set from a snapshot until the next block job. libvirt does not record why a snapshot has ended.
	snapshot   bool
	unreadable bool
}

func (g *guest) mayBeSwitching() bool { return len(g.pivots) > 0 || g.snapshot || g.unreadable }

// private returns the part of a status file that cannot contain XML of users.
func private(doc []byte) []byte {
	before, _, _ := bytes.Cut(doc, []byte("<domain "))
	return before
}

func startsUp(doc []byte) bool { return bytes.Contains(private(doc), []byte("reason='starting up'")) }

func (g *guest) apply(doc []byte) {
	switch {
	case bytes.Contains(private(doc), []byte("async='snapshot'")):
		g.snapshot = true
	case bytes.Contains(private(doc), []byte("<blockjob ")):
		g.snapshot = false
	}
	if len(g.pivots) == 0 && !bytes.Contains(doc, []byte("'pivot'")) {
		return // most versions need not be parsed
	}

	d, err := domain.ParseStatus(doc)
	if err != nil {
		g.unreadable = true
		return
	}
	maps.DeleteFunc(g.pivots, func(target, image string) bool {
		hasSwitched := func(disk domain.Disk) bool { return disk.Target == target && disk.Source.String() == image }
		return slices.ContainsFunc(d.Disks, hasSwitched)
	})
	for _, disk := range d.Disks {
		if disk.Mirror == nil || !disk.MirrorPivoting {
			continue
		}
		if g.pivots == nil {
			g.pivots = map[string]string{}
		}
		g.pivots[disk.Target] = disk.Mirror.String()
	}
}
