package setup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// udevAttempts bounds the retries of LVM commands that fail when lvmlockd opens the lease volume before udev has
// created its device link.
const udevAttempts = 5

func (p *planner) readGroups(ctx context.Context) error {
	groups, err := p.listGroups(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the volume groups: %w", err)
	}
	byName := map[string][]lvm.Layout{}
	for _, vg := range groups {
		byName[vg.Name] = append(byName[vg.Name], vg)
		if vg.LockType == "sanlock" && !exported(vg) {
			p.shared = append(p.shared, vg)
		}
	}
	for _, vg := range p.shared {
		if len(byName[vg.Name]) > 1 {
			return api.Errorf(api.KindUnsupported, "more than one volume group is named %s; rename one with vgrename(8) or hide its devices from this host", vg.Name)
		}
	}
	switch existing := byName[p.opts.VG]; {
	case p.opts.VG == "":
		return nil
	case len(existing) > 0:
		return p.checkJoinable(existing[0])
	case len(p.opts.Devices) == 0:
		return api.Errorf(api.KindNotFound, "volume group %s was not found; check that its storage is attached and passes the filter in lvm.conf, or create it with --device", p.opts.VG)
	}
	p.create = true
	return p.plannedLUNs().RequireBlank(ctx, p.opts.Devices, true)
}

func exported(vg lvm.Layout) bool { return strings.Contains(vg.Attr, "x") }

// listGroups returns the visible volume groups, and the requested one even if the devices file hides it.
func (p *planner) listGroups(ctx context.Context) ([]lvm.Layout, error) {
	runner, err := p.plannedLUNs().LVMRunner(ctx)
	if err != nil {
		return nil, err
	}
	reader := lvm.New(runner, p.path("/sys"))
	groups, err := reader.Layouts(ctx, false)
	if err != nil || p.opts.VG == "" || p.settings["use_devicesfile"] == "0" {
		return groups, err
	}
	all, err := reader.Layouts(ctx, true)
	for _, vg := range all {
		if vg.Name != p.opts.VG {
			continue
		}
		i := slices.IndexFunc(groups, func(g lvm.Layout) bool { return g.UUID == vg.UUID })
		if i < 0 {
			i, groups = len(groups), append(groups, lvm.Layout{})
		} else if !strings.Contains(groups[i].Attr, "p") { // no physical volume is missing
			continue
		}
		for _, pv := range vg.PVs {
			if strings.HasPrefix(pv, "/") && !slices.Contains(groups[i].PVs, pv) {
				p.unlisted = append(p.unlisted, pv)
			}
		}
		groups[i] = vg
	}
	return groups, err
}

func (p *planner) checkJoinable(vg lvm.Layout) error {
	switch {
	case vg.LockType != "sanlock":
		return api.Errorf(api.KindUnsupported, "volume group %s exists but its lock type is %s, not sanlock; to convert it, see /usr/share/doc/virtlvm/how-to/set-up-hosts.md", vg.Name, cmp.Or(vg.LockType, "none"))
	case exported(vg):
		return api.Errorf(api.KindUnsupported, "volume group %s is exported; see vgimport(8)", vg.Name)
	}
	for _, device := range p.opts.Devices {
		if !slices.ContainsFunc(vg.PVs, func(pv string) bool { return p.luns().Resolve(pv) == p.luns().Resolve(device) }) {
			return api.Errorf(api.KindBadRequest,
				"volume group %s already exists on %s and does not include %s; omit --device to join it, and then add the device with %s",
				vg.Name, strings.Join(vg.PVs, ", "), device, api.Advise("virtlvm vg extend %s %s", vg.Name, device))
		}
	}
	return nil
}

// planGroups joins every managed volume group, as virtlvmd does at boot. Joining comes first because the later
// commands may need LVM's global lock, which is stored in one of them.
func (p *planner) planGroups(ctx context.Context) error {
	for _, pv := range p.unlisted {
		p.addCommand("Add "+pv+" to the LVM devices file", "lvm", "lvmdevices", "--adddev", pv) // Debian has no lvmdevices link
	}
	managed := slices.DeleteFunc(slices.Clone(p.shared), func(vg lvm.Layout) bool { return !p.Config.Scope.Includes(vg.Name) })
	for _, vg := range managed {
		if p.requireJoined(ctx, vg.Name) != nil {
			p.add("Join volume group "+vg.Name+" (can take several minutes)",
				func(ctx context.Context) error { return p.explainJoin(p.join(ctx, vg.Name)) },
				strings.Join(lvm.LockStartCmd(vg.Name).Argv(), " "))
		}
	}
	for _, vg := range managed {
		if vg.Autoactivation {
			p.addCommand("Disable autoactivation of "+vg.Name+" for all hosts", lvm.NoAutoactivationCmd(vg.Name).Argv()...)
		}
	}
	if p.create {
		// Without --yes and --force, LVM itself also refuses to overwrite a signature.
		argv := append([]string{"lvm", "vgcreate", "--shared", "--setautoactivation", "n", lun.MetadataOption, p.opts.VG}, p.opts.Devices...)
		p.add(fmt.Sprintf("Create shared volume group %s on %s", p.opts.VG, strings.Join(p.opts.Devices, ", ")),
			func(ctx context.Context) error { return p.explainJoin(p.createGroup(ctx, argv)) }, strings.Join(argv[1:], " "))
	}
	return nil
}

func (p *planner) createGroup(ctx context.Context, argv []string) error {
	if err := p.luns().RequireBlank(ctx, p.opts.Devices, true); err != nil {
		return err
	}
	// A failed attempt leaves a PV label that a later run would refuse, so the retries ignore cancellation.
	var err error
	for range udevAttempts {
		if err = p.run(context.WithoutCancel(ctx), argv...); err == nil {
			return p.join(ctx, p.opts.VG)
		}
		if !strings.Contains(err.Error(), "init failed") {
			break
		}
	}
	return err
}

// join starts a lockspace and verifies it, because vgchange can exit with status 0 after a failure.
func (h *Host) join(ctx context.Context, vg string) error {
	return h.retry(ctx, udevAttempts, func() error {
		startErr := h.run(ctx, lvm.LockStartCmd(vg).Argv()...)
		if err := h.requireJoined(ctx, vg); err != nil {
			return cmp.Or(startErr, err)
		}
		return nil
	})
}

// requireJoined asks sanlock, because lvmlockd also lists a lockspace that is still starting.
func (h *Host) requireJoined(ctx context.Context, vg string) error {
	out, err := h.output(ctx, "sanlock", "client", "status")
	for line := range strings.Lines(out) {
		// A third field, ADD or REM, marks a lockspace in transition.
		if strings.HasPrefix(line, "s lvm_"+vg+":") && len(strings.Fields(line)) == 2 {
			return nil
		}
	}
	return cmp.Or[error](err, api.Errorf(api.KindLocking, "the lockspace of %s did not start; see 'journalctl -u lvmlockd -u sanlock -u wdmd'", vg))
}

func (h *Host) luns() lun.Host { return lun.Host{Runner: h.Runner, Root: h.Root} }
