package domain

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"time"
)

// SnapshotTimes returns when libvirt's own snapshots in a guest's metadata directory were created, by name. It omits
// files that cannot be read, as libvirt does.
func SnapshotTimes(dir string) map[string]time.Time {
	created := map[string]time.Time{}
	files, _ := os.ReadDir(dir) //nolint:errcheck // most guests have none
	for _, file := range files {
		var snapshot struct {
			Name string `xml:"name"`
			Time int64  `xml:"creationTime"`
		}
		if doc, err := os.ReadFile(filepath.Join(dir, file.Name())); err == nil && xml.Unmarshal(doc, &snapshot) == nil && snapshot.Time > 0 {
			created[snapshot.Name] = time.Unix(snapshot.Time, 0)
		}
	}
	return created
}
