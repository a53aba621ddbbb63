package gate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

const guestPrefix = "guest-"

// Retention is how long the Arrival of a guest that has gone is kept for the source's queries.
const Retention = 7 * 24 * time.Hour

// Store is the state that the gate and virtlvmd share. It is in /run: like the QEMU processes that it describes, it
// outlives both services and the journal, but not the boot.
type Store struct{ Dir string }

// StoreIn returns the Store of virtlvm's runtime directory.
func StoreIn(runDir string) Store { return Store{Dir: model.DirGate.Path(runDir)} }

func (st Store) guestFile(uuid string) jsondoc.File[State] {
	name := guestPrefix + filepath.Base(uuid) + ".json"
	return jsondoc.File[State]{Path: filepath.Join(st.Dir, name), Version: model.DirGate.Version, Volatile: true}
}

func (st Store) scopeFile() jsondoc.File[scope] {
	return jsondoc.File[scope]{Path: filepath.Join(st.Dir, "scope.json"), Version: model.DirGate.Version, Volatile: true}
}

// Read returns the state of a guest, which is empty for most.
func (st Store) Read(uuid string) (State, error) {
	s, _, err := st.guestFile(uuid).Read()
	return s, err
}

// Update changes the state of a guest atomically, and returns the result. change must not block.
func (st Store) Update(uuid string, change func(*State)) (State, error) {
	lock, err := st.lock()
	if err != nil {
		return State{}, fmt.Errorf("cannot lock the state of the gate: %w", err)
	}
	defer lock.Close()
	s, err := st.Read(uuid)
	if err != nil {
		return State{}, err
	}
	change(&s)
	if s.empty() {
		return s, st.Forget(uuid)
	}
	s.Version = model.DirGate.Version
	return s, st.guestFile(uuid).Write(s)
}

// UpdateDeparture changes a Departure, and refreshes d. It fails with ErrReplaced if that migration is no longer stored.
func (st Store) UpdateDeparture(uuid string, d *OutgoingMigration, change func(*OutgoingMigration)) error {
	found := false
	s, err := st.Update(uuid, func(s *State) {
		found = s.Departure.Same(d)
		if found {
			change(s.Departure)
		}
	})
	if err != nil {
		return err
	}
	if !found {
		return ErrReplaced
	}
	*d = *s.Departure
	return nil
}

// ErrReplaced means that a migration has been settled, or another has begun.
var ErrReplaced = errors.New("the state of the guest's migration has just changed; try again")

// Same reports whether d, which may be nil, belongs to the same libvirt job as other.
func (d *OutgoingMigration) Same(other *OutgoingMigration) bool {
	return d != nil && d.PID == other.PID && d.JobStarted == other.JobStarted
}

// UpdateArrival changes the Arrival of a guest, if it has one.
func (st Store) UpdateArrival(uuid string, change func(*Arrival)) error {
	_, err := st.Update(uuid, func(s *State) {
		if s.Arrival != nil {
			change(s.Arrival)
		}
	})
	return err
}

// Bar makes the gate refuse every resume of a guest with a reason, until Lift or the guest's next start.
func (st Store) Bar(uuid, reason string) error {
	_, err := st.Update(uuid, func(s *State) { s.Bar = reason })
	return err
}

// Lift ends a Bar.
func (st Store) Lift(uuid string) error { return st.Bar(uuid, "") }

// Halt makes the gate refuse every resume of a guest with a reason, until the guest's next start. The first reason stays.
func (st Store) Halt(uuid, reason string) error {
	if state, err := st.Read(uuid); err != nil || state.Halt != "" {
		return err
	}
	_, err := st.Update(uuid, func(s *State) { s.Halt = reason })
	return err
}

// Forget removes the state of a guest that has no QEMU, whichever release has written it.
func (st Store) Forget(uuid string) error {
	return os.RemoveAll(st.guestFile(uuid).Path)
}

// Guests returns the time of the last change for each guest that has a state, by UUID.
func (st Store) Guests() (map[string]time.Time, error) {
	entries, err := os.ReadDir(st.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the state of the gate: %w", err)
	}
	changed := map[string]time.Time{}
	for _, entry := range entries {
		name, isGuest := strings.CutPrefix(entry.Name(), guestPrefix)
		uuid, isComplete := strings.CutSuffix(name, ".json")
		if !isGuest || !isComplete {
			continue
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the state of the gate: %w", err)
		}
		changed[uuid] = info.ModTime()
	}
	return changed, nil
}

// scope lists the VGs that virtlvmd does not manage. Any other VG may be managed.
type scope struct {
	Version   int               `json:"version"`
	Unmanaged map[string]string `json:"unmanaged"` // UUID by name
}

// SetUnmanaged publishes the UUIDs, by name, of the VGs whose volumes need no verdict from virtlvmd.
func (st Store) SetUnmanaged(vgs map[string]string) error {
	lock, err := st.lock()
	if err != nil {
		return fmt.Errorf("cannot lock the state of the gate: %w", err)
	}
	defer lock.Close()
	return st.scopeFile().Write(scope{Version: model.DirGate.Version, Unmanaged: vgs})
}

func (st Store) unmanaged() (map[string]string, error) {
	s, _, err := st.scopeFile().Read()
	return s.Unmanaged, err
}

// lock excludes other writers until the file is closed. The wait is bounded, because the holder may be a stopped process.
func (st Store) lock() (*os.File, error) {
	if err := os.MkdirAll(st.Dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(st.Dir)
	if err != nil {
		return nil, err
	}
	const attempts = 5000
	for range attempts {
		err = unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return dir, nil
		}
		pause := unix.NsecToTimespec(time.Millisecond.Nanoseconds())
		_ = unix.Nanosleep(&pause, nil) //nolint:errcheck // a signal only shortens it; unlike time.Sleep, it ignores a simulated clock
	}
	return nil, errors.Join(err, dir.Close())
}
