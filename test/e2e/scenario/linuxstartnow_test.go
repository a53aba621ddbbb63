//go:build e2e

package scenario

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestLinuxStartNow(t *testing.T) {
	rootSquash.run(t, scenario{"start_now", startFromSources, true})
}

// prepareSources makes the guests flat, of VMware, and pve, of Proxmox, from the cloud image $image. They have no seed, so the
// image gets root's key.
const prepareSources = `set -e; mkdir flat pve
qemu-img convert -O raw "$image" flat/disk-flat.vmdk
printf 'mkdir /root/.ssh\ncd /root/.ssh\nwrite ` + linuxKey + ` authorized_keys\n' | debugfs -w -f - "flat/disk-flat.vmdk?offset=$offset"
qemu-img convert -f raw -O qcow2 flat/disk-flat.vmdk pve/vm-100-disk-0.qcow2
printf '%s\n' '# Disk DescriptorFile' version=1 CID=fffffffe parentCID=ffffffff 'createType="vmfs"' \
	"RW $(($(stat -c %s flat/disk-flat.vmdk) / 512)) VMFS \"disk-flat.vmdk\"" >flat/disk.vmdk
printf '%s\n' 'displayName = "flat"' 'memSize = "384"' 'scsi0.present = "TRUE"' 'scsi0.virtualDev = "pvscsi"' 'scsi0:0.present = "TRUE"' \
	'scsi0:0.fileName = "disk.vmdk"' 'ethernet0.present = "TRUE"' 'ethernet0.virtualDev = "e1000"' \
	'ethernet0.networkName = "VM Network"' >flat/flat.vmx
printf '%s\n' 'name: pve' 'memory: 384' 'ostype: l26' 'scsihw: virtio-scsi-pci' 'scsi0: nfs:100/vm-100-disk-0.qcow2,size=1G' \
	'net0: virtio=BC:24:11:00:E2:E1,bridge=vmbr0' >pve/100.conf
chmod -R a+rX .; sync`

// describeSources prints everything about the sources that an import must not change.
const describeSources = "cd " + nfsExport + " && stat -c '%n %U:%G %a %y %z' flat/* pve/* && cksum flat/* pve/*"

// startFromSources boots two guests from their disks on NFS, while their copies are held back. They commit rows through a stopped
// share and a power cut. In the end they boot from the SAN alone, which gives their ordinary boot time.
func startFromSources(e *env) {
	names := []string{"flat", "pve"}
	share := e.nfsShare(e.b, e.a, e.b)
	e.must(e.b, fmt.Sprintf("cd %s; image=%s offset=%d; %s", nfsExport, e.cloudFile(e.b, "debian.qcow2"), rootOffset, prepareSources))
	before := e.must(e.b, describeSources)
	for _, name := range names {
		defer e.removeLinux(name)
	}

	e.step(e.a, "virtlvm host drain kvm-b") // the server's host must survive the power cut
	importing := "virtlvm guest import " + share + "/%s --vg " + cluster.VG + " --network default --ha --start-now --bandwidth 1"
	// On a slow machine, even that rate would end the copy before the boot.
	const holdBack = " && timeout 600 sh -c 'until virsh blockjob %[1]s sda --bandwidth 4096 --bytes 2>/dev/null; do sleep 1; done'"
	atOnce := e.timeBoots(e.a, names, importing+holdBack)
	e.step(e.a, "virtlvm host restore kvm-b")
	guests := map[string]*linuxGuest{}
	for _, name := range names {
		guests[name] = e.linux(name)
		guests[name].must("sync") // its new SSH host keys must survive the power cut
		assert.Regexp(e, `(?s)is being copied.*still needed`, e.step(e.b, "virtlvm guest show "+name))
	}

	e.must(e.a, "virsh blockjob flat sda --bandwidth 1") // it reads while the share stops
	resume := e.interruptShare(e.b, e.a, e.b)
	e.slowlyOn(e.a, "(virtlvm status || true) | grep 'still needs the source'")
	resume()

	last := map[string]row{"pve": guests["pve"].committed()}
	last["flat"] = guests["flat"].cutPower()
	for _, name := range names {
		e.slowlyOn(e.b, fmt.Sprintf("virsh blockjob %s sda --bandwidth 0 || virtlvm guest show %[1]s | grep 'no longer needed'", name))
	}
	e.boot(e.a)
	for _, name := range names {
		g := guests[name].awaitOn(e.b)
		g.assertRows(last[name])
		e.slowlyOn(e.b, "virtlvm guest show "+name+" | grep 'no longer needed'")
		final, volume := g.committed(), g.systemVolume()
		g.stop()
		e.assertCleanVolume(e.b, volume, final)
	}

	resume = e.interruptShare(e.b, e.b)
	ordinary := e.timeBoots(e.b, names, "virtlvm guest start %s --on kvm-b")
	resume()
	require.NoError(e, e.a.StartLockspace(e.ctx))
	for _, name := range names {
		e.logBootRatio(name, atOnce[name], ordinary[name])
		e.step(e.b, "virtlvm guest stop "+name+" --force && virtlvm guest delete "+name+" --yes")
	}
	assert.Equal(e, before, e.must(e.b, describeSources))
}

// slowlyOn repeats a command until it succeeds.
func (e *env) slowlyOn(h *cluster.Host, command string) {
	e.Helper()
	e.slowly(func() error {
		_, err := h.Must(e.ctx, command)
		return err
	})
}

func (e *env) logBootRatio(name string, atOnce, ordinary time.Duration) {
	const target = 1.5
	ratio := atOnce.Seconds() / ordinary.Seconds()
	verdict := "ok"
	if ratio > target {
		verdict = "MISSED"
	}
	e.Logf("%s: %s answers %.0f s after its import began, and %.0f s after an ordinary start: ratio %.2f, target %.1f",
		verdict, name, atOnce.Seconds(), ordinary.Seconds(), ratio, target)
}

// timeBoots runs a command, with the name in place of %s, for each guest. It returns how long after the beginning of its command
// each one commits rows on the host and lets root log in.
func (e *env) timeBoots(h *cluster.Host, names []string, command string) map[string]time.Duration {
	e.Helper()
	began := map[string]time.Time{}
	for _, name := range names {
		began[name] = time.Now()
		e.step(h, fmt.Sprintf(command, name))
	}

	took := map[string]time.Duration{}
	require.NoError(e, cluster.Eventually(e.ctx, linuxPatience, func() error {
		e.pause(3 * time.Second)
		for _, name := range names {
			if took[name] == 0 && e.letsRootIn(h, name) {
				took[name] = time.Since(began[name])
			}
		}
		if len(took) < len(names) {
			return fmt.Errorf("only these guests answer: %v", took)
		}
		return nil
	}))
	return took
}

func (e *env) letsRootIn(h *cluster.Host, name string) bool {
	leases, _ := h.Must(e.ctx, "virsh -q domifaddr "+name)
	g := &linuxGuest{address: regexp.MustCompile(`\b10\.78\.0\.\d+`).FindString(leases)}
	if g.address == "" {
		return false
	}
	_, err := h.Must(e.ctx, "timeout 30 "+g.ssh("test -s /run/committed"))
	return err == nil
}
