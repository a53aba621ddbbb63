package restore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/peer/hosts"
)

// callReadiness asks a host whether it can use backups.
var callReadiness = api.PeerCall[Needs, Readiness]{Path: "/v1/peer/backup/readiness"}

// Needs are what restores or tests need on a host.
type Needs struct {
	Remote  string   `json:"remote,omitempty"`
	Files   []string `json:"files,omitempty"`
	Secrets []string `json:"secrets,omitempty"` // UUIDs and usage IDs
	// Chains are directories that the Remote must have, or it is another one.
	Chains []string `json:"chains,omitempty"`
}

// Readiness is a host's answer to Needs.
type Readiness struct {
	Host     string           `json:"host"`
	Problem  string           `json:"problem,omitempty"` // why it can take no work
	Missing  []string         `json:"missing,omitempty"` // files and secrets
	Networks []string         `json:"networks,omitempty"`
	Memory   placement.Memory `json:"memory"`
}

// PeerRoute answers Survey.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callReadiness.Handle(func(ctx context.Context, _ string, n Needs) (Readiness, error) {
		return n.check(command.WithRoot(ctx, true), d), nil // only root restores and tests
	})
}

// Survey asks all live hosts, and returns this one first.
func (n Needs) Survey(ctx context.Context, d deps.Deps) (all []Readiness) {
	group := hosts.All(ctx, d.Engine, d.Host)
	tolerate.Log(ctx, "list the hosts", group.Unlisted) // this host can still do the work
	check := func(ctx context.Context, _ string, n Needs) (Readiness, error) { return n.check(ctx, d), nil }
	answers, missing := hosts.Ask(ctx, group, d.Peers, callReadiness, check, n)
	for _, host := range group.Names {
		r, answered := answers.Of(host)
		if !answered {
			r.Problem = missing.Of(host).Error()
		}
		r.Host = host
		all = append(all, r)
	}
	return all
}

// check answers for this host.
func (n Needs) check(ctx context.Context, d deps.Deps) Readiness {
	r := Readiness{Host: d.Host}
	if err := n.examine(ctx, d, &r); err != nil {
		r.Problem = err.Error()
	}
	return r
}

// examine fills in an answer, until it finds a reason why the host can take no work.
func (n Needs) examine(ctx context.Context, d deps.Deps, r *Readiness) (err error) {
	r.Memory, err = d.Placement().Memory()
	if err != nil {
		return err
	}
	if d.Placement().Mark.Drained() {
		return errors.New("it is drained")
	}
	if n.Remote != "" {
		if err := d.Remotes().Try(ctx, n.Remote, n.findChains); err != nil {
			return err
		}
	}

	for _, path := range n.Files {
		_, err := d.Files.Stat(ctx, path)
		if api.KindOf(err) == api.KindUnknown {
			return err
		}
		if err != nil {
			r.Missing = append(r.Missing, path)
		}
	}
	for _, id := range n.Secrets {
		if _, err := d.Virt.FindSecret(ctx, id); err != nil {
			r.Missing = append(r.Missing, id)
		}
	}
	r.Networks, err = provision.Networks(ctx, d, nil)
	tolerate.Log(ctx, "list the networks", err) // they then count as missing
	return nil
}

func (n Needs) findChains(ctx context.Context, remote rclone.Remote) error {
	remote.Versions = true
	if len(n.Chains) == 0 {
		_, err := remote.Dirs(ctx, "")
		return err
	}
	for _, dir := range n.Chains {
		if files, err := remote.Files(ctx, dir); len(files) == 0 {
			return cmp.Or(err, errors.New("it does not have the backups in "+remote.Path))
		}
	}
	return nil
}

// Lacks returns those of some files or secrets that the host does not have.
func (r Readiness) Lacks(needed []string) []string {
	return slices.DeleteFunc(slices.Clone(needed), func(item string) bool { return !slices.Contains(r.Missing, item) })
}

// SecretsOf lists the secrets without which the disks of a backup cannot be read.
func SecretsOf(m backupdir.Manifest) (ids []string) {
	for _, d := range m.Disks {
		if d.Encrypted() {
			ids = append(ids, cmp.Or(d.Encryption.UUID, d.Encryption.Usage))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}
