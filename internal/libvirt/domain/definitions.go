package domain

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Definitions reads the persistent guests of libvirt's QEMU driver from its directory ("/etc/libvirt/qemu", one
// NAME.xml each) without calling libvirt. A missing directory means that there are none. A file that cannot be read
// or parsed yields a Domain with Err set. It is safe for concurrent use.
type Definitions struct {
	parsed atomic.Pointer[map[fileVersion]*Domain]
}

type fileVersion struct {
	inode   uint64
	changed int64
}

// Read parses only the files that have changed. The images of the disks are shared, and must not be modified.
func (c *Definitions) Read(dir string) ([]*Domain, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the guest definitions: %w", err)
	}
	var all []*Domain
	parsed := make(map[fileVersion]*Domain, len(entries))
	earlier := *cmp.Or(c.parsed.Load(), &parsed)
	settled := time.Now().Add(-time.Second).UnixNano() // a newer file can change again with the same timestamp
	for _, e := range entries {
		if e.IsDir() || !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		var st syscall.Stat_t
		path := filepath.Join(dir, e.Name())
		stable := syscall.Stat(path, &st) == nil && st.Ctim.Nano() < settled
		version := fileVersion{st.Ino, st.Ctim.Nano()}
		d := earlier[version]
		if d == nil {
			d = readDefinition(path)
		}
		if stable && d.Err == nil {
			parsed[version] = d
		}
		if !errors.Is(d.Err, fs.ErrNotExist) { // the guest was just undefined
			own := *d
			own.Disks = slices.Clone(d.Disks)
			all = append(all, &own)
		}
	}
	c.parsed.Store(&parsed)
	return all, nil
}

func readDefinition(path string) *Domain {
	name := strings.TrimSuffix(filepath.Base(path), ".xml")
	doc, err := os.ReadFile(path)
	if err != nil {
		return &Domain{Name: name, Err: fmt.Errorf("cannot read the definition %s: %w", path, pathReason(err))}
	}
	d, err := Parse(doc)
	if err != nil {
		text := string(doc)
		return &Domain{Name: name, Err: fmt.Errorf("cannot read the definition %s: %w", path, err), text: &text}
	}
	return d
}
