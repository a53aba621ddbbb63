package check

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/service/discards"
)

func (s *Sources) gatherDiscards(ctx context.Context, f *Facts) {
	if s.Discards != nil {
		f.Discards = got(s.Discards(ctx))
	}
}

func (s *Sources) gatherRunningDiscards(ctx context.Context, f *Facts) {
	if s.RunningDiscards != nil {
		f.Discards = got(s.RunningDiscards(ctx))
	}
}

func checkDiscards(f *Facts) Result {
	if f.Discards.Err != nil {
		result := unknown(f.Discards.Err)
		result.expected = true // another alarm reports what is unreadable
		return result
	}
	var found findings
	for _, g := range f.Discards.Value.Guests {
		warnOfDiscards(&found, g)
	}
	if hosts := strings.Join(f.Discards.Value.Unknown, ", "); hosts != "" {
		found.warn("repeat the check when all hosts answer", "guests have discard settings, and the QEMU of %s is unknown", hosts)
	}
	return found.result("")
}

func warnOfDiscards(found *findings, g discards.Guest) {
	harm := "discard settings with which " + g.QEMUs.Culprits() + " can corrupt data"
	remove := api.Advise("virtlvm guest set %s --tune-disks", g.Name).String()
	reboot := api.Advise("virtlvm guest reboot %s", g.Name).String()
	switch {
	case len(g.Running) > 0 && len(g.Defined) > 0:
		found.warn("run "+remove+", and then "+reboot, "guest %s: disk %s has %s", show(g.Name), strings.Join(g.Running, ", "), harm)
	case len(g.Running) > 0:
		found.warn("run "+reboot, "guest %s: disk %s still runs with %s", show(g.Name), strings.Join(g.Running, ", "), harm)
	case len(g.Defined) > 0:
		found.warn("run "+remove, "guest %s: disk %s has %s", show(g.Name), strings.Join(g.Defined, ", "), harm)
	}

	script := "s/discard_no_unref=.on.//"
	if g.QEMUs.KnownRisk() == platform.UnmapRisk {
		script += " -e s/discard=.unmap.//"
	}
	for _, snapshot := range g.Snapshots {
		edit := api.Advise("env %s virsh snapshot-edit %s %s", "VISUAL=sed -i -e "+script, g.Name, snapshot).String()
		found.warn("run "+edit, "guest %s: a revert to libvirt's snapshot %s restores %s", show(g.Name), show(snapshot), harm)
	}
}
