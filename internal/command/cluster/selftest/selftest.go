// Package selftest implements cluster.selftest. It takes one temporary guest through the ordinary commands, and checks
// their effect on the guest's disk.
package selftest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindClusterSelftest, Access: deps.Root("run the self-test, because it restores a backup"),
			Kind:     selftest{d}.declare(),
			Recovery: deps.NoRecovery("it changes only a guest and volumes of its own"),
		},
	}
}

type selftest struct{ deps.Deps }

// plan is the stored plan.
type plan struct {
	Guest string `json:"guest"`
	VG    string `json:"vg"`
	// Hosts are those that take part, the executor first.
	Hosts []string `json:"hosts"`
}

func (k selftest) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SelftestArgs, plan]{
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Stepwise(k.finish),
		Judge:   k.judge,
	})
}

func (k selftest) plan(ctx context.Context, a api.SelftestArgs) (command.Plan, error) {
	// The same name each time keeps libvirt's logs from piling up.
	p := plan{Guest: fmt.Sprintf("%s%.4x", api.SelftestGuestPrefix, sha256.Sum256([]byte(k.Host))), VG: a.VG}
	target := command.GuestTarget("selftest "+k.Host, "the self-test of "+k.Host)
	if k.Commands().WorksOn(ctx, target.Volume) {
		return command.Plan{}, refuse.InUse("a self-test is already running on %s; see %s", k.Host, api.Advise("virtlvm selftest --last"))
	}
	if _, err := k.Lookup().Resolve(ctx, p.Guest); err == nil {
		return command.Plan{}, refuse.InUse("guest %s already exists; if an earlier self-test has left it, %s", p.Guest, removal(p.Guest))
	}
	if err := k.planHosts(ctx, &p); err != nil {
		return command.Plan{}, err
	}
	note := fmt.Sprintf("guest %s is created in %s, runs on %s, and is deleted", p.Guest, p.VG, strings.Join(p.Hosts, ", "))
	return command.Plan{Targets: []command.Target{target}, Record: p, Notes: []string{note}}, nil
}

func removal(guest string) api.Text {
	return api.Textf("run %s and %s", api.Advise("virtlvm guest stop %s --force", guest), api.Advise("virtlvm guest delete %s", guest))
}

// planHosts selects the volume group and its hosts. It leaves out those that are drained.
func (k selftest) planHosts(ctx context.Context, p *plan) error {
	if p.VG == "" {
		vgs, err := k.SharedVGs().OpenVGs(ctx)
		if err != nil {
			return err
		}
		p.VG = vgs[0]
	} else if _, err := k.Engine.ManagedVGs(ctx, p.VG); err != nil {
		return err
	}
	if placement.MarkIn(k.Dirs.State).Drained() {
		return refuse.InUse("%s is drained, so it takes no guest; run the self-test on another host", k.Host)
	}
	live, err := k.Engine.LiveHosts(ctx, p.VG)
	if err != nil {
		return err
	}
	p.Hosts = []string{k.Host}
	for _, host := range slices.DeleteFunc(live, func(host string) bool { return host == k.Host }) {
		hello, err := api.CallHello.Do(ctx, k.Peers, host, api.None{})
		if err == nil && hello.Drained { // a silent host fails the test
			api.Warn(ctx, api.WarnNotChecked, host, "%s is drained, so it is not tested", host)
			continue
		}
		p.Hosts = append(p.Hosts, host)
	}
	return nil
}

// finish does not continue a test that was interrupted, because the count of the guest's writes is lost. Only its clean-up runs.
func (k selftest) finish(ctx context.Context, r *kind.Run[plan]) error {
	p := r.Plan
	t := &trial{Deps: k.Deps, plan: p, c: r.Command, host: k.Host}
	t.result, _ = load(k.Deps) //nolint:errcheck // an unreadable result is replaced
	isNew := t.result.Key != r.Key
	if isNew {
		t.result = stored{api.SelftestResult{
			Version: model.FileSelftest.Version, Host: k.Host, Command: r.ID, Guest: p.Guest, Started: k.Now(), Steps: []api.SelftestStep{},
		}, r.Key}
		if err := t.result.save(k.Deps); err != nil {
			return kind.Failed("cannot start the self-test: %v", err)
		}
	}
	switch {
	case isNew && !r.Rebooted: // after a reboot, it may have been reported as failed
		t.runSteps(ctx)
	case t.result.Finished.IsZero() && t.failure() == nil:
		t.step(ctx, "finish the test", func(context.Context) (string, error) {
			return "", errors.New("it was interrupted by a restart of virtlvmd or of " + k.Host + "; repeat it")
		})
	}
	if t.result.Finished.IsZero() && ctx.Err() == nil {
		t.step(ctx, "remove everything", t.cleanUp)
		t.finish(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := t.failure(); err != nil {
		return kind.Failed("the self-test failed: %v", err)
	}
	r.SetResult(t.result.SelftestResult)
	return kind.Done("the self-test passed on %s", strings.Join(p.Hosts, ", "))
}

func (selftest) judge(_ context.Context, r *kind.Run[plan]) error {
	return kind.Failed("%s failed during the self-test; it removes the temporary guest when it returns", r.Executor)
}

func (selftest) explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(command.GuestObject(p.Guest, ""), api.PropertyState, "", "running on "+strings.Join(p.Hosts, ", ")+" in turn, then deleted")
	return nil
}
