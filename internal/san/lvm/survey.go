package lvm

import (
	"context"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// Config reads settings such as "global/use_lvmlockd" from lvm.conf, lvmlocal.conf or LVM's defaults with one
// lvmconfig call. The result is keyed by the last name component, with values in lvm.conf syntax but unquoted. It
// omits unknown settings, and unset ones that have no default.
func (l *LVM) Config(ctx context.Context, names ...string) (map[string]string, error) {
	cmd := run.Cmd{Name: "lvmconfig", Args: append([]string{"--typeconfig", "full"}, names...)}
	res, err := l.runner.Run(ctx, cmd)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	values := map[string]string{}
	for line := range strings.Lines(string(res.Stdout)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[name] = strings.Trim(value, `"`)
		}
	}
	return values, nil
}

// PV is a physical volume that this host sees.
type PV struct {
	Name string // path of its device
	VG   string // "" if it is not in a VG
	// Missing is set if the VG lists the PV, but no device has it.
	Missing bool
	Flagged bool // see Member
	PVSize
}

// PVs lists the physical volumes that this host sees, with one pvs.
func (l *LVM) PVs(ctx context.Context) ([]PV, error) {
	cmd := reportCmd("pvs", "pv_name,vg_name,pv_attr,"+pvSizeFields)
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	rep, err := parseReport("pvs", res.Stdout)
	if err != nil {
		return nil, err
	}
	var pvs []PV
	for _, part := range rep.Report {
		for _, r := range part.PV {
			name, err := r.need("pv_name")
			if err != nil {
				return nil, badRow("pvs", err)
			}
			pvs = append(pvs, PV{Name: name, VG: r.text("vg_name"), Missing: name == unknownDevice, Flagged: isFlagged(r), PVSize: pvSizeOf(r)})
		}
	}
	return pvs, nil
}

// Known lists all volumes of the given VGs, including internal ones, with one lvs call. unlocked is Unlocked.VGs:
// such a VG may have unlisted volumes.
func (l *LVM) Known(ctx context.Context, vgs ...string) (all map[model.VolumeID]bool, unlocked []string, err error) {
	all = map[model.VolumeID]bool{}
	if len(vgs) == 0 {
		return all, nil, nil
	}
	cmd := reportCmd("lvs", "vg_uuid,lv_uuid", vgs...)
	cmd.Args = append(cmd.Args, "-a")
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if err := Classify(cmd, res, err); err != nil {
		return nil, nil, err
	}
	rep, err := parseReport("lvs", res.Stdout)
	if err != nil {
		return nil, nil, err
	}
	for _, part := range rep.Report {
		for _, r := range part.LV {
			vg, err := r.need("vg_uuid")
			if err != nil {
				return nil, nil, badRow("lvs", err)
			}
			lv, err := r.need("lv_uuid")
			if err != nil {
				return nil, nil, badRow("lvs", err)
			}
			all[model.VolumeID{VG: vg, LV: lv}] = true
		}
	}
	return all, readUnlocked(string(res.Stderr)).VGs, nil
}

// NoAutoactivationCmd returns the vgchange that disables autoactivation of a VG at boot.
func NoAutoactivationCmd(vg string) run.Cmd {
	return run.Cmd{Name: "vgchange", Args: []string{"--setautoactivation", "n", vg}, Err: CheckVG(vg)}
}

// RemoveDeviceCmd returns the dmsetup that removes one device, identified unambiguously by its dm UUID. The kernel
// refuses to remove an open device.
func RemoveDeviceCmd(uuid string) run.Cmd {
	return run.Cmd{Name: "dmsetup", Args: []string{"remove", "--uuid", uuid}}
}
