package deps

import (
	"maps"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
)

// PolicyDirs is the path of a file with the directories of the policies, so that a restore finds them after the record of the
// cluster is lost.
type PolicyDirs string

type policyDirsFile struct {
	Version int               `json:"version"`
	Mounts  map[string]string `json:"mounts"`
}

// PolicyDirsIn returns the file in a state directory.
func PolicyDirsIn(dirs Dirs) PolicyDirs { return PolicyDirs(model.FilePolicyDirs.Path(dirs.State)) }

func (p PolicyDirs) file() jsondoc.File[policyDirsFile] {
	return jsondoc.File[policyDirsFile]{Path: string(p), Version: model.FilePolicyDirs.Version}
}

// Read returns the expected mount point of each directory.
func (p PolicyDirs) Read() (map[string]string, error) {
	stored, _, err := p.file().Read()
	return stored.Mounts, err
}

// Remember stores the directories of the policies. It keeps the last ones if there is no policy, as after a loss.
func (p PolicyDirs) Remember(stored policy.Document) error {
	mounts := map[string]string{}
	for _, one := range stored.Policies {
		mounts[one.Dir] = one.Mount
	}
	if len(mounts) == 0 {
		return nil
	}
	if known, err := p.Read(); err == nil && maps.Equal(known, mounts) {
		return nil
	}
	return p.file().Write(policyDirsFile{Version: model.FilePolicyDirs.Version, Mounts: mounts})
}
