package prereq

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/libvirt/gueststate"
)

// An image of up to samples*sampleSize bytes is hashed completely, a larger one at evenly spaced offsets.
const (
	samples    = 64
	sampleSize = 1 << 20
)

// File describes a file or device well enough to recognise it, or a copy of it, on another host.
type File struct {
	Mount    string `json:"mount,omitempty"` // boot ID and device number
	Local    bool   `json:"local,omitempty"` // on a type of file system that only one host mounts
	Inode    uint64 `json:"inode,omitempty"`
	Modified int64  `json:"modified,omitempty"` // nanoseconds; 0 if it is not to be compared
	Block    bool   `json:"block,omitempty"`
	WWID     string `json:"wwid,omitempty"`   // of a block device, if it has one
	Sample   string `json:"sample,omitempty"` // hash of size and content; empty while the guest writes the file
	Partial  bool   `json:"partial,omitempty"`
}

// same reports whether the source's file f is the very file that this host sees as here. One of the hosts may be
// the file server.
func (f File) same(here File) bool {
	if f.Block || here.Block {
		return f.Block == here.Block && f.WWID == here.WWID && (f.WWID != "" || f.Sample == "")
	}
	return f.Inode == here.Inode && (f.Modified == 0 || f.Modified == here.Modified) && (!f.Local || !here.Local || f.Mount == here.Mount)
}

// copied reports whether here is a copy of f. A partial hash must be supported by the modification time.
func (f File) copied(here File) bool {
	const second = 1e9
	return f.Sample != "" && f.Sample == here.Sample && f.WWID == here.WWID &&
		(!f.Partial || f.Block || f.Modified == 0 || f.Modified/second == here.Modified/second)
}

func (h Host) stat(path string) (File, error) {
	var st unix.Stat_t
	if err := unix.Stat(h.Resolver.Root+path, &st); err != nil {
		return File{}, err
	}
	f := File{
		Mount: fmt.Sprint(readText("/proc/sys/kernel/random/boot_id"), "/", st.Dev), Local: gueststate.Local(h.Resolver.Root + path),
		Inode: st.Ino, Modified: st.Mtim.Nano(), Block: st.Mode&unix.S_IFMT == unix.S_IFBLK,
	}
	for _, name := range []string{"dm/uuid", "wwid", "device/wwid", "../wwid", "../device/wwid"} {
		if f.Block && f.WWID == "" {
			f.WWID = readText(fmt.Sprintf("%s/sys/dev/block/%d:%d/%s", h.Resolver.Root, unix.Major(st.Rdev), unix.Minor(st.Rdev), name))
		}
	}
	return f, nil
}

// readText returns the content of a small file, or "" if it cannot be read.
func readText(path string) string {
	data, _ := os.ReadFile(path) //nolint:errcheck // the file is optional
	return strings.TrimSpace(string(data))
}

// sample hashes a regular file or block device. The hash is empty if it cannot be read, as with root_squash.
func (h Host) sample(path string) (hash string, partial bool) {
	path = h.Resolver.Root + path
	if info, err := os.Stat(path); err != nil || info.Mode().Type()&^os.ModeDevice != 0 {
		return "", false
	}
	f, err := os.Open(path)
	if err != nil {
		return "", false
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	sum, step := sha256.New(), max(sampleSize, size/samples)
	for offset := int64(0); err == nil && offset < size; offset += step {
		_, err = io.Copy(sum, io.NewSectionReader(f, offset, sampleSize))
	}
	if err != nil {
		return "", false
	}
	return fmt.Sprint(size, ":", hex.EncodeToString(sum.Sum(nil))), step > sampleSize
}

// hidden reports whether systemd's PrivateTmp gives this process a different view of a path than libvirt has.
func (h Host) hidden(path string) (private bool) {
	for line := range strings.Lines(readText(h.Resolver.Root + "/proc/self/mountinfo")) {
		if fields := strings.Fields(line); len(fields) > 4 && gueststate.Within(path, fields[4]) {
			private = strings.Contains(fields[3], "/systemd-private-")
		}
	}
	return private
}
