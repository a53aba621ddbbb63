package guestfiles

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/libvirt/domain"
)

// layout describes the disks of a guest. The UUID of a device is its name without /dev/.
type layout struct {
	types map[string]string // by device; "inactive" cannot be read
	// files have paths that begin with their devices. A content that begins with "->" is the target of a link.
	files      map[string]string
	subvolumes []string // of each Btrfs, numbered from 256
	chosen     string   // the default subvolume
}

// mounting is an Appliance that mounts the directories of a layout.
type mounting struct {
	bound
	layout
}

func (m mounting) Type(device string) (string, error) {
	if m.types[device] == "inactive" {
		return "", syscall.ENOENT
	}
	return m.types[device], nil
}

func (m mounting) Devices() (devices []string, _ error) {
	for device := range m.types {
		devices = append(devices, device)
	}
	return devices, nil
}

func (m mounting) Filesystems() (map[string]string, error) {
	types := map[string]string{}
	for device, kind := range m.types {
		if kind == "inactive" { // as with libguestfs 1.54
			return nil, syscall.ENOENT
		}
		if strings.Contains("ext4 xfs vfat ntfs btrfs swap", kind) {
			types[device] = kind
		}
		for _, name := range m.subvolumes {
			types[subvolumeOf(device, name)] = kind
		}
	}
	return types, nil
}

func (mounting) UUID(device string) (string, error) { return strings.TrimPrefix(device, "/dev/"), nil }

func (mounting) Tags(device string) (map[string]string, error) {
	return map[string]string{"UUID": strings.TrimPrefix(device, "/dev/")}, nil
}

func (m mounting) Subvolumes(string) (all []guestfs.Subvolume, defaultID uint64, _ error) {
	defaultID = guestfs.TopLevel
	for i, name := range m.subvolumes {
		all = append(all, guestfs.Subvolume{ID: uint64(256 + i), Path: name})
		if name == m.chosen {
			defaultID = all[i].ID
		}
	}
	return all, defaultID, nil
}

func (m mounting) Mount(device, dir string) error {
	if m.types[device] == typeBtrfs {
		device = path.Join(device, m.chosen)
	}
	for covered := range m.binds {
		if contains(dir, covered) {
			delete(m.binds, covered)
		}
	}
	m.binds[dir] = path.Clean(strings.TrimPrefix(device, subvolumePrefix))
	return nil
}

func (l layout) open(t *testing.T) *Reader {
	root := t.TempDir()
	for device := range l.types {
		require.NoError(t, os.MkdirAll(root+device, 0o700))
	}
	for name, content := range l.files {
		require.NoError(t, os.MkdirAll(filepath.Dir(root+name), 0o700))
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			require.NoError(t, os.Symlink(target, root+name))
		} else {
			require.NoError(t, os.WriteFile(root+name, []byte(content), 0o600))
		}
	}
	r := &Reader{Appliance: mounting{bound{&directory{root: root}, map[string]string{}}, l}}
	_, err := r.open(nil)
	require.NoError(t, err)
	return r
}

// addRoot adds a root of Linux, whose /etc/name has its directory.
func (l layout) addRoot(dir, fstab string, mountPoints ...string) {
	l.files[dir+"/etc/fstab"] = fstab
	l.files[dir+"/etc/name"] = dir
	l.files[dir+"/bin"] = "->usr/bin"
	for _, point := range mountPoints {
		l.files[dir+point+"/note"] = "covered"
	}
}

// assertFiles compares each file with its content or, after a "!", with a part of its error.
func (l layout) assertFiles(t *testing.T, files map[api.GuestPath]string) {
	t.Helper()
	r := l.open(t)
	for name, want := range files {
		var got bytes.Buffer
		err := r.extract(api.FilesExtractRequest{Paths: []api.GuestPath{name}, Content: true}, &got)
		if words, isRefused := strings.CutPrefix(want, "!"); isRefused {
			assert.ErrorContains(t, err, words, name)
		} else if assert.NoError(t, err, name) {
			assert.Equal(t, want, got.String(), name)
		}
	}
}

func btrfs(chosen string, subvolumes ...string) layout {
	return layout{
		types: map[string]string{"/dev/sda": typeBtrfs}, files: map[string]string{"/dev/sda/home/note": "kept"},
		subvolumes: append([]string{"home"}, subvolumes...), chosen: chosen,
	}
}

func TestSnapshotsAreNoSystems(t *testing.T) {
	const home = "\nUUID=sda /home btrfs subvol=/home"
	for name, test := range map[string]struct {
		layout
		fstab, want string
	}{
		"snapper":          {btrfs("s/2/snapshot", "@", "s/1/snapshot", "s/2/snapshot"), "UUID=sda / btrfs defaults" + home, "s/2/snapshot"},
		"timeshift":        {btrfs("", "timeshift/1/@", "@", "timeshift/2/@"), "UUID=sda / btrfs defaults,subvol=@" + home, "@"},
		"Fedora":           {btrfs("", "root", "root/var/lib/machines/a"), "UUID=sda / btrfs subvol=root,compress=zstd:1" + home, "root"},
		"by numbers":       {btrfs("", "old", "new"), "UUID=sda / btrfs subvolid=258\nUUID=sda /home btrfs subvolid=256", "new"},
		"named default":    {btrfs("@", "@", "s/1"), "UUID=sda / btrfs subvol=/@" + home, "@"},
		"unclear rollback": {btrfs("s/1", "@", "s/1", "s/2"), "UUID=sda / btrfs subvol=@" + home, "!btrfsvol:/dev/sda/@, /dev/sda with"},
		"by rootflags":     {btrfs("", "@"), "UUID=sda / btrfs defaults" + home, "@"},
		"unclear flags":    {btrfs("", "@", "s/1"), "UUID=sda / btrfs defaults" + home, "!several operating systems"},
		"only snapshots":   {btrfs("", "s/1"), "UUID=sda / btrfs subvol=@" + home, "!no operating system"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, subvolume := range test.subvolumes[1:] {
				test.addRoot("/dev/sda/"+subvolume, test.fstab, "/home")
			}
			if strings.HasPrefix(test.want, "!") {
				test.assertFiles(t, map[api.GuestPath]string{"/etc/name": test.want})
				return
			}
			test.assertFiles(t, map[api.GuestPath]string{"/etc/name": "/dev/sda/" + test.want, "/home/note": "kept"})
		})
	}
}

func ostree() layout {
	const deployments = "/dev/sda2/ostree/deploy/os/deploy/"
	l := layout{types: map[string]string{"/dev/sda1": "ext4", "/dev/sda2": "xfs", "/dev/sdb": "xfs", "/dev/sdc": "xfs"}}
	l.files = map[string]string{
		"/dev/sda1/loader":                          "->loader.1",
		"/dev/sda1/loader.1/entries/ostree-9.conf":  "title Old\nversion 9\noptions rw ostree=/ostree/boot.1/os/a/0",
		"/dev/sda1/loader.1/entries/ostree-10.conf": "title New\nversion 10\noptions ostree=/ostree/boot.1/os/b/0 rw",
		"/dev/sda2/ostree/boot.1/os/a/0":            "->../../../deploy/os/deploy/old.0",
		"/dev/sda2/ostree/boot.1/os/b/0":            "->../../../deploy/os/deploy/new.0",
		"/dev/sda2/ostree/deploy/os/var/note":       "shared",
		"/dev/sda2/ostree/deploy/os/var/home/note":  "at home",
		"/dev/sdb/note":                             "on sdb",
		"/dev/sdb/home/note":                        "covered",
		"/dev/sdc/note":                             "on sdc",
		deployments + "new.0/home":                  "->var/home",
		deployments + "new.0/etc/absolute":          "->/etc/../var/note",
		deployments + "new.0/etc/loop":              "->loop",
	}
	for _, name := range []string{"old.0", "new.0", "staged.0"} {
		l.addRoot(deployments+name, "", "/var", "/boot")
	}
	return l
}

func TestOSTree(t *testing.T) {
	const deployment = "/dev/sda2/ostree/deploy/os/deploy/new.0"
	l := ostree()
	l.assertFiles(t, map[api.GuestPath]string{
		"/etc/name": deployment, "/home/note": "at home", "/etc/absolute": "shared", "/etc/loop": "!too many levels",
		"/boot/note": "!does not name the device of /boot", "/sysroot/x": "!--filesystem /dev/sda2", "/../etc/name": deployment,
	})

	l.files[deployment+"/etc/fstab"] = "UUID=sdc /home xfs\nUUID=sda1 /boot ext4"
	l.files[deployment+unitDir+"/var.mount"] = "[Mount]\nWhat=/dev/disk/by-uuid/sdb\nWhere = /var\n"
	l.assertFiles(t, map[api.GuestPath]string{"/var/note": "!it is unknown whether"})
	l.files[deployment+unitDir+"/local-fs.target.requires/var.mount"] = "->" + unitDir + "/var.mount"
	l.assertFiles(t, map[api.GuestPath]string{"/var/note": "on sdb", "/var/home/note": "on sdc", "/boot/note": "!does not exist"})

	delete(l.types, "/dev/sda1")
	l.assertFiles(t, map[api.GuestPath]string{"/etc/name": "!unknown which OSTree deployment"})
}

func TestSeparateFilesystems(t *testing.T) {
	l := layout{
		types: map[string]string{"/dev/vg/root": "xfs", "/dev/vg/swap": "swap", "/dev/vg/usr": "xfs", "/dev/vg/srv": "inactive"},
		files: map[string]string{"/dev/vg/usr/bin/sh": "shell"},
	}
	l.addRoot("/dev/vg/root", "/dev/vg/usr /usr xfs\n/dev/vg/swap none swap\n/dev/vg/srv /srv xfs\n/etc /etc none bind", "/usr", "/srv")
	l.assertFiles(t, map[api.GuestPath]string{"/bin/sh": "shell", "/etc/name": "/dev/vg/root", "/srv/note": "!lacks a physical volume"})

	l.types["/dev/sda"] = ""
	l.types["/dev/sda1"] = "LVM2_member"
	assert.Equal(t, []string{"/dev/vg/root", "/dev/vg/usr"}, l.open(t).wholeFilesystems())
}

func TestBootPartitionIsNotTakenForAnUnreadableSystem(t *testing.T) {
	for kind, want := range map[string]string{
		"BitLocker": "!/dev/sda2 is encrypted with BitLocker", "zfs_member": "!ZFS", "linux_raid_member": "!RAID array",
		typeLUKS: "!LUKS passphrase of /dev/sda2", "ntfs": "of Windows",
	} {
		l := layout{
			types: map[string]string{"/dev/sda1": "vfat", "/dev/sda2": kind},
			files: map[string]string{"/dev/sda1/note": "of EFI", "/dev/sda2/note": "of Windows", "/dev/sda2/WINDOWS/System32/config/SAM": ""},
		}
		l.assertFiles(t, map[api.GuestPath]string{"/note": want})
	}
}

func TestSectorSizes(t *testing.T) {
	sizes, err := domain.SectorSizes([]byte(`<domain><devices><disk><target dev='vda'/><blockio physical_block_size='4096'/></disk>
		<disk><blockio logical_block_size='4096'/><target dev='vdb'/></disk></devices></domain>`))
	require.NoError(t, err)
	assert.Equal(t, map[string]int{"vda": 512, "vdb": 4096}, sizes)

	r := Reader{Drives: []guestfs.Drive{{SectorSize: 4096}, {SectorSize: 2048}}}
	assert.Regexp(t, "^/dev/sdb has sectors of 2048 bytes[^;]*; restore the disk", r.remedy())
}

func TestNewestKernelWithModulesIsShared(t *testing.T) {
	root := t.TempDir()
	var self account
	self.Uid = uint32(os.Getuid())
	self.Gid = uint32(os.Getgid())
	variables, err := self.shareKernel(root, root)
	require.NoError(t, err)
	assert.Empty(t, variables)

	require.NoError(t, os.Mkdir(root+"/boot", 0o700))
	for age, version := range []string{"0-rescue", "6.8.0-100+debug", "6.8.0-100", "6.8.0-99"} {
		image := root + "/boot/vmlinuz-" + version
		require.NoError(t, os.WriteFile(image, []byte(version), 0o600))
		require.NoError(t, os.Chtimes(image, time.Time{}, time.Now().AddDate(0, 0, -age)))
		if version != "0-rescue" {
			require.NoError(t, os.MkdirAll(root+"/lib/modules/"+version+"/modules.dep", 0o700))
		}
	}
	variables, err = self.shareKernel(root, root)
	require.NoError(t, err)
	assert.Equal(t, []string{"SUPERMIN_KERNEL=" + root + "/vmlinuz", "SUPERMIN_KERNEL_VERSION=6.8.0-100"}, variables)
	content, err := os.ReadFile(root + "/vmlinuz")
	require.NoError(t, err)
	assert.Equal(t, "6.8.0-100", string(content))
}
