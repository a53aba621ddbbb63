package lvm_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

func TestRequestedLock(t *testing.T) {
	readOnly, _ := lvm.SetPropertiesCmd("vg/lv", model.Properties{}, model.Properties{ReadOnly: true})
	for mode, commands := range map[model.LockMode][]run.Cmd{
		model.ModeEX: {
			lvm.ActivateCmd(model.ModeEX, "vg/lv"), lvm.RemoveCmd("vg/lv"), lvm.RemoveUnchangedCmd("vg/lv", 3),
			lvm.ResizeCmd("vg/lv", 1<<30, false), lvm.ResizeCmd("vg/lv", 1<<30, true), readOnly,
		},
		model.ModeSH: {lvm.ActivateCmd(model.ModeSH, "vg/lv"), lvm.AdoptLockCmd(model.ModeSH, "vg/lv")},
		model.ModeOff: {
			lvm.DeactivateCmd("vg/lv"), lvm.RefreshCmd("vg/lv"), lvm.ExtendCmd("vg/lv", 1<<30), lvm.LockStartCmd("vg"),
			lvm.TagAllCmd([]string{"vg/lv"}, []string{"tag"}, nil),
		},
	} {
		for _, cmd := range commands {
			assert.Equal(t, mode, lvm.RequestedLock(cmd), "%v", cmd.Argv())
		}
	}
}

func TestShortDeviceExplainsAFailedActivation(t *testing.T) {
	const stderr = "  WARNING: Device /dev/mapper/lun2 has size of 2097152 sectors which is smaller than corresponding PV size of " +
		"16777216 sectors. Was device resized?\n" +
		"  WARNING: One or more devices used as PVs in VG vg_two have changed sizes.\n" +
		"  device-mapper: reload ioctl on  (254:3) failed: Invalid argument\n"
	err := lvm.Classify(lvm.ActivateCmd(model.ModeEX, "vg_two/a", "vg_two/b"), run.Result{Stderr: []byte(stderr)}, &run.ExitError{ExitCode: 5})
	assert.ErrorContains(t, err, "LUN /dev/mapper/lun2 is smaller on this host")
	assert.ErrorContains(t, err, "'virtlvm vg grow vg_two'")
}
