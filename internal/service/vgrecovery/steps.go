package vgrecovery

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/vgmeta"
)

// daemonUnits includes the sockets, which would start the daemon again.
const daemonUnits = "virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket virtlvmd.service"

const writeText = "Write the label and the metadata, unless the LUN is in a volume group again."

// steps returns the repair.
//
// While the leases are intact and the copy matches what the hosts map, one write of the metadata suffices, and guests keep
// running. pvck does it, because pvcreate refuses a device with active volumes. Nothing is restored after that write, since
// the hosts then change the VG again.
//
// New leases exclude nobody who uses the old ones. So they are created only after each host has removed its devices, which
// fails while a guest has one open, and while no virtlvmd can allow a start. The same applies to an outdated copy, whose
// free extents can belong to an active volume.
func (v *survey) steps() []api.RecoveryStep {
	if !v.needsStandstill() {
		return slices.Concat(v.checkSilentHosts(), v.repairInPlace())
	}
	if stops := v.stopGuests(); len(stops) > 0 {
		return append(stops, v.here("When they have stopped, repeat this command for the remaining steps."))
	}
	return slices.Concat(v.powerOffSilentHosts(), v.rebuild())
}

func (v *survey) needsStandstill() bool {
	if v.result.Leases == api.LeasesLost || v.result.Freshness == api.CopyOutdated {
		return true
	}
	// LVM starts no lockspace on a flagged PV, and clears the flag only in a started lockspace.
	leases := v.leaseVolume()
	hasFlaggedLeases := slices.ContainsFunc(v.chosen.PVs, func(pv vgmeta.PV) bool {
		return pv.Missing && slices.ContainsFunc(leases.Areas, func(a vgmeta.Area) bool { return a.PV == pv.UUID })
	})
	return hasFlaggedLeases && !v.hosts[0].Joined
}

func (v *survey) here(text string, commands ...string) api.RecoveryStep {
	return api.RecoveryStep{Text: text, Hosts: []string{v.Host}, Commands: commands}
}

func (v *survey) everywhere(text string, commands ...string) api.RecoveryStep {
	step := api.RecoveryStep{Text: text, Commands: commands}
	for _, host := range v.hosts {
		step.Hosts = append(step.Hosts, host.name)
	}
	return step
}

func (v *survey) checkSilentHosts() []api.RecoveryStep {
	if len(v.silent) == 0 || v.result.Freshness == api.CopyCurrent {
		return nil
	}
	text := fmt.Sprintf("Power off the host, unless its LVM backup of %s has at most seqno %d.", v.chosen.Name, v.chosen.Seqno)
	return []api.RecoveryStep{{Text: text, Hosts: v.silent.Hosts()}}
}

func (v *survey) powerOffSilentHosts() []api.RecoveryStep {
	if v.knowsNoOtherHost() {
		return []api.RecoveryStep{v.here("Make sure that any other host of the volume group is powered off, because none could be asked.")}
	}
	if len(v.silent) == 0 {
		return nil
	}
	text := "Power off the host, because it may still write to the volumes. Boot it only after the last step."
	return []api.RecoveryStep{{Text: text, Hosts: v.silent.Hosts()}}
}

func (v *survey) repairInPlace() []api.RecoveryStep {
	steps := []api.RecoveryStep{v.here(writeText+" Guests can keep running.", v.writeMetadata()...)}
	if v.chosen.LockType == model.LockSanlock || v.chosen.LockType == model.LockDLM {
		steps = append(steps, v.everywhere("Join the lockspace, unless the host is still in it.", v.lockStart()))
	}
	if commands := v.reconcilePVs(); len(commands) > 0 {
		steps = append(steps, v.here("Bring all LUNs up to date.", commands...))
	}
	return append(steps, v.verify())
}

func (v *survey) stopGuests() (steps []api.RecoveryStep) {
	for _, host := range v.hosts {
		var open []string
		for _, active := range v.activeOn(host) {
			if active.Open && active.Name != lun.LeaseVolume {
				open = append(open, active.Name)
			}
		}
		if len(open) == 0 {
			continue
		}
		step := api.RecoveryStep{Text: "Stop everything that uses these volumes: " + strings.Join(open, ", ") + ".", Hosts: []string{host.name}}
		for _, guest := range host.Guests {
			step.Commands = append(step.Commands, api.CommandLine("virsh shutdown --domain %s", guest))
		}
		steps = append(steps, step)
	}
	return steps
}

func (v *survey) rebuild() []api.RecoveryStep {
	vg := v.chosen.Name
	remove := func(filter string) string {
		return fmt.Sprintf("dmsetup remove --retry -S 'uuid=~^LVM-%s%s'", vgmeta.Compact(v.chosen.UUID), filter)
	}
	stop := "systemctl stop " + daemonUnits
	start := v.everywhere("Start virtlvmd.", "systemctl start "+daemonUnits)
	if v.chosen.LockType != model.LockSanlock {
		repair := v.repairInPlace()
		release := v.everywhere("Stop virtlvmd, and remove the devices.", stop, remove(""))
		return slices.Concat([]api.RecoveryStep{release}, repair[:len(repair)-1], []api.RecoveryStep{start, v.verify()})
	}

	hasLockspace := fmt.Sprintf("sanlock client gets | grep -qF ' lvm_%s:'", vg)
	release := v.everywhere("Stop virtlvmd, remove the devices, and leave the old lockspace.",
		stop,
		remove(" && lv_name!="+lun.LeaseVolume),
		fmt.Sprintf("{ ! lvmlockctl --info | grep -qF 'VG %s ' || lvmlockctl --drop %[1]s; }", vg),
		fmt.Sprintf("while %s; do sleep 1; done", hasLockspace),
		remove(""))

	// This is the recovery that lvmlockd(8) describes. The global lock may have been in the old leases.
	leases := slices.Concat(
		[]string{"vgchange --yes --locktype none --lockopt force " + vg},
		v.reconcilePVs("--lockopt skipgl"),
		[]string{
			fmt.Sprintf("lvremove --yes %s/%s", vg, lun.LeaseVolume),
			"vgchange --yes --locktype sanlock --lockopt skipgl " + vg,
			v.lockStart(),
		})
	hasOtherGlobalLock := slices.ContainsFunc(v.hosts, func(host hostState) bool { return host.GlobalLock != "" })
	if hasOtherGlobalLock {
		leases = append(leases, "lvmlockctl --gl-disable "+vg)
	} else {
		leases = append(leases, "lvmlockctl --gl-enable "+vg)
	}

	steps := []api.RecoveryStep{release}
	if len(v.result.LUNs) > 0 {
		steps = append(steps, v.here(writeText, v.writeMetadata()...))
	}
	start.Text = "Join the new lockspace, and start virtlvmd."
	start.Commands = slices.Insert(start.Commands, 0, v.lockStart())
	return append(steps, v.here("Create new leases.", leases...), start, v.verify())
}

func (v *survey) lockStart() string { return "vgchange --lockstart " + v.chosen.Name }

func (v *survey) verify() api.RecoveryStep {
	return v.here("Check the cluster. Then start the guests that have no automatic restart.", "virtlvm check")
}

// writeMetadata skips the global lock, which may be in this VG. It first tests that the LUN is still in no VG, because a
// repetition would undo the changes since the repair.
func (v *survey) writeMetadata() (commands []string) {
	for _, damage := range v.result.LUNs {
		device := "--devicesfile '' " + shellWord(damage.Device)
		commands = append(commands,
			"! pvs --nolocking --shared --foreign --noheadings --nameprefixes -o vg_uuid "+device+` 2>/dev/null | grep "UUID='[^']"`,
			fmt.Sprintf("pvck --repair --yes --lockopt skipgl --file %s --settings pv_uuid=%s %s", shellWord(v.result.File), damage.PV, device))
	}
	return commands
}

// reconcilePVs updates an intact LUN that is behind the copy, and clears the flags that LVM has stored for the damaged ones.
// LVM itself clears that of an empty physical volume.
func (v *survey) reconcilePVs(options ...string) (commands []string) {
	command := func(words ...string) string { return strings.Join(slices.Concat(words[:1], options, words[1:]), " ") }
	for _, pv := range v.chosen.PVs {
		if pv.Missing && len(v.chosen.VolumesBefore(pv.UUID, pv.End)) > 0 {
			commands = append(commands, command("vgextend --restoremissing", v.chosen.Name, shellWord(v.devices[pv.UUID])))
		}
	}
	isBehind := func(c version) bool { return c.origin == intactLUN && c.Seqno < v.chosen.Seqno }
	if len(commands) > 0 || slices.ContainsFunc(v.versions(), isBehind) {
		commands = append(commands, command("vgck --updatemetadata", v.chosen.Name))
	}
	return commands
}

var plainWord = regexp.MustCompile(`^[\w/.:+=@-]+$`)

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
