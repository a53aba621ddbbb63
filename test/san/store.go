package san

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// lockFile is locked with flock, and its 16 bytes contain the version and length of the current state. Versions
// alternate between two files that are written in place, so a killed writer leaves the previous version intact.
// Renaming a new file would also work, but makes ext4 flush it each time.
const (
	lockFile  = "san.lock"
	stateFile = "san.state." // and the version modulo 2
)

// update runs fn on the state under the exclusive lock and saves it, unless fn fails.
func (s *SAN) update(fn func(*state) error) error {
	return s.locked(unix.LOCK_EX, func(st *state) error {
		var before *state
		if s.alone {
			before = st.clone()
		}
		if err := fn(st); err != nil {
			s.cache = before // st is partly changed
			return err
		}
		return s.save(st)
	})
}

// view runs fn on the state under the shared lock. fn must not change it.
func (s *SAN) view(fn func(*state) error) error { return s.locked(unix.LOCK_SH, fn) }

func (s *SAN) init(st *state) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.flock(unix.LOCK_EX); err != nil {
		return err
	}
	defer s.unlock()
	return s.save(st)
}

func (s *SAN) locked(how int, fn func(*state) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.flock(how); err != nil {
		return err
	}
	defer s.unlock()
	st, err := s.load()
	if err != nil {
		return err
	}
	return fn(st)
}

func (s *SAN) flock(how int) error {
	if s.alone {
		return nil
	}
	if s.lock == nil {
		f, err := os.OpenFile(filepath.Join(s.dir, lockFile), os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return fmt.Errorf("cannot lock the SAN: %w", err)
		}
		s.lock = f
	}
	for {
		err := unix.Flock(int(s.lock.Fd()), how)
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("cannot lock the SAN: %w", err)
		}
	}
}

func (s *SAN) unlock() {
	if s.alone {
		return
	}
	// Ignore a failure: closing the file also unlocks it.
	_ = unix.Flock(int(s.lock.Fd()), unix.LOCK_UN)
}

// load reads the state, unless the cached version is still current.
func (s *SAN) load() (*state, error) {
	if s.alone {
		return s.cache, nil
	}
	gen, size, err := s.version()
	if err != nil {
		return nil, err
	}
	if s.cache != nil && s.gen == gen {
		return s.cache, nil
	}
	f, err := s.slot(gen)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	if _, err := f.ReadAt(data, 0); err != nil {
		return nil, fmt.Errorf("cannot read the SAN's state: %w", err)
	}
	st := &state{}
	if err := json.Unmarshal(data, st); err != nil {
		return nil, fmt.Errorf("cannot read the SAN's state: %w", err)
	}
	s.cache, s.gen = st, gen
	return st, nil
}

// save writes the state as the next version.
func (s *SAN) save(st *state) error {
	if s.alone {
		s.cache = st
		return nil
	}
	data, err := json.Marshal(st)
	if err != nil {
		return fmt.Errorf("cannot save the SAN's state: %w", err)
	}
	gen, _, err := s.version()
	if err != nil {
		return err
	}
	gen++
	f, err := s.slot(gen)
	if err != nil {
		return err
	}
	s.cache = nil
	if _, err := f.WriteAt(data, 0); err != nil {
		return fmt.Errorf("cannot save the SAN's state: %w", err)
	}
	head := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, gen), uint64(len(data)))
	if _, err := s.lock.WriteAt(head, 0); err != nil {
		return fmt.Errorf("cannot save the SAN's version: %w", err)
	}
	s.cache, s.gen = st, gen
	return s.publish(st)
}

// version reads the current version from the lock file. It is 0 before the first save.
func (s *SAN) version() (gen, size uint64, err error) {
	var b [16]byte
	if _, err := s.lock.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, fmt.Errorf("cannot read the SAN's version: %w", err)
	}
	return binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint64(b[8:]), nil
}

// slot returns the file of a version, which it opens on first use.
func (s *SAN) slot(gen uint64) (*os.File, error) {
	i := gen % 2
	if s.slots[i] == nil {
		f, err := os.OpenFile(fmt.Sprintf("%s/%s%d", s.dir, stateFile, i), os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return nil, fmt.Errorf("cannot open the SAN's state: %w", err)
		}
		s.slots[i] = f
	}
	return s.slots[i], nil
}
