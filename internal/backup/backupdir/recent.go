package backupdir

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

const maxRecent = 10

// Recent is the path of a file that lists the directories of a host's latest manual backups.
type Recent string

type recentFile struct {
	Version int      `json:"version"`
	Dirs    []string `json:"dirs"`
}

// recentMu serialises the updates of backups that end at the same time.
var recentMu sync.Mutex

func (r Recent) file() jsondoc.File[recentFile] {
	return jsondoc.File[recentFile]{Path: string(r), Version: model.FileBackupDirs.Version}
}

// List returns the directories, the most recently used first.
func (r Recent) List() ([]string, error) {
	stored, _, err := r.file().Read()
	if errors.Is(err, jsondoc.ErrDamaged) {
		return nil, fmt.Errorf("%w; remove it", err)
	}
	return stored.Dirs, err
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
	return r.file().Write(recentFile{model.FileBackupDirs.Version, dirs[:min(len(dirs), maxRecent)]})
}
