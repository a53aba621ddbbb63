//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionSelections(t *testing.T) {
	run(t,
		scenario{"revert", imageScenario(revertOfATier), true},
		scenario{"rolling_reboot", imageScenario(rollWithoutAgents), true},
	)
}

func TestLinuxRolling(t *testing.T) { run(t, scenario{"reboot", rollWithAgents, true}) }

// startTier starts two guests with the tag tier on different hosts, and a third without it.
func (e *env) startTier() (guests []string) {
	e.must(e.a, "truncate -s 16M "+imageDir+"/disk.raw")
	for i, options := range []string{"--tag tier", "--tag tier", ""} {
		name := fmt.Sprint(imageGuest, i+1)
		guests = append(guests, name)
		e.must(e.a, fmt.Sprintf("virtlvm guest create %s --image %s/disk.raw --vg %s --network none --memory 64M %s && "+
			"virtlvm guest start %[1]s --on %[5]s", name, imageDir, cluster.VG, options, e.hosts[i%2].Name))
	}
	return guests
}

// failing runs a command that must exit with 1, and returns its output.
func (e *env) failing(h *cluster.Host, command string) string {
	e.Helper()
	r, err := h.Run(e.ctx, command)
	require.NoError(e, err)
	require.Equal(e, 1, r.Exit, r.Output())
	e.Logf("%s# %s\n%s", h.Name, command, r.Output())
	return r.Output()
}

func revertOfATier(e *env) {
	guests := e.startTier()
	write := func(pattern byte) {
		for i, guest := range guests {
			require.NoError(e, e.hosts[i%2].WriteDisk(e.ctx, guest, 0, pattern, 0, 1<<20))
		}
	}
	write(1)
	e.step(e.b, "virtlvm snapshot create '"+imageGuest+"?' good")
	write(2)
	e.step(e.a, "virtlvm snapshot revert --tag tier good --force --start")
	assert.Equal(e, guests[1], e.must(e.a, "virtlvm list --names --on "+e.b.Name+" "+imageGuest))

	e.step(e.a, "virtlvm guest stop '"+imageGuest+"*' --force")
	for i, pattern := range []int{1, 1, 2} {
		e.must(e.a, fmt.Sprintf("virtlvm volume export %s:vda %s --to-format raw && qemu-io -f raw -c 'read -P %d 0 1M' %[2]s",
			guests[i], fmt.Sprint(imageDir, "/to/", i), pattern))
	}
}

// rollWithoutAgents has guests without an operating system, which ignore a request to shut down.
func rollWithoutAgents(e *env) {
	guests := e.startTier()
	restarted := e.restartsOf(guests...)
	const roll = "virtlvm guest reboot --tag tier --rolling "

	assert.Contains(e, e.failing(e.a, roll+"--force"), "no connected guest agent")
	assert.Regexp(e, `1 +failed .*\n.*2 +skipped`, e.failing(e.a, roll+"--delay 1s --shutdown-timeout 2s"))
	assert.Empty(e, restarted())
	assert.Contains(e, e.step(e.a, roll+"--delay 1s --force"), "unconfirmed")
	assert.Equal(e, guests[:2], restarted())
}

// restartsOf returns a function that names the guests that have got a new QEMU since its last call.
func (e *env) restartsOf(guests ...string) func() []string {
	processes := map[string]string{}
	restarted := func() (names []string) {
		for _, guest := range guests {
			hosts := e.runners(guest)
			require.Len(e, hosts, 1, guest)
			process := e.must(hosts[0], "cat /run/libvirt/qemu/"+guest+".pid")
			if process != processes[guest] {
				names = append(names, guest)
			}
			processes[guest] = process
		}
		return names
	}
	restarted()
	return restarted
}

func rollWithAgents(e *env) {
	guests := []string{"roll1", "roll2"}
	image := e.cloudFile(e.a, "debian.qcow2")
	for i, name := range guests {
		defer e.removeLinux(name)
		e.step(e.a, fmt.Sprintf("virtlvm guest create %s --image %s --vg %s --memory 512M --ssh-key %s && virtlvm guest start %[1]s --on %[5]s",
			name, image, cluster.VG, linuxKey, e.hosts[i].Name))
	}
	for _, name := range guests {
		e.linux(name).ready()
	}
	restarted := e.restartsOf(guests...)
	const roll = "virtlvm guest reboot 'roll*' --rolling "
	patiently := fmt.Sprintf("--shutdown-timeout %s --boot-timeout %[1]s", linuxPatience)

	assert.Regexp(e, `roll1 +ok .*answered.*\nroll2 +ok .*answered`, e.step(e.a, roll+patiently))
	e.must(e.b, "virsh domtime roll2")
	assert.Equal(e, guests, restarted())

	assert.Regexp(e, `roll1 +failed .*not answered.*\nroll2 +skipped`, e.failing(e.b, roll+"--force --boot-timeout 1s"))
	assert.Equal(e, guests[:1], restarted())
	e.step(e.a, "virtlvm guest stop 'roll*' --force && virtlvm guest delete 'roll*' --yes")
}
