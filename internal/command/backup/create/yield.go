package create

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/peer/hosts"
)

// Interruption begins the reason for which Yield cancels a command.
const Interruption = "interrupted for a guest"

var callYield = api.PeerCall[Claim, bool]{Path: "/v1/peer/backup/yield"}

// yieldTimeout bounds the wait for the interrupted commands.
const yieldTimeout = time.Minute

// Claim selects the work that gives way: the scheduled backup of a guest, or else all scheduled backups and all tests. The backups of
// operators count as scheduled ones.
type Claim struct {
	Guest string `json:"guest,omitempty"` // name
	Host  string `json:"host,omitempty"`  // all hosts by default
	For   string `json:"for"`             // such as "guest.start"
	// Tests restricts it to the tests, which take memory.
	Tests bool `json:"tests,omitempty"`
	// Operators restricts it to the backups of operators. A host with 0.6.0 ignores it, and its policy repeats what it interrupts.
	Operators bool `json:"operators,omitempty"`
	// Probe only asks whether there is such work. A host with 0.6.0 ignores it and interrupts at once, which its plans require.
	Probe bool `json:"probe,omitempty"`
}

// PeerRoute answers the Yield of another host.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callYield.Handle(answerYield(d))
}

func answerYield(d deps.Deps) hosts.Handler[Claim, bool] {
	return func(ctx context.Context, _ string, c Claim) (bool, error) { return c.interrupt(ctx, d), nil }
}

// WouldYield reports whether Yield would interrupt any command.
func WouldYield(ctx context.Context, d deps.Deps, c Claim) bool {
	c.Probe = true
	return Yield(ctx, d, c)
}

// Yield interrupts commands, waits for their end, and reports whether there were any. Their policies repeat them. If a
// host does not answer, the locks refuse what must not happen.
func Yield(ctx context.Context, d deps.Deps, c Claim) bool {
	if c.Guest != "" && len(d.Engine.CachedTagged(model.TagRecord+model.ClusterRecord)) == 0 {
		return false // there is no policy
	}
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	_, isRunningHere, _ := d.Local().Find(c.Guest) //nolint:errcheck // all hosts are then asked
	if isRunningHere && c.Guest != "" {
		c.Host = d.Host
	}
	group := hosts.Group{Self: d.Host, Names: []string{c.Host}}
	if c.Host == "" {
		group = hosts.All(ctx, d.Engine, d.Host)
	}
	found, missing := hosts.Ask(ctx, group, d.Peers, callYield, answerYield(d), c)
	missing.Log(ctx, "interrupt the scheduled commands of a host")
	interrupted := slices.Contains(found.Values(), true)
	if interrupted {
		view.Refresh(ctx)
	}
	return interrupted
}

func (c Claim) interrupt(ctx context.Context, d deps.Deps) bool {
	if c.Probe {
		return slices.ContainsFunc(d.Commands().Executing(ctx), c.selects)
	}
	return d.Commands().Interrupt(ctx, Interruption+": "+c.For, c.selects)
}

func (c Claim) selects(running command.Command) bool {
	if running.Kind == api.KindBackupTest {
		return c.Guest == ""
	}
	var p createPlan
	if c.Tests || !command.IsYieldingBackup(running) || kind.DecodePlan(running, &p) != nil {
		return false
	}
	if c.Operators && p.Operator.Policy == "" {
		return false
	}
	isNeedless := c.For == api.KindGuestStart && p.Running
	return cmp.Or(c.Guest, p.Guest) == p.Guest && !isNeedless
}
