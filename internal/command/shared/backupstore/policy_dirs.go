package backupstore

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/san/lvm"
)

// PolicyDirs is the path of a file with the directories of the policies, so that a restore finds them after the record of the
// cluster is lost.
type PolicyDirs string

type policyDirsFile struct {
	Version int               `json:"version"`
	Mounts  map[string]string `json:"mounts"`
	// Home is the VG that had the policies. It is empty once they have been deleted.
	Home policyHome `json:"home,omitzero"`
}

type policyHome struct {
	Name string `json:"name"`
	UUID string `json:"uuid"`
}

// PolicyDirsIn returns the file in a state directory.
func PolicyDirsIn(stateDir string) PolicyDirs { return PolicyDirs(model.FilePolicyDirs.Path(stateDir)) }

func (p PolicyDirs) file() jsondoc.File[policyDirsFile] {
	return jsondoc.File[policyDirsFile]{Path: string(p), Version: model.FilePolicyDirs.Version}
}

// Read returns the expected mount point of each directory.
func (p PolicyDirs) Read() (map[string]string, error) {
	stored, _, err := p.file().Read()
	return stored.Mounts, err
}

// TrackPolicies notes the directories and the VG of the policies on this host. If there is no policy, it keeps the last directories,
// and fails if the policies have disappeared with their VG. Nothing else shows that to a daemon that has started since.
func (s Store) TrackPolicies(ctx context.Context, stored policy.Document) error {
	file := s.Dirs.file()
	known, _, err := file.Read()
	tolerate.Log(ctx, "read the last known directories of the policies", err)

	current := policyDirsFile{Version: model.FilePolicyDirs.Version, Mounts: known.Mounts}
	if len(stored.Policies) > 0 {
		current.Home = policyHome{Name: stored.Volume.VG, UUID: stored.Volume.ID.VG}
		current.Mounts = map[string]string{}
		for _, one := range stored.Policies {
			current.Mounts[one.Dir] = one.Mount
		}
	} else if deleted, err := s.policiesWereDeleted(ctx, known.Home); !deleted {
		return err
	}

	if current.Home != known.Home || !maps.Equal(current.Mounts, known.Mounts) {
		tolerate.Log(ctx, "note the directories of the policies", file.Write(current))
	}
	return nil
}

// policiesWereDeleted reports whether the policies are gone from a VG that still exists. It fails if they are gone with the VG.
func (s Store) policiesWereDeleted(ctx context.Context, home policyHome) (bool, error) {
	if home.UUID == "" {
		return false, nil
	}
	stored, err := s.Policies.Read(ctx) // a new daemon may not have listed their VG yet
	if err != nil || len(stored.Policies) > 0 {
		return false, err
	}
	groups, err := s.Engine.Groups(ctx)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.UUID == home.UUID }) {
		return true, nil
	}
	return false, api.Errorf(api.KindInternal, "the backup policies were in volume group %s, which is missing or was created again; "+
		"check its storage paths or, if it is lost, bring them back with %s or set them again",
		home.Name, api.Advise("virtlvm cluster restore --from DIR"))
}
