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
	"virtlvm/internal/libvirt/domain/domainedit"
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
	p := s.Ports()
	earlier := s.settled
	s.settled = map[string]snapshotState{}
	var all platform.HostQEMUs
	for _, entry := range p.Registry.Entries() {
		dir, err := os.Stat(snapshotDir(p, entry.Name))
		if err != nil || entry.Guest == nil { // most guests have no snapshots
			continue
		}
		if all == nil {
			all, _ = s.qemus(ctx)
		}
		state := snapshotState{modified: dir.ModTime(), risk: p.Editor.MayRun(entry.UUID, all).KnownRisk()}
		if earlier[entry.UUID] == state || s.correct(ctx, p, entry.Name, entry.UUID, state.risk) {
			s.settled[entry.UUID] = state
		}
	}
	if s.failed {
		s.failed = false
		s.retryAt = p.Now().Add(snapshotRetry)
	}
}

// correct reports whether the snapshots of a guest are safe now.
func (s *Snapshots) correct(ctx context.Context, p Ports, name, uuid string, risk platform.DiscardRisk) bool {
	risky, err := riskySnapshots(p, name, risk)
	if err == nil && len(risky) == 0 {
		return true
	}
	if p.Now().Before(s.retryAt) || p.Commands().WorksOn(ctx, model.VolumeID{LV: uuid}) { // a move edits the snapshots too
		return false
	}
	risk = p.Editor.AskQEMUs(ctx, uuid).KnownRisk()
	err = s.Edit(ctx, uuid, func(doc []byte) ([]byte, error) { return domainedit.WithSafeDiscards(doc, risk) })
	tolerate.Log(ctx, "remove the discard settings from the snapshots of a guest", err) // 'virtlvm check' lists them
	if err != nil {
		s.failed = true
	}
	return err == nil
}

func snapshotDir(p Ports, guest string) string {
	return filepath.Join(p.MetadataDir, "snapshot", filepath.Base(guest))
}

// riskySnapshots returns the names of libvirt's snapshots of a guest whose definitions have a setting with a risk.
func riskySnapshots(p Ports, guest string, risk platform.DiscardRisk) (names []string, _ error) {
	dir := snapshotDir(p, guest)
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
		targets, err := domainedit.RiskyDiscards(doc, risk)
		if err != nil {
			return nil, err
		}
		if len(targets) > 0 {
			names = append(names, name)
		}
	}
	return names, nil
}
