package statesync

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/peer/hosts"
)

// A TPM can hold the only key to a disk. A command that keeps the disk therefore keeps a copy of the TPM state that it discards.

var callKeep = api.PeerCall[keepRequest, api.None]{Path: "/v1/peer/registry/keep"}

// keepRequest is the request of callKeep. It is secret.
type keepRequest struct {
	UUID  string            `json:"uuid"`
	Name  string            `json:"name"`
	State gueststate.Bundle `json:"state"` // by file name
}

// KeptDir returns the directory in which KeepDeleted stores the state of a guest.
func (s *States) KeptDir(uuid, name string) string {
	return filepath.Join(model.DirKeptState.Path(s.stateDir), filepath.Base(name+"-"+uuid))
}

// Unlocking returns what may unlock the disks of a guest that is defined here: its TPM state, the copies of it that were set
// aside, and its UEFI variables, which the TPM measures. It is empty for a guest without TPM state.
func (s *States) Unlocking(uuid, name string) (gueststate.Bundle, error) {
	locations, err := s.registry.StateLocations(uuid, name)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(locations, func(l gueststate.Location) bool { return l.Name == gueststate.TPM })
	if i < 0 {
		return nil, nil
	}

	tpm := s.resolver.Root + locations[i].Path
	setAside, err := gueststate.AllReplaced(tpm)
	if err != nil {
		return nil, err
	}
	paths := map[string]string{}
	for _, path := range setAside {
		paths[gueststate.TPM+strings.TrimPrefix(path, tpm)] = path
	}
	_, err = os.Lstat(tpm)
	if os.IsNotExist(err) && len(setAside) == 0 {
		return nil, nil
	}
	for _, location := range locations {
		paths[location.Name] = s.resolver.Root + location.Path
	}

	bundle := gueststate.Bundle{}
	for file, path := range paths {
		item, err := gueststate.Capture(path)
		if err != nil && file == gueststate.TPM { // the deletion leaves it in place, with its copies
			return nil, nil //nolint:nilerr // see above
		}
		if err != nil && file != gueststate.NVRAM {
			return nil, err
		}
		if item.Exists() {
			bundle[file] = item
		}
	}
	return bundle, nil
}

// KeepDeleted stores the state of a guest that is being deleted in KeptDir, on this host and on some others. It can be
// repeated. It returns the errors of the other hosts.
func (s *States) KeepDeleted(ctx context.Context, uuid, name string, state gueststate.Bundle, names []string) (map[string]error, error) {
	request := keepRequest{UUID: uuid, Name: name, State: state}
	if _, err := s.answerKeep(ctx, s.engine.Host, request); err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(names), func(host string) bool { return host == s.engine.Host })
	_, missing := hosts.Ask(ctx, hosts.Group{Names: others}, s.engine.Remote.Branching("tells"), callKeep, nil, request)
	return ReasonsOf(missing), nil
}

func (s *States) answerKeep(_ context.Context, _ string, request keepRequest) (api.None, error) {
	if err := CheckUUID(request.UUID); err != nil {
		return api.None{}, err
	}
	dir := s.KeptDir(request.UUID, request.Name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return api.None{}, fmt.Errorf("cannot keep its TPM state: %w", err)
	}

	for file, item := range request.State {
		if !filepath.IsLocal(file) || filepath.Base(file) != file {
			return api.None{}, api.Errorf(api.KindBadRequest, "%q is not the name of a file", file)
		}
		if err := gueststate.Restore(filepath.Join(dir, file), item, labelOlder); err != nil {
			return api.None{}, fmt.Errorf("cannot keep its TPM state: %w", err)
		}
	}
	return api.None{}, nil
}

// KeepTPM sets a copy of a guest's TPM state aside before the command with a key replaces it with next, which may be zero. The
// copy goes with the guest. KeepTPM can be repeated, and returns a note on how to use the copy, or "" if none is needed.
func (s *States) KeepTPM(uuid, name, key string, next gueststate.Item) (string, error) {
	locations, err := s.registry.StateLocations(uuid, name)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(locations, func(l gueststate.Location) bool { return l.Name == gueststate.TPM })
	if i < 0 {
		return "", nil
	}
	path := locations[i].Path
	kept := gueststate.KeptPath(path, filepath.Base(key))
	note := fmt.Sprintf("its previous TPM state is kept on %s as %s; "+
		"to use it again, put it in place of %s there while the guest is shut off",
		s.engine.Host, kept, path)
	if _, err := os.Lstat(s.resolver.Root + kept); err == nil {
		return note, nil
	}

	item, err := gueststate.Capture(s.resolver.Root + path)
	if err != nil {
		return "", err
	}
	if !item.Exists() || item.Digest == next.Digest {
		return "", nil
	}
	return note, gueststate.Restore(s.resolver.Root+kept, item, labelOlder)
}
