package move

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const deviceCopy = "vg_two/vm1-vda"

// deviceMove is a move of vm1's disk from a real loop device, which both hosts have under one name.
type deviceMove struct {
	fileMove
	running bool
}

// loopDevice returns a new device with the rig's pattern.
func loopDevice(r *rig.Rig) string {
	dir := r.MountedDir()
	require.NoError(r.T, os.WriteFile(dir+"/content", rig.Pattern(), 0o600))
	out, err := exec.Command("losetup", "--show", "--find", dir+"/content").Output()
	require.NoError(r.T, err)
	device := strings.TrimSpace(string(out))
	r.T.Cleanup(func() { require.NoError(r.T, exec.Command("losetup", "--detach", device).Run()) })
	require.NoError(r.T, os.Symlink(device, dir+"/lun"))
	for _, h := range r.Cluster.Hosts { // the fake QEMU opens it below the host's root
		require.NoError(r.T, os.Symlink(dir+"/lun", h.Dir+device))
	}
	return device
}

func requireLoopDevices(t *testing.T) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("loop devices are unavailable: %v", err)
	}
	require.NoError(t, control.Close())
}

func newDeviceMove(r *rig.Rig, running bool) deviceMove {
	m := deviceMove{fileMove{r, rig.FileToVG, loopDevice(r), "/dev/" + deviceCopy}, running}
	r.RedefineVM1(cluster.Disk{Path: m.from})
	if running {
		r.StartVM1()
	} else {
		r.Images = &rig.RealImages{Rig: r}
	}
	return m
}

func eachDeviceMove(t *testing.T, test func(t *testing.T, running bool)) {
	requireLoopDevices(t)
	t.Run("stopped", func(t *testing.T) { test(t, false) })
	t.Run("running", func(t *testing.T) { test(t, true) })
}

func definition(h *cluster.Host) string { return cluster.HostFile(h, "/etc/libvirt/qemu/vm1.xml") }

// verify checks that all hosts refer to one complete disk, that no tag bars the guest, and that the device has its data.
func (m deviceMove) verify(v command.Verdict) {
	t := m.T
	t.Log(v.Reason)
	current := m.from
	ends := []string{m.from}
	if v.Outcome == command.Done {
		current = m.to
		ends = append(ends, m.Data(deviceCopy))
		require.Contains(t, v.Reason, m.from+" is unchanged, and nothing marks it as outdated")
		require.Equal(t, []string{"virtlvm.command=kvm-a-7"}, m.Tags(deviceCopy))
	} else if m.Exists(deviceCopy) {
		require.Contains(t, v.Reason, deviceCopy+" was kept")
		require.NotContains(t, strings.Join(m.Tags(deviceCopy), ","), "virtlvm.device")
	}

	for _, h := range m.Cluster.Hosts {
		require.Contains(t, definition(h), current, h.Name)
	}
	for _, end := range ends {
		data, err := os.ReadFile(end)
		require.NoError(t, err)
		require.True(t, bytes.Equal(rig.Pattern()[4096:], data[4096:]), end) // a running guest writes at the start
	}
	m.Released(m.A)
}

func TestMoveDeviceCrashes(t *testing.T) {
	suite.Sweep(t)
	eachDeviceMove(t, func(t *testing.T, running bool) {
		var m deviceMove
		rig.EachCrash(t, func(r *rig.Rig) { m = newDeviceMove(r, running) }, func(t *testing.T, r *rig.Rig) {
			v := m.submit().End()
			require.Equal(t, r.Kill.Hit == "" || r.Copies+r.Jobs["kvm-a"].Begun() > 0, v.Outcome == command.Done, v.Reason)
			m.verify(v)
		})
	})
}

// After the power cut, kvm-b first tries a bare start. The command must end with the disk on which the guest has run there.
func TestMoveDeviceSurvivesPowerCuts(t *testing.T) {
	suite.Sweep(t)
	eachDeviceMove(t, func(t *testing.T, running bool) {
		var m deviceMove
		var w *rig.Work
		copyDevice := func(r *rig.Rig) {
			m = newDeviceMove(r, running)
			w = m.copied()
		}
		rig.EachCrash(t, copyDevice, func(t *testing.T, _ *rig.Rig) {
			var ranOn string
			w.Restart = func() {
				if strings.HasPrefix(m.Kill.Hit, "lvcreate") { // see endAfterPowerCut
					m.A.StartDaemon()
					return
				}
				m.A.PowerCut()
				m.Expire()
				if m.B.Virt.Start(ctx, "vm1") != nil {
					require.Eventually(t, func() bool { return recoverVM1(m.B) == nil }, cluster.Patience, cluster.Patience/1000)
					require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
				}
				ranOn = definition(m.B)
				require.NoError(t, m.B.Virt.Destroy(ctx, "vm1"))
				m.BootA()
				w.Command.Rebooted = true
			}

			v := w.End()
			if ranOn != "" {
				require.Equal(t, strings.Contains(ranOn, m.to), v.Outcome == command.Done, v.Reason)
			}
			m.verify(v)
		})
	})
}

func TestMoveDeviceCancelled(t *testing.T) {
	suite.Ordinary(t)
	eachDeviceMove(t, func(t *testing.T, running bool) {
		m := newDeviceMove(rig.New(t), running)
		w := m.copied()
		w.Cancel("by the operator")
		v := w.End()
		require.Contains(t, v.Reason, "it was cancelled")
		m.verify(v)
	})
}

func TestMoveDeviceDisturbed(t *testing.T) {
	suite.Ordinary(t)
	requireLoopDevices(t)
	for reason, disturb := range map[string]func(deviceMove){
		"which is running on kvm-a": func(m deviceMove) { m.StartVM1() },
		"which is running on kvm-b": func(m deviceMove) { require.NoError(m.T, m.B.Virt.Start(ctx, "vm1")) },
		"has run guest vm1": func(m deviceMove) {
			require.NoError(m.T, m.B.Virt.Start(ctx, "vm1"))
			require.NoError(m.T, m.B.Virt.Destroy(ctx, "vm1"))
		},
		"has written to it": func(m deviceMove) {
			device, err := os.OpenFile(m.from, os.O_WRONLY|os.O_SYNC, 0)
			require.NoError(m.T, err)
			defer device.Close()
			_, err = device.WriteString("late")
			require.NoError(m.T, err)
		},
	} {
		t.Run(reason, func(t *testing.T) {
			m := newDeviceMove(rig.New(t), false)
			w := m.copied()
			disturb(m)
			v := w.End()
			require.Contains(t, v.Reason, reason)
			require.False(t, m.Exists(deviceCopy))
			m.verify(v)
		})
	}
}

func TestMoveDeviceIsNotCommittedWhileAHostIsSilent(t *testing.T) {
	suite.Ordinary(t)
	requireLoopDevices(t)
	m := newDeviceMove(rig.New(t), false)
	w := m.copied()
	m.B.StopDaemon()
	require.Equal(t, command.NotYet, w.Tries(2).Outcome)
	require.NotContains(t, strings.Join(m.Tags(deviceCopy), ","), "virtlvm.device")
	m.B.StartDaemon()
	m.verify(w.End())
}

func TestMoveDeviceBarsStartsDuringTheSwitch(t *testing.T) {
	suite.Ordinary(t)
	eachDeviceMove(t, func(t *testing.T, running bool) {
		r := rig.New(t)
		r.MakeMortal()
		m := newDeviceMove(r, running)
		w := m.copied()
		point := "Retag " + deviceCopy + "[virtlvm.pivot=kvm-a-7] []"
		if running {
			point = "pivot"
		}
		r.Kill.Arm(0, point, true)
		w.Restart = func() {
			require.ErrorContains(t, m.B.Virt.Start(ctx, "vm1"), "is switching its disk from a block device to "+deviceCopy)
			m.B.StopDaemon()
			m.B.StartDaemon()
			require.ErrorContains(t, m.B.Virt.Start(ctx, "vm1"), "is switching its disk from a block device to "+deviceCopy)
			m.A.StartDaemon()
		}
		v := w.End()
		require.NotEmpty(t, r.Kill.Hit)
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		m.verify(v)
	})
}

func TestOfflineMoveOfADeviceNeedsTheAnswersOfAllHosts(t *testing.T) {
	suite.Ordinary(t)
	m := newDeviceMove(rig.New(t), false)
	m.B.Release.Set(cluster.RefusedRelease)
	m.Rejects(api.KindGuestMove, m.args, "upgrade virtlvm on kvm-b")
}
