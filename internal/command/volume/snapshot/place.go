package snapshot

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
)

// place selects the executor. A volume is copied on the host that holds it.
func (k volumeSnapshot) place(ctx context.Context, a api.SnapshotArgs) (string, error) {
	if filepath.IsAbs(a.To) {
		return k.placeFile(ctx, a.Volume, a.To)
	}
	return k.Locking().ReaderOf(ctx, a.Volume), nil
}

// placeFile selects the host that copies a volume to a file. That is the one that was asked, unless a guest writes the volume on
// another one. The path must then be free here too, or the caller would take an old file for the copy.
func (k volumeSnapshot) placeFile(ctx context.Context, volume, file string) (string, error) {
	host := k.otherWriter(ctx, volume)
	if host == "" || !filepath.IsAbs(file) {
		return "", nil // Plan reports a bad path
	}
	if _, err := k.UserFiles().PlanFile(ctx, file, 0, false); err != nil {
		return "", api.Errorf(api.KindOf(err), "%v; to create the file only on %s, where the guest runs, add --host %[2]s", err, host)
	}
	return host, nil
}

// planFile checks the destination. For a running guest a refusal names this host, because the caller may be on another one.
func (k volumeSnapshot) planFile(ctx context.Context, p snapshotPlan) (hostfile.Target, error) {
	target, err := k.UserFiles().PlanFile(ctx, p.To, 0, p.running()) // the file is sparse, so its size is unknown
	if err != nil && p.running() {
		return target, api.WrapError(api.KindOf(err), "on "+k.Host+", where guest "+p.Guest+" runs: "+err.Error(), err)
	}
	return target, err
}

// otherWriter returns the other host on which a running guest holds a volume exclusively, or "".
func (k volumeSnapshot) otherWriter(ctx context.Context, volume string) string {
	if k.Locks.Holder(ctx, volume) == "" { // which asks no other host
		return ""
	}
	lock, err := k.Locks.Show(ctx, volume)
	tolerate.Log(ctx, "find the host of a volume's guest", err) // the plan refuses a volume that is not free
	for _, h := range lock.Hosts {
		if h.Use == api.UseGuest && h.Mode == string(model.ModeEX) && h.Host != k.Host {
			return h.Host
		}
	}
	return ""
}

// explainHeld improves the refusal of a locked volume if another host can copy it while its guest runs.
func (k volumeSnapshot) explainHeld(ctx context.Context, p snapshotPlan, refusal error) error {
	if api.KindOf(refusal) != api.KindHeld || !p.toFile() {
		return refusal
	}
	host := k.otherWriter(ctx, p.Volume)
	if host == "" {
		return refusal
	}
	return api.Errorf(api.KindHeld,
		"%s belongs to a guest that runs on %s, so only that host can copy it; repeat the command with --host %[2]s", p.Volume, host)
}

// isElsewhere reports whether the file of a command is on another host than its caller.
func (p snapshotPlan) isElsewhere(c command.Command) bool {
	return p.toFile() && c.Executor != "" && c.Origin != c.Executor
}
