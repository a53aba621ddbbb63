package clone

import (
	"errors"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// stateFile is a file with UEFI variables that is copied. The TPM state is not: it identifies the machine.
type stateFile struct {
	Name   string `json:"name,omitempty"` // of its gueststate.Location
	From   string `json:"from"`
	To     string `json:"to"`
	Digest string `json:"digest"` // empty if the source has never been started
}

// planState derives the new definition, and pairs its variable stores with those of the source.
func (k guestClone) planState(p plan, src source) (files []stateFile, err error) {
	doc, err := p.definition(src)
	if err != nil {
		return nil, err
	}
	clone, err := domain.Parse(doc)
	if err != nil {
		return nil, err
	}
	originals := gueststate.Locations(src.Domain, k.Resolver)
	for _, to := range gueststate.Locations(clone, k.Resolver) {
		i := slices.IndexFunc(originals, func(l gueststate.Location) bool { return l.Name == to.Name })
		if i < 0 || to.Name == gueststate.TPM {
			continue
		}
		file := stateFile{Name: to.Name, From: originals[i].Path, To: to.Path}
		item, err := k.readState(src, file)
		if err != nil {
			return nil, err
		}
		if to.Implicit && !item.Exists() {
			continue
		}
		if err := k.checkUnused(to.Path, ""); err != nil {
			return nil, err
		}
		file.Digest = item.Digest
		files = append(files, file)
	}
	return files, nil
}

// checkUnused verifies that no guest refers to a path, and that it is absent or has the given content.
func (k guestClone) checkUnused(path, digest string) error {
	all, err := k.Definitions()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(path, "", all, k.Resolver); other != "" {
		return refuse.InUse("guest %s already uses %s; choose another name for the clone", other, path)
	}
	item, err := gueststate.Capture(k.Resolver.Root + path)
	if item.Exists() && item.Digest != digest {
		return refuse.InUse("%s already exists on %s; choose another name for the clone, or remove that file", path, k.Host)
	}
	return err
}

func (k guestClone) readState(src source, f stateFile) (gueststate.Item, error) {
	if src.snapshot != nil {
		return src.snapshot.State[f.Name], nil
	}
	return gueststate.Capture(k.Resolver.Root + f.From)
}

func (k guestClone) copyState(src source, f stateFile, key string) error {
	item, err := k.readState(src, f)
	if err != nil {
		return err
	}
	if item.Digest != f.Digest {
		return changed(f.From)
	}
	if err := k.checkUnused(f.To, f.Digest); err != nil {
		return err
	}
	if !item.Exists() {
		return nil
	}
	return gueststate.Restore(k.Resolver.Root+f.To, item, key)
}

// discardState removes an unmodified, unused copy. The note says why that failed.
func (k guestClone) discardState(f stateFile) (note api.Text) {
	if k.checkUnused(f.To, f.Digest) != nil {
		return api.Text{}
	}
	if err := os.Remove(k.Resolver.Root + f.To); err != nil && !errors.Is(err, os.ErrNotExist) {
		return api.Textf("%s may remain: %v", f.To, err)
	}
	return api.Text{}
}
