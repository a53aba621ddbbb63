package domain

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// migrationBlockers lists the parts of a live domain that libvirt (qemuMigrationSrcIsAllowed), QEMU or virtlvm does not
// migrate. Devices whose support depends on a host driver or on the guest's state are included.
func migrationBlockers(dom *element) (reasons []string) {
	for _, x := range dom.all("devices/*") {
		if reason := deviceBlocker(x); reason != "" && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	invariantTSC := slices.ContainsFunc(dom.all("cpu/feature"), func(x *element) bool {
		return x.get("@name") == "invtsc" && !listed("disable forbid", x.get("@policy"))
	})
	frequency := slices.ContainsFunc(dom.all("clock/timer"), func(x *element) bool {
		return x.get("@name") == "tsc" && x.get("@frequency") != ""
	})
	if invariantTSC && !frequency {
		reasons = append(reasons, "the CPU feature invtsc requires a fixed TSC frequency; set <timer name='tsc' frequency='...'/>")
	}
	if dom.first("launchSecurity") != nil {
		reasons = append(reasons, "QEMU cannot migrate a guest with <launchSecurity>")
	}
	if dom.get("features/hyperv@mode") == "passthrough" {
		reasons = append(reasons, "QEMU cannot migrate a guest with <hyperv mode='passthrough'>; list the features instead")
	}
	if hasVDAgent(dom) && !migratesVDAgent(dom.get("os/type@machine")) {
		reasons = append(reasons, "QEMU migrates a qemu-vdagent channel only with machine version 10.1 or later; remove the channel")
	}
	for _, o := range qemuOptions(dom) {
		if driver := o.values["driver"]; o.flag == "device" && listed(unmigratableDrivers, driver) {
			reasons = append(reasons, fmt.Sprintf("<qemu:commandline> adds the device %s, which QEMU cannot migrate", driver))
		}
	}
	return reasons
}

// unmigratableDrivers are devices that QEMU refuses with -only-migratable, and VFIO.
const unmigratableDrivers = "nvme ufs vfio-pci amd-iommu rocker virtio-sound-pci " +
	"usb-audio usb-mtp usb-net usb-serial usb-uas usb-wacom-tablet"

// hasVDAgent reports whether QEMU itself shares the clipboard, as it does for VNC.
func hasVDAgent(dom *element) bool {
	const backend = "qemu-vdagent"
	if slices.ContainsFunc(dom.all("devices/*"), func(x *element) bool { return x.get("@type") == backend }) {
		return true
	}
	return slices.ContainsFunc(qemuOptions(dom), func(o qemuOption) bool { return o.flag == "chardev" && o.values[""] == backend })
}

// migratesVDAgent takes a machine type such as pc-q35-10.1 or pc-q35-rhel10.2.0. It is false for one without a version.
func migratesVDAgent(machine string) bool {
	version := strings.TrimPrefix(machine[strings.LastIndex(machine, "-")+1:], "rhel")
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return slices.Compare([]int{major, minor}, []int{10, 1}) >= 0
}

func deviceBlocker(x *element) string {
	name, kind := x.Name.Local, cmp.Or(x.get("actual@type"), x.get("@type"))
	switch {
	case name == "disk":
		return diskBlocker(x)
	case x.get("teaming@type") == "transient": // QEMU unplugs it for the migration
	case name == "hostdev" && kind != "usb", name == "interface" && listed("hostdev vdpa", kind), name == "input" && kind == "passthrough":
		return fmt.Sprintf("a host device is assigned (<%s type='%s'>); detach it unless its driver supports migration", name, kind)
	case name == "filesystem":
		return fmt.Sprintf("host file system %q is exported to the guest; 9p must be unmounted, and virtiofs requires migration support in libvirt and virtiofsd", x.get("target@dir"))
	case name == "shmem" && x.get("@role") != "master":
		return fmt.Sprintf("shared memory device %q does not have role='master'; detach it", x.get("@name"))
	case name == "video" && x.get("model/acceleration@accel3d") == "yes":
		return "QEMU cannot migrate a video device with 3D acceleration"
	case name == "crypto", name == "sound" && x.get("@model") == "virtio":
		return "QEMU cannot migrate a virtio " + name + " device"
	case name == "sound" && x.get("@model") == "usb",
		name == "serial" && x.get("target@type") == "usb-serial",
		name == "interface" && x.get("model@type") == "usb-net":
		return fmt.Sprintf("QEMU cannot migrate the USB model of <%s>; select another model", name)
	}
	return ""
}

// cacheUnsafe is the cache mode in which QEMU ignores flushes. libvirt migrates such a disk, although its newest data may
// only be in the page cache of the source.
const cacheUnsafe = "unsafe"

// IgnoresFlushes reports whether a live migration that does not copy the disk would lose writes.
func (d Disk) IgnoresFlushes() bool { return d.Cache == cacheUnsafe && d.Role.Writes() }

// FlushesIgnored explains why a disk that IgnoresFlushes prevents a live migration.
func (d Disk) FlushesIgnored() string {
	return fmt.Sprintf("disk %s has cache mode unsafe, so a live migration would lose its latest writes; "+
		"set cache='none' in the disk's <driver>, and shut down and start the guest", d.Target)
}

func diskBlocker(x *element) string {
	target := x.get("target@dev")
	switch {
	case x.get("driver@cache") == cacheUnsafe && diskRole(x).Writes():
		return Disk{Target: target}.FlushesIgnored()
	case x.first("transient") != nil:
		return fmt.Sprintf("disk %s is transient; libvirt cannot migrate transient disks", target)
	case x.get("target@bus") == "nvme":
		return fmt.Sprintf("disk %s is on an emulated NVMe controller, which QEMU cannot migrate", target)
	case listed("nvme dir", storageType(x)) && diskRole(x) != model.RoleReadOnly:
		return fmt.Sprintf("disk %s (type %s) is local to this host; move it to shared storage", target, storageType(x))
	}
	for ; x != nil; x = x.first("backingStore") {
		if format := cmp.Or(x.get("driver@type"), x.get("format@type")); listed("qcow vdi vhdx vmdk vpc parallels", format) {
			return fmt.Sprintf("disk %s uses format %s, which QEMU cannot migrate; convert it to raw or qcow2", target, format)
		}
	}
	return ""
}

// CountSnapshots returns the number of snapshots that libvirt has metadata for. dir is its snapshot directory
// ("/var/lib/libvirt/qemu/snapshot"), which contains GUEST/SNAPSHOT.xml.
func CountSnapshots(dir, guest string) (int, error) {
	entries, err := os.ReadDir(filepath.Join(dir, guest))
	if err != nil && !missing(err) {
		return 0, fmt.Errorf("cannot list the libvirt snapshots of guest %q: %w", guest, err)
	}
	return len(slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !strings.HasSuffix(e.Name(), ".xml") })), nil
}

// sharedFS lists the file system types that libvirt regards as shared between hosts (virFileIsSharedFS).
const sharedFS = "nfs nfs4 gfs2 ocfs2 afs cifs smb3 ceph gpfs acfs beegfs fuse.glusterfs fuse.quobyte"

// Shared reports whether a file is known to be on a shared file system.
func (r *Resolver) Shared(path string) bool {
	end, err := newTrail(r, path).end()
	if err != nil {
		return false
	}
	mounts, err := os.ReadFile(r.Root + "/proc/self/mounts")
	if err != nil {
		return false
	}
	longest, kind := 0, ""
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if len(fields) < 3 {
			continue
		}
		dir := strings.TrimSuffix(strings.ReplaceAll(fields[1], `\040`, " "), "/") + "/"
		if len(dir) >= longest && strings.HasPrefix(end+"/", dir) {
			longest, kind = len(dir), fields[2]
		}
	}
	return listed(sharedFS, kind)
}
