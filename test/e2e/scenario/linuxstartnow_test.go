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

func TestLinuxStartNow(t *testing.T) { kernel.run(t, scenario{"start_now", startFromSources, true}) }

// prepareSources makes the guests flat, of VMware, and pve, of Proxmox, from the cloud image $image. They have no seed, so the
// image gets root's key.
const prepareSources = `set -e; mkdir flat pve
qemu-img convert -O raw "$image" flat/disk-flat.vmdk
printf 'mkdir /root/.ssh\nwrite ` + linuxKey + ` ` + linuxKey + `\n' | debugfs -w -f - "flat/disk-flat.vmdk?offset=$offset"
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
// share and a power cut, and then boot from the SAN alone.
func startFromSources(e *env) {
	names := []string{"flat", "pve"}
	share := e.nfsShare(e.b, e.a, e.b)
	e.must(e.b, fmt.Sprintf("cd %s; image=%s offset=%d; %s", nfsExport, e.cloudFile(e.b, "debian.qcow2"), rootOffset, prepareSources))
	before := e.must(e.b, describeSources)

	guests := map[string]*linuxGuest{}
	e.step(e.a, "virtlvm host drain kvm-b") // the server's host must survive the power cut
	for _, name := range names {
		defer e.removeLinux(name)
		e.step(e.a, fmt.Sprintf("virtlvm guest import %s/%s --vg %s --network default --ha --start-now --bandwidth 1", share, name, cluster.VG))
		e.awaitLogin(name)
		guests[name] = e.linux(name)
		assert.Regexp(e, `(?s)is being copied.*still needed`, e.step(e.b, "virtlvm guest show "+name))
	}
	e.step(e.a, "virtlvm host restore kvm-b")

	e.must(e.b, "systemctl stop nfs-server")
	e.until(e.a, "virtlvm status | grep 'still needs the source'")
	e.must(e.b, "systemctl start nfs-server")

	last := map[string]row{"pve": guests["pve"].committed()}
	last["flat"] = guests["flat"].cutPower()
	for _, name := range names {
		guests[name] = guests[name].awaitOn(e.b)
		guests[name].assertRows(last[name])
	}
	e.boot(e.a)
	require.NoError(e, e.a.StartLockspace(e.ctx))

	for _, name := range names {
		assert.Contains(e, e.step(e.b, "virtlvm guest show "+name), "still needed")
		e.until(e.b, "virsh blockjob "+name+" sda --bandwidth 0")
		e.slowly(func() error {
			_, err := e.b.Must(e.ctx, "virtlvm guest show "+name+" | grep 'no longer needed'")
			return err
		})
		final, volume := guests[name].committed(), guests[name].systemVolume()
		guests[name].stop()
		e.assertCleanVolume(e.b, volume, final)
	}
	assert.Equal(e, before, e.must(e.b, describeSources))
	for _, name := range names {
		e.step(e.a, "virtlvm guest delete "+name+" --yes")
	}
	assert.Equal(e, before, e.must(e.b, describeSources), "after the deletion")
}

// TestLinuxStartNowTimes prints how much longer a guest takes to answer with --start-now than after an ordinary import.
func TestLinuxStartNowTimes(t *testing.T) {
	kernel.run(t, scenario{"start_now_times", bootTimes, true})
}

func bootTimes(e *env) {
	const target = 1.5
	share := e.nfsShare(e.b, e.a, e.b)
	e.must(e.b, fmt.Sprintf("cd %s; image=%s offset=%d; %s", nfsExport, e.cloudFile(e.b, "debian.qcow2"), rootOffset, prepareSources))
	for _, name := range []string{"flat", "pve"} {
		defer e.removeLinux(name)
		importing := fmt.Sprintf("virtlvm guest import %s/%s --vg %s --network default", share, name, cluster.VG)
		untilLogin := func(command string) time.Duration {
			began := time.Now()
			e.step(e.a, command)
			e.awaitLogin(name)
			took := time.Since(began)
			e.step(e.a, "virtlvm guest stop "+name+" --force && virtlvm guest delete "+name+" --yes")
			return took
		}

		atOnce := untilLogin(importing + " --start-now --bandwidth 1")
		e.step(e.a, importing)
		ordinary := untilLogin("virtlvm guest start " + name)
		ratio := atOnce.Seconds() / ordinary.Seconds()
		verdict := map[bool]string{true: "ok", false: "MISSED"}[ratio <= target]
		e.Logf("%s: %s answers %.0f s after the import began, and %.0f s after an ordinary start: ratio %.2f, target %.1f",
			verdict, name, atOnce.Seconds(), ordinary.Seconds(), ratio, target)
	}
}

// awaitLogin returns as soon as a guest commits rows and lets root log in.
func (e *env) awaitLogin(name string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, linuxPatience, func() error {
		e.pause(2 * time.Second)
		for _, h := range e.runners(name) {
			leases, _ := h.Must(e.ctx, "virsh -q domifaddr "+name)
			g := &linuxGuest{address: regexp.MustCompile(`\b10\.78\.0\.\d+`).FindString(leases)}
			if _, err := h.Must(e.ctx, "timeout 30 "+g.ssh("test -s /run/committed")); err == nil {
				return nil
			}
		}
		return fmt.Errorf("%s does not answer", name)
	}))
}
