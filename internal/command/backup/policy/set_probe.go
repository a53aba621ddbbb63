package policy

import (
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/peer/hosts"
)

var callProbe = api.PeerCall[probe, string]{Path: "/v1/peer/backup/probe"}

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
	if err != nil {
		return err.Error()
	}
	target := hostfile.Target{Path: filepath.Join(dir, ".virtlvm-probe-"+rand.Text()), ForQEMU: true}
	f, err := d.Files.CreateFile(ctx, target, []byte("\n"))
	if err := errors.Join(err, d.Files.Remove(ctx, f)); err != nil {
		return err.Error()
	}
	return ""
}

// tryEverywhere fails if this host cannot use a policy's directory, or another has a different one there. It warns about the
// hosts that cannot use it, or cannot tell.
func (k setter) tryEverywhere(ctx context.Context, p api.BackupPolicy) error {
	q := probe{p.Dir, p.Mount}
	problems, missing := hosts.Ask(ctx, hosts.Others(ctx, k.Engine, k.Host), k.Peers, callProbe, nil, q)
	if problem := q.run(ctx, k.Deps); problem != "" {
		var all hosts.Problems
		all.Add(k.Host, problem)
		for _, other := range problems {
			if other.Value != "" {
				all.Add(other.Host, other.Value)
			}
		}
		return refuse.BadRequest("%s", all.Describe("%s cannot write backups: %s"))
	}
	if err := k.requireShared(ctx, backups.Place{Dir: p.Dir, Mount: p.Mount}); err != nil {
		return err
	}
	for _, problem := range problems {
		if problem.Value != "" {
			api.Warn(ctx, api.WarnProtection, problem.Host,
				"backups on %s will fail, and the policy has an alarm until that is corrected: %s", problem.Host, problem.Value)
		}
	}
	for _, m := range missing {
		api.Warn(ctx, api.WarnNotChecked, m.Host, "%s was not tried on %s: %v", p.Dir, m.Host, m.Err)
	}
	return nil
}

// requireShared fails if another host has a directory of its own in one of the places. Other probes report the hosts that
// cannot use them at all.
func (k setter) requireShared(ctx context.Context, places ...backups.Place) error {
	var unshared []string
	for _, place := range places {
		for _, m := range place.Prove(ctx, k.Deps) {
			if errors.Is(m.Err, backups.ErrUnshared) {
				unshared = append(unshared, m.Err.Error())
			}
		}
	}
	if len(unshared) > 0 {
		return refuse.BadRequest("%s, so backups would be lost with their host; mount the same share there on all hosts",
			strings.Join(unshared, ", and "))
	}
	return nil
}
