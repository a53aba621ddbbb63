package statesync

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/libvirt/gueststate"
)

// VariablesChange is new content for the NVRAM of a guest. It is secret.
type VariablesChange struct {
	UUID, Name string
	// From is what To was derived from, and empty if this host had no such file.
	From, To []byte
	// Key is that of the command, and names the copy of From.
	Key string
}

// WriteVariables copies the NVRAM of a stopped guest to a file beside it, which goes with the guest, and then replaces it on this
// host. It can be repeated, and returns the path of the copy, or "" if there was nothing to keep. The caller has the guest's turn.
func (s *States) WriteVariables(change VariablesChange) (written gueststate.Item, kept string, _ error) {
	path, err := s.ownNVRAM(change.UUID, change.Name)
	if err != nil {
		return written, "", err
	}
	file := s.resolver.Root + path
	present, err := gueststate.ReadFile(file)
	if err != nil {
		return written, "", err
	}
	isDone := bytes.Equal(present, change.To)
	hasRun := !isDone && !bytes.Equal(present, change.From)
	if hasRun || s.inTransition(change.UUID) {
		return written, "", inUse("it has just been started on %s; stop it, and repeat the command", s.engine.Host)
	}

	kept = gueststate.KeptPath(path, filepath.Base(change.Key))
	if !isDone && len(present) > 0 {
		if err := gueststate.WriteFile(s.resolver.Root+kept, present); err != nil {
			return written, "", err
		}
	}
	if _, err := os.Lstat(s.resolver.Root + kept); err != nil {
		kept = ""
	}
	if err := gueststate.WriteFile(file, change.To); err != nil {
		return written, "", err
	}
	written, err = gueststate.Capture(file)
	return written, kept, err
}

// ownNVRAM returns the path of a guest's NVRAM, unless another guest shares it.
func (s *States) ownNVRAM(uuid, name string) (string, error) {
	locations, err := s.registry.StateLocations(uuid, name)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(locations, func(l gueststate.Location) bool { return l.Name == gueststate.NVRAM })
	if i < 0 {
		return "", inUse("its definition on %s has just changed; repeat the command", s.engine.Host)
	}
	path := locations[i].Path

	defined, err := s.defined()
	if err != nil {
		return "", err
	}
	if other := gueststate.OtherUser(path, uuid, defined, s.resolver); other != "" {
		return "", inUse("guest %s also uses %s; give one of the guests another path", other, path)
	}
	return path, nil
}
