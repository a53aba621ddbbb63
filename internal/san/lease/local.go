package lease

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/wait"
)

// Local contains the locks of this host's lvmlockd and the orphans of a previous one.
type Local struct {
	LockdRunning bool
	VGs          map[string]LocalVG // by VG name
	// Orphans are leases that can no longer be released but still protect their volumes. They are queried only if
	// lvmlockd is down or has not started a VG whose lease volume is active, and from then on until none is left.
	Orphans []Orphan
	// Forgotten lists the VGs whose lockspaces sanlock keeps for a previous lvmlockd. A plain lockstart cannot join them.
	Forgotten []string
	// SanlockDown is set if sanlock did not respond to the orphan query, so orphans may exist.
	SanlockDown bool
	Metadata    []MetadataLock
}

// AdoptionRemedy is the remedy for the locks of a previous lvmlockd.
const AdoptionRemedy = "run 'virtlvm check --fix' on that host to adopt them or, " +
	"with LVM before 2.03.25, shut its guests down and reboot it"

// LocalVG is a VG as lvmlockd knows it.
type LocalVG struct {
	Name, UUID, LockType string
	Started              bool                      // "LS sanlock lvm_VG" is listed
	Locks                map[string]model.LockMode // by LV UUID; off: known and not held
}

// Orphan is a volume lease whose lvmlockd has exited.
type Orphan struct {
	VG   string // name
	LV   string // UUID
	Mode model.LockMode
}

// Local reads this host's locks with one lvmlockctl call, plus `sanlock client status` if orphans may exist. A stopped
// or missing lvmlockd is not an error. A failed query or invalid output is an error of kind locking.
//
// If sanlock was killed while lvmlockd runs, the locks are still listed although they will soon expire. Hosts fails in
// that case.
func (r *Reader) Local(ctx context.Context) (Local, error) {
	local, err := r.info(ctx)
	if err != nil {
		return Local{}, wrapError(err, "cannot read this host's locks")
	}
	if !r.hasOrphans.Load() && !r.mayHaveOrphans(local) {
		return local, nil
	}
	out, err := r.sanlock(ctx, "client", "status")
	if err != nil {
		var missing *run.NotFoundError
		var exit *run.ExitError
		switch {
		case errors.As(err, &missing): // not installed, so there are no orphans
		case errors.As(err, &exit):
			local.SanlockDown = true
		default:
			return Local{}, wrapError(err, "cannot read this host's orphaned locks")
		}
		return local, nil
	}
	if local.Orphans, err = parseOrphans(out, local.VGs); err != nil {
		return Local{}, wrapError(err, "cannot read this host's orphaned locks")
	}
	r.hasOrphans.Store(len(local.Orphans) > 0)
	local.Forgotten = parseForgotten(out, local.VGs)
	return local, nil
}

// parseForgotten finds the lockspaces in `sanlock client status` that lvmlockd has not listed as started. The line of one that is
// being joined or left has a further word.
//
//	s lvm_VG:HOST-ID:PATH:OFFSET
func parseForgotten(out string, listed map[string]LocalVG) (vgs []string) {
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) != 2 || f[0] != "s" {
			continue
		}
		name, _, _ := strings.Cut(f[1], ":")
		if vg, ours := strings.CutPrefix(name, lockspacePrefix); ours && !listed[vg].Started {
			vgs = append(vgs, vg)
		}
	}
	return vgs
}

func (r *Reader) info(ctx context.Context) (Local, error) {
	out, down, err := r.lvmlockctl(ctx, "--info")
	switch {
	case err != nil:
		return Local{}, err
	case down:
		return Local{VGs: map[string]LocalVG{}}, nil
	}
	return parseInfo(out)
}

// lvmlockctl queries lvmlockd. down is set if it is stopped or not installed. It retries after "socket error -98",
// which a concurrent lvmlockctl causes.
func (r *Reader) lvmlockctl(ctx context.Context, args ...string) (out string, down bool, err error) {
	if err := ctx.Err(); err != nil {
		return "", false, err
	}
	select {
	case r.infoLock <- struct{}{}:
	case <-ctx.Done():
		return "", false, ctx.Err()
	}
	defer func() { <-r.infoLock }()
	const tries, pause = 5, 100 * time.Millisecond
	for try := 1; ; try++ {
		res, err := r.runner.Run(ctx, run.Cmd{Name: "lvmlockctl", Args: args})
		if err == nil {
			return string(res.Stdout), false, nil
		}
		_, missing := errors.AsType[*run.NotFoundError](err)
		if missing || strings.Contains(string(res.Stdout)+string(res.Stderr), "Cannot connect to lvmlockd") {
			return "", true, nil
		}
		if try == tries || !strings.Contains(string(res.Stdout), "socket error") {
			return "", false, asked("lvmlockctl", res, err)
		}
		if !wait.Sleep(ctx, pause) {
			return "", false, ctx.Err()
		}
	}
}

// noVG replaces the VG name in dlm's global lockspace. LVM 2.03.31 leaves the name empty, so that lvmlockctl misreads the
// line and prints brokenVG instead.
const (
	noVG     = "."
	brokenVG = "vg_uuid="
)

// parseInfo parses `lvmlockctl --info`. An unrecognized line is an error, because an overlooked lock would appear
// free.
func parseInfo(out string) (Local, error) {
	local := Local{LockdRunning: true, VGs: map[string]LocalVG{}}
	current := ""
	for line := range strings.Lines(withoutLeft(out)) {
		f := strings.Fields(line)
		switch {
		case len(f) == 0:
		case f[0] == "VG" && len(f) > 1 && f[1] == brokenVG:
			current = noVG
		case f[0] == "VG" && len(f) == 4 && strings.HasPrefix(f[2], "lock_type="):
			current = f[1]
			if _, known := local.VGs[current]; known {
				return Local{}, parseError("lvmlockctl --info lists VG %s twice", current)
			}
			if current == noVG {
				continue
			}
			local.VGs[current] = LocalVG{
				Name: current, UUID: f[3], LockType: strings.TrimPrefix(f[2], "lock_type="),
				Locks: map[string]model.LockMode{},
			}
		case f[0] == "LS" && current == noVG:
		case f[0] == "LS" && len(f) == 3 && f[2] == lockspacePrefix+current:
			vg := local.VGs[current]
			vg.Started = true
			local.VGs[current] = vg
		case f[0] == "LK" && len(f) == 4 && f[1] == "LV" && current != "" && current != noVG:
			mode, ok := lockMode(f[2])
			if !ok {
				return Local{}, parseError("lvmlockctl --info reports a lock in an unknown mode: %s", quoted(line))
			}
			locks := local.VGs[current].Locks
			locks[f[3]] = mode.Max(locks[f[3]])
		case f[0] == "LK" && len(f) > 2 && (f[1] == "VG" || f[1] == "GL"):
			if lock, held := parseMetadataLock(current, f); held {
				local.Metadata = append(local.Metadata, lock)
			}
		case f[0] == "LW", f[0] == "OP", f[0] == "PR", f[0] == "UN", strings.HasPrefix(f[0], "info="):
			// Waiting requests, operations, fencing, and the raw form (--dump).
		default:
			return Local{}, parseError("cannot parse the output of lvmlockctl --info: %s", quoted(line))
		}
	}
	return local, nil
}

// withoutLeft removes stopped lockspaces. lvmlockd briefly lists them as "REM:lvm_VG", even next to a restarted one.
func withoutLeft(out string) string {
	const vg = "\nVG "
	parts := strings.Split("\n"+out, vg)
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return strings.Contains(p, " REM:") }), vg)
}

func lockMode(s string) (model.LockMode, bool) {
	switch s {
	case "ex":
		return model.ModeEX, true
	case "sh":
		return model.ModeSH, true
	case "un":
		return model.ModeOff, true
	}
	return "", false
}

// mayHaveOrphans reports whether sanlock may keep a lockspace open that lvmlockd does not know. The lease volume of
// such a lockspace is active.
func (r *Reader) mayHaveOrphans(local Local) bool {
	if !local.LockdRunning || len(local.VGs) == 0 {
		return true
	}
	names, err := r.Mapper()
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	for _, name := range names {
		name, ok := strings.CutSuffix(name, lockSuffix)
		if !ok || strings.HasSuffix(name, "-") {
			continue
		}
		if !local.VGs[strings.ReplaceAll(name, "--", "-")].Started {
			return true
		}
	}
	return false
}

// parseOrphans finds the orphaned LV locks in `sanlock client status`:
//
//	r lvm_VG:LV-UUID:PATH:OFFSET:VERSION p PID ORPHAN
//
// where VERSION is SH for a shared one. In a VG that lvmlockd has not listed as started, every lease counts: a new
// lvmlockd may have adopted it since that listing, and it would otherwise appear to be released.
func parseOrphans(out string, listed map[string]LocalVG) ([]Orphan, error) {
	if !strings.HasPrefix(out, "daemon ") {
		return nil, parseError("cannot parse the output of sanlock client status: %s", quoted(firstLine(out)))
	}
	var orphans []Orphan
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 2 || f[0] != "r" {
			continue
		}
		parts := strings.Split(f[1], ":")
		vg, ours := strings.CutPrefix(parts[0], lockspacePrefix)
		if !ours {
			continue // belongs to another sanlock client
		}
		if f[len(f)-1] != "ORPHAN" && listed[vg].Started {
			continue
		}
		if len(parts) < 5 {
			return nil, parseError("cannot parse an orphaned sanlock lock: %s", quoted(line))
		}
		if parts[1] == "VGLK" || parts[1] == "GLLK" {
			continue // metadata locks, not volume locks
		}
		mode := model.ModeEX
		if parts[len(parts)-1] == "SH" {
			mode = model.ModeSH
		}
		orphans = append(orphans, Orphan{VG: vg, LV: parts[1], Mode: mode})
	}
	return orphans, nil
}
