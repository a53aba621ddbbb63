package profile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/objects"
)

const (
	secretDir  = objects.SecretDir
	filterDir  = objects.FilterDir
	networkDir = objects.NetworkDir
)

// Inventory lists the persistent objects of libvirt that guests refer to.
type Inventory struct {
	Secrets  []Secret `json:"secrets,omitempty"`
	Filters  []string `json:"filters,omitempty"`
	Networks []string `json:"networks,omitempty"`
}

// Secret describes a secret that has a value.
type Secret struct {
	objects.Secret
	Guest string `json:"guest,omitempty"` // one of the host's unregistered guests that need it
}

// readInventory reads libvirt's files below a root directory. With an error, the part that it belongs to is incomplete.
func readInventory(root string) (Inventory, map[Part]error) {
	files := objects.Files(root)
	var in Inventory
	var secrets []objects.Secret
	errs := map[Part]error{}
	secrets, errs[PartSecrets] = files.Secrets()
	for _, secret := range secrets {
		if secret.HasValue {
			in.Secrets = append(in.Secrets, Secret{Secret: secret})
		}
	}
	in.Filters, errs[PartFilters] = files.Names(filterDir)
	in.Networks, errs[PartNetworks] = files.Names(networkDir)
	return in, errs
}

// markUsed sets Secret.Guest.
func (l Local) markUsed(secrets []Secret, copies []lookup.Copy) (failed error) {
	if len(secrets) == 0 || l.Definitions == "" {
		return nil
	}
	registered := l.Registered()
	users := map[objects.Ref]string{}
	for _, c := range slices.Backward(copies) {
		if !c.Defined || registered[c.UUID] {
			continue
		}
		refs, err := refsIn(filepath.Join(l.Definitions, c.Name+".xml"))
		failed = errors.Join(failed, err)
		for _, ref := range refs {
			users[ref] = c.Name
		}
	}
	for i := range secrets {
		for _, ref := range secrets[i].Refs() {
			if guest, isUsed := users[ref]; isUsed {
				secrets[i].Guest = guest
			}
		}
	}
	return failed
}

func refsIn(definition string) ([]objects.Ref, error) {
	text, err := os.ReadFile(definition)
	if err != nil {
		return nil, err
	}
	return objects.RefsOf(string(text))
}

func filesIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var files []string
	for _, entry := range entries {
		files = append(files, entry.Name())
	}
	return files, err
}

// withSuffix returns the names that have a suffix, without it.
func withSuffix(files []string, suffix string) (names []string) {
	for _, file := range files {
		if name, found := strings.CutSuffix(file, suffix); found {
			names = append(names, name)
		}
	}
	return names
}
