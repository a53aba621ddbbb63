package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// ReadDefinitions reads the persistent guests of libvirt's QEMU driver from its directory ("/etc/libvirt/qemu", one
// NAME.xml each) without calling libvirt. A missing directory means that there are none. A file that cannot be read
// or parsed yields a Domain with Err set.
func ReadDefinitions(dir string) ([]*Domain, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the guest definitions: %w", err)
	}
	var all []*Domain
	for _, e := range entries {
		if e.IsDir() || !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		// A file that has disappeared belongs to a guest that was just undefined.
		if d := readDefinition(filepath.Join(dir, e.Name())); !errors.Is(d.Err, fs.ErrNotExist) {
			all = append(all, d)
		}
	}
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
