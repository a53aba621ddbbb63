package domain

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// CheckpointedDisks returns the targets of a guest's disks that are in a checkpoint whose name has a prefix. dir is
// libvirt's directory of checkpoints.
func CheckpointedDisks(dir, guest, prefix string) (targets []string, _ error) {
	dir = filepath.Join(dir, guest)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot list the checkpoints of guest %s: %w", guest, err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), prefix) || filepath.Ext(entry.Name()) != ".xml" {
			continue
		}
		var checkpoint struct {
			Disks []struct {
				Name string `xml:"name,attr"`
				Kind string `xml:"checkpoint,attr"`
			} `xml:"disks>disk"`
		}
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err == nil {
			err = xml.Unmarshal(text, &checkpoint)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read checkpoint %s of guest %s: %w", entry.Name(), guest, err)
		}
		for _, disk := range checkpoint.Disks {
			if disk.Kind == "bitmap" {
				targets = append(targets, disk.Name)
			}
		}
	}
	return targets, nil
}
