package lvm

import (
	"bytes"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// ActivateCmd returns the lvchange that activates volumes, each "vg/lv", in mode EX or SH. It omits -y: LVM prompts
// before activating a snapshot, which also locks the origin, and declines without a terminal. An invalid name or mode
// sets Err in the command.
func ActivateCmd(mode model.LockMode, names ...string) run.Cmd {
	switch mode {
	case model.ModeEX:
		return onVolumes("-aey", names)
	case model.ModeSH:
		return onVolumes("-asy", names)
	}
	cmd := onVolumes("-aey", names)
	cmd.Err = api.Errorf(api.KindBadRequest, "cannot activate a volume in mode %q; use ex or sh", mode)
	return cmd
}

// IfUnchanged makes an activation depend on a sequence number of the VG's metadata, unless that is 0. LVM tests it under the
// VG's lock, which it keeps until it has locked the volumes. Otherwise it exits with 0 and locks nothing.
func IfUnchanged(activation run.Cmd, sequence int64) run.Cmd {
	if sequence != 0 {
		activation.LVMCondition = fmt.Sprint("vg_seqno=", sequence)
	}
	return activation
}

// ActivateLocalCmd is the lvchange that activates volumes of a VG without lvmlockd: no
// lock is taken.
func ActivateLocalCmd(names ...string) run.Cmd { return onVolumes("-ay", names) }

// RefreshCmd is the lvchange that reloads the devices of active volumes from the metadata,
// which another host may have changed.
func RefreshCmd(names ...string) run.Cmd { return onVolumes("--refresh", names) }

// DeactivateCmd returns the lvchange that deactivates volumes and releases their locks.
func DeactivateCmd(names ...string) run.Cmd { return onVolumes("-an", names) }

// LockStartCmd is the vgchange that starts the lockspace of a VG on this host.
func LockStartCmd(vg string) run.Cmd {
	return run.Cmd{Name: "vgchange", Args: []string{"--lockstart", vg}, Err: CheckVG(vg)}
}

// AutoLockStartCmd is LockStartCmd that also starts the persistent reservations of a VG with "--setpersist autostart".
// Unlike LockStartCmd, it is subject to auto_lock_start_list.
func AutoLockStartCmd(vg string) run.Cmd {
	return run.Cmd{Name: "vgchange", Args: []string{"--lockstart", "--lockopt", "auto", vg}, Err: CheckVG(vg)}
}

// NeedsReservations reports whether LVM has refused to start a lockspace before the VG's persistent reservations.
func NeedsReservations(stderr []byte) bool {
	return bytes.Contains(stderr, []byte("PR should be started before locking"))
}

// LockStopCmd is the vgchange that stops the lockspace of a VG on this host; LVM refuses
// while volumes of the VG are active.
func LockStopCmd(vg string) run.Cmd {
	return run.Cmd{Name: "vgchange", Args: []string{"--lockstop", vg}, Err: CheckVG(vg)}
}

// onVolumes passes every volume as "vg/lv". A bare VG would select all its volumes, and a selection reads every VG
// under the global lock.
func onVolumes(action string, names []string) run.Cmd {
	cmd := run.Cmd{Name: "lvchange", Args: append([]string{action}, names...)}
	if len(names) == 0 {
		cmd.Err = api.NewError(api.KindBadRequest, "no volume specified")
	}
	for _, name := range names {
		if err := CheckName(name); err != nil {
			cmd.Err = err
			break
		}
	}
	return cmd
}

// reportCmd is a reporting command with JSON on stdout and sizes in bytes.
func reportCmd(name, fields string, vgs ...string) run.Cmd {
	cmd := run.Cmd{
		Name: name,
		Args: append([]string{"--reportformat", "json", "--units", "b", "--nosuffix", "-o", fields}, vgs...),
	}
	for _, vg := range vgs {
		if err := CheckVG(vg); err != nil {
			cmd.Err = err
			break
		}
	}
	return cmd
}
