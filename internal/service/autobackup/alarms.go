package autobackup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/peer/hosts"
)

const (
	topicPolicies = "backup policies"
	topicMissed   = "backup comparisons"
	topicPolicy   = "backup policy "
	// standstill is the time without progress after which a command no longer excuses an overdue backup.
	standstill = 10 * time.Minute
)

var callProgress = api.PeerCall[api.None, progress]{Path: "/v1/peer/backup/progress"}

// progress tells whether each attempt of a host advances, by the UUID of its guest.
type progress map[string]bool

// report publishes one alarm for each policy, because a broken share affects all of its guests. slow tells whether an
// overdue backup is on its way.
func (s *Scheduler) report(d policy.Document, status []api.BackupStatus, findings map[string]unshared, slow func(uuid string) bool) {
	sortStatus(markUnshared(status, findings))
	problems, affected := map[string][]*alarm.Problem{}, map[string]int{}
	for _, g := range status {
		if g.Problem != "" || g.Copy != nil && g.Copy.Problem != "" {
			affected[g.Policy]++
		}
		raised := append(problemsOf(g, d.Guests[g.UUID].Runs[g.Policy], slow), findings[g.Policy].whenFull(g)...)
		for _, p := range raised {
			i := slices.IndexFunc(problems[g.Policy], func(other *alarm.Problem) bool { return other.Type == p.Type })
			if i < 0 {
				problems[g.Policy] = append(problems[g.Policy], p)
			} else if known := problems[g.Policy][i]; !slices.Contains(known.Objects, g.Guest) {
				known.Objects = append(known.Objects, g.Guest)
			}
		}
	}
	for name, found := range findings {
		if raised := found.alarms(name); len(raised) > 0 {
			problems[name] = append(problems[name], raised...)
		}
	}
	topics := map[string]bool{}
	for name, all := range problems {
		for _, p := range all {
			p.Guests = affected[name]
		}
		topics[topicPolicy+name] = true
		s.Health.Set(topicPolicy+name, all...)
	}
	s.Health.ClearExcept(topicPolicy, topics)
	s.Health.Set(topicMissed, missedChanges(d)...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

// problemsOf returns all that is wrong with the backups of a guest, so that one failure does not hide another.
func problemsOf(g api.BackupStatus, runs policy.Runs, slow func(uuid string) bool) (all []*alarm.Problem) {
	add := func(t *alarm.Type, detail string) {
		if detail != "" {
			all = append(all, t.Raise(alarm.About{Name: g.Policy, Objects: []string{g.Guest}, Detail: "guest " + g.Guest + ": " + detail}))
		}
	}
	switch {
	case runs.Backup.Cause == policy.CauseDirectory:
		add(alarm.BackupDirectory, runs.Backup.Error)
	case runs.Backup.Error != "", !g.Overdue:
		add(alarm.BackupFailed, runs.Backup.Error)
	case slow(g.UUID):
		add(alarm.BackupSlow, "its backup is running, or waits for another")
	default:
		add(alarm.BackupOverdue, "its backup has not finished; check the guest's host and its 'virtlvm command list'")
	}
	if runs.Verify.Cause != policy.CauseDirectory {
		add(alarm.BackupDamaged, runs.Verify.Error)
	} else if runs.Backup.Cause != policy.CauseDirectory {
		add(alarm.BackupDirectory, runs.Verify.Error)
	}
	add(alarm.BackupVanished, runs.Loss.Text)
	add(alarm.BackupTestFailed, cmp.Or(runs.Test.Error, runs.TestCopy.Error))
	add(alarm.BackupFlawed, runs.Flaw)
	switch c := g.Copy; {
	case c == nil:
	case c.Behind:
		add(alarm.CopyBehind, c.Problem)
	default:
		add(alarm.CopyFailed, runs.Copy.Error)
	}
	add(alarm.CopyDamaged, cmp.Or(runs.CopyDamage.Open(), runs.VerifyCopy.Error))
	if runs.CopyDamage.Replaced {
		add(alarm.CopyReplaced, runs.CopyDamage.Text)
	}
	return all
}

// slowGuests returns a function that reports whether the backup of a guest advances, or waits behind one that does. It
// asks each host at most once.
func (s *Scheduler) slowGuests(ctx context.Context, cluster func() (api.ClusterGuests, error)) func(uuid string) bool {
	answers := map[string]progress{}
	return func(uuid string) (waits bool) {
		all, _ := cluster() //nolint:errcheck // the pass reports the error
		i := slices.IndexFunc(all.Guests, func(g api.ClusterGuest) bool { return g.UUID == uuid })
		if i < 0 {
			return false
		}
		names := all.Guests[i].DefinedOn
		if host := all.Guests[i].Host; host != "" {
			names = []string{host}
		}
		unasked := slices.DeleteFunc(slices.Clone(names), func(host string) bool { _, asked := answers[host]; return asked })
		heard := s.progressOn(ctx, unasked)
		for _, host := range unasked {
			answers[host], _ = heard.Of(host)
		}
		for _, host := range names {
			if advances, attempted := answers[host][uuid]; attempted {
				return advances
			}
			for _, advances := range answers[host] {
				waits = waits || advances
			}
		}
		return waits
	}
}

// progressOn asks some hosts about their backups. Without an answer, a backup is simply overdue.
func (s *Scheduler) progressOn(ctx context.Context, names []string) hosts.Answers[progress] {
	local := func(ctx context.Context, _ string, _ api.None) (progress, error) { return s.progress(ctx), nil }
	group := hosts.Group{Self: s.Host, Names: names, Timeout: noticeTimeout}
	answers, missing := hosts.Ask(ctx, group, s.Lookup.Peers, callProgress, local, api.None{})
	missing.Log(ctx, "ask a host about its backups")
	return answers
}

func (s *Scheduler) progress(ctx context.Context) progress {
	s.mu.Lock()
	var runs []policy.Run
	for _, a := range s.attempts {
		if !a.run.Remote() {
			runs = append(runs, a.run)
		}
	}
	s.mu.Unlock()
	p := progress{}
	for _, r := range runs {
		p[r.UUID] = !s.standsStill(ctx, keyOf(r, r.Kind)) && !s.standsStill(ctx, keyOf(r, api.KindBackupPrune))
	}
	return p
}

func (s *Scheduler) standsStill(ctx context.Context, key string) bool {
	c, found, err := s.Commands.Submitted(ctx, key)
	if found {
		c, err = s.Commands.View(ctx, c.ID, false)
	}
	if err != nil || !found || !c.Finished.IsZero() {
		return err != nil
	}
	moved := c.Created
	if c.Progress != nil && c.Progress.Moved.After(moved) {
		moved = c.Progress.Moved
	}
	return s.Now().Sub(moved) > standstill
}
