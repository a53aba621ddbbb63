package alarms

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

// formatVersion is that of the file, and of the document in an exchange.
var formatVersion = model.FileAlarms.Version

// state is the content of the file.
type state struct {
	Version int `json:"version"`
	// Hosts are the other hosts, for the time when no lockspace can be read. They are not shared.
	Hosts map[string]knownHost `json:"hosts,omitempty"`
	// Raised has this host's alarms by key, so that their entries in the log outlast a restart. It is not shared.
	Raised map[string]raised `json:"raised,omitempty"`
	document
}

type knownHost struct {
	drainState // when it last answered
	// Away is when a drained host was first found in trouble.
	Away time.Time `json:"away,omitzero"`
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

func (s *store) file() jsondoc.File[state] {
	return jsondoc.File[state]{Path: s.path, Version: formatVersion}
}

// load reads the file, unless that has succeeded before.
func (s *store) load() error {
	if s.state != nil {
		return nil
	}
	loaded, _, err := s.file().Read()
	if errors.Is(err, jsondoc.ErrNewer) {
		return api.Errorf(api.KindUnsupported, "%v", err)
	}
	if err != nil {
		return api.Errorf(api.KindDatabase, "%v; delete it, and this host copies the settings of the others", err)
	}
	loaded.Version = formatVersion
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
	return state{formatVersion, maps.Clone(s.state.Hosts), maps.Clone(s.state.Raised), s.state.clone()}, nil
}

// knows reports whether a host is among the other hosts. If the file is unreadable, none is.
func (s *store) knows(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.load() != nil {
		return false
	}
	_, known := s.state.Hosts[host]
	return known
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
	s.saved = data
	s.writeErr = s.file().Write(*s.state)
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
