//go:build e2e

package scenario

import "slices"

// diffOperation is a function op_NAME of testdata/differential-operations.sh.
type diffOperation struct {
	name string
	// weight is its share among the operations that suit a state. It is high where few states suit.
	weight int
	suits  func(diffState) bool
}

// diffOperations returns what a random sequence consists of, besides its fault.
func diffOperations() []diffOperation {
	var (
		active = func(s diffState) bool { return !s.isOff() }
		idle   = func(s diffState) bool { return s.isRunning() && !s.hasJob }
		cold   = func(s diffState) bool { return s.isOff() && !s.managedSave }
		busy   = func(s diffState) bool { return s.hasJob }

		// A job below libvirt's snapshots invalidates them.
		unrecorded = func(s diffState) bool { return idle(s) && len(s.snapshots) == 0 }
		layered    = func(s diffState) bool { return unrecorded(s) && len(s.vda().layers()) > 1 }
		deep       = func(s diffState) bool { return unrecorded(s) && (len(s.snapshots) > 1 || len(s.vda().layers()) > 2) }
		recorded   = func(s diffState) bool { return !s.hasJob && !s.managedSave && len(s.snapshots) > 0 && !s.hasInternal() }
		attached   = func(s diffState) bool { return slices.Contains(s.targets(), "sda") }

		settled  = func(s diffState) bool { return idle(s) || cold(s) }
		external = func(s diffState) bool { return settled(s) && !s.hasInternal() }
		// QEMU reverts no image with a bitmap, such as that of a checkpoint.
		revertible = func(s diffState) bool { return settled(s) && s.isAllQcow2() && len(s.checkpoints) == 0 && !recorded(s) }
		internal   = func(s diffState) bool { return revertible(s) && s.hasInternal() }
	)
	return []diffOperation{
		{"start", 20, diffState.isOff},
		{"destroy", 2, active},
		{"destroy", 10, busy},
		{"poweroff", 3, diffState.isRunning},
		{"poweroff", 15, func(s diffState) bool { return busy(s) && s.isRunning() }},
		{"suspend", 2, diffState.isRunning},
		{"resume", 15, diffState.isPaused},
		{"managedsave", 2, func(s diffState) bool { return active(s) && !busy(s) }},
		{"save", 2, func(s diffState) bool { return active(s) && !busy(s) }},
		{"restore", 40, func(s diffState) bool { return cold(s) && s.savedFile }},
		{"migrate", 3, diffCanMigrate},
		{"migrate_p2p", 3, diffCanMigrate},
		{"migrate_offline", 2, func(s diffState) bool { return cold(s) && s.isPortable() }},
		{"snapshot", 8, unrecorded},
		{"snapshot_lv", 5, unrecorded},
		{"snapshot_offline", 7, func(s diffState) bool { return cold(s) && len(s.snapshots) == 0 }},
		{"snapshot_lv_offline", 3, func(s diffState) bool { return cold(s) && len(s.snapshots) == 0 }},
		{"snapshot_kept", 3, external},
		{"snapshot_memory", 3, func(s diffState) bool { return idle(s) && external(s) }},
		{"snapshot_memory", 8, func(s diffState) bool { return idle(s) && recorded(s) }},
		// libvirt cannot name a new overlay directly above a volume.
		{"revert", 25, func(s diffState) bool { return recorded(s) && len(s.vda().layers()) > 2 }},
		{"snapshot_delete", 12, recorded},
		{"internal", 5, revertible},
		{"internal_and_revert", 5, revertible},
		{"internal_revert", 20, internal},
		{"internal_delete", 6, internal},
		{"trim", 10, func(s diffState) bool { return idle(s) && internal(s) }},
		{"policy", 6, settled},
		{"memory_virsh", 2, settled},
		{"memory_virt_xml", 2, settled},
		{"commit", 14, layered},
		{"commit_shallow", 20, deep},
		{"commit_lower", 20, deep},
		{"commit_slow", 10, layered},
		{"pull", 5, layered},
		{"pull_slow", 7, layered},
		{"copy", 2, unrecorded},
		{"copy_lv", 2, unrecorded},
		{"copy_ready", 1, unrecorded},
		{"copy_slow", 3, unrecorded},
		{"job_abort", 12, busy},
		{"job_finish", 12, busy},
		{"checkpoint", 5, func(s diffState) bool { return idle(s) && s.isQcow2() }},
		{"checkpoint_delete", 15, func(s diffState) bool { return idle(s) && len(s.checkpoints) > 0 }},
		{"backup", 3, idle},
		{"attach", 3, func(s diffState) bool { return idle(s) && !attached(s) }},
		{"detach", 15, func(s diffState) bool { return idle(s) && attached(s) }},
		{"resize", 2, func(s diffState) bool { return idle(s) && s.isQcow2() }},
	}
}

// diffGuestFaults returns the faults that strike one guest.
func diffGuestFaults() []diffOperation {
	return []diffOperation{
		{name: "kill_qemu", suits: func(s diffState) bool { return !s.isOff() }},
		{name: "migrate_abort", suits: diffCanMigrate},
		{name: "migrate_broken", suits: func(s diffState) bool { return diffCanMigrate(s) && s.isQcow2() }},
	}
}

func diffCanMigrate(s diffState) bool { return s.isRunning() && !s.hasJob && s.isPortable() }

// diffStepNames returns the names of all operations and faults.
func diffStepNames() []string {
	names := diffHostFaultNames()
	for _, op := range slices.Concat(diffOperations(), diffGuestFaults()) {
		names = append(names, op.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
