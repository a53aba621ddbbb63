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

// migrationBlockers lists the parts of a live domain that libvirt (qemuMigrationSrcIsAllowed) or QEMU does not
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
	if slices.ContainsFunc(qemuOptions(dom), func(o qemuOption) bool {
		return o.flag == "device" && listed("nvme vfio-pci", o.values["driver"])
	}) {
		reasons = append(reasons, "<qemu:commandline> adds an NVMe or VFIO device, which QEMU cannot migrate")
	}
	return reasons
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
	}
	return ""
}

func diskBlocker(x *element) string {
	target := x.get("target@dev")
	switch {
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
