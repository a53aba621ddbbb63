package backupdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"virtlvm/internal/base/atomicfile"
)

const (
	recentVersion = 1
	maxRecent     = 10
)

// Recent is the path of a file that lists the directories of a host's latest manual backups.
type Recent string

type recentFile struct {
	Version int      `json:"version"`
	Dirs    []string `json:"dirs"`
}

// recentMu serialises the updates of backups that end at the same time.
var recentMu sync.Mutex

// List returns the directories, the most recently used first.
func (r Recent) List() ([]string, error) {
	text, err := os.ReadFile(string(r))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var f recentFile
	if err == nil && (json.Unmarshal(text, &f) != nil || f.Version != recentVersion) {
		return nil, fmt.Errorf("cannot read %s: it is damaged or belongs to a newer release; remove it", r)
	}
	return f.Dirs, err
}

// Add records the use of a directory.
func (r Recent) Add(dir string) error {
	recentMu.Lock()
	defer recentMu.Unlock()
	dirs, err := r.List()
	if err != nil || slices.Index(dirs, dir) == 0 {
		return err
	}
	dirs = append([]string{dir}, slices.DeleteFunc(dirs, func(other string) bool { return other == dir })...)
	text, err := json.Marshal(recentFile{recentVersion, dirs[:min(len(dirs), maxRecent)]})
	if err != nil {
		return err
	}
	return atomicfile.Write(string(r), text, 0o600)
}
