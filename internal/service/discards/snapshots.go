package discards

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/platform"
)

// snapshotRetry is the pause after libvirt has refused a correction.
const snapshotRetry = 5 * time.Minute

// Snapshots corrects the copies of the definition in libvirt's own snapshots of registered guests. A revert would otherwise start
// the guest with the settings again, and its next trim could destroy that very snapshot. Each host has its own snapshots.
// Only one goroutine may use it.
type Snapshots struct {
	Host
	// Edit is rpc.Virt.EditSnapshots.
	Edit func(ctx context.Context, uuid string, change func([]byte) ([]byte, error)) error

	settled map[string]snapshotState // by UUID, of the guests that need no correction
	failed  bool                     // in this pass
	retryAt time.Time                // after libvirt has refused one
}

// snapshotState changes whenever a guest must be examined again.
type snapshotState struct {
	modified time.Time // of the directory, in which libvirt replaces files by renaming
	risk     platform.DiscardRisk
}

// Pass corrects the guests whose snapshots or hosts have changed.
func (s *Snapshots) Pass(ctx context.Context) {
	d := s.Deps()
	earlier := s.settled
	s.settled = map[string]snapshotState{}
	var all platform.HostQEMUs
	for _, entry := range d.Registry.Entries() {
		dir, err := os.Stat(snapshotDir(d, entry.Name))
		if err != nil || entry.Guest == nil { // most guests have no snapshots
			continue
		}
		if all == nil {
			all, _ = s.qemus(ctx)
		}
		state := snapshotState{modified: dir.ModTime(), risk: d.Editor().MayRun(entry.UUID, all).KnownRisk()}
		if earlier[entry.UUID] == state || s.correct(ctx, d, entry.Name, entry.UUID, state.risk) {
			s.settled[entry.UUID] = state
		}
	}
	if s.failed {
		s.failed = false
		s.retryAt = d.Now().Add(snapshotRetry)
	}
}

// correct reports whether the snapshots of a guest are safe now.
func (s *Snapshots) correct(ctx context.Context, d deps.Deps, name, uuid string, risk platform.DiscardRisk) bool {
	risky, err := riskySnapshots(d, name, risk)
	if err == nil && len(risky) == 0 {
		return true
	}
	if d.Now().Before(s.retryAt) || d.Commands().WorksOn(ctx, model.VolumeID{LV: uuid}) { // a move edits the snapshots too
		return false
	}
	risk = d.Editor().AskQEMUs(ctx, uuid).KnownRisk()
	err = s.Edit(ctx, uuid, func(doc []byte) ([]byte, error) { return derive.WithSafeDiscards(doc, risk) })
	tolerate.Log(ctx, "remove the discard settings from the snapshots of a guest", err) // 'virtlvm check' lists them
	if err != nil {
		s.failed = true
	}
	return err == nil
}

func snapshotDir(d deps.Deps, guest string) string {
	return filepath.Join(d.Dirs.Metadata, "snapshot", filepath.Base(guest))
}

// riskySnapshots returns the names of libvirt's snapshots of a guest whose definitions have a setting with a risk.
func riskySnapshots(d deps.Deps, guest string, risk platform.DiscardRisk) (names []string, _ error) {
	dir := snapshotDir(d, guest)
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		name, isSnapshot := strings.CutSuffix(file.Name(), ".xml")
		if !isSnapshot {
			continue
		}
		doc, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		targets, err := derive.RiskyDiscards(doc, risk)
		if err != nil {
			return nil, err
		}
		if len(targets) > 0 {
			names = append(names, name)
		}
	}
	return names, nil
}
