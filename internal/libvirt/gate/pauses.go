package gate

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/libvirt/running"
)

// libvirt calls no hook before it saves the memory of a guest, but it pauses the guest first. The gate notes pauses as the times
// of empty files, also while virtlvmd is down.

// Pauses is what the gate has seen of a guest's latest QEMU. A time is zero if it has seen nothing.
type Pauses struct {
	Paused  time.Time // no later than the beginning of the present pause
	Resumed time.Time // when the last completed pause ended
}

func (st Store) pauseFiles(uuid string) (paused, resumed string) {
	return filepath.Join(st.Dir, "paused-"+filepath.Base(uuid)), filepath.Join(st.Dir, "resumed-"+filepath.Base(uuid))
}

func (st Store) notePause(uuid string) error {
	if err := os.MkdirAll(st.Dir, 0o700); err != nil {
		return err
	}
	paused, _ := st.pauseFiles(uuid)
	if err := os.WriteFile(paused, nil, 0o600); err != nil {
		return err
	}
	return os.Chtimes(paused, time.Time{}, time.Now())
}

// noteEndOfPause ignores the Acquire of a running guest, which is for a new image.
func (g *Gate) noteEndOfPause(guest Guest) error {
	if status, err := running.ReadSummary(g.StatusDir, guest.Name); err == nil && status.State == "running" {
		return nil
	}
	return g.Store.noteResume(guest.UUID)
}

// noteResume ignores the first resume of a QEMU, which ends no pause.
func (st Store) noteResume(uuid string) error {
	paused, resumed := st.pauseFiles(uuid)
	err := os.Rename(paused, resumed)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Chtimes(resumed, time.Time{}, time.Now())
}

// TakePauses returns and forgets the pauses of a guest that has ended.
func (st Store) TakePauses(uuid string) (Pauses, error) {
	paused, resumed := st.pauseFiles(uuid)
	pausedAt, pausedErr := takeTime(paused)
	resumedAt, resumedErr := takeTime(resumed)
	return Pauses{Paused: pausedAt, Resumed: resumedAt}, errors.Join(pausedErr, resumedErr)
}

func takeTime(path string) (time.Time, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), os.Remove(path)
}
