// Package seed creates the disk from which cloud-init's NoCloud data source configures a guest. The format is described
// in docs/reference/new-guests.md.
package seed

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/fat12"
	"golang.org/x/sys/unix"
)

const (
	// Serial is the serial number that identifies a seed in a guest's definition.
	Serial = "virtlvm-seed"
	// Size is the size of the file system in bytes.
	Size = 1 << 20

	sector = 512
	magic  = "# virtlvm seed 1\n"

	noUserData = "#cloud-config\n{}\n"
)

// Identity is what distinguishes a guest from its clones.
type Identity struct{ UUID, Name string }

// Content is what a seed tells cloud-init.
type Content struct {
	Identity
	SSHKeys                 []string
	UserData, NetworkConfig string
	Revisions               Revisions
}

var notInHostName = regexp.MustCompile(`[^a-z0-9.]+`)

// header returns the start of meta-data. It fills one sector, so that Reidentify can replace it in place.
func (i Identity) header() []byte {
	const longest = 63 // RFC 1035
	host := notInHostName.ReplaceAllString(strings.ToLower(i.Name), "-")
	host = cmp.Or(strings.Trim(host[:min(len(host), longest)], "-."), "guest")
	text := fmt.Sprintf("%sinstance-id: %q\nlocal-hostname: %q\n#", magic, i.UUID, host)
	return fmt.Appendf(nil, "%-*s\n", sector-1, text)
}

// Image returns a FAT file system with the content. The content never reaches a local disk.
func (c Content) Image() (_ []byte, err error) {
	fd, err := unix.MemfdCreate("seed", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	memory := os.NewFile(uintptr(fd), "seed")
	defer func() { err = errors.Join(err, memory.Close()) }()
	if err := errors.Join(memory.Truncate(Size), c.format(memory)); err != nil {
		return nil, err
	}
	image := make([]byte, Size)
	_, err = memory.ReadAt(image, 0)
	return image, err
}

func (c Content) format(device *os.File) error {
	fs, err := fat12.Create(file.New(device, false), Size, 0, sector, "CIDATA", false)
	if err != nil {
		return err
	}
	meta := c.header()
	if len(c.SSHKeys) > 0 {
		keys, _ := json.Marshal(c.plainKeys()) // JSON is YAML
		meta = fmt.Appendf(meta, "public-keys: %s\n", keys)
	}
	if c.Revisions != (Revisions{}) {
		meta = fmt.Appendf(meta, "virtlvm-revisions-1: {keys: %q, network: %q}\n", c.Revisions.Keys, c.Revisions.Network)
	}
	for _, f := range [][2]string{
		{"meta-data", string(meta)},
		{"user-data", cmp.Or(c.UserData, noUserData)},
		{"network-config", c.NetworkConfig},
		{"vendor-data", c.vendorData()},
	} {
		if f[1] == "" {
			continue
		}
		out, err := fs.OpenFile("/"+f[0], os.O_CREATE|os.O_RDWR)
		if err != nil {
			return err
		}
		_, err = out.Write([]byte(f[1]))
		if err = errors.Join(err, out.Close()); err != nil {
			return err
		}
	}
	return nil
}

// reidentify replaces the identity in a seed, and reports whether it has found one. A guest can write to its seed, so
// the file system is not parsed.
func reidentify(image []byte, i Identity) bool {
	for ; len(image) >= sector; image = image[sector:] {
		if bytes.HasPrefix(image, []byte(magic)) && bytes.HasSuffix(image[:sector], []byte(" \n")) {
			copy(image, i.header())
			return true
		}
	}
	return false
}
