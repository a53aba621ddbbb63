package guestfiles

import (
	"io"
	"maps"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
)

// devices is a directory beside other file systems, whose mounts it only records.
type devices struct {
	*directory
	tags    map[string]map[string]string
	mounted map[string]string
}

func (d devices) Tags(device string) (map[string]string, error) {
	return maps.Clone(d.tags[device]), nil
}
func (devices) ArrayUUID(device string) (string, error) { return "of:" + device, nil }

func (d devices) Filesystems() (map[string]string, error) {
	types := map[string]string{}
	for device, tags := range d.tags {
		types[device] = tags["TYPE"]
	}
	return types, nil
}

func (d devices) Mount(device, dir string) error {
	d.mounted[dir] = device
	return nil
}

// Stat finds no file in the other file systems.
func (d devices) Stat(name string) (guestfs.Stat, error) {
	if d.mounted["/"] != "/dev/sda" {
		return guestfs.Stat{}, syscall.ENOENT
	}
	return d.directory.Stat(name)
}

func (devices) Subvolumes(string) ([]guestfs.Subvolume, uint64, error) {
	return []guestfs.Subvolume{{ID: 256, Path: "@srv"}}, guestfs.TopLevel, nil
}

func readerOf(t *testing.T, files map[string]string, tags map[string]map[string]string) (*Reader, devices) {
	_, root := openFiles(t, files)
	d := devices{root, tags, map[string]string{}}
	r := &Reader{Appliance: d, Drives: []guestfs.Drive{
		{Position: guestfs.Position{Virtio: true}}, {Position: guestfs.Position{Virtio: true, Index: 2}},
	}}
	_, err := r.open(nil)
	require.NoError(t, err)
	return r, d
}

func TestNoMountIsGuessed(t *testing.T) {
	tags := map[string]map[string]string{
		"/dev/sda":    {"TYPE": "ext4", "UUID": "root", "LABEL": "twice"},
		"/dev/sdb1":   {"TYPE": "ext4", "UUID": "ab-1", "LABEL": `my\ data`, "PART_ENTRY_UUID": "p1"},
		"/dev/sdb2":   {"TYPE": "btrfs", "UUID": "pool", "UUID_SUB": "1", "LABEL": "twice"},
		"/dev/sdb3":   {"TYPE": "btrfs", "UUID": "pool", "UUID_SUB": "2"},
		"/dev/md127":  {"TYPE": "xfs"},
		"/dev/vg/srv": {"TYPE": "xfs"},
	}
	for line, want := range map[string]string{
		"UUID=AB-1 /srv ext4":                               "/dev/sdb1",
		`LABEL="my\040data" /srv ext4`:                      "/dev/sdb1",
		`/dev/disk/by-label/my\x20data /srv`:                "/dev/sdb1",
		"PARTUUID=p1 /srv ext4":                             "/dev/sdb1",
		"/dev/vdc1 /srv ext4":                               "/dev/sdb1",
		"/dev/vg/srv /srv xfs":                              "/dev/vg/srv",
		"/dev/mapper/secret /srv xfs":                       "/dev/mapper/luks-7",
		"/dev/md0 /srv xfs":                                 "/dev/md127",
		"UUID=pool /srv auto subvol=@srv":                   "btrfsvol:/dev/sdb3/@srv",
		"UUID=pool /srv btrfs subvolid=256":                 "btrfsvol:/dev/sdb3/@srv",
		"UUID=pool /srv btrfs subvolid=257":                 "",
		"LABEL=twice /srv ext4":                             "",
		"/dev/vdb1 /srv ext4":                               "",
		"/dev/md127 /srv xfs":                               "",
		"/dev/dm-0 /srv xfs":                                "",
		"/dev/disk/by-id/virtio-data-part1 /srv ext4":       "",
		"/dev/disk/by-path/pci-0000:00:02.0-part1 /srv xfs": "",
		"/etc /srv none bind":                               "",
		"share /srv virtiofs":                               "",
		"UUID=ab-1 /srv ext4 noauto":                        "",
		"UUID=ab-1 /srv ext4\nUUID=excluded /srv ext4":      "",
	} {
		r, d := readerOf(t, map[string]string{
			"/etc/fstab": line, "/srv/file": "", "/etc/crypttab": "secret UUID=7", "/etc/mdadm.conf": "ARRAY /dev/md/0 UUID=of:/dev/md127",
		}, tags)
		require.NoError(t, os.Symlink("../etc/fstab", d.root+"/srv/hidden"))
		for _, name := range []api.GuestPath{"/srv/file", "/srv/hidden"} {
			err := r.extract(api.FilesExtractRequest{Paths: []api.GuestPath{name}, Content: true}, io.Discard)
			assert.Equal(t, want == "", err != nil, "%s: %v", line, err)
		}
		assert.Equal(t, want, d.mounted["/srv"], line)
	}
}

func TestFilesThatNeedWindowsAreNamed(t *testing.T) {
	for kind, isRefused := range map[string]bool{"ntfs": true, "ext4": false} {
		r, d := readerOf(t, map[string]string{"/Share/plain": "text"}, map[string]map[string]string{"/dev/sda": {"TYPE": kind}})
		require.NoError(t, os.Symlink("unsupported reparse tag 0x80000013", d.root+"/Share/ledger"))
		if !isRefused {
			require.NoError(t, r.extract(api.FilesExtractRequest{Paths: []api.GuestPath{"/Share"}}, io.Discard))
			continue
		}
		for _, q := range []api.FilesExtractRequest{
			{Paths: []api.GuestPath{"/Share"}},
			{Paths: []api.GuestPath{"/Share/ledger"}, Content: true},
			{Paths: []api.GuestPath{"/Share/ledger/below"}},
		} {
			require.ErrorContains(t, r.extract(q, io.Discard), `"/Share/ledger": it is deduplicated`)
		}
	}
}
