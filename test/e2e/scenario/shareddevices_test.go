//go:build e2e

package scenario

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestSharedDevices covers the devices that are neither SCSI nor NVMe.
func TestSharedDevices(t *testing.T) {
	realLVM.run(t,
		scenario{"unknown_driver", unknownDriver, true},
		scenario{"powerflex", powerFlex, true},
		scenario{"drbd", drbdDevices, true},
		scenario{"rbd", rbdImages, true},
	)
}

// afterwards runs a command at the end of the scenario, also if that has failed.
func (e *env) afterwards(h *cluster.Host, command string) {
	e.Cleanup(func() {
		_, err := h.Must(context.WithoutCancel(e.ctx), command)
		assert.NoError(e, err)
	})
}

// admitAllDevices lets LVM's filter pass everything but the second LUN, and gives the site a device type of its own.
func (e *env) admitAllDevices() {
	e.wipeSecond()
	second := e.c.Profile.Device(2)
	for _, h := range e.hosts {
		e.must(h, "cp /etc/lvm/lvm.conf /etc/lvm/lvm.conf.e2e")
		e.afterwards(h, "mv /etc/lvm/lvm.conf.e2e /etc/lvm/lvm.conf")
		e.must(h, fmt.Sprintf(`sed -i 's#filter = .*#filter = [ "r|^%s$|" ]\n\ttypes = [ "fd", 16 ]#' /etc/lvm/lvm.conf`, second))
		e.must(h, "systemctl restart virtlvmd") // it would remember the wiped VG for a while
	}
}

// refusal returns the output of a command that must fail, on one line.
func (e *env) refusal(h *cluster.Host, command string) string {
	e.Helper()
	return strings.Join(strings.Fields(e.step(h, "! "+command+" 2>&1")), " ")
}

// remedyIn returns the first command that a message advises.
func (e *env) remedyIn(message string) string {
	e.Helper()
	match := regexp.MustCompile(`run '([^']+)'`).FindStringSubmatch(message)
	require.NotNil(e, match, message)
	return match[1]
}

// unpackTools extracts an archive that a script in test/e2e builds.
func (e *env) unpackTools(h *cluster.Host, script, archive, dir string) {
	build := exec.CommandContext(e.ctx, script)
	build.Stderr = os.Stderr
	built, err := build.Output()
	require.NoError(e, err)
	file, err := os.Open(strings.TrimSpace(string(built)) + "/" + archive)
	require.NoError(e, err)
	defer file.Close()
	r, err := h.RunInput(e.ctx, fmt.Sprintf("mkdir -p %s && tar -xC %[1]s", dir), file)
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
}

// failsWithAlarm restarts the daemon, which otherwise repeats its checks only every ten minutes.
func (e *env) failsWithAlarm(h *cluster.Host, check, text string) {
	e.Helper()
	e.must(h, "systemctl restart virtlvmd")
	assert.Contains(e, e.refusal(h, "virtlvm check --quiet"), text)
	e.await(h, fmt.Sprintf("virtlvm alarm list --json | grep check/%s/%s", h.Name, check))
}

// sharesData writes a volume on one host and reads it on the other.
func (e *env) sharesData(vg string) {
	volume := vg + "/shared"
	e.step(e.a, "virtlvm volume create "+volume+" --size 4M")
	e.must(e.a, fmt.Sprintf("virtlvm run %s -- qemu-io -t none -f raw -c 'write -P 7 0 1M' /dev/%[1]s", volume))
	e.must(e.b, fmt.Sprintf("virtlvm run %s -- qemu-io -t none -f raw -c 'read -P 7 0 1M' /dev/%[1]s", volume))
	e.step(e.a, "virtlvm volume delete "+volume)
}

// unknownDriver uses zram, which LVM really does not know.
func unknownDriver(e *env) {
	e.admitAllDevices()
	e.must(e.a, "modprobe zram num_devices=2 && echo 1G >/sys/block/zram1/disksize && udevadm settle")
	e.afterwards(e.a, "echo 1 >/sys/block/zram1/reset")

	remedy := e.remedyIn(e.refusal(e.a, "virtlvm vg extend vg_san /dev/zram1"))
	assert.Equal(e, "virtlvm setup --device-type zram", remedy)
	assert.Contains(e, strings.Join(strings.Fields(e.must(e.a, "virtlvm check || true")), " "), remedy)
	e.step(e.a, remedy+" --yes")
	assert.Equal(e, `types=["zram",1,"fd",16]`, e.must(e.a, "lvmconfig devices/types"))

	// LVM now labels the device. kvm-b cannot find that label, so it is removed again.
	assert.Contains(e, e.refusal(e.a, "virtlvm vg extend vg_san /dev/zram1"), "kvm-b: LVM does not see the physical volume")
	assert.Empty(e, e.must(e.a, "wipefs /dev/zram1"))
}

const flexVolume = "emc-vol-218ce1797566a00f-6c33633100000009"

// drvCfg stands in for Dell's tool. Only a rescan gives the device its link, and the size in MiB that /run/e2e-flex has.
const drvCfg = `#!/usr/bin/python3 -S
import fcntl, os, sys
assert sys.argv[1:] == ["--rescan"]
NBD_SET_SIZE_BLOCKS = 0xAB07
fcntl.ioctl(os.open("/dev/scini", os.O_RDONLY), NBD_SET_SIZE_BLOCKS, int(open("/run/e2e-flex").read()) * 2048)
link = "/dev/disk/by-id/` + flexVolume + `"
if not os.path.exists(link):
    os.makedirs(os.path.dirname(link), exist_ok=True)
    os.symlink(os.path.realpath("/dev/scini"), link)
`

// attachPowerFlex presents the second LUN as an NBD device, whose driver /proc/devices then calls scini.
func (e *env) attachPowerFlex(h *cluster.Host, device string) {
	const tools = "/opt/emc/scaleio/sdc/bin"
	e.afterwards(h, fmt.Sprintf("umount /proc/devices; qemu-nbd -d %s; rm -rf /opt/emc /dev/scini /dev/disk/by-id/%s", device, flexVolume))
	e.must(h, fmt.Sprintf(`set -e; modprobe nbd; mkdir -p %s; ln -s %s /dev/scini; echo 512 >/run/e2e-flex
sed 's/ nbd$/ scini/' /proc/devices >/run/e2e-devices; mount --bind /run/e2e-devices /proc/devices
systemd-run -qG -p Type=forking qemu-nbd --cache=none -f raw -c %[2]s %s`, tools, device, e.c.Profile.Device(2)))
	require.NoError(e, h.WriteFile(e.ctx, tools+"/drv_cfg", []byte(drvCfg)))
	e.must(h, "chmod +x "+tools+"/drv_cfg && systemctl restart virtlvmd")
}

func powerFlex(e *env) {
	const devicesFile = "/etc/lvm/devices/system.devices"
	e.admitAllDevices()
	e.attachPowerFlex(e.a, "/dev/nbd0")
	e.attachPowerFlex(e.b, "/dev/nbd3")
	e.afterwards(e.b, "rm -f "+devicesFile)
	e.must(e.b, `sed -i '/^devices {/a use_devicesfile = 1' /etc/lvm/lvm.conf && lvm lvmdevices --adddev `+e.c.Profile.Device(1))

	// The first host.
	assert.Contains(e, e.refusal(e.a, "virtlvm vg create vg_flex "+flexVolume), "--device-type scini")
	e.step(e.a, "virtlvm setup --yes --vg vg_flex --device /dev/disk/by-id/"+flexVolume)
	assert.Equal(e, `types=["scini",16,"fd",16]`, e.must(e.a, "lvmconfig devices/types"))

	// The second host joins.
	e.must(e.b, "/opt/emc/scaleio/sdc/bin/drv_cfg --rescan && cp /etc/lvm/lvm.conf /run/without-scini")
	e.failsWithAlarm(e.b, "lvm.drivers", "of vg_flex, because its driver scini is not in devices/types")
	e.step(e.b, "virtlvm setup --yes --vg vg_flex")
	e.await(e.b, "! virtlvm alarm list --json | grep lvm.drivers")
	e.await(e.a, "virtlvm vg show vg_flex | grep "+flexVolume+".*kvm-b.*/dev/nbd3")
	e.sharesData("vg_flex")

	before := e.group(e.a, "vg_flex").Size
	for _, h := range e.hosts {
		e.must(h, "echo 768 >/run/e2e-flex")
	}
	e.step(e.b, "virtlvm vg grow vg_flex")
	assert.Equal(e, before+256<<20, e.group(e.a, "vg_flex").Size)
	e.step(e.a, "virtlvm vg remove vg_flex")

	// Another host's LVM lacks the driver.
	e.must(e.b, "cp /run/without-scini /etc/lvm/lvm.conf")
	message := e.refusal(e.a, "virtlvm vg extend vg_san /dev/nbd0")
	assert.Contains(e, message, "kvm-b: cannot use /dev/nbd3")
	e.step(e.b, e.remedyIn(message)+" --yes")
	e.step(e.a, "virtlvm vg extend vg_san /dev/nbd0")

	// A host that has missed the change finds the volume by its WWID.
	e.must(e.b, "systemctl stop virtlvmd && lvm lvmdevices --yes --deldev /dev/nbd3 && rm /dev/disk/by-id/"+flexVolume)
	const countEntries = "grep -c ^IDTYPE " + devicesFile
	require.Equal(e, "1", e.must(e.b, countEntries))
	e.must(e.b, "systemctl start virtlvmd")
	e.await(e.b, "[ $("+countEntries+") = 2 ]")
	e.step(e.b, "virtlvm vg reduce vg_san "+flexVolume)
}

// drbdDevices uses the kernel's DRBD without a peer.
func drbdDevices(e *env) {
	const tools = "/var/tmp/drbd"
	e.admitAllDevices()
	e.unpackTools(e.a, "./drbd.sh", "drbd.tar", tools)
	backing := e.must(e.a, "truncate -s 1G "+tools+"/disk && losetup --find --show "+tools+"/disk")
	e.afterwards(e.a, fmt.Sprintf("udevadm settle; %s/drbdsetup-84 down r0; losetup -d %s; rm -r %[1]s", tools, backing))
	e.must(e.a, fmt.Sprintf(`set -e; cd %s; modprobe drbd usermode_helper=disabled; ./drbdmeta --force 0 v08 %s internal create-md
./drbdsetup-84 new-resource r0; ./drbdsetup-84 new-minor r0 0 0; ./drbdsetup-84 attach 0 %[2]s %[2]s internal
./drbdsetup-84 primary 0 --force; udevadm settle`, tools, backing))

	const replicated = "is replicated by DRBD (/dev/drbd0)"
	for _, command := range []string{"setup --yes --vg vg_drbd --device", "vg create vg_drbd", "vg extend vg_san"} {
		assert.Contains(e, e.refusal(e.a, "virtlvm "+command+" /dev/drbd0"), replicated)
		assert.Contains(e, e.refusal(e.a, "virtlvm "+command+" "+backing), "is the backing device of DRBD")
	}

	// DRBD's partitions are mapped devices.
	e.must(e.a, `set -e; dmsetup create drbd0p1 --uuid part1-drbd0 --table '0 2000000 linear /dev/drbd0 2048'
dmsetup create secret --uuid CRYPT-PLAIN-secret --table "0 2000000 crypt aes-cbc-plain $(printf %032d 1) 0 /dev/mapper/drbd0p1 0"`)
	loop := e.must(e.a, "losetup --find --show /dev/mapper/secret")
	for _, device := range []string{"/dev/mapper/drbd0p1", "/dev/mapper/secret", loop} {
		assert.Contains(e, e.refusal(e.a, "virtlvm vg extend vg_san "+device), replicated)
	}
	e.must(e.a, "udevadm settle && losetup -d "+loop+" && dmsetup remove --retry secret && dmsetup remove --retry drbd0p1")
	assert.Empty(e, e.must(e.a, "wipefs /dev/drbd0"))

	e.must(e.a, fmt.Sprintf(`sed -i 's#filter = \[#& "r|^%s$|",#' /etc/lvm/lvm.conf`, backing))
	e.await(e.a, "vgcreate -y --shared --setautoactivation n vg_drbd /dev/drbd0")
	e.failsWithAlarm(e.a, "lvm.drbd", "/dev/drbd0 of vg_drbd "+replicated)
	e.step(e.a, "virtlvm vg remove vg_drbd")
	e.await(e.a, "! virtlvm alarm list --json | grep lvm.drbd")
}

const cephRoot = "/var/tmp/ceph"

// cephTools makes rbd and ceph run in the chroot. The cluster has no authentication, and one OSD in memory.
const cephTools = `set -e; cd ` + cephRoot + `; modprobe rbd
mkdir -p dev sys proc run tmp etc/ceph var/log/ceph var/run/ceph var/lib/ceph/mon/ceph-a var/lib/ceph/osd/ceph-0
cat >etc/ceph/ceph.conf <<X
[global]
fsid = 0c1f7a52-3d0e-4c59-9d1b-5f2a6c8e4d70
mon_host = v1:10.77.0.1:6789
public_network = 10.77.0.0/24
ms_bind_msgr2 = false
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
osd_pool_default_size = 1
osd_objectstore = memstore
memstore_device_bytes = 1073741824
mon_data_avail_crit = 0
X
for tool in rbd ceph ceph-mon ceph-osd; do
	cat >/usr/local/bin/$tool <<X
#!/bin/sh
exec unshare -m sh -c 'for d in dev sys proc run; do mount --rbind /\$d $PWD/\$d; done; exec chroot $PWD /usr/bin/$tool "\$@"' - "\$@"
X
	chmod +x /usr/local/bin/$tool
done`

// startCeph starts the daemons on the first host, and creates two images. Without authentication, the ceph command and
// the OSD can send a request before they have learned the cluster's ID. The monitor refuses it, so both are run again.
func (e *env) startCeph() {
	const osd = "7d0f5c1e-6b7a-4f0e-8a53-2c9e1b4d6a10"
	e.afterwards(e.a, "systemctl stop 'e2e-ceph-*'")
	e.must(e.a, "ceph-mon -i a --mkfs && systemd-run -qG -u e2e-ceph-mon ceph-mon -i a -f")
	e.await(e.a, "ceph osd new "+osd)
	e.must(e.a, "ceph-osd -i 0 --mkfs --osd-uuid "+osd)
	e.must(e.a, "systemd-run -qG -u e2e-ceph-osd -p Restart=on-failure -p StartLimitIntervalSec=0 ceph-osd -i 0 -f")
	e.await(e.a, "ceph osd pool create vms 1")
	e.step(e.a, "rbd create --size 512M vms/lun1 && rbd create --size 4M vms/other")
}

// rbdImages uses the kernel's driver and a real Ceph cluster on the first host. It pastes the remedies.
func rbdImages(e *env) {
	const mapImage, unmapImage = "rbd device map vms/lun1", "udevadm settle && rbd device unmap vms/lun1"
	everywhere := func(command string) {
		for _, h := range e.hosts {
			e.step(h, command)
		}
	}
	e.admitAllDevices()
	for _, h := range e.hosts {
		e.unpackTools(h, "./ceph.sh", "root.tar", cephRoot)
		e.afterwards(h, "rm -rf "+cephRoot+" /usr/local/bin/{rbd,ceph,ceph-mon,ceph-osd}")
		e.must(h, cephTools)
	}
	e.startCeph()
	for _, h := range e.hosts {
		e.afterwards(h, "udevadm settle; for device in $(ls /sys/bus/rbd/devices); do rbd device unmap /dev/rbd$device; done")
	}
	e.must(e.b, "rbd device map vms/other") // the hosts then have different names for lun1
	everywhere(mapImage)

	message := e.refusal(e.a, "virtlvm vg create vg_rbd /dev/rbd0")
	assert.Contains(e, message, "exclusive-lock")
	assert.Contains(e, message, "has no request timeout")
	remedy := e.remedyIn(message)
	assert.Equal(e, remedy, e.remedyIn(e.refusal(e.a, "virtlvm setup --yes --vg vg_rbd --device /dev/rbd0")))
	everywhere(unmapImage)
	e.step(e.a, remedy)
	everywhere(mapImage)
	e.step(e.a, "virtlvm vg create vg_rbd /dev/rbd0")
	assert.Regexp(e, `rbd-0c1f7a52-\S+ +kvm-b +/dev/rbd1`, e.step(e.a, "virtlvm vg show vg_rbd"))
	e.sharesData("vg_rbd")

	before := e.group(e.a, "vg_rbd").Size
	e.step(e.b, "rbd resize --no-progress --size 768M vms/lun1 && virtlvm vg grow vg_rbd")
	assert.Equal(e, before+256<<20, e.group(e.a, "vg_rbd").Size)

	// An existing VG on an image with both defaults, corrected as the manual describes.
	remap := func(change string) {
		everywhere("vgchange --lockstop vg_rbd && " + unmapImage)
		e.step(e.a, change)
		for _, h := range e.hosts {
			e.must(h, mapImage)
			e.await(h, "vgchange --lockstart vg_rbd && lvs vg_rbd")
		}
	}
	remap("rbd feature enable vms/lun1 exclusive-lock && rbd config image remove vms/lun1 rbd_default_map_options")
	e.failsWithAlarm(e.b, "lvm.rbd", "the image vms/lun1 of vg_rbd has the feature exclusive-lock")
	e.await(e.b, "virtlvm alarm list --json | grep check/kvm-b/lvm.queueing")
	remedies := regexp.MustCompile(`run '(rbd [^']+)'`).FindAllStringSubmatch(e.refusal(e.b, "virtlvm check --quiet"), -1)
	require.Len(e, remedies, 2)
	remap(remedies[0][1] + " && " + remedies[1][1])
	e.await(e.b, "! virtlvm alarm list --json | grep -E 'lvm.(rbd|queueing)'")
	e.step(e.a, "virtlvm vg remove vg_rbd")
}
