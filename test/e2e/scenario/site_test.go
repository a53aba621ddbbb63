//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestHASite(t *testing.T) {
	realLVM.run(t, scenario{"cold_start", coldStart, true})
	run(t, scenario{"planned", plannedShutdown, true}, scenario{"hardware", unequalHardware, true})
}

// site is a keep-apart pair with a high priority and a delay, and a third guest.
type site struct {
	*env
	volumes []cluster.Volume
}

const siteDelay = 20 // seconds

// newSite starts the guests on kvm-a.
func (e *env) newSite() site {
	volumes, err := e.c.CreateVolumes(e.ctx, 32, "dc1", "dc2", "web")
	require.NoError(e, err)
	require.NoError(e, e.a.MakeBootable(e.ctx, volumes...))
	for _, v := range volumes {
		e.define(disk(v.Name, v), e.a)
		e.start(e.a, v.Name)
	}
	e.Log(e.must(e.a, fmt.Sprintf(`set -e
virtlvm guest register --all
virtlvm ha enable web
for g in dc1 dc2; do virtlvm ha enable $g --priority 10 --apart dc --delay %d; done`, siteDelay)))
	return site{e, volumes}
}

func (s site) remove() {
	for _, v := range s.volumes {
		s.must(s.b, fmt.Sprintf("virtlvm guest stop %[1]s --force && virtlvm guest delete %[1]s --yes", v.Name))
	}
}

// forgetStarts empties libvirt's logs of the guests.
func (s site) forgetStarts() {
	for _, h := range s.hosts {
		s.must(h, "rm -f /var/log/libvirt/qemu/*.log; sync")
	}
}

// checkStarts requires that each guest has started exactly once, in order and apart. It returns their hosts.
func (s site) checkStarts() map[string]*cluster.Host {
	on, at := map[string]*cluster.Host{}, map[string]int{}
	for _, v := range s.volumes {
		for _, h := range s.hosts {
			for text := range strings.FieldsSeq(s.must(h, "sed -n 's/: starting up .*//p' /var/log/libvirt/qemu/"+v.Name+".log | date -f - +%s")) {
				require.Nil(s, on[v.Name], "%s has started twice", v.Name)
				on[v.Name] = h
				at[v.Name], _ = strconv.Atoi(text)
				s.Logf("%s started on %s at %s", v.Name, h.Name, text)
			}
		}
		require.Equal(s, []*cluster.Host{on[v.Name]}, s.runners(v.Name))
		s.counts(on[v.Name], v)
	}
	assert.NotEqual(s, on["dc1"].Name, on["dc2"].Name)
	assert.Greater(s, at["web"], max(at["dc1"], at["dc2"])+siteDelay)
	return on
}

// coldStart cuts the power of all hosts. LVM's filter hides the LUNs until the boot window has passed.
func coldStart(e *env) {
	s := e.newSite()
	defer s.remove()
	filter := func(from, to string) {
		require.NoError(e, e.c.All(func(h *cluster.Host) error {
			_, err := h.Must(e.ctx, fmt.Sprintf(`sed -i 's,"%s|^/dev/,"%s|^/dev/,' /etc/lvm/lvm.conf && sync`, from, to))
			return err
		}))
	}
	s.forgetStarts()
	filter("a", "r")
	require.NoError(e, e.c.All((*cluster.Host).Kill))
	e.boot(e.hosts...)
	time.Sleep(10 * time.Minute)
	for _, h := range e.hosts {
		assert.Empty(e, e.must(h, "sanlock client gets; virsh -q list --name"))
	}
	filter("r", "a")
	returned := time.Now()
	require.NoError(e, cluster.Eventually(e.ctx, 10*time.Minute, func() error {
		if e.pause(10 * time.Second); len(e.runners("web")) == 0 {
			return fmt.Errorf("web does not run %s after the storage has returned", time.Since(returned))
		}
		return nil
	}))
	e.value("cold_start", time.Since(returned))
	on := s.checkStarts()
	assert.NotContains(e, []string{on["dc1"].Name, on["dc2"].Name}, on["web"].Name, "the guests are spread")
	e.Log(e.must(e.b, "virtlvm ha status"))
}

func plannedShutdown(e *env) {
	s := e.newSite()
	defer s.remove()
	const violation = "virtlvm status | grep 'keep-apart group dc is violated'"
	e.until(e.b, violation)
	e.Log(e.must(e.b, "virtlvm cluster balance --plan && virtlvm cluster balance"))
	e.until(e.b, "! "+violation)
	before := map[string]*cluster.Host{}
	for _, v := range s.volumes {
		before[v.Name] = e.runners(v.Name)[0]
	}
	e.Log(e.must(e.b, "virtlvm cluster shutdown --plan && virtlvm cluster shutdown --shutdown-timeout 2 --force")) // the boot sector ignores ACPI
	s.forgetStarts()
	e.released(s.volumes...)
	e.Log(e.must(e.hosts[2], "virtlvm cluster start --plan && virtlvm cluster start"))
	assert.Equal(e, before, s.checkStarts())
}

// unequalHardware uses guests that no emulated host can run, and one that only kvm-a can.
func unequalHardware(e *env) {
	plain, err := disk("vm1", e.one).XML()
	require.NoError(e, err)
	define := func(old, replacement string, hosts ...*cluster.Host) {
		for _, h := range hosts {
			e.must(h, "echo "+cluster.Quote(strings.Replace(plain, old, replacement, 1))+" | virsh -q define /dev/stdin")
		}
	}
	plan := func() string { return e.must(e.a, "virtlvm guest start vm1 --plan 2>&1 || true") }
	define("<devices>", "<cpu check='partial'><model>qemu64</model><feature policy='require' name='avx512f'/></cpu><devices>", e.a)
	assert.Regexp(e, "may refuse the start.*CPU is incompatible", plan())
	assert.Contains(e, e.must(e.a, "! virtlvm guest start vm1 2>&1"), "CPU is incompatible")
	define("<devices>", "<cpu check='partial'><model>qemu64</model><feature policy='require' name='sse4.2'/></cpu><devices>", e.a)
	assert.Regexp(e, `kvm-a +yes.* available\n`, plan())

	const emulator = "/usr/local/bin/qemu-special"
	defer e.must(e.a, "rm "+emulator)
	e.must(e.a, "ln -s /usr/bin/qemu-system-x86_64 "+emulator)
	define("/usr/bin/qemu-system-x86_64", emulator, e.a)
	check := e.must(e.a, "virtlvm --json check || true")
	assert.Regexp(e, "vm1 cannot run on kvm-b .*qemu-special", check)
	assert.Regexp(e, `the common CPU model is [A-Zq]`, check)
	e.start(e.a, "vm1")
	assert.Regexp(e, "no destination: .*qemu-special", e.must(e.b, "virtlvm host drain kvm-a --plan"))
}
