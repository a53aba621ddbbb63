package alarms

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
)

// formatVersion is that of the file, and of the document in an exchange.
const formatVersion = 1

// state is the content of the file.
type state struct {
	Version int `json:"version"`
	// Hosts are the other hosts, for the time when no lockspace can be read. They are not shared.
	Hosts map[string]knownHost `json:"hosts,omitempty"`
	document
}

type knownHost struct {
	Drained bool `json:"drained,omitempty"` // when it last answered
}

// store keeps the state in memory and in a file that only root can read.
type store struct {
	path string
	now  func() time.Time

	mu       sync.Mutex
	state    *state // nil until the file has been read
	saved    []byte
	writeErr error
	// exported is the rclone configuration that exportRemotes has written, and exportErr its last failure.
	exported  string
	exportErr error
	// checked is set once this daemon has written that file.
	checked bool
}

// load reads the file, unless that has succeeded before.
func (s *store) load() error {
	if s.state != nil {
		return nil
	}
	loaded := state{Version: formatVersion}
	data, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	} else if loaded.Version = 0; err == nil && (json.Unmarshal(data, &loaded) != nil || loaded.Version < 1) {
		err = errors.New("it is damaged") // the parser's error can quote a secret
	}
	switch {
	case loaded.Version > formatVersion:
		return api.Errorf(api.KindUnsupported, "cannot read %s: it has version %d, from a newer release; upgrade virtlvm on this host", s.path, loaded.Version)
	case err != nil:
		return api.Errorf(api.KindDatabase, "cannot read %s: %v; delete it, and this host copies the settings of the others", s.path, err)
	}
	loaded.document = loaded.clone()
	s.state = &loaded
	s.exported = loaded.remotes()
	s.saved, err = json.Marshal(loaded)
	return err
}

// read returns a copy of the state. With an error, it is empty.
func (s *store) read() (state, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(); err != nil {
		return state{}, err
	}
	return state{formatVersion, maps.Clone(s.state.Hosts), s.state.clone()}, nil
}

// update applies a change, which must modify nothing if it fails. If the file cannot be written, the change still
// takes effect, so that a full disk does not stop notifications; problem reports that, and the next update retries.
func (s *store) update(change func(*state) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(); err != nil {
		return err
	}
	if err := change(s.state); err != nil {
		return err
	}
	s.state.prune(s.now())
	s.exportErr = s.exportRemotes()
	data, err := json.Marshal(s.state)
	if err != nil || s.writeErr == nil && bytes.Equal(data, s.saved) {
		return err
	}
	s.saved, s.writeErr = data, nil
	if err := atomicfile.Write(s.path, append(data, '\n'), 0o600); err != nil {
		s.writeErr = fmt.Errorf("cannot write %s: %w", s.path, err)
	}
	return nil
}

// apply is update for a change that cannot fail. problem reports an unreadable file.
func (s *store) apply(change func(*state)) {
	_ = s.update(func(st *state) error { //nolint:errcheck // problem reports it
		change(st)
		return nil
	})
}

// problem returns why the file cannot be read or written.
func (s *store) problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.load(), s.writeErr, s.exportErr)
}
