package policy

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
)

var callProbe = api.PeerCall[probe, string]{Path: "/v1/peer/backup/probe", Feature: api.FeatureBackupTests}

// probe asks a host whether it can write backups to a directory.
type probe struct {
	Dir   string `json:"dir"`
	Mount string `json:"mount,omitempty"`
}

// PeerRoute answers the host that sets a policy with the problem of its directory, or with "".
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callProbe.Handle(func(ctx context.Context, _ string, p probe) (string, error) {
		return p.run(command.WithRoot(ctx, true), d), nil // only root sets a policy
	})
}

// run creates and removes a file as a backup would.
func (p probe) run(ctx context.Context, d deps.Deps) (problem string) {
	dir, _, err := d.BackupRoots().BackupMount(ctx, p.Dir, p.Mount)
	if err == nil {
		var f hostfile.File
		f, err = d.Files.CreateFile(ctx, hostfile.Target{Path: filepath.Join(dir, ".virtlvm-probe-"+rand.Text()), ForQEMU: true}, []byte("\n"))
		err = errors.Join(err, d.Files.Remove(ctx, f))
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// tryEverywhere fails if this host cannot use a policy's directory, or another has a different one there. It warns about the
// hosts that cannot use it, or cannot tell.
func (k setter) tryEverywhere(ctx context.Context, p api.BackupPolicy) error {
	q := probe{p.Dir, p.Mount}
	problems := k.Updater().Each(ctx, func(host string) error {
		problem, err := callProbe.Do(ctx, k.Peers, host, q)
		if err != nil || problem == "" {
			return err
		}
		return deps.BadRequest("%s", problem)
	})
	if problem := q.run(ctx, k.Deps); problem != "" {
		return deps.BadRequest("%s cannot write backups: %s", k.Host, problem)
	}
	if err := k.requireShared(ctx, backups.Place{Dir: p.Dir, Mount: p.Mount}); err != nil {
		return err
	}
	for _, host := range slices.Sorted(maps.Keys(problems)) {
		switch err := problems[host]; {
		case api.Outdated(err):
			api.Warn(ctx, api.WarnOutdated, host, "%s runs an older release, which ignores --test and --bandwidth, "+
				"and prunes all backups of a guest in the directory; upgrade it", host)
		case api.KindOf(err) == api.KindBadRequest:
			api.Warn(ctx, api.WarnProtection, host, "backups on %s will fail, and the policy has an alarm until that is corrected: %v",
				host, err)
		default:
			api.Warn(ctx, api.WarnNotChecked, host, "%s was not tried on %s: %v", p.Dir, host, err)
		}
	}
	return nil
}

// requireShared fails if another host has a directory of its own in one of the places. Other probes report the hosts that
// cannot use them at all.
func (k setter) requireShared(ctx context.Context, places ...backups.Place) error {
	for _, place := range places {
		problems := place.Prove(ctx, k.Deps)
		for _, host := range slices.Sorted(maps.Keys(problems)) {
			switch err := problems[host]; {
			case errors.Is(err, backups.ErrUnshared):
				return deps.BadRequest("%v, so backups would be lost with their host; mount the same share there on all hosts", err)
			case api.Outdated(err):
				api.Warn(ctx, api.WarnOutdated, host, "%s runs an older release, which cannot confirm that it has the same %s", host, place.Dir)
			}
		}
	}
	return nil
}
