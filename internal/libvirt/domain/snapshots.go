package domain

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"time"
)

// snapshotMetadata is what libvirt stores about one of its own snapshots.
type snapshotMetadata struct {
	Name   string `xml:"name"`
	Time   int64  `xml:"creationTime"`
	Memory struct {
		File string `xml:"file,attr"`
	} `xml:"memory"`
}

// readSnapshots reads a guest's metadata directory. It omits files that cannot be read, as libvirt does.
func readSnapshots(dir string) (all []snapshotMetadata) {
	files, _ := os.ReadDir(dir) //nolint:errcheck // most guests have none
	for _, file := range files {
		var snapshot snapshotMetadata
		doc, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err == nil && xml.Unmarshal(doc, &snapshot) == nil && snapshot.Time > 0 {
			all = append(all, snapshot)
		}
	}
	return all
}

// SnapshotTimes returns when libvirt's own snapshots in a guest's metadata directory were created, by name.
func SnapshotTimes(dir string) map[string]time.Time {
	created := map[string]time.Time{}
	for _, snapshot := range readSnapshots(dir) {
		created[snapshot.Name] = time.Unix(snapshot.Time, 0)
	}
	return created
}

// SnapshotMemoryFiles returns the memory files of those snapshots that exist, without symbolic links in their paths.
func SnapshotMemoryFiles(dir string) (paths []string) {
	for _, snapshot := range readSnapshots(dir) {
		if path, err := filepath.EvalSymlinks(snapshot.Memory.File); err == nil && snapshot.Memory.File != "" {
			paths = append(paths, path)
		}
	}
	return paths
}
